//! `RaftManager`: leader election and log replication of this node, around the crate `raft`.
//!
//! raft decides; this file drives it in the order that the disk demands, once per turn:
//!
//! ```text
//! inputs (ticks, messages, completions, proposals) ... step raft, note what is durable
//! turn:  release Readies that are durable: tell raft, send what they promised
//!        while raft has a Ready: send a leader's messages, append its entries to the log's memory,
//!                                hand out committed entries, put the rest in line (`durability`)
//!        start what the disk may do now: vote write, flush of the log, next segment, read for a lagging follower
//! ```
//!
//! Promises:
//! - a vote, or an acknowledgement of entries, leaves only when it is durable here (Raft paper, figure 2);
//! - the leader's own flush runs beside replication: an entry is committed when a majority has it, with or without the
//!   leader's disk, and handed out when it is also durable here (Ongaro's thesis, section 10.2.1);
//! - committed entries are handed out once each, in order, without gap;
//! - nothing a peer sends can stop the process (`validate`).
//!
//! Who votes is in the log: the newest record that says it counts for a node as soon as the node has it, committed or not
//! (Ongaro's thesis, section 4.1). To raft it is a record like all others. `docs/design/membership.md#voters` explains why.

use std::collections::{BTreeMap, BTreeSet};

use proto::codec::voters_in;
use proto::ids::{LogIndex, NodeId, Term};
use proto::limits::NODES_MAX;
use proto::peer::{PeerMessage, RaftEntry, RaftMessage};
use raft::eraftpb::{ConfChange, ConfChangeType, ConfState, Entry, Message, MessageType};
use raft::{GetEntriesContext, ProgressState, RawNode, StateRole};

use crate::group::consensus::commit_notices::{Audience, CommitNotices};
use crate::group::consensus::durability::Durability;
use crate::group::consensus::failover::FastFailover;
use crate::group::consensus::fan_out::{self, Children, Upstream};
use crate::group::consensus::latency::LatencySlack;
use crate::group::consensus::leader_transfer::{LeaderTransfer, LogSpace};
use crate::group::consensus::log_repair::{self, LogRepair, RepairReply};
use crate::group::consensus::observers::Observers;
use crate::group::consensus::random::SplitMix64;
use crate::group::consensus::recovery_plan::{self, RecoveryPlan};
use crate::group::consensus::role::{self, FollowerRole, RaftRole, RequestSink, RoleBehavior, RoutedRequest};
use crate::group::consensus::settings::{
    COMMITTED_ENTRIES_MAX, FRAMING_BYTES, ManagerConfig, UNCOMMITTED_BYTES_MAX, raft_config,
};
use crate::group::consensus::status::{DroppedMessages, RaftStatus};
use crate::group::consensus::validation::{self, InvalidMessage, LocalView};
use crate::group::consensus::{convert, outgoing, report};
use crate::group::log::vote::{LogLoss, Vote};
use crate::group::log::{FetchId, LogFetch, LogRead, LogStore, SnapshotId};
use crate::io::events::{DiskError, Effect, Now, SegmentId, Ticket};
use crate::io::limits::{POSITION_MAX, RETURN_LAG_MAX, TICK};
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;

/// Only tickets of the manager have this bit, so they never equal those of the shard.
pub const TICKET_SPACE: u64 = 1 << 62;
/// Ticks until a segment that the disk refused is requested again.
const PREPARE_AGAIN_TICKS: u32 = 20;

/// A committed entry.
#[derive(Clone, Debug, PartialEq)]
pub struct CommittedEntry {
    /// Its index.
    pub index: LogIndex,
    /// The term in which it was proposed. Index and term together identify a proposal.
    pub term: Term,
    entry: Entry,
}

impl CommittedEntry {
    /// The record; empty for the first entry of a term, which changes nothing.
    pub fn data(&self) -> &[u8] {
        &self.entry.data
    }
}

/// The position of a proposed batch, whose records have the indexes from `first` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProposedBatch {
    /// If another term's entry is committed at such an index, this proposal is lost.
    pub term: Term,
    /// Index of the first.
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

/// A running operation of the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DiskOperation {
    Vote,
    /// Repairs the log after the start and carries no entry.
    Fixup {
        round: u64,
    },
    Flush {
        round: u64,
    },
    /// For a lagging follower; the log bounds how many.
    Fetch(FetchId),
    /// For the scrub.
    Scrub,
}

