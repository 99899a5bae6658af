//! Drives that fail, by schedule: no image is lost to an error, and the status says what is wrong for as long as it is.

use std::time::Duration;

use logic::io::events::DriveId;
use logic::io::limits::CACHE_TTL;
use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::cluster_change::ClusterChange;
use proto::condition::NodeCondition;
use proto::ids::{CoreAddress, CoreId, NodeId, ObjectId, RequestId};
use proto::time::Timestamp;

use crate::environment::disk::ChunkFacts;
use crate::environment::node::{DiskOperation, SimNode};
use crate::faults::Fault;
use crate::scenario::Run;
use crate::users::transfers::hello;
use crate::world::{ClientEvent, WorldEvent};

/// Time within which a scrub has ended, and what it found is repaired.
const TIMEOUT: Duration = Duration::from_secs(90);

impl Run {
    /// No node can read anything for a while, perhaps from its start on.
    pub fn all_reads_fail(&mut self, restarts: bool) {
        let holder = self.keep_images(8);
        self.fail_all_reads(restarts);
        self.eventually("all images are reported", |run| run.condition_of(holder).stranded == 8);
        assert!(!self.condition_of(holder).failed_drives.is_empty());
        self.world.heal_nodes();
        self.until_nothing_is_reported();
        self.receive_all();
    }

    /// One holder's bytes are wrong while the others cannot read theirs. It waits for them, and still knows after a
    /// restart.
    pub fn one_copy_is_corrupted_while_others_are_unreadable(&mut self) {
        let holder = self.keep_images(8);
        self.fail_all_reads(false);
        self.world.fail_reads(holder, Timestamp::ZERO);
        self.world.corrupt_all_chunks(holder);
        self.pass(Duration::from_secs(20));
        self.restart_now(holder);
        self.pass(Duration::from_millis(200));
        let ClientReply::Status { status, .. } = self.ask_node(holder, ClientRequest::Status { request: RequestId(1) })
        else {
            panic!("{holder} tells no status");
        };
        assert_eq!(status.cores.iter().map(|core| core.repairs).sum::<u64>(), 8, "repairs after a start");
        self.receive_all();
    }

    /// Every holder has bad sectors in every image, but in different chunks.
    pub fn holders_lack_different_chunks(&mut self) {
        let holder = self.keep_images(8);
        for (id, node) in &mut self.world.nodes {
            for core in &mut node.cores {
                core.break_sectors(|slot| (slot.chunk == 1) == (*id == holder));
            }
        }
        self.eventually("the chunks are replaced", |run| run.all_copies_are_sound());
        self.until_nothing_is_reported();
        self.receive_all();
    }

    /// An operator gives up what no node can read. That costs nothing if the drives have just come back.
    pub fn operator_gives_up(&mut self, restarts: bool, is_back: bool) {
        let holder = self.keep_images(8);
        self.fail_all_reads(restarts);
        self.pass(Duration::from_secs(22));
        let request_for = |node| ClientRequest::GiveUp { request: RequestId(1), node };
        assert!(matches!(self.ask_node(holder, request_for(NodeId(99))), ClientReply::Failure { .. }));
        if is_back {
            self.world.heal_nodes();
        }
        for node in self.world.nodes() {
            self.node(node).drives.is_given_up = !is_back;
            assert!(matches!(self.ask_node(node, request_for(node)), ClientReply::Done { .. }));
        }
        self.set_receivers_away(false);
        self.eventually("the receiver gets on", |run| run.is_settled());
        assert_eq!(self.world.damaged, if is_back { 0 } else { 8 });
        assert!(is_back || !self.condition_of(holder).failed_drives.is_empty(), "giving up has mended a drive");
    }

    /// Log and snapshots cannot be read. They are replaced only when that lasts.
    pub fn log_is_unreadable(&mut self) {
        let node = self.keep_images(2);
        let snapshots = self.world.snapshots;
        let is_replaced = |run: &mut Run| {
            run.world.snapshots > snapshots || run.world.raft_status(node).is_some_and(|it| it.is_corrupt)
        };
        self.fail_all_reads(false);
        self.eventually("the log is reported", |run| run.condition_of(node).is_log_unreadable);
        self.pass(Duration::from_secs(6));
        assert!(!is_replaced(self), "a passing error counts as corruption");
        self.world.heal_nodes();
        self.until_nothing_is_reported();
        self.world.fail_reads(node, Timestamp::MAX);
        self.eventually("a lasting error has the part replaced", is_replaced);
        self.receive_all();
    }

