//! A start with `--auto-join`, where no operator is at hand to say whether a new data directory forms a cluster, joins
//! one or replaces a lost one. The other members know.
//!
//! If none answers, the node tries to form the cluster. That is safe: an existing cluster would not admit the node.

// An existing, empty data directory may be an unmounted volume, so even this start refuses it without `--new`.

use std::thread;
use std::time::{Duration, Instant};

use heliograph::KeySource;
use proto::ids::ClusterId;

use crate::config::NodeConfig;
use crate::core::shutdown::NodeShutdown;
use crate::error::NodeError;
use crate::setup::first_start;

const TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(200);
/// The members of a new cluster notice within this time of each other that it has formed.
const FORMING: Duration = Duration::from_secs(5);

/// Sets `rejoin` or `join` of a new node, if another member says that the cluster exists.
pub(crate) fn choose(config: &mut NodeConfig) {
    match find_cluster(config) {
        Some((_, true)) => {
            tracing::warn!("the cluster knows this node, but its data directory is new: rejoining");
            config.rejoin = true;
        }
        Some((address, false)) => {
            tracing::info!(address, "the cluster exists, and does not know this node: joining");
            config.join = address;
        }
        None => {}
    }
}

/// Ends a node that tries to form a cluster which exists. Its next start chooses again.
pub(crate) fn end_if_cluster_exists(config: NodeConfig, shutdown: NodeShutdown) {
    thread::spawn(move || {
        let mut found_at = None;
        while !shutdown.is_due() && !first_start::is_member(&config.data) {
            match found_at {
                None => found_at = find_cluster(&config).map(|_| Instant::now()),
                Some(at) if at.elapsed() < FORMING => {}
                Some(_) => {
                    let text =
                        "--auto-join: the cluster exists, but did not answer when this node started: start it again";
                    return shutdown.fail(NodeError::data(text.to_owned()));
                }
            }
            thread::sleep(PAUSE);
        }
    });
}

/// The address of a member that belongs to a cluster, and whether that cluster has a node with this id.
fn find_cluster(config: &NodeConfig) -> Option<(String, bool)> {
    let key = config.key_file().map(|path| KeySource::File(path.to_owned()));
    config.members.iter().filter(|member| member.node != config.node).find_map(|other| {
        let ring = heliograph::status_of(&other.client, key.as_ref(), ClusterId::UNKNOWN, TIMEOUT).ok()?.ring;
        if ring.members().is_empty() {
            None
        } else {
            Some((other.client.clone(), ring.member(config.node_id()).is_some()))
        }
    })
}
