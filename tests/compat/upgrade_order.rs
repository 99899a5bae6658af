//! The part of the load that passes an ordered pool: released cameras and workers, whose results must keep each camera's order.

use std::fs;
use std::process::Stdio;
use std::sync::atomic::Ordering;

use cluster::ledger::bytes_of;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{NodeProcess, Problem, ensure};

use crate::{BATCH_IMAGES, BATCHES_MAX, LENGTHS, Released};

/// Each is a key of the pool.
pub const CAMERAS: [&str; 2] = ["left", "right"];
/// The inbox of the results.
const TRACKED: &str = "tracked";

fn frame(number: u64) -> Vec<u8> {
    bytes_of(number, LENGTHS[number as usize % LENGTHS.len()]).to_vec()
}

impl Released {
    /// Starts more jobs than there are keys, so a pool without order would finish a small frame before the large one ahead of it.
    pub(crate) fn start_workers(&self) -> Result<[NodeProcess; 2], Problem> {
        self.ask(&["register", "track", "--pool", "--order-by", "origin", "--when-failed", "stop-key"])?;
        self.ask(&["register", TRACKED])?;
        let arguments = ["work", "track", "--follow", "--jobs", "2", "--result-to", TRACKED, "--", "cat"];
        let mut command = self.command_of(&self.release.program, &arguments);
        // It prints a line for each job.
        command.stderr(Stdio::null());
        Ok([(); 2].map(|()| NodeProcess::spawn(&mut command).unwrap()))
    }

    /// Sends batches until the end, each when the workers have finished the one before. Returns the number of frames.
    pub(crate) fn film(&self, camera: &str) -> Result<u64, Problem> {
        let folder = self.folder.join(format!("from-{camera}"));
        // A job at a killed node may wait for its lease to expire, and then for its retry.
        let timeout = LONG_TIMEOUT.as_secs().to_string();
        let mut frames = 0;
        while frames < BATCHES_MAX * BATCH_IMAGES && !self.is_ending.load(Ordering::Relaxed) {
            fs::create_dir(&folder).unwrap();
            for number in frames..frames + BATCH_IMAGES {
                fs::write(folder.join(format!("{camera}-{number:06}")), frame(number)).unwrap();
            }
            let path = folder.to_str().unwrap();
            self.ask(&["send", path, "--from", camera, "--to", "track", "--wait", "received", "--timeout", &timeout])?;
            fs::remove_dir_all(&folder).unwrap();
            frames += BATCH_IMAGES;
            self.tracked_batches.fetch_add(1, Ordering::Relaxed);
        }
        Ok(frames)
    }

    /// Each frame has exactly one result, in its camera's order. `frames` has the number that each camera sent.
    pub(crate) fn check_tracked(&self, frames: &[u64]) -> Result<(), Problem> {
        let results = self.receive_rest(TRACKED)?;
        for (camera, &sent) in CAMERAS.into_iter().zip(frames) {
            let own = Vec::from_iter(results.iter().filter(|result| result.name.starts_with(camera)));
            for (number, result) in (0..).zip(&own) {
                let name = format!("{camera}-{number:06}");
                ensure(result.name == name, || format!("{} came in the place of {name}", result.name))?;
                ensure(result.bytes == frame(number), || format!("the result of {name} has other bytes"))?;
            }
            ensure(own.len() as u64 == sent, || format!("{sent} frames of {camera} have {} results", own.len()))?;
        }
        println!("{} frames in order", results.len());
        Ok(())
    }
}
