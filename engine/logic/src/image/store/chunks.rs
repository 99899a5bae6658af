//! Reads and writes chunks: queues and groups the writes, pins extents while they are read, and verifies what was read.
//!
//! ```text
//! write:  waiting -> one durable write of slot and payload
//! read:   pinned extent -> checked against its slot -> whoever asked
//! ```
//! Large chunks are written at once. Small ones that arrive while others are being written wait, and go out together: a
//! flush of the disk costs the same for one and for many. A freed extent that is being read is given back only
//! afterwards. One of a write under way cannot be freed: its owner learns of its end from `on_written`.

use std::collections::{BTreeMap, VecDeque};

use proto::ids::{CoreAddress, ObjectId, RequestId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::time::Timestamp;

use crate::image::store::cache::{Caching, ChunkCache};
use crate::image::store::drives::Drives;
use crate::image::store::layout::{chunk_length, drive_of};
use crate::image::store::slot::{Slot, blocks_for};
use crate::image::store::space::FileAction;
use crate::io::context::Context;
use crate::io::events::{Body, BufId, DiskError, DriveId, Effect, Extent, FileId, Ticket};
use crate::io::limits::{CACHE_TTL, SMALL_CHUNK_BLOCKS, SMALL_WRITE_BLOCKS, SMALL_WRITES_MAX, WAITING_CHUNKS_MAX};
use crate::io::mutant::Mutant;

/// A chunk being stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChunkId {
    pub object: ObjectId,
    pub number: u32,
}

impl ChunkId {
    pub fn from_slot(slot: &Slot) -> ChunkId {
        ChunkId { object: slot.object, number: slot.chunk }
    }

    /// The offset of the chunk's first byte in the image.
    pub fn offset(self) -> u64 {
        u64::from(self.number) * CHUNK_BYTES_MAX as u64
    }

    pub fn length(self) -> u64 {
        chunk_length(self.object.fingerprint.length, self.offset())
    }
}

/// Another core's request for a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchRequest {
    pub from: CoreAddress,
    pub request: RequestId,
    pub object: ObjectId,
    pub offset: u64,
}

/// Why a chunk is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadPurpose {
    /// For receivers that are connected here.
    Deliver { object: ObjectId, offset: u64 },
    /// For another core that lacks the bytes.
    Fetch(FetchRequest),
    /// To check that it is still what was written.
    Scrub,
    /// To check whether the bytes of a slot that was found at start reached the disk.
    Verify,
    /// To try a chunk again, or to move it to another drive.
    Repair,
    /// To drain its file.
    Move,
    /// To learn how much of a drive fails.
    Probe,
    /// To learn whether a drive can be relied on.
    Sample,
    /// To verify a chunk, so that its spares can be freed.
    Spare,
}

/// Why a chunk was not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChunkReadError {
    /// What lies in its slot is not what was written, or an operator has given it up.
    Corrupt,
    /// The drive reported an error or is late, or the file is forbidden. This says nothing about the bytes.
    Failed,
    /// The OS refused the read for now. This says nothing about the bytes.
    Refused,
}

/// The chunk store of one core.
#[derive(Debug)]
pub(crate) struct ChunkStore {
    pub drives: Drives,
    cache: ChunkCache,
    /// Chunks that wait for the next write, or for a file with space.
    waiting: VecDeque<WaitingChunk>,
    writing: BTreeMap<Ticket, Vec<(ChunkId, Slot)>>,
    /// How many writes in `writing` are of small chunks.
    small_writes: usize,
    reads: BTreeMap<Ticket, (Slot, ReadPurpose)>,
    /// The extents being read, by their first block.
    pins: BTreeMap<(FileId, u32), ExtentPin>,
    /// Until then, this core counts as having readers: one has missed the cache.
    has_readers_until: Timestamp,
}

#[derive(Clone, Copy, Debug)]
struct WaitingChunk {
    id: ChunkId,
    body: Body,
    caching: Caching,
}

#[derive(Debug, Default)]
struct ExtentPin {
    readers: u32,
    /// Set if the extent was freed while being read.
    pending_free: Option<Extent>,
}

impl ChunkStore {
    pub fn new(drives: Drives, cache_bytes: u64) -> ChunkStore {
        ChunkStore {
            drives,
            cache: ChunkCache::new(cache_bytes),
            waiting: VecDeque::new(),
            writing: BTreeMap::new(),
            small_writes: 0,
            reads: BTreeMap::new(),
            pins: BTreeMap::new(),
            has_readers_until: Timestamp::ZERO,
        }
    }

    /// Whether a chunk would be taken now.
    pub fn can_write(&self) -> bool {
        self.waiting.len() < WAITING_CHUNKS_MAX
    }

