//! The index of the pages that a snapshot has on disk. The next snapshot writes only those that it does not find here.

use std::collections::BTreeMap;

use proto::checksum::crc32;
use proto::pages::PageRef;

use super::layout::piece_bytes;
use crate::group::state::PageId;
use crate::io::events::PageFile;

/// The index of the pages that a snapshot has on disk. It belongs to the state that was written or loaded, and to no
/// other.
#[derive(Debug, Default)]
pub struct Catalog {
    pub(super) rows: BTreeMap<PageId, PageRef>,
    /// For each file, the bytes that its pages in use would take if they were written again.
    pub(super) used_bytes: BTreeMap<PageFile, u64>,
}

impl Catalog {
    /// Counts `bytes` of a page that the root lists as in use.
    pub(super) fn count(&mut self, page: &PageRef, bytes: u64) {
        *self.used_bytes.entry(PageFile::from_page(page)).or_default() += piece_bytes(bytes as usize) as u64;
    }

    /// The files that the root needs.
    pub fn files(&self) -> impl Iterator<Item = PageFile> {
        self.used_bytes.keys().copied()
    }
}

/// Whether these are the bytes of that page.
pub(super) fn is_page(page: &PageRef, bytes: &[u8]) -> bool {
    bytes.len() == page.length as usize && crc32(bytes) == page.checksum
}
