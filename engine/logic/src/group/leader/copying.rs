//! The leader's care for copies: it notices which nodes are gone, and gives images that lack a copy new holders, oldest first.
//! It does the same for images whose copies are all in one zone, for those on a full node while another one has room, and for those
//! whose holder yields.
//!
//! Everything that matters is in the records. A new leader begins its search at the oldest image.
//!
//! A new holder chooses its own pace, so it gets orders at once until it has `COMING_MAX`. Further ones come at a fixed rate, because those
//! that it has may wait for a node that never returns. So do all orders while nodes of the first release, which fetch at once, may run.

use std::collections::BTreeMap;

use proto::ids::{Holder, LogIndex, NodeId};
use proto::limits::LOST_MAX;
use proto::record::{Copies, RecordBody};
use proto::ring::Member;
use proto::versions::Version;

use crate::group::leader::admission::Admission;
use crate::group::state::{State, Wanting};
use crate::seam::io::Now;
use crate::seam::limits::{COPY_AVOID_US, COPY_BYTES_PER_SECOND, COPY_LOOK_US, COPY_LOOKS_MAX};
use crate::seam::view::{counterpart, next_with_room};

/// Images that a node is told to fetch ahead.
const COMING_MAX: u64 = 2048;
/// The same for those that only relieve a full node.
const RELIEVING_MAX: u64 = 256;

/// See the top of this file.
#[derive(Debug, Default)]
pub(super) struct Copying {
    from: Option<LogIndex>,         // where the search continues; `None` while no image lacks a copy
    look_us: u64,                   // when to look again whether any does
    paid_us: u64,                   // the copies ordered so far may take until then
    avoided: BTreeMap<NodeId, u64>, // nodes that get no copies, and until when
}

impl Copying {
    /// Time passes. `log_time_ms` is the log time now.
    pub fn on_tick(&mut self, state: &State, admission: &mut Admission, now: Now, log_time_ms: u64) {
        if now.mono_us >= self.look_us {
            self.look_us = now.mono_us + COPY_LOOK_US;
            if let Some(node) = gone(state, log_time_ms).filter(|&node| admission.may_change_ring(node, now)) {
                tracing::warn!(%node, "a node has been down for long: its images get new copies");
                let incarnation = state.ring().member(node).expect("it is down").incarnation;
                admission.propose(None, RecordBody::Gone { node, incarnation });
            }
            if self.from.is_none() && (state.few_copies() > 0 || state.has_copies_to_move()) {
                self.from = Some(LogIndex(0));
            }
        }
        self.paid_us = self.paid_us.max(now.mono_us);
        if self.paid_us > now.mono_us {
            return;
        }
        let replacing = admission.yielders.take_wanting(state);
        self.order(state, admission, now, &replacing); // Those for which there is no time are asked for again.
        if let Some(from) = self.from {
            let (wanting, next) = state.wanting(from, COPY_LOOKS_MAX);
            self.from = self.order(state, admission, now, &wanting).or(next);
        }
    }

    /// Gives images new holders: the first node on the ring that has no copy. Returns the first one for which there was no time.
    fn order(&mut self, state: &State, admission: &mut Admission, now: Now, wanting: &[Wanting]) -> Option<LogIndex> {
        self.avoided.retain(|_, until_us| now.mono_us < *until_us);
        let mut late = None;
        let mut orders: BTreeMap<(Holder, Option<Holder>), Vec<LogIndex>> = BTreeMap::new();
        let ring = state.ring();
        let up = ring.members().iter().filter(|member| member.up).count() as u64;
        let mut coming = if wanting.is_empty() { BTreeMap::new() } else { state.images().coming() };
        let is_free = |member: &Member| member.up && member.weight > 0 && !self.avoided.contains_key(&member.node);
        let is_urgent = !wanting.is_empty() && state.few_copies() > 0;
        let mut outside: BTreeMap<&str, Vec<&Member>> = BTreeMap::new();
        for Wanting { index, length, receiver, core, served, crowded, is_relief, yielding } in wanting {
            if self.paid_us > now.mono_us + COPY_LOOK_US {
                late = Some(*index);
                break;
            }
            let is_fit = |member: &Member| is_free(member) && (!is_relief || state.is_relieved_by(*index, member));
            let mut member = next_with_room((ring, state.cluster().capacities()), receiver, served, is_fit);
            // The ring looks at only a few nodes, and may miss a small zone.
            if let Some(zone) = crowded.as_deref().filter(|zone| member.is_none_or(|member| member.zone == *zone)) {
                let others = outside.entry(zone).or_insert_with(|| {
                    let members = ring.members().iter().map(|member| &**member);
                    members.filter(|member| member.zone != zone && is_free(member)).collect()
                });
                member = others.get(index.0 as usize % others.len().max(1)).copied();
            }
            let Some(member) = member else { continue };
            // Not far ahead, since the full node may soon have enough room.
            if *is_relief && coming.get(&member.node).is_some_and(|coming| *coming >= RELIEVING_MAX) {
                if is_urgent {
                    continue;
                }
                late = Some(*index);
                break;
            }
            let address = counterpart(member, *core);
            orders.entry((Holder { address, incarnation: member.incarnation }, *yielding)).or_default().push(*index);
            let coming = coming.entry(member.node).or_default();
            *coming += 1;
            if *coming > COMING_MAX || state.enabled() == Version::FIRST {
                self.paid_us += length * 1_000_000 / (COPY_BYTES_PER_SECOND * up.max(1));
            }
        }
        for ((holder, yielding), records) in orders {
            for records in records.chunks(LOST_MAX) {
                let copies = Copies { holder, records: records.to_vec() };
                let record = match yielding {
                    Some(yielding) => RecordBody::Replacing(copies, yielding),
                    None => RecordBody::Copying(copies),
                };
                admission.propose(None, record);
            }
        }
        late
    }

    /// A node has lost bytes, or has no room for them: it gets no copies for a while.
    pub fn avoid(&mut self, node: NodeId, now: Now) {
        self.avoided.insert(node, now.mono_us + COPY_AVOID_US);
    }
}

/// A node that has been down for too long. Nobody is gone while many are down: then the network is at fault, or this node.
fn gone(state: &State, log_time_ms: u64) -> Option<NodeId> {
    let down: Vec<_> = state.members().down().filter(|(_, down)| !down.is_gone).collect();
    let is_fault = down.len() > 1 && down.len() * 4 > state.ring().members().len();
    let gone_ms = state.cluster().settings().gone_s.map_or(u64::MAX, |seconds| u64::from(seconds) * 1000);
    let is_over = |since_ms: u64| log_time_ms.saturating_sub(since_ms) >= gone_ms;
    down.into_iter().find(|(_, down)| !is_fault && is_over(down.since_ms)).map(|(node, _)| node)
}
