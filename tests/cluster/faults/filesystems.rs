//! A cluster with one node on each kind of filesystem, on disks with sectors of 4096 bytes. Under load the nodes are killed, make
//! and install snapshots, and their directories are copied to disks with sectors of 512 bytes and back.

use std::path::{Path, PathBuf};

use cluster::drive::{Device, Mounted};
use cluster::network::run;
use cluster::nodes::NodeLocation;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, Problem, problem};
use heliograph::Routing;

use crate::HELIO;
use crate::case::Case;
use crate::load::Plan;
use crate::upgrade::upgrade;

/// Each filesystem, and what `helio doctor` must warn of.
const KINDS: [(&str, Option<&str>); 4] =
    [("ext4", None), ("xfs", None), ("btrfs", Some("copy on write")), ("overlay", Some("overlayfs"))];
/// The files are sparse.
const DEVICE_BYTES: u64 = 2 << 30;
const NODES_MIN: usize = 3;
/// Exit codes of `helio log verify` after a kill: clean, torn, uncertain.
const AFTER_A_KILL: [i32; 3] = [0, 11, 12];

/// The filesystem of one node.
struct Disk {
    // First, so that it is unmounted first.
    _overlay: Option<Mounted>,
    _device: Device,
}

impl Disk {
    fn new(kind: &str, sector_bytes: u64, mounted: &Path) -> Result<Disk, Problem> {
        if kind != "overlay" {
            return Ok(Disk { _overlay: None, _device: Device::new(kind, sector_bytes, DEVICE_BYTES, mounted)? });
        }
        let below = PathBuf::from(format!("{}-below", mounted.display()));
        let device = Device::new("ext4", sector_bytes, DEVICE_BYTES, &below)?;
        for folder in [&below.join("lower"), &below.join("upper"), &below.join("work"), mounted] {
            std::fs::create_dir_all(folder).map_err(problem(folder.display()))?;
        }
        let layers = format!("lowerdir={0}/lower,upperdir={0}/upper,workdir={0}/work", below.display());
        run("mount", &["-t", "overlay", "-o", &layers, "overlay", &mounted.to_string_lossy()])?;
        Ok(Disk { _overlay: Some(Mounted::at(mounted)), _device: device })
    }
}

/// Runs a cluster with one node on each kind of filesystem.
pub fn filesystems(case: &mut Case) -> Result<(), Problem> {
    if let Some(reason) = crate::power::forbidden(case) {
        case.outcome.not_run.push(format!("sectors of 4096 bytes: {reason}"));
        return Ok(());
    }
    let mut kinds = Vec::new();
    for (kind, warning) in KINDS {
        match Disk::new(kind, 4096, &case.path("trial")) {
            Ok(_) => kinds.push((kind, warning)),
            Err(error) => case.outcome.not_run.push(format!("{kind} (packages xfsprogs, btrfs-progs): {error}")),
        }
    }
    let Some(&first) = kinds.first() else { return Ok(()) };
    kinds.resize(kinds.len().max(NODES_MIN), first);
    ["direct", "mmap"].into_iter().try_for_each(|flush| live(case, &kinds, flush))
}

