//! An independent model of where each image waits or is retained. It forgets nothing. The fuzz target `record` includes
//! this file.
//!
//! - A received image is retained if and only if its inbox says so and can keep it. A deleted one never is.
//! - It is removed only when a limit says so, by log time, or when a record names it. Then it must be removed.
//! - Bytes are freed with the last place that needs them, or when they are erased; never before.
//! - A session forwards ascending places, and none after one that did not count.
//! - An image that is passed on has the bytes of its input, and a description of its own.
//! - Erasing an image with all that was made of it takes nothing else. Of a first image, it leaves nothing.
//! - Only its reviewer undoes a decision, once. The image returns, and exactly its result goes, which nobody has
//!   received.

use std::collections::{BTreeMap, BTreeSet};

use logic::group::state::{ApplyOutcome, State};
use proto::description::Description;
use proto::history::{DEFAULT_RETAIN_MS, ForwardRecord, HistoryAction, HistoryChange, Retention};
use proto::ids::{Fingerprint, ImageId, InboxId, InboxSeq, LogIndex, Sequence, SessionId};
use proto::limits::BLOCK_BYTES;
use proto::links::is_outbox;
use proto::pools::InboxAction;
use proto::record::{Record, RecordBody};
use proto::timelines::image_digest;

pub(crate) type InboxPlace = (InboxId, InboxSeq);

/// An accepted image, a forward, or the notice of a damaged one.
#[derive(Clone, Debug)]
pub(crate) struct ModelImage {
    pub id: ImageId,
    pub owner: LogIndex,
    pub fingerprint: Fingerprint,
    pub sender: String,
    pub description: Description,
    pub accepted_s: u64,
    pub places: Vec<InboxPlace>,
    /// The owner of the bytes that it was made of, if it has others.
    pub parent: Option<LogIndex>,
    log_ms: u64,
}

/// The records with which an image came to a place, began to be retained there, and left it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stay {
    pub record: LogIndex,
    pub retained: Option<LogIndex>,
    pub gone: Option<LogIndex>,
}

/// How a reviewer has finished an image.
#[derive(Clone, Debug)]
pub(crate) struct ReviewDecision {
    pub reviewer: String,
    pub result: Option<LogIndex>,
    pub is_undone: bool,
}

/// A reference model of waiting and retained images.
#[derive(Clone, Debug, Default)]
pub(crate) struct HistoryModel {
    pub images: BTreeMap<LogIndex, ModelImage>,
    pub stays: BTreeMap<InboxPlace, Stay>,
    pub waiting: BTreeSet<InboxPlace>,
    /// Since when, by log time.
    pub retained: BTreeMap<InboxPlace, u64>,
    pub retentions: BTreeMap<InboxId, Retention>,
    /// The last place of each inbox that was deleted while it waited.
    pub deleted_upto: BTreeMap<InboxId, InboxSeq>,
    /// The places that each session has forwarded.
    pub forwarded: BTreeMap<SessionId, Vec<InboxSeq>>,
    /// Images that workers have passed on.
    pub passed: u64,
    pub decisions: BTreeMap<InboxPlace, ReviewDecision>,
    /// Results that were taken back, and whose bytes each had. Since then they count as erased owners.
    pub withdrawn: BTreeMap<LogIndex, LogIndex>,
    /// Owners, and the record that erased each.
    pub erased: BTreeMap<LogIndex, LogIndex>,
    /// Owners whose bytes no node has any more.
    pub lost: BTreeSet<LogIndex>,
    /// Owners whose bytes were lost, and have come back.
    pub found: BTreeSet<LogIndex>,
    /// The owners whose bytes are needed, and by how many places.
    pub needed: BTreeMap<LogIndex, u64>,
    released: Vec<LogIndex>, // those that the present record has taken out of `needed`
    default_ms: Option<u64>, // once history is enabled
    senders: BTreeMap<SessionId, String>,
    archives: BTreeSet<(String, String)>, // pool and address
}

