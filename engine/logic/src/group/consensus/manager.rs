//! `RaftManager`: leader election and log replication of this node, around the crate `raft`.
//!
//! raft decides; this file drives it in the order that the disk demands, once per turn:
//!
//! ```text
//! inputs (ticks, messages, completions, proposals) ... step raft, note what is durable
//! turn:  release Readies that are durable: tell raft, send what they promised
//!        while raft has a Ready: send a leader's messages, append its entries to the log's memory,
//!                                hand out committed entries, queue the rest (`durability`)
//!        start what the disk may do now: vote write, flush of the log, next segment, read for a lagging follower
//! ```
//!
//! Promises:
//! - a vote, or an acknowledgement of entries, leaves only when it is durable here (Raft paper, figure 2);
//! - the leader's own flush runs beside replication: an entry is committed when a majority has it, with or without the
//!   leader's disk, and handed out when it is also durable here (Ongaro's thesis, section 10.2.1);
//! - committed entries are handed out once each, in order, without gap;
//! - nothing a peer sends can stop the process (`validation`).

use std::collections::BTreeSet;
use std::time::Duration;

use proto::codec::voters_in;
use proto::elections::ElectionCause;
use proto::ids::{LogIndex, NodeId, Term};
use proto::peer::{PeerMessage, RaftEntry, RaftMessage};
use raft::eraftpb::{ConfState, Entry, Message, MessageType};
use raft::{GetEntriesContext, ProgressState, RawNode, StateRole};

use crate::group::consensus::append_windows::AppendWindows;
use crate::group::consensus::commit_notices::{Audience, CommitNotices};
use crate::group::consensus::commit_queue::{CommitQueue, CommittedEntry};
use crate::group::consensus::disk_queue::DiskQueue;
use crate::group::consensus::durability::Durability;
use crate::group::consensus::elections::Elections;
use crate::group::consensus::fan_out::{self, Children, Upstream};
use crate::group::consensus::inbound::InboundMessages;
use crate::group::consensus::leader_transfer::LogSpace;
use crate::group::consensus::log_repair::{self, LogRepair, RepairReply};
use crate::group::consensus::observers::Observers;
use crate::group::consensus::recovery_plan::{self, RecoveryPlan};
use crate::group::consensus::role::{RequestRouter, RequestSink, RoutedRequest};
use crate::group::consensus::settings::{FRAMING_BYTES, ManagerConfig, UNCOMMITTED_BYTES_MAX, raft_config};
use crate::group::consensus::status::{DroppedMessages, RaftStatus};
use crate::group::consensus::validation::{self, InvalidMessage, LocalView};
use crate::group::consensus::voter_set::VoterSet;
use crate::group::consensus::{convert, outgoing, report};
use crate::group::log::vote::{LogLoss, Vote};
use crate::group::log::{LogStore, SnapshotId};
use crate::io::events::{DiskError, Effect, Now, SegmentId, Ticket};
use crate::io::limits::{DOWN_AFTER, POSITION_MAX, RETURN_LAG_MAX, TICK};
use crate::io::mutant::Mutant;
use crate::io::traffic::PathQueue;

/// The position of a proposed batch, whose records have the indexes from `first` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProposedBatch {
    /// If another term's entry is committed at such an index, this proposal is lost.
    pub term: Term,
    /// The index of the first record.
    pub first: LogIndex,
}

/// Why nothing of a batch was proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node does not lead, or does not serve yet.
    #[error("not the leader")]
    NotLeader,
    /// Too many bytes are proposed and not yet committed.
    #[error("too much is not yet committed")]
    Busy,
}

/// Raft's leader election and log replication for this node.
pub struct RaftManager {
    config: ManagerConfig,
    raw: RawNode<LogStore>,
    voters: VoterSet,
    elections: Elections,
    router: RequestRouter,
    inbound: InboundMessages,
    durability: Durability,
    disk: DiskQueue,
    committed: CommitQueue,
    notices: CommitNotices,
    windows: AppendWindows,
    observers: Observers,
    children: Children,
    upstream: Upstream,
    /// Set while the log lacks entries that it lost.
    log_repair: Option<LogRepair>,
    /// A snapshot of another node is about to replace the log.
    is_paused: bool,
}

