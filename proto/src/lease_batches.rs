//! Batched leases: one record leases, renews or gives back several images of a pool.
//!
//! Each image has a lease of its own, and their ids follow each other. So whatever ends one lease also works within a
//! batch.

use wire_derive::Wire;

use crate::inboxes::WaitingImage;

/// Images of a batch.
pub const LEASE_BATCH_IMAGES_MAX: u32 = 128;
/// Bytes of a batch, unless it has only one image.
pub const LEASE_BATCH_BYTES_MAX: u64 = 32 << 20;
/// The reason of the images whose batch failed. That costs them no attempt.
pub const REASON_BATCH_FAILED: &str = "it was leased with other images, and they were not finished";

/// The ids of a batch.
pub fn lease_ids(first: u64, count: u32) -> impl Iterator<Item = u64> {
    (first..=u64::MAX).take(count.max(1) as usize)
}

/// The answer to a request for a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Leases)]
pub struct BatchLeases {
    /// The images that the batch holds now.
    pub images: Vec<LeasedImage>,
    /// How long the leases last from now.
    pub lease_ms: u64,
    /// The batch's first lease has ended. Its id is used up, so asking with it again leases nothing.
    pub is_over: bool,
}

/// An image of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::LeasedImage)]
pub struct LeasedImage {
    /// Its own lease.
    pub lease: u64,
    pub image: WaitingImage,
}
