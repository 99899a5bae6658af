//! Keeps the keys of ordered pools in step with their images and leases, and leases images by key.
//!
//! The leader chooses which keys a worker gets. This file only keeps each key's order, whatever the leader has chosen.

use std::collections::VecDeque;

use proto::history::ForwardRecord;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::lease_batches::{LEASE_BATCH_BYTES_MAX, lease_ids};
use proto::pools::{GiveBackKind, PLACES_MAX, PoolStage};
use proto::time::LogTime;
use proto::workers::WorkerInfo;

use crate::group::state::State;
use crate::group::state::key_queues::{ImageStage, QueueId, Readiness};
use crate::group::state::pools::LeaseRequest;
use crate::group::state::shared::InboxPlace;
use crate::io::mutant::Mutant;

/// Whether a worker may finish an image, or send an output of it, as far as its key decides that. `worker` is a
/// `WorkerInfo::id`.
pub(crate) fn is_in_turn(state: &State, place: InboxPlace, worker: u64) -> bool {
    state.key_queues.key_at(place).is_none()
        || state.key_queues.is_first_of_run(place, worker)
        || state.leases.get(place).is_some_and(|out| out.was_failed)
}

/// The stage of an image in an ordered pool. A failed one that a reviewer has still counts as failed.
pub(crate) fn stage_in_key(state: &State, place: InboxPlace) -> ImageStage {
    let Some(out) = state.leases.get(place) else { return ImageStage::Waiting(Readiness::Untried) };
    ImageStage::Waiting(match out.work.stage {
        PoolStage::Leased if !out.was_failed => return ImageStage::Leased,
        PoolStage::Leased | PoolStage::Failed => Readiness::Failed,
        PoolStage::Waiting if out.work.is_untried() => Readiness::Untried,
        PoolStage::Waiting if Mutant::RetryOvertaken.is_planted() => Readiness::Failed,
        PoolStage::Waiting => Readiness::Retry(LogTime::from_millis(out.until_ms)),
    })
}

/// Gives an image the next place of an inbox. `key` is needed only if that is an ordered pool.
pub(super) fn enqueue(state: &mut State, inbox: InboxId, record: LogIndex, length: u64, key: u64) {
    state.inboxes.push(inbox, record, length);
    let own = state.inboxes.at(inbox);
    if own.order_by.is_some() {
        state.key_queues.push((inbox, own.last), key, state.log_time);
    }
}

/// The key of a forward in one of its inboxes. `None` if the leader did not know that it needs one.
pub(super) fn order_key_of_forward(state: &State, forward: &ForwardRecord, inbox: InboxId) -> Option<u64> {
    let own = state.inboxes.at(inbox);
    if own.order_by.is_none() {
        return Some(0);
    }
    let position = forward.receivers.iter().position(|name| **name == *own.name)?;
    forward.order_keys.get(position).copied()
}

/// Leases an image of the first of the worker's keys that has one, and fills the batch from all its keys in turn.
/// Returns whether the lease has got an image.
pub(super) fn lease_by_key(state: &mut State, pool: InboxId, lease: LeaseRequest<'_>) -> bool {
    follow_leases(state, false);
    let Some(worker) = lease.worker else { return false };
    let mut keys: VecDeque<(u64, bool)> = worker.keys.iter().map(|&key| (key, worker.is_waiting)).collect();
    let Some((place, readiness)) = first_by_key(state, pool, worker, &mut keys) else { return false };
    let is_shared = worker.batch > 0 && readiness == Readiness::Untried;
    if worker.batch > 0 && worker.is_waiting && !is_shared {
        return false;
    }
    state.leases.grant((pool, place), lease, is_shared, &state.inboxes.rules_of(pool), state.log_time);
    state.key_queues.lease((pool, place), worker.owner(), state.log_time);
    if is_shared {
        keys[0].1 = true;
        keys.rotate_left(1);
        fill_batch_by_key(state, (pool, place), worker, keys);
    }
    true
}

