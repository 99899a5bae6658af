//! Further directories for the chunk files of a node, usually one on each disk.
//!
//! ```text
//! LOCK                      as in the data directory
//! HELIOGRAPH-DRIVE          marker: format, node, id (text, see `DriveMarker`)
//! GENERATION                see `generations`
//! core-<n>/<16 digits>.chk  chunk files of core n
//! before-rejoin-<n>/        old chunk files (`set_aside`); only `helio salvage` reads it
//! ```
//! Invariants:
//! - The marker of the data directory lists the drives by their random ids. So a drive may move to another path, and
//!   nothing else is taken for it.
//! - A drive is listed only when it is complete, and gets chunk files only when it is listed.
//! - A node starts only with every listed drive. Only the operator takes one off the list. A drive that answers with
//!   I/O errors at its listed path is taken to be there; `chunk_scan` checks its marker before it uses anything on it.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use logic::io::events::DriveId;
use proto::ids::{CoreId, NodeId};
use proto::limits::DRIVES_MAX;

use crate::block_devices::DeviceQueues;
use crate::dir::{self, DataDir, DataDirView, DirError, ListedDrive, system_error};
use crate::error::is_device_fault;
use crate::generations::{self, GENERATION, Outdated};
use crate::inventory::{self, Inventory};
use crate::{file_reads, machine, set_aside};

const MARKER: &str = "HELIOGRAPH-DRIVE";
const MARKER_NEW: &str = "HELIOGRAPH-DRIVE.new";
/// A marker is smaller than this.
const MARKER_BYTES_MAX: u64 = 4096;
/// What forgetting a drive means, for messages.
const FORGETTING: &str =
    "its images are then fetched from other nodes, and `helio status` counts those that only it had";

/// The drives that a start asks for.
#[derive(Clone, Copy, Debug)]
pub struct DriveOptions<'a> {
    /// The directories beside the data directory, in any order.
    pub paths: &'a [PathBuf],
    /// The ids of drives that are given up.
    pub forget: &'a [String],
    /// The ids of drives that are used although they, or the data directory, are outdated.
    pub accept: &'a [String],
    /// The node rejoins its cluster: chunk files of its former data directory are set aside.
    pub rejoins: bool,
}

/// Why a node cannot start with these drives. The text names the remedy.
#[derive(Debug, thiserror::Error)]
pub enum DriveError {
    /// The settings name the place of a listed drive, but it is not there.
    #[error(
        "{path}: this node's drive is not there: mount it, or name its new place in `drives`. If it is lost for good, start the node once \
         with --forget-drive {id}: {FORGETTING}"
    )]
    Missing {
        /// Where it was.
        path: PathBuf,
        /// Its id.
        id: String,
    },
    /// The settings do not name a listed drive.
    #[error(
        "{path}: may hold images of this node, but is not in `drives`: put it back. To give it up, start the node once with \
         --forget-drive {id}: {FORGETTING}"
    )]
    NotNamed {
        /// Where it was.
        path: PathBuf,
        /// Its id.
        id: String,
    },
    /// It was copied before the node last wrote to it.
    #[error(
        "{path}: is an outdated copy of this node's drive, and lacks images: name or mount the current one. If that is \
         lost for good, start the node once with --accept-outdated {id}: `helio status` then counts the images that \
         are missing"
    )]
    Outdated {
        /// The drive.
        path: PathBuf,
        /// Its id.
        id: String,
    },
    /// The data directory was copied before the node last wrote to this drive.
    #[error(
        "{data}: is outdated: its drive {path} has newer images, which a start would overwrite. Use the current data \
         directory. If that is lost for good, save the images with `helio salvage`; then start a node of a cluster \
         with --rejoin, and a single node once with --accept-outdated {id}"
    )]
    DataOutdated {
        /// The data directory.
        data: PathBuf,
        /// The drive.
        path: PathBuf,
        /// Its id.
        id: String,
    },
    /// A drive that is to be forgotten is there and named.
    #[error("{path}: is the drive that --forget-drive names: take it out of `drives` first, or leave the flag out")]
    StillThere {
        /// The drive.
        path: PathBuf,
    },
    /// Two paths lead to one directory, to a directory and its copy, or one into the other.
    #[error(
        "{path}: is the same as {other}, a copy of it, or nested with it: name each drive once, apart from the others and from `data`"
    )]
    Twice {
        /// The path that was named later.
        path: PathBuf,
        /// The path that was named earlier.
        other: PathBuf,
    },
    /// It belongs to another node.
    #[error("{path}: is a drive of node {found}, this is node {node}: correct the path, or mount the right volume")]
    OtherNode {
        /// The drive.
        path: PathBuf,
        /// The node it belongs to.
        found: u64,
        /// This node.
        node: u64,
    },
    /// It has chunk files, and the data directory does not list it.
    #[error(
        "{path}: has images of node {node}, but the data directory does not know this drive: check that `data` is right and mounted. If \
         that directory is lost, start the node with --rejoin. If this drive was given up, empty it"
    )]
    NotListed {
        /// The drive.
        path: PathBuf,
        /// This node.
        node: u64,
    },
    /// It holds something else.
    #[error(
        "{path}: is no drive of this node, and not empty (it contains {found:?}): name an empty or a new directory in `drives`"
    )]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// A file in it.
        found: PathBuf,
    },
    /// A part of a listed drive is gone.
    #[error("{part}: is missing from its drive: restore it. If you cannot, create it empty: {FORGETTING}")]
    PartMissing {
        /// The missing part.
        part: PathBuf,
    },
    /// An error that any directory can have.
    #[error(transparent)]
    Dir(#[from] DirError),
}

