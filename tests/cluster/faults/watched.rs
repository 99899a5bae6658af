//! A watched folder is moved to another while everything fails. The target must equal what was written.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use cluster::drive::{Mounted, Volume};
use cluster::ledger::bytes_of;
use cluster::network::{Network, run};
use cluster::random::Random;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, NodeProcess, Problem, problem};
use heliograph::{Client, Routing};

use crate::case::{Case, Rights};
use crate::clients::command;
use crate::upgrade::upgrade;
use crate::writers::{self, SETTLE, Way, WritePlan, Written};

/// Of the watcher's host in the network.
const WATCHER: u64 = 4;
/// Sessions and uploads end after 2 s here, and the watcher gives up after 3 s. The longest of all other time-outs is 30 s.
const CUT_MS: (u64, u64) = (40_000, 6_000);

/// Five writers, while the watcher and nodes are killed and its line is cut.
pub fn folder(case: &mut Case) -> Result<(), Problem> {
    let missing = writers::missing();
    if case.rights < Rights::User || !missing.is_empty() {
        case.outcome
            .not_run
            .push(format!("a watched folder: it needs network namespaces, and lacks the programs {missing:?}"));
        return Ok(());
    }
    let mut network = Network::make(WATCHER)?;
    let mut places = network.places();
    let host = places.pop().expect("there are four").prefix;
    let mut cluster = start_cluster(case, 3, places)?;
    let work = case.path("work");
    let source = case.path("source");
    [&work, &source].into_iter().try_for_each(fs::create_dir).map_err(problem("folder"))?;
    let _ftp = writers::start_ftp(&work, &source)?;
    let nodes = cluster.client_addresses().join(",");
    let journal = case.path("journal");
    let log = case.path("watcher.txt");
    let watch = || {
        let mut command = cluster::command_at(&host[0], &nodes);
        command.args(&host[1..]).args([
            crate::HELIO,
            "send",
            "-r",
            "--watch",
            "--remove",
            "--to",
            "archive",
            "--timeout",
            "3",
        ]);
        command.args(["--settle", &SETTLE.as_secs().to_string(), "--journal"]).args([&journal, &source]);
        NodeProcess::start(&mut command, &log).map_err(problem("helio send"))
    };
    let mut receiving = command(&cluster, &["inbox", "archive", "--keep-paths", "--follow", "--out"]);
    let receiver = NodeProcess::start(receiving.arg(case.path("target")), &case.path("receiver.txt"))
        .map_err(problem("helio inbox"))?;
    let kills = case.scale(16, 8);
    let plan = WritePlan { rounds: case.scale(16, 3), count: case.scale(60, 40), pause: Duration::from_secs(4) };
    let mut watcher = watch()?;
    let is_over = AtomicBool::new(false);
    let written = thread::scope(|scope| {
        let work = &*work;
        let source = &*source;
        let is_over = &is_over;
        let writers = [Way::Cp, Way::Rsync, Way::Ftp, Way::Reopening, Way::Reusing]
            .map(|way| scope.spawn(move || way.write(work, source, plan, is_over)));
        let mut strike = |number: u64| {
            if number == kills * 3 / 4 {
                upgrade(case, &mut cluster)?;
            }
            wait_until_sending(case, &log)?;
            if number == kills / 2 {
                network.partition(&[1, 2, 3], &[WATCHER])?;
                case.count("line cut for longer than every time-out");
                let cut_ms = case.scale(CUT_MS.0, CUT_MS.1);
                case.pass(cut_ms, cut_ms)?;
                network.heal()?;
            } else if number % 3 == 1 {
                let node = case.random.between(1, 3);
                cluster.kill(node)?;
                case.count("kill -9 of a node");
                case.pass(0, 500)?;
                cluster.start_node(node)?;
                case.wait_back(&mut cluster, "a node was killed")?;
                wait_until_sending(case, &log)?;
            }
            if let Some(status) = watcher.ended().map_err(problem("helio send"))? {
                return Err(Problem(format!("the watcher ended with {status}")));
            }
            watcher.send_kill().and_then(|()| watcher.wait(LONG_TIMEOUT)).map_err(problem("helio send"))?;
            case.count("kill -9 of the watcher");
            watcher = watch()?;
            Ok(())
        };
        let struck = (0..kills).try_for_each(&mut strike);
        is_over.store(struck.is_err(), Ordering::Release);
        let written = writers.map(|writer| writer.join().expect("a writer returns its errors"));
        struck.and(written.into_iter().collect::<Result<Vec<_>, _>>())
    })?;
    wait_until_empty(&mut cluster, &source)?;
    receiver.kill().map_err(problem("helio inbox"))?;
    judge(case, &cluster, written.concat())
}