impl RaftManager {
    /// Begins with what was recovered: the log, the vote as found (or that of a member that never voted: counter and
    /// term 0), and the entry up to which the state was rebuilt while recovering, which is the log's commit hint.
    ///
    /// The node begins as follower without leader. Its first `turn` writes the vote to both copies again, since a crash
    /// may have left it in one; no message leaves before that.
    pub fn new(config: ManagerConfig, mut log: LogStore, vote: Vote, applied: LogIndex) -> Self {
        config.check();
        assert_eq!(vote.node, config.node, "the vote is another node's");
        assert_eq!(applied, log.commit(), "recovery applies all that the log says is committed");
        let voters = config.voter_set();
        let conf_state = ConfState {
            voters: voters.iter().map(|node| node.0).collect(),
            learners: if voters.contains(&config.node) { Vec::new() } else { vec![config.node.0] },
            ..ConfState::default()
        };
        let others = voters.iter().chain(&config.observers).copied().filter(|node| *node != config.node);
        let observers = Observers::new(others);
        log.set_initial_state(vote.term, vote.voted, conf_state);
        let nonce = config.seed ^ vote.counter.rotate_left(32);
        let log_repair = match vote.log_loss {
            LogLoss::Nothing => None,
            loss => Some(LogRepair::new(loss, nonce, config.node)),
        };
        let raw = RawNode::new(&raft_config(&config, applied), log, &report::logger())
            .expect("the configuration was checked, and the log answers");
        let mut manager = RaftManager {
            raw,
            voters: VoterSet::new(voters),
            elections: Elections::new(&config),
            router: RequestRouter::new(config.node),
            inbound: InboundMessages::default(),
            durability: Durability::new(vote),
            disk: DiskQueue::default(),
            committed: CommitQueue::new(applied),
            notices: CommitNotices::default(),
            windows: AppendWindows::default(),
            observers,
            children: Children::default(),
            upstream: Upstream::default(),
            log_repair,
            is_paused: false,
            config,
        };
        manager.read_voters();
        manager.persist_others_vote();
        manager
    }

    /// One tick of time (`limits::TICK`).
    pub fn on_tick(&mut self, now: Now) {
        self.elections.latency.on_tick();
        self.windows.on_tick(&mut self.raw, now.mono);
        if !self.is_participating() {
            return;
        }
        self.disk.on_tick(self.raw.mut_store());
        if self.voters.current().len() == 1 && self.raw.raft.state != StateRole::Leader && !self.is_all_durable() {
            // The only voter would lead within this tick, and raft asserts that a new leader's log is durable.
            return;
        }
        self.notices.on_tick();
        self.children.on_tick();
        self.observers.request_beats();
        if !self.may_campaign() {
            return; // Ticks only make a follower campaign, which this node must not do.
        }
        self.elections.tick(&mut self.raw, self.voters.current());
        self.sync_role();
    }

    /// The connection to a node has a backlog.
    pub(crate) fn on_backlog(&mut self, now: Now, node: NodeId) {
        self.windows.on_backlog(&mut self.raw, node, now.mono);
    }

    /// This node's own port loses packets, so the silence of others proves less. See `LatencySlack::on_port_overrun`.
    pub fn on_port_overrun(&mut self) {
        self.elections.latency.on_port_overrun();
    }

    /// See `LatencySlack::set_queues`.
    pub(crate) fn set_queues(&mut self, queues: impl Iterator<Item = (NodeId, PathQueue)>) {
        self.elections.latency.set_queues(queues);
    }

    /// See `LatencySlack::congestion_slack`.
    pub fn congestion_slack(&self, node: NodeId) -> Duration {
        TICK * u32::from(self.elections.latency.congestion_slack(node))
    }

    /// Whether this node may lead only because of congestion: it has not heard a majority for longer than they
    /// wait for it. `silence` tells how long that has been for a node.
    pub fn may_be_replaced(&self, silence: impl Fn(NodeId) -> Duration) -> bool {
        let latency = &self.elections.latency;
        if !latency.was_congested() {
            return false;
        }
        let voters = self.voters.current();
        let is_heard = |node: &&NodeId| {
            node.0 == self.raw.raft.id || silence(**node) < DOWN_AFTER + TICK * u32::from(latency.ticks_of(**node))
        };
        voters.iter().filter(is_heard).count() <= voters.len() / 2
    }

    /// How much longer than on a local network a follower or the leader may be silent.
    pub fn slack(&self, node: NodeId) -> Duration {
        TICK * u32::from(self.elections.slack_ticks_for(&self.raw.raft, node))
    }

    /// Handles a message of another node's consensus group. `from` and `connection` are those of `Input::Peer`.
    pub fn on_message(&mut self, now: Now, from: NodeId, connection: u64, mut message: RaftMessage) {
        if !self.admit_message(from, connection, &mut message) {
            return;
        }
        self.inbound.on_stepped(from, connection);
        if convert::kind_of(message.kind) == Some(MessageType::MsgHeartbeatResponse) {
            self.observers.on_answer(from, message.commit.0);
        }
        self.elections.latency.on_message(&mut message, self.voters.current(), now);
        self.elections.causes.on_message(&message, Term(self.raw.raft.term));
        let changes_voters = message.entries.iter().any(|entry| voters_in(&entry.data).is_some());
        let may_replace = !message.entries.is_empty() && self.voters.is_changing();
        let message = convert::from_wire(message).expect("its kind was checked");
        // `RawNode::step` would drop the answers of observers, which may know of a newer term.
        if let Err(error) = self.raw.raft.step(message) {
            tracing::debug!(node = %self.config.node, %from, %error, "message not taken by raft");
        }
        if changes_voters || may_replace {
            self.read_voters();
        }
        self.sync_role();
    }

