//! Orders the steps of an erasure by a key without administrator rights, which erases one place at a time.
//!
//! A repeated erasure starts from the places that its search still finds, so those go last. Before them go the others,
//! each result before its input. But an ordered inbox gives up only its first waiting image, and that rule wins.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::query::{Fate, FoundImage, Whereabouts};

use crate::administering::family::FamilyMembers;

/// Places, each with its inbox.
pub(super) type InboxPlaceSet = BTreeSet<(InboxId, InboxSeq)>;

/// One place to erase.
#[derive(Clone, Debug)]
pub(super) struct PlaceErasure {
    pub record: LogIndex,
    pub at: Whereabouts,
    /// Whether the search has found this place.
    pub is_match: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum StepPhase {
    /// A place that is found only through a match. The latest generation goes first.
    Related(Reverse<u32>),
    /// A related image that waits behind a match, or that match.
    Mixed,
    Match,
}

/// Sorts the steps so that the last one goes first. `ordered` has the inboxes that are no pools.
pub(super) fn sorted(
    mut steps: Vec<PlaceErasure>,
    members: &FamilyMembers,
    ordered: &BTreeSet<InboxId>,
) -> Vec<PlaceErasure> {
    let mut generations = BTreeMap::<LogIndex, u32>::new();
    for image in members.values() {
        let latest = parents(image).filter_map(|parent| generations.get(&parent)).max();
        generations.insert(image.record, latest.map_or(0, |generation| generation + 1));
    }
    let is_queued = |one: &PlaceErasure, next: &PlaceErasure| {
        one.at.fate == Fate::Waiting
            && ordered.contains(&one.at.inbox)
            && one.at.inbox == next.at.inbox
            && one.at.place.0 + 1 == next.at.place.0
    };
    steps.sort_by_key(|step| (step.at.inbox, step.at.place));
    let phases: Vec<StepPhase> = steps.chunk_by(is_queued).flat_map(|queue| phases_of(queue, &generations)).collect();
    let mut phased: Vec<(StepPhase, PlaceErasure)> = phases.into_iter().zip(steps).collect();
    phased.sort_by_key(|(phase, step)| Reverse((*phase, step.record)));
    phased.into_iter().map(|(_, step)| step).collect()
}

/// The records of an image's input and of its original.
pub(super) fn parents(image: &FoundImage) -> impl Iterator<Item = LogIndex> {
    let original = if image.original_record == image.record { None } else { Some(image.original_record) };
    image.input.into_iter().chain(original)
}

/// For places that must go in this order. The phases never descend.
fn phases_of(queue: &[PlaceErasure], generations: &BTreeMap<LogIndex, u32>) -> Vec<StepPhase> {
    let first_match = queue.iter().position(|step| step.is_match).unwrap_or(queue.len());
    let mut phases = vec![StepPhase::Match; queue.len()];
    let mut phase = StepPhase::Match;
    for (index, step) in queue.iter().enumerate().rev() {
        if index < first_match {
            phase = phase.min(StepPhase::Related(Reverse(generations[&step.record])));
        } else if !step.is_match {
            phase = StepPhase::Mixed;
        }
        phases[index] = phase;
    }
    phases
}
