//! How the nodes of a world are configured: small, so that segments roll over and caches overflow within a run.

use std::time::Duration;

use logic::io::start::{InitialMember, ShardConfig, StartMode};
use proto::ids::CoreAddress;
use proto::versions::Version;

use crate::world::WorldPlan;

/// Bytes of a log segment: one that lasts for a run, or one that is full soon, so that snapshots are made.
pub const SEGMENT_BYTES: [u32; 2] = [1 << 20, 16 << 10];

/// A session ends when it has been idle for this long.
pub const SESSION_IDLE_MS: u64 = 7 * 24 * 3_600_000;

/// Bytes of recent chunks a core keeps.
pub const CACHE_BYTES: u64 = 4 << 20;

/// All stored chunks, the log and the snapshots are read again this often.
pub(crate) const SCRUB_PASS: Duration = Duration::from_secs(10);

/// The configuration of one core.
pub fn shard_config(
    plan: &WorldPlan,
    address: CoreAddress,
    members: &[InitialMember],
    entropy: [u64; 4],
) -> ShardConfig {
    ShardConfig {
        address,
        cores: plan.cores,
        entropy,
        members: members.to_vec(),
        copies: 0,
        image_bytes_max: 64 << 20,
        segment_bytes: plan.segment_bytes,
        cache_bytes: CACHE_BYTES,
        reserve_bytes: 1 << 20,
        upload_idle_timeout: plan.upload_idle,
        session_idle_timeout: Duration::from_millis(plan.session_idle_ms),
        drives_only: false,
        scrub_stretches: false,
        scrub_period: SCRUB_PASS,
        copy_bytes_per_second: 0,
        memory_bytes: (32 << 20) + (entropy[0] % 3) * (8 << 20),
        start_mode: StartMode::Bootstrap,
        version: Version::CURRENT,
        copy_id: 0,
    }
}
