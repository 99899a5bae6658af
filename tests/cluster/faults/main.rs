//! The process faults: real nodes are killed, paused, cut off, and lose their disks and their power. Every image is checked.
//!
//! ```text
//! cargo test --release -p tools --test faults -- --full      at least 20,000 images, at most 30 minutes on 2 cores
//! cargo test --release -p tools --test faults -- --short     the same faults, fewer of each, some minutes
//! cargo test --release -p tools --test faults -- --only members     one part of the full run
//! ```
//!
//! As root everything runs. For an ordinary user, faults that need root are reported as "not run" with the reason. `--seed`
//! repeats the choices of a run (not the timing of the machine), `--only PART` runs one part, `--keep` keeps the files. With
//! `--other PROGRAM` each cluster has nodes of two versions. Exit code 0 only if nothing was lost, doubled, changed, reordered or given up.
//!
//! Clusters have the shape in `tests/shape`, or in `HELIO_SHAPE`. A fault that needs a certain number of nodes names it.
//!
//! Without any of these arguments nothing is run, so that `cargo test --workspace` stays short.

mod case;
mod clients;
mod corruption;
mod drives;
mod filesystems;
mod full;
mod half_broken;
mod health;
mod kills;
mod load;
mod members;
mod namespaces;
mod partitions;
mod pools;
mod power;
mod receivers;
mod replay;
mod report;
mod routes;
mod unequal;
mod watched;
mod writers;

use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::mpsc;
use std::time::Instant;

use clap::Parser;
use cluster::files::show_logs;
use cluster::runner::{Completion, EXIT_USAGE, Runner, strict_exit_code, trial};
use cluster::{Problem, Release, Shape, ensure, problem};

use crate::case::{Case, Outcome, Rights};
use cluster::drive::filesystem::{self, Resizable};
use cluster::random::Random;

/// The executable under test.
pub const HELIO: &str = env!("CARGO_BIN_EXE_helio");
/// Minimum images of a full run.
const IMAGES_MIN_FULL: usize = 20_000;
/// Log lines shown of each node when a part failed.
const LOG_TAIL_LINES: usize = 15;

/// Breaks a cluster of real nodes in every way and checks each image.
#[derive(Parser, Debug)]
#[command(name = "faults")]
#[group(skip)]
struct Arguments {
    #[command(flatten)]
    runner: Runner,
    /// Repeats the choices of the run that printed this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Node 1 of each cluster runs this program `helio`, of another version, at every other start. Given twice, node 2 runs the second one.
    /// The last node always runs the first one, so that the cluster stays mixed.
    #[arg(long, value_name = "PROGRAM")]
    other: Vec<PathBuf>,
    /// Keeps the files of the run, and says where.
    #[arg(long)]
    keep: bool,
    /// Internal: this is the inner half, with its files in this folder.
    #[arg(long, hide = true)]
    inside: Option<PathBuf>,
    /// Internal: the rights of the inner half.
    #[arg(long, hide = true, default_value = "none")]
    rights: Rights,
    /// Internal: this is a worker of the part `routes`, for these nodes.
    #[arg(long, hide = true)]
    work: Option<String>,
}

type Run = fn(&mut Case) -> Result<(), Problem>;

const PARTS: [(&str, Run); 31] = [
    ("kills", kills::kills),
    ("pauses", kills::pauses),
    ("partitions", partitions::partitions),
    ("network-backlog", half_broken::backlog),
    ("network-mtu", half_broken::wrong_mtu),
    ("network-slow-port", half_broken::slow_port),
    ("network-flaps", half_broken::flaps),
    ("network-firewall", half_broken::forgetful_firewall),
    ("full-disks", full::full_disks),
    ("power-cuts", power::cuts),
    ("failed-flushes", power::failed_flushes),
    ("hung-drives", power::hung_drives),
    ("read-errors", drives::read_errors),
    ("late-reads", drives::late_reads),
    ("forbidden-files", drives::forbidden_files),
    ("failed-drives", drives::failed_drives),
    ("short-queues", drives::short_queues),
    ("scrub-restarts", drives::scrub_restarts),
    ("filesystems", filesystems::filesystems),
    ("slow-receivers", clients::slow_receivers),
    ("connections", clients::connections),
    ("killed-clients", clients::killed_clients),
    ("receivers", receivers::receivers),
    ("rot", corruption::corruption),
    ("members", members::members),
    ("pools", pools::pools),
    ("replay", replay::replay),
    ("routes", routes::routes),
    ("watched-folder", watched::folder),
    ("watched-drives", watched::drives),
    ("unequal", unequal::unequal),
];

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if !(arguments.runner.is_requested() || arguments.seed.is_some() || arguments.keep || arguments.work.is_some()) {
        println!("not run: the process faults run only on request: use --short, --full or --help");
        return ExitCode::from(EXIT_USAGE);
    }
    let outcome = match &arguments.work {
        Some(nodes) => routes::worker::run(nodes).map(|()| ExitCode::SUCCESS),
        None if arguments.inside.is_some() => inner(arguments),
        None => outer(arguments),
    };
    match outcome {
        Ok(code) => code,
        Err(Problem(text)) => {
            eprintln!("faults: {text}");
            ExitCode::FAILURE
        }
    }
}

