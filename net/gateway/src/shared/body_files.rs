//! Allocates temporary files for request bodies that do not fit into memory. Every call may block.
//!
//! A body goes to the first folder while that has plenty of free space, and otherwise to the emptiest drive. A node
//! fills all of them with images, so its gateway also keeps a reserve file: allocated in advance, and shortened when a
//! body needs the space.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use proto::limits::IMAGE_BYTES_MAX_DEFAULT;
use rustix::fs::{FallocateFlags, fallocate, fstatvfs, statvfs};

use crate::shared::limits::DISK_RESERVE_BYTES;

/// With this much free space left after a body, the first folder is used without checking the others.
const PLENTY_BYTES: u64 = 1 << 30;
/// What bodies leave free on a drive that has no log.
const DRIVE_FREE_BYTES_MIN: u64 = 8 << 20;

/// Allocates temporary files for request bodies.
pub struct BodyFiles {
    first: BodyFolder,
    drives: Vec<BodyFolder>,
    /// The reserve file's size for images of the default limit; 0 without a reserve file.
    reserve_file_bytes: u64,
    reserve: Mutex<ReserveFile>,
}

struct BodyFolder {
    folder: PathBuf,
    /// The free space that bodies must leave.
    free_bytes_min: u64,
}

#[derive(Default)]
struct ReserveFile {
    file: Option<File>,
    length: u64,
    lent: u64,
}

/// A file without a name.
pub struct BodyFile {
    file: File,
    free_bytes_min: u64,
    /// The owner of the reserve file, if this file is on the same drive.
    lender: Option<Arc<BodyFiles>>,
    borrowed: AtomicU64,
}

impl BodyFiles {
    /// For a gateway without a node.
    pub fn standalone(folder: PathBuf) -> BodyFiles {
        let first = BodyFolder { folder, free_bytes_min: DISK_RESERVE_BYTES };
        BodyFiles { first, drives: Vec::new(), reserve_file_bytes: 0, reserve: Mutex::default() }
    }

    /// Bodies get a quarter of the node's reserve, and a reserve file of the same size.
    pub fn beside_node(data: PathBuf, drives: Vec<PathBuf>, reserve_bytes: u64) -> BodyFiles {
        BodyFiles {
            first: BodyFolder { folder: data, free_bytes_min: reserve_bytes / 4 * 3 },
            drives: drives
                .into_iter()
                .map(|folder| BodyFolder { folder, free_bytes_min: DRIVE_FREE_BYTES_MIN })
                .collect(),
            reserve_file_bytes: (reserve_bytes / 4).min(PLENTY_BYTES),
            reserve: Mutex::default(),
        }
    }

    /// Grows the reserve file to its full size, as far as that leaves half of the node's reserve. The node then frees
    /// space.
    pub fn refill_reserve(&self, image_bytes_max: u64) {
        let raised =
            Some(image_bytes_max).filter(|bytes| *bytes > IMAGE_BYTES_MAX_DEFAULT && self.reserve_file_bytes > 0);
        let mut reserve = self.reserve();
        let wanted = self.reserve_file_bytes.max(raised.unwrap_or(0));
        let spare = free_bytes(&self.first.folder).saturating_sub(self.first.free_bytes_min / 3 * 2);
        let length = wanted.saturating_sub(reserve.lent).min(reserve.length + spare);
        // After an error, the next call tries again.
        _ = reserve.resize(&self.first.folder, length);
    }

    /// A file for a body of about so many bytes.
    pub fn file(self: &Arc<BodyFiles>, bytes: u64) -> io::Result<BodyFile> {
        let beside_log = self.first.open(Some(self.clone()));
        let available = beside_log.as_ref().map_or(0, BodyFile::available_bytes);
        let is_short = available < bytes.saturating_add(PLENTY_BYTES);
        let emptier = if is_short { self.on_drive_with_more_than(available) } else { None };
        let file = emptier.map_or(beside_log, Ok)?;
        if file.available_bytes() < bytes { Err(io::ErrorKind::StorageFull.into()) } else { Ok(file) }
    }

    fn on_drive_with_more_than(&self, bytes: u64) -> Option<BodyFile> {
        let device = |folder: &BodyFolder| fs::metadata(&folder.folder).ok().map(|found| found.dev());
        let apart = self.drives.iter().filter(|drive| device(drive) != device(&self.first));
        let mut by_free_bytes =
            Vec::from_iter(apart.map(|drive| (free_bytes(&drive.folder).saturating_sub(drive.free_bytes_min), drive)));
        by_free_bytes.sort_by_key(|(free, _)| *free);
        by_free_bytes.iter().rev().filter(|(free, _)| *free > bytes).find_map(|(_, drive)| drive.open(None).ok())
    }

    fn reserve(&self) -> MutexGuard<'_, ReserveFile> {
        self.reserve.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl BodyFolder {
    fn open(&self, lender: Option<Arc<BodyFiles>>) -> io::Result<BodyFile> {
        let file = tempfile::tempfile_in(&self.folder)?;
        Ok(BodyFile { file, free_bytes_min: self.free_bytes_min, lender, borrowed: AtomicU64::new(0) })
    }
}

impl ReserveFile {
    fn resize(&mut self, folder: &Path, length: u64) -> io::Result<()> {
        if length == self.length {
            return Ok(());
        }
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile_in(folder)?),
        };
        if length < self.length {
            file.set_len(length)?;
        } else {
            fallocate(&*file, FallocateFlags::empty(), self.length, length - self.length)?;
        }
        self.length = length;
        Ok(())
    }
}

impl BodyFile {
    /// The number of bytes by which the file could grow now.
    pub fn available_bytes(&self) -> u64 {
        self.free_bytes() + self.lender.as_ref().map_or(0, |body_files| body_files.reserve().length)
    }

    /// Writes at `offset`, the file's end. Unless the space comes out of the reserve file, `spare` more bytes must stay
    /// free.
    pub fn write_at(&self, bytes: &[u8], offset: u64, spare: u64) -> io::Result<()> {
        let length = bytes.len() as u64;
        if self.free_bytes() < length + spare {
            let body_files = self.lender.as_ref().ok_or(io::ErrorKind::StorageFull)?;
            let mut reserve = body_files.reserve();
            let rest = reserve.length.checked_sub(length).ok_or(io::ErrorKind::StorageFull)?;
            // The filesystem needs some space for itself.
            let lent = length + if self.borrowed.load(Ordering::Relaxed) == 0 { rest.min(64 << 10) } else { 0 };
            reserve.resize(&body_files.first.folder, rest + length - lent)?;
            reserve.lent += lent;
            self.borrowed.fetch_add(lent, Ordering::Relaxed);
        }
        self.file.write_all_at(bytes, offset)
    }

    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn free_bytes(&self) -> u64 {
        let free = fstatvfs(&self.file).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        free.saturating_sub(self.free_bytes_min)
    }
}

impl Drop for BodyFile {
    /// Returns the borrowed space to the reserve file, before anybody else takes it.
    fn drop(&mut self) {
        let borrowed = *self.borrowed.get_mut();
        if let Some(body_files) = &self.lender
            && borrowed > 0
        {
            let mut reserve = body_files.reserve();
            reserve.lent -= borrowed;
            let length = reserve.length + borrowed;
            // `refill_reserve` tries again.
            _ = self.file.set_len(0).and_then(|()| reserve.resize(&body_files.first.folder, length));
        }
    }
}

fn free_bytes(folder: &Path) -> u64 {
    statvfs(folder).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}