/// Raft's leader election and log replication for this node.
pub struct RaftManager {
    config: ManagerConfig,
    // Who votes by the newest record in the log, and by the newest that was handed out.
    voters: BTreeSet<NodeId>,
    voters_handed: BTreeSet<NodeId>,
    voters_pending: bool,   // such a record is in the log, and not handed out yet
    slow: BTreeSet<NodeId>, // they lead, or pass the log on, only if no other node does
    raw: RawNode<LogStore>,
    random: SplitMix64,
    // The election timeout in ticks, with the term and role for which it was drawn.
    timeout: Option<((u64, StateRole), usize)>,
    newest_connections: SmallMap<NodeId, u64>, // newest link heard from each member
    durability: Durability,
    pending_io: BTreeMap<Ticket, DiskOperation>, // operations of the disk that have not finished
    ticket_last: u64,
    refused_ticks: u32, // since the disk refused a segment
    notices: CommitNotices,
    notices_due: bool, // a tick has passed: they wait no longer
    beat_due: bool,    // observers may have to hear from this leader
    transfer: LeaderTransfer,
    succession: FastFailover,
    latency: LatencySlack,
    observers: Observers,
    children: Children,
    upstream: Upstream,
    log_repair: Option<LogRepair>, // while the log lacks entries that it lost
    // Handed out by raft, not yet taken. Consecutive; ends at `handed`.
    committed: Vec<CommittedEntry>,
    // applied <= handed <= what raft knows to be committed
    handed: LogIndex,
    role: Box<dyn RoleBehavior>,
    announced_leader: Option<NodeId>, // the leader the role was last told of
    dropped: DroppedMessages,
    messages_stepped: u64,
    is_paused: bool, // a snapshot of another node is about to replace the log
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
            learners: Some(config.node.0).filter(|_| !voters.contains(&config.node)).into_iter().collect(),
            ..ConfState::default()
        };
        let others = voters.iter().chain(&config.observers).copied().filter(|node| *node != config.node);
        let observers = Observers::new(others);
        log.set_initial_state(vote.term, vote.voted, conf_state);
        let nonce = config.seed ^ vote.counter.rotate_left(32);
        let log_repair = (vote.log_loss != LogLoss::Nothing).then(|| LogRepair::new(vote.log_loss, nonce, config.node));
        let raw = RawNode::new(&raft_config(&config, applied), log, &report::logger())
            .expect("the configuration was checked, and the log answers");
        let mut manager = RaftManager {
            voters_handed: voters.clone(),
            voters,
            voters_pending: false,
            slow: BTreeSet::new(),
            raw,
            random: SplitMix64::new(config.seed),
            timeout: None,
            newest_connections: SmallMap::new(),
            durability: Durability::new(vote),
            pending_io: BTreeMap::new(),
            ticket_last: TICKET_SPACE,
            refused_ticks: 0,
            notices: CommitNotices::default(),
            notices_due: false,
            beat_due: false,
            transfer: LeaderTransfer::default(),
            succession: FastFailover::default(),
            latency: LatencySlack::default(),
            observers,
            children: Children::default(),
            upstream: Upstream::default(),
            log_repair,
            committed: Vec::new(),
            handed: applied,
            role: Box::new(FollowerRole::default()),
            announced_leader: None,
            dropped: DroppedMessages::default(),
            messages_stepped: 0,
            is_paused: false,
            config,
        };
        manager.read_voters();
        manager.persist_others_vote();
        manager
    }

    /// One tick of time (`limits::TICK`).
    pub fn on_tick(&mut self, _now: Now) {
        if !self.is_participating() {
            return;
        }
        if self.log().is_full() {
            self.refused_ticks += 1;
            if self.refused_ticks >= PREPARE_AGAIN_TICKS {
                self.refused_ticks = 0;
                self.raw.mut_store().retry_prepare();
            }
        }
        if self.voters.len() == 1 && self.raw.raft.state != StateRole::Leader && !self.is_all_durable() {
            // The only voter would lead within this tick, and raft asserts that a new leader's log is durable.
            return;
        }
        self.notices_due = true;
        self.children.on_tick();
        self.beat_due = true;
        if !self.may_campaign() {
            return; // Ticks only make a follower campaign, which this node must not do.
        }
        self.set_election_timeout();
        if self.latency.skips_tick(self.config.election_ticks_min, self.slack_ticks()) {
            self.raw.raft.election_elapsed = self.raw.raft.election_elapsed.saturating_sub(1);
        }
        self.raw.tick();
        self.advance_succession();
        if let Some(transferee) = self.transfer.on_tick(&self.raw.raft, &self.slow) {
            self.raw.transfer_leader(transferee);
        }
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader && raft.election_elapsed == 0 {
            // This node has just campaigned. It draws a new timeout, so that two nodes do not campaign at the same time
            // again and again.
            self.timeout = None;
        }
        self.sync_role();
    }

    /// Takes this node's turn to follow a leader that died, if it may lead.
    fn advance_succession(&mut self) {
        if self.may_campaign() && self.is_participating() && self.why_unfit().is_none() {
            self.succession.advance(&mut self.raw, (&self.voters, &self.slow), self.latency.own_ticks());
        }
    }

    /// Ticks by which this node waits longer for its leader, or as leader for a majority.
    fn slack_ticks(&self) -> u8 {
        if self.raw.raft.state != StateRole::Leader {
            return self.latency.own_ticks();
        }
        let others = self.voters.iter().filter(|node| **node != self.config.node);
        others.map(|node| self.latency.ticks_of(*node)).max().unwrap_or(0)
    }

    /// How much longer than on a local network a follower or the leader may be silent.
    pub fn slack_us(&self, node: NodeId) -> u64 {
        let leads = self.raw.raft.state == StateRole::Leader;
        proto::time::micros(TICK)
            * u64::from(if leads { self.latency.ticks_of(node) } else { self.latency.own_ticks() })
    }

    /// Sets the election timeout before each tick. raft draws its own at each change of role, which must never be used.
    fn set_election_timeout(&mut self) {
        let term_and_role = (self.raw.raft.term, self.raw.raft.state);
        let (low, high) = (self.config.election_ticks_min, self.config.election_ticks_max);
        let drawn = self.timeout.filter(|(of, _)| *of == term_and_role).map(|(_, ticks)| ticks);
        let ticks = drawn.unwrap_or_else(|| self.random.within(low as u64, high as u64) as usize);
        self.timeout = Some((term_and_role, ticks));
        let ticks = if self.slow.contains(&self.config.node) { (high - 1 - ticks % 2).max(low) } else { ticks };
        // An unfit node waits longest, so that another one leads.
        self.raw.raft.set_randomized_election_timeout(if self.why_unfit().is_some() { high - 1 } else { ticks });
    }

    /// A message of another node's consensus group. `from` and `connection` are those of `Input::Peer`.
    pub fn on_message(&mut self, now: Now, from: NodeId, connection: u64, message: RaftMessage) {
        let newest = self.newest_connections.get(&from).copied().unwrap_or(0);
        if connection < newest && !Mutant::OldConnection.is_planted() {
            self.dropped.stale += 1;
            tracing::debug!(node = %self.config.node, %from, link = connection, newest, "message of an older link dropped");
            return;
        }
        if !self.is_participating() {
            self.dropped.overloaded += 1;
            return;
        }
        self.succession.on_message(&self.raw, from, connection, &message);
        let mut message = message;
        // A leader that hands over does not know who is unfit.
        let is_unfit_transferee =
            convert::kind_of(message.kind) == Some(MessageType::MsgTimeoutNow) && self.why_unfit().is_some();
        let own = log_repair::log_end(&self.raw.raft);
        let is_muted = |repair: &mut LogRepair| !repair.admits(from, &mut message, (own, &self.voters));
        if is_unfit_transferee || self.log_repair.as_mut().is_some_and(is_muted) {
            self.dropped.stale += 1;
            return;
        }
        match self.validate(from, &message) {
            Ok(()) => {}
            Err(invalid) if invalid.is_ordinary() => {
                self.dropped.stale += 1;
                tracing::debug!(node = %self.config.node, %from, %invalid, "message dropped");
                return;
            }
            Err(InvalidMessage::BeyondLog { index, last })
                if convert::kind_of(message.kind) == Some(MessageType::MsgHeartbeat) =>
            {
                self.dropped.invalid += 1;
                if self.log_repair.is_none() {
                    self.durability.set_log_loss(LogLoss::Corruption);
                    let nonce = self.random.within(1, POSITION_MAX);
                    self.log_repair = Some(LogRepair::after_loss(nonce, self.config.node, from, (index, last)));
                }
                return;
            }
            Err(invalid) => {
                self.dropped.invalid += 1;
                tracing::warn!(node = %self.config.node, %from, %invalid, "message refused");
                return;
            }
        }
        self.messages_stepped += 1;
        if self.newest_connections.len() < 2 * NODES_MAX || self.newest_connections.contains_key(&from) {
            self.newest_connections.insert(from, connection);
        }
        if convert::kind_of(message.kind) == Some(MessageType::MsgHeartbeatResponse) {
            self.observers.on_answer(from, message.commit.0);
        }
        self.latency.on_message(&mut message, &self.voters, now);
        let changes_voters = message.entries.iter().any(|entry| voters_in(&entry.data).is_some());
        let may_replace = !message.entries.is_empty() && self.voters_pending;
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

    /// A connection to that node was refused, or closed and refused again.
    pub fn report_unreachable(&mut self, now: Now, node: NodeId) {
        if node != self.config.node {
            self.raw.report_unreachable(node.0);
            if self.succession.on_unreachable(&mut self.raw, node) {
                if let Some((from, connection, request)) = self.succession.take_early_pre_vote() {
                    self.on_message(now, from, connection, request);
                }
                self.advance_succession();
            }
        }
    }

    /// A request for the leader has come, from a core of this node or from another node. The role decides.
    pub fn on_request(&mut self, now: Now, request: RoutedRequest, sink: &mut dyn RequestSink) {
        self.announce_leader(sink);
        self.role.on_request(now, request, sink);
    }

    /// Proposes records, all of them or none. Call it at most once a turn, with everything that has gathered: each call
    /// is a message to every follower.
    ///
    /// On return the records have their indexes, and are neither durable nor committed. They are committed when
    /// `take_committed` gives an entry of the same index and term; they are lost when it gives one of another term at
    /// one of these indexes.
    ///
    /// `room`: from `log_space`. If it is not `Enough`, the batch has only records that may use the reserved room.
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
            || !self.transfer.has_space(log, framed, space)
        {
            return Err(ProposeError::Busy);
        }
        let changes_voters = batch.iter().any(|record| voters_in(record).is_some());
        if changes_voters && self.voters_pending && !Mutant::VotersTwice.is_planted() {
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
    /// serve admits the requests it held: propose what the desk got, and call it once more.
    pub fn turn(&mut self, now: Now, sink: &mut dyn RequestSink, effects: &mut Vec<Effect>) {
        if self.log().needs_fixup() {
            // The vote file must say that the log lost entries before the log is changed.
            if self.log_repair.is_none() || self.durability.is_vote_durable() {
                self.start_fixup(effects);
            } else {
                self.write_vote(effects);
            }
            return;
        }
        if self.is_paused {
            return;
        }
        let is_serving = self.is_serving();
        if self
            .log_repair
            .take_if(|repair| repair.try_finish(&self.raw.raft, is_serving, &mut self.durability))
            .is_some()
        {
            self.persist_others_vote();
        }
        loop {
            self.release(effects);
            let has_capacity = self.durability.has_capacity() && self.committed.len() < COMMITTED_ENTRIES_MAX;
            if !has_capacity || !self.raw.has_ready() {
                break;
            }
            self.take_ready(now, effects);
        }
        if std::mem::take(&mut self.notices_due) {
            self.announce(&Audience::All, effects);
        }
        // Before the term is durable, nobody may see it.
        if self.beat_due && self.durability.is_vote_durable() {
            self.beat_due = false;
            self.observers.send_beats(&self.raw.raft, (&self.voters, &self.slow), effects);
        }
        self.start_disk_io(effects);
        self.announce_leader(sink);
        self.role.on_tick(now, sink);
    }

    /// Passes committed entries on to the children. As leader, tells these nodes now how far the log is committed. The others learn it
    /// from the next append, or after a tick at the latest. Call it once the entries from `take_committed` are applied and answered.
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
        std::mem::take(&mut self.committed)
    }

    /// Everything up to `index` was applied.
    pub fn set_applied(&mut self, index: LogIndex) {
        let applied = self.applied();
        assert!(applied <= index && index <= self.handed, "{applied} to {index} of {}", self.handed);
        self.raw.advance_apply_to(index.0);
        self.raw.mut_store().set_applied(index.0);
    }

    /// Completion of a `LogFlush` of this manager.
    pub fn on_log_flushed(&mut self, ticket: Ticket) {
        match self.pending_io.remove(&ticket) {
            Some(DiskOperation::Fixup { round }) => {
                self.raw.mut_store().on_flushed(round);
            }
            Some(DiskOperation::Flush { round }) => {
                self.durability.on_flushed(self.raw.mut_store().on_flushed(round).upto.0)
            }
            other => panic!("{ticket:?} is no flush: {other:?}"),
        }
    }

    /// Completion of a `VoteWrite` of this manager.
    pub fn on_vote_written(&mut self, ticket: Ticket) {
        assert_eq!(self.pending_io.remove(&ticket), Some(DiskOperation::Vote));
        self.durability.on_vote_written();
    }

    /// Completion of a `SegmentPrepare` of this manager.
    pub fn on_segment_prepared(&mut self, segment: SegmentId, result: Result<(), DiskError>) {
        self.refused_ticks = 0;
        self.raw.mut_store().on_prepared(segment, result);
        self.transfer.on_segment(result.is_ok());
    }

    /// Completion of a `LogRead` of this manager.
    pub fn on_log_read(&mut self, ticket: Ticket, result: Result<Vec<u8>, DiskError>) {
        let bytes = result.as_deref().map_err(|error| *error);
        match self.pending_io.remove(&ticket) {
            Some(DiskOperation::Scrub) => self.raw.mut_store().on_scrubbed(bytes),
            Some(DiskOperation::Fetch(fetch)) => {
                // The log remembers what cannot be read. Followers that lack it wait for a snapshot.
                let contexts = self.raw.mut_store().on_fetched(fetch, bytes).unwrap_or_default();
                contexts.into_iter().for_each(|context| self.raw.on_entries_fetched(context));
            }
            other => panic!("{ticket:?} is no read: {other:?}"),
        }
    }

    /// For which records the log has room.
    pub fn log_space(&self) -> LogSpace {
        self.transfer.space(self.log(), self.voters.len().saturating_sub(1))
    }

    /// Whether entries wait that not even the reserve of the log has room for.
    pub fn is_log_exhausted(&self) -> bool {
        self.log_space() != LogSpace::Enough && self.log().free_bytes() < self.log().waiting_bytes()
    }

    fn why_unfit(&self) -> Option<&'static str> {
        self.transfer.why_unfit(self.log())
    }

    /// Whether messages and ticks reach raft. They do not while the log is being repaired or replaced, or too much
    /// waits for the disk. The others continue without this node then.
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
        let kind = report::kind_of(self.raw.raft.state);
        while self.role.kind() != kind {
            // Within one step the only voter of a group becomes candidate and leader, and a leader that stepped down may
            // campaign again.
            let next = match self.role.kind() {
                from if role::may_become(from, kind) => kind,
                RaftRole::Leader => RaftRole::Follower,
                _ => RaftRole::Candidate,
            };
            let role = std::mem::replace(&mut self.role, Box::new(FollowerRole::default()));
            self.role = role::change(self.config.node, role, next);
            self.beat_due = true; // A new leader makes itself known at once.
            self.announced_leader = None;
        }
        if self.announced_leader.is_some_and(|announced_leader| announced_leader.0 != self.raw.raft.leader_id) {
            self.role.on_leader_lost();
            self.announced_leader = None;
        }
    }

    /// Tells the role about a leader that it does not know yet. This node itself counts only once it serves.
    fn announce_leader(&mut self, sink: &mut dyn RequestSink) {
        let leader = NodeId(self.raw.raft.leader_id);
        if leader.0 == 0 || self.announced_leader == Some(leader) || (leader == self.config.node && !self.is_serving())
        {
            return;
        }
        tracing::info!(node = %self.config.node, %leader, term = self.raw.raft.term, "leader known");
        self.announced_leader = Some(leader);
        self.role.on_leader_known(leader, sink);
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
        self.latency.stamp(&mut at_once, now);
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
        self.hand_out(ready.take_committed_entries());
        self.raw.advance_append_async(ready);
        self.durability.enqueue(number, promised);
    }

    fn hand_out(&mut self, entries: Vec<Entry>) {
        let mut changes_voters = false;
        for entry in entries {
            assert_eq!(entry.index, self.handed.0 + 1, "committed entries come without gap");
            self.handed = LogIndex(entry.index);
            if let Some(voters) = voters_in(&entry.data) {
                (self.voters_handed, changes_voters) = (voters.into_iter().collect(), true);
            }
            self.committed.push(CommittedEntry { index: self.handed, term: Term(entry.term), entry });
        }
        if changes_voters {
            self.read_voters();
        }
    }

    /// The log must be repaired, durably, before anything else happens.
    fn start_fixup(&mut self, effects: &mut Vec<Effect>) {
        if let Some(flush) = self.raw.mut_store().take_flush() {
            tracing::info!(node = %self.config.node, "repairing the log");
            let ticket = self.issue_ticket(DiskOperation::Fixup { round: flush.round });
            effects.push(Effect::LogFlush { ticket, drop_from: flush.drop_from, writes: flush.writes });
        }
    }

    /// Starts what the disk may do now.
    fn start_disk_io(&mut self, effects: &mut Vec<Effect>) {
        self.write_vote(effects);
        if self.durability.may_flush()
            && let Some(flush) = self.raw.mut_store().take_flush()
        {
            self.durability.start_flush();
            let ticket = self.issue_ticket(DiskOperation::Flush { round: flush.round });
            effects.push(Effect::LogFlush { ticket, drop_from: None, writes: flush.writes });
        }
        if let Some((segment, header)) = self.raw.mut_store().take_prepare() {
            effects.push(Effect::SegmentPrepare { segment, header });
        }
        while let Some(LogFetch { id, segment, offset, length }) = self.raw.mut_store().take_fetch() {
            let ticket = self.issue_ticket(DiskOperation::Fetch(id));
            effects.push(Effect::LogRead { ticket, segment, offset, length });
        }
        if let Some(LogRead { segment, offset, length }) = self.raw.mut_store().take_scrub() {
            let ticket = self.issue_ticket(DiskOperation::Scrub);
            effects.push(Effect::LogRead { ticket, segment, offset, length });
        }
    }

    fn write_vote(&mut self, effects: &mut Vec<Effect>) {
        if let Some(vote) = self.durability.start_vote() {
            let ticket = self.issue_ticket(DiskOperation::Vote);
            effects.push(Effect::VoteWrite { ticket, sector: vote.encode() });
        }
    }

    fn issue_ticket(&mut self, asked: DiskOperation) -> Ticket {
        self.ticket_last += 1;
        self.pending_io.insert(Ticket(self.ticket_last), asked);
        Ticket(self.ticket_last)
    }
}

