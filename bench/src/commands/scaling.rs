//! `bench scaling`: the rate of a cluster, against its cores and nodes.
//!
//! A machine with few CPUs cannot run a large cluster at full speed. But it can give each node little bandwidth
//! (`limited`). Or it can count what an image costs each thread, which bounds the rate (`trial`).

mod cameras;
mod case;
mod costs;
mod deployment;
mod limited;
mod report;
mod results;

mod trial;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::ArgPredicate::IsPresent;
use clap::{Args, value_parser};
use cluster::ledger::bytes_of;

use self::cameras::Cameras;
use self::case::{Destination, Language, ScalingCase};
use self::report::ScalingReport;
use self::results::{BUILDS, Point, Results};
use self::trial::ScalingTrial;
use crate::failure::{BenchError, failed};
use crate::harness::testbed::check_size;
use crate::harness::{namespace, programs};
use crate::measure::rounds;
use crate::report::numbers::print_table;
use crate::report::{chart, output, page, progress};
use crate::traffic::python;
use crate::traffic::sending::Workload;
use crate::values::{self, TypedFlags};

/// The number of cameras if neither `--cameras` nor `--bandwidth` is given.
const CAMERAS: u16 = 16;

/// `bench scaling`. Measures every combination of `--nodes`, `--cores`, `--to` and `--from` on a new cluster with keys
/// and history. Exit code 1 if an image is missing or wrong.
#[derive(Args, Debug)]
pub struct ScalingArguments {
    /// Give each node this bandwidth in each direction, such as 20Mbit, and measure the rate.
    ///
    /// The defaults are then: --cores 1 --to inboxes,pool --from rust --size 64K --seconds 12. It needs `ip`, `tc`, and root
    /// or user namespaces. The warm-up begins once images flow, and takes at least 3 s.
    #[arg(long, value_name = "RATE", value_parser = limited::bits_per_second)]
    bandwidth: Option<u64>,
    /// Restart one node after the other under load, and measure 20 s later.
    #[arg(long, requires = "bandwidth")]
    restart: bool,
    /// Numbers of nodes.
    #[arg(long, value_delimiter = ',', default_value = "3,6", value_name = "N,...")]
    #[arg(value_parser = value_parser!(u64).range(1..=64))]
    nodes: Vec<u64>,
    /// Numbers of cores of each node. They may exceed this machine's CPUs.
    #[arg(long, value_delimiter = ',', default_value = "1,2,4,8", value_name = "N,...")]
    #[arg(value_parser = value_parser!(u16).range(1..=64))]
    #[arg(default_value_if("bandwidth", IsPresent, "1"))]
    cores: Vec<u16>,
    /// What all cameras send to.
    #[arg(long, value_delimiter = ',', default_value = "inbox,receiver,pool,route", value_name = "KIND,...")]
    #[arg(help_heading = "Load")]
    #[arg(default_value_if("bandwidth", IsPresent, "inboxes,pool"))]
    to: Vec<Destination>,
    /// What the cameras are written in.
    #[arg(long, value_delimiter = ',', default_value = "rust,python", value_name = "LANGUAGE,...")]
    #[arg(help_heading = "Load")]
    #[arg(default_value_if("bandwidth", IsPresent, "rust"))]
    from: Vec<Language>,
    /// Senders, each with its own key and connections [default: 16; with --bandwidth, 4 for each node]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=256), help_heading = "Load")]
    cameras: Option<u16>,
    /// Images in flight of each camera.
    #[arg(long, default_value_t = 4, value_name = "N", value_parser = value_parser!(u16).range(1..=256))]
    #[arg(help_heading = "Load")]
    in_flight: u16,
    /// Size of each image, at most 64M.
    #[arg(long, default_value = "256K", value_name = "SIZE", value_parser = proto::units::size::<usize>)]
    #[arg(help_heading = "Load")]
    #[arg(default_value_if("bandwidth", IsPresent, "64K"))]
    size: usize,
    /// Nodes that store each image. Clusters of all sizes get the same number, if they have as many nodes.
    #[arg(long, default_value_t = 2, value_name = "N", value_parser = value_parser!(u8).range(1..=7))]
    copies: u8,
    /// How long the cameras send in each run, after a warm-up of a quarter of that time.
    #[arg(long, default_value_t = 4.0, value_name = "SECONDS", value_parser = values::seconds(0.05..=3600.0))]
    #[arg(default_value_if("bandwidth", IsPresent, "12"))]
    seconds: f64,
    /// Runs of each combination; the results are their medians.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = value_parser!(u16).range(1..=100))]
    rounds: u16,
    /// The program that runs the nodes [default: the `helio` beside this program]
    #[arg(long, value_name = "PROGRAM", help_heading = "Builds and programs")]
    helio: Option<PathBuf>,
    /// Another build of `helio` to compare with. The two take turns, with the same cameras.
    #[arg(long, value_name = "PROGRAM", help_heading = "Builds and programs")]
    beside: Option<PathBuf>,
    /// A Python that can import `heliograph` and `awscrt`.
    #[arg(long, default_value = "python3", value_name = "FILE", help_heading = "Builds and programs")]
    python: PathBuf,
    /// Directory for the nodes' data. A run ends early rather than fill more than half of its free space.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    /// Print JSON.
    #[arg(long, help_heading = "Output")]
    json: bool,
    /// Also write a page with the plot and the table.
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    html: Option<PathBuf>,
    /// Also write the plot by itself.
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    svg: Option<PathBuf>,
}

