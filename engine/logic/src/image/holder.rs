//! Stage holder: keeps the bytes of images on the disk of this core.
//!
//! ```text
//! ingest --Store--> holder: chunk written, synced     the last one, and the checksum is right: --Stored--> leader
//! Receiving --all chunks durable--> Whole --Claim: a record names this core--> Claimed --Free--> gone
//! ```
//! An object is the bytes of an image, named by its id, length and checksum: other bytes under the same id are another object.
//!
//! The leader may count on a copy from the moment at which it is whole. So only the log ends it: core 0 says that a record
//! names this core (`Claim`), that the image was decided otherwise (`Finished`), or that nobody needs it any more (`Free`).
//! Only what is not whole is dropped when nobody continues it.
//!
//! | file | decides |
//! |---|---|
//! | `object` | the chunks of an image |
//! | `packed`, `packing` | images that nothing is happening to, as rows |
//! | `wholes` | one report to each ingest for all that a write has finished |
//! | `scrub`, `walk` | finds damaged bytes; in which order it reads |
//! | `sample` | tries each drive when the leader asks |
//! | `repair`, `repair_queue` | fetches them from other holders |
//! | `agenda`, `throttle` | in which order; as fast as the senders allow |
//! | `faults`, `spares` | what read errors and failed drives mean for images; older slots that may be the last copy |
//! | `overwriting` | when the free blocks are overwritten after an erasure |
//! | `settling` | when the room is known after a start |
//! | `moves`, `moving` | moves chunks to make room |
//! | `neighbours`, `yielding` | the free space of the other cores; a full holder leaves an image to another node |

mod agenda;
mod faults;
mod moves;
mod moving;
mod neighbours;
mod object;
mod overwriting;
mod packed;
mod packing;
mod repair;
mod repair_queue;
mod sample;
mod scrub;
mod settling;
mod spares;
mod throttle;
mod walk;
mod wholes;
mod yielding;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::RangeInclusive;
use std::sync::Arc;

use proto::discards::Discard;
use proto::error::Refusal;
use proto::ids::{Address, CoreId, Fingerprint, ImageId, LogIndex, NodeId, ObjectId, Sequence};
use proto::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX};
use proto::peer::{LeaderRequest, PeerMessage};
use proto::versions::Version;

use self::moves::Moves;
use self::neighbours::Neighbours;
use self::object::{Chunk, Object};
use self::overwriting::Overwriting;
use self::packed::Packed;
pub(crate) use self::repair::is_of_repair;
use self::repair_queue::Repairs;
use self::sample::Sample;
use self::scrub::Scrub;
use self::settling::Settling;
use self::spares::Spares;
use self::throttle::Throttle;
use crate::image::store::chunks::{ChunkId, Chunks, ReadPurpose, Unread};
use crate::image::store::layout::chunk_length;
use crate::image::store::slot::{Slot, blocks_for};
use crate::seam::context::Context;
use crate::seam::io::{Body, ChunkFileStart, Claim, CoreNote, CoreRoom, Now, Ticket};
use crate::seam::limits::{HOLDER_LOOK_US, RECEIVING_MAX, REPAIR_AFTER_US, UNCLAIMED_MAX};
use crate::seam::mutant::Mutant;
use crate::seam::requests::Purpose;
use crate::seam::start::ShardConfig;

/// The objects on one core's disk.
pub(crate) struct Holder {
    pub chunks: Chunks,
    packed: Packed,
    objects: BTreeMap<ObjectId, Object>, // those that are not packed
    to_pack: Vec<ObjectId>,              // perhaps, with the next turn
    sweep: Option<ImageId>,              // where it continues
    moves: Moves,
    neighbours: Neighbours,
    owes_claims_answer: bool,
    undecided: BTreeSet<ObjectId>, // the objects without a claim
    receiving: usize,              // objects that set space aside
    image_bytes: u64,              // payload of all chunks
    pub upload_idle_us: u64,
    claims_complete: bool,
    pub claims_upto: LogIndex,
    look_us: u64,         // when undecided objects are looked through next
    asked_upto: ObjectId, // the last one of `undecided` that core 0 was asked about in this round
    repairs: Repairs,
    overwriting: Overwriting,
    settling: Settling,
    spares: Spares,
    bad_before: Vec<RangeInclusive<ImageId>>, // from the bookmark: read again before they count
    pub sample: Sample,
    pub scrub: Scrub,
}

