//! What the leader makes of the records of workers.

use proto::activity::{BATCH_GRACE_MS, POOL_WORKERS_MAX, PoolActivity};
use proto::audit::Author;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::pools::{GiveBackKind, InboxAction, InboxChange};
use proto::record::{Record, RecordBody};
use proto::rules::Rules;
use proto::time::LogTime;
use proto::workers::WorkerInfo;

use super::ActivityTracker;
use crate::group::state::{PoolFeed, State};
use crate::io::limits::{TIMED_JOBS_MAX, TIMED_WORKERS_MAX};

/// A leader with one pool.
struct PoolFixture {
    state: State,
    inbox: InboxId,
    activity: ActivityTracker,
    now_ms: u64,
    lease: u64,
}

/// The first lease of a request, and the places that it got.
type LeasedBatch = (u64, Vec<InboxSeq>);

impl PoolFixture {
    fn with(images: usize) -> PoolFixture {
        let PoolFeed { state, inbox, .. } = PoolFeed::of(true, Rules::default()).with(images);
        let mut site = PoolFixture {
            now_ms: state.log_time().as_millis(),
            state,
            inbox,
            activity: ActivityTracker::default(),
            lease: 0,
        };
        site.elect();
        site
    }

    fn elect(&mut self) {
        self.activity = ActivityTracker::default();
        self.activity.begin(&self.state);
    }

    fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        self.activity.on_tick(&self.state, LogTime::from_millis(self.now_ms));
    }

    fn apply(&mut self, body: RecordBody, by: Option<Author>) {
        let record = Record { by: by.map(Box::new), ..Record::new(self.now_ms, self.now_ms, body) };
        let outcome = self.state.apply(LogIndex(self.state.applied().0 + 1), &record);
        self.activity.on_record(&self.state, &record.body, &outcome);
    }

    fn change(&mut self, body: InboxAction, worker: Option<WorkerInfo>) {
        let change = InboxChange { name: "a".into(), inbox: self.inbox, body };
        self.apply(RecordBody::ChangeInbox(change, worker.map(Box::new)), None);
    }

    fn take(&mut self, name: &str, batch: u32, is_ahead: bool) -> LeasedBatch {
        self.lease += 1000;
        self.take_again(name, batch, is_ahead)
    }

    fn take_again(&mut self, name: &str, batch: u32, is_ahead: bool) -> LeasedBatch {
        let mut worker = WorkerInfo::new(name, 0);
        worker.batch = batch;
        worker.is_waiting = is_ahead;
        self.activity.on_lease_request(self.inbox, Some(&worker));
        self.change(lease(self.lease, 0), Some(worker));
        (self.lease, self.state.leases().held_by(self.inbox, self.lease, batch).map(|out| out.place).collect())
    }

    /// As over HTTP, without the worker's name.
    fn finish(&mut self, places: &[InboxSeq]) {
        self.change(InboxAction::Done { places: places.to_vec() }, None);
    }

    fn give_back(&mut self, lease: u64, batch: u32, how: GiveBackKind) {
        let mut worker = WorkerInfo::default();
        worker.batch = batch;
        self.change(InboxAction::GiveBack { lease, how, reason: String::new() }, Some(worker));
    }

    fn pool(&self) -> PoolActivity {
        self.activity.pool_activity(&self.state, self.inbox)
    }

    #[track_caller]
    fn check(&self, expected: &[&str]) {
        let found = Vec::from_iter(self.pool().workers.iter().map(|worker| {
            let name = &worker.name;
            let state = worker.state();
            let ms = worker.job_us / 1000;
            format!("{name} {state}: {} done, {} failed, {ms} ms", worker.finished, worker.failures)
        }));
        assert_eq!(found, expected);
    }
}

fn lease(lease: u64, place: u64) -> InboxAction {
    InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(place), done: InboxSeq(0), wait_ms: 0 }
}