/// A folder that gives no events and is unmounted, and one whose machine loses its power.
pub fn drives(case: &mut Case) -> Result<(), Problem> {
    if let Some(reason) = crate::power::forbidden(case) {
        case.outcome.not_run.push(format!("a watched folder on FUSE, and its power cuts: {reason}"));
        return Ok(());
    }
    let mut cluster = start_cluster(case, case.shape.nodes, Vec::new())?;
    let mut written = power_cuts(case, &mut cluster)?;
    if Command::new("bindfs").arg("--version").output().is_ok() {
        written.extend(without_events(case, &mut cluster)?);
        written.extend(stalled_writer(case, &mut cluster)?);
    } else {
        case.outcome.not_run.push("a watched folder without events: it needs bindfs".to_owned());
    }
    judge(case, &cluster, written)
}

/// Folder and journal are on different drives, so neither is made durable by the other.
fn power_cuts(case: &mut Case, cluster: &mut Cluster) -> Result<Vec<Written>, Problem> {
    let parts =
        ["card", "state"].map(|name| ["drive", "point", "mounted"].map(|part| case.path(&format!("{name}-{part}"))));
    for [base, ..] in parts.iter() {
        Volume::format(base, 64 << 20)?;
    }
    let source = parts[0][2].join("in");
    let journal = parts[1][2].join("journal");
    let log = case.path("watcher.txt");
    let cuts = case.scale(10, 4);
    let mut written = Vec::new();
    for boot in 0..=cuts {
        let volumes = parts
            .iter()
            .map(|[base, point, mounted]| Volume::mount(base, point, mounted))
            .collect::<Result<Vec<_>, _>>()?;
        written.extend(write(&source, "power", boot * 60..(boot + 1) * 60)?);
        run("sync", &["--file-system", &source.to_string_lossy()])?;
        let mut watcher = watch(cluster, &source, &journal, &["--remove", "--in-flight", "4"], &log)?;
        if boot == cuts {
            wait_until_empty(cluster, &source)?;
        } else {
            wait_until_sending(case, &log)?;
            case.pass(0, if boot % 2 == 0 { 30 } else { 900 })?;
            let mut random = Random::new(case.random.number(), "power cut");
            // One drive must not go on after the other has lost what the watcher takes for written.
            watcher.pause().map_err(problem("helio send"))?;
            for volume in &volumes {
                let share = random.one(&[0, 0, 50, 90]);
                volume.drive().cut(|| random.percent(share)).map_err(problem("power cut"))?;
            }
            case.count("power cut of the watcher");
        }
        watcher.send_kill().and_then(|()| watcher.wait(LONG_TIMEOUT)).map_err(problem("helio send"))?;
        volumes.into_iter().try_for_each(Volume::unmount)?;
    }
    Ok(written)
}

