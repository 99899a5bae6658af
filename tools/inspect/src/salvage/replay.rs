//! Makes the history of one directory. A node's own state machine applies the records up to the first gap; `estimate` takes the rest.

use std::collections::{BTreeMap, BTreeSet};

use logic::group::state::{Outcome, State, StoredImage};
use proto::ids::{LogIndex, ObjectId};
use proto::record::{Ready, Record, RecordBody};
use proto::snapshot::Piece;

use super::history::{History, Need, Standing};
use super::log::Log;
use super::snapshots::Later;
use super::{estimate, forwards, rows};

/// `objects` are all that any directory has chunks of. Sets the log's fork if it shows one.
pub fn replay(base: &State, later: &Later, log: &mut Log, objects: &BTreeSet<ObjectId>) -> History {
    let mut state = base.clone();
    let mut history = History::default();
    history.decided.extend(objects.iter().filter(|object| base.is_decided(object.image)));
    let first = base.applied().0 + 1;
    if !apply_exactly(&mut history, &mut state, log) {
        log.fork = Some(first);
        return replay(base, later, log, objects);
    }
    note_waiting(&mut history, &mut state);
    later.pieces.iter().for_each(|piece| history.learn_piece(piece));
    estimate::run(&mut history, &state, log);
    rows::add(&mut history, later);
    for (index, record) in log.loose.iter().filter_map(|(index, entry)| Some((*index, entry.record()?))) {
        if !log.entries.contains_key(&index) && index >= first {
            note_record(&mut history, index, &record, Need::Doubtful);
        }
    }
    forwards::follow(&mut history, &state, log);
    note_routes(&mut history, &state, later, log);
    history
}

/// Notes every accepted image as finished. Returns false if a record must be of another history.
fn apply_exactly(history: &mut History, state: &mut State, log: &Log) -> bool {
    pieces_of(state).for_each(|piece| history.learn_piece(&piece));
    state.stored_images().for_each(|row| note_row(history, state, &row));
    for (&index, entry) in log.entries.range(..log.fork.unwrap_or(u64::MAX)) {
        let next = state.applied().0 + 1;
        match entry.record() {
            _ if index > next => break,
            None if index == next => state.apply_empty(LogIndex(index)),
            None => {}
            Some(record) if index < next => {
                let is_decided = matches!(&record.body, RecordBody::Ready(ready) if state.is_decided(ready.image));
                note_record(history, index, &record, if is_decided { Need::Finished } else { Need::Doubtful });
            }
            Some(record) if acknowledges_too_much(state, &record) => return false,
            Some(record) => {
                let counts = state.apply(LogIndex(index), &record) != Outcome::Ignored;
                note_record(history, index, &record, if counts { Need::Finished } else { Need::Doubtful });
                let changed = match &record.body {
                    RecordBody::Lost(lost) => &lost.records[..],
                    RecordBody::Forward(_) | RecordBody::ChangeHistory(_) => &[LogIndex(index)],
                    RecordBody::Ready(ready) if ready.passes() => &[LogIndex(index)],
                    _ => &[],
                };
                let rows =
                    changed.iter().flat_map(|&at| state.stored_image(at).into_iter().chain(state.stored_forwards(at)));
                rows.for_each(|row| note_row(history, state, &row));
                // That settles its ignored records, too, whose receivers an outdated route may have chosen.
                if counts
                    && let RecordBody::Refused { image, fingerprint, .. }
                    | RecordBody::Ready(Ready { image, fingerprint, .. }) = record.body
                {
                    history.decided.insert(ObjectId { image, fingerprint });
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

fn note_row(history: &mut History, state: &State, row: &StoredImage) {
    let image = history.learn_row(row);
    history.add(&image, Need::Finished);
    if !row.waiting.is_empty() && state.images().holders_of(row.owner) == Some(&[]) {
        history.damaged.insert(image.object);
    }
}

fn note_record(history: &mut History, index: u64, record: &Record, need: Need) {
    history.learn_record(index, record);
    if let RecordBody::Ready(ready) = &record.body {
        history.add(&history.image_of(index, record, ready), need);
    }
}

/// Notes the images that are not finished after all.
fn note_waiting(history: &mut History, state: &mut State) {
    let upto = state.applied().0;
    history.exact_upto = upto;
    history.ring = state.ring().clone();
    for (key, standing) in &mut history.images {
        standing.upto = upto;
        if history.decided.contains(&key.object) {
            standing.need = Need::Finished;
        }
    }
    pieces_of(state).for_each(|piece| history.learn_piece(&piece));
    history.unregistered.extend(history.receivers.keys().filter(|inbox| state.inboxes().last_of(**inbox).is_none()));
    for row in state.stored_images() {
        let image = history.learn_row(&row);
        for (places, need) in [(row.waiting, Need::Waiting), (row.retained, Need::Retained)] {
            for (inbox, place) in places {
                let stage = state.leases().work_at((inbox, place)).map(|work| work.stage);
                let standing = Standing { image: image.clone(), need, upto, place: Some(place.0), stage };
                history.images.insert(image.key(inbox), standing);
            }
        }
    }
}

/// Past a gap, every change is taken to have counted.
fn note_routes(history: &mut History, state: &State, later: &Later, log: &Log) {
    history.routes = state.routes().rules().iter().map(|(name, route)| (name.clone(), route.clone())).collect();
    history.routes_revision = state.routes().revision().0;
    let statuses = later.pieces.iter().flat_map(|piece| &piece.route);
    let mut changes = BTreeMap::from_iter(statuses.map(|status| (status.revision.0, (status.route.clone(), false))));
    for (&index, entry) in log.entries.range(state.applied().0 + 1..) {
        if let Some(RecordBody::ChangeRoute(change)) = entry.record().map(|record| record.body) {
            changes.entry(index).or_insert((change.route, change.is_removed));
        }
    }
    for (index, (route, is_removed)) in changes.split_off(&(state.applied().0 + 1)) {
        history.routes_revision = index;
        if is_removed {
            history.routes.remove(&route.name);
        } else {
            history.routes.insert(route.name.clone(), route);
        }
    }
}

fn pieces_of(state: &mut State) -> impl Iterator<Item = Piece> {
    let has_any = state.applied().0 > 0;
    if has_any {
        state.freeze();
    }
    std::iter::from_fn(|| state.take_piece())
}
