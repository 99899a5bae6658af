//! The last look at a file that has settled: is it complete, is it new, and when may it be removed?

use std::cell::Cell;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use client::ImageSource;

use crate::backlog::{Findings, Waiting};
use crate::claims::{Claim, Claims};
use crate::files::{Shared, TICK, unchanged_for};
use crate::filesystem::{self, Filesystem};
use crate::inboxes::Proof;
use crate::journal::Entry;
use crate::opened::{Opened, Verified};
use crate::settings::Settings;
use crate::stamp::{Name, Version};
use crate::writers;

/// If the kernel does not tell who writes, a file that events left open is waited for this long. Its last event may be lost.
const OPEN_BY_EVENTS: Duration = Duration::from_secs(120);
/// A file that is open for writing is reported after this long without a change.
const OPEN_REPORTED: Duration = Duration::from_secs(60);
/// The kernel has written older files to the disk by itself.
const MAYBE_UNSYNCED: Duration = Duration::from_secs(120);
/// With so many files ready, one sync of their filesystem is faster than one for each.
const SYNC_ALL_FILES: usize = 64;
/// Where writers cannot be seen, one may stall for this long without losing bytes, or for so many settling times if that is longer.
const REMOVE_AFTER: Duration = Duration::from_secs(15 * 60);
const REMOVE_AFTER_SETTLES: u32 = 10;
const CLAIMED_AGAIN: Duration = Duration::from_secs(1);

/// Examines the files of one folder.
pub struct Examiner<'a> {
    shared: &'a Shared<'a>,
    settings: &'a Settings,
    claims: Option<Claims>, // if files are removed
    has_told_cache_time: Cell<bool>,
    has_told_removal_wait: Cell<bool>,
}

/// A file that is complete, as far as anybody can tell.
pub struct Examined {
    pub name: Name,
    /// Its present version, with what the journal knows about these very bytes.
    pub entry: Entry,
    /// How much longer it must stay the same. After that it is examined again.
    pub removal_wait: Duration,
    _claim: Option<Claim>,
}

/// A file that is to be sent.
pub struct Parcel {
    pub file: Examined,
    pub modified: SystemTime,
    pub source: Arc<dyn ImageSource>,
}

/// What is to be done with a file.
pub enum Verdict {
    Send(Box<Parcel>),
    /// It was sent before, perhaps with another stamp.
    Sent(Box<Examined>),
    /// Its bytes are still settling, or another watcher has it.
    Wait(Duration),
    /// It lies in this subfolder, which receives what is sent.
    Received(PathBuf),
    /// It has changed, or is gone.
    Changed,
    /// Somebody has it open for writing. If that lasts long, the user is told.
    Open(Option<String>),
    Unfit(String),
}

/// What an error in reading a file means.
pub fn on_error(error: &io::Error) -> Verdict {
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::UnexpectedEof => Verdict::Changed,
        _ => Verdict::Unfit(format!("cannot be read: {error}")),
    }
}

