//! Whether the images that arrive at this node take longer to be accepted than they used to, under the same load.
//!
//! An image is dozens of packets and several messages, so it shows faults that are too mild for a ping. It does not
//! show whose fault they are: `path_quality` decides that. The round trip to the other nodes is not counted.

use std::collections::VecDeque;
use std::time::Duration;

use crate::io::traffic::{AcceptanceTimes, SIZE_CLASSES};

/// The samples that are compared with the usual: 10 s.
const RECENT_SAMPLES: usize = 20;
/// Fewer samples with images say nothing, be it of the usual or of the present.
const SAMPLES_MIN: u32 = 6;
/// After those, each sample changes the usual by one part in this many, which takes about a minute to follow.
const LEARNING_PART: u32 = 128;
/// Images are slowed down if they take this much longer on average, and at least twice as long.
const SLOWDOWN_MIN: Duration = Duration::from_millis(15);
/// A load is still the same if it has grown by one part in this many.
const SAME_LOAD_PART: u64 = 4;

/// Compares the recent times to acceptance with the usual ones, for each size of image.
#[derive(Debug, Default)]
pub(super) struct Slowdown {
    usual: [Usual; SIZE_CLASSES],
    /// The newest first.
    recent: VecDeque<Comparison>,
}

/// What this node's network was like during a sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct Conditions {
    /// The bytes a second of its port, in both directions together.
    pub load: u64,
    pub round_trip: Duration,
}

/// Moving averages for one size of image.
#[derive(Clone, Copy, Debug, Default)]
struct Usual {
    samples: u32,
    time: Duration,
    load: u64,
}

/// Sums over the images of one or more samples.
#[derive(Clone, Copy, Debug, Default)]
struct Comparison {
    images: u32,
    time: Duration,
    usual_time: Duration,
    load: u64,
    usual_load: u64,
}

impl Slowdown {
    /// Adds a sample. Only one that `may_become_usual` changes what later ones are compared with.
    pub fn add(&mut self, times: &AcceptanceTimes, conditions: Conditions, may_become_usual: bool) {
        let load = conditions.load;
        let mut sample = Comparison::default();
        for (usual, class) in self.usual.iter_mut().zip(times.classes()) {
            let Some(mean) = class.total.checked_div(class.images) else { continue };
            let time = mean.saturating_sub(conditions.round_trip);
            if usual.samples >= SAMPLES_MIN {
                sample.add(Comparison {
                    images: class.images,
                    time: time * class.images,
                    usual_time: usual.time * class.images,
                    load: load * u64::from(class.images),
                    usual_load: usual.load * u64::from(class.images),
                });
            }
            if may_become_usual {
                usual.learn(time, load);
            }
        }
        self.recent.truncate(RECENT_SAMPLES - 1);
        self.recent.push_front(sample);
    }

    /// Whether images are slowed down, although the port carries no more than usual, nor more than `unqueued_load`.
    pub fn is_unexplained(&self, unqueued_load: u64) -> bool {
        let mut samples = Vec::from_iter(self.recent.iter().filter(|sample| sample.images > 0));
        if samples.len() < SAMPLES_MIN as usize {
            return false;
        }
        // One stall, as at an election, is no slowdown.
        samples.sort_by_key(|sample| sample.time.saturating_sub(sample.usual_time));
        samples.pop();
        let mut all = Comparison::default();
        // The quick samples may be from before the load grew, so theirs does not count.
        let mut slowed = Comparison::default();
        for sample in samples {
            all.add(*sample);
            if sample.is_slowed() {
                slowed.add(*sample);
            }
        }
        let known_load = slowed.usual_load.min(unqueued_load * u64::from(slowed.images));
        all.is_slowed() && slowed.load < known_load + known_load / SAME_LOAD_PART
    }
}

impl Usual {
    fn learn(&mut self, time: Duration, load: u64) {
        self.samples = self.samples.saturating_add(1);
        let part = if self.samples <= SAMPLES_MIN { self.samples } else { LEARNING_PART };
        self.time = self.time - self.time / part + time / part;
        self.load = self.load - self.load / u64::from(part) + load / u64::from(part);
    }
}

impl Comparison {
    fn is_slowed(&self) -> bool {
        self.time >= self.usual_time + self.usual_time.max(SLOWDOWN_MIN * self.images)
    }

    fn add(&mut self, other: Comparison) {
        self.images += other.images;
        self.time += other.time;
        self.usual_time += other.usual_time;
        self.load += other.load;
        self.usual_load += other.usual_load;
    }
}
