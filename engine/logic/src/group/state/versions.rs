//! The version that the cluster has enabled, and what each member has reported.
//!
//! A node of the first release leaves the reports out of its snapshots, so two nodes may know different ones. Therefore no record
//! is judged by them. A missing report only keeps the gate closed until its member repeats it.

use proto::history::DEFAULT_RETAIN_MS;
use proto::ids::NodeId;
use proto::ring::Member;
use proto::snapshot::Reported;
use proto::versions::{Report, Span, Version};

use super::{Outcome, State};
use crate::seam::limits::{
    INBOX_BYTES_MAX, INBOX_IMAGES_MAX, VERSION_REPORT_MEMBER_MS, VERSION_REPORT_MS, VERSION_REPORTS_MISSED,
};

impl State {
    /// The version whose records the cluster uses.
    pub fn enabled(&self) -> Version {
        self.enabled
    }

    /// What is known of a member's versions. None is below the enabled one.
    pub fn span_of(&self, member: &Member) -> Span {
        let Some(&Reported { time_ms, span }) = self.reports.get(&member.node) else {
            return Span { floor: self.enabled, runs: self.enabled };
        };
        let floor = span.floor.max(self.enabled);
        let silent_ms = self.log_time_ms.saturating_sub(time_ms);
        let is_outdated = member.up && silent_ms > VERSION_REPORTS_MISSED * self.report_interval_ms();
        Span { floor, runs: if is_outdated { floor } else { span.runs.max(floor) } }
    }

    /// The version that each member runs, or ran last.
    pub fn versions(&self) -> Vec<(NodeId, Version)> {
        self.ring.members().iter().map(|member| (member.node, self.span_of(member).runs)).collect()
    }

    /// How often a member repeats its report until its version is enabled.
    pub fn report_interval_ms(&self) -> u64 {
        VERSION_REPORT_MS.max(self.ring.members().len() as u64 * VERSION_REPORT_MEMBER_MS)
    }

    /// Applies `RecordBody::Probe`.
    pub(super) fn note_report(&mut self, payload: &[u8]) -> Outcome {
        if let Some(Report { node, incarnation, span }) = Report::decode(payload)
            && let Some(member) = self.ring.member(node).filter(|member| member.incarnation == incarnation)
        {
            // A report may come late, but a floor never falls.
            let floor = span.floor.max(self.span_of(member).floor);
            self.reports.insert(node, Reported { time_ms: self.log_time_ms, span: Span { floor, ..span } });
        }
        Outcome::Nothing
    }

    /// A member is back, perhaps with an older program.
    pub(super) fn doubt_report(&mut self, node: NodeId) {
        if let Some(Reported { span, .. }) = self.reports.get_mut(&node) {
            span.runs = span.floor;
        }
    }

    /// Applies `RecordBody::Enable`.
    pub(super) fn enable(&mut self, version: Version, is_new: bool) -> Outcome {
        if self.enabled < Version::PAGES && version >= Version::PAGES {
            self.is_new = is_new;
            self.retain_ms = if is_new { DEFAULT_RETAIN_MS } else { 0 };
            self.has_own_images_max = self.inbox_images_max != INBOX_IMAGES_MAX;
            self.has_own_bytes_max = self.inbox_bytes_max != INBOX_BYTES_MAX;
        }
        self.enabled = self.enabled.max(version);
        Outcome::Changed
    }

    /// Forgets the reports, as the first release does.
    pub(crate) fn forget_reports(&mut self) {
        self.reports.clear();
    }
}
