//! Nodes measure their load, and test their machines on request. `tests/bottlenecks` limits real ports, drives and cores.

use std::time::Duration;

use cluster::wait::until;
use cluster::{Cluster, Ledger, NodeProcess};
use heliograph::{ClientError, Routing, report_of, self_test};
use proto::ids::{ClusterId, CoreId, NodeId};
use proto::load::LoadCounters;
use proto::refusal::Refusal;
use proto::selftest::SelfTestPart;
use serde_json::Value;

use crate::setup::{
    HELIO, TIMEOUT, helio_words, one_node, receive_and_check, register, send_many, three_nodes, wait_enabled,
};

fn totals(cluster: &Cluster) -> Vec<LoadCounters> {
    let key = cluster.administrator();
    let report = |address: &String| report_of(address, key.as_ref(), ClusterId::UNKNOWN, TIMEOUT).unwrap();
    cluster.client_addresses().iter().map(|address| report(address).condition.load.unwrap().total).collect()
}

#[test]
fn nodes_count_what_images_cost_them() {
    const IMAGES: u64 = 20;
    const BYTES: u64 = IMAGES * 200_000;
    let cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    send_many(&cluster, &mut ledger, "image", IMAGES as usize, 200_000);
    receive_and_check(&cluster, &ledger, "gallery");
    let sum = |count: fn(&LoadCounters) -> u64| totals(&cluster).iter().map(count).sum::<u64>();
    until("the next readings", || {
        sum(|load| load.delivered_images) >= IMAGES
            && sum(|load| load.accepted_bytes) == BYTES
            && sum(|load| load.drives.iter().map(|drive| drive.write_bytes).sum()) >= 2 * BYTES
            && sum(|load| load.bytes_from_nodes).min(sum(|load| load.bytes_to_nodes)) >= BYTES
            && sum(|load| load.bytes_from_clients).min(sum(|load| load.bytes_to_clients)) >= BYTES
    });
    for (load, number) in totals(&cluster).iter().zip(1..) {
        assert_eq!(load.cores.len(), usize::from(cluster.cores(number)));
        assert!(load.cores[0].running_us > 0 && load.cores[0].running_us <= load.cpu_us, "{load:?}");
        assert!(load.log_flushes > 0 && load.log_flush_us > 0, "{load:?}");
    }
    let nodes = cluster.client_addresses().join(",");
    until("the load has ended", || {
        let status: Value = serde_json::from_str(&helio_words(&nodes, "status --json").ok().stdout).unwrap();
        assert!(status["nodes"][0]["load"]["cores_busy"][0].is_f64(), "{status}");
        status["health"]["bottleneck"].is_null()
    });
}

#[test]
fn second_self_test_is_refused_until_the_first_is_interrupted() {
    let mut cluster = one_node();
    wait_enabled(&mut cluster, 1);
    let nodes = cluster.client_addresses().join(",");
    let mut long = cluster::command_at(HELIO, &nodes);
    long.args(["cluster", "self-test", "--seconds", "10"]);
    let first = NodeProcess::spawn(&mut long).unwrap();
    let has_test = || {
        let threads = std::fs::read_dir(format!("/proc/{}/task", cluster.process_id(1).unwrap())).unwrap();
        threads
            .flatten()
            .any(|thread| std::fs::read(thread.path().join("comm")).is_ok_and(|name| name == b"self-test\n"))
    };
    until("the first test runs", has_test);
    let second = helio_words(&nodes, "cluster self-test --seconds 0.1");
    assert!(second.code != 0 && second.stdout.is_empty() && second.stderr.contains("another self-test"), "{second:?}");
    drop(first);
    until("the node has ended the first test", || !has_test());
    helio_words(&nodes, "cluster self-test --seconds 0.1").ok();
}

#[test]
fn self_test_measures_every_part_and_asks_once_the_cluster_is_in_use() {
    let mut cluster = three_nodes();
    for number in cluster.numbers() {
        wait_enabled(&mut cluster, number);
    }
    let nodes = cluster.client_addresses().join(",");
    let text = helio_words(&nodes, "cluster self-test --seconds 0.1").ok().stdout;
    for part in ["durable writes", "round trip", "slowest cipher", "many inboxes", "a commit"] {
        assert!(text.contains(part) && !text.contains("unknown"), "{part}: {text}");
    }
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    send_many(&cluster, &mut ledger, "image", 3, 200_000);
    helio_words(&nodes, "cluster self-test").fails(3, "add --yes");
    assert!(helio_words(&nodes, "cluster self-test --seconds 11").stderr.contains("use 0.1 to 10 seconds"));
    cluster.kill(3).unwrap();
    cluster.wait_leader(TIMEOUT).unwrap();
    let ran = helio_words(&nodes, "cluster self-test --seconds 0.1 --yes --json").fails(1, "n3: it does not answer");
    let report: Value = serde_json::from_str(&ran.stdout).unwrap();
    assert_eq!(report["paths"].as_array().unwrap().len(), 2, "{report}");
    assert_eq!(report["nodes"][0]["cores"].as_array().unwrap().len(), usize::from(cluster.cores(1)), "{report}");
    assert!(report["nodes"][1]["drives"][0]["bytes_per_second"].as_u64() > Some(0), "{report}");
    receive_and_check(&cluster, &ledger, "gallery");

    let options = cluster.options(Routing::Fixed, TIMEOUT);
    for peer in [1, 9] {
        let part = SelfTestPart::Path(NodeId(peer));
        let refused = self_test(&cluster.client_addresses()[0], CoreId(0), &options, part, Duration::from_millis(100));
        assert!(matches!(refused, Err(ClientError::Refused { refusal: Refusal::BadRequest, .. })), "{refused:?}");
    }
}
