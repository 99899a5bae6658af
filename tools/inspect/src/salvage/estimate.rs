//! Estimates which images still wait, past the gaps of a log, where the state machine would go wrong.
//!
//! Acknowledgements name places, and places are only counted. Each lost entry may have taken one in every inbox. So an
//! image has a highest possible place, and is finished only once that is acknowledged. A pool finishes single places,
//! so there nothing is certain.

use std::collections::{BTreeMap, BTreeSet};

use logic::group::state::State;
use proto::history::HistoryAction;
use proto::ids::{ImageId, InboxId, Sequence};
use proto::links::is_outbox;
use proto::pools::InboxAction;
use proto::record::{Record, RecordBody};

use super::catalog::{DeliveryState, InboxCopy, InboxCopyKey, SalvageCatalog};
use super::log::SalvagedLog;

/// What was counted for one inbox.
#[derive(Default)]
struct InboxCount {
    /// The last place, if no lost entry took one.
    last: u64,
    /// Index and place of each acknowledgement, ascending in both.
    acked: Vec<(u64, u64)>,
    /// The last record that may have removed any image.
    changed: u64,
}

/// An image that was not finished before the first gap.
struct UnfinishedImage {
    index: u64,
    place: u64,
    place_max: u64,
    /// A later record of the image names other receivers, so a change of routes may have voided this one.
    is_rerouted: bool,
}

struct Estimate<'a> {
    state: &'a State,
    inboxes: BTreeMap<InboxId, InboxCount>,
    open: BTreeMap<InboxCopyKey, UnfinishedImage>,
    /// Up to each of these indices, how many entries may have taken a place unseen.
    unseen: BTreeMap<u64, u64>,
    gap_upto: u64,
    /// Records of forwards so far, in all and by receiver. Any of them may have been ignored.
    forwards: u64,
    forwards_to: BTreeMap<String, u64>,
    /// Images since the last gap that are not yet below their session's low-water mark.
    under_way: BTreeSet<ImageId>,
    /// Images that were in flight at a gap. Their record may have been ignored, and repeated in the gap.
    unplaced: BTreeSet<ImageId>,
}

/// Continues `catalog` with the entries after those that `state` has applied.
pub fn run(catalog: &mut SalvageCatalog, state: &State, log: &SalvagedLog) {
    let mut estimate = Estimate {
        state,
        inboxes: BTreeMap::new(),
        open: BTreeMap::new(),
        unseen: BTreeMap::new(),
        gap_upto: 0,
        forwards: 0,
        forwards_to: BTreeMap::new(),
        under_way: BTreeSet::new(),
        unplaced: BTreeSet::new(),
    };
    let mut last = state.applied().0;
    for (key, status) in catalog.images.iter().filter(|(_, status)| status.state == DeliveryState::Waiting) {
        estimate.open.extend(
            status
                .place
                .map(|place| (*key, UnfinishedImage { index: last, place, place_max: place, is_rerouted: false })),
        );
    }
    for (&index, entry) in log.entries.range(last + 1..) {
        if index > last + 1 {
            estimate.on_gap(index - 1, index - 1 - last);
        }
        last = index;
        if let Some(record) = entry.record() {
            catalog.learn_record(index, &record);
            estimate.on_record(catalog, index, &record);
        }
    }
    if !log.has_end {
        estimate.on_gap(last + 1, 1);
    }
    for (key, open) in &estimate.open {
        let status = catalog.images.get_mut(key).expect("an open image has its standing");
        status.state = estimate.delivery_state_of(key, open, log.fork.unwrap_or(u64::MAX));
        status.upto = last;
    }
}

