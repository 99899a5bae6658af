//! The safeguards around raft: bounds, connections, disks that are torn, full, slow or corrupt, and requests for the
//! leader.

use std::time::Duration;

use proto::ids::{CoreAddress, CoreId, NodeId, RequestId, Term};
use proto::peer::{LeaderRequest, RaftMessage};
use raft::eraftpb::MessageType;

use super::world::{Envelope, Op, OpKind, RaftTestCluster, RecordingSink};
use crate::group::consensus::manager::{CommittedEntry, DroppedMessages, ProposeError};
use crate::group::consensus::settings::{
    APPEND_BYTES_MAX, APPENDS_INFLIGHT_MAX, COMMITTED_BYTES_MAX, UNCOMMITTED_BYTES_MAX, WAITING_MAX,
};
use crate::group::consensus::{Audience, RaftRole, RoutedRequest, convert};
use crate::group::log::tail::CACHE_BYTES_MAX;
use crate::io::events::{Effect, Now, Ticket};

fn request(id: u64) -> RoutedRequest {
    RoutedRequest {
        origin: CoreAddress { node: NodeId(3), core: CoreId(1) },
        request: RequestId(id),
        hops: 2,
        is_repeat: false,
        body: LeaderRequest::Probe { payload: Vec::new() },
        by: None,
    }
}

