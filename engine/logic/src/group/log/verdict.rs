//! The results of judging a log, with their reasons: for the node, the operator and tools.
//!
//! A *round* is one numbered flush of the log. Each round also writes its *identifier*, a small marker, to a slot of a
//! separate ring file (`rounds`). If a round's entries are damaged and its identifier is absent, the flush never
//! finished. If the identifier is present, the entries may have been acknowledged.
//!
//! A segment's *signature* is not cryptographic. It is a generation number, which is never used twice.

use std::fmt;

use proto::ids::{LogIndex, Term};

use crate::group::log::layout::{EntryError, HeaderError, LogPosition, StoreId};
use crate::io::advice::Remedy;
use crate::io::events::SegmentId;

/// State of the end of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogVerdict {
    /// Every round is complete, and nothing comes after the last one.
    Clean,
    /// The last round was never finished, hence never acknowledged. Its damaged part is dropped.
    Torn(LogFinding),
    /// Entries may be missing that were acknowledged. This cannot be decided here.
    Uncertain(LogFinding),
    /// Durable entries are missing or damaged.
    Corrupt(LogFinding),
}

/// Where the log ends too early, and the evidence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogFinding {
    /// Where the intact part of the log ends.
    pub at: LogPosition,
    /// What is wrong there.
    pub fault: LogFault,
    /// The last intact entry.
    pub last: LogIndex,
    /// Its flush round; 0 if there is none.
    pub round: u64,
    /// The proof that more was durable.
    pub proof: Option<DurabilityProof>,
    /// Whether the ring file has the identifier of the round whose entries are missing.
    pub identifier: IdentifierStatus,
    /// Bytes after the end.
    pub remains: u64,
}

/// What is wrong at a position in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogFault {
    /// There is no entry.
    Entry(EntryError),
    /// An intact entry that is out of order.
    Order {
        /// Its index.
        index: LogIndex,
        /// Its term.
        term: Term,
        /// Its round.
        round: u64,
    },
    /// The file of the segment is missing.
    Missing,
    /// The segment header is damaged.
    Header(HeaderError),
    /// The header is intact, but belongs to another segment, or its signature is stale.
    Stray {
        /// The segment in the header.
        segment: SegmentId,
        /// Its signature.
        signature: u64,
    },
}

impl fmt::Display for LogFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} (intact up to index {}, flush round {}", self.at, self.fault, self.last, self.round)?;
        match self.proof {
            None => {}
            Some(DurabilityProof::Entry { at, round }) => {
                write!(f, "; the entry of round {round} at {at} was written later")?
            }
            Some(DurabilityProof::Identifier { round }) => write!(f, "; round {round} was written later")?,
            Some(DurabilityProof::Segment { segment }) => write!(f, "; segment {} was made later", segment.0)?,
            Some(DurabilityProof::Sequence) => write!(f, "; the segment was in use")?,
            Some(DurabilityProof::Intact) => write!(f, "; the entry there is intact, so it was not torn")?,
            Some(DurabilityProof::Snapshot { index }) => {
                write!(f, "; the snapshot up to index {index} cannot be read")?
            }
        }
        match self.identifier {
            IdentifierStatus::Absent => {}
            IdentifierStatus::Present { round } => write!(f, "; the identifier of round {round} is there")?,
            IdentifierStatus::Unreadable { round } => write!(f, "; the identifier of round {round} cannot be read")?,
        }
        write!(f, "; {} bytes after it)", self.remains)
    }
}

impl fmt::Display for LogFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LogFault::Entry(reason) => write!(f, "no entry: {reason}"),
            LogFault::Order { index, term, round } => {
                write!(f, "entry {index} of term {} and round {round} is out of order", term.0)
            }
            LogFault::Missing => f.write_str("the file of the segment is missing"),
            LogFault::Header(error) => write!(f, "{error}"),
            LogFault::Stray { segment, signature } => {
                write!(f, "the header belongs to segment {} with signature {signature}", segment.0)
            }
        }
    }
}

/// The proof that the log was durable past a position.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DurabilityProof {
    /// A later entry.
    Entry {
        /// Where it is.
        at: LogPosition,
        /// Its round.
        round: u64,
    },
    /// The identifier of a later round.
    Identifier {
        /// The later round.
        round: u64,
    },
    /// The header of a segment that was made later.
    Segment {
        /// The later segment.
        segment: SegmentId,
    },
    /// The segment before it is sealed, which happens only once this one is durable; or there are segments after it.
    Sequence,
    /// The bytes there are intact, so they were not torn.
    Intact,
    /// A damaged snapshot, which covered more entries.
    Snapshot {
        /// The last entry that it covered.
        index: LogIndex,
    },
}

/// Whether the ring file has the identifier of the round whose entries are missing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IdentifierStatus {
    /// Its slot is readable, and it is not there.
    Absent,
    /// It is there.
    Present {
        /// The missing round.
        round: u64,
    },
    /// Its slot cannot be read.
    Unreadable {
        /// The missing round.
        round: u64,
    },
}

/// Why a node does not start with this log. Nothing on disk was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecoverError {
    /// Durable entries are damaged or missing.
    #[error("the log lost entries that were durable: {0}")]
    Corrupt(LogFinding),
    /// Entries are missing that may have been acknowledged.
    #[error("the log may have lost entries that were acknowledged: {0}")]
    Uncertain(LogFinding),
    /// The log has a higher term than the vote file.
    #[error(
        "entry {index} has term {entry_term}, but the vote file only knows term {vote_term}: term and vote are lost",
        index = .index.0, entry_term = .entry_term.0, vote_term = .vote_term.0
    )]
    VoteLost {
        /// The entry's index.
        index: LogIndex,
        /// Its term.
        entry_term: Term,
        /// What the vote file says.
        vote_term: Term,
    },
    /// A term, round or signature is so high that counting on would reach values that are treated as damage. No log
    /// gets there by itself.
    #[error("the log has counted to {position}, which no log does by itself")]
    Exhausted {
        /// The highest term, round or signature that was found.
        position: u64,
    },
    /// A segment belongs to another cluster or data directory.
    #[error(
        "log segment {} belongs to cluster {} and another data directory: files were mixed up; restore the right ones",
        .segment.0, .found.cluster
    )]
    Foreign {
        /// The foreign segment.
        segment: SegmentId,
        /// The data directory that it belongs to.
        found: StoreId,
    },
    /// A segment was made by another version.
    #[error("log segment {} has format version {found}: start the program that made it", .segment.0)]
    Version {
        /// The segment.
        segment: SegmentId,
        /// Its format version.
        found: u16,
    },
}

impl RecoverError {
    /// What the operator can do, if that takes a flag or a command.
    pub(crate) fn remedy(&self) -> Option<Remedy> {
        match self {
            RecoverError::VoteLost { .. } => Some(Remedy::RestoreDirectory),
            RecoverError::Corrupt(_) | RecoverError::Uncertain(_) | RecoverError::Exhausted { .. } => {
                Some(Remedy::InspectLog)
            }
            RecoverError::Foreign { .. } | RecoverError::Version { .. } => None,
        }
    }
}
