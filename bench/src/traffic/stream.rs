//! Streams of images through a cluster, and an audit of every one of them.
//!
//! ```text
//! sender thread: submit --> waits for the outcomes in order: accepted latency, times of acceptance
//! receiver thread: receive, compare --> delivered latency, lost, duplicates, order, wrong bytes
//! ```
//! The name of an image says which one it is and when it was due, so the threads share only a count.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use cluster::ledger::bytes_of;
use hdrhistogram::Histogram;
use heliograph::{Description, Image, Inbox, MemorySource, Options, PendingImage, Sender};
use proto::checksum::crc64;
use seal::Keys;

use super::audit::{ArrivalTally, DeliveryAudit};
use crate::failure::BenchError;
use crate::parallel;
use crate::report::numbers::{histogram, record};

/// How long receivers wait for what is still missing after the last image was accepted.
const MISSING_FOR: Duration = Duration::from_secs(20);

/// How often a sender that is too far ahead looks at the backlog.
const BACKLOG_PAUSE: Duration = Duration::from_micros(200);

pub type Contents = Arc<Vec<Arc<Vec<u8>>>>;

/// Makes `count` different images that cannot be compressed.
pub fn noise(count: u64, bytes: usize) -> Contents {
    Arc::new((0..count).map(|seed| bytes_of(seed, bytes.max(1))).collect())
}

/// What is sent.
#[derive(Clone)]
pub struct StreamPlan {
    /// The bytes of the images, which are used in rotation.
    pub contents: Contents,
    /// Sessions that send at the same time.
    pub senders: usize,
    /// Registered names; each image goes to one of them, in turn.
    pub receivers: Vec<String>,
    /// Images that each sender has in flight.
    pub in_flight: usize,
    /// Images a second of all senders together. Without it, each sends as fast as images are accepted.
    pub rate: Option<f64>,
    /// When to stop.
    pub duration: Duration,
    /// The receivers' private keys, if images are sealed.
    pub keys: Option<Arc<Keys>>,
    /// Senders pause while this many images are not received yet, beyond twice those in flight. Waiting images take
    /// space from the history of a cluster's users.
    pub backlog_max: Option<usize>,
    /// Whether the clock starts only when all senders have connected. Many of them can take longer than a short turn.
    pub connects_first: bool,
}

impl StreamPlan {
    /// One sender, as fast as its images are accepted.
    pub fn new(contents: Contents, receivers: &[impl ToString], in_flight: usize, duration: Duration) -> StreamPlan {
        StreamPlan {
            contents,
            senders: 1,
            receivers: receivers.iter().map(ToString::to_string).collect(),
            in_flight: in_flight.max(1),
            rate: None,
            duration,
            keys: None,
            backlog_max: None,
            connects_first: false,
        }
    }
}

/// Images that are sent and not yet received.
struct BacklogLimit {
    images: AtomicUsize,
    images_max: Option<usize>,
}

impl BacklogLimit {
    fn new(plan: &StreamPlan) -> BacklogLimit {
        let under_way = plan.in_flight.saturating_mul(plan.senders).saturating_mul(2);
        BacklogLimit {
            images: AtomicUsize::new(0),
            images_max: plan.backlog_max.map(|max| max.saturating_add(under_way)),
        }
    }

    /// Waits until another image fits, and counts it. False if none does before `end`.
    fn add(&self, end: Instant) -> bool {
        let Some(max) = self.images_max else { return true };
        while self.images.load(Ordering::Relaxed) >= max {
            if Instant::now() >= end {
                return false;
            }
            thread::sleep(BACKLOG_PAUSE);
        }
        self.images.fetch_add(1, Ordering::Relaxed);
        true
    }

    fn remove(&self) {
        _ = self.images.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |images| images.checked_sub(1));
    }
}

/// The measurements and the audit of one stream.
pub struct StreamOutcome {
    /// From the moment at which an image was due until it was accepted.
    pub accepted: Histogram<u64>,
    /// From the moment at which an image was due until its receiver had it.
    pub delivered: Histogram<u64>,
    /// When images were accepted, since the stream began, ascending.
    pub times: Vec<Duration>,
    /// Bytes of accepted images.
    pub bytes: u64,
    /// What is wrong.
    pub audit: DeliveryAudit,
}

impl StreamOutcome {
    /// Accepted images a second; `None` if there were none.
    pub fn rate(&self) -> Option<f64> {
        Some(self.times.len() as f64 / self.times.last()?.as_secs_f64())
    }
}

