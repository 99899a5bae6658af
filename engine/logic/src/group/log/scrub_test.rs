//! A log that is read again while it is in use.

use proto::ids::{LogIndex, Term};
use raft::{GetEntriesContext, Storage};

use crate::group::log::disk_model::{DiskModel, ModelRandom, append_flushed, entry, start};
use crate::group::log::layout::SEGMENT_HEADER_BYTES;
use crate::group::log::log::LogStore;
use crate::group::log::scan::SnapshotId;
use crate::group::log::scrub::LogRead;
use crate::group::log::verdict::LogVerdict;
use crate::group::log::vote::LogLoss;
use crate::io::events::{DiskError, LogFile};
use crate::io::profile::scaled;

/// Small segments with entries of many lengths, some of them replaced by entries of later terms.
fn random_log(random: &mut ModelRandom) -> (DiskModel, LogStore) {
    let (mut disk, mut log) = start(4096);
    let mut term = 1;
    for _ in 0..60 + random.below(60) {
        let last = log.last_index().unwrap();
        if last > 0 && random.one_in(8) {
            term += 1;
            let first = last - random.below(last.min(5));
            log.append(&[entry(first, term, vec![7; random.below(300) as usize])], 0);
            disk.settle(&mut log);
        }
        // Nothing is committed, so every entry may be replaced.
        let last = log.last_index().unwrap();
        log.append(&[entry(last + 1, term, vec![last as u8; 1 + random.below(700) as usize])], 0);
        disk.settle(&mut log);
    }
    (disk, log)
}

fn bytes_of(disk: &mut DiskModel, read: LogRead) -> Vec<u8> {
    disk.file(LogFile::Segment(read.segment))[read.offset as usize..][..read.length as usize].to_vec()
}

/// Runs a whole pass. Returns the number of bytes read.
fn pass(disk: &mut DiskModel, log: &mut LogStore) -> u64 {
    log.begin_scrub();
    let mut sum = 0;
    while let Some(read) = log.take_scrub() {
        assert!(log.is_scrubbing() && log.take_scrub().is_none(), "one read at a time");
        sum += u64::from(read.length);
        log.on_scrubbed(Ok(&bytes_of(disk, read)));
    }
    assert!(!log.is_scrubbing());
    sum
}

fn snapshot_id(log: &LogStore, index: u64) -> SnapshotId {
    SnapshotId { index: LogIndex(index), term: Term(log.term(index).unwrap()) }
}

#[test]
fn scrub_reads_all_durable_entries_and_reports_no_false_corruption() {
    let mut random = ModelRandom::new(11);
    for turn in 0..200 {
        let (mut disk, mut log) = random_log(&mut random);
        let read = pass(&mut disk, &mut log);
        assert!(log.corruption().is_none(), "turn {turn}: {:?}", log.corruption());
        assert!(read >= 4096 * (disk.segments.len() as u64 - 3), "turn {turn}: {read}");
        // The same after a restart, after a snapshot, and while the log grows.
        let (mut log, _) = disk.recover().unwrap();
        pass(&mut disk, &mut log);
        let last = log.last_index().unwrap();
        let newest = snapshot_id(&log, 1 + random.below(last));
        let (mut log, _) = disk.recover_with(u64::MAX, &[newest], LogLoss::Nothing).unwrap();
        log.begin_scrub();
        while let Some(read) = log.take_scrub() {
            log.append(&[entry(log.last_index().unwrap() + 1, 100, vec![8; 100])], 0);
            disk.settle(&mut log);
            if random.one_in(2) && log.last_index().unwrap() < last + 40 {
                log.append(&[entry(log.last_index().unwrap(), 100, vec![8; 20])], 0);
            }
            log.on_scrubbed(Ok(&bytes_of(&mut disk, read)));
        }
        assert!(log.corruption().is_none(), "turn {turn}: {:?}", log.corruption());
    }
}

