use proto::ids::InboxSeq;
use proto::pools::{Back, InboxAction, InboxChange, InboxChanged, REASON_OF_TIME, Stage, Work};
use proto::record::RecordBody;
use proto::rules::Rules;
use proto::workers::{Retries, WorkerFacts};

use crate::group::state::{Outcome, PoolFeed};

const LEASE_MS: u64 = 15_000;
const ATTEMPT_MS: u64 = 60_000;

/// A pool whose only image the worker `a` has, under lease 1.
fn leased(attempts: u32) -> PoolFeed {
    let rules = Rules { attempts: Some(attempts), attempt_ms: Some(ATTEMPT_MS), delay_ms: Some(1), ..Rules::default() };
    let mut feed = PoolFeed::of(true, rules).with(1);
    assert!(takes(&mut feed, "a", Retries::None, 1));
    feed
}

fn change(feed: &mut PoolFeed, worker: WorkerFacts, body: InboxAction) -> InboxChanged {
    let change = InboxChange { name: "a".into(), inbox: feed.inbox, body };
    let Outcome::Inbox(changed, _) = feed.apply(RecordBody::ChangeInbox(change, Some(Box::new(worker)))) else {
        panic!()
    };
    changed.unwrap()
}

fn takes(feed: &mut PoolFeed, name: &str, retries: Retries, lease: u64) -> bool {
    let mut worker = WorkerFacts::new(name, 0);
    worker.retries = retries;
    let body = InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(0), done: InboxSeq(0), wait_ms: 0 };
    change(feed, worker, body).leased.is_some()
}

fn back(feed: &mut PoolFeed, lease: u64, how: Back) {
    change(feed, WorkerFacts::new("a", 0), InboxAction::GiveBack { lease, how, reason: "why".into() });
}

fn work(feed: &PoolFeed) -> Work {
    feed.state.leases().work_at((feed.inbox, InboxSeq(1))).unwrap()
}

#[test]
fn retry_is_kept_for_another_worker_and_the_last_one_for_longer() {
    for (attempts, kept_ms) in [(5, LEASE_MS), (2, ATTEMPT_MS)] {
        for (name, retries, waits) in [
            ("a", Retries::OfOthers, true),
            ("b", Retries::None, true),
            ("b", Retries::OfOthers, false),
            ("a", Retries::All, false),
        ] {
            let mut feed = leased(attempts);
            back(&mut feed, 1, Back::Retry);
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
    assert_eq!(work(&feed).reason, format!("{REASON_OF_TIME} (worker a)"));
    assert_eq!(feed.lease_at(2, 1).leased.unwrap().work.unwrap().reason, format!("{REASON_OF_TIME} (worker a)"));
}

#[test]
fn worker_corrects_a_lease_that_ran_out_also_after_a_snapshot() {
    let cases = [
        (Back::Untouched, Stage::Waiting, 0, ""),
        (Back::Retry, Stage::Failed, 1, "why (worker a)"),
        (Back::Reject, Stage::Failed, 1, "why"),
    ];
    for (how, stage, attempts, reason) in cases {
        let mut feed = leased(1);
        feed.tidy_after(LEASE_MS);
        feed.state = feed.snapshot(|_| {});
        back(&mut feed, 1, how);
        assert_eq!(work(&feed), Work { stage, attempts, reason: reason.into() });
    }
}

#[test]
fn refund_counts_once_and_neither_ends_a_later_lease_nor_undoes_a_rejection() {
    for (is_rejected, expected) in [(false, (Stage::Leased, 1)), (true, (Stage::Failed, 2))] {
        let mut feed = leased(5);
        feed.tidy_after(LEASE_MS);
        feed.lease_at(2, 1);
        if is_rejected {
            feed.back(2, Back::Reject);
        }
        (0..2).for_each(|_| back(&mut feed, 1, Back::Untouched));
        assert_eq!((work(&feed).stage, work(&feed).attempts), expected);
    }
}

#[test]
fn lease_whose_answer_was_lost_costs_no_attempt() {
    let mut feed = leased(1);
    feed.tidy_after(LEASE_MS);
    assert!(takes(&mut feed, "a", Retries::None, 1));
    assert_eq!(work(&feed), Work { stage: Stage::Leased, attempts: 1, reason: String::new() });
}

#[test]
fn only_a_waiting_worker_keeps_its_lease_beyond_the_time_for_an_attempt() {
    for (is_waiting, expected) in [(true, Stage::Leased), (false, Stage::Failed)] {
        let mut feed = leased(1);
        let mut worker = WorkerFacts::new("a", 0);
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
    (0..2).for_each(|_| feed.tidy_after(LEASE_MS));
    let mut worker = WorkerFacts::new("b", 0);
    worker.avoids_suspects = true;
    let body = InboxAction::Lease { lease: 2, lease_ms: 0, place: InboxSeq(0), done: InboxSeq(0), wait_ms: 0 };
    assert_eq!(change(&mut feed, worker, body).leased.unwrap().seq, InboxSeq(2));
    assert!(takes(&mut feed, "b", Retries::All, 3));
}

fn batching(batch: u32) -> WorkerFacts {
    let mut worker = WorkerFacts::new("a", 0);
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
                InboxAction::GiveBack { lease: 1000, how: Back::Retry, reason: "why".into() },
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
    back(&mut feed, 1000, Back::Reject);
    assert_eq!((work(&feed).stage, feed.done(2)), (Stage::Failed, 1));
    feed.tidy_after(LEASE_MS - 1);
    assert!(!change(&mut feed, batching(4), InboxAction::Renew { lease: 1000, lease_ms: 0 }).is_over);
    feed.tidy_after(LEASE_MS - 1);
    let rest = InboxAction::GiveBack { lease: 1000, how: Back::Untouched, reason: String::new() };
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