impl ScalingArguments {
    pub fn refuse_unused(&self, typed: &TypedFlags<'_>) -> Result<(), BenchError> {
        typed.only_if(self.from.contains(&Language::Python), &["python"], "without --from python")?;
        // With --bandwidth, the trial checks the copies.
        let has_nodes = self.bandwidth.is_some() || self.nodes.iter().all(|nodes| *nodes >= u64::from(self.copies));
        typed.only_if(has_nodes, &["copies"], "above the fewest --nodes")
    }
}

/// Measures and prints. After a failure, it still prints the combinations that were complete.
pub fn run(arguments: &ScalingArguments) -> Result<(), BenchError> {
    check_size(arguments.size)?;
    if arguments.bandwidth.is_none()
        && arguments.to.iter().any(|to| matches!(to, Destination::Inboxes | Destination::Workers))
    {
        return Err(BenchError::Check("--to inboxes and --to workers need --bandwidth".to_owned()));
    }
    let programs = programs::builds(arguments.helio.as_deref(), arguments.beside.as_deref())?;
    if arguments.from.contains(&Language::Python) {
        python::check(&arguments.python).map_err(|text| format!("{text}; --from rust needs no Python"))?;
    }
    output::prepare_file(arguments.html.as_deref())?;
    output::prepare_file(arguments.svg.as_deref())?;
    // Best effort: if descriptors run out, a connection reports it.
    _ = ::disk::descriptors::raise();
    match arguments.bandwidth {
        Some(bits_per_second) => measure_rates(arguments, bits_per_second, &programs),
        None => measure_bounds(arguments, programs),
    }
}

fn measure_bounds(arguments: &ScalingArguments, programs: Vec<PathBuf>) -> Result<(), BenchError> {
    let trial = ScalingTrial {
        cameras: Cameras { count: arguments.cameras.unwrap_or(CAMERAS).into(), load: workload(arguments) },
        copies: arguments.copies,
        dir: arguments.dir.clone(),
    };
    let (points, outcome) = measure(arguments, &programs, |case, program| trial.run(case, program));
    if !points.is_empty() {
        publish(arguments, &programs, &ScalingReport { trial, rounds: arguments.rounds.into(), points })?;
    }
    outcome
}

