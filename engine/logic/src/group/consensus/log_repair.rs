//! Log repair: a member whose log lost entries fetches them from its peers, and votes again only when it has everything
//! that it may have acknowledged. The loss is corruption, or a last flush round that may not have finished.
//!
//! Meanwhile raft runs on the intact entries, but the node neither votes nor campaigns: a vote may rest on an entry
//! that this node acknowledged and no longer has (Raft paper, section 5.4.1). It accepts and acknowledges entries of a
//! leader as usual: they are durable here again, and say nothing about others.
//!
//! ```text
//! this node -> every voter: LogRepairQuery   a leader that expects more sends again from this node's last entry
//! voter -> this node: LogRepairReply         its term, its last entry, whether it leads
//! ```
//! The log is complete again once this node knows everything to be committed that the leader of its term had when it
//! answered. Whatever this node acknowledged in that term or earlier, and may count, is in that leader's log (Leader
//! Completeness, section 5.4.3; a leader's log only grows), and committed entries are the same on all nodes.
//!
//! The others may be unable to elect a leader without this node. If the lost entries are those of a last round that may
//! not have finished, and were ever committed, they are on the disk of another voter, as long as at most a minority is
//! damaged. So once every voter has answered, this node votes for logs that go at least as far as the furthest of them,
//! and campaigns if its own does.
//!
//! The node's own log cannot say how far it must catch up, since its last entries may be lost together with their
//! proof. Log repair cannot help if both copies of the vote are damaged, or if the log has neither segments nor
//! identifiers. The operator must then decide, and can let the node rejoin.

use std::collections::BTreeSet;

use proto::ids::{LogIndex, NodeId, Term};
use proto::limits::{NODES_MAX, VOTERS_MAX};
use proto::peer::{PeerMessage, RaftMessage};
use raft::eraftpb::MessageType;
use raft::{Raft, StateRole};

use crate::group::consensus::durability::Durability;
use crate::group::consensus::{convert, outgoing, report};
use crate::group::log::LogStore;
use crate::group::log::vote::LogLoss;
use crate::io::events::Effect;
use crate::io::limits::POSITION_MAX;
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;

/// Ticks between two `LogRepairQuery` messages.
const QUERY_TICKS: u32 = 4;

/// Ticks between two reports of what the node waits for.
const REPORT_TICKS: u32 = 200;

/// How far a log goes: a later term is further, then a higher index (Raft paper, section 5.4.1).
pub(super) type LogEnd = (Term, LogIndex);

/// How far another node's log goes.
#[derive(Clone, Debug)]
pub struct RepairReply {
    /// The node's current term.
    pub term: Term,
    /// The end of its log.
    pub log_end: LogEnd,
    /// Whether it leads that term.
    pub leads: bool,
    /// The voters, according to its log.
    pub voters: Vec<NodeId>,
}

/// The progress of this node's log repair.
#[derive(Debug)]
pub(super) struct LogRepair {
    lost: LogLoss,
    nonce: u64,
    node: NodeId,
    replies: SmallMap<NodeId, RepairReply>,
    /// Nodes that sent a message. They are asked, too: the log may have lost the record that names the voters.
    heard: BTreeSet<NodeId>,
    /// The leader that answered, with its term and its last index at that time.
    leader: Option<(NodeId, Term, LogIndex)>,
    /// Ticks since the repair began.
    ticks: u32,
}

impl LogRepair {
    /// Begins to repair the log of `node`.
    pub fn new(lost: LogLoss, nonce: u64, node: NodeId) -> LogRepair {
        LogRepair { lost, nonce, node, replies: SmallMap::new(), heard: BTreeSet::new(), leader: None, ticks: 0 }
    }

    /// `leader` relies on an entry that `node` acknowledged and does not have. The disk does not show such a loss:
    /// somebody may have put an old copy of the log in its place. The log is repaired as after any other loss.
    pub fn after_loss(nonce: u64, node: NodeId, leader: NodeId, counted: LogIndex, last: LogIndex) -> LogRepair {
        tracing::error!(
            %node, %leader, counted = counted.0, last = last.0,
            "the log lacks entries that this node had acknowledged: was it replaced by an old copy? Recovering them from peers; \
             cannot vote until then"
        );
        LogRepair::new(LogLoss::Corruption, nonce, node)
    }

