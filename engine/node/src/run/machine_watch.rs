//! On core 0: looks each second for what would keep the node from storing, or from starting again.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use disk::error::is_no_descriptor;
use disk::{DataDirView, machine};
use logic::seam::io::{Input, MachineFaults};
use proto::condition::FAULTS_MAX;

use crate::core::Core;
use crate::limits::SPACE_INTERVAL_US;
use crate::storage::group;

/// Tells logic of every change, for the status. `key` is the node's key file.
pub(super) async fn watch(core: Rc<Core>, key: Option<PathBuf>) {
    let mut told = MachineFaults::default();
    // The node makes these some time after its first start, and never removes them.
    let mut lasting = BTreeSet::new();
    let small = [core.dir.marker_path(), core.dir.identity_path(), core.dir.vote_path()];
    let small: Vec<PathBuf> = small.into_iter().chain(key).collect();
    loop {
        let due_us = core.clock.now().mono_us + SPACE_INTERVAL_US;
        core.ticked.until(|| (core.clock.now().mono_us >= due_us).then_some(())).await;
        let paths: Vec<PathBuf> = changing(&core).into_iter().chain(small.clone()).collect();
        let dir = core.dir.clone();
        let (mut absent, shortages) = executor::blocking(move || (absent_of(paths), shortages_of(&dir))).await;
        lasting.extend(small.iter().filter(|path| !absent.contains(*path)).cloned());
        // The node itself may have removed some meanwhile.
        let needed = changing(&core);
        absent.retain(|path| needed.contains(path) || lasting.contains(path));
        let missing_files = absent.iter().take(FAULTS_MAX).map(|path| path.display().to_string()).collect();
        let faults = MachineFaults { shortages, missing_files };
        if let Some(path) = faults.missing_files.iter().find(|path| !told.missing_files.contains(path)) {
            tracing::error!(
                "{path}: was deleted, and the next start needs it: see `helio status` before you stop this node"
            );
        }
        if faults != told {
            told = faults.clone();
            core.inputs.push(Input::MachineFaults(faults));
        }
    }
}

/// The files of the log and the snapshots.
fn changing(core: &Core) -> BTreeSet<PathBuf> {
    let files = group(core);
    files.log.paths().into_iter().chain(files.snapshot_paths.borrow().iter().cloned()).collect()
}

/// Blocking.
fn absent_of(paths: Vec<PathBuf>) -> BTreeSet<PathBuf> {
    paths.into_iter().filter(|path| matches!(path.try_exists(), Ok(false))).collect()
}

/// Blocking. Further drives are left out: one that hangs would hold up the log.
fn shortages_of(dir: &DataDirView) -> Vec<String> {
    let mut shortages = Vec::new();
    if machine::lacks_inodes(dir.path()).unwrap_or(false) {
        shortages.push(format!("inodes on the filesystem of {}", dir.path().display()));
    }
    if File::open(Path::new("/")).is_err_and(|error| is_no_descriptor(&error)) {
        shortages.push("file descriptors".to_owned());
    }
    shortages
}
