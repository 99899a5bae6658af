//! The errors of the blocking calls: the facts, and one line with the remedy.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use proto::error::Refusal;
use proto::ids::{ClusterId, InboxSeq};
use proto::name::NameError;
use proto::reasons::Reason;
use seal::OpenError;

use crate::credentials::{KeyError, KeySource};
use crate::session::{SessionFailure, Trouble};
use crate::troubles::Troubles;

/// Why a call of the client failed. `Display` is one line for people, with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No address was given.
    #[error("no node given: name at least one as host:port")]
    NoNodes,
    /// A text that is not an address.
    #[error("{address:?} is not an address: name each node as host:port, for example 127.0.0.1:7400")]
    AddressInvalid {
        /// As given.
        address: String,
    },
    /// A name that no client can have.
    #[error("{name:?} is not a valid name: {reason}")]
    NameInvalid {
        /// The name.
        name: String,
        /// The rule it breaks.
        reason: NameError,
    },
    /// The session as a whole ended.
    #[error("{}", failure_line(.0))]
    Session(SessionFailure),
    /// The deadline passed.
    #[error("{what} timed out after {seconds} s{}", troubles_line(.troubles))]
    TimedOut {
        /// What the call was doing.
        what: &'static str,
        /// How long it waited.
        seconds: u64,
        /// The last problem with each node.
        troubles: Troubles,
    },
    /// A node refused permanently.
    #[error("{}", refusal_line(*.refusal, .text))]
    Refused {
        /// Why.
        refusal: Refusal,
        /// For people, from the node.
        text: String,
    },
    /// One connection failed. Only calls that are bound to one connection return this.
    #[error("connection to {address}: {text}")]
    Connection {
        /// Which node.
        address: String,
        /// What happened.
        text: String,
    },
    /// A local file could not be read or written.
    #[error("{path}: {error}", path = path.display())]
    File {
        /// Which file.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
    /// A sealed image cannot be opened. It stays in the inbox.
    #[error("the image at place {seq} from {sender} cannot be opened: {}", unopened_line(.own, .error))]
    Unopened {
        /// Its place in the inbox.
        seq: InboxSeq,
        /// Who sent it.
        sender: String,
        /// The file with the receiver's private keys.
        own: Option<PathBuf>,
        /// Why not; `None` if there is no such file.
        error: Option<OpenError>,
    },
    /// The file with the receiver's private keys cannot be used.
    #[error("{path}: {error}", path = path.display())]
    SealKeyUnusable {
        /// The file.
        path: PathBuf,
        /// Why not.
        error: seal::KeyError,
    },
    /// The key file cannot be used.
    #[error("{key}: {error}")]
    KeyUnusable {
        /// Which one.
        key: KeySource,
        /// Why.
        error: KeyError,
    },
    /// A directory has images of another receiver.
    #[error("{path} has images of the receiver {found}: choose another directory", path = path.display())]
    DirectoryOfOtherReceiver {
        /// The directory.
        path: PathBuf,
        /// The receiver whose images it has.
        found: String,
    },
    /// A directory has images from another cluster than the one that answers.
    #[error(
        "{path} has images from another cluster ({found}): if yours was re-created, receive into a new directory; if not, \
         check the nodes' addresses",
        path = path.display()
    )]
    DirectoryOfOtherCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster that its images came from.
        found: ClusterId,
    },
    /// The sender was dropped before the image was accepted; it may still become accepted.
    #[error("the sender was closed before the image was accepted; it may still become accepted")]
    Closed,
    /// The system refused a thread or a file descriptor.
    #[error("cannot start a sender: {0}; raise the limits of open files and threads (`ulimit -n`, `ulimit -u`)")]
    Resources(#[source] io::Error),
    /// The background thread of a shell ended unexpectedly: a bug in this library.
    #[error("the sender's thread ended unexpectedly; please report this")]
    ThreadEnded,
}

