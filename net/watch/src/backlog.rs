//! The queue of files that are still to be sent or removed. A file waits until it has settled, and the uploader then
//! takes the oldest.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use heliograph::files::sidecar::is_json;

use crate::claims::FileClaim;
use crate::stamp::{FileStamp, FileVersion, RelativePath};

/// A file in the backlog.
#[derive(Clone, Debug)]
pub struct BacklogEntry {
    pub stamp: FileStamp,
    /// The number of the scan during which the file was last seen.
    pub scan: u32,
    /// When an event said that it was written to, unless a later one said that it was closed.
    pub written_at: Option<Instant>,
    /// Why the file is skipped, as the user was told.
    pub skip_reason: Option<String>,
    /// Whether it only waits for its removal.
    is_sent: bool,
    pub cache: InspectionCache,
    /// Hashes of the stamps that its own sidecar and a shared one had when they were last seen.
    sidecar_hashes: [u64; 2],
    stage: BacklogStage,
}

/// The version that was last read, and since when every read has given it. Boxed, since most files of a large backlog
/// have none.
pub type StableSince = Option<Box<(FileVersion, Instant)>>;

/// What one inspection of a file leaves for the next.
#[derive(Clone, Debug, Default)]
pub struct InspectionCache {
    pub steady: StableSince,
    pub sidecar: StableSince,
    pub claim: Option<Arc<FileClaim>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BacklogStage {
    Until(Instant),
    Ready,
    Taken,
    /// The file is a sidecar. Nothing is to be done with it, and it is in no set.
    Sidecar,
}

/// The files that wait to be sent or removed. Each is also in the set of its stage.
#[derive(Debug, Default)]
pub struct Backlog {
    files: BTreeMap<RelativePath, BacklogEntry>,
    pausing: BTreeSet<(Instant, RelativePath)>,
    /// The files that have settled, ordered by their time.
    ready: BTreeSet<(i64, RelativePath)>,
    taken: BTreeSet<(i64, RelativePath)>,
    bytes: u64,
    skipped: usize,
    sent: usize,
    sidecars: usize,
}

/// The size of the backlog, for the metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BacklogCounts {
    /// Excludes files that are skipped, or only wait for their removal.
    pub files: usize,
    pub bytes: u64,
    pub passed_over: usize,
    pub sent: usize,
    pub ready: usize,
    /// The time of the oldest file that has settled.
    pub oldest_ns: Option<i64>,
}

impl Backlog {
    /// Records that a file was seen. If it is new or has changed, it waits until `due`. A file that the uploader has
    /// taken is checked when it is put back.
    pub fn see(&mut self, name: &OsStr, stamp: FileStamp, scan: u32, due: impl FnOnce() -> Instant) {
        match self.files.get_mut(name) {
            Some(known) if known.stamp == stamp || known.stage == BacklogStage::Taken => known.scan = scan,
            _ => {
                let known = self.remove(name).map(|(_, known)| known);
                let written_at = known.as_ref().and_then(|known| known.written_at);
                let cache =
                    InspectionCache { steady: None, sidecar: None, claim: known.and_then(|known| known.cache.claim) };
                let stage = BacklogStage::Until(due());
                self.insert(
                    name.into(),
                    BacklogEntry {
                        stamp,
                        scan,
                        written_at,
                        skip_reason: None,
                        is_sent: false,
                        cache,
                        sidecar_hashes: [0; 2],
                        stage,
                    },
                );
            }
        }
    }

