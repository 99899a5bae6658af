//! The page files of this node: reads a page from whichever copy is intact, chooses the files whose pages the next
//! snapshot carries over, and removes those that nothing uses.

// The two snapshots that are kept share pages, which is why each page is written to two files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::ids::{CoreAddress, LogIndex};
use proto::pages::PageRef;

use super::catalog::{Catalog, is_page};
use super::writer::SnapshotBase;
use crate::io::context::Context;
use crate::io::events::{DiskError, Effect, PageFile, SnapshotFile, Ticket};
use crate::io::limits::PAGE_FILE_BYTES;
use crate::io::mutant::{Mutant, sized};

/// A smaller file counts as one of this size, so that small ones do not pile up.
const FILE_BYTES_MIN: u64 = 256 << 10;
/// The most files whose pages one snapshot carries over.
const CARRIED_MAX: usize = 16;
/// A snapshot carries over no further file once it has this many bytes to write.
const CARRIED_BYTES: u64 = PAGE_FILE_BYTES / 4;

/// Why a page is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PageReadPurpose {
    /// For a query; the descriptions begin at this record.
    Describe(LogIndex),
    /// For the snapshot job that waits for this ticket; the descriptions begin at this record.
    Carry(LogIndex, Ticket),
    /// For a node that receives a snapshot.
    Send(CoreAddress),
}

/// A read, and the page if a copy had it.
pub(super) type PageRead = (PageReadPurpose, PageRef, Option<Vec<u8>>);

/// Reads, compacts and removes the page files of this node's snapshots.
#[derive(Debug, Default)]
pub(super) struct PageFiles {
    lengths: BTreeMap<PageFile, u64>,
    /// The sum of `lengths`.
    bytes: u64,
    /// How many of those bytes `catalog` uses.
    used_bytes: u64,
    /// Files of which at least one copy is damaged or missing.
    damaged: BTreeSet<PageFile>,
    /// The catalog of the current state, even if its root is damaged.
    catalog: Arc<Catalog>,
    reads: BTreeMap<Ticket, (PageReadPurpose, PageRef, u8)>,
}

impl PageFiles {
    pub fn new(found: &BTreeMap<SnapshotFile, u64>, catalog: Catalog) -> PageFiles {
        let mut files = PageFiles::default();
        let mut lengths = BTreeMap::new();
        for (file, &length) in found {
            let SnapshotFile::Pages(file, _) = *file else { continue };
            lengths.insert(file, length);
            if file.copies().iter().any(|copy| found.get(copy) != Some(&length)) {
                files.damaged.insert(file);
            }
        }
        for file in catalog.files() {
            if !lengths.contains_key(&file) {
                files.damaged.insert(file);
            }
            lengths.entry(file).or_default();
        }
        files.add(lengths, catalog);
        files
    }

    /// Adds the files that a new snapshot has written, and adopts its catalog.
    pub fn add(&mut self, lengths: BTreeMap<PageFile, u64>, catalog: Catalog) {
        self.bytes += lengths.values().sum::<u64>();
        self.lengths.extend(lengths);
        self.used_bytes = catalog.used_bytes.values().sum();
        self.catalog = Arc::new(catalog);
    }

    /// The size of all page files on disk, counting both copies.
    pub fn bytes(&self) -> u64 {
        2 * self.bytes
    }

    /// The most that a snapshot writes to carry pages over.
    pub fn carried_bytes_max(&self) -> u64 {
        2 * self.used_bytes.min(PAGE_FILE_BYTES)
    }

    pub fn has(&self, file: PageFile) -> bool {
        self.lengths.contains_key(&file)
    }

    /// The files from this one on.
    pub fn files_from(&self, first: PageFile) -> impl Iterator<Item = PageFile> {
        self.lengths.range(first..).map(|(file, _)| *file)
    }

    pub fn note_damaged(&mut self, file: PageFile) {
        if self.has(file) && self.damaged.insert(file) {
            tracing::error!(
                index = file.index.0,
                part = file.part,
                "a page file is damaged and will be replaced. Check the disk"
            );
        }
    }

