//! Whether a reviewer's decision can be taken back, and how its image returns to the pool.
//!
//! A result is withdrawn only while it waits untouched in every inbox that got it. Otherwise somebody has acted on the
//! verdict, and would not learn of the correction.

use std::sync::Arc;

use proto::error::Refusal;
use proto::ids::{ImageId, InboxId, LogIndex, Sequence, SessionId};
use proto::workers::WORKER_NAME_BYTES_MAX;

use crate::group::state::State;
use crate::group::state::images::{Image, Receivers};
use crate::group::state::shared::{Fault, Place};

/// So many of a pool's newest images are searched for the one that a first request has put back.
const REPETITION_LOOKS_MAX: usize = 1024;

/// Whether the image of this place has returned, and still waits.
pub(super) fn has_returned(state: &State, (pool, place): Place) -> bool {
    let newest = state.inboxes.places().range([pool.0, 0], [pool.0, u64::MAX]).rev().take(REPETITION_LOOKS_MAX);
    newest.map(|row| LogIndex(row[2])).any(|record| state.images.at(record).image == id_of_returned(record, place.0))
}

/// The record of an image that this reviewer has finished, if it can return.
pub(super) fn decided_by(state: &State, place: Place, reviewer: &str) -> Result<LogIndex, Fault> {
    let Some(record) = state.history.record_at(place).filter(|record| !state.images.is_damaged(*record)) else {
        let text = "the pool's history does not have the image: undo needs `helio register POOL --retain-for TIME`";
        return Err((Refusal::NotWaiting, text.to_owned()));
    };
    let kept_name = &reviewer[..reviewer.floor_char_boundary(WORKER_NAME_BYTES_MAX)];
    if state.history.finisher_of(place).is_none_or(|name| name != kept_name) {
        let text = format!("{reviewer:?} has not decided this image: only its reviewer can undo that");
        return Err((Refusal::NotPermitted, text));
    }
    state.why_full(place.0, state.images.length_of(record), None).map_or(Ok(record), Err)
}

/// The record of the reviewer's result for `input`, if it can be withdrawn.
pub(super) fn untouched_result(state: &State, input: LogIndex, id: ImageId, reviewer: &str) -> Result<LogIndex, Fault> {
    let images = &state.images;
    let too_late = |why: &str| (Refusal::NotWaiting, format!("{why}: replay the image to decide it once more"));
    let record = images.results_of(input).find(|record| images.at(*record).image == id);
    let record = record.ok_or_else(|| too_late("what was sent on has been received or deleted"))?;
    let result = images.at(record);
    if *result.sender != *reviewer {
        return Err((Refusal::NotPermitted, format!("{reviewer:?} has not sent image {id} on")));
    }
    if let Some(why) = result.receivers.as_slice().iter().find_map(|inbox| use_by(state, *inbox, record)) {
        return Err(too_late(&why));
    }
    let is_replay = |other: LogIndex| other != record && images.at(other).described == record;
    if images.results_of(record).next().is_some() || images.forwards_of(result.owner).any(is_replay) {
        return Err(too_late("what was sent on has been replayed or worked on"));
    }
    Ok(record)
}

/// Appends the image of `record` to the pool again, as the record that is being applied.
pub(super) fn put_back(state: &mut State, (pool, place): Place, record: LogIndex) {
    let index = state.applied;
    let image = Image {
        image: id_of_returned(index, place.0),
        holders: Arc::default(),
        receivers: Receivers::new(&[pool]),
        left: 1,
        kept: 0,
        log_ms: state.log_time_ms,
        input: None,
        ancestor: None,
        ..state.images.at(record)
    };
    state.images.insert_sharing(index, &image);
    state.inboxes.push(pool, index, image.fingerprint.length);
}

/// A session's id is the record that opened it, so none has this one.
fn id_of_returned(undo: LogIndex, former_place: u64) -> ImageId {
    ImageId { session: SessionId(undo.0), sequence: Sequence(former_place) }
}

/// What an inbox has done with an image; `None` if that only waits there.
fn use_by(state: &State, inbox: InboxId, record: LogIndex) -> Option<String> {
    let Some(name) = state.inboxes.name_of(inbox) else { return Some("its receiver was unregistered".to_owned()) };
    match state.find_place(inbox, record).filter(|place| state.inboxes.is_waiting(inbox, *place)) {
        _ if name.contains('@') => Some("it was sent on to another cluster".to_owned()),
        None => Some(format!("{name:?} has received or dropped it already")),
        Some(place) => state.leases.is_out((inbox, place)).then(|| format!("work on it has begun in {name:?}")),
    }
}
