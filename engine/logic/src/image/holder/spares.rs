//! Duplicate copies of a chunk on one core. They are kept until the current copy is verified, because one of them may
//! be the last intact copy.
//!
//! A chunk has one while it is written anew, and after a start that finds it twice: the younger write may be torn.

use std::collections::BTreeMap;

use proto::ids::ObjectId;

use super::object::{StoredChunk, StoredObject};
use crate::image::store::chunks::{ChunkId, ChunkStore};
use crate::image::store::slot::Slot;
use crate::io::mutant::Mutant;

/// Older or newer copies of a chunk, kept until the current one is verified. A chunk that is `Missing` has none.
#[derive(Debug, Default)]
pub(super) struct Spares {
    slots: BTreeMap<ObjectId, Vec<Slot>>,
}

impl Spares {
    /// Gives a slot that was found on disk its place; the youngest must come first. Returns the bytes that the object
    /// gains.
    pub fn place(&mut self, chunks: &mut ChunkStore, object: &mut StoredObject, slot: Slot) -> u64 {
        let is_same = |chunk: &StoredChunk| chunk.slot().is_none_or(|other| other.crc64 == slot.crc64);
        match object.chunks.get_mut(slot.chunk as usize) {
            Some(chunk @ StoredChunk::Missing) => {
                *chunk = StoredChunk::Unverified(slot);
                return u64::from(slot.length);
            }
            Some(chunk) if is_same(chunk) && !Mutant::FreeOlderSlot.is_planted() => self.keep(slot),
            _ => chunks.free(slot.extent),
        }
        0
    }

    pub fn keep(&mut self, slot: Slot) {
        self.slots.entry(slot.object).or_default().push(slot);
    }

    pub fn contains(&self, object: ObjectId) -> bool {
        self.slots.contains_key(&object)
    }

    /// The chunks that have spares.
    pub fn chunks(&self) -> impl Iterator<Item = ChunkId> {
        self.slots.values().flatten().map(ChunkId::from_slot)
    }

    /// Takes out the first spare of a chunk.
    pub fn take(&mut self, id: ChunkId) -> Option<Slot> {
        let slots = self.slots.get_mut(&id.object)?;
        let slot = slots.remove(slots.iter().position(|slot| slot.chunk == id.number)?);
        if slots.is_empty() {
            self.slots.remove(&id.object);
        }
        Some(slot)
    }

    /// Frees the spares of a chunk whose current copy has proved intact.
    pub fn free(&mut self, chunks: &mut ChunkStore, id: ChunkId) {
        while let Some(slot) = self.take(id) {
            chunks.free(slot.extent);
        }
    }

    pub fn free_all(&mut self, chunks: &mut ChunkStore, object: ObjectId) {
        for slot in self.slots.remove(&object).into_iter().flatten() {
            chunks.free(slot.extent);
        }
    }
}
