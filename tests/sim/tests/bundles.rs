//! Small images in bundles.

use sim::bundle_cases::BundleCase;
use sim::scenario::{Run, RunLimits, plan};
use sim::shrink::{command, try_run};
use sim::world::WorldPlan;

fn world(seed: u64) -> Run {
    Run::new(WorldPlan { cores: 1 + (seed % 3) as u16, has_bundles: true, ..WorldPlan::quiet(seed, 3) })
}

#[test]
fn bundles_stay_whole_in_a_healthy_cluster() {
    for seed in 1..=3 {
        world(seed).bundles_stay_whole();
    }
}

#[test]
fn dissolving_sends_no_byte_again() {
    for seed in 1..=3 {
        world(seed).bundles_dissolve_on_thin_lines();
        world(seed).bundles_dissolve_before_a_late_commit();
    }
}

#[test]
fn bundle_that_queues_for_a_busy_drive_is_sent_once() {
    for seed in 1..=3 {
        let mut run = world(seed);
        run.drives_are_overloaded(&[20_000; 400]);
        assert!(run.settle().bundles.of(BundleCase::ByTime) > 0, "seed {seed}");
    }
}

#[test]
fn backlog_of_bundles_only_queues() {
    for ignore_queues in [false, true] {
        let mut run = Run::new(WorldPlan { cores: 3, has_bundles: true, ..WorldPlan::quiet(1, 3) });
        run.backlog_only_queues(ignore_queues);
        assert!(run.world.bundles.of(BundleCase::ByTime) > 0, "{}", run.world.bundles);
    }
}

#[test]
fn torn_bundle_loses_no_image() {
    for seed in 1..=6 {
        assert!(world(seed).bundle_is_torn().bundles.of(BundleCase::TornWrite) > 0, "seed {seed}");
    }
}

#[test]
fn bundle_on_a_failing_drive_loses_no_image() {
    // These seeds have several drives.
    let counts = [1, 4, 6, 9].map(|seed| world(seed).bundle_meets_a_failing_drive().bundles);
    assert!(counts.iter().any(|counts| counts.of(BundleCase::FailedDrive) > 0), "{counts:?}");
}

#[test]
fn bundles_outlast_their_leader() {
    let counts = [1, 2, 3, 4].map(|seed| world(seed).leader_leaves_amid_bundles(seed > 2).bundles);
    assert!(counts.iter().any(|counts| counts.of(BundleCase::ByNewLeader) > 0), "{counts:?}");
}

/// No seed is pinned, since any change of the simulator gives each seed another run.
#[test]
fn every_case_of_a_bundle_occurs() {
    let limits = RunLimits { bundles: true, pools: true, history: true, ..RunLimits::FULL };
    // Drawn faults do not lead to these cases, or only rarely.
    let mut counts = world(1).bundles_flood_a_core().bundles;
    counts.merge(&world(1).bundle_is_torn().bundles);
    counts.merge(&world(4).bundle_meets_a_failing_drive().bundles);
    for seed in (1..=200).filter(|&seed| plan(seed, limits).has_bundles) {
        let limits = RunLimits { links: counts.of(BundleCase::Outbound) == 0, ..limits };
        match try_run(seed, limits) {
            Ok(done) => counts.merge(&done.bundles),
            Err(failure) => panic!("{}\nrepeat: {}", failure.text, command(seed, limits)),
        }
        if counts.missing().is_empty() {
            return;
        }
    }
    panic!("these never occur: {:?}", counts.missing());
}
