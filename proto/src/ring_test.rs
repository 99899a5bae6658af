//! The promises of the ring: it balances clients, moves few of them, and is the same everywhere and in every version.

use std::collections::BTreeSet;

use crate::ids::{CoreId, Incarnation, NodeId, RingEpoch};
use crate::ring::{Member, Ring, core_of, first_serving_core, serving_core};

fn member(node: u64) -> Member {
    Member { voter: node <= 3, client_address: format!("h{node}:1"), ..Member::new(NodeId(node)) }
}

fn ring_with_down(nodes: u64, down: &[u64]) -> Ring {
    let members = (1..=nodes).map(|node| Member { up: !down.contains(&node), ..member(node) }).collect();
    Ring::new(RingEpoch(1), members)
}

fn clients(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("client-{number}"))
}

fn home(ring: &Ring, client: &str) -> u64 {
    ring.home(client).expect("a node that is up").node.0
}

fn successors(ring: &Ring, client: &str) -> Vec<u64> {
    ring.successors(client).map(|member| member.node.0).collect()
}

#[test]
fn clients_are_balanced_by_weight() {
    for weights in [vec![1, 1, 1], vec![1; 100], vec![1, 2, 3, 4], vec![0, 16, 1]] {
        let members = (1..).zip(&weights).map(|(node, &weight)| Member { weight, ..member(node) }).collect();
        let ring = Ring::new(RingEpoch(1), members);
        let mut counts = vec![0u32; weights.len()];
        clients(100_000).for_each(|client| counts[home(&ring, &client) as usize - 1] += 1);
        for ((_, share), count) in ring.shares().zip(counts) {
            let expected = 100_000.0 * share;
            // Five standard deviations.
            assert!(
                (f64::from(count) - expected).abs() <= 5.0 * expected.sqrt(),
                "{weights:?}: {count} for {expected}"
            );
        }
    }
}

#[test]
fn shares_sum_to_one() {
    for (nodes, down) in
        [(1, vec![]), (2, vec![2]), (3, vec![]), (100, vec![5, 50]), (10, vec![1, 2, 3, 4, 5, 6, 7, 8, 9])]
    {
        let ring = ring_with_down(nodes, &down);
        let sum: f64 = ring.shares().map(|(_, share)| share).sum();
        assert!((sum - 1.0).abs() < 1e-9, "{nodes} nodes without {down:?}: {sum}");
        assert!(ring.shares().all(|(node, share)| (share == 0.0) == down.contains(&node.0)));
    }
    assert!(ring_with_down(2, &[1, 2]).shares().all(|(_, share)| share == 0.0));
}

#[test]
fn only_clients_of_a_failed_node_move_and_they_go_to_its_successor() {
    for (nodes, failed) in [(3, 2), (10, 7), (40, 1)] {
        let before = ring_with_down(nodes, &[]);
        let after = ring_with_down(nodes, &[failed]);
        let mut moved = 0;
        for client in clients(5_000) {
            let order = successors(&before, &client);
            if order[0] == failed {
                assert_eq!(home(&after, &client), order[1], "{client} goes to the node that has its bytes");
                moved += 1;
            } else {
                assert_eq!(home(&after, &client), order[0], "{client} stays");
            }
            let rest: Vec<u64> = order.into_iter().filter(|&node| node != failed).collect();
            assert_eq!(successors(&after, &client), rest, "{client}");
        }
        assert!(moved > 0, "some clients of node {failed} were drawn");
    }
}

#[test]
fn clients_of_a_failed_node_spread_over_the_others() {
    let (before, after) = (ring_with_down(10, &[]), ring_with_down(10, &[7]));
    let mut heirs: Vec<u64> =
        clients(5_000).filter(|client| home(&before, client) == 7).map(|client| home(&after, &client)).collect();
    heirs.sort_unstable();
    heirs.dedup();
    assert_eq!(heirs, [1, 2, 3, 4, 5, 6, 8, 9, 10]);
}

#[test]
fn clients_move_only_to_a_new_node() {
    let (before, after) = (ring_with_down(9, &[]), ring_with_down(10, &[]));
    let mut moved = 0;
    for client in clients(5_000) {
        let (old, new) = (home(&before, &client), home(&after, &client));
        assert!(new == old || new == 10, "{client} from {old} to {new}");
        moved += usize::from(new != old);
    }
    assert!((250..1_000).contains(&moved), "{moved} of 5000 moved to one node of ten");
}

#[test]
fn weights_move_clients_only_to_and_from_the_changed_node() {
    let members = (1..=6).map(|node| Member { weight: 2, ..member(node) }).collect();
    let mut before = Ring::new(RingEpoch(1), members);
    for (node, weight) in [(3, 4), (3, 1), (5, 0), (7, 3), (5, 2), (6, 0), (7, 0)] {
        let after = before.with(RingEpoch(2), Member { weight, ..member(node) });
        for client in clients(2_000) {
            let (old, new) = (home(&before, &client), home(&after, &client));
            assert!(old == new || old == node || new == node, "{client} from {old} to {new}, node {node} has {weight}");
        }
        let seats: Vec<NodeId> = after.seats().collect();
        let members = after.members().iter().map(|member| Member::clone(member)).collect();
        assert_eq!(Ring::with_seats(RingEpoch(2), members, &seats).as_ref(), Some(&after));
        before = after;
    }
}