/// Checks the drives as a start does. The data directory need not exist yet. Changes nothing. Blocking.
pub fn check(data: &Path, node: NodeId, options: DriveOptions<'_>) -> Result<(), DriveError> {
    match DataDirView::open(data) {
        Ok(view) if view.node() == node => plan(data, node, Some(&view), options).map(drop),
        Err(DirError::Missing { .. }) => plan(data, node, None, options).map(drop),
        // Opening the data directory reports the real mistake.
        _ => Ok(()),
    }
}

/// Checks the drives where `view` has them, as a start does that names exactly these. Changes nothing. Blocking.
pub fn check_listed(view: &DataDirView) -> Result<(), DriveError> {
    let options = DriveOptions { paths: &view.drive_paths(), forget: &[], accept: &[], rejoins: false };
    plan(view.path(), view.node(), Some(view), options).map(drop)
}

/// Has `view` look for its further drives at these paths. They are told apart by their markers, or else by their order.
pub fn relocate(view: &mut DataDirView, paths: &[PathBuf]) {
    let id_at = |path: &Path| Some(DriveMarker::read(path).ok()??.id);
    let mut unknown = paths.to_vec();
    let mut unplaced = Vec::new();
    for drive in view.listed_mut() {
        match unknown.iter().position(|path| id_at(path).as_ref() == Some(&drive.id)) {
            Some(at) => drive.path = unknown.remove(at),
            None => unplaced.push(drive),
        }
    }
    for (drive, path) in unplaced.into_iter().zip(unknown) {
        drive.path = path;
    }
}

/// The small files of further drives that are missing or damaged, or are not theirs. Blocking.
#[must_use]
pub fn unusable_files(view: &DataDirView) -> Vec<PathBuf> {
    let of_drive = |ListedDrive { id, path, .. }: &ListedDrive| match check_marker(path, id) {
        Ok(()) => generations::unusable(view, id, path),
        Err(_) => vec![path.join(MARKER)],
    };
    view.listed().iter().flat_map(of_drive).collect()
}

/// Whether a directory is a drive of any node.
#[must_use]
pub fn is_drive(path: &Path) -> bool {
    path.join(MARKER).exists()
}

/// Whether a drive has chunk files. Blocking.
#[must_use]
pub fn has_images(path: &Path) -> bool {
    is_drive(path) && matches!(first_content(path), Ok(Some(_)))
}

