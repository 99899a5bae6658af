//! The state that the scanner and the uploader share, and how it changes when a file is seen or missing.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use heliograph::files::sidecar;
use heliograph::files::writers;
use proto::ids::ClusterId;
use proto::timelines::Timelines;

use crate::backlog::Backlog;
use crate::destination::ResolvedReceivers;
use crate::event::Events;
use crate::filesystem::FilesystemKind;
use crate::held::{HeldFile, HeldFiles};
use crate::inboxes::DeliveryProof;
use crate::journal::{FileEntries, FileEntry};
use crate::mount::{MountId, is_absence};
use crate::orphan_sidecars::OrphanSidecars;
use crate::settings::Settings;
use crate::siblings::Siblings;
use crate::sidecar::LoadedSidecar;
use crate::source_file::SourceFile;
use crate::stamp::{FileStamp, RelativePath};

/// The kernel's time stamps lag behind the clock by up to one tick.
pub const TICK: Duration = Duration::from_millis(10);

/// The state of the files, shared by the threads that find and send them.
pub struct SharedFiles<'a> {
    pub events: Events<'a>,
    pub root: PathBuf,
    /// Finds the images of a sidecar. `None` unless files have sidecars.
    pub siblings: Option<Siblings>,
    files: Mutex<FileState>,
}

/// What the watcher knows about its files. No I/O happens while it is locked.
pub struct FileState {
    /// The entries as the journal has them, or will after its next commit.
    pub entries: FileEntries,
    /// Entries that were removed. The journal keeps them until it is sure that the file cannot come back.
    pub leaving: FileEntries,
    /// Entries of files that came back from an interrupted removal under another name. The journal lacks them.
    pub renamed: Vec<RelativePath>,
    /// The receivers' inboxes. Empty until the cluster has answered.
    pub destination: ResolvedReceivers,
    /// Subfolders that are left out, because what is sent comes back there.
    pub receiving: BTreeSet<PathBuf>,
    pub backlog: Backlog,
    pub held: HeldFiles,
    pub orphan_sidecars: OrphanSidecars,
    /// The folder that is watched, unless it is missing.
    pub identity: Option<FolderIdentity>,
    /// The uploader may take files from this time on. Until the first scan is over, the oldest file is unknown.
    pub opens_at: Option<Instant>,
    /// When the last sync of the folder's whole filesystem began.
    pub synced_at: Option<Instant>,
    /// The number of the latest scan.
    pub scan: u32,
    /// Files that this process has sent.
    pub accepted: u64,
    /// Attempts to remove a file that failed.
    pub removal_failures: u64,
    /// When the last file was accepted, in seconds since 1970.
    pub success_s: u64,
    /// Whether the cluster takes no images.
    pub is_held_up: bool,
    pub settle: Duration,
    /// Whether files are to leave the folder once they are sent.
    removes: bool,
    resends_unproven: bool,
}

/// Which directory a path leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FolderIdentity {
    device: u64,
    inode: u64,
    created: Option<SystemTime>,
    pub has_own_clock: bool,
}

impl FolderIdentity {
    pub fn read(root: &Path) -> Option<FolderIdentity> {
        let metadata = fs::metadata(root).ok().filter(Metadata::is_dir)?;
        let has_own_clock = FilesystemKind::from_statfs(rustix::fs::statfs(root)) == FilesystemKind::Exact;
        let created = metadata.created().ok().filter(|_| has_own_clock);
        Some(FolderIdentity { device: metadata.dev(), inode: metadata.ino(), created, has_own_clock })
    }
}

impl<'a> SharedFiles<'a> {
    pub fn new(root: PathBuf, settings: &Settings, entries: FileEntries, events: Events<'a>) -> SharedFiles<'a> {
        let files = FileState {
            entries,
            leaving: FileEntries::new(),
            renamed: Vec::new(),
            destination: ResolvedReceivers::default(),
            receiving: BTreeSet::new(),
            backlog: Backlog::default(),
            held: HeldFiles::new(settings.sidecars),
            orphan_sidecars: OrphanSidecars::default(),
            identity: None,
            opens_at: None,
            synced_at: None,
            scan: 0,
            accepted: 0,
            removal_failures: 0,
            success_s: 0,
            is_held_up: false,
            settle: settings.settle,
            removes: settings.removes(),
            resends_unproven: settings.resend_unproven,
        };
        SharedFiles { events, root, siblings: settings.sidecars.then(Siblings::default), files: Mutex::new(files) }
    }

    pub fn lock(&self) -> MutexGuard<'_, FileState> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn path(&self, name: &OsStr) -> PathBuf {
        self.root.join(name)
    }