/// Why one image was not accepted. `Display` is one line for people, with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// Refused permanently.
    #[error("{}", refusal_line(*.refusal, .text))]
    Refused {
        /// Why.
        refusal: Refusal,
        /// For people, from the node.
        text: String,
    },
    /// No confirmation until the deadline: if it was begun, it may still be accepted later.
    #[error(
        "not accepted within {seconds} s{}{}",
        troubles_line(.troubles),
        if *.begun { "; it may still become accepted" } else { "" }
    )]
    Unconfirmed {
        /// Whether the image was ever announced to a node.
        begun: bool,
        /// How long it waited without progress.
        seconds: u64,
        /// The last problem with each node.
        troubles: Troubles,
    },
    /// The bytes could not be read.
    #[error("{name}: {error}")]
    Source {
        /// The file or source.
        name: String,
        /// The system's error.
        error: io::Error,
    },
    /// The bytes changed between computing the checksum and sending them.
    #[error("{name}: changed while it was being sent; send it again when nobody writes to it")]
    SourceChanged {
        /// The file or source.
        name: String,
    },
    /// A receiver has another public key than before, or none any more.
    #[error(
        "the key of {name} was {known} and is {} now: ask its owner. If that is right, send once with {}",
        if .found.is_empty() { "gone" } else { .found },
        if .found.is_empty() { format!("its lines removed from {}", .file.display()) } else { format!("--receiver-key {found}") }
    )]
    KeyChanged {
        /// The receiver.
        name: String,
        /// The key that was expected.
        known: String,
        /// The one that it has.
        found: String,
        /// Where keys are remembered.
        file: PathBuf,
    },
    /// A receiver has none of the keys that the user named.
    #[error("{name} has {}, not the one that you named: ask its owner", if .found.is_empty() { "no key" } else { .found })]
    KeyNotPinned {
        /// The receiver.
        name: String,
        /// The key that it has.
        found: String,
    },
    /// Some receivers have a public key and others do not, but they all get the same bytes.
    #[error(
        "{sealed} takes only sealed images, which {open} could not open: send to each of them, or register {open} with --seal"
    )]
    MixedSeals {
        /// A receiver without a key.
        open: String,
        /// One with a key.
        sealed: String,
    },
    /// The session ended first.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl ClientError {
    /// A finer code for some refusals.
    pub fn reason(&self) -> Option<Reason> {
        if let ClientError::Refused { refusal, text } = self { Reason::of(*refusal, text) } else { None }
    }
}

impl SendError {
    /// A finer code for some refusals.
    pub fn reason(&self) -> Option<Reason> {
        if let SendError::Refused { refusal, text } = self { Reason::of(*refusal, text) } else { None }
    }

    /// Reading the image failed.
    pub(crate) fn source(name: &str, error: io::Error) -> SendError {
        match error.kind() {
            ErrorKind::UnexpectedEof => SendError::SourceChanged { name: name.to_owned() },
            _ => SendError::Source { name: name.to_owned(), error },
        }
    }
}

/// As part of an error: the likely cause after a colon, or nothing.
impl fmt::Display for Troubles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&troubles_line(self))
    }
}

/// The likely cause with its remedy, then what each node said.
fn troubles_line(troubles: &Troubles) -> String {
    let list = troubles.list();
    let cause = match (troubles.cause(), list) {
        (_, []) => return String::new(),
        (None, [Trouble { address, text, .. }]) => {
            return format!(": {address}: {} (is the node running, and is this its client address?)", plain(text));
        }
        (Some(refusal), [Trouble { refusal: Some(said), text, .. }]) if refusal == *said => {
            return format!(": {}", refusal_line(refusal, text));
        }
        (Some(refusal), _) => refusal_line(refusal, ""),
        (None, _) => "no node answers: are they running, and are these their client addresses?".to_owned(),
    };
    let mut told: Vec<String> = list.iter().take(TROUBLES_SHOWN_MAX).map(trouble_words).collect();
    told.sort_unstable();
    let more = list.len() - told.len();
    let more = if more > 0 { format!(", and {more} more") } else { String::new() };
    format!(": {cause} [{}{more}]", told.join(", "))
}

/// What one node said, or why it could not be reached.
fn trouble_words(trouble: &Trouble) -> String {
    let said = match trouble.refusal {
        Some(refusal) if trouble.text.is_empty() => refusal_words(refusal).0.to_owned(),
        _ => plain(&trouble.text),
    };
    format!("{}: {said}", trouble.address)
}

/// What a refusal means for people, the node's own words, and what to do.
pub(crate) fn refusal_line(refusal: Refusal, text: &str) -> String {
    let (meaning, remedy) = refusal_words(refusal);
    let text = plain(text);
    match text.as_str() {
        "" => format!("{meaning}: {remedy}"),
        // These have many causes, so only the text knows the remedy.
        text if refusal == Refusal::BadRequest || text.contains("`helio ") => format!("{meaning}: {text}"),
        text if text.contains(": ") && matches!(refusal, Refusal::NotPermitted | Refusal::WrongSeal) => {
            format!("{meaning}: {text}")
        }
        text => format!("{meaning} ({text}): {remedy}"),
    }
}

