//! The holders that want to be replaced, because they have no room for a repair.
//!
//! Only the leader's memory has them, and they ask again until they are replaced. If one is forgotten, its successor's copy is
//! superfluous and freed, so nothing is lost but the work.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::{Holder, LogIndex};
use proto::record::{Copies, RecordBody};

use crate::group::state::{State, Wanting};
use crate::seam::limits::LACKING_MAX;
use crate::seam::small_map::SmallMap;

/// Holders that lack the space for a repair, and have asked to be replaced.
#[derive(Debug, Default)]
pub(super) struct Yielders {
    by_record: BTreeMap<LogIndex, Holder>, // at most `LACKING_MAX`
    asked: BTreeSet<LogIndex>,             // of these: since the last look
}

impl Yielders {
    /// A holder yields these copies. The oldest records make room: most likely their images were received meanwhile.
    pub fn note(&mut self, copies: &Copies) {
        for &index in &copies.records {
            self.by_record.insert(index, copies.holder);
            self.asked.insert(index);
        }
        while self.by_record.len() > LACKING_MAX {
            let (oldest, _) = self.by_record.pop_first().expect("there are too many");
            self.asked.remove(&oldest);
        }
    }

    /// The images that were asked for since the last call, and get no new copy yet.
    pub fn take_wanting(&mut self, state: &State) -> Vec<Wanting> {
        let asked = std::mem::take(&mut self.asked);
        asked.into_iter().filter_map(|index| state.wanting_instead_of(index, self.by_record[&index])).collect()
    }

    /// The records which say that a core has these new copies, and whom they replace.
    pub fn conclude(&mut self, copied: Copies) -> Vec<RecordBody> {
        let mut by_yielder: SmallMap<Option<Holder>, Vec<LogIndex>> = SmallMap::new();
        for index in copied.records {
            self.asked.remove(&index);
            by_yielder.entry(self.by_record.remove(&index)).or_default().push(index);
        }
        let record = |(yielding, records)| {
            let copies = Copies { holder: copied.holder, records };
            match yielding {
                Some(yielding) => RecordBody::Replaced(copies, yielding),
                None => RecordBody::Copied(copies),
            }
        };
        by_yielder.into_iter().map(record).collect()
    }
}
