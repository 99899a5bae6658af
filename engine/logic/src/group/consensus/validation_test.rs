#![allow(clippy::unwrap_used)]

use std::panic::{AssertUnwindSafe, catch_unwind};

use proto::peer::RaftEntry;
use raft::eraftpb::{ConfState, Entry, HardState, Message};
use raft::storage::MemStorage;
use raft::{Config, RawNode};

use super::*;

const ME: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);
const LEARNER: NodeId = NodeId(4);

/// The state in which a message is checked and stepped: log 1, 2, 3 with terms 1, 1, 2; committed 2; term 3.
#[derive(Clone, Copy, Debug, PartialEq)]
enum RaftSituation {
    /// A new node: term 0, empty log.
    Fresh,
    /// Follower in term 3 that knows no leader.
    Follower,
    /// Requested votes for term 4; the requests were sent.
    Candidate,
    /// Requested votes for term 4 while an entry is not yet durable.
    CandidateUnsettled,
    /// Leader of term 4, with its own first entry at index 4.
    Leader,
}

struct RaftFixture {
    raw: RawNode<MemStorage>,
    scene: RaftSituation,
}

fn entry(index: u64, term: u64) -> RaftEntry {
    RaftEntry { index: LogIndex(index), term: Term(term), data: b"x".to_vec() }
}

fn stage(scene: RaftSituation) -> RaftFixture {
    let store =
        MemStorage::new_with_conf_state(ConfState { voters: vec![1, 2, 3], learners: vec![4], ..ConfState::default() });
    if scene != RaftSituation::Fresh {
        let entries: Vec<Entry> = [(1, 1), (2, 1), (3, 2)].map(|(i, t)| convert::entry_from_wire(entry(i, t))).into();
        store.wl().append(&entries).unwrap();
        store.wl().set_hardstate(HardState { term: 3, commit: 2, ..HardState::default() });
    }
    let config = Config { id: 1, election_tick: 10, heartbeat_tick: 2, ..Config::default() };
    let raw = RawNode::new(&config, store, &slog::Logger::root(slog::Discard, slog::o!())).unwrap();
    let mut stage = RaftFixture { raw, scene };
    match scene {
        RaftSituation::Fresh | RaftSituation::Follower => {}
        RaftSituation::Candidate => stage.raw.campaign().unwrap(),
        RaftSituation::CandidateUnsettled => {
            let append = RaftMessage { index: LogIndex(3), log_term: Term(2), entries: vec![entry(4, 3)], ..append() };
            stage.raw.step(convert::from_wire(append).unwrap()).unwrap();
            stage.raw.campaign().unwrap();
        }
        RaftSituation::Leader => {
            stage.raw.campaign().unwrap();
            stage.raw.raft.become_leader();
        }
    }
    stage
}

impl RaftFixture {
    fn check(&self, message: &RaftMessage, came: NodeId) -> Result<(), InvalidMessage> {
        let raft = &self.raw.raft;
        let facts = LocalView {
            node: ME,
            role: raft.state,
            term: Term(raft.term),
            leader: (raft.leader_id != 0).then_some(NodeId(raft.leader_id)),
            last: LogIndex(raft.raft_log.last_index()),
            entry_bytes_max: 1000,
            is_all_durable: self.scene != RaftSituation::CandidateUnsettled,
        };
        check(message, came, &facts)
    }

    /// Steps the message without any check, then lets time pass and raft send. Returns whether raft panics.
    fn panics(mut self, message: RaftMessage) -> bool {
        let message = convert::from_wire(message).unwrap();
        catch_unwind(AssertUnwindSafe(move || {
            let _ = self.raw.step(message);
            for _ in 0..2 {
                while self.raw.has_ready() {
                    let mut ready = self.raw.ready();
                    let messages = [ready.take_messages(), ready.take_persisted_messages()].concat();
                    self.raw.mut_store().wl().append(ready.entries()).unwrap();
                    let _ = self.raw.advance_append(ready);
                    messages.into_iter().for_each(receive_as_second_node);
                }
                for _ in 0..25 {
                    self.raw.tick();
                }
            }
        }))
        .is_err()
    }
}

