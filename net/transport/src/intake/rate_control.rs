//! Delay-based congestion control for all uploads of a node together, in the manner of LEDBAT (RFC 6817). A
//! proportional-integral controller sets their rate.
//!
//! ```text
//!        a queue, and many senders with tiny windows         the queue drains, or grows
//! Free ------------------------------------------> Overrun <------------------------> Steady
//!   ^                                                 |                                 |
//!   +-------------------------------------------------+---------------------------------+
//!        few senders are left, or the limit costs throughput: then the next attempt is put off
//! ```
//! TCP shares a port well among a few connections. It fails when each one's share is a few packets per round trip,
//! since it cannot slow down further. Only then is there a limit.
//!
//! A delay-based sender starves beside other programs' traffic, and on a path with jitter. But a queue that uploads
//! cause means a full port. So a limit under which the node receives much less than before is given up.

use std::time::Duration;

use crate::limits::{
    INTAKE_BACKOFF_FIRST, INTAKE_BACKOFF_MAX, INTAKE_DELAY_TARGET, INTAKE_RATE_MIN, INTAKE_SENDERS_MIN,
    INTAKE_UNUSED_MAX, INTAKE_WINDOW_BYTES, SOCKET_BUFFER_BYTES,
};

/// The time constant of the moving average of what is received, without a limit. It must follow a sudden load.
const SMOOTHING_FREE: Duration = Duration::from_millis(500);
/// The time constant under a limit. Reading the sockets' buffers must not look like a faster port.
const SMOOTHING_LIMITED: Duration = Duration::from_secs(3);
/// The longest time that one sample counts for. A pause of the process is no evidence.
const SAMPLE_MAX: Duration = Duration::from_millis(500);
/// Longer delays count as this many times the target.
const DELAY_RATIO_MAX: f64 = 3.0;
/// The proportional gain: the part of the limit that is lost when the delay grows by the target.
const DAMPING: f64 = 0.15;
/// The integral gain: the part of the limit that is lost in a second, for each target by which the delay is too long.
const GAIN: f64 = 0.08;
/// A port is overrun from this many times the target on.
const OVERRUN_RATIO: f64 = 2.0;
/// It stays so until the delay has been below the target for this long.
const OVERRUN_CALM: Duration = Duration::from_secs(1);
/// After this long without a queue, the port may have become faster.
const PROBE_AFTER: Duration = Duration::from_secs(12);
/// What the growth in a second grows by with each second of probing.
const ACCELERATION: f64 = 0.15;
/// Uploads keep this part of the port, even if copies from other nodes fill its queue.
const SHARE_MIN: f64 = 0.25;
/// A port that carries this part of its peak counts as full.
const FULL: f64 = 0.75;

/// What a node has seen since the last sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct IntakeSample {
    pub elapsed: Duration,
    /// Bytes read from clients on other machines.
    pub from_clients: u64,
    pub from_nodes: u64,
    /// Clients that are uploading, or waiting to.
    pub senders: usize,
    /// Whether any of them waits for the limit.
    pub is_binding: bool,
    /// The queueing delay that all paths to other nodes have in common; `None` if it was not measured.
    pub delay: Option<Duration>,
}

/// Decides whether uploads are limited, and to what rate.
#[derive(Debug, Default)]
pub(super) struct RateControl {
    limit: Option<Limit>,
    /// The moving average of the bytes a second that clients and nodes send.
    received: f64,
    /// No limit begins before this much more time has passed.
    pause: Duration,
    /// The last such pause; zero if the last limit was of use.
    backoff: Duration,
}

/// Rates are in bytes a second.
#[derive(Debug)]
struct Limit {
    rate: f64,
    /// The last delay, as a multiple of the target.
    ratio: f64,
    /// The highest value of `RateControl::received`: the port's capacity, as far as is known.
    peak: f64,
    /// The bytes by which the port has fallen short of being full, since it last was or had no queue.
    shortfall: f64,
    is_overrun: bool,
    /// For how long there has been no queue.
    calm: Duration,
    /// For how long the senders have been few, or none has waited.
    unused: Duration,
}

impl RateControl {
    /// The bytes a second that all uploads together may have; `None` if there is no limit.
    pub(super) fn rate(&self) -> Option<f64> {
        self.limit.as_ref().map(|limit| limit.rate)
    }

    /// Whether the queue is long despite the limit. New senders first fill their receive windows, whatever is read.
    pub(super) fn is_overrun(&self) -> bool {
        self.limit.as_ref().is_some_and(|limit| limit.is_overrun)
    }

