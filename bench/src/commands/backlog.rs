//! `bench backlog`: what a large state costs. Fills a cluster with small images that nobody receives, and measures their memory,
//! sending and committing beside them, how long a node takes to catch up and to start, and how soon their space is back.

mod starts;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use hdrhistogram::Histogram;
use heliograph::{ProbeLoad, ProbePlan};
use proto::client::CoreSelector;

use crate::failure::BenchError;
use crate::harness::testbed::{Testbed, TestbedLayout};
use crate::measure::load::{self, CpuSnapshot};
use crate::measure::rounds;
use crate::parallel;
use crate::report::numbers::{at_us, histogram, measured_us, print_table, record, round, shown};
use crate::report::progress::ProgressGuard;
use crate::report::shape;
use crate::traffic::bulk_fill::BulkFill;
use crate::traffic::receiving::InboxReader;
use crate::values::{self, TypedFlags};

/// Time limit for a request to the cluster.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Images that one sender has in flight.
const WINDOW: usize = 512;
/// Time between two checks whether a snapshot is being made.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// After this long without a delivery, the inbox may be empty.
const RECEIVE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Requests in flight while commits are measured.
const IN_FLIGHT: usize = 64;
const ROUNDS: u64 = 5;
/// The most records that a stopped node misses.
const MISSED_MAX: u64 = 1_000_000;

/// `bench backlog`. Starts three nodes on loopback.
#[derive(Args, Debug)]
pub struct BacklogArguments {
    /// Images to send.
    #[arg(long, default_value_t = 100_000, value_name = "N", value_parser = values::count::<u64>(1_000_000_000))]
    images: u64,
    /// Size of each image.
    #[arg(long, default_value_t = 100, value_name = "SIZE", value_parser = values::image_size)]
    size: usize,
    /// Receivers; each image goes to one of them, in turn.
    #[arg(long, default_value_t = 50, value_name = "N", value_parser = values::count::<usize>(100_000))]
    receivers: usize,
    /// Senders that work at the same time.
    #[arg(long, default_value_t = 4, value_name = "N", value_parser = values::count::<u64>(1024))]
    senders: u64,
    /// How long to measure commits.
    #[arg(long, default_value_t = 20.0, value_name = "SECONDS", value_parser = values::seconds(1.0..=3600.0))]
    seconds: f64,
    /// Receive all images instead, and show what is left on disk.
    #[arg(long)]
    receive: bool,
    /// With --receive: send and receive all images this many times.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = values::count::<u64>(1000))]
    turns: u64,
    /// Give each image a path and three labels.
    #[arg(long)]
    details: bool,
    /// Only fill the cluster, and measure its start.
    #[arg(long, conflicts_with = "receive")]
    starts: bool,
    /// Run the nodes with this `helio`, to compare versions.
    #[arg(long, value_name = "PROGRAM")]
    helio: Option<PathBuf>,
    /// Cores of each node.
    #[arg(long, default_value_t = 1, value_name = "N")]
    #[arg(value_parser = values::count::<u16>(proto::limits::CORES_MAX as u64))]
    cores: u16,
    /// Directories for images on each node, with its data directory.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=16))]
    drives: u16,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
}

impl BacklogArguments {
    pub fn refuse_unused(&self, typed: &TypedFlags<'_>) -> Result<(), BenchError> {
        typed.only_if(self.receive, &["turns"], "without --receive")?;
        typed.only_if(!self.receive && !self.starts, &["seconds"], "with --receive or --starts")
    }
}

