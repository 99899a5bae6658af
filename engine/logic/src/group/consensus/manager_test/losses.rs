//! Nodes that lack space for their log, or lost a part of it.

use proto::ids::NodeId;
use proto::peer::PeerMessage;

use super::world::{OpKind, RaftTestCluster};
use crate::group::consensus::{LogSpace, RepairReply};
use crate::group::log::vote::LogLoss;
use crate::io::events::Effect;

/// Time passes, and the disks of those nodes refuse further segments.
fn pass_without_space(world: &mut RaftTestCluster, nodes: &[u64], ticks: usize) {
    for _ in 0..ticks {
        for &node in nodes {
            while world.node(node).ops.iter().any(|op| op.kind() == OpKind::Prepare) {
                world.refuse_segment(node);
            }
        }
        world.pass(1);
    }
}

/// A leader with a full disk must not block the group while others have space. If no node has space, that is reported.
#[test]
fn leader_without_log_space_transfers_leadership_until_nobody_has_space() {
    let mut world = RaftTestCluster::elected(3, 0);
    let record = "x".repeat(1000);
    let mut leader = 1;
    for full in [vec![1], vec![1, 2], vec![1, 2, 3]] {
        for &node in &full {
            world.held.insert((node, OpKind::Prepare));
        }
        let mut taken = 0;
        for _ in 0..400 {
            pass_without_space(&mut world, &full, 1);
            if let Some(now) = world.leader() {
                leader = now;
                taken += usize::from(world.propose(leader, &[&record]).is_ok());
            }
            world.settle();
        }
        assert!(world.leads(leader), "somebody leads");
        let is_out_of_space = world.node(leader).up().log_space() == LogSpace::ReserveForLong;
        match full.len() {
            1 => assert!(leader != 1 && taken > 350 && world.records(leader).len() == taken, "{leader} {taken}"),
            2 => assert_eq!(is_out_of_space, full.contains(&leader)),
            _ => assert!(is_out_of_space),
        }
    }
    // Once there is space again, everything continues.
    world.held.clear();
    world.pass(60);
    leader = world.leader().unwrap();
    assert_eq!(world.node(leader).up().log_space(), LogSpace::Enough);
    world.propose(leader, &["afterwards"]).unwrap();
    world.settle();
    assert_eq!(world.records(leader).last().unwrap(), "afterwards");
}

/// Promise P4: a disk does not show that an old copy of the log was restored. A leader that relies on missing entries
/// does.
#[test]
fn log_that_was_put_back_to_an_old_copy_is_repaired_as_soon_as_a_leader_counts_on_more() {
    let mut world = RaftTestCluster::elected(3, 0);
    world.propose(1, &["a", "b"]).unwrap();
    world.settle();
    let old = world.node(3).disk.clone();
    world.propose(1, &["c", "d"]).unwrap();
    world.settle();
    world.pass(4);
    let whole = world.records(3);
    world.crash(3, 0, 0);
    world.node(3).disk.put_log_back(old);
    world.start(3);
    assert!(!world.node(3).up().status().is_repairing, "nothing shows it yet");
    world.pass(4);
    assert!(world.node(3).up().status().is_repairing && world.leads(1), "the leader's heartbeat shows it");
    // The healing is durable, and the node does not vote.
    assert_eq!(world.node(3).disk.vote_surely(NodeId(3)).log_loss, LogLoss::Corruption);
    for _ in 0..40 {
        let mut asked = Vec::new();
        world.node(3).up().tick_log_repair(&mut asked);
        for effect in asked {
            let Effect::Send { to, message: PeerMessage::LogRepairQuery { nonce, last }, .. } = effect else {
                panic!("{effect:?}")
            };
            let reply = world.node(to.node.0).up().on_repair_query(NodeId(3), nonce, last);
            let Some(PeerMessage::LogRepairReply { nonce, term, last_term, last, is_leader, voters }) = reply else {
                panic!("{reply:?}")
            };
            let answer = RepairReply { term, log_end: (last_term, last), leads: is_leader, voters };
            world.node(3).up().on_repair_reply(to.node, nonce, answer);
        }
        world.pass(1);
    }
    assert!(!world.node(3).up().status().is_repairing);
    world.settle();
    assert_eq!(world.records(3), whole);
    assert_eq!(world.node(3).disk.vote_surely(NodeId(3)).log_loss, LogLoss::Nothing);
    world.crash(2, 0, 0);
    world.propose(1, &["with it again"]).unwrap();
    world.settle();
    assert_eq!(world.records(1).last().unwrap(), "with it again");
}
