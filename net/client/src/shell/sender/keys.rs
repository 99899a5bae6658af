//! Many images with an idempotency key each, through one sender.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};

use proto::checksum::session_key;
use proto::description::Description;
use proto::error::Refusal;
use proto::ids::{Fingerprint, ImageId, Sequence};
use proto::limits::SEQUENCE_MAX;

use super::{Command, PendingImage, Recalled, Sender, recalled};
use crate::error::{ClientError, SendError};
use crate::sender::Keyed;
use crate::shell::sealing::Outgoing;
use crate::shell::source::ImageSource;

/// An idempotency key that the cluster is being asked about.
#[derive(Debug)]
pub struct PendingKey {
    secret: u128,
    answer: Receiver<Result<(ImageId, Sequence), SendError>>,
}

/// An idempotency key, as the cluster knew it when it was opened. It is forgotten like an idle session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenKey {
    secret: u128,
    next: ImageId, // the first one of its session that is not decided
}

impl PendingKey {
    /// Waits for the cluster's answer.
    pub fn wait(self) -> Result<OpenKey, SendError> {
        let (next, _) = self.answer.recv().map_err(|_| ClientError::Closed)??;
        Ok(OpenKey { secret: self.secret, next })
    }
}

impl OpenKey {
    /// Whether an image was accepted or refused under it.
    pub fn was_used(&self) -> bool {
        self.next.sequence > Sequence(1)
    }
}

impl Sender {
    /// Opens an idempotency key; it means the same as in `Options::idempotency_key`. That takes a commit, so open keys some
    /// images ahead.
    pub fn open_key(&self, idempotency_key: &str) -> Result<PendingKey, SendError> {
        let (secret, (tell, answer)) = (session_key(&self.name, idempotency_key), sync_channel(1));
        if !self.commander.send(Command::OpenKey(self.next_key(), secret, tell)) {
            return Err(self.shared.end_error().into());
        }
        Ok(PendingKey { secret, answer })
    }

    /// As `submit_described`, unless this image was accepted under the key before: then the outcome is the old receipt. Images with
    /// keys are accepted in the order of these calls. A cluster that is not upgraded gets them one at a time.
    pub fn submit_under(
        &self,
        key: OpenKey,
        source: Arc<dyn ImageSource>,
        description: &Description,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        self.check_length(source.length())?;
        self.unless_accepted(key, |keyed| self.submit_as(source.clone(), description, receivers, Some(keyed)))
    }

    /// As `submit_under`, for bytes that are sent as they are: see `submit_known_described`.
    pub fn submit_known_under(
        &self,
        key: OpenKey,
        source: Arc<dyn ImageSource>,
        fingerprint: Fingerprint,
        description: &Description,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        let seals = self.sealing().number_for(&*source, receivers)?;
        self.unless_accepted(key, |keyed| {
            let (source, description) = (source.clone(), description.clone());
            let image = Outgoing { source, fingerprint, chunks: None, description, seals, repeat: None };
            self.hand_over(image, receivers, Some(keyed))
        })
    }

    /// Sends a further image under an idempotency key. `previous` is the last one that was accepted under it. The cluster is asked
    /// nothing first, and remembers only the newest image of the key, so a stream of images costs it no more than one.
    ///
    /// It may be repeated, also by another sender of this name, until the next one is sent. An image that was refused stays so:
    /// send it under a new key.
    pub fn submit_known_after(
        &self,
        (idempotency_key, previous): (&str, ImageId),
        source: Arc<dyn ImageSource>,
        fingerprint: Fingerprint,
        description: &Description,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        let image = ImageId { sequence: Sequence(previous.sequence.0.saturating_add(1)), ..previous };
        if image.session.0 == 0 || image.sequence.0 > SEQUENCE_MAX {
            return Err(SendError::Refused {
                refusal: Refusal::BadRequest,
                text: format!("no image follows {previous}"),
            });
        }
        let keyed = Keyed { image, secret: session_key(&self.name, idempotency_key), is_recall: false };
        let (description, seals) = (description.clone(), self.sealing().number_for(&*source, receivers)?);
        let image = Outgoing { source, fingerprint, chunks: None, description, seals, repeat: None };
        self.hand_over(image, receivers, Some(keyed))
    }

    /// Asks whether this image was accepted under the key, and never sends it.
    pub fn recall_under(
        &self,
        key: OpenKey,
        source: Arc<dyn ImageSource>,
        description: &Description,
        receivers: &[String],
    ) -> Result<Recalled, SendError> {
        self.recall_by(key, |keyed| self.submit_as(source.clone(), description, receivers, Some(keyed)))
    }

    fn unless_accepted(
        &self,
        key: OpenKey,
        submit: impl Fn(Keyed) -> Result<PendingImage, SendError>,
    ) -> Result<PendingImage, SendError> {
        match self.recall_by(key, &submit)? {
            Recalled::Accepted(receipt) => Ok(PendingImage::accepted(receipt)),
            Recalled::Other => {
                let text = "another image was accepted under this key; use a new key".to_owned();
                Err(SendError::Refused { refusal: Refusal::DifferentBytes, text })
            }
            Recalled::Nothing => submit(Keyed { image: key.next, secret: key.secret, is_recall: false }),
        }
    }

    fn recall_by(
        &self,
        key: OpenKey,
        submit: impl Fn(Keyed) -> Result<PendingImage, SendError>,
    ) -> Result<Recalled, SendError> {
        if !key.was_used() {
            return Ok(Recalled::Nothing);
        }
        let image = ImageId { sequence: Sequence(key.next.sequence.0 - 1), ..key.next };
        recalled(self, submit(Keyed { image, secret: key.secret, is_recall: true })?)
    }
}
