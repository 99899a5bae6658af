//! Log files that are missing, cut short or emptied.

use proto::ids::LogIndex;
use proto::limits::SECTOR_BYTES;

use crate::group::log::disk_model::{DiskModel, append_flushed, start};
use crate::group::log::layout::{SEGMENT_HEADER_BYTES, SegmentReader};
use crate::group::log::recover::tests::{examined, ten_rounds};
use crate::group::log::rounds::ROUNDS_BYTES;
use crate::group::log::verdict::{DurabilityProof, IdentifierStatus, LogVerdict, RecoverError};
use crate::group::log::vote::LogLoss;
use crate::io::events::SegmentId;

/// The ring is damaged, and the last of ten rounds is lost as well. The node must not mistake the ring for one that was
/// never written. After healing, the ring refers to nothing that is missing.
#[test]
fn ring_that_lost_identifiers_does_not_say_that_nothing_was_written() {
    let slots_from = |slot: usize| slot * SECTOR_BYTES..ROUNDS_BYTES as usize;
    for damage in ["all zeros", "zeros from round 5 on", "cut off after round 9", "gone"] {
        for is_flipped in [false, true] {
            let (mut disk, _) = ten_rounds();
            let segment = disk.segments.get_mut(&1).unwrap();
            let last = SegmentReader::new(segment).unwrap().entries().flatten().last().unwrap().offset as usize;
            match is_flipped {
                true => segment[last + 70] ^= 1,
                false => segment[last..].fill(0),
            }
            match damage {
                "all zeros" => disk.rounds.fill(0),
                "zeros from round 5 on" => disk.rounds[slots_from(5)].fill(0),
                "cut off after round 9" => disk.rounds[slots_from(10)].fill(0xff),
                _ => disk.rounds.clear(),
            }
            let found = examined(&disk);
            let Err(RecoverError::Uncertain(finding)) = found else { panic!("{damage} {is_flipped}: {found:?}") };
            assert_eq!(
                (finding.last, finding.identifier),
                (LogIndex(9), IdentifierStatus::Unreadable { round: 10 }),
                "{damage}"
            );
            // Like a start that heals: a missing ring is created, with zeros, before the first flush.
            let (mut log, _) = disk.recover_with(u64::MAX, &[], LogLoss::Uncertain).unwrap();
            disk.rounds.resize(ROUNDS_BYTES as usize, 0);
            disk.settle(&mut log);
            let (mut log, _) = disk.recover().unwrap();
            assert_eq!((log.judgement(), log.needs_fixup()), (LogVerdict::Clean, false), "{damage} {is_flipped}");
            append_flushed(&mut disk, &mut log, 2, 100);
            assert_eq!(disk.recover().unwrap().0.judgement(), LogVerdict::Clean, "{damage} {is_flipped}");
        }
    }
}

#[test]
fn missing_segments_and_bad_headers_of_used_ones_are_corruption() {
    let (mut disk, mut log) = start(4096);
    while disk.segments.len() < 5 {
        append_flushed(&mut disk, &mut log, 1, 100);
    }
    let check = |change: &dyn Fn(&mut DiskModel), expected: &str| {
        let mut changed = disk.clone();
        change(&mut changed);
        let Err(RecoverError::Corrupt(finding)) = examined(&changed) else { panic!("{:?}", examined(&changed)) };
        assert!(finding.to_string().contains(expected), "{finding}");
    };
    for id in 1..=4u64 {
        check(&|disk: &mut DiskModel| drop(disk.segments.remove(&id)), "missing");
        check(&|disk: &mut DiskModel| disk.segments.get_mut(&id).unwrap()[40] ^= 1, "checksum of the header");
    }
    // Two segments are swapped.
    let first = disk.segments[&1].clone();
    check(
        &|disk: &mut DiskModel| {
            let second = disk.segments.insert(2, first.clone()).unwrap();
            disk.segments.insert(1, second);
        },
        "the header belongs to segment 2",
    );
    // All segments are missing.
    check(&|disk: &mut DiskModel| disk.segments.clear(), "was written later");
    // The only segment in use is missing.
    let (mut disk, _) = ten_rounds();
    disk.segments.remove(&1);
    let Err(RecoverError::Corrupt(finding)) = examined(&disk) else { panic!("{:?}", examined(&disk)) };
    assert_eq!(finding.proof, Some(DurabilityProof::Identifier { round: 10 }), "{finding}");
}

#[test]
fn segment_that_was_cut_off_keeps_the_entries_that_are_left() {
    let (mut disk, mut log) = start(4096);
    while disk.segments.len() < 4 {
        append_flushed(&mut disk, &mut log, 1, 100);
    }
    append_flushed(&mut disk, &mut log, 1, 100);
    let mut before = 0;
    for (&id, bytes) in &disk.segments {
        let entries: Vec<_> = SegmentReader::new(bytes).unwrap().entries().flatten().collect();
        for length in (SEGMENT_HEADER_BYTES..4096).step_by(56) {
            let mut cut = disk.clone();
            cut.segments.get_mut(&id).unwrap().truncate(length as usize);
            let left: Vec<_> = entries.iter().filter(|entry| entry.next <= length).collect();
            let is_whole = left.len() == entries.len();
            match examined(&cut) {
                Ok(judgement) => assert!(is_whole && judgement == LogVerdict::Clean, "{id} of {length}: {judgement:?}"),
                Err(RecoverError::Corrupt(finding) | RecoverError::Uncertain(finding)) => {
                    let last = left.last().map_or(before, |entry| entry.header.index.0.max(before));
                    assert!(!is_whole && finding.last.0 == last, "{id} of {length}, {last}: {finding}");
                }
                other => panic!("{id} of {length}: {other:?}"),
            }
        }
        before = entries.last().map_or(before, |entry| entry.header.index.0.max(before));
    }
}

#[test]
fn segment_prepared_and_never_used_may_be_missing_or_torn() {
    let (disk, _) = ten_rounds();
    assert_eq!(disk.segments.len(), 2);
    let check = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut changed = disk.clone();
        change(changed.segments.get_mut(&2).unwrap());
        let (mut log, content) = changed.recover().unwrap();
        assert_eq!((content.len(), log.stats().segments), (10, 1));
        // It is prepared again.
        let (segment, _) = log.take_prepare().unwrap();
        assert_eq!(segment, SegmentId(2));
    };
    check(&|bytes| bytes.clear());
    check(&|bytes| bytes.truncate(100));
    check(&|bytes| bytes.truncate(4096));
    check(&|bytes| bytes[..512].fill(0));
    check(&|bytes| bytes[20] ^= 1);
    let mut missing = disk.clone();
    missing.segments.remove(&2);
    assert_eq!(missing.recover().unwrap().1.len(), 10);
    // But a segment with something in it is not ignored.
    let mut used = disk.clone();
    let bytes = used.segments.get_mut(&2).unwrap();
    bytes[20] ^= 1;
    bytes[5000] = 1;
    assert!(matches!(examined(&used), Err(RecoverError::Uncertain(_))));
}
