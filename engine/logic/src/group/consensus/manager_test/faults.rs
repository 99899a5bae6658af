//! Random runs with all faults at once: messages are lost, repeated and reordered; disks are slow; nodes are cut off,
//! killed in the middle of a write, and restarted. The harness checks the invariants while they run.

use std::collections::BTreeSet;

use proto::ids::NodeId;

use super::world::{OpKind, RaftTestCluster, SEGMENT_BYTES};
use crate::group::consensus::random::SplitMix64;
use crate::io::profile::scaled;

const SEEDS: u64 = scaled(300);
const STEPS: usize = 2000;

/// How often each fault occurred in all runs, to notice one that never does.
#[derive(Debug, Default)]
pub struct DrawnFaults {
    crashes: u64,
    torn: u64,
    lost: u64,
    repeated: u64,
    reordered: u64,
    cut: u64,
    committed: u64,
    leaders: u64,
    changed: u64,
}

struct FaultRun {
    world: RaftTestCluster,
    random: SplitMix64,
    proposed: u64,
    drawn: DrawnFaults,
}

impl FaultRun {
    fn step(&mut self) {
        let ids = self.world.ids();
        let node = ids[self.random.within(0, ids.len() as u64) as usize];
        match self.random.within(0, 1000) {
            0..400 => self.some_message(),
            400..700 => self.some_disk(node),
            700..860 => self.world.tick(node),
            860..960 => self.propose(),
            960..970 => self.change_voters(node),
            970..985 => self.start_or_crash(node),
            985..990 => {
                self.drawn.cut += u64::from(self.world.cut.insert(node));
            }
            _ => self.world.cut.clear(),
        }
    }

    fn some_message(&mut self) {
        let waiting = self.world.wire.len() as u64;
        if waiting == 0 {
            return;
        }
        // Mostly the oldest message, otherwise any.
        let at = if self.random.within(0, 4) > 0 { 0 } else { self.random.within(0, waiting) };
        self.drawn.reordered += u64::from(at > 0);
        let envelope = self.world.wire.remove(at as usize).unwrap();
        match self.random.within(0, 20) {
            0 => self.drawn.lost += 1,
            1 => {
                self.world.wire.push_back(envelope.clone());
                self.drawn.repeated += 1;
                self.world.deliver(envelope);
            }
            _ => self.world.deliver(envelope),
        }
    }

    fn some_disk(&mut self, node: u64) {
        if !self.world.is_up(node) {
            return;
        }
        let kinds: Vec<OpKind> = self.world.node(node).ops.iter().map(|op| op.kind()).collect();
        if !kinds.is_empty() {
            let at = self.random.within(0, kinds.len() as u64) as usize;
            self.world.finish(node, kinds[at]);
        }
    }

    fn propose(&mut self) {
        if let Some(leader) = self.world.leader() {
            self.proposed += 1;
            let records: Vec<String> =
                (0..self.random.within(1, 4)).map(|i| format!("{}.{i} {}", self.proposed, "x".repeat(60))).collect();
            let _ = self.world.propose(leader, &records.iter().map(String::as_str).collect::<Vec<_>>());
        }
    }

    /// The leader gives a node a vote, or takes it.
    fn change_voters(&mut self, node: u64) {
        let Some(leader) = self.world.leader().filter(|leader| *leader != node) else { return };
        let manager = self.world.node(leader).up();
        if manager.is_changing_voters() {
            return;
        }
        let voters = manager.voters() ^ &BTreeSet::from([NodeId(node)]);
        if voters.len() >= 2 && self.world.vote(leader, &voters.iter().map(|voter| voter.0).collect::<Vec<_>>()) {
            self.drawn.changed += 1;
        }
    }

    fn start_or_crash(&mut self, node: u64) {
        if !self.world.is_up(node) {
            self.world.start(node);
        } else if self.random.within(0, 2) == 0 {
            let sectors = [0, usize::MAX, self.random.within(0, 4) as usize][self.random.within(0, 3) as usize];
            self.drawn.crashes += 1;
            let flushing = self.world.node(node).ops.iter().any(|op| op.kind() == OpKind::Flush);
            self.drawn.torn += u64::from(flushing && sectors > 0 && sectors < 4);
            self.world.crash(node, sectors, self.random.within(0, 3) as usize);
        }
    }
}

/// Runs one seed, then lets the group recover: the nodes must agree and continue.
pub fn run(seed: u64) -> DrawnFaults {
    run_for(seed, STEPS)
}

fn run_for(seed: u64, steps: usize) -> DrawnFaults {
    let voters = [3, 3, 5][(seed % 3) as usize];
    let mut world = RaftTestCluster::with_segments(voters, seed % 3, seed, SEGMENT_BYTES);
    world.turns = Some(SplitMix64::new(!seed));
    let mut run = FaultRun { world, random: SplitMix64::new(seed), proposed: 0, drawn: DrawnFaults::default() };
    for step in 0..steps {
        run.step();
        if step % 50 == 0 {
            run.world.check_logs_match();
        }
    }
    let FaultRun { mut world, mut drawn, .. } = run;
    world.cut.clear();
    world.turns = None;
    for node in world.ids() {
        if world.is_up(node) {
            world.turn(node);
        } else {
            world.start(node);
        }
    }
    world.pass(80);
    let leader = world.leader().expect("a whole group has a leader");
    world.propose(leader, &["the end"]).unwrap();
    world.pass(10);
    world.check_logs_match();
    let records = world.records(leader);
    assert_eq!(records.last().unwrap(), "the end");
    for node in world.ids() {
        assert_eq!(world.records(node), records, "node {node}");
        assert_eq!(world.node(node).up().dropped().invalid, 0, "node {node} refused what a correct peer sent");
    }
    drawn.committed = records.len() as u64;
    drawn.leaders = *world.terms(leader).last().unwrap();
    drawn
}

/// Raft paper, figure 3: all five properties, in every run.
#[test]
fn no_fault_breaks_a_property_of_the_paper() {
    let mut sum = DrawnFaults::default();
    for seed in 0..SEEDS {
        let drawn = std::panic::catch_unwind(|| run_for(seed, STEPS * 3 / 2)).unwrap_or_else(|_| panic!("seed {seed}"));
        sum.crashes += drawn.crashes;
        sum.torn += drawn.torn;
        sum.lost += drawn.lost;
        sum.repeated += drawn.repeated;
        sum.reordered += drawn.reordered;
        sum.cut += drawn.cut;
        sum.committed += drawn.committed;
        sum.leaders += drawn.leaders;
        sum.changed += drawn.changed;
    }
    println!("{sum:?}");
    for drawn in [sum.crashes, sum.torn, sum.lost, sum.repeated, sum.reordered, sum.cut, sum.changed] {
        assert!(drawn > 0, "a fault was never drawn: {sum:?}");
    }
    assert!(sum.committed > 10 * SEEDS && sum.leaders > 2 * SEEDS, "too little happened: {sum:?}");
}
