//! `bench folders`: compares each command that moves folders with the rate that limits it, in alternating turns.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use clap::Args;
use cluster::ledger::bytes_of;
use serde_json::json;

use crate::failure::{BenchError, failed};
use crate::harness::programs::{self, finish};
use crate::harness::testbed::{AS_DEPLOYED, RECEIVER, Testbed, TestbedLayout};
use crate::measure::rounds;
use crate::report::comparison::RateComparison;
use crate::report::shape;
use crate::traffic::stream::{self, StreamPlan};

const POOL: &str = "bench-pool";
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
    #[arg(long, help = AS_DEPLOYED)]
    as_deployed: bool,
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
    path: PathBuf,
    files: u64,
    /// The size of each file.
    bytes: usize,
}

/// Measures and prints.
pub fn run(arguments: &FoldersArguments) -> Result<(), BenchError> {
    let helio = programs::helio(arguments.helio.as_deref())?;
    let testbed = TestbedLayout::new(&arguments.dir, 1)?.deployed(arguments.as_deployed).start()?;
    testbed.register(&[RECEIVER])?;
    testbed.register_pool(POOL)?;
    let turns = FolderTrials { helio, testbed };
    let small = turns.source("small", arguments.files, 16 << 10)?;
    let large = turns.source("large", arguments.files / 5, 256 << 10)?;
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
    fn source(&self, name: &str, files: u64, bytes: usize) -> Result<SourceFolder, BenchError> {
        let path = self.testbed.cluster.folder().join(name);
        fs::create_dir(&path).map_err(failed(name))?;
        for number in 0..files {
            fs::write(path.join(format!("{number:06}.png")), &*bytes_of(number, bytes)).map_err(failed(name))?;
        }
        Ok(SourceFolder { path, files, bytes })
    }

    fn send(&self, name: &str, source: &SourceFolder, flags: &[&str]) -> Result<f64, BenchError> {
        self.rate(source, [self.testbed.helio(&self.helio, &["send", "--to", name]).args(flags).arg(&source.path)])
    }

    /// Receives a folder, and compares its files and their order with the source.
    fn receive(&self, name: &str, source: &SourceFolder) -> Result<f64, BenchError> {
        let out = self.testbed.cluster.folder().join("received");
        let rate =
            self.rate(source, [self.testbed.helio(&self.helio, &["inbox", name, "--wait", "0", "--out"]).arg(&out)])?;
        let entries = fs::read_dir(&out).map_err(failed("received files"))?.flatten();
        let mut names: Vec<_> = entries.map(|entry| entry.file_name()).collect();
        names.retain(|name| !name.as_encoded_bytes().starts_with(b"."));
        names.sort();
        if names.len() as u64 != source.files {
            return Err(BenchError::Check(format!("{} files arrived, {} were sent", names.len(), source.files)));
        }
        for (number, name) in (0..).zip(names) {
            if fs::read(out.join(&name)).map_err(failed("received files"))? != *bytes_of(number, source.bytes) {
                return Err(BenchError::Check(format!(
                    "{} is not file {number} of those that were sent",
                    name.display()
                )));
            }
        }
        remove(&out)?;
        Ok(rate)
    }

    fn copy(&self, source: &SourceFolder) -> Result<f64, BenchError> {
        let out = self.testbed.cluster.folder().join("copied");
        let rate = self.rate(source, [Command::new("cp").arg("-r").args([&source.path, &out]), &mut self.sync()])?;
        remove(&out)?;
        Ok(rate)
    }

    /// The rate of `bench images` with 64 in flight.
    fn stream(&self, source: &SourceFolder) -> Result<f64, BenchError> {
        finish(&mut self.sync())?;
        stream::rate(
            &self.testbed.options,
            &StreamPlan::new(stream::noise(1, source.bytes), &[RECEIVER], 64, STREAM_TIME),
        )
    }

    /// Runs these commands, and returns files per second from start to exit. Earlier writes are synced first.
    fn rate<const N: usize>(&self, source: &SourceFolder, commands: [&mut Command; N]) -> Result<f64, BenchError> {
        finish(&mut self.sync())?;
        let start = Instant::now();
        commands.into_iter().try_for_each(finish)?;
        Ok(source.files as f64 / start.elapsed().as_secs_f64())
    }

    fn sync(&self) -> Command {
        let mut command = Command::new("sync");
        command.arg("--file-system").arg(self.testbed.cluster.folder());
        command
    }
}

fn remove(folder: &Path) -> Result<(), BenchError> {
    fs::remove_dir_all(folder).map_err(failed(&folder.display().to_string()))
}
