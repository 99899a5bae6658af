//! Nodes that always start with the same flags, as under Kubernetes.

use std::fs;

use cluster::{Cluster, Ledger, Setup};
use heliograph::Routing;

use crate::rejoin::wait_whole;
use crate::setup::{TIMEOUT, helio_words, receive_and_check, register, send, shaped, wait_enabled};

const AUTO_JOIN: [&str; 1] = ["--auto-join"];

/// Three nodes and a spare one, with images for `gallery`. Also returns a node that stores the last image.
fn start_with_images(settings: &[&str]) -> (Cluster, Ledger, u64) {
    let settings = settings.iter().map(|line| (*line).to_owned()).collect();
    let mut cluster = Cluster::prepare(Setup { nodes: 3, spare: 1, settings, ..shaped() }).unwrap();
    for number in 1..=3 {
        cluster.start_node_with(number, &AUTO_JOIN).unwrap();
    }
    cluster.wait_ready(TIMEOUT).unwrap();
    wait_enabled(&mut cluster, 1);
    register(&cluster, &["gallery"]);
    let sender = cluster.camera(Routing::Any);
    let mut ledger = Ledger::new();
    let receipts = (0..10).map(|image| send(&sender, &mut ledger, &format!("image-{image}"), &["gallery"], 20_000));
    let holder = receipts.last().unwrap().holders[0].address.node.0;
    (cluster, ledger, holder)
}

#[test]
fn same_flags_form_restart_rejoin_and_join() {
    let (mut cluster, ledger, victim) = start_with_images(&[]);
    cluster.kill(victim).unwrap();
    cluster.start_node_with(victim, &AUTO_JOIN).unwrap();
    wait_whole(&mut cluster, victim, 1);

    cluster.kill(victim).unwrap();
    cluster.wipe(victim).unwrap();
    cluster.start_node_with(victim, &AUTO_JOIN).unwrap();
    wait_whole(&mut cluster, victim, 2);

    let first = fs::read_to_string(cluster.config_path(1)).unwrap();
    let fourth = first.replacen("node = 1", "node = 4", 1).replace("/node1", "/node4").replace("/node-1", "/node-4");
    fs::write(cluster.config_path(4), fourth).unwrap();
    let member =
        |number| format!("--member={number}={},{}", cluster.address(number).client, cluster.address(number).peer);
    let flags: Vec<String> = (1..=4).map(member).chain(AUTO_JOIN.map(str::to_owned)).collect();
    cluster.start_node_with(4, &flags.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    wait_whole(&mut cluster, 4, 1);
    assert_eq!(cluster.status(4).unwrap().ring.members().len(), 4);
    receive_and_check(&cluster, &ledger, "gallery");
}

#[test]
fn new_directory_does_not_replace_one_with_last_copies() {
    let (mut cluster, ledger, victim) = start_with_images(&["copies = 1"]);
    cluster.kill(victim).unwrap();
    let paths = cluster.drive_paths(victim);
    for path in paths.iter() {
        fs::rename(path, path.with_extension("away")).unwrap();
    }
    cluster.start_node_with(victim, &AUTO_JOIN).unwrap();
    assert_eq!(cluster.wait_ended(victim, TIMEOUT).unwrap().code(), Some(5));
    cluster.until_logged(victim, "has the last copies of");

    cluster.wipe(victim).unwrap();
    for path in paths.iter() {
        fs::rename(path.with_extension("away"), path).unwrap();
    }
    cluster.start_node_with(victim, &AUTO_JOIN).unwrap();
    wait_whole(&mut cluster, victim, 1);
    receive_and_check(&cluster, &ledger, "gallery");

    cluster.kill(victim).unwrap();
    cluster.wipe(victim).unwrap();
    cluster.start_node_with(victim, &["--auto-join", "--lose"]).unwrap();
    wait_whole(&mut cluster, victim, 2);
}

#[test]
fn node_that_starts_before_its_cluster_ends_and_then_rejoins() {
    let (mut cluster, ledger, victim) = start_with_images(&[]);
    cluster.kill_together(&[1, 2, 3]).unwrap();
    cluster.wipe(victim).unwrap();
    cluster.start_node_with(victim, &AUTO_JOIN).unwrap();
    cluster.until_logged(victim, "this node is new");
    for number in (1..=3).filter(|number| *number != victim) {
        cluster.start_node_with(number, &AUTO_JOIN).unwrap();
    }
    assert_eq!(cluster.wait_ended(victim, TIMEOUT).unwrap().code(), Some(5));
    cluster.start_node_with(victim, &AUTO_JOIN).unwrap();
    wait_whole(&mut cluster, victim, 2);
    receive_and_check(&cluster, &ledger, "gallery");
}

#[test]
fn nodes_that_wait_until_they_can_stop_take_turns() {
    let (mut cluster, ..) = start_with_images(&[]);
    let nodes = &cluster.client_addresses().join(",");
    cluster.kill(2).unwrap();
    helio_words(nodes, "cluster can-stop 1 --wait 2").fails(3, "do not stop");
    helio_words(nodes, "cluster can-stop 9 --wait 1h").fails(3, "no such node");
    std::thread::scope(|scope| {
        let [first, third] = ["cluster can-stop 1 --wait 60", "cluster can-stop 3 --wait 120"]
            .map(|words| scope.spawn(move || helio_words(nodes, words)));
        cluster.start_node(2).unwrap();
        first.join().unwrap().ok();
        cluster.kill(1).unwrap();
        helio_words(nodes, "cluster can-stop 3 --wait 3").fails(3, "do not stop");
        assert!(!third.is_finished(), "both nodes got their yes together");
        cluster.start_node(1).unwrap();
        third.join().unwrap().ok();
    });
    cluster.kill_together(&[1, 2, 3]).unwrap();
    helio_words(nodes, "cluster can-stop 2 --wait 1h --timeout 1").fails(4, "no node answered");
}

/// As in a pod after an uninstall: the nodes stay connected, but the names of the others lead nowhere.
#[test]
fn wait_ends_if_only_one_node_answers() {
    let mut cluster = Cluster::prepare(Setup { nodes: 3, spare: 2, ..shaped() }).unwrap();
    let flags = [(1, 1), (2, 4), (3, 5)].map(|(number, published)| {
        format!("--member={number}={},{}", cluster.address(published).client, cluster.address(number).peer)
    });
    for number in 1..=3 {
        let client = format!("--client={}", cluster.address(number).client);
        cluster.start_node_with(number, &[&client, &flags[0], &flags[1], &flags[2]]).unwrap();
    }
    wait_enabled(&mut cluster, 1);
    helio_words(&cluster.address(1).client, "cluster can-stop 1 --wait 1h --timeout 5")
        .fails(4, "only one node answers");
}
