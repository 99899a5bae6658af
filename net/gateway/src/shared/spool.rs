//! Buffers request bodies on their way to the cluster, since a sender must know an image's checksum before it begins.
//! Small bodies stay in memory while there is some; others spill to an unnamed file.
//!
//! While half of the memory stays free, a body gets all that it announces at once. Otherwise only bytes that have
//! arrived are charged, and nobody waits for memory. So a client that stalls keeps nobody else from sending. The bounds
//! hold for the whole process.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::body::Bytes;
use axum::http::StatusCode;
use heliograph::ImageSource;
use proto::checksum::{CRC64_EMPTY, crc64, crc64_combine};
use proto::ids::Fingerprint;
use tokio::sync::SemaphorePermit;

use crate::shared::body_files::{BodyFile, BodyFiles};
use crate::shared::budgets::{self, MEMORY, WRITES};
use crate::shared::limits::{DISK_RESERVE_BYTES, SMALL_BODIES_RESERVE_BYTES, SMALL_BODY_BYTES_MAX, WRITE_BYTES};
use crate::shared::offload::offload;
use crate::shared::problem::Problem;

/// A full buffer grows to this multiple of its content.
const GROWTH: usize = 4;

const EMPTY: Fingerprint = Fingerprint { length: 0, checksum: CRC64_EMPTY };

/// The bytes in all `OnDisk` files together.
static DISK_BYTES: AtomicU64 = AtomicU64::new(0);

/// A buffered image that is ready to be sent.
#[derive(Clone)]
pub struct SpooledImage {
    /// Its length and checksum.
    pub fingerprint: Fingerprint,
    /// Its bytes.
    pub source: Arc<dyn ImageSource>,
}

impl SpooledImage {
    /// An image that is whole in a file.
    pub fn from_file(file: Arc<BodyFile>, fingerprint: Fingerprint) -> SpooledImage {
        let store = Arc::new(SpoolStorage::Disk(OnDisk { file, length: 0 }));
        SpooledImage { fingerprint, source: Arc::new(SpoolSlice { store, start: 0, length: fingerprint.length }) }
    }

    /// Whether its first bytes are these.
    pub async fn begins_with(&self, magic: &'static [u8]) -> Result<bool, Problem> {
        if let Some(bytes) = self.source.in_memory() {
            return Ok(bytes.starts_with(magic));
        }
        let source = self.source.clone();
        let mut start = vec![0; magic.len().min(self.fingerprint.length as usize)];
        offload(move || source.read_at(0, &mut start).map(|()| start == magic)).await?.map_err(no_space)
    }
}

/// Buffers the images of one request, one after the other.
pub struct Spool {
    body_files: Arc<BodyFiles>,
    /// Bytes that are probably coming; 0 if that is not known.
    expected: u64,
    /// The first bytes, once the spool has spilled.
    disk: Option<OnDisk>,
    /// The bytes after those in `disk`.
    memory: InMemory,
    /// The images that have ended.
    images: Vec<Fingerprint>,
    /// The current image so far.
    image: Fingerprint,
}

impl Spool {
    /// `expected` bytes are probably coming.
    pub fn new(body_files: &Arc<BodyFiles>, expected: u64) -> Spool {
        let body_files = body_files.clone();
        let memory = InMemory::default();
        Spool { body_files, expected, disk: None, memory, images: Vec::new(), image: EMPTY }
    }

    /// Adds bytes to the present image, which may have `bytes_max`.
    pub async fn push(&mut self, piece: Bytes, bytes_max: u64) -> Result<(), Problem> {
        let length = piece.len() as u64;
        if self.image.length + length > bytes_max {
            return Err(too_large(bytes_max));
        }
        self.image.length += length;
        self.image.checksum = crc64_combine(self.image.checksum, crc64(&piece), length);
        if self.disk.is_none() && self.memory.bytes.capacity() == 0 {
            self.memory.reserve(self.expected);
        }
        let body_bytes_max = budgets::body_bytes_max();
        let capacity_max = match self.expected {
            expected if self.disk.is_some() || expected > body_bytes_max as u64 => WRITE_BYTES,
            0 => body_bytes_max,
            expected => expected as usize,
        };
        if self.memory.add(&piece, capacity_max) { Ok(()) } else { self.write(piece).await }
    }

    /// Ends the present image, and tells whether it has any bytes. One without is not kept.
    pub fn end_image(&mut self) -> bool {
        let image = std::mem::replace(&mut self.image, EMPTY);
        if image.length == 0 {
            return false;
        }
        self.images.push(image);
        true
    }

    /// The images that have ended. Their space is free again when the last of them is dropped.
    pub async fn finish(mut self) -> Result<Vec<SpooledImage>, Problem> {
        if self.disk.is_some() && !self.memory.bytes.is_empty() {
            self.write(Bytes::new()).await?;
        }
        let store = Arc::new(self.disk.map_or(SpoolStorage::Memory(self.memory), SpoolStorage::Disk));
        let mut end = 0;
        let spooled = |fingerprint: Fingerprint| {
            let slice = SpoolSlice { store: store.clone(), start: end, length: fingerprint.length };
            end += fingerprint.length;
            SpooledImage { fingerprint, source: Arc::new(slice) }
        };
        Ok(self.images.into_iter().map(spooled).collect())
    }