    /// A JSON file was seen. If it is new or has changed, the files that it may describe are tried again.
    pub fn see_sidecar(&mut self, path: &Path, stamp: FileStamp) {
        let hash = stamp.change_id ^ stamp.bytes ^ stamp.modified_ns.cast_unsigned().rotate_left(32);
        let own = path.with_extension("").into_os_string();
        let mut prefix = own.clone();
        prefix.push(".");
        let following =
            self.files.range::<OsStr, _>((Bound::Included(&*prefix), Bound::Unbounded)).map(|(name, _)| name);
        let sharing = following
            .take_while(|name| name.as_encoded_bytes().starts_with(prefix.as_encoded_bytes()))
            .filter(|name| !is_json(Path::new(name)) && Path::new(name).file_stem() == path.file_stem());
        let images: Vec<_> = sharing.map(|name| (name.clone(), 1)).chain([(own.into(), 0)]).collect();
        for (name, slot) in images {
            // One that is taken learns of the change at the next scan.
            if let Some(known) = self.files.get_mut(&name).filter(|known| known.stage != BacklogStage::Taken)
                && std::mem::replace(&mut known.sidecar_hashes[slot], hash) != hash
            {
                self.wake(&name);
            }
        }
    }

    /// Marks a file that was taken as a sidecar. It is ignored until it changes, or `wake` is called.
    pub fn keep_as_sidecar(&mut self, name: &OsStr) {
        self.change(name, |known| {
            known.stage = BacklogStage::Sidecar;
            known.skip_reason = None;
        });
    }

    /// Has a file inspected again if it is skipped, or marked as a sidecar.
    pub fn wake(&mut self, name: &OsStr) {
        self.change(name, |known| {
            if known.stage == BacklogStage::Sidecar || known.stage != BacklogStage::Taken && known.skip_reason.is_some()
            {
                known.stage = BacklogStage::Ready;
            }
        });
    }

    /// Ends a file's wait. An unknown file is added with `stamp`. Returns false if the uploader has taken the file.
    pub fn make_ready(&mut self, name: &OsStr, stamp: FileStamp) -> bool {
        if self.is_taken(name) {
            return false;
        }
        if !self.files.contains_key(name) {
            self.see(name, stamp, 0, Instant::now);
        }
        self.change(name, |known| {
            known.stage = BacklogStage::Ready;
            known.is_sent = false;
        });
        true
    }

    pub fn stamp_of(&self, name: &OsStr) -> Option<FileStamp> {
        self.files.get(name).map(|known| known.stamp)
    }

    /// An event says that a file was written to, or closed.
    pub fn on_written(&mut self, name: &OsStr, at: Option<Instant>) {
        if let Some(known) = self.files.get_mut(name) {
            known.written_at = at;
        }
    }

    pub fn cache(&mut self, name: &OsStr) -> Option<&mut InspectionCache> {
        self.files.get_mut(name).map(|known| &mut known.cache)
    }

    /// This process has renamed a file and back. That gives it a new stamp, but is no reason to try it again.
    pub fn restamp(&mut self, name: &OsStr, stamp: FileStamp) {
        self.change(name, |known| known.stamp.change_id = stamp.change_id);
    }

    /// A file that was taken and sent waits for its removal.
    pub fn keep_until(&mut self, name: &OsStr, until: Instant) {
        self.put_back(name, until, None);
        self.change(name, |known| known.is_sent = true);
    }

    /// Ends the wait of all files that are skipped, or wait for their removal.
    pub fn reconsider(&mut self) {
        let pausing = self.pausing.iter().map(|(_, name)| name);
        let names: Vec<_> = pausing
            .filter(|&name| self.files[name].is_sent || self.files[name].skip_reason.is_some())
            .cloned()
            .collect();
        for name in &names {
            self.change(name, |known| known.stage = BacklogStage::Ready);
        }
    }

    pub fn is_taken(&self, name: &OsStr) -> bool {
        self.files.get(name).is_some_and(|known| known.stage == BacklogStage::Taken)
    }

    /// Takes the oldest file that has settled.
    pub fn take(&mut self, now: Instant) -> Option<(RelativePath, BacklogEntry)> {
        self.advance(now);
        let name = self.ready.first()?.1.clone();
        self.change(&name, |known| known.stage = BacklogStage::Taken);
        Some((name.clone(), self.files[&name].clone()))
    }

    /// Marks the files whose wait is over as ready.
    pub fn advance(&mut self, now: Instant) {
        while let Some((_, name)) = self.pausing.first().filter(|(due, _)| *due <= now).cloned() {
            self.change(&name, |known| known.stage = BacklogStage::Ready);
        }
    }

