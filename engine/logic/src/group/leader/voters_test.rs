use proto::cluster_change::ClusterSettings;
use proto::ids::{ClusterId, Incarnation, LogIndex, RingEpoch};
use proto::record::{Record, RecordBody};
use proto::time::millis;

use super::*;

/// A cluster of nodes 1, 2, ... Each is described by letters: `v` votes, `d` is down for long, `m` for a moment, `g` is
/// gone, `0` has no weight, `l` leaves, `s` is not in step, and `A` to `C` are zones. Returns who votes next, or what
/// else happens.
fn check(leader: u64, nodes: &str, expected: &str) {
    let mut state = State::default();
    let apply_at = |state: &mut State, time_ms, body| {
        state.apply(LogIndex(state.applied().0 + 1), &Record { time_ms, behind_s: 0, body, by: None })
    };
    let apply = |state: &mut State, body| apply_at(state, 1, body);
    let described: Vec<(NodeId, &str)> = (1..).map(NodeId).zip(nodes.split(' ')).collect();
    let member = |&(node, text): &(NodeId, &str)| Member {
        voter: text.contains('v'),
        weight: u8::from(!text.contains('0')),
        zone: text.matches(['A', 'B', 'C']).collect(),
        ..Member::new(node)
    };
    let members = described.iter().map(member).collect();
    apply(
        &mut state,
        RecordBody::Genesis { cluster: ClusterId(7), members, copies: 0, image_bytes_max: 1000, is_new: false },
    );
    apply(&mut state, RecordBody::Set(ClusterSettings { voters: Some(3), ..ClusterSettings::default() }));
    for &(node, text) in &described {
        let incarnation = Incarnation(1);
        if text.contains(['d', 'g', 'm']) {
            let client_address = String::new();
            let peer_address = String::new();
            let down = RecordBody::RingChange {
                node,
                incarnation,
                cores: 1,
                up: false,
                client_address,
                peer_address,
                rejoin: None,
            };
            apply_at(&mut state, if text.contains('m') { millis(VOTER_AWAY_TIMEOUT) } else { 1 }, down);
        }
        if text.contains('g') {
            apply(&mut state, RecordBody::Gone { node, incarnation });
        }
        if text.contains('l') {
            apply(&mut state, RecordBody::Leave { node, leaving: LeaveMode::Safely });
        }
    }
    assert!(state.ring().epoch() > RingEpoch(0));
    let voters = described.iter().filter(|(_, text)| text.contains('v')).map(|&(node, _)| node).collect();
    let lags: Vec<NodeId> = described.iter().filter(|(_, text)| text.contains('s')).map(|&(node, _)| node).collect();
    let is_in_step = |node| !lags.contains(&node);
    let node = NodeId(leader);
    let log_time = LogTime::from_millis(millis(VOTER_AWAY_TIMEOUT) + 1);
    let step = VoterPlanner { node, state: &state, voters: &voters, log_time, is_in_step: &is_in_step }.next();
    let found = match step {
        VoterChange::Keep => "nothing".to_owned(),
        VoterChange::Retire => "retire".to_owned(),
        VoterChange::SetVoters(nodes) => nodes.iter().map(|node| node.0.to_string()).collect::<Vec<_>>().join(" "),
    };
    assert_eq!(found, expected, "{nodes}");
}

#[test]
fn cluster_that_grows_to_three_nodes_gets_three_voters() {
    check(1, "v", "nothing");
    check(1, "v -", "nothing");
    check(1, "v - s", "nothing");
    check(1, "v - -", "1 2");
    check(1, "v v -", "1 2 3");
    check(1, "v v s", "nothing");
    check(1, "v v v - -", "nothing");
}

/// V4: with three voters of which one is dead, a fourth one whose disk stalls would stop everything.
#[test]
fn dead_voter_goes_before_another_node_gets_its_vote() {
    check(1, "v v vd -", "1 2");
    check(1, "v v d -", "1 2 4");
    check(1, "v v vg", "nothing");
    check(1, "v v vd s", "nothing");
    check(1, "v v vd d", "nothing");
}

/// Found by the simulator. Seed 991402: the newcomer's disk hung, then the others restarted. Seed 53001195: a better
/// zone was found for the vote of a node that restarted, and then another one lost its data.
#[test]
fn no_vote_moves_while_a_voter_is_away_for_a_moment() {
    check(1, "vA vA vA -B", "1 2 3 4");
    check(1, "vA vAm vA -B", "nothing");
    check(1, "vA vA vAm -B", "nothing");
    check(1, "vA vAm v0 -B", "nothing");
}

#[test]
fn voter_that_is_drained_or_leaves_keeps_its_vote_until_another_node_has_one() {
    check(1, "v v v0 -", "1 2 3 4");
    check(1, "v v v0 v", "1 2 4");
    check(1, "v v v0", "nothing");
    check(2, "vl v v -", "1 2 3 4");
    check(2, "vl v v", "2 3");
    check(1, "vl v v v", "retire");
    check(1, "v vl v", "1 3");
    check(1, "v l v", "1");
    check(2, "vd vl vl s", "2 3");
    check(2, "vd vl vl -", "2 3");
}

#[test]
fn voters_are_spread_over_zones() {
    check(1, "vA vA vB -C", "1 2 3 4");
    check(1, "vA vA vB vC", "1 3 4");
    check(1, "vA vA vB -B", "nothing");
    check(1, "vA vB vC -A", "nothing");
    check(1, "vA vA vA -B -C", "1 2 3 4");
    check(1, "vA vA vA vB -C", "1 2 3 4 5");
    check(1, "vA vA vA vB vC", "1 3 4 5");
    check(1, "vA -A vA vB vC", "1 4 5");
}
