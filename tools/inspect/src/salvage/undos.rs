//! Which results their reviewers have taken back, and which images have returned to their pools.
//!
//! Past a gap, an undo may have been refused. The decided image then stands in for the returned one, and its result is
//! left out only if the pool gets the same bytes.

use std::collections::{BTreeMap, BTreeSet};

use logic::group::state::returned_image_id;
use proto::history::HistoryAction;
use proto::ids::LogIndex;
use proto::record::RecordBody;

use super::catalog::{DeliveryState, InboxCopy, RecordedInbox, SalvageCatalog};
use super::log::SalvagedLog;

/// Adds what the records of one directory say, also before its snapshot and past its gaps.
pub fn note(catalog: &mut SalvageCatalog, log: &SalvagedLog) {
    let mut results = BTreeMap::new();
    for (&index, entry) in log.entries.iter().chain(log.loose.iter().map(|(index, entry)| (index, entry))) {
        let Some(RecordBody::ChangeHistory(change)) = entry.record().map(|record| record.body) else { continue };
        let HistoryAction::Undo { place, reviewer, result, .. } = change.body else { continue };
        if index > catalog.exact_upto {
            catalog.unfollowed.push((index, returned_image_id(LogIndex(index), place), (change.inbox, place)));
        }
        if let Some(result) = result {
            results.entry(result).or_insert_with(Vec::new).push((index, change.name, reviewer));
        }
    }
    // If a result has kept a place, the record was refused, or its row is marked as withdrawn.
    let placed = catalog.images.iter().filter(|(_, status)| status.place.is_some());
    let placed = BTreeSet::from_iter(placed.map(|(key, _)| key.object));
    for InboxCopy { image, .. } in catalog.images.values() {
        for (index, pool, reviewer) in results.get(&image.object.image).into_iter().flatten() {
            if *index <= image.index || image.sender.as_deref().is_some_and(|sender| sender != reviewer) {
                continue;
            }
            if *index > catalog.exact_upto {
                catalog.perhaps_withdrawn.insert(image.object, (*index, pool.clone()));
            } else if !placed.contains(&image.object) {
                catalog.withdrawn.insert(image.object);
            }
        }
    }
}

/// Marks the withdrawn results among the images of all directories as erased.
pub fn withdraw(copies: &mut [(RecordedInbox, InboxCopy)], catalogs: &[SalvageCatalog]) {
    let exact_upto = catalogs.iter().map(|catalog| catalog.exact_upto).max().unwrap_or(0);
    let open = copies.iter().filter(|(receiver, copy)| receiver.is_pool && copy.state >= DeliveryState::Doubtful);
    let is_named =
        |object| catalogs.iter().any(|it| it.withdrawn.contains(&object) || it.perhaps_withdrawn.contains_key(&object));
    let inputs = open.filter(|(_, copy)| !is_named(copy.image.object));
    let inputs = BTreeSet::from_iter(inputs.map(|(pool, copy)| (pool.name.clone(), copy.image.bytes())));
    for (_, copy) in copies {
        let object = copy.image.object;
        let mut undos = catalogs.iter().filter_map(|catalog| catalog.perhaps_withdrawn.get(&object));
        if catalogs.iter().any(|catalog| catalog.withdrawn.contains(&object)) {
            copy.state = DeliveryState::Erased;
        } else if let Some((_, pool)) = undos.find(|(index, _)| *index > exact_upto) {
            let has_returned = inputs.contains(&(pool.clone(), copy.image.bytes()));
            copy.state = if has_returned { DeliveryState::Erased } else { copy.state.min(DeliveryState::Doubtful) };
        }
    }
}
