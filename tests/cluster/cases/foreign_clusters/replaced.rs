//! A node starts without its volume, and forms an empty cluster at the same address.

use std::fs;
use std::process::Command;

use cluster::{Cluster, Ran, Setup};

use super::id;
use crate::setup::{run, shaped, start};

const REFUSED: i32 = 3;

/// Runs a command as a user who has a home of this name.
fn helio(cluster: &Cluster, home: &str, words: &str) -> Ran {
    let mut command = cluster.helio_command(words.split(' '));
    command.env_remove("HELIO_KNOWN_CLUSTERS").env("XDG_CONFIG_HOME", cluster.folder().join(home));
    run(command)
}

fn check_replacement(makes_keys: bool) {
    let mut cluster = start(Setup { nodes: 1, makes_keys, ..shaped() }, &[]);
    fs::write(cluster.folder().join("a.txt"), "picture").unwrap();
    helio(&cluster, "admin", "register gallery").ok();
    helio(&cluster, "camera", "send a.txt --to gallery").ok();
    let real = id(&cluster);
    cluster.stop(1).unwrap();
    cluster.bring_up(1, &[]);
    helio(&cluster, "admin", "list").ok();

    cluster.stop(1).unwrap();
    cluster.wipe(1).unwrap();
    cluster.bring_up(1, &[]);
    let empty = id(&cluster);
    // Naming the new cluster reaches it, and does not accept it for later commands.
    helio(&cluster, "admin", &format!("register gallery --cluster {empty}")).ok();
    let mut message = String::new();
    for words in [
        "register album",
        "send a.txt --to gallery",
        "erase --everywhere --label customer=acme --yes",
        "unregister gallery --yes",
        "keys list",
        "definitions export",
        "cluster can-stop 1",
        "status",
    ] {
        message =
            helio(&cluster, "admin", words).fails(REFUSED, &format!("earlier commands found cluster {real}")).stderr;
    }
    assert_eq!(cluster.waiting("gallery"), 0);
    assert!(cluster.client().inbox("album").is_err());
    helio(&cluster, "camera", "send a.txt --to gallery").ok();

    let (_, remedy) = message.split_once("start again: ").unwrap();
    run(Command::new("sh").args(["-c", remedy])).ok();
    helio(&cluster, "admin", "register album").ok();
    let notes = cluster::files::files(&cluster.folder().join("admin/heliograph/known-clusters"));
    assert_eq!(Vec::from_iter(notes.iter().map(|note| fs::read_to_string(note).unwrap())), [format!("{empty}\n")]);
}

#[test]
fn commands_refuse_a_cluster_that_has_replaced_theirs_until_the_user_accepts_it() {
    check_replacement(true);
}

#[test]
fn replacement_is_also_noticed_without_keys() {
    check_replacement(false);
}
