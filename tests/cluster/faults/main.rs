//! The process faults: real nodes are killed, paused, cut off, and lose their disks and their power. Every image is checked.
//!
//! ```text
//! cargo test --profile checked --workspace --test faults -- --full            every fault, at least 20,000 images
//! cargo test --profile checked --workspace --test faults -- --only members    one part of that
//! cargo test --profile checked --workspace --test faults -- --short           fewer, for many shapes or two versions
//! ```
//!
//! As root everything runs. For an ordinary user, faults that need root are reported as "not run" with the reason. `--seed`
//! repeats the choices of a run (not the timing of the machine), and `--keep` keeps the files. With `--other PROGRAM`
//! each cluster has nodes of two versions, and many parts upgrade theirs amid the faults. Exit code 0 only if nothing
//! was lost, doubled, changed, reordered or given up.
//!
//! Parts mostly wait, so several run at once, each in a process and in namespaces of its own.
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
mod health;
mod kills;
mod load;
mod members;
mod namespaces;
mod part;
mod partitions;
mod pools;
mod power;
mod receivers;
mod replay;
mod report;
mod routes;
mod unequal;
mod upgrade;
mod watched;
mod writers;

use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError, RwLock, mpsc};

use clap::Parser;
use cluster::drive::filesystem;
use cluster::runner::{EXIT_USAGE, Runner, strict_exit_code, trial};
use cluster::{Problem, Shape, ensure, problem};

use crate::case::Rights;
use crate::part::{Part, Summary};

/// The executable under test.
pub const HELIO: &str = env!("CARGO_BIN_EXE_helio");
/// Minimum images of a full run.
const IMAGES_MIN_FULL: u64 = 20_000;
/// Parts that root runs at once. An ordinary user can lock only enough memory for one.
const JOBS_OF_ROOT: usize = 3;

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
    /// One or two nodes of each cluster, as its part draws, run this program `helio` of an older version at every
    /// other start. The last node always runs it, until the part upgrades the cluster. Of several programs, each part
    /// draws one.
    #[arg(long, value_name = "PROGRAM")]
    other: Vec<PathBuf>,
    /// Parts that run at the same time [default: 3; 1 for an ordinary user]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
    /// Keeps the files of the run, and says where.
    #[arg(long)]
    keep: bool,
    /// Internal: this is the inner half, which runs the part that this folder is named after.
    #[arg(long, hide = true)]
    inside: Option<PathBuf>,
    /// Internal: the rights of the inner half.
    #[arg(long, hide = true, default_value = "none")]
    rights: Rights,
    /// Internal: this is a worker of the part `routes`, for these nodes.
    #[arg(long, hide = true)]
    work: Option<String>,
}

/// The longest come first, and one that runs alone last.
const PARTS: &[Part] = &[
    Part::new("members", members::members),
    Part::new("partitions", partitions::partitions),
    Part::new("watched-folder", watched::folder),
    Part::new("filesystems", filesystems::filesystems),
    Part::new("kills", kills::kills),
    Part::new("power-cuts", power::cuts),
    Part::new("rot", corruption::corruption),
    Part::new("pools", pools::pools),
    Part::new("pauses", kills::pauses),
    Part::new("routes", routes::routes),
    Part::new("replay", replay::replay),
    Part::new("full-disks", full::full_disks),
    Part::new("failed-flushes", power::failed_flushes),
    Part::new("hung-drives", power::hung_drives),
    Part::new("watched-drives", watched::drives),
    Part::new("connections", clients::connections),
    Part::new("receivers", receivers::receivers),
    Part::new("slow-receivers", clients::slow_receivers),
    Part::new("killed-clients", clients::killed_clients),
    Part::new("read-errors", drives::read_errors).unmixed(),
    Part::new("late-reads", drives::late_reads).unmixed(),
    Part::new("forbidden-files", drives::forbidden_files).unmixed(),
    Part::new("failed-drives", drives::failed_drives).unmixed(),
    Part::new("short-queues", drives::short_queues).unmixed(),
    Part::new("scrub-restarts", drives::scrub_restarts).unmixed(),
    Part::new("unequal", unequal::unequal).unmixed().alone(),
];

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if !(arguments.runner.is_requested() || arguments.seed.is_some() || arguments.keep || arguments.work.is_some()) {
        println!("not run: the process faults run only on request: use --short, --full or --help");
        return ExitCode::from(EXIT_USAGE);
    }
    let outcome = match (&arguments.work, &arguments.inside) {
        (Some(nodes), _) => routes::worker::run(nodes).map(|()| ExitCode::SUCCESS),
        (None, Some(folder)) => {
            let part = PARTS.iter().find(|part| folder.ends_with(part.name));
            part.expect("the folder has the name of its part").run_here(&arguments, folder).map(|()| ExitCode::SUCCESS)
        }
        (None, None) => outer(&arguments),
    };
    match outcome {
        Ok(code) => code,
        Err(Problem(text)) => {
            eprintln!("faults: {text}");
            ExitCode::FAILURE
        }
    }
}

