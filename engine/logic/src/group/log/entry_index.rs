//! The position and the term of each entry, stored compactly.
//!
//! A run is a part of one segment whose entries have consecutive indexes. The log is append-only: entries that replace
//! a conflicting suffix are written after it. So they begin a new run, and the old runs are cut. A run keeps the offset
//! of only some entries (anchors). To find an entry, read on from the anchor at or before it.
//!
//! Invariants: runs are ordered by index without gap or overlap, and ordered by position. Term ranges are ordered by
//! index, with strictly rising terms.

use crate::group::log::layout::LogPosition;
use crate::io::events::SegmentId;

/// Most entries from one anchor to the next.
const ANCHOR_ENTRIES: u64 = 64;
/// Most bytes from one anchor to the next, unless a single entry is longer.
const ANCHOR_BYTES: u32 = 64 << 10;

/// An entry whose offset is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Anchor {
    index: u64,
    offset: u32,
}

#[derive(Clone, Debug)]
struct EntryRun {
    segment: SegmentId,
    /// `first <= last`. The first anchor may belong to an earlier entry that is no longer in the log.
    first: u64,
    last: u64,
    /// Where the last entry written in this run ends. Entries above `last` were cut off.
    end: u32,
    cut: bool,
    anchors: Vec<Anchor>,
}

/// A part of a segment, with an entry and some after it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct EntrySpan {
    pub segment: SegmentId,
    /// Offset of the entry `first`.
    pub offset: u32,
    pub length: u32,
    pub first: u64,
    /// Entries above this one do not count, even if the span has some.
    pub last: u64,
}

/// Positions of all log entries that are in a segment.
#[derive(Clone, Debug, Default)]
pub(super) struct EntryIndex {
    runs: Vec<EntryRun>,
    /// The first entry that was written to each segment, even if it was replaced.
    first_entries: Vec<(SegmentId, u64)>,
}

impl EntryIndex {
    /// Notes an entry that begins at `at` and ends at `next`. It replaces every entry at or above its index.
    pub fn push(&mut self, index: u64, at: LogPosition, next: u32) {
        self.cut(index);
        if self.first_entries.last().is_none_or(|(segment, _)| *segment != at.segment) {
            self.first_entries.push((at.segment, index));
        }
        if let Some(run) = self.runs.last_mut() {
            assert_eq!(run.last + 1, index, "positions must have no gap");
            assert!(LogPosition { segment: run.segment, offset: run.end } <= at, "{at} is before the end {}", run.end);
            if !run.cut && run.segment == at.segment && run.end == at.offset {
                let anchor = run.anchors.last().expect("a run begins with an anchor");
                if index - anchor.index >= ANCHOR_ENTRIES || next - anchor.offset > ANCHOR_BYTES {
                    run.anchors.push(Anchor { index, offset: at.offset });
                }
                run.last = index;
                run.end = next;
                return;
            }
        }
        let anchors = vec![Anchor { index, offset: at.offset }];
        self.runs.push(EntryRun { segment: at.segment, first: index, last: index, end: next, cut: false, anchors });
    }

    /// Removes entries from `index` on.
    pub fn cut(&mut self, index: u64) {
        while self.runs.last().is_some_and(|run| run.first >= index) {
            self.runs.pop();
        }
        if let Some(run) = self.runs.last_mut().filter(|run| run.last >= index) {
            run.last = index - 1;
            run.cut = true;
            run.anchors.retain(|anchor| anchor.index < index);
        }
    }

    /// Removes entries up to `index`.
    pub fn drop_upto(&mut self, index: u64) {
        let gone = self.runs.partition_point(|run| run.last <= index);
        self.runs.drain(..gone);
        if let Some(run) = self.runs.first_mut().filter(|run| run.first <= index) {
            // The anchor at or before the first remaining entry is still needed to find it.
            let next = run.anchors.partition_point(|anchor| anchor.index <= index + 1);
            run.anchors.drain(..next - 1);
            run.first = index + 1;
        }
    }

    /// The first segment that a start needs after a snapshot at `index`. Forgets the earlier ones. It is the segment of
    /// the next entry, unless that segment begins with a later entry that was replaced: a start would take that for a
    /// gap.
    pub fn take_first_needed(&mut self, index: u64, active: SegmentId) -> SegmentId {
        let of_next = self.runs.first().map_or(active, |run| run.segment);
        let upto = self.first_entries.partition_point(|(segment, _)| *segment <= of_next);
        let is_gap =
            self.first_entries[..upto].last().is_some_and(|opener| opener.0 == of_next && opener.1 > index + 1);
        let reached = self.first_entries[..upto].iter().rfind(|(_, first)| *first <= index + 1);
        let needed = match reached {
            Some(&(segment, _)) if is_gap => segment,
            _ => of_next,
        };
        self.first_entries.retain(|(segment, _)| *segment >= needed);
        needed
    }

    /// The last entry.
    pub fn last(&self) -> Option<u64> {
        self.runs.last().map(|run| run.last)
    }

