//! Tree replication: a parent passes committed entries on to its children. `observers` builds the tree.
//!
//! ```text
//! child -> parent: FollowLog    what it has; whether the parent must send again from there
//! parent -> child: LogEntries   committed entries, at most `FANOUT_BYTES_MAX` past the last `FollowLog`
//! ```
//! Only committed entries are passed on. They are the same on all nodes, so it does not matter who sent them, in which
//! term, or how often. A child asks anew when its parent changes, and when entries that the leader named do not come.

use std::collections::BTreeSet;

use proto::ids::{LogIndex, NodeId, Term};
use proto::limits::RAFT_ENTRIES_MAX;
use proto::peer::{PeerMessage, RaftEntry, RaftMessage};
use raft::{GetEntriesContext, INVALID_ID, Raft, RawNode, StateRole, StorageError};

use crate::group::consensus::settings::{APPEND_BYTES_MAX, FRAMING_BYTES};
use crate::group::consensus::validation::{self, InvalidMessage};
use crate::group::consensus::{convert, outgoing};
use crate::group::log::LogStore;
use crate::io::events::Effect;
use crate::io::limits::{CHILD_SILENT_TICKS, CHILDREN_KNOWN_MAX, FANOUT_BYTES_MAX, FOLLOW_HEARTBEATS};
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;

/// A node that gets the log from this one.
#[derive(Debug)]
struct Child {
    /// The next entry to send.
    next: u64,
    /// How much may be sent before the child asks again.
    bytes_left: usize,
    /// Ticks since its last request.
    ticks: u32,
}

/// The nodes that get the log from this one.
#[derive(Debug, Default)]
pub(super) struct Children {
    known: SmallMap<NodeId, Child>,
}

impl Children {
    /// A child requests the entries that follow `after`.
    pub fn on_follow(&mut self, node: NodeId, after: LogIndex, from_scratch: bool) {
        if !self.known.contains_key(&node) && self.known.len() >= CHILDREN_KNOWN_MAX {
            return; // The node will ask again, or get another parent.
        }
        let next = match self.known.get(&node) {
            Some(child) if !from_scratch => child.next.max(after.0 + 1),
            _ => after.0 + 1,
        };
        self.known.insert(node, Child { next, bytes_left: FANOUT_BYTES_MAX, ticks: 0 });
    }

    /// Sends newly committed entries to the children.
    pub fn pass_on(&mut self, raw: &mut RawNode<LogStore>, effects: &mut Vec<Effect>) {
        let log = &raw.raft.raft_log;
        let upto = if Mutant::PassUncommitted.is_planted() { log.last_index() } else { log.committed };
        for (node, child) in self.known.iter_mut() {
            while child.next <= upto && child.bytes_left > 0 {
                let high = (upto + 1).min(child.next + RAFT_ENTRIES_MAX as u64);
                // Entries that are not in memory are read from disk, and sent in a later turn.
                match raw.raft.raft_log.slice(child.next, high, Some(APPEND_BYTES_MAX), GetEntriesContext::empty(true))
                {
                    Ok(entries) => {
                        let bytes = entries.iter().map(|entry| bytes_of(&entry.data)).sum();
                        child.next += entries.len() as u64;
                        child.bytes_left = child.bytes_left.saturating_sub(bytes);
                        let entries = entries.into_iter().map(convert::entry_to_wire).collect();
                        effects.push(outgoing::to_group(*node, PeerMessage::LogEntries { entries }));
                    }
                    Err(raft::Error::Store(StorageError::Compacted)) => {
                        raw.mut_store().want_snapshot(*node);
                        child.bytes_left = 0; // Pause until it has the snapshot and asks again.
                    }
                    Err(_) => break,
                }
            }
        }
    }

    /// Forgets children that have become voters: they get the log from raft.
    pub fn forget_voters(&mut self, voters: &BTreeSet<NodeId>) {
        self.known.retain(|node, _| !voters.contains(node));
    }

    /// A tick has passed. Nodes that do not ask any more are forgotten.
    pub fn on_tick(&mut self) {
        for child in self.known.values_mut() {
            child.ticks += 1;
        }
        self.known.retain(|_, child| child.ticks < CHILD_SILENT_TICKS);
    }
}

/// What an observer knows of its parent.
#[derive(Debug, Default)]
pub(super) struct Upstream {
    parent: Option<NodeId>,
    /// Leader heartbeats since the last request to the parent.
    beats_since_request: u32,
    /// Bytes received since that request.
    bytes: usize,
    /// The leader's commit index at its last heartbeat.
    leader_commit: u64,
    /// This node's commit index at that heartbeat.
    own_commit: u64,
    /// No entry arrived between the last two heartbeats, although some were due.
    pub is_stuck: bool,
}

impl Upstream {
    /// The node from which this one gets the log.
    pub fn parent(&self) -> Option<NodeId> {
        self.parent
    }

    /// Handles the leader's heartbeat. `own` is this node's commit index. Returns `Some` if a request to the parent is
    /// due, with whether the parent must resend everything after `own`.
    pub fn on_heartbeat(&mut self, parent: NodeId, leader_commit: LogIndex, own: LogIndex) -> Option<bool> {
        self.is_stuck = own.0 < self.leader_commit && own.0 == self.own_commit;
        let from_scratch = self.is_stuck || self.parent != Some(parent);
        self.parent = Some(parent);
        self.leader_commit = leader_commit.0;
        self.own_commit = own.0;
        self.beats_since_request += 1;
        self.ask_if(from_scratch || self.beats_since_request >= FOLLOW_HEARTBEATS, from_scratch)
    }

