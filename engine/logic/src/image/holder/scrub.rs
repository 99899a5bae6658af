//! The scrubber: rereads all stored chunks periodically, so that corruption is repaired while another holder still has
//! the bytes.
//!
//! A pass reads as fast as it must to end in time, a few chunks at once. Its work is counted in bytes, plus
//! `OBJECT_COST` for each image. `scrub_order` says which chunks it reads, and in which order.

use std::time::Duration;

use proto::time::{Timestamp, micros};

use super::scrub_order::DriveScans;
use crate::image::store::chunks::{ChunkStore, ReadPurpose};
use crate::image::store::slot::Slot;
use crate::io::bookmark::{ScrubCursor, ScrubProgress};
use crate::io::context::Context;
use crate::io::events::Now;

/// Work per second of a node whose passes have time to spare.
const RATE_MIN: u64 = 5 << 20;
/// What an image costs beside its bytes.
const OBJECT_COST: u64 = 16 << 10;
/// A pass that was held up makes up for at most this much time.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);
/// The speed is measured over this time, and at least over `period / SAMPLE_PARTS`, so that bursts average out.
const SAMPLE_TIME: Duration = Duration::from_secs(10);
const SAMPLE_PARTS: u32 = 100;
/// A period that may stretch is long enough to read the fullest drive at this many bytes a second: a tenth of what a
/// hard disk reads.
const DRIVE_RATE: u64 = 20_000_000;
/// The upper bound of a stretched period.
const STRETCHED_PERIOD_MAX: Duration = Duration::from_secs(30 * 86_400);

/// Schedules and paces the scrub passes of one core.
#[derive(Debug)]
pub(crate) struct ChunkScrubber {
    /// Time between the beginnings of two passes, at least; 0 if there are none.
    period: Duration,
    /// `period` stretches between these bounds.
    period_min: Duration,
    period_max: Duration,
    /// This core's part of `RATE_MIN`.
    rate_min: u64,
    /// When the next pass begins.
    next: Now,
    pass: Option<ScrubPass>,
    /// How long a pass takes, if that is longer than `period`; else 0.
    late_duration: Duration,
    /// A fault or a pause has occurred since the last pass ended.
    is_disturbed: bool,
    /// The last pass was disturbed and late, so what it read first, or left out, is long unchecked.
    was_held_up: bool,
}

#[derive(Debug)]
struct ScrubPass {
    scans: DriveScans,
    started_at: Timestamp,
    /// The largest amount of work that a whole pass has had since this one began.
    total: u64,
    /// Work per second.
    rate: u64,
    /// When the work done so far was due at `rate`. New bursts wait until then.
    charged_until: Timestamp,
    sample: RateSample,
}

/// A measurement of a pass's speed over some time.
#[derive(Debug)]
struct RateSample {
    started_at: Timestamp,
    /// The work of a whole pass at `started_at`.
    total: u64,
    done: u64,
}

/// The image bytes from which a pass takes its rate.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoredBytes {
    pub core: u64,
    /// Of all cores together.
    pub node: u64,
    /// This core's part of its fullest drive.
    pub fullest_drive: u64,
}

impl ChunkScrubber {
    pub fn new(period: Duration, stretches: bool, cores: u16, now: Now) -> ChunkScrubber {
        let rate_min = RATE_MIN / u64::from(cores);
        ChunkScrubber {
            period,
            period_min: period,
            period_max: if stretches { STRETCHED_PERIOD_MAX.max(period) } else { period },
            rate_min,
            next: now + period,
            pass: None,
            late_duration: Duration::ZERO,
            is_disturbed: false,
            was_held_up: false,
        }
    }

    /// The progress to save in the bookmark.
    pub(super) fn progress(&self) -> ScrubProgress<ScrubCursor> {
        ScrubProgress { due: self.next.wall, cursor: self.pass.as_ref().map(|pass| pass.scans.cursor()) }
    }

    /// Continues where an earlier process ended.
    pub(super) fn resume(&mut self, progress: &ScrubProgress<ScrubCursor>, now: Now) {
        self.next = progress.next_pass(now, self.period_max);
        let Some(scans) = progress.cursor.clone().filter(|_| !self.period.is_zero()).map(DriveScans::Due) else {
            return;
        };
        let started_at = now.mono;
        let sample = RateSample { started_at, total: u64::MAX, done: 0 };
        self.pass =
            Some(ScrubPass { scans, total: 0, started_at, rate: self.rate_min, charged_until: started_at, sample });
    }