    /// The bytes a second by which the limit keeps what is read below the port's capacity.
    pub(super) fn withheld(&self) -> f64 {
        match &self.limit {
            Some(limit) if limit.unused.is_zero() => (limit.peak - self.received).max(0.0),
            Some(_) | None => 0.0,
        }
    }

    pub(super) fn on_sample(&mut self, sample: IntakeSample) {
        let smoothing = if self.limit.is_some() { SMOOTHING_LIMITED } else { SMOOTHING_FREE };
        let received = (sample.from_clients + sample.from_nodes) as f64 / sample.elapsed.as_secs_f64();
        self.received += (received - self.received) * sample.elapsed.min(SAMPLE_MAX).div_duration_f64(smoothing);
        let Some(limit) = &mut self.limit else {
            self.pause = self.pause.saturating_sub(sample.elapsed);
            if self.pause.is_zero() {
                self.limit = Limit::begin(sample, self.received);
            }
            return;
        };
        limit.on_sample(sample, self.received);
        // What the sockets' buffers take in passes the port unseen.
        let unseen = (sample.senders as u64 * SOCKET_BUFFER_BYTES) as f64;
        if limit.shortfall > unseen + limit.peak {
            self.backoff = (2 * self.backoff).clamp(INTAKE_BACKOFF_FIRST, INTAKE_BACKOFF_MAX);
            self.pause = self.backoff;
            self.limit = None;
        } else if limit.unused >= INTAKE_UNUSED_MAX {
            self.backoff = Duration::ZERO;
            self.limit = None;
        }
    }
}

impl Limit {
    /// A limit, if the sample calls for one.
    fn begin(sample: IntakeSample, received: f64) -> Option<Limit> {
        let delay = sample.delay?;
        let latest = (sample.from_clients + sample.from_nodes) as f64 / sample.elapsed.as_secs_f64();
        let rate = received.max(latest);
        let queued_bytes = rate * delay.as_secs_f64();
        let are_windows_tiny = queued_bytes < (sample.senders as u64 * INTAKE_WINDOW_BYTES) as f64;
        if delay < INTAKE_DELAY_TARGET || sample.senders < INTAKE_SENDERS_MIN || !are_windows_tiny {
            return None;
        }
        Some(Limit {
            // The copies of the uploads will need the other half.
            rate: (rate / 2.0).max(INTAKE_RATE_MIN as f64),
            ratio: delay_ratio(delay),
            peak: received,
            shortfall: 0.0,
            is_overrun: true,
            calm: Duration::ZERO,
            unused: Duration::ZERO,
        })
    }

    fn on_sample(&mut self, sample: IntakeSample, received: f64) {
        let elapsed = sample.elapsed.min(SAMPLE_MAX);
        let seconds = elapsed.as_secs_f64();
        // With a long queue, more is read from the sockets' buffers than arrives.
        if !self.is_overrun || self.rate * 2.0 <= self.peak {
            self.peak = self.peak.max(received);
        }
        let lack = FULL * self.peak - received;
        let is_short = lack > 0.0 && sample.is_binding && self.calm < OVERRUN_CALM;
        self.shortfall = if is_short { self.shortfall + lack * seconds } else { 0.0 };
        let is_needed = sample.is_binding && sample.senders >= INTAKE_SENDERS_MIN;
        self.unused = if is_needed { Duration::ZERO } else { self.unused + elapsed };

        let ratio = delay_ratio(sample.delay.unwrap_or_default());
        self.calm = if ratio < 1.0 { self.calm + elapsed } else { Duration::ZERO };
        self.is_overrun = ratio >= OVERRUN_RATIO || self.is_overrun && self.calm < OVERRUN_CALM;
        // As in CUBIC, growth is careful near the rate that is known to fill the port.
        let is_near_peak = self.rate * 2.0 >= FULL * self.peak;
        let probing = self.calm.saturating_sub(if is_near_peak { PROBE_AFTER } else { Duration::ZERO });
        let mut growth = GAIN * (1.0 - ratio) + ACCELERATION * probing.as_secs_f64();
        // Reading faster than the port only empties the sockets' buffers, and their copies would flood it.
        if !sample.is_binding || self.rate >= self.peak && probing.is_zero() {
            growth = growth.min(0.0);
        }
        let rise = ratio - std::mem::replace(&mut self.ratio, ratio);
        self.rate *= (growth * seconds - DAMPING * rise).exp();
        self.rate = self.rate.max(SHARE_MIN * self.peak).max(INTAKE_RATE_MIN as f64);
    }
}

