//! How many images a gateway hands to the cluster at a time.
//!
//! A sender's window covers one connection, and each image with an idempotency key has its own. So all requests share a
//! further window, and a backlog waits here, where it loads no network. An image that is held up soon stops counting:
//! its receiver may be the only one that is stuck.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use client::window::Window;
use tokio::sync::Notify;
use tokio::time::timeout_at;

use crate::shared::limits::{WINDOW_COUNTS, WINDOW_FIRST, WINDOW_MIN};

/// A window that limits the images in flight from all requests of a gateway.
pub struct Pace {
    queue: tokio::sync::Mutex<()>, // it is fair, so images begin in the order in which they came
    flights: Mutex<Flights>,
    ended: Notify,
}

/// An image is under way.
pub struct Slot {
    pace: Arc<Pace>,
    flight: Flight,
}

/// When an image began, and a number that no other has.
type Flight = (Instant, u64);

struct Flights {
    window: Window,
    counted: BTreeSet<Flight>,
    begun: u64,
}

impl Pace {
    pub fn new(images_max: usize) -> Arc<Pace> {
        let flights = Mutex::new(Flights::new(images_max as u64));
        Arc::new(Pace { queue: tokio::sync::Mutex::default(), flights, ended: Notify::new() })
    }

    /// Waits for room in the window.
    pub async fn slot(self: &Arc<Pace>) -> Slot {
        let _first = self.queue.lock().await;
        loop {
            let begun = self.flights().begin(Instant::now());
            match begun {
                Ok(flight) => return Slot { pace: self.clone(), flight },
                Err(room_at) => _ = timeout_at(room_at.into(), self.ended.notified()).await,
            }
        }
    }

    fn flights(&self) -> MutexGuard<'_, Flights> {
        self.flights.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    pub fn on_accepted(self) {
        self.pace.flights().on_accepted(self.flight, Instant::now());
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.pace.flights().counted.remove(&self.flight);
        self.pace.ended.notify_one();
    }
}

impl Flights {
    fn new(images_max: u64) -> Flights {
        Flights { window: Window::new(WINDOW_FIRST, images_max), counted: BTreeSet::new(), begun: 0 }
    }

    /// The error says when there is room at the latest.
    fn begin(&mut self, now: Instant) -> Result<Flight, Instant> {
        while let Some(&(began, _)) = self.counted.first() {
            if now >= began + WINDOW_COUNTS {
                self.counted.pop_first();
            } else if self.counted.len() as u64 >= self.window.size().max(WINDOW_MIN) {
                return Err(began + WINDOW_COUNTS);
            } else {
                break;
            }
        }
        self.begun += 1;
        self.counted.insert((now, self.begun));
        Ok((now, self.begun))
    }

    fn on_accepted(&mut self, (began, _): Flight, now: Instant) {
        self.window.on_accepted(1, self.counted.len() as u64, (now - began).as_micros() as u64);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn fill(flights: &mut Flights, now: Instant) -> Vec<Flight> {
        Vec::from_iter(std::iter::from_fn(|| flights.begin(now).ok()))
    }

    #[test]
    fn window_follows_the_time_to_acceptance() {
        let (mut flights, mut now) = (Flights::new(256), Instant::now());
        let sizes = [5, 5, 5, 5, 1500, 5, 5, 5, 5].map(|took_ms| {
            let begun = fill(&mut flights, now);
            now += Duration::from_millis(took_ms);
            begun.iter().for_each(|flight| flights.on_accepted(*flight, now));
            flights.counted.clear();
            begun.len()
        });
        assert_eq!(sizes[..6], [32, 64, 128, 256, 256, 8]);
        assert!(sizes[8] > 32, "{sizes:?}");
    }

    #[test]
    fn images_that_are_stuck_hold_up_others_only_for_a_while() {
        let (mut flights, now) = (Flights::new(256), Instant::now());
        fill(&mut flights, now);
        assert_eq!(flights.begin(now + WINDOW_COUNTS / 2), Err(now + WINDOW_COUNTS));
        assert_eq!(fill(&mut flights, now + WINDOW_COUNTS).len() as u64, WINDOW_FIRST);
    }
}
