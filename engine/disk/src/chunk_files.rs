//! The chunk files of one core. Extents are read and written whole, with O_DIRECT and without copies.
//!
//! Cost of a chunk of 1 MiB: one write from the buffer that received it. Small ones that are written or read together
//! are copied into or out of one buffer.
//!
//! Invariants:
//! - A completed write is durable.
//! - The slot table of a closed file names every chunk in it. Those of an open file are found by reading all of it.
//! - At most `IO_UNITS_MAX` reads and as many writes are under way on each drive; further ones wait in order. So reads
//!   that never end hold up no write. All cores together also keep within the drive's `DriveQueue`.
//! - A chunk file appears under its name only when it is complete: allocated, its header and slot table durable.
//!
//! Data blocks are not zeroed in advance, so the first write to each costs a journal commit. A start reads 128 bytes
//! for each chunk of a closed file, and all 64 MiB of an open one.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use glommio::allocate_dma_buffer_global;
use glommio::io::{DmaBuffer, DmaFile, ReadResult};
use logic::image::store::layout::{
    DATA_OFFSET, FILE_BLOCKS, FILE_BYTES, SLOT_BYTES, TABLE_BYTES, TABLE_OFFSET, drive_of, first_file,
};
use logic::image::store::slot::{Slot, damaged_slots, entries_in, signature_at, slots_in, table_of};
use logic::io::events::{DiskError, DriveId, Extent, FileId, FilesystemSpace};
use logic::io::start::ChunkFileIndex;
use proto::ids::CoreId;
use proto::limits::{BLOCK_BYTES, CHUNK_HEADER_BYTES, SECTOR_BYTES};

use crate::allocation;
use crate::buffers::{BufferPool, ChunkBuffer, ChunkBytes};
use crate::chunk_file_header::{ChunkFileHeader, ChunkHeaderError};
use crate::descriptors;
use crate::dir::{DataDir, DataDirView, chunk_files_in, remove_unfinished, sync_dir};
use crate::direct_io;
use crate::drive_queue::{DriveQueue, DriveWork, QueueRoom};
use crate::error::{DiskOutcome, from_glommio, is_device_fault, is_forbidden, outcome};
use crate::file_reads;
use crate::inventory;
use crate::machine;
use crate::new_file::{self, FileSpec};
use crate::open_files::OpenFiles;
use crate::repair::{FileRepair, lengthen};
use crate::semaphore::{FairSemaphore, Permit};
use crate::write_depth::WriteDepth;

/// Maximum reads, or writes, under way: well below the 128 entries of io_uring, and enough for any disk of today.
const IO_UNITS_MAX: u64 = 32;
/// Bytes of a slot table that are written at once.
const TABLE_PIECE_BYTES: usize = 256 << 10;
/// Bytes read at once when all of a file is read.
pub(crate) const SCAN_PIECE_BYTES: usize = 1 << 20;
/// Unreadable blocks of a file that may be skipped. With more, the file counts as unreadable, and is left as it is.
pub(crate) const SKIPS_MAX: u32 = 1024;
/// Least time between two messages about failed reads, which are tried again and again.
const ERROR_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Files whose names are checked at a time.
const CHECKED_FILES_MAX: usize = 64;

/// Why the chunk files of a core could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum ChunkOpenError {
    /// The system refused something.
    #[error("{path}: cannot {action}: {error}")]
    System {
        /// The file or folder.
        path: PathBuf,
        /// What was tried.
        action: &'static str,
        /// What the system said.
        #[source]
        error: io::Error,
    },
    /// Its header names another node, core or file than its path.
    #[error(
        "{path}: is chunk file {} of core {} of node {}: put it back to where it belongs",
        .found.file.0, .found.core.0, .found.node.0
    )]
    NotOurs {
        /// The misplaced file.
        path: PathBuf,
        /// Its header.
        found: ChunkFileHeader,
    },
    /// Made by another version.
    #[error("{path}: has format version {found}: start the program that made it")]
    Version {
        /// The file.
        path: PathBuf,
        /// Its format version.
        found: u32,
    },
}

