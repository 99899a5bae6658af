//! Whether this node keeps losing its link. Each return gives it inboxes and images, and each loss then holds them up.
//!
//! The node counts that itself. So restarts are exempt, and a new leader hears of it like the last one.

use crate::io::events::Now;
use crate::io::mutant::Mutant;

/// A node flaps if it was marked as down twice within this time.
const FLAPS_APART_US_MAX: u64 = 60_000_000;
/// It then flaps for twice the time between the two, but at least for this long.
const FLAPPING_US_MIN: u64 = 5_000_000;
/// A node that is down within this time after a pause of its process does not blame its link.
const AFTER_PAUSE_US: u64 = 2_000_000;
/// It does only within this time after hearing no node at all. On a full network, some bytes always arrive.
const AFTER_SILENCE_US: u64 = 5_000_000;

/// Counts how often this node has lost its connection to the cluster.
#[derive(Debug, Default)]
pub(crate) struct FlapDetector {
    was_serving: bool, // up and caught up, since it was last down
    down_us: Option<u64>,
    flapping_until_us: u64,
}

impl FlapDetector {
    /// The node is up, and has caught up.
    pub fn on_serving(&mut self) {
        self.was_serving = true;
    }

    /// The log says that it is down. Its process has run without a pause since `awake_us`, and its port was last
    /// silent at `silent_us`.
    pub fn on_down(&mut self, now: Now, awake_us: u64, silent_us: u64) {
        let blames_network =
            now.mono.as_micros() >= awake_us + AFTER_PAUSE_US && now.mono.as_micros() < silent_us + AFTER_SILENCE_US;
        let is_new_loss = self.down_us.is_none_or(|down_us| down_us < silent_us);
        if !std::mem::take(&mut self.was_serving) || !blames_network || !is_new_loss {
            return;
        }
        let Some(before_us) = self.down_us.replace(now.mono.as_micros()) else { return };
        let apart_us = now.mono.as_micros() - before_us;
        if apart_us <= FLAPS_APART_US_MAX {
            self.flapping_until_us =
                self.flapping_until_us.max(now.mono.as_micros() + FLAPPING_US_MIN.max(2 * apart_us));
        }
    }

    pub fn is_flapping(&self, now: Now) -> bool {
        now.mono.as_micros() < self.flapping_until_us && !Mutant::FlapsUnjudged.is_planted()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It is down at these seconds, so long after a pause and after a silence.
    fn flaps(seconds: [u64; 2], awake_s: u64, silent_s: u64) -> bool {
        let (mut flaps, mut now) = (FlapDetector::default(), Now::default());
        for second in seconds {
            now.mono = proto::time::Timestamp::from_micros(second * 1_000_000);
            flaps.on_serving();
            flaps.on_down(now, (second - awake_s) * 1_000_000, (second - silent_s) * 1_000_000);
        }
        flaps.is_flapping(now)
    }

    #[test]
    fn only_two_losses_of_the_network_within_a_minute_count() {
        assert!(flaps([100, 110], 50, 1));
        assert!(!flaps([100, 170], 50, 1));
        assert!(!flaps([100, 110], 1, 1), "its process was paused");
        assert!(!flaps([100, 110], 50, 50), "the network was only full");
        assert!(!flaps([100, 102], 50, 3), "it has heard its peers since it was last down");
    }
}
