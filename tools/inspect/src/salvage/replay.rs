//! Builds the catalog of one directory. A node's own state machine applies the records up to the first gap; `estimate`
//! takes the rest.

use std::collections::{BTreeMap, BTreeSet};

use logic::group::state::{ApplyOutcome, State, StoredImage};
use proto::ids::{LogIndex, ObjectId};
use proto::record::{Ready, Record, RecordBody};
use proto::snapshot::SnapshotPiece;

use super::catalog::{DeliveryState, InboxCopy, SalvageCatalog};
use super::log::SalvagedLog;
use super::snapshots::SnapshotFragments;
use super::{estimate, forwards, rows};

/// Builds the catalog, and sets the log's fork if it shows one. `objects` are all that any directory has chunks of.
pub fn replay(
    base: &State,
    later: &SnapshotFragments,
    log: &mut SalvagedLog,
    objects: &BTreeSet<ObjectId>,
) -> SalvageCatalog {
    let mut state = base.clone();
    let mut catalog = SalvageCatalog::default();
    catalog.decided.extend(objects.iter().filter(|object| base.is_decided(object.image)));
    let first = base.applied().0 + 1;
    if !apply_exactly(&mut catalog, &mut state, log) {
        log.fork = Some(first);
        return replay(base, later, log, objects);
    }
    note_waiting(&mut catalog, &mut state);
    for piece in &later.pieces {
        catalog.learn_piece(piece);
    }
    estimate::run(&mut catalog, &state, log);
    rows::add(&mut catalog, later);
    for (index, record) in log.loose.iter().filter_map(|(index, entry)| Some((*index, entry.record()?))) {
        if !log.entries.contains_key(&index) && index >= first {
            note_record(&mut catalog, index, &record, DeliveryState::Doubtful);
        }
    }
    forwards::follow(&mut catalog, &state, log);
    note_routes(&mut catalog, &state, later, log);
    catalog
}

/// Applies the records up to the first gap, and notes every accepted image as finished. Returns false if a record must
/// belong to a divergent log.
fn apply_exactly(catalog: &mut SalvageCatalog, state: &mut State, log: &SalvagedLog) -> bool {
    for piece in pieces_of(state) {
        catalog.learn_piece(&piece);
    }
    for row in state.stored_images() {
        note_row(catalog, state, &row);
    }
    for (&index, entry) in log.entries.range(..log.fork.unwrap_or(u64::MAX)) {
        let next = state.applied().0 + 1;
        match entry.record() {
            _ if index > next => break,
            None if index == next => state.apply_empty(LogIndex(index)),
            None => {}
            Some(record) if index < next => {
                let is_decided = matches!(&record.body, RecordBody::Ready(ready) if state.is_decided(ready.image));
                note_record(
                    catalog,
                    index,
                    &record,
                    if is_decided { DeliveryState::Finished } else { DeliveryState::Doubtful },
                );
            }
            Some(record) if acknowledges_too_much(state, &record) => return false,
            Some(record) => {
                let counts = state.apply(LogIndex(index), &record) != ApplyOutcome::Ignored;
                note_record(
                    catalog,
                    index,
                    &record,
                    if counts { DeliveryState::Finished } else { DeliveryState::Doubtful },
                );
                let changed = match &record.body {
                    RecordBody::Lost(lost) => &lost.records[..],
                    RecordBody::Forward(_) | RecordBody::ChangeHistory(_) => &[LogIndex(index)],
                    RecordBody::Ready(ready) if ready.reuses_input() => &[LogIndex(index)],
                    _ => &[],
                };
                let rows =
                    changed.iter().flat_map(|&at| state.stored_image(at).into_iter().chain(state.stored_forwards(at)));
                for row in rows {
                    note_row(catalog, state, &row);
                }
                // That settles its ignored records, too, whose receivers an outdated route may have chosen.
                if counts
                    && let RecordBody::Refused { image, fingerprint, .. }
                    | RecordBody::Ready(Ready { image, fingerprint, .. }) = record.body
                {
                    catalog.decided.insert(ObjectId { image, fingerprint });
                }
            }
        }
    }
    true
}

fn acknowledges_too_much(state: &State, record: &Record) -> bool {
    let RecordBody::Acked { upto } = &record.body else { return false };
    upto.iter().any(|(inbox, place)| state.inboxes().last_of(*inbox).is_some_and(|last| *place > last))
}

fn note_row(catalog: &mut SalvageCatalog, state: &State, row: &StoredImage) {
    let image = catalog.learn_row(row);
    catalog.add(&image, DeliveryState::Finished);
    if !row.waiting.is_empty() && state.images().holders_of(row.owner) == Some(&[]) {
        catalog.damaged.insert(image.object);
    }
}

fn note_record(catalog: &mut SalvageCatalog, index: u64, record: &Record, need: DeliveryState) {
    catalog.learn_record(index, record);
    if let RecordBody::Ready(ready) = &record.body {
        catalog.add(&catalog.image_of(index, record, ready), need);
    }
}

/// Notes the images that are not finished after all.
fn note_waiting(catalog: &mut SalvageCatalog, state: &mut State) {
    let upto = state.applied().0;
    catalog.exact_upto = upto;
    catalog.ring = state.ring().clone();
    for (key, status) in &mut catalog.images {
        status.upto = upto;
        if catalog.decided.contains(&key.object) {
            status.state = DeliveryState::Finished;
        }
    }
    for piece in pieces_of(state) {
        catalog.learn_piece(&piece);
    }
    catalog.unregistered.extend(catalog.receivers.keys().filter(|inbox| state.inboxes().last_of(**inbox).is_none()));
    for row in state.stored_images() {
        let image = catalog.learn_row(&row);
        for (places, need) in [(row.waiting, DeliveryState::Waiting), (row.retained, DeliveryState::Retained)] {
            for (inbox, place) in places {
                let stage = state.leases().work_at((inbox, place)).map(|work| work.stage);
                let status = InboxCopy { image: image.clone(), state: need, upto, place: Some(place.0), stage };
                catalog.images.insert(image.key(inbox), status);
            }
        }
    }
}

/// Collects the routes. Past a gap, every change is assumed to have been applied.
fn note_routes(catalog: &mut SalvageCatalog, state: &State, later: &SnapshotFragments, log: &SalvagedLog) {
    catalog.routes = state.routes().rules().iter().map(|(name, route)| (name.clone(), route.clone())).collect();
    catalog.routes_revision = state.routes().revision().0;
    let statuses = later.pieces.iter().flat_map(|piece| &piece.route);
    let mut changes = BTreeMap::from_iter(statuses.map(|status| (status.revision.0, (status.route.clone(), false))));
    for (&index, entry) in log.entries.range(state.applied().0 + 1..) {
        if let Some(RecordBody::ChangeRoute(change)) = entry.record().map(|record| record.body) {
            changes.entry(index).or_insert((change.route, change.is_removed));
        }
    }
    for (index, (route, is_removed)) in changes.split_off(&(state.applied().0 + 1)) {
        catalog.routes_revision = index;
        if is_removed {
            catalog.routes.remove(&route.name);
        } else {
            catalog.routes.insert(route.name.clone(), route);
        }
    }
}

fn pieces_of(state: &mut State) -> impl Iterator<Item = SnapshotPiece> {
    let has_any = state.applied().0 > 0;
    if has_any {
        state.freeze();
    }
    std::iter::from_fn(|| state.take_piece())
}
