//! The data directory of a node: created once, recognised by its marker, used by one process at a time.
//!
//! ```text
//! LOCK                      flock of the process that uses the directory; its pid inside
//! HELIOGRAPH                marker: format, node, cores, further drives (text, see `DirMarker`)
//! identity                  written by the node when it knows its cluster
//! vote                      term and vote, two copies
//! log/<16 digits>.seg       segments, in log order
//! log/rounds                identifiers of flush rounds
//! log/spare                 a segment that is not needed any more, kept for reuse
//! snapshots/<16 digits>.snap  snapshots of the replicated state, by the index of the last record
//! snapshots/*.pages           their pages: <16 digits>-<part>-a, and a copy that ends in -b
//! snapshots/ballast         space for the next snapshot: given up when the disk is full
//! core-<n>/<16 digits>.chk  chunk files of core n
//! core-<n>/scrub            how far its scrub has come
//! inventory/                what the node has had: see `inventory`, `generations`, `stamp` and `last_start`
//! before-rejoin-<n>/        old contents, moved there by a rejoin (`set_aside`); only `helio salvage` reads it
//! ```
//! Invariants:
//! - The marker is written last, durably: a directory with a marker has all its parts; one without is empty or not
//!   ours.
//! - Files of others are never changed.
//! - Once the directory is locked, only its owner and its group can reach the files.
//! - Files named `*.new` are unfinished and hold nothing of value; they may be removed.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use logic::image::store::layout::drive_of;
use logic::io::events::{DriveId, FileId, SegmentId, SnapshotFile};
use proto::ids::{CoreId, LogIndex, NodeId};
use proto::limits::{DRIVES_MAX, SECTOR_BYTES};

use crate::drive_queue::DriveQueue;
use crate::error::{is_device_fault, is_no_space};
use crate::file_reads;

pub(crate) const LOCK: &str = "LOCK";
pub(crate) const INVENTORY: &str = "inventory";
const MARKER: &str = "HELIOGRAPH";
const MARKER_NEW: &str = "HELIOGRAPH.new";
const IDENTITY: &str = "identity";
const VOTE: &str = "vote";
/// The beginning of the name of a folder with old contents.
pub(crate) const SET_ASIDE: &str = "before-rejoin-";
/// The beginning of the name of a core's folder.
pub(crate) const CORE: &str = "core-";
const LOG: &str = "log";
const ROUNDS: &str = "rounds";
const SPARE: &str = "spare";
const SNAPSHOTS: &str = "snapshots";
const BALLAST: &str = "ballast";
/// `mkfs` creates this in a new filesystem.
pub(crate) const LOST_AND_FOUND: &str = "lost+found";
/// Version of the marker and of the directory's layout. The files in it have versions of their own.
const FORMAT: u32 = 1;
/// The format of a directory with further drives, so that an older program, which would see only some images, refuses
/// it.
const FORMAT_WITH_DRIVES: u32 = 2;
/// A marker is smaller than this: a path has at most 4,096 bytes.
const MARKER_BYTES_MAX: u64 = DRIVES_MAX as u64 * 8192;
/// An identity file of the first format is smaller than this.
const IDENTITY_BYTES_MAX: u64 = 1 << 20;

