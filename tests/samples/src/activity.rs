//! A sample of what the leader has measured of a pool.

use proto::activity::{ActivityPage, PoolActivity, WorkerActivity};
use proto::ids::InboxId;

pub(super) fn page() -> ActivityPage {
    let worker = literal!(WorkerActivity {
        name: "gpu-1:4711".into(),
        span_ms: 52_000,
        finished: 90,
        failures: 2,
        failures_total: 7,
        job_us: 480_000,
        leased: 3,
        running_ms: 120,
        silent_ms: 110,
    });
    let pool = literal!(PoolActivity {
        name: "detect".into(),
        inbox: InboxId(4),
        span_ms: 57_000,
        arrived: 101,
        finished: 96,
        jobs_total: 900,
        job_ms_total: 400_000,
        failures_total: 8,
        slowest_job_us: 480_000,
        workers: vec![worker, WorkerActivity::default()],
    });
    ActivityPage { pools: vec![pool], next: InboxId(9) }
}
