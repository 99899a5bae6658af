//! Logs and snapshots that get corrupted on disk while their node runs.

use logic::io::mutant::with_tiny_pages;
use sim::scenario::{Run, RunLimits, plan};
use sim::world::WorldPlan;

fn world(seed: u64, nodes: u64, segment_bytes: u32) -> Run {
    Run::new(WorldPlan { segment_bytes, is_busy: seed.is_multiple_of(2), ..WorldPlan::quiet(seed, nodes) })
}

#[test]
fn a_leader_with_a_corrupt_log_hands_over_and_repairs_it_without_a_restart() {
    for seed in 1..=10 {
        world(seed, 3 + seed % 2 * 2, 1 << 20).log_of_leader_is_corrupted();
    }
}

/// The scenario that catches the mutant `scrub-forgets-rot` passes without it, in the same worlds.
#[test]
fn worlds_that_catch_a_scrub_that_forgets_corruption_pass_without_it() {
    for seed in 1..=9 {
        Run::new(plan(seed, RunLimits::FULL)).log_of_leader_is_corrupted();
    }
}

#[test]
fn the_corrupt_log_of_a_lone_node_is_replaced_by_a_snapshot() {
    for seed in 1..=4 {
        world(seed, 1, 1 << 20).log_of_leader_is_corrupted();
    }
}

#[test]
fn corrupt_snapshots_are_replaced_while_their_node_runs() {
    for seed in 1..=5 {
        world(seed, 3, 16 << 10).snapshots_are_corrupted();
    }
}

#[test]
fn a_lagging_node_gets_a_snapshot_instead_of_corrupt_entries() {
    for seed in 1..=5 {
        let caught_up = world(seed, 3, 1 << 20).logs_are_corrupted_while_one_lags();
        assert!(caught_up > 0, "seed {seed}");
    }
}

#[test]
fn one_damaged_copy_of_every_page_costs_nothing() {
    for seed in 1..=3 {
        with_tiny_pages(|| world(seed, 1 + seed / 2 * 2, 16 << 10).one_copy_of_all_pages_is_corrupted(seed as u8 % 2));
    }
}

#[test]
fn names_that_both_copies_have_lost_come_from_another_node() {
    for seed in 1..=3 {
        with_tiny_pages(|| world(seed, 3, 16 << 10).pages_come_back_from_another_node());
    }
}

#[test]
fn images_wait_while_no_node_has_their_names() {
    for seed in 1..=3 {
        with_tiny_pages(|| world(seed, 1 + seed / 2 * 2, 16 << 10).images_wait_for_their_names());
    }
}

/// A node removes a page file only if no kept root, read or transfer uses it.
#[test]
fn transfer_keeps_its_root_and_the_later_log() {
    for seed in 1..=3 {
        with_tiny_pages(|| world(seed, 3, 16 << 10).transfer_outlasts_newer_snapshots());
    }
}

#[test]
fn holder_keeps_an_accepted_copy_while_it_waits_for_its_claims() {
    assert_eq!(sim::mutants::try_late_claim(1, RunLimits::FULL.mutant).map_err(|failure| failure.text), Ok(()));
}

#[test]
fn copies_leave_a_full_node_without_a_command() {
    for seed in 1..=3 {
        with_tiny_pages(|| world(seed, 2 + seed, 1 << 20).full_node_is_relieved());
    }
}

#[test]
fn busy_inbox_uses_all_nodes() {
    // These have one drive. Two would keep up with one sender.
    for seed in [2, 3, 5, 7, 8, 10, 12] {
        world(seed, 5, 1 << 20).busy_inbox_is_spread();
    }
}

/// An image loses its name and labels only on an operator's order, when no file and no node has them, and no node is
/// away.
#[test]
fn names_are_not_given_up_while_a_node_is_away() {
    with_tiny_pages(|| world(1, 3, 16 << 10).names_wait_for_an_absent_node());
}
