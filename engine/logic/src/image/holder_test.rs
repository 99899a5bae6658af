//! What a core does with the chunks that it finds at a start, and how it moves them.

use std::sync::Arc;
use std::time::Duration;

use proto::bundles::StoreBundle;
use proto::ids::{
    CoreAddress, CoreId, Fingerprint, ImageId, Incarnation, LogIndex, NodeId, ObjectId, RequestId, RingEpoch, Sequence,
    SessionId,
};
use proto::peer::PeerMessage;
use proto::refusal::Refusal;
use proto::ring::{Member, Ring};
use proto::versions::Version;

use crate::group::forecast::offline_config;
use crate::image::store::layout::FILE_BLOCKS;
use crate::image::store::slot::Slot;
use crate::io::events::{
    Body, BufId, ChunkFileIndex, Claim, ClaimChange, CoreNote, CoreSpace, DiskError, DriveId, DriveScanResult, Effect,
    Extent, FileId, FilesystemSpace, Input, Now, View,
};
use crate::io::limits::{PROBE_READS, REPAIR_QUEUE_MAX, REPAIRS_MAX, SWEEP_IMAGES_MAX, TICK};
use crate::io::start::{ShardConfig, ShardOnDisk};
use crate::shard::Shard;

/// A core on a full disk. Changes of files are done at once; reads and writes wait in `effects`.
struct Core {
    shard: Shard,
    now: Now,
    effects: Vec<Effect>,
}

/// The only chunk of an image of ten bytes, whose checksum is its number.
fn slot(number: u64, file: u64, block: u32) -> Slot {
    let image = ImageId { session: SessionId(1), sequence: Sequence(number) };
    let object = ObjectId { image, fingerprint: Fingerprint { length: 10, checksum: number } };
    Slot {
        object,
        chunk: 0,
        length: 10,
        crc32: 0,
        crc64: number,
        extent: Extent { file: FileId(file), block, blocks: 1 },
        birth: file,
    }
}

fn file(slots: &[Slot]) -> ChunkFileIndex {
    ChunkFileIndex {
        file: slots[0].extent.file,
        signature: 7,
        table: slots.iter().flat_map(|slot| slot.encode(7)).collect(),
    }
}

impl Core {
    fn new(slots: &[Slot]) -> Core {
        Core::with_scrub(slots, Duration::ZERO)
    }

    fn with_scrub(slots: &[Slot], scrub_period: Duration) -> Core {
        let address = CoreAddress { node: NodeId(1), core: CoreId(1) };
        let config = ShardConfig { address, scrub_period, ..offline_config(NodeId(1), 2) };
        let files = slots.chunk_by(|one, next| one.extent.file == next.extent.file).map(file).collect();
        let start = ShardOnDisk { files, free_space: FilesystemSpace::default(), group: None };
        let shard = Shard::new(config, start, Now::default(), &mut Vec::new()).unwrap();
        let mut core = Core { shard, now: Now::default(), effects: Vec::new() };
        let ring = Ring::new(RingEpoch(1), vec![Member::new(NodeId(1))]);
        core.note(CoreNote::View(Arc::new(View { ring, enabled: Version::CURRENT, ..View::default() })));
        core
    }

    fn claim(&mut self, slots: &[Slot]) {
        let claim = |slot: &Slot| Claim {
            image: slot.object.image,
            fingerprint: slot.object.fingerprint,
            index: LogIndex(9),
            is_new_copy: false,
            priority: Default::default(),
        };
        self.note(CoreNote::Claims(slots.iter().map(claim).collect()));
        self.note(CoreNote::ClaimsComplete);
    }

    fn step(&mut self, input: Input) {
        let mut effects = Vec::new();
        self.shard.step(self.now, input, &mut effects);
        self.shard.step(self.now, Input::Turn, &mut effects);
        for effect in effects {
            match effect {
                Effect::FileOpen { file, .. } => self.step(Input::FileOpened { file }),
                Effect::FileClose { file, .. } => self.step(Input::FileClosed { file }),
                other => self.effects.push(other),
            }
        }
    }

    fn note(&mut self, note: CoreNote) {
        self.step(Input::Core { from: CoreId(0), note });
    }

    fn ticks(&mut self, count: u32) {
        for _ in 0..count {
            self.now = self.now + TICK;
            self.step(Input::Tick);
        }
    }

