//! `bench uploads`: single HTTP requests to the gateway of one node, as one measures an object store.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, value_parser};
use cluster::Shape;
use serde_json::json;

use crate::failure::BenchError;
use crate::harness::programs;
use crate::harness::testbed::{Gateways, RECEIVER, Testbed, TestbedLayout, check_size};
use crate::measure::load::CpuSnapshot;
use crate::measure::rounds;
use crate::report::numbers::{print_table, round};
use crate::report::{progress, shape};
use crate::traffic::receiving::beside_receiver;
use crate::traffic::sending::post_to;

/// `bench uploads`. Exit code 1 if an image is missing or wrong.
#[derive(Args, Debug)]
pub struct UploadsArguments {
    /// Sizes of the images.
    #[arg(long, value_delimiter = ',', default_value = "64K,1M,5M", value_name = "SIZE,...")]
    #[arg(value_parser = proto::units::size::<usize>)]
    size: Vec<usize>,
    /// Connections, each with one request at a time.
    #[arg(long, default_value_t = 16, value_name = "N", value_parser = value_parser!(u16).range(1..=512))]
    connections: u16,
    /// Length of each turn. Its images stay on the disk until it ends.
    #[arg(long, default_value_t = 2.0, value_name = "SECONDS", value_parser = proto::units::seconds)]
    seconds: f64,
    /// Turns of each size, after one that warms up; the results are their medians.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = value_parser!(u16).range(1..=100))]
    rounds: u16,
    /// The program that runs the node [default: the `helio` beside this program]
    #[arg(long, value_name = "PROGRAM")]
    helio: Option<PathBuf>,
    /// Another build of `helio` to compare with. The two take turns.
    #[arg(long, value_name = "PROGRAM")]
    beside: Option<PathBuf>,
    /// Directory for the node's data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Measures and prints.
pub fn run(arguments: &UploadsArguments) -> Result<(), BenchError> {
    for &size in &arguments.size {
        check_size(size)?;
    }
    let programs = programs::builds(arguments.helio.as_deref(), arguments.beside.as_deref())?;
    let testbeds: Vec<Testbed> =
        programs.iter().map(|program| start(program, &arguments.dir)).collect::<Result<_, _>>()?;
    let mut rows = Vec::new();
    let mut results = Vec::new();
    for &size in &arguments.size {
        let image = cluster::ledger::bytes_of(1, size);
        let mut turns = vec![Vec::new(); testbeds.len()];
        for number in 0..=arguments.rounds {
            progress::stage(format!("{size} bytes, round {number} of {}", arguments.rounds));
            for build in rounds::order(number.into(), testbeds.len()) {
                turns[build].push(turn(&testbeds[build], arguments, &image)?);
            }
        }
        for (build, turns) in ["this", "other"].into_iter().zip(turns) {
            let [rate, cpu_us] = rounds::medians(turns.into_iter().skip(1).map(Ok))?;
            rows.push(vec![size.to_string(), build.to_owned(), format!("{rate:.0}"), format!("{cpu_us:.0}")]);
            results.push(json!({
                "image_bytes": size, "build": build, "images_per_second": round(rate), "node_cpu_us": round(cpu_us),
            }));
        }
    }
    let shape = Shape { nodes: 1, ..shape::plain(1) };
    if arguments.json {
        shape::print_json(shape, json!({ "connections": arguments.connections, "results": results }));
    } else {
        shape::print(shape);
        say!("connections={} rounds={}", arguments.connections, arguments.rounds);
        print_table(&["bytes", "build", "uploads/s", "CPU us of the node for each"], rows);
    }
    Ok(())
}

fn start(program: &Path, dir: &Path) -> Result<Testbed, BenchError> {
    let mut layout = TestbedLayout::new(dir, 1)?.run_by(Some(program))?;
    layout.setup.nodes = 1;
    layout.gateways = Gateways::InNodes;
    let testbed = layout.start()?;
    testbed.register(&[RECEIVER])?;
    Ok(testbed)
}

/// Uploads a second, and the node's microseconds of CPU time for each. Afterwards all images are received.
fn turn(testbed: &Testbed, arguments: &UploadsArguments, image: &[u8]) -> Result<[f64; 2], BenchError> {
    let process = testbed.process_ids();
    let senders = vec![("bench".to_owned(), None); arguments.connections.into()];
    let before = CpuSnapshot::now(&process);
    let sent =
        post_to(testbed.gateways[0], senders, image, Duration::from_secs_f64(arguments.seconds.clamp(0.1, 3600.0)))?;
    let figures = [sent.rate(), before.own_us_until(CpuSnapshot::now(&process)) / sent.images() as f64];
    let (_, audit) = beside_receiver(&testbed.options, image, || Ok(sent))?;
    audit.check()?;
    Ok(figures)
}
