//! Drafts, and the proof that one was renamed although its file has been moved away since.
//!
//! ```text
//! .heliograph-partial-RUN      the witness file: empty, and older than its drafts; RUN is random
//! .heliograph-partial-RUN-nN   a draft: an image that has no name yet; N counts
//! ```
//! A draft was delivered if the record has it, it is gone, and its witness file is still there. That rests on these rules:
//!
//! - A draft and its name are durable before the record has it.
//! - Drafts are renamed in the order of their numbers, and no name is used twice.
//! - A recorded draft is deleted only after `strike`.
//! - Whoever else clears drafts away removes the witness file, too.
//!
//! docs/design/receiving.md has the reasons and the limits.

use std::collections::BTreeSet;
use std::fs::{File, FileTimes};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::time::UNIX_EPOCH;

use proto::checksum::crc64;
use proto::ids::InboxSeq;
use rustix::fs::OFlags;

use crate::shell::receiving::directory::Directory;
use crate::shell::receiving::filesystem::AtomicRenames;
use crate::shell::receiving::record::{Draft, Record};
use crate::shell::transport::options::random_u64;

/// How the names of drafts and witness files begin.
pub(super) const PARTIAL: &str = ".heliograph-partial";

/// Names the drafts of one receiver, and keeps their witness files.
#[derive(Debug)]
pub(super) struct Witnesses {
    renames: AtomicRenames,
    run: u64,            // random, so that no receiver on another machine takes our draft for its own
    number: u64,         // of the next draft
    stamp: Option<u64>,  // of the witness file of `run`, if it was made
    inherited: Vec<u64>, // earlier runs whose witness files prove a delivery; at most one for each line of the record
}

impl Witnesses {
    pub fn new(renames: AtomicRenames) -> Witnesses {
        Witnesses { renames, run: random_u64(), number: 0, stamp: None, inherited: Vec::new() }
    }

    /// A name for a file that is no image, and is renamed or removed at once.
    pub fn scratch_name(&self) -> String {
        format!("{PARTIAL}-{:016x}-0", self.run)
    }

    /// Removes what earlier receivers have left, except witness files that prove a delivery. Returns the last place
    /// that these cover.
    pub fn inherit(&mut self, directory: &Directory, record: Option<&Record>) -> io::Result<Option<InboxSeq>> {
        let mut left = directory.names_matching(is_partial)?;
        let mut last = None;
        if let Some(record) = record.filter(|_| !left.is_empty()) {
            let delivered = self.settle(directory, record, &left)?;
            last = delivered.iter().map(|(seq, _)| *seq).max();
            self.inherited = delivered.iter().map(|(_, draft)| draft.run).collect();
            self.inherited.dedup();
        }
        for run in &self.inherited {
            left.remove(&witness_name(*run));
        }
        // They may belong to another user.
        left.iter().for_each(|name| drop(directory.remove(name)));
        Ok(last)
    }

    /// Makes sure that the next drafts have a witness file, if one proves anything here.
    pub fn renew(&mut self, directory: &Directory) -> io::Result<()> {
        let is_intact = self.stamp.is_some() && self.stamp == self.stamp_of(directory, self.run);
        if is_intact || self.renames == AtomicRenames::Never {
            return Ok(());
        }
        self.end_run(directory);
        let file = directory.create(&witness_name(self.run))?;
        // A draft may get its image's old time. A sweep by age must take the witness file with it.
        let ancient = FileTimes::new().set_modified(UNIX_EPOCH).set_accessed(UNIX_EPOCH);
        match file.set_times(ancient).and_then(|()| self.stamp_of_file(&file)) {
            Ok(stamp) => self.stamp = Some(stamp),
            Err(_) => directory.remove(&witness_name(self.run))?,
        }
        Ok(())
    }

    /// The name of a new draft, and its line for the record if it has a witness file.
    pub fn next_draft(&mut self) -> (String, Option<Draft>) {
        let Witnesses { run, number, .. } = *self;
        self.number += 1;
        (draft_name(run, number), self.stamp.map(|stamp| Draft { run, number, stamp }))
    }

