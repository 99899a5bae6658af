//! The nodes' status reports, indexed for the questions that the health verdict asks.

use std::collections::{BTreeMap, BTreeSet};

use proto::capacity::MemoryUsage;
use proto::client::NodeStatus;
use proto::condition::NodeCondition;
use proto::ids::{ClusterId, NodeId};
use proto::ring::Member;

use super::bottleneck::Bottleneck;

/// A node with less free space counts as full.
const FREE_BYTES_MIN: u64 = 1 << 20;
/// Log entries by which a node may lag. The nodes of a busy cluster do not answer at the same moment.
const BEHIND_MAX: u64 = 20_000;

/// The answers of the nodes, and what only the asker can know.
#[derive(Debug, Default)]
pub struct Observations<'a> {
    /// A record was committed just now, so a majority runs even if the asker does not reach it.
    pub commits: bool,
    /// A node gave no status because it waits for the other initial members.
    pub is_forming: bool,
    /// Nodes of different clusters answered.
    pub is_mixed: bool,
    /// The other members were not asked. Those that are up are not reported as silent, and nothing is said to be
    /// survived.
    pub is_partial: bool,
    /// Whole days until the key of each node expires.
    pub key_days: BTreeMap<NodeId, u64>,
    /// Whole days until the authority of the asker's key expires; negative once it has expired.
    pub authority_days: Option<i64>,
    answers: BTreeMap<NodeId, (&'a NodeStatus, &'a NodeCondition)>,
    newest: Option<&'a NodeStatus>,
    stored: BTreeMap<NodeId, u64>,
    /// For each node whose log has diverged, the nodes that report it.
    contradicted: BTreeMap<NodeId, Vec<NodeId>>,
}