    /// Whether raft may receive the message. Otherwise it is counted as dropped.
    fn admit_message(&mut self, from: NodeId, connection: u64, message: &mut RaftMessage) -> bool {
        let node = self.config.node;
        let newest = self.inbound.newest_connection(from);
        if connection < newest && !Mutant::OldConnection.is_planted() {
            self.inbound.dropped.stale += 1;
            tracing::debug!(%node, %from, link = connection, newest, "message of an older link dropped");
            return false;
        }
        if !self.is_participating() {
            self.inbound.dropped.overloaded += 1;
            return false;
        }
        self.elections.failover.on_message(&self.raw, from, connection, message);

        // A leader that transfers its leadership does not know who is unfit.
        let kind = convert::kind_of(message.kind);
        let is_unfit_transferee = kind == Some(MessageType::MsgTimeoutNow) && !self.elections.is_fit(self.log());
        let own = log_repair::log_end(&self.raw.raft);
        let is_muted = |repair: &mut LogRepair| !repair.admits(from, message, own, self.voters.current());
        if is_unfit_transferee || self.log_repair.as_mut().is_some_and(is_muted) {
            self.inbound.dropped.stale += 1;
            return false;
        }

        match self.validate(from, message) {
            Ok(()) => return true,
            Err(invalid) if invalid.is_benign() => {
                self.inbound.dropped.stale += 1;
                tracing::debug!(%node, %from, %invalid, "message dropped");
            }
            Err(InvalidMessage::BeyondLog { index, last }) if kind == Some(MessageType::MsgHeartbeat) => {
                self.inbound.dropped.invalid += 1;
                if self.log_repair.is_none() {
                    self.durability.set_log_loss(LogLoss::Corruption);
                    let nonce = self.elections.random.within(1, POSITION_MAX);
                    self.log_repair = Some(LogRepair::after_loss(nonce, node, from, index, last));
                }
            }
            Err(invalid) => {
                self.inbound.dropped.invalid += 1;
                tracing::warn!(%node, %from, %invalid, "message refused");
            }
        }
        false
    }

    /// A connection to that node was refused, or closed and refused again.
    pub fn report_unreachable(&mut self, now: Now, node: NodeId) {
        if node == self.config.node {
            return;
        }
        self.raw.report_unreachable(node.0);
        let was_leader = self.elections.failover.on_unreachable(&mut self.raw, node);
        if !was_leader {
            return;
        }
        self.elections.causes.on_unreachable(node);
        if let Some((from, connection, request)) = self.elections.failover.take_early_pre_vote() {
            self.on_message(now, from, connection, request);
        }
        if self.may_campaign() && self.is_participating() {
            self.elections.fail_over(&mut self.raw, self.voters.current());
        }
    }

    /// Routes a request for the leader, from a local core or another node, according to this node's role.
    pub fn on_request(&mut self, now: Now, request: RoutedRequest, sink: &mut dyn RequestSink) {
        self.announce_leader(sink);
        self.router.on_request(now, request, sink);
    }

    /// Proposes records, all of them or none. Call it at most once a turn, with everything that has gathered: each call
    /// is a message to every follower.
    ///
    /// On return the records have their indexes, and are neither durable nor committed. They are committed when
    /// `take_committed` gives an entry of the same index and term; they are lost when it gives one of another term at
    /// one of these indexes.
    ///
    /// `space`: from `log_space`. If it is not `Enough`, the batch has only records that may use the reserved space.
    pub fn propose(&mut self, batch: Vec<Vec<u8>>, space: LogSpace) -> Result<ProposedBatch, ProposeError> {
        assert!(!batch.is_empty());
        if !self.is_serving() {
            return Err(ProposeError::NotLeader);
        }
        let raft = &self.raw.raft;
        let proposed = ProposedBatch { term: Term(raft.term), first: LogIndex(raft.raft_log.last_index() + 1) };
        let log = self.raw.store();
        let bytes: u64 = batch.iter().map(|record| record.len() as u64).sum();
        let framed = bytes + batch.len() as u64 * FRAMING_BYTES;
        if bytes > self.propose_bytes()
            || !self.durability.has_capacity()
            || !self.elections.transfer.has_space(log, framed, space)
        {
            return Err(ProposeError::Busy);
        }
        let changes_voters = batch.iter().any(|record| voters_in(record).is_some());
        if changes_voters && self.voters.is_changing() && !Mutant::VotersTwice.is_planted() {
            return Err(ProposeError::Busy); // Two changes at once could make two majorities that share no node.
        }
        let record_bytes_max = log.payload_bytes_max() as usize;
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.config.node.0;
        let entries: Vec<Entry> = batch.into_iter().map(|record| new_entry(record, record_bytes_max)).collect();
        message.set_entries(entries.into());
        // raft drops the whole batch or none of it.
        self.raw.step(message).map_err(|_| ProposeError::Busy)?;
        if changes_voters {
            self.read_voters();
        }
        Ok(proposed)
    }

