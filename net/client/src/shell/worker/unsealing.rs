//! Gives a worker the picture in its image, sealed or not.

use std::io::{self, Cursor, Read, Write};

use seal::OpenError;

use super::{Ending, Job, Worker};
use crate::error::ClientError;
use crate::shell::inbox::opened_head;
use crate::shell::reading::Pieces;
use crate::shell::store::load_keys;

/// Appends a piece that needs no opening.
type Add<W> = fn(&mut W, Vec<u8>) -> io::Result<()>;

impl Worker {
    /// Writes the picture to `out`, and flushes that; a sealed one is opened with `SealOptions::own`. Returns `None` if it is whole.
    /// Otherwise the job has ended, also with an error, and what was written is worthless.
    pub fn read(&mut self, job: &mut Job, out: impl Write) -> Result<Option<Ending>, ClientError> {
        self.read_with(job, out, |out, piece| out.write_all(&piece))
    }

    /// As `read`. Most images are one piece, which is then not copied.
    pub(super) fn read_to_memory(&mut self, job: &mut Job, out: &mut Vec<u8>) -> Result<Option<Ending>, ClientError> {
        self.read_with(job, out, |out, piece| {
            if out.is_empty() {
                **out = piece
            } else {
                out.extend(piece)
            }
            Ok(())
        })
    }

    fn read_with<W: Write>(&mut self, job: &mut Job, out: W, add: Add<W>) -> Result<Option<Ending>, ClientError> {
        self.check_own(job)?;
        self.renewing.set_waiting(true);
        let ending = self.copy(job, out, add).map(|()| None).or_else(|error| self.on_unread(job, error).map(Some));
        self.renewing.set_waiting(false);
        job.unread = ending.as_ref().map_or(Some(Ending::Superseded), Clone::clone);
        ending
    }

    fn copy<W: Write>(&mut self, job: &mut Job, mut out: W, add: Add<W>) -> Result<(), ClientError> {
        let (own, head) = (self.options.seals.own.clone(), job.head.clone());
        let unwritten = |error| ClientError::File { path: head.name.as_str().into(), error };
        let mut pieces = self.pieces(job);
        let first = pieces.next()?.unwrap_or_default();
        let is_sealed = first.starts_with(seal::MAGIC);
        let keys = own.as_deref().filter(|_| is_sealed).map(load_keys).transpose()?.flatten();
        let unopened = |error| ClientError::Unopened { seq: head.seq, sender: head.sender.clone(), own, error };
        let Some(keys) = keys else {
            // Without keys, a file that was encrypted by hand is a file like any other.
            if is_sealed && head.name == seal::OUTER_NAME {
                return Err(unopened(None));
            }
            let mut piece = Some(first);
            while let Some(bytes) = piece {
                add(&mut out, bytes).map_err(unwritten)?;
                piece = pieces.next()?;
            }
            return out.flush().map_err(unwritten);
        };
        let mut sealed = Stream { pieces, piece: Cursor::new(first), error: None };
        let opened = seal::open_with(&keys, &mut sealed, &mut out);
        match (sealed.error, opened) {
            (Some(error), _) => Err(error),
            (None, Err(OpenError::Io(error))) => Err(unwritten(error)),
            (None, Err(error)) => Err(unopened(Some(error))),
            (None, Ok(inside)) => {
                out.flush().map_err(unwritten)?;
                job.head = opened_head(head, inside);
                job.was_sealed = true;
                Ok(())
            }
        }
    }
}

/// The pieces as one stream. It keeps the cluster's error, which `io::Error` would blur.
struct Stream<'a> {
    pieces: Pieces<'a>,
    piece: Cursor<Vec<u8>>,
    error: Option<ClientError>,
}

impl Read for Stream<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 {
            match self.pieces.next() {
                Ok(piece) => self.piece = Cursor::new(piece.unwrap_or_default()),
                Err(error) => return Err(io::Error::other(self.error.insert(error).to_string())),
            }
        }
        self.piece.read(buffer)
    }
}
