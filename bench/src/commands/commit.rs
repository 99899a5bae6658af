//! `bench commit`: the latency and throughput of committing and applying small records to the Raft log.
//!
//! A probe goes the same way as the request to send an image, but without chunks and inbox: to the leader (through a
//! follower with `--via any`), appended, replicated, synced on a majority, applied, answered. After each load on
//! started nodes, a baseline gets the same one. It shows what this machine does to any replicated log.

mod baseline;
mod report;

use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::ArgPredicate;
use clap::{Args, ValueEnum};
use cluster::wait::poll;
use heliograph::Options;
use heliograph::limits::PROBES_IN_FLIGHT_MAX;
use proto::client::NodeStatus;
use proto::limits::{CORES_MAX, PROBE_BYTES_MAX};

use self::baseline::Baseline;
use self::report::{CommitCosts, CommitMeasurement, CommitReport, CommitStep, RequestPath};
use crate::failure::{BenchError, failed};
use crate::harness::subject::{ShapeArguments, Subject};
use crate::harness::testbed::Testbed;
use crate::measure::loopback;
use crate::measure::pace::Pace;
use crate::measure::period::{self, PaceOutcome, PeriodPlan};
use crate::measure::steps::{StepArguments, Steps};
use crate::measure::timeline::Series;
use crate::report::numbers::{at_us, name_of};
use crate::report::{incidents, output, progress, shape};
use crate::traffic::commits::generator::{self, CommitService};
use crate::traffic::commits::probes::ProbeClient;
use crate::values::{self, SizeRange, TypedFlags};

/// Single flushes that are timed before and after the steps.
const FLUSH_SAMPLES: usize = 1000;
/// How long round trips are timed.
const ROUND_TRIP_TIME: Duration = Duration::from_millis(700);
/// Time limit for a request to the cluster.
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Args, Debug)]
pub struct CommitArguments {
    /// Client addresses of a running cluster; HELIO_KEY names the key. Without it, three nodes are started on this
    /// machine.
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT,...")]
    nodes: Vec<String>,
    /// The node that gets the requests: the `leader`, or `any` for a follower that forwards them.
    #[arg(long, default_value = "leader", hide_possible_values = true)]
    via: Via,
    /// Size of each record, at most 1024, or a range such as 64..1024.
    #[arg(long, default_value = "150", value_name = "SIZE", value_parser = SizeRange::parse)]
    size: SizeRange,
    /// Requests in flight; each number is measured by itself. With --rate or --p99-below, it is an upper limit and
    /// defaults to 1024. With --start-at alone, it defaults to 64.
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256", value_name = "N,...")]
    #[arg(value_parser = values::count::<usize>(PROBES_IN_FLIGHT_MAX as u64))]
    #[arg(default_value_if("rate", ArgPredicate::IsPresent, "1024"))]
    #[arg(default_value_if("p99_below", ArgPredicate::IsPresent, "1024"))]
    #[arg(default_value_if("start_at", ArgPredicate::IsPresent, "64"))]
    in_flight: Vec<usize>,
    /// Send this many requests a second, however long they take; each rate is measured by itself. Latencies then count
    /// from the moment at which each request was due.
    #[arg(long, value_delimiter = ',', value_name = "N,...", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Vec<u32>,
    /// How long to measure each load, after a warm-up of a quarter of that time. A baseline takes as long again.
    #[arg(long, default_value_t = 4.0, value_name = "SECONDS", value_parser = values::seconds(0.05..=3600.0))]
    seconds: f64,
    #[command(flatten)]
    shape: ShapeArguments,
    /// Directory for the data of started nodes, and for the baseline.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    #[arg(help_heading = "Started nodes")]
    dir: PathBuf,
    /// How started nodes flush their log: `direct`, `mmap`, or `auto`, which means direct.
    #[arg(long, default_value = "auto", hide_possible_values = true, help_heading = "Started nodes")]
    flush: FlushMode,
    /// Cores of each started node.
    #[arg(long, value_name = "N", value_parser = values::count::<u16>(CORES_MAX as u64))]
    #[arg(conflicts_with = "as_deployed", help_heading = "Started nodes")]
    cores: Option<u16>,
    #[command(flatten)]
    steps: StepArguments,
}

