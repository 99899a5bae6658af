//! Snapshots of the replicated state on disk: read whole at start; written in parts, by O_DIRECT so that a large one
//! leaves no dirty pages for the next sync of the log.
//!
//! A full disk must not stop snapshots, because without them no log segment can be used again. So a preallocated file,
//! the ballast, reserves space. It is shortened when the disk is full, and lengthened when a snapshot was removed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::rc::Rc;

use glommio::io::DmaFile;
use logic::io::events::{DiskError, SnapshotFile};
use proto::ids::LogIndex;
use proto::limits::{BLOCK_BYTES, SECTOR_BYTES};

use crate::allocation::{allocate, allocated_bytes};
use crate::dir::{DataDir, DataDirView, publish, remove_unfinished, sync_dir};
use crate::direct_io;
use crate::error::{DiskOutcome, from_glommio, is_device_fault, is_no_space, outcome};
use crate::file_reads;
use crate::log_files::SegmentMap;
use crate::machine::free_bytes;
use crate::new_file::blocking;
use crate::page_folder::{PageFolder, read_part};

/// Least length of the ballast. It is also long enough for two snapshots like the newest one.
const BALLAST_BYTES_MIN: u64 = 16 << 20;
/// The ballast is shortened by at least this much, because the filesystem needs some space for itself.
const BALLAST_STEP_BYTES: u64 = 1 << 20;
/// Bytes of a snapshot that a start reads at once: they should stay in the processor's cache.
const PART_BYTES: usize = 256 << 10;

/// The snapshots as found at start, mapped.
#[derive(Debug)]
pub struct SnapshotMaps {
    // `None`: the device fails to read that snapshot.
    maps: Vec<(LogIndex, Option<SegmentMap>)>,
    /// The page files of these snapshots.
    pub pages: PageFolder,
}

impl SnapshotMaps {
    /// Removes unfinished snapshots and maps the others. One that the device fails to read looks empty, and
    /// `unreadable` names it. Any other error is returned. Blocking.
    pub fn open(dir: &DataDir) -> io::Result<SnapshotMaps> {
        let path = dir.view().snapshots_dir();
        remove_unfinished(&path)?;
        sync_dir(&path)?;
        size_ballast(dir.view(), None);
        SnapshotMaps::inspect(dir.view())
    }

    /// As `open`, but changes nothing. Blocking.
    pub fn inspect(dir: &DataDirView) -> io::Result<SnapshotMaps> {
        let mut maps = Vec::new();
        for index in dir.snapshots()? {
            let path = dir.snapshot_path(index);
            let map = match SegmentMap::open(&path).and_then(|map| map.touch(0, map.len()).map(|()| map)) {
                Ok(map) => Some(map),
                Err(error) if is_device_fault(&error) => {
                    tracing::warn!(path = %path.display(), %error, "a snapshot cannot be read");
                    None
                }
                Err(error) => return Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
            };
            maps.push((index, map));
        }
        Ok(SnapshotMaps { maps, pages: PageFolder::list(&dir.snapshots_dir())? })
    }

    /// The newest snapshot that the device failed to read. It may be intact.
    #[must_use]
    pub fn unreadable(&self) -> Option<LogIndex> {
        self.maps.iter().rfind(|(_, map)| map.is_none()).map(|(index, _)| *index)
    }

    /// Their indexes and bytes, ascending.
    #[must_use]
    pub fn contents(&self) -> Vec<(LogIndex, &[u8])> {
        self.maps.iter().map(|(index, map)| (*index, map.as_deref().unwrap_or_default())).collect()
    }
}

/// Reads the newest snapshot part by part. Ends silently at an error, which `SnapshotMaps` reports. Blocking.
#[must_use]
pub fn newest_in_parts(dir: &DataDirView) -> Option<impl Iterator<Item = Vec<u8>>> {
    let mut file = file_reads::open(&dir.snapshot_path(dir.snapshots().ok()?.pop()?)).ok()?;
    Some(std::iter::from_fn(move || {
        let mut part = vec![0; PART_BYTES];
        let read = file.read(&mut part).ok().filter(|read| *read > 0)?;
        part.truncate(read);
        Some(part)
    }))
}

/// Writes and reads snapshots while the node runs. Belongs to core 0's executor. Each snapshot takes one call at a
/// time.
#[derive(Debug)]
pub struct SnapshotFiles {
    dir: DataDirView,
    // Unfinished snapshots.
    open: RefCell<BTreeMap<SnapshotFile, UnfinishedSnapshot>>,
    ballast_bytes: Cell<Option<u64>>,
}

