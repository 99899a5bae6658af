//! Tells a data directory from a copy of it, and a `--rejoin` that is meant from one that was left in a command.
//!
//! `inventory/last-start` has the word `plain`, or `rejoin` and the fingerprint of that time. All of this blocks.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use proto::checksum::crc64;

use crate::dir::{DataDirView, INVENTORY, LOCK};

/// Changes when the files are copied or restored, but not with a snapshot of the whole volume. 0 if it cannot be read.
#[must_use]
pub fn fingerprint(dir: &DataDirView) -> u64 {
    let Ok(lock) = fs::metadata(dir.path().join(LOCK)) else { return 0 };
    // Some filesystems number their inodes anew with each mount, and others keep no time of birth.
    let born = lock.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok());
    crc64(&born.map_or(lock.ino().into(), |born| born.as_nanos()).to_le_bytes()).max(1)
}

/// Whether the last start, of these very files, had `--rejoin`. So it has if that is not known.
#[must_use]
pub fn had_rejoin(dir: &DataDirView) -> bool {
    let text = fs::read_to_string(path(dir)).unwrap_or_default();
    // A power cut may have left it empty.
    !text.ends_with('\n') || text == encode(dir, true)
}

/// Notes this start. A failure only leaves the flag without effect.
pub fn note(dir: &DataDirView, has_rejoin: bool) {
    let (path, text) = (path(dir), encode(dir, has_rejoin));
    if fs::read_to_string(&path).ok().as_ref() != Some(&text) {
        _ = fs::create_dir(dir.path().join(INVENTORY));
        _ = fs::write(&path, text).and_then(|()| fs::File::open(&path)?.sync_all());
    }
}

fn encode(dir: &DataDirView, has_rejoin: bool) -> String {
    if has_rejoin { format!("rejoin {:016x}\n", fingerprint(dir)) } else { "plain\n".to_owned() }
}

fn path(dir: &DataDirView) -> PathBuf {
    dir.path().join(INVENTORY).join("last-start")
}
