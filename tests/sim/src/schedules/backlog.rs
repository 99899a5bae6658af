//! Many small images wait at once. They must simply queue up, and lost copies of them must be restored quickly.

use std::time::Duration;

use heliograph::administering::session::{Rpc, RpcReply};
use logic::io::limits::WITHDRAW_AFTER;
use proto::client::{Begin, ClientRequest, CoreSelector};
use proto::history::ForwardRequest;
use proto::ids::{CoreAddress, CoreId, ImageId, InboxSeq, Sequence, Term};
use proto::pools::PLACES_MAX;

use crate::environment::paths::NetworkPath;
use crate::history::draws::{ARCHIVE, ATTIC};
use crate::scenario::Run;
use crate::users::caller::SimCaller;
use crate::users::transfers::SenderUser;
use crate::users::transfers::hello;

const IMAGE_BYTES: u64 = 4096;
/// Of their usual rate, what all cameras together keep under overload.
const TOTAL_PERCENT_MIN: usize = 80;
/// What each of a few cameras keeps. They share full ports, so one's gain is another's loss.
const CAMERA_PERCENT_MIN: usize = 50;
/// The same in a crowd, where many a camera has only a handful of images in ten seconds.
const CROWD_CAMERA_PERCENT_MIN: usize = 25;

impl Run {
    /// Cameras fill ports of 1 Mbit/s. With a backlog they keep most of their rate, also if they `ignore_queues`.
    pub fn backlog_only_queues(&mut self, ignore_queues: bool) {
        self.set_up_cameras(2);
        for node in self.world.nodes() {
            self.world.limit_port(node, 125_000);
        }
        let before = self.disruptions();
        self.keep_in_flight(8, Duration::from_secs(3));
        let usual = self.keep_in_flight(8, Duration::from_secs(10));
        if ignore_queues {
            for sender in &mut self.senders {
                sender.ignore_queues();
            }
        }
        self.keep_in_flight(96, Duration::from_secs(15));
        let crowded = self.keep_in_flight(96, Duration::from_secs(20));
        expect_usual_rates(&usual, &crowded, 1200, CAMERA_PERCENT_MIN);
        assert_eq!(self.disruptions(), before, "the term, and how often a node was marked");
        self.settle();
    }

    /// Each camera opens hundreds of sessions at once, as a watched folder does. That must not multiply the records.
    pub fn keys_only_queue(&mut self, ignore_queues: bool) {
        self.set_up_cameras(2);
        self.senders = std::mem::take(&mut self.senders).into_iter().map(SenderUser::with_keys).collect();
        if ignore_queues {
            for sender in &mut self.senders {
                sender.ignore_queues();
            }
        }
        for node in self.world.nodes() {
            self.world.limit_port(node, 125_000);
        }
        let before = self.disruptions();
        let committed = self.world.checks.committed();
        let images = 200 * self.senders.len();
        for number in 0..images {
            self.submit_from(number % self.senders.len(), 0, 100);
        }
        self.eventually("the images are accepted", |run| run.oracle.open() == 0);
        let records = self.world.checks.committed() - committed;
        // Released senders ask again for each session that is not open within 5 s.
        assert!(records <= images as u64 * if ignore_queues { 7 } else { 3 }, "{records} records for {images} images");
        assert_eq!(self.disruptions(), before, "the term, and how often a node was marked");
        self.settle();
    }

    /// So many cameras fill the ports that images wait for seconds, although each has only a few under way.
    pub fn crowd_only_queues(&mut self) {
        self.set_up_cameras(20);
        for node in self.world.nodes() {
            self.world.limit_port(node, 250_000);
        }
        self.keep_in_flight(1, Duration::from_secs(3));
        let usual = self.keep_in_flight(1, Duration::from_secs(10));
        self.keep_in_flight(4, Duration::from_secs(10));
        let crowded = self.keep_in_flight(4, Duration::from_secs(20));
        assert_eq!((self.world.checks.marked_slow, self.world.checks.marked_far), (0, 0), "a busy node is marked");
        expect_usual_rates(&usual, &crowded, 2400, CROWD_CAMERA_PERCENT_MIN);
        self.settle();
    }

    /// A dozen replays fill the ports with the log alone. Each image costs about one record.
    pub fn replays_only_queue(&mut self) {
        const REPLAYS: usize = 12;
        const IMAGES: usize = 2 * PLACES_MAX;
        self.set_up_cameras(1);
        let [_, inbox, _] = self.add_history_user();
        self.scan(&[ATTIC], &[100; IMAGES]);
        for node in self.world.nodes() {
            self.world.limit_port(node, 62_500);
        }
        let before = self.disruptions();
        let committed = self.world.checks.committed();
        let request = |replay: usize, upto: InboxSeq| {
            Rpc::Forward(ForwardRequest {
                sender: "historian".to_owned(),
                key: 1 << 64 | replay as u128,
                name: ATTIC.to_owned(),
                inbox,
                places: (upto.0 + 1..=IMAGES as u64).take(PLACES_MAX).map(InboxSeq).collect(),
                receivers: vec![ARCHIVE.to_owned()],
                is_send_only: false,
            })
        };
        let mut replays = Vec::from_iter((0..REPLAYS).map(|replay| (replay, SimCaller::new(&mut self.world))));
        for (replay, caller) in &mut replays {
            caller.ask(&mut self.world, request(*replay, InboxSeq(0)));
        }
        let deadline = self.world.now + Duration::from_secs(120);
        while !replays.is_empty() {
            assert!(self.world.now < deadline, "{} replays are not done", replays.len());
            let events = self.step();
            replays.retain_mut(|(replay, caller)| {
                caller.listen(&mut self.world, &events);
                match caller.answer.take() {
                    Some(Ok(RpcReply::Forwarded(done))) if done.upto.0 == IMAGES as u64 => return false,
                    Some(Ok(RpcReply::Forwarded(done))) => caller.ask(&mut self.world, request(*replay, done.upto)),
                    other => assert!(other.is_none(), "{other:?}"),
                }
                true
            });
        }
        let records = (self.world.checks.committed() - committed) as usize;
        assert!(records <= REPLAYS * IMAGES * 11 / 10, "{records} records for {REPLAYS} times {IMAGES} images");
        assert_eq!(self.disruptions(), before, "the term, and how often a node was marked");
        self.settle();
    }

