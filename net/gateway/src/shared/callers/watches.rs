//! Those who wait with one key for the same image share one request. A node allows a key only 500 a second.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crate::shared::cluster_name::ClusterName;
use proto::ids::InboxSeq;
use proto::inboxes::WaitingPage;
use tokio::sync::OnceCell;

use crate::shared::problem::Problem;

/// A page, and the cluster that it is from.
pub type Seen = Result<(Arc<WaitingPage>, ClusterName), Problem>;
type Open = BTreeMap<(String, InboxSeq), Weak<OnceCell<Seen>>>;

/// Coalesces the requests of clients that wait for the same image.
#[derive(Default)]
pub struct Watches(Mutex<Open>);

/// One who waits.
struct Watcher<'a> {
    watches: &'a Watches,
    key: (String, InboxSeq),
    seen: Option<Arc<OnceCell<Seen>>>,
}

impl Watches {
    /// Calls `ask` unless somebody does so already. If that one leaves, the next takes over.
    pub async fn join<F: Future<Output = Seen>>(&self, name: &str, after: InboxSeq, ask: impl FnOnce() -> F) -> Seen {
        let mut watcher = Watcher { watches: self, key: (name.to_owned(), after), seen: None };
        let seen = {
            let mut open = self.lock();
            let entry = open.entry(watcher.key.clone()).or_default();
            let seen = entry.upgrade().filter(|seen| !seen.initialized()).unwrap_or_default();
            *entry = Arc::downgrade(&seen);
            seen
        };
        watcher.seen.insert(seen).get_or_init(|| Box::pin(ask())).await.clone()
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Watcher<'_> {
    fn drop(&mut self) {
        self.seen = None;
        let mut open = self.watches.lock();
        if open.get(&self.key).is_some_and(|seen| seen.strong_count() == 0) {
            open.remove(&self.key);
        }
    }
}
