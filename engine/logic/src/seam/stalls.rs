//! Notices work that makes no progress, whatever the cause.
//!
//! A stage looks at its work every `REPORT_US`, and names what waits for the cluster while all nodes that it needs are up. What is
//! named again and again at the same progress is stalled. Entries outlast retries and connections. Time is counted in looks, so a
//! pause of the process proves nothing.

use std::collections::BTreeMap;

use crate::seam::limits::{STALL_FORGOTTEN_LOOKS, STALL_LOOKS, STALLS_MAX};

/// A watchdog that reports work whose progress does not change.
#[derive(Debug)]
pub(crate) struct Stalls<K> {
    waits: BTreeMap<K, Wait>,
    look: u64,
}

#[derive(Debug)]
struct Wait {
    progress: u64, // the most so far
    first_look: u64,
    last_look: u64,
}

impl<K> Default for Stalls<K> {
    fn default() -> Stalls<K> {
        Stalls { waits: BTreeMap::new(), look: 0 }
    }
}

impl<K: Ord> Stalls<K> {
    /// Another look begins.
    pub fn next_look(&mut self) {
        self.look += 1;
        self.waits.retain(|_, wait| self.look <= wait.last_look + STALL_FORGOTTEN_LOOKS);
    }

    /// This waits now, and has come so far.
    pub fn note(&mut self, key: K, progress: u64) {
        let new = Wait { progress, first_look: self.look, last_look: self.look };
        let has_room = self.waits.len() < STALLS_MAX;
        match self.waits.get_mut(&key) {
            Some(wait) if progress <= wait.progress => wait.last_look = self.look,
            Some(wait) => *wait = new,
            None if has_room => drop(self.waits.insert(key, new)),
            None => {}
        }
    }

    /// This has made progress, or is done.
    pub fn end(&mut self, key: &K) {
        self.waits.remove(key);
    }

    /// The same for all that have come further than they had.
    pub fn end_if(&mut self, is_further: impl Fn(&K, u64) -> bool) {
        self.waits.retain(|key, wait| !is_further(key, wait.progress));
    }

    /// How many are stalled.
    pub fn count(&self) -> u64 {
        self.stalled().count() as u64
    }

    /// Which.
    pub fn stalled(&self) -> impl Iterator<Item = &K> {
        self.waits.iter().filter(|(_, wait)| wait.last_look >= wait.first_look + STALL_LOOKS).map(|(key, _)| key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each look has the progress of one piece of work, if that waits.
    fn after(looks: impl IntoIterator<Item = Option<u64>>) -> Stalls<()> {
        let mut stalls = Stalls::default();
        for progress in looks {
            stalls.next_look();
            progress.into_iter().for_each(|progress| stalls.note((), progress));
        }
        stalls
    }

    #[test]
    fn work_is_stalled_when_it_stands_still_also_between_retries() {
        assert_eq!(after((0..STALL_LOOKS).map(|_| Some(5))).count(), 0);
        assert_eq!(after((0..=STALL_LOOKS).map(|_| Some(5))).count(), 1);
        assert_eq!(after((0..=STALL_LOOKS).map(|look| (look % 4 == 0).then_some(5))).count(), 1);
        assert_eq!(after((0..=STALL_LOOKS + 2).map(|look| Some(look % 2))).count(), 1, "it goes back and forth");
    }

    #[test]
    fn slow_finished_and_abandoned_work_is_not() {
        assert_eq!(after((0..200).map(|look| Some(look / STALL_LOOKS))).count(), 0);
        let stalled = || (0..=STALL_LOOKS).map(|_| Some(0));
        assert_eq!(after(stalled().chain((0..=STALL_FORGOTTEN_LOOKS).map(|_| None))).count(), 0);
        let mut stalls = after(stalled());
        stalls.end(&());
        assert_eq!(stalls.count(), 0);
    }
}
