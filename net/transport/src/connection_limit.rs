//! Counts the open connections of a listener against its maximum.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

pub(crate) struct ConnectionLimit {
    pub(crate) taken: AtomicUsize,
    pub(crate) max: usize,
}

impl ConnectionLimit {
    pub(crate) fn take(self: &Arc<ConnectionLimit>) -> Option<ConnectionPermit> {
        let taken = self.taken.fetch_add(1, Ordering::Relaxed);
        let slot = ConnectionPermit { limit: Arc::clone(self) };
        if taken < self.max { Some(slot) } else { None }
    }
}

/// A permit for one connection, as of a semaphore. It is dropped together with the connection, on any core.
pub(crate) struct ConnectionPermit {
    pub(crate) limit: Arc<ConnectionLimit>,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.limit.taken.fetch_sub(1, Ordering::Relaxed);
    }
}
