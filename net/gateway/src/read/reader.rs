//! Fetches the bytes of one image from the cluster, piece by piece, as fast as the client takes them.
//!
//! Pieces are asked for by name and place, and a name may get another inbox meanwhile. So a whole image ends only if its checksum is right,
//! and each piece of a range is followed by a look at the inbox.

use axum::body::Bytes;
use axum::http::StatusCode;
use client::Client;
use futures_lite::{Stream, stream};
use proto::checksum::{CRC64_EMPTY, crc64, crc64_combine};
use proto::ids::InboxSeq;
use proto::inboxes::WaitingImage;
use proto::limits::CHUNK_BYTES_MAX;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::kinds;
use crate::limits::PATIENCE;
use crate::problem::Problem;
use crate::spool::InMemory;
use crate::viewer::Viewer;

/// Chunks that this process fetches at the same time. No permit is held while a client is waited for.
const FETCHES_MAX: usize = 32;
/// While the memory for images is used up, a reader keeps only so much of a chunk, and fetches it again for the rest.
const SCARCE_BYTES: usize = 32 << 10;

static FETCHES: Semaphore = Semaphore::const_new(FETCHES_MAX);

/// Reads a range of one image.
pub struct Reader {
    viewer: Viewer, // has found the image
    image: WaitingImage,
    at: u64, // the first byte that was not returned yet
    end: u64,
    checksum: Option<u64>, // of the bytes up to `at`, if the range is the whole image
}

/// The image was received or lost while it was read.
#[derive(Debug, thiserror::Error)]
#[error("the image cannot be read any more")]
pub struct StreamEnd;

impl Reader {
    /// Of the bytes from `start` to `end`.
    pub fn new(viewer: Viewer, image: WaitingImage, (start, end): (u64, u64)) -> Reader {
        let checksum = (end - start == image.fingerprint.length).then_some(CRC64_EMPTY);
        Reader { viewer, image, at: start, end, checksum }
    }

    /// The media type of the image, if it is a picture, and the bytes. The first of them are fetched already.
    pub async fn begin(
        mut self,
    ) -> Result<(Option<&'static str>, impl Stream<Item = Result<Bytes, StreamEnd>>), Problem> {
        let mut chunk = self.fetch(0).await?;
        let kind = kinds::picture(&chunk);
        if self.at >= CHUNK_BYTES_MAX as u64 {
            drop(chunk);
            chunk = self.fetch(self.at).await?;
        }
        let first = self.take(chunk)?;
        let pieces = stream::try_unfold((self, Some(first)), |(mut reader, first)| async move {
            let piece = match first {
                Some(first) => Ok(first),
                None if reader.at == reader.end => return Ok(None),
                None => reader.fetch(reader.at).await.and_then(|chunk| reader.take(chunk)),
            };
            // After an error the connection breaks, so the other end knows that bytes are missing.
            piece.map(|piece| Some((piece, (reader, None)))).map_err(|_| StreamEnd)
        });
        Ok((kind, pieces))
    }

    /// The chunk that has the byte `at`.
    async fn fetch(&self, at: u64) -> Result<Vec<u8>, Problem> {
        let Ok(permit) = timeout(PATIENCE, FETCHES.acquire()).await else {
            return Err(Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "too many images are being read here; try again",
            ));
        };
        let (caller, name, meant) = (self.viewer.caller.clone(), self.viewer.name.clone(), self.viewer.meant.clone());
        let (seq, is_whole) = (self.image.seq, self.checksum.is_some());
        let ask = move |client: &mut Client| {
            let chunk = client.peek(&name, seq, at - at % CHUNK_BYTES_MAX as u64)?;
            let page = (!is_whole).then(|| client.waiting(&name, InboxSeq(u64::MAX), false)).transpose()?;
            Ok((chunk, page, client.cluster(), permit))
        };
        let (chunk, page, cluster, _permit) = caller.ask_in_turn(ask).await?;
        page.map(|page| meant.check(cluster, &page.inbox)).transpose()?;
        Ok(chunk)
    }

    /// The next bytes, from the chunk that has them.
    fn take(&mut self, chunk: Vec<u8>) -> Result<Bytes, Problem> {
        let replaced =
            || Problem::new(StatusCode::CONFLICT, "another image is at this place now: list the inbox again");
        let offset = self.at - self.at % CHUNK_BYTES_MAX as u64;
        if chunk.len() as u64 != (self.image.fingerprint.length - offset).min(CHUNK_BYTES_MAX as u64) {
            return Err(replaced());
        }
        let (start, end) = ((self.at - offset) as usize, (self.end - offset).min(chunk.len() as u64) as usize);
        let piece = match InMemory::of(chunk) {
            Ok(chunk) => Bytes::from_owner(chunk).slice(start..end),
            Err(chunk) => Bytes::copy_from_slice(&chunk[start..end.min(start + SCARCE_BYTES)]),
        };
        self.at += piece.len() as u64;
        self.checksum = self.checksum.map(|checksum| crc64_combine(checksum, crc64(&piece), piece.len() as u64));
        let is_wrong = self.checksum.is_some_and(|checksum| checksum != self.image.fingerprint.checksum);
        if self.at == self.end && is_wrong { Err(replaced()) } else { Ok(piece) }
    }
}
