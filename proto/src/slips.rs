//! For a while the cluster keeps a slip of each image that has an ETag: one for each sender, receiver and path. So a sender that
//! has no session, as over S3, can repeat an image at any node, and ask for it after it was received.

use wire_derive::Wire;

use crate::ids::{Fingerprint, InboxSeq};

/// Within this time, an image that equals the last one under its path is refused as `Refusal::Repeated`.
pub const REPEAT_MS: u64 = 10 * 60_000;
/// How long a slip is kept. Whoever repeats an image at the last moment still finds it afterwards.
pub const SLIP_MS: u64 = 15 * 60_000;
/// Beyond this number the oldest are forgotten early.
pub const SLIPS_MAX: usize = 1_000_000;

/// What a sender may learn about its last image under a path.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::Slip)]
pub struct Slip {
    /// Its place in the inbox; 0 for a receiver in another cluster.
    pub place: InboxSeq,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// See `Details::etag`.
    pub etag: String,
    /// When it was accepted, in milliseconds since 1970.
    pub accepted_ms: u64,
}
