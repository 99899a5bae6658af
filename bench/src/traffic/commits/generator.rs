//! The load generator of `bench commit`, for both the cluster and its baseline.
//!
//! A latency counts from when its request was due, also if that waits for the window or is refused first.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use heliograph::limits::{PROBE_ANSWER_MAX, PROBE_REFUSED_WAIT};

use crate::measure::pace::Pace;
use crate::report::numbers::{histogram, record};

/// A run fails if requests are pending and none is committed for this long.
const STALL_MAX: Duration = PROBE_ANSWER_MAX;
const REFUSED_PAUSE: Duration = PROBE_REFUSED_WAIT;

/// Something that commits records.
pub trait CommitService {
    /// Queues a request, and returns its id.
    fn queue(&mut self, bytes: usize) -> io::Result<u64>;

    /// Sends what is queued, waits at most `timeout` for an answer, and adds those that have arrived.
    fn exchange(&mut self, timeout: Duration, answers: &mut Vec<CommitReply>) -> io::Result<()>;

    /// The clock, which tests replace.
    fn now(&self) -> Instant {
        Instant::now()
    }
}

pub struct CommitReply {
    pub id: u64,
    /// Why the request was temporarily refused; `None` if it is committed.
    pub refusal: Option<String>,
}

pub struct CommitOutcome {
    /// From when a request was due until it was first sent. This is part of its latency.
    pub send_delays: Histogram<u64>,
    pub per_second: f64,
    pub refused: u64,
    pub last_refusal: Option<String>,
    /// Requests that were due, and still not sent at the end of the overtime.
    pub unsent: u64,
}

/// Returns when the time is over, and every request that was sent is committed. The records have the `sizes` in
/// rotation. `on_commit` gets the latency and the size of each.
pub fn run(
    service: &mut dyn CommitService,
    plan: Pace,
    sizes: &[usize],
    mut on_commit: impl FnMut(Duration, usize),
) -> io::Result<CommitOutcome> {
    let mut run = Generator {
        plan,
        sizes,
        open: BTreeMap::new(),
        retries: VecDeque::new(),
        paused_until: Duration::ZERO,
        waiting_since: Duration::ZERO,
        refused: 0,
        last_refusal: None,
        send_delays: histogram(),
    };
    let mut answers = Vec::new();
    let mut now = Duration::ZERO;
    let started = service.now();
    while let Some(wake) = run.queue_due(service, now)? {
        service.exchange(wake.saturating_sub(service.now() - started), &mut answers)?;
        now = service.now() - started;
        for answer in answers.drain(..) {
            if let Some(request) = run.on_answer(answer, now) {
                on_commit(now - request.due, request.bytes);
            }
        }
    }
    let sent = run.send_delays.len();
    Ok(CommitOutcome {
        send_delays: run.send_delays,
        per_second: sent as f64 / now.max(plan.duration).as_secs_f64(),
        refused: run.refused,
        last_refusal: run.last_refusal,
        unsent: plan.unsent(sent),
    })
}

#[derive(Clone, Copy)]
struct OpenRequest {
    due: Duration,
    bytes: usize,
}

/// The state of one run. All times count from its start.
struct Generator<'a> {
    plan: Pace,
    sizes: &'a [usize],
    // open.len() + retries.len() <= plan.in_flight
    open: BTreeMap<u64, OpenRequest>,
    retries: VecDeque<OpenRequest>,
    paused_until: Duration,
    /// Since when the next commit has been awaited.
    waiting_since: Duration,
    refused: u64,
    last_refusal: Option<String>,
    /// One for each request so far.
    send_delays: Histogram<u64>,
}