    /// Moves what is in memory, and then `piece`, into the file.
    async fn write(&mut self, piece: Bytes) -> Result<(), Problem> {
        let _permit = WRITES.permits.acquire().await;
        let memory = std::mem::take(&mut self.memory);
        let disk = self.disk.take();
        let body_files = self.body_files.clone();
        let expected = self.expected;
        let written = offload(move || {
            let mut disk = match disk {
                Some(disk) => disk,
                None => OnDisk { file: Arc::new(body_files.file(expected)?), length: 0 },
            };
            disk.append(memory.as_ref())?;
            disk.append(&piece)?;
            io::Result::Ok(disk)
        });
        self.disk = Some(written.await?.map_err(no_space)?);
        Ok(())
    }
}

/// Bytes that count towards `MEMORY`.
#[derive(Default)]
pub struct InMemory {
    bytes: Vec<u8>,
    /// Together as many as `bytes` has capacity.
    permits: Vec<SemaphorePermit<'static>>,
}

impl InMemory {
    /// Gives the bytes back if there is no memory left for them.
    pub fn try_from_vec(bytes: Vec<u8>) -> Result<InMemory, Vec<u8>> {
        match MEMORY.permits.try_acquire_many(bytes.capacity() as u32) {
            Ok(permit) => Ok(InMemory { bytes, permits: vec![permit] }),
            Err(_) => Err(bytes),
        }
    }

    /// Allocates the whole buffer in advance if memory is plentiful. That avoids copies while it grows, or a file.
    fn reserve(&mut self, bytes: u64) {
        if let Some(permit) = u32::try_from(bytes).ok().and_then(|bytes| MEMORY.try_acquire_spare(bytes)) {
            self.bytes.reserve_exact(permit.num_permits());
            self.permits.push(permit);
        }
    }

    /// Returns false if there is no space for the piece.
    pub fn add(&mut self, piece: &[u8], capacity_max: usize) -> bool {
        let needed = self.bytes.len() + piece.len();
        if needed > self.bytes.capacity() {
            if needed > capacity_max {
                return false;
            }
            let capacity = (needed * GROWTH).min(capacity_max);
            let growth = capacity - self.bytes.capacity();
            if capacity > SMALL_BODY_BYTES_MAX
                && MEMORY.permits.available_permits() < growth + SMALL_BODIES_RESERVE_BYTES
            {
                return false;
            }
            let Ok(permit) = MEMORY.permits.try_acquire_many(growth as u32) else {
                return false;
            };
            self.permits.push(permit);
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        self.bytes.extend_from_slice(piece);
        true
    }
}

impl AsRef<[u8]> for InMemory {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// A file that counts towards `DISK_BYTES`.
struct OnDisk {
    file: Arc<BodyFile>,
    /// Bytes that were appended.
    length: u64,
}

impl OnDisk {
    /// Appends to the file. The other spools may never take more than is left free: the node beside this gateway needs
    /// as much again to store them.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let offset = self.length;
        let others = DISK_BYTES.fetch_add(bytes.len() as u64, Ordering::Relaxed) - offset;
        self.length += bytes.len() as u64;
        self.file.write_at(bytes, offset, others.saturating_sub(DISK_RESERVE_BYTES))
    }
}

impl Drop for OnDisk {
    fn drop(&mut self) {
        DISK_BYTES.fetch_sub(self.length, Ordering::Relaxed);
    }
}

enum SpoolStorage {
    Memory(InMemory),
    Disk(OnDisk),
}

/// One image of a spool.
struct SpoolSlice {
    store: Arc<SpoolStorage>,
    start: u64,
    length: u64,
}

impl ImageSource for SpoolSlice {
    fn length(&self) -> u64 {
        self.length
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        if offset + buffer.len() as u64 > self.length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        match &*self.store {
            SpoolStorage::Memory(memory) => {
                buffer.copy_from_slice(&memory.bytes[(self.start + offset) as usize..][..buffer.len()]);
                Ok(())
            }
            SpoolStorage::Disk(disk) => disk.file.read_at(buffer, self.start + offset),
        }
    }

    fn in_memory(&self) -> Option<&[u8]> {
        match &*self.store {
            SpoolStorage::Memory(memory) => Some(&memory.bytes[self.start as usize..][..self.length as usize]),
            SpoolStorage::Disk(_) => None,
        }
    }
}

/// The error for a gateway that has no space for the image now.
pub fn no_space(error: io::Error) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, format!("this gateway has no room for the image now: {error}"))
}

/// The error for an image that is larger than the cluster accepts.
pub fn too_large(bytes_max: u64) -> Problem {
    let text = format!("the image has more than {bytes_max} bytes, the most that this cluster accepts");
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text)
}
