//! A congestion window over all bytes that a gateway has in flight to the cluster, shared fairly among senders.
//!
//! A sender's window covers one connection, and each image with an idempotency key has its own. So all requests share a
//! further window, and a backlog waits here, where it loads no network and can be reordered. `scheduler` decides; this
//! file lets tasks wait for its decisions.

mod congestion;
mod fair_queue;
mod load;
mod scheduler;
#[cfg(test)]
mod scheduler_test;

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use heliograph::{PendingImage, Receipt, SendError};
use proto::limits::CHUNK_BYTES_MAX;
use tokio::sync::oneshot;
use tokio::time::timeout;

use self::fair_queue::{FlowId, Ticket};
use self::scheduler::Scheduler;
use crate::shared::limits::{WINDOW_IMAGE_BYTES_MAX, WINDOW_TICK};

/// A window that limits the bytes in flight from all requests of a gateway.
pub struct SharedWindow {
    state: Mutex<WindowState>,
    flow_ids: RandomState,
}

/// The place of one image in the window, or in the queue before it. Dropping it frees the place.
pub struct WindowSlot {
    window: Arc<SharedWindow>,
    ticket: Ticket,
}

struct WindowState {
    scheduler: Scheduler,
    /// Dropping one of these wakes the task of a waiting image.
    wakers: HashMap<Ticket, oneshot::Sender<()>>,
}

impl SharedWindow {
    /// A window that can grow until it holds `images_max` images of any size.
    pub fn new(images_max: usize) -> Arc<SharedWindow> {
        let scheduler = Scheduler::new(images_max as u64 * WINDOW_IMAGE_BYTES_MAX, Instant::now());
        let state = Mutex::new(WindowState { scheduler, wakers: HashMap::new() });
        Arc::new(SharedWindow { state, flow_ids: RandomState::new() })
    }

    /// Waits until an image of `sender` may start. Each distinct `sender` gets an equal share of the bytes.
    pub async fn slot(self: &Arc<SharedWindow>, sender: impl Hash, bytes: u64) -> WindowSlot {
        let flow = FlowId(self.flow_ids.hash_one(sender));
        let (waker, mut started) = oneshot::channel();
        let ticket = self.update(|state, _| {
            let ticket = state.scheduler.enqueue(flow, bytes);
            state.wakers.insert(ticket, waker);
            ticket
        });
        let slot = WindowSlot { window: self.clone(), ticket };
        while timeout(WINDOW_TICK, &mut started).await.is_err() {
            let woken = self.lock().on_tick(Instant::now());
            drop(woken);
        }
        slot
    }

    /// Changes the state, and starts the images that then fit.
    fn update<T>(&self, change: impl FnOnce(&mut WindowState, Instant) -> T) -> T {
        let mut state = self.lock();
        let now = Instant::now();
        let result = change(&mut state, now);
        let woken = state.start_images(now);
        // Tasks are woken outside the lock.
        drop(state);
        drop(woken);
        result
    }

    fn lock(&self) -> MutexGuard<'_, WindowState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl WindowState {
    fn on_tick(&mut self, now: Instant) -> Vec<oneshot::Sender<()>> {
        if self.scheduler.discount_stalled(now) { self.start_images(now) } else { Vec::new() }
    }

    fn start_images(&mut self, now: Instant) -> Vec<oneshot::Sender<()>> {
        self.scheduler.start_images(now).iter().filter_map(|ticket| self.wakers.remove(ticket)).collect()
    }
}

impl WindowSlot {
    /// Waits for the outcome of the slot's image, and adapts the window to its progress.
    pub async fn outcome(self, mut pending: PendingImage) -> Result<Receipt, SendError> {
        let outcome = if self.ticket.bytes <= CHUNK_BYTES_MAX as u64 {
            pending.await
        } else {
            loop {
                if let Ok(outcome) = timeout(WINDOW_TICK, &mut pending).await {
                    break outcome;
                }
                let durable = pending.durable_end();
                self.window.update(|state, now| state.scheduler.on_progress(self.ticket, durable, now));
            }
        };
        if outcome.is_ok() {
            self.window.lock().scheduler.on_accepted(self.ticket, Instant::now());
        }
        outcome
    }
}

impl Drop for WindowSlot {
    fn drop(&mut self) {
        self.window.update(|state, _| {
            state.wakers.remove(&self.ticket);
            state.scheduler.remove(self.ticket);
        });
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_lite::future::poll_once;

    use super::*;

    #[test]
    fn waiting_image_starts_when_a_slot_is_dropped_and_one_that_gave_up_takes_none() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        runtime.block_on(async {
            let window = SharedWindow::new(256);
            let first = window.slot("first", 2_000_000).await;
            let _second = window.slot("second", 2_000_000).await;
            assert!(poll_once(window.slot("gives up", 2_000_000)).await.is_none());
            let mut third = pin!(window.slot("third", 2_000_000));
            assert!(poll_once(&mut third).await.is_none());
            assert!(poll_once(window.slot("camera", 20_000)).await.is_some());
            drop(first);
            assert!(poll_once(&mut third).await.is_some());
            assert!(window.lock().wakers.is_empty());
        });
    }
}
