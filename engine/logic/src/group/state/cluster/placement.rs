//! Replica placement: whether an image has enough holders, and which of them a new copy replaces.
//!
//! ```text
//! Copying: a core keeps and fetches the bytes -> Copied: it has them, and counts. It takes the place of one that is gone or to be left
//! ```
//! Whether an image has too few copies follows from its holders and the members alone, so every node sees the same.
//!
//! An image whose copies are all in one zone gets one in another zone in the same way, in place of one of the former.
//! Nodes without a zone count as one more zone, as on the ring.
//!
//! Likewise, a copy on a full node moves to one that has plenty of space. A holder being replaced (`Replacing`) also
//! stays until the new copy is complete.

use proto::cluster_change::LeaveMode;
use proto::condition::NodeCondition;
use proto::ids::{Holder, NodeId};
use proto::limits::HOLDERS_MAX;
use proto::ring::Member;
use proto::versions::Version;

use super::members::MemberTable;
use crate::group::state::shared::ApplyRule;
use crate::group::state::shared::HolderList;
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;
use crate::io::view::{Capacities, FillLevel, fill_level};

/// The placement policy, for the members as they are now.
pub(crate) struct CopyPlacement<'a> {
    members: &'a MemberTable,
    capacities: &'a Capacities,
    copies: usize,       // as configured, but at most the nodes that take copies
    is_spread: bool,     // copies must span at least two zones
    can_rebalance: bool, // some node is full, and another one has much space
}

/// What an image lacks under the placement policy.
#[derive(Clone, Copy)]
pub(crate) enum Deficit<'a> {
    Copy,
    CopyOutside(&'a str),
    FreeSpace,
}

/// The holders of an image after a change, and those that may free its bytes.
pub(crate) struct HolderChange {
    pub holders: HolderList,
    pub released: Vec<Holder>,
}

