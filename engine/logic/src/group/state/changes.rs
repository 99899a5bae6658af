//! What an operator changes in a running cluster, and who votes.

use std::sync::Arc;

use proto::ids::{Holder, Incarnation, LogIndex, NodeId, RingEpoch};
use proto::limits::NODES_REMOVED_MAX;
use proto::members::{ClusterChange, Leaving, Seat, Settings};
use proto::postponing::ALL_INBOXES;
use proto::ring::Member;
use proto::rules::Rules;

use super::items::Holders;
use super::{Outcome, State};
use crate::seam::limits::FORMER_LOOKS_MAX;
use crate::seam::mutant::Mutant;

/// Images that a refusal names.
const NAMES_SHOWN: usize = 10;

impl State {
    /// Why a change is not possible now, with the remedy.
    pub fn fault_of_change(&self, change: &ClusterChange) -> Option<String> {
        let node = match change {
            ClusterChange::Set(Settings { copies, .. }) => {
                let (copies, nodes) = (usize::from((*copies)?), self.staying_members());
                let text = format!("{copies} copies need as many nodes, and this cluster has {nodes}");
                return (copies > nodes).then_some(text);
            }
            ClusterChange::Grant(grant) => return self.fault_of_grant(grant),
            ClusterChange::Revoke(_) | ClusterChange::Require(_) => return None,
            ClusterChange::Gone(node) | ClusterChange::Seat(Seat { node, .. }) | ClusterChange::Leave(node, _) => *node,
        };
        let Some(member) = self.ring.member(node) else { return Some(format!("this cluster has no node {node}")) };
        match change {
            ClusterChange::Gone(_) if member.up => {
                Some(format!("node {node} is running: stop it first, then repeat this command"))
            }
            ClusterChange::Leave(_, leaving) => self.fault_of_leaving(member, *leaving),
            _ => None,
        }
    }

    fn fault_of_leaving(&self, member: &Member, leaving: Leaving) -> Option<String> {
        if self.ring.members().iter().all(|other| other.node == member.node || other.leaving != Leaving::No) {
            return Some("it is the last node of its cluster: stop it instead".to_owned());
        }
        if self.removed.len() >= NODES_REMOVED_MAX {
            return Some(format!(
                "{NODES_REMOVED_MAX} nodes were removed from this cluster, and it cannot remember more"
            ));
        }
        if member.up || leaving == Leaving::Anyway {
            return None;
        }
        let (count, names) = self.only_on(member.node);
        (count > 0).then(|| {
            let (node, names) = (member.node, names.join(", "));
            format!(
                "node {node} is down and has the only copy of {count} images: {names}. Start it, and repeat this command; or give \
                 these images up with --lose"
            )
        })
    }

    /// How many images only this node stores, and the names of some.
    fn only_on(&self, node: NodeId) -> (u64, Vec<String>) {
        let is_elsewhere = |holder: &Holder| holder.address.node != node && self.is_living(holder);
        let is_only_here = |Holders { whole, .. }: &Holders| {
            whole.iter().any(|holder| holder.address.node == node) && !whole.iter().any(is_elsewhere)
        };
        let count =
            self.readies.holders.in_use().filter(|(holders, _)| is_only_here(holders)).map(|(_, count)| count).sum();
        let oldest = self.readies.from(LogIndex(0)).take(FORMER_LOOKS_MAX);
        let mut names = Vec::new();
        for (_, ready) in oldest.filter(|(_, ready)| is_only_here(&ready.holders)).take(NAMES_SHOWN) {
            names.push(match self.descriptions.get(ready.described) {
                Some(description) => format!("{:?} from {}", description.name(), ready.sender),
                None => format!("{} from {}", ready.image, ready.sender),
            });
        }
        if count > names.len() as u64 {
            names.push("...".to_owned());
        }
        (count, names)
    }

    /// Applies `RecordBody::Gone`.
    pub(super) fn give_up(&mut self, node: NodeId, incarnation: Incarnation) -> Outcome {
        let is_known = self.ring.member(node).is_some_and(|member| member.incarnation == incarnation);
        match self.down.get_mut(&node).filter(|_| is_known) {
            Some(down) => down.is_gone = true,
            None => return Outcome::Ignored, // It came back.
        }
        Outcome::Changed
    }

