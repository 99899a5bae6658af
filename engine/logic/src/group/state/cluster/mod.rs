//! The cluster as a whole: its identity, settings and members.
//!
//! | file | decides |
//! |---|---|
//! | `mod` | the settings, and what follows from them and the members |
//! | `members` | which nodes belong to it, which are up, and with which incarnation |
//! | `versions` | the version that is enabled, and what each member runs |
//! | `budget` | how much memory the state counts as using |
//! | `placement` | whether an image's holders are enough, and which one a new copy replaces |
//! | `checksum_chain` | the checksum by which nodes notice that their logs differ |
//! | `elections` | which elections are remembered |
//! | `timelines` | which leader wrote which entries, so that a restore from a backup is detected |

mod budget;
mod checksum_chain;
mod elections;
mod members;
mod placement;
mod timelines;
mod versions;

use std::sync::Arc;
use std::time::Duration;

use proto::capacity::NodeCapacity;
use proto::cluster_change::ClusterSettings;
use proto::ids::{ClusterId, LogIndex, NodeId};
use proto::limits::OUTBOX_IMAGES_MAX;
use proto::links::OUTBOXES;
use proto::record::RecordBody;
use proto::ring::Member;
use proto::time::LogTime;
use proto::versions::{Version, VersionRange, VersionReport};

pub(crate) use self::budget::{ItemCounts, retained_images_max};
pub use self::checksum_chain::{ChecksumChain, LogMatch};
pub use self::elections::ElectionList;
use self::members::Comeback;
pub use self::members::MemberTable;
pub(crate) use self::placement::{CopyPlacement, Deficit};
pub use self::timelines::TimelineList;
pub(crate) use self::versions::Versions;
use super::shared::{Amount, ApplyOutcome};
use crate::group::state::shared::ApplyRule;
use crate::io::limits::{GONE_AFTER_S, INBOX_BYTES_MAX, INBOX_IMAGES_MAX, VOTERS_MIN};
use crate::io::mutant::Mutant;
use crate::io::view::{Capacities, FillLevel, fill_level};

/// The settings as they are stored.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClusterConfig {
    /// The number of copies; 0 derives it from the number of voters.
    pub copies: u8,
    pub image_bytes_max: u64,
    /// Seconds after which a node that is down counts as gone.
    pub gone_s: u32,
    /// How many nodes should vote.
    pub voters: u8,
    /// What may wait in one inbox.
    pub inbox_max: Amount,
    /// See `RecordBody::RepairRate`.
    pub repair_rate_min: u64,
    // Without `ApplyRule::SizedDefaults` these three may differ between nodes, and decide nothing.
    pub is_new: bool,
    pub has_own_images_max: bool, // an operator has set it
    pub has_own_bytes_max: bool,
}

/// Identity, settings and members. Only members have a capacity or a reported version.
#[derive(Clone, Debug, Default)]
pub struct ClusterState {
    id: ClusterId,
    config: ClusterConfig,
    members: MemberTable,
    versions: Versions,
    capacities: Arc<Capacities>,
    smallest: Option<NodeCapacity>, // the capacity with the least memory
}

impl ClusterState {
    /// Restores the cluster's state from a snapshot.
    pub(crate) fn restore(
        id: ClusterId,
        config: ClusterConfig,
        members: MemberTable,
        versions: Versions,
        capacities: Vec<NodeCapacity>,
    ) -> ClusterState {
        let capacities = Arc::new(capacities.into_iter().map(|capacity| (capacity.node, capacity)).collect());
        let mut cluster = ClusterState { id, config, members, versions, capacities, smallest: None };
        cluster.find_smallest();
        cluster
    }

    /// The cluster's id; `ClusterId::UNKNOWN` before the first record.
    pub fn id(&self) -> ClusterId {
        self.id
    }

    /// The member nodes.
    pub fn members(&self) -> &MemberTable {
        &self.members
    }

    /// The settings, all of them.
    pub fn settings(&self) -> ClusterSettings {
        ClusterSettings {
            copies: Some(self.copies()),
            image_bytes_max: Some(self.config.image_bytes_max),
            inbox_images_max: Some(self.config.inbox_max.images),
            inbox_bytes_max: Some(self.config.inbox_max.bytes),
            gone_s: Some(self.config.gone_s),
            voters: Some(self.config.voters),
        }
    }

    /// The copies needed to accept an image: as configured, or else a majority of the voters. Never more than there are
    /// nodes.
    pub fn copies(&self) -> u8 {
        // Leaving members count until they are removed: their images get copies elsewhere first.
        let members = self.members.count();
        let configured = usize::from(self.config.copies);
        let wanted = if configured == 0 { self.voters_among(members) / 2 + 1 } else { configured };
        wanted.min(members.max(1)) as u8
    }

