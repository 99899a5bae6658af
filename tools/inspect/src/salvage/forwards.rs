//! Follows the forwards past a gap. Their records name only a place and receivers' names, which may both be unknown
//! there.

use std::collections::BTreeMap;
use std::sync::Arc;

use logic::group::state::State;
use proto::ids::{InboxId, ObjectId};
use proto::links::is_remote;
use proto::record::RecordBody;

use super::catalog::{DeliveryState, RecordedImage, SalvageCatalog};
use super::log::SalvagedLog;
use crate::log::id_of_forward;

/// Adds the forwards that `state` has not applied, as doubtful or as unfollowed.
pub fn follow(catalog: &mut SalvageCatalog, state: &State, log: &SalvagedLog) {
    let entries = log.entries.iter().chain(log.loose.iter().map(|(index, entry)| (index, entry)));
    let mut sources = None;
    // A repeated registration keeps the first id.
    let registered = catalog.receivers.iter().rev().filter(|(inbox, _)| !catalog.unregistered.contains(inbox));
    let inboxes: BTreeMap<String, InboxId> = registered.map(|(inbox, known)| (known.name.clone(), *inbox)).collect();
    for (&index, entry) in entries.filter(|(index, _)| **index > state.applied().0) {
        let Some(record) = entry.record() else { continue };
        let RecordBody::Forward(forward) = &record.body else { continue };
        let source = sources.get_or_insert_with(|| by_place(catalog)).get(&(forward.source.0, forward.source.1.0));
        let receivers = forward.receivers.iter().map(|name| inboxes.get(name).copied().filter(|_| !is_remote(name)));
        let Some((source, receivers)) = source.zip(receivers.collect()) else {
            catalog.unfollowed.push((index, id_of_forward(forward), forward.source));
            continue;
        };
        let image = RecordedImage {
            object: ObjectId { image: id_of_forward(forward), ..source.object },
            index,
            sender: catalog.senders.get(&forward.session).cloned(),
            receivers,
            accepted_ms: Some(record.wall_ms()),
            ..RecordedImage::default()
        };
        catalog.add(&Arc::new(image.sharing(source)), DeliveryState::Doubtful);
    }
}

fn by_place(catalog: &SalvageCatalog) -> BTreeMap<(InboxId, u64), Arc<RecordedImage>> {
    catalog.images.iter().filter_map(|(key, known)| Some(((key.inbox, known.place?), known.image.clone()))).collect()
}