/// The files are written behind the back of the FUSE filesystem, and stay.
fn without_events(case: &mut Case, cluster: &mut Cluster) -> Result<Vec<Written>, Problem> {
    let behind = case.path("behind");
    let source = case.path("fuse");
    let log = case.path("fuse.txt");
    let mut written = write(&behind, "fuse", 0..20)?;
    fs::create_dir(&source).map_err(problem("folder"))?;
    let mount = |cluster: &mut Cluster| {
        let server = NodeProcess::spawn(Command::new("bindfs").args(["-f", "-o", "nonempty"]).args([&behind, &source]))
            .map_err(problem("bindfs"))?;
        cluster
            .wait_for("it is mounted", LONG_TIMEOUT, |_| fs::metadata(source.join("fuse")).map_err(problem("fuse")))?;
        Ok::<_, Problem>((Mounted::at(&source), server))
    };
    let mounted = mount(cluster)?;
    let _watcher = watch(cluster, &source, &case.path("journal"), &["--scan-every", "200ms"], &log)?;
    wait_until_said(cluster, &log, "accepted as", 20)?;
    written.extend(write(&behind, "fuse", 20..40)?);
    wait_until_said(cluster, &log, "accepted as", 40)?;
    drop(mounted);
    case.count("watched folder unmounted");
    wait_until_said(cluster, &log, "was unmounted", 1)?;
    case.pass(1000, 1000)?;
    written.extend(write(&behind, "fuse", 40..60)?);
    let _mounted = mount(cluster)?;
    wait_until_said(cluster, &log, "accepted as", 60)?;
    case.pass(1000, 1000)?;
    Ok(written)
}

/// A writer behind a share sets the length, stalls, and fills the file later. All attributes stay in the cache meanwhile.
fn stalled_writer(case: &mut Case, cluster: &mut Cluster) -> Result<Vec<Written>, Problem> {
    let behind = case.path("server");
    let source = case.path("share");
    let log = case.path("share.txt");
    let file = behind.join("stalled.jpg");
    let versions = [[0; 3000], [7; 3000]];
    [&behind, &source].into_iter().try_for_each(fs::create_dir).map_err(problem("folder"))?;
    let writer = fs::File::create(&file).map_err(problem("writer"))?;
    writer.set_len(3000).map_err(problem("writer"))?;
    let modified = writer.metadata().and_then(|metadata| metadata.modified()).map_err(problem("writer"))?;
    let mut bindfs = Command::new("bindfs");
    bindfs.args(["-f", "--ctime-from-mtime", "-o", "kernel_cache,attr_timeout=600"]).args([&behind, &source]);
    let _server = NodeProcess::spawn(&mut bindfs).map_err(problem("bindfs"))?;
    cluster.wait_for("it is mounted", LONG_TIMEOUT, |_| {
        fs::metadata(source.join("stalled.jpg")).map_err(problem("fuse"))
    })?;
    let _mounted = Mounted::at(&source);
    let journal = case.path("share-journal");
    let watcher = watch(cluster, &source, &journal, &["--remove"], &log)?;
    wait_until_said(cluster, &log, "accepted as", 1)?;
    case.pass(500, 500)?;
    watcher.kill().map_err(problem("helio send"))?;
    writer.write_all_at(&versions[1], 0).and_then(|()| writer.set_modified(modified)).map_err(problem("writer"))?;
    case.count("writer stalled behind a share");
    let _watcher = watch(cluster, &source, &journal, &["--remove", "--remove-after", "500ms"], &log)?;
    wait_until_empty(cluster, &behind)?;
    Ok(versions.map(|bytes| Written::new("stalled.jpg".to_owned(), &bytes, None)).into())
}

fn wait_until_said(cluster: &mut Cluster, log: &Path, part: &str, count: usize) -> Result<(), Problem> {
    cluster.wait_for(part, LONG_TIMEOUT, |_| match fs::read_to_string(log).unwrap_or_default() {
        said if said.matches(part).count() >= count => Ok(()),
        said => Err(Problem(said)),
    })
}

