//! Who has the bytes of undelivered images, and who is getting them because too few have.
//!
//! ```text
//! Copying: a core keeps and fetches the bytes -> Copied: it has them, and counts. It takes the place of one that is gone or to be left
//! ```
//! Whether an image has too few copies follows from its holders and the members alone, so every node sees the same.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::ids::{Fingerprint, Holder, ImageId, LogIndex, NodeId};
use proto::limits::HOLDERS_MAX;
use proto::members::{Leaving, Settings};
use proto::record::Copies;
use proto::ring::Member;
use proto::snapshot::Down;

use super::holders::Holders;
use super::{Freed, Outcome, ReadyState, State};
use crate::seam::mutant::Mutant;

/// An undelivered image with too few copies.
#[derive(Debug, PartialEq, Eq)]
pub struct Wanting {
    /// Its record.
    pub index: LogIndex,
    /// Bytes of a copy.
    pub length: u64,
    /// Its first receiver: where it is on the ring, a copy serves best.
    pub receiver: Arc<str>,
    /// Nodes that need none.
    pub served: Vec<NodeId>,
}

impl State {
    /// Fills in what a node's condition says about copies.
    pub fn count_copies(&self, condition: &mut proto::condition::Condition) {
        condition.copies_min = u8::MAX;
    }

    /// Whether this core counts as one that has, or gets, the bytes of an image: its node lives with the same data directory and is
    /// expected back.
    pub fn is_living(&self, holder: &Holder) -> bool {
        let (node, life) = (holder.address.node, holder.incarnation);
        self.ring.member(node).is_some_and(|member| member.incarnation == life) && !self.is_gone(node)
    }

    /// A node that is down and getting bytes does not get on.
    fn is_getting(&self, holder: &Holder) -> bool {
        self.is_living(holder) && self.ring.member(holder.address.node).is_some_and(|member| member.up)
    }

    /// A living node of weight 0 is to be left: its copies go elsewhere.
    fn is_staying(&self, holder: &Holder) -> bool {
        self.is_living(holder) && self.ring.member(holder.address.node).is_some_and(|member| member.weight > 0)
    }