    /// Stores a chunk with the next turn, and keeps it in the cache; takes over the hold of `body`. `on_written` tells
    /// when it is durable.
    pub fn write(&mut self, id: ChunkId, body: Body) {
        self.write_with(id, body, Caching::UntilEvicted);
    }

    /// Like `write`, but caches the chunk only that long.
    pub fn write_with(&mut self, id: ChunkId, body: Body, caching: Caching) {
        assert!(self.waiting.len() < WAITING_CHUNKS_MAX, "the caller asks can_write");
        self.waiting.push_back(WaitingChunk { id, body, caching });
    }

    /// How long to cache images that so many receivers are expected to read here. Those that receive over HTTP read at
    /// any node, so a core that has had readers caches all images.
    pub fn caching_for(&self, readers: u8, now: Timestamp) -> Caching {
        match readers {
            0 if now >= self.has_readers_until => Caching::Never,
            1 => Caching::UntilDelivered,
            _ => Caching::UntilEvicted,
        }
    }

    /// An image was sent to a receiver.
    pub fn on_delivered(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        if let Some(buf) = self.cache.on_delivered(object) {
            cx.release(buf);
        }
    }

    /// Drops an object's chunks from the write queue and the cache.
    pub fn forget(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let mut released = Vec::new();
        self.waiting.retain(|WaitingChunk { id, body, .. }| {
            if id.object == object {
                released.push(body.buf);
            }
            id.object != object
        });
        release(cx, &released);
        self.uncache(cx, object);
    }

    /// Frees the memory of an image's chunks that are on disk, or being written.
    pub fn uncache(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let mut released = Vec::new();
        self.cache.remove(object, &mut released);
        release(cx, &released);
    }

    /// A write is done: these chunks are durable. There are none if the write was abandoned.
    pub fn on_written(&mut self, ticket: Ticket) -> Vec<(ChunkId, Slot)> {
        let Some(written) = self.writing.remove(&ticket) else { return Vec::new() };
        self.small_writes -= usize::from(is_small(&written[0].1));
        for (_, slot) in &written {
            self.drives.on_written(*slot);
        }
        written
    }

    /// Retires a drive, and abandons the writes that are under way on it. Returns their chunks.
    pub fn retire(&mut self, drive: DriveId) -> Vec<(Ticket, ChunkId)> {
        self.drives.retire(drive);
        let mut abandoned = Vec::new();
        for (ticket, chunks) in self.writing.extract_if(.., |_, chunks| drive_of(chunks[0].1.extent.file) == drive) {
            self.small_writes -= usize::from(is_small(&chunks[0].1));
            for (id, slot) in chunks {
                self.drives.free(slot.extent);
                abandoned.push((ticket, id));
            }
        }
        abandoned
    }

    /// Reads the next chunks of each drive that has had read errors, to learn how much of it fails.
    pub fn probe(&mut self, cx: &mut Context<'_>) {
        for slot in self.drives.take_probes() {
            self.read(cx, slot, ReadPurpose::Probe);
        }
    }

    /// The chunks that are being written.
    pub fn in_flight(&self) -> Vec<(ChunkId, Slot)> {
        self.writing.values().flatten().copied().collect()
    }

    /// The newest read or write that is under way.
    pub fn last_transfer(&self) -> Option<Ticket> {
        self.writing.keys().next_back().max(self.reads.keys().next_back()).copied()
    }

    /// Whether the transfer `last` and all before it have ended.
    pub fn has_ended(&self, last: Option<Ticket>) -> bool {
        self.writing.keys().next().into_iter().chain(self.reads.keys().next()).all(|first| Some(*first) > last)
    }

    /// Starts the waiting writes, and the file actions and overwrites that are due.
    pub fn turn(&mut self, cx: &mut Context<'_>) {
        // Waiting for another turn would leave the drive idle while this core is busy.
        while self.start_waiting(cx) && !self.waiting.is_empty() {}
        while let Some(step) = self.drives.take_action() {
            cx.out.push(match step {
                FileAction::Create(file) => Effect::FileCreate { file, reserve_bytes: self.drives.reserve_bytes() },
                FileAction::Open(file) => Effect::FileOpen {
                    file,
                    signature: self.drives.signature(file),
                    reserve_bytes: self.drives.reserve_bytes(),
                },
                FileAction::Close(file, table) => {
                    Effect::FileClose { file, signature: self.drives.signature(file), table, is_list: false }
                }
                FileAction::List(file, table) => {
                    Effect::FileClose { file, signature: self.drives.signature(file), table, is_list: true }
                }
                FileAction::Remove(file) => Effect::FileRemove { file },
            });
        }
        while let Some(mut extents) = self.drives.take_overwrite(cx.now.mono) {
            if Mutant::OverwriteNeighbour.is_planted() {
                extents[0].blocks += 1;
            }
            cx.out.push(Effect::Overwrite { extents, reserve_bytes: self.drives.reserve_bytes() });
        }
    }

