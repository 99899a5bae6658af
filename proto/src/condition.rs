//! A node's report of its faults and of missing copies. It travels beside `NodeStatus`.

use wire_derive::Wire;

use crate::capacity::MemoryUsage;
use crate::copies::HolderSet;
use crate::discards::Discards;
use crate::ids::NodeId;
use crate::load::NodeLoad;
use crate::paths::PathEvidence;
use crate::refusal::Refusal;

/// Items of `NodeCondition::shortages`, and of `NodeCondition::missing_files`.
pub const FAULTS_MAX: usize = 8;
/// See `NodeCondition::recent_refusals`.
pub const RECENT_REFUSALS_SECONDS: u64 = 300;

/// A node's report of faults and missing copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::Condition)]
#[non_exhaustive]
pub struct NodeCondition {
    /// The drives of this node on which reads or writes fail.
    pub failed_drives: Vec<FailedDrive>,
    /// Images that this node cannot read, and has not fetched from another node yet.
    pub unreadable: u64,
    /// The unreadable images that no other node can supply. They wait for the drive, or for `ClientRequest::GiveUp`.
    pub stranded: u64,
    /// Whether reading its log or a snapshot fails.
    pub is_log_unreadable: bool,
    /// Members that do not answer this node.
    pub unreached: Vec<NodeId>,
    /// Members that have applied other log entries than this node.
    #[wire(name = contradicting)]
    pub diverged: Vec<NodeId>,
    /// Of all waiting or retained images that are not damaged, the fewest copies on nodes that are up; 255 if there is
    /// no image.
    pub copies_min: u8,
    /// For each node, the number of such images of which it has the only copy that is up.
    pub sole_copies: Vec<(NodeId, u64)>,
    /// Such images whose copies are all in one zone, if several zones are named.
    pub in_one_zone: u64,
    /// The cluster's budget for memory, once it has one.
    pub memory: Option<MemoryUsage>,
    /// Retained images whose bytes no node has any more.
    pub damaged_retained: u64,
    /// Uploads through this node that make no progress, although all nodes that they need are up.
    pub stalled_uploads: u64,
    /// Deliveries, and reads by workers and gateways, that are stalled likewise.
    pub stalled_deliveries: u64,
    /// Outboxes that this node should send to other clusters, and that are stalled likewise.
    pub stalled_relays: u64,
    /// Messages that this node has discarded since it started.
    #[wire(with = sparse)]
    pub discarded: Discards,
    /// Images that only one node stores, whether that is up or not, by that node.
    #[wire(with = sparse)]
    pub last_copies: Vec<(NodeId, u64)>,
    /// Whether its log has no space for the records of new images.
    pub is_log_full: bool,
    /// What it has run out of, apart from bytes, and where.
    #[wire(with = sparse)]
    pub shortages: Vec<String>,
    /// Some of the files that were deleted under it, and that its next start would miss.
    #[wire(with = sparse)]
    pub missing_files: Vec<String>,
    /// Frames between its core 0 and other nodes since it started, in both directions.
    pub frames: u64,
    /// Whether the node knows of no fault in any copy that the log assigns to it. New copies that it is still fetching
    /// are no fault.
    pub reads_all: Option<bool>,
    /// Where all images are. `None` if there are more than `HOLDER_SETS_MAX`.
    pub holder_sets: Option<Vec<HolderSet>>,
    /// How far repairs are.
    pub repair: Option<RepairProgress>,
    /// How often this node has refused senders within about `RECENT_REFUSALS_SECONDS`, by reason.
    #[wire(with = sparse, name = refused_lately)]
    pub recent_refusals: Vec<(Refusal, u64)>,
    /// The holders for which `stalled_uploads` wait.
    #[wire(with = sparse)]
    pub stalled_by: Vec<NodeId>,
    /// The nodes that its large packets do not reach, so that it sends them small ones.
    #[wire(with = sparse)]
    pub small_packets: Vec<NodeId>,
    /// Whether it has found its network port to be slow. That lasts while it is marked as slow.
    pub has_slow_port: bool,
    /// Whether it has found that its network connection keeps failing.
    pub is_flapping: bool,
    /// Whether it has yet to pass a read barrier, after its start or a long time without a leader.
    pub is_catching_up: bool,
    /// The time that it uses, in milliseconds since 1970; 0 if it does not say.
    pub wall_ms: u64,
    /// How busy it is; `None` from a node that does not measure that.
    pub load: Option<Box<NodeLoad>>,
    /// How far its machine's clock is ahead of the majority's; negative if it is behind. 0 if they agree, or it knows
    /// of no majority.
    pub clock_ahead_ms: i64,
    /// What its paths to other nodes show; `None` from a node that does not measure that.
    pub paths: Option<PathEvidence>,
}

/// What is left to repair, and how fast that goes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::Repair)]
#[non_exhaustive]
pub struct RepairProgress {
    /// Bytes of the copies that the whole cluster lacks.
    pub missing_bytes: u64,
    /// About how many bytes of its own copies this node must replace. It counts each with the average size.
    pub own_bytes: u64,
    /// What this node has fetched for both, over the last 30 seconds.
    pub bytes_per_second: u64,
    /// The cluster's minimum for each node that fetches; 0 if there is none.
    pub bytes_per_second_min: u64,
}

/// A directory for images on which reads or writes fail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::FailedDrive)]
#[non_exhaustive]
pub struct FailedDrive {
    /// As in `DriveStatus`.
    #[wire(with = text)]
    pub path: String,
    /// What `--forget-drive` calls it; empty for the data directory.
    #[wire(with = text)]
    pub id: String,
    /// Whether it stores nothing more until the node restarts. Otherwise only reads fail, and they are tried again.
    pub is_retired: bool,
    /// Whether the disk works, and the start missed chunk files or a drive that the node had.
    pub is_incomplete: bool,
    /// One of its files that cannot be read; empty if none is known.
    #[wire(with = sparse)]
    pub file: String,
    /// Whether a read of that file hangs.
    pub is_late: bool,
    /// Whether the disk works, and the node's user may not open that file.
    pub is_forbidden: bool,
}
