//! Sends the files of the backlog, in rounds that share one sync of the journal.
//!
//! ```text
//! outcomes, and ids for the next files --> journal --sync--> report and remove accepted files, send the next ones
//! ```

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant, UNIX_EPOCH};

use heliograph::{Description, Image, PendingImage, Receipt, SendError, Sender, Track};
use proto::ids::{ClusterId, LogIndex};
use proto::refusal::Refusal;
use proto::routes::is_unrouted;
use proto::timelines::TimelinePosition;

use crate::claims::FileClaims;
use crate::connector::{Connector, PinnedCluster};
use crate::destination::ReceiverLookup;
use crate::disposal::{Removers, SKIP_RETRY_DELAY, reinspect, requeue, skip, start_removers};
use crate::error::Error;
use crate::event::Event;
use crate::files::SharedFiles;
use crate::in_flight;
use crate::inboxes::{DeliveryProof, InboxSet};
use crate::inspection::{self, FileInspector, FileUpload, FileVerdict, InspectedFile};
use crate::journal::{JournalRecord, UnconfirmedAttempt, WatchJournal};
use crate::removal::Removal;
use crate::settings::Settings;
use crate::stamp::RelativePath;
use crate::tracks::{SendAction, TrackPool};

/// The most images in flight. Each holds an open file, its folder and a track.
const IN_FLIGHT_MAX: usize = 256;
/// A round takes no further file after this many bytes, so that reading and sending overlap.
const ROUND_BYTES: u64 = 16 << 20;
/// The first delay of the exponential backoff after a failure of the cluster. It doubles up to the maximum.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// The longest backoff while there is no connection: such a try sends no bytes.
const CONNECT_BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The cluster's health is checked after this long without progress.
const DIAGNOSE_AFTER: Duration = Duration::from_secs(3);
const OPEN_RETRY_DELAY: Duration = Duration::from_millis(250);
/// Deleted files leave the journal in batches.
const FORGET_EVERY: Duration = Duration::from_millis(500);
/// The most entries of files that vanished while nobody watched. They may be on a drive that comes back.
const UNSEEN_ENTRIES_MAX: usize = 1_000_000;

/// The uploader: it sends the backlog's files, and records their outcomes in the journal.
pub struct FolderUploader<'a> {
    settings: &'a Settings,
    connector: &'a dyn Connector,
    shared: &'a SharedFiles<'a>,
    journal: WatchJournal,
    inspector: FileInspector<'a>,
    removers: Option<Removers>,
    tracks: TrackPool,
    in_flight: VecDeque<InFlightFile>,
    done: Vec<SentFile>,
    backoff: Option<UploadBackoff>,
    /// The connection is to be made anew.
    needs_reconnect: bool,
    /// The sender gives up all files after a refused one, so that none overtakes it.
    is_halted: bool,
    /// Whether some tracks may be idle.
    has_idle_tracks: bool,
    /// Whether some files may be waiting for a route to change.
    has_unrouted: bool,
    /// How many connections the sender had made at the last lookup.
    connections: u64,
    /// The cluster's newest log entry at the last lookup.
    present: Option<TimelinePosition>,
    forgot_at: Instant,
    progressed_at: Instant,
}

struct InFlightFile {
    upload: FileUpload,
    track: Track,
    inboxes: InboxSet,
    revisions: Arc<[LogIndex]>,
    pending: PendingImage,
}

/// A file that was sent, until the journal has recorded that.
struct SentFile {
    file: InspectedFile,
    accepted: Option<(Description, Receipt)>,
}

/// The backoff while the cluster takes no images. One file at a time is tried, the oldest first.
struct UploadBackoff {
    pause: Duration,
    until: Instant,
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl<'a> FolderUploader<'a> {
    pub fn new(
        settings: &'a Settings,
        connector: &'a dyn Connector,
        shared: &'a SharedFiles<'a>,
        journal: WatchJournal,
        claims: Option<FileClaims>,
    ) -> FolderUploader<'a> {
        FolderUploader {
            settings,
            connector,
            shared,
            journal,
            inspector: FileInspector::new(shared, settings, claims),
            removers: None,
            tracks: TrackPool::default(),
            in_flight: VecDeque::new(),
            done: Vec::new(),
            backoff: None,
            needs_reconnect: false,
            is_halted: false,
            has_idle_tracks: true,
            has_unrouted: false,
            connections: 0,
            present: None,
            forgot_at: Instant::now(),
            progressed_at: Instant::now(),
        }
    }

