//! The drives of a node, and how they fail: reads for a while, single sectors, or a write.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logic::group::snapshot::LoadedSnapshot;
use logic::image::store::layout::drive_of;
use logic::io::events::{ChunkFileIndex, DriveId, DriveScanResult, Effect, Extent, FileId, FilesystemSpace, Input};
use logic::io::start::{DriveInfo, ShardConfig, ShardStartError};
use logic::shard::{RecoveredGroup, RecoveredStore, Shard};
use proto::ids::{CoreAddress, CoreId, NodeId, ObjectId};
use proto::peer::PeerMessage;
use proto::time::Timestamp;
use proto::versions::Version;

use crate::bundle_cases::BundleCase;
use crate::environment::node::{DiskOperation, SimNode};
use crate::faults::Fault;
use crate::world::{World, WorldPlan};

/// What is wrong with the drives of one node.
#[derive(Debug, Default)]
pub(crate) struct DriveFaults {
    pub away_until: BTreeMap<DriveId, Timestamp>,
    pub fails_next_write: BTreeSet<DriveId>,
    pub was_full: bool,
    pub is_given_up: bool,                            // by an operator, while its reads failed
    retired: BTreeSet<(CoreId, DriveId)>,             // as the cores of this process were told
    unread: BTreeMap<(CoreId, DriveId), Vec<FileId>>, // by this process, once they are listed
}

impl DriveFaults {
    pub fn reads(&self, drive: DriveId, now: Timestamp) -> bool {
        self.away_until.get(&drive).is_none_or(|until| now >= *until)
    }
}

impl WorldPlan {
    /// Drives of each node: two or three for two seeds in five.
    pub fn drives(&self) -> u64 {
        if self.nodes > 5 { 1 } else { [1, 2, 1, 1, 3][(self.seed % 5) as usize] }
    }
}

impl SimNode {
    /// Recovers a core as `engine/node` does.
    pub fn start_core(
        &mut self,
        config: &ShardConfig,
        drives: u64,
        now: Timestamp,
        out: &mut Vec<Effect>,
    ) -> Result<Shard, ShardStartError> {
        let core = config.address.core;
        let local_now = self.clock.now(now);
        let bookmark = self.cores[usize::from(core.0)].bookmark.clone();
        let mut inputs: Vec<Input> = bookmark.map(Input::BookmarkFound).into_iter().collect();
        let mut files = Vec::new();
        let mut starts = Vec::new();
        for drive in (0..drives).map(DriveId) {
            self.drives.retired.remove(&(core, drive));
            self.drives.unread.remove(&(core, drive));
            let (found, result) = self.scan(core, drive, now);
            files.extend(found);
            inputs.push(Input::DriveScanned { drive, result });
            let free_space = FilesystemSpace { free_bytes: self.free_space() };
            starts.push(DriveInfo { drive, path: format!("/{}", drive.0), id: drive.0.to_string(), free_space });
        }
        let group = if core == CoreId(0) {
            let start = self.group.start();
            let newest = LoadedSnapshot::new(start.snapshots.last().map(|(_, bytes)| bytes), start.pages);
            Some(RecoveredGroup::new(config, &start, newest, local_now, out))
        } else {
            None
        };
        let mut shard =
            Shard::from_parts(config, RecoveredStore::new(config, files, starts, local_now), group.transpose()?);
        for input in inputs {
            shard.step(local_now, input, out);
        }
        Ok(shard)
    }

    /// Reads the files that this process has not read yet. While a drive is away, every other process cannot even list
    /// them.
    fn scan(&mut self, core: CoreId, drive: DriveId, now: Timestamp) -> (Vec<ChunkFileIndex>, DriveScanResult) {
        let reads = self.drives.reads(drive, now);
        if !reads && drive != DriveId(0) && self.start.is_multiple_of(2) {
            return (Vec::new(), DriveScanResult::Nothing);
        }
        let disk = &mut self.cores[usize::from(core.0)];
        let list = || disk.files.keys().copied().filter(|file| drive_of(*file) == drive).collect();
        // Some processes leave their files for later, as if there were many.
        let is_lazy = self.start.is_multiple_of(3) && !self.drives.unread.contains_key(&(core, drive));
        let unread = self.drives.unread.entry((core, drive)).or_insert_with(list);
        if is_lazy && let Some(&last) = unread.last() {
            return (Vec::new(), DriveScanResult::Loading { last });
        }
        let found = unread.extract_if(.., |_| reads).map(|file| disk.scan(file)).collect();
        (found, unread.last().map_or(DriveScanResult::All, |&last| DriveScanResult::Partly { last }))
    }

    /// All reads and writes work again. A retired drive stays so until the next start.
    pub fn heal_drives(&mut self) {
        self.drives.away_until.clear();
        self.drives.fails_next_write.clear();
        for core in &mut self.cores {
            core.bad_sectors.clear();
        }
    }

    pub fn is_retired(&self, core: CoreId, file: FileId) -> bool {
        self.drives.retired.contains(&(core, drive_of(file)))
    }

    /// Whether a core has an object without any retired drive or bad sector.
    pub fn has_sound(&self, core: CoreId, object: ObjectId) -> bool {
        let disk = &self.cores[usize::from(core.0)];
        disk.has_within(object, |extent| !self.is_retired(core, extent.file) && disk.read(extent).is_some())
    }
}