/// Healing after a log lost entries, on this node or another. `log_repair` explains why it is safe.
impl RaftManager {
    /// A tick has passed. If this node heals, it asks the others from time to time how far their logs go.
    pub fn tick_log_repair(&mut self, effects: &mut Vec<Effect>) {
        if let Some(repair) = self.log_repair.as_mut().filter(|_| !self.raw.store().needs_fixup()) {
            repair.query_peers(&self.raw.raft, &self.voters, effects);
        }
    }

    fn may_campaign(&self) -> bool {
        self.log_repair.as_ref().is_none_or(|repair| {
            let own = log_repair::log_end(&self.raw.raft);
            repair.may_elect(own, (own, &self.voters))
        })
    }

    /// A member whose log ends at `last` asks how far this log goes. Returns the answer.
    pub fn on_repair_query(&mut self, from: NodeId, nonce: u64, last: LogIndex) -> Option<PeerMessage> {
        (!self.log().needs_fixup())
            .then(|| log_repair::reply_to_query(&mut self.raw.raft, &self.voters, from, nonce, last))
    }

    /// A voter answered `tick_log_repair`.
    pub fn on_repair_reply(&mut self, from: NodeId, nonce: u64, answer: RepairReply) {
        if let Some(repair) = &mut self.log_repair {
            repair.on_reply(from, nonce, answer);
        }
    }
}

