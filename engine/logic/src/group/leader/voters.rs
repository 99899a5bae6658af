//! Chooses the voters: as many as configured, up, and in different zones.
//!
//! One voter changes at a time. A dead voter is removed before its successor is added; a live one only afterwards. So a
//! majority of the voters is up at any moment, provided that it was before.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use proto::cluster_change::LeaveMode;
use proto::ids::NodeId;
use proto::ring::Member;
use proto::time::LogTime;

use crate::group::state::State;
use crate::io::limits::VOTER_AWAY_TIMEOUT;

/// The next step towards the desired voters.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum VoterChange {
    /// The voters are as desired, or nothing can be done now.
    Keep,
    /// From now on these nodes vote.
    SetVoters(BTreeSet<NodeId>),
    /// Another voter must lead first: the leader is to lose its vote.
    Retire,
}

/// Plans the next change of voters from what the leader knows.
pub(super) struct VoterPlanner<'a> {
    pub node: NodeId,
    pub state: &'a State,
    pub voters: &'a BTreeSet<NodeId>,
    pub log_time: LogTime,
    /// Whether a node could vote at once.
    pub is_in_step: &'a dyn Fn(NodeId) -> bool,
}

/// How good a node is as a voter, the best last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum VoterGrade {
    /// A voter that is gone, or has been down for long.
    Dead,
    /// A voter that is leaving, or has no weight.
    Leaving,
    /// A voter that stays, or a node that could vote at once.
    Good,
}

impl VoterPlanner<'_> {
    /// What to do next.
    pub fn next(&self) -> VoterChange {
        match self.step() {
            VoterChange::SetVoters(next) if !self.has_majority(&next) => VoterChange::Keep,
            step => step,
        }
    }

    fn step(&self) -> VoterChange {
        let chosen = self.choose();
        let without =
            |node: NodeId| VoterChange::SetVoters(self.voters.iter().copied().filter(|other| *other != node).collect());
        // An even number of voters survives no more losses than one fewer, so start only if the target can be reached.
        if chosen.len() < self.state.cluster().voters_wanted() && self.voters.len() % 2 == 1 {
            return VoterChange::Keep;
        }
        let over: Vec<NodeId> = self.voters.iter().copied().filter(|node| !chosen.contains(node)).collect();
        // Keep a voter that is only briefly down: it is needed if another one is lost with all its data.
        let is_dead = |node: NodeId| {
            let member = self.state.ring().member(node);
            member.is_none_or(|member| self.grade(member) == Some(VoterGrade::Dead))
        };
        if let Some(dead) = over.iter().find(|node| is_dead(**node)) {
            return without(*dead);
        }
        if let Some(new) = chosen.iter().find(|node| !self.voters.contains(node)) {
            // The newcomer may fail, too. So wait until a voter that is down returns or is removed.
            if !self.voters.iter().all(|node| self.is_up(*node)) {
                return VoterChange::Keep;
            }
            return VoterChange::SetVoters(self.voters.iter().chain([new]).copied().collect());
        }
        match over.iter().find(|node| **node != self.node) {
            Some(node) => without(*node),
            None if over.is_empty() => VoterChange::Keep,
            None => VoterChange::Retire,
        }
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.state.ring().member(node).is_some_and(|member| member.up)
    }

    /// Whether a majority of these voters could vote at once.
    fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        let can_vote = |node: &&NodeId| **node == self.node || self.is_up(**node) && (self.is_in_step)(**node);
        2 * voters.iter().filter(can_vote).count() > voters.len()
    }

    /// The nodes that should vote. Nodes that vote already are preferred to equally good ones, the leader above all.
    fn choose(&self) -> Vec<NodeId> {
        let ring = self.state.ring();
        let members = ring.members().iter().map(|member| &**member);
        let mut left: Vec<(&Member, VoterGrade)> =
            members.filter_map(|member| Some((member, self.grade(member)?))).collect();
        let mut chosen: Vec<NodeId> = Vec::new();
        while chosen.len() < self.state.cluster().voters_wanted() {
            let rank = |&(member, grade): &(&Member, VoterGrade)| {
                let beside = chosen.iter().filter(|node| !ring.is_in_other_zone(member, &[**node])).count();
                let votes = self.voters.contains(&member.node);
                let leads = member.node == self.node;
                (grade, Reverse(beside), votes, leads, !member.is_avoided(), Reverse(member.node))
            };
            let Some(best) = (0..left.len()).max_by_key(|&place| rank(&left[place])) else { break };
            chosen.push(left.swap_remove(best).0.node);
        }
        chosen
    }

    /// Grades a member. `None` for a non-voter that could not vote at once. A voter may be briefly down.
    fn grade(&self, member: &Member) -> Option<VoterGrade> {
        let stays = member.weight > 0 && member.leaving == LeaveMode::No;
        if !self.voters.contains(&member.node) {
            let could_vote = stays && member.up && (self.is_in_step)(member.node);
            return if could_vote { Some(VoterGrade::Good) } else { None };
        }
        let away = self.state.members().down_for(member.node, self.log_time);
        let is_dead = away.is_some_and(|away| away >= VOTER_AWAY_TIMEOUT) || self.state.members().is_gone(member.node);
        if is_dead {
            Some(VoterGrade::Dead)
        } else if stays {
            Some(VoterGrade::Good)
        } else {
            Some(VoterGrade::Leaving)
        }
    }
}

#[cfg(test)]
#[path = "voters_test.rs"]
mod tests;