/// Only what is undecided: the rest is many.
impl fmt::Debug for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.undecided.iter().map(|object| (object, &self.objects[object]))).finish()
    }
}

impl Holder {
    /// The files that were found on disk follow, and then the claims.
    pub fn new(chunks: Chunks, config: &ShardConfig, now: Now) -> Holder {
        let throttle = Throttle::new(config.copy_bytes_per_second, chunks.space.count());
        Holder {
            chunks,
            packed: Packed::default(),
            to_pack: Vec::new(),
            sweep: None,
            moves: Moves::default(),
            neighbours: Neighbours::default(),
            owes_claims_answer: false,
            objects: BTreeMap::new(),
            undecided: BTreeSet::new(),
            receiving: 0,
            image_bytes: 0,
            upload_idle_us: config.upload_idle_us,
            claims_complete: false,
            claims_upto: LogIndex(1),
            look_us: 0,
            asked_upto: ObjectId::default(),
            repairs: Repairs::new(config.entropy[3], throttle),
            overwriting: Overwriting::default(),
            settling: Settling::default(),
            spares: Spares::default(),
            bad_before: Vec::new(),
            sample: Sample::default(),
            scrub: Scrub::new((config.scrub_pass_us, config.scrub_stretches), config.cores, now),
        }
    }

    /// A file was read, at the start or later.
    pub fn on_file_found(&mut self, found: ChunkFileStart, now: Now) {
        let slots = self.chunks.space.take_over(found);
        self.take_over(slots, now);
        self.overwriting.on_file_found(&mut self.chunks, now.mono_us);
    }

    /// Core 0 tells what all cores store.
    pub fn on_rooms(&mut self, own: CoreId, rooms: Arc<[CoreRoom]>) {
        self.neighbours = Neighbours::new(own, rooms);
        self.chunks.space.share_files(self.neighbours.need_a_file());
    }

    /// An ingest sends a chunk.
    ///
    /// `leaves` and `is_batched` are those of `PeerMessage::Store`.
    pub fn on_store(
        &mut self,
        cx: &mut Context<'_>,
        from: Address,
        (object, leaves, is_batched): (ObjectId, bool, bool),
        offset: u64,
        body: Body,
    ) {
        let number = (offset / CHUNK_BYTES_MAX as u64) as u32;
        if u64::from(body.length) != chunk_length(object.fingerprint.length, offset) {
            return cx.discard_body(Discard::Malformed, body);
        }
        self.unpack(object.image, cx.now);
        if let Err((refusal, text)) = self.begin(cx, object, leaves) {
            cx.release(body.buf);
            return self.refuse(cx, from, object, (refusal, text), leaves);
        }
        let known = self.objects.get_mut(&object).expect("begun above");
        (known.touched_us, known.ingest, known.is_batched) = (cx.now.mono_us, Some(from), is_batched);
        if known.chunks.len() > 1 {
            known.first_ingest.get_or_insert(from.node);
        }
        match known.chunks[number as usize] {
            Chunk::Missing => self.write(ChunkId { object, number }, body),
            Chunk::Found(slot) if !self.chunks.space.is_sound(&slot) => self.write(ChunkId { object, number }, body),
            Chunk::InFlight | Chunk::Doubted(_) => cx.discard_body(Discard::OutOfOrder, body),
            Chunk::Found(_) => {
                cx.release(body.buf);
                self.verify(cx, object);
            }
            Chunk::Durable(_) => {
                cx.release(body.buf);
                self.tell(cx, object);
            }
        }
    }

    /// An ingest asks how much is here.
    pub fn on_ask(&mut self, cx: &mut Context<'_>, from: Address, object: ObjectId) {
        self.unpack(object.image, cx.now);
        if let Some(known) = self.objects.get_mut(&object) {
            (known.touched_us, known.ingest, known.is_asked) = (cx.now.mono_us, Some(from), true);
            self.verify(cx, object);
            if self.objects.get(&object).is_some_and(Object::is_doubted) {
                return; // Answered when that is known.
            }
            return self.tell(cx, object);
        }
        let ObjectId { image, fingerprint } = object;
        cx.send(
            from,
            PeerMessage::StoreTold { image, fingerprint, stored_end: 0, is_whole: false, first_ingest: None },
        );
    }

