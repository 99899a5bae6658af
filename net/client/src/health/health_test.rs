use proto::client::{CoreStatus, RelayStatus};
use proto::cluster_change::ClusterSettings;
use proto::condition::FailedDrive;
use proto::copies::HolderSet;
use proto::ids::{ClusterId, Incarnation, LogIndex, NodeId, RingEpoch};
use proto::ring::{Member, Ring};

use super::*;

type NodeAnswer = (NodeStatus, NodeCondition);

/// Nodes 1, 2, ... with 7 images each. Letters describe them: `v` votes, `s` is silent, `d` is recorded as down, `g` as gone, `0` has
/// no weight, `f` is full, `r` repairs, `h` heals, and `A` to `C` are zones.
fn cluster(copies: u8, nodes: &str) -> Vec<NodeAnswer> {
    let described = || (1..).map(NodeId).zip(nodes.split(' '));
    let member = |(node, text): (NodeId, &str)| Member {
        voter: text.contains('v'),
        up: !text.contains('d'),
        weight: u8::from(!text.contains('0')),
        zone: text.matches(['A', 'B', 'C']).collect(),
        ..Member::new(node)
    };
    let answer = |(node, text): (NodeId, &str)| {
        let free_bytes = if text.contains('f') { 0 } else { 1 << 30 };
        let status = NodeStatus {
            node,
            cluster: ClusterId(7),
            incarnation: Incarnation(1),
            leader: NodeId(1),
            applied: LogIndex(100_000),
            ring: Ring::new(RingEpoch(9), described().map(member).collect()),
            cores: vec![CoreStatus { free_bytes, repairs: text.contains('r').into(), ..CoreStatus::default() }],
            is_repairing_log: text.contains('h'),
            settings: ClusterSettings { copies: Some(copies), voters: Some(3), ..ClusterSettings::default() },
            stored: described().map(|(node, _)| (node, 7)).collect(),
            gone: described().filter(|(_, text)| text.contains('g')).map(|(node, _)| node).collect(),
            ..NodeStatus::default()
        };
        let mut condition = NodeCondition::default();
        condition.copies_min = copies - nodes.matches('d').count() as u8;
        if condition.copies_min == 1 {
            condition.sole_copies = vec![(NodeId(1), 7)];
        }
        (status, condition)
    };
    described().filter(|(_, text)| !text.contains('s')).map(answer).collect()
}

/// Changes the conditions of these nodes.
fn with(mut answers: Vec<NodeAnswer>, nodes: &[u64], change: impl Fn(&mut NodeCondition)) -> Vec<NodeAnswer> {
    let chosen = answers.iter_mut().filter(|(status, _)| nodes.contains(&status.node.0));
    chosen.map(|(_, condition)| condition).for_each(change);
    answers
}

fn findings(answers: &[NodeAnswer]) -> Observations<'_> {
    Observations::new(answers.iter().map(|(status, condition)| (status, condition)))
}

/// `expected` has the state and the troubles, what is survived, and the nodes that may be stopped.
#[track_caller]
fn check(answers: &[NodeAnswer], expected: &str) {
    let Health { state, troubles: issues, survives, .. } = Health::from_reports(answers);
    let mut text = state.word().to_owned();
    for issue in issues {
        text += &format!(" {}{}", issue.kind(), issue.node().map_or(String::new(), |node| format!(":{}", node.0)));
    }
    text +=
        &format!(" | {}{} |", survives.nodes, survives.zone.map_or("", |zone| if zone { " zone" } else { " no zone" }));
    for node in (1..9).filter(|&node| StopBlocker::for_stopping(&findings(answers), NodeId(node)).is_empty()) {
        text += &format!(" {node}");
    }
    assert_eq!(text, expected);
}

#[test]
fn votes_and_copies_both_limit_what_is_survived() {
    check(&cluster(1, "v"), "healthy | 0 |");
    check(&cluster(1, "v v v0"), "healthy | 0 | 3");
    check(&cluster(2, "v v v"), "healthy | 1 | 1 2 3");
    check(&cluster(3, "v v v"), "healthy | 1 |");
    check(&cluster(2, "v v v v v"), "healthy | 1 | 1 2 3 4 5");
    check(&cluster(3, "v v v v v"), "healthy | 2 | 1 2 3 4 5");
}