impl<'a> Examiner<'a> {
    pub fn new(shared: &'a Shared<'a>, settings: &'a Settings, claims: Option<Claims>) -> Examiner<'a> {
        Examiner {
            shared,
            settings,
            claims,
            has_told_cache_time: Cell::new(false),
            has_told_removal_wait: Cell::new(false),
        }
    }

    /// Judges a file that was taken from the backlog.
    pub fn examine(&self, name: &Name, mut waiting: Waiting, bytes_max: u64) -> Verdict {
        let was_claimed = waiting.findings.claim.is_some();
        let verdict = self.find_circle(name).map_or_else(|| self.claim(name, &mut waiting, bytes_max), Ok);
        let verdict = verdict.unwrap_or_else(|error| on_error(&error));
        let is_surplus = !was_claimed && self.claims.as_ref().is_some_and(Claims::are_too_many);
        // Another watcher may be able to send what this one cannot.
        if is_surplus || matches!(verdict, Verdict::Unfit(_)) {
            waiting.findings.claim = None;
        }
        if let Some(findings) = self.shared.lock().backlog.findings(name) {
            *findings = waiting.findings;
        }
        verdict
    }

    /// A receiver writes its record before its first image, so no image is seen too early.
    fn find_circle(&self, name: &Name) -> Option<Verdict> {
        let is_subfolder = |folder: &Path| !folder.as_os_str().is_empty();
        let folder = Path::new(name).ancestors().skip(1).find(|folder| {
            client::receiver_of(&self.shared.root.join(folder)).is_some_and(|(cluster, receiver)| {
                self.shared.lock().destination.feeds(cluster, &receiver, is_subfolder(folder))
            })
        })?;
        let text = "the watched directory receives for a name in --to, so it would be sent in circles; receive elsewhere, \
                    and delete .heliograph-inbox here";
        Some(if is_subfolder(folder) { Verdict::Received(folder.to_owned()) } else { Verdict::Unfit(text.to_owned()) })
    }

    /// The claim comes before the file is opened: whoever had it before has removed the file by then.
    fn claim(&self, name: &Name, waiting: &mut Waiting, bytes_max: u64) -> io::Result<Verdict> {
        let Some(claims) = &self.claims else { return self.judge(name, waiting, None, bytes_max) };
        let path = self.shared.path(name);
        let folder = path.parent().unwrap_or(&path);
        let own = path.file_name().unwrap_or_default().as_encoded_bytes();
        if waiting.findings.claim.is_none() {
            waiting.findings.claim = claims.take(folder, own)?.map(Arc::new);
        }
        if waiting.findings.claim.is_some()
            && let Some(claim) = Claim::in_folder(folder, own)?
        {
            return self.judge(name, waiting, Some(claim), bytes_max);
        }
        Ok(Verdict::Wait(CLAIMED_AGAIN))
    }

    fn judge(&self, name: &Name, waiting: &mut Waiting, claim: Option<Claim>, bytes_max: u64) -> io::Result<Verdict> {
        let mut opened = Opened::new(&self.shared.path(name))?;
        if self.settings.cache_time.is_some() {
            opened.filesystem = Filesystem::Share;
        }
        let stamp = opened.stamp();
        if stamp != waiting.stamp {
            return Ok(Verdict::Changed);
        }
        let has_writer = writers::is_open_for_writing(&opened.file);
        if has_writer.unwrap_or_else(|| waiting.written_at.is_some_and(|at| at.elapsed() < OPEN_BY_EVENTS)) {
            let text = "a program keeps it open for writing; it is sent once that closes it";
            return Ok(Verdict::Open((unchanged_for(&opened.metadata) >= OPEN_REPORTED).then(|| text.to_owned())));
        }
        let known = self.shared.lock().entries.get(name).cloned();
        // A file that lacks proof stays in any case, so it need not be read at every attempt.
        let is_stamp_enough = |known: &Entry| {
            opened.filesystem == Filesystem::Exact
                || known.doubt.is_none() && matches!(self.shared.lock().proof(known), Proof::Lacking(_))
        };
        let version = match &known {
            Some(known) if known.version.stamp == stamp && is_stamp_enough(known) => known.version,
            _ if stamp.bytes == 0 => return Ok(Verdict::Unfit("is empty; an image has at least one byte".to_owned())),
            _ if stamp.bytes > bytes_max => {
                return Ok(Verdict::Unfit(format!("has {} bytes; this cluster takes up to {bytes_max}", stamp.bytes)));
            }
            _ => opened.version()?,
        };
        let steady = steady_for(&mut waiting.findings, &opened, version);
        let cache_time = self.cache_time(&opened);
        let is_share = opened.filesystem == Filesystem::Share;
        let wait = self.removal_wait(is_share || has_writer.is_none()) + cache_time;
        let entry = self.entry_of(known, version, &opened);
        let file = Examined { name: name.clone(), entry, removal_wait: wait.saturating_sub(steady), _claim: claim };
        if file.entry.doubt.is_none() && self.shared.lock().proof(&file.entry) != Proof::Unsent {
            return Ok(Verdict::Sent(Box::new(file)));
        }
        if is_share && let Some(rest) = (self.settings.settle + cache_time).checked_sub(steady) {
            return Ok(Verdict::Wait(rest));
        }
        make_durable(self.shared, &opened);
        Ok(Verdict::Send(Box::new(parcel_of(file, opened)?)))
    }

    /// What remains of a path's entry for these bytes and this cluster.
    fn entry_of(&self, known: Option<Entry>, version: Version, opened: &Opened) -> Entry {
        let files = self.shared.lock();
        let known = known.filter(|known| known.version.is(&version));
        let (sent, doubt) = known.map_or((None, None), |known| (known.sent, known.doubt));
        // An id means nothing in another cluster.
        let doubt = doubt.filter(|doubt| doubt.inboxes.proof_for(&files.destination.inboxes) != Proof::Unsent);
        Entry { version, sent, doubt, seen: Some((opened.metadata.dev(), files.scan)) }
    }

    fn cache_time(&self, opened: &Opened) -> Duration {
        if opened.filesystem != Filesystem::Share || self.settings.cache_time.is_some() {
            return self.settings.cache_time.unwrap_or_default();
        }
        let time = filesystem::cache_time(&opened.metadata);
        if !time.is_zero() && !self.has_told_cache_time.replace(true) {
            self.shared.events.note(&format!(
                "this mount may hide for {} s that a file grows, so files wait that long; see --cache-time",
                time.as_secs()
            ));
        }
        time
    }

    fn removal_wait(&self, are_writers_hidden: bool) -> Duration {
        if !are_writers_hidden || self.claims.is_none() || self.settings.remove_after.is_some() {
            return self.settings.remove_after.unwrap_or_default();
        }
        let wait = REMOVE_AFTER.max(REMOVE_AFTER_SETTLES * self.settings.settle);
        if !self.has_told_removal_wait.replace(true) {
            self.shared.events.note(&format!(
                "writers cannot be seen here, so files are removed after {} minutes without a change; see --remove-after",
                wait.as_secs() / 60
            ));
        }
        wait
    }
}

/// How long the file has had the bytes that were just read. The time that reading takes does not count.
fn steady_for(findings: &mut Findings, opened: &Opened, version: Version) -> Duration {
    findings.steady.take_if(|former| !former.0.is(&version));
    let (_, since) = **findings.steady.get_or_insert_with(|| Box::new((version, Instant::now())));
    let observed = opened.at.saturating_duration_since(since);
    if opened.filesystem == Filesystem::Exact { observed.max(unchanged_for(&opened.metadata)) } else { observed }
}

fn parcel_of(file: Examined, opened: Opened) -> io::Result<Parcel> {
    let modified = opened.metadata.modified()?;
    let source: Arc<dyn ImageSource> = match opened.filesystem {
        Filesystem::Exact => Arc::new(opened),
        Filesystem::Local | Filesystem::Share => Arc::new(Verified::new(opened, file.entry.version)),
    };
    Ok(Parcel { file, modified, source })
}

/// A power cut could otherwise leave a part of the file, which would look like a new one. Not every filesystem can sync.
fn make_durable(shared: &Shared<'_>, opened: &Opened) {
    let mut files = shared.lock();
    let (quiet, has_own_clock) = (unchanged_for(&opened.metadata), files.has_own_clock(&opened.metadata));
    if quiet >= MAYBE_UNSYNCED || has_own_clock && files.synced_at.is_some_and(|at| at.elapsed() + TICK < quiet) {
        return;
    }
    let is_for_all = has_own_clock && files.backlog.counts().ready >= SYNC_ALL_FILES;
    files.synced_at = is_for_all.then(Instant::now).or(files.synced_at);
    drop(files);
    let _ = if is_for_all { rustix::fs::syncfs(&opened.file) } else { rustix::fs::fsync(&opened.file) };
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn other_bytes_under_the_same_attributes_settle_anew_and_are_not_sent() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "picture").unwrap();
        let open = || Opened { filesystem: Filesystem::Share, ..Opened::new(file.path()).unwrap() };
        let present = open().version().unwrap();
        let former = Version { checksum: !present.checksum, ..present };
        for (version, is_same) in [(present, true), (former, false)] {
            let mut findings = Findings { steady: Some(Box::new((version, Instant::now() - TICK))), claim: None };
            assert_eq!(steady_for(&mut findings, &open(), present) >= TICK, is_same);
            let source = Verified::new(open(), version);
            source.read_at(0, &mut [0; 3]).unwrap();
            assert_eq!(source.read_at(3, &mut [0; 4]).is_ok(), is_same);
        }
    }
}
