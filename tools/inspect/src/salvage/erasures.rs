//! Finds the erasures in one directory's log, also before its snapshot and past its gaps.
//!
//! A record names an id, which a divergent log may have used for other bytes. So only this directory says which bytes
//! are meant, and records past a fork do not count.

use std::collections::{BTreeMap, BTreeSet};

use proto::history::OriginalImage;
use proto::ids::ObjectId;
use proto::record::RecordBody;

use super::catalog::{DeliveryState, SalvageCatalog, input_of};
use super::log::SalvagedLog;

/// Marks the erased images in `catalog`. `held` are the objects of which the directory or its drives have chunks.
pub fn note(catalog: &mut SalvageCatalog, log: &SalvagedLog, held: impl Iterator<Item = ObjectId>) {
    let mut everywhere = BTreeMap::new(); // each with the index of its last record
    let mut in_one_inbox = BTreeMap::new();
    for (&index, entry) in log.entries.range(..log.fork.unwrap_or(u64::MAX)) {
        let Some(RecordBody::ChangeHistory(change)) = entry.record().map(|record| record.body) else { continue };
        for OriginalImage { record, image } in change.erased() {
            if change.name.is_empty() {
                everywhere.insert(image, index);
            } else {
                in_one_inbox.insert((change.inbox, record.0), (image, index));
            }
        }
    }
    let mut recorded = BTreeSet::new();
    for (key, status) in &mut catalog.images {
        let image = &status.image;
        // If an image has kept its place, the record was refused, or its row is marked as erased.
        let counts = |index: &u64| *index > image.index && (*index > catalog.exact_upto || status.place.is_none());
        if let Some(index) = everywhere.get(&image.original) {
            recorded.insert(image.original);
            if counts(index) {
                catalog.erased.insert(image.bytes());
            }
        }
        // Its input may have lost its record, and no chunk tells of bytes that are overwritten.
        if image.lacks_owner
            && let Some(input) = input_of(&image.description)
            && everywhere.get(&input).is_some_and(counts)
        {
            catalog.erased.insert(ObjectId { image: input, ..image.object });
        }
        // An ordered inbox refuses to erase an image that waits behind others.
        let is_pool = catalog.receivers.get(&key.inbox).is_some_and(|receiver| receiver.is_pool);
        let is_possible = is_pool || status.state < DeliveryState::Doubtful;
        if is_possible
            && let Some((original, index)) = in_one_inbox.get(&(key.inbox, image.index))
            && (*original == image.original || image.lacks_owner)
            && counts(index)
        {
            status.state = DeliveryState::Erased;
        }
    }
    catalog
        .erased
        .extend(held.filter(|object| everywhere.contains_key(&object.image) && !recorded.contains(&object.image)));
}
