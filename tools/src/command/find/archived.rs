//! `helio find --archive`: searches an archive.

use std::collections::VecDeque;
use std::path::Path;

use admin::access::archives;
use admin::access::connect::Nodes;
use archive::{Archive, IndexRow, IndexSearch, OpenMode, in_parallel};
use heliograph::{FoundImage, Query};

use super::source::{ChunkSink, SearchSource};
use crate::terminal::exit::Failure;
use crate::terminal::notices::{self, Stderr};

/// The most hits whose objects are looked up together. The batch size begins at one, so that a rare hit shows at once.
const HITS_MAX: usize = 256;

/// Lets `show` list or save what fits.
pub fn search(
    address: &Path,
    nodes: &Nodes,
    query: &Query,
    latest: Option<&[String]>,
    show: impl FnOnce(&mut dyn SearchSource) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let archive = archives::open(address, OpenMode::Open, nodes)?;
    notices::print_time_ranges(archive.name(), query);
    let latest = archives::latest(&archive, query, latest, None, &Stderr)?;
    let search = archives::search(&archive, query, latest.as_ref())?;
    let mut source = ArchiveSearch { archive: &archive, search, hits: VecDeque::new(), count: 1, has_found: false };
    let shown = show(&mut source);
    let checked = archives::check_search(&source.search, &Stderr);
    shown?;
    checked?;
    if !source.has_found {
        archives::check_path(&archive, query)?;
    }
    Ok(())
}

struct ArchiveSearch<'a> {
    archive: &'a Archive,
    search: IndexSearch<'a>,
    /// With the size of the object; the first one was given last.
    hits: VecDeque<(IndexRow, Option<u64>)>,
    count: usize,
    has_found: bool,
}

impl SearchSource for ArchiveSearch<'_> {
    fn next(&mut self) -> Result<Option<FoundImage>, Failure> {
        self.hits.pop_front();
        if self.hits.is_empty() {
            let rows = self.search.next_rows(self.count)?;
            self.has_found |= !rows.is_empty();
            self.count = (self.count * 2).min(HITS_MAX);
            let store = self.archive.store();
            let sizes = in_parallel(&rows, |row| store.size(&row.object.to_string()))?;
            self.hits.extend(rows.into_iter().zip(sizes));
        }
        Ok(self.hits.front().map(|(row, size)| {
            let mut image = row.to_found();
            image.is_damaged = *size != Some(row.bytes);
            image
        }))
    }

    fn read(&mut self, _: &FoundImage, take: ChunkSink<'_>) -> Result<(), Failure> {
        self.archive.read(&self.hits[0].0, |piece| Ok(take(piece)?))
    }

    fn knows_original(&self) -> bool {
        self.hits.front().is_some_and(|(row, _)| row.original.is_some())
    }

    fn object(&self) -> Option<String> {
        self.hits.front().map(|(row, _)| row.object.to_string())
    }
}
