//! The version that the cluster has enabled, and what each member has reported.
//!
//! Snapshots of the first release lack the reports, so two nodes may know different ones. Therefore
//! no record is judged by them. A missing report only keeps the gate closed until its member repeats it.

use proto::ids::NodeId;
use proto::ring::Member;
use proto::snapshot::Reported;
use proto::versions::{Span, Version};

use crate::seam::limits::{VERSION_REPORT_MEMBER_MS, VERSION_REPORT_MS, VERSION_REPORTS_MISSED};
use crate::seam::small_map::SmallMap;

/// The enabled version never falls.
#[derive(Clone, Debug, Default)]
pub(crate) struct Versions {
    enabled: Version,
    reports: SmallMap<NodeId, Reported>,
}

impl Versions {
    /// From a snapshot.
    pub fn restore(enabled: Version, reports: Vec<(NodeId, Reported)>) -> Versions {
        Versions { enabled, reports: reports.into_iter().collect() }
    }

    pub fn enabled(&self) -> Version {
        self.enabled
    }

    pub fn reports(&self) -> Vec<(NodeId, Reported)> {
        self.reports.iter().map(|(&node, &reported)| (node, reported)).collect()
    }

    /// The version of a member that has been down since it ran a program below the base, which was enabled without it.
    pub fn outdated(&self, member: &Member) -> Option<Version> {
        let runs = self.reports.get(&member.node)?.span.runs;
        (!member.up && runs < Version::BASE && self.enabled >= Version::BASE).then_some(runs)
    }

    pub(super) fn span_of(&self, member: &Member, log_ms: u64, interval_ms: u64) -> Span {
        let floor = self.floor_of(member.node);
        let is_recent = |reported: &&Reported| {
            !member.up || log_ms.saturating_sub(reported.time_ms) <= VERSION_REPORTS_MISSED * interval_ms
        };
        let runs = self.reports.get(&member.node).filter(is_recent).map_or(floor, |reported| reported.span.runs);
        Span { floor, runs: runs.max(floor) }
    }

    pub(super) fn enable(&mut self, version: Version) {
        self.enabled = self.enabled.max(version);
    }

    pub(super) fn note(&mut self, node: NodeId, span: Span, log_ms: u64) {
        // A report may come late, but a floor never falls.
        let floor = span.floor.max(self.floor_of(node));
        self.reports.insert(node, Reported { time_ms: log_ms, span: Span { floor, ..span } });
    }

    /// A member is back, perhaps with an older program.
    pub(super) fn doubt(&mut self, node: NodeId) {
        if let Some(Reported { span, .. }) = self.reports.get_mut(&node) {
            span.runs = span.floor;
        }
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        self.reports.remove(&node);
    }

    fn floor_of(&self, node: NodeId) -> Version {
        self.reports.get(&node).map_or(self.enabled, |reported| reported.span.floor.max(self.enabled))
    }
}

pub(super) fn report_interval_ms(members: usize) -> u64 {
    VERSION_REPORT_MS.max(members as u64 * VERSION_REPORT_MEMBER_MS)
}