fn measure_rates(arguments: &ScalingArguments, bits_per_second: u64, programs: &[PathBuf]) -> Result<(), BenchError> {
    let trial = limited::BandwidthTrial {
        bits_per_second,
        cameras: arguments.cameras.map(usize::from),
        load: workload(arguments),
        copies: arguments.copies,
        restarts: arguments.restart,
        dir: arguments.dir.clone(),
    };
    trial.check(&cases(arguments))?;
    namespace::enter_network()?;
    let (points, outcome) = measure(arguments, programs, |case, program| trial.run(case, program));
    if !points.is_empty() {
        publish(
            arguments,
            programs,
            &limited::BandwidthReport { trial: &trial, rounds: arguments.rounds.into(), points },
        )?;
    }
    outcome
}

fn workload(arguments: &ScalingArguments) -> Workload {
    Workload {
        image: bytes_of(1, arguments.size),
        in_flight: arguments.in_flight.into(),
        duration: Duration::from_secs_f64(arguments.seconds),
        python: arguments.python.clone(),
    }
}

fn cases(arguments: &ScalingArguments) -> BTreeSet<ScalingCase> {
    let mut cases = BTreeSet::new();
    for &to in &arguments.to {
        for &from in &arguments.from {
            for &nodes in &arguments.nodes {
                cases.extend(arguments.cores.iter().map(|&cores| ScalingCase { to, from, nodes, cores }));
            }
        }
    }
    cases
}

/// Returns the points that are complete, also after a failure.
fn measure<Run: Clone>(
    arguments: &ScalingArguments,
    programs: &[PathBuf],
    run_once: impl Fn(ScalingCase, &Path) -> Result<Run, BenchError>,
) -> (Vec<Point<Run>>, Result<(), BenchError>) {
    let cases = cases(arguments);
    let builds = programs.len();
    let rounds = usize::from(arguments.rounds);
    let runs = cases.len() * rounds * builds;
    let mut points = Vec::new();
    let mut run = 0;
    for (index, &case) in cases.iter().enumerate() {
        let mut point = Point { case, builds: vec![Vec::new(); builds] };
        for build in (index..index + rounds).flat_map(|round| rounds::order(round, builds)) {
            let what = format!("{case}, {}", programs[build].display());
            run += 1;
            progress::stage(format!("run {run} of {runs}: {what}"));
            match run_once(case, &programs[build]) {
                Ok(measured) => point.builds[build].push(measured),
                Err(error) => return (points, Err(failed(&what)(error))),
            }
        }
        points.push(point);
    }
    (points, Ok(()))
}

fn publish(arguments: &ScalingArguments, programs: &[PathBuf], results: &dyn Results) -> Result<(), BenchError> {
    let programs = BUILDS.into_iter().zip(programs.iter().map(|path| path.display().to_string()));
    let head = [vec!["load", "nodes", "cores", "build"], results.head()].concat();
    let mut remarks = Vec::from_iter(results.legend().iter().map(ToString::to_string));
    remarks.extend(programs.clone().map(|(build, program)| format!("{build} build: {program}")));
    remarks.extend(results.warnings());
    if arguments.json {
        let mut result = results.json();
        result["in_flight"] = arguments.in_flight.into();
        result["image_bytes"] = arguments.size.into();
        result["copies"] = arguments.copies.into();
        result["seconds"] = workload(arguments).duration.as_secs_f64().into();
        result["rounds"] = arguments.rounds.into();
        result["programs"] = programs.collect();
        output::say_json(result);
    } else {
        say!("{}", results.title());
        print_table(&head, results.rows());
        say!("{}", remarks.join("\n"));
    }
    let html = || page::html(&results.title(), &results.charts(), &head, &results.rows(), &remarks);
    output::write_file(arguments.html.as_deref(), html)?;
    output::write_file(arguments.svg.as_deref(), || chart::svg(&results.charts()))
}
