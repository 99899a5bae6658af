//! `bench pipeline`: compares each kind of pipeline stage with the rate that limits it, in alternating turns.
//!
//! A worker begins with a full pool. Its time lasts until its last result has reached a receiver, and that of a command until it ends.

mod trials;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use cluster::ledger::bytes_of;
use serde_json::json;

use self::trials::PipelineTrials;
use crate::failure::BenchError;
use crate::harness::testbed::{Gateways, TestbedLayout};
use crate::harness::{delay, programs};
use crate::measure::rounds;
use crate::report::comparison::RateComparison;
use crate::report::shape;
use crate::traffic::sending::Workload;

const ROUND_TRIP: Duration = Duration::from_millis(20);

/// `bench pipeline`. Starts three nodes and a gateway on loopback. Exit code 1 if an image was lost, changed, or came twice or out of
/// order.
#[derive(Args, Debug)]
pub struct PipelineArguments {
    /// The program to measure [default: the `helio` beside this program]
    #[arg(long, value_name = "FILE")]
    helio: Option<PathBuf>,
    /// A Python that can import `heliograph` and `awscrt`.
    #[arg(long, default_value = "python3", value_name = "FILE")]
    python: PathBuf,
    /// Images of each turn.
    #[arg(long, default_value_t = 2000, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100_000))]
    images: u64,
    /// Size of each image; at least 16 bytes.
    #[arg(long, default_value = "256K", value_name = "SIZE", value_parser = proto::units::size::<usize>)]
    size: usize,
    /// Turns of each.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100))]
    rounds: u64,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Measures and prints.
pub fn run(arguments: &PipelineArguments) -> Result<(), BenchError> {
    if arguments.size < trials::RESULT_BYTES {
        return Err(BenchError::Check(format!("--size is at least {}", trials::RESULT_BYTES)));
    }
    let helio = programs::helio(arguments.helio.as_deref())?;
    let testbed =
        TestbedLayout { gateways: Gateways::InThisProcess, ..TestbedLayout::new(&arguments.dir, 1)? }.start()?;
    let load = Workload {
        image: bytes_of(1, arguments.size),
        in_flight: 64,
        duration: Duration::from_secs(2),
        python: arguments.python.clone(),
    };
    let turns = PipelineTrials::new(&testbed, load, arguments.images)?;
    let near = testbed.gateways[0].to_string();
    let far = delay::front_of(near.clone(), ROUND_TRIP / 2)?;
    turns.engine()?; // Files, connections and caches are ready after this.
    let medians = rounds::measure(arguments.rounds, |_| {
        Ok([
            turns.engine()?,
            turns.python_worker(&near)?,
            turns.xargs()?,
            turns.python_worker(&far)?,
            turns.python_sender(&near)?,
            turns.rust_worker(heliograph::limits::PREFETCH)?,
            turns.rust_worker(0)?,
            turns.command(&helio)?,
            turns.command_with_results(&helio)?,
            turns.three_pools()?,
        ])
    })?;
    let [engine, python, xargs, delayed, sender, rust, no_prefetch, command, results, pools] = medians;
    let stages = [
        RateComparison { names: ["one Python worker with small results", "bench images"], rates: [python, engine] },
        RateComparison { names: ["the same at a round trip of 20 ms", "on loopback"], rates: [delayed, python] },
        RateComparison { names: ["one Python thread sends", "bench images"], rates: [sender, engine] },
        RateComparison {
            names: ["one Rust worker with small results", "without prefetch"],
            rates: [rust, no_prefetch],
        },
        RateComparison { names: ["helio work --jobs 4 -- wc -c {}", "xargs -P4"], rates: [command, xargs] },
        RateComparison { names: ["the same with --result-to and history", "xargs -P4"], rates: [results, xargs] },
        RateComparison { names: ["three pools in a row that pass on", "bench images"], rates: [pools, engine] },
    ];
    if arguments.json {
        shape::print_json(shape::plain(1), json!({ "stages": stages.map(|stage| stage.json("stage")) }));
    } else {
        shape::print(shape::plain(1));
        RateComparison::print(&stages, "images/s");
        say!("medians of {} rounds; lost 0, duplicates 0", arguments.rounds);
    }
    Ok(())
}
