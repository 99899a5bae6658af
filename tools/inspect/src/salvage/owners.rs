//! Finds the bytes of a forward or a passed-on image by their fingerprint, where no record says whose they are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::ids::{Fingerprint, ObjectId};

use super::catalog::InboxCopy;
use super::chunks::SalvagedChunks;

/// Sets the `original` of each copy that lacks one. Several images may have had the same bytes, so a copy counts as
/// erased only if none of them is intact.
pub fn find<'a>(copies: impl Iterator<Item = &'a mut InboxCopy>, chunks: &SalvagedChunks, erased: &BTreeSet<ObjectId>) {
    let mut open: BTreeMap<Fingerprint, Vec<&mut InboxCopy>> = BTreeMap::new();
    for copy in copies.filter(|copy| copy.image.lacks_owner && !erased.contains(&copy.image.bytes())) {
        open.entry(copy.image.object.fingerprint).or_default().push(copy);
    }
    let kept = chunks.held.iter().flatten().filter(|object| !erased.contains(object));
    for object in kept.chain(erased) {
        if open.contains_key(&object.fingerprint) && (erased.contains(object) || chunks.verify(object).is_some()) {
            for copy in open.remove(&object.fingerprint).unwrap_or_default() {
                Arc::make_mut(&mut copy.image).original = object.image;
            }
        }
    }
}
