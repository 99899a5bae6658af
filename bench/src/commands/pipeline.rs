//! `bench pipeline`: compares each kind of pipeline stage with the rate that limits it, in alternating turns.
//!
//! Most stages are rows of `bench interfaces`, on the same cluster. `trials` has the others.

mod trials;

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use crate::failure::BenchError;
use crate::harness::programs;
use crate::measure::rounds;
use crate::report::comparison::RateComparison;
use crate::report::shape;
use crate::traffic::interfaces::batch::{Batch, RESULT_BYTES};
use crate::traffic::interfaces::modules::Interpreters;
use crate::traffic::interfaces::{Interface, Interfaces};

const IN_FLIGHT: usize = 64;

/// `bench pipeline`. Starts three nodes with keys and history. Exit code 1 if an image was lost, changed, or came twice
/// or out of order.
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
    if arguments.size < RESULT_BYTES {
        return Err(BenchError::Check(format!("--size is at least {RESULT_BYTES}")));
    }
    let helio = programs::helio(arguments.helio.as_deref())?;
    let interpreters = Interpreters { python: arguments.python.clone(), node: "node".into(), source: None };
    Interface::PythonWork.check(&interpreters)?;
    let python_rows = [Interface::PythonWork, Interface::PythonSend];
    let mut rows = Interfaces::start(&helio, &arguments.dir, &interpreters, &python_rows)?;
    let mut distant = trials::start_distant_python(&rows.site, &interpreters)?;
    let batch = &Batch::new(arguments.size, arguments.images, IN_FLIGHT);
    rows.measure(Interface::Rust, batch)?; // Files, connections and caches are ready after this.
    let medians = rounds::measure(arguments.rounds, |_| {
        Ok([
            rows.measure(Interface::Rust, batch)?,
            rows.measure(Interface::PythonWork, batch)?,
            trials::xargs(batch)?,
            trials::python_worker(&rows.site, batch, &mut distant)?,
            rows.measure(Interface::PythonSend, batch)?,
            rows.measure(Interface::RustWork, batch)?,
            trials::rust_worker_without_prefetch(&rows.site, batch)?,
            trials::command(&rows.site, batch)?,
            // Its `tail -c` costs what `wc -c` does: a process that opens the file.
            rows.measure(Interface::Work, batch)?,
            rows.measure(Interface::ThreePools, batch)?,
        ])
    })?;
    let [engine, python, xargs, delayed, sender, rust, no_prefetch, command, results, pools] = medians;
    let stages = [
        RateComparison { names: ["one Python worker with small results", "the Rust client"], rates: [python, engine] },
        RateComparison { names: ["the same at a round trip of 20 ms", "on loopback"], rates: [delayed, python] },
        RateComparison { names: ["one Python thread sends", "the Rust client"], rates: [sender, engine] },
        RateComparison {
            names: ["one Rust worker with small results", "without prefetch"],
            rates: [rust, no_prefetch],
        },
        RateComparison { names: ["helio work --jobs 4 -- wc -c {}", "xargs -P4"], rates: [command, xargs] },
        RateComparison { names: ["the same with --result-to and history", "xargs -P4"], rates: [results, xargs] },
        RateComparison { names: ["three pools in a row that pass on", "the Rust client"], rates: [pools, engine] },
    ];
    if arguments.json {
        shape::print_json(rows.site.testbed.shape, json!({ "stages": stages.map(|stage| stage.json("stage")) }));
    } else {
        shape::print(rows.site.testbed.shape);
        RateComparison::print(&stages, "images/s");
        say!("medians of {} rounds; lost 0, duplicates 0", arguments.rounds);
    }
    Ok(())
}
