//! Delay-based congestion control for repairs, in the manner of TCP Vegas: how fast a core fetches the chunks that it
//! lacks.
//!
//! While the cluster accepts no images, enough chunks are under way to keep a disk busy. Otherwise a *window* bounds
//! them. The quickest chunk from a node shows how long one takes without any queue, and the rest of a chunk's time is
//! waiting. The window grows or shrinks so that only `QUEUED_WEIGHT` waits, wherever that is. So a long network path is
//! filled, and a busy disk is left to the senders. Cores that fetch at the same time share that weight and the
//! operator's rates.

use std::time::Duration;

use proto::ids::NodeId;
use proto::limits::{CHUNK_BYTES_MAX, LANE_CREDIT_BYTES};
use proto::time::{Timestamp, micros};

use crate::io::events::RepairPace;
use crate::io::limits::{COPY_BYTES_PER_SECOND, TICK};
use crate::io::small_map::SmallMap;

/// Weight under way in an idle cluster: one half is read while the other is sent and written.
const IDLE_WEIGHT: u64 = 2 * LANE_CREDIT_BYTES;
/// Weight that may wait in queues beside senders, for each drive.
const QUEUED_WEIGHT: u64 = CHUNK_BYTES_MAX as u64 / 2;
/// A chunk weighs its bytes, and at least this much.
const WEIGHT_MIN: u64 = CHUNK_BYTES_MAX as u64 / 8;
/// A fetch without activity for this long waits for a silent or distant node, and no longer counts against the window.
const SILENT_AFTER: Duration = TICK.saturating_mul(2);

/// Delay-based congestion control for the fetches of repairs.
#[derive(Debug, Default)]
pub(super) struct RepairThrottle {
    pace: RepairPace,
    drives: u64,
    /// The operator's cap for the node; 0 if there is none.
    bytes_per_second: u64,
    /// The earliest time at which the cap allows the next chunk.
    cap_until: Timestamp,
    /// The time at which the minimum rate demands the next chunk.
    min_rate_due: Timestamp,
    window: u64,
    /// The lowest latency seen, by source and logarithm of the weight.
    base_latency: SmallMap<(Option<NodeId>, u32), Duration>,
    /// A window smaller than one chunk is enforced by pausing until then.
    paused_until: Timestamp,
    is_paused: bool,
}

impl RepairThrottle {
    pub fn new(bytes_per_second: u64, drives: usize) -> RepairThrottle {
        RepairThrottle { bytes_per_second, drives: drives as u64, ..RepairThrottle::default() }
    }

    /// Sets the pace. When no core fetches, the measurements are reset, since networks and disks change.
    pub fn set_pace(&mut self, pace: RepairPace) {
        if pace.cores == 0 {
            self.base_latency.clear();
            self.window = 0;
        }
        self.pace = pace;
    }

    /// Whether another chunk may be fetched. `in_flight` has the bytes and the last activity of each fetch.
    pub fn allows(&self, now: Timestamp, in_flight: impl Iterator<Item = (u64, Timestamp)>) -> bool {
        let moving = in_flight.filter(|(_, last_activity)| now < *last_activity + SILENT_AFTER);
        let weight: u64 = moving.map(|(bytes, _)| bytes.max(WEIGHT_MIN)).sum();
        let is_behind = self.pace.bytes_per_second_min > 0 && now >= self.min_rate_due;
        let has_capacity = if self.pace.is_idle || is_behind {
            weight < IDLE_WEIGHT
        } else {
            weight < self.window() && now >= self.paused_until
        };
        has_capacity && now >= self.cap_until
    }

    /// Charges a new fetch against the cap and the minimum rate.
    pub fn on_started(&mut self, now: Timestamp, bytes: u64) {
        let cores = self.cores();
        if let Some(cost) = transfer_time(bytes * cores, self.bytes_per_second) {
            charge(&mut self.cap_until, now, cost);
        }
        // Being ahead earns no credit for later.
        if let Some(cost) = transfer_time(bytes * cores, self.pace.bytes_per_second_min) {
            self.min_rate_due = self.min_rate_due.min(now + TICK);
            charge(&mut self.min_rate_due, now, cost);
        }
    }

    /// Adapts the window to a chunk that became durable `elapsed` after it was requested. `source` is `None` for a
    /// local read. Pauses never make copying slower than `COPY_BYTES_PER_SECOND`.
    pub fn on_done(&mut self, now: Timestamp, source: Option<NodeId>, bytes: u64, elapsed: Duration) {
        if self.pace.is_idle {
            return;
        }
        let weight = bytes.max(WEIGHT_MIN);
        let window = self.window();
        let base_latency = self.base_latency.entry((source, weight.ilog2())).or_insert(elapsed);
        *base_latency = elapsed.min(*base_latency);
        let queued = window * micros(elapsed - *base_latency) / micros(elapsed).max(1);
        let step = weight.min(window) / 4;
        self.window = if queued < self.queued_max() { IDLE_WEIGHT.min(window + step) } else { window - step };
        if window < weight {
            let cost_us =
                (micros(elapsed) * weight / window).min(weight * 1_000_000 * self.cores() / COPY_BYTES_PER_SECOND);
            charge(&mut self.paused_until, now - elapsed, Duration::from_micros(cost_us));
            self.is_paused = true;
        }
    }