#[test]
fn missing_nodes_degrade_and_then_stop_the_cluster() {
    check(&cluster(2, "v v vs"), "degraded silent:3 | 0 | 3");
    check(&cluster(2, "v v vsd"), "degraded down:3 | 0 | 3");
    check(&cluster(2, "v v vd"), "degraded counts_as_down:3 | 0 | 3");
    check(&cluster(2, "v v v sd"), "degraded down:4 | 0 | 2 3 4");
    check(&cluster(2, "v v v s"), "degraded silent:4 | 0 | 4");
    check(&cluster(3, "v v vsdg"), "stopped cannot_store gone:3 | 0 | 3");
    check(&cluster(2, "v vs vs"), "stopped no_majority silent:2 silent:3 | 0 |");
    check(&[], "stopped no_answer | 0 |");
}

#[test]
fn removal_is_advised_only_if_it_keeps_the_copies() {
    for (copies, nodes, then) in [
        (2, "v v vsd", Some(1)),
        (2, "v v vsdg", Some(1)),
        (3, "v v vsdg", Some(2)),
        (1, "v v vsd", None),
        (2, "v v sd v", None),
        (2, "v v sdg v", None),
    ] {
        let answers = cluster(copies, nodes);
        assert_eq!(fewer_copies_without(&answers[0].0, NodeId(3)), then, "{nodes}");
        let issues = Health::from_reports(&answers).troubles;
        let remedy =
            issues.iter().find(|issue| issue.node() == Some(NodeId(3))).map_or(String::new(), HealthIssue::remedy);
        assert_eq!(remedy.contains("helio cluster remove 3"), then.is_none(), "{nodes}: {remedy}");
        assert_eq!(remedy.contains("--rejoin"), then.is_some(), "{nodes}: {remedy}");
    }
}

#[test]
fn full_nodes_degrade_and_then_stop_the_cluster() {
    check(&cluster(2, "v vf v"), "degraded full:2 | 1 | 2");
    check(&cluster(2, "v vf v0"), "degraded full:2 | 1 | 2");
    check(&cluster(2, "v vf vf"), "stopped cannot_store full:2 full:3 | 1 | 1 2 3");
}

#[test]
fn copies_and_votes_in_doubt_do_not_count() {
    let second = |change: fn(&mut NodeCondition)| with(cluster(2, "v v v"), &[2], change);
    check(&cluster(2, "v vr v"), "degraded repairing:2 | 0 | 2");
    check(&cluster(3, "v vr v -"), "degraded repairing:2 | 1 | 1 2 3 4");
    check(&cluster(2, "v vh v -"), "degraded healing:2 | 0 | 2 4");
    check(&second(|it| it.unreadable = 1), "degraded unreadable:2 | 0 | 2");
    check(&second(|it| it.is_log_unreadable = true), "degraded log_unreadable:2 | 0 | 2");
    check(&second(|it| it.failed_drives.push(FailedDrive::default())), "degraded failed_drive:2 | 0 | 2");
    let failed = second(|it| it.failed_drives.push(FailedDrive::default()));
    check(&with(failed, &[2], |it| it.failed_drives[0].is_forbidden = true), "degraded file_forbidden:2 | 0 | 2");
    check(&with(second(|it| it.unreadable = 1), &[2], |it| it.stranded = 1), "degraded stranded:2 | 0 |");
    check(&with(cluster(2, "v v0 v0"), &[1, 2, 3], |it| it.copies_min = 0), "degraded few_nodes | 0 |");
}

#[test]
fn copies_whose_scrub_is_late_are_not_promised_but_their_node_may_restart() {
    let mut answers = cluster(2, "v v v");
    answers[1].0.scrub_seconds = 100_000;
    check(&answers, "degraded late_scrub:2 | 0 | 2");
}

