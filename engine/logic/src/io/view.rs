//! The read-only view of the cluster that core 0 publishes to all cores of its node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use proto::capacity::NodeCapacity;
use proto::grants::{Grant, KeyId};
use proto::home_info::{HomeInfo, NodeContact};
use proto::ids::{ClusterId, CoreAddress, CoreId, Incarnation, NodeId};
use proto::key_restrictions::KeyRestrictions;
use proto::links::Link;
use proto::reasons::Reason;
use proto::ring::{Member, Ring, first_serving_core};
use proto::routes::Route;
use proto::versions::Version;

use crate::io::cluster_time::ClusterTime;

/// The routes, by name.
pub type RouteMap = BTreeMap<String, Arc<Route>>;
/// What each key allows.
pub type GrantMap = BTreeMap<KeyId, Arc<Grant>>;
/// The restrictions of the keys that have any. They change only together with the grants.
pub type RestrictionMap = BTreeMap<KeyId, KeyRestrictions>;

/// What every core knows about the cluster. Core 0 replaces it as a whole when anything in it changes.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct View {
    /// The cluster; unknown before bootstrap.
    pub cluster: ClusterId,
    /// Incarnation of this node.
    pub incarnation: Incarnation,
    /// Members and who is up.
    pub ring: Ring,
    /// Number of copies of each image.
    pub copies: u8,
    /// Largest image.
    pub image_bytes_max: u64,
    /// The version whose records the cluster uses.
    pub enabled: Version,
    /// See `ClientReply::Welcome`.
    pub restored: u64,
    /// Whether `restored` may be about to change.
    pub is_unsettled: bool,
    /// Whether the node holds clients off until `restored` is settled.
    pub is_starting: bool,
    /// The current leader; node 0 if none is known.
    pub leader: NodeId,
    /// Whether this node heard from a leader within `DOWN_AFTER`. If not, it serves no receivers and takes no uploads
    /// as home.
    pub has_leader: bool,
    /// The members that do not answer this node, whether or not they are up.
    pub unreachable: Arc<BTreeSet<NodeId>>,
    /// Whether its leader does not answer, or it has had none, or no space in its log, for `ISOLATED_AFTER`. Then its
    /// clients are better off at any other node.
    pub is_isolated: bool,
    /// About how many more bytes the log and the snapshots of this node may need.
    pub log_growth_bytes: u64,
    /// The clusters to which this one sends images.
    pub links: Arc<Vec<Link>>,
    /// The routes, by which images are placed.
    pub routes: Arc<RouteMap>,
    /// The wall clock by which keys expire.
    pub time: ClusterTime,
    /// What keys allow.
    pub grants: Arc<GrantMap>,
    /// Which keys are restricted or derived.
    pub restrictions: Arc<RestrictionMap>,
    /// What the members have space for.
    pub capacities: Arc<Capacities>,
    /// The names of the pools, each with whether it is ordered by a key.
    pub pools: Arc<BTreeMap<Arc<str>, bool>>,
    /// The names of the receivers that take only sealed images.
    pub sealed: Arc<BTreeSet<Arc<str>>>,
    /// Keys that the log revoked when this node started, in entries that it has not applied since. They may be
    /// committed.
    pub revoking: Arc<BTreeSet<KeyId>>,
    /// Why this node does not belong to the cluster and cannot join it, with the remedy; `None` if it can.
    pub excluded_because: Option<Arc<str>>,
}

impl View {
    /// The keys that are revoked or may be, ascending.
    pub fn revoked(&self) -> Vec<KeyId> {
        revoked(&self.grants, &self.revoking)
    }

    /// The home information for a name, without the addresses of nodes that are up but do not answer this one: a client
    /// on this machine would wait for them, too. Any other node gives those addresses.
    pub fn home_info(&self, name: &str) -> HomeInfo {
        let mut home_info = self.ring.home_info(name);
        let is_hidden = |has_leader: &&mut NodeContact| {
            self.has_leader && has_leader.up && self.unreachable.contains(&has_leader.node)
        };
        for has_leader in home_info.contacts.iter_mut().filter(is_hidden) {
            has_leader.address.clear();
        }
        home_info
    }

    /// Whether images for this name are stored at its home. Those for a pool or a route are not.
    pub(crate) fn attracts_senders(&self, name: &str) -> bool {
        !self.pools.contains_key(name) && !self.routes.contains_key(name)
    }