    /// Works until `stop` is set. Whoever sets it, or adds to the backlog, unparks this thread.
    pub fn run(mut self, removal: Option<&Removal>, stop: &AtomicBool, own: &PinnedCluster) -> Result<(), Error> {
        thread::scope(|scope| {
            self.removers = removal.map(|removal| start_removers(scope, self.shared, removal));
            // Also after a panic, or the scope would wait for them for ever.
            let outcome = catch_unwind(AssertUnwindSafe(|| self.keep_connected(stop, own)));
            self.removers = None;
            outcome.unwrap_or_else(|panic| resume_unwind(panic))
        })?;
        self.forget();
        Ok(self.journal.commit()?)
    }

    fn keep_connected(&mut self, stop: &AtomicBool, own: &PinnedCluster) -> Result<(), Error> {
        while !stop.load(Ordering::Relaxed) {
            if let Some(pause) =
                self.backoff.as_ref().and_then(|backoff| backoff.until.checked_duration_since(Instant::now()))
            {
                thread::park_timeout(pause);
                continue;
            }
            if !std::mem::take(&mut self.is_halted) {
                self.diagnose_cluster();
            }
            match self.connect(own) {
                Ok((sender, lookup)) => {
                    own.set(sender.cluster());
                    self.work(&sender, lookup, stop)?;
                }
                // Once the settings have worked, only the key file can be wrong, and that may be replaced.
                Err(failure) if failure.is_misconfiguration() && own.get().is_none() => {
                    return Err(failure);
                }
                Err(failure) => {
                    self.back_off(&failure);
                    if let Some(backoff) = &mut self.backoff {
                        backoff.until = backoff.until.min(Instant::now() + CONNECT_BACKOFF_MAX);
                    }
                }
            }
        }
        Ok(())
    }

    fn connect(&mut self, own: &PinnedCluster) -> Result<(Sender, ReceiverLookup<'a>), Error> {
        let sender = own.sender(self.connector, &self.settings.to)?;
        sender.halt_at_temporary_refusal();
        self.connections = sender.connections();
        let mut lookup = ReceiverLookup::new(self.connector.options(), &self.settings.to, sender.cluster())?;
        self.look_up(&mut lookup)?;
        Ok((sender, lookup))
    }

    /// Resolves the receivers. A cluster that does not answer is reported long before the query times out.
    fn look_up(&mut self, lookup: &mut ReceiverLookup<'_>) -> Result<(), Error> {
        let (alive, ended) = channel::<()>();
        let (mut destination, timelines, present) = thread::scope(|scope| {
            let asking = scope.spawn(move || {
                let _alive = alive;
                Ok::<_, Error>((lookup.query()?, lookup.new_timelines()?, lookup.present))
            });
            if ended.recv_timeout(DIAGNOSE_AFTER) == Err(RecvTimeoutError::Timeout) && self.in_flight.is_empty() {
                self.diagnose_cluster();
            }
            asking.join().unwrap_or_else(|panic| resume_unwind(panic))
        })?;
        destination.inboxes = self.journal.share(&destination.inboxes);
        self.shared.lock().set_destination(destination);
        self.present = present;
        let lost = timelines.map_or(0, |(cluster, timelines)| self.shared.lock().roll_back(cluster, &timelines));
        if lost > 0 {
            self.shared.events.note(&format!(
                "the cluster was restored from an older copy, and has lost {lost} accepted files: those that are still \
                 here are sent again"
            ));
        }
        Ok(())
    }

    /// Whether files can be taken now. They are judged only by a destination that the cluster has just confirmed.
    fn may_take_files(&mut self, sender: &Sender, lookup: &mut ReceiverLookup<'_>) -> bool {
        self.shared.lock().advance(Instant::now());
        let counts = self.shared.lock().backlog.counts();
        self.has_unrouted &= counts.passed_over > 0;
        // It may have reached a cluster that was restored.
        let has_reconnected = sender.connections() != self.connections;
        if !self.has_room() || counts.ready == 0 && !self.has_unrouted && !has_reconnected {
            return false;
        }
        self.connections = sender.connections();
        if (has_reconnected || !lookup.is_fresh())
            && let Err(failure) = self.look_up(lookup)
        {
            self.back_off(&failure);
            self.needs_reconnect = true;
        }
        !self.needs_reconnect
    }

