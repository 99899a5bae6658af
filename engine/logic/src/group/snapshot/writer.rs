//! Turns a frozen state into the files of a snapshot, step by step.
//!
//! ```text
//! small items, numbered values -> root
//! descriptions, then rows      -> page files, unless a page is stored already; where each is -> root
//! page files durable -> root durable -> descriptions may leave memory
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use proto::checksum::crc32;
use proto::codec::{Encoder, encode_piece};
use proto::ids::LogIndex;
use proto::pages::{DescriptionPageItem, PageRef};
use proto::snapshot::{PIECE_ITEMS_MAX, SnapshotPiece};

use super::catalog::Catalog;
use super::layout::{HEADER_BYTES, PIECE_HEADER_BYTES, SnapshotHeader, header_of_pages, put_piece, seed_of};
use crate::group::log::SnapshotId;
use crate::group::state::{DescriptionPage, FrozenTables, PackedDescriptions, State, decode_descriptions};
use crate::io::events::{PageFile, SnapshotFile};
use crate::io::limits::PAGE_FILE_BYTES;
use crate::io::mutant::{Mutant, sized};

/// Bytes that are gathered for one write. This also bounds the work of a step.
const WRITE_BYTES: usize = 128 << 10;

/// What has to happen next. Each must be complete before the next one begins.
#[derive(Debug)]
pub enum WriteStep {
    /// As `Effect::SnapshotWrite`: the file, the offset and the bytes.
    Write(SnapshotFile, u64, Vec<u8>),
    /// As `Effect::SnapshotFinish`.
    Finish(SnapshotFile),
    /// Call `supply` with this page of descriptions, which begins at that record.
    Fetch(LogIndex, PageRef),
    /// Call `finish`.
    Done,
}

/// What a snapshot builds on.
#[derive(Debug, Default)]
pub struct SnapshotBase {
    /// The catalog of the state's last snapshot.
    pub catalog: Arc<Catalog>,
    /// Files whose pages are to be written again.
    pub carried: BTreeSet<PageFile>,
    /// The stored descriptions after this record are in the files of another node.
    pub foreign_after: Option<LogIndex>,
    /// The number of the first page file to write. Earlier numbers at this index are in use.
    pub first_part: u32,
}

/// A durable snapshot.
#[derive(Debug, Default)]
pub struct WrittenSnapshot {
    /// Its place in the log.
    pub id: SnapshotId,
    /// The size of its root.
    pub bytes: u64,
    /// The page files that it has written, with their lengths.
    pub files: BTreeMap<PageFile, u64>,
    /// The stored pages, on which the next snapshot builds.
    pub catalog: Catalog,
}

/// Writes one incremental snapshot in small steps, so that commits go on.
pub struct SnapshotWriter {
    header: SnapshotHeader,
    base: SnapshotBase,
    tables: FrozenTables,
    root: PieceBuffer,
    pages: Option<(PageFile, PieceBuffer)>,
    /// Pages that are not in `root` yet.
    listed: SnapshotPiece,
    fetching: Option<(LogIndex, DescriptionPage, PageRef)>,
    /// The pages of descriptions that were written.
    described: Vec<DescriptionPageItem>,
    steps: VecDeque<WriteStep>,
    written: WrittenSnapshot,
    encoder: Encoder,
}

/// The pieces of a file, and of its copy if it has one.
struct PieceBuffer {
    files: Vec<SnapshotFile>,
    seed: u32,
    /// The number of the next piece.
    number: u64,
    /// The file offset at which `gathered` begins.
    offset: u64,
    gathered: Vec<u8>,
}

impl SnapshotWriter {
    /// Freezes the state, which must be that at `id`.
    pub fn new(state: &mut State, id: SnapshotId, base: SnapshotBase) -> SnapshotWriter {
        let header = SnapshotHeader { id, cluster: state.cluster().id() };
        SnapshotWriter {
            header,
            base,
            tables: state.freeze_with_pages(),
            root: PieceBuffer::new(vec![SnapshotFile::Root(id.index)], &header.encode()),
            pages: None,
            listed: SnapshotPiece::default(),
            fetching: None,
            described: Vec::new(),
            steps: VecDeque::new(),
            written: WrittenSnapshot { id, ..WrittenSnapshot::default() },
            encoder: Encoder::new(),
        }
    }

    /// The next step. The state may have applied further records.
    pub fn step(&mut self, state: &mut State) -> WriteStep {
        loop {
            if let Some(step) = self.steps.pop_front() {
                return step;
            }
            if let Some((first, _, page)) = self.fetching {
                return WriteStep::Fetch(first, page);
            }
            if self.written.bytes > 0 {
                return WriteStep::Done;
            }
            if Mutant::SettledBeforeRoot.is_planted() {
                for item in self.described.drain(..) {
                    state.descriptions_mut().mark_stored(&item);
                }
            }
            self.advance(state);
        }
    }

    /// Answers `WriteStep::Fetch`. Without a usable page, this returns false and the root lists it where it was.
    pub fn supply(&mut self, bytes: Option<&[u8]>) -> bool {
        let (first, page, stored) = self.fetching.take().expect("a page was asked for");
        let texts = bytes.and_then(decode_descriptions);
        match &texts {
            Some(texts) => self.write_descriptions(first, page.last, texts),
            None => self.keep_descriptions(first, &page, stored),
        }
        texts.is_some()
    }

