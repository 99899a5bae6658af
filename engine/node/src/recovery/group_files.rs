//! Reads the files of the consensus group, for a start and for the forecast of a start.

// A start loads a row for each stored image. A node reads most of its chunk files only after it has joined the others
// again. On hard disks that costs seeks for each file of the fullest drive, so several small drives start sooner than
// one large one. `bench backlog --starts` measures a start.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use disk::error::is_device_fault;
use disk::log_files::LogOpenError;
use disk::small_files::{self, VoteSector};
use disk::{DataDir, DataDirView, FileRepair, LogFiles, SnapshotMaps};

use logic::group::consensus::RecoveryPlan;
use logic::group::forecast::forecast;
use logic::group::membership::identity::NodeIdentity;
use logic::io::start::GroupOnDisk;

use crate::error::{Advice, NodeError};

/// The remedy when the device fails to read a file that the node cannot start without.
const DEVICE_FAILS: &str = "the file may be intact, and was not changed. Check the disk (`dmesg`), then start the node again. If the \
    disk is lost, start the node on a new one with --rejoin; without other nodes, `helio salvage` saves the images that can be read";

/// What core 0 reads in addition to its chunk files.
pub(crate) struct GroupRecoveryFiles {
    pub(crate) log: LogFiles,
    pub(crate) snapshots: SnapshotMaps,
    identity: Option<Vec<u8>>,
    vote: Option<[VoteSector; 2]>,
}

impl GroupRecoveryFiles {
    /// Reads the files, and makes durable what it read. Blocking.
    pub(crate) fn open(dir: &DataDir) -> Result<GroupRecoveryFiles, NodeError> {
        GroupRecoveryFiles::read(dir.view(), LogFiles::open(dir), SnapshotMaps::open(dir))
    }

    /// Like `open`, but changes nothing. Blocking.
    pub(crate) fn inspect(dir: &DataDirView) -> Result<GroupRecoveryFiles, NodeError> {
        GroupRecoveryFiles::read(dir, LogFiles::inspect(dir), SnapshotMaps::inspect(dir))
    }

    /// Like `inspect`, while the node runs. See `LogFiles::capture`.
    pub(crate) fn capture(dir: &DataDirView, settle: Duration) -> Result<GroupRecoveryFiles, NodeError> {
        // Snapshots first, so that the log, which is read later, reaches up to them.
        let snapshots = SnapshotMaps::inspect(dir);
        GroupRecoveryFiles::read(dir, LogFiles::capture(dir, settle), snapshots)
    }

    fn read(
        dir: &DataDirView,
        log: Result<LogFiles, LogOpenError>,
        snapshots: io::Result<SnapshotMaps>,
    ) -> Result<GroupRecoveryFiles, NodeError> {
        let log = log.map_err(|error| {
            if is_device_fault(&error.error) { device_fault(&error) } else { NodeError::data(error.to_string()) }
        })?;
        let snapshots = snapshots.map_err(|error| {
            NodeError::data(format!(
                "{}: cannot read the snapshots: {error}; correct its permissions, or whatever else prevents reading. \
                 Nothing was changed",
                dir.snapshots_dir().display()
            ))
        })?;
        let path = dir.identity_path();
        let identity = small_files::read_identity(dir).map_err(read_error(path.clone()))?;
        if let Some(bytes) = &identity {
            check_identity(dir, &path, bytes)?;
        }
        let vote = small_files::read_vote(dir).map_err(read_error(dir.vote_path()))?;
        let found = GroupRecoveryFiles { log, snapshots, identity, vote };
        // A log repair would cut off the log that continues the snapshot.
        if let Some(index) = found.snapshots.unreadable()
            && matches!(
                forecast(dir.node(), dir.cores(), &found.start()).map(|(judged, _)| judged.plan),
                Ok(RecoveryPlan::RepairFromPeers(..)) | Err(_)
            )
        {
            let path = dir.snapshot_path(index);
            return Err(device_fault(format!("{}: the disk fails to read it", path.display())));
        }
        Ok(found)
    }

    /// The files, as logic receives them.
    pub(crate) fn start(&self) -> GroupOnDisk<'_> {
        GroupOnDisk {
            identity: self.identity.clone(),
            vote: self.vote.clone(),
            segments: self.log.segments(),
            rounds: self.log.rounds(),
            snapshots: self.snapshots.contents(),
            pages: &self.snapshots.pages,
        }
    }

    /// The repairs that are needed.
    pub(crate) fn repairs(&self) -> &[FileRepair] {
        self.log.repairs()
    }
}

fn read_error(path: PathBuf) -> impl FnOnce(io::Error) -> NodeError {
    move |error| {
        let problem = format!("{}: cannot be read: {error}", path.display());
        if is_device_fault(&error) {
            device_fault(problem)
        } else {
            NodeError::data(format!("{problem}; correct its permissions, or restore it as it was"))
        }
    }
}

fn device_fault(problem: impl fmt::Display) -> NodeError {
    NodeError::Data { advice: Advice::Rescue, text: format!("{problem}; {DEVICE_FAILS}") }
}

/// Checks the identity against the directory's marker file. The marker is text without a checksum, so the identity is
/// more reliable.
fn check_identity(dir: &DataDirView, path: &Path, bytes: &[u8]) -> Result<(), NodeError> {
    let identity = NodeIdentity::decode(bytes).map_err(|error| NodeError::Recovery {
        advice: Advice::Rejoin,
        text: format!(
            "{}: {error}; restore this file as it was. If that is impossible, start the node with --rejoin to add it \
             to the cluster again. The other nodes continue without it as long as a majority runs",
            path.display()
        ),
    })?;
    // The identity has fewer cores if `growth` was interrupted.
    if identity.node == dir.node() && identity.cores <= dir.cores() {
        return Ok(());
    }
    Err(NodeError::recovery(format!(
        "{}: belongs to node {} with {} cores, but the marker file of the directory names node {} with {}: restore \
         the wrong one of the two",
        path.display(),
        identity.node.0,
        identity.cores,
        dir.node().0,
        dir.cores()
    )))
}
