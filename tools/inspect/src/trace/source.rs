//! Reads one data directory: the entries of its log that count, its snapshots, and the chunks that its slot tables
//! list.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use disk::chunk_files::payload_offset;
use disk::{ChunkFiles, DataDirView, DirError};
use logic::group::log::{EntryKind, SnapshotId};
use logic::group::snapshot::describe;
use logic::group::state::State;
use logic::image::store::slot::Slot;
use proto::ids::{ClusterId, CoreId, ImageId, LogIndex, NodeId};
use proto::record::Record;

use crate::chunks;
use crate::error::{Error, FileFault};
use crate::log::names::ClientNames;
use crate::log::segments::LogFolder;
use crate::log::{RecordError, record_of};
use crate::snapshot::SnapshotReader;

/// An entry of a log that no later one replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryLocation {
    pub index: u64,
    pub term: u64,
    /// Which of the segments that were opened.
    segment: u32,
    offset: u32,
}

/// The parts of an image that one core's chunk files have.
#[derive(Debug)]
pub struct CoreChunks {
    pub core: CoreId,
    /// By number; a number may come twice.
    pub chunks: Vec<TracedChunk>,
}

/// An intact slot of the image.
#[derive(Debug)]
pub struct TracedChunk {
    pub number: u32,
    pub bytes: u32,
    pub file: PathBuf,
    /// Where the image's bytes begin in the file. The chunk's header is the sector before.
    pub offset: u64,
}

/// One data directory.
pub struct TraceSource {
    pub path: PathBuf,
    pub node: NodeId,
    pub cluster: Option<ClusterId>,
    /// Ascending by index.
    pub entries: Vec<EntryLocation>,
    /// The last index that is known to be committed.
    pub commit: u64,
    /// Ascending.
    pub snapshots: Vec<LogIndex>,
    pub cores: Vec<CoreChunks>,
    /// What is damaged or missing in it.
    pub faults: BTreeSet<FileFault>,
    /// Read where the stopped node last had them. For a copy, they are the original's.
    pub assumed_drives: Vec<PathBuf>,
    view: DataDirView,
    log: LogFolder,
}

impl TraceSource {
    /// Reads the directory. Damage in it is recorded as a fault, not returned as an error.
    pub fn read(
        path: &Path,
        drives: &[PathBuf],
        image: ImageId,
        names: &mut ClientNames,
    ) -> Result<TraceSource, Error> {
        let mut view = DataDirView::open(path).map_err(|error| match error {
            DirError::Foreign { .. } | DirError::Missing { .. } => {
                let text =
                    format!("{}: is not the data directory of a node: name one, or a copy of it", path.display());
                Error::File(text)
            }
            other => Error::File(other.to_string()),
        })?;
        disk::drives::relocate(&mut view, drives);
        let mut assumed_drives = view.drive_paths();
        assumed_drives.retain(|drive| !drives.contains(drive) && disk::DataDir::in_use(path).is_none());
        let log = LogFolder::from_folder(&view.log_dir());
        let mut source = TraceSource {
            path: path.to_owned(),
            node: view.node(),
            cluster: log.store.map(|store| store.cluster),
            entries: Vec::new(),
            commit: 0,
            snapshots: Vec::new(),
            cores: Vec::new(),
            faults: log.faults.iter().cloned().chain(names.learn_snapshots(&log)).collect(),
            assumed_drives,
            view,
            log,
        };
        source.read_log();
        match source.view.snapshots() {
            Ok(snapshots) => source.snapshots = snapshots,
            Err(error) => _ = source.faults.insert(FileFault::unreadable(source.view.snapshots_dir(), &error)),
        }
        for core in (0..source.view.cores()).map(CoreId) {
            source.read_chunks(core, image);
        }
        Ok(source)
    }

    /// The record of an entry: none if it has none, an error if this program cannot decode it.
    pub fn record(&self, location: &EntryLocation) -> Option<Result<Record, RecordError>> {
        match self.log.segments[location.segment as usize]
            .reader()
            .and_then(|reader| reader.entry(location.offset).ok())
        {
            Some(found) => record_of(&found),
            None => Some(Err(RecordError::SegmentReused)),
        }
    }

    /// The state after that entry, unless the snapshot is damaged, or a running node has removed it.
    pub fn snapshot(
        &self,
        index: LogIndex,
        image: ImageId,
        faults: &mut Vec<FileFault>,
    ) -> Option<(SnapshotId, State)> {
        let snapshot = SnapshotReader::new(self.cluster).read(&self.view.snapshot_path(index))?;
        faults.extend(snapshot.faults());
        let (header, mut state) = snapshot.found.ok()?;
        for row in state.known_image(image).rows {
            // The faults name both copies of such a page.
            describe(&mut state, row.described..=row.described, &snapshot.pages).ok()?;
        }
        Some((header.id, state))
    }

    fn read_log(&mut self) {
        if self.log.segments.is_empty() {
            self.faults.insert(FileFault::new(&self.log.folder, "there is no log"));
        }
        let own =
            (0..).zip(&self.log.segments).filter(|(_, segment)| Some(segment.header.store.cluster) == self.cluster);
        for (at, segment) in own {
            for found in segment.walk().flatten().filter(|found| found.header.kind == EntryKind::Record) {
                let index = found.header.index.0;
                while self.entries.last().is_some_and(|last| last.index >= index) {
                    self.entries.pop();
                }
                self.entries.push(EntryLocation {
                    index,
                    term: found.header.term.0,
                    segment: at,
                    offset: found.offset,
                });
                self.commit = self.commit.max(found.header.commit.0);
            }
        }
        self.commit = self.commit.min(self.entries.last().map_or(0, |location| location.index));
    }

    fn read_chunks(&mut self, core: CoreId, image: ImageId) {
        let mut found = CoreChunks { core, chunks: Vec::new() };
        let mut faults = chunks::absent(&self.view, core);
        for file in ChunkFiles::inspect(&self.view, core) {
            let Some((path, slots)) = chunks::slots(&self.view, core, file, &mut faults) else { continue };
            found.chunks.extend(slots.iter().filter(|slot| slot.object.image == image).map(|slot| chunk(slot, &path)));
        }
        found.chunks.sort_by_key(|chunk| chunk.number);
        self.cores.push(found);
        self.faults.extend(faults);
    }
}

fn chunk(slot: &Slot, file: &Path) -> TracedChunk {
    TracedChunk { number: slot.chunk, bytes: slot.length, file: file.to_owned(), offset: payload_offset(slot) }
}

impl CoreChunks {
    /// Bytes of the image, each counted once.
    pub fn bytes(&self) -> u64 {
        let mut numbers: Vec<(u32, u32)> = self.chunks.iter().map(|chunk| (chunk.number, chunk.bytes)).collect();
        numbers.dedup_by_key(|(number, _)| *number);
        numbers.into_iter().map(|(_, bytes)| u64::from(bytes)).sum()
    }
}
