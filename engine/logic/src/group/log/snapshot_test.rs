//! Logs after snapshots: deleted at their beginning, damaged where nothing is needed, replaced as a whole.

use proto::ids::{LogIndex, Term};
use raft::{GetEntriesContext, Storage, StorageError};

use crate::group::log::disk_model::{DiskModel, LogContent, ModelRandom, append_flushed, entry, start};
use crate::group::log::log::LogStore;
use crate::group::log::scan::SnapshotId;
use crate::group::log::verdict::LogVerdict;
use crate::group::log::vote::LogLoss;
use crate::io::profile::scaled;

fn snapshot_id(index: u64, term: u64) -> SnapshotId {
    SnapshotId { index: LogIndex(index), term: Term(term) }
}

/// Six segments; term 1 up to entry 20, then term 2.
fn several_segments() -> (DiskModel, LogStore, LogContent) {
    let (mut disk, mut log) = start(4096);
    while disk.segments.len() < 7 {
        let index = log.last_index().unwrap() + 1;
        append_flushed(&mut disk, &mut log, if index <= 20 { 1 } else { 2 }, 50 + index as usize * 37 % 400);
    }
    let content = disk.recover().unwrap().1;
    (disk, log, content)
}

fn entries(log: &LogStore, low: u64) -> Result<usize, raft::Error> {
    log.entries(low, log.last_index().unwrap() + 1, None, GetEntriesContext::empty(true)).map(|entries| entries.len())
}

#[test]
fn truncated_log_starts_after_its_snapshots() {
    let (disk, _, whole) = several_segments();
    let last = whole.len() as u64;
    for older in 1..last {
        let (mut disk, (mut log, _)) = (disk.clone(), disk.recover().unwrap());
        log.set_applied(last);
        let end = log.compact(LogIndex(older));
        disk.segments.retain(|id, _| end.is_none_or(|end| *id >= end.0));
        let term = |index: u64| whole[index as usize - 1].0;
        for newer in [older, (older + 5).min(last), last] {
            let marks = [snapshot_id(older, term(older)), snapshot_id(newer, term(newer))];
            let marks = if older == newer { &marks[1..] } else { &marks[..] };
            let (log, content) = disk.recover_with(u64::MAX, marks, LogLoss::Nothing).unwrap();
            assert_eq!(log.judgement(), LogVerdict::Clean);
            assert_eq!(content[..], whole[newer as usize..], "{older} {newer}");
            // The log begins as early as its segments allow: after the older snapshot, or at the first entry.
            let first = if end.is_some() { older + 1 } else { 1 };
            assert_eq!(log.first_index().unwrap(), first, "{older} {newer}");
            assert_eq!(log.term(older).unwrap(), term(older));
        }
        assert_eq!((log.first_index().unwrap(), log.last_index().unwrap()), (older + 1, last));
        let error = entries(&log, older).unwrap_err();
        assert_eq!(error, raft::Error::Store(StorageError::Compacted));
    }
}

/// The entries that were replaced reach into the next segment, and those that replace them follow there.
#[test]
fn truncated_log_does_not_begin_with_replaced_entries_that_no_snapshot_reaches() {
    let (mut disk, mut log) = start(4096);
    for (first, last, term) in [(1, 30, 1), (5, 40, 2)] {
        for index in first..=last {
            log.append(&[entry(index, term, vec![7; 200])], 0);
            disk.settle(&mut log);
        }
    }
    log.append(&[entry(41, 2, Vec::new())], 40);
    disk.settle(&mut log);
    log.set_applied(40);
    let (mut restarted, _) = disk.recover().unwrap();
    restarted.set_applied(40);
    for index in 5..40 {
        let end = log.compact(LogIndex(index));
        assert_eq!(restarted.compact(LogIndex(index)), end);
        disk.segments.retain(|id, _| end.is_none_or(|end| *id >= end.0));
        let (again, content) = disk.recover_with(u64::MAX, &[snapshot_id(index, 2)], LogLoss::Corruption).unwrap();
        assert_eq!((again.judgement(), content.len() as u64), (LogVerdict::Clean, 41 - index), "after {index}");
    }
    assert!(disk.segments.len() <= 3, "{:?}", disk.segments.keys());
}

