//! Decides what a worker leases, renews, gives back and finishes.
//!
//! ```text
//! shared:  ahead --> taken: the function has it --> taken and deferred, until its end is committed
//! alone:   the function has it --> ended at once, or by the next lease
//! ```
//!
//! Losing a shared lease costs no attempt. Any other image runs with nothing ahead or deferred, so only its own crash
//! can cost it one.

// The modules for Python and TypeScript pace themselves in a similar way. Under faults,
// tests/sim/src/users/pipeline/ledger.rs judges this session's requests.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use proto::ids::{Fingerprint, InboxSeq};
use proto::key_order::order_key_hash;
use proto::lease_batches::{LEASE_BATCH_BYTES_MAX, LEASE_BATCH_IMAGES_MAX};
use proto::limits::CHUNK_BYTES_MAX;
use proto::pools::{GiveBackKind, InboxAction};
use proto::refusal::Refusal;
use proto::time::Timestamp;

use super::job::{Ending, Job, LeaseGrant, PoolId, jobs_of, span_of};
use super::key_order::KeyProgress;
use super::lease_proofs::LeaseProofs;
use super::mutant::WorkerMutant;
use super::prefetch::{Batching, PrefetchSizer, batch_of};
use super::status::WorkerStatus;
use crate::error::SendError;
use crate::limits::{
    BATCH_POLL_INTERVAL, DEFERRED_BYTES_MAX, DEFERRED_JOBS_MAX, DONE_DELAY, HUNG_GRACE, LEASE_WAIT, PREFETCH_BYTES_MAX,
    PREFETCH_HOLD_MAX, RENEWAL_POLL_INTERVAL, WORKER_PAUSE,
};
use crate::working::actions::{
    Commit, Goal, JobActivity, JobEnd, PoolRequest, PrefetchAction, RequestPurpose, Signals, WorkerAction,
};

/// A lease is renewed early enough to find another node if this one is silent.
const RENEWALS_PER_LEASE: u32 = 4;

/// One worker. Its program, its prefetcher and its renewer poll it; each completes a step before it polls again.
#[derive(Debug, Default)]
pub struct WorkerSession {
    /// Distinguishes the workers that share a `WorkerStatus`.
    id: u64,
    pool_name: String,
    pool: PoolId,
    attempt_time: Duration,
    status: Arc<WorkerStatus>,
    sizer: PrefetchSizer,
    proofs: LeaseProofs,
    keys: KeyProgress,
    /// Leases that are out of turn, or whose jobs a stop has left unconfirmed. The renewer gives them back.
    abandoned: Vec<u64>,
    progress: GoalProgress,
    leases_drawn: u64,
    /// Kept until it gets an image, so a repeated request takes no second one.
    next_lease: Option<u64>,
    lease_time: Duration,
    attempt: Option<CurrentAttempt>,
    /// An image that was leased alone and is done. The next lease request finishes it.
    // That saves a second commit for each image.
    done_alone: Option<InboxSeq>,
    ahead: VecDeque<Prefetched>,
    taken: Vec<u64>,
    /// The prefetched bytes of the taken jobs.
    fetched: BTreeMap<InboxSeq, Vec<u8>>,
    deferred: VecDeque<DeferredEnd>,
    /// Leases that the renewer is giving back. `settle` gives them back too, since a process does not wait for the
    /// renewer.
    returning: Vec<u64>,
    /// All shared leases were granted or renewed since this time.
    renewed: Timestamp,
    /// How many images should be leased ahead.
    wanted: u32,
    /// When more may be leased ahead. `None` if the pool had fewer images than were asked for.
    asks_from: Option<Timestamp>,
    is_asking: bool,
    /// The earliest time for the next commit; postponed after a failure.
    commits_from: Timestamp,
    /// None while the program waits for images.
    busy_since: Option<Timestamp>,
    mutant: Option<WorkerMutant>,
}

/// The progress towards a goal.
#[derive(Debug, Default)]
struct GoalProgress {
    goal: Goal,
    began: Timestamp,
    jobs: Vec<Job>,
    gathers_since: Option<Timestamp>,
    /// The time spent waiting for a batch to fill; `None` until more was asked for.
    idle: Option<Duration>,
    /// `jobs` came straight from a request.
    has_lease: bool,
    has_asked: bool,
    is_over: bool,
    /// A request or job was given up, so a stopping worker does not wait out the outage again.
    is_stuck: bool,
}

