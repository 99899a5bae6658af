//! `bench commit`: the latency and throughput of committing and applying small records to the Raft log.
//!
//! A probe goes the same way as the request to send an image, but without chunks and inbox: to the leader (through a
//! follower with `--via any`), appended, replicated, synced on a majority, applied, answered. After each load, a
//! baseline gets the same one for as long: it shows what this machine's disk and scheduler do to any replicated log.

mod baseline;
mod report;

use std::io;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::ArgPredicate;
use clap::{Args, ValueEnum};
use cluster::Shape;
use cluster::wait::poll;
use heliograph::limits::PROBES_IN_FLIGHT_MAX;
use heliograph::{Options, Routing};
use proto::client::NodeStatus;
use proto::limits::PROBE_BYTES_MAX;

use self::baseline::Baseline;
use self::report::{CommitCosts, CommitMeasurement, CommitReport, CommitStep, RequestPath};
use crate::failure::{BenchError, failed};
use crate::harness::testbed::{Testbed, TestbedLayout};
use crate::measure::load::{self, CpuSnapshot};
use crate::measure::loopback;
use crate::report::numbers::{at_us, name_of};
use crate::report::{incidents, output, progress, shape};
use crate::traffic::commits::generator::{self, CommitPlan, CommitService};
use crate::traffic::commits::probes::ProbeClient;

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
    /// Size of each record, at most 1024.
    #[arg(long, default_value_t = 150, value_name = "SIZE", value_parser = proto::units::size::<usize>)]
    size: usize,
    /// Requests in flight; each number is measured by itself. With --rate, it is an upper limit and
    /// defaults to 1024.
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256", value_name = "N,...")]
    #[arg(default_value_if("rate", ArgPredicate::IsPresent, "1024"))]
    in_flight: Vec<usize>,
    /// Send this many requests a second, however long they take; each rate is measured by itself. Latencies then count
    /// from the moment at which each request was due.
    #[arg(long, value_delimiter = ',', value_name = "N,...", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Vec<u32>,
    /// How long to measure each number, after a warm-up of a quarter of that time. The baseline takes as long again.
    #[arg(long, default_value_t = 4.0, value_name = "SECONDS", value_parser = proto::units::seconds)]
    seconds: f64,
    /// Directory for the data of started nodes, and for the baseline.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    #[arg(help_heading = "Started nodes")]
    dir: PathBuf,
    /// How started nodes flush their log: `direct`, `mmap`, or `auto`, which means direct.
    #[arg(long, default_value = "auto", hide_possible_values = true, help_heading = "Started nodes")]
    flush: FlushMode,
    /// Cores of each started node.
    #[arg(long, default_value_t = 1, value_name = "N", help_heading = "Started nodes")]
    cores: u16,
    /// Start the nodes as users deploy them: with keys, the default history, and the default cores.
    #[arg(long, conflicts_with_all = ["nodes", "cores"], help_heading = "Started nodes")]
    as_deployed: bool,
    /// Print JSON.
    #[arg(long, help_heading = "Output")]
    json: bool,
    /// Also write a page with the latency curves.
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    html: Option<PathBuf>,
    /// Also write the latencies of each second, as an HdrHistogram interval log (version 1.3, in nanoseconds).
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    interval_log: Option<PathBuf>,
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

/// The cluster under test.
struct CommitCluster {
    // The nodes that this program started. Dropping it ends them.
    started: Option<Testbed>,
    shape: Shape,
    options: Options,
    processes: Vec<u32>,
}

/// Measures and prints.
pub fn run(arguments: &CommitArguments) -> Result<(), BenchError> {
    if arguments.size > PROBE_BYTES_MAX {
        return Err(BenchError::Check(format!("--size {}: at most {PROBE_BYTES_MAX}", arguments.size)));
    }
    if arguments.html.is_some() && arguments.html == arguments.interval_log {
        return Err(BenchError::Check("--html and --interval-log name the same file: give each its own".to_owned()));
    }
    output::prepare_file(arguments.html.as_deref())?;
    output::prepare_file(arguments.interval_log.as_deref())?;
    let before = single_operations(&arguments.dir)?;
    let waiting = "waiting for the cluster; `helio status` says why";
    progress::stage(if arguments.nodes.is_empty() { "preparing the cluster" } else { waiting });
    let mut subject = if arguments.nodes.is_empty() { start(arguments) } else { running(arguments) }?;
    let steps = steps(arguments, &subject)?;
    subject.started.iter_mut().try_for_each(Testbed::stop)?;
    let report = CommitReport {
        shape: subject.shape,
        size: arguments.size,
        via: name_of(&arguments.via),
        seconds: arguments.seconds,
        has_started_nodes: subject.started.is_some(),
        costs: [before, single_operations(&arguments.dir)?],
        steps,
    };
    if arguments.json {
        shape::print_json(subject.shape, report.json());
    } else {
        report.print();
    }
    output::write_file(arguments.html.as_deref(), || report.html())?;
    output::write_file(arguments.interval_log.as_deref(), || report.interval_log())
}