/// Why a data directory cannot be used. The text names the remedy.
#[derive(Debug, thiserror::Error)]
pub enum DirError {
    /// It does not exist or is empty, and the caller did not ask to create it.
    #[error("{path}: there is no data directory: check the path, or let the node create it")]
    Missing {
        /// The directory.
        path: PathBuf,
    },
    /// It cannot be created, because its parent directory does not exist either.
    #[error("{parent}: does not exist: mount its volume, correct the path, or create it")]
    ParentMissing {
        /// The parent directory.
        parent: PathBuf,
    },
    /// Another process uses it.
    #[error("{path}: in use by pid {pid}: stop that process, or give this node a directory of its own")]
    InUse {
        /// The directory.
        path: PathBuf,
        /// The id of that process; "?" if unknown.
        pid: String,
    },
    /// It holds something else.
    #[error("{path}: not a data directory of this program (it contains {found:?}): name an empty or a new directory")]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// A file in it.
        found: PathBuf,
    },
    /// Its marker is damaged, or is missing although other parts of a data directory exist.
    #[error(
        "{path}: the marker file is damaged or gone: restore it from a backup. If there is none, move the directory away and start the node with --rejoin: it then rejoins the cluster with a new directory"
    )]
    MarkerDamaged {
        /// The marker.
        path: PathBuf,
    },
    /// Another release wrote it, in a format that this one does not know.
    #[error("{path}: format {found} is not known to this program (it knows {known}): use the release that wrote it")]
    Format {
        /// The directory.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The newest format that this program knows.
        known: u32,
    },
    /// Its files have the first format, which only `helio migrate` reads.
    #[error(
        "{path}: has format 1, on which this program cannot run: start a new cluster with new directories, and move the names and images to it with `helio migrate` (see `helio migrate --help`)"
    )]
    NeedsMigration {
        /// The directory.
        path: PathBuf,
    },
    /// It belongs to another node.
    #[error("{path}: belongs to node {found}, this is node {node}: correct the node's id or the path")]
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// The node it belongs to.
        found: u64,
        /// This node.
        node: u64,
    },
    /// It was made for another number of cores.
    #[error(
        "{path}: was made for `cores = {found}`, not {cores}: start the node with `cores = {found}`. For \
         fewer, start it with --rejoin and another, empty data directory. For more, restart it once it has \
         joined; see \"Cores and CPUs\" in docs/reference/configuration.md"
    )]
    OtherCores {
        /// The directory.
        path: PathBuf,
        /// Its number of cores.
        found: u16,
        /// The configured number.
        cores: u16,
    },
    /// A part of it is gone.
    #[error(
        "{part}: is missing from the data directory: restore it. If you cannot, start the node with --rejoin: it then rejoins the cluster"
    )]
    PartMissing {
        /// The missing part.
        part: PathBuf,
    },
    /// The system refused something.
    #[error("{path}: cannot {action}: {error}")]
    System {
        /// The file or directory.
        path: PathBuf,
        /// What was tried.
        action: &'static str,
        /// What the system said.
        #[source]
        error: io::Error,
    },
}

impl DirError {
    pub(crate) fn is_device_fault(&self) -> bool {
        matches!(self, DirError::System { error, .. } if is_device_fault(error))
    }
}

pub(crate) fn system_error(path: &Path, action: &'static str) -> impl FnOnce(io::Error) -> DirError {
    let path = path.to_owned();
    move |error| DirError::System { path, action, error }
}

/// A data directory in use by this process. The lock lasts as long as this value; share it as `Arc<DataDir>`.
#[derive(Debug)]
pub struct DataDir {
    view: DataDirView,
    // Held for their flocks: that of the directory, then those of its drives.
    locks: Vec<File>,
    queues: BTreeMap<DriveId, DriveQueue>,
}

impl Drop for DataDir {
    fn drop(&mut self) {
        // Closing is not enough while another thread starts a process, which shares the descriptors for a moment.
        for lock in &self.locks {
            _ = lock.unlock();
        }
    }
}

impl DataDir {
    /// Opens and locks the directory. Creates it if `create` is set and it does not exist or is empty. Blocking.
    pub fn open(path: &Path, node: NodeId, cores: u16, create: bool) -> Result<DataDir, DirError> {
        let dir = DataDir::lock(path, node, cores, create)?;
        dir.view.check_parts()?;
        // Other nodes can send new snapshots, so the directory may be gone.
        make_part(&dir.view.snapshots_dir())?;
        Ok(dir)
    }

