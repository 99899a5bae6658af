use proto::load::{CoreLoad, PeerLoad};

use super::*;

const SECOND: u64 = 1_000_000;

/// One second of three nodes with four cores. Node 1 leads, and node 2 accepts 100 images, four at a time.
fn cluster() -> [LoadCounters; 3] {
    let node = |own| LoadCounters {
        elapsed_us: SECOND,
        cores: vec![CoreLoad { running_us: SECOND / 5, runnable_us: 0 }; 4],
        drives: vec![DriveLoad { path: "/data".into(), ..DriveLoad::default() }],
        peers: (1..=3).filter(|node| *node != own).map(|node| peer(node, 0)).collect(),
        ..LoadCounters::default()
    };
    let mut nodes = [1, 2, 3].map(node);
    nodes[1] = LoadCounters {
        loaded_us: SECOND,
        accepted_images: 100,
        delivered_images: 100,
        arrivals: 100,
        acceptance_us: 4 * SECOND,
        storing_us: 4 * SECOND,
        bytes_from_clients: 5_000_000,
        bytes_to_nodes: 12_500_000,
        ..nodes[1].clone()
    };
    nodes
}

fn peer(node: u64, queueing_us: u64) -> PeerLoad {
    PeerLoad { node: NodeId(node), receiving_us: 0, round_trips: 1, queueing_us }
}

/// All pings of that node wait in its port.
fn delay_port(nodes: &mut [LoadCounters; 3], port: u64) {
    for (load, own) in nodes.iter_mut().zip(1..) {
        for peer in load.peers.iter_mut().filter(|peer| own == port || peer.node.0 == port) {
            peer.queueing_us += 50_000;
        }
    }
}

fn fill_path(nodes: &mut [LoadCounters; 3], from: u64, to: usize) {
    nodes[to - 1].peer(NodeId(from)).unwrap().receiving_us = SECOND;
}

fn fill_drive(load: &mut LoadCounters) {
    load.drives[0] = DriveLoad {
        busy_us: SECOND,
        writes: 100,
        write_bytes: 20_000_000,
        write_us: 4 * SECOND,
        ..load.drives[0].clone()
    };
}

/// `expected` is the kind, the nodes and a part of the reason; or nothing.
fn check(change: impl FnOnce(&mut [LoadCounters; 3]), expected: &str) {
    let mut nodes = cluster();
    change(&mut nodes);
    let loads = Vec::from_iter((1..).map(NodeId).zip(&nodes));
    let Some(found) = Bottleneck::find(&loads, NodeId(1)) else { return assert_eq!(expected, "") };
    let (head, part) = expected.split_once(": ").unwrap_or(("nothing", ""));
    assert_eq!(format!("{} {}", found.kind(), node_list(&found.nodes())).trim(), head, "{found:?}");
    let sentence = format!("{}; {}", found.reason(), found.remedy());
    assert!(sentence.contains(part), "{sentence}");
}

#[test]
fn cluster_that_keeps_up_has_no_bottleneck() {
    check(|_| {}, "");
    assert_eq!(Bottleneck::find(&[], NodeId(0)), None);
}

#[test]
fn background_work_in_an_idle_cluster_is_no_bottleneck() {
    check(
        |nodes| {
            nodes[1] = nodes[0].clone();
            nodes[0].cores[0].running_us = SECOND;
            fill_drive(&mut nodes[2]);
        },
        "",
    );
}

#[test]
fn full_core_is_named_before_what_it_slows_down() {
    let full = |nodes: &mut [LoadCounters; 3]| {
        nodes[1].cores[2].running_us = SECOND;
        fill_drive(&mut nodes[1]);
        fill_path(nodes, 2, 3);
    };
    check(full, "core n2: core 2 of n2, which works for 100 %");
    check(|nodes| nodes[2].cores[1].runnable_us = SECOND / 2, "core n3: raise its CPU quota");
    let starved = |nodes: &mut [LoadCounters; 3]| {
        nodes[2].cores[1].runnable_us = SECOND / 2;
        fill_drive(&mut nodes[1]);
    };
    check(starved, "drive n2: /data");
    let beside_the_leader = |leader_us| {
        move |nodes: &mut [LoadCounters; 3]| {
            nodes[0].cores[0].running_us = leader_us;
            nodes[2].cores[0].running_us = SECOND;
        }
    };
    check(beside_the_leader(SECOND * 95 / 100), "leader n1: 95 %");
    check(beside_the_leader(SECOND * 82 / 100), "core n3: 100 %");
    check(|nodes| nodes[2].cores[0].running_us = SECOND, "core n3: more cores");
    check(|nodes| nodes[0].cores[0].running_us = SECOND, "leader n1: linked clusters");
    check(
        |nodes| nodes[0].cores = vec![CoreLoad { running_us: SECOND, runnable_us: 0 }],
        "leader n1: four or more cores",
    );
}