impl HistoryModel {
    /// `state` has just applied the record.
    pub fn after(&mut self, record: &Record, outcome: &ApplyOutcome, state: &State) {
        let mut change = None;
        match (&record.body, outcome) {
            (RecordBody::Enable { is_new, .. }, _) => {
                self.default_ms.get_or_insert(if *is_new { DEFAULT_RETAIN_MS } else { 0 });
            }
            (RecordBody::OpenSession { sender, .. }, ApplyOutcome::SessionOpened(session, ..)) => {
                self.senders.insert(*session, sender.clone());
            }
            (RecordBody::ChangeHistory(applied), ApplyOutcome::History(..)) => {
                self.note_change(applied, state.applied());
                self.note_erasures(applied, outcome, state);
                self.note_undo(applied, outcome, state);
                let known = state.history().archives().iter().map(|known| (known.pool.clone(), known.address.clone()));
                assert_eq!(BTreeSet::from_iter(known), self.archives, "the archives after {applied:?}");
                change = Some(applied);
            }
            _ => self.note_arrival(record, outcome, state),
        }
        self.follow_waiting(&record.body, outcome, state);
        self.follow_retained(change, state);
        if let (Some(change), ApplyOutcome::History(changed, ..)) = (change, outcome)
            && !changed.is_unfinished
        {
            self.check_finished(change, state);
        }
        self.check_bytes(outcome, state);
        if let RecordBody::Found(copies) = &record.body {
            let is_held = |owner: &&LogIndex| state.images().holders_of(**owner).is_some_and(|held| !held.is_empty());
            self.found.extend(copies.records.iter().filter(is_held).filter(|owner| self.lost.remove(owner)));
        }
    }

    /// The image that is, or was, at a place.
    pub fn image_at(&self, place: InboxPlace) -> &ModelImage {
        &self.images[&self.stays[&place].record]
    }

    /// The places at which an image waits or is retained.
    pub fn places(&self) -> impl Iterator<Item = InboxPlace> {
        self.waiting.iter().chain(self.retained.keys()).copied()
    }

    /// Whether the bytes of an owner are neither lost nor erased.
    pub fn is_intact(&self, owner: LogIndex) -> bool {
        !self.lost.contains(&owner) && !self.erased.contains_key(&owner)
    }

    /// Whether the image at a place can be read and forwarded.
    pub fn is_available(&self, place: InboxPlace) -> bool {
        (self.waiting.contains(&place) || self.retained.contains_key(&place))
            && self.is_intact(self.image_at(place).owner)
    }

    /// The request that takes back the decision at a place.
    pub fn undo_of(&self, place: InboxPlace) -> Option<HistoryAction> {
        let ReviewDecision { reviewer, result, .. } = self.decisions.get(&place)?.clone();
        let result = result.map(|record| self.images[&record].id);
        Some(HistoryAction::Undo { place: place.1, reviewer, result, proof: self.receipt_of(place) })
    }

    /// A retained image that should have gone by now.
    pub fn overdue(&self, state: &State) -> Option<InboxPlace> {
        self.retained.keys().copied().find(|&place| self.is_over_limit(place, state))
    }

    fn note_change(&mut self, change: &HistoryChange, index: LogIndex) {
        match change.body {
            HistoryAction::Retain { retention: Some(retention) } => _ = self.retentions.insert(change.inbox, retention),
            HistoryAction::Retain { retention: None } => _ = self.retentions.remove(&change.inbox),
            HistoryAction::RetainByDefault { for_ms } => self.default_ms = Some(for_ms),
            HistoryAction::NoteArchive { ref address, .. } => {
                self.archives.insert((change.name.clone(), address.clone()));
            }
            HistoryAction::ForgetArchive { ref address } => self.archives.retain(|(_, known)| known != address),
            HistoryAction::Erase { record, original } if change.name.is_empty() => {
                let Some(image) = self.images.get(&record) else { return };
                let has_place = image.places.iter().any(|place| self.stays[place].gone.is_none());
                if (has_place || image.owner == record) && self.needed.remove(&image.owner).is_some() {
                    assert_eq!(self.images[&image.owner].id, original, "another image is erased than was named");
                    self.erased.insert(image.owner, index);
                    self.released.push(image.owner);
                }
            }
            _ => {}
        }
    }

    /// This owner, and those that were made of it. Ascending.
    pub fn family_of(&self, owner: LogIndex) -> BTreeSet<LogIndex> {
        let mut family = BTreeSet::from([owner]);
        for (record, image) in self.images.range(owner..) {
            if image.owner == *record && image.parent.is_some_and(|parent| family.contains(&parent)) {
                family.insert(*record);
            }
        }
        family
    }

