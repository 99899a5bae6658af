//! Without a majority nothing is accepted, and commands say so; when it is back, everything works again.

use std::fs;

use crate::setup::{TIMEOUT, helio, register, three_nodes};

#[test]
fn nothing_is_accepted_until_there_is_a_majority_again() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let nodes = cluster.client_addresses().join(",");
    let path = cluster.folder().join("cat.png");
    fs::write(&path, [3u8; 20_000]).unwrap();
    let path = path.to_str().unwrap().to_owned();
    let leader = cluster.wait_leader(TIMEOUT).unwrap().0;
    let follower = cluster.running().into_iter().find(|&number| number != leader).unwrap();
    cluster.kill(leader).unwrap();
    cluster.kill(follower).unwrap();

    helio(&nodes, &["send", &path, "--to", "gallery", "--timeout", "4"]).fails(4, "");
    helio(&nodes, &["register", "archive", "--timeout", "3"]).fails(4, "");
    let status = helio(&nodes, &["status"]).fails(4, "no majority");
    assert!(status.stdout.contains("silent"), "{status:?}");

    cluster.start_node(leader).unwrap();
    cluster.bring_up(follower, &[]);
    helio(&nodes, &["register", "archive"]).ok();
    helio(&nodes, &["send", &path, "--to", "gallery,archive"]).ok();
    helio(&nodes, &["status"]).ok();
    let out = cluster.folder().join("out");
    let ran = helio(&nodes, &["inbox", "archive", "--out", out.to_str().unwrap()]).ok();
    assert_eq!(ran.stdout.lines().count(), 1, "{ran:?}");
}

#[test]
fn leader_that_is_asked_to_end_hands_leadership_over_first() {
    let mut cluster = three_nodes();
    let leader = cluster.wait_leader(TIMEOUT).unwrap().0;
    assert!(cluster.stop(leader).unwrap().success());
    let log = fs::read_to_string(cluster.log_path(leader)).unwrap();
    assert!(log.contains("handing leadership over") && log.contains("it ends"), "{log}");
    register(&cluster, &["gallery"]);
}