#[test]
fn removing_a_node_without_seats_moves_nobody() {
    let all: Vec<String> = clients(1000).collect();
    let drained = ring_with_down(9, &[]).with(RingEpoch(2), Member { weight: 0, ..member(4) });
    let removed = drained.without(RingEpoch(3), NodeId(4));
    assert!(all.iter().all(|client| home(&drained, client) == home(&removed, client)));
    assert!(removed.member(NodeId(4)).is_none() && removed.members().len() == 8);
    let again = Ring::with_seats(
        RingEpoch(3),
        removed.members().iter().map(|member| (**member).clone()).collect(),
        &removed.seats().collect::<Vec<_>>(),
    );
    assert_eq!(again, Some(removed));
}

#[test]
fn successors_are_in_different_zones_and_the_home_does_not_depend_on_them() {
    let zones = |count: u64| {
        let member = |node| Member { zone: format!("z{}", node % count), ..member(node) };
        Ring::new(RingEpoch(1), (1..=12).map(member).collect())
    };
    let plain = ring_with_down(12, &[]);
    for client in clients(500) {
        for count in [2, 3, 4] {
            let ring = zones(count);
            let order = successors(&ring, &client);
            assert_eq!(order[0], home(&plain, &client));
            for round in order.chunks(count as usize) {
                let mut zones: Vec<u64> = round.iter().map(|node| node % count).collect();
                zones.sort_unstable();
                assert_eq!(zones, (0..count).collect::<Vec<_>>(), "{client}: {order:?}");
            }
        }
    }
}

#[test]
fn next_copy_goes_to_another_zone_if_one_is_free() {
    let zones = ["cellar", "cellar", "cellar", "roof"];
    let members = (1..).zip(zones).map(|(node, zone)| Member { zone: zone.to_owned(), ..member(node) }).collect();
    let ring = Ring::new(RingEpoch(1), members);
    for client in clients(100) {
        let next = |holders: &[u64], taken: u64| {
            let holders: Vec<NodeId> = holders.iter().copied().map(NodeId).collect();
            ring.next_holder(&client, &holders, |member| member.node.0 != taken).map(|member| member.node.0)
        };
        assert_eq!(next(&[2], 0), Some(4));
        assert!(next(&[2], 4).is_some_and(|node| node == 1 || node == 3));
        assert!(next(&[4], 0).is_some_and(|node| node < 4));
        assert_eq!(next(&[1, 2, 4], 3), None);
    }
}

#[test]
fn nodes_of_weight_0_are_the_last_resort() {
    let members = (1..=5).map(|node| Member { weight: u8::from(node > 2), ..member(node) }).collect();
    let mut ring = Ring::new(RingEpoch(1), members);
    for client in clients(100) {
        let mut order = successors(&ring, &client);
        order[..3].sort_unstable();
        order[3..].sort_unstable();
        assert_eq!(order, [3, 4, 5, 1, 2]);
    }
    for node in 3..=5 {
        ring = ring.with(RingEpoch(2), Member { up: false, ..member(node) });
    }
    let homes: BTreeSet<u64> = clients(100).map(|client| home(&ring, &client)).collect();
    assert_eq!(homes, BTreeSet::from([1, 2]));
}

#[test]
fn home_info_names_the_next_nodes_and_all_voters() {
    let ring = ring_with_down(20, &[2]);
    for client in clients(100) {
        let home_info = ring.home_info(&client);
        let found: Vec<u64> = home_info.contacts.iter().map(|contact| contact.node.0).collect();
        assert_eq!(found[..4], successors(&ring, &client)[..4]);
        assert!((1..=3).all(|voter| found.contains(&voter)) && found.len() <= 7, "{found:?}");
        assert_eq!(home_info.home().map(|home| home.node.0), Some(home(&ring, &client)));
    }
    assert_eq!(ring_with_down(3, &[1, 2, 3]).home_info("gallery").home(), None);
}

#[test]
fn order_of_members_and_their_addresses_do_not_matter() {
    let forward = Ring::new(RingEpoch(1), (1..=20).map(member).collect());
    let backward = Ring::new(RingEpoch(1), (1..=20).rev().map(member).collect());
    assert_eq!(forward, backward);
    let renamed = Ring::new(
        RingEpoch(2),
        (1..=20)
            .map(|node| Member { client_address: String::new(), incarnation: Incarnation(9), ..member(node) })
            .collect(),
    );
    for client in clients(500) {
        assert_eq!(successors(&forward, &client), successors(&renamed, &client));
    }
}

#[test]
fn duplicate_member_counts_once() {
    let twice = Ring::new(RingEpoch(1), [1, 2, 3, 2].map(member).to_vec());
    assert_eq!(twice, ring_with_down(3, &[]));
}

