//! The members of the cluster: which are up, slow or leaving, and their incarnations. A holder of an image counts only
//! while its node has the same incarnation.

use std::time::Duration;

use proto::cluster_change::{LeaveMode, SeatChange};
use proto::ids::{Holder, Incarnation, LogIndex, NodeId, RingEpoch};
use proto::limits::NODES_REMOVED_MAX;
use proto::record::RecordBody;
use proto::ring::{Member, Ring};
use proto::snapshot::DownNode;
use proto::time::LogTime;

use crate::group::state::shared::{ApplyOutcome, HolderList};
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;

/// The members of the cluster. Each incarnation of a node follows the one before it, and a data directory begins only
/// one.
#[derive(Clone, Debug, Default)]
pub struct MemberTable {
    ring: Ring,
    down: SmallMap<NodeId, DownNode>,       // the members that are not up
    removed: SmallMap<NodeId, Incarnation>, // nodes that were members, with their last incarnation
    rejoined: SmallMap<NodeId, u128>,       // nodes that rejoined, with the nonce of their data directory
}

/// How a node has come back.
pub(super) enum Comeback {
    /// With a new data directory.
    Rejoined(NodeId),
    Restarted(NodeId),
}

impl MemberTable {
    /// Restores the table from a snapshot taken at log time `now`.
    pub(crate) fn restore(
        ring: Ring,
        down: Vec<(NodeId, DownNode)>,
        removed: Vec<(NodeId, Incarnation)>,
        rejoined: Vec<(NodeId, u128)>,
        now: LogTime,
    ) -> MemberTable {
        // Older programs did not note since when a node is down.
        let unknown = DownNode { since_ms: now.as_millis(), is_gone: false };
        let is_down = ring.members().iter().filter(|member| !member.up).map(|member| (member.node, unknown));
        let down = is_down.chain(down).collect();
        MemberTable { ring, down, removed: removed.into_iter().collect(), rejoined: rejoined.into_iter().collect() }
    }

    /// Members and who is up.
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// The number of members that are not leaving.
    pub fn staying_count(&self) -> usize {
        self.all().filter(|member| member.leaving == LeaveMode::No).count()
    }

    /// The nodes that are down.
    pub fn down(&self) -> impl Iterator<Item = (NodeId, DownNode)> {
        self.down.iter().map(|(&node, &down)| (node, down))
    }

    /// For how long a node has been down; `None` if it is up.
    pub fn down_for(&self, node: NodeId, now: LogTime) -> Option<Duration> {
        self.down.get(&node).map(|down| now - LogTime::from_millis(down.since_ms))
    }

    /// Whether a node is down and not expected back.
    pub fn is_gone(&self, node: NodeId) -> bool {
        self.down.get(&node).is_some_and(|down| down.is_gone)
    }

