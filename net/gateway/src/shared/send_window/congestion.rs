//! Sizes the window by delay, as FAST TCP does: to what the line carries while an image is allowed to take.
//!
//! Unlike a single sender, a gateway mixes images of all sizes. A large one takes longer even on an empty line, so each
//! size class has its own base latency. Otherwise large images would always be late, and leave the line idle.

use std::time::Duration;

use super::load::{SIZE_CLASSES, size_class};
use crate::shared::limits::{WINDOW_BASE_LATENCY_MAX, WINDOW_INITIAL_BYTES, WINDOW_QUEUE_TIME};

pub struct CongestionWindow {
    size: u64,
    size_max: u64,
    /// What an image takes without a queue, as far as is known.
    base_latencies: [Duration; SIZE_CLASSES],
}

/// The cluster has taken `cost` bytes of one image.
pub struct Sample {
    pub cost: u64,
    pub took: Duration,
    /// The bytes in flight when that began, with its own.
    pub load: u64,
    /// It would have started in the smallest window, too.
    pub is_load_minimal: bool,
}

impl CongestionWindow {
    pub fn new(size_max: u64) -> CongestionWindow {
        CongestionWindow {
            size: WINDOW_INITIAL_BYTES,
            size_max,
            base_latencies: [WINDOW_BASE_LATENCY_MAX; SIZE_CLASSES],
        }
    }

    pub fn size(&self) -> u64 {
        self.size
    }

    /// `used` bytes are in flight now.
    pub fn on_sample(&mut self, sample: &Sample, used: u64) {
        let base_latency = &mut self.base_latencies[size_class(sample.cost)];
        *base_latency = sample.took.min(*base_latency);
        let allowed = *base_latency + WINDOW_QUEUE_TIME;
        let carried = (sample.load as f64 * allowed.div_duration_f64(sample.took)) as u64;
        if sample.took <= allowed {
            if 2 * used >= self.size {
                self.size = carried.clamp(self.size, self.size + sample.cost).min(self.size_max);
            }
        } else if sample.is_load_minimal {
            // So few bytes cause no queue: the cluster has become slower, or is farther away.
            *base_latency = sample.took.min(WINDOW_BASE_LATENCY_MAX);
        } else {
            self.size = self.size.min(carried);
        }
    }
}
