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
//! Clusters have the shape in `tests/shape`, or in `HELIO_SHAPE`. A fault that needs a certain number of nodes names it. A released
//! program in `--other` needs a shape that it supports, such as `cores=1`.
//!
//! Without any of these arguments nothing is run, so that `cargo test --workspace` stays short.

mod case;
mod clients;
mod drives;
mod filesystems;
mod full;
mod ground;
mod kills;
mod load;
mod members;
mod partitions;
mod pools;
mod power;
mod receivers;
mod replay;
mod report;
mod rot;
mod routes;
mod unequal;
mod verdict;
mod watched;
mod writers;

use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use clap::{Parser, ValueEnum};
use cluster::{Problem, Shape, problem};

use crate::case::{Case, Outcome, Rights};
use crate::report::Part;
use cluster::random::Random;

/// The executable under test.
pub const HELIO: &str = env!("CARGO_BIN_EXE_helio");
/// Minimum images of a full run.
const IMAGES_MIN_FULL: usize = 20_000;
const EXIT_USAGE: u8 = 2;
/// Nothing failed, but some faults could not run.
const EXIT_NOT_RUN: u8 = 77;
/// Log lines shown of each node when a part failed.
const LOG_TAIL_LINES: usize = 15;

/// Breaks a cluster of real nodes in every way and checks each image.
#[derive(Parser, Debug)]
#[command(name = "faults")]
struct Arguments {
    /// All faults, at least 20,000 images.
    #[arg(long)]
    full: bool,
    /// The same faults, fewer of each.
    #[arg(long, conflicts_with = "full")]
    short: bool,
    /// Repeats the choices of the run that printed this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Only these parts; all their faults unless --short is given.
    #[arg(long, value_enum)]
    only: Vec<PartName>,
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
    rights: String,
    /// Internal: this is a worker of the part `routes`, for these nodes.
    #[arg(long, hide = true)]
    work: Option<String>,
}

#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum PartName {
    Kills,
    Pauses,
    Partitions,
    FullDisks,
    PowerCuts,
    FailedFlushes,
    HungDrives,
    ReadErrors,
    FailedDrives,
    ScrubRestarts,
    Filesystems,
    SlowReceivers,
    Connections,
    KilledClients,
    Receivers,
    Rot,
    Members,
    Pools,
    Replay,
    Routes,
    WatchedFolder,
    WatchedDrives,
    Unequal,
}

type Run = fn(&mut Case) -> Result<(), Problem>;

const PARTS: [(PartName, &str, Run); 23] = [
    (PartName::Kills, "kills", kills::kills),
    (PartName::Pauses, "pauses", kills::pauses),
    (PartName::Partitions, "partitions", partitions::partitions),
    (PartName::FullDisks, "full-disks", full::full_disks),
    (PartName::PowerCuts, "power-cuts", power::cuts),
    (PartName::FailedFlushes, "failed-flushes", power::failed_flushes),
    (PartName::HungDrives, "hung-drives", power::hung_drives),
    (PartName::ReadErrors, "read-errors", drives::read_errors),
    (PartName::FailedDrives, "failed-drives", drives::failed_drives),
    (PartName::ScrubRestarts, "scrub-restarts", drives::scrub_restarts),
    (PartName::Filesystems, "filesystems", filesystems::filesystems),
    (PartName::SlowReceivers, "slow-receivers", clients::slow_receivers),
    (PartName::Connections, "connections", clients::connections),
    (PartName::KilledClients, "killed-clients", clients::killed_clients),
    (PartName::Receivers, "receivers", receivers::receivers),
    (PartName::Rot, "rot", rot::rot),
    (PartName::Members, "members", members::members),
    (PartName::Pools, "pools", pools::pools),
    (PartName::Replay, "replay", replay::replay),
    (PartName::Routes, "routes", routes::routes),
    (PartName::WatchedFolder, "watched-folder", watched::folder),
    (PartName::WatchedDrives, "watched-drives", watched::drives),
    (PartName::Unequal, "unequal", unequal::unequal),
];

fn main() -> ExitCode {
    let ours = ["--full", "--short", "--seed", "--only", "--keep", "--inside", "--work", "--help", "-h"];
    if !std::env::args().skip(1).any(|argument| ours.iter().any(|own| argument.split('=').next() == Some(own))) {
        // `cargo test --test '*'` runs every test program, perhaps with arguments for the usual ones.
        println!("\nnot run: the process faults run only on request:");
        println!("    cargo test --release -p tools --test faults -- --short   (or --full, --help)\n");
        return ExitCode::from(EXIT_USAGE);
    }
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => {
            // If printing fails, nobody is there to read it.
            let _ = error.print();
            return if error.use_stderr() { ExitCode::from(EXIT_USAGE) } else { ExitCode::SUCCESS };
        }
    };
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

