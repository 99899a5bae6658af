//! Inspects a file that has settled, and decides whether it is complete, whether it is new, and when it may be removed.

use std::cell::{Cell, RefCell};
use std::fs::Metadata;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use heliograph::files::file_name::name_as_text;
use heliograph::files::sidecar::is_sidecar;
use heliograph::files::writers;
use heliograph::{Description, Details, ImageSource};

use crate::backlog::{BacklogEntry, StableSince};
use crate::claims::{FileClaim, FileClaims};
use crate::description::describe;
use crate::error::LabelError;
use crate::files::{SharedFiles, TICK, unchanged_for};
use crate::filesystem::{self, FilesystemKind};
use crate::held::HeldFile;
use crate::inboxes::DeliveryProof;
use crate::journal::FileEntry;
use crate::mappings::Mappings;
use crate::mount::MountId;
use crate::settings::Settings;
use crate::sidecar::{self, LoadedSidecar};
use crate::source_file::{SourceFile, VerifiedFile};
use crate::stamp::{FileVersion, RelativePath, changed_apart};
use crate::truncation;

/// If the kernel does not tell who writes, a file that events left open is waited for this long. Its last event may be
/// lost.
const OPEN_BY_EVENTS: Duration = Duration::from_secs(120);
/// A file that is open for writing is reported after this long without a change.
const OPEN_REPORTED: Duration = Duration::from_secs(60);
/// The kernel has written older files to the disk by itself.
const MAYBE_UNSYNCED: Duration = Duration::from_secs(120);
/// With this many files ready, one sync of their filesystem is faster than one for each.
const SYNC_ALL_FILES: usize = 64;
/// Where writers cannot be seen, one may stall for this long without losing bytes, or for `REMOVE_AFTER_SETTLES` times
/// the settling time if that is longer.
const REMOVE_AFTER: Duration = Duration::from_secs(15 * 60);
const REMOVE_AFTER_SETTLES: u32 = 10;
const CLAIM_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Inspects the files of one folder.
pub struct FileInspector<'a> {
    shared: &'a SharedFiles<'a>,
    settings: &'a Settings,
    /// `None` unless files are removed after sending.
    claims: Option<FileClaims>,
    mappings: RefCell<Mappings>,
    has_reported_cache_time: Cell<bool>,
    has_reported_removal_wait: Cell<bool>,
}

/// A file that is complete, as far as anybody can tell.
pub struct InspectedFile {
    pub name: RelativePath,
    /// Its present version, with what the journal knows about these very bytes.
    pub entry: FileEntry,
    /// How much longer the file must stay unchanged before its removal. After that it is inspected again.
    pub removal_wait: Duration,
    _claim: Option<FileClaim>,
}

/// A file that is to be sent.
pub struct FileUpload {
    pub file: InspectedFile,
    pub description: Description,
    /// The sidecar that is in the description.
    pub sidecar: Option<FileVersion>,
    pub source: Arc<dyn ImageSource>,
}

/// What is to be done with a file.
pub enum FileVerdict {
    Send(Box<FileUpload>),
    /// It was sent before, perhaps with another stamp.
    Sent(Box<InspectedFile>),
    /// Its bytes are still settling, or another watcher has it.
    Wait(Duration),
    /// It lies in this subfolder, which receives what is sent.
    Received(PathBuf),
    /// It describes an image, and goes with that.
    Sidecar,
    /// It has changed, or is gone.
    Changed,
    /// Somebody has it open for writing. If that lasts long, the user is told.
    Open(Option<String>),
    Unsendable(String),
}

impl From<LabelError> for FileVerdict {
    fn from(error: LabelError) -> FileVerdict {
        FileVerdict::Unsendable(error.0)
    }
}

impl From<io::Error> for FileVerdict {
    fn from(error: io::Error) -> FileVerdict {
        on_error(&error)
    }
}

/// What an error in reading a file means.
pub fn on_error(error: &io::Error) -> FileVerdict {
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::UnexpectedEof => FileVerdict::Changed,
        _ => FileVerdict::Unsendable(format!("cannot be read: {error}")),
    }
}

