//! Snapshot files, as logic requests them, on core 0. Writes are carried out in order; reads run independently.

use std::rc::Rc;

use logic::seam::io::{Input, Ticket};
use proto::ids::LogIndex;

use crate::core::{Core, SnapshotChange};
use crate::storage::{fatal, group};

/// `Effect::SnapshotRead`.
pub(crate) fn read(core: &Rc<Core>, ticket: Ticket, (index, offset, length): (LogIndex, u64, u32)) {
    let own = core.clone();
    core.operate("snapshot read", async move {
        let result = group(&own).snapshots.read(index, offset, length).await;
        own.inputs.push(Input::SnapshotRead { ticket, result });
    });
}

/// Carries out the changes, for as long as the core lives.
pub(crate) async fn carry_out(core: Rc<Core>) {
    let files = &group(&core).snapshots;
    loop {
        let done = match group(&core).snapshot_changes.next().await {
            SnapshotChange::Write { ticket, index, offset, bytes } => {
                let result = files.write(index, offset, bytes).await;
                result.map(|result| Some(Input::SnapshotWritten { ticket, result }))
            }
            SnapshotChange::Finish { ticket, index } => {
                let result = files.finish(index).await;
                result.map(|result| Some(Input::SnapshotFinished { ticket, result }))
            }
            SnapshotChange::Remove { index } => files.remove(index).await.map(|()| None),
        };
        match done {
            Ok(Some(input)) => core.inputs.push(input),
            Ok(None) => {}
            Err(error) => return fatal(&core, "write a snapshot", &error),
        }
    }
}

/// Closes open files. No change may follow.
pub(crate) async fn close(core: &Core) {
    let Some(group) = &core.group else { return };
    if let Err(error) = group.snapshots.close_all().await {
        tracing::warn!(%error, "an unfinished snapshot could not be closed");
    }
}
