//! The body of a request on its way to the cluster. A sender must know the checksum of the whole image before it begins, so the bytes wait
//! here: small images in memory, large ones in a file without a name.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use client::{FileSource, ImageSource, MemorySource};
use futures_lite::StreamExt;
use proto::checksum::{CRC64_EMPTY, crc64, crc64_combine};
use proto::ids::Fingerprint;

use crate::blocking;
use crate::limits::{DISK_RESERVE_BYTES, MEMORY_BYTES_MAX, WRITE_BYTES};
use crate::problem::Problem;

/// An image that waits.
pub struct Spooled {
    /// Its length and checksum.
    pub fingerprint: Fingerprint,
    /// Its bytes.
    pub source: Arc<dyn ImageSource>,
}

impl Spooled {
    /// An image that is whole in a file.
    pub fn of_file(file: File, fingerprint: Fingerprint) -> Result<Spooled, Problem> {
        Ok(Spooled { fingerprint, source: Arc::new(FileSource::of(file).map_err(no_room)?) })
    }
}

/// Takes a whole body of at most `bytes_max` bytes. `expected` are probably coming.
pub async fn take(body: Body, (folder, expected): (&Path, u64), bytes_max: u64) -> Result<Spooled, Problem> {
    let mut pieces = body.into_data_stream();
    let is_large = expected > MEMORY_BYTES_MAX as u64;
    let mut waiting = Vec::with_capacity(if is_large { 0 } else { expected as usize });
    let mut file: Option<File> = None;
    let mut fingerprint = Fingerprint { length: 0, checksum: CRC64_EMPTY };
    while let Some(piece) = pieces.next().await {
        let piece = piece.map_err(|error| Problem::bad(format!("the image did not arrive whole: {error}")))?;
        let length = piece.len() as u64;
        fingerprint.length += length;
        if fingerprint.length > bytes_max {
            return Err(too_large(bytes_max));
        }
        fingerprint.checksum = crc64_combine(fingerprint.checksum, crc64(&piece), length);
        waiting.extend_from_slice(&piece);
        let most = if is_large || file.is_some() { WRITE_BYTES } else { MEMORY_BYTES_MAX };
        if waiting.len() > most {
            file = Some(write(std::mem::take(&mut waiting), file, (folder, expected)).await?);
        }
    }
    match file {
        None => Ok(Spooled { fingerprint, source: Arc::new(MemorySource(Arc::new(waiting))) }),
        Some(file) => {
            let file = write(waiting, Some(file), (folder, expected)).await?;
            Spooled::of_file(file, fingerprint)
        }
    }
}

/// A file without a name, if the disk has room for so many bytes.
pub fn file(folder: &Path, bytes: u64) -> io::Result<File> {
    let disk = rustix::fs::statvfs(folder)?;
    if disk.f_bavail.saturating_mul(disk.f_frsize) < bytes.saturating_add(DISK_RESERVE_BYTES) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    tempfile::tempfile_in(folder)
}

/// There is no room for the image now.
pub fn no_room(error: io::Error) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, format!("this gateway has no room for the image now: {error}"))
}

/// The image is larger than the cluster accepts.
pub fn too_large(bytes_max: u64) -> Problem {
    let text = format!("the image has more than {bytes_max} bytes, the most that this cluster accepts");
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text)
}

/// Moves the bytes into the file, which is made if there is none.
async fn write(bytes: Vec<u8>, file: Option<File>, (folder, expected): (&Path, u64)) -> Result<File, Problem> {
    let folder = folder.to_owned();
    let written = blocking(move || {
        let mut file = file.map_or_else(|| self::file(&folder, expected), Ok)?;
        file.write_all(&bytes)?;
        Ok::<File, io::Error>(file)
    });
    written.await?.map_err(no_room)
}