/// The error of the device, if `path` is a listed drive of this data directory and fails. Blocking.
#[must_use]
pub fn device_fault(data: &Path, path: &Path) -> Option<io::Error> {
    DataDirView::open(data).ok()?.listed().iter().find(|drive| drive.path == path)?;
    let tried = file_reads::open(&path.join(MARKER))
        .and_then(|_| machine::free_bytes(path))
        .and_then(|_| machine::try_direct(path));
    tried.err().filter(is_device_fault)
}

/// An error unless the directory has the marker of the drive with this id.
pub(crate) fn check_marker(path: &Path, id: &str) -> io::Result<()> {
    match DriveMarker::read(path) {
        Ok(Some(marker)) if marker.id == id => Ok(()),
        Err(DirError::System { error, .. }) => Err(error),
        _ => Err(io::Error::other("this node's drive is not there: mount it")),
    }
}

/// Turns a device fault into `None`, since a node starts despite a failing drive.
fn unless_failing<T>(result: Result<T, DirError>) -> Result<Option<T>, DirError> {
    match result {
        Err(error) if error.is_device_fault() => Ok(None),
        result => result.map(Some),
    }
}

impl DataDir {
    /// Locks the drives, makes the new ones, and lists exactly these in the marker, durably. Blocking; call it before
    /// any file is open.
    pub fn attach(&mut self, options: DriveOptions<'_>) -> Result<(), DriveError> {
        let view = self.view().clone();
        let DrivePlan { mut kept, new } = plan(view.path(), view.node(), Some(&view), options)?;
        new.iter().try_for_each(|path| dir::make_directory(path))?;
        let mut locks = new.iter().map(|path| dir::take_lock(path)).collect::<Result<Vec<_>, _>>()?;
        for drive in &kept {
            locks.extend(unless_failing(dir::take_lock(&drive.path))?);
        }
        // Check again under the locks: another node may have taken an empty directory meanwhile.
        plan(view.path(), view.node(), Some(&view), options)?;
        kept.iter().try_for_each(|drive| unless_failing(make_parts(&drive.path, view.cores())).map(drop))?;
        let is_kept = |drive: &&ListedDrive| kept.iter().any(|other| other.id == drive.id);
        let forgotten = view.listed().iter().filter(|drive| !is_kept(drive));
        let outdated = kept.iter().filter(|drive| {
            generations::compare(&view, &drive.id, &drive.path) == Some(Outdated::Drive) && !options.rejoins
        });
        for drive in forgotten.chain(outdated) {
            inventory::add_absent_drive(&view, drive.number, &drive.id)
                .map_err(system_error(view.path(), "write to it"))?;
        }
        let absent = absent_drives(&view);
        for path in new {
            if let Some(folder) = set_aside::chunk_files(&path)? {
                tracing::warn!(folder = %folder.display(), "set aside the images of the former data directory");
            }
            make_parts(&path, view.cores())?;
            let marker =
                DriveMarker { node: view.node().0, id: format!("{:016x}", RandomState::new().hash_one(&path)) };
            let target = path.join(MARKER);
            dir::replace_file(&target, &path.join(MARKER_NEW), marker.encode().as_bytes())
                .map_err(system_error(&target, "write it"))?;
            let is_free = |number: &DriveId| kept.iter().all(|drive| drive.number != *number);
            let free = || (1..DRIVES_MAX as u64).map(DriveId).filter(is_free);
            // A drive that was forgotten may come back.
            let unused = free().find(|number| absent.iter().all(|drive| drive.number != *number));
            let number = unused.or_else(|| free().next()).expect("there are few drives");
            tracing::info!(drive = %path.display(), "added a drive");
            kept.push(ListedDrive { number, id: marker.id, path });
        }
        kept.sort_by_key(|drive| drive.number);
        self.set_drives(kept, locks)?;
        for (_, path) in self.view().drives() {
            DeviceQueues::below(path).log(path);
        }
        for drive in self.view().listed().iter().filter(|drive| options.accept.contains(&drive.id)) {
            tracing::warn!("--accept-outdated {}: leave it out of the next start", drive.id);
            generations::advance(self.view(), drive.number).map_err(system_error(&drive.path, "write to it"))?;
        }
        for id in options.forget {
            match view.listed().iter().find(|drive| drive.id == *id) {
                Some(drive) => {
                    tracing::warn!(drive = %drive.path.display(), "forgot a drive: fetching its images from other nodes")
                }
                None => tracing::warn!("--forget-drive {id} has no effect, this node has no such drive: leave it out"),
            }
        }
        Ok(())
    }
}

