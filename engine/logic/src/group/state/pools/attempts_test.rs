use proto::ids::InboxSeq;
use proto::pools::{GiveBackKind, InboxAction, InboxChange, InboxChanged, PoolStage, REASON_LEASE_EXPIRED, WorkStatus};
use proto::record::RecordBody;
use proto::rules::Rules;
use proto::workers::{RetryPolicy, WorkerInfo};

use crate::group::state::{ApplyOutcome, PoolFeed};

const LEASE_MS: u64 = 15_000;
const ATTEMPT_MS: u64 = 60_000;

/// A pool whose only image the worker `a` has, under lease 1.
fn leased(attempts: u32) -> PoolFeed {
    let rules = Rules { attempts: Some(attempts), attempt_ms: Some(ATTEMPT_MS), delay_ms: Some(1), ..Rules::default() };
    let mut feed = PoolFeed::of(true, rules).with(1);
    assert!(takes(&mut feed, "a", RetryPolicy::None, 1));
    feed
}

fn change(feed: &mut PoolFeed, worker: WorkerInfo, body: InboxAction) -> InboxChanged {
    let change = InboxChange { name: "a".into(), inbox: feed.inbox, body };
    let ApplyOutcome::Inbox(changed, _) = feed.apply(RecordBody::ChangeInbox(change, Some(Box::new(worker)))) else {
        panic!()
    };
    changed.unwrap()
}

fn takes(feed: &mut PoolFeed, name: &str, retries: RetryPolicy, lease: u64) -> bool {
    let mut worker = WorkerInfo::new(name, 0);
    worker.retries = retries;
    let body = InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(0), done: InboxSeq(0), wait_ms: 0 };
    change(feed, worker, body).leased.is_some()
}

fn back(feed: &mut PoolFeed, lease: u64, how: GiveBackKind) {
    change(feed, WorkerInfo::new("a", 0), InboxAction::GiveBack { lease, how, reason: "why".into() });
}

fn work(feed: &PoolFeed) -> WorkStatus {
    feed.state.leases().work_at((feed.inbox, InboxSeq(1))).unwrap()
}

#[test]
fn retry_is_kept_for_another_worker_and_the_last_one_for_longer() {
    for (attempts, kept_ms) in [(5, LEASE_MS), (2, ATTEMPT_MS)] {
        for (name, retries, waits) in [
            ("a", RetryPolicy::OfOthers, true),
            ("b", RetryPolicy::None, true),
            ("b", RetryPolicy::OfOthers, false),
            ("a", RetryPolicy::All, false),
        ] {
            let mut feed = leased(attempts);
            back(&mut feed, 1, GiveBackKind::Retry);
            assert_eq!(work(&feed).reason, "why (worker a)");
            feed.tidy_after(kept_ms);
            assert_eq!(takes(&mut feed, name, retries, 2), !waits);
            feed.tidy_after(1);
            assert!(takes(&mut feed, name, retries, 2));
        }
    }
}

#[test]
fn lease_that_ran_out_names_its_worker_but_not_to_the_next_one() {
    let mut feed = leased(5);
    feed.tidy_after(LEASE_MS);
    assert_eq!(work(&feed).reason, format!("{REASON_LEASE_EXPIRED} (worker a)"));
    assert_eq!(feed.lease_at(2, 1).leased.unwrap().work.unwrap().reason, format!("{REASON_LEASE_EXPIRED} (worker a)"));
}

#[test]
fn worker_corrects_a_lease_that_ran_out_also_after_a_snapshot() {
    let cases = [
        (GiveBackKind::Untouched, PoolStage::Waiting, 0, ""),
        (GiveBackKind::Retry, PoolStage::Failed, 1, "why (worker a)"),
        (GiveBackKind::Reject, PoolStage::Failed, 1, "why"),
    ];
    for (how, stage, attempts, reason) in cases {
        let mut feed = leased(1);
        feed.tidy_after(LEASE_MS);
        feed.state = feed.snapshot(|_| {});
        back(&mut feed, 1, how);
        assert_eq!(work(&feed), WorkStatus { stage, attempts, reason: reason.into() });
    }
}

#[test]
fn refund_counts_once_and_neither_ends_a_later_lease_nor_undoes_a_rejection() {
    for (is_rejected, expected) in [(false, (PoolStage::Leased, 1)), (true, (PoolStage::Failed, 2))] {
        let mut feed = leased(5);
        feed.tidy_after(LEASE_MS);
        feed.lease_at(2, 1);
        if is_rejected {
            feed.back(2, GiveBackKind::Reject);
        }
        for _ in 0..2 {
            back(&mut feed, 1, GiveBackKind::Untouched);
        }
        assert_eq!((work(&feed).stage, work(&feed).attempts), expected);
    }
}

#[test]
fn lease_whose_answer_was_lost_costs_no_attempt() {
    let mut feed = leased(1);
    feed.tidy_after(LEASE_MS);
    assert!(takes(&mut feed, "a", RetryPolicy::None, 1));
    assert_eq!(work(&feed), WorkStatus { stage: PoolStage::Leased, attempts: 1, reason: String::new() });
}

