//! An object: the bytes of one image on this core's disk, chunk by chunk.

use proto::checksum::{CRC64_EMPTY, crc64_combine};
use proto::ids::{CoreAddress, Fingerprint, LogIndex, NodeId, ObjectId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::time::Timestamp;

use crate::image::store::drives::Drives;
use crate::image::store::slot::Slot;

/// What this core has of an object.
#[derive(Debug, Default)]
pub(super) struct StoredObject {
    /// All chunks, indexed by their number.
    pub chunks: Vec<StoredChunk>,
    /// The record that names this core as holder; 0 while the image is undecided.
    pub claim: LogIndex,
    /// The object is undecided, and has been reported as complete.
    pub is_whole: bool,
    /// The object is a new replica: claimed, but the leader does not know yet that it is whole.
    pub is_new_copy: bool,
    /// Its ingest wants to hear when it is whole.
    pub is_queried: bool,
    /// The ingest reports the copy to the leader, in a batch.
    pub is_batched: bool,
    /// Until then, an operator may be sending its chunks from a former data directory.
    pub restoring_until: Timestamp,
    pub touched_at: Timestamp,
    /// The ingest that last sent a chunk or a query.
    pub ingest: Option<CoreAddress>,
    /// The node that sent the first of several chunks.
    pub first_ingest: Option<NodeId>,
    /// Blocks reserved for the missing chunks.
    pub reserved_blocks: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum StoredChunk {
    Missing,
    Writing,
    /// Found at the start, or in doubt for another reason. Only a read can show whether the bytes are intact.
    Unverified(Slot),
    /// Being read, to see whether it is right.
    Verifying(Slot),
    Durable(Slot),
}

impl StoredChunk {
    pub fn slot(&self) -> Option<Slot> {
        match self {
            StoredChunk::Missing | StoredChunk::Writing => None,
            StoredChunk::Unverified(slot) | StoredChunk::Verifying(slot) | StoredChunk::Durable(slot) => Some(*slot),
        }
    }
}

impl StoredObject {
    pub fn new(object: ObjectId, now: Timestamp) -> StoredObject {
        let count = object.fingerprint.length.div_ceil(CHUNK_BYTES_MAX as u64) as usize;
        StoredObject { chunks: vec![StoredChunk::Missing; count], touched_at: now, ..StoredObject::default() }
    }

    /// Whether a chunk is being read, to see whether it is right.
    pub fn is_verifying(&self) -> bool {
        self.chunks.iter().any(|chunk| matches!(chunk, StoredChunk::Verifying(_)))
    }

    /// Whether all chunks are durable, and may stay where they are.
    pub fn is_healthy(&self, drives: &Drives) -> bool {
        self.chunks.iter().all(|chunk| matches!(chunk, StoredChunk::Durable(slot) if drives.is_healthy(slot)))
    }

    /// The number of the chunk to repair next: unverified ones first, then unreadable and missing ones, and last those
    /// that only have to leave a retired drive.
    pub fn next_to_repair(&self, drives: &Drives) -> Option<u32> {
        let rank = |chunk: &StoredChunk| match chunk {
            _ if chunk.slot().is_some_and(|slot| drives.is_unreadable(&slot)) => Some(1),
            StoredChunk::Unverified(_) | StoredChunk::Verifying(_) => Some(0),
            StoredChunk::Missing => Some(2),
            StoredChunk::Durable(slot) => drives.is_retired(slot).then_some(3),
            StoredChunk::Writing => None,
        };
        self.chunks
            .iter()
            .zip(0..)
            .filter_map(|(chunk, number)| Some((rank(chunk)?, number)))
            .min()
            .map(|(_, number)| number)
    }

    /// Exclusive end of the prefix of `length` bytes that need not be sent again, unless this process ends.
    pub fn stored_end(&self, length: u64) -> u64 {
        let is_here = |chunk: &&StoredChunk| matches!(chunk, StoredChunk::Durable(_) | StoredChunk::Writing);
        let count = self.chunks.iter().take_while(is_here).count();
        length.min(count as u64 * CHUNK_BYTES_MAX as u64)
    }

    /// Length and checksum of all chunks, if they are durable.
    pub fn sum(&self) -> Option<Fingerprint> {
        self.chunks.iter().try_fold(Fingerprint { length: 0, checksum: CRC64_EMPTY }, |sum, chunk| match chunk {
            StoredChunk::Durable(slot) => {
                let length = u64::from(slot.length);
                let checksum = crc64_combine(sum.checksum, slot.crc64, length);
                Some(Fingerprint { length: sum.length + length, checksum })
            }
            _ => None,
        })
    }
}