    fn work(&mut self, sender: &Sender, mut lookup: ReceiverLookup<'_>, stop: &AtomicBool) -> Result<(), Error> {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut has_moved = sender.watch_transfer();
        self.needs_reconnect = false;
        self.progressed_at = Instant::now();
        loop {
            let had_outcomes = self.take_outcomes(sender.cluster(), &waker);
            self.needs_reconnect |= sender.has_ended();
            let is_ending = self.needs_reconnect || stop.load(Ordering::Relaxed);
            if !is_ending && self.shared.lock().backlog.counts().files == 0 {
                self.resume();
            }
            let may_take = !is_ending && self.may_take_files(sender, &mut lookup);
            let (uploads, has_taken) = if may_take { self.take_files(sender) } else { (Vec::new(), false) };
            self.record_renamed();
            let begun = self.begin(sender, uploads);
            if self.forgot_at.elapsed() >= FORGET_EVERY {
                self.forget();
            }
            self.journal.commit()?;
            for (upload, track) in begun {
                self.submit(sender, upload, track);
            }
            for done in std::mem::take(&mut self.done) {
                self.finish(done);
            }
            if is_ending && self.in_flight.is_empty() {
                self.tracks.retire_free_tracks();
                self.has_idle_tracks = true;
                return self.compact(sender);
            }
            self.compact(sender)?;
            if had_outcomes || has_moved() || self.in_flight.is_empty() {
                self.progressed_at = Instant::now();
            } else if self.backoff.is_none() && self.progressed_at.elapsed() >= DIAGNOSE_AFTER {
                self.diagnose_cluster();
                self.progressed_at = Instant::now();
            }
            if !had_outcomes && !has_taken {
                thread::park_timeout(self.idle_time());
            }
        }
    }

    /// Collects the outcomes of finished images, in the order in which they were sent.
    fn take_outcomes(&mut self, cluster: ClusterId, waker: &Waker) -> bool {
        let count = self.in_flight.len();
        while let Some(file) = self.in_flight.front_mut()
            && let Poll::Ready(outcome) = Pin::new(&mut file.pending).poll(&mut Context::from_waker(waker))
        {
            let InFlightFile { mut upload, track, inboxes, revisions, pending } =
                self.in_flight.pop_front().expect("it was just polled");
            match outcome {
                Ok(receipt) => {
                    upload.file.entry.past = pending.past().map(|past| Box::new((cluster, past)));
                    self.on_accepted(upload, track, &inboxes, Some(receipt));
                }
                Err(SendError::Refused { refusal, text }) if is_unrouted(refusal, &text) => {
                    self.on_unrouted(&upload.file.name, &revisions, &text);
                }
                Err(_) if self.is_halted => requeue(self.shared, &upload.file.name, Duration::ZERO, None),
                Err(error) => {
                    self.is_halted = error.halts_strict_sender();
                    self.needs_reconnect |= self.is_halted;
                    self.on_failed(&[&upload.file.name], error);
                }
            }
        }
        if !self.done.is_empty() {
            let seconds = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
            self.shared.lock().success_s = seconds;
            self.journal.add(JournalRecord::Success(seconds));
        }
        self.in_flight.len() < count
    }

    /// The files to send next, and whether any was inspected.
    fn take_files(&mut self, sender: &Sender) -> (Vec<FileUpload>, bool) {
        let mut uploads = Vec::new();
        let mut bytes = 0;
        let mut has_taken = false;
        let bytes_in_flight = self.bytes_in_flight();
        for _ in self.in_flight.len() + self.done.len()..=IN_FLIGHT_MAX {
            if !self.may_begin(self.in_flight.len() + uploads.len(), bytes_in_flight + bytes) || bytes >= ROUND_BYTES {
                break;
            }
            let Some((name, waiting)) = self.shared.lock().backlog.take(Instant::now()) else { break };
            has_taken = true;
            bytes += waiting.stamp.bytes;
            match self.inspector.inspect(&name, waiting, sender.image_bytes_max()) {
                FileVerdict::Send(upload) => uploads.push(*upload),
                other => self.on_verdict(&name, other),
            }
        }
        (uploads, has_taken)
    }

