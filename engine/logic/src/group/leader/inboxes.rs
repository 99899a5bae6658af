//! The part of the leader's desk for pools and for the rules of inboxes.

use std::collections::BTreeMap;

use proto::activity::ActivityPage;
use proto::error::Refusal;
use proto::history::HistoryAction;
use proto::ids::{InboxId, InboxSeq, NodeId};
use proto::limits::BLOCK_BYTES;
use proto::peer::{Intent, LeaderAnswer};
use proto::pools::{InboxAction, InboxChange, InboxChanged};
use proto::record::RecordBody;
use proto::rules::LEASE_MS_MIN;
use proto::timelines::Witness;
use proto::workers::WorkerFacts;

use super::admission::{Admission, LeaderDesk};
use super::answers::{Asker, answer, refuse};
use super::rules::TEXT_OF_RESTORED;
use crate::group::leader::workers::Idle;
use crate::group::state::{Outcome, State, text_of_no_pool};
use crate::seam::io::{Effect, Now};
use crate::seam::limits::{DONE_WAIT_US, IDLE_LAPSE_US};
use crate::seam::mutant::Mutant;

impl LeaderDesk<'_> {
    /// Proposes a change unless it would change nothing. A worker waits until there is an image.
    pub(super) fn change_inbox(&mut self, asker: Asker, mut change: InboxChange, mut worker: Option<Box<WorkerFacts>>) {
        let (state, inbox, log_ms) = (self.state, change.inbox, self.admission.log_ms);
        let node = asker.0.node;
        if let Some(worker) = &mut worker {
            let has_choice = matches!(change.body, InboxAction::Lease { .. })
                && self.admission.workers.roster.has_other_elsewhere(inbox, worker, node);
            worker.near = if has_choice { node } else { NodeId(0) };
        }
        let mut witnesses = worker.as_mut().map(|worker| std::mem::take(&mut worker.witnesses)).unwrap_or_default();
        witnesses.retain(|witness| state.contradicts(inbox, *witness));
        if !witnesses.is_empty() && !spare(&mut change.body, &witnesses) {
            // This leader may be deposed, and not know the images yet. So the answer waits for a record.
            change.body = InboxAction::Done { places: vec![InboxSeq(0)] };
        }
        // An inbox's id is the index of its record. A deposed leader may lack that, so only the log can refuse it.
        if inbox.0 > state.applied().0 && !matches!(change.body, InboxAction::Tidy { .. }) {
            return self.admission.propose_change(asker, change, worker);
        }
        if let Some((refusal, text)) = state.fault_of_inbox_change(&change) {
            return refuse(self.out, asker, refusal, &text);
        }
        if matches!(change.body, InboxAction::Lease { place: InboxSeq(0), .. }) {
            self.admission.activity.on_asked(inbox, worker.as_deref());
        }
        let workers = &self.admission.workers;
        if let Some(worker) = &mut worker {
            worker.retries = workers.roster.retries_for(inbox, worker);
        }
        let has_image = workers.has_image(state, inbox, log_ms, worker.as_deref());
        if let Some(worker) = &mut worker {
            self.hear(&change, worker, node, has_image);
            if worker.batch > 1 && matches!(change.body, InboxAction::Lease { .. }) {
                worker.batch = self.admission.workers.share_of(state, inbox, log_ms, worker);
            }
        }
        let nothing = InboxChanged { inbox, ..InboxChanged::default() };
        let known = match change.body {
            InboxAction::Tidy { .. } => return refuse(self.out, asker, Refusal::BadRequest, "only the leader tidies"),
            // The answer "no image" would hide the one that the first request is about to get.
            InboxAction::Lease { lease, .. } if self.admission.workers.is_proposed(inbox, lease) => None,
            InboxAction::Lease { lease, .. }
                if state.leases().knows(inbox, lease) || state.leases().has_lapsed(inbox, lease) =>
            {
                None
            }
            InboxAction::Lease { done, place, wait_ms, .. }
                if state.leases().is_out((inbox, done)) && (place.0 > 0 || wait_ms == 0) =>
            {
                None
            }
            InboxAction::Lease { place, .. } if place.0 > 0 => {
                (!state.inboxes().is_waiting(inbox, place)).then_some(nothing)
            }
            // It may have been called, so it does not queue again.
            InboxAction::Lease { lease, .. }
                if has_image && worker.is_some() && !self.admission.workers.has(inbox, lease) =>
            {
                None
            }
            InboxAction::Lease { lease, done, wait_ms: wait_ms @ 1.., .. } => {
                // In a busy pool the next image comes in a moment, and one record does for both.
                let wait_us =
                    if state.leases().is_out((inbox, done)) { DONE_WAIT_US } else { u64::from(wait_ms) * 1000 };
                let heard_us = self.now.mono_us;
                let idle = Idle { asker, change, worker, lease, until_us: heard_us + wait_us, heard_us };
                if !self.admission.workers.add(idle) {
                    return refuse(self.out, asker, Refusal::Busy, "too many workers wait for images; try again");
                }
                return self.admission.serve(self.out, state, inbox);
            }
            InboxAction::Lease { .. } => (!has_image).then_some(nothing),
            InboxAction::Renew { lease, lease_ms } => {
                let wanted_ms = if lease_ms == 0 { state.inboxes().rules_of(inbox).lease_ms() } else { lease_ms };
                // One that was just renewed gains nothing. So a worker cannot fill the log with renewals.
                let held = state.leases().held_by(inbox, lease, worker.as_ref().map_or(0, |worker| worker.batch));
                let left_ms = held.map(|out| out.until_ms.saturating_sub(log_ms)).min();
                match left_ms {
                    Some(left_ms) if left_ms + LEASE_MS_MIN / 10 < wanted_ms => None,
                    _ => Some(InboxChanged { lease_ms: left_ms.unwrap_or(0), is_over: left_ms.is_none(), ..nothing }),
                }
            }
            // Not answered from the state: this leader may be deposed, and not know the lease yet.
            InboxAction::Done { .. }
            | InboxAction::GiveBack { .. }
            | InboxAction::Configure { .. }
            | InboxAction::Revive { .. }
            | InboxAction::Discard { .. } => None,
        };
        match known {
            Some(changed) => answer(self.out, asker, LeaderAnswer::InboxChanged(changed)),
            None => self.admission.propose_change(asker, change, worker),
        }
    }

    /// A repeat never begins a lease. The worker may have heard "no image" from this leader or a former one. Then nobody
    /// would hear of the lease, and its image would lose an attempt.
    pub(super) fn repeat_inbox_change(&mut self, asker: Asker, change: InboxChange, worker: Option<Box<WorkerFacts>>) {
        let InboxAction::Lease { lease, .. } = change.body else { return self.change_inbox(asker, change, worker) };
        let inbox = change.inbox;
        if self.state.leases().end_of(inbox, lease).is_some() || Mutant::RepeatLeases.is_planted() {
            self.change_inbox(asker, change, worker);
        } else if self.admission.workers.keep_waiting(inbox, lease, asker, self.now.mono_us) {
            self.admission.activity.on_asked(inbox, worker.as_deref());
            worker.iter().for_each(|worker| self.hear(&change, worker, asker.0.node, false));
        } else if !self.admission.workers.is_proposed(inbox, lease) {
            refuse(self.out, asker, Refusal::NoLeader, "the leader does not know this request; ask again");
        }
    }

    /// Answers with one pool and its workers, or without a name, with a page of pools.
    pub(super) fn tell_activity(&mut self, asker: Asker, name: &str, first: InboxId) {
        let (state, activity) = (self.state, &self.admission.activity);
        let page = match state.inboxes().id_of(name) {
            _ if name.is_empty() => activity.page_from(state, first),
            Some(inbox) if state.inboxes().is_pool(inbox) => {
                ActivityPage { pools: vec![activity.of_pool(state, inbox)], next: InboxId(0) }
            }
            Some(_) => return refuse(self.out, asker, Refusal::BadRequest, &text_of_no_pool(name)),
            None => return refuse(self.out, asker, Refusal::UnknownReceiver, &state.text_of_no_inbox(name)),
        };
        answer(self.out, asker, LeaderAnswer::Activity(page));
    }

    /// An idle worker asks again soon, and a busy one renews after a quarter of its lease.
    fn hear(&mut self, change: &InboxChange, worker: &WorkerFacts, node: NodeId, has_image: bool) {
        let is_busy = match change.body {
            // These come from beside a running job.
            _ if worker.is_waiting => true,
            InboxAction::GiveBack { .. } => worker.batch > 0,
            InboxAction::Lease { .. } => has_image,
            InboxAction::Renew { .. } => true,
            _ => false,
        };
        let busy_us = if is_busy { self.state.inboxes().rules_of(change.inbox).lease_ms() * 1000 / 4 } else { 0 };
        self.admission.workers.roster.hear(change.inbox, worker, node, self.now.mono_us + busy_us + IDLE_LAPSE_US);
    }

    /// Why the input of a result is not the image that its worker has had.
    pub(super) fn fault_of_input(&self, intent: &Intent) -> Option<(Refusal, String)> {
        let state = self.state;
        if let Some(input) =
            intent.input.as_ref().filter(|input| state.inboxes().name_of(input.inbox) != Some(&input.name))
        {
            return Some((
                Refusal::NotWaiting,
                format!("{:?} is not the pool that had the input any more", input.name),
            ));
        }
        let seen = intent.input.as_ref().filter(|_| intent.witness != 0);
        if seen.is_some_and(|seen| state.contradicts(seen.inbox, Witness { place: seen.place, digest: intent.witness }))
        {
            return Some((Refusal::NotWaiting, TEXT_OF_RESTORED.to_owned()));
        }
        None
    }
}

