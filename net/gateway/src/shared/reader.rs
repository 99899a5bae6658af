//! Streams the bytes of one image from the cluster, chunk by chunk, as fast as the client takes them.
//!
//! Pieces are asked for by name and place, and a name may get another inbox meanwhile. So a whole image ends only if its checksum is right,
//! and each piece must be of the same inbox.

use std::ops::{self, Bound};

use crate::shared::cluster_identity::ClusterIdentity;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use futures_lite::{Stream, stream};
use futures_util::StreamExt;
use headers::{ETag, HeaderMapExt, IfRange, Range};
use proto::checksum::{CRC64_EMPTY, crc64, crc64_combine};
use proto::ids::InboxSeq;
use proto::inboxes::{PlacedImage, WaitingImage};
use proto::limits::CHUNK_BYTES_MAX;
use tokio::time::timeout;

use crate::shared::budgets::FETCHES;
use crate::shared::inbox_view::InboxView;
use crate::shared::limits::CLUSTER_TIMEOUT;
use crate::shared::media_types;
use crate::shared::problem::Problem;
use crate::shared::spool::InMemory;

/// While the memory for images is used up, a reader keeps only so much of a chunk, and fetches it again for the rest.
const SCARCE_BYTES: usize = 32 << 10;

/// Images that one answer fetches ahead of its client.
const PREFETCH_IMAGES: usize = 8;

/// Which images can be read.
#[derive(Clone, Copy, PartialEq)]
pub enum ReadScope {
    Waiting,
    /// Retained ones, too.
    History,
}

/// Reads a range of one image.
pub struct ImageReader {
    /// The view that has found the image.
    view: InboxView,
    image: WaitingImage,
    scope: ReadScope,
    /// The first byte that was not returned yet.
    at: u64,
    end: u64,
    /// The CRC-64 of the bytes before `at`, if the range is the whole image.
    checksum: Option<u64>,
}

/// Reading failed midway, for example because the image was acknowledged or lost meanwhile.
#[derive(Debug, thiserror::Error)]
#[error("the image cannot be read any more")]
pub struct ReadAborted;

/// The image at a place with its first chunk, by one query. On `None`, use `InboxView::find` to learn what is there.
pub async fn open(
    view: &mut InboxView,
    place: u64,
    scope: ReadScope,
) -> Result<Option<(WaitingImage, Vec<u8>)>, Problem> {
    if place == 0 {
        return Ok(None);
    }
    match peek(view, InboxSeq(place), 0, scope).await {
        Ok((chunk, image)) => Ok(Some((image, chunk))),
        Err(problem) if problem.status.is_server_error() => Err(problem),
        Err(_) => Ok(None),
    }
}

/// Streams each image after its length in 4 bytes. The length is 0 unless the image is one chunk, can be read, and fits
/// into memory.
pub fn small_images(view: InboxView, places: Vec<InboxSeq>) -> impl Stream<Item = Result<Bytes, ReadAborted>> {
    // The fetches run as tasks, so that they return their permits even if the client stalls.
    let fetch = move |place: InboxSeq| {
        let mut view = view.clone();
        tokio::spawn(async move {
            let opened = open(&mut view, place.0, ReadScope::Waiting).await.ok()?;
            let whole = opened.filter(|(image, chunk)| image.fingerprint.length == chunk.len() as u64);
            Some(
                whole
                    .and_then(|(_, chunk)| InMemory::try_from_vec(chunk).ok())
                    .map(Bytes::from_owner)
                    .unwrap_or_default(),
            )
        })
    };
    let count = places.len();
    // Once the cluster fails to answer, the others are not asked for.
    let images = stream::iter(places)
        .map(fetch)
        .buffered(PREFETCH_IMAGES)
        .scan((), |(), read| std::future::ready(read.ok().flatten()));
    images
        .chain(stream::repeat(Bytes::new()))
        .take(count)
        .flat_map(|bytes| stream::iter([Ok(Bytes::copy_from_slice(&(bytes.len() as u32).to_be_bytes())), Ok(bytes)]))
}

/// The chunk that begins at `offset`, and its image.
async fn peek(
    view: &mut InboxView,
    seq: InboxSeq,
    offset: u64,
    scope: ReadScope,
) -> Result<(Vec<u8>, WaitingImage), Problem> {
    let permits = async { (view.caller.fetches.acquire().await, FETCHES.permits.acquire().await) };
    let Ok(_permits) = timeout(CLUSTER_TIMEOUT, permits).await else {
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too many images are being read here; try again"));
    };
    let mut client = view.caller.client()?;
    let (chunk, PlacedImage { inbox, image }) = match scope {
        ReadScope::Waiting => client.peek_placed(&view.name, seq, offset).await?,
        ReadScope::History => client.peek_history(&view.name, seq, offset).await?,
    };
    view.expected.inbox = Some(view.expected.check(ClusterIdentity::from_client(&client), &view.name, inbox)?);
    Ok((chunk, image))
}

