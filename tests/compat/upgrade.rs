//! The released program beside today's build, with every image checked. `tests/compat/upgrade` builds it and runs this.
//!
//! All load comes from the released `helio send`, `helio work` and `helio inbox`, and the released program makes the
//! keys. Nodes have keys and several cores.

#![allow(clippy::unwrap_used)]

mod upgrade_details;
mod upgrade_order;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;
use std::{env, fs, thread};

use clap::Parser;
use cluster::ledger::{LedgerFindings, bytes_of};
use cluster::nodes::READY_TIMEOUT;
use cluster::runner::{Completion, EXIT_NOT_RUN, Runner, strict_exit_code, trial};
use cluster::timeout::LONG_TIMEOUT;
use cluster::{ArrivedImage, Cluster, Ledger, NodeProcess, Problem, Release, Setup, Shape, ensure, problem, run};
use proto::ids::InboxSeq;
use proto::versions::Version;
use serde_json::Value;

use crate::upgrade_order::CAMERAS;

const TODAY: &str = env!("CARGO_BIN_EXE_helio");
/// Each has a sender of its own. The last one gets sealed images.
const RECEIVERS: [&str; 3] = ["gallery", "archive", "vault"];
/// The lengths of the images of one `helio send`, in turn.
const LENGTHS: [usize; 8] = [100, 4_000, 70_000, 1_200_000, 1, 20_000, 9_000, 300];
const BATCH_IMAGES: u64 = 16;
/// Of each sender.
const BATCHES_MAX: u64 = 500;
/// Batches of all senders that must be accepted between two changes of the cluster.
const BATCHES_BETWEEN: u64 = 6;
/// The same for the batches that pass the ordered pool.
const TRACKED_BATCHES_BETWEEN: u64 = 2;
const SHAPE: Shape = Shape { cores: 3, has_keys: true, ..Shape::PLAIN };

/// The released program, as a client of one cluster.
struct Released {
    release: Release,
    folder: PathBuf,
    nodes: String,
    batches: AtomicU64,
    tracked_batches: AtomicU64,
    is_ending: AtomicBool,
}

#[derive(Parser)]
#[group(skip)]
struct Arguments {
    /// The program `helio` of a release.
    #[arg(long)]
    released: Option<PathBuf>,
    #[command(flatten)]
    runner: Runner,
}

fn main() -> ExitCode {
    let Arguments { released: Some(program), runner } = Arguments::parse() else {
        eprintln!("not run: the upgrade needs the released program: run tests/compat/upgrade");
        return ExitCode::from(EXIT_NOT_RUN);
    };
    let release = Release::from_program(&program).unwrap_or_else(|problem| panic!("{problem}"));
    println!("release {}: {SHAPE}", release.name);
    let test = |name, check: fn(&Release) -> Result<(), Problem>| {
        let release = release.clone();
        trial(name, move || check(&release).map(|()| Completion::Completed))
    };
    let trials = [
        test("released-clients", |release| under_load(release, false, restart_each)),
        test("rolling-upgrade", |release| under_load(release, true, upgrade_each)),
        test("paths-and-labels", upgrade_details::check_kept),
    ];
    strict_exit_code(&runner.run(trials, Some(1)))
}

/// A cluster whose nodes begin with this release, or with today's program.
fn setup(first: Option<&Release>, nodes: u64) -> Setup {
    let others = first.map_or_else(Vec::new, |release| vec![release.clone(); nodes as usize]);
    Setup { nodes, others, ..Setup::from_shape(TODAY, SHAPE) }
}

/// Kills each of today's nodes in turn.
fn restart_each(cluster: &mut Cluster, released: &Released) -> Result<(), Problem> {
    for number in cluster.numbers() {
        cluster.kill(number)?;
        released.wait_for_load(cluster)?;
        cluster.start_node(number)?;
        cluster.wait_ready(READY_TIMEOUT)?;
    }
    released.ask(&["status", "--json"]).map(drop)
}

