//! Access control: the rights of each key. A key is known only by its hash, so no log, snapshot or list reveals it.

use std::fmt;

use wire_derive::Wire;

use crate::links::{is_link, is_outbox, is_remote};

/// The text that non-administrators see instead of a link's error.
pub const HIDDEN_LINK_ERROR_TEXT: &str = "images do not get through; `helio status` tells an administrator why";

/// Begins an item of `Grant::receive` that only allows reading. No name begins with a slash, so for a node that does
/// not know such items they allow nothing, and a program that does not know them passes them on.
const READ_ONLY: &str = "/read/";
/// The item that allows reading the audit trail.
const AUDIT: &str = "/audit";

/// The SHA-256 of a client's token, or of a certificate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct KeyId(pub [u8; 32]);

impl KeyId {
    /// The digits by which people know it.
    pub fn short(&self) -> String {
        self.to_string()[..8].to_owned()
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "key {}", self.short())
    }
}

/// What a key allows. In patterns, * stands for any characters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Grant)]
pub struct Grant {
    pub key: KeyId,
    /// Whose key it is. Several keys may have one name.
    pub name: String,
    /// Patterns of names under which it may send.
    pub send_as: Vec<String>,
    /// Patterns of names to which it may send.
    pub send_to: Vec<String>,
    /// Patterns of names whose inboxes it may register and read, and what `with_reading` has added.
    pub receive: Vec<String>,
    /// It may do everything.
    pub administer: bool,
    /// When it expires, in milliseconds since the Unix epoch; 0 for never. Of a revoked token: when it was revoked.
    pub until_ms: u64,
}

impl Grant {
    /// What the cluster remembers of a certificate that was revoked.
    pub fn revoked(key: KeyId) -> Grant {
        Grant { key, name: "revoked".to_owned(), ..Grant::default() }
    }

    /// A key that was revoked allows nothing.
    pub fn is_revoked(&self) -> bool {
        !self.administer && [&self.send_as, &self.send_to, &self.receive].into_iter().all(Vec::is_empty)
    }

    /// Whether it is a token that was revoked. The cluster may forget it, since an unknown token allows nothing either.
    /// An unknown certificate does.
    pub fn is_revoked_token(&self) -> bool {
        self.is_revoked() && self.until_ms > 0
    }

    /// Whether a key that is not an administrator's may send under this name, and learn the fate of its images.
    ///
    /// Only a pattern for links allows the session of a link, `@CLUSTER`. No pattern allows a client of another
    /// cluster, `camera@CLUSTER`: that cluster chooses those names.
    pub fn may_send_as(&self, sender: &str) -> bool {
        let allows = |pattern: &String| is_link(pattern) == is_link(sender) && matches(pattern, sender);
        !is_remote(sender) && self.send_as.iter().any(allows)
    }

    /// Whether a key that is not an administrator's may send to this receiver or route.
    pub fn may_send_to(&self, name: &str) -> bool {
        self.send_to.iter().any(|pattern| matches(pattern, name))
    }

    /// Whether another cluster may send with it.
    pub fn is_for_link(&self) -> bool {
        self.send_as.iter().any(|pattern| is_link(pattern))
    }

    /// Whether a key that is not an administrator's may see and read the inbox of `name`.
    pub fn may_read(&self, name: &str) -> bool {
        !is_outbox(name) && self.receiving().chain(self.reading()).any(|pattern| matches(pattern, name))
    }

    /// Whether it may also take images out of that inbox.
    pub fn may_receive(&self, name: &str) -> bool {
        !is_outbox(name) && self.receiving().any(|pattern| matches(pattern, name))
    }

    /// Whether it may read the audit trail.
    pub fn may_audit(&self) -> bool {
        self.receive.iter().any(|item| item == AUDIT)
    }

    /// Patterns of the names for which it may receive.
    pub fn receiving(&self) -> impl Iterator<Item = &str> {
        self.receive.iter().map(String::as_str).filter(|item| !item.starts_with(READ_ONLY) && *item != AUDIT)
    }

    /// Patterns of further names, whose images it may only search, view and download.
    pub fn reading(&self) -> impl Iterator<Item = &str> {
        self.receive.iter().filter_map(|item| item.strip_prefix(READ_ONLY))
    }

    /// With the right to read these inboxes, and perhaps the audit trail.
    #[must_use]
    pub fn with_reading(mut self, patterns: &[String], may_audit: bool) -> Grant {
        self.receive.extend(patterns.iter().map(|pattern| format!("{READ_ONLY}{pattern}")));
        if may_audit {
            self.receive.push(AUDIT.to_owned());
        }
        self
    }
}

/// Some of the grants, in the order of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GrantPage {
    /// At most `GRANTS_PAGE`.
    pub grants: Vec<Grant>,
    /// Whether there are more after these.
    pub more: bool,
}

/// Whether the name matches the pattern.
pub fn matches(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let Some(mut name) = name.strip_prefix(first) else { return false };
    let Some((middle, last)) = rest.rsplit_once('*') else { return name.ends_with(rest) };
    for part in middle.split('*') {
        match name.find(part) {
            Some(at) => name = &name[at + part.len()..],
            None => return false,
        }
    }
    name.ends_with(last)
}
