//! Searching an inbox for some of its images, from either end.

use wire_derive::Wire;

use crate::description::Details;
use crate::ids::InboxSeq;
use crate::inboxes::{InboxStatus, WaitingImage};
use crate::pool_stages::PoolStage;

/// Which images are wanted. An empty field admits all. A node looks at a bounded number, so see `SearchPage::next`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Search)]
pub struct InboxSearch {
    /// The receiver.
    pub name: String,
    /// The search begins past this place; 0 for the inbox's end.
    pub past: InboxSeq,
    /// From the newest image to the oldest.
    pub is_backwards: bool,
    /// At most so many: 1 to `WAITING_PAGE`.
    pub limit: u32,
    /// Who sent them.
    pub sender: String,
    /// A part of their path, or of their name if they have none, in upper or lower case.
    pub text: String,
    /// The labels that they have.
    pub details: Details,
    /// Their stages: a sum of `stage_bit`.
    pub stages: u8,
}

impl InboxSearch {
    /// The bit of a stage in `stages`. Fresh images have no stage, and neither have those of an ordered inbox.
    pub fn stage_bit(stage: Option<PoolStage>) -> u8 {
        stage.map_or(1, |stage| 2 << stage as u8)
    }

    /// Whether images of this stage are wanted.
    pub fn admits(&self, stage: Option<PoolStage>) -> bool {
        self.stages == 0 || self.stages & InboxSearch::stage_bit(stage) != 0
    }
}

/// Answers `InboxSearch`, as one node knows the inbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Found)]
pub struct SearchPage {
    /// The inbox as a whole.
    pub inbox: InboxStatus,
    /// In the order of the search.
    pub images: Vec<WaitingImage>,
    /// The `past` with which the search goes on, even if it has found nothing yet; 0 if no image is left to look at.
    pub next: InboxSeq,
}