impl Estimate<'_> {
    fn on_gap(&mut self, upto: u64, count: u64) {
        self.add_unseen(upto, count);
        self.gap_upto = upto;
        self.unplaced.append(&mut self.under_way);
    }

    fn on_record(&mut self, catalog: &mut SalvageCatalog, index: u64, record: &Record) {
        match &record.body {
            RecordBody::Ready(ready) => {
                let image = catalog.image_of(index, record, ready);
                catalog.add(&image, DeliveryState::Doubtful);
                for (_, open) in self.open.range_mut(InboxCopyKey::range_of(image.object)) {
                    open.is_rerouted = true;
                }
                for &inbox in &ready.receivers {
                    self.count(inbox).last += 1;
                    let place = self.count(inbox).last;
                    let unseen = self.unseen_upto(index) - self.unseen_upto(inbox.0.min(index));
                    let place_max = place + unseen + self.forwards_max(catalog, inbox);
                    self.open.insert(image.key(inbox), UnfinishedImage { index, place, place_max, is_rerouted: false });
                    catalog.images.insert(image.key(inbox), InboxCopy::new(&image, DeliveryState::Doubtful));
                }
                self.move_on(ImageId { sequence: ready.low_water, ..ready.image });
                self.under_way.insert(ready.image);
                if let Some((pool, _)) = ready.input {
                    self.count(pool).changed = index;
                }
            }
            RecordBody::Forward(forward) => {
                self.forwards += 1;
                for name in &forward.receivers {
                    *self.forwards_to.entry(name.clone()).or_default() += 1;
                }
            }
            RecordBody::ChangeHistory(change)
                if matches!(change.body, HistoryAction::DeleteWaiting { .. }) || !change.erased().is_empty() =>
            {
                self.count(change.inbox).changed = index;
            }
            RecordBody::EndSession { session } => {
                self.move_on(ImageId { session: *session, sequence: Sequence(u64::MAX) })
            }
            RecordBody::Acked { upto } => {
                for &(inbox, place) in upto {
                    let acked = &mut self.count(inbox).acked;
                    if acked.last().is_none_or(|(_, known)| *known < place.0) {
                        acked.push((index, place.0));
                    }
                }
            }
            RecordBody::Dropped { inbox, .. } => self.count(*inbox).changed = index,
            RecordBody::ChangeInbox(change, _) if !matches!(change.body, InboxAction::Configure { .. }) => {
                self.count(change.inbox).changed = index;
            }
            // It may put a notice into the sender's inbox.
            RecordBody::Lost(_) => self.add_unseen(index, 1),
            _ => {}
        }
    }

    /// Estimates an image's delivery state. Acknowledgements from `fork` on may refer to the images of a divergent log.
    fn delivery_state_of(&self, key: &InboxCopyKey, open: &UnfinishedImage, fork: u64) -> DeliveryState {
        let nothing = InboxCount::default();
        let count = self.inboxes.get(&key.inbox).unwrap_or(&nothing);
        let since = &count.acked[count.acked.partition_point(|(index, _)| *index < open.index)..];
        let proven = since[..since.partition_point(|(index, _)| *index < fork)].last();
        let (acked_at, acked) = since.last().copied().unwrap_or((open.index, 0));
        if proven.is_some_and(|(_, place)| *place >= open.place_max) && !self.unplaced.contains(&key.object.image) {
            DeliveryState::Received
        } else if acked >= open.place || self.gap_upto > acked_at || count.changed > open.index || open.is_rerouted {
            DeliveryState::Doubtful
        } else {
            DeliveryState::Waiting
        }
    }

    /// How many places of an inbox forwards may have taken.
    fn forwards_max(&self, catalog: &SalvageCatalog, inbox: InboxId) -> u64 {
        let named = catalog.receivers.get(&inbox).filter(|receiver| !is_outbox(&receiver.name));
        named.map_or(self.forwards, |receiver| self.forwards_to.get(&receiver.name).copied().unwrap_or(0))
    }

    /// The images of a session before `next` are never sent again.
    fn move_on(&mut self, next: ImageId) {
        self.under_way.extract_if(ImageId { sequence: Sequence(0), ..next }..next, |_| true).for_each(drop);
    }

    fn count(&mut self, inbox: InboxId) -> &mut InboxCount {
        let last = self.state.inboxes().last_of(inbox).unwrap_or_default().0;
        self.inboxes.entry(inbox).or_insert_with(|| InboxCount { last, ..InboxCount::default() })
    }

    fn add_unseen(&mut self, index: u64, count: u64) {
        self.unseen.insert(index, self.unseen_upto(index) + count);
    }

    fn unseen_upto(&self, index: u64) -> u64 {
        self.unseen.range(..=index).next_back().map_or(0, |(_, count)| *count)
    }
}
