//! Reads a snapshot as its bytes arrive, from a file or from another node: checks it, or builds a state from it.
//!
//! A start loads all rows, but no descriptions.

use std::collections::{BTreeSet, VecDeque};

use proto::codec::{DecodeError, decode_piece};
use proto::ids::ClusterId;
use proto::limits::SNAPSHOT_PART_BYTES_MAX;
use proto::pages::PageRef;

use super::catalog::{Catalog, is_page};
use super::layout::{HEADER_BYTES, SnapshotFormatError, SnapshotHeader, header_of_pages, piece_at, seed_of};
use crate::group::log::SnapshotId;
use crate::group::state::{BadSnapshot, State, StateBuilder};
use crate::io::events::PageFile;
use crate::io::start::PageSource;

/// Why bytes are not a snapshot of this cluster.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The file is damaged.
    #[error(transparent)]
    Layout(#[from] SnapshotFormatError),
    /// A piece cannot be decoded.
    #[error("piece {number}: {error}")]
    Decode {
        /// The piece's number.
        number: u64,
        /// The decoder's error.
        #[source]
        error: DecodeError,
    },
    /// A piece contradicts earlier ones.
    #[error("piece {number}: {error}")]
    State {
        /// The piece's number.
        number: u64,
        /// The contradiction.
        #[source]
        error: BadSnapshot,
    },
    /// The snapshot belongs to another cluster, or to another position in the log.
    #[error("it is the snapshot of index {index} of cluster {cluster}")]
    Foreign {
        /// Its index.
        index: u64,
        /// Its cluster.
        cluster: ClusterId,
    },
    /// Both copies of a page are damaged, or missing.
    #[error("both copies of its page file {}-{} are damaged or missing", .0.index.0, .0.part)]
    Page(PageFile),
    /// A page may be intact, but cannot be read now.
    #[error("its page file {}-{} cannot be read", .0.index.0, .0.part)]
    Unreadable(PageFile),
    /// It ends too early.
    #[error("it ends too early, after piece {number}")]
    CutOff {
        /// The last complete piece.
        number: u64,
    },
}

/// Checks the bytes of a snapshot as they arrive, in parts of any size: header, pieces, end, with their checksums.
#[derive(Debug)]
pub struct SnapshotChecker {
    expected: [u8; HEADER_BYTES],
    seed: u32,
    has_header: bool,
    /// The number of the next piece.
    number: u64,
    /// The start of an incomplete piece.
    rest: Vec<u8>,
    is_complete: bool,
}

impl SnapshotChecker {
    /// Begins to check a snapshot with that header.
    pub fn new(expected: SnapshotHeader) -> SnapshotChecker {
        SnapshotChecker::with_header(expected.encode())
    }

    /// Begins to check a copy of a page file.
    pub fn for_pages(file: PageFile, cluster: ClusterId) -> SnapshotChecker {
        SnapshotChecker::with_header(header_of_pages(file, cluster))
    }

    fn with_header(expected: [u8; HEADER_BYTES]) -> SnapshotChecker {
        let seed = seed_of(&expected);
        SnapshotChecker { expected, seed, has_header: false, number: 0, rest: Vec::new(), is_complete: false }
    }

