//! A FIFO cache of thumbnails, and of the reasons why images have none.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};

use proto::ids::ImageId;

use super::decoder::Decoded;

/// What an entry costs beside its bytes.
const ENTRY_BYTES: usize = 256;

/// An image, its checksum, and the pixels of the longer side.
pub type ThumbnailKey = (ImageId, u64, u32);

/// A bounded FIFO cache of thumbnails, and of failures to make one.
pub struct ThumbnailCache {
    bytes_max: usize,
    kept: Mutex<CacheEntries>,
}

#[derive(Default)]
struct CacheEntries {
    entries: BTreeMap<ThumbnailKey, Decoded>,
    /// The same keys with their bytes, oldest first.
    order: VecDeque<(ThumbnailKey, usize)>,
    /// Sum over `order`.
    bytes: usize,
}

impl ThumbnailCache {
    pub fn new(bytes_max: usize) -> ThumbnailCache {
        ThumbnailCache { bytes_max, kept: Mutex::default() }
    }

    pub fn get(&self, key: &ThumbnailKey) -> Option<Decoded> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner).entries.get(key).cloned()
    }

    pub fn put(&self, key: ThumbnailKey, decoded: Decoded) {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        if kept.entries.contains_key(&key) {
            return;
        }
        let bytes = ENTRY_BYTES + decoded.as_ref().map_or_else(String::len, |jpeg| jpeg.len());
        kept.entries.insert(key, decoded);
        kept.order.push_back((key, bytes));
        kept.bytes += bytes;
        while kept.bytes > self.bytes_max {
            let (oldest, bytes) = kept.order.pop_front().expect("bytes are counted per entry");
            kept.entries.remove(&oldest);
            kept.bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_entries_are_evicted() {
        let cache = ThumbnailCache::new(2 * (ENTRY_BYTES + 100));
        let key = |side| (ImageId::default(), 0, side);
        for side in [1, 2, 2, 3] {
            cache.put(key(side), Ok(vec![0; 100].into()));
        }
        assert_eq!([1, 2, 3].map(|side| cache.get(&key(side)).is_some()), [false, true, true]);
    }
}
