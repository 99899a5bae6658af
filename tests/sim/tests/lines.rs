//! Clusters and senders on slow and long lines.

use proto::ids::NodeId;
use sim::faults::{Fault, Mask};
use sim::lines::Line;
use sim::scenario::{Limits, Run, plan};

const MIB: u64 = 1 << 20;
const FAR: Line = Line { delay_us: 150_000, bytes_per_second: 0 };
const SATELLITE: Line = Line { delay_us: 300_000, bytes_per_second: 16_000 };

/// Three nodes that have run on these lines for a while.
fn run_on(seed: u64, nodes: Line, clients: Line) -> Run {
    let mut run = Run::new(sim::world::Plan { nodes: 3, is_mixed: false, ..plan(seed, Limits::FULL) });
    (run.world.lines.nodes, run.world.lines.clients) = (nodes, clients);
    run.pass(5_000_000);
    run
}

#[test]
fn distant_nodes_take_a_late_packet_neither_for_a_dead_leader_nor_for_a_dead_follower() {
    for seed in 0..4 {
        let mut run = run_on(seed, FAR, Line::default());
        run.carry(&[3 * MIB, 1, 5 * MIB], 30);
        let term = |run: &Run| run.world.standing(NodeId(1)).map(|standing| standing.term);
        let before = (term(&run), run.world.checks.marked_down);
        (1..=3).for_each(|node| run.hold_up(NodeId(node), 1_100_000));
        assert_eq!((term(&run), run.world.checks.marked_down), before, "seed {seed}");
    }
}

#[test]
fn distant_nodes_replace_their_leader_and_survive_faults() {
    for seed in 0..6 {
        let mut run = run_on(seed, FAR, Line::default());
        run.torment(Mask::of(&[Fault::Kill, Fault::Loss, Fault::Isolate, Fault::Stop]), Mask::of(&[Fault::Kill]), 4);
        run.settle();
    }
}

#[test]
fn each_byte_crosses_a_slow_line_once() {
    let slow = Line { bytes_per_second: 200_000, ..FAR };
    for (seed, nodes, clients) in [(0, Line::default(), SATELLITE), (1, FAR, SATELLITE), (4, slow, Line::default())] {
        let mut run = run_on(seed, nodes, clients);
        let (lengths, before) = ([3 * MIB + 5, 100_000, 2 * MIB], run.world.lines);
        run.world.refuses_reads = false;
        run.carry(&lengths, 400);
        let (bytes, lines) = (lengths.iter().sum::<u64>(), run.world.lines);
        assert_eq!(lines.client_bytes - before.client_bytes, bytes, "seed {seed}");
        assert_eq!(lines.node_bytes - before.node_bytes, bytes, "seed {seed}: one copy is made at the home");
        assert!(!run.world.checks.has_stalled, "seed {seed}: slow is not stalled");
    }
}
