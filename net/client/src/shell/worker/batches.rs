//! Leases, reads and ends several jobs together.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::checksum::crc64;
use proto::ids::InboxSeq;
use proto::limits::CHUNK_BYTES_MAX;
use proto::pools::{Back, InboxAction};

use super::{AsyncWorker, Job, span_of};
use crate::error::ClientError;
use crate::request::Question;

/// Images that are asked for together. A node lets a key wait for twice as many.
pub const READ_AHEAD: usize = 8;

impl AsyncWorker {
    /// Up to `count` jobs; one at a time from a cluster that is not upgraded. Their leases are renewed until `end_batch`.
    pub(in crate::shell) async fn take_batch(
        &mut self,
        count: u32,
        timeout: Duration,
    ) -> Result<Vec<Job>, ClientError> {
        self.take_after(InboxSeq(0), count, timeout).await
    }

    /// The bytes of those jobs that are one piece and came intact. `pieces` reads the others, and tells what is wrong with them.
    pub(in crate::shell) async fn read_ahead(&mut self, jobs: &[Job]) -> BTreeMap<InboxSeq, Vec<u8>> {
        let is_small = |job: &&Job| jobs.len() > 1 && job.head.fingerprint.length <= CHUNK_BYTES_MAX as u64;
        let questions = jobs.iter().filter(is_small).map(|job| Question::Peek(self.pool.name.clone(), job.head.seq, 0));
        let bodies = self.client.ask_for_pieces(questions.collect()).await;
        let is_right = |(job, body): &(&Job, Vec<u8>)| {
            body.len() as u64 == job.head.fingerprint.length && crc64(body) == job.head.fingerprint.checksum
        };
        jobs.iter().filter(is_small).zip(bodies).filter(is_right).map(|(job, body)| (job.head.seq, body)).collect()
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
