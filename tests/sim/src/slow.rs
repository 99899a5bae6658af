//! Nodes that stay slow, by pauses or by their disks, and what the cluster must do about them.

use proto::ids::NodeId;

use crate::faults::Fault;
use crate::scenario::{Run, RunSummary};
use crate::world::{World, WorldEvent};

const SECOND_US: u64 = 1_000_000;
/// `Fault::Pauses`: a pause, and the time from one to the next.
const PAUSE_US: (u64, u64) = (250_000, 270_000);
/// `Fault::DyingDisk`: what each write takes.
const WRITE_US: u64 = 100_000;
/// Longer than any schedule.
const FOR_GOOD_US: u64 = 3600 * SECOND_US;
/// Bytes of each image.
const LENGTH: u64 = 1000;
/// Time between two rounds of images.
const ROUND_US: u64 = 100_000;
/// A healthy cluster delivers a round within this time. Nothing that waits for a slow node does.
const PROMPT_US: u64 = 30_000;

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
    queue_end_us: u64,
    pauses_until_us: u64,
    has_pause_due: bool,
    dies_until_us: u64,
}

impl NodeSlowness {
    /// How long a write of chunks takes, behind those that are queued.
    pub fn queue_us(&mut self, now_us: u64, bytes: u64) -> u64 {
        let own_us = (bytes * 1_000_000).checked_div(self.chunk_bytes_per_second).unwrap_or(0);
        self.queue_end_us = self.queue_end_us.max(now_us) + own_us;
        self.queue_end_us - now_us
    }

    /// What a write takes longer.
    pub fn write_us(&self, now_us: u64) -> u64 {
        if now_us < self.dies_until_us { WRITE_US } else { 0 }
    }

    pub fn heal(&mut self) {
        (self.pauses_until_us, self.dies_until_us) = (0, 0);
    }
}

impl World {
    /// Slows a node down for `us`, by `Fault::Pauses` or `Fault::DyingDisk`.
    pub(crate) fn slow_down(&mut self, id: NodeId, fault: Fault, us: u64) {
        let pace = &mut self.nodes.get_mut(&id).expect("a known node").pace;
        pace.was_slowed = true;
        if fault == Fault::DyingDisk {
            pace.dies_until_us = self.now_us + us;
            return;
        }
        pace.pauses_until_us = self.now_us + us;
        if !std::mem::replace(&mut pace.has_pause_due, true) {
            let wait_us = self.random.within(0, PAUSE_US.1);
            self.after(wait_us, WorldEvent::Pause(id));
        }
    }

    pub(crate) fn pause(&mut self, id: NodeId) {
        let pace = &mut self.nodes.get_mut(&id).expect("a known node").pace;
        pace.has_pause_due = self.now_us < pace.pauses_until_us;
        if pace.has_pause_due {
            self.pause_process(id, PAUSE_US.0);
            self.after(PAUSE_US.1, WorldEvent::Pause(id));
        }
    }

    fn slow_nodes(&self) -> Vec<NodeId> {
        self.checks.ring().slow().collect()
    }

    fn chunk_writes(&self, id: NodeId) -> u64 {
        self.nodes[&id].pace.chunk_writes
    }
}

impl Run {
    /// A sender offers far more than the drives write. No byte may be sent twice for that.
    pub fn drives_are_overloaded(&mut self, lengths: &[u64]) {
        self.pass(5_000_000);
        self.world.refuses_reads = false;
        for node in self.world.nodes.values_mut() {
            node.pace.chunk_bytes_per_second = 1_200_000;
            node.pace.was_slowed = true;
        }
        self.senders[0].ignore_queues();
        let before = self.world.lines.client_bytes;
        lengths.iter().for_each(|length| self.submit_one(*length));
        self.eventually("the images are accepted", |run| run.oracle.open() == 0);
        assert_eq!(self.world.lines.client_bytes - before, lengths.iter().sum::<u64>(), "bytes were sent again");
    }