    fn note_erasures(&mut self, change: &HistoryChange, outcome: &ApplyOutcome, state: &State) {
        let HistoryAction::EraseAll { originals, takes_derived, .. } = &change.body else { return };
        let ApplyOutcome::History(changed, ..) = outcome else { return };
        let named = originals.iter().filter_map(|original| self.images.get(&original.record).map(|image| image.owner));
        let named: Vec<LogIndex> =
            named.filter(|owner| self.needed.contains_key(owner) || self.erased.contains_key(owner)).collect();
        let mut count = 0;
        for owner in named {
            let was_intact = self.needed.contains_key(&owner) && self.images[&owner].parent.is_none();
            let family = if *takes_derived { self.family_of(owner) } else { BTreeSet::from([owner]) };
            for member in family {
                let is_gone = state.images().is_erased(member) || state.images().image_at(member).is_none();
                let is_due = !changed.is_unfinished && (member == owner || was_intact);
                assert!(is_gone || !is_due, "record {member} is left after {change:?}");
                if is_gone && self.needed.remove(&member).is_some() {
                    self.erased.insert(member, state.applied());
                    self.released.push(member);
                    count += 1;
                }
            }
        }
        assert_eq!(changed.images, count, "images that {change:?} has erased");
    }

    fn receipt_of(&self, place: InboxPlace) -> u64 {
        let image = self.image_at(place);
        image_digest(image.fingerprint.checksum, image.accepted_s * 1000)
    }

    fn note_undo(&mut self, change: &HistoryChange, outcome: &ApplyOutcome, state: &State) {
        let HistoryAction::Undo { place, ref reviewer, result, proof: receipt } = change.body else { return };
        let ApplyOutcome::History(changed, ..) = outcome else { return };
        let place = (change.inbox, place);
        let decision = self.decisions.get_mut(&place).expect("only a decision is undone");
        assert_eq!(changed.images, u64::from(!decision.is_undone), "{change:?} undoes {decision:?}");
        if std::mem::replace(&mut decision.is_undone, true) {
            return;
        }
        assert_eq!(*reviewer, decision.reviewer, "another reviewer undoes {place:?}");
        let sent = decision.result;
        assert!(self.is_available(place), "{change:?} counts without its image");
        assert!([0, self.receipt_of(place)].contains(&receipt), "{change:?} means another image");
        let source = self.image_at(place);
        let returned = ModelImage {
            id: ImageId { session: SessionId(state.applied().0), sequence: Sequence(place.1.0) },
            description: with_origin(&source.description, &source.sender),
            ..source.clone()
        };
        self.enter(returned, &[change.inbox], state);
        let is_left = |record: &LogIndex| self.images[record].places.iter().any(|at| self.stays[at].gone.is_none());
        let sent = sent.filter(is_left);
        assert_eq!(result, sent.map(|record| self.images[&record].id), "the result of {place:?}");
        if let Some(record) = sent {
            self.withdraw(record, state.applied());
        }
    }

    fn withdraw(&mut self, record: LogIndex, undo: LogIndex) {
        let result = self.images.get_mut(&record).expect("it was accepted");
        assert!(result.places.iter().all(|place| self.waiting.contains(place)), "{result:?} is withdrawn too late");
        let owner = std::mem::replace(&mut result.owner, record);
        self.withdrawn.insert(record, owner);
        self.erased.entry(record).or_insert(undo);
        let Some(places) = self.needed.get_mut(&owner) else { return };
        *places -= result.places.len() as u64;
        if owner == record {
            assert_eq!(self.needed.remove(&owner), Some(0), "others need the bytes of {result:?}");
            self.released.push(owner);
        }
    }

    fn note_arrival(&mut self, record: &Record, outcome: &ApplyOutcome, state: &State) {
        let index = state.applied();
        let accepted_s = record.wall_ms() / 1000;
        match (&record.body, outcome.accepted(), outcome) {
            (RecordBody::Ready(ready), Some(inboxes), _) => {
                let image = ModelImage {
                    id: ready.image,
                    owner: index,
                    fingerprint: ready.fingerprint,
                    // No `OpenSession` tells the sender of a link.
                    sender: self.senders.get(&ready.image.session).cloned().unwrap_or_default(),
                    description: ready.description.clone(),
                    accepted_s,
                    places: Vec::new(),
                    parent: ready
                        .input
                        .or(ready.output.as_ref().map(|output| output.input))
                        .map(|input| self.image_at(input).owner),
                    log_ms: 0,
                };
                let image = match ready.input {
                    Some(input) if ready.holders.is_empty() => self.pass(input, image),
                    _ => image,
                };
                self.enter(image, inboxes, state);
            }
            (RecordBody::Forward(forward), Some(inboxes), _) => {
                let names = inboxes.iter().filter_map(|&inbox| state.inboxes().name_of(inbox));
                assert!(names.eq(&forward.receivers), "{forward:?} goes to {inboxes:?}");
                let image = ModelImage { accepted_s, ..self.forward(forward) };
                self.enter(image, inboxes, state);
            }
            (_, _, ApplyOutcome::Lost(changed, Some(sender))) => {
                let damaged = changed.iter().find(|freed| state.images().holders_of(freed.index) == Some(&[]));
                let damaged = &self.images[&damaged.expect("a sender is told of a damaged image").index];
                self.enter(ModelImage { owner: index, parent: None, ..damaged.clone() }, &[*sender], state);
            }
            _ => {}
        }
    }

