//! Re-replication: the leader notices which nodes are gone, and gives under-replicated images new holders. It does the
//! same for images whose copies are all in one zone, for those on a full node while another one has space, and for
//! those whose holder asks to be replaced.
//!
//! Everything that matters is in the records. Each repair priority has its own scan, and the most urgent one orders its
//! copies first. A new leader restarts the scans.
//!
//! A new holder sets its own pace, so it gets orders at once until it has `COMING_MAX`. Further orders are
//! rate-limited, not withheld, because the pending ones may wait for a node that never returns.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::ids::{Holder, LogIndex, NodeId};
use proto::limits::LOST_RECORDS_MAX;
use proto::record::{HolderCopies, RecordBody};
use proto::ring::Member;
use proto::time::{LogTime, Timestamp};

use crate::group::leader::admission::Proposer;
use crate::group::state::{CopyNeed, State};
use crate::io::events::{Now, RepairPriority};
use crate::io::limits::{COPY_AVOID_TIME, COPY_BYTES_PER_SECOND, COPY_SCAN_IMAGES_MAX, COPY_SCAN_INTERVAL};
use crate::io::small_map::SmallMap;
use crate::io::view::{FillLevel, counterpart, fill_level, next_holder_with_space};

/// Pending copies that a node is given without throttling.
const COMING_MAX: u64 = 2048;
/// The most pending copies of a node at which it still gets some that only relieve a full node.
const RELIEVING_MAX: u64 = 256;
/// A node that is avoided and not full gets a missing copy after this long, if no other one can take it.
const AVOIDED_RETRY: Duration = Duration::from_secs(2);
/// A node counts as loading for this long after it said so. That covers catching up with the log afterwards.
const LOADING_TTL: Duration = Duration::from_secs(60);
/// How much longer a loading node may be down before it is gone. Without a bound, a start that hangs or keeps failing
/// would prevent all copies.
const LOADING_GRACE: Duration = Duration::from_secs(3600);

/// Re-replicates images that lack a copy, or whose copies are badly placed.
#[derive(Debug, Default)]
pub(super) struct Rereplicator {
    /// The cursor of each priority's scan.
    searches: SmallMap<RepairPriority, [u64; 2]>,
    /// When nodes last said that they are loading.
    loading: SmallMap<NodeId, Timestamp>,
    /// When to check next for gone nodes and for images that need copies.
    scan_due: Timestamp,
    /// The rate limit: when the copies ordered so far should be done.
    throttled_until: Timestamp,
    /// Nodes that get only the copies that no other takes, and since when.
    avoided: SmallMap<NodeId, Timestamp>,
    /// How often each node was avoided since the last time that no image lacked a copy.
    failures: SmallMap<NodeId, u16>,
}

impl Rereplicator {
    /// Marks nodes as gone, and orders the copies that are due.
    pub fn on_tick(&mut self, state: &State, proposer: &mut Proposer, now: Now, log_time: LogTime) {
        if now.mono >= self.scan_due {
            self.scan_due = now.mono + COPY_SCAN_INTERVAL;
            let is_down = |node| state.ring().member(node).is_some_and(|member| !member.up);
            self.loading.retain(|node, said_at| is_down(*node) && now.mono < *said_at + LOADING_TTL);
            if let Some(node) =
                find_gone_node(state, log_time, &self.loading).filter(|&node| proposer.may_change_ring(node, now))
            {
                tracing::warn!(%node, "a node has been down for long: its images get new copies");
                let incarnation = state.ring().member(node).expect("it is down").incarnation;
                proposer.propose(None, RecordBody::Gone { node, incarnation });
            }
            let is_needed = state.under_replicated() > 0 || state.has_copies_to_move();
            self.failures.retain(|node, _| is_needed || self.avoided.contains_key(node));
            let levels = if is_needed { state.urgency_levels() } else { BTreeSet::new() };
            self.searches.retain(|urgency, _| levels.contains(&urgency.copies));
            for copies in levels {
                for is_received in [false, true] {
                    self.searches.entry(RepairPriority { copies, is_received }).or_default();
                }
            }
        }
        self.throttled_until = self.throttled_until.max(now.mono);
        if self.throttled_until > now.mono {
            return;
        }
        let replacing = proposer.replacements.take_needs(state);
        self.request_copies(state, proposer, now, &replacing); // Throttled ones are requested again.
        let mut seen = BTreeSet::new();
        for (urgency, from) in std::mem::take(&mut self.searches) {
            let (mut needs, next) = if urgency.is_received {
                state.copy_needs(LogIndex(from[0]), COPY_SCAN_IMAGES_MAX)
            } else {
                state.copy_needs_in_inboxes(from, COPY_SCAN_IMAGES_MAX)
            };
            needs.retain(|need| need.urgency.copies == urgency.copies && seen.insert(need.index));
            let next = self.request_copies(state, proposer, now, &needs).or(next);
            if let Some(next) = next {
                self.searches.insert(urgency, next);
            }
        }
    }