    /// Whether a node was removed and did not join again.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.removed.contains_key(&node)
    }

    /// The last incarnation of a node; 0 if it never was a member.
    pub fn incarnation_of(&self, node: NodeId) -> Incarnation {
        let member = self.get(node).map(|member| member.incarnation);
        member.or_else(|| self.removed.get(&node).copied()).unwrap_or_default()
    }

    /// The nonce of the data directory with which a node rejoined last, if it ever did.
    pub fn rejoined_with(&self, node: NodeId) -> Option<u128> {
        self.rejoined.get(&node).copied()
    }

    /// Whether this core counts as one that has, or gets, the bytes of an image: its node has the same incarnation, and
    /// is not gone.
    pub fn is_living(&self, holder: &Holder) -> bool {
        self.member_of(holder)
            .is_some_and(|member| member.incarnation == holder.incarnation && !self.is_gone(member.node))
    }

    /// The holders for which `is_living` holds, at most one for each node.
    pub fn living<'a>(&self, holders: impl Iterator<Item = &'a Holder>) -> Vec<Holder> {
        let mut living: Vec<Holder> = Vec::new();
        for holder in holders {
            let node = holder.address.node;
            let is_member = self.is_living(holder) || Mutant::ReadyWithFormerIncarnation.is_planted();
            if is_member && !living.iter().any(|other| other.address.node == node) {
                living.push(*holder);
            }
        }
        living
    }

    /// The nodes that have all bytes, ascending. One that is gone may still come back with them.
    pub(crate) fn storing_nodes(&self, holders: &HolderList) -> Vec<NodeId> {
        let present = holders.complete.iter().filter(|holder| !self.is_obsolete(holder));
        let mut nodes: Vec<NodeId> = present.map(|holder| holder.address.node).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<&Member> {
        self.ring.member(node)
    }

    /// The member that has this core, in whichever incarnation.
    pub(crate) fn member_of(&self, holder: &Holder) -> Option<&Member> {
        self.get(holder.address.node)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Member> + Clone {
        self.ring.members().iter().map(|member| &**member)
    }

    pub(crate) fn count(&self) -> usize {
        self.ring.members().len()
    }

    pub(crate) fn removed(&self) -> Vec<(NodeId, Incarnation)> {
        self.removed.iter().map(|(&node, &incarnation)| (node, incarnation)).collect()
    }

    pub(crate) fn rejoined(&self) -> Vec<(NodeId, u128)> {
        self.rejoined.iter().map(|(&node, &nonce)| (node, nonce)).collect()
    }

    /// Whether the holder is living and its node is up. Only then can it supply or receive bytes.
    pub(crate) fn is_up(&self, holder: &Holder) -> bool {
        self.is_living(holder) && self.member_of(holder).is_some_and(|member| member.up)
    }

    /// Whether the holder is living and its node has a weight. A node of weight 0 is being drained.
    pub(crate) fn is_staying(&self, holder: &Holder) -> bool {
        self.is_living(holder) && self.member_of(holder).is_some_and(|member| member.weight > 0)
    }

    /// Whether the bytes on a core do not count any more: its incarnation is over, or its node is down and leaves with
    /// `LeaveMode::Anyway`.
    pub(crate) fn is_obsolete(&self, holder: &Holder) -> bool {
        let Some(member) = self.member_of(holder) else { return true };
        let is_given_up = member.leaving == LeaveMode::Anyway
            || member.leaving == LeaveMode::Safely && Mutant::LastHolderRemoved.is_planted();
        holder.incarnation < member.incarnation || is_given_up && !member.up
    }

    /// Whether a core can stop being a holder. The last one stays while others may have got the bytes from it.
    pub(crate) fn may_lose(&self, HolderList { complete, incoming }: &HolderList, holder: &Holder) -> bool {
        incoming.contains(holder)
            || complete.contains(holder) && (complete.len() > 1 || !incoming.iter().any(|other| self.is_living(other)))
    }

    /// Why a member cannot leave, whatever it stores.
    pub(crate) fn why_cannot_leave(&self, node: NodeId) -> Option<String> {
        if self.all().all(|other| other.node == node || other.leaving != LeaveMode::No) {
            return Some("it is the last node of its cluster: stop it instead".to_owned());
        }
        if self.removed.len() >= NODES_REMOVED_MAX {
            Some(format!("{NODES_REMOVED_MAX} nodes were removed from this cluster, and it cannot remember more"))
        } else {
            None
        }
    }

    /// Applies `RecordBody::Slow`.
    pub(crate) fn mark_slow(
        &mut self,
        index: LogIndex,
        node: NodeId,
        incarnation: Incarnation,
        slow: bool,
    ) -> ApplyOutcome {
        let Some(known) = self.get(node).filter(|known| known.incarnation == incarnation && known.slow != slow) else {
            return ApplyOutcome::Ignored;
        };
        self.upsert(index, Member { slow, ..known.clone() });
        ApplyOutcome::Changed
    }

    /// Applies `RecordBody::Far`.
    pub(crate) fn mark_far(
        &mut self,
        index: LogIndex,
        node: NodeId,
        incarnation: Incarnation,
        far: bool,
    ) -> ApplyOutcome {
        let Some(known) = self.get(node).filter(|known| known.incarnation == incarnation && known.far != far) else {
            return ApplyOutcome::Ignored;
        };
        self.upsert(index, Member { far, ..known.clone() });
        ApplyOutcome::Changed
    }

    /// Applies `RecordBody::Gone`.
    pub(crate) fn mark_gone(&mut self, node: NodeId, incarnation: Incarnation) -> ApplyOutcome {
        let is_known = self.get(node).is_some_and(|member| member.incarnation == incarnation);
        match self.down.get_mut(&node) {
            Some(down) if is_known => down.is_gone = true,
            _ => return ApplyOutcome::Ignored, // It came back.
        }
        ApplyOutcome::Changed
    }

    /// Applies `RecordBody::Seat`.
    pub(crate) fn set_seat(&mut self, index: LogIndex, seat: &SeatChange) -> ApplyOutcome {
        let Some(mut member) = self.get(seat.node).cloned() else { return ApplyOutcome::Ignored };
        member.weight = seat.weight.unwrap_or(member.weight);
        member.zone = seat.zone.clone().unwrap_or(member.zone);
        if member.weight > 0 {
            member.leaving = LeaveMode::No;
        }
        self.upsert(index, member);
        ApplyOutcome::Changed
    }

    /// Applies `RecordBody::Voters`. It is not validated again: it took effect when it was appended to the log.
    pub(crate) fn change_voters(&mut self, index: LogIndex, nodes: &[NodeId]) -> ApplyOutcome {
        let changed = self.all().filter(|member| member.voter != nodes.contains(&member.node));
        for member in changed.cloned().collect::<Vec<Member>>() {
            self.upsert(index, Member { voter: !member.voter, ..member });
        }
        ApplyOutcome::Changed
    }

    /// Applies `RecordBody::Leave`. A leaving node that is down counts as gone.
    pub(crate) fn leave(&mut self, index: LogIndex, node: NodeId, leaving: LeaveMode) -> ApplyOutcome {
        let Some(known) = self.get(node) else { return ApplyOutcome::Ignored };
        self.upsert(index, Member { leaving, weight: 0, ..known.clone() });
        if let Some(down) = self.down.get_mut(&node) {
            down.is_gone = true;
        }
        ApplyOutcome::Changed
    }

    pub(super) fn init(&mut self, index: LogIndex, members: &[Member]) {
        self.ring = Ring::new(RingEpoch(index.0), members.to_vec());
    }

    /// Applies `RecordBody::RingChange`. One that was proposed for a former incarnation does nothing.
    pub(super) fn change(&mut self, index: LogIndex, body: &RecordBody, now: LogTime) -> Option<Comeback> {
        let &RecordBody::RingChange { node, incarnation, cores, up, ref client_address, ref peer_address, rejoin } =
            body
        else {
            unreachable!("called for changes of the ring")
        };
        // Only a node that begins an incarnation can be new.
        let last =
            if Mutant::RemovedIncarnationAgain.is_planted() { Incarnation(0) } else { self.incarnation_of(node) };
        let new = || rejoin.map(|_| Member { incarnation: last, voter: false, ..Member::new(node) });
        let mut member =
            self.get(node).cloned().or_else(new).filter(|member| self.is_applicable(member, incarnation, rejoin))?;
        let mut comeback = if up && !member.up { Some(Comeback::Restarted(node)) } else { None };
        if let Some(nonce) = rejoin {
            comeback = Some(Comeback::Rejoined(node));
            member.slow = false;
            member.far = false;
            self.rejoined.insert(node, nonce);
            self.removed.remove(&node);
        }
        if !Mutant::RejoinKeepsIncarnation.is_planted() {
            member.incarnation = incarnation;
        }
        member.cores = cores;
        member.up = up;
        if up {
            self.down.remove(&node);
        } else {
            self.down.entry(node).or_insert(DownNode { since_ms: now.as_millis(), is_gone: false });
        }
        if !client_address.is_empty() {
            member.client_address.clone_from(client_address);
        }
        if !peer_address.is_empty() {
            member.peer_address.clone_from(peer_address);
        }
        self.upsert(index, member);
        comeback
    }

    pub(super) fn remove(&mut self, index: LogIndex, node: NodeId) {
        self.removed.insert(node, self.incarnation_of(node));
        self.ring = self.ring.without(RingEpoch(index.0), node);
        self.down.remove(&node);
        self.rejoined.remove(&node);
    }

    fn upsert(&mut self, index: LogIndex, member: Member) {
        self.ring = self.ring.with(RingEpoch(index.0), member);
    }

    fn is_applicable(&self, member: &Member, incarnation: Incarnation, rejoin: Option<u128>) -> bool {
        match rejoin {
            None => incarnation == member.incarnation,
            Some(nonce) => {
                Some(incarnation.0) == member.incarnation.0.checked_add(1)
                    && self.rejoined_with(member.node) != Some(nonce)
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proto::description::Description;
    use proto::ids::{
        ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, Incarnation, LogIndex, NodeId, Sequence,
        SessionId,
    };
    use proto::record::{HolderCopies, Ready, Record, RecordBody};
    use proto::ring::Member;

    use crate::group::state::State;

    fn founded() -> State {
        let mut state = State::default();
        let members = (1..=3).map(NodeId).map(Member::new).collect();
        apply(
            &mut state,
            RecordBody::Genesis { cluster: ClusterId(7), members, copies: 2, image_bytes_max: 1000, is_new: false },
        );
        state
    }

    fn apply(state: &mut State, body: RecordBody) {
        state.apply(LogIndex(state.applied().0 + 1), &Record { time_ms: 1, behind_s: 0, body, by: None });
    }

    /// Applies changes to node 2, each with incarnation, up and nonce, and compares the result with `expected`.
    fn check(changes: &[(u32, bool, Option<u128>)], expected: (u32, bool, Option<u128>)) {
        let mut state = founded();
        for &(incarnation, up, rejoin) in changes {
            let client_address = String::new();
            let peer_address = String::new();
            let incarnation = Incarnation(incarnation);
            let node = NodeId(2);
            apply(
                &mut state,
                RecordBody::RingChange { node, incarnation, cores: 1, up, client_address, peer_address, rejoin },
            );
        }
        let member = state.ring().member(NodeId(2)).unwrap();
        let found = (member.incarnation.0, member.up, state.members().rejoined_with(NodeId(2)));
        assert_eq!(found, expected, "{changes:?}");
    }

    #[test]
    fn incarnations_follow_one_another_and_a_directory_begins_only_one() {
        check(&[(1, false, None), (2, false, Some(5))], (2, false, Some(5)));
        check(&[(2, false, Some(5)), (3, true, Some(5))], (2, false, Some(5)));
        check(&[(2, false, Some(5)), (2, false, Some(6))], (2, false, Some(5)));
        check(&[(2, false, Some(5)), (3, false, Some(6))], (3, false, Some(6)));
        check(&[(3, false, Some(5))], (1, true, None));
    }

    #[test]
    fn holders_of_former_incarnations_are_found_until_they_are_removed() {
        let mut state = founded();
        apply(&mut state, RecordBody::Register { name: "gallery".to_owned(), seal: String::new() });
        apply(&mut state, RecordBody::OpenSession { sender: "camera".to_owned(), key: 1 });
        let inbox = InboxId(2);
        let session = SessionId(3);
        let holder = |node, number| Holder {
            address: CoreAddress { node: NodeId(node), core: CoreId(0) },
            incarnation: Incarnation(number),
        };
        for sequence in 1..=4 {
            let holders =
                if sequence == 3 { vec![holder(1, 1), holder(3, 1)] } else { vec![holder(1, 1), holder(2, 1)] };
            apply(
                &mut state,
                RecordBody::Ready(Ready {
                    image: ImageId { session, sequence: Sequence(sequence) },
                    low_water: Sequence(1),
                    fingerprint: Fingerprint { length: 1, checksum: sequence },
                    description: Description::named("a"),
                    receivers: vec![inbox],
                    holders,
                    origin: None,
                    after: None,
                    input: None,
                    routed: None,
                    output: None,
                    worker: 0,
                }),
            );
        }
        assert_eq!(state.next_holder_removal(LogIndex(0), 10, |_| true), (None, None));
        let client_address = String::new();
        let peer_address = String::new();
        let node = NodeId(2);
        let incarnation = Incarnation(2);
        let rejoin = Some(5);
        apply(
            &mut state,
            RecordBody::RingChange { node, incarnation, cores: 1, up: true, client_address, peer_address, rejoin },
        );
        let lost = |records: &[u64]| HolderCopies {
            holder: holder(2, 1),
            records: records.iter().map(|&i| LogIndex(i)).collect(),
        };
        assert_eq!(
            state.next_holder_removal(LogIndex(0), 2, |_| true),
            (Some(RecordBody::Lost(lost(&[4, 5]))), Some(LogIndex(6)))
        );
        assert_eq!(state.next_holder_removal(LogIndex(6), 2, |_| true), (Some(RecordBody::Lost(lost(&[7]))), None));
        apply(&mut state, RecordBody::Lost(lost(&[4, 5, 7])));
        assert_eq!(state.next_holder_removal(LogIndex(0), 10, |_| true), (None, None));
        assert_eq!(state.images().holders_of(LogIndex(4)), Some(&[holder(1, 1)][..]));
    }

    #[test]
    fn change_that_was_proposed_for_a_former_incarnation_does_nothing() {
        check(&[(2, false, Some(5)), (1, true, None)], (2, false, Some(5)));
        check(&[(2, false, Some(5)), (2, true, None)], (2, true, Some(5)));
        check(&[(2, true, None)], (1, true, None));
    }
}
