//! One full drive does not stop the others.

use std::fs;
use std::path::Path;
use std::process::Command;

use cluster::{Cluster, Ledger, Setup};
use heliograph::Routing;

use crate::setup::{self, helio, receive_and_check, register, send, shaped};

/// Space for one chunk file beside the reserve.
pub const FILESYSTEM_BYTES: u64 = 150 << 20;
const IMAGE_BYTES: usize = 8 << 20;
/// Half of them are more than a chunk file holds.
const IMAGES: usize = 20;

pub fn run(folder: &Path) {
    // The small drive has space for the file of one core of one node.
    let mut setup = Setup { nodes: 1, cores: 1, drives: 1, ..shaped() };
    setup.settings.push(format!("drives = [{folder:?}]"));
    let cluster = Cluster::start(setup).unwrap();
    register(&cluster, &["gallery"]);
    let sender = cluster.camera(Routing::Home);
    let mut ledger = Ledger::new();
    for image in 0..IMAGES {
        send(&sender, &mut ledger, &format!("image-{image}"), &["gallery"], IMAGE_BYTES);
    }
    let drives = cluster.status(1).unwrap().drives;
    assert_eq!(drives[0].image_bytes + drives[1].image_bytes, (IMAGES * IMAGE_BYTES) as u64);
    assert!(drives[1].image_bytes == 63 << 20 && drives[1].free_bytes < 1 << 20, "{drives:?}");
    receive_and_check(&cluster, &ledger, "gallery");
}

pub fn inodes(folder: &Path) {
    // Only its inodes can be limited afterwards.
    crate::small::mount_kind("tmpfs", folder, FILESYSTEM_BYTES);
    let mut setup = Setup { nodes: 1, cores: 1, drives: 1, ..shaped() };
    setup.settings.push(format!("drives = [{:?}]", folder.join("drive")));
    fs::create_dir(folder.join("drive")).unwrap();
    let mut cluster = Cluster::start(setup).unwrap();
    let mut remount = Command::new("mount");
    remount.args(["--options-mode", "ignore", "-o", "remount,nr_inodes=64"]).arg(folder);
    setup::run(remount).ok();
    let nodes = cluster.address(1).client.clone();
    let mut wait = |is_named: bool| {
        let part = format!("inodes on the filesystem of {}", folder.join("drive").display());
        cluster.until("the status", |_| helio(&nodes, &["status"]).stdout, |status| status.contains(&part) == is_named);
    };
    let others = (0..64).map(|number| folder.join(number.to_string()));
    let others: Vec<_> = others.take_while(|path| fs::write(path, "").is_ok()).collect();
    wait(true);
    for path in others.iter() {
        fs::remove_file(path).unwrap();
    }
    wait(false);
}
