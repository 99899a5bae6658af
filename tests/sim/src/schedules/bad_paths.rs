//! One node's network has a lasting fault that nobody has named: cameras must keep sending about as well as with that
//! node dead.

use std::time::Duration;

use heliograph::health::{Health, HealthIssue, SlowCause};
use logic::io::limits::FAR_DELAY;
use proto::ids::NodeId;
use proto::time::Timestamp;

use crate::environment::impairments::{Direction, Impairment};
use crate::faults::Fault;
use crate::random::Random;
use crate::scenario::{Run, RunSummary};
use crate::schedules::half_broken::Frames;

/// Small frames at a high rate, so that a few round trips decide whether a camera keeps up.
const FRAMES: Frames = Frames { interval: Duration::from_millis(200), bytes: 40_000 };
/// The time that the cluster gets to react.
const REACTION_TIME: Duration = Duration::from_secs(20);
/// Of each camera's frames beside a dead node.
const PERCENT_MIN: u64 = 85;

/// A lasting fault of one node's network.
#[derive(Clone, Copy, Debug, Default)]
pub struct BadPath {
    /// Its loss, delay and jitter.
    pub impairment: Impairment,
    /// The rate of its port.
    pub bytes_per_second: Option<u64>,
    /// Whether it hits the leader, or a follower.
    pub is_at_leader: bool,
}

impl BadPath {
    /// One or two of loss, delay, jitter and a low rate, from harmless to severe.
    pub fn draw(seed: u64) -> BadPath {
        let mut random = Random::new(seed);
        let mut fault = BadPath { is_at_leader: random.chance(50), ..BadPath::default() };
        fault.impairment.direction = *random.pick(&[Direction::In, Direction::Out, Direction::Both]);
        for _ in 0..random.within(1, 3) {
            match random.within(0, 4) {
                0 => fault.impairment.loss_per_mille = random.within(5, 250),
                1 => fault.impairment.delay = random.duration(Duration::from_millis(2), Duration::from_millis(200)),
                2 => fault.impairment.jitter = random.duration(Duration::from_millis(5), Duration::from_millis(300)),
                _ => fault.bytes_per_second = Some(random.within(50_000, 1_000_000)),
            }
        }
        fault
    }

    /// Whether it puts its node far away from the others.
    fn is_far(&self) -> bool {
        let ways = if self.impairment.direction == Direction::Both { 2 } else { 1 };
        ways * self.impairment.delay >= FAR_DELAY
    }
}

impl Run {
    /// Compares each camera's frames with its own beside the victim's death.
    pub fn node_has_bad_paths(&mut self, fault: BadPath) -> RunSummary {
        let victim = self.begin_bad_paths(fault);
        let state = self.world.checks.ring().member(victim).map(|member| (member.slow, member.far));
        // For the camera beside a far node, the round trip alone can take nearly all of `FRAMES.interval`. If it skipped
        // each frame that it misses, a tenth more delay would count as half of its rate.
        let late = self.world.nodes().into_iter().position(|node| node == victim && fault.is_far());
        let during = self.count_frames(late);
        self.world.crash(victim, Fault::Kill);
        self.restarts.insert(victim, Timestamp::MAX);
        self.film(FRAMES, Duration::from_secs(3));
        let beside_dead = self.count_frames(late);
        assert!(
            during.iter().zip(&beside_dead).all(|(during, dead)| *dead > 0 && 100 * during >= PERCENT_MIN * dead),
            "{during:?} frames, and {beside_dead:?} beside a dead {victim}; slow and far: {state:?}; {fault:?}"
        );
        self.settle()
    }

    /// The leader loses 7 % of its packets. The status gives that evidence, and the mark ends with the fault.
    pub fn lossy_leader_is_avoided(&mut self) {
        let impairment = Impairment { loss_per_mille: 70, ..Impairment::default() };
        let victim = self.begin_bad_paths(BadPath { impairment, bytes_per_second: None, is_at_leader: true });
        self.world.heal_network();
        let issues = Health::from_reports(&self.collect_statuses()).troubles;
        let is_named = |issue: &HealthIssue| matches!(issue, HealthIssue::Slow { node, cause: SlowCause::Loss { per_mille: 20..=140 }, .. } if *node == victim);
        assert!(issues.iter().any(is_named), "{issues:?}");
        assert_ne!(self.world.leader(), Some(victim));
        self.film(FRAMES, Duration::from_secs(35));
        assert_eq!((self.world.slow_nodes(), self.world.checks.marked_slow), (Vec::new(), 1));
        self.settle();
    }