    /// Whether the default for `copies` applies, and would fall to one if so many more nodes left.
    pub fn falls_to_one_copy_without(&self, leaving: usize) -> bool {
        let staying = self.members.staying_count();
        let is_default = self.config.copies == 0;
        is_default && self.voters_among(staying) > 1 && self.voters_among(staying.saturating_sub(leaving)) == 1
    }

    /// Copies that a record must name.
    pub fn copies_needed(&self) -> usize {
        usize::from(self.copies()) - usize::from(Mutant::CopyTooFew.is_planted())
    }

    /// Largest image.
    pub fn image_bytes_max(&self) -> u64 {
        self.config.image_bytes_max
    }

    /// How many nodes should vote: an odd number, at most as configured.
    pub fn voters_wanted(&self) -> usize {
        self.voters_among(self.members.staying_count())
    }

    /// Whether the cluster was formed by a program with `ApplyRule::SizedDefaults`.
    pub fn is_new(&self) -> bool {
        self.config.is_new
    }

    /// The capacity that each member has reported. Each change makes a new `Arc`.
    pub fn capacities(&self) -> &Arc<Capacities> {
        &self.capacities
    }

    /// Whether the limits for inboxes may be about to rise: all members that have not reported their capacity are up.
    pub fn awaits_capacities(&self) -> bool {
        self.config.is_new
            && self.capacities.len() < self.members.count()
            && self.members.all().all(|member| member.up || self.capacities.contains_key(&member.node))
    }

    /// Whether a new image needs a copy on a node that is nearly full.
    pub fn is_short_of_space(&self) -> bool {
        let copy_targets = self.members.all().filter(|member| member.up && member.weight > 0);
        let full =
            copy_targets.clone().filter(|member| fill_level(&self.capacities, member.node) == FillLevel::Full).count();
        full > 0 && copy_targets.count() - full < usize::from(self.copies())
    }

    /// What is known of a member's versions at this log time. None is below the enabled one.
    pub fn version_range_of(&self, member: &Member, now: LogTime) -> VersionRange {
        self.versions.version_range_of(member, now, self.report_interval())
    }

    /// How often a member repeats its report until its version is enabled.
    pub fn report_interval(&self) -> Duration {
        versions::report_interval(self.members.count())
    }

    pub(crate) fn config(&self) -> &ClusterConfig {
        &self.config
    }

    pub(crate) fn versions(&self) -> &Versions {
        &self.versions
    }

    /// The member with the least memory; `None` until one has reported its capacity.
    pub(crate) fn smallest(&self) -> Option<NodeCapacity> {
        self.smallest
    }

