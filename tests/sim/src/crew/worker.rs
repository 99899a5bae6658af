//! The client's real `WorkerSession`, with a function that is quick, slow, failing or hung. It stops and crashes,
//! meets outages, and shares its `Floor` with another worker.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use client::limits::RENEWAL_LOOK;
use client::request::Question;
use client::session::Routing;
use client::worker::{
    Action, Activity, End, Feed, Goal, Permit, Recovery, Request, Signals, Standing, WorkerMutant, WorkerSession,
};
use client::{Batching, ClientError, Ending, Job, SendError, Taken};
use proto::error::Refusal;
use proto::history::ERASED_TYPE;
use proto::ids::{ClusterId, Fingerprint, InboxSeq};
use proto::limits::CHUNK_BYTES_MAX;
use proto::pools::{Back, InboxAction, InboxChange};

use super::ledger::Ledger;
use super::{ATTEMPT_MS, Common, POOLS};
use crate::caller::Caller;
use crate::user::{Outcome, SenderUser, chunk_facts};
use crate::world::{Heard, World};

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
pub(super) struct Worker {
    pool: usize,
    callers: [Caller; 3],
    sender: SenderUser,
    now: Duration,
    process: Process,
}

/// What a crash loses.
#[derive(Default)]
struct Process {
    session: WorkerSession,
    ledger: Ledger,
    batch: u32,
    failing_percent: u64,
    stops_at: Duration,
    keeps_at: Duration,
    doing: Doing,
    permit: Option<Permit>,
    lease: Vec<Request>, // waits for a permit
    suspect_since: Option<Duration>,
    calls: [VecDeque<Call>; 3], // the first of each is under way
    jobs: Vec<Job>,
    deferred: VecDeque<(Job, Option<u64>)>, // with the content of its result
    sent: BTreeMap<u64, Result<(), Refusal>>,
}

impl Process {
    /// False while it must wait for that.
    fn get_permit(&mut self, common: &mut Common, now: Duration) -> bool {
        self.permit = self.permit.take().or_else(|| common.floor.begin(now).ok());
        self.permit.is_some()
    }

