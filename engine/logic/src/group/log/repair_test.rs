//! Logs that lost entries: the intact part is used, and the log continues after it.

use raft::Storage;

use crate::group::log::disk_model::{DiskModel, LogContent, ModelRandom, append_flushed, start};
use crate::group::log::log::LogStore;
use crate::group::log::verdict::LogVerdict;
use crate::group::log::vote::LogLoss;

/// Several segments, each with several entries of different lengths.
fn several_segments() -> (DiskModel, LogContent) {
    let (mut disk, mut log) = start(4096);
    while disk.segments.len() < 6 {
        let bytes = 50 + log.last_index().unwrap() as usize * 37 % 400;
        append_flushed(&mut disk, &mut log, 1, bytes);
    }
    let content = disk.recover().unwrap().1;
    (disk, content)
}

/// Mends the log and appends to it. The next start must find it clean.
fn goes_on(mut disk: DiskModel, mut log: LogStore, kept: &LogContent) {
    disk.settle(&mut log);
    for _ in 0..12 {
        append_flushed(&mut disk, &mut log, 2, 400);
    }
    let (again, content) = disk.recover().unwrap();
    assert_eq!(again.judgement(), LogVerdict::Clean);
    assert_eq!(content.len(), kept.len() + 12);
    assert_eq!(&content[..kept.len()], &kept[..]);
}

#[test]
fn log_keeps_the_entries_before_any_damage_and_continues_after_them() {
    let (disk, whole) = several_segments();
    let mut random = ModelRandom::new(3);
    let mut shorter = 0;
    let ids: Vec<u64> = disk.segments.keys().copied().collect();
    for turn in 0..600 {
        let mut damaged = disk.clone();
        let id = ids[random.below(ids.len() as u64) as usize];
        match turn % 4 {
            0 => drop(damaged.segments.remove(&id)),
            1 => damaged.segments.get_mut(&id).unwrap()[random.below(512) as usize] ^= 1 << random.below(8),
            2 => damaged.segments.get_mut(&id).unwrap().truncate(random.below(4096) as usize),
            _ => damaged.segments.get_mut(&id).unwrap()[random.below(4096) as usize] ^= 1 << random.below(8),
        }
        // As `LogFiles::open` does with an unusable spare segment.
        let is_spare = id == *ids.last().unwrap();
        if is_spare && damaged.recover_with(u64::MAX, &[], LogLoss::Nothing).is_ok() {
            damaged.segments.remove(&id);
        }
        let (log, kept) = damaged.recover_with(u64::MAX, &[], LogLoss::Corruption).unwrap();
        assert_eq!(kept[..], whole[..kept.len()], "turn {turn}");
        assert!(kept.len() == whole.len() || log.loss() != LogLoss::Nothing, "turn {turn}: {:?}", log.judgement());
        shorter += usize::from(kept.len() < whole.len());
        goes_on(damaged, log, &kept);
    }
    assert!(shorter > 200, "{shorter}");
}
