//! Limits the long polls and event streams of receivers and workers, with a fair share for each key. They cost little,
//! so they do not count against the limit on connections.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::http::StatusCode;

use crate::shared::problem::Problem;

/// A key gets no more descriptors once it holds this multiple of the free ones. So the first takes three quarters at
/// most, and the next still gets some.
const SHARE: usize = 3;

/// Bounds the long polls and streams of receivers and workers. It counts descriptors.
pub struct WaitBudget {
    pub descriptors_max: usize,
    counts: Mutex<WaitCounts>,
}

#[derive(Default)]
struct WaitCounts {
    clients: usize,
    descriptors: usize,
    by_owner: BTreeMap<String, usize>,
}

/// The right of one client to wait.
pub struct WaitPermit {
    waiting: Arc<WaitBudget>,
    owner: String,
    descriptors: usize,
}

impl WaitBudget {
    pub fn new(descriptors_max: usize) -> Arc<WaitBudget> {
        Arc::new(WaitBudget { descriptors_max, counts: Mutex::default() })
    }

    /// `owner` is a token. Without keys, each inbox has a share instead.
    pub fn permit(self: &Arc<WaitBudget>, owner: String, descriptors: usize) -> Result<WaitPermit, Problem> {
        let mut counts = self.counts();
        let free = self.descriptors_max - counts.descriptors;
        if free < descriptors || counts.by_owner.get(&owner).is_some_and(|own| *own >= free.saturating_mul(SHARE)) {
            let text = "too many receivers and workers wait here, or with this key; try again, or another node";
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text));
        }
        counts.clients += 1;
        counts.descriptors += descriptors;
        *counts.by_owner.entry(owner.clone()).or_default() += descriptors;
        Ok(WaitPermit { waiting: self.clone(), owner, descriptors })
    }

    /// How many clients are waiting.
    pub fn clients(&self) -> usize {
        self.counts().clients
    }

    fn counts(&self) -> MutexGuard<'_, WaitCounts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for WaitPermit {
    fn drop(&mut self) {
        let mut counts = self.waiting.counts();
        counts.clients -= 1;
        counts.descriptors -= self.descriptors;
        let own = counts.by_owner.get_mut(&self.owner).expect("this permit was counted");
        *own -= self.descriptors;
        if *own == 0 {
            counts.by_owner.remove(&self.owner);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_greedy_key_leaves_a_quarter_of_what_it_found() {
        let waiting = WaitBudget::new(64);
        let all = |owner: &str| Vec::from_iter(std::iter::from_fn(|| waiting.permit(owner.to_owned(), 1).ok()));
        assert_eq!(["a", "b", "c", "d", "e"].map(all).map(|permits| permits.len()), [48, 12, 3, 1, 0]);
        assert_eq!((waiting.clients(), all("e").len()), (0, 48));
    }
}