    /// Updates the state of one path from the disk, and returns what is there.
    pub fn refresh(&self, name: &OsStr) -> Option<Metadata> {
        let found = fs::symlink_metadata(self.path(name));
        match &found {
            Ok(metadata) if metadata.is_file() => self.lock().see(name, metadata),
            _ => self.on_absent(name),
        }
        found.ok()
    }

    /// Runs `refresh` on the path of a file, and also returns the mount of its folder at that time.
    pub fn on_mount<T>(&self, name: &OsStr, refresh: impl FnOnce(PathBuf) -> T) -> (T, Option<MountId>) {
        MountId::during(&self.root, Path::new(name).parent().unwrap_or(Path::new("")), || refresh(self.path(name)))
    }

    /// A regular file was seen, which may be a sidecar or share one, whether or not it is to be sent.
    pub fn see_sibling(&self, path: &Path, metadata: &Metadata) {
        match &self.siblings {
            Some(siblings) if sidecar::is_json(path) => {
                self.lock().see_sidecar(path, FileStamp::from_metadata(metadata), siblings)
            }
            Some(siblings) => siblings.see(path),
            None => {}
        }
    }

    /// Searches for the images of the sidecars that seemed to be alone. `siblings` must know a whole scan.
    pub fn find_orphan_sidecars(&self) {
        let Some(siblings) = &self.siblings else { return };
        let suspects = self.lock().orphan_sidecars.take_suspects();
        for (path, stamp) in suspects {
            if siblings.images_of(&self.root.join(&path)).is_ok_and(|images| images.is_empty()) {
                let files = &mut *self.lock();
                files.orphan_sidecars.add(&path, stamp, files.scan);
            }
        }
    }

    /// Whether this sidecar was seen alone, and is too old for this image.
    pub fn is_left_over(&self, sidecar: &LoadedSidecar, image: FileStamp) -> bool {
        let path = sidecar.path.strip_prefix(&self.root).unwrap_or(&sidecar.path);
        let files = self.lock();
        files.orphan_sidecars.is_left_over(path, sidecar.version.stamp, image, files.settle)
    }

    /// Holds open a file that is to be sent and was renamed into the folder. Returns false if too many are held
    /// already.
    pub fn hold(&self, name: &OsStr, opened: SourceFile) -> bool {
        let is_held = {
            let files = &mut *self.lock();
            files.see(name, &opened.metadata);
            files.held.add(name, opened, &mut files.backlog)
        };
        self.keep_sidecar(name);
        is_held
    }

    /// Reads the sidecar of a held file, since the next shot may replace both before they are sent.
    pub fn keep_sidecar(&self, name: &OsStr) {
        if self.siblings.is_none() {
            return;
        }
        let Some(held) = self.lock().held.present(name) else { return };
        let path = self.path(name);
        let Some(mut reading) = sidecar::find(&path).and_then(|found| LoadedSidecar::new(&found).ok()) else { return };
        let has_writer = writers::is_open_for_writing(&reading.opened.file);
        reading.opened.hides_writers |= has_writer.is_none();
        // Beside a later image, it may be that one's.
        if has_writer == Some(true) || !path.symlink_metadata().is_ok_and(|found| held.is(&found)) {
            return;
        }
        if self.is_left_over(&reading, held.opened.stamp()) {
            return;
        }
        let mut files = self.lock();
        let is_spent =
            |entry: &FileEntry| entry.has_sidecar(Some(reading.version)) && held.differs_from(entry.version.stamp);
        if !files.entries.get(name).is_some_and(is_spent) {
            files.held.offer(name, reading);
        }
    }

