//! Admits requests about pools, leases and the rules of inboxes, and serves the workers that wait.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::activity::ActivityPage;
use proto::history::HistoryAction;
use proto::ids::{InboxId, InboxSeq, NodeId};
use proto::limits::BLOCK_BYTES;
use proto::peer::{Intent, Lane, LeaderReply, PeerMessage};
use proto::pools::{InboxAction, InboxChange, InboxChanged};
use proto::record::{Ready, RecordBody};
use proto::refusal::Refusal;
use proto::remedies;
use proto::rules::LEASE_MS_MIN;
use proto::standbys::{STANDBYS_MAX, StandbyReceiver, Standbys};
use proto::timelines::ImageProof;
use proto::workers::WorkerInfo;

use super::admission::{Admitter, Proposer};
use super::answers::{answer, refuse};
use super::rules::TEXT_OF_RESTORED;
use crate::group::consensus::group_address;
use crate::group::leader::idle_workers::IdleWorker;
use crate::group::state::{ApplyOutcome, State};
use crate::io::events::{Effect, Now};
use crate::io::limits::{DONE_WAIT, IDLE_WORKER_TTL};
use crate::io::mutant::Mutant;
use crate::io::replies::{Rejection, ReplyTo};

impl Admitter<'_> {
    /// Proposes a change of an inbox, unless it would change nothing. A lease request may wait for an image.
    pub(super) fn change_inbox(
        &mut self,
        asker: ReplyTo,
        mut change: InboxChange,
        mut worker: Option<Box<WorkerInfo>>,
    ) {
        let state = self.state;
        let inbox = change.inbox;
        let log_time = self.proposer.log_time;
        let node = asker.core.node;
        let is_ordered = state.inboxes().order_of(inbox).is_some();
        if let Some(worker) = &mut worker {
            worker.keys.clear();
            worker.session = if is_ordered { worker.session } else { 0 };
            let has_choice = matches!(change.body, InboxAction::Lease { .. })
                && self.proposer.workers.roster.has_other_elsewhere(inbox, worker, node);
            worker.near = if has_choice { node } else { NodeId(0) };
        }
        let mut proofs = worker.as_mut().map(|worker| std::mem::take(&mut worker.proofs)).unwrap_or_default();
        proofs.retain(|proof| state.contradicts(inbox, *proof));
        if !proofs.is_empty() && !exclude_places(&mut change.body, &proofs) {
            // This leader may be deposed, and not know the images yet. So the answer waits for a record.
            change.body = InboxAction::Done { places: vec![InboxSeq(0)] };
        }
        // An inbox's id is the index of its record. A deposed leader may lack that, so only the log can refuse it.
        if inbox.0 > state.applied().0 && !matches!(change.body, InboxAction::EnforceLimits { .. }) {
            return self.proposer.propose_change(asker, change, worker);
        }
        if let Some(Rejection { refusal, text }) = state.why_cannot_change_inbox(&change) {
            return refuse(self.out, asker, refusal, &text);
        }
        if matches!(change.body, InboxAction::Lease { place: InboxSeq(0), .. }) {
            self.proposer.activity.on_lease_request(inbox, worker.as_deref());
        }
        let workers = &self.proposer.workers;
        if let Some(worker) = &mut worker {
            worker.retries = workers.roster.retries_for(inbox, worker);
        }
        let has_image = match change.body {
            _ if !is_ordered => workers.has_image(state, inbox, log_time, worker.as_deref()),
            InboxAction::Lease { place: InboxSeq(0), done, .. } => {
                let worker = worker.get_or_insert_default();
                let assigner = &mut self.proposer.workers.keys;
                assigner.on_request(state, inbox, worker, log_time);
                worker.keys = assigner.keys_for(state, inbox, worker, done, log_time);
                !worker.keys.is_empty()
            }
            _ => false,
        };
        if let Some(worker) = &mut worker {
            self.note_worker(&change, worker, node, has_image);
            if worker.batch > 1 && !is_ordered && matches!(change.body, InboxAction::Lease { .. }) {
                worker.batch = self.proposer.workers.share_of(state, inbox, log_time, worker);
            }
        }
        let nothing = InboxChanged { inbox, ..InboxChanged::default() };
        let known = match change.body {
            InboxAction::EnforceLimits { .. } => {
                return refuse(self.out, asker, Refusal::BadRequest, "only the leader tidies");
            }
            // Answering "no image" would hide the image that the first request is about to get.
            InboxAction::Lease { lease, .. } if self.proposer.workers.is_proposed(inbox, lease) => None,
            InboxAction::Lease { lease, .. }
                if state.leases().knows(inbox, lease) || state.leases().has_lapsed(inbox, lease) =>
            {
                None
            }
            InboxAction::Lease { done, place, wait_ms, .. }
                if state.leases().is_dispatched((inbox, done)) && (place.0 > 0 || wait_ms == 0) =>
            {
                None
            }
            InboxAction::Lease { place, .. } if place.0 > 0 => {
                if state.inboxes().is_waiting(inbox, place) {
                    None
                } else {
                    Some(nothing)
                }
            }
            // This may be a called worker that asks again, so it is not queued again.
            InboxAction::Lease { lease, .. }
                if has_image && worker.is_some() && !self.proposer.workers.has(inbox, lease) =>
            {
                None
            }
            InboxAction::Lease { lease, done, wait_ms: wait_ms @ 1.., .. } => {
                // In a busy pool the next image comes in a moment, and one record then carries both `Done` and lease.
                let wait = if state.leases().is_dispatched((inbox, done)) {
                    DONE_WAIT
                } else {
                    Duration::from_millis(wait_ms.into())
                };
                let heard_at = self.now.mono;
                let idle = IdleWorker { asker, change, worker, lease, deadline: heard_at + wait, heard_at };
                if !self.proposer.workers.add(idle) {
                    return refuse(self.out, asker, Refusal::Busy, "too many workers wait for images; try again");
                }
                return self.proposer.serve_idle_workers(self.out, state, inbox);
            }
            InboxAction::Lease { .. } if has_image => None,
            InboxAction::Lease { .. } => Some(nothing),
            InboxAction::Renew { lease, lease_ms } => {
                let wanted_ms = if lease_ms == 0 { state.inboxes().rules_of(inbox).lease_ms() } else { lease_ms };
                // Renewing a fresh lease proposes nothing, so a worker cannot fill the log with renewals.
                let held = state.leases().held_by(inbox, lease, worker.as_ref().map_or(0, |worker| worker.batch));
                let left_ms = held.map(|out| out.until_ms.saturating_sub(log_time.as_millis())).min();
                match left_ms {
                    Some(left_ms) if left_ms + LEASE_MS_MIN / 10 < wanted_ms => None,
                    _ => Some(InboxChanged { lease_ms: left_ms.unwrap_or(0), is_over: left_ms.is_none(), ..nothing }),
                }
            }
            // Not answered from the state: this leader may be deposed, and not know the lease yet.
            InboxAction::Done { .. }
            | InboxAction::GiveBack { .. }
            | InboxAction::Configure { .. }
            | InboxAction::Retry { .. }
            | InboxAction::Discard { .. } => None,
        };
        match known {
            Some(changed) => answer(self.out, asker, LeaderReply::InboxChanged(changed)),
            None => self.proposer.propose_change(asker, change, worker),
        }
    }

    /// Handles a retransmitted request, which never begins a lease. The worker may already have been told "no image" by
    /// this leader or a former one. Then nobody would learn of the lease, and its image would lose an attempt.
    pub(super) fn repeat_inbox_change(&mut self, asker: ReplyTo, change: InboxChange, worker: Option<Box<WorkerInfo>>) {
        let InboxAction::Lease { lease, .. } = change.body else { return self.change_inbox(asker, change, worker) };
        let inbox = change.inbox;
        if self.state.leases().deadline_of(inbox, lease).is_some() || Mutant::RepeatLeases.is_planted() {
            self.change_inbox(asker, change, worker);
        } else if self.proposer.workers.keep_waiting(inbox, lease, asker, self.now.mono) {
            self.proposer.activity.on_lease_request(inbox, worker.as_deref());
            if let Some(worker) = &worker {
                self.note_worker(&change, worker, asker.core.node, false);
            }
            if self.state.inboxes().order_of(inbox).is_some() {
                self.proposer.workers.keys.on_request(
                    self.state,
                    inbox,
                    &worker.unwrap_or_default(),
                    self.proposer.log_time,
                );
            }
        } else if !self.proposer.workers.is_proposed(inbox, lease) {
            refuse(self.out, asker, Refusal::NoLeader, "the leader does not know this request; ask again");
        }
    }

    /// Answers with one pool and its workers, or without a name, with a page of pools.
    pub(super) fn answer_activity(&mut self, asker: ReplyTo, name: &str, first: InboxId) {
        let state = self.state;
        let activity = &self.proposer.activity;
        let page = match state.inboxes().id_of(name) {
            _ if name.is_empty() => activity.page_from(state, first),
            Some(inbox) if state.inboxes().is_pool(inbox) => {
                ActivityPage { pools: vec![activity.pool_activity(state, inbox)], next: InboxId(0) }
            }
            Some(_) => return refuse(self.out, asker, Refusal::BadRequest, &remedies::not_a_pool(name)),
            None => return refuse(self.out, asker, Refusal::UnknownReceiver, &state.no_inbox_text(name)),
        };
        answer(self.out, asker, LeaderReply::Activity(page));
    }

    /// Notes a worker in the roster until its next expected request: an idle worker asks again soon, and a busy one
    /// renews after a quarter of its lease.
    fn note_worker(&mut self, change: &InboxChange, worker: &WorkerInfo, node: NodeId, has_image: bool) {
        let is_busy = match change.body {
            // Such a request is made while a job is running.
            _ if worker.is_waiting => true,
            InboxAction::GiveBack { .. } => worker.batch > 0,
            InboxAction::Lease { .. } => has_image,
            InboxAction::Renew { .. } => true,
            _ => false,
        };
        let busy = if is_busy {
            Duration::from_millis(self.state.inboxes().rules_of(change.inbox).lease_ms()) / 4
        } else {
            Duration::ZERO
        };
        self.proposer.workers.roster.note_worker(change.inbox, worker, node, self.now.mono + busy + IDLE_WORKER_TTL);
    }

    /// Why a result is refused, if its input is not the image that the worker was given.
    pub(super) fn why_input_is_refused(&self, intent: &Intent) -> Option<Rejection> {
        let input = intent.input.as_ref()?;
        if self.state.inboxes().name_of(input.inbox) != Some(&input.name) {
            return Some(Rejection::new(
                Refusal::NotWaiting,
                format!("{:?} is not the pool that had the input any more", input.name),
            ));
        }
        let proof = ImageProof { place: input.place, digest: intent.proof };
        if intent.proof != 0 && self.state.contradicts(input.inbox, proof) {
            return Some(Rejection::new(Refusal::NotWaiting, TEXT_OF_RESTORED));
        }
        None
    }

    /// Answers `LeaderRequest::StandBy`.
    pub(super) fn stand_by(&mut self, asker: ReplyTo, standby: Option<StandbyReceiver>) {
        let state = self.state;
        let lines = &mut self.proposer.standbys;
        let Some(standby) = standby else {
            return answer(self.out, asker, LeaderReply::Standbys(lines.list(state)));
        };
        let inbox = match state.inboxes().id_of(&standby.name) {
            None => return refuse(self.out, asker, Refusal::UnknownReceiver, &state.no_inbox_text(&standby.name)),
            Some(pool) if state.inboxes().is_pool(pool) => {
                return refuse(self.out, asker, Refusal::BadRequest, &remedies::is_a_pool(&standby.name));
            }
            Some(inbox) => inbox,
        };
        if let Some(home) = state.ring().home(&standby.name) {
            let message = PeerMessage::ReceiverQuery { inbox };
            self.out.push(Effect::Send { to: group_address(home.node), lane: Lane::Control, message, body: None });
        }
        match lines.on_request(inbox, standby, self.now.mono) {
            Some(has_turn) => {
                answer(self.out, asker, LeaderReply::Standbys(Standbys { has_turn, waiting: Vec::new() }))
            }
            None => {
                let text =
                    format!("{STANDBYS_MAX} receivers stand by already, and the cluster takes no more: end some");
                refuse(self.out, asker, Refusal::Busy, &text);
            }
        }
    }
}

