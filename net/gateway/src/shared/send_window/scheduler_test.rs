//! Runs the scheduler in simulated time, before a line that carries chunks in the order in which they come.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use proto::limits::CHUNK_BYTES_MAX;

use super::fair_queue::{FlowId, Ticket};
use super::scheduler::Scheduler;
use crate::shared::limits::{WINDOW_IMAGE_BYTES_MAX, WINDOW_STALL_MIN};

const CHUNK: u64 = CHUNK_BYTES_MAX as u64;
const STEP: Duration = Duration::from_millis(10);
const WINDOW_BYTES_MAX: u64 = 256 * WINDOW_IMAGE_BYTES_MAX;
const MB: u64 = 1_000_000;

/// So many senders, each of which keeps `requests` images of `bytes` open.
#[derive(Clone, Copy)]
struct Senders {
    count: u64,
    requests: u64,
    bytes: u64,
    /// From the start of an image until its bytes reach the line.
    delay: Duration,
}

/// What the senders of one kind got in one period.
#[derive(Clone, Debug, Default)]
struct Outcome {
    /// Their part of the line's capacity.
    share: f64,
    /// At the gateway.
    wait_max: Duration,
    /// From the start of an image to its acceptance.
    flight_max: Duration,
}

struct Image {
    kind: usize,
    /// When it arrived, and later when it started.
    since: Instant,
    sent: u64,
    durable: u64,
}

struct Simulation {
    scheduler: Scheduler,
    /// Since `start_images`.
    has_changed: bool,
    now: Instant,
    images: BTreeMap<Ticket, Image>,
    delays: Vec<Duration>,
    /// Started images, by when they reach the line.
    delayed: BTreeSet<(Instant, Ticket)>,
    line: VecDeque<(Ticket, u64)>,
    /// Bytes that the line has carried of its first chunk.
    carried: u64,
    outcomes: Vec<Outcome>,
}

impl Simulation {
    fn arrive(&mut self, kind: usize, flow: FlowId, bytes: u64) {
        let ticket = self.scheduler.enqueue(flow, bytes);
        self.images.insert(ticket, Image { kind, since: self.now, sent: 0, durable: 0 });
    }

    fn start_images(&mut self) {
        let has_changed = self.scheduler.discount_stalled(self.now) | std::mem::take(&mut self.has_changed);
        let started = if has_changed { self.scheduler.start_images(self.now) } else { Vec::new() };
        for ticket in started {
            let image = self.images.get_mut(&ticket).expect("it has arrived");
            let outcome = &mut self.outcomes[image.kind];
            outcome.wait_max = outcome.wait_max.max(self.now - image.since);
            image.since = self.now;
            self.delayed.insert((self.now + self.delays[image.kind], ticket));
        }
        while let Some(&(due, ticket)) = self.delayed.first()
            && due <= self.now
        {
            self.delayed.pop_first();
            self.send_chunks(ticket);
        }
    }

    fn send_chunks(&mut self, ticket: Ticket) {
        let image = self.images.get_mut(&ticket).expect("it has started");
        while image.sent < ticket.bytes.min(image.durable + WINDOW_IMAGE_BYTES_MAX) {
            let chunk = CHUNK.min(ticket.bytes - image.sent);
            image.sent += chunk;
            self.line.push_back((ticket, chunk));
        }
    }

    /// Carries `bytes`. The line carries `capacity` in the whole period.
    fn carry(&mut self, bytes: u64, capacity: u64) {
        self.carried += bytes;
        while let Some(&(ticket, chunk)) = self.line.front() {
            if chunk > self.carried {
                return;
            }
            self.carried -= chunk;
            self.line.pop_front();
            self.has_changed = true;
            let image = self.images.get_mut(&ticket).expect("it has started");
            let kind = image.kind;
            image.durable += chunk;
            self.outcomes[kind].share += chunk as f64 / capacity as f64;
            if image.durable < ticket.bytes {
                self.scheduler.on_progress(ticket, image.durable, self.now);
                self.send_chunks(ticket);
                continue;
            }
            self.outcomes[kind].flight_max = self.outcomes[kind].flight_max.max(self.now - image.since);
            self.scheduler.on_accepted(ticket, self.now);
            self.scheduler.remove(ticket);
            self.images.remove(&ticket);
            self.arrive(kind, ticket.flow, ticket.bytes);
        }
        self.carried = 0;
    }
}

