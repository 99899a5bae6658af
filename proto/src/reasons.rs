//! Codes for the reasons on which programs act, and that `Refusal` does not tell apart.
//!
//! Programs of 0.7.0 send and recognise each as a phrase in the text of a message. So the phrase is its encoding, and
//! does not change. Only this file knows it: `Display` encodes, and `Reason::from_refusal`
//! decodes. The rest of a text may be reworded.

use std::fmt;

use crate::ids::NodeId;
use crate::refusal::Refusal;

/// The phrase of `Reason::Unrouted`.
pub const UNROUTED_TEXT: &str = "the image cannot be routed";

/// A machine-readable cause of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The initial members have not formed their cluster yet.
    NotFormed,
    /// A route has refused an image. That says nothing about the sender's other images.
    Unrouted,
    /// Rights were to be given to a revoked key.
    KeyRevoked,
    /// A sealed image was to be passed on to inboxes without a public key.
    PlainReceivers,
    /// A node has sent this one a hello under its own id. The text is the phrase alone.
    SameNode(NodeId),
    /// In `BootstrapMessage::Deferred`: the node was removed from its cluster. The text is the phrase alone.
    NodeRemoved,
    /// In the status of a relay: only a reset of its link helps. The phrase is that command.
    LinkNeedsReset,
}

impl Reason {
    /// The reason of a refusal to a client, if it has a code.
    pub fn from_refusal(refusal: Refusal, text: &str) -> Option<Reason> {
        let possible: &[Reason] = match refusal {
            Refusal::NotReady => &[Reason::NotFormed],
            Refusal::BadRequest => &[Reason::Unrouted, Reason::KeyRevoked, Reason::PlainReceivers],
            _ => &[],
        };
        possible.iter().copied().find(|reason| reason.is_in(text))
    }

    /// Whether a text gives this reason.
    pub fn is_in(self, text: &str) -> bool {
        let phrase = self.to_string();
        match self {
            Reason::SameNode(_) | Reason::NodeRemoved => text == phrase,
            // Text from a user may follow the phrase.
            Reason::Unrouted | Reason::PlainReceivers => text.starts_with(&phrase),
            Reason::NotFormed | Reason::KeyRevoked | Reason::LinkNeedsReset => text.contains(&phrase),
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Reason::NotFormed => "the cluster is not formed yet",
            Reason::Unrouted => UNROUTED_TEXT,
            Reason::KeyRevoked => "this key was revoked",
            Reason::PlainReceivers => "a sealed image is passed on only to sealed inboxes",
            Reason::SameNode(node) => return write!(f, "this is {node} already; give each node an id of its own"),
            Reason::NodeRemoved => {
                "this node was removed from its cluster, and its data directory is not needed any more. To add the \
                 machine again, start it with a new directory and --join"
            }
            Reason::LinkNeedsReset => "helio link reset",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_the_releases_decode() {
        let revoked = "this key was revoked, which cannot be undone: make a new one with `helio keys`";
        for (refusal, text, reason) in [
            (Refusal::NotReady, "the cluster is not formed yet; try again", Some(Reason::NotFormed)),
            (Refusal::NotReady, "this node is starting; try again", None),
            (Refusal::BadRequest, "the image cannot be routed: no rule matches it", Some(Reason::Unrouted)),
            (Refusal::BadRequest, "the label 'the image cannot be routed' is not valid", None),
            (Refusal::BadRequest, revoked, Some(Reason::KeyRevoked)),
        ] {
            assert_eq!(Reason::from_refusal(refusal, text), reason, "{text}");
        }
        assert!(Reason::SameNode(NodeId(2)).is_in("this is n2 already; give each node an id of its own"));
        assert!(Reason::LinkNeedsReset.is_in("restored from an old copy: see `helio link reset --help`"));
        assert!(Reason::NodeRemoved.is_in(
            "this node was removed from its cluster, and its data directory is not needed any more. To add the machine \
             again, start it with a new directory and --join"
        ));
    }
}
