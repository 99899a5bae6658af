//! Clusters of mixed versions.

use sim::mutants::{Mutant, SEEDS_MAX, hunt};
use sim::scenario::{Run, RunLimits, plan};
use sim::world::WorldPlan;

#[test]
fn nodes_may_go_back_until_all_run_the_newer_version_and_none_afterwards() {
    let world = |seed| Run::new(WorldPlan { nodes: 3, is_mixed: true, ..plan(seed, RunLimits::FULL) });
    let upgraded = (1..=16).filter(|&seed| world(seed).upgrade_with_second_thoughts()).count();
    assert!(upgraded >= 3, "only {upgraded} seeds drew an older node");
}

#[test]
fn gate_that_opens_too_early_or_lets_older_nodes_in_is_caught_for_that_reason() {
    for mutant in [Mutant::EnableWhileDown, Mutant::EnableAboveMinVersion, Mutant::AdmitOlder] {
        let caught = hunt(mutant, 1, SEEDS_MAX).unwrap_or_else(|| panic!("{mutant:?} is not caught"));
        assert!(caught.failure.text.contains("an older program can use"), "{mutant:?}: {caught:?}");
    }
}

#[test]
fn links_work_once_and_restrictions_last_whatever_fails_and_whichever_versions_run() {
    let redeemed = |seed| Run::new(plan(seed, RunLimits::FULL)).sign_in_under_faults(seed, RunLimits::FULL);
    let count: usize = (1..=8).map(redeemed).sum();
    assert!(count >= 8, "only {count} links were redeemed");
}
