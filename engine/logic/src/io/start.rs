//! What a shard gets once, when its process starts: the configuration, and what was found on disk.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use proto::ids::{CoreAddress, LogIndex, NodeId};
use proto::versions::Version;

use crate::io::advice::Remedy;
pub use crate::io::events::ChunkFileIndex;
use crate::io::events::{DiskError, DriveId, FilesystemSpace, SegmentId, SnapshotFile};

/// An initial member as configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    /// Which node.
    pub node: NodeId,
    /// Where clients reach it.
    pub client_address: String,
    /// Where peers reach it.
    pub peer_address: String,
}

/// Configuration of a shard.
#[derive(Clone, Debug)]
pub struct ShardConfig {
    /// This shard.
    pub address: CoreAddress,
    /// Cores of this node.
    pub cores: u16,
    /// Seeds for election timeouts, nonces and first numbers, new at each start. From the system's entropy, or from the
    /// seed of the simulator.
    pub entropy: [u64; 4],
    /// The fingerprint of the data directory, if that is a copy which has had no leader yet; otherwise 0.
    pub copy_id: u64,
    /// The initial members, this node among them, the same on every node.
    pub members: Vec<InitialMember>,
    /// Copies that each image needs to be accepted; 0 for f + 1. Only read at bootstrap.
    pub copies: u8,
    /// Largest image. Only read at bootstrap.
    pub image_bytes_max: u64,
    /// Bytes of a log segment.
    pub segment_bytes: u32,
    /// Bytes of recent chunks this core keeps in memory to serve receivers.
    pub cache_bytes: u64,
    /// The node's budget for the replicated state and the index of its chunks.
    pub memory_bytes: u64,
    /// Bytes of the filesystem that chunk files leave free for the log.
    pub reserve_bytes: u64,
    /// Whether images are kept off the data directory.
    pub drives_only: bool,
    /// Incomplete uploads without any progress for this long may be dropped.
    pub upload_idle_timeout: Duration,
    /// Sessions unused for this long (log time) end.
    pub session_idle_timeout: Duration,
    /// Least time between two scrubs of all stored chunks, the log and the snapshots; zero for no scrubs.
    pub scrub_period: Duration,
    /// Whether `scrub_period` grows with what the drives store.
    pub scrub_stretches: bool,
    /// Most image bytes per second that this node fetches for new copies and repairs; 0 for no cap.
    pub copy_bytes_per_second: u64,
    /// How this node gets a cluster if it has none.
    pub start_mode: StartMode,
    /// The version of the program: `Version::OWN`. Only the simulator runs others.
    pub version: Version,
}

/// How a node without a cluster gets one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// The initial members form it, once all of them are there.
    Bootstrap,
    /// It was a member and lost its data directory: the leader admits it again, unless that directory has last copies.
    Rejoin,
    /// Like `Rejoin`, but the node ends once it is admitted, and writes nothing of that. A start with the same nonce
    /// continues.
    RequestRejoin,
    /// It rejoins although that may give up last copies.
    ForceRejoin,
    /// It is new: the leader admits it to a cluster that exists.
    Join,
}

/// What is on disk when the process starts.
#[derive(Debug)]
pub struct ShardOnDisk<'a> {
    /// The chunk files of this core: their ids, and their header sector and slot table as read.
    pub files: Vec<ChunkFileIndex>,
    /// Free space for new chunk files.
    pub free_space: FilesystemSpace,
    /// Files of the consensus group, on core 0; `None` on every other core.
    pub group: Option<GroupOnDisk<'a>>,
}

/// A directory for chunk files as found.
#[derive(Clone, Debug)]
pub struct DriveInfo {
    /// The drive's number.
    pub drive: DriveId,
    /// What the node's status calls it.
    pub path: String,
    /// The id by which an operator names it; empty for the data directory.
    pub id: String,
    /// Free space for new chunk files in it.
    pub free_space: FilesystemSpace,
}

/// The files of the consensus group as found.
#[derive(Debug)]
pub struct GroupOnDisk<'a> {
    /// Content of the identity file, if there is one.
    pub identity: Option<Vec<u8>>,
    /// The two copies of term and vote; `None` if the file does not exist.
    pub vote: Option<[Box<[u8; 512]>; 2]>,
    /// The segments in ascending order, mapped.
    pub segments: Vec<(SegmentId, &'a [u8])>,
    /// The file of round identifiers; empty if it does not exist.
    pub rounds: &'a [u8],
    /// The snapshots by index, ascending, whole.
    pub snapshots: Vec<(LogIndex, &'a [u8])>,
    /// The pages that they list.
    pub pages: &'a dyn PageSource,
}

/// The page files as found. They are too large to be handed over whole.
pub trait PageSource: fmt::Debug {
    /// The files that exist, with their lengths.
    fn files(&self) -> BTreeMap<SnapshotFile, u64>;

    /// Bytes of a file; fewer at its end, and none if it does not exist.
    fn read(&self, file: SnapshotFile, offset: u64, length: u32) -> Result<Vec<u8>, DiskError>;
}

/// For snapshots without pages.
pub static NO_PAGES: BTreeMap<SnapshotFile, Vec<u8>> = BTreeMap::new();

impl PageSource for BTreeMap<SnapshotFile, Vec<u8>> {
    fn files(&self) -> BTreeMap<SnapshotFile, u64> {
        self.iter().map(|(file, bytes)| (*file, bytes.len() as u64)).collect()
    }

    fn read(&self, file: SnapshotFile, offset: u64, length: u32) -> Result<Vec<u8>, DiskError> {
        let rest = self.get(&file).and_then(|bytes| bytes.get(offset as usize..)).unwrap_or_default();
        Ok(rest[..rest.len().min(length as usize)].to_vec())
    }
}

/// Why a node refuses to start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardStartError {
    /// What is wrong.
    pub text: String,
    /// What the operator can do, if that takes a flag or a command.
    pub remedy: Option<Remedy>,
    /// Whether the node lost its log or its votes, so that rejoining (`StartMode::Rejoin`) is a remedy.
    pub is_amnesia: bool,
}

impl ShardStartError {
    pub(crate) fn new(text: impl ToString) -> ShardStartError {
        ShardStartError { text: text.to_string(), remedy: None, is_amnesia: false }
    }

    /// The data directory lost something that the node must not forget.
    pub fn amnesia(text: impl ToString) -> ShardStartError {
        ShardStartError { is_amnesia: true, ..ShardStartError::new(text) }
    }

    pub(crate) fn with_remedy(self, remedy: Remedy) -> ShardStartError {
        ShardStartError { remedy: Some(remedy), ..self }
    }
}
