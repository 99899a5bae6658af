//! One slow node slows nobody.

use sim::faults::Fault;

use crate::bad_days::runs;

const WAYS: [Fault; 2] = [Fault::Pauses, Fault::DyingDisk];

#[test]
fn slow_follower_is_avoided_unless_it_is_needed() {
    WAYS.into_iter().for_each(|way| runs(2).for_each(|mut run| _ = run.one_node_is_slow(way, false)));
}

#[test]
fn slow_leader_is_replaced() {
    WAYS.into_iter().for_each(|way| runs(2).for_each(|mut run| _ = run.one_node_is_slow(way, true)));
}

#[test]
fn nobody_is_avoided_when_all_are_slow() {
    WAYS.into_iter().for_each(|way| runs(2).for_each(|mut run| _ = run.all_nodes_are_slow(way)));
}

#[test]
fn distant_node_is_not_slow() {
    runs(2).for_each(|mut run| _ = run.one_node_is_far());
}

#[test]
fn holder_that_stalls_gets_a_hedged_write() {
    assert!(runs(4).map(|mut run| run.holder_stalls()).filter(|has_stalled| *has_stalled).count() > 0);
}
