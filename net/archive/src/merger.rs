//! Compacts the index of one day: merges many small files into one, or rewrites a file without its erased rows.
//!
//! An input is deleted only once the output is durable, so concurrent merges cause nothing worse than duplicates.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use proto::query::Query;

use crate::cursor::MergeCursor;
use crate::erasure_list::{self, ErasedSet, delete_objects, unfinished_marker};
use crate::error::{Damage, Error};
use crate::index::{self, IndexFile, IndexFileName, IndexWriter, LISTINGS_MAX};
use crate::names::Day;
use crate::parallel::in_parallel;
use crate::store::{ArchiveStore, ListedObject};

/// Limits for the inputs of one merge, taken together. A file is *small* below half of each limit.
const ROWS_MAX: u64 = 125_000;
pub const BYTES_MAX: u64 = 32 << 20;
const INPUTS_MAX: usize = 256;

pub struct Merger<'a> {
    store: &'a dyn ArchiveStore,
    day: Day,
    erased: ErasedSet,
    /// The erasure lists that were applied before, and are not read.
    finished: BTreeSet<String>,
    /// The unreadable index files, which are left alone.
    damage: Damage,
}

impl<'a> Merger<'a> {
    pub fn new(store: &'a dyn ArchiveStore, day: Day) -> Merger<'a> {
        Merger { store, day, erased: ErasedSet::default(), finished: BTreeSet::new(), damage: Damage::new() }
    }

    /// Merges while the day has at least `files_min` small files. Lowers `bytes_max` if the store rejects an output.
    pub fn merge(mut self, files_min: usize, bytes_max: &AtomicU64) -> Result<Damage, Error> {
        for _ in 0..LISTINGS_MAX {
            let inputs = self.choose(index::list(self.store, self.day)?, files_min, bytes_max.load(Ordering::Relaxed));
            if inputs.len() < 2 {
                break;
            }
            self.read_lists()?;
            match self.replace(&inputs) {
                Err(Error::Missing(_)) => break, // Another process is merging.
                Err(Error::Rejected(_)) => {
                    bytes_max.store(inputs.iter().map(|entry| entry.bytes).sum::<u64>() / 2, Ordering::Relaxed);
                }
                Err(error) => error.note_in(&mut self.damage)?,
                Ok(()) => {}
            }
            // An erasure may have come and gone before the output existed.
            if self.read_lists()? {
                self.remove_erased_rows()?;
            }
        }
        Ok(self.damage)
    }

    /// Removes the objects and rows that the day's lists name.
    pub fn apply_lists(mut self) -> Result<Damage, Error> {
        self.store.remove_partials()?;
        self.read_lists()?;
        delete_objects(self.store, self.erased.names())?;
        self.remove_erased_rows()?;
        Ok(self.damage)
    }

    /// Like `apply_lists`, but skips the finished lists. No file that this merger may copy still has their rows.
    pub fn finish_lists(mut self) -> Result<Damage, Error> {
        let store = self.store;
        // In this order, since a marker is written before its list.
        let lists = erasure_list::list(store, self.day)?.into_iter().map(|entry| entry.name);
        let markers = erasure_list::unfinished_markers(store)?;
        let (unfinished, finished): (BTreeSet<_>, _) =
            lists.partition(|list| markers.contains(&unfinished_marker(list)));
        self.finished = finished;
        let damage = if unfinished.is_empty() { Damage::new() } else { self.apply_lists()? };
        if damage.is_empty() {
            store.delete(&Vec::from_iter(unfinished.iter().map(|list| unfinished_marker(list))))?;
        }
        Ok(damage)
    }

    /// Reads the day's erasure lists. Returns whether any were new.
    fn read_lists(&mut self) -> Result<bool, Error> {
        let mut lists = erasure_list::list(self.store, self.day)?;
        lists.retain(|entry| !self.finished.contains(&entry.name));
        self.erased.add(self.store, &lists)
    }

    /// The oldest small files, so that the outputs overlap little.
    fn choose(&self, mut files: Vec<ListedObject>, files_min: usize, bytes_max: u64) -> Vec<ListedObject> {
        let rows_of = |entry: &ListedObject| IndexFileName::parse(&entry.name).map_or(0, |name| name.rows);
        files.retain(|entry| {
            rows_of(entry) < ROWS_MAX / 2 && entry.bytes < bytes_max / 2 && !self.damage.contains_key(&entry.name)
        });
        if files.len() < files_min {
            return Vec::new();
        }
        files.sort_by_key(|entry| entry.modified);
        let mut rows = 0;
        let mut bytes = 0;
        let fits = |entry: &ListedObject| {
            rows += rows_of(entry);
            bytes += entry.bytes;
            rows <= ROWS_MAX && bytes <= bytes_max
        };
        files.into_iter().take(INPUTS_MAX).take_while(fits).collect()
    }

    fn remove_erased_rows(&mut self) -> Result<(), Error> {
        let mut clean = BTreeSet::new();
        for _ in 0..LISTINGS_MAX {
            let mut has_vanished = false;
            for entry in index::list(self.store, self.day)? {
                if !clean.contains(&entry.name) {
                    match self.clean(&entry) {
                        Ok(()) => _ = clean.insert(entry.name),
                        Err(Error::Missing(_)) => has_vanished = true,
                        Err(error) => error.note_in(&mut self.damage)?,
                    }
                }
            }
            if self.read_lists()? {
                clean.clear();
            } else if !has_vanished {
                return Ok(());
            }
        }
        Err(index::unsettled(self.day))
    }

    fn clean(&self, entry: &ListedObject) -> Result<(), Error> {
        let file = IndexFile::open(self.store, entry)?;
        if file.erased() == self.erased.digest() {
            return Ok(());
        }
        for (group, span) in file.spans().iter().enumerate() {
            if self.erased.overlaps(span)
                && file.rows(self.store, group)?.iter().any(|row| self.erased.contains(&row.object))
            {
                return self.replace(std::slice::from_ref(entry));
            }
        }
        Ok(())
    }

    fn replace(&self, inputs: &[ListedObject]) -> Result<(), Error> {
        let mut cursor = MergeCursor::new(self.store, Query::everywhere());
        let mut generation = 0;
        for file in in_parallel(inputs, |entry| IndexFile::open(self.store, entry))? {
            generation = generation.max(file.generation() + 1);
            let groups = Vec::from_iter(0..file.spans().len());
            cursor.add(file, groups);
        }
        let mut writer = IndexWriter::new(self.erased.digest());
        let mut dropped = Vec::new();
        while let Some(row) = cursor.next()? {
            if self.erased.contains(&row.object) { dropped.push(row.object) } else { writer.push(row) }
        }
        // Objects go before their rows, since a repeated erasure finds an object by its row.
        delete_objects(self.store, &dropped)?;
        if let Some(output) = writer.finish(generation) {
            // Test the right to delete: without it, each attempt would add another copy of the rows. The test uses a
            // name that no file ever has, since a proxy may pass a request on long after answering it.
            self.store.delete(&[format!("{}.unwritten", output.name)])?;
            self.store.put(&[output])?;
        }
        self.store.delete(&Vec::from_iter(inputs.iter().map(|entry| entry.name.clone())))
    }
}
