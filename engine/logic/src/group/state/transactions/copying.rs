//! Who has the bytes of waiting and retained images, and who is getting them. `cluster::placement` judges one image.
//!
//! A member is removed only once no image names it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::condition::Condition;
use proto::copies::{HOLDER_SETS_MAX, HolderSet, LastCopies, is_last_copy};
use proto::ids::{CoreId, Holder, InboxId, Incarnation, LogIndex, NodeId};
use proto::limits::LOST_MAX;
use proto::members::{ClusterChange, Leaving, Seat, Settings};
use proto::record::{Copies, RecordBody};
use proto::ring::Member;

use crate::group::state::State;
use crate::group::state::cluster::Lack;
use crate::group::state::images::{Image, Receivers};
use crate::group::state::shared::ApplyRule;
use crate::group::state::shared::{Freed, Holders, Outcome};
use crate::seam::io::Urgency;
use crate::seam::limits::FORMER_LOOKS_MAX;
use crate::seam::mutant::Mutant;
use crate::seam::view::{Fill, fill_of};

/// Images that a refusal names.
const NAMES_SHOWN: usize = 10;
/// Forwards of an image that are asked whether they wait.
const FORWARD_LOOKS_MAX: usize = 16;

/// An undelivered image with too few copies, with all in one zone, or with one on a full node.
#[derive(Debug, PartialEq, Eq)]
pub struct Wanting {
    /// Its record.
    pub index: LogIndex,
    /// Where a search finds it again.
    pub at: [u64; 2],
    /// How soon it needs the copy.
    pub urgency: Urgency,
    /// Bytes of a copy.
    pub length: u64,
    /// Its first receiver: where it is on the ring, a copy serves best.
    pub receiver: Arc<str>,
    /// The core of one of its holders. Copies on its counterparts are spread as the originals are.
    pub core: CoreId,
    /// Nodes that need none.
    pub served: Vec<NodeId>,
    /// If it has enough copies: the zone in which they all are.
    pub crowded: Option<String>,
    /// It lacks nothing, but a holder is full: see `State::is_relieved_by`.
    pub is_relief: bool,
    /// It lacks nothing, but this holder cannot repair its copy.
    pub yielding: Option<Holder>,
}

/// What the leader proposes, and the status shows.
impl State {
    /// Fills in what a node's condition says about copies.
    pub fn count_copies(&self, condition: &mut Condition) {
        condition.damaged_retained = self.images.damaged_retained();
        self.cluster.placement().count(self.images.lists_of_holders(), condition);
        let sets = self.holder_sets();
        condition.holder_sets = (sets.len() <= HOLDER_SETS_MAX).then_some(sets);
    }

    /// Where all images are.
    pub fn holder_sets(&self) -> Vec<HolderSet> {
        let mut counts: BTreeMap<Vec<NodeId>, u64> = BTreeMap::new();
        for (holders, images) in self.images.lists_of_holders() {
            *counts.entry(self.members().storing(holders)).or_default() += images;
        }
        counts.retain(|nodes, _| !nodes.is_empty());
        counts.into_iter().map(|(nodes, images)| HolderSet::new(nodes, images)).collect()
    }

    /// Undelivered images that too few nodes store. Damaged ones do not count: nobody can copy them.
    pub fn few_copies(&self) -> u64 {
        let placement = self.cluster.placement();
        self.count_images(|holders| placement.has_few(holders))
    }

    /// Images whose holders are all over, and that no record has called damaged yet.
    pub fn unconfirmed_losses(&self) -> u64 {
        if Mutant::RejoinUncounted.is_planted() {
            return 0;
        }
        self.count_images(|holders| !holders.whole.is_empty() && self.members().storing(holders).is_empty())
    }

    /// Undelivered images with a copy on a node that is down. Until that node is gone, they do not have too few.
    pub fn copies_down(&self) -> u64 {
        let is_down = |holder: &Holder| self.members().of(holder).is_some_and(|member| !member.up);
        self.count_images(|holders| holders.whole.iter().any(is_down))
    }

