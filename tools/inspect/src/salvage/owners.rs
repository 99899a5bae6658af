//! Finds the bytes of a forward or a passed-on image by their fingerprint, where no record says whose they are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::ids::{Fingerprint, ObjectId};

use super::chunks::Chunks;
use super::history::Standing;

/// Several images may have had the same bytes. A picture counts as erased only if no other one is intact.
pub fn find<'a>(pictures: impl Iterator<Item = &'a mut Standing>, chunks: &Chunks, erased: &BTreeSet<ObjectId>) {
    let mut open: BTreeMap<Fingerprint, Vec<&mut Standing>> = BTreeMap::new();
    for picture in pictures.filter(|picture| picture.image.lacks_owner && !erased.contains(&picture.image.bytes())) {
        open.entry(picture.image.object.fingerprint).or_default().push(picture);
    }
    let kept = chunks.held.iter().flatten().filter(|object| !erased.contains(object));
    for object in kept.chain(erased) {
        if open.contains_key(&object.fingerprint) && (erased.contains(object) || chunks.verify(object).is_some()) {
            for picture in open.remove(&object.fingerprint).unwrap_or_default() {
                Arc::make_mut(&mut picture.image).original = object.image;
            }
        }
    }
}