fn delay_ratio(delay: Duration) -> f64 {
    delay.div_duration_f64(INTAKE_DELAY_TARGET).min(DELAY_RATIO_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(100);

    /// A fluid model of a port. Senders have a backlog, and each byte that is read comes in once more as a copy.
    struct Port {
        control: RateControl,
        senders: usize,
        /// Bytes a second.
        capacity: f64,
        /// The queue, and its size, in seconds.
        queue: f64,
        queue_max: f64,
        /// A delay that uploads do not cause.
        foreign_delay: f64,
        /// What the sockets' buffers still take in.
        buffer_space: f64,
    }

    /// Means over a run.
    #[derive(Debug, Default)]
    struct Seen {
        /// Of what the port could carry.
        throughput: f64,
        queue: f64,
        limited: f64,
        overrun: f64,
    }

    impl Port {
        fn new(senders: usize, megabits: f64) -> Port {
            Port {
                control: RateControl::default(),
                senders,
                capacity: megabits * 125_000.0,
                queue: 0.0,
                queue_max: 0.2,
                foreign_delay: 0.0,
                buffer_space: 0.0,
            }
        }

        fn run(&mut self, seconds: u32) -> Seen {
            let steps = f64::from(10 * seconds);
            let mut seen = Seen::default();
            for _ in 0..10 * seconds {
                let read = self.step();
                seen.throughput += (2.0 * read / self.capacity).min(1.0) / steps;
                seen.queue += self.queue / steps;
                seen.limited += f64::from(u8::from(self.control.rate().is_some())) / steps;
                seen.overrun += f64::from(u8::from(self.control.is_overrun())) / steps;
            }
            seen
        }

        /// Returns the rate at which uploads were read.
        fn step(&mut self) -> f64 {
            let seconds = STEP.as_secs_f64();
            let limit = self.control.rate().unwrap_or(f64::MAX);
            let read = limit.min(0.55 * self.capacity);
            if self.control.rate().is_none() {
                self.buffer_space = (self.senders as u64 * SOCKET_BUFFER_BYTES) as f64 / 2.0;
            }
            self.buffer_space -= (self.capacity - 2.0 * read).max(0.0) * seconds;
            let load = if self.buffer_space > 0.0 { 2.0 } else { 2.0 * read / self.capacity };
            self.queue = (self.queue + (load - 1.0) * seconds).clamp(0.0, self.queue_max);
            self.control.on_sample(IntakeSample {
                elapsed: STEP,
                from_clients: (read * seconds) as u64,
                from_nodes: (read * seconds) as u64,
                senders: self.senders,
                is_binding: read == limit,
                delay: Some(Duration::from_secs_f64(self.queue + self.foreign_delay)),
            });
            read
        }
    }

    #[test]
    fn many_senders_fill_the_port_with_a_short_queue() {
        for (senders, megabits) in [(10, 1.0), (33, 4.0), (200, 4.0), (100, 20.0), (1000, 100.0)] {
            let mut port = Port::new(senders, megabits);
            assert!(port.run(2).overrun > 0.8);
            port.run(90);
            let seen = port.run(120);
            let is_steady = seen.limited > 0.999 && seen.overrun == 0.0;
            assert!(is_steady && seen.throughput > 0.95 && seen.queue < 0.07, "{senders} at {megabits}: {seen:?}");
        }
    }

    #[test]
    fn tcp_is_left_alone_where_it_copes() {
        assert_eq!(Port::new(INTAKE_SENDERS_MIN - 1, 1.0).run(60).limited, 0.0, "few senders");
        assert_eq!(Port::new(100, 1000.0).run(60).limited, 0.0, "large windows");
        assert_eq!(Port { queue_max: 0.04, ..Port::new(1000, 4.0) }.run(60).limited, 0.0, "delayed acknowledgements");
    }

    #[test]
    fn queue_that_uploads_do_not_cause_costs_little() {
        let seen = Port { foreign_delay: 0.1, ..Port::new(20, 10.0) }.run(3600);
        assert!(seen.limited > 0.0 && seen.throughput > 0.97, "{seen:?}");
    }

    #[test]
    fn limit_ends_when_the_port_becomes_fast_or_the_senders_few() {
        for (senders, capacity) in [(33, 1e9), (2, 5e5)] {
            let mut port = Port::new(33, 4.0);
            port.run(60);
            port.senders = senders;
            port.capacity = capacity;
            port.queue_max = 0.01;
            port.run(30);
            assert_eq!(port.run(10).limited, 0.0, "{senders} senders");
        }
    }
}