    /// As `open` with `create`, but also opens a directory with missing parts, and reports one. `set_aside` creates
    /// them again.
    pub fn open_incomplete(path: &Path, node: NodeId, cores: u16) -> Result<(DataDir, Option<DirError>), DirError> {
        let dir = DataDir::lock(path, node, cores, true)?;
        let missing = dir.view.check_parts().err();
        Ok((dir, missing))
    }

    fn lock(path: &Path, node: NodeId, cores: u16, create: bool) -> Result<DataDir, DirError> {
        assert!(cores > 0, "a node has at least one core");
        let mut ours = DirMarker { node: node.0, cores, drives: Vec::new() };
        match classify(path)? {
            DirContent::Nothing if !create => return Err(DirError::Missing { path: path.to_owned() }),
            DirContent::Nothing => make_directory(path)?,
            DirContent::Ours => {}
            DirContent::Foreign(found) => return Err(DirError::Foreign { path: path.to_owned(), found }),
        }
        let lock = take_lock(path)?;
        // Check again under the lock: two processes may have found an empty directory at the same time.
        match DirMarker::read(path)? {
            Some(found) => {
                found.check(&ours, path)?;
                ours = found;
            }
            None => make_parts(path, &ours)?,
        }
        let view = DataDirView { path: path.to_owned(), marker: ours };
        // Further drives are not touched before they are attached.
        let queues = DriveQueue::of_drives(view.drives().take(1));
        Ok(DataDir { view, locks: vec![lock], queues })
    }

    /// Lists these drives in the marker, durably, and keeps their locks.
    pub(crate) fn set_drives(&mut self, drives: Vec<ListedDrive>, locks: Vec<File>) -> Result<(), DirError> {
        self.locks.extend(locks);
        let is_known = self.view.marker.drives == drives;
        self.view.marker.drives = drives;
        self.queues = DriveQueue::of_drives(self.view.drives());
        if is_known {
            return Ok(());
        }
        self.view.marker.write(&self.view.path)
    }

    /// Adds folders for further cores on all drives, then raises the number of cores in the marker, durably. The
    /// folders have no effect before that. Blocking; call it after `attach`.
    pub fn grow(&mut self, cores: u16) -> Result<(), DirError> {
        assert!(cores > self.view.cores(), "from {} cores to {cores}", self.view.cores());
        for (_, drive) in self.view.drives() {
            (self.view.cores()..cores).try_for_each(|core| make_part(&core_dir_in(drive, CoreId(core))))?;
            sync_dir(drive).map_err(system_error(drive, "sync it"))?;
        }
        self.view.marker.cores = cores;
        self.view.marker.write(&self.view.path)
    }

    /// Replaces the identity file, durably. Blocking; call it before any core runs.
    pub fn replace_identity(&self, bytes: &[u8]) -> Result<(), DirError> {
        let path = self.view.identity_path();
        replace_file(&path, &path.with_extension("new"), bytes).map_err(system_error(&path, "write it"))
    }

    /// Whether the directory exists and is empty, as on a new filesystem or where a volume is not mounted.
    #[must_use]
    pub fn is_empty(path: &Path) -> bool {
        let is_nothing = |entry: io::Result<fs::DirEntry>| entry.is_ok_and(|entry| entry.file_name() == LOST_AND_FOUND);
        fs::read_dir(path).is_ok_and(|mut entries| entries.all(is_nothing))
    }

    /// An error if another process uses the directory now. Changes nothing; the answer may be outdated at once.
    #[must_use]
    pub fn in_use(path: &Path) -> Option<DirError> {
        let mut file = file_reads::open(&path.join(LOCK)).ok()?;
        match file.try_lock_shared() {
            Err(TryLockError::WouldBlock) => {
                Some(DirError::InUse { path: path.to_owned(), pid: lock_owner(&mut file) })
            }
            // Free. Dropping the file releases the lock at once.
            _ => None,
        }
    }