    /// Whether another image may begin now, beside so many `files` that have `bytes` together.
    fn may_begin(&self, files: usize, bytes: u64) -> bool {
        let now = Instant::now();
        match &self.backoff {
            _ if self.shared.lock().opens_at.is_none_or(|at| now < at) => false,
            Some(backoff) => files == 0 && now >= backoff.until,
            None => in_flight::may_begin(self.settings.in_flight.min(IN_FLIGHT_MAX), files, bytes),
        }
    }

    fn has_room(&self) -> bool {
        self.may_begin(self.in_flight.len(), self.bytes_in_flight())
    }

    fn bytes_in_flight(&self) -> u64 {
        self.in_flight.iter().map(|file| file.upload.source.length()).sum()
    }

    /// The time until the next file may be due.
    fn idle_time(&self) -> Duration {
        let now = Instant::now();
        let files = self.shared.lock();
        let times = [files.backlog.next_due(), files.opens_at, self.backoff.as_ref().map(|backoff| backoff.until)];
        drop(files);
        let is_due = times[0].is_some_and(|due| due <= now) && self.has_room();
        let waits = times.into_iter().flatten().filter_map(|time| time.checked_duration_since(now));
        if is_due { Duration::ZERO } else { waits.fold(FORGET_EVERY, Duration::min) }
    }

    fn on_verdict(&mut self, name: &RelativePath, verdict: FileVerdict) {
        match verdict {
            FileVerdict::Send(_) => unreachable!("the caller sends it"),
            FileVerdict::Sent(file) => self.on_sent(SentFile { file: *file, accepted: None }),
            FileVerdict::Wait(pause) => requeue(self.shared, name, pause, None),
            FileVerdict::Received(folder) => {
                let path = self.shared.root.join(&folder);
                if self.shared.lock().receiving.insert(folder) {
                    self.shared
                        .events
                        .note_on(&path, "left out: images are received there, and could be sent in circles");
                }
                self.shared.release(name);
                reinspect(self.shared, name);
            }
            FileVerdict::Sidecar => self.shared.lock().backlog.keep_as_sidecar(name),
            FileVerdict::Changed => reinspect(self.shared, name),
            FileVerdict::Open(None) => requeue(self.shared, name, OPEN_RETRY_DELAY, None),
            FileVerdict::Open(Some(fault)) => skip(self.shared, name, OPEN_RETRY_DELAY, fault),
            FileVerdict::Unsendable(fault) => {
                skip(self.shared, name, SKIP_RETRY_DELAY, format!("passed over: {fault}"))
            }
        }
    }

    /// Finds ids for the files, and adds them to the journal.
    fn begin(&mut self, sender: &Sender, uploads: Vec<FileUpload>) -> Vec<(FileUpload, Track)> {
        let inboxes = self.shared.lock().destination.inboxes.clone();
        let attempts: Vec<_> =
            uploads.iter().map(|upload| Some(upload.file.entry.unconfirmed.as_ref()?.track)).collect();
        let actions = match self.tracks.find(sender, &mut self.journal, &attempts) {
            Ok(actions) => actions,
            Err(error) => {
                let names: Vec<_> = uploads.iter().map(|upload| &upload.file.name).collect();
                self.on_failed(&names, error);
                return Vec::new();
            }
        };
        let mut begun = Vec::new();
        for (mut upload, action) in uploads.into_iter().zip(actions) {
            let earlier = upload.file.entry.unconfirmed.take();
            let track = match action {
                SendAction::Accepted(track) => {
                    let path = &self.shared.path(&upload.file.name);
                    self.shared.events.emit(Event::AcceptedEarlier { path, image: track.image });
                    upload.file.entry.past = self.present.map(|past| Box::new((sender.cluster(), past)));
                    self.on_accepted(upload, track, &earlier.expect("it was asked about").inboxes, None);
                    continue;
                }
                SendAction::SendPerhapsAgain(track) => {
                    let text = "may arrive twice: it was under way earlier, and this cluster knows nothing about that";
                    self.shared.events.note_on(&self.shared.path(&upload.file.name), text);
                    track
                }
                SendAction::Send(track) => track,
            };
            // Either attempt under one id may be the one that is accepted.
            let earlier = earlier.filter(|earlier| earlier.track == track);
            let entry = &mut upload.file.entry;
            let is_first = earlier.is_none() && entry.sent.is_none();
            entry.sidecar = upload.sidecar.filter(|_| is_first || entry.has_sidecar(upload.sidecar)).map(Box::new);
            let inboxes = earlier.map_or(inboxes.clone(), |earlier| earlier.inboxes.intersection(&inboxes));
            upload.file.entry.unconfirmed = Some(Box::new(UnconfirmedAttempt { track, inboxes }));
            let former = self.record(&upload.file);
            self.has_idle_tracks |= former.is_some_and(|former| former != track);
            begun.push((upload, track));
        }
        begun
    }