    /// Checks lists of holders by the members as they are now.
    pub(crate) fn placement(&self) -> CopyPlacement<'_> {
        CopyPlacement::new(&self.members, &self.capacities, self.copies(), self.versions.enabled())
    }

    /// Images that may wait in one outbox.
    pub(crate) fn outbox_images_max(&self) -> u64 {
        OUTBOX_IMAGES_MAX.max(if self.config.is_new { self.config.inbox_max.images / OUTBOXES } else { 0 })
    }

    /// The image bytes that all disks together can store, given the number of copies.
    pub(crate) fn capacity_bytes(&self) -> u64 {
        self.capacities.values().fold(0, |sum: u64, capacity| sum.saturating_add(capacity.disk_bytes))
            / u64::from(self.copies())
    }

    /// For records that change a member and nothing else.
    pub(crate) fn members_mut(&mut self) -> &mut MemberTable {
        &mut self.members
    }

    /// Applies `RecordBody::Genesis`.
    pub(crate) fn apply_genesis(&mut self, index: LogIndex, body: &RecordBody) -> ApplyOutcome {
        let &RecordBody::Genesis { cluster, ref members, copies, image_bytes_max, is_new } = body else {
            unreachable!("called for the first record")
        };
        if self.id != ClusterId::UNKNOWN {
            return ApplyOutcome::Nothing; // Two leaders in a row may both have proposed it.
        }
        self.id = cluster;
        self.config = ClusterConfig {
            copies,
            image_bytes_max,
            gone_s: GONE_AFTER_S,
            voters: VOTERS_MIN.max(members.iter().filter(|member| member.voter).count() as u8),
            inbox_max: Amount { images: INBOX_IMAGES_MAX, bytes: INBOX_BYTES_MAX },
            is_new: self.config.is_new || is_new,
            ..self.config
        };
        self.members.init(index, members);
        ApplyOutcome::Formed
    }

    pub(crate) fn set(&mut self, settings: &ClusterSettings) {
        let config = &mut self.config;
        config.copies = settings.copies.unwrap_or(config.copies);
        config.image_bytes_max = settings.image_bytes_max.unwrap_or(config.image_bytes_max);
        config.gone_s = settings.gone_s.unwrap_or(config.gone_s);
        config.voters = settings.voters.unwrap_or(config.voters);
        config.inbox_max.images = settings.inbox_images_max.unwrap_or(config.inbox_max.images);
        config.inbox_max.bytes = settings.inbox_bytes_max.unwrap_or(config.inbox_max.bytes);
        config.has_own_images_max |= settings.inbox_images_max.is_some();
        config.has_own_bytes_max |= settings.inbox_bytes_max.is_some();
    }

    /// Applies `RecordBody::RepairRate`.
    pub(crate) fn set_repair_rate(&mut self, bytes_per_second: u64) -> ApplyOutcome {
        self.config.repair_rate_min = bytes_per_second;
        ApplyOutcome::Changed
    }

    /// Enables a version. Returns whether `ApplyRule::SizedDefaults` begins with it.
    pub(crate) fn enable(&mut self, version: Version, is_new: bool) -> bool {
        let rule = ApplyRule::SizedDefaults;
        let sets_defaults = !rule.applies_in(self.versions.enabled()) && rule.applies_in(version);
        if sets_defaults {
            self.config.is_new = is_new;
            self.config.has_own_images_max = self.config.inbox_max.images != INBOX_IMAGES_MAX;
            self.config.has_own_bytes_max = self.config.inbox_max.bytes != INBOX_BYTES_MAX;
        }
        self.versions.enable(version);
        sets_defaults
    }

    /// Applies `RecordBody::RingChange`.
    pub(crate) fn change_ring(&mut self, index: LogIndex, body: &RecordBody, now: LogTime) -> ApplyOutcome {
        match self.members.change(index, body, now) {
            Some(Comeback::Rejoined(node)) => self.versions.forget(node),
            Some(Comeback::Restarted(node)) => self.versions.reset_to_min_version(node),
            None => {}
        }
        ApplyOutcome::RingChanged
    }

    /// Applies `RecordBody::Probe`.
    pub(crate) fn record_version_report(&mut self, payload: &[u8], now: LogTime) -> ApplyOutcome {
        if let Some(VersionReport { node, incarnation, versions }) = VersionReport::decode(payload)
            && self.members.get(node).is_some_and(|member| member.incarnation == incarnation)
        {
            self.versions.record(node, versions, now);
        }
        ApplyOutcome::Nothing
    }

    /// Forgets the reports of versions.
    pub(crate) fn forget_version_reports(&mut self) {
        self.versions = Versions::restore(self.versions.enabled(), Vec::new());
    }

    /// Applies `RecordBody::Capacity`.
    pub(crate) fn record_capacity(&mut self, capacity: NodeCapacity) -> ApplyOutcome {
        if self.members.get(capacity.node).is_none() {
            return ApplyOutcome::Ignored;
        }
        Arc::make_mut(&mut self.capacities).insert(capacity.node, capacity);
        self.find_smallest();
        if self.config.is_new && self.capacities.len() == self.members.count() {
            self.raise_limits();
        }
        ApplyOutcome::Changed
    }

    /// Removes a member that no image names.
    pub(crate) fn remove(&mut self, index: LogIndex, node: NodeId) {
        self.members.remove(index, node);
        self.versions.forget(node);
        Arc::make_mut(&mut self.capacities).remove(&node);
        self.find_smallest();
    }

    /// Sets the enabled version without a record, even to an older one.
    #[cfg(test)]
    pub(crate) fn pretend_enabled(&mut self, version: Version) {
        self.versions = Versions::restore(version, self.versions.reports());
    }

    fn voters_among(&self, members: usize) -> usize {
        let count = usize::from(self.config.voters).min(members).max(1);
        count - usize::from(count.is_multiple_of(2))
    }

    fn find_smallest(&mut self) {
        self.smallest = self.capacities.values().min_by_key(|capacity| capacity.memory_bytes).copied();
    }

    /// Raises the inbox limits to half of memory and disks, unless an operator has set them. They never fall by
    /// themselves, since an inbox that drops its oldest images would lose some.
    fn raise_limits(&mut self) {
        let images = self.smallest.map_or(0, budget::waiting_images_max);
        let bytes = self.capacity_bytes();
        let ClusterConfig { inbox_max, has_own_images_max, has_own_bytes_max, .. } = &mut self.config;
        if !*has_own_images_max {
            inbox_max.images = inbox_max.images.max(images / 2);
        }
        if !*has_own_bytes_max {
            inbox_max.bytes = inbox_max.bytes.max(bytes / 2);
        }
    }
}