impl<'a> Observations<'a> {
    /// Indexes the nodes' answers. The public fields begin at their defaults, except `is_mixed`.
    pub fn new(answers: impl IntoIterator<Item = (&'a NodeStatus, &'a NodeCondition)>) -> Observations<'a> {
        let mut found = Observations::default();
        let mut clusters = BTreeSet::new();
        for (status, condition) in answers {
            clusters.insert(status.cluster);
            found.answers.insert(status.node, (status, condition));
            for &other in &condition.diverged {
                found.contradicted.entry(other).or_default().push(status.node);
            }
        }
        clusters.remove(&ClusterId::UNKNOWN);
        found.is_mixed = clusters.len() > 1;
        // A contradiction is mutual. A node is not to blame if all that contradict it are contradicted by more.
        let all = found.contradicted.clone();
        let count = |node: &NodeId| all.get(node).map_or(0, Vec::len);
        found.contradicted.retain(|_, by| by.iter().any(|other| count(other) <= by.len()));
        found.newest = found.statuses().max_by_key(|status| {
            let is_trusted = !found.contradicted.contains_key(&status.node);
            (is_trusted, status.applied)
        });
        found.stored = found.newest.iter().flat_map(|newest| &newest.stored).copied().collect();
        found
    }

    /// The status with the newest replicated state.
    pub(super) fn newest(&self) -> Option<&'a NodeStatus> {
        self.newest
    }

    /// The condition of the node with the `newest` state, which describes the copies of all images.
    pub(super) fn newest_condition(&self) -> Option<&'a NodeCondition> {
        self.condition(self.newest?.node)
    }

    /// The cluster's budget for memory and its use, if it has one.
    pub fn memory(&self) -> Option<MemoryUsage> {
        self.newest_condition()?.memory
    }

    /// `None` also if the load of a member that is up is unknown, since that may be the cause.
    pub(super) fn bottleneck(&self) -> Option<Bottleneck> {
        let recent = |member: &Member| Some((member.node, &self.condition(member.node)?.load.as_ref()?.recent));
        let loads: Vec<_> = self.members().filter(|member| member.up).map(recent).collect::<Option<_>>()?;
        Bottleneck::find(&loads, self.newest?.leader)
    }

    pub(super) fn statuses(&self) -> impl Iterator<Item = &'a NodeStatus> {
        self.answers.values().map(|(status, _)| *status)
    }

    pub(super) fn status(&self, node: NodeId) -> Option<&'a NodeStatus> {
        self.answers.get(&node).map(|(status, _)| *status)
    }

    pub(super) fn condition(&self, node: NodeId) -> Option<&'a NodeCondition> {
        self.answers.get(&node).map(|(_, condition)| *condition)
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &'a Member> {
        self.newest.into_iter().flat_map(|newest| newest.ring.members()).map(|member| &**member)
    }

    pub(super) fn member(&self, node: NodeId) -> Option<&'a Member> {
        self.newest?.ring.member(node)
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &'a Member> {
        self.members().filter(|member| member.voter)
    }

    /// Members that get the copies which images lack.
    pub(super) fn storage_members(&self) -> impl Iterator<Item = &'a Member> {
        self.members().filter(|member| member.weight > 0 && !self.is_gone(member.node))
    }

    /// The zones that have names.
    pub(super) fn zones(&self) -> BTreeSet<&'a str> {
        self.members().map(|member| member.zone.as_str()).filter(|zone| !zone.is_empty()).collect()
    }

    /// Copies that a new image needs.
    pub(super) fn copies(&self) -> usize {
        self.newest.and_then(|newest| newest.settings.copies).map_or(1, usize::from)
    }

    pub(super) fn majority(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    pub(super) fn has_majority(&self) -> bool {
        self.commits || self.voters().filter(|voter| self.runs(voter)).count() >= self.majority()
    }

    /// Nodes soon forget a leader that they do not hear. The newest term says nothing: a node that is cut off may have
    /// it.
    pub(super) fn has_leader(&self) -> bool {
        self.statuses().any(|status| status.leader.0 > 0)
    }

    pub(super) fn runs(&self, member: &Member) -> bool {
        self.answers.contains_key(&member.node) || self.is_partial && member.up
    }

    /// Images that the log says a node stores.
    pub(super) fn stored(&self, node: NodeId) -> u64 {
        self.stored.get(&node).copied().unwrap_or(0)
    }

    /// Images whose bytes a node should have, and lacks. Copies that only move there, as from a full node, are no
    /// fault.
    pub(super) fn repairs(&self, node: NodeId) -> u64 {
        let reads_all = self.condition(node).is_some_and(|condition| condition.reads_all == Some(true));
        if reads_all && self.newest.is_some_and(|newest| newest.under_replicated == 0) {
            return 0;
        }
        let cores = self.status(node).into_iter().flat_map(|status| &status.cores);
        cores.map(|core| core.repairs).fold(0, u64::saturating_add)
    }

    pub(super) fn is_gone(&self, node: NodeId) -> bool {
        self.newest.is_some_and(|newest| newest.gone.contains(&node))
    }

    pub(super) fn is_full(&self, node: NodeId) -> bool {
        self.status(node).is_some_and(|status| status.cores.iter().all(|core| core.free_bytes < FREE_BYTES_MIN))
    }

    pub(super) fn is_log_full(&self, node: NodeId) -> bool {
        self.condition(node).is_some_and(|condition| condition.is_log_full)
    }

    /// Whether a node lags, and so may not know yet which images it lacks. After an absence, the change of the ring
    /// that marks it as up comes after all that it has missed.
    pub(super) fn is_behind(&self, member: &Member) -> bool {
        self.status(member.node).zip(self.newest).is_some_and(|(status, newest)| {
            status.incarnation != member.incarnation
                || status.ring.epoch() < newest.ring.epoch()
                || status.applied.0.saturating_add(BEHIND_MAX) < newest.applied.0
                || self.has_leader()
                    && (status.leader.0 == 0 || self.condition(member.node).is_some_and(|it| it.is_catching_up))
        })
    }

    /// The members that run, and do not answer this node.
    pub(super) fn unreached(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let unreached = self.condition(node).into_iter().flat_map(|condition| &condition.unreached).copied();
        unreached.filter(|&other| self.member(other).is_some_and(|member| self.runs(member)))
    }

    /// The nodes whose logs have diverged from this node's.
    pub(super) fn contradicted_by(&self, node: NodeId) -> Option<&[NodeId]> {
        self.contradicted.get(&node).map(Vec::as_slice)
    }
}
