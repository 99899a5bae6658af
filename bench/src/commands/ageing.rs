//! `bench ageing`: rewrites a bounded store that is 85 % full many times over, while its senders never pause.

mod images;
mod report;
mod store;
mod traffic;
mod volumes;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::{Args, value_parser};
use heliograph::{Client, ClientError, Retention};
use serde_json::json;

use self::report::Turnover;
use self::store::{AgeingCluster, COPIES, ClusterSample, SHAPE};
use self::traffic::{AgeingTraffic, INBOXES};
use crate::failure::{BenchError, failed};
use crate::harness::{keys, programs};
use crate::parallel;
use crate::report::numbers::{measured_us, shown};
use crate::report::{chart, output, progress, shape};

const FULL_PERCENT: u64 = 85;
/// The number of native senders, and also that of HTTP senders.
const SENDERS: usize = 6;
const STORE_BYTES_MIN: u64 = 768 << 20;
/// The time between two status polls.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A fault is over once this many polls in a row have found the cluster healthy.
const RECOVERED_POLLS: u32 = 4;
/// The time that nodes get to create their logs and allocate their reserves.
const SETTLING: Duration = Duration::from_secs(3);

/// `bench ageing`. Exit code 1 if an image is missing or wrong.
#[derive(Args, Debug)]
pub struct AgeingArguments {
    /// Room for images on each of the three nodes, at least 768M. Each needs 500M more.
    #[arg(long, default_value = "2G", value_name = "SIZE", value_parser = proto::units::size::<u64>)]
    store: u64,
    /// How often as many bytes are sent as the store retains, at least 3. The first turnover fills it.
    #[arg(long, default_value_t = 10, value_name = "N", value_parser = value_parser!(u64).range(3..=1000))]
    turnovers: u64,
    /// Keep the drives in memory. That needs no root, but measures no disk.
    #[arg(long)]
    in_memory: bool,
    /// The program that runs the nodes [default: the `helio` beside this program]
    #[arg(long, value_name = "PROGRAM")]
    helio: Option<PathBuf>,
    /// Directory for the files that hold the drives.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// Also write a plot.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
}

/// The main thread's state during a run.
struct AgeingRun<'a> {
    store: &'a mut AgeingCluster,
    traffic: &'a AgeingTraffic,
    /// The free space of all nodes when they were empty.
    capacity_bytes: u64,
    /// Counts the polls until the last fault is over.
    recovery_polls: u32,
    /// Health issues that appeared while no fault was injected.
    alarms: Vec<String>,
}

/// Measures and prints.
pub fn run(arguments: &AgeingArguments) -> Result<(), BenchError> {
    check_free_space(arguments)?;
    let program = programs::helio(arguments.helio.as_deref())?;
    volumes::enter_namespace(arguments.in_memory)?;
    output::prepare_file(arguments.svg.as_deref())?;
    let mut store = AgeingCluster::start(&program, &arguments.dir, arguments.store, arguments.in_memory)?;
    thread::sleep(SETTLING);
    let capacity_bytes: u64 = ClusterSample::take(&store.testbed.options).capacities.iter().sum();
    register(&store, turnover_bytes(capacity_bytes) / 2).map_err(failed("registering"))?;
    let traffic = AgeingTraffic::new(store.testbed.options.clone(), turnover_bytes(capacity_bytes));
    let mut ageing =
        AgeingRun { store: &mut store, traffic: &traffic, capacity_bytes, recovery_polls: 0, alarms: Vec::new() };
    let turnovers = ageing.run(arguments.turnovers)?;
    let alarms = ageing.alarms;
    progress::stage("reading the retained images");
    store.wait_healthy()?;
    let retained = traffic.audit()?;

    let counts = traffic.counts();
    let rates = turnovers[1].figures[0].zip(turnovers[turnovers.len() - 1].figures[0]);
    let percent = rates.map(|(second, last)| (100.0 * last / second).round());
    if arguments.json {
        let result = json!({
            "turnovers": report::json(&turnovers), "last_rate_percent": percent, "images": counts.images,
            "retained": retained, "refused": counts.refused, "refused_with_room": counts.refused_with_space,
            "degraded_without_fault": alarms,
        });
        shape::print_json(SHAPE, result);
    } else {
        shape::print(SHAPE);
        report::print(&turnovers);
        say!("the last turnover has {} % of the second one's rate", shown(percent, 0));
        say!(
            "refused for lack of room: {}; again while the status showed room: {}",
            counts.refused,
            counts.refused_with_space
        );
        say!("degraded without a fault: {}", alarms.first().map_or("never", String::as_str));
        say!("all {} images arrived once and unchanged, and the {retained} retained ones can be read", counts.images);
    }
    output::write_file(arguments.svg.as_deref(), || chart::svg(&report::charts(&turnovers)))
}

