//! Advances each drive's generation counter while the drive is written, so that a copy of it is soon detectably
//! outdated.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use disk::{DataDir, generations};
use logic::io::events::DriveId;

use crate::core::write_watchdog::WriteWatchdog;
use crate::error::NodeError;

const INTERVAL: Duration = Duration::from_secs(1);
/// Longest time that a hung drive may delay the node's shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// One thread for each drive, since a drive may hang. Dropping this advances the generations a last time.
pub(super) struct GenerationThreads {
    running: Vec<Sender<()>>,
    ended: Receiver<()>,
}

impl GenerationThreads {
    pub(super) fn start(dir: &Arc<DataDir>, writes: &WriteWatchdog) -> Result<GenerationThreads, NodeError> {
        let (alive, ended) = mpsc::channel();
        let mut generations = GenerationThreads { running: Vec::new(), ended };
        let spawned = dir.view().drives().try_for_each(|(drive, _)| {
            let (running, stop) = mpsc::channel();
            generations.running.push(running);
            let dir = dir.clone();
            let writes = writes.clone();
            let alive = alive.clone();
            let run = move || {
                keep_advancing(dir, drive, &writes, &stop);
                drop(alive);
            };
            thread::Builder::new().name("generations".to_owned()).spawn(run).map(drop)
        });
        drop(alive);
        let text = |error| format!("cannot start a thread: {error}; raise the limit of processes");
        spawned.map(|()| generations).map_err(|error| NodeError::Machine { text: text(error) })
    }
}

impl Drop for GenerationThreads {
    fn drop(&mut self) {
        self.running.clear();
        _ = self.ended.recv_timeout(STOP_TIMEOUT);
    }
}

#[allow(clippy::needless_pass_by_value, reason = "the directory is unlocked before the thread reports its end")]
fn keep_advancing(dir: Arc<DataDir>, drive: DriveId, writes: &WriteWatchdog, stop: &Receiver<()>) {
    // The first advance covers the last writes of a previous process that was killed.
    let mut advanced: Option<Instant> = None;
    let mut is_last = false;
    loop {
        let silent = writes.silent_for(drive);
        if advanced.is_none_or(|at| silent < at.elapsed()) && !writes.is_retired(drive) {
            advanced = Some(Instant::now());
            // Errors are ignored: the cores detect a faulty drive.
            _ = generations::advance(dir.view(), drive);
        }
        if is_last {
            return;
        }
        is_last = stop.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout);
    }
}
