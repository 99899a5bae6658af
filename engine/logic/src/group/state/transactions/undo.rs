//! Undoes a reviewer's decision: checks that it is still possible, and returns the image to its pool.
//!
//! A result is withdrawn only while it waits untouched in every inbox that got it. Otherwise somebody has acted on the
//! verdict, and would not learn of the correction. So a result is final once it was leased, if it is for another
//! cluster, and while the cluster has a replay of it. It leaves all targets of a route, or none. Outputs stay. A result
//! with a new seal has its own bytes, which are freed.
//!
//! Only a retained image can return, so an erased one cannot. It leaves the history and goes straight to its pool, with
//! its old seal and all its attempts. A full pool refuses the undo, and drops nothing. Erasing a returned image also
//! erases its original.
//!
//! The simulator and the fuzz target `record` mix undos with routes, replays, erasing, retention, limits and leases.
//!
//! The request names the result, since `salvage` may have only the records.

use std::sync::Arc;

use proto::ids::{ImageId, InboxId, InboxSeq, LogIndex, Sequence, SessionId};
use proto::refusal::Refusal;
use proto::timelines::image_digest;
use proto::workers::WORKER_NAME_BYTES_MAX;

use crate::group::state::State;
use crate::group::state::images::{ImageEntry, ReceiverInboxes};
use crate::group::state::shared::InboxPlace;
use crate::io::replies::Rejection;

/// How many of a pool's newest images are searched to recognise a repeated undo.
const REPETITION_SEARCH_MAX: usize = 1024;

/// The id of the image that the record `undo` returns. A session's id is the record that opened it, so no real session
/// has this id.
pub fn returned_image_id(undo: LogIndex, former_place: InboxSeq) -> ImageId {
    ImageId { session: SessionId(undo.0), sequence: Sequence(former_place.0) }
}

/// Whether the image of this place is known to have returned. It may have been decided again since.
pub(super) fn has_returned(state: &State, at: InboxPlace) -> bool {
    let (pool, place) = at;
    if state.history.is_retained(pool, place) {
        return false;
    }
    let waiting = state.inboxes.places().range([pool.0, place.0], [pool.0, u64::MAX]).map(|row| row[2]);
    let retained = state.history.table().range([pool.0, place.0], [pool.0, u64::MAX]).map(|row| row[2]);
    // A repetition that comes too late to be found here is refused.
    let newest = waiting.rev().take(REPETITION_SEARCH_MAX).chain(retained.rev().take(REPETITION_SEARCH_MAX));
    newest.map(LogIndex).any(|record| state.images.at(record).id == returned_image_id(record, place))
}

/// The record of an image that this reviewer has finished, if it can return.
pub(super) fn decided_by(state: &State, place: InboxPlace, reviewer: &str, proof: u64) -> Result<LogIndex, Rejection> {
    let refused = |text: &str| Err(Rejection::new(Refusal::NotWaiting, text.to_owned()));
    if state.inboxes.is_waiting(place.0, place.1) {
        return refused("the image is not finished; a rejected one is retried instead");
    }
    if state.inboxes.order_of(place.0).is_some() {
        return refused(
            "the pool is ordered by a key, and the image has lost its turn: replay it into the pool instead",
        );
    }
    let Some(record) = state.history.record_at(place).filter(|record| !state.images.is_damaged(*record)) else {
        return refused("the pool's history does not have the image: it is deleted, not retained, or undone already");
    };
    let image = state.images.at(record);
    if proof != 0 && proof != image_digest(image.fingerprint.checksum, u64::from(image.accepted_s) * 1000) {
        return refused("the cluster was restored from an older copy, and has another image at that place");
    }
    let kept_name = &reviewer[..reviewer.floor_char_boundary(WORKER_NAME_BYTES_MAX)];
    if state.history.finisher_of(place).is_none_or(|name| name != kept_name) {
        let text = format!("{reviewer:?} has not decided this image: only its reviewer can undo that");
        return Err(Rejection::new(Refusal::NotPermitted, text));
    }
    state.why_full(place.0, state.images.length_of(record), None).map_or(Ok(record), Err)
}

/// The record of the result with which the reviewer has finished `input` at `place`, if it is `named` and can be
/// withdrawn. `None` if none is named, and the cluster has none.
pub(super) fn untouched_result(
    state: &State,
    place: InboxPlace,
    input: LogIndex,
    named: Option<ImageId>,
    reviewer: &str,
) -> Result<Option<LogIndex>, Rejection> {
    let images = &state.images;
    let too_late =
        |why: &str| Rejection::new(Refusal::NotWaiting, format!("{why}: replay the image to decide it once more"));
    // The time distinguishes the result from further outputs, and from the results of other pools that got the same
    // image.
    let decided_at = state.history.received_at(place);
    let results = images.results_of(input).map(|record| (record, images.at(record)));
    let own = results.filter(|(_, result)| *result.sender == *reviewer && Some(result.accepted_at) == decided_at);
    // The cluster forgets a result that no inbox has any more. An undo that names none then only returns the image, as
    // a replay would.
    let Some((record, result)) = own.max_by_key(|(record, _)| *record) else {
        return named.map_or(Ok(None), |_| Err(too_late("what was sent on has been received or deleted")));
    };
    if named != Some(result.id) {
        let text = format!("this decision has sent on image {}: name that as its result", result.id);
        return Err(Rejection::new(Refusal::BadRequest, text));
    }
    if let Some(why) = result.receivers.as_slice().iter().find_map(|inbox| why_in_use(state, *inbox, record)) {
        return Err(too_late(&why));
    }
    let is_replay =
        |other: LogIndex| other != record && (result.owner == record || images.at(other).described == record);
    if images.results_of(record).next().is_some() || images.forwards_of(result.owner).any(is_replay) {
        return Err(too_late("what was sent on has been replayed or worked on"));
    }
    Ok(Some(record))
}

/// Appends the image of `record` to the pool again, as the record that is being applied.
pub(super) fn put_back(state: &mut State, at: InboxPlace, record: LogIndex) {
    let (pool, place) = at;
    let index = state.applied;
    let image = ImageEntry {
        id: returned_image_id(index, place),
        holders: Arc::default(),
        receivers: ReceiverInboxes::new(&[pool]),
        waiting_count: 1,
        retained_count: 0,
        accepted_at: state.log_time,
        input: None,
        ancestor: None,
        ..state.images.at(record)
    };
    state.images.insert_sharing(index, &image);
    state.inboxes.push(pool, index, image.fingerprint.length);
}

/// What an inbox has done with an image; `None` if that only waits there.
fn why_in_use(state: &State, inbox: InboxId, record: LogIndex) -> Option<String> {
    let Some(name) = state.inboxes.name_of(inbox) else { return Some("its receiver was unregistered".to_owned()) };
    match state.find_place(inbox, record).filter(|place| state.inboxes.is_waiting(inbox, *place)) {
        _ if name.contains('@') => Some("it was sent on to another cluster".to_owned()),
        None => Some(format!("{name:?} has received or dropped it already")),
        Some(place) => {
            if state.leases.is_dispatched((inbox, place)) {
                Some(format!("work on it has begun in {name:?}"))
            } else {
                None
            }
        }
    }
}