impl Proposer {
    /// Serves and answers idle workers, expires leases, and enforces limits. Call it on every tick.
    pub fn tick_inboxes(&mut self, out: &mut Vec<Effect>, state: &State, now: Now) {
        for idle in self.workers.take_due(now.mono) {
            if finishes(&idle.change) {
                self.propose_change(idle.asker, idle.change, idle.worker);
            } else {
                answer_without_image(out, &idle);
            }
        }
        self.workers.roster.on_tick(now.mono);
        self.workers.keys.on_tick(state, self.log_time);
        self.standbys.on_tick(now.mono);
        self.activity.on_tick(state, self.log_time);
        self.trim(state, now);
        self.workers.forget_promises(self.log_time);
        for inbox in self.workers.counts().into_keys() {
            self.serve_idle_workers(out, state, inbox);
        }
        for record in self.expiry.on_tick(state, now.mono, self.log_time) {
            self.propose(None, record);
        }
    }

    /// A record was applied while this node leads.
    pub fn on_inboxes_changed(
        &mut self,
        out: &mut Vec<Effect>,
        state: &State,
        record: &RecordBody,
        outcome: &ApplyOutcome,
        now: Now,
    ) {
        self.activity.on_record(state, record, outcome);
        if let (RecordBody::ChangeHistory(change), ApplyOutcome::History(changed, ..)) = (record, outcome)
            && let HistoryAction::Trim { bytes } = change.body
        {
            if changed.is_unfinished {
                self.trimmer.on_trimmed(changed.images * BLOCK_BYTES as u64);
                self.trim(state, now);
            } else {
                self.trimmer.on_trimmed(bytes);
            }
        }
        let mut inboxes = outcome.accepted().unwrap_or_default();
        if let RecordBody::ChangeInbox(InboxChange { inbox, body, .. }, _) = record {
            inboxes = std::slice::from_ref(inbox);
            if let InboxAction::Lease { lease, .. } = body {
                self.workers.on_leased(*inbox, *lease);
            } else if matches!(body, InboxAction::EnforceLimits { .. }) {
                self.expiry.on_expired(state, *inbox, now.mono);
            }
        }
        if let (RecordBody::ChangeHistory(change), ApplyOutcome::History(..)) = (record, outcome)
            && matches!(change.body, HistoryAction::Undo { .. })
        {
            inboxes = std::slice::from_ref(&change.inbox);
        }
        // A result may have freed a key for another worker.
        if let RecordBody::Ready(Ready { input: Some((pool, _)), .. }) = *record
            && state.inboxes().order_of(pool).is_some()
        {
            self.serve_idle_workers(out, state, pool);
        }
        for &inbox in inboxes {
            self.serve_idle_workers(out, state, inbox);
            if let Some(record) = self.expiry.record_for(state, inbox, now.mono, self.log_time) {
                self.propose(None, record);
            }
        }
    }