    /// Takes the next bytes of the file.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<(), LoadError> {
        self.feed_to(bytes, |_, _| Ok(()))
    }

    /// Whether the end was reached.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// The file has no more bytes.
    pub fn finish(&self) -> Result<(), LoadError> {
        if self.is_complete { Ok(()) } else { Err(LoadError::CutOff { number: self.number.saturating_sub(1) }) }
    }

    /// Like `feed`, but also passes each piece with its number to `on_piece`.
    fn feed_to(
        &mut self,
        bytes: &[u8],
        on_piece: impl FnMut(u64, &[u8]) -> Result<(), LoadError>,
    ) -> Result<(), LoadError> {
        if self.rest.is_empty() {
            let used = self.read(bytes, on_piece)?;
            self.rest.extend_from_slice(&bytes[used..]);
            return Ok(());
        }
        let mut rest = std::mem::take(&mut self.rest);
        rest.extend_from_slice(bytes);
        let used = self.read(&rest, on_piece)?;
        rest.drain(..used);
        self.rest = rest;
        Ok(())
    }

    /// Reads all complete pieces. Returns how many bytes they take.
    fn read(
        &mut self,
        bytes: &[u8],
        mut on_piece: impl FnMut(u64, &[u8]) -> Result<(), LoadError>,
    ) -> Result<usize, LoadError> {
        let mut used = 0;
        if !self.has_header {
            if bytes.len() < HEADER_BYTES {
                return Ok(0);
            }
            if !bytes.starts_with(&self.expected) {
                let found = SnapshotHeader::decode(bytes)?;
                return Err(LoadError::Foreign { index: found.id.index.0, cluster: found.cluster });
            }
            self.has_header = true;
            used = HEADER_BYTES;
        }
        while !self.is_complete
            && let Some(found) = piece_at(self.seed, self.number, &bytes[used..])?
        {
            used += found.bytes;
            let number = self.number;
            self.number += 1;
            let Some(payload) = found.payload else {
                self.is_complete = true;
                break;
            };
            on_piece(number, payload)?;
        }
        // Bytes after the end are ignored.
        Ok(if self.is_complete { bytes.len() } else { used })
    }
}

/// A snapshot that has only partly arrived: first its root, then the pages of rows that it lists.
#[derive(Debug)]
pub struct SnapshotLoader {
    header: SnapshotHeader,
    checker: SnapshotChecker,
    rebuild: StateBuilder,
    pages: VecDeque<PageRef>,
    catalog: Catalog,
}

impl SnapshotLoader {
    /// Begins to read a snapshot with that header.
    pub fn new(header: SnapshotHeader) -> SnapshotLoader {
        let rebuild = StateBuilder::new(header.id.index);
        SnapshotLoader {
            header,
            checker: SnapshotChecker::new(header),
            rebuild,
            pages: VecDeque::new(),
            catalog: Catalog::default(),
        }
    }

    /// Like `new`, for a node that keeps the descriptions of its earlier state.
    pub(super) fn after(header: SnapshotHeader, earlier: &State) -> SnapshotLoader {
        let mut loader = SnapshotLoader::new(header);
        loader.rebuild.keep_descriptions(earlier);
        loader
    }

    /// Takes the next bytes of the root, in parts of any size.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<(), LoadError> {
        self.checker.feed_to(bytes, |number, payload| {
            let piece = decode_piece(payload).map_err(|error| LoadError::Decode { number, error })?;
            if let Some(head) = piece.head.as_ref().filter(|head| head.cluster != self.header.cluster) {
                return Err(LoadError::Foreign { index: self.header.id.index.0, cluster: head.cluster });
            }
            let listed = piece.description_pages.iter().map(|item| &item.page).chain(&piece.pages);
            for page in listed {
                self.catalog.count(page, page.length.into());
            }
            self.pages.extend(&piece.pages);
            self.rebuild.add(piece).map_err(|error| LoadError::State { number, error })
        })
    }

    /// Whether the end of the root was reached.
    pub fn is_complete(&self) -> bool {
        self.checker.is_complete
    }

    /// The pages that are still to come.
    pub(super) fn pages(&self) -> &VecDeque<PageRef> {
        &self.pages
    }

    /// Takes the bytes of the first page in `pages`.
    pub(super) fn feed_page(&mut self, bytes: &[u8]) -> Result<(), LoadError> {
        let id =
            self.rebuild.add_page(bytes).map_err(|error| LoadError::State { number: self.checker.number, error })?;
        self.catalog.rows.insert(id, self.pages.pop_front().expect("the caller found one"));
        Ok(())
    }

    pub(super) fn finish(self) -> Result<State, LoadError> {
        self.rebuild.finish().map_err(|error| LoadError::State { number: self.checker.number, error })
    }

    /// Ends the root, and reads its rows from this node's own files. The result is usable even if descriptions are
    /// missing.
    pub fn finish_from(mut self, pages: &dyn PageSource) -> Result<LoadedSnapshot, LoadError> {
        self.checker.finish()?;
        while let Some(page) = self.pages.front() {
            self.feed_page(&read_page(pages, page)?)?;
        }
        Ok(LoadedSnapshot { header: self.header, catalog: std::mem::take(&mut self.catalog), state: self.finish()? })
    }
}

