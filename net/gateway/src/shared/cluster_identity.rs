//! The ids by which responses name a cluster and its inboxes.

use heliograph::AsyncClient;
use proto::ids::{ClusterId, InboxId};

/// Tells a cluster from all others, and from itself before a restore that it has noticed.
#[derive(Clone, Copy, Debug)]
pub struct ClusterIdentity {
    id: ClusterId,
    restored: u64,
}

impl ClusterIdentity {
    /// The identity of the cluster that has answered this client.
    pub fn from_client(client: &AsyncClient) -> ClusterIdentity {
        ClusterIdentity { id: client.cluster(), restored: client.restored() }
    }
}

/// The id of an inbox among all clusters.
pub fn inbox_id(ClusterIdentity { id, restored }: ClusterIdentity, inbox: InboxId) -> String {
    heliograph::inbox_address_id(id, restored, inbox)
}
