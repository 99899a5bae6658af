//! Idempotency keys and tracks: by them the cluster recognises an image that another process sends again. See
//! `proto::tracks`.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_channel::oneshot::Receiver;
use futures_lite::future::block_on;
use proto::ids::{ImageId, Sequence};

use crate::error::{ClientError, SendError};
use crate::sending::events::KeyedId;

/// An idempotency key that the cluster is being asked about.
#[derive(Debug)]
pub struct PendingKey {
    pub(super) secret: u128,
    pub(super) answer: Receiver<Result<(ImageId, Sequence), SendError>>,
}

/// An idempotency key, as the cluster knew it when it was opened. It is forgotten like an idle session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenKey {
    pub(super) secret: u128,
    /// The first undecided id of its session.
    pub(super) next: ImageId,
}

impl PendingKey {
    /// Waits for the cluster's answer. A task awaits it instead.
    pub fn wait(self) -> Result<OpenKey, SendError> {
        block_on(self)
    }
}

impl Future for PendingKey {
    type Output = Result<OpenKey, SendError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let (next, _) = ready!(Pin::new(&mut self.answer).poll(context)).map_err(|_| ClientError::Closed)??;
        Poll::Ready(Ok(OpenKey { secret: self.secret, next }))
    }
}

impl OpenKey {
    /// Whether an image was accepted or refused under it.
    pub fn was_used(&self) -> bool {
        self.next.sequence > Sequence(1)
    }

    /// The id for a new image.
    pub(super) fn next_id(&self) -> KeyedId {
        KeyedId { image: self.next, secret: self.secret, is_recall: false }
    }

    /// The id with which to ask about the last image, if the key `was_used`.
    pub(super) fn last_id(&self) -> KeyedId {
        let image = ImageId { sequence: Sequence(self.next.sequence.0 - 1), ..self.next };
        KeyedId { image, secret: self.secret, is_recall: true }
    }
}

/// A track, and the id of one image on it. Record both durably before you send, and use the id for no other image.
/// Whatever happens then, `Sender::open_track` tells whether the image was accepted, until the next one is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Track {
    /// The track's name, drawn at random.
    pub name: u128,
    /// The image's id.
    pub image: ImageId,
}

/// What a cluster knows of a track.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrackState {
    /// The first id on it that is neither accepted nor refused. A track that the cluster did not know has a new
    /// session.
    pub next: Track,
    /// Its last image, if that was accepted.
    pub accepted: Option<ImageId>,
}

/// A track that the cluster is being asked about.
#[derive(Debug)]
pub struct PendingTrack {
    pub(super) name: u128,
    pub(super) answer: Receiver<Result<(ImageId, Sequence), SendError>>,
}

impl Track {
    /// The id after this one.
    pub fn following(self) -> Track {
        Track { image: ImageId { sequence: Sequence(self.image.sequence.0 + 1), ..self.image }, ..self }
    }
}

impl PendingTrack {
    /// Waits for the cluster's answer. A task awaits it instead.
    pub fn wait(self) -> Result<TrackState, SendError> {
        block_on(self)
    }
}

impl Future for PendingTrack {
    type Output = Result<TrackState, SendError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let (image, sequence) = ready!(Pin::new(&mut self.answer).poll(context)).map_err(|_| ClientError::Closed)??;
        let accepted = if sequence.0 > 0 { Some(ImageId { sequence, ..image }) } else { None };
        Poll::Ready(Ok(TrackState { next: Track { name: self.name, image }, accepted }))
    }
}
