//! Snapshots keep the log small, cover its damaged parts, and serve a node that was away for too long.

use std::fs::{self};
use std::path::{Path, PathBuf};

use cluster::files::{change_byte, files_with};
use cluster::{Cluster, Ledger, Problem};
use heliograph::Routing;

use crate::setup::{TIMEOUT, cluster, helio, receive_and_check, register, send, send_many, three_nodes};

/// The files with this extension in a folder of the node's data directory, ascending.
fn files(cluster: &Cluster, number: u64, folder: &str, extension: &str) -> Vec<PathBuf> {
    files_with(&cluster.data_path(number).join(folder), extension)
}

/// Writes about `bytes` into the log, in small records.
fn fill_log(cluster: &Cluster, bytes: usize) {
    let mut client = cluster.client();
    for _ in 0..bytes / 1024 {
        client.probe(&[7; 1024]).unwrap();
    }
}

fn flip(path: &Path, at: u64) {
    change_byte(path, at, |byte| byte ^ 4);
}

#[test]
fn a_node_that_was_away_for_too_long_gets_a_snapshot_and_is_needed_for_the_next_majority() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery", "album"]);
    let mut ledger = Ledger::new();
    for image in 0..10 {
        send(&cluster.camera(Routing::Any), &mut ledger, &format!("before-{image}"), &["gallery", "album"], 3000);
    }
    receive_and_check(&cluster, &ledger, "album");
    let away = 3;
    let other = 2;
    cluster.kill(away).unwrap();
    send_many(&cluster, &mut ledger, "meanwhile", 10, 3000);
    fill_log(&cluster, 5 << 20);
    for number in [1, 2] {
        assert!(files(&cluster, number, "log", "seg").len() <= 4, "{:?}", files(&cluster, number, "log", "seg"));
        assert_eq!(files(&cluster, number, "snapshots", "snap").len(), 2);
    }
    cluster.bring_up(away, &[]);
    let level = |cluster: &mut Cluster| {
        let here = cluster.status(away)?;
        let there = cluster.status(1)?;
        if here.applied >= there.applied { Ok(()) } else { Err(Problem(format!("{here:?}"))) }
    };
    cluster.wait_for("the node to catch up", TIMEOUT, level).unwrap();
    assert!(
        cluster.log_tail(away, 300).contains("after a snapshot of another node"),
        "{}",
        cluster.log_tail(away, 300)
    );
    cluster.kill(other).unwrap();
    send_many(&cluster, &mut ledger, "without", 5, 3000);
    // The node also starts from that snapshot.
    cluster.kill(away).unwrap();
    cluster.start_node(away).unwrap();
    cluster.wait_leader(TIMEOUT).unwrap();
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.bring_up(other, &[]);
    cluster.check_alive().unwrap();
}

#[test]
fn a_start_needs_no_bad_snapshots_and_no_entries_that_a_good_one_covers() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    send_many(&cluster, &mut ledger, "early", 10, 3000);
    fill_log(&cluster, 3 << 20);
    let victim = 2;
    let data = cluster.data_path(victim).to_str().unwrap().to_owned();
    let verify = || helio("", &["log", "verify", &data]);
    // The newest snapshot is bad: the older one and the log after it are enough.
    cluster.stop(victim).unwrap();
    let snapshots = files(&cluster, victim, "snapshots", "snap");
    let inspect = || helio("", &["snapshot", "inspect", &data, "--json"]);
    let whole: serde_json::Value = serde_json::from_str(&inspect().ok().stdout).unwrap();
    assert_eq!((whole[1]["clients"].as_u64(), whole[1]["undelivered"].as_u64()), (Some(1), Some(10)), "{whole:#}");
    flip(&snapshots[1], 700);
    inspect().fails(13, "does without it");
    assert!(verify().ok().stdout.contains("damaged, and not used"), "{:?}", verify());
    cluster.bring_up(victim, &[]);
    assert!(!cluster.status(victim).unwrap().is_repairing_log);
    // Entries that a good snapshot covers may be bad.
    cluster.stop(victim).unwrap();
    flip(&files(&cluster, victim, "log", "seg")[0], 900);
    assert!(verify().ok().stdout.contains("a snapshot has it"), "{:?}", verify());
    cluster.bring_up(victim, &[]);
    // Without the round identifiers the whole log is doubtful.
    cluster.stop(victim).unwrap();
    fs::remove_file(cluster.data_path(victim).join("log/rounds")).unwrap();
    assert!(matches!(verify().code, 12 | 13), "{:?}", verify());
    cluster.start_node(victim).unwrap();
    cluster.until_status(victim, "the log to be whole again", |status| !status.is_repairing_log);
    // Bad snapshots are removed when there are good ones.
    fill_log(&cluster, 2 << 20);
    let good: Vec<PathBuf> = files(&cluster, victim, "snapshots", "snap");
    assert!(good.len() <= 2 && !good.contains(&snapshots[1]), "{good:?}");
    // All snapshots and segments are gone: the others have everything.
    cluster.stop(victim).unwrap();
    for file in [files(&cluster, victim, "snapshots", "snap"), files(&cluster, victim, "log", "seg")].concat() {
        fs::remove_file(file).unwrap();
    }
    assert_eq!(verify().code, 13, "{:?}", verify());
    cluster.bring_up(victim, &[]);
    cluster.until_status(victim, "the log to be whole again", |status| !status.is_repairing_log);
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}

#[test]
fn snapshots_that_cannot_be_opened_prevent_the_start_and_nothing_is_lost() {
    let mut cluster = cluster();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    send_many(&cluster, &mut ledger, "early", 5, 3000);
    fill_log(&cluster, 3 << 20);
    cluster.stop_all().unwrap();
    let listing = |cluster: &Cluster, number| {
        let segments = files(cluster, number, "log", "seg");
        segments.into_iter().map(|path| (fs::read(&path).unwrap(), path)).collect::<Vec<_>>()
    };
    for number in cluster.numbers() {
        // A link to itself cannot be opened, as without permission, even by root.
        let snapshots = files(&cluster, number, "snapshots", "snap");
        assert_eq!(snapshots.len(), 2);
        for path in &snapshots {
            fs::rename(path, path.with_extension("aside")).unwrap();
            std::os::unix::fs::symlink(path, path).unwrap();
        }
        let data = cluster.data_path(number);
        let before = listing(&cluster, number);
        helio("", &["log", "verify", data.to_str().unwrap()]).fails(14, "correct its permissions");
        cluster.refused_start(number, &[]).fails(5, "correct its permissions");
        assert!(listing(&cluster, number) == before, "the log changed");
        for path in &snapshots {
            fs::remove_file(path).unwrap();
            fs::rename(path.with_extension("aside"), path).unwrap();
        }
    }
    cluster.bring_up_all();
    receive_and_check(&cluster, &ledger, "gallery");
}
