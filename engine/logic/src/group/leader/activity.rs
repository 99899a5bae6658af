//! Measures pools and their workers from the records that the leader applies. No decision depends on it.
//!
//! A `Done` or a result need not name its worker, and the state has forgotten the lease by then. So this keeps its own
//! list of who has which image.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use proto::activity::{ACTIVITY_PAGE, ActivityPage, POOL_WORKERS_MAX, PoolActivity, REST_MS};
use proto::batches::leases_from;
use proto::ids::{InboxId, InboxSeq};
use proto::pools::{Back, InboxAction, InboxChange};
use proto::record::RecordBody;
use proto::snapshot::OutItem;
use proto::workers::WorkerFacts;

use super::last_minute::{LastMinute, Sums};
use super::stopwatch::{Ending, Stopwatch};
use crate::group::state::{Outcome, State};
use crate::seam::limits::{TIMED_JOBS_MAX, TIMED_WORKERS_MAX};

/// How often leases are looked for that have ended without a word of their worker.
const SWEEP_MS: u64 = 1000;

type Place = (InboxId, InboxSeq);

/// The leader's statistics of pools and workers. All times are log time.
#[derive(Debug, Default)]
pub(super) struct Activity {
    pools: BTreeMap<InboxId, Pool>,
    named: usize,                               // workers in all pools; at most `TIMED_WORKERS_MAX`
    jobs: BTreeMap<Place, Job>,                 // at most `TIMED_JOBS_MAX`
    places: BTreeMap<(InboxId, u64), InboxSeq>, // the same jobs by lease
    now_ms: u64,                                // never falls
    sweep_ms: u64,
}

#[derive(Debug)]
struct Pool {
    minute: LastMinute,
    total: Sums,
    workers: BTreeMap<Arc<str>, Stopwatch>, // the empty name stands for all that have none, or find no room
}

/// An image that a worker has.
#[derive(Debug)]
struct Job {
    worker: Arc<str>,
    lease: u64,
    request: u64, // the first lease of its batch
    is_shared: bool,
}

impl Activity {
    /// This node begins to lead, and takes over the jobs that run.
    pub fn begin(&mut self, state: &State) {
        self.now_ms = state.log_time_ms();
        let mut former: Option<(&OutItem, u64)> = None;
        for out in state.leases().leased().take(TIMED_JOBS_MAX) {
            let is_same_batch = |(other, _): &(&OutItem, u64)| {
                out.is_shared && other.inbox == out.inbox && other.worker == out.worker && other.lease == out.lease - 1
            };
            let request = former.filter(is_same_batch).map_or(out.lease, |(_, request)| request);
            self.begin_job(out, request, false);
            former = Some((out, request));
        }
    }

    /// A worker asks for the next image of a pool.
    pub fn on_asked(&mut self, inbox: InboxId, worker: Option<&WorkerFacts>) {
        let now_ms = self.now_ms;
        let (_, stopwatch) = self.worker(inbox, worker.map_or("", |worker| &worker.name));
        stopwatch.heard_ms = now_ms;
        stopwatch.rests_until_ms = 0;
    }

    /// A record was applied.
    pub fn on_record(&mut self, state: &State, record: &RecordBody, outcome: &Outcome) {
        self.now_ms = self.now_ms.max(state.log_time_ms());
        for &inbox in outcome.accepted().unwrap_or_default().iter().filter(|inbox| state.inboxes().is_pool(**inbox)) {
            self.count(inbox, Sums { arrived: 1, ..Sums::default() });
        }
        if let (RecordBody::Ready(ready), Outcome::Result(..)) = (record, outcome)
            && let Some((inbox, place)) = ready.input
        {
            self.on_finished(state, inbox, &[place], 1);
        } else if let (RecordBody::ChangeInbox(change, worker), Outcome::Inbox(Ok(changed), _)) = (record, outcome) {
            self.on_change(state, change, worker.as_deref(), changed.images);
        }
    }

