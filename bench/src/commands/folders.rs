//! `bench folders`: compares each command that moves folders with the rate that limits it, in alternating turns.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;
use tempfile::TempDir;

use crate::failure::BenchError;
use crate::harness::programs::{self, finish};
use crate::harness::subject::ShapeArguments;
use crate::harness::testbed::{RECEIVER, Testbed};
use crate::measure::rounds;
use crate::report::comparison::RateComparison;
use crate::report::shape;
use crate::traffic::interfaces::arrivals::{Arrivals, Expected};
use crate::traffic::interfaces::batch::Batch;
use crate::traffic::interfaces::files;
use crate::traffic::stream::{self, StreamPlan};

const POOL: &str = "bench-pool";
const IN_FLIGHT: usize = 64;
/// How long the rate of `bench images` is measured in each round.
const STREAM_TIME: Duration = Duration::from_secs(2);
/// The share of its limit that each route should reach.
const GOALS: [f64; 4] = [0.5, 0.8, 0.8, 0.8];

/// `bench folders`. Starts three nodes on loopback. Exit code 1 if a file was lost, changed, or came twice or out of order.
#[derive(Args, Debug)]
pub struct FoldersArguments {
    /// The program to measure [default: the `helio` beside this program]
    #[arg(long, value_name = "FILE")]
    helio: Option<PathBuf>,
    /// Small files to receive. A fifth as many large ones are sent, without and with a key.
    #[arg(long, default_value_t = 10_000, value_name = "N", value_parser = clap::value_parser!(u64).range(50..=100_000))]
    files: u64,
    /// Turns of each.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100))]
    rounds: u64,
    /// Directory for the files and the nodes' data, which are removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    #[command(flatten)]
    shape: ShapeArguments,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Runs the measured commands.
struct FolderTrials {
    helio: PathBuf,
    testbed: Testbed,
}

/// A folder of images.
struct SourceFolder {
    folder: TempDir,
    batch: Batch,
}

/// Measures and prints.
pub fn run(arguments: &FoldersArguments) -> Result<(), BenchError> {
    let helio = programs::helio(arguments.helio.as_deref())?;
    let testbed = arguments.shape.layout(&arguments.dir, None)?.start()?;
    testbed.register(&[RECEIVER])?;
    testbed.register_pool(POOL)?;
    let turns = FolderTrials { helio, testbed };
    let small = turns.source(arguments.files, 16 << 10)?;
    let large = turns.source(arguments.files / 5, 256 << 10)?;
    turns.stream(&large)?; // Files, connections and caches are ready after this.
    let [received, copied, sent, streamed, keyed, ordered, pooled] = rounds::measure(arguments.rounds, |round| {
        turns.send(RECEIVER, &small, &[])?;
        let received = turns.receive(RECEIVER, &small)?;
        let copied = turns.copy(&small)?;
        let sent = turns.send(RECEIVER, &large, &[])?;
        turns.receive(RECEIVER, &large)?;
        let keyed = turns.send(RECEIVER, &large, &["--idempotency-key", &format!("round-{round}")])?;
        let ordered = turns.receive(RECEIVER, &large)?;
        turns.send(POOL, &large, &[])?;
        let pooled = turns.receive(POOL, &large)?;
        Ok([received, copied, sent, turns.stream(&large)?, keyed, ordered, pooled])
    })?;
    let routes = [
        RateComparison { names: ["helio inbox, 16 KiB", "cp -r and sync"], rates: [received, copied] },
        RateComparison { names: ["helio send, 256 KiB", "bench images"], rates: [sent, streamed] },
        RateComparison { names: ["with --idempotency-key", "helio send"], rates: [keyed, sent] },
        RateComparison { names: ["helio inbox of a pool, 256 KiB", "an ordered inbox"], rates: [pooled, ordered] },
    ];
    if arguments.json {
        let mut objects = routes.map(|route| route.json("route"));
        for (object, goal) in objects.iter_mut().zip(GOALS) {
            object["bar"] = goal.into();
        }
        shape::print_json(turns.testbed.shape, json!({ "routes": objects }));
    } else {
        shape::print(turns.testbed.shape);
        RateComparison::print(&routes, "files/s");
        say!("medians of {} rounds; lost 0, duplicates 0, out of order 0", arguments.rounds);
    }
    Ok(())
}

impl FolderTrials {
    fn source(&self, count: u64, bytes: usize) -> Result<SourceFolder, BenchError> {
        let batch = Batch::new(bytes, count, IN_FLIGHT);
        Ok(SourceFolder { folder: files::write_settled(&self.testbed, &batch)?, batch })
    }

    fn send(&self, name: &str, source: &SourceFolder, flags: &[&str]) -> Result<f64, BenchError> {
        let mut command = files::send_command(self.testbed.helio(&self.helio, &[]), source.folder.path(), name);
        self.rate(source, || finish(command.args(flags)))
    }

    /// Receives a folder, and compares its files and their order with the source.
    fn receive(&self, name: &str, source: &SourceFolder) -> Result<f64, BenchError> {
        let out = self.testbed.scratch()?;
        let mut command = self.testbed.helio(&self.helio, &["inbox", name, "--wait", "0", "--out"]);
        self.testbed.sync()?;
        let arrivals = Arrivals::start(&source.batch, Expected::OrderedUnlabelled);
        finish(command.arg(out.path()))?;
        arrivals.stop_clock();
        // Each file's name begins with its place.
        files::note_all(out.path(), &arrivals)?;
        files::remove(&self.testbed, out)?;
        arrivals.rate()
    }

    fn copy(&self, source: &SourceFolder) -> Result<f64, BenchError> {
        let out = self.testbed.scratch()?;
        let rate = self.rate(source, || {
            finish(Command::new("cp").arg("-r").args([source.folder.path(), out.path()]))?;
            self.testbed.sync()
        })?;
        files::remove(&self.testbed, out)?;
        Ok(rate)
    }

    /// The rate of `bench images`.
    fn stream(&self, source: &SourceFolder) -> Result<f64, BenchError> {
        let contents = stream::noise(1, source.batch.image_bytes());
        self.testbed.sync()?;
        stream::rate(&self.testbed.options, &StreamPlan::new(contents, &[RECEIVER], IN_FLIGHT, STREAM_TIME))
    }

    /// The files per second of `work`. Earlier writes are synced first.
    fn rate(&self, source: &SourceFolder, work: impl FnOnce() -> Result<(), BenchError>) -> Result<f64, BenchError> {
        self.testbed.sync()?;
        let start = Instant::now();
        work()?;
        Ok(source.batch.count as f64 / start.elapsed().as_secs_f64())
    }
}