    /// Bytes of records that may be proposed now.
    pub fn propose_bytes(&self) -> u64 {
        UNCOMMITTED_BYTES_MAX.saturating_sub(self.raw.raft.uncommitted_size() as u64)
    }

    /// Processes raft's `Ready` states. Call it once all pending inputs were given, and again after
    /// committed entries were taken and applied, until `take_committed` gives none. A leader that has just begun to
    /// serve admits the requests it held: propose what the sink got, and call it once more.
    pub fn turn(&mut self, now: Now, sink: &mut dyn RequestSink, effects: &mut Vec<Effect>) {
        if self.log().needs_fixup() {
            // The vote file must say that the log lost entries before the log is changed.
            if self.log_repair.is_none() || self.durability.is_vote_durable() {
                self.disk.start_fixup(self.config.node, self.raw.mut_store(), effects);
            } else {
                self.disk.start_vote(&mut self.durability, effects);
            }
            return;
        }
        if self.is_paused {
            return;
        }
        let is_serving = self.is_serving();
        if let Some(repair) = &self.log_repair
            && repair.try_finish(&self.raw.raft, is_serving, &mut self.durability)
        {
            self.log_repair = None;
            self.persist_others_vote();
        }
        loop {
            self.release(effects);
            let has_capacity = self.durability.has_capacity() && self.committed.has_capacity();
            if !has_capacity || !self.raw.has_ready() {
                break;
            }
            self.take_ready(now, effects);
        }
        if self.notices.take_tick() {
            self.announce(&Audience::All, effects);
        }
        // Before the term is durable, nobody may see it.
        if self.durability.is_vote_durable() {
            self.observers.send_due_beats(&self.raw.raft, self.voters.current(), self.elections.slow(), effects);
        }
        self.disk.start_all(self.raw.mut_store(), &mut self.durability, effects);
        self.announce_leader(sink);
        self.router.on_tick(now, sink);
    }

    /// Passes committed entries on to the children. As leader, tells these nodes now how far the log is committed. The
    /// others learn it from the next append, or after a tick at the latest. Call it once the entries from
    /// `take_committed` are applied and answered.
    pub fn announce(&mut self, audience: &Audience, effects: &mut Vec<Effect>) {
        let roots = match audience {
            // Whoever gets the log from another voter learns of the commit when that one does.
            Audience::Some(nodes) => Audience::Some(nodes.iter().map(|node| self.observers.root_of(*node)).collect()),
            other => other.clone(),
        };
        outgoing::send(self.notices.take(&roots), effects);
        self.children.pass_on(&mut self.raw, effects);
    }

    /// Committed entries in order, each once. Bounded: `turn` stops at `COMMITTED_ENTRIES_MAX` plus one Ready.
    pub fn take_committed(&mut self) -> Vec<CommittedEntry> {
        self.committed.take()
    }

    /// Everything up to `index` was applied.
    pub fn set_applied(&mut self, index: LogIndex) {
        let applied = self.applied();
        let last = self.committed.last();
        assert!(applied <= index && index <= last, "{applied} to {index} of {last}");
        self.raw.advance_apply_to(index.0);
        self.raw.mut_store().set_applied(index.0);
    }

    /// Completion of a `LogFlush` of this manager.
    pub fn on_log_flushed(&mut self, ticket: Ticket) {
        self.disk.on_flushed(ticket, self.raw.mut_store(), &mut self.durability);
    }

    /// Completion of a `VoteWrite` of this manager.
    pub fn on_vote_written(&mut self, ticket: Ticket) {
        self.disk.on_vote_written(ticket, &mut self.durability);
    }

    /// Completion of a `SegmentPrepare` of this manager.
    pub fn on_segment_prepared(&mut self, segment: SegmentId, result: Result<(), DiskError>) {
        self.disk.on_prepared(self.raw.mut_store(), segment, result);
        self.elections.transfer.on_segment(result.is_ok());
    }

    /// Completion of a `LogRead` of this manager.
    pub fn on_log_read(&mut self, ticket: Ticket, result: Result<Vec<u8>, DiskError>) {
        let bytes = result.as_deref().map_err(|error| *error);
        for context in self.disk.on_read(ticket, self.raw.mut_store(), bytes) {
            self.raw.on_entries_fetched(context);
        }
    }

    /// For which records the log has space.
    pub fn log_space(&self) -> LogSpace {
        self.elections.transfer.space(self.log(), self.voters.current().len().saturating_sub(1))
    }

