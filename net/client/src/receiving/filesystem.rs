//! Detects whether a filesystem renames atomically through a power cut, and whether `syncfs` works on it.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{fstatfs, major, minor};

// The magic numbers of `statfs`.
const EXT4: u32 = 0xef53;
const XFS: u32 = 0x5846_5342;
const BTRFS: u32 = 0x9123_683e;
const ZFS: u32 = 0x2fc1_2fc1;
const F2FS: u32 = 0xf2f5_2010;
const TMPFS: u32 = 0x0102_1994;

/// How long a whiteout under a file's old name is sure to mean that the file has got its new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AtomicRenames {
    /// A journal keeps that true through a power cut.
    Always,
    /// A power cut may keep the whiteout and lose the rename. The text identifies the boot and mount, so it changes
    /// then.
    While(String),
    /// Shares may answer from a cache, and FAT is often unplugged. Neither has whiteouts, and overlayfs keeps them for
    /// itself.
    Never,
}

impl AtomicRenames {
    // On ext4 without a journal, the proof holds until the filesystem is unmounted or the machine restarts. On F2FS, on
    // tmpfs, and on ext4 whose `/sys` is hidden, it holds until the machine restarts.
    pub(crate) fn detect(directory: &File) -> AtomicRenames {
        match kind_of(directory) {
            Some(XFS | BTRFS | ZFS) => AtomicRenames::Always,
            Some(EXT4) => AtomicRenames::for_ext4(ext4_facts(directory).as_deref()),
            Some(F2FS | TMPFS) => AtomicRenames::until_restart(0),
            _ => AtomicRenames::Never,
        }
    }

    fn for_ext4(facts: Option<&Path>) -> AtomicRenames {
        let Some(facts) = facts else { return AtomicRenames::until_restart(0) };
        let task = fs::read_to_string(facts.join("journal_task")).unwrap_or_default();
        if task.trim().parse::<u32>().is_ok() {
            return AtomicRenames::Always;
        }
        // That folder is a new one when a drive is plugged in again.
        AtomicRenames::until_restart(fs::metadata(facts).map_or(0, |folder| folder.ino()))
    }

    fn until_restart(mount: u64) -> AtomicRenames {
        match fs::read_to_string("/proc/sys/kernel/random/boot_id") {
            Ok(boot) => AtomicRenames::While(format!("{} {mount}", boot.trim())),
            Err(_) => AtomicRenames::Never,
        }
    }
}

/// Whether `syncfs` makes all files durable there.
pub(super) fn obeys_syncfs(file: &File) -> bool {
    matches!(kind_of(file), Some(EXT4 | XFS | BTRFS))
}

fn kind_of(file: &File) -> Option<u32> {
    fstatfs(file).ok().map(|found| found.f_type as u32)
}

/// The folder in which the kernel describes this mounted ext4.
fn ext4_facts(file: &File) -> Option<PathBuf> {
    let device = file.metadata().ok()?.dev();
    let link = fs::read_link(format!("/sys/dev/block/{}:{}", major(device), minor(device))).ok()?;
    Some(Path::new("/sys/fs/ext4").join(link.file_name()?))
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::AtomicRenames;

    #[test]
    fn ext4_is_trusted_through_a_power_cut_only_if_it_shows_a_journal() {
        let mounts = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let [first, second] = mounts.each_ref().map(|facts| facts.path());
        let with_task = |task| {
            fs::write(first.join("journal_task"), task).unwrap();
            AtomicRenames::for_ext4(Some(first))
        };
        assert_eq!(with_task("214\n"), AtomicRenames::Always);
        let [bare, remounted, unknown] =
            [with_task("<none>\n"), AtomicRenames::for_ext4(Some(second)), AtomicRenames::for_ext4(None)];
        assert_ne!(bare, remounted);
        assert!([bare, remounted, unknown].iter().all(|renames| matches!(renames, AtomicRenames::While(_))));
    }

    #[test]
    fn unknown_filesystem_is_not_trusted() {
        assert_eq!(AtomicRenames::detect(&File::open("/proc").unwrap()), AtomicRenames::Never);
    }
}