/// The line has each of `rates`, in bytes a second, for `seconds`. The outcomes are those of the last period.
fn run<const N: usize>(rates: &[u64], seconds: u64, kinds: [Senders; N]) -> [Outcome; N] {
    let now = Instant::now();
    let mut simulation = Simulation {
        scheduler: Scheduler::new(WINDOW_BYTES_MAX, now),
        has_changed: true,
        now,
        images: BTreeMap::new(),
        delays: kinds.map(|senders| senders.delay).to_vec(),
        delayed: BTreeSet::new(),
        line: VecDeque::new(),
        carried: 0,
        outcomes: Vec::new(),
    };
    for (kind, senders) in kinds.iter().enumerate() {
        for request in 0..senders.count * senders.requests {
            simulation.arrive(kind, FlowId(((kind as u64) << 32) + request % senders.count), senders.bytes);
        }
    }
    for rate in rates {
        simulation.outcomes = vec![Outcome::default(); N];
        for _ in 0..seconds * 100 {
            simulation.start_images();
            simulation.now += STEP;
            simulation.carry(rate / 100, rate * seconds);
        }
    }
    std::array::from_fn(|kind| simulation.outcomes[kind].clone())
}

fn senders(count: u64, requests: u64, bytes: u64) -> Senders {
    Senders { count, requests, bytes, delay: Duration::ZERO }
}

#[test]
fn frames_do_not_wait_for_large_uploads_which_still_fill_the_line() {
    for (rate, uploads, bytes) in
        [(2 * MB, 64, 2 * MB), (MB / 2, 64, 2 * MB), (10 * MB, 300, 5 * MB), (10 * MB, 64, 500 * MB)]
    {
        let [large, frames] = run(&[rate, rate], 100, [senders(uploads, 1, bytes), senders(6, 1, 20_000)]);
        let case = format!("{rate} {uploads} {bytes}: {large:?} {frames:?}");
        assert!(frames.share > 0.0 && frames.wait_max < Duration::from_secs(1), "{case}");
        // The line's queue holds a few large images, or a few seconds.
        let queue = Duration::from_secs((4 * bytes.min(WINDOW_IMAGE_BYTES_MAX) / rate).max(4));
        assert!(frames.flight_max < queue, "{case}");
        assert!(large.share > 0.85 && large.share + frames.share > 0.97, "{case}");
    }
}

#[test]
fn senders_get_equal_bytes_whatever_their_images_and_requests() {
    for kinds in [
        [senders(1, 200, 100_000), senders(1, 30, 100_000)],
        [senders(1, 200, 20_000), senders(8, 1, 2 * MB)],
        [senders(1, 64, 2 * MB), senders(4, 64, 50_000)],
        [senders(10, 4, 300_000), senders(10, 4, MB)],
    ] {
        let outcomes = run(&[2 * MB, 2 * MB], 100, kinds);
        for (kind, outcome) in kinds.iter().zip(&outcomes) {
            let fair = kind.count as f64 / (kinds[0].count + kinds[1].count) as f64;
            assert!(outcome.share > 0.75 * fair, "{} of {fair}, in {outcomes:?}", outcome.share);
        }
    }
}

#[test]
fn large_images_fill_the_line_though_each_takes_long_and_frames_do_not() {
    for delay_ms in [500, 1500, 2500] {
        let uploads = Senders { delay: Duration::from_millis(delay_ms), ..senders(64, 1, 2 * MB) };
        let frames = Senders { delay: Duration::from_millis(300), ..senders(6, 1, 20_000) };
        let [large, frames] = run(&[5 * MB, 5 * MB], 20, [uploads, frames]);
        assert!(large.share > 0.9 && frames.flight_max < Duration::from_secs(3), "{delay_ms}: {large:?} {frames:?}");
    }
}

#[test]
fn nothing_waits_before_a_fast_line() {
    for kind in [senders(200, 1, 20_000), senders(1, 64, 250_000), senders(64, 1, 2 * MB), senders(8, 1, 1000 * MB)] {
        let [outcome] = run(&[200 * MB, 200 * MB], 2, [kind]);
        assert!(outcome.wait_max == Duration::ZERO && outcome.share > 0.0, "{}: {outcome:?}", kind.bytes);
    }
}

#[test]
fn window_shrinks_when_the_line_becomes_slow() {
    let [_, frames] = run(&[100 * MB, 2 * MB, 2 * MB], 70, [senders(64, 1, 2 * MB), senders(6, 1, 20_000)]);
    assert!(frames.share > 0.0 && frames.flight_max < Duration::from_secs(5), "{frames:?}");
    let [frames] = run(&[8 * MB, MB / 2, MB / 2], 20, [senders(12, 50, 20_000)]);
    assert!(frames.share > 0.97 && frames.flight_max < Duration::from_secs(3), "{frames:?}");
}

#[test]
fn images_that_are_stuck_hold_up_others_only_for_a_while() {
    let now = Instant::now();
    let mut scheduler = Scheduler::new(WINDOW_BYTES_MAX, now);
    for number in 0..100 {
        scheduler.enqueue(FlowId(number), 4000);
    }
    assert_eq!(scheduler.start_images(now).len(), 32);
    for (waited, expected) in [(WINDOW_STALL_MIN / 2, 0), (WINDOW_STALL_MIN, 32)] {
        scheduler.discount_stalled(now + waited);
        assert_eq!(scheduler.start_images(now + waited).len(), expected);
    }
}
