//! Classifies filesystems by how far their file attributes can be trusted.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{StatFs, major, minor};

/// ext4, XFS, Btrfs, F2FS, ZFS and tmpfs.
const EXACT: [u32; 6] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0x2fc1_2fc1, 0x0102_1994];
/// FAT, exFAT, NTFS, HFS+, bcachefs, UBIFS, JFFS2, ramfs, UDF and ISO 9660.
const LOCAL: [u32; 10] =
    [0x4d44, 0x2011_bab0, 0x7366_746e, 0x482b, 0xca45_1a4e, 0x2405_1905, 0x72b6, 0x8584_58f6, 0x1501_3346, 0x9660];
/// These mounts show an outdated length for so many seconds by default, and reading stops at that length.
const CACHE_SECONDS: [(&str, u64); 2] = [("fuse.rclone", 300), ("fuse.sshfs", 20)];

/// How far the attributes of a filesystem's files can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilesystemKind {
    /// The time of a change comes from this machine's clock, and nobody can set it. A file with the same stamp has the
    /// same bytes.
    Exact,
    /// The kernel knows all writers, but two files may have the same stamp.
    Local,
    /// Network filesystems, stacked ones such as overlayfs, eCryptfs and FUSE, and all that are unknown: not all
    /// writers can be seen, and attributes may come from a cache.
    Share,
}

impl FilesystemKind {
    pub fn from_statfs(facts: rustix::io::Result<StatFs>) -> FilesystemKind {
        match facts.map(|facts| facts.f_type as u32) {
            Ok(kind) if EXACT.contains(&kind) => FilesystemKind::Exact,
            Ok(kind) if LOCAL.contains(&kind) => FilesystemKind::Local,
            _ => FilesystemKind::Share,
        }
    }
}

/// How long the mount of this file is known to hide that it grows.
pub fn cache_time(metadata: &Metadata) -> Duration {
    let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
    cache_time_in(&String::from_utf8_lossy(&mounts), metadata.dev())
}

/// Whether a file was written so recently that its mount may still show a former length.
pub fn may_hide_growth(path: &Path) -> bool {
    let is_recent = |metadata: Metadata| {
        metadata.modified().is_ok_and(|time| time.elapsed().unwrap_or_default() < cache_time(&metadata))
    };
    FilesystemKind::from_statfs(rustix::fs::statfs(path)) == FilesystemKind::Share
        && fs::metadata(path).is_ok_and(is_recent)
}

fn cache_time_in(mounts: &str, device: u64) -> Duration {
    let device = format!("{}:{}", major(device), minor(device));
    let line = mounts.lines().find(|line| line.split(' ').nth(2) == Some(&device));
    let kind = line.and_then(|line| line.split_once(" - ")?.1.split(' ').next());
    let known = CACHE_SECONDS.iter().find(|(known, _)| Some(*known) == kind);
    Duration::from_secs(known.map_or(0, |(_, seconds)| *seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_that_hides_growth_is_known_by_its_type() {
        let mounts = "30 1 0:41 / /a rw - nfs4 nas:/a rw\n31 1 0:42 / /b rw shared:5 - fuse.rclone :webdav: rw\n";
        let seconds = [41, 42].map(|minor| cache_time_in(mounts, rustix::fs::makedev(0, minor)).as_secs());
        assert_eq!(seconds, [0, 300]);
    }
}
