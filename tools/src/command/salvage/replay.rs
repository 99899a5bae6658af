//! Makes the history of one directory. A node's own state machine applies the records up to the first gap; `estimate` takes the rest.

use std::collections::{BTreeMap, BTreeSet};

use logic::group::state::{Outcome, State};
use proto::ids::{InboxSeq, LogIndex, ObjectId};
use proto::record::{Record, RecordBody};
use proto::snapshot::Piece;

use super::estimate;
use super::history::{History, Image, Need, Standing};
use super::log::Log;
use super::snapshots::Later;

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
    for item in &later.undelivered {
        history.add(&Image::of_item(item), Need::Doubtful);
    }
    for (index, record) in log.loose.iter().filter_map(|(index, entry)| Some((*index, entry.record()?))) {
        if !log.entries.contains_key(&index) && index >= first {
            note_record(&mut history, index, &record, Need::Doubtful);
        }
    }
    history
}

/// Notes every accepted image as finished. Returns false if a record must be of another history.
fn apply_exactly(history: &mut History, state: &mut State, log: &Log) -> bool {
    for piece in pieces_of(state) {
        history.learn_piece(&piece);
        piece.undelivered.iter().for_each(|item| history.add(&Image::of_item(item), Need::Finished));
    }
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
                if let RecordBody::Lost(lost) = &record.body {
                    let damaged = lost.records.iter().filter(|index| state.holders_of(**index) == Some(&[]));
                    let images = damaged.filter_map(|index| state.image_at(*index));
                    history.damaged.extend(images.map(|(image, fingerprint)| ObjectId { image, fingerprint }));
                }
                if counts && let RecordBody::Refused { image, fingerprint, .. } = record.body {
                    history.decided.insert(ObjectId { image, fingerprint });
                }
            }
        }
    }
    true
}

fn acknowledges_too_much(state: &State, record: &Record) -> bool {
    let RecordBody::Acked { upto } = &record.body else { return false };
    upto.iter().any(|(inbox, place)| state.last_of(*inbox).is_some_and(|last| *place > last))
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
    let mut images = BTreeMap::new();
    for piece in pieces_of(state) {
        history.learn_piece(&piece);
        images.extend(piece.undelivered.iter().map(|item| (item.index, Image::of_item(item))));
    }
    for &inbox in history.receivers.keys() {
        if state.last_of(inbox).is_none() {
            history.unregistered.insert(inbox);
        }
        for entry in state.reader().entries_after(inbox, InboxSeq(0), usize::MAX) {
            let image = images[&entry.index].clone();
            let stage = state.work_at((inbox, entry.seq)).map(|work| work.stage);
            history.images.insert(
                image.key(inbox),
                Standing { image, need: Need::Waiting, upto, place: Some(entry.seq.0), stage },
            );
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
