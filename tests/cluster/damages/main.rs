//! Random damages to the data directories of nodes that were killed under load.
//!
//! ```text
//! cargo test --profile checked --workspace --test damages -- --full       400 damages and 15 rounds for each size of sectors
//! cargo test --profile checked --workspace --test damages -- --sector-bytes 4096 --device
//! cargo test --profile checked --workspace --test damages -- --count 10000 --rounds 0
//! ```
//!
//! First: one block of one file is flipped, zeroed, cut off, duplicated or swapped; `helio log verify` says what the node
//! will do; the node is started and must do exactly that (`trial`). Then: a cluster of three is killed under load, one node
//! is damaged, and every accepted image must arrive (`rounds`). `replaced` tries what a kill leaves while a snapshot replaces
//! a log.
//!
//! With `--sector-bytes 4096` damages are whole sectors of that size. `--device` also puts the directories on ext4 on a loop
//! device with those sectors; it needs root.
//!
//! `--seed` repeats the random choices, but the directories come from real nodes and differ. So a directory that was judged
//! wrongly is kept, and `--again DIR` tries it alone.

mod damage;
mod replaced;
mod rounds;
mod storage;
mod table;
mod template;
mod trial;

use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use clap::Parser;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use cluster::random::Random;
use cluster::runner::{Completion, Runner, trial};
use cluster::{Problem, ensure, problem};

use crate::damage::Damage;
use crate::storage::Storage;
use crate::table::Table;
use crate::template::{Member, Template};
use crate::trial::TrialFolder;

/// The executable under test.
pub const HELIO: &str = env!("CARGO_BIN_EXE_helio");
/// Trials end after this many wrong ones.
const WRONG_MAX: usize = 10;
/// Damages and rounds for each size of sectors: by default, and with `--full`.
const SHORT: (u64, u64) = (40, 1);
const FULL: (u64, u64) = (400, 15);

/// Damages data directories and compares what the inspector says with what the node does.
#[derive(Parser, Clone, Debug)]
#[group(skip)]
#[command(name = "damages")]
struct Arguments {
    #[command(flatten)]
    runner: Runner,
    /// Number of damages.
    #[arg(long, env = "HELIO_DAMAGES")]
    count: Option<u64>,
    /// Number of rounds of the cluster.
    #[arg(long)]
    rounds: Option<u64>,
    /// The size of the disk's sectors [default: both, one after the other]
    #[arg(long, value_parser = PossibleValuesParser::new(["512", "4096"]).try_map(|text| text.parse::<u64>()))]
    sector_bytes: Option<u64>,
    /// Runs on a loop device with those sectors, if the user may make one.
    #[arg(long)]
    device: bool,
    /// Repeats the random choices of the run that printed this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Tries a kept directory as it is.
    #[arg(long, value_name = "DIR")]
    again: Option<PathBuf>,
    /// Number of nodes in the cluster of that directory.
    #[arg(long, default_value_t = 3)]
    nodes: u64,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.device
        && let Some(code) = storage::run_inside()
    {
        return code;
    }
    let runner = arguments.runner.clone();
    if let Some(directory) = arguments.again.clone() {
        return runner.run([trial("damages-again", move || again(&directory, &arguments))], Some(1)).exit_code();
    }
    let seed = arguments.seed.unwrap_or_else(|| RandomState::new().build_hasher().finish());
    let sizes = arguments.sector_bytes.map_or(vec![512, damage::LARGE_SECTOR_BYTES], |chosen| vec![chosen]);
    let tests = sizes.into_iter().map(|sector_bytes| {
        let arguments = arguments.clone();
        trial(&format!("damages-{sector_bytes}"), move || run(&arguments, seed, sector_bytes))
    });
    let replaced = trial("replaced-log", move || replaced::run(seed));
    runner.run(tests.chain([replaced]), Some(1)).exit_code()
}

fn run(arguments: &Arguments, seed: u64, sector_bytes: u64) -> Result<Completion, Problem> {
    damage::check_draws();
    let (count, rounds) = if arguments.runner.full { FULL } else { SHORT };
    let count = arguments.count.unwrap_or(count);
    let rounds = arguments.rounds.unwrap_or(rounds);
    ensure(count > 0 || rounds > 0, || "nothing to run: raise --count or --rounds".to_owned())?;
    let flags = format!("--seed {seed} --count {count} --rounds {rounds} --sector-bytes {sector_bytes}");
    let mut storage = Storage::new()?;
    println!("{flags}, in {}", storage.path().display());
    if arguments.device {
        storage.mount(sector_bytes);
    }
    let folder = &storage.path();
    // The rounds mostly wait for elections, so the trials run meanwhile.
    let (of_trials, of_rounds) = std::thread::scope(|scope| {
        let mut random = Random::new(seed, "rounds");
        let cluster = scope
            .spawn(move || if rounds > 0 { rounds::run(folder, &mut random, rounds, sector_bytes) } else { Ok(true) });
        let of_trials = if count > 0 { trials(folder, seed, sector_bytes, count) } else { Ok(true) };
        (of_trials, cluster.join())
    });
    let of_rounds = of_rounds.map_err(|_| Problem("the rounds panicked".to_owned()))?;
    ensure(of_trials? & of_rounds?, || format!("wrong results with {flags}"))?;
    Ok(Completion::Completed)
}