    /// The chunk of `object` at `offset`, if it is in memory.
    pub fn cached(&self, object: ObjectId, offset: u64) -> Option<Body> {
        self.cache.get(object, offset)
    }

    /// Keeps a chunk in memory; takes over its hold.
    pub fn add_to_cache(&mut self, cx: &mut Context<'_>, object: ObjectId, offset: u64, body: Body) {
        if !Mutant::CacheKeepsCredit.is_planted() {
            cx.out.push(Effect::Cached { buf: body.buf });
        }
        let mut released = Vec::new();
        let id = ChunkId { object, number: (offset / CHUNK_BYTES_MAX as u64) as u32 };
        self.cache.insert(cx.now.mono, (id.object, id.offset()), body, Caching::UntilEvicted, &mut released);
        release(cx, &released);
    }

    /// Frees the memory of chunks that were cached long ago.
    pub fn expire_cached(&mut self, cx: &mut Context<'_>) {
        let mut released = Vec::new();
        self.cache.expire(cx.now.mono, &mut released);
        release(cx, &released);
    }

    /// Reads a chunk from disk.
    pub fn read(&mut self, cx: &mut Context<'_>, slot: Slot, purpose: ReadPurpose) {
        if matches!(purpose, ReadPurpose::Deliver { .. } | ReadPurpose::Fetch(_)) {
            self.has_readers_until = cx.now.mono + CACHE_TTL;
        }
        let ticket = cx.tickets.next();
        self.reads.insert(ticket, (slot, purpose));
        self.pins.entry((slot.extent.file, slot.extent.block)).or_default().readers += 1;
        cx.out.push(Effect::ChunkRead { ticket, extent: slot.extent, length: slot.length });
    }

    /// A read is done. The body comes with its hold.
    pub fn on_read(
        &mut self,
        cx: &mut Context<'_>,
        ticket: Ticket,
        result: Result<Body, DiskError>,
    ) -> (Slot, ReadPurpose, Result<Body, ChunkReadError>) {
        let (slot, purpose) = self.reads.remove(&ticket).expect("a completion of what was asked for");
        let read = self.check_read(cx, &slot, purpose, result);
        let position = (slot.extent.file, slot.extent.block);
        let pin = self.pins.get_mut(&position).expect("a read pins its extent");
        pin.readers -= 1;
        if pin.readers == 0
            && let Some(extent) = self.pins.remove(&position).expect("it was there a line above").pending_free
        {
            self.drives.free(extent);
        }
        (slot, purpose, read)
    }

    fn check_read(
        &mut self,
        cx: &mut Context<'_>,
        slot: &Slot,
        purpose: ReadPurpose,
        result: Result<Body, DiskError>,
    ) -> Result<Body, ChunkReadError> {
        let body = match result {
            Ok(body) => body,
            Err(DiskError::Refused) if Mutant::RefusedIsCorruption.is_planted() => return Err(ChunkReadError::Corrupt),
            Err(DiskError::Refused) => return Err(ChunkReadError::Refused),
            // An order to give up does not apply here: fixing the permissions loses nothing.
            Err(DiskError::Forbidden) => {
                self.drives.mark_unreadable(slot);
                return Err(ChunkReadError::Failed);
            }
            Err(DiskError::Unreadable | DiskError::NoSpace) => {
                let is_given_up = self.drives.mark_unreadable(slot) || Mutant::ErrorIsCorruption.is_planted();
                return Err(if is_given_up { ChunkReadError::Corrupt } else { ChunkReadError::Failed });
            }
        };
        self.drives.mark_readable(slot.extent);
        let is_sent_on = purpose != ReadPurpose::Verify;
        let is_right = (body.length, body.crc32, body.crc64) == (slot.length, slot.crc32, slot.crc64);
        if is_right || is_sent_on && Mutant::SkipChunkChecksum.is_planted() {
            return Ok(body);
        }
        tracing::error!(image = %slot.object.image, chunk = slot.chunk, ?slot.extent, "a chunk on disk has other bytes than were written");
        cx.release(body.buf);
        Err(ChunkReadError::Corrupt)
    }

    /// Bytes of buffers in the cache.
    pub fn cache_bytes(&self) -> u64 {
        self.cache.bytes()
    }

    /// What the cache may keep.
    pub fn cache_bytes_max(&self) -> u64 {
        self.cache.bytes_max()
    }

    /// Chunks that wait for a file with space.
    pub fn waiting(&self) -> u64 {
        self.waiting.len() as u64
    }

    /// Reads under way for other homes.
    pub fn fetches(&self) -> usize {
        self.reads.values().filter(|(_, purpose)| matches!(purpose, ReadPurpose::Fetch(_))).count()
    }