    /// Whether entries wait that not even the reserve of the log has space for.
    /// A follower then sends its clients to other nodes.
    pub fn is_log_exhausted(&self) -> bool {
        self.log_space() != LogSpace::Enough && self.log().free_bytes() < self.log().waiting_bytes()
    }

    /// Whether messages and ticks reach raft. They do not while recovery fixes the log up, a snapshot replaces it, or
    /// too much waits for the disk. The others continue without this node then.
    fn is_participating(&self) -> bool {
        self.durability.has_capacity() && !self.log().needs_fixup() && !self.is_paused
    }

    /// Whether term, vote and the whole log are durable, and raft was told so (`release`).
    fn is_all_durable(&self) -> bool {
        let raft = &self.raw.raft;
        self.durability.is_all_durable()
            && self.durability.is_vote(Term(raft.term), NodeId(raft.vote))
            && raft.raft_log.persisted == raft.raft_log.last_index()
    }

    fn validate(&self, from: NodeId, message: &RaftMessage) -> Result<(), InvalidMessage> {
        let raft = &self.raw.raft;
        let facts = LocalView {
            node: self.config.node,
            role: raft.state,
            term: Term(raft.term),
            leader: self.leader(),
            last: LogIndex(raft.raft_log.last_index()),
            entry_bytes_max: self.log().payload_bytes_max() as usize,
            is_all_durable: self.is_all_durable(),
        };
        validation::check(message, from, &facts)
    }

    /// Adopts the role that raft has after a step. Called after each step, so that no transition is missed.
    fn sync_role(&mut self) {
        if let Some(leader) = self.leader() {
            let raft = &self.raw.raft;
            self.elections.causes.on_leader(leader, Term(raft.term), raft.raft_log.last_index() <= 1);
        }
        let has_changed = self.router.sync(report::kind_of(self.raw.raft.state), self.leader());
        if has_changed {
            self.observers.request_beats(); // A new leader makes itself known at once.
        }
    }

    /// Tells the role about a leader that it does not know yet. This node itself counts only once it serves.
    fn announce_leader(&mut self, sink: &mut dyn RequestSink) {
        let Some(leader) = self.leader() else { return };
        if self.router.knows(leader) || (leader == self.config.node && !self.is_serving()) {
            return;
        }
        tracing::info!(node = %self.config.node, %leader, term = self.raw.raft.term, "leader known");
        self.router.on_leader_known(leader, sink);
    }

    /// Tells raft what has become durable, and sends the messages that waited for it.
    fn release(&mut self, effects: &mut Vec<Effect>) {
        while let Some(released) = self.durability.release() {
            self.raw.on_persist_ready(released.number);
            outgoing::send(self.notices.without_echoes(released.messages), effects);
        }
    }

    fn take_ready(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let mut ready = self.raw.ready();
        assert!(ready.snapshot().is_empty(), "raft is given no snapshot");
        if let Some(hard) = ready.hs() {
            self.durability.set_vote(Term(hard.term), NodeId(hard.vote));
        }
        let number = ready.number();
        let raft = &self.raw.raft;
        let is_in_step =
            |node: NodeId| raft.prs().get(node.0).is_some_and(|progress| progress.state == ProgressState::Replicate);
        let mut messages = ready.take_messages();
        outgoing::shorten_probes(&mut messages, is_in_step);
        let mut at_once = outgoing::prepare(messages);
        self.elections.latency.stamp(&mut at_once, now);
        self.elections.transfer.stamp(&mut at_once);
        let mut promised = outgoing::prepare(ready.take_persisted_messages());
        if self.durability.is_vote_durable() {
            outgoing::send(self.notices.hold(at_once, is_in_step), effects);
        } else {
            // The only voter of a group leads a term before that term is durable; nobody must see it yet.
            promised.splice(0..0, at_once);
        }
        let entries = ready.take_entries();
        let commit = self.raw.raft.raft_log.committed;
        if !entries.is_empty() {
            let append_seq = self.raw.mut_store().append(&entries, commit);
            self.durability.add_entries(append_seq.0);
        }
        self.raw.mut_store().set_commit(commit);
        let committed = ready.take_committed_entries();
        let changes_voters = self.voters.on_committed(&committed);
        self.committed.extend(committed);
        if changes_voters {
            self.read_voters();
        }
        self.raw.advance_append_async(ready);
        self.durability.enqueue(number, promised);
    }
}

/// Log repair, on this node or another. `log_repair` explains why it is safe.
impl RaftManager {
    /// A tick has passed. While this node repairs its log, it asks the others from time to time how far their logs go.
    pub fn tick_log_repair(&mut self, effects: &mut Vec<Effect>) {
        if !self.log().needs_fixup()
            && let Some(repair) = &mut self.log_repair
        {
            repair.query_peers(&self.raw.raft, self.voters.current(), effects);
        }
    }

