//! The client's real `WorkerSession`, with a function that is quick, slow, failing or hung. It stops and crashes,
//! meets outages, and shares its `ExclusiveLock` with another worker.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use heliograph::administering::session::Rpc;
use heliograph::connecting::actions::Routing;
use heliograph::limits::RENEWAL_POLL_INTERVAL;
use heliograph::working::{
    Commit, Goal, JobActivity, JobEnd, JobPermit, PoolId, PoolRequest, PrefetchAction, RetryDecision, Signals,
    WorkerAction, WorkerMutant, WorkerSession, WorkerStatus,
};
use heliograph::{Batching, ClientError, Ending, Job, LeaseGrant, SendError};
use proto::history::ERASED_TYPE;
use proto::ids::{ClusterId, Fingerprint, InboxSeq};
use proto::limits::CHUNK_BYTES_MAX;
use proto::pools::{GiveBackKind, InboxAction, InboxChange};
use proto::refusal::Refusal;
use proto::time::Timestamp;

use super::ledger::WorkerChecks;
use super::{ATTEMPT_MS, POOLS, PipelineShared};
use crate::users::caller::SimCaller;
use crate::users::transfers::{SendOutcome, SenderUser, chunk_facts};
use crate::world::{ClientEvent, World};

// The session's three pollers have a connection each.
const PROGRAM: usize = 0;
const FEEDER: usize = 1;
const KEEPER: usize = 2;
/// Shorter than in the client, so that the usual faults are outages.
const DEADLINE: Duration = Duration::from_secs(2);

thread_local! {
    static PLANTED: Cell<Option<WorkerMutant>> = const { Cell::new(None) };
}

/// The sessions of the real workers on this thread have this mutant during `runs`.
pub fn with_worker_mutant<T>(mutant: WorkerMutant, runs: impl FnOnce() -> T) -> T {
    PLANTED.set(Some(mutant));
    let outcome = runs();
    PLANTED.set(None);
    outcome
}

/// A simulated worker around the real `WorkerSession`.
pub(super) struct SimWorker {
    number: usize,
    pool: usize,
    callers: [SimCaller; 3],
    sender: SenderUser,
    now: Timestamp,
    process: WorkerProcess,
}

/// What a crash loses.
#[derive(Default)]
struct WorkerProcess {
    session: WorkerSession,
    id: u64,
    checks: WorkerChecks,
    batch: u32,
    failing_percent: u64,
    stops_at: Timestamp,
    keeps_at: Timestamp,
    stage: WorkerStage,
    permit: Option<JobPermit>,
    lease: Vec<PoolRequest>, // waits for a permit
    suspect_since: Option<Timestamp>,
    calls: [VecDeque<PendingCall>; 3], // the first of each is under way
    jobs: Vec<Job>,
    deferred: VecDeque<(Job, Option<u64>)>, // with the content of its result
    sent: BTreeMap<u64, Result<(), Refusal>>,
    /// Whether the first job has a result, while it waits for the deferred ones.
    has_result: Option<bool>,
}

impl WorkerProcess {
    /// False while it must wait for that.
    fn get_permit(&mut self, common: &mut PipelineShared, now: Timestamp) -> bool {
        self.permit = self.permit.take().or_else(|| common.exclusive_lock.begin(now).ok());
        self.permit.is_some()
    }

