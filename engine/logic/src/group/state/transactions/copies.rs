//! Re-replication: finds images that need another copy, and applies the records that add or remove holders.
//! `cluster::placement` has the rules for a single image.
//!
//! A member is removed only once no image names it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::cluster_change::{ClusterChange, ClusterSettings, LeaveMode, SeatChange};
use proto::condition::NodeCondition;
use proto::copies::{HOLDER_SETS_MAX, HolderSet, LastCopies, is_last_copy};
use proto::ids::{CoreId, Holder, InboxId, Incarnation, LogIndex, NodeId};
use proto::limits::LOST_RECORDS_MAX;
use proto::record::{HolderCopies, RecordBody};
use proto::ring::Member;

use super::key_order;
use crate::group::state::State;
use crate::group::state::cluster::Deficit;
use crate::group::state::images::{ImageEntry, ReceiverInboxes};
use crate::group::state::shared::ApplyRule;
use crate::group::state::shared::{ApplyOutcome, Freed, HolderList};
use crate::io::events::RepairPriority;
use crate::io::limits::STALE_HOLDER_SCAN_MAX;
use crate::io::mutant::Mutant;
use crate::io::view::{FillLevel, fill_level};

/// The most images that a refusal lists by name.
const NAMES_SHOWN: usize = 10;
/// The most forwards of an image that `urgency` checks for a waiting receiver.
const FORWARDS_CHECKED_MAX: usize = 16;

/// An undelivered image with too few copies, with all in one zone, or with one on a full node.
#[derive(Debug, PartialEq, Eq)]
pub struct CopyNeed {
    /// The image's record.
    pub index: LogIndex,
    /// The cursor at which a scan finds the image again.
    pub at: [u64; 2],
    /// How urgently the image needs the copy.
    pub urgency: RepairPriority,
    /// Bytes of a copy.
    pub length: u64,
    /// The name by which the ring places the copy, usually that of the first receiver.
    pub receiver: Arc<str>,
    /// The core of one of the holders. Using the same core on other nodes spreads the copies like the originals.
    pub core: CoreId,
    /// The nodes that already have a copy, or are fetching one.
    pub served: Vec<NodeId>,
    /// If the image has enough copies: the zone in which they all are.
    pub crowded_zone: Option<String>,
    /// The image has enough copies, but a holder's node is full: see `State::is_relieved_by`.
    pub is_rebalancing: bool,
    /// The image has enough copies, but this holder cannot repair its copy.
    pub replaced: Option<Holder>,
}

/// What the leader proposes, and the status shows.
impl State {
    /// Fills in what a node's condition says about copies.
    pub fn count_copies(&self, condition: &mut NodeCondition) {
        condition.damaged_retained = self.images.damaged_retained();
        self.cluster.placement().count(self.images.holder_lists(), condition);
        let sets = self.holder_sets();
        condition.holder_sets = if sets.len() <= HOLDER_SETS_MAX { Some(sets) } else { None };
    }

    /// Where all images are.
    pub fn holder_sets(&self) -> Vec<HolderSet> {
        let mut counts: BTreeMap<Vec<NodeId>, u64> = BTreeMap::new();
        for (holders, images) in self.images.holder_lists() {
            *counts.entry(self.members().storing_nodes(holders)).or_default() += images;
        }
        counts.retain(|nodes, _| !nodes.is_empty());
        counts.into_iter().map(|(nodes, images)| HolderSet::new(nodes, images)).collect()
    }

    /// Undelivered images that too few nodes store. Damaged ones do not count: nobody can copy them.
    pub fn under_replicated(&self) -> u64 {
        let placement = self.cluster.placement();
        self.count_images(|holders| placement.is_under_replicated(holders))
    }

    /// The number of images whose holders are all obsolete, but that no record has marked as damaged yet.
    pub fn unconfirmed_losses(&self) -> u64 {
        if Mutant::RejoinUncounted.is_planted() {
            return 0;
        }
        self.count_images(|holders| !holders.complete.is_empty() && self.members().storing_nodes(holders).is_empty())
    }

    /// Undelivered images with a copy on a node that is down. Until that node is gone, they do not have too few.
    pub fn copies_down(&self) -> u64 {
        let is_down = |holder: &Holder| self.members().member_of(holder).is_some_and(|member| !member.up);
        self.count_images(|holders| holders.complete.iter().any(is_down))
    }