    fn may_campaign(&self) -> bool {
        self.log_repair.as_ref().is_none_or(|repair| {
            let own = log_repair::log_end(&self.raw.raft);
            repair.may_elect(own, own, self.voters.current())
        })
    }

    /// A member whose log ends at `last` asks how far this log goes. Returns the answer.
    pub fn on_repair_query(&mut self, from: NodeId, nonce: u64, last: LogIndex) -> Option<PeerMessage> {
        if self.log().needs_fixup() {
            return None;
        }
        Some(log_repair::reply_to_query(&mut self.raw.raft, self.voters.current(), from, nonce, last))
    }

    /// Handles a peer's reply to the query from `tick_log_repair`.
    pub fn on_repair_reply(&mut self, from: NodeId, nonce: u64, answer: RepairReply) {
        if let Some(repair) = &mut self.log_repair {
            repair.on_reply(from, nonce, answer);
        }
    }
}

/// Snapshots, which replace the entries that were deleted from the log.
///
/// raft itself sends no snapshots. It is always told that none is ready yet, and waits. Meanwhile the group offers its
/// newest snapshot to the lagging node (`group::snapshot`). Once that node has it, its raft restarts from the snapshot,
/// and the leader continues from there. raft's own mechanism (a snapshot as part of a Ready, and of a follower's
/// progress) has more states, some of which end only if nobody crashes.
impl RaftManager {
    /// Index and term of an applied entry.
    pub fn snapshot_id_at(&self, index: LogIndex) -> Option<SnapshotId> {
        let term = self.raw.raft.raft_log.term(index.0).ok().filter(|term| *term > 0)?;
        if index > self.applied() {
            return None;
        }
        Some(SnapshotId { index, term: Term(term) })
    }

    /// Whether a snapshot is newer than everything that is committed here, as far as this node knows.
    pub fn is_behind(&self, snapshot: SnapshotId) -> bool {
        snapshot.index.0 > self.raw.raft.raft_log.committed && !self.is_serving()
    }

    /// Whether a fetched snapshot must replace the log. It must not if the log has its last entry: this node may have
    /// acknowledged later ones. Then the snapshot only proves that entry to be committed (Raft paper, figure 13).
    pub fn must_install(&mut self, snapshot: SnapshotId) -> bool {
        if !Mutant::InstallDropsEntries.is_planted() {
            self.raw.raft.raft_log.maybe_commit(snapshot.index.0, snapshot.term.0);
        }
        self.is_behind(snapshot)
    }

    /// Whether the snapshot's term is durable here. That must come before the snapshot is durable, or else the next
    /// start would conclude that term and vote are lost.
    pub fn knows_term_of(&self, snapshot: SnapshotId) -> bool {
        self.durability.is_vote_durable() && snapshot.term <= self.durability.vote().term
    }

    /// Pauses raft to install this snapshot, and returns whether the log may be replaced now: no disk operation is
    /// running. Once the snapshot's term is durable, raft gets no input and requests nothing, until `restart_after` or
    /// `resume` is called.
    pub fn pause_for(&mut self, snapshot: SnapshotId) -> bool {
        self.is_paused |= self.knows_term_of(snapshot);
        self.is_paused && self.is_idle()
    }

    /// Ends the pause that `pause_for` began.
    pub fn resume(&mut self) {
        self.is_paused = false;
    }

    fn is_idle(&self) -> bool {
        self.disk.is_idle() && self.log().is_idle()
    }

    /// Restarts raft from a snapshot of another node. No disk operation may be running, and the snapshot must be
    /// durable.
    pub fn restart_after(&mut self, snapshot: SnapshotId, voters: Vec<NodeId>, observers: Vec<NodeId>) {
        assert!(self.is_idle(), "{:?}", self.disk);
        assert!(self.is_behind(snapshot) && self.knows_term_of(snapshot), "{snapshot:?}");
        let log = self.log().install(snapshot);
        let config = ManagerConfig { voters, observers, ..self.config.clone() };
        let begun = RaftManager::new(config, log, self.durability.vote(), snapshot.index);
        let before = std::mem::replace(self, begun);
        // Tickets and random numbers must never repeat, and old connections stay old.
        self.disk = before.disk.restarted();
        self.elections.random = before.elections.random;
        self.inbound = before.inbound.restarted();
        // The process has not restarted.
        self.elections.causes = before.elections.causes;
    }
}

/// The set of voters.
impl RaftManager {
    /// The voters, according to this node's log.
    pub fn voters(&self) -> &BTreeSet<NodeId> {
        self.voters.current()
    }

    /// Whether the log has a `Voters` record that raft has not handed out as committed. Until it has, no other may be
    /// proposed.
    pub fn is_changing_voters(&self) -> bool {
        self.voters.is_changing()
    }

