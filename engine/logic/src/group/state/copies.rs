//! Who has the bytes of waiting and retained images, and who is getting them because too few have.
//!
//! ```text
//! Copying: a core keeps and fetches the bytes -> Copied: it has them, and counts. It takes the place of one that is gone or to be left
//! ```
//! Whether an image has too few copies follows from its holders and the members alone, so every node sees the same.
//!
//! An image whose copies are all in one zone gets one in another zone in the same way, in place of one of the former. Nodes without a
//! zone count as one more zone, as on the ring.
//!
//! Likewise, a copy on a full node moves to one that has much room. A holder that yields (`Replacing`, `Replaced`) also stays until
//! the new copy is whole.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::condition::Condition;
use proto::ids::{Fingerprint, Holder, ImageId, LogIndex, NodeId};
use proto::limits::HOLDERS_MAX;
use proto::members::{Leaving, Settings};
use proto::record::Copies;
use proto::ring::Member;
use proto::snapshot::Down;
use proto::versions::Version;

use super::items::Holders;
use super::{Freed, Outcome, ReadyState, State};
use crate::seam::mutant::Mutant;
use crate::seam::view::{Fill, fill_of};

/// An undelivered image with too few copies, with all in one zone, or with one on a full node.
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
    /// If it has enough copies: the zone in which they all are.
    pub crowded: Option<String>,
    /// It lacks nothing, but a holder is full: see `State::is_relieved_by`.
    pub is_relief: bool,
    /// It lacks nothing, but this holder cannot repair its copy.
    pub yielding: Option<Holder>,
}

/// What every image should have.
#[derive(Clone, Copy)]
struct Goal {
    copies: usize,
    is_spread: bool, // they are in at least two zones
    has_room: bool,  // some node is full, and another one has much room
}

/// What an image lacks of that.
#[derive(Clone, Copy)]
enum Lack<'a> {
    Copy,
    CopyOutside(&'a str),
    Room,
}

impl State {
    /// Fills in what a node's condition says about copies.
    pub fn count_copies(&self, condition: &mut Condition) {
        let is_zoned = name_several_zones(self.ring.members().iter().map(|member| &**member));
        let mut sole: BTreeMap<NodeId, u64> = BTreeMap::new();
        condition.copies_min = u8::MAX;
        condition.in_one_zone = 0;
        condition.damaged_retained = self.readies.damaged_retained();
        for (holders, count) in self.readies.holders.in_use().filter(|(holders, _)| !holders.whole.is_empty()) {
            let mut living = self.living(holders.whole.iter());
            if is_zoned && self.only_zone(&living).is_some() {
                condition.in_one_zone += count;
            }
            living.retain(|holder| self.is_up(holder));
            condition.copies_min = condition.copies_min.min(living.len() as u8);
            if let [only] = living[..] {
                *sole.entry(only.address.node).or_default() += count;
            }
        }
        condition.sole_copies = sole.into_iter().collect();
    }

    /// Whether this core counts as one that has, or gets, the bytes of an image: its node lives with the same data directory and is
    /// expected back.
    pub fn is_living(&self, holder: &Holder) -> bool {
        let (node, life) = (holder.address.node, holder.incarnation);
        self.ring.member(node).is_some_and(|member| member.incarnation == life) && !self.is_gone(node)
    }

    /// Only a living node that is up can supply bytes, or get them.
    fn is_up(&self, holder: &Holder) -> bool {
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
        usize::from(self.copies()).min(self.takers().count())
    }

    /// The members that get new copies.
    fn takers(&self) -> impl Iterator<Item = &Member> {
        let members = self.ring.members().iter().map(|member| &**member);
        members.filter(|member| member.weight > 0 && !self.is_gone(member.node))
    }

    fn goal(&self) -> Goal {
        let copies = self.copies_wanted();
        let has = |fill| self.takers().any(|member| member.up && fill_of(&self.capacities, member.node) == fill);
        let has_room = has(Fill::Full) && has(Fill::Low);
        Goal {
            copies,
            has_room,
            is_spread: self.enabled >= Version::HEALTH && copies > 1 && name_several_zones(self.takers()),
        }
    }

