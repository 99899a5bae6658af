//! Nodes that come back at other addresses, and addresses at which they cannot be reached.

use std::fs;

use cluster::address::{free_ports, own_address};
use cluster::{Cluster, Ledger, Problem, Setup};
use heliograph::Routing;

use crate::setup::{TIMEOUT, helio, receive_and_check, register, send, shaped, three_nodes};

/// Sends one more image.
fn send_one(cluster: &Cluster, ledger: &mut Ledger, name: &str) {
    let sender = cluster.camera(Routing::Home);
    send(&sender, ledger, name, &["gallery"], 100_000);
}

/// Waits until every node is up, and all know each one by the addresses in its configuration.
fn wait_recorded(cluster: &mut Cluster) {
    cluster.wait_ready(TIMEOUT).unwrap();
    let recorded = |cluster: &mut Cluster| {
        for number in cluster.running() {
            for member in cluster.status(number)?.ring.members() {
                let config = fs::read_to_string(cluster.config_path(member.node.0)).unwrap();
                let own = format!("client = {:?}\npeer = {:?}\n", member.client_address, member.peer_address);
                if !config.split("[[members]]").next().unwrap().contains(&own) {
                    return Err(Problem(format!("node {number} knows {member:?}")));
                }
            }
        }
        Ok(())
    };
    cluster.wait_for("the addresses are recorded", TIMEOUT, recorded).unwrap();
}

/// Stops all nodes, and starts them at new addresses. Each list of members has the new addresses only of the nodes up to its own.
fn move_all(cluster: &mut Cluster) {
    let all = cluster.running();
    cluster.stop_all().unwrap();
    for &number in all.iter() {
        cluster.move_node(number, true).unwrap();
    }
    for &number in all.iter() {
        cluster.start_node(number).unwrap();
    }
    wait_recorded(cluster);
}

#[test]
fn cluster_works_again_when_all_nodes_have_moved_and_a_stale_list_does_no_harm() {
    let setup = Setup { nodes: 3, spare: 1, ..shaped() };
    let mut cluster = Cluster::start(setup).unwrap();
    let mut ledger = Ledger::default();
    cluster.join_node(4).unwrap();
    cluster.wait_ready(TIMEOUT).unwrap();
    register(&cluster, &["gallery"]);
    send_one(&cluster, &mut ledger, "before");
    move_all(&mut cluster);
    send_one(&cluster, &mut ledger, "moved");
    // The list of node 1 has the old addresses of nodes 2 and 3.
    cluster.stop(1).unwrap();
    cluster.start_node(1).unwrap();
    wait_recorded(&mut cluster);
    send_one(&cluster, &mut ledger, "stale");
    receive_and_check(&cluster, &ledger, "gallery");
}

#[test]
fn voters_that_joined_later_find_the_moved_cluster_by_their_join_address() {
    let mut cluster = Cluster::start(Setup { nodes: 1, spare: 2, ..shaped() }).unwrap();
    for number in [2, 3] {
        cluster.join_node(number).unwrap();
    }
    cluster.until_status(1, "all vote", |status| {
        status.ring.members().iter().filter(|member| member.voter && member.up).count() == 3
    });
    let mut ledger = Ledger::default();
    register(&cluster, &["gallery"]);
    send_one(&cluster, &mut ledger, "before");
    move_all(&mut cluster);
    send_one(&cluster, &mut ledger, "moved");
    receive_and_check(&cluster, &ledger, "gallery");
}

#[test]
fn nodes_may_swap_their_addresses() {
    let mut cluster = three_nodes();
    let mut ledger = Ledger::default();
    register(&cluster, &["gallery"]);
    send_one(&cluster, &mut ledger, "before");
    cluster.stop_all().unwrap();
    // Each node gets the addresses of the next one.
    let lines = |number: u64| {
        let address = cluster.address(number);
        format!("client = {:?}\npeer = {:?}\n", address.client, address.peer)
    };
    for number in cluster.numbers() {
        let text = fs::read_to_string(cluster.config_path(number)).unwrap();
        let text = (1..=3).fold(text, |text, node| text.replace(&lines(node), &format!("<{node}>")));
        let text = (1..=3).fold(text, |text, node| text.replace(&format!("<{node}>"), &lines(node % 3 + 1)));
        fs::write(cluster.config_path(number), text).unwrap();
    }
    cluster.start_all().unwrap();
    wait_recorded(&mut cluster);
    send_one(&cluster, &mut ledger, "swapped");
    receive_and_check(&cluster, &ledger, "gallery");
}

#[test]
fn address_at_which_a_node_is_not_reached_is_named_on_both_sides() {
    let mut cluster = Cluster::start(Setup { nodes: 1, spare: 1, ..shaped() }).unwrap();
    cluster.join_node(2).unwrap();
    cluster.wait_ready(TIMEOUT).unwrap();
    cluster.stop_all().unwrap();
    // Node 2 moves, and says that it is where nothing listens.
    cluster.move_node(2, true).unwrap();
    let ip = own_address();
    let wrong = format!("{ip}:{}", free_ports(ip, 1).unwrap()[0]);
    cluster.start_node(1).unwrap();
    cluster.start_node_with(2, &["--advertise-peer", &wrong]).unwrap();
    let named = |cluster: &mut Cluster| {
        for (number, words) in [(1, "n2 cannot be reached at"), (2, "no node has connected to it")] {
            let log = fs::read_to_string(cluster.log_path(number)).unwrap();
            let is_it = |line: &str| [words, &wrong, "advertise_peer"].iter().all(|part| line.contains(part));
            if !log.lines().any(is_it) {
                return Err(Problem(log));
            }
        }
        let status = helio(&cluster.client_addresses().join(","), &["status"]).stdout;
        let is_named = status.contains(&format!("may not reach it at {wrong}"));
        if is_named { Ok(()) } else { Err(Problem(status)) }
    };
    cluster.wait_for("the address is named", TIMEOUT, named).unwrap();
}
