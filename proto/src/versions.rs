//! Versions of the program, and what members report about theirs.

use std::fmt;

use crate::ids::{Incarnation, NodeId};
use crate::limits::PROTOCOL_VERSION_MAX;

/// A version of the program, named by the newest protocol that it speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version(pub u16);

impl Version {
    /// The first release. It says nothing about versions.
    pub const FIRST: Version = Version(7);
    /// The first one that reports its version, and knows `RecordBody::Enable`.
    pub const GATE: Version = Version(8);
    /// The first one that keeps the `Details` of an image.
    pub const DETAILS: Version = Version(8);
    /// The first one that keeps the order of images in different sessions: `Begin::after`.
    pub const ORDER: Version = Version(8);
    /// The first one that avoids slow nodes.
    pub const SLOW: Version = Version(8);
    /// The first one that has pools, and rules for single inboxes.
    pub const POOLS: Version = Version(8);
    /// The first one that has tracks.
    pub const TRACKS: Version = Version(8);
    /// The first one that keeps slips.
    pub const SLIPS: Version = Version(8);
    /// The first one that searches inboxes.
    pub const SEARCH: Version = Version(8);
    /// The first one that postpones rules which delete, and has the present meaning of slips.
    pub const EVIDENCE: Version = Version(9);
    /// The first one that has restricted keys and sign-in links.
    pub const TERMS: Version = Version(9);
    /// The first one that reports its `Condition`, compares histories, and tests its connections.
    pub const HEALTH: Version = Version(9);
    /// Workers have names, and an attempt can be refunded.
    pub const WORKERS: Version = Version(9);
    /// Snapshots of what changed, lists in chunk files, and a budget for memory.
    pub const PAGES: Version = Version(9);
    /// Received images are retained, and can be found, forwarded and erased.
    pub const HISTORY: Version = Version(9);
    /// Routes, and results that pass their input on.
    pub const ROUTES: Version = Version(9);
    /// A holder without room for a repair is replaced.
    pub const YIELDING: Version = Version(9);
    /// Timelines and witnesses, and bytes that are found again.
    pub const TIMELINES: Version = Version(10);
    /// Small images reach the leader in batches.
    pub const BATCHES: Version = Version(10);
    /// Rules compare texts as `spelling` says.
    pub const SPELLING: Version = Version(10);
    /// An image has room for the labels of workers, beside those of its sender.
    pub const MORE_LABELS: Version = Version(10);
    /// No limit deletes for an image that it does not keep, and the cluster counts what a retention deletes.
    pub const FAIR_LIMITS: Version = Version(10);
    /// Replays respect routes: `Query::missed_by` and `Forwarding::is_guest`.
    pub const ROUTED_REPLAYS: Version = Version(10);
    /// Records name their authors: the audit trail, and reviews.
    pub const AUDIT: Version = Version(10);
    /// The cluster knows all that was made of an image, and erases it together.
    pub const FAMILIES: Version = Version(10);
    /// Nodes tell the leader whether their copies can be read, and take back the bytes of a former data directory.
    pub const LAST_COPIES: Version = Version(11);
    /// Repairs have a minimum rate, and nodes tell their progress.
    pub const REPAIR_RATE: Version = Version(11);
    /// `True` matches `true`, and routes count the images that a rule misses only by letter case.
    pub const BOOLEANS: Version = Version(11);
    /// Keys that may only read.
    pub const READERS: Version = Version(11);
    /// Reviewers take their decisions back.
    pub const UNDO: Version = Version(11);
    /// Nodes count the senders that were refused lately.
    pub const REFUSALS: Version = Version(11);
    /// The audit trail has erasures in archives.
    pub const ARCHIVE_AUDIT: Version = Version(12);
    /// Receivers can tell a withdrawn verdict from an erased image.
    pub const WITHDRAWALS: Version = Version(12);
    /// The leader tells how fast pools and their workers are.
    pub const ACTIVITY: Version = Version(13);
    /// Release 0.6.0: the oldest program that this one talks to. A cluster enables it before it serves.
    pub const BASE: Version = Version(13);
    /// This program.
    pub const OWN: Version = Version(PROTOCOL_VERSION_MAX);

    /// The version in a field. `FIRST` leaves the field out.
    pub fn from_field(number: u16) -> Version {
        Version(number).max(Version::FIRST)
    }

    /// The inverse of `from_field`.
    pub fn to_field(self) -> u16 {
        if self == Version::FIRST { 0 } else { self.0 }
    }
}

impl Default for Version {
    fn default() -> Version {
        Version::FIRST
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Which versions a node is between: floor <= runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    /// The oldest version that starts with its data directory. It never falls.
    pub floor: Version,
    /// The version of its process.
    pub runs: Version,
}

/// What a member says about its version. It is the payload of a probe, which a leader of any version commits, and which nodes of
/// the first release ignore. All numbers are little-endian; later versions may append to it.
///
/// ```text
/// 0  magic "HELIOVER"     8  node     16  incarnation     20  floor     22  runs
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// The member.
    pub node: NodeId,
    /// Its life.
    pub incarnation: Incarnation,
    /// What it says.
    pub span: Span,
}

const REPORT_MAGIC: &[u8] = b"HELIOVER";

impl Report {
    /// The payload of its probe.
    pub fn encode(&self) -> Vec<u8> {
        let (node, incarnation) = (self.node.0.to_le_bytes(), self.incarnation.0.to_le_bytes());
        let (floor, runs) = (self.span.floor.0.to_le_bytes(), self.span.runs.0.to_le_bytes());
        [REPORT_MAGIC, &node, &incarnation, &floor, &runs].concat()
    }

    /// The report in the payload of a probe, if it is one.
    pub fn decode(payload: &[u8]) -> Option<Report> {
        let (node, rest) = payload.strip_prefix(REPORT_MAGIC)?.split_first_chunk()?;
        let (incarnation, rest) = rest.split_first_chunk()?;
        let (floor, rest) = rest.split_first_chunk()?;
        let [floor, runs] = [floor, rest.first_chunk()?].map(|bytes| Version(u16::from_le_bytes(*bytes)));
        let (node, incarnation) = (NodeId(u64::from_le_bytes(*node)), Incarnation(u32::from_le_bytes(*incarnation)));
        (Version::FIRST..=runs).contains(&floor).then_some(Report { node, incarnation, span: Span { floor, runs } })
    }
}

#[cfg(test)]
#[path = "versions_test.rs"]
mod tests;