fn check_free_space(AgeingArguments { store, in_memory, dir, .. }: &AgeingArguments) -> Result<(), BenchError> {
    if *store < STORE_BYTES_MIN {
        return Err(BenchError::Check("--store must be at least 768M".to_owned()));
    }
    let (free, place) = match in_memory {
        true => (available_memory().ok_or("cannot read /proc/meminfo")? / 4 * 3, "the memory"),
        false => (::disk::machine::free_bytes(dir).map_err(failed("--dir"))?, "--dir"),
    };
    match store.saturating_add(500 << 20).saturating_mul(SHAPE.nodes) {
        needed if needed > free => Err(BenchError::Check(format!(
            "the drives need {} MiB, and {place} has room for {}: lower --store",
            needed >> 20,
            free >> 20
        ))),
        _ => Ok(()),
    }
}

fn available_memory() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").ok()?;
    Some(text.split_once("MemAvailable:")?.1.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

fn turnover_bytes(capacity_bytes: u64) -> u64 {
    capacity_bytes / 100 * FULL_PERCENT / COPIES as u64
}

fn register(store: &AgeingCluster, retained_bytes: u64) -> Result<(), ClientError> {
    let mut client = Client::new(store.testbed.options.clone())?;
    for name in INBOXES {
        client.register(name)?;
        let inbox = client.inbox(name)?;
        client.retain(&inbox, Some(Retention::new(None, Some(retained_bytes))))?;
    }
    Ok(())
}

impl AgeingRun<'_> {
    fn run(&mut self, count: u64) -> Result<Vec<Turnover>, BenchError> {
        let token = &keys::grant_cameras(&self.store.testbed.options, 1, "ageing-*")?[0];
        let gateways = &self.store.testbed.gateways.clone();
        let traffic = self.traffic;
        let is_sent = &AtomicBool::new(false);
        // The first thread to finish ends the run.
        let end = |outcome: Result<(), BenchError>| {
            traffic.is_over.store(true, Ordering::Relaxed);
            outcome
        };
        thread::scope(|scope| {
            let receivers = INBOXES.map(|name| scope.spawn(move || end(traffic.receive(name, is_sent))));
            let native = (0..SENDERS).map(|_| scope.spawn(move || end(traffic.send_natively())));
            let by_http = (0..SENDERS).map(|at| scope.spawn(move || end(traffic.send_by_http(gateways, at, token))));
            let senders = Vec::from_iter(native.chain(by_http));
            let turnovers = (1..=count).map(|number| self.turn_over(number, count)).collect();
            traffic.is_over.store(true, Ordering::Relaxed);
            let sent = parallel::join_all(senders);
            is_sent.store(true, Ordering::Relaxed);
            let outcome = sent.and(parallel::join_all(receivers.into()));
            self.store.testbed.check_alive().and(outcome).and(turnovers)
        })
    }

    fn turn_over(&mut self, number: u64, count: u64) -> Result<Turnover, BenchError> {
        progress::stage(format!("turnover {number} of {count}"));
        let begun = Instant::now();
        let sent_before = self.traffic.counts().bytes;
        let written_before = self.store.written_bytes();
        let fault = match number.checked_sub(count / 3 + 1) {
            Some(0) => self.inject_fault(1, false).map(|()| "restart")?,
            Some(later) if later == count.div_ceil(5) => self.inject_fault(2, true).map(|()| "lost node")?,
            _ if self.recovery_polls > 0 => "repairing",
            _ => "",
        };
        let mut look = self.look()?;
        while self.traffic.counts().bytes < sent_before + turnover_bytes(self.capacity_bytes) {
            look = self.look()?;
        }
        let mut counts = self.traffic.counts();
        let sent = (counts.bytes - sent_before) as f64;
        let written = self.store.written_bytes().saturating_sub(written_before) as f64;
        let figures = [
            Some(sent / 1e6 / begun.elapsed().as_secs_f64()),
            measured_us(&counts.latencies, 99.0).map(|us| us / 1e3),
            // Writes to memory are not counted.
            if written > sent { Some(100.0 * written / sent / COPIES as f64) } else { None },
            Some(self.store.memory_bytes() as f64 / 1e6),
            Some(look.capacities.iter().sum::<u64>() as f64 / 1e6),
            Some(100.0 * look.stored_bytes as f64 / self.capacity_bytes as f64),
        ];
        counts.latencies.reset();
        Ok(Turnover { figures, fault })
    }

    /// One fault at a time, or images could be lost.
    fn inject_fault(&mut self, node: u64, is_lost: bool) -> Result<(), BenchError> {
        self.store.wait_healthy()?;
        self.recovery_polls = RECOVERED_POLLS;
        self.store.restart(node, is_lost)
    }

    fn look(&mut self) -> Result<ClusterSample, BenchError> {
        thread::sleep(POLL_INTERVAL);
        self.store.testbed.check_alive()?;
        if self.traffic.is_over.load(Ordering::Relaxed) {
            return Err(BenchError::Check("a sender or receiver has ended".to_owned()));
        }
        let look = ClusterSample::take(&self.store.testbed.options);
        match &look.issue {
            None => self.recovery_polls = self.recovery_polls.saturating_sub(1),
            Some(_) if self.recovery_polls > 0 => self.recovery_polls = RECOVERED_POLLS,
            Some(issue) if self.alarms.len() < 10 => self.alarms.push(issue.clone()),
            Some(_) => {}
        }
        Ok(look)
    }
}
