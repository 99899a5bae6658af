//! Finds the files of the watched folder: quickly by inotify events, and reliably by periodic scans.

// A share gives no events for what other machines write, so only scans find those files. To measure the memory, the
// time of a scan and the idle load, run `bench watch --staying 100000 --rounds 3 --scans 1`.

use std::collections::{HashMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use heliograph::files::file_name::printable_path;
use heliograph::files::sidecar::is_json;
use notify::event::{AccessKind, ModifyKind};
use notify::{Config, Event, EventKind, EventKindMask, RecommendedWatcher, RecursiveMode, Watcher};
use rustix::time::{ClockId, clock_gettime};

use crate::files::{FolderIdentity, SharedFiles};
use crate::folders::{MoveTarget, WatchedFolder};
use crate::renames::{Renamed, Renames};
use crate::settings::Settings;
use crate::stamp::RelativePath;
use crate::walk::{FolderWalk, PathFilter};

/// More events than this are dropped, and a scan follows.
const EVENTS_MAX: usize = 16_384;
/// Events are gathered for this long: a file that is being written causes one for each write.
const DEBOUNCE: Duration = Duration::from_millis(10);
/// The longest wait of one step.
const STEP_MAX: Duration = Duration::from_millis(250);
/// A new folder is listed after this time, when its events have begun.
const NEW_FOLDER_AFTER: Duration = Duration::from_millis(40);
const SCAN_PAUSE: Duration = Duration::from_secs(5);
/// The pause after a scan is at least this many times the processor time that it took.
const SCAN_PAUSE_FACTOR: u32 = 100;

/// An event, and the file that it has brought into the folder.
type FolderEvent = (Event, Option<Renamed>);

/// The state of the scanner, for the metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ScannerStatus {
    /// How often the folder was unmounted or replaced.
    pub changes: u64,
    pub scans: u64,
    /// How long the last scan took.
    pub scan_time: Duration,
    pub unmatched_patterns: usize,
    /// Whether another folder has taken the place of `--move-to`.
    pub is_target_missing: bool,
}

/// Watches a folder by inotify events and periodic scans.
pub struct FolderScanner<'a> {
    shared: &'a SharedFiles<'a>,
    source: WatchedFolder,
    target: Option<MoveTarget>,
    has_moved: bool,
    rules: PathFilter,
    settings: &'a Settings,
    /// Whether the last renamed file could not be held.
    is_hold_full: bool,
    watcher: Option<RecommendedWatcher>,
    events: (SyncSender<FolderEvent>, Receiver<FolderEvent>),
    has_missed: Arc<AtomicBool>,
    new_folders: VecDeque<(Instant, PathBuf)>,
    walk: FolderWalk,
    scan: Option<FullScan>,
    scan_at: Instant,
    /// When to check whether the path still leads to the same folder.
    identity_check_at: Instant,
    status: ScannerStatus,
}

/// A walk through all of the folder.
struct FullScan {
    began: Instant,
    /// The CPU time of this thread when the scan began.
    processor_time: Duration,
}

