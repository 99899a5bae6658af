//! One slow node slows nobody.

use sim::faults::Fault;

use crate::bad_days::runs;

const WAYS: [Fault; 2] = [Fault::Pauses, Fault::DyingDisk];

#[test]
fn slow_follower_is_avoided_unless_it_is_needed() {
    for way in WAYS {
        for mut run in runs(2) {
            run.one_node_is_slow(way, false);
        }
    }
}

#[test]
fn slow_leader_is_replaced() {
    for way in WAYS {
        for mut run in runs(2) {
            run.one_node_is_slow(way, true);
        }
    }
}

#[test]
fn sender_that_connects_after_the_mark_leaves_the_slow_node() {
    for mut run in runs(2) {
        run.senders_begin_at_a_slow_node(Fault::Pauses);
    }
}

#[test]
fn nobody_is_avoided_when_all_are_slow() {
    for way in WAYS {
        for mut run in runs(2) {
            run.all_nodes_are_slow(way);
        }
    }
}

#[test]
fn distant_node_is_not_slow() {
    for mut run in runs(2) {
        run.one_node_is_far();
    }
}

#[test]
fn holder_that_stalls_gets_a_hedged_write() {
    assert!(runs(4).map(|mut run| run.holder_stalls()).filter(|has_stalled| *has_stalled).count() > 0);
}