#[test]
fn ring_without_a_node_that_is_up_has_no_home() {
    for ring in [Ring::default(), ring_with_down(3, &[1, 2, 3])] {
        assert_eq!(ring.home("gallery"), None);
        assert!(ring.successors("gallery").next().is_none());
    }
}

#[test]
fn successors_begin_with_the_home_and_name_each_node_once() {
    let ring = ring_with_down(10, &[4]);
    for client in clients(500) {
        let mut order = successors(&ring, &client);
        assert_eq!(order[0], home(&ring, &client));
        for count in [0, 1, 3, 9, 10, usize::MAX] {
            let first: Vec<u64> = ring.successors(&client).take(count).map(|member| member.node.0).collect();
            assert_eq!(first, order[..count.min(9)], "the first {count}");
        }
        order.sort_unstable();
        assert_eq!(order, [1, 2, 3, 5, 6, 7, 8, 9, 10]);
    }
}

#[test]
fn members_are_found_by_node_id() {
    let ring = ring_with_down(10, &[4]);
    assert_eq!(ring.member(NodeId(4)).map(|member| member.up), Some(false));
    assert_eq!(ring.member(NodeId(11)), None);
    assert_eq!(ring.epoch(), RingEpoch(1));
    assert!(ring.members().is_sorted_by_key(|member| member.node));
}

#[test]
fn clients_are_balanced_over_cores() {
    for cores in [1u16, 2, 3, 8, 64] {
        let mut counts = vec![0usize; usize::from(cores)];
        clients(64_000).for_each(|client| counts[usize::from(core_of(&client, cores).0)] += 1);
        let even = 64_000 / usize::from(cores);
        assert!(counts.iter().all(|&count| count > even * 8 / 10 && count < even * 12 / 10), "{cores}: {counts:?}");
    }
}

#[test]
fn from_four_cores_on_only_the_clients_of_core_0_move_and_evenly() {
    for cores in [1u16, 3, 4, 8] {
        let mut counts = vec![0usize; usize::from(cores)];
        for client in clients(24_000) {
            let (before, now) = (core_of(&client, cores), serving_core(&client, cores));
            assert_eq!(before != now, cores >= 4 && before == CoreId(0), "{client} with {cores}");
            counts[usize::from(now.0)] += 1;
        }
        let serving = &counts[usize::from(first_serving_core(cores).0)..];
        assert!(serving.iter().all(|count| count * serving.len() > 24_000 * 9 / 10), "{counts:?}");
    }
}

#[test]
fn clients_move_only_to_a_new_core() {
    for client in clients(5_000) {
        let (old, new) = (core_of(&client, 7), core_of(&client, 8));
        assert!(new == old || new == CoreId(7), "{client} from {old} to {new}");
    }
}

#[test]
fn clients_of_one_node_are_balanced_over_its_cores() {
    // The hashes for nodes and cores must be independent, or a node would use only some of its cores.
    let ring = ring_with_down(4, &[]);
    let mut counts = [0usize; 4];
    clients(20_000)
        .filter(|client| home(&ring, client) == 3)
        .for_each(|client| counts[usize::from(core_of(&client, 4).0)] += 1);
    let all: usize = counts.iter().sum();
    assert!(counts.iter().all(|&count| count > all / 5 && count < all / 3), "{counts:?}");
}

/// These values must never change: all other nodes and clients compute the same ones.
#[test]
fn ring_is_the_same_in_every_version() {
    let ring = ring_with_down(5, &[]);
    let found: Vec<String> = ["gallery", "archive", "camera-1", "b", "X.y_z-0"]
        .iter()
        .map(|client| {
            format!("{client} {:?} {} {}", successors(&ring, client), core_of(client, 4), core_of(client, 64))
        })
        .collect();
    assert_eq!(
        found,
        [
            "gallery [4, 2, 5, 1, 3] c2 c26",
            "archive [5, 4, 1, 2, 3] c1 c8",
            "camera-1 [5, 3, 2, 1, 4] c2 c37",
            "b [4, 2, 3, 5, 1] c0 c28",
            "X.y_z-0 [2, 1, 3, 4, 5] c0 c20",
        ]
    );
}

#[test]
fn slow_node_comes_last_and_serves_when_nobody_else_does() {
    let slow = |ring: Ring| ring.with(RingEpoch(2), Member { slow: true, ..member(2) });
    let (avoiding, without, alone) =
        (slow(ring_with_down(4, &[])), ring_with_down(4, &[2]), slow(ring_with_down(4, &[1, 3, 4])));
    let order = |ring: &Ring, name: &str| ring.successors(name).map(|member| member.node.0).collect::<Vec<_>>();
    for name in (0..100).map(|number| format!("gallery{number}")) {
        assert_eq!(order(&avoiding, &name), [order(&without, &name), vec![2]].concat());
        assert_eq!(avoiding.home(&name), without.home(&name));
        assert_eq!(alone.home(&name).map(|home| home.node), Some(NodeId(2)));
    }
    assert!(avoiding.shares().eq(without.shares()));
    assert_eq!(alone.shares().nth(1), Some((NodeId(2), 1.0)));
}
