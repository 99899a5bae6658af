//! Reads and ends several jobs together.

use proto::ids::InboxSeq;

use super::{AsyncWorker, Job};
use crate::administering::chunk_reader::read_small;
use crate::error::ClientError;

/// Images that are read together. A node allows a key twice as many waiting reads.
pub(crate) const READ_AHEAD: usize = 8;

/// The next bytes of an image; `None` at its end.
pub(crate) type ChunkResult = Result<Option<Vec<u8>>, ClientError>;

impl AsyncWorker {
    /// Reads the images in their order, up to an error, and while `give` returns true.
    pub(crate) async fn read_all(&mut self, jobs: &[&Job], mut give: impl FnMut(ChunkResult) -> bool) {
        for some in jobs.chunks(READ_AHEAD) {
            let images = some.iter().filter(|_| some.len() > 1).map(|job| (job.head.seq, job.head.fingerprint));
            let mut small = read_small(&mut self.client, &self.pool.name, &Vec::from_iter(images)).await;
            for job in some {
                let mut pieces = self.pieces(job).with_whole(small.remove(&job.head.seq));
                loop {
                    let piece = pieces.next().await;
                    let has_failed = piece.is_err();
                    let is_whole = matches!(piece, Ok(None));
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
    pub(crate) async fn end_batch(&mut self, jobs: &[Job], done: Vec<InboxSeq>) -> Result<(), ClientError> {
        self.ask_all(self.session.step(|session, now| session.on_batch_end(now, jobs, done))).await
    }
}
