//! `bench images`: how fast images are accepted and delivered, what each of them costs, and whether all arrived as they
//! should.

mod arguments;
mod builds;
mod counts;
mod machine;
mod pool;
mod report;
mod routes;

use std::sync::Arc;
use std::time::Duration;

use heliograph::Client;
use seal::Keys;

pub use self::arguments::ImagesArguments;
use self::arguments::mean_bytes;
use self::counts::KernelCounters;
use self::report::{ImagesReport, ImagesStep, images_in};
use crate::failure::BenchError;
use crate::harness::endpoints::NodeEndpoints;
use crate::harness::names::{InboxKind, RunNames};
use crate::harness::subject::Subject;
use crate::harness::{keys, programs};
use crate::measure::leader::{self, LeaderCounters};
use crate::measure::period::{self, PeriodPlan};
use crate::measure::system_calls;
use crate::measure::threads::ThreadTimes;
use crate::measure::timeline::Series;
use crate::report::numbers::round;
use crate::report::{output, progress, shape};
use crate::traffic::audit::DeliveryAudit;
use crate::traffic::gateway_access::{Endpoint, GatewayAccess, Protocol};
use crate::traffic::stream::{self, Contents, Stream, StreamMode, StreamPlan};

/// The cluster, and the way into it. The fields are dropped in this order.
struct ImagesSubject {
    subject: Subject,
    gateway: Option<Arc<GatewayAccess>>,
    _endpoints: Option<NodeEndpoints>,
}

/// Measures and prints. Fails if an image was lost, changed, or came twice or out of order.
pub fn run(arguments: &ImagesArguments) -> Result<(), BenchError> {
    arguments.check()?;
    let contents = arguments.contents()?;
    if arguments.has_turns() {
        return builds::run(arguments, &contents);
    }
    // Best effort: if descriptors run out, a connection reports it.
    _ = ::disk::descriptors::raise();
    let reached = if arguments.nodes.is_empty() { start(arguments) } else { reach(arguments) }?;
    let Subject { options, shape, .. } = &reached.subject;
    let names = if reached.subject.is_remote() {
        RunNames::temporary(options, shape.has_history, arguments.protocol == Protocol::S3)?
    } else {
        RunNames::fixed(options)?
    };
    if arguments.pool {
        pool::compare(options, &names, *shape, &contents, arguments.workers, arguments.seconds, arguments.steps.json)?;
    } else {
        measure(arguments, &reached, &names, &contents)?;
    }
    names.remove()
}

fn reach(arguments: &ImagesArguments) -> Result<ImagesSubject, BenchError> {
    let endpoints = arguments.endpoints.iter().map(|url| Endpoint::from_url(url)).collect::<Result<_, _>>()?;
    let gateway = GatewayAccess::new(arguments.protocol, endpoints, keys::users_key().as_deref())?.map(Arc::new);
    Ok(ImagesSubject { subject: Subject::running(&arguments.nodes)?, gateway, _endpoints: None })
}

fn start(arguments: &ImagesArguments) -> Result<ImagesSubject, BenchError> {
    progress::stage("preparing the cluster");
    if arguments.protocol == Protocol::Native {
        let subject = Subject::from_testbed(arguments.layout(arguments.helio.as_deref())?.start()?);
        return Ok(ImagesSubject { subject, gateway: None, _endpoints: None });
    }
    // The nodes of this program have no gateway.
    let mut layout = arguments.layout(Some(&programs::helio(arguments.helio.as_deref())?))?;
    let helio = layout.setup.program.clone();
    let served = NodeEndpoints::add_to(&mut layout)?;
    let testbed = layout.start()?;
    let has_tls = testbed.shape.has_keys;
    let key = if has_tls { Some(served.make_key(&testbed, &helio, "bench")?) } else { None };
    let addresses = if arguments.protocol == Protocol::S3 { &served.s3 } else { &testbed.gateways };
    let endpoints = addresses.iter().map(|&address| Endpoint { address, has_tls }).collect();
    let gateway = GatewayAccess::new(arguments.protocol, endpoints, key.as_deref())?.map(Arc::new);
    Ok(ImagesSubject { subject: Subject::from_testbed(testbed), gateway, _endpoints: Some(served) })
}

