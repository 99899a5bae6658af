//! The snapshots on a simulated disk.

use std::collections::BTreeMap;

use logic::group::snapshot::{check_copy, describe, files_of, load};
use logic::group::state::State;
use logic::io::events::SnapshotFile;
use proto::ids::{ClusterId, LogIndex};

use crate::environment::disk::garble;
use crate::random::Random;

const SECTOR: usize = 512;

/// A part of a snapshot on its way to the disk.
#[derive(Clone, Debug)]
pub struct SnapshotPart {
    /// The snapshot.
    pub file: SnapshotFile,
    /// Its place in the file.
    pub offset: u64,
    /// Its bytes.
    pub bytes: Vec<u8>,
}

/// Bytes of the ballast, which reserves space for snapshots on a full disk.
const BALLAST_BYTES: usize = 64 << 10;

/// Finished snapshots, and unfinished ones, which vanish with their process.
#[derive(Clone, Debug, Default)]
pub struct SnapshotDisk {
    /// Finished.
    pub whole: BTreeMap<SnapshotFile, Vec<u8>>,
    unfinished: BTreeMap<SnapshotFile, Vec<u8>>,
    // Of the ballast.
    spent_bytes: usize,
}

impl SnapshotDisk {
    /// Makes space for a part on a full disk. `false` if the ballast is not enough.
    pub fn spend_ballast(&mut self, part: &SnapshotPart) -> bool {
        let is_enough = self.spent_bytes + part.bytes.len() <= BALLAST_BYTES;
        self.spent_bytes += if is_enough { part.bytes.len() } else { 0 };
        is_enough
    }

    /// Writes a part.
    pub fn write(&mut self, part: SnapshotPart) {
        if part.offset == 0 {
            self.unfinished.insert(part.file, Vec::new());
        }
        // A snapshot that was removed meanwhile is not continued.
        let Some(file) = self.unfinished.get_mut(&part.file) else { return };
        assert_eq!(file.len() as u64, part.offset, "a snapshot is written in order");
        file.extend_from_slice(&part.bytes);
    }

    /// The file is complete.
    pub fn finish(&mut self, file: SnapshotFile) {
        if let Some(bytes) = self.unfinished.remove(&file) {
            let replaced = self.whole.insert(file, bytes);
            assert!(replaced.is_none() || matches!(file, SnapshotFile::Root(_)), "{file:?} is overwritten");
            self.check_pages();
        }
    }

    /// The snapshots, ascending.
    pub fn roots(&self) -> impl DoubleEndedIterator<Item = (LogIndex, &[u8])> {
        self.whole.iter().filter_map(|(file, bytes)| match file {
            SnapshotFile::Root(index) => Some((*index, &bytes[..])),
            SnapshotFile::Pages(..) => None,
        })
    }

    /// Each root has both copies of its page files, at any moment.
    fn check_pages(&self) {
        for (index, bytes) in self.roots() {
            for copy in files_of(bytes).into_iter().flat_map(|file| file.copies()) {
                assert!(self.whole.contains_key(&copy), "the snapshot {index} lacks {copy:?}");
            }
        }
    }

    /// The state of the newest snapshot with all its descriptions, unless something is damaged.
    pub fn described(&self, cluster: ClusterId) -> Option<State> {
        let (_, mut state) = load(self.roots().next_back()?.1, cluster, &self.whole).ok()?;
        describe(&mut state, LogIndex(0)..=LogIndex(u64::MAX), &self.whole).ok().map(|()| state)
    }

    /// Removes a file; its space becomes ballast.
    pub fn remove(&mut self, file: SnapshotFile) {
        let removed = [self.unfinished.remove(&file), self.whole.remove(&file)];
        self.check_pages();
        let freed = removed.iter().flatten().map(Vec::len).sum();
        self.spent_bytes = self.spent_bytes.saturating_sub(freed);
    }

    /// Reads a part of a finished snapshot.
    pub fn read(&self, file: SnapshotFile, offset: u64, length: u32) -> Option<Vec<u8>> {
        let file = self.whole.get(&file)?;
        let start = file.len().min(offset as usize);
        Some(file[start..file.len().min(start + length as usize)].to_vec())
    }

    /// The process ended: removes unfinished snapshots.
    pub fn crash(&mut self) {
        let freed = std::mem::take(&mut self.unfinished).values().map(Vec::len).sum();
        self.spent_bytes = self.spent_bytes.saturating_sub(freed);
    }

    /// Index of the newest readable snapshot; 0 if there is none.
    pub fn newest(&self, cluster: ClusterId) -> u64 {
        self.roots().rfind(|(_, bytes)| load(bytes, cluster, &self.whole).is_ok()).map_or(0, |(index, _)| index.0)
    }

    /// How many snapshots can be read, and how many files are damaged.
    pub fn count(&self, cluster: ClusterId) -> (usize, usize) {
        let good = self.roots().filter(|(_, bytes)| load(bytes, cluster, &self.whole).is_ok()).count();
        let is_bad = |file: &&SnapshotFile| matches!(**file, SnapshotFile::Pages(file, copy) if check_copy(&self.whole, file, copy, cluster).is_err());
        (good, self.roots().count() - good + self.whole.keys().filter(is_bad).count())
    }

    /// Corrupts some finished files. `false` if none was hit.
    pub fn corrupt(&mut self, random: &mut Random) -> bool {
        let mut is_hit = false;
        for bytes in self.whole.values_mut() {
            if random.chance(60) {
                let sector = random.within(0, (bytes.len() / SECTOR) as u64) as usize;
                garble(&mut bytes[sector * SECTOR..(sector + 1) * SECTOR], random);
                is_hit = true;
            }
        }
        is_hit
    }
}
