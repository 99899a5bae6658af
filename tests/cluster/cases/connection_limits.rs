//! Clients that open connections without end cannot take the file descriptors that a node needs for its own files.

use std::net::TcpStream;

use cluster::nodes::NodeLocation;
use cluster::process::allow_files;
use cluster::{Cluster, Ledger, Setup};
use heliograph::Sender;

use crate::setup::{TIMEOUT, receive_and_check, register, send, shaped};

/// Maximum open files of each node.
const LIMIT: usize = 200;
/// Connections to each port of each node: more than its limit.
const CROWD: usize = 220;

#[test]
fn crowd_at_both_ports_leaves_descriptors_for_files() {
    allow_files(2048).unwrap();
    // Under this limit, the peers of a node with more cores could not all connect.
    let mut setup = Setup { cores: 1, ..shaped() };
    // Sets the soft and the hard limit: a node would raise the soft one to the hard one.
    let prefix = ["sh", "-c", &format!("ulimit -n {LIMIT} && exec \"$@\""), "sh"].map(str::to_owned).to_vec();
    setup.locations =
        (0..setup.nodes).map(|_| NodeLocation { prefix: prefix.clone(), ..NodeLocation::default() }).collect();
    let mut cluster = Cluster::start(setup).unwrap();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    let senders: Vec<Sender> = cluster
        .numbers()
        .into_iter()
        .map(|number| Sender::connect(cluster.options_of(number, TIMEOUT), "camera").unwrap())
        .collect();
    let mut crowd = Vec::new();
    for number in cluster.numbers() {
        let addresses = cluster.address(number).clone();
        for address in [&addresses.client, &addresses.peer] {
            crowd.extend((0..CROWD).map(|_| TcpStream::connect(address).unwrap()));
        }
    }
    // Several chunk files on each holder, and several segments of the log.
    for image in 0..24 {
        let sender = &senders[image % senders.len()];
        send(sender, &mut ledger, &format!("image-{image}"), &["gallery"], 8 << 20);
    }
    cluster.check_alive().unwrap();
    drop(crowd);
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}
