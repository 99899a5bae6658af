#![allow(clippy::unwrap_used)]

use std::fs;
use std::time::UNIX_EPOCH;

use proto::ids::{Fingerprint, ImageId, NodeId, ObjectId, Sequence, SessionId};
use proto::limits::{CHUNK_BYTES_MAX, CHUNK_HEADER_BYTES};

use super::*;
use crate::buffers::blocks_for;
use crate::direct_io::join_all;
use crate::test_dir::test_dir;

const CORE: CoreId = CoreId(1);
const FILE: FileId = FileId(7);
const SIGNATURE: u64 = 0x5a5a;

fn open(path: &Path) -> DataDir {
    DataDir::open(path, NodeId(3), 2, true).unwrap()
}

async fn start(dir: &DataDir) -> (ChunkFiles, BufferPool) {
    let pool = BufferPool::new(16 << 20);
    (ChunkFiles::new(dir, CORE, pool.clone()), pool)
}

fn whole(chunk: &ChunkBuffer) -> Vec<u8> {
    [&chunk.header()[..], chunk.after_header()].concat()
}

fn pattern(bytes: &mut [u8], seed: usize) {
    for (at, byte) in bytes.iter_mut().enumerate() {
        *byte = ((at * 31 + seed) % 251) as u8;
    }
}

/// The slot of a chunk with that payload, in `FILE`.
fn slot(block: u32, payload: usize, birth: u64) -> Slot {
    let length = payload as u32;
    let image = ImageId { session: SessionId(1), sequence: Sequence(birth) };
    let object = ObjectId { image, fingerprint: Fingerprint { length: length.into(), checksum: 5 } };
    let extent = Extent { file: FILE, block, blocks: blocks_for(payload) };
    Slot { object, chunk: 0, length, crc32: 1, crc64: 2, extent, birth }
}

