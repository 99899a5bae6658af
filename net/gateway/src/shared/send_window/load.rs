//! Sums the bytes of a set of images, as far as they hold up another one.

use crate::shared::limits::{WINDOW_IMAGE_BYTES_MAX, WINDOW_LARGER_IMAGE_BYTES_MAX};

/// Size class `n` has the images of `2^n` to `2^(n+1) - 1` bytes.
pub const SIZE_CLASSES: usize = u64::BITS as usize;

/// A histogram of images by size class.
#[derive(Clone)]
pub struct Load {
    classes: [SizeClass; SIZE_CLASSES],
    /// A bit for each class that has images.
    occupied: u64,
}

#[derive(Clone, Copy, Default)]
struct SizeClass {
    images: u64,
    /// The sum of their `window_cost`.
    cost: u64,
}

pub fn size_class(bytes: u64) -> usize {
    bytes.ilog2() as usize
}

/// The bytes that an image has in flight at a time.
pub fn window_cost(bytes: u64) -> u64 {
    bytes.min(WINDOW_IMAGE_BYTES_MAX)
}

impl Default for Load {
    fn default() -> Load {
        Load { classes: [SizeClass::default(); SIZE_CLASSES], occupied: 0 }
    }
}

impl Load {
    pub fn add(&mut self, bytes: u64) {
        let index = size_class(bytes);
        self.classes[index].images += 1;
        self.classes[index].cost += window_cost(bytes);
        self.occupied |= 1 << index;
    }

    pub fn remove(&mut self, bytes: u64) {
        let index = size_class(bytes);
        self.classes[index].images -= 1;
        self.classes[index].cost -= window_cost(bytes);
        if self.classes[index].images == 0 {
            self.occupied &= !(1 << index);
        }
    }

    pub fn total(&self) -> u64 {
        self.occupied().map(|(_, class)| class.cost).sum()
    }

    /// The mean cost of the images in the largest class; 0 without images.
    pub fn largest(&self) -> u64 {
        self.occupied().last().map_or(0, |(_, class)| class.cost / class.images)
    }

    /// How much of this load competes with `bytes` of another sender. A fair line carries only as much of a far larger
    /// image in the same time, so the rest does not count.
    pub fn competing_with(&self, bytes: u64) -> u64 {
        let similar_max = size_class(bytes) + 1;
        let of_larger = bytes.min(WINDOW_LARGER_IMAGE_BYTES_MAX);
        self.occupied()
            .map(|(index, class)| if index <= similar_max { class.cost } else { class.images * of_larger })
            .sum()
    }

    /// The classes that have images, ascending.
    fn occupied(&self) -> impl Iterator<Item = (usize, SizeClass)> {
        let first = self.occupied.trailing_zeros() as usize;
        let end = SIZE_CLASSES - self.occupied.leading_zeros() as usize;
        (first..end).map(|index| (index, self.classes[index])).filter(|(_, class)| class.images > 0)
    }
}
