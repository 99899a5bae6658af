//! Sidecars that were seen without an image. One that was left over from a failed shot must not label a later one.
//!
//! They outlast a restart in the file `lone-sidecars` beside the journal, so that earlier releases can still read that.
//!
//! ```text
//! file   entry...        entry   CRC-64 of the path, length, time in ns (8 each, little-endian)
//! ```

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use proto::checksum::crc64;

use crate::stamp::FileStamp;

const FILE: &str = "lone-sidecars";
/// An orphan sidecar may be this much older than its image, or as much as files settle if that is longer.
const LEAD_MAX: Duration = Duration::from_mins(10);
/// At most this many orphans are remembered, and as many suspects wait for the search for their images.
const COUNT_MAX: usize = 100_000;

/// The persistent set of sidecars that were seen without their image. Paths are relative to the watched folder.
#[derive(Default)]
pub struct OrphanSidecars {
    known: HashMap<u64, Orphan>,
    /// Sidecars that seem to have no image.
    suspects: Vec<(PathBuf, FileStamp)>,
    is_unsaved: bool,
}

struct Orphan {
    content: [u64; 2],
    /// The number of the last scan that saw it.
    scan: u32,
}

impl OrphanSidecars {
    pub fn load(journal: &Path) -> io::Result<OrphanSidecars> {
        let bytes = match fs::read(journal.join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read?,
        };
        let numbers: Vec<u64> = bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        let entries = numbers.as_chunks().0.iter().take(COUNT_MAX);
        let known = entries.map(|&[key, bytes, time]| (key, Orphan { content: [bytes, time], scan: 0 })).collect();
        Ok(OrphanSidecars { known, ..OrphanSidecars::default() })
    }

    /// Records that a sidecar was seen. `has_image` is asked unless it is a known orphan.
    pub fn see(&mut self, path: &Path, stamp: FileStamp, scan: u32, has_image: impl FnOnce() -> bool) {
        match self.known.get_mut(&key_of(path)) {
            Some(orphan) if orphan.content == content_of(stamp) => orphan.scan = scan,
            _ if self.suspects.len() < COUNT_MAX && !has_image() => self.suspects.push((path.to_owned(), stamp)),
            _ => {}
        }
    }

    pub fn take_suspects(&mut self) -> Vec<(PathBuf, FileStamp)> {
        std::mem::take(&mut self.suspects)
    }

    /// Records that no image has this sidecar.
    pub fn add(&mut self, path: &Path, stamp: FileStamp, scan: u32) {
        if self.known.len() < COUNT_MAX {
            self.known.insert(key_of(path), Orphan { content: content_of(stamp), scan });
            self.is_unsaved = true;
        }
    }

    /// Forgets the orphans that this scan has not seen, since they have changed or gone.
    pub fn end_scan(&mut self, scan: u32) {
        let count = self.known.len();
        self.known.retain(|_, orphan| orphan.scan == scan);
        self.is_unsaved |= self.known.len() < count;
    }

    /// Whether this sidecar must change before it may describe this image.
    pub fn is_left_over(&self, path: &Path, sidecar: FileStamp, image: FileStamp, settle: Duration) -> bool {
        sidecar.lead_over(image) > LEAD_MAX.max(settle)
            && self.known.get(&key_of(path)).is_some_and(|orphan| orphan.content == content_of(sidecar))
    }

    /// The bytes for `save`, if they have changed.
    pub fn take_unsaved(&mut self) -> Option<Vec<u8>> {
        if !std::mem::take(&mut self.is_unsaved) {
            return None;
        }
        let numbers = self.known.iter().flat_map(|(&key, orphan)| [key, orphan.content[0], orphan.content[1]]);
        Some(numbers.flat_map(u64::to_le_bytes).collect())
    }
}

pub fn save(journal: &Path, bytes: &[u8]) -> io::Result<()> {
    let draft = journal.join(FILE).with_extension("new");
    let mut file = File::create(&draft)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(draft, journal.join(FILE))
}

fn key_of(path: &Path) -> u64 {
    crc64(path.as_os_str().as_encoded_bytes())
}

/// The parts of a stamp that show a change of content. It leaves out `change_id`, since `chmod` is no change.
fn content_of(stamp: FileStamp) -> [u64; 2] {
    [stamp.bytes, stamp.modified_ns.cast_unsigned()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lone_sidecar_may_lead_by_ten_minutes_or_a_longer_settling_time() {
        let at = |minute: i64| FileStamp { bytes: 2, modified_ns: minute * 60_000_000_000, change_id: 0 };
        let mut orphan = OrphanSidecars::default();
        orphan.add("a.json".as_ref(), at(0), 1);
        let is_left_over = |name: &str, sidecar, image, settle| {
            orphan.is_left_over(name.as_ref(), at(sidecar), at(image), Duration::from_mins(settle))
        };
        assert!(is_left_over("a.json", 0, 11, 1));
        assert!(is_left_over("a.json", 0, 31, 30));
        assert!(!is_left_over("a.json", 0, 10, 1));
        assert!(!is_left_over("a.json", 0, -60, 1));
        assert!(!is_left_over("a.json", 0, 29, 30));
        assert!(!is_left_over("a.json", 1, 60, 1));
        assert!(!is_left_over("b.json", 0, 60, 1));
    }
}