impl ChunkOpenError {
    /// The file or folder.
    #[must_use]
    pub fn path(&self) -> &Path {
        let (Self::System { path, .. } | Self::NotOurs { path, .. } | Self::Version { path, .. }) = self;
        path
    }

    /// Whether the drive has failed. That does not stop a node.
    #[must_use]
    pub fn is_device_fault(&self) -> bool {
        matches!(self, ChunkOpenError::System { error, .. } if is_device_fault(error))
    }

    /// Whether the file's owner or mode forbids it.
    #[must_use]
    pub fn is_forbidden(&self) -> bool {
        matches!(self, ChunkOpenError::System { error, .. } if is_forbidden(error))
    }
}

/// A chunk file as it will be after its repairs.
#[derive(Debug)]
pub struct FoundChunkFile {
    /// What it holds.
    pub index: ChunkFileIndex,
    /// The repairs it needs.
    pub repairs: Vec<FileRepair>,
    /// The number of corrupt or unreadable slots in its table.
    pub damaged_slots: usize,
    /// Its slot table on disk is not complete: `repair` writes it.
    pub is_open: bool,
}

pub(crate) fn system_error(path: &Path, action: &'static str) -> impl FnOnce(io::Error) -> ChunkOpenError {
    let path = path.to_owned();
    move |error| ChunkOpenError::System { path, action, error }
}

/// The chunk files of one core, open. Clones share them; belongs to that core's executor.
#[derive(Clone)]
pub struct ChunkFiles {
    inner: Rc<ChunkFilesInner>,
}

struct ChunkFilesInner {
    dir: DataDirView,
    core: CoreId,
    pool: BufferPool,
    known: RefCell<BTreeSet<FileId>>,
    without_inodes: RefCell<BTreeSet<DriveId>>,
    open: RefCell<OpenFiles>,
    opening: BTreeMap<DriveId, FairSemaphore>, // one file at a time, so that many reads of it share a descriptor
    reading: BTreeMap<DriveId, FairSemaphore>,
    writing: BTreeMap<DriveId, FairSemaphore>,
    queues: BTreeMap<DriveId, DriveQueue>,
    log_drive_depth: WriteDepth,
    last_error_logged: Cell<Option<Instant>>,
}

impl ChunkFiles {
    /// Reads every chunk file of a core as it will be after its repairs, one after the other, and syncs it. Blocking.
    pub fn load(
        dir: &DataDir,
        core: CoreId,
    ) -> Result<impl Iterator<Item = Result<FoundChunkFile, ChunkOpenError>>, ChunkOpenError> {
        let dir = dir.view().clone();
        let mut files = Vec::new();
        for (drive, core_dir) in dir.core_dirs(core) {
            clean_core_dir(&core_dir)?;
            files.extend(chunk_files_in(drive, &core_dir).map_err(system_error(&core_dir, "list it"))?);
        }
        Ok(files
            .into_iter()
            .map(move |file| sync(&dir.chunk_path(core, file)).and_then(|()| load_file(&dir, core, file, 0))))
    }

    /// Restores the length of a file, writes its slot table and closes it, durably. Idempotent. Blocking; call it
    /// before the file is used.
    pub fn repair(dir: &DataDir, core: CoreId, found: &ChunkFileIndex) -> Result<(), ChunkOpenError> {
        let path = dir.view().chunk_path(core, found.file);
        let node = dir.view().node();
        let file = found.file;
        let signature = found.signature;
        let header = ChunkFileHeader { node, core, file, signature, is_open: false, list: None }.encode();
        repair(&path, &header, &found.table).map_err(system_error(&path, "repair it"))
    }

