//! The snapshots of all data directories, in the order of the log.

use std::collections::VecDeque;

use proto::ids::LogIndex;

use super::events::{ImageTrace, LogLocation};
use super::source::TraceSource;
use crate::error::FileFault;

/// The snapshots that are still to be used.
pub struct SnapshotQueue {
    /// The snapshots by ascending index, each with the sources that have it.
    left: VecDeque<(LogIndex, Vec<usize>)>,
    /// Damaged snapshots among those that were read, each with its source.
    pub faults: Vec<(usize, FileFault)>,
}

impl SnapshotQueue {
    /// All snapshots. Reads none of them yet.
    pub fn new(sources: &[TraceSource]) -> SnapshotQueue {
        let mut all: Vec<(LogIndex, usize)> = sources
            .iter()
            .enumerate()
            .flat_map(|(at, source)| source.snapshots.iter().map(move |index| (*index, at)))
            .collect();
        all.sort_unstable();
        let groups = all.chunk_by(|one, other| one.0 == other.0);
        let left = groups.map(|group| (group[0].0, group.iter().map(|(_, at)| *at).collect())).collect();
        SnapshotQueue { left, faults: Vec::new() }
    }

    /// Gives `trace` the snapshots before this entry that say something new.
    pub fn apply_below(&mut self, index: u64, sources: &[TraceSource], trace: &mut ImageTrace) {
        while self.left.front().is_some_and(|(at, _)| at.0 < index) {
            let Some((at, having)) = self.left.pop_front() else { return };
            if trace.needs_snapshot(at.0) {
                self.apply(at, &having, sources, trace);
            }
        }
    }

    /// Gives `trace` the first intact one of the snapshots that nodes made at the same entry.
    fn apply(&mut self, index: LogIndex, having: &[usize], sources: &[TraceSource], trace: &mut ImageTrace) {
        let nodes = having.iter().map(|at| sources[*at].node).collect();
        for &at in having {
            let mut faults = Vec::new();
            let found = sources[at].snapshot(index, trace.image, &mut faults);
            self.faults.extend(faults.into_iter().map(|fault| (at, fault)));
            if let Some((last_entry, state)) = found {
                let time_ms = state.log_time().as_millis();
                let at = LogLocation { index: index.0, term: last_entry.term.0, is_committed: true, time_ms, nodes };
                return trace.on_snapshot(at, state);
            }
        }
    }
}