    /// Requeues a file that was taken. Returns the reason for which it was skipped before.
    pub fn put_back(&mut self, name: &OsStr, until: Instant, mut skip_reason: Option<String>) -> Option<String> {
        self.change(name, |known| {
            known.stage = BacklogStage::Until(until);
            known.is_sent = false;
            std::mem::swap(&mut known.skip_reason, &mut skip_reason);
        });
        skip_reason
    }

    /// When the next file's wait ends.
    pub fn next_due(&self) -> Option<Instant> {
        self.pausing.first().map(|(due, _)| *due)
    }

    /// The files that this scan has not seen.
    pub fn missed_by(&self, scan: u32) -> impl Iterator<Item = &RelativePath> {
        self.files.iter().filter(move |(_, known)| known.scan != scan).map(|(name, _)| name)
    }

    pub fn counts(&self) -> BacklogCounts {
        let oldest_ns = [&self.ready, &self.taken].into_iter().filter_map(|set| Some(set.first()?.0)).min();
        BacklogCounts {
            files: self.files.len() - self.skipped - self.sent - self.sidecars,
            sent: self.sent,
            bytes: self.bytes,
            passed_over: self.skipped,
            ready: self.ready.len(),
            oldest_ns,
        }
    }

    pub fn remove(&mut self, name: &OsStr) -> Option<(RelativePath, BacklogEntry)> {
        let (name, known) = self.files.remove_entry(name)?;
        let was_there = match known.stage {
            BacklogStage::Until(due) => self.pausing.remove(&(due, name.clone())),
            BacklogStage::Ready => self.ready.remove(&(known.stamp.modified_ns, name.clone())),
            BacklogStage::Taken => self.taken.remove(&(known.stamp.modified_ns, name.clone())),
            BacklogStage::Sidecar => true,
        };
        assert!(was_there, "{name:?} is {known:?}");
        match known.skip_reason {
            Some(_) => self.skipped -= 1,
            None if known.stage == BacklogStage::Sidecar => self.sidecars -= 1,
            None if known.is_sent => self.sent -= 1,
            None => self.bytes -= known.stamp.bytes,
        }
        Some((name, known))
    }

    fn insert(&mut self, name: RelativePath, known: BacklogEntry) {
        match known.stage {
            BacklogStage::Until(due) => self.pausing.insert((due, name.clone())),
            BacklogStage::Ready => self.ready.insert((known.stamp.modified_ns, name.clone())),
            BacklogStage::Taken => self.taken.insert((known.stamp.modified_ns, name.clone())),
            BacklogStage::Sidecar => true,
        };
        match known.skip_reason {
            Some(_) => self.skipped += 1,
            None if known.stage == BacklogStage::Sidecar => self.sidecars += 1,
            None if known.is_sent => self.sent += 1,
            None => self.bytes += known.stamp.bytes,
        }
        self.files.insert(name, known);
    }

    fn change(&mut self, name: &OsStr, change: impl FnOnce(&mut BacklogEntry)) {
        if let Some((name, mut known)) = self.remove(name) {
            change(&mut known);
            self.insert(name, known);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn failed_removal_is_counted_until_it_is_retried_after_its_pause() {
        let name = OsStr::new("a.jpg");
        let stamp = FileStamp { bytes: 1, modified_ns: 2, change_id: 3 };
        let renamed = FileStamp { change_id: 4, ..stamp };
        let now = Instant::now();
        let later = now + Duration::from_secs(300);
        let mut backlog = Backlog::default();
        backlog.see(name, stamp, 0, || now);
        backlog.take(now);
        backlog.restamp(name, renamed);
        backlog.put_back(name, later, Some("cannot be removed".to_owned()));
        backlog.see(name, renamed, 1, || now);
        assert!(backlog.take(now).is_none());
        assert!(backlog.take(later).is_some());
        assert_eq!(backlog.counts().passed_over, 1);
    }
}
