//! Executes a `Query` over waiting and retained images, in bounded steps.
//!
//! A scan walks positions, never times, which need not ascend. Where rows do not fit the times or the id, it skips
//! whole pages by their minimum and maximum values (zone maps). It stops at a description that is on disk, and goes on
//! there once the page was read.

// Times need not ascend because a new leader's clock may be behind that of the former one.

use std::iter::from_fn;
use std::ops::RangeInclusive;

use proto::description::{Description, PackedDescription};
use proto::grants::Grant;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::limits::WAITING_PAGE;
use proto::query::{Fate, Findings, Query};
use proto::routes::has_type;
use proto::text_matching::{case_folded, normalized, path_matches};

use super::fates::{fate_at, first_sender, found_image, is_hidden};
use super::missed::is_missed;
use crate::group::state::State;
use crate::group::state::images::ImageEntry;
use crate::group::state::images::row::{ACCEPTED, ImageRow, MODIFIED, RECORD, SEQUENCE, SESSION};
use crate::io::limits::{HISTORY_SCAN_IMAGES_MAX, HISTORY_SCAN_READS_MAX, SEARCH_BYTES_MAX};
use crate::io::mutant::{Mutant, sized};

/// After this many consecutive rows that do not match, it pays to skip pages by their ranges.
const SEEK_AFTER_MISSES: usize = 32;
/// Rows or pages that a seek skips for the cost of examining one row.
const SEEK_ROWS_PER_STEP: usize = 8;

/// A position, and its record.
type ScanCandidate = (u64, LogIndex);
type Candidates<'a> = Box<dyn Iterator<Item = ScanCandidate> + 'a>;

/// A search in progress, which produces one page of results.
#[derive(Debug)]
pub struct ImageScan {
    query: Query, // narrowed to the range that is left
    inbox: Option<InboxId>,
    hits: Vec<(ScanCandidate, Description)>,
    receivers: usize, // how many receivers the hits list in all
    reads: usize,
}

impl ImageScan {
    /// Starts a scan. `inbox` is the inbox that the query names, if any.
    pub fn new(mut query: Query, inbox: Option<InboxId>) -> ImageScan {
        query.path = if query.is_exact { normalized(&query.path).into_owned() } else { case_folded(&query.path) };
        ImageScan { query, inbox, hits: Vec::new(), receivers: 0, reads: 0 }
    }

    /// The name and id of the inbox that is searched, if any.
    pub fn inbox(&self) -> Option<(&str, InboxId)> {
        Some((&self.query.name, self.inbox?))
    }

    /// The answer, or the record whose description must be read before the next step.
    pub fn step(&mut self, state: &State, grant: Option<&Grant>) -> Result<Findings, LogIndex> {
        let mut findings = Findings::default();
        findings.next = self.walk(state, grant)?;
        findings.applied = state.applied;
        findings.history = self.inbox.and_then(|inbox| state.history_of(inbox));
        // Hits of earlier steps may have changed or gone.
        for ((position, record), description) in self.hits.drain(..) {
            let place = self.inbox.map(|inbox| (inbox, InboxSeq(position)));
            findings.images.extend(found_image(state, record, place, &description, grant));
        }
        Ok(findings)
    }

