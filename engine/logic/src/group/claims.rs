//! Tells the cores of this node which image bytes to keep, and which to free.
//!
//! After a start or a received snapshot, a *walk* sends all claims in batches, the next when every core has taken the
//! last. Each batch reflects the current state, and is ordered with the claims that records add and end.
//!
//! Every core is told of every erasure, since it may once have had the bytes. Erasures that a snapshot covers are found
//! in the audit trail.

use std::collections::VecDeque;

use proto::history::HistoryAction;
use proto::ids::{CoreId, Holder, ImageId, Incarnation, LogIndex, NodeId};
use proto::record::RecordBody;
use proto::time::Timestamp;

use crate::group::state::{ApplyOutcome, ImageTable, State};
use crate::io::context::Context;
use crate::io::events::{Claim, ClaimChange, CoreNote, Effect, RepairPriority};
use crate::io::limits::{CLAIMS_MAX, REPORT_INTERVAL};
use crate::io::mutant::{Mutant, sized};
use crate::io::small_map::SmallMap;

/// Tells this node's cores which images the replicated state still needs.
pub(super) struct ClaimNotifier {
    node: NodeId,
    incarnation: Incarnation,
    cores: u16,
    /// The running walk: its next record, and the last one that it must cover.
    walk: Option<(LogIndex, LogIndex)>,
    /// Image tables that a snapshot replaced, whose claims may have ended, each with the next record to check.
    replaced: VecDeque<(ImageTable, LogIndex)>,
    unsent: SmallMap<CoreId, Vec<ClaimChange>>,
    /// Cores that have not taken the last batch.
    cores_awaited: u16,
    broadcast_due: Timestamp,
    /// A record at or after the last erasure, until the cores have been told.
    erasure: Option<LogIndex>,
}

impl ClaimNotifier {
    /// Starts a walk over all claims of the recovered state.
    pub fn new(
        node: NodeId,
        incarnation: Incarnation,
        cores: u16,
        state: &State,
        out: &mut Vec<Effect>,
    ) -> ClaimNotifier {
        let walk = Some((LogIndex(0), state.applied()));

        let erasure = last_erasure(state);
        let mut claims = ClaimNotifier {
            node,
            incarnation,
            cores,
            walk,
            replaced: VecDeque::new(),
            unsent: SmallMap::new(),
            cores_awaited: 0,
            broadcast_due: Timestamp::ZERO,
            erasure,
        };
        claims.request_capacity(out);
        claims
    }

    /// How many cores this node has. If a record names more, the node ends.
    pub fn cores(&self) -> u16 {
        self.cores
    }

    /// Whether the cores may still lack claims. If so, they must not be told that an image is decided.
    pub fn is_sending_all_claims(&self) -> bool {
        self.walk.is_some() && !Mutant::DecidedDuringWalk.is_planted()
    }

    /// A core is ready for the next batch. Sends it once all cores are.
    pub fn on_core_ready(&mut self, cx: &mut Context<'_>, state: &State) {
        self.cores_awaited -= 1;
        if self.cores_awaited > 0 {
            return;
        }
        let count = sized(CLAIMS_MAX, 2);
        if let Some((from, upto)) = self.walk {
            let (claims, next) = state.images().claims(self.node, self.incarnation, from, count, |index, image| {
                state.urgency(index, image, Some(self.node))
            });
            let mut by_core: SmallMap<CoreId, Vec<Claim>> = SmallMap::new();
            for (holder, claim) in claims.into_iter().filter(|(_, claim)| claim.index <= upto) {
                by_core.entry(holder.address.core).or_default().push(claim);
            }
            by_core.retain(|core, _| core.0 < self.cores);
            for (core, claims) in by_core {
                cx.notify(core, CoreNote::Claims(claims));
            }
            self.walk = next.filter(|next| *next <= upto).map(|next| (next, upto));
            if self.walk.is_none() {
                for core in 0..self.cores {
                    cx.notify(CoreId(core), CoreNote::ClaimsComplete);
                }
            }
        } else if let Some((replaced, from)) = self.replaced.pop_front() {
            let (claims, next) =
                replaced.claims(self.node, self.incarnation, from, count, |_, _| RepairPriority::default());
            for (holder, claim) in
                claims.into_iter().filter(|(holder, claim)| !state.images().is_holder(claim.index, holder))
            {
                let is_lost = state.images().lost_record_of(claim.image).is_some();
                self.queue_change(&[holder], end_of_claim(claim.image, claim.index, is_lost));
            }
            if let Some(next) = next {
                self.replaced.push_back((replaced, next));
            }
            self.flush(cx, state);
        }
        self.request_capacity(cx.out);
    }