#[test]
fn only_a_waiting_worker_keeps_its_lease_beyond_the_time_for_an_attempt() {
    for (is_waiting, expected) in [(true, PoolStage::Leased), (false, PoolStage::Failed)] {
        let mut feed = leased(1);
        let mut worker = WorkerInfo::new("a", 0);
        worker.is_waiting = is_waiting;
        for _ in 0..20 {
            change(&mut feed, worker.clone(), InboxAction::Renew { lease: 1, lease_ms: 0 });
            feed.tidy_after(ATTEMPT_MS / 10);
        }
        assert_eq!(work(&feed).stage, expected);
    }
}

#[test]
fn worker_that_avoids_suspect_images_gets_those_behind_them() {
    let mut feed = leased(5).with(1);
    for _ in 0..2 {
        feed.tidy_after(LEASE_MS);
    }
    let mut worker = WorkerInfo::new("b", 0);
    worker.avoids_suspects = true;
    let body = InboxAction::Lease { lease: 2, lease_ms: 0, place: InboxSeq(0), done: InboxSeq(0), wait_ms: 0 };
    assert_eq!(change(&mut feed, worker, body).leased.unwrap().seq, InboxSeq(2));
    assert!(takes(&mut feed, "b", RetryPolicy::All, 3));
}

fn batching(batch: u32) -> WorkerInfo {
    let mut worker = WorkerInfo::new("a", 0);
    worker.batch = batch;
    worker
}

/// The places of a batch, and their attempts.
fn batch_of(feed: &mut PoolFeed, lease: u64, count: u32) -> Vec<(u64, u32)> {
    let changed = change(
        feed,
        batching(count),
        InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(0), done: InboxSeq(0), wait_ms: 0 },
    );
    let images = feed.state.reader().leases(lease, &changed).images;
    images.into_iter().map(|leased| (leased.image.seq.0, leased.image.work.unwrap().attempts)).collect()
}

#[test]
fn failed_batch_charges_no_image_and_each_is_next_leased_alone() {
    for runs_out in [true, false] {
        let mut feed = PoolFeed::of(true, Rules { attempts: Some(1), ..Rules::default() }).with(5);
        assert_eq!(batch_of(&mut feed, 1000, 2), [(1, 1), (2, 1)]);
        feed.state = feed.snapshot(|_| ());
        if runs_out {
            feed.tidy_after(LEASE_MS);
        } else {
            change(
                &mut feed,
                batching(2),
                InboxAction::GiveBack { lease: 1000, how: GiveBackKind::Retry, reason: "why".into() },
            );
        }
        assert_eq!([2000, 3000].map(|lease| batch_of(&mut feed, lease, 9)), [[(1, 1)], [(2, 1)]]);
        assert_eq!(batch_of(&mut feed, 4000, 9).len(), 3);
        feed.tidy_after(LEASE_MS);
        assert_eq!(
            feed.state.inbox_status(feed.inbox).unwrap().pool.map(|pool| (pool.failed, pool.waiting)),
            Some((2, 3))
        );
    }
}

#[test]
fn batch_is_repeated_renewed_and_given_back_while_its_images_end_one_by_one() {
    let mut feed = PoolFeed::of(true, Rules::default()).with(5);
    let first = batch_of(&mut feed, 1000, 4);
    assert_eq!([1, 9].map(|count| batch_of(&mut feed, 1000, count)), [first.clone(), first]);
    back(&mut feed, 1000, GiveBackKind::Reject);
    assert_eq!((work(&feed).stage, feed.done(2)), (PoolStage::Failed, 1));
    feed.tidy_after(LEASE_MS - 1);
    assert!(!change(&mut feed, batching(4), InboxAction::Renew { lease: 1000, lease_ms: 0 }).is_over);
    feed.tidy_after(LEASE_MS - 1);
    let rest = InboxAction::GiveBack { lease: 1000, how: GiveBackKind::Untouched, reason: String::new() };
    assert_eq!(change(&mut feed, batching(4), rest).images, 2);
    assert_eq!(batch_of(&mut feed, 2000, 9), [(3, 1), (4, 1), (5, 1)]);
}

#[test]
fn image_that_waits_behind_others_is_never_charged_for_them() {
    let mut feed = PoolFeed::of(true, Rules { attempts: Some(1), ..Rules::default() }).with(2);
    let ask_ahead = |feed: &mut PoolFeed, lease| {
        let mut worker = batching(1);
        worker.is_waiting = true;
        let body = InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(0), done: InboxSeq(0), wait_ms: 0 };
        change(feed, worker, body).leased.map(|image| image.seq.0)
    };
    assert_eq!(ask_ahead(&mut feed, 1000), Some(1));
    feed.tidy_after(LEASE_MS);
    assert_eq!(ask_ahead(&mut feed, 2000), None, "the retry comes first, and alone");
    assert_eq!(batch_of(&mut feed, 2000, 9), [(1, 1)]);
    assert_eq!(ask_ahead(&mut feed, 3000), Some(2));
}
