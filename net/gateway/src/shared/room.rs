//! Disk space for the bodies that do not stay in memory. Everything here may block.
//!
//! A body goes to the first folder while that has plenty of room, and otherwise to the roomiest one. A node fills all
//! of them with images, so its gateway also keeps a *stock*: an allocated file that is shortened when a body needs
//! room.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use proto::limits::IMAGE_BYTES_MAX_DEFAULT;
use rustix::fs::{FallocateFlags, fallocate, fstatvfs, statvfs};

use crate::shared::limits::DISK_RESERVE_BYTES;

/// With so much room beside a body, the first folder is taken without a look at the others.
const PLENTY_BYTES: u64 = 1 << 30;
/// What bodies leave free on a drive that has no log.
const DRIVE_FLOOR_BYTES: u64 = 8 << 20;

/// Allocates temporary files for request bodies.
pub struct Room {
    first: Place,
    drives: Vec<Place>,
    stock_bytes: u64, // for images of the default size; 0 without a stock
    stock: Mutex<Stock>,
}

struct Place {
    folder: PathBuf,
    floor_bytes: u64, // bodies leave so much free
}

#[derive(Default)]
struct Stock {
    file: Option<File>,
    length: u64,
    lent: u64,
}

/// A file without a name.
pub struct BodyFile {
    file: File,
    floor_bytes: u64,
    lender: Option<Arc<Room>>, // if it is beside the stock
    borrowed: AtomicU64,
}

impl Room {
    /// For a gateway without a node.
    pub fn alone(folder: PathBuf) -> Room {
        let first = Place { folder, floor_bytes: DISK_RESERVE_BYTES };
        Room { first, drives: Vec::new(), stock_bytes: 0, stock: Mutex::default() }
    }

    /// Bodies get a quarter of the node's reserve, and a stock of the same size.
    pub fn beside_node(data: PathBuf, drives: Vec<PathBuf>, reserve_bytes: u64) -> Room {
        Room {
            first: Place { folder: data, floor_bytes: reserve_bytes / 4 * 3 },
            drives: drives.into_iter().map(|folder| Place { folder, floor_bytes: DRIVE_FLOOR_BYTES }).collect(),
            stock_bytes: (reserve_bytes / 4).min(PLENTY_BYTES),
            stock: Mutex::default(),
        }
    }

    /// Allocates what the stock lacks, as far as that leaves half of the node's reserve. The node then makes room.
    pub fn restock(&self, image_bytes_max: u64) {
        let raised = Some(image_bytes_max).filter(|bytes| *bytes > IMAGE_BYTES_MAX_DEFAULT && self.stock_bytes > 0);
        let mut stock = self.stock();
        let wanted = self.stock_bytes.max(raised.unwrap_or(0));
        let spare = free_bytes(&self.first.folder).saturating_sub(self.first.floor_bytes / 3 * 2);
        let length = wanted.saturating_sub(stock.lent).min(stock.length + spare);
        // The next call tries again.
        _ = stock.resize(&self.first.folder, length);
    }

    /// A file for a body of about so many bytes.
    pub fn file(self: &Arc<Room>, bytes: u64) -> io::Result<BodyFile> {
        let beside_log = self.first.open(Some(self.clone()));
        let room = beside_log.as_ref().map_or(0, BodyFile::room_bytes);
        let roomier = (room < bytes.saturating_add(PLENTY_BYTES)).then(|| self.on_drive_with_more_than(room)).flatten();
        let file = roomier.map_or(beside_log, Ok)?;
        if file.room_bytes() < bytes { Err(io::ErrorKind::StorageFull.into()) } else { Ok(file) }
    }

    fn on_drive_with_more_than(&self, bytes: u64) -> Option<BodyFile> {
        let device = |place: &Place| fs::metadata(&place.folder).ok().map(|found| found.dev());
        let apart = self.drives.iter().filter(|drive| device(drive) != device(&self.first));
        let mut rooms =
            Vec::from_iter(apart.map(|drive| (free_bytes(&drive.folder).saturating_sub(drive.floor_bytes), drive)));
        rooms.sort_by_key(|(room, _)| *room);
        rooms.iter().rev().filter(|(room, _)| *room > bytes).find_map(|(_, drive)| drive.open(None).ok())
    }

    fn stock(&self) -> MutexGuard<'_, Stock> {
        self.stock.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Place {
    fn open(&self, lender: Option<Arc<Room>>) -> io::Result<BodyFile> {
        let file = tempfile::tempfile_in(&self.folder)?;
        Ok(BodyFile { file, floor_bytes: self.floor_bytes, lender, borrowed: AtomicU64::new(0) })
    }
}

impl Stock {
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
    /// By how much it could grow now.
    pub fn room_bytes(&self) -> u64 {
        self.free_bytes() + self.lender.as_ref().map_or(0, |room| room.stock().length)
    }

    /// Writes bytes at its end. Unless they come out of the stock, they must leave `spare` more bytes free.
    pub fn write_at(&self, bytes: &[u8], offset: u64, spare: u64) -> io::Result<()> {
        let length = bytes.len() as u64;
        if self.free_bytes() < length + spare {
            let room = self.lender.as_ref().ok_or(io::ErrorKind::StorageFull)?;
            let mut stock = room.stock();
            let rest = stock.length.checked_sub(length).ok_or(io::ErrorKind::StorageFull)?;
            // The filesystem needs some room for itself.
            let lent = length + if self.borrowed.load(Ordering::Relaxed) == 0 { rest.min(64 << 10) } else { 0 };
            stock.resize(&room.first.folder, rest + length - lent)?;
            stock.lent += lent;
            self.borrowed.fetch_add(lent, Ordering::Relaxed);
        }
        self.file.write_all_at(bytes, offset)
    }

    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn free_bytes(&self) -> u64 {
        let free = fstatvfs(&self.file).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        free.saturating_sub(self.floor_bytes)
    }
}

impl Drop for BodyFile {
    /// Returns what it has borrowed, before anybody else takes it.
    fn drop(&mut self) {
        let borrowed = *self.borrowed.get_mut();
        if let Some(room) = self.lender.as_ref().filter(|_| borrowed > 0) {
            let mut stock = room.stock();
            stock.lent -= borrowed;
            let length = stock.length + borrowed;
            // `restock` tries again.
            _ = self.file.set_len(0).and_then(|()| stock.resize(&room.first.folder, length));
        }
    }
}

fn free_bytes(folder: &Path) -> u64 {
    statvfs(folder).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}