/// What this node sends must not make a peer panic either. The peer is a follower that has entries 1, 2 and 3.
fn receive_as_second_node(message: Message) {
    if message.to != PEER.0 {
        return;
    }
    let mut stage = stage(RaftSituation::Follower);
    stage.raw.raft.r.id = PEER.0;
    let _ = stage.raw.raft.step(message);
}

fn message(kind: MessageType) -> RaftMessage {
    RaftMessage { kind: convert::number_of(kind), from: PEER, to: ME, term: Term(3), ..RaftMessage::default() }
}

fn append() -> RaftMessage {
    RaftMessage { index: LogIndex(3), log_term: Term(2), ..message(MessageType::MsgAppend) }
}

fn vote(kind: MessageType) -> RaftMessage {
    RaftMessage { index: LogIndex(3), log_term: Term(2), term: Term(4), ..message(kind) }
}

/// Checks that the good message is accepted and raft survives it. Once changed by `spoil`, it must be refused for
/// `reason`; `deadly` tells whether raft panics on it.
#[track_caller]
fn refuse(scene: RaftSituation, good: RaftMessage, spoil: impl FnOnce(&mut RaftMessage), reason: &str, deadly: bool) {
    assert_eq!(stage(scene).check(&good, PEER), Ok(()), "before it is spoiled");
    assert!(!stage(scene).panics(good.clone()), "raft panics on the good message");
    let mut bad = good;
    spoil(&mut bad);
    let refused = stage(scene).check(&bad, PEER).unwrap_err();
    assert!(format!("{refused:?}").starts_with(reason), "{refused:?}, expected {reason}");
    assert_eq!(stage(scene).panics(bad), deadly, "whether raft panics on {reason}");
}

#[test]
fn append_with_consecutive_entries_is_accepted() {
    let good = RaftMessage { entries: vec![entry(4, 2), entry(5, 3)], commit: LogIndex(5), ..append() };
    assert_eq!(stage(RaftSituation::Follower).check(&good, PEER), Ok(()));
    assert!(!stage(RaftSituation::Follower).panics(good));
}

/// Raft paper, section 5.3: the consistency check of AppendEntries.
#[test]
fn append_is_refused_unless_its_entries_are_consecutive_from_the_one_before() {
    let good = || RaftMessage { entries: vec![entry(4, 3), entry(5, 3)], commit: LogIndex(5), ..append() };
    refuse(RaftSituation::Follower, good(), |m| m.entries[0].index = LogIndex(5), "Gap", true);
    refuse(RaftSituation::Follower, good(), |m| m.entries = vec![entry(5, 3)], "Gap", true);
    refuse(RaftSituation::Follower, good(), |m| m.entries = vec![entry(2, 3)], "Gap", true);
    refuse(RaftSituation::Follower, good(), |m| m.entries[1].index = LogIndex(9), "Gap", true);
}

/// Raft paper, section 5.3: terms in a log only rise, and no entry is newer than its leader.
#[test]
fn append_is_refused_if_its_terms_fall_or_pass_the_leaders() {
    let good = || RaftMessage { entries: vec![entry(4, 2), entry(5, 3)], ..append() };
    refuse(RaftSituation::Follower, good(), |m| m.entries[1].term = Term(1), "EntryTerm", false);
    refuse(RaftSituation::Follower, good(), |m| m.entries[1].term = Term(4), "EntryTerm", false);
    refuse(RaftSituation::Follower, good(), |m| m.entries[0].term = Term(0), "TermOfIndex", true);
    refuse(RaftSituation::Follower, append(), |m| m.log_term = Term(4), "EntryTerm", false);
}

