//! The consensus group's message handling: nothing that a peer sends may stop the process.
//!
//! An input is a script for one voter of three (and an observer): ticks, messages from the other members as they may
//! come off the wire, turns, completions of its disk in any order, proposals, crashes. The rules of
//! `consensus::validate` are tested through `RaftManager::on_message`, like real messages.
//!
//! Properties: no panic and no fatal error; no term, vote or acknowledgement is sent before it is durable (Raft paper,
//! figure 2); at most one vote a term; committed entries come once, in order, without gap.

use std::collections::VecDeque;

use logic::group::consensus::{Audience, ManagerConfig, ObserverHeartbeat, RaftManager, RequestSink, RoutedRequest};
use logic::group::log::vote::{LogLoss, Vote};
use logic::group::log::{LogFlush, RecoverError};
use logic::io::events::{Effect, LogWrite, Now, SegmentId, Ticket};
use proto::ids::{LogIndex, NodeId, Term};
use proto::peer::{PeerMessage, RaftEntry, RaftMessage};
use proto::refusal::Refusal;

use crate::log::disk::{Disk, STORE};
use crate::log::history::{self, Content};
use crate::script::Script;

const NODE: NodeId = NodeId(1);
const SEGMENT_BYTES: u32 = 16 << 10;
const STEPS_MAX: usize = 300;
// `MessageType` by its number.
const APPEND: u8 = 3;
const APPEND_RESPONSE: u8 = 4;
const REQUEST_VOTE: u8 = 5;
const REQUEST_VOTE_RESPONSE: u8 = 6;
const HEARTBEAT: u8 = 8;
const HEARTBEAT_RESPONSE: u8 = 9;
const REQUEST_PRE_VOTE: u8 = 17;
const REQUEST_PRE_VOTE_RESPONSE: u8 = 18;
const USUAL: [u8; 10] = [
    APPEND,
    APPEND,
    APPEND_RESPONSE,
    REQUEST_VOTE,
    REQUEST_VOTE_RESPONSE,
    HEARTBEAT,
    HEARTBEAT_RESPONSE,
    REQUEST_PRE_VOTE,
    REQUEST_PRE_VOTE_RESPONSE,
    REQUEST_PRE_VOTE_RESPONSE,
];

/// Runs one input.
pub fn check(data: &[u8]) {
    let mut script = Script::new(data);
    let mut node = Node::new(script.byte());
    for _ in 0..STEPS_MAX {
        if script.is_done() {
            break;
        }
        match script.below(16) {
            0 => (0..=script.byte() % 32).for_each(|_| node.manager.on_tick(node.now)),
            1..=5 => node.hear(&mut script),
            6..=8 => node.turn(),
            9 | 10 => node.complete(&mut script),
            11 => node.settle(),
            12 => node.propose(&mut script),
            13 => node.apply(&mut script),
            14 => node.hear_majority(&mut script),
            _ => node.crash(&mut script),
        }
        node.check();
    }
    node.settle();
}

/// Ignores requests of clients, which are not tested here.
struct Nobody;

impl RequestSink for Nobody {
    fn forward(&mut self, _to: NodeId, _request: RoutedRequest) {}
    fn refuse(&mut self, _request: RoutedRequest, _refusal: Refusal, _text: &str) {}
    fn admit(&mut self, _request: RoutedRequest) {}
}

/// A disk operation under way.
enum Op {
    Flush(Ticket, Vec<LogWrite>),
    Vote(Ticket, Box<[u8; 512]>),
    Prepare(SegmentId, Box<[u8; 512]>),
    Read(Ticket, SegmentId, u32, u32),
}

struct Node {
    manager: RaftManager,
    seed: u64,
    now: Now,
    disk: Disk,
    votes: [Box<[u8; 512]>; 2],
    ops: VecDeque<Op>,
    /// Entries that are durable.
    durable: Content,
    /// Entries that are durable or being flushed: the content of this node's log, as far as it is visible from outside.
    written: Content,
    /// The durable vote, in both copies.
    vote: Vote,
    /// The last vote that was to be written.
    vote_asked: Vote,
    /// Last committed entry that was handed out.
    handed: u64,
    applied: u64,
    committed: u64,
    link: u64,
    /// The newest term in which a message may have replaced entries: the leader of that term contradicts itself.
    replaced: Term,
}