    /// As `load`, but changes nothing, and goes on after unreadable blocks, and after a drive that cannot be listed.
    /// For inspectors; a running node may write meanwhile. Blocking.
    pub fn inspect(dir: &DataDirView, core: CoreId) -> impl Iterator<Item = Result<FoundChunkFile, ChunkOpenError>> {
        let files = dir.core_dirs(core).flat_map(|(drive, core_dir)| match chunk_files_in(drive, &core_dir) {
            Ok(files) => files.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(system_error(&core_dir, "list it")(error))],
        });
        files.filter_map(move |file| match file.map(|file| load_file(dir, core, file, SKIPS_MAX)) {
            // Its node has removed it meanwhile.
            Ok(Err(error))
                if error.path().symlink_metadata().is_err_and(|why| why.kind() == io::ErrorKind::NotFound) =>
            {
                None
            }
            loaded => Some(loaded.and_then(|loaded| loaded)),
        })
    }

    /// The files that the inventory lists, but that are missing from their drive. Blocking.
    #[must_use]
    pub fn absent(dir: &DataDirView, core: CoreId) -> Vec<PathBuf> {
        let mut files = inventory::Inventory::read(dir, core).files;
        files.sort_unstable();
        files.retain(|file| dir.drives().any(|(drive, _)| drive == drive_of(*file)));
        // A running node removes the entry before its file.
        files.retain(|file| {
            matches!(dir.chunk_path(core, *file).try_exists(), Ok(false))
                && inventory::entry_of_file(dir, core, *file).exists()
        });
        files.into_iter().map(|file| dir.chunk_path(core, file)).collect()
    }

    /// Starts with no file known or open.
    #[must_use]
    pub fn new(dir: &DataDir, core: CoreId, pool: BufferPool) -> ChunkFiles {
        let queues = dir.view().drives().map(|(drive, _)| (drive, dir.queue(drive))).collect();
        let dir = dir.view().clone();
        let budgets = |units| dir.drives().map(|(drive, _)| (drive, FairSemaphore::new(units))).collect();
        let [opening, reading, writing] = [1, IO_UNITS_MAX, IO_UNITS_MAX].map(budgets);
        let open_max = descriptors::chunk_files_max(descriptors::limit().unwrap_or(0), dir.cores());
        let open = RefCell::new(OpenFiles::new(open_max as usize));
        let inner = ChunkFilesInner {
            dir,
            core,
            pool,
            known: RefCell::default(),
            without_inodes: RefCell::default(),
            open,
            opening,
            reading,
            writing,
            queues,
            log_drive_depth: WriteDepth::new(IO_UNITS_MAX),
            last_error_logged: Cell::default(),
        };
        ChunkFiles { inner: Rc::new(inner) }
    }

    /// Registers an existing file, which `missing` checks from now on.
    pub fn add(&self, file: FileId) {
        self.inner.known.borrow_mut().insert(file);
    }

    /// Removes a closed file that nobody reads.
    pub async fn remove(&self, file: FileId) -> io::Result<()> {
        self.inner.known.borrow_mut().remove(&file);
        let opened = self.inner.open.borrow_mut().remove(file);
        close(opened).await?;
        let path = self.path(file);
        let entry = inventory::entry_of_file(&self.inner.dir, self.inner.core, file);
        let _room = self.inner.admit(file, DriveWork::FILE).await;
        new_file::blocking(move || {
            _ = std::fs::remove_file(entry);
            std::fs::remove_file(path)
        })
        .await
    }

    async fn open_to_write(&self, file: FileId) -> io::Result<()> {
        let opened = Rc::new(direct_io::open(&self.path(file), libc::O_DSYNC).await?);
        self.add(file);
        let evicted = self.inner.open.borrow_mut().keep_writable(file, opened);
        close(evicted).await
    }

    /// Creates a chunk file, open, which must not exist. Without disk space or a descriptor, no partial file is left.
    pub async fn create(&self, file: FileId, signature: u64) -> DiskOutcome<()> {
        let inner = &*self.inner;
        let path = inner.dir.chunk_path(inner.core, file);
        let header = inner.header(file, signature).encode();
        let new = FileSpec {
            bytes: FILE_BYTES,
            zeroed_bytes: DATA_OFFSET,
            header: &header,
            spare: None,
            may_zero_slowly: &|_| false,
        };
        let room = inner.admit(file, DriveWork::FILE).await;
        let created = new_file::create(&path, new).await;
        drop(room);
        match outcome(created)? {
            Ok(()) => {}
            Err(error) => return Ok(Err(error)),
        }
        let entry = inventory::entry_of_file(&inner.dir, inner.core, file);
        _ = new_file::blocking(move || inventory::add(&entry)).await;
        self.open_to_write(file).await.map(Ok)
    }

    /// Writes chunks next to each other into an extent that they fill, each with its slot in front. Durable when it
    /// returns.
    pub async fn write(&self, extent: Extent, chunks: Vec<(ChunkBytes, [u8; SLOT_BYTES])>) -> io::Result<()> {
        if drive_of(extent.file) != DriveId(0) {
            return self.write_now(extent, &chunks).await;
        }
        let admission = self.inner.log_drive_depth.admit().await;
        self.write_now(extent, &chunks).await?;
        self.inner.log_drive_depth.on_written(admission, Instant::now());
        Ok(())
    }

    async fn write_now(&self, extent: Extent, chunks: &[(ChunkBytes, [u8; SLOT_BYTES])]) -> io::Result<()> {
        let blocks: u32 = chunks.iter().map(|(chunk, _)| chunk.blocks()).sum();
        assert_eq!(extent.blocks, blocks, "extent and buffers differ");
        let file = self.inner.file(extent.file)?;
        if let [(ChunkBytes::Whole(chunk), slot)] = chunks
            && let Some(in_place) = chunk.with_slot(slot)
        {
            let _unit = self.inner.write_permit(extent.file, in_place.len()).await;
            return direct_io::write_shared(&file, in_place, offset_of(extent)).await;
        }
        let mut joined = allocate_dma_buffer_global(blocks as usize * BLOCK_BYTES);
        join(chunks, &mut joined);
        let _unit = self.inner.write_permit(extent.file, joined.len()).await;
        direct_io::write(&file, joined, offset_of(extent)).await
    }

    /// Allocates the holes and shared blocks that copying left in a file, unless that takes from the reserve. Returns
    /// whether the file may be opened for writing.
    pub async fn allocate(&self, file: FileId, reserve_bytes: u64) -> io::Result<bool> {
        let path = self.path(file);
        let _room = self.inner.admit(file, DriveWork::FILE).await;
        new_file::blocking(move || allocation::allocate_above_reserve(&path, FILE_BYTES, reserve_bytes)).await
    }

    /// Opens a file for new chunks, and durably marks it as open in its header.
    pub async fn open(&self, file: FileId, signature: u64) -> io::Result<()> {
        self.open_to_write(file).await?;
        self.write_header(self.inner.header(file, signature)).await
    }

    /// Closes a file for new chunks: writes its slot table, and then marks it as closed in its header.
    pub async fn close_file(&self, file: FileId, signature: u64, table: &[u8], is_list: bool) -> io::Result<()> {
        assert!(table.len() == TABLE_BYTES || is_list && table.len() < TABLE_BYTES, "a table of {} bytes", table.len());
        let opened = self.inner.file(file)?;
        for (number, piece) in table.chunks(TABLE_PIECE_BYTES).enumerate() {
            let buffer = direct_io::padded(piece);
            let _unit = self.inner.write_permit(file, buffer.len()).await;
            direct_io::write(&opened, buffer, TABLE_OFFSET + (number * TABLE_PIECE_BYTES) as u64).await?;
        }
        let list = if is_list { Some(((table.len() / SLOT_BYTES) as u32, crc32fast::hash(table))) } else { None };
        self.write_header(ChunkFileHeader { is_open: false, list, ..self.inner.header(file, signature) }).await?;
        self.inner.open.borrow_mut().remove(file);
        let evicted = self.inner.open.borrow_mut().keep_readable(file, opened);
        close(evicted).await
    }

    async fn write_header(&self, header: ChunkFileHeader) -> io::Result<()> {
        let opened = self.inner.file(header.file)?;
        // The header has its block to itself.
        let block = direct_io::padded(&header.encode()[..]);
        let _room = self.inner.admit(header.file, DriveWork::Write(block.len())).await;
        direct_io::write(&opened, block, 0).await
    }

    /// Reads an extent into a new buffer without a copy: header, payload and padding.
    ///
    /// Does not check the bytes.
    pub async fn read(&self, extent: Extent) -> Result<ChunkBuffer, DiskError> {
        match self.inner.read(extent).await {
            Ok(result) => Ok(self.inner.pool.adopt_read(DmaBuffer::from(result))),
            Err(error) => {
                if self.inner.last_error_logged.get().is_none_or(|then| then.elapsed() >= ERROR_LOG_INTERVAL) {
                    self.inner.last_error_logged.set(Some(Instant::now()));
                    let path = self.path(extent.file);
                    tracing::error!(path = %path.display(), %error, "cannot read a chunk; using other copies, and trying again");
                }
                Err(if is_forbidden(&error) { DiskError::Forbidden } else { file_reads::classify_error(&error) })
            }
        }
    }

    /// Reads extents that follow each other in a file, with one request. Each gets a buffer of its own, so that none
    /// keeps the memory of the others, and a result of its own, so that a bad sector costs only its chunk.
    pub async fn read_run(&self, extents: &[Extent]) -> Vec<Result<ChunkBuffer, DiskError>> {
        assert!(extents.is_sorted_by(Extent::is_followed_by), "{extents:?} are no run");
        let blocks = extents.iter().map(|extent| extent.blocks).sum();
        if let [first, _, ..] = extents
            && let Ok(joined) = self.inner.read(Extent { blocks, ..*first }).await
        {
            let part = |extent: &Extent| {
                let mut buffer = allocate_dma_buffer_global(extent.blocks as usize * BLOCK_BYTES);
                let bytes = &joined[(extent.block - first.block) as usize * BLOCK_BYTES..][..buffer.len()];
                buffer.as_bytes_mut().copy_from_slice(bytes);
                Ok(self.inner.pool.adopt_read(buffer))
            };
            return extents.iter().map(part).collect();
        }
        let mut results = Vec::new();
        for &extent in extents {
            results.push(self.read(extent).await);
        }
        results
    }

    /// Closes every file. Without it, descriptors stay open when the executor ends before the process does.
    pub async fn close(self) -> io::Result<()> {
        let open = std::mem::take(&mut *self.inner.open.borrow_mut());
        for file in open.into_all() {
            close(Some(file)).await?;
        }
        Ok(())
    }

    /// The limit on the requests of all cores to a drive.
    #[must_use]
    pub fn queue(&self, drive: DriveId) -> DriveQueue {
        self.inner.queues[&drive].clone()
    }

    /// Where a file is.
    #[must_use]
    pub fn path(&self, file: FileId) -> PathBuf {
        self.inner.dir.chunk_path(self.inner.core, file)
    }

    /// Finds a folder or file of this core that was deleted or moved. Writes to such a file still succeed, but are lost
    /// when the process ends. Each call checks a few files from `next` on, and advances `next`.
    pub async fn missing(&self, drive: DriveId, next: &mut FileId) -> Option<PathBuf> {
        let dir = &self.inner.dir;
        let from = first_file(drive).max(*next);
        let files: Vec<FileId> = {
            let known = self.inner.known.borrow();
            known.range(from..).copied().take_while(|file| drive_of(*file) == drive).take(CHECKED_FILES_MAX).collect()
        };
        *next = files.get(CHECKED_FILES_MAX - 1).copied().unwrap_or_default();
        let folders = dir.core_dirs(self.inner.core).filter(|(other, _)| *other == drive).map(|(_, path)| path);
        let mut paths: Vec<PathBuf> = folders.chain(files.iter().map(|file| self.path(*file))).collect();
        if drive == DriveId(0) {
            paths.push(dir.log_dir());
        }
        let path =
            executor::blocking(move || paths.into_iter().find(|path| matches!(path.try_exists(), Ok(false)))).await?;
        let was_removed = |file: &FileId| self.path(*file) == path && !self.inner.known.borrow().contains(file);
        if files.iter().any(was_removed) {
            return None;
        }
        Some(path)
    }

    /// Free space for new files on a drive.
    pub async fn free_space(&self, drive: DriveId) -> io::Result<FilesystemSpace> {
        let dir = self.inner.dir.clone();
        let lacks_inodes = move |space: FilesystemSpace, path: &Path| {
            space.free_bytes == 0 && machine::lacks_inodes(path).unwrap_or(false)
        };
        let look =
            move || free_space(dir.drive_path(drive)).map(|space| (space, lacks_inodes(space, dir.drive_path(drive))));
        let found = executor::blocking(look).await;
        let mut without_inodes = self.inner.without_inodes.borrow_mut();
        without_inodes.remove(&drive);
        if matches!(found, Ok((_, true))) {
            without_inodes.insert(drive);
        }
        found.map(|(space, _)| space)
    }

    /// The drives that had no free inodes at their last `free_space`.
    #[must_use]
    pub fn drives_without_inodes(&self) -> BTreeSet<DriveId> {
        self.inner.without_inodes.borrow().clone()
    }
}

