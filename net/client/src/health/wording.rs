//! Formats counts and lists of nodes for health messages.

use proto::ids::NodeId;

/// Nodes that a sentence names.
const NAMES_MAX: usize = 8;

/// "1 image", "2,000 images".
pub(super) fn counted(count: u64, noun: &str) -> String {
    let mut digits = count.to_string();
    for place in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(place, ',');
    }
    format!("{digits} {noun}{}", if count == 1 { "" } else { "s" })
}

/// "n1 n2".
pub(super) fn node_list(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().take(NAMES_MAX).map(NodeId::to_string).collect();
    match nodes.len() - names.len() {
        0 => names.join(" "),
        more => format!("{} and {more} more", names.join(" ")),
    }
}
