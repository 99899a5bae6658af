//! `Image`, the builder for one image and the options for sending it.

use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;

use proto::description::Description;
use proto::ids::{Fingerprint, ImageId};
use proto::pools::PoolPlace;
use proto::timelines::ImageProof;

use crate::error::SendError;
use crate::files::file_name::file_hint;
use crate::sending::events::PoolInput;
use crate::sending::identity::{OpenKey, Track};
use crate::sending::source::{FileSource, ImageSource, MemorySource};

/// An image, its receivers, and how it is to be sent. It is sealed if its receivers have public keys.
///
/// ```no_run
/// # use heliograph::{Image, Options, Sender};
/// let sender = Sender::connect(Options::new(["127.0.0.1:7400"]), "camera")?;
/// let receipt = sender.send(Image::open("cat.png")?.to(["gallery"]).idempotency_key("cat-17"))?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
#[must_use]
pub struct Image {
    pub(super) source: Arc<dyn ImageSource>,
    pub(super) description: Description,
    /// Replaces `description` unless the image is sealed.
    pub(crate) if_plain: Option<Description>,
    pub(super) receivers: Vec<String>,
    pub(super) fingerprint: Option<Fingerprint>,
    /// An image with more than one identity is refused.
    pub(super) identities: Vec<ImageIdentity>,
    pub(super) previous: Option<ImageId>,
    pub(super) seal_rule: SealRule,
}

/// What an image demands of sealing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SealRule {
    /// It is sealed if its receivers have keys.
    AsNeeded,
    /// It is refused unless its receivers have keys.
    Always,
    /// It gets `Refusal::WrongSeal` if its receivers have keys.
    Never,
}

/// How the cluster recognises an image that another process sends again.
#[derive(Clone, Debug)]
pub(super) enum ImageIdentity {
    Key(String),
    OpenKey(OpenKey),
    Track(Track),
    Result(PoolInput),
}

impl Image {
    /// The bytes of a source, without a file name. If they change before they are sent, the image fails.
    pub fn new(source: Arc<dyn ImageSource>) -> Image {
        let description = Description::named("");
        Image {
            source,
            description,
            if_plain: None,
            receivers: Vec::new(),
            fingerprint: None,
            identities: Vec::new(),
            previous: None,
            seal_rule: SealRule::AsNeeded,
        }
    }

    /// These bytes, under a file name.
    pub fn from_bytes(bytes: Vec<u8>, name: &str) -> Image {
        Image::new(Arc::new(MemorySource(Arc::new(bytes)))).named(name)
    }

    /// A file, under its own name. One that a program keeps open for writing is refused.
    pub fn open(path: impl AsRef<Path>) -> Result<Image, SendError> {
        let path = path.as_ref();
        let source =
            FileSource::open(path).map_err(|error| SendError::Source { name: path.display().to_string(), error })?;
        let hint = file_hint(path);
        if path.file_name().is_some_and(|name| *name != *hint) {
            tracing::warn!(?path, ?hint, "the file's name is not UTF-8, so it is sent under another");
        }
        Ok(Image::new(Arc::new(source)).named(&hint))
    }

    /// An image of a pool as its own result, with a new `description`. No bytes are sent or stored, so its receivers
    /// must have the pool's public key, if any. A `Worker` does that for a program.
    #[doc(hidden)]
    pub fn passed_on(input: PoolPlace, fingerprint: Fingerprint) -> Image {
        let input = PoolInput { place: input.into(), is_passed: true, output: 0, proof: 0 };
        Image::from_bytes(Vec::new(), "").fingerprint(fingerprint).known_by(ImageIdentity::Result(input))
    }

    /// Adds receivers.
    pub fn to(mut self, receivers: impl IntoIterator<Item = impl Into<String>>) -> Image {
        self.receivers.extend(receivers.into_iter().map(Into::into));
        self
    }

    /// A `description` that has only this file name.
    pub fn named(self, name: &str) -> Image {
        self.description(Description::named(name))
    }

    /// Its name, path, time, type and labels.
    pub fn description(self, description: Description) -> Image {
        Image { description, ..self }
    }

    /// Supplies the length and checksum, so the image is read only once, and sent as it is. For receivers with public
    /// keys the program must have sealed it (`seal::seal`), and nodes can read its description.
    pub fn fingerprint(self, fingerprint: Fingerprint) -> Image {
        Image { fingerprint: Some(fingerprint), ..self }
    }

    /// If this image was accepted under the key before, the outcome is the old receipt: see `Options::idempotency_key`.
    /// That takes a further commit.
    pub fn idempotency_key(self, key: impl Into<String>) -> Image {
        self.known_by(ImageIdentity::Key(key.into()))
    }

    /// Makes this a further image under its `idempotency_key`; `previous` is the last one accepted under that key. This
    /// takes no further commit, and the cluster remembers only the newest image of the key.
    ///
    /// It may be repeated, also by another sender of this name, until the next one is sent. An image that was refused
    /// stays so: send it under a new key. It needs its `fingerprint`, since sealing it again would give other bytes.
    #[doc(hidden)]
    pub fn after(self, previous: ImageId) -> Image {
        Image { previous: Some(previous), ..self }
    }

    /// As `idempotency_key`, for a key that was opened ahead with `Sender::open_key`.
    pub fn under(self, key: OpenKey) -> Image {
        self.known_by(ImageIdentity::OpenKey(key))
    }

    /// Sends the image with the id of this track.
    #[doc(hidden)]
    pub fn on_track(self, track: Track) -> Image {
        self.known_by(ImageIdentity::Track(track))
    }

    /// Makes this the result of an image of a pool, which the same commit finishes. A `Worker` does that for a program.
    #[doc(hidden)]
    pub fn result_of(self, input: PoolPlace) -> Image {
        self.known_by(ImageIdentity::Result(PoolInput { place: input.into(), is_passed: false, output: 0, proof: 0 }))
    }

    pub(crate) fn seal_rule(self, seal_rule: SealRule) -> Image {
        Image { seal_rule, ..self }
    }

    /// Makes this a further output of a leased image of a pool. Send outputs in the order of their numbers. One that
    /// equals the last accepted output of its number, from any sender, gets `Refusal::Repeated`.
    #[doc(hidden)]
    pub fn output_of(self, input: PoolPlace, number: NonZeroU32) -> Image {
        self.known_by(ImageIdentity::Result(PoolInput {
            place: input.into(),
            is_passed: false,
            output: number.get(),
            proof: 0,
        }))
    }

    /// After `result_of`, `output_of` or `passed_on`: which image the input was. If its place has another one, because
    /// the cluster was restored since, this is refused with `Refusal::NotWaiting`.
    #[doc(hidden)]
    pub fn input_seen(mut self, proof: ImageProof) -> Image {
        for identity in &mut self.identities {
            if let ImageIdentity::Result(input) = identity {
                input.proof = proof.digest;
            }
        }
        self
    }

    /// Whether a second try after a refusal would have other bytes and another id.
    pub(super) fn may_be_sealed_anew(&self) -> bool {
        self.fingerprint.is_none()
            && !matches!(self.identities[..], [ImageIdentity::OpenKey(_) | ImageIdentity::Track(_)])
    }

    fn known_by(mut self, identity: ImageIdentity) -> Image {
        self.identities.push(identity);
        self
    }
}

impl std::fmt::Debug for Image {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Image")
            .field("description", &self.description)
            .field("receivers", &self.receivers)
            .finish_non_exhaustive()
    }
}
