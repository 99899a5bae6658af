//! A member that lost its data directory does not come back silently, but rejoins when its operator says so.

use std::fs;

use cluster::files::tree;
use cluster::{Cluster, Ledger, Setup};
use heliograph::Routing;

use crate::setup::{TIMEOUT, helio, receive_and_check, register, send, send_many, shape, shaped, start, three_nodes};

/// Waits until the node has healed, with this incarnation.
pub fn wait_whole(cluster: &mut Cluster, number: u64, incarnation: u32) {
    cluster.wait_ready(TIMEOUT).unwrap();
    cluster.until_status(number, "the node has healed", |status| {
        !status.is_repairing_log && status.incarnation.0 == incarnation
    });
}

/// All paths in a directory, with the lengths of the files.
pub fn listing(path: &std::path::Path) -> Vec<(String, u64)> {
    let with_length = |path: std::path::PathBuf| {
        // LOCK names the process that last used the directory, so its length varies.
        let is_counted = path.is_file() && !path.ends_with("LOCK");
        (path.display().to_string(), if is_counted { path.metadata().unwrap().len() } else { 0 })
    };
    tree(path).into_iter().map(with_length).collect()
}

#[test]
fn a_node_without_its_directory_rejoins_and_is_needed_for_the_next_majority() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    let victim = 2;
    let other = 3;
    send_many(&cluster, &mut ledger, "before", 20, 20_000);
    cluster.kill(victim).unwrap();
    cluster.wipe(victim).unwrap();

    // Without `--rejoin` it takes no part, and the others work without it.
    cluster.start_node(victim).unwrap();
    cluster.until_logged(victim, "start it with --rejoin");
    send_many(&cluster, &mut ledger, "without", 5, 20_000);
    let refusal = cluster.status(victim).unwrap_err().0;
    assert!(refusal.contains("start it with --rejoin"), "{refusal}");
    cluster.stop(victim).unwrap();

    cluster.start_node_with(victim, &["--rejoin"]).unwrap();
    wait_whole(&mut cluster, victim, 2);
    cluster.kill(other).unwrap();
    send_many(&cluster, &mut ledger, "needed", 5, 20_000);
    cluster.bring_up(other, &[]);

    // A second `--rejoin` has no effect.
    cluster.kill(victim).unwrap();
    cluster.start_node_with(victim, &["--rejoin"]).unwrap();
    wait_whole(&mut cluster, victim, 2);
    assert!(cluster.log_tail(victim, 200).contains("--rejoin has no effect"), "{}", cluster.log_tail(victim, 200));
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}

#[test]
fn a_directory_without_its_votes_or_log_is_set_aside() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    send_many(&cluster, &mut ledger, "before", 5, 20_000);
    let victim = 2;
    let data = cluster.data_path(victim);
    cluster.stop(victim).unwrap();
    let forgets: [(u32, &dyn Fn()); 3] = [
        (2, &|| fs::write(data.join("vote"), vec![7; 8192]).unwrap()),
        (3, &|| fs::remove_dir_all(data.join("log")).unwrap()),
        (4, &|| fs::remove_file(data.join("vote")).unwrap()),
    ];
    for (incarnation, forget) in forgets {
        forget();
        cluster.refused_start(victim, &[]).fails(5, "--rejoin");
        if incarnation != 3 {
            helio("", &["log", "verify", data.to_str().unwrap()]).fails(14, "--rejoin");
        }
        cluster.start_node_with(victim, &["--rejoin"]).unwrap();
        wait_whole(&mut cluster, victim, incarnation);
        let aside = data.join(format!("before-rejoin-{}", incarnation - 1));
        assert!(aside.join("identity").exists() && aside.join("core-0").is_dir(), "{:?}", listing(&aside));
        send(&cluster.camera(Routing::Any), &mut ledger, &format!("as-{incarnation}"), &["gallery"], 20_000);
        cluster.stop(victim).unwrap();
    }
    cluster.start_node(victim).unwrap();
    wait_whole(&mut cluster, victim, 4);
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}

#[test]
fn the_only_voter_cannot_rejoin() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let cores = shape().cores.to_string();
    let ports = ["--client", "127.0.0.1:0", "--peer", "127.0.0.1:0"];
    let arguments = ["node", "--id", "1", "--data", data.to_str().unwrap(), "--rejoin", "--cores", &cores];
    helio("", &[&arguments[..], &ports[..]].concat()).fails(5, "only voter");
    assert!(!data.exists());
}

#[test]
fn a_node_with_a_replaced_directory_takes_no_part() {
    // Data directories are swapped as whole nodes.
    let mut cluster = start(Setup { nodes: 3, drives: 1, ..shaped() }, &[]);
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    let victim = 2;
    let other = 3;
    let data = cluster.data_path(victim);
    let old = cluster.folder().join("old");
    let new = cluster.folder().join("new");
    cluster.stop(victim).unwrap();
    fs::rename(&data, &old).unwrap();
    cluster.start_node_with(victim, &["--rejoin"]).unwrap();
    wait_whole(&mut cluster, victim, 2);
    send(&cluster.camera(Routing::Any), &mut ledger, "first", &["gallery"], 20_000);
    cluster.stop(victim).unwrap();

    fs::rename(&data, &new).unwrap();
    fs::rename(&old, &data).unwrap();
    cluster.start_node(victim).unwrap();
    cluster.until_logged(victim, "must not be used any more");
    let refusal = cluster.status(victim).unwrap_err().0;
    assert!(refusal.contains("must not be used any more"), "{refusal}");
    // It forms no majority with the one node that is left.
    cluster.kill(other).unwrap();
    let nodes = cluster.client_addresses().join(",");
    let file = cluster.folder().join("image");
    fs::write(&file, b"an image").unwrap();
    let ran = helio(&nodes, &["send", file.to_str().unwrap(), "--to", "gallery", "--timeout", "3"]);
    assert_eq!(ran.code, 4, "{ran:?}");
    cluster.stop(victim).unwrap();

    fs::rename(&data, &old).unwrap();
    fs::rename(&new, &data).unwrap();
    cluster.start_node(victim).unwrap();
    cluster.start_node(other).unwrap();
    wait_whole(&mut cluster, victim, 2);
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}