/// A snapshot that is being written. Its parts are whole sectors, but writes are whole blocks: each begins with what
/// the last one left in its last block, and `finish` cuts the padding off.
#[derive(Debug)]
struct UnfinishedSnapshot {
    file: Rc<DmaFile>,
    length: u64,
    // The last `length % BLOCK_BYTES` bytes.
    tail: Vec<u8>,
}

impl SnapshotFiles {
    /// For the directory of this process.
    #[must_use]
    pub fn new(dir: &DataDir) -> SnapshotFiles {
        SnapshotFiles { dir: dir.view().clone(), open: RefCell::default(), ballast_bytes: Cell::default() }
    }

    /// Appends whole sectors. The write at offset 0 begins a new file. Nothing is durable before `finish`.
    pub async fn write(&self, which: SnapshotFile, offset: u64, bytes: Vec<u8>) -> DiskOutcome<()> {
        assert!(bytes.len().is_multiple_of(SECTOR_BYTES), "{} bytes are not whole sectors", bytes.len());
        let result = match self.try_write(which, offset, &bytes).await {
            // A write that fits in part is short.
            Err(error) if is_no_space(&error) || error.kind() == io::ErrorKind::WriteZero => {
                let dir = self.dir.clone();
                let wanted = bytes.len() as u64;
                blocking(move || shorten_ballast(&dir, wanted)).await?;
                self.try_write(which, offset, &bytes).await
            }
            result => result,
        };
        match result {
            Err(error) if error.kind() == io::ErrorKind::WriteZero => Ok(Err(DiskError::NoSpace)),
            result => outcome(result),
        }
    }

    async fn try_write(&self, which: SnapshotFile, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if offset == 0 {
            self.abandon(which).await?;
            let file = direct_io::create(&self.dir.snapshot_file_path(which).with_extension("new")).await?;
            self.open
                .borrow_mut()
                .insert(which, UnfinishedSnapshot { file: Rc::new(file), length: 0, tail: Vec::new() });
        }
        let (file, start, mut joined) = match self.open.borrow().get(&which) {
            Some(UnfinishedSnapshot { file, length, tail }) => {
                assert_eq!(offset, *length, "the parts of a snapshot are written in order");
                (file.clone(), offset - tail.len() as u64, [tail, bytes].concat())
            }
            None => return Err(not_begun()),
        };
        direct_io::write(&file, direct_io::padded(&joined), start).await?;
        if let Some(unfinished) = self.open.borrow_mut().get_mut(&which) {
            unfinished.length = offset + bytes.len() as u64;
            unfinished.tail = joined.split_off(joined.len() - joined.len() % BLOCK_BYTES);
        }
        Ok(())
    }

    /// Makes the snapshot durable and gives it its final name.
    pub async fn finish(&self, which: SnapshotFile) -> DiskOutcome<()> {
        outcome(self.try_finish(which).await)
    }

    async fn try_finish(&self, which: SnapshotFile) -> io::Result<()> {
        let length = self.open.borrow().get(&which).map(|unfinished| unfinished.length).ok_or_else(not_begun)?;
        self.close(which).await?;
        let path = self.dir.snapshot_file_path(which);
        blocking(move || {
            let new = path.with_extension("new");
            let file = File::options().write(true).open(&new)?;
            file.set_len(length)?;
            file.sync_all()?;
            publish(&new, &path)
        })
        .await
    }

    /// Reads at most `length` bytes of a finished snapshot; fewer at its end. `Unreadable`: the device failed, or the
    /// file is gone.
    pub async fn read(&self, which: SnapshotFile, offset: u64, length: u32) -> Result<Vec<u8>, DiskError> {
        let path = self.dir.snapshot_file_path(which);
        let read = blocking(move || read_part(&path, offset, length));
        read.await.map_err(|error| {
            tracing::error!(?which, offset, %error, "cannot read a snapshot");
            let is_gone = error.kind() == io::ErrorKind::NotFound;
            if is_gone || is_device_fault(&error) { DiskError::Unreadable } else { DiskError::Refused }
        })
    }

    /// Removes the snapshot, finished or not.
    pub async fn remove(&self, which: SnapshotFile) -> io::Result<()> {
        self.abandon(which).await?;
        let dir = self.dir.clone();
        let ballast_bytes = self.ballast_bytes.get();
        blocking(move || {
            remove_if_there(fs::remove_file(dir.snapshot_file_path(which)))?;
            size_ballast(&dir, ballast_bytes);
            Ok(())
        })
        .await
    }

