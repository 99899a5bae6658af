//! A FIFO cache of recent chunks, so that a connected receiver and the next holder are served without reading the disk.
//!
//! First in, first out: an image is wanted soon after it came, or much later. Each entry has one hold on its buffer.
//! Entries also expire: nothing tells a core when an image that it only fetched was received.

use std::collections::BTreeMap;

use proto::ids::ObjectId;
use proto::limits::BLOCK_BYTES;
use proto::time::Timestamp;

use crate::image::store::slot::blocks_for;
use crate::io::events::{Body, BufId};
use crate::io::limits::CACHE_TTL;

/// The chunks kept in memory by one core.
#[derive(Debug)]
pub struct ChunkCache {
    /// By object and offset, each with its key in `ages`.
    chunks: BTreeMap<(ObjectId, u64), (u64, Body)>,
    /// The same entries and when they came, oldest first.
    ages: BTreeMap<u64, (ObjectId, u64, Timestamp)>,
    next_age: u64,
    /// Sum over `chunks`.
    bytes: u64,
    bytes_max: u64,
}

impl ChunkCache {
    /// An empty cache that keeps at most `bytes_max` of buffers.
    pub fn new(bytes_max: u64) -> ChunkCache {
        ChunkCache { chunks: BTreeMap::new(), ages: BTreeMap::new(), next_age: 0, bytes: 0, bytes_max }
    }

    /// Keeps a chunk; takes over the caller's hold. What must be released instead goes to `released`.
    pub fn insert(&mut self, now: Timestamp, object: ObjectId, offset: u64, body: Body, released: &mut Vec<BufId>) {
        self.remove_one(object, offset, released);
        self.chunks.insert((object, offset), (self.next_age, body));
        self.ages.insert(self.next_age, (object, offset, now));
        self.next_age += 1;
        self.bytes += size(&body);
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
        self.chunks.get(&(object, offset)).map(|&(_, body)| body)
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
        if let Some((age, body)) = self.chunks.remove(&(object, offset)) {
            self.ages.remove(&age);
            self.bytes -= size(&body);
            released.push(body.buf);
        }
    }
}

fn size(body: &Body) -> u64 {
    u64::from(blocks_for(body.length)) * BLOCK_BYTES as u64
}

#[cfg(test)]
mod tests {
    use super::{CACHE_TTL, ChunkCache};
    use crate::io::events::{Body, BufId};
    use proto::ids::{ImageId, ObjectId, Sequence, SessionId};
    use proto::time::Timestamp;

    fn object(sequence: u64) -> ObjectId {
        let image = ImageId { session: SessionId(1), sequence: Sequence(sequence) };
        ObjectId { image, ..ObjectId::default() }
    }

    fn body(buf: u64) -> Body {
        Body { buf: BufId(buf), length: 4096 - 512, crc32: 0, crc64: 0, looks_sealed: false }
    }

    #[test]
    fn each_hold_comes_back_once_and_the_bound_is_kept() {
        let mut cache = ChunkCache::new(3 * 4096);
        let mut released = Vec::new();
        for n in 1..=4 {
            cache.insert(Timestamp::from_micros(0), object(n), 0, body(n), &mut released);
        }
        assert_eq!(released, [BufId(1)]);
        assert_eq!((cache.get(object(1), 0), cache.get(object(4), 0)), (None, Some(body(4))));
        cache.insert(Timestamp::from_micros(0), object(4), 0, body(9), &mut released);
        cache.remove(object(3), &mut released);
        cache.remove(object(3), &mut released);
        assert_eq!(released, [BufId(1), BufId(4), BufId(3)]);
    }

    #[test]
    fn old_chunks_leave_a_cache_that_is_not_full() {
        let mut cache = ChunkCache::new(1 << 20);
        let mut released = Vec::new();
        cache.insert(Timestamp::from_micros(10), object(1), 0, body(1), &mut released);
        cache.insert(Timestamp::from_micros(20), object(2), 0, body(2), &mut released);
        cache.expire(Timestamp::from_micros(9) + CACHE_TTL, &mut released);
        assert!(released.is_empty());
        cache.expire(Timestamp::from_micros(10) + CACHE_TTL, &mut released);
        assert_eq!((released.as_slice(), cache.bytes()), ([BufId(1)].as_slice(), 4096));
    }

    #[test]
    fn newest_chunk_stays_however_small_the_cache_is() {
        let mut cache = ChunkCache::new(0);
        let mut released = Vec::new();
        cache.insert(Timestamp::from_micros(0), object(1), 0, body(7), &mut released);
        assert!(released.is_empty() && cache.get(object(1), 0).is_some());
        cache.insert(Timestamp::from_micros(0), object(2), 0, body(8), &mut released);
        assert_eq!(released, [BufId(7)]);
    }
}