#[test]
fn drive_is_full_only_if_requests_queue() {
    check(|nodes| fill_drive(&mut nodes[2]), "drive n3: /data of n3, which moves 20.0 MB/s with a wait of 40 ms;");
    check(|nodes| nodes.iter_mut().for_each(fill_drive), "drive n3: and by 2 other drives");
    let changed = |change: fn(&mut DriveLoad)| {
        move |nodes: &mut [LoadCounters; 3]| {
            fill_drive(&mut nodes[2]);
            change(&mut nodes[2].drives[0]);
        }
    };
    check(changed(|drive| drive.write_us = SECOND), "");
    check(changed(|drive| drive.writes = 10_000), "");
    check(changed(|drive| drive.busy_us = SECOND / 10), "");
}

#[test]
fn pings_tell_which_end_of_a_full_path_is_the_cause() {
    let with_ports = |ports: &'static [u64]| {
        move |nodes: &mut [LoadCounters; 3]| {
            fill_path(nodes, 2, 3);
            for port in ports {
                delay_port(nodes, *port);
            }
        }
    };
    check(with_ports(&[2]), "port n2: the network port of n2, at 5.0 MB/s in and 12.5 MB/s out");
    check(with_ports(&[3]), "port n3: port of n3");
    check(with_ports(&[1, 2, 3]), "port n2 n3: ports of n2 n3, at up to");
    check(with_ports(&[]), "network n2 n3: the connection from n2 to n3");
}

#[test]
fn port_without_a_common_queue_is_found_by_its_paths() {
    let full = |nodes: &mut [LoadCounters; 3]| {
        fill_path(nodes, 2, 3);
        nodes[1].to_receiver_us = SECOND;
    };
    check(full, "port n2: port of n2");
}

#[test]
fn thin_line_of_a_client_is_not_blamed_on_its_node() {
    check(|nodes| nodes[1].from_sender_us = SECOND, "network n2: from a sender to n2; check that sender's uplink");
    let beside_a_busy_node = |nodes: &mut [LoadCounters; 3]| {
        nodes[1].from_sender_us = SECOND;
        nodes[1].to_receiver_us = SECOND;
        delay_port(nodes, 2);
    };
    check(beside_a_busy_node, "network n2: from a sender to n2");
    check(|nodes| nodes[1].to_receiver_us = SECOND, "network n2: from n2 to a receiver");
}

#[test]
fn receiver_is_named_first_only_if_most_images_pile_up() {
    let behind = |growth| {
        move |nodes: &mut [LoadCounters; 3]| {
            nodes[1].receiver_full_us = SECOND;
            nodes[0].backlog_rise = growth;
            fill_drive(&mut nodes[2]);
        }
    };
    check(behind(80), "receiver n2: a receiver at n2: the backlog grows by 80 images a second");
    check(behind(10), "drive n3: /data");
    check(|nodes| nodes[1].receiver_full_us = SECOND, "receiver n2: for which images wait");
    let thin = |nodes: &mut [LoadCounters; 3]| {
        nodes[1].receiver_full_us = SECOND;
        nodes[1].to_receiver_us = SECOND;
        nodes[0].backlog_rise = 80;
    };
    check(thin, "network n2: downlink");
    check(|nodes| nodes[0].backlog_rise = 30, "receiver: receivers or workers");
    check(|nodes| nodes[0].backlog_rise = 10, "");
    check(|nodes| nodes[2].backlog_rise = 100_000, "");
}

#[test]
fn senders_that_wait_for_each_acceptance_are_the_limit() {
    check(|nodes| nodes[1].prompt_arrivals = 95, "senders: 4 images under way, each accepted after 40 ms");
    let far = |turnaround_us| {
        move |nodes: &mut [LoadCounters; 3]| {
            nodes[1] = LoadCounters {
                prompt_arrivals: 100,
                acceptance_us: SECOND / 10,
                storing_us: 0,
                turnaround_us,
                ..nodes[1].clone()
            };
        }
    };
    check(far(SECOND * 9 / 10), "senders: 1 image under way");
    check(far(SECOND / 100), "");
}

#[test]
fn senders_that_wait_for_a_drive_or_port_that_is_often_full_are_not_blamed() {
    let drive = |prompt_arrivals| {
        move |nodes: &mut [LoadCounters; 3]| {
            nodes[1].prompt_arrivals = prompt_arrivals;
            fill_drive(&mut nodes[2]);
            nodes[2].drives[0].busy_us = SECOND * 7 / 10;
        }
    };
    check(drive(100), "drive n3: /data");
    check(drive(0), "");
    let path = |is_delayed| {
        move |nodes: &mut [LoadCounters; 3]| {
            nodes[1].prompt_arrivals = 100;
            nodes[2].peer(NodeId(2)).unwrap().receiving_us = SECOND * 7 / 10;
            if is_delayed {
                delay_port(nodes, 2);
            }
        }
    };
    check(path(true), "port n2: port of n2");
    check(path(false), "senders: window");
}

#[test]
fn load_that_has_just_begun_is_not_blamed_on_the_senders() {
    check(|nodes| nodes[1] = LoadCounters { prompt_arrivals: 100, loaded_us: SECOND / 2, ..nodes[1].clone() }, "");
}

#[test]
fn long_wait_without_a_cause_is_admitted() {
    let slow = |nodes: &mut [LoadCounters; 3]| {
        nodes[1].prompt_arrivals = 100;
        nodes[1].committing_us = 116 * SECOND;
    };
    check(slow, "unknown: images wait 1.2 s, mostly for the leader, and the nodes cannot tell why");
}