/// Five voters with two copies, whose images are on 1 and 2, and on 3 and 4. These cannot read all of theirs.
fn in_pairs(nodes: &str, faulty: &[u64]) -> Vec<NodeAnswer> {
    let answers = with(cluster(2, nodes), &[1, 2, 3, 4, 5], |it| {
        it.holder_sets = Some([[1, 2], [3, 4]].map(|nodes| HolderSet::new(nodes.map(NodeId).into(), 7)).into());
        it.reads_all = Some(true);
    });
    with(answers, faulty, |it| it.reads_all = Some(false))
}

#[test]
fn fault_keeps_only_the_nodes_that_share_its_images() {
    check(&in_pairs("v vr v v v", &[2]), "degraded repairing:2 | 0 | 2 3 4 5");
    check(&in_pairs("vr vr v v v", &[1, 2]), "degraded repairing:1 repairing:2 | 0 | 3 4 5");
    check(&in_pairs("v v vs v v", &[]), "degraded silent:3 | 0 | 1 2 3 5");
}

#[test]
fn new_copies_keep_no_node_and_a_late_scrub_only_those_that_share_its_images() {
    let mut answers = in_pairs("v vr v v v", &[]);
    answers[2].0.scrub_seconds = 100_000;
    check(&answers, "degraded late_scrub:3 | 0 | 1 2 3 5");
}

#[test]
fn copies_that_only_move_are_no_issue() {
    check(&in_pairs("v vr v v v", &[]), "healthy | 1 | 1 2 3 4 5");
}

#[test]
fn node_that_is_behind_may_not_know_what_it_lacks() {
    let changes: [fn(&mut NodeStatus); 4] = [
        |it| it.applied = LogIndex(10),
        |it| it.ring = Ring::default(),
        |it| it.leader = NodeId(0),
        |it| it.incarnation = Incarnation(2),
    ];
    for change in changes {
        let mut answers = cluster(2, "v v v");
        change(&mut answers[1].0);
        check(&answers, "degraded behind:2 | 0 | 2");
    }
}

#[test]
fn cut_counts_only_between_nodes_that_run() {
    let cut = |nodes| with(cluster(2, nodes), &[2], |it| it.unreached = vec![NodeId(3)]);
    check(&cut("v v v"), "degraded cut:2 | 0 | 2 3");
    check(&cut("v v vsd"), "degraded down:3 | 0 | 3");
}

#[test]
fn smaller_side_of_a_contradiction_is_blamed() {
    for nodes in ["v v v", "v v vsd"] {
        let answers = with(cluster(2, nodes), &[1, 2], |it| it.diverged = vec![NodeId(3)]);
        let answers = with(answers, &[3], |it| it.diverged = vec![NodeId(1), NodeId(2)]);
        check(&answers, "degraded contradicted:3 | 0 | 3");
    }
}

#[test]
fn zones_count_once_two_are_named() {
    check(&cluster(2, "vA vA v"), "healthy | 1 | 1 2 3");
    check(&cluster(2, "vA vB vC"), "healthy | 1 zone | 1 2 3");
    check(&cluster(2, "vA vB v"), "degraded no_zone | 1 no zone | 1 2 3");
    check(&cluster(2, "vA vA vB B"), "degraded voters_in_one_zone | 1 no zone | 1 2 3 4");
    check(&cluster(2, "vA vB0 vC0 A"), "degraded one_zone_stores | 1 no zone | 1 2 3 4");
    check(&cluster(1, "vA vB vC"), "degraded one_zone_stores | 0 no zone |");
    check(&cluster(3, "vA vB vC Ar"), "degraded repairing:4 | 1 no zone | 1 2 3 4");
    let together = with(cluster(2, "vA vB vC A"), &[1, 2, 3, 4], |it| it.in_one_zone = 1);
    check(&together, "degraded copies_in_one_zone | 1 no zone | 1 2 3 4");
}

#[test]
fn nodes_that_were_not_asked_are_neither_blamed_nor_relied_on() {
    let answers = cluster(2, "vs vs vs - sd");
    let mut found = findings(&answers);
    found.is_partial = true;
    let health = Health::from_observations(&found);
    assert_eq!(health.troubles, [HealthIssue::Down { node: NodeId(5), images: 7, is_needed: false }]);
    assert_eq!(health.survives, FaultTolerance::default());
}

