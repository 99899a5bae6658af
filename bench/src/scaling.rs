//! `bench scaling`: the rate that a cluster could reach at most, against its cores and nodes.
//!
//! A machine with few CPUs cannot run a large cluster at full speed. But it can count what an image costs each thread,
//! and no thread has more than one second of CPU time a second.

mod cameras;
mod case;
mod costs;
mod report;
mod trial;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use ::node::units;
use clap::{Args, value_parser};

use self::cameras::Cameras;
use self::case::{Case, Destination, Language};
use self::report::{Point, Report};
use self::trial::Trial;
use crate::http::sending::check_python;
use crate::{chart, node, output, progress};

/// `bench scaling`. Measures every combination of `--nodes`, `--cores`, `--to` and `--from` on a new cluster with keys
/// and history. Exit code 1 if an image is missing or wrong.
#[derive(Args, Debug)]
pub struct ScalingArguments {
    /// Numbers of nodes.
    #[arg(long, value_delimiter = ',', default_value = "3,6", value_name = "N,...")]
    #[arg(value_parser = value_parser!(u64).range(1..=64))]
    nodes: Vec<u64>,
    /// Numbers of cores of each node. They may exceed this machine's CPUs.
    #[arg(long, value_delimiter = ',', default_value = "1,2,4,8", value_name = "N,...")]
    #[arg(value_parser = value_parser!(u16).range(1..=64))]
    cores: Vec<u16>,
    /// What all cameras send to.
    #[arg(long, value_delimiter = ',', default_value = "inbox,receiver,pool,route", value_name = "KIND,...")]
    to: Vec<Destination>,
    /// What the cameras are written in.
    #[arg(long, value_delimiter = ',', default_value = "rust,python", value_name = "LANGUAGE,...")]
    from: Vec<Language>,
    /// Senders, each with its own key and connections.
    #[arg(long, default_value_t = 16, value_name = "N", value_parser = value_parser!(u16).range(1..=256))]
    cameras: u16,
    /// Images in flight of each camera.
    #[arg(long, default_value_t = 4, value_name = "N", value_parser = value_parser!(u16).range(1..=256))]
    in_flight: u16,
    /// Size of each image, at most 64M.
    #[arg(long, default_value = "256K", value_name = "SIZE", value_parser = units::size::<usize>)]
    size: usize,
    /// Nodes that store each image. Clusters of all sizes get the same number, if they have as many nodes.
    #[arg(long, default_value_t = 2, value_name = "N", value_parser = value_parser!(u8).range(1..=7))]
    copies: u8,
    /// How long the cameras send in each run, after a warm-up of a quarter of that time.
    #[arg(long, default_value_t = 4.0, value_name = "SECONDS", value_parser = units::seconds)]
    seconds: f64,
    /// Runs of each combination; the results are their medians.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = value_parser!(u16).range(1..=100))]
    rounds: u16,
    /// The program that runs the nodes [default: the `helio` beside this program]
    #[arg(long, value_name = "PROGRAM")]
    helio: Option<PathBuf>,
    /// Another build of `helio` to compare with. The two take turns, with the same cameras.
    #[arg(long, value_name = "PROGRAM")]
    beside: Option<PathBuf>,
    /// A Python that can import `heliograph` and `awscrt`.
    #[arg(long, default_value = "python3", value_name = "FILE")]
    python: PathBuf,
    /// Directory for the nodes' data. A run ends early rather than fill more than half of its free space.
    #[arg(long, default_value = ".", value_name = "DIR")]
    dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// Also write a page with the plot and the table.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Also write the plot by itself.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
}

/// Measures and prints. After a failure, it still prints the combinations that were complete.
pub fn run(arguments: &ScalingArguments) -> Result<(), String> {
    node::check_size(arguments.size)?;
    let programs = node::builds(arguments.helio.as_deref(), arguments.beside.as_deref())?;
    if arguments.from.contains(&Language::Python) {
        check_python(&arguments.python).map_err(|text| format!("{text}; --from rust needs no Python"))?;
    }
    output::prepare_file(arguments.html.as_deref())?;
    output::prepare_file(arguments.svg.as_deref())?;
    // If that fails and descriptors run out, a connection says so.
    _ = ::disk::descriptors::raise();
    let trial = Trial {
        cameras: Cameras {
            count: arguments.cameras.into(),
            in_flight: arguments.in_flight.into(),
            image: cluster::ledger::bytes_of(1, arguments.size),
            python: arguments.python.clone(),
        },
        copies: arguments.copies,
        duration: Duration::from_secs_f64(arguments.seconds.clamp(0.05, 3600.0)),
        dir: arguments.dir.clone(),
    };
    let mut report = Report { trial, programs, rounds: arguments.rounds.into(), points: Vec::new() };
    let outcome = measure(&cases(arguments), &mut report);
    if report.points.is_empty() {
        return outcome;
    }
    if arguments.json {
        say!("{:#}", report.json());
    } else {
        report.print();
    }
    output::write_file(arguments.html.as_deref(), || report.html())?;
    output::write_file(arguments.svg.as_deref(), || chart::svg(&report.charts()))?;
    outcome
}

fn cases(arguments: &ScalingArguments) -> BTreeSet<Case> {
    let mut cases = BTreeSet::new();
    for &to in &arguments.to {
        for &from in &arguments.from {
            for &nodes in &arguments.nodes {
                cases.extend(arguments.cores.iter().map(|&cores| Case { to, from, nodes, cores }));
            }
        }
    }
    cases
}

fn measure(cases: &BTreeSet<Case>, report: &mut Report) -> Result<(), String> {
    let builds = report.programs.len();
    let runs = cases.len() * report.rounds * builds;
    let mut run = 0;
    for (index, &case) in cases.iter().enumerate() {
        let mut point = Point { case, builds: vec![Vec::new(); builds] };
        // The builds take turns at going first.
        for build in (index..index + report.rounds).flat_map(|first| first..first + builds).map(|turn| turn % builds) {
            let program = &report.programs[build];
            let what = format!("{case}, {}", program.display());
            run += 1;
            progress::stage(format!("run {run} of {runs}: {what}"));
            point.builds[build].push(report.trial.run(case, program).map_err(|text| format!("{what}: {text}"))?);
        }
        report.points.push(point);
    }
    Ok(())
}