/// Measures and prints.
pub fn run(arguments: &BacklogArguments) -> Result<(), BenchError> {
    let names: Vec<String> = (1..=arguments.receivers).map(|number| format!("receiver-{number}")).collect();
    let mut testbed = start(arguments, &names)?;
    shape::print(cluster::Shape { drives: arguments.drives, ..shape::plain(arguments.cores) });
    let empty_bytes = disk_bytes(testbed.cluster.folder());
    for _ in 0..arguments.turns {
        let mut images = arguments.images;
        grow(&testbed, arguments, &names)?;
        describe(&mut testbed)?;
        if arguments.starts {
            return starts::measure(&mut testbed.cluster);
        }
        if !arguments.receive {
            starts::measure(&mut testbed.cluster)?;
            images += beside_empty(&testbed, arguments, &names)?;
            commits(&mut testbed, arguments)?;
            away(&mut testbed, arguments)?;
        }
        let full_bytes = disk_bytes(testbed.cluster.folder());
        drain(&testbed, images, &names)?;
        await_space(&testbed, empty_bytes, full_bytes);
        say!("segments of the log that are left: {}", describe(&mut testbed)?);
    }
    testbed.stop()
}

fn start(arguments: &BacklogArguments, names: &[String]) -> Result<Testbed, BenchError> {
    let mut layout = TestbedLayout::new(&arguments.dir, arguments.cores)?.run_by(arguments.helio.as_deref())?;
    layout.setup.drives = arguments.drives;
    layout.timeout = TIMEOUT;
    let testbed = layout.start()?;
    testbed.register(names)?;
    Ok(testbed)
}

/// Sends all images, and prints the memory that those after the first tenth take.
fn grow(testbed: &Testbed, arguments: &BacklogArguments, names: &[String]) -> Result<(), BenchError> {
    let memory = || Vec::from_iter(testbed.process_ids().into_iter().map(load::memory_kib));
    let first = arguments.images / 10;
    let rest = arguments.images - first;
    fill(testbed, arguments, names, first)?;
    let before = memory();
    let (rate, _) = fill(testbed, arguments, names, rest)?;
    let most = memory().iter().zip(before).map(|(after, before)| after.saturating_sub(before)).max().unwrap_or(0);
    say!("{} images of {} bytes accepted: {rate:.0}/s", arguments.images, arguments.size);
    say!("after the first {first}, the memory of a node grew by at most {} bytes for each", (most << 10) / rest.max(1));
    Ok(())
}

/// Sends alternately to the full cluster and to an empty one. Returns how many images each got.
fn beside_empty(testbed: &Testbed, arguments: &BacklogArguments, names: &[String]) -> Result<u64, BenchError> {
    let empty = start(arguments, names)?;
    let images = (arguments.images / 100).max(1);
    let turns = |_| {
        let (new_rate, new_ms) = fill(&empty, arguments, names, images)?;
        let (rate, ms) = fill(testbed, arguments, names, images)?;
        Ok([new_rate, new_ms, rate, ms])
    };
    let [new_rate, new_ms, rate, ms] = rounds::medians((0..ROUNDS).map(turns))?.map(|figure| format!("{figure:.0}"));
    let rows = [vec!["to a new cluster".into(), new_rate, new_ms], vec!["beside the backlog".into(), rate, ms]];
    print_table(&[&format!("sending, medians of {ROUNDS}"), "images/s", "p99 ms"], rows);
    Ok(ROUNDS * images)
}

/// Prints how much of the space is back a minute after the images were received. A few files always stay, so the figure
/// means nothing for a small backlog.
fn await_space(testbed: &Testbed, empty_bytes: u64, full_bytes: u64) {
    let taken = full_bytes.saturating_sub(empty_bytes);
    if taken >= 4 << 30 {
        thread::sleep(Duration::from_secs(60));
        let back = full_bytes.saturating_sub(disk_bytes(testbed.cluster.folder()));
        say!("a minute later, {} % of the {} MB that they took are back", back * 100 / taken, taken >> 20);
    }
}

fn disk_bytes(path: &Path) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|entry| disk_bytes(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |found| found.len()),
    }
}

fn fill(testbed: &Testbed, arguments: &BacklogArguments, names: &[String], all: u64) -> Result<(f64, f64), BenchError> {
    let BacklogArguments { size, senders, details, .. } = *arguments;
    BulkFill { size, senders, has_details: details, window: WINDOW }.send(&testbed.options, names, all)
}