/// The first part: one damaged directory at a time.
fn trials(folder: &Path, seed: u64, sector_bytes: u64, count: u64) -> Result<bool, Problem> {
    let start = Instant::now();
    let mut random = Random::new(seed, "templates");
    let moments = if count > SHORT.0 { 4 } else { 1 };
    let mut templates = template::make(folder, &mut random, 3, moments)?;
    // A lone voter cannot recover anything from others.
    templates.extend(template::make(folder, &mut random, 1, moments)?);
    println!("{} directories of killed nodes after {:.1} s", templates.len(), start.elapsed().as_secs_f64());
    let next = AtomicU64::new(0);
    let table = Mutex::new(Table::default());
    let wrong = Mutex::new(Vec::new());
    // A trial is a few processes, one after the other, and waits for them for a part of its time.
    let workers = 2 * std::thread::available_parallelism().map_or(1, usize::from).min(4);
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..workers)
            .map(|worker| {
                let templates = &templates;
                let next = &next;
                let table = &table;
                let wrong = &wrong;
                scope.spawn(move || {
                    let bench = TrialFolder::new(folder.join(format!("trial-{worker}")))?;
                    loop {
                        let number = next.fetch_add(1, Ordering::Relaxed);
                        if number >= count || wrong.lock().is_ok_and(|wrong| wrong.len() >= WRONG_MAX) {
                            return Ok(());
                        }
                        try_one(&bench, templates, seed, sector_bytes, number, table, wrong)?;
                    }
                })
            })
            .collect();
        workers.into_iter().try_for_each(|worker| {
            worker.join().unwrap_or_else(|_| Err(Problem("a thread of the trials panicked".to_owned())))
        })
    })?;
    let table = table.into_inner().map_err(problem("the table"))?;
    let wrong: Vec<String> = wrong.into_inner().map_err(problem("the list"))?;
    table.print();
    println!(
        "{} of {} damages: the node did what `helio log verify` had said; {:.0} s",
        table.total() - wrong.len(),
        table.total(),
        start.elapsed().as_secs_f64()
    );
    Ok(wrong.is_empty() && table.total() as u64 == count)
}

fn try_one(
    bench: &TrialFolder,
    templates: &[Template],
    seed: u64,
    sector_bytes: u64,
    number: u64,
    table: &Mutex<Table>,
    wrong: &Mutex<Vec<String>>,
) -> Result<(), Problem> {
    let mut random = Random::new(seed.wrapping_add(number), "damage");
    let template = &templates[random.between(0, templates.len() as u64 - 1) as usize];
    let damage = Damage::draw(&mut random, template, sector_bytes);
    bench.lay_out(template, &damage)?;
    let outcome = bench.run(template.member, &mut random, Some(&damage))?;
    table.lock().map_err(problem("the table"))?.add(&damage, &outcome);
    if let Some(text) = outcome.wrong {
        bench.lay_out(template, &damage)?;
        let kept =
            tempfile::Builder::new().prefix("heliograph-damaged-").tempdir().map_err(problem("no folder"))?.keep();
        Template::capture(template.member, &bench.data())?.lay_out(&kept)?;
        let Member { node, nodes } = template.member;
        let text = format!(
            "{number} (node {node} of {nodes}): {damage}: {text}; try `--again {} --nodes {nodes}`",
            kept.display()
        );
        println!("WRONG: {text}");
        wrong.lock().map_err(problem("the list"))?.push(text);
    }
    Ok(())
}

/// Tries a kept directory.
fn again(directory: &Path, arguments: &Arguments) -> Result<Completion, Problem> {
    let folder = Storage::new()?;
    let view = disk::DataDirView::open(directory).map_err(problem("cannot read the directory"))?;
    let bench = TrialFolder::new(folder.path().join("trial"))?;
    let member = Member { node: view.node().0, nodes: arguments.nodes };
    Template::capture(member, directory)?.lay_out(&bench.data())?;
    let outcome = bench.run(member, &mut Random::new(arguments.seed.unwrap_or(1), "again"), None)?;
    println!("{}", outcome.said);
    outcome.wrong.map_or(Ok(Completion::Completed), |wrong| Err(Problem(wrong)))
}
