//! Detects a backup that was restored over a data directory. See `docs/design/storage.md#clients-without-proof`.
//!
//! ```text
//! inventory/stamp    IDENTITY CREATED VOTES: which file this is, its Unix time in seconds, the vote counter
//! ```
//! The node keeps replacing the stamp by a new file that names itself. So the text in a backup names a file that is
//! gone, whether a restore overwrites the stamp or replaces it. All functions here are blocking.
//!
//! The stamp is replaced at each start, and each second while the node writes. It survives a power cut, `mv`, `chown`
//! and `chmod`, except that `chown` looks like a copy on a filesystem with neither birth times nor inode generations.
//! If neither the backup nor the directory has a stamp, two kinds of restore pass as an upgrade: one that drops the
//! files' times, and one that overwrites files which their group may write.

// IDENTITY names the stamp's own file by its birth time, or by its inode and that inode's generation.

use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::dir::{DataDirView, INVENTORY, LOCK, make_part, publish};
use crate::{file_reads, small_files};

const TEXT_BYTES_MAX: u64 = 128;
/// Longest time from creating a stamp to renaming it, which is its last change.
const WRITING_SECONDS_MAX: i64 = 2;

/// Whether the files of a data directory are the originals or a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Provenance {
    /// Those that the node wrote last.
    Original,
    /// Another program has touched them, and may have restored them.
    Doubtful,
    Copy,
}

/// Determines whether the directory is the original. Call it before the node writes to its log.
pub(crate) fn provenance(dir: &DataDirView) -> Provenance {
    match file_reads::open(&path(dir)) {
        Ok(stamp) => provenance_of_stamp(dir, &stamp).unwrap_or(Provenance::Doubtful),
        Err(error) if error.kind() == io::ErrorKind::NotFound && !is_log_touched(dir) => Provenance::Original,
        Err(_) => Provenance::Doubtful,
    }
}

/// Makes all earlier copies of the directory recognisable. After a failure or a crash, the stamp is still valid.
pub(crate) fn renew(dir: &DataDirView) -> io::Result<()> {
    let target = path(dir);
    let new = target.with_extension("new");
    let votes = small_files::peek_vote_counter(dir).unwrap_or(0);
    make_part(&dir.path().join(INVENTORY)).map_err(io::Error::other)?;
    _ = fs::remove_file(&new);
    let mut file = File::create_new(&new)?;
    let metadata = file.metadata()?;
    let identity = unique_identity(&file, &metadata).unwrap_or_else(|| metadata.ino().to_string());
    file.write_all(format!("{identity} {} {votes}\n", metadata.ctime()).as_bytes())?;
    file.sync_all()?;
    drop(file);
    publish(&new, &target)
}

/// `None` if the stamp is damaged.
fn provenance_of_stamp(dir: &DataDirView, stamp: &File) -> Option<Provenance> {
    let mut text = String::new();
    stamp.take(TEXT_BYTES_MAX).read_to_string(&mut text).ok()?;
    let mut words = text.strip_suffix('\n')?.split(' ');
    let named = words.next()?;
    let created: i64 = words.next()?.parse().ok()?;
    let votes: u64 = words.next()?.parse().ok()?;
    // The backup of an older version has no stamp, and leaves this one in place.
    if small_files::peek_vote_counter(dir).is_some_and(|found| found < votes) {
        return Some(Provenance::Copy);
    }
    let metadata = stamp.metadata().ok()?;
    let is_untouched = metadata.ctime() <= created.saturating_add(WRITING_SECONDS_MAX);
    Some(match unique_identity(stamp, &metadata) {
        Some(identity) if identity == named => Provenance::Original,
        Some(_) => Provenance::Copy,
        // The number of an inode is soon given to another file.
        None if metadata.ino().to_string() == named && is_untouched => Provenance::Original,
        None => Provenance::Doubtful,
    })
}

/// For the directory of an older version: whether its files were created or changed after the log's last write.
fn is_log_touched(dir: &DataDirView) -> bool {
    let Ok(rounds) = fs::metadata(dir.rounds_path()) else { return false };
    let is_younger = |file: &Metadata| birth(file) > rounds.modified().ok();
    let is_changed = (rounds.ctime(), rounds.ctime_nsec()) > (rounds.mtime(), rounds.mtime_nsec());
    // Kubernetes' fsGroup changes all files at each mount, and lets the group write.
    let is_explained = rounds.mode() & libc::S_IWGRP != 0;
    is_younger(&rounds)
        || fs::metadata(dir.path().join(LOCK)).is_ok_and(|lock| is_younger(&lock))
        || is_changed && !is_explained
}

/// An identity that no later file shares, and that neither `chown` nor a new mount changes.
fn unique_identity(file: &File, metadata: &Metadata) -> Option<String> {
    match birth(metadata) {
        Some(born) => Some(format!("born-{}", born.duration_since(UNIX_EPOCH).ok()?.as_nanos())),
        None => Some(format!("{}-{}", metadata.ino(), inode_generation(file)?)),
    }
}

/// The file's creation time. Some filesystems report 0 if they keep none.
fn birth(metadata: &Metadata) -> Option<SystemTime> {
    metadata.created().ok().filter(|born| *born > UNIX_EPOCH)
}

#[allow(unsafe_code)]
fn inode_generation(file: &File) -> Option<libc::c_long> {
    let mut generation: libc::c_long = 0;
    // SAFETY: the descriptor is open, and this request writes at most one `long`.
    let result = unsafe { libc::ioctl(file.as_raw_fd(), libc::FS_IOC_GETVERSION, &raw mut generation) };
    if result == 0 && generation != 0 { Some(generation) } else { None }
}

fn path(dir: &DataDirView) -> PathBuf {
    dir.path().join(INVENTORY).join("stamp")
}
