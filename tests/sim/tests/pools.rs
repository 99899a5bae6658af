//! Workers use pools while everything goes wrong.

use sim::scenario::{Limits, run};

/// In the first seed it lacks the pool, and in the others the record that enables pools.
#[test]
fn deposed_leader_refuses_no_worker_for_good() {
    for seed in [726_420_839, 426_120_390, 426_121_161] {
        let done = run(seed, Limits { pools: true, ..Limits::FULL });
        assert!(done.leases > 0, "{done:?}");
    }
}