#[test]
fn append_that_would_match_past_the_end_of_the_log_is_refused() {
    let spoil = |m: &mut RaftMessage| (m.index, m.log_term, m.commit) = (LogIndex(7), Term(0), LogIndex(7));
    refuse(RaftSituation::Follower, append(), spoil, "TermOfIndex", true);
    refuse(RaftSituation::Follower, append(), |m| m.index = LogIndex(0), "TermOfIndex", false);
}

#[test]
fn heartbeat_that_commits_more_than_this_node_has_is_refused() {
    let good = RaftMessage { commit: LogIndex(3), ..message(MessageType::MsgHeartbeat) };
    refuse(RaftSituation::Follower, good.clone(), |m| m.commit = LogIndex(4), "BeyondLog", true);
    // A heartbeat of an older term is only answered with the newer term.
    let old = RaftMessage { commit: LogIndex(9), term: Term(2), ..good };
    assert_eq!(stage(RaftSituation::Follower).check(&old, PEER), Ok(()));
    assert!(!stage(RaftSituation::Follower).panics(old));
}

#[test]
fn acknowledgement_of_entries_that_the_leader_lacks_is_refused() {
    let good = RaftMessage { index: LogIndex(3), term: Term(4), ..message(MessageType::MsgAppendResponse) };
    refuse(RaftSituation::Leader, good, |m| m.index = LogIndex(9), "BeyondLog", true);
}

#[test]
fn request_for_a_snapshot_is_refused() {
    let good =
        RaftMessage { term: Term(4), reject: true, index: LogIndex(3), ..message(MessageType::MsgAppendResponse) };
    refuse(RaftSituation::Leader, good, |m| m.request_snapshot = LogIndex(9), "Snapshot", false);
}

#[test]
fn positions_near_the_end_of_the_number_range_are_refused() {
    let huge = u64::MAX;
    refuse(RaftSituation::Follower, vote(MessageType::MsgRequestVote), |m| m.term = Term(huge), "Position", true);
    let far = Term(1 << 60);
    refuse(RaftSituation::Follower, vote(MessageType::MsgRequestVote), |m| m.term = far, "TermJump", false);
    let rejection =
        RaftMessage { term: Term(4), reject: true, index: LogIndex(3), ..message(MessageType::MsgAppendResponse) };
    refuse(RaftSituation::Leader, rejection, |m| m.reject_hint = LogIndex(huge), "Position", true);
    refuse(RaftSituation::Follower, append(), |m| m.index = LogIndex(huge), "Position", false);
    refuse(RaftSituation::Follower, append(), |m| m.commit = LogIndex(huge), "Position", false);
    let refusal = RaftMessage { reject: true, term: Term(4), ..message(MessageType::MsgRequestVoteResponse) };
    refuse(RaftSituation::Candidate, refusal, |m| m.commit_term = Term(huge), "Position", false);
}

#[test]
fn message_without_a_term_is_refused_since_raft_treats_it_as_local() {
    // It panics only if the profile gives that crate debug assertions.
    let is_deadly = stage(RaftSituation::Candidate).panics(RaftMessage { term: Term(0), ..append() });
    refuse(
        RaftSituation::Candidate,
        RaftMessage { term: Term(4), ..append() },
        |m| m.term = Term(0),
        "Position",
        is_deadly,
    );
}

/// Raft paper, section 5.4.1: a leader has all entries with which it requested votes; here they must also be durable.
#[test]
fn vote_that_was_not_requested_is_refused() {
    let granted = || RaftMessage { term: Term(4), ..message(MessageType::MsgRequestVoteResponse) };
    assert_eq!(stage(RaftSituation::Candidate).check(&granted(), PEER), Ok(()));
    assert!(!stage(RaftSituation::Candidate).panics(granted()));
    let refused = stage(RaftSituation::CandidateUnsettled).check(&granted(), PEER).unwrap_err();
    assert!(matches!(refused, InvalidMessage::VoteNotAsked { .. }) && refused.is_benign(), "{refused:?}");
    assert!(stage(RaftSituation::CandidateUnsettled).panics(granted()));
}

