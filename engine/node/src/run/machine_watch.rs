//! On core 0: checks each second for faults of the machine that would keep the node from storing, or from starting
//! again. It also records when a copied directory has become the original.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use disk::error::is_no_descriptor;
use disk::last_start;
use logic::io::events::{DriveId, Input, MachineFaults};
use proto::condition::FAULTS_MAX;

use crate::core::Core;
use crate::core::read_faults::ReadFaults;
use crate::limits::SPACE_INTERVAL;

/// Reports each change of the faults to logic, for the status. `key` is the node's key file.
pub(super) async fn watch(core: Rc<Core>, key: Option<PathBuf>) {
    let mut reported = MachineFaults::default();
    // The small files seen so far. The node creates them some time after its first start, and never removes them.
    let mut lasting = BTreeSet::new();
    let small = [core.dir.marker_path(), core.dir.identity_path(), core.dir.vote_path()];
    let small: Vec<PathBuf> = small.into_iter().chain(key).collect();
    let mut is_original = false;
    loop {
        core.sleep_by_ticks(SPACE_INTERVAL).await;
        let own = log_and_snapshot_paths(&core);
        let paths: Vec<PathBuf> = own.iter().chain(&small).cloned().collect();
        if !is_original && core.membership.view().has_leader && !core.membership.view().is_unsettled {
            let dir = core.dir.clone();
            executor::blocking(move || last_start::record_original(&dir)).await;
            is_original = true;
        }
        let faults = core.read_faults.clone();
        let (mut absent, lacks_descriptors) = executor::blocking(move || {
            check_permissions(&faults, &own);
            (missing_paths(paths), lacks_descriptors())
        })
        .await;
        let name = |drive: &DriveId| format!("inodes on the filesystem of {}", core.dir.drive_path(*drive).display());
        let mut shortages: Vec<String> = core.chunks.drives_without_inodes().iter().map(name).collect();
        shortages.truncate(FAULTS_MAX - 1);
        if lacks_descriptors {
            shortages.push("file descriptors".to_owned());
        }
        lasting.extend(small.iter().filter(|path| !absent.contains(*path)).cloned());
        // The node itself may have removed some meanwhile.
        let needed = log_and_snapshot_paths(&core);
        absent.retain(|path| needed.contains(path) || lasting.contains(path));
        let missing_files = absent.iter().take(FAULTS_MAX).map(|path| path.display().to_string()).collect();
        let faults = MachineFaults { shortages, missing_files, failed_reads: core.read_faults.describe(&core.dir) };
        if let Some(path) = faults.missing_files.iter().find(|path| !reported.missing_files.contains(path)) {
            tracing::error!(
                "{path}: was deleted, and the next start needs it: see `helio status` before you stop this node"
            );
        }
        if faults != reported {
            reported = faults.clone();
            core.inputs.push(Input::MachineFaults(faults));
        }
    }
}

/// The files of the log and the snapshots.
fn log_and_snapshot_paths(core: &Core) -> BTreeSet<PathBuf> {
    let files = core.group_files();
    files.log.paths().into_iter().chain(files.snapshot_paths.borrow().iter().cloned()).collect()
}

/// Records which log and snapshot files (`own`) the node may not read, and clears the fault of each file that is
/// accessible again. Blocking.
fn check_permissions(faults: &ReadFaults, own: &BTreeSet<PathBuf>) {
    // Chunk files are reused, so they must be writable, too.
    let is_refused = |path: &PathBuf| disk::file_reads::is_refused(path, !own.contains(path));
    let permitted: Vec<PathBuf> = faults.forbidden().into_iter().filter(|path| !is_refused(path)).collect();
    faults.forget_forbidden(&permitted);
    for path in own.iter().filter(|path| is_refused(path)) {
        faults.note_forbidden(DriveId(0), path.clone());
    }
}

/// Blocking.
fn missing_paths(paths: Vec<PathBuf>) -> BTreeSet<PathBuf> {
    paths.into_iter().filter(|path| matches!(path.try_exists(), Ok(false))).collect()
}

/// Blocking.
fn lacks_descriptors() -> bool {
    File::open(Path::new("/")).is_err_and(|error| is_no_descriptor(&error))
}
