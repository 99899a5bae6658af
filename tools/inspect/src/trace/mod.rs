//! The history of an image, from the data directories of some nodes.
//!
//! A `source` reads one directory. `merge` joins their logs, `snapshots` fills their gaps, and `events` follows the
//! image.

pub mod events;
pub mod merge;
mod snapshots;
pub mod source;

use std::path::PathBuf;

use proto::ids::ImageId;

use self::events::{EventKind, ImageTrace, LogLocation};
use self::merge::{IndexRanges, MergeInput, merge};
use self::snapshots::SnapshotQueue;
use self::source::TraceSource;
use crate::error::Error;
use crate::log_paths::data_dir_of;

/// The result of `trace`.
pub struct TraceReport {
    pub trace: ImageTrace,
    pub directories: Vec<ComparedDirectory>,
    /// Why the other directories could not be opened.
    pub unread: Vec<Error>,
    /// First and last entry that any log has.
    pub indexes: Option<(u64, u64)>,
}

/// One data directory, compared with the others.
pub struct ComparedDirectory {
    pub source: TraceSource,
    /// Entries that others have, and this one lacks.
    pub lacks: IndexRanges,
    /// Entries of its own that were replaced in the logs of others.
    pub differs: IndexRanges,
    /// Those of them that it knows to be committed. In one cluster this is impossible.
    pub denies: IndexRanges,
}

impl TraceReport {
    /// Whether any record or slot concerns the image itself, and not only its session.
    pub fn is_found(&self) -> bool {
        let has_events = self
            .trace
            .events
            .iter()
            .any(|event| !matches!(event.kind, EventKind::SessionOpened { .. } | EventKind::SessionEnded { .. }));
        let mut cores = self.directories.iter().flat_map(|directory| &directory.source.cores);
        has_events || cores.any(|core| !core.chunks.is_empty())
    }
}

/// What the data directories at `paths`, of one cluster, know of an image. A directory's log, or segments of it, stand
/// for all of it. `drives` are the further ones of a single directory.
pub fn trace(paths: &[PathBuf], drives: &[PathBuf], image: ImageId) -> Result<TraceReport, Error> {
    let mut directories = Vec::new();
    for directory in paths.iter().map(|path| data_dir_of(path)) {
        if !directories.contains(&directory) {
            directories.push(directory);
        }
    }
    if directories.len() > 1 && !drives.is_empty() {
        return Err(Error::Usage("--drive goes with one data directory: trace each backup alone".to_owned()));
    }
    crate::directory::check_named(drives)?;
    let mut trace = ImageTrace::new(image);
    let mut sources = Vec::new();
    let mut unread = Vec::new();
    for path in &directories {
        match TraceSource::read(path, drives, image, &mut trace.names) {
            Ok(source) => sources.push(source),
            Err(error) => unread.push(error),
        }
    }
    check_cluster(&sources)?;
    Ok(TraceReport { unread, ..examine(trace, sources) })
}

fn check_cluster(sources: &[TraceSource]) -> Result<(), Error> {
    let mut known = sources.iter().filter_map(|source| Some((source, source.cluster?)));
    let Some((first, cluster)) = known.next() else { return Ok(()) };
    match known.find(|(_, other)| *other != cluster) {
        None => Ok(()),
        Some((other, found)) => Err(Error::Usage(format!(
            "{} is of cluster {cluster}, {} of {found}: name data directories of one cluster",
            first.path.display(),
            other.path.display()
        ))),
    }
}

fn examine(mut trace: ImageTrace, mut sources: Vec<TraceSource>) -> TraceReport {
    let mut lacks = vec![IndexRanges::default(); sources.len()];
    let mut differs = lacks.clone();
    let mut denies = lacks.clone();
    let mut indexes: Option<(u64, u64)> = None;
    let mut snapshots = SnapshotQueue::new(&sources);
    let logs = logs(&sources);
    for entry in merge(&logs) {
        snapshots.apply_below(entry.index, &sources, &mut trace);
        indexes = Some((indexes.map_or(entry.index, |(first, _)| first), entry.index));
        for log in 0..sources.len() {
            if entry.differs.contains(&log) {
                differs[log].push(entry.index);
                if entry.index <= sources[log].commit {
                    denies[log].push(entry.index);
                }
            } else if entry.has.iter().all(|(other, _)| *other != log) {
                lacks[log].push(entry.index);
            }
        }
        let mut nodes: Vec<_> = entry.has.iter().map(|(log, _)| sources[*log].node).collect();
        nodes.sort_unstable();
        nodes.dedup();
        let &(log, place) = entry.has.first().expect("somebody has it");
        let record = sources[log].record(&sources[log].entries[place]);
        let index = entry.index;
        let term = entry.term;
        let is_committed = entry.is_committed;
        trace.on_entry(LogLocation { index, term, is_committed, time_ms: 0, nodes }, record.as_ref());
    }
    snapshots.apply_below(u64::MAX, &sources, &mut trace);
    drop(logs);
    for (at, fault) in snapshots.faults {
        sources[at].faults.insert(fault);
    }
    let directories = sources
        .into_iter()
        .zip(lacks)
        .zip(differs.into_iter().zip(denies))
        .map(|((source, lacks), (differs, denies))| ComparedDirectory { source, lacks, differs, denies })
        .collect();
    TraceReport { trace, directories, indexes, unread: Vec::new() }
}

fn logs(sources: &[TraceSource]) -> Vec<MergeInput<'_>> {
    let entries = |source: &'_ TraceSource, at: usize| source.entries.get(at).map(|place| (place.index, place.term));
    sources
        .iter()
        .map(|source| MergeInput { entries: Box::new(move |at| entries(source, at)), commit: source.commit })
        .collect()
}
