//! A FIFO cache of recent chunks, so that a connected receiver and the next holder are served without reading the disk.
//!
//! First in, first out: an image is wanted soon after it came, or much later. Each entry has one hold on its buffer.
//! Entries also expire: nothing tells a core when an image that it only fetched was received. A buffer that several
//! images share counts whole, until the last of them has left.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use proto::ids::ObjectId;
use proto::limits::BLOCK_BYTES;
use proto::time::Timestamp;

use crate::image::store::slot::blocks_for;
use crate::io::events::{Body, BufId};
use crate::io::limits::CACHE_TTL;

/// How long a chunk stays in the cache. A buffer that is freed early is used again while the CPU's caches have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caching {
    /// Nobody is expected to read it here.
    Never,
    /// Until it is delivered to its only receiver, at the latest.
    UntilDelivered,
    UntilEvicted,
}

#[derive(Clone, Copy, Debug)]
struct CachedChunk {
    /// Its key in `ages`.
    age: u64,
    body: Body,
    caching: Caching,
}

/// The chunks kept in memory by one core.
#[derive(Debug)]
pub struct ChunkCache {
    /// By object and offset.
    chunks: BTreeMap<(ObjectId, u64), CachedChunk>,
    /// The same entries and when they came, oldest first.
    ages: BTreeMap<u64, (ObjectId, u64, Timestamp)>,
    next_age: u64,
    /// How many entries lie in each shared buffer.
    shared: BTreeMap<BufId, u32>,
    /// Sum over the buffers of `chunks`.
    bytes: u64,
    bytes_max: u64,
}

impl ChunkCache {
    /// An empty cache that keeps at most `bytes_max` of buffers.
    pub fn new(bytes_max: u64) -> ChunkCache {
        ChunkCache {
            chunks: BTreeMap::new(),
            ages: BTreeMap::new(),
            next_age: 0,
            shared: BTreeMap::new(),
            bytes: 0,
            bytes_max,
        }
    }

    /// Keeps a chunk; takes over the caller's hold. What must be released instead goes to `released`.
    pub(crate) fn insert(
        &mut self,
        now: Timestamp,
        (object, offset): (ObjectId, u64),
        body: Body,
        caching: Caching,
        released: &mut Vec<BufId>,
    ) {
        if caching == Caching::Never {
            self.remove_one(object, offset, released);
            return released.push(body.buf);
        }
        if let Some(replaced) = self.chunks.insert((object, offset), CachedChunk { age: self.next_age, body, caching })
        {
            released.push(self.uncount(replaced));
        }
        self.ages.insert(self.next_age, (object, offset, now));
        self.next_age += 1;
        self.count(&body);
        while self.bytes > self.bytes_max && self.chunks.len() > 1 {
            let (_, &(object, offset, _)) = self.ages.first_key_value().expect("bytes are counted per entry");
            self.remove_one(object, offset, released);
        }
    }

    /// Forgets the chunks that are older than `CACHE_TTL`.
    pub fn expire(&mut self, now: Timestamp, released: &mut Vec<BufId>) {
        while let Some((_, &(object, offset, since))) = self.ages.first_key_value()
            && now >= since + CACHE_TTL
        {
            self.remove_one(object, offset, released);
        }
    }

    /// A chunk, if it is here.
    pub fn get(&self, object: ObjectId, offset: u64) -> Option<Body> {
        self.chunks.get(&(object, offset)).map(|cached| cached.body)
    }

    /// An image of one chunk was delivered. Forgets it if it was kept only for that, and returns its hold.
    pub fn on_delivered(&mut self, object: ObjectId) -> Option<BufId> {
        match self.chunks.entry((object, 0)) {
            Entry::Occupied(entry) if entry.get().caching == Caching::UntilDelivered => {
                let cached = entry.remove();
                Some(self.uncount(cached))
            }
            Entry::Occupied(_) | Entry::Vacant(_) => None,
        }
    }

    /// Bytes of buffers kept.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The capacity in bytes.
    pub fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Forgets all chunks of an image.
    pub fn remove(&mut self, object: ObjectId, released: &mut Vec<BufId>) {
        let offsets: Vec<u64> =
            self.chunks.range((object, 0)..=(object, u64::MAX)).map(|(&(_, offset), _)| offset).collect();
        for offset in offsets {
            self.remove_one(object, offset, released);
        }
    }

    fn remove_one(&mut self, object: ObjectId, offset: u64, released: &mut Vec<BufId>) {
        if let Some(cached) = self.chunks.remove(&(object, offset)) {
            released.push(self.uncount(cached));
        }
    }

