//! Clusters and senders on slow and long network paths.

use std::time::Duration;

use proto::ids::NodeId;
use sim::environment::paths::NetworkPath;
use sim::faults::{Fault, FaultMask};
use sim::scenario::{Run, RunLimits, plan};
use sim::world::WorldPlan;

const MIB: u64 = 1 << 20;
const FAR: NetworkPath = NetworkPath { delay: Duration::from_millis(150), bytes_per_second: 0 };
const SATELLITE: NetworkPath = NetworkPath { delay: Duration::from_millis(300), bytes_per_second: 16_000 };

/// Three nodes that have run on these network paths for a while.
fn run_on(seed: u64, nodes: NetworkPath, clients: NetworkPath) -> Run {
    let mut run = Run::new(WorldPlan { nodes: 3, is_mixed: false, ..plan(seed, RunLimits::FULL) });
    (run.world.lines.nodes, run.world.lines.clients) = (nodes, clients);
    run.pass(Duration::from_secs(5));
    run
}

#[test]
fn distant_nodes_take_a_late_packet_neither_for_a_dead_leader_nor_for_a_dead_follower() {
    for seed in 0..4 {
        let mut run = run_on(seed, FAR, NetworkPath::default());
        run.carry(&[3 * MIB, 1, 5 * MIB], 30);
        let term = |run: &Run| run.world.raft_status(NodeId(1)).map(|raft_status| raft_status.term);
        let before = (term(&run), run.world.checks.marked_down);
        for node in 1..=3 {
            run.hold_up(NodeId(node), Duration::from_millis(1100));
        }
        assert_eq!((term(&run), run.world.checks.marked_down), before, "seed {seed}");
    }
}

#[test]
fn overrun_ports_cause_no_election_and_mark_nobody_down() {
    for seed in 0..4 {
        for is_noticed in [true, false] {
            let mut run = run_on(seed, NetworkPath::default(), NetworkPath::default());
            let term = |run: &Run| run.world.raft_status(NodeId(1)).map(|raft_status| raft_status.term);
            let before = (term(&run), run.world.checks.marked_down);
            run.ports_are_overrun(Duration::from_millis(1100), is_noticed);
            assert_eq!((term(&run), run.world.checks.marked_down) == before, is_noticed, "seed {seed}");
            run.settle();
        }
    }
}

#[test]
fn node_behind_a_queue_is_not_taken_for_dead() {
    for seed in 0..4 {
        let mut run = run_on(seed, NetworkPath::default(), NetworkPath::default());
        run.node_is_behind_a_queue(seed % 2 == 0);
        run.settle();
    }
}

#[test]
fn leader_with_an_overrun_port_stops_serving_before_it_is_replaced() {
    for seed in 0..4 {
        let mut run = run_on(seed, NetworkPath::default(), NetworkPath::default());
        run.overrun_leader_is_cut_off();
        run.settle();
    }
}

#[test]
fn distant_nodes_replace_their_leader_and_survive_faults() {
    for seed in 0..6 {
        let mut run = run_on(seed, FAR, NetworkPath::default());
        run.inject_faults(
            FaultMask::of(&[Fault::Kill, Fault::Loss, Fault::Isolate, Fault::Stop]),
            FaultMask::of(&[Fault::Kill]),
            4,
        );
        run.settle();
    }
}

#[test]
fn each_byte_crosses_a_slow_network_once() {
    let slow = NetworkPath { bytes_per_second: 200_000, ..FAR };
    for (seed, nodes, clients) in
        [(0, NetworkPath::default(), SATELLITE), (1, FAR, SATELLITE), (4, slow, NetworkPath::default())]
    {
        let mut run = run_on(seed, nodes, clients);
        let lengths = [3 * MIB + 5, 100_000, 2 * MIB];
        let before = run.world.lines;
        run.world.refuses_reads = false;
        run.carry(&lengths, 400);
        let bytes = lengths.iter().sum::<u64>();
        let lines = run.world.lines;
        assert_eq!(lines.client_bytes - before.client_bytes, bytes, "seed {seed}");
        assert_eq!(lines.node_bytes - before.node_bytes, bytes, "seed {seed}: one copy is made at the home");
        assert!(!run.world.checks.has_stalled, "seed {seed}: slow is not stalled");
    }
}

#[test]
fn saturated_network_between_nodes_carries_each_image_once() {
    for seed in 0..4 {
        let mut run = run_on(
            seed,
            NetworkPath { delay: Duration::from_micros(100), bytes_per_second: 2 * MIB },
            NetworkPath::default(),
        );
        let lengths = [100_000; 200];
        let before = run.world.lines.node_bytes;
        run.world.refuses_reads = false;
        run.carry(&lengths, 60);
        assert_eq!(run.world.lines.node_bytes - before, lengths.iter().sum::<u64>(), "seed {seed}");
    }
}

#[test]
fn image_that_queues_for_a_busy_drive_is_sent_once() {
    for seed in 1..=4 {
        for lengths in [&[200_000; 120][..], &[900_000; 30], &[3 * MIB + 5; 8]] {
            println!("seed {seed}, {} bytes", lengths[0]);
            Run::new(WorldPlan::quiet(seed, 3)).drives_are_overloaded(lengths);
        }
    }
    // The run that catches the mutant `busy-is-silent`.
    Run::new(WorldPlan::quiet(6, 3)).drives_are_overloaded(&[4_000_000; 8]);
}

#[test]
fn cameras_of_a_pool_use_all_nodes_after_a_rolling_restart_and_each_keeps_one_copy() {
    Run::new(WorldPlan::quiet(1, 3)).cameras_spread_again();
    Run::new(WorldPlan { cores: 2, ..WorldPlan::quiet(1, 4) }).cameras_spread_again();
}

#[test]
fn large_upload_to_a_pool_is_resumed_at_another_node() {
    for seed in 1..=8 {
        Run::new(WorldPlan { cores: 2, ..WorldPlan::quiet(seed, 4 + seed % 2) }).upload_to_a_pool_is_resumed();
    }
}
