//! The files that are still to be sent or removed: they settle, then wait by their age, and are taken by the courier.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use client::sidecar::is_json;

use crate::claims::Claim;
use crate::stamp::{Name, Stamp, Version};

/// One of them.
#[derive(Clone, Debug)]
pub struct Waiting {
    pub stamp: Stamp,
    /// The number of the scan at the time when it was last seen.
    pub scan: u32,
    /// When an event said that it was written to, unless a later one said that it was closed.
    pub written_at: Option<Instant>,
    /// Why it is passed over, as the user was told.
    pub fault: Option<String>,
    /// Whether it only waits for its removal.
    is_sent: bool,
    pub findings: Findings,
    /// Stand for the stamps that its own sidecar and a shared one had when they were last seen.
    sidecar_marks: [u64; 2],
    stage: Stage,
}

/// What was last read, and since when every reading gave that. Boxed, since most files of a large backlog have none.
pub type Steady = Option<Box<(Version, Instant)>>;

/// What one examination of a file leaves for the next.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    pub steady: Steady,
    pub sidecar: Steady,
    pub claim: Option<Arc<Claim>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Until(Instant),
    Ready,
    Taken,
    /// Nothing is to be done with it, and it is in no set.
    Sidecar,
}

/// Each file is in the set of its stage.
#[derive(Debug, Default)]
pub struct Backlog {
    files: BTreeMap<Name, Waiting>,
    pausing: BTreeSet<(Instant, Name)>,
    ready: BTreeSet<(i64, Name)>, // by their time
    taken: BTreeSet<(i64, Name)>,
    bytes: u64,
    faults: usize,
    sent: usize,
    sidecars: usize,
}