    /// The limit on the requests of all cores to a drive.
    #[must_use]
    pub fn queue(&self, drive: DriveId) -> DriveQueue {
        self.queues.get(&drive).cloned().unwrap_or_default()
    }

    /// Read-only access to the directory's paths and contents.
    #[must_use]
    pub fn view(&self) -> &DataDirView {
        &self.view
    }
}

/// A data directory as an inspector sees it: takes no lock and changes nothing, so it may be read while a node uses it.
#[derive(Clone, Debug)]
pub struct DataDirView {
    path: PathBuf,
    marker: DirMarker,
}

impl DataDirView {
    /// Opens the directory of any node. Blocking.
    pub fn open(path: &Path) -> Result<DataDirView, DirError> {
        match classify(path)? {
            DirContent::Nothing => Err(DirError::Missing { path: path.to_owned() }),
            DirContent::Foreign(found) => Err(DirError::Foreign { path: path.to_owned(), found }),
            DirContent::Ours => {
                let marker = DirMarker::read(path)?.ok_or_else(|| DirError::Missing { path: path.to_owned() })?;
                Ok(DataDirView { path: path.to_owned(), marker })
            }
        }
    }

    /// The directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The node it belongs to.
    #[must_use]
    pub fn node(&self) -> NodeId {
        NodeId(self.marker.node)
    }

    /// The number of cores it was made for.
    #[must_use]
    pub fn cores(&self) -> u16 {
        self.marker.cores
    }

    /// The directory of the log.
    #[must_use]
    pub fn log_dir(&self) -> PathBuf {
        self.path.join(LOG)
    }

    /// A segment.
    #[must_use]
    pub fn segment_path(&self, segment: SegmentId) -> PathBuf {
        segment_path_in(&self.log_dir(), segment)
    }

    /// The identifiers of flush rounds.
    #[must_use]
    pub fn rounds_path(&self) -> PathBuf {
        self.log_dir().join(ROUNDS)
    }

    /// A segment that is kept for reuse.
    #[must_use]
    pub fn spare_path(&self) -> PathBuf {
        self.log_dir().join(SPARE)
    }

    /// The directory of the snapshots.
    #[must_use]
    pub fn snapshots_dir(&self) -> PathBuf {
        self.path.join(SNAPSHOTS)
    }

    /// A snapshot.
    #[must_use]
    pub fn snapshot_path(&self, index: LogIndex) -> PathBuf {
        self.snapshot_file_path(SnapshotFile::Root(index))
    }

    /// A snapshot, or a copy of a page file.
    #[must_use]
    pub fn snapshot_file_path(&self, file: SnapshotFile) -> PathBuf {
        self.snapshots_dir().join(crate::page_folder::name_of(file))
    }

    /// The file that keeps space for the next snapshot.
    #[must_use]
    pub fn ballast_path(&self) -> PathBuf {
        self.snapshots_dir().join(BALLAST)
    }

