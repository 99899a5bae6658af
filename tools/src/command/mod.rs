//! One file per subcommand of `helio`. Those behind the feature `engine` need more than the client library.

#[cfg(feature = "engine")]
pub mod archive;
pub mod audit;
pub mod cluster;
pub mod completions;
#[cfg(feature = "engine")]
pub mod console;
pub mod definitions;
#[cfg(feature = "engine")]
pub mod demo;
#[cfg(feature = "engine")]
pub mod doctor;
pub mod drop;
pub mod erase;
mod filters;
pub mod find;
#[cfg(feature = "engine")]
pub mod gateway;
pub mod inbox;
#[cfg(feature = "engine")]
pub mod keys;
pub mod link;
pub mod list;
#[cfg(feature = "engine")]
pub mod log;
pub mod manual;
#[cfg(feature = "engine")]
pub mod metrics;
#[cfg(feature = "engine")]
pub mod migrate;
#[cfg(feature = "engine")]
pub mod node;
pub mod peek;
mod reference;
pub mod register;
pub mod replay;
mod retention;
pub mod retry;
pub mod route;
pub mod rules;
#[cfg(feature = "engine")]
pub mod salvage;
pub mod send;
#[cfg(feature = "engine")]
pub mod service;
#[cfg(feature = "engine")]
pub mod snapshot;
pub mod status;
#[cfg(feature = "engine")]
pub mod thumbnail;
mod tightening;
#[cfg(feature = "engine")]
pub mod trace;
pub mod whereabouts;
pub mod work;

use proto::ids::{Holder, NodeId};

/// The nodes among `holders`, each once, as "n1 n3".
pub fn node_names(holders: &[Holder]) -> String {
    let mut nodes: Vec<NodeId> = holders.iter().map(|holder| holder.address.node).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" ")
}
