//! Overload, and faults of the network that never end.

use std::time::Duration;

use sim::environment::impairments::{Direction, Impairment};
use sim::scenario::{Run, RunLimits};
use sim::schedules::bad_paths::BadPath;
use sim::schedules::half_broken::Defect;
use sim::shrink::try_run;
use sim::world::WorldPlan;

fn run(seed: u64) -> Run {
    Run::new(WorldPlan { cores: 3, ..WorldPlan::quiet(seed, 3) })
}

fn at_follower_and_leader(defect: Defect) {
    run(1).node_is_half_broken(defect, false);
    run(2).node_is_half_broken(defect, true);
}

#[test]
fn port_that_drops_large_packets_gets_small_ones() {
    at_follower_and_leader(Defect::WrongMtu);
}

#[test]
fn node_whose_port_becomes_slow_is_avoided() {
    at_follower_and_leader(Defect::SlowPort);
}

#[test]
fn node_that_starts_behind_a_slow_port_is_avoided() {
    at_follower_and_leader(Defect::SlowFromStart);
}

#[test]
fn node_whose_slow_port_first_raises_the_round_trip_is_avoided() {
    at_follower_and_leader(Defect::SlowAfterDelay);
}

/// With this seed, the slow leader refuses an image in mid-upload, and is marked while its sender reconnects.
#[test]
fn interrupted_upload_does_not_return_to_a_slow_node() {
    let all = RunLimits { unequal: true, volumes: true, pools: true, visitors: true, ..RunLimits::FULL };
    if let Err(failure) = try_run(10_810_288, RunLimits { history: true, bundles: true, ..all }) {
        panic!("{}", failure.text);
    }
}

#[test]
fn node_whose_network_flaps_is_avoided() {
    at_follower_and_leader(Defect::Flapping);
}

#[test]
fn wrong_clock_is_overruled_and_named() {
    for (seed, nodes, leads, days) in [(1, 3, false, 120), (2, 3, true, 120), (3, 5, false, -120), (4, 5, true, -120)] {
        Run::new(WorldPlan { cores: 2, ..WorldPlan::quiet(seed, nodes) }).one_clock_is_wrong(leads, days);
    }
}

#[test]
fn one_outage_marks_nobody() {
    run(1).one_outage_marks_nobody();
}

/// With this seed, paths come and go during one outage.
#[test]
fn one_outage_counts_once() {
    let all = RunLimits { unequal: true, volumes: true, pools: true, visitors: true, ..RunLimits::FULL };
    if let Err(failure) = try_run(27_011_287, RunLimits { history: true, bundles: true, ..all }) {
        panic!("{}", failure.text);
    }
}

#[test]
fn node_that_loses_packets_is_avoided_until_it_is_mended() {
    run(1).lossy_leader_is_avoided();
}

#[test]
fn little_loss_is_found_on_the_quiet_path_between_followers() {
    for seed in 1..=8 {
        run(seed).lossy_follower_is_marked(if seed % 2 == 0 { Direction::In } else { Direction::Out });
    }
}

#[test]
fn far_node_is_used_last_and_is_no_trouble() {
    run(1).far_leader_is_used_last();
}

#[test]
fn any_fault_of_a_network_costs_about_as_much_as_a_dead_node() {
    for seed in 1..=8 {
        Run::new(WorldPlan::quiet(seed, 3 + 2 * (seed % 2))).node_has_bad_paths(BadPath::draw(seed));
    }
}

/// The fault hits a follower and the leader, among three nodes and among five.
fn costs_no_camera_more_than_a_dead_node(impairment: Impairment, bytes_per_second: Option<u64>) {
    for (seed, nodes, is_at_leader) in [(1, 3, false), (2, 3, true), (3, 5, false), (4, 5, true)] {
        Run::new(WorldPlan::quiet(seed, nodes)).node_has_bad_paths(BadPath {
            impairment,
            bytes_per_second,
            is_at_leader,
        });
    }
}

