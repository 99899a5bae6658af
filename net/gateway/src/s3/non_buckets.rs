//! A negative cache of names that are no bucket for a client. Asking the cluster costs a log record.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const TTL: Duration = Duration::from_secs(5);
const REMEMBERED_MAX: usize = 1024;

/// Each entry has a hash of client and name, and the time of the lookup.
#[derive(Default)]
pub struct NonBuckets(Mutex<VecDeque<(u128, Instant)>>);

impl NonBuckets {
    pub fn contains(&self, id: u128) -> bool {
        self.lock().iter().any(|(known, asked_at)| *known == id && asked_at.elapsed() < TTL)
    }

    pub fn insert(&self, id: u128, asked_at: Instant) {
        let mut known = self.lock();
        known.truncate(REMEMBERED_MAX - 1);
        known.push_front((id, asked_at));
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(u128, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
