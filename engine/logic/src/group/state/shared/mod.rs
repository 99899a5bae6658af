//! The types that all parts of the state may import.
//!
//! | file | has |
//! |---|---|
//! | `apply_rules` | how the meaning of records differs between versions |
//! | `cow_map` | a map that a snapshot reads while records change it |
//! | `holders` | the cores that have the bytes of an image |
//! | `interned` | values that many rows share |
//! | `outcome` | what applying a record did |

mod apply_rules;
mod cow_map;
mod holders;
mod interned;
mod outcome;

use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::time::{LogTime, WallTime};
use proto::versions::Version;

pub use self::apply_rules::ApplyRule;
pub(crate) use self::cow_map::CowMap;
pub(crate) use self::holders::HolderList;
pub(crate) use self::interned::Interned;
pub use self::outcome::{ApplyOutcome, Freed};
use crate::io::mutant::Mutant;
use crate::io::table::PackedTable;

/// An inbox, and an image's place in it.
pub(crate) type InboxPlace = (InboxId, InboxSeq);

/// The clocks and the enabled version under which a record is applied.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ApplyContext {
    pub log_time: LogTime,
    /// The time by the leader's wall clock; 0 after a snapshot without pages.
    pub wall_time: WallTime,
    pub enabled: Version,
}

impl ApplyContext {
    /// What an image that is accepted now counts its age from.
    pub fn acceptance_time(self) -> LogTime {
        if ApplyRule::AcceptanceTimes.applies_in(self.enabled) { self.log_time } else { LogTime::ZERO }
    }

    pub fn wall_s(self) -> u32 {
        u32::try_from(self.wall_time.as_millis() / 1000).unwrap_or(u32::MAX)
    }
}

/// An amount of images.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Amount {
    pub images: u64,
    pub bytes: u64,
}

/// The id that the record at `index` creates.
pub(crate) fn id_at(index: LogIndex, coarse: Mutant) -> u64 {
    if coarse.is_planted() { index.0 / 8 * 8 + 1 } else { index.0 }
}

/// Binary search in rows of inbox, place and record: the inbox's first row at or after this record. Records ascend with
/// their places, and a record is always larger than its place.
pub(crate) fn bisect<const N: usize>(
    table: &PackedTable<2, N>,
    inbox: InboxId,
    record: LogIndex,
) -> Option<(InboxSeq, LogIndex)> {
    let first_from = |place| table.from([inbox.0, place]).next().filter(|row| row[0] == inbox.0);
    let mut places = first_from(0)?[1]..record.0;
    while !places.is_empty() {
        let middle = places.start.midpoint(places.end);
        match first_from(middle).filter(|row| row[2] < record.0) {
            Some(row) => places.start = row[1] + 1,
            None => places.end = middle,
        }
    }
    first_from(places.start).map(|row| (InboxSeq(row[1]), LogIndex(row[2])))
}
