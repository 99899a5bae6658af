//! The time on which the voters' clocks agree, as every core of a node knows it. `group/membership/clocks` finds it.
//!
//! It is tied to the monotonic clock, so a jump of the machine's clock has no effect, not even for a moment.

use std::time::Duration;

use proto::time::{Timestamp, WallTime};

/// Which wall clock a node uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClusterTime {
    /// That of its machine, since it knows of no majority.
    #[default]
    Own,
    /// The same, but it is about to learn the majority's. Keys that expire must wait for that.
    Pending,
    /// That of the majority.
    Agreed(ClockOffset),
}

impl ClusterTime {
    /// The majority's time at this moment, if it is known.
    pub fn agreed_at(self, mono: Timestamp) -> Option<WallTime> {
        match self {
            ClusterTime::Own | ClusterTime::Pending => None,
            ClusterTime::Agreed(offset) => Some(offset.time_at(mono)),
        }
    }

    /// The time to use when the machine's clock shows `wall` at `mono`.
    pub(crate) fn correct(self, wall: WallTime, mono: Timestamp) -> WallTime {
        self.agreed_at(mono).map_or(wall, |agreed| wall.corrected_by(agreed))
    }
}

/// A wall clock, as the milliseconds by which it is ahead of this node's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClockOffset(i64);

impl ClockOffset {
    /// The clock that shows `wall` at `mono`.
    pub(crate) fn new(wall: WallTime, mono: Timestamp) -> ClockOffset {
        ClockOffset(wall.millis_ahead_of(WallTime::from_millis(mono.as_micros() / 1000)))
    }

    pub(crate) fn time_at(self, mono: Timestamp) -> WallTime {
        WallTime::from_millis((mono.as_micros() / 1000).saturating_add_signed(self.0))
    }

    pub(crate) fn distance(self, other: ClockOffset) -> Duration {
        Duration::from_millis(self.0.abs_diff(other.0))
    }
}
