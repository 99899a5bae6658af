//! Nodes: their processes, which start, pause and end, and their disks, which outlive them.

use std::collections::BTreeMap;
use std::time::Duration;

use logic::group::consensus::RaftStatus;
use logic::image::store::layout::{FILE_BYTES, drive_of};
use logic::image::store::slot::Slot;
use logic::io::events::{
    BufId, DiskError, DriveId, Effect, Extent, FileId, FilesystemSpace, Input, LogWrite, Now, SegmentId, SnapshotFile,
    Ticket,
};
use logic::io::limits::{DISK_HANG_TIMEOUT, TICK};
use logic::io::start::{ShardConfig, ShardOnDisk, StartMode};
use logic::shard::Shard;
use proto::ids::{CoreAddress, CoreId, NodeId};
use proto::time::Timestamp;
use proto::versions::Version;

use crate::bundle_cases::BundleCase;
use crate::environment::clock::SimClock;
use crate::environment::credit::SimCreditGuard;
use crate::environment::disk::{ChunkFacts, CoreDisk, GroupDisk, Tear};
use crate::environment::drives::DriveFaults;
use crate::environment::rejoin::DirectoryHistory;
use crate::environment::setup::shard_config;
use crate::environment::snapshots::SnapshotPart;
use crate::faults::Fault;
use crate::mutants::Mutant;
use crate::schedules::slow::NodeSlowness;
use crate::world::{World, WorldEvent};

const FS_FREE_BYTES: u64 = 16 << 30;
/// A slow disk is slower by this factor.
const SLOW_FACTOR: u32 = 100;
/// While a disk hangs, its operations are put off by this.
const HUNG_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// One of this many reads is refused, for example for lack of file descriptors.
pub(crate) const REFUSED_READS: u64 = 41;
/// One of this many files cannot be created for lack of file descriptors.
const REFUSED_FILES: u64 = 8;
/// Time after which the node then hears again how much space there is.
const SPACE_INTERVAL: Duration = Duration::from_secs(1);

/// A disk operation under way.
#[derive(Debug)]
pub(crate) enum DiskOperation {
    ChunkWrite { ticket: Ticket, chunks: Vec<(Slot, ChunkFacts)>, credit_guard: Vec<SimCreditGuard>, is_bundled: bool },
    ChunkRead { ticket: Ticket, extent: Extent },
    Overwrite { extents: Vec<Extent> },
    File { file: FileId },
    Scan { drive: DriveId },
    FileOpen { file: FileId },
    FileRemove { file: FileId },
    FileClose { file: FileId, table: Vec<u8> },
    Flush { ticket: Ticket, drop_from: Option<SegmentId>, writes: Vec<LogWrite> },
    Retire { end: SegmentId },
    Snapshot { ticket: Ticket, part: SnapshotPart },
    SnapshotFinish { ticket: Ticket, file: SnapshotFile },
    SnapshotRead { ticket: Ticket, file: SnapshotFile, offset: u64, length: u32 },
    Segment { segment: SegmentId, header: Box<[u8; 512]> },
    LogRead { ticket: Ticket, segment: SegmentId, offset: u32, length: u32 },
    Vote { ticket: Ticket, sector: Box<[u8; 512]> },
    Identity { ticket: Ticket, bytes: Vec<u8> },
}

impl DiskOperation {
    fn is_sync(&self) -> bool {
        matches!(
            self,
            DiskOperation::ChunkWrite { .. }
                | DiskOperation::Overwrite { .. }
                | DiskOperation::FileOpen { .. }
                | DiskOperation::FileClose { .. }
                | DiskOperation::Flush { .. }
                | DiskOperation::Vote { .. }
                | DiskOperation::Identity { .. }
                | DiskOperation::SnapshotFinish { .. }
        )
    }
}