/// Its paths are too quiet to show that loss unless they are probed.
#[test]
fn camera_leaves_a_far_node_that_loses_a_few_packets() {
    let delay = Duration::from_millis(172);
    for (loss_per_mille, direction) in [(27, Direction::Out), (27, Direction::In), (10, Direction::Out)] {
        let impairment = Impairment { loss_per_mille, delay, direction, ..Impairment::default() };
        costs_no_camera_more_than_a_dead_node(impairment, None);
    }
}

/// This seed draws such a node.
#[test]
fn far_node_that_loses_a_few_packets_is_found_in_a_busy_world() {
    busy_world(5_003_400);
}

/// This seed draws a leader that loses a quarter of its packets, so that its reports arrive seconds apart.
#[test]
fn node_whose_reports_are_held_up_is_found_in_a_busy_world() {
    busy_world(44_406_253);
}

fn busy_world(seed: u64) {
    let all = RunLimits { unequal: true, volumes: true, pools: true, visitors: true, ..RunLimits::FULL };
    if let Err(failure) = try_run(seed, RunLimits { history: true, bundles: true, order: true, ..all }) {
        panic!("{}", failure.text);
    }
}

/// TCP's order hides it on the busy path, and the node's port passes for full.
#[test]
fn camera_leaves_a_node_whose_incoming_packets_jitter() {
    let jitter = Duration::from_millis(143);
    costs_no_camera_more_than_a_dead_node(
        Impairment { jitter, direction: Direction::In, ..Impairment::default() },
        None,
    );
}

#[test]
fn port_that_shrinks_to_about_its_load_does_not_pass_for_busy() {
    costs_no_camera_more_than_a_dead_node(Impairment::default(), Some(550_000));
    let far = Impairment { delay: Duration::from_millis(80), ..Impairment::default() };
    costs_no_camera_more_than_a_dead_node(far, Some(950_000));
}

#[test]
fn leader_whose_round_trips_outlast_an_election_hands_over() {
    for seed in 1..=4 {
        run(seed).leader_behind_the_worst_paths_hands_over();
    }
}

#[test]
fn forgotten_connections_are_replaced() {
    run(1).node_is_half_broken(Defect::Forgotten, false);
    run(2).node_is_half_broken(Defect::ForgottenData, false);
}

#[test]
fn node_with_a_full_port_is_not_marked() {
    run(2).full_port_is_not_slow();
}

#[test]
fn far_node_is_not_marked() {
    run(1).far_node_is_not_slow();
}

#[test]
fn rolling_restarts_mark_nobody() {
    run(1).rolling_restarts_mark_nobody();
}

#[test]
fn node_is_unfit_until_it_has_caught_up() {
    Run::new(WorldPlan { segment_bytes: 16 << 10, ..WorldPlan::quiet(1, 3) }).node_that_catches_up_is_unfit();
}

#[test]
fn node_catches_up_at_low_bandwidth() {
    Run::new(WorldPlan { segment_bytes: 4 << 20, ..WorldPlan::quiet(1, 3) }).log_arrives_at_low_bandwidth();
    Run::new(WorldPlan { segment_bytes: 512 << 10, ..WorldPlan::quiet(1, 3) }).snapshot_arrives_at_low_bandwidth();
}

#[test]
fn backlog_only_queues() {
    run(1).backlog_only_queues(false);
}

#[test]
fn backlog_of_released_senders_only_queues() {
    run(1).backlog_only_queues(true);
}

#[test]
fn keys_only_queue() {
    run(1).keys_only_queue(false);
    run(2).keys_only_queue(true);
}

#[test]
fn replays_only_queue() {
    run(1).replays_only_queue();
}

#[test]
fn late_pongs_mark_nobody() {
    run(1).late_pongs_mark_nobody();
}

#[test]
fn crowd_only_queues() {
    for seed in 2..=4 {
        run(seed).crowd_only_queues();
    }
}

#[test]
fn lost_backlog_returns_at_once() {
    run(1).lost_backlog_returns_at_once();
}

#[test]
fn queued_images_are_not_abandoned() {
    run(1).queued_images_are_not_abandoned();
}

#[test]
fn image_behind_a_slow_upload_is_not_withdrawn() {
    run(1).image_behind_a_slow_upload_is_not_withdrawn();
}
