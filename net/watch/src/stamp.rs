//! What tells one file from the next under the same name.

use std::ffi::OsStr;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;

/// A path below the watched folder.
pub type Name = Arc<OsStr>;

/// On `Filesystem::Exact` a file stays the same while this does. The reverse does not hold: `chmod` changes `mark`, and so may
/// mounting again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub bytes: u64,
    pub modified_ns: i64,
    /// Stands for the inode and the time of its last change.
    pub mark: u64,
}

impl Stamp {
    pub fn of(metadata: &Metadata) -> Stamp {
        Stamp {
            bytes: metadata.len(),
            modified_ns: metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec()),
            mark: metadata.ino().wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ changed_ns(metadata).cast_unsigned(),
        }
    }

    /// How much earlier its time is than that of `later`, or zero.
    pub fn lead_over(self, later: Stamp) -> Duration {
        Duration::from_nanos(later.modified_ns.saturating_sub(self.modified_ns).try_into().unwrap_or(0))
    }
}

/// A file as it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    pub stamp: Stamp,
    pub checksum: u64,
}

impl Version {
    /// Whether both are the same image: they have the same time and bytes.
    pub fn is(&self, other: &Version) -> bool {
        let parts = |version: &Version| (version.stamp.bytes, version.stamp.modified_ns, version.checksum);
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
