//! `helio send - --frames`: sends each frame of standard input as soon as it is whole.
//!
//! While too much is in flight nothing is read, which gives the writer backpressure. Every frame that was read gets a
//! result.

// A silent camera is waited for without end, so the program that reads it needs a timeout.

use std::collections::VecDeque;
use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use admin::access::connect::StallMonitor;
use admin::text::numbers::counted;
use heliograph::{Description, Details, Image, Options, PendingImage, Receipt, SendError, Sender};
use proto::name::check_file_name;
use proto::refusal::Refusal;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use splitter::{FRAME_BYTES_MAX, Format, SkipReason, SkippedRun, Splitter, StreamPiece, TRAILER_GROWTH_BYTES_MAX};
use watch::inputs::ImageName;

use super::arguments::SendArguments;
use super::report::SendReport;
use crate::process::signals::{self, SecondSignal};
use crate::terminal::exit::{Cause, Failure, send_failure};
use crate::terminal::notices;

/// The most bytes of the frames in flight, unless there is only one.
const IN_FLIGHT_BYTES_MAX: usize = 64 << 20;
/// However low the cluster's limit is, a frame of up to this size is skipped, and the stream goes on.
const SKIPPED_FRAME_BYTES_MAX: usize = 8 << 20;
/// At most this many faults wait for the results of earlier frames.
const REPORTS_MAX: usize = 4096;
const READ_BYTES: usize = 64 << 10;
/// How often results and signals are checked while no bytes come.
const POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };
/// Ctrl-C also reaches the writer, which gets this long for its last frames.
const GRACE: Duration = Duration::from_secs(2);
const REMEDY: &str =
    "--frames takes JPEG, PNG or multipart MJPEG, as from `ffmpeg -i INPUT -f image2pipe -c:v mjpeg -`";

/// Sends until the stream ends, or a failure shows that later frames would fail, too.
pub fn run(arguments: &SendArguments, given: Details, options: Options) -> Result<(), Failure> {
    if !matches!(&arguments.files[..], [only] if only.as_os_str() == "-") || io::stdin().is_terminal() {
        let text = "--frames reads only standard input: use `PROGRAM | helio send - --frames`, or add `< FILE`";
        return Err(Failure::new(Cause::Usage, text));
    }
    check_file_name(&name_of(arguments, u64::MAX, Format::Jpeg))
        .map_err(|reason| Failure::new(Cause::Usage, format!("--name, with the number of a frame: {reason}")))?;
    let monitor = StallMonitor::start(&arguments.nodes, notices::print)?;
    let sender =
        arguments.connect_for_receivers(options).map_err(Failure::from).inspect_err(|failure| advise(failure.cause))?;
    monitor.follow(&sender);
    let stop = signals::on_stop(Arc::default(), SecondSignal::Exits)?;
    let mut stream = FrameStream {
        arguments,
        given,
        sender,
        monitor,
        results: SendReport::new(arguments),
        in_flight: VecDeque::new(),
        maybe_trailer: None,
        has_trailers: false,
        frames: 0,
        harmless_bytes: 0,
        unknown_bytes: 0,
        halted_by: None,
    };
    let read = stream.read_all(&stop);
    stream.reject_trailer();
    while stream.wait_for_oldest() {}
    if let Some(cause) = stream.halted_by {
        advise(cause);
    }
    if stream.harmless_bytes > 0 {
        note!("helio: skipped {} of repeated end markers or text", counted(stream.harmless_bytes, "byte"));
    }
    match (stream.results.finish(), read) {
        (Err(first), Err(last)) => {
            note!("helio: {last}");
            Err(first)
        }
        (sent, read) => sent.and(read),
    }
}

struct FrameStream<'a> {
    arguments: &'a SendArguments,
    /// The details that the user gave for all frames.
    given: Details,
    sender: Sender,
    monitor: StallMonitor,
    results: SendReport<'a>,
    in_flight: VecDeque<InFlightFrame>,
    /// Skipped bytes that may be a trailer, with the number of the frame that they follow.
    maybe_trailer: Option<(SkippedRun, u64)>,
    has_trailers: bool,
    /// The number of frames so far, including broken ones.
    frames: u64,
    harmless_bytes: u64,
    unknown_bytes: u64,
    halted_by: Option<Cause>,
}

/// A frame that was handed to the client.
struct InFlightFrame {
    description: Description,
    bytes: usize,
    pending: PendingImage,
    /// The faults that follow this frame in the stream. Results are printed in that order, and reading does not wait
    /// for them.
    faults: Vec<StreamFault>,
}

/// A part of the stream that was not sent.
enum StreamFault {
    Broken { name: String },
    Skipped(SkippedRun),
}