/// All proposals of one turn are one message to each follower, and one flush.
#[test]
fn batch_is_one_message_and_one_flush() {
    let mut world = RaftTestCluster::elected(3, 0);
    world.sent.clear();
    world.held.insert((1, OpKind::Flush));
    let records: Vec<String> = (0..100).map(|i| format!("record {i}")).collect();
    world.propose(1, &records.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    assert_eq!(world.message(MessageType::MsgAppend).len(), 2);
    assert_eq!(world.node(1).ops.iter().filter(|op| op.kind() == OpKind::Flush).count(), 1);
    world.held.clear();
    world.settle();
    assert_eq!(world.records(3), records);
}

/// A leader sends a commit notice at once to nodes that wait for it; the others learn it with the next append or tick.
#[test]
fn commit_notice_waits_for_its_audience_the_next_append_or_a_tick() {
    let mut world = RaftTestCluster::elected(3, 0);
    world.audience = Audience::Some([NodeId(2)].into());
    world.propose(1, &["a"]).unwrap();
    world.settle();
    assert_eq!(
        (world.records(1), world.records(2), world.records(3)),
        (strings(&["a"]), strings(&["a"]), strings(&[]))
    );
    world.audience = Audience::Nobody;
    world.sent.clear();
    world.propose(1, &["b"]).unwrap();
    world.settle();
    assert_eq!((world.records(1), world.records(3)), (strings(&["a", "b"]), strings(&["a"])));
    let appends = world.message(MessageType::MsgAppend);
    assert!(appends.len() == 2 && appends.iter().all(|append| append.message.entries.len() == 1), "{appends:?}");
    world.tick(1);
    world.settle();
    assert_eq!((world.records(2), world.records(3)), (strings(&["a", "b"]), strings(&["a", "b"])));
}

fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

/// Votes that arrive before they were requested, from a faulty peer, must not elect a leader whose log is not yet
/// durable.
#[test]
fn vote_that_comes_in_the_turn_in_which_its_term_began_does_not_count() {
    let mut world = RaftTestCluster::elected(3, 0);
    world.held.insert((2, OpKind::Flush));
    world.propose(1, &["a"]).unwrap();
    world.settle();
    world.cut.insert(1);
    for _ in 0..20 {
        world.tick(2);
    }
    world.settle();
    let granted = |kind| RaftMessage {
        kind: convert::number_of(kind),
        from: NodeId(3),
        to: NodeId(2),
        term: Term(2),
        ..RaftMessage::default()
    };
    let now = world.now;
    let connection = world.nodes[&3].connection;
    world.node(2).up().on_message(now, NodeId(3), connection, granted(MessageType::MsgRequestPreVoteResponse));
    let flush = world.node(2).ops.iter().find_map(|op| match op {
        Op::Flush(ticket, _) => Some(*ticket),
        _ => None,
    });
    world.node(2).up().on_log_flushed(flush.unwrap());
    world.node(2).up().on_message(now, NodeId(3), connection, granted(MessageType::MsgRequestVoteResponse));
    assert_eq!(world.node(2).up().dropped().stale, 1);
    assert_eq!(world.node(2).up().status().role, RaftRole::Candidate);
}

/// Entries for a lagging follower arrive in few messages, none larger than the bound.
#[test]
fn append_has_many_entries_and_no_more_bytes_than_its_bound() {
    let mut world = RaftTestCluster::with_segments(3, 0, 1, 1 << 20);
    world.elect(1);
    world.cut.insert(3);
    for _ in 0..300 {
        world.propose(1, &[&"x".repeat(2000)]).unwrap();
        world.settle();
    }
    world.cut.clear();
    world.pass(20);
    let appends = world.message(MessageType::MsgAppend);
    let bytes = |envelope: &&Envelope| envelope.message.entries.iter().map(|entry| entry.data.len()).sum::<usize>();
    assert!(appends.iter().all(|envelope| bytes(envelope) as u64 <= APPEND_BYTES_MAX));
    assert!(appends.iter().any(|envelope| envelope.to == 3 && envelope.message.entries.len() > 50));
}

/// If a flush makes many entries deliverable at once, they are handed out in portions, so that applying never takes
/// long.
#[test]
fn committed_backlog_is_handed_out_in_portions_within_the_bound() {
    let mut world = RaftTestCluster::with_segments(3, 1, 1, 4 << 20);
    world.elect(1);
    let disks = [(2, OpKind::Flush), (4, OpKind::Flush)];
    world.held.extend(disks);
    let records: Vec<String> = (0..500).map(|i| format!("{i} {}", "x".repeat(5000))).collect();
    for batch in records.chunks(20) {
        world.propose(1, &batch.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
        world.settle();
    }
    world.pass(6);
    // The current flush has few entries; the next one has all the rest.
    for (node, kind) in disks.iter() {
        world.finish(*node, *kind);
    }
    let handed = world.records(2).len();
    world.complete(2, OpKind::Flush);
    let mut portions = Vec::new();
    let mut effects = Vec::new();
    let manager = world.node(2).up();
    loop {
        manager.release(&mut effects);
        if !manager.raw.has_ready() {
            break;
        }
        manager.take_ready(Now::default(), &mut effects);
        portions.push(manager.take_committed());
    }
    portions.retain(|portion| !portion.is_empty());
    let bytes = |portion: &Vec<CommittedEntry>| portion.iter().map(|entry| entry.data().len() as u64).sum::<u64>();
    let sizes: Vec<u64> = portions.iter().map(bytes).collect();
    let (_, full) = sizes.split_last().expect("there was a backlog");
    assert!(sizes.iter().all(|bytes| *bytes <= COMMITTED_BYTES_MAX), "{sizes:?}");
    assert!(full.len() > 5 && full.iter().all(|bytes| *bytes > COMMITTED_BYTES_MAX * 9 / 10), "{sizes:?}");
    let texts = portions.iter().flatten().map(|entry| String::from_utf8(entry.data().to_vec()).unwrap());
    assert!(texts.eq(records[handed..].iter().cloned()), "all of it, in order");
    // A whole turn continues until nothing is left.
    world.finish(4, OpKind::Flush);
    assert_eq!(world.records(4), records);
}

/// A torn flush is repaired durably before the node sends or accepts anything.
#[test]
fn torn_end_is_repaired_before_the_node_takes_part() {
    let mut world = RaftTestCluster::elected(3, 0);
    world.held.insert((3, OpKind::Flush));
    let records: Vec<String> = (0..20).map(|i| format!("record {i} {}", "x".repeat(200))).collect();
    world.propose(1, &records.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    world.settle();
    world.crash(3, 4, 0);
    let kept = world.durable(3).len();
    assert!(kept > 1 && kept < 21, "{kept}");
    world.start(3);
    world.settle();
    assert!(world.node(3).ops.iter().any(|op| op.kind() == OpKind::Flush), "the repair is under way");
    world.sent.clear();
    world.pass(15);
    assert!(world.sent.iter().all(|envelope| envelope.from != 3));
    assert_eq!(world.node(3).up().status().role, RaftRole::Follower);
    world.held.clear();
    world.settle();
    world.pass(6);
    assert_eq!(world.records(3), records);
}

/// A vote that a crash left in only one copy is written to both before anything depends on it.
#[test]
fn vote_in_one_copy_is_written_again_at_start() {
    let mut world = RaftTestCluster::new(3, 0, 1);
    world.settle();
    world.held.insert((2, OpKind::Vote));
    for _ in 0..20 {
        world.tick(1);
        world.settle();
    }
    world.crash(2, 0, 1);
    world.start(2);
    assert_eq!(world.node(2).up().status().term, Term(1));
    world.sent.clear();
    world.pass(5);
    assert!(world.sent.iter().all(|envelope| envelope.from != 2), "its term is not sure yet");
    world.held.clear();
    world.settle();
    world.pass(30);
    assert!(world.leader().is_some());
}

/// Promise P5: a full queue is reported, and nothing remains of what was refused.
#[test]
fn too_much_uncommitted_is_busy_and_nothing_of_the_batch_is_proposed() {
    let mut world = RaftTestCluster::elected(3, 0);
    world.cut.extend([2, 3]);
    let big = "x".repeat(4000);
    let batch = [&big[..]; 100];
    let batch_bytes = 400_000;
    // A batch above the limit is refused even if nothing is uncommitted.
    let more = vec![&big[..]; UNCOMMITTED_BYTES_MAX as usize / 4000 + 1];
    assert_eq!(world.propose(1, &more), Err(ProposeError::Busy));
    let mut taken = 0;
    while world.propose(1, &batch).is_ok() {
        taken += 1;
        assert!(taken * batch_bytes <= UNCOMMITTED_BYTES_MAX);
    }
    assert_eq!(taken, UNCOMMITTED_BYTES_MAX / batch_bytes);
    while world.propose(1, &[&big]).is_ok() {}
    let last = world.node(1).up().status().last;
    assert_eq!(world.propose(1, &["small", &big]), Err(ProposeError::Busy));
    assert_eq!(world.node(1).up().status().last, last);
    assert!(world.node(1).up().propose_bytes() < 4000);
    // A batch that fits is accepted.
    world.propose(1, &["small"]).unwrap();
    assert_eq!(world.node(1).up().status().last.0, last.0 + 1);
}

/// Promise P5: without space for more log, proposals that do not fit are refused. Once there is space, everything
/// continues.
#[test]
fn full_disk_makes_proposals_busy_until_there_is_space() {
    let mut world = RaftTestCluster::elected(1, 0);
    let record = "x".repeat(1000);
    world.held.insert((1, OpKind::Prepare));
    let mut taken = 0;
    for _ in 0..40 {
        if world.node(1).ops.iter().any(|op| op.kind() == OpKind::Prepare) {
            world.refuse_segment(1);
        }
        match world.propose(1, &[&record]) {
            Ok(_) => taken += 1,
            Err(error) => assert_eq!(error, ProposeError::Busy),
        }
        world.settle();
    }
    assert!(world.node(1).up().log().is_full());
    assert!((3..20).contains(&taken), "{taken}");
    assert_eq!(world.records(1).len(), taken, "accepted proposals are committed");
    world.held.clear();
    world.pass(25);
    assert!(!world.node(1).up().log().is_full());
    world.propose(1, &[&record]).unwrap();
    world.settle();
    assert_eq!(world.records(1).len(), taken + 1);
}

/// A message that arrives over a replaced connection is dropped.
#[test]
fn message_of_an_older_connection_is_dropped() {
    let mut world = RaftTestCluster::elected(3, 0);
    world.wire.clear();
    world.propose(1, &["a"]).unwrap();
    let late = world.wire.iter().find(|envelope| envelope.to == 2).unwrap().clone();
    world.settle();
    let now = world.now;
    let dropped = world.node(2).up().dropped();
    let newer = RaftMessage {
        kind: convert::number_of(MessageType::MsgHeartbeat),
        entries: Vec::new(),
        ..late.message.clone()
    };
    world.node(2).up().on_message(now, NodeId(1), late.connection + 1, newer);
    world.turn(2);
    world.sent.clear();
    world.deliver(late);
    assert_eq!(world.node(2).up().dropped(), DroppedMessages { stale: dropped.stale + 1, ..dropped });
    assert!(world.sent.is_empty());
}

/// An invalid message does not reach raft, whoever sends it.
#[test]
fn message_from_nobody_or_the_node_itself_is_refused() {
    let mut world = RaftTestCluster::elected(3, 0);
    let before = world.node(2).up().status();
    let now = world.now;
    for from in [0, 2] {
        let message = RaftMessage {
            kind: convert::number_of(MessageType::MsgAppend),
            from: NodeId(from),
            to: NodeId(2),
            term: Term(99),
            ..RaftMessage::default()
        };
        world.node(2).up().on_message(now, NodeId(from), 1000, message);
    }
    assert_eq!(world.node(2).up().dropped().invalid, 2);
    assert_eq!(world.node(2).up().status(), before);
}

/// Thesis, section 10.2.2 (pipelining): the appends under way to one follower are bounded.
#[test]
fn appends_under_way_to_one_follower_are_bounded() {
    let mut world = RaftTestCluster::elected(3, 0);
    world.cut.insert(3);
    world.sent.clear();
    for i in 0..2 * APPENDS_INFLIGHT_MAX {
        world.propose(1, &[&format!("record {i}")]).unwrap();
        world.settle();
    }
    let with_entries = |p: &&&Envelope| p.to == 3 && !p.message.entries.is_empty();
    let sent = world.message(MessageType::MsgAppend).iter().filter(with_entries).count();
    assert!(sent <= APPENDS_INFLIGHT_MAX, "{sent}");
    world.cut.clear();
    world.pass(30);
    assert_eq!(world.records(3).len(), 2 * APPENDS_INFLIGHT_MAX);
}

/// Section 8, and the State pattern: requests find the leader, whichever node that is.
#[test]
fn request_that_waits_for_a_leader_finds_the_new_one() {
    let mut world = RaftTestCluster::new(3, 0, 1);
    world.settle();
    let now = world.now;
    for node in [1, 2] {
        let it = world.node(node);
        it.manager.as_mut().unwrap().on_request(now, request(node), &mut it.sink);
        assert!(it.sink.0.is_empty());
    }
    world.elect(1);
    assert_eq!(world.node(1).sink.0, ["admit q1"]);
    assert_eq!(world.node(2).sink.0, ["forward q2 to n1"]);
    let it = world.node(2);
    it.manager.as_mut().unwrap().on_request(now, request(3), &mut it.sink);
    assert_eq!(it.sink.0.last().unwrap(), "forward q3 to n1");
}

#[test]
fn request_is_not_admitted_before_the_leader_serves_and_is_refused_in_time() {
    let mut world = RaftTestCluster::new(3, 0, 1);
    world.settle();
    world.held.extend([(2, OpKind::Flush), (3, OpKind::Flush)]);
    world.elect(1);
    let now = world.now;
    let it = world.node(1);
    it.manager.as_mut().unwrap().on_request(now, request(1), &mut it.sink);
    assert!(it.sink.0.is_empty());
    world.held.clear();
    world.settle();
    assert_eq!(world.node(1).sink.0, ["admit q1"]);
    // A leader lost its majority: the request is held by the follower or candidate that it becomes, then refused.
    world.cut.insert(1);
    world.pass(40);
    let now = world.now;
    let it = world.node(1);
    it.manager.as_mut().unwrap().on_request(now, request(2), &mut it.sink);
    assert_eq!(it.sink.0.len(), 1);
    world.now.mono += Duration::from_micros(2_000_000);
    world.turn(1);
    assert_eq!(world.node(1).sink.0.last().unwrap(), "refuse q2 NoLeader");
}

/// An unreachable follower is probed from its last known position, one message at a time.
#[test]
fn unreachable_node_is_probed_and_caught_up() {
    let mut world = RaftTestCluster::elected(3, 0);
    world.cut.insert(2);
    world.propose(1, &["a"]).unwrap();
    world.settle();
    world.node(1).up().report_unreachable(Now::default(), NodeId(2));
    world.node(1).up().report_unreachable(Now::default(), NodeId(77));
    world.node(1).up().report_unreachable(Now::default(), NodeId(1));
    world.sent.clear();
    world.propose(1, &["b"]).unwrap();
    world.propose(1, &["c"]).unwrap();
    let to_two =
        world.message(MessageType::MsgAppend).iter().filter(|p| p.to == 2 && !p.message.entries.is_empty()).count();
    assert_eq!(to_two, 1);
    world.cut.clear();
    world.pass(6);
    assert_eq!(world.records(2), ["a", "b", "c"]);
}

/// A disk hangs: the writes that wait for it are bounded, and the node continues where it was once the disk does.
#[test]
fn node_with_a_hanging_disk_accepts_a_bounded_number_of_messages() {
    let mut world = RaftTestCluster::elected(3, 0);
    world.held.insert((2, OpKind::Flush));
    world.propose(1, &["a"]).unwrap();
    world.settle();
    world.sent.clear();
    let beat = RaftMessage {
        kind: convert::number_of(MessageType::MsgHeartbeat),
        from: NodeId(1),
        to: NodeId(2),
        term: Term(1),
        ..RaftMessage::default()
    };
    let now = world.now;
    let connection = world.nodes[&1].connection;
    for _ in 0..WAITING_MAX + 100 {
        world.node(2).up().on_message(now, NodeId(1), connection, beat.clone());
        world.turn(2);
    }
    assert!((100..=110).contains(&world.node(2).up().dropped().overloaded));
    for _ in 0..50 {
        world.tick(2);
    }
    assert_eq!(world.node(2).up().status().role, RaftRole::Follower, "time stands still for it");
    assert!(world.sent.iter().all(|envelope| envelope.from != 2));
    world.wire.clear();
    world.held.clear();
    world.pass(10);
    assert_eq!(world.records(2), ["a"]);
}

/// Messages of another node must not make the only voter of a group lead with a log that is not durable.
#[test]
fn only_voter_that_was_deposed_leads_again_when_its_log_is_durable() {
    let mut world = RaftTestCluster::elected(1, 1);
    world.held.insert((1, OpKind::Flush));
    world.propose(1, &["a"]).unwrap();
    world.settle();
    let newer = RaftMessage {
        kind: convert::number_of(MessageType::MsgHeartbeatResponse),
        from: NodeId(2),
        to: NodeId(1),
        term: Term(9),
        ..RaftMessage::default()
    };
    let now = world.now;
    let connection = world.nodes[&2].connection;
    world.node(1).up().on_message(now, NodeId(2), connection, newer);
    world.turn(1);
    assert_eq!(world.node(1).up().status().role, RaftRole::Follower);
    world.pass(40);
    assert_eq!(world.node(1).up().status().role, RaftRole::Follower);
    world.held.clear();
    world.pass(40);
    let state = world.node(1).up().status();
    assert!(state.is_serving && state.term > Term(9));
    assert_eq!(world.records(2), ["a"]);
}

/// Section 5.4.1: no node becomes leader by votes that it did not request. The request is sent once the log is durable.
#[test]
fn votes_that_come_before_the_request_has_left_do_not_count() {
    let mut world = RaftTestCluster::elected(3, 0);
    world.held.insert((2, OpKind::Flush));
    world.propose(1, &["a"]).unwrap();
    world.settle();
    world.cut.insert(1);
    for _ in 0..20 {
        world.tick(2);
    }
    assert_eq!(world.node(2).up().status().role, RaftRole::Candidate);
    let granted = |kind| RaftMessage {
        kind: convert::number_of(kind),
        from: NodeId(3),
        to: NodeId(2),
        term: Term(2),
        ..RaftMessage::default()
    };
    let now = world.now;
    let connection = world.nodes[&3].connection;
    world.node(2).up().on_message(now, NodeId(3), connection, granted(MessageType::MsgRequestPreVoteResponse));
    world.turn(2);
    world.settle();
    assert_eq!(world.node(2).up().status().term, Term(2));
    world.node(2).up().on_message(now, NodeId(3), connection, granted(MessageType::MsgRequestVoteResponse));
    assert_eq!(world.node(2).up().dropped().stale, 1);
    assert_eq!(world.node(2).up().status().role, RaftRole::Candidate);
    world.held.clear();
    world.pass(60);
    assert!(world.leader().is_some_and(|leader| leader != 1));
    assert_eq!(world.records(3), ["a"]);
}

/// A group in which node 3 lacks more entries than its leader has in memory. The leader's read is held back. Returns
/// the ticket of that read and the number of records.
fn far_behind() -> (RaftTestCluster, Ticket, usize) {
    let mut world = RaftTestCluster::with_segments(3, 0, 1, 1 << 20);
    world.elect(1);
    world.cut.insert(3);
    let big = "x".repeat(250_000);
    let count = CACHE_BYTES_MAX / big.len() + 20;
    for _ in 0..count {
        world.propose(1, &[&big]).unwrap();
        world.settle();
    }
    world.held.insert((1, OpKind::Read));
    world.cut.clear();
    world.pass(6);
    let asked = world.node(1).ops.iter().find_map(|op| match op {
        Op::Read(ticket, ..) => Some(*ticket),
        _ => None,
    });
    (world, asked.expect("the leader has to read"), count)
}

/// Section 5.3: a follower gets every entry that it lacks, even those that the leader must read from its disk. Nothing
/// else waits for that.
#[test]
fn lagging_follower_is_fed_from_the_leaders_disk() {
    let (mut world, _, count) = far_behind();
    world.propose(1, &["meanwhile"]).unwrap();
    world.settle();
    assert_eq!(world.records(2).last().unwrap(), "meanwhile");
    assert!(world.records(3).is_empty());
    world.held.clear();
    world.pass(40);
    assert_eq!(world.records(3).len(), count + 1);
}

/// Entries that the disk lost matter only to the next start: the leader continues, and hands leadership over.
#[test]
fn leader_with_a_corrupt_log_hands_leadership_over() {
    let (mut world, ticket, count) = far_behind();
    let now = world.now;
    let mut effects = Vec::new();
    let mut sink = RecordingSink::default();
    let manager = world.node(1).up();
    manager.on_log_read(ticket, Ok(vec![0xa5; 512]));
    manager.turn(now, &mut sink, &mut effects);
    assert!(manager.status().is_corrupt && !effects.iter().any(|effect| matches!(effect, Effect::Fatal { .. })));
    world.node(1).ops.retain(|op| op.kind() != OpKind::Read);
    world.held.clear();
    world.pass(30);
    // Its log goes furthest: the other node lags.
    assert_eq!(world.leader(), Some(2));
    world.propose(2, &["afterwards"]).unwrap();
    world.settle();
    assert_eq!(world.records(2).last().unwrap(), "afterwards");
    assert_eq!(world.records(1).len(), count + 1);
}

#[test]
fn successors_that_split_the_vote_do_not_wait_for_the_election_timeout() {
    let mut world = RaftTestCluster::elected(3, 0);
    world.crash(1, 0, 0);
    for node in [2, 3] {
        world.node(node).up().report_unreachable(Now::default(), NodeId(1));
        world.turn(node);
    }
    // The turn of node 3 comes before the question of node 2.
    world.tick(3);
    world.settle();
    assert_eq!(world.leader(), None, "each has voted for itself");
    for node in [2, 3, 2, 3] {
        world.tick(node);
        world.settle();
    }
    assert!(world.leader().is_some());
}