    /// Queries the peers, and logs what this node waits for, whenever each is due. Call it on every tick.
    pub fn query_peers(&mut self, raft: &Raft<LogStore>, voters: &BTreeSet<NodeId>, effects: &mut Vec<Effect>) {
        if let Some(what) = self.report(LogIndex(raft.raft_log.committed), voters) {
            tracing::info!(node = %self.node, "recovering log entries from peers: {what}");
        }
        let Some(nonce) = self.on_tick() else { return };
        let last = LogIndex(raft.raft_log.last_index());
        // Voters may all have changed since this node was away, so the leader is asked in any case.
        for node in self.peers_to_query(voters, report::leader_of(raft)) {
            effects.push(outgoing::to_group(node, PeerMessage::LogRepairQuery { nonce, last }));
        }
    }

    /// Whether the repair is over: the log has everything again, and the vote file says so.
    pub fn try_finish(&self, raft: &Raft<LogStore>, is_serving: bool, durability: &mut Durability) -> bool {
        let log = &raft.raft_log;
        let leader = report::leader_of(raft);
        let is_early = Mutant::HealTooEarly.is_planted() && leader.is_some();
        if self.is_complete(Term(raft.term), leader, LogIndex(log.committed.min(log.persisted)))
            || is_serving
            || is_early
        {
            durability.clear_log_loss();
        }
        let is_over = durability.log_loss() == LogLoss::Nothing && durability.is_vote_durable();
        if is_over {
            tracing::info!(node = %self.node, last = log.last_index(), "the log has everything again");
        }
        is_over
    }

    /// A tick has passed. Returns the nonce of the query to send to the others now, if it is time.
    fn on_tick(&mut self) -> Option<u64> {
        let is_due = self.ticks.is_multiple_of(QUERY_TICKS);
        self.ticks = self.ticks.wrapping_add(1);
        if is_due { Some(self.nonce) } else { None }
    }

    /// What the node waits for, as text for the operator, if a report is due. `committed` and `voters` are as this
    /// node's log has them.
    fn report(&self, committed: LogIndex, voters: &BTreeSet<NodeId>) -> Option<String> {
        if self.ticks == 0 || !self.ticks.is_multiple_of(REPORT_TICKS) {
            return None;
        }
        if let Some((leader, _, last)) = self.leader {
            return Some(format!("{leader} leads and had index {last}, this node has entries up to {committed}"));
        }
        let others = self.peers_to_query(voters, None);
        let silent: Vec<String> =
            others.iter().filter(|node| !self.replies.contains_key(node)).map(ToString::to_string).collect();
        Some(match silent.as_slice() {
            [] => "every voter answered, but none leads: the other voters must elect a leader".to_owned(),
            silent => {
                format!("no leader is known, and no answer from {}: start the nodes that are down", silent.join(", "))
            }
        })
    }

    /// The nodes to ask: the voters according to this log or any reply, the nodes in `heard`, and the leader.
    fn peers_to_query(&self, voters: &BTreeSet<NodeId>, leader: Option<NodeId>) -> Vec<NodeId> {
        let named = self.replies.values().flat_map(|answer| &answer.voters);
        let all: BTreeSet<NodeId> = voters.iter().chain(named).chain(&self.heard).copied().chain(leader).collect();
        all.into_iter().filter(|node| *node != self.node).collect()
    }

    /// A node answered how far its log goes.
    pub fn on_reply(&mut self, from: NodeId, nonce: u64, answer: RepairReply) {
        let RepairReply { term, log_end, leads, .. } = answer;
        let is_sane = [term.0, log_end.0.0, log_end.1.0].iter().all(|&number| number <= POSITION_MAX);
        if nonce != self.nonce || from == self.node || !is_sane || self.replies.len() >= NODES_MAX {
            return;
        }
        if leads && self.leader.is_none_or(|(leader, known, _)| term > known || (leader, term) != (from, known)) {
            self.leader = Some((from, term, log_end.1));
        }
        // Any reply since the loss will do. Keep the newest: its sender may since have lost unsynced entries.
        self.replies.insert(from, answer);
    }

    /// Whether the log is complete again: `committed` has reached the last index that the current leader reported in
    /// the current term.
    fn is_complete(&self, term: Term, leader: Option<NodeId>, committed: LogIndex) -> bool {
        self.leader.is_some_and(|(from, of, last)| of == term && leader == Some(from) && committed >= last)
    }

