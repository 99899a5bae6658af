//! A watchdog that notices work which makes no progress, whatever the cause.
//!
//! A stage looks at its work every `REPORT_INTERVAL`, and names what waits for the cluster while all nodes that it
//! needs are up. What is named again and again at the same progress is stalled. Entries outlast retries and
//! connections. Time is counted in checks, so a pause of the process proves nothing.

// A receiver that core 0 never tells of its images is not noticed here; the alert `HeliographInboxStuck` shows it. The
// watchdog relies on no other detector, so it also shows when a remedy fails.

use std::collections::BTreeMap;

use crate::io::limits::{STALL_CHECKS, STALL_EXPIRY_CHECKS, STALLS_MAX};

/// A watchdog that reports work whose progress does not change.
#[derive(Debug)]
pub(crate) struct StallDetector<K> {
    watches: BTreeMap<K, StallWatch>,
    check: u64,
}

#[derive(Debug)]
struct StallWatch {
    /// The highest progress so far.
    progress: u64,
    first_check: u64,
    last_check: u64,
}

impl<K> Default for StallDetector<K> {
    fn default() -> StallDetector<K> {
        StallDetector { watches: BTreeMap::new(), check: 0 }
    }
}

impl<K: Ord> StallDetector<K> {
    /// Begins another check.
    pub fn begin_check(&mut self) {
        self.check += 1;
        self.watches.retain(|_, watch| self.check <= watch.last_check + STALL_EXPIRY_CHECKS);
    }

    /// Notes that the work `key` is waiting in this check, at this progress.
    pub fn observe(&mut self, key: K, progress: u64) {
        let new = StallWatch { progress, first_check: self.check, last_check: self.check };
        let has_capacity = self.watches.len() < STALLS_MAX;
        match self.watches.get_mut(&key) {
            Some(watch) if progress <= watch.progress => watch.last_check = self.check,
            Some(watch) => *watch = new,
            None if has_capacity => drop(self.watches.insert(key, new)),
            None => {}
        }
    }

    /// Stops watching work that has made progress, or is done.
    pub fn clear(&mut self, key: &K) {
        self.watches.remove(key);
    }

    /// Stops watching all work for which `is_further(key, progress)` holds.
    pub fn clear_if(&mut self, is_further: impl Fn(&K, u64) -> bool) {
        self.watches.retain(|key, watch| !is_further(key, watch.progress));
    }

    /// How many are stalled.
    pub fn count(&self) -> u64 {
        self.stalled().count() as u64
    }

    /// The keys of the stalled work.
    pub fn stalled(&self) -> impl Iterator<Item = &K> {
        self.watches
            .iter()
            .filter(|(_, watch)| watch.last_check >= watch.first_check + STALL_CHECKS)
            .map(|(key, _)| key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each look has the progress of one piece of work, if that waits.
    fn after(looks: impl IntoIterator<Item = Option<u64>>) -> StallDetector<()> {
        let mut stalls = StallDetector::default();
        for progress in looks {
            stalls.begin_check();
            if let Some(progress) = progress {
                stalls.observe((), progress);
            }
        }
        stalls
    }

    #[test]
    fn work_is_stalled_when_it_stands_still_also_between_retries() {
        assert_eq!(after((0..STALL_CHECKS).map(|_| Some(5))).count(), 0);
        assert_eq!(after((0..=STALL_CHECKS).map(|_| Some(5))).count(), 1);
        assert_eq!(after((0..=STALL_CHECKS).map(|check| (check % 4 == 0).then_some(5))).count(), 1);
        assert_eq!(after((0..=STALL_CHECKS + 2).map(|check| Some(check % 2))).count(), 1, "it goes back and forth");
    }

    #[test]
    fn slow_finished_and_abandoned_work_is_not() {
        assert_eq!(after((0..200).map(|check| Some(check / STALL_CHECKS))).count(), 0);
        let stalled = || (0..=STALL_CHECKS).map(|_| Some(0));
        assert_eq!(after(stalled().chain((0..=STALL_EXPIRY_CHECKS).map(|_| None))).count(), 0);
        let mut stalls = after(stalled());
        stalls.clear(&());
        assert_eq!(stalls.count(), 0);
    }
}