    /// Whether some image has enough copies, but one of them should move to another zone or to an emptier node.
    pub fn has_copies_to_move(&self) -> bool {
        self.cluster.placement().has_moves(self.images.holder_lists().map(|(holders, _)| holders))
    }

    /// Whether a copy on this member would relieve a full holder of that record.
    pub fn is_relieved_by(&self, index: LogIndex, member: &Member) -> bool {
        self.images
            .holders_of(index)
            .is_some_and(|whole| self.cluster.placement().full_holder_to_replace(whole, member).is_some())
    }

    /// How urgently an owner needs another copy. Copies on the node `besides` do not count.
    pub(crate) fn urgency(&self, index: LogIndex, image: &ImageEntry, besides: Option<NodeId>) -> RepairPriority {
        let mut forwards = self.images.forwards_of(index).take(FORWARDS_CHECKED_MAX);
        let waits = image.waiting_count > 0 || forwards.any(|forward| self.images.at(forward).waiting_count > 0);
        RepairPriority { copies: self.sources(&image.holders, besides), is_received: !waits }
    }

    /// The values of `RepairPriority::copies` of the images that need another holder.
    pub fn urgency_levels(&self) -> BTreeSet<u8> {
        let placement = self.cluster.placement();
        let lists = self.images.holder_lists().map(|(holders, _)| holders);
        let wanting =
            lists.filter(|holders| !holders.complete.is_empty() && placement.deficit_after_copies(holders).is_some());
        wanting.map(|holders| self.sources(holders, None)).collect()
    }

    /// Bytes of all copies that images lack.
    pub fn missing_bytes(&self) -> u64 {
        let placement = self.cluster.placement();
        self.images.holder_list_bytes().map(|(holders, bytes)| placement.missing_copies(holders) as u64 * bytes).sum()
    }

    fn sources(&self, holders: &HolderList, besides: Option<NodeId>) -> u8 {
        let others = holders.complete.iter().filter(|holder| Some(holder.address.node) != besides);
        match others.filter(|holder| self.members().is_up(holder)).count() {
            0 => u8::MAX,
            count => count as u8,
        }
    }

    /// Looks at up to `count` images from `from` on. Returns those that need another holder, and where to continue, if
    /// images are left.
    pub fn copy_needs(&self, from: LogIndex, count: usize) -> (Vec<CopyNeed>, Option<[u64; 2]>) {
        self.copy_needs_among(self.images.from(from).map(|(index, entry)| ([index.0, 0], index, entry)), count)
    }

    /// As `copy_needs`, for the images that wait, by inbox and place. They may be few among many that are retained.
    pub fn copy_needs_in_inboxes(&self, from: [u64; 2], count: usize) -> (Vec<CopyNeed>, Option<[u64; 2]>) {
        let owners = self.inboxes.places().from(from).filter_map(|[inbox, place, record]| {
            self.images.owner_of(LogIndex(record)).map(|owner| ([inbox, place], owner.owner, owner))
        });
        self.copy_needs_among(owners, count)
    }

    fn copy_needs_among(
        &self,
        images: impl Iterator<Item = ([u64; 2], LogIndex, ImageEntry)>,
        count: usize,
    ) -> (Vec<CopyNeed>, Option<[u64; 2]>) {
        let placement = self.cluster.placement();
        let mut found = Vec::new();
        for (examined, (at, index, entry)) in images.enumerate() {
            if examined == count {
                return (found, Some(at));
            }
            // A new copy without a source would keep the image from being marked as damaged.
            let has_source = entry.holders.complete.iter().any(|holder| !self.members().is_obsolete(holder));
            if !has_source {
                continue;
            }
            let deficit = placement.deficit_after_copies(&entry.holders);
            let crowded_zone = match deficit {
                None => continue,
                Some(Deficit::Copy | Deficit::FreeSpace) => None,
                Some(Deficit::CopyOutside(zone)) => Some(zone.to_owned()),
            };
            let is_rebalancing = matches!(deficit, Some(Deficit::FreeSpace));
            found.push(CopyNeed { at, crowded_zone, is_rebalancing, ..self.copy_need(index, &entry) });
        }
        (found, None)
    }

