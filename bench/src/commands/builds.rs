//! `bench builds`: a fixed set of loads on two builds, in alternating turns. `bench images --beside` does so for any
//! one load.
//!
//! A ratio is taken within each turn, in which the leaders of both builds have the same role for the images.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use serde_json::{Value, json};

use crate::failure::{BenchError, failed};
use crate::harness::programs;
use crate::measure::leader::{self, LeaderRole};
use crate::measure::pace::Pace;
use crate::measure::rounds;
use crate::report::numbers::{name_of, print_table};
use crate::report::spread::FigureSpread;
use crate::report::{incidents, progress, shape};
use crate::traffic::commits::generator;
use crate::traffic::commits::probes::ProbeClient;
use crate::traffic::interfaces::arguments::SiteArguments;
use crate::traffic::interfaces::batch::Batch;
use crate::traffic::interfaces::modules::Interpreters;
use crate::traffic::interfaces::{Interface, Interfaces, site};
use crate::traffic::stream::{self, StreamPlan};
use crate::values::{self, TypedFlags};

const SMALL_BYTES: usize = 4 << 10;
/// As in `bench commit`.
const RECORD_BYTES: usize = 150;
/// The outputs of a turn. If they are fewer than 200, they come from one frame.
const OUTPUTS_MIN: u64 = 10;
const OUTPUTS_MAX: u64 = 100_000;
const FRAMES_IN_FLIGHT: usize = 64;
/// For a second try of a turn in which no image was accepted.
const LONG_WARM_UP: Duration = Duration::from_secs(3);

/// `bench builds`. Starts three nodes of each build, with keys and history. Exit code 1 if an image was lost, changed,
/// or came twice.
#[derive(Args, Debug)]
pub struct BuildsArguments {
    /// The other build of `helio`. Both get their load from the Rust client of this program.
    #[arg(long, value_name = "PROGRAM")]
    beside: PathBuf,
    /// The checkout with the other build's modules. Without it, the rows of outputs are not run.
    #[arg(long, value_name = "DIR")]
    beside_source: Option<PathBuf>,
    /// The rows to measure [default: all]
    #[arg(long, value_delimiter = ',', value_name = "ROW,...")]
    rows: Vec<BuildsRow>,
    /// Turns of each build. They go through the leader's three roles.
    #[arg(long, default_value_t = 9, value_name = "N", value_parser = value_parser!(u16).range(1..=999))]
    turns: u16,
    /// Length of each turn, after a warm-up; at most 30.
    #[arg(long, default_value_t = 1.5, value_name = "SECONDS", value_parser = values::seconds(0.05..=30.0))]
    seconds: f64,
    #[command(flatten)]
    site: SiteArguments,
}

#[derive(Clone, Copy, Debug, ValueEnum, PartialEq, Eq)]
enum BuildsRow {
    /// Images of 4 KiB, 1,024 in flight
    #[value(name = "4Kx1024")]
    SmallWide,
    /// Images of 4 KiB, 64 in flight
    #[value(name = "4Kx64")]
    Small,
    /// Images of 16 KiB, 64 in flight
    #[value(name = "16Kx64")]
    Medium,
    /// A worker in Python makes 200 outputs of 4 KiB of each frame
    PythonOutputs,
    /// The same in TypeScript
    TypescriptOutputs,
    /// Images of 4 KiB, one in flight
    #[value(name = "4Kx1")]
    Single,
    /// Images of 256 KiB, 64 in flight
    #[value(name = "256Kx64")]
    Large,
    /// 64 senders, each with one image of 4 KiB in flight
    #[value(name = "64-senders")]
    Senders,
    /// The records of `bench commit`, one in flight
    #[value(name = "commit-1")]
    SingleCommit,
    /// The same with 64 in flight
    #[value(name = "commit-64")]
    Commits,
}

#[derive(Clone, Copy)]
enum RowLoad {
    Images { bytes: usize, in_flight: usize, senders: usize },
    Outputs(Interface),
    Commits { in_flight: usize },
}

/// The cluster and the modules of one build.
struct Build {
    program: PathBuf,
    interfaces: Interfaces,
    /// An inbox for each role of the leader.
    inboxes: Vec<String>,
}

/// The rates of a row's turns, for this build and the other one.
struct RowRates {
    row: BuildsRow,
    rates: [Vec<f64>; 2],
}

