//! A token bucket that limits the bytes a socket sends each second.

use std::time::{Duration, Instant};

use crate::limits::{RATE_MIN, RATE_STEPS};

const STEP: Duration = Duration::from_micros(1_000_000 / RATE_STEPS);

/// Gives out bytes step by step. An idle socket saves up two steps at most.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    step_bytes: u64,
    left: u64,
    next_step: Instant,
}

impl RateLimiter {
    pub(crate) fn new(bytes_per_second: u64, now: Instant) -> RateLimiter {
        RateLimiter { step_bytes: bytes_per_second.max(RATE_MIN) / RATE_STEPS, left: 0, next_step: now }
    }

    /// The bytes that may be sent.
    pub(crate) fn left(&mut self, now: Instant) -> usize {
        if self.left == 0 && now >= self.next_step {
            self.next_step = self.next_step.max(now.checked_sub(STEP).unwrap_or(now)) + STEP;
            self.left = self.step_bytes;
        }
        usize::try_from(self.left).unwrap_or(usize::MAX)
    }

    pub(crate) fn spend(&mut self, bytes: usize) {
        self.left -= bytes as u64;
    }

    /// How long it takes until there is more, if nothing is left.
    pub(crate) fn pause(&self, now: Instant) -> Option<Duration> {
        if self.left == 0 { Some(self.next_step.saturating_duration_since(now)) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_is_kept_by_a_writer_that_is_late_and_after_a_long_pause() {
        let start = Instant::now();
        let mut allowance = RateLimiter::new(100_000, start);
        for second in [0, 3600] {
            let mut sent = 0;
            for ms in (0..1000).step_by(7) {
                let bytes = allowance.left(start + Duration::from_millis(1000 * second + ms));
                allowance.spend(bytes);
                sent += bytes;
            }
            assert!((100_000..=104_000).contains(&sent), "{sent}");
        }
    }
}