    /// Counts bytes received from the parent. Returns `Some` if it is time to ask for more.
    pub fn on_entries_relayed(&mut self, from: NodeId, bytes: usize) -> Option<bool> {
        if self.parent != Some(from) {
            return None;
        }
        self.bytes += bytes;
        self.ask_if(self.bytes >= FANOUT_BYTES_MAX / 2, false)
    }

    fn ask_if(&mut self, is_due: bool, from_scratch: bool) -> Option<bool> {
        if !is_due {
            return None;
        }
        self.beats_since_request = 0;
        self.bytes = 0;
        Some(from_scratch)
    }
}

/// Asks the parent for the entries that follow `after`.
pub(super) fn follow_request(parent: NodeId, after: LogIndex, from_scratch: bool) -> Effect {
    outgoing::to_group(parent, PeerMessage::FollowLog { after, restarts: from_scratch })
}

/// What a record counts towards `FANOUT_BYTES_MAX`.
pub(super) fn bytes_of(record: &[u8]) -> usize {
    record.len() + FRAMING_BYTES as usize
}

/// The relayed entries that extend the committed log, if any. After a gap, the leader's next heartbeats reveal that
/// entries are missing.
pub(super) fn new_entries(raft: &Raft<LogStore>, mut entries: Vec<RaftEntry>) -> Option<Vec<RaftEntry>> {
    entries.retain(|entry| entry.index.0 > raft.raft_log.committed);
    let continues = entries.first()?.index.0 == raft.raft_log.committed + 1;
    if !continues || raft.state == StateRole::Leader {
        return None;
    }
    Some(entries)
}

/// Checks the entries from `new_entries`, and appends them as committed.
pub(super) fn append(raft: &mut Raft<LogStore>, entries: Vec<RaftEntry>) -> Result<(), InvalidMessage> {
    let index = raft.raft_log.committed;
    let log_term = Term(raft.raft_log.term(index).expect("the last committed entry has a term"));
    let &RaftEntry { term, index: last, .. } = entries.last().expect("news are not empty");
    let message = RaftMessage { term, log_term, index: LogIndex(index), entries, ..RaftMessage::default() };
    validation::check_entries(&message, raft.store().payload_bytes_max() as usize)?;
    validation::check_jump(term, Term(raft.term))?;
    if term.0 > raft.term {
        // The term must be durable before its entries are. Its leader has not been heard yet.
        raft.become_follower(term.0, INVALID_ID);
    }
    let entries: Vec<_> = message.entries.into_iter().map(convert::entry_from_wire).collect();
    raft.raft_log.maybe_append(index, log_term.0, last.0, &entries).expect("the entry before is committed");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn beat(upstream: &mut Upstream, parent: u64, leader_commit: u64, own: u64) -> Option<bool> {
        upstream.on_heartbeat(NodeId(parent), LogIndex(leader_commit), LogIndex(own))
    }

    #[test]
    fn observer_asks_anew_when_its_parent_changes_or_entries_do_not_come() {
        let mut upstream = Upstream::default();
        assert_eq!(beat(&mut upstream, 2, 9, 0), Some(true), "the first parent");
        assert_eq!(beat(&mut upstream, 2, 9, 4), None, "they are coming");
        assert_eq!(beat(&mut upstream, 2, 9, 4), Some(true), "nothing came since");
        assert_eq!(beat(&mut upstream, 2, 12, 9), None);
        assert_eq!(beat(&mut upstream, 2, 12, 12), None);
        assert_eq!(beat(&mut upstream, 3, 12, 12), Some(true), "another parent");
        let later: Vec<_> = (0..FOLLOW_HEARTBEATS).filter_map(|_| beat(&mut upstream, 3, 12, 12)).collect();
        assert_eq!(later, [false], "now and then, so that the parent knows that it is there");
    }

    #[test]
    fn parent_sends_again_only_if_entries_may_be_lost() {
        let mut children = Children::default();
        children.on_follow(NodeId(4), LogIndex(7), true);
        children.known.get_mut(&NodeId(4)).expect("it asked").next = 20;
        children.on_follow(NodeId(4), LogIndex(12), false);
        assert_eq!(children.known[&NodeId(4)].next, 20, "what follows entry 12 is on its way");
        children.on_follow(NodeId(4), LogIndex(12), true);
        assert_eq!(children.known[&NodeId(4)].next, 13);
        for _ in 0..CHILD_SILENT_TICKS {
            children.on_tick();
        }
        assert!(children.known.is_empty());
    }

    #[test]
    fn observer_asks_for_more_before_its_parent_has_to_stop() {
        let mut upstream = Upstream::default();
        beat(&mut upstream, 2, 9, 0);
        assert_eq!(upstream.on_entries_relayed(NodeId(2), FANOUT_BYTES_MAX / 4), None);
        assert_eq!(upstream.on_entries_relayed(NodeId(3), FANOUT_BYTES_MAX), None, "a former parent");
        assert_eq!(upstream.on_entries_relayed(NodeId(2), FANOUT_BYTES_MAX / 4), Some(false));
    }
}
