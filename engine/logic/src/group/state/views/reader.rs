//! Builds replies that contain descriptions of images, and notes the descriptions that are only on disk. The caller
//! reads those, and builds the reply again.

use std::collections::BTreeMap;

use proto::description::Description;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::inboxes::{PlacedImage, WaitingImage, WaitingPage};
use proto::lease_batches::{BatchLeases, LEASE_BATCH_IMAGES_MAX, LeasedImage};
use proto::limits::WAITING_PAGE;
use proto::links::link_of;
use proto::pools::InboxChanged;
use proto::refusal::Refusal;
use proto::time::{LogTime, millis};

use super::fates::shown_description;
use crate::group::state::State;
use crate::group::state::images::ImageEntry;
use crate::io::events::{InboxEntry, PeekedChunk};

/// Descriptions that were read for one answer, by record.
pub(crate) type FetchedDescriptions = BTreeMap<LogIndex, Description>;

/// Builds one reply from the state, and collects the records whose descriptions are not in memory.
#[derive(Debug)]
pub struct StateReader<'a> {
    pub(super) state: &'a State,
    pub(super) fetched: &'a FetchedDescriptions,
    pub(super) missing: Vec<LogIndex>,
}

impl StateReader<'_> {
    /// At most `count` entries of an inbox after `after`, in order.
    pub fn entries_after(&mut self, inbox: InboxId, after: InboxSeq, count: usize) -> Vec<InboxEntry> {
        self.state
            .inboxes
            .places_after(inbox, after)
            .take(count)
            .map(|(seq, index)| self.entry(inbox, seq, index))
            .collect()
    }

    /// As `entries_after`, but stops before the first description that is not in memory. That one is reported as
    /// missing only if no entry precedes it.
    pub(crate) fn entries_in_memory(&mut self, inbox: InboxId, after: InboxSeq, count: usize) -> Vec<InboxEntry> {
        let mut entries = self.entries_after(inbox, after, count);
        if let Some(&first) = self.missing.first() {
            let lacking = entries.iter().position(|entry| self.state.images.at(entry.index).described == first);
            entries.truncate(lacking.unwrap_or(0));
            self.missing.truncate(usize::from(entries.is_empty()));
        }
        entries
    }

    /// The images that wait in the inbox of `name` after `after`, at most `WAITING_PAGE`; `None` if nobody has that
    /// name.
    pub fn waiting_after(&mut self, name: &str, after: InboxSeq) -> Option<WaitingPage> {
        let (inbox, _) = self.state.inboxes.inbox_of(name)?;
        let places = self.state.inboxes.places_after(inbox, after).take(WAITING_PAGE);
        let images = places.map(|(seq, index)| self.waiting_image(inbox, seq, index)).collect();
        Some(WaitingPage { inbox: self.state.inbox_status(inbox)?, images })
    }

    /// A chunk of the image that waits at a place of an inbox, or with `with_history` is retained there.
    pub fn chunk_at(
        &mut self,
        name: &str,
        seq: InboxSeq,
        offset: u64,
        with_history: bool,
    ) -> Result<PeekedChunk, Refusal> {
        let (inbox, _) = self.state.inboxes.inbox_of(name).ok_or(Refusal::UnknownReceiver)?;
        let retained = || if with_history { self.state.history.record_at((inbox, seq)) } else { None };
        let index = self.state.inboxes.record_at((inbox, seq)).or_else(retained).ok_or(Refusal::NotWaiting)?;
        let placed = PlacedImage { inbox, image: self.waiting_image(inbox, seq, index) };
        let entry = self.entry(inbox, seq, index);
        // The next image is only for reading its bytes ahead. Pools skip that: their next image is probably another
        // worker's.
        let next = self
            .state
            .reader()
            .entries_after(inbox, seq, usize::from(!with_history && !self.state.inboxes.is_pool(inbox)))
            .pop();
        Ok(PeekedChunk { offset, entry, placed, next })
    }

    /// The image at a place of an inbox.
    pub fn image_at(&mut self, inbox: InboxId, seq: InboxSeq) -> Option<WaitingImage> {
        Some(self.waiting_image(inbox, seq, self.state.inboxes.record_at((inbox, seq))?))
    }

    /// The batch that begins with this lease. A repeated request may have been allowed fewer images than it got before.
    pub fn leases(&mut self, first: u64, changed: &InboxChanged) -> BatchLeases {
        let state = self.state;
        let mut leases = BatchLeases {
            is_over: changed.is_over
                || changed.leased.is_some() && state.leases.deadline_of(changed.inbox, first).is_none(),
            ..BatchLeases::default()
        };
        for out in state.leases.held_by(changed.inbox, first, LEASE_BATCH_IMAGES_MAX) {
            leases.lease_ms = millis(LogTime::from_millis(out.until_ms) - state.log_time);
            leases
                .images
                .extend(self.image_at(out.inbox, out.place).map(|image| LeasedImage { lease: out.lease, image }));
        }
        leases
    }

    /// See `ForwardRecord::order_keys`.
    pub(crate) fn order_keys_of(&mut self, source: (InboxId, InboxSeq), receivers: &[String]) -> Vec<u64> {
        let state = self.state;
        let inboxes = || receivers.iter().map(|name| state.inboxes.id_of(name).unwrap_or_default());
        if inboxes().all(|inbox| state.inboxes.order_of(inbox).is_none()) {
            return Vec::new();
        }
        let Some(record) = state.source_at(source) else { return Vec::new() };
        let entry = state.images.at(record);
        let description = self.description(record, &entry).unwrap_or_default();
        inboxes().map(|inbox| state.order_key_in(inbox, &entry.sender, &description)).collect()
    }

    /// An image's description. If it is not in memory, adds its record to `missing` and returns `None`.
    pub(super) fn description(&mut self, index: LogIndex, entry: &ImageEntry) -> Option<Description> {
        let record = entry.described;
        let found = self.fetched.get(&record).cloned().or_else(|| self.state.images.descriptions().get(record));
        if found.is_none() {
            self.missing.push(record);
        }
        Some(shown_description(self.state, index, entry, found?))
    }

    fn entry(&mut self, inbox: InboxId, seq: InboxSeq, index: LogIndex) -> InboxEntry {
        let state = self.state;
        let entry = state.images.at(index);
        let owner = if entry.owner == index { &entry } else { &state.images.at(entry.owner) };
        InboxEntry {
            seq,
            image: entry.id,
            fingerprint: entry.fingerprint,
            sender: state.links.shown_sender(&entry.sender),
            description: self.description(index, &entry).unwrap_or_default(),
            receivers: state
                .inboxes
                .name_of(inbox)
                .and_then(link_of)
                .map_or_else(Vec::new, |link| receivers_over(state, link, &entry)),
            holders: owner.holders.complete.clone(),
            index,
            original: owner.id,
            original_record: entry.owner,
        }
    }

    fn waiting_image(&mut self, inbox: InboxId, seq: InboxSeq, index: LogIndex) -> WaitingImage {
        let entry = self.state.images.at(index);
        let description = self.description(index, &entry).unwrap_or_default();
        self.state.waiting_image((inbox, seq), &entry, &description)
    }
}

/// The receivers of an image in an outbox, by their names in the other cluster.
fn receivers_over(state: &State, link: &str, entry: &ImageEntry) -> Vec<String> {
    let names = entry.receivers.as_slice().iter().filter_map(|&inbox| state.inboxes.name_of(inbox));
    let there = names.filter_map(|name| name.strip_suffix(link)?.strip_suffix('@'));
    there.map(ToOwned::to_owned).collect()
}