fn started(
    disk: &Disk,
    votes: &[Box<[u8; 512]>; 2],
    seed: u64,
) -> Result<(RaftManager, Content, Vote, u64), RecoverError> {
    let vote = Vote::choose([&votes[0], &votes[1]]).expect("the copies were written one after the other");
    let vote = vote.unwrap_or(Vote { cluster: STORE.cluster, node: NODE, ..Vote::default() });
    let (log, content) = disk.recover(vote.term.0)?;
    let applied = log.commit();
    let mut config = ManagerConfig::new(NODE, seed);
    config.voters = vec![NODE, NodeId(2), NodeId(3)];
    config.observers = vec![NodeId(4)];
    config.election_ticks_min = 10;
    config.election_ticks_max = 20;
    config.heartbeat_ticks = 2;
    Ok((RaftManager::new(config, log, vote, applied), content, vote, applied.0))
}

impl Node {
    /// A node that never took part in anything, or one that has an entry of term 1.
    fn new(seed: u8) -> Node {
        let (disk, votes) = if seed % 8 == 7 {
            (Disk::new(SEGMENT_BYTES), [Box::new([0; 512]), Box::new([0; 512])])
        } else {
            let vote = Vote {
                counter: 1,
                term: Term(1),
                voted: NodeId(2),
                cluster: STORE.cluster,
                node: NODE,
                log_loss: LogLoss::Nothing,
                others_vote: true,
            };
            (Disk::aged(SEGMENT_BYTES), [vote.encode(), vote.encode()])
        };
        let (manager, content, vote, _) = started(&disk, &votes, seed.into()).expect("it was made a moment ago");
        let mut node = Node {
            manager,
            seed: seed.into(),
            now: Now::default(),
            disk,
            votes,
            ops: VecDeque::new(),
            durable: content.clone(),
            written: content,
            vote,
            vote_asked: vote,
            handed: 0,
            applied: 0,
            committed: 0,
            link: 1,
            replaced: Term(0),
        };
        node.settle();
        node
    }

    fn turn(&mut self) {
        self.now.mono += std::time::Duration::from_micros(1000);
        let mut effects = Vec::new();
        self.manager.turn(self.now, &mut Nobody, &mut effects);
        self.manager.announce(&Audience::All, &mut effects);
        self.carry_out(effects);
    }

