//! Deliberate bugs for mutation testing that need more than a changed condition. Only a planted `Mutant` calls them.

use std::collections::BTreeSet;

use proto::ids::{InboxId, InboxSeq};
use proto::links::inbox_for;
use proto::pools::PoolStage;

use super::State;
use super::shared::Freed;

/// `FullTargetSkipped`: leaves out the first target that does not fit, unless it is the only one.
pub(super) fn skip_full_target(names: &mut Vec<String>, fits: impl Fn(&[String]) -> bool) {
    if let Some(at) = names.chunks(1).position(|name| !fits(name))
        && names.len() > 1
    {
        names.remove(at);
    }
}

/// `ForwardArrivals`: the clients of these names in all other clusters, and their outboxes.
pub(super) fn inboxes_over_all_links(state: &State, receivers: &[String]) -> Vec<InboxId> {
    let links = state.links.all().iter();
    let further = links.flat_map(|link| receivers.iter().map(move |name| format!("{name}@{}", link.name)));
    let known = further.filter(|name| state.inboxes.id_of(name).is_some());
    let names: BTreeSet<String> = known.flat_map(|name| [inbox_for(&name, "").into_owned(), name]).collect();
    names.iter().filter_map(|name| state.inboxes.id_of(name)).collect()
}

/// `DoneTakesFresh`: finishes an image that no worker has had.
pub(super) fn finish_next_fresh(state: &mut State, inbox: InboxId, freed: &mut Vec<Freed>) -> bool {
    state.dispatch_upto(inbox, state.inboxes.at(inbox).acked.0 + 1);
    state.finish((inbox, state.inboxes.at(inbox).acked), freed)
}

/// `StaleLease`: the image of whichever lease.
pub(super) fn any_leased(state: &State, inbox: InboxId) -> Option<InboxSeq> {
    state.leases.within(inbox, 1..=u64::MAX).find(|out| out.work.stage == PoolStage::Leased).map(|out| out.place)
}
