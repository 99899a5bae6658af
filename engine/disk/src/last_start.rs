//! Records each start, to detect a copied data directory, and a `--rejoin` that was only left in a command.
//!
//! `inventory/last-start` has the word `plain`, or `rejoin` and the fingerprint of that time. `inventory/original` has
//! the fingerprint with which the node last had a leader, or a random number if `stamp` has shown a copy since. All
//! functions here are blocking.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use proto::checksum::crc64;

use crate::dir::{DataDirView, INVENTORY, LOCK};
use crate::stamp::{self, Provenance};

/// Identifies this copy of the directory. Changes when `LOCK` is copied, or deleted by an operator who has restored a
/// snapshot. 0 if it cannot be read.
fn fingerprint(dir: &DataDirView) -> u64 {
    let Ok(lock) = fs::metadata(dir.path().join(LOCK)) else { return 0 };
    // Some filesystems number their inodes anew with each mount, and others keep no time of birth.
    let born = lock.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok());
    crc64(&born.map_or(lock.ino().into(), |born| born.as_nanos()).to_le_bytes()).max(1)
}

/// Whether the last start with these very files had `--rejoin`. True if that is unknown.
#[must_use]
pub fn had_rejoin(dir: &DataDirView) -> bool {
    let text = fs::read_to_string(path(dir)).unwrap_or_default();
    // A power cut may have left it empty.
    !text.ends_with('\n') || text == encode(dir, true) && stamp::provenance(dir) != Provenance::Copy
}

/// Records this start. If that fails, a later `--rejoin` may merely have no effect.
pub fn record(dir: &DataDirView, has_rejoin: bool) {
    write(dir, &path(dir), &encode(dir, has_rejoin));
}

/// A number for this copy, if the files may have been copied since `record_original`; otherwise 0. Call it before the
/// node writes to them.
#[must_use]
pub fn detect_copy(dir: &DataDirView) -> u64 {
    // A directory also counts as a copy if its `LOCK` was replaced.
    let path = path_of_original(dir);
    let original = if stamp::provenance(dir) == Provenance::Original {
        let text = fs::read_to_string(&path).unwrap_or_default();
        text.strip_suffix('\n').and_then(|digits| u64::from_str_radix(digits, 16).ok())
    } else {
        // The stamp is about to be renewed, and the node may stop before it has a leader.
        let unknown = RandomState::new().hash_one(&path);
        write(dir, &path, &format!("{unknown:016x}\n"));
        Some(unknown)
    };
    original.map_or(0, |original| original ^ fingerprint(dir))
}

/// Records these files as the original.
pub fn record_original(dir: &DataDirView) {
    write(dir, &path_of_original(dir), &format!("{:016x}\n", fingerprint(dir)));
}

fn write(dir: &DataDirView, path: &Path, text: &str) {
    if fs::read_to_string(path).ok().as_deref() != Some(text) {
        _ = fs::create_dir(dir.path().join(INVENTORY));
        _ = fs::write(path, text).and_then(|()| fs::File::open(path)?.sync_all());
    }
}

fn path_of_original(dir: &DataDirView) -> PathBuf {
    dir.path().join(INVENTORY).join("original")
}

fn encode(dir: &DataDirView, has_rejoin: bool) -> String {
    if has_rejoin { format!("rejoin {:016x}\n", fingerprint(dir)) } else { "plain\n".to_owned() }
}

fn path(dir: &DataDirView) -> PathBuf {
    dir.path().join(INVENTORY).join("last-start")
}
