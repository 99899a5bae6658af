//! Nodes on storage that vanishes.

use std::fs;
use std::path::Path;
use std::process::Command;

use cluster::network::run;
use cluster::{Cluster, Ran, Setup};

use crate::setup::shaped;
use crate::small::mount_kind;

pub const FILESYSTEM_BYTES: u64 = 1 << 30;

const SETTING: &str = "HELIO_VOLATILE_DATA";
/// The exit code for a machine on which no node can run.
const MACHINE: i32 = 7;

pub fn memory(folder: &Path) {
    mount_kind("tmpfs", folder, FILESYSTEM_BYTES);
    check(folder, "tmpfs");
}

pub fn overlay(folder: &Path) {
    let layers = ["lower", "upper", "work"].map(|name| {
        fs::create_dir(folder.join(name)).unwrap();
        format!("{name}dir={}", folder.join(name).display())
    });
    let merged = folder.join("merged");
    fs::create_dir(&merged).unwrap();
    run("mount", &["-t", "overlay", "-o", &layers.join(","), "overlay", merged.to_str().unwrap()]).unwrap();
    check(&merged, "overlayfs");
}

fn check(folder: &Path, kind: &str) {
    let is_refused = |ran: Ran| {
        let ran = ran.fails(MACHINE, &format!("is on {kind}, so accepted images would vanish"));
        assert!(ran.stderr.contains("HELIO_VOLATILE_DATA=1"), "{ran:?}");
    };
    let setup = |nodes, makes_keys| Setup {
        nodes,
        spare: 1,
        makes_keys,
        cores: 1,
        drives: 1,
        parent: Some(folder.into()),
        ..shaped()
    };
    for (nodes, makes_keys) in [(1, true), (3, false)] {
        let cluster = Cluster::prepare(setup(nodes, makes_keys)).unwrap();
        is_refused(cluster::run(helio("node", &cluster)));
        is_refused(cluster::run(helio("node", &cluster).env(SETTING, "0")));
        assert!(!cluster.data_path(1).exists());
        assert_eq!(cluster::run(helio("doctor", &cluster)).code, MACHINE);
        cluster::run(helio("doctor", &cluster).env(SETTING, "1")).ok();
        let config = fs::read_to_string(cluster.config_path(1)).unwrap();
        fs::write(cluster.config_path(1), format!("volatile_data = true\n{config}")).unwrap();
        cluster::run(helio("doctor", &cluster)).ok();
    }

    // A trial needs no setting, until its log names a peer.
    let mut cluster = Cluster::prepare(setup(1, false)).unwrap();
    let trial = cluster::NodeProcess::start(&mut helio("node", &cluster), &cluster.log_path(1)).unwrap();
    cluster.helio("register gallery").ok();
    trial.kill().unwrap();
    cluster.bring_up(1, &[]);
    cluster.join_node(2).unwrap();
    cluster.until_status(1, "node 2 is a member", |status| status.ring.members().len() == 2);
    cluster.stop_all().unwrap();
    is_refused(cluster::run(helio("node", &cluster)));
}

/// A command about node 1, without the setting that tests have.
fn helio(subcommand: &str, cluster: &Cluster) -> Command {
    let mut command = cluster::command(env!("CARGO_BIN_EXE_helio"));
    command.env_remove(SETTING).args([subcommand, "--config"]).arg(cluster.config_path(1));
    command
}
