//! `bench cores`: how much a dedicated CPU lowers a node's latency. One node runs in turn with its defaults, pinned,
//! and pinned with busy polling. While it is pinned, the load runs on another CPU.

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use ::node::cpus;
use clap::Args;
use cluster::Shape;
use hdrhistogram::Histogram;
use heliograph::{ProbeLoad, ProbePlan};
use proto::client::CoreSelector;
use serde_json::json;

use crate::failure::{BenchError, failed};
use crate::harness::testbed::{Testbed, TestbedLayout};
use crate::parallel;
use crate::report::numbers::{at_us, histogram, measured_us, percentiles_json, print_table, record, shown};
use crate::report::{progress, shape};
use crate::traffic::audit::DeliveryAudit;
use crate::traffic::stream::{self, StreamPlan};
use crate::values;

const TIMEOUT: Duration = Duration::from_secs(20);
/// Bytes of a record, as in `bench commit`.
const RECORD_BYTES: usize = 150;
/// Goal: with polling, p50 is at most this part of that with the defaults.
const GOAL: f64 = 2.0 / 3.0;

/// `bench cores`. Exit code 1 if an image was lost, changed, or came twice or out of order.
#[derive(Args, Debug)]
pub struct CoresArguments {
    /// Size of each image.
    #[arg(long, default_value_t = 65_536, value_name = "SIZE", value_parser = values::image_size)]
    size: usize,
    /// How long to measure commits, and then images, in each turn.
    #[arg(long, default_value_t = 1.0, value_name = "SECONDS", value_parser = values::seconds(0.1..=3600.0))]
    seconds: f64,
    /// The node's CPU. The one that takes the disk's interrupts is best [default: the last]
    #[arg(long, value_name = "N")]
    cpu: Option<usize>,
    /// Turns of each setting.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = values::count::<usize>(1000))]
    turns: usize,
    /// Directory for the node's data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// One way to run the node, and its latencies with one request in flight.
struct PinningSeries {
    name: &'static str,
    settings: Vec<String>,
    commits: Histogram<u64>,
    images: Histogram<u64>,
    audit: DeliveryAudit,
}

/// Measures and prints.
pub fn run(arguments: &CoresArguments) -> Result<(), BenchError> {
    let allowed = cpus::allowed().map_err(failed("the CPUs of this process"))?;
    let node_cpu = arguments.cpu.unwrap_or(allowed[allowed.len() - 1]);
    let Some(&load_cpu) = allowed.iter().rfind(|cpu| **cpu != node_cpu) else {
        return Err(BenchError::Check("this needs two CPUs, one for the node and one for the load".to_owned()));
    };
    let pinned = format!("cpus = \"{node_cpu}\"");
    let ways = [("default", vec![]), ("pinned", vec![pinned.clone()]), ("polling", vec![pinned, "poll = true".into()])];
    let mut all = ways.map(|(name, settings)| PinningSeries {
        name,
        settings,
        commits: histogram(),
        images: histogram(),
        audit: DeliveryAudit::default(),
    });
    for turn in 1..=arguments.turns {
        for series in &mut all {
            progress::stage(format!("{}, turn {turn} of {}", series.name, arguments.turns));
            let mut layout = TestbedLayout::new(&arguments.dir, 1)?;
            layout.setup.nodes = 1;
            layout.setup.settings.clone_from(&series.settings);
            layout.timeout = TIMEOUT;
            let testbed = layout.start()?;
            let load_cpus = if series.settings.is_empty() { &allowed[..] } else { &[load_cpu] };
            // On a thread of its own, since the next node would inherit the CPUs of this one.
            let load = || {
                cpus::confine(load_cpus).map_err(failed("pinning the load"))?;
                measure(arguments, &testbed, series)
            };
            thread::scope(|scope| parallel::join(scope.spawn(load)))?;
        }
    }
    print(arguments, &all);
    for series in &all {
        series.audit.check()?;
    }
    Ok(())
}

fn measure(arguments: &CoresArguments, testbed: &Testbed, series: &mut PinningSeries) -> Result<(), BenchError> {
    let options = &testbed.options;
    let duration = Duration::from_secs_f64(arguments.seconds);
    testbed.register(&["bench-0"])?;
    let mut load = ProbeLoad::connect(options, CoreSelector::Any).map_err(BenchError::from_cause)?;
    let probes = ProbePlan { in_flight: 1, payload_bytes: RECORD_BYTES, duration, count_max: None };
    let images = StreamPlan::new(stream::noise(16, arguments.size), &["bench-0"], 1, duration);
    // A warm-up, which opens files and connections, and fills caches.
    stream::run(options, &StreamPlan { duration: duration / 2, ..images.clone() })?;
    load.run(&probes, |sample| record(&mut series.commits, sample.latency)).map_err(BenchError::from_cause)?;
    let outcome = stream::run(options, &images)?;
    series.audit.add(outcome.audit);
    series.images.add(&outcome.accepted).map_err(BenchError::from_cause)
}

fn print(arguments: &CoresArguments, all: &[PinningSeries; 3]) {
    let shape = Shape { nodes: 1, ..shape::plain(1) };
    let [default, _, polling] = all;
    let part =
        |of: fn(&PinningSeries) -> &Histogram<u64>| at_us(of(polling), 50.0) / at_us(of(default), 50.0).max(1e-9);
    let goals = [("commit", part(|series| &series.commits)), ("image", part(|series| &series.images))];
    if arguments.json {
        let series = all.each_ref().map(|series| {
            json!({ "node": series.name, "commit": percentiles_json(&series.commits), "image": percentiles_json(&series.images),
                "audit": series.audit.json() })
        });
        let goals =
            goals.map(|(what, found)| json!({ "of": what, "found": found, "limit": GOAL, "met": found <= GOAL }));
        return shape::print_json(shape, json!({ "size": arguments.size, "series": series, "bars": goals }));
    }
    shape::print(shape);
    say!("one node, one request in flight, images of {} bytes; latencies in microseconds", arguments.size);
    let rows = all.each_ref().map(|series| {
        let mut row = vec![series.name.to_owned()];
        for latencies in [&series.commits, &series.images] {
            row.extend([50.0, 99.0].map(|percentile| shown(measured_us(latencies, percentile), 0)));
        }
        row.push(series.audit.cell());
        row
    });
    print_table(&["node", "commit p50", "p99", "image p50", "p99", "audit"], rows);
    for (what, found) in goals {
        say!("polling lowers p50 of one {what} by {:.0}%", (1.0 - found) * 100.0);
    }
}
