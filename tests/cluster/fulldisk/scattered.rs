//! Small images that stay do not keep a large one out of a disk that was full.

use std::path::Path;

use cluster::{Cluster, Ledger, Setup};
use heliograph::Routing;

use crate::setup::{hand_over, receive_and_check, register, send, settle, shaped};

/// For one chunk file, and for two.
pub const FILESYSTEM_BYTES: [u64; 2] = [170 << 20, 235 << 20];

pub fn run(folder: &Path) {
    // The images of both receivers must be mixed in the same one or two files.
    let mut setup = Setup { nodes: 1, cores: 1, drives: 1, ..shaped() };
    setup.parent = Some(folder.to_owned());
    let mut cluster = Cluster::start(setup).unwrap();
    cluster.stop_retaining().unwrap();
    register(&cluster, &["fast", "slow"]);
    let sender = cluster.camera(Routing::Any);
    let mut ledger = Ledger::new();
    let is_refused = |number: usize| {
        let (to, length) = [("slow", 70_000), ("fast", 900_000)][number % 2];
        settle(hand_over(&sender, &mut ledger, &number.to_string(), &[to], length), &mut ledger).is_err()
    };
    (0..500).position(is_refused).unwrap();
    receive_and_check(&cluster, &ledger, "fast");
    cluster.until_status(1, "the space is free", |status| status.cores[0].free_bytes >= 40 << 20);
    send(&sender, &mut ledger, "large", &["slow"], 40 << 20);
    cluster.kill(1).unwrap();
    cluster.start_node(1).unwrap();
    receive_and_check(&cluster, &ledger, "slow");
}
