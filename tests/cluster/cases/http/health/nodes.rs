//! Nodes that are missing, out of reach, or unwell.

use std::fs;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use cluster::{Cluster, Setup};

use super::operator::{Operator, health_of};
use crate::setup::{link_words, shaped, wait_settled};

#[test]
fn nodes_that_do_not_run_are_started() {
    let mut operator = Operator::prepare(3);
    operator.sees("no_answer", "start the nodes");
    operator.helio("cluster can-stop 1").fails(4, "no node answered");
    operator.cluster.start_node(1).unwrap();
    operator.sees("not_formed", "start every initial member");
    operator.form();
    operator.send(3, 2000);
    assert_eq!(operator.healthy()["survives"]["text"], "survives the loss of any 1 node");
    operator.helio("cluster can-stop 9").fails(3, "no such node");
    operator.helio("cluster give-up 9 --yes").fails(3, "no node n9");
    assert!(operator.helio("cluster give-up 1 --yes").ok().stdout.contains("nothing was given up"));

    operator.may_stop(3);
    operator.cluster.kill(3).unwrap();
    operator.helio("cluster can-stop 2").fails(3, "do not stop");
    assert_eq!(operator.sees("down", "start it again")["survives"]["nodes"], 0);
    operator.helio("cluster give-up 3 --yes").fails(4, "does not answer");
    // Even a node that is gone is needed for a third copy.
    operator.set("--copies 3");
    operator.helio("cluster gone 3").ok();
    operator.sees("gone", "start it again");
    operator.sees("cannot_store", "start the nodes that are down");
    let file = operator.cluster.config_path(1);
    operator.helio("register other").ok();
    assert_ne!(operator.helio(&format!("send {} --to other --timeout 1", file.display())).code, 0);
    operator.cluster.kill(2).unwrap();
    operator.sees("no_majority", "start the others");
    operator.sees("silent", "start it again");
    operator.start_all();
    operator.helio("cluster can-stop 2").fails(3, "which needs 3");
    operator.receive_all();
}

#[test]
fn node_that_is_not_at_its_address_for_clients_gets_it_back() {
    let mut operator = Operator::start(3);
    let known = operator.cluster.address(3).client.clone();
    let other = operator.cluster.address(4).peer.clone(); // A free port that the operator does not know.
    operator.restart(3, &["--client", &other, "--advertise-client", &known]);
    operator.sees("silent", "check the network");
    assert_eq!(health_of(&known)["troubles"][0]["kind"], "no_answer");
    operator.restart(3, &[]);
    operator.healthy();
}

#[test]
fn node_that_the_others_cannot_reach_gets_its_port_back() {
    let mut operator = Operator::start(3);
    let known = operator.cluster.address(3).peer.clone();
    let other = operator.cluster.address(4).peer.clone();
    operator.cluster.kill(3).unwrap();
    operator.sees("down", "");
    operator.cluster.start_node_with(3, &["--peer", &other, "--advertise-peer", &known]).unwrap();
    operator.sees("counts_as_down", "advertise_peer");
    operator.sees("behind", "the network");
    operator.cluster.kill(2).unwrap();
    operator.sees("no_leader", "the network");
    operator.cluster.kill(3).unwrap();
    operator.start_all();
}

#[test]
fn damaged_log_mends_itself_while_the_other_nodes_run() {
    let mut operator = Operator::start(3);
    operator.cluster.kill_together(&[1, 2, 3]).unwrap();
    let log = operator.cluster.data_path(3).join("log");
    fs::remove_file(log.join("rounds")).unwrap();
    operator.cluster.start_node_with(3, &["--scrub-seconds", "1"]).unwrap();
    operator.sees("healing", "keep the other nodes running");
    operator.start_all();

    operator.send(20, 2000);
    wait_settled(&mut operator.cluster);
    let mut paths: Vec<_> = fs::read_dir(log).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "seg"));
    let last_name = |path| fs::read(path).unwrap().windows(8).rposition(|bytes| bytes == b"image-19");
    let (path, at) = paths.iter().find_map(|path| Some((path, last_name(path)?))).unwrap();
    // A late entry, such as the end of the sender's session, writes the last block again and so undoes the damage.
    let segment = fs::File::options().write(true).open(path).unwrap();
    let damage = |_: &mut Cluster| segment.write_all_at(b"?", at as u64).unwrap();
    operator.sees_after("log_corrupt", "as more images arrive", damage);
    operator.send(20, 2000);
    operator.healthy();
    operator.receive_all();
}

#[test]
fn slow_node_recovers_once_its_machine_lets_it_run() {
    let mut operator = Operator::start(3);
    let overload = |cluster: &mut Cluster| {
        for _ in 0..12 {
            cluster.process(3).pause_for(Duration::from_millis(250)).unwrap();
            std::thread::sleep(Duration::from_millis(20)); // Its share of the time.
        }
    };
    operator.sees_after("slow", "the load on its machine", overload);
    operator.healthy();
}

#[test]
fn late_scrub_gets_more_time() {
    let mut operator = Operator::start(1);
    operator.send(32, 1 << 20); // Several bursts of the scrub, so that a pause falls into a pass.
    operator.restart(1, &["--scrub-seconds", "1"]);
    let hold_up = |cluster: &mut Cluster| {
        cluster.process(1).pause_for(Duration::from_millis(1100)).unwrap();
        std::thread::sleep(Duration::from_millis(200)); // Its share of the time.
    };
    operator.sees_after("late_scrub", "raise its scrub_seconds", hold_up);
    operator.restart(1, &["--scrub-seconds", "3600"]);
    operator.healthy();
}

#[test]
fn other_cluster_is_told_apart() {
    // No key is admitted by two clusters.
    let [mut west, mut east] =
        [(); 2].map(|()| Operator::from_setup(Setup { nodes: 1, makes_keys: false, ..shaped() }));
    west.form();
    east.form();
    let there = east.cluster.address(1).client.clone();
    let both = format!("{},{there}", west.cluster.address(1).client);
    assert_eq!(health_of(&both)["troubles"][0]["kind"], "mixed_clusters");
    west.helio(&format!("status --nodes {both}")).fails(3, &there);
    west.healthy();
}

#[test]
fn failing_link_is_explained() {
    let mut west = Operator::start(1);
    let mut east = Operator::start(1);
    west.helio(&format!("link add east {}", link_words(&east.cluster))).ok();
    west.helio("register gallery@east").ok();
    east.cluster.kill(1).unwrap();
    west.helio(&format!("send {} --to gallery@east", west.cluster.config_path(1).display())).ok();
    west.sees("link_fails", "helio link list");
    let listed = west.helio("link list").ok().stdout;
    assert!(listed.contains("refused"), "{listed}");
    east.start_all();
    west.healthy();

    // What was sent there outlives this site.
    west.helio(&format!("send {} --to gallery@east --wait received", west.cluster.config_path(1).display())).ok();
    drop(west);
    let out = east.cluster.folder().join("out");
    assert_eq!(east.helio(&format!("inbox gallery --out {} --json", out.display())).ok().stdout.lines().count(), 2);
}
