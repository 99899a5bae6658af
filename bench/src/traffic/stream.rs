//! Streams of images through a cluster, and an audit of every one of them.
//!
//! ```text
//! sender thread: submit --> waits for the outcomes in order: accepted latency, times of acceptance
//! receiver thread: receive, compare --> delivered latency, lost, duplicates, order, wrong bytes
//! ```
//! The name of an image says which one it is, when it was due, and that this process has sent it. So the threads share
//! only counts.

mod plan;
mod receivers;
mod senders;
mod state;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use heliograph::{Description, Options};
use proto::checksum::crc64;

pub use self::plan::{Addressing, Contents, StreamMode, StreamPlan, noise};
use self::receivers::ReceiverResult;
use self::senders::{SenderConnection, SenderResult};
use self::state::{StreamCounts, StreamState};
use super::audit::DeliveryAudit;
use crate::failure::BenchError;
use crate::measure::period::PaceOutcome;
use crate::measure::timeline::Timeline;
use crate::parallel;
use crate::report::numbers::histogram;
use crate::report::output::note;

/// The window and the time limit for sending a backlog, which always takes the native protocol.
const BACKLOG_IN_FLIGHT: usize = 256;
const BACKLOG_TIME_MAX: Duration = Duration::from_secs(3600);

/// The measurements and the audit of one stream.
pub struct StreamOutcome {
    /// From the moment at which an image was due until it was accepted.
    pub accepted: Histogram<u64>,
    /// From the moment at which an image was due until its receiver had it.
    pub delivered: Histogram<u64>,
    /// When images were accepted, since the stream began, ascending.
    pub times: Vec<Duration>,
    /// What is wrong.
    pub audit: DeliveryAudit,
}

impl StreamOutcome {
    /// Accepted images a second; `None` if there were none.
    pub fn rate(&self) -> Option<f64> {
        Some(self.times.len() as f64 / self.times.last()?.as_secs_f64())
    }
}

/// A stream in its phases, of which only `run` is timed: `prepare`, `connect`, `run`, `finish`.
pub struct Stream<'a> {
    options: &'a Options,
    plan: &'a StreamPlan,
    address: Addressing<'a>,
    checksums: Vec<u64>,
    counts: StreamCounts,
    connections: Vec<SenderConnection>,
    sent: Vec<SenderResult>,
    received: Vec<ReceiverResult>,
}

/// Sends and receives until the plan is over and everything accepted was received.
pub fn run(options: &Options, plan: &StreamPlan) -> Result<StreamOutcome, BenchError> {
    run_timing(options, plan, Duration::ZERO)
}

/// Images a second. Fails if the audit does.
pub fn rate(options: &Options, plan: &StreamPlan) -> Result<f64, BenchError> {
    let outcome = run(options, plan)?;
    outcome.audit.check()?;
    outcome.rate().ok_or_else(|| BenchError::Check(outcome.audit.to_string()))
}

/// The same as `run`, but latencies count only for images that are due from `timed` on. The audit covers all.
pub fn run_timing(options: &Options, plan: &StreamPlan, timed: Duration) -> Result<StreamOutcome, BenchError> {
    run_addressed(options, plan, timed, &directly)
}

/// As `run`, with image details or through a route.
pub fn run_addressed(
    options: &Options,
    plan: &StreamPlan,
    timed: Duration,
    address: Addressing<'_>,
) -> Result<StreamOutcome, BenchError> {
    let mut stream = Stream::prepare(options, plan, address)?;
    if plan.connects_first {
        stream.connect()?;
    }
    stream.run(timed, None)?;
    stream.finish()
}

/// The `Addressing` of an image that has only a name, and goes straight to its receiver.
pub fn directly(_: u64, name: &str, to: &str) -> (Description, String) {
    (Description::named(name), to.to_owned())
}

impl<'a> Stream<'a> {
    /// Sends the backlog, if the plan begins with one.
    pub fn prepare(options: &'a Options, plan: &'a StreamPlan, address: Addressing<'a>) -> Result<Self, BenchError> {
        let mut stream = Stream {
            options,
            plan,
            address,
            checksums: plan.contents.iter().map(|content| crc64(content)).collect(),
            counts: StreamCounts::new(plan),
            connections: Vec::new(),
            sent: Vec::new(),
            received: Vec::new(),
        };
        if plan.mode.begins_with_backlog() {
            let backlog = stream.send_backlog()?;
            stream.sent.push(backlog);
        }
        Ok(stream)
    }

