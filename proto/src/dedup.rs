//! Deduplication for senders that have no session, such as S3 clients.
//!
//! For a while the cluster keeps a dedup record of each image that has an ETag: one for each sender, receiver and path.
//! So such a sender can repeat an image at any node, and look it up after it was received.

use wire_derive::Wire;

use crate::checksum::session_key;
use crate::description::Details;
use crate::ids::{Fingerprint, InboxSeq};

/// Within this time, an image that equals the last one under its path is refused as `Refusal::Repeated`.
pub const DEDUP_WINDOW_MS: u64 = 10 * 60_000;
/// How long a dedup record is kept. Whoever repeats an image at the last moment still finds it afterwards.
pub const DEDUP_RETENTION_MS: u64 = 15 * 60_000;
/// Beyond this number the oldest are forgotten early.
pub const DEDUP_RECORDS_MAX: usize = 1_000_000;

/// As the lease of `InboxAction::Discard`: the sender takes back images that nobody has read, so sending them again is
/// no repetition.
pub const WITHDRAWAL_LEASE: u64 = u64::MAX;

/// File attributes that tools send, and that change while the file's bytes and modification time stay.
const VOLATILE: [&str; 2] = ["atime", "ctime"];
/// Labels in which tools pack attributes, as in `atime:1/mode:33188/mtime:2`.
const PACKED: [&str; 2] = ["mc-attrs", "s3cmd-attrs"];

/// What a sender may learn about its last image under a path.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::Slip)]
pub struct DedupRecord {
    /// Its place in the inbox; 0 for a receiver in another cluster.
    pub place: InboxSeq,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// See `Details::etag`.
    pub etag: String,
    /// When it was accepted, in milliseconds since 1970.
    pub accepted_ms: u64,
}

/// The path to ask for to get the dedup record that another upload last replaced under `path`. No image's path begins
/// with `/`.
pub fn replaced_under(path: &str) -> String {
    format!("/{:x}", session_key("", path))
}

/// The details that must be equal in a repetition: path and labels, without volatile attributes. Records are applied by
/// this, so changing it needs a new version.
pub fn stable_details(details: &Details) -> Details {
    let is_stable = |field: &&str| field.split_once(':').is_none_or(|(name, _)| !VOLATILE.contains(&name));
    let mut stable = Details::default();
    if let Some(path) = details.path() {
        stable = stable.with_path(path).expect("it is from valid details");
    }
    for (key, value) in details.labels().filter(|(key, _)| !VOLATILE.contains(key)) {
        let fields: Vec<&str> = value.split('/').filter(|field| !PACKED.contains(&key) || is_stable(field)).collect();
        stable = stable.with_label(key, &fields.join("/")).expect("it is a part of a valid label");
    }
    stable
}