    /// Chunks are durable.
    pub fn on_written(&mut self, cx: &mut Context<'_>, ticket: Ticket) {
        for (id, slot) in self.chunks.on_written(ticket) {
            self.confirm(cx, id, slot);
        }
    }

    /// Asks for what the inputs so far made due.
    pub fn turn(&mut self, cx: &mut Context<'_>) {
        self.repair_after_rest(cx);
        self.pack();
        self.move_chunks(cx);
        self.chunks.turn(cx);
        if self.repairs.is_crowded() {
            self.scrub.note_pause();
        } else if self.claims_complete && self.claims_upto > LogIndex(1) {
            self.scrub.turn(cx, &mut self.chunks, |slot| is_claimed(&self.objects, &self.packed, slot));
        }
        if Mutant::ConfirmBeforeSync.is_planted() {
            self.chunks.under_way().into_iter().for_each(|(id, slot)| self.confirm(cx, id, slot));
        }
    }

    fn confirm(&mut self, cx: &mut Context<'_>, ChunkId { object, number }: ChunkId, slot: Slot) {
        match self.chunk(ChunkId { object, number }) {
            Some(Chunk::InFlight) => {}
            Some(Chunk::Durable(known)) if known == slot => return, // Only a wrong decision confirms twice.
            // Moved; or dropped meanwhile, and perhaps begun again.
            _ => return self.on_copy(cx, slot),
        }
        self.objects.get_mut(&object).expect("it is being written").chunks[number as usize] = Chunk::Durable(slot);
        // A drive may take writes and read nothing. There a repair counts only when it was read back.
        if self.chunks.space.fails_reads(&slot) && self.repairs.bad.contains(&object) {
            self.chunks.space.note_unreadable(&slot);
            self.repairs.pause(object, cx.now.mono_us);
        }
        self.spares.free(&mut self.chunks, ChunkId { object, number });
        self.on_durable(cx, object);
    }

    /// A chunk of the object became durable, or proved to be.
    fn on_durable(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let known = self.objects.get_mut(&object).expect("the caller found it");
        if known.claim != LogIndex(0) {
            return self.on_repaired(cx, object);
        }
        let is_asked = known.is_asked;
        if let Some(sum) = known.sum() {
            if sum != object.fingerprint && !Mutant::SkipImageChecksum.is_planted() {
                let text = format!(
                    "the bytes of image {} have checksum {:016x}, announced was {:016x}",
                    object.image, sum.checksum, object.fingerprint.checksum
                );
                if let Some(ingest) = known.ingest {
                    self.refuse(cx, ingest, object, (Refusal::DifferentBytes, text), false);
                }
                return self.drop_object(cx, object);
            }
            known.is_whole = true;
            self.report(cx, object);
        }
        if is_asked || object.fingerprint.length > CHUNK_BYTES_MAX as u64 {
            self.tell_ingest(cx, object);
        }
    }

    /// Tells everybody whom it concerns how much is here.
    fn tell(&self, cx: &mut Context<'_>, object: ObjectId) {
        self.report(cx, object);
        self.tell_ingest(cx, object);
    }

    /// Lets the leader know if an object is whole. An ingest that had to ask may have lost its batch.
    fn report(&self, cx: &mut Context<'_>, object: ObjectId) {
        let known = &self.objects[&object];
        if let Some(ingest) = known.ingest.filter(|_| known.is_whole && known.is_batched) {
            wholes::tell(cx, ingest, object);
        }
        if !known.is_batched || known.is_asked {
            self.tell_leader(cx, object);
        }
    }

    fn tell_ingest(&self, cx: &mut Context<'_>, object: ObjectId) {
        let (ObjectId { image, fingerprint }, known) = (object, &self.objects[&object]);
        // What a record names is whole, or becomes so.
        let is_claimed = known.claim != LogIndex(0);
        let length = fingerprint.length;
        let stored_end = if is_claimed { length } else { known.stored_end(length) };
        if let Some(ingest) = known.ingest {
            let is_whole = is_claimed || known.is_whole;
            let first_ingest = known.first_ingest;
            cx.send(ingest, PeerMessage::StoreTold { image, fingerprint, stored_end, is_whole, first_ingest });
        }
    }

