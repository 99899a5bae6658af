//! Delay-based congestion control for a sender. What the cluster cannot take within a second only queues up, and delays
//! everybody else.

use std::time::Duration;

use crate::limits::{QUEUED_TIME, UNQUEUED_MAX};

/// A congestion window in images or bytes. Each image that is accepted in time widens it by its size, and each late one
/// narrows it.
#[derive(Debug)]
pub struct SendWindow {
    size: u64,
    size_max: u64,
    /// What an acceptance takes without a queue, as far as is known.
    base_latency: Option<Duration>,
}

impl SendWindow {
    /// A window that begins at `size`, and grows up to `size_max`.
    pub fn new(size: u64, size_max: u64) -> SendWindow {
        SendWindow { size, size_max, base_latency: None }
    }

    /// How much may be under way.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// An image of `size` was accepted `took` after its last byte was sent. `used` includes it.
    pub fn on_accepted(&mut self, size: u64, used: u64, took: Duration) {
        let base_latency = self.base_latency.unwrap_or(UNQUEUED_MAX).min(took);
        self.base_latency = Some(base_latency);
        // One image is stored while the next one is sent.
        let size_min = self.size_max.min(2 * size);
        if took <= base_latency + QUEUED_TIME {
            let growth = if 2 * used >= self.size { size } else { 0 };
            self.size = self.size_max.min(self.size + growth);
        } else if self.size > size_min {
            self.size = size_min.max(self.size - size);
        } else {
            // A window this small causes no queue: the cluster has become slower, or is farther away.
            self.base_latency = Some(took.min(UNQUEUED_MAX));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each pair is a number of images of a full window, and the milliseconds that each took.
    fn size_after(acceptances: &[(u64, u64)]) -> u64 {
        let mut window = SendWindow::new(4, 1024);
        for &(images, took_ms) in acceptances {
            (0..images).for_each(|_| window.on_accepted(1, window.size(), Duration::from_millis(took_ms)));
        }
        window.size()
    }

    #[test]
    fn window_widens_until_images_queue() {
        assert_eq!(size_after(&[(10, 5)]), 14);
        assert_eq!(size_after(&[(5000, 5)]), 1024);
        assert_eq!(size_after(&[(10, 5), (5, 1100)]), 9);
        assert_eq!(size_after(&[(10, 5), (500, 9000)]), 2);
    }

    #[test]
    fn distance_is_no_queue_and_neither_is_a_cluster_that_stays_slower() {
        assert_eq!(size_after(&[(1, 1500), (9, 2400)]), 14);
        assert_eq!(size_after(&[(1, 5), (4, 2000), (10, 2000)]), 12);
        assert_eq!(size_after(&[(1, 5), (9, 6000), (1, 5), (1, 1100)]), 2, "a stall is forgotten");
    }

    #[test]
    fn window_that_is_not_used_stays() {
        let mut window = SendWindow::new(4, 1024);
        (0..100).for_each(|_| window.on_accepted(1, 1, Duration::from_millis(5)));
        assert_eq!(window.size(), 4);
    }
}
