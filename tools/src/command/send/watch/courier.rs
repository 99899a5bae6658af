//! Sends the files of the backlog, in rounds that share one sync of the journal.
//!
//! ```text
//! outcomes, and ids for the next files --> journal --sync--> accepted files are reported and removed, the next ones are sent
//! ```

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant, UNIX_EPOCH};

use client::{Description, Details, PendingImage, Receipt, SendError, Sender, Track};
use proto::error::Refusal;

use super::examining::{self, Parcel, Verdict};
use super::files::Shared;
use super::journal::{Entry, Journal, Record};
use super::removal::Removal;
use super::returning::{Removers, UNFIT_AGAIN, look_again, put_back, start_removers};
use super::stamp::{Name, Version};
use super::tracks::{Tracks, Way};
use crate::command::send::arguments::SendArguments;
use crate::command::send::image::Image;
use crate::command::send::tally::Tally;
use crate::exit::{Cause, Failure, send_failure};
use crate::{connect, survey};

/// Each holds an open file and a track.
const IN_FLIGHT_MAX: usize = 256;
/// A round takes no further file after so many bytes, so that reading and sending overlap.
const ROUND_BYTES: u64 = 16 << 20;
/// After a failure of the cluster the next try waits this long, and twice as long each time up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The cluster is looked at after this long without progress.
const QUIET: Duration = Duration::from_secs(3);
const OPEN_AGAIN: Duration = Duration::from_millis(250);
/// Deleted files leave the journal in batches.
const FORGET_EVERY: Duration = Duration::from_millis(500);
/// Entries of files that vanished while nobody watched. They may be on a drive that comes back.
const AWAY_MAX: usize = 1_000_000;

/// See the top of this file.
pub struct Courier<'a> {
    arguments: &'a SendArguments,
    given: Details,
    shared: &'a Shared,
    journal: Journal,
    removers: Option<Removers>,
    tally: Tally<'a>,
    tracks: Tracks,
    flying: VecDeque<Flight>,
    done: Vec<Done>,
    hold: Option<Hold>,
    is_cut_off: bool,      // the connection is to be made anew
    has_idle_tracks: bool, // perhaps
    forgot_at: Instant,
    moved_at: Instant,
}

struct Flight {
    parcel: Parcel,
    track: Track,
    description: Description,
    pending: PendingImage,
}

/// A file that was sent, until the journal says so.
struct Done {
    name: Name,
    version: Version,
    news: Option<(Image, Description, Receipt)>,
}