    /// Gives the ballast at least this length from now on, as far as the disk has space.
    pub async fn keep_ballast(&self, bytes: u64) {
        self.ballast_bytes.set(Some(bytes));
        let dir = self.dir.clone();
        executor::blocking(move || size_ballast(&dir, Some(bytes))).await;
    }

    /// Closes all open files.
    pub async fn close_all(&self) -> io::Result<()> {
        let open: Vec<SnapshotFile> = self.open.borrow().keys().copied().collect();
        for which in open {
            self.close(which).await?;
        }
        Ok(())
    }

    async fn abandon(&self, which: SnapshotFile) -> io::Result<()> {
        self.close(which).await?;
        let new = self.dir.snapshot_file_path(which).with_extension("new");
        blocking(move || remove_if_there(fs::remove_file(&new))).await
    }

    async fn close(&self, which: SnapshotFile) -> io::Result<()> {
        let file = self.open.borrow_mut().remove(&which);
        match file.map(|unfinished| Rc::try_unwrap(unfinished.file)) {
            Some(Ok(file)) => file.close().await.map_err(from_glommio),
            _ => Ok(()),
        }
    }
}

fn not_begun() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "the snapshot was not begun")
}

/// Reserves space for the next snapshots, as far as the disk has it. No space is released until `wanted` is known.
fn size_ballast(dir: &DataDirView, wanted: Option<u64>) {
    let newest = dir.snapshots().ok().and_then(|indexes| fs::metadata(dir.snapshot_path(*indexes.last()?)).ok());
    let least = newest.map_or(0, |newest| 2 * newest.len()).max(BALLAST_BYTES_MIN);
    let size = |file: File| {
        let found = file.metadata()?;
        // Shortening it must free space, so it may have no holes.
        let length = if allocated_bytes(&found) == found.len() { found.len() } else { file.set_len(0).map(|()| 0)? };
        // The log needs what is free, too.
        let bytes = wanted.unwrap_or(length).min(length + free_bytes(dir.path())? / 2).max(least);
        if bytes < length { file.set_len(bytes) } else { allocate(&file, bytes) }
    };
    let file = File::options().create(true).truncate(false).write(true).open(dir.ballast_path());
    if let Err(error) = file.and_then(size) {
        tracing::warn!(%error, "cannot reserve disk space for the next snapshot: free space on the data directory's disk");
    }
}

fn shorten_ballast(dir: &DataDirView, bytes: u64) -> io::Result<()> {
    let file = match File::options().write(true).open(dir.ballast_path()) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    let length = file.metadata()?.len();
    file.set_len(length.saturating_sub(bytes.max(BALLAST_STEP_BYTES)))
}