    /// Reads the voters from the log. Call it whenever a `Voters` record may have been added or replaced.
    fn read_voters(&mut self) {
        let pending = self.unapplied_range(self.committed.last().0 + 1, self.raw.raft.raft_log.last_index() + 1);
        if self.voters.update(&pending, &mut self.raw) {
            self.children.forget_voters(self.voters.current());
            self.persist_others_vote();
        }
    }

    /// Records in the vote whether there are other voters. Skipped after corruption, which may have destroyed the
    /// newest `Voters` record.
    fn persist_others_vote(&mut self) {
        if self.durability.log_loss() != LogLoss::Corruption {
            self.durability.set_others_vote(self.voters.current().iter().any(|node| *node != self.config.node));
        }
    }

    /// Adds a member. Unless it votes, it follows the log as an observer.
    pub fn add_member(&mut self, node: NodeId) {
        if node != self.config.node {
            self.observers.add(node);
        }
    }

    /// Stops replicating to an observer that has left.
    pub fn remove_member(&mut self, node: NodeId) {
        self.observers.remove(node);
    }

    /// As leader: whether a node has nearly caught up, so that it could vote at once.
    pub fn is_in_step(&self, node: NodeId) -> bool {
        let has = match self.raw.raft.prs().get(node.0) {
            Some(progress) if progress.state == ProgressState::Replicate => Some(progress.matched),
            Some(_) => None,
            None => self.observers.committed(node),
        };
        has.is_some_and(|has| has + RETURN_LAG_MAX >= self.raw.raft.raft_log.last_index())
    }

    /// Gives up leadership for a shutdown. Returns whether this node still leads and another voter could take over.
    pub fn resign(&mut self) -> bool {
        self.elections.transfer.is_shutting_down = true;
        self.raw.raft.state == StateRole::Leader && self.voters.current().len() > 1
    }

    /// Whether this node would take leadership if it were offered, and keep it.
    pub fn can_lead(&self) -> bool {
        let node = &self.config.node;
        self.voters.current().contains(node)
            && !self.elections.slow().contains(node)
            && self.log_repair.is_none()
            && self.elections.is_fit(self.log())
    }

    /// As leader: tries to transfer leadership to a voter that reaches more nodes.
    pub fn transfer_to(&mut self, transferee: NodeId) {
        if self.is_serving()
            && self.is_participating()
            && self.elections.transfer.should_transfer_to(&self.raw.raft, transferee)
        {
            self.raw.transfer_leader(transferee.0);
        }
    }

    /// Replaces the set of slow nodes.
    pub fn set_slow(&mut self, slow: BTreeSet<NodeId>) {
        self.elections.set_slow(slow);
    }

    /// As leader: sets whether this node is about to lose its vote, so that another voter should lead.
    pub fn set_retiring(&mut self, retires: bool) {
        self.elections.transfer.is_retiring = retires;
    }
}

/// What the leader regularly tells a member without a vote.
#[derive(Clone, Copy, Debug)]
pub struct ObserverHeartbeat {
    /// The leader's term.
    pub term: Term,
    /// The leader's commit index.
    pub committed: LogIndex,
    /// The node from which the member is to get the log.
    pub parent: NodeId,
}

/// Members without a vote. See `observers` and `fan_out`.
impl RaftManager {
    /// Handles the leader's heartbeat to an observer, which names the term and the observer's parent.
    pub fn on_observer_heartbeat(
        &mut self,
        now: Now,
        from: NodeId,
        connection: u64,
        heartbeat: ObserverHeartbeat,
        effects: &mut Vec<Effect>,
    ) {
        let ObserverHeartbeat { term, committed, parent } = heartbeat;
        let kind = convert::number_of(MessageType::MsgHeartbeat);
        let message = RaftMessage { kind, from, to: self.config.node, term, ..RaftMessage::default() };
        self.on_message(now, from, connection, message);
        if self.raw.raft.term == term.0 && self.leader() == Some(from) && parent != self.config.node {
            let own = LogIndex(self.raw.raft.raft_log.committed);
            if let Some(from_scratch) = self.upstream.on_heartbeat(parent, committed, own) {
                effects.push(fan_out::follow_request(parent, own, from_scratch));
            }
        }
    }

    /// The node from which this one gets the log, if it does not vote.
    pub fn parent(&self) -> Option<NodeId> {
        self.upstream.parent()
    }

    /// The parent, if it has not delivered entries that the leader reported as committed.
    pub fn late_parent(&self) -> Option<NodeId> {
        if self.upstream.is_stuck { self.parent() } else { None }
    }

    /// Handles a child's request for entries.
    pub fn on_follow(&mut self, from: NodeId, after: LogIndex, from_scratch: bool) {
        if after.0 <= POSITION_MAX {
            self.children.on_follow(from, after, from_scratch);
        }
    }

