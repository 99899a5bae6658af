use std::collections::BTreeSet;
use std::time::Duration;

use proto::ids::RingEpoch;
use proto::ring::{Member, Ring};

use super::forecast::{Bound, Forecast, Resource};
use super::*;

const MB: u64 = 1_000_000;
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Three equal nodes: drives of 500 MB/s and 1 ms, ports of 100 MB/s and 0.2 ms.
fn measured() -> Measurements {
    let mut found = Measurements::default();
    for node in NODES {
        let drive = DriveSpeed { path: "/data".into(), p50_us: 1000, p99_us: 2000, bytes_per_second: Some(500 * MB) };
        found.drives.insert(node, vec![drive]);
        found.cores.insert(node, vec![CoreSpeed { cipher_bytes: 4000 * MB, checksum_bytes: 4000 * MB }; 4]);
        for other in NODES.into_iter().filter(|other| *other != node) {
            found.paths.insert((node, other), PathSpeed { round_trip_us: 200, bytes_per_second: 100 * MB });
        }
    }
    found
}

fn set_drive(found: &mut Measurements, node: u64, megabytes: u64) {
    found.drives.get_mut(&NodeId(node)).unwrap()[0].bytes_per_second = Some(megabytes * MB);
}

fn forecast<T>(found: &Measurements, copies: u8, ask: impl FnOnce(Forecast<'_>) -> T) -> T {
    let ring = Ring::new(
        RingEpoch(1),
        NODES.map(|node| Member { voter: true, up: true, weight: 1, ..Member::new(node) }).to_vec(),
    );
    ask(Forecast { found, ring: &ring, copies, is_encrypted: true })
}

fn short(bound: Option<Bound>) -> (u64, Resource) {
    let bound = bound.unwrap();
    ((bound.bytes_per_second + MB / 2) / MB, bound.resource)
}

fn odd(found: &Measurements) -> Vec<String> {
    outliers::find(found, &NODES).iter().map(|outlier| format!("{}: {}", outlier.node, outlier.text)).collect()
}

#[test]
fn each_copy_passes_a_port_and_a_drive() {
    let mut found = measured();
    assert_eq!(forecast(&found, 2, |all| short(all.many_inboxes())), (109, Resource::Port));
    assert_eq!(forecast(&found, 3, |all| short(all.many_inboxes())), (100, Resource::Port));
    assert_eq!(forecast(&found, 2, |all| short(all.one_inbox(NodeId(1)))), (50, Resource::Port));
    set_drive(&mut found, 2, 40);
    assert_eq!(forecast(&found, 2, |all| short(all.many_inboxes())), (51, Resource::Drives));
    assert_eq!(forecast(&found, 2, |all| short(all.one_inbox(NodeId(1)))), (50, Resource::Port));
    assert_eq!(forecast(&found, 3, |all| short(all.one_inbox(NodeId(1)))), (33, Resource::Port));
    set_drive(&mut found, 2, 20);
    assert_eq!(forecast(&found, 3, |all| short(all.one_inbox(NodeId(1)))), (20, Resource::Drives));
}

#[test]
fn nothing_is_predicted_from_a_missing_figure() {
    let mut found = measured();
    found.drives.remove(&NodeId(3));
    assert_eq!(forecast(&found, 2, |all| all.many_inboxes()), None);
    assert_eq!(forecast(&found, 3, |all| all.one_inbox(NodeId(1))), None);
}

#[test]
fn commit_waits_for_a_majority_only() {
    let mut found = measured();
    found.drives.get_mut(&NodeId(3)).unwrap()[0].p50_us = 30_000;
    assert_eq!(forecast(&found, 2, |all| all.commit(NodeId(1))), Some(Duration::from_micros(1200)));
    assert_eq!(odd(&found), ["n3: a write to its log takes 30 ms, against 1.0 ms elsewhere"]);
}

#[test]
fn only_the_odd_node_is_marked() {
    let mut found = measured();
    set_drive(&mut found, 1, 5000);
    assert_eq!(odd(&found), [""; 0]);
    set_drive(&mut found, 2, 20);
    assert_eq!(odd(&found), ["n2: its drive /data writes 20.0 MB/s, against 500 MB/s elsewhere"]);
    let mut found = measured();
    for (_, path) in found.paths.iter_mut().filter(|((from, to), _)| from.0 == 3 || to.0 == 3) {
        path.bytes_per_second = 10 * MB;
    }
    let port = |way| format!("n3: its port {way} 10.0 MB/s, against 100 MB/s elsewhere");
    assert_eq!(odd(&found), ["sends", "receives"].map(port));
    let mut found = measured();
    found.paths.get_mut(&(NodeId(1), NodeId(2))).unwrap().bytes_per_second = MB;
    assert_eq!(odd(&found), ["n1: its path to n2 carries 1.0 MB/s, although both ports carry 100 MB/s"]);
}

#[test]
fn rounds_have_all_pairs_of_a_small_cluster_and_do_not_grow_with_a_large_one() {
    for count in [0, 1, 2, 3, 5, 9, 10, 300] {
        let rounds = run::rounds(count);
        assert!(rounds.len() <= 15, "{count} nodes take {} rounds", rounds.len());
        let pairs = BTreeSet::from_iter(rounds.iter().flatten());
        assert_eq!(pairs.len(), (count * count.saturating_sub(1) / 2).min(4 * count));
        for round in rounds {
            assert_eq!(BTreeSet::from_iter(round.iter().flat_map(|&(one, other)| [one, other])).len(), 2 * round.len());
        }
    }
}