/// Entries that were deleted from the log: a snapshot covers them.
///
/// raft itself sends no snapshots. It is always told that none is ready yet, and waits. Meanwhile the group offers its
/// newest snapshot to the lagging node (`group::snapshot`). Once that node has it, its raft starts anew after it, as
/// after a restart, and the leader continues from there. raft's own way (a snapshot as part of a Ready, and of a
/// follower's progress) has more states, some of which end only if nobody crashes.
impl RaftManager {
    /// Index and term of an applied entry.
    pub fn snapshot_id_at(&self, index: LogIndex) -> Option<SnapshotId> {
        let term = self.raw.raft.raft_log.term(index.0).ok().filter(|term| *term > 0)?;
        (index <= self.applied()).then_some(SnapshotId { index, term: Term(term) })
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

    /// Whether the log may start anew after this snapshot now: no operation is running. From the first call on, raft
    /// gets no input and requests nothing, until `restart_after` or `resume` is called.
    pub fn pause_for(&mut self, snapshot: SnapshotId) -> bool {
        self.is_paused |= self.knows_term_of(snapshot);
        self.is_paused && self.is_idle()
    }

    /// See `pause_for`.
    pub fn resume(&mut self) {
        self.is_paused = false;
    }

    fn is_idle(&self) -> bool {
        self.pending_io.is_empty() && self.log().is_idle()
    }

    /// Starts anew after a snapshot of another node, as after a restart. No operation is running, and the snapshot is
    /// durable.
    pub fn restart_after(&mut self, snapshot: SnapshotId, voters: Vec<NodeId>, observers: Vec<NodeId>) {
        assert!(self.is_idle(), "{:?}", self.pending_io);
        assert!(self.is_behind(snapshot) && self.knows_term_of(snapshot), "{snapshot:?}");
        let log = self.log().install(snapshot);
        let config = ManagerConfig { voters, observers, ..self.config.clone() };
        let begun = RaftManager::new(config, log, self.durability.vote(), snapshot.index);
        let before = std::mem::replace(self, begun);
        // Tickets and random numbers must never repeat, and old links stay old.
        (self.ticket_last, self.random, self.newest_connections) =
            (before.ticket_last, before.random, before.newest_connections);
        self.dropped = before.dropped;
    }
}

/// Who votes.
impl RaftManager {
    /// Who votes, by the log of this node.
    pub fn voters(&self) -> &BTreeSet<NodeId> {
        &self.voters
    }

