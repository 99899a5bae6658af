//! Whether the holders of an image are enough, and how a new copy changes them.
//!
//! ```text
//! Copying: a core keeps and fetches the bytes -> Copied: it has them, and counts. It takes the place of one that is gone or to be left
//! ```
//! Whether an image has too few copies follows from its holders and the members alone, so every node sees the same.
//!
//! An image whose copies are all in one zone gets one in another zone in the same way, in place of one of the former.
//! Nodes without a zone count as one more zone, as on the ring.
//!
//! Likewise, a copy on a full node moves to one that has much room. A holder that yields (`Replacing`, `Replaced`) also
//! stays until the new copy is whole.

use proto::condition::Condition;
use proto::ids::{Holder, NodeId};
use proto::limits::HOLDERS_MAX;
use proto::members::Leaving;
use proto::ring::Member;
use proto::versions::Version;

use super::members::Members;
use crate::group::state::shared::ApplyRule;
use crate::group::state::shared::Holders;
use crate::seam::mutant::Mutant;
use crate::seam::small_map::SmallMap;
use crate::seam::view::{Capacities, Fill, fill_of};

/// What every image should have, with the members as they are now.
pub(crate) struct Placement<'a> {
    members: &'a Members,
    capacities: &'a Capacities,
    copies: usize,   // fewer nodes cannot store more
    is_spread: bool, // they are in at least two zones
    has_room: bool,  // some node is full, and another one has much room
}

/// What an image lacks of that.
#[derive(Clone, Copy)]
pub(crate) enum Lack<'a> {
    Copy,
    CopyOutside(&'a str),
    Room,
}

/// The holders of an image after a change, and those that may free its bytes.
pub(crate) struct Change {
    pub holders: Holders,
    pub over: Vec<Holder>,
}