    /// The last effect of a kind.
    fn take<T>(&mut self, pick: impl Fn(&Effect) -> Option<T>) -> Option<T> {
        let at = self.effects.iter().rposition(|effect| pick(effect).is_some())?;
        pick(&self.effects.remove(at))
    }

    /// Another core asks for the chunk. Returns the refusal, if it gets one at once.
    fn fetch(&mut self, slot: &Slot) -> Option<Refusal> {
        let ObjectId { image, fingerprint } = slot.object;
        let message = PeerMessage::Fetch { request: RequestId(1), image, fingerprint, offset: 0 };
        self.step(Input::Peer {
            from: CoreAddress::default(),
            incarnation: Incarnation(1),
            connection: 0,
            message,
            body: None,
        });
        self.refusal()
    }

    fn refusal(&mut self) -> Option<Refusal> {
        self.take(|effect| {
            if let Effect::Send { message: PeerMessage::FetchFailed { refusal, .. }, .. } = effect {
                Some(*refusal)
            } else {
                None
            }
        })
    }

    /// The last read finds the bytes of this image. Returns its file.
    fn read(&mut self, number: u64) -> u64 {
        let read = self.take(|effect| {
            if let Effect::ChunkRead { ticket, extent, .. } = effect { Some((*ticket, extent.file)) } else { None }
        });
        let (ticket, file) = read.unwrap();
        self.step(Input::ChunkRead {
            ticket,
            result: Ok(Body {
                buf: BufId(ticket.0),
                buffer_length: 10,
                offset: 0,
                length: 10,
                crc32: 0,
                crc64: number,
                looks_sealed: false,
            }),
        });
        file.0
    }

    fn write(&mut self) {
        let ticket =
            self.take(|effect| if let Effect::ChunkWrite { ticket, .. } = effect { Some(*ticket) } else { None });
        self.step(Input::ChunkWritten { ticket: ticket.unwrap() });
    }

    /// An ingest sends images of these lengths in a buffer with `extra` further bytes. Their checksums are 0.
    fn store_bundle(&mut self, buf: u64, lengths: &[u32], extra: u32) {
        let object = |(&length, sequence): (&u32, u64)| ObjectId {
            image: ImageId { session: SessionId(buf), sequence: Sequence(sequence) },
            fingerprint: Fingerprint { length: length.into(), checksum: 0 },
        };
        let objects = lengths.iter().zip(1..).map(object).collect();
        let message = PeerMessage::StoreBundle(StoreBundle { objects, is_outbound: false, readers: 0, crc32: 0 });
        let length = lengths.iter().sum::<u32>() + extra;
        let whole =
            Body { buf: BufId(buf), buffer_length: length, offset: 0, length, crc32: 0, crc64: 0, looks_sealed: false };
        let from = CoreAddress::default();
        let input = Input::Peer { from, incarnation: Incarnation(1), connection: 0, message, body: Some(whole) };
        self.step(
            input.split_bundle(|whole, lengths| lengths.iter().map(|&length| Body { length, ..whole }).collect()),
        );
    }

    /// Chunks that take space.
    fn stored(&mut self) -> u64 {
        self.note(CoreNote::ReportRequest);
        let bytes = |effect: &Effect| {
            if let Effect::Notify { note: CoreNote::Report(report), .. } = effect {
                Some(report.store.drives[0].image_bytes)
            } else {
                None
            }
        };
        self.take(bytes).unwrap() / 10
    }
}

#[test]
fn loading_core_takes_no_claims_and_never_says_that_it_lacks_a_chunk() {
    let late = slot(1, 5, 0);
    let mut core = Core::new(&[]);
    core.step(Input::DriveScanned { drive: DriveId(0), result: DriveScanResult::Loading { last: FileId(5) } });
    core.step(Input::FreeSpaceMeasured { drive: DriveId(0), free_space: FilesystemSpace { free_bytes: 1 << 30 } });
    assert!(core.effects.iter().any(|effect| matches!(effect, Effect::FileCreate { file: FileId(6), .. })));
    core.note(CoreNote::ClaimsReadyQuery);
    let taken = |effect: &Effect| matches!(effect, Effect::Notify { note: CoreNote::ClaimsReady, .. }).then_some(());
    assert_eq!((core.fetch(&late), core.take(taken)), (Some(Refusal::NotReady), None));
    core.step(Input::FileFound(file(&[late])));
    core.step(Input::DriveScanned { drive: DriveId(0), result: DriveScanResult::All });
    assert!(core.take(taken).is_some());
    core.claim(&[late]);
    assert_eq!((core.fetch(&late), core.read(1)), (None, 5));
}