/// The present job, or batch of jobs.
#[derive(Debug)]
struct CurrentAttempt {
    lease: u64,
    /// See `WorkerInfo::batch`.
    batch: u32,
    place: InboxSeq,
    number: u32,
    activity: JobActivity,
    since: Timestamp,
    /// None once the lease is over.
    renew_at: Option<Timestamp>,
    knows_rules: bool,
    is_given_up: bool,
}

#[derive(Debug)]
struct Prefetched {
    job: Job,
    /// It has its bytes, or the program must read them.
    is_ready: bool,
    bytes: Option<Vec<u8>>,
}

#[derive(Debug)]
struct DeferredEnd {
    lease: u64,
    place: InboxSeq,
    /// The hash of its key, in an ordered pool.
    key: Option<u64>,
    result_bytes: Option<u64>,
    /// For a job without a result: when it was done. `None` once the cluster knows.
    done_since: Option<Timestamp>,
    /// A `Done` was sent for it. An older one with its place was for an earlier lease.
    is_reported: bool,
}

impl WorkerSession {
    /// `seed` must be random, since the ids of its leases follow from it.
    pub fn new(pool_name: &str, pool: PoolId, status: Arc<WorkerStatus>, seed: u64) -> WorkerSession {
        WorkerSession { id: seed, pool_name: pool_name.to_owned(), pool, status, ..WorkerSession::default() }
    }

    /// For the simulator: from now on the session makes this mistake.
    pub fn plant(&mut self, mutant: Option<WorkerMutant>) {
        self.mutant = mutant;
    }

    /// The worker's name and failure streak, to share or replace.
    pub(crate) fn status(&mut self) -> &mut Arc<WorkerStatus> {
        &mut self.status
    }

    /// See `Worker::with_prefetch`.
    pub fn limit_prefetch(&mut self, images: u32) {
        self.sizer.images_max = images.min(LEASE_BATCH_IMAGES_MAX);
    }

    /// The pool lets an attempt last this long.
    pub fn on_attempt_time(&mut self, time: Duration) {
        self.attempt_time = time;
    }

    /// The program begins to wait.
    pub fn pursue(&mut self, now: Timestamp, goal: Goal) {
        self.progress = GoalProgress { goal, began: now, ..GoalProgress::default() };
        if let Goal::JobAhead(_) | Goal::Call(_) = goal {
            self.fetched.clear();
            self.taken = self.deferred.iter().map(|deferred| deferred.lease).collect();
        }
    }

    /// The program's next step.
    pub fn poll(&mut self, now: Timestamp, signals: Signals) -> WorkerAction {
        let has_lease = take(&mut self.progress.has_lease);
        let action = match self.progress.goal {
            Goal::Take(..) if has_lease => Some(WorkerAction::Return(take(&mut self.progress.jobs))),
            _ if has_lease => Some(WorkerAction::Admit(take(&mut self.progress.jobs))),
            Goal::Take(..) if signals.is_stopped && self.progress.has_asked => None,
            Goal::Take(count, timeout) => self.lease(now, batch_of(count.unwrap_or(self.sizer.stored())), timeout),
            Goal::JobAhead(timeout) => self.supply(now, Batching::of(1).until_idle(timeout), signals),
            Goal::Call(batching) => self.supply(now, batching, signals),
            Goal::Space => self.confirm(DEFERRED_JOBS_MAX, signals),
            Goal::Drain => self.confirm(0, signals),
            Goal::Settle => self.finish_alone().or_else(|| self.settle(signals)),
        };
        action.unwrap_or(WorkerAction::Return(Vec::new()))
    }

    /// The prefetcher's next step. Whatever fails there is done again by the program, which meets the error then.
    pub fn poll_prefetcher(&mut self, now: Timestamp) -> PrefetchAction {
        let mut done = self.deferred.iter().filter_map(|deferred| deferred.done_since);
        let delay = if 2 * done.clone().count() >= DEFERRED_JOBS_MAX { Duration::ZERO } else { DONE_DELAY };
        let commit_at = done.next().map_or(now + LEASE_WAIT, |since| self.commits_from.max(since + delay));
        if commit_at <= now {
            return PrefetchAction::Ask(self.commit(RequestPurpose::Commit));
        }
        let images = self.unfetched();
        if !images.is_empty() {
            return PrefetchAction::Fetch(images);
        }
        let ask_at = self.asks_at().unwrap_or(commit_at);
        if ask_at > now {
            return PrefetchAction::Wait(ask_at.min(commit_at) - now);
        }
        self.is_asking = true;
        let action = lease_action(self.draw_lease(), None, 0);
        PrefetchAction::Ask(self.request(RequestPurpose::LeaseAhead, action, self.wanted))
    }