    /// Time passes. Ends the jobs whose leases have run out or whose images were deleted, and forgets what is gone.
    pub fn on_tick(&mut self, state: &State, log_ms: u64) {
        self.now_ms = self.now_ms.max(log_ms);
        let now_ms = self.now_ms;
        if now_ms < self.sweep_ms {
            return;
        }
        self.sweep_ms = now_ms + SWEEP_MS;
        let leases = state.leases();
        let over = self.jobs.iter().filter(|(place, job)| leases.get(**place).is_none_or(|out| out.lease != job.lease));
        for place in Vec::from_iter(over.map(|(place, _)| *place)) {
            self.end_job(place, if leases.is_out(place) { Ending::Expired } else { Ending::Untouched });
        }
        self.pools.retain(|inbox, _| state.inboxes().is_pool(*inbox));
        self.pools.values_mut().for_each(|pool| pool.workers.retain(|_, stopwatch| !stopwatch.is_gone(now_ms)));
        self.named = self.pools.values().map(Pool::named).sum();
    }

    /// The pool of each worker that pauses between two batches, as an archiver does.
    pub fn resting(&self) -> impl Iterator<Item = InboxId> {
        self.pools.iter().flat_map(|(&inbox, pool)| {
            pool.workers.values().filter(|stopwatch| stopwatch.is_resting(self.now_ms)).map(move |_| inbox)
        })
    }

    /// One pool with its workers.
    pub fn of_pool(&self, state: &State, inbox: InboxId) -> PoolActivity {
        let mut activity = self.summary(state, inbox);
        let workers = self.pools.get(&inbox).into_iter().flat_map(|pool| &pool.workers);
        activity.workers = workers.map(|(name, stopwatch)| stopwatch.activity(name, self.now_ms)).collect();
        // A worker that hangs is slow, whatever its former jobs took. Only whole seconds count, or the order flickers.
        activity.workers.sort_by_key(|worker| Reverse(worker.job_us.max(worker.running_ms / 1000 * 1_000_000)));
        activity
    }

    /// The pools from this one on that had images or workers under this leader, without the workers.
    pub fn page_from(&self, state: &State, first: InboxId) -> ActivityPage {
        let mut all = self.pools.range(first..).map(|(inbox, _)| *inbox).filter(|id| state.inboxes().is_pool(*id));
        let pools = all.by_ref().take(ACTIVITY_PAGE).map(|inbox| self.summary(state, inbox)).collect();
        ActivityPage { pools, next: all.next().unwrap_or_default() }
    }

    fn summary(&self, state: &State, inbox: InboxId) -> PoolActivity {
        let mut activity = PoolActivity::default();
        state.inboxes().name_of(inbox).unwrap_or_default().clone_into(&mut activity.name);
        activity.inbox = inbox;
        let Some(pool) = self.pools.get(&inbox) else { return activity };
        let (sums, span_ms) = pool.minute.total(self.now_ms);
        activity.span_ms = span_ms;
        activity.arrived = sums.arrived;
        activity.finished = sums.finished;
        activity.jobs_total = pool.total.jobs;
        activity.job_ms_total = pool.total.job_ms;
        activity.failures_total = pool.total.failures;
        activity.slowest_job_us = pool.workers.values().map(|worker| worker.job_us(self.now_ms)).max().unwrap_or(0);
        activity
    }

    /// The change has finished or given back so many `images`.
    fn on_change(&mut self, state: &State, change: &InboxChange, worker: Option<&WorkerFacts>, images: u64) {
        let inbox = change.inbox;
        let batch = worker.map_or(0, |worker| worker.batch);
        match change.body {
            InboxAction::Lease { lease, done, .. } => {
                self.on_finished(state, inbox, &[done], images);
                for out in state.leases().held_by(inbox, lease, batch) {
                    self.begin_job(out, lease, worker.is_some_and(|worker| worker.is_waiting));
                }
            }
            InboxAction::Done { ref places } | InboxAction::Discard { ref places, is_received: true, .. } => {
                self.on_finished(state, inbox, places, images);
            }
            InboxAction::GiveBack { lease, how, .. } => {
                let mut ending = match how {
                    Back::Untouched => Ending::Untouched,
                    Back::Retry | Back::Reject if batch > 1 => Ending::FailedBatch,
                    Back::Retry | Back::Reject => Ending::Failed,
                };
                for lease in leases_from(lease, batch) {
                    if let Some(&place) = self.places.get(&(inbox, lease)) {
                        self.end_job((inbox, place), std::mem::replace(&mut ending, Ending::Untouched));
                    }
                }
            }
            InboxAction::Configure { .. }
            | InboxAction::Renew { .. }
            | InboxAction::Revive { .. }
            | InboxAction::Discard { .. }
            | InboxAction::Tidy { .. } => {}
        }
    }