    /// Seconds that a pass takes, if that is longer than it should; else 0.
    pub fn late_seconds(&self) -> u64 {
        micros(self.late_duration).div_ceil(1_000_000)
    }

    /// Notes that a chunk was corrupt or unreadable.
    pub(super) fn on_fault(&mut self) {
        self.is_disturbed = true;
    }

    /// Notes that scrubbing pauses for a backlog of repairs or new copies.
    pub(super) fn on_pause(&mut self) {
        self.is_disturbed = true;
    }

    /// Whether a pass is late after faults or a pause, so that undetected faults are likely.
    pub(super) fn expects_faults(&self) -> bool {
        (self.is_disturbed || self.was_held_up) && !self.late_duration.is_zero()
    }

    /// Begins a pass when it is due, and adapts its rate to what is stored.
    pub(super) fn on_tick(&mut self, now: Now, objects: usize, bytes: StoredBytes) {
        let needed = time_for(scale(bytes.node, bytes.fullest_drive, bytes.core), DRIVE_RATE);
        // The period of a running pass does not shrink when images are freed.
        self.period = needed.clamp(if self.pass.is_some() { self.period } else { self.period_min }, self.period_max);
        self.plan(now, bytes.core + objects as u64 * OBJECT_COST);
    }

    /// Reads the chunks that are due, as far as they are claimed.
    pub(super) fn turn(&mut self, cx: &mut Context<'_>, chunks: &mut ChunkStore, is_claimed: impl Fn(&Slot) -> bool) {
        let now = cx.now.mono;
        // While files are still being loaded, the scan would skip them.
        let Some(pass) = self.pass.as_mut().filter(|_| !chunks.drives.is_loading()) else { return };
        for slot in pass.scans.advance(&chunks.drives, pass.charged_until <= now, is_claimed) {
            pass.charge(now, u64::from(slot.length) + if slot.chunk == 0 { OBJECT_COST } else { 0 });
            chunks.read(cx, slot, ReadPurpose::Scrub);
        }
        if pass.scans.are_done() {
            self.end(now);
        }
    }

    /// A chunk was read for the pass.
    pub fn on_read(&mut self, slot: &Slot, is_refused: bool) {
        if let Some(pass) = &mut self.pass {
            pass.scans.on_read(slot, is_refused);
        }
    }

    /// Starts a due pass, or updates the rate and lateness of the running one. `total` is the work of a whole pass now.
    fn plan(&mut self, now: Now, total: u64) {
        let sample = RateSample { started_at: now.mono, total, done: 0 };
        // A quarter faster than needed, for the times at which the drives are busy.
        let rate_for = |total| scale(total, 1_250_000, micros(self.period)).max(self.rate_min);
        let rate = rate_for(total);
        let Some(pass) = &mut self.pass else {
            if !self.period.is_zero() && now.mono >= self.next.mono {
                self.next = now + self.period;
                self.pass = Some(ScrubPass {
                    scans: DriveScans::Due(ScrubCursor::default()),
                    total,
                    started_at: now.mono,
                    rate,
                    charged_until: now.mono,
                    sample,
                });
            }
            return;
        };
        pass.total = pass.total.max(total);
        pass.rate = rate_for(pass.total);
        if now.mono >= pass.sample.started_at + SAMPLE_TIME.max(self.period / SAMPLE_PARTS) {
            let RateSample { started_at, total: before, done } = std::mem::replace(&mut pass.sample, sample);
            // A sample may fall between two bursts.
            let sampled_us = micros(now.mono - started_at);
            let on_time = if pass.charged_until > now.mono { scale(sampled_us, pass.rate, 1_000_000) } else { 0 };
            let done = done.max(on_time);
            let projected = Duration::from_micros(scale(sampled_us, total.min(before), done));
            let duration = projected.max(now.mono - pass.started_at);
            self.report_lateness(duration);
        }
    }

    fn end(&mut self, now: Timestamp) {
        let pass = self.pass.take().expect("the caller is in a pass");
        self.report_lateness(now - pass.started_at);
        self.was_held_up = std::mem::take(&mut self.is_disturbed) && !self.late_duration.is_zero();
    }

    /// Tells the operator when passes become late, and when they are in time again.
    fn report_lateness(&mut self, duration: Duration) {
        let was_late = !self.late_duration.is_zero();
        let is_late = duration > self.period;
        self.late_duration = if is_late { duration } else { Duration::ZERO };
        let scrub_seconds = self.period.as_secs();
        if is_late && !was_late {
            tracing::warn!(
                "checking all stored images takes about {} s, not {scrub_seconds} s: the drives are too slow or too busy. Raise \
                 `scrub_seconds`, or add drives",
                self.late_seconds()
            );
        } else if was_late && !is_late {
            tracing::info!("all stored images are checked within {scrub_seconds} s again");
        }
    }
}