    /// What the image of a record needs so that this holder can go. `None` if it is gone, or a new copy is under way.
    pub fn replacement_need(&self, index: LogIndex, replaced: Holder) -> Option<CopyNeed> {
        let entry = self
            .images
            .get(index)
            .filter(|entry| self.cluster.placement().needs_replacement(&entry.holders, &replaced))?;
        Some(CopyNeed { replaced: Some(replaced), ..self.copy_need(index, &entry) })
    }

    /// Looks at up to `count` records from `from` on whose receivers have not all acknowledged. Returns a record that
    /// removes a holder from up to `LOST_RECORDS_MAX` of them, if one is not needed any more; and where to continue, if
    /// records are left. A node that leaves keeps its last copies, as judged by `reads_all`.
    pub fn next_holder_removal(
        &self,
        from: LogIndex,
        count: usize,
        mut reads_all: impl FnMut(NodeId) -> bool,
    ) -> (Option<RecordBody>, Option<LogIndex>) {
        let members = self.members();
        let placement = self.cluster.placement();
        let leaving = |node| members.get(node).map(|member| member.leaving);
        // Two leaving nodes must not rely on each other's copies.
        let mut is_kept = |holders: &HolderList, node| {
            leaving(node) == Some(LeaveMode::Safely)
                && !Mutant::ReleaseLastCopy.is_planted()
                && !Mutant::ReleaseUnjudged.is_planted()
                && is_last_copy(node, &members.storing_nodes(holders), |other| {
                    leaving(other) == Some(LeaveMode::No) && reads_all(other)
                })
        };
        let mut is_needed = |holders: &HolderList, holder: &Holder| {
            let is_over = members.is_obsolete(holder) && members.may_lose(holders, holder);
            !is_over && (!placement.is_superfluous(holders, holder) || is_kept(holders, holder.address.node))
        };
        let mut lists = self.images.holder_lists();
        if from.0 == 0 && lists.all(|(holders, _)| holders.all().all(|holder| is_needed(holders, &holder))) {
            return (None, None);
        }
        let mut found: Option<HolderCopies> = None;
        let mut next = None;
        for (examined, (index, entry)) in self.images.from(from).enumerate() {
            if examined == count || found.as_ref().is_some_and(|found| found.records.len() == LOST_RECORDS_MAX) {
                next = Some(index);
                break;
            }
            for holder in entry.holders.all().filter(|holder| !is_needed(&entry.holders, holder)) {
                let found = found.get_or_insert_with(|| HolderCopies { holder, records: Vec::new() });
                if found.holder == holder {
                    found.records.push(index);
                }
            }
        }
        let record = found.map(|found| {
            if members.is_obsolete(&found.holder) { RecordBody::Lost(found) } else { RecordBody::Released(found) }
        });
        (record, next)
    }

    fn count_images(&self, matches: impl Fn(&HolderList) -> bool) -> u64 {
        self.images.holder_lists().filter(|(holders, _)| matches(holders)).map(|(_, count)| count).sum()
    }

    fn copy_need(&self, index: LogIndex, entry: &ImageEntry) -> CopyNeed {
        // Its receivers may all be unregistered, with only forwards still needing it.
        let receiver = self.placement_name(entry).unwrap_or_else(|| entry.id.to_string().into());
        let served =
            entry.holders.all().filter(|holder| self.members().is_staying(holder)).map(|holder| holder.address.node);
        CopyNeed {
            index,
            at: [index.0, 0],
            urgency: self.urgency(index, entry, None),
            length: entry.fingerprint.length,
            receiver,
            core: entry.holders.complete.first().map_or(CoreId(0), |holder| holder.address.core),
            served: served.collect(),
            crowded_zone: None,
            is_rebalancing: false,
            replaced: None,
        }
    }

    /// The name by which the ring places an image.
    fn placement_name(&self, entry: &ImageEntry) -> Option<Arc<str>> {
        let mut inboxes = entry.receivers.as_slice().iter().filter_map(|&inbox| self.inboxes.get(inbox));
        let receiver = &inboxes.find(|inbox| inbox.is_queue())?.name;
        let is_home_filling = self
            .ring()
            .home(receiver)
            .is_some_and(|home| fill_level(self.cluster.capacities(), home.node) > FillLevel::Low);
        Some(if is_home_filling || self.inboxes.pools().contains_key(receiver) {
            entry.id.to_string().into()
        } else {
            receiver.clone()
        })
    }
}