    /// What the renewer sends in order, up to a request that fails. It polls again after `RENEWAL_POLL_INTERVAL`.
    pub fn poll_renewer(&mut self, now: Timestamp) -> Vec<PoolRequest> {
        let mut requests = self.give_up_if_hung(now);
        let is_too_many = self.ahead.len() > 4 * self.wanted as usize;
        let holds_too_long = self.busy_since.is_some_and(|since| is_too_many || now >= since + PREFETCH_HOLD_MAX);
        self.returning = if holds_too_long { self.take_ahead() } else { Vec::new() };
        self.returning.append(&mut self.abandoned);
        requests.extend(self.give_back_shared(RequestPurpose::Keep, &self.returning, GiveBackKind::Untouched));
        if let Some(CurrentAttempt { lease, batch, activity, renew_at: Some(renew_at), .. }) = self.attempt
            && renew_at <= now
            && self.mutant != Some(WorkerMutant::NoRenewal)
        {
            let mut request =
                self.request(RequestPurpose::Renew(lease), InboxAction::Renew { lease, lease_ms: 0 }, batch);
            request.worker.is_waiting = activity != JobActivity::Working;
            requests.push(request);
        }
        let shared = Vec::from_iter(self.taken.iter().copied().chain(self.ahead.iter().map(|ahead| ahead.job.lease)));
        if shared.is_empty() || now >= self.renewed + self.lease_time / RENEWALS_PER_LEASE {
            self.renewed = now;
            requests.extend(
                self.for_runs(RequestPurpose::Keep, &shared, |lease| InboxAction::Renew { lease, lease_ms: 0 }),
            );
        }
        requests
    }

    /// `None` if the request has failed or was given up.
    pub fn on_answer(&mut self, now: Timestamp, request: &PoolRequest, answer: Option<LeaseGrant>) {
        if answer.is_some() {
            self.proofs.forget(&request.worker.proofs);
        }
        if request.purpose == RequestPurpose::JobEnd {
            self.attempt = None;
        }
        match (request.purpose, answer) {
            (RequestPurpose::Lease { is_last }, Some(taken)) => {
                self.on_leased(now, taken, request.worker.batch, is_last)
            }
            (RequestPurpose::Lease { .. }, None) => self.progress.is_over = true,
            (RequestPurpose::LeaseAhead, answer) => {
                self.is_asking = false;
                let jobs = self.note(answer.unwrap_or_default());
                self.add_ahead(now, jobs, request.worker.batch);
            }
            (RequestPurpose::Renew(lease), answer) => self.on_renewed(now, lease, answer),
            (RequestPurpose::Keep, Some(taken)) => _ = self.note(taken),
            (RequestPurpose::Keep, None) => self.renewed = Timestamp::ZERO,
            (RequestPurpose::Commit, None) if self.mutant == Some(WorkerMutant::OutageCommits) => {
                self.on_committed(request)
            }
            (RequestPurpose::Commit, None) => self.commits_from = now + WORKER_PAUSE,
            (RequestPurpose::JobEnd | RequestPurpose::Settle, None) => self.progress.is_stuck = true,
            (RequestPurpose::JobEnd | RequestPurpose::Settle | RequestPurpose::Commit, Some(_)) => {
                self.on_committed(request)
            }
        }
    }

    /// The prefetcher has tried to read these images, and `found` some.
    pub fn on_fetched(&mut self, images: &[(InboxSeq, Fingerprint)], mut found: BTreeMap<InboxSeq, Vec<u8>>) {
        for ahead in &mut self.ahead {
            if images.contains(&(ahead.job.head.seq, ahead.job.head.fingerprint)) {
                ahead.is_ready = true;
                ahead.bytes = found.remove(&ahead.job.head.seq);
            }
        }
    }

    /// Call this before reading each job of a batch. If it is true, leave the job out: an earlier image of its key has
    /// failed since the batch was gathered, or could not be read. The renewer gives it back.
    pub fn skips(&mut self, job: &Job) -> bool {
        let is_skipped = !self.keys.is_unbroken(job) && self.mutant != Some(WorkerMutant::RunsOutOfTurn);
        if is_skipped {
            self.abandon(job.lease);
            self.fetched.remove(&job.head.seq);
            self.attempt.take_if(|attempt| attempt.lease == job.lease);
        }
        is_skipped
    }

