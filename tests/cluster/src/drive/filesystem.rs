//! The filesystem of the suites with faults and full disks. `HELIO_FILESYSTEM` names it: `ext4` or `xfs`. That needs
//! root.

use std::fs::{self, File};
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate, fstatvfs};

use super::SECTOR_BYTES;
use crate::network::run;
use crate::{Problem, problem};

/// The smallest XFS that `mkfs.xfs` makes, and what it keeps of a small one for itself.
const XFS_BYTES_MIN: u64 = 300 << 20;
const XFS_OWN_BYTES: u64 = 96 << 20;
/// The size of an XFS's blocks, and what `format` tells it that its drive writes atomically.
const XFS_SECTOR_BYTES: u64 = 4096;
/// An ext4 gets this many inodes, and one more for each MiB. The default would take seconds to write.
const INODES_MIN: u64 = 4096;

/// The filesystem that `HELIO_FILESYSTEM` asks for, if any.
pub fn chosen() -> Option<&'static str> {
    let name = std::env::var("HELIO_FILESYSTEM").ok().filter(|name| !name.is_empty())?;
    Some(["ext4", "xfs"].into_iter().find(|known| *known == name).expect("HELIO_FILESYSTEM is ext4 or xfs"))
}

/// The filesystem to put on loop devices.
pub fn kind() -> &'static str {
    chosen().unwrap_or("ext4")
}

/// The first of the sectors that survive a power cut together with `sector`, or not at all. If they were torn, the
/// filesystem could not be mounted, whatever the program under test did.
pub(super) fn atomic_unit(kind: &str, sector: u64) -> u64 {
    match (kind, sector) {
        // Recovery skips a block whose first 512 bytes are new, and then finds its checksum wrong.
        ("xfs", _) => sector - sector % (XFS_SECTOR_BYTES / SECTOR_BYTES as u64),
        // The superblock of ext4 has one checksum for sectors 2 and 3. Its journal repairs all other torn blocks.
        (_, 3) => 2,
        _ => sector,
    }
}

/// Makes a sparse file with an empty filesystem, which has space for about `bytes`, or more.
pub fn format(kind: &str, file: &Path, bytes: u64) -> Result<(), Problem> {
    let sectors = format!("size={XFS_SECTOR_BYTES}");
    let inodes = (INODES_MIN + (bytes >> 20)).to_string();
    let (bytes, options): (u64, &[&str]) = match kind {
        "xfs" => (XFS_BYTES_MIN.max(bytes + XFS_OWN_BYTES), &["-f", "-K", "-s", &sectors]),
        _ => (
            bytes,
            &["-F", "-b", "4096", "-m", "0", "-N", &inodes, "-E", "lazy_itable_init=0,lazy_journal_init=0,nodiscard"],
        ),
    };
    File::create(file)
        .and_then(|made| made.set_len(bytes))
        .map_err(problem(format!("cannot make {}", file.display())))?;
    run(&format!("mkfs.{kind}"), &[&["-q"], options, &[&file.to_string_lossy()]].concat())
}

/// A filesystem whose size can be changed, down to a few MiB: an unlinked filler file takes the rest. Use it in a mount
/// namespace that ends with the test.
#[derive(Debug)]
pub struct Resizable {
    filler: File,
    capacity: u64,
}

impl Resizable {
    /// Mounts an empty filesystem at `point`, with space for about `bytes_max`. Its backing file is in `TMPDIR`, and is
    /// unlinked, too.
    pub fn mount(kind: &str, point: &Path, bytes_max: u64) -> Result<Resizable, Problem> {
        let image = tempfile::NamedTempFile::new().map_err(problem("cannot make a file"))?;
        format(kind, image.path(), bytes_max)?;
        run("mount", &["-t", kind, "-o", "loop", &image.path().to_string_lossy(), &point.to_string_lossy()])?;
        _ = fs::remove_dir(point.join("lost+found"));
        let filler = tempfile::tempfile_in(point).map_err(problem("cannot make a file"))?;
        let found = fstatvfs(&filler).map_err(problem("free space"))?;
        Ok(Resizable { filler, capacity: found.f_bavail * found.f_frsize })
    }

    /// Resizes the filler, so that all other files may take `bytes` together.
    pub fn resize(&self, bytes: u64) -> Result<(), Problem> {
        let wanted = self.capacity.checked_sub(bytes).ok_or_else(|| Problem(format!("no room for {bytes} bytes")))?;
        let resized = self.filler.metadata().and_then(|found| match wanted.checked_sub(found.len()) {
            Some(more @ 1..) => Ok(fallocate(&self.filler, FallocateFlags::empty(), found.len(), more)?),
            _ => self.filler.set_len(wanted),
        });
        resized.map_err(problem("cannot resize the filesystem"))
    }
}
