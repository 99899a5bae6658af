//! The order in which a scrub pass reads: each drive by ascending blocks, in bursts, so that a hard disk rarely seeks.
//!
//! A pass skips the chunks that were written after it began, or it might never end. So a chunk that moves meanwhile is
//! checked by the pass or by its move, which reads it, too. The next pass reads the new copy.

use proto::limits::CHUNK_BYTES_MAX;

use crate::image::store::drives::Drives;
use crate::image::store::layout::{drive_of, first_file};
use crate::image::store::slot::Slot;
use crate::io::bookmark::{BlockPosition, ScrubCursor};
use crate::io::mutant::Mutant;

/// Bytes that are read without a pause from the fullest drive. Others get less, so that all end together.
const BURST_BYTES: u64 = 8 << 20;
/// The most reads in flight on each drive.
const READS_MAX: usize = 16;
/// The most bytes being read from each drive.
const READING_BYTES_MAX: u64 = CHUNK_BYTES_MAX as u64;
/// Slots of each drive that are looked at in one turn.
const SLOTS_PER_TURN_MAX: usize = 256;

/// The scans of one pass, one for each drive.
#[derive(Debug)]
pub(super) enum DriveScans {
    /// The scans begin at this cursor, once all files are loaded.
    Due(ScrubCursor),
    Running {
        births_end: u64,
        scans: Vec<DriveScan>,
    },
}

/// The scan of one drive.
#[derive(Debug)]
pub(super) struct DriveScan {
    next: BlockPosition,
    /// The bytes left in the current burst.
    burst_bytes: u64,
    /// The reads in flight, by ascending position.
    reads: Vec<Slot>,
    /// The entries of `reads` that the OS refused, and that must be repeated.
    refused: Vec<Slot>,
    is_done: bool,
}

impl DriveScans {
    /// The chunks to read now. New bursts begin only if the pass `has_time`.
    pub fn advance(&mut self, drives: &Drives, has_time: bool, is_claimed: impl Fn(&Slot) -> bool) -> Vec<Slot> {
        let (births_end, scans) = match self {
            DriveScans::Running { births_end, scans } => (*births_end, scans),
            DriveScans::Due(cursor) => {
                *self = DriveScans::begin(cursor, drives);
                return self.advance(drives, has_time, is_claimed);
            }
        };
        let is_due =
            |slot: &Slot| (slot.birth < births_end || Mutant::ScrubChasesSenders.is_planted()) && is_claimed(slot);
        let mut slots = Vec::new();
        if has_time {
            for scan in scans.iter_mut() {
                scan.repeat_refused(drives, &mut slots);
            }
        }
        for (scan, (_, bytes)) in scans.iter_mut().zip(drives.stored()).filter(|(scan, _)| !scan.is_done) {
            if has_time && scan.burst_bytes == 0 {
                scan.burst_bytes = 1 + bytes / drives.fullest_bytes().div_ceil(BURST_BYTES).max(1);
            }
            scan.advance(drives, &is_due, &mut slots);
        }
        slots
    }

    /// A read of `advance` has ended. One that the system refused has checked nothing, so it is repeated.
    pub fn on_read(&mut self, slot: &Slot, is_refused: bool) {
        let DriveScans::Running { scans, .. } = self else { return };
        for scan in scans {
            if is_refused && scan.reads.contains(slot) {
                scan.refused.push(*slot);
            } else {
                scan.reads.retain(|read| read.extent != slot.extent);
            }
        }
    }

    pub fn are_done(&self) -> bool {
        let DriveScans::Running { scans, .. } = self else { return false };
        let mut ends = scans.iter().map(|scan| scan.is_done && scan.reads.is_empty());
        if Mutant::ScrubEndsWithOneDrive.is_planted() { ends.any(|is| is) } else { ends.all(|is| is) }
    }

    /// Where the next process continues.
    pub fn cursor(&self) -> ScrubCursor {
        match self {
            DriveScans::Due(cursor) => cursor.clone(),
            DriveScans::Running { births_end, scans } => {
                let unread = |scan: &DriveScan| scan.reads.first().map_or(scan.next, position_of);
                ScrubCursor { births_end: Some(*births_end), positions: scans.iter().map(unread).collect() }
            }
        }
    }

    fn begin(cursor: &ScrubCursor, drives: &Drives) -> DriveScans {
        let scans = drives.stored().map(|(drive, _)| {
            let noted = cursor.positions.iter().find(|position| drive_of(position.file) == drive);
            let next = noted.copied().unwrap_or(BlockPosition { file: first_file(drive), block: 0 });
            DriveScan { next, burst_bytes: 0, reads: Vec::new(), refused: Vec::new(), is_done: false }
        });
        DriveScans::Running { births_end: cursor.births_end.unwrap_or(drives.births_end()), scans: scans.collect() }
    }
}

impl DriveScan {
    fn advance(&mut self, drives: &Drives, is_due: &dyn Fn(&Slot) -> bool, slots: &mut Vec<Slot>) {
        if !self.may_read() {
            return;
        }
        let mut following = drives.slots_from(self.next.file, self.next.block);
        for _ in 0..SLOTS_PER_TURN_MAX {
            let Some(slot) = following.next() else {
                self.is_done = true;
                return;
            };
            self.next = BlockPosition { block: slot.extent.block + 1, ..position_of(&slot) };
            if is_due(&slot) {
                self.burst_bytes = self.burst_bytes.saturating_sub(slot.length.into());
                self.reads.push(slot);
                slots.push(slot);
                if !self.may_read() {
                    return;
                }
            }
        }
    }

    fn repeat_refused(&mut self, drives: &Drives, slots: &mut Vec<Slot>) {
        for slot in self.refused.drain(..) {
            // It may have been freed or moved since.
            if drives.slots_from(slot.extent.file, slot.extent.block).next() == Some(slot) {
                slots.push(slot);
            } else {
                self.reads.retain(|read| *read != slot);
            }
        }
    }

    fn may_read(&self) -> bool {
        self.burst_bytes > 0
            && self.reads.len() < READS_MAX
            && self.reads.iter().map(|slot| u64::from(slot.length)).sum::<u64>() < READING_BYTES_MAX
    }
}

fn position_of(slot: &Slot) -> BlockPosition {
    BlockPosition { file: slot.extent.file, block: slot.extent.block }
}
