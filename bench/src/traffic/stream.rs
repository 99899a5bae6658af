//! Streams of images through a cluster, and an audit of every one of them.
//!
//! ```text
//! sender thread: submit --> waits for the outcomes in order: accepted latency, times of acceptance
//! receiver thread: receive, compare --> delivered latency, lost, duplicates, order, wrong bytes
//! ```
//! The name of an image says which one it is and when it was due, so the threads share only a count.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use client::{Description, Inbox, MemorySource, Options, PendingImage, Sender};
use hdrhistogram::Histogram;
use proto::checksum::crc64;
use seal::Keys;

use crate::failure::text;
use crate::report::numbers::{histogram, record};

/// How long receivers wait for what is still missing after the last image was accepted.
const MISSING_FOR: Duration = Duration::from_secs(20);

/// Once nothing came from another cluster for this long, everything is there.
const LINK_QUIET: Duration = Duration::from_secs(3);

/// How often a sender that is too far ahead looks at the backlog.
const BACKLOG_PAUSE: Duration = Duration::from_micros(200);

pub type Contents = Arc<Vec<Arc<Vec<u8>>>>;

/// What is sent.
#[derive(Clone)]
pub struct Plan {
    /// The pictures, in turn.
    pub contents: Contents,
    /// Sessions that send at the same time.
    pub senders: usize,
    /// Registered names; each image goes to one of them, in turn.
    pub receivers: Vec<String>,
    /// Images under way of each sender.
    pub in_flight: usize,
    /// Images a second of all senders together. Without it, each sends as fast as images are accepted.
    pub rate: Option<f64>,
    /// When to stop.
    pub duration: Duration,
    /// The receivers' private keys, if images are sealed.
    pub keys: Option<Arc<Keys>>,
    /// The receivers are in another cluster.
    pub there: Option<There>,
    /// Senders pause while so many images are not received yet, beyond twice those in flight. Waiting images take room
    /// from the history of a cluster's users.
    pub backlog_max: Option<usize>,
}

impl Plan {
    /// One sender, as fast as its images are accepted.
    pub fn new(contents: Contents, receivers: &[impl ToString], in_flight: usize, duration: Duration) -> Plan {
        Plan {
            contents,
            senders: 1,
            receivers: receivers.iter().map(ToString::to_string).collect(),
            in_flight: in_flight.max(1),
            rate: None,
            duration,
            keys: None,
            there: None,
            backlog_max: None,
        }
    }
}

/// Images that are sent and not yet received.
struct Backlog {
    images: AtomicUsize,
    images_max: Option<usize>,
}

impl Backlog {
    fn of(plan: &Plan) -> Backlog {
        let under_way = plan.in_flight.saturating_mul(plan.senders).saturating_mul(2);
        Backlog { images: AtomicUsize::new(0), images_max: plan.backlog_max.map(|max| max.saturating_add(under_way)) }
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

/// Another cluster, and what the senders' own cluster calls it.
#[derive(Clone)]
pub struct There {
    /// How to reach it.
    pub options: Options,
    /// The link.
    pub link: String,
}

/// What came of it.
pub struct Outcome {
    /// From the moment at which an image was due until it was accepted.
    pub accepted: Histogram<u64>,
    /// The same, until its receiver had it.
    pub delivered: Histogram<u64>,
    /// When images were accepted, since the stream began, ascending.
    pub times: Vec<Duration>,
    /// How long it took until the last one was delivered.
    pub delivered_in: Duration,
    /// Bytes of accepted images.
    pub bytes: u64,
    /// What is wrong.
    pub audit: Audit,
}

/// Every image is compared. All of these must be 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Audit {
    /// Accepted and never received.
    pub lost: u64,
    /// Received again.
    pub duplicates: u64,
    /// Received after a later image of its sender.
    pub out_of_order: u64,
    /// Received with other bytes.
    pub wrong_bytes: u64,
    /// Neither accepted nor refused in time.
    pub failed: u64,
}

impl Audit {
    /// Whether nothing is wrong.
    pub fn is_good(&self) -> bool {
        *self == Audit::default()
    }

    /// Adds the results of another stream.
    pub fn add(&mut self, other: Audit) {
        self.lost += other.lost;
        self.duplicates += other.duplicates;
        self.out_of_order += other.out_of_order;
        self.wrong_bytes += other.wrong_bytes;
        self.failed += other.failed;
    }
}

impl std::fmt::Display for Audit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Audit { lost, duplicates, out_of_order, wrong_bytes, failed } = self;
        write!(
            f,
            "lost {lost}, duplicates {duplicates}, out of order {out_of_order}, wrong bytes {wrong_bytes}, failed {failed}"
        )
    }
}

/// An image as its name tells it.
type Id = (usize, u64);

