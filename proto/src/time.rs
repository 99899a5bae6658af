//! Instants on the three clocks of a cluster. Lengths of time are `std::time::Duration`.
//!
//! | type | clock | resolution |
//! |---|---|---|
//! | [`Timestamp`] | the monotonic clock of one core or session | microseconds |
//! | [`WallTime`] | the machine's wall clock, or that of the cluster's majority | milliseconds |
//! | [`LogTime`] | the clock of the replicated log | milliseconds |
//!
//! Unlike `Instant` and `SystemTime`, they are plain numbers, which a simulator can make. Their arithmetic saturates,
//! and rounds a duration down to their resolution.

use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

/// A machine's clock counts as right while it is this close to the time on which the voters agree.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(2);

/// The whole microseconds in `duration`, at most `u64::MAX`.
#[inline]
pub const fn micros(duration: Duration) -> u64 {
    duration.as_secs().saturating_mul(1_000_000).saturating_add(duration.subsec_micros() as u64)
}

/// The whole milliseconds in `duration`, at most `u64::MAX`.
#[inline]
pub const fn millis(duration: Duration) -> u64 {
    duration.as_secs().saturating_mul(1000).saturating_add(duration.subsec_millis() as u64)
}

macro_rules! instant {
    ($(#[$meta:meta])* $name:ident: $from_units:ident, $as_units:ident, $units:ident) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(u64);

        impl $name {
            /// The clock's origin.
            pub const ZERO: $name = $name(0);
            /// Later than any instant that the clock reaches.
            pub const MAX: $name = $name(u64::MAX);

            /// The instant that lies so long after the origin.
            #[inline]
            pub const fn $from_units(units: u64) -> $name {
                $name(units)
            }

            /// The time since the origin.
            #[inline]
            pub const fn $as_units(self) -> u64 {
                self.0
            }
        }

        impl Add<Duration> for $name {
            type Output = $name;

            #[inline]
            fn add(self, duration: Duration) -> $name {
                $name(self.0.saturating_add($units(duration)))
            }
        }

        impl AddAssign<Duration> for $name {
            #[inline]
            fn add_assign(&mut self, duration: Duration) {
                *self = *self + duration;
            }
        }

        impl Sub<Duration> for $name {
            type Output = $name;

            /// Never before the origin.
            #[inline]
            fn sub(self, duration: Duration) -> $name {
                $name(self.0.saturating_sub($units(duration)))
            }
        }

        impl Sub for $name {
            type Output = Duration;

            /// Zero if `earlier` is later.
            #[inline]
            fn sub(self, earlier: $name) -> Duration {
                Duration::$from_units(self.0.saturating_sub(earlier.0))
            }
        }
    };
}

instant! {
    /// An instant on a monotonic clock. Its origin is arbitrary, so those of two cores cannot be compared.
    Timestamp: from_micros, as_micros, micros
}

instant! {
    /// An instant on a wall clock, since the Unix epoch. That clock may jump in either direction.
    WallTime: from_millis, as_millis, millis
}

impl WallTime {
    /// This reading of a machine's clock, or the `agreed` time if they differ by more than [`CLOCK_TOLERANCE`].
    #[inline]
    #[must_use]
    pub fn corrected_by(self, agreed: WallTime) -> WallTime {
        if self.0.abs_diff(agreed.0) <= millis(CLOCK_TOLERANCE) { self } else { agreed }
    }

    /// The milliseconds by which this is later than `other`; negative if it is earlier.
    pub fn millis_ahead_of(self, other: WallTime) -> i64 {
        self.0.checked_signed_diff(other.0).unwrap_or(if self > other { i64::MAX } else { i64::MIN })
    }
}

instant! {
    /// An instant on the log's clock. Leaders advance it by their monotonic clocks, so all nodes agree on it, and a
    /// wrong wall clock expires nothing.
    LogTime: from_millis, as_millis, millis
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_saturates_and_rounds_down() {
        let early = Timestamp::from_micros(5);
        let late = early + Duration::from_nanos(2_999);
        assert_eq!(late - early, Duration::from_micros(2));
        assert_eq!(early - late, Duration::ZERO);
        assert_eq!(early - Duration::from_secs(1), Timestamp::ZERO);
        assert_eq!(early + Duration::MAX, Timestamp::MAX);
        assert_eq!(WallTime::from_millis(7) + Duration::from_micros(1_999), WallTime::from_millis(8));
    }
}
