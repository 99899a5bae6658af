//! The inputs and events of a `SenderSession`.

pub use crate::sending::session::SenderSession;
pub(crate) use crate::sending::session::too_large;

use proto::bundles::Bundle;
use proto::description::Details;
use proto::ids::{Fingerprint, Holder, ImageId, LogIndex, Sequence, SessionId};
use proto::pools::PoolPlace;
use proto::refusal::Refusal;

use crate::connecting::actions::{ConnectionId, ConnectionInput, RequestKey, SessionFailure};
use crate::connecting::address_errors::AddressErrors;

/// An image to send. The bytes stay with the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageJob {
    /// The caller's id for the image.
    pub key: RequestKey,
    /// Names, 1 to `RECEIVERS_MAX`, none twice.
    pub receivers: Vec<String>,
    /// Length and checksum of the bytes.
    pub fingerprint: Fingerprint,
    /// File name for the receiver.
    pub name: String,
    /// A digest of the public keys for which the bytes are sealed (encrypted): see `proto::seals::digest`.
    pub seals: u64,
}

/// The pool image from which a result or output is made.
#[derive(Clone, Debug, PartialEq)]
pub struct PoolInput {
    /// See `Begin::input`.
    pub place: Box<PoolPlace>,
    /// The result shares its bytes, so none are sent: see `Begin::passes`.
    pub is_passed: bool,
    /// See `Begin::output`.
    pub output: u32,
    /// The digest that identifies the input image, or 0. The cluster refuses the result if another image has the
    /// input's sequence number. See `Begin::proof`.
    pub proof: u64,
}

/// The place of an image in the session of an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyedId {
    /// Its id: that session, and the sequence `next` of `SenderEvent::KeyOpened`.
    pub image: ImageId,
    /// The secret with which that session was opened.
    pub secret: u128,
    /// The id is the last one that was used with this idempotency key, perhaps by a run that crashed before the answer.
    /// No bytes are sent: the cluster is only asked whether this image was accepted under that id.
    pub is_recall: bool,
}

/// An input of a sender session.
#[derive(Clone, Debug, PartialEq)]
pub enum SenderInput {
    /// Begin: connect and open the session.
    Start,
    /// About the connection.
    Connection(ConnectionInput),
    /// Send this image.
    Submit {
        /// The image and its receivers.
        job: ImageJob,
        /// Its path, labels and other details.
        details: Details,
        /// Set if it belongs to the session of an idempotency key. Such images are accepted in the order of their
        /// submission.
        keyed: Option<KeyedId>,
        /// Set if it is a result or output of a pool's image. Never set together with `keyed`.
        input: Option<PoolInput>,
    },
    /// Open the session of an idempotency key. It ends with `KeyOpened`, `Refused` or `GaveUp`.
    OpenKey {
        /// The caller's id for this request, distinct from those of images.
        key: RequestKey,
        /// See `proto::checksum::session_key`.
        secret: u128,
    },
    /// Forget this image: its bytes cannot be read any more. No later event names it.
    Withdraw {
        /// The key given with the submission or request.
        key: RequestKey,
        /// Bytes that `SendChunk` or `SendBundle` asked for since the last input and that did not leave.
        unsent: u64,
    },
    /// Time passed; due at `wake_at`.
    Tick,
}

/// An event of a sender session, in addition to the common actions.
#[derive(Clone, Debug, PartialEq)]
pub enum SenderEvent {
    /// Read these bytes of the image, and send them as `ClientRequest::Chunk` with their CRC-32.
    SendChunk {
        /// The connection that it concerns.
        connection: ConnectionId,
        /// The image whose bytes these are.
        key: RequestKey,
        /// The image's id.
        image: ImageId,
        /// First byte.
        offset: u64,
        /// `CHUNK_BYTES_MAX`, or less for the last one.
        length: u32,
    },
    /// Read these images, and send them as `ClientRequest::Bundle` with the CRC-32 of all their bytes. One that cannot
    /// be read is left out.
    SendBundle {
        /// The connection that it concerns.
        connection: ConnectionId,
        /// The key of each image.
        keys: Vec<RequestKey>,
        /// What to say about them.
        bundle: Bundle,
    },
    /// The session is open.
    SessionOpened {
        /// Its id.
        session: SessionId,
    },
    /// The session of an idempotency key is open.
    KeyOpened {
        /// From `SenderInput::OpenKey`.
        key: RequestKey,
        /// Its id.
        session: SessionId,
        /// Its first image that is neither accepted nor refused.
        next: Sequence,
        /// For a track: the sequence of its last image if that was accepted, else 0.
        accepted: Sequence,
    },
    /// The image has its id, which it keeps for ever.
    Begun {
        /// The key given with the submission or request.
        key: RequestKey,
        /// Its id.
        image: ImageId,
    },
    /// Bytes of the image are durable.
    Progress {
        /// The key given with the submission or request.
        key: RequestKey,
        /// Exclusive end of the durable prefix. May fall when a home changes.
        durable_end: u64,
    },
    /// Promise P1 holds for the image. Finished.
    Accepted {
        /// The key given with the submission or request.
        key: RequestKey,
        /// Its id.
        image: ImageId,
        /// Its records, ascending: one for each home of its receivers.
        records: Vec<LogIndex>,
        /// Who has the bytes.
        holders: Vec<Holder>,
        /// The timeline of its records; 0 if they have none.
        timeline: u64,
    },
    /// The image was refused permanently. Finished. (With `NoSpace` and several receivers, those whose home had space
    /// may still get it, once. `NoSpace` ends only a first attempt: a later one cannot tell whether an earlier one will
    /// still succeed.)
    Refused {
        /// The key given with the submission or request.
        key: RequestKey,
        /// The kind of refusal.
        refusal: Refusal,
        /// The explanation for people.
        text: String,
    },
    /// No progress until the deadline. Finished for the session; if `begun`, the cluster may still accept it.
    GaveUp {
        /// The key given with the submission or request.
        key: RequestKey,
        /// Whether the image was ever announced to a node.
        begun: bool,
        /// The last problem with each node.
        last_errors: AddressErrors,
    },
    /// The session ended. Every unfinished image was reported before, by `Refused` or `GaveUp`.
    Failed(SessionFailure),
}