    /// A drive fails a write. Its images move to the node's other drives, or stay if the power fails meanwhile.
    pub fn drive_is_retired(&mut self, loses_power: bool) {
        let holder = self.keep_images(8);
        self.world.retire_drive(holder, DriveId(1));
        if loses_power {
            let deadline = self.world.now + TIMEOUT;
            while !self
                .world
                .events
                .values()
                .any(|event| matches!(event, WorldEvent::Done { done: DiskOperation::ChunkWrite { .. }, .. }))
            {
                assert!(self.world.now < deadline, "nothing moves");
                self.step();
            }
            self.world.crash(holder, Fault::Power);
        } else {
            self.eventually("the images have moved", |run| run.all_copies_are_sound() && run.world.repairs() == 0);
            assert!(
                matches!(&self.condition_of(holder).failed_drives[..], [drive] if drive.is_retired && drive.path == "/1")
            );
        }
        self.receive_all();
    }

    /// A drive dies, and the node's other one is full. Another node gets the images, but it stays their holder until
    /// then.
    pub fn full_node_loses_a_drive(&mut self) {
        let holder = self.keep_images(100);
        let disks = self.world.nodes.values_mut().flat_map(|node| &mut node.cores);
        for disk in disks {
            disk.break_sectors(|slot| slot.chunk == 2);
        }
        self.world.fill(holder, true);
        self.node(holder).drives.away_until.insert(DriveId(1), Timestamp::MAX);
        self.world.retire_drive(holder, DriveId(1));
        self.pass(Duration::from_secs(30));
        assert_eq!(self.world.checks.replaced, 0, "a copy was left to a holder that cannot read its own");
        for disk in self.world.nodes.values_mut().flat_map(|node| &mut node.cores) {
            disk.bad_sectors.clear();
        }
        self.eventually("the images have new copies", |run| {
            run.all_copies_are_sound() && !run.world.checks.lacks_copies()
        });
        assert!(self.world.checks.replaced > 0, "the node had room");
        self.receive_all();
    }

    /// A drive is away while no node has space for all its images, and then the other holder's copies get corrupted.
    /// The drive comes back.
    pub fn full_node_has_the_last_copy(&mut self) {
        let holder = self.keep_images(100);
        let stored = self.world.checks.state().images().stored_per_node();
        for node in self.world.nodes() {
            self.world.fill(node, true);
        }
        self.node(holder).drives.away_until.insert(DriveId(1), Timestamp::MAX);
        self.world.retire_drive(holder, DriveId(1));
        self.pass(Duration::from_secs(30));
        for (other, _) in stored.into_iter().filter(|&(node, images)| node != holder && images > 0) {
            self.world.corrupt_all_chunks(other);
        }
        self.pass(Duration::from_secs(30));
        self.node(holder).drives.away_until.clear();
        for node in self.world.nodes() {
            self.world.fill(node, false);
        }
        self.set_receivers_away(false);
        assert_eq!(self.settle().damaged, 0);
    }

    /// A holder is given up, and a node that may get its images writes slowly. With five nodes, no record waits for
    /// that one.
    pub fn new_holder_has_a_slow_drive(&mut self) {
        let holder = self.keep_images(4);
        let stored = self.world.checks.state().images().stored_per_node();
        let empty = self.world.nodes().into_iter().find(|node| stored.iter().all(|(other, _)| other != node));
        self.world.crash(holder, Fault::Kill);
        self.restarts.insert(holder, Timestamp::MAX);
        self.pass(Duration::from_secs(2));
        self.world.slow_down(
            empty.expect("there are more nodes than copies"),
            Fault::DyingDisk,
            Duration::from_secs(5),
        );
        self.eventually("the images have new copies", |run| {
            run.change(ClusterChange::Gone(holder));
            run.world.checks.state().members().is_gone(holder) && !run.world.checks.lacks_copies()
        });
        self.receive_all();
    }

