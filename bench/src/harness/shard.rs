//! One core of a node that runs inside this process, without a cluster.

use logic::seam::start::{Beginning, ShardConfig};
use proto::ids::{Address, CoreId, NodeId};
use proto::versions::Version;

pub const ADDRESS: Address = Address { node: NodeId(1), core: CoreId(1) };
pub const CORES: u16 = 2;

/// That of a core without the replicated state.
pub fn shard_config() -> ShardConfig {
    ShardConfig {
        address: ADDRESS,
        cores: CORES,
        entropy: [1; 4],
        members: Vec::new(),
        copies: 2,
        image_bytes_max: 1 << 20,
        segment_bytes: 16 << 20,
        cache_bytes: 1 << 20,
        reserve_bytes: 0,
        upload_idle_us: 1_000_000,
        session_idle_ms: 1_000,
        drives_only: false,
        scrub_stretches: false,
        scrub_pass_us: 0,
        copy_bytes_per_second: 0,
        memory_bytes: 1 << 30,
        beginning: Beginning::Forms,
        version: Version::OWN,
        directory: 0,
    }
}