    fn count(&mut self, body: &Body) {
        if body.is_shared() {
            let entries = self.shared.entry(body.buf).or_default();
            *entries += 1;
            if *entries > 1 {
                return;
            }
        }
        self.bytes += size(body);
    }

    /// Accounts for an entry that has left `chunks`, and returns its hold.
    fn uncount(&mut self, CachedChunk { age, body, .. }: CachedChunk) -> BufId {
        self.ages.remove(&age);
        if let Entry::Occupied(mut entries) = self.shared.entry(body.buf) {
            *entries.get_mut() -= 1;
            if *entries.get() > 0 {
                return body.buf;
            }
            entries.remove();
        }
        self.bytes -= size(&body);
        body.buf
    }
}

fn size(body: &Body) -> u64 {
    u64::from(blocks_for(body.buffer_length)) * BLOCK_BYTES as u64
}

#[cfg(test)]
mod tests {
    use super::{CACHE_TTL, Caching, ChunkCache};
    use crate::io::events::{Body, BufId};
    use proto::ids::{ImageId, ObjectId, Sequence, SessionId};
    use proto::time::Timestamp;

    fn object(sequence: u64) -> ObjectId {
        let image = ImageId { session: SessionId(1), sequence: Sequence(sequence) };
        ObjectId { image, ..ObjectId::default() }
    }

    fn chunk(sequence: u64) -> (ObjectId, u64) {
        (object(sequence), 0)
    }

    fn body(buf: u64) -> Body {
        let length = 4096 - 512;
        Body { buf: BufId(buf), buffer_length: length, offset: 0, length, crc32: 0, crc64: 0, looks_sealed: false }
    }

    #[test]
    fn each_hold_comes_back_once_and_the_bound_is_kept() {
        let mut cache = ChunkCache::new(3 * 4096);
        let mut released = Vec::new();
        for n in 1..=4 {
            cache.insert(Timestamp::from_micros(0), chunk(n), body(n), Caching::UntilEvicted, &mut released);
        }
        assert_eq!(released, [BufId(1)]);
        assert_eq!((cache.get(object(1), 0), cache.get(object(4), 0)), (None, Some(body(4))));
        cache.insert(Timestamp::from_micros(0), chunk(4), body(9), Caching::UntilEvicted, &mut released);
        cache.remove(object(3), &mut released);
        cache.remove(object(3), &mut released);
        assert_eq!(released, [BufId(1), BufId(4), BufId(3)]);
    }

    #[test]
    fn shared_buffer_counts_whole_until_its_last_image_is_delivered() {
        let mut cache = ChunkCache::new(1 << 20);
        let mut released = Vec::new();
        let part = |offset| Body { buffer_length: 30_000, offset, length: 10_000, ..body(7) };
        cache.insert(Timestamp::ZERO, chunk(1), part(0), Caching::UntilDelivered, &mut released);
        cache.insert(Timestamp::ZERO, chunk(2), part(10_000), Caching::UntilEvicted, &mut released);
        cache.insert(Timestamp::ZERO, chunk(3), part(20_000), Caching::Never, &mut released);
        assert_eq!((released.as_slice(), cache.get(object(3), 0)), ([BufId(7)].as_slice(), None));
        assert_eq!([1, 1, 2].map(|sequence| cache.on_delivered(object(sequence))), [Some(BufId(7)), None, None]);
        assert_eq!(cache.bytes(), 8 * 4096);
        cache.remove(object(2), &mut released);
        assert_eq!((released.len(), cache.bytes()), (2, 0));
    }

    #[test]
    fn old_chunks_leave_a_cache_that_is_not_full() {
        let mut cache = ChunkCache::new(1 << 20);
        let mut released = Vec::new();
        cache.insert(Timestamp::from_micros(10), chunk(1), body(1), Caching::UntilEvicted, &mut released);
        cache.insert(Timestamp::from_micros(20), chunk(2), body(2), Caching::UntilEvicted, &mut released);
        cache.expire(Timestamp::from_micros(9) + CACHE_TTL, &mut released);
        assert!(released.is_empty());
        cache.expire(Timestamp::from_micros(10) + CACHE_TTL, &mut released);
        assert_eq!((released.as_slice(), cache.bytes()), ([BufId(1)].as_slice(), 4096));
    }

    #[test]
    fn newest_chunk_stays_however_small_the_cache_is() {
        let mut cache = ChunkCache::new(0);
        let mut released = Vec::new();
        cache.insert(Timestamp::from_micros(0), chunk(1), body(7), Caching::UntilEvicted, &mut released);
        assert!(released.is_empty() && cache.get(object(1), 0).is_some());
        cache.insert(Timestamp::from_micros(0), chunk(2), body(8), Caching::UntilEvicted, &mut released);
        assert_eq!(released, [BufId(7)]);
    }
}