impl BuildsArguments {
    pub fn refuse_unused(&self, typed: &TypedFlags<'_>) -> Result<(), BenchError> {
        let has = |row| self.rows.is_empty() || self.rows.contains(&row);
        let has_python = has(BuildsRow::PythonOutputs);
        let has_typescript = has(BuildsRow::TypescriptOutputs);
        typed.only_if(has_python, &["python"], "in these rows")?;
        typed.only_if(has_typescript, &["node"], "in these rows")?;
        typed.only_if(has_python || has_typescript, &["source", "beside_source"], "in these rows")
    }
}

/// Measures and prints.
pub fn run(arguments: &BuildsArguments) -> Result<(), BenchError> {
    let site = &arguments.site;
    let programs = programs::builds(site.helio.as_deref(), [arguments.beside.as_path()])?;
    let beside_source = arguments.beside_source.as_deref();
    let interpreters =
        [site.interpreters()?, Interpreters::new(&site.python, &site.node, beside_source, "--beside-source")?];
    let mut rows = Vec::new();
    let mut not_run = Vec::new();
    for &row in if arguments.rows.is_empty() { BuildsRow::value_variants() } else { &arguments.rows } {
        match row.check(&interpreters) {
            Ok(()) => rows.push(row),
            Err(why) => not_run.push((name_of(&row), why.to_string())),
        }
    }
    progress::stage("preparing the clusters");
    let start = |at: usize| {
        let started = Build::start(&programs[at], &site.dir, &interpreters[at], &rows);
        started.map_err(failed(&programs[at].display().to_string()))
    };
    let mut builds = [start(0)?, start(1)?];
    let measured: Vec<RowRates> =
        rows.iter().map(|row| measure(arguments, &mut builds, *row)).collect::<Result<_, _>>()?;
    let shape = builds[0].interfaces.site.testbed.shape;
    if site.json {
        let rows = Value::from_iter(measured.iter().map(RowRates::json));
        let not_run = Value::from_iter(not_run.iter().map(|(row, why)| json!({ "row": row, "reason": why })));
        shape::print_json(shape, json!({ "turns": arguments.turns, "rows": rows, "not_run": not_run }));
        return Ok(());
    }
    shape::print(shape);
    say!("images or commits a second: medians of {} turns, and their range", arguments.turns);
    let head = ["", "this / that", "this build", &arguments.beside.display().to_string()];
    print_table(&head, measured.iter().map(RowRates::cells));
    for (row, why) in &not_run {
        say!("not run: {row}: {why}");
    }
    Ok(())
}

fn measure(arguments: &BuildsArguments, builds: &mut [Build; 2], row: BuildsRow) -> Result<RowRates, BenchError> {
    let name = name_of(&row);
    let duration = Duration::from_secs_f64(arguments.seconds);
    let mut rates = [Vec::new(), Vec::new()];
    let mut outputs = [None, None];
    for turn in 0..usize::from(arguments.turns) {
        progress::stage(format!("{name}, turn {} of {}", turn + 1, arguments.turns));
        for at in rounds::order(turn, builds.len()) {
            let build = &mut builds[at];
            let inbox = build.inboxes[turn % build.inboxes.len()].clone();
            let rate = match row.load() {
                RowLoad::Images { bytes, in_flight, senders } => {
                    let plan = StreamPlan::new(stream::noise(16, bytes), &[&inbox], in_flight, duration);
                    build.images(&StreamPlan { senders, connects_first: true, ..plan })
                }
                RowLoad::Outputs(interface) => build.outputs(interface, &inbox, duration, &mut outputs[at]),
                RowLoad::Commits { in_flight } => build.commits(Pace { in_flight, rate: None, duration }),
            };
            let cleared = rate.and_then(|rate| build.clear(&inbox).map(|()| rate));
            rates[at].push(cleared.map_err(failed(&format!("{name}, {}", build.program.display())))?);
        }
    }
    Ok(RowRates { row, rates })
}

impl BuildsRow {
    fn load(self) -> RowLoad {
        let images = |bytes, in_flight| RowLoad::Images { bytes, in_flight, senders: 1 };
        match self {
            BuildsRow::SmallWide => images(SMALL_BYTES, 1024),
            BuildsRow::Small => images(SMALL_BYTES, 64),
            BuildsRow::Medium => images(16 << 10, 64),
            BuildsRow::PythonOutputs => RowLoad::Outputs(Interface::PythonOutputs),
            BuildsRow::TypescriptOutputs => RowLoad::Outputs(Interface::TypescriptOutputs),
            BuildsRow::Single => images(SMALL_BYTES, 1),
            BuildsRow::Large => images(256 << 10, 64),
            BuildsRow::Senders => RowLoad::Images { bytes: SMALL_BYTES, in_flight: 1, senders: 64 },
            BuildsRow::SingleCommit => RowLoad::Commits { in_flight: 1 },
            BuildsRow::Commits => RowLoad::Commits { in_flight: 64 },
        }
    }

