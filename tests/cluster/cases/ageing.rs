//! A store that takes long to repair, and long to load.

use std::fs;
use std::process::Command;
use std::time::Duration;

use cluster::Ledger;
use heliograph::Routing;

use crate::setup::{TIMEOUT, helio_words, receive_and_check, register, run, send, three_nodes, three_nodes_with};

#[test]
fn waiting_images_get_their_copy_before_history_and_the_status_tells_the_rest() {
    let mut cluster = three_nodes_with(&["copy_bytes_per_second = \"64K\""]);
    let nodes = cluster.client_addresses().join(",");
    helio_words(&nodes, "register archive --retain-for 90d").ok();
    assert!(helio_words(&nodes, "cluster set --repair-rate-min 100").stderr.contains("at least 64K"));
    helio_words(&nodes, "cluster set --repair-rate-min 100M").ok();
    let camera = cluster.camera(Routing::Home);
    let [mut old, mut new] = [Ledger::new(), Ledger::new()];
    (0..200).for_each(|number| _ = send(&camera, &mut old, &format!("old-{number}"), &["archive"], 20_000));
    receive_and_check(&cluster, &old, "archive");
    let holders = send(&camera, &mut new, "new", &["archive"], 20_000).holders;
    let [first, second] = [0, 1].map(|at| holders[at].address.node.0);

    cluster.kill(first).unwrap();
    cluster.wipe(first).unwrap();
    cluster.start_node_with(first, &["--rejoin"]).unwrap();
    let begun = cluster.until_report("copying has begun", |status| status["repair"]["seconds_left"].as_u64() > Some(0));
    let lacking = begun["few_copies"].as_u64().unwrap();
    assert_eq!(begun["repair"]["bytes_left"], lacking * 20_000);
    assert_eq!(begun["repair"]["bytes_per_second_min"], 100 << 20);
    assert!(helio_words(&nodes, "status").stdout.contains("bytes left; about"));
    cluster.until_report("a few have their copy", |status| {
        status["few_copies"].as_u64().is_some_and(|left| left + 10 < lacking)
    });
    cluster.wait_ready(TIMEOUT).unwrap();
    cluster.kill(second).unwrap();
    let received = cluster::receive(cluster.options(Routing::Any, TIMEOUT), "archive", 1, TIMEOUT).unwrap();
    assert_eq!(received[0].bytes.len(), 20_000);
}

#[test]
fn node_that_is_loading_is_not_given_up() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let leader = cluster.wait_leader(TIMEOUT).unwrap().0;
    let slow = leader % 3 + 1;
    cluster.kill(slow).unwrap();
    // The start waits for this file as for a very large one.
    let file = cluster.data_path(slow).join("snapshots/ballast");
    _ = fs::remove_file(&file);
    let mut fifo = Command::new("mkfifo");
    fifo.arg(&file);
    run(fifo).ok();
    cluster.start_node(slow).unwrap();
    cluster.until_logged(leader, "a node is loading");
    helio_words(&cluster.address(leader).client, "cluster set --gone-seconds 1").ok();
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(cluster.status(leader).unwrap().gone, []);

    let aside = cluster.folder().join("fifo");
    fs::rename(&file, &aside).unwrap();
    fs::File::open(&aside).unwrap();
    cluster.wait_ready(TIMEOUT).unwrap();
    std::thread::sleep(Duration::from_secs(1));
    cluster.kill(slow).unwrap();
    cluster.until_status(leader, "the dead node is gone", |status| !status.gone.is_empty());
}
