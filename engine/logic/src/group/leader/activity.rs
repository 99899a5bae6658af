//! Measures pools and their workers from the records that the leader applies. No decision depends on it.
//!
//! A `Done` or a result need not name its worker, and the state has forgotten the lease by then. So this keeps its own
//! list of who has which image.

// If a worker finishes an image after its lease ran out, the image counts for whoever has it then. Images that fail,
// expire or are dropped do not count as finished. An archiver that cannot reach its store gives its images back, so it
// shows no failures; its log has the error.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::activity::{ACTIVITY_PAGE, ActivityPage, BATCH_GRACE_MS, POOL_WORKERS_MAX, PoolActivity};
use proto::ids::{InboxId, InboxSeq};
use proto::lease_batches::lease_ids;
use proto::pools::{GiveBackKind, InboxAction, InboxChange};
use proto::record::RecordBody;
use proto::snapshot::AttemptedItem;
use proto::time::{LogTime, micros, millis};
use proto::workers::WorkerInfo;

use super::job_timer::{JobTimer, TimedJobEnd};
use super::sliding_window::{JobCounts, SlidingWindow};
use crate::group::state::{ApplyOutcome, State};
use crate::io::limits::{TIMED_JOBS_MAX, TIMED_WORKERS_MAX};

/// How often to look for leases that ended without a report from their worker.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

type JobKey = (InboxId, InboxSeq);

/// The leader's statistics of pools and workers. All times are log time.
#[derive(Debug, Default)]
pub(super) struct ActivityTracker {
    pools: BTreeMap<InboxId, PoolStats>,
    /// Named workers in all pools; at most `TIMED_WORKERS_MAX`.
    named: usize,
    /// The running jobs; at most `TIMED_JOBS_MAX`.
    jobs: BTreeMap<JobKey, TimedJob>,
    /// The same jobs by lease.
    places: BTreeMap<(InboxId, u64), InboxSeq>,
    /// The current log time. Never decreases.
    now: LogTime,
    sweep_due: LogTime,
}

#[derive(Debug)]
struct PoolStats {
    minute: SlidingWindow,
    total: JobCounts,
    /// Workers without a name, or beyond the limit, share the empty name.
    workers: BTreeMap<Arc<str>, JobTimer>,
}

/// An image that is leased to a worker.
#[derive(Debug)]
struct TimedJob {
    worker: Arc<str>,
    lease: u64,
    /// The first lease of its batch.
    request: u64,
    is_shared: bool,
}

impl ActivityTracker {
    /// This node begins to lead, and takes over the jobs that run.
    pub fn begin(&mut self, state: &State) {
        self.now = state.log_time();
        let mut former: Option<(&AttemptedItem, u64)> = None;
        for out in state.leases().leased().take(TIMED_JOBS_MAX) {
            let is_same_batch = |(other, _): &(&AttemptedItem, u64)| {
                out.is_shared && other.inbox == out.inbox && other.worker == out.worker && other.lease == out.lease - 1
            };
            let request = former.filter(is_same_batch).map_or(out.lease, |(_, request)| request);
            self.begin_job(out, request, false);
            former = Some((out, request));
        }
    }

    /// A worker asks for the next image of a pool.
    pub fn on_lease_request(&mut self, inbox: InboxId, worker: Option<&WorkerInfo>) {
        let now = self.now;
        let (_, timer) = self.worker(inbox, worker.map_or("", |worker| &worker.name));
        timer.heard_at = now;
        timer.rests_until = LogTime::ZERO;
    }

    /// A record was applied.
    pub fn on_record(&mut self, state: &State, record: &RecordBody, outcome: &ApplyOutcome) {
        self.now = self.now.max(state.log_time());
        for &inbox in outcome.accepted().unwrap_or_default().iter().filter(|inbox| state.inboxes().is_pool(**inbox)) {
            self.count(inbox, JobCounts { arrived: 1, ..JobCounts::default() });
        }
        if let (RecordBody::Ready(ready), ApplyOutcome::Result(..)) = (record, outcome)
            && let Some((inbox, place)) = ready.input
        {
            self.on_finished(state, inbox, &[place], 1);
        } else if let (RecordBody::ChangeInbox(change, worker), ApplyOutcome::Inbox(Ok(changed), _)) = (record, outcome)
        {
            self.on_change(state, change, worker.as_deref(), changed.images);
        }
    }

    /// Ends the jobs whose leases have run out or whose images were deleted, and forgets what is gone.
    pub fn on_tick(&mut self, state: &State, log_time: LogTime) {
        self.now = self.now.max(log_time);
        let now = self.now;
        if now < self.sweep_due {
            return;
        }
        self.sweep_due = now + SWEEP_INTERVAL;
        let leases = state.leases();
        let over = self.jobs.iter().filter(|(place, job)| leases.get(**place).is_none_or(|out| out.lease != job.lease));
        for place in Vec::from_iter(over.map(|(place, _)| *place)) {
            self.end_job(
                place,
                if leases.is_dispatched(place) { TimedJobEnd::Expired } else { TimedJobEnd::Untouched },
            );
        }
        self.pools.retain(|inbox, _| state.inboxes().is_pool(*inbox));
        for pool in self.pools.values_mut() {
            pool.workers.retain(|_, timer| !timer.is_gone(now));
        }
        self.named = self.pools.values().map(PoolStats::named).sum();
    }

    /// The pool of each worker that pauses between two batches, as an archiver does.
    pub fn resting(&self) -> impl Iterator<Item = InboxId> {
        self.pools.iter().flat_map(|(&inbox, pool)| {
            pool.workers.values().filter(|timer| timer.is_resting(self.now)).map(move |_| inbox)
        })
    }

