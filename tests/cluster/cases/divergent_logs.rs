//! A node is rolled back to a copy of its directory, and the cluster gets two divergent logs.

use std::fs;

use cluster::{Cluster, Ledger, Setup};
use heliograph::Routing;

use crate::setup::{TIMEOUT, cluster_with, helio, receive_and_check, register, send, shaped, start};

/// Starts these nodes, and has them accept so many images.
fn write_history(cluster: &mut Cluster, nodes: [u64; 2], name: &str, images: usize) -> Ledger {
    for number in nodes {
        cluster.start_node(number).unwrap();
    }
    let sender = cluster.camera(Routing::Any);
    let mut ledger = Ledger::new();
    for image in 0..images {
        send(&sender, &mut ledger, &format!("{name}-{image}"), &["gallery"], 20_000);
    }
    ledger
}

fn exit_code_of(cluster: &mut Cluster, number: u64) -> Option<i32> {
    cluster.start_node(number).unwrap();
    cluster.wait_ended(number, TIMEOUT).unwrap().code()
}

fn wait_verdict(cluster: &mut Cluster, part: &str) {
    cluster.until(part, |cluster| cluster.helio("status --json").stdout, |text| text.contains(part));
}

#[test]
fn contradicted_node_keeps_its_images_for_salvage_and_rejoins() {
    // The data directory is copied as a whole node.
    let mut cluster = start(Setup { nodes: 3, drives: 1, ..shaped() }, &[]);
    register(&cluster, &["gallery"]);
    cluster.stop_all().unwrap();
    let copy = cluster.folder().join("copy");
    assert!(cluster::command("cp").arg("-a").args([&cluster.data_path(1), &copy]).status().unwrap().success());
    let first = write_history(&mut cluster, [1, 2], "first", 10);
    cluster.kill_together(&[1, 2]).unwrap();
    fs::remove_dir_all(cluster.data_path(1)).unwrap();
    fs::rename(copy, cluster.data_path(1)).unwrap();
    // Its acknowledgements name the places that the first images have at node 2.
    let second = write_history(&mut cluster, [1, 3], "second", 30);
    receive_and_check(&cluster, &second, "gallery");

    for code in [8, 5] {
        assert_eq!(exit_code_of(&mut cluster, 2), Some(code));
        assert!(cluster.log_tail(2, 3).contains("helio salvage"), "{}", cluster.log_tail(2, 20));
    }
    wait_verdict(&mut cluster, "n2 has applied other log entries than n1");

    let new = cluster_with(&[]);
    let nodes = new.client_addresses().join(",");
    let data = cluster.data_path(2);
    let progress = cluster.folder().join("progress");
    let salvaged =
        helio("", &["salvage", data.to_str().unwrap(), "--nodes", &nodes, "--progress", progress.to_str().unwrap()]);
    assert!([0, 12].contains(&salvaged.code), "{}", salvaged.stderr);
    receive_and_check(&new, &first, "gallery");

    cluster.start_node_with(2, &["--rejoin"]).unwrap();
    cluster.process(2).wait(TIMEOUT).unwrap();
    assert_eq!(cluster.take_ended(2).unwrap().expect("it has rejoined").code(), Some(5));
    assert!(cluster.log_tail(2, 3).contains("the last copies of 10 images"), "{}", cluster.log_tail(2, 20));
    cluster.start_node_with(2, &["--rejoin", "--lose"]).unwrap();
    wait_verdict(&mut cluster, "\"healthy\"");
}