    /// The home information for a sender that is connected to `node`. If moving gains nothing, it names `node` as the
    /// home, without an address, so the sender stays on its core. A slow node lets its senders go.
    pub(crate) fn home_info_for_sender(&self, name: &str, node: NodeId) -> HomeInfo {
        let mut home_info = self.home_info(name);
        if !self.attracts_senders(name)
            && let Some(&Member { cores, up, voter, slow, .. }) = self.ring.member(node)
            && (!slow || self.ring.home(name).is_none_or(|home| home.slow))
        {
            home_info.contacts.retain(|has_leader| has_leader.node != node);
            home_info.contacts.insert(0, NodeContact { node, cores, up, voter, address: String::new() });
        }
        home_info
    }

    /// Whether enough nodes are up for all copies of an image, but this node does not reach enough of them.
    pub fn reaches_too_few(&self) -> bool {
        let up = || self.ring.members().iter().filter(|member| member.up);
        let last = usize::from(self.copies).saturating_sub(1);
        !self.unreachable.is_empty()
            && up().nth(last).is_some()
            && up().filter(|member| !self.unreachable.contains(&member.node)).nth(last).is_none()
    }

    /// Why this node serves no clients; `None` if it does.
    pub fn why_not_ready(&self) -> Option<&str> {
        static NOT_FORMED: LazyLock<String> = LazyLock::new(|| format!("{}; try again", Reason::NotFormed));
        match &self.excluded_because {
            Some(why) => Some(why),
            None if self.is_starting => Some("this node is starting; try again"),
            None if self.enabled >= Version::BASE => None,
            None if !self.ring.members().is_empty() => Some(
                "the cluster is being formed or upgraded; try again. If it has not finished an upgrade to 0.7.0, it \
                 serves once a node with this program leads: upgrade the other nodes",
            ),
            // A member that has lost its state.
            None if self.incarnation > Incarnation(0) => {
                Some("this node is still copying its state from the other nodes; try again")
            }
            None => Some(&NOT_FORMED),
        }
    }
}

/// See `View::revoked`.
pub(crate) fn revoked(grants: &GrantMap, revoking: &BTreeSet<KeyId>) -> Vec<KeyId> {
    let revoked = grants.values().filter(|grant| grant.is_revoked()).map(|grant| grant.key);
    let mut keys: Vec<KeyId> = revoked.chain(revoking.iter().copied()).collect();
    keys.sort();
    keys
}

/// What the members have said about their free space.
pub type Capacities = BTreeMap<NodeId, NodeCapacity>;

/// How full a node's drives are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FillLevel {
    Low,
    Filling,
    Full,
}

pub(crate) fn fill_level(capacities: &Capacities, node: NodeId) -> FillLevel {
    match capacities.get(&node) {
        Some(capacity) if capacity.is_full => FillLevel::Full,
        Some(capacity) if capacity.is_filling => FillLevel::Filling,
        _ => FillLevel::Low,
    }
}

/// How many cores of a member serve clients and store images.
pub(crate) fn data_cores(member: &Member) -> u16 {
    member.cores - first_serving_core(member.cores).0
}

/// The data core of `member` that has the same number as `core`, modulo their count.
pub(crate) fn counterpart(member: &Member, core: CoreId) -> CoreAddress {
    let first = first_serving_core(member.cores).0;
    let count = data_cores(member);
    CoreAddress { node: member.node, core: CoreId(first + (core.0 + count - first) % count) }
}

/// As `Ring::next_holder`, but a node with more space comes first, unless that costs a zone or speed.
pub(crate) fn next_holder_with_space<'a>(
    ring: &'a Ring,
    capacities: &Capacities,
    name: &str,
    holders: &[NodeId],
    is_free: impl Fn(&Member) -> bool,
) -> Option<&'a Member> {
    let first = ring.next_holder(name, holders, &is_free)?;
    let mut better =
        [FillLevel::Low, FillLevel::Filling].into_iter().filter(|fill| *fill < fill_level(capacities, first.node));
    let found = better.find_map(|fill| {
        let is_good = |member: &Member| {
            fill_level(capacities, member.node) == fill && member.weight > 0 && !member.slow && is_free(member)
        };
        // The ring takes long to find that there is none.
        ring.members().iter().find(|member| is_good(member) && !holders.contains(&member.node))?;
        ring.next_holder(name, holders, is_good)
            .filter(|member| ring.is_in_other_zone(member, holders) || !ring.is_in_other_zone(first, holders))
    });
    found.or(Some(first))
}
