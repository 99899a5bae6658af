//! Searches an inbox. One search holds up core 0 only for a bounded number of images; the client goes on from there.

use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::pools::Stage;
use proto::search::{Found, Search};

use super::State;
use crate::seam::limits::{SEARCH_BYTES_MAX, SEARCH_LOOKS_MAX};
use crate::seam::mutant::Mutant;

/// An image of an inbox: its place, its record, and its stage unless it is fresh.
type Candidate = (InboxSeq, LogIndex, Option<Stage>);

impl State {
    /// The next images that fit; `None` if nobody has that name.
    pub fn search(&self, search: &Search) -> Option<Found> {
        let (inbox, _) = self.inbox_of(&search.name)?;
        let mut found = Found { inbox: self.inbox_status(inbox)?, ..Found::default() };
        let (mut forwards, mut backwards);
        let candidates: &mut dyn Iterator<Item = Candidate> = if search.is_backwards {
            let upto = search.past.0.checked_sub(1).unwrap_or(u64::MAX);
            backwards = self.candidates(inbox, search, (0, upto)).rev();
            &mut backwards
        } else {
            forwards = self.candidates(inbox, search, (search.past.0, u64::MAX));
            &mut forwards
        };
        let (text, mut bytes, mut last) = (search.text.to_lowercase(), 0, InboxSeq(0));
        for (looks, (place, record, stage)) in candidates.enumerate() {
            if found.images.len() == search.limit as usize || looks == SEARCH_LOOKS_MAX || bytes >= SEARCH_BYTES_MAX {
                found.next = if Mutant::SearchSkips.is_planted() { place } else { last };
                break;
            }
            last = place;
            let ready = &self.readies[&record];
            let (path, details) = (ready.description.shown(), ready.description.details());
            if !search.text.is_empty() || !search.details.is_empty() {
                bytes += path.len() + details.labels().map(|(key, value)| key.len() + value.len()).sum::<usize>();
            }
            if search.admits(stage)
                && (search.sender.is_empty() || *self.shown_sender(&ready.sender) == *search.sender)
                && details.has_labels_of(&search.details)
                && (text.is_empty() || path.to_lowercase().contains(&text))
            {
                found.images.push(self.waiting_image(inbox, place, record));
            }
        }
        Some(found)
    }

    /// The images after one place and up to another. A part of the inbox whose stages are not wanted is left out.
    fn candidates(
        &self,
        inbox: InboxId,
        search: &Search,
        (after, upto): (u64, u64),
    ) -> impl DoubleEndedIterator<Item = Candidate> {
        let state = &self.inboxes[&inbox];
        let wants_outs = after < upto && Stage::ALL.into_iter().any(|stage| search.admits(Some(stage)));
        let outs = wants_outs.then(|| self.outs.images.range((inbox, InboxSeq(after + 1))..=(inbox, InboxSeq(upto))));
        let outs = outs.into_iter().flatten().map(|(_, out)| (out.place, out.record, Some(out.work.stage)));
        let count = if search.admits(None) { state.waiting.len() as u64 } else { 0 };
        let index_of = |place: u64| place.saturating_sub(state.acked.0).min(count);
        let fresh = (index_of(after)..index_of(upto))
            .map(|index| (InboxSeq(state.acked.0 + index + 1), state.waiting[index as usize], None));
        outs.chain(fresh)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "search_test.rs"]
mod tests;