    /// A node says that receivers are connected to it.
    pub fn on_receiving(&mut self, state: &State, inboxes: &[InboxId], now: Now) {
        self.expiry.on_receiving(state, inboxes, now.mono);
    }

    /// An inbox's home says whether that has a receiver.
    pub fn on_receiver_report(&mut self, inbox: InboxId, home: NodeId, connection: u64, now: Now) {
        self.standbys.on_report(inbox, home, connection, now.mono);
    }

    /// How many workers of each pool wait for an image, or pause between two batches.
    pub fn idle_workers(&self) -> BTreeMap<InboxId, u64> {
        let mut counts = self.workers.counts();
        for inbox in self.activity.resting() {
            *counts.entry(inbox).or_default() += 1;
        }
        counts
    }

    fn trim(&mut self, state: &State, now: Now) {
        if let Some(record) = self.trimmer.due_record(state, now.mono, self.log_time) {
            self.propose(None, record);
        }
    }

    fn serve_idle_workers(&mut self, out: &mut Vec<Effect>, state: &State, inbox: InboxId) {
        while let Some(idle) = self.workers.take_served(state, inbox, self.log_time) {
            if idle.worker.is_none() || finishes(&idle.change) {
                self.propose_change(idle.asker, idle.change, idle.worker);
            } else {
                self.workers.call(inbox);
                answer_without_image(out, &idle);
            }
        }
    }

    fn propose_change(&mut self, asker: ReplyTo, change: InboxChange, worker: Option<Box<WorkerInfo>>) {
        if let InboxAction::Lease { lease, .. } = change.body {
            self.workers.promise(change.inbox, lease, self.log_time);
        }
        self.propose(Some(asker), RecordBody::ChangeInbox(change, worker));
    }
}

fn answer_without_image(out: &mut Vec<Effect>, idle: &IdleWorker) {
    let nothing = InboxChanged { inbox: idle.change.inbox, ..InboxChanged::default() };
    answer(out, idle.asker, LeaderReply::InboxChanged(nothing));
}

/// Removes the contradicted places from those that an action finishes. Returns whether the action still does anything.
fn exclude_places(action: &mut InboxAction, contradicted: &[ImageProof]) -> bool {
    let is_other = |place: &InboxSeq| contradicted.iter().any(|proof| proof.place == *place);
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