    fn tell_leader(&self, cx: &mut Context<'_>, object: ObjectId) {
        let leader = cx.view.leader;
        if !self.objects[&object].is_whole || leader == NodeId(0) {
            return;
        }
        let (ObjectId { image, fingerprint }, incarnation) = (object, cx.view.incarnation);
        cx.send(Address { node: leader, core: CoreId(0) }, PeerMessage::Stored { image, fingerprint, incarnation });
    }

    /// Another leader is known: it does not know what is whole.
    pub fn on_leader(&mut self, cx: &mut Context<'_>) {
        self.undecided.iter().for_each(|object| self.tell_leader(cx, *object));
    }

    /// A record names this core as holder of these bytes.
    pub fn on_claim(&mut self, cx: &mut Context<'_>, claim: Claim) {
        if !self.claim_packed(claim) {
            self.unpack(claim.image, cx.now);
            self.claim_object(claim, cx.now.mono_us);
        }
    }

    fn was_bad(&self, image: ImageId) -> bool {
        self.bad_before.iter().any(|range| range.contains(&image))
    }

    fn claim_object(&mut self, Claim { image, fingerprint, index, is_coming, urgency }: Claim, now_us: u64) {
        let object = ObjectId { image, fingerprint };
        let was_bad = self.was_bad(image);
        let known = self.objects.entry(object).or_insert_with(|| Object::new(object, now_us));
        if (known.claim, known.is_coming) == (index, is_coming) {
            return self.repairs.rank(object, urgency); // A walk repeats it.
        }
        self.to_pack.push(object);
        (known.claim, known.is_whole, known.is_coming) = (index, false, is_coming);
        // A new copy may count already, by a record that is not applied yet. So what was found of it is kept, and read again.
        for chunk in known.chunks.iter_mut().filter(|_| !is_coming && !was_bad) {
            if let Chunk::Found(slot) | Chunk::Doubted(slot) = *chunk {
                *chunk = Chunk::Durable(slot);
            }
        }
        let is_whole = known.is_sound(&self.chunks.space);
        if was_bad && !is_whole {
            self.repairs.bad.insert(object);
        }
        if known.promised_blocks > 0 {
            self.unpromise(object);
        }
        self.undecided.remove(&object);
        if !is_whole {
            // Right after a start, later records may free what is missing.
            self.repairs.lack(object, if is_coming { now_us } else { now_us + REPAIR_AFTER_US });
            self.repairs.rank(object, urgency);
            if is_coming && !was_bad {
                self.repairs.coming.insert(object);
            }
        } else if is_coming {
            self.repairs.note_copied(object);
        }
    }

    /// The record does not name this core any more, or nobody waits for its image.
    pub fn on_free(&mut self, cx: &mut Context<'_>, image: ImageId, index: LogIndex) {
        self.unpack(image, cx.now);
        let claimed = self.of_image(image).find(|(_, known)| known.claim == index).map(|(object, _)| object);
        if let Some(object) = claimed {
            self.drop_object(cx, object);
        }
    }

    /// The same for an image that was erased. Its bytes are overwritten at once.
    pub fn on_erased(&mut self, cx: &mut Context<'_>, image: ImageId, index: LogIndex) {
        self.unpack(image, cx.now);
        let claimed = self.of_image(image).filter(|(_, known)| known.claim == index);
        let slots: Vec<Slot> = claimed.flat_map(|(_, known)| known.chunks.iter().filter_map(Chunk::slot)).collect();
        self.on_free(cx, image, index);
        slots.iter().for_each(|slot| self.chunks.space.note_erased(slot.extent));
    }

    /// Something was erased, at the latest by this record.
    pub fn on_erasure(&mut self, index: LogIndex, now: Now) {
        self.overwriting.on_erasure(&mut self.chunks, index, now.mono_us);
    }

    /// All claims of the records applied at start were told.
    pub fn on_claims_complete(&mut self, cx: &mut Context<'_>) {
        self.claims_complete = true;
        self.sweep(cx);
    }