    /// The leader or a follower becomes slow. It is avoided, used when it is needed, and taken back when it has recovered.
    pub fn one_node_is_slow(&mut self, fault: Fault, leads: bool) -> RunSummary {
        let leader = self.warm_up();
        let nodes = self.world.nodes();
        let slow = *nodes.iter().find(|node| (**node == leader) == leads).expect("there are several nodes");
        self.world.slow_down(slow, fault, FOR_GOOD_US);
        self.flow(5 * SECOND_US);
        assert_eq!(self.world.slow_nodes(), [slow]);
        assert_ne!(self.world.leader(), Some(slow), "a slow node leads");
        let writes = self.world.chunk_writes(slow);
        let worst_us = self.flow(SECOND_US);
        assert!(worst_us < PROMPT_US, "images still wait for {slow}: {worst_us} us");
        assert_eq!(self.world.chunk_writes(slow), writes, "{slow} gets new images");
        self.pass(15 * SECOND_US);
        assert_eq!((self.world.slow_nodes(), self.world.checks.marked_slow), (vec![slow], 1), "without load");

        // The others are too few for a majority, and for the copies.
        for &other in nodes.iter().filter(|node| **node != slow).take(nodes.len() / 2) {
            self.world.crash(other, Fault::Kill);
            self.restarts.insert(other, u64::MAX);
        }
        self.flow(SECOND_US);
        assert!(self.world.chunk_writes(slow) > writes, "accepted without the copy on {slow}");

        self.heal();
        self.pass(15 * SECOND_US);
        assert_eq!(self.world.slow_nodes(), [], "it has recovered");
        self.settle()
    }

    /// All nodes become equally slow. Nobody is avoided, and no image is sent twice.
    pub fn all_nodes_are_slow(&mut self, fault: Fault) -> RunSummary {
        self.warm_up();
        self.world.nodes().into_iter().for_each(|node| self.world.slow_down(node, fault, FOR_GOOD_US));
        self.pass(PAUSE_US.1); // Until each has had its first pause.
        self.flow_without_avoiding(8 * SECOND_US)
    }

    /// One follower is far from all others. It is not avoided, and no image is sent twice.
    pub fn one_node_is_far(&mut self) -> RunSummary {
        self.wait_for_start();
        let (leader, nodes) = (self.world.leader(), self.world.nodes());
        let far = *nodes.iter().find(|node| Some(**node) != leader).expect("there are several nodes");
        for other in nodes {
            self.world.clog(far, other, 150_000);
            self.world.clog(other, far, 150_000);
        }
        self.flow_without_avoiding(8 * SECOND_US)
    }

    /// The disk of a holder stalls, too briefly for its node to count as down or slow. The image does not wait for it. `false` if the
    /// seed drew a leader as that holder: then the record waits for the same disk.
    pub fn holder_stalls(&mut self) -> bool {
        let leader = self.warm_up();
        (0..50).for_each(|_| _ = self.carry_one());
        let holder = self.world.checks.ring().successors(&self.names[0]).nth(1).expect("there are several nodes").node;
        if holder == leader {
            return false;
        }
        self.world.hang(holder, SECOND_US);
        let took_us = self.carry_one();
        assert!(took_us < 600_000, "the image waited {took_us} us for {holder}");
        assert!(self.carry_one() < PROMPT_US, "the next image waits for {holder}, too");
        self.settle();
        assert_eq!((self.world.checks.marked_slow, self.world.checks.marked_down), (0, 0));
        true
    }

    /// Until every core has a chunk file: one without refuses images, which are then sent again.
    fn wait_for_start(&mut self) {
        self.pass(6 * SECOND_US);
    }

    /// Lets the nodes learn what is usual. Returns the leader.
    pub(crate) fn warm_up(&mut self) -> NodeId {
        self.wait_for_start();
        self.flow(SECOND_US);
        self.world.leader().expect("images were accepted")
    }

    fn flow_without_avoiding(&mut self, us: u64) -> RunSummary {
        let (bytes, images) = (self.world.lines.client_bytes, self.oracle.images());
        self.flow(us);
        assert_eq!(self.world.checks.marked_slow, 0, "a node is avoided");
        let sent = (self.world.lines.client_bytes - bytes) / LENGTH;
        assert_eq!(sent, self.oracle.images() - images, "images were sent twice");
        self.settle()
    }

    /// Sends rounds of images for at least `us`. Returns the longest time until one was delivered.
    fn flow(&mut self, us: u64) -> u64 {
        let (end_us, mut worst_us) = (self.world.now_us + us, 0);
        while self.world.now_us < end_us {
            let count = self.submit_round(LENGTH);
            worst_us = worst_us.max(self.deliver(count));
            self.pass(ROUND_US);
        }
        worst_us
    }

    fn carry_one(&mut self) -> u64 {
        self.submit_one(LENGTH);
        self.deliver(1)
    }

    /// The time until so many more images have arrived.
    fn deliver(&mut self, count: u64) -> u64 {
        let stored = |run: &Run| run.inboxes.iter().map(|user| user.stored.len() as u64).sum::<u64>();
        let (begun_us, due) = (self.world.now_us, stored(self) + count);
        while stored(self) < due {
            assert!(self.world.now_us < begun_us + 20 * SECOND_US, "not delivered: {}", self.report());
            self.step();
        }
        self.world.now_us - begun_us
    }
}