#[test]
fn damage_below_a_snapshot_does_not_prevent_a_start_and_no_later_entry_is_lost() {
    let (disk, _, whole) = several_segments();
    let mut random = ModelRandom::new(5);
    let last = whole.len() as u64;
    let mut clean = 0;
    for turn in 0..scaled(3000) {
        let at = 1 + random.below(last);
        let newest = snapshot_id(at, whole[at as usize - 1].0);
        let mut damaged = disk.clone();
        for _ in 0..=random.below(3) {
            let id = 1 + random.below(6);
            match random.below(6) {
                0 => drop(damaged.segments.remove(&id)),
                1 => {
                    if let Some(bytes) = damaged.segments.get_mut(&id) {
                        bytes[40] ^= 1;
                    }
                }
                _ => {
                    if let Some(bytes) = damaged.segments.get_mut(&id) {
                        bytes[512 + random.below(3584) as usize] ^= 1 << random.below(8);
                    }
                }
            }
        }
        let (log, content) = damaged.recover_with(u64::MAX, &[newest], LogLoss::Corruption).unwrap();
        let rest = &whole[at as usize..];
        assert_eq!(content[..], rest[..content.len()], "turn {turn}");
        assert!(content.len() == rest.len() || log.loss() != LogLoss::Nothing, "turn {turn}: {:?}", log.judgement());
        clean += usize::from(log.loss() == LogLoss::Nothing);
        // The log continues, and the next start is clean.
        let mut log = log;
        damaged.settle(&mut log);
        for _ in 0..9 {
            append_flushed(&mut damaged, &mut log, 3, 300);
        }
        let (log, again) = damaged.recover_with(u64::MAX, &[newest], LogLoss::Nothing).unwrap();
        assert_eq!((log.judgement(), again.len()), (LogVerdict::Clean, content.len() + 9), "turn {turn}");
        assert_eq!(again[..content.len()], content[..], "turn {turn}");
    }
    assert!(clean as u64 > scaled(500), "{clean}");
}

/// Entries do not know their position. If a block was written to the wrong place, its entries are still intact.
#[test]
fn entries_that_lie_where_they_were_not_written_are_not_taken_for_the_log() {
    let (disk, _, whole) = several_segments();
    let mut random = ModelRandom::new(7);
    let last = whole.len() as u64;
    for turn in 0..scaled(6000) {
        let at = 1 + random.below(last);
        let newest = snapshot_id(at, whole[at as usize - 1].0);
        let mut damaged = disk.clone();
        let bytes = damaged.segments.get_mut(&(1 + random.below(6))).unwrap();
        let length = 8 * (1 + random.below(200)) as usize;
        let draw_offset = |random: &mut ModelRandom| 512 + 8 * random.below((3584 - length as u64) / 8) as usize;
        let source = draw_offset(&mut random);
        let target = draw_offset(&mut random);
        if random.below(2) == 0 {
            bytes.copy_within(source..source + length, target);
        } else {
            let one = bytes[source..source + length].to_vec();
            let other = bytes[target..target + length].to_vec();
            bytes[target..target + length].copy_from_slice(&one);
            bytes[source..source + length].copy_from_slice(&other);
        }
        let (mut log, content) = damaged.recover_with(u64::MAX, &[newest], LogLoss::Corruption).unwrap();
        let rest = &whole[at as usize..];
        assert_eq!(content[..], rest[..content.len()], "turn {turn}");
        assert!(content.len() == rest.len() || log.loss() != LogLoss::Nothing, "turn {turn}: {:?}", log.judgement());
        damaged.settle(&mut log);
        append_flushed(&mut damaged, &mut log, 3, 300);
        let (log, again) = damaged.recover_with(u64::MAX, &[newest], LogLoss::Nothing).unwrap();
        assert_eq!((log.judgement(), again.len()), (LogVerdict::Clean, content.len() + 1), "turn {turn}");
    }
}

