//! Which cluster a new client takes, if its addresses lead to several.
//!
//! A retired machine that boots again may form an empty cluster with the same keys. A client that has had no success
//! yet therefore looks at its other addresses when a cluster does not know its receiver. A node that does not know
//! its key refuses the handshake, so the session skips that one by itself. A command may name no receiver, so it
//! looks before it begins.

// A sender asks before its first image, unless it has only one IP address or knows its cluster's id. An address that is
// off costs a command 250 ms more than twice the first handshake.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures_lite::future::block_on;
use proto::client::CoreSelector;
use proto::ids::ClusterId;

use crate::administering::driver::RequestDriver;
use crate::administering::session::{Rpc, RpcReply};
use crate::connecting::affinity::ClusterAffinity;
use crate::connecting::connection::Dialer;
use crate::connecting::foreign_clusters;
use crate::connecting::happy_eyeballs::{DialRace, DialReport};
use crate::connecting::options::Options;
use crate::connecting::runtime::Runtime;
use crate::limits::{
    ADDRESSES_AT_ONCE_MAX, CONNECT_MAX, NEXT_ADDRESS_AFTER, OTHER_ADDRESSES_WAIT, OTHER_CLUSTER_DEADLINE,
};

type ClusterAddresses = BTreeMap<ClusterId, Vec<String>>;

/// How long discovery waits for addresses to answer.
#[derive(Clone, Copy, PartialEq)]
enum DiscoveryWait {
    ForAll,
    /// Nothing is wrong so far, so a machine that is off must cost little.
    Briefly,
}

/// How likely a cluster is the one that the user means.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ClusterFit {
    // It has no receiver at all. Commands that administer, such as `list`, `keys revoke` or `erase`, skip such a
    // cluster for another one, and warn.
    Empty,
    /// It has receivers, or could not be asked.
    MaybeInUse,
    KnowsReceiver,
}

/// If the addresses lead to several clusters, warns and pins the options to the best fit, if there is one.
pub fn choose_cluster(options: Options, receiver: Option<&str>) -> Options {
    if !options.is_cluster_ambiguous() {
        return options;
    }
    let clusters = block_on(clusters_at(Runtime::Threads, &options, DiscoveryWait::Briefly));
    if clusters.len() < 2 {
        return options;
    }
    let rated =
        |(&cluster, nodes): (_, &Vec<String>)| (block_on(fit_of(only_at(&options, cluster, nodes), receiver)), cluster);
    let mut fits = Vec::from_iter(clusters.iter().map(rated));
    fits.sort_by_key(|&(fit, _)| Reverse(fit));
    let (best, cluster) = fits[0];
    if fits[1].0 == best {
        warn_of_several(&clusters);
        return options;
    }
    let wanted = match receiver {
        Some(name) if best == ClusterFit::KnowsReceiver => name,
        _ => "any receiver",
    };
    for (_, other) in &fits[1..] {
        foreign_clusters::warn(
            &clusters[other].join(", "),
            &format!("it does not know {wanted}, but cluster {cluster} does"),
        );
    }
    Options { cluster, ..options }
}

impl Options {
    /// The clusters that answer, each with its addresses. If `expected` is among them, warns of the others.
    #[doc(hidden)]
    pub fn clusters_found(&self, expected: Option<ClusterId>) -> BTreeMap<ClusterId, Vec<String>> {
        let look = |wait| block_on(discover_clusters(Runtime::Threads, self, wait, 1));
        let mut clusters = look(DiscoveryWait::Briefly);
        let Some(expected) = expected else { return clusters };
        if !clusters.is_empty() && !clusters.contains_key(&expected) {
            clusters = look(DiscoveryWait::ForAll);
        }
        if clusters.contains_key(&expected) {
            for (_, nodes) in clusters.iter().filter(|(cluster, _)| **cluster != expected) {
                foreign_clusters::warn(&nodes.join(", "), &format!("earlier commands have used cluster {expected}"));
            }
        }
        clusters
    }
}

