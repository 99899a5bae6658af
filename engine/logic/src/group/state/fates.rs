//! What has become of an image, for each of its receivers.

use std::sync::Arc;

use proto::description::{Description, Details};
use proto::finding::{Fate, FoundImage, RELATED_MAX, Whereabouts};
use proto::grants::{Grant, matches};
use proto::history::ERASED_TYPE;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::links::{is_outbox, is_remote, queue_of};
use proto::pools::Stage;

use super::pool_items::Place;
use super::{ReadyState, State};
use crate::seam::table::Table;

impl State {
    /// The place at which an inbox has this record, waiting or retained.
    pub fn find_place(&self, inbox: InboxId, record: LogIndex) -> Option<InboxSeq> {
        self.place_from(inbox, record).filter(|(_, found)| *found == record).map(|(place, _)| place)
    }

    /// The first waiting or retained image of an inbox from this record on.
    pub(super) fn place_from(&self, inbox: InboxId, record: LogIndex) -> Option<(InboxSeq, LogIndex)> {
        bisect(&self.places, inbox, record).into_iter().chain(bisect(&self.retained.table, inbox, record)).min()
    }

    /// Whether a key may neither send as the image's sender nor read it.
    pub(super) fn is_hidden(&self, grant: &Grant, ready: &ReadyState) -> bool {
        let mut receivers = ready.receivers.as_slice().iter().filter_map(|&inbox| self.name_of(inbox));
        !is_sender(grant, ready) && !receivers.any(|name| grant.may_read(name))
    }

    /// Who has sent the bytes.
    pub(super) fn first_sender(&self, ready: &ReadyState) -> Arc<str> {
        self.shown_sender(&self.readies.at(ready.owner).sender)
    }

    /// What receivers are told instead of the stored description: a forward has an origin, and an erased image has nothing left.
    pub(super) fn shown_description(&self, record: LogIndex, ready: &ReadyState, stored: Description) -> Description {
        if ready.holders.whole.is_empty() && self.is_erased(record) {
            let details = Details::default().with_content_type(ERASED_TYPE);
            return details.and_then(|details| Description::new("erased", details)).expect("both are valid");
        }
        if ready.owner == record {
            return stored;
        }
        let mut details = stored.details().clone();
        if details.origin().is_none() {
            details = details.clone().with_origin(&self.first_sender(ready)).unwrap_or(details);
        }
        Description::new(stored.name(), details).expect("its path is the same")
    }

    pub(super) fn fate_at(&self, place: Place) -> Fate {
        match self.outs.images.get(&place).map(|out| out.work.stage) {
            Some(Stage::Leased) => Fate::Leased,
            Some(Stage::Failed) => Fate::Failed,
            _ if self.is_waiting(place.0, place.1) => Fate::Waiting,
            _ if self.is_retained(place.0, place.1) => Fate::Received,
            _ => Fate::Gone,
        }
    }

    /// An image at one place, or with all receivers that a key may know of. `None` if it is gone.
    pub(super) fn found_image(
        &self,
        record: LogIndex,
        place: Option<Place>,
        stored: &Description,
        grant: Option<&Grant>,
    ) -> Option<FoundImage> {
        let ready = self.readies.get(record)?;
        let owner = self.readies.at(ready.owner);
        let mut found = FoundImage::default();
        found.receivers = match place {
            Some(place) => vec![self.whereabouts(place, &ready).filter(|at| at.fate != Fate::Gone)?],
            None => {
                let may_know =
                    |at: &Whereabouts| grant.is_none_or(|grant| is_sender(grant, &ready) || grant.may_read(&at.name));
                ready
                    .receivers
                    .as_slice()
                    .iter()
                    .filter_map(|&inbox| self.locate(inbox, record, &ready))
                    .filter(may_know)
                    .collect()
            }
        };
        found.record = record;
        found.image = ready.image;
        found.original = owner.image;
        found.original_record = ready.owner;
        found.fingerprint = ready.fingerprint;
        found.sender = self.shown_sender(&ready.sender).to_string();
        found.description = self.shown_description(record, &ready, stored.clone());
        found.accepted_ms = u64::from(ready.accepted_s) * 1000;
        found.is_damaged = owner.holders.whole.is_empty();
        found.is_erased = owner.is_erased;
        found.input = ready.input;
        found.results = self.readies.results_of(record).take(RELATED_MAX).collect();
        found.forwards = self.readies.forwards_of(record).take(RELATED_MAX).collect();
        Some(found)
    }

    fn locate(&self, inbox: InboxId, record: LogIndex, ready: &ReadyState) -> Option<Whereabouts> {
        let name = self.name_of(inbox).filter(|name| !is_outbox(name))?;
        let mut at = self.whereabouts((inbox, self.find_place(inbox, record).unwrap_or_default()), ready)?;
        let outbox = is_remote(name).then(|| self.inbox_of(&queue_of(name, &ready.sender))).flatten();
        if outbox.is_some_and(|(outbox, _)| self.find_place(outbox, record).is_some()) {
            at.fate = Fate::Waiting;
        } else if at.fate == Fate::Gone && self.deleted.images.contains(&(record, inbox)) {
            at.fate = Fate::Deleted;
        }
        Some(at)
    }

    fn whereabouts(&self, place: Place, ready: &ReadyState) -> Option<Whereabouts> {
        let mut at = Whereabouts::default();
        self.name_of(place.0)?.clone_into(&mut at.name);
        (at.inbox, at.place) = place;
        at.fate = self.fate_at(place);
        at.since_ms = match at.fate {
            Fate::Waiting => u64::from(ready.accepted_s) * 1000,
            _ => self.retained.received_ms(place).unwrap_or(0),
        };
        if let Some(out) = self.outs.images.get(&place) {
            at.attempts = out.work.attempts;
            at.worker.clone_from(&out.worker);
            at.reason.clone_from(&out.work.reason);
            if out.since_ms > 0 {
                at.since_ms = self.wall_ms.saturating_sub(self.log_time_ms.saturating_sub(out.since_ms));
            }
        }
        Some(at)
    }
}

fn is_sender(grant: &Grant, ready: &ReadyState) -> bool {
    grant.send_as.iter().any(|pattern| matches(pattern, &ready.sender))
}

/// In rows of inbox, place and record, the first one from this record on. Records ascend with their places, and are larger.
fn bisect<const N: usize>(table: &Table<2, N>, inbox: InboxId, record: LogIndex) -> Option<(InboxSeq, LogIndex)> {
    let first_from = |place| table.from([inbox.0, place]).next().filter(|row| row[0] == inbox.0);
    let mut places = first_from(0)?[1]..record.0;
    while !places.is_empty() {
        let middle = places.start.midpoint(places.end);
        match first_from(middle).filter(|row| row[2] < record.0) {
            Some(row) => places.start = row[1] + 1,
            None => places.end = middle,
        }
    }
    first_from(places.start).map(|row| (InboxSeq(row[1]), LogIndex(row[2])))
}