    /// The snapshots that exist, ascending; none if there is no directory for them. Blocking.
    pub fn snapshots(&self) -> io::Result<Vec<LogIndex>> {
        match numbered(&self.snapshots_dir(), "snap") {
            Ok(numbers) => Ok(numbers.into_iter().map(LogIndex).collect()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Term and vote.
    #[must_use]
    pub fn vote_path(&self) -> PathBuf {
        self.path.join(VOTE)
    }

    /// The marker.
    #[must_use]
    pub fn marker_path(&self) -> PathBuf {
        self.path.join(MARKER)
    }

    /// The node's identity.
    #[must_use]
    pub fn identity_path(&self) -> PathBuf {
        self.path.join(IDENTITY)
    }

    /// The directories for chunk files, ascending: this one, and the further drives where the last start found them.
    pub fn drives(&self) -> impl Iterator<Item = (DriveId, &Path)> {
        let further = self.listed().iter().map(|drive| (drive.number, drive.path.as_path()));
        [(DriveId(0), self.path())].into_iter().chain(further)
    }

    /// The paths of the further drives.
    #[must_use]
    pub fn drive_paths(&self) -> Vec<PathBuf> {
        self.listed().iter().map(|drive| drive.path.clone()).collect()
    }

    /// The random id of a further drive; `None` for the data directory.
    #[must_use]
    pub fn drive_id(&self, drive: DriveId) -> Option<&str> {
        self.listed().iter().find(|listed| listed.number == drive).map(|listed| listed.id.as_str())
    }

    /// Where a drive is.
    #[must_use]
    pub fn drive_path(&self, drive: DriveId) -> &Path {
        self.drives().find(|(number, _)| *number == drive).expect("only listed drives are named").1
    }

    pub(crate) fn listed(&self) -> &[ListedDrive] {
        &self.marker.drives
    }

    pub(crate) fn listed_mut(&mut self) -> &mut [ListedDrive] {
        &mut self.marker.drives
    }

    /// The directory of a core's chunk files on the first drive.
    #[must_use]
    pub fn core_dir(&self, core: CoreId) -> PathBuf {
        core_dir_in(&self.path, core)
    }

    /// The directories of a core's chunk files on all drives.
    pub(crate) fn core_dirs(&self, core: CoreId) -> impl Iterator<Item = (DriveId, PathBuf)> {
        self.drives().map(move |(drive, path)| (drive, core_dir_in(path, core)))
    }

    /// A chunk file on one of the drives.
    #[must_use]
    pub fn chunk_path(&self, core: CoreId, file: FileId) -> PathBuf {
        core_dir_in(self.drive_path(drive_of(file)), core).join(format!("{:016}.chk", file.0))
    }

    /// The segments that exist, ascending. Blocking.
    pub fn segments(&self) -> io::Result<Vec<SegmentId>> {
        Ok(segments_in(&self.log_dir())?.into_iter().map(|(segment, _)| segment).collect())
    }

    /// Unfinished files. The next start removes them. Blocking.
    pub fn unfinished(&self) -> io::Result<Vec<PathBuf>> {
        let cores = (0..self.cores()).flat_map(|core| self.core_dirs(CoreId(core))).map(|(_, dir)| dir);
        let mut all = Vec::new();
        for dir in [self.log_dir(), self.snapshots_dir()].into_iter().chain(cores) {
            match unfinished(&dir) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                found => all.extend(found?),
            }
        }
        Ok(all)
    }

    /// The chunk files of a core that exist, ascending. Blocking.
    pub fn chunk_files(&self, core: CoreId) -> io::Result<Vec<FileId>> {
        let each = self.core_dirs(core).map(|(drive, dir)| chunk_files_in(drive, &dir));
        Ok(each.collect::<io::Result<Vec<_>>>()?.concat())
    }

    /// Checks that all parts exist that the node cannot recreate by itself.
    pub fn check_parts(&self) -> Result<(), DirError> {
        let cores = (0..self.marker.cores).map(|core| self.core_dir(CoreId(core)));
        for part in cores.chain([self.log_dir()]) {
            if !part.is_dir() {
                return Err(DirError::PartMissing { part });
            }
        }
        Ok(())
    }
}

/// The segments in `folder`, ascending, with their paths. For inspecting a log outside of a data directory. Blocking.
pub fn segments_in(folder: &Path) -> io::Result<Vec<(SegmentId, PathBuf)>> {
    let segments = numbered(folder, "seg")?.into_iter().map(SegmentId);
    Ok(segments.map(|segment| (segment, segment_path_in(folder, segment))).collect())
}

/// The directory of a core's chunk files on a drive.
pub(crate) fn core_dir_in(drive: &Path, core: CoreId) -> PathBuf {
    drive.join(format!("{CORE}{}", core.0))
}

/// The chunk files in a core's directory on a drive, ascending. One of another drive is an error: its images would be
/// missed. Blocking.
pub(crate) fn chunk_files_in(drive: DriveId, core_dir: &Path) -> io::Result<Vec<FileId>> {
    let files: Vec<FileId> = numbered(core_dir, "chk")?.into_iter().map(FileId).collect();
    match files.iter().find(|file| drive_of(**file) != drive) {
        Some(FileId(stray)) => Err(io::Error::other(format!("{stray:016}.chk belongs on another drive: put it back"))),
        None => Ok(files),
    }
}

fn segment_path_in(folder: &Path, segment: SegmentId) -> PathBuf {
    folder.join(format!("{:016}.seg", segment.0))
}

/// A further directory for chunk files, as the marker lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedDrive {
    pub(crate) number: DriveId,
    /// Random; the drive's own marker has it, too.
    pub(crate) id: String,
    /// Where the last start found it: absolute, UTF-8, on one line.
    pub(crate) path: PathBuf,
}

/// The marker file: one `key value` a line.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DirMarker {
    node: u64,
    cores: u16,
    drives: Vec<ListedDrive>, // ascending
}

