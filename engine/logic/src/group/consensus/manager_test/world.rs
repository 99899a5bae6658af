//! The harness. See `super`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use proto::codec::{encode_record, voters_in};
use proto::ids::{ClusterId, LogIndex, NodeId};
use proto::peer::{PeerMessage, RaftMessage};
use proto::record::{Record, RecordBody};
use proto::refusal::Refusal;
use raft::eraftpb::MessageType;
use raft::{GetEntriesContext, StateRole, Storage};

use super::disk::RaftTestDisk;
use crate::group::consensus::manager::{ProposeError, ProposedBatch, RaftManager};
use crate::group::consensus::random::SplitMix64;
use crate::group::consensus::{Audience, ManagerConfig, RequestSink, RoutedRequest, convert};
use crate::group::consensus::{ObserverHeartbeat, RAFT_TICKET_BIT};
use crate::group::log::layout::SegmentHeader;
use crate::io::events::{DiskError, Effect, LogWrite, Now, SegmentId, Ticket};

pub const CLUSTER: ClusterId = ClusterId(7);
pub const SEGMENT_BYTES: u32 = 8192;
pub const SECTOR: usize = 512;

/// A request to a disk.
#[derive(Debug)]
pub enum Op {
    Flush(Ticket, Vec<LogWrite>),
    Vote(Ticket, Box<[u8; 512]>),
    Prepare(SegmentId, Box<[u8; 512]>),
    Read(Ticket, SegmentId, u32, u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OpKind {
    Flush,
    Vote,
    Prepare,
    Read,
}

impl Op {
    pub fn kind(&self) -> OpKind {
        match self {
            Op::Flush(..) => OpKind::Flush,
            Op::Vote(..) => OpKind::Vote,
            Op::Prepare(..) => OpKind::Prepare,
            Op::Read(..) => OpKind::Read,
        }
    }
}

/// The decisions of the role, as text.
#[derive(Default)]
pub struct RecordingSink(pub Vec<String>);

impl RequestSink for RecordingSink {
    fn forward(&mut self, to: NodeId, request: RoutedRequest) {
        self.0.push(format!("forward {} to {to}", request.request));
    }

    fn refuse(&mut self, request: RoutedRequest, refusal: Refusal, _text: &str) {
        self.0.push(format!("refuse {} {refusal:?}", request.request));
    }

    fn admit(&mut self, request: RoutedRequest) {
        self.0.push(format!("admit {}", request.request));
    }
}

pub struct RaftTestNode {
    pub manager: Option<RaftManager>,
    pub disk: RaftTestDisk,
    pub ops: VecDeque<Op>,
    pub sink: RecordingSink,
    /// Highest index handed out since the last start.
    pub handed: u64,
    // Terms of the entries on its disk: the harness's own record, read back after every flush.
    durable: Vec<u64>,
    /// Number of its connections to others: a new one after each restart.
    pub connection: u64,
    starts: u64,
}

impl RaftTestNode {
    pub fn up(&mut self) -> &mut RaftManager {
        self.manager.as_mut().unwrap()
    }
}

#[derive(Clone, Debug)]
pub struct Envelope {
    pub from: u64,
    pub to: u64,
    pub connection: u64,
    pub message: RaftMessage,
}

pub struct RaftTestCluster {
    pub nodes: BTreeMap<u64, RaftTestNode>,
    pub wire: VecDeque<Envelope>,
    /// Messages to and from observers.
    asides: VecDeque<(u64, u64, u64, PeerMessage)>,
    pub now: Now,
    /// Nodes that are cut off from all others.
    pub cut: BTreeSet<u64>,
    /// Operations that `settle` does not finish.
    pub held: BTreeSet<(u64, OpKind)>,
    /// Draws whether a node has its turn after an input. Without it, a node has its turn after each input. A busy node
    /// takes several inputs per turn.
    pub turns: Option<SplitMix64>,
    /// The nodes whose commit notices are sent with each turn.
    pub audience: Audience,
    /// Every message that a node ever sent.
    pub sent: Vec<Envelope>,
    /// Every entry that was ever handed out, by index.
    pub chosen: Vec<(u64, Vec<u8>)>,
    /// At the beginning.
    voters: Vec<NodeId>,
    /// And since then.
    voted: Vec<BTreeSet<NodeId>>,
    seed: u64,
    newest_connections: u64,
    // The leader of each term, and the terms of its log when last seen.
    leaders: BTreeMap<u64, (u64, Vec<u64>)>,
}

impl RaftTestCluster {
    /// Nodes 1 to `voters` vote; the `observers` after them do not.
    pub fn new(voters: u64, observers: u64, seed: u64) -> RaftTestCluster {
        RaftTestCluster::with_segments(voters, observers, seed, SEGMENT_BYTES)
    }

    /// The same with log segments of that size.
    pub fn with_segments(voters: u64, observers: u64, seed: u64, segment_bytes: u32) -> RaftTestCluster {
        let mut world = RaftTestCluster {
            nodes: BTreeMap::new(),
            wire: VecDeque::new(),
            asides: VecDeque::new(),
            now: Now::default(),
            cut: BTreeSet::new(),
            held: BTreeSet::new(),
            turns: None,
            audience: Audience::All,
            sent: Vec::new(),
            chosen: Vec::new(),
            voters: (1..=voters).map(NodeId).collect(),
            voted: vec![(1..=voters).map(NodeId).collect()],
            seed,
            newest_connections: 0,
            leaders: BTreeMap::new(),
        };
        for node in 1..=voters + observers {
            let blank = RaftTestNode {
                manager: None,
                disk: RaftTestDisk::empty(segment_bytes),
                ops: VecDeque::new(),
                sink: RecordingSink::default(),
                handed: 0,
                durable: Vec::new(),
                connection: 0,
                starts: 0,
            };
            world.nodes.insert(node, blank);
        }
        for node in world.ids() {
            world.start(node);
        }
        world
    }

    /// The same, with node 1 as leader.
    pub fn elected(voters: u64, observers: u64) -> RaftTestCluster {
        let mut world = RaftTestCluster::new(voters, observers, 1);
        world.elect(1);
        world
    }

    pub fn node(&mut self, node: u64) -> &mut RaftTestNode {
        self.nodes.get_mut(&node).unwrap()
    }

    pub fn is_up(&self, node: u64) -> bool {
        self.nodes[&node].manager.is_some()
    }

    /// Starts a node from its disk.
    pub fn start(&mut self, node: u64) {
        let mut replayed = Vec::new();
        let (log, vote) = self.node(node).disk.recover(NodeId(node), |index, term, data| {
            assert_eq!(index.0, replayed.len() as u64 + 1);
            replayed.push((term.0, data.to_vec()));
        });
        assert!(self.chosen.starts_with(&replayed), "node {node} replays what was not chosen");
        let voters = replayed.iter().rev().find_map(|(_, data)| voters_in(data)).unwrap_or_else(|| self.voters.clone());
        let seed = SplitMix64::new(self.seed ^ (node << 32) ^ self.nodes[&node].starts).draw();
        let config = ManagerConfig {
            node: NodeId(node),
            observers: self.ids().into_iter().map(NodeId).filter(|other| !voters.contains(other)).collect(),
            voters,
            election_ticks_min: 10,
            election_ticks_max: 20,
            heartbeat_ticks: 2,
            seed,
        };
        let applied = LogIndex(replayed.len() as u64);
        self.newest_connections += 1;
        let connection = self.newest_connections;
        let it = self.node(node);
        it.durable = it.disk.terms();
        assert_eq!(
            log.last_index().unwrap(),
            it.durable.len() as u64,
            "the log must recover exactly what the disk has"
        );
        it.manager = Some(RaftManager::new(config, log, vote, applied));
        it.handed = applied.0;
        it.connection = connection;
        it.starts += 1;
        it.sink = RecordingSink::default();
        self.turn(node);
    }

    /// Kills a node. The first `sectors` sectors of a running flush are on disk, and the first `copies` copies of a
    /// vote.
    pub fn crash(&mut self, node: u64, sectors: usize, copies: usize) {
        let it = self.node(node);
        it.manager = None;
        for op in std::mem::take(&mut it.ops) {
            match op {
                Op::Flush(_, writes) => it.disk.write(&writes, sectors),
                Op::Vote(_, sector) => {
                    for copy in it.disk.votes.iter_mut().take(copies) {
                        *copy = sector.clone();
                    }
                }
                Op::Prepare(..) | Op::Read(..) => {}
            }
        }
        it.durable = it.disk.terms();
    }

    /// Gives a node its turn, and checks the results.
    pub fn turn(&mut self, node: u64) {
        let now = self.now;
        loop {
            let it = self.node(node);
            let mut effects = Vec::new();
            it.manager.as_mut().unwrap().turn(now, &mut it.sink, &mut effects);
            for effect in effects {
                self.carry_out(node, effect);
            }
            let committed = self.node(node).up().take_committed();
            let Some(last) = committed.last().map(|entry| entry.index) else { break };
            for entry in committed {
                self.check_handed_out(node, entry.index.0, entry.term.0, entry.data());
            }
            self.node(node).up().set_applied(last);
        }
        let mut effects = Vec::new();
        let audience = self.audience.clone();
        self.node(node).up().announce(&audience, &mut effects);
        for effect in effects {
            self.carry_out(node, effect);
        }
        self.check_leader(node);
    }

    fn maybe_turn(&mut self, node: u64) {
        if self.turns.as_mut().is_none_or(|random| random.within(0, 3) == 0) {
            self.turn(node);
        }
    }

    fn carry_out(&mut self, node: u64, effect: Effect) {
        match effect {
            Effect::Send { to, message: PeerMessage::Raft(message), body: None, .. } => {
                assert_eq!((message.from.0, message.to, to.core.0), (node, to.node, 0));
                self.check_promise(node, &message);
                let envelope =
                    Envelope { from: node, to: to.node.0, connection: self.nodes[&node].connection, message };
                self.sent.push(envelope.clone());
                self.wire.push_back(envelope);
            }
            Effect::Send { to, message, body: None, .. } => {
                let connection = self.nodes[&node].connection;
                self.asides.push_back((node, to.node.0, connection, message));
            }
            Effect::LogFlush { ticket, writes, .. } => self.ask(node, Op::Flush(ticket, writes)),
            Effect::VoteWrite { ticket, sector } => self.ask(node, Op::Vote(ticket, sector)),
            Effect::SegmentPrepare { segment, header } => self.ask(node, Op::Prepare(segment, header)),
            Effect::LogRead { ticket, segment, offset, length } => {
                self.ask(node, Op::Read(ticket, segment, offset, length));
            }
            other => panic!("unexpected {other:?}"),
        }
    }

    fn ask(&mut self, node: u64, op: Op) {
        let kind = op.kind();
        let ops = &mut self.node(node).ops;
        assert!(kind == OpKind::Read || ops.iter().all(|op| op.kind() != kind), "second {kind:?} under way");
        ops.push_back(op);
    }

    /// Finishes the first operation of that kind.
    pub fn finish(&mut self, node: u64, kind: OpKind) {
        self.complete(node, kind);
        self.maybe_turn(node);
    }

    /// Like `finish`, but without a turn.
    pub fn complete(&mut self, node: u64, kind: OpKind) {
        let it = self.node(node);
        let op = it.ops.iter().position(|op| op.kind() == kind).and_then(|at| it.ops.remove(at)).unwrap();
        let manager = it.manager.as_mut().unwrap();
        match op {
            Op::Flush(ticket, writes) => {
                assert_ne!(ticket.0 & RAFT_TICKET_BIT, 0);
                it.disk.write(&writes, usize::MAX);
                it.durable = it.disk.terms();
                manager.on_log_flushed(ticket);
            }
            Op::Vote(ticket, sector) => {
                assert_ne!(ticket.0 & RAFT_TICKET_BIT, 0);
                it.disk.votes = [sector.clone(), sector];
                manager.on_vote_written(ticket);
            }
            Op::Prepare(segment, header) => {
                let mut bytes = vec![0; SegmentHeader::decode(&header[..]).unwrap().segment_bytes as usize];
                bytes[..SECTOR].copy_from_slice(&header[..]);
                it.disk.segments.insert(segment, bytes);
                manager.on_segment_prepared(segment, Ok(()));
            }
            Op::Read(ticket, segment, offset, length) => {
                let bytes = &it.disk.segments[&segment][offset as usize..(offset + length) as usize];
                manager.on_log_read(ticket, Ok(bytes.to_vec()));
            }
        }
    }

    /// The disk refuses the requested segment.
    pub fn refuse_segment(&mut self, node: u64) {
        let it = self.node(node);
        let at = it.ops.iter().position(|op| op.kind() == OpKind::Prepare).unwrap();
        let Some(Op::Prepare(segment, _)) = it.ops.remove(at) else { unreachable!() };
        it.up().on_segment_prepared(segment, Err(DiskError::NoSpace));
        self.turn(node);
    }

    /// Delivers a message, unless its target is down or either node is cut off.
    pub fn deliver(&mut self, envelope: Envelope) {
        let Envelope { from, to, connection, message } = envelope;
        if !self.is_up(to) || self.cut.contains(&from) || self.cut.contains(&to) {
            return;
        }
        let now = self.now;
        self.node(to).up().on_message(now, NodeId(from), connection, message);
        self.maybe_turn(to);
    }

    fn deliver_aside(&mut self, (from, to, connection, message): (u64, u64, u64, PeerMessage)) {
        if !self.is_up(to) || self.cut.contains(&from) || self.cut.contains(&to) {
            return;
        }
        let now = self.now;
        let sender = NodeId(from);
        let mut effects = Vec::new();
        let manager = self.node(to).up();
        match message {
            PeerMessage::Heartbeat { term, committed, parent } => {
                manager.on_observer_heartbeat(
                    now,
                    sender,
                    connection,
                    ObserverHeartbeat { term, committed, parent },
                    &mut effects,
                );
            }
            PeerMessage::FollowLog { after, restarts } => manager.on_follow(sender, after, restarts),
            PeerMessage::LogEntries { entries } => manager.on_entries_relayed(sender, entries, &mut effects),
            other => panic!("unexpected {other:?}"),
        }
        for effect in effects {
            self.carry_out(to, effect);
        }
        self.maybe_turn(to);
    }

    pub fn tick(&mut self, node: u64) {
        self.now.mono += Duration::from_micros(10_000);
        if self.is_up(node) {
            let now = self.now;
            self.node(node).up().on_tick(now);
            self.maybe_turn(node);
        }
    }

    pub fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// Delivers and finishes everything except what is held, until nothing is left.
    pub fn settle(&mut self) {
        for _ in 0..10_000 {
            let mut idle = true;
            while let Some(envelope) = self.wire.pop_front() {
                idle = false;
                self.deliver(envelope);
            }
            while let Some(aside) = self.asides.pop_front() {
                idle = false;
                self.deliver_aside(aside);
            }
            for node in self.ids() {
                for kind in [OpKind::Vote, OpKind::Flush, OpKind::Prepare, OpKind::Read] {
                    let it = &self.nodes[&node];
                    let waits = it.manager.is_some() && it.ops.iter().any(|op| op.kind() == kind);
                    if waits && !self.held.contains(&(node, kind)) {
                        idle = false;
                        self.finish(node, kind);
                    }
                }
            }
            if idle {
                return;
            }
        }
        panic!("the group never settles");
    }

    /// Time passes for all nodes. Everything is settled in between.
    pub fn pass(&mut self, ticks: usize) {
        for _ in 0..ticks {
            for node in self.ids() {
                self.tick(node);
            }
            self.settle();
        }
    }

    /// Only this node's clock runs, until it leads.
    pub fn elect(&mut self, node: u64) {
        self.settle();
        for _ in 0..100 {
            if self.leads(node) {
                return;
            }
            self.tick(node);
            self.settle();
        }
        panic!("node {node} is not elected");
    }

    pub fn leads(&self, node: u64) -> bool {
        self.nodes[&node].manager.as_ref().is_some_and(|manager| manager.raw.raft.state == StateRole::Leader)
    }

    /// The node that leads the newest term and serves.
    pub fn leader(&self) -> Option<u64> {
        let raft_status = |node: &u64| self.nodes[node].manager.as_ref().map(RaftManager::status);
        self.ids()
            .into_iter()
            .filter(|n| raft_status(n).is_some_and(|s| s.is_serving))
            .max_by_key(|n| raft_status(n).unwrap().term)
    }

    pub fn propose(&mut self, node: u64, records: &[&str]) -> Result<ProposedBatch, ProposeError> {
        let batch = records.iter().map(|record| record.as_bytes().to_vec()).collect();
        let manager = self.node(node).up();
        let space = manager.log_space();
        let proposed = manager.propose(batch, space);
        self.maybe_turn(node);
        proposed
    }

    /// From now on these nodes vote. `false` if the leader cannot propose it now.
    pub fn vote(&mut self, leader: u64, nodes: &[u64]) -> bool {
        let body = RecordBody::Voters { nodes: nodes.iter().copied().map(NodeId).collect() };
        self.voted.push(nodes.iter().copied().map(NodeId).collect());
        let manager = self.node(leader).up();
        let space = manager.log_space();
        let proposed = manager.propose(vec![encode_record(&Record { time_ms: 1, behind_s: 0, body, by: None })], space);
        self.maybe_turn(leader);
        proposed.is_ok()
    }

    /// The records that a node was handed or replayed, without empty entries and those that say who votes.
    pub fn records(&self, node: u64) -> Vec<String> {
        let handed = self.nodes[&node].handed as usize;
        let records = self.chosen[..handed].iter().filter(|(_, data)| !data.is_empty() && voters_in(data).is_none());
        records.map(|(_, data)| String::from_utf8(data.clone()).unwrap()).collect()
    }

    /// Terms of the entries in a node's log on disk.
    pub fn durable(&self, node: u64) -> &[u64] {
        &self.nodes[&node].durable
    }

    /// Terms of the entries in a node's log, as raft sees it.
    pub fn terms(&self, node: u64) -> Vec<u64> {
        let log = &self.nodes[&node].manager.as_ref().unwrap().raw.raft.raft_log;
        (1..=log.last_index()).map(|index| log.term(index).unwrap()).collect()
    }

    pub fn message(&self, kind: MessageType) -> Vec<&Envelope> {
        self.sent.iter().filter(|envelope| envelope.message.kind == convert::number_of(kind)).collect()
    }

    /// Raft paper, figure 2: whatever a message promises is on stable storage before the message is sent.
    fn check_promise(&self, node: u64, message: &RaftMessage) {
        let it = &self.nodes[&node];
        let vote = it.disk.vote_surely(NodeId(node));
        let kind = convert::kind_of(message.kind).unwrap();
        let granted = !message.reject;
        let term = match kind {
            MessageType::MsgRequestPreVote => message.term.0 - 1,
            MessageType::MsgRequestPreVoteResponse if granted => 0,
            _ => message.term.0,
        };
        assert!(vote.term.0 >= term, "node {node} shows term {term}, {} is durable", vote.term);
        let voted = match kind {
            MessageType::MsgRequestVote => NodeId(node),
            MessageType::MsgRequestVoteResponse if granted => message.to,
            _ => vote.voted,
        };
        assert!(
            vote.term > message.term || vote.voted == voted,
            "node {node} shows a vote that is not durable: {message:?}"
        );
        if kind == MessageType::MsgAppendResponse && granted {
            let upto = message.index.0 as usize;
            assert!(it.durable.len() >= upto, "node {node} acknowledges {upto} of {}", it.durable.len());
            if message.term.0 == it.manager.as_ref().unwrap().raw.raft.term {
                assert_eq!(it.durable[..upto], self.terms(node)[..upto], "node {node} acknowledges others");
            }
        }
    }

    /// Raft paper, figure 3, State Machine Safety; section 5.3: a majority has each committed entry, here durably.
    fn check_handed_out(&mut self, node: u64, index: u64, term: u64, data: &[u8]) {
        let it = self.node(node);
        assert_eq!(index, it.handed + 1, "handed out in order, each once");
        it.handed = index;
        let at = index as usize - 1;
        assert_eq!(it.durable.get(at), Some(&term), "node {node} hands out {index} before it has it durably");
        match self.chosen.get(at) {
            Some(chosen) => assert_eq!((chosen.0, &chosen.1[..]), (term, data), "two entries chosen for {index}"),
            None => {
                assert_eq!(at, self.chosen.len());
                self.chosen.push((term, data.to_vec()));
            }
        }
        // While the voters change, those of the leader's log count, and others may not have its last record yet.
        let has_it = |voter: &&NodeId| self.nodes[&voter.0].durable.get(at) == Some(&term);
        let is_chosen = |voters: &BTreeSet<NodeId>| voters.iter().filter(has_it).count() * 2 > voters.len();
        assert!(
            self.voted.iter().rev().take(3).any(is_chosen),
            "{index} handed out while too few voters have it durably"
        );
    }

    /// Raft paper, figure 3: Election Safety, Leader Completeness, Leader Append-Only.
    fn check_leader(&mut self, node: u64) {
        if !self.leads(node) {
            return;
        }
        let term = self.nodes[&node].manager.as_ref().unwrap().raw.raft.term;
        let log = self.terms(node);
        let chosen = &self.chosen;
        let (leader, before) = self.leaders.entry(term).or_insert_with(|| {
            let complete = log.len() >= chosen.len() && log.iter().zip(chosen).all(|(term, chosen)| *term == chosen.0);
            assert!(complete, "leader {node} of term {term} lacks what was chosen");
            (node, Vec::new())
        });
        assert_eq!(*leader, node, "second leader of term {term}");
        assert!(log.starts_with(before), "leader {node} of term {term} overwrote its log");
        *before = log;
    }

    /// Raft paper, figure 3, Log Matching: if two logs have an entry with the same index and term, they are equal up to
    /// it.
    pub fn check_logs_match(&self) {
        for (a, one) in &self.nodes {
            for (b, other) in self.nodes.range(a + 1..) {
                let common = one.durable.iter().zip(&other.durable);
                let upto = common.enumerate().filter(|(_, (x, y))| x == y).fold(0, |_, (at, _)| at + 1);
                assert_eq!(one.durable[..upto], other.durable[..upto], "logs of {a} and {b}");
            }
        }
    }

    /// The data of entry `index` of a node's log.
    pub fn data(&self, node: u64, index: u64) -> Vec<u8> {
        let log = self.nodes[&node].manager.as_ref().unwrap().raw.store();
        log.entries(index, index + 1, None, GetEntriesContext::empty(false)).unwrap()[0].data.to_vec()
    }
}