    /// Gives an extent back, after the reads of it that are under way.
    pub fn free(&mut self, extent: Extent) {
        match self.pins.get_mut(&(extent.file, extent.block)) {
            Some(pin) => {
                assert!(pin.pending_free.is_none(), "freed twice: {extent:?}");
                pin.pending_free = Some(extent);
            }
            None => self.drives.free(extent),
        }
    }

    /// Removes and returns the waiting chunks for which no file can be made now. Smaller ones may still fit. While a
    /// file is drained, only the chunks being moved fail, and not while one of their writes is about to free space.
    pub fn take_unplaceable(&mut self, cx: &mut Context<'_>, is_moved: impl Fn(ChunkId) -> bool) -> Vec<ChunkId> {
        if self.writing.values().flatten().any(|(id, _)| is_moved(*id)) {
            return Vec::new();
        }
        let Some(blocks) = self.drives.fail_pending_allocation() else { return Vec::new() };
        let is_draining = self.drives.draining().is_some();
        let (unplaceable, waiting) = std::mem::take(&mut self.waiting).into_iter().partition::<VecDeque<_>, _>(
            |WaitingChunk { id, body, .. }| blocks_for(body.length) >= blocks && (!is_draining || is_moved(*id)),
        );
        self.waiting = waiting;
        release(cx, &unplaceable.iter().map(|chunk| chunk.body.buf).collect::<Vec<_>>());
        unplaceable.into_iter().map(|chunk| chunk.id).collect()
    }

    /// Writes the large chunks, and the next small ones together. Returns whether all that it chose of those had space.
    fn start_waiting(&mut self, cx: &mut Context<'_>) -> bool {
        let mut waiting = std::mem::take(&mut self.waiting);
        let mut small = Vec::new();
        let mut blocks = 0;
        let mut is_full = false;
        waiting.retain(|&chunk| {
            let needed = blocks_for(chunk.body.length);
            if needed > SMALL_CHUNK_BLOCKS {
                return !self.start(cx, &[chunk]);
            }
            let fits =
                self.small_writes < SMALL_WRITES_MAX * self.drives.count() && blocks + needed <= SMALL_WRITE_BLOCKS;
            is_full |= !fits;
            // The first write from a buffer frees its sender's credit, so an image of a later bundle fills no gap.
            let is_next = fits && !(is_full && chunk.body.is_shared());
            if is_next {
                blocks += needed;
                small.push(chunk);
            }
            !is_next
        });
        let chosen = small.len();
        // If there is no space for all of them in a row, there may be some for fewer.
        while !small.is_empty() && !self.start(cx, &small) {
            for chunk in small.split_off(small.len() / 2).into_iter().rev() {
                waiting.push_front(chunk);
            }
        }
        self.waiting = waiting;
        chosen > 0 && small.len() == chosen
    }

    /// Writes chunks next to each other. Returns false if no open file has space.
    fn start(&mut self, cx: &mut Context<'_>, chunks: &[WaitingChunk]) -> bool {
        let blocks = chunks.iter().map(|chunk| blocks_for(chunk.body.length)).sum();
        let Some(extent) = self.drives.allocate(blocks, blocks_for(chunks[0].body.length) <= SMALL_CHUNK_BLOCKS) else {
            return false;
        };
        let mut block = extent.block;
        let slots = chunks.iter().map(|&WaitingChunk { id, body, .. }| {
            let blocks = blocks_for(body.length);
            let slot = Slot {
                object: id.object,
                chunk: id.number,
                length: body.length,
                crc32: body.crc32,
                crc64: body.crc64,
                extent: Extent { file: extent.file, block, blocks },
                birth: self.drives.next_birth(),
            };
            block += blocks;
            (id, slot)
        });
        let slots: Vec<(ChunkId, Slot)> = slots.collect();
        let ticket = cx.tickets.next();
        let parts = chunks.iter().zip(&slots).map(|(chunk, (_, slot))| (chunk.body, self.drives.encode(slot)));
        cx.out.push(Effect::ChunkWrite { ticket, extent, chunks: parts.collect() });
        self.small_writes += usize::from(is_small(&slots[0].1));
        self.writing.insert(ticket, slots);
        let mut released = Vec::new();
        for &WaitingChunk { id, body, caching } in chunks {
            self.cache.insert(cx.now.mono, (id.object, id.offset()), body, caching, &mut released);
        }
        release(cx, &released);
        true
    }
}

fn is_small(slot: &Slot) -> bool {
    slot.extent.blocks <= SMALL_CHUNK_BLOCKS
}

fn release(cx: &mut Context<'_>, buffers: &[BufId]) {
    for &buf in buffers {
        cx.release(buf);
    }
}
