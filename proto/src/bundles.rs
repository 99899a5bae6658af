//! Bundles: several small images in one frame. See `docs/design/data-path.md#bundles`.
//!
//! A bundle means the same as a first `Begin` and a `Chunk` for each of its images. Its body has their bytes, one image
//! after the other and without gaps.

use wire_derive::Wire;

use crate::description::Description;
use crate::ids::{ClusterId, Fingerprint, Holder, ImageId, LogIndex, ObjectId, Sequence};
use crate::pools::PoolPlace;

/// Images of one bundle. So many of 4 KiB fit into one write, and a `u128` has a bit for each.
pub const BUNDLE_IMAGES_MAX: usize = 120;
/// The largest image in a bundle. The bytes of a larger one cost more than its messages.
pub const BUNDLE_IMAGE_BYTES_MAX: u64 = 64 << 10;
/// Receivers of a bundle.
pub const BUNDLE_RECEIVERS_MAX: usize = 16;

/// Small images of one sender for the same receivers, in the order in which they are to be accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bundle {
    /// See `Begin::cluster`.
    pub cluster: ClusterId,
    /// See `Begin::sender`.
    pub sender: String,
    /// See `Begin::receivers`.
    pub receivers: Vec<String>,
    /// See `Begin::seals`.
    pub seals: u64,
    /// Each has another id. Either none has an input, or all inputs are of one pool, so all need the same rights.
    pub images: Vec<BundledImage>,
    /// CRC-32 of the body.
    pub crc32: u32,
}

/// The fields of `Begin` that may differ within a bundle.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = request::BundledImage)]
pub struct BundledImage {
    /// See `Begin::key`.
    pub key: u128,
    pub image: ImageId,
    /// See `Begin::low_water`.
    pub low_water: Sequence,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// What its sender says about it.
    #[wire(parts(name, details))]
    pub description: Description,
    /// See `Begin::after`.
    pub after: Option<ImageId>,
    /// See `Begin::input`.
    pub input: Option<Box<PoolPlace>>,
    /// See `Begin::output`.
    pub output: u32,
    /// See `Begin::proof`.
    pub proof: u64,
}

impl BundledImage {
    pub fn object(&self) -> ObjectId {
        ObjectId { image: self.image, fingerprint: self.fingerprint }
    }
}

/// A bundle on its way from its ingest to a holder. The holder answers as it does to a batched `Store` of each image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreBundle {
    /// The images, in the order of their bytes.
    pub objects: Vec<ObjectId>,
    /// Whether they are also for another cluster.
    pub is_outbound: bool,
    /// How many of their receivers will probably read this holder's copy. It tells how long caching them pays.
    pub readers: u8,
    /// CRC-32 of the body.
    pub crc32: u32,
}

/// Means `ClientReply::Accepted` for each of several images that came in bundles.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = reply::AcceptedBundle)]
pub struct AcceptedBundle {
    /// At most `BUNDLE_IMAGES_MAX`.
    pub images: Vec<ImageId>,
    /// The record of each image.
    pub records: Vec<LogIndex>,
    /// Who has the bytes of all of them.
    pub holders: Vec<Holder>,
    /// The timeline of their records; 0 if they have none.
    pub timeline: u64,
}
