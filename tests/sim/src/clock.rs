//! A node's clocks: a monotonic one that may be too fast or too slow, and a wall clock that may jump.

use logic::io::events::Now;

/// Clock skew is given in parts per million.
const MILLION: i64 = 1_000_000;

/// A node's monotonic and wall clocks, with drift and jumps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SimClock {
    base_us: u64,      // time of the world at the last skew
    base_mono_us: u64, // what the clock showed then
    ppm: i64,          // how much too fast it has been since then
    wall_ms: i64,      // ahead of the world
}

impl SimClock {
    pub fn new(now_us: u64) -> SimClock {
        SimClock { base_us: now_us, base_mono_us: now_us, ppm: 0, wall_ms: 0 }
    }

    /// The time that a process of this node reads.
    pub fn now(&self, now_us: u64) -> Now {
        let wall_ms = (now_us / 1000).cast_signed() + self.wall_ms;
        Now {
            mono: proto::time::Timestamp::from_micros(self.mono_us(now_us)),
            wall: proto::time::WallTime::from_millis(wall_ms.max(0).cast_unsigned()),
        }
    }

    fn mono_us(&self, now_us: u64) -> u64 {
        let passed_us = (now_us - self.base_us).cast_signed();
        (self.base_mono_us.cast_signed() + passed_us + passed_us * self.ppm / MILLION).cast_unsigned()
    }

    /// Runs too fast from now on, or too slow if `ppm` is negative.
    pub fn skew(&mut self, now_us: u64, ppm: i64) {
        *self = SimClock { base_us: now_us, base_mono_us: self.mono_us(now_us), ppm, wall_ms: self.wall_ms };
    }

    /// The wall clock jumps by `ms`.
    pub fn jump(&mut self, ms: i64) {
        self.wall_ms += ms;
    }

    /// Time of the world in which this clock advances by `own_us`.
    pub fn real_us(&self, own_us: u64) -> u64 {
        (own_us.cast_signed() * MILLION / (MILLION + self.ppm)).cast_unsigned().max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_clock_gains_and_never_goes_back() {
        let mut clock = SimClock::new(1000);
        clock.skew(1_000_000, 50_000);
        assert_eq!(clock.now(2_000_000).mono.as_micros(), 2_050_000);
        clock.skew(2_000_000, -50_000);
        assert_eq!(clock.now(3_000_000).mono.as_micros(), 3_000_000);
        clock.jump(-10);
        assert_eq!(
            clock.now(3_000_000),
            Now {
                mono: proto::time::Timestamp::from_micros(3_000_000),
                wall: proto::time::WallTime::from_millis(2990)
            }
        );
        assert_eq!(clock.real_us(50_000), 52_631);
    }
}