    fn end_permit(&mut self, common: &mut Common) {
        if let Some(permit) = self.permit.take() {
            common.floor.end(&permit);
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Doing {
    #[default]
    Absent,
    Polling,
    Leasing,
    Admitting,
    Reading,
    WorkingUntil(Duration),
    Sending(u64),
    Confirming,
}

enum Call {
    Ask(Request),
    Read(InboxSeq, Fingerprint),
}

impl Worker {
    pub fn new(world: &mut World, pool: usize) -> Worker {
        let callers = [(); 3].map(|()| Caller::with_deadline(world, Some(DEADLINE.as_micros() as u64)));
        let sender = SenderUser::new(world, "worker", Routing::Any);
        Worker { pool, callers, sender, now: Duration::ZERO, process: Process::default() }
    }

    pub fn doing(&self) -> Doing {
        self.process.doing
    }

    pub fn go_on(&mut self, world: &mut World, common: &mut Common, heard: &[Heard]) {
        self.now = Duration::from_micros(world.now_us);
        heard.iter().for_each(|heard| self.sender.hear(world, heard));
        self.sender.tick(world);
        self.process.sent.extend(self.sender.outcomes.drain(..).map(|outcome| match outcome {
            Outcome::Accepted(content) => (content, Ok(())),
            Outcome::Refused(content, refusal) => (content, Err(refusal)),
            Outcome::Unknown(content) => (content, Err(Refusal::NoSpace)),
        }));
        for poller in [PROGRAM, FEEDER, KEEPER] {
            self.callers[poller].listen(world, heard);
            self.take_answer(world, common, poller);
            if self.process.calls[poller].is_empty() {
                match poller {
                    PROGRAM => self.run_program(world, common),
                    _ if self.doing() == Doing::Absent => {}
                    FEEDER => self.feed(),
                    _ => self.keep(common),
                }
                self.call(world, common, poller);
            }
            let has_job = matches!(self.doing(), Doing::Reading | Doing::WorkingUntil(_) | Doing::Sending(_));
            if self.doing() == Doing::Absent || has_job && !self.process.session.is_busy() {
                self.process.end_permit(common);
            }
        }
    }

    fn run_program(&mut self, world: &mut World, common: &mut Common) {
        let process = &mut self.process;
        let doing = process.doing;
        match doing {
            Doing::Absent => self.start(world, common),
            Doing::Polling => self.poll(world, common),
            Doing::Reading if process.jobs.is_empty() => self.next_call(),
            Doing::Leasing | Doing::Admitting | Doing::Reading if !process.get_permit(common, self.now) => {}
            Doing::Leasing => {
                process.doing = Doing::Polling;
                let requests = std::mem::take(&mut process.lease);
                self.ask(PROGRAM, requests);
            }
            Doing::Admitting => self.admit(world, common),
            Doing::Reading => {
                process.session.on_admission(self.now, &process.jobs, true);
                process.jobs.iter().for_each(|job| process.ledger.on_tried(job));
                let is_slow = !common.is_ending && common.random.chance(15);
                let time_ms = common.random.within(0, if is_slow { ATTEMPT_MS * 4 / 3 } else { 30 });
                common.isolation.on_call(self.now, Duration::from_millis(time_ms), process.suspect_since);
                process.doing = Doing::WorkingUntil(self.now + Duration::from_millis(time_ms));
            }
            Doing::WorkingUntil(time) if self.now >= time => self.end_job(world, common),
            Doing::Sending(content) if let Some(sent) = process.sent.remove(&content) => {
                let job = process.jobs.remove(0);
                common.on_result(job.head.seq, sent.is_ok());
                self.end(&job, end_of(sent));
                self.next_call();
            }
            Doing::Confirming => self.confirm(common),
            Doing::WorkingUntil(_) | Doing::Sending(_) => {}
        }
    }

    /// It stays away for a while, so that images gather.
    fn start(&mut self, world: &World, common: &mut Common) {
        let inbox = common.pools[self.pool];
        let is_due = match common.is_ending {
            true => !world.checks.pools.is_drained(),
            false => self.now >= self.process.stops_at + Duration::from_secs(3),
        };
        if !is_due || inbox.0 == 0 || self.process.calls.iter().any(|calls| !calls.is_empty()) {
            return;
        }
        let random = &mut common.random;
        let standing = Standing::named(format!("worker-{}", self.pool));
        let mut session = WorkerSession::new(POOLS[self.pool], (ClusterId::UNKNOWN, inbox), standing, random.draw());
        session.plant(PLANTED.get());
        session.limit_prefetch(*random.pick(&[0, 2, 4, 64]));
        session.on_attempt_time(Duration::from_millis(ATTEMPT_MS));
        self.process = Process {
            session,
            batch: *random.pick(&[1, 1, 3]),
            failing_percent: *random.pick(&[0, 10, 20, 100]),
            stops_at: self.now + Duration::from_millis(random.within(100, 6000)),
            ..Process::default()
        };
        self.next_call();
    }

    fn next_call(&mut self) {
        self.process.session.pursue(self.now, Goal::Call(Batching::of(self.process.batch)));
        self.process.doing = Doing::Polling;
    }

    fn poll(&mut self, world: &World, common: &mut Common) {
        let process = &mut self.process;
        if common.is_ending && world.checks.pools.is_drained() {
            process.stops_at = self.now;
        }
        let is_stopped = self.now >= process.stops_at;
        let content = process.deferred.front().and_then(|(_, content)| *content);
        let has_result = content.is_some_and(|content| process.sent.contains_key(&content));
        let must_yield = common.floor.closed_for(self.now).is_some();
        let action = process.session.poll(self.now, Signals { is_stopped, must_yield, has_result });
        if !matches!(action, Action::Admit(_)) {
            process.end_permit(common);
        }
        match action {
            Action::Ask(requests) if matches!(requests[0].action, InboxAction::Lease { .. }) => {
                process.lease = requests;
                process.doing = Doing::Leasing;
            }
            Action::Ask(requests) => self.ask(PROGRAM, requests),
            Action::Confirm => process.doing = Doing::Confirming,
            Action::Wait(_) => {}
            Action::Admit(jobs) => {
                process.suspect_since = jobs[0].is_suspect.then_some(self.now);
                process.jobs = jobs;
                process.doing = Doing::Admitting;
            }
            Action::Return(_) => {
                assert!(is_stopped, "a worker ends, although nobody has stopped it");
                process.ledger.check_settled();
                process.doing = Doing::Absent;
            }
        }
    }

    fn admit(&mut self, world: &World, common: &mut Common) {
        let process = &mut self.process;
        let permit = process.permit.as_mut().expect("it has waited for one");
        let Ok(is_admitted) = common.floor.admit(self.now, permit, process.jobs[0].is_suspect) else { return };
        let jobs = std::mem::take(&mut process.jobs);
        process.doing = Doing::Polling;
        let requests = process.session.on_admission(self.now, &jobs, is_admitted && self.now < process.stops_at);
        if !requests.is_empty() {
            return self.ask(PROGRAM, requests);
        }
        process.session.on_activity(self.now, Activity::Waiting);
        for job @ Job { head, .. } in &jobs {
            // The image may have been erased since it was leased, and then its lease has no name.
            let name = world.checks.history.image_at((head.inbox, head.seq)).description.name();
            assert!(head.name == name || head.details.content_type() == Some(ERASED_TYPE), "{head:?}: {name}");
            match process.session.take_bytes(job) {
                Some(bytes) => assert_eq!(bytes, head.seq.0.to_le_bytes(), "a job has the bytes of another"),
                None => process.calls[PROGRAM].push_back(Call::Read(head.seq, head.fingerprint)),
            }
        }
        process.jobs = jobs;
        process.doing = Doing::Reading;
    }

    /// Ends the first job of the call.
    fn end_job(&mut self, world: &mut World, common: &mut Common) {
        let process = &mut self.process;
        let Some(job) = process.jobs.first().cloned() else { return self.next_call() };
        let may_defer = process.session.on_returned(self.now, &job);
        if !common.is_ending && common.random.chance(process.failing_percent) {
            match common.random.within(0, 16) {
                0 => process.doing = Doing::Absent,
                1..=4 if process.jobs.len() > 1 => {
                    let requests = process.session.on_call_failed(&std::mem::take(&mut process.jobs));
                    return self.ask(PROGRAM, requests);
                }
                5 => self.end(&job, End::Fault(Back::Reject, "never".to_owned())),
                _ => self.end(&job, End::Fault(Back::Retry, "no".to_owned())),
            }
        } else if self.pool == 0 && common.pools[1].0 > 0 && common.random.chance(60) {
            let content = common.send_result(world, &mut self.sender, job.head.seq);
            if !may_defer {
                process.doing = Doing::Sending(content);
                return;
            }
            process.session.defer(self.now, &job, Some(6 << 20));
            process.deferred.push_back((job, Some(content)));
        } else {
            process.ledger.on_done(&job);
            process.session.defer(self.now, &job, None);
            process.deferred.extend(may_defer.then_some((job, None)));
        }
        self.process.jobs.remove(0);
    }

    fn confirm(&mut self, common: &mut Common) {
        let process = &mut self.process;
        let Some(sent) = process.deferred[0].1.map_or(Some(Ok(())), |content| process.sent.remove(&content)) else {
            return;
        };
        let (job, content) = process.deferred.pop_front().expect("it was there a moment ago");
        common.on_result(job.head.seq, content.is_some() && sent.is_ok());
        process.doing = Doing::Polling;
        let error = sent.err().map(|refusal| SendError::Refused { refusal, text: String::new() });
        match process.session.on_confirmed(error.as_ref(), self.now >= process.stops_at) {
            Some(Ending::Done) if content.is_some() => {
                assert_eq!(sent, Ok(()), "a job counts as done, although its result was refused");
                process.ledger.on_gone(job.head.seq);
            }
            Some(Ending::Done) => process.ledger.check_committed(job.head.seq),
            Some(_) => {}
            None => self.end(&job, end_of(sent)),
        }
    }

    fn end(&mut self, job: &Job, end: End) {
        match end {
            End::Sent | End::Gone => self.process.ledger.on_gone(job.head.seq),
            End::Fault(..) => self.process.ledger.on_tried(job),
            End::Done | End::Untouched => {}
        }
        let requests = self.process.session.on_end(self.now, job, end);
        self.ask(PROGRAM, requests);
    }

    fn feed(&mut self) {
        match self.process.session.poll_feeder(self.now) {
            Feed::Ask(request) => self.ask(FEEDER, vec![request]),
            Feed::Fetch(images) => self.process.calls[FEEDER].push_back(Call::Read(images[0].0, images[0].1)),
            Feed::Wait(_) => {}
        }
    }

    fn keep(&mut self, common: &Common) {
        if self.now < self.process.keeps_at {
            return;
        }
        self.process.keeps_at = self.now + RENEWAL_LOOK;
        let requests = self.process.session.poll_keeper(self.now);
        self.ask(KEEPER, requests);
        if self.process.calls[KEEPER].is_empty() {
            self.process.ledger.check_renewed(self.now, Duration::from_millis(common.rules[self.pool].lease_ms()));
        }
    }

    fn ask(&mut self, poller: usize, requests: Vec<Request>) {
        for request in requests {
            self.process.ledger.on_request(&request);
            self.process.calls[poller].push_back(Call::Ask(request));
        }
    }

    fn call(&mut self, world: &mut World, common: &Common, poller: usize) {
        let Some(call) = self.process.calls[poller].front() else { return };
        let name = POOLS[self.pool].to_owned();
        let question = match call {
            Call::Ask(Request { action, worker, .. }) => {
                let change = InboxChange { name, inbox: common.pools[self.pool], body: action.clone() };
                let mut worker = worker.clone();
                worker.avoids_suspects = poller == PROGRAM && common.floor.has_suspect();
                Question::Work(change, worker)
            }
            Call::Read(place, _) => Question::Peek(name, *place, 0),
        };
        self.callers[poller].ask(world, question);
    }

    fn take_answer(&mut self, world: &mut World, common: &Common, poller: usize) {
        let Some(answer) = self.callers[poller].answer.take() else { return };
        let process = &mut self.process;
        let recovery =
            answer.as_ref().err().map(|refusal| Recovery::of(&error_of(*refusal), true, self.now >= process.stops_at));
        match (process.calls[poller].pop_front().expect("it has asked"), answer) {
            (call @ Call::Ask(_), _) if poller == PROGRAM && recovery == Some(Recovery::Repeat) => {
                process.calls[poller].push_front(call)
            }
            (Call::Ask(request), answer) if recovery != Some(Recovery::Fail) => {
                let taken = answer.ok().and_then(|answer| Taken::of(&request.action, answer));
                if taken.is_none() {
                    process.calls[poller].retain(|call| matches!(call, Call::Read(..)));
                }
                process.ledger.on_answer(self.now, &request, taken.as_ref());
                process.session.on_answer(self.now, &request, taken);
            }
            (Call::Read(place, fingerprint), Ok(_)) => {
                let name = world.checks.history.image_at((common.pools[self.pool], place)).description.name();
                let content = name.trim_end_matches(".img").parse().expect("a name of this world");
                let facts = chunk_facts(content, 0, fingerprint.length.min(CHUNK_BYTES_MAX as u64) as u32);
                assert_eq!(self.callers[poller].facts, Some(facts), "a worker got wrong bytes");
                process.session.on_fetched(&[(place, fingerprint)], [(place, place.0.to_le_bytes().into())].into());
            }
            (Call::Read(place, fingerprint), Err(_)) if poller == FEEDER => {
                process.session.on_fetched(&[(place, fingerprint)], BTreeMap::new());
            }
            (Call::Read(place, _), Err(refusal)) => {
                let job = process.jobs.extract_if(.., |job| job.head.seq == place).next().expect("it reads its jobs");
                let end = match refusal {
                    Refusal::NotWaiting => End::Gone,
                    Refusal::Damaged => End::Fault(Back::Retry, "damaged".to_owned()),
                    _ if recovery != Some(Recovery::Fail) => End::Untouched,
                    _ => panic!("a worker that reads was told {refusal:?}"),
                };
                self.end(&job, end);
            }
            (Call::Ask(_), answer) => panic!("a worker was told {answer:?}"),
        }
        self.call(world, common, poller);
    }
}

/// See `Caller::with_deadline`.
fn error_of(refusal: Refusal) -> ClientError {
    match refusal {
        Refusal::NoLeader => {
            ClientError::TimedOut { what: "working", seconds: DEADLINE.as_secs(), troubles: Default::default() }
        }
        _ => ClientError::Refused { refusal, text: String::new() },
    }
}

/// Unlike the client's shell, it does not wait for a full receiver.
fn end_of(sent: Result<(), Refusal>) -> End {
    if let Ok(()) | Err(Refusal::NotWaiting) = sent { End::Sent } else { End::Untouched }
}
