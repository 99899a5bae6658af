//! Tells a file that was deleted from one whose mount has gone, or that another mount hides.
//!
//! Device numbers cannot: a bind mount shares its number with the rest of its disk, and on overlayfs a file may have
//! another number than its folder.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, ErrorKind};
use std::num::NonZeroU64;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
use rustix::io::Errno;

/// Since Linux 6.8 a mount has an id that no later one gets. The crate `rustix` lacks the flag.
const MNT_ID_UNIQUE: StatxFlags = StatxFlags::from_bits_retain(0x4000);

/// The mount through which a folder is reached. It means nothing to another process, and so never enters the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MountId(NonZeroU64);

#[derive(Hash)]
struct MountIds {
    /// The kernel's mount id; 0 before Linux 5.8.
    mount: u64,
    device: u64,
    inode: u64,
}

impl MountId {
    /// Runs `look`, and returns the mount that `folder` below `root` had both before and after. A folder that is
    /// missing has the mount of the nearest one above it.
    pub fn during<T>(root: &Path, folder: &Path, look: impl FnOnce() -> T) -> (T, Option<MountId>) {
        let before = MountId::read(root, folder);
        let found = look();
        (found, before.filter(|_| before == MountId::read(root, folder)))
    }

    /// Older kernels give the id of a mount to the next one, so the directory at its top counts, too.
    fn read(root: &Path, folder: &Path) -> Option<MountId> {
        let mut top: Option<MountIds> = None;
        for above in folder.ancestors() {
            match MountIds::read(&root.join(above)) {
                Ok(next) if top.as_ref().is_none_or(|top| top.is_on_mount_of(&next)) => top = Some(next),
                Ok(_) => break,
                Err(error) if top.is_none() && is_absence(&error) => {}
                Err(_) => return None,
            }
        }
        let mut hasher = DefaultHasher::new();
        top?.hash(&mut hasher);
        NonZeroU64::new(hasher.finish()).map(MountId)
    }
}

impl MountIds {
    fn read(path: &Path) -> io::Result<MountIds> {
        let wanted = StatxFlags::INO | StatxFlags::MNT_ID | MNT_ID_UNIQUE;
        match statx(CWD, path, AtFlags::STATX_DONT_SYNC, wanted) {
            Ok(found) => Ok(MountIds {
                mount: found.stx_mnt_id,
                device: makedev(found.stx_dev_major, found.stx_dev_minor),
                inode: found.stx_ino,
            }),
            Err(Errno::NOSYS) => {
                path.metadata().map(|found| MountIds { mount: 0, device: found.dev(), inode: found.ino() })
            }
            Err(error) => Err(error.into()),
        }
    }

    fn is_on_mount_of(&self, other: &MountIds) -> bool {
        self.mount == other.mount && self.device == other.device
    }
}

/// Whether the error proves that nothing is at the path.
pub fn is_absence(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}