/// A node: its disk outlives its process.
pub(crate) struct SimNode {
    pub cores: Vec<CoreDisk>,
    pub group: GroupDisk,
    pub drives: DriveFaults,
    pub process: Option<Vec<SimCore>>,
    /// The number of its current or last process.
    pub start: u64,
    /// The program of that process.
    pub version: Version,
    pub clock: SimClock,
    /// Paused until this time.
    pub stopped_until: Timestamp,
    /// Terms of the entries on disk, by index.
    pub durable: BTreeMap<u64, u64>,
    /// Refuses to start, because its log or vote is damaged, until it may rejoin.
    pub is_lost: bool,
    repairs_log: bool, // its log lost entries, and it does not vote until it has them
    pub lost_entries: BTreeMap<u64, u64>, // terms of entries that its log had and lost, by index
    has_new_log_corruption: bool, // in the log, since its process started
    pub(crate) has_corrupt_chunks: bool, // in chunks or their index
    pub(crate) directory_history: DirectoryHistory,
    pub(crate) is_mapped: bool, // flushes its log through a memory map
    free_bytes: u64,
    is_full: bool,
    pub(crate) pace: NodeSlowness,
    slow_until: Timestamp,
    hang: (Timestamp, Timestamp), // since when, and until when the disk finishes nothing
    fails_next_sync: bool,
}

/// A core's logic and the buffers it holds.
pub(crate) struct SimCore {
    pub shard: Shard,
    pub buffers: BTreeMap<BufId, SimBuffer>,
    /// Its turn was postponed.
    pub is_turn_due: bool,
}

/// A chunk in memory.
pub(crate) struct SimBuffer {
    pub facts: ChunkFacts,
    /// How often logic holds it.
    pub holds: u32,
    /// Until it is written or cached.
    pub credit_guard: SimCreditGuard,
}

impl SimNode {
    pub fn new(cores: u16, is_mapped: bool) -> SimNode {
        SimNode {
            cores: (0..cores).map(|_| CoreDisk::default()).collect(),
            group: GroupDisk::default(),
            drives: DriveFaults::default(),
            process: None,
            start: 0,
            version: Version::CURRENT,
            clock: SimClock::new(Timestamp::ZERO),
            stopped_until: Timestamp::ZERO,
            durable: BTreeMap::new(),
            is_lost: false,
            repairs_log: false,
            lost_entries: BTreeMap::new(),
            has_new_log_corruption: false,
            has_corrupt_chunks: false,
            directory_history: DirectoryHistory::default(),
            is_mapped,
            free_bytes: FS_FREE_BYTES,
            is_full: false,
            pace: NodeSlowness::default(),
            slow_until: Timestamp::ZERO,
            hang: (Timestamp::ZERO, Timestamp::ZERO),
            fails_next_sync: false,
        }
    }

    /// Bytes free on its filesystem.
    pub fn free_space(&self) -> u64 {
        if self.is_full { 0 } else { self.free_bytes }
    }

    /// Whether the world has damaged its disk, so that copies may be missing there.
    pub fn is_corrupt(&self) -> bool {
        self.has_corrupt_chunks || self.drives.is_given_up || self.is_lost || self.group.is_damaged
    }

    /// Notes entries that its log had and lost.
    pub(crate) fn note_lost_entries(&mut self, entries: impl IntoIterator<Item = (u64, u64)>) {
        self.lost_entries.extend(entries);
    }

    fn take_space(&mut self, bytes: u64) -> Result<(), DiskError> {
        if self.free_space() < bytes {
            return Err(DiskError::NoSpace);
        }
        self.free_bytes -= bytes;
        Ok(())
    }
}