/// Makes the folder, and runs an inner half for each part.
fn outer(arguments: &Arguments) -> Result<ExitCode, Problem> {
    let (rights, reason) = namespaces::rights();
    if rights < Rights::Root {
        println!("not everything can run here: {reason}");
    }
    let seed = arguments.seed.unwrap_or_else(|| RandomState::new().build_hasher().finish());
    let shape = Shape::from_environment()?;
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    println!("faults --seed {seed}: {cpus} CPUs, rights {rights:?}, {shape}");
    if let Some(kind) = filesystem::chosen() {
        ensure(rights == Rights::Root && !arguments.keep, || "HELIO_FILESYSTEM needs root, and keeps no files".into())?;
        println!("all files are on {kind}");
    }
    let mut folder = tempfile::Builder::new().prefix("heliograph-faults-").tempdir().map_err(problem("no folder"))?;
    folder.disable_cleanup(arguments.keep);
    let mut inner = Vec::from_iter(std::env::args().skip(1));
    inner.push(format!("--rights={rights:?}").to_lowercase());
    if arguments.seed.is_none() {
        inner.push(format!("--seed={seed}"));
    }
    let stop = namespaces::stop_flag()?;
    let machine = Arc::new(RwLock::new(()));
    let (ended, summaries) = mpsc::channel();
    let parts = PARTS.iter().filter(|part| part.mixes_versions || arguments.other.is_empty());
    let trials = parts.map(|part| {
        let folder = folder.path().join(part.name);
        let (inner, stop, machine, ended) = (inner.clone(), stop.clone(), machine.clone(), ended.clone());
        trial(part.name, move || {
            let _whole = part.runs_alone.then(|| machine.write().unwrap_or_else(PoisonError::into_inner));
            let _share = (!part.runs_alone).then(|| machine.read().unwrap_or_else(PoisonError::into_inner));
            ensure(!stop.load(Ordering::Acquire), || "interrupted".to_owned())?;
            let summary = part.run_apart(rights, inner, &folder, &stop)?;
            let verdict = summary.verdict().map_err(problem(format!("seed {seed}")));
            ended.send(summary).expect("the sums are made after the last part");
            verdict
        })
    });
    let jobs = arguments.jobs.map_or(if rights == Rights::Root { JOBS_OF_ROOT } else { 1 }, usize::from);
    let conclusion = arguments.runner.run(trials, Some(jobs));
    if arguments.keep {
        println!("files are in {}", folder.path().display());
    }
    let summaries: Vec<Summary> = summaries.try_iter().collect();
    let images: u64 = summaries.iter().map(|summary| summary.images).sum();
    let faults: u64 = summaries.iter().map(|summary| summary.faults).sum();
    println!("{images} images under {faults} faults; seed {seed}, {shape}");
    if !arguments.runner.short && summaries.len() == PARTS.len() {
        ensure(images >= IMAGES_MIN_FULL, || format!("too few images: at least {IMAGES_MIN_FULL} are required"))?;
    }
    Ok(strict_exit_code(&conclusion))
}
