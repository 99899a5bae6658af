//! Removes images from inboxes, when they are acknowledged or deleted, and later from the history.

use proto::history::HistoryChange;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::inboxes::InboxDropped;
use proto::limits::DROP_IMAGES_MAX;
use proto::links::is_outbox;
use proto::pools::PLACES_MAX;

use super::history_changes;
use crate::group::state::State;
use crate::group::state::inboxes::DeletionReason;
use crate::group::state::shared::ApplyRule;
use crate::group::state::shared::{ApplyOutcome, Freed, InboxPlace};
use crate::io::mutant::Mutant;

impl State {
    /// Applies `RecordBody::Acked`.
    pub(crate) fn acknowledge(&mut self, upto: &[(InboxId, InboxSeq)]) -> ApplyOutcome {
        let mut freed = Vec::new();
        for &(inbox, seq) in upto {
            self.receive_upto(inbox, seq, &mut freed);
        }
        ApplyOutcome::Acked(self.inboxes.acked(upto), freed)
    }

    /// Applies `RecordBody::Dropped`.
    pub(crate) fn drop_images(&mut self, inbox: InboxId, upto: InboxSeq, unregister: bool) -> ApplyOutcome {
        let Some(before) = self.inbox_status(inbox) else { return ApplyOutcome::Dropped(None, Vec::new()) };
        if unregister && let Err(rejection) = self.check_unregistration(&before.name) {
            return ApplyOutcome::Inbox(Err(rejection), Vec::new());
        }
        let mut freed = Vec::new();
        let limit = InboxSeq(before.acked.0.saturating_add(DROP_IMAGES_MAX));
        // These images count as deleted, not received: a relay acknowledges with `Acked`, never with `Dropped`.
        if (unregister || is_outbox(&before.name)) && before.pool.is_none() {
            let leaving =
                self.inboxes.places_after(inbox, InboxSeq(0)).take_while(|(place, _)| *place <= upto.min(limit));
            for (_, record) in leaving.collect::<Vec<_>>() {
                self.inboxes.remember_deleted(inbox, record);
            }
        }
        self.receive_upto(inbox, upto.min(limit), &mut freed);
        if before.pool.is_some() && unregister && upto.0 == u64::MAX {
            self.empty_pool(inbox, &mut freed);
        }
        let left = self.inbox_status(inbox).expect("it was there above");
        if unregister && left.images == 0 {
            self.inboxes.unregister(inbox);
            self.schedule_trim(inbox);
        }
        let images = left.acked.0 - before.acked.0;
        let bytes = before.bytes - left.bytes;
        ApplyOutcome::Dropped(Some(InboxDropped { images, bytes, left }), freed)
    }

    /// Applies `RecordBody::ChangeHistory`.
    pub(crate) fn change_history(&mut self, change: &HistoryChange) -> ApplyOutcome {
        history_changes::apply(self, change)
    }

    /// Deletes images that are too old or too many, the oldest first. Returns how many.
    pub(super) fn enforce_limits(&mut self, inbox: InboxId, may_drop: bool, freed: &mut Vec<Freed>) -> u64 {
        let now = self.log_time_unless(Mutant::AgeByWallClock);
        let mut count = 0;
        while count < PLACES_MAX as u64 {
            let why = if self.expiry_of(inbox).is_some_and(|expiry| expiry <= now) {
                DeletionReason::Expired
            } else if may_drop && self.overflows(inbox) {
                DeletionReason::Dropped
            } else {
                break;
            };
            let (place, _) = self.oldest_unleased(inbox).expect("both need one");
            self.delete((inbox, place), why, freed);
            count += 1;
        }
        count
    }

    /// Removes a received image from its inbox, and retains it if the inbox has a history. The image must have left the
    /// queue, and must not be dispatched.
    pub(crate) fn receive(&mut self, place: InboxPlace, freed: &mut Vec<Freed>) {
        let record = self.inboxes.record_at(place).expect("the caller found an image");
        if self.receive_unscheduled(place, record, freed) {
            self.schedule_trim(place.0);
        }
    }

    /// As `receive`, but returns true instead of calling `schedule_trim`.
    fn receive_unscheduled(&mut self, place: InboxPlace, record: LogIndex, freed: &mut Vec<Freed>) -> bool {
        let Some(length) = self.images.intact_length(record) else {
            // Its receiver got only a notice that it was lost or erased.
            self.inboxes.remember_deleted(place.0, record);
            self.leave_inbox(place, freed);
            return false;
        };
        let is_retained = self.retains(place.0) && !self.is_beyond_history(place.0, record, length);
        if is_retained {
            self.history.insert(place, record, length, self.apply_context());
        }
        self.vacate(place, is_retained, freed);
        is_retained
    }