    /// Returns the position at which the next answer begins.
    fn walk(&mut self, state: &State, grant: Option<&Grant>) -> Result<Option<u64>, LogIndex> {
        let mut budget = sized(HISTORY_SCAN_IMAGES_MAX, 7);
        let mut bytes = 0;
        let mut misses = 0;
        let mut candidates = self.candidates(state);
        while let Some(candidate @ (position, record)) = candidates.next() {
            if budget == 0 || bytes >= SEARCH_BYTES_MAX || self.hits.len() == self.query.limit as usize {
                return Ok(Some(position));
            }
            budget -= 1;
            let row = state.images.table().get([record.0]).expect("an image in an inbox has its row");
            if !self.may_fit(&row, &row) {
                misses += 1;
                if misses >= sized(SEEK_AFTER_MISSES, 1) {
                    let Some(next) = self.seek(state, record, &mut budget) else { break };
                    self.query.continue_at(next);
                    candidates = self.candidates(state);
                }
                continue;
            }
            misses = 0;
            let entry = state.images.decode(row);
            if !self.admits(state, position, &entry)
                || self.inbox.is_none() && grant.is_some_and(|grant| is_hidden(state, grant, &entry))
            {
                continue;
            }
            let is_erased = entry.holders.complete.is_empty() && state.images.is_erased(record);
            let Some(packed) = (if is_erased {
                Some(PackedDescription(&[]))
            } else {
                state.images.descriptions().packed(entry.described)
            }) else {
                self.reads += 1;
                self.query.continue_at(position);
                return if self.reads > HISTORY_SCAN_READS_MAX { Ok(Some(position)) } else { Err(entry.described) };
            };
            bytes += packed.0.len();
            if self.fits(state, &entry, packed) && self.was_missed(state, record, packed, &mut budget) {
                self.receivers += if self.inbox.is_some() { 1 } else { entry.receivers.as_slice().len() };
                if self.receivers > WAITING_PAGE && !self.hits.is_empty() {
                    return Ok(Some(position));
                }
                self.hits.push((candidate, Description::unpack(packed.0).unwrap_or_default()));
            }
        }
        Ok(None)
    }