    fn end_permit(&mut self, common: &mut PipelineShared) {
        if let Some(permit) = self.permit.take() {
            common.exclusive_lock.end(&permit);
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum WorkerStage {
    #[default]
    Absent,
    Polling,
    Leasing,
    Admitting,
    Reading,
    WorkingUntil(Timestamp),
    Sending(u64),
    Confirming,
}

enum PendingCall {
    Ask(PoolRequest),
    Read(InboxSeq, Fingerprint),
}

impl SimWorker {
    pub fn new(world: &mut World, number: usize, pool: usize) -> SimWorker {
        let callers = [(); 3].map(|()| SimCaller::with_deadline(world, Some(DEADLINE)));
        let sender = SenderUser::new(world, "worker", Routing::Any);
        SimWorker { number, pool, callers, sender, now: Timestamp::ZERO, process: WorkerProcess::default() }
    }

    pub fn stage(&self) -> WorkerStage {
        self.process.stage
    }

    pub fn step_with(&mut self, world: &mut World, common: &mut PipelineShared, client_events: &[ClientEvent]) {
        self.now = world.now;
        for event in client_events.iter() {
            self.sender.hear(world, event);
        }
        self.sender.tick(world);
        self.process.sent.extend(self.sender.outcomes.drain(..).map(|outcome| match outcome {
            SendOutcome::Accepted(content) => (content, Ok(())),
            SendOutcome::Refused(content, refusal) => (content, Err(refusal)),
            SendOutcome::Unknown(content) => (content, Err(Refusal::NoSpace)),
        }));
        for poller in [PROGRAM, FEEDER, KEEPER] {
            self.callers[poller].listen(world, client_events);
            self.take_answer(world, common, poller);
            if self.process.calls[poller].is_empty() {
                match poller {
                    PROGRAM => self.run_program(world, common),
                    _ if self.stage() == WorkerStage::Absent => {}
                    FEEDER => self.feed(),
                    _ => self.keep(common),
                }
                self.call(world, common, poller);
            }
            let has_job =
                matches!(self.stage(), WorkerStage::Reading | WorkerStage::WorkingUntil(_) | WorkerStage::Sending(_));
            if self.stage() == WorkerStage::Absent || has_job && !self.process.session.is_busy() {
                self.process.end_permit(common);
            }
        }
    }

    fn run_program(&mut self, world: &mut World, common: &mut PipelineShared) {
        let process = &mut self.process;
        let stage = process.stage;
        match stage {
            WorkerStage::Absent => self.start(world, common),
            WorkerStage::Polling => self.poll(world, common),
            WorkerStage::Reading if process.jobs.is_empty() => self.next_call(),
            WorkerStage::Leasing | WorkerStage::Admitting | WorkerStage::Reading
                if !process.get_permit(common, self.now) => {}
            WorkerStage::Leasing => {
                process.stage = WorkerStage::Polling;
                let requests = std::mem::take(&mut process.lease);
                self.ask(PROGRAM, requests);
            }
            WorkerStage::Admitting => self.admit(world, common),
            WorkerStage::Reading => {
                process.jobs.retain(|job| !process.session.skips(job));
                if process.jobs.is_empty() {
                    return self.next_call();
                }
                process.session.on_admission(self.now, &process.jobs, true);
                for job in &process.jobs {
                    process.checks.on_tried(job);
                    process.checks.on_called(job);
                }
                let is_slow = !common.is_ending && common.random.chance(15);
                let time_ms = common.random.within(0, if is_slow { ATTEMPT_MS * 4 / 3 } else { 30 });
                common.isolation.on_call(self.now, Duration::from_millis(time_ms), process.suspect_since);
                process.stage = WorkerStage::WorkingUntil(self.now + Duration::from_millis(time_ms));
            }
            WorkerStage::WorkingUntil(time) if self.now >= time => self.end_job(world, common),
            WorkerStage::Sending(content) if let Some(sent) = process.sent.remove(&content) => {
                let job = process.jobs.remove(0);
                common.on_result(job.head.seq, sent.is_ok());
                self.end(&job, end_of(sent));
                self.next_call();
            }
            WorkerStage::Confirming => self.confirm(common),
            WorkerStage::WorkingUntil(_) | WorkerStage::Sending(_) => {}
        }
    }

    /// It stays away for a while, so that images gather.
    fn start(&mut self, world: &World, common: &mut PipelineShared) {
        let inbox = common.pools[self.pool];
        let is_due = if common.is_ending {
            !world.checks.pools.is_drained()
        } else {
            self.now >= self.process.stops_at + Duration::from_secs(3)
        };
        if !is_due || inbox.0 == 0 || self.process.calls.iter().any(|calls| !calls.is_empty()) {
            return;
        }
        let random = &mut common.random;
        let status = WorkerStatus::named(format!("worker-{}", self.number));
        let id = PoolId { cluster: ClusterId::UNKNOWN, inbox };
        let seed = random.draw();
        let mut session = WorkerSession::new(POOLS[self.pool], id, status, seed);
        session.plant(PLANTED.get());
        session.limit_prefetch(*random.pick(&[0, 2, 4, 64]));
        session.on_attempt_time(Duration::from_millis(ATTEMPT_MS));
        self.process = WorkerProcess {
            session,
            id: seed,
            batch: *random.pick(&[1, 1, 3]),
            failing_percent: *random.pick(&[0, 10, 20, 100]),
            stops_at: self.now + Duration::from_millis(random.within(100, 6000)),
            ..WorkerProcess::default()
        };
        self.next_call();
    }

    fn next_call(&mut self) {
        self.process.session.pursue(self.now, Goal::Call(Batching::of(self.process.batch)));
        self.process.stage = WorkerStage::Polling;
    }

    fn poll(&mut self, world: &World, common: &mut PipelineShared) {
        let process = &mut self.process;
        if common.is_ending && world.checks.pools.is_drained() {
            process.stops_at = self.now;
        }
        let is_stopped = self.now >= process.stops_at;
        let content = process.deferred.front().and_then(|(_, content)| *content);
        let has_result = content.is_some_and(|content| process.sent.contains_key(&content));
        let must_yield = common.exclusive_lock.closed_for(self.now).is_some();
        let action = process.session.poll(self.now, Signals { is_stopped, must_yield, has_result });
        if !matches!(action, WorkerAction::Admit(_)) {
            process.end_permit(common);
        }
        match action {
            WorkerAction::Ask(requests) if matches!(requests[0].action, InboxAction::Lease { .. }) => {
                process.lease = requests;
                process.stage = WorkerStage::Leasing;
            }
            WorkerAction::Ask(requests) => self.ask(PROGRAM, requests),
            WorkerAction::Confirm => process.stage = WorkerStage::Confirming,
            WorkerAction::Wait(_) => {}
            WorkerAction::Admit(jobs) => {
                process.suspect_since = if jobs[0].is_suspect { Some(self.now) } else { None };
                process.jobs = jobs;
                process.stage = WorkerStage::Admitting;
            }
            WorkerAction::Return(_) if process.has_result.is_some() => {
                process.stage = WorkerStage::WorkingUntil(self.now)
            }
            WorkerAction::Return(_) => {
                assert!(is_stopped, "a worker ends, although nobody has stopped it");
                process.checks.check_settled();
                process.stage = WorkerStage::Absent;
            }
        }
    }

    fn admit(&mut self, world: &World, common: &mut PipelineShared) {
        let process = &mut self.process;
        let permit = process.permit.as_mut().expect("it has waited for one");
        let Ok(is_admitted) = common.exclusive_lock.admit(self.now, permit, process.jobs[0].is_suspect) else { return };
        let jobs = std::mem::take(&mut process.jobs);
        process.stage = WorkerStage::Polling;
        let requests = process.session.on_admission(self.now, &jobs, is_admitted && self.now < process.stops_at);
        if !requests.is_empty() {
            return self.ask(PROGRAM, requests);
        }
        process.session.on_activity(self.now, JobActivity::Waiting);
        for job @ Job { head, .. } in &jobs {
            // The image may have been erased since it was leased, and then its lease has no name.
            let name = world.checks.history.image_at((head.inbox, head.seq)).description.name();
            assert!(head.name == name || head.details.content_type() == Some(ERASED_TYPE), "{head:?}: {name}");
            match process.session.take_bytes(job) {
                Some(bytes) => assert_eq!(bytes, head.seq.0.to_le_bytes(), "a job has the bytes of another"),
                None => process.calls[PROGRAM].push_back(PendingCall::Read(head.seq, head.fingerprint)),
            }
        }
        process.jobs = jobs;
        process.stage = WorkerStage::Reading;
    }

    /// Ends the first job of the call.
    fn end_job(&mut self, world: &mut World, common: &mut PipelineShared) {
        let process = &mut self.process;
        let Some(job) = process.jobs.first().cloned() else { return self.next_call() };
        let may_defer = process.session.on_returned(self.now, &job);
        if process.has_result.is_none() && !common.is_ending && common.random.chance(process.failing_percent) {
            match common.random.within(0, 16) {
                0 => process.stage = WorkerStage::Absent,
                1..=4 if process.jobs.len() > 1 => {
                    process.jobs.iter().for_each(|job| process.checks.on_unfinished(job));
                    let requests = process.session.on_call_failed(&std::mem::take(&mut process.jobs));
                    return self.ask(PROGRAM, requests);
                }
                5 => self.end(&job, JobEnd::Fault(GiveBackKind::Reject, "never".to_owned())),
                _ => self.end(&job, JobEnd::Fault(GiveBackKind::Retry, "no".to_owned())),
            }
            self.process.jobs.remove(0);
            return;
        }
        let draw = || self.pool == 0 && common.pools[1].0 > 0 && common.random.chance(60);
        let has_result = process.has_result.take().unwrap_or_else(draw);
        if process.session.must_drain(&job, if has_result { Commit::Result } else { Commit::Done }) {
            process.has_result = Some(has_result);
            process.session.pursue(self.now, Goal::Drain);
            process.stage = WorkerStage::Polling;
            return;
        }
        if has_result {
            let content = common.send_result(world, &mut self.sender, job.head.seq, process.id);
            if !may_defer {
                process.stage = WorkerStage::Sending(content);
                return;
            }
            process.session.defer(self.now, &job, Some(6 << 20));
            process.deferred.push_back((job, Some(content)));
        } else {
            process.checks.on_done(&job);
            process.session.defer(self.now, &job, None);
            if may_defer {
                process.deferred.push_back((job, None));
            }
        }
        self.process.jobs.remove(0);
    }

    fn confirm(&mut self, common: &mut PipelineShared) {
        let process = &mut self.process;
        let Some(sent) = process.deferred[0].1.map_or(Some(Ok(())), |content| process.sent.remove(&content)) else {
            return;
        };
        let (job, content) = process.deferred.pop_front().expect("it was there a moment ago");
        common.on_result(job.head.seq, content.is_some() && sent.is_ok());
        process.stage = WorkerStage::Polling;
        let error = sent.err().map(|refusal| SendError::Refused { refusal, text: String::new() });
        match process.session.on_confirmed(error.as_ref(), self.now >= process.stops_at) {
            Some(Ending::Done) if content.is_some() => {
                assert_eq!(sent, Ok(()), "a job counts as done, although its result was refused");
                process.checks.on_gone(job.head.seq);
            }
            Some(Ending::Done) => process.checks.check_committed(job.head.seq),
            Some(_) => {}
            None => self.end(&job, end_of(sent)),
        }
    }

    fn end(&mut self, job: &Job, end: JobEnd) {
        match end {
            JobEnd::Sent | JobEnd::Gone => self.process.checks.on_gone(job.head.seq),
            JobEnd::Fault(..) => self.process.checks.on_tried(job),
            JobEnd::Done | JobEnd::Untouched => {}
        }
        if !matches!(end, JobEnd::Done | JobEnd::Sent) {
            self.process.checks.on_unfinished(job);
        }
        let requests = self.process.session.on_end(self.now, job, end);
        self.ask(PROGRAM, requests);
    }

    fn feed(&mut self) {
        match self.process.session.poll_prefetcher(self.now) {
            PrefetchAction::Ask(request) => self.ask(FEEDER, vec![request]),
            PrefetchAction::Fetch(images) => {
                self.process.calls[FEEDER].push_back(PendingCall::Read(images[0].0, images[0].1))
            }
            PrefetchAction::Wait(_) => {}
        }
    }

    fn keep(&mut self, common: &PipelineShared) {
        if self.now < self.process.keeps_at {
            return;
        }
        self.process.keeps_at = self.now + RENEWAL_POLL_INTERVAL;
        let requests = self.process.session.poll_renewer(self.now);
        self.ask(KEEPER, requests);
        if self.process.calls[KEEPER].is_empty() {
            self.process.checks.check_renewed(self.now, Duration::from_millis(common.rules[self.pool].lease_ms()));
        }
    }

    fn ask(&mut self, poller: usize, requests: Vec<PoolRequest>) {
        for request in requests {
            self.process.checks.on_request(&request);
            self.process.calls[poller].push_back(PendingCall::Ask(request));
        }
    }

    fn call(&mut self, world: &mut World, common: &PipelineShared, poller: usize) {
        let Some(call) = self.process.calls[poller].front() else { return };
        let name = POOLS[self.pool].to_owned();
        let query = match call {
            PendingCall::Ask(PoolRequest { action, worker, .. }) => {
                let change = InboxChange { name, inbox: common.pools[self.pool], body: action.clone() };
                let mut worker = worker.clone();
                worker.avoids_suspects = poller == PROGRAM && common.exclusive_lock.has_suspect();
                Rpc::Work(change, worker)
            }
            PendingCall::Read(place, _) => Rpc::Peek(name, *place, 0),
        };
        self.callers[poller].ask(world, query);
    }

    fn take_answer(&mut self, world: &mut World, common: &PipelineShared, poller: usize) {
        let Some(answer) = self.callers[poller].answer.take() else { return };
        let process = &mut self.process;
        let recovery = answer
            .as_ref()
            .err()
            .map(|refusal| RetryDecision::for_error(&error_of(*refusal), true, self.now >= process.stops_at));
        match (process.calls[poller].pop_front().expect("it has asked"), answer) {
            (call @ PendingCall::Ask(_), _) if poller == PROGRAM && recovery == Some(RetryDecision::Repeat) => {
                process.calls[poller].push_front(call)
            }
            (PendingCall::Ask(request), answer) if recovery != Some(RetryDecision::Fail) => {
                let taken = answer.ok().and_then(|answer| LeaseGrant::from_reply(&request.action, answer));
                if taken.is_none() {
                    process.calls[poller].retain(|call| matches!(call, PendingCall::Read(..)));
                }
                process.checks.on_answer(self.now, &request, taken.as_ref());
                process.session.on_answer(self.now, &request, taken);
            }
            (PendingCall::Read(place, fingerprint), Ok(_)) => {
                let name = world.checks.history.image_at((common.pools[self.pool], place)).description.name();
                let content = name.trim_end_matches(".img").parse().expect("a name of this world");
                let facts = chunk_facts(content, 0, fingerprint.length.min(CHUNK_BYTES_MAX as u64) as u32);
                assert_eq!(self.callers[poller].facts, Some(facts), "a worker got wrong bytes");
                process.session.on_fetched(&[(place, fingerprint)], [(place, place.0.to_le_bytes().into())].into());
            }
            (PendingCall::Read(place, fingerprint), Err(_)) if poller == FEEDER => {
                process.session.on_fetched(&[(place, fingerprint)], BTreeMap::new());
            }
            (PendingCall::Read(place, _), Err(refusal)) => {
                let job = process.jobs.extract_if(.., |job| job.head.seq == place).next().expect("it reads its jobs");
                let end = match refusal {
                    Refusal::NotWaiting => JobEnd::Gone,
                    Refusal::Damaged => JobEnd::Fault(GiveBackKind::Retry, "damaged".to_owned()),
                    _ if recovery != Some(RetryDecision::Fail) => JobEnd::Untouched,
                    _ => panic!("a worker that reads was told {refusal:?}"),
                };
                self.end(&job, end);
            }
            (PendingCall::Ask(_), answer) => panic!("a worker was told {answer:?}"),
        }
        self.call(world, common, poller);
    }
}

/// See `SimCaller::with_deadline`.
fn error_of(refusal: Refusal) -> ClientError {
    match refusal {
        Refusal::NoLeader => {
            ClientError::TimedOut { what: "working", seconds: DEADLINE.as_secs(), last_errors: Default::default() }
        }
        _ => ClientError::Refused { refusal, text: String::new() },
    }
}

/// Unlike the client's shell, it does not wait for a full receiver.
fn end_of(sent: Result<(), Refusal>) -> JobEnd {
    if let Ok(()) | Err(Refusal::NotWaiting) = sent { JobEnd::Sent } else { JobEnd::Untouched }
}
