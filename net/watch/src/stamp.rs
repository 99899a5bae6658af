//! Identifies a version of a file by its length, time, inode and checksum.

// Attributes alone cannot identify a file: inodes are not stable on FAT and FUSE, and a camera without a clock gives
// all its files one time. So a file whose stamp differs is read, and is the same image if its time and checksum are.
// Overlayfs may change inode and device numbers when it copies a file up or is mounted again, which costs one reading
// and sends nothing again.

use std::ffi::OsStr;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;

/// A path below the watched folder.
pub type RelativePath = Arc<OsStr>;

/// A file's attributes. On `FilesystemKind::Exact` a file is unchanged while its stamp is. The reverse does not hold:
/// `chmod` changes `change_id`, and so may mounting again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileStamp {
    pub bytes: u64,
    pub modified_ns: i64,
    /// A digest of the inode and the time of its last change.
    pub change_id: u64,
}

impl FileStamp {
    pub fn from_metadata(metadata: &Metadata) -> FileStamp {
        FileStamp {
            bytes: metadata.len(),
            modified_ns: metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec()),
            change_id: metadata.ino().wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ changed_ns(metadata).cast_unsigned(),
        }
    }

    /// How much earlier its time is than that of `later`, or zero.
    pub fn lead_over(self, later: FileStamp) -> Duration {
        Duration::from_nanos(later.modified_ns.saturating_sub(self.modified_ns).try_into().unwrap_or(0))
    }
}

/// A file as it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileVersion {
    pub stamp: FileStamp,
    pub checksum: u64,
}

impl FileVersion {
    /// Whether both are the same image: they have the same time and bytes.
    pub fn is(&self, other: &FileVersion) -> bool {
        let parts = |version: &FileVersion| (version.stamp.bytes, version.stamp.modified_ns, version.checksum);
        parts(self) == parts(other)
    }
}

/// The time between the last changes of two files. A rename is a change.
pub fn changed_apart(one: &Metadata, other: &Metadata) -> Duration {
    Duration::from_nanos(changed_ns(one).abs_diff(changed_ns(other)))
}

fn changed_ns(metadata: &Metadata) -> i64 {
    metadata.ctime().wrapping_mul(1_000_000_000).wrapping_add(metadata.ctime_nsec())
}