    /// Answers `WriteStep::Done`.
    pub fn finish(self, state: &mut State) -> WrittenSnapshot {
        for item in &self.described {
            state.descriptions_mut().mark_stored(item);
        }
        self.written
    }

    /// The files that it may have begun.
    pub(super) fn files(&self) -> impl Iterator<Item = SnapshotFile> {
        self.root.files.iter().copied().chain(self.written.files.keys().flat_map(|file| file.copies()))
    }

    fn advance(&mut self, state: &mut State) {
        if self.listed.items() == PIECE_ITEMS_MAX {
            let listed = std::mem::take(&mut self.listed);
            return self.put_piece(&listed);
        }
        if let Some(piece) = state.take_piece().or_else(|| self.tables.take_interned()) {
            return self.put_piece(&piece);
        }
        if let Some((first, page)) = self.tables.take_descriptions() {
            return self.add_descriptions(first, page);
        }
        let SnapshotBase { catalog, carried, .. } = &self.base;
        let is_wanted = |id| catalog.rows.get(&id).is_none_or(|page| carried.contains(&PageFile::from_page(page)));
        let Some((id, bytes)) = self.tables.take_rows(&is_wanted) else { return self.end() };
        let page = match bytes {
            Some(bytes) => self.put_page(&bytes),
            None => catalog.rows[&id],
        };
        self.written.catalog.rows.insert(id, page);
        self.written.catalog.count(&page, page.length.into());
        self.listed.pages.push(page);
    }

    fn add_descriptions(&mut self, first: LogIndex, page: DescriptionPage) {
        let is_foreign = self.base.foreign_after.is_some_and(|own| first > own);
        match (page.stored, &page.texts) {
            (Some(stored), _) if !is_foreign && !self.base.carried.contains(&PageFile::from_page(&stored)) => {
                self.keep_descriptions(first, &page, stored);
            }
            (_, Some(texts)) => self.write_descriptions(first, page.last, texts),
            (stored, None) => self.fetching = Some((first, page, stored.expect("it is not in memory"))),
        }
    }

    fn keep_descriptions(
        &mut self,
        first: LogIndex,
        &DescriptionPage { last, count, rows, .. }: &DescriptionPage,
        page: PageRef,
    ) {
        self.written.catalog.count(&page, u64::from(page.length) * u64::from(rows) / u64::from(count.max(rows)));
        self.listed.description_pages.push(DescriptionPageItem { first, last, count, page });
    }

    fn write_descriptions(&mut self, first: LogIndex, last: LogIndex, texts: &PackedDescriptions) {
        let (bytes, count) = self.tables.page_of(texts, first, last);
        let item = DescriptionPageItem { first, last, count, page: self.put_page(&bytes) };
        self.written.catalog.count(&item.page, bytes.len() as u64);
        self.listed.description_pages.push(item);
        self.described.push(item);
    }

    fn put_piece(&mut self, piece: &SnapshotPiece) {
        if piece.head.is_some() || piece.items() > 0 {
            self.root.put(Some(encode_piece(&mut self.encoder, piece)), &mut self.steps);
        }
    }

    fn put_page(&mut self, bytes: &[u8]) -> PageRef {
        if self.pages.as_ref().is_some_and(|(_, output)| output.length() >= sized(PAGE_FILE_BYTES, 4096)) {
            self.end_pages();
        }
        let (file, output) = self.pages.get_or_insert_with(|| {
            let file =
                PageFile { index: self.header.id.index, part: self.base.first_part + self.written.files.len() as u32 };
            self.written.files.insert(file, 0);
            (file, PieceBuffer::new(file.copies().to_vec(), &header_of_pages(file, self.header.cluster)))
        });
        let offset = output.length() as u32 + PIECE_HEADER_BYTES as u32;
        output.put(Some(bytes), &mut self.steps);
        PageRef { index: file.index, part: file.part, offset, length: bytes.len() as u32, checksum: crc32(bytes) }
    }

    fn end_pages(&mut self) {
        if let Some((file, mut output)) = self.pages.take() {
            self.written.files.insert(file, output.end(&mut self.steps));
        }
    }

    fn end(&mut self) {
        let listed = std::mem::take(&mut self.listed);
        self.put_piece(&listed);
        if !Mutant::RootBeforePages.is_planted() {
            self.end_pages();
        }
        self.written.bytes = self.root.end(&mut self.steps);
        self.end_pages();
    }
}

impl PieceBuffer {
    fn new(files: Vec<SnapshotFile>, header: &[u8; HEADER_BYTES]) -> PieceBuffer {
        PieceBuffer { files, seed: seed_of(header), number: 0, offset: 0, gathered: header.to_vec() }
    }

    fn length(&self) -> u64 {
        self.offset + self.gathered.len() as u64
    }

    fn put(&mut self, payload: Option<&[u8]>, steps: &mut VecDeque<WriteStep>) {
        put_piece(self.seed, self.number, payload, &mut self.gathered);
        self.number += 1;
        if payload.is_none() || self.gathered.len() >= sized(WRITE_BYTES, 1024) {
            steps.extend(self.files.iter().map(|&file| WriteStep::Write(file, self.offset, self.gathered.clone())));
            self.offset = self.length();
            self.gathered.clear();
        }
    }

    /// Writes the end piece, finishes the file, and returns its length.
    fn end(&mut self, steps: &mut VecDeque<WriteStep>) -> u64 {
        self.put(None, steps);
        steps.extend(self.files.iter().copied().map(WriteStep::Finish));
        self.offset
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "writer_test.rs"]
mod tests;
