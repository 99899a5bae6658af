//! A node's clocks: a monotonic one that may be too fast or too slow, and a wall clock that may jump.

use std::time::Duration;

use logic::io::events::Now;
use proto::time::{Timestamp, WallTime, micros};

/// Clock skew is given in parts per million.
const MILLION: i64 = 1_000_000;

/// A node's monotonic and wall clocks, with drift and jumps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SimClock {
    base: Timestamp,   // time of the world at the last skew
    base_mono_us: u64, // what the clock showed then
    ppm: i64,          // how much too fast it has been since then
    wall_ms: i64,      // ahead of the world
}

impl SimClock {
    pub fn new(now: Timestamp) -> SimClock {
        SimClock { base: now, base_mono_us: now.as_micros(), ppm: 0, wall_ms: 0 }
    }

    /// The time that a process of this node reads.
    pub fn now(&self, now: Timestamp) -> Now {
        let wall_ms = (now.as_micros() / 1000).cast_signed() + self.wall_ms;
        Now {
            mono: Timestamp::from_micros(self.mono_us(now)),
            wall: WallTime::from_millis(wall_ms.max(0).cast_unsigned()),
        }
    }

    fn mono_us(&self, now: Timestamp) -> u64 {
        let passed_us = micros(now - self.base).cast_signed();
        (self.base_mono_us.cast_signed() + passed_us + passed_us * self.ppm / MILLION).cast_unsigned()
    }

    /// Runs too fast from now on, or too slow if `ppm` is negative.
    pub fn skew(&mut self, now: Timestamp, ppm: i64) {
        *self = SimClock { base: now, base_mono_us: self.mono_us(now), ppm, wall_ms: self.wall_ms };
    }

    /// The wall clock jumps by `ms`.
    pub fn jump(&mut self, ms: i64) {
        self.wall_ms += ms;
    }

    /// Time of the world in which this clock advances by `own`.
    pub fn real_duration(&self, own: Duration) -> Duration {
        Duration::from_micros((micros(own).cast_signed() * MILLION / (MILLION + self.ppm)).cast_unsigned().max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_clock_gains_and_never_goes_back() {
        let mut clock = SimClock::new(Timestamp::from_micros(1000));
        clock.skew(Timestamp::from_micros(1_000_000), 50_000);
        assert_eq!(clock.now(Timestamp::from_micros(2_000_000)).mono.as_micros(), 2_050_000);
        clock.skew(Timestamp::from_micros(2_000_000), -50_000);
        assert_eq!(clock.now(Timestamp::from_micros(3_000_000)).mono.as_micros(), 3_000_000);
        clock.jump(-10);
        assert_eq!(
            clock.now(Timestamp::from_micros(3_000_000)),
            Now { mono: Timestamp::from_micros(3_000_000), wall: WallTime::from_millis(2990) }
        );
        assert_eq!(clock.real_duration(Duration::from_millis(50)), Duration::from_micros(52_631));
    }
}