impl DirMarker {
    fn encode(&self) -> String {
        let format = if self.drives.is_empty() { FORMAT } else { FORMAT_WITH_DRIVES };
        let mut text =
            format!("heliograph data directory\nformat {format}\nnode {}\ncores {}\n", self.node, self.cores);
        if format == FORMAT_WITH_DRIVES {
            text += &format!("drives {}\n", self.drives.len());
        }
        for ListedDrive { number, id, path } in &self.drives {
            text += &format!("drive {} {id} {}\n", number.0, path.display());
        }
        text
    }

    /// `None` if the text is damaged. `Err` holds the number of an unknown format.
    fn decode(text: &str) -> Option<Result<DirMarker, u32>> {
        let mut lines = text.lines();
        if lines.next() != Some("heliograph data directory") {
            return None;
        }
        let mut value = |key: &str| lines.next()?.strip_prefix(key)?.strip_prefix(' ');
        let format = value("format")?.parse().ok()?;
        if ![FORMAT, FORMAT_WITH_DRIVES].contains(&format) {
            return Some(Err(format));
        }
        let node = value("node")?.parse().ok()?;
        let cores = value("cores")?.parse().ok()?;
        let count: usize = if format == FORMAT { 0 } else { value("drives")?.parse().ok()? };
        let mut drives: Vec<ListedDrive> = Vec::new();
        for _ in 0..count {
            let (number, rest) = value("drive")?.split_once(' ')?;
            let (id, path) = rest.split_once(' ')?;
            let allowed = drives.last().map_or(0, |last| last.number.0) + 1..DRIVES_MAX as u64;
            let number = number.parse().ok().filter(|number| allowed.contains(number))?;
            drives.push(ListedDrive { number: DriveId(number), id: id.to_owned(), path: path.into() });
        }
        Some(Ok(DirMarker { node, cores, drives }))
    }

    fn read(dir: &Path) -> Result<Option<DirMarker>, DirError> {
        let path = dir.join(MARKER);
        let file = match file_reads::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(system_error(&path, "open it")(error)),
        };
        let mut bytes = Vec::new();
        file.take(MARKER_BYTES_MAX).read_to_end(&mut bytes).map_err(system_error(&path, "read it"))?;
        let marker =
            std::str::from_utf8(&bytes).ok().and_then(DirMarker::decode).ok_or(DirError::MarkerDamaged { path })?;
        marker.map(Some).map_err(|found| DirError::Format { path: dir.to_owned(), found, known: FORMAT_WITH_DRIVES })
    }

    fn write(&self, dir: &Path) -> Result<(), DirError> {
        let target = dir.join(MARKER);
        replace_file(&target, &dir.join(MARKER_NEW), self.encode().as_bytes())
            .map_err(system_error(&target, "write it"))
    }

    fn check(&self, ours: &DirMarker, path: &Path) -> Result<(), DirError> {
        let path = path.to_owned();
        if self.node != ours.node {
            return Err(DirError::OtherNode { path, found: self.node, node: ours.node });
        }
        if self.cores != ours.cores {
            return Err(DirError::OtherCores { path, found: self.cores, cores: ours.cores });
        }
        Ok(())
    }
}