    /// A job's bytes, if the prefetcher has fetched them.
    pub fn take_bytes(&mut self, job: &Job) -> Option<Vec<u8>> {
        self.fetched.remove(&job.head.seq)
    }

    /// Starts the attempt, or returns the requests that give the jobs back. Shared jobs always start.
    pub fn on_admission(&mut self, now: Timestamp, jobs: &[Job], is_admitted: bool) -> Vec<PoolRequest> {
        if jobs[0].expiry_costs_no_attempt {
            // If a call with several jobs hangs, none loses an attempt.
            self.hold(now, &jobs[0], u32::from(jobs.len() > 1));
        } else if is_admitted {
            self.sizer.on_called(now, 1);
            self.on_activity(now, JobActivity::Working);
        } else {
            return self.on_end(now, &jobs[0], JobEnd::Untouched);
        }
        Vec::new()
    }

    /// `Working` starts the attempt's time anew.
    pub fn on_activity(&mut self, now: Timestamp, activity: JobActivity) {
        if let Some(attempt) = &mut self.attempt {
            attempt.activity = activity;
            attempt.since = now;
        }
    }

    /// Whether a suspect image of another worker should wait for this one.
    pub fn is_busy(&self) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.activity != JobActivity::Ending && !attempt.is_given_up)
            && self.mutant != Some(WorkerMutant::SuspectInCompany)
    }

    /// The time for an attempt, if the job has used it up.
    pub fn overtime(&self, now: Timestamp) -> Option<Duration> {
        let attempt = self.attempt.as_ref()?;
        let is_timed = attempt.knows_rules && attempt.activity == JobActivity::Working;
        if is_timed && now >= attempt.since + self.attempt_time { Some(self.attempt_time) } else { None }
    }

    /// The function has returned. True if the job's result may be sent while the next job runs.
    pub fn on_returned(&mut self, now: Timestamp, job: &Job) -> bool {
        self.sizer.on_returned(now);
        self.on_activity(now, JobActivity::Ending);
        job.expiry_costs_no_attempt && job.read_failure.is_none()
    }

    /// Whether `Goal::Drain` must come before this job is committed. Results and `Done`s travel apart, so one could
    /// overtake an earlier image of its key, and would not count.
    pub fn must_drain(&self, job: &Job, commit: Commit) -> bool {
        let Some(key) = job.order_key().map(order_key_hash) else { return false };
        self.deferred.iter().filter(|deferred| deferred.key == Some(key)).any(|deferred| match deferred.result_bytes {
            Some(_) => commit != Commit::Result,
            None => commit != Commit::Done && deferred.done_since.is_some(),
        })
    }

    /// The job's result was not needed, so the worker may have lost its key.
    pub fn on_superseded(&mut self, job: &Job) {
        self.keys.forget(job);
    }

    /// The job is done, or its result is under way. `WorkerAction::Confirm` follows, unless the image was leased alone.
    pub fn defer(&mut self, now: Timestamp, job: &Job, result_bytes: Option<u64>) {
        if result_bytes.is_none() {
            self.status.on_finished();
        }
        if job.expiry_costs_no_attempt {
            self.attempt = None;
            let is_done = result_bytes.is_none() || self.mutant == Some(WorkerMutant::DoneBeforeResult);
            let done_since = if is_done { Some(now) } else { None };
            let key = job.order_key().map(order_key_hash);
            self.deferred.push_back(DeferredEnd {
                lease: job.lease,
                place: job.head.seq,
                key,
                result_bytes,
                done_since,
                is_reported: false,
            });
        } else {
            assert_eq!(result_bytes, None, "the next lease would finish the image before its result is accepted");
            self.done_alone = Some(job.head.seq);
        }
    }

    /// How the oldest deferred job has ended. `None`: send its result again, and call `on_end`.
    pub fn on_confirmed(&mut self, error: Option<&SendError>, is_stopped: bool) -> Option<Ending> {
        let deferred = self.deferred.pop_front().expect("`WorkerAction::Confirm` was about it");
        let must_wait =
            matches!(error, Some(SendError::Unconfirmed { .. } | SendError::Refused { refusal: Refusal::NoSpace, .. }));
        if deferred.done_since.is_some() || is_stopped && (must_wait || error.is_some() && self.progress.is_stuck) {
            self.abandon(deferred.lease);
            return Some(Ending::Superseded);
        }
        if error.is_some() {
            self.sizer.on_failed();
            return None;
        }
        if deferred.result_bytes.is_some() {
            self.status.on_finished();
        }
        self.taken.retain(|lease| *lease != deferred.lease);
        Some(Ending::Done)
    }

    /// After an error: the next `Goal::Settle` gives the deferred jobs back.
    pub(crate) fn abandon_deferred(&mut self) {
        self.deferred.clear();
    }

    /// Returns what the cluster must be told.
    pub fn on_end(&mut self, now: Timestamp, job: &Job, end: JobEnd) -> Vec<PoolRequest> {
        self.on_activity(now, JobActivity::Ending);
        if let JobEnd::Done | JobEnd::Sent = end {
            self.status.on_finished();
        } else {
            self.keys.forget(job);
        }
        let action = match end {
            JobEnd::Sent | JobEnd::Gone => {
                self.attempt = None;
                self.taken.retain(|lease| *lease != job.lease);
                return Vec::new();
            }
            JobEnd::Done => InboxAction::Done { places: vec![job.head.seq] },
            JobEnd::Untouched => {
                self.progress.is_stuck = true;
                InboxAction::GiveBack { lease: job.lease, how: GiveBackKind::Untouched, reason: String::new() }
            }
            JobEnd::Fault(how, reason) => {
                let was_counted = self.attempt.take().is_some_and(|attempt| attempt.is_given_up);
                if how == GiveBackKind::Retry && !was_counted {
                    self.status.on_failed(job.attempt, now);
                    self.sizer.on_failed();
                }
                InboxAction::GiveBack { lease: job.lease, how, reason }
            }
        };
        vec![self.request(RequestPurpose::JobEnd, action, 0)]
    }

    /// A call with several jobs has failed as a whole. None is charged, and each is next leased alone.
    pub fn on_call_failed(&mut self, jobs: &[Job]) -> Vec<PoolRequest> {
        for job in jobs {
            self.keys.forget(job);
        }
        self.give_back_shared(
            RequestPurpose::JobEnd,
            &Vec::from_iter(jobs.iter().map(|job| job.lease)),
            GiveBackKind::Retry,
        )
    }

    /// Ends the jobs of `Goal::Take`. Those that are not `done` go back untouched.
    pub(crate) fn on_batch_end(&mut self, now: Timestamp, jobs: &[Job], done: Vec<InboxSeq>) -> Vec<PoolRequest> {
        self.on_activity(now, JobActivity::Ending);
        self.sizer.on_stored(now);
        let is_all = done.len() == jobs.len();
        let mut requests = Vec::new();
        if !done.is_empty() {
            self.status.on_finished();
            requests.push(self.request(RequestPurpose::JobEnd, InboxAction::Done { places: done }, 0));
        }
        if !is_all {
            let rest =
                InboxAction::GiveBack { lease: jobs[0].lease, how: GiveBackKind::Untouched, reason: String::new() };
            requests.push(self.request(RequestPurpose::JobEnd, rest, span_of(jobs)));
        }
        requests
    }

    /// Takes jobs that are ahead. Without any, it settles first, since the next image may have to run alone.
    fn supply(&mut self, now: Timestamp, batching: Batching, signals: Signals) -> Option<WorkerAction> {
        let timeout = batching.idle.unwrap_or(Duration::MAX);
        let may_take = !signals.is_stopped && self.status.may_take(self.id, now);
        if self.done_alone.is_some() && (!may_take || signals.must_yield) {
            return self.finish_alone();
        }
        if !may_take {
            return self.settle(signals).or_else(|| if signals.is_stopped { None } else { self.pause(now, timeout) });
        }
        self.confirm(if self.sizer.images_max == 0 { 0 } else { DEFERRED_JOBS_MAX }, signals)
            .or_else(|| self.gather(now, batching.wait))
            .or_else(|| self.settle(signals))
            .or_else(|| self.lease(now, self.sizer.images().max(batch_of(self.call_size())), timeout))
    }

    fn call_size(&self) -> u32 {
        match self.progress.goal {
            Goal::Call(batching) if !self.status.is_slowed() => batching.count,
            _ => 1,
        }
    }

    fn pause(&mut self, now: Timestamp, timeout: Duration) -> Option<WorkerAction> {
        if let Goal::Call(_) = self.progress.goal {
            self.progress.began = now; // A worker that slows down is not idle.
        } else if now - self.progress.began >= timeout {
            return None;
        }
        Some(WorkerAction::Wait(RENEWAL_POLL_INTERVAL))
    }

    /// `None` if no image is ahead or on its way. The first waits for the others of its call for `wait` at most.
    fn gather(&mut self, now: Timestamp, wait: Duration) -> Option<WorkerAction> {
        let began = *self.progress.gathers_since.get_or_insert(now);
        let mut missing = self.call_size().saturating_sub(self.progress.jobs.len() as u32);
        while let Some(Prefetched { mut job, bytes, .. }) =
            self.ahead.pop_front_if(|ahead| missing > 0 && ahead.is_ready)
        {
            if !self.keys.begin(&mut job) && self.mutant != Some(WorkerMutant::RunsOutOfTurn) {
                self.abandoned.push(job.lease);
                continue;
            }
            self.taken.push(job.lease);
            self.fetched.extend(bytes.map(|bytes| (job.head.seq, bytes)));
            self.progress.jobs.push(job);
            missing -= 1;
        }
        let tops_up = self.ahead.is_empty() && !self.progress.jobs.is_empty();
        self.wanted = self.sizer.images().max(if tops_up { missing } else { 0 });
        self.busy_since = None;
        if missing > 0 && (!self.ahead.is_empty() || self.is_asking || self.asks_at().is_some()) {
            return Some(WorkerAction::Wait(RENEWAL_POLL_INTERVAL));
        }
        if self.progress.jobs.is_empty() {
            return None;
        }
        let left = wait.saturating_sub(now - began);
        let idle = self.progress.idle.unwrap_or_default();
        if missing > 0 && (self.progress.idle.is_none() || !left.is_zero()) {
            let pause = if self.progress.idle.is_some() { BATCH_POLL_INTERVAL.min(left) } else { Duration::ZERO };
            self.progress.idle = Some(idle + pause);
            self.asks_from = Some(now + pause);
            return Some(WorkerAction::Wait(RENEWAL_POLL_INTERVAL));
        }
        self.wanted = self.sizer.images();
        self.busy_since = Some(now);
        self.attempt = None;
        // The wait for bytes counts, so a slow connection keeps no images from faster ones.
        self.sizer.on_called(began + idle, self.progress.jobs.len() as u32);
        Some(WorkerAction::Admit(take(&mut self.progress.jobs)))
    }

    /// Confirms deferred jobs that have ended, oldest first, and waits while more than `left` remain.
    fn confirm(&mut self, left: usize, signals: Signals) -> Option<WorkerAction> {
        let oldest = self.deferred.front()?;
        let bytes: u64 = self.deferred.iter().filter_map(|deferred| deferred.result_bytes).sum();
        let must_wait = self.deferred.len() > left || bytes > DEFERRED_BYTES_MAX;
        if must_wait && oldest.done_since.is_some() && !(signals.is_stopped && self.progress.is_stuck) {
            return Some(WorkerAction::Ask(vec![self.commit(RequestPurpose::Settle)]));
        }
        let has_ended = if oldest.result_bytes.is_some() { signals.has_result } else { oldest.done_since.is_none() };
        if must_wait || has_ended { Some(WorkerAction::Confirm) } else { None }
    }

    /// `None` once no shared image is held.
    fn settle(&mut self, signals: Signals) -> Option<WorkerAction> {
        self.wanted = 0;
        self.progress.gathers_since = None;
        if let Some(action) = self.confirm(0, signals) {
            return Some(action);
        }
        if self.is_asking {
            return Some(WorkerAction::Wait(RENEWAL_POLL_INTERVAL));
        }
        self.progress.jobs.clear();
        let leases =
            [take(&mut self.taken), self.take_ahead(), take(&mut self.returning), take(&mut self.abandoned)].concat();
        if leases.is_empty() {
            return None;
        }
        Some(WorkerAction::Ask(self.give_back_shared(RequestPurpose::Settle, &leases, GiveBackKind::Untouched)))
    }

    fn abandon(&mut self, lease: u64) {
        self.taken.retain(|taken| *taken != lease);
        self.abandoned.push(lease);
    }

    fn finish_alone(&mut self) -> Option<WorkerAction> {
        let places = vec![self.done_alone.take()?];
        Some(WorkerAction::Ask(vec![self.request(RequestPurpose::JobEnd, InboxAction::Done { places }, 0)]))
    }

    fn commit(&mut self, purpose: RequestPurpose) -> PoolRequest {
        let mut places = Vec::new();
        for deferred in self.deferred.iter_mut().filter(|deferred| deferred.done_since.is_some()) {
            deferred.is_reported = true;
            places.push(deferred.place);
        }
        self.request(purpose, InboxAction::Done { places }, 0)
    }

    fn on_committed(&mut self, request: &PoolRequest) {
        let InboxAction::Done { places } = &request.action else { return };
        for deferred in
            self.deferred.iter_mut().filter(|deferred| deferred.is_reported && places.contains(&deferred.place))
        {
            deferred.done_since = None;
        }
    }

    /// Asks for a lease. A waiting request may only be told to ask again, so the last request does not wait.
    fn lease(&mut self, now: Timestamp, batch: u32, timeout: Duration) -> Option<WorkerAction> {
        if self.progress.is_over {
            return None;
        }
        self.attempt = None;
        self.progress.has_asked = true;
        let wait_ms = timeout.saturating_sub(now - self.progress.began).min(LEASE_WAIT).as_millis() as u32;
        let lease = self.next_lease.unwrap_or_else(|| self.draw_lease());
        self.next_lease = Some(lease);
        let action = lease_action(lease, self.done_alone.take(), wait_ms);
        Some(WorkerAction::Ask(vec![self.request(RequestPurpose::Lease { is_last: wait_ms == 0 }, action, batch)]))
    }

    fn on_leased(&mut self, now: Timestamp, taken: LeaseGrant, asked: u32, is_last: bool) {
        self.progress.is_over |= is_last && !taken.is_over;
        if taken.is_over || !taken.images.is_empty() {
            self.next_lease = None;
        }
        let mut jobs = self.note(taken);
        let Some(first) = jobs.first() else { return };
        if let Goal::Take(..) = self.progress.goal {
            self.hold(now, first, span_of(&jobs));
            self.sizer.on_called(now, jobs.len() as u32);
        } else if first.expiry_costs_no_attempt && (jobs.len() > 1 || self.call_size() > 1) {
            self.progress.is_over = false;
            return self.add_ahead(now, jobs, asked);
        } else {
            self.hold(now, first, 0);
            self.on_activity(now, JobActivity::Waiting);
            jobs[0].expiry_costs_no_attempt = false;
        }
        for job in &mut jobs {
            self.keys.begin(job); // The worker holds nothing else, so none is out of turn.
        }
        self.progress.jobs = jobs;
        self.progress.has_lease = true;
    }

    fn note(&mut self, taken: LeaseGrant) -> Vec<Job> {
        if taken.lease_ms > 0 || !taken.images.is_empty() {
            self.lease_time = Duration::from_millis(taken.lease_ms);
        }
        let jobs = jobs_of(self.pool, taken);
        self.proofs.note(&jobs);
        jobs
    }

    fn hold(&mut self, now: Timestamp, job: &Job, batch: u32) {
        self.attempt = Some(CurrentAttempt {
            lease: job.lease,
            batch,
            place: job.head.seq,
            number: job.attempt,
            activity: JobActivity::Working,
            since: now,
            renew_at: Some(now + self.lease_time / RENEWALS_PER_LEASE),
            knows_rules: false,
            is_given_up: false,
        });
    }

    fn on_renewed(&mut self, now: Timestamp, lease: u64, answer: Option<LeaseGrant>) {
        if answer.is_none() {
            self.renewed = Timestamp::ZERO; // The renewer has skipped the shared leases.
        }
        let Some(attempt) = self.attempt.as_mut().filter(|attempt| attempt.lease == lease) else { return };
        attempt.knows_rules = true;
        attempt.renew_at = match answer {
            Some(taken) if taken.is_over => None,
            Some(taken) => Some(now + Duration::from_millis(taken.lease_ms) / RENEWALS_PER_LEASE),
            None => Some(now + WORKER_PAUSE),
        };
        // The job's own result ends its lease, too.
        if attempt.renew_at.is_none() && attempt.activity == JobActivity::Working {
            let place = attempt.place.0;
            tracing::warn!(pool = self.pool_name, place, "the lease ran out: another worker may get the image, too");
        }
    }

    fn give_up_if_hung(&mut self, now: Timestamp) -> Vec<PoolRequest> {
        let Some(allowed) = self.overtime(now - HUNG_GRACE) else { return Vec::new() };
        let Some(attempt) = self.attempt.as_mut().filter(|attempt| !attempt.is_given_up) else { return Vec::new() };
        attempt.is_given_up = true;
        attempt.renew_at = None;
        let CurrentAttempt { lease, batch, place, number, .. } = *attempt;
        let reason = format!("the function still runs after {allowed:?}, the pool's time for an attempt");
        tracing::warn!(pool = self.pool_name, place = place.0, "{reason}; this worker is lost until it returns");
        self.status.on_failed(number, now);
        let action = InboxAction::GiveBack { lease, how: GiveBackKind::Retry, reason };
        let mut requests = vec![self.request(RequestPurpose::Keep, action, batch)];
        requests.extend(self.give_back_shared(RequestPurpose::Keep, &self.taken, GiveBackKind::Retry));
        self.taken.clear();
        requests
    }

    fn add_ahead(&mut self, now: Timestamp, jobs: Vec<Job>, asked: u32) {
        let bytes: u64 = jobs.iter().map(|job| job.head.fingerprint.length).sum();
        let has_more = jobs.len() >= asked as usize || bytes > LEASE_BATCH_BYTES_MAX / 2;
        self.asks_from = if has_more { Some(now) } else { None };
        self.ahead.extend(jobs.into_iter().map(|job| Prefetched { job, is_ready: false, bytes: None }));
    }

    /// Removes the prefetched jobs, returns their leases, and stops leasing ahead.
    fn take_ahead(&mut self) -> Vec<u64> {
        self.asks_from = None;
        self.ahead.drain(..).map(|ahead| ahead.job.lease).collect()
    }

    /// When the prefetcher will lease more.
    fn asks_at(&self) -> Option<Timestamp> {
        if 2 * self.ahead.len() < self.wanted as usize { self.asks_from } else { None }
    }

    /// The next images for whose bytes there is memory. It waits until half is free, so that they share a round trip.
    fn unfetched(&self) -> Vec<(InboxSeq, Fingerprint)> {
        let mut bytes: u64 = self.ahead.iter().flat_map(|ahead| &ahead.bytes).map(|bytes| bytes.len() as u64).sum();
        if 2 * bytes > PREFETCH_BYTES_MAX {
            return Vec::new();
        }
        let heads = self.ahead.iter().filter(|ahead| !ahead.is_ready).map(|ahead| &ahead.job.head);
        let fitting = heads.take_while(|head| {
            bytes += head.fingerprint.length.min(CHUNK_BYTES_MAX as u64);
            bytes <= PREFETCH_BYTES_MAX
        });
        fitting.map(|head| (head.seq, head.fingerprint)).collect()
    }

    /// The id of a new lease. A batch also uses the ids that follow.
    fn draw_lease(&mut self) -> u64 {
        self.leases_drawn += 1;
        self.id / 2 + self.leases_drawn * u64::from(LEASE_BATCH_IMAGES_MAX)
    }

    /// Gives leases back as batches, which costs no image an attempt.
    fn give_back_shared(&self, purpose: RequestPurpose, leases: &[u64], how: GiveBackKind) -> Vec<PoolRequest> {
        let how = if self.mutant == Some(WorkerMutant::UntouchedIsCharged) { GiveBackKind::Retry } else { how };
        self.for_runs(purpose, leases, |lease| InboxAction::GiveBack { lease, how, reason: String::new() })
    }

    /// Consecutive leases share a request.
    fn for_runs(
        &self,
        purpose: RequestPurpose,
        leases: &[u64],
        action: impl Fn(u64) -> InboxAction,
    ) -> Vec<PoolRequest> {
        let runs = leases.chunk_by(|one, next| one.checked_add(1) == Some(*next));
        let batches = runs.flat_map(|run| run.chunks(LEASE_BATCH_IMAGES_MAX as usize));
        batches.map(|batch| self.request(purpose, action(batch[0]), batch.len() as u32)).collect()
    }

    fn request(&self, purpose: RequestPurpose, action: InboxAction, batch: u32) -> PoolRequest {
        let mut worker = Box::new(self.status.facts());
        worker.batch = batch;
        worker.session = self.id;
        worker.is_waiting =
            matches!(purpose, RequestPurpose::LeaseAhead | RequestPurpose::Commit | RequestPurpose::Keep);
        worker.proofs = self.proofs.for_action(&action);
        PoolRequest { action, worker, purpose }
    }
}

fn lease_action(lease: u64, done: Option<InboxSeq>, wait_ms: u32) -> InboxAction {
    InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(0), done: done.unwrap_or_default(), wait_ms }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "session_test.rs"]
mod tests;
