//! A map that hands out its items as they were when it was frozen, while records go on changing it.
//!
//! Freezing copies nothing. Before an item changes that was not handed out yet, the map keeps a copy (copy on write).

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Deref;

use proto::snapshot::PIECE_ITEMS_MAX;

use crate::io::mutant::Mutant;

/// A copy-on-write map that reads like a `BTreeMap`. `take_frozen` never returns the default key.
#[derive(Clone)]
pub(crate) struct CowMap<K, V> {
    live: BTreeMap<K, V>,
    frozen: Option<FrozenItems<K, V>>,
}

#[derive(Clone)]
struct FrozenItems<K, V> {
    after: K,                     // the items up to here were handed out
    kept: BTreeMap<K, Option<V>>, // `None` stands for one that did not exist
}

impl<K: Ord + Copy + Default, V: Clone> CowMap<K, V> {
    pub fn insert(&mut self, key: K, item: V) -> Option<V> {
        self.keep(key);
        self.live.insert(key, item)
    }

    pub fn remove(&mut self, key: K) -> Option<V> {
        self.keep(key);
        self.live.remove(&key)
    }

    pub fn get_mut(&mut self, key: K) -> Option<&mut V> {
        self.keep(key);
        self.live.get_mut(&key)
    }

    pub fn freeze(&mut self) {
        self.frozen = Some(FrozenItems { after: K::default(), kept: BTreeMap::new() });
    }

    pub fn thaw(&mut self) {
        self.frozen = None;
    }

    /// The frozen items for the next piece, perhaps none. After the last ones it thaws, and returns `None`.
    pub fn take_frozen(&mut self) -> Option<Vec<(K, V)>> {
        let FrozenItems { after, mut kept } = self.frozen.take()?;
        let following = (Excluded(after), Unbounded);
        let live = self.live.range(following).take(PIECE_ITEMS_MAX).map(|(&key, item)| (key, Some(item)));
        let copies = kept.range(following).take(PIECE_ITEMS_MAX).map(|(&key, item)| (key, item.as_ref()));
        let merged: BTreeMap<K, Option<&V>> = live.chain(copies).collect();
        let last = *merged.keys().take(PIECE_ITEMS_MAX).next_back()?;
        let items = merged.range(..=last).filter_map(|(&key, item)| Some((key, item.cloned()?))).collect();
        let mut kept = kept.split_off(&last);
        kept.remove(&last);
        self.frozen = Some(FrozenItems { after: last, kept });
        Some(items)
    }

    fn keep(&mut self, key: K) {
        if let Some(FrozenItems { after, kept }) = &mut self.frozen
            && *after < key
            && !Mutant::SnapshotTorn.is_planted()
        {
            kept.entry(key).or_insert_with(|| self.live.get(&key).cloned());
        }
    }
}

impl<K, V> Default for CowMap<K, V> {
    fn default() -> CowMap<K, V> {
        CowMap { live: BTreeMap::new(), frozen: None }
    }
}

impl<K, V> Deref for CowMap<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &BTreeMap<K, V> {
        &self.live
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for CowMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.live.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_handed_out_as_they_were_whatever_changes_between_the_pieces() {
        let last = 6 * PIECE_ITEMS_MAX;
        let before: Vec<(usize, usize)> = (2..=last).step_by(2).map(|key| (key, 0)).collect();
        let mut map = CowMap::default();
        for &(key, item) in &before {
            map.insert(key, item);
        }
        map.freeze();
        let mut found = Vec::new();
        for round in 1.. {
            for key in (round..last).step_by(5) {
                map.insert(key, round);
                map.remove(key + 1);
                if let Some(item) = map.get_mut(key + 2) {
                    *item += 1;
                }
            }
            let Some(items) = map.take_frozen() else { break };
            assert!(items.len() <= PIECE_ITEMS_MAX);
            found.extend(items);
        }
        assert_eq!(found, before);
        assert!(map.frozen.is_none());
    }
}