    /// Checks a forward that counts, and returns what its receivers must get.
    fn forward(&mut self, forward: &ForwardRecord) -> ModelImage {
        let (_, place) = forward.source;
        assert!(self.is_available(forward.source), "{forward:?} counts without its source");
        let passed = self.forwarded.entry(forward.session).or_default();
        let last = passed.last().copied().unwrap_or_default();
        assert!(last < place, "place {place} is forwarded twice or out of order, after {passed:?}");
        assert!(forward.previous <= last, "place {place} is forwarded, but {} before it was not", forward.previous);
        passed.push(place);
        let source = self.image_at(forward.source);
        ModelImage {
            id: ImageId { session: forward.session, sequence: Sequence(place.0) },
            sender: self.senders[&forward.session].clone(),
            description: with_origin(&source.description, &source.sender),
            ..source.clone()
        }
    }

    /// The same for a result that shares the bytes of its input.
    fn pass(&mut self, input: InboxPlace, result: ModelImage) -> ModelImage {
        assert!(self.waiting.contains(&input) && self.is_available(input), "{result:?} counts without its input");
        self.passed += 1;
        let owner = self.image_at(input).owner;
        let original = &self.images[&owner];
        assert_eq!(result.fingerprint, original.fingerprint, "{input:?} is passed on as other bytes");
        ModelImage { owner, description: with_origin(&result.description, &original.sender), ..result }
    }

    fn enter(&mut self, image: ModelImage, inboxes: &[InboxId], state: &State) {
        let record = state.applied();
        let mut places = Vec::new();
        for &inbox in inboxes {
            let last = self.stays.range((inbox, InboxSeq(0))..=(inbox, InboxSeq(u64::MAX))).next_back();
            let place = (inbox, InboxSeq(last.map_or(1, |((_, last), _)| last.0 + 1)));
            self.stays.insert(place, Stay { record, retained: None, gone: None });
            self.waiting.insert(place);
            *self.needed.entry(image.owner).or_default() += 1;
            places.push(place);
        }
        self.images.insert(record, ModelImage { places, log_ms: state.log_time().as_millis(), ..image });
    }

    fn follow_waiting(&mut self, record: &RecordBody, outcome: &ApplyOutcome, state: &State) {
        let left: Vec<InboxPlace> =
            self.waiting.extract_if(.., |place| !state.inboxes().is_waiting(place.0, place.1)).collect();
        for place @ (inbox, seq) in left {
            let is_received = self.is_received(place, record, outcome);
            let image = self.image_at(place);
            let is_kept = is_received && self.retains(inbox, image, state) && self.is_intact(image.owner);
            // It may go at once, or with the next trimming.
            let has_expired = state
                .inboxes()
                .rules_of(inbox)
                .keep_ms
                .is_some_and(|ms| state.log_time().as_millis() - image.log_ms >= ms);
            // What an unregistered inbox retains is overdue, and nobody can read it.
            let is_retained = state.history().is_retained(inbox, seq);
            assert!(
                is_retained == is_kept || is_kept && has_expired || state.inboxes().name_of(inbox).is_none(),
                "{place:?} should be retained: {is_kept}, after {record:?}"
            );
            if is_retained {
                self.retained.insert(place, state.log_time().as_millis());
                if let Some(reviewer) = state.history().finisher_of(place).cloned() {
                    let result = outcome.accepted().map(|_| state.applied());
                    self.decisions.insert(place, ReviewDecision { reviewer, result, is_undone: false });
                }
                self.stays.entry(place).and_modify(|stay| stay.retained = Some(state.applied()));
            } else {
                self.leave(place, state);
            }
            if !is_received {
                let is_newest = state.inboxes().last_of(inbox) == Some(seq);
                let is_tidied = matches!(record, RecordBody::ChangeInbox(change, _) if matches!(change.body, InboxAction::EnforceLimits { .. }));
                assert!(
                    !(is_newest && is_tidied) || has_expired,
                    "a full inbox has dropped its newest image, at {place:?}"
                );
                self.deleted_upto.insert(inbox, seq);
            }
        }
    }