impl<'a> CopyPlacement<'a> {
    pub(super) fn new(
        members: &'a MemberTable,
        capacities: &'a Capacities,
        copies: u8,
        enabled: Version,
    ) -> CopyPlacement<'a> {
        let copies = usize::from(copies).min(copy_targets(members).count());
        let has = |fill| copy_targets(members).any(|member| member.up && fill_level(capacities, member.node) == fill);
        CopyPlacement {
            members,
            capacities,
            copies,
            is_spread: ApplyRule::ZoneSpread.applies_in(enabled)
                && copies > 1
                && span_several_zones(copy_targets(members)),
            can_rebalance: has(FillLevel::Full) && has(FillLevel::Low),
        }
    }

    /// Fills in what a node's condition says about copies, from the lists of holders and how many images have each.
    pub fn count<'h>(&self, lists: impl Iterator<Item = (&'h HolderList, u64)>, condition: &mut NodeCondition) {
        let is_zoned = span_several_zones(self.members.all());
        let mut sole: SmallMap<NodeId, u64> = SmallMap::new();
        let mut last: SmallMap<NodeId, u64> = SmallMap::new();
        condition.copies_min = u8::MAX;
        condition.in_one_zone = 0;
        for (holders, count) in lists.filter(|(holders, _)| !holders.complete.is_empty()) {
            let mut living = self.members.living(holders.complete.iter());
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

    /// Whether too few nodes store an image. Damaged images do not count, since they cannot be copied.
    pub fn is_under_replicated(&self, holders: &HolderList) -> bool {
        self.missing_copies(holders) > 0
    }

    /// How many more nodes should store the image.
    pub fn missing_copies(&self, holders: &HolderList) -> usize {
        if holders.complete.is_empty() {
            0
        } else {
            self.copies.saturating_sub(self.staying(holders.complete.iter()).len())
        }
    }

    /// Whether some image has all its copies in one zone, while several zones are up to take them; or one on a full
    /// node that another can take.
    pub fn has_moves<'h>(&self, mut lists: impl Iterator<Item = &'h HolderList>) -> bool {
        let up = || copy_targets(self.members).filter(|member| member.up);
        let can_spread = self.is_spread && !Mutant::CopiesStayInZone.is_planted() && span_several_zones(up());
        let can_move = |holders: &HolderList| match self.deficit(holders.complete.iter()) {
            Some(Deficit::FreeSpace) => {
                up().any(|member| self.full_holder_to_replace(&holders.complete, member).is_some())
            }
            Some(Deficit::CopyOutside(_)) => can_spread,
            Some(Deficit::Copy) | None => false,
        };
        (self.can_rebalance || can_spread) && lists.any(can_move)
    }

    /// What an image still lacks once the copies that are under way have arrived.
    pub fn deficit_after_copies(&self, holders: &HolderList) -> Option<Deficit<'a>> {
        let getting = holders.incoming.iter().filter(|holder| self.members.is_up(holder));
        self.deficit(holders.complete.iter().chain(getting))
    }

    /// The position of a holder on a full node that this member can replace, without the image losing a zone.
    pub fn full_holder_to_replace(&self, complete: &[Holder], member: &Member) -> Option<usize> {
        if member.weight == 0
            || fill_level(self.capacities, member.node) != FillLevel::Low
            || complete.iter().any(|holder| holder.address.node == member.node)
        {
            return None;
        }
        let is_staying = |holder: &Holder| self.members.is_staying(holder);
        let keeps_zones = |leaving: &Holder| {
            let others: Vec<Holder> =
                complete.iter().filter(|other| *other != leaving && is_staying(other)).copied().collect();
            self.only_zone(&others) != Some(&member.zone) || self.only_zone(&[*leaving]) == Some(&member.zone)
        };
        complete.iter().position(|holder| self.is_on_full(holder) && is_staying(holder) && keeps_zones(holder))
    }

    /// Whether this holder has the image, and no new copy is under way.
    pub fn needs_replacement(&self, holders: &HolderList, replaced: &Holder) -> bool {
        holders.complete.contains(replaced) && !holders.incoming.iter().any(|holder| self.members.is_up(holder))
    }

    /// Whether a core need not store an image any more: its node leaves, and enough others have it.
    pub fn is_superfluous(&self, holders: &HolderList, holder: &Holder) -> bool {
        let leaves = self.members.member_of(holder).is_some_and(|member| member.leaving != LeaveMode::No);
        leaves
            && (self.staying(holders.complete.iter()).len() >= self.copies.max(1)
                || Mutant::ReleaseUnjudged.is_planted())
    }

    /// Adds `new` as a holder that is fetching the image. `None` if that copy is not needed.
    pub fn begin_copy(&self, holders: &HolderList, new: Holder, replaced: Option<&Holder>) -> Option<HolderChange> {
        let complete = &holders.complete;
        // An incoming holder that is down stays listed: it may have all bytes already.
        let (mut incoming, released): (Vec<Holder>, Vec<Holder>) =
            holders.incoming.iter().partition(|holder| self.members.is_staying(holder));
        let is_new = complete.iter().chain(&incoming).all(|holder| holder.address.node != new.address.node);
        let has_free_slot = incoming.len() < HOLDERS_MAX && !complete.is_empty();
        let is_needed = self.deficit_after_copies(holders).is_some_and(|deficit| self.fixes(deficit, complete, &new))
            || replaced.is_some_and(|replaced| self.needs_replacement(holders, replaced));
        if !(is_new && has_free_slot && is_needed) {
            return None;
        }
        incoming.push(new);
        Some(HolderChange { holders: HolderList { complete: complete.clone(), incoming }, released })
    }

    /// Makes `new` a complete holder, in place of one that is gone, leaving, replaced, or in a crowded zone. So an
    /// image never has fewer copies than before, nor more than it needs. `None` if `new` was not fetching it.
    pub fn finish_copy(
        &self,
        holders: &HolderList,
        new: Holder,
        replaced: Option<&Holder>,
        home: impl FnOnce() -> Option<NodeId>,
    ) -> Option<HolderChange> {
        let HolderList { mut complete, mut incoming } = holders.clone();
        incoming.remove(incoming.iter().position(|holder| *holder == new)?);
        let deficit = self.deficit(complete.iter()).filter(|&deficit| self.fixes(deficit, &complete, &new));
        let is_spare = !matches!(deficit, Some(Deficit::Copy)) && self.members.is_staying(&new);
        let replaced_at = complete.iter().position(|holder| is_spare && Some(holder) == replaced);
        let released = match replaced_at
            .map(Some)
            .or_else(|| deficit.map(|deficit| self.replaced(&complete, deficit, &new, home)))
        {
            None => vec![new], // A holder came back meanwhile, or the zones changed.
            Some(Some(place)) => vec![std::mem::replace(&mut complete[place], new)],
            Some(None) => {
                complete.push(new);
                Vec::new()
            }
        };
        Some(HolderChange { holders: HolderList { complete, incoming }, released })
    }

    /// The living holders, one for each node, without those on nodes that are being drained.
    fn staying<'h>(&self, holders: impl Iterator<Item = &'h Holder>) -> Vec<Holder> {
        let mut staying = self.members.living(holders);
        staying.retain(|holder| self.members.is_staying(holder));
        staying
    }

    /// What an image with these holders lacks.
    fn deficit<'h>(&self, holders: impl Iterator<Item = &'h Holder>) -> Option<Deficit<'a>> {
        let staying = self.staying(holders);
        if staying.len() < self.copies {
            return Some(Deficit::Copy);
        }
        let is_on_full_node = || {
            self.can_rebalance && staying.len() == self.copies && staying.iter().any(|holder| self.is_on_full(holder))
        };
        if self.is_spread
            && let Some(zone) = self.only_zone(&staying)
        {
            return Some(Deficit::CopyOutside(zone));
        }
        if is_on_full_node() { Some(Deficit::FreeSpace) } else { None }
    }

    /// Whether a copy on this core is what the image lacks.
    fn fixes(&self, deficit: Deficit<'_>, complete: &[Holder], holder: &Holder) -> bool {
        match deficit {
            Deficit::FreeSpace => {
                self.members.is_up(holder)
                    && self
                        .members
                        .member_of(holder)
                        .is_some_and(|member| self.full_holder_to_replace(complete, member).is_some())
            }
            Deficit::Copy => true,
            Deficit::CopyOutside(zone) => self.members.is_staying(holder) && self.only_zone(&[*holder]) != Some(zone),
        }
    }

    /// The position of the holder that `new` replaces, if any. In a crowded zone, holders that are up are kept, above
    /// all the receiver's home.
    fn replaced(
        &self,
        complete: &[Holder],
        deficit: Deficit<'_>,
        new: &Holder,
        home: impl FnOnce() -> Option<NodeId>,
    ) -> Option<usize> {
        if matches!(deficit, Deficit::FreeSpace) {
            return self.full_holder_to_replace(complete, self.members.member_of(new)?);
        }
        let gone = complete.iter().position(|holder| !self.members.is_living(holder));
        let unwanted = gone.or_else(|| complete.iter().position(|holder| !self.members.is_staying(holder)));
        if unwanted.is_some() || matches!(deficit, Deficit::Copy) {
            return unwanted;
        }
        let home = home();
        (0..complete.len())
            .min_by_key(|&at| (self.members.is_up(&complete[at]), Some(complete[at].address.node) == home))
    }

    fn is_on_full(&self, holder: &Holder) -> bool {
        self.members.is_up(holder) && fill_level(self.capacities, holder.address.node) == FillLevel::Full
    }

    /// The zone of these holders, if they all have the same.
    fn only_zone(&self, holders: &[Holder]) -> Option<&'a str> {
        let mut members = holders.iter().filter_map(|holder| self.members.member_of(holder));
        let zone = members.next()?.zone.as_str();
        if members.all(|member| member.zone == zone) { Some(zone) } else { None }
    }
}

/// The members that get new copies.
fn copy_targets(members: &MemberTable) -> impl Iterator<Item = &Member> {
    members.all().filter(|member| member.weight > 0 && !members.is_gone(member.node))
}

fn span_several_zones<'a>(members: impl Iterator<Item = &'a Member>) -> bool {
    let mut zones = members.map(|member| &member.zone).filter(|zone| !zone.is_empty());
    zones.next().is_some_and(|first| zones.any(|zone| zone != first))
}
