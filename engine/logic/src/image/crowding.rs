//! Which holders do not keep up with one ingest. While a home is among them, its images are placed by their ids, on all nodes and cores.

use std::collections::BTreeMap;

use proto::ids::Address;

use crate::seam::io::Now;

/// An image is queued when it has waited for this long after its last chunk was sent.
const QUEUED_US: u64 = 200_000;
/// A holder is behind when so many are queued for it,
const QUEUED_MIN: usize = 16;
/// at so many ticks in a row.
const TICKS_MIN: u32 = 10;
/// Then it is relieved for this long.
const RELIEF_US: u64 = 10_000_000;

/// See the top of this file.
#[derive(Debug, Default)]
pub(super) struct Crowding {
    ticks: BTreeMap<Address, u32>,
    until_us: BTreeMap<Address, u64>,
}

impl Crowding {
    /// `waits`: each holder of each image that was sent whole, and since when.
    pub fn on_tick(&mut self, now: Now, waits: impl Iterator<Item = (Address, u64)>) {
        let mut queued: BTreeMap<Address, usize> = BTreeMap::new();
        for (holder, _) in waits.filter(|(_, since_us)| now.mono_us >= since_us + QUEUED_US) {
            *queued.entry(holder).or_default() += 1;
        }
        queued.retain(|_, count| *count >= QUEUED_MIN);
        self.ticks =
            queued.into_keys().map(|holder| (holder, self.ticks.get(&holder).map_or(1, |ticks| ticks + 1))).collect();
        let behind = self.ticks.iter().filter(|(_, ticks)| **ticks >= TICKS_MIN);
        self.until_us.extend(behind.map(|(holder, _)| (*holder, now.mono_us + RELIEF_US)));
        self.until_us.retain(|_, until_us| now.mono_us < *until_us);
    }

    pub fn is_behind(&self, holder: Address) -> bool {
        self.until_us.contains_key(&holder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_queue_that_lasts_counts_and_not_for_ever() {
        let mut crowding = Crowding::default();
        let mut now = Now { mono_us: 1_000_000, wall_ms: 0 };
        let mut is_behind_after = |ticks, images, waited_ms: u64| {
            for _ in 0..ticks {
                now = now.after(50_000);
                crowding
                    .on_tick(now, std::iter::repeat_n((Address::default(), now.mono_us - waited_ms * 1000), images));
            }
            crowding.is_behind(Address::default())
        };
        assert!(!is_behind_after(9, 64, 900), "a hiccup");
        assert!(!is_behind_after(99, 4, 900), "a long line");
        assert!(!is_behind_after(99, 500, 50), "it keeps up");
        assert!(is_behind_after(10, 64, 300) && is_behind_after(100, 0, 0) && !is_behind_after(100, 0, 0));
    }
}