    fn carry_out(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Send { to, message: PeerMessage::Raft(message), .. } => self.check_sent(to.node, &message),
                Effect::Send { message: PeerMessage::Heartbeat { term, .. }, .. } => assert!(term <= self.vote.term),
                Effect::Send { message: PeerMessage::FollowLog { .. } | PeerMessage::LogEntries { .. }, .. } => {}
                Effect::LogFlush { ticket, writes, .. } => {
                    self.ops.push_back(Op::Flush(ticket, writes.clone()));
                    let mut whole = self.disk.clone();
                    whole.write(&writes);
                    self.written.clone_from(&self.durable);
                    apply(&mut self.written, &whole, writes);
                }
                Effect::VoteWrite { ticket, sector } => {
                    let vote = Vote::choose([&sector, &[0; 512]]).expect("whole").expect("not zero");
                    let before = self.vote_asked;
                    assert!(vote.counter > before.counter && vote.term >= before.term, "{vote:?} after {before:?}");
                    let is_second = vote.term == before.term && before.voted.0 != 0 && vote.voted != before.voted;
                    assert!(!is_second, "{vote:?} after {before:?}");
                    self.vote_asked = vote;
                    self.ops.push_back(Op::Vote(ticket, sector));
                }
                Effect::SegmentPrepare { segment, header } => self.ops.push_back(Op::Prepare(segment, header)),
                Effect::LogRead { ticket, segment, offset, length } => {
                    self.ops.push_back(Op::Read(ticket, segment, offset, length));
                }
                Effect::Fatal { text, .. } => panic!("a message of a peer ends the process: {text}"),
                other => panic!("{other:?}"),
            }
        }
    }

    /// The Raft paper, figure 2: on stable storage before responding.
    fn check_sent(&self, to: NodeId, m: &RaftMessage) {
        assert!(m.from == NODE && m.to == to && to != NODE);
        assert_eq!(PeerMessage::Raft(m.clone()).check(), Ok(()));
        let vote = self.vote;
        match m.kind {
            REQUEST_PRE_VOTE | REQUEST_PRE_VOTE_RESPONSE => {}
            _ => assert!(m.term <= vote.term, "{m:?} was sent, but durable is {vote:?}"),
        }
        match (m.kind, m.reject) {
            (REQUEST_VOTE, _) if vote.term == m.term => assert_eq!(vote.voted, NODE),
            (REQUEST_VOTE_RESPONSE, false) if vote.term == m.term => assert_eq!(vote.voted, to, "{m:?}"),
            // Acknowledgements in an older term do not count any more, nor do those of entries that were replaced.
            (APPEND_RESPONSE, false) if vote.term == m.term && self.replaced < m.term => {
                assert!(m.index.0 <= self.durable.len() as u64, "{m:?} with {} durable entries", self.durable.len());
            }
            _ => {}
        }
    }

    /// Completes one disk operation.
    fn complete(&mut self, script: &mut Script<'_>) {
        if !self.ops.is_empty()
            && let Some(op) = self.ops.remove(script.below(self.ops.len()))
        {
            self.finish(op);
        }
    }

    fn finish(&mut self, op: Op) {
        match op {
            Op::Flush(ticket, writes) => {
                self.disk.write(&writes);
                apply(&mut self.durable, &self.disk, writes);
                self.manager.on_log_flushed(ticket);
            }
            Op::Vote(ticket, sector) => {
                self.vote = Vote::choose([&sector, &[0; 512]]).expect("whole").expect("not zero");
                self.votes = [sector.clone(), sector];
                self.manager.on_vote_written(ticket);
            }
            Op::Prepare(segment, header) => {
                self.disk.prepare(segment, &header);
                self.manager.on_segment_prepared(segment, Ok(()));
            }
            Op::Read(ticket, segment, offset, length) => {
                let bytes = self.disk.segments[&segment.0][offset as usize..][..length as usize].to_vec();
                self.manager.on_log_read(ticket, Ok(bytes));
            }
        }
    }

    /// Turns and completions until nothing is left to do.
    fn settle(&mut self) {
        loop {
            self.turn();
            self.apply_upto(u64::MAX);
            let Some(op) = self.ops.pop_front() else { break };
            self.finish(op);
        }
        self.turn();
        self.check();
    }

    fn propose(&mut self, script: &mut Script<'_>) {
        let batch: Vec<Vec<u8>> = (0..=script.below(3)).map(|_| vec![b'p'; 1 + script.below(200)]).collect();
        let count = batch.len() as u64;
        let last = self.manager.status().last;
        if let Ok(proposed) = self.manager.propose(batch, self.manager.log_space()) {
            assert_eq!((proposed.first.0, self.manager.status().last.0), (last.0 + 1, last.0 + count));
        }
    }

    fn apply(&mut self, script: &mut Script<'_>) {
        let upto = self.applied + u64::from(script.byte());
        self.apply_upto(upto);
    }

    fn apply_upto(&mut self, upto: u64) {
        for committed in self.manager.take_committed() {
            assert_eq!(committed.index.0, self.handed + 1, "committed entries come in order");
            self.handed += 1;
            let (term, data) = &self.durable[self.handed as usize - 1];
            assert_eq!((committed.term.0, committed.data()), (*term, &data[..]), "another entry is durable");
        }
        self.applied = upto.clamp(self.applied, self.handed);
        self.manager.set_applied(LogIndex(self.applied));
    }

    /// The process ends with disk operations under way, and starts again.
    fn crash(&mut self, script: &mut Script<'_>) {
        while let Some(op) = self.ops.pop_front() {
            match op {
                Op::Flush(_, writes) => self.disk.write_some(&writes, || script.flag()),
                Op::Vote(_, sector) => match script.below(3) {
                    0 => {}
                    1 => self.votes[0] = sector,
                    _ => self.votes = [sector.clone(), sector],
                },
                Op::Prepare(segment, header) if script.flag() => self.disk.prepare(segment, &header),
                Op::Prepare(..) | Op::Read(..) => {}
            }
        }
        self.seed += 1;
        // A log that others would have to heal is replaced by a new node.
        let Ok((manager, content, vote, applied)) = started(&self.disk, &self.votes, self.seed) else {
            *self = Node::new(script.byte());
            return;
        };
        assert!(vote.counter >= self.vote.counter && content.len() >= applied as usize);
        (self.manager, self.vote, self.vote_asked) = (manager, vote, vote);
        (self.handed, self.applied, self.committed) = (applied, applied, applied);
        (self.durable, self.written) = (content.clone(), content);
        // A new process has new links.
        self.link += 1;
    }

    /// Answers of the others when they agree: votes, or acknowledgements of all entries.
    fn hear_majority(&mut self, script: &mut Script<'_>) {
        let state = self.manager.status();
        let (kind, term) = match script.below(3) {
            0 => (REQUEST_PRE_VOTE_RESPONSE, Term(state.term.0 + 1)),
            1 => (REQUEST_VOTE_RESPONSE, state.term),
            _ => (APPEND_RESPONSE, state.term),
        };
        for from in [2, 3] {
            let index = if kind == APPEND_RESPONSE { state.last } else { LogIndex(0) };
            self.deliver(RaftMessage { kind, from: NodeId(from), to: NODE, term, index, ..RaftMessage::default() });
        }
    }

    /// Any message, with positions near those that matter.
    fn hear(&mut self, script: &mut Script<'_>) {
        let state = self.manager.status();
        let how = script.byte();
        let kind = if how == 0xff { script.byte() } else { USUAL[usize::from(how) % USUAL.len()] };
        let from = NodeId(2 + u64::from(script.byte() % 8).min(4) % 4);
        let term = Term(near(script, state.term.0));
        let index = LogIndex(near(script, if kind == APPEND { self.written.len() as u64 } else { state.last.0 }));
        let log_term = Term(self.term_at(script, index.0));
        let mut message = RaftMessage { kind, from, to: NODE, term, index, log_term, ..RaftMessage::default() };
        let flags = script.byte();
        message.reject = flags & 1 == 1;
        if flags & 2 == 2 {
            message.commit = LogIndex(near(script, state.committed.0.max(index.0)));
        }
        if flags & 4 == 4 {
            message.commit_term = Term(self.term_at(script, message.commit.0));
            message.reject_hint = LogIndex(near(script, state.last.0));
        }
        if flags & 8 == 8 {
            message.context = script.bytes(40).to_vec();
            message.priority = i64::from(script.byte() % 3) - 1;
            message.request_snapshot = LogIndex(u64::from(script.byte() / 128));
        }
        if flags & 16 == 16 {
            let mut index = index.0;
            for _ in 0..=script.byte() % 4 {
                index = index.saturating_add(if flags & 32 == 32 { u64::from(script.byte() % 3) } else { 1 });
                let term = Term(self.term_at(script, index));
                message.entries.push(RaftEntry { term, index: LogIndex(index), data: script.bytes(60).to_vec() });
            }
        }
        if flags & 64 == 64 { self.deliver_to_observer(message) } else { self.deliver(message) }
    }

    /// A message to a node without a vote, or from one. This node may be neither.
    fn deliver_to_observer(&mut self, message: RaftMessage) {
        let RaftMessage { from, term, index, entries, commit, reject, .. } = message;
        let message = match (entries.is_empty(), reject) {
            (false, _) => PeerMessage::LogEntries { entries },
            (true, false) => PeerMessage::Heartbeat { term, committed: commit, parent: from },
            (true, true) => PeerMessage::FollowLog { after: index, restarts: commit.0 > 0 },
        };
        if message.check().is_err() {
            return; // The codec rejects it.
        }
        let mut effects = Vec::new();
        match message {
            PeerMessage::LogEntries { entries } => {
                let newest = entries.iter().map(|entry| entry.term).max().unwrap_or_default();
                self.replaced = self.replaced.max(newest).max(self.manager.status().term);
                self.manager.on_entries_relayed(from, entries, &mut effects);
            }
            PeerMessage::Heartbeat { term, committed, parent } => {
                self.manager.on_observer_heartbeat(
                    self.now,
                    from,
                    self.link,
                    ObserverHeartbeat { term, committed, parent },
                    &mut effects,
                );
            }
            PeerMessage::FollowLog { after, restarts } => self.manager.on_follow(from, after, restarts),
            _ => unreachable!("made above"),
        }
        self.carry_out(effects);
    }

    /// Mostly the term of the entry at `index`; past the end, one near the term of this node.
    fn term_at(&self, script: &mut Script<'_>, index: u64) -> u64 {
        let how = script.byte();
        match self.written.get((index as usize).wrapping_sub(1)) {
            _ if index == 0 && how < 200 => 0,
            Some((term, _)) if how < 200 => *term,
            _ => near(script, self.manager.status().term.0),
        }
    }

    fn deliver(&mut self, message: RaftMessage) {
        // The codec rejects other messages.
        if PeerMessage::Raft(message.clone()).check().is_err() {
            return;
        }
        let last = self.manager.status().last;
        let replaces = |entry: &RaftEntry| {
            let here = self.written.get((entry.index.0 as usize).wrapping_sub(1));
            entry.index <= last && here.is_none_or(|(term, _)| *term != entry.term.0)
        };
        if message.entries.iter().any(replaces) {
            self.replaced = self.replaced.max(message.term);
        }
        let from = message.from;
        self.manager.on_message(self.now, from, self.link, message);
    }

    fn check(&mut self) {
        let state = self.manager.status();
        assert!(state.committed.0 >= self.committed && state.committed <= state.last, "{state:?}");
        assert!(state.applied.0 == self.applied && self.applied <= self.handed && self.handed <= state.committed.0);
        self.committed = state.committed.0;
    }
}