/// The node that the requests go to.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Via {
    /// The leader.
    Leader,
    /// A follower, which forwards each request to the leader.
    Any,
}

/// How started nodes flush their log.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushMode {
    /// The same as direct.
    Auto,
    /// Through a memory map, then fdatasync.
    Mmap,
    /// By writes with O_DIRECT and O_DSYNC.
    Direct,
}

impl CommitArguments {
    pub fn refuse_unused(&self, typed: &TypedFlags<'_>) -> Result<(), BenchError> {
        let starts_nodes = self.nodes.is_empty();
        typed.only_if(starts_nodes, &["bare", "as_deployed", "dir", "flush", "cores"], "with --nodes")?;
        typed.only_if(!starts_nodes, &["start_at"], "without --nodes")
    }

    fn paces(&self) -> Vec<Pace> {
        let duration = Duration::from_secs_f64(self.seconds);
        let mut rates = Vec::from_iter(self.rate.iter().map(|rate| Some(f64::from(*rate))));
        if rates.is_empty() {
            rates.push(None);
        }
        let with_each_rate = |&in_flight: &usize| rates.iter().map(move |&rate| Pace { in_flight, rate, duration });
        self.in_flight.iter().flat_map(with_each_rate).collect()
    }
}

/// Measures and prints.
pub fn run(arguments: &CommitArguments) -> Result<(), BenchError> {
    if arguments.size.max > PROBE_BYTES_MAX {
        return Err(BenchError::Check(format!("--size {}: at most {PROBE_BYTES_MAX}", arguments.size)));
    }
    arguments.steps.prepare(&arguments.paces())?;
    let starts_nodes = arguments.nodes.is_empty();
    let before = if starts_nodes { Some(single_operations(&arguments.dir)?) } else { None };
    let mut subject = if starts_nodes { start(arguments) } else { Subject::running(&arguments.nodes) }?;
    let steps = steps(arguments, &subject)?;
    subject.started.iter_mut().try_for_each(Testbed::stop)?;
    let costs = match before {
        Some(before) => Some([before, single_operations(&arguments.dir)?]),
        None => None,
    };
    let report = CommitReport {
        shape: subject.shape,
        size: arguments.size,
        via: name_of(&arguments.via),
        seconds: arguments.seconds,
        costs,
        steps: steps.all,
        search: steps.search,
    };
    if arguments.steps.json {
        shape::print_json(subject.shape, report.json());
    } else {
        report.print();
    }
    output::write_file(arguments.steps.html.as_deref(), || report.html())?;
    output::write_file(arguments.steps.interval_log.as_deref(), || report.interval_log())
}

fn single_operations(dir: &Path) -> Result<CommitCosts, BenchError> {
    progress::stage("single flushes and round trips");
    let p50 = |samples: ::disk::baseline::Samples| samples.percentile(50.0).as_secs_f64() * 1e6;
    let flush = ::disk::baseline::fdatasync_latency(dir, FLUSH_SAMPLES).map_err(failed("fdatasync baseline"))?;
    let direct = ::disk::baseline::flush_baseline(dir, 4096, FLUSH_SAMPLES).map_err(failed("flush baseline"))?;
    let trips = loopback::round_trips(ROUND_TRIP_TIME).map_err(failed("loopback baseline"))?;
    Ok(CommitCosts { flush: p50(flush), direct: p50(direct), round_trip: at_us(&trips, 50.0) })
}

fn start(arguments: &CommitArguments) -> Result<Subject, BenchError> {
    progress::stage("preparing the cluster");
    let mut layout = arguments.shape.layout(&arguments.dir, arguments.cores)?;
    layout.setup.settings.push(format!("flush = {:?}", name_of(&arguments.flush)));
    layout.start().map(Subject::from_testbed)
}

