//! Which version each record and request needs, and which requests need an author.
//!
//! Whatever older nodes cannot read, or would read differently, names its version here. That includes a new field, which they
//! would drop without a word. See `docs/design/membership.md#the-version-gate`.

use crate::description::Details;
use crate::error::Refusal;
use crate::history::{HistoryAction, HistoryChange};
use crate::ids::ImageId;
use crate::members::ClusterChange;
use crate::peer::LeaderRequest;
use crate::pools::InboxAction;
use crate::record::RecordBody;
use crate::versions::Version;

impl RecordBody {
    /// The oldest version that applies this record correctly. No leader proposes it before that version is enabled.
    pub fn needs(&self) -> Version {
        match self {
            RecordBody::Forward(forward) if forward.is_guest => Version::ROUTED_REPLAYS,
            RecordBody::Ready(ready) if ready.routed.as_ref().is_some_and(|routed| !routed.case_misses.is_empty()) => {
                Version::BOOLEANS
            }
            RecordBody::Ready(ready) if ready.description.details().has_many_labels() => Version::MORE_LABELS,
            RecordBody::ChangeHistory(change) => change.needs(),
            RecordBody::Forward(_) => Version::HISTORY,
            RecordBody::ChangeRoute(_) => Version::ROUTES,
            RecordBody::Ready(ready) if ready.routed.is_some() || ready.passes() || ready.output.is_some() => {
                Version::ROUTES
            }
            RecordBody::Replacing(..) | RecordBody::Replaced(..) => Version::YIELDING,
            RecordBody::Timeline { .. } | RecordBody::Found(_) => Version::TIMELINES,
            RecordBody::Capacity(_) => Version::PAGES,
            RecordBody::Enable { version, is_new: _ } => *version,
            RecordBody::ChangeInbox(_, None) => Version::POOLS,
            RecordBody::ChangeInbox(_, Some(worker)) if worker.near.0 != 0 => Version::BATCHES,
            RecordBody::ChangeInbox(_, Some(_)) => Version::WORKERS,
            RecordBody::RepairRate { .. } => Version::REPAIR_RATE,
            RecordBody::Postpone(_) => Version::EVIDENCE,
            RecordBody::Ready(ready) if ready.description.details().origin().is_some() => Version::HISTORY,
            RecordBody::Ready(ready) if ready.input.is_some() => Version::POOLS,
            RecordBody::Ready(ready) => ready.description.details().needs().max(needs_of_order(ready.after)),
            RecordBody::Refused { refusal, .. } => refusal.needs(),
            RecordBody::Restrict(_) | RecordBody::SignIn(_) => Version::TERMS,
            RecordBody::Slow { .. } => Version::SLOW,
            RecordBody::Genesis { .. }
            | RecordBody::Register { .. }
            | RecordBody::OpenSession { .. }
            | RecordBody::Acked { .. }
            | RecordBody::RingChange { .. }
            | RecordBody::ExpireSessions { .. }
            | RecordBody::Probe { .. }
            | RecordBody::Lost(_)
            | RecordBody::Dropped { .. }
            | RecordBody::EndSession { .. }
            | RecordBody::ChangeLink(_)
            | RecordBody::Copying(_)
            | RecordBody::Copied(_)
            | RecordBody::Gone { .. }
            | RecordBody::Set(_)
            | RecordBody::Seat(_)
            | RecordBody::Voters { .. }
            | RecordBody::Leave { .. }
            | RecordBody::Released(_)
            | RecordBody::Grant(_)
            | RecordBody::Revoke { .. }
            | RecordBody::Removed { .. } => Version::FIRST,
        }
    }
}

