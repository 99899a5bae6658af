//! `bench failover`: how long no image is accepted after a node is killed under load: the leader, or the home of the receiver.
//! With `--slow`, nodes are slowed instead (`slow`).

mod camera;
mod slow;

use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use cluster::Shape;
use serde_json::json;

use crate::failure::BenchError;
use crate::harness::programs;
use crate::harness::subject::ShapeArguments;
use crate::harness::testbed::{Gateways, RECEIVER, Testbed, TestbedLayout};
use crate::report::{output, progress, shape};
use crate::traffic::audit::DeliveryAudit;
use crate::traffic::python;
use crate::traffic::stream::{self, StreamPlan};
use crate::values::{self, TypedFlags};

const TIMEOUT: Duration = Duration::from_secs(30);
/// How long images flow before a kill.
const BEFORE: Duration = Duration::from_millis(700);
/// How long images flow in total.
const ALL: Duration = Duration::from_millis(3000);
/// The total with `--silent`, where the other nodes must wait for their timeouts.
const ALL_SILENT: Duration = Duration::from_secs(8);
/// Enough receiver names that each node is the home of at least one.
const NAMES: u64 = 16;

/// `bench failover`. Exit code 1 if an image was lost, changed, or came twice or out of order.
#[derive(Args, Debug)]
pub struct FailoverArguments {
    /// Kills of leaders, and then as many of homes.
    #[arg(long, default_value_t = 20, value_name = "N", value_parser = values::count::<usize>(10_000))]
    kills: usize,
    /// Freeze each node instead, like a machine that loses power: its connections stay open, and nothing answers.
    #[arg(long, conflicts_with = "slow")]
    silent: bool,
    /// With --silent: a Python that can import the module `heliograph`. Without one, its row is not measured.
    #[arg(long, default_value = "python3", value_name = "PROGRAM")]
    python: PathBuf,
    /// With --silent: the program `helio`, for the row of Python; by default the one beside this program.
    #[arg(long, value_name = "FILE")]
    helio: Option<PathBuf>,
    /// Instead of killing nodes, slow a follower and then the leader, and compare latencies with the healthy ones.
    #[arg(long, value_name = "WAYS", value_delimiter = ',', num_args = 0..=1, default_missing_value = "pauses,disk", conflicts_with = "kills")]
    slow: Vec<slow::Slowdown>,
    /// With --slow: images a second, of three senders together.
    #[arg(long, default_value_t = 300, value_name = "N", value_parser = clap::value_parser!(u32).range(3..))]
    rate: u32,
    /// With --slow: how long each latency is measured.
    #[arg(long, default_value = "10", value_name = "TIME", value_parser = slow::duration)]
    seconds: Duration,
    /// Size of each image.
    #[arg(long, default_value_t = 65_536, value_name = "SIZE", value_parser = values::image_size)]
    size: usize,
    /// Images in flight.
    #[arg(long, default_value_t = 16, value_name = "N", value_parser = values::count::<usize>(values::IN_FLIGHT_MAX))]
    in_flight: usize,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    /// Cores of each node.
    #[arg(long, value_name = "N")]
    #[arg(value_parser = values::count::<u16>(proto::limits::CORES_MAX as u64))]
    #[arg(conflicts_with = "as_deployed", help_heading = "Started nodes")]
    cores: Option<u16>,
    #[command(flatten)]
    shape: ShapeArguments,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Victim {
    Leader,
    Home,
}

struct FailoverSeries {
    name: &'static str,
    /// The periods without an accepted image, in ascending order.
    gaps: Vec<Duration>,
    goal: Duration,
}

impl FailoverArguments {
    pub fn refuse_unused(&self, typed: &TypedFlags<'_>) -> Result<(), BenchError> {
        typed.only_if(self.silent, &["python", "helio"], "without --silent")?;
        typed.only_if(!self.slow.is_empty(), &["rate", "seconds"], "without --slow")
    }
}

/// Measures and prints.
pub fn run(arguments: &FailoverArguments) -> Result<(), BenchError> {
    crate::report::incidents::plan_faults();
    if !arguments.slow.is_empty() {
        let FailoverArguments { rate, seconds, size, in_flight, cores, shape, json, .. } = *arguments;
        let slow = arguments.slow.clone();
        let dir = arguments.dir.clone();
        return slow::run(&slow::SlowArguments { slow, rate, seconds, size, in_flight, dir, cores, shape, json });
    }
    let mut testbed = TestbedLayout { timeout: TIMEOUT, ..layout(arguments)? }.start()?;
    testbed.register(&Vec::from_iter((0..NAMES).map(|number| format!("bench-{number}"))))?;
    let mut audit = DeliveryAudit::default();
    let mut series = Vec::new();
    for (victim, name, goal) in [(Victim::Leader, "leader", 100), (Victim::Home, "home", 300)] {
        let mut gaps = Vec::new();
        for number in 1..=arguments.kills {
            progress::stage(format!("the {name}, failure {number} of {}", arguments.kills));
            let (gap, found) = kill(&mut testbed, arguments, victim)?;
            gaps.push(gap);
            audit.add(found);
        }
        gaps.sort_unstable();
        series.push(FailoverSeries { name, gaps, goal: Duration::from_millis(goal) });
    }
    let shape = testbed.shape;
    drop(testbed);
    let mut python = None;
    if arguments.silent {
        match python::check(&arguments.python).and_then(|()| programs::helio(arguments.helio.as_deref())) {
            Ok(helio) => python = Some(python_series(arguments, &helio, &mut audit)?),
            Err(reason) => output::note(&format!("Python is not measured: {reason}")),
        }
    }
    print(arguments, shape, &series, python.as_ref(), audit);
    audit.check()
}

fn layout(arguments: &FailoverArguments) -> Result<TestbedLayout, BenchError> {
    arguments.shape.layout(&arguments.dir, arguments.cores)
}

/// Measures a Python sender. The nodes run `helio`, since those of `bench` have no gateway.
fn python_series(
    arguments: &FailoverArguments,
    helio: &Path,
    audit: &mut DeliveryAudit,
) -> Result<FailoverSeries, BenchError> {
    let mut testbed =
        TestbedLayout { gateways: Gateways::InNodes, ..layout(arguments)?.run_by(Some(helio))? }.start()?;
    testbed.register(&[RECEIVER])?;
    let key = if testbed.shape.has_keys { testbed.camera_keys(1, RECEIVER)?.pop() } else { None };
    let image = cluster::ledger::bytes_of(1, arguments.size);
    let rounds = arguments.kills;
    let mut gaps = Vec::new();
    for round in 0..rounds {
        progress::stage(format!("the node of a Python sender, failure {} of {rounds}", round + 1));
        let (gap, found) = camera::freeze(&mut testbed, round, &arguments.python, key.as_deref(), &image)?;
        gaps.push(gap);
        audit.add(found);
    }
    gaps.sort_unstable();
    Ok(FailoverSeries { name: "node of a Python sender (1 in flight)", gaps, goal: Duration::from_secs(4) })
}

/// Kills or freezes a node while images flow, and returns the longest time in which none was accepted.
fn kill(
    testbed: &mut Testbed,
    arguments: &FailoverArguments,
    victim: Victim,
) -> Result<(Duration, DeliveryAudit), BenchError> {
    let leader = testbed.wait_ready()?;
    let ring = testbed.status(leader)?.ring;
    // The sender is connected to the home of this receiver, which is not the leader.
    let names = (0..NAMES).map(|number| format!("bench-{number}"));
    let home_of = |name: &String| ring.home(name).map(|member| member.node.0);
    let receiver = names.into_iter().find(|name| home_of(name).is_some_and(|home| home != leader));
    let receiver = receiver.ok_or("no receiver has its home at a follower")?;
    let number = if victim == Victim::Leader { leader } else { home_of(&receiver).expect("it has a home") };
    let duration = if arguments.silent { ALL_SILENT } else { ALL };
    let plan = StreamPlan::new(stream::noise(8, arguments.size), &[receiver], arguments.in_flight, duration);
    let options = testbed.options.clone();
    let stream = thread::spawn(move || stream::run(&options, &plan));
    let begin = Instant::now();
    thread::sleep(BEFORE);
    if arguments.silent {
        testbed.cluster.process(number).pause().map_err(|error| format!("cannot freeze node {number}: {error}"))?;
    } else {
        testbed.kill(number)?;
    }
    let killed = begin.elapsed();
    let outcome = stream.join().map_err(|_| "the stream panicked".to_owned())??;
    if arguments.silent {
        testbed.kill(number)?;
    }
    testbed.start_node(number, &[])?;
    let around = outcome.times.windows(2).filter(|pair| pair[1] >= killed);
    let gap = around.map(|pair| pair[1] - pair[0]).max().ok_or("no image was accepted after the kill")?;
    Ok((gap, outcome.audit))
}

fn print(
    arguments: &FailoverArguments,
    shape: Shape,
    series: &[FailoverSeries],
    python: Option<&FailoverSeries>,
    audit: DeliveryAudit,
) {
    let ms = |gap: Duration| (gap.as_secs_f64() * 1e4).round() / 10.0;
    let median = |series: &FailoverSeries| series.gaps[series.gaps.len() / 2];
    if arguments.json {
        let row = |series: &FailoverSeries| {
            json!({ "killed": series.name, "kills": series.gaps.len(), "median_ms": ms(median(series)),
                "max_ms": ms(series.gaps[series.gaps.len() - 1]), "bar_ms": ms(series.goal),
                "gaps_ms": series.gaps.iter().map(|gap| ms(*gap)).collect::<Vec<_>>() })
        };
        let series = Vec::from_iter(series.iter().map(row));
        let audit = audit.json();
        return shape::print_json(shape, json!({ "series": series, "python": python.map(row), "audit": audit }));
    }
    shape::print(shape);
    say!("longest time without an accepted image, at {} in flight, in milliseconds", arguments.in_flight);
    for series in series.iter().chain(python) {
        let found = median(series);
        let most = series.gaps[series.gaps.len() - 1];
        say!(
            "{} {}: median {}, maximum {} of {} failures",
            if arguments.silent { "silent" } else { "killed" },
            series.name,
            ms(found),
            ms(most),
            series.gaps.len()
        );
    }
    say!("audit of every image: {audit}");
}