    /// The first entry after `at` whose offset is known.
    pub fn anchor_after(&self, at: LogPosition) -> Option<(LogPosition, u64)> {
        let of = |run: &EntryRun| {
            let anchors = run.anchors.iter().map(|anchor| (anchor.index, anchor.offset));
            let segment = run.segment;
            let found = anchors.map(move |(index, offset)| (LogPosition { segment, offset }, index));
            found.filter(|(position, _)| *position > at).min()
        };
        // Runs are ordered by position.
        let from = self.runs.partition_point(|run| run.segment < at.segment);
        self.runs[from..].iter().find_map(of)
    }

    /// The span that has entry `index`, about `bytes_max` long at most.
    pub fn span(&self, index: u64, bytes_max: u32) -> Option<EntrySpan> {
        let run = &self.runs[..self.runs.partition_point(|run| run.first <= index)].last()?;
        if index > run.last {
            return None;
        }
        let next = run.anchors.partition_point(|anchor| anchor.index <= index);
        let begin = run.anchors[next - 1];
        let end = run.anchors[next..].iter().map(|anchor| anchor.offset).find(|end| end - begin.offset >= bytes_max);
        Some(EntrySpan {
            segment: run.segment,
            offset: begin.offset,
            length: end.unwrap_or(run.end) - begin.offset,
            first: begin.index,
            last: run.last,
        })
    }
}

/// The terms of all entries.
#[derive(Clone, Debug, Default)]
pub(super) struct TermIndex {
    /// (first index, term)
    ranges: Vec<(u64, u64)>,
}

impl TermIndex {
    /// Notes an entry. It replaces every entry at or above its index.
    pub fn push(&mut self, index: u64, term: u64) {
        while self.ranges.last().is_some_and(|(first, _)| *first >= index) {
            self.ranges.pop();
        }
        match self.ranges.last() {
            Some((_, last)) if *last == term => {}
            last => {
                assert!(last.is_none_or(|(_, last)| *last < term), "term {term} at {index} after {last:?}");
                self.ranges.push((index, term));
            }
        }
    }

    /// Removes entries up to `index`.
    pub fn drop_upto(&mut self, index: u64) {
        let next = self.ranges.partition_point(|(first, _)| *first <= index + 1);
        if next > 0 {
            self.ranges.drain(..next - 1);
            self.ranges[0].0 = self.ranges[0].0.max(index + 1);
        }
    }

    /// The term of an entry in the log.
    pub fn get(&self, index: u64) -> Option<u64> {
        self.ranges[..self.ranges.partition_point(|(first, _)| *first <= index)].last().map(|(_, term)| *term)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn at(segment: u64, offset: u32) -> LogPosition {
        LogPosition { segment: SegmentId(segment), offset }
    }

    #[test]
    fn stretch_begins_at_an_anchor_at_or_before_the_entry() {
        let mut runs = EntryIndex::default();
        for index in 1..=1000u64 {
            let offset = 512 + (index as u32 - 1) * 100;
            runs.push(index, at(1, offset), offset + 100);
        }
        for index in [1, 2, 64, 65, 66, 500, 1000] {
            let found = runs.span(index, 1).unwrap();
            assert!(found.first <= index && index - found.first < ANCHOR_ENTRIES, "{index} {found:?}");
            assert_eq!(found.offset, 512 + (found.first as u32 - 1) * 100);
            assert!(u64::from(found.length / 100) > index - found.first, "{index} {found:?}");
            assert_eq!(found.last, 1000);
        }
        assert_eq!(runs.span(1001, 1), None);
        assert_eq!(runs.span(1, u32::MAX).unwrap().length, 100_000);
    }

    #[test]
    fn replaced_entries_are_found_where_they_were_last_written() {
        let mut runs = EntryIndex::default();
        for index in 1..=10u64 {
            runs.push(index, at(1, 512 + index as u32 * 8), 520 + index as u32 * 8);
        }
        runs.push(6, at(1, 2000), 2008);
        runs.push(7, at(2, 512), 520);
        let found = runs.span(5, u32::MAX).unwrap();
        assert_eq!((found.segment, found.first, found.last), (SegmentId(1), 1, 5));
        let found = runs.span(6, u32::MAX).unwrap();
        assert_eq!((found.offset, found.first, found.last), (2000, 6, 6));
        assert_eq!(runs.span(7, u32::MAX).unwrap().segment, SegmentId(2));
        assert_eq!(runs.span(8, u32::MAX), None);
        runs.push(3, at(2, 520), 528);
        assert_eq!(runs.span(2, u32::MAX).unwrap().last, 2);
        assert_eq!(runs.span(3, u32::MAX).unwrap().segment, SegmentId(2));
        assert_eq!(runs.span(4, u32::MAX), None);
    }

    #[test]
    fn terms_follow_replacement() {
        let mut terms = TermIndex::default();
        for (index, term) in [(1, 1), (2, 1), (3, 4), (4, 4), (3, 2), (4, 5)] {
            terms.push(index, term);
        }
        assert_eq!([1, 2, 3, 4, 9].map(|index| terms.get(index).unwrap()), [1, 1, 2, 5, 5]);
        assert_eq!(terms.get(0), None);
    }
}