enum DirContent {
    /// No directory, an empty one, or one whose creation was interrupted.
    Nothing,
    /// There is a marker.
    Ours,
    /// No marker, but this file of others.
    Foreign(PathBuf),
}

fn classify(path: &Path) -> Result<DirContent, DirError> {
    let entries = match fs::read_dir(path) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(DirContent::Nothing),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            return Ok(DirContent::Foreign(path.file_name().map(PathBuf::from).unwrap_or_default()));
        }
        Err(error) => return Err(system_error(path, "list it")(error)),
    };
    if has_first_format(path) {
        return Err(DirError::NeedsMigration { path: path.to_owned() });
    }
    if path.join(MARKER).exists() {
        return Ok(DirContent::Ours);
    }
    for entry in entries {
        let name = entry.map_err(system_error(path, "list it"))?.file_name();
        let text = name.to_string_lossy();
        // What an interrupted `make_parts` leaves.
        let made_by_us = [LOCK, MARKER_NEW, LOG, SNAPSHOTS, INVENTORY, LOST_AND_FOUND].contains(&text.as_ref())
            || [CORE, SET_ASIDE].iter().any(|start| text.starts_with(start));
        if [IDENTITY, VOTE].contains(&text.as_ref()) && path.join(LOG).is_dir() {
            return Err(DirError::MarkerDamaged { path: path.join(MARKER) });
        }
        if !made_by_us {
            return Ok(DirContent::Foreign(PathBuf::from(name)));
        }
    }
    Ok(DirContent::Nothing)
}

/// Whether the directory has format 1. The marker is the same in both formats, so this checks the version of the
/// identity, or of a segment if the identity is damaged.
fn has_first_format(dir: &Path) -> bool {
    // Both have a magic, then their version, and end with a CRC-32.
    let version = |path: &Path, bytes_max: u64| {
        let mut bytes = Vec::new();
        file_reads::open(path).ok()?.take(bytes_max).read_to_end(&mut bytes).ok()?;
        let (content, crc) = bytes.split_last_chunk()?;
        let version = u16::from_le_bytes(*content.get(8..)?.first_chunk()?);
        if crc32fast::hash(content) == u32::from_le_bytes(*crc) { Some(version) } else { None }
    };
    let of_log = || segments_in(&dir.join(LOG)).ok()?.iter().find_map(|(_, path)| version(path, SECTOR_BYTES as u64));
    version(&dir.join(IDENTITY), IDENTITY_BYTES_MAX).or_else(of_log) == Some(1)
}

/// Creates the directory durably, but not its parents: a mistyped path must be an error.
pub(crate) fn make_directory(path: &Path) -> Result<(), DirError> {
    let path = std::path::absolute(path).map_err(system_error(path, "resolve it"))?;
    let Some(parent) = path.parent() else { return Ok(()) };
    match DirBuilder::new().mode(0o700).create(&path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(DirError::ParentMissing { parent: parent.to_owned() })
        }
        Err(error) => Err(system_error(&path, "create it")(error)),
        Ok(()) => sync_dir(parent).map_err(system_error(parent, "sync it")),
    }
}

fn make_parts(path: &Path, marker: &DirMarker) -> Result<(), DirError> {
    let cores = (0..marker.cores).map(|core| core_dir_in(path, CoreId(core)));
    for part in cores.chain([path.join(LOG), path.join(SNAPSHOTS)]) {
        make_part(&part)?;
    }
    marker.write(path)
}