/// Free space for new files on a drive. Blocking.
pub fn free_space(drive: &Path) -> io::Result<FilesystemSpace> {
    // Without an inode there is no new file, however many bytes are free.
    Ok(FilesystemSpace { free_bytes: if machine::lacks_inodes(drive)? { 0 } else { machine::free_bytes(drive)? } })
}

/// A file that is still in use is closed by the drop of its last user.
async fn close(file: Option<Rc<DmaFile>>) -> io::Result<()> {
    match file.and_then(Rc::into_inner) {
        Some(file) => file.close().await.map_err(from_glommio),
        None => Ok(()),
    }
}

impl ChunkFilesInner {
    /// Waits until the file's drive takes another write.
    async fn write_permit(&self, file: FileId, bytes: usize) -> (Permit, QueueRoom) {
        let unit = self.writing[&drive_of(file)].acquire(1).await;
        (unit, self.admit(file, DriveWork::Write(bytes)).await)
    }

    async fn admit(&self, file: FileId, work: DriveWork) -> QueueRoom {
        self.queues[&drive_of(file)].admit(work).await
    }

    async fn read(&self, extent: Extent) -> io::Result<ReadResult> {
        let _unit = self.reading[&drive_of(extent.file)].acquire(1).await;
        let known = self.open.borrow_mut().readable(extent.file);
        let file = match known {
            Some(file) => file,
            None => self.open_to_read(extent.file).await?,
        };
        let bytes = extent.blocks as usize * BLOCK_BYTES;
        let _room = self.admit(extent.file, DriveWork::Read(bytes)).await;
        direct_io::read(&file, offset_of(extent), bytes).await
    }

