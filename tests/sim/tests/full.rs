//! Full disks: operations that free space always have space.

use proto::client::ClientRequest;
use proto::ids::RequestId;
use sim::scenario::Run;
use sim::world::WorldPlan;

fn small_logs(seed: u64, segment_bytes: u32) -> Run {
    Run::new(WorldPlan { segment_bytes, ..WorldPlan::quiet(seed, 3) })
}

/// Small records filled the log to its last byte, and then no leader could be elected and nothing acknowledged.
#[test]
fn full_disks_leave_space_for_elections_and_acknowledgements() {
    for seed in 1..=10 {
        // The reserve is a quarter of that. Six elections and all acknowledgements can need more than 4 KiB.
        let fitted = small_logs(seed, 32 << 10).fill_logs();
        assert!(fitted > 10, "seed {seed}: {fitted} names fitted");
    }
}

/// A full disk had no space for a snapshot, and without one no segment of the log can be reused.
#[test]
fn full_disks_do_not_stop_the_log() {
    for seed in 1..=5 {
        assert_eq!(small_logs(seed, 16 << 10).reuse_logs(200), 0, "seed {seed}");
    }
}

#[test]
fn full_follower_sends_clients_away_only_if_no_snapshot_frees_its_log() {
    for seed in 1..=3 {
        let probes = (0..500).map(|_| ClientRequest::Probe { request: RequestId(1), payload: vec![7; 1000] });
        assert!(!small_logs(seed, 16 << 10).full_follower_refuses(probes), "seed {seed}");
        let names = (0..5000).map(|number| ClientRequest::Register {
            request: RequestId(1),
            name: format!("{number:0>120}"),
            seal: String::new(),
        });
        assert!(small_logs(seed, 16 << 10).full_follower_refuses(names), "seed {seed}");
    }
}
