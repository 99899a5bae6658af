//! Sends the files of the backlog, in rounds that share one sync of the journal.
//!
//! ```text
//! outcomes, and ids for the next files --> journal --sync--> accepted files are reported and removed, the next ones are sent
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

use client::{Description, Image, PendingImage, Receipt, SendError, Sender, Track};
use proto::error::Refusal;
use proto::ids::{ClusterId, LogIndex};
use proto::routes::is_unrouted;
use proto::timelines::Past;

use crate::claims::Claims;
use crate::connector::{Connector, OwnCluster};
use crate::destination::Lookup;
use crate::error::Error;
use crate::event::Event;
use crate::examining::{self, Examined, Examiner, Parcel, Verdict};
use crate::files::Shared;
use crate::inboxes::{Inboxes, Proof};
use crate::journal::{Doubt, Journal, Record};
use crate::removal::Removal;
use crate::returning::{Removers, UNFIT_AGAIN, look_again, pass_over, put_back, start_removers};
use crate::settings::Settings;
use crate::stamp::Name;
use crate::tracks::{Tracks, Way};

/// Each holds an open file, its folder and a track.
const IN_FLIGHT_MAX: usize = 256;
/// A round takes no further file after so many bytes, so that reading and sending overlap.
const ROUND_BYTES: u64 = 16 << 20;
/// After a failure of the cluster the next try waits this long, and twice as long each time up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The maximum while there is no connection: such a try sends no bytes.
const CONNECT_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The cluster is looked at after this long without progress.
const QUIET: Duration = Duration::from_secs(3);
const OPEN_AGAIN: Duration = Duration::from_millis(250);
/// Deleted files leave the journal in batches.
const FORGET_EVERY: Duration = Duration::from_millis(500);
/// Entries of files that vanished while nobody watched. They may be on a drive that comes back.
const AWAY_MAX: usize = 1_000_000;

/// The uploader: it sends the backlog's files, and records their outcomes in the journal.
pub struct Courier<'a> {
    settings: &'a Settings,
    connector: &'a dyn Connector,
    shared: &'a Shared<'a>,
    journal: Journal,
    examiner: Examiner<'a>,
    removers: Option<Removers>,
    tracks: Tracks,
    flying: VecDeque<Flight>,
    done: Vec<Done>,
    hold: Option<Hold>,
    is_cut_off: bool,      // the connection is to be made anew
    has_idle_tracks: bool, // perhaps
    has_unrouted: bool,    // perhaps: files that wait for a route to change
    connections: u64,      // of the sender, at the last lookup
    present: Option<Past>, // the same for the cluster
    forgot_at: Instant,
    moved_at: Instant,
}

struct Flight {
    parcel: Parcel,
    track: Track,
    inboxes: Inboxes,
    revisions: Arc<[LogIndex]>,
    pending: PendingImage,
}

/// A file that was sent, until the journal says so.
struct Done {
    file: Examined,
    news: Option<(Description, Receipt)>,
}

/// The cluster takes no images. One at a time is tried, the oldest first.
struct Hold {
    pause: Duration,
    until: Instant,
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl<'a> Courier<'a> {
    pub fn new(
        settings: &'a Settings,
        connector: &'a dyn Connector,
        shared: &'a Shared<'a>,
        journal: Journal,
        claims: Option<Claims>,
    ) -> Courier<'a> {
        Courier {
            settings,
            connector,
            shared,
            journal,
            examiner: Examiner::new(shared, settings, claims),
            removers: None,
            tracks: Tracks::default(),
            flying: VecDeque::new(),
            done: Vec::new(),
            hold: None,
            is_cut_off: false,
            has_idle_tracks: true,
            has_unrouted: false,
            connections: 0,
            present: None,
            forgot_at: Instant::now(),
            moved_at: Instant::now(),
        }
    }