#[test]
fn another_image_that_a_lost_write_left_in_its_place_is_not_served() {
    let slots = [slot(1, 1, 0)];
    let mut core = Core::new(&slots);
    core.claim(&slots);
    core.fetch(&slots[0]);
    core.read(2);
    assert_eq!((core.refusal(), core.shard.usage().repairs), (Some(Refusal::NotHeld), 1));
}

#[test]
fn slots_of_a_drained_backlog_are_unpacked_a_few_at_a_time() {
    let slots: Vec<Slot> = (0..5000).map(|block| slot(u64::from(block) + 1, 1, block)).collect();
    let mut core = Core::new(&slots);
    core.claim(&slots[..10]);
    for _ in 0..6 {
        let unclaimed = |effect: &Effect| {
            if let Effect::Notify { note: CoreNote::Unclaimed { images }, .. } = effect {
                Some(images.clone())
            } else {
                None
            }
        };
        while let Some(images) = core.take(unclaimed) {
            assert!(images.len() <= SWEEP_IMAGES_MAX);
            core.note(CoreNote::Finished { images });
        }
        core.ticks(1);
    }
    assert_eq!(core.stored(), 10);
}

#[test]
fn claims_beyond_the_queue_of_repairs_count_and_end_like_others() {
    let lost: Vec<Slot> = (1..=REPAIR_QUEUE_MAX as u64 + 5).map(|number| slot(number, 1, 0)).collect();
    let mut core = Core::new(&[]);
    core.claim(&lost);
    for slot in [lost[0], lost[REPAIR_QUEUE_MAX + 4]] {
        core.note(CoreNote::Applied(vec![ClaimChange::Freed(slot.object.image, LogIndex(9))]));
        core.ticks(1);
    }
    assert_eq!(core.shard.usage().repairs, REPAIR_QUEUE_MAX as u64 + 3);
}

/// The only chunk of file 2 was read, to be moved into file 1. No file can be made.
fn moving() -> (Core, Slot) {
    let slots = [slot(1, 2, 0), slot(2, 1, 0), slot(3, 3, 0)];
    let mut core = Core::new(&slots);
    core.claim(&slots);
    core.ticks(20);
    (core, slots[0])
}

#[test]
fn move_on_a_full_disk_frees_the_original_after_its_copy_is_durable_and_its_reads_have_ended() {
    let (mut core, moved) = moving();
    core.fetch(&moved);
    core.effects.reverse();
    assert_eq!((core.read(1), core.stored()), (2, 3));
    core.write();
    assert_eq!(core.stored(), 4);
    assert_eq!((core.read(1), core.refusal(), core.stored()), (2, None, 3));
    assert_eq!((core.fetch(&moved), core.read(1)), (None, 1));
}

#[test]
fn move_does_not_revive_a_chunk_that_was_freed_meanwhile() {
    let (mut core, moved) = moving();
    core.read(1);
    core.note(CoreNote::Applied(vec![ClaimChange::Freed(moved.object.image, LogIndex(9))]));
    core.write();
    assert_eq!((core.fetch(&moved), core.stored()), (Some(Refusal::NotHeld), 2));
}

#[test]
fn originals_that_a_start_finds_again_are_freed_at_the_pace_of_moves() {
    let originals = (0..100).map(|block| slot(u64::from(block) + 1, 1, FILE_BLOCKS / 2 + block));
    // File 3 is the emptiest, so it takes new chunks, and file 1 is drained.
    let copies = Vec::from_iter((0..200).map(|block| slot(u64::from(block) + 1, 2, block)).chain([slot(201, 3, 0)]));
    let mut core = Core::new(&Vec::from_iter(originals.chain(copies.clone())));
    core.claim(&copies);
    for _ in 0..200 {
        core.ticks(1);
        let block_of = |effect: &Effect| {
            if let Effect::ChunkRead { extent, .. } = effect { Some(u64::from(extent.block)) } else { None }
        };
        assert!(core.effects.iter().filter_map(block_of).count() <= REPAIRS_MAX);
        if let Some(block) = core.effects.iter().rev().find_map(block_of) {
            assert_eq!(core.read(block + 1), 2);
        }
    }
    assert_eq!(core.stored(), 201);
}