impl<'a> Placement<'a> {
    pub(super) fn new(members: &'a Members, capacities: &'a Capacities, copies: u8, enabled: Version) -> Placement<'a> {
        let copies = usize::from(copies).min(takers(members).count());
        let has = |fill| takers(members).any(|member| member.up && fill_of(capacities, member.node) == fill);
        Placement {
            members,
            capacities,
            copies,
            is_spread: ApplyRule::ZoneSpread.holds_in(enabled) && copies > 1 && name_several_zones(takers(members)),
            has_room: has(Fill::Full) && has(Fill::Low),
        }
    }

    /// Fills in what a node's condition says about copies, from the lists of holders and how many images have each.
    pub fn count<'h>(&self, lists: impl Iterator<Item = (&'h Holders, u64)>, condition: &mut Condition) {
        let is_zoned = name_several_zones(self.members.all());
        let mut sole: SmallMap<NodeId, u64> = SmallMap::new();
        let mut last: SmallMap<NodeId, u64> = SmallMap::new();
        condition.copies_min = u8::MAX;
        condition.in_one_zone = 0;
        for (holders, count) in lists.filter(|(holders, _)| !holders.whole.is_empty()) {
            let mut living = self.members.living(holders.whole.iter());
            if is_zoned && self.only_zone(&living).is_some() {
                condition.in_one_zone += count;
            }
            if let [only] = living[..] {
                *last.entry(only.address.node).or_default() += count;
            }
            living.retain(|holder| self.members.is_up(holder));
            condition.copies_min = condition.copies_min.min(living.len() as u8);
            if let [only] = living[..] {
                *sole.entry(only.address.node).or_default() += count;
            }
        }
        condition.sole_copies = sole.into_iter().collect();
        condition.last_copies = last.into_iter().collect();
    }

    /// Whether too few nodes store an image. Nobody can copy a damaged one.
    pub fn has_few(&self, holders: &Holders) -> bool {
        self.missing(holders) > 0
    }

    /// How many more should.
    pub fn missing(&self, holders: &Holders) -> usize {
        if holders.whole.is_empty() { 0 } else { self.copies.saturating_sub(self.staying(holders.whole.iter()).len()) }
    }

    /// Whether some image has all its copies in one zone, while several zones are up to take them; or one on a full
    /// node that another can take.
    pub fn has_moves<'h>(&self, mut lists: impl Iterator<Item = &'h Holders>) -> bool {
        let up = || takers(self.members).filter(|member| member.up);
        let can_spread = self.is_spread && !Mutant::CopiesStayInZone.is_planted() && name_several_zones(up());
        let can_move = |holders: &Holders| match self.lack(holders.whole.iter()) {
            Some(Lack::Room) => up().any(|member| self.relieved(&holders.whole, member).is_some()),
            Some(Lack::CopyOutside(_)) => can_spread,
            Some(Lack::Copy) | None => false,
        };
        (self.has_room || can_spread) && lists.any(can_move)
    }

    /// What an image still lacks once the copies that are under way have arrived.
    pub fn lack_later(&self, holders: &Holders) -> Option<Lack<'a>> {
        let getting = holders.coming.iter().filter(|holder| self.members.is_up(holder));
        self.lack(holders.whole.iter().chain(getting))
    }

    /// The holder on a full node whose place this member can take, without the image losing a zone.
    pub fn relieved(&self, whole: &[Holder], member: &Member) -> Option<usize> {
        if member.weight == 0
            || fill_of(self.capacities, member.node) != Fill::Low
            || whole.iter().any(|holder| holder.address.node == member.node)
        {
            return None;
        }
        let is_staying = |holder: &Holder| self.members.is_staying(holder);
        let keeps_zones = |leaving: &Holder| {
            let others: Vec<Holder> =
                whole.iter().filter(|other| *other != leaving && is_staying(other)).copied().collect();
            self.only_zone(&others) != Some(&member.zone) || self.only_zone(&[*leaving]) == Some(&member.zone)
        };
        whole.iter().position(|holder| self.is_on_full(holder) && is_staying(holder) && keeps_zones(holder))
    }

    /// Whether this holder has the image, and no new copy is under way.
    pub fn needs_successor(&self, holders: &Holders, yielding: &Holder) -> bool {
        holders.whole.contains(yielding) && !holders.coming.iter().any(|holder| self.members.is_up(holder))
    }

    /// Whether a core need not store an image any more: its node leaves, and enough others have it.
    pub fn is_superfluous(&self, holders: &Holders, holder: &Holder) -> bool {
        let leaves = self.members.of(holder).is_some_and(|member| member.leaving != Leaving::No);
        leaves
            && (self.staying(holders.whole.iter()).len() >= self.copies.max(1) || Mutant::ReleaseUnjudged.is_planted())
    }

    /// `new` begins to fetch an image. `None` if that is not needed.
    pub fn begin_copy(&self, holders: &Holders, new: Holder, yielding: Option<&Holder>) -> Option<Change> {
        let whole = &holders.whole;
        // One that is down may have all bytes already.
        let (mut coming, over): (Vec<Holder>, Vec<Holder>) =
            holders.coming.iter().partition(|holder| self.members.is_staying(holder));
        let is_new = whole.iter().chain(&coming).all(|holder| holder.address.node != new.address.node);
        let has_room = coming.len() < HOLDERS_MAX && !whole.is_empty();
        let is_needed = self.lack_later(holders).is_some_and(|lack| self.mends(lack, whole, &new))
            || yielding.is_some_and(|yielding| self.needs_successor(holders, yielding));
        if !(is_new && has_room && is_needed) {
            return None;
        }
        coming.push(new);
        Some(Change { holders: Holders { whole: whole.clone(), coming }, over })
    }

    /// `new` has all bytes, and takes the place of one that is gone, to be left, yielding, or in a crowded zone. So an
    /// image never has fewer than before, and never more than it needs. `None` if it was not getting them.
    pub fn finish_copy(
        &self,
        holders: &Holders,
        new: Holder,
        yielding: Option<&Holder>,
        home: impl FnOnce() -> Option<NodeId>,
    ) -> Option<Change> {
        let Holders { mut whole, mut coming } = holders.clone();
        coming.remove(coming.iter().position(|holder| *holder == new)?);
        let lack = self.lack(whole.iter()).filter(|&lack| self.mends(lack, &whole, &new));
        let is_spare = !matches!(lack, Some(Lack::Copy)) && self.members.is_staying(&new);
        let yielded = whole.iter().position(|holder| is_spare && Some(holder) == yielding);
        let over = match yielded.map(Some).or_else(|| lack.map(|lack| self.replaced(&whole, lack, &new, home))) {
            None => vec![new], // A holder came back meanwhile, or the zones changed.
            Some(Some(place)) => vec![std::mem::replace(&mut whole[place], new)],
            Some(None) => {
                whole.push(new);
                Vec::new()
            }
        };
        Some(Change { holders: Holders { whole, coming }, over })
    }

    /// One for each node that stores an image, unless that is to be left.
    fn staying<'h>(&self, holders: impl Iterator<Item = &'h Holder>) -> Vec<Holder> {
        let mut staying = self.members.living(holders);
        staying.retain(|holder| self.members.is_staying(holder));
        staying
    }

    /// What an image with these holders lacks.
    fn lack<'h>(&self, holders: impl Iterator<Item = &'h Holder>) -> Option<Lack<'a>> {
        let staying = self.staying(holders);
        if staying.len() < self.copies {
            return Some(Lack::Copy);
        }
        let lacks_room =
            || self.has_room && staying.len() == self.copies && staying.iter().any(|holder| self.is_on_full(holder));
        let crowded = self.only_zone(&staying).filter(|_| self.is_spread);
        crowded.map(Lack::CopyOutside).or_else(|| lacks_room().then_some(Lack::Room))
    }

    /// Whether a copy on this core is what the image lacks.
    fn mends(&self, lack: Lack<'_>, whole: &[Holder], holder: &Holder) -> bool {
        match lack {
            Lack::Room => {
                self.members.is_up(holder)
                    && self.members.of(holder).is_some_and(|member| self.relieved(whole, member).is_some())
            }
            Lack::Copy => true,
            Lack::CopyOutside(zone) => self.members.is_staying(holder) && self.only_zone(&[*holder]) != Some(zone),
        }
    }

    /// Which of the holders makes way for a new one, if any. In a crowded zone those stay that are up, the receiver's
    /// home above all.
    fn replaced(
        &self,
        whole: &[Holder],
        lack: Lack<'_>,
        new: &Holder,
        home: impl FnOnce() -> Option<NodeId>,
    ) -> Option<usize> {
        if matches!(lack, Lack::Room) {
            return self.relieved(whole, self.members.of(new)?);
        }
        let gone = whole.iter().position(|holder| !self.members.is_living(holder));
        let unwanted = gone.or_else(|| whole.iter().position(|holder| !self.members.is_staying(holder)));
        if unwanted.is_some() || matches!(lack, Lack::Copy) {
            return unwanted;
        }
        let home = home();
        (0..whole.len()).min_by_key(|&at| (self.members.is_up(&whole[at]), Some(whole[at].address.node) == home))
    }

    fn is_on_full(&self, holder: &Holder) -> bool {
        self.members.is_up(holder) && fill_of(self.capacities, holder.address.node) == Fill::Full
    }

    /// The zone of these holders, if they all have the same.
    fn only_zone(&self, holders: &[Holder]) -> Option<&'a str> {
        let mut members = holders.iter().filter_map(|holder| self.members.of(holder));
        let zone = members.next()?.zone.as_str();
        members.all(|member| member.zone == zone).then_some(zone)
    }
}

/// The members that get new copies.
fn takers(members: &Members) -> impl Iterator<Item = &Member> {
    members.all().filter(|member| member.weight > 0 && !members.is_gone(member.node))
}

fn name_several_zones<'a>(members: impl Iterator<Item = &'a Member>) -> bool {
    let mut zones = members.map(|member| &member.zone).filter(|zone| !zone.is_empty());
    zones.next().is_some_and(|first| zones.any(|zone| zone != first))
}
