//! `bench links`: images from one cluster to another, compared with the same images within one cluster.
//!
//! ```text
//! senders -> west -> relays -> [delay, half a round trip each way] -> east -> receivers
//! ```
//! Both clusters run on this machine, and each writes every image, so half of the local rate is the most that can be expected.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use heliograph::find_link;
use proto::links::LinkAction;
use serde_json::json;

use crate::failure::{BenchError, failed};
use crate::harness::testbed::{TIMEOUT, TestbedLayout};
use crate::report::numbers::print_table;
use crate::report::{progress, shape};
use crate::traffic::stream::{self, RemoteCluster, StreamOutcome, StreamPlan};

const RECEIVERS: usize = 4;
/// Images that each sender has in flight.
const IN_FLIGHT: usize = 4;
/// Part of the local rate that a link must reach, without and with a delay.
const GOALS: [f64; 2] = [0.45, 0.35];

/// `bench links`. Starts two clusters of three nodes on loopback. Exit code 1 if an image was lost, changed, or came twice or out of
/// order.
#[derive(Args, Debug)]
pub struct LinksArguments {
    /// Size of each image.
    #[arg(long, default_value_t = 1 << 20, value_name = "SIZE", value_parser = proto::units::size::<usize>)]
    size: usize,
    /// Sessions that send at the same time. One alone is measured, too.
    #[arg(long, default_value_t = 32, value_name = "N")]
    senders: usize,
    /// Round trip between the clusters in the second measurement.
    #[arg(long, default_value_t = 40, value_name = "MS", value_parser = proto::units::whole::<u64>(proto::units::MILLISECONDS, 0..=u64::MAX))]
    round_trip_ms: u64,
    /// How long to send in each measurement.
    #[arg(long, default_value_t = 4.0, value_name = "SECONDS", value_parser = proto::units::seconds)]
    seconds: f64,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// One measurement.
struct LinkStep {
    what: String,
    senders: usize,
    outcome: StreamOutcome,
    goal: Option<f64>,
}

/// Measures and prints.
pub fn run(arguments: &LinksArguments) -> Result<(), BenchError> {
    let receivers = Vec::from_iter((0..RECEIVERS).map(|number| format!("bench-{number}")));
    let duration = Duration::from_secs_f64(arguments.seconds.clamp(0.1, 3600.0));
    let single = StreamPlan::new(stream::noise(16, arguments.size), &receivers, IN_FLIGHT, duration);
    let plan = |senders: usize| StreamPlan { senders, ..single.clone() };
    let west = TestbedLayout::new(&arguments.dir, 1)?.start()?;
    let options = &west.options;
    west.register(&receivers)?;
    let counts = [arguments.senders.max(1), 1];
    let mut steps = Vec::new();
    for senders in counts {
        progress::stage(format!("within a cluster, senders: {senders}"));
        stream::warm_up(options, &plan(senders))?;
        let outcome = stream::run(options, &plan(senders))?;
        steps.push(LinkStep { what: "local".to_owned(), senders, outcome, goal: None });
    }
    for (at, round_trip) in [0, arguments.round_trip_ms].into_iter().enumerate() {
        let delay = Duration::from_millis(round_trip) / 2;
        let east = TestbedLayout { delay, ..TestbedLayout::new(&arguments.dir, 1)? }.start()?;
        let there = RemoteCluster { options: east.options.clone(), link: format!("east{at}") };
        east.register(&receivers)?;
        let link = find_link(&there.link, &there.options.nodes[0], "", TIMEOUT).map_err(BenchError::from_cause)?;
        west.client()?.change_link(LinkAction::Add, link).map_err(BenchError::from_cause)?;
        west.register(&Vec::from_iter(receivers.iter().map(|name| format!("{name}@{}", there.link))))?;
        for (senders, goal) in counts.into_iter().zip([Some(GOALS[at]), None]) {
            progress::stage(format!("over a link with a round trip of {round_trip} ms, senders: {senders}"));
            let plan = StreamPlan { remote: Some(there.clone()), ..plan(senders) };
            stream::warm_up(options, &plan)?;
            let outcome = stream::run(options, &plan)?;
            steps.push(LinkStep { what: format!("link, {round_trip} ms"), senders, outcome, goal });
        }
    }
    report(arguments, &steps);
    let check = |step: &LinkStep| {
        step.outcome.audit.check().map_err(failed(&format!("{}, {} senders", step.what, step.senders)))
    };
    steps.iter().try_for_each(check)
}

fn report(arguments: &LinksArguments, steps: &[LinkStep]) {
    let rate = |step: &LinkStep| step.outcome.times.len() as f64 / step.outcome.delivered_in.as_secs_f64().max(1e-9);
    let local = |step: &LinkStep| {
        let same = steps.iter().find(|other| other.what == "local" && other.senders == step.senders);
        rate(step) / same.map_or(f64::NAN, rate)
    };
    if arguments.json {
        let steps = steps.iter().map(|step| {
            json!({ "what": step.what, "senders": step.senders, "images_per_second": rate(step), "share_of_local": local(step),
                "bar": step.goal, "audit": step.outcome.audit.to_string() })
        });
        return shape::print_json(
            shape::plain(1),
            json!({ "image_bytes": arguments.size, "steps": steps.collect::<Vec<_>>() }),
        );
    }
    shape::print(shape::plain(1));
    say!("images of {} bytes; a second ends when all are delivered", arguments.size);
    let rows = steps.iter().map(|step| {
        let mb = rate(step) * arguments.size as f64 / 1e6;
        let audit = step.outcome.audit.cell();
        let senders = step.senders.to_string();
        let share = format!("{:.0} %", local(step) * 100.0);
        vec![step.what.clone(), senders, format!("{:.0}", rate(step)), format!("{mb:.0}"), share, audit]
    });
    let head = ["", "senders", "images/s", "MB/s", "of local", "audit"];
    print_table(&head, rows);
}
