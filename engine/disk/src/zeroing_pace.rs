//! Paces the zeroing of the next log segment, so that it does not slow the log's flushes.
//!
//! All nodes fill a segment at the same record, and then zero the next one at the same time. At full speed that would
//! slow the flushes of every majority.

use std::cell::Cell;
use std::time::{Duration, Instant};

use logic::io::events::SegmentId;

/// After this long without a flush, zeroing runs at full speed: there is no flush to disturb, and the log may even be
/// waiting for the segment.
const QUIET: Duration = Duration::from_secs(1);

/// Decides whether the next log segment may be zeroed at a reduced rate.
#[derive(Debug, Default)]
pub(crate) struct ZeroingPace {
    first: Cell<Option<SegmentId>>, // that this process has written to
    last: Cell<Option<LastFlush>>,
}

#[derive(Clone, Copy, Debug)]
struct LastFlush {
    segment: SegmentId,
    end: u64,
    at: Instant,
}

impl ZeroingPace {
    /// Notes that a flush writes a segment up to the offset `end`.
    pub(crate) fn on_write(&self, segment: SegmentId, end: u64, now: Instant) {
        self.first.set(self.first.get().or(Some(segment)));
        self.last.set(Some(LastFlush { segment, end, at: now }));
    }

    /// Whether zeroing `next` may be slow. It must stay twice as far as the active segment is filled, so that it is
    /// done when that is half full. It is never slow during the first segment after a start.
    pub(crate) fn may_zero_slowly(&self, next: SegmentId, zeroed_bytes: u64, now: Instant) -> bool {
        self.last.get().is_some_and(|last| {
            last.segment.0 + 1 == next.0
                && Some(last.segment) != self.first.get()
                && zeroed_bytes >= 2 * last.end
                && now < last.at + QUIET
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_end_when_the_log_catches_up_or_rests_and_a_start_has_none() {
        let (pace, now) = (ZeroingPace::default(), Instant::now());
        assert!(!pace.may_zero_slowly(SegmentId(5), 9000, now));
        pace.on_write(SegmentId(4), 1000, now);
        assert!(!pace.may_zero_slowly(SegmentId(5), 9000, now), "after a start");
        pace.on_write(SegmentId(5), 1000, now);
        assert_eq!([1999, 2000].map(|zeroed| pace.may_zero_slowly(SegmentId(6), zeroed, now)), [false, true]);
        assert!(!pace.may_zero_slowly(SegmentId(6), 2000, now + QUIET));
    }
}
