//! The ways to make room that docs/recovery.md names beside receiving.

use std::fs;
use std::path::Path;
use std::process::Command;

use cluster::{Cluster, Problem, Setup};

use crate::setup::{HELIO, PATIENCE, helio, run};

pub const FILESYSTEM_BYTES: u64 = 200 << 20;

pub fn make_room(folder: &Path) {
    let mut cluster = Cluster::start(Setup { nodes: 1, parent: Some(folder.into()), ..Setup::new(HELIO) }).unwrap();
    let nodes = cluster.address(1).client.clone();
    let picture = folder.join("cat.png");
    fs::write(&picture, vec![7; 16 << 20]).unwrap();
    helio(&nodes, &["register", "gallery"]).ok();
    let send = || helio(&nodes, &["send", picture.to_str().unwrap(), "--to", "gallery", "--timeout", "5"]);
    let drop_images = || helio(&nodes, &["drop", "gallery", "2", "--yes"]);
    let enlarge = || {
        let mut command = Command::new("mount");
        command.args(["--options-mode", "ignore", "-o", "remount,size=400M"]).arg(folder);
        run(command)
    };
    for remedy in [&drop_images as &dyn Fn() -> _, &enlarge] {
        assert!((0..20).any(|_| send().code == 9), "the disk is full at last");
        remedy().ok();
        let fits = |_: &mut Cluster| match send() {
            ran if ran.code == 0 => Ok(()),
            ran => Err(Problem(ran.stderr)),
        };
        cluster.wait_for("an image fits again", PATIENCE, fits).unwrap();
    }
}