    /// So many `images` of these places are finished, also by reviewers, or after their leases ran out.
    fn on_finished(&mut self, state: &State, inbox: InboxId, places: &[InboxSeq], images: u64) {
        if images == 0 {
            return;
        }
        self.count(inbox, Sums { finished: images, ..Sums::default() });
        for &place in places.iter().filter(|place| !state.leases().is_out((inbox, **place))) {
            self.end_job((inbox, place), Ending::Done);
        }
    }

    /// A repeated request changes nothing. Reviewers are people, and are not timed.
    fn begin_job(&mut self, out: &OutItem, request: u64, is_ahead: bool) {
        let &OutItem { inbox, place, lease, is_shared, .. } = out;
        if self.jobs.get(&(inbox, place)).is_some_and(|job| job.lease == lease) {
            return;
        }
        // The image or the lease's id may be used again before the next sweep.
        self.end_job((inbox, place), Ending::Expired);
        if let Some(&former) = self.places.get(&(inbox, lease)) {
            self.end_job((inbox, former), Ending::Expired);
        }
        if !out.reviewer.is_empty() || self.jobs.len() >= TIMED_JOBS_MAX {
            return;
        }
        let since_ms = out.since_ms.min(self.now_ms);
        let (worker, stopwatch) = self.worker(inbox, &out.worker);
        stopwatch.begin(request, is_ahead, since_ms);
        self.jobs.insert((inbox, place), Job { worker, lease, request, is_shared });
        self.places.insert((inbox, lease), place);
    }

    fn end_job(&mut self, place: Place, ending: Ending) {
        let Some(job) = self.jobs.remove(&place) else { return };
        self.places.remove(&(place.0, job.lease));
        let pool = self.pools.get_mut(&place.0).expect("a pool is forgotten after its jobs");
        let stopwatch = pool.workers.get_mut(&job.worker).expect("a worker with images is not forgotten");
        pool.total.add(stopwatch.end(job.request, ending, self.now_ms));
        if ending == Ending::Done && job.is_shared {
            stopwatch.rests_until_ms = self.now_ms + REST_MS;
        }
    }

    fn count(&mut self, inbox: InboxId, sums: Sums) {
        let now_ms = self.now_ms;
        self.pools.entry(inbox).or_insert_with(|| Pool::new(now_ms)).minute.at(now_ms).add(sums);
    }

    /// The name under which a worker is counted, and its stopwatch.
    fn worker(&mut self, inbox: InboxId, name: &str) -> (Arc<str>, &mut Stopwatch) {
        let now_ms = self.now_ms;
        let pool = self.pools.entry(inbox).or_insert_with(|| Pool::new(now_ms));
        let name = match pool.workers.get_key_value(name) {
            Some((known, _)) => Arc::clone(known),
            None if !name.is_empty() && pool.named() < POOL_WORKERS_MAX && self.named < TIMED_WORKERS_MAX => {
                self.named += 1;
                name.into()
            }
            None => Arc::default(),
        };
        (Arc::clone(&name), pool.workers.entry(name).or_insert_with(|| Stopwatch::new(now_ms)))
    }
}

impl Pool {
    fn new(now_ms: u64) -> Pool {
        Pool { minute: LastMinute::new(now_ms), total: Sums::default(), workers: BTreeMap::new() }
    }

    fn named(&self) -> usize {
        self.workers.len() - usize::from(self.workers.contains_key(""))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "activity_test.rs"]
mod tests;