    /// Whether some image has enough copies, but would better have one of them in another zone or on an emptier node.
    pub fn has_copies_to_move(&self) -> bool {
        self.cluster.placement().has_moves(self.images.lists_of_holders().map(|(holders, _)| holders))
    }

    /// Whether a copy on this member would relieve a full holder of that record.
    pub fn is_relieved_by(&self, index: LogIndex, member: &Member) -> bool {
        self.images.holders_of(index).is_some_and(|whole| self.cluster.placement().relieved(whole, member).is_some())
    }

    /// How soon an owner needs another copy beside those on other nodes than `besides`.
    pub(crate) fn urgency(&self, index: LogIndex, image: &Image, besides: Option<NodeId>) -> Urgency {
        let mut forwards = self.images.forwards_of(index).take(FORWARD_LOOKS_MAX);
        let waits = image.left > 0 || forwards.any(|forward| self.images.at(forward).left > 0);
        Urgency { copies: self.sources(&image.holders, besides), is_received: !waits }
    }

    /// The values of `Urgency::copies` of the images that need another holder.
    pub fn wanted_levels(&self) -> BTreeSet<u8> {
        let placement = self.cluster.placement();
        let lists = self.images.lists_of_holders().map(|(holders, _)| holders);
        let wanting = lists.filter(|holders| !holders.whole.is_empty() && placement.lack_later(holders).is_some());
        wanting.map(|holders| self.sources(holders, None)).collect()
    }

    /// Bytes of all copies that images lack.
    pub fn missing_bytes(&self) -> u64 {
        let placement = self.cluster.placement();
        self.images.bytes_of_holders().map(|(holders, bytes)| placement.missing(holders) as u64 * bytes).sum()
    }

    fn sources(&self, holders: &Holders, besides: Option<NodeId>) -> u8 {
        let others = holders.whole.iter().filter(|holder| Some(holder.address.node) != besides);
        match others.filter(|holder| self.members().is_up(holder)).count() {
            0 => u8::MAX,
            count => count as u8,
        }
    }

    /// Looks at up to `count` images from `from` on. Returns those that need another holder, and where to continue, if
    /// images are left.
    pub fn wanting(&self, from: LogIndex, count: usize) -> (Vec<Wanting>, Option<[u64; 2]>) {
        self.wanting_among(self.images.from(from).map(|(index, ready)| ([index.0, 0], index, ready)), count)
    }

    /// The same for the images that wait, by inbox and place. They may be few among many that are retained.
    pub fn wanting_in_inboxes(&self, from: [u64; 2], count: usize) -> (Vec<Wanting>, Option<[u64; 2]>) {
        let owners = self.inboxes.places().from(from).filter_map(|[inbox, place, record]| {
            self.images.owner_of(LogIndex(record)).map(|owner| ([inbox, place], owner.owner, owner))
        });
        self.wanting_among(owners, count)
    }

    fn wanting_among(
        &self,
        images: impl Iterator<Item = ([u64; 2], LogIndex, Image)>,
        count: usize,
    ) -> (Vec<Wanting>, Option<[u64; 2]>) {
        let placement = self.cluster.placement();
        let mut found = Vec::new();
        for (looked, (at, index, ready)) in images.enumerate() {
            if looked == count {
                return (found, Some(at));
            }
            // A new copy of nothing would keep the image from being called damaged.
            let has_source = ready.holders.whole.iter().any(|holder| !self.members().is_over(holder));
            let lack = placement.lack_later(&ready.holders).filter(|_| has_source);
            let crowded = match lack {
                None => continue,
                Some(Lack::Copy | Lack::Room) => None,
                Some(Lack::CopyOutside(zone)) => Some(zone.to_owned()),
            };
            let is_relief = matches!(lack, Some(Lack::Room));
            found.push(Wanting { at, crowded, is_relief, ..self.wanting_copy(index, &ready) });
        }
        (found, None)
    }

