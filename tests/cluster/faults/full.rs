//! The disk of the nodes fills up again and again: senders are told, no accepted image is lost, and images that receivers
//! fetch make space again.

use std::sync::Arc;

use cluster::drive::{Mounted, filesystem};
use cluster::ledger::bytes_of;
use cluster::network::run;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{ArrivedImage, Ledger, Problem, problem};
use heliograph::{Image, MemorySource, Routing, SendError, Sender};
use proto::refusal::Refusal;

use crate::case::{CHUNK_FILE_BYTES, Case, Rights};
use crate::load::{Tally, register};
use cluster::random::Random;

/// All nodes share it. This is for nodes with one core and one drive.
const FILESYSTEM_BYTES: u64 = 640 << 20;
const IMAGE_BYTES: usize = 3 << 20;
/// The disk counts as full when this many images in a row found no space.
const REFUSED_IN_A_ROW: usize = 3;
const RECEIVERS: [&str; 3] = ["receiver-1", "receiver-2", "receiver-3"];

/// Fills the nodes' disks repeatedly under load.
pub fn full_disks(case: &mut Case) -> Result<(), Problem> {
    if case.rights < Rights::User {
        let reason = "needs a small filesystem: run as root, or allow user namespaces";
        case.outcome.not_run.push(format!("full disk: {reason}"));
        return Ok(());
    }
    let point = case.path("small");
    std::fs::create_dir_all(&point).map_err(problem("cannot make a folder"))?;
    let target = point.to_string_lossy().into_owned();
    // An ordinary user may only mount a filesystem in memory.
    let kind = if case.rights == Rights::Root { filesystem::kind() } else { "tmpfs" };
    if kind != "tmpfs" {
        let image = case.path("small.img");
        filesystem::format(kind, &image, filesystem_bytes(case))?;
        run("mount", &["-t", kind, "-o", "loop", &image.to_string_lossy(), &target])?;
    } else {
        run("mount", &["-t", "tmpfs", "-o", &format!("size={}", filesystem_bytes(case)), "heliograph", &target])?;
    }
    let _small = Mounted::at(&point);
    let mut setup = case.setup(case.shape.nodes, Vec::new());
    setup.parent = Some(point);
    let mut cluster = case.start(setup)?;
    register(&cluster, &RECEIVERS.map(str::to_owned))?;
    let mut ledger = Ledger::new();
    let mut received: Vec<Vec<ArrivedImage>> = RECEIVERS.map(|_| Vec::new()).to_vec();
    let mut tally = Tally::default();
    for round in 0..case.scale(2, 1) {
        let before = tally.accepted;
        let sender =
            Sender::connect(cluster.options(Routing::Home, LONG_TIMEOUT / 6), "camera").map_err(problem("sender"))?;
        fill(case, &sender, &mut ledger, round, &mut tally)?;
        if tally.accepted < before + 4 {
            return Err(Problem(format!("round {round}: only {} images fitted", tally.accepted - before)));
        }
        case.count(&format!("full disk ({kind})"));
        // The nodes keep running, and come back after a kill with the disk full.
        cluster.check_alive()?;
        let victim = case.random.one(&cluster.numbers());
        if cluster.is_whole() {
            cluster.kill(victim)?;
            cluster.start_node(victim)?;
            case.count("kill -9 with the disk full");
            case.wait_back(&mut cluster, "kill -9")?;
        }
        for (name, received) in RECEIVERS.iter().zip(&mut received) {
            case.check_interrupt()?;
            let due = ledger.findings(name, received).lost;
            let options = cluster.options(Routing::Any, LONG_TIMEOUT);
            received.extend(cluster::ledger::receive_some(options, name, due, LONG_TIMEOUT)?);
        }
    }
    for (name, received) in RECEIVERS.iter().zip(&received) {
        tally.findings.add(ledger.findings(name, received));
    }
    case.outcome.add(tally);
    cluster.check_alive()
}

fn filesystem_bytes(case: &Case) -> u64 {
    let further_files = u64::from(case.shape.cores) * u64::from(case.shape.drives) - 1;
    FILESYSTEM_BYTES + case.shape.nodes * further_files * CHUNK_FILE_BYTES
}

/// Sends until nothing fits any more.
fn fill(case: &mut Case, sender: &Sender, ledger: &mut Ledger, round: usize, tally: &mut Tally) -> Result<(), Problem> {
    // Has its own generator, so that the number of images that fit does not change later choices.
    let mut random = Random::new(case.random.number(), "full disk");
    let mut in_a_row = 0;
    let images_max = 2 * filesystem_bytes(case) / IMAGE_BYTES as u64;
    for image in 0..images_max {
        case.check_interrupt()?;
        let name = format!("full-{round}-{image}");
        let receivers = [random.one(&RECEIVERS).to_owned()];
        let bytes = bytes_of(random.number(), IMAGE_BYTES - random.between(0, 100_000) as usize);
        let number = ledger.begin(&name, &receivers, bytes.clone());
        let outcome = sender
            .start(Image::new(Arc::new(MemorySource(bytes))).named(&name).to(&receivers))
            .and_then(|pending| pending.wait());
        match outcome {
            Ok(receipt) => {
                ledger.accepted_as(number, receipt.image);
                tally.accepted += 1;
                in_a_row = 0;
            }
            Err(SendError::Refused { refusal: Refusal::NoSpace, .. }) => in_a_row += 1,
            Err(error) => tally.unsettled.push(format!("{name}: {error}")),
        }
        if in_a_row == REFUSED_IN_A_ROW {
            return Ok(());
        }
    }
    Err(Problem(format!("the disk is not full after {images_max} images")))
}