/// Chooses the seed, makes the folder, and runs the inner half.
fn outer(arguments: Arguments) -> Result<ExitCode, Problem> {
    let seed = arguments.seed.unwrap_or_else(|| RandomState::new().build_hasher().finish());
    let shape = Shape::of_run()?;
    let (rights, reason) = ground::rights();
    let folder = tempfile::Builder::new().prefix("heliograph-faults-").tempdir().map_err(problem("no folder"))?;
    let form = if arguments.short { "--short" } else { "--full" };
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let rights_text = match rights {
        Rights::Root => "root",
        Rights::User => "user",
        Rights::None => "none",
    };
    println!("faults {form} --seed {seed}: {cpus} CPUs, rights {rights_text}");
    println!("shape: {shape}");
    if rights < Rights::Root {
        println!("not everything can run here: {reason}");
    }
    let mut inner = vec![form.to_owned(), format!("--seed={seed}"), format!("--rights={rights_text}")];
    inner.push(format!("--inside={}", folder.path().display()));
    if arguments.keep {
        inner.push("--keep".to_owned());
    }
    for other in &arguments.other {
        let other = std::path::absolute(other).map_err(problem("--other"))?;
        inner.push(format!("--other={}", other.display()));
    }
    for part in &arguments.only {
        inner.push(format!("--only={}", part.to_possible_value().expect("every part has a name").get_name()));
    }
    let status = ground::run_inside(rights, &inner)?;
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
    let rights = match arguments.rights.as_str() {
        "root" => Rights::Root,
        "user" => Rights::User,
        _ => Rights::None,
    };
    let folder = arguments.inside.expect("the inner half gets it");
    let seed = arguments.seed.expect("the outer half passes it");
    let shape = Shape::of_run()?;
    let interrupt = ground::arrive(rights)?;
    let mut parts = Vec::new();
    for (part, name, run) in PARTS {
        if !arguments.only.is_empty() && !arguments.only.contains(&part) {
            continue;
        }
        let case = Case {
            name,
            is_full: arguments.full,
            rights,
            shape,
            folder: folder.join(name),
            random: Random::new(seed, name),
            interrupt: interrupt.clone(),
            others: arguments.other.clone(),
            outcome: Outcome::default(),
        };
        let part = run_part(case, run, arguments.keep)?;
        part.print();
        parts.push(part);
        if is_set(&interrupt) {
            println!("interrupted");
            break;
        }
    }
    if !arguments.keep {
        // The outer half does this, too, unless it has died.
        let _ = std::fs::remove_dir_all(&folder);
    }
    if is_set(&interrupt) {
        return Ok(ExitCode::FAILURE);
    }
    let images_min = if arguments.full && arguments.only.is_empty() { IMAGES_MIN_FULL } else { 0 };
    if !report::summary(&parts, seed, shape, images_min) {
        return Ok(ExitCode::FAILURE);
    }
    let is_whole = parts.iter().all(|part| part.outcome.not_run.is_empty());
    Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::from(EXIT_NOT_RUN) })
}

fn run_part(mut case: Case, run: Run, is_kept: bool) -> Result<Part, Problem> {
    std::fs::create_dir_all(&case.folder).map_err(problem("cannot make the folder of a part"))?;
    let start = Instant::now();
    let caught = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run(&mut case)));
    let problem = match caught {
        Ok(Ok(())) => None,
        Ok(Err(problem)) => Some(problem),
        // A cluster panics at its end if a node has logged an unexpected discard.
        Err(panic) => Some(Problem(panic.downcast::<String>().map_or("panicked, see above".into(), |text| *text))),
    };
    if problem.is_some() && !is_set(&case.interrupt) {
        show_logs(&case.folder);
    }
    // The next part needs the room. Files that cannot be removed now are removed with the folder of the run.
    if !is_kept {
        let _ = std::fs::remove_dir_all(&case.folder);
    }
    Ok(Part { name: case.name, time: start.elapsed(), outcome: case.outcome, problem })
}

/// The last lines of every node of a part that failed.
fn show_logs(folder: &Path) {
    let Ok(clusters) = std::fs::read_dir(folder) else { return };
    let files = clusters.flatten().filter_map(|cluster| std::fs::read_dir(cluster.path()).ok()).flatten().flatten();
    let mut logs: Vec<PathBuf> = files.map(|file| file.path()).collect();
    logs.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    logs.sort();
    for path in logs {
        let text = String::from_utf8_lossy(&std::fs::read(&path).unwrap_or_default()).into_owned();
        let lines: Vec<&str> = text.lines().collect();
        println!("--- {}", path.display());
        lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].iter().for_each(|line| println!("    {line}"));
    }
}

fn is_set(flag: &Arc<AtomicBool>) -> bool {
    flag.load(Ordering::Acquire)
}