fn live(case: &mut Case, kinds: &[(&str, Option<&str>)], flush: &str) -> Result<(), Problem> {
    let points: Vec<PathBuf> = (1..=kinds.len()).map(|number| case.path(&format!("{flush}-{number}"))).collect();
    let disks = kinds.iter().zip(&points).map(|((kind, _), point)| Disk::new(kind, 4096, point));
    let mut disks = disks.collect::<Result<Vec<_>, _>>()?;
    let places = points.iter().map(|point| NodeLocation { data: Some(point.join("data")), ..NodeLocation::default() });
    let mut setup = case.setup(kinds.len() as u64, places.collect());
    setup.settings.push(format!("flush = {flush:?}"));
    let mut cluster = case.start(setup)?;
    for (number, (kind, warning)) in (1..).zip(kinds) {
        check_doctor(&cluster.config_path(number), *warning)?;
        case.count_seen(&format!("node on {kind} that flushes its log by {flush}"));
    }
    let load = case.load(&cluster, Plan { bytes_max: 1 << 20, ..Plan::usual(60) })?;
    for victim in cluster.numbers() {
        load.wait_accepted(case.scale(40, 10), "before a kill")?;
        cluster.kill(victim)?;
        outrun(&cluster)?;
        check_log(&cluster.data_path(victim))?;
        cluster.start_node(victim)?;
        case.wait_back(&mut cluster, "it was killed")?;
        case.count("node that was killed, and missed several segments");
    }
    for sector_bytes in [512, 4096] {
        if sector_bytes == 4096 {
            upgrade(case, &mut cluster)?;
        }
        load.wait_accepted(case.scale(40, 10), "before the directories are copied")?;
        cluster.kill_together(&cluster.numbers())?;
        let copy = |from: &Path, to: &Path| run("cp", &["-r", &from.to_string_lossy(), &to.to_string_lossy()]);
        let aside = case.path("aside");
        for (number, ((kind, _), point)) in (1..).zip(kinds.iter().zip(&points)) {
            let drives = cluster.drive_paths(number);
            std::fs::create_dir(&aside).map_err(problem("cannot make a folder"))?;
            for drive in drives.iter() {
                copy(drive, &aside)?;
            }
            drop(disks.remove(0));
            disks.push(Disk::new(kind, sector_bytes, point)?);
            copy(&aside.join("."), point)?;
            std::fs::remove_dir_all(&aside).map_err(problem("cannot remove a copy"))?;
            case.count(&format!("directory copied to a disk with sectors of {sector_bytes} bytes"));
        }
        cluster.start_all()?;
        case.wait_back(&mut cluster, "its directory was copied")?;
    }
    case.settle(load, case.scale(400, 100))?;
    cluster.kill_together(&cluster.numbers())?;
    for data in points.iter().map(|point| point.join("data")) {
        check_log(&data)?;
        if !disk::DataDirView::open(&data).is_ok_and(|view| view.snapshots().is_ok_and(|found| !found.is_empty())) {
            return Err(Problem(format!("{}: has no snapshot", data.display())));
        }
    }
    Ok(())
}

/// Writes so much into the log that the nodes make snapshots, and one that is down needs one of theirs.
pub fn outrun(cluster: &Cluster) -> Result<(), Problem> {
    let options = cluster.options(Routing::Any, LONG_TIMEOUT);
    let mut client = heliograph::Client::new(options.clone()).map_err(problem("client"))?;
    // Waits for a leader.
    client.probe(&[0]).map_err(problem("a probe"))?;
    cluster::probes::commit(&options, 4000, LONG_TIMEOUT)
}

fn check_doctor(config: &Path, warning: Option<&str>) -> Result<(), Problem> {
    let (code, said) = helio(&["doctor", "--config"], config)?;
    // A node's further drives share its filesystem here.
    let mut warnings = said.lines().filter(|line| line.starts_with("warning: ") && !line.contains("same filesystem"));
    let of_disk = warnings.find(|line| line.contains(": is on "));
    let is_expected = warning.map_or(of_disk.is_none(), |part| of_disk.is_some_and(|line| line.contains(part)));
    if code == 0 && is_expected { Ok(()) } else { Err(Problem(format!("doctor, code {code}: {said}"))) }
}

fn check_log(data: &Path) -> Result<(), Problem> {
    let verify = &["log", "verify"][..];
    let repair = &["log", "repair", "--yes"][..];
    for (command, expected) in [(verify, &AFTER_A_KILL[..]), (repair, &[0]), (verify, &[0, 12])] {
        let (code, said) = helio(command, data)?;
        if !expected.contains(&code) {
            return Err(Problem(format!("{} {}: code {code}: {said}", command.join(" "), data.display())));
        }
    }
    Ok(())
}

fn helio(arguments: &[&str], path: &Path) -> Result<(i32, String), Problem> {
    // As the nodes have it. Without it, the doctor refuses the one on overlayfs.
    let ran = cluster::run(cluster::command(HELIO).env("HELIO_VOLATILE_DATA", "1").args(arguments).arg(path));
    Ok((ran.code, ran.said()))
}
