//! A few short seeds for `cargo test`. Without optimisation each takes seconds, so the others run by `cargo test-optimised`.

mod logs;

use sim::scenario::{Run, RunLimits};
use sim::shrink::{command, try_run};
use sim::world::WorldPlan;

const SHORT: RunLimits = RunLimits { phases: 3, ..RunLimits::FULL };

fn check(seed: u64, limits: RunLimits) {
    match try_run(seed, limits) {
        Ok(done) => assert!(done.deliveries > 0, "seed {seed} delivered nothing"),
        Err(failure) => panic!("{}\nrepeat: {}", failure.text, command(seed, limits)),
    }
}

#[test]
fn inboxes_get_every_image_through_faults() {
    check(1, SHORT);
}

#[test]
fn pools_and_history_keep_their_promises_through_faults() {
    check(2, RunLimits { pools: true, history: true, ..SHORT });
}

#[test]
fn images_cross_to_another_cluster_through_faults() {
    check(3, RunLimits { links: true, ..SHORT });
}

#[test]
fn bundles_keep_the_promises_through_faults() {
    check(5, RunLimits { bundles: true, ..SHORT });
}

#[test]
fn every_node_tells_why_the_leader_changed() {
    Run::new(WorldPlan::quiet(1, 3)).elections_are_explained();
}
