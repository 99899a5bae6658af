//! Where an image's id comes from. Under an idempotency key, the cluster must first say whether the key was used.
//!
//! ```text
//! Opening --> Opened --the key is new-------------------------------> Key
//!               '--it was used--> Recalling --it has no image--------^
//! ```
//! Later images wait behind one that has no id yet, which keeps their order. Their keys are opened meanwhile, so many
//! share a commit. But a key that an unfinished image has is opened only after that one (`Repeating`). Otherwise both
//! would get one id, and the image that names the second as its predecessor could overtake those between them.

use proto::refusal::Refusal;

use crate::connecting::actions::RequestKey;
use crate::error::SendError;
use crate::sending::events::{KeyedId, PoolInput};
use crate::sending::identity::OpenKey;
use crate::sending::pending::Receipt;

/// What an idempotency key stands for: see `Sender::recall`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recalled {
    /// Exactly this image was accepted under the key.
    Accepted(Receipt),
    /// Another image was accepted under the key.
    Other,
    /// The key is free for an image.
    Nothing,
}

/// How an image gets its id.
#[derive(Debug)]
pub(crate) enum Numbering {
    /// From the sender's own session, with the pool image whose result this is, if any.
    Session(Option<PoolInput>),
    Track(KeyedId),
    Key(KeyedId),
    /// The image with this handle has the key with this secret, too, and must finish first.
    Repeating(u128, RequestKey),
    /// The key with this secret is being opened.
    Opening(u128),
    Opened(OpenKey),
    /// The cluster is asked whether the key's last image is this one.
    Recalling(OpenKey),
}

impl Numbering {
    /// The secret of the image's idempotency key.
    pub(crate) fn key_secret(&self) -> Option<u128> {
        match self {
            Numbering::Session(_) | Numbering::Track(_) => None,
            Numbering::Key(KeyedId { secret, .. })
            | Numbering::Repeating(secret, _)
            | Numbering::Opening(secret)
            | Numbering::Opened(OpenKey { secret, .. })
            | Numbering::Recalling(OpenKey { secret, .. }) => Some(*secret),
        }
    }

    /// Whether an answer about the image's key is under way.
    pub(crate) fn awaits_answer(&self) -> bool {
        matches!(self, Numbering::Opening(_) | Numbering::Recalling(_))
    }

    /// It is the image's turn. Returns what the session needs to know of its id, unless it must still wait.
    pub(crate) fn advance(&mut self) -> Option<(Option<KeyedId>, Option<PoolInput>)> {
        let keyed = match *self {
            Numbering::Session(ref mut input) => return Some((None, input.take())),
            Numbering::Repeating(..) | Numbering::Opening(_) | Numbering::Recalling(_) => return None,
            Numbering::Track(keyed) | Numbering::Key(keyed) => keyed,
            Numbering::Opened(key) if key.was_used() => {
                *self = Numbering::Recalling(key);
                key.last_id()
            }
            Numbering::Opened(key) => key.next_id(),
        };
        Some((Some(keyed), None))
    }

    /// The session has finished the image. Returns its outcome, unless that has only shown that its key is free.
    pub(crate) fn on_finished(&mut self, outcome: Result<Receipt, SendError>) -> Option<Result<Receipt, SendError>> {
        let Numbering::Recalling(key) = *self else { return Some(outcome) };
        match Recalled::from_outcome(outcome) {
            Ok(Recalled::Accepted(receipt)) => Some(Ok(receipt)),
            Ok(Recalled::Other) => {
                let text = "another image was accepted under this key; use a new key".to_owned();
                Some(Err(SendError::Refused { refusal: Refusal::DifferentBytes, text }))
            }
            Ok(Recalled::Nothing) => {
                *self = Numbering::Key(key.next_id());
                None
            }
            Err(error) => Some(Err(error)),
        }
    }
}

impl Recalled {
    /// Reads the outcome of an image that was announced with `OpenKey::last_id`.
    pub(crate) fn from_outcome(outcome: Result<Receipt, SendError>) -> Result<Recalled, SendError> {
        match outcome {
            Ok(receipt) => Ok(Recalled::Accepted(receipt)),
            Err(SendError::Refused { refusal: Refusal::DifferentBytes, .. }) => Ok(Recalled::Other),
            Err(SendError::Refused { refusal, .. }) if refusal != Refusal::SessionUnknown => Ok(Recalled::Nothing),
            Err(error) => Err(error),
        }
    }
}