    /// What the image of a record needs so that this holder can go. `None` if it is gone, or a new copy is under way.
    pub fn wanting_instead_of(&self, index: LogIndex, yielding: Holder) -> Option<Wanting> {
        let ready = self
            .images
            .get(index)
            .filter(|ready| self.cluster.placement().needs_successor(&ready.holders, &yielding))?;
        Some(Wanting { yielding: Some(yielding), ..self.wanting_copy(index, &ready) })
    }

    /// Looks at up to `count` records from `from` on whose receivers have not all acknowledged. Returns a record that
    /// removes a holder from up to `LOST_MAX` of them, if one is not needed any more; and where to continue, if records
    /// are left. A node that leaves keeps its last copies, as judged by `reads_all`.
    pub fn superfluous(
        &self,
        from: LogIndex,
        count: usize,
        mut reads_all: impl FnMut(NodeId) -> bool,
    ) -> (Option<RecordBody>, Option<LogIndex>) {
        let members = self.members();
        let placement = self.cluster.placement();
        let leaving = |node| members.get(node).map(|member| member.leaving);
        // Two that leave must not rely on each other.
        let mut is_kept = |holders: &Holders, node| {
            leaving(node) == Some(Leaving::Safely)
                && !Mutant::ReleaseLastCopy.is_planted()
                && !Mutant::ReleaseUnjudged.is_planted()
                && is_last_copy(node, &members.storing(holders), |other| {
                    leaving(other) == Some(Leaving::No) && reads_all(other)
                })
        };
        let mut is_needed = |holders: &Holders, holder: &Holder| {
            let is_over = members.is_over(holder) && members.may_lose(holders, holder);
            !is_over && (!placement.is_superfluous(holders, holder) || is_kept(holders, holder.address.node))
        };
        let mut lists = self.images.lists_of_holders();
        if from.0 == 0 && lists.all(|(holders, _)| holders.all().all(|holder| is_needed(holders, &holder))) {
            return (None, None);
        }
        let mut found: Option<Copies> = None;
        let mut next = None;
        for (looked, (index, ready)) in self.images.from(from).enumerate() {
            if looked == count || found.as_ref().is_some_and(|found| found.records.len() == LOST_MAX) {
                next = Some(index);
                break;
            }
            for holder in ready.holders.all().filter(|holder| !is_needed(&ready.holders, holder)) {
                let found = found.get_or_insert_with(|| Copies { holder, records: Vec::new() });
                if found.holder == holder {
                    found.records.push(index);
                }
            }
        }
        let record = found.map(|found| match members.is_over(&found.holder) {
            true => RecordBody::Lost(found),
            false => RecordBody::Released(found),
        });
        (record, next)
    }

    fn count_images(&self, is_meant: impl Fn(&Holders) -> bool) -> u64 {
        self.images.lists_of_holders().filter(|(holders, _)| is_meant(holders)).map(|(_, count)| count).sum()
    }

    fn wanting_copy(&self, index: LogIndex, ready: &Image) -> Wanting {
        // Only forwards may be left to need it.
        let receiver = self.placed_by(ready).unwrap_or_else(|| ready.image.to_string().into());
        let served =
            ready.holders.all().filter(|holder| self.members().is_staying(holder)).map(|holder| holder.address.node);
        Wanting {
            index,
            at: [index.0, 0],
            urgency: self.urgency(index, ready, None),
            length: ready.fingerprint.length,
            receiver,
            core: ready.holders.whole.first().map_or(CoreId(0), |holder| holder.address.core),
            served: served.collect(),
            crowded: None,
            is_relief: false,
            yielding: None,
        }
    }