/// Measures streams of images.
fn measure(
    arguments: &ImagesArguments,
    ImagesSubject { subject, gateway, .. }: &ImagesSubject,
    names: &RunNames,
    contents: &Contents,
) -> Result<(), BenchError> {
    let mut client = Client::new(subject.options.clone()).map_err(BenchError::from_cause)?;
    let receivers = leader::receivers(&mut client, names, arguments.receivers, arguments.leader)?;
    let keys = if arguments.sealed { Some(Arc::new(Keys::generate())) } else { None };
    let public = keys.as_ref().map(|keys| keys.public());
    // S3 can delete only from a pool.
    let unsealed = if arguments.protocol == Protocol::S3 { InboxKind::Pool } else { InboxKind::Ordered };
    for name in &receivers {
        names.register(name, public.as_deref().map_or(unsealed, InboxKind::Sealed))?;
    }
    let plan_of = |pace| StreamPlan {
        keys: keys.clone(),
        gateway: gateway.clone(),
        sender_prefix: names.prefix().to_owned(),
        ..arguments.plan(contents, &receivers, pace)
    };
    if let Some(rules) = arguments.rules {
        let plans = Vec::from_iter(arguments.paces().into_iter().map(plan_of));
        return routes::compare(&subject.options, names, subject.shape, &plans, rules, arguments.steps.json);
    }
    // The machine's limits are those of nodes on it, for images that pass through both ends.
    let has_limits = !subject.is_remote() && arguments.mode == StreamMode::Both && arguments.steps.p99_below.is_none();
    let steps = arguments.steps.run(&arguments.paces(), |pace| {
        let plan = plan_of(pace);
        let mut step = measure_step(arguments, subject, &plan)?;
        if has_limits {
            add_limits(&mut step, arguments, subject, &plan)?;
        }
        Ok(step)
    })?;
    let mean = mean_bytes(contents);
    let mut costs = None;
    if has_limits {
        progress::stage("the baseline");
        costs = Some(machine::baseline(&arguments.dir, mean)?);
    }
    publish(&ImagesReport { arguments, shape: subject.shape, mean, costs, steps: steps.all, search: steps.search })
}

fn measure_step(arguments: &ImagesArguments, subject: &Subject, plan: &StreamPlan) -> Result<ImagesStep, BenchError> {
    let options = &subject.options;
    let start_at = arguments.steps.start_at;
    let mut audit = DeliveryAudit::default();
    if !plan.mode.begins_with_backlog() {
        let duration = plan.pace().warm_up().duration;
        audit = stream::run(options, &StreamPlan { duration, mode: StreamMode::Both, ..plan.clone() })?.audit;
    }
    let mut stream = Stream::prepare(options, plan, &stream::directly)?;
    period::wait_to_connect(start_at, Duration::ZERO);
    stream.connect()?;
    let series: &[Series] = match plan.mode {
        StreamMode::Both => &[Series::Accepted, Series::Delivered],
        StreamMode::Send => &[Series::Accepted],
        StreamMode::Receive => &[Series::Received],
        StreamMode::Drain => &[Series::Received, Series::Accepted, Series::Delivered],
    };
    let nodes = subject.node_processes();
    let leader = LeaderCounters::now(options);
    let threads = ThreadTimes::now(&nodes);
    let counts = KernelCounters::now(&nodes, &arguments.dir);
    let (paced, period) = period::measure(subject, &PeriodPlan { pace: plan.pace(), series, start_at }, |timeline| {
        stream.run(Duration::ZERO, Some(timeline)).map(|paced| (paced, paced))
    })?;
    let mut spent = KernelCounters::now(&nodes, &arguments.dir).since(counts);
    if subject.is_remote() {
        spent = KernelCounters { client_ticks: spent.client_ticks, ..KernelCounters::default() };
    }
    let threads = ThreadTimes::now(&nodes).since(&threads);
    let leader = leader.and_then(|before| LeaderCounters::now(options)?.since(before, &threads, images_in(&period)));
    audit.add(stream.finish()?.audit);
    let has_filled_backlog = plan.mode == StreamMode::Send && paced.offered_for.is_zero() && audit.failed == 0;
    Ok(ImagesStep { period, audit, has_filled_backlog, spent, threads, leader, system_calls: None, ceilings: None })
}

/// Repeats the load to count the nodes' system calls, and measures its ceiling.
fn add_limits(
    step: &mut ImagesStep,
    arguments: &ImagesArguments,
    subject: &Subject,
    plan: &StreamPlan,
) -> Result<(), BenchError> {
    let counted = || stream::run(&subject.options, &StreamPlan { duration: plan.duration / 2, ..plan.clone() });
    if let Some((calls, outcome)) = system_calls::during(&subject.node_processes(), counted) {
        step.system_calls = Some(round(calls as f64 / outcome?.times.len().max(1) as f64));
    }
    let window = plan.in_flight * plan.senders;
    let mean = mean_bytes(&plan.contents);
    step.ceilings = Some(machine::ceilings(&arguments.dir, mean, window, plan.duration, subject.shape.has_history)?);
    Ok(())
}

fn publish(report: &ImagesReport<'_>) -> Result<(), BenchError> {
    let flags = &report.arguments.steps;
    if flags.json {
        shape::print_json(report.shape, report.json());
    } else {
        report.print();
    }
    output::write_file(flags.html.as_deref(), || report.html())?;
    output::write_file(flags.interval_log.as_deref(), || report.interval_log())?;
    let faults = report.faults();
    if faults.is_empty() { Ok(()) } else { Err(faults.join("; ").into()) }
}
