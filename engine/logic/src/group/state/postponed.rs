//! Changes of limits that begin later, and what a change would delete: see `proto::postponing`.
//!
//! An inbox has at most one postponed change, and so has the cluster. The newest word on each limit counts, so a change that acts
//! at once takes the limits that it names out of the postponed one.

use proto::error::Refusal;
use proto::grants::Grant;
use proto::ids::InboxId;
use proto::members::Settings;
use proto::pools::{InboxChanged, PLACES_MAX};
use proto::postponing::{ALL_INBOXES, GRACE_MS, POSTPONED_PAGE, Postponed, PostponedPage, Postponement, Tally};
use proto::rules::Rules;

use super::{Outcome, State};
use crate::seam::limits::SEARCH_LOOKS_MAX;
use crate::seam::mutant::Mutant;

impl State {
    /// When the next postponed change begins, by log time.
    pub fn first_postponed_ms(&self) -> Option<u64> {
        self.postponed.times.first().map(|&(due_ms, _)| due_ms)
    }

    /// The postponed changes from an inbox on.
    pub fn postponed_from(&self, first: InboxId, grant: Option<&Grant>) -> PostponedPage {
        let mut inboxes = self.postponed.inboxes.range(first..).copied();
        let may_see =
            |&inbox: &InboxId| grant.zip(self.name_of(inbox)).is_none_or(|(grant, name)| grant.may_read(name));
        let seen = inboxes.by_ref().take(POSTPONED_PAGE).filter(may_see);
        let changes = seen.filter_map(|inbox| self.postponed_of(inbox)).collect();
        PostponedPage { now_ms: self.log_time_ms, changes, next: inboxes.next().unwrap_or_default() }
    }

    /// Goes on counting the images that the tighter limits in `change` would delete within `GRACE_MS`, if nobody received any.
    /// Postponed changes count as made. `None` if there is no such inbox.
    pub fn preview(&self, name: &str, change: Rules, counted: Tally) -> Option<Tally> {
        let id = *self.clients.get(name)?;
        let inbox = &self.inboxes[&id];
        let tighter = self.rules_of(id).tightened_by(self.postponed_change(id), change);
        let cluster = self.postponed_change(ALL_INBOXES);
        let least = |limits: [Option<u64>; 2], present| limits.into_iter().flatten().fold(present, u64::min);
        let images_max = least([tighter.max_images, cluster.max_images], self.inbox_images_max);
        let bytes_max = least([tighter.max_bytes, cluster.max_bytes], self.inbox_bytes_max);

        let mut tally = Tally { is_unfinished: false, ..counted };
        for (looks, (place, record)) in self.places_after(id, counted.upto).enumerate() {
            if looks == SEARCH_LOOKS_MAX {
                return Some(Tally { is_unfinished: true, ..tally });
            }
            let age_ms = self.log_time_ms.saturating_sub(self.waiting_since_ms(id, record));
            let is_old = tighter.keep_ms.is_some_and(|keep_ms| age_ms.saturating_add(GRACE_MS) >= keep_ms);
            let images = inbox.images.saturating_sub(tally.images);
            let is_full = images > images_max || images > 1 && inbox.bytes.saturating_sub(tally.bytes) > bytes_max;
            if !(is_old || tighter.is_dropping() && is_full) {
                break;
            }
            tally.upto = place;
            tally.images = tally.images.saturating_add(1);
            tally.bytes = tally.bytes.saturating_add(self.readies.at(record).fingerprint.length);
        }
        Some(tally)
    }

    /// Applies `RecordBody::Postpone`.
    pub(super) fn postpone(&mut self, record: &Postponement) -> Outcome {
        if let Some(fault) = self.fault_of_postponement(record) {
            return Outcome::Inbox(Err(fault), Vec::new());
        }
        let inbox = record.inbox;
        let change = self.postponed_change(inbox).followed_by(record.change);
        if change != self.postponed_change(inbox) {
            let due_ms = self.log_time_ms.saturating_add(record.delay_ms);
            // What was postponed before keeps all of its time.
            let due_ms = self.postponed_of(inbox).map_or(due_ms, |former| former.due_ms.max(due_ms));
            self.set_postponed(inbox, Some(Postponed { inbox, change, due_ms }));
        }
        Outcome::Inbox(Ok(InboxChanged { inbox, ..InboxChanged::default() }), Vec::new())
    }

    /// Makes the changes that are due. Every record does that first.
    pub(super) fn begin_postponed(&mut self) {
        let now_ms = if Mutant::GraceByWallClock.is_planted() { self.wall_ms } else { self.log_time_ms };
        for _ in 0..PLACES_MAX {
            let Some(&(_, inbox)) = self.postponed.times.first().filter(|(due_ms, _)| *due_ms <= now_ms) else {
                return;
            };
            let change = self.postponed_change(inbox);
            self.set_postponed(inbox, None);
            if inbox == ALL_INBOXES {
                let Rules { max_images, max_bytes, .. } = change;
                self.set(&Settings { inbox_images_max: max_images, inbox_bytes_max: max_bytes, ..Settings::default() });
            } else {
                self.change_rules(inbox, change);
            }
        }
    }

    /// `change` has acted at once.
    pub(super) fn correct_postponed(&mut self, inbox: InboxId, change: Rules) {
        let Some(former) = self.postponed_of(inbox).filter(|_| !Mutant::CorrectionIgnored.is_planted()) else { return };
        let rest = former.change.limits_without(change);
        self.set_postponed(inbox, (rest != Rules::default()).then_some(Postponed { change: rest, ..former }));
    }

    pub(super) fn set_postponed(&mut self, inbox: InboxId, postponed: Option<Postponed>) {
        let former = self.postponed_of(inbox);
        if former == postponed {
            return;
        }
        if let Some(former) = former {
            self.postponed.times.remove(&(former.due_ms, inbox));
            self.postponed.inboxes.remove(&inbox);
        }
        if let Some(new) = postponed {
            self.postponed.times.insert((new.due_ms, inbox));
            self.postponed.inboxes.insert(inbox);
        }
        match inbox {
            ALL_INBOXES => self.postponed.of_cluster = postponed,
            _ => self.extra_to_change(inbox).postponed = postponed,
        }
    }

    fn postponed_of(&self, inbox: InboxId) -> Option<Postponed> {
        match inbox {
            ALL_INBOXES => self.postponed.of_cluster,
            _ => self.inboxes.get(&inbox)?.extra.as_ref()?.postponed,
        }
    }

    fn postponed_change(&self, inbox: InboxId) -> Rules {
        self.postponed_of(inbox).map_or_else(Rules::default, |postponed| postponed.change)
    }

    fn fault_of_postponement(&self, record: &Postponement) -> Option<(Refusal, String)> {
        let Postponement { name, inbox, change, .. } = record;
        if *inbox == ALL_INBOXES {
            return None;
        }
        if self.name_of(*inbox) != Some(name) {
            return Some((Refusal::UnknownReceiver, format!("{name:?} was unregistered meanwhile")));
        }
        self.fault_of_rules(name, Some(*inbox), false, change).map(|text| (Refusal::BadRequest, text))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "postponed_test.rs"]
mod tests;