    /// Connects the senders. Without this, they connect while they are timed.
    pub fn connect(&mut self) -> Result<(), BenchError> {
        let connect = |number| senders::connect(self.options, self.plan, number);
        self.connections = parallel::map(0..self.plan.sending_connections(), connect)?;
        Ok(())
    }

    /// Runs the ends that the plan's mode names.
    pub fn run(&mut self, timed: Duration, timeline: Option<&Timeline>) -> Result<PaceOutcome, BenchError> {
        let plan = self.plan;
        let early = std::mem::take(&mut self.connections).into_iter().map(Some).chain(std::iter::repeat_with(|| None));
        let state = StreamState { timed, timeline, ..self.state(plan) };
        let send = || {
            parallel::map((0..plan.sending_connections()).zip(early), |(number, connection)| {
                let connection = connection.map_or_else(|| senders::connect(self.options, plan, number), Ok)?;
                senders::send(&state, plan.first_sender() + number, connection)
            })
        };
        let (received, sent) = match plan.mode {
            StreamMode::Send => (Vec::new(), send()?),
            _ => parallel::beside(|is_over| self.receive(&state, is_over), send)?,
        };
        let mut paced = PaceOutcome::default();
        if !state.is_stopped.load(Ordering::Relaxed) && !plan.mode.begins_with_backlog() {
            let images = sent.iter().map(|one| one.accepted.len() as u64 + one.failed).sum();
            paced = PaceOutcome { offered_for: plan.duration, unsent: plan.pace().unsent(images) };
        }
        self.sent.extend(sent);
        self.received = received;
        Ok(paced)
    }

    /// Receives what senders alone have left, and judges every image.
    pub fn finish(mut self) -> Result<StreamOutcome, BenchError> {
        if self.plan.mode == StreamMode::Send {
            self.received = self.receive(&self.state(self.plan), &AtomicBool::new(true))?;
        }
        let audit = DeliveryAudit::default();
        let mut outcome = StreamOutcome { accepted: histogram(), delivered: histogram(), times: Vec::new(), audit };
        for one in &self.received {
            outcome.delivered += &one.latencies;
            outcome.audit.add(one.tally.judge(&[]));
        }
        if self.plan.gateway.is_some() {
            // Downloads run in parallel.
            outcome.audit.out_of_order = 0;
        }
        if let Some(failure) = self.sent.iter().find_map(|one| one.first_failure.as_ref()) {
            note(&format!("an image was not accepted: {failure}"));
        }
        for one in self.sent {
            outcome.accepted += one.latencies;
            outcome.audit.failed += one.failed;
            for (number, receiver, at) in one.accepted {
                outcome.audit.lost += u64::from(!self.received[receiver].tally.has(one.sender, number));
                outcome.times.push(at);
            }
        }
        outcome.times.sort_unstable();
        Ok(outcome)
    }

    fn state<'b>(&'b self, plan: &'b StreamPlan) -> StreamState<'b> {
        StreamState {
            options: self.options,
            plan,
            address: self.address,
            counts: &self.counts,
            timeline: None,
            timed: Duration::ZERO,
            begin: Instant::now(),
            is_stopped: AtomicBool::new(false),
        }
    }

    fn receive(&self, state: &StreamState<'_>, is_over: &AtomicBool) -> Result<Vec<ReceiverResult>, BenchError> {
        parallel::map(0..self.plan.receivers.len(), |index| receivers::receive(state, index, &self.checksums, is_over))
    }

    fn send_backlog(&self) -> Result<SenderResult, BenchError> {
        let plan = StreamPlan {
            mode: StreamMode::Send,
            in_flight: BACKLOG_IN_FLIGHT,
            rate: None,
            duration: BACKLOG_TIME_MAX,
            gateway: None,
            ..self.plan.clone()
        };
        let sent = senders::send(&self.state(&plan), 0, senders::connect(self.options, &plan, 0)?)?;
        if sent.accepted.len() < plan.backlog {
            let why = sent.first_failure.as_deref().unwrap_or("that took an hour");
            return Err(
                format!("the backlog ended after {} images: {why}; lower --backlog", sent.accepted.len()).into()
            );
        }
        Ok(sent)
    }
}
