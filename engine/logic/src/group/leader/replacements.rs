//! Holders that have asked to be replaced, because they have no space for a repair.
//!
//! The requests are only in the leader's memory, and holders repeat them until they are replaced. If one is forgotten,
//! the successor's copy is superfluous and freed, so only work is lost.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::{Holder, LogIndex};
use proto::record::{HolderCopies, RecordBody};

use crate::group::state::{CopyNeed, State};
use crate::io::limits::REPAIR_QUEUE_MAX;
use crate::io::small_map::SmallMap;

/// Holders that lack the space for a repair, and have asked to be replaced.
#[derive(Debug, Default)]
pub(super) struct ReplacementRequests {
    /// The holder to replace, by the image's record. At most `REPAIR_QUEUE_MAX`.
    by_record: BTreeMap<LogIndex, Holder>,
    /// The records requested since the last `take_needs`.
    asked: BTreeSet<LogIndex>,
}

impl ReplacementRequests {
    /// A holder asks to be replaced for these copies. The oldest records are evicted first: most likely their images
    /// were received meanwhile.
    pub fn note(&mut self, copies: &HolderCopies) {
        for &index in &copies.records {
            self.by_record.insert(index, copies.holder);
            self.asked.insert(index);
        }
        while self.by_record.len() > REPAIR_QUEUE_MAX {
            let (oldest, _) = self.by_record.pop_first().expect("there are too many");
            self.asked.remove(&oldest);
        }
    }

    /// The images requested since the last call that are not getting a new copy yet.
    pub fn take_needs(&mut self, state: &State) -> Vec<CopyNeed> {
        let asked = std::mem::take(&mut self.asked);
        asked.into_iter().filter_map(|index| state.replacement_need(index, self.by_record[&index])).collect()
    }

    /// The records which say that a core has these new copies, and whom they replace.
    pub fn records_for_copied(&mut self, copied: HolderCopies) -> Vec<RecordBody> {
        let mut by_replaced: SmallMap<Option<Holder>, Vec<LogIndex>> = SmallMap::new();
        for index in copied.records {
            self.asked.remove(&index);
            by_replaced.entry(self.by_record.remove(&index)).or_default().push(index);
        }
        let record = |(replaced, records)| {
            let copies = HolderCopies { holder: copied.holder, records };
            match replaced {
                Some(replaced) => RecordBody::Replaced(copies, replaced),
                None => RecordBody::Copied(copies),
            }
        };
        by_replaced.into_iter().map(record).collect()
    }
}
