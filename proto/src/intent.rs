//! An ingest's request that the leader accept an image. It has all that the `Ready` record needs, except the holders.

use wire_derive::Wire;

use crate::client::Begin;
use crate::description::Description;
use crate::ids::{Fingerprint, ImageId, InboxId, InboxSeq, Sequence};
use crate::links::Origin;
use crate::pools::PoolPlace;
use crate::record::OutputRef;

/// An ingest's request that the leader accept an image.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ask::Intent)]
pub struct Intent {
    /// The key of the image's session.
    pub key: u128,
    pub image: ImageId,
    /// Sequences below this are finished for the sender.
    pub low_water: Sequence,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// The names of all receivers.
    pub receivers: Vec<String>,
    /// What its sender says about it.
    #[wire(parts(name, details))]
    pub description: Description,
    /// Where it was sent first, if it came over a link.
    #[wire(parts(origin_sender, origin_image))]
    pub origin: Option<Origin>,
    /// See `Begin::seals`.
    pub seals: u64,
    /// See `Begin::after`.
    pub after: Option<ImageId>,
    /// See `Begin::input`.
    pub input: Option<Box<PoolPlace>>,
    /// See `Begin::reuses_input`.
    #[wire(name = passes)]
    pub reuses_input: bool,
    /// See `Begin::output`.
    pub output: u32,
    /// See `Begin::proof`.
    #[wire(name = witness)]
    pub proof: u64,
}

impl Intent {
    /// The intent for an image that a sender has announced.
    pub fn from_begin(begin: &Begin) -> Intent {
        Intent {
            key: begin.key,
            image: begin.image,
            low_water: begin.low_water,
            fingerprint: begin.fingerprint,
            receivers: begin.receivers.clone(),
            description: begin.description.clone(),
            origin: begin.origin.map(|image| Origin { sender: begin.sender.clone(), image }),
            seals: begin.seals,
            after: begin.after,
            input: begin.input.clone(),
            reuses_input: begin.reuses_input,
            output: begin.output,
            proof: begin.proof,
        }
    }

    /// Whether it concerns no other image, here or in another cluster.
    pub fn is_plain(&self) -> bool {
        self.origin.is_none() && self.after.is_none() && self.input.is_none()
    }

    /// The image of a pool that it finishes.
    pub fn finishes(&self) -> Option<(InboxId, InboxSeq)> {
        if self.output > 0 {
            return None;
        }
        self.input.as_ref().map(|input| (input.inbox, input.place))
    }

    /// For `Ready::output`.
    pub fn as_output(&self) -> Option<Box<OutputRef>> {
        if self.output == 0 {
            return None;
        }
        let input = self.input.as_ref()?;
        Some(Box::new(OutputRef { input: (input.inbox, input.place), number: self.output }))
    }
}