/// The configured drives, split into known and new ones.
struct DrivePlan {
    kept: Vec<ListedDrive>, // with their current paths
    new: Vec<PathBuf>,
}

fn plan(
    data: &Path,
    node: NodeId,
    view: Option<&DataDirView>,
    options: DriveOptions<'_>,
) -> Result<DrivePlan, DriveError> {
    let listed = view.map_or(&[][..], DataDirView::listed);
    let mut kept = Vec::<ListedDrive>::new();
    let mut new = Vec::new();
    let mut returning = view.map(absent_drives).unwrap_or_default();
    returning.retain(|drive| listed.iter().all(|other| other.number != drive.number));
    let mut seen = vec![data.to_owned()];
    for path in options.paths {
        let path = std::path::absolute(path).map_err(system_error(path, "resolve it"))?;
        let marker = match (DriveMarker::read(&path), listed.iter().find(|drive| drive.path == path)) {
            (Err(error), Some(drive)) if error.is_device_fault() => {
                Some(DriveMarker { node: node.0, id: drive.id.clone() })
            }
            (marker, _) => marker?,
        };
        let id = marker.as_ref().map(|marker| &marker.id);
        let original = kept.iter().find(|drive| Some(&drive.id) == id).map(|drive| &drive.path);
        if let Some(other) = seen.iter().find(|other| overlap(&path, other)).or(original) {
            return Err(DriveError::Twice { path, other: other.clone() });
        }
        seen.push(path.clone());
        if let Some(marker) = marker.as_ref().filter(|marker| marker.node != node.0) {
            return Err(DriveError::OtherNode { path, found: marker.node, node: node.0 });
        }
        match listed.iter().chain(&returning).find(|drive| Some(&drive.id) == id) {
            Some(drive) if options.forget.contains(&drive.id) => return Err(DriveError::StillThere { path }),
            Some(drive) => kept.push(ListedDrive { path, ..drive.clone() }),
            None => new.push((path, marker.is_some())),
        }
    }
    let is_absent =
        |drive: &&ListedDrive| kept.iter().all(|other| other.id != drive.id) && !options.forget.contains(&drive.id);
    if let Some(ListedDrive { id, path, .. }) = listed.iter().find(is_absent).cloned() {
        return Err(if seen.contains(&path) {
            DriveError::Missing { path, id }
        } else {
            DriveError::NotNamed { path, id }
        });
    }
    for ListedDrive { id, path, .. } in
        kept.iter().filter(|drive| !options.rejoins && !options.accept.contains(&drive.id))
    {
        let id = id.clone();
        let path = path.clone();
        match view.and_then(|view| generations::compare(view, &id, &path)) {
            Some(Outdated::Drive) => return Err(DriveError::Outdated { path, id }),
            Some(Outdated::DataDirectory) => return Err(DriveError::DataOutdated { data: data.to_owned(), path, id }),
            None => {}
        }
    }
    let cores = 0..view.map_or(0, DataDirView::cores);
    let mut parts = cores.flat_map(|core| kept.iter().map(move |drive| dir::core_dir_in(&drive.path, CoreId(core))));
    let is_missing =
        |part: &Path| part.metadata().map_or_else(|error| !is_device_fault(&error), |found| !found.is_dir());
    if let Some(part) = parts.find(|part| is_missing(part) && !options.rejoins) {
        return Err(DriveError::PartMissing { part });
    }
    for (path, is_marked) in &new {
        match (first_content(path)?, is_marked) {
            (None, _) => {}
            (Some(_), true) if options.rejoins => {}
            (Some(_), true) => return Err(DriveError::NotListed { path: path.clone(), node: node.0 }),
            (Some(found), false) => return Err(DriveError::Foreign { path: path.clone(), found }),
        }
    }
    Ok(DrivePlan { kept, new: new.into_iter().map(|(path, _)| path).collect() })
}

