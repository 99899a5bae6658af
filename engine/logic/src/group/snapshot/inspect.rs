//! Reads, for tools, the parts of page files that a start does not: descriptions, and the second copies.

use std::ops::RangeInclusive;

use proto::ids::{ClusterId, LogIndex};
use proto::limits::SNAPSHOT_PART_BYTES_MAX;

use super::load::{LoadError, SnapshotChecker, read_page};
use crate::group::state::{State, decode_descriptions};
use crate::io::events::{PageFile, SnapshotFile};
use crate::io::start::PageSource;

/// Brings the descriptions of these records into memory, as far as they can be read. Returns the last error.
pub fn describe(state: &mut State, records: RangeInclusive<LogIndex>, pages: &dyn PageSource) -> Result<(), LoadError> {
    let first = state.descriptions().page_of(*records.start()).map_or(*records.start(), |(first, _)| first);
    let stored = state.descriptions().stored_after(LogIndex(first.0.saturating_sub(1)));
    let mut result = Ok(());
    for (first, page) in stored.take_while(|(first, _)| first <= records.end()).collect::<Vec<_>>() {
        match read_page(pages, &page)
            .and_then(|bytes| decode_descriptions(&bytes).ok_or(LoadError::Page(PageFile::from_page(&page))))
        {
            Ok(texts) => state.descriptions_mut().replace(first, texts),
            Err(error) => result = Err(error),
        }
    }
    result
}

/// Whether each page of descriptions is intact in some copy.
pub fn check_descriptions(state: &State, pages: &dyn PageSource) -> Result<(), LoadError> {
    state.descriptions().stored_after(LogIndex(0)).try_for_each(|(_, page)| read_page(pages, &page).map(drop))
}

/// Whether one copy of a page file is intact.
pub fn check_copy(pages: &dyn PageSource, file: PageFile, copy: u8, cluster: ClusterId) -> Result<(), LoadError> {
    let mut checking = SnapshotChecker::for_pages(file, cluster);
    for offset in (0..).step_by(SNAPSHOT_PART_BYTES_MAX) {
        let read = pages.read(SnapshotFile::Pages(file, copy), offset, SNAPSHOT_PART_BYTES_MAX as u32);
        let bytes = read.map_err(|_| LoadError::Unreadable(file))?;
        if bytes.is_empty() {
            break;
        }
        checking.feed(&bytes)?;
    }
    checking.finish()
}