    /// All messages between the nodes are lost for a moment, too briefly for an election.
    pub fn lost_backlog_returns_at_once(&mut self) {
        self.set_up_cameras(1);
        self.senders[0].ignore_queues();
        self.world.rates.loss = 1000;
        for _ in 0..300 {
            self.submit_one(IMAGE_BYTES);
        }
        self.pass(Duration::from_millis(200));
        self.world.rates.loss = 0;
        self.pass(Duration::from_secs(4));
        assert_eq!(self.oracle.open(), 0, "images still wait");
        self.settle();
    }

    /// Images queue for one holder for much longer than the other one keeps an abandoned upload.
    pub fn queued_images_are_not_abandoned(&mut self) {
        self.world.plan.upload_idle = Duration::from_secs(6);
        self.cut_all_power(self.world.now); // Nodes read their settings when they start.
        self.set_up_cameras(1);
        self.world.lines.nodes = NetworkPath { delay: Duration::from_micros(100), bytes_per_second: 100_000 };
        self.senders[0].ignore_queues();
        for number in 0..40 {
            self.submit_to(number % self.names.len(), 100_000);
        }
        self.eventually("the images are accepted", |run| run.oracle.open() == 0);
        assert_eq!(self.oracle.refusals(), []);
        self.settle();
    }

    /// The first `Begin` of an image was lost. Its repetition waits behind the next image, whose connection is not read.
    pub fn image_behind_a_slow_upload_is_not_withdrawn(&mut self) {
        self.set_up_cameras(1);
        self.submit_to(0, 1000);
        self.eventually("the image is begun", |run| run.senders[0].newest_begin().is_some());
        let (_, last) = self.senders[0].newest_begin().expect("it was there a moment ago");
        self.eventually("the image is accepted", |run| run.oracle.open() == 0);
        let after = |count: u64| ImageId { sequence: Sequence(last.image.sequence.0 + count), ..last.image };
        let ingest = CoreAddress { node: self.world.nodes()[0], core: CoreId(0) };
        let conn = self.world.connect(ingest, hello(CoreSelector::Any));
        self.world.request(conn, ClientRequest::Begin(Begin { image: after(2), ..last.clone() }), None);
        for _ in 0..2 * WITHDRAW_AFTER.as_secs() {
            self.pass(Duration::from_secs(1));
            self.world.send_client_keepalive(conn);
        }
        assert!(!self.world.checks.state().is_decided(after(1)), "it was refused");
        self.world.hang_up(conn);
        self.settle();
    }

    fn disruptions(&self) -> (Option<Term>, u64) {
        let terms = self.world.nodes().into_iter().filter_map(|node| Some(self.world.raft_status(node)?.term));
        (terms.max(), self.world.checks.marked_down + self.world.checks.marked_slow + self.world.checks.marked_far)
    }

    /// Returns how many images of each camera were accepted in that time, scaled to a minute so that none is rounded off.
    fn keep_in_flight(&mut self, images: usize, duration: Duration) -> Vec<usize> {
        let accepted = |run: &Run| run.oracle.wants.len() - run.oracle.open();
        let before = accepted(self);
        let mut offered = Vec::from_iter(self.senders.iter().map(SenderUser::unfinished));
        let in_a_row = if self.world.plan.has_bundles { 16 } else { 1 }; // Images for the same receiver.
        let end = self.world.now + duration;
        while self.world.now < end {
            for (sender, offered) in offered.iter_mut().enumerate() {
                while self.senders[sender].unfinished() < images {
                    *offered += 1;
                    self.submit_from(sender, self.oracle.wants.len() / in_a_row % self.names.len(), IMAGE_BYTES);
                }
            }
            self.pass(Duration::from_millis(20));
        }
        let finished = Vec::from_iter(offered.iter().zip(&self.senders).map(|(all, sender)| all - sender.unfinished()));
        assert_eq!(finished.iter().sum::<usize>(), accepted(self) - before, "images were refused");
        finished.into_iter().map(|images| 60 * images / duration.as_secs() as usize).collect()
    }
}

/// Compares the cameras' images under overload with their `usual` ones, which must be more than `usual_total_min`.
fn expect_usual_rates(usual: &[usize], crowded: &[usize], usual_total_min: usize, camera_percent_min: usize) {
    let usual_total: usize = usual.iter().sum();
    let crowded_total: usize = crowded.iter().sum();
    let keeps_share = |(usual, crowded): (&usize, &usize)| *usual > 0 && 100 * crowded >= camera_percent_min * usual;
    assert!(
        usual_total > usual_total_min
            && 100 * crowded_total >= TOTAL_PERCENT_MIN * usual_total
            && usual.iter().zip(crowded).all(keeps_share),
        "{crowded:?} images a minute under overload, and {usual:?} before"
    );
}
