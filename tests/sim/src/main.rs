//! `sim`: runs seeds of the simulator and prints what they did. See `--help`.

use std::io::{IsTerminal, Write, stderr};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use sim::faults::{Fault, FaultMask};
use sim::mutants::{self, CAUGHT_BY_LOGIC, Caught, Mutant};
use sim::scenario::{PHASES_MAX, RunLimits, RunSummary};
use sim::schedules::size::measure;
use sim::shrink::{Violation, command, shrink, try_run};

/// No further seeds are started after this many violations.
const FAILURES_MAX: usize = 5;
/// Time between two lines of progress.
const PROGRESS: Duration = Duration::from_secs(5);

/// Deterministic simulation of Heliograph clusters: nodes, disks, links and clients in one thread, one seed a run.
///
/// A failing run is reduced to fewer kinds of faults and less time, then printed with its last events and the command that
/// repeats it. The same seed and program give the same hash. Exit code 1 if a check failed or a mutant was not caught.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    /// Seeds to run
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// First seed
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Run this seed only
    #[arg(long)]
    seed: Option<u64>,
    /// Plant each mutant in turn and run seeds until it is caught
    #[arg(long)]
    mutants: bool,
    /// Plant this mutant
    #[arg(long, value_parser = mutant)]
    mutant: Option<Mutant>,
    /// Faults that may be drawn, by name, separated by commas; "none" for none
    #[arg(long, value_parser = mask, default_value = "all")]
    faults: FaultMask,
    /// Faults that every phase has, if they may be drawn; "none" means those that the mutant needs
    #[arg(long, value_parser = mask, default_value = "none")]
    focus: FaultMask,
    /// Maximum phases of faults in a run
    #[arg(long, default_value_t = PHASES_MAX)]
    phases: u64,
    /// Threads; 0 means one per CPU
    #[arg(long, default_value_t = 0)]
    jobs: usize,
    /// Simulate two or three clusters that send to each other
    #[arg(long)]
    links: bool,
    /// Instead of faults: what a cluster of so many nodes costs its leader, beside one of five
    #[arg(long, value_parser = clap::value_parser!(u64).range(4..=3000))]
    nodes: Option<u64>,
    /// Print all events of a failing run, not only the last ones of a reduced one
    #[arg(long)]
    trace: bool,
    /// Print each seed's hash
    #[arg(long)]
    hashes: bool,
}

fn mutant(name: &str) -> Result<Mutant, String> {
    mutants::by_name(name).ok_or_else(|| {
        let names: Vec<_> = Mutant::ALL.into_iter().map(Mutant::name).collect();
        format!("known mutants: {}", names.join(", "))
    })
}

fn mask(names: &str) -> Result<FaultMask, String> {
    match names {
        "all" => return Ok(FaultMask::ALL),
        "none" | "" => return Ok(FaultMask::NONE),
        _ => {}
    }
    let all: Vec<_> = Fault::ALL.into_iter().map(Fault::name).collect();
    let find = |name: &str| Fault::ALL.into_iter().find(|fault| fault.name() == name);
    let faults: Option<Vec<Fault>> = names.split(',').map(find).collect();
    faults.map(|faults| FaultMask::of(&faults)).ok_or_else(|| format!("known faults: {}", all.join(", ")))
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if !logic::io::mutant::IS_AVAILABLE {
        eprintln!("a release build lacks the switches that the simulator needs: run `cargo sim` instead");
        return ExitCode::from(2);
    }
    let jobs = match arguments.jobs {
        0 => thread::available_parallelism().map_or(1, usize::from),
        jobs => jobs,
    };
    match arguments.nodes {
        Some(nodes) => compare_sizes(&arguments, nodes, jobs),
        None if arguments.mutants => hunt_all(&arguments, jobs),
        None => run_all(&arguments, jobs),
    }
}

