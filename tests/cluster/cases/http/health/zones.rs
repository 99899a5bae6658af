//! Copies and votes follow the zones, until the loss of one is survived.

use super::operator::Operator;
use crate::setup::TIMEOUT;

fn name(operator: &mut Operator, zone: &str, nodes: &[u64]) {
    for number in nodes.iter() {
        operator.set(&format!("--node {number} --zone {zone}"));
    }
}

#[test]
fn zone_that_had_all_copies_and_most_votes_can_be_lost_once_the_cluster_is_healthy() {
    let mut operator = Operator::start(3);
    let north = operator.send(5, 50_000);
    let south = 6 - north[0] - north[1];
    operator.set(&format!("--node {south} --weight 0"));
    name(&mut operator, "north", &north);
    name(&mut operator, "south", &[south]);
    operator.sees("copies_in_one_zone", "wait");
    operator.sees("one_zone_stores", "a weight above 0");
    operator.set(&format!("--node {south} --weight 1"));
    assert_eq!(operator.sees("voters_in_one_zone", "three zones")["survives"]["zone"], false);
    operator.cluster.join_node(4).unwrap();
    operator.cluster.wait_ready(TIMEOUT).unwrap();
    operator.sees("no_zone", "--zone NAME");
    operator.helio("cluster set --node 4 --zone <west>").fails(3, "zone");
    name(&mut operator, "west", &[4]);
    operator.set("--copies 1");
    operator.sees("one_zone_stores", "--copies 2");
    operator.set("--copies 2");
    assert_eq!(operator.healthy()["survives"]["zone"], true);
    operator.cluster.kill_together(&north).unwrap();
    operator.send(1, 50_000);
    operator.receive_all();
}

#[test]
fn images_that_were_accepted_while_the_other_zones_were_down_move_there() {
    let mut operator = Operator::start(5);
    operator.set("--voters 5 --copies 2");
    name(&mut operator, "north", &[1, 2, 3]);
    name(&mut operator, "south", &[4]);
    name(&mut operator, "west", &[5]);
    operator.sees("voters_in_one_zone", "--voters 3");
    operator.cluster.kill_together(&[4, 5]).unwrap();
    operator.send(5, 50_000);
    operator.sees("copies_in_one_zone", "wait");
    operator.cluster.start_all().unwrap();
    operator.set("--voters 3");
    assert_eq!(operator.healthy()["survives"]["zone"], true);
    operator.cluster.kill_together(&[1, 2, 3]).unwrap();
    operator.receive_all();
}

#[test]
fn five_voters_are_spread_once_another_zone_gets_a_node() {
    let mut operator = Operator::start(5);
    operator.set("--voters 5");
    name(&mut operator, "north", &[1, 2, 3]);
    name(&mut operator, "south", &[4]);
    name(&mut operator, "west", &[5]);
    operator.sees("voters_in_one_zone", "add nodes in other zones");
    operator.cluster.join_node(6).unwrap();
    operator.sees("no_zone", "--zone");
    name(&mut operator, "west", &[6]);
    assert_eq!(operator.healthy()["survives"]["zone"], true);
}