impl ScrubPass {
    fn charge(&mut self, now: Timestamp, work: u64) {
        self.charged_until = self.charged_until.max(now - CATCH_UP_MAX) + time_for(work, self.rate);
        self.sample.done += work;
    }
}

/// How long so much work takes at that rate per second.
fn time_for(work: u64, rate: u64) -> Duration {
    Duration::from_micros(scale(work, 1_000_000, rate))
}

/// `value * times / by`, without overflow. A `by` of 0 counts as 1.
fn scale(value: u64, times: u64, by: u64) -> u64 {
    u64::try_from(u128::from(value) * u128::from(times) / u128::from(by.max(1))).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::limits::TICK;

    const DAY: Duration = Duration::from_secs(86400);
    const MINUTE: Duration = Duration::from_secs(60);
    const TEN_TB: u64 = 10_000_000_000_000;

    /// Runs a pass over 10 TB for a minute from `from`, on a disk that reads so many MiB a tick. Returns the bytes
    /// read.
    fn minute(scrub: &mut ChunkScrubber, from: Duration, chunks_a_tick: u64) -> u64 {
        let mut read = 0;
        for tick in 0..MINUTE.div_duration_f64(TICK).round() as u32 {
            let now = Now::default() + from + TICK * tick;
            scrub.plan(now, TEN_TB);
            for _ in 0..chunks_a_tick {
                if let Some(pass) = scrub.pass.as_mut().filter(|pass| pass.charged_until <= now.mono) {
                    pass.charge(now.mono, 1 << 20);
                    read += 1 << 20;
                }
            }
        }
        read
    }

    #[test]
    fn ten_terabytes_are_read_in_a_day_and_no_faster_than_needed() {
        let mut scrub = ChunkScrubber::new(DAY, false, 1, Now::default());
        assert_eq!(minute(&mut scrub, Duration::ZERO, 100), 0, "it is not due");
        let hours = TEN_TB / minute(&mut scrub, DAY, 100) / 60;
        assert_eq!((hours, scrub.late_seconds()), (19, 0));
    }

    #[test]
    fn default_period_leaves_a_large_drive_most_of_its_time() {
        // One of 16 cores, on a node with four equal drives. Returns days, and MB a second on each drive.
        let plan = |terabytes: u64| {
            let mut scrub = ChunkScrubber::new(DAY, true, 16, Now::default());
            let drive = terabytes * TEN_TB / 10;
            scrub.on_tick(
                Now::default() + DAY,
                0,
                StoredBytes { core: drive / 4, node: 4 * drive, fullest_drive: drive / 16 },
            );
            (scrub.period.as_secs() / DAY.as_secs(), scrub.pass.map_or(0, |pass| pass.rate * 4 / 1_000_000))
        };
        assert_eq!([1, 16, 100].map(plan), [(1, 14), (9, 25), (30, 48)]);
    }

    #[test]
    fn doubt_outlasts_a_pass_that_was_held_up_but_not_the_next_one() {
        let mut scrub = ChunkScrubber::new(DAY, false, 1, Now::default());
        minute(&mut scrub, DAY, 100);
        scrub.on_pause();
        scrub.end(Timestamp::ZERO + 4 * DAY);
        assert!(scrub.expects_faults());
        minute(&mut scrub, 4 * DAY, 100);
        scrub.end(Timestamp::ZERO + 6 * DAY);
        assert!(scrub.late_seconds() > 0 && !scrub.expects_faults());
    }

    #[test]
    fn slow_disk_is_reported_unless_it_is_brief_and_so_is_its_recovery() {
        let mut scrub = ChunkScrubber::new(DAY, false, 1, Now::default());
        for number in 0..15 {
            assert_eq!(scrub.late_seconds(), 0);
            minute(&mut scrub, DAY + number * MINUTE, 2);
        }
        assert_eq!(scrub.late_seconds() / 3600, TEN_TB / (40 << 20) / 3600);
        for number in 15..30 {
            minute(&mut scrub, DAY + number * MINUTE, 100);
        }
        assert_eq!(scrub.late_seconds(), 0);
        scrub.end(Timestamp::ZERO + 2 * DAY + Duration::from_secs(1));
        assert_eq!(scrub.late_seconds(), 86_401);
    }
}
