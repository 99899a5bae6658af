//! Finds writers that a file lease (`F_SETLEASE`) misses. On a stacked filesystem such as overlayfs, a mapping holds
//! the file of the layer below, and the lease is on the file above.
//!
//! `/proc` shows only some processes, so finding none proves nothing.

use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long the list of mappings is cached. A file may wait this much longer than its mapping lasts.
const AGE_MAX: Duration = Duration::from_secs(5);

/// The files that processes have mapped for writing.
pub struct Mappings {
    age_max: Duration,
    read_at: Option<Instant>,
    /// The inode and path of each.
    files: Vec<(u64, PathBuf)>,
}

impl Mappings {
    /// One read of `/proc` serves many files. It is younger than `settle`, and so than the last change of a file that
    /// has settled.
    pub fn new(settle: Duration) -> Mappings {
        Mappings { age_max: settle.min(AGE_MAX), read_at: None, files: Vec::new() }
    }

    /// Whether a process has mapped this file for writing. Another mount shows the file under another path. Depending
    /// on the kernel, a mapping may show the numbers of either layer.
    pub fn have(&mut self, path: &Path, metadata: &Metadata) -> bool {
        if self.read_at.is_none_or(|at| at.elapsed() >= self.age_max) {
            self.files = of_all_processes();
            self.read_at = Some(Instant::now());
        }
        let mut namesakes = self.files.iter().filter(|(_, mapped)| mapped.file_name() == path.file_name());
        namesakes.any(|(inode, mapped)| mapped == path || *inode == metadata.ino())
    }
}

fn of_all_processes() -> Vec<(u64, PathBuf)> {
    let mut files = Vec::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let maps = fs::read(entry.path().join("maps")).unwrap_or_default();
        files.extend(maps.split(|&byte| byte == b'\n').filter_map(written_file));
    }
    files.sort_unstable();
    files.dedup();
    files
}

/// A line is `ADDRESSES PERMISSIONS OFFSET DEVICE INODE PATH`, with more spaces before the path.
fn written_file(line: &[u8]) -> Option<(u64, PathBuf)> {
    let mut fields = line.splitn(6, |&byte| byte == b' ');
    if !matches!(fields.nth(1)?, [_, b'w', _, b's']) {
        return None;
    }
    let inode = str::from_utf8(fields.nth(2)?).ok()?.parse().ok()?;
    Some((inode, OsStr::from_bytes(fields.next()?.trim_ascii_start()).into()))
}