#[test]
fn slowest_worker_comes_first_and_repeated_requests_count_once() {
    let mut site = PoolFixture::with(11);
    let (_, slow) = site.take("slow", 0, false);
    for _ in 0..10 {
        let (_, quick) = site.take("quick", 0, false);
        site.pass(100);
        site.take_again("quick", 0, false);
        site.pass(100);
        for _ in 0..2 {
            site.finish(&quick);
        }
    }
    site.finish(&slow);
    site.check(&["slow idle: 1 done, 0 failed, 2000 ms", "quick idle: 10 done, 0 failed, 200 ms"]);
    let pool = site.pool();
    assert_eq!((pool.out_per_second(), pool.workers[1].per_second()), (5.5, 5.0));
    assert_eq!((pool.jobs_total, pool.job_ms_total, pool.slowest_job_us), (11, 4000, 2_000_000));
}

#[test]
fn wait_behind_prefetched_images_is_no_job_time_however_many_jobs_run_at_once() {
    for jobs in [1, 4] {
        let mut site = PoolFixture::with(jobs * 50);
        let mut running = Vec::from_iter((0..jobs).map(|_| site.take("w", 10, false).1));
        for _ in 0..5 {
            site.pass(100);
            let ahead = Vec::from_iter((0..jobs).map(|_| site.take("w", 10, true).1));
            site.pass(100);
            for places in std::mem::replace(&mut running, ahead).iter() {
                site.finish(places);
            }
        }
        site.check(&[&format!("w idle: {} done, 0 failed, 20 ms", jobs * 50)]);
    }
}

#[test]
fn failures_rejections_and_expiries_count_and_a_whole_batch_counts_once() {
    let mut site = PoolFixture::with(40);
    let taken = [("fails", 0), ("rejects", 0), ("returns", 8), ("batch", 8), ("dies", 8)];
    let [fails, rejects, returns, batch, _] = taken.map(|(name, batch)| site.take(name, batch, false).0);
    site.pass(300);
    site.give_back(fails, 0, GiveBackKind::Retry);
    site.pass(100);
    site.give_back(rejects, 0, GiveBackKind::Reject);
    site.give_back(returns, 8, GiveBackKind::Untouched);
    site.give_back(batch, 8, GiveBackKind::Retry);
    site.pass(15_000);
    assert_eq!((&*site.pool().workers[0].name, site.pool().workers[0].running_ms), ("dies", 15_400));
    site.change(InboxAction::EnforceLimits { may_drop: false }, None);
    site.pass(1000);
    site.check(&[
        "rejects absent: 0 done, 1 failed, 400 ms",
        "fails absent: 0 done, 1 failed, 300 ms",
        "batch absent: 0 done, 1 failed, 0 ms",
        "dies absent: 0 done, 1 failed, 0 ms",
        "returns absent: 0 done, 0 failed, 0 ms",
    ]);
    assert_eq!((site.pool().failures_total, site.pool().finished), (4, 0));
}

#[test]
fn image_that_is_leased_again_at_once_is_a_failure_of_its_former_worker() {
    let mut site = PoolFixture::with(1);
    let mut brief = WorkerInfo::new("dies", 0);
    brief.batch = 2;
    site.change(lease(1, 0), Some(brief));
    site.pass(15_000);
    site.change(InboxAction::EnforceLimits { may_drop: false }, None);
    let (_, places) = site.take("next", 0, false);
    site.pass(50);
    site.finish(&places);
    site.check(&["next idle: 1 done, 0 failed, 50 ms", "dies absent: 0 done, 1 failed, 0 ms"]);
}

#[test]
fn new_leader_times_the_jobs_that_run() {
    let mut site = PoolFixture::with(9);
    let [(_, single), (_, batch)] = [("single", 0), ("batch", 8)].map(|(name, batch)| site.take(name, batch, false));
    site.pass(3000);
    site.elect();
    site.pass(1000);
    site.finish(&[single, batch].concat());
    site.check(&["single idle: 1 done, 0 failed, 4000 ms", "batch idle: 8 done, 0 failed, 500 ms"]);
}

