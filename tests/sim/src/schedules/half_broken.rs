//! Permanent partial network failures: cameras must keep sending about as well as with a dead node.

use std::time::Duration;

use heliograph::connecting::actions::Routing;
use heliograph::health::{Health, HealthIssue, SlowCause, is_ready_for_clients};
use proto::ids::{CoreId, NodeId};
use proto::peer::Lane;
use proto::time::{Timestamp, micros};

use crate::faults::Fault;
use crate::invariants::oracle::WantedDelivery;
use crate::scenario::{Run, RunSummary};
use crate::users::transfers::{InboxUser, SenderUser, register};

const FRAMES: Frames = Frames { interval: Duration::from_millis(500), bytes: 200_000 };
/// The time that the cluster gets to react.
const REACTION_TIME: Duration = Duration::from_secs(15);

/// What is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// The port of one node drops large packets.
    WrongMtu,
    /// It falls to 2 Mbit/s.
    SlowPort,
    /// It has that speed when its node starts again.
    SlowFromStart,
    /// Clients fill it first, which raises the round-trip time long before images of other nodes wait there.
    SlowAfterDelay,
    /// It fails for four seconds in ten.
    Flapping,
    /// A firewall forgets all connections between the nodes.
    Forgotten,
    /// It spares those over which pings and the log pass.
    ForgottenData,
}

impl Defect {
    /// All kinds.
    pub const ALL: [Defect; 7] = [
        Defect::WrongMtu,
        Defect::SlowPort,
        Defect::SlowFromStart,
        Defect::SlowAfterDelay,
        Defect::Flapping,
        Defect::Forgotten,
        Defect::ForgottenData,
    ];
}

/// What the cameras take.
#[derive(Clone, Copy, Debug)]
pub(super) struct Frames {
    /// A camera takes a frame this often, unless it still waits for the last one.
    pub interval: Duration,
    pub bytes: u64,
}

/// What one camera has achieved.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CameraResult {
    pub frames: u64,
    gap: Duration, // the longest time without an accepted frame
}

impl Run {
    /// The defect is at the leader, or at a follower.
    pub fn node_is_half_broken(&mut self, defect: Defect, leads: bool) -> RunSummary {
        let leader = self.set_up_cameras(2);
        let nodes = self.world.nodes();
        let victim = *nodes.iter().find(|node| (**node == leader) == leads).expect("there are several nodes");
        self.world.meter_ports();
        self.run_cameras(Duration::from_secs(4));
        match defect {
            Defect::WrongMtu => {
                self.world.black_holes.narrow.insert(victim);
                self.run_cameras(REACTION_TIME);
                self.expect_share(
                    90,
                    |run| run.run_cameras(Duration::from_secs(10)),
                    victim,
                    |issue| matches!(issue, HealthIssue::SmallPackets { node, .. } if *node == victim),
                );
            }
            Defect::SlowPort | Defect::SlowFromStart | Defect::SlowAfterDelay => {
                if defect == Defect::SlowAfterDelay {
                    self.world.lines.nodes.delay = Duration::from_millis(10);
                    self.run_cameras(Duration::from_secs(3));
                    self.pass(Duration::from_secs(10));
                }
                self.world.limit_port(victim, 250_000);
                self.node(victim).pace.was_slowed = true;
                if defect == Defect::SlowFromStart {
                    self.world.crash(victim, Fault::Kill);
                    self.run_cameras(Duration::from_secs(7));
                }
                // What was under way still has to pass the port, and each further node has two more cameras.
                self.run_cameras(REACTION_TIME + Duration::from_secs(2) * nodes.len().saturating_sub(3) as u32);
                self.expect_share(
                    90,
                    |run| run.run_cameras(Duration::from_secs(10)),
                    victim,
                    |issue| matches!(issue, HealthIssue::Slow { node, cause: SlowCause::Port, .. } if *node == victim),
                );
            }
            Defect::Flapping => {
                for _ in 0..2 {
                    self.flap(victim);
                }
                self.expect_share(90, |run| run.flap(victim), victim, |issue| {
                    matches!(issue, HealthIssue::Slow { node, cause: SlowCause::Flapping, .. } if *node == victim)
                });
            }
            Defect::Forgotten => {
                self.world.forget_connections(|_, _, _| true);
                self.expect_gap(Duration::from_secs(6));
            }
            Defect::ForgottenData => {
                self.world.forget_connections(|from, to, lane| {
                    lane != Lane::Control || (from.core, to.core) != (CoreId(0), CoreId(0))
                });
                self.expect_gap(Duration::from_secs(20));
            }
        }
        self.settle()
    }