    fn candidates<'a>(&self, state: &'a State) -> Candidates<'a> {
        let first = self.query.first;
        let last = self.query.last.unwrap_or(u64::MAX);
        if !self.query.made_of.is_empty() {
            let family =
                state.images.derived_from(&self.query.made_of, first).take_while(move |record| record.0 <= last);
            return Box::new(family.map(|record| (record.0, record)));
        }
        let Some(inbox) = self.inbox else {
            return self
                .directed(state.images.table().range([first], [last]).map(|row| (row[RECORD], LogIndex(row[RECORD]))));
        };
        let waiting = if self.wants(Fate::Waiting) || first > last {
            self.directed(
                state.inboxes.places().range([inbox.0, first], [inbox.0, last]).map(|row| (row[1], LogIndex(row[2]))),
            )
        } else {
            let dispatched = state.leases.within(inbox, first..=last);
            self.directed(dispatched.map(|out| (out.place.0, out.record)))
        };
        if !self.wants(Fate::Received) {
            return waiting;
        }
        let rows = state.history.table().range([inbox.0, first], [inbox.0, last]);
        let mut retained = self.directed(rows.map(|row| (row[1], LogIndex(row[2])))).peekable();
        let mut waiting = waiting.peekable();
        let is_backwards = self.query.is_backwards;
        Box::new(from_fn(move || {
            waiting
                .next_if(|one| retained.peek().is_none_or(|other| (one < other) != is_backwards))
                .or_else(|| retained.next())
        }))
    }

    fn directed<'a>(&self, all: impl DoubleEndedIterator<Item = ScanCandidate> + 'a) -> Candidates<'a> {
        if self.query.is_backwards { Box::new(all.rev()) } else { Box::new(all) }
    }

    /// The next position past this record whose row may fit.
    fn seek(&self, state: &State, past: LogIndex, budget: &mut usize) -> Option<u64> {
        if Mutant::TimesAscend.is_planted() && !self.hits.is_empty() {
            return None;
        }
        let is_backwards = self.query.is_backwards;
        let from = if is_backwards { past.0 - 1 } else { past.0 + 1 };
        let mut steps_left = *budget * sized(SEEK_ROWS_PER_STEP, 1);
        let [record] =
            state.images.table().seek([from], is_backwards, &mut steps_left, |low, top| self.may_fit(low, top))?;
        *budget = (steps_left / sized(SEEK_ROWS_PER_STEP, 1)).saturating_sub(sized(SEEK_AFTER_MISSES, 0));
        let Some(inbox) = self.inbox else { return Some(record) };
        let place_from = |record| state.place_from(inbox, LogIndex(record)).map(|(place, _)| place.0);
        if is_backwards { Some(place_from(record + 1)? - 1) } else { place_from(record) }
    }

    /// Whether a row could match if each of its columns lies between those of `low` and `top`.
    fn may_fit(&self, low: &ImageRow, top: &ImageRow) -> bool {
        let query = &self.query;
        let has = |column: usize, value: u64| (low[column]..=top[column]).contains(&value);
        let meets = |column: usize, wanted: RangeInclusive<i64>| {
            low[column] as i64 <= *wanted.end() && *wanted.start() <= top[column] as i64
        };
        query.before.is_none_or(|before| low[RECORD] < before.0)
            && query.image.is_none_or(|image| has(SESSION, image.session.0) && has(SEQUENCE, image.sequence.0))
            && seconds(query.since_ms, query.until_ms).is_none_or(|wanted| meets(ACCEPTED, wanted))
            && seconds(query.modified_since_ms, query.modified_until_ms)
                .is_none_or(|wanted| low[MODIFIED] == 0 || meets(MODIFIED, wanted))
    }

    fn wants(&self, fate: Fate) -> bool {
        self.query.fates == 0 || self.query.fates & fate.bit() != 0
    }

    /// Checks the conditions that need no description.
    fn admits(&self, state: &State, position: u64, entry: &ImageEntry) -> bool {
        let has_fate = |inbox| self.wants(fate_at(state, (inbox, InboxSeq(position))));
        (self.query.sender.is_empty() || *state.links.shown_sender(&entry.sender) == *self.query.sender)
            && (self.query.fates == 0 || self.inbox.is_none_or(has_fate))
    }

    fn fits(&self, state: &State, entry: &ImageEntry, packed: PackedDescription<'_>) -> bool {
        let query = &self.query;
        let is_from = |wanted: &str| {
            packed.origin().map_or_else(|| *first_sender(state, entry) == *wanted, |origin| origin == wanted)
        };
        let was_modified = |wanted: RangeInclusive<i64>| {
            packed.modified_ns().is_some_and(|ns| wanted.contains(&ns.div_euclid(1_000_000_000)))
        };
        packed.has_labels_of(&query.details)
            && (query.content_type.is_empty() || has_type(&query.content_type, packed.content_type()))
            && query.details.origin().is_none_or(is_from)
            && seconds(query.modified_since_ms, query.modified_until_ms).is_none_or(was_modified)
            && (query.path.is_empty() || self.has_path(packed.shown()))
    }

    /// Checks the condition `Query::missed_by`. True if the query has none.
    fn was_missed(&self, state: &State, record: LogIndex, packed: PackedDescription<'_>, budget: &mut usize) -> bool {
        self.query.missed().zip(self.inbox).is_none_or(|((route, target), inbox)| {
            is_missed(state, route, target, inbox, record, Description::unpack(packed.0).unwrap_or_default(), budget)
        })
    }

    fn has_path(&self, path: &str) -> bool {
        let wanted = self.query.path.as_str();
        if self.query.is_exact {
            return normalized(path)
                .strip_suffix(wanted)
                .is_some_and(|folders| folders.is_empty() || folders.ends_with('/'));
        }
        path_matches(wanted, &case_folded(path))
    }
}

/// The seconds that a range touches; `None` if it is open at both ends.
fn seconds(since_ms: Option<i64>, until_ms: Option<i64>) -> Option<RangeInclusive<i64>> {
    since_ms.or(until_ms)?;
    Some(
        since_ms.unwrap_or(i64::MIN).div_euclid(1000)..=until_ms.unwrap_or(i64::MAX).saturating_sub(1).div_euclid(1000),
    )
}
