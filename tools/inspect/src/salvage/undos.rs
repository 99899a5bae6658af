//! Which results their reviewers have taken back, and which images have returned to their pools.
//!
//! Past a gap, an undo may have been refused. The decided image then stands in for the returned one, and its result is
//! left out only if the pool gets the same bytes.

use std::collections::{BTreeMap, BTreeSet};

use logic::group::state::id_of_returned;
use proto::history::HistoryAction;
use proto::ids::LogIndex;
use proto::record::RecordBody;

use super::history::{History, Need, Receiver, Standing};
use super::log::Log;

/// Adds what the records of one directory say, also before its snapshot and past its gaps.
pub fn note(history: &mut History, log: &Log) {
    let mut results = BTreeMap::new();
    for (&index, entry) in log.entries.iter().chain(log.loose.iter().map(|(index, entry)| (index, entry))) {
        let Some(RecordBody::ChangeHistory(change)) = entry.record().map(|record| record.body) else { continue };
        let HistoryAction::Undo { place, reviewer, result, .. } = change.body else { continue };
        if index > history.exact_upto {
            history.unfollowed.push((index, id_of_returned(LogIndex(index), place), (change.inbox, place)));
        }
        if let Some(result) = result {
            results.entry(result).or_insert_with(Vec::new).push((index, change.name, reviewer));
        }
    }
    // If a result has kept a place, the record was refused, or its row has the mark.
    let placed = history.images.iter().filter(|(_, standing)| standing.place.is_some());
    let placed = BTreeSet::from_iter(placed.map(|(key, _)| key.object));
    for Standing { image, .. } in history.images.values() {
        for (index, pool, reviewer) in results.get(&image.object.image).into_iter().flatten() {
            if *index <= image.index || image.sender.as_deref().is_some_and(|sender| sender != reviewer) {
                continue;
            }
            if *index > history.exact_upto {
                history.perhaps_withdrawn.insert(image.object, (*index, pool.clone()));
            } else if !placed.contains(&image.object) {
                history.withdrawn.insert(image.object);
            }
        }
    }
}

/// Marks the withdrawn results among the pictures of all directories as erased.
pub fn withdraw(pictures: &mut [(Receiver, Standing)], histories: &[History]) {
    let exact_upto = histories.iter().map(|history| history.exact_upto).max().unwrap_or(0);
    let open = pictures.iter().filter(|(receiver, picture)| receiver.is_pool && picture.need >= Need::Doubtful);
    let is_named = |object| {
        histories.iter().any(|it| it.withdrawn.contains(&object) || it.perhaps_withdrawn.contains_key(&object))
    };
    let inputs = open.filter(|(_, picture)| !is_named(picture.image.object));
    let inputs = BTreeSet::from_iter(inputs.map(|(pool, picture)| (pool.name.clone(), picture.image.bytes())));
    for (_, picture) in pictures {
        let object = picture.image.object;
        let mut undos = histories.iter().filter_map(|history| history.perhaps_withdrawn.get(&object));
        if histories.iter().any(|history| history.withdrawn.contains(&object)) {
            picture.need = Need::Erased;
        } else if let Some((_, pool)) = undos.find(|(index, _)| *index > exact_upto) {
            let has_returned = inputs.contains(&(pool.clone(), picture.image.bytes()));
            picture.need = if has_returned { Need::Erased } else { picture.need.min(Need::Doubtful) };
        }
    }
}
