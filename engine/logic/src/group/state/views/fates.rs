//! The delivery status of an image at each of its receivers.

use std::sync::Arc;

use proto::description::{Description, Details};
use proto::grants::Grant;
use proto::history::ERASED_TYPE;
use proto::ids::{InboxId, LogIndex, NodeId};
use proto::links::{inbox_for, is_outbox, is_remote};
use proto::pools::PoolStage;
use proto::query::{Fate, FoundImage, RELATED_MAX, Whereabouts};
use proto::time::{LogTime, WallTime};

use crate::group::state::State;
use crate::group::state::images::ImageEntry;
use crate::group::state::shared::InboxPlace;

/// Whether a key may neither send as the image's sender nor read it.
pub(super) fn is_hidden(state: &State, grant: &Grant, entry: &ImageEntry) -> bool {
    let mut receivers = entry.receivers.as_slice().iter().filter_map(|&inbox| state.inboxes.name_of(inbox));
    !grant.may_send_as(&entry.sender) && !receivers.any(|name| grant.may_read(name))
}

/// Who has sent the bytes.
pub(super) fn first_sender(state: &State, entry: &ImageEntry) -> Arc<str> {
    state.links.shown_sender(&state.images.at(entry.owner).sender)
}

/// The description that receivers see instead of the stored description: a forward has an origin, and an erased image
/// has nothing left.
pub(super) fn shown_description(
    state: &State,
    record: LogIndex,
    entry: &ImageEntry,
    stored: Description,
) -> Description {
    if entry.holders.complete.is_empty() && state.images.is_erased(record) {
        let details = Details::default().with_content_type(ERASED_TYPE);
        let details = details.map(|details| if entry.is_withdrawn() { details.withdrawn() } else { details });
        return details.and_then(|details| Description::new("erased", details)).expect("both are valid");
    }
    if entry.owner == record {
        return stored;
    }
    let mut details = stored.details().clone();
    if details.origin().is_none() {
        details = details.clone().with_origin(&first_sender(state, entry)).unwrap_or(details);
    }
    Description::new(stored.name(), details).expect("its path is the same")
}

pub(super) fn fate_at(state: &State, place: InboxPlace) -> Fate {
    match state.leases.stage_at(place) {
        Some(PoolStage::Leased) => Fate::Leased,
        Some(PoolStage::Failed) => Fate::Failed,
        _ if state.inboxes.is_waiting(place.0, place.1) => Fate::Waiting,
        _ if state.history.is_retained(place.0, place.1) => Fate::Received,
        _ => Fate::Gone,
    }
}

/// An image at one place, or with all receivers that a key may know of. `None` if it is gone. So is a withdrawn
/// result, even if it keeps a place in an ordered inbox.
pub(super) fn found_image(
    state: &State,
    record: LogIndex,
    place: Option<InboxPlace>,
    stored: &Description,
    grant: Option<&Grant>,
) -> Option<FoundImage> {
    let entry = state.images.get(record).filter(|entry| !entry.is_withdrawn())?;
    let owner = state.images.at(entry.owner);
    let mut found = FoundImage::default();
    found.receivers = match place {
        Some(place) => vec![whereabouts(state, place, &entry).filter(|at| at.fate != Fate::Gone)?],
        None => {
            let may_know = |at: &Whereabouts| {
                grant.is_none_or(|grant| grant.may_send_as(&entry.sender) || grant.may_read(&at.name))
            };
            entry
                .receivers
                .as_slice()
                .iter()
                .filter_map(|&inbox| locate(state, inbox, record, &entry))
                .filter(may_know)
                .collect()
        }
    };
    found.record = record;
    found.image = entry.id;
    found.original = owner.id;
    found.original_record = entry.owner;
    found.fingerprint = entry.fingerprint;
    found.sender = state.links.shown_sender(&entry.sender).to_string();
    found.description = shown_description(state, record, &entry, stored.clone());
    found.accepted_ms = u64::from(entry.accepted_s) * 1000;
    found.is_damaged = owner.holders.complete.is_empty();
    found.holders = Some(holding_nodes(state, &owner));
    found.is_erased = owner.is_erased;
    found.input = entry.input;
    found.results = state.images.results_of(record).take(RELATED_MAX).collect();
    found.forwards = state.images.forwards_of(record).take(RELATED_MAX).collect();
    Some(found)
}

/// The nodes that have all bytes, ascending. Those that are gone, or have lost their directory, do not count.
fn holding_nodes(state: &State, owner: &ImageEntry) -> Vec<NodeId> {
    let living = owner.holders.complete.iter().filter(|holder| state.members().is_living(holder));
    let mut nodes = Vec::from_iter(living.map(|holder| holder.address.node));
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

fn locate(state: &State, inbox: InboxId, record: LogIndex, entry: &ImageEntry) -> Option<Whereabouts> {
    let name = state.inboxes.name_of(inbox).filter(|name| !is_outbox(name))?;
    let mut at = whereabouts(state, (inbox, state.find_place(inbox, record).unwrap_or_default()), entry)?;
    let outbox = if is_remote(name) { state.inboxes.inbox_of(&inbox_for(name, &entry.sender)) } else { None };
    if outbox.is_some_and(|(outbox, _)| state.find_place(outbox, record).is_some()) {
        at.fate = Fate::Waiting;
    } else if at.fate == Fate::Gone && state.inboxes.was_deleted(inbox, record) {
        at.fate = Fate::Deleted;
    }
    Some(at)
}

fn whereabouts(state: &State, place: InboxPlace, entry: &ImageEntry) -> Option<Whereabouts> {
    let mut at = Whereabouts::default();
    state.inboxes.name_of(place.0)?.clone_into(&mut at.name);
    (at.inbox, at.place) = place;
    at.fate = fate_at(state, place);
    at.since_ms = match at.fate {
        Fate::Waiting => u64::from(entry.accepted_s) * 1000,
        _ => state.history.received_wall_time(place).map_or(0, WallTime::as_millis),
    };
    at.worker = state.history.finisher_of(place).cloned().unwrap_or_default();
    if let Some(out) = state.leases.get(place) {
        at.attempts = out.work.attempts;
        at.worker.clone_from(if out.reviewer.is_empty() { &out.worker } else { &out.reviewer });
        at.reason.clone_from(&out.work.reason);
        if out.since_ms > 0 {
            let elapsed = state.log_time - LogTime::from_millis(out.since_ms);
            at.since_ms = (state.wall_time - elapsed).as_millis();
        }
    }
    Some(at)
}