impl World {
    /// One of the faults of drives happens now. Read errors last for `duration`.
    pub(crate) fn inject_drive_fault(&mut self, id: NodeId, fault: Fault, duration: Duration) {
        let drive = DriveId(self.random.within(0, self.plan.drives()));
        let node = self.nodes.get_mut(&id).expect("a known node");
        match fault {
            Fault::ReadErrors => _ = node.drives.away_until.insert(drive, self.now + duration),
            Fault::ReadErrorsAll => {
                for id in self.nodes() {
                    self.fail_reads(id, self.now + duration);
                }
            }
            Fault::BadSectors => {
                for core in &mut node.cores {
                    core.break_sectors(|_| self.random.chance(20));
                }
            }
            // Counted when it happens.
            _ => {
                if drive != DriveId(0) {
                    node.drives.fails_next_write.insert(drive);
                }
                return;
            }
        }
        self.counts.add(fault);
    }

    /// All drives of a node fail their reads until then.
    pub(crate) fn fail_reads(&mut self, id: NodeId, until: Timestamp) {
        let node = self.nodes.get_mut(&id).expect("a known node");
        node.drives.away_until = (0..self.plan.drives()).map(|drive| (DriveId(drive), until)).collect();
    }

    /// Tells the cores that a drive has failed a write.
    pub(crate) fn retire_drive(&mut self, id: NodeId, drive: DriveId) {
        self.counts.add(Fault::FailedDrive);
        for core in (0..self.cores_of(id)).map(CoreId) {
            if self.is_up(id) && self.nodes.get_mut(&id).expect("a known node").drives.retired.insert((core, drive)) {
                self.input(CoreAddress { node: id, core }, Input::DriveFailed { drive });
            }
        }
    }

    /// `None` if this is a write that fails. Any part of it may be on the drive.
    pub(crate) fn unless_drive_fails(&mut self, at: CoreAddress, done: DiskOperation) -> Option<DiskOperation> {
        let file = match &done {
            DiskOperation::ChunkWrite { chunks, .. } => chunks[0].0.extent.file,
            DiskOperation::Overwrite { extents } => extents[0].file,
            DiskOperation::File { file } | DiskOperation::FileOpen { file } | DiskOperation::FileClose { file, .. } => {
                *file
            }
            _ => return Some(done),
        };
        let node = self.nodes.get_mut(&at.node).expect("a known node");
        let is_retired = node.is_retired(at.core, file);
        if !is_retired && !node.drives.fails_next_write.remove(&drive_of(file)) {
            return Some(done);
        }
        if let DiskOperation::ChunkWrite { chunks, is_bundled, .. } = done {
            if is_bundled {
                self.bundles.add(BundleCase::FailedDrive);
            }
            let disk = &mut node.cores[usize::from(at.core.0)];
            for (slot, facts) in chunks {
                disk.tear(slot, facts, &mut self.random);
            }
        }
        if !is_retired {
            self.retire_drive(at.node, drive_of(file));
        }
        None
    }

    pub(crate) fn finish_scan(&mut self, at: CoreAddress, drive: DriveId) {
        let (found, result) = self.nodes.get_mut(&at.node).expect("a known node").scan(at.core, drive, self.now);
        for input in found.into_iter().map(Input::FileFound).chain([Input::DriveScanned { drive, result }]) {
            if self.is_up(at.node) {
                self.input(at, input);
            }
        }
    }

    /// Nothing is written or confirmed on a drive that has failed, and no new file replaces one that was not read.
    pub(crate) fn check_drives(&self, at: CoreAddress, effect: &Effect) {
        let node = &self.nodes[&at.node];
        let disk = &node.cores[usize::from(at.core.0)];
        let confirms = |object: &ObjectId| {
            let is_safe = node.drives.retired.is_empty()
                || disk.has_within(*object, |extent| !node.is_retired(at.core, extent.file));
            assert!(is_safe || node.is_corrupt(), "{at} confirms {} on a drive that has failed", object.image);
        };
        match *effect {
            Effect::FileClose { is_list: true, .. } if self.checks.state().enabled() < Version::BASE => {
                panic!("{at} writes a list too early")
            }
            Effect::FileCreate { file, .. } if disk.files.contains_key(&file) => panic!("{at} creates {file:?} again"),
            Effect::ChunkWrite { extent: Extent { file, .. }, .. }
            | Effect::FileCreate { file, .. }
            | Effect::FileRemove { file }
            | Effect::FileOpen { file, .. }
            | Effect::FileClose { file, .. } => {
                assert!(!node.is_retired(at.core, file), "{at} writes to a drive that has failed")
            }
            Effect::Overwrite { ref extents, .. } => {
                assert!(!node.is_retired(at.core, extents[0].file), "{at} overwrites on a drive that has failed");
                assert!(disk.files.contains_key(&extents[0].file), "{at} overwrites a file that it has removed");
            }
            Effect::Send { message: PeerMessage::Stored { image, fingerprint, .. }, .. } => {
                confirms(&ObjectId { image, fingerprint });
            }
            Effect::Send { message: PeerMessage::StoredBatch { ref objects, .. }, .. } => {
                objects.iter().for_each(confirms)
            }
            _ => {}
        }
    }
}