    async fn open_to_read(&self, file: FileId) -> io::Result<Rc<DmaFile>> {
        let _alone = self.opening[&drive_of(file)].acquire(1).await;
        if let Some(opened) = self.open.borrow_mut().readable(file) {
            return Ok(opened);
        }
        let opened = Rc::new(direct_io::open_to_read(&self.dir.chunk_path(self.core, file)).await?);
        let evicted = self.open.borrow_mut().keep_readable(file, opened.clone());
        close(evicted).await.map(|()| opened)
    }

    /// The header of a file that is open for new chunks.
    fn header(&self, file: FileId, signature: u64) -> ChunkFileHeader {
        ChunkFileHeader { node: self.dir.node(), core: self.core, file, signature, is_open: true, list: None }
    }

    fn file(&self, file: FileId) -> io::Result<Rc<DmaFile>> {
        let open = self.open.borrow();
        open.writable(file).ok_or_else(|| {
            let path = self.dir.chunk_path(self.core, file);
            io::Error::new(io::ErrorKind::NotFound, format!("{} is not open", path.display()))
        })
    }
}

impl fmt::Debug for ChunkFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChunkFiles").field("core", &self.inner.core).finish_non_exhaustive()
    }
}

/// Where the bytes of a chunk begin in its file.
#[must_use]
pub fn payload_offset(slot: &Slot) -> u64 {
    DATA_OFFSET + u64::from(slot.extent.block) * BLOCK_BYTES as u64 + CHUNK_HEADER_BYTES as u64
}