/// Gets a node's status, and retries during an election.
fn status(options: &Options) -> Result<NodeStatus, BenchError> {
    let status = poll(TIMEOUT, Duration::from_millis(100), || incidents::newest_status(options), Option::is_some);
    status.ok_or_else(|| BenchError::Check("the cluster has no leader now; try again".to_owned()))
}

/// Where the requests of a step go. For a follower, the addresses that the user gave come first.
fn address_for(arguments: &CommitArguments, options: &Options, status: &NodeStatus) -> Result<String, BenchError> {
    let leader = status.ring.member(status.leader).ok_or("the leader is leaving the cluster; try again")?;
    let is_follower = |address: &&String| {
        heliograph::status_of(address, options.key.as_ref(), options.cluster, TIMEOUT)
            .is_ok_and(|own| own.node != leader.node)
    };
    let address = match arguments.via {
        Via::Leader => Some(&leader.client_address),
        Via::Any => arguments.nodes.iter().chain(&options.nodes).find(is_follower),
    };
    Ok(address.ok_or("--via any needs a follower, and none answers: leave the flag out")?.clone())
}

fn steps(arguments: &CommitArguments, subject: &Subject) -> Result<Steps<CommitStep>, BenchError> {
    // All steps share one baseline: removing its files could stall the disk during the next step.
    let mut baseline = None;
    if !subject.is_remote() && arguments.steps.p99_below.is_none() {
        baseline = Some(Baseline::start(&arguments.dir).map_err(failed("the baseline"))?);
    }
    // Otherwise Linux wakes this thread up to 50 µs after a request is due. The running nodes keep their slack.
    _ = rustix::thread::set_current_timer_slack(NonZero::new(1));
    let options = Options { nodes: subject.members.clone(), ..subject.options.clone() };
    let sizes = arguments.size.sizes();
    let start_at = arguments.steps.start_at;
    arguments.steps.run(&arguments.paces(), |pace| {
        period::wait_to_connect(start_at, pace.warm_up().duration);
        let before = status(&options)?;
        let address = address_for(arguments, &options, &before)?;
        let mut probes = ProbeClient::connect(&address, &options, arguments.via == Via::Leader)?;
        let node = probes.node();
        let plan = PeriodPlan { pace, series: &[Series::Cluster], start_at };
        let cluster = measure(&mut probes, subject, &plan, &sizes).map_err(|error| probes.explain(error));
        for (reason, count) in &probes.refusals {
            incidents::on_refusals(*count, reason);
        }
        let cluster = cluster?;
        let elections = status(&options)?.term.0.saturating_sub(before.term.0);
        let route = RequestPath { node, last_node: probes.node(), leader: before.leader, elections };
        let Some(baseline) = &mut baseline else { return Ok(CommitStep { route, cluster, baseline: None }) };
        progress::stage(format!("{pace}, baseline"));
        let plan = PeriodPlan { series: &[Series::Baseline], ..plan };
        let baseline = measure(baseline, subject, &plan, &sizes).map_err(failed("the baseline"))?;
        Ok(CommitStep { route, cluster, baseline: Some(baseline) })
    })
}

fn measure(
    service: &mut dyn CommitService,
    subject: &Subject,
    plan: &PeriodPlan<'_>,
    sizes: &[usize],
) -> Result<CommitMeasurement, BenchError> {
    generator::run(service, plan.pace.warm_up(), sizes, |_, _| {}).map_err(BenchError::from_cause)?;
    let (outcome, period) = period::measure(subject, plan, |timeline| {
        let on_commit = |latency, bytes| timeline.record(plan.series[0], latency, bytes);
        let outcome = generator::run(service, plan.pace, sizes, on_commit).map_err(BenchError::from_cause)?;
        let paced = PaceOutcome { offered_for: plan.pace.duration, unsent: outcome.unsent };
        Ok((outcome, paced))
    })?;
    Ok(CommitMeasurement { outcome, period })
}