    /// Core 0 has more claims. They wait until the files are read, or their chunks would seem to be missing.
    pub fn on_claims_ask(&mut self, cx: &mut Context<'_>) {
        self.owes_claims_answer = self.chunks.space.is_loading();
        if !self.owes_claims_answer {
            cx.tell(CoreId(0), CoreNote::ClaimsTaken);
        }
    }

    /// The next images of which no record is known here, at most `UNCLAIMED_MAX`. After the last one it begins again.
    pub fn next_unclaimed(&mut self) -> Vec<ImageId> {
        if !self.claims_complete {
            return Vec::new();
        }
        let next = self.undecided.range((Excluded(self.asked_upto), Unbounded)).take(UNCLAIMED_MAX);
        let next: Vec<ObjectId> = next.copied().collect();
        self.asked_upto = next.last().copied().filter(|_| next.len() == UNCLAIMED_MAX).unwrap_or_default();
        let mut images: Vec<ImageId> = next.into_iter().map(|object| object.image).collect();
        images.dedup();
        images
    }

    /// These images are decided, and no record names this core for what is unclaimed here.
    pub fn on_finished(&mut self, cx: &mut Context<'_>, images: &[ImageId]) {
        for &image in images {
            let of_image = self.of_image(image).filter(|(_, known)| known.claim == LogIndex(0));
            for object in of_image.map(|(object, _)| object).collect::<Vec<_>>() {
                if self.objects[&object].ingest.is_none() {
                    self.settling.prolong(cx.now.mono_us);
                }
                self.drop_object(cx, object);
            }
        }
    }

    /// The chunk of a claimed or whole object as it lies on disk. A home may know of its record before this core does.
    pub fn slot(&self, object: ObjectId, offset: u64) -> Option<Slot> {
        let known = self.objects.get(&object);
        match self.chunk(ChunkId { object, number: (offset / CHUNK_BYTES_MAX as u64) as u32 })? {
            _ if known.is_some_and(|known| known.claim == LogIndex(0) && !known.is_whole) => None,
            Chunk::Durable(slot) => Some(slot),
            Chunk::Found(slot) | Chunk::Doubted(slot) if known.is_some_and(|known| !known.is_coming) => Some(slot),
            _ => None,
        }
    }

    /// Why a chunk cannot be sent. Others give up their copies on `NotHeld`, so that needs proof.
    pub fn why_not_sent(&self, object: ObjectId, offset: u64) -> Refusal {
        if !self.claims_complete || self.undecided.contains(&object) {
            return Refusal::NotReady;
        }
        let id = ChunkId { object, number: (offset / CHUNK_BYTES_MAX as u64) as u32 };
        if self.is_gone(id) || Mutant::ErrorIsNotHeld.is_planted() { Refusal::NotHeld } else { Refusal::Busy }
    }

    /// Whether it is certain that no drive of this core has the chunk.
    fn is_gone(&self, id: ChunkId) -> bool {
        matches!(self.chunk(id), None | Some(Chunk::Missing)) && !self.chunks.space.may_hide_chunks()
    }

    fn chunk(&self, id: ChunkId) -> Option<Chunk> {
        match self.objects.get(&id.object) {
            Some(known) => known.chunks.get(id.number as usize).copied(),
            None => self.packed_chunk(id),
        }
    }

    /// Uploads, claimed images, image bytes.
    pub fn counts(&self) -> (u64, u64, u64) {
        let claimed = self.objects.len() - self.undecided.len();
        (self.receiving as u64, claimed as u64 + self.packed.claimed(), self.image_bytes)
    }

