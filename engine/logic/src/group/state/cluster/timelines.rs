//! Records which leader wrote which range of the log, under random ids. They let a client notice that the cluster was
//! restored from a backup. See `proto::timelines`.

use std::collections::VecDeque;

use proto::ids::LogIndex;
use proto::timelines::{TIMELINES_MAX, Timeline};

/// The latest timelines. A timeline begins with its record, and ends with the first entry of the next term.
#[derive(Clone, Debug, Default)]
pub struct TimelineList {
    list: VecDeque<Timeline>, // ascending; only the last may be open
    directory: u64,
    restored: u64,
}

impl TimelineList {
    /// Restores the list from a snapshot.
    pub(crate) fn restore(list: Vec<Timeline>, directory: u64, restored: u64) -> TimelineList {
        TimelineList { list: list.into(), directory, restored }
    }

    /// The latest timelines, ascending.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = Timeline> {
        self.list.iter().copied()
    }

    /// Whether the current term has a timeline.
    pub fn is_open(&self) -> bool {
        self.list.back().is_some_and(|last| last.end.0 == 0)
    }

    /// The id of the timeline of an applied entry; 0 if it has none, or that is forgotten.
    pub fn id_at(&self, index: LogIndex) -> u64 {
        let found = self.list.iter().rfind(|timeline| timeline.start <= index);
        found.filter(|timeline| timeline.end.0 == 0 || index < timeline.end).map_or(0, |timeline| timeline.id)
    }

    /// The fingerprint of the copied data directory in which the timeline `restored` began.
    pub fn directory(&self) -> u64 {
        self.directory
    }

    /// The id of the last timeline that a leader began in a copy of its data directory; 0 if none.
    pub fn restored(&self) -> u64 {
        self.restored
    }

    /// Applies `RecordBody::Timeline`.
    pub(crate) fn begin(&mut self, start: LogIndex, id: u64, directory: u64) {
        self.end(start);
        if self.list.len() == TIMELINES_MAX {
            self.list.pop_front();
        }
        self.list.push_back(Timeline { id, start, end: LogIndex(0) });
        if directory != 0 && directory != self.directory {
            self.restored = id;
            self.directory = directory;
        }
    }

    /// Ends the open timeline, because a new term begins at `end`.
    pub(crate) fn end(&mut self, end: LogIndex) {
        if let Some(last) = self.list.back_mut().filter(|last| last.end.0 == 0) {
            last.end = end;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_belong_to_a_timeline_from_its_record_to_the_next_term() {
        let mut timelines = TimelineList::default();
        timelines.begin(LogIndex(3), 71, 0);
        timelines.end(LogIndex(5));
        assert!(!timelines.is_open());
        timelines.end(LogIndex(6));
        timelines.begin(LogIndex(7), 72, 0);
        assert_eq!([2, 3, 4, 5, 6, 7, 8].map(|index| timelines.id_at(LogIndex(index))), [0, 71, 71, 0, 0, 72, 72]);
    }

    #[test]
    fn each_copy_in_which_a_leader_begins_counts_as_one_restore() {
        let mut timelines = TimelineList::default();
        for (id, directory, restored) in [(1, 0, 0), (2, 9, 2), (3, 9, 2), (4, 0, 2), (5, 9, 2), (6, 7, 6)] {
            timelines.begin(LogIndex(id), id, directory);
            assert_eq!(timelines.restored(), restored, "timeline {id}");
        }
    }
}