/// Makes text from the network safe for a terminal: one line, no control characters.
pub(crate) fn plain(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(TEXT_CHARACTERS_MAX).collect()
}

/// What a refusal means, and what to do.
fn refusal_words(refusal: Refusal) -> (&'static str, &'static str) {
    match refusal {
        Refusal::UnknownReceiver => ("unknown receiver", "register it first, or look for the name in `helio list`"),
        Refusal::ImageTooLarge => {
            ("image too large", "send a smaller one, or raise the limit with `helio cluster set --image-bytes-max`")
        }
        Refusal::ImageEmpty => ("image empty", "an image has at least one byte"),
        Refusal::NoSpace => ("no space", "`helio status` shows what is full, and the remedy"),
        Refusal::Busy => ("the cluster is busy", "try again later"),
        Refusal::NoLeader => ("no majority of the nodes is reachable", "start the nodes that are down"),
        Refusal::WrongCluster => ("wrong cluster", "check the node's address and the cluster id"),
        Refusal::BadRequest => ("bad request", "use a client of the same version as the nodes"),
        Refusal::DifferentBytes => ("the image id or key was already used for something else", "use a new one"),
        Refusal::SessionUnknown => {
            ("the sending session has expired", "ask the receiver what arrived, then send the rest again")
        }
        Refusal::OutOfWindow => ("too many images in flight", "wait for earlier ones"),
        Refusal::AlreadyFinished => ("the image is already finished", "nothing is left to do"),
        Refusal::VersionUnsupported => (
            "no common protocol version",
            "upgrade that node. If its whole cluster is older than 0.6.0, stop all its nodes, and start them with this program",
        ),
        Refusal::NotHome => ("another node serves this receiver now", "try again in a moment"),
        Refusal::NameInvalid => ("invalid name", "use letters, digits, '.', '_' and '-'"),
        Refusal::NotReady => ("the node is not ready", "wait until the cluster is formed, or look at the node's log"),
        Refusal::Superseded => ("a newer receiver opened the same inbox", "run one receiver for each name"),
        Refusal::NotHeld => ("the image's bytes are unavailable", "start the nodes that store them"),
        Refusal::Damaged => ("accepted earlier, but all copies are lost", "send it as a new image"),
        Refusal::Withdrawn => ("the image was given up before it was accepted", "send it as a new image"),
        Refusal::LinkInvalid => ("the link cannot be changed like that", "see `helio link list`"),
        Refusal::NotPermitted => ("not permitted", "ask an administrator for a key that allows it"),
        Refusal::NotWaiting => ("no such image waits", "list the inbox to see which images do"),
        Refusal::Repeated => ("it was accepted a short while ago", "it arrives once; nothing needs to be done"),
        Refusal::WrongSeal => ("not sealed for its receivers", "send it again, with a client that seals images"),
        Refusal::NotMember => ("not a member of the cluster", "check the node's address"),
    }
}

fn unopened_line(own: &Option<PathBuf>, error: &Option<OpenError>) -> String {
    let file = own.as_ref().map_or_else(|| "the key file".to_owned(), |path| path.display().to_string());
    let remedy = "or store it as it is with `helio inbox --keep-sealed`";
    match error {
        None => format!("it is sealed, and its key is not on this machine. Copy the key to {file}, {remedy}"),
        Some(error @ OpenError::OtherKey) => {
            format!("{error} than those in {file}. Add that key to the file, {remedy}")
        }
        Some(error) => format!("{error}. Ask for it again, {remedy}"),
    }
}

fn failure_line(failure: &SessionFailure) -> String {
    match failure {
        SessionFailure::WrongCluster { address, text } => {
            format!(
                "{address}: {}; if the cluster was re-created, start again",
                refusal_line(Refusal::WrongCluster, text)
            )
        }
        SessionFailure::VersionUnsupported { address, text } => {
            format!("{address}: {}", refusal_line(Refusal::VersionUnsupported, text))
        }
        SessionFailure::SessionUnknown { text } => refusal_line(Refusal::SessionUnknown, text),
        SessionFailure::Superseded { text } => refusal_line(Refusal::Superseded, text),
        SessionFailure::UnknownReceiver { name } => {
            format!("no client {name:?} is registered: register it first, unless it is a route")
        }
        SessionFailure::InboxChanged { expected, found } => format!(
            "the name has a new inbox ({found}, it was {expected}): start the receiver again, with a new \
             directory if it writes files"
        ),
        SessionFailure::Refused { refusal, text, .. } => refusal_line(*refusal, text),
    }
}

