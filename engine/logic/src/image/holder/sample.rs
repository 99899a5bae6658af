//! Reads a few chunks of each drive when the leader wants to rely on them: an idle drive may have failed unnoticed.
//! Faults are noted as for any read.

use crate::image::store::chunks::{ChunkStore, ReadPurpose};
use crate::io::context::Context;
use crate::io::limits::{PROBE_READS, SAMPLE_READS};
use crate::io::mutant::Mutant;

/// The state of one sample. Core 0 asks for one at a time.
#[derive(Debug, Default)]
pub(crate) struct DriveSample {
    /// The number of reads in flight.
    reads: usize,
    has_read: bool,
}

impl DriveSample {
    pub fn begin(&mut self, cx: &mut Context<'_>, chunks: &mut ChunkStore, cores: u16) {
        let count = (SAMPLE_READS / usize::from(cores)).clamp(1, PROBE_READS);
        let slots = if Mutant::RelyWithoutReading.is_planted() { Vec::new() } else { chunks.drives.sample(count) };
        *self = DriveSample { reads: slots.len(), has_read: slots.is_empty() };
        for slot in slots {
            chunks.read(cx, slot, ReadPurpose::Sample);
        }
    }

    pub fn on_read(&mut self, is_good: bool) {
        self.reads -= 1;
        self.has_read |= is_good;
    }

    /// Whether any read succeeded; `None` until all have ended. Reads may also fail for lack of file descriptors.
    pub fn has_read(&self) -> Option<bool> {
        (self.reads == 0).then_some(self.has_read)
    }
}
