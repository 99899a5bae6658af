//! Reads a job's image, and decrypts it if it is sealed.

use std::io::{self, Cursor, Read, Write};
use std::path::PathBuf;

use futures_lite::future::block_on;
use heliograph_macros::blocking;
use proto::client::ImageHead;
use seal::OpenError;

use super::{AsyncWorker, Ending, Job, Worker};
use crate::error::ClientError;
use crate::receiving::inbox::opened_head;
use crate::receiving::store::load_keys;
use crate::working::actions::JobActivity;

impl Worker {
    /// Writes the image to `out`, and flushes that; a sealed one is opened with `SealOptions::own`. Returns `None` if
    /// it is whole. Otherwise the job has ended, also with an error, and what was written is worthless.
    pub fn read(&mut self, job: &mut Job, out: impl Write) -> Result<Option<Ending>, ClientError> {
        let worker = &mut self.0;
        worker.begin_reading(job)?;
        let own = worker.options.seals.own.clone();
        let mut pieces = worker.pieces(job);
        let copied = copy(job.stored_head(), own, &mut || block_on(pieces.next()), out);
        block_on(worker.end_reading(job, copied))
    }
}

#[blocking(Worker)]
impl AsyncWorker {
    /// As [`Worker::read`], but the image replaces `out`. Most images are one piece, which is then not copied.
    pub async fn read_to_memory(&mut self, job: &mut Job, out: &mut Vec<u8>) -> Result<Option<Ending>, ClientError> {
        self.begin_reading(job)?;
        let copied = self.fetch(job, out).await;
        self.end_reading(job, copied).await
    }

    async fn fetch(&mut self, job: &Job, out: &mut Vec<u8>) -> InnerHead {
        let mut pieces = self.pieces(job);
        *out = pieces.next().await?.unwrap_or_default();
        while let Some(piece) = pieces.next().await? {
            out.extend(piece);
        }
        if !out.starts_with(seal::MAGIC) {
            return Ok(None);
        }
        let head = job.stored_head().clone();
        let own = self.options.seals.own.clone();
        let mut sealed = Some(std::mem::take(out));
        let open = move || {
            let mut plaintext = Vec::new();
            (copy(&head, own, &mut || Ok(sealed.take()), &mut plaintext), plaintext)
        };
        let (copied, plaintext) = self.runtime.offload(true, open).await;
        *out = plaintext;
        copied
    }

    /// If the reading is cancelled, the job stays unread.
    fn begin_reading(&self, job: &mut Job) -> Result<(), ClientError> {
        self.check_own(job)?;
        self.on_activity(JobActivity::Waiting);
        job.read_failure = Some(Ending::Superseded);
        Ok(())
    }

    async fn end_reading(&mut self, job: &mut Job, copied: InnerHead) -> Result<Option<Ending>, ClientError> {
        self.on_activity(JobActivity::Working);
        job.read_failure = match copied {
            Ok(None) => None,
            Ok(Some(opened)) => {
                let outer = std::mem::replace(&mut job.head, opened);
                job.outer.get_or_insert_with(|| Box::new(outer));
                None
            }
            Err(error) => Some(self.on_unread(job, error).await?),
        };
        Ok(job.read_failure.clone())
    }
}

impl Job {
    fn stored_head(&self) -> &ImageHead {
        self.outer.as_deref().unwrap_or(&self.head)
    }
}

/// The head inside the image, if it was sealed.
type InnerHead = Result<Option<ImageHead>, ClientError>;
type NextPiece<'a> = &'a mut dyn FnMut() -> Result<Option<Vec<u8>>, ClientError>;

/// `own` is the file with the private keys.
fn copy(head: &ImageHead, own: Option<PathBuf>, next: NextPiece<'_>, mut out: impl Write) -> InnerHead {
    let unwritten = |error| ClientError::File { path: head.name.as_str().into(), error };
    let first = next()?.unwrap_or_default();
    let is_sealed = first.starts_with(seal::MAGIC);
    let keys = match &own {
        Some(path) if is_sealed => load_keys(path)?,
        _ => None,
    };
    let unopened = |error| ClientError::Unopened { seq: head.seq, sender: head.sender.clone(), own, error };
    let Some(keys) = keys else {
        // Without keys, a file that was encrypted by hand is a file like any other.
        if is_sealed && head.name == seal::OUTER_NAME {
            return Err(unopened(None));
        }
        let mut piece = Some(first);
        while let Some(bytes) = piece {
            out.write_all(&bytes).map_err(unwritten)?;
            piece = next()?;
        }
        return out.flush().map(|()| None).map_err(unwritten);
    };
    let mut sealed = ChunkStream { next, piece: Cursor::new(first), error: None };
    let opened = seal::open_with(&keys, &mut sealed, &mut out);
    match (sealed.error, opened) {
        (Some(error), _) => Err(error),
        (None, Err(OpenError::Io(error))) => Err(unwritten(error)),
        (None, Err(error)) => Err(unopened(Some(error))),
        (None, Ok(inside)) => {
            out.flush().map_err(unwritten)?;
            Ok(Some(opened_head(head.clone(), inside)))
        }
    }
}

/// The pieces as one stream. It keeps the cluster's error, which `io::Error` would blur.
struct ChunkStream<'a> {
    next: NextPiece<'a>,
    piece: Cursor<Vec<u8>>,
    error: Option<ClientError>,
}

impl Read for ChunkStream<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 {
            match (self.next)() {
                Ok(piece) => self.piece = Cursor::new(piece.unwrap_or_default()),
                Err(error) => return Err(io::Error::other(self.error.insert(error).to_string())),
            }
        }
        self.piece.read(buffer)
    }
}
