//! Compaction: moves the chunks out of a file that its drive wants drained. That needs no log record.
//!
//! ```text
//! read and verified -> copy written and durable -> the index points to the copy -> the original is freed
//! ```
//! After a crash a start may find both. It keeps both until it has read one: see `spares`.

use proto::ids::LogIndex;
use proto::time::Timestamp;

use super::HolderStage;
use super::object::StoredChunk;
use crate::image::store::chunks::{ChunkId, ChunkReadError, ReadPurpose};
use crate::image::store::slot::Slot;
use crate::io::context::Context;
use crate::io::events::{Body, FileId};
use crate::io::limits::{REPAIR_SCAN_MAX, REPAIRS_MAX};

/// The chunks that are being moved out of a file.
#[derive(Debug, Default)]
pub(super) struct ChunkMoves {
    /// The file being drained with the end of its block range, and the next block to look at.
    pub cursor: Option<((FileId, u32), u32)>,
    /// The original slots, and when each move began.
    pub in_flight: Vec<(Slot, Timestamp)>,
    /// Copies from before the start, which are being read to free their originals.
    pub verifying: Vec<Slot>,
}

impl ChunkMoves {
    /// Removes and returns the move of this chunk, if there is one.
    pub fn take(&mut self, id: ChunkId) -> Option<(Slot, Timestamp)> {
        let cursor = self.in_flight.iter().position(|(slot, _)| ChunkId::from_slot(slot) == id)?;
        Some(self.in_flight.swap_remove(cursor))
    }

    pub fn contains(&self, id: ChunkId) -> bool {
        self.in_flight.iter().any(|(slot, _)| ChunkId::from_slot(slot) == id)
    }
}

impl HolderStage {
    /// Begins the moves that are due, at the pace of repairs unless a chunk waits for the free space.
    pub(super) fn move_chunks(&mut self, cx: &mut Context<'_>) {
        let next = || self.chunks.drives.draining().map(|(file, blocks)| ((file, blocks.end), blocks.start));
        let Some(((file, end), mut block)) = self.moves.cursor.or_else(next) else {
            return;
        };
        let now = cx.now.mono;
        // The write of one that was freed meanwhile may never be reported.
        let mut in_flight = std::mem::take(&mut self.moves.in_flight);
        in_flight.retain(|(slot, _)| self.is_movable(slot));
        self.moves.in_flight = in_flight;
        for _ in 0..REPAIR_SCAN_MAX {
            let slots = self.moves.in_flight.iter().map(|(slot, _)| slot).chain(&self.moves.verifying);
            let count = slots.clone().count();
            let moving = slots.map(|slot| (u64::from(slot.length), now));
            let has_time = self.chunks.drives.is_exhausted() || self.repairs.throttle.allows(now, moving);
            let Some(slot) = self.chunks.drives.slots_in(file, block).next().filter(|slot| slot.extent.block < end)
            else {
                if count == 0 {
                    self.moves.cursor = None;
                    return self.chunks.drives.end_draining(file);
                }
                break;
            };
            if !has_time || count >= REPAIRS_MAX {
                break;
            }
            block = slot.extent.block + 1;
            if self.is_movable(&slot) {
                self.moves.in_flight.push((slot, now));
                self.chunks.read(cx, slot, ReadPurpose::Move);
            } else if self.spares.contains(slot.object)
                && !self.moves.contains(ChunkId::from_slot(&slot))
                && let Some(StoredChunk::Durable(younger)) = self.chunk(ChunkId::from_slot(&slot))
            {
                // It was moved before the start. Reading the copy frees it.
                self.moves.verifying.push(younger);
                self.chunks.read(cx, younger, ReadPurpose::Move);
            }
        }
        self.moves.cursor = Some(((file, end), block));
    }

    /// Handles the read of an original, or of a copy from before the start. `on_any_read` has already dealt with
    /// faults.
    pub fn on_move_read(&mut self, cx: &mut Context<'_>, slot: Slot, read: Result<Body, ChunkReadError>) {
        if let Some(at) = self.moves.verifying.iter().position(|checked| *checked == slot) {
            self.moves.verifying.swap_remove(at);
            if let Ok(body) = read {
                cx.release(body.buf);
            }
            return;
        }
        let id = ChunkId::from_slot(&slot);
        match read {
            Ok(body) if self.moves.contains(id) && self.chunks.can_write() => self.chunks.write(id, body),
            read => {
                self.moves.take(id);
                if let Ok(body) = read {
                    cx.release(body.buf);
                }
            }
        }
    }

    /// Handles a durable chunk that no upload or repair waits for: completes its move, or frees it.
    pub(super) fn on_copy(&mut self, cx: &mut Context<'_>, copy: Slot) {
        let id = ChunkId::from_slot(&copy);
        let moved = self.moves.take(id);
        let is_unchanged = |(slot, _): &(Slot, Timestamp)| self.is_movable(slot) && slot.crc64 == copy.crc64;
        let moved = moved.filter(is_unchanged);
        let Some((original, started_at)) = moved.filter(|_| !self.chunks.drives.fails_reads(&copy)) else {
            return self.chunks.free(copy.extent);
        };
        self.unpack(id.object.image, cx.now);
        self.objects.get_mut(&id.object).expect("it has the original").chunks[id.number as usize] =
            StoredChunk::Durable(copy);
        self.chunks.free(original.extent);
        self.chunks.uncache(cx, id.object);
        self.repairs.throttle.on_done(cx.now.mono, None, id.length(), cx.now.mono - started_at);
    }

    fn is_movable(&self, slot: &Slot) -> bool {
        matches!(self.chunk(ChunkId::from_slot(slot)), Some(StoredChunk::Durable(known)) if known == *slot)
            && self.objects.get(&slot.object).is_none_or(|known| known.claim != LogIndex(0))
            && !self.repairs.is_pending(slot.object)
    }
}
