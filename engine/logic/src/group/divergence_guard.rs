//! Detects divergent logs: two nodes that have applied different entries, as after a data directory was rolled back.
//!
//! Raft assumes that entries with equal index and term are equal, so it would append one log to the other, and
//! acknowledgements in one would free images of the other. Therefore a node follows a peer only after a recent
//! comparison of their checksum chains; the peer's messages wait here for that round trip. See
//! `docs/design/consensus.md#divergent-logs`.
//!
//! Only a difference at equal indexes counts, so that a node can return after a long absence. A node that returns after
//! more than 32 terms, and after a snapshot has replaced its entries, has nothing to compare. A log that differs only
//! in a restarted node's very last entries is replaced as if they were uncommitted.
//!
//! If the majority's log is the shorter one, a node with the other may follow nobody until that has grown, and ends
//! only then.

// An idle leader sends each observer a heartbeat every 100 ms, or every 200 ms if there are over 100, and compares log
// checksums with it every two seconds.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use proto::discards::DiscardReason;
use proto::ids::{CoreAddress, Incarnation, LogIndex, NodeId};
use proto::log_checksum::LogComparison;
use proto::peer::{PeerMessage, RaftMessage};
use proto::time::Timestamp;

use crate::group::consensus::{group_address, is_from_leader};
use crate::group::state::{LogMatch, State};
use crate::io::context::Context;
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;

/// A comparison is repeated after this long, while the other node sends entries.
const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// How long a successful comparison is valid.
const VALIDITY: Duration = Duration::from_secs(8);
/// An unanswered query is repeated after this long.
const QUERY_RETRY: Duration = Duration::from_millis(50);
/// Messages that wait for a comparison. Raft repeats those that are dropped.
const HELD_MAX: usize = 64;
/// How long held messages are kept after the last query. On a slow network, the answer queues behind appends that each
/// take seconds.
const HOLD_TIMEOUT: Duration = Duration::from_secs(30);

/// Where a message came from.
#[derive(Clone, Copy, Debug)]
pub(super) struct MessageSource {
    pub address: CoreAddress,
    pub incarnation: Incarnation,
    pub connection: u64,
}

/// Detects divergent logs by comparing chained checksums before this node follows another.
#[derive(Debug, Default)]
pub(super) struct DivergenceGuard {
    peers: SmallMap<NodeId, ComparedPeer>,
    diverged_peers: SmallMap<NodeId, Incarnation>,
    held: VecDeque<(MessageSource, PeerMessage)>,
    /// When to ask all voters again, while a peer's log diverges.
    poll_due: Timestamp,
}

/// A peer that was asked for its checksum.
#[derive(Debug, Default)]
struct ComparedPeer {
    /// No query before this time.
    next_query: Timestamp,
    /// This node may follow the peer until then.
    trusted_until: Timestamp,
    /// The comparison holds only for connections up to this one. A later one may lead to another process.
    connection: u64,
}

impl DivergenceGuard {
    /// Returns the message, unless it has to wait for a comparison.
    pub fn admit(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        from: MessageSource,
        message: PeerMessage,
    ) -> Option<PeerMessage> {
        let leads = match &message {
            // A candidate is asked, too, so that its first entries need not wait.
            PeerMessage::Raft(message) => is_from_leader(message),
            PeerMessage::Heartbeat { .. } | PeerMessage::LogEntries { .. } | PeerMessage::SnapshotOffer { .. } => true,
            _ => return Some(message),
        };
        if state.checksum_chain().last().is_none() || !leads && cx.view.leader == cx.me.node {
            return Some(message);
        }
        let now = cx.now.mono;
        let peer = self.peers.entry(from.address.node).or_default();
        let left = if from.connection <= peer.connection { peer.trusted_until - now } else { Duration::ZERO };
        if left <= VALIDITY - RENEW_INTERVAL && now >= peer.next_query {
            peer.next_query = now + QUERY_RETRY;
            send_query(cx, state, from.address.node);
        }
        if !left.is_zero() || !leads || Mutant::FollowUncompared.is_planted() {
            return Some(message);
        }
        if self.held.len() == HELD_MAX {
            cx.discard(DiscardReason::QueueFull);
            // Evict anything but this sender's entries: its later entries are useless without the first.
            let is_expendable = |(source, message): &(MessageSource, PeerMessage)| {
                !has_entries(message)
                    || (source.address.node, source.connection) != (from.address.node, from.connection)
                    || Mutant::BeatsDisplaceEntries.is_planted()
            };
            self.held.remove(self.held.iter().position(is_expendable)?);
        }
        self.held.push_back((from, message));
        None
    }