#[test]
fn run_is_read_like_its_chunks_and_a_bad_place_costs_only_its_own() {
    let temp = test_dir();
    let dir = open(temp.path());
    executor::run("chunks", async {
        let (files, pool) = start(&dir).await;
        files.create(FILE, SIGNATURE).await.unwrap().unwrap();
        let (mut extents, mut expected, mut block) = (Vec::new(), Vec::new(), 5);
        for payload in [1, 65_536, 5000] {
            let (mut buffer, slot) = (pool.take(payload).await, slot(block, payload, 1));
            pattern(&mut buffer.bytes_mut()[CHUNK_HEADER_BYTES..][..payload], payload);
            files.write(slot.extent, vec![(ChunkBytes::Whole(Rc::new(buffer)), slot.encode(SIGNATURE))]).await.unwrap();
            expected.push(Ok(whole(&files.read(slot.extent).await.unwrap())));
            extents.push(slot.extent);
            block += slot.extent.blocks;
        }
        let read = async || -> Vec<Result<Vec<u8>, DiskError>> {
            files.read_run(&extents).await.into_iter().map(|read| Ok(whole(&read?))).collect()
        };
        assert!(read().await == expected);
        File::options().write(true).open(files.path(FILE)).unwrap().set_len(offset_of(extents[2])).unwrap();
        expected[2] = Err(DiskError::Unreadable);
        assert!(read().await == expected);
        assert_eq!(pool.used_bytes(), 0);
        files.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn chunks_of_every_size_come_back_as_they_were_written() {
    let temp = test_dir();
    let dir = open(temp.path());
    executor::run("chunks", async {
        let (files, pool) = start(&dir).await;
        files.create(FILE, SIGNATURE).await.unwrap().unwrap();
        let mut block = 0;
        for payload in [1, 511, 3584, 3585, 65_536, CHUNK_BYTES_MAX] {
            let mut buffer = pool.take(payload).await;
            pattern(&mut buffer.bytes_mut()[CHUNK_HEADER_BYTES..CHUNK_HEADER_BYTES + payload], payload);
            let expected = buffer.after_header().to_vec();
            let slot = slot(block, payload, 1);
            files.write(slot.extent, vec![(ChunkBytes::Whole(Rc::new(buffer)), slot.encode(SIGNATURE))]).await.unwrap();
            let read = files.read(slot.extent).await.unwrap();
            assert!(read.after_header() == expected, "payload of {payload}");
            assert_eq!(read.header()[..SLOT_BYTES], slot.encode(SIGNATURE));
            block += slot.extent.blocks;
        }
        assert_eq!(pool.used_bytes(), 0);
    })
    .unwrap();
}

#[test]
fn reading_a_chunk_leaves_the_access_time_of_its_file() {
    let temp = test_dir();
    let dir = open(temp.path());
    executor::run("chunks", async {
        let (writer, pool) = start(&dir).await;
        writer.create(FILE, SIGNATURE).await.unwrap().unwrap();
        let [slot, ..] = write_three(&writer, &pool).await;
        let file = File::open(writer.path(FILE)).unwrap();
        file.set_times(fs::FileTimes::new().set_accessed(UNIX_EPOCH)).unwrap();
        let (reader, _) = start(&dir).await;
        for files in [writer, reader] {
            files.read(slot.extent).await.unwrap();
            assert_eq!(file.metadata().unwrap().accessed().unwrap(), UNIX_EPOCH);
            files.close().await.unwrap();
        }
    })
    .unwrap();
}

/// Writes two small chunks together and a larger one alone.
async fn write_three(files: &ChunkFiles, pool: &BufferPool) -> [Slot; 3] {
    let slots = [slot(4, 10, 1), slot(5, 5000, 2), slot(100, 70_000, 3)];
    let parts = |slots: &[Slot]| -> Vec<_> {
        let part = |slot: &Slot| {
            (ChunkBytes::Whole(Rc::new(pool.try_take(slot.length as usize).unwrap())), slot.encode(SIGNATURE))
        };
        slots.iter().map(part).collect()
    };
    files.write(Extent { file: FILE, block: 4, blocks: 3 }, parts(&slots[..2])).await.unwrap();
    files.write(slots[2].extent, parts(&slots[2..])).await.unwrap();
    slots
}

fn load(dir: &DataDir) -> Vec<FoundChunkFile> {
    ChunkFiles::load(dir, CORE).unwrap().map(Result::unwrap).collect()
}

fn slots_of(found: &FoundChunkFile) -> Vec<Slot> {
    slots_in(&found.index.table, found.index.file, found.index.signature).collect()
}

#[test]
fn next_process_finds_the_chunks_of_an_open_file_in_front_of_them_and_those_of_a_closed_one_in_its_table() {
    let temp = test_dir();
    let dir = open(temp.path());
    let written = executor::run("first", async {
        let (files, pool) = start(&dir).await;
        files.create(FILE, SIGNATURE).await.unwrap().unwrap();
        write_three(&files, &pool).await
    })
    .unwrap();
    let found = load(&dir);
    assert_eq!((slots_of(&found[0]), found[0].is_open, found[0].damaged_slots), (written.to_vec(), true, 0));
    ChunkFiles::repair(&dir, CORE, &found[0].index).unwrap();
    let again = load(&dir);
    assert_eq!((slots_of(&again[0]), again[0].is_open), (written.to_vec(), false));
    // The file is opened again, a chunk is replaced, and the file is closed with a table that lacks another.
    executor::run("second", async {
        let (files, pool) = start(&dir).await;
        files.open(FILE, SIGNATURE).await.unwrap();
        let larger = slot(3, 9000, 4);
        let chunk = Rc::new(pool.take(9000).await);
        files.write(larger.extent, vec![(ChunkBytes::Whole(chunk), larger.encode(SIGNATURE))]).await.unwrap();
        assert_eq!(slots_of(&load(&dir)[0])[0], larger);
        files.close_file(FILE, SIGNATURE, &vec![0; TABLE_BYTES], false).await.unwrap();
    })
    .unwrap();
    assert_eq!((slots_of(&load(&dir)[0]), load(&dir)[0].is_open), (vec![], false));
    assert_eq!(ChunkFiles::load(&dir, CoreId(0)).unwrap().count(), 0);
    let length = fs::metadata(dir.view().chunk_path(CORE, FILE)).unwrap().len();
    assert_eq!(length, FILE_BYTES);
}

#[test]
fn file_of_another_core_is_refused() {
    let temp = test_dir();
    let dir = open(temp.path());
    executor::run("chunks", async { start(&dir).await.0.create(FILE, SIGNATURE).await.unwrap().unwrap() }).unwrap();
    let (here, there) = (dir.view().chunk_path(CORE, FILE), dir.view().chunk_path(CoreId(0), FILE));
    fs::rename(here, there).unwrap();
    let error = ChunkFiles::load(&dir, CoreId(0)).unwrap().next().unwrap().unwrap_err();
    assert!(matches!(error, ChunkOpenError::NotOurs { found, .. } if found.core == CORE), "{error}");
}

#[test]
fn chunk_keeps_its_address_from_the_buffer_to_the_disk_and_many_are_written_at_once() {
    let temp = test_dir();
    let dir = open(temp.path());
    executor::run("chunks", async {
        let (files, pool) = start(&dir).await;
        files.create(FILE, SIGNATURE).await.unwrap().unwrap();
        // More than may be under way at once.
        let count = IO_UNITS_MAX as u32 * 2;
        let mut writes = Vec::new();
        for number in 0..count {
            let mut buffer = pool.take(1).await;
            buffer.bytes_mut()[CHUNK_HEADER_BYTES] = number as u8;
            let address = buffer.span();
            let buffer = Rc::new(buffer);
            let extent = Extent { file: FILE, block: number, blocks: 1 };
            writes.push({
                let (files, shared) = (files.clone(), buffer.clone());
                async move { files.write(extent, vec![(ChunkBytes::Whole(shared), [0; SLOT_BYTES])]).await }
            });
            assert_eq!(buffer.span(), address);
        }
        join_all(writes).await.unwrap();
        for number in 0..count {
            let read = files.read(Extent { file: FILE, block: number, blocks: 1 }).await.unwrap();
            assert_eq!(read.payload(1), [number as u8]);
            assert_eq!(read.span().addr() % SECTOR_BYTES, 0);
        }
        let space = files.free_space(DriveId(0)).await.unwrap();
        assert!(space.free_bytes > 0, "{space:?}");
    })
    .unwrap();
}

#[test]
fn reading_past_the_end_of_a_shortened_file_is_an_error_and_not_a_panic() {
    let temp = test_dir();
    let dir = open(temp.path());
    executor::run("chunks", async {
        let (files, pool) = start(&dir).await;
        files.create(FILE, SIGNATURE).await.unwrap().unwrap();
        let path = dir.view().chunk_path(CORE, FILE);
        fs::OpenOptions::new().write(true).open(path).unwrap().set_len(DATA_OFFSET).unwrap();
        let result = files.read(Extent { file: FILE, block: 0, blocks: 1 }).await;
        assert_eq!(result.err(), Some(DiskError::Unreadable));
        assert_eq!(pool.used_bytes(), 0);
    })
    .unwrap();
}

/// Two closed chunk files; the first has three chunks, and is then changed.
fn changed(change: impl FnOnce(&File)) -> (tempfile::TempDir, DataDir, [Slot; 3]) {
    let temp = test_dir();
    let dir = open(temp.path());
    let written = executor::run("chunks", async {
        let (files, pool) = start(&dir).await;
        for file in [FILE, FileId(8)] {
            files.create(file, SIGNATURE).await.unwrap().unwrap();
        }
        write_three(&files, &pool).await
    })
    .unwrap();
    load(&dir).iter().for_each(|found| ChunkFiles::repair(&dir, CORE, &found.index).unwrap());
    change(&fs::OpenOptions::new().read(true).write(true).open(dir.view().chunk_path(CORE, FILE)).unwrap());
    (temp, dir, written)
}

/// Checks that an inspector predicts the repairs of a start, and that no repairs are left after them.
fn check_repaired(dir: &DataDir, repairs: &[FileRepair], damaged_slots: usize, slots: &[Slot]) {
    let path = dir.view().chunk_path(CORE, FILE);
    let before = fs::read(&path).unwrap();
    let foreseen = ChunkFiles::inspect(dir.view(), CORE).next().unwrap().unwrap();
    let found = load(dir);
    assert_eq!((&foreseen.repairs[..], &found[0].repairs[..], &found[1].repairs[..]), (repairs, repairs, &[][..]));
    assert_eq!((foreseen.damaged_slots, slots_of(&found[0])), (damaged_slots, slots.to_vec()));
    assert!(found[0].is_open && fs::read(&path).unwrap() == before, "loading changes nothing");
    ChunkFiles::repair(dir, CORE, &found[0].index).unwrap();
    let again = &load(dir)[0];
    assert!(again.repairs.is_empty() && !again.is_open, "{:?}", again.repairs);
    assert_eq!((slots_of(again), fs::metadata(&path).unwrap().len()), (slots.to_vec(), FILE_BYTES));
}

#[test]
fn damaged_header_and_slots_are_written_again_and_no_chunk_is_lost() {
    let (_temp, dir, written) = changed(|file| file.write_all_at(&[0xee; 40], 4).unwrap());
    let path = dir.view().chunk_path(CORE, FILE);
    check_repaired(&dir, &[FileRepair::ChunkFileHeader { path }], 0, &written);
    let (_temp, dir, written) =
        changed(|file| file.write_all_at(&[0xee; 40], TABLE_OFFSET + 5 * SLOT_BYTES as u64).unwrap());
    check_repaired(&dir, &[], 1, &written);
}

#[test]
fn a_chunk_file_that_was_cut_off_gets_its_length_back_and_keeps_its_remaining_chunks() {
    let data = |block: u64| DATA_OFFSET + block * BLOCK_BYTES as u64;
    // Cut off in the data, and in the slot table: only chunks whose bytes are left count.
    for (found, left) in [(data(50), 2), (data(4) + 777, 1), (TABLE_OFFSET + 5 * SLOT_BYTES as u64, 0)] {
        let (_temp, dir, written) = changed(|file| file.set_len(found).unwrap());
        let path = dir.view().chunk_path(CORE, FILE);
        check_repaired(&dir, &[FileRepair::ChunkFileLength { path, found }], 0, &written[..left]);
    }
    for found in [100, 0] {
        let (_temp, dir, _) = changed(|file| file.set_len(found).unwrap());
        let path = dir.view().chunk_path(CORE, FILE);
        let repairs = [FileRepair::ChunkFileHeader { path: path.clone() }, FileRepair::ChunkFileLength { path, found }];
        check_repaired(&dir, &repairs, 0, &[]);
    }
}

#[test]
fn a_chunk_file_of_another_version_is_refused() {
    let (_temp, dir, _) = changed(|file| {
        let mut header = [0; SECTOR_BYTES];
        file.read_exact_at(&mut header, 0).unwrap();
        header[8] = 9;
        let crc = crc32fast::hash(&header[..SECTOR_BYTES - 4]);
        header[SECTOR_BYTES - 4..].copy_from_slice(&crc.to_le_bytes());
        file.write_all_at(&header, 0).unwrap();
    });
    let error = ChunkFiles::load(&dir, CORE).unwrap().next().unwrap().unwrap_err();
    assert!(matches!(error, ChunkOpenError::Version { found: 9, .. }), "{error}");
}

#[test]
fn list_is_read_alone_and_no_damage_to_it_or_cut_while_it_is_written_loses_a_chunk() {
    for damage in ["none", "zeros", "header", "still open"] {
        let (_temp, dir, written) = changed(|_| {});
        let list = written.map(|slot| slot.encode(SIGNATURE)).concat();
        executor::run("list", async {
            let (files, _) = start(&dir).await;
            files.open(FILE, SIGNATURE).await.unwrap();
            files.close_file(FILE, SIGNATURE, &list, true).await.unwrap();
            assert!(files.read(written[2].extent).await.is_ok());
            if damage == "still open" {
                files.open(FILE, SIGNATURE).await.unwrap();
            }
        })
        .unwrap();
        let path = dir.view().chunk_path(CORE, FILE);
        let zero = |offset| File::options().write(true).open(&path).unwrap().write_all_at(&[0; 200], offset).unwrap();
        match damage {
            "none" => assert_eq!((&load(&dir)[0].index.table, load(&dir)[0].is_open), (&list, false)),
            "header" => {
                zero(0);
                check_repaired(&dir, &[FileRepair::ChunkFileHeader { path }], 0, &written);
            }
            _ => {
                zero(TABLE_OFFSET);
                check_repaired(&dir, &[], if damage == "zeros" { 2 } else { 0 }, &written);
            }
        }
    }
}

#[test]
fn core_reads_more_files_than_it_may_have_open_and_misses_none_that_it_removed() {
    let temp = test_dir();
    let dir = open(temp.path());
    executor::run("few", async {
        let (files, _) = start(&dir).await;
        files.inner.open.replace(OpenFiles::new(2));
        for file in (1..=4).map(FileId) {
            files.create(file, SIGNATURE).await.unwrap().unwrap();
            files.close_file(file, SIGNATURE, &[], true).await.unwrap();
        }
        for file in [1, 2, 3, 4, 1, 3].map(FileId) {
            assert!(files.read(Extent { file, block: 0, blocks: 1 }).await.is_ok());
            let targets =
                fs::read_dir("/proc/self/fd").unwrap().flatten().filter_map(|entry| entry.path().read_link().ok());
            let folder = files.path(file).parent().unwrap().canonicalize().unwrap();
            assert_eq!(targets.filter(|target| target.starts_with(&folder)).count(), 2);
        }
        files.remove(FileId(3)).await.unwrap();
        assert_eq!((load(&dir).len(), files.missing(DriveId(0), &mut FileId(0)).await), (3, None));
    })
    .unwrap();
}
