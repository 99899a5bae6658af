//! Counters at the end of the number range: decoding refuses them, and an accepted log never reaches them.

use proto::ids::{ClusterId, LogIndex, Term};
use proto::limits::SECTOR_BYTES;

use crate::group::log::disk_model::{DiskModel, STORE, append_flushed, start};
use crate::group::log::layout::{
    EntryError, EntryHeader, EntryKind, HeaderError, LogPosition, SEGMENT_HEADER_BYTES, SegmentHeader, SegmentReader,
    StoreId, encode_entry,
};
use crate::group::log::log::LogStore;
use crate::group::log::rounds::{ROUNDS_BYTES, ROUNDS_SLOTS, RoundRecord, RoundSlot, Rounds};
use crate::group::log::verdict::{LogVerdict, RecoverError};
use crate::io::events::SegmentId;
use crate::io::limits::{POSITION_MAX, POSITION_START_MAX};

const SEGMENT: SegmentHeader = SegmentHeader {
    segment_bytes: 8192,
    segment: SegmentId(3),
    signature: 7,
    store: StoreId { cluster: ClusterId(1 << 99), nonce: 1 << 88 },
    durable: 11,
    durable_upto: LogPosition { segment: SegmentId(2), offset: 4096 },
};
const ENTRY: EntryHeader = EntryHeader {
    kind: EntryKind::Record,
    term: Term(4),
    index: LogIndex(1),
    round: 12,
    durable: 11,
    commit: LogIndex(0),
    round_start: SEGMENT_HEADER_BYTES,
    round_continued: false,
    round_last: true,
};
const ROUND: RoundRecord = RoundRecord {
    round: 7,
    durable: 6,
    start: LogPosition { segment: SegmentId(2), offset: 512 },
    end: LogPosition { segment: SegmentId(2), offset: 1024 },
    signature: 3,
};
#[test]
fn counter_at_the_end_of_the_number_range_is_damage_in_a_segment_header() {
    let set: [fn(&mut SegmentHeader, u64); 4] = [
        |header, value| header.segment.0 = value,
        |header, value| header.signature = value,
        |header, value| header.durable = value,
        |header, value| header.durable_upto.segment.0 = value,
    ];
    for (field, set) in set.into_iter().enumerate() {
        let decoded = |value| {
            let mut header = SEGMENT;
            set(&mut header, value);
            (SegmentHeader::decode(&header.encode()[..]), header)
        };
        let (found, header) = decoded(POSITION_MAX);
        assert_eq!(found, Ok(header), "field {field}");
        for huge in [POSITION_MAX + 1, u64::MAX] {
            assert_eq!(decoded(huge).0, Err(HeaderError::Value), "field {field}");
        }
    }
}

#[test]
fn counter_at_the_end_of_the_number_range_is_damage_in_an_entry() {
    let set: [fn(&mut EntryHeader, u64); 5] = [
        |header, value| header.term.0 = value,
        |header, value| header.index.0 = value,
        |header, value| header.round = value,
        |header, value| (header.durable, header.round) = (value - 1, value),
        |header, value| header.commit.0 = value,
    ];
    for (field, set) in set.into_iter().enumerate() {
        let decode = |value| {
            let mut header = ENTRY;
            let mut bytes = SEGMENT.encode().to_vec();
            set(&mut header, value);
            encode_entry(&SEGMENT, &header, b"bytes", &mut bytes);
            bytes.resize(SEGMENT.segment_bytes as usize, 0);
            SegmentReader::new(&bytes)
                .unwrap()
                .entry(SEGMENT_HEADER_BYTES)
                .map(|found| assert_eq!(found.header, header))
        };
        assert_eq!(decode(POSITION_MAX), Ok(()), "field {field}");
        for huge in [POSITION_MAX + 1, u64::MAX] {
            assert_eq!(decode(huge), Err(EntryError::Value), "field {field}");
        }
    }
}

#[test]
fn counter_at_the_end_of_the_number_range_is_unreadable_in_a_round_identifier() {
    let set: [fn(&mut RoundRecord, u64); 5] = [
        |record, value| record.round = value,
        |record, value| (record.durable, record.round) = (value - 1, value),
        |record, value| record.end.segment.0 = value,
        |record, value| (record.start.segment.0, record.end.segment.0) = (value, value),
        |record, value| record.signature = value,
    ];
    for (field, set) in set.into_iter().enumerate() {
        let slot = |value| {
            let mut record = ROUND;
            let mut bytes = vec![0; ROUNDS_BYTES as usize];
            set(&mut record, value);
            bytes[record.offset() as usize..][..SECTOR_BYTES].copy_from_slice(&record.encode(STORE));
            (Rounds::new(&bytes, STORE).slot(record.round % ROUNDS_SLOTS), record)
        };
        let (found, record) = slot(POSITION_MAX);
        assert_eq!(found, RoundSlot::Record(record), "field {field}");
        for huge in [POSITION_MAX + 1, u64::MAX] {
            assert_eq!(slot(huge).0, RoundSlot::Unreadable, "field {field}");
        }
    }
}

/// If it counted on from there, the log could write values that it treats as damage when it reads them again.
#[test]
fn log_that_counted_too_far_is_refused() {
    let check = |change: &dyn Fn(&mut DiskModel, &mut LogStore, u64)| {
        let at = |position| {
            let (mut disk, mut log) = start(64 << 10);
            append_flushed(&mut disk, &mut log, 1, 100);
            change(&mut disk, &mut log, position);
            disk.recover().map(|(log, _)| log.judgement())
        };
        let position = POSITION_START_MAX + 1;
        assert_eq!(at(POSITION_START_MAX), Ok(LogVerdict::Clean));
        assert_eq!(at(position), Err(RecoverError::Exhausted { position }));
    };
    // The identifier of a void round.
    let note_void = |disk: &mut DiskModel, change: &dyn Fn(&mut RoundRecord)| {
        let last = Rounds::new(&disk.rounds, STORE).record(1).unwrap();
        let mut void = RoundRecord { round: 2, durable: 1, start: last.end, ..last };
        change(&mut void);
        disk.rounds[void.offset() as usize..][..SECTOR_BYTES].copy_from_slice(&void.encode(STORE));
    };
    check(&|disk, _, position| note_void(disk, &|void| void.round = position));
    check(&|disk, _, position| note_void(disk, &|void| void.signature = position));
    check(&|disk, log, position| append_flushed(disk, log, position, 100));
}