impl FrameStream<'_> {
    fn read_all(&mut self, stop: &AtomicBool) -> Result<(), Failure> {
        let mut splitter = Splitter::default();
        let mut buffer = vec![0; READ_BYTES];
        let mut stopped_at = None;
        loop {
            self.take_finished();
            if let Some(cause) = self.halted_by {
                return Err(self.ended_early(cause, "stopped"));
            }
            if stop.load(Ordering::Acquire) && stopped_at.get_or_insert_with(Instant::now).elapsed() >= GRACE {
                return Err(self.ended_early(Cause::Interrupted, "interrupted"));
            }
            match read_briefly(&mut buffer) {
                Ok(0) => break,
                Ok(count) => splitter.push(&buffer[..count]),
                Err(Errno::AGAIN | Errno::INTR) => continue,
                Err(error) => return Err(self.ended_early(Cause::File, &format!("cannot read: {error}"))),
            }
            while let Some(piece) = splitter.take_piece() {
                self.on_piece(piece)?;
            }
            self.check_held(splitter.held_bytes())?;
        }
        splitter.end();
        std::iter::from_fn(|| splitter.take_piece()).try_for_each(|piece| self.on_piece(piece))?;
        self.reject_trailer();
        if self.frames == 0 {
            return Err(Failure::new(Cause::File, format!("standard input has no frame; {REMEDY}")));
        }
        if self.unknown_bytes > 0 {
            let bytes = counted(self.unknown_bytes, "byte");
            return Err(Failure::new(Cause::File, format!("skipped {bytes} outside of the frames")));
        }
        Ok(())
    }

    /// Ends the stream if its present frame cannot become an image, and may have no end.
    fn check_held(&self, bytes: usize) -> Result<(), Failure> {
        // A frame ends the stream if it is above 256 MiB, or above both 8 MiB and 1.5 times the cluster's limit.
        if bytes > FRAME_BYTES_MAX {
            let why = format!("a frame has over {} MiB, so it must be sent as a file", FRAME_BYTES_MAX >> 20);
            return Err(self.ended_early(Cause::File, &why));
        }
        let limit = self.sender.image_bytes_max();
        // A frame in base64 is a third longer than its image.
        if bytes > SKIPPED_FRAME_BYTES_MAX && bytes as u64 > limit.saturating_add(limit / 2) {
            let why = format!("a frame has over {limit} bytes, which is all that this cluster takes");
            return Err(self.ended_early(Cause::File, &why));
        }
        Ok(())
    }

    fn ended_early(&self, cause: Cause, why: &str) -> Failure {
        let cause = if self.unknown_bytes > 0 { Cause::File } else { cause }; // The first failure decides.
        Failure::new(cause, format!("{why}; the stream was not sent from frame {} on", self.frames + 1))
    }

    fn on_piece(&mut self, piece: StreamPiece) -> Result<(), Failure> {
        if !matches!(piece, StreamPiece::Skipped(_)) && self.maybe_trailer.is_some_and(|(_, frame)| frame < self.frames)
        {
            self.reject_trailer();
        }
        match piece {
            StreamPiece::Frame(format, bytes) => return self.begin(format, bytes),
            StreamPiece::Broken(format) => {
                self.frames += 1;
                self.on_fault(StreamFault::Broken { name: name_of(self.arguments, self.frames, format) });
            }
            StreamPiece::Foreign => return Err(no_frames()),
            StreamPiece::Skipped(run) => self.on_skipped(run),
        }
        Ok(())
    }

    fn on_skipped(&mut self, run: SkippedRun) {
        match run.kind {
            SkipReason::Harmless => self.harmless_bytes += run.bytes,
            SkipReason::Broken => self.on_fault(StreamFault::Skipped(run)),
            SkipReason::Unknown => {
                self.unknown_bytes += run.bytes;
                self.on_fault(StreamFault::Skipped(run));
            }
            SkipReason::MaybeTrailer => {
                self.reject_trailer();
                self.maybe_trailer = Some((run, self.frames));
            }
            SkipReason::Trailer => {
                self.maybe_trailer.take_if(|(first, _)| first.bytes.abs_diff(run.bytes) <= TRAILER_GROWTH_BYTES_MAX);
                if !std::mem::replace(&mut self.has_trailers, true) {
                    let bytes = counted(run.bytes, "byte");
                    note!("helio: the camera appends {bytes} to each frame; they are left out of the images");
                }
            }
        }
    }

    /// The next frame had no trailer, so these bytes were none either.
    fn reject_trailer(&mut self) {
        if let Some((run, _)) = self.maybe_trailer.take() {
            self.on_skipped(SkippedRun { kind: SkipReason::Unknown, ..run });
        }
    }

    fn on_fault(&mut self, fault: StreamFault) {
        while self.in_flight.iter().map(|frame| frame.faults.len()).sum::<usize>() >= REPORTS_MAX {
            self.wait_for_oldest();
        }
        match self.in_flight.back_mut() {
            Some(frame) => frame.faults.push(fault),
            None => self.report_fault(fault),
        }
    }

    fn report_fault(&mut self, fault: StreamFault) {
        match fault {
            StreamFault::Broken { name } => {
                let text = "is cut or damaged; nothing is sent up to the next whole frame";
                self.results.failed(&subject_of(&name), &Failure::new(Cause::File, text));
            }
            StreamFault::Skipped(run) => {
                let subject = subject_of("standard input");
                let skipped = format!("skipped {}", counted(run.bytes, "byte"));
                if run.kind == SkipReason::Broken {
                    return self.results.warn(&subject, &format!("{skipped} from byte {} on", run.offset));
                }
                let text = format!("byte {} begins no JPEG or PNG: {skipped}", run.offset);
                self.results.skipped(&subject, &Failure::new(Cause::File, text));
            }
        }
    }

    fn begin(&mut self, format: Format, frame: Vec<u8>) -> Result<(), Failure> {
        let time = SystemTime::now();
        let bytes = frame.len();
        while !self.has_capacity(bytes) && self.wait_for_oldest() {}
        if let Some(cause) = self.halted_by {
            return Err(self.ended_early(cause, "stopped"));
        }
        self.frames += 1;
        let name = name_of(self.arguments, self.frames, format);
        let warn = |text: &str| self.results.warn(&subject_of(&name), text);
        let description = watch::describe(&name, Some(&name), Some(time), &self.given, warn)
            .map_err(|error| Failure::new(Cause::Usage, error))?;
        let mut image = Image::from_bytes(frame, &name).description(description.clone()).to(&self.arguments.to);
        if let Some(key) = &self.arguments.idempotency_key {
            image = image.idempotency_key(format!("{key}/frame/{}", self.frames));
        }
        match self.sender.start(image) {
            Ok(pending) => self.in_flight.push_back(InFlightFrame { description, bytes, pending, faults: Vec::new() }),
            Err(error) => {
                while self.wait_for_oldest() {}
                self.report(&description, Err(error));
            }
        }
        Ok(())
    }

    fn has_capacity(&self, bytes: usize) -> bool {
        let held: usize = self.in_flight.iter().map(|frame| frame.bytes).sum();
        watch::may_begin(self.arguments.in_flight(), self.in_flight.len(), held as u64)
            && held + bytes <= IN_FLIGHT_BYTES_MAX
    }

    /// Reports the results that have come, without waiting.
    fn take_finished(&mut self) {
        while let Some(outcome) = self.in_flight.front().and_then(|frame| frame.pending.outcome()) {
            let frame = self.in_flight.pop_front().expect("it has an outcome");
            self.report(&frame.description, outcome);
            self.report_faults(frame.faults);
        }
        if self.in_flight.is_empty() {
            self.monitor.on_progress(); // A quiet camera is no reason to check the cluster.
        }
    }

    /// Waits for the oldest frame in flight. Returns whether there was one.
    fn wait_for_oldest(&mut self) -> bool {
        let Some(frame) = self.in_flight.pop_front() else { return false };
        let outcome = frame.pending.wait_with(|_, _| self.monitor.on_progress());
        self.report(&frame.description, outcome);
        self.report_faults(frame.faults);
        true
    }

    fn report_faults(&mut self, faults: Vec<StreamFault>) {
        for fault in faults {
            self.report_fault(fault);
        }
    }

    fn report(&mut self, description: &Description, outcome: Result<Receipt, SendError>) {
        self.monitor.on_progress();
        let subject = subject_of(description.name());
        let error = match outcome {
            Ok(receipt) => return self.results.accepted(&subject, description.details(), receipt),
            Err(error) => error,
        };
        let failure = send_failure(&error);
        let is_too_large = matches!(error, SendError::Refused { refusal: Refusal::ImageTooLarge, .. });
        if failure.cause != Cause::NoSpace && !is_too_large {
            self.halted_by.get_or_insert(failure.cause);
        }
        self.results.failed(&subject, &failure);
    }
}