    /// The port of the node that takes all images is full, so they queue with all its peers.
    pub fn full_port_is_not_slow(&mut self) {
        self.set_up_cameras(1);
        self.world.limit_port(self.world.nodes()[0], 2_000_000);
        for number in 0..30 {
            self.submit_from(0, number % self.names.len(), 1_000_000);
        }
        self.pass(REACTION_TIME);
        assert_eq!(self.world.checks.marked_slow + self.world.checks.marked_far, 0, "a busy node is marked");
        self.settle();
    }

    /// The nodes are 300 ms apart. One then carries far less than before, as when its connections begin anew.
    pub fn far_node_is_not_slow(&mut self) {
        self.set_up_cameras(2);
        self.world.meter_ports();
        self.world.lines.nodes.delay = Duration::from_millis(150);
        self.cut_all_power(self.world.now); // A node remembers its shortest round trips.
        self.pass(Duration::from_secs(10));
        self.run_cameras(Duration::from_secs(10));
        self.world.limit_port(self.world.nodes()[0], 100_000);
        self.run_cameras(Duration::from_secs(10));
        assert_eq!(self.world.checks.marked_slow + self.world.checks.marked_far, 0, "a far node is marked");
        self.world.lines.nodes.delay = Duration::ZERO;
        self.settle();
    }

    /// Each node restarts twice within a minute.
    pub fn rolling_restarts_mark_nobody(&mut self) {
        self.set_up_cameras(1);
        for node in self.world.nodes().repeat(2) {
            self.world.crash(node, Fault::Kill);
            self.run_cameras(Duration::from_secs(7));
        }
        assert_eq!(
            self.world.checks.marked_slow + self.world.checks.marked_far,
            0,
            "a node that has restarted is marked"
        );
        self.settle();
    }

    /// A node starts with an old state, by which it is up. Needs small segments.
    pub fn node_that_catches_up_is_unfit(&mut self) {
        let away = self.leave_one_behind(200);
        self.node(away).pace.holds_snapshots = true;
        self.restarts.remove(&away);
        assert!(self.world.start(away));
        self.pass(Duration::from_secs(3));
        assert!(!self.is_fit(away), "{away} calls itself fit");
        self.node(away).pace.holds_snapshots = false;
        self.eventually("the node is fit", |run| run.is_fit(away));
        self.receive_all();
    }

    /// A far node has missed appends that each take 8 s. Needs segments of 4 MiB.
    pub fn log_arrives_at_low_bandwidth(&mut self) {
        let away = self.leave_one_behind(2500);
        self.world.lines.nodes.delay = Duration::from_millis(150);
        self.catches_up_at(away, 32_000);
    }

    /// A node needs a snapshot whose pages each take seconds. Needs segments of 512 KiB.
    pub fn snapshot_arrives_at_low_bandwidth(&mut self) {
        let away = self.leave_one_behind(3000);
        self.world.lines.nodes.delay = Duration::from_micros(100);
        self.catches_up_at(away, 16_000);
    }

    fn catches_up_at(&mut self, away: NodeId, bytes_per_second: u64) {
        let leader = self.world.leader();
        self.restarts.remove(&away);
        self.world.limit_port(away, bytes_per_second);
        assert!(self.world.start(away));
        self.pass(Duration::from_secs(1));
        self.eventually("the node has caught up", |run| !run.condition_of(away).is_catching_up);
        assert_eq!(self.world.leader(), leader);
        assert_eq!(self.world.checks.marked_slow, 0, "a node that catches up is marked");
    }

    /// A follower stays away while so many images pile up. Returns it.
    fn leave_one_behind(&mut self, images: u64) -> NodeId {
        let leader = self.warm_up();
        let away = self.world.nodes().into_iter().find(|node| *node != leader).expect("there are several nodes");
        self.world.crash(away, Fault::Kill);
        self.restarts.insert(away, Timestamp::MAX);
        self.pile_up(images);
        away
    }

    fn is_fit(&mut self, node: NodeId) -> bool {
        let (status, condition) =
            self.collect_statuses().into_iter().find(|(status, _)| status.node == node).expect("it runs");
        is_ready_for_clients(&status, &condition)
    }

