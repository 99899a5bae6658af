//! Changes of snapshot files, as logic requests them, on core 0. They are carried out in order.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::rc::Rc;

use disk::DataDirView;
use logic::io::events::Input;

use crate::core::{Core, SnapshotChange};
use crate::storage::fatal;

/// Carries out the changes, for as long as the core lives.
pub(crate) async fn apply_changes(core: Rc<Core>) {
    let files = &core.group_files().snapshots;
    let paths = &core.group_files().snapshot_paths;
    loop {
        let done = match core.group_files().snapshot_changes.next().await {
            SnapshotChange::Write { ticket, file, offset, bytes } => {
                let result = files.write(file, offset, bytes).await;
                result.map(|result| Some(Input::SnapshotWritten { ticket, result }))
            }
            SnapshotChange::Finish { ticket, file } => {
                let result = files.finish(file).await;
                if matches!(result, Ok(Ok(()))) {
                    paths.borrow_mut().insert(core.dir.snapshot_file_path(file));
                }
                result.map(|result| Some(Input::SnapshotFinished { ticket, result }))
            }
            SnapshotChange::Ballast { bytes } => {
                files.keep_ballast(bytes).await;
                Ok(None)
            }
            SnapshotChange::Remove { file } => {
                paths.borrow_mut().remove(&core.dir.snapshot_file_path(file));
                files.remove(file).await.map(|()| None)
            }
        };
        match done {
            Ok(Some(input)) => core.inputs.push(input),
            Ok(None) => {}
            Err(error) => return fatal(&core, "write a snapshot", &error),
        }
    }
}

/// The finished files that a start finds. Blocking.
pub(crate) fn paths_in(dir: &DataDirView) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(dir.snapshots_dir()).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.extension().is_some_and(|kind| kind == "snap" || kind == "pages")).collect()
}

/// Closes open files. No change may follow.
pub(crate) async fn close(core: &Core) {
    let Some(group) = &core.group else { return };
    if let Err(error) = group.snapshots.close_all().await {
        tracing::warn!(%error, "an unfinished snapshot could not be closed");
    }
}
