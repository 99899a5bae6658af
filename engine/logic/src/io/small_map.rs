//! An ordered map for keys of which a cluster has few, such as nodes and cores.
//!
//! The compiler makes about 45 kB of unoptimised code for each pair of key and value that a `BTreeMap` has, and a
//! fraction of that for this map. Inserting and removing move the later entries, so a map that grows with images,
//! inboxes or connections must be a `BTreeMap`.

use std::ops::Index;
use std::{fmt, mem, vec};

/// A map in a sorted `Vec`. Its methods behave like those of `BTreeMap`, and iterate in the same order.
#[derive(Clone, PartialEq, Eq)]
pub struct SmallMap<K, V> {
    /// Keys ascend strictly.
    entries: Vec<(K, V)>,
}

/// The place of a key, whether or not it has a value.
pub(crate) struct Entry<'a, K, V> {
    entries: &'a mut Vec<(K, V)>,
    key: K,
    position: Result<usize, usize>,
}

impl<K: Ord, V> SmallMap<K, V> {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.position(key).is_ok()
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        let at = self.position(key).ok()?;
        Some(&self.entries[at].1)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let at = self.position(key).ok()?;
        Some(&mut self.entries[at].1)
    }

    pub(crate) fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        let position = self.position(&key);
        Entry { entries: &mut self.entries, key, position }
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.position(&key) {
            Ok(at) => Some(mem::replace(&mut self.entries[at].1, value)),
            Err(at) => {
                self.entries.insert(at, (key, value));
                None
            }
        }
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let at = self.position(key).ok()?;
        Some(self.entries.remove(at).1)
    }

    pub(crate) fn retain(&mut self, mut stays: impl FnMut(&K, &mut V) -> bool) {
        self.entries.retain_mut(|(key, value)| stays(key, value));
    }

    pub(crate) fn clear(&mut self) {
        self.entries.clear();
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> + Clone {
        self.entries.iter().map(|(key, value)| (key, value))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.entries.iter_mut().map(|(key, value)| (&*key, value))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        self.entries.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.entries.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.entries.iter_mut().map(|(_, value)| value)
    }

    pub(crate) fn into_keys(self) -> impl Iterator<Item = K> {
        self.entries.into_iter().map(|(key, _)| key)
    }

    pub(crate) fn into_values(self) -> impl Iterator<Item = V> {
        self.entries.into_iter().map(|(_, value)| value)
    }

    fn position(&self, key: &K) -> Result<usize, usize> {
        self.entries.binary_search_by(|(other, _)| other.cmp(key))
    }
}

impl<'a, K, V> Entry<'a, K, V> {
    pub(crate) fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        let (Ok(at) | Err(at)) = self.position;
        if self.position.is_err() {
            self.entries.insert(at, (self.key, value()));
        }
        &mut self.entries[at].1
    }

    pub(crate) fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    pub(crate) fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        Self { entries: Vec::new() }
    }
}

impl<K: Ord, V> Index<&K> for SmallMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        self.get(key).expect("the caller knows that the map has the key")
    }
}

impl<K: Ord, V> Extend<(K, V)> for SmallMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SmallMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        map.extend(entries);
        map
    }
}

impl<K, V> IntoIterator for SmallMap<K, V> {
    type Item = (K, V);
    type IntoIter = vec::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.into_iter()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SmallMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.entries.iter().map(|(key, value)| (key, value))).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proto::checksum::crc64;

    use super::*;

    #[test]
    fn small_map_behaves_like_a_btree_map() {
        let mut small = SmallMap::new();
        let mut model = BTreeMap::new();
        for step in 0..5000u64 {
            let noise = crc64(&step.to_le_bytes()).wrapping_mul(0x2545_f491_4f6c_dd1d) >> 8;
            let key = noise / 100 % 40;
            match noise % 100 {
                0..30 => assert_eq!(small.insert(key, step), model.insert(key, step)),
                30..55 => assert_eq!(small.remove(&key), model.remove(&key)),
                55..70 => assert_eq!(small.entry(key).or_insert(step), model.entry(key).or_insert(step)),
                70..85 => assert_eq!(small.entry(key).or_default(), model.entry(key).or_default()),
                85..97 => assert_eq!(small.get_mut(&key), model.get_mut(&key)),
                97..99 => {
                    small.retain(|other, value| (other + *value) % 3 != 0);
                    model.retain(|other, value| (other + *value) % 3 != 0);
                }
                _ => {
                    let unordered = Vec::from_iter(model.iter().map(|(other, value)| (other * 7 % 30, *value)));
                    small = unordered.iter().copied().collect();
                    model = unordered.into_iter().collect();
                }
            }
            assert_eq!(small.get(&key), model.get(&key));
            assert_eq!(small.contains_key(&key), model.contains_key(&key));
            assert_eq!(small.len(), model.len());
            assert!(small.iter().eq(&model));
        }
        assert_eq!(format!("{small:?}"), format!("{model:?}"));
        assert!(small.into_iter().eq(model));
    }
}