    /// Whether a record that says who votes is in the log and not handed out yet. Until it is, no other may be proposed.
    pub fn is_changing_voters(&self) -> bool {
        self.voters_pending
    }

    /// Reads who votes from the log. Call it whenever a record that says it may have been added or replaced.
    fn read_voters(&mut self) {
        let pending = self.unapplied_range(self.handed.0 + 1, self.raw.raft.raft_log.last_index() + 1);
        let newest = pending.iter().rev().find_map(|entry| voters_in(&entry.data));
        self.voters_pending = newest.is_some();
        let voters = newest.map_or_else(|| self.voters_handed.clone(), |voters| voters.into_iter().collect());
        if voters == self.voters {
            return;
        }
        tracing::info!(node = %self.config.node, ?voters, "other nodes vote from now on");
        // The new ones first: one must always be left.
        let (new, old): (Vec<NodeId>, Vec<NodeId>) =
            (&voters ^ &self.voters).into_iter().partition(|node| voters.contains(node));
        new.into_iter().for_each(|node| self.apply_conf_change(node, ConfChangeType::AddNode));
        for node in old {
            // raft never forgets the node on which it runs.
            let is_own = node == self.config.node;
            self.apply_conf_change(
                node,
                if is_own { ConfChangeType::AddLearnerNode } else { ConfChangeType::RemoveNode },
            );
        }
        self.children.forget_voters(&voters);
        self.voters = voters;
        self.persist_others_vote();
    }

