//! A whole cluster loses its power again and again, in the middle of writes.

use std::time::Duration;

use crate::faults::Fault;
use crate::scenario::Run;

/// Simulated time within which a cluster must have a leader again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Disks are slow for this long, so that many entries gather for one round.
const SLOW_TIME: Duration = Duration::from_secs(2);

impl Run {
    /// Cuts the power of all nodes `cuts` times, in rounds of several sectors and in commits of chunks. Each time every
    /// node must start and a leader be elected soon. `pace` varies the time between images and cut, by up to 30 ms.
    pub fn cut_power(&mut self, cuts: u64, pace: u64) {
        for cut in 0..cuts {
            self.submit(8);
            for node in self.world.nodes() {
                self.world.slow(node, SLOW_TIME);
            }
            self.pass(Duration::from_micros(1_000 + pace * 977 * (cut + 1) % 30_000));
            let deadline = self.world.now + SLOW_TIME;
            while self.world.long_rounds() < 2 && self.world.now < deadline {
                self.pass(Duration::from_micros(200));
            }
            for node in self.world.nodes() {
                self.world.crash(node, Fault::PowerAll);
            }
            for node in self.world.nodes() {
                assert!(self.world.start(node), "cut {cut}: {node} does not start");
            }
            let began = self.world.now;
            while self.world.leader().is_none() {
                self.pass(Duration::from_millis(10));
                let is_late = self.world.now > began + RECOVERY_TIMEOUT;
                assert!(!is_late, "cut {cut}: no leader after {} s", RECOVERY_TIMEOUT.as_secs());
            }
        }
    }
}