/// Makes the folder, and runs the inner half.
fn outer(arguments: Arguments) -> Result<ExitCode, Problem> {
    let (rights, reason) = namespaces::rights();
    let folder = tempfile::Builder::new().prefix("heliograph-faults-").tempdir().map_err(problem("no folder"))?;
    if rights < Rights::Root {
        println!("not everything can run here: {reason}");
    }
    let mut inner: Vec<String> = std::env::args().skip(1).collect();
    inner.push(format!("--rights={rights:?}").to_lowercase());
    inner.push(format!("--inside={}", folder.path().display()));
    let status = namespaces::run_inside(rights, &inner)?;
    if arguments.keep {
        println!("files are in {}", folder.keep().display());
    } else {
        match folder.close() {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(Problem(format!("cannot remove the folder of the run: {error}")));
            }
            _ => {}
        }
    }
    Ok(status.code().and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Runs the parts.
fn inner(arguments: Arguments) -> Result<ExitCode, Problem> {
    let Arguments { runner, rights, keep, .. } = arguments;
    let folder = arguments.inside.expect("the inner half gets it");
    let seed = arguments.seed.unwrap_or_else(|| RandomState::new().build_hasher().finish());
    let others = arguments.other.iter().map(|program| Release::from_program(program)).collect::<Result<Vec<_>, _>>()?;
    let shape = Shape::from_environment()?;
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    println!("faults --seed {seed}: {cpus} CPUs, rights {rights:?}, {shape}");
    let interrupt = namespaces::arrive(rights)?;
    if let Some(kind) = filesystem::chosen() {
        ensure(rights == Rights::Root && !keep, || "HELIO_FILESYSTEM needs root, and keeps no files".to_owned())?;
        Resizable::mount(kind, &folder, 32 << 30)?;
        println!("all files are on {kind}");
    }
    let (ended, outcomes) = mpsc::channel();
    let trials = PARTS.map(|(name, run)| {
        let mut case = Case {
            name,
            is_full: !runner.short,
            rights,
            shape,
            folder: folder.join(name),
            random: Random::new(seed, name),
            interrupt: interrupt.clone(),
            others: others.clone(),
            outcome: Outcome::default(),
        };
        let ended = ended.clone();
        trial(name, move || {
            let verdict = run_part(&mut case, run, keep).map_err(problem(format!("seed {seed}")));
            ended.send(case.outcome).expect("the sums are made after the last part");
            verdict
        })
    });
    let conclusion = runner.run(trials, Some(1));
    if !keep {
        // The outer half does this, too, unless it has died.
        let _ = std::fs::remove_dir_all(&folder);
    }
    let outcomes: Vec<Outcome> = outcomes.try_iter().collect();
    let images: usize = outcomes.iter().map(|outcome| outcome.accepted).sum();
    let faults: u64 = outcomes.iter().flat_map(|outcome| &outcome.faults).map(|(_, count)| count).sum();
    println!("{images} images under {faults} faults; seed {seed}, {shape}");
    if !runner.short && outcomes.len() == PARTS.len() {
        ensure(images >= IMAGES_MIN_FULL, || format!("too few images: at least {IMAGES_MIN_FULL} are required"))?;
    }
    Ok(strict_exit_code(&conclusion))
}

fn run_part(case: &mut Case, run: Run, is_kept: bool) -> Result<Completion, Problem> {
    case.check_interrupt()?;
    std::fs::create_dir_all(&case.folder).map_err(problem("cannot make the folder of a part"))?;
    let start = Instant::now();
    // A cluster panics at its end if a node has logged an unexpected discard.
    let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run(case))).unwrap_or_else(|panic| {
        Err(Problem(panic.downcast::<String>().map_or("panicked, see above".into(), |text| *text)))
    });
    println!("{} s", start.elapsed().as_secs());
    let verdict = report::judge(&case.outcome);
    case.check_interrupt()?;
    if ended.is_err() {
        for cluster in std::fs::read_dir(&case.folder).into_iter().flatten().flatten() {
            show_logs(&cluster.path(), LOG_TAIL_LINES);
        }
    }
    // The next part needs the space. Files that cannot be removed now are removed with the folder of the run.
    if !is_kept {
        let _ = std::fs::remove_dir_all(&case.folder);
    }
    ended.and(verdict)
}