/// The cluster takes no images. One at a time is tried, the oldest first.
struct Hold {
    told: Vec<Cause>,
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
    pub fn new(arguments: &'a SendArguments, given: Details, shared: &'a Shared, journal: Journal) -> Courier<'a> {
        Courier {
            arguments,
            given,
            shared,
            journal,
            removers: None,
            tally: Tally::new(arguments),
            tracks: Tracks::default(),
            flying: VecDeque::new(),
            done: Vec::new(),
            hold: None,
            is_cut_off: false,
            has_idle_tracks: true,
            forgot_at: Instant::now(),
            moved_at: Instant::now(),
        }
    }

    /// Works until `stop` is set. Whoever sets it, or adds to the backlog, unparks this thread.
    pub fn run(mut self, removal: Option<&Removal>, stop: &AtomicBool) -> Result<(), Failure> {
        thread::scope(|scope| {
            self.removers = removal.map(|removal| start_removers(scope, self.arguments, self.shared, removal));
            // Also after a panic, or the scope would wait for them for ever.
            let outcome = catch_unwind(AssertUnwindSafe(|| self.keep_connected(stop)));
            self.removers = None;
            outcome.unwrap_or_else(|panic| resume_unwind(panic))
        })?;
        self.forget();
        self.journal.commit()
    }

    fn keep_connected(&mut self, stop: &AtomicBool) -> Result<(), Failure> {
        while !stop.load(Ordering::Relaxed) {
            if let Some(pause) = self.hold.as_ref().and_then(|hold| hold.until.checked_duration_since(Instant::now())) {
                thread::park_timeout(pause);
                continue;
            }
            self.look_at_cluster();
            match self.arguments.connect() {
                Ok(sender) => self.work(&sender, stop)?,
                Err(failure) if failure.cause == Cause::Usage => return Err(failure),
                Err(failure) => self.hold_up(&failure),
            }
        }
        Ok(())
    }

    fn work(&mut self, sender: &Sender, stop: &AtomicBool) -> Result<(), Failure> {
        let (waker, mut has_moved) = (Waker::from(Arc::new(Unpark(thread::current()))), sender.watch_line());
        (self.is_cut_off, self.moved_at) = (false, Instant::now());
        if self.shared.lock().backlog.counts().files == 0 {
            self.go_on();
        }
        loop {
            let had_outcomes = self.take_outcomes(&waker);
            let is_ending = self.is_cut_off || stop.load(Ordering::Relaxed);
            let (parcels, has_taken) = if is_ending { (Vec::new(), false) } else { self.take_files(sender) };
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
    fn take_outcomes(&mut self, waker: &Waker) -> bool {
        let count = self.flying.len();
        while let Some(flight) = self.flying.front_mut()
            && let Poll::Ready(outcome) = Pin::new(&mut flight.pending).poll(&mut Context::from_waker(waker))
        {
            let Flight { parcel, track, description, .. } = self.flying.pop_front().expect("it was just polled");
            match outcome {
                Ok(receipt) => self.on_accepted(parcel, track, Some((description, receipt))),
                Err(error) => self.on_failed(&parcel.name, &error),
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
        for _ in 0..IN_FLIGHT_MAX {
            let has_room = parcels.len() < room && bytes < ROUND_BYTES;
            let Some((name, waiting)) = has_room.then(|| self.shared.lock().backlog.take(Instant::now())).flatten()
            else {
                break;
            };
            has_taken = true;
            let verdict = examining::examine(self.shared, &name, &waiting, sender.image_bytes_max());
            match verdict.unwrap_or_else(|error| examining::on_error(&error)) {
                Verdict::Send(parcel) => {
                    bytes += waiting.stamp.bytes;
                    parcels.push(*parcel);
                }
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
            None => self.arguments.in_flight.clamp(1, IN_FLIGHT_MAX),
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
            Verdict::Sent(version) => self.on_sent(Done { name: name.clone(), version, news: None }),
            Verdict::Changed => look_again(self.shared, name),
            Verdict::Open(fault) => put_back(self.shared, &self.tally, name, OPEN_AGAIN, fault),
            Verdict::Unfit(fault) => {
                put_back(self.shared, &self.tally, name, UNFIT_AGAIN, Some(format!("passed over: {fault}")))
            }
        }
    }

    /// Finds ids for the files, and adds them to the journal.
    fn begin(&mut self, sender: &Sender, parcels: Vec<Parcel>) -> Vec<(Parcel, Track)> {
        let doubts: Vec<_> = parcels.iter().map(|parcel| parcel.doubt).collect();
        let ways = match self.tracks.find(sender, &mut self.journal, &doubts) {
            Ok(ways) => ways,
            Err(error) => {
                parcels.iter().for_each(|parcel| self.on_failed(&parcel.name, &error));
                return Vec::new();
            }
        };
        let mut begun = Vec::new();
        for (parcel, way) in parcels.into_iter().zip(ways) {
            let track = match way {
                Way::Accepted(track) => {
                    self.tally.accepted_earlier(&parcel.image.subject, track.image);
                    self.on_accepted(parcel, track, None);
                    continue;
                }
                Way::SendPerhapsAgain(track) => {
                    let text = "may arrive twice: it was under way earlier, and this cluster knows nothing about that";
                    self.tally.warn(&parcel.image.subject, text);
                    track
                }
                Way::Send(track) => track,
            };
            if self.shared.lock().leaving.contains_key(&parcel.name) {
                self.forget();
            }
            self.journal.add(Record::Begun(&parcel.name, parcel.version, track));
            let mut files = self.shared.lock();
            let entry = Entry {
                version: parcel.version,
                doubt: Some(track.into()),
                seen: Some((parcel.opened.metadata.dev(), files.scan)),
            };
            let former = files.entries.insert(parcel.name.clone(), entry).and_then(|former| former.doubt);
            self.has_idle_tracks |= former.is_some_and(|former| *former != track);
            begun.push((parcel, track));
        }
        begun
    }

    fn submit(&mut self, sender: &Sender, parcel: Parcel, track: Track) {
        let (Parcel { name, image, opened, .. }, warn) =
            (&parcel, |subject: &_, text: &_| self.tally.warn(subject, text));
        if name.to_str() != Some(&image.inner_path) {
            warn(&image.subject, &format!("the path is not UTF-8, so it is sent as {}", image.inner_path));
        }
        let description = match image.description(&self.given, warn) {
            Ok(description) => description,
            Err(failure) => return self.on_verdict(name, Verdict::Unfit(failure.text)),
        };
        match sender.submit_on(track, opened.clone(), &description, &self.arguments.to) {
            Ok(pending) => self.flying.push_back(Flight { parcel, track, description, pending }),
            Err(error) => self.on_failed(name, &error),
        }
    }

    fn on_accepted(
        &mut self,
        Parcel { name, image, version, .. }: Parcel,
        track: Track,
        news: Option<(Description, Receipt)>,
    ) {
        self.go_on();
        self.has_idle_tracks |= !self.tracks.release(track);
        self.shared.lock().accepted += 1;
        self.on_sent(Done { name, version, news: news.map(|(description, receipt)| (image, description, receipt)) });
    }

    fn on_sent(&mut self, done: Done) {
        self.journal.add(Record::Sent(&done.name, done.version));
        let mut files = self.shared.lock();
        let seen = files.entries.get(&done.name).and_then(|entry| entry.seen);
        files.entries.insert(done.name.clone(), Entry { version: done.version, doubt: None, seen });
        self.done.push(done);
    }

    /// The file keeps its id: nobody knows for sure what became of it.
    fn on_failed(&mut self, name: &Name, error: &SendError) {
        let verdict = match error {
            SendError::Source { error, .. } => examining::on_error(error),
            SendError::SourceChanged { .. } => Verdict::Changed,
            SendError::Refused {
                refusal: Refusal::ImageTooLarge | Refusal::ImageEmpty | Refusal::NameInvalid, ..
            } => Verdict::Unfit(error.to_string()),
            _ => {
                self.is_cut_off |= matches!(
                    error,
                    SendError::Client(_)
                        | SendError::Unconfirmed { .. }
                        | SendError::Refused { refusal: Refusal::SessionUnknown, .. }
                );
                self.hold_up(&send_failure(error));
                return put_back(self.shared, &self.tally, name, Duration::ZERO, None);
            }
        };
        self.on_verdict(name, verdict);
    }

    /// The journal has the file as sent.
    fn finish(&mut self, Done { name, version, news }: Done) {
        if let Some((image, description, receipt)) = news {
            self.tally.accepted(&image.subject, description.details(), receipt);
        }
        match &self.removers {
            Some(removers) => removers.send((name, version.stamp)).expect("they outlive the courier's work"),
            None => look_again(self.shared, &name),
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
    fn tidy(&mut self, sender: &Sender) -> Result<(), Failure> {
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
            return self.journal.replace();
        }
        if !self.is_cut_off && std::mem::take(&mut self.has_idle_tracks) {
            let held = files.in_journal().filter_map(|(_, entry)| Some(entry.doubt.as_ref()?.name)).collect();
            drop(files);
            self.tracks.close_others(sender, &mut self.journal, held);
        }
        Ok(())
    }

    /// Finds a cause sooner than a time-out would.
    fn look_at_cluster(&mut self) {
        if let Some(failure) =
            connect::options(&self.arguments.nodes).ok().and_then(|options| survey::trouble(&options))
        {
            self.hold_up(&failure);
        }
    }

    fn hold_up(&mut self, failure: &Failure) {
        let now = Instant::now();
        let hold = self.hold.get_or_insert(Hold { told: Vec::new(), pause: PAUSE_MIN, until: now });
        if !hold.told.contains(&failure.cause) {
            hold.told.push(failure.cause);
            note!("helio: waiting, and the files stay where they are: {failure}");
        }
        if now >= hold.until {
            (hold.until, hold.pause) = (now + hold.pause, PAUSE_MAX.min(2 * hold.pause));
        }
        self.shared.lock().is_held_up = true;
    }

    fn go_on(&mut self) {
        if self.hold.take().is_some() {
            note!("helio: the cluster takes images again");
            self.shared.lock().is_held_up = false;
        }
    }
}