    /// Time passes: repairs, reads again, drops what nobody continues.
    pub fn on_tick(&mut self, cx: &mut Context<'_>) {
        self.repair(cx);
        let is_up = cx.view.contact && cx.view.ring.member(cx.me.node).is_some_and(|member| member.up);
        if !is_up || !self.claims_complete {
            self.settling.prolong(cx.now.mono_us);
        }
        self.settling.on_tick(cx.now.mono_us);
        let lacks_nothing = is_up && self.claims_complete && self.sweep.is_none() && self.repairs() == 0;
        self.chunks.space.forget_absent_files(lacks_nothing, cx.now.mono_us);
        self.chunks.space.rescan(cx);
        if !self.repairs.is_crowded() {
            self.chunks.probe(cx);
        }
        if self.claims_complete {
            self.sweep(cx);
            self.chunks.space.on_tick(cx.view.enabled >= Version::BASE);
        }
        if self.claims_complete {
            let bytes =
                [self.image_bytes, self.image_bytes + self.neighbours.image_bytes, self.chunks.space.fullest_bytes()];
            self.scrub.on_tick(cx.now, self.objects.len() + self.packed.claimed() as usize, bytes);
        }
        let is_sorted_out = self.is_settled() && self.sweep.is_none() && !self.chunks.space.is_loading();
        if self.overwriting.is_due(cx.now.mono_us) {
            self.settle_spares(cx);
        }
        self.overwriting.on_tick(&mut self.chunks, is_sorted_out, cx.now.mono_us);
        self.chunks.expire_cached(cx);
        let hopeless = self.chunks.take_hopeless(cx, |id| self.moves.has(id));
        self.refuse_for_space(cx, hopeless);
        let now_us = cx.now.mono_us;
        if now_us < self.look_us || !self.claims_complete || !cx.view.contact {
            return;
        }
        self.look_us = now_us + HOLDER_LOOK_US;
        let idle_us = self.upload_idle_us;
        let is_idle = |object: &&ObjectId| now_us >= self.objects[object].touched_us + idle_us;
        let idle: Vec<ObjectId> = self.undecided.iter().filter(is_idle).copied().collect();
        for object in idle {
            let may_be_named = self.may_be_named(object);
            let known = self.objects.get_mut(&object).expect("listed above");
            if !may_be_named || Mutant::DropIdleCopy.is_planted() {
                tracing::info!(image = %object.image, "dropped an upload that nobody continued");
                self.drop_object(cx, object);
            } else if cx.requests.has_room() {
                // Asked again after as long.
                known.touched_us = now_us;
                let withdraw = LeaderRequest::Withdraw {
                    image: object.image,
                    low_water: Sequence(1),
                    fingerprint: object.fingerprint,
                    refusal: Refusal::Withdrawn,
                    text: "the sender did not continue the image".to_owned(),
                    key: None,
                };
                cx.requests.ask(cx.me, cx.now, Purpose::Abandoned(object), withdraw, cx.out);
            }
        }
    }

    fn is_settled(&self) -> bool {
        self.claims_complete && self.settling.is_over()
    }

    /// Whether the leader may have heard that an undecided object is whole, perhaps from an earlier process.
    fn may_be_named(&self, object: ObjectId) -> bool {
        let known = &self.objects[&object];
        known.is_whole
            || known.chunks.iter().any(|chunk| matches!(chunk, Chunk::Found(_) | Chunk::Doubted(_)))
            || self.spares.has(object)
            || self.chunks.space.may_hide_chunks()
    }

    /// Nobody continued an image, and its session never existed. So no record about it will follow.
    pub fn on_session_unknown(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        if self.undecided.contains(&object) {
            tracing::warn!(image = %object.image, "dropped an image of a session that no sender was ever given");
            self.drop_object(cx, object);
        }
    }

    /// A chunk that was found at start was read. What is not right was noted before.
    pub fn on_verified(&mut self, cx: &mut Context<'_>, slot: Slot, read: Result<(), Unread>) {
        let Some(known) = self.objects.get_mut(&slot.object) else { return };
        let chunk = &mut known.chunks[slot.chunk as usize];
        match (&chunk, read) {
            (Chunk::Doubted(found), Ok(())) if *found == slot => *chunk = Chunk::Durable(slot),
            (Chunk::Doubted(found), Err(_)) if *found == slot => {
                *chunk = Chunk::Found(slot);
                return; // The system refused; asked again with the next question.
            }
            (Chunk::Missing | Chunk::Found(_), _) => {}
            _ => return,
        }
        self.verify(cx, slot.object);
        if !self.objects[&slot.object].is_doubted() {
            self.on_durable(cx, slot.object);
            if self.objects.contains_key(&slot.object) {
                self.tell(cx, slot.object);
            }
        }
    }