#[test]
fn figures_cover_the_last_minute_and_a_longer_job_keeps_its_time() {
    let mut site = PoolFixture::with(3);
    let (failed, _) = site.take("w", 0, false);
    site.give_back(failed, 0, GiveBackKind::Reject);
    let (_, places) = site.take("w", 0, false);
    site.pass(100_000);
    site.finish(&places);
    let (_, places) = site.take("w", 0, false);
    site.pass(90_000);
    site.check(&["w working: 0 done, 0 failed, 100000 ms"]);
    assert_eq!((site.pool().workers[0].failures_total, site.pool().out_per_second()), (1, 0.0));
    site.finish(&places);
    site.pass(60_000);
    site.check(&[]);
    assert_eq!((site.pool().jobs_total, site.pool().job_ms_total), (3, 190_000));
}

#[test]
fn worker_rests_after_a_batch_until_it_asks_again_or_its_time_is_over() {
    let mut site = PoolFixture::with(3);
    for asks_again in [true, false] {
        let (_, places) = site.take("archiver", 1, false);
        assert_eq!(site.activity.resting().count(), 0, "it counts as busy");
        site.finish(&places);
        site.pass(BATCH_GRACE_MS - 1);
        assert_eq!(site.activity.resting().count(), 1);
        match asks_again {
            true => site.activity.on_lease_request(site.inbox, Some(&WorkerInfo::new("archiver", 0))),
            false => site.pass(1),
        }
        assert_eq!(site.activity.resting().count(), 0);
    }
}

#[test]
fn reviewer_is_no_worker_but_finishes_images() {
    let mut site = PoolFixture::with(1);
    let change = InboxChange { name: "a".into(), inbox: site.inbox, body: lease(1, 1) };
    site.apply(RecordBody::ChangeInbox(change, None), Some(Author::new("anna", "0a1b2c3d")));
    site.finish(&[InboxSeq(1)]);
    site.check(&[]);
    assert_eq!(site.pool().finished, 1);
}

#[test]
fn workers_beyond_the_bounds_share_one_row_until_others_are_forgotten() {
    let mut site = PoolFixture::with(1);
    let flood = |site: &mut PoolFixture, inbox| {
        for number in 0..2 * POOL_WORKERS_MAX {
            site.activity.on_lease_request(inbox, Some(&WorkerInfo::new(&format!("host:{number}"), 0)));
        }
    };
    let inbox = site.inbox;
    flood(&mut site, inbox);
    let (_, places) = site.take("late", 0, false);
    site.pass(70);
    site.finish(&places);
    let pool = site.pool();
    assert_eq!(pool.workers.len(), POOL_WORKERS_MAX + 1);
    assert_eq!((&*pool.workers[0].name, pool.workers[0].job_us), ("", 70_000));

    for other in 100..120 {
        flood(&mut site, InboxId(other));
    }
    let rows: usize = site.activity.pools.values().map(|pool| pool.workers.len()).sum();
    assert_eq!(rows, TIMED_WORKERS_MAX + 21);
    site.pass(60_000);
    assert_eq!((site.activity.named, site.activity.pools.len()), (0, 1));
    site.take("late", 0, false);
    site.check(&["late idle: 0 done, 0 failed, 0 ms"]);
}

#[test]
fn jobs_beyond_the_bound_are_not_timed_and_all_go_with_their_pool() {
    let mut site = PoolFixture::with(1);
    let (_, places) = site.take("w", 0, false);
    let mut out = site.state.leases().at((site.inbox, places[0])).clone();
    for number in 2..TIMED_JOBS_MAX as u64 + 100 {
        out.place = InboxSeq(number);
        out.lease = 5000 + number;
        site.activity.begin_job(&out, out.lease, true);
    }
    assert_eq!((site.activity.jobs.len(), site.activity.places.len()), (TIMED_JOBS_MAX, TIMED_JOBS_MAX));
    site.apply(RecordBody::Dropped { inbox: site.inbox, upto: InboxSeq(u64::MAX), unregister: true }, None);
    site.pass(1000);
    assert!(site.activity.jobs.is_empty() && site.activity.places.is_empty() && site.activity.pools.is_empty());
}