/// Receives and acknowledges everything.
fn drain(testbed: &Testbed, all: u64, names: &[String]) -> Result<(), BenchError> {
    let count = Arc::new(AtomicU64::new(0));
    let progress = ProgressGuard::new("received", all, &count);
    let started = Instant::now();
    let lanes = 8.min(names.len());
    let count_one = |_: &str, _: &[u8]| {
        count.fetch_add(1, Ordering::Relaxed);
        Ok(())
    };
    let empty = |name: &String| {
        InboxReader::open(&testbed.options, name)?.drain(RECEIVE_POLL_INTERVAL, &AtomicBool::new(true), count_one)
    };
    parallel::map(0..lanes, |lane| names.iter().skip(lane).step_by(lanes).try_for_each(empty))?;
    drop(progress);
    let received = count.load(Ordering::Relaxed);
    let seconds = started.elapsed().as_secs_f64();
    say!("{received} of {all} received and acknowledged in {seconds:.0} s: {:.0}/s", received as f64 / seconds);
    if received != all { Err(BenchError::Check(format!("{received} of {all} images were received"))) } else { Ok(()) }
}

/// Prints the memory and files of every node. Returns the number of segments in the longest log.
fn describe(testbed: &mut Testbed) -> Result<u64, BenchError> {
    let head = ["node", "undelivered", "memory MB", "log segments", "log MB", "snapshots", "snapshots MB"];
    let mut rows = Vec::new();
    let mut segments = 0;
    for number in testbed.cluster.running() {
        let status = testbed.status(number)?;
        let folder = testbed.cluster.data_path(number);
        let log = files(&folder.join("log"), "seg");
        let snapshots = files(&folder.join("snapshots"), "snap");
        segments = log.0.max(segments);
        let memory_kib = load::memory_kib(testbed.cluster.process(number).id());
        let figures = [
            number,
            status.undelivered,
            memory_kib >> 10,
            log.0,
            log.1 >> 20,
            snapshots.0,
            status.snapshot_bytes >> 20,
        ];
        rows.push(figures.map(|figure| figure.to_string()).to_vec());
    }
    print_table(&head, rows);
    Ok(segments)
}

/// The number of files with that extension, and their bytes.
fn files(folder: &Path, extension: &str) -> (u64, u64) {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let its = entries.filter(|entry| entry.path().extension().is_some_and(|found| found == extension));
    its.filter_map(|entry| entry.metadata().ok()).fold((0, 0), |sum, found| (sum.0 + 1, sum.1 + found.len()))
}

/// Compares the latency of commits with and without a snapshot being made at the same time.
fn commits(testbed: &mut Testbed, arguments: &BacklogArguments) -> Result<(), BenchError> {
    let leader = testbed.cluster.wait_leader(TIMEOUT).map_err(BenchError::from_cause)?.0;
    let begin = Instant::now();
    // For each check: when it was, and whether any node was making a snapshot.
    let look = |is_over: &AtomicBool| {
        let mut looks: Vec<(Duration, bool)> = Vec::new();
        while !is_over.load(Ordering::Relaxed) {
            let is_making = (1..=3).any(|node| testbed.status(node).is_ok_and(|status| status.snapshot_under_way));
            looks.push((begin.elapsed(), is_making));
            thread::sleep(POLL_INTERVAL);
        }
        Ok(looks)
    };
    let mut probes = ProbeLoad::connect(&testbed.cluster.options_of(leader, TIMEOUT), CoreSelector::Any)
        .map_err(BenchError::from_cause)?;
    let duration = Duration::from_secs_f64(arguments.seconds);
    let plan = ProbePlan { in_flight: IN_FLIGHT, payload_bytes: 150, duration, count_max: None };
    let own = load::own_and(&testbed.process_ids());
    let before = CpuSnapshot::now(&own);
    let started = begin.elapsed();
    let mut samples = Vec::new();
    let commit = || {
        probes.run(&plan, |sample| samples.push((started + sample.at, sample.latency))).map_err(BenchError::from_cause)
    };
    let (looks, report) = parallel::beside(look, commit)?;
    let machine = before.until(CpuSnapshot::now(&own));
    let mut quiet = histogram();
    let mut busy = histogram();
    for (at, latency) in samples {
        let next = looks.partition_point(|(look, _)| *look < at);
        let around = &looks[next.saturating_sub(1)..looks.len().min(next + 1)];
        // If the checks before and after a commit differ, it counts for neither.
        match (around.iter().all(|look| look.1), around.iter().any(|look| look.1)) {
            (true, _) => record(&mut busy, latency),
            (false, false) => record(&mut quiet, latency),
            (false, true) => {}
        }
    }
    let row = |name: &str, found: &Histogram<u64>| {
        let mut row = vec![name.to_owned(), found.len().to_string()];
        row.extend([50.0, 99.0, 99.9, 100.0].map(|percentile| shown(measured_us(found, percentile), 0)));
        row
    };
    say!(
        "commits at {IN_FLIGHT} in flight, {:.0}/s; own CPU {}%, others {}; latencies in microseconds",
        report.committed as f64 / report.elapsed.as_secs_f64(),
        round(machine.ours * 100.0),
        machine.others_percent()
    );
    let head = ["", "commits", "p50", "p99", "p99.9", "max"];
    print_table(&head, [row("no snapshot", &quiet), row("during snapshots", &busy)]);
    if quiet.is_empty() || busy.is_empty() {
        say!("nothing to compare: no commit with a snapshot, or none without; try more --seconds");
        return Ok(());
    }
    let with = at_us(&busy, 99.0);
    let without = at_us(&quiet, 99.0);
    say!("p99 during a snapshot is {:.2} times that without one", with / without);
    Ok(())
}

