//! Limits the number of open connections, and evicts idle or stalled ones.
//!
//! In a full gateway, a new connection replaces one that is idle or stalled. If all make progress, the new one is
//! *surplus*: it may probe, and gets 503 for anything else. So neither descriptors nor memory grow, and clients that
//! stall keep nobody out.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::connection::HttpConnection;
use crate::shared::limits::SURPLUS_MAX;
use crate::shared::wait_budget::WaitBudget;

/// Bounds the open connections, and evicts idle or stalled ones.
pub struct ConnectionLimiter {
    /// At most `served_max`, plus the clients in `waiting`. Some may have ended.
    served: Vec<Weak<HttpConnection>>,
    /// At most `SURPLUS_MAX`, the oldest first.
    surplus: VecDeque<Weak<HttpConnection>>,
    served_max: usize,
    waiting: Arc<WaitBudget>,
    /// A permit for each open socket, including evicted ones that are not closed yet.
    sockets: Arc<Semaphore>,
}

/// The right to stay connected.
pub struct ConnectionSlot {
    pub is_surplus: bool,
    _socket: OwnedSemaphorePermit,
}

impl ConnectionLimiter {
    pub fn new(served_max: usize, waiting: Arc<WaitBudget>) -> ConnectionLimiter {
        let sockets = Arc::new(Semaphore::new(served_max + waiting.descriptors_max + SURPLUS_MAX));
        ConnectionLimiter { served: Vec::new(), surplus: VecDeque::new(), served_max, waiting, sockets }
    }

    /// Finds a place for a new connection. Waits at most until an evicted one is closed.
    pub async fn admit(&mut self, connection: &Arc<HttpConnection>) -> ConnectionSlot {
        let is_surplus = !self.evict_if_full();
        if is_surplus {
            self.surplus.retain(|other| other.strong_count() > 0);
            if self.surplus.len() >= SURPLUS_MAX
                && let Some(oldest) = self.surplus.pop_front()
            {
                evict(&oldest);
            }
            self.surplus.push_back(Arc::downgrade(connection));
        } else {
            self.served.push(Arc::downgrade(connection));
        }
        let socket = self.sockets.clone().acquire_owned().await.expect("nobody closes the semaphore");
        ConnectionSlot { is_surplus, _socket: socket }
    }

    /// Evicts a connection if that is necessary and allowed. Returns whether one more can be served.
    fn evict_if_full(&mut self) -> bool {
        let served_max = self.served_max + self.waiting.clients();
        if self.served.len() >= served_max {
            self.served.retain(|connection| connection.strong_count() > 0);
        }
        if self.served.len() < served_max {
            return true;
        }
        let idle = self
            .served
            .iter()
            .enumerate()
            .filter_map(|(at, connection)| Some((connection.upgrade()?.evictable_at()?, at)));
        match idle.min() {
            Some((evictable_at, at)) if evictable_at <= Instant::now() => {
                evict(&self.served.swap_remove(at));
                true
            }
            _ => false,
        }
    }
}

fn evict(connection: &Weak<HttpConnection>) {
    if let Some(connection) = connection.upgrade() {
        connection.evict();
    }
}
