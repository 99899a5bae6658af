//! Keeps all connections of a standalone gateway with one cluster. Otherwise each new connection would choose for
//! itself.
//!
//! `Options` cannot carry this, so connections find it by their addresses, as they find an `InProcessNode`.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use proto::ids::ClusterId;

use crate::connecting::actions::SessionFailure;
use crate::connecting::options::Options;

static ALL: Mutex<Vec<Weak<ClusterAffinity>>> = Mutex::new(Vec::new());

/// Pins connections to the first cluster that knew a receiver, until another cluster has taken over all its addresses.
/// Only for Heliograph's own crates.
#[doc(hidden)]
#[derive(Debug)]
pub struct ClusterAffinity {
    nodes: BTreeSet<String>,
    cluster: Mutex<ClusterId>,
}

impl ClusterAffinity {
    /// Tracks all connections to these addresses until the result is dropped. `None` if the cluster is unambiguous.
    pub fn begin(options: &Options) -> Option<Arc<ClusterAffinity>> {
        if !options.is_cluster_ambiguous() {
            return None;
        }
        ClusterAffinity::find(options).or_else(|| {
            let nodes = options.nodes.iter().cloned().collect();
            let affinity = Arc::new(ClusterAffinity { nodes, cluster: Mutex::new(ClusterId::UNKNOWN) });
            let mut all = lock(&ALL);
            all.retain(|other| other.strong_count() > 0);
            all.push(Arc::downgrade(&affinity));
            Some(affinity)
        })
    }

    /// For `Options::cluster`.
    pub fn cluster(&self) -> ClusterId {
        *lock(&self.cluster)
    }

    pub(crate) fn find(options: &Options) -> Option<Arc<ClusterAffinity>> {
        let is_same = |affinity: &Arc<ClusterAffinity>| affinity.nodes.iter().eq(BTreeSet::from_iter(&options.nodes));
        lock(&ALL).iter().filter_map(Weak::upgrade).find(is_same)
    }

    pub(crate) fn on_known_receiver(&self, cluster: ClusterId) {
        let mut own = lock(&self.cluster);
        if *own == ClusterId::UNKNOWN {
            *own = cluster;
        }
    }

    /// A session with that cluster has ended.
    pub(crate) fn on_failure(&self, cluster: ClusterId, failure: &SessionFailure) {
        let mut own = lock(&self.cluster);
        if *own == cluster && matches!(failure, SessionFailure::WrongCluster { .. }) {
            *own = ClusterId::UNKNOWN;
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
