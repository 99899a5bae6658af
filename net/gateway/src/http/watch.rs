//! Follows an inbox by long polling: a node answers as soon as it has new images, and is asked again.

use std::sync::Arc;
use std::time::Duration;

use proto::ids::InboxSeq;
use proto::inboxes::WaitingPage;
use tokio::time::{Instant, sleep, sleep_until};

use crate::shared::inbox_view::InboxView;
use crate::shared::limits::WATCH_RETRY_DELAY;
use crate::shared::wait_budget::WaitPermit;

/// The images that come after a place, page by page.
pub struct WatchPager {
    pub view: InboxView,
    after: InboxSeq,
    gap: Duration,
    next_at: Instant,
    _permit: WaitPermit,
}

impl WatchPager {
    /// Images that come within `gap` may share a page.
    pub fn new(view: InboxView, after: InboxSeq, gap: Duration, permit: WaitPermit) -> WatchPager {
        WatchPager { view, after, gap, next_at: Instant::now(), _permit: permit }
    }

    /// Waits for the next page. `None` once the inbox or the right to read it is gone.
    pub async fn next(&mut self) -> Option<Arc<WaitingPage>> {
        let InboxView { caller, name, expected } = &self.view;
        loop {
            if Instant::now() < self.next_at {
                sleep_until(self.next_at).await;
            }
            self.next_at = Instant::now() + self.gap;
            match caller.watch(name, self.after).await {
                Ok((page, cluster)) => {
                    expected.check(cluster, name, page.inbox.inbox).ok()?;
                    if let Some(last) = page.images.last() {
                        self.after = last.seq;
                        return Some(page);
                    }
                }
                Err(problem) if problem.status.is_client_error() => return None,
                Err(_) => sleep(WATCH_RETRY_DELAY).await, // While the cluster cannot be asked, there is no news.
            }
        }
    }
}