    /// Whether raft may receive a message. `own` is how far this node's log goes; a leader may still assume
    /// that it goes further.
    pub fn admits(&mut self, from: NodeId, message: &mut RaftMessage, own: LogEnd, voters: &BTreeSet<NodeId>) -> bool {
        if self.heard.len() < VOTERS_MAX {
            self.heard.insert(from);
        }
        match convert::kind_of(message.kind) {
            Some(MessageType::MsgRequestVote | MessageType::MsgRequestPreVote) => {
                // raft would use these to commit entries that are missing here.
                message.commit = LogIndex(0);
                message.commit_term = Term(0);
                self.may_elect((message.log_term, message.index), own, voters) || Mutant::VoteWhileHealing.is_planted()
            }
            Some(MessageType::MsgTimeoutNow) => self.may_elect(own, own, voters),
            Some(MessageType::MsgHeartbeat) => message.commit <= own.1,
            _ => true,
        }
    }

    /// Whether this node may vote for a log that ends at `log_end`, which may be its own. The most up-to-date log
    /// determines who must have replied: it has every committed change of the voters.
    pub fn may_elect(&self, log_end: LogEnd, own: LogEnd, voters: &BTreeSet<NodeId>) -> bool {
        let furthest = self.replies.values().max_by_key(|answer| answer.log_end).filter(|answer| answer.log_end > own);
        let voters: Vec<NodeId> =
            furthest.map_or_else(|| voters.iter().copied().collect(), |answer| answer.voters.clone());
        let has_less = |node: &NodeId| self.replies.get(node).is_some_and(|answer| answer.log_end <= log_end);
        self.lost == LogLoss::Uncertain
            && own <= log_end
            && voters.iter().all(|node| *node == self.node || has_less(node))
    }
}

/// Term and index of the last entry.
pub(super) fn log_end(raft: &Raft<LogStore>) -> LogEnd {
    (Term(raft.raft_log.last_term()), LogIndex(raft.raft_log.last_index()))
}