fn single_operations(dir: &Path) -> Result<CommitCosts, BenchError> {
    progress::stage("single flushes and round trips");
    let p50 = |samples: ::disk::baseline::Samples| samples.percentile(50.0).as_secs_f64() * 1e6;
    let flush = ::disk::baseline::fdatasync_latency(dir, FLUSH_SAMPLES).map_err(failed("fdatasync baseline"))?;
    let direct = ::disk::baseline::flush_baseline(dir, 4096, FLUSH_SAMPLES).map_err(failed("flush baseline"))?;
    let trips = loopback::round_trips(ROUND_TRIP_TIME).map_err(failed("loopback baseline"))?;
    Ok(CommitCosts { flush: p50(flush), direct: p50(direct), round_trip: at_us(&trips, 50.0) })
}

fn start(arguments: &CommitArguments) -> Result<CommitCluster, BenchError> {
    let mut layout = TestbedLayout::new(&arguments.dir, arguments.cores)?.deployed(arguments.as_deployed);
    layout.setup.settings.push(format!("flush = {:?}", name_of(&arguments.flush)));
    let started = layout.start()?;
    let processes = load::own_and(&started.process_ids());
    let options = started.cluster.options(Routing::Fixed, TIMEOUT);
    Ok(CommitCluster { shape: started.shape, started: Some(started), options, processes })
}

fn running(arguments: &CommitArguments) -> Result<CommitCluster, BenchError> {
    let mut options = crate::harness::keys::options_for(&arguments.nodes);
    options.deadline = Some(TIMEOUT);
    let shape = shape::of_cluster(&options).map_err(BenchError::from_cause)?;
    let options = incidents::watch_running(&options);
    // The nodes may be on other machines: their CPU time counts as that of other processes.
    Ok(CommitCluster { started: None, shape, options, processes: vec![std::process::id()] })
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
    let follower = match arguments.via {
        Via::Leader => None,
        Via::Any => arguments.nodes.iter().chain(&options.nodes).find(is_follower),
    };
    Ok(follower.unwrap_or(&leader.client_address).clone())
}

fn plans(arguments: &CommitArguments) -> Vec<CommitPlan> {
    let duration = Duration::from_secs_f64(arguments.seconds.clamp(0.05, 3600.0));
    let rates = if arguments.rate.is_empty() { vec![None] } else { arguments.rate.iter().copied().map(Some).collect() };
    let windows = arguments.in_flight.iter().map(|&in_flight| in_flight.clamp(1, PROBES_IN_FLIGHT_MAX));
    windows.flat_map(|in_flight| rates.iter().map(move |&rate| CommitPlan { in_flight, rate, duration })).collect()
}

fn steps(arguments: &CommitArguments, subject: &CommitCluster) -> Result<Vec<CommitStep>, BenchError> {
    // All steps share one baseline: removing its files could stall the disk during the next step.
    let mut baseline = Baseline::start(&arguments.dir, arguments.size).map_err(failed("the baseline"))?;
    // Otherwise Linux wakes this thread up to 50 µs after a request is due. The running nodes keep their slack.
    _ = rustix::thread::set_current_timer_slack(NonZero::new(1));
    let plans = plans(arguments);
    let mut steps = Vec::new();
    for (number, &plan) in (1..).zip(&plans) {
        let stage = format!("step {number} of {}: {plan}", plans.len());
        progress::stage(format!("{stage}, cluster"));
        let before = status(&subject.options)?;
        let address = address_for(arguments, &subject.options, &before)?;
        let mut probes = ProbeClient::connect(&address, &subject.options, arguments.size)?;
        let cluster = measure(&mut probes, plan, &subject.processes).map_err(failed(&address));
        for (reason, count) in &probes.refusals {
            incidents::on_refusals(*count, reason);
        }
        let cluster = cluster?;
        let elections = status(&subject.options)?.term.0.saturating_sub(before.term.0);
        let route = RequestPath { node: probes.node, leader: before.leader, elections };
        progress::stage(format!("{stage}, baseline"));
        let baseline = measure(&mut baseline, plan, &subject.processes).map_err(failed("the baseline"))?;
        steps.push(CommitStep { plan, route, cluster, baseline });
    }
    Ok(steps)
}

fn measure(service: &mut dyn CommitService, plan: CommitPlan, processes: &[u32]) -> io::Result<CommitMeasurement> {
    generator::run(service, CommitPlan { duration: plan.duration / 4, ..plan })?;
    let before = CpuSnapshot::now(processes);
    let outcome = generator::run(service, plan)?;
    Ok(CommitMeasurement { outcome, load: before.until(CpuSnapshot::now(processes)) })
}