impl ImageReader {
    /// Reads these bytes of an image. If they are all of it, its checksum is verified at the end.
    pub fn new(view: InboxView, image: WaitingImage, range: ops::Range<u64>) -> ImageReader {
        let is_whole = range.end - range.start == image.fingerprint.length;
        let checksum = if is_whole { Some(CRC64_EMPTY) } else { None };
        ImageReader { view, image, scope: ReadScope::Waiting, at: range.start, end: range.end, checksum }
    }

    /// Reads all of an image.
    pub fn whole(view: InboxView, image: WaitingImage) -> ImageReader {
        let length = image.fingerprint.length;
        ImageReader::new(view, image, 0..length)
    }

    /// Allows the image to be a retained one.
    pub fn with_history(self) -> ImageReader {
        ImageReader { scope: ReadScope::History, ..self }
    }

    /// The media type of the image, if browsers can show it, and the bytes. The first of them are fetched already.
    /// `chunk` is the image's first one, if the caller has it.
    pub async fn begin(
        mut self,
        chunk: Option<Vec<u8>>,
    ) -> Result<(Option<&'static str>, impl Stream<Item = Result<Bytes, ReadAborted>>), Problem> {
        let mut chunk = match chunk {
            Some(chunk) => chunk,
            None => self.fetch(0).await?,
        };
        let kind = media_types::sniff_image_type(&chunk);
        if self.at >= CHUNK_BYTES_MAX as u64 {
            drop(chunk);
            chunk = self.fetch(self.at).await?;
        }
        let first = self.take(chunk)?;
        let pieces = stream::try_unfold((self, Some(first)), |(mut reader, first)| async move {
            let piece = match first {
                Some(first) => Ok(Some(first)),
                None => reader.next().await,
            };
            // After an error the connection breaks, so the other end knows that bytes are missing.
            piece.map(|piece| Some((piece?, (reader, None)))).map_err(|_| ReadAborted)
        });
        Ok((kind, pieces))
    }

    /// The next bytes; `None` after the last ones.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        if self.at == self.end {
            return Ok(None);
        }
        let chunk = self.fetch(self.at).await?;
        self.take(chunk).map(Some)
    }

    /// The chunk that has the byte `at`.
    async fn fetch(&mut self, at: u64) -> Result<Vec<u8>, Problem> {
        let (chunk, _) = peek(&mut self.view, self.image.seq, at - at % CHUNK_BYTES_MAX as u64, self.scope).await?;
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
        let start = (self.at - offset) as usize;
        let end = (self.end - offset).min(chunk.len() as u64) as usize;
        let piece = match InMemory::try_from_vec(chunk) {
            Ok(chunk) => Bytes::from_owner(chunk).slice(start..end),
            Err(chunk) => Bytes::copy_from_slice(&chunk[start..end.min(start + SCARCE_BYTES)]),
        };
        self.at += piece.len() as u64;
        self.checksum = self.checksum.map(|checksum| crc64_combine(checksum, crc64(&piece), piece.len() as u64));
        let is_wrong = self.checksum.is_some_and(|checksum| checksum != self.image.fingerprint.checksum);
        if self.at == self.end && is_wrong { Err(replaced()) } else { Ok(piece) }
    }
}

/// The bytes that a `Range` header asks for; an empty range if the image has none of them. `None` means the whole
/// image, which is also the answer to several ranges.
pub fn requested_range(headers: &HeaderMap, tag: &ETag, length: u64) -> Option<ops::Range<u64>> {
    // `If-Range`: a range of another image would not fit. An unreadable condition counts as failed.
    if headers.typed_try_get::<IfRange>().ok()?.is_some_and(|known| known.is_modified(Some(tag), None)) {
        return None;
    }
    let range = headers.typed_get::<Range>()?;
    if range.satisfiable_ranges(u64::MAX).count() != 1 {
        return None;
    }
    let first = range.satisfiable_ranges(length).next();
    match first {
        // `headers` leaves out a suffix that is longer than the image.
        None => Some(0..length),
        Some((Bound::Included(start), Bound::Included(last))) => Some(start..last.saturating_add(1).min(length)),
        Some((Bound::Included(start), _)) => Some(start..length),
        Some(_) => None,
    }
}
