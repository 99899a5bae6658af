//! How fast a core fetches the chunks that it lacks.
//!
//! While the cluster accepts no images, enough chunks are under way to keep a disk busy. Otherwise one is, so that an image waits for
//! at most one chunk on any disk or line. After each the core rests, longer if the chunk took longer: a busy disk is left alone. Cores
//! that fetch at the same time share these rates, since they share the drives.

use proto::limits::{CHUNK_BYTES_MAX, LANE_CREDIT_BYTES};

use crate::seam::io::Pace;
use crate::seam::limits::{COPY_BYTES_PER_SECOND, TICK_US};

/// Weight under way in an idle cluster: one half is read while the other is sent and written.
const IDLE_WEIGHT: u64 = 2 * LANE_CREDIT_BYTES;
/// Weight under way beside senders.
const LOADED_WEIGHT: u64 = CHUNK_BYTES_MAX as u64;
/// A chunk weighs its bytes, and at least this much.
const WEIGHT_MIN: u64 = LOADED_WEIGHT / 8;
/// Beside senders, chunks are under way for one part in so many of the time.
const TIME_PARTS: u64 = 4;
/// A chunk without news for this long waits for a silent or distant node, and keeps no other one waiting.
const SILENT_US: u64 = 2 * TICK_US;

/// See the top of this file.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    pub pace: Pace,
    bytes_per_second: u64, // the operator's cap for the node; 0 if there is none
    capped_us: u64,        // the cap allows the next chunk from then on
    rested_us: u64,        // the rest ends then
    is_resting: bool,
}

impl Throttle {
    pub fn new(bytes_per_second: u64) -> Throttle {
        Throttle { bytes_per_second, ..Throttle::default() }
    }

    /// Whether another chunk may be fetched beside those under way: their bytes, and the time of their last news.
    pub fn allows(&self, now_us: u64, under_way: impl Iterator<Item = (u64, u64)>) -> bool {
        let moving = under_way.filter(|(_, news_us)| now_us < news_us + SILENT_US);
        let weight: u64 = moving.map(|(bytes, _)| bytes.max(WEIGHT_MIN)).sum();
        let has_room =
            if self.pace.is_idle { weight < IDLE_WEIGHT } else { weight < LOADED_WEIGHT && now_us >= self.rested_us };
        has_room && now_us >= self.capped_us
    }

    /// A chunk is asked for.
    pub fn on_begun(&mut self, now_us: u64, bytes: u64) {
        if let Some(cost_us) = (bytes * 1_000_000 * self.cores()).checked_div(self.bytes_per_second) {
            pay(&mut self.capped_us, now_us, cost_us);
        }
    }

    /// A chunk is durable, `took_us` after it was asked for. Rests never make copying slower than `COPY_BYTES_PER_SECOND`.
    pub fn on_done(&mut self, now_us: u64, bytes: u64, took_us: u64) {
        if self.pace.is_idle {
            return;
        }
        let weight = bytes.max(WEIGHT_MIN);
        let cost_us = (TIME_PARTS * took_us * weight / LOADED_WEIGHT).min(weight * 1_000_000 / COPY_BYTES_PER_SECOND);
        let cores = self.cores();
        pay(&mut self.rested_us, now_us.saturating_sub(took_us), cost_us * cores);
        self.is_resting = true;
    }

    /// Whether a rest has ended since the last call. If only ticks ended them, chunks would come in bursts, and an image would meet
    /// several.
    pub fn take_rested(&mut self, now_us: u64) -> bool {
        let has_rested = self.is_resting && now_us >= self.rested_us;
        self.is_resting &= !has_rested;
        has_rested
    }

    fn cores(&self) -> u64 {
        u64::from(self.pace.cores.max(1))
    }
}

/// On a quiet core only a tick ends a wait, so the time of one tick can be saved up.
fn pay(until_us: &mut u64, now_us: u64, cost_us: u64) {
    *until_us = (*until_us).max(now_us.saturating_sub(TICK_US)) + cost_us;
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Fetches for ten seconds from a source that takes `took_us` for each chunk. Checks MiB a second, and the most chunks under way.
    fn check((is_idle, cores): (bool, u16), cap: u64, (bytes, took_us): (u64, u64), expected: (u64, usize)) {
        let mut throttle = Throttle { pace: Pace { is_idle, cores }, ..Throttle::new(cap) };
        let (mut begun, mut fetched, mut most) = (Vec::new(), 0, 0);
        for now_us in (1_000_000..11_000_000).step_by(500) {
            let done = begun.extract_if(.., |begun_us| now_us >= *begun_us + took_us).count();
            (0..done).for_each(|_| throttle.on_done(now_us, bytes, took_us));
            fetched += done as u64 * bytes;
            let is_woken = done > 0 || now_us % TICK_US == 0;
            while is_woken && throttle.allows(now_us, begun.iter().map(|&begun_us| (bytes, begun_us))) {
                throttle.on_begun(now_us, bytes);
                begun.push(now_us);
            }
            most = most.max(begun.len());
        }
        let rate = (fetched + 5 * MIB) / (10 * MIB);
        assert!(rate.abs_diff(expected.0) <= expected.0 / 50 && most == expected.1, "{rate} MiB/s, {most} at a time");
    }

    #[test]
    fn idle_cluster_copies_as_fast_as_the_disk_unless_there_is_a_cap() {
        check((true, 1), 0, (MIB, 10_000), (3200, 32));
        check((true, 1), 20 * MIB, (MIB, 10_000), (20, 2));
        check((true, 4), 20 * MIB, (MIB, 10_000), (5, 1));
    }

    #[test]
    fn beside_senders_one_chunk_is_under_way_for_a_part_of_the_time() {
        check((false, 1), 0, (MIB, 2_000), (125, 1));
        check((false, 5), 0, (MIB, 2_000), (25, 1));
        check((false, 1), 0, (MIB / 16, 1_000), (125, 8));
        check((false, 1), 10 * MIB, (MIB, 2_000), (10, 1));
    }

    #[test]
    fn end_of_a_rest_is_noticed_once() {
        let mut throttle = Throttle { rested_us: 1_000_000, ..Throttle::default() };
        throttle.on_done(1_002_000, MIB, 2_000);
        assert_eq!([1_007_999, 1_008_000, 1_008_001].map(|now_us| throttle.take_rested(now_us)), [false, true, false]);
    }

    #[test]
    fn busy_disks_do_not_stop_the_copying_and_neither_does_a_silent_node() {
        check((false, 1), 0, (MIB, 15_000), (32, 1));
        assert!(Throttle::default().allows(SILENT_US, [(MIB, 0)].into_iter()));
    }
}
