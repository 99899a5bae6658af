//! Changes of the ring: which nodes are up or slow, and with which incarnation.

use proto::ids::{Holder, Incarnation, LogIndex, NodeId, RingEpoch};
use proto::limits::LOST_MAX;
use proto::record::{Copies, RecordBody};
use proto::ring::Member;
use proto::snapshot::Down;

use super::items::Holders;
use super::{Outcome, State};
use crate::seam::mutant::Mutant;

impl State {
    /// Applies `RecordBody::RingChange`. A change that was proposed for a former life does nothing. Each incarnation
    /// follows the one before it, and a data directory begins only one.
    pub(super) fn change_ring(&mut self, index: LogIndex, body: &RecordBody) -> Outcome {
        let RecordBody::RingChange { node, incarnation, cores, up, client_address, peer_address, rejoin } = body else {
            unreachable!("called for changes of the ring")
        };
        // Only a node that begins a life can be new.
        let life = if Mutant::RemovedLifeAgain.is_planted() { Incarnation(0) } else { self.life_of(*node) };
        let new = || rejoin.map(|_| Member { incarnation: life, voter: false, ..Member::new(*node) });
        if let Some(mut member) = self.ring.member(*node).cloned().or_else(new)
            && self.is_due(&member, *incarnation, *rejoin)
        {
            if !Mutant::RejoinKeepsLife.is_planted() {
                member.incarnation = *incarnation;
            }
            if rejoin.is_some() {
                self.reports.remove(node);
                member.slow = false;
            } else if *up && !member.up {
                self.doubt_report(*node);
            }
            member.cores = *cores;
            member.up = *up;
            let since_ms = self.log_time_ms;
            if *up {
                self.down.remove(node);
            } else {
                self.down.entry(*node).or_insert(Down { since_ms, is_gone: false });
            }
            if !client_address.is_empty() {
                member.client_address.clone_from(client_address);
            }
            if !peer_address.is_empty() {
                member.peer_address.clone_from(peer_address);
            }
            if let Some(nonce) = rejoin {
                self.rejoined.insert(*node, *nonce);
                self.removed.remove(node);
            }
            self.ring = self.ring.with(RingEpoch(index.0), member);
        }
        Outcome::RingChanged
    }

    /// Applies `RecordBody::Slow`.
    pub(super) fn mark_slow(&mut self, index: LogIndex, (node, life): (NodeId, Incarnation), slow: bool) -> Outcome {
        let Some(known) = self.ring.member(node).filter(|known| known.incarnation == life && known.slow != slow) else {
            return Outcome::Ignored;
        };
        self.ring = self.ring.with(RingEpoch(index.0), Member { slow, ..known.clone() });
        Outcome::Changed
    }

    fn is_due(&self, member: &Member, incarnation: Incarnation, rejoin: Option<u128>) -> bool {
        match rejoin {
            None => incarnation == member.incarnation,
            Some(nonce) => {
                Some(incarnation.0) == member.incarnation.0.checked_add(1)
                    && self.rejoined_with(member.node) != Some(nonce)
            }
        }
    }

    /// Looks at up to `count` records from `from` on whose receivers have not all acknowledged. Returns a record that removes a holder
    /// from up to `LOST_MAX` of them, if one is not needed any more; and where to continue, if records are left.
    pub fn superfluous(&self, from: LogIndex, count: usize) -> (Option<RecordBody>, Option<LogIndex>) {
        let is_needed = |holders: &Holders, holder: &Holder| {
            let is_over = self.is_over(holder) && self.may_lose(holders, holder);
            !is_over && !self.is_superfluous(holders, holder)
        };
        let mut lists = self.readies.holders.in_use();
        if from.0 == 0 && lists.all(|(holders, _)| holders.all().all(|holder| is_needed(holders, &holder))) {
            return (None, None);
        }
        let mut found: Option<Copies> = None;
        let mut next = None;
        for (looked, (index, ready)) in self.readies.from(from).enumerate() {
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
        let record = found.map(|found| match self.is_over(&found.holder) {
            true => RecordBody::Lost(found),
            false => RecordBody::Released(found),
        });
        (record, next)
    }

    /// The nonce of the data directory with which a node rejoined last, if it ever did.
    pub fn rejoined_with(&self, node: NodeId) -> Option<u128> {
        self.rejoined.get(&node).copied()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proto::description::Description;
    use proto::ids::{Address, ClusterId, CoreId, Fingerprint, ImageId, InboxId, Sequence, SessionId};
    use proto::record::{Ready, Record};

    use super::*;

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
        state.apply(LogIndex(state.applied().0 + 1), &Record { time_ms: 1, behind_s: 0, body });
    }

    /// Applies changes to node 2, each with incarnation, up and nonce, and compares the result with `expected`.
    fn check(changes: &[(u32, bool, Option<u128>)], expected: (u32, bool, Option<u128>)) {
        let mut state = founded();
        for &(incarnation, up, rejoin) in changes {
            let (client_address, peer_address) = (String::new(), String::new());
            let incarnation = Incarnation(incarnation);
            let node = NodeId(2);
            apply(
                &mut state,
                RecordBody::RingChange { node, incarnation, cores: 1, up, client_address, peer_address, rejoin },
            );
        }
        let member = state.ring().member(NodeId(2)).unwrap();
        let found = (member.incarnation.0, member.up, state.rejoined_with(NodeId(2)));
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
    fn holders_of_former_lives_are_found_until_they_are_removed() {
        let mut state = founded();
        apply(&mut state, RecordBody::Register { name: "gallery".to_owned(), seal: String::new() });
        apply(&mut state, RecordBody::OpenSession { sender: "camera".to_owned(), key: 1 });
        let (inbox, session) = (InboxId(2), SessionId(3));
        let holder = |node, life| Holder {
            address: Address { node: NodeId(node), core: CoreId(0) },
            incarnation: Incarnation(life),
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
                }),
            );
        }
        assert_eq!(state.superfluous(LogIndex(0), 10), (None, None));
        let (client_address, peer_address) = (String::new(), String::new());
        let (node, incarnation, rejoin) = (NodeId(2), Incarnation(2), Some(5));
        apply(
            &mut state,
            RecordBody::RingChange { node, incarnation, cores: 1, up: true, client_address, peer_address, rejoin },
        );
        let lost =
            |records: &[u64]| Copies { holder: holder(2, 1), records: records.iter().map(|&i| LogIndex(i)).collect() };
        assert_eq!(state.superfluous(LogIndex(0), 2), (Some(RecordBody::Lost(lost(&[4, 5]))), Some(LogIndex(6))));
        assert_eq!(state.superfluous(LogIndex(6), 2), (Some(RecordBody::Lost(lost(&[7]))), None));
        apply(&mut state, RecordBody::Lost(lost(&[4, 5, 7])));
        assert_eq!(state.superfluous(LogIndex(0), 10), (None, None));
        assert_eq!(state.holders_of(LogIndex(4)), Some(&[holder(1, 1)][..]));
    }

    #[test]
    fn change_that_was_proposed_for_a_former_life_does_nothing() {
        check(&[(2, false, Some(5)), (1, true, None)], (2, false, Some(5)));
        check(&[(2, false, Some(5)), (2, true, None)], (2, true, Some(5)));
        check(&[(2, true, None)], (1, true, None));
    }
}
