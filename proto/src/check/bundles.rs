//! Validation of the messages about bundles.

use super::{CheckError, client_name, file_name, holders, image, length, range, receiver_names};
use crate::bundles::{
    AcceptedBundle, BUNDLE_IMAGE_BYTES_MAX, BUNDLE_IMAGES_MAX, BUNDLE_RECEIVERS_MAX, Bundle, BundledImage, StoreBundle,
};
use crate::ids::ObjectId;
use crate::limits::HOLDERS_MAX;

impl Bundle {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        client_name("sender", &self.sender)?;
        length("receivers", self.receivers.len(), 1, BUNDLE_RECEIVERS_MAX)?;
        receiver_names(&self.receivers, false)?;
        length("images", self.images.len(), 1, BUNDLE_IMAGES_MAX)?;
        self.images.iter().try_for_each(BundledImage::check)?;
        let others = self.images.iter().filter(|image| image.pool() != self.images[0].pool());
        length("images with inputs of another pool", others.count(), 0, 0)?;
        let mut ids = Vec::from_iter(self.images.iter().map(|image| image.image));
        ids.sort_unstable();
        ids.dedup();
        length("distinct ids", ids.len(), self.images.len(), self.images.len())
    }
}

impl BundledImage {
    fn check(&self) -> Result<(), CheckError> {
        small_object(self.object())?;
        range("output", (self.output > 0).into(), 0, self.input.is_some().into())?;
        self.input.iter().try_for_each(|input| input.check())?;
        self.after.into_iter().try_for_each(image)?;
        file_name(self.description.name())
    }

    fn pool(&self) -> Option<&str> {
        self.input.as_ref().map(|input| input.name.as_str())
    }
}

impl StoreBundle {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        length("objects", self.objects.len(), 1, BUNDLE_IMAGES_MAX)?;
        self.objects.iter().copied().try_for_each(small_object)
    }
}

impl AcceptedBundle {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        length("images", self.images.len(), 1, BUNDLE_IMAGES_MAX)?;
        length("records", self.records.len(), self.images.len(), self.images.len())?;
        self.images.iter().copied().try_for_each(image)?;
        holders(&self.holders, 0, HOLDERS_MAX)
    }
}

fn small_object(object: ObjectId) -> Result<(), CheckError> {
    image(object.image)?;
    range("length", object.fingerprint.length, 1, BUNDLE_IMAGE_BYTES_MAX)
}
