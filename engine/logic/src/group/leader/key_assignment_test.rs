//! Tests of which worker gets which key. A letter is a camera, and so a key.

use std::collections::BTreeMap;

use proto::ids::{InboxSeq, NodeId};
use proto::pools::InboxAction;
use proto::rules::Rules;
use proto::workers::WorkerInfo;

use super::KeyAssigner;
use crate::group::state::PoolFeed;
use crate::io::mutant::Mutant;

const CAMERAS: &str = "abcdefghijkl";

/// A pool with a leader that has led for a while.
struct Site {
    feed: PoolFeed,
    assigner: KeyAssigner,
    leases: u64,
    /// The last worker of each key, and how often any key has changed its worker.
    workers: BTreeMap<String, u64>,
    moves: usize,
    /// Each worker is at the node with the number of its session.
    has_nodes: bool,
}

impl Site {
    fn new() -> Site {
        let feed = PoolFeed::ordered(Rules { lease_ms: Some(600_000), ..Rules::default() });
        let mut site = Site {
            feed,
            assigner: KeyAssigner::default(),
            leases: 0,
            workers: BTreeMap::new(),
            moves: 0,
            has_nodes: false,
        };
        site.pass(0);
        site.pass(10_000);
        site
    }

    fn pass(&mut self, ms: u64) {
        let now = self.feed.pass(ms);
        self.assigner.on_tick(&self.feed.state, now);
    }

    /// Leases one image, if the worker gets any.
    fn take(&mut self, session: u64) -> Option<InboxSeq> {
        let now = self.feed.pass(1);
        let pool = self.feed.inbox;
        let mut worker = WorkerInfo::default();
        worker.session = session;
        worker.near = if self.has_nodes { NodeId(session) } else { NodeId(0) };
        self.assigner.on_request(&self.feed.state, pool, &worker, now);
        worker.keys = self.assigner.keys_for(&self.feed.state, pool, &worker, InboxSeq(0), now);
        self.leases += 1;
        let lease =
            InboxAction::Lease { lease: self.leases, lease_ms: 0, place: InboxSeq(0), done: InboxSeq(0), wait_ms: 0 };
        let place = self.feed.change_as(&worker, lease).unwrap().leased?.seq;
        let key = self.feed.state.reader().image_at(pool, place).unwrap().turn.unwrap().key;
        self.moves += usize::from(self.workers.insert(key, session).is_some_and(|former| former != session));
        Some(place)
    }

    /// Each half second, every camera sends a frame, and these workers finish what they get.
    fn work(&mut self, cameras: &str, sessions: &[u64], seconds: usize) {
        for round in 0..2 * seconds {
            self.feed.send_keys(cameras);
            let mut turns = sessions.to_vec();
            turns.rotate_left(round % sessions.len());
            while turns
                .iter()
                .filter(|&&session| self.take(session).is_some_and(|place| self.feed.done(place.0) == 1))
                .count()
                > 0
            {}
            self.pass(500);
        }
    }

    /// How many keys each of these workers has, and the moves since the last call.
    fn shares<const N: usize>(&mut self, sessions: [u64; N]) -> ([usize; N], usize) {
        (
            sessions.map(|session| self.workers.values().filter(|own| **own == session).count()),
            std::mem::take(&mut self.moves),
        )
    }
}

#[test]
fn keys_are_spread_and_then_stay() {
    let run = || {
        let mut site = Site::new();
        site.work("", &[2, 3, 4], 1);
        site.work(CAMERAS, &[2, 3, 4], 30);
        site.shares([2, 3, 4])
    };
    assert_eq!(run(), ([4, 4, 4], 0));
    assert!(Mutant::KeysWander.while_planted(run).1 > 0);
}

#[test]
fn new_worker_gets_its_share_and_the_keys_of_an_absent_one_are_divided() {
    let mut site = Site::new();
    site.work(CAMERAS, &[2, 3], 5);
    site.shares([2, 3]);
    site.work(CAMERAS, &[2, 3, 4], 5);
    assert_eq!(site.shares([2, 3, 4]), ([4, 4, 4], 4));
    site.work(CAMERAS, &[3, 4], 5);
    assert_eq!(site.shares([2, 3, 4]), ([0, 6, 6], 4));
}

#[test]
fn keys_behind_a_long_job_go_to_an_idle_worker_and_do_not_return() {
    let mut site = Site::new();
    site.work(CAMERAS, &[2, 3], 5);
    site.shares([2, 3]);
    site.feed.send_keys(CAMERAS);
    let slow = site.take(2).unwrap();
    site.work(CAMERAS, &[3], 1);
    assert_eq!(site.shares([2, 3]), ([6, 6], 0), "a short wait moves nothing");
    site.work(CAMERAS, &[3], 3);
    assert_eq!(site.shares([2, 3]), ([1, 11], 5));
    site.feed.done(slow.0);
    site.work(CAMERAS, &[2, 3], 20);
    assert_eq!(site.shares([2, 3]), ([1, 11], 0));
}

#[test]
fn key_behind_a_stuck_job_goes_even_to_a_busy_worker() {
    let mut site = Site::new();
    site.work("abcd", &[2, 3], 5);
    site.feed.send_keys(&"abcd".repeat(100));
    site.take(2).unwrap();
    site.shares([2, 3]);
    for _ in 0..40 {
        let place = site.take(3).unwrap();
        site.feed.done(place.0);
        site.pass(500);
    }
    assert_eq!(site.shares([2, 3]), ([1, 3], 1));
}

#[test]
fn new_leader_moves_no_key_while_its_worker_reconnects() {
    let mut site = Site::new();
    site.work(CAMERAS, &[2, 3], 5);
    site.shares([2, 3]);
    site.assigner = KeyAssigner::default();
    site.work(CAMERAS, &[3], 4);
    site.work(CAMERAS, &[2, 3], 10);
    assert_eq!(site.shares([2, 3]), ([6, 6], 0));
}

#[test]
fn backlog_of_one_key_gets_no_more_turns_than_the_others() {
    let mut site = Site::new();
    site.work("ab", &[2], 1);
    site.feed.send_keys(&"a".repeat(100));
    site.feed.send_keys("bb");
    let places = Vec::from_iter((0..5).map(|_| site.take(2).inspect(|place| _ = site.feed.done(place.0)).unwrap().0));
    assert_eq!(places.iter().filter(|place| **place > 104).count(), 2, "{places:?}");
}

#[test]
fn new_key_goes_to_a_worker_whose_node_stores_it_unless_that_is_away() {
    let mut site = Site { has_nodes: true, ..Site::new() };
    assert_eq!([site.take(2), site.take(3)], [None; 2]);
    site.feed.send_key_to('a', 3);
    assert_eq!([site.take(2), site.take(3)], [None, Some(InboxSeq(1))]);
    site.feed.send_key_to('b', 3);
    site.feed.send_key_to('c', 2);
    assert_eq!(site.take(2), Some(InboxSeq(3)));
    site.pass(400);
    assert_eq!(site.take(2), Some(InboxSeq(2)));
}
