//! Tests of ordered pools. A letter is a camera, and so a key.

use proto::ids::{InboxId, InboxSeq};
use proto::key_order::{PoolOrder, order_key_hash};
use proto::pools::{GiveBackKind, InboxAction, InboxChange};
use proto::record::RecordBody;
use proto::refusal::Refusal;
use proto::rules::Rules;
use proto::workers::WorkerInfo;

use crate::group::state::{ApplyOutcome, PoolFeed, debug_dump};

/// A worker that takes runs, and is offered these keys.
fn worker(session: u64, keys: &str, batch: u32) -> WorkerInfo {
    let mut worker = WorkerInfo::new("w", 0);
    worker.session = session;
    worker.batch = batch;
    worker.keys = keys.chars().map(|key| order_key_hash(&key.to_string())).collect();
    worker
}

/// The places that a new lease gets, each with the place that it continues from.
fn lease(feed: &mut PoolFeed, worker: &WorkerInfo, lease: u64) -> Vec<(u64, u64)> {
    let action = InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(0), done: InboxSeq(0), wait_ms: 0 };
    feed.change_as(worker, action).unwrap();
    let previous = |place| feed.state.key_queues().turn_at((feed.inbox, place)).unwrap().previous.0;
    feed.state.leases().held_by(feed.inbox, lease, worker.batch).map(|out| (out.place.0, previous(out.place))).collect()
}

fn done(feed: &mut PoolFeed, worker: &WorkerInfo, places: &[u64]) -> u64 {
    feed.change_as(worker, InboxAction::Done { places: places.iter().copied().map(InboxSeq).collect() }).unwrap().images
}

fn order(feed: &PoolFeed) -> PoolOrder {
    *feed.state.inbox_status(feed.inbox).unwrap().order.unwrap()
}

fn pool(cameras: &str, rules: Rules) -> PoolFeed {
    let mut feed = PoolFeed::ordered(rules);
    feed.send_keys(cameras);
    feed
}

#[test]
fn batch_takes_from_its_keys_in_turn_and_only_a_prefetch_of_the_owner_extends_a_run() {
    let mut feed = pool("aaaaabb", Rules::default());
    let mut own = worker(7, "ab", 5);
    assert_eq!(lease(&mut feed, &own, 100), [(1, 0), (6, 0), (2, 1), (7, 6), (3, 2)]);
    assert_eq!(lease(&mut feed, &own, 200), []);
    let mut other = worker(8, "ab", 5);
    other.is_waiting = true;
    own.is_waiting = true;
    assert_eq!(lease(&mut feed, &other, 300), []);
    assert_eq!(lease(&mut feed, &own, 400), [(4, 3), (5, 4)]);
}

#[test]
fn worker_without_a_session_gets_one_image_of_each_key() {
    let mut feed = pool("aabb", Rules::default());
    let plain = worker(0, "ab", 4);
    assert_eq!(lease(&mut feed, &plain, 100), [(1, 0), (3, 0)]);
    assert_eq!(done(&mut feed, &plain, &[1]), 1);
    assert_eq!(lease(&mut feed, &plain, 200), [(2, 1)]);
}

#[test]
fn only_the_first_image_of_a_run_is_finished_and_only_by_its_worker() {
    let mut feed = pool("aaa", Rules::default());
    let [first, second] = [7, 8].map(|session| worker(session, "a", 3));
    lease(&mut feed, &first, 100);
    assert_eq!(
        [done(&mut feed, &first, &[2]), done(&mut feed, &second, &[1]), done(&mut feed, &first, &[1])],
        [0, 0, 1]
    );
    feed.tidy_after(60_000);
    assert_eq!(done(&mut feed, &first, &[2]), 0, "its lease has run out");
    assert_eq!(lease(&mut feed, &second, 200), [(2, 0)]);
    assert_eq!([done(&mut feed, &first, &[2]), done(&mut feed, &second, &[2])], [0, 1]);
}

#[test]
fn retry_waits_at_the_head_of_its_key_and_the_rest_of_the_run_waits_uncharged() {
    let mut feed = pool("aaab", Rules::default());
    let own = worker(7, "a", 3);
    lease(&mut feed, &own, 100);
    feed.back(100, GiveBackKind::Retry);
    assert_eq!((feed.state.leases().leased().count(), order(&feed).retrying_keys), (0, 1));
    assert_eq!(lease(&mut feed, &worker(7, "ab", 3), 200), [(4, 0)]);
    feed.pass(1000);
    assert_eq!(lease(&mut feed, &own, 300), [(1, 0)]);
    assert_eq!(done(&mut feed, &own, &[1]), 1);
    assert_eq!(lease(&mut feed, &own, 400), [(2, 1), (3, 2)]);
}