    /// Handles a peer's checksum. This node's log ends at `last`. Returns the held messages that may now proceed.
    pub fn on_comparison(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        last: LogIndex,
        from: MessageSource,
        comparison: &LogComparison,
    ) -> Vec<(MessageSource, PeerMessage)> {
        let node = from.address.node;
        let mut own = state.checksum_chain().comparison_at(comparison.index.min(state.applied()));
        let likeness = match state.checksum_chain().compare(comparison) {
            LogMatch::Unknown if Mutant::UnknownContradicts.is_planted() => LogMatch::Different,
            likeness => likeness,
        };
        let is_new = likeness == LogMatch::Different
            && self.diverged_peers.insert(node, from.incarnation) != Some(from.incarnation);
        if is_new {
            tracing::error!(%node, upto = %own.index, "that node has applied other log entries than this one; ignoring it");
            // The peer may not know the checksum at any index that both logs have, so send checkpoints.
            own.checkpoints = state.checksum_chain().checkpoints().to_vec();
        }
        if comparison.is_query || is_new {
            cx.send(from.address, PeerMessage::Compare(LogComparison { has_entry: last >= comparison.index, ..own }));
        }
        // A peer that lacks a committed entry is an outdated leader, or about to write another entry in its place.
        if comparison.is_query || !comparison.has_entry || self.is_ignored(from) {
            return Vec::new();
        }
        let Some(peer) = self.peers.get_mut(&node).filter(|peer| peer.connection <= from.connection) else {
            return Vec::new();
        };
        peer.trusted_until = cx.now.mono + VALIDITY;
        peer.connection = from.connection;
        let (mut released, others): (Vec<_>, Vec<_>) =
            self.held.drain(..).partition(|(source, _)| source.address.node == node);
        self.held = others.into();
        for _ in released.extract_if(.., |(source, _)| source.connection != from.connection) {
            cx.discard(DiscardReason::Outdated);
        }
        released
    }

    /// Expires old comparisons. While a peer's log diverges, polls the voters to learn which log the majority has.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &State, voters: &BTreeSet<NodeId>) {
        let now = cx.now.mono;
        self.peers.retain(|_, peer| now < peer.trusted_until.max(peer.next_query + HOLD_TIMEOUT));
        self.held.retain(|(source, _)| self.peers.contains_key(&source.address.node));
        self.diverged_peers.retain(|node, incarnation| {
            state.members().incarnation_of(*node) <= *incarnation && !state.members().is_removed(*node)
        });
        if !self.diverged_peers.is_empty() && now >= self.poll_due {
            self.poll_due = now + RENEW_INTERVAL;
            let me = cx.me.node;
            for node in voters.iter().filter(|node| **node != me) {
                send_query(cx, state, *node);
            }
        }
    }

    /// Whether the sender's log has diverged from this one. Its votes, acknowledgements and requests mean other entries
    /// and images.
    pub fn is_ignored(&self, from: MessageSource) -> bool {
        self.diverged_peers.get(&from.address.node) == Some(&from.incarnation)
    }

    /// Whether a majority of the voters has a divergent log.
    pub fn is_outvoted(&self, voters: &BTreeSet<NodeId>) -> bool {
        let against = voters.iter().filter(|node| self.diverged_peers.contains_key(node)).count();
        2 * against > voters.len() || against > 0 && Mutant::OneContradicts.is_planted()
    }

    /// The nodes that have a divergent log.
    pub fn diverged_peers(&self) -> Vec<NodeId> {
        self.diverged_peers.keys().copied().collect()
    }
}

fn has_entries(message: &PeerMessage) -> bool {
    match message {
        PeerMessage::Raft(RaftMessage { entries, .. }) | PeerMessage::LogEntries { entries, .. } => !entries.is_empty(),
        _ => false,
    }
}

fn send_query(cx: &mut Context<'_>, state: &State, node: NodeId) {
    let query = LogComparison { is_query: true, ..state.checksum_chain().comparison_at(state.applied()) };
    cx.send(group_address(node), PeerMessage::Compare(query));
}