/// Answers a member whose log lost entries, or now begins after a snapshot. A leader sends entries again from `last`,
/// the end of that log.
pub(super) fn reply_to_query(
    raft: &mut Raft<LogStore>,
    voters: &BTreeSet<NodeId>,
    from: NodeId,
    nonce: u64,
    last: LogIndex,
) -> PeerMessage {
    let node = NodeId(raft.id);
    let first = raft.raft_log.first_index();
    let is_leader = raft.state == StateRole::Leader;
    let (last_term, own_last) = log_end(raft);
    if is_leader
        && let Some(progress) = raft.mut_prs().get_mut(from.0)
        && (progress.matched > last.0 || progress.next_idx < first)
    {
        let matched = progress.matched;
        tracing::info!(%node, %from, matched, last = last.0, "sending entries again from the end of its log");
        progress.matched = if matched > last.0 { 0 } else { matched };
        progress.become_probe();
        progress.next_idx = own_last.min(last).0 + 1;
    }
    let voters = voters.iter().copied().collect();
    PeerMessage::LogRepairReply { nonce, term: Term(raft.term), last_term, last: own_last, is_leader, voters }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_losing(lost: LogLoss) -> LogRepair {
        LogRepair::new(lost, 7, NodeId(1))
    }

    fn voters(nodes: &[u64]) -> BTreeSet<NodeId> {
        nodes.iter().map(|&node| NodeId(node)).collect()
    }

    fn log_end(term: u64, index: u64) -> LogEnd {
        (Term(term), LogIndex(index))
    }

    fn answer(term: u64, log_end: LogEnd, leads: bool) -> RepairReply {
        RepairReply { term: Term(term), log_end, leads, voters: [1, 2, 3].map(NodeId).to_vec() }
    }

    #[test]
    fn log_is_complete_once_everything_its_leader_had_is_committed_here() {
        let mut repair = after_losing(LogLoss::Corruption);
        assert!(!repair.is_complete(Term(3), Some(NodeId(2)), LogIndex(100)));
        repair.on_reply(NodeId(2), 6, answer(3, log_end(3, 9), true));
        assert!(!repair.is_complete(Term(3), Some(NodeId(2)), LogIndex(100)), "the answer is to an earlier question");
        repair.on_reply(NodeId(2), 7, answer(3, log_end(3, 9), true));
        assert!(!repair.is_complete(Term(3), Some(NodeId(2)), LogIndex(8)));
        assert!(repair.is_complete(Term(3), Some(NodeId(2)), LogIndex(9)));
        assert!(!repair.is_complete(Term(4), Some(NodeId(3)), LogIndex(9)), "the new leader has not answered yet");
        repair.on_reply(NodeId(3), 7, answer(4, log_end(4, 12), true));
        assert!(!repair.is_complete(Term(4), Some(NodeId(3)), LogIndex(11)));
        assert!(repair.is_complete(Term(4), Some(NodeId(3)), LogIndex(12)));
    }

    #[test]
    fn later_answer_of_the_same_leader_does_not_move_the_goal() {
        let mut repair = after_losing(LogLoss::Corruption);
        repair.on_reply(NodeId(2), 7, answer(3, log_end(3, 9), true));
        repair.on_reply(NodeId(2), 7, answer(3, log_end(3, 90), true));
        assert!(repair.is_complete(Term(3), Some(NodeId(2)), LogIndex(9)));
    }

    #[test]
    fn uncertain_node_votes_without_a_leader_once_every_voter_has_answered() {
        let mut repair = after_losing(LogLoss::Uncertain);
        let all = voters(&[1, 2, 3]);
        let own = log_end(2, 5);
        repair.on_reply(NodeId(2), 7, answer(3, log_end(2, 8), false));
        assert!(!repair.may_elect(log_end(2, 8), own, &all));
        repair.on_reply(NodeId(3), 7, answer(3, log_end(2, 4), false));
        assert!(repair.may_elect(log_end(2, 8), own, &all) && repair.may_elect(log_end(3, 1), own, &all));
        assert!(!repair.may_elect(log_end(2, 7), own, &all) && !repair.may_elect(own, own, &all));
        let mut corrupt = after_losing(LogLoss::Corruption);
        corrupt.on_reply(NodeId(2), 7, answer(3, log_end(2, 8), false));
        corrupt.on_reply(NodeId(3), 7, answer(3, log_end(2, 4), false));
        assert!(!corrupt.may_elect(log_end(2, 8), own, &all), "what it lost was durable");
    }

    /// Seed 890803185: the leader died before its last entries were durable, and no log reached its first answer.
    #[test]
    fn uncertain_node_does_not_wait_for_entries_that_a_voter_no_longer_has() {
        let mut repair = after_losing(LogLoss::Uncertain);
        let all = voters(&[1, 2, 3]);
        let own = log_end(1, 30);
        repair.on_reply(NodeId(2), 7, answer(1, log_end(1, 39), true));
        repair.on_reply(NodeId(3), 7, answer(1, log_end(1, 9), false));
        assert!(!repair.may_elect(own, own, &all));
        repair.on_reply(NodeId(2), 7, answer(1, log_end(1, 26), false));
        assert!(repair.may_elect(own, own, &all));
    }

    /// V7: this node lost the round with the changes, and knows only the voters before them. It must not elect with
    /// those: the furthest log that has answered says who must answer.
    #[test]
    fn uncertain_node_waits_for_the_voters_that_the_furthest_log_names() {
        let mut repair = after_losing(LogLoss::Uncertain);
        let all = voters(&[1, 2, 3]);
        let own = log_end(2, 5);
        repair.on_reply(NodeId(2), 7, answer(3, log_end(2, 5), false));
        let changed = RepairReply { voters: [1, 4, 5].map(NodeId).to_vec(), ..answer(3, log_end(2, 7), false) };
        repair.on_reply(NodeId(3), 7, changed.clone());
        assert!(!repair.may_elect(log_end(9, 9), own, &all));
        assert_eq!(repair.peers_to_query(&all, None), [2, 3, 4, 5].map(NodeId));
        repair.on_reply(NodeId(4), 7, RepairReply { log_end: log_end(2, 6), ..changed.clone() });
        assert!(!repair.may_elect(log_end(9, 9), own, &all));
        repair.on_reply(NodeId(5), 7, RepairReply { log_end: log_end(2, 8), ..changed });
        assert!(repair.may_elect(log_end(2, 8), own, &all) && !repair.may_elect(log_end(2, 7), own, &all));
    }

    #[test]
    fn node_reports_now_and_then_what_it_waits_for() {
        let mut repair = after_losing(LogLoss::Corruption);
        let all = voters(&[1, 2, 3]);
        assert_eq!(repair.report(LogIndex(4), &all), None);
        let _ = (0..REPORT_TICKS).filter_map(|_| repair.on_tick()).count();
        repair.on_reply(NodeId(3), 7, answer(3, log_end(2, 4), false));
        let said = repair.report(LogIndex(4), &all).expect("it is time");
        assert!(said.contains("no answer from n2:"), "{said}");
        repair.on_reply(NodeId(2), 7, answer(3, log_end(3, 9), true));
        assert_eq!(
            repair.report(LogIndex(4), &all).as_deref(),
            Some("n2 leads and had index 9, this node has entries up to 4")
        );
        repair.on_tick();
        assert_eq!(repair.report(LogIndex(4), &all), None);
    }
}