/// What the threads of one stream share.
struct StreamState<'a> {
    options: &'a Options,
    plan: &'a StreamPlan,
    address: Addressing<'a>,
    backlog: BacklogLimit,
    begin: Instant,
    timed: Duration,
}

/// An image in flight: its number at its sender, its receiver, when it was due, and its pending outcome.
type InFlightImage = (u64, usize, Duration, PendingImage);

struct SenderResult {
    latencies: Histogram<u64>,
    /// The number, receiver and time of each accepted image.
    accepted: Vec<(u64, usize, Duration)>,
    bytes: u64,
    failed: u64,
}

struct ReceiverResult {
    latencies: Histogram<u64>,
    tally: ArrivalTally,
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

/// Runs a quarter of the plan. Files, connections and caches are ready after this.
pub fn warm_up(options: &Options, plan: &StreamPlan) -> Result<DeliveryAudit, BenchError> {
    Ok(run(options, &StreamPlan { duration: plan.duration / 4, ..plan.clone() })?.audit)
}

/// The same as `run`, but latencies count only for images that are due from `timed` on. The audit covers all.
pub fn run_timing(options: &Options, plan: &StreamPlan, timed: Duration) -> Result<StreamOutcome, BenchError> {
    let address = |_, name: &str, to: &str| (Description::named(name), to.to_owned());
    run_addressed(options, plan, timed, &address)
}

/// From an image's number, name and receiver, makes its description and the name to which it is sent.
pub type Addressing<'a> = &'a (dyn Fn(u64, &str, &str) -> (Description, String) + Sync);

/// As `run`, with image details or through a route.
pub fn run_addressed(
    options: &Options,
    plan: &StreamPlan,
    timed: Duration,
    address: Addressing<'_>,
) -> Result<StreamOutcome, BenchError> {
    let connect_early = |number| if plan.connects_first { connect(options, number).map(Some) } else { Ok(None) };
    let senders = parallel::map(0..plan.senders, connect_early)?;
    let stream = StreamState { options, plan, address, backlog: BacklogLimit::new(plan), begin: Instant::now(), timed };
    let receive = |is_over: &AtomicBool| parallel::map(&plan.receivers, |name| stream.receive(name, is_over));
    let send = || parallel::map(senders.into_iter().enumerate(), |(number, sender)| stream.send(number, sender));
    let (received, sent) = parallel::beside(receive, send)?;
    Ok(judge(sent, &received))
}

fn connect(options: &Options, number: usize) -> Result<Sender, BenchError> {
    Sender::connect(options.clone(), &format!("bench-{number}")).map_err(BenchError::from_cause)
}

fn judge(sent: Vec<SenderResult>, received: &[ReceiverResult]) -> StreamOutcome {
    let mut outcome = StreamOutcome {
        accepted: histogram(),
        delivered: histogram(),
        times: Vec::new(),
        bytes: 0,
        audit: DeliveryAudit::default(),
    };
    for one in received {
        outcome.delivered += &one.latencies;
        outcome.audit.add(one.tally.judge(&[]));
    }
    for (sender, one) in sent.into_iter().enumerate() {
        outcome.accepted += one.latencies;
        outcome.audit.failed += one.failed;
        outcome.bytes += one.bytes;
        for (number, receiver, at) in one.accepted {
            outcome.audit.lost += u64::from(!received[receiver].tally.has(sender, number));
            outcome.times.push(at);
        }
    }
    outcome.times.sort_unstable();
    outcome
}

impl StreamState<'_> {
    fn send(&self, number: usize, connected: Option<Sender>) -> Result<SenderResult, BenchError> {
        let plan = self.plan;
        let sender = connected.map_or_else(|| connect(self.options, number), Ok)?;
        let mut submissions = (0u64..).map_while(|turn| Some((turn, self.wait_until_due(turn)?))).map(|(turn, due)| {
            let content = (turn as usize + number) % plan.contents.len();
            let receiver = (turn as usize + number) % plan.receivers.len();
            let source = Arc::new(MemorySource(plan.contents[content].clone()));
            let name = format!("{number}.{turn}.{content}.{}", due.as_nanos());
            let (description, to) = (self.address)(turn, &name, &plan.receivers[receiver]);
            let pending = sender.start(Image::new(source).description(description.clone()).to([to]));
            pending.map(|pending| (turn, receiver, due, pending)).map_err(BenchError::from_cause)
        });
        let mut sent = SenderResult { latencies: histogram(), accepted: Vec::new(), bytes: 0, failed: 0 };
        if plan.in_flight <= 1 {
            for flying in submissions {
                self.settle(flying?, &mut sent);
            }
            return Ok(sent);
        }
        thread::scope(|scope| {
            // Images are accepted in their order, so one thread can wait for all of them: for one, while the others are
            // in the channel or on their way into it.
            let (teller, outcomes) = sync_channel::<InFlightImage>(plan.in_flight - 2);
            scope.spawn(|| {
                for flying in outcomes {
                    self.settle(flying, &mut sent);
                }
            });
            submissions.try_for_each(|flying| teller.send(flying?).map_err(BenchError::from_cause))
        })?;
        Ok(sent)
    }

