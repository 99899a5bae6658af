//! Remembers a digest of each leased image. A request to finish it carries that digest, so it cannot finish another
//! image that a restored cluster has at the same place.

use std::collections::BTreeMap;

use proto::ids::InboxSeq;
use proto::pools::InboxAction;
use proto::timelines::ImageProof;

use super::job::Job;

/// More than a worker can have running, prefetched and deferred.
const PROOFS_MAX: usize = 2048;

/// The digest at each place.
#[derive(Debug, Default)]
pub(super) struct LeaseProofs(BTreeMap<InboxSeq, u64>);

impl LeaseProofs {
    /// If a place was leased before with another image, its job may still be running. So the next attempt to finish
    /// that place fits neither, and the image is leased once more.
    pub(crate) fn note(&mut self, jobs: &[Job]) {
        for &Job { proof: ImageProof { place, digest }, .. } in jobs {
            let known = self.0.entry(place).or_insert(digest);
            if *known != digest {
                *known = !digest;
            }
        }
        // Evict the places furthest from the new ones, not the lowest: a restored cluster counts from a lower one.
        let newest = jobs.last().map_or(0, |job| job.proof.place.0);
        while self.0.len() > PROOFS_MAX {
            let ends = [self.0.first_key_value(), self.0.last_key_value()].into_iter().flatten();
            let furthest = ends.map(|(place, _)| *place).max_by_key(|place| place.0.abs_diff(newest));
            self.0.remove(&furthest.expect("it is not empty"));
        }
    }

    /// The proofs for the places that the action finishes.
    pub(crate) fn for_action(&self, action: &InboxAction) -> Vec<ImageProof> {
        let places = match action {
            InboxAction::Done { places } => &places[..],
            InboxAction::Lease { done, .. } => std::slice::from_ref(done),
            _ => &[],
        };
        places.iter().filter_map(|&place| Some(ImageProof { place, digest: *self.0.get(&place)? })).collect()
    }

    /// Drops proofs that the cluster has received.
    pub(crate) fn forget(&mut self, proofs: &[ImageProof]) {
        for ImageProof { place, digest } in proofs {
            if self.0.get(place) == Some(digest) {
                self.0.remove(place);
            }
        }
    }
}
