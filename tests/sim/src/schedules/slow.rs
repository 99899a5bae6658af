//! Nodes that stay slow, by pauses or by their disks, and what the cluster must do about them.

use std::time::Duration;

use heliograph::connecting::actions::Routing;
use proto::ids::NodeId;
use proto::time::Timestamp;

use crate::faults::Fault;
use crate::scenario::{Run, RunSummary};
use crate::users::transfers::SenderUser;
use crate::world::{World, WorldEvent};

/// `Fault::Pauses`: a pause, and the time from one to the next.
const PAUSE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_millis(270));
/// `Fault::DyingDisk`: what each write takes.
const WRITE_TIME: Duration = Duration::from_millis(100);
/// Longer than any schedule.
const FOR_GOOD: Duration = Duration::from_secs(3600);
/// Bytes of each image.
const LENGTH: u64 = 1000;
/// Time between two rounds of images.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// A healthy cluster delivers a round within this time. Nothing that waits for a slow node does.
const PROMPT: Duration = Duration::from_millis(30);

/// How slow a node is.
#[derive(Debug, Default)]
pub(crate) struct NodeSlowness {
    /// By any fault, at any time.
    pub was_slowed: bool,
    /// Begun so far.
    pub chunk_writes: u64,
    /// What its drives write together; 0 for any number. The log passes their queue.
    pub chunk_bytes_per_second: u64,
    /// No snapshot becomes complete on its disk.
    pub holds_snapshots: bool,
    queue_end: Timestamp,
    pauses_until: Timestamp,
    has_pause_due: bool,
    dies_until: Timestamp,
}

impl NodeSlowness {
    /// How long a write of chunks takes, behind those that are queued.
    pub fn queue_delay(&mut self, now: Timestamp, bytes: u64) -> Duration {
        let own = Duration::from_micros((bytes * 1_000_000).checked_div(self.chunk_bytes_per_second).unwrap_or(0));
        self.queue_end = self.queue_end.max(now) + own;
        self.queue_end - now
    }

    /// What a write takes longer.
    pub fn write_delay(&self, now: Timestamp) -> Duration {
        if now < self.dies_until { WRITE_TIME } else { Duration::ZERO }
    }

    pub fn heal(&mut self) {
        self.pauses_until = Timestamp::ZERO;
        self.dies_until = Timestamp::ZERO;
    }
}

impl World {
    /// Slows a node down for `duration`, by `Fault::Pauses` or `Fault::DyingDisk`.
    pub(crate) fn slow_down(&mut self, id: NodeId, fault: Fault, duration: Duration) {
        let pace = &mut self.nodes.get_mut(&id).expect("a known node").pace;
        pace.was_slowed = true;
        if fault == Fault::DyingDisk {
            pace.dies_until = self.now + duration;
            return;
        }
        pace.pauses_until = self.now + duration;
        if !std::mem::replace(&mut pace.has_pause_due, true) {
            let wait = self.random.duration(Duration::ZERO, PAUSE.1);
            self.after(wait, WorldEvent::Pause(id));
        }
    }

    pub(crate) fn pause(&mut self, id: NodeId) {
        let pace = &mut self.nodes.get_mut(&id).expect("a known node").pace;
        pace.has_pause_due = self.now < pace.pauses_until;
        if pace.has_pause_due {
            self.pause_process(id, PAUSE.0);
            self.after(PAUSE.1, WorldEvent::Pause(id));
        }
    }

    pub(super) fn slow_nodes(&self) -> Vec<NodeId> {
        self.checks.ring().slow().collect()
    }

    fn chunk_writes(&self, id: NodeId) -> u64 {
        self.nodes[&id].pace.chunk_writes
    }
}

impl Run {
    /// A sender offers far more than the drives write. No byte may be sent twice for that.
    pub fn drives_are_overloaded(&mut self, lengths: &[u64]) {
        self.pass(Duration::from_secs(5));
        self.world.refuses_reads = false;
        for node in self.world.nodes.values_mut() {
            node.pace.chunk_bytes_per_second = 1_200_000;
            node.pace.was_slowed = true;
        }
        self.senders[0].ignore_queues();
        let before = self.world.lines.client_bytes;
        for length in lengths.iter() {
            self.submit_one(*length);
        }
        self.eventually("the images are accepted", |run| run.oracle.open() == 0);
        assert_eq!(self.world.lines.client_bytes - before, lengths.iter().sum::<u64>(), "bytes were sent again");
    }

    /// The leader or a follower becomes slow. It is avoided, used when it is needed, and taken back when it has
    /// recovered.
    pub fn one_node_is_slow(&mut self, fault: Fault, leads: bool) -> RunSummary {
        let leader = self.warm_up();
        let nodes = self.world.nodes();
        let slow = *nodes.iter().find(|node| (**node == leader) == leads).expect("there are several nodes");
        self.world.slow_down(slow, fault, FOR_GOOD);
        self.flow(Duration::from_secs(5));
        assert_eq!(self.world.slow_nodes(), [slow]);
        assert_ne!(self.world.leader(), Some(slow), "a slow node leads");
        let writes = self.world.chunk_writes(slow);
        let worst = self.flow(Duration::from_secs(1));
        assert!(worst < PROMPT, "images still wait for {slow}: {worst:?}");
        assert_eq!(self.world.chunk_writes(slow), writes, "{slow} gets new images");
        self.pass(Duration::from_secs(15));
        assert_eq!((self.world.slow_nodes(), self.world.checks.marked_slow), (vec![slow], 1), "without load");

        // The others are too few for a majority, and for the copies.
        for &other in nodes.iter().filter(|node| **node != slow).take(nodes.len() / 2) {
            self.world.crash(other, Fault::Kill);
            self.restarts.insert(other, Timestamp::MAX);
        }
        self.flow(Duration::from_secs(1));
        assert!(self.world.chunk_writes(slow) > writes, "accepted without the copy on {slow}");

        self.heal();
        self.pass(Duration::from_secs(15));
        assert_eq!(self.world.slow_nodes(), [], "it has recovered");
        self.settle()
    }