/// A loaded snapshot. A start loads the newest one ahead, while it reads the other files. That only saves time:
/// recovery still decides which snapshot counts, and reports damage.
#[derive(Debug)]
pub struct LoadedSnapshot {
    /// The header of its root.
    pub header: SnapshotHeader,
    /// The state. If the snapshot has pages, the descriptions are still on disk.
    pub state: State,
    /// The stored pages, on which the next snapshot builds.
    pub catalog: Catalog,
}

impl LoadedSnapshot {
    /// Loads a root from its parts, of which the first has the whole header. `None` if it is damaged or cut off.
    pub fn new(parts: impl IntoIterator<Item = impl AsRef<[u8]>>, pages: &dyn PageSource) -> Option<LoadedSnapshot> {
        let mut parts = parts.into_iter().peekable();
        let mut loader = SnapshotLoader::new(SnapshotHeader::decode(parts.peek()?.as_ref()).ok()?);
        parts.try_for_each(|part| loader.feed(part.as_ref())).ok()?;
        loader.finish_from(pages).ok()
    }

    /// Loads a whole root.
    pub fn read(bytes: &[u8], cluster: ClusterId, pages: &dyn PageSource) -> Result<LoadedSnapshot, LoadError> {
        let header = SnapshotHeader::decode(bytes)?;
        if header.cluster != cluster {
            return Err(LoadError::Foreign { index: header.id.index.0, cluster: header.cluster });
        }
        let mut loader = SnapshotLoader::new(header);
        loader.feed(bytes)?;
        loader.finish_from(pages)
    }

    /// Whether `read` would return this.
    pub fn is_of(&self, bytes: &[u8], cluster: ClusterId) -> bool {
        SnapshotHeader::decode(bytes).is_ok_and(|header| header == self.header) && self.header.cluster == cluster
    }
}

/// Reads a snapshot as a start does.
pub fn load(bytes: &[u8], cluster: ClusterId, pages: &dyn PageSource) -> Result<(SnapshotId, State), LoadError> {
    LoadedSnapshot::read(bytes, cluster, pages).map(|loaded| (loaded.header.id, loaded.state))
}

/// The page files that a root lists before its first damage.
pub fn files_of(bytes: &[u8]) -> BTreeSet<PageFile> {
    let mut files = BTreeSet::new();
    let Ok(mut checker) = SnapshotHeader::decode(bytes).map(SnapshotChecker::new) else { return files };
    let mut is_paged = true;
    for part in bytes.chunks(SNAPSHOT_PART_BYTES_MAX) {
        let fed = checker.feed_to(part, |number, payload| {
            let piece = decode_piece(payload).map_err(|error| LoadError::Decode { number, error })?;
            is_paged &= piece.head.is_none_or(|head| head.is_paged);
            files.extend(
                piece.description_pages.iter().map(|item| &item.page).chain(&piece.pages).map(PageFile::from_page),
            );
            Ok(())
        });
        if fed.is_err() || !is_paged {
            break;
        }
    }
    files
}

/// Reads a page from whichever copy is intact.
pub(super) fn read_page(pages: &dyn PageSource, page: &PageRef) -> Result<Vec<u8>, LoadError> {
    let file = PageFile::from_page(page);
    let mut error = LoadError::Page(file);
    for copy in file.copies() {
        match pages.read(copy, page.offset.into(), page.length) {
            Ok(bytes) if is_page(page, &bytes) => return Ok(bytes),
            Ok(_) => {}
            Err(_) => error = LoadError::Unreadable(file),
        }
    }
    Err(error)
}