    /// The next held file under this name. One that was deleted or moved away is closed instead.
    pub fn take_held(&self, name: &OsStr) -> Option<HeldFile> {
        let held = self.lock().held.take(name)?;
        if held.is_replaced {
            return Some(held);
        }
        match self.path(name).symlink_metadata() {
            Ok(found) if held.is(&found) => return Some(held),
            Ok(found) => self.lock().held.on_seen(name, &found),
            Err(_) => self.lock().held.withdraw(name, &held),
        }
        self.lock().held.take(name)
    }

    /// Closes the held file that was inspected last. Returns whether there was one, and it has lost its name.
    pub fn release(&self, name: &OsStr) -> bool {
        let released = self.lock().held.release(name);
        released.is_some_and(|held| !self.path(name).symlink_metadata().is_ok_and(|found| held.is(&found)))
    }

    /// Whether the sidecar that went with a file is still there. Until it goes, the entry keeps the next file from
    /// taking it.
    pub fn has_used_sidecar(&self, name: &OsStr) -> bool {
        let spent = self.lock().entries.get(name).and_then(|entry| Some(entry.sidecar.as_ref()?.stamp));
        spent.is_some_and(|spent| {
            let found = sidecar::find(&self.path(name)).and_then(|path| path.metadata().ok());
            found.is_some_and(|found| {
                FileStamp { change_id: spent.change_id, ..FileStamp::from_metadata(&found) } == spent
            })
        })
    }

    /// A file that was deleted is forgotten. One whose mount has gone or is hidden is remembered, since it may come
    /// back.
    fn on_absent(&self, name: &OsStr) {
        let is_needed = self.has_used_sidecar(name);
        // It may have come since the name was missed.
        let held = self.lock().held.present(name);
        let gone = held.filter(|_| self.path(name).symlink_metadata().is_err());
        let seen = {
            let mut files = self.lock();
            if files.backlog.is_taken(name) {
                return;
            }
            if let Some(gone) = &gone {
                files.held.withdraw(name, gone);
            }
            files.held.wake(name);
            files.backlog.remove(name);
            // The entry may have the id of a held file.
            let is_needed = is_needed || files.held.has(name);
            files.entries.get_mut(name).and_then(|entry| entry.seen.take_if(|_| !is_needed))
        };
        let Some((Some(former), _)) = seen else { return };
        // The mount may have come back since the file was missed.
        let (found, mount) = self.on_mount(name, fs::symlink_metadata);
        let is_absent = found.map_or_else(|error| is_absence(&error), |found| !found.is_file());
        let identity = FolderIdentity::read(&self.root).filter(|_| is_absent && mount == Some(former));
        let mut files = self.lock();
        let is_unseen = files.entries.get(name).is_some_and(|entry| entry.seen.is_none());
        if identity.is_some() && identity == files.identity && is_unseen {
            files.forget(name);
        }
    }
}

impl FileState {
    /// Records that a regular file was seen.
    pub fn see(&mut self, name: &OsStr, metadata: &Metadata) {
        self.see_on(None, name, metadata);
    }

    /// As `see`, on this mount. With `None`, the mount on which the file was seen earlier still counts.
    pub fn see_on(&mut self, mount: Option<MountId>, name: &OsStr, metadata: &Metadata) {
        let stamp = FileStamp::from_metadata(metadata);
        if self.backlog.stamp_of(name) != Some(stamp) {
            self.held.on_seen(name, metadata);
        }
        if let Some(entry) = self.entries.get_mut(name) {
            entry.seen = Some((mount.or(entry.seen.and_then(|(former, _)| former)), self.scan));
            let entry = entry.clone();
            if entry.version.stamp == stamp && !self.is_due(&entry) {
                return;
            }
        }
        if self.receiving.iter().any(|folder| Path::new(name).starts_with(folder)) {
            return;
        }
        let has_own_clock = self.has_own_clock(metadata);
        self.backlog.see(name, stamp, self.scan, || {
            let quiet = if has_own_clock { unchanged_for(metadata).saturating_sub(TICK) } else { Duration::ZERO };
            Instant::now() + self.settle.saturating_sub(quiet)
        });
    }

