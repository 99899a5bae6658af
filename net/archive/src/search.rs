//! A search of the index, day by day.

use std::collections::VecDeque;

use proto::query::Query;

use crate::cursor::MergeCursor;
use crate::erasure_list::{self, ErasedSet};
use crate::error::{Damage, Error};
use crate::index::{self, IndexFile, KEYS_MAX, LISTINGS_MAX, LookupKey};
use crate::names::Day;
use crate::parallel::in_parallel;
use crate::row::{IndexRow, overlaps};
use crate::store::{ArchiveStore, ListedObject};

/// Yields each image that was archived before the search began, once and in order, even during merges. Unreadable index
/// files are skipped, so check `damage` at the end. Do not use it after an error: it would omit rows.
pub struct IndexSearch<'a> {
    store: &'a dyn ArchiveStore,
    query: Query,
    keys: Vec<LookupKey>,
    is_wanted: Box<dyn Fn(&IndexRow) -> bool + Sync + 'a>,
    /// The days left to search. The first is being read.
    days: VecDeque<Day>,
    /// Whether the cursor has the files of the current day.
    is_listed: bool,
    cursor: MergeCursor<'a>,
    /// The current day's erasure lists, read at its first hit.
    erased: Option<ErasedSet>,
    shows_erased: bool,
    needs_details: bool,
    has_sealed: bool,
    damage: Damage,
}

impl<'a> IndexSearch<'a> {
    pub(crate) fn new(store: &'a dyn ArchiveStore, query: &Query, mut days: Vec<Day>) -> IndexSearch<'a> {
        days.retain(|day| overlaps(query, day.seconds()));
        if query.is_backwards {
            days.reverse();
        }
        IndexSearch {
            store,
            query: query.clone(),
            keys: Vec::new(),
            is_wanted: Box::new(|_| true),
            days: days.into(),
            is_listed: false,
            cursor: MergeCursor::new(store, query.clone()),
            erased: None,
            shows_erased: false,
            needs_details: query.needs_details(),
            has_sealed: false,
            damage: Damage::new(),
        }
    }

    /// Also yields the rows that an unfinished erasure has left.
    #[must_use]
    pub fn with_erased(self) -> IndexSearch<'a> {
        IndexSearch { shows_erased: true, ..self }
    }

    /// May leave out the rows that have none of these keys.
    pub(crate) fn narrowed_to(self, mut keys: Vec<LookupKey>) -> IndexSearch<'a> {
        if keys.len() > KEYS_MAX {
            return self;
        }
        keys.sort_unstable();
        keys.dedup();
        IndexSearch { keys, ..self }
    }

    /// Leaves the query's filters on labels to the caller.
    pub(crate) fn without_labels(mut self) -> IndexSearch<'a> {
        let wanted = &self.query.details;
        self.query.details = wanted.labels().fold(wanted.clone(), |details, (key, _)| details.without_label(key));
        IndexSearch { cursor: MergeCursor::new(self.store, self.query.clone()), ..self }
    }

    /// Yields only the rows that pass `is_wanted`. `damage` names the files that were unreadable when that test was
    /// built.
    pub(crate) fn only(self, is_wanted: impl Fn(&IndexRow) -> bool + Sync + 'a, damage: Damage) -> IndexSearch<'a> {
        IndexSearch { is_wanted: Box::new(is_wanted), damage, ..self }
    }

    /// The index files that the search could not read.
    pub fn damage(&self) -> &Damage {
        &self.damage
    }

    /// Whether the search has met sealed images, whose details the query needs but cannot see.
    pub fn has_hidden(&self) -> bool {
        self.has_sealed && self.needs_details
    }

    /// The next row that fits. Its object may be missing.
    pub fn next_row(&mut self) -> Result<Option<IndexRow>, Error> {
        let mut listings = 0;
        while let Some(&day) = self.days.front() {
            match self.list(day).and_then(|()| self.cursor.next()) {
                Ok(Some(row)) if !(self.is_wanted)(&row) || self.is_erased(&row)? => {}
                Ok(Some(row)) => return Ok(Some(row)),
                Ok(None) => {
                    self.days.pop_front();
                    self.is_listed = false;
                    self.erased = None;
                }
                Err(Error::Missing(_)) if listings == LISTINGS_MAX => return Err(index::unsettled(day)),
                Err(Error::Missing(_)) => {
                    listings += 1;
                    self.is_listed = false;
                }
                Err(error) => error.note_in(&mut self.damage)?,
            }
        }
        Ok(None)
    }

    /// Up to `count` rows; none at the end. Each call rereads the erasure lists, since the caller may run for hours.
    pub fn next_rows(&mut self, count: usize) -> Result<Vec<IndexRow>, Error> {
        if let Some((erased, day)) = self.erased.as_mut().zip(self.days.front()) {
            erased.add(self.store, &erasure_list::list(self.store, *day)?)?;
        }
        std::iter::from_fn(|| self.next_row().transpose()).take(count).collect()
    }

    fn is_erased(&mut self, row: &IndexRow) -> Result<bool, Error> {
        if self.erased.is_none() && !self.shows_erased {
            self.erased = Some(ErasedSet::read(self.store, row.object.day())?);
        }
        Ok(self.erased.as_ref().is_some_and(|erased| erased.contains(&row.object)))
    }

    fn list(&mut self, day: Day) -> Result<(), Error> {
        if self.is_listed {
            return Ok(());
        }
        self.cursor.forget_files();
        let open = |entry: &ListedObject| {
            let file = IndexFile::open(self.store, entry)?;
            Ok((file.groups_for(self.store, &self.query, &self.keys)?, file))
        };
        let opened = in_parallel(&index::list(self.store, day)?, |entry| match open(entry) {
            Err(error @ (Error::Damaged { .. } | Error::Cold(_))) => Ok(Err(error)),
            opened => opened.map(Ok),
        });
        for outcome in opened? {
            match outcome {
                Ok((groups, file)) => {
                    self.has_sealed |= file.has_sealed();
                    self.cursor.add(file, groups);
                }
                Err(error) => error.note_in(&mut self.damage)?,
            }
        }
        self.is_listed = true;
        Ok(())
    }
}
