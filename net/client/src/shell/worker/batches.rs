//! Leases, reads and ends several jobs together.

use std::time::Duration;

use proto::ids::InboxSeq;
use proto::pools::{Back, InboxAction};

use super::AsyncWorker;
use super::job::{Job, span_of};
use crate::error::ClientError;
use crate::shell::administration::reading::read_small;

/// Images that are asked for together. A node lets a key wait for twice as many.
pub const READ_AHEAD: usize = 8;

/// The next bytes of an image; `None` at its end.
pub type Piece = Result<Option<Vec<u8>>, ClientError>;

impl AsyncWorker {
    /// Up to `count` jobs; one at a time from a cluster that is not upgraded. Their leases are renewed until `end_batch`.
    pub(in crate::shell) async fn take_batch(
        &mut self,
        count: u32,
        timeout: Duration,
    ) -> Result<Vec<Job>, ClientError> {
        self.take_after(InboxSeq(0), if count > 1 { count } else { 0 }, timeout).await
    }

    /// The batch waits for something that is no fault of its images.
    pub(in crate::shell) fn stop_attempt_time(&self) {
        self.renewing.set_waiting(true);
    }

    /// Reads the images in their order, up to an error, and while `give` returns true.
    pub(in crate::shell) async fn read_all(&mut self, jobs: &[&Job], mut give: impl FnMut(Piece) -> bool) {
        for some in jobs.chunks(READ_AHEAD) {
            let images = some.iter().filter(|_| some.len() > 1).map(|job| (job.head.seq, job.head.fingerprint));
            let mut small = read_small(&mut self.client, &self.pool.name, &Vec::from_iter(images)).await;
            for job in some {
                let mut pieces = self.pieces(job).with_whole(small.remove(&job.head.seq));
                loop {
                    let piece = pieces.next().await;
                    let (has_failed, is_whole) = (piece.is_err(), matches!(piece, Ok(None)));
                    if !give(piece) || has_failed {
                        return;
                    }
                    if is_whole {
                        break;
                    }
                }
            }
        }
    }

    /// Finishes the images at these places, and gives back untouched whatever else the jobs still hold.
    pub(in crate::shell) async fn end_batch(&mut self, jobs: &[Job], done: Vec<InboxSeq>) -> Result<(), ClientError> {
        let is_all = done.len() == jobs.len();
        if !done.is_empty() {
            self.standing.on_finished();
            self.end(&InboxAction::Done { places: done }).await?;
        }
        self.renewing.release();
        if !is_all {
            let rest = InboxAction::GiveBack { lease: jobs[0].lease, how: Back::Untouched, reason: String::new() };
            self.change(&rest, span_of(jobs)).await?;
        }
        Ok(())
    }
}
