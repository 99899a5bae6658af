//! Tracks the failures of each drive, and schedules the retries.
//!
//! ```text
//! a read fails            the chunk is unreadable until a read succeeds, or it is freed.
//!                         The drive's other chunks are probed
//! a write fails           the drive is retired: it takes no writes until the next start, and is still read
//! a start misses a file   the drive is scanned again and again. Until then, any missing chunk may be in that file
//! a file is absent        the same, until it is back, an operator gives up, or the core is sure to lack nothing
//! ```

use proto::condition::FailedDrive;
use proto::time::Timestamp;

use crate::image::store::drive::{DriveHealth, GiveUpState, StoreDrive, UnreadableChunk};
use crate::image::store::drives::Drives;
use crate::image::store::layout::drive_of;
use crate::image::store::slot::Slot;
use crate::io::context::Context;
use crate::io::events::{DriveId, DriveScanResult, Effect, Extent, FileId};
use crate::io::limits::{ABSENT_TTL, PROBE_READS, READ_RETRY, RESCAN_INTERVAL_MAX};
use crate::io::mutant::Mutant;

impl Drives {
    /// Whether a chunk may stay where it is.
    pub fn is_healthy(&self, slot: &Slot) -> bool {
        !self.is_retired(slot) && !self.is_unreadable(slot)
    }

    /// Whether the chunk's drive has failed a write.
    pub fn is_retired(&self, slot: &Slot) -> bool {
        self.is_file_retired(slot.extent.file)
    }

    pub fn is_file_retired(&self, file: FileId) -> bool {
        self.drives[self.index_of(drive_of(file))].faults.is_retired
    }

    pub fn has_retired(&self) -> bool {
        self.drives.iter().any(|drive| drive.faults.is_retired)
    }

    /// Whether files are still being read for the first time.
    pub fn is_loading(&self) -> bool {
        self.drives.iter().filter_map(|drive| drive.faults.rescan.as_ref()).any(|rescan| rescan.is_loading)
    }

    /// Whether any chunk on the same drive is unreadable.
    pub fn fails_reads(&self, slot: &Slot) -> bool {
        self.faults_of(slot).fails_reads()
    }

    /// Whether the last read of the chunk failed.
    pub fn is_unreadable(&self, slot: &Slot) -> bool {
        self.unreadable.get(&slot.object).is_some_and(|chunks| chunks.iter().any(|chunk| chunk.extent == slot.extent))
    }

    /// How many objects have an unreadable chunk.
    pub fn unreadable_objects(&self) -> usize {
        self.unreadable.len()
    }

    /// Whether a chunk that seems to be missing may be in a file that was not read.
    pub fn may_hide_chunks(&self) -> bool {
        let mut rescans = self.drives.iter().filter_map(|drive| drive.faults.rescan.as_ref());
        rescans.any(|rescan| rescan.give_up != GiveUpState::Done) && !Mutant::UnscannedIsLost.is_planted()
    }

    /// The drives with faults, for the node's status.
    pub fn failed(&self) -> Vec<FailedDrive> {
        let describe = |StoreDrive { path, marker_id, faults, .. }: &StoreDrive| {
            let misses_files = faults.rescan.as_ref().is_some_and(|rescan| !rescan.is_loading);
            if faults.is_retired || faults.is_given_up || faults.fails_reads() || misses_files {
                let mut failed = FailedDrive::default();
                failed.path.clone_from(path);
                failed.id.clone_from(marker_id);
                failed.is_retired = faults.is_retired;
                failed.is_incomplete = faults.rescan.as_ref().is_some_and(|rescan| rescan.is_incomplete);
                Some(failed)
            } else {
                None
            }
        };
        self.drives.iter().filter_map(describe).collect()
    }

    /// The drive takes no more writes.
    pub fn retire(&mut self, drive: DriveId) {
        self.faults_mut(drive).is_retired = true;
    }

    /// A read has failed. Returns whether an operator has given the chunk up.
    pub fn mark_unreadable(&mut self, slot: &Slot) -> bool {
        let chunks = self.unreadable.entry(slot.object).or_default();
        if let Some(known) = chunks.iter().find(|chunk| chunk.extent == slot.extent) {
            let is_given_up = known.is_given_up;
            self.faults_mut(drive_of(slot.extent.file)).is_given_up |= is_given_up;
            return is_given_up;
        }
        chunks.push(UnreadableChunk { extent: slot.extent, is_given_up: false });
        let faults = self.faults_mut(drive_of(slot.extent.file));
        faults.unreadable += 1;
        faults.probe.get_or_insert_default();
        false
    }

    /// A read has succeeded.
    pub fn mark_readable(&mut self, extent: Extent) {
        self.faults_mut(drive_of(extent.file)).is_given_up = false;
        self.forget_unreadable(extent);
    }

    /// The extent was read, or is being freed.
    pub fn forget_unreadable(&mut self, extent: Extent) {
        if self.unreadable.is_empty() {
            return;
        }
        let Some(slot) = self.space_of(extent.file).slots_from(extent.file, extent.block).next() else { return };
        let Some(chunks) = self.unreadable.get_mut(&slot.object) else { return };
        let count = chunks.extract_if(.., |chunk| chunk.extent == extent).count();
        if chunks.is_empty() {
            self.unreadable.remove(&slot.object);
        }
        self.faults_mut(drive_of(extent.file)).unreadable -= count;
    }

