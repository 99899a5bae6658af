//! A worker that takes batches of images as the cluster has them, to store them elsewhere.

use std::time::Duration;

use futures_lite::future::block_on;
use proto::lease_batches::LEASE_BATCH_IMAGES_MAX;

use crate::error::ClientError;
use crate::working::actions::{Goal, JobActivity};
use crate::working::worker::{Ending, Fault, Job, Worker};

/// Leased images of a pool. Sealed ones stay sealed. The leases are renewed until the batch ends, however long that
/// takes.
#[derive(Debug)]
#[must_use]
pub struct RawBatch<'a> {
    worker: &'a mut Worker,
    jobs: Vec<Job>,
    /// How many of the first jobs the caller has read.
    read: usize,
    /// Why the next one was not read.
    unread: Option<ClientError>,
    rejected: Vec<usize>,
}

impl<'a> RawBatch<'a> {
    /// Up to 128 images and 32 MiB, or one larger image; `None` if none came within `timeout`.
    pub fn take(worker: &'a mut Worker, timeout: Duration) -> Result<Option<RawBatch<'a>>, ClientError> {
        RawBatch::take_up_to(worker, usize::MAX, timeout)
    }

    /// As `take`, with at most `images`.
    pub fn take_up_to(
        worker: &'a mut Worker,
        images: usize,
        timeout: Duration,
    ) -> Result<Option<RawBatch<'a>>, ClientError> {
        let jobs = block_on(
            worker.0.pursue(Goal::Take(Some(images.clamp(1, LEASE_BATCH_IMAGES_MAX as usize) as u32), timeout)),
        )?;
        worker.0.on_activity(JobActivity::Waiting);
        if jobs.is_empty() {
            return Ok(None);
        }
        Ok(Some(RawBatch { worker, jobs, read: 0, unread: None, rejected: Vec::new() }))
    }

    /// Its images.
    pub fn jobs(&self) -> &[Job] {
        &self.jobs
    }

    /// Whether the cluster had to lease its image alone, as after a crash. Then more may be waiting.
    pub fn is_alone(&self) -> bool {
        !self.jobs[0].expiry_costs_no_attempt
    }

    /// The checked bytes of the first jobs, up to one that cannot be read.
    pub fn read(&mut self) -> Vec<Vec<u8>> {
        let mut images = Vec::new();
        let mut bytes = Vec::new();
        block_on(self.worker.0.read_all(&Vec::from_iter(&self.jobs), |piece| {
            match piece {
                Ok(Some(piece)) if bytes.is_empty() => {
                    bytes = piece;
                    bytes.reserve_exact(self.jobs[images.len()].head.fingerprint.length as usize - bytes.len());
                }
                Ok(Some(piece)) => bytes.extend(piece),
                Ok(None) => images.push(std::mem::take(&mut bytes)),
                Err(error) => self.unread = Some(error),
            }
            true
        }));
        self.read = images.len();
        images
    }

    /// The job at this position fails at once, and stays in the pool. The cluster hears the reason, even of a sealed
    /// image.
    pub fn reject(&mut self, at: usize, reason: &str) -> Result<(), ClientError> {
        self.rejected.push(at);
        block_on(self.worker.0.fail_with_summary(&self.jobs[at], Fault::Rejected(reason.to_owned()), reason)).map(drop)
    }

    /// The images that were read are done. One whose bytes the cluster has lost fails an attempt. The others go back.
    pub fn finish(self) -> Result<(), ClientError> {
        self.finish_those(|_| true)
    }

    /// As `finish`, but an image also goes back unless `is_done` holds for its position.
    pub fn finish_those(self, is_done: impl Fn(usize) -> bool) -> Result<(), ClientError> {
        let mut outcome = Ok(());
        if let Some(error) = self.unread {
            let job = &self.jobs[self.read];
            let reason = error.to_string();
            match block_on(self.worker.0.on_unread(job, error)) {
                Ok(Ending::Fault(_)) => tracing::warn!(place = %job.head.seq, reason, "the image stays in the pool"),
                ended => outcome = ended.map(drop),
            }
        }
        let done = (0..self.read).filter(|at| is_done(*at) && !self.rejected.contains(at));
        let done = done.map(|at| self.jobs[at].head.seq).collect();
        block_on(self.worker.0.end_batch(&self.jobs, done)).and(outcome)
    }

    /// Gives all images back. That counts as no attempt.
    pub fn give_back(self) -> Result<(), ClientError> {
        block_on(self.worker.0.end_batch(&self.jobs, Vec::new()))
    }
}