    /// A follower loses 5 % of its packets in one direction. Only pings pass between it and the other follower.
    pub fn lossy_follower_is_marked(&mut self, direction: Direction) {
        let impairment = Impairment { loss_per_mille: 50, direction, ..Impairment::default() };
        let victim = self.begin_bad_paths(BadPath { impairment, bytes_per_second: None, is_at_leader: false });
        assert_eq!(self.world.slow_nodes(), [victim]);
        self.world.heal_network();
        self.settle();
    }

    /// With its retransmissions, a round trip takes the leader longer than Raft allows for a hand-over. The mark itself
    /// can take longer than `REACTION_TIME` then.
    pub fn leader_behind_the_worst_paths_hands_over(&mut self) {
        let impairment = Impairment { loss_per_mille: 230, delay: Duration::from_millis(190), ..Impairment::default() };
        let victim = self.begin_bad_paths(BadPath { impairment, bytes_per_second: None, is_at_leader: true });
        self.film(FRAMES, REACTION_TIME / 2);
        assert!(self.world.leader().is_some_and(|leader| leader != victim));
        self.world.heal_network();
        self.settle();
    }

    /// The leader is far from the others. It leads and stores no more, but is no trouble.
    pub fn far_leader_is_used_last(&mut self) {
        let leader = self.set_up_cameras(1);
        self.world.impair(leader, Impairment { delay: Duration::from_millis(40), ..Impairment::default() });
        self.pass(REACTION_TIME);
        assert_eq!(Vec::from_iter(self.world.checks.ring().avoided()), [leader]);
        assert_ne!(self.world.leader(), Some(leader));
        assert!(self.names.iter().all(|name| self.home_of(name) != leader));
        self.film(FRAMES, Duration::from_secs(5));
        assert_eq!(Health::from_reports(&self.collect_statuses()).troubles, []);
        assert_eq!(self.world.nodes_used_from(leader), [leader], "its camera has left");
        self.world.heal_network();
        self.pass(REACTION_TIME);
        assert_eq!((self.world.checks.marked_far, self.world.checks.marked_slow), (1, 0));
        assert_eq!(self.world.checks.ring().avoided().count(), 0);
        self.settle();
    }

    /// Every pong arrives after the next ping has left, and one node is a little further away than the others.
    pub fn late_pongs_mark_nobody(&mut self) {
        let leader = self.set_up_cameras(1);
        self.world.lines.nodes.delay = Duration::from_millis(255);
        self.world.impair(leader, Impairment { delay: Duration::from_millis(60), ..Impairment::default() });
        self.cut_all_power(self.world.now); // A node remembers its shortest round trips.
        self.pass(2 * REACTION_TIME);
        assert_eq!((self.world.checks.marked_far, self.world.checks.marked_slow), (0, 0));
        self.world.lines.nodes.delay = Duration::ZERO;
        self.world.heal_network();
        self.settle();
    }

    /// A node is cut off once, under load.
    pub fn one_outage_marks_nobody(&mut self) {
        let leader = self.set_up_cameras(1);
        self.world.isolate(leader, true);
        self.film(FRAMES, Duration::from_secs(5));
        self.world.isolate(leader, false);
        self.film(FRAMES, REACTION_TIME);
        assert_eq!((self.world.checks.marked_far, self.world.checks.marked_slow), (0, 0));
        self.settle();
    }

    /// Returns the victim, once the cluster has had time to react.
    fn begin_bad_paths(&mut self, fault: BadPath) -> NodeId {
        let leader = self.set_up_cameras(1);
        let victim = self.world.nodes().into_iter().find(|node| (*node == leader) == fault.is_at_leader);
        let victim = victim.expect("there are several nodes");
        self.world.meter_ports();
        self.film(FRAMES, Duration::from_secs(4));
        self.world.impair(victim, fault.impairment);
        if let Some(rate) = fault.bytes_per_second {
            self.world.limit_port(victim, rate);
        }
        self.film(FRAMES, REACTION_TIME);
        victim
    }

    /// Each camera's frames in ten seconds.
    fn count_frames(&mut self, late: Option<usize>) -> Vec<u64> {
        self.film_with_late(late, FRAMES, Duration::from_secs(10)).iter().map(|take| take.frames).collect()
    }
}
