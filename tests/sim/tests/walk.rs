//! The walk of images through whole worlds.

use std::time::Duration;

use sim::census;
use sim::faults::{Fault, FaultMask};
use sim::links::LinkedClusters;
use sim::scenario::{Run, RunLimits, RunSummary, plan, run};
use sim::world::WorldPlan;

fn healthy(seed: u64, nodes: u64) -> Run {
    Run::new(WorldPlan { cores: 2, is_busy: seed.is_multiple_of(2), ..WorldPlan::quiet(seed, nodes) })
}

#[test]
fn images_of_all_sizes_cross_a_healthy_cluster() {
    for seed in 1..=10 {
        let mut run = healthy(seed, 3);
        run.submit(30);
        run.settle();
    }
}

#[test]
fn a_cluster_of_one_works() {
    let mut run = healthy(7, 1);
    run.submit(30);
    run.settle();
}

#[test]
fn no_image_is_lost_whatever_breaks() {
    for seed in 100..115 {
        run(seed, RunLimits::FULL);
    }
}

#[test]
fn images_under_way_are_accepted_soon_after_the_leader_died() {
    for seed in 1..=30 {
        healthy(seed, 3).kill_leader();
    }
}

#[test]
fn images_arrive_while_any_one_node_is_cut_off() {
    for seed in 1..=20 {
        healthy(seed, 3).isolate_each();
    }
}

/// If this fails for a new kind, let a simulated user cause it, and check what it promises.
#[test]
fn every_kind_of_record_and_request_occurs() {
    let limits = RunLimits { pools: true, visitors: true, history: true, ..RunLimits::FULL };
    let linked = RunLimits { links: true, ..limits };
    let mut met = census::met_in(|| {
        LinkedClusters::new(1, linked).run_to_end(1, linked);
        // Drawn faults do not lead to these situations, or only rarely.
        healthy(1, 3).operator_gives_up(false, false);
        healthy(1, 5).nodes_are_replaced_while_images_wait();
        healthy(1, 5).spare_holder_leaves();
        Run::new(plan(4, RunLimits::FULL)).one_node_is_slow(Fault::Pauses, false);
        for seed in [6, 26, 46] {
            Run::new(plan(seed, RunLimits { versions: false, ..RunLimits::FULL })).full_node_has_the_last_copy();
        }
        Run::new(plan(46, RunLimits { versions: false, ..RunLimits::FULL })).full_node_loses_a_drive();
        healthy(1, 3).senders_never_pause();
        healthy(1, 3).far_leader_is_used_last();
        healthy(1, 3).elections_are_explained();
        healthy(1, 3).self_test_touches_no_image();
        healthy(1, 3).every_node_reports_a_worker();
        healthy(1, 3).standby_takes_over();
        healthy(1, 3).refusals_are_shown_and_forgotten();
        healthy(1, 3).track_outlasts_sessions(1);
        healthy(1, 3).bring_lost_bytes_back();
        Run::new(WorldPlan { has_bundles: true, ..WorldPlan::quiet(1, 3) }).bundles_stay_whole();
        for seed in 1..=4 {
            healthy(seed, 5).volumes_go_missing(FaultMask::NONE);
        }
    });
    let mut declared = census::declared();
    // Only leaders of 0.7.0 propose it, as they enable version 14. The recorded logs replay it.
    assert!(declared.remove("RecordBody::Elected"));
    for seed in 1..=100 {
        met.extend(census::met_in(|| run(seed, limits)));
        if met.is_superset(&declared) {
            break;
        }
    }
    assert!(met.is_superset(&declared), "these never occur: {:?}", &declared - &met);
    assert!(met.is_subset(&declared), "these were not found in the source: {:?}", &met - &declared);
}

#[test]
fn the_same_seed_does_the_same() {
    assert_eq!(run(42, RunLimits::FULL), run(42, RunLimits::FULL));
}

/// A node that had lost its log, but not its identity and vote, began a new log and voted for one that lacked accepted
/// images.
#[test]
fn a_member_without_its_log_refuses_to_start() {
    let mut run = healthy(5, 3);
    run.submit(3);
    run.settle();
    let node = run.world.nodes()[1];
    run.world.empty(node, false);
    assert!(run.world.refusal_of(node).is_some_and(|text| text.contains("nothing in log")));
}

