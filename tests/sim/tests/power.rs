//! Nodes lose their power again and again, in the middle of writes, and come back by themselves.

use sim::scenario::Run;
use sim::world::WorldPlan;

const CUTS: u64 = 40;

/// Alive after a power cut of the whole cluster in the middle of rounds of several sectors.
#[test]
fn a_cluster_comes_back_by_itself_from_power_cuts() {
    let worlds: u64 = if std::env::var_os("HELIO_FULL").is_some() { 25 } else { 6 };
    let mut torn = 0;
    let mut healed = 0;
    let mut snapshots = 0;
    let mut images = 0;
    for seed in 1..=worlds {
        let mut run = Run::new(WorldPlan {
            cores: 1 + (seed % 2) as u16,
            is_busy: seed.is_multiple_of(2),
            segment_bytes: if seed.is_multiple_of(3) { 1 << 20 } else { 16 << 10 },
            ..WorldPlan::quiet(seed, 3)
        });
        run.cut_power(CUTS, seed);
        let done = run.settle();
        torn += run.world.torn_rounds;
        healed += done.repaired_logs;
        snapshots += done.snapshots;
        images += done.images;
    }
    println!(
        "{} power cuts: {torn} rounds of several sectors cut, {healed} logs healed, {snapshots} snapshots, {images} images",
        worlds * CUTS
    );
    assert!(torn >= worlds * CUTS, "only {torn} rounds of several sectors were cut");
}

#[test]
fn node_that_ends_while_its_log_is_replaced_needs_no_log_repair() {
    for seed in 1..=4 {
        Run::new(WorldPlan { segment_bytes: 16 << 10, ..WorldPlan::quiet(seed, 3) })
            .node_ends_while_its_log_is_replaced(seed > 2);
    }
}

#[test]
fn fetched_snapshot_keeps_the_entries_that_overtook_it() {
    Run::new(WorldPlan { segment_bytes: 16 << 10, ..WorldPlan::quiet(1, 3) }).entries_overtake_a_fetched_snapshot();
}