/// Nodes that one error line lists.
const TROUBLES_SHOWN_MAX: usize = 7;
/// Characters of a node's text that are shown.
const TEXT_CHARACTERS_MAX: usize = 300;

#[cfg(test)]
mod tests {
    use proto::error::Refusal;

    use super::{ClientError, SendError};
    use crate::session::{SessionFailure, Trouble};

    fn check(error: impl std::fmt::Display, expected: &str) {
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn error_is_one_line_with_the_remedy() {
        check(ClientError::NoNodes, "no node given: name at least one as host:port");
        check(
            SendError::Refused { refusal: Refusal::UnknownReceiver, text: "\"nobody\"\n\x1b[2J".to_owned() },
            "unknown receiver (\"nobody\"  [2J): register it first, or look for the name in `helio list`",
        );
        let trouble =
            |refusal, text: &str| Trouble { address: "127.0.0.1:9".to_owned(), refusal, text: text.to_owned() };
        let only = |refusal, text: &str| [trouble(refusal, text)].into_iter().collect();
        check(
            SendError::Unconfirmed { begun: true, seconds: 60, troubles: only(Some(Refusal::NoLeader), "1 of 3 up") },
            "not accepted within 60 s: no majority of the nodes is reachable (1 of 3 up): start the nodes that are down; \
             it may still become accepted",
        );
        check(
            ClientError::TimedOut { what: "opening a session", seconds: 5, troubles: only(None, "connection refused") },
            "opening a session timed out after 5 s: 127.0.0.1:9: connection refused (is the node running, and is \
             this its client address?)",
        );
        check(
            ClientError::Session(SessionFailure::WrongCluster { address: "h:1".to_owned(), text: String::new() }),
            "h:1: wrong cluster: check the node's address and the cluster id; if the cluster was re-created, start again",
        );
        let text = "this node speaks protocol versions 7 to 12, the client 13 to 14; use matching releases";
        check(
            ClientError::Session(SessionFailure::VersionUnsupported {
                address: "h:1".to_owned(),
                text: text.to_owned(),
            }),
            &format!(
                "h:1: no common protocol version ({text}): upgrade that node. If its whole cluster is older than \
                 0.6.0, stop all its nodes, and start them with this program"
            ),
        );
    }

    #[test]
    fn cause_is_followed_by_what_each_node_said() {
        let trouble = |address: &str, refusal, text: &str| Trouble {
            address: address.to_owned(),
            refusal,
            text: text.to_owned(),
        };
        let timed_out = |list: &[Trouble]| ClientError::TimedOut {
            what: "opening a session",
            seconds: 5,
            troubles: list.iter().rev().cloned().collect(),
        };
        let (down, busy) = (trouble("a:1", None, "refused"), trouble("b:1", Some(Refusal::Busy), ""));
        let silent = trouble("c:1", Some(Refusal::NoLeader), "no\tanswer");
        check(
            timed_out(&[down.clone(), busy, silent.clone()]),
            "opening a session timed out after 5 s: the cluster is busy: try again later [a:1: refused, b:1: the \
             cluster is busy, c:1: no answer]",
        );
        check(
            timed_out(&[down.clone(), silent]),
            "opening a session timed out after 5 s: no majority of the nodes is reachable: start the nodes that are \
             down [a:1: refused, c:1: no answer]",
        );
        let many: Vec<Trouble> = (0..9).map(|number| trouble(&format!("n{number}"), None, "refused")).collect();
        check(
            timed_out(&many),
            "opening a session timed out after 5 s: no node answers: are they running, and are these their client \
             addresses? [n0: refused, n1: refused, n2: refused, n3: refused, n4: refused, n5: refused, n6: refused, and 2 \
             more]",
        );
        check(timed_out(&[]), "opening a session timed out after 5 s");
    }

    #[test]
    fn every_refusal_has_a_line_of_its_own() {
        let lines: std::collections::BTreeSet<String> =
            Refusal::ALL.iter().map(|refusal| super::refusal_line(*refusal, "")).collect();
        assert_eq!(lines.len(), Refusal::ALL.len());
    }
}
