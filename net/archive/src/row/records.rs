//! An image's lineage, as the cluster's log records it. Unlike the label `input`, no replay or sender can forge it.

use proto::ids::LogIndex;
use proto::query::FoundImage;
use proto::timelines::{TimelinePosition, Timelines};

/// The log entries that accepted an image and the images that it was made from. Timeline 0 means unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LineageRecords {
    /// The entry of the image itself.
    pub own: TimelinePosition,
    /// The entry of the image whose bytes it has.
    pub original: TimelinePosition,
    /// The entry of the image from which a worker made or forwarded this one. `None` if no worker did.
    pub input: Option<TimelinePosition>,
}

impl LineageRecords {
    /// Leaves the timelines unknown.
    pub(crate) fn from_found(found: &FoundImage) -> LineageRecords {
        let entry = |index| TimelinePosition { timeline: 0, index };
        LineageRecords {
            own: entry(found.record),
            original: entry(found.original_record),
            input: found.input.map(entry),
        }
    }

    pub(crate) fn with_timelines(self, timelines: &Timelines) -> LineageRecords {
        let place = |entry: TimelinePosition| timelines.position_of(entry.index).unwrap_or(entry);
        LineageRecords { own: place(self.own), original: place(self.original), input: self.input.map(place) }
    }

    /// The entries that are known to be stages of its picture. What was passed on has the bytes of its input.
    pub(crate) fn stages(self) -> impl Iterator<Item = TimelinePosition> {
        let is_forward = self.own != self.original;
        let passed = if is_forward { self.input } else { None };
        [self.own, self.original].into_iter().chain(passed)
    }
}

/// Whether these may be one entry. A restore repeats indices, so only equal timelines make that certain.
pub fn may_be_same(one: TimelinePosition, other: TimelinePosition) -> bool {
    one.index == other.index && (one.timeline == other.timeline || one.timeline == 0 || other.timeline == 0)
}

/// `TIMELINE-INDEX`, as the index has it.
pub fn text_of(entry: TimelinePosition) -> String {
    format!("{:016x}-{}", entry.timeline, entry.index.0)
}

/// The inverse of `text_of`.
pub fn parse(text: &str) -> Option<TimelinePosition> {
    let (timeline, index) = text.split_once('-')?;
    Some(TimelinePosition { timeline: u64::from_str_radix(timeline, 16).ok()?, index: LogIndex(index.parse().ok()?) })
}