/// Prints what clusters of two sizes cost their leaders. A check that fails ends the program.
fn compare_sizes(arguments: &Arguments, nodes: u64, jobs: usize) -> ExitCode {
    println!(
        "{:>6} {:>6} {:>10} {:>16} {:>16} {:>24} {:>14}",
        "seed", "nodes", "formed in", "leader sends/s", "and for a record", "all have it after (max)", "new leader in"
    );
    let seeds = arguments.seeds;
    in_parallel(arguments.from, seeds, jobs, |seed| {
        for nodes in [5, nodes] {
            let cost = measure(nodes, seed);
            println!(
                "{seed:>6} {:>6} {:>7} ms {:>16.0} {:>16.1} {:>12.1} ({:>5.1}) ms {:>11} ms",
                cost.nodes,
                cost.formed_ms,
                cost.idle_sent,
                cost.record_sent,
                cost.applied_us as f64 / 1000.0,
                cost.applied_us_max as f64 / 1000.0,
                cost.replaced_ms,
            );
        }
        Ok(())
    });
    ExitCode::SUCCESS
}

fn run_all(arguments: &Arguments, jobs: usize) -> ExitCode {
    let (from, seeds) = arguments.seed.map_or((arguments.from, arguments.seeds), |seed| (seed, 1));
    let mutant = arguments.mutant.unwrap_or_default();
    let limits = RunLimits {
        versions: true,
        unequal: mutant == Mutant::None,
        volumes: mutant == Mutant::None,
        pools: mutant == Mutant::None || mutants::needs_pools(mutant),
        visitors: mutant == Mutant::None || mutants::needs_visitors(mutant),
        history: mutant == Mutant::None || mutants::history_schedule(mutant).is_some(),
        order: mutant == Mutant::None || mutants::needs_order(mutant),
        bundles: mutant == Mutant::None || mutants::needs_bundles(mutant),
        mask: arguments.faults,
        focus: if arguments.focus == FaultMask::NONE { mutants::focus(mutant) } else { arguments.focus },
        phases: arguments.phases,
        mutant,
        trace_lines: if arguments.trace { usize::MAX } else { 0 },
        links: arguments.links,
    };
    println!("seeds {from} to {}", from + seeds - 1);
    let started = Instant::now();
    let results: Vec<(u64, Result<RunSummary, Violation>)> =
        in_parallel(from, seeds, jobs, |seed| try_run(seed, limits));
    let mut sum = RunSummary::default();
    let mut failures = 0;
    for (seed, result) in &results {
        match result {
            Ok(done) => {
                if arguments.hashes {
                    println!("seed {seed}: {:016x}", done.hash);
                }
                sum.add(done);
            }
            Err(failure) => {
                failures += 1;
                report_failure(*seed, limits, failure);
            }
        }
    }
    summary(&sum, results.len() as u64, failures, started.elapsed());
    if failures == 0 && results.len() as u64 == seeds { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs the seeds in threads and returns the results in order of seeds. Stops early after `FAILURES_MAX` violations.
fn in_parallel<T: Send>(
    from: u64,
    seeds: u64,
    jobs: usize,
    run: impl Fn(u64) -> Result<T, Violation> + Sync,
) -> Vec<(u64, Result<T, Violation>)> {
    let next = AtomicU64::new(0);
    let failed = AtomicU64::new(0);
    let results = Mutex::new(Vec::new());
    let started = Instant::now();
    let progress = Mutex::new(started);
    let work = || loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        if number >= seeds || failed.load(Ordering::Relaxed) >= FAILURES_MAX as u64 {
            return;
        }
        let seed = from + number;
        let result = run(seed);
        if result.is_err() {
            failed.fetch_add(1, Ordering::Relaxed);
        }
        results.lock().expect("no thread panics while it holds the lock").push((seed, result));
        let mut last = progress.lock().expect("no thread panics while it holds the lock");
        if last.elapsed() >= PROGRESS && stderr().is_terminal() {
            *last = Instant::now();
            let _ = write!(stderr(), "\r{number} of {seeds} seeds, {:.0} s ", started.elapsed().as_secs_f64());
        }
    };
    thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(work);
        }
    });
    let mut results = results.into_inner().expect("no thread panics while it holds the lock");
    results.sort_by_key(|(seed, _)| *seed);
    results
}