    /// Whether a pause has ended since the last call. If only ticks ended pauses, chunks would come in bursts, and a
    /// sender's image would queue behind several.
    pub fn take_resumed(&mut self, now: Timestamp) -> bool {
        let has_resumed = self.is_paused && now >= self.paused_until;
        self.is_paused &= !has_resumed;
        has_resumed
    }

    fn window(&self) -> u64 {
        self.window.max(self.queued_max())
    }

    fn queued_max(&self) -> u64 {
        QUEUED_WEIGHT * self.drives.max(1) / self.cores()
    }

    fn cores(&self) -> u64 {
        u64::from(self.pace.cores.max(1))
    }
}

/// How long so many bytes take at that rate. `None` for a rate of 0, which means no limit.
fn transfer_time(bytes: u64, bytes_per_second: u64) -> Option<Duration> {
    (bytes * 1_000_000).checked_div(bytes_per_second).map(Duration::from_micros)
}

/// Advances `until` by `cost`. On a quiet core only a tick ends a wait, so the time of one tick can be saved up.
fn charge(until: &mut Timestamp, now: Timestamp, cost: Duration) {
    *until = (*until).max(now - TICK) + cost;
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    const LOADED: RepairPace = RepairPace { is_idle: false, cores: 1, bytes_per_second_min: 0 };

    fn at(micros: u64) -> Timestamp {
        Timestamp::from_micros(micros)
    }

    /// Fetches chunks over a network, through a disk that does 200 MiB a second. After ten seconds, senders put a queue
    /// of `busy_us` before that disk. Returns MiB a second and the longest wait behind other chunks, for the next ten.
    fn fetch(pace: RepairPace, cap: u64, trip_us: u64, busy_us: u64) -> (u64, u64) {
        let mut throttle = RepairThrottle { pace, ..RepairThrottle::new(cap, 1) };
        let mut in_flight: Vec<(u64, u64)> = Vec::new();
        let mut free_us = 0;
        let mut fetched = 0;
        let mut wait_us = 0;
        for now_us in (0..20_000_000).step_by(500) {
            let counts = u64::from(now_us >= 10_000_000);
            for (started_us, _) in in_flight.extract_if(.., |(_, done_us)| now_us >= *done_us) {
                throttle.on_done(at(now_us), None, MIB, at(now_us) - at(started_us));
                fetched += counts;
            }
            while throttle.allows(at(now_us), in_flight.iter().map(|_| (MIB, at(now_us)))) {
                throttle.on_started(at(now_us), MIB);
                free_us = now_us.max(free_us);
                wait_us = wait_us.max(counts * (free_us - now_us));
                free_us += 5000;
                in_flight.push((now_us, free_us + trip_us + counts * busy_us));
            }
        }
        (fetched / 10, wait_us)
    }

    #[test]
    fn idle_cluster_copies_as_fast_as_the_disk_unless_there_is_a_cap() {
        let idle = RepairPace { is_idle: true, ..LOADED };
        assert_eq!(fetch(idle, 0, 0, 0).0, 200);
        assert_eq!(fetch(idle, 20 * MIB, 0, 0).0, 20);
        assert_eq!(fetch(RepairPace { cores: 4, ..idle }, 20 * MIB, 0, 0).0, 5);
    }

    #[test]
    fn spare_time_is_used_with_a_short_queue_whatever_the_round_trip() {
        for trip_us in [0, 2000, 20_000, 100_000] {
            let (rate, wait_us) = fetch(LOADED, 0, trip_us, 0);
            assert!(rate >= 160 && wait_us <= 30_000, "{trip_us} us away: {rate} MiB/s, a queue of {wait_us} us");
        }
    }

    #[test]
    fn busy_disk_is_left_to_the_senders_unless_there_is_a_minimum_rate() {
        let hurried = RepairPace { bytes_per_second_min: 100 * MIB, ..LOADED };
        assert!((10..=25).contains(&fetch(LOADED, 0, 0, 45_000).0));
        assert!((98..=110).contains(&fetch(hurried, 0, 0, 45_000).0));
        assert!((48..=50).contains(&fetch(hurried, 50 * MIB, 0, 45_000).0), "the cap comes first");
    }

    #[test]
    fn end_of_a_rest_is_noticed_once_and_a_silent_node_stops_nothing() {
        let mut throttle = RepairThrottle { paused_until: at(1_000_000), ..RepairThrottle::default() };
        throttle.on_done(at(1_002_000), None, MIB, Duration::from_millis(2));
        assert_eq!(
            [1_003_999, 1_004_000, 1_004_001].map(|now_us| throttle.take_resumed(at(now_us))),
            [false, true, false]
        );
        assert!(RepairThrottle::default().allows(at(0) + SILENT_AFTER, [(MIB, at(0))].into_iter()));
    }
}