    /// Works until `stop` is set. Whoever sets it, or adds to the backlog, unparks this thread.
    pub fn run(mut self, removal: Option<&Removal>, stop: &AtomicBool, own: &OwnCluster) -> Result<(), Error> {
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

    fn keep_connected(&mut self, stop: &AtomicBool, own: &OwnCluster) -> Result<(), Error> {
        while !stop.load(Ordering::Relaxed) {
            if let Some(pause) = self.hold.as_ref().and_then(|hold| hold.until.checked_duration_since(Instant::now())) {
                thread::park_timeout(pause);
                continue;
            }
            self.look_at_cluster();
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
                    self.hold_up(&failure);
                    if let Some(hold) = &mut self.hold {
                        hold.until = hold.until.min(Instant::now() + CONNECT_PAUSE_MAX);
                    }
                }
            }
        }
        Ok(())
    }

    fn connect(&mut self, own: &OwnCluster) -> Result<(Sender, Lookup<'a>), Error> {
        let sender = own.sender(self.connector, &self.settings.to)?;
        self.connections = sender.connections();
        let mut lookup = Lookup::new(self.connector.options(), &self.settings.to, sender.cluster())?;
        self.look_up(&mut lookup)?;
        Ok((sender, lookup))
    }

    /// Learns the destination. A cluster that does not answer is reported long before the query times out.
    fn look_up(&mut self, lookup: &mut Lookup<'_>) -> Result<(), Error> {
        let (alive, ended) = channel::<()>();
        let (mut destination, timelines, present) = thread::scope(|scope| {
            let asking = scope.spawn(move || {
                let _alive = alive;
                Ok::<_, Error>((lookup.ask()?, lookup.new_timelines()?, lookup.present))
            });
            if ended.recv_timeout(QUIET) == Err(RecvTimeoutError::Timeout) && self.flying.is_empty() {
                self.look_at_cluster();
            }
            asking.join().unwrap_or_else(|panic| resume_unwind(panic))
        })?;
        destination.inboxes = self.journal.share(&destination.inboxes);
        self.shared.lock().direct_to(destination);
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
    fn may_take_files(&mut self, sender: &Sender, lookup: &mut Lookup<'_>) -> bool {
        self.shared.lock().advance(Instant::now());
        let counts = self.shared.lock().backlog.counts();
        self.has_unrouted &= counts.passed_over > 0;
        // It may have reached a cluster that was restored.
        let has_reconnected = sender.connections() != self.connections;
        if self.room() == 0 || counts.ready == 0 && !self.has_unrouted && !has_reconnected {
            return false;
        }
        self.connections = sender.connections();
        if (has_reconnected || !lookup.is_fresh())
            && let Err(failure) = self.look_up(lookup)
        {
            self.hold_up(&failure);
            self.is_cut_off = true;
        }
        !self.is_cut_off
    }

    fn work(&mut self, sender: &Sender, mut lookup: Lookup<'_>, stop: &AtomicBool) -> Result<(), Error> {
        let (waker, mut has_moved) = (Waker::from(Arc::new(Unpark(thread::current()))), sender.watch_line());
        (self.is_cut_off, self.moved_at) = (false, Instant::now());
        loop {
            let had_outcomes = self.take_outcomes(sender.cluster(), &waker);
            self.is_cut_off |= sender.has_ended();
            let is_ending = self.is_cut_off || stop.load(Ordering::Relaxed);
            if !is_ending && self.shared.lock().backlog.counts().files == 0 {
                self.go_on();
            }
            let may_take = !is_ending && self.may_take_files(sender, &mut lookup);
            let (parcels, has_taken) = if may_take { self.take_files(sender) } else { (Vec::new(), false) };
            self.record_renamed();
            let begun = self.begin(sender, parcels);
            if self.forgot_at.elapsed() >= FORGET_EVERY {
                self.forget();
            }
            self.journal.commit()?;
            begun.into_iter().for_each(|(parcel, track)| self.submit(sender, parcel, track));
            std::mem::take(&mut self.done).into_iter().for_each(|done| self.finish(done));
            if is_ending && self.flying.is_empty() {
                self.tracks.give_up();
                self.has_idle_tracks = true;
                return self.tidy(sender);
            }
            self.tidy(sender)?;
            if had_outcomes || has_moved() || self.flying.is_empty() {
                self.moved_at = Instant::now();
            } else if self.hold.is_none() && self.moved_at.elapsed() >= QUIET {
                self.look_at_cluster();
                self.moved_at = Instant::now();
            }
            if !had_outcomes && !has_taken {
                thread::park_timeout(self.idle_time());
            }
        }
    }

    /// They come in the order in which the images were sent.
    fn take_outcomes(&mut self, cluster: ClusterId, waker: &Waker) -> bool {
        let count = self.flying.len();
        while let Some(flight) = self.flying.front_mut()
            && let Poll::Ready(outcome) = Pin::new(&mut flight.pending).poll(&mut Context::from_waker(waker))
        {
            let Flight { mut parcel, track, inboxes, revisions, pending } =
                self.flying.pop_front().expect("it was just polled");
            match outcome {
                Ok(receipt) => {
                    parcel.file.entry.past = pending.past().map(|past| Box::new((cluster, past)));
                    self.on_accepted(parcel, track, &inboxes, Some(receipt));
                }
                Err(SendError::Refused { refusal, text }) if is_unrouted(refusal, &text) => {
                    self.on_unrouted(&parcel.file.name, &revisions, &text);
                }
                Err(error) => self.on_failed(&[&parcel.file.name], error),
            }
        }
        if !self.done.is_empty() {
            let seconds = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
            self.shared.lock().success_s = seconds;
            self.journal.add(Record::Success(seconds));
        }
        self.flying.len() < count
    }

    /// The files to send next, and whether any was looked at.
    fn take_files(&mut self, sender: &Sender) -> (Vec<Parcel>, bool) {
        let (mut parcels, mut bytes, mut has_taken) = (Vec::new(), 0, false);
        let room = self.room();
        for _ in self.flying.len() + self.done.len()..=IN_FLIGHT_MAX {
            let has_room = parcels.len() < room && bytes < ROUND_BYTES;
            let Some((name, waiting)) = has_room.then(|| self.shared.lock().backlog.take(Instant::now())).flatten()
            else {
                break;
            };
            has_taken = true;
            bytes += waiting.stamp.bytes;
            match self.examiner.examine(&name, waiting, sender.image_bytes_max()) {
                Verdict::Send(parcel) => parcels.push(*parcel),
                other => self.on_verdict(&name, other),
            }
        }
        (parcels, has_taken)
    }

    /// How many more may be under way now.
    fn room(&self) -> usize {
        let now = Instant::now();
        let window = match &self.hold {
            _ if self.shared.lock().opens_at.is_none_or(|at| now < at) => 0,
            Some(hold) => usize::from(now >= hold.until),
            None => self.settings.in_flight.clamp(1, IN_FLIGHT_MAX),
        };
        window.saturating_sub(self.flying.len())
    }

    /// Until a file may be due.
    fn idle_time(&self) -> Duration {
        let (now, files) = (Instant::now(), self.shared.lock());
        let times = [files.backlog.next_due(), files.opens_at, self.hold.as_ref().map(|hold| hold.until)];
        drop(files);
        let is_due = times[0].is_some_and(|due| due <= now) && self.room() > 0;
        let waits = times.into_iter().flatten().filter_map(|time| time.checked_duration_since(now));
        if is_due { Duration::ZERO } else { waits.fold(FORGET_EVERY, Duration::min) }
    }

    fn on_verdict(&mut self, name: &Name, verdict: Verdict) {
        match verdict {
            Verdict::Send(_) => unreachable!("the caller sends it"),
            Verdict::Sent(file) => self.on_sent(Done { file: *file, news: None }),
            Verdict::Wait(pause) => put_back(self.shared, name, pause, None),
            Verdict::Received(folder) => {
                let path = self.shared.root.join(&folder);
                if self.shared.lock().receiving.insert(folder) {
                    self.shared
                        .events
                        .note_on(&path, "left out: images are received there, and could be sent in circles");
                }
                self.shared.release(name);
                look_again(self.shared, name);
            }
            Verdict::Sidecar => self.shared.lock().backlog.keep_as_sidecar(name),
            Verdict::Changed => look_again(self.shared, name),
            Verdict::Open(None) => put_back(self.shared, name, OPEN_AGAIN, None),
            Verdict::Open(Some(fault)) => pass_over(self.shared, name, OPEN_AGAIN, fault),
            Verdict::Unfit(fault) => pass_over(self.shared, name, UNFIT_AGAIN, format!("passed over: {fault}")),
        }
    }

    /// Finds ids for the files, and adds them to the journal.
    fn begin(&mut self, sender: &Sender, parcels: Vec<Parcel>) -> Vec<(Parcel, Track)> {
        let inboxes = self.shared.lock().destination.inboxes.clone();
        let doubts: Vec<_> = parcels.iter().map(|parcel| Some(parcel.file.entry.doubt.as_ref()?.track)).collect();
        let ways = match self.tracks.find(sender, &mut self.journal, &doubts) {
            Ok(ways) => ways,
            Err(error) => {
                let names: Vec<_> = parcels.iter().map(|parcel| &parcel.file.name).collect();
                self.on_failed(&names, error);
                return Vec::new();
            }
        };
        let mut begun = Vec::new();
        for (mut parcel, way) in parcels.into_iter().zip(ways) {
            let earlier = parcel.file.entry.doubt.take();
            let track = match way {
                Way::Accepted(track) => {
                    let path = &self.shared.path(&parcel.file.name);
                    self.shared.events.emit(Event::AcceptedEarlier { path, image: track.image });
                    parcel.file.entry.past = self.present.map(|past| Box::new((sender.cluster(), past)));
                    self.on_accepted(parcel, track, &earlier.expect("it was asked about").inboxes, None);
                    continue;
                }
                Way::SendPerhapsAgain(track) => {
                    let text = "may arrive twice: it was under way earlier, and this cluster knows nothing about that";
                    self.shared.events.note_on(&self.shared.path(&parcel.file.name), text);
                    track
                }
                Way::Send(track) => track,
            };
            // Either attempt under one id may be the one that is accepted.
            let earlier = earlier.filter(|earlier| earlier.track == track);
            let entry = &mut parcel.file.entry;
            let is_first = earlier.is_none() && entry.sent.is_none();
            entry.sidecar = parcel.sidecar.filter(|_| is_first || entry.has_sidecar(parcel.sidecar)).map(Box::new);
            let inboxes = earlier.map_or(inboxes.clone(), |earlier| earlier.inboxes.intersection(&inboxes));
            parcel.file.entry.doubt = Some(Box::new(Doubt { track, inboxes }));
            let former = self.record(&parcel.file);
            self.has_idle_tracks |= former.is_some_and(|former| former != track);
            begun.push((parcel, track));
        }
        begun
    }

    fn submit(&mut self, sender: &Sender, parcel: Parcel, track: Track) {
        let inboxes = self.shared.lock().destination.inboxes.clone();
        let revisions = self.shared.lock().destination.revisions.clone();
        match sender.start(
            Image::new(parcel.source.clone())
                .description(parcel.description.clone())
                .to(&self.settings.to)
                .on_track(track),
        ) {
            Ok(pending) => self.flying.push_back(Flight { parcel, track, inboxes, revisions, pending }),
            Err(error) => self.on_failed(&[&parcel.file.name], error),
        }
    }

    /// A route has refused the file. `revisions` were known when it was sent.
    fn on_unrouted(&mut self, name: &Name, revisions: &[LogIndex], reason: &str) {
        self.go_on();
        self.has_unrouted = true;
        let pause = if *self.shared.lock().destination.revisions == *revisions { UNFIT_AGAIN } else { Duration::ZERO };
        pass_over(self.shared, name, pause, format!("passed over: {reason}"));
    }

    /// Without a receipt, an earlier attempt was accepted.
    fn on_accepted(&mut self, parcel: Parcel, track: Track, inboxes: &Inboxes, receipt: Option<Receipt>) {
        let Parcel { mut file, description, sidecar, .. } = parcel;
        if receipt.is_some() && !file.entry.has_sidecar(sidecar) {
            // Those who got the file earlier did not get this sidecar.
            file.entry.sent = None;
            file.entry.sidecar = sidecar.map(Box::new);
        }
        let news = receipt.map(|receipt| (description, receipt));
        self.go_on();
        self.has_idle_tracks |= !self.tracks.release(track);
        self.shared.lock().accepted += 1;
        let all = file.entry.sent.map_or(inboxes.clone(), |former| former.union(inboxes));
        file.entry.sent = Some(self.journal.share(&all));
        file.entry.doubt = None;
        self.on_sent(Done { file, news });
    }

    fn on_sent(&mut self, done: Done) {
        self.record(&done.file);
        self.done.push(done);
    }

    /// Adds a file's entry to the journal, if it is news. Returns the id that the path had before.
    fn record(&mut self, Examined { name, entry, .. }: &Examined) -> Option<Track> {
        if self.shared.lock().leaving.contains_key(name) {
            self.forget();
        }
        let former = self.shared.lock().entries.insert(name.clone(), entry.clone());
        if former.as_ref() != Some(entry) {
            self.journal.add_entry(name, entry);
        }
        Some(former?.doubt?.track)
    }

    fn record_renamed(&mut self) {
        let mut files = self.shared.lock();
        for name in std::mem::take(&mut files.renamed) {
            files.entries.get(&name).into_iter().for_each(|entry| self.journal.add_entry(&name, entry));
        }
    }

    /// Each file keeps its id: nobody knows for sure what became of it.
    fn on_failed(&mut self, names: &[&Name], error: SendError) {
        let mut is_held_up = false;
        for name in names {
            let verdict = match &error {
                SendError::Source { error, .. } => examining::on_error(error),
                SendError::SourceChanged { .. } => Verdict::Changed,
                SendError::Refused {
                    refusal: Refusal::ImageTooLarge | Refusal::ImageEmpty | Refusal::NameInvalid,
                    ..
                } => Verdict::Unfit(error.to_string()),
                _ => {
                    is_held_up = true;
                    Verdict::Wait(Duration::ZERO)
                }
            };
            self.on_verdict(name, verdict);
        }
        if is_held_up {
            self.is_cut_off |= matches!(
                error,
                SendError::Client(_)
                    | SendError::Unconfirmed { .. }
                    | SendError::Refused { refusal: Refusal::SessionUnknown, .. }
            );
            self.hold_up(&error.into());
        }
    }

    /// The journal has the file as sent. This is the only way to its removal.
    fn finish(&mut self, Done { file, news }: Done) {
        if let Some((description, receipt)) = news {
            let path = &self.shared.path(&file.name);
            self.shared.events.emit(Event::Accepted { path, description: &description, receipt });
        }
        if self.shared.release(&file.name) {
            return look_again(self.shared, &file.name);
        }
        let Some(removers) = &self.removers else { return look_again(self.shared, &file.name) };
        let proof = self.shared.lock().proof(&file.entry);
        match proof {
            Proof::Accepted if file.removal_wait.is_zero() => {
                removers.send(file).expect("they outlive the courier's work")
            }
            Proof::Accepted => self.shared.lock().backlog.keep_until(&file.name, Instant::now() + file.removal_wait),
            Proof::Lacking(why) => {
                let fault =
                    format!("is not removed: {why}; add --resend-unproven to send it again, and then remove it");
                self.shared.lock().backlog.findings(&file.name).into_iter().for_each(|findings| findings.claim = None);
                put_back(self.shared, &file.name, UNFIT_AGAIN, Some(fault));
            }
            Proof::Unsent => look_again(self.shared, &file.name),
        }
    }

    /// Takes deleted files out of the journal. If their deletion were lost in a power cut after that, they would be sent again.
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
        self.has_idle_tracks |= leaving.values().any(|entry| entry.doubt.is_some());
        leaving.keys().for_each(|name| self.journal.add(Record::Forgotten(name)));
        self.forgot_at = Instant::now();
    }

    /// Closes tracks that nobody needs, and keeps the journal small. All records must be committed.
    fn tidy(&mut self, sender: &Sender) -> Result<(), Error> {
        let mut files = self.shared.lock();
        if files.opens_at.is_some() && self.journal.is_bloated(files.entries.len()) {
            let mut excess =
                files.entries.values().filter(|entry| entry.seen.is_none()).count().saturating_sub(AWAY_MAX);
            files
                .entries
                .retain(|_, entry| entry.seen.is_some() || excess.checked_sub(1).map(|left| excess = left).is_none());
            self.journal.restate(files.in_journal());
            drop(files);
            self.has_idle_tracks = true;
            return Ok(self.journal.replace()?);
        }
        if !self.is_cut_off && std::mem::take(&mut self.has_idle_tracks) {
            let held = files.in_journal().filter_map(|(_, entry)| Some(entry.doubt.as_ref()?.track.name)).collect();
            drop(files);
            self.tracks.close_others(sender, &mut self.journal, held);
        }
        Ok(())
    }

    /// Finds a cause sooner than a time-out would.
    fn look_at_cluster(&mut self) {
        if let Some(finding) = self.connector.diagnose() {
            self.hold_up(&Error::Diagnosed(finding));
        }
    }

    fn hold_up(&mut self, failure: &Error) {
        let now = Instant::now();
        let hold = self.hold.get_or_insert(Hold { pause: PAUSE_MIN, until: now });
        self.shared.events.emit(Event::HeldUp(failure));
        if now >= hold.until {
            (hold.until, hold.pause) = (now + hold.pause, PAUSE_MAX.min(2 * hold.pause));
        }
        self.shared.lock().is_held_up = true;
    }

    fn go_on(&mut self) {
        if self.hold.take().is_some() {
            self.shared.events.emit(Event::Resumed);
            self.shared.lock().is_held_up = false;
        }
    }
}