    /// Notes the claims that the record at `index` has made and ended.
    pub fn on_record(&mut self, state: &State, index: LogIndex, record: &RecordBody, outcome: &ApplyOutcome) {
        if let (RecordBody::Ready(ready), ApplyOutcome::Ready(_) | ApplyOutcome::Result(..)) = (record, outcome) {
            let priority = RepairPriority { copies: (ready.holders.len() as u8).saturating_sub(1), is_received: false };
            let claim =
                Claim { image: ready.image, fingerprint: ready.fingerprint, index, is_new_copy: false, priority };
            self.queue_change(&ready.holders, ClaimChange::Added(claim));
        } else if let ApplyOutcome::Copying(begun, _) = outcome
            && let RecordBody::Copying(copies) | RecordBody::Replacing(copies, _) | RecordBody::Found(copies) = record
        {
            let is_new_copy = !matches!(record, RecordBody::Found(_));
            for &index in begun {
                let row = state.images().get(index).expect("it was given a holder just now");
                let priority = state.urgency(index, &row, Some(self.node));
                let claim = Claim { image: row.id, fingerprint: row.fingerprint, index, is_new_copy, priority };
                self.queue_change(&[copies.holder], ClaimChange::Added(claim));
            }
        }
        let has_erased = is_erasure(record) && matches!(outcome, ApplyOutcome::History(..));
        if has_erased {
            self.erasure = Some(index);
        }
        for freed in outcome.freed() {
            let change = if has_erased {
                ClaimChange::Erased(freed.image, freed.index)
            } else {
                end_of_claim(freed.image, freed.index, matches!(outcome, ApplyOutcome::Lost(..)))
            };
            self.queue_change(&freed.holders, change);
        }
    }

    /// Sends the queued changes to the cores. They must arrive before any other message about the state.
    pub fn flush(&mut self, cx: &mut Context<'_>, state: &State) {
        if self.walk.is_none()
            && self.replaced.is_empty()
            && let Some(index) = self.erasure.take()
        {
            for core in 0..self.cores {
                self.unsent.entry(CoreId(core)).or_default().push(ClaimChange::Erasure(index));
            }
        }
        for (core, mut changes) in std::mem::take(&mut self.unsent).into_iter().filter(|(core, _)| core.0 < self.cores)
        {
            if self.replaced.is_empty() {
                changes.push(ClaimChange::AppliedUpto(state.applied()));
            }
            for changes in changes.chunks(CLAIMS_MAX) {
                cx.notify(core, CoreNote::Applied(changes.to_vec()));
            }
        }
    }

    /// Regularly tells every core the applied index, even if no record concerns it. A new leader needs that index in
    /// their reports of copies.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &State) {
        if cx.now.mono >= self.broadcast_due {
            self.broadcast_due = cx.now.mono + REPORT_INTERVAL;
            for core in 0..self.cores {
                self.unsent.entry(CoreId(core)).or_default();
            }
            self.flush(cx, state);
        }
    }

    /// A snapshot has replaced the state.
    pub fn on_replaced(&mut self, cx: &mut Context<'_>, before: State, after: &State) {
        self.replaced.push_back((before.into_images(), LogIndex(0)));
        if !Mutant::SnapshotHidesErasures.is_planted() {
            self.erasure = self.erasure.max(last_erasure(after));
        }
        self.walk_again(cx, after);
    }

    /// Restarts the walk. This is how the cores of a failed drive learn which of its images are still needed.
    pub fn walk_again(&mut self, cx: &mut Context<'_>, state: &State) {
        self.walk = Some((LogIndex(0), state.applied()));
        self.request_capacity(cx.out);
    }

    fn request_capacity(&mut self, out: &mut Vec<Effect>) {
        if self.cores_awaited == 0 && (self.walk.is_some() || !self.replaced.is_empty()) {
            self.cores_awaited = self.cores;
            out.extend(
                (0..self.cores).map(|core| Effect::Notify { core: CoreId(core), note: CoreNote::ClaimsReadyQuery }),
            );
        }
    }

    /// Notes a change for those of the holders that are cores of this node.
    fn queue_change(&mut self, holders: &[Holder], change: ClaimChange) {
        let me = (self.node, self.incarnation);
        for holder in holders.iter().filter(|holder| (holder.address.node, holder.incarnation) == me) {
            self.unsent.entry(holder.address.core).or_default().push(change);
        }
    }
}

/// Whether the record erases images. An erasure in an archive counts, too: its images may have left the history, and
/// still lie in free blocks.
fn is_erasure(record: &RecordBody) -> bool {
    let RecordBody::ChangeHistory(change) = record else { return false };
    matches!(
        change.body,
        HistoryAction::Erase { .. } | HistoryAction::EraseAll { .. } | HistoryAction::NoteErasure { .. }
    )
}

fn last_erasure(state: &State) -> Option<LogIndex> {
    match state.audit_trail().last_erasure() {
        LogIndex(0) => None,
        index => Some(index),
    }
}

fn end_of_claim(image: ImageId, index: LogIndex, is_lost: bool) -> ClaimChange {
    if is_lost { ClaimChange::Lost(image, index) } else { ClaimChange::Freed(image, index) }
}

#[cfg(test)]
#[path = "claims_test.rs"]
mod tests;
