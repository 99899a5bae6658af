//! `bench crowd`: compares many senders and receivers, each with one image in flight, with one sender that has many.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use heliograph::Options;
use serde_json::json;

use crate::failure::{BenchError, failed};
use crate::harness::testbed::{AS_DEPLOYED, TestbedLayout};
use crate::measure::rounds;
use crate::report::numbers::print_table;
use crate::report::shape;
use crate::traffic::stream::{self, StreamPlan};

/// The share of one sender's rate that the crowd should reach.
const GOAL: f64 = 0.7;
const IN_FLIGHT: usize = 64;
/// Images that are accepted before this do not count: the clients are still connecting.
const WARM_UP: Duration = Duration::from_secs(4);

/// `bench crowd`. Starts three nodes on loopback. Exit code 1 if an image was lost, changed, or came twice or out of order.
#[derive(Args, Debug)]
pub struct CrowdArguments {
    /// Senders, and as many receivers. Each sender serves all receivers in turn.
    #[arg(long, default_value_t = 500, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=2_000))]
    clients: u64,
    /// Size of each image.
    #[arg(long, default_value_t = 262_144, value_name = "SIZE", value_parser = proto::units::size::<usize>)]
    size: usize,
    /// How long to measure each turn, after a warm-up.
    #[arg(long, default_value_t = 4.0, value_name = "SECONDS", value_parser = proto::units::seconds)]
    seconds: f64,
    /// Turns of each.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100))]
    rounds: u64,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    #[arg(long, help = AS_DEPLOYED)]
    as_deployed: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Measures and prints.
pub fn run(arguments: &CrowdArguments) -> Result<(), BenchError> {
    if !(0.1..=3600.0).contains(&arguments.seconds) {
        return Err(BenchError::Check("--seconds: name a time between 0.1 s and an hour".to_owned()));
    }
    let mut layout = TestbedLayout::new(&arguments.dir, 1)?.deployed(arguments.as_deployed);
    // With keys, the whole crowd shares one.
    layout.setup.settings.push("client_percent = 100".to_owned());
    let testbed = layout.start()?;
    // Each of some thousand threads would fill megabytes of huge pages. The nodes have already started, so they keep
    // using huge pages.
    rustix::thread::disable_transparent_huge_pages(true).map_err(failed("huge pages"))?;
    let receivers: Vec<String> = (0..arguments.clients).map(|number| format!("bench-{number}")).collect();
    testbed.register(&receivers)?;
    let duration = WARM_UP + Duration::from_secs_f64(arguments.seconds);
    let one = StreamPlan::new(stream::noise(16, arguments.size), &receivers[..1], IN_FLIGHT, duration);
    let crowd = StreamPlan { senders: receivers.len(), receivers, in_flight: 1, ..one.clone() };
    let options = &testbed.options;
    let [many, single] = rounds::measure(arguments.rounds, |_| Ok([rate(options, &crowd)?, rate(options, &one)?]))?;
    if arguments.json {
        let result = json!({ "clients": arguments.clients, "per_s": many, "one_sender_per_s": single, "bar": GOAL });
        shape::print_json(testbed.shape, result);
        return Ok(());
    }
    let rows = [
        vec![format!("{0} senders and {0} receivers", arguments.clients), format!("{many:.0}")],
        vec![format!("one sender with {IN_FLIGHT} in flight"), format!("{single:.0}")],
    ];
    shape::print(testbed.shape);
    print_table(&["", "images/s"], rows);
    say!("the crowd reaches {:.0} % of one sender's rate", many / single * 100.0);
    say!("medians of {} rounds; lost 0, duplicates 0, out of order 0", arguments.rounds);
    Ok(())
}

fn rate(options: &Options, plan: &StreamPlan) -> Result<f64, BenchError> {
    let outcome = stream::run(options, plan)?;
    outcome.audit.check()?;
    let counted = outcome.times.iter().filter(|&at| (WARM_UP..plan.duration).contains(at)).count();
    Ok(counted as f64 / (plan.duration - WARM_UP).as_secs_f64())
}
