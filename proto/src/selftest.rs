//! The self-test: what an administrator asks a core to measure, and what it finds.

use wire_derive::Wire;

use crate::ids::NodeId;

/// The longest that one part of a self-test may take.
pub const SELF_TEST_MS_MAX: u32 = 10_000;
/// The size of the file that the test of a drive writes again and again.
pub const SELF_TEST_FILE_BYTES: u64 = 64 << 20;

/// What a core measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SelfTestPart {
    /// Durable writes on all drives of its node at once. Only core 0 does this.
    Drives,
    /// Its own cipher and checksums.
    Core,
    /// The path to the core with the same number on another node.
    Path(NodeId),
}

/// What a core has measured. It has only the part that was asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::Speeds)]
pub struct Speeds {
    /// The data directory comes first.
    pub drives: Vec<DriveSpeed>,
    pub core: Option<CoreSpeed>,
    pub path: Option<PathSpeed>,
}

/// The durable writes of one drive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::DriveSpeed)]
pub struct DriveSpeed {
    /// As in `DriveStatus`.
    #[wire(with = text)]
    pub path: String,
    /// The median time of a lone write of one block.
    pub p50_us: u64,
    /// Its 99th percentile.
    pub p99_us: u64,
    /// Of several chunks at a time. `None` for a data directory that takes no images.
    pub bytes_per_second: Option<u64>,
}

/// What one core computes in a second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::CoreSpeed)]
pub struct CoreSpeed {
    /// Bytes encrypted.
    pub cipher_bytes: u64,
    /// Bytes that get both checksums of a chunk.
    pub checksum_bytes: u64,
}

/// One connection to another node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::PathSpeed)]
pub struct PathSpeed {
    /// The median, while it is idle.
    pub round_trip_us: u64,
    /// Towards that node.
    pub bytes_per_second: u64,
}
