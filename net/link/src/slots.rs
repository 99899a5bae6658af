//! Counts the open connections of a listener against its maximum.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

pub(crate) struct Slots {
    pub(crate) taken: AtomicUsize,
    pub(crate) max: usize,
}

impl Slots {
    pub(crate) fn take(self: &Arc<Slots>) -> Option<Slot> {
        let taken = self.taken.fetch_add(1, Ordering::Relaxed);
        let slot = Slot { slots: Arc::clone(self) };
        (taken < self.max).then_some(slot)
    }
}

/// One counted connection. It is dropped together with the connection, on any core.
pub(crate) struct Slot {
    pub(crate) slots: Arc<Slots>,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.taken.fetch_sub(1, Ordering::Relaxed);
    }
}
