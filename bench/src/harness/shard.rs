//! One core of a node that runs inside this process, without a cluster.

use std::time::Duration;

use logic::io::events::{Effect, FilesystemSpace, Now};
use logic::io::start::{ShardConfig, ShardOnDisk, StartMode};
use logic::shard::Shard;
use proto::ids::{CoreAddress, CoreId, NodeId};
use proto::versions::Version;

use crate::failure::BenchError;

pub const ADDRESS: CoreAddress = CoreAddress { node: NodeId(1), core: CoreId(1) };
pub const CORES: u16 = 2;

/// A core without the replicated state.
pub fn start(now: Now, effects: &mut Vec<Effect>) -> Result<Shard, BenchError> {
    let config = ShardConfig {
        address: ADDRESS,
        cores: CORES,
        entropy: [1; 4],
        members: Vec::new(),
        copies: 2,
        image_bytes_max: 1 << 20,
        segment_bytes: 16 << 20,
        cache_bytes: 1 << 20,
        reserve_bytes: 0,
        upload_idle_timeout: Duration::from_secs(1),
        session_idle_timeout: Duration::from_secs(1),
        drives_only: false,
        scrub_stretches: false,
        scrub_period: Duration::ZERO,
        copy_bytes_per_second: 0,
        memory_bytes: 1 << 30,
        start_mode: StartMode::Bootstrap,
        version: Version::CURRENT,
        copy_id: 0,
    };
    let start = ShardOnDisk { files: Vec::new(), free_space: FilesystemSpace::default(), group: None };
    Shard::new(config, start, now, effects).map_err(|error| BenchError::Check(error.text))
}
