//! The rows of several index files, in order and each once. A row group is read only when its first row is due, so
//! memory depends on how much the files overlap, and not on their number.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proto::finding::Query;

use crate::error::Error;
use crate::index::IndexFile;
use crate::names::ObjectName;
use crate::row::Row;
use crate::store::Store;

/// Beyond this, only `ROWS_MIN` of a group are kept, and it is read again for the rest.
const HELD_BYTES_MAX: usize = 48 << 20;
const ROWS_MIN: usize = 256;

/// An object's position in the direction of the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Forwards(ObjectName),
    Backwards(Reverse<ObjectName>),
}

/// The rows of a group from a position on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Unread {
    from: Rank,
    file: usize,
    group: usize,
}

pub struct Cursor<'a> {
    store: &'a dyn Store,
    query: Query,
    files: Vec<IndexFile>,
    unread: BTreeSet<Unread>,
    held: BTreeMap<Rank, Row>,
    held_bytes: usize,
    given: Option<Rank>,
}

impl<'a> Cursor<'a> {
    pub fn new(store: &'a dyn Store, query: Query) -> Cursor<'a> {
        Cursor {
            store,
            query,
            files: Vec::new(),
            unread: BTreeSet::new(),
            held: BTreeMap::new(),
            held_bytes: 0,
            given: None,
        }
    }

    /// Rows up to the last one that was given are left out.
    pub fn add(&mut self, file: IndexFile, groups: Vec<usize>) {
        for group in groups {
            let span = &file.spans()[group];
            let [one, other] = [span.start(), span.end()].map(|name| self.rank(*name));
            if Some(one.max(other)) > self.given {
                self.unread.insert(Unread { from: one.min(other), file: self.files.len(), group });
            }
        }
        self.files.push(file);
    }

    /// Keeps its position.
    pub fn forget_files(&mut self) {
        *self = Cursor { given: self.given, ..Cursor::new(self.store, self.query.clone()) };
    }

    /// After an error it goes on without the group that failed.
    pub fn next(&mut self) -> Result<Option<Row>, Error> {
        while let Some(&unread) = self.unread.first()
            && self.held.first_key_value().is_none_or(|(first, _)| unread.from <= *first)
        {
            self.unread.pop_first();
            self.read(unread)?;
        }
        let Some((rank, row)) = self.held.pop_first() else { return Ok(None) };
        self.given = Some(rank);
        self.held_bytes -= row.memory_bytes();
        Ok(Some(row))
    }

    fn read(&mut self, unread: Unread) -> Result<(), Error> {
        let mut rows = self.files[unread.file].rows(self.store, unread.group)?;
        if self.query.is_backwards {
            rows.reverse();
        }
        let mut kept = 0;
        for row in rows {
            let rank = self.rank(row.object);
            if let Some(twin) = self.held.get_mut(&rank) {
                twin.original = twin.original.or(row.original);
                twin.records = twin.records.max(row.records);
                continue;
            }
            if rank < unread.from || Some(rank) <= self.given || !row.fits(&self.query) {
                continue;
            }
            if kept >= ROWS_MIN && self.held_bytes >= HELD_BYTES_MAX {
                self.unread.insert(Unread { from: rank, ..unread });
                break;
            }
            kept += 1;
            self.held_bytes += row.memory_bytes();
            self.held.insert(rank, row);
        }
        Ok(())
    }

    fn rank(&self, name: ObjectName) -> Rank {
        if self.query.is_backwards { Rank::Backwards(Reverse(name)) } else { Rank::Forwards(name) }
    }
}