#[test]
fn failed_image_is_set_aside_and_comes_after_the_run_when_it_is_retried() {
    let mut feed = pool("aaaa", Rules::default());
    let mut own = worker(7, "a", 2);
    lease(&mut feed, &own, 100);
    feed.back(100, GiveBackKind::Reject);
    assert_eq!(lease(&mut feed, &own, 200), [(2, 0), (3, 2)]);
    feed.change(InboxAction::Retry { places: vec![InboxSeq(1)] });
    own.is_waiting = true;
    assert_eq!(lease(&mut feed, &own, 300), []);
    assert_eq!(done(&mut feed, &own, &[3, 2]), 2);
    own.is_waiting = false;
    assert_eq!(lease(&mut feed, &own, 400), [(1, 0)]);
    done(&mut feed, &own, &[1]);
    assert_eq!(lease(&mut feed, &own, 500), [(4, 0)], "nothing continues from an old image");
}

#[test]
fn rule_stops_the_key_until_its_failed_image_is_dropped() {
    let mut feed = pool("aaab", Rules { stops_key: Some(true), ..Rules::default() });
    let own = worker(7, "ab", 0);
    lease(&mut feed, &own, 100);
    feed.back(100, GiveBackKind::Reject);
    let stopped = order(&feed);
    assert_eq!((stopped.stopped_keys, stopped.stopped_images, stopped.stopped_at), (1, 2, vec![InboxSeq(1)]));
    assert_eq!(lease(&mut feed, &own, 200), [(4, 0)]);
    done(&mut feed, &own, &[4]);
    assert!(feed.state.inbox_status(feed.inbox).unwrap().is_drained());
    feed.change(InboxAction::Discard { places: vec![InboxSeq(1)], is_received: false, lease: 0 });
    assert_eq!(lease(&mut feed, &own, 300), [(2, 0)]);
}

#[test]
fn only_a_failed_image_is_leased_by_its_place() {
    let mut feed = pool("aa", Rules::default());
    let own = worker(7, "a", 0);
    let named =
        |lease, place| InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(place), done: InboxSeq(0), wait_ms: 0 };
    assert_eq!(feed.change_as(&own, named(1, 2)), Err(Refusal::BadRequest));
    lease(&mut feed, &own, 100);
    feed.back(100, GiveBackKind::Reject);
    assert_eq!(done(&mut feed, &own, &[1]), 0);
    assert!(feed.change_as(&own, named(2, 1)).unwrap().was_failed);
    assert_eq!(done(&mut feed, &own, &[1]), 1);
}

#[test]
fn key_without_images_is_forgotten_after_an_hour() {
    let mut feed = pool("a", Rules::default());
    let own = worker(7, "a", 0);
    lease(&mut feed, &own, 100);
    done(&mut feed, &own, &[1]);
    feed.tidy_after(3_599_000);
    assert_eq!(order(&feed).keys, 1);
    feed.tidy_after(1000);
    assert_eq!(
        format!("{:?}", feed.state.key_queues()),
        format!("{:?}", PoolFeed::ordered(Rules::default()).state.key_queues())
    );
}

#[test]
fn snapshot_has_the_keys_as_they_were_when_it_began() {
    let mut feed = pool("abcabc", Rules::default());
    let own = worker(7, "abc", 4);
    lease(&mut feed, &own, 100);
    feed.back(101, GiveBackKind::Reject);
    feed.back(102, GiveBackKind::Retry);
    let before = format!("{:?}", feed.state.key_queues());
    let rebuilt = feed.snapshot(|feed| {
        done(feed, &own, &[1, 4]);
        feed.send_keys("d");
    });
    assert!(debug_dump(&rebuilt).contains(&before), "{:?}\n{before}", rebuilt.key_queues());
}

#[test]
fn order_is_fixed_at_registration_and_a_sealed_pool_has_no_order_by_label() {
    let mut feed = pool("", Rules::default());
    let mut register = |name: &str, is_pool, order_by: &str, seal: &str, stops_key| {
        let rules = Rules { stops_key, ..Rules::default() };
        let body = InboxAction::Configure { is_pool, rules, seal: seal.into(), order_by: order_by.into() };
        let outcome =
            feed.apply(RecordBody::ChangeInbox(InboxChange { name: name.into(), inbox: InboxId(0), body }, None));
        matches!(outcome, ApplyOutcome::Inbox(Ok(_), _))
    };
    assert!(register("a", true, "", "", Some(true)) && register("plain", true, "", "", None));
    assert!(register("sealed", true, "origin", "age1x", None));
    assert!(!register("a", true, "origin", "", None) && !register("plain", true, "origin", "", None));
    assert!(!register("a", true, "", "age1x", None) && !register("new", true, "camera", "age1x", None));
    assert!(!register("new", false, "origin", "", None) && !register("plain", true, "", "", Some(true)));
}
