//! Clusters that grow and shrink.

use sim::faults::FaultMask;
use sim::scenario::Run;
use sim::schedules::take_back::CopyLoss;
use sim::world::WorldPlan;

fn world(seed: u64, nodes: u64) -> Run {
    Run::new(WorldPlan {
        segment_bytes: if seed.is_multiple_of(2) { 1 << 20 } else { 16 << 10 },
        cores: 2,
        is_busy: seed.is_multiple_of(3),
        ..WorldPlan::quiet(seed, nodes)
    })
}

#[test]
fn first_node_of_a_cluster_that_grew_does_not_lead_alone() {
    for seed in 1..=20 {
        world(seed, 1).founder_starts_alone();
    }
}

#[test]
fn first_node_of_a_cluster_that_grew_recovers_its_log_from_the_others() {
    for seed in 1..=20 {
        world(seed, 1).log_of_founder_is_corrupted();
    }
}

/// A node's disk hangs while the node still answers, so its receivers would wait. It pauses after 2 s without a
/// finished write, and others take its place.
#[test]
fn receivers_of_a_node_whose_disk_hangs_go_elsewhere() {
    for seed in 1..=10 {
        world(seed, 3 + 2 * (seed % 2)).disk_hangs();
    }
}

#[test]
fn only_holder_that_dies_while_it_leaves_stays_a_member() {
    for seed in 1..=10 {
        world(seed, 5).only_holder_dies_while_it_leaves();
    }
}

#[test]
fn nodes_are_replaced_by_new_ones_with_their_numbers_and_all_images_arrive() {
    for seed in 1..=10 {
        world(seed, 5).nodes_are_replaced_while_images_wait();
    }
}

#[test]
fn removals_at_the_same_time_do_not_leave_one_copy() {
    for seed in 1..=4 {
        world(seed, 4).two_removals_leave_three_nodes();
    }
}

#[test]
fn leader_hands_over_and_leaves_even_if_only_one_other_voter_is_left() {
    for seed in 1..=4 {
        world(seed, 3).leaders_leave();
    }
}

#[test]
fn node_joins_a_cluster_whose_leader_it_does_not_know() {
    for seed in 1..=4 {
        world(seed, 1).leader_is_newer_than_a_joining_node();
    }
}

#[test]
fn nodes_on_empty_volumes_give_up_no_last_copy() {
    let runs = Vec::from_iter((1..=8).map(|seed| world(seed, 3 + seed % 2 * 2).volumes_go_missing(FaultMask::ALL)));
    assert!(runs.iter().any(|done| done.refused_rejoins > 0));
    assert!(runs.iter().any(|done| done.rejoined > done.refused_rejoins));
}

#[test]
fn node_that_leaves_keeps_its_copies_until_others_can_be_read() {
    for seed in 1..=4 {
        world(seed, 3).holder_leaves_beside_a_failed_drive();
    }
}

#[test]
fn take_back_waits_until_the_cluster_knows_what_it_has_lost() {
    for loss in [CopyLoss::Rejoin, CopyLoss::ChunkFiles] {
        for seed in 1..=20 {
            world(seed, 3 + seed % 2 * 2).take_back_follows_at_once(loss);
        }
    }
}

#[test]
fn node_that_lags_keeps_what_it_has_taken_back() {
    for seed in 1..=10 {
        world(seed, 5).lagging_node_takes_back();
    }
}
