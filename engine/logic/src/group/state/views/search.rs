//! Searches an inbox. One search blocks core 0 only for a bounded number of images; the client goes on from there.

use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::limits::WAITING_PAGE;
use proto::pools::PoolStage;
use proto::search::{InboxSearch, SearchPage};
use proto::text_matching::case_folded;

use super::reader::StateReader;
use crate::group::state::State;
use crate::io::limits::{SEARCH_BYTES_MAX, SEARCH_IMAGES_MAX};
use crate::io::mutant::Mutant;

/// An image of an inbox: its place, its record, and its stage unless it is fresh.
type SearchCandidate = (InboxSeq, LogIndex, Option<PoolStage>);

impl StateReader<'_> {
    /// The next images that fit; `None` if nobody has that name.
    pub fn search(&mut self, search: &InboxSearch) -> Option<SearchPage> {
        let state = self.state;
        let (inbox, _) = state.inboxes.inbox_of(&search.name)?;
        let mut found = SearchPage { inbox: state.inbox_status(inbox)?, ..SearchPage::default() };
        let images: &mut dyn Iterator<Item = SearchCandidate> = if search.is_backwards {
            let upto = search.past.0.checked_sub(1).unwrap_or(u64::MAX);
            &mut candidates(state, inbox, search, 0, upto).rev()
        } else {
            &mut candidates(state, inbox, search, search.past.0, u64::MAX)
        };
        let text = case_folded(&search.text);
        let is_by_description = !text.is_empty() || !search.details.is_empty();
        let missing_max = if is_by_description { WAITING_PAGE } else { search.limit as usize };
        let mut bytes = 0;
        let mut last = InboxSeq(0);
        for (examined, (place, record, stage)) in images.enumerate() {
            let is_long =
                examined == SEARCH_IMAGES_MAX || bytes >= SEARCH_BYTES_MAX || self.missing.len() >= missing_max;
            if found.images.len() == search.limit as usize || is_long {
                found.next = if Mutant::SearchSkips.is_planted() { place } else { last };
                break;
            }
            last = place;
            let entry = state.images.at(record);
            if !search.admits(stage)
                || entry.is_withdrawn()
                || !search.sender.is_empty() && *state.links.shown_sender(&entry.sender) != *search.sender
            {
                continue;
            }
            let Some(description) = self.description(record, &entry) else {
                continue;
            };
            let path = description.shown();
            let details = description.details();
            if is_by_description {
                bytes += path.len() + details.labels().map(|(key, value)| key.len() + value.len()).sum::<usize>();
            }
            if details.has_labels_of(&search.details) && (text.is_empty() || case_folded(path).contains(&text)) {
                found.images.push(state.waiting_image((inbox, place), &entry, &description));
            }
        }
        Some(found)
    }
}

/// The images after one place and up to another. A part of the inbox whose stages are not wanted is left out.
fn candidates(
    state: &State,
    inbox: InboxId,
    search: &InboxSearch,
    after: u64,
    upto: u64,
) -> impl DoubleEndedIterator<Item = SearchCandidate> {
    let wants_dispatched = PoolStage::ALL.into_iter().any(|stage| search.admits(Some(stage)));
    let after = if wants_dispatched { after } else { after.max(state.inboxes.at(inbox).acked.0) };
    let only_dispatched =
        if after < upto && !search.admits(None) { Some(state.leases.within(inbox, after + 1..=upto)) } else { None };
    let only_dispatched =
        only_dispatched.into_iter().flatten().map(|out| (out.place, out.record, Some(out.work.stage)));
    let places = state.inboxes.places();
    let all = if after < upto && search.admits(None) {
        Some(places.range([inbox.0, after + 1], [inbox.0, upto]))
    } else {
        None
    };
    only_dispatched.chain(all.into_iter().flatten().map(move |[_, place, record]| {
        (InboxSeq(place), LogIndex(record), state.leases.stage_at((inbox, InboxSeq(place))))
    }))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "search_test.rs"]
mod tests;
