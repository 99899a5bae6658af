//! What the connections of one core need to know about the members of the cluster.

use std::sync::Arc;

use logic::seam::view::View;
use proto::ids::NodeId;

/// The other nodes, as this core knows them.
#[derive(Default)]
pub(crate) struct Members {
    /// Those whose links are accepted.
    pub(crate) accepted: Vec<NodeId>,
    /// The newest one that logic was told.
    pub(crate) view: Arc<View>,
    /// Whether another node has opened a link to this core since the start.
    pub(crate) has_visitor: bool,
}
