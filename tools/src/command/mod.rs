//! One file per subcommand of `helio`.

pub mod cluster;
pub mod completions;
pub mod console;
pub mod demo;
pub mod doctor;
pub mod drop;
pub mod erase;
mod filters;
pub mod find;
pub mod gateway;
pub mod inbox;
pub mod keys;
pub mod link;
pub mod list;
pub mod log;
pub mod manual;
pub mod metrics;
pub mod migrate;
pub mod node;
pub mod peek;
mod reference;
pub mod register;
pub mod replay;
mod retention;
pub mod retry;
pub mod route;
pub mod rules;
pub mod salvage;
pub mod send;
pub mod service;
pub mod snapshot;
pub mod status;
pub mod thumbnail;
mod tightening;
pub mod trace;
pub mod whereabouts;
pub mod work;

use std::path::Path;

use disk::{DataDirView, DirError};
use proto::ids::{Holder, NodeId};

use crate::exit::{Cause, Failure};

/// The data directory at `path`; `None` if it is something else, such as a folder with copies of some files.
pub fn data_dir_at(path: &Path) -> Result<Option<DataDirView>, Failure> {
    match DataDirView::open(path) {
        Err(error @ DirError::NeedsMigration { .. }) => Err(Failure::new(Cause::Data, error)),
        opened => Ok(opened.ok()),
    }
}

/// The nodes among `holders`, each once, as "n1 n3".
pub fn node_names(holders: &[Holder]) -> String {
    let mut nodes: Vec<NodeId> = holders.iter().map(|holder| holder.address.node).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" ")
}