    fn see_sidecar(&mut self, path: &Path, stamp: FileStamp, siblings: &Siblings) {
        self.backlog.see_sidecar(path, stamp);
        // This spares most sidecars a search on the disk at each scan.
        let is_image = |name: &PathBuf| {
            let name = name.as_os_str();
            self.backlog.stamp_of(name).is_some() || self.entries.get(name).is_some_and(|entry| entry.seen.is_some())
        };
        let has_image = || is_image(&path.with_extension("")) || siblings.names_beside(path).iter().any(is_image);
        self.orphan_sidecars.see(path, stamp, self.scan, has_image);
    }

    /// Marks the files whose wait is over as ready.
    pub fn advance(&mut self, now: Instant) {
        self.held.advance(&mut self.backlog);
        self.backlog.advance(now);
    }

    /// What an entry proves for the present destination.
    pub fn proof(&self, entry: &FileEntry) -> DeliveryProof {
        match entry.sent.as_ref().map_or(DeliveryProof::Unsent, |sent| sent.proof_for(&self.destination.inboxes)) {
            DeliveryProof::Lacking(_) if self.resends_unproven => DeliveryProof::Unsent,
            proof => proof,
        }
    }

    /// Whether something is to be done with a file that has not changed.
    fn is_due(&self, entry: &FileEntry) -> bool {
        self.removes || entry.unconfirmed.is_some() || self.proof(entry) == DeliveryProof::Unsent
    }

    /// Sets the receivers' inboxes. If they have changed, every file is inspected again.
    pub fn set_destination(&mut self, destination: ResolvedReceivers) {
        if destination == self.destination {
            return;
        }
        self.destination = destination;
        self.receiving.clear();
        self.reconsider();
    }

    /// Forgets the acceptances that the cluster has lost, as by a restore. Returns how many files that concerns.
    pub fn roll_back(&mut self, cluster: ClusterId, timelines: &Timelines) -> usize {
        let mut count = 0;
        for entry in self.entries.values_mut().chain(self.leaving.values_mut()) {
            if entry.past.take_if(|past| past.0 == cluster && timelines.has_lost(past.1)).is_some() {
                entry.sent = entry.sent.take().and_then(|sent| sent.outside(cluster));
                entry.sidecar.take_if(|_| entry.sent.is_none() && entry.unconfirmed.is_none());
                count += 1;
            }
        }
        if count > 0 {
            self.reconsider();
        }
        count
    }

    fn reconsider(&mut self) {
        self.backlog.reconsider();
        let now = Instant::now();
        for (name, entry) in &self.entries {
            if entry.seen.is_some() && self.is_due(entry) && self.backlog.cache(name).is_none() {
                self.backlog.see(name, entry.version.stamp, self.scan, || now);
            }
        }
    }

    /// The file that was sent as `name` may now be at `new_name`. As always, its bytes decide.
    pub fn on_renamed(&mut self, name: &OsStr, new_name: &OsStr) {
        if let Some(entry) = self.entries.get(name).filter(|entry| entry.unconfirmed.is_none() && name != new_name) {
            self.entries.insert(new_name.into(), FileEntry { seen: None, ..entry.clone() });
            self.renamed.push(new_name.into());
        }
    }

    /// Whether a file's change time can be trusted.
    pub fn has_own_clock(&self, metadata: &Metadata) -> bool {
        self.identity.is_some_and(|identity| identity.has_own_clock && identity.device == metadata.dev())
    }

    pub fn forget(&mut self, name: &OsStr) {
        self.leaving.extend(self.entries.remove_entry(name));
    }

    /// The entries that the journal must keep.
    pub fn in_journal(&self) -> impl Iterator<Item = (&RelativePath, &FileEntry)> {
        self.entries.iter().chain(self.leaving.iter().filter(|(name, _)| !self.entries.contains_key(*name)))
    }
}

/// How long a file has been unchanged, by its own timestamp.
pub fn unchanged_for(metadata: &Metadata) -> Duration {
    let changed = Duration::new(u64::try_from(metadata.ctime()).unwrap_or(0), metadata.ctime_nsec() as u32);
    UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(changed)
}
