//! Flap detection: whether this node keeps losing its network. Each return gives it inboxes and images, and each loss
//! then delays them.
//!
//! The node counts the losses itself, so restarts are exempt, and a change of leader forgets nothing.

use std::time::Duration;

use proto::time::Timestamp;

use crate::io::events::Now;
use crate::io::mutant::Mutant;

/// A node flaps if it was marked as down twice within this time.
const FLAPS_APART_MAX: Duration = Duration::from_secs(60);
/// It then counts as flapping for twice the time between the two, but at least this long.
const FLAPPING_MIN: Duration = Duration::from_secs(5);
/// A node that is down within this time after a pause of its process does not blame its network.
const AFTER_PAUSE: Duration = Duration::from_secs(2);
/// A node blames its network only within this time after total silence. On a congested network, some bytes always
/// arrive.
const AFTER_SILENCE: Duration = Duration::from_secs(5);

/// Counts how often this node has lost its connection to the cluster.
#[derive(Debug, Default)]
pub(crate) struct FlapDetector {
    /// Whether the node has been up and caught up since it was last down.
    was_serving: bool,
    down_at: Option<Timestamp>,
    flapping_until: Timestamp,
}

impl FlapDetector {
    /// The node is up, and has caught up.
    pub fn on_serving(&mut self) {
        self.was_serving = true;
    }

    /// Notes that the ring marks this node as down. Its process has run without a pause since `awake_since`, and its
    /// port was last silent at `silent_at`.
    pub fn on_down(&mut self, now: Now, awake_since: Timestamp, silent_at: Timestamp) {
        let blames_network = now.mono >= awake_since + AFTER_PAUSE && now.mono < silent_at + AFTER_SILENCE;
        let is_new_loss = self.down_at.is_none_or(|down_at| down_at < silent_at);
        if !std::mem::take(&mut self.was_serving) || !blames_network || !is_new_loss {
            return;
        }
        let Some(before) = self.down_at.replace(now.mono) else { return };
        let apart = now.mono - before;
        if apart <= FLAPS_APART_MAX {
            self.flapping_until = self.flapping_until.max(now.mono + FLAPPING_MIN.max(2 * apart));
        }
    }

    pub fn is_flapping(&self, now: Now) -> bool {
        now.mono < self.flapping_until && !Mutant::FlapsUnjudged.is_planted()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It is down at these seconds, so long after a pause and after a silence.
    fn flaps(seconds: [u64; 2], awake_s: u64, silent_s: u64) -> bool {
        let mut flaps = FlapDetector::default();
        let mut now = Now::default();
        for second in seconds {
            now.mono = Timestamp::from_micros(second * 1_000_000);
            flaps.on_serving();
            flaps.on_down(now, now.mono - Duration::from_secs(awake_s), now.mono - Duration::from_secs(silent_s));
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
