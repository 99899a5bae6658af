//! Prepares large files before they are needed: allocated, zeroed, durable, and only then under their final name.
//!
//! Zeros are written by O_DIRECT and not only allocated: the first write to an unwritten extent costs a journal commit
//! per sync, and large buffered writes leave large folios, of which a mapped write then syncs a whole MiB (measured).

use std::fs;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use glommio::io::DmaFile;
use glommio::timer::sleep;
use proto::limits::{BLOCK_BYTES, SECTOR_BYTES};

use crate::allocation;
use crate::dir::publish;
use crate::direct_io;
use crate::error::from_glommio;

/// Zeros written at once.
const ZERO_PIECE_BYTES: usize = 1 << 20;
/// Longest pause between two pieces. A longer one would double the time on a slow disk.
const PAUSE_MAX: Duration = Duration::from_millis(5);
/// The piece and the pause while there is no hurry. A flush then never waits behind much.
const SLOW_PIECE_BYTES: usize = 128 << 10;
const SLOW_PAUSE: Duration = Duration::from_millis(10);

/// What a new file looks like.
#[derive(Clone, Copy)]
pub(crate) struct FileSpec<'a> {
    /// Its length. All of it is allocated, and reads as zeros after the header.
    pub(crate) bytes: u64,
    /// Bytes from the beginning that are written with zeros and not only allocated.
    pub(crate) zeroed_bytes: u64,
    /// Its first sector.
    pub(crate) header: &'a [u8; SECTOR_BYTES],
    /// A file of the same length to reuse, if it exists. Its contents are overwritten.
    pub(crate) spare: Option<&'a Path>,
    /// Whether the file may still be zeroed slowly, given the bytes zeroed so far.
    pub(crate) may_zero_slowly: &'a dyn Fn(u64) -> bool,
}

/// Creates a file, which must not exist yet. After an error no partial file is left.
pub(crate) async fn create(path: &Path, file: FileSpec<'_>) -> io::Result<()> {
    let target = path.to_owned();
    let new = path.with_extension("new");
    let target_seen = target.clone();
    let new_old = new.clone();
    let spare = file.spare.map(Path::to_owned);
    let is_recycled = blocking(move || {
        if target_seen.exists() {
            // Never overwritten: it may be part of the log.
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, format!("{} exists", target_seen.display())));
        }
        remove_if_there(&new_old)?;
        let Some(spare) = spare else { return Ok(false) };
        match fs::metadata(&spare) {
            Ok(found) if found.len() == file.bytes => {
                allocation::allocate(&allocation::open(&spare)?, file.bytes)?;
                fs::rename(&spare, &new_old).map(|()| true)
            }
            Ok(_) => fs::remove_file(&spare).map(|()| false),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    })
    .await?;
    let result = match fill(&new, file, is_recycled).await {
        Ok(()) => {
            let new = new.clone();
            blocking(move || {
                fs::File::open(&new)?.sync_all()?;
                publish(&new, &target)
            })
            .await
        }
        Err(error) => Err(error),
    };
    if result.is_err() {
        // The first error is the one to report. What cannot be removed now is removed at the next start.
        let _ = blocking(move || remove_if_there(&new)).await;
    }
    result
}

async fn fill(new: &Path, wanted: FileSpec<'_>, is_recycled: bool) -> io::Result<()> {
    let file = if is_recycled { direct_io::open(new, 0).await? } else { direct_io::create(new).await? };
    let filled = fill_open(&file, wanted, is_recycled).await;
    // Closed also after a failure, and before the name is removed: an open file keeps its space.
    let closed = file.close().await.map_err(from_glommio);
    filled.and(closed)
}

async fn fill_open(file: &DmaFile, wanted: FileSpec<'_>, is_allocated: bool) -> io::Result<()> {
    let FileSpec { bytes, zeroed_bytes, header, may_zero_slowly, .. } = wanted;
    assert!(zeroed_bytes >= BLOCK_BYTES as u64 && zeroed_bytes <= bytes, "{zeroed_bytes} of {bytes}");
    if !is_allocated {
        file.pre_allocate(bytes, false).await.map_err(from_glommio)?;
    }
    let mut piece = Rc::new(direct_io::zeroed(BLOCK_BYTES));
    let mut offset = 0;
    while offset < zeroed_bytes {
        let is_slow = may_zero_slowly(offset);
        let most = if is_slow { SLOW_PIECE_BYTES } else { ZERO_PIECE_BYTES };
        let length = (zeroed_bytes - offset).min(most as u64);
        if piece.len() as u64 != length {
            piece = Rc::new(direct_io::zeroed(length as usize));
        }
        let started = Instant::now();
        direct_io::write_shared(file, piece.clone(), offset).await?;
        offset += length;
        if offset < zeroed_bytes {
            // Even at full speed, leave half of the disk's time to flushes.
            sleep(if is_slow { SLOW_PAUSE } else { started.elapsed().min(PAUSE_MAX) }).await;
        }
    }
    direct_io::write(file, direct_io::padded(header), 0).await
}

fn remove_if_there(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Runs blocking work on the executor's pool.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    executor::blocking(work).await
}
