//! The rules of single inboxes: when one is full, and which images the cluster deletes by itself.
//!
//! Ages are log time, so no clock of a node can make an image expire early.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use proto::error::Refusal;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::pools::{PLACES_MAX, POOLS_MAX, Stage};
use proto::rules::Rules;
use proto::versions::Version;

use super::items::{Extra, Pool};
use super::pool_items::{Deleted, Deletion, Place};
use super::pools::text_of_no_pool;
use super::{Freed, State};
use crate::seam::limits::DELETED_KNOWN_MAX;
use crate::seam::mutant::Mutant;

impl State {
    /// The rules of an inbox; none if there is no such inbox.
    pub fn rules_of(&self, inbox: InboxId) -> Rules {
        self.inboxes.get(&inbox).and_then(|inbox| inbox.extra.as_ref()).map_or_else(Rules::default, |extra| extra.rules)
    }

    /// The names of all pools.
    pub fn pools(&self) -> &Arc<BTreeSet<Arc<str>>> {
        &self.pools
    }

    /// The inboxes that delete images by themselves.
    pub fn deleting(&self) -> &BTreeSet<InboxId> {
        &self.deleting
    }

    /// The same after one of them.
    pub fn deleting_after(&self, after: InboxId) -> impl Iterator<Item = InboxId> {
        self.deleting.range((Excluded(after), Unbounded)).copied()
    }

    /// For how many receivers the images of these records were deleted, as far as this node remembers.
    pub fn deleted(&self, records: &[LogIndex]) -> u32 {
        let of = |&record| self.deleted.images.range((record, InboxId(0))..=(record, InboxId(u64::MAX))).count() as u32;
        records.iter().map(of).sum()
    }

    /// When the oldest image that is not leased expires, by log time.
    pub fn expiry_of(&self, inbox: InboxId) -> Option<u64> {
        let keep_ms = self.rules_of(inbox).keep_ms?;
        Some(self.waiting_since_ms(inbox, self.oldest_free(inbox)?.1).saturating_add(keep_ms))
    }

    /// The log time from which an image's age counts. If that is unknown, it counts from the inbox's first rules.
    pub(super) fn waiting_since_ms(&self, inbox: InboxId, record: LogIndex) -> u64 {
        match self.readies.at(record).log_ms {
            0 => self.inboxes[&inbox].extra.as_ref().map_or(self.log_time_ms, |extra| extra.since_ms),
            accepted_ms => accepted_ms,
        }
    }

    /// Whether an inbox that drops its oldest images has too many, and one that is not leased.
    pub fn overflows(&self, inbox: InboxId) -> bool {
        self.rules_of(inbox).is_dropping()
            && self.lack_of_room(inbox, 0, 0).is_some()
            && self.oldest_free(inbox).is_some()
    }

    /// Why an inbox is too full for an image; `None` if it has room. `input` leaves with that image.
    pub fn why_full(&self, inbox: InboxId, length: u64, input: Option<Place>) -> Option<(Refusal, String)> {
        let own = input.filter(|input| input.0 == inbox).and_then(|input| self.outs.images.get(&input));
        let (flag, most) = match own {
            Some(input) => {
                self.lack_of_room(inbox, 0, length.saturating_sub(self.readies.at(input.record).fingerprint.length))
            }
            None => self.lack_of_room(inbox, 1, length),
        }?;
        let name = &self.inboxes[&inbox].name;
        let command = if flag.starts_with("inbox") { "cluster set".to_owned() } else { format!("register {name}") };
        let text = format!(
            "too much waits for {name:?} ({flag} {most}): it must receive some, or `helio {command} --{flag}` allows more"
        );
        Some((Refusal::NoSpace, text))
    }

    /// See `InboxStatus::is_full`.
    pub(super) fn is_full(&self, inbox: InboxId) -> bool {
        let state = &self.inboxes[&inbox];
        self.lack_of_room(inbox, 1, state.bytes / state.images.max(1)).is_some() && !self.makes_room(inbox)
    }

    /// The limit that so many more images and bytes would exceed, by its flag. A single image may have any size.
    fn lack_of_room(&self, inbox: InboxId, images: u64, bytes: u64) -> Option<(&'static str, u64)> {
        let (state, rules) = (&self.inboxes[&inbox], self.rules_of(inbox));
        let (images, bytes) = (state.images + images, state.bytes.saturating_add(bytes));
        let bytes = if images > 1 { bytes } else { 0 };
        let limits = [
            ("max-images", images, rules.max_images.unwrap_or(u64::MAX)),
            ("max-bytes", bytes, rules.max_bytes.unwrap_or(u64::MAX)),
            ("inbox-images-max", images, self.inbox_images_max),
            ("inbox-bytes-max", bytes, self.inbox_bytes_max),
        ];
        limits.into_iter().find(|(_, found, most)| found > most).map(|(flag, _, most)| (flag, most))
    }

    /// Whether a full inbox makes room by itself.
    pub(super) fn makes_room(&self, inbox: InboxId) -> bool {
        self.rules_of(inbox).is_dropping() && self.oldest_free(inbox).is_some()
    }