/// Upgrades as docs/operate/upgrading.md says, the leader second:
/// so the release leads a new node, and hands over in a mixed cluster.
fn upgrade_each(cluster: &mut Cluster, released: &Released) -> Result<(), Problem> {
    let leader = cluster.wait_ready(READY_TIMEOUT)?.0;
    let mut numbers = cluster.numbers();
    numbers.sort_by_key(|number| *number != leader);
    numbers.swap(0, 1);
    // Just after a release, today's build still has its version.
    let is_older = !released.release.speaks(Version::CURRENT);
    released.ask(&["keys", "client", "auditor", "--read", "*", "--audit"])?;
    for number in numbers {
        if is_older && check_upgraded(released).is_ok() {
            return Err(Problem(format!("the cluster counts as upgraded before node {number} is")));
        }
        check_auditor_takes_nothing(released, &cluster.address(number).client)?;
        let ended = cluster.stop(number)?;
        if !ended.success() {
            return Err(Problem(format!("node {number} ended with {ended}")));
        }
        released.wait_for_load(cluster)?;
        cluster.start_node(number)?;
        cluster.wait_ready(READY_TIMEOUT)?;
        released.wait_for_load(cluster)?;
        released.ask(&["status", "--json"])?;
    }
    cluster.wait_for("the cluster uses today's version", LONG_TIMEOUT, |_| check_upgraded(released))?;
    released.ask(&["peek", "archive", "--key", "auditor.pem"]).map(drop)
}

/// At a node of either version, a key for reading has no other right.
fn check_auditor_takes_nothing(released: &Released, node: &str) -> Result<(), Problem> {
    for words in ["drop archive 2 --yes", "unregister archive --yes", "inbox archive --out taken", "register new"] {
        let words: Vec<&str> = words.split(' ').chain(["--key", "auditor.pem", "--nodes", node]).collect();
        match output_of(released.command_of(Path::new(TODAY), &words)) {
            Err(Problem(text)) if text.contains("the key \"auditor\" may") => {}
            other => return Err(Problem(format!("{words:?} is not refused for its key: {other:?}"))),
        }
    }
    Ok(())
}

/// Asks today's program whether the version gate is open.
fn check_upgraded(released: &Released) -> Result<(), Problem> {
    output_of(released.command_of(Path::new(TODAY), &["cluster", "upgraded"])).map(drop)
}

/// What a command prints. It must succeed.
fn output_of(mut command: Command) -> Result<String, Problem> {
    run(&mut command).result().map_err(problem(format!("{:?}", Vec::from_iter(command.get_args()))))
}

/// Runs `change` on a cluster under load, and checks every image.
fn under_load(
    release: &Release,
    begins_released: bool,
    change: fn(&mut Cluster, &Released) -> Result<(), Problem>,
) -> Result<(), Problem> {
    let folder = tempfile::tempdir().unwrap();
    let mut setup = setup(begins_released.then_some(release), 3);
    setup.keys = Some(folder.path().join("heliograph-keys"));
    let mut cluster = Cluster::prepare(setup)?;
    let released = &Released {
        release: release.clone(),
        folder: folder.path().to_owned(),
        nodes: cluster.client_addresses().join(","),
        batches: AtomicU64::new(0),
        tracked_batches: AtomicU64::new(0),
        is_ending: AtomicBool::new(false),
    };
    released.ask(&["keys", "init", "--nodes", "3"])?;
    cluster.start_all()?;
    cluster.wait_ready(READY_TIMEOUT)?;
    released.ask(&["register", "gallery", "archive"])?;
    released.ask(&["register", "vault", "--seal"])?;

    // `archive` receives only at the end, so that images wait through all changes.
    let mut followers = vec![released.follow("gallery"), released.follow("vault")];
    followers.extend(released.start_workers()?);
    let (ledgers, frames) = thread::scope(|scope| {
        let senders = RECEIVERS.map(|receiver| scope.spawn(move || released.send_to(receiver)));
        let cameras = CAMERAS.map(|camera| scope.spawn(move || released.film(camera)));
        let changed = released.wait_for_load(&mut cluster).and_then(|()| change(&mut cluster, released));
        let changed = changed.and_then(|()| released.wait_for_load(&mut cluster));
        released.is_ending.store(true, Ordering::Relaxed);
        let ledgers: Result<Vec<Ledger>, Problem> = senders.into_iter().map(|sender| sender.join().unwrap()).collect();
        let frames: Result<Vec<u64>, Problem> = cameras.into_iter().map(|camera| camera.join().unwrap()).collect();
        let sent = (ledgers?, frames?);
        changed.map(|()| sent)
    })?;
    for follower in &mut followers {
        if let Some(ended) = follower.ended().unwrap() {
            return Err(Problem(format!("a receiver or worker gave up with {ended}")));
        }
        follower.terminate().unwrap();
        follower.wait(LONG_TIMEOUT).unwrap();
    }
    let mut found = LedgerFindings::default();
    for (receiver, ledger) in RECEIVERS.into_iter().zip(ledgers) {
        found.add(ledger.findings(receiver, &released.receive_rest(receiver)?));
    }
    released.check_tracked(&frames)?;
    cluster.check_alive()?;
    println!("{} images", found.received);
    ensure(found.first.is_none(), || format!("{found:?}"))
}

