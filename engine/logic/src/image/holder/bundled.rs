//! The short way of a bundle's images through a holder: from their write straight into `packed`.
//!
//! ```text
//! StoreBundle --> writing --durable, and the checksum is right--> whole --Claim--> a packed row
//!                    '-------------------- anything else ----------'--> a `StoredObject`, as after a batched `Store`
//! ```
//! Invariant: nothing else is known here of an image in `bundled`. So `HolderStage::unpack` ends the short way, like
//! everything that handles all undecided objects.

use proto::bundles::StoreBundle;
use proto::ids::{CoreAddress, Fingerprint, ImageId, ObjectId};
use proto::time::Timestamp;

use super::object::{StoredChunk, StoredObject};
use super::{HolderStage, StoreRequest, batch_reports};
use crate::image::store::chunks::ChunkId;
use crate::image::store::slot::{Slot, blocks_for};
use crate::io::context::Context;
use crate::io::events::{BundleBody, Claim};
use crate::io::mutant::Mutant;

/// An undecided image that came in a bundle.
#[derive(Clone, Copy, Debug)]
pub(super) struct BundledObject {
    fingerprint: Fingerprint,
    ingest: CoreAddress,
    arrived_at: Timestamp,
    /// Set once it is durable, and was reported as whole.
    slot: Option<Slot>,
}

impl HolderStage {
    /// An ingest sends a bundle.
    pub fn on_store_bundle(&mut self, cx: &mut Context<'_>, from: CoreAddress, bundle: StoreBundle, body: BundleBody) {
        let StoreBundle { objects, is_outbound, readers, .. } = bundle;
        let blocks = body.images.iter().map(|image| u64::from(blocks_for(image.length))).sum();
        let has_space = !cx.view.ring.members().is_empty()
            && self.chunks.drives.has_space_for(blocks)
            && !(is_outbound && self.is_half_full());
        if has_space {
            self.chunks.drives.record_demand(body.images.iter().map(|image| image.length).max().unwrap_or(0).into());
        }
        let caching = self.chunks.caching_for(readers, cx.now.mono);
        cx.hold(body.whole.buf, body.images.len());
        for (object, image) in objects.into_iter().zip(body.images) {
            if !has_space || !self.chunks.can_write() || self.may_know(object.image) {
                self.on_store(cx, from, StoreRequest { object, offset: 0, is_outbound, is_batched: true }, image);
                continue;
            }
            let fingerprint = object.fingerprint;
            let bundled = BundledObject { fingerprint, ingest: from, arrived_at: cx.now.mono, slot: None };
            self.bundled.insert(object.image, bundled);
            self.image_bytes += fingerprint.length;
            self.chunks.write_with(ChunkId { object, number: 0 }, image, caching);
            if Mutant::BundleReportedBeforeSync.is_planted() {
                batch_reports::report(cx, from, object);
            }
        }
        cx.release(body.whole.buf);
    }

    /// Handles a durable chunk. Returns false if that is left to the image's `StoredObject`.
    pub(super) fn confirm_bundled(&mut self, cx: &mut Context<'_>, slot: Slot) -> bool {
        let ObjectId { image, fingerprint } = slot.object;
        let Some(bundled) = self.bundled.get_mut(&image) else { return false };
        let is_right = slot.crc64 == fingerprint.checksum || Mutant::SkipBundledChecksum.is_planted();
        if bundled.slot.is_some() || bundled.fingerprint != fingerprint || !is_right {
            self.unbundle(image);
            return false;
        }
        bundled.slot = Some(slot);
        batch_reports::report(cx, bundled.ingest, slot.object);
        true
    }

    /// Applies a claim. Returns false if that is left to the image's rows or its `StoredObject`.
    pub(super) fn claim_bundled(&mut self, claim: Claim) -> bool {
        let Some(bundled) = self.bundled.remove(&claim.image) else { return false };
        let is_usual = bundled.fingerprint == claim.fingerprint && !claim.is_new_copy && !self.was_corrupt(claim.image);
        match bundled.slot {
            Some(slot) if is_usual && self.chunks.drives.is_healthy(&slot) => {
                self.packed.insert(&slot, claim.index);
                true
            }
            _ => {
                self.add_unbundled(claim.image, bundled);
                false
            }
        }
    }

    /// The slot of a bundled object that is whole.
    pub(super) fn bundled_slot(&self, object: ObjectId) -> Option<Slot> {
        self.bundled.get(&object.image)?.slot.filter(|slot| slot.object == object)
    }

    /// Ends the short way of an image, if it is on it.
    pub(super) fn unbundle(&mut self, image: ImageId) {
        if let Some(bundled) = self.bundled.remove(&image) {
            self.add_unbundled(image, bundled);
        }
    }

    /// Ends the short way of all images that arrived up to that time.
    pub(super) fn unbundle_upto(&mut self, time: Timestamp) {
        let ended = Vec::from_iter(self.bundled.extract_if(.., |_, bundled| bundled.arrived_at <= time));
        for (image, bundled) in ended {
            self.add_unbundled(image, bundled);
        }
    }

    fn add_unbundled(&mut self, image: ImageId, bundled: BundledObject) {
        let object = ObjectId { image, fingerprint: bundled.fingerprint };
        let known = StoredObject {
            chunks: vec![bundled.slot.map_or(StoredChunk::Writing, StoredChunk::Durable)],
            is_whole: bundled.slot.is_some(),
            is_batched: true,
            touched_at: bundled.arrived_at,
            ingest: Some(bundled.ingest),
            ..StoredObject::default()
        };
        self.undecided.insert(object);
        let before = self.objects.insert(object, known);
        assert!(before.is_none(), "{object:?} was known beside its bundle");
    }

    /// Whether this core may have bytes or a claim under this id.
    fn may_know(&self, image: ImageId) -> bool {
        self.bundled.contains_key(&image)
            || self.objects_of(image).next().is_some()
            || self.packed.rows_of(image).next().is_some()
            || self.packed.deferred() > 0
    }
}
