//! The images of a run. Each is named by its number, from which its size and its bytes follow.

use std::sync::Arc;

use proto::checksum::crc64;

pub const IMAGE_BYTES_MAX: usize = 25 << 20;
const IMAGE_BYTES_MIN: usize = 4 << 10;
/// Each image is a slice of one random buffer, and starts at one of this many offsets.
const OFFSETS: usize = 1 << 20;

/// Generates each image of a run from its number, so that a receiver can check it.
pub struct ImageGenerator(Arc<Vec<u8>>);

impl ImageGenerator {
    pub fn new() -> ImageGenerator {
        ImageGenerator(cluster::ledger::bytes_of(1, IMAGE_BYTES_MAX + OFFSETS))
    }

    /// Sizes are log-uniform: nine in ten are up to 1 MiB, and the others up to the maximum.
    pub fn get(&self, number: u64) -> &[u8] {
        let random = crc64(&number.to_le_bytes()).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let most = if number.is_multiple_of(10) { IMAGE_BYTES_MAX } else { 1 << 20 };
        let factor = ((most / IMAGE_BYTES_MIN) as f64).powf((random % 101) as f64 / 100.0);
        &self.0[random as usize % OFFSETS..][..(IMAGE_BYTES_MIN as f64 * factor) as usize]
    }
}
