//! The entries of the log that are in memory.

use std::collections::VecDeque;
use std::collections::vec_deque::Iter;

use raft::eraftpb::Entry;

/// Bytes of applied entries kept in memory for followers that lag only a little.
pub const CACHE_BYTES_MAX: usize = 16 << 20;
/// Memory that an entry takes in addition to its payload.
const ENTRY_OVERHEAD_BYTES: usize = 160;
/// The most applied entries that fit into the cache, however small they are.
pub(super) const CACHE_ENTRIES_MAX: u64 = (CACHE_BYTES_MAX / ENTRY_OVERHEAD_BYTES) as u64;

/// Consecutive entries up to the last one of the log.
#[derive(Debug)]
pub(super) struct Tail {
    last: u64,
    entries: VecDeque<Entry>,
    bytes: usize,
}

impl Tail {
    /// An empty tail. The next entry comes after `last`.
    pub fn after(last: u64) -> Tail {
        Tail { last, entries: VecDeque::new(), bytes: 0 }
    }

    /// Index of the last entry of the log.
    pub fn last(&self) -> u64 {
        self.last
    }

    /// Index of the first entry in memory.
    pub fn first(&self) -> u64 {
        self.last + 1 - self.entries.len() as u64
    }

    /// Memory that the entries take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends the next entry.
    pub fn push(&mut self, entry: Entry) {
        assert_eq!(entry.index, self.last + 1, "entries must have no gap");
        self.last = entry.index;
        self.bytes += cost(&entry);
        self.entries.push_back(entry);
    }

    /// Removes entries from `index` on.
    pub fn cut(&mut self, index: u64) {
        while self.entries.back().is_some_and(|entry| entry.index >= index) {
            self.bytes -= self.entries.pop_back().map_or(0, |entry| cost(&entry));
        }
        self.last = self.last.min(index - 1);
    }

    /// Removes entries below `end` from memory until the rest is within the bound.
    pub fn shrink(&mut self, end: u64) {
        while self.bytes > CACHE_BYTES_MAX && self.entries.front().is_some_and(|entry| entry.index < end) {
            self.bytes -= self.entries.pop_front().map_or(0, |entry| cost(&entry));
        }
    }

    /// An entry, if it is in memory.
    pub fn get(&self, index: u64) -> Option<&Entry> {
        self.entries.get(index.checked_sub(self.first())? as usize)
    }

    /// The entries `low..high`. All of them must be in memory.
    pub fn range(&self, low: u64, high: u64) -> Iter<'_, Entry> {
        let first = self.first();
        self.entries.range((low - first) as usize..(high - first) as usize)
    }

    /// Checks the invariants by scanning all entries.
    pub fn check_invariants(&self) {
        assert_eq!(self.bytes, self.entries.iter().map(cost).sum::<usize>());
        assert!(self.entries.iter().zip(self.first()..).all(|(entry, index)| entry.index == index));
    }
}

fn cost(entry: &Entry) -> usize {
    entry.data.len() + ENTRY_OVERHEAD_BYTES
}
