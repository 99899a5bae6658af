//! Coalesces identical long polls of one key into one request to the cluster ("single flight"). A node allows a key
//! only 500 requests a second.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crate::shared::cluster_identity::ClusterIdentity;
use proto::ids::InboxSeq;
use proto::inboxes::WaitingPage;
use tokio::sync::OnceCell;

use crate::shared::problem::Problem;

/// A page, and the cluster that it is from.
pub type WatchResult = Result<(Arc<WaitingPage>, ClusterIdentity), Problem>;
type OpenWatches = BTreeMap<(String, InboxSeq), Weak<OnceCell<WatchResult>>>;

/// Coalesces the requests of clients that wait for the same image.
#[derive(Default)]
pub struct SharedWatches(Mutex<OpenWatches>);

/// One client's part in a shared long poll. The last guard removes the entry.
struct WatchGuard<'a> {
    watches: &'a SharedWatches,
    key: (String, InboxSeq),
    result: Option<Arc<OnceCell<WatchResult>>>,
}

impl SharedWatches {
    /// Calls `ask`, unless an identical call is running. If its caller leaves, the next one takes over.
    pub async fn join<F: Future<Output = WatchResult>>(
        &self,
        name: &str,
        after: InboxSeq,
        ask: impl FnOnce() -> F,
    ) -> WatchResult {
        let mut watcher = WatchGuard { watches: self, key: (name.to_owned(), after), result: None };
        let result = {
            let mut open = self.lock();
            let entry = open.entry(watcher.key.clone()).or_default();
            let result = entry.upgrade().filter(|result| !result.initialized()).unwrap_or_default();
            *entry = Arc::downgrade(&result);
            result
        };
        watcher.result.insert(result).get_or_init(|| Box::pin(ask())).await.clone()
    }

    fn lock(&self) -> MutexGuard<'_, OpenWatches> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for WatchGuard<'_> {
    fn drop(&mut self) {
        self.result = None;
        let mut open = self.watches.lock();
        if open.get(&self.key).is_some_and(|result| result.strong_count() == 0) {
            open.remove(&self.key);
        }
    }
}
