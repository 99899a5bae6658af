//! Moves the chunks out of a file that its drive wants drained. That needs no record.
//!
//! ```text
//! read and checked -> written, durable -> the chunk is still where it was: it points to the copy -> the original is freed after its reads
//! ```
//! A start may find both. It keeps both until it has read one: see `spares`.

use proto::ids::LogIndex;

use super::Holder;
use super::object::Chunk;
use crate::image::store::chunks::{ChunkId, ReadPurpose, Unread};
use crate::image::store::slot::Slot;
use crate::seam::context::Context;
use crate::seam::io::Body;
use crate::seam::limits::{REPAIR_LOOKS_MAX, REPAIRS_MAX};

impl Holder {
    /// Begins the moves that are due, at the pace of repairs unless a chunk waits for the room.
    pub(super) fn move_chunks(&mut self, cx: &mut Context<'_>) {
        let next = || self.chunks.space.draining().map(|(file, blocks)| ((file, blocks.end), blocks.start));
        let Some(((file, end), mut block)) = self.moves.at.or_else(next) else {
            return;
        };
        let now_us = cx.now.mono_us;
        // The write of one that was freed meanwhile may never be reported.
        let mut under_way = std::mem::take(&mut self.moves.under_way);
        under_way.retain(|(slot, _)| self.is_movable(slot));
        self.moves.under_way = under_way;
        for _ in 0..REPAIR_LOOKS_MAX {
            let slots = self.moves.under_way.iter().map(|(slot, _)| slot).chain(&self.moves.checked);
            let count = slots.clone().count();
            let moving = slots.map(|slot| (u64::from(slot.length), now_us));
            let has_time = self.chunks.space.is_hopeless() || self.repairs.throttle.allows(now_us, moving);
            let Some(slot) = self.chunks.space.slots_in(file, block).next().filter(|slot| slot.extent.block < end)
            else {
                if count == 0 {
                    self.moves.at = None;
                    return self.chunks.space.end_draining(file);
                }
                break;
            };
            if !has_time || count >= REPAIRS_MAX {
                break;
            }
            block = slot.extent.block + 1;
            if self.is_movable(&slot) {
                self.moves.under_way.push((slot, now_us));
                self.chunks.read(cx, slot, ReadPurpose::Move);
            } else if self.spares.has(slot.object)
                && !self.moves.has(ChunkId::of(&slot))
                && let Some(Chunk::Durable(younger)) = self.chunk(ChunkId::of(&slot))
            {
                // It was moved before the start. Reading the copy frees it.
                self.moves.checked.push(younger);
                self.chunks.read(cx, younger, ReadPurpose::Move);
            }
        }
        self.moves.at = Some(((file, end), block));
    }

    /// The original was read, or a copy from before the start. What is not right was noted before.
    pub fn on_move_read(&mut self, cx: &mut Context<'_>, slot: Slot, read: Result<Body, Unread>) {
        if let Some(at) = self.moves.checked.iter().position(|checked| *checked == slot) {
            self.moves.checked.swap_remove(at);
            return read.into_iter().for_each(|body| cx.release(body.buf));
        }
        let id = ChunkId::of(&slot);
        match read {
            Ok(body) if self.moves.has(id) && self.chunks.can_write() => self.chunks.write(id, body),
            read => {
                self.moves.take(id);
                read.into_iter().for_each(|body| cx.release(body.buf));
            }
        }
    }

    /// A chunk is durable that no upload or repair waits for.
    pub(super) fn on_copy(&mut self, cx: &mut Context<'_>, copy: Slot) {
        let id = ChunkId::of(&copy);
        let moved = self.moves.take(id);
        let is_unchanged = |(slot, _): &(Slot, u64)| self.is_movable(slot) && slot.crc64 == copy.crc64;
        let moved = moved.filter(is_unchanged);
        let Some((original, begun_us)) = moved.filter(|_| !self.chunks.space.fails_reads(&copy)) else {
            return self.chunks.free(copy.extent);
        };
        self.unpack(id.object.image, cx.now);
        self.objects.get_mut(&id.object).expect("it has the original").chunks[id.number as usize] =
            Chunk::Durable(copy);
        self.chunks.free(original.extent);
        self.chunks.uncache(cx, id.object);
        self.repairs.throttle.on_done(cx.now.mono_us, (None, id.length()), cx.now.mono_us - begun_us);
    }

    fn is_movable(&self, slot: &Slot) -> bool {
        matches!(self.chunk(ChunkId::of(slot)), Some(Chunk::Durable(known)) if known == *slot)
            && self.objects.get(&slot.object).is_none_or(|known| known.claim != LogIndex(0))
            && !self.repairs.concerns(slot.object)
    }
}