    /// Senders that begin at a node after it was marked as slow, and were given no other, do not wait for it.
    pub fn senders_begin_at_a_slow_node(&mut self, fault: Fault) -> RunSummary {
        let leader = self.warm_up();
        let slow = self.world.nodes().into_iter().find(|node| *node != leader).expect("there are several nodes");
        self.world.slow_down(slow, fault, FOR_GOOD);
        self.flow(Duration::from_secs(5));
        assert_eq!(self.world.slow_nodes(), [slow]);
        for (number, sender) in self.senders.iter_mut().enumerate() {
            sender.leave(&mut self.world);
            *sender = SenderUser::at(&mut self.world, &format!("camera{number}"), Routing::Any, slow);
        }
        self.flow(Duration::from_secs(1));
        let worst = self.flow(Duration::from_secs(1));
        assert!(worst < PROMPT, "images still wait for {slow}: {worst:?}");
        self.heal();
        self.settle()
    }

    /// All nodes become equally slow. Nobody is avoided, and no image is sent twice.
    pub fn all_nodes_are_slow(&mut self, fault: Fault) -> RunSummary {
        self.warm_up();
        for node in self.world.nodes() {
            self.world.slow_down(node, fault, FOR_GOOD);
        }
        self.pass(PAUSE.1); // Until each has had its first pause.
        self.flow_without_avoiding(Duration::from_secs(8))
    }

    /// One follower is far from all others. It is not marked as slow, and no image is sent twice.
    pub fn one_node_is_far(&mut self) -> RunSummary {
        self.wait_for_start();
        let leader = self.world.leader();
        let nodes = self.world.nodes();
        let far = *nodes.iter().find(|node| Some(**node) != leader).expect("there are several nodes");
        for other in nodes {
            self.world.clog(far, other, Duration::from_millis(150));
            self.world.clog(other, far, Duration::from_millis(150));
        }
        self.flow_without_avoiding(Duration::from_secs(8))
    }

    /// The disk of a holder stalls, too briefly for its node to count as down or slow. The image does not wait for it.
    /// `false` if the seed drew a leader as that holder: then the record waits for the same disk.
    pub fn holder_stalls(&mut self) -> bool {
        let leader = self.warm_up();
        for _ in 0..50 {
            self.carry_one();
        }
        let holder = self.world.checks.ring().successors(&self.names[0]).nth(1).expect("there are several nodes").node;
        if holder == leader {
            return false;
        }
        self.world.hang(holder, Duration::from_secs(1));
        let took = self.carry_one();
        assert!(took < Duration::from_millis(600), "the image waited {took:?} for {holder}");
        assert!(self.carry_one() < PROMPT, "the next image waits for {holder}, too");
        self.settle();
        assert_eq!((self.world.checks.marked_slow, self.world.checks.marked_down), (0, 0));
        true
    }

    /// Until every core has a chunk file: one without refuses images, which are then sent again.
    fn wait_for_start(&mut self) {
        self.pass(Duration::from_secs(6));
    }

    /// Lets the nodes learn what is usual. Returns the leader.
    pub(crate) fn warm_up(&mut self) -> NodeId {
        self.wait_for_start();
        self.flow(Duration::from_secs(1));
        self.world.leader().expect("images were accepted")
    }

    fn flow_without_avoiding(&mut self, duration: Duration) -> RunSummary {
        let bytes = self.world.lines.client_bytes;
        let images = self.oracle.images();
        self.flow(duration);
        assert_eq!(self.world.checks.marked_slow, 0, "a node is avoided");
        let sent = (self.world.lines.client_bytes - bytes) / LENGTH;
        assert_eq!(sent, self.oracle.images() - images, "images were sent twice");
        self.settle()
    }

    /// Sends rounds of images for at least `duration`. Returns the longest time until one was delivered.
    fn flow(&mut self, duration: Duration) -> Duration {
        let end = self.world.now + duration;
        let mut worst = Duration::ZERO;
        while self.world.now < end {
            let count = self.submit_round(LENGTH);
            worst = worst.max(self.deliver(count));
            self.pass(ROUND_INTERVAL);
        }
        worst
    }

    fn carry_one(&mut self) -> Duration {
        self.submit_one(LENGTH);
        self.deliver(1)
    }

    /// The time until so many more images have arrived.
    fn deliver(&mut self, count: u64) -> Duration {
        let stored = |run: &Run| run.inboxes.iter().map(|user| user.stored.len() as u64).sum::<u64>();
        let began = self.world.now;
        let due = stored(self) + count;
        while stored(self) < due {
            assert!(self.world.now < began + Duration::from_secs(20), "not delivered: {}", self.report());
            self.step();
        }
        self.world.now - began
    }
}