    /// Deletes the first image of the queue, or one of a pool that is dispatched.
    pub(super) fn delete(&mut self, place: InboxPlace, why: DeletionReason, freed: &mut Vec<Freed>) {
        let record = self.leases.remove(place).unwrap_or_else(|| self.inboxes.dequeue(place));
        if ApplyRule::DeletionEndsDedup.applies_in(self.enabled()) {
            self.withdraw(place, record);
        }
        self.leave_inbox(place, freed);
        self.inboxes.count_deleted(place.0, record, why, self.log_time);
    }

    /// The image of `record` is about to leave without being received. So no upload is a repetition of it any more.
    pub(super) fn withdraw(&mut self, place: InboxPlace, record: LogIndex) {
        self.deduplication.withdraw(place, self.images.at(record).fingerprint);
    }

    /// Removes an image from an inbox. Adds it to `freed` if no other one has it.
    pub(super) fn leave_inbox(&mut self, place: InboxPlace, freed: &mut Vec<Freed>) {
        self.vacate(place, false, freed);
    }

    /// Like `leave_inbox`, but the image may have entered the inbox's history.
    fn vacate(&mut self, place: InboxPlace, is_retained: bool, freed: &mut Vec<Freed>) {
        let inbox = self.inboxes.at(place.0);
        if inbox.load().images < inbox.images
            && let Some(image) = self.inboxes.record_at(place).and_then(|record| self.images.get(record))
            && image.is_erased
        {
            self.inboxes.remove_erased(place.0, image.fingerprint.length);
        }
        self.key_queues.remove(place, false, self.log_time);
        self.inboxes.remove(place, |record| self.images.end_wait(record, is_retained, freed));
    }

    /// Moves an image of a pool out of the queue, if it is fresh.
    pub(super) fn dispatch_fresh(&mut self, place: InboxPlace) {
        let (inbox, seq) = place;
        let Some(record) = self.inboxes.record_at(place) else { return };
        if self.leases.is_dispatched(place) {
            return;
        }
        assert!(self.inboxes.is_pool(inbox), "{inbox} is no pool");
        if self.first_fresh(inbox) == Some(seq) {
            self.inboxes.dequeue(place);
        }
        self.leases.add(place, record);
    }

    /// Deletes a retained image.
    pub(super) fn delete_retained(&mut self, place: InboxPlace, freed: &mut Vec<Freed>) {
        let record = self.history.record_at(place).expect("the caller found it");
        let length = self.images.end_retention(record, freed);
        self.history.remove(place, length);
        self.schedule_trim(place.0);
    }

    /// Deletes up to `count` retained images: those over a limit, and `bytes` of the default history. Returns how many.
    pub(super) fn trim(&mut self, bytes: u64, count: u64, freed: &mut Vec<Freed>) -> u64 {
        let mut limits = self.default_limits();
        limits.bytes = limits.bytes.min(self.history.default_usage().bytes.saturating_sub(bytes));
        let now = self.log_time_unless(Mutant::TrimByWallClock);
        for done in 0..count {
            let Some(place) = self.next_to_trim(now, limits) else { return done };
            self.delete_retained(place, freed);
        }
        count
    }

    /// Takes everything up to `seq` out of an ordered inbox.
    fn receive_upto(&mut self, inbox: InboxId, seq: InboxSeq, freed: &mut Vec<Freed>) {
        let Some(state) = self.inboxes.get(inbox).filter(|state| !state.is_pool()) else { return };
        let mut has_retained = false;
        for place in (state.acked.0 + 1..=seq.min(state.last).0).map(InboxSeq) {
            let record = self.inboxes.dequeue((inbox, place));
            has_retained |= self.receive_unscheduled((inbox, place), record, freed);
        }
        if has_retained {
            self.schedule_trim(inbox);
        }
        if Mutant::AckUnclamped.is_planted() {
            self.inboxes.skip_to(inbox, seq);
        }
    }

    /// Removes the first images of a pool, leased or not.
    fn empty_pool(&mut self, inbox: InboxId, freed: &mut Vec<Freed>) {
        for _ in 0..PLACES_MAX {
            let Some((place, _)) = self.inboxes.places_after(inbox, InboxSeq(0)).next() else { return };
            self.delete((inbox, place), DeletionReason::Dropped, freed);
        }
    }
}