/// Reads standard input, without the buffer of `Stdin`, which `poll` cannot see. `AGAIN` if nothing comes within
/// `POLL_INTERVAL`.
fn read_briefly(buffer: &mut [u8]) -> Result<usize, Errno> {
    let stdin = io::stdin();
    if poll(&mut [PollFd::new(&stdin, PollFlags::IN)], Some(&POLL_INTERVAL))? == 0 {
        return Err(Errno::AGAIN);
    }
    rustix::io::read(&stdin, buffer)
}

/// The name of a frame. Nine digits keep a year of 30 frames a second in order.
fn name_of(arguments: &SendArguments, number: u64, format: Format) -> String {
    let given = arguments.name.as_deref().unwrap_or("frame");
    let stem = match given.rsplit_once('.') {
        Some((stem, extension)) if matches!(&*extension.to_ascii_lowercase(), "jpg" | "jpeg" | "png") => stem,
        _ => given,
    };
    let extension = match format {
        Format::Jpeg => "jpg",
        Format::Png => "png",
    };
    format!("{stem}-{number:09}.{extension}")
}

fn advise(cause: Cause) {
    if cause == Cause::Unreachable {
        note!("helio: to outlast any outage, add `--timeout never`");
    }
}

fn subject_of(name: &str) -> ImageName {
    ImageName { name: name.to_owned(), path: None, is_name_clear: true }
}

fn no_frames() -> Failure {
    Failure::new(Cause::File, format!("standard input does not begin with a frame; {REMEDY}"))
}