/// Measures how long a node takes to catch up under load after it missed as many records as there are images.
fn away(testbed: &mut Testbed, arguments: &BacklogArguments) -> Result<(), BenchError> {
    let leader = testbed.cluster.wait_leader(TIMEOUT).map_err(BenchError::from_cause)?.0;
    let numbers = testbed.cluster.numbers();
    let victim = numbers.into_iter().find(|number| *number != leader).expect("three nodes");
    testbed.kill(victim)?;
    let mut probes = ProbeLoad::connect(&testbed.cluster.options_of(leader, TIMEOUT), CoreSelector::Any)
        .map_err(BenchError::from_cause)?;
    let missed = ProbePlan {
        in_flight: 256,
        payload_bytes: 150,
        duration: Duration::from_secs(3600),
        count_max: Some(arguments.images.min(MISSED_MAX)),
    };
    probes.run(&missed, |_| {}).map_err(BenchError::from_cause)?;
    let before = CpuSnapshot::now(&load::own_and(&testbed.process_ids()));
    let begin = Instant::now();
    testbed.start_node(victim, &[])?;
    let commit = |is_over: &AtomicBool| {
        let mut committed = 0;
        while !is_over.load(Ordering::Relaxed) {
            let plan =
                ProbePlan { in_flight: 16, payload_bytes: 150, duration: Duration::from_millis(200), count_max: None };
            committed += probes.run(&plan, |_| {}).map_err(BenchError::from_cause)?.committed;
        }
        Ok(committed)
    };
    let catch_up = || loop {
        let here = testbed.cluster.status(victim).map_or(0, |status| status.applied.0);
        let there = testbed.status(leader)?.applied.0;
        if here + 10_000 > there && here > 0 {
            return Ok(begin.elapsed().as_secs_f64());
        }
        if begin.elapsed() > 4 * TIMEOUT {
            return Err(BenchError::Check(format!(
                "node {victim} has not caught up: it has applied {here} of {there} records"
            )));
        }
        thread::sleep(Duration::from_millis(50));
    };
    let (committed, level) = parallel::beside(commit, catch_up)?;
    let machine = before.until(CpuSnapshot::now(&load::own_and(&testbed.process_ids())));
    say!(
        "node {victim} missed {} records and caught up in {level:.1} s, at {:.0} commits/s \
         (own CPU {}%, others {})",
        arguments.images.min(MISSED_MAX),
        committed as f64 / level,
        round(machine.ours * 100.0),
        machine.others_percent()
    );
    Ok(())
}
