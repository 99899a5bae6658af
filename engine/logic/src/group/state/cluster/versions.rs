//! The version that the cluster has enabled, and what each member has reported.
//!
//! Snapshots of the first release lack the reports, so two nodes may know different ones. Therefore applying a record
//! never depends on them. A missing report only keeps the version gate closed until its member repeats it.

use std::time::Duration;

use proto::ids::NodeId;
use proto::ring::Member;
use proto::snapshot::ReportedVersion;
use proto::time::LogTime;
use proto::versions::{Version, VersionRange};

use crate::io::limits::{VERSION_REPORT_INTERVAL, VERSION_REPORT_INTERVAL_PER_MEMBER, VERSION_REPORTS_MISSED};
use crate::io::small_map::SmallMap;

/// The enabled version, which never falls, and the members' reports.
#[derive(Clone, Debug, Default)]
pub(crate) struct Versions {
    enabled: Version,
    reports: SmallMap<NodeId, ReportedVersion>,
}

impl Versions {
    /// Restores the versions from a snapshot.
    pub fn restore(enabled: Version, reports: Vec<(NodeId, ReportedVersion)>) -> Versions {
        Versions { enabled, reports: reports.into_iter().collect() }
    }

    pub fn enabled(&self) -> Version {
        self.enabled
    }

    pub fn reports(&self) -> Vec<(NodeId, ReportedVersion)> {
        self.reports.iter().map(|(&node, &reported)| (node, reported)).collect()
    }

    /// The version that a member last ran, if that is older than `Version::BASE`. This happens when the cluster was
    /// upgraded while the member was down.
    pub fn outdated(&self, member: &Member) -> Option<Version> {
        let runs = self.reports.get(&member.node)?.versions.running;
        if !member.up && runs < Version::BASE && self.enabled >= Version::BASE { Some(runs) } else { None }
    }

    pub(super) fn version_range_of(&self, member: &Member, now: LogTime, interval: Duration) -> VersionRange {
        let min_version = self.min_version_of(member.node);
        let is_recent = |reported: &&ReportedVersion| {
            !member.up || now - LogTime::from_millis(reported.time_ms) <= interval * VERSION_REPORTS_MISSED as u32
        };
        let runs =
            self.reports.get(&member.node).filter(is_recent).map_or(min_version, |reported| reported.versions.running);
        VersionRange { min_version, running: runs.max(min_version) }
    }

    pub(super) fn enable(&mut self, version: Version) {
        self.enabled = self.enabled.max(version);
    }

    pub(super) fn record(&mut self, node: NodeId, span: VersionRange, now: LogTime) {
        // A report may come late, but the minimum version never falls.
        let min_version = span.min_version.max(self.min_version_of(node));
        self.reports
            .insert(node, ReportedVersion { time_ms: now.as_millis(), versions: VersionRange { min_version, ..span } });
    }

    /// Assumes the worst of a member that has restarted: it may run an older program now.
    pub(super) fn reset_to_min_version(&mut self, node: NodeId) {
        if let Some(ReportedVersion { versions, .. }) = self.reports.get_mut(&node) {
            versions.running = versions.min_version;
        }
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        self.reports.remove(&node);
    }

    fn min_version_of(&self, node: NodeId) -> Version {
        self.reports.get(&node).map_or(self.enabled, |reported| reported.versions.min_version.max(self.enabled))
    }
}

pub(super) fn report_interval(members: usize) -> Duration {
    VERSION_REPORT_INTERVAL.max(VERSION_REPORT_INTERVAL_PER_MEMBER * members as u32)
}
