//! Detects holders that fall behind one ingest. While a home is among them, its images are spread over all nodes by
//! their ids; for another holder, only the further copies are. Only a late holder counts: on a saturated network,
//! spreading would add bytes.

use std::time::Duration;

use proto::ids::NodeId;
use proto::ring::Member;
use proto::time::Timestamp;

use crate::io::events::Now;
use crate::io::small_map::SmallMap;

/// An image is queued when it has waited for this long after its last chunk was sent.
pub(super) const QUEUED_AFTER: Duration = Duration::from_millis(200);
/// A node is behind when this many images are queued for it across all data cores of this node.
const QUEUED_MIN: usize = 16;
/// At least this many of them must be queued at this core.
const QUEUED_HERE_MIN: usize = 2;
/// Both conditions must hold for this many ticks in a row.
const TICKS_MIN: u32 = 10;
/// How long the images of a home that is behind are spread over all nodes.
const SPREAD_TIME: Duration = Duration::from_secs(10);

/// Tracks the nodes that fall behind one ingest, so that its images spread over all nodes.
#[derive(Debug, Default)]
pub(super) struct HolderBacklogs {
    ticks: SmallMap<NodeId, u32>,
    until: SmallMap<NodeId, Timestamp>,
}

impl HolderBacklogs {
    /// `waits`: each holder that has not yet stored an image that was sent whole, and since when.
    pub fn on_tick(&mut self, now: Now, data_cores: u16, waits: impl Iterator<Item = (NodeId, Timestamp)>) {
        let mut queued: SmallMap<NodeId, usize> = SmallMap::new();
        for (holder, _) in waits.filter(|(_, since)| now.mono >= *since + QUEUED_AFTER) {
            *queued.entry(holder).or_default() += 1;
        }
        let count_min = QUEUED_MIN.div_ceil(data_cores.into()).max(QUEUED_HERE_MIN);
        queued.retain(|_, count| *count >= count_min);
        self.ticks =
            queued.into_keys().map(|holder| (holder, self.ticks.get(&holder).map_or(1, |ticks| ticks + 1))).collect();
        let behind = self.ticks.iter().filter(|(_, ticks)| **ticks >= TICKS_MIN);
        self.until.extend(behind.map(|(holder, _)| (*holder, now.mono + SPREAD_TIME)));
        self.until.retain(|_, until| now.mono < *until);
    }

    /// Whether one of the first `copies` of `successors` is behind, and two later ones are not. With fewer, spreading
    /// gains less than it costs in shorter batches.
    pub fn can_relieve<'a>(&self, mut successors: impl Iterator<Item = &'a Member>, copies: u8) -> bool {
        if self.until.is_empty() {
            return false;
        }
        let behind = successors.by_ref().take(copies.into()).filter(|holder| self.is_behind(holder.node)).count();
        behind > 0 && successors.filter(|spare| !self.is_behind(spare.node)).nth(1).is_some()
    }

    pub fn is_behind(&self, holder: NodeId) -> bool {
        self.until.contains_key(&holder)
    }
}

#[cfg(test)]
mod tests {
    use proto::time::WallTime;

    use super::*;

    #[test]
    fn queue_that_is_spread_over_the_cores_counts_as_one() {
        for (data_cores, images, expected) in [(7, 3, true), (7, 2, false), (1, 3, false), (31, 1, false)] {
            let mut backlogs = HolderBacklogs::default();
            let now = Now { mono: Timestamp::from_micros(1_000_000), wall: WallTime::from_millis(0) };
            for _ in 0..TICKS_MIN {
                backlogs.on_tick(now, data_cores, std::iter::repeat_n((NodeId(1), Timestamp::ZERO), images));
            }
            assert_eq!(backlogs.is_behind(NodeId(1)), expected, "{images} at each of {data_cores}");
        }
    }

    #[test]
    fn only_a_long_queue_that_lasts_counts_and_not_for_ever() {
        let mut backlogs = HolderBacklogs::default();
        let mut now = Now { mono: Timestamp::from_micros(1_000_000), wall: WallTime::from_millis(0) };
        let mut is_behind_after = |ticks, images, waited_ms: u64| {
            for _ in 0..ticks {
                now = now + Duration::from_millis(50);
                backlogs.on_tick(
                    now,
                    1,
                    std::iter::repeat_n((NodeId(1), now.mono - Duration::from_millis(waited_ms)), images),
                );
            }
            backlogs.is_behind(NodeId(1))
        };
        assert!(!is_behind_after(9, 64, 900), "a hiccup");
        assert!(!is_behind_after(99, 4, 900), "a long line");
        assert!(!is_behind_after(99, 500, 50), "it keeps up");
        assert!(is_behind_after(10, 64, 300) && is_behind_after(100, 0, 0) && !is_behind_after(100, 0, 0));
    }
}