    /// One pool with its workers.
    pub fn pool_activity(&self, state: &State, inbox: InboxId) -> PoolActivity {
        let mut activity = self.summary(state, inbox);
        let workers = self.pools.get(&inbox).into_iter().flat_map(|pool| &pool.workers);
        activity.workers = workers.map(|(name, timer)| timer.activity(name, self.now)).collect();
        // A worker that hangs is slow, whatever its former jobs took. Only whole seconds count, or the order flickers.
        activity.workers.sort_by_key(|worker| Reverse(worker.job_us.max(worker.running_ms / 1000 * 1_000_000)));
        activity
    }

    /// A page of the pools, from `first` on, that had images or workers under this leader. Omits the workers.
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
        let (sums, span) = pool.minute.total(self.now);
        activity.span_ms = millis(span);
        activity.arrived = sums.arrived;
        activity.finished = sums.finished;
        activity.jobs_total = pool.total.jobs;
        activity.job_ms_total = millis(pool.total.job_time);
        activity.failures_total = pool.total.failures;
        activity.slowest_job_us = pool.workers.values().map(|worker| worker.job_time(self.now)).max().map_or(0, micros);
        activity
    }

    /// Handles an applied change of a pool. `images` is how many it finished or gave back.
    fn on_change(&mut self, state: &State, change: &InboxChange, worker: Option<&WorkerInfo>, images: u64) {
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
                    GiveBackKind::Untouched => TimedJobEnd::Untouched,
                    GiveBackKind::Retry | GiveBackKind::Reject if batch > 1 => TimedJobEnd::FailedBatch,
                    GiveBackKind::Retry | GiveBackKind::Reject => TimedJobEnd::Failed,
                };
                for lease in lease_ids(lease, batch) {
                    if let Some(&place) = self.places.get(&(inbox, lease)) {
                        self.end_job((inbox, place), std::mem::replace(&mut ending, TimedJobEnd::Untouched));
                    }
                }
            }
            InboxAction::Configure { .. }
            | InboxAction::Renew { .. }
            | InboxAction::Retry { .. }
            | InboxAction::Discard { .. }
            | InboxAction::EnforceLimits { .. } => {}
        }
    }

    /// Counts `images` as finished at these places, including those finished by reviewers or after their leases
    /// expired.
    fn on_finished(&mut self, state: &State, inbox: InboxId, places: &[InboxSeq], images: u64) {
        if images == 0 {
            return;
        }
        self.count(inbox, JobCounts { finished: images, ..JobCounts::default() });
        for &place in places.iter().filter(|place| !state.leases().is_dispatched((inbox, **place))) {
            self.end_job((inbox, place), TimedJobEnd::Done);
        }
    }

    /// Starts timing a job. A repeated request changes nothing. Reviewers are people, and are not timed.
    fn begin_job(&mut self, out: &AttemptedItem, request: u64, is_ahead: bool) {
        let &AttemptedItem { inbox, place, lease, is_shared, .. } = out;
        if self.jobs.get(&(inbox, place)).is_some_and(|job| job.lease == lease) {
            return;
        }
        // The image or the lease's id may be used again before the next sweep.
        self.end_job((inbox, place), TimedJobEnd::Expired);
        if let Some(&former) = self.places.get(&(inbox, lease)) {
            self.end_job((inbox, former), TimedJobEnd::Expired);
        }
        if !out.reviewer.is_empty() || self.jobs.len() >= TIMED_JOBS_MAX {
            return;
        }
        let since = LogTime::from_millis(out.since_ms).min(self.now);
        let (worker, timer) = self.worker(inbox, &out.worker);
        timer.begin(request, is_ahead, since);
        self.jobs.insert((inbox, place), TimedJob { worker, lease, request, is_shared });
        self.places.insert((inbox, lease), place);
    }

    fn end_job(&mut self, job_key: JobKey, ending: TimedJobEnd) {
        let Some(job) = self.jobs.remove(&job_key) else { return };
        self.places.remove(&(job_key.0, job.lease));
        let pool = self.pools.get_mut(&job_key.0).expect("a pool is forgotten after its jobs");
        let timer = pool.workers.get_mut(&job.worker).expect("a worker with images is not forgotten");
        pool.total.add(timer.end(job.request, ending, self.now));
        if ending == TimedJobEnd::Done && job.is_shared {
            timer.rests_until = self.now + Duration::from_millis(BATCH_GRACE_MS);
        }
    }

    fn count(&mut self, inbox: InboxId, sums: JobCounts) {
        let now = self.now;
        self.pools.entry(inbox).or_insert_with(|| PoolStats::new(now)).minute.at(now).add(sums);
    }

    /// The name under which a worker is counted, and its timer.
    fn worker(&mut self, inbox: InboxId, name: &str) -> (Arc<str>, &mut JobTimer) {
        let now = self.now;
        let pool = self.pools.entry(inbox).or_insert_with(|| PoolStats::new(now));
        let name = match pool.workers.get_key_value(name) {
            Some((known, _)) => Arc::clone(known),
            None if !name.is_empty() && pool.named() < POOL_WORKERS_MAX && self.named < TIMED_WORKERS_MAX => {
                self.named += 1;
                name.into()
            }
            None => Arc::default(),
        };
        (Arc::clone(&name), pool.workers.entry(name).or_insert_with(|| JobTimer::new(now)))
    }
}

impl PoolStats {
    fn new(now: LogTime) -> PoolStats {
        PoolStats { minute: SlidingWindow::new(now), total: JobCounts::default(), workers: BTreeMap::new() }
    }

    fn named(&self) -> usize {
        self.workers.len() - usize::from(self.workers.contains_key(""))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "activity_test.rs"]
mod tests;
