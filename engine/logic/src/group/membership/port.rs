//! How much this node's network interface (its *port*, as on a switch) carries, beside the most that it has carried.
//!
//! A busy port and a bad one both delay and drop packets. Only the rate tells them apart. The bytes of HTTP and S3
//! clients count, and those of other programs do not.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use proto::time::micros;

use crate::io::limits::REPORT_INTERVAL;
use crate::io::traffic::NetworkBytes;

/// The number of samples over which a rate is averaged.
const SAMPLES: usize = 4;
/// The round trips may show a queue this many samples late.
const QUEUE_LATE_SAMPLES: usize = 2;
/// Each sample reduces the peaks by one part in this many, which halves them in about an hour.
const FADING_PART: u64 = 10_000;
/// Pings and heartbeats alone fill no port. In bytes per second.
const IDLE_RATE: u64 = 25_000;

/// The most bytes a second that a port has carried.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PeakRates {
    pub all: u64,
    pub from_nodes: u64,
}

/// The present and the peak rates of this node's port, in bytes per second.
#[derive(Debug, Default)]
pub(super) struct PortRates {
    /// The newest first.
    samples: VecDeque<(Duration, NetworkBytes)>,
    average: NetworkBytes,
    newest: NetworkBytes,
    peaks: NetworkBytes,
    /// The most that it has carried without a queue. That much cannot fill it.
    unqueued_peaks: NetworkBytes,
    /// The samples in a row that showed no queue.
    unqueued_samples: usize,
}

impl PortRates {
    /// Adds what the port has carried within `length`. The peaks of a node that is avoided do not fade. Call `on_queue`
    /// next, if there is one.
    pub fn add(&mut self, length: Duration, carried: NetworkBytes, is_avoided: bool) {
        // A queue shows only after the bytes that fill it, so the samples just before it do not count.
        if self.unqueued_samples >= SAMPLES + QUEUE_LATE_SAMPLES {
            self.unqueued_peaks =
                self.unqueued_peaks.max(self.rate_over(QUEUE_LATE_SAMPLES..SAMPLES + QUEUE_LATE_SAMPLES));
        }
        self.unqueued_samples += 1;
        self.samples.truncate(SAMPLES + QUEUE_LATE_SAMPLES - 1);
        self.samples.push_front((length, carried));
        if !is_avoided {
            let fade = |peak: u64| peak - peak / FADING_PART;
            self.peaks = self.peaks.map(fade);
            self.unqueued_peaks = self.unqueued_peaks.map(fade);
        }
        self.average = self.rate_over(0..SAMPLES);
        self.newest = self.rate_over(0..1);
        self.peaks = self.peaks.max(self.average);
    }

    /// The round trips show a queue, or are not known.
    pub fn on_queue(&mut self) {
        self.unqueued_samples = 0;
    }

    /// In the busier direction. A burst counts at once.
    pub fn rate(&self) -> u64 {
        let highest = self.average.max(self.newest);
        highest.received.max(highest.sent)
    }

    /// Of the newest sample, in both directions together.
    pub fn load(&self) -> u64 {
        self.newest.received + self.newest.sent
    }

    /// The highest `load` that is known to cause no queue.
    pub fn unqueued_load(&self) -> u64 {
        self.unqueued_peaks.received + self.unqueued_peaks.sent
    }

    pub fn peaks(&self) -> PeakRates {
        PeakRates { all: self.peaks.received.max(self.peaks.sent), from_nodes: self.peaks.from_nodes }
    }

    /// Whether one direction carries enough to fill it: three quarters of its peak, and about as much as it ever has
    /// without a queue, or a burst well above its peak. An uplink may be thinner than its downlink.
    pub fn is_near_peak(&self) -> bool {
        let is_near = |direction: fn(NetworkBytes) -> u64| {
            let peak = direction(self.peaks).max(IDLE_RATE);
            let unqueued = direction(self.unqueued_peaks);
            let rate_min = IDLE_RATE.max(peak - peak / 4).max(unqueued - unqueued / 10);
            direction(self.average) >= rate_min || direction(self.newest) >= peak + peak / 4
        };
        is_near(|bytes| bytes.received) || is_near(|bytes| bytes.sent)
    }

    /// Whether it carries under a quarter of `peaks`. A peak from clients alone proves nothing: the network between
    /// all nodes may be slow.
    pub fn is_far_below(&self, peaks: PeakRates) -> bool {
        self.rate() < peaks.all / 4 && self.rate() < peaks.from_nodes / 2
    }

    /// As `is_far_below`, for half of `peaks`, and without regard to a burst.
    pub fn is_below_half_of(&self, peaks: PeakRates) -> bool {
        let rate = self.average.received.max(self.average.sent);
        rate < peaks.all / 2 && rate < peaks.from_nodes
    }

    fn rate_over(&self, ages: Range<usize>) -> NetworkBytes {
        let mut bytes = NetworkBytes::default();
        let mut total = Duration::ZERO;
        for (length, carried) in self.samples.iter().take(ages.end).skip(ages.start) {
            bytes += *carried;
            total += *length;
        }
        bytes.map(|bytes| bytes.saturating_mul(1_000_000) / micros(total.max(REPORT_INTERVAL)))
    }
}