pub(crate) fn offset_of(extent: Extent) -> u64 {
    let end = u64::from(extent.block) + u64::from(extent.blocks);
    assert!(extent.blocks > 0 && end <= u64::from(FILE_BLOCKS), "{extent:?} lies outside of its file");
    DATA_OFFSET + u64::from(extent.block) * BLOCK_BYTES as u64
}

/// Fills `joined` with the chunks one after the other, as they lie on disk.
fn join(chunks: &[(ChunkBytes, [u8; SLOT_BYTES])], joined: &mut DmaBuffer) {
    let mut rest = joined.as_bytes_mut();
    for (chunk, slot) in chunks {
        let (place, after) = rest.split_at_mut(chunk.blocks() as usize * BLOCK_BYTES);
        place[..SLOT_BYTES].copy_from_slice(slot);
        place[SLOT_BYTES..CHUNK_HEADER_BYTES].fill(0);
        let bytes = chunk.bytes();
        let (payload, padding) = place[CHUNK_HEADER_BYTES..].split_at_mut(bytes.len());
        payload.copy_from_slice(bytes);
        padding.fill(0);
        rest = after;
    }
    assert!(rest.is_empty(), "the chunks fill the buffer");
}

/// Removes the unfinished files of a core's directory, and makes the others' names durable.
pub(crate) fn clean_core_dir(core_dir: &Path) -> Result<(), ChunkOpenError> {
    remove_unfinished(core_dir).map_err(system_error(core_dir, "remove unfinished files"))?;
    sync_dir(core_dir).map_err(system_error(core_dir, "sync it"))
}