struct Sent {
    latencies: Histogram<u64>,
    accepted: Vec<(Id, usize, Duration)>, // with the receiver, and when
    bytes: u64,
    failed: u64,
}

struct Received {
    latencies: Histogram<u64>,
    ids: BTreeSet<Id>,
    last: Duration,
    audit: Audit,
}

/// Sends and receives until the plan is over and everything accepted was received.
pub fn run(options: &Options, plan: &Plan) -> Result<Outcome, String> {
    run_timing(options, plan, Duration::ZERO)
}

/// Images a second. Fails if the audit does.
pub fn rate(options: &Options, plan: &Plan) -> Result<f64, String> {
    let outcome = run(options, plan)?;
    match outcome.times.last() {
        Some(last) if outcome.audit.is_good() => Ok(outcome.times.len() as f64 / last.as_secs_f64()),
        _ => Err(outcome.audit.to_string()),
    }
}

/// The same as `run`, but latencies count only for images that are due from `timed` on. The audit covers all.
pub fn run_timing(options: &Options, plan: &Plan, timed: Duration) -> Result<Outcome, String> {
    let address = |_, name: &str, to: &str| {
        let to = plan.there.as_ref().map_or_else(|| to.to_owned(), |there| format!("{to}@{}", there.link));
        (Description::named(name), to)
    };
    run_addressed(options, plan, timed, &address)
}

/// From an image's number, name and receiver, makes its description and the name to which it is sent.
pub type Address<'a> = &'a (dyn Fn(u64, &str, &str) -> (Description, String) + Sync);

/// The same, with details or through a route.
pub fn run_addressed(options: &Options, plan: &Plan, timed: Duration, address: Address<'_>) -> Result<Outcome, String> {
    let (begin, is_over) = (Instant::now(), AtomicBool::new(false));
    let backlog = &Backlog::of(plan);
    thread::scope(|scope| {
        let there = plan.there.as_ref().map_or(options, |there| &there.options);
        let receivers: Vec<_> = plan
            .receivers
            .iter()
            .map(|name| scope.spawn(|| receive(there, plan, backlog, name, (begin, timed), &is_over)))
            .collect();
        let senders: Vec<_> = (0..plan.senders)
            .map(|number| scope.spawn(move || send(options, plan, backlog, address, number, (begin, timed))))
            .collect();
        let sent: Vec<Result<Sent, String>> = senders.into_iter().map(join).collect();
        is_over.store(true, Ordering::Release);
        let received: Vec<Received> = receivers.into_iter().map(join).collect::<Result<_, _>>()?;
        judge(sent.into_iter().collect::<Result<_, _>>()?, received)
    })
}

fn join<T>(thread: thread::ScopedJoinHandle<'_, Result<T, String>>) -> Result<T, String> {
    thread.join().unwrap_or_else(|_| Err("a thread panicked".to_owned()))
}

fn judge(sent: Vec<Sent>, received: Vec<Received>) -> Result<Outcome, String> {
    let (mut accepted, mut delivered) = (histogram(), histogram());
    let (mut times, mut bytes, mut audit) = (Vec::new(), 0, Audit::default());
    let delivered_in = received.iter().map(|one| one.last).max().unwrap_or_default();
    for one in &received {
        delivered.add(&one.latencies).map_err(text)?;
        audit.add(one.audit);
    }
    for one in sent {
        accepted.add(&one.latencies).map_err(text)?;
        audit.failed += one.failed;
        bytes += one.bytes;
        for (id, receiver, at) in one.accepted {
            audit.lost += u64::from(!received[receiver].ids.contains(&id));
            times.push(at);
        }
    }
    times.sort_unstable();
    Ok(Outcome { accepted, delivered, times, delivered_in, bytes, audit })
}

/// An image under way: which, to whom, when it was due.
type Flying = (Id, usize, Duration, PendingImage);

impl Sent {
    fn settle(&mut self, (id, receiver, due, pending): Flying, (begin, timed): (Instant, Duration)) {
        match pending.wait() {
            Ok(receipt) => {
                let at = begin.elapsed();
                if due >= timed {
                    record(&mut self.latencies, at.saturating_sub(due));
                }
                self.accepted.push((id, receiver, at));
                self.bytes += receipt.fingerprint.length;
            }
            Err(_) => self.failed += 1,
        }
    }
}