/// The promise of `Corruption::upto`, wherever a bit flips: after a snapshot up to there, the next start misses nothing.
#[test]
fn next_start_is_clean_after_a_snapshot_that_covers_the_corruption() {
    let mut random = ModelRandom::new(12);
    let mut found = 0;
    let mut headers = 0;
    for turn in 0..scaled(3000) {
        let (mut disk, mut log) = random_log(&mut random);
        let (_, active) = disk.segments.iter().rfind(|(_, bytes)| bytes[512..].iter().any(|byte| *byte != 0)).unwrap();
        let active = active.clone();
        let ids: Vec<u64> = disk.segments.keys().copied().collect();
        for _ in 0..=random.below(3) {
            let id = ids[random.below(ids.len() as u64) as usize];
            let at = if random.one_in(9) { random.below(40) } else { 512 + random.below(3584) } as usize;
            // The scrub checks neither the bytes after the end of the log nor the header of the active segment.
            let is_used = disk.segments[&id][at..].iter().any(|byte| *byte != 0);
            if is_used && (at >= 512 || disk.segments[&id] != active) && id + 1 < ids.len() as u64 {
                disk.segments.get_mut(&id).unwrap()[at] ^= 1 << random.below(8);
                headers += u64::from(at < SEGMENT_HEADER_BYTES as usize);
            }
        }
        pass(&mut disk, &mut log);
        let Some(corruption) = log.corruption() else {
            let (again, _) = disk.recover_with(u64::MAX, &[], LogLoss::Corruption).unwrap();
            assert_eq!(again.loss(), LogLoss::Nothing, "turn {turn}: {:?}", again.judgement());
            continue;
        };
        found += 1;
        let (again, _) = disk.recover_with(u64::MAX, &[], LogLoss::Corruption).unwrap();
        assert_eq!(again.loss(), LogLoss::Corruption, "turn {turn}: {:?}", again.judgement());
        while log.last_index().unwrap() < corruption.upto.0 {
            append_flushed(&mut disk, &mut log, 1000, 50);
        }
        let newest = snapshot_id(&log, corruption.upto.0);
        let (again, _) = disk.recover_with(u64::MAX, &[newest], LogLoss::Corruption).unwrap();
        assert_eq!(again.judgement(), LogVerdict::Clean, "turn {turn}: {corruption:?}");
        // The running log also forgets the corruption.
        log.set_commit(corruption.upto.0);
        log.set_applied(corruption.upto.0);
        log.compact(corruption.upto);
        assert!(log.corruption().is_none(), "turn {turn}");
        pass(&mut disk, &mut log);
        assert!(log.corruption().is_none(), "turn {turn}: {:?}", log.corruption());
    }
    assert!(found > scaled(2000) && headers > scaled(200), "{found} {headers}");
}

#[test]
fn part_deleted_while_it_is_read_is_not_corruption() {
    let mut random = ModelRandom::new(13);
    let (mut disk, mut log) = random_log(&mut random);
    let last = log.last_index().unwrap();
    log.set_commit(last);
    log.set_applied(last);
    log.begin_scrub();
    let read = log.take_scrub().unwrap();
    let end = log.compact(LogIndex(last / 2)).unwrap();
    disk.segments.retain(|id, _| *id >= end.0);
    log.on_scrubbed(Err(DiskError::Unreadable));
    assert!(log.corruption().is_none() && log.is_scrubbing());
    // The pass continues with the remaining segments.
    let next = log.take_scrub().unwrap();
    assert!(read.segment < end && next.segment >= end, "{read:?} {next:?}");
    for _ in 0..3 {
        log.on_scrubbed(Err(DiskError::Refused));
        assert!(log.corruption().is_none(), "a refused read does not prove corruption");
        assert_eq!(log.take_scrub(), Some(next), "the same part is read again");
    }
    log.on_scrubbed(Err(DiskError::Unreadable));
    for _ in 0..crate::io::limits::READ_RETRIES_MAX {
        assert!(log.is_unreadable() && log.corruption().is_none(), "only a lasting error has the part replaced");
        assert_eq!(log.take_scrub(), None, "not at once");
        for _ in 0..20 {
            log.tick_scrub();
        }
        assert_eq!(log.take_scrub(), Some(next));
        log.on_scrubbed(Err(DiskError::Unreadable));
    }
    assert!(!log.is_unreadable() && log.corruption().is_some());
}