impl Admission {
    /// Time passes: serves and answers workers, ends leases, and keeps limits.
    pub fn look_after_inboxes(&mut self, out: &mut Vec<Effect>, state: &State, now: Now) {
        for idle in self.workers.take_due(now.mono_us) {
            if finishes(&idle.change) {
                self.propose_change(idle.asker, idle.change, idle.worker);
            } else {
                answer_without_image(out, &idle);
            }
        }
        self.workers.roster.on_tick(now.mono_us);
        self.activity.on_tick(state, self.log_ms);
        self.trim(state, now);
        self.workers.forget_promises(self.log_ms);
        self.workers.counts().into_keys().for_each(|inbox| self.serve(out, state, inbox));
        for record in self.tidying.on_tick(state, (now.mono_us, self.log_ms)) {
            self.propose(None, record);
        }
    }

    /// A record was applied while this node leads.
    pub fn on_inboxes_changed(
        &mut self,
        out: &mut Vec<Effect>,
        state: &State,
        (record, outcome): (&RecordBody, &Outcome),
        now: Now,
    ) {
        self.activity.on_record(state, record, outcome);
        if let (RecordBody::ChangeHistory(change), Outcome::History(changed, ..)) = (record, outcome)
            && let HistoryAction::Trim { bytes } = change.body
        {
            self.trimming.on_trimmed(bytes, changed.is_unfinished.then_some(changed.images * BLOCK_BYTES as u64));
            if changed.is_unfinished {
                self.trim(state, now);
            }
        }
        let mut inboxes = outcome.accepted().unwrap_or_default();
        if let RecordBody::ChangeInbox(InboxChange { inbox, body, .. }, _) = record {
            inboxes = std::slice::from_ref(inbox);
            if let InboxAction::Lease { lease, .. } = body {
                self.workers.on_leased(*inbox, *lease);
            } else if matches!(body, InboxAction::Tidy { .. }) {
                self.tidying.on_tidied(state, *inbox, now.mono_us);
            }
        }
        if let (RecordBody::ChangeHistory(change), Outcome::History(..)) = (record, outcome)
            && matches!(change.body, HistoryAction::Undo { .. })
        {
            inboxes = std::slice::from_ref(&change.inbox);
        }
        for &inbox in inboxes {
            self.serve(out, state, inbox);
            if let Some(record) = self.tidying.look_at(state, inbox, (now.mono_us, self.log_ms)) {
                self.propose(None, record);
            }
        }
    }

