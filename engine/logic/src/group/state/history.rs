//! What `RecordBody::ChangeHistory` means: settings, deleting without retaining, and erasing.
//!
//! Erasing marks the owner and frees its bytes at once. Its forwards follow, a bounded number in each record. An ordered inbox has no
//! gaps, so an erased image behind other waiting ones keeps its place there, without bytes or description.

use std::collections::BTreeSet;

use proto::error::Refusal;
use proto::history::{HistoryAction, HistoryChange};
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::pools::InboxChanged;

use super::pool_items::{Deletion, Place};
use super::{Freed, Outcome, State, text_of_pool};
use crate::seam::limits::TRIM_IMAGES_MAX;
use crate::seam::mutant::{Mutant, sized};

/// What one record has deleted.
#[derive(Default)]
struct Removal {
    images: u64,
    steps: u64,
    inboxes: BTreeSet<InboxId>, // in which images waited
    freed: Vec<Freed>,
}

impl Removal {
    fn steps_left(&self) -> u64 {
        sized(TRIM_IMAGES_MAX, 2).saturating_sub(self.steps.max(self.images))
    }
}

impl State {
    /// Whether the image of this record was erased, and still has a row.
    pub fn is_erased(&self, record: LogIndex) -> bool {
        self.readies.owner_of(record).is_some_and(|owner| owner.is_erased)
    }

    /// Whether the name still has this inbox.
    pub fn check_inbox(&self, name: &str, inbox: InboxId) -> Result<(), (Refusal, String)> {
        match self.clients.get(name) {
            Some(found) if *found == inbox => Ok(()),
            Some(_) => {
                Err((Refusal::UnknownReceiver, format!("{name:?} was registered anew, and has another inbox now")))
            }
            None => Err((Refusal::UnknownReceiver, self.text_of_no_inbox(name))),
        }
    }

    pub(super) fn change_history(&mut self, change: &HistoryChange) -> Outcome {
        let mut removal = Removal::default();
        if let Err(fault) = self.carry_out(change, &mut removal) {
            return Outcome::Inbox(Err(fault), Vec::new());
        }
        let is_unfinished = removal.steps_left() == 0;
        let changed =
            InboxChanged { inbox: change.inbox, images: removal.images, is_unfinished, ..InboxChanged::default() };
        Outcome::History(changed, removal.inboxes.into_iter().collect(), removal.freed)
    }

    fn carry_out(&mut self, change: &HistoryChange, removal: &mut Removal) -> Result<(), (Refusal, String)> {
        let inbox = change.inbox;
        if !change.name.is_empty() {
            self.check_inbox(&change.name, inbox)?;
        }
        match change.body {
            HistoryAction::Retain { retention } => {
                self.extra_to_change(inbox).retention = retention;
                self.schedule(inbox);
            }
            HistoryAction::RetainByDefault { for_ms } => self.retain_ms = for_ms,
            HistoryAction::DeleteWaiting { .. } if self.is_pool(inbox) => {
                return Err((Refusal::BadRequest, text_of_pool(&change.name)));
            }
            HistoryAction::DeleteWaiting { upto } => self.delete_waiting(inbox, upto, removal),
            HistoryAction::DeleteRetained { upto } => {
                while removal.steps_left() > 0
                    && let Some((place, _)) = self.retained.first(inbox).filter(|(place, _)| *place <= upto)
                {
                    self.remove((inbox, place), removal);
                }
            }
            HistoryAction::Erase { record, original } => match self.readies.owner_of(record) {
                None => {} // The request is repeated.
                Some(owner) if owner.image != original => {
                    return Err((
                        Refusal::BadRequest,
                        format!("record {record} does not have the bytes of image {original}"),
                    ));
                }
                Some(owner) if change.name.is_empty() || Mutant::EraseInOtherInboxes.is_planted() => {
                    self.erase(owner.owner, removal)
                }
                Some(_) if self.find_place(inbox, record).is_none_or(|place| self.remove((inbox, place), removal)) => {}
                Some(_) => {
                    let text = "it waits behind other images in an ordered inbox: receive or drop those first, or ask an administrator";
                    return Err((Refusal::BadRequest, text.to_owned()));
                }
            },
            HistoryAction::Trim { bytes } => {
                while removal.steps_left() > 0
                    && let Some(&owner) = self.readies.erasing.first()
                {
                    self.erase_forwards(owner, removal);
                }
                let trimmed = self.trim(bytes, removal.steps_left(), &mut removal.freed);
                removal.steps += trimmed;
                removal.images += trimmed;
            }
        }
        Ok(())
    }

    fn delete_waiting(&mut self, inbox: InboxId, upto: InboxSeq, removal: &mut Removal) {
        let state = &self.inboxes[&inbox];
        for place in (state.acked.0 + 1..=upto.min(state.last).0).take(removal.steps_left() as usize).map(InboxSeq) {
            let record = self.take_first((inbox, place));
            self.withdraw_slips(inbox, place, record);
            self.leave_inbox((inbox, place), &mut removal.freed);
            removal.inboxes.insert(inbox);
            removal.images += 1;
        }
    }

    fn erase(&mut self, owner: LogIndex, removal: &mut Removal) {
        let ready = self.readies.at(owner);
        if !ready.is_erased {
            removal.freed.push(Freed { image: ready.image, index: owner, holders: ready.holders.all().collect() });
            self.readies.erase(owner);
            self.remove_everywhere(owner, removal);
        }
        self.erase_forwards(owner, removal);
    }

    fn erase_forwards(&mut self, owner: LogIndex, removal: &mut Removal) {
        while removal.steps_left() > 0 {
            let Some(forward) = self.readies.forwards_of(owner).next() else { break };
            self.readies.erase(forward);
            self.remove_everywhere(forward, removal);
        }
        if let Some(ready) = self.readies.get(owner) {
            self.remove_if_unused(owner, &ready, &mut removal.freed);
        }
    }

    fn remove_everywhere(&mut self, record: LogIndex, removal: &mut Removal) {
        for &inbox in self.readies.at(record).receivers.as_slice() {
            removal.steps += 1;
            if let Some(place) = self.find_place(inbox, record)
                && !self.remove((inbox, place), removal)
            {
                self.withdraw_slips(inbox, place, record);
                self.remember_deleted(inbox, record);
                self.extra_to_change(inbox).dropped += 1;
                removal.inboxes.insert(inbox);
            }
        }
    }

    /// Removes a waiting or retained image. Returns false if that would leave a gap.
    fn remove(&mut self, place @ (inbox, seq): Place, removal: &mut Removal) -> bool {
        if self.is_retained(inbox, seq) {
            self.forget(place, &mut removal.freed);
        } else {
            if self.is_pool(inbox) {
                self.take_out(place);
            } else if seq.0 > self.inboxes[&inbox].acked.0 + 1 {
                return false;
            }
            self.delete(place, Deletion::Dropped, &mut removal.freed);
            removal.inboxes.insert(inbox);
        }
        removal.images += 1;
        true
    }
}

#[cfg(all(test, feature = "mutants"))]
#[allow(clippy::unwrap_used)]
#[path = "history_test.rs"]
pub(super) mod tests;