    fn submit(&mut self, sender: &Sender, upload: FileUpload, track: Track) {
        let inboxes = self.shared.lock().destination.inboxes.clone();
        let revisions = self.shared.lock().destination.revisions.clone();
        match sender.start(
            Image::new(upload.source.clone())
                .description(upload.description.clone())
                .to(&self.settings.to)
                .on_track(track),
        ) {
            Ok(pending) => self.in_flight.push_back(InFlightFile { upload, track, inboxes, revisions, pending }),
            Err(error) => self.on_failed(&[&upload.file.name], error),
        }
    }

    /// Handles a file that a route has refused. `revisions` are those that the routes had when it was sent.
    // The file is passed over, and tried again as soon as the route changes, or else every five minutes.
    fn on_unrouted(&mut self, name: &RelativePath, revisions: &[LogIndex], reason: &str) {
        self.resume();
        self.has_unrouted = true;
        let pause =
            if *self.shared.lock().destination.revisions == *revisions { SKIP_RETRY_DELAY } else { Duration::ZERO };
        skip(self.shared, name, pause, format!("passed over: {reason}"));
    }

    /// Records an acceptance. Without a receipt, an earlier attempt was accepted.
    fn on_accepted(&mut self, upload: FileUpload, track: Track, inboxes: &InboxSet, receipt: Option<Receipt>) {
        let FileUpload { mut file, description, sidecar, .. } = upload;
        if receipt.is_some() && !file.entry.has_sidecar(sidecar) {
            // Those who got the file earlier did not get this sidecar.
            file.entry.sent = None;
            file.entry.sidecar = sidecar.map(Box::new);
        }
        let accepted = receipt.map(|receipt| (description, receipt));
        self.resume();
        self.has_idle_tracks |= !self.tracks.release(track);
        self.shared.lock().accepted += 1;
        let all = file.entry.sent.map_or(inboxes.clone(), |former| former.union(inboxes));
        file.entry.sent = Some(self.journal.share(&all));
        file.entry.unconfirmed = None;
        self.on_sent(SentFile { file, accepted });
    }

    fn on_sent(&mut self, done: SentFile) {
        self.record(&done.file);
        self.done.push(done);
    }

    /// Adds a file's entry to the journal, if it has changed. Returns the id that the path had before.
    fn record(&mut self, InspectedFile { name, entry, .. }: &InspectedFile) -> Option<Track> {
        if self.shared.lock().leaving.contains_key(name) {
            self.forget();
        }
        let former = self.shared.lock().entries.insert(name.clone(), entry.clone());
        if former.as_ref() != Some(entry) {
            self.journal.add_entry(name, entry);
        }
        Some(former?.unconfirmed?.track)
    }

    fn record_renamed(&mut self) {
        let mut files = self.shared.lock();
        for name in std::mem::take(&mut files.renamed) {
            if let Some(entry) = files.entries.get(&name) {
                self.journal.add_entry(&name, entry);
            }
        }
    }

    /// Handles files whose attempt has failed. Each keeps its id, since its outcome is not known for sure.
    fn on_failed(&mut self, names: &[&RelativePath], error: SendError) {
        let mut is_held_up = false;
        for name in names {
            let verdict = match &error {
                SendError::Source { error, .. } => inspection::on_error(error),
                SendError::SourceChanged { .. } => FileVerdict::Changed,
                SendError::Refused {
                    refusal: Refusal::ImageTooLarge | Refusal::ImageEmpty | Refusal::NameInvalid,
                    ..
                } => FileVerdict::Unsendable(error.to_string()),
                _ => {
                    is_held_up = true;
                    FileVerdict::Wait(Duration::ZERO)
                }
            };
            self.on_verdict(name, verdict);
        }
        if is_held_up {
            self.needs_reconnect |= matches!(
                error,
                SendError::Client(_)
                    | SendError::Unconfirmed { .. }
                    | SendError::Refused { refusal: Refusal::SessionUnknown, .. }
            );
            self.back_off(&error.into());
        }
    }

