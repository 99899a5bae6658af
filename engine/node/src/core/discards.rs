//! Counts the messages that one core has discarded outside logic. Logic reports them together with its own.

use std::cell::Cell;
use std::rc::Rc;

use logic::io::discards;
use proto::discards::{DiscardReason, Discards};

/// Discarded messages by reason. Clones share the counts.
#[derive(Clone, Default)]
pub(crate) struct DiscardCounter(Rc<Cell<Discards>>);

impl DiscardCounter {
    pub(crate) fn count(&self, reason: DiscardReason) {
        self.count_many(reason, 1);
    }

    pub(crate) fn count_many(&self, reason: DiscardReason, messages: usize) {
        let mut all = self.0.get();
        discards::count(&mut all, reason, messages as u64);
        self.0.set(all);
    }

    pub(crate) fn all(&self) -> Discards {
        self.0.get()
    }
}
