//! A congestion window over all images that a gateway has in flight to the cluster.
//!
//! A sender's window covers one connection, and each image with an idempotency key has its own. So all requests share a
//! further window, and a backlog waits here, where it loads no network. An image that is held up soon stops counting:
//! its receiver may be the only one that is stuck.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use heliograph::sending::window::SendWindow;
use tokio::sync::Notify;
use tokio::time::timeout_at;

use crate::shared::limits::{WINDOW_INITIAL, WINDOW_MIN, WINDOW_SLOT_TIMEOUT};

/// A window that limits the images in flight from all requests of a gateway.
pub struct SharedWindow {
    /// A fair mutex, so that images begin in the order in which they came.
    queue: tokio::sync::Mutex<()>,
    in_flight: Mutex<InFlightImages>,
    ended: Notify,
}

/// The slot of one image in flight. Dropping it frees the slot.
pub struct WindowSlot {
    send_window: Arc<SharedWindow>,
    flight: InFlightId,
}

/// When an image began, and a number that no other has.
type InFlightId = (Instant, u64);

struct InFlightImages {
    window: SendWindow,
    counted: BTreeSet<InFlightId>,
    started: u64,
}

impl SharedWindow {
    pub fn new(images_max: usize) -> Arc<SharedWindow> {
        let in_flight = Mutex::new(InFlightImages::new(images_max as u64));
        Arc::new(SharedWindow { queue: tokio::sync::Mutex::default(), in_flight, ended: Notify::new() })
    }

    /// Waits for a free slot in the window.
    pub async fn slot(self: &Arc<SharedWindow>) -> WindowSlot {
        let _first = self.queue.lock().await;
        loop {
            let started = self.in_flight().begin(Instant::now());
            match started {
                Ok(flight) => return WindowSlot { send_window: self.clone(), flight },
                Err(free_at) => _ = timeout_at(free_at.into(), self.ended.notified()).await,
            }
        }
    }

    fn in_flight(&self) -> MutexGuard<'_, InFlightImages> {
        self.in_flight.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl WindowSlot {
    pub fn on_accepted(self) {
        self.send_window.in_flight().on_accepted(self.flight, Instant::now());
    }
}

impl Drop for WindowSlot {
    fn drop(&mut self) {
        self.send_window.in_flight().counted.remove(&self.flight);
        self.send_window.ended.notify_one();
    }
}

impl InFlightImages {
    fn new(images_max: u64) -> InFlightImages {
        InFlightImages { window: SendWindow::new(WINDOW_INITIAL, images_max), counted: BTreeSet::new(), started: 0 }
    }

    /// If the window is full, the error says when a slot is free at the latest.
    fn begin(&mut self, now: Instant) -> Result<InFlightId, Instant> {
        while let Some(&(started, _)) = self.counted.first() {
            if now >= started + WINDOW_SLOT_TIMEOUT {
                self.counted.pop_first();
            } else if self.counted.len() as u64 >= self.window.size().max(WINDOW_MIN) {
                return Err(started + WINDOW_SLOT_TIMEOUT);
            } else {
                break;
            }
        }
        self.started += 1;
        self.counted.insert((now, self.started));
        Ok((now, self.started))
    }

    fn on_accepted(&mut self, (started, _): InFlightId, now: Instant) {
        self.window.on_accepted(1, self.counted.len() as u64, now - started);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn fill(in_flight: &mut InFlightImages, now: Instant) -> Vec<InFlightId> {
        Vec::from_iter(std::iter::from_fn(|| in_flight.begin(now).ok()))
    }

    #[test]
    fn window_follows_the_time_to_acceptance() {
        let mut in_flight = InFlightImages::new(256);
        let mut now = Instant::now();
        let sizes = [5, 5, 5, 5, 1500, 5, 5, 5, 5].map(|took_ms| {
            let started = fill(&mut in_flight, now);
            now += Duration::from_millis(took_ms);
            for flight in &started {
                in_flight.on_accepted(*flight, now);
            }
            in_flight.counted.clear();
            started.len()
        });
        assert_eq!(sizes[..6], [32, 64, 128, 256, 256, 8]);
        assert!(sizes[8] > 32, "{sizes:?}");
    }

    #[test]
    fn images_that_are_stuck_hold_up_others_only_for_a_while() {
        let mut in_flight = InFlightImages::new(256);
        let now = Instant::now();
        fill(&mut in_flight, now);
        assert_eq!(in_flight.begin(now + WINDOW_SLOT_TIMEOUT / 2), Err(now + WINDOW_SLOT_TIMEOUT));
        assert_eq!(fill(&mut in_flight, now + WINDOW_SLOT_TIMEOUT).len() as u64, WINDOW_INITIAL);
    }
}