    /// A node never runs for as long as a scrub waits, or takes. It finds its wrong chunks all the same.
    pub fn node_restarts_more_often_than_it_scrubs(&mut self) {
        let holder = self.keep_images(12);
        self.world.corrupt_all_chunks(holder);
        self.eventually("all chunks are repaired", |run| {
            run.restart_now(holder);
            let uptime = run.fault_random.duration(Duration::from_secs(1), Duration::from_secs(3));
            run.pass(uptime);
            run.all_copies_are_sound()
        });
        self.receive_all();
    }

    /// Stores images of three chunks for a receiver that is away, until no cache has them. Returns a node that holds
    /// them.
    pub(crate) fn keep_images(&mut self, count: u64) -> NodeId {
        self.set_receivers_away(true);
        self.pass(Duration::from_secs(3)); // Every drive has its first file.
        for _ in 0..count {
            self.submit_one(3 << 20);
        }
        self.eventually("the images are accepted", |run| run.oracle.open() == 0);
        self.pass(CACHE_TTL + Duration::from_secs(1));
        self.world.checks.fullest().0
    }

    pub(crate) fn receive_all(&mut self) {
        self.set_receivers_away(false);
        let done = self.settle();
        assert_eq!((done.lost_copies, done.damaged), (0, 0), "copies given up, and images damaged");
    }

    fn fail_all_reads(&mut self, restarts: bool) {
        for node in self.world.nodes() {
            self.world.fail_reads(node, Timestamp::MAX);
            if restarts {
                self.restart_now(node);
            }
        }
        self.pass(Duration::from_secs(1));
    }

    pub(crate) fn restart_now(&mut self, node: NodeId) {
        self.world.crash(node, Fault::Kill);
        assert!(self.world.start(node));
    }

    pub(crate) fn all_copies_are_sound(&self) -> bool {
        self.world.checks.holders.values().all(|&(image, fingerprint, ref holders)| {
            holders.iter().all(|at| self.world.nodes[&at.node].has_sound(at.core, ObjectId { image, fingerprint }))
        })
    }

    pub(crate) fn until_nothing_is_reported(&mut self) {
        for node in self.world.nodes() {
            self.eventually("the status is clear", |run| {
                let NodeCondition { failed_drives, unreadable, stranded, is_log_unreadable, .. } =
                    run.condition_of(node);
                failed_drives.is_empty() && !is_log_unreadable && unreadable + stranded + run.world.repairs() == 0
            });
        }
    }

    pub(crate) fn eventually(&mut self, what: &str, holds: impl Fn(&mut Run) -> bool) {
        let deadline = self.world.now + TIMEOUT;
        while !holds(self) {
            assert!(self.world.now < deadline, "not in time: {what}");
            self.pass(Duration::from_millis(500));
        }
    }

    pub(crate) fn node(&mut self, id: NodeId) -> &mut SimNode {
        self.world.nodes.get_mut(&id).expect("a known node")
    }

    pub(crate) fn condition_of(&mut self, node: NodeId) -> NodeCondition {
        match self.ask_node(node, ClientRequest::Status { request: RequestId(1) }) {
            ClientReply::Status { condition: Some(condition), .. } => *condition,
            other => panic!("{node} answers {other:?}"),
        }
    }

    pub(crate) fn ask_node(&mut self, node: NodeId, request: ClientRequest) -> ClientReply {
        self.ask_core(CoreAddress { node, core: CoreId(0) }, request, None)
    }

    pub(crate) fn ask_core(
        &mut self,
        at: CoreAddress,
        request: ClientRequest,
        body: Option<ChunkFacts>,
    ) -> ClientReply {
        let conn = self.world.connect(at, hello(CoreSelector::Any));
        self.world.request(conn, request, body);
        let deadline = self.world.now + TIMEOUT;
        while self.world.now < deadline {
            for event in self.step() {
                if let ClientEvent::Reply(from, reply, _) = event
                    && from == conn
                    && !matches!(reply, ClientReply::Welcome { .. } | ClientReply::Credit { .. })
                {
                    self.world.hang_up(conn);
                    return reply;
                }
            }
        }
        panic!("{at} does not answer");
    }
}
