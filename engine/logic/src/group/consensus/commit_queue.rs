//! Committed entries on their way from raft to the state machine.

use proto::ids::{LogIndex, Term};
use raft::eraftpb::Entry;

use crate::group::consensus::settings::COMMITTED_ENTRIES_MAX;

/// A committed entry.
#[derive(Clone, Debug, PartialEq)]
pub struct CommittedEntry {
    /// Its index.
    pub index: LogIndex,
    /// The term in which it was proposed. Index and term together identify a proposal.
    pub term: Term,
    entry: Entry,
}

impl CommittedEntry {
    /// The record; empty for the first entry of a term, which changes nothing.
    pub fn data(&self) -> &[u8] {
        &self.entry.data
    }
}

/// Entries that raft has handed out, and the state machine has not taken yet.
#[derive(Debug)]
pub(super) struct CommitQueue {
    /// Consecutive, and ending at `last`.
    entries: Vec<CommittedEntry>,
    /// applied <= last <= what raft knows to be committed
    last: LogIndex,
}

impl CommitQueue {
    pub fn new(applied: LogIndex) -> CommitQueue {
        CommitQueue { entries: Vec::new(), last: applied }
    }

    /// The last entry that raft has handed out, whether or not it was taken.
    pub fn last(&self) -> LogIndex {
        self.last
    }

    /// Whether the entries of another `Ready` may be added.
    pub fn has_capacity(&self) -> bool {
        self.entries.len() < COMMITTED_ENTRIES_MAX
    }

    pub fn extend(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            assert_eq!(entry.index, self.last.0 + 1, "committed entries come without gap");
            self.last = LogIndex(entry.index);
            self.entries.push(CommittedEntry { index: self.last, term: Term(entry.term), entry });
        }
    }

    pub fn take(&mut self) -> Vec<CommittedEntry> {
        std::mem::take(&mut self.entries)
    }
}
