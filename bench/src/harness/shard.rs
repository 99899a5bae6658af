//! One core of a node that runs inside this process, without a cluster.

use logic::seam::io::{Effect, Now, Room};
use logic::seam::start::{Beginning, ShardConfig, ShardStart};
use logic::shard::Shard;
use proto::ids::{Address, CoreId, NodeId};
use proto::versions::Version;

pub const ADDRESS: Address = Address { node: NodeId(1), core: CoreId(1) };
pub const CORES: u16 = 2;

/// A core without the replicated state.
pub fn start(now: Now, effects: &mut Vec<Effect>) -> Result<Shard, String> {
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
    };
    let start = ShardStart { files: Vec::new(), room: Room::default(), group: None };
    Shard::new(config, start, now, effects).map_err(|error| error.text)
}
