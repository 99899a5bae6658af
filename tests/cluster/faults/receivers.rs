//! `helio inbox` is killed and loses its power: every image that it acknowledged is on disk, complete and only once.
//! Half of the time, a program moves its files to another folder of that disk.

use std::fs;
use std::path::{Path, PathBuf};

use cluster::drive::Volume;
use cluster::ledger::bytes_of;
use cluster::network::run;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, Ledger, NodeProcess, Problem, problem};
use heliograph::{Image, Sender};
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::case::Case;
use crate::clients::{command, read_folder};
use crate::load::{Tally, register};
use crate::power::forbidden;

const DRIVE_BYTES: u64 = 256 << 20;
const RECEIVER: &str = "gallery";

/// The machine of the receiver, with its directory.
struct Machine {
    base: PathBuf,
    point: PathBuf,
    mounted: PathBuf,
    volume: Option<Volume>, // none while it is off
}

impl Machine {
    fn new(case: &Case) -> Result<Machine, Problem> {
        let base = case.path("drive");
        Volume::format(&base, DRIVE_BYTES)?;
        let mut machine = Machine { base, point: case.path("point"), mounted: case.path("mounted"), volume: None };
        machine.switch_on()?;
        Ok(machine)
    }

    fn directory(&self) -> PathBuf {
        self.mounted.join("received")
    }

    fn taken(&self) -> PathBuf {
        self.mounted.join("taken")
    }

    /// Moves the images to `taken`. One that is there already has come twice.
    fn move_away(&self) -> Result<(), Problem> {
        fs::create_dir_all(self.taken()).map_err(problem("the folder for moved files"))?;
        for entry in fs::read_dir(self.directory()).map_err(problem("the received files"))? {
            let name = entry.map_err(problem("the received files"))?.file_name();
            if !name.as_encoded_bytes().starts_with(b".") {
                renameat_with(CWD, self.directory().join(&name), CWD, self.taken().join(&name), RenameFlags::NOREPLACE)
                    .map_err(problem(format!("moving {} away", name.display())))?;
            }
        }
        Ok(())
    }

    fn switch_on(&mut self) -> Result<(), Problem> {
        self.volume = Some(Volume::mount(&self.base, &self.point, &self.mounted)?);
        Ok(())
    }

    /// Cuts the power and switches it on again; `percent` of the unflushed sectors survive.
    fn cut(&mut self, case: &mut Case, percent: u64, receiver: Option<NodeProcess>) -> Result<(), Problem> {
        let volume = self.volume.take().expect("it is on");
        volume.drive().cut(|| case.random.percent(percent)).map_err(problem("power cut"))?;
        receiver.map_or(Ok(()), NodeProcess::kill).map_err(problem("helio inbox"))?;
        volume.unmount()?;
        case.count("power cut of a receiver");
        self.switch_on()
    }
}

/// Kills `helio inbox`, and cuts its power.
pub fn receivers(case: &mut Case) -> Result<(), Problem> {
    if let Some(reason) = forbidden(case) {
        case.outcome.not_run.push(format!("power cuts of receivers: {reason}"));
        return Ok(());
    }
    let mut cluster = case.any_cluster()?;
    register(&cluster, &[RECEIVER.to_owned()])?;
    let mut machine = Machine::new(case)?;
    let mut ledger = Ledger::new();
    let mut tally = Tally::default();
    copied(case, &mut cluster, &mut machine, &mut ledger, &mut tally)?;
    for _ in 0..case.scale(40, 15) {
        case.check_interrupt()?;
        send(case, &cluster, 20, &mut ledger, &mut tally)?;
        let mut receiving = command(&cluster, &["inbox", RECEIVER, "--follow", "--out"]);
        let receiving = receiving.arg(machine.directory());
        let receiving = NodeProcess::start(receiving, &case.path("receiver.log")).map_err(problem("helio inbox"))?;
        case.pass(20, 250)?;
        let is_moving = case.random.percent(50);
        if is_moving {
            machine.move_away()?;
        }
        if case.random.percent(40) {
            receiving.kill().map_err(problem("helio inbox"))?;
            case.count("kill -9 of a receiver");
        } else {
            let percent = case.random.one(&[0, 50, 90]);
            machine.cut(case, percent, Some(receiving))?;
        }
        if is_moving {
            machine.move_away()?;
        }
    }
    receive(&cluster, &machine.directory())?;
    machine.cut(case, 0, None)?;
    machine.move_away()?;
    tally.findings = ledger.findings(RECEIVER, &read_folder(&machine.taken())?);
    case.outcome.add(tally);
    cluster.check_alive()
}

/// The receiver's directory is a copy that was never synced, and the cluster was restored and does not know that its images
/// were received. When they are acknowledged, they must be durable.
fn copied(
    case: &mut Case,
    cluster: &mut Cluster,
    machine: &mut Machine,
    ledger: &mut Ledger,
    tally: &mut Tally,
) -> Result<(), Problem> {
    send(case, cluster, 30, ledger, tally)?;
    let original = case.path("original");
    let drives = Vec::from_iter(cluster.numbers().into_iter().flat_map(|number| cluster.drive_paths(number)));
    let saved = |drive: &Path| drive.with_extension("saved");
    let copy = |from: &Path, to: &Path| run("cp", &["-r", &from.to_string_lossy(), &to.to_string_lossy()]);
    cluster.stop_all()?;
    for drive in drives.iter() {
        copy(drive, &saved(drive))?;
    }
    cluster.start_all()?;
    cluster.wait_ready(LONG_TIMEOUT)?;
    receive(cluster, &original)?;
    cluster.stop_all()?;
    for drive in &drives {
        fs::remove_dir_all(drive)
            .and_then(|()| fs::rename(saved(drive), drive))
            .map_err(problem("restoring a node"))?;
    }
    cluster.start_all()?;
    cluster.wait_ready(LONG_TIMEOUT)?;
    copy(&original, &machine.directory())?;
    receive(cluster, &machine.directory())?;
    machine.cut(case, 0, None)?;
    let received = read_folder(&machine.directory()).unwrap_or_default();
    ledger.check(RECEIVER, &received).map_err(problem("after the power cut of a receiver with copied files"))
}

fn send(
    case: &mut Case,
    cluster: &Cluster,
    count: usize,
    ledger: &mut Ledger,
    tally: &mut Tally,
) -> Result<(), Problem> {
    let sender = Sender::connect(cluster.options(heliograph::Routing::Home, LONG_TIMEOUT), "camera")
        .map_err(problem("sender"))?;
    for _ in 0..count {
        let name = format!("image-{}.png", ledger.sent().len());
        let bytes = bytes_of(case.random.number(), case.random.between(1, 60_000) as usize);
        let number = ledger.begin(&name, &[RECEIVER.to_owned()], bytes.clone());
        sender.send(Image::from_bytes(bytes.to_vec(), &name).to([RECEIVER])).map_err(problem(&name))?;
        ledger.accepted(number);
        tally.accepted += 1;
    }
    Ok(())
}

/// Receives all waiting images.
fn receive(cluster: &Cluster, directory: &Path) -> Result<(), Problem> {
    cluster::run(command(cluster, &["inbox", RECEIVER, "--out"]).arg(directory)).result().map(drop)
}