    /// Whether a record that ends the wait of an image receives it, rather than deletes it.
    fn is_received(&self, place: InboxPlace, record: &RecordBody, outcome: &ApplyOutcome) -> bool {
        match (record, outcome) {
            (RecordBody::Acked { .. } | RecordBody::Dropped { .. }, _) | (_, ApplyOutcome::Result(..)) => true,
            (RecordBody::ChangeInbox(change, _), _) => !matches!(
                change.body,
                InboxAction::EnforceLimits { .. } | InboxAction::Discard { is_received: false, .. }
            ),
            (RecordBody::ChangeHistory(change), _) if self.is_named(place, change, true) => false,
            _ => panic!("the image that waited at {place:?} is gone by {record:?}"),
        }
    }

    fn retains(&self, inbox: InboxId, image: &ModelImage, state: &State) -> bool {
        let fits = |free_space: u64| image.fingerprint.length <= free_space;
        match self.retentions.get(&inbox) {
            Some(own) => own.for_ms != Some(0) && own.bytes != Some(0) && own.bytes.is_none_or(fits),
            None => {
                self.default_ms > Some(0)
                    && !state.inboxes().name_of(inbox).is_some_and(is_outbox)
                    && fits(
                        state.histories_from(InboxId(0), None).0.default_bytes_max.saturating_sub(BLOCK_BYTES as u64),
                    )
            }
        }
    }

    fn follow_retained(&mut self, change: Option<&HistoryChange>, state: &State) {
        if let Some(change) = change {
            let gone = self.retained.iter().filter(|(place, _)| !state.history().is_retained(place.0, place.1));
            let oldest_first: BTreeSet<(u64, InboxPlace)> = gone.map(|(&place, &since_ms)| (since_ms, place)).collect();
            for (since_ms, place) in oldest_first {
                let is_due = matches!(change.body, HistoryAction::Trim { bytes } if self.may_trim(place, bytes, state));
                assert!(
                    is_due || self.is_named(place, change, false),
                    "{place:?}, retained since {since_ms} ms by {:?}, is gone at {} ms by {change:?}",
                    self.retentions.get(&place.0),
                    state.log_time().as_millis()
                );
                self.retained.remove(&place);
                self.leave(place, state);
            }
        }
        assert_eq!(state.history().images(), self.retained.len() as u64, "retained after record {}", state.applied());
    }

    /// Whether a change deletes the image at a place, whatever the limits are.
    fn is_named(&self, place: InboxPlace, change: &HistoryChange, is_waiting: bool) -> bool {
        let (inbox, seq) = place;
        let owner = self.image_at(place).owner;
        let is_erased = self.erased.contains_key(&owner);
        match change.body {
            HistoryAction::Trim { .. } => is_erased,
            HistoryAction::EraseAll { ref originals, takes_derived, .. } => {
                let takes = |named: LogIndex| named == owner || takes_derived && self.family_of(named).contains(&owner);
                is_erased && originals.iter().any(|original| takes(original.record))
            }
            HistoryAction::Erase { original, .. } if change.name.is_empty() => {
                is_erased && self.images[&owner].id == original
            }
            HistoryAction::Undo { place: undone, result, .. } => {
                place == (change.inbox, undone)
                    || self.withdrawn.contains_key(&owner) && result == Some(self.image_at(place).id)
            }
            _ if inbox != change.inbox => false,
            HistoryAction::Erase { record, .. } => self.stays[&place].record == record,
            HistoryAction::DeleteWaiting { upto } => is_waiting && seq <= upto,
            HistoryAction::DeleteRetained { upto } => !is_waiting && seq <= upto,
            HistoryAction::Retain { .. }
            | HistoryAction::RetainByDefault { .. }
            | HistoryAction::NoteErasure { .. }
            | HistoryAction::NoteArchive { .. }
            | HistoryAction::ForgetArchive { .. } => false,
        }
    }