    /// An operator gives up what cannot be read now. Each chunk and file gets one more attempt.
    pub fn give_up_unreadable(&mut self) {
        for chunk in self.unreadable.values_mut().flatten() {
            chunk.is_given_up = true;
        }
        for rescan in
            self.drives.iter_mut().filter_map(|drive| drive.faults.rescan.as_mut()).filter(|rescan| !rescan.is_loading)
        {
            rescan.give_up = if Mutant::GiveUpUnread.is_planted() { GiveUpState::Done } else { GiveUpState::Requested };
        }
    }

    /// Stops waiting for absent files once the core has lacked nothing for a while: the log names no chunk of them.
    pub fn forget_absent_files(&mut self, lacks_nothing: bool, now: Timestamp) {
        let rescans = self.drives.iter_mut().filter_map(|drive| drive.faults.rescan.as_mut());
        for rescan in rescans.filter(|rescan| rescan.is_incomplete && rescan.give_up == GiveUpState::default()) {
            rescan.complete_since = rescan.complete_since.or(Some(now)).filter(|_| lacks_nothing);
            if rescan.complete_since.is_some_and(|since| now >= since + ABSENT_TTL) {
                rescan.give_up = GiveUpState::Requested;
            }
        }
    }

    /// Up to `count` chunks of each drive: from files all over it, and of all ages, beginning with the oldest. A drive
    /// that has lost its contents may still return what was written since.
    pub fn sample(&self, count: usize) -> Vec<Slot> {
        let mut sample = Vec::new();
        for StoreDrive { space, .. } in &self.drives {
            let sampled = space.files.keys().step_by(space.files.len().div_ceil(count).max(1));
            // The next file with chunks stands in for an empty one.
            let mut files = Vec::from_iter(sampled.filter_map(|&id| Some(space.slots_from(id, 0).next()?.extent.file)));
            files.dedup();
            for &file in &files {
                let mut slots = Vec::from_iter(space.slots_from(file, 0).take_while(|slot| slot.extent.file == file));
                slots.sort_unstable_by_key(|slot| slot.birth);
                sample.extend(slots.iter().step_by(slots.len().div_ceil(count / files.len())));
            }
        }
        sample
    }

    /// The chunks to probe now. Report each to `on_probed`.
    pub fn take_probes(&mut self) -> Vec<Slot> {
        let mut slots = Vec::new();
        for StoreDrive { space, faults, .. } in &mut self.drives {
            faults.probe.take_if(|probe| probe.reads == 0 && probe.is_over);
            let Some(probe) = faults.probe.as_mut().filter(|probe| probe.reads == 0) else { continue };
            probe.is_over = true;
            for slot in space.slots_from(probe.file, probe.block).take(PROBE_READS) {
                probe.file = slot.extent.file;
                probe.block = slot.extent.block + 1;
                probe.reads += 1;
                slots.push(slot);
            }
        }
        slots
    }

    pub fn on_probed(&mut self, slot: &Slot, is_good: bool) {
        let probe = self.faults_mut(drive_of(slot.extent.file)).probe.as_mut().expect("it outlasts its reads");
        probe.reads -= 1;
        probe.is_over &= is_good;
    }

    /// Begins the scans that are due.
    pub fn rescan(&mut self, cx: &mut Context<'_>) {
        for StoreDrive { id, faults, .. } in &mut self.drives {
            let Some(rescan) = &mut faults.rescan else { continue };
            let skips_errors = rescan.give_up == GiveUpState::Requested;
            if rescan.due_at.take_if(|due_at| skips_errors || cx.now.mono >= *due_at).is_some() {
                if skips_errors {
                    rescan.give_up = GiveUpState::Scanning;
                }
                cx.out.push(Effect::DriveScan { drive: *id, skips_errors });
            }
        }
    }

    /// A scan has ended.
    pub fn on_scanned(&mut self, drive: DriveId, scanned: DriveScanResult, now: Timestamp) {
        let at = self.index_of(drive);
        let StoreDrive { space, faults, .. } = &mut self.drives[at];
        let mut rescan = faults.rescan.take().unwrap_or_default();
        rescan.is_loading = matches!(scanned, DriveScanResult::Loading { .. });
        rescan.is_incomplete = matches!(scanned, DriveScanResult::Incomplete { .. });
        rescan.is_listed |= scanned != DriveScanResult::Nothing;
        if let DriveScanResult::Partly { last }
        | DriveScanResult::Loading { last }
        | DriveScanResult::Incomplete { last: Some(last) } = scanned
        {
            space.number_files_from(FileId(last.0 + 1));
        }
        if rescan.give_up == GiveUpState::Scanning {
            rescan.give_up = GiveUpState::Done;
        }
        rescan.wait = (rescan.wait + READ_RETRY).min(RESCAN_INTERVAL_MAX);
        rescan.due_at = Some(if rescan.is_loading { now } else { now + rescan.wait });
        faults.rescan = (scanned != DriveScanResult::All).then_some(rescan);
    }

    fn faults_of(&self, slot: &Slot) -> &DriveHealth {
        &self.drives[self.index_of(drive_of(slot.extent.file))].faults
    }

    fn faults_mut(&mut self, drive: DriveId) -> &mut DriveHealth {
        let at = self.index_of(drive);
        &mut self.drives[at].faults
    }
}