    /// The name by which the ring places an image.
    fn placed_by(&self, ready: &Image) -> Option<Arc<str>> {
        let mut inboxes = ready.receivers.as_slice().iter().filter_map(|&inbox| self.inboxes.get(inbox));
        let receiver = &inboxes.find(|inbox| inbox.is_queue())?.name;
        let lacks_room =
            self.ring().home(receiver).is_some_and(|home| fill_of(self.cluster.capacities(), home.node) > Fill::Low);
        Some(if lacks_room || self.inboxes.pools().contains(receiver) {
            ready.image.to_string().into()
        } else {
            receiver.clone()
        })
    }
}

/// Records about copies. Each is judged again: the holders may have changed since it was proposed.
impl State {
    /// Applies `RecordBody::Copying` or `Replacing`.
    pub(crate) fn begin_copies(&mut self, record: &Copies, yielding: Option<&Holder>) -> Outcome {
        let mut begun = Vec::new();
        let mut freed = Vec::new();
        if !self.members().is_up(&record.holder) {
            return Outcome::Copying(begun, freed);
        }
        let placement = self.cluster.placement();
        for &index in &record.records {
            let Some(ready) = self.images.get(index) else { continue };
            let Some(change) = placement.begin_copy(&ready.holders, record.holder, yielding) else { continue };
            if !change.over.is_empty() {
                freed.push(Freed { image: ready.image, index, holders: change.over.into() });
            }
            begun.push(index);
            self.images.set_holders(index, &change.holders);
        }
        Outcome::Copying(begun, freed)
    }

    /// Applies `RecordBody::Copied` or `Replaced`.
    pub(crate) fn finish_copies(&mut self, record: &Copies, yielding: Option<&Holder>) -> Outcome {
        let mut freed = Vec::new();
        let placement = self.cluster.placement();
        for &index in &record.records {
            let Some(ready) = self.images.get(index) else { continue };
            let home = || Some(self.ring().home(&self.placed_by(&ready)?)?.node);
            let Some(change) = placement.finish_copy(&ready.holders, record.holder, yielding, home) else { continue };
            if !change.over.is_empty() {
                freed.push(Freed { image: ready.image, index, holders: change.over.into() });
            }
            self.images.set_holders(index, &change.holders);
        }
        Outcome::Copied(freed)
    }

    /// Applies `RecordBody::Released`.
    pub(crate) fn release(&mut self, record: &Copies) -> Outcome {
        let mut freed = Vec::new();
        let placement = self.cluster.placement();
        for &index in &record.records {
            let Some(ready) = self.images.get(index) else { continue };
            if placement.is_superfluous(&ready.holders, &record.holder) {
                freed.push(Freed { image: ready.image, index, holders: [record.holder].into() });
                self.images.set_holders(index, &ready.holders.without(record.holder));
            }
        }
        Outcome::Copied(freed)
    }

    /// Removes a holder from records that name it. At most one of them loses its last holder.
    pub(crate) fn lose(&mut self, index: LogIndex, record: &Copies) -> Outcome {
        let mut changed = Vec::new();
        let mut damaged = None;
        for &lost in &record.records {
            let Some(ready) =
                self.images.get(lost).filter(|ready| self.members().may_lose(&ready.holders, &record.holder))
            else {
                continue;
            };
            let is_last = ready.holders.whole == [record.holder];
            if is_last && damaged.is_some() {
                continue;
            }
            let Holders { mut whole, mut coming } = Holders::clone(&ready.holders);
            whole.retain(|holder| *holder != record.holder);
            let over = coming.extract_if(.., |holder| is_last || *holder == record.holder);
            let over: Vec<Holder> = over.chain([record.holder]).collect();
            changed.push(Freed { image: ready.image, index: lost, holders: over.into() });
            self.images.set_holders(lost, &Holders { whole, coming });
            damaged = if is_last { self.images.get(lost) } else { damaged };
        }
        let told = damaged.filter(|ready| ready.left > 0).and_then(|ready| self.tell_sender(index, ready));
        Outcome::Lost(changed, told)
    }

