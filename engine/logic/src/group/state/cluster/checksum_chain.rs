//! Detects divergent logs with a hash chain over all applied entries. It starts where `ApplyRule::Chain` begins.
//!
//! Two nodes can only compare the checksum at an entry for which both still know it. So a node remembers it for its
//! latest entries, and the state keeps checkpoints where logs diverge: at a term's first entry, and at the next, since
//! first entries are all alike.

use std::collections::VecDeque;

use proto::checksum::crc64;
use proto::ids::LogIndex;
use proto::log_checksum::{CHECKPOINTS_MAX, Checkpoint, LogComparison};

use crate::io::mutant::Mutant;

/// Entries for which a node remembers the checksum.
const RECENT_MAX: usize = 1 << 16;
/// A checkpoint follows the last one after this many entries at the latest.
const SPACING_MAX: u64 = 1 << 24;

/// A running checksum of all applied entries, with checkpoints at which nodes compare it.
#[derive(Clone, Debug, Default)]
pub struct ChecksumChain {
    upto: LogIndex,
    recent: VecDeque<u64>, // ends at `upto`; empty until the chain begins. Snapshots have only the last
    checkpoints: Vec<Checkpoint>, // ascending; all since the first, so a missing one is a difference, too
}

/// What comparing two logs shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogMatch {
    /// The logs are the same up to the entry.
    Same,
    /// The logs differ at the entry or before it.
    Different,
    /// No difference was found, but the checksums that both nodes know do not prove equality.
    Unknown,
}

impl ChecksumChain {
    /// Restores the chain from a snapshot.
    pub(crate) fn restore(upto: LogIndex, checksum: Option<u64>, checkpoints: Vec<Checkpoint>) -> ChecksumChain {
        ChecksumChain { upto, recent: checksum.into_iter().collect(), checkpoints }
    }

    /// The checksum at the last applied entry; `None` until the chain begins.
    pub fn last(&self) -> Option<u64> {
        self.recent.back().copied()
    }

    pub(crate) fn checkpoints(&self) -> &[Checkpoint] {
        &self.checkpoints
    }

    /// Adds an entry that was applied. The first call begins the chain.
    pub(crate) fn extend(&mut self, index: LogIndex, data: &[u8]) {
        let parts = [self.last().unwrap_or(0), index.0, crc64(data)].map(u64::to_le_bytes);
        let checksum = crc64(parts.as_flattened()).max(1);
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(checksum);
        self.upto = index;
        if (data.is_empty() || self.is_checkpoint_due()) && !Mutant::NoCheckpoints.is_planted() {
            if self.checkpoints.len() == CHECKPOINTS_MAX {
                self.checkpoints.remove(0);
            }
            self.checkpoints.push(Checkpoint { index, checksum });
        }
    }

    /// What this node can tell another one about an entry that it has applied.
    pub fn comparison_at(&self, index: LogIndex) -> LogComparison {
        let checksum = self.at(index);
        let checkpoints = if checksum.is_some() { Vec::new() } else { self.checkpoints.clone() };
        LogComparison { index, checksum, checkpoints, is_query: false, has_entry: false }
    }

    /// Compares this log with what another node has reported.
    pub fn compare(&self, remote: &LogComparison) -> LogMatch {
        if let Some((own, other)) = self.at(remote.index).zip(remote.checksum) {
            return if own == other { LogMatch::Same } else { LogMatch::Different };
        }
        let differs = |other: &Checkpoint| self.at(other.index).is_some_and(|own| own != other.checksum);
        let Some((own, other)) = self.checkpoints.first().zip(remote.checkpoints.first()) else {
            return LogMatch::Unknown;
        };
        let shared = own.index.max(other.index)..=self.upto.min(remote.index);
        let is_shared = |checkpoint: &&Checkpoint| shared.contains(&checkpoint.index);
        let are_equal = self.checkpoints.iter().filter(is_shared).eq(remote.checkpoints.iter().filter(is_shared));
        if are_equal && !remote.checkpoints.iter().any(differs) { LogMatch::Unknown } else { LogMatch::Different }
    }

    fn at(&self, index: LogIndex) -> Option<u64> {
        let age = usize::try_from(self.upto.0.checked_sub(index.0)?).ok()?;
        self.recent.iter().rev().nth(age).copied()
    }

    /// Whether the last entry is the one after a term's first, or far from any checkpoint. Only replicated state may
    /// decide that.
    fn is_checkpoint_due(&self) -> bool {
        let age_of = |checkpoint: &Checkpoint| self.upto.0.saturating_sub(checkpoint.index.0);
        let mut ages = self.checkpoints.iter().rev().map(age_of);
        match (ages.next(), ages.next()) {
            (None, _) => true,
            (Some(1), before) => before != Some(2),
            (Some(age), _) => age >= SPACING_MAX,
        }
    }
}