fn summary(sum: &RunSummary, seeds: u64, failures: u64, took: Duration) {
    let faults: Vec<String> =
        Fault::ALL.into_iter().map(|fault| format!("{} {}", fault.name(), sum.faults.of(fault))).collect();
    println!("faults: {}", faults.join(", "));
    println!("ordered pools: {} images finished in their turn, {} leased ahead", sum.in_turn, sum.ahead);
    println!("bundles: {}", sum.bundles);
    println!(
        "{seeds} seeds in {:.0} s: {:.2} simulated hours, {} images, {} deliveries checked, {} answers that no more images wait, {} answers that an image was received, {} images checked while called healthy, {} leases, {} images in batches, {} results, {} queries checked, {} images retained, {} forwarded, {} passed on, {} routed, {} records overtaken by a route, {} erased, {} sealed files on tracks, {} records committed, {} checks, \
         {} snapshots, {} installed from another node, {} logs healed, {} nodes rejoined, {} refused, {} \
         removed, voters changed {} times, {} nodes found slow, {} starts of an older program, {} copies given up, {} images damaged, {} nodes lost; {failures} violations; hash {:016x}",
        took.as_secs_f64(),
        sum.simulated_us as f64 / 3.6e9,
        sum.images,
        sum.deliveries,
        sum.end_replies,
        sum.received,
        sum.survivals,
        sum.leases,
        sum.batched,
        sum.results,
        sum.answers,
        sum.retained,
        sum.forwards,
        sum.passed,
        sum.routed,
        sum.overtaken,
        sum.erased,
        sum.files,
        sum.records,
        sum.checks,
        sum.snapshots,
        sum.caught_up,
        sum.repaired_logs,
        sum.rejoined,
        sum.refused_rejoins,
        sum.removed,
        sum.elected,
        sum.marked_slow,
        sum.older_starts,
        sum.lost_copies,
        sum.damaged,
        sum.lost,
        sum.hash
    );
}

/// Reduces a failing run and prints it.
fn report_failure(seed: u64, limits: RunLimits, failure: &Violation) {
    if limits.trace_lines > 0 {
        for line in &failure.trace {
            println!("{line}");
        }
        return println!("seed {seed}: {}", failure.text);
    }
    println!("\nseed {seed}: {}", failure.text);
    let Some(small) = shrink(seed, limits) else {
        println!("it does not fail again: the simulator is not deterministic, which is a bug in itself");
        return;
    };
    println!("--- reduced in {} runs ---", small.runs);
    for line in &small.failure.trace {
        println!("{line}");
    }
    println!("seed {seed}, faults {}, {} phases: {}", small.limits.mask, small.limits.phases, small.failure.text);
    println!("repeat: {}\n", command(seed, small.limits));
}

fn hunt_all(arguments: &Arguments, jobs: usize) -> ExitCode {
    let seeds_max = mutants::SEEDS_MAX;
    let here = Mutant::ALL.into_iter().filter(|mutant| !CAUGHT_BY_LOGIC.contains(mutant));
    let mutants: Vec<Mutant> = arguments.mutant.map_or(here.collect(), |mutant| vec![mutant]);
    println!("{} mutants, each must be caught within {seeds_max} seeds from {}", mutants.len(), arguments.from);
    let started = Instant::now();
    println!("{:32} {:>12}  how", "mutant", "caught after");
    let missed = AtomicU64::new(0);
    in_parallel(0, mutants.len() as u64, jobs, |number| {
        let mutant = mutants[number as usize];
        match mutants::hunt(mutant, arguments.from, seeds_max) {
            Some(Caught { seeds, failure, .. }) => {
                let how = failure.text.lines().next().unwrap_or_default().chars().take(110).collect::<String>();
                println!("{:32} {seeds:>6} seeds  {how}", mutant.name());
            }
            None => {
                missed.fetch_add(1, Ordering::Relaxed);
                println!("{:32} NOT CAUGHT", mutant.name());
            }
        }
        Ok(())
    });
    let missed = missed.into_inner() as usize;
    println!("{} of {} caught, in {:.0} s", mutants.len() - missed, mutants.len(), started.elapsed().as_secs_f64());
    if missed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