#[test]
fn torn_move_does_not_replace_the_intact_original() {
    let slots = [slot(1, 1, 0), slot(1, 2, 0)];
    let mut core = Core::new(&slots);
    core.claim(&slots[..1]);
    assert_eq!((core.fetch(&slots[0]), core.stored(), core.read(0), core.refusal()), (None, 2, 2, Some(Refusal::Busy)));
    assert_eq!((core.fetch(&slots[0]), core.read(1), core.refusal(), core.stored()), (None, 1, None, 1));
}

#[test]
fn bad_older_slot_of_an_unjudged_chunk_does_not_cost_the_younger_one() {
    let slots = [slot(5, 1, 0), slot(1, 1, 1), slot(1, 2, 0)];
    let mut core = Core::new(&slots);
    let ObjectId { image, fingerprint } = slots[0].object;
    core.note(CoreNote::Claims(vec![Claim {
        image,
        fingerprint,
        index: LogIndex(8),
        is_new_copy: false,
        priority: Default::default(),
    }]));
    core.fetch(&slots[0]);
    // After a failed read, the drive's other chunks are probed.
    let ticket =
        core.take(|effect| if let Effect::ChunkRead { ticket, .. } = effect { Some(*ticket) } else { None }).unwrap();
    core.step(Input::ChunkRead { ticket, result: Err(DiskError::Unreadable) });
    core.ticks(1);
    core.effects.retain(|effect| matches!(effect, Effect::ChunkRead { extent, .. } if *extent == slots[1].extent));
    assert_eq!(core.read(0), 1);
    core.claim(&slots[2..]);
    assert_eq!((core.fetch(&slots[2]), core.read(1), core.refusal()), (None, 2, None));
}

/// Not even an operator's order gives up a chunk whose file the node may not open, since `chown` brings it back.
#[test]
fn scrub_passes_a_forbidden_file_whose_chunks_stay_even_if_they_are_given_up() {
    let slots = Vec::from_iter((0..200).map(|at| slot(at + 1, 1 + at / 100, (at % 100) as u32)));
    let mut core = Core::with_scrub(&slots, Duration::from_secs(1));
    core.claim(&slots);
    core.note(CoreNote::Applied(vec![ClaimChange::AppliedUpto(LogIndex(9))]));
    let mut reads_of_last = 0;
    for tick in 0..400 {
        core.ticks(1);
        if tick == 200 {
            core.note(CoreNote::GiveUp);
        }
        for effect in std::mem::take(&mut core.effects) {
            let Effect::ChunkRead { ticket, extent, .. } = effect else { continue };
            let body = Body {
                buf: BufId(ticket.0),
                buffer_length: 10,
                offset: 0,
                length: 10,
                crc32: 0,
                crc64: 101 + u64::from(extent.block),
                looks_sealed: false,
            };
            let result = if extent.file == FileId(1) { Err(DiskError::Forbidden) } else { Ok(body) };
            reads_of_last += usize::from(extent == slots[199].extent);
            core.step(Input::ChunkRead { ticket, result });
        }
    }
    assert!(reads_of_last > 2, "{reads_of_last} passes have ended");
    assert_eq!(core.stored(), 200);
}