/// Records about copies. Each is validated again: the holders may have changed since it was proposed.
impl State {
    /// Applies `RecordBody::Copying` or `Replacing`.
    pub(crate) fn begin_copies(&mut self, record: &HolderCopies, replaced: Option<&Holder>) -> ApplyOutcome {
        let mut begun = Vec::new();
        let mut freed = Vec::new();
        if !self.members().is_up(&record.holder) {
            return ApplyOutcome::Copying(begun, freed);
        }
        let placement = self.cluster.placement();
        for &index in &record.records {
            let Some(entry) = self.images.get(index) else { continue };
            let Some(change) = placement.begin_copy(&entry.holders, record.holder, replaced) else { continue };
            if !change.released.is_empty() {
                freed.push(Freed { image: entry.id, index, holders: change.released.into() });
            }
            begun.push(index);
            self.images.set_holders(index, &change.holders);
        }
        ApplyOutcome::Copying(begun, freed)
    }

    /// Applies `RecordBody::Copied` or `Replaced`.
    pub(crate) fn finish_copies(&mut self, record: &HolderCopies, replaced: Option<&Holder>) -> ApplyOutcome {
        let mut freed = Vec::new();
        let placement = self.cluster.placement();
        for &index in &record.records {
            let Some(entry) = self.images.get(index) else { continue };
            let home = || Some(self.ring().home(&self.placement_name(&entry)?)?.node);
            let Some(change) = placement.finish_copy(&entry.holders, record.holder, replaced, home) else { continue };
            if !change.released.is_empty() {
                freed.push(Freed { image: entry.id, index, holders: change.released.into() });
            }
            self.images.set_holders(index, &change.holders);
        }
        ApplyOutcome::Copied(freed)
    }

    /// Applies `RecordBody::Released`.
    pub(crate) fn release(&mut self, record: &HolderCopies) -> ApplyOutcome {
        let mut freed = Vec::new();
        let placement = self.cluster.placement();
        for &index in &record.records {
            let Some(entry) = self.images.get(index) else { continue };
            if placement.is_superfluous(&entry.holders, &record.holder) {
                freed.push(Freed { image: entry.id, index, holders: [record.holder].into() });
                self.images.set_holders(index, &entry.holders.without(record.holder));
            }
        }
        ApplyOutcome::Copied(freed)
    }

    /// Removes a holder from records that name it. At most one of them loses its last holder.
    pub(crate) fn remove_lost_holder(&mut self, index: LogIndex, record: &HolderCopies) -> ApplyOutcome {
        let mut changed = Vec::new();
        let mut damaged = None;
        for &lost in &record.records {
            let Some(entry) =
                self.images.get(lost).filter(|entry| self.members().may_lose(&entry.holders, &record.holder))
            else {
                continue;
            };
            let is_last = entry.holders.complete == [record.holder];
            if is_last && damaged.is_some() {
                continue;
            }
            let HolderList { mut complete, mut incoming } = HolderList::clone(&entry.holders);
            complete.retain(|holder| *holder != record.holder);
            let over = incoming.extract_if(.., |holder| is_last || *holder == record.holder);
            let over: Vec<Holder> = over.chain([record.holder]).collect();
            changed.push(Freed { image: entry.id, index: lost, holders: over.into() });
            self.images.set_holders(lost, &HolderList { complete, incoming });
            damaged = if is_last { self.images.get(lost) } else { damaged };
        }
        let notified = damaged
            .filter(|entry| entry.waiting_count > 0)
            .and_then(|entry| self.notify_sender_of_damage(index, entry));
        ApplyOutcome::Lost(changed, notified)
    }

    /// Applies `RecordBody::Found`.
    pub(crate) fn mark_found(&mut self, record: &HolderCopies) -> ApplyOutcome {
        let mut found = Vec::new();
        for &index in &record.records {
            let lost = self.images.image_at(index).and_then(|(image, _)| self.images.lost_record_of(image));
            if lost == Some(index) && self.members().is_living(&record.holder) {
                self.images.set_holders(index, &HolderList { complete: vec![record.holder], incoming: Vec::new() });
                found.push(index);
            }
        }
        ApplyOutcome::Copying(found, Vec::new())
    }