async fn fit_of(options: Options, receiver: Option<&str>) -> ClusterFit {
    let deadline = options.deadline;
    let Ok(mut requests) = RequestDriver::<()>::new(Runtime::Threads, options) else { return ClusterFit::MaybeInUse };
    let listed = requests.ask(Rpc::Inboxes(String::new(), String::new())).await;
    if matches!(listed.into_answer("listing inboxes", deadline), Ok(RpcReply::Inboxes(page)) if page.inboxes.is_empty())
    {
        return ClusterFit::Empty;
    }
    match receiver {
        Some(name) if requests.knows_all(&[name.to_owned()], deadline).await.unwrap_or(false) => {
            ClusterFit::KnowsReceiver
        }
        _ => ClusterFit::MaybeInUse,
    }
}

/// Another cluster than `first` that knows the key and all these receivers. If there is one, it warns of `first`.
pub(crate) async fn other_cluster(
    runtime: Runtime,
    options: &Options,
    first: ClusterId,
    receivers: &[String],
) -> Option<ClusterId> {
    let mut clusters = clusters_at(runtime, options, DiscoveryWait::ForAll).await;
    let found = clusters.clone();
    let skipped = clusters.remove(&first).unwrap_or_else(|| vec![format!("a node of cluster {first}")]);
    for (cluster, nodes) in clusters {
        let there = only_at(options, cluster, &nodes);
        let deadline = there.deadline;
        if RequestDriver::<()>::new(runtime, there).ok()?.knows_all(receivers, deadline).await.unwrap_or(false) {
            let why = format!("it does not know {}, but cluster {cluster} does", receivers.join(" or "));
            foreign_clusters::warn(&skipped.join(", "), &why);
            ClusterAffinity::find(options).inspect(|affinity| affinity.on_known_receiver(cluster));
            return Some(cluster);
        }
    }
    if found.len() > 1 {
        warn_of_several(&found);
    }
    None
}

fn only_at(options: &Options, cluster: ClusterId, nodes: &[String]) -> Options {
    let deadline = options.deadline.unwrap_or(Duration::MAX).min(OTHER_CLUSTER_DEADLINE);
    Options { nodes: nodes.to_vec(), cluster, deadline: Some(deadline), ..options.clone() }
}

fn warn_of_several(clusters: &ClusterAddresses) {
    let each = clusters.iter().map(|(cluster, nodes)| format!("{}: {cluster}", nodes.join(" ")));
    foreign_clusters::warn_of_several(&each.collect::<Vec<_>>().join(", "));
}

/// The clusters that admit the key, each with its addresses. Nothing is asked if there is only one address.
async fn clusters_at(runtime: Runtime, options: &Options, wait: DiscoveryWait) -> ClusterAddresses {
    discover_clusters(runtime, options, wait, 2).await
}

async fn discover_clusters(
    runtime: Runtime,
    options: &Options,
    wait: DiscoveryWait,
    addresses_min: usize,
) -> ClusterAddresses {
    let mut addresses: BTreeSet<SocketAddr> = BTreeSet::new();
    for node in &options.nodes {
        addresses.extend(runtime.resolve(node).await.unwrap_or_default());
    }
    let timeout = options.deadline.unwrap_or(Duration::MAX).min(CONNECT_MAX);
    let dial = Dialer::new(runtime, options.key.clone(), CoreSelector::Any, ClusterId::UNKNOWN, timeout);
    let mut clusters = ClusterAddresses::new();
    let Ok(credentials) = dial.credentials().await else { return clusters };
    if addresses.len() < addresses_min {
        return clusters;
    }
    let mut attempts = DialRace::new(runtime);
    for some in Vec::from_iter(addresses).chunks(ADDRESSES_AT_ONCE_MAX) {
        for &address in some {
            let dial = dial.clone();
            let credentials = credentials.clone();
            attempts.begin(address, |_| async move {
                Ok(dial.open_at(address, credentials.as_deref(), |_| {}).await?.1.cluster)
            });
        }
        let began = Instant::now();
        let mut until = match wait {
            // Connecting, TLS and the handshake may each take the whole time.
            DiscoveryWait::ForAll => began + 3 * timeout,
            DiscoveryWait::Briefly => began + timeout.min(OTHER_ADDRESSES_WAIT),
        };
        for _ in some {
            if let Some(DialReport::Ended(address, Ok(cluster))) = attempts.next(until).await {
                clusters.entry(cluster).or_default().push(address.to_string());
                if wait == DiscoveryWait::Briefly {
                    until = until.min(Instant::now() + began.elapsed() + NEXT_ADDRESS_AFTER);
                }
            }
        }
    }
    clusters
}