#[test]
fn fresh_node_refuses_a_vote_request_with_priority() {
    let good = RaftMessage { term: Term(1), ..message(MessageType::MsgRequestPreVote) };
    refuse(RaftSituation::Fresh, good, |m| m.priority = -1, "Priority", true);
}

#[test]
fn vote_request_with_impossible_log_is_refused() {
    let good = || RaftMessage { commit: LogIndex(2), commit_term: Term(1), ..vote(MessageType::MsgRequestVote) };
    refuse(RaftSituation::Follower, good(), |m| m.log_term = Term(0), "TermOfIndex", false);
    refuse(RaftSituation::Follower, good(), |m| m.log_term = Term(5), "EntryTerm", false);
    refuse(RaftSituation::Follower, good(), |m| m.commit_term = Term(0), "TermOfIndex", false);
    refuse(RaftSituation::Follower, good(), |m| m.context = b"CampaignTransferred".to_vec(), "Context", false);
    // A node that a leader asked to take over says so in its vote request, but never in the pre-vote.
    let taking_over = RaftMessage { context: b"CampaignTransfer".to_vec(), ..good() };
    assert_eq!(stage(RaftSituation::Follower).check(&taking_over, PEER), Ok(()));
    assert!(!stage(RaftSituation::Follower).panics(taking_over));
    let before = || vote(MessageType::MsgRequestPreVote);
    refuse(RaftSituation::Follower, before(), |m| m.context = b"CampaignTransfer".to_vec(), "Context", false);
}

/// Raft paper, section 5.2: at most one leader can be elected in a term.
#[test]
fn second_leader_of_a_term_is_refused() {
    let mut stage = stage(RaftSituation::Follower);
    stage.raw.step(convert::from_wire(append()).unwrap()).unwrap();
    assert_eq!(stage.check(&append(), PEER), Ok(()));
    let other = RaftMessage { from: NodeId(3), ..append() };
    assert!(matches!(stage.check(&other, NodeId(3)), Err(InvalidMessage::SecondLeader { leader: PEER, .. })));
    let newer = RaftMessage { term: Term(4), ..other };
    assert_eq!(stage.check(&newer, NodeId(3)), Ok(()));
    let to_leader = RaftMessage { term: Term(4), ..message(MessageType::MsgHeartbeat) };
    assert!(matches!(
        self::stage(RaftSituation::Leader).check(&to_leader, PEER),
        Err(InvalidMessage::SecondLeader { leader: ME, .. })
    ));
}

#[test]
fn only_other_nodes_are_accepted_and_only_under_their_own_name() {
    let check = |change: fn(&mut RaftMessage), came: u64| {
        let mut message = append();
        change(&mut message);
        stage(RaftSituation::Follower).check(&message, NodeId(came))
    };
    assert_eq!(check(|_| {}, 2), Ok(()));
    assert_eq!(check(|_| {}, 3), Err(InvalidMessage::ForeignSender { claimed: PEER, actual: NodeId(3) }));
    assert_eq!(check(|m| m.from = NodeId(9), 9), Ok(()), "a node that joined while this one was away may lead");
    assert_eq!(check(|m| m.from = NodeId(0), 0), Err(InvalidMessage::UnknownSender { from: NodeId(0) }));
    assert_eq!(check(|m| m.from = ME, 1), Err(InvalidMessage::UnknownSender { from: ME }));
    assert_eq!(check(|m| m.to = NodeId(3), 2), Err(InvalidMessage::ForeignTarget { to: NodeId(3) }));
}

