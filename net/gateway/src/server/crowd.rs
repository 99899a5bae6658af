//! How many connections are open, and which one must go when there are too many.
//!
//! In a full gateway, a new connection replaces one that is idle or stalled. If all make progress, the new one is surplus: it may probe,
//! and hears "busy" for anything else. So neither descriptors nor memory grow, and clients that stall keep nobody out.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::line::Line;
use crate::shared::limits::SURPLUS_MAX;
use crate::shared::waiting::Waiting;

/// Bounds the open connections, and evicts idle or stalled ones.
pub struct Crowd {
    served: Vec<Weak<Line>>,       // at most `served_max` and those that wait; some may have ended
    surplus: VecDeque<Weak<Line>>, // at most `SURPLUS_MAX`, the oldest first
    served_max: usize,
    waiting: Arc<Waiting>,
    sockets: Arc<Semaphore>, // also counts those that are evicted and not closed yet
}

/// The right to stay connected.
pub struct Place {
    pub is_surplus: bool,
    _socket: OwnedSemaphorePermit,
}

impl Crowd {
    pub fn new(served_max: usize, waiting: Arc<Waiting>) -> Crowd {
        let sockets = Arc::new(Semaphore::new(served_max + waiting.descriptors_max + SURPLUS_MAX));
        Crowd { served: Vec::new(), surplus: VecDeque::new(), served_max, waiting, sockets }
    }

    /// Finds a place for a new connection. Waits at most until an evicted one is closed.
    pub async fn admit(&mut self, line: &Arc<Line>) -> Place {
        let is_surplus = !self.make_room();
        if is_surplus {
            self.surplus.retain(|other| other.strong_count() > 0);
            if self.surplus.len() >= SURPLUS_MAX {
                self.surplus.pop_front().iter().for_each(evict);
            }
            self.surplus.push_back(Arc::downgrade(line));
        } else {
            self.served.push(Arc::downgrade(line));
        }
        let socket = self.sockets.clone().acquire_owned().await.expect("nobody closes the semaphore");
        Place { is_surplus, _socket: socket }
    }

    /// Whether one more can be served.
    fn make_room(&mut self) -> bool {
        let served_max = self.served_max + self.waiting.clients();
        if self.served.len() >= served_max {
            self.served.retain(|line| line.strong_count() > 0);
        }
        if self.served.len() < served_max {
            return true;
        }
        let idle = self.served.iter().enumerate().filter_map(|(at, line)| Some((line.upgrade()?.yields_at()?, at)));
        let first = idle.min().filter(|(yields_at, _)| *yields_at <= Instant::now());
        first.inspect(|(_, at)| evict(&self.served.swap_remove(*at))).is_some()
    }
}

fn evict(line: &Weak<Line>) {
    if let Some(line) = line.upgrade() {
        line.evict();
    }
}
