//! Makes many new files of one filesystem durable, with few flushes of the disk.
//!
//! `syncfs` needs one flush for all of them. But it also waits for what other programs have written, network and FUSE
//! filesystems may ignore it, and older kernels hide its errors. In those cases each file is synced by itself.

use std::fs::{self, File};
use std::{io, thread};

use rustix::fs::syncfs;

use crate::limits::{SYNC_THREADS_MAX, SYNC_TOGETHER_DIRTY_BYTES_MAX, SYNC_TOGETHER_FILES_MIN};
use crate::receiving::filesystem::obeys_syncfs;

/// The first kernel whose `syncfs` reports failed writes.
const KERNEL_MIN: (u32, u32) = (5, 17);

/// On return all files are durable. The first one must have been opened before the others were written: `syncfs`
/// reports the errors since then.
pub fn sync_all(files: &[File]) -> io::Result<()> {
    // An error may be that of another program's file. Each of ours still reports its own.
    if files.len() >= SYNC_TOGETHER_FILES_MIN && suits_syncfs(&files[0]) && syncfs(&files[0]).is_ok() {
        // Without a journal, ext4 writes the last metadata after its flush.
        return files[0].sync_all();
    }
    sync_each(files)
}

fn suits_syncfs(file: &File) -> bool {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    obeys_syncfs(file)
        && kernel_of(&read("/proc/sys/kernel/osrelease")).is_some_and(|kernel| kernel >= KERNEL_MIN)
        && unwritten_bytes(&read("/proc/meminfo")).is_some_and(|bytes| bytes <= SYNC_TOGETHER_DIRTY_BYTES_MAX)
}

fn kernel_of(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|letter: char| !letter.is_ascii_digit()).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// What all programs of this machine have written that is not on a disk yet.
fn unwritten_bytes(meminfo: &str) -> Option<u64> {
    let field = |name: &str| {
        let line = meminfo.lines().find_map(|line| line.strip_prefix(name))?;
        line.trim().strip_suffix(" kB")?.parse::<u64>().ok()
    };
    Some((field("Dirty:")? + field("Writeback:")?) << 10)
}

/// Syncs several files at the same time, so that the filesystem joins their commits and the disk their flushes.
fn sync_each(files: &[File]) -> io::Result<()> {
    let sync = |share: &[File]| share.iter().try_for_each(File::sync_all);
    let mut shares = files.chunks(files.len().div_ceil(SYNC_THREADS_MAX).max(1));
    let own = shares.next().unwrap_or_default();
    thread::scope(|scope| {
        let others: Vec<_> =
            shares.map(|share| (share, thread::Builder::new().spawn_scoped(scope, || sync(share)))).collect();
        sync(own)?;
        others.into_iter().try_for_each(|(share, thread)| match thread {
            Ok(thread) => thread.join().expect("a sync does not panic"),
            Err(_) => sync(share), // The process may have no more threads.
        })
    })
}

#[cfg(test)]
mod tests {
    use super::{kernel_of, unwritten_bytes};

    #[test]
    fn what_cannot_be_read_of_the_system_is_not_guessed() {
        assert_eq!(["6.1.0-18-amd64\n", "5.9-rc1", "", "six"].map(kernel_of), [Some((6, 1)), Some((5, 9)), None, None]);
        let meminfo = "Cached: 9 kB\nDirty:    300 kB\nWritebackTmp: 7 kB\nWriteback:  4 kB\n";
        assert_eq!([meminfo, "Dirty: 1 kB", ""].map(unwritten_bytes), [Some(304 << 10), None, None]);
    }
}
