//! Applies `RecordBody::ChangeHistory`: retention settings, deleting without retaining, and erasing.
//!
//! Erasing marks the owner and frees its bytes at once. Its forwards follow, a bounded number in each record. An
//! ordered inbox has no gaps, so an erased image behind other waiting ones keeps its place there, without bytes or
//! description.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::archives::KnownArchive;
use proto::history::{HistoryAction, HistoryChange, OriginalImage};
use proto::ids::{ImageId, InboxId, InboxSeq, LogIndex};
use proto::pools::InboxChanged;
use proto::refusal::Refusal;
use proto::remedies;

use super::undo;
use crate::group::state::State;
use crate::group::state::inboxes::DeletionReason;
use crate::group::state::shared::ApplyRule;
use crate::group::state::shared::{ApplyOutcome, Freed, InboxPlace};
use crate::io::limits::TRIM_IMAGES_MAX;
use crate::io::mutant::{Mutant, sized};
use crate::io::replies::Rejection;

/// What one record has deleted so far.
struct HistoryTransaction<'a> {
    state: &'a mut State,
    why: DeletionReason,
    images: u64,
    originals: u64, // owners that were erased
    steps: u64,
    inboxes: BTreeSet<InboxId>, // inboxes that lost waiting images
    freed: Vec<Freed>,
}

pub(super) fn apply(state: &mut State, change: &HistoryChange) -> ApplyOutcome {
    let why = if matches!(change.body, HistoryAction::Undo { .. }) {
        DeletionReason::Withdrawn
    } else {
        DeletionReason::Dropped
    };
    let mut removal = HistoryTransaction {
        state,
        why,
        images: 0,
        originals: 0,
        steps: 0,
        inboxes: BTreeSet::new(),
        freed: Vec::new(),
    };
    if let Err(rejection) = removal.execute(change) {
        return ApplyOutcome::Inbox(Err(rejection), Vec::new());
    }
    let is_unfinished = removal.steps_left() == 0;
    let counts_originals = change.name.is_empty() && matches!(change.body, HistoryAction::EraseAll { .. });
    let images = if counts_originals { removal.originals } else { removal.images };
    let changed = InboxChanged { inbox: change.inbox, images, is_unfinished, ..InboxChanged::default() };
    ApplyOutcome::History(changed, removal.inboxes.into_iter().collect(), removal.freed)
}

