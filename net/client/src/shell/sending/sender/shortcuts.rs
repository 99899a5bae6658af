//! Calls that describe an `Image` and send it in one step.

use std::path::Path;
use std::sync::Arc;

use futures_lite::future::block_on;
use proto::description::Description;
use proto::ids::{Fingerprint, ImageId};
use proto::pools::PoolPlace;

use super::{Recalled, Sender};
use crate::error::SendError;
use crate::shell::sending::identity::{OpenKey, Track};
use crate::shell::sending::image::Image;
use crate::shell::sending::sender::pending::{PendingImage, Receipt};
use crate::shell::sending::source::ImageSource;

impl Sender {
    /// `send` for a file; `on_progress` is told (durable bytes, all bytes).
    pub fn send_file(
        &self,
        path: &Path,
        receivers: &[String],
        on_progress: impl FnMut(u64, u64),
    ) -> Result<Receipt, SendError> {
        self.send_with(Image::open(path)?.to(receivers), on_progress)
    }

    /// `send` for bytes under a file name.
    pub fn send_bytes(&self, bytes: Vec<u8>, name: &str, receivers: &[String]) -> Result<Receipt, SendError> {
        self.send(Image::from_bytes(bytes, name).to(receivers))
    }

    /// As `send_file`, with [`Image::description`].
    pub fn send_described(
        &self,
        source: Arc<dyn ImageSource>,
        description: &Description,
        receivers: &[String],
        on_progress: impl FnMut(u64, u64),
    ) -> Result<Receipt, SendError> {
        self.send_with(image(source, description, receivers), on_progress)
    }

    /// `start` for a source under a file name.
    pub fn submit(
        &self,
        source: Arc<dyn ImageSource>,
        name: &str,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        self.start(image(source, &Description::named(name), receivers))
    }

    /// `start` with [`Image::description`].
    pub fn submit_described(
        &self,
        source: Arc<dyn ImageSource>,
        description: &Description,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        self.start(image(source, description, receivers))
    }

    /// `start` with [`Image::fingerprint`].
    pub fn submit_known(
        &self,
        source: Arc<dyn ImageSource>,
        fingerprint: Fingerprint,
        name: &str,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        self.start(image(source, &Description::named(name), receivers).fingerprint(fingerprint))
    }

    /// `start` with [`Image::fingerprint`] and [`Image::description`].
    pub fn submit_known_described(
        &self,
        source: Arc<dyn ImageSource>,
        fingerprint: Fingerprint,
        description: &Description,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        self.start(image(source, description, receivers).fingerprint(fingerprint))
    }

    /// `start` with [`Image::fingerprint`] and [`Image::result_of`].
    pub fn submit_known_result(
        &self,
        (source, fingerprint): (Arc<dyn ImageSource>, Fingerprint),
        description: &Description,
        receivers: &[String],
        input: PoolPlace,
    ) -> Result<PendingImage, SendError> {
        self.start(image(source, description, receivers).fingerprint(fingerprint).result_of(input))
    }

    /// `start` with [`Image::under`].
    pub fn submit_under(
        &self,
        key: OpenKey,
        source: Arc<dyn ImageSource>,
        description: &Description,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        self.start(image(source, description, receivers).under(key))
    }

    /// `start` with [`Image::fingerprint`] and [`Image::under`].
    pub fn submit_known_under(
        &self,
        key: OpenKey,
        source: Arc<dyn ImageSource>,
        fingerprint: Fingerprint,
        description: &Description,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        self.start(image(source, description, receivers).fingerprint(fingerprint).under(key))
    }

    /// `start` with [`Image::fingerprint`] and [`Image::after`].
    pub fn submit_known_after(
        &self,
        (idempotency_key, previous): (&str, ImageId),
        source: Arc<dyn ImageSource>,
        fingerprint: Fingerprint,
        description: &Description,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        let image = image(source, description, receivers).fingerprint(fingerprint);
        self.start(image.idempotency_key(idempotency_key).after(previous))
    }

    /// `start` with [`Image::on_track`].
    pub fn submit_on(
        &self,
        track: Track,
        source: Arc<dyn ImageSource>,
        description: &Description,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        self.start(image(source, description, receivers).on_track(track))
    }

    /// `recall` for the image of these parts.
    pub fn recall_under(
        &self,
        key: OpenKey,
        source: Arc<dyn ImageSource>,
        description: &Description,
        receivers: &[String],
    ) -> Result<Recalled, SendError> {
        self.recall(key, &image(source, description, receivers))
    }

    fn send_with(&self, image: Image, mut on_progress: impl FnMut(u64, u64)) -> Result<Receipt, SendError> {
        block_on(self.0.send_and(image, |pending| std::future::ready(pending.wait_with(&mut on_progress))))
    }
}

fn image(source: Arc<dyn ImageSource>, description: &Description, receivers: &[String]) -> Image {
    Image::new(source).description(description.clone()).to(receivers)
}