    /// Applies `RecordBody::Found`.
    pub(crate) fn find_again(&mut self, record: &Copies) -> Outcome {
        let mut found = Vec::new();
        for &index in &record.records {
            let lost = self.images.image_at(index).and_then(|(image, _)| self.images.lost_record_of(image));
            if lost == Some(index) && self.members().is_living(&record.holder) {
                self.images.set_holders(index, &Holders { whole: vec![record.holder], coming: Vec::new() });
                found.push(index);
            }
        }
        Outcome::Copying(found, Vec::new())
    }

    /// Puts a damaged image into the inbox of its sender, if the sender is registered and not a receiver itself.
    fn tell_sender(&mut self, index: LogIndex, damaged: Image) -> Option<InboxId> {
        let inbox = self.inboxes.id_of(&damaged.sender)?;
        if damaged.receivers.as_slice().contains(&inbox) {
            return None;
        }
        self.inboxes.push(inbox, index, damaged.fingerprint.length);
        let notice = Image {
            receivers: Receivers::One(inbox),
            left: 1,
            kept: 0,
            owner: index,
            input: None,
            log_ms: self.now().acceptance_ms(),
            ..damaged
        };
        if ApplyRule::SharedNotices.holds_in(self.enabled()) {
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
    pub fn fault_of_change(&self, change: &ClusterChange) -> Option<String> {
        let node = match change {
            ClusterChange::Set(Settings { copies, .. }) => {
                let (copies, nodes) = (usize::from((*copies)?), self.members().staying());
                let text = format!("{copies} copies need as many nodes, and this cluster has {nodes}");
                return (copies > nodes).then_some(text);
            }
            ClusterChange::Grant(grant) => return self.keys.fault_of_grant(grant),
            ClusterChange::Revoke(_) | ClusterChange::Require(_) => return None,
            ClusterChange::Gone(node) | ClusterChange::Seat(Seat { node, .. }) | ClusterChange::Leave(node, _) => *node,
        };
        let Some(member) = self.ring().member(node) else { return Some(format!("this cluster has no node {node}")) };
        match change {
            ClusterChange::Gone(_) if member.up => {
                Some(format!("node {node} is running: stop it first, then repeat this command"))
            }
            ClusterChange::Leave(..) => self.members().fault_of_leaving(node),
            _ => None,
        }
    }

    /// Whether a member can be removed: it leaves, does not vote, and no record names it.
    pub fn is_free(&self, member: &Member) -> bool {
        let is_named = self.images.names(member.node) && !Mutant::RemoveWhileNamed.is_planted();
        member.leaving != Leaving::No && !member.voter && !is_named
    }

    /// Applies `RecordBody::Removed`, if the member is free.
    pub(crate) fn remove_member(&mut self, index: LogIndex, node: NodeId, incarnation: Incarnation) -> Outcome {
        if !self.members().get(node).is_some_and(|member| member.incarnation == incarnation && self.is_free(member)) {
            return Outcome::Ignored;
        }
        self.cluster.remove(index, node);
        Outcome::Removed(node)
    }

    /// The names of some of these images.
    pub fn names_of_last_copies(&self, node: NodeId, last: &LastCopies) -> Vec<String> {
        let is_only_here = |holders: &Holders| {
            is_last_copy(node, &self.members().storing(holders), |other| !last.doubted.contains(&other))
        };
        let oldest = self.images.from(LogIndex(0)).take(FORMER_LOOKS_MAX);
        let mut names = Vec::new();
        for (_, ready) in oldest.filter(|(_, ready)| is_only_here(&ready.holders)).take(NAMES_SHOWN) {
            names.push(match self.images.descriptions().get(ready.described) {
                Some(description) => format!("{:?} from {}", description.name(), ready.sender),
                None => format!("{} from {}", ready.image, ready.sender),
            });
        }
        if last.images > names.len() as u64 {
            names.push("...".to_owned());
        }
        names
    }
}

#[cfg(test)]
#[path = "copying_test.rs"]
mod tests;
