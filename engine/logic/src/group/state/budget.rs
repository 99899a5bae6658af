//! The budget for memory. It follows the smallest member, and counts a fixed cost for each item, so every node computes the same.
//!
//! Only what adds to the state is refused beyond it. Only the default history is deleted for its sake.

use std::sync::Arc;

use proto::capacity::{Capacity, Memory};
use proto::error::Refusal;
use proto::limits::{CHUNK_BYTES_MAX, OUTBOX_IMAGES_MAX};
use proto::links::{OUTBOXES, is_link};

use super::pool_items::Place;
use super::{Outcome, State};
use crate::seam::view::Capacities;

/// An image, and its first chunk on a holder.
pub(super) const IMAGE_COST: u64 = 64;
const PLACE_COST: u64 = 8;
pub(super) const RETAINED_COST: u64 = 20;
const CHUNK_COST: u64 = 44;
const SESSION_COST: u64 = 64;
const DECISION_COST: u64 = 32;
/// What is not packed: an inbox, an image that a worker has had, a slip, a list of holders or receivers.
const ITEM_COST: u64 = 400;

impl State {
    /// What the members have said about their room. It is another map after each change.
    pub fn capacities(&self) -> &Arc<Capacities> {
        &self.capacities
    }

    /// Whether it was formed by a program with `Version::PAGES`.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// `None` until a member has told its memory.
    pub fn memory(&self) -> Option<Memory> {
        let Capacity { node, memory_bytes, .. } = self.smallest?;
        let items = (self.inboxes.len() + self.outs.images.len() + self.slips.items.len()) as u64;
        let mut memory = Memory::default();
        memory.node = node;
        memory.key_bytes_max = memory_bytes / 4;
        memory.image_bytes_max = memory_bytes - memory.key_bytes_max;
        memory.key_bytes = self.sessions.len() * SESSION_COST
            + self.sessions.decisions.len() * DECISION_COST
            + self.sessions.senders.len() * ITEM_COST;
        memory.image_bytes = self.readies.len() * IMAGE_COST
            + self.places.len() * PLACE_COST
            + self.retained_images() * RETAINED_COST
            + self.readies.bytes() / CHUNK_BYTES_MAX as u64 * CHUNK_COST
            + (items + self.readies.parties.len() + self.readies.holders.len()) * ITEM_COST;
        Some(memory)
    }

    /// Whether there is memory for another image or inbox. Pools must be able to drain: so a result has a reserve, and needs none if
    /// it takes the place of its `input`.
    pub fn check_memory(&self, input: Option<Place>) -> Result<(), (Refusal, String)> {
        // The default history is being trimmed by now.
        let percent_max = if self.has_default_history() { 110 } else { 100 };
        let Some(memory) = self.memory().filter(|memory| memory.image_percent() >= percent_max) else { return Ok(()) };
        let is_last = |input: Place| {
            self.retention_of(input.0).is_none_or(|retention| retention.is_off())
                && self.record_at(input).is_none_or(|record| self.readies.at(record).left == 1)
        };
        if input.is_some_and(|input| memory.image_percent() < 125 || is_last(input)) {
            return Ok(());
        }
        let text = format!(
            "the cluster's memory for images is full ({} wait, {} are retained): receive or drop some, retain less, or raise `memory_bytes`, on node {} first",
            self.readies.waiting(),
            self.retained_images(),
            memory.node.0
        );
        Err((Refusal::NoSpace, text))
    }

    /// The same for a session. Tracks and temporary ones have a reserve, so that idempotency keys stop nobody else.
    pub fn check_session(&self, sender: &str, has_reserve: bool) -> Result<(), (Refusal, String)> {
        let percent_max = if has_reserve { 150 } else { 100 };
        let Some(memory) = self.memory().filter(|memory| memory.key_percent() >= percent_max && !is_link(sender))
        else {
            return Ok(());
        };
        let text = format!(
            "the cluster's memory for idempotency keys and sessions is full ({} are kept): lower `session_idle_seconds` on all nodes, \
             or raise `memory_bytes`, on node {} first",
            self.sessions.len(),
            memory.node.0
        );
        Err((Refusal::NoSpace, text))
    }

    /// A failed image costs more than a fresh one. So beyond the budget, failures must not go on without an end.
    pub(super) fn may_lease_fresh(&self) -> bool {
        let out_bytes = self.outs.images.len() as u64 * ITEM_COST;
        self.memory().is_none_or(|memory| memory.image_percent() < 100 || out_bytes < memory.image_bytes_max / 4)
    }

    /// Images that may wait in one outbox.
    pub(super) fn outbox_images_max(&self) -> u64 {
        OUTBOX_IMAGES_MAX.max(if self.is_new { self.inbox_images_max / OUTBOXES } else { 0 })
    }

    /// Applies `RecordBody::Capacity`.
    pub(super) fn note_capacity(&mut self, capacity: Capacity) -> Outcome {
        if self.ring.member(capacity.node).is_none() {
            return Outcome::Ignored;
        }
        Arc::make_mut(&mut self.capacities).insert(capacity.node, capacity);
        self.find_smallest();
        if self.is_new && self.capacities.len() == self.ring.members().len() {
            self.raise_limits();
        }
        Outcome::Changed
    }

    pub(super) fn find_smallest(&mut self) {
        self.smallest = self.capacities.values().min_by_key(|capacity| capacity.memory_bytes).copied();
    }

    /// The images that all disks can take.
    pub(super) fn room_bytes(&self) -> u64 {
        self.capacities.values().fold(0, |sum: u64, capacity| sum.saturating_add(capacity.disk_bytes))
            / u64::from(self.copies())
    }

    /// One inbox may take half of memory and disks, unless an operator has set its limits. They never fall by themselves, since an
    /// inbox that drops its oldest images would lose some.
    fn raise_limits(&mut self) {
        let images = self.memory().map_or(0, |memory| memory.image_bytes_max) / (IMAGE_COST + PLACE_COST);
        if !self.has_own_images_max {
            self.inbox_images_max = self.inbox_images_max.max(images / 2);
        }
        if !self.has_own_bytes_max {
            self.inbox_bytes_max = self.inbox_bytes_max.max(self.room_bytes() / 2);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "budget_test.rs"]
mod tests;
