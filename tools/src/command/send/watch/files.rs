//! What both threads know about the files, and what it means when one is seen or missing.

use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::backlog::Backlog;
use super::journal::{Entries, Entry};
use super::stamp::{Name, Stamp};

/// ext4, XFS, Btrfs, F2FS, ZFS and tmpfs take the time of a change from this machine's clock, and let nobody set it.
const OWN_CLOCK: [u32; 6] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0x2fc1_2fc1, 0x0102_1994];
/// The kernel's time stamps lag behind the clock by up to one tick.
pub const TICK: Duration = Duration::from_millis(10);

/// See the top of this file.
pub struct Shared {
    pub root: PathBuf,
    files: Mutex<Files>,
}

/// No input or output happens while it is locked.
pub struct Files {
    /// As the journal has them, or will after its next commit.
    pub entries: Entries,
    /// Entries that were removed. The journal keeps them until it is sure that the file cannot come back.
    pub leaving: Entries,
    pub backlog: Backlog,
    /// The folder that is watched, unless it is missing.
    pub place: Option<Place>,
    /// Files may be taken from then on. Until the first scan is over, nobody knows the oldest.
    pub opens_at: Option<Instant>,
    /// When the last sync of its whole filesystem began.
    pub synced_at: Option<Instant>,
    /// The number of the latest scan.
    pub scan: u32,
    /// Files that this process has sent.
    pub accepted: u64,
    /// When the last one was accepted, in seconds since 1970.
    pub success_s: u64,
    /// Whether the cluster takes no images.
    pub is_held_up: bool,
    pub settle: Duration,
    /// Whether files are to leave the folder once they are sent.
    pub removes: bool,
}

/// Which directory a path leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    device: u64,
    inode: u64,
    born: Option<SystemTime>,
    pub has_own_clock: bool,
}

impl Place {
    pub fn of(root: &Path) -> Option<Place> {
        let metadata = fs::metadata(root).ok().filter(Metadata::is_dir)?;
        let has_own_clock = rustix::fs::statfs(root).is_ok_and(|facts| OWN_CLOCK.contains(&(facts.f_type as u32)));
        let born = metadata.created().ok().filter(|_| has_own_clock);
        Some(Place { device: metadata.dev(), inode: metadata.ino(), born, has_own_clock })
    }
}

impl Shared {
    pub fn new(root: PathBuf, settle: Duration, removes: bool, entries: Entries) -> Shared {
        let files = Files {
            entries,
            leaving: Entries::new(),
            backlog: Backlog::default(),
            place: None,
            opens_at: None,
            synced_at: None,
            scan: 0,
            accepted: 0,
            success_s: 0,
            is_held_up: false,
            settle,
            removes,
        };
        Shared { root, files: Mutex::new(files) }
    }

    pub fn lock(&self) -> MutexGuard<'_, Files> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn path(&self, name: &OsStr) -> PathBuf {
        self.root.join(name)
    }

    /// Looks at one path. Returns what is there.
    pub fn look(&self, name: &OsStr) -> Option<Metadata> {
        let found = fs::symlink_metadata(self.path(name));
        match &found {
            Ok(metadata) if metadata.is_file() => self.lock().see(name, metadata),
            Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                self.on_absent(name, false)
            }
            _ => self.on_absent(name, true),
        }
        found.ok()
    }

    /// A file that was deleted is forgotten. One whose filesystem has gone is remembered, since it may come back.
    fn on_absent(&self, name: &OsStr, is_sure: bool) {
        let seen = {
            let mut files = self.lock();
            if files.backlog.is_taken(name) {
                return;
            }
            files.backlog.remove(name);
            files.entries.get_mut(name).and_then(|entry| entry.seen.take())
        };
        let Some((device, _)) = seen.filter(|_| is_sure) else { return };
        let nearest = Path::new(name).ancestors().skip(1).find_map(|folder| fs::metadata(self.root.join(folder)).ok());
        let place = Place::of(&self.root).filter(|_| nearest.is_some_and(|folder| folder.dev() == device));
        let mut files = self.lock();
        let is_unseen = files.entries.get(name).is_some_and(|entry| entry.seen.is_none());
        if place.is_some() && place == files.place && is_unseen {
            files.forget(name);
        }
    }
}

impl Files {
    /// A regular file was seen.
    pub fn see(&mut self, name: &OsStr, metadata: &Metadata) {
        let stamp = Stamp::of(metadata);
        if let Some(entry) = self.entries.get_mut(name) {
            entry.seen = Some((metadata.dev(), self.scan));
            if entry.version.stamp == stamp && entry.doubt.is_none() && !self.removes {
                return;
            }
        }
        let has_own_clock = self.has_own_clock(metadata);
        self.backlog.see(name, stamp, self.scan, || {
            let quiet = if has_own_clock { unchanged_for(metadata).saturating_sub(TICK) } else { Duration::ZERO };
            Instant::now() + self.settle.saturating_sub(quiet)
        });
    }

    /// Whether a file's change time can be trusted.
    pub fn has_own_clock(&self, metadata: &Metadata) -> bool {
        self.place.is_some_and(|place| place.has_own_clock && place.device == metadata.dev())
    }

    pub fn forget(&mut self, name: &OsStr) {
        self.leaving.extend(self.entries.remove_entry(name));
    }

    /// The entries that the journal must keep.
    pub fn in_journal(&self) -> impl Iterator<Item = (&Name, &Entry)> {
        self.entries.iter().chain(&self.leaving)
    }
}

/// By the file's own time stamp.
pub fn unchanged_for(metadata: &Metadata) -> Duration {
    let changed = Duration::new(u64::try_from(metadata.ctime()).unwrap_or(0), metadata.ctime_nsec() as u32);
    UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(changed)
}
