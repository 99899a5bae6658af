//! Decides which waiting images travel together in a bundle, and when it leaves.
//!
//! The rule is that of Nagle's algorithm: while earlier images are under way, later ones gather. A bundle leaves when it
//! is full, has as many images as are under way, or has waited for `BUNDLE_LINGER`.
//!
//! A program that keeps many images in flight replaces those that were accepted, but needs a moment for that. So their
//! successors gather, too (`Refill`). Otherwise they would leave in bundles of 1, 1, 2, 4 and so on, each with flushes
//! of its own.
//!
//! Yet a large bundle takes at most half of a program's images. So the CPUs work on one half while the other waits for
//! the drives.

use std::collections::VecDeque;

use proto::bundles::{BUNDLE_IMAGE_BYTES_MAX, BUNDLE_IMAGES_MAX, BUNDLE_RECEIVERS_MAX};
use proto::description::Description;
use proto::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX, CHUNK_HEADER_BYTES, CLIENT_META_BYTES_MAX};
use proto::time::Timestamp;

use crate::limits::{BUNDLE_CONCURRENT_IMAGES_MIN, BUNDLE_LINGER, BUNDLE_REFILL, BUNDLE_UNDIVIDED_IMAGES_MAX};
use crate::sending::events::{ImageJob, KeyedId, PoolInput};

/// A bound on what an image adds to the meta of a frame, without its description.
const IMAGE_META_BYTES: usize = 400;
/// The meta of a bundle's images. The rest is for the fields that they share.
const META_BYTES_MAX: usize = CLIENT_META_BYTES_MAX - (16 << 10);

/// An image that has no sequence yet.
#[derive(Debug)]
pub(super) struct QueuedImage {
    pub job: ImageJob,
    pub description: Description,
    pub keyed: Option<KeyedId>,
    pub input: Option<PoolInput>,
    pub since: Timestamp,
    /// Whether the image justifies reconnecting to the home of its receiver.
    pub is_worth_moving: bool,
}

/// How the first waiting image is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Departure {
    Alone,
    /// In a bundle of up to so many.
    Bundle(usize),
    /// Not yet, unless further images come or earlier ones finish.
    LingerUntil(Timestamp),
    /// As `LingerUntil`, while the successors of accepted images come. The bundle lacks so many.
    Refill {
        until: Timestamp,
        lacking: usize,
    },
}

/// The images that were accepted a moment ago, and have no successor yet.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Refill {
    images: usize,
    until: Timestamp,
}

impl Refill {
    pub fn on_accepted(&mut self, now: Timestamp) {
        self.images = self.expected(now) + 1;
        self.until = now + BUNDLE_REFILL;
    }

    pub fn on_begun(&mut self) {
        self.images = self.images.saturating_sub(1);
    }

    fn expected(&self, now: Timestamp) -> usize {
        if now < self.until { self.images } else { 0 }
    }
}

/// Decides about the first of the `waiting` images. The window admits `window_left` more beside those `in_flight`.
pub(super) fn departure(
    now: Timestamp,
    waiting: &VecDeque<QueuedImage>,
    in_flight: usize,
    window_left: usize,
    refill: Refill,
) -> Departure {
    let Some(first) = waiting.front() else { return Departure::Alone };
    let concurrent = in_flight + waiting.len().max(refill.expected(now));
    let images_max = concurrent.div_ceil(2).clamp(BUNDLE_UNDIVIDED_IMAGES_MAX, BUNDLE_IMAGES_MAX);
    let mut size = BundleSize::default();
    let mut is_full = false;
    for image in waiting.iter().take(window_left) {
        is_full = size.images == images_max || !image.may_travel_with(first) || !size.add(image);
        if is_full {
            break;
        }
    }
    let until = first.since + BUNDLE_LINGER;
    // A worker's result follows its outputs alone.
    let expected = if first.input.is_none() { refill.expected(now).min(window_left).min(BUNDLE_IMAGES_MAX) } else { 0 };
    if !is_full && (1..expected).contains(&size.images) && expected >= BUNDLE_CONCURRENT_IMAGES_MIN && now < until {
        Departure::Refill { until: until.min(refill.until), lacking: expected.min(images_max) - size.images }
    } else if size.images == 0 || size.images + in_flight < BUNDLE_CONCURRENT_IMAGES_MIN {
        Departure::Alone
    } else if is_full || size.images >= in_flight.min(BUNDLE_IMAGES_MAX) || now >= until {
        Departure::Bundle(size.images)
    } else {
        Departure::LingerUntil(until)
    }
}

impl QueuedImage {
    fn may_travel_with(&self, first: &QueuedImage) -> bool {
        let has_bytes = !self.keyed.is_some_and(|keyed| keyed.is_recall)
            && !self.input.as_ref().is_some_and(|input| input.is_passed);
        has_bytes
            && self.job.fingerprint.length <= BUNDLE_IMAGE_BYTES_MAX
            && self.job.receivers.len() <= BUNDLE_RECEIVERS_MAX
            && self.job.receivers == first.job.receivers
            && self.job.seals == first.job.seals
            && self.pool() == first.pool()
    }

    fn pool(&self) -> Option<&str> {
        self.input.as_ref().map(|input| input.place.name.as_str())
    }
}

/// What a bundle takes so far.
#[derive(Clone, Copy, Debug, Default)]
struct BundleSize {
    images: usize,
    /// At most what a holder writes at once.
    disk_bytes: usize,
    meta_bytes: usize,
}

impl BundleSize {
    /// Adds an image, if it fits.
    fn add(&mut self, image: &QueuedImage) -> bool {
        let length = image.job.fingerprint.length as usize;
        let grown = BundleSize {
            images: self.images + 1,
            disk_bytes: self.disk_bytes + (CHUNK_HEADER_BYTES + length).next_multiple_of(BLOCK_BYTES),
            meta_bytes: self.meta_bytes + IMAGE_META_BYTES + image.description.encoded_bytes_max(),
        };
        let fits = grown.disk_bytes <= CHUNK_BYTES_MAX && grown.meta_bytes <= META_BYTES_MAX;
        if fits {
            *self = grown;
        }
        fits
    }
}