/// The drives whose chunks some core still misses. They have no paths.
fn absent_drives(view: &DataDirView) -> Vec<ListedDrive> {
    let drives = (0..view.cores()).flat_map(|core| Inventory::read(view, CoreId(core)).absent_drives);
    let drives = drives.filter(|(number, _)| (1..DRIVES_MAX as u64).contains(&number.0));
    drives.map(|(number, id)| ListedDrive { number, id, path: PathBuf::new() }).collect()
}

/// Whether two paths lead to one directory, or one into the other. They need not exist yet.
fn overlap(one: &Path, other: &Path) -> bool {
    let real = |path: &Path| {
        let from = |above: &Path| Some(above.canonicalize().ok()?.join(path.strip_prefix(above).ok()?));
        path.ancestors().find_map(from).unwrap_or_else(|| path.to_owned())
    };
    // A bind mount has another real path.
    let inode = |path: &Path| fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
    let one = real(one);
    let other = real(other);
    one.starts_with(&other) || other.starts_with(&one) || inode(&one).is_some_and(|found| inode(&other) == Some(found))
}

/// Something in the directory that an interrupted `attach` would not leave. The directory need not exist, but its
/// parent must.
fn first_content(path: &Path) -> Result<Option<PathBuf>, DirError> {
    let entries = match (fs::read_dir(path), path.parent()) {
        (Err(error), Some(parent)) if error.kind() == io::ErrorKind::NotFound => {
            return if parent.is_dir() { Ok(None) } else { Err(DirError::ParentMissing { parent: parent.to_owned() }) };
        }
        (entries, _) => entries.map_err(system_error(path, "list it"))?,
    };
    for entry in entries {
        let entry = entry.map_err(system_error(path, "list it"))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_nothing = [dir::LOCK, MARKER, MARKER_NEW, GENERATION, dir::LOST_AND_FOUND].contains(&name.as_str())
            || name.starts_with(dir::SET_ASIDE)
            || name.starts_with(dir::CORE) && !set_aside::has_entries(&entry.path())?;
        if !is_nothing {
            return Ok(Some(name.into()));
        }
    }
    Ok(None)
}

fn make_parts(path: &Path, cores: u16) -> Result<(), DirError> {
    (0..cores).try_for_each(|core| dir::make_part(&dir::core_dir_in(path, CoreId(core))))?;
    dir::sync_dir(path).map_err(system_error(path, "sync it"))
}

/// The marker file of a drive: one `key value` a line.
struct DriveMarker {
    node: u64,
    id: String,
}

impl DriveMarker {
    fn encode(&self) -> String {
        format!("heliograph drive\nformat 1\nnode {}\nid {}\n", self.node, self.id)
    }

    /// `None` if there is none, or a damaged one: then the directory is taken for no drive.
    fn read(drive: &Path) -> Result<Option<DriveMarker>, DirError> {
        let path = drive.join(MARKER);
        let mut bytes = Vec::new();
        match file_reads::open(&path).and_then(|file| file.take(MARKER_BYTES_MAX).read_to_end(&mut bytes)) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
            Err(error) => Err(system_error(&path, "read it")(error)),
            Ok(_) => Ok(DriveMarker::decode(&String::from_utf8_lossy(&bytes))),
        }
    }

    fn decode(text: &str) -> Option<DriveMarker> {
        let (node, id) = text.strip_prefix("heliograph drive\nformat 1\nnode ")?.trim_end().split_once("\nid ")?;
        Some(DriveMarker { node: node.parse().ok()?, id: id.to_owned() })
    }
}

#[cfg(test)]
#[path = "drives_test.rs"]
mod tests;