    /// A node says that receivers are connected to it.
    pub fn on_receiving(&mut self, state: &State, inboxes: &[InboxId], now: Now) {
        self.tidying.on_receiving(state, inboxes, now.mono_us);
    }

    /// How many workers of each pool wait for an image, or pause between two batches.
    pub fn idle_workers(&self) -> BTreeMap<InboxId, u64> {
        let mut counts = self.workers.counts();
        self.activity.resting().for_each(|inbox| *counts.entry(inbox).or_default() += 1);
        counts
    }

    fn trim(&mut self, state: &State, now: Now) {
        if let Some(record) = self.trimming.look(state, now.mono_us, self.log_ms) {
            self.propose(None, record);
        }
    }

    fn serve(&mut self, out: &mut Vec<Effect>, state: &State, inbox: InboxId) {
        while let Some(idle) = self.workers.take_served(state, inbox, self.log_ms) {
            if idle.worker.is_none() || finishes(&idle.change) {
                self.propose_change(idle.asker, idle.change, idle.worker);
            } else {
                self.workers.call(inbox);
                answer_without_image(out, &idle);
            }
        }
    }

    fn propose_change(&mut self, asker: Asker, change: InboxChange, worker: Option<Box<WorkerFacts>>) {
        if let InboxAction::Lease { lease, .. } = change.body {
            self.workers.promise(change.inbox, lease, self.log_ms);
        }
        self.propose(Some(asker), RecordBody::ChangeInbox(change, worker));
    }
}

fn answer_without_image(out: &mut Vec<Effect>, idle: &Idle) {
    let nothing = InboxChanged { inbox: idle.change.inbox, ..InboxChanged::default() };
    answer(out, idle.asker, LeaderAnswer::InboxChanged(nothing));
}

/// Takes these places out of those that an action finishes. Returns whether it still does anything.
fn spare(action: &mut InboxAction, contradicted: &[Witness]) -> bool {
    let is_other = |place: &InboxSeq| contradicted.iter().any(|witness| witness.place == *place);
    match action {
        InboxAction::Done { places } | InboxAction::Discard { places, .. } => {
            places.retain(|place| !is_other(place));
            !places.is_empty()
        }
        InboxAction::Lease { done, .. } if is_other(done) => {
            *done = InboxSeq(0);
            true
        }
        _ => true,
    }
}

/// Whether a request for a lease also finishes an image.
fn finishes(change: &InboxChange) -> bool {
    matches!(change.body, InboxAction::Lease { done, .. } if done.0 > 0)
}