    /// A log that lost entries may have lost the one that says who votes.
    fn persist_others_vote(&mut self) {
        if self.durability.log_loss() != LogLoss::Corruption {
            self.durability.set_others_vote(self.voters.iter().any(|node| *node != self.config.node));
        }
    }

    /// A node is a member. Without a vote, it follows the log.
    pub fn add_member(&mut self, node: NodeId) {
        if node != self.config.node {
            self.observers.add(node);
        }
    }

    /// A node that has no vote does not follow the log any more.
    pub fn remove_member(&mut self, node: NodeId) {
        self.observers.remove(node);
    }

    fn apply_conf_change(&mut self, node: NodeId, kind: ConfChangeType) {
        let mut change = ConfChange { node_id: node.0, ..ConfChange::default() };
        change.set_change_type(kind);
        self.raw.apply_conf_change(&change).expect("at most one voter changes, and one is left");
    }

    /// As leader: whether a node has nearly everything that this one has, so that it can vote at once.
    pub fn is_in_step(&self, node: NodeId) -> bool {
        let has = match self.raw.raft.prs().get(node.0) {
            Some(progress) => (progress.state == ProgressState::Replicate).then_some(progress.matched),
            None => self.observers.committed(node),
        };
        has.is_some_and(|has| has + RETURN_LAG_MAX >= self.raw.raft.raft_log.last_index())
    }

