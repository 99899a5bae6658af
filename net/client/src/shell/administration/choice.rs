//! Which cluster a new client takes, if its addresses lead to several.
//!
//! A retired machine that boots again may form an empty cluster with the same keys. A client that has had no success
//! yet therefore looks at its other addresses when a cluster does not know its receiver. A node that does not know
//! its key refuses the handshake, so the session skips that one by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use proto::client::Target;
use proto::ids::ClusterId;

use crate::limits::{ADDRESSES_AT_ONCE_MAX, CONNECT_US_MAX, OTHER_CLUSTER_DEADLINE};
use crate::shell::transport::addresses::{Attempts, Report};
use crate::shell::transport::affinity::Affinity;
use crate::shell::transport::connection::Dial;
use crate::shell::transport::options::Options;
use crate::shell::transport::requests::Requests;
use crate::shell::transport::runtime::Runtime;
use crate::shell::transport::strangers;

/// Another cluster than `first` that knows the key and all these receivers. If there is one, it warns of `first`.
pub(in crate::shell) async fn other_cluster(
    runtime: Runtime,
    options: &Options,
    first: ClusterId,
    receivers: &[String],
) -> Option<ClusterId> {
    let mut clusters = clusters_at(runtime, options).await;
    let found = clusters.clone();
    let skipped = clusters.remove(&first).unwrap_or_else(|| vec![format!("a node of cluster {first}")]);
    for (cluster, nodes) in clusters {
        let deadline = options.deadline.unwrap_or(Duration::MAX).min(OTHER_CLUSTER_DEADLINE);
        let there = Options { nodes, cluster, deadline: Some(deadline), ..options.clone() };
        if Requests::<()>::new(runtime, there).ok()?.knows_all(receivers, Some(deadline)).await.unwrap_or(false) {
            let why = format!("it does not know {}, but cluster {cluster} does", receivers.join(" or "));
            strangers::warn(&skipped.join(", "), &why);
            Affinity::of(options).inspect(|affinity| affinity.on_known_receiver(cluster));
            return Some(cluster);
        }
    }
    if found.len() > 1 {
        let each = found.iter().map(|(cluster, nodes)| format!("{}: {cluster}", nodes.join(" ")));
        strangers::warn_of_several(&each.collect::<Vec<_>>().join(", "));
    }
    None
}

/// The clusters that admit the key, each with its addresses. Nothing is asked if there is only one address.
async fn clusters_at(runtime: Runtime, options: &Options) -> BTreeMap<ClusterId, Vec<String>> {
    let mut addresses: BTreeSet<SocketAddr> = BTreeSet::new();
    for node in &options.nodes {
        addresses.extend(runtime.resolve(node).await.unwrap_or_default());
    }
    let timeout = options.deadline.unwrap_or(Duration::MAX).min(Duration::from_micros(CONNECT_US_MAX));
    let dial = Dial::new(runtime, options.key.clone(), Target::Any, ClusterId::UNKNOWN, timeout);
    let mut clusters: BTreeMap<ClusterId, Vec<String>> = BTreeMap::new();
    let Ok(credentials) = dial.credentials().await else { return clusters };
    if addresses.len() < 2 {
        return clusters;
    }
    let mut attempts = Attempts::new(runtime);
    for some in Vec::from_iter(addresses).chunks(ADDRESSES_AT_ONCE_MAX) {
        for &address in some {
            let dial = dial.clone();
            let credentials = credentials.clone();
            attempts.begin(address, |_| async move {
                Ok(dial.open_at(address, credentials.as_deref(), |_| {}).await?.1.cluster)
            });
        }
        // Connecting, encrypting and greeting may each take the whole time.
        let until = Instant::now() + 3 * timeout;
        for _ in some {
            if let Some(Report::Ended(address, Ok(cluster))) = attempts.next(until).await {
                clusters.entry(cluster).or_default().push(address.to_string());
            }
        }
    }
    clusters
}