    fn interface(self) -> Option<Interface> {
        if let RowLoad::Outputs(interface) = self.load() { Some(interface) } else { None }
    }

    /// Fails with the remedy unless each build has its own module for this row.
    fn check(self, interpreters: &[Interpreters; 2]) -> Result<(), BenchError> {
        let Some(interface) = self.interface() else { return Ok(()) };
        if interpreters[1].source.is_none() {
            return Err("the other build needs its own module: name its checkout with --beside-source".into());
        }
        interpreters.iter().try_for_each(|interpreters| interface.check(interpreters))
    }
}

impl Build {
    fn start(program: &Path, dir: &Path, interpreters: &Interpreters, rows: &[BuildsRow]) -> Result<Build, BenchError> {
        let used = Vec::from_iter(rows.iter().filter_map(|row| row.interface()));
        let interfaces = Interfaces::start(program, dir, interpreters, &used)?;
        let inboxes = leader::register_for_roles(&interfaces.site.testbed.options, 1, LeaderRole::value_variants())?;
        Ok(Build { program: program.to_owned(), interfaces, inboxes: inboxes.concat() })
    }

    /// The warm-up is part of the same stream, so that it opens the sessions that are measured.
    fn images(&self, plan: &StreamPlan) -> Result<f64, BenchError> {
        // On a busy machine, a short turn may end before its first image.
        for warm_up in [plan.duration / 4, LONG_WARM_UP] {
            let longer = StreamPlan { duration: warm_up + plan.duration, ..plan.clone() };
            let outcome = stream::run(&self.interfaces.site.testbed.options, &longer)?;
            outcome.audit.check()?;
            let measured = &outcome.times[outcome.times.partition_point(|time| *time <= warm_up)..];
            if let Some(last) = measured.last() {
                return Ok(measured.len() as f64 / (*last - warm_up).as_secs_f64());
            }
        }
        Err("no image was accepted in a turn: raise --seconds".into())
    }

    /// The first turn finds the `count` of outputs that this build makes in `duration`.
    fn outputs(
        &mut self,
        row: Interface,
        to: &str,
        duration: Duration,
        count: &mut Option<u64>,
    ) -> Result<f64, BenchError> {
        let mut rate_of =
            |count| self.interfaces.measure_outputs(row, &Batch::new(SMALL_BYTES, count, FRAMES_IN_FLIGHT), to);
        let fitting = match *count {
            Some(fitting) => fitting,
            None => rounds::count_for(duration.as_secs_f64(), OUTPUTS_MIN..=OUTPUTS_MAX, &mut rate_of)?,
        };
        rate_of(*count.insert(fitting))
    }

    fn commits(&self, plan: Pace) -> Result<f64, BenchError> {
        let options = &self.interfaces.site.testbed.options;
        let status = incidents::newest_status(options).ok_or("the cluster has no leader now; try again")?;
        let leader = status.ring.member(status.leader).ok_or("the leader is no member")?;
        let mut probes = ProbeClient::connect(&leader.client_address, options, true)?;
        let mut commit = |pace| generator::run(&mut probes, pace, &[RECORD_BYTES], |_, _| {});
        let outcome = commit(plan.warm_up()).and_then(|_| commit(plan));
        for (reason, count) in &probes.refusals {
            incidents::on_refusals(*count, reason);
        }
        Ok(outcome.map_err(failed("committing"))?.per_second)
    }

    fn clear(&self, inbox: &str) -> Result<(), BenchError> {
        site::clear(&mut self.interfaces.site.testbed.client()?, inbox)
    }
}

impl RowRates {
    /// Of the ratios within the turns, of this build's rates, and of the other's.
    fn spreads(&self) -> [FigureSpread; 3] {
        let [this, other] = self.rates.clone();
        let ratios = Vec::from_iter(this.iter().zip(&other).map(|(this, other)| this / other));
        [ratios, this, other].map(|values| FigureSpread::new(values).expect("there is a turn"))
    }

    fn cells(&self) -> Vec<String> {
        let [ratio, this, other] = self.spreads();
        vec![name_of(&self.row), ratio.text(2), this.text(0), other.text(0)]
    }

    fn json(&self) -> Value {
        let [ratio, this, other] = self.spreads().map(FigureSpread::json);
        json!({ "row": name_of(&self.row), "ratio": ratio, "per_second": this, "beside_per_second": other })
    }
}
