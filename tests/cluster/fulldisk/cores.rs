//! Space that one core has freed serves all cores.

use std::path::Path;
use std::time::Instant;

use cluster::{Ledger, Setup};
use heliograph::{Routing, SendError, Sender};
use proto::refusal::Refusal;
use proto::ring::serving_core;

use crate::setup::{TIMEOUT, hand_over, receive_and_check, register, settle, shaped, start};

/// For ten chunk files beside the reserve.
pub const FILESYSTEM_BYTES: u64 = 760 << 20;
const CORES: u16 = 4;
const IMAGE_BYTES: usize = 2_000_000;
/// For each of the other cores: more than the chunk file holds that it had from the start.
const LATER_IMAGES: usize = 50;

/// Whether the image was accepted. Otherwise the disk is full.
fn fits(sender: &Sender, ledger: &mut Ledger, receivers: &[&str]) -> bool {
    let name = format!("image-{}", ledger.sent().len());
    match settle(hand_over(sender, ledger, &name, receivers, IMAGE_BYTES), ledger) {
        Ok(_) => true,
        Err(SendError::Refused { refusal: Refusal::NoSpace, .. }) => false,
        Err(other) => panic!("expected no space, got {other:?}"),
    }
}

pub fn run(folder: &Path) {
    // The filesystem is the only drive of one node, and receiving must free its space.
    let setup = Setup { nodes: 1, cores: CORES, drives: 1, has_history: false, ..shaped() };
    let mut cluster = start(Setup { parent: Some(folder.to_owned()), ..setup }, &[]);
    let name_at =
        |core| (0..).map(|number| format!("r{number}")).find(|name| serving_core(name, CORES).0 == core).unwrap();
    let names: Vec<String> = (1..CORES).map(name_at).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    register(&cluster, &[&names[..], &["review"]].concat());
    let sender = cluster.camera(Routing::Home);

    // Every tenth image also waits for a review, so that no file becomes empty.
    let archive = names[0];
    let mut first = Ledger::new();
    let is_refused = |number| !fits(&sender, &mut first, &[archive, "review"][..1 + usize::from(number % 10 == 0)]);
    let held = (0..FILESYSTEM_BYTES as usize / IMAGE_BYTES).position(is_refused).expect("the disk is full at last");
    assert!(held > 4 * LATER_IMAGES, "only {held} images fitted");
    receive_and_check(&cluster, &first, archive);

    let mut later = Ledger::new();
    let emptied = Instant::now();
    for name in &names[1..] {
        while later.due(name) < LATER_IMAGES {
            if !fits(&sender, &mut later, &[name]) {
                let cores = cluster.status(1).unwrap().cores;
                assert!(emptied.elapsed() < TIMEOUT, "{name} got {} images: {cores:?}", later.due(name));
                std::thread::sleep(std::time::Duration::from_millis(200)); // The ledger keeps each attempt.
            }
        }
    }
    for name in names[1..].iter() {
        receive_and_check(&cluster, &later, name);
    }
    let review = cluster::receive(cluster.options(Routing::Any, TIMEOUT), "review", first.due("review"), TIMEOUT);
    first.check("review", &review.unwrap()).unwrap();
    cluster.check_alive().unwrap();
}