/// Who votes may have changed while this node was away, so every kind counts from every node. raft ignores what makes
/// no sense.
#[test]
fn no_message_of_a_node_without_a_vote_makes_raft_panic() {
    for scene in [RaftSituation::Fresh, RaftSituation::Follower, RaftSituation::Candidate, RaftSituation::Leader] {
        for from in [LEARNER, NodeId(9)] {
            for number in 0..19 {
                let message = RaftMessage { from, kind: number, ..message(MessageType::MsgAppend) };
                let stage = stage(scene);
                if stage.check(&message, from).is_ok() {
                    assert!(!stage.panics(message), "{scene:?} {:?} from {from}", convert::kind_of(number));
                }
            }
        }
    }
}

#[test]
fn kinds_that_are_never_sent_are_refused() {
    let kinds = [0, 1, 2, 7, 10, 11, 12, 13, 15, 16, 19, 255];
    for kind in kinds {
        let message = RaftMessage { kind, ..message(MessageType::MsgAppend) };
        assert_eq!(stage(RaftSituation::Leader).check(&message, PEER), Err(InvalidMessage::Kind { kind }));
    }
    // An empty proposal, or a read without a key, would make the leader panic.
    for kind in [MessageType::MsgPropose, MessageType::MsgReadIndex] {
        let mut leader = stage(RaftSituation::Leader);
        let commit = leader.raw.raft.raft_log.last_index();
        leader.raw.raft.raft_log.committed = commit;
        assert!(leader.panics(RaftMessage { term: Term(0), ..message(kind) }), "{kind:?}");
    }
}

/// A node that is asked to take over campaigns at once, whatever its role and term.
#[test]
fn request_to_take_over_is_accepted_from_a_leader() {
    for scene in [
        RaftSituation::Fresh,
        RaftSituation::Follower,
        RaftSituation::Candidate,
        RaftSituation::CandidateUnsettled,
        RaftSituation::Leader,
    ] {
        for term in [1, 2, 3, 4, 9] {
            let message = RaftMessage { term: Term(term), ..message(MessageType::MsgTimeoutNow) };
            let checked = stage(scene).check(&message, PEER);
            assert!(
                matches!(checked, Ok(()) | Err(InvalidMessage::SecondLeader { .. })),
                "{scene:?} {term} {checked:?}"
            );
            assert!(!stage(scene).panics(message), "{scene:?} {term}");
        }
    }
    let good = || message(MessageType::MsgTimeoutNow);
    // One byte is the reason of the hand-over.
    let with_reason = RaftMessage { context: vec![1], ..good() };
    assert_eq!(stage(RaftSituation::Follower).check(&with_reason, PEER), Ok(()));
    assert!(!stage(RaftSituation::Follower).panics(with_reason));
    refuse(RaftSituation::Follower, good(), |m| m.context = vec![1, 1], "Context", false);
}

#[test]
fn oversized_or_misplaced_fields_are_refused() {
    let check = |message: RaftMessage| stage(RaftSituation::Follower).check(&message, PEER).unwrap_err();
    let many = (0..=RAFT_ENTRIES_MAX as u64).map(|i| entry(4 + i, 3)).collect();
    assert!(matches!(check(RaftMessage { entries: many, ..append() }), InvalidMessage::TooLarge { .. }));
    let big = RaftEntry { data: vec![0; RAFT_MESSAGE_BYTES_MAX + 1], ..entry(4, 3) };
    assert!(matches!(check(RaftMessage { entries: vec![big], ..append() }), InvalidMessage::TooLarge { .. }));
    let long = RaftEntry { data: vec![0; 1001], ..entry(4, 3) };
    assert!(matches!(check(RaftMessage { entries: vec![long], ..append() }), InvalidMessage::EntryTooLarge { .. }));
    let beat = RaftMessage { entries: vec![entry(4, 3)], ..message(MessageType::MsgHeartbeat) };
    assert!(matches!(check(beat), InvalidMessage::UnexpectedEntries { count: 1, .. }));
    let beat = RaftMessage { context: vec![0; CONTEXT_BYTES_MAX + 1], ..message(MessageType::MsgHeartbeat) };
    assert!(matches!(check(beat), InvalidMessage::Context { .. }));
}