    /// What an image with these holders lacks.
    fn lack<'a>(&self, holders: impl Iterator<Item = &'a Holder>, goal: Goal) -> Option<Lack<'_>> {
        let mut staying = self.living(holders);
        staying.retain(|holder| self.is_staying(holder));
        if staying.len() < goal.copies {
            return Some(Lack::Copy);
        }
        let lacks_room =
            || goal.has_room && staying.len() == goal.copies && staying.iter().any(|holder| self.is_on_full(holder));
        self.only_zone(&staying)
            .filter(|_| goal.is_spread)
            .map(Lack::CopyOutside)
            .or_else(|| lacks_room().then_some(Lack::Room))
    }

    fn is_on_full(&self, holder: &Holder) -> bool {
        self.is_up(holder) && fill_of(&self.capacities, holder.address.node) == Fill::Full
    }

    /// The holder on a full node whose place this member can take, without the image losing a zone.
    fn relieved(&self, whole: &[Holder], member: &Member) -> Option<usize> {
        if member.weight == 0
            || fill_of(&self.capacities, member.node) != Fill::Low
            || whole.iter().any(|holder| holder.address.node == member.node)
        {
            return None;
        }
        let keeps_zones = |leaving: &Holder| {
            let others: Vec<Holder> =
                whole.iter().filter(|other| *other != leaving && self.is_staying(other)).copied().collect();
            self.only_zone(&others) != Some(&member.zone) || self.only_zone(&[*leaving]) == Some(&member.zone)
        };
        whole.iter().position(|holder| self.is_on_full(holder) && self.is_staying(holder) && keeps_zones(holder))
    }

    /// Whether a copy on this member would relieve a full holder of that record.
    pub fn is_relieved_by(&self, index: LogIndex, member: &Member) -> bool {
        self.holders_of(index).is_some_and(|whole| self.relieved(whole, member).is_some())
    }

    /// What it still lacks once the copies that are under way have arrived.
    fn lack_later(&self, holders: &Holders, goal: Goal) -> Option<Lack<'_>> {
        let getting = holders.coming.iter().filter(|holder| self.is_up(holder));
        self.lack(holders.whole.iter().chain(getting), goal)
    }

    /// Whether a copy on this core is what the image lacks.
    fn mends(&self, lack: Lack<'_>, whole: &[Holder], holder: &Holder) -> bool {
        match lack {
            Lack::Room => {
                self.is_up(holder)
                    && self
                        .ring
                        .member(holder.address.node)
                        .is_some_and(|member| self.relieved(whole, member).is_some())
            }
            Lack::Copy => true,
            Lack::CopyOutside(zone) => self.is_staying(holder) && self.only_zone(&[*holder]) != Some(zone),
        }
    }

    /// The zone of these holders, if they all have the same.
    fn only_zone(&self, holders: &[Holder]) -> Option<&str> {
        let mut members = holders.iter().filter_map(|holder| self.ring.member(holder.address.node));
        let zone = members.next()?.zone.as_str();
        members.all(|member| member.zone == zone).then_some(zone)
    }

    /// Whether some image has all its copies in one zone, while several zones are up to take them; or one on a full node that
    /// another can take.
    pub fn has_copies_to_move(&self) -> bool {
        let goal = self.goal();
        let can_move = |holders: &Holders| {
            matches!(self.lack(holders.whole.iter(), goal), Some(Lack::Room))
                && self.takers().any(|member| member.up && self.relieved(&holders.whole, member).is_some())
        };
        if goal.has_room && self.readies.holders.in_use().any(|(holders, _)| can_move(holders)) {
            return true;
        }
        let is_crowded =
            |holders: &Holders| matches!(self.lack(holders.whole.iter(), goal), Some(Lack::CopyOutside(_)));
        goal.is_spread
            && !Mutant::CopiesStayInZone.is_planted()
            && name_several_zones(self.takers().filter(|member| member.up))
            && self.readies.holders.in_use().any(|(holders, _)| is_crowded(holders))
    }

    /// Undelivered images that too few nodes store. Damaged ones do not count: nobody can copy them.
    pub fn few_copies(&self) -> u64 {
        let wanted = self.copies_wanted();
        let has_few = |holders: &Holders| !holders.whole.is_empty() && self.staying(holders.whole.iter()) < wanted;
        self.readies.holders.in_use().filter(|(holders, _)| has_few(holders)).map(|(_, count)| count).sum()
    }

    /// Undelivered images with a copy on a node that is down. Until that node is gone, they do not have too few.
    pub fn copies_down(&self) -> u64 {
        let is_down = |holder: &Holder| self.ring.member(holder.address.node).is_some_and(|member| !member.up);
        self.readies
            .holders
            .in_use()
            .filter(|(holders, _)| holders.whole.iter().any(is_down))
            .map(|(_, count)| count)
            .sum()
    }

    /// Undelivered images whose bytes no node has any more.
    pub fn damaged(&self) -> u64 {
        self.readies.damaged_waiting()
    }

    /// How many undelivered images each node stores.
    pub fn stored(&self) -> Vec<(NodeId, u64)> {
        let mut stored: BTreeMap<NodeId, u64> = BTreeMap::new();
        for (holders, count) in self.readies.holders.in_use() {
            let nodes: BTreeSet<NodeId> = holders.whole.iter().map(|holder| holder.address.node).collect();
            nodes.into_iter().for_each(|node| *stored.entry(node).or_default() += count);
        }
        stored.into_iter().collect()
    }

    /// How many images each node is getting as new copies.
    pub fn coming(&self) -> BTreeMap<NodeId, u64> {
        let mut coming = BTreeMap::new();
        for (holders, count) in self.readies.holders.in_use() {
            holders.coming.iter().for_each(|holder| *coming.entry(holder.address.node).or_default() += count);
        }
        coming
    }

    /// Looks at up to `count` undelivered images from `from` on. Returns those that need another holder, and where to
    /// continue, if images are left.
    pub fn wanting(&self, from: LogIndex, count: usize) -> (Vec<Wanting>, Option<LogIndex>) {
        let goal = self.goal();
        let mut found = Vec::new();
        for (looked, (index, ready)) in self.readies.from(from).enumerate() {
            if looked == count {
                return (found, Some(index));
            }
            let lack = self.lack_later(&ready.holders, goal).filter(|_| !ready.holders.whole.is_empty());
            let crowded = match lack {
                None => continue,
                Some(Lack::Copy | Lack::Room) => None,
                Some(Lack::CopyOutside(zone)) => Some(zone.to_owned()),
            };
            let is_relief = matches!(lack, Some(Lack::Room));
            found.push(Wanting { crowded, is_relief, ..self.wanting_copy(index, &ready) });
        }
        (found, None)
    }

    /// What the image of a record needs so that this holder can go. `None` if it is gone, or a new copy is under way.
    pub fn wanting_instead_of(&self, index: LogIndex, yielding: Holder) -> Option<Wanting> {
        let ready = self.readies.get(index).filter(|ready| self.needs_successor(&ready.holders, &yielding))?;
        Some(Wanting { yielding: Some(yielding), ..self.wanting_copy(index, &ready) })
    }

    fn needs_successor(&self, holders: &Holders, yielding: &Holder) -> bool {
        holders.whole.contains(yielding) && !holders.coming.iter().any(|holder| self.is_up(holder))
    }

    fn wanting_copy(&self, index: LogIndex, ready: &ReadyState) -> Wanting {
        // Only forwards may be left to need it.
        let receiver = self.placed_by(ready).unwrap_or_else(|| ready.image.to_string().into());
        let served = ready.holders.all().filter(|holder| self.is_staying(holder)).map(|holder| holder.address.node);
        Wanting {
            index,
            length: ready.fingerprint.length,
            receiver,
            served: served.collect(),
            crowded: None,
            is_relief: false,
            yielding: None,
        }
    }

    /// The name by which the ring places an image.
    fn placed_by(&self, ready: &ReadyState) -> Option<Arc<str>> {
        let mut inboxes = ready.receivers.as_slice().iter().filter_map(|inbox| self.inboxes.get(inbox));
        let receiver = &inboxes.find(|inbox| inbox.is_queue())?.name;
        let lacks_room = self.ring.home(receiver).is_some_and(|home| fill_of(&self.capacities, home.node) > Fill::Low);
        Some(if lacks_room || self.pools.contains(receiver) {
            ready.image.to_string().into()
        } else {
            receiver.clone()
        })
    }

    /// Applies `RecordBody::Copying` or `Replacing`. Each record is judged again: it may have enough copies by now.
    pub(super) fn begin_copies(&mut self, record: &Copies, yielding: Option<&Holder>) -> Outcome {
        let (mut begun, mut freed) = (Vec::new(), Vec::new());
        if !self.is_up(&record.holder) {
            return Outcome::Copying(begun, freed);
        }
        let goal = self.goal();
        for &index in &record.records {
            let Some(ready) = self.readies.get(index) else { continue };
            let Holders { whole, coming } = &*ready.holders;
            // One that is down may have all bytes already.
            let (mut coming, over): (Vec<Holder>, Vec<Holder>) =
                coming.iter().partition(|holder| self.is_staying(holder));
            let mut nodes = whole.iter().chain(&coming).map(|holder| holder.address.node);
            let is_new = nodes.all(|node| node != record.holder.address.node);
            let has_room = coming.len() < HOLDERS_MAX && !whole.is_empty();
            let is_needed =
                self.lack_later(&ready.holders, goal).is_some_and(|lack| self.mends(lack, whole, &record.holder))
                    || yielding.is_some_and(|yielding| self.needs_successor(&ready.holders, yielding));
            if !is_new || !has_room || !is_needed {
                continue;
            }
            coming.push(record.holder);
            let holders = Holders { whole: whole.clone(), coming };
            if !over.is_empty() {
                freed.push(Freed { image: ready.image, index, holders: over.into() });
            }
            begun.push(index);
            self.readies.set_holders(index, &holders);
        }
        Outcome::Copying(begun, freed)
    }

    /// Applies `RecordBody::Copied` or `Replaced`. The new holder takes the place of one that is gone, to be left, yielding, or in a
    /// crowded zone. So an image never has fewer than before, and never more than it needs.
    pub(super) fn finish_copies(&mut self, record: &Copies, yielding: Option<&Holder>) -> Outcome {
        let mut freed = Vec::new();
        let goal = self.goal();
        for &index in &record.records {
            let Some(ready) = self.readies.get(index) else { continue };
            let Holders { mut whole, mut coming } = Holders::clone(&ready.holders);
            let Some(place) = coming.iter().position(|holder| *holder == record.holder) else { continue };
            let arrived = coming.remove(place);
            let lack = self.lack(whole.iter(), goal).filter(|&lack| self.mends(lack, &whole, &arrived));
            let is_spare = !matches!(lack, Some(Lack::Copy)) && self.is_staying(&arrived);
            let yielded = whole.iter().position(|holder| is_spare && Some(holder) == yielding);
            let over = match yielded.map(Some).or_else(|| lack.map(|lack| self.replaced(&ready, lack, &arrived))) {
                None => Some(arrived), // A holder came back meanwhile, or the zones changed.
                Some(Some(place)) => Some(std::mem::replace(&mut whole[place], arrived)),
                Some(None) => {
                    whole.push(arrived);
                    None
                }
            };
            freed.extend(over.map(|over| Freed { image: ready.image, index, holders: [over].into() }));
            self.readies.set_holders(index, &Holders { whole, coming });
        }
        Outcome::Copied(freed)
    }

    /// Which of the holders makes way for a new one, if any. In a crowded zone those stay that are up, the receiver's home above all.
    fn replaced(&self, ready: &ReadyState, lack: Lack<'_>, arrived: &Holder) -> Option<usize> {
        let whole = &ready.holders.whole;
        if matches!(lack, Lack::Room) {
            return self.relieved(whole, self.ring.member(arrived.address.node)?);
        }
        let gone = whole.iter().position(|holder| !self.is_living(holder));
        let unwanted = gone.or_else(|| whole.iter().position(|holder| !self.is_staying(holder)));
        if unwanted.is_some() || matches!(lack, Lack::Copy) {
            return unwanted;
        }
        let home = self.placed_by(ready).and_then(|name| self.ring.home(&name).map(|home| home.node));
        (0..whole.len()).min_by_key(|&place| (self.is_up(&whole[place]), Some(whole[place].address.node) == home))
    }

    /// Whether a core can stop being a holder. The last one stays while others may have got the bytes from it.
    pub(super) fn may_lose(&self, Holders { whole, coming }: &Holders, holder: &Holder) -> bool {
        coming.contains(holder)
            || whole.contains(holder) && (whole.len() > 1 || !coming.iter().any(|other| self.is_living(other)))
    }

    /// Whether an undelivered image has a holder on this node, or is getting one.
    pub(super) fn is_named(&self, node: NodeId) -> bool {
        self.readies.holders.in_use().any(|(holders, _)| holders.all().any(|holder| holder.address.node == node))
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
            let Some(ready) = self.readies.get(index) else { continue };
            if !self.is_superfluous(&ready.holders, &record.holder) {
                continue;
            }
            let Holders { mut whole, mut coming } = Holders::clone(&ready.holders);
            whole.retain(|holder| *holder != record.holder);
            coming.retain(|holder| *holder != record.holder);
            freed.push(Freed { image: ready.image, index, holders: [record.holder].into() });
            self.readies.set_holders(index, &Holders { whole, coming });
        }
        Outcome::Copied(freed)
    }

    /// The image of a record that somebody waits for.
    pub fn image_at(&self, index: LogIndex) -> Option<(ImageId, Fingerprint)> {
        self.readies.get(index).map(|ready| (ready.image, ready.fingerprint))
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

fn name_several_zones<'a>(members: impl Iterator<Item = &'a Member>) -> bool {
    let mut zones = members.map(|member| &member.zone).filter(|zone| !zone.is_empty());
    zones.next().is_some_and(|first| zones.any(|zone| zone != first))
}

#[cfg(test)]
#[path = "copies_test.rs"]
mod tests;
