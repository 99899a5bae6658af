//! Tracks which further outputs of an image were accepted, so that a later attempt repeats none and loses none.
//!
//! An output is skipped only if the last one that was accepted under its number had the same content. An attempt uses
//! each number once, so one accepted output never stands for two.

use proto::record::OutputRef;
use proto::snapshot::{AttemptedItem, OutputItem};

use super::LeaseTable;
use crate::group::state::shared::InboxPlace;

/// How many content checksums all pools together remember. An output that is not remembered can arrive twice, but is
/// never lost.
const CONTENTS_MAX: usize = 1 << 20;

impl LeaseTable {
    /// Whether the last output that was accepted under this number had this content.
    pub(crate) fn has_output(&self, output: &OutputRef, content: u64) -> bool {
        self.contents.get(&(output.input, output.number)) == Some(&content)
    }

    /// Records an accepted output. It has no `content` without `ApplyRule::OutputContents`.
    pub(crate) fn record_output(&mut self, output: &OutputRef, content: Option<u64>) {
        let out = self.at(output.input);
        self.set(AttemptedItem { outputs: out.outputs.max(output.number), ..out.clone() });
        let key = (output.input, output.number);
        let has_capacity = self.contents.len() < CONTENTS_MAX || self.contents.contains_key(&key);
        if has_capacity && let Some(content) = content {
            self.contents.insert(key, content);
        }
    }

    /// How many outputs are remembered.
    pub(crate) fn remembered_outputs(&self) -> u64 {
        self.contents.len() as u64
    }

    /// See `CowMap::take_frozen`.
    pub(crate) fn take_frozen_outputs(&mut self) -> Option<Vec<OutputItem>> {
        let frozen = self.contents.take_frozen()?.into_iter();
        Some(frozen.map(|(((inbox, place), number), content)| OutputItem { inbox, place, number, content }).collect())
    }

    /// Adds an output of a snapshot. `None` if its input has not had that many.
    pub(crate) fn restore_output(&mut self, item: OutputItem) -> Option<()> {
        let input = (item.inbox, item.place);
        if !(1..=self.get(input)?.outputs).contains(&item.number) {
            return None;
        }
        self.contents.insert((input, item.number), item.content);
        Some(())
    }

    pub(super) fn forget_outputs(&mut self, input: InboxPlace) {
        while let Some((&key, _)) = self.contents.range((input, 0)..=(input, u32::MAX)).next() {
            self.contents.remove(key);
        }
    }
}