#[test]
fn full_core_names_one_with_space_and_half_of_the_node_is_kept_from_links() {
    let store = |core: &mut Core, is_outbound| {
        let ObjectId { image, fingerprint } = slot(1, 1, 0).object;
        let message = PeerMessage::Store { image, fingerprint, offset: 0, crc32: 0, is_outbound, is_batched: false };
        let body = Some(Body {
            buf: BufId(1),
            buffer_length: 10,
            offset: 0,
            length: 10,
            crc32: 0,
            crc64: 1,
            looks_sealed: false,
        });
        core.step(Input::Peer {
            from: CoreAddress::default(),
            incarnation: Incarnation(1),
            connection: 0,
            message,
            body,
        });
        core.take(|effect| match effect {
            Effect::Send { message: PeerMessage::StoreRefused { refusal, other_core, .. }, .. } => {
                Some((*refusal, *other_core))
            }
            _ => None,
        })
    };
    let mut core = Core::new(&[]);
    core.claim(&[]);
    assert_eq!(store(&mut core, false), Some((Refusal::NoSpace, None)));
    let other = CoreSpace { image_bytes: 1 << 30, free_bytes: 8 << 20 };
    core.note(CoreNote::CoreSpaces([other, CoreSpace::default()].into()));
    assert_eq!(store(&mut core, false), Some((Refusal::NoSpace, Some(CoreId(0)))));
    assert_eq!(store(&mut core, true), Some((Refusal::NoSpace, None)));
    core.step(Input::FreeSpaceMeasured { drive: DriveId(0), free_space: FilesystemSpace { free_bytes: 1 << 29 } });
    assert_eq!(store(&mut core, true), Some((Refusal::NoSpace, None)), "this core is empty, but the node is not");
    assert_eq!(store(&mut core, false), None);
}

/// Found by the simulator, seed 17139122: the sample had only chunks that were written after the drive lost the others.
#[test]
fn sample_has_the_oldest_chunk_of_each_file_wherever_it_lies() {
    let chunk = |file, at: u64| Slot {
        birth: if at == 77 { 1 } else { 1 + at },
        ..slot(100 * file + at, file, 100 * at as u32)
    };
    let slots = Vec::from_iter((1..=3).flat_map(|file| (1..100).map(move |at| chunk(file, at))));
    let mut core = Core::new(&slots);
    core.claim(&slots);
    core.effects.clear();
    core.note(CoreNote::SampleRequest);
    let extent = |effect: &Effect| if let Effect::ChunkRead { extent, .. } = effect { Some(*extent) } else { None };
    let read = Vec::from_iter(core.effects.iter().filter_map(extent));
    assert!(read.len() <= PROBE_READS && (1..=3).all(|file| read.contains(&chunk(file, 77).extent)), "{read:?}");
}

/// A core with an empty chunk file.
fn with_space() -> Core {
    let mut core = Core::new(&[]);
    core.step(Input::FreeSpaceMeasured { drive: DriveId(0), free_space: FilesystemSpace { free_bytes: 1 << 30 } });
    let file = core.take(|effect| if let Effect::FileCreate { file, .. } = effect { Some(*file) } else { None });
    core.step(Input::FileCreated { file: file.unwrap(), result: Ok(7) });
    core.effects.clear();
    core
}

#[test]
fn bundle_whose_body_has_another_length_is_dropped() {
    let mut core = with_space();
    core.store_bundle(1, &[10, 20], 1);
    assert!(matches!(core.effects[..], [Effect::Release { buf: BufId(1) }]), "{:?}", core.effects);
    assert_eq!(core.stored(), 0);
}

/// Otherwise a slow drive would give credit back for more bundles than it writes, and they would pile up in memory.
#[test]
fn image_of_a_later_bundle_does_not_fill_the_gap_in_a_write() {
    let mut core = with_space();
    for buf in 1..=3 {
        core.store_bundle(buf, &[64 << 10; 15], 0);
    }
    core.store_bundle(4, &[64 << 10, 10], 0);
    core.write();
    let buffers = core.take(|effect| {
        let Effect::ChunkWrite { chunks, .. } = effect else { return None };
        Some(Vec::from_iter(chunks.iter().map(|(body, _)| body.buf)))
    });
    assert_eq!(buffers, Some(vec![BufId(3); 15]));
}

#[test]
fn one_turn_starts_as_many_writes_as_have_ended() {
    let mut core = with_space();
    for buf in 1..=5 {
        core.store_bundle(buf, &[64 << 10; 15], 0);
    }
    let take_writes = |core: &mut Core| {
        let ticket = |effect| if let Effect::ChunkWrite { ticket, .. } = effect { Some(ticket) } else { None };
        Vec::from_iter(core.effects.drain(..).filter_map(ticket))
    };
    for ticket in take_writes(&mut core) {
        core.shard.step(core.now, Input::ChunkWritten { ticket }, &mut core.effects);
    }
    core.shard.step(core.now, Input::Turn, &mut core.effects);
    assert_eq!(take_writes(&mut core).len(), 2);
}