pub(crate) fn make_part(part: &Path) -> Result<(), DirError> {
    match DirBuilder::new().mode(0o770).create(part) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(system_error(part, "create it")(error)),
        _ => Ok(()),
    }
}

pub(crate) fn take_lock(path: &Path) -> Result<File, DirError> {
    let lock_path = path.join(LOCK);
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&lock_path)
        .map_err(system_error(&lock_path, "open it"))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            return Err(DirError::InUse { path: path.to_owned(), pid: lock_owner(&mut file) });
        }
        Err(TryLockError::Error(error)) => return Err(system_error(&lock_path, "lock it")(error)),
    }
    if let Err(error) = close_to_others(path) {
        let path = path.display();
        tracing::warn!("{path}: cannot be closed to other users: {error}. Run `chmod o-rwx {path}`");
    }
    let text = format!("{}\n", std::process::id());
    // Overwrite in place: a full filesystem may not give back space that truncating would free.
    let written = file.write_all(text.as_bytes()).and_then(|()| file.set_len(text.len() as u64));
    match written {
        // The pid is only for messages.
        Err(error) if !is_no_space(&error) => Err(system_error(&lock_path, "write it")(error)),
        _ => Ok(file),
    }
}

/// Takes all rights from users who are neither the owner nor in the group. Kubernetes' `fsGroup` needs the group's.
///
/// Only folders are changed, since `stamp` would take a changed file as a sign of a copy.
fn close_to_others(path: &Path) -> io::Result<()> {
    let close = |folder: &Path| match fs::metadata(folder)?.mode() {
        mode if mode & 0o007 == 0 => Ok(()),
        mode => fs::set_permissions(folder, Permissions::from_mode(mode & 0o7770)),
    };
    if close(path).is_ok() {
        return Ok(());
    }
    // The top of a volume may belong to root. All images and records lie in the folders below it.
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() && entry.file_name() != LOST_AND_FOUND {
            close(&entry.path())?;
        }
    }
    Ok(())
}

/// The pid of the process that holds the lock, for messages. That process may be writing it just now.
fn lock_owner(lock: &mut File) -> String {
    let mut pid = String::new();
    let _ = lock.take(32).read_to_string(&mut pid);
    let pid = pid.trim();
    if pid.is_empty() { "?".to_owned() } else { pid.to_owned() }
}

/// Replaces `target` atomically and durably: new file, sync, rename, sync of the directory. Blocking.
pub(crate) fn replace_file(target: &Path, new: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create(new)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    drop(file);
    publish(new, target)
}

/// Gives a complete and synced file its name, durably. Blocking.
pub(crate) fn publish(new: &Path, target: &Path) -> io::Result<()> {
    // Open the directory first: without a free descriptor this must fail before the rename.
    let dir = File::open(target.parent().expect("files of the data directory lie in a directory"))?;
    fs::rename(new, target)?;
    dir.sync_all()
}

/// Makes the entries of a directory durable. Blocking.
pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Unfinished files. Blocking.
pub(crate) fn unfinished(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "new") {
            all.push(path);
        }
    }
    all.sort();
    Ok(all)
}

/// Removes unfinished files. Blocking.
pub(crate) fn remove_unfinished(dir: &Path) -> io::Result<()> {
    unfinished(dir)?.iter().try_for_each(fs::remove_file)
}

/// The numbers of the files `<16 digits>.<extension>`, ascending. Other names are ignored.
fn numbered(dir: &Path, extension: &str) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let Some((stem, found)) = name.to_str().and_then(|name| name.rsplit_once('.')) else { continue };
        if found == extension && stem.len() == 16 && stem.bytes().all(|byte| byte.is_ascii_digit()) {
            numbers.push(stem.parse().expect("sixteen digits fit into 64 bits"));
        }
    }
    numbers.sort_unstable();
    Ok(numbers)
}

#[cfg(test)]
#[path = "dir_test.rs"]
mod tests;