/// Dispatches the next image of the first key that has one, and drops the keys before that. Images that cannot
/// have another attempt are marked as failed on the way.
fn first_by_key(
    state: &mut State,
    pool: InboxId,
    worker: &WorkerInfo,
    keys: &mut VecDeque<(u64, bool)>,
) -> Option<(InboxSeq, Readiness)> {
    for _ in 0..keys.len() + PLACES_MAX {
        let &(key, may_extend) = keys.front()?;
        let Some((place, readiness)) = next_of_key(state, (pool, key), worker, may_extend, state.log_time) else {
            keys.pop_front();
            continue;
        };
        if state.dispatch_for_attempt((pool, place)) {
            return Some((place, readiness));
        }
        follow_leases(state, false);
    }
    None
}

/// Adds untried images to the batch that `first` has begun. Each key comes with whether its run may be extended.
fn fill_batch_by_key(state: &mut State, first: InboxPlace, worker: &WorkerInfo, mut keys: VecDeque<(u64, bool)>) {
    let first = state.leases.at(first).clone();
    let pool = first.inbox;
    let mut bytes = state.images.length_of(first.record);
    let mut leases = lease_ids(first.lease, worker.batch).skip(1).peekable();
    while let Some(&lease) = leases.peek()
        && let Some((key, may_extend)) = keys.pop_front()
    {
        let next = next_of_key(state, (pool, key), worker, may_extend, state.log_time);
        let Some((place, Readiness::Untried)) = next else { continue };
        let Some(record) = state.source_at((pool, place)) else { continue };
        bytes += state.images.length_of(record);
        if bytes > LEASE_BATCH_BYTES_MAX || state.leases.knows(pool, lease) {
            return;
        }
        state.dispatch_fresh((pool, place));
        state.leases.grant_in_batch(&first, place, lease);
        state.key_queues.lease((pool, place), worker.owner(), state.log_time);
        leases.next();
        keys.push_back((key, true));
    }
}

/// The image of a key that a worker may lease now. A run is extended only for a worker that knows of it: one that
/// prefetches, or gets it in the same batch.
pub(super) fn next_of_key(
    state: &State,
    id: QueueId,
    worker: &WorkerInfo,
    may_extend: bool,
    now: LogTime,
) -> Option<(InboxSeq, Readiness)> {
    let extender = if may_extend && worker.session != 0 && worker.batch > 0 { Some(worker.owner()) } else { None };
    let (place, readiness) = state.key_queues.next(id, extender)?;
    let out = state.leases.get((id.0, place));
    let may_lease = match readiness {
        Readiness::Untried => out.is_some() || state.may_lease_fresh(),
        Readiness::Retry(due) => due <= now && !(worker.avoids_suspects && out?.work.is_suspect()),
        Readiness::Failed => false,
    };
    if may_lease { Some((place, readiness)) } else { None }
}

/// Tells the keys of the images that have begun to wait or have failed, and ends the leases behind those. An owner
/// whose lease has expired loses the key.
pub(super) fn follow_leases(state: &mut State, is_expiry: bool) {
    while let Some(place) = state.leases.take_unleased() {
        if state.key_queues.key_at(place).is_none() {
            continue;
        }
        let ImageStage::Waiting(readiness) = stage_in_key(state, place) else { continue };
        let rules = state.inboxes.rules_of(place.0);
        let stops_key = rules.is_stopping_keys() && !Mutant::StoppedKeyGoesOn.is_planted();
        let was_leased = state.key_queues.turn_at(place).is_some_and(|turn| turn.worker != 0);
        for follower in state.key_queues.set_waiting(place, readiness, stops_key, state.log_time) {
            if state.leases.stage_at((place.0, follower)) == Some(PoolStage::Leased) {
                state.leases.give_back((place.0, follower), GiveBackKind::Untouched, "", &rules, state.apply_context());
            }
        }
        if is_expiry && was_leased {
            state.key_queues.disown(place);
        }
        if readiness == Readiness::Failed {
            // A late report would bring the image back after its key has gone on.
            state.leases.forget_lapsed(place);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "key_order_test.rs"]
mod tests;