    /// This node will end, and does not lead any more. Returns whether it still does, and somebody else could.
    pub fn resign(&mut self) -> bool {
        self.transfer.is_shutting_down = true;
        self.raw.raft.state == StateRole::Leader && self.voters.len() > 1
    }

    /// Whether this node would take leadership if it were offered, and keep it.
    pub fn can_lead(&self) -> bool {
        let node = &self.config.node;
        self.voters.contains(node)
            && !self.slow.contains(node)
            && self.log_repair.is_none()
            && self.why_unfit().is_none()
    }

    /// As leader: lets a voter lead that more nodes hear.
    pub fn transfer_to(&mut self, transferee: NodeId) {
        if self.is_serving() && self.is_participating() && self.transfer.should_transfer_to(&self.raw.raft, transferee)
        {
            self.raw.transfer_leader(transferee.0);
        }
    }

    /// These nodes are slow, and no others.
    pub fn set_slow(&mut self, slow: BTreeSet<NodeId>) {
        self.slow = slow;
    }

    /// As leader: whether another voter should lead, because this node's vote is to be taken.
    pub fn set_retiring(&mut self, retires: bool) {
        self.transfer.is_retiring = retires;
    }
}

/// Members without a vote. See `observers` and `upstream`.
impl RaftManager {
    /// The leader of a term says so, and whom to follow.
    pub fn on_beat(
        &mut self,
        now: Now,
        (from, connection): (NodeId, u64),
        (term, committed, parent): (Term, LogIndex, NodeId),
        effects: &mut Vec<Effect>,
    ) {
        let kind = convert::number_of(MessageType::MsgHeartbeat);
        let heartbeat = RaftMessage { kind, from, to: self.config.node, term, ..RaftMessage::default() };
        self.on_message(now, from, connection, heartbeat);
        if self.raw.raft.term == term.0 && self.leader() == Some(from) && parent != self.config.node {
            let own = LogIndex(self.raw.raft.raft_log.committed);
            effects.extend(
                self.upstream
                    .on_beat(parent, committed, own)
                    .map(|from_scratch| fan_out::follow_request(parent, own, from_scratch)),
            );
        }
    }