impl<'a> FileInspector<'a> {
    pub fn new(shared: &'a SharedFiles<'a>, settings: &'a Settings, claims: Option<FileClaims>) -> FileInspector<'a> {
        FileInspector {
            shared,
            settings,
            claims,
            mappings: RefCell::new(Mappings::new(settings.settle)),
            has_reported_cache_time: Cell::new(false),
            has_reported_removal_wait: Cell::new(false),
        }
    }

    /// Inspects a file that was taken from the backlog.
    pub fn inspect(&self, name: &RelativePath, mut waiting: BacklogEntry, bytes_max: u64) -> FileVerdict {
        let was_claimed = waiting.cache.claim.is_some();
        let held = self.shared.take_held(name);
        let verdict = self.detect_loop(name).or_else(|| self.judge_as_sidecar(name));
        let (Ok(mut verdict) | Err(mut verdict)) =
            verdict.map_or_else(|| self.claim(name, &mut waiting, held.as_ref(), bytes_max), Ok);
        // Its sidecar gets the usual time to come before anything is reported.
        if self.settings.sidecars
            && matches!(verdict, FileVerdict::Unsendable(_))
            && let Some(held) = held.filter(|held| !held.is_replaced)
            && let Some(rest) = self.settings.settle.checked_sub(held.opened.at.elapsed())
        {
            verdict = FileVerdict::Wait(rest);
        }
        let is_surplus = !was_claimed && self.claims.as_ref().is_some_and(FileClaims::are_too_many);
        // Another watcher may be able to send what this one cannot.
        if is_surplus || matches!(verdict, FileVerdict::Unsendable(_)) {
            waiting.cache.claim = None;
        }
        if let Some(findings) = self.shared.lock().backlog.cache(name) {
            *findings = waiting.cache;
        }
        verdict
    }

    /// Detects a file in a folder that receives what this watcher sends. A receiver writes its record before its first
    /// image, so no image is seen too early.
    fn detect_loop(&self, name: &RelativePath) -> Option<FileVerdict> {
        let is_subfolder = |folder: &Path| !folder.as_os_str().is_empty();
        let folder = Path::new(name).ancestors().skip(1).find(|folder| {
            heliograph::receiver_of(&self.shared.root.join(folder)).is_some_and(|(cluster, receiver)| {
                self.shared.lock().destination.feeds(cluster, &receiver, is_subfolder(folder))
            })
        })?;
        let text = "the watched directory receives for a name in --to, so it would be sent in circles; receive elsewhere, \
                    and delete .heliograph-inbox here. A route counts as its targets, or as every inbox if your key may not read it";
        Some(if is_subfolder(folder) {
            FileVerdict::Received(folder.to_owned())
        } else {
            FileVerdict::Unsendable(text.to_owned())
        })
    }

    /// The verdict on a sidecar; `None` for an image. A JSON file that was sent as an image stays one when its own
    /// sidecar has been removed.
    fn judge_as_sidecar(&self, name: &RelativePath) -> Option<FileVerdict> {
        let siblings = self.shared.siblings.as_ref()?;
        let path = self.shared.path(name);
        if !is_sidecar(&path) || self.shared.lock().entries.get(name).is_some_and(|entry| entry.sidecar.is_some()) {
            return None;
        }
        Some(match siblings.images_of(&path) {
            Ok(images) if !images.is_empty() => FileVerdict::Sidecar,
            _ if !path.exists() => FileVerdict::Changed,
            Ok(_) => FileVerdict::Unsendable("is a sidecar without an image; it stays until one comes".to_owned()),
            Err(error) => error.into(),
        })
    }

    /// Claims a file before it is opened: a watcher that had the claim before has removed the file by then.
    fn claim(
        &self,
        name: &RelativePath,
        waiting: &mut BacklogEntry,
        held: Option<&HeldFile>,
        bytes_max: u64,
    ) -> Result<FileVerdict, FileVerdict> {
        // A replaced file is not removed, and its folder may be gone.
        let claims = self.claims.as_ref().filter(|_| held.is_none_or(|held| !held.is_replaced));
        let Some(claims) = claims else { return self.judge(name, waiting, held, None, bytes_max) };
        let path = self.shared.path(name);
        let folder = path.parent().unwrap_or(&path);
        let own = path.file_name().unwrap_or_default().as_encoded_bytes();
        if waiting.cache.claim.is_none() {
            waiting.cache.claim = claims.take(folder, own)?.map(Arc::new);
        }
        if waiting.cache.claim.is_some()
            && let Some(claim) = FileClaim::in_folder(folder, own)?
        {
            return self.judge(name, waiting, held, Some(claim), bytes_max);
        }
        Ok(FileVerdict::Wait(CLAIM_RETRY_DELAY))
    }

    /// Runs the checks of a file. `Err` is a verdict that ends them early.
    fn judge(
        &self,
        name: &RelativePath,
        waiting: &mut BacklogEntry,
        held: Option<&HeldFile>,
        claim: Option<FileClaim>,
        bytes_max: u64,
    ) -> Result<FileVerdict, FileVerdict> {
        let replaced = held.filter(|held| held.is_replaced);
        let (opened, mount) = self.open(name, waiting, held)?;
        let stamp = opened.stamp();
        let known = self.shared.lock().entries.get(name).cloned();
        let sidecar = match replaced {
            Some(held) => self.kept_sidecar(held),
            None => self.read_sidecar(name, &mut waiting.cache.sidecar),
        };
        let sidecar = match sidecar {
            Err(verdict @ FileVerdict::Unsendable(_)) if known.is_none() => return Ok(verdict),
            // A file that was sent needs no sidecar any more.
            sidecar => sidecar,
        };
        let present = sidecar.as_ref().ok().and_then(Option::as_ref);
        // A file that lacks proof stays in any case, so it need not be read at every attempt.
        let is_stamp_enough = |known: &FileEntry| {
            opened.is_stamp_proof()
                || known.unconfirmed.is_none() && matches!(self.shared.lock().proof(known), DeliveryProof::Lacking(_))
        };
        let version = match &known {
            Some(known) if known.version.stamp == stamp && is_stamp_enough(known) => known.version,
            _ if stamp.bytes == 0 => {
                return Ok(FileVerdict::Unsendable("is empty; an image has at least one byte".to_owned()));
            }
            _ if stamp.bytes > bytes_max => {
                return Ok(FileVerdict::Unsendable(format!(
                    "has {} bytes; this cluster takes up to {bytes_max}",
                    stamp.bytes
                )));
            }
            _ => opened.version()?,
        };
        let steady = steady_for(&mut waiting.cache.steady, &opened, version);
        let both_steady = present.map_or(steady, |(_, own)| steady.min(*own));
        let cache_time = self.cache_time(&opened);
        let is_share = opened.filesystem == FilesystemKind::Share;
        let hides_writers = opened.hides_writers || present.is_some_and(|(reading, _)| reading.opened.hides_writers);
        let mut wait = self.removal_wait(hides_writers) + cache_time;
        if present.is_some() {
            // Further images of this shot may need the sidecar.
            wait = wait.max(self.settings.settle);
        }
        if let Some((known, (reading, _))) = known.as_ref().zip(present) {
            check_sidecar_unused(known, version, reading)?;
        }
        let replaces = known.as_ref().is_some_and(|known| known.version.checksum != version.checksum);
        let entry = self.entry_of(known, version, mount);
        let file =
            InspectedFile { name: name.clone(), entry, removal_wait: wait.saturating_sub(both_steady), _claim: claim };
        if self.is_sent(&file.entry, present.map(|(reading, _)| reading.version)) {
            let pause = sidecar.err().filter(|verdict| !matches!(verdict, FileVerdict::Unsendable(_)));
            return Ok(pause.unwrap_or_else(|| FileVerdict::Sent(Box::new(file))));
        }
        if let Some((reading, _)) = present
            && self.shared.is_left_over(reading, stamp)
        {
            let why = "it was there alone, long before this image; write it anew, or touch it";
            return Err(sidecar::unusable(&reading.path, why).into());
        }
        // Lengths and times may come from a cache here, so two readings must give the same bytes, `--settle` apart.
        if is_share && let Some(rest) = (self.settings.settle + cache_time).checked_sub(steady) {
            return Ok(FileVerdict::Wait(rest));
        }
        if replaced.is_none() {
            let sidecar = present.map(|(reading, _)| &**reading);
            if let Some(rest) = self.wait_after_rename(held, &opened, sidecar).checked_sub(both_steady)
                && !rest.is_zero()
            {
                return Ok(FileVerdict::Wait(rest));
            }
        }
        self.check_whole(name, &opened)?;
        // It may be early for this image, or a late correction for the last one. Holding the image back could lose it.
        if replaces && present.is_some_and(|(reading, _)| reading.version.stamp.lead_over(stamp) > self.settings.settle)
        {
            let text = "its sidecar was written while the previous image had this name, and may describe \
                        that; use unique names, or a longer --settle";
            self.shared.events.note_on(&self.shared.path(name), text);
        }
        self.prepare_upload(file, opened, sidecar?.map(|(reading, _)| reading)).map(Box::new).map(FileVerdict::Send)
    }

    // Events say nothing of a file that was opened before the watcher started, which is one reason for `removal_wait`.
    /// Opens the file that is to be inspected, if nobody writes to it.
    fn open(
        &self,
        name: &RelativePath,
        waiting: &BacklogEntry,
        held: Option<&HeldFile>,
    ) -> Result<(SourceFile, Option<MountId>), FileVerdict> {
        let replaced = held.filter(|held| held.is_replaced);
        let (opened, mount) = self
            .shared
            .on_mount(name, |path| replaced.map_or_else(|| SourceFile::new(&path), |held| held.opened.reopen()));
        let mut opened = opened?;
        if !held.map_or_else(|| opened.stamp() == waiting.stamp, |held| held.is(&opened.metadata)) {
            return Err(FileVerdict::Changed);
        }
        // Events speak of the file that has the name.
        let is_open_by_events =
            replaced.is_none() && waiting.written_at.is_some_and(|at| at.elapsed() < OPEN_BY_EVENTS);
        if self.find_writer(&self.shared.path(name), &mut opened).unwrap_or(is_open_by_events) {
            let text = "a program keeps it open for writing; it is sent once that closes it";
            return Err(open_for_writing(&opened.metadata, text));
        }
        Ok((opened, mount))
    }

    /// How long a file and its sidecar must have been the same, although a rename may have spared them the settling.
    fn wait_after_rename(
        &self,
        held: Option<&HeldFile>,
        opened: &SourceFile,
        sidecar: Option<&LoadedSidecar>,
    ) -> Duration {
        if held.is_some_and(|held| held.differs_from(opened.stamp())) {
            return self.settings.settle;
        }
        // Until then, either may get a partner that is closer in time.
        let apart = sidecar.map_or(Duration::ZERO, |sidecar| changed_apart(&opened.metadata, &sidecar.opened.metadata));
        apart.min(self.settings.settle)
    }

    /// As `read_sidecar`, for a file that has lost its name.
    fn kept_sidecar(&self, held: &HeldFile) -> Result<Option<(Arc<LoadedSidecar>, Duration)>, FileVerdict> {
        if self.settings.sidecars && held.sidecar.is_none() {
            return Err(FileVerdict::Unsendable("it had no sidecar of its own".to_owned()));
        }
        Ok(held.sidecar.clone().map(|reading| (reading, self.settings.settle)))
    }

    /// Checks for truncation: an upload that broke off leaves a file that is closed, and has settled.
    fn check_whole(&self, name: &RelativePath, opened: &SourceFile) -> Result<(), FileVerdict> {
        if !self.settings.allow_truncated
            && let Some(flaw) = truncation::find(opened, Path::new(name))?
        {
            let remedy = "it waits for the rest. If the camera writes such files, add --allow-truncated";
            return Err(FileVerdict::Unsendable(format!("{flaw}; {remedy}")));
        }
        Ok(())
    }

    fn is_sent(&self, entry: &FileEntry, sidecar: Option<FileVersion>) -> bool {
        let is_resent = self.settings.resend_unproven
            && self.settings.removes()
            && sidecar.is_some()
            && !entry.has_sidecar(sidecar);
        entry.unconfirmed.is_none() && self.shared.lock().proof(entry) != DeliveryProof::Unsent && !is_resent
    }

    /// A file's sidecar once that has settled, and how long it has been the same. `None` if files have none.
    fn read_sidecar(
        &self,
        name: &RelativePath,
        steady: &mut StableSince,
    ) -> Result<Option<(Arc<LoadedSidecar>, Duration)>, FileVerdict> {
        if !self.settings.sidecars {
            return Ok(None);
        }
        let path = sidecar::locate(&self.shared.path(name))?;
        let mut reading = LoadedSidecar::new(&path).map_err(|error| match on_error(&error) {
            FileVerdict::Changed => FileVerdict::Wait(self.settings.settle),
            _ => sidecar::unusable(&path, error).into(),
        })?;
        let opened = &mut reading.opened;
        if self.find_writer(&path, opened) == Some(true) {
            let text = "a program keeps its sidecar open for writing; it waits until that is closed";
            return Err(open_for_writing(&opened.metadata, text));
        }
        let steady = steady_for(steady, opened, reading.version);
        if let Some(rest) = (self.settings.settle + self.cache_time(opened)).checked_sub(steady)
            && !self.shared.lock().held.is_sidecar_renamed(opened.stamp())
        {
            return Err(FileVerdict::Wait(rest));
        }
        // It may have been passed over for having no image.
        self.shared.lock().backlog.wake(path.strip_prefix(&self.shared.root).unwrap_or(&path).as_os_str());
        Ok(Some((Arc::new(reading), steady)))
    }

    fn prepare_upload(
        &self,
        file: InspectedFile,
        opened: SourceFile,
        sidecar: Option<Arc<LoadedSidecar>>,
    ) -> Result<FileUpload, FileVerdict> {
        let name = Path::new(&file.name);
        let path = name.iter().map(name_as_text).collect::<Vec<_>>().join("/");
        let mut given = self.settings.details.clone();
        if let Some(pattern) = &self.settings.labels_from_path {
            given = pattern.add_to(given, &path)?;
        }
        let warn = |text: &str| self.shared.events.note_on(&self.shared.path(&file.name), text);
        if name.to_str() != Some(&path) {
            warn(&format!("the path is not UTF-8, so it is sent as {path}"));
        }
        let own = name_as_text(name.file_name().unwrap_or_default());
        let modified = Some(opened.metadata.modified()?);
        let described = describe(&own, Some(&path), modified, &given, warn);
        let mut description = described.map_err(|error| FileVerdict::Unsendable(error.to_string()))?;
        if let Some(sidecar) = &sidecar {
            let add = |described: &Description, given: &Details| {
                sidecar.add_to(described, given, self.settings.sidecar_fields.as_ref(), || Ok(file.entry.version))
            };
            let as_in_path = || {
                let pattern = self.settings.labels_from_path.as_ref()?;
                let given = pattern.add_as_in_path(self.settings.details.clone(), &path).ok()?;
                add(&describe(&own, Some(&path), modified, &given, |_: &str| ()).ok()?, &given).ok()
            };
            description = add(&description, &given).or_else(|error| as_in_path().ok_or(error))?;
            make_durable(self.shared, &sidecar.opened);
        }
        make_durable(self.shared, &opened);
        let source: Arc<dyn ImageSource> = if opened.is_stamp_proof() {
            Arc::new(opened)
        } else {
            Arc::new(VerifiedFile::new(opened, file.entry.version))
        };
        Ok(FileUpload { file, description, sidecar: sidecar.map(|reading| reading.version), source })
    }

    /// As `writers::is_open_for_writing`. Also notes in `opened` how much that answer proves.
    fn find_writer(&self, path: &Path, opened: &mut SourceFile) -> Option<bool> {
        let by_lease = writers::is_open_for_writing(&opened.file);
        let may_be_stacked = opened.filesystem == FilesystemKind::Share;
        if self.settings.cache_time.is_some() {
            opened.filesystem = FilesystemKind::Share;
        }
        opened.hides_writers = by_lease.is_none() || opened.filesystem == FilesystemKind::Share;
        if may_be_stacked && by_lease != Some(true) && self.mappings.borrow_mut().have(path, &opened.metadata) {
            return Some(true);
        }
        by_lease
    }

    /// What remains of a path's entry for these bytes and this cluster.
    fn entry_of(&self, known: Option<FileEntry>, version: FileVersion, mount: Option<MountId>) -> FileEntry {
        let files = self.shared.lock();
        let known = known.filter(|known| known.version.is(&version));
        let sidecar = known.as_ref().and_then(|known| known.sidecar.clone());
        let past = known.as_ref().and_then(|known| known.past.clone());
        let (sent, doubt) = known.map_or((None, None), |known| (known.sent, known.unconfirmed));
        // An id means nothing in another cluster.
        let unconfirmed =
            doubt.filter(|doubt| doubt.inboxes.proof_for(&files.destination.inboxes) != DeliveryProof::Unsent);
        FileEntry { version, sent, unconfirmed, sidecar, past, seen: Some((mount, files.scan)) }
    }

    fn cache_time(&self, opened: &SourceFile) -> Duration {
        if opened.filesystem != FilesystemKind::Share || self.settings.cache_time.is_some() {
            return self.settings.cache_time.unwrap_or_default();
        }
        let time = filesystem::cache_time(&opened.metadata);
        if !time.is_zero() && !self.has_reported_cache_time.replace(true) {
            self.shared.events.note(&format!(
                "this mount may hide for {} s that a file grows, so files wait that long; see --cache-time",
                time.as_secs()
            ));
        }
        time
    }

    // If a hidden writer stalls and continues within this wait, the receivers get the incomplete file and then the
    // whole one. The wait begins anew when the watcher restarts. A `--remove-after` that is given applies to all files.
    fn removal_wait(&self, are_writers_hidden: bool) -> Duration {
        if !are_writers_hidden || self.claims.is_none() || self.settings.remove_after.is_some() {
            return self.settings.remove_after.unwrap_or_default();
        }
        let wait = REMOVE_AFTER.max(REMOVE_AFTER_SETTLES * self.settings.settle);
        if !self.has_reported_removal_wait.replace(true) {
            self.shared.events.note(&format!(
                "writers cannot be seen here, so files are removed after {} minutes without a change; see --remove-after",
                wait.as_secs() / 60
            ));
        }
        wait
    }
}

/// A file that is open for writing is reported, with `reason`, only once it has not changed for a long time.
fn open_for_writing(metadata: &Metadata, reason: &str) -> FileVerdict {
    if unchanged_for(metadata) < OPEN_REPORTED {
        return FileVerdict::Open(None);
    }
    FileVerdict::Open(Some(reason.to_owned()))
}

/// How long the file has had the bytes that were just read. The time that reading takes does not count.
fn steady_for(steady: &mut StableSince, opened: &SourceFile, version: FileVersion) -> Duration {
    steady.take_if(|former| !former.0.is(&version));
    let (_, since) = **steady.get_or_insert_with(|| Box::new((version, Instant::now())));
    let observed = opened.at.saturating_duration_since(since);
    if opened.is_stamp_proof() { observed.max(unchanged_for(&opened.metadata)) } else { observed }
}

/// Fails if this very sidecar went with other bytes under the image's name.
fn check_sidecar_unused(known: &FileEntry, image: FileVersion, reading: &LoadedSidecar) -> Result<(), LabelError> {
    if known.version.checksum != image.checksum && known.has_sidecar(Some(reading.version)) {
        return Err(sidecar::unusable(
            &reading.path,
            "it is from an earlier image of this name; write it anew, or touch it",
        ));
    }
    Ok(())
}

/// Syncs a recent file. A power cut could otherwise leave a part of it, which would look like a new file. Not every
/// filesystem can sync.
fn make_durable(shared: &SharedFiles<'_>, opened: &SourceFile) {
    let mut files = shared.lock();
    let quiet = unchanged_for(&opened.metadata);
    let has_own_clock = files.has_own_clock(&opened.metadata);
    if quiet >= MAYBE_UNSYNCED || has_own_clock && files.synced_at.is_some_and(|at| at.elapsed() + TICK < quiet) {
        return;
    }
    let is_for_all = has_own_clock && files.backlog.counts().ready >= SYNC_ALL_FILES;
    if is_for_all {
        files.synced_at = Some(Instant::now());
    }
    drop(files);
    let _ = if is_for_all { rustix::fs::syncfs(&opened.file) } else { rustix::fs::fsync(&opened.file) };
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// A file on a share is sent only if every reading gives the same bytes.
    #[test]
    fn other_bytes_under_the_same_attributes_settle_anew_and_are_not_sent() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "picture").unwrap();
        let open = || SourceFile { filesystem: FilesystemKind::Share, ..SourceFile::new(file.path()).unwrap() };
        let present = open().version().unwrap();
        let former = FileVersion { checksum: !present.checksum, ..present };
        for (version, is_same) in [(present, true), (former, false)] {
            let mut steady = Some(Box::new((version, Instant::now() - TICK)));
            assert_eq!(steady_for(&mut steady, &open(), present) >= TICK, is_same);
            let source = VerifiedFile::new(open(), version);
            source.read_at(0, &mut [0; 3]).unwrap();
            assert_eq!(source.read_at(3, &mut [0; 4]).is_ok(), is_same);
        }
    }
}