/// A snapshot of another node replaces the log, even if the end of the log has another history.
#[test]
fn log_continues_after_a_snapshot_of_another_node() {
    for (stale, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut disk, mut log, whole) = several_segments();
        let last = whole.len() as u64;
        if stale {
            // Entries above the snapshot that were never committed, in the term of a leader that lost.
            let entries: Vec<_> = (last + 1..last + 9).map(|index| entry(index, 5, vec![9; 200])).collect();
            log.append(&entries, last - 1);
            disk.settle(&mut log);
        }
        let newest = snapshot_id(last + 4, 4);
        let mut log = log.install(newest);
        if !restarts {
            disk.settle(&mut log);
            let (again, content) = disk.recover_with(u64::MAX, &[newest], LogLoss::Nothing).unwrap();
            assert_eq!((content.len(), again.judgement()), (0, LogVerdict::Clean), "with nothing after it yet");
        }
        let begins = |log: &LogStore| {
            assert_eq!((log.first_index().unwrap(), log.last_index().unwrap()), (last + 5, last + 4));
            assert_eq!((log.term(last + 4).unwrap(), log.commit().0), (4, last + 4));
        };
        begins(&log);
        if restarts {
            let (again, content) = disk.recover_with(u64::MAX, &[newest], LogLoss::Nothing).unwrap();
            assert_eq!((content.len(), again.loss()), (0, LogLoss::Nothing), "{:?}", again.judgement());
            begins(&again);
            log = again;
            disk.settle(&mut log);
        }
        disk.settle(&mut log);
        for _ in 0..40 {
            append_flushed(&mut disk, &mut log, 4, 100);
        }
        let (again, content) = disk.recover_with(u64::MAX, &[newest], LogLoss::Nothing).unwrap();
        assert_eq!((content.len(), again.judgement()), (40, LogVerdict::Clean), "stale {stale} restarts {restarts}");
        // A later snapshot of this node, and a log that continues after both.
        let later = snapshot_id(last + 20, 4);
        let (mut again, content) = disk.recover_with(u64::MAX, &[newest, later], LogLoss::Nothing).unwrap();
        assert_eq!((content.len(), again.judgement()), (24, LogVerdict::Clean));
        again.set_applied(last + 44);
        let end = again.compact(newest.index).or_else(|| again.compact(later.index));
        disk.segments.retain(|id, _| end.is_none_or(|end| *id >= end.0));
        let (again, content) = disk.recover_with(u64::MAX, &[later], LogLoss::Nothing).unwrap();
        assert_eq!((content.len(), again.judgement()), (24, LogVerdict::Clean));
        // Without the snapshot after which it begins, the log has lost all earlier entries.
        let (lost, content) = disk.recover_with(u64::MAX, &[], LogLoss::Corruption).unwrap();
        assert!(lost.loss() == LogLoss::Corruption && content.len() as u64 <= last, "{:?}", lost.judgement());
    }
}

/// Killed after the old log was removed, before the first segment of the new one was created.
#[test]
fn log_that_begins_anew_after_a_snapshot_and_has_no_segment_yet_is_clean() {
    let (disk, _, content) = several_segments();
    let last = content.len() as u64;
    let (log, _) = disk.recover_with(u64::MAX, &[], LogLoss::Corruption).unwrap();
    let mut installed = log.install(snapshot_id(last + 5, 4));
    let mut disk = disk;
    disk.settle(&mut installed);
    disk.segments.clear();
    let (mut again, content) = disk.recover_with(u64::MAX, &[snapshot_id(last + 5, 4)], LogLoss::Nothing).unwrap();
    assert_eq!((again.judgement(), content.len()), (LogVerdict::Clean, 0));
    disk.settle(&mut again);
    for _ in 0..40 {
        append_flushed(&mut disk, &mut again, 4, 100);
    }
    let (again, content) = disk.recover_with(u64::MAX, &[snapshot_id(last + 5, 4)], LogLoss::Nothing).unwrap();
    assert_eq!((again.judgement(), content.len()), (LogVerdict::Clean, 40));
}

#[test]
fn log_without_files_is_repaired_from_the_beginning() {
    let (disk, _, _) = several_segments();
    let mut bare = disk.clone();
    bare.segments.clear();
    let (mut log, content) = bare.recover_with(u64::MAX, &[], LogLoss::Corruption).unwrap();
    assert_eq!((content.len(), log.loss()), (0, LogLoss::Corruption));
    bare.settle(&mut log);
    append_flushed(&mut bare, &mut log, 7, 100);
    assert_eq!(bare.recover().unwrap().1.len(), 1);
    // And it accepts a snapshot of another node at once.
    let (log, _) = disk.recover_with(u64::MAX, &[], LogLoss::Corruption).unwrap();
    let mut installed = log.install(snapshot_id(1000, 9));
    let mut disk = disk;
    disk.settle(&mut installed);
    append_flushed(&mut disk, &mut installed, 9, 100);
    let (log, content) = disk.recover_with(u64::MAX, &[snapshot_id(1000, 9)], LogLoss::Nothing).unwrap();
    assert_eq!((log.judgement(), content.len()), (LogVerdict::Clean, 1));
}
