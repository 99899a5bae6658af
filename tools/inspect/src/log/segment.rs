//! One mapped segment, read past its damaged places.

use std::path::PathBuf;

use disk::log_files::SegmentMap;
use logic::group::log::layout::{ENTRY_ALIGN_BYTES, SEGMENT_HEADER_BYTES};
use logic::group::log::{DecodedEntry, EntryError, EntryKind, LogPosition, SegmentHeader, SegmentReader};

/// A memory-mapped segment whose header was intact when it was opened.
pub struct MappedSegment {
    pub path: PathBuf,
    pub header: SegmentHeader,
    pub(super) map: SegmentMap,
    /// A running node may be writing from here on, so what is no entry there is no damage.
    pub(super) writing_from: Option<LogPosition>,
}

/// Bytes that are in use, and are no entry.
#[derive(Clone, Copy)]
pub struct SegmentDamage {
    pub offset: u32,
    pub reason: EntryError,
    /// The bytes in use from `offset` on.
    pub used_bytes: u32,
}

impl MappedSegment {
    pub fn bytes(&self) -> &[u8] {
        &self.map
    }

    /// `None` once its node has reused the file for newer entries.
    pub fn reader(&self) -> Option<SegmentReader<'_>> {
        SegmentReader::new(&self.map).ok().filter(|reader| *reader.header() == self.header)
    }

    /// Every entry and every damaged place, in order.
    pub fn walk(&self) -> impl Iterator<Item = Result<DecodedEntry<'_>, SegmentDamage>> {
        let reader = self.reader();
        let used_end = reader.map_or(0, |reader| reader.used_end(0));
        let mut next = Some(SEGMENT_HEADER_BYTES);
        std::iter::from_fn(move || {
            let offset = next.take()?;
            let is_being_written =
                self.writing_from.is_some_and(|from| from <= LogPosition { segment: self.header.segment, offset });
            match reader?.entry(offset) {
                Ok(found) => {
                    next = (found.header.kind != EntryKind::Seal).then_some(found.next);
                    Some(Ok(found))
                }
                Err(_) if offset >= used_end || is_being_written => None,
                Err(reason) => {
                    next = self.reader()?.resync(offset + ENTRY_ALIGN_BYTES).next().map(|found| found.offset);
                    Some(Err(SegmentDamage { offset, reason, used_bytes: used_end - offset }))
                }
            }
        })
    }
}