    /// Reads the next chunk that was found at start, one at a time.
    fn verify(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let known = self.objects.get_mut(&object).expect("the caller found it");
        if known.is_doubted() {
            return;
        }
        // The sender is asked for the others again.
        let found = known
            .chunks
            .iter_mut()
            .find(|chunk| matches!(chunk, Chunk::Found(slot) if self.chunks.space.is_sound(slot)));
        if let Some(chunk) = found {
            let slot = chunk.slot().expect("it was found");
            *chunk = Chunk::Doubted(slot);
            self.chunks.read(cx, slot, ReadPurpose::Verify);
        }
    }

    /// Makes an entry for bytes that arrive, and sets space aside for all of them.
    fn begin(&mut self, cx: &mut Context<'_>, object: ObjectId, leaves: bool) -> Result<(), (Refusal, String)> {
        let is_known = self.objects.contains_key(&object);
        if !self.chunks.can_write() || (!is_known && self.receiving >= RECEIVING_MAX) {
            return Err((Refusal::Busy, "this node has too many uploads; try again".to_owned()));
        }
        if is_known {
            return Ok(());
        }
        if cx.view.ring.members().is_empty() {
            return Err((Refusal::NotReady, "the node has just started; try again".to_owned()));
        }
        let length = object.fingerprint.length;
        let blocks = blocks_of_image(length);
        if !self.chunks.space.has_room_for(blocks) {
            let room = self.chunks.space.room_bytes();
            let text = match self.neighbours.free_bytes {
                0 => format!("no space: the image has {length} bytes, node {} has room for {room}", cx.me.node),
                _ => format!(
                    "no space: the image has {length} bytes, and no core of node {} has as much room",
                    cx.me.node
                ),
            };
            return Err((Refusal::NoSpace, text));
        }
        if leaves && self.is_half_full() {
            let text = format!(
                "no space: half of node {}'s room for images is kept for receivers in this cluster",
                cx.me.node
            );
            return Err((Refusal::NoSpace, text));
        }
        self.chunks.space.expect(length);
        // Otherwise it would fail at a later chunk, and all before that would be sent again.
        if length > CHUNK_BYTES_MAX as u64 && self.chunks.space.must_join_for(length) {
            return Err(while_joining(cx.me.node));
        }
        self.chunks.space.promise(blocks);
        self.receiving += 1;
        self.undecided.insert(object);
        self.objects.insert(object, Object { promised_blocks: blocks, ..Object::new(object, cx.now.mono_us) });
        Ok(())
    }

    /// Another cluster may be away for long. What waits for it must leave room for the receivers of this one, on the whole node.
    fn is_half_full(&self) -> bool {
        let room_bytes = self.chunks.space.room_bytes().saturating_add(self.neighbours.free_bytes);
        room_bytes < self.image_bytes + self.neighbours.image_bytes
    }

    /// Tells an ingest that the bytes are not stored here, and which other core has room for them.
    fn refuse(
        &self,
        cx: &mut Context<'_>,
        to: Address,
        object: ObjectId,
        (refusal, text): (Refusal, String),
        leaves: bool,
    ) {
        let ObjectId { image, fingerprint } = object;
        let (refusal, text) = match refusal == Refusal::NoSpace && !self.is_settled() {
            true => (Refusal::NotReady, "the node does not know its free space yet; try again".to_owned()),
            false => (refusal, text),
        };
        let may_go_elsewhere = refusal == Refusal::NoSpace && !(leaves && self.is_half_full());
        let bytes = blocks_of_image(fingerprint.length) * BLOCK_BYTES as u64;
        let other_core = self.neighbours.with_room(bytes).filter(|_| may_go_elsewhere);
        cx.send(to, PeerMessage::StoreRefused { image, fingerprint, refusal, text, other_core });
    }

    fn write(&mut self, id: ChunkId, body: Body) {
        let known = self.objects.get_mut(&id.object).expect("the caller found it");
        if let Some(replaced) = std::mem::replace(&mut known.chunks[id.number as usize], Chunk::InFlight).slot() {
            self.image_bytes -= u64::from(replaced.length);
            self.spares.keep(replaced);
        }
        let blocks = u64::from(blocks_for(body.length)).min(known.promised_blocks);
        known.promised_blocks -= blocks;
        if blocks > 0 && known.promised_blocks == 0 {
            self.receiving -= 1;
        }
        self.chunks.space.unpromise(blocks);
        self.image_bytes += u64::from(body.length);
        self.chunks.write(id, body);
    }