    /// What an image that is accepted now counts its age from. Older nodes would lose it in their snapshots.
    pub(super) fn acceptance_ms(&self) -> u64 {
        if self.enabled >= Version::POOLS { self.log_time_ms } else { 0 }
    }

    pub(super) fn fault_of_rules(
        &self,
        name: &str,
        found: Option<InboxId>,
        is_pool: bool,
        rules: &Rules,
    ) -> Option<String> {
        let will_be_pool = found.map_or(is_pool, |inbox| self.is_pool(inbox));
        let above = |flag: &str, most: u64| {
            format!(
                "the cluster allows {most} for each inbox: raise that first with `helio cluster set --inbox-{flag}-max`"
            )
        };
        match () {
            () if !will_be_pool && (is_pool || rules.is_for_pool()) => Some(text_of_no_pool(name)),
            () if found.is_none() && is_pool && self.pools.len() >= POOLS_MAX => {
                Some(format!("the cluster has {POOLS_MAX} pools, and cannot have more: unregister one"))
            }
            () if rules.max_images > Some(self.inbox_images_max) => Some(above("images", self.inbox_images_max)),
            () if rules.max_bytes > Some(self.inbox_bytes_max) => Some(above("bytes", self.inbox_bytes_max)),
            () => None,
        }
    }

    /// Applies `InboxAction::Configure`.
    pub(super) fn configure(
        &mut self,
        index: LogIndex,
        (name, seal): (&str, &str),
        is_pool: bool,
        change: Rules,
    ) -> InboxId {
        let id = self.register(index, name, seal);
        if is_pool {
            self.extra_to_change(id).pool.get_or_insert_with(Pool::default);
        }
        self.change_rules(id, change);
        id
    }

    pub(super) fn change_rules(&mut self, id: InboxId, change: Rules) {
        let extra = self.extra_to_change(id);
        extra.rules = extra.rules.changed_by(change);
        self.correct_postponed(id, change);
        self.index_rules(id);
        self.schedule(id);
    }

    pub(super) fn extra_to_change(&mut self, id: InboxId) -> &mut Extra {
        let since_ms = self.log_time_ms;
        self.inbox_to_change(id).extra.get_or_insert_with(|| Box::new(Extra { since_ms, ..Extra::default() }))
    }

    /// Enters an inbox in the lists that its kind and its rules call for.
    pub(super) fn index_rules(&mut self, id: InboxId) {
        let name = &self.inboxes[&id].name;
        if self.is_pool(id) && !self.pools.contains(name) {
            Arc::make_mut(&mut self.pools).insert(name.clone());
        }
        match self.rules_of(id).deletes() {
            true => self.deleting.insert(id),
            false => self.deleting.remove(&id),
        };
    }

    /// Deletes images that are too old or too many, the oldest first. Returns how many.
    pub(super) fn keep_limits(&mut self, inbox: InboxId, may_drop: bool, freed: &mut Vec<Freed>) -> u64 {
        let now_ms = if Mutant::AgeByWallClock.is_planted() { self.wall_ms } else { self.log_time_ms };
        let mut count = 0;
        while count < PLACES_MAX as u64 {
            let why = match () {
                () if self.expiry_of(inbox).is_some_and(|expiry_ms| expiry_ms <= now_ms) => Deletion::Expired,
                () if may_drop && self.overflows(inbox) => Deletion::Dropped,
                () => break,
            };
            let (place, _) = self.oldest_free(inbox).expect("both need one");
            self.delete((inbox, place), why, freed);
            count += 1;
        }
        count
    }

    /// Deletes the first image of the queue, or one of a pool that is not fresh.
    pub(super) fn delete(&mut self, place: Place, why: Deletion, freed: &mut Vec<Freed>) {
        let inbox = place.0;
        let record = match self.is_out(place) {
            true => self.set_out(place, None).expect("it is there").record,
            false => self.take_first(place),
        };
        if self.enabled >= Version::EVIDENCE {
            self.withdraw_slips(inbox, place.1, record);
        }
        self.leave_inbox(place, freed);
        let extra = self.extra_to_change(inbox);
        *if why == Deletion::Expired { &mut extra.expired } else { &mut extra.dropped } += 1;
        self.remember_deleted(inbox, record);
    }

    /// So that a sender who waits does not take the image for received.
    pub(super) fn remember_deleted(&mut self, inbox: InboxId, record: LogIndex) {
        let Deleted { images, order } = &mut self.deleted;
        images.insert((record, inbox));
        order.push_back((record, inbox));
        if order.len() > DELETED_KNOWN_MAX {
            order.pop_front().iter().for_each(|oldest| _ = images.remove(oldest));
        }
    }

    /// The oldest image that is not leased, and its record.
    fn oldest_free(&self, inbox: InboxId) -> Option<(InboxSeq, LogIndex)> {
        let is_free = |place| self.outs.images.get(&(inbox, place)).is_none_or(|out| out.work.stage != Stage::Leased);
        self.places_after(inbox, InboxSeq(0)).find(|(place, _)| is_free(*place))
    }
}