    /// Makes each node a home, and replaces the senders by so many at each node. Returns the leader.
    pub(crate) fn set_up_cameras(&mut self, count: usize) -> NodeId {
        self.warm_up();
        self.pass(Duration::from_secs(1)); // `register` takes the replies to all users.
        self.world.refuses_reads = false;
        let nodes = self.world.nodes();
        let is_home = |run: &Run, node| run.names.iter().any(|name| run.home_of(name) == node);
        for name in (0..).map(|number| format!("box{number}")) {
            if nodes.iter().all(|node| is_home(self, *node)) {
                break;
            }
            if !is_home(self, self.home_of(&name)) {
                register(&mut self.world, &name);
                self.names.push(name);
            }
        }
        let added = self.names[self.inboxes.len()..].iter().map(|name| InboxUser::new(&mut self.world, name));
        self.inboxes.extend(added);
        for sender in &mut self.senders {
            sender.leave(&mut self.world);
        }
        let camera = |(number, node)| SenderUser::at(&mut self.world, &format!("camera{number}"), Routing::Any, node);
        self.senders = nodes.repeat(count).into_iter().enumerate().map(camera).collect();
        self.pass(Duration::from_secs(1));
        self.world.leader().expect("images were accepted")
    }

    pub(crate) fn submit_from(&mut self, sender: usize, receiver: usize, length: u64) {
        let want = self.oracle.want(WantedDelivery { sender, receivers: vec![receiver], length });
        self.send(want);
    }

    pub(super) fn home_of(&self, name: &str) -> NodeId {
        self.world.checks.ring().home(name).expect("nodes are up").node
    }

    /// Compares ten seconds of `measure` with as many beside the dead victim.
    fn expect_share(
        &mut self,
        percent: u64,
        measure: impl FnOnce(&mut Run) -> Vec<CameraResult>,
        victim: NodeId,
        is_expected: impl Fn(&HealthIssue) -> bool,
    ) {
        let during = measure(self);
        let issues = Health::from_reports(&self.collect_statuses()).troubles;
        assert!(issues.iter().any(is_expected), "{victim} is not named: {issues:?}, {during:?}");
        self.world.crash(victim, Fault::Kill);
        self.restarts.insert(victim, Timestamp::MAX);
        self.run_cameras(Duration::from_secs(3));
        let beside_dead = self.run_cameras(Duration::from_secs(10));
        for ((during, dead), first) in during.iter().zip(&beside_dead).zip(self.world.nodes().iter().cycle()) {
            let is_enough = 100 * during.frames >= percent * dead.frames && dead.frames > 0;
            assert!(is_enough, "a camera at {first}: {during:?}, and {dead:?} beside a dead {victim}");
        }
    }

    fn expect_gap(&mut self, gap_max: Duration) {
        let takes = self.run_cameras(gap_max + Duration::from_secs(10));
        assert!(takes.iter().all(|take| take.gap <= gap_max), "{takes:?}");
    }

    fn flap(&mut self, node: NodeId) -> Vec<CameraResult> {
        self.world.isolate(node, true);
        let mut takes = self.run_cameras(Duration::from_secs(4));
        self.world.isolate(node, false);
        for (take, later) in takes.iter_mut().zip(self.run_cameras(Duration::from_secs(6))) {
            take.frames += later.frames;
        }
        takes
    }

    fn run_cameras(&mut self, duration: Duration) -> Vec<CameraResult> {
        self.film(FRAMES, duration)
    }

    /// Each sender is a live camera for `duration`, and sends to the receivers in turn.
    pub(super) fn film(&mut self, frames: Frames, duration: Duration) -> Vec<CameraResult> {
        self.film_with_late(None, frames, duration)
    }

    /// As `film`, but the camera `late` does not skip a frame that it misses by a little: it begins that late.
    pub(super) fn film_with_late(
        &mut self,
        late: Option<usize>,
        frames: Frames,
        duration: Duration,
    ) -> Vec<CameraResult> {
        let count = self.senders.len();
        let began = self.world.now;
        let mut takes = vec![CameraResult::default(); count];
        let mut idle_since = vec![began; count];
        let mut take_frame = |run: &mut Run, camera: usize| {
            let take = &mut takes[camera];
            take.gap = take.gap.max(run.world.now - idle_since[camera]);
            if run.senders[camera].is_idle() {
                take.frames += 1;
                idle_since[camera] = run.world.now;
                run.submit_from(camera, (camera + take.frames as usize) % run.names.len(), frames.bytes);
            }
        };
        let mut late_due = began;
        for step in 0..micros(duration) * count as u64 / micros(frames.interval) {
            let in_turn = step as usize % count;
            if Some(in_turn) != late {
                take_frame(self, in_turn);
            }
            let next_frame_at = began + Duration::from_micros((step + 1) * micros(frames.interval) / count as u64);
            while self.world.now < next_frame_at {
                if let Some(camera) = late
                    && self.world.now >= late_due
                    && self.senders[camera].is_idle()
                {
                    late_due = self.world.now + frames.interval;
                    take_frame(self, camera);
                }
                self.step();
            }
        }
        takes
    }
}