    /// Whether further snapshots would replace a damaged file, or free much space. `has_shrunk`: whether the state has
    /// halved since the last snapshot.
    pub fn needs_compaction(&self, has_shrunk: bool) -> bool {
        let needed = if has_shrunk { 0 } else { 2 * self.used_bytes };
        !self.damaged.is_empty() || self.bytes > needed + sized(CARRIED_BYTES, 32 << 10)
    }

    /// The base for a snapshot at `index`. Damaged files are carried over first, then the sparsest.
    pub fn base(&self, index: LogIndex) -> SnapshotBase {
        let mut candidates = Vec::new();
        for (&file, &used) in &self.catalog.used_bytes {
            let is_sparse = 2 * used < self.lengths[&file].max(sized(FILE_BYTES_MIN, 0));
            let is_sound = !self.damaged.contains(&file);
            if is_sparse || !is_sound {
                candidates.push((is_sound, used, file));
            }
        }
        candidates.sort_unstable();
        let mut carried = BTreeSet::new();
        let mut bytes = 0;
        for (_, used, file) in candidates.into_iter().take(CARRIED_MAX) {
            if bytes < CARRIED_BYTES {
                carried.insert(file);
            }
            bytes += used;
        }
        SnapshotBase {
            catalog: Arc::clone(&self.catalog),
            carried,
            foreign_after: None,
            first_part: self.first_part(index),
        }
    }

    /// The first unused part number at `index`. A damaged root is rewritten under its index, while its page files are
    /// still in use.
    pub fn first_part(&self, index: LogIndex) -> u32 {
        self.files_from(PageFile { index, part: 0 })
            .filter(|file| file.index == index)
            .last()
            .map_or(0, |file| file.part + 1)
    }

    /// Removes the files that neither the state, nor a read, nor a root uses.
    pub fn sweep(&mut self, cx: &mut Context<'_>, has_root: impl Fn(&PageFile) -> bool) {
        let is_used = |file: &PageFile| {
            self.catalog.used_bytes.contains_key(file)
                || has_root(file) && !Mutant::PagesOfOlderRootGo.is_planted()
                || self.reads.values().any(|(_, page, _)| PageFile::from_page(page) == *file)
        };
        for (file, length) in self.lengths.extract_if(.., |file, _| !is_used(file)) {
            self.bytes -= length;
            self.damaged.remove(&file);
            cx.out.extend(file.copies().map(|file| Effect::SnapshotRemove { file }));
        }
    }

    pub fn reads(&self) -> usize {
        self.reads.len()
    }

    pub fn is_reading(&self, ticket: Ticket) -> bool {
        self.reads.contains_key(&ticket)
    }

    /// Starts to read a page, unless the same read is under way.
    pub fn read(&mut self, cx: &mut Context<'_>, purpose: PageReadPurpose, page: PageRef) {
        if !self.reads.values().any(|read| (read.0, read.1) == (purpose, page)) {
            self.read_copy(cx, purpose, page, 0);
        }
    }

    /// Completes a read. Returns `None` while the other copy is tried.
    pub fn on_read(
        &mut self,
        cx: &mut Context<'_>,
        ticket: Ticket,
        result: Result<Vec<u8>, DiskError>,
    ) -> Option<PageRead> {
        let (purpose, page, copy) = self.reads.remove(&ticket)?;
        match result {
            Ok(bytes) if is_page(&page, &bytes) => return Some((purpose, page, Some(bytes))),
            Err(DiskError::Refused) => {}
            Ok(_) | Err(_) => self.note_damaged(PageFile::from_page(&page)),
        }
        if copy == 0 {
            self.read_copy(cx, purpose, page, 1);
            return None;
        }
        Some((purpose, page, None))
    }

    fn read_copy(&mut self, cx: &mut Context<'_>, purpose: PageReadPurpose, page: PageRef, copy: u8) {
        let ticket = cx.tickets.next();
        self.reads.insert(ticket, (purpose, page, copy));
        let file = SnapshotFile::Pages(PageFile::from_page(&page), copy);
        cx.out.push(Effect::SnapshotRead { ticket, file, offset: page.offset.into(), length: page.length });
    }
}
