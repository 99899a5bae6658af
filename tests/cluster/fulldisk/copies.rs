//! Data directories that a copy has left with holes, or with blocks that another file shares.

use std::fs;
use std::path::Path;

use cluster::network::run;
use cluster::nodes::NodeLocation;
use cluster::{Cluster, Ledger, Setup};
use heliograph::Routing;

use crate::setup::{TIMEOUT, receive_and_check, register, send_many, shaped};
use crate::small;

pub const FILESYSTEM_BYTES: u64 = 300 << 20;

/// A node with images on a new filesystem at `folder`, whose directory `script` has copied. It runs again.
fn copied(kind: &str, folder: &Path, script: &str, bytes: u64) -> (Cluster, Ledger) {
    small::mount_kind(kind, folder, FILESYSTEM_BYTES);
    let locations = vec![NodeLocation { data: Some(folder.join("data")), ..NodeLocation::default() }];
    let mut cluster = Cluster::start(Setup { nodes: 1, cores: 2, drives: 1, locations, ..shaped() }).unwrap();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    send_many(&cluster, &mut ledger, "before", 20, 50_000);
    cluster.stop(1).unwrap();
    run("sh", &["-ec", &format!("cd $0; {script}; sync -f ."), folder.to_str().unwrap()]).unwrap();
    small::resize(folder, bytes);
    cluster.bring_up(1, &[]);
    (cluster, ledger)
}

const MOVE: &str = "mv data old; cp -a --reflink=never --sparse=always old data; rm -r old";

/// The log goes through several segments and a restart, and all images arrive.
fn outlast_full_disk(mut cluster: Cluster, ledger: &Ledger, folder: &Path) {
    small::fill(&folder.join("taken"));
    cluster::probes::commit(&cluster.options(Routing::Any, TIMEOUT), 1500, TIMEOUT).unwrap();
    assert!(cluster.stop(1).unwrap().success());
    cluster.bring_up(1, &[]);
    receive_and_check(&cluster, ledger, "gallery");
}

pub fn sparse(folder: &Path) {
    for kind in ["ext4", "xfs"] {
        let (cluster, ledger) = copied(kind, folder, MOVE, FILESYSTEM_BYTES);
        assert!(!cluster.log_tail(1, 100).contains("sparse"));
        outlast_full_disk(cluster, &ledger, folder);
    }
}

pub fn shared(folder: &Path) {
    let (cluster, ledger) = copied("xfs", folder, "cp -a --reflink=always data backup", FILESYSTEM_BYTES);
    outlast_full_disk(cluster, &ledger, folder);
}

pub fn cramped(folder: &Path) {
    for kind in ["ext4", "xfs"] {
        let (mut cluster, ledger) = copied(kind, folder, MOVE, 40 << 20);
        cluster.until_logged(1, "no room to allocate it");
        let picture = cluster.folder().join("cat.png");
        fs::write(&picture, [7; 5000]).unwrap();
        let words = format!("send {} --to gallery --timeout 3", picture.display());
        assert_eq!(cluster.helio(&words).code, 9);
        receive_and_check(&cluster, &ledger, "gallery");
        small::resize(folder, FILESYSTEM_BYTES);
        cluster.until("an image fits again", |cluster| cluster.helio(&words), |ran| ran.code == 0);
    }
}
