//! The short way of a bundle's images through a holder: from their write straight into `packed`.
//!
//! ```text
//! StoreBundle --> writing --durable, and the checksum is right--> whole --Claim--> a packed row
//!                    '-------------------- anything else ----------'--> a `StoredObject`, as after a batched `Store`
//! ```
//! Invariant: nothing else is known here of an image in `bundled`. So `HolderStage::unpack` ends the short way, like
//! everything that handles all undecided objects.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use proto::ids::{CoreAddress, Fingerprint, ImageId, ObjectId};
use proto::time::Timestamp;

use super::object::{StoredChunk, StoredObject};
use crate::image::store::slot::Slot;
use crate::io::mutant::Mutant;

/// An undecided image that came in a bundle.
#[derive(Clone, Copy, Debug)]
struct BundledObject {
    fingerprint: Fingerprint,
    ingest: CoreAddress,
    arrived_at: Timestamp,
    /// Set once it is durable, and was reported as whole.
    slot: Option<Slot>,
}

impl BundledObject {
    fn into_stored(self, image: ImageId) -> (ObjectId, StoredObject) {
        let known = StoredObject {
            chunks: vec![self.slot.map_or(StoredChunk::Writing, StoredChunk::Durable)],
            is_whole: self.slot.is_some(),
            is_batched: true,
            touched_at: self.arrived_at,
            ingest: Some(self.ingest),
            ..StoredObject::default()
        };
        (ObjectId { image, fingerprint: self.fingerprint }, known)
    }
}

/// The images that are on the short way.
#[derive(Debug, Default)]
pub(super) struct BundledObjects(BTreeMap<ImageId, BundledObject>);

impl BundledObjects {
    /// Adds an image whose write begins.
    pub fn insert(&mut self, object: ObjectId, ingest: CoreAddress, arrived_at: Timestamp) {
        self.0.insert(object.image, BundledObject { fingerprint: object.fingerprint, ingest, arrived_at, slot: None });
    }

    pub fn contains(&self, image: ImageId) -> bool {
        self.0.contains_key(&image)
    }

    /// Returns the ingest to report to if this durable chunk makes a bundled image whole.
    pub fn confirm(&mut self, slot: Slot) -> Option<CoreAddress> {
        let ObjectId { image, fingerprint } = slot.object;
        let bundled = self.0.get_mut(&image)?;
        let is_right = slot.crc64 == fingerprint.checksum || Mutant::SkipBundledChecksum.is_planted();
        if bundled.slot.is_some() || bundled.fingerprint != fingerprint || !is_right {
            return None;
        }
        bundled.slot = Some(slot);
        Some(bundled.ingest)
    }

    /// The slot of an object that is whole.
    pub fn slot(&self, object: ObjectId) -> Option<Slot> {
        self.0.get(&object.image)?.slot.filter(|slot| slot.object == object)
    }

    /// Forgets an object that is whole and returns its slot, if that may become a packed row.
    pub fn take_slot_if(&mut self, object: ObjectId, may_pack: impl FnOnce(&Slot) -> bool) -> Option<Slot> {
        let Entry::Occupied(entry) = self.0.entry(object.image) else { return None };
        let slot = entry.get().slot.filter(|slot| slot.object == object && may_pack(slot))?;
        entry.remove();
        Some(slot)
    }

    /// Takes an image off the short way, if it is on it.
    pub fn take(&mut self, image: ImageId) -> Option<(ObjectId, StoredObject)> {
        self.0.remove(&image).map(|bundled| bundled.into_stored(image))
    }

    /// Takes off all images that arrived up to that time.
    pub fn take_upto(&mut self, time: Timestamp) -> Vec<(ObjectId, StoredObject)> {
        let ended = self.0.extract_if(.., |_, bundled| bundled.arrived_at <= time);
        ended.map(|(image, bundled)| bundled.into_stored(image)).collect()
    }
}