    /// Finishes a file that the journal has as sent. This is the only way to its removal.
    fn finish(&mut self, SentFile { file, accepted }: SentFile) {
        if let Some((description, receipt)) = accepted {
            let path = &self.shared.path(&file.name);
            self.shared.events.emit(Event::Accepted { path, description: &description, receipt });
        }
        if self.shared.release(&file.name) {
            return reinspect(self.shared, &file.name);
        }
        let Some(removers) = &self.removers else { return reinspect(self.shared, &file.name) };
        let proof = self.shared.lock().proof(&file.entry);
        match proof {
            DeliveryProof::Accepted if file.removal_wait.is_zero() => {
                removers.send(file).expect("they outlive the courier's work")
            }
            DeliveryProof::Accepted => {
                self.shared.lock().backlog.keep_until(&file.name, Instant::now() + file.removal_wait)
            }
            DeliveryProof::Lacking(why) => {
                let fault =
                    format!("is not removed: {why}; add --resend-unproven to send it again, and then remove it");
                if let Some(findings) = self.shared.lock().backlog.cache(&file.name) {
                    findings.claim = None;
                }
                requeue(self.shared, &file.name, SKIP_RETRY_DELAY, Some(fault));
            }
            DeliveryProof::Unsent => reinspect(self.shared, &file.name),
        }
    }

    /// Takes deleted files out of the journal. If their deletion were lost in a power cut after that, they would be
    /// sent again.
    fn forget(&mut self) {
        let leaving = std::mem::take(&mut self.shared.lock().leaving);
        let folders: BTreeSet<&Path> = leaving.keys().filter_map(|name| Path::new(name).parent()).collect();
        for folder in folders {
            // Not every filesystem can sync.
            let _ = folder
                .ancestors()
                .find_map(|folder| File::open(self.shared.root.join(folder)).ok())
                .map(|folder| folder.sync_all());
        }
        self.has_idle_tracks |= leaving.values().any(|entry| entry.unconfirmed.is_some());
        for name in leaving.keys() {
            self.journal.add(JournalRecord::Forgotten(name));
        }
        self.forgot_at = Instant::now();
    }

    /// Closes tracks that nobody needs, and keeps the journal small. All records must be committed.
    fn compact(&mut self, sender: &Sender) -> Result<(), Error> {
        let mut files = self.shared.lock();
        if files.opens_at.is_some() && self.journal.needs_compaction(files.entries.len()) {
            let mut excess =
                files.entries.values().filter(|entry| entry.seen.is_none()).count().saturating_sub(UNSEEN_ENTRIES_MAX);
            files
                .entries
                .retain(|_, entry| entry.seen.is_some() || excess.checked_sub(1).map(|left| excess = left).is_none());
            self.journal.begin_compaction(files.in_journal());
            drop(files);
            self.has_idle_tracks = true;
            return Ok(self.journal.replace()?);
        }
        if !self.needs_reconnect && std::mem::take(&mut self.has_idle_tracks) {
            let held =
                files.in_journal().filter_map(|(_, entry)| Some(entry.unconfirmed.as_ref()?.track.name)).collect();
            drop(files);
            self.tracks.close_others(sender, &mut self.journal, held);
        }
        Ok(())
    }

    /// Checks the cluster's health, which finds a cause sooner than a timeout would.
    fn diagnose_cluster(&mut self) {
        if let Some(finding) = self.connector.diagnose() {
            self.back_off(&Error::Diagnosed(finding));
        }
    }

    fn back_off(&mut self, failure: &Error) {
        let now = Instant::now();
        let backoff = self.backoff.get_or_insert(UploadBackoff { pause: BACKOFF_MIN, until: now });
        self.shared.events.emit(Event::HeldUp(failure));
        if now >= backoff.until {
            backoff.until = now + backoff.pause;
            backoff.pause = BACKOFF_MAX.min(2 * backoff.pause);
        }
        self.shared.lock().is_held_up = true;
    }

    fn resume(&mut self) {
        if self.backoff.take().is_some() {
            self.shared.events.emit(Event::Resumed);
            self.shared.lock().is_held_up = false;
        }
    }
}