    /// Gives images new holders: the first node on the ring that has no copy. Returns the cursor of the first image
    /// that the throttle left out.
    fn request_copies(
        &mut self,
        state: &State,
        proposer: &mut Proposer,
        now: Now,
        needs: &[CopyNeed],
    ) -> Option<[u64; 2]> {
        self.avoided.retain(|_, since| now.mono < *since + COPY_AVOID_TIME);
        let mut late = None;
        let mut requests: SmallMap<(Holder, Option<Holder>), Vec<LogIndex>> = SmallMap::new();
        let ring = state.ring();
        let up = ring.members().iter().filter(|member| member.up).count() as u64;
        let mut coming = if needs.is_empty() { SmallMap::new() } else { state.images().incoming_per_node() };
        let is_free = |member: &Member| member.up && member.weight > 0 && !self.avoided.contains_key(&member.node);
        let is_urgent = !needs.is_empty() && state.under_replicated() > 0;
        let mut outside: SmallMap<&str, Vec<&Member>> = SmallMap::new();
        for CopyNeed { index, at, length, receiver, core, served, crowded_zone, is_rebalancing, replaced, .. } in needs
        {
            if self.throttled_until > now.mono + COPY_SCAN_INTERVAL {
                late = Some(*at);
                break;
            }
            let is_fit = |member: &Member| is_free(member) && (!is_rebalancing || state.is_relieved_by(*index, member));
            let mut member = next_holder_with_space(ring, state.cluster().capacities(), receiver, served, is_fit);
            // The ring looks at only a few nodes, and may miss a small zone.
            if let Some(zone) = crowded_zone.as_deref().filter(|zone| member.is_none_or(|member| member.zone == *zone))
            {
                let others = outside.entry(zone).or_insert_with(|| {
                    let members = ring.members().iter().map(|member| &**member);
                    members.filter(|member| member.zone != zone && is_free(member)).collect()
                });
                member = others.get(index.0 as usize % others.len().max(1)).copied();
            }
            if member.is_none() && !is_rebalancing && crowded_zone.is_none() && replaced.is_none() {
                member =
                    ring.next_holder(receiver, served, |member| member.up && self.may_try_again(state, member, now));
            }
            let Some(member) = member else { continue };
            // Order only a few ahead, since the full node may soon have enough space.
            if *is_rebalancing && coming.get(&member.node).is_some_and(|coming| *coming >= RELIEVING_MAX) {
                if is_urgent {
                    continue;
                }
                late = Some(*at);
                break;
            }
            // A later copy takes its core's number from a core that has the image.
            // One core may be full while another has space, so each failure moves on to the next core.
            let mut address = counterpart(member, *core);
            let failures = self.failures.get(&member.node).map_or(0, |failures| failures % member.cores);
            address.core.0 = (address.core.0 + failures) % member.cores;
            requests.entry((Holder { address, incarnation: member.incarnation }, *replaced)).or_default().push(*index);
            let coming = coming.entry(member.node).or_default();
            *coming += 1;
            if *coming > COMING_MAX {
                self.throttled_until += Duration::from_micros(length * 1_000_000 / (COPY_BYTES_PER_SECOND * up.max(1)));
            }
        }
        for ((holder, replaced), records) in requests {
            for records in records.chunks(LOST_RECORDS_MAX) {
                let copies = HolderCopies { holder, records: records.to_vec() };
                let record = match replaced {
                    Some(replaced) => RecordBody::Replacing(copies, replaced),
                    None => RecordBody::Copying(copies),
                };
                proposer.propose(None, record);
            }
        }
        late
    }

    fn may_try_again(&self, state: &State, member: &Member, now: Now) -> bool {
        member.weight > 0
            && fill_level(state.cluster().capacities(), member.node) < FillLevel::Full
            && self.avoided.get(&member.node).is_some_and(|&since| now.mono >= since + AVOIDED_RETRY)
    }

    /// A node is loading its state, from its disk or from this one.
    pub fn on_loading(&mut self, node: NodeId, now: Now) {
        if self.loading.insert(node, now.mono).is_none() {
            tracing::info!(%node, "a node is loading its state: it gets more time before it counts as gone");
        }
    }

    /// A node has lost bytes, or has no space for them: others get the copies for a while.
    pub fn avoid(&mut self, node: NodeId, now: Now) {
        if self.avoided.insert(node, now.mono).is_none_or(|since| now.mono >= since + AVOIDED_RETRY) {
            let failures = self.failures.entry(node).or_default();
            *failures = failures.wrapping_add(1);
        }
    }
}

/// A node that has been down for too long. No node is gone while many are down: then the network or this node is at
/// fault.
fn find_gone_node(state: &State, log_time: LogTime, loading: &SmallMap<NodeId, Timestamp>) -> Option<NodeId> {
    let down: Vec<_> = state.members().down().filter(|(_, down)| !down.is_gone).collect();
    let is_fault = down.len() > 1 && down.len() * 4 > state.ring().members().len();
    let gone_after = Duration::from_secs(state.cluster().settings().gone_s?.into());
    let grace = |node| if loading.contains_key(&node) { LOADING_GRACE } else { Duration::ZERO };
    let is_over = |node, down_since_ms| log_time - (LogTime::from_millis(down_since_ms) + grace(node)) >= gone_after;
    down.into_iter().find(|(node, down)| !is_fault && is_over(*node, down.since_ms)).map(|(node, _)| node)
}