fn remove_if_there(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proto::ids::NodeId;

    use super::*;
    use crate::test_dir::test_dir;

    #[test]
    fn snapshot_appears_under_its_name_only_when_it_is_finished() {
        let temp = test_dir();
        let dir = DataDir::open(temp.path(), NodeId(1), 1, true).unwrap();
        let (one, other) = (LogIndex(77), LogIndex(80));
        executor::run("snapshots", async {
            let files = SnapshotFiles::new(&dir);
            files.write(SnapshotFile::Root(one), 0, vec![1; 1024]).await.unwrap().unwrap();
            files.write(SnapshotFile::Root(other), 0, vec![3; 512]).await.unwrap().unwrap();
            files.write(SnapshotFile::Root(one), 1024, vec![2; 512]).await.unwrap().unwrap();
            assert!(dir.view().snapshots().unwrap().is_empty());
            files.finish(SnapshotFile::Root(one)).await.unwrap().unwrap();
            assert_eq!(dir.view().snapshots().unwrap(), [one]);
            let whole = [vec![1; 1024], vec![2; 512]].concat();
            assert_eq!(files.read(SnapshotFile::Root(one), 0, 4096).await.unwrap(), whole);
            assert_eq!(files.read(SnapshotFile::Root(one), 512, 512).await.unwrap(), whole[512..1024]);
            assert!(files.read(SnapshotFile::Root(one), 1536, 512).await.unwrap().is_empty());
            assert_eq!(files.read(SnapshotFile::Root(other), 0, 512).await, Err(DiskError::Unreadable));
            // A write at offset 0 starts the file again.
            files.write(SnapshotFile::Root(other), 0, vec![4; 512]).await.unwrap().unwrap();
            files.finish(SnapshotFile::Root(other)).await.unwrap().unwrap();
            assert_eq!(
                SnapshotMaps::inspect(dir.view()).unwrap().contents(),
                [(one, &whole[..]), (other, &[4; 512][..])]
            );
            files.remove(SnapshotFile::Root(one)).await.unwrap();
            files.remove(SnapshotFile::Root(one)).await.unwrap();
            files.write(SnapshotFile::Root(one), 0, vec![9; 512]).await.unwrap().unwrap();
            files.close_all().await.unwrap();
        })
        .unwrap();
        assert_eq!(SnapshotMaps::open(&dir).unwrap().contents(), [(other, &[4; 512][..])]);
        assert_eq!(fs::read_dir(dir.view().snapshots_dir()).unwrap().count(), 2, "the finished one and the ballast");
    }

    #[test]
    fn parts_that_end_anywhere_in_a_block_are_joined_without_padding() {
        let temp = test_dir();
        let dir = DataDir::open(temp.path(), NodeId(1), 1, true).unwrap();
        let mut whole = Vec::new();
        executor::run("parts", async {
            let files = SnapshotFiles::new(&dir);
            for (value, sectors) in (1..).zip([1, 2, 5, 8, 3, 13, 1, 600, 7, 1]) {
                let part = vec![value; sectors * SECTOR_BYTES];
                files.write(SnapshotFile::Root(LogIndex(1)), whole.len() as u64, part.clone()).await.unwrap().unwrap();
                whole.extend(part);
            }
            files.finish(SnapshotFile::Root(LogIndex(1))).await.unwrap().unwrap();
        })
        .unwrap();
        assert!(fs::read(dir.view().snapshot_path(LogIndex(1))).unwrap() == whole);
    }

    #[test]
    fn ballast_keeps_space_for_two_more_snapshots() {
        let temp = test_dir();
        let dir = DataDir::open(temp.path(), NodeId(1), 1, true).unwrap();
        let length = || fs::metadata(dir.view().ballast_path()).unwrap().len();
        SnapshotMaps::open(&dir).unwrap();
        assert_eq!(length(), BALLAST_BYTES_MIN);
        shorten_ballast(dir.view(), 5 << 20).unwrap();
        assert_eq!(length(), BALLAST_BYTES_MIN - (5 << 20));
        shorten_ballast(dir.view(), 512).unwrap();
        assert_eq!(length(), BALLAST_BYTES_MIN - (6 << 20));
        shorten_ballast(dir.view(), BALLAST_BYTES_MIN).unwrap();
        assert_eq!(length(), 0);
        fs::write(dir.view().snapshot_path(LogIndex(3)), vec![1; 10 << 20]).unwrap();
        executor::run("ballast", async {
            SnapshotFiles::new(&dir).remove(SnapshotFile::Root(LogIndex(1))).await.unwrap()
        })
        .unwrap();
        assert_eq!(length(), 20 << 20);
    }

    #[test]
    fn a_snapshot_that_cannot_be_opened_right_now_is_not_treated_as_damaged() {
        let temp = test_dir();
        let dir = DataDir::open(temp.path(), NodeId(1), 1, true).unwrap();
        let (good, odd) = (dir.view().snapshot_path(LogIndex(5)), dir.view().snapshot_path(LogIndex(9)));
        fs::write(&good, [1; 512]).unwrap();
        // A symbolic link to itself cannot be opened by any user, as if a permission were missing.
        std::os::unix::fs::symlink(&odd, &odd).unwrap();
        for found in [SnapshotMaps::inspect(dir.view()), SnapshotMaps::open(&dir)] {
            let error = found.unwrap_err().to_string();
            assert!(error.contains("0000000000000009.snap"), "{error}");
        }
        executor::run("refused", async {
            let files = SnapshotFiles::new(&dir);
            assert_eq!(files.read(SnapshotFile::Root(LogIndex(9)), 0, 512).await, Err(DiskError::Refused));
            assert_eq!(
                files.read(SnapshotFile::Root(LogIndex(7)), 0, 512).await,
                Err(DiskError::Unreadable),
                "it is gone"
            );
        })
        .unwrap();
        fs::remove_file(&odd).unwrap();
        // An emptied snapshot is damaged.
        fs::write(&odd, []).unwrap();
        assert_eq!(
            SnapshotMaps::open(&dir).unwrap().contents(),
            [(LogIndex(5), &[1; 512][..]), (LogIndex(9), &[][..])]
        );
    }
}