impl Released {
    fn command_of(&self, program: &Path, arguments: &[&str]) -> Command {
        let mut command = cluster::command(program.to_str().unwrap());
        command.args(arguments).current_dir(&self.folder).env("XDG_CONFIG_HOME", &self.folder);
        command.env("HELIO_NODES", &self.nodes).env("HELIO_KEY", "heliograph-keys/admin.pem");
        command
    }

    fn ask(&self, arguments: &[&str]) -> Result<String, Problem> {
        output_of(self.command_of(&self.release.program, arguments))
    }

    /// Sends batches until the end. All images of a batch are in flight together, and must keep their order.
    fn send_to(&self, receiver: &str) -> Result<Ledger, Problem> {
        let mut ledger = Ledger::new();
        let folder = self.folder.join(format!("for-{receiver}"));
        for batch in (0..BATCHES_MAX).take_while(|_| !self.is_ending.load(Ordering::Relaxed)) {
            fs::create_dir(&folder).unwrap();
            for number in batch * BATCH_IMAGES..(batch + 1) * BATCH_IMAGES {
                let name = format!("{number:06}.png");
                let bytes = bytes_of(number, LENGTHS[number as usize % 8]);
                fs::write(folder.join(&name), &*bytes).unwrap();
                // Noted as accepted before the next one begins, which makes the ledger demand this order.
                let entry = ledger.begin(&name, &[receiver.to_owned()], bytes);
                ledger.accepted(entry);
            }
            self.ask(&["send", folder.to_str().unwrap(), "--to", receiver])?;
            fs::remove_dir_all(&folder).unwrap();
            self.batches.fetch_add(1, Ordering::Relaxed);
        }
        Ok(ledger)
    }

    fn wait_for_load(&self, cluster: &mut Cluster) -> Result<(), Problem> {
        let wanted = self.batches.load(Ordering::Relaxed) + BATCHES_BETWEEN;
        let wanted_tracked = self.tracked_batches.load(Ordering::Relaxed) + TRACKED_BATCHES_BETWEEN;
        cluster.wait_for("more images are accepted and worked on", LONG_TIMEOUT, |_| {
            let batches = self.batches.load(Ordering::Relaxed);
            let tracked = self.tracked_batches.load(Ordering::Relaxed);
            ensure(batches >= wanted && tracked >= wanted_tracked, || {
                format!("{batches} of {wanted} batches are accepted, and {tracked} of {wanted_tracked} worked on")
            })
        })
    }

    fn follow(&self, receiver: &str) -> NodeProcess {
        let lines = fs::File::create(self.folder.join(format!("{receiver}.json"))).unwrap();
        let arguments = ["inbox", receiver, "--out", receiver, "--json", "--follow"];
        NodeProcess::spawn(self.command_of(&self.release.program, &arguments).stdout(lines)).unwrap()
    }

    /// Empties the inbox, and returns all that ever came from it.
    fn receive_rest(&self, receiver: &str) -> Result<Vec<ArrivedImage>, Problem> {
        let followed = fs::read_to_string(self.folder.join(format!("{receiver}.json"))).unwrap_or_default();
        let lines = followed + &self.ask(&["inbox", receiver, "--out", receiver, "--json"])?;
        let images = lines.lines().map(|line| {
            let image: Value = line.parse().unwrap();
            let text = |field: &str| image[field].as_str().unwrap();
            ArrivedImage {
                seq: InboxSeq(image["seq"].as_u64().unwrap()),
                image: text("image").parse().unwrap(),
                name: text("name").to_owned(),
                bytes: fs::read(self.folder.join(text("path"))).unwrap(),
                at: Instant::now(),
            }
        });
        Ok(images.collect())
    }
}