impl<'a> FolderScanner<'a> {
    /// `changes` is how often the folder was replaced so far.
    pub fn new(
        shared: &'a SharedFiles<'a>,
        source: WatchedFolder,
        target: Option<MoveTarget>,
        rules: PathFilter,
        settings: &'a Settings,
        changes: u64,
    ) -> FolderScanner<'a> {
        let mut folder = FolderScanner {
            shared,
            source,
            target,
            has_moved: false,
            rules,
            settings,
            is_hold_full: false,
            watcher: None,
            events: sync_channel(EVENTS_MAX),
            has_missed: Arc::default(),
            new_folders: VecDeque::new(),
            walk: FolderWalk::default(),
            scan: None,
            scan_at: Instant::now(),
            identity_check_at: Instant::now(),
            status: ScannerStatus { changes, ..ScannerStatus::default() },
        };
        folder.attach(FolderIdentity::read(&shared.root));
        folder
    }

    pub fn status(&self) -> ScannerStatus {
        self.status
    }

    /// Whether the path that the user named leads elsewhere now.
    pub fn has_moved(&self) -> bool {
        self.has_moved
    }

    /// Does a little work, or waits briefly for some. Returns whether the backlog may have changed.
    pub fn step(&mut self) -> bool {
        let now = Instant::now();
        if now >= self.identity_check_at {
            self.identity_check_at = now + STEP_MAX;
            self.check_identity();
            self.check_target();
        }
        if self.scan.is_none() && (now >= self.scan_at || self.has_missed.swap(false, Ordering::Relaxed)) {
            self.scan = Some(FullScan { began: now, processor_time: processor_time() });
            let mut files = self.shared.lock();
            files.scan = files.scan.wrapping_add(1);
            self.walk.add(PathBuf::new());
        }
        while let Some((_, folder)) = self.new_folders.pop_front_if(|(due, _)| *due <= now) {
            self.walk.add(folder);
        }
        if self.walk.is_over() {
            let until = self.new_folders.front().map_or(self.scan_at, |(due, _)| self.scan_at.min(*due));
            let Ok(first) = self.events.1.recv_timeout(until.saturating_duration_since(now).min(STEP_MAX)) else {
                return false;
            };
            // The next shot may replace the sidecar of a renamed file.
            if first.1.is_none() {
                thread::sleep(DEBOUNCE);
            }
            return self.take_events(Some(first));
        }
        self.walk.step(self.shared, &self.rules);
        if let Some(scan) = self.scan.take_if(|_| self.walk.is_over()) {
            self.end_scan(&scan);
        }
        self.take_events(None) || self.walk.is_over() || self.shared.lock().backlog.next_due().is_some()
    }

    fn take_events(&mut self, first: Option<FolderEvent>) -> bool {
        // With each path: whether it was left open for writing, if an event says so.
        let mut paths: HashMap<PathBuf, Option<bool>> = HashMap::new();
        let changes: Vec<FolderEvent> = first.into_iter().chain(self.events.1.try_iter().take(EVENTS_MAX)).collect();
        for (event, renamed) in changes {
            if let Some(renamed) = renamed {
                self.on_renamed(&event.paths[0], renamed);
            }
            let is_open = match event.kind {
                EventKind::Modify(ModifyKind::Data(_)) => Some(true),
                EventKind::Access(AccessKind::Close(_)) | EventKind::Modify(ModifyKind::Name(_)) => Some(false),
                _ => None,
            };
            for path in event.paths {
                let known = paths.entry(path).or_default();
                *known = is_open.or(*known);
            }
        }
        for (path, is_open) in &paths {
            match path.strip_prefix(&self.shared.root) {
                Ok(path) if path != Path::new("") => self.on_event(path, *is_open),
                _ => self.identity_check_at = Instant::now(),
            }
        }
        if self.status.scans > 0 {
            self.shared.find_orphan_sidecars();
        }
        !paths.is_empty()
    }

    fn on_renamed(&mut self, path: &Path, renamed: Renamed) {
        let Ok(name) = path.strip_prefix(&self.shared.root) else { return };
        let is_sidecar = self.settings.sidecars && is_json(name);
        if !is_sidecar && !self.rules.allow_with_parents(name, false) {
            return;
        }
        let Some(opened) = renamed.into_opened(path) else { return };
        if is_sidecar {
            return self.shared.lock().held.on_sidecar_renamed(opened.stamp());
        }
        let was_full = self.is_hold_full;
        self.is_hold_full = !self.shared.hold(name.as_os_str(), opened);
        if self.is_hold_full && !was_full {
            let text = "too many replaced files wait to be sent, so the next ones are lost if they are replaced, too; \
                        let the camera use unique names";
            self.shared.events.note_on(path, text);
        }
    }

    fn on_event(&mut self, path: &Path, is_open: Option<bool>) {
        let found = if self.rules.allow_with_parents(path, false) {
            self.shared.refresh(path.as_os_str())
        } else {
            self.shared.root.join(path).symlink_metadata().ok()
        };
        let is_folder = found.as_ref().is_some_and(|metadata| metadata.is_dir());
        if let Some(metadata) = found.filter(|found| found.is_file() && !self.rules.hide(path)) {
            self.shared.see_sibling(path, &metadata);
        }
        if self.settings.sidecars && is_json(path) {
            let names = self.shared.lock().held.names_for(path);
            for name in &names {
                self.shared.keep_sidecar(name);
            }
        }
        if let Some(is_open) = is_open {
            self.shared.lock().backlog.on_written(path.as_os_str(), is_open.then(Instant::now));
        }
        if is_folder && self.rules.allow_with_parents(path, true) && self.new_folders.len() < EVENTS_MAX {
            self.new_folders.push_back((Instant::now() + NEW_FOLDER_AFTER, path.to_owned()));
        }
    }

    /// Looks for each file that the scan has not met.
    fn end_scan(&mut self, scan: &FullScan) {
        let missed: Vec<RelativePath> = {
            let files = self.shared.lock();
            let known =
                files.entries.iter().filter(|(_, entry)| entry.seen.is_some_and(|(_, scan)| scan != files.scan));
            known.map(|(name, _)| name).chain(files.backlog.missed_by(files.scan)).cloned().collect()
        };
        for name in &missed {
            self.shared.refresh(name);
        }
        self.shared.find_orphan_sidecars();
        let unmatched = self.rules.patterns.unmatched();
        self.status.unmatched_patterns = unmatched.len();
        if self.status.scans == 0 {
            for pattern in unmatched {
                self.shared
                    .events
                    .note(&format!("{pattern} matches nothing in {} so far", printable_path(&self.shared.root)));
            }
        }
        let now = Instant::now();
        let mut files = self.shared.lock();
        if files.identity.is_some() {
            let scan = files.scan;
            files.orphan_sidecars.end_scan(scan);
        }
        if files.opens_at.is_none() {
            // By then all files of this scan have settled, so that the oldest goes first.
            let has_own_clock = files.identity.is_some_and(|identity| identity.has_own_clock);
            files.opens_at = Some(if has_own_clock { now } else { now + files.settle });
        }
        let taken = processor_time().saturating_sub(scan.processor_time);
        self.scan_at = now + self.settings.scan_every.unwrap_or(SCAN_PAUSE.max(taken * SCAN_PAUSE_FACTOR));
        self.status.scans += 1;
        self.status.scan_time = now - scan.began;
    }

    fn check_target(&mut self) {
        let Some(target) = &self.target else { return };
        // Each move checks for itself. An idle watcher leaves the drive alone.
        if !self.status.is_target_missing && self.shared.lock().backlog.counts().passed_over == 0 {
            return;
        }
        let checked = target.check();
        match (std::mem::replace(&mut self.status.is_target_missing, checked.is_err()), checked) {
            (false, Err(error)) => self.shared.events.note(&format!("files stay where they are: {error}")),
            (true, Ok(())) => {
                self.shared.events.note_on(&target.path, "is there again");
                self.shared.lock().backlog.reconsider();
            }
            _ => {}
        }
    }

    fn check_identity(&mut self) {
        self.has_moved = self.source.has_moved();
        let identity = FolderIdentity::read(&self.shared.root);
        let known = self.shared.lock().identity;
        if identity == known || self.has_moved {
            return;
        }
        let text = match (known, identity) {
            (_, None) => "is gone or cannot be read; waiting for it",
            (None, Some(_)) => "is there again",
            (Some(_), Some(_)) => "was unmounted, mounted or replaced; watching what is there now",
        };
        self.shared.events.note_on(&self.shared.root, text);
        self.status.changes += u64::from(known.is_some());
        self.source.remember(self.shared.events);
        self.attach(identity);
    }

    /// Switches to another folder. Nothing that was seen in the former one says anything about it.
    fn attach(&mut self, identity: Option<FolderIdentity>) {
        let mut files = self.shared.lock();
        files.identity = identity;
        files.synced_at = None;
        files.receiving.clear();
        for entry in files.entries.values_mut() {
            entry.seen = None;
        }
        drop(files);
        self.watcher = None;
        self.scan = None;
        self.scan_at = Instant::now();
        if let Some(Err(error)) = identity.map(|_| self.listen()) {
            self.shared.events.note_on(
                &self.shared.root,
                &format!("not all changes can be noticed at once: {error}; scans will find them"),
            );
        }
    }

    fn listen(&mut self) -> notify::Result<()> {
        let events = self.events.0.clone();
        let has_missed = self.has_missed.clone();
        let is_local = self.settings.cache_time.is_none();
        let mut renames = Renames::default();
        let on_event = move |event: notify::Result<Event>| {
            // After an error, the next scan is early enough.
            let Ok(event) = event else { return };
            let renamed = if is_local { renames.on_event(&event) } else { None };
            if event.need_rescan() || events.try_send((event, renamed)).is_err() {
                has_missed.store(true, Ordering::Relaxed);
            }
        };
        let kinds = EventKindMask::CORE | EventKindMask::ACCESS_CLOSE;
        let config = Config::default().with_follow_symlinks(false).with_event_kinds(kinds);
        let mode = if self.rules.is_recursive { RecursiveMode::Recursive } else { RecursiveMode::NonRecursive };
        self.watcher.insert(RecommendedWatcher::new(on_event, config)?).watch(&self.shared.root, mode)
    }
}

fn processor_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}
