//! Parts of the command line that belong to no single command.

pub mod help;
pub mod reference;

/// A node's id, with or without the `n` that all output puts before it.
pub fn node_id(text: &str) -> Result<u64, &'static str> {
    let id = text.strip_prefix('n').unwrap_or(text).parse().ok();
    id.filter(|id| *id > 0).ok_or("a node's id is a number from 1 on, as in 2 or n2")
}
