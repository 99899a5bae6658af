//! The version gate: the oldest version that can apply each record and request, and which requests need an author.
//!
//! Whatever older nodes cannot read, or would read differently, names its version here. That includes a new field,
//! which they would drop without a word. See `docs/design/consensus.md#the-version-gate`.

use crate::cluster_change::ClusterChange;
use crate::peer::LeaderRequest;
use crate::pools::InboxAction;
use crate::record::RecordBody;
use crate::versions::Version;

impl RecordBody {
    /// The oldest version that applies this record correctly. No leader proposes it before that version is enabled.
    pub fn min_version(&self) -> Version {
        match self {
            RecordBody::Genesis { .. } | RecordBody::Enable { .. } => Version::FIRST,
            _ => Version::BASE,
        }
    }
}

impl LeaderRequest {
    /// Whether its records may have to name their author. Those of routine sending, receiving and leasing need not.
    pub fn needs_author(&self) -> bool {
        match self {
            LeaderRequest::ChangeInbox(change, _) => match &change.body {
                InboxAction::Lease { place, .. } => place.0 > 0,
                InboxAction::Done { places } => places.len() == 1,
                other => !other.is_work(),
            },
            // Otherwise it is an acknowledgement, or a lookup.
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
            | LeaderRequest::MarkUp { .. }
            | LeaderRequest::Lost(_)
            | LeaderRequest::Copied(..)
            | LeaderRequest::ReplaceHolder(_)
            | LeaderRequest::Activity { .. }
            | LeaderRequest::StandBy { .. }
            | LeaderRequest::SignIn(_) => false,
        }
    }

    /// The version that the cluster must have enabled. Until then the request is refused at the node where it arises.
    pub fn min_version(&self) -> Version {
        match self {
            LeaderRequest::ChangeCluster(ClusterChange::Require(version)) => *version,
            _ => Version::BASE,
        }
    }
}
