//! `bench watch`: a watched folder's rate compared with `helio send`, its delay, and the cost of files that stay.

use std::fs;
use std::io::{BufRead, BufReader, Lines, PipeReader};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use cluster::NodeProcess;
use heliograph::Client;
use proto::ids::InboxSeq;

use crate::failure::{BenchError, failed};
use crate::harness::programs;
use crate::harness::subject::ShapeArguments;
use crate::harness::testbed::{RECEIVER, TIMEOUT, Testbed};
use crate::measure::{load, rounds};
use crate::report::numbers::{median, print_table};
use crate::report::{progress, shape};
use crate::traffic::interfaces::batch::Batch;
use crate::traffic::interfaces::files::{self, SETTLE};

const FILE_BYTES: usize = 256 << 10;
const STAYING_FILE_BYTES: usize = 64;
const NEW_FILES: u64 = 50;
const DROP_EVERY: usize = 20_000;

/// `bench watch`. Starts three nodes on loopback. Exit code 1 unless each file was accepted once.
#[derive(Args, Debug)]
pub struct WatchArguments {
    /// The program to measure [default: the `helio` beside this program]
    #[arg(long, value_name = "FILE")]
    helio: Option<PathBuf>,
    /// Files of 256 KiB in the backlog.
    #[arg(long, default_value_t = 2000, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100_000))]
    files: u64,
    /// Turns of each.
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100))]
    rounds: u64,
    /// Numbers of files that stay in the directory. Each takes a block of the disk.
    #[arg(long, default_value = "100000,1000000", value_delimiter = ',', value_name = "N,...", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    staying: Vec<u64>,
    /// How long the idle watcher is observed, in whole periods of its scans.
    #[arg(long, default_value_t = 2, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100))]
    scans: u64,
    /// Directory for the files and the nodes' data, which are removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    #[command(flatten)]
    shape: ShapeArguments,
}

/// Runs the measured commands.
struct WatchTrials {
    helio: PathBuf,
    testbed: Testbed,
    client: Client,
}

/// A running `helio send`.
struct SendProcess {
    process: NodeProcess,
    lines: Lines<BufReader<PipeReader>>,
}

/// Measures and prints.
pub fn run(arguments: &WatchArguments) -> Result<(), BenchError> {
    let helio = programs::helio(arguments.helio.as_deref())?;
    let testbed = arguments.shape.layout(&arguments.dir, None)?.start()?;
    shape::print(testbed.shape);
    testbed.register(&[RECEIVER])?;
    let mut turns = WatchTrials { helio, client: testbed.client()?, testbed };
    turns.backlog(arguments, 0)?; // Files, connections and caches are ready after this.
    let rates = rounds::medians((1..=arguments.rounds).map(|round| turns.backlog(arguments, round)))?;
    let rows = ["helio send", "--watch", "--watch --remove"]
        .into_iter()
        .zip(rates)
        .map(|(name, rate)| vec![name.to_owned(), format!("{rate:.0}"), format!("{:.0} %", rate / rates[0] * 100.0)]);
    print_table(&["backlog", "files/s", "share"], rows);
    progress::stage("new files, and files that stay");
    let delays = turns.delays()?;
    let longest = delays.iter().copied().fold(0.0, f64::max);
    let middle = median(delays);
    say!("{NEW_FILES} new files were accepted {middle:.0} ms after the settling time, at most {longest:.0} ms\n");
    let mut staying = arguments.staying.clone();
    staying.sort_unstable();
    let all = Batch::new(STAYING_FILE_BYTES, staying.last().copied().unwrap_or(1), 1);
    let earlier = [0].into_iter().chain(staying.clone());
    let rows = earlier
        .zip(staying)
        .map(|(had, count)| turns.stay(&all, had..count, arguments.scans))
        .collect::<Result<Vec<_>, _>>()?;
    print_table(&["files that stay", "memory, MiB", "bytes each", "scan, s", "µs each", "idle CPU"], rows);
    say!("lost 0, duplicates 0");
    Ok(())
}

impl WatchTrials {
    fn path(&self, name: &str) -> PathBuf {
        self.testbed.cluster.folder().join(name)
    }

    fn watcher(&self, source: &Path, journal: &str) -> Command {
        files::watch_command(self.testbed.helio(&self.helio, &[]), source, RECEIVER, &self.path(journal))
    }

    /// Takes the command, whose end of the pipe must close for an early exit to be noticed.
    fn start(&self, mut command: Command) -> Result<SendProcess, BenchError> {
        let (reader, writer) = std::io::pipe().map_err(failed("pipe"))?;
        command.stderr(fs::File::create(self.path("said")).map_err(failed("directory"))?);
        let process = NodeProcess::spawn(command.stdout(writer)).map_err(failed("helio"))?;
        Ok(SendProcess { process, lines: BufReader::new(reader).lines() })
    }

    fn empty_inbox(&mut self, expected: u64) -> Result<(), BenchError> {
        let inbox = self.client.inbox(RECEIVER).map_err(failed(RECEIVER))?;
        if inbox.images != expected {
            return Err(BenchError::Check(format!("{} images were accepted instead of {expected}", inbox.images)));
        }
        self.drop_upto(inbox.acked.0 + inbox.images)
    }

    fn drop_upto(&mut self, place: u64) -> Result<(), BenchError> {
        let inbox = self.client.inbox(RECEIVER).map_err(failed(RECEIVER))?;
        if place > inbox.acked.0 {
            self.client.drop_images(&inbox, InboxSeq(place), |_| {}).map_err(failed(RECEIVER))?;
        }
        Ok(())
    }