    fn unpromise(&mut self, object: ObjectId) {
        let known = self.objects.get_mut(&object).expect("the caller found it");
        let blocks = std::mem::take(&mut known.promised_blocks);
        self.receiving -= usize::from(blocks > 0);
        self.chunks.space.unpromise(blocks);
    }

    fn drop_object(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        self.unpromise(object);
        if self.undecided.remove(&object) {
            self.overwriting.on_stray(&mut self.chunks, cx.now.mono_us);
        }
        self.spares.free_all(&mut self.chunks, object);
        self.abandon_repair(cx, object);
        let known = self.objects.remove(&object).expect("the caller found it");
        for (number, chunk) in known.chunks.iter().enumerate() {
            if let Some(slot) = chunk.slot() {
                self.chunks.free(slot.extent);
            }
            if !matches!(chunk, Chunk::Missing) {
                self.image_bytes -= chunk_length(object.fingerprint.length, number as u64 * CHUNK_BYTES_MAX as u64);
            }
        }
        self.chunks.forget(cx, object);
    }

    /// These chunks have no place on this node's disk.
    fn refuse_for_space(&mut self, cx: &mut Context<'_>, chunks: Vec<ChunkId>) {
        for id in chunks {
            let object = id.object;
            self.moves.take(id);
            if !matches!(self.chunk(id), Some(Chunk::InFlight)) {
                continue;
            }
            self.vacate(id);
            // Repairs and new copies try again, too.
            self.chunks.space.expect(object.fingerprint.length);
            if self.undecided.contains(&object) {
                let text = format!("no space: node {} has no room for another chunk file", cx.me.node);
                let may_join = self.chunks.space.may_join();
                let refusal = if may_join { while_joining(cx.me.node) } else { (Refusal::NoSpace, text) };
                if let Some(ingest) = self.objects[&object].ingest {
                    self.refuse(cx, ingest, object, refusal, false);
                }
                if !self.may_be_named(object) {
                    self.drop_object(cx, object);
                }
            } else if !self.objects[&object].is_coming {
                self.repairs.unplaced.insert(object);
                self.repairs.pause(object, cx.now.mono_us);
            }
        }
    }

    /// The chunk is not where it was thought to be. A spare takes its place, if there is one.
    fn vacate(&mut self, id: ChunkId) {
        let known = self.objects.get_mut(&id.object).expect("the caller found it");
        let spare = self.spares.take(id);
        known.chunks[id.number as usize] = spare.map_or(Chunk::Missing, Chunk::Found);
        known.is_whole = false;
        if spare.is_none() {
            self.image_bytes -= id.length();
        }
    }

    fn of_image(&self, image: ImageId) -> impl Iterator<Item = (ObjectId, &Object)> {
        let first = ObjectId { image, fingerprint: Fingerprint::default() };
        self.objects.range(first..).take_while(move |(object, _)| object.image == image).map(|(id, known)| (*id, known))
    }
}

/// Whether a record counts on the chunk in this very slot.
fn is_claimed(objects: &BTreeMap<ObjectId, Object>, packed: &Packed, slot: &Slot) -> bool {
    let Some(known) = objects.get(&slot.object) else { return packed.is_claimed(slot) };
    known.claim != LogIndex(0) && matches!(known.chunks[slot.chunk as usize], Chunk::Durable(own) if own == *slot)
}

/// The refusal of an image for which there is room, but not yet in a row.
fn while_joining(node: NodeId) -> (Refusal, String) {
    let refusal = if Mutant::NoSpaceWhileJoining.is_planted() { Refusal::NoSpace } else { Refusal::Busy };
    (refusal, format!("node {node} is defragmenting its store to make room for this image; try again"))
}

fn blocks_of_image(length: u64) -> u64 {
    let whole = length / CHUNK_BYTES_MAX as u64;
    let rest = (length % CHUNK_BYTES_MAX as u64) as u32;
    let tail = if rest > 0 { u64::from(blocks_for(rest)) } else { 0 };
    whole * u64::from(blocks_for(CHUNK_BYTES_MAX as u32)) + tail
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "holder_test.rs"]
mod tests;