    /// Appends committed entries that a parent has relayed.
    pub fn on_entries_relayed(&mut self, from: NodeId, entries: Vec<RaftEntry>, effects: &mut Vec<Effect>) {
        if !self.is_participating() {
            return;
        }
        let bytes = entries.iter().map(|entry| fan_out::bytes_of(&entry.data)).sum();
        let Some(entries) = fan_out::new_entries(&self.raw.raft, entries) else {
            return;
        };
        let changes_voters = entries.iter().any(|entry| voters_in(&entry.data).is_some());
        if let Err(invalid) = fan_out::append(&mut self.raw.raft, entries) {
            self.inbound.dropped.invalid += 1;
            return tracing::warn!(node = %self.config.node, %from, %invalid, "entries refused");
        }
        if changes_voters || self.voters.is_changing() {
            self.read_voters();
        }
        self.sync_role();
        let own = LogIndex(self.raw.raft.raft_log.committed);
        if let Some(from_scratch) = self.upstream.on_entries_relayed(from, bytes) {
            effects.push(fan_out::follow_request(from, own, from_scratch));
        }
    }
}

/// State for others: the group, the status, the inspector, the simulator.
impl RaftManager {
    /// Whether this node leads and has applied an entry of its own term.
    pub fn is_serving(&self) -> bool {
        self.raw.raft.state == StateRole::Leader && self.raw.raft.apply_to_current_term()
    }

    /// The state of consensus at this node.
    pub fn status(&self) -> RaftStatus {
        let raft = &self.raw.raft;
        RaftStatus {
            role: report::kind_of(raft.state),
            term: Term(raft.term),
            leader: self.leader(),
            last: LogIndex(raft.raft_log.last_index()),
            committed: LogIndex(raft.raft_log.committed),
            applied: self.applied(),
            is_serving: self.is_serving(),
            is_repairing: self.log_repair.is_some(),
            is_corrupt: self.log().corruption().is_some(),
        }
    }

    /// As leader: why there was an election.
    pub fn election_cause(&self) -> ElectionCause {
        self.elections.causes.cause_of(Term(self.raw.raft.term))
    }

    /// What was found at start, and what the node will do about it.
    pub fn recovery_plan(&self) -> RecoveryPlan {
        recovery_plan::for_log(self.log().judgement(), self.durability.log_loss())
    }

    /// The log.
    pub fn log(&self) -> &LogStore {
        self.raw.store()
    }

    /// The log, to scrub it and to delete entries that a snapshot covers. Only raft adds entries.
    pub(crate) fn log_mut(&mut self) -> &mut LogStore {
        self.raw.mut_store()
    }

    /// Term and payload of an entry, if it is in memory. For the simulator.
    pub fn entry(&self, index: LogIndex) -> Option<(Term, &[u8])> {
        let entry = self.log().in_memory(index.0)?;
        Some((Term(entry.term), &entry.data))
    }

    /// Number of messages from peers that raft has received since it began. For the simulator.
    pub fn messages_stepped(&self) -> u64 {
        self.inbound.stepped()
    }

    /// Numbers of messages from peers that raft never received.
    pub fn dropped(&self) -> DroppedMessages {
        self.inbound.dropped
    }

    /// Whether checking this message's sender needs the unapplied entries. It does for votes, and for acknowledgements
    /// to a leader that does not serve yet. A leader that serves has applied all earlier entries, and knows what it
    /// proposed since.
    pub fn needs_unapplied_entries(&self, message: &RaftMessage) -> bool {
        let of_leader = [MessageType::MsgAppend, MessageType::MsgHeartbeat];
        !self.is_serving() && convert::kind_of(message.kind).is_some_and(|kind| !of_leader.contains(&kind))
    }

    /// The records after the last applied one, including those that raft has only in memory.
    pub fn unapplied_entries(&self) -> Vec<(LogIndex, Vec<u8>)> {
        let log = &self.raw.raft.raft_log;
        let low = log.applied + 1;
        let high = log.last_index() + 1;
        self.unapplied_range(low, high).into_iter().map(|entry| (LogIndex(entry.index), entry.data.to_vec())).collect()
    }

    /// The unapplied entries in `low..high`.
    fn unapplied_range(&self, low: u64, high: u64) -> Vec<Entry> {
        if low >= high {
            return Vec::new();
        }
        let entries = self.raw.raft.raft_log.slice(low, high, None, GetEntriesContext::empty(false));
        entries.expect("what is not applied is in memory")
    }

    fn applied(&self) -> LogIndex {
        LogIndex(self.raw.raft.raft_log.applied)
    }

    fn leader(&self) -> Option<NodeId> {
        report::leader_of(&self.raw.raft)
    }
}

fn new_entry(record: Vec<u8>, bytes_max: usize) -> Entry {
    assert!(!record.is_empty(), "an empty entry is the first of a term");
    assert!(record.len() <= bytes_max, "record of {} bytes, at most {bytes_max} fit", record.len());
    Entry { data: record.into(), ..Entry::default() }
}

#[cfg(test)]
#[path = "manager_test/mod.rs"]
mod tests;