    /// How many nodes store an image, those not counted that are to be left.
    fn staying<'a>(&self, holders: impl Iterator<Item = &'a Holder>) -> usize {
        self.living(holders).iter().filter(|holder| self.is_staying(holder)).count()
    }

    /// Copies that an image should have. Fewer nodes cannot store more.
    fn copies_wanted(&self) -> usize {
        let takes_copies = |member: &&Arc<Member>| member.weight > 0 && !self.is_gone(member.node);
        usize::from(self.copies()).min(self.ring.members().iter().filter(takes_copies).count())
    }

    /// Undelivered images that too few nodes store. Damaged ones do not count: nobody can copy them.
    pub fn few_copies(&self) -> u64 {
        let wanted = self.copies_wanted();
        let has_few = |holders: &Holders| !holders.whole.is_empty() && self.staying(holders.whole.iter()) < wanted;
        self.holder_sets.in_use().filter(|(holders, _)| has_few(holders)).map(|(_, count)| count).sum()
    }

    /// Undelivered images with a copy on a node that is down. Until that node is gone, they do not have too few.
    pub fn copies_down(&self) -> u64 {
        let is_down = |holder: &Holder| self.ring.member(holder.address.node).is_some_and(|member| !member.up);
        self.holder_sets.in_use().filter(|(holders, _)| holders.whole.iter().any(is_down)).map(|(_, count)| count).sum()
    }

    /// Undelivered images whose bytes no node has any more.
    pub fn damaged(&self) -> u64 {
        self.holder_sets.in_use().filter(|(holders, _)| holders.whole.is_empty()).map(|(_, count)| count).sum()
    }

    /// How many undelivered images each node stores.
    pub fn stored(&self) -> Vec<(NodeId, u64)> {
        let mut stored: BTreeMap<NodeId, u64> = BTreeMap::new();
        for (holders, count) in self.holder_sets.in_use() {
            let nodes: BTreeSet<NodeId> = holders.whole.iter().map(|holder| holder.address.node).collect();
            nodes.into_iter().for_each(|node| *stored.entry(node).or_default() += count);
        }
        stored.into_iter().collect()
    }

    /// How many images each node is getting as new copies.
    pub fn coming(&self) -> BTreeMap<NodeId, u64> {
        let mut coming = BTreeMap::new();
        for (holders, count) in self.holder_sets.in_use() {
            holders.coming.iter().for_each(|holder| *coming.entry(holder.address.node).or_default() += count);
        }
        coming
    }

    /// Looks at up to `count` undelivered images from `from` on. Returns those to which too few nodes have or get a copy, and where to
    /// continue, if images are left.
    pub fn wanting(&self, from: LogIndex, count: usize) -> (Vec<Wanting>, Option<LogIndex>) {
        let wanted = self.copies_wanted();
        let mut found = Vec::new();
        for (looked, (&index, ready)) in self.readies.range(from..).enumerate() {
            if looked == count {
                return (found, Some(index));
            }
            if ready.holders.whole.is_empty() || !self.needs_more(&ready.holders, wanted) {
                continue;
            }
            let inboxes = ready.receivers.as_slice().iter().filter_map(|inbox| self.inboxes.get(inbox));
            let Some(receiver) = inboxes.filter(|inbox| inbox.is_queue()).map(|inbox| inbox.name.clone()).next() else {
                continue;
            };
            let receiver = if self.pools.contains(&receiver) { ready.image.to_string().into() } else { receiver };
            let served = ready.holders.all().filter(|holder| self.is_staying(holder)).map(|holder| holder.address.node);
            found.push(Wanting { index, length: ready.fingerprint.length, receiver, served: served.collect() });
        }
        (found, None)
    }

    fn needs_more(&self, holders: &Holders, wanted: usize) -> bool {
        let getting = holders.coming.iter().filter(|holder| self.is_getting(holder));
        self.staying(holders.whole.iter().chain(getting)) < wanted
    }

    /// Applies `RecordBody::Copying`. Each record is judged again: it may have enough copies by now.
    pub(super) fn begin_copies(&mut self, record: &Copies) -> Outcome {
        let (mut begun, mut freed) = (Vec::new(), Vec::new());
        if !self.is_getting(&record.holder) {
            return Outcome::Copying(begun, freed);
        }
        let wanted = self.copies_wanted();
        for &index in &record.records {
            let Some(ready) = self.readies.get(&index) else { continue };
            let Holders { whole, coming } = &*ready.holders;
            // One that is down may have all bytes already.
            let (mut coming, over): (Vec<Holder>, Vec<Holder>) =
                coming.iter().partition(|holder| self.is_staying(holder));
            let mut nodes = whole.iter().chain(&coming).map(|holder| holder.address.node);
            let is_new = nodes.all(|node| node != record.holder.address.node);
            let has_room = coming.len() < HOLDERS_MAX && !whole.is_empty();
            if !is_new || !has_room || !self.needs_more(&ready.holders, wanted) {
                continue;
            }
            coming.push(record.holder);
            let holders = Holders { whole: whole.clone(), coming };
            if !over.is_empty() {
                freed.push(Freed { image: ready.image, index, holders: over.into() });
            }
            begun.push(index);
            self.change_holders(index, holders);
        }
        Outcome::Copying(begun, freed)
    }

    /// Applies `RecordBody::Copied`. The new holder takes the place of one that is gone or to be left, so an image never has fewer than before, and
    /// never more than it needs.
    pub(super) fn finish_copies(&mut self, record: &Copies) -> Outcome {
        let mut freed = Vec::new();
        let wanted = self.copies_wanted();
        for &index in &record.records {
            let Some(ready) = self.readies.get(&index) else { continue };
            let Holders { mut whole, mut coming } = Holders::clone(&ready.holders);
            let Some(place) = coming.iter().position(|holder| *holder == record.holder) else { continue };
            let arrived = coming.remove(place);
            let has_enough = self.staying(whole.iter()) >= wanted; // A holder came back meanwhile.
            let gone = whole.iter().position(|holder| !self.is_living(holder));
            let over = match gone.or_else(|| whole.iter().position(|holder| !self.is_staying(holder))) {
                _ if has_enough => Some(arrived),
                Some(gone) => Some(std::mem::replace(&mut whole[gone], arrived)),
                None => {
                    whole.push(arrived);
                    None
                }
            };
            freed.extend(over.map(|over| Freed { image: ready.image, index, holders: [over].into() }));
            self.change_holders(index, Holders { whole, coming });
        }
        Outcome::Copied(freed)
    }

    /// Whether a core can stop being a holder. The last one stays while others may have got the bytes from it.
    pub(super) fn may_lose(&self, ready: &ReadyState, holder: &Holder) -> bool {
        let Holders { whole, coming } = &*ready.holders;
        coming.contains(holder)
            || whole.contains(holder) && (whole.len() > 1 || !coming.iter().any(|other| self.is_living(other)))
    }

    /// Whether an undelivered image has a holder on this node, or is getting one. That decides records, so a snapshot that is being
    /// made must not matter.
    pub(super) fn is_named(&self, node: NodeId) -> bool {
        let names = |ready: &ReadyState| ready.holders.all().any(|holder| holder.address.node == node);
        self.holder_sets.may_name(node) && self.readies.values().any(names)
    }

    /// The holders on members.
    pub(super) fn of_members(&self, holders: &[Holder]) -> Vec<Holder> {
        holders.iter().filter(|holder| self.ring.member(holder.address.node).is_some()).copied().collect()
    }

    /// Whether the bytes on a core do not count any more: its life is over, or what only its node has was given up.
    pub(super) fn is_over(&self, holder: &Holder) -> bool {
        let Some(member) = self.ring.member(holder.address.node) else { return true };
        let is_given_up = member.leaving == Leaving::Anyway
            || member.leaving == Leaving::Safely && Mutant::LastHolderRemoved.is_planted();
        holder.incarnation < member.incarnation || is_given_up && !member.up
    }

    /// Whether a core need not store an image any more: its node leaves, and enough others have it.
    pub(super) fn is_superfluous(&self, holders: &Holders, holder: &Holder) -> bool {
        let leaves = self.ring.member(holder.address.node).is_some_and(|member| member.leaving != Leaving::No);
        leaves
            && (self.staying(holders.whole.iter()) >= self.copies_wanted().max(1)
                || Mutant::ReleaseUnjudged.is_planted())
    }

    /// Applies `RecordBody::Released`. Each record is judged again: another holder may have lost the bytes meanwhile.
    pub(super) fn release(&mut self, record: &Copies) -> Outcome {
        let mut freed = Vec::new();
        for &index in &record.records {
            let Some(ready) = self.readies.get(&index) else { continue };
            if !self.is_superfluous(&ready.holders, &record.holder) {
                continue;
            }
            let Holders { mut whole, mut coming } = Holders::clone(&ready.holders);
            whole.retain(|holder| *holder != record.holder);
            coming.retain(|holder| *holder != record.holder);
            freed.push(Freed { image: ready.image, index, holders: [record.holder].into() });
            self.change_holders(index, Holders { whole, coming });
        }
        Outcome::Copied(freed)
    }

    /// Gives an undelivered image other holders.
    pub(super) fn change_holders(&mut self, index: LogIndex, holders: Holders) {
        let ready = self.readies.get_mut(&index).expect("the caller looked at it");
        if let Some(frozen) = &mut self.frozen {
            frozen.keep_ready(index, ready.clone());
        }
        ready.holders = self.holder_sets.intern(holders);
    }

    /// The image of a record that somebody waits for.
    pub fn image_at(&self, index: LogIndex) -> Option<(ImageId, Fingerprint)> {
        self.readies.get(&index).map(|ready| (ready.image, ready.fingerprint))
    }

    /// Whether a node is down and not expected back.
    pub fn is_gone(&self, node: NodeId) -> bool {
        self.down.get(&node).is_some_and(|down| down.is_gone)
    }

    /// For how long a node has been down; `None` if it is up.
    pub fn down_ms(&self, node: NodeId, log_time_ms: u64) -> Option<u64> {
        self.down.get(&node).map(|down| log_time_ms.saturating_sub(down.since_ms))
    }

    /// The nodes that are down.
    pub fn down(&self) -> impl Iterator<Item = (NodeId, Down)> {
        self.down.iter().map(|(&node, &down)| (node, down))
    }

    /// The settings, all of them.
    pub fn settings(&self) -> Settings {
        Settings {
            copies: Some(self.copies()),
            image_bytes_max: Some(self.image_bytes_max),
            inbox_images_max: Some(self.inbox_images_max),
            inbox_bytes_max: Some(self.inbox_bytes_max),
            gone_s: Some(self.gone_s),
            voters: Some(self.voters),
        }
    }
}

#[cfg(test)]
#[path = "copies_test.rs"]
mod tests;