#[test]
fn long_numbers_are_grouped_and_long_lists_are_cut() {
    let counts = [1, 100, 1000, 123_456_789].map(|count| wording::counted(count, "day"));
    assert_eq!(counts, ["1 day", "100 days", "1,000 days", "123,456,789 days"]);
    assert!(wording::node_list(&(1..=20).map(NodeId).collect::<Vec<_>>()).ends_with("n8 and 12 more"));
}

#[test]
fn lost_history_is_not_healthy() {
    check(&with(cluster(2, "v v v"), &[1, 2, 3], |it| it.damaged_retained = 1), "degraded damaged | 1 | 1 2 3");
}

#[test]
fn stall_is_an_issue_unless_another_one_explains_it() {
    let stalled = |nodes| with(cluster(2, nodes), &[2], |it| it.stalled_deliveries = 1);
    check(&stalled("v v v"), "degraded stalled:2 | 1 | 1 2 3");
    check(&stalled("v v vsd"), "degraded down:3 stalled:2 | 0 | 3");
    check(&stalled("vf vf v"), "stopped cannot_store full:1 full:2 | 1 | 1 2 3");
}

#[test]
fn link_whose_clusters_disagree_is_to_be_reset() {
    let remedy = |text: &str| {
        let mut answers = cluster(1, "v");
        answers[0].0.relays.push(RelayStatus { outbox: "@east/3".into(), text: text.into(), ..RelayStatus::default() });
        Health::from_reports(&answers).troubles[0].remedy()
    };
    assert!(remedy("other bytes: see `helio link reset --help`").starts_with("run `helio link reset east "));
    assert!(!remedy("no space").contains("reset"));
}

#[test]
fn node_that_stalls_the_uploads_of_others_may_be_stopped_and_they_may_not() {
    let stall = |holders: &'static [u64]| {
        move |it: &mut NodeCondition| {
            (it.stalled_uploads, it.stalled_by) = (1, holders.iter().copied().map(NodeId).collect())
        }
    };
    let answers = with(with(cluster(2, "v v v"), &[1, 2], stall(&[3])), &[3], stall(&[1, 2]));
    check(&answers, "degraded stalled:1 stalled:2 stalled:3 | 1 | 3");
}

#[test]
fn node_that_catches_up_is_behind_whatever_its_old_state_says() {
    let answers = with(cluster(2, "v v v"), &[3], |it| it.is_catching_up = true);
    check(&answers, "degraded behind:3 | 0 | 3");
    assert_eq!(
        Vec::from_iter(answers.iter().map(|(status, it)| is_ready_for_clients(status, it))),
        [true, true, false]
    );
}

#[test]
fn clock_that_is_a_minute_off_is_named() {
    let answers = |ms: i64| with(cluster(2, "v v v"), &[2], |it| it.clock_ahead_ms = ms);
    check(&answers(59_999), "healthy | 1 | 1 2 3");
    check(&answers(-60_000), "degraded wrong_clock:2 | 1 | 1 2 3");
    for (ms, text) in
        [(-60_000, "1 minute behind"), (7_199_000, "2 hours ahead of"), (10_367_999_000, "120 days ahead of")]
    {
        assert_eq!(
            Health::from_reports(&answers(ms)).troubles[0].reason(),
            format!("the clock of n2 is {text} the majority's")
        );
    }
}

#[test]
fn lost_large_packets_are_blamed_on_the_node_in_the_most_pairs() {
    let answers = with(cluster(2, "v v v"), &[2, 3], |it| it.small_packets = vec![NodeId(1)]);
    check(&answers, "degraded small_packets:1 | 1 | 1 2 3");
    let answers = with(answers, &[1], |it| it.small_packets = vec![NodeId(2), NodeId(3)]);
    assert_eq!(
        Vec::from_iter(answers.iter().map(|(status, it)| is_ready_for_clients(status, it))),
        [false, true, true]
    );
}

#[test]
fn lost_large_packets_come_before_the_silence_that_they_cause() {
    let answers = with(cluster(2, "v v vs"), &[1, 2], |it| it.small_packets = vec![NodeId(3)]);
    check(&answers, "degraded small_packets:3 silent:3 | 0 | 3");
}