    /// Puts a damaged image into the inbox of its sender, if the sender is registered and not a receiver itself.
    fn notify_sender_of_damage(&mut self, index: LogIndex, damaged: ImageEntry) -> Option<InboxId> {
        let inbox = self.inboxes.id_of(&damaged.sender)?;
        if damaged.receivers.as_slice().contains(&inbox) {
            return None;
        }
        key_order::enqueue(self, inbox, index, damaged.fingerprint.length, 0);
        let notice = ImageEntry {
            receivers: ReceiverInboxes::One(inbox),
            waiting_count: 1,
            retained_count: 0,
            owner: index,
            input: None,
            accepted_at: self.apply_context().acceptance_time(),
            ..damaged
        };
        if ApplyRule::SharedNotices.applies_in(self.enabled()) {
            self.images.insert_sharing(index, &notice);
        } else {
            // As a snapshot without pages would restore it.
            let description = self.descriptions().get(notice.described).unwrap_or_default();
            self.images.insert(index, notice, &description);
        }
        Some(inbox)
    }
}

/// Members that leave.
impl State {
    /// Why a change is not possible now, with the remedy.
    pub fn why_cannot_change_cluster(&self, change: &ClusterChange) -> Option<String> {
        let node = match change {
            ClusterChange::Set(ClusterSettings { copies, .. }) => {
                let copies = usize::from((*copies)?);
                let nodes = self.members().staying_count();
                let text = format!("{copies} copies need as many nodes, and this cluster has {nodes}");
                return if copies > nodes { Some(text) } else { None };
            }
            ClusterChange::Grant(grant) => return self.keys.why_cannot_grant(grant),
            ClusterChange::Revoke(_) | ClusterChange::Require(_) => return None,
            ClusterChange::Gone(node)
            | ClusterChange::Seat(SeatChange { node, .. })
            | ClusterChange::Leave(node, _) => *node,
        };
        let Some(member) = self.ring().member(node) else { return Some(format!("this cluster has no node {node}")) };
        match change {
            ClusterChange::Gone(_) if member.up => {
                Some(format!("node {node} is running: stop it first, then repeat this command"))
            }
            ClusterChange::Leave(..) => self.members().why_cannot_leave(node),
            _ => None,
        }
    }

    /// Whether a member can be removed: it leaves, does not vote, and no record names it.
    pub fn is_removable(&self, member: &Member) -> bool {
        let is_named = self.images.has_holder_on(member.node) && !Mutant::RemoveWhileNamed.is_planted();
        member.leaving != LeaveMode::No && !member.voter && !is_named
    }

    /// Applies `RecordBody::Removed`, if the member is free.
    pub(crate) fn remove_member(&mut self, index: LogIndex, node: NodeId, incarnation: Incarnation) -> ApplyOutcome {
        if !self
            .members()
            .get(node)
            .is_some_and(|member| member.incarnation == incarnation && self.is_removable(member))
        {
            return ApplyOutcome::Ignored;
        }
        self.cluster.remove(index, node);
        ApplyOutcome::Removed(node)
    }

    /// The names of some images whose last copy is on this node, for a refusal.
    pub fn names_of_last_copies(&self, node: NodeId, last: &LastCopies) -> Vec<String> {
        let is_only_here = |holders: &HolderList| {
            is_last_copy(node, &self.members().storing_nodes(holders), |other| {
                !last.unconfirmed_holders.contains(&other)
            })
        };
        let oldest = self.images.from(LogIndex(0)).take(STALE_HOLDER_SCAN_MAX);
        let mut names = Vec::new();
        for (_, entry) in oldest.filter(|(_, entry)| is_only_here(&entry.holders)).take(NAMES_SHOWN) {
            names.push(match self.images.descriptions().get(entry.described) {
                Some(description) => format!("{:?} from {}", description.name(), entry.sender),
                None => format!("{} from {}", entry.id, entry.sender),
            });
        }
        if last.images > names.len() as u64 {
            names.push("...".to_owned());
        }
        names
    }
}

#[cfg(test)]
#[path = "copies_test.rs"]
mod tests;
