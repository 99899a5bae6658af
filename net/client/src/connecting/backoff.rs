//! How long to wait after a failure: exponential, capped, with jitter, so that many clients do not come back at once
//! (Brooker, "Exponential Backoff And Jitter", 2015).

use std::time::Duration;

use proto::time::micros;

use crate::limits::{BACKOFF_FIRST, BACKOFF_MAX};

/// Computes the delays, deterministically for a seed.
#[derive(Clone, Debug)]
pub(crate) struct Backoff {
    state: u64,
}

impl Backoff {
    pub(crate) fn new(seed: u64) -> Backoff {
        Backoff { state: seed }
    }

    /// The wait after the `failures`-th failure in a row: between half and the whole of the capped power of two.
    pub(crate) fn delay(&mut self, failures: u32) -> Duration {
        assert!(failures > 0, "a wait follows a failure");
        // Whole microseconds, like the sessions' clock.
        let doublings = (failures - 1).min(micros(BACKOFF_MAX).ilog2());
        let whole = micros(BACKOFF_FIRST).saturating_mul(1 << doublings).min(micros(BACKOFF_MAX));
        Duration::from_micros(whole / 2 + self.draw() % (whole / 2 + 1))
    }

    /// SplitMix64 (Steele, Lea and Flood, 2014).
    fn draw(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

#[cfg(test)]
mod tests {
    use proto::time::micros;

    use super::Backoff;
    use crate::limits::{BACKOFF_FIRST, BACKOFF_MAX};

    #[test]
    fn wait_doubles_up_to_its_cap_and_jitters_by_half() {
        for seed in 0..200 {
            let mut backoff = Backoff::new(seed);
            for failures in 1..80u32 {
                let whole =
                    (u128::from(micros(BACKOFF_FIRST)) << (failures - 1)).min(u128::from(micros(BACKOFF_MAX))) as u64;
                let wait = micros(backoff.delay(failures));
                assert!(wait >= whole / 2 && wait <= whole, "seed {seed} failures {failures}: {wait} of {whole}");
            }
        }
        let (mut a, mut b) = (Backoff::new(1), Backoff::new(2));
        assert_ne!(a.delay(9), b.delay(9));
    }
}