impl HistoryTransaction<'_> {
    fn steps_left(&self) -> u64 {
        sized(TRIM_IMAGES_MAX, 2).saturating_sub(self.steps.max(self.images))
    }

    fn execute(&mut self, change: &HistoryChange) -> Result<(), Rejection> {
        let inbox = change.inbox;
        if !change.name.is_empty() {
            self.state.check_inbox(&change.name, inbox)?;
        }
        match change.body {
            HistoryAction::Retain { retention } => {
                self.state.inboxes.set_retention(inbox, retention, self.state.log_time);
                self.state.schedule_trim(inbox);
            }
            HistoryAction::RetainByDefault { for_ms } => {
                self.state.history.set_default_retention(Duration::from_millis(for_ms))
            }
            HistoryAction::DeleteWaiting { .. } if self.state.inboxes.is_pool(inbox) => {
                return Err(Rejection::new(Refusal::BadRequest, remedies::is_a_pool(&change.name)));
            }
            HistoryAction::DeleteWaiting { upto } => self.delete_waiting(inbox, upto),
            HistoryAction::DeleteRetained { upto } => {
                while self.steps_left() > 0
                    && let Some((place, _)) = self.state.history.first(inbox).filter(|(place, _)| *place <= upto)
                {
                    self.remove((inbox, place));
                }
            }
            HistoryAction::Erase { record, original } => match self.state.images.owner_of(record) {
                None => {} // The request is repeated.
                Some(owner) if owner.id != original => return Err(wrong_image_error(record, original)),
                Some(owner) if change.name.is_empty() || Mutant::EraseInOtherInboxes.is_planted() => {
                    self.erase(owner.owner)
                }
                Some(_) if self.state.find_place(inbox, record).is_none_or(|place| self.remove((inbox, place))) => {}
                Some(_) => {
                    let text = "it waits behind other images in an ordered inbox: receive or drop those first, or ask an administrator";
                    return Err(Rejection::new(Refusal::BadRequest, text.to_owned()));
                }
            },
            HistoryAction::EraseAll { ref originals, .. } if !change.name.is_empty() => {
                for &OriginalImage { record, image: original } in originals {
                    self.execute(&HistoryChange { body: HistoryAction::Erase { record, original }, ..change.clone() })?;
                }
            }
            HistoryAction::EraseAll { ref originals, takes_derived, .. } => {
                let owners = self.owners_of(originals, takes_derived)?;
                // The client still names every member that it knows, since `salvage` may have only the records.
                // Derived images are erased before their source, so that a repeated request still finds what is left.
                for &owner in owners.iter().rev() {
                    if self.steps_left() > 0 && self.state.images.get(owner).is_some() {
                        self.erase(owner);
                    }
                }
            }
            HistoryAction::Undo { place, .. } if undo::has_returned(self.state, (inbox, place)) => {}
            HistoryAction::Undo { place, ref reviewer, result, proof: receipt } => {
                self.undo((inbox, place), reviewer, result, receipt)?
            }
            HistoryAction::NoteErasure { .. } => {}
            HistoryAction::NoteArchive { ref address, id } => {
                let archive = KnownArchive { pool: change.name.clone(), address: address.clone(), id };
                self.state.history.archives_mut().add(archive)?;
            }
            HistoryAction::ForgetArchive { ref address } => self.state.history.archives_mut().forget(address),
            HistoryAction::Trim { bytes } => {
                while self.steps_left() > 0
                    && let Some(owner) = self.state.images.first_erasing()
                {
                    self.erase_forwards(owner);
                }
                let trimmed = self.state.trim(bytes, self.steps_left(), &mut self.freed);
                self.steps += trimmed;
                self.images += trimmed;
            }
        }
        Ok(())
    }

    fn undo(
        &mut self,
        place: InboxPlace,
        reviewer: &str,
        result: Option<ImageId>,
        receipt: u64,
    ) -> Result<(), Rejection> {
        let input = undo::decided_by(self.state, place, reviewer, receipt)?;
        let result = undo::untouched_result(self.state, place, input, result, reviewer)?;
        // Put the image back first, so that its bytes stay referenced throughout.
        undo::put_back(self.state, place, input);
        self.state.delete_retained(place, &mut self.freed);
        self.inboxes.insert(place.0);
        if let Some(result) = result {
            self.state.images.mark_withdrawn(result);
            self.erase(result);
        }
        // An undo counts as one decision, and is never unfinished.
        self.images = 1;
        self.steps = 0;
        Ok(())
    }

    /// The owners to erase: those of `originals`, and with `takes_derived` those of all derived images.
    fn owners_of(&self, originals: &[OriginalImage], takes_derived: bool) -> Result<BTreeSet<LogIndex>, Rejection> {
        let images = &self.state.images;
        let mut family = BTreeSet::new();
        for &OriginalImage { record, image } in originals {
            match images.owner_of(record) {
                Some(owner) if owner.id != image => return Err(wrong_image_error(record, image)),
                owner => family.extend(owner.map(|owner| owner.owner)),
            }
        }
        let mut newest = Vec::from_iter(family.iter().copied());
        while takes_derived && !newest.is_empty() {
            newest = images.derived_from(&newest, 0).filter(|record| family.insert(*record)).collect();
        }
        family.retain(|record| images.at(*record).owner == *record);
        Ok(family)
    }

    fn delete_waiting(&mut self, inbox: InboxId, upto: InboxSeq) {
        let state = self.state.inboxes.at(inbox);
        for place in (state.acked.0 + 1..=upto.min(state.last).0).take(self.steps_left() as usize).map(InboxSeq) {
            let record = self.state.inboxes.dequeue((inbox, place));
            self.state.withdraw((inbox, place), record);
            self.state.leave_inbox((inbox, place), &mut self.freed);
            self.state.inboxes.remember_deleted(inbox, record);
            self.inboxes.insert(inbox);
            self.images += 1;
        }
    }

    fn erase(&mut self, owner: LogIndex) {
        let entry = self.state.images.at(owner);
        if !entry.is_erased {
            self.freed.push(Freed { image: entry.id, index: owner, holders: entry.holders.all().collect() });
            self.state.images.erase(owner);
            self.originals += 1;
            self.remove_everywhere(owner);
        }
        self.erase_forwards(owner);
    }

    fn erase_forwards(&mut self, owner: LogIndex) {
        while self.steps_left() > 0 {
            let Some(forward) = self.state.images.forwards_of(owner).next() else { break };
            self.state.images.erase(forward);
            self.remove_everywhere(forward);
        }
        if let Some(entry) = self.state.images.get(owner) {
            self.state.images.remove_if_unused(owner, &entry, &mut self.freed);
        }
    }

    fn remove_everywhere(&mut self, record: LogIndex) {
        for &inbox in self.state.images.at(record).receivers.as_slice() {
            self.steps += 1;
            let Some(place) = self.state.find_place(inbox, record) else { continue };
            if self.state.inboxes.is_waiting(inbox, place)
                && ApplyRule::ErasedImagesAreFree.applies_in(self.state.enabled())
            {
                self.state.inboxes.add_erased(inbox, self.state.images.length_of(record), self.state.log_time);
            }
            if !self.remove((inbox, place)) {
                self.state.withdraw((inbox, place), record);
                self.state.inboxes.count_deleted(inbox, record, self.why, self.state.log_time);
                self.inboxes.insert(inbox);
            }
        }
    }

    /// Removes a waiting or retained image. Returns false if that would leave a gap.
    fn remove(&mut self, place: InboxPlace) -> bool {
        let (inbox, seq) = place;
        if self.state.history.is_retained(inbox, seq) {
            self.state.delete_retained(place, &mut self.freed);
        } else {
            if self.state.inboxes.is_pool(inbox) {
                self.state.dispatch_fresh(place);
            } else if seq.0 > self.state.inboxes.at(inbox).acked.0 + 1 {
                return false;
            }
            self.state.delete(place, self.why, &mut self.freed);
            self.inboxes.insert(inbox);
        }
        self.images += 1;
        true
    }
}

fn wrong_image_error(record: LogIndex, original: ImageId) -> Rejection {
    Rejection::new(Refusal::BadRequest, format!("record {record} does not have the bytes of image {original}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "history_changes_test.rs"]
pub(super) mod tests;