    /// Applies `RecordBody::Set`.
    pub(super) fn set(&mut self, settings: &Settings) -> Outcome {
        self.copies = settings.copies.unwrap_or(self.copies);
        self.image_bytes_max = settings.image_bytes_max.unwrap_or(self.image_bytes_max);
        self.gone_s = settings.gone_s.unwrap_or(self.gone_s);
        self.voters = settings.voters.unwrap_or(self.voters);
        self.inbox_images_max = settings.inbox_images_max.unwrap_or(self.inbox_images_max);
        self.inbox_bytes_max = settings.inbox_bytes_max.unwrap_or(self.inbox_bytes_max);
        self.has_own_images_max |= settings.inbox_images_max.is_some();
        self.has_own_bytes_max |= settings.inbox_bytes_max.is_some();
        let limits =
            Rules { max_images: settings.inbox_images_max, max_bytes: settings.inbox_bytes_max, ..Rules::default() };
        self.correct_postponed(ALL_INBOXES, limits);
        Outcome::Changed
    }

    /// Applies `RecordBody::Seat`.
    pub(super) fn take_seat(&mut self, index: LogIndex, seat: &Seat) -> Outcome {
        let Some(known) = self.ring.member(seat.node) else { return Outcome::Ignored };
        let mut member = known.clone();
        member.weight = seat.weight.unwrap_or(member.weight);
        member.zone = seat.zone.clone().unwrap_or(member.zone);
        if member.weight > 0 {
            member.leaving = Leaving::No;
        }
        self.ring = self.ring.with(RingEpoch(index.0), member);
        Outcome::Changed
    }

    /// Members that do not leave.
    pub fn staying_members(&self) -> usize {
        self.ring.members().iter().filter(|member| member.leaving == Leaving::No).count()
    }

    /// How many nodes should vote: an odd number, at most as configured.
    pub fn voters_wanted(&self) -> usize {
        self.voters_among(self.staying_members())
    }

    pub(super) fn voters_among(&self, members: usize) -> usize {
        let count = usize::from(self.voters).min(members).max(1);
        count - usize::from(count.is_multiple_of(2))
    }

    /// Applies `RecordBody::Voters`. It is not judged again: it has counted since it was in the log.
    pub(super) fn change_voters(&mut self, index: LogIndex, nodes: &[NodeId]) -> Outcome {
        let changed = |member: &&Member| member.voter != nodes.contains(&member.node);
        let changed: Vec<Member> =
            self.ring.members().iter().map(|member| &**member).filter(changed).cloned().collect();
        for member in changed {
            self.ring = self.ring.with(RingEpoch(index.0), Member { voter: !member.voter, ..member });
        }
        Outcome::Changed
    }

    /// Applies `RecordBody::Leave`. A node that is down is not expected back then.
    pub(super) fn leave(&mut self, index: LogIndex, node: NodeId, leaving: Leaving) -> Outcome {
        let Some(known) = self.ring.member(node) else { return Outcome::Ignored };
        let member = Member { leaving, weight: 0, ..known.clone() };
        self.ring = self.ring.with(RingEpoch(index.0), member);
        if let Some(down) = self.down.get_mut(&node) {
            down.is_gone = true;
        }
        Outcome::Changed
    }

    /// Whether a member can be removed: it leaves, does not vote, and no record names it.
    pub fn is_free(&self, member: &Member) -> bool {
        let is_named = self.is_named(member.node) && !Mutant::RemoveWhileNamed.is_planted();
        member.leaving != Leaving::No && !member.voter && !is_named
    }

    /// Applies `RecordBody::Removed`, if the member is free.
    pub(super) fn remove_member(&mut self, index: LogIndex, node: NodeId, incarnation: Incarnation) -> Outcome {
        let known = self.ring.member(node).filter(|member| member.incarnation == incarnation);
        if !known.is_some_and(|member| self.is_free(member)) {
            return Outcome::Ignored;
        }
        self.ring = self.ring.without(RingEpoch(index.0), node);
        self.down.remove(&node);
        self.rejoined.remove(&node);
        self.reports.remove(&node);
        Arc::make_mut(&mut self.capacities).remove(&node);
        self.find_smallest();
        self.removed.insert(node, incarnation);
        Outcome::Removed(node)
    }

    /// The last life of a node; 0 if it never was a member.
    pub fn life_of(&self, node: NodeId) -> Incarnation {
        let member = self.ring.member(node).map(|member| member.incarnation);
        member.or_else(|| self.removed.get(&node).copied()).unwrap_or_default()
    }

    /// Whether a node was removed and did not join again.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.removed.contains_key(&node)
    }
}
