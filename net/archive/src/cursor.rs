//! A k-way merge of the rows of several index files, without duplicates. A row group is read only when its first row is
//! due, so memory depends on how much the files overlap, and not on their number.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proto::query::Query;

use crate::error::Error;
use crate::index::IndexFile;
use crate::names::ObjectName;
use crate::row::IndexRow;
use crate::store::ArchiveStore;

/// Beyond this, only `ROWS_MIN` of a group are kept, and it is read again for the rest.
const BUFFERED_BYTES_MAX: usize = 48 << 20;
const ROWS_MIN: usize = 256;

/// An object's position in the direction of the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SortKey {
    Forwards(ObjectName),
    Backwards(Reverse<ObjectName>),
}

/// The rows of a group from a position on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct UnreadGroup {
    from: SortKey,
    file: usize,
    group: usize,
}

pub struct MergeCursor<'a> {
    store: &'a dyn ArchiveStore,
    query: Query,
    files: Vec<IndexFile>,
    unread: BTreeSet<UnreadGroup>,
    buffered: BTreeMap<SortKey, IndexRow>,
    buffered_bytes: usize,
    last_returned: Option<SortKey>,
}

impl<'a> MergeCursor<'a> {
    pub fn new(store: &'a dyn ArchiveStore, query: Query) -> MergeCursor<'a> {
        MergeCursor {
            store,
            query,
            files: Vec::new(),
            unread: BTreeSet::new(),
            buffered: BTreeMap::new(),
            buffered_bytes: 0,
            last_returned: None,
        }
    }

    /// Adds these row groups of a file. Rows up to the last one returned are skipped.
    pub fn add(&mut self, file: IndexFile, groups: Vec<usize>) {
        for group in groups {
            let span = &file.spans()[group];
            let [one, other] = [span.start(), span.end()].map(|name| self.rank(*name));
            if Some(one.max(other)) > self.last_returned {
                self.unread.insert(UnreadGroup { from: one.min(other), file: self.files.len(), group });
            }
        }
        self.files.push(file);
    }

    /// Drops all files, but keeps the cursor's position.
    pub fn forget_files(&mut self) {
        *self = MergeCursor { last_returned: self.last_returned, ..MergeCursor::new(self.store, self.query.clone()) };
    }

    /// The next row. After an error, the cursor continues without the group that failed.
    pub fn next(&mut self) -> Result<Option<IndexRow>, Error> {
        while let Some(&unread) = self.unread.first()
            && self.buffered.first_key_value().is_none_or(|(first, _)| unread.from <= *first)
        {
            self.unread.pop_first();
            self.read(unread)?;
        }
        let Some((rank, row)) = self.buffered.pop_first() else { return Ok(None) };
        self.last_returned = Some(rank);
        self.buffered_bytes -= row.memory_bytes();
        Ok(Some(row))
    }

    fn read(&mut self, unread: UnreadGroup) -> Result<(), Error> {
        let mut rows = self.files[unread.file].rows(self.store, unread.group)?;
        if self.query.is_backwards {
            rows.reverse();
        }
        let mut kept = 0;
        for row in rows {
            let rank = self.rank(row.object);
            if let Some(duplicate) = self.buffered.get_mut(&rank) {
                duplicate.original = duplicate.original.or(row.original);
                duplicate.records = duplicate.records.max(row.records);
                continue;
            }
            if rank < unread.from || Some(rank) <= self.last_returned || !row.fits(&self.query) {
                continue;
            }
            if kept >= ROWS_MIN && self.buffered_bytes >= BUFFERED_BYTES_MAX {
                self.unread.insert(UnreadGroup { from: rank, ..unread });
                break;
            }
            kept += 1;
            self.buffered_bytes += row.memory_bytes();
            self.buffered.insert(rank, row);
        }
        Ok(())
    }

    fn rank(&self, name: ObjectName) -> SortKey {
        if self.query.is_backwards { SortKey::Backwards(Reverse(name)) } else { SortKey::Forwards(name) }
    }
}