fn send(
    options: &Options,
    plan: &Plan,
    backlog: &Backlog,
    address: Address<'_>,
    number: usize,
    (begin, timed): (Instant, Duration),
) -> Result<Sent, String> {
    let sender = Sender::connect(options.clone(), &format!("bench-{number}")).map_err(text)?;
    let interval = plan.rate.map(|rate| Duration::from_secs_f64(plan.senders as f64 / rate.max(1e-3)));
    let mut sent = Sent { latencies: histogram(), accepted: Vec::new(), bytes: 0, failed: 0 };
    thread::scope(|scope| {
        // Images are accepted in their order, so one thread can wait for all of them: for one, while the others are in the
        // channel or on their way into it.
        let (teller, outcomes) = sync_channel::<Flying>(plan.in_flight.saturating_sub(2));
        let settled = &mut sent;
        let waiter =
            scope.spawn(move || outcomes.into_iter().for_each(|flying| settled.settle(flying, (begin, timed))));
        let mut alone = Sent { latencies: histogram(), accepted: Vec::new(), bytes: 0, failed: 0 };
        for turn in 0u64.. {
            if !backlog.add(begin + plan.duration) {
                break;
            }
            let mut due = begin.elapsed();
            if let Some(interval) = interval {
                let planned = interval.mul_f64(turn as f64);
                thread::sleep(planned.saturating_sub(due));
                due = planned;
            }
            if due >= plan.duration {
                break;
            }
            let content = (turn as usize + number) % plan.contents.len();
            let receiver = (turn as usize + number) % plan.receivers.len();
            let source = Arc::new(MemorySource(plan.contents[content].clone()));
            let name = format!("{number}.{turn}.{content}.{}", due.as_nanos());
            let (description, to) = address(turn, &name, &plan.receivers[receiver]);
            let pending = sender.submit_described(source, &description, &[to]).map_err(text)?;
            let flying = ((number, turn), receiver, due, pending);
            if plan.in_flight <= 1 {
                alone.settle(flying, (begin, timed));
            } else if teller.send(flying).is_err() {
                break;
            }
        }
        drop(teller);
        waiter.join().map_err(|_| "a thread panicked".to_owned())?;
        Ok::<Sent, String>(alone)
    })
    .map(|alone| if plan.in_flight <= 1 { alone } else { sent })
}

fn receive(
    options: &Options,
    plan: &Plan,
    backlog: &Backlog,
    name: &str,
    (begin, timed): (Instant, Duration),
    is_over: &AtomicBool,
) -> Result<Received, String> {
    let mut inbox = Inbox::open(options.clone(), name).map_err(text)?;
    let checksums: Vec<u64> = plan.contents.iter().map(|content| crc64(content)).collect();
    let mut received =
        Received { latencies: histogram(), ids: BTreeSet::new(), last: Duration::ZERO, audit: Audit::default() };
    let mut last: BTreeMap<usize, u64> = BTreeMap::new();
    let mut over_since = None;
    // Hundreds of receivers that look ten times a second would be a load of their own.
    let look = Duration::from_millis(2 * plan.receivers.len().clamp(50, 500) as u64);
    loop {
        let Some(delivery) = inbox.receive(look).map_err(text)? else {
            if is_over.load(Ordering::Acquire) {
                let since = *over_since.get_or_insert_with(Instant::now);
                // From another cluster, images may still come.
                let mut is_done = || inbox.is_caught_up(Duration::from_secs(5)).unwrap_or(false);
                let is_near = plan.there.is_none();
                if is_near && is_done() || since.elapsed() > if is_near { MISSING_FOR } else { LINK_QUIET } {
                    break;
                }
            }
            continue;
        };
        over_since = None;
        backlog.remove();
        let delivery = match &plan.keys {
            Some(keys) => delivery.open(keys).map_err(text)?,
            None => delivery,
        };
        let at = begin.elapsed();
        received.last = at;
        let parts: Vec<u64> = delivery.head.name.split('.').filter_map(|part| part.parse().ok()).collect();
        if let &[sender, turn, content, due] = &parts[..] {
            let due = Duration::from_nanos(due);
            if due >= timed {
                record(&mut received.latencies, at.saturating_sub(due));
            }
            let is_new = received.ids.insert((sender as usize, turn));
            let before = last.insert(sender as usize, turn);
            received.audit.duplicates += u64::from(!is_new);
            received.audit.out_of_order += u64::from(is_new && before.is_some_and(|before| before > turn));
            received.audit.wrong_bytes += u64::from(checksums.get(content as usize) != Some(&crc64(&delivery.bytes)));
        }
        inbox.acknowledge(delivery.head.seq).map_err(text)?;
    }
    inbox.flush(Duration::from_secs(10)).map_err(text)?;
    Ok(received)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_backlog_takes_an_image_only_after_one_was_received() {
        let backlog = Backlog { images: AtomicUsize::new(0), images_max: Some(1) };
        assert!(backlog.add(Instant::now()));
        assert!(!backlog.add(Instant::now()));
        backlog.remove();
        assert!(backlog.add(Instant::now()));
    }
}
