//! A full disk: the sender is told, accepted images survive, and everything works again when space is freed.

use std::fs;
use std::path::{Path, PathBuf};

use cluster::{Cluster, Ledger, Setup};
use heliograph::{Image, Routing, Rules, SendError, Sender, Worker};
use proto::refusal::Refusal;

use crate::setup::{TIMEOUT, hand_over, receive_and_check, send, settle, shaped};

/// Three nodes share them.
pub const FILESYSTEM_BYTES: u64 = 700 << 20;
const IMAGE_BYTES: usize = 8 << 20;
/// Probes of 1,000 bytes each: eight times as many as a log segment of these nodes holds.
const PROBES: u64 = 8000;

pub fn run(folder: &Path) {
    let mut setup = Setup { nodes: 3, ..shaped() };
    crate::resize(folder, FILESYSTEM_BYTES, setup.nodes);
    setup.parent = Some(PathBuf::from(folder));
    let mut cluster = Cluster::start(setup).unwrap();
    let mut client = cluster.client();
    client.register("gallery").unwrap();
    let sender = Sender::connect(cluster.options(Routing::Home, std::time::Duration::from_secs(10)), "camera").unwrap();
    client.configure("detect", true, Rules::default(), "").unwrap();
    (0..3).for_each(|_| _ = sender.send(Image::from_bytes(vec![7; 1000], "a.png").to(["detect"])).unwrap());
    let mut ledger = Ledger::new();
    let images_max = (FILESYSTEM_BYTES + 3 * crate::further_files_bytes()) / IMAGE_BYTES as u64;
    let refusal = (0..images_max).find_map(|image| {
        let in_flight = hand_over(&sender, &mut ledger, &format!("image-{image}"), &["gallery"], IMAGE_BYTES);
        settle(in_flight, &mut ledger).err()
    });
    match refusal.expect("the disk is full at last") {
        SendError::Refused { refusal: Refusal::NoSpace, .. } => {}
        other => panic!("expected no space, got {other} ({other:?})"),
    }
    assert!(ledger.due("gallery") > 3, "only {} images fitted", ledger.due("gallery"));
    cluster.check_alive().unwrap();
    // The command line has its own exit code for this.
    let path = folder.join("cat.png");
    if fs::write(&path, vec![1u8; IMAGE_BYTES / 16]).is_ok() {
        let nodes = cluster.client_addresses().join(",");
        let arguments = ["send", path.to_str().unwrap(), "--to", "gallery", "--timeout", "10"];
        let ran = crate::setup::helio(&nodes, &arguments);
        assert!(ran.code == 9 || ran.code == 0, "{ran:?}");
        if ran.code == 0 {
            // A small one may still fit; then the ledger must know it.
            let bytes = std::sync::Arc::new(fs::read(&path).unwrap());
            let number = ledger.begin("cat.png", &["gallery".to_owned()], bytes);
            ledger.accepted(number);
        }
    }
    // Other programs take the last byte. The log reuses its own space, however much is written.
    crate::small::fill(&folder.join("taken"));
    cluster::probes::commit(&cluster.options(Routing::Any, TIMEOUT), PROBES, TIMEOUT).unwrap();
    for number in cluster.numbers() {
        cluster.stop(number).unwrap();
        cluster.bring_up(number, &[]);
    }
    let mut worker = Worker::open(cluster.options(Routing::Any, TIMEOUT), "detect").unwrap();
    worker.run_until_idle(std::time::Duration::from_secs(1), |_, _| Ok(None)).unwrap();
    assert_eq!(client.inbox("detect").unwrap().images, 0, "a pool drains on a full disk");
    receive_and_check(&cluster, &ledger, "gallery");
    // The acknowledgements freed space: a new image fits again.
    send(&sender, &mut ledger, "afterwards", &["gallery"], IMAGE_BYTES);
}