    /// Files a second of `helio send`, with `--watch`, and with `--watch --remove`.
    fn backlog(&mut self, arguments: &WatchArguments, round: u64) -> Result<[f64; 3], BenchError> {
        progress::stage(format!("a backlog, round {round} of {}", arguments.rounds));
        let folder = files::write_settled(&self.testbed, &Batch::new(FILE_BYTES, arguments.files, 1))?;
        let source = folder.path();
        let sender = files::send_command(self.testbed.helio(&self.helio, &[]), source, RECEIVER);
        let watcher = self.watcher(source, &format!("journal-{round}"));
        let mut remover = self.watcher(source, &format!("journal-{round}-remove"));
        remover.arg("--remove");
        let mut rate = |command: Command| {
            let removes = command.get_args().any(|argument| argument == "--remove");
            let since = Instant::now();
            let mut sending = self.start(command)?;
            sending.wait_for(arguments.files)?;
            while removes && has_files(source) && since.elapsed() < TIMEOUT {
                sleep(Duration::from_millis(1));
            }
            let rate = arguments.files as f64 / since.elapsed().as_secs_f64();
            self.empty_inbox(arguments.files).map(|()| rate)
        };
        Ok([rate(sender)?, rate(watcher)?, rate(remover)?])
    }

    /// Milliseconds from the end of each file's settling to its acceptance.
    fn delays(&mut self) -> Result<Vec<f64>, BenchError> {
        let batch = Batch::new(FILE_BYTES, NEW_FILES + 1, 1);
        let source = files::write_settled(&self.testbed, &batch.with_count(1))?;
        let mut sending = self.start(self.watcher(source.path(), "journal-new"))?;
        sending.wait_for(1)?;
        let mut delays = Vec::new();
        for number in 1..=NEW_FILES {
            batch.write_file(source.path(), number)?;
            let since = Instant::now();
            sending.wait_for(1)?;
            delays.push(since.elapsed().saturating_sub(SETTLE).as_secs_f64() * 1e3);
        }
        self.empty_inbox(NEW_FILES + 1)?;
        Ok(delays)
    }

    /// Adds files to those that stay, and observes a watcher that starts when all are sent.
    fn stay(&mut self, all: &Batch, numbers: std::ops::Range<u64>, scans: u64) -> Result<Vec<String>, BenchError> {
        let source = self.path("staying");
        numbers.clone().try_for_each(|number| all.write_file(&source, number))?;
        files::settle(&self.testbed)?;
        let count = numbers.end;
        let mut watcher = self.watcher(&source, "journal-staying");
        watcher.args(["--in-flight", "256"]);
        let mut sending = self.start(watcher)?;
        let first = self.client.inbox(RECEIVER).map_err(failed(RECEIVER))?.acked.0;
        // An inbox has a limit, and the watcher would wait for space.
        for done in (0..count - numbers.start).step_by(DROP_EVERY) {
            self.drop_upto(first + done)?;
            sending.wait_for((count - numbers.start - done).min(DROP_EVERY as u64))?;
        }
        drop(sending);
        let metrics = self.path("journal-staying/metrics.prom");
        fs::remove_file(&metrics).map_err(failed("metrics"))?;
        let sending = self.start(self.watcher(&source, "journal-staying"))?;
        let process = sending.process.id();
        let mut moments = Vec::new();
        for scan in [1, 1 + scans] {
            let since = Instant::now();
            while number_in(&metrics, "heliograph_watch_scans_total").is_none_or(|found| found < scan as f64) {
                if since.elapsed() > TIMEOUT * 10 * scans as u32 {
                    return Err(BenchError::Check("the watcher does not scan".to_owned()));
                }
                sleep(Duration::from_millis(100));
            }
            moments.push((Instant::now(), load::ticks(process).ok_or("the watcher has ended")? as f64));
        }
        let share = (moments[1].1 - moments[0].1) * load::TICK_US / 1e6 / (moments[1].0 - moments[0].0).as_secs_f64();
        let kib = load::figure(process, "status", "VmRSS:") as f64;
        let scan = number_in(&metrics, "heliograph_watch_scan_seconds").ok_or("the metrics are gone")?;
        let dropped = self.client.inbox(RECEIVER).map_err(failed(RECEIVER))?.acked.0 - first;
        self.empty_inbox(count - numbers.start - dropped)?;
        let each = |all: f64| all / count as f64;
        Ok(vec![
            count.to_string(),
            format!("{:.0}", kib / 1024.0),
            format!("{:.0}", each(kib * 1024.0)),
            format!("{scan:.2}"),
            format!("{:.1}", each(scan * 1e6)),
            format!("{:.1} %", share * 100.0),
        ])
    }
}

impl SendProcess {
    /// Waits until `count` more files are reported as accepted.
    fn wait_for(&mut self, count: u64) -> Result<(), BenchError> {
        let lines = self.lines.by_ref().map_while(Result::ok);
        let found = lines.filter(|line| line.contains(": accepted as ")).take(count as usize).count();
        if found as u64 == count {
            Ok(())
        } else {
            Err(BenchError::Check(format!("helio send ended after {found} of {count} files")))
        }
    }
}

/// The value of a metric in a file for Prometheus.
fn number_in(file: &Path, metric: &str) -> Option<f64> {
    let text = fs::read_to_string(file).ok()?;
    text.lines().find(|line| line.starts_with(metric))?.split_whitespace().nth(1)?.parse().ok()
}

/// Whether there is a file anywhere below a directory.
fn has_files(folder: &Path) -> bool {
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.any(|entry| !entry.path().is_dir() || has_files(&entry.path()))
}