impl World {
    /// Whether the node's process runs. A client may know nodes of a cluster that was there before.
    pub fn is_up(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.process.is_some())
    }

    /// Nodes that refuse to start because their log or vote is damaged.
    pub fn lost(&self) -> usize {
        self.nodes.values().filter(|node| node.is_lost).count()
    }

    /// Whether the node refuses to start because its log or vote is damaged.
    pub fn is_lost(&self, node: NodeId) -> bool {
        self.nodes[&node].is_lost
    }

    pub(crate) fn up_cores(&self) -> impl Iterator<Item = &SimCore> {
        self.nodes.values().filter_map(|node| node.process.as_ref()).flatten()
    }

    pub(crate) fn core(&mut self, at: CoreAddress) -> &mut SimCore {
        let node = self.nodes.get_mut(&at.node).expect("a known node");
        &mut node.process.as_mut().expect("the process runs")[usize::from(at.core.0)]
    }

    /// Why a node would refuse to start, if it would.
    pub fn refusal_of(&self, id: NodeId) -> Option<String> {
        self.refusal_as(id, Version::CURRENT)
    }

    /// The same for the program of that version.
    pub(crate) fn refusal_as(&self, id: NodeId, version: Version) -> Option<String> {
        let group = &self.nodes[&id].group;
        let start =
            ShardOnDisk { files: Vec::new(), free_space: free_space(FS_FREE_BYTES), group: Some(group.start()) };
        let config = shard_config(&self.plan, CoreAddress { node: id, core: CoreId(0) }, &self.members_for(id), [0; 4]);
        Shard::new(ShardConfig { version, ..config }, start, Now::default(), &mut Vec::new())
            .err()
            .map(|error| error.text)
    }

    /// The state of consensus at a node, if it runs.
    pub fn raft_status(&self, id: NodeId) -> Option<RaftStatus> {
        self.nodes[&id].process.as_ref()?[0].shard.raft_status()
    }

    /// Whether the node would have to repair the log if it started with its disk as it is now.
    pub fn would_repair_log(&self, id: NodeId) -> bool {
        // A lone node cannot repair the log, and refuses to start.
        Mutant::None.while_planted(|| self.starts_log_repair(id)).unwrap_or(true)
    }

    /// The same as the node itself checks it, with the mutant of this run. `None` if it would refuse to start.
    pub(crate) fn starts_log_repair(&self, id: NodeId) -> Option<bool> {
        let group = &self.nodes[&id].group;
        let start =
            ShardOnDisk { files: Vec::new(), free_space: free_space(FS_FREE_BYTES), group: Some(group.start()) };
        let config = shard_config(&self.plan, CoreAddress { node: id, core: CoreId(0) }, &self.members_for(id), [0; 4]);
        let shard = Shard::new(config, start, Now::default(), &mut Vec::new()).ok()?;
        Some(shard.raft_status().is_some_and(|raft_status| raft_status.is_repairing))
    }

    /// How many of a node's snapshots are good, and how many are not.
    pub fn snapshots_of(&self, id: NodeId) -> (usize, usize) {
        let group = &self.nodes[&id].group;
        group.read_vote().map_or((0, 0), |vote| group.snapshots.count(vote.cluster))
    }

    /// Starts the process of a node. `false` if it refuses because its log or vote is damaged, or it was removed. Any
    /// other refusal panics.
    pub fn start(&mut self, id: NodeId) -> bool {
        let members = self.members_for(id);
        let node = self.nodes.get_mut(&id).expect("a known node");
        if self.plan.is_unequal
            && node.group.read_vote().is_some()
            && !node.directory_history.rejoins
            && self.random.chance(15)
        {
            node.directory_history.added_cores += 1;
        }
        let cores = self.cores_of(id);
        let node = self.nodes.get_mut(&id).expect("a known node");
        assert!(node.process.is_none());
        node.start += 1;
        node.version = self.programs.draw(node);
        let start = node.start;
        let version = node.version;
        self.older_starts += u64::from(version < Version::CURRENT);
        let mut process = Vec::new();
        let mut effects = Vec::new();
        for core in 0..cores {
            let address = CoreAddress { node: id, core: CoreId(core) };
            let entropy = [0; 4].map(|_: u64| self.random.draw());
            let start_mode = match &node.directory_history {
                DirectoryHistory { rejoins: true, loses: true, .. } => StartMode::ForceRejoin,
                DirectoryHistory { rejoins: true, .. } => StartMode::Rejoin,
                DirectoryHistory { joined: true, .. } => StartMode::Join,
                _ => StartMode::Bootstrap,
            };
            let config =
                ShardConfig { cores, start_mode, version, ..shard_config(&self.plan, address, &members, entropy) };
            let mut out = Vec::new();
            match node.start_core(&config, self.plan.drives(), self.now, &mut out) {
                Ok(shard) => process.push(SimCore { shard, buffers: BTreeMap::new(), is_turn_due: false }),
                Err(error)
                    if node.group.is_damaged
                        || self.astray == Some(id)
                        || error.text.contains("may have lost entries") =>
                {
                    self.trace.add(self.now, || format!("{id} refuses to start: {}", error.text));
                    node.is_lost = true;
                    return false;
                }
                // It ended between storing its removal and saying so.
                Err(error) if error.text.contains("was removed") && !self.checks.members().contains(&id) => {
                    node.directory_history.is_removed = true;
                    self.removed += 1;
                    return false;
                }
                Err(error) => panic!("{id} does not start: {}", error.text),
            }
            effects.push((address, out));
        }
        let upto = node.newest_snapshot();
        let chosen = self.checks.chosen_upto(upto);
        let durable = node.group.durable(&chosen, upto);
        let repairs_log = process[0].shard.raft_status().is_some_and(|raft_status| raft_status.is_repairing);
        // A snapshot covers all entries up to its index. If it replaced another history, that log may be gone entirely.
        let is_joined = upto == 0 || node.durable.get(&upto) == chosen.get(&upto);
        let before: BTreeMap<u64, u64> =
            node.durable.range(upto + 1..).filter(|_| is_joined).map(|(&index, &term)| (index, term)).collect();
        if !node.directory_history.is_new && !repairs_log && self.astray != Some(id) {
            self.checks.started(id, &before, &durable);
        }
        if repairs_log {
            node.note_lost_entries(before.into_iter().filter(|(index, term)| durable.get(index) != Some(term)));
        }
        if !node.directory_history.is_new {
            node.durable = durable;
        }
        (node.repairs_log, node.has_new_log_corruption) = (repairs_log, false);
        node.process = Some(process);
        node.group.rounds.resize(logic::group::log::ROUNDS_BYTES as usize, 0);
        self.trace.add(self.now, || format!("{id} starts with version {version}"));
        self.new_peer_connections(id);
        self.start_effects(id, start, effects);
        true
    }

    fn start_effects(&mut self, id: NodeId, start: u64, effects: Vec<(CoreAddress, Vec<Effect>)>) {
        for (at, out) in effects {
            self.carry_out(at, out);
        }
        self.after(TICK, WorldEvent::Tick { node: id, start });
    }

    fn is_damaged(&self, id: NodeId) -> bool {
        let node = &self.nodes[&id];
        let is_marked = node.is_lost
            || node.has_corrupt_chunks
            || node.directory_history.lacks_copies
            || node.group.is_damaged
            || node.is_torn()
            || node.repairs_log;
        is_marked && !node.directory_history.is_removed
    }

    /// Whether the node may be damaged now: only a minority may be damaged at once.
    pub fn may_damage(&self, id: NodeId) -> bool {
        let others = self.nodes.keys().filter(|other| **other != id && self.is_damaged(**other)).count();
        // A node that left may have taken copies with it that it had lost.
        let lacks_copies = self.removed > 0 && self.checks.lacks_copies();
        // A voter that is given up has failed for good. Until another node votes in its place, it counts as damaged.
        let given_up = self.voters().saturating_sub(self.checks.staying_voters());
        others + given_up < (self.voters() - 1) / 2 && !lacks_copies
    }

    /// How many nodes are damaged.
    pub fn damaged_nodes(&self) -> usize {
        self.nodes().into_iter().filter(|&id| self.is_damaged(id)).count()
    }

    /// Whether a round under way may be torn, even if those of other nodes are torn, too: the nodes can resolve that
    /// between them if all of them can answer.
    fn may_tear(&self, id: NodeId) -> bool {
        self.nodes.iter().all(|(other, node)| *other == id || !(node.is_lost || node.group.is_damaged))
    }

    /// A node may discard a received snapshot that it has not installed. Its entries then count only once the log has
    /// them on disk.
    pub(crate) fn remove_snapshot(&mut self, id: NodeId, file: SnapshotFile) {
        let SnapshotFile::Root(index) = file else {
            return self.nodes.get_mut(&id).expect("a known node").group.snapshots.remove(file);
        };
        let is_ahead = self.raft_status(id).is_some_and(|raft_status| raft_status.applied < index);
        let node = self.nodes.get_mut(&id).expect("a known node");
        let is_discarded = is_ahead && node.newest_snapshot() == index.0;
        node.group.snapshots.remove(file);
        if is_discarded {
            let upto = node.newest_snapshot();
            node.durable = node.group.durable(&self.checks.chosen_upto(upto), upto);
        }
    }

    /// Notes whether a node repairs its log, and checks it when it has finished.
    pub(crate) fn note_log_repair(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).expect("a known node");
        let Some(process) = &node.process else { return };
        let repairs_log = process[0].shard.raft_status().is_some_and(|raft_status| raft_status.is_repairing);
        if node.repairs_log && !repairs_log {
            self.checks.check_repaired_log(id, &std::mem::take(&mut node.lost_entries), &node.durable);
            node.group.is_damaged &= node.has_new_log_corruption;
            self.repaired_logs += 1;
        }
        node.repairs_log = repairs_log;
    }

    /// How `fault` tears the writes under way of a node.
    fn tear(&self, id: NodeId, fault: Fault) -> Tear {
        let node = &self.nodes[&id];
        match fault {
            Fault::Power | Fault::PowerAll | Fault::FailedSync => Tear::Power,
            _ if node.is_mapped => Tear::KilledMapped,
            _ => Tear::KilledDirect,
        }
    }

    /// Rounds of several sectors that are being written.
    pub fn long_rounds(&self) -> usize {
        let is_its = |event: &&WorldEvent| matches!(event, WorldEvent::Done { done: DiskOperation::Flush { writes, .. }, .. } if is_long(writes));
        self.events.values().filter(is_its).count()
    }

    /// The writes of a node's flush that is under way and removes segments, and the first of those.
    pub(crate) fn dropping_flush(&self, id: NodeId) -> Option<(&[LogWrite], SegmentId)> {
        self.events.values().find_map(|event| match event {
            WorldEvent::Done { at, done: DiskOperation::Flush { writes, drop_from: Some(first), .. }, .. }
                if at.node == id =>
            {
                Some((&writes[..], *first))
            }
            _ => None,
        })
    }

    /// Ends the process by `fault`.
    pub fn crash(&mut self, id: NodeId, fault: Fault) {
        let unspared = self.tear(id, fault);
        let tear = if self.may_damage(id) || self.may_tear(id) { unspared } else { Tear::Whole };
        let must_stay_whole = self.dropping_flush(id).is_some()
            && !self.nodes[&id].group.is_damaged
            && self.starts_log_repair(id) == Some(false);
        let node = self.nodes.get_mut(&id).expect("a known node");
        if node.process.take().is_none() {
            return;
        }
        self.trace.add(self.now, || format!("{id} ends: {} {tear:?}", fault.name()));
        node.stopped_until = Timestamp::ZERO;
        node.fails_next_sync = false;
        node.group.tear = tear;
        // Disk operations under way are completed, lost, or done in part.
        let is_its = |event: &WorldEvent| matches!(event, WorldEvent::Done { at, .. } if at.node == id);
        let under_way: Vec<(Timestamp, u64)> =
            self.events.iter().filter(|(_, event)| is_its(event)).map(|(&key, _)| key).collect();
        for key in under_way {
            let Some(WorldEvent::Done { at, done, .. }) = self.events.remove(&key) else { continue };
            let core = &mut node.cores[usize::from(at.core.0)];
            let happens = self.random.chance(50);
            match done {
                DiskOperation::ChunkWrite { chunks, is_bundled, .. } if tear == Tear::Power => {
                    if is_bundled {
                        self.bundles.add(BundleCase::TornWrite);
                    }
                    for (slot, facts) in chunks {
                        core.tear(slot, facts, &mut self.random);
                    }
                }
                DiskOperation::ChunkWrite { chunks, .. } if happens => {
                    for (slot, facts) in chunks {
                        core.write(slot, facts);
                    }
                }
                DiskOperation::Overwrite { extents } => core.tear_zeros(&extents, &mut self.random),
                DiskOperation::File { file } if happens => core.create(file, self.random.draw()),
                DiskOperation::FileOpen { file } if happens => core.open(file),
                DiskOperation::FileRemove { file } if happens => core.remove(file),
                DiskOperation::FileClose { file, table } if happens => core.close(file, table),
                DiskOperation::Flush { writes, drop_from, .. } => {
                    let tear = if drop_from.is_some() { unspared } else { tear };
                    self.torn_rounds += u64::from(tear == Tear::Power && is_long(&writes));
                    let cut = self.random.within(0, node.group.cuts(drop_from));
                    node.group.cut_flush(&writes, cut, tear, &mut self.random);
                }
                DiskOperation::Retire { end } => {
                    let gone = node.group.segments.keys().copied().take_while(|segment| *segment < end).collect();
                    node.group.tear_removal(gone, &mut self.random);
                }
                DiskOperation::SnapshotFinish { file, .. } if happens => node.group.snapshots.finish(file),
                DiskOperation::Vote { sector, .. } if happens => {
                    let copies = node.group.vote.get_or_insert_with(|| [Box::new([0; 512]), Box::new([0; 512])]);
                    copies[0] = sector;
                }
                DiskOperation::Identity { bytes, .. } if happens => node.group.identity = Some(bytes),
                _ => {}
            }
        }
        node.group.snapshots.crash();
        let has_lost = must_stay_whole && self.starts_log_repair(id) == Some(true);
        assert!(!has_lost, "{id} must heal: it ended while its log was replaced");
        self.close_conns_of(id);
        self.drop_waiting(|from, to| from.node == id || to.node == id);
    }

    /// Corrupts data on the disk of a node. `true` if something was hit.
    pub fn corrupt(&mut self, id: NodeId, fault: Fault) -> bool {
        let node = self.nodes.get_mut(&id).expect("a known node");
        let random = &mut self.random;
        match fault {
            Fault::ChunkRot | Fault::IndexRot => {
                let corrupt = if fault == Fault::ChunkRot { CoreDisk::corrupt_chunks } else { CoreDisk::corrupt_index };
                let count: u64 = node.cores.iter_mut().map(|core| corrupt(core, random)).sum();
                node.has_corrupt_chunks |= count > 0;
                count > 0
            }
            Fault::VoteRot => node.group.corrupt_vote(random),
            Fault::LogRot | Fault::SnapshotRot => {
                let is_hit = match fault {
                    Fault::LogRot => node.group.corrupt_log(random),
                    _ => node.group.snapshots.corrupt(random),
                };
                node.group.is_damaged |= is_hit;
                node.has_new_log_corruption |= is_hit;
                is_hit
            }
            other => unreachable!("{other:?} is not a kind of rot"),
        }
    }

    /// Corrupts every chunk.
    pub fn corrupt_all_chunks(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).expect("a known node");
        for core in &mut node.cores {
            core.corrupt_some_chunks(&mut self.random, 100);
        }
        node.has_corrupt_chunks = true;
    }

    /// Pauses the process for `duration`.
    pub fn pause_process(&mut self, id: NodeId, duration: Duration) {
        let until = self.now + duration;
        let node = self.nodes.get_mut(&id).expect("a known node");
        node.stopped_until = node.stopped_until.max(until);
        node.pace.was_slowed = true;
    }

    /// Slows the disk down for `duration`.
    pub fn slow(&mut self, id: NodeId, duration: Duration) {
        let node = self.nodes.get_mut(&id).expect("a known node");
        node.slow_until = self.now + duration;
        node.pace.was_slowed = true;
    }

    /// The disk finishes nothing for `duration`.
    pub fn hang(&mut self, id: NodeId, duration: Duration) {
        let node = self.nodes.get_mut(&id).expect("a known node");
        node.hang = (self.now, self.now + duration);
        node.pace.was_slowed = true;
    }

    /// Makes the next sync fail.
    pub fn fail_sync(&mut self, id: NodeId) {
        self.nodes.get_mut(&id).expect("a known node").fails_next_sync = true;
    }

    /// Leaves space for so many more chunk files.
    pub fn leave_space(&mut self, id: NodeId, files: u64) {
        self.nodes.get_mut(&id).expect("a known node").free_bytes = files * FILE_BYTES + FILE_BYTES / 2;
        self.fill(id, false);
    }

    /// Fills the filesystem, or ends that.
    pub fn fill(&mut self, id: NodeId, is_full: bool) {
        let node = self.nodes.get_mut(&id).expect("a known node");
        node.is_full = is_full;
        node.drives.was_full |= is_full;
        if node.process.is_some() {
            let start = node.start;
            self.after(Duration::from_micros(100), WorldEvent::Space { node: id, start });
        }
    }

    /// The wall clock jumps by `ms`.
    pub fn jump(&mut self, id: NodeId, ms: i64) {
        self.nodes.get_mut(&id).expect("a known node").clock.jump(ms);
    }

    /// The clock is too fast by `ppm` from now on.
    pub fn skew(&mut self, id: NodeId, ppm: i64) {
        self.nodes.get_mut(&id).expect("a known node").clock.skew(self.now, ppm);
    }

    /// Ends all lasting faults: clocks run at the right speed, disks are fast, processes run.
    pub fn heal_nodes(&mut self) {
        for id in self.nodes() {
            self.skew(id, 0);
            self.fill(id, false);
            let node = self.nodes.get_mut(&id).expect("a known node");
            node.stopped_until = Timestamp::ZERO;
            node.slow_until = Timestamp::ZERO;
            node.fails_next_sync = false;
            node.hang = (Timestamp::ZERO, Timestamp::ZERO);
            node.pace.heal();
            node.heal_drives();
        }
    }

    pub(crate) fn begin(&mut self, at: CoreAddress, done: DiskOperation) {
        let node = self.nodes.get_mut(&at.node).expect("a known node");
        let mut lateness = if done.is_sync() { node.pace.write_delay(self.now) } else { Duration::ZERO };
        if let DiskOperation::ChunkWrite { chunks, .. } = &done {
            node.pace.chunk_writes += 1;
            lateness += node.pace.queue_delay(self.now, chunks.iter().map(|(slot, _)| u64::from(slot.length)).sum());
        }
        let factor = if node.slow_until > self.now { SLOW_FACTOR } else { 1 };
        let start = node.start;
        let wait = self.random.duration(Duration::from_micros(50), Duration::from_micros(400)) * factor + lateness;
        self.after(wait, WorldEvent::Done { at, start, done });
    }

    pub(crate) fn finish(&mut self, at: CoreAddress, done: DiskOperation) {
        let node = self.nodes.get_mut(&at.node).expect("a known node");
        let (since, until) = node.hang;
        if until > self.now {
            let start = node.start;
            if self.now >= since + DISK_HANG_TIMEOUT {
                self.pause_process(at.node, until - self.now); // As `engine/node` does.
            }
            return self.after(HUNG_POLL_INTERVAL, WorldEvent::Done { at, start, done });
        }
        if node.pace.holds_snapshots
            && matches!(done, DiskOperation::SnapshotFinish { file: SnapshotFile::Root(_), .. })
        {
            let start = node.start;
            return self.after(HUNG_POLL_INTERVAL, WorldEvent::Done { at, start, done });
        }
        if node.fails_next_sync && done.is_sync() {
            // Put back, so that it is still under way when the process ends.
            let start = node.start;
            self.after(Duration::ZERO, WorldEvent::Done { at, start, done });
            self.counts.add(Fault::FailedSync);
            return self.crash(at.node, Fault::FailedSync);
        }
        let Some(done) = self.unless_drive_fails(at, done) else { return };
        let node = self.nodes.get_mut(&at.node).expect("a known node");
        let reads = |drive| node.drives.reads(drive, self.now);
        // For some processes, the files of a drive that is away have the wrong owner instead.
        let has_wrong_owner = node.start % 4 == 3;
        let forbids = |file| has_wrong_owner && !reads(drive_of(file));
        let core = &mut node.cores[usize::from(at.core.0)];
        let input = match done {
            DiskOperation::Scan { drive } => return self.finish_scan(at, drive),
            DiskOperation::ChunkWrite { ticket, chunks, credit_guard, .. } => {
                drop(credit_guard);
                for (slot, facts) in chunks {
                    core.write(slot, facts);
                }
                Input::ChunkWritten { ticket }
            }
            DiskOperation::Overwrite { extents } => {
                let file = extents[0].file;
                if forbids(file) || node.is_full && file.0.is_multiple_of(2) {
                    Input::Overwritten { file, result: Err(DiskError::Refused) }
                } else {
                    for extent in extents {
                        core.overwrite(extent);
                    }
                    Input::Overwritten { file, result: Ok(()) }
                }
            }
            DiskOperation::FileRemove { file } => {
                core.remove(file);
                node.free_bytes = node.free_bytes.saturating_add(FILE_BYTES);
                Input::FileRemoved { file }
            }
            // As after a sparse copy.
            DiskOperation::FileOpen { file } if node.is_full && file.0.is_multiple_of(2) => {
                node.drives.was_full = true;
                Input::FileUnallocated { file }
            }
            DiskOperation::FileOpen { file } if forbids(file) => Input::FileForbidden { file },
            DiskOperation::FileOpen { file } => {
                core.open(file);
                Input::FileOpened { file }
            }
            DiskOperation::FileClose { file, table } => {
                core.close(file, table);
                Input::FileClosed { file }
            }
            DiskOperation::ChunkRead { ticket, extent } => {
                let error = if forbids(extent.file) { DiskError::Forbidden } else { DiskError::Unreadable };
                let facts = core.read(extent).filter(|_| reads(drive_of(extent.file))).ok_or(error);
                let found = if self.refuses_reads && is_refused(ticket) { Err(DiskError::Refused) } else { facts };
                Input::ChunkRead { ticket, result: found.map(|facts| self.new_body(at, facts, None)) }
            }
            DiskOperation::File { file } => {
                let no_descriptor = self.random.within(0, REFUSED_FILES) == 0;
                let result = if no_descriptor { Err(DiskError::Refused) } else { node.take_space(FILE_BYTES) };
                let signature = self.random.draw();
                if result.is_ok() {
                    node.cores[usize::from(at.core.0)].create(file, signature);
                } else {
                    node.drives.was_full = true;
                    let start = node.start;
                    self.after(SPACE_INTERVAL, WorldEvent::Space { node: at.node, start });
                }
                Input::FileCreated { file, result: result.map(|()| signature) }
            }
            DiskOperation::Flush { ticket, drop_from, writes } => {
                node.group.flush(&writes, drop_from);
                node.group.add_durable(&writes, &mut node.durable);
                if drop_from.is_some() {
                    self.caught_up += u64::from(node.group.segments.is_empty());
                    let upto = node.newest_snapshot();
                    node.durable = node.group.durable(&self.checks.chosen_upto(upto), upto);
                }
                Input::LogFlushed { ticket }
            }
            DiskOperation::Retire { end } => return node.group.retire(end),
            DiskOperation::Snapshot { ticket, part } => {
                let free_space = node.take_space(part.bytes.len() as u64);
                let result = free_space
                    .or_else(|error| if node.group.snapshots.spend_ballast(&part) { Ok(()) } else { Err(error) });
                if result.is_ok() {
                    node.group.snapshots.write(part);
                }
                Input::SnapshotWritten { ticket, result }
            }
            DiskOperation::SnapshotFinish { ticket, file } => {
                node.group.snapshots.finish(file);
                if let SnapshotFile::Root(index) = file {
                    self.snapshots += 1;
                    node.durable.extend(self.checks.chosen_upto(index.0));
                    for state in node.group.snapshots.described(node.group.cluster).iter() {
                        self.checks.descriptions_of(state);
                    }
                }
                Input::SnapshotFinished { ticket, result: Ok(()) }
            }
            DiskOperation::SnapshotRead { ticket, file, offset, length } => {
                let found = node
                    .group
                    .snapshots
                    .read(file, offset, length)
                    .filter(|_| reads(DriveId(0)))
                    .ok_or(DiskError::Unreadable);
                let result = if is_refused(ticket) { Err(DiskError::Refused) } else { found };
                Input::SnapshotRead { ticket, result }
            }
            DiskOperation::Segment { segment, header } => {
                let segment_bytes = self.plan.segment_bytes;
                let is_recycled = std::mem::take(&mut node.group.has_spare);
                let result = node.take_space(if is_recycled { 0 } else { u64::from(segment_bytes) });
                if result.is_ok() {
                    let mut bytes = vec![0; segment_bytes as usize];
                    bytes[..512].copy_from_slice(&header[..]);
                    node.group.segments.insert(segment, bytes);
                }
                Input::SegmentPrepared { segment, result }
            }
            DiskOperation::LogRead { ticket, segment, offset, length } => {
                let bytes = node.group.segments.get(&segment);
                let part = bytes.map(|bytes| bytes[offset as usize..(offset + length) as usize].to_vec());
                let found = part.filter(|_| reads(DriveId(0))).ok_or(DiskError::Unreadable);
                Input::LogRead { ticket, result: if is_refused(ticket) { Err(DiskError::Refused) } else { found } }
            }
            DiskOperation::Vote { ticket, sector } => {
                node.group.write_vote(sector);
                Input::VoteWritten { ticket }
            }
            DiskOperation::Identity { ticket, bytes } => {
                node.group.identity = Some(bytes);
                Input::IdentityWritten { ticket }
            }
        };
        self.input(at, input);
    }
}

impl SimNode {
    /// The last index that its newest readable snapshot covers; 0 if there is none.
    fn newest_snapshot(&self) -> u64 {
        self.group.snapshots.newest(self.group.cluster)
    }

    /// Whether its end may have torn its last round, and it has not started since.
    fn is_torn(&self) -> bool {
        self.process.is_none() && self.group.tear != Tear::Whole
    }
}

fn free_space(free_bytes: u64) -> FilesystemSpace {
    FilesystemSpace { free_bytes }
}

pub(crate) fn is_refused(read: Ticket) -> bool {
    read.0.is_multiple_of(REFUSED_READS)
}

/// Whether a round has several sectors, its identifier not counted.
fn is_long(writes: &[LogWrite]) -> bool {
    writes.iter().map(|write| write.bytes.len().div_ceil(512)).sum::<usize>() > 2
}