impl LeaderRequest {
    /// Whether its records may have to name their author. Those of images that merely pass do not.
    pub fn needs_author(&self) -> bool {
        match self {
            LeaderRequest::ChangeInbox(change, _) => match &change.body {
                InboxAction::Lease { place, .. } => place.0 > 0,
                InboxAction::Done { places } => places.len() == 1,
                other => !other.is_work(),
            },
            // Otherwise it is an acknowledgement, or a question.
            LeaderRequest::Drop(drop, _) => drop.unregister || crate::links::is_outbox(&drop.name),
            LeaderRequest::ChangeCluster(change) => !matches!(change, ClusterChange::Require(_)),
            LeaderRequest::Register { .. }
            | LeaderRequest::ChangeHistory(_)
            | LeaderRequest::Forward(_)
            | LeaderRequest::ChangeRoute(_)
            | LeaderRequest::Postpone(_)
            | LeaderRequest::RepairRate { .. }
            | LeaderRequest::ChangeLink(_)
            | LeaderRequest::Restrict(_) => true,
            LeaderRequest::Intent(_)
            | LeaderRequest::Batch { .. }
            | LeaderRequest::Withdraw { .. }
            | LeaderRequest::OpenSession { .. }
            | LeaderRequest::EndSession { .. }
            | LeaderRequest::Ack { .. }
            | LeaderRequest::Probe { .. }
            | LeaderRequest::Return { .. }
            | LeaderRequest::Lost(_)
            | LeaderRequest::Copied(..)
            | LeaderRequest::Yielding(_)
            | LeaderRequest::Activity { .. }
            | LeaderRequest::SignIn(_) => false,
        }
    }

    /// The version that the cluster must have enabled. Until then the request is refused at the node where it arises.
    pub fn needs(&self) -> Version {
        match self {
            LeaderRequest::ChangeCluster(change) => change.needs(),
            // The leader leaves the worker out until it may record it.
            LeaderRequest::ChangeInbox(..) => Version::POOLS,
            LeaderRequest::ChangeHistory(change) => change.needs(),
            LeaderRequest::Forward(_) => Version::HISTORY,
            LeaderRequest::ChangeRoute(_) => Version::ROUTES,
            LeaderRequest::Intent(intent) if intent.description.details().has_many_labels() => Version::MORE_LABELS,
            LeaderRequest::Intent(intent) if intent.passes || intent.output > 0 => Version::ROUTES,
            LeaderRequest::Batch { .. } => Version::BATCHES,
            LeaderRequest::Yielding(_) => Version::YIELDING,
            LeaderRequest::RepairRate { .. } => Version::REPAIR_RATE,
            LeaderRequest::Activity { .. } => Version::ACTIVITY,
            LeaderRequest::Postpone(_) => Version::EVIDENCE,
            LeaderRequest::Intent(intent) if intent.input.is_some() => Version::POOLS,
            LeaderRequest::Intent(intent) => intent.description.details().needs().max(needs_of_order(intent.after)),
            LeaderRequest::Restrict(_) | LeaderRequest::SignIn(_) => Version::TERMS,
            LeaderRequest::Withdraw { refusal, .. } => refusal.needs(),
            LeaderRequest::Register { .. }
            | LeaderRequest::OpenSession { .. }
            | LeaderRequest::EndSession { .. }
            | LeaderRequest::Ack { .. }
            | LeaderRequest::Probe { .. }
            | LeaderRequest::Return { .. }
            | LeaderRequest::Lost(_)
            | LeaderRequest::Drop(..)
            | LeaderRequest::ChangeLink(_)
            | LeaderRequest::Copied(..) => Version::FIRST,
        }
    }
}

impl HistoryChange {
    fn needs(&self) -> Version {
        match self.body {
            HistoryAction::NoteErasure { .. } => Version::ARCHIVE_AUDIT,
            HistoryAction::Undo { .. } => Version::UNDO,
            HistoryAction::EraseAll { .. } => Version::FAMILIES,
            _ => Version::HISTORY,
        }
    }
}

impl ClusterChange {
    fn needs(&self) -> Version {
        match self {
            ClusterChange::Require(version) => *version,
            ClusterChange::Gone(_)
            | ClusterChange::Set(_)
            | ClusterChange::Seat(_)
            | ClusterChange::Leave(..)
            | ClusterChange::Grant(_)
            | ClusterChange::Revoke(_) => Version::FIRST,
        }
    }
}

impl Details {
    /// The version that a cluster must have enabled to keep them.
    pub fn needs(&self) -> Version {
        match self.is_empty() {
            true => Version::FIRST,
            false if self.has_many_labels() => Version::MORE_LABELS,
            false => Version::DETAILS,
        }
    }
}

impl Refusal {
    fn needs(self) -> Version {
        self.added().map_or(Version::FIRST, |(version, _)| version)
    }
}

fn needs_of_order(after: Option<ImageId>) -> Version {
    after.map_or(Version::FIRST, |_| Version::ORDER)
}