fn start_cluster(
    case: &mut Case,
    nodes: u64,
    locations: Vec<cluster::nodes::NodeLocation>,
) -> Result<Cluster, Problem> {
    let mut setup = case.setup(nodes, locations);
    setup.settings.extend(["session_idle_seconds = 2", "upload_idle_seconds = 2"].map(str::to_owned));
    let cluster = case.start(setup)?;
    Client::new(cluster.options(Routing::Any, LONG_TIMEOUT))
        .and_then(|mut client| client.register("archive"))
        .map_err(problem("archive"))?;
    Ok(cluster)
}

fn watch(cluster: &Cluster, source: &Path, journal: &Path, flags: &[&str], log: &Path) -> Result<NodeProcess, Problem> {
    let mut command = command(cluster, &["send", "-r", "--watch", "--to", "archive", "--settle", "100ms", "--journal"]);
    NodeProcess::start(command.args([journal, source]).args(flags), log).map_err(problem("helio send"))
}

fn write(root: &Path, folder: &str, numbers: std::ops::Range<u64>) -> Result<Vec<Written>, Problem> {
    fs::create_dir_all(root.join(folder)).map_err(problem(folder))?;
    let one = |number| {
        let path = format!("{folder}/{number}.jpg");
        let bytes = bytes_of(number, 3000);
        fs::write(root.join(&path), &*bytes).map_err(problem(&path))?;
        Ok(Written::new(path, &bytes, None))
    };
    numbers.map(one).collect()
}

/// Until the watcher reports an image, so that a fault meets others that are under way; at most for 4 s.
fn wait_until_sending(case: &mut Case, log: &Path) -> Result<(), Problem> {
    let count = || fs::read_to_string(log).unwrap_or_default().matches("accepted as").count();
    let before = count();
    let since = std::time::Instant::now();
    while count() == before && since.elapsed() < Duration::from_secs(4) {
        case.pass(2, 2)?;
    }
    Ok(())
}

fn wait_until_empty(cluster: &mut Cluster, source: &Path) -> Result<(), Problem> {
    cluster.wait_for("the source is empty", LONG_TIMEOUT, |_| match files_in(source).first() {
        None => Ok(()),
        Some(path) => Err(Problem(format!("{} is left", path.display()))),
    })
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

/// Receives what is left, and compares.
fn judge(case: &mut Case, cluster: &Cluster, mut written: Vec<Written>) -> Result<(), Problem> {
    let target = case.path("target");
    cluster::run(command(cluster, &["inbox", "archive", "--keep-paths", "--out"]).arg(&target)).result()?;
    let mut arrived = Vec::new();
    for file in files_in(&target).into_iter().filter(|file| !file.ends_with(".heliograph-inbox")) {
        // A name that is taken gets the image's place: `7~123.jpg`.
        let path = file.strip_prefix(&target).expect("it was found there").to_string_lossy();
        let path = path.split_once('~').map_or(path.to_string(), |(stem, _)| format!("{stem}.jpg"));
        let modified = fs::metadata(&file).and_then(|metadata| metadata.modified()).map_err(problem(&path))?;
        let is_set = modified.elapsed().is_ok_and(|age| age > Duration::from_secs(86_400));
        arrived.push(Written::new(path, &fs::read(&file).map_err(problem("target"))?, is_set.then_some(modified)));
    }
    arrived.sort();
    written.sort();
    if arrived != written {
        let first = arrived.iter().zip(&written).find(|(one, other)| one != other);
        return Err(Problem(format!(
            "{} files arrived, {} were written; first difference: {first:?}",
            arrived.len(),
            written.len()
        )));
    }
    let found =
        fs::read_to_string(case.path("watcher.txt")).unwrap_or_default().matches("was accepted earlier").count();
    case.outcome
        .notes
        .push(format!("the target equals what was written; {found} files in doubt turned out to be accepted"));
    case.outcome.accepted += written.len();
    case.outcome.findings.received += arrived.len();
    Ok(())
}