    /// Returns when a sender's image of this number was due, or `None` if the plan is over.
    fn wait_until_due(&self, turn: u64) -> Option<Duration> {
        if !self.backlog.add(self.begin + self.plan.duration) {
            return None;
        }
        let mut due = self.begin.elapsed();
        if let Some(rate) = self.plan.rate {
            let planned = Duration::from_secs_f64(self.plan.senders as f64 / rate.max(1e-3)).mul_f64(turn as f64);
            thread::sleep(planned.saturating_sub(due));
            due = planned;
        }
        if due < self.plan.duration { Some(due) } else { None }
    }

    fn settle(&self, (turn, receiver, due, pending): InFlightImage, sent: &mut SenderResult) {
        match pending.wait() {
            Ok(receipt) => {
                sent.accepted.push((turn, receiver, self.record(&mut sent.latencies, due)));
                sent.bytes += receipt.fingerprint.length;
            }
            Err(_) => sent.failed += 1,
        }
    }

    /// Records the latency of an image that was `due`, if it counts. Returns the time since the stream began.
    fn record(&self, latencies: &mut Histogram<u64>, due: Duration) -> Duration {
        let at = self.begin.elapsed();
        if due >= self.timed {
            record(latencies, at.saturating_sub(due));
        }
        at
    }

    fn receive(&self, name: &str, is_over: &AtomicBool) -> Result<ReceiverResult, BenchError> {
        let plan = self.plan;
        let mut inbox = Inbox::open(self.options.clone(), name).map_err(BenchError::from_cause)?;
        let checksums: Vec<u64> = plan.contents.iter().map(|content| crc64(content)).collect();
        let mut received = ReceiverResult { latencies: histogram(), tally: ArrivalTally::default() };
        let mut over_since = None;
        // Hundreds of receivers that poll ten times a second would be a load of their own.
        let look = Duration::from_millis(2 * plan.receivers.len().clamp(50, 500) as u64);
        loop {
            let Some(delivery) = inbox.receive(look).map_err(BenchError::from_cause)? else {
                if is_over.load(Ordering::Acquire) {
                    let since = *over_since.get_or_insert_with(Instant::now);
                    if inbox.is_caught_up(Duration::from_secs(5)).unwrap_or(false) || since.elapsed() > MISSING_FOR {
                        break;
                    }
                }
                continue;
            };
            over_since = None;
            self.backlog.remove();
            let delivery = match &plan.keys {
                Some(keys) => delivery.open(keys).map_err(BenchError::from_cause)?,
                None => delivery,
            };
            let parts: Vec<u64> = delivery.head.name.split('.').filter_map(|part| part.parse().ok()).collect();
            if let &[sender, turn, content, due] = &parts[..] {
                self.record(&mut received.latencies, Duration::from_nanos(due));
                let is_right = checksums.get(content as usize) == Some(&crc64(&delivery.bytes));
                received.tally.note_number(sender as usize, turn, is_right);
            }
            inbox.acknowledge(delivery.head.seq).map_err(BenchError::from_cause)?;
        }
        inbox.flush(Duration::from_secs(10)).map_err(BenchError::from_cause)?;
        Ok(received)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_backlog_takes_an_image_only_after_one_was_received() {
        let backlog = BacklogLimit { images: AtomicUsize::new(0), images_max: Some(1) };
        assert!(backlog.add(Instant::now()));
        assert!(!backlog.add(Instant::now()));
        backlog.remove();
        assert!(backlog.add(Instant::now()));
    }
}
