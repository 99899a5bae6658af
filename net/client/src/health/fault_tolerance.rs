//! Computes how many nodes or zones a cluster can lose, and whether one particular node may be stopped.
//!
//! A node does not say which images it lacks. So if it may lack any, none of its copies counts, and all results are
//! lower bounds.

use std::collections::BTreeSet;
use std::fmt;

use proto::copies::LastCopies;
use proto::ids::NodeId;
use proto::ring::Member;

use super::issue::HealthIssue;
use super::observations::Observations;
use super::verdict;
use super::wording::{counted, node_list};

/// Further losses after which every waiting image would still be delivered: it has a copy, and a majority of the voters
/// runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FaultTolerance {
    /// The number of arbitrary nodes that may fail at once.
    pub nodes: usize,
    /// Whether any one zone may fail. `None` if fewer than two are named.
    pub zone: Option<bool>,
}

/// Why a node should not be stopped now.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopBlocker {
    /// The cluster has no leader, so nothing is sure.
    Stopped(HealthIssue),
    /// The cluster has no such node.
    NoMember,
    /// No majority would be left.
    #[non_exhaustive]
    Votes {
        /// Other voters that can be relied on.
        left: usize,
        /// A majority.
        needed: usize,
    },
    /// Too few nodes would be left for new images.
    #[non_exhaustive]
    Capacity {
        /// Other nodes that can store one.
        left: usize,
        /// Copies that a new image needs.
        needed: usize,
    },
    /// The number of the node's images that no other node that is up stores.
    SoleCopies(u64),
    /// Images get one copy, and this node may get one at any moment.
    OneCopy,
    /// Some image may have no readable copy elsewhere. The copies on these nodes are in doubt.
    Doubt(Vec<NodeId>),
}

impl FaultTolerance {
    pub(super) fn from_observations(found: &Observations<'_>) -> FaultTolerance {
        let zones = found.zones();
        if found.is_mixed || found.is_partial || !found.has_leader() {
            return FaultTolerance { nodes: 0, zone: if zones.len() > 1 { Some(false) } else { None } };
        }
        let remainder = RemainingNodes::new(found, None);
        let majority = found.majority();
        let nodes = remainder.voters.len().saturating_sub(majority).min(remainder.copies.saturating_sub(1));
        let can_spare = |zone: &&str| remainder.voters.iter().filter(|voter| voter.zone != *zone).count() >= majority;
        let is_spread = nodes > 0
            && remainder.doubted.is_empty()
            && verdict::zone_issues(found).is_empty()
            && zones.iter().all(can_spare);
        let is_known = !is_spread || found.newest_condition().is_some();
        FaultTolerance { nodes, zone: if zones.len() > 1 && is_known { Some(is_spread) } else { None } }
    }
}

impl StopBlocker {
    /// Empty if stopping the node is sure to make nothing worse: the others have a majority, a readable copy of each of
    /// its images, and space for new ones if there is any now.
    // In a cluster that is full already, space does not count, so that a node can be restarted to enlarge it.
    pub fn for_stopping(found: &Observations<'_>, node: NodeId) -> Vec<StopBlocker> {
        let has_memory = match verdict::stopping_issue(found) {
            // The remedies for these need restarts.
            Some(HealthIssue::ImageMemory { .. }) => false,
            Some(HealthIssue::CannotStore { .. }) | None => true,
            Some(issue) => return vec![StopBlocker::Stopped(issue)],
        };
        let Some(member) = found.member(node) else { return vec![StopBlocker::NoMember] };
        let remainder = RemainingNodes::new(found, Some(node));
        let mut blockers = Vec::new();
        if member.voter && remainder.voters.len() < found.majority() {
            blockers.push(StopBlocker::Votes { left: remainder.voters.len(), needed: found.majority() });
        }
        // A node that is down may be back in a moment.
        let may_store = |member: &Member| !found.is_full(member.node) && !found.is_gone(member.node);
        let has_capacity = has_memory && found.members().filter(|member| may_store(member)).count() >= found.copies();
        if has_capacity && member.up && may_store(member) && remainder.storing < found.copies() {
            blockers.push(StopBlocker::Capacity { left: remainder.storing, needed: found.copies() });
        }
        match remainder.last_copies(found, member) {
            Some(sole @ StopBlocker::SoleCopies(_)) => blockers.push(sole),
            _ if found.copies() == 1 && member.up && member.weight > 0 => blockers.push(StopBlocker::OneCopy),
            other => blockers.extend(other),
        }
        blockers
    }

    /// `None` if the node is sure to have no last copy.
    pub fn for_losing(found: &Observations<'_>, node: NodeId) -> Option<StopBlocker> {
        let Some(member) = found.member(node) else { return Some(StopBlocker::NoMember) };
        if found.stored(node) == 0 {
            return None;
        }
        RemainingNodes::new(found, Some(node)).last_copies(found, member)
    }
}

/// What can be relied on, apart from a node that is to be stopped.
struct RemainingNodes<'a> {
    voters: Vec<&'a Member>,
    /// Nodes that can store a new image.
    storing: usize,
    /// Nodes that should store images, and may lack some.
    doubted: Vec<&'a Member>,
    /// Every image has at least this many copies on nodes that are up and not doubted.
    copies: usize,
}