/// Adds a flush, which `disk` has, to the content.
fn apply(content: &mut Content, disk: &Disk, writes: Vec<LogWrite>) {
    let round = history::round_of(disk, &writes);
    if let Some(round) = round {
        history::apply(content, disk, &LogFlush { round, drop_from: None, writes });
    }
}

/// Mostly a number near `number`, sometimes any.
fn near(script: &mut Script<'_>, number: u64) -> u64 {
    match script.byte() {
        same @ 0..=99 => number.saturating_add(u64::from(same % 4) / 3),
        off @ 100..=239 => number.saturating_add(u64::from(off - 100) / 28).saturating_sub(2),
        240..=251 => script.number(64),
        _ => script.number(u64::MAX),
    }
}

/// Elections won and lost, entries taken, replaced and proposed, crashes between.
pub fn seeds() -> Vec<Vec<u8>> {
    let elect: &[u8] = &[0, 31, 6, 14, 0, 11, 14, 1, 11];
    let lead: &[u8] = &[12, 1, 100, 150, 11, 14, 2, 11, 0, 3, 6, 12, 0, 9, 6, 9, 0, 14, 2, 11, 13, 9];
    let follow: &[u8] = &[
        1, 0, 0, 3, 0, 0, 18, 0, 1, 0, 5, 97, 97, 97, 97, 97, 0, 3, 98, 98, 98, 6,
        11, // an append with two entries
        1, 5, 0, 0, 0, 0, 2, 0, 6, // a heartbeat
        1, 3, 1, 3, 0, 0, 0, 6, 9, 0, 11, // another asks for a vote
    ];
    let replace: &[u8] = &[1, 0, 1, 3, 100, 0, 16, 0, 0, 3, 99, 99, 99, 6, 9, 0, 6, 11];
    let crash: &[u8] = &[15, 1, 0, 1, 1, 0, 1, 6, 11];
    let odd: &[u8] = &[1, 255, 2, 0, 0, 0, 0, 0, 2, 7, 0, 252, 254, 0, 0, 0, 28, 3, 1, 2, 3, 2, 1, 0, 0, 6];
    [
        [&[1], elect, lead].concat(),
        [&[2], follow, replace, crash, follow].concat(),
        [&[3], elect, lead, follow, replace, elect, lead, crash, elect, lead].concat(),
        [&[4], follow, odd, elect, odd, lead, odd].concat(),
    ]
    .into()
}
