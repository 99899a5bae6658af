//! Answers that have descriptions of images. An answer that lacks one is made again once it was read from disk.

use std::collections::BTreeMap;

use proto::description::Description;
use proto::error::Refusal;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::inboxes::{PlacedImage, WaitingImage, WaitingPage};
use proto::limits::WAITING_PAGE;
use proto::links::link_of;

use super::{ReadyState, State};
use crate::seam::io::{InboxEntry, Piece};

/// Descriptions that were read for one answer, by record.
pub(crate) type Fetched = BTreeMap<LogIndex, Description>;

/// Makes one answer.
#[derive(Debug)]
pub struct Reader<'a> {
    pub(super) state: &'a State,
    pub(super) fetched: &'a Fetched,
    pub(super) missing: Vec<LogIndex>,
}

impl State {
    /// For tools and tests: descriptions that are only on disk are empty in its answers.
    pub fn reader(&self) -> Reader<'_> {
        static NOTHING: Fetched = Fetched::new();
        Reader { state: self, fetched: &NOTHING, missing: Vec::new() }
    }

    /// An answer, or the records whose descriptions it lacks.
    pub(crate) fn read<T>(
        &self,
        fetched: &Fetched,
        ask: impl FnOnce(&mut Reader<'_>) -> T,
    ) -> Result<T, Vec<LogIndex>> {
        let mut reader = Reader { state: self, fetched, missing: Vec::new() };
        let answer = ask(&mut reader);
        if reader.missing.is_empty() { Ok(answer) } else { Err(reader.missing) }
    }
}

impl Reader<'_> {
    /// At most `count` entries of an inbox after `after`, in order.
    pub fn entries_after(&mut self, inbox: InboxId, after: InboxSeq, count: usize) -> Vec<InboxEntry> {
        self.state.places_after(inbox, after).take(count).map(|(seq, index)| self.entry(inbox, seq, index)).collect()
    }

    /// The same, but they end before a missing description, unless that is the first.
    pub(crate) fn entries_at_hand(&mut self, inbox: InboxId, after: InboxSeq, count: usize) -> Vec<InboxEntry> {
        let mut entries = self.entries_after(inbox, after, count);
        if let Some(&first) = self.missing.first() {
            let lacking = entries.iter().position(|entry| self.state.readies.at(entry.index).described == first);
            entries.truncate(lacking.unwrap_or(0));
            self.missing.truncate(usize::from(entries.is_empty()));
        }
        entries
    }

    /// The images that wait in the inbox of `name` after `after`, at most `WAITING_PAGE`; `None` if nobody has that name.
    pub fn waiting_after(&mut self, name: &str, after: InboxSeq) -> Option<WaitingPage> {
        let (inbox, _) = self.state.inbox_of(name)?;
        let places = self.state.places_after(inbox, after).take(WAITING_PAGE);
        let images = places.map(|(seq, index)| self.waiting_image(inbox, seq, index)).collect();
        Some(WaitingPage { inbox: self.state.inbox_status(inbox)?, images })
    }

    /// A chunk of the image that waits at a place of an inbox, or with `with_history` is retained there.
    pub fn piece_at(&mut self, name: &str, seq: InboxSeq, offset: u64, with_history: bool) -> Result<Piece, Refusal> {
        let (inbox, _) = self.state.inbox_of(name).ok_or(Refusal::UnknownReceiver)?;
        let retained = || self.state.retained.record_at((inbox, seq)).filter(|_| with_history);
        let index = self.state.record_at((inbox, seq)).or_else(retained).ok_or(Refusal::NotWaiting)?;
        let placed = PlacedImage { inbox, image: self.waiting_image(inbox, seq, index) };
        let entry = self.entry(inbox, seq, index);
        // Only its bytes are read ahead. The next image of a pool is probably another worker's.
        let next = self
            .state
            .reader()
            .entries_after(inbox, seq, usize::from(!with_history && !self.state.is_pool(inbox)))
            .pop();
        Ok(Piece { offset, entry, placed, next })
    }

    /// The image at a place of an inbox.
    pub fn image_at(&mut self, inbox: InboxId, seq: InboxSeq) -> Option<WaitingImage> {
        Some(self.waiting_image(inbox, seq, self.state.record_at((inbox, seq))?))
    }

    /// `None` if it is missing, which is noted.
    pub(super) fn description(&mut self, index: LogIndex, ready: &ReadyState) -> Option<Description> {
        let record = ready.described;
        let found = self.fetched.get(&record).cloned().or_else(|| self.state.descriptions.get(record));
        self.missing.extend(found.is_none().then_some(record));
        Some(self.state.shown_description(index, ready, found?))
    }

    fn entry(&mut self, inbox: InboxId, seq: InboxSeq, index: LogIndex) -> InboxEntry {
        let state = self.state;
        let ready = state.readies.at(index);
        let owner = if ready.owner == index { &ready } else { &state.readies.at(ready.owner) };
        InboxEntry {
            seq,
            image: ready.image,
            fingerprint: ready.fingerprint,
            sender: state.shown_sender(&ready.sender),
            description: self.description(index, &ready).unwrap_or_default(),
            receivers: state
                .name_of(inbox)
                .and_then(link_of)
                .map_or_else(Vec::new, |link| state.receivers_over(link, &ready)),
            holders: owner.holders.whole.clone(),
            index,
            original: owner.image,
            owner: ready.owner,
        }
    }

    fn waiting_image(&mut self, inbox: InboxId, seq: InboxSeq, index: LogIndex) -> WaitingImage {
        let ready = self.state.readies.at(index);
        let description = self.description(index, &ready).unwrap_or_default();
        self.state.waiting_image((inbox, seq), &ready, &description)
    }
}
