//! Recovers pages of descriptions that are unreadable in both copies. The disk and the other nodes are asked again and
//! again, and the images wait meanwhile. Only an operator lets them go on without their names.

// The images keep their bytes then, and lose only names and labels. The loss of one file of a pair does no harm.

use std::collections::{BTreeMap, BTreeSet};

use proto::condition::NodeCondition;
use proto::ids::{CoreAddress, LogIndex};
use proto::limits::WAITING_PAGE;
use proto::peer::PeerMessage;
use proto::time::Timestamp;

use super::page_files::{PageFiles, PageReadPurpose};
use crate::group::consensus::group_address;
use crate::group::state::{FetchedDescriptions, PackedDescriptions, State};
use crate::io::context::Context;
use crate::io::limits::{FETCH_RETRY, PAGES_REQUESTED_MAX};

/// After so many attempts a page counts as stranded.
const ATTEMPTS: usize = 6;

/// Pages of descriptions that are unreadable in both copies, and are being retried.
#[derive(Debug, Default)]
pub(super) struct LostPages {
    /// The pages, by their first record.
    pages: BTreeMap<LogIndex, PageSearch>,
    /// Where the next round begins.
    next: LogIndex,
    due: Timestamp,
}

#[derive(Debug, Default)]
struct PageSearch {
    found: FetchedDescriptions,
    attempts: usize,
}

impl LostPages {
    pub fn is_empty(&self) -> bool {
        self.pages.is_empty()
    }

    pub fn has(&self, first: LogIndex) -> bool {
        self.pages.contains_key(&first)
    }

    pub fn add(&mut self, first: LogIndex) {
        if self.is_empty() {
            tracing::error!(
                "cannot read the names of some images; asking other nodes, and trying again. Check the disk"
            );
        }
        self.pages.entry(first).or_default();
    }

    pub fn report(&self, state: &State, condition: &mut NodeCondition) {
        for (first, search) in &self.pages {
            let images = state.descriptions().page_of(*first).map_or(0, |(_, page)| u64::from(page.rows));
            condition.unreadable += images;
            condition.stranded += if search.attempts >= ATTEMPTS { images } else { 0 };
        }
    }

    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &mut State, files: &mut PageFiles) {
        if self.is_empty() || cx.now.mono < self.due {
            return;
        }
        self.due = cx.now.mono + FETCH_RETRY;
        let others: Vec<_> =
            cx.view.ring.members().iter().filter(|member| member.up && member.node != cx.me.node).collect();
        let round = self.pages.range_mut(self.next..).take(PAGES_REQUESTED_MAX).map(|(first, search)| {
            search.attempts += 1;
            (*first, others.get(search.attempts % others.len().max(1)).map(|member| group_address(member.node)))
        });
        let round: Vec<_> = round.collect();
        self.next = round.get(PAGES_REQUESTED_MAX - 1).map_or(LogIndex(0), |(first, _)| LogIndex(first.0 + 1));
        for (first, other) in round {
            self.advance(cx, state, first, other);
            if let Some(page) = state.descriptions().page_of(first).and_then(|(_, page)| page.stored) {
                files.read(cx, PageReadPurpose::Describe(first), page);
            }
        }
    }

    /// Descriptions have come from the disk, or from another node.
    pub fn on_found(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut State,
        texts: &PackedDescriptions,
        from: Option<CoreAddress>,
    ) {
        let mut grown = BTreeSet::new();
        for (record, description) in texts.all() {
            if let Some((first, _)) = state.descriptions().page_of(record)
                && let Some(search) = self.pages.get_mut(&first)
                && search.found.insert(record, description).is_none()
            {
                grown.insert(first);
            }
        }
        for first in grown {
            self.advance(cx, state, first, from);
        }
    }

    /// The images of stranded pages get empty descriptions.
    pub fn give_up(&mut self, state: &mut State) {
        for (first, search) in self.pages.extract_if(.., |_, search| search.attempts >= ATTEMPTS) {
            tracing::warn!(%first, "images go on without their names and labels");
            restore(state, first, search.found);
        }
    }

    fn advance(&mut self, cx: &mut Context<'_>, state: &mut State, first: LogIndex, other: Option<CoreAddress>) {
        let found = &self.pages[&first].found;
        let missing = needed(state, first).into_iter().filter(|record| !found.contains_key(record));
        let records: Vec<LogIndex> = missing.take(WAITING_PAGE).collect();
        if records.is_empty() {
            restore(state, first, self.pages.remove(&first).expect("it was there above").found);
        } else if let Some(other) = other {
            cx.send(other, PeerMessage::DescriptionsFetch { records });
        }
    }
}

fn needed(state: &State, first: LogIndex) -> BTreeSet<LogIndex> {
    state
        .descriptions()
        .page_of(first)
        .into_iter()
        .flat_map(|(_, page)| state.images().described(first, page.last))
        .collect()
}

fn restore(state: &mut State, first: LogIndex, mut found: FetchedDescriptions) {
    let mut texts = PackedDescriptions::default();
    for record in needed(state, first) {
        texts.push(record, &found.remove(&record).unwrap_or_default());
    }
    state.descriptions_mut().replace(first, texts);
}
