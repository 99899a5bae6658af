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

/// One of them.
#[derive(Clone, Debug)]
pub struct BacklogEntry {
    pub stamp: FileStamp,
    /// The number of the scan at the time when it was last seen.
    pub scan: u32,
    /// When an event said that it was written to, unless a later one said that it was closed.
    pub written_at: Option<Instant>,
    /// Why it is passed over, as the user was told.
    pub skip_reason: Option<String>,
    /// Whether it only waits for its removal.
    is_sent: bool,
    pub cache: InspectionCache,
    /// Stand for the stamps that its own sidecar and a shared one had when they were last seen.
    sidecar_hashes: [u64; 2],
    stage: BacklogStage,
}

/// What was last read, and since when every reading gave that. Boxed, since most files of a large backlog have none.
pub type StableSince = Option<Box<(FileVersion, Instant)>>;

/// What one examination of a file leaves for the next.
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
    /// Nothing is to be done with it, and it is in no set.
    Sidecar,
}

/// Each file is in the set of its stage.
#[derive(Debug, Default)]
pub struct Backlog {
    files: BTreeMap<RelativePath, BacklogEntry>,
    pausing: BTreeSet<(Instant, RelativePath)>,
    /// By their time.
    ready: BTreeSet<(i64, RelativePath)>,
    taken: BTreeSet<(i64, RelativePath)>,
    bytes: u64,
    skipped: usize,
    sent: usize,
    sidecars: usize,
}

/// For a monitor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BacklogCounts {
    /// Without those that are passed over, or wait for their removal.
    pub files: usize,
    pub bytes: u64,
    pub passed_over: usize,
    pub sent: usize,
    pub ready: usize,
    /// Of the files that have settled.
    pub oldest_ns: Option<i64>,
}

impl Backlog {
    /// A file was seen. If it is new or has changed, it waits until `due`. One that is taken is looked at when it comes back.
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

    /// A file that was taken is a sidecar. It rests until it changes, or is woken.
    pub fn keep_as_sidecar(&mut self, name: &OsStr) {
        self.change(name, |known| {
            known.stage = BacklogStage::Sidecar;
            known.skip_reason = None;
        });
    }

    /// Has a file examined again if it is passed over, or rests as a sidecar.
    pub fn wake(&mut self, name: &OsStr) {
        self.change(name, |known| {
            if known.stage == BacklogStage::Sidecar || known.stage != BacklogStage::Taken && known.skip_reason.is_some()
            {
                known.stage = BacklogStage::Ready;
            }
        });
    }

    /// Ends a file's pause; one that is unknown gets `stamp`. Returns false if it is taken.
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

    /// Ends the pause of all files that are passed over, or wait for their removal.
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

    /// The oldest file that has settled.
    pub fn take(&mut self, now: Instant) -> Option<(RelativePath, BacklogEntry)> {
        self.advance(now);
        let name = self.ready.first()?.1.clone();
        self.change(&name, |known| known.stage = BacklogStage::Taken);
        Some((name.clone(), self.files[&name].clone()))
    }

    /// Lets files be taken whose time has come.
    pub fn advance(&mut self, now: Instant) {
        while let Some((_, name)) = self.pausing.first().filter(|(due, _)| *due <= now).cloned() {
            self.change(&name, |known| known.stage = BacklogStage::Ready);
        }
    }

    /// A file that was taken waits again. Returns the fault that it had before.
    pub fn put_back(&mut self, name: &OsStr, until: Instant, mut skip_reason: Option<String>) -> Option<String> {
        self.change(name, |known| {
            known.stage = BacklogStage::Until(until);
            known.is_sent = false;
            std::mem::swap(&mut known.skip_reason, &mut skip_reason);
        });
        skip_reason
    }

    /// When the next pause ends.
    pub fn next_due(&self) -> Option<Instant> {
        self.pausing.first().map(|(due, _)| *due)
    }

    /// Those that this scan has missed.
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
