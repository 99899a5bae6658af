//! Gives the data directory of a member more cores. There is no way back, because records name the cores that store an
//! image.
//!
//! ```text
//! folders on every drive --> marker --> identity --> the cores start, and the leader records their number
//! ```
//! Writing the marker is the commit point. After a power failure before it nothing has changed, and after it any start
//! does the rest.

use disk::{DataDir, DataDirView, DirError, small_files};

use logic::group::membership::identity::{IdentityState, NodeIdentity};

use crate::config::NodeConfig;
use crate::error::NodeError;

/// Opens the data directory and its drives for `cores`, and makes or grows them if need be.
pub(crate) fn open(config: &NodeConfig, cores: u16) -> Result<DataDir, NodeError> {
    let present = match DataDirView::open(&config.data) {
        Ok(view) if can_grow(&view, cores) => view.cores(),
        _ => cores,
    };
    let mut dir = DataDir::open(&config.data, config.node_id(), present, true).map_err(NodeError::from_dir)?;
    dir.attach(config.drive_options()).map_err(NodeError::from_drive)?;
    if present < cores {
        dir.grow(cores).map_err(NodeError::from_dir)?;
        tracing::warn!("the data directory has grown from {present} cores to {cores}, and cannot go back");
    }
    update_identity(&dir).map_err(NodeError::from_dir)?;
    Ok(dir)
}

/// Whether a start with `cores` adds some to this directory.
pub(crate) fn can_grow(view: &DataDirView, cores: u16) -> bool {
    view.cores() < cores && member_in(view).is_some_and(|identity| identity.cores <= cores)
}

fn update_identity(dir: &DataDir) -> Result<(), DirError> {
    let cores = dir.view().cores();
    match member_in(dir.view()) {
        Some(identity) if identity.cores < cores => dir.replace_identity(&NodeIdentity { cores, ..identity }.encode()),
        _ => Ok(()),
    }
}

/// The directory's identity, if it is a member's. `None` also if it is damaged or another node's, which the start
/// reports later.
fn member_in(view: &DataDirView) -> Option<NodeIdentity> {
    let identity = NodeIdentity::decode(&small_files::read_identity(view).ok()??).ok()?;
    if identity.node == view.node() && matches!(identity.state, IdentityState::Member(_)) {
        Some(identity)
    } else {
        None
    }
}