impl Generator<'_> {
    /// Queues the requests that are due. Returns the latest time for the next call, or `None` if the run is over.
    fn queue_due(&mut self, service: &mut dyn CommitService, now: Duration) -> io::Result<Option<Duration>> {
        if self.open.is_empty() && self.retries.is_empty() {
            self.waiting_since = now;
        }
        let deadline = self.waiting_since + STALL_MAX;
        if now >= deadline {
            let why = self.last_refusal.as_ref().map(|text| format!("; the last refusal: {text}")).unwrap_or_default();
            return Err(io::Error::other(format!("nothing was committed for {} s{why}", STALL_MAX.as_secs())));
        }
        if now < self.paused_until {
            return Ok(Some(self.paused_until));
        }
        while let Some(request) = self.retries.pop_front() {
            self.open.insert(service.queue(request.bytes)?, request);
        }
        while self.open.len() < self.plan.in_flight
            && let Some(due) = self.plan.due(self.send_delays.len(), now)
        {
            if due > now {
                return Ok(Some(due));
            }
            let bytes = self.sizes[self.send_delays.len() as usize % self.sizes.len()];
            self.open.insert(service.queue(bytes)?, OpenRequest { due, bytes });
            record(&mut self.send_delays, now - due);
        }
        // At a low rate, the last answer comes long before the end.
        Ok(if self.open.is_empty() { Some(self.plan.duration).filter(|end| now < *end) } else { Some(deadline) })
    }

    /// Returns the request, if it is committed.
    fn on_answer(&mut self, answer: CommitReply, now: Duration) -> Option<OpenRequest> {
        let request = self.open.remove(&answer.id)?;
        if answer.refusal.is_none() {
            self.waiting_since = now;
            return Some(request);
        }
        self.refused += 1;
        self.last_refusal = answer.refusal;
        self.retries.push_back(request);
        self.paused_until = now + REFUSED_PAUSE;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::numbers::at_us;

    /// A fake service that handles one request at a time, on a simulated clock.
    struct Scripted {
        now: Instant,
        id: u64,
        answer_at: Option<Instant>,
        ms_of: fn(u64) -> u64,
        refused_upto: u64,
    }

    impl CommitService for Scripted {
        fn queue(&mut self, _: usize) -> io::Result<u64> {
            self.id += 1;
            assert!(self.answer_at.replace(self.now + Duration::from_millis((self.ms_of)(self.id))).is_none());
            Ok(self.id)
        }

        fn exchange(&mut self, timeout: Duration, answers: &mut Vec<CommitReply>) -> io::Result<()> {
            self.now += timeout;
            if let Some(at) = self.answer_at.take_if(|at| *at <= self.now) {
                self.now = at;
                answers.push(CommitReply {
                    id: self.id,
                    refusal: (self.id <= self.refused_upto).then(|| "busy".to_owned()),
                });
            }
            Ok(())
        }

        fn now(&self) -> Instant {
            self.now
        }
    }

    fn one_second(
        rate: Option<f64>,
        ms_of: fn(u64) -> u64,
        refused_upto: u64,
    ) -> io::Result<(CommitOutcome, Histogram<u64>)> {
        let mut service = Scripted { now: Instant::now(), id: 0, answer_at: None, ms_of, refused_upto };
        let mut latencies = histogram();
        let pace = Pace { in_flight: 1, rate, duration: Duration::from_secs(1) };
        let outcome = run(&mut service, pace, &[1], |latency, _| record(&mut latencies, latency))?;
        Ok((outcome, latencies))
    }

    fn ms(latencies: &Histogram<u64>, percentile: f64) -> f64 {
        (at_us(latencies, percentile) / 1e3).round()
    }

    #[test]
    fn stall_counts_for_every_request_that_was_due_meanwhile() {
        let stall = |id| if id == 1 { 500 } else { 1 };
        assert_eq!(ms(&one_second(None, stall, 0).unwrap().1, 99.0), 1.0);
        let (outcome, latencies) = one_second(Some(100.0), stall, 0).unwrap();
        assert_eq!((latencies.len(), outcome.unsent), (100, 0));
        assert_eq!([50.0, 75.0, 100.0].map(|percentile| ms(&latencies, percentile)), [50.0, 275.0, 500.0]);
    }

    #[test]
    fn refused_request_keeps_the_time_at_which_it_was_due() {
        let (outcome, latencies) = one_second(Some(1.0), |_| 1, 2).unwrap();
        assert_eq!((outcome.refused, ms(&latencies, 100.0)), (2, 23.0));
        assert_eq!(outcome.last_refusal.unwrap(), "busy");
    }

    #[test]
    fn overload_ends_and_counts_what_was_never_sent() {
        let (outcome, _) = one_second(Some(1000.0), |_| 10, 0).unwrap();
        assert_eq!((outcome.unsent, outcome.per_second), (800, 100.0));
    }

    #[test]
    fn silence_and_endless_refusals_end_the_run() {
        assert!(one_second(None, |_| 3_600_000, 0).is_err());
        assert!(one_second(Some(10.0), |_| 1, u64::MAX).is_err());
    }
}