impl<'a> RemainingNodes<'a> {
    fn new(found: &Observations<'a>, stopped: Option<NodeId>) -> RemainingNodes<'a> {
        let others = || found.members().filter(|member| Some(member.node) != stopped);
        // A pair that cannot communicate does not show which end is at fault. Pairs with the stopped node do not count,
        // so the faulty node can always be stopped.
        let mut cut = BTreeSet::new();
        let mut stalled = BTreeSet::new();
        for member in others().filter(|member| member.up) {
            let matters =
                |other: &NodeId| Some(*other) != stopped && found.member(*other).is_some_and(|other| other.up);
            cut.extend(found.unreached(member.node).filter(matters).flat_map(|other| [member.node, other]));
            let holders = found.condition(member.node).into_iter().flat_map(|condition| &condition.stalled_by);
            stalled.extend(holders.copied().filter(matters).flat_map(|other| [member.node, other]));
        }
        let mut remainder =
            RemainingNodes { voters: Vec::new(), storing: 0, doubted: Vec::new(), copies: recorded_copies(found) };
        for member in others() {
            let node = member.node;
            let is_present = member.up && found.status(node).is_some() && !cut.contains(&node);
            let serves = is_present && !found.is_behind(member) && found.contradicted_by(node).is_none();
            if serves && member.voter && has_log(found, node) {
                remainder.voters.push(member);
            }
            remainder.storing += usize::from(serves && !found.is_full(node) && !stalled.contains(&node));
            if found.stored(node) > 0 && !(serves && has_images(found, node, stopped)) {
                remainder.doubted.push(member);
                remainder.copies = remainder.copies.saturating_sub(member.up.into());
            }
        }
        remainder
    }

    /// Why the node that is to be stopped may have last copies.
    fn last_copies(&self, found: &Observations<'_>, member: &Member) -> Option<StopBlocker> {
        let node = member.node;
        let sole = found
            .newest_condition()
            .and_then(|newest_condition| newest_condition.sole_copies.iter().find(|(other, _)| *other == node));
        if let Some(&(_, images)) = sole {
            return Some(StopBlocker::SoleCopies(images));
        }
        let doubted: Vec<NodeId> = self.doubted.iter().map(|other| other.node).collect();
        if let Some(sets) = found.newest_condition().and_then(|newest_condition| newest_condition.holder_sets.as_ref())
        {
            let last = LastCopies::count(node, sets, |other| !doubted.contains(&other));
            if last.images == 0 {
                return None;
            }
            return Some(StopBlocker::Doubt(last.unconfirmed_holders.into_iter().collect()));
        }
        // A very large cluster does not say who shares images, so any nodes may.
        let is_exact = found.newest_condition().is_some() && self.doubted.iter().all(|other| !other.up);
        let own = usize::from(!is_exact && member.up && found.stored(node) > 0);
        if self.copies <= own { Some(StopBlocker::Doubt(doubted)) } else { None }
    }
}

fn has_log(found: &Observations<'_>, node: NodeId) -> bool {
    found.status(node).is_some_and(|status| !status.is_repairing_log && !status.is_log_corrupt)
        && found
            .condition(node)
            .is_none_or(|condition| !condition.is_log_unreadable && condition.missing_files.is_empty())
}

/// Whether a node can read its copies. No sample is read for this, so it needs a scrub in time.
fn has_images(found: &Observations<'_>, node: NodeId, stopped: Option<NodeId>) -> bool {
    // A scrub pauses among many faults, so more may follow. A node with a late scrub may itself stop: the remedy needs
    // a restart.
    let is_late = |node| found.status(node).is_some_and(|status| status.scrub_seconds > 0);
    if is_late(node) && !stopped.is_some_and(is_late) {
        return false;
    }
    if stopped.is_some()
        && let Some(reads_all) = found.condition(node).and_then(|condition| condition.reads_all)
    {
        return reads_all;
    }
    // The images of a retired drive count as repairs. Of one whose reads fail, only those that were tried do.
    found.repairs(node) == 0
        && found.condition(node).is_none_or(|condition| {
            condition.unreadable == 0 && condition.failed_drives.iter().all(|drive| drive.is_retired)
        })
}

/// Copies on nodes that are up which the log names for every image, also for the next one. 0 if an image is known to be
/// unreadable.
fn recorded_copies(found: &Observations<'_>) -> usize {
    if found.members().filter_map(|member| found.condition(member.node)).any(|condition| condition.stranded > 0) {
        return 0;
    }
    if let Some(newest_condition) = found.newest_condition() {
        return found.copies().min(newest_condition.copies_min.into());
    }
    let has_few = found.newest().is_none_or(|newest| newest.under_replicated > 0);
    let copies = if has_few { 0 } else { found.copies().min(found.storage_members().count()) };
    copies.saturating_sub(found.storage_members().filter(|member| !member.up && found.stored(member.node) > 0).count())
}

impl fmt::Display for FaultTolerance {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.nodes == 0 {
            return write!(out, "may not survive the loss of a node");
        }
        let zone = match self.zone {
            Some(true) => ", or of any one zone",
            Some(false) => ", but not of a zone",
            None => "",
        };
        write!(out, "survives the loss of any {}{zone}", counted(self.nodes as u64, "node"))
    }
}

impl fmt::Display for StopBlocker {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let others = |left: &usize| counted(*left as u64, "other node");
        match self {
            Self::Stopped(issue) => write!(out, "{}", issue.reason()),
            Self::NoMember => write!(out, "the cluster has no such node; see `helio cluster list`"),
            Self::Votes { left, needed } => {
                write!(out, "the votes of {} can be relied on, and a majority is {needed}", others(left))
            }
            Self::Capacity { left, needed } => {
                write!(out, "{} can store a new image, which needs {needed}", others(left))
            }
            Self::SoleCopies(images) => write!(out, "it has the only available copy of {}", counted(*images, "image")),
            Self::OneCopy => write!(out, "images get only one copy, and it is not drained"),
            Self::Doubt(nodes) if nodes.is_empty() => write!(out, "some images may have no other copy"),
            Self::Doubt(nodes) => write!(out, "the copies on {} cannot be relied on now", node_list(nodes)),
        }
    }
}