/// For a monitor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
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
    pub fn see(&mut self, name: &OsStr, stamp: Stamp, scan: u32, due: impl FnOnce() -> Instant) {
        match self.files.get_mut(name) {
            Some(known) if known.stamp == stamp || known.stage == Stage::Taken => known.scan = scan,
            _ => {
                let known = self.remove(name).map(|(_, known)| known);
                let written_at = known.as_ref().and_then(|known| known.written_at);
                let findings =
                    Findings { steady: None, sidecar: None, claim: known.and_then(|known| known.findings.claim) };
                let stage = Stage::Until(due());
                self.insert(
                    name.into(),
                    Waiting {
                        stamp,
                        scan,
                        written_at,
                        fault: None,
                        is_sent: false,
                        findings,
                        sidecar_marks: [0; 2],
                        stage,
                    },
                );
            }
        }
    }

    /// A JSON file was seen. If it is new or has changed, the files that it may describe are tried again.
    pub fn see_sidecar(&mut self, path: &Path, stamp: Stamp) {
        let mark = stamp.mark ^ stamp.bytes ^ stamp.modified_ns.cast_unsigned().rotate_left(32);
        let own = path.with_extension("").into_os_string();
        let mut prefix = own.clone();
        prefix.push(".");
        let following =
            self.files.range::<OsStr, _>((Bound::Included(&*prefix), Bound::Unbounded)).map(|(name, _)| name);
        let sharing = following
            .take_while(|name| name.as_encoded_bytes().starts_with(prefix.as_encoded_bytes()))
            .filter(|name| !is_json(Path::new(name)) && Path::new(name).file_stem() == path.file_stem());
        let pictures: Vec<_> = sharing.map(|name| (name.clone(), 1)).chain([(own.into(), 0)]).collect();
        for (name, slot) in pictures {
            // One that is taken learns of the change at the next scan.
            if let Some(known) = self.files.get_mut(&name).filter(|known| known.stage != Stage::Taken)
                && std::mem::replace(&mut known.sidecar_marks[slot], mark) != mark
            {
                self.wake(&name);
            }
        }
    }

    /// A file that was taken is a sidecar. It rests until it changes, or is woken.
    pub fn keep_as_sidecar(&mut self, name: &OsStr) {
        self.change(name, |known| {
            known.stage = Stage::Sidecar;
            known.fault = None;
        });
    }

    /// Has a file examined again if it is passed over, or rests as a sidecar.
    pub fn wake(&mut self, name: &OsStr) {
        self.change(name, |known| {
            if known.stage == Stage::Sidecar || known.stage != Stage::Taken && known.fault.is_some() {
                known.stage = Stage::Ready;
            }
        });
    }

    /// Ends a file's pause; one that is unknown gets `stamp`. Returns false if it is taken.
    pub fn hasten(&mut self, name: &OsStr, stamp: Stamp) -> bool {
        if self.is_taken(name) {
            return false;
        }
        if !self.files.contains_key(name) {
            self.see(name, stamp, 0, Instant::now);
        }
        self.change(name, |known| {
            known.stage = Stage::Ready;
            known.is_sent = false;
        });
        true
    }

    pub fn stamp_of(&self, name: &OsStr) -> Option<Stamp> {
        self.files.get(name).map(|known| known.stamp)
    }

    /// An event says that a file was written to, or closed.
    pub fn on_written(&mut self, name: &OsStr, at: Option<Instant>) {
        self.files.get_mut(name).into_iter().for_each(|known| known.written_at = at);
    }

    pub fn findings(&mut self, name: &OsStr) -> Option<&mut Findings> {
        self.files.get_mut(name).map(|known| &mut known.findings)
    }

    /// This process has renamed a file and back. That gives it a new stamp, but is no reason to try it again.
    pub fn restamp(&mut self, name: &OsStr, stamp: Stamp) {
        self.change(name, |known| known.stamp.mark = stamp.mark);
    }

    /// A file that was taken and sent waits for its removal.
    pub fn keep_until(&mut self, name: &OsStr, until: Instant) {
        self.put_back(name, until, None);
        self.change(name, |known| known.is_sent = true);
    }

    /// Ends the pause of all files that are passed over, or wait for their removal.
    pub fn reconsider(&mut self) {
        let pausing = self.pausing.iter().map(|(_, name)| name);
        let names: Vec<_> =
            pausing.filter(|&name| self.files[name].is_sent || self.files[name].fault.is_some()).cloned().collect();
        names.iter().for_each(|name| self.change(name, |known| known.stage = Stage::Ready));
    }

    pub fn is_taken(&self, name: &OsStr) -> bool {
        self.files.get(name).is_some_and(|known| known.stage == Stage::Taken)
    }

    /// The oldest file that has settled.
    pub fn take(&mut self, now: Instant) -> Option<(Name, Waiting)> {
        self.advance(now);
        let name = self.ready.first()?.1.clone();
        self.change(&name, |known| known.stage = Stage::Taken);
        Some((name.clone(), self.files[&name].clone()))
    }

    /// Lets files be taken whose time has come.
    pub fn advance(&mut self, now: Instant) {
        while let Some((_, name)) = self.pausing.first().filter(|(due, _)| *due <= now).cloned() {
            self.change(&name, |known| known.stage = Stage::Ready);
        }
    }

    /// A file that was taken waits again. Returns the fault that it had before.
    pub fn put_back(&mut self, name: &OsStr, until: Instant, mut fault: Option<String>) -> Option<String> {
        self.change(name, |known| {
            known.stage = Stage::Until(until);
            known.is_sent = false;
            std::mem::swap(&mut known.fault, &mut fault);
        });
        fault
    }

    /// When the next pause ends.
    pub fn next_due(&self) -> Option<Instant> {
        self.pausing.first().map(|(due, _)| *due)
    }

    /// Those that this scan has missed.
    pub fn missed_by(&self, scan: u32) -> impl Iterator<Item = &Name> {
        self.files.iter().filter(move |(_, known)| known.scan != scan).map(|(name, _)| name)
    }

    pub fn counts(&self) -> Counts {
        let oldest_ns = [&self.ready, &self.taken].into_iter().filter_map(|set| Some(set.first()?.0)).min();
        Counts {
            files: self.files.len() - self.faults - self.sent - self.sidecars,
            sent: self.sent,
            bytes: self.bytes,
            passed_over: self.faults,
            ready: self.ready.len(),
            oldest_ns,
        }
    }

    pub fn remove(&mut self, name: &OsStr) -> Option<(Name, Waiting)> {
        let (name, known) = self.files.remove_entry(name)?;
        let was_there = match known.stage {
            Stage::Until(due) => self.pausing.remove(&(due, name.clone())),
            Stage::Ready => self.ready.remove(&(known.stamp.modified_ns, name.clone())),
            Stage::Taken => self.taken.remove(&(known.stamp.modified_ns, name.clone())),
            Stage::Sidecar => true,
        };
        assert!(was_there, "{name:?} is {known:?}");
        match known.fault {
            Some(_) => self.faults -= 1,
            None if known.stage == Stage::Sidecar => self.sidecars -= 1,
            None if known.is_sent => self.sent -= 1,
            None => self.bytes -= known.stamp.bytes,
        }
        Some((name, known))
    }

    fn insert(&mut self, name: Name, known: Waiting) {
        match known.stage {
            Stage::Until(due) => self.pausing.insert((due, name.clone())),
            Stage::Ready => self.ready.insert((known.stamp.modified_ns, name.clone())),
            Stage::Taken => self.taken.insert((known.stamp.modified_ns, name.clone())),
            Stage::Sidecar => true,
        };
        match known.fault {
            Some(_) => self.faults += 1,
            None if known.stage == Stage::Sidecar => self.sidecars += 1,
            None if known.is_sent => self.sent += 1,
            None => self.bytes += known.stamp.bytes,
        }
        self.files.insert(name, known);
    }

    fn change(&mut self, name: &OsStr, change: impl FnOnce(&mut Waiting)) {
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
        let stamp = Stamp { bytes: 1, modified_ns: 2, mark: 3 };
        let renamed = Stamp { mark: 4, ..stamp };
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
