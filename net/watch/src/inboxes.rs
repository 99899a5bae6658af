//! The set of inboxes that got a file, and whether it proves delivery to the present cluster and receivers.

// Proof depends only on the cluster and the names in `--to` with their inboxes. So a change of `--from`, or of a
// route's rules, sends nothing again. A file that went only to another cluster is sent, and then removed.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::ids::{ClusterId, InboxId};

/// One receiver of one cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReceiverInbox {
    pub cluster: ClusterId,
    pub receiver: String,
    /// The inbox's id, which changes when the name is registered again. `None` for a key that may only send.
    pub id: Option<InboxId>,
}

/// The inboxes that got a file. Many files share one set. It is empty if they are unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct InboxSet(pub Arc<BTreeSet<ReceiverInbox>>);

/// What the journal proves about a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryProof {
    /// This cluster never got it.
    Unsent,
    /// It was sent, but perhaps not to these receivers. It is neither sent again nor removed. The text says what is
    /// lacking.
    Lacking(&'static str),
    /// This cluster accepted it for all these receivers.
    Accepted,
}

impl InboxSet {
    /// What delivery to these inboxes proves for `wanted`. While `wanted` is still unknown, and so empty, no file
    /// counts as unsent.
    pub fn proof_for(&self, wanted: &InboxSet) -> DeliveryProof {
        if self.0.is_empty() {
            DeliveryProof::Lacking("the journal does not say which cluster got it")
        } else if self == wanted || wanted.0.iter().all(|inbox| self.has(inbox)) {
            DeliveryProof::Accepted
        } else if self.0.iter().any(|own| wanted.0.iter().any(|inbox| inbox.cluster == own.cluster)) {
            DeliveryProof::Lacking("it was sent to other receivers, or before they were registered anew")
        } else {
            DeliveryProof::Unsent
        }
    }

    pub fn union(&self, other: &InboxSet) -> InboxSet {
        InboxSet(Arc::new(&*self.0 | &*other.0))
    }

    pub fn intersection(&self, other: &InboxSet) -> InboxSet {
        InboxSet(Arc::new(&*self.0 & &*other.0))
    }

    /// The inboxes of other clusters than this one, if there are any.
    pub fn outside(&self, cluster: ClusterId) -> Option<InboxSet> {
        let others: BTreeSet<ReceiverInbox> = self.0.iter().filter(|inbox| inbox.cluster != cluster).cloned().collect();
        (!others.is_empty()).then(|| InboxSet(Arc::new(others)))
    }

    fn has(&self, wanted: &ReceiverInbox) -> bool {
        let mut named = self.0.iter().filter(|own| own.cluster == wanted.cluster && own.receiver == wanted.receiver);
        named.any(|own| own.id.zip(wanted.id).is_none_or(|(own, wanted)| own == wanted))
    }
}