    /// Whether this draft of the record was renamed.
    pub fn is_delivered(&self, directory: &Directory, draft: &Draft) -> bool {
        // The witness file comes last, since a sweep may be under way.
        directory.has(&draft_name(draft.run, draft.number)).is_ok_and(|is_there| !is_there)
            && self.stamp_of(directory, draft.run) == Some(draft.stamp)
    }

    /// Removes the witness files. One that stays is removed after the next start.
    pub fn release(&mut self, directory: &Directory) {
        self.inherited.drain(..).for_each(|run| drop(directory.remove(&witness_name(run))));
        self.end_run(directory);
    }

    /// Strikes the lines that concern the files in `left` and prove no delivery. Returns those that do, by run.
    fn settle(
        &self,
        directory: &Directory,
        record: &Record,
        left: &BTreeSet<String>,
    ) -> io::Result<Vec<(InboxSeq, Draft)>> {
        let mut lines = record.drafts()?;
        lines.retain(|(_, Draft { run, number, .. })| {
            left.contains(&witness_name(*run)) || left.contains(&draft_name(*run, *number))
        });
        lines.sort_by_key(|(_, draft)| (draft.run, draft.number));
        let mut delivered = Vec::new();
        let mut struck = Vec::new();
        for run in lines.chunk_by(|(_, one), (_, other)| one.run == other.run) {
            let is_gone: Vec<bool> = run.iter().map(|(_, draft)| self.is_delivered(directory, draft)).collect();
            let renamed = is_gone.iter().take_while(|is_gone| **is_gone).count();
            // A draft that is gone out of turn was deleted, so the first ones may have been, too.
            let proven = if is_gone[renamed..].contains(&true) { 0 } else { renamed };
            delivered.extend_from_slice(&run[..proven]);
            struck.extend(run[proven..].iter().map(|(seq, _)| *seq));
        }
        // Also if there are none: the last receiver may have struck some, and been killed before its sync.
        strike(directory, record, &struck)?;
        Ok(delivered)
    }

    fn end_run(&mut self, directory: &Directory) {
        if self.stamp.take().is_some() {
            let _ = directory.remove(&witness_name(self.run));
            self.run = random_u64();
        }
    }

    fn stamp_of(&self, directory: &Directory, run: u64) -> Option<u64> {
        let file = directory.open_file(&witness_name(run), OFlags::RDONLY).ok()??;
        self.stamp_of_file(&file).ok()
    }

    /// Tells a witness file from its copies: a backup may have missed a draft and its file, by reading one too late and the
    /// other too early.
    fn stamp_of_file(&self, file: &File) -> io::Result<u64> {
        let period = match &self.renames {
            AtomicRenames::Always => "",
            AtomicRenames::While(period) => period,
            AtomicRenames::Never => return Err(io::ErrorKind::Unsupported.into()),
        };
        let facts = file.metadata()?;
        let birth = facts.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
        Ok(crc64(format!("{} {} {period}", facts.ino(), birth.as_nanos()).as_bytes()))
    }
}

/// On return the drafts of these places may be deleted: no later receiver takes them for delivered.
pub(super) fn strike(directory: &Directory, record: &Record, places: &[InboxSeq]) -> io::Result<()> {
    let struck = places.iter().try_for_each(|seq| record.strike(*seq)).and_then(|()| record.sync());
    // A full disk may refuse that, and stay full because of these very drafts.
    struck.or_else(|_| {
        directory.names_matching(is_witness)?.iter().try_for_each(|name| directory.remove(name))?;
        directory.sync("")
    })
}

/// A shell sorts it before its drafts.
fn witness_name(run: u64) -> String {
    format!("{PARTIAL}-{run:016x}")
}

fn draft_name(run: u64, number: u64) -> String {
    format!("{PARTIAL}-{run:016x}-n{number}")
}

fn is_witness(name: &str) -> bool {
    is_partial(name) && name.len() == witness_name(0).len()
}

/// Whether a receiver has made this name. Those of earlier versions have no run, and their first has no number.
fn is_partial(name: &str) -> bool {
    let Some(rest) = name.strip_prefix(PARTIAL) else { return false };
    let is_ours = |letter: char| matches!(letter, '-' | 'n') || letter.is_ascii_hexdigit();
    rest.is_empty() || rest.starts_with('-') && rest.chars().all(is_ours)
}