/// Makes durable what an earlier process wrote.
pub(crate) fn sync(path: &Path) -> Result<(), ChunkOpenError> {
    file_reads::open(path).map_err(system_error(path, "open it"))?.sync_data().map_err(system_error(path, "sync it"))
}

/// Reads a file that was cut off as if it had its full length, and a damaged header as if it were the right one. Up to
/// `skips` unreadable blocks count as damaged.
pub(crate) fn load_file(
    dir: &DataDirView,
    core: CoreId,
    file: FileId,
    mut skips: u32,
) -> Result<FoundChunkFile, ChunkOpenError> {
    let path = dir.chunk_path(core, file);
    let opened = file_reads::open(&path).map_err(system_error(&path, "open it"))?;
    let length = opened.metadata().map_err(system_error(&path, "find its length"))?.len();
    let mut sector = Box::new([0; SECTOR_BYTES]);
    read_ahead(&opened, false);
    read_skipping(&opened, length, &mut sector[..], 0, &mut skips).map_err(system_error(&path, "read its header"))?;
    let mut repairs = Vec::new();
    let header = match ChunkFileHeader::decode(&sector) {
        Ok(found) if (found.node, found.core, found.file) == (dir.node(), core, file) => Some(found),
        Ok(found) => return Err(ChunkOpenError::NotOurs { path, found }),
        Err(ChunkHeaderError::Version { found }) => return Err(ChunkOpenError::Version { path, found }),
        Err(ChunkHeaderError::Damaged) => {
            repairs.push(FileRepair::ChunkFileHeader { path: path.clone() });
            None
        }
    };
    if length < FILE_BYTES {
        repairs.push(FileRepair::ChunkFileLength { path: path.clone(), found: length });
    }
    let list = header.and_then(|header| header.list);
    let mut table = vec![0; list.map_or(TABLE_BYTES, |(count, _)| count.min(FILE_BLOCKS) as usize * SLOT_BYTES)];
    read_skipping(&opened, length, &mut table, TABLE_OFFSET, &mut skips)
        .map_err(system_error(&path, "read its slot table"))?;
    let damaged_in = |header: &ChunkFileHeader| match list {
        Some((_, checksum)) if checksum == crc32fast::hash(&table) => 0,
        Some(_) => (table.len() / SLOT_BYTES - slots_in(&table, file, header.signature).count()).max(1),
        None => damaged_slots(&table, file, header.signature),
    };
    let is_complete = |header: &ChunkFileHeader| !header.is_open && damaged_in(header) == 0;
    if let Some(header) = header.filter(|header| is_complete(header) && length == FILE_BYTES) {
        let index = ChunkFileIndex { file, signature: header.signature, table };
        return Ok(FoundChunkFile { index, repairs, damaged_slots: 0, is_open: false });
    }
    read_ahead(&opened, true);
    let front = read_inline_slots(&opened, length, &mut skips).map_err(system_error(&path, "read it"))?;
    let signature = header.map_or_else(|| most_frequent_signature(file, &table, &front), |header| header.signature);
    // The table of an open file is stale, so its bad slots do not count.
    let damaged_slots = header.filter(|header| !header.is_open).map_or(0, |header| damaged_in(&header));
    let in_front = front
        .chunks_exact(SLOT_BYTES)
        .zip(0..)
        .filter_map(|(bytes, block)| Slot::decode(bytes, file, block, signature));
    // Chunks that were cut off count as missing before anybody reads them.
    let is_there = |slot: &Slot| payload_offset(slot) + u64::from(slot.length) <= length;
    let table = table_of(slots_in(&table, file, signature).chain(in_front).filter(is_there), signature);
    let index = ChunkFileIndex { file, signature, table };
    Ok(FoundChunkFile { index, repairs, damaged_slots, is_open: true })
}

