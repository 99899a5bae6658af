//! Where an image is stored, in words.

use proto::ids::{Holder, NodeId};

/// Formats the nodes among `holders`, each once, as "n1 n3".
pub fn node_names(holders: &[Holder]) -> String {
    let mut nodes: Vec<NodeId> = holders.iter().map(|holder| holder.address.node).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" ")
}