/// Runs seeds with these faults in every phase, and no others, until three runs have had them all and `is_reached` says
/// that they reached the case. No seed is pinned, since any change of the simulator gives each seed another run.
fn reach(faults: &[Fault], is_reached: fn(&RunSummary) -> bool) {
    let limits = RunLimits { mask: FaultMask::of(faults), focus: FaultMask::of(faults), phases: 5, ..RunLimits::FULL };
    let has_all = |done: &RunSummary| faults.iter().all(|&fault| done.faults.of(fault) > 0);
    let reached = (1..=100).map(|seed| run(seed, limits)).filter(|done| has_all(done) && is_reached(done));
    assert_eq!(reached.take(3).count(), 3, "too few runs with {faults:?} reach their case");
}

#[test]
fn images_are_accepted_although_messages_are_lost_repeated_and_reordered() {
    reach(&[Fault::Loss, Fault::Duplicate, Fault::Reorder, Fault::LinkBreak], |done| done.deliveries > 0);
}

#[test]
fn corrupt_bytes_are_never_delivered() {
    reach(&[Fault::ChunkRot, Fault::SlowDisk, Fault::Stop], |done| done.deliveries > 0);
    reach(&[Fault::IndexRot, Fault::Kill], |done| done.deliveries > 0);
}

#[test]
fn other_bytes_under_the_same_id_are_never_delivered_and_refuse_nothing() {
    reach(&[Fault::OtherBytes, Fault::Twins, Fault::Loss, Fault::Kill], |done| done.deliveries > 0);
}

#[test]
fn every_holder_that_a_record_names_has_the_bytes_although_disks_are_full() {
    reach(&[Fault::FullDisk, Fault::Clog, Fault::Kill, Fault::ClientBreak], |done| done.deliveries > 0);
}

#[test]
fn images_find_space_while_a_node_is_full_and_another_rejoins() {
    reach(&[Fault::FullDisk, Fault::Emptied, Fault::Stop], |done| done.rejoined > 0);
}

#[test]
fn uploads_end_at_a_node_that_gets_its_claims_with_a_snapshot() {
    reach(&[Fault::Kill, Fault::Isolate, Fault::Overload], |done| done.caught_up > 0);
}

#[test]
fn a_node_that_lost_its_log_or_all_data_rejoins_when_its_operator_says_so() {
    for (seed, is_all) in (1..=10).flat_map(|seed| [(seed, true), (seed, false)]) {
        let mut run = healthy(seed, 3 + seed % 2 * 2);
        run.submit(8);
        run.settle();
        let node = run.world.nodes()[1];
        run.world.empty(node, is_all);
        run.submit(4);
        run.pass(Duration::from_millis(1000 + seed * 100));
        assert!(run.world.rejoin(node) && !run.world.rejoin(node), "seed {seed}");
        run.submit(4);
        run.settle();
        assert_eq!((run.world.rejoined, run.world.repaired_logs), (1, 1), "seed {seed}");
    }
}

/// A node that had lost everything still greeted the others, so they took it for alive: it stayed the home of its
/// receivers.
#[test]
fn a_node_that_lost_everything_is_passed_over() {
    for seed in 1..=6 {
        let mut run = healthy(seed, 3);
        run.submit(10);
        run.settle();
        let node = run.world.nodes()[(seed % 3) as usize];
        run.world.empty(node, true);
        assert!(run.world.start(node), "it restarts before the others notice its silence");
        run.submit(10);
        run.settle();
    }
}

/// An impostor that begins the next image of a sender with other bytes, and then stops, does not keep the sender
/// waiting.
#[test]
fn an_incomplete_upload_of_other_bytes_keeps_nobody_waiting() {
    for seed in 1..=8 {
        healthy(seed, 3).outlast_impostor();
    }
}

/// The seed decides whether a cluster has three or five nodes, and one to three cores.
#[test]
fn seeds_differ_in_the_size_of_their_cluster() {
    let sizes: std::collections::BTreeSet<(u64, u16)> =
        (0..24).map(|seed| plan(seed, RunLimits::FULL)).map(|plan| (plan.nodes, plan.cores)).collect();
    assert_eq!(sizes.len(), 6);
}