#[test]
fn segment_that_is_always_refused_stops_no_pass() {
    let (mut disk, mut log) = random_log(&mut ModelRandom::new(13));
    let mut read_segments = Vec::new();
    log.begin_scrub();
    for _ in 0..1000 {
        let Some(read) = log.take_scrub() else { break };
        if read.segment.0 == 2 {
            log.on_scrubbed(Err(DiskError::Refused));
        } else {
            read_segments.push(read.segment.0);
            log.on_scrubbed(Ok(&bytes_of(&mut disk, read)));
        }
    }
    assert!(!log.is_scrubbing() && log.corruption().is_none());
    assert!([1, 3, 4].iter().all(|segment| read_segments.contains(segment)), "{read_segments:?}");
}

/// Replaced entries stay where they were written, and the next start reads them. So damage in them is corruption, but
/// being replaced during the read is not.
#[test]
fn damage_in_replaced_entries_is_corruption_but_replacing_them_is_not() {
    let (mut disk, mut log) = start(1 << 20);
    for _ in 0..20 {
        append_flushed(&mut disk, &mut log, 1, 100);
    }
    log.begin_scrub();
    let read = log.take_scrub().unwrap();
    let bytes = bytes_of(&mut disk, read);
    log.append(&[entry(5, 2, vec![2; 100])], 0);
    disk.settle(&mut log);
    log.on_scrubbed(Ok(&bytes));
    assert!(log.corruption().is_none());
    // Entry 15 is no longer in the log, but its bytes are still in the segment.
    disk.segments.get_mut(&1).unwrap()[512 + 15 * 172] ^= 1;
    pass(&mut disk, &mut log);
    let corruption = log.corruption().unwrap();
    assert!(corruption.upto > LogIndex(20), "{corruption:?}");
}

#[test]
fn corrupt_entries_are_not_requested_repeatedly() {
    let (mut disk, mut log) = start(64 << 20);
    for round in 0..300 {
        let first = 1 + round * 100;
        log.append(&(first..first + 100).map(|index| entry(index, 1, vec![3; 1000])).collect::<Vec<_>>(), first - 1);
        disk.settle(&mut log);
    }
    let last = log.last_index().unwrap();
    log.set_commit(last);
    log.set_applied(last);
    let ask = |log: &LogStore, low| assert!(log.entries(low, low + 1, None, GetEntriesContext::empty(true)).is_err());
    ask(&log, 500);
    let fetch = log.take_fetch().unwrap();
    assert!(log.on_fetched(fetch.id, Err(DiskError::Refused)).is_err());
    assert!(log.corruption().is_none(), "a refused read does not prove corruption");
    ask(&log, 500);
    let fetch = log.take_fetch().unwrap();
    assert!(log.on_fetched(fetch.id, Err(DiskError::Unreadable)).is_err());
    assert!(log.is_unreadable() && log.corruption().is_none(), "nor does a failed one");
    ask(&log, 500);
    let fetch = log.take_fetch().unwrap();
    assert!(log.on_fetched(fetch.id, Ok(&[0xa5; 512])).is_err());
    let corruption = log.corruption().unwrap();
    assert!(corruption.upto < LogIndex(700), "{corruption:?}");
    ask(&log, 500);
    assert!(log.take_fetch().is_none());
    ask(&log, corruption.upto.0 + 1);
    assert!(log.take_fetch().is_some());
    // A snapshot replaces the entries: followers that lack them are offered the snapshot.
    log.compact(corruption.upto);
    assert!(log.corruption().is_none());
    let error = log.entries(500, 501, None, GetEntriesContext::empty(true)).unwrap_err();
    assert_eq!(error, raft::Error::Store(raft::StorageError::Compacted));
}