    fn may_trim(&self, place: InboxPlace, wanted_bytes: u64, state: &State) -> bool {
        let is_too_old = |keep_ms| state.log_time().as_millis() - self.image_at(place).log_ms >= keep_ms;
        if self.is_over_limit(place, state) || state.inboxes().rules_of(place.0).keep_ms.is_some_and(is_too_old) {
            return true;
        }
        // Only the default history gives way, and its oldest image first.
        let yielding = self.retained.iter().filter(|(other, _)| !self.retentions.contains_key(&other.0));
        let free_space =
            yielding.clone().map(|(&other, _)| self.image_at(other).fingerprint.length + BLOCK_BYTES as u64);
        let capacity = state.histories_from(InboxId(0), None).0.default_bytes_max;
        (wanted_bytes > 0 || free_space.sum::<u64>() > capacity) && is_oldest(place, yielding)
    }

    fn is_over_limit(&self, place: InboxPlace, state: &State) -> bool {
        let (inbox, _) = place;
        let retention = self.retentions.get(&inbox).copied().unwrap_or(Retention::new(self.default_ms, None));
        let of_inbox = self.retained.range((inbox, InboxSeq(0))..=(inbox, InboxSeq(u64::MAX)));
        let lengths = of_inbox.clone().map(|(&other, _)| self.image_at(other).fingerprint.length);
        state.inboxes().name_of(inbox).is_none()
            || retention.for_ms.is_some_and(|for_ms| state.log_time().as_millis() - self.retained[&place] >= for_ms)
            || retention.bytes.is_some_and(|bytes| is_oldest(place, of_inbox) && lengths.sum::<u64>() > bytes)
    }

    /// Nothing is left that a change names. Only in an ordered inbox may an erased image keep its place.
    fn check_finished(&self, change: &HistoryChange, state: &State) {
        let must_go = |place: &InboxPlace| {
            let is_waiting = self.waiting.contains(place);
            let erases = change.name.is_empty() || matches!(change.body, HistoryAction::Undo { .. });
            let may_stay = erases && is_waiting && !state.inboxes().is_pool(place.0);
            let is_of_another_order = matches!(change.body, HistoryAction::EraseAll { .. })
                && self.erased.get(&self.image_at(*place).owner) != Some(&state.applied());
            !may_stay && !is_of_another_order && self.is_named(*place, change, is_waiting)
        };
        assert_eq!(self.places().find(must_go), None, "an image is left after {change:?}");
        if matches!(change.body, HistoryAction::Trim { .. }) {
            assert_eq!(self.overdue(state), None, "an image is over its limit after trimming");
        }
    }

    fn leave(&mut self, place: InboxPlace, state: &State) {
        self.stays.entry(place).and_modify(|stay| stay.gone = Some(state.applied()));
        let owner = self.image_at(place).owner;
        let Some(places) = self.needed.get_mut(&owner) else { return };
        *places -= 1;
        if *places == 0 {
            self.needed.remove(&owner);
            self.released.push(owner);
        }
    }

    fn check_bytes(&mut self, outcome: &ApplyOutcome, state: &State) {
        for owner in self.released.drain(..) {
            let is_reported = |has_holders: bool| has_holders || self.lost.contains(&owner);
            let is_freed =
                outcome.freed().iter().any(|freed| freed.index == owner && is_reported(!freed.holders.is_empty()));
            assert!(is_freed, "nothing needs the bytes of record {owner}, but they are not freed");
        }
        match outcome {
            // These are about single copies, which `Checks` compares with the disks.
            ApplyOutcome::Copying(..) | ApplyOutcome::Copied(_) => {}
            ApplyOutcome::Lost(..) | ApplyOutcome::RingChanged | ApplyOutcome::Removed(_) => {
                self.lost.extend(self.needed.keys().filter(|&&owner| state.images().holders_of(owner) == Some(&[])));
            }
            _ => {
                for freed in outcome.freed().iter().filter(|freed| !freed.holders.is_empty()) {
                    assert!(
                        !self.needed.contains_key(&freed.index),
                        "the bytes of {} are freed while needed",
                        freed.image
                    );
                }
            }
        }
    }
}

/// An origin that it has already stays.
fn with_origin(description: &Description, sender: &str) -> Description {
    let details = description.details();
    let details = details.clone().with_origin(details.origin().unwrap_or(sender));
    details.and_then(|details| Description::new(description.name(), details)).expect("a sender is an origin")
}

/// Whether a place is among these, and none of them was received earlier.
fn is_oldest<'a>(place: InboxPlace, among: impl Iterator<Item = (&'a InboxPlace, &'a u64)>) -> bool {
    among.min_by_key(|(_, since_ms)| **since_ms).is_some_and(|(oldest, _)| *oldest == place)
}