    /// The node from which this one gets the log, if it does not vote.
    pub fn parent(&self) -> Option<NodeId> {
        self.upstream.parent()
    }

    /// The parent, if entries that the leader named have not come from it.
    pub fn late_parent(&self) -> Option<NodeId> {
        self.parent().filter(|_| self.upstream.is_stuck)
    }

    /// A node asks for the log.
    pub fn on_follow(&mut self, from: NodeId, after: LogIndex, from_scratch: bool) {
        if after.0 <= POSITION_MAX {
            self.children.on_follow(from, after, from_scratch);
        }
    }

    /// A parent passes committed entries on.
    pub fn on_passed(&mut self, from: NodeId, entries: Vec<RaftEntry>, effects: &mut Vec<Effect>) {
        let bytes = entries.iter().map(|entry| fan_out::bytes_of(&entry.data)).sum();
        let Some(entries) = fan_out::new_entries(&self.raw.raft, entries).filter(|_| self.is_participating()) else {
            return;
        };
        let changes_voters = entries.iter().any(|entry| voters_in(&entry.data).is_some());
        if let Err(invalid) = fan_out::append(&mut self.raw.raft, entries) {
            self.dropped.invalid += 1;
            return tracing::warn!(node = %self.config.node, %from, %invalid, "entries refused");
        }
        if changes_voters || self.voters_pending {
            self.read_voters();
        }
        self.sync_role();
        let own = LogIndex(self.raw.raft.raft_log.committed);
        effects.extend(
            self.upstream.on_passed(from, bytes).map(|from_scratch| fan_out::follow_request(from, own, from_scratch)),
        );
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
        self.messages_stepped
    }

    /// Numbers of messages from peers that raft never received.
    pub fn dropped(&self) -> DroppedMessages {
        self.dropped
    }

    /// Whether entries that are not applied yet matter for who may have sent this message. They do for votes, and for
    /// acknowledgements to a leader that does not serve yet. A leader that serves has applied all earlier entries, and
    /// knows what it proposed since.
    pub fn needs_unapplied_entries(&self, message: &RaftMessage) -> bool {
        let of_leader = [MessageType::MsgAppend, MessageType::MsgHeartbeat];
        !self.is_serving() && convert::kind_of(message.kind).is_some_and(|kind| !of_leader.contains(&kind))
    }

    /// The records after the last applied one, including those that raft has only in memory.
    pub fn unapplied_entries(&self) -> Vec<(LogIndex, Vec<u8>)> {
        let log = &self.raw.raft.raft_log;
        let (low, high) = (log.applied + 1, log.last_index() + 1);
        self.unapplied_range(low, high).into_iter().map(|entry| (LogIndex(entry.index), entry.data.to_vec())).collect()
    }

    /// Entries that are not applied yet, from `low` up to but without `high`.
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