/// Reads the bytes at the start of every block of the data region, where a chunk's inline slot would be.
fn read_inline_slots(file: &File, length: u64, skips: &mut u32) -> io::Result<Vec<u8>> {
    let mut fronts = Vec::with_capacity(TABLE_BYTES);
    let mut piece = vec![0; SCAN_PIECE_BYTES];
    for offset in (DATA_OFFSET..FILE_BYTES).step_by(SCAN_PIECE_BYTES) {
        piece.fill(0);
        read_skipping(file, length, &mut piece, offset, skips)?;
        for block in piece.chunks_exact(BLOCK_BYTES) {
            fronts.extend_from_slice(&block[..SLOT_BYTES]);
        }
    }
    Ok(fronts)
}

/// The signature of a file whose header is damaged, as its slots have it.
fn most_frequent_signature(file: FileId, table: &[u8], front: &[u8]) -> u64 {
    let mut counts: BTreeMap<u64, u32> = BTreeMap::new();
    let slots = entries_in(table).chain(front.chunks_exact(SLOT_BYTES).zip(0..));
    for found in slots.filter_map(|(slot, block)| signature_at(slot, file, block)) {
        *counts.entry(found).or_default() += 1;
    }
    counts.into_iter().max_by_key(|&(_, count)| count).map_or(0, |(signature, _)| signature)
}

/// Fills unreadable blocks with bytes that are neither a header, a slot nor an empty slot, as long as `skips` last.
fn read_skipping(file: &File, length: u64, bytes: &mut [u8], offset: u64, skips: &mut u32) -> io::Result<()> {
    match read_up_to_end(file, length, bytes, offset) {
        Err(error) if *skips > 0 && is_device_fault(&error) => {}
        result => return result,
    }
    for (block, at) in bytes.chunks_mut(BLOCK_BYTES).zip((offset..).step_by(BLOCK_BYTES)) {
        match read_up_to_end(file, length, block, at) {
            Err(error) if *skips > 0 && is_device_fault(&error) => {
                *skips -= 1;
                block.fill(0xff);
            }
            result => result?,
        }
    }
    Ok(())
}

fn read_up_to_end(file: &File, length: u64, bytes: &mut [u8], offset: u64) -> io::Result<()> {
    let rest = usize::try_from(length.saturating_sub(offset)).unwrap_or(usize::MAX);
    let there = rest.min(bytes.len());
    file.read_exact_at(&mut bytes[..there], offset)
}

fn repair(path: &Path, header: &[u8; SECTOR_BYTES], table: &[u8]) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    let bytes = if file.metadata()?.len() < FILE_BYTES { FILE_BYTES } else { DATA_OFFSET };
    lengthen(&mut file, |file| allocation::allocate(file, bytes))?;
    file.write_all_at(table, TABLE_OFFSET)?;
    file.sync_data()?;
    // The whole block, or the kernel would read it first, and it may be unreadable.
    file.write_all_at(&[&header[..], &[0; BLOCK_BYTES - SECTOR_BYTES]].concat(), 0)?;
    file.sync_all()
}

/// Turns the kernel's readahead on or off: it would read far more than a header and a list. This is only a hint, so a
/// failure does not matter.
#[allow(unsafe_code)]
fn read_ahead(file: &File, is_wanted: bool) {
    let advice = if is_wanted { libc::POSIX_FADV_NORMAL } else { libc::POSIX_FADV_RANDOM };
    // SAFETY: the descriptor is open as long as `file` is borrowed; the call takes no memory of ours.
    unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, advice) };
}

#[cfg(test)]
#[path = "chunk_files_test.rs"]
mod tests;
