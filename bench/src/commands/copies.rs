//! `bench copies`: how fast the images of a lost node are re-replicated, and how much that slows senders.
//!
//! ```text
//! the disk alone
//! fill -> kill a holder -> the node is gone: the copying alone -> receive and audit
//! fill -> kill a holder -> senders alone -> the node is gone: senders beside the copying -> receive and audit
//! ```
//! The turns are short and alternate, since many disks become much slower after some gigabytes.

// To size a cluster, measure its repairs with this command, and its starts with `bench backlog --starts`.

use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use ::disk::baseline::durable_bandwidths;
use clap::Args;
use cluster::ledger::bytes_of;
use cluster::wait::poll;
use heliograph::{Image, MemorySource, Options, Sender};
use proto::cluster_change::ClusterChange;
use proto::ids::NodeId;
use serde_json::json;

use crate::failure::{BenchError, failed};
use crate::harness::testbed::{Testbed, TestbedLayout};
use crate::measure::rounds;
use crate::report::numbers::{at_us, print_table, round};
use crate::report::shape;
use crate::traffic::audit::DeliveryAudit;
use crate::traffic::receiving::InboxReader;
use crate::traffic::sending::keep_in_flight;
use crate::traffic::stream::{self, StreamPlan};
use crate::values;

const TIMEOUT: Duration = Duration::from_secs(600);
/// The receiver of the images that wait.
const ABSENT: &str = "absent";
/// Longer than the time after which nodes consider the cluster idle.
const QUIET: Duration = Duration::from_millis(3100);
/// The time between two checks of the copying's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// The senders run for at most this part of the time that the copying took without them.
const LASTING_SHARE: f64 = 0.6;
/// Goal: without load, copying reaches this part of the disk's limit.
const GOAL_SHARE: f64 = 0.6;
/// Goal: the senders' p99 grows by at most this factor.
const GOAL_FACTOR: f64 = 2.0;

/// `bench copies`. Starts three nodes on loopback. Exit code 1 if an image was lost, changed, or came twice or out of order.
#[derive(Args, Debug)]
pub struct CopiesArguments {
    /// Bytes of the images that wait. The disk needs room for three times as much.
    #[arg(long, default_value = "768M", value_name = "SIZE", value_parser = proto::units::size::<usize>)]
    stored: usize,
    /// Size of each of them.
    #[arg(long, default_value = "1M", value_name = "SIZE", value_parser = values::image_size)]
    stored_size: usize,
    /// Size of each image of the sender.
    #[arg(long, default_value_t = 65_536, value_name = "SIZE", value_parser = values::image_size)]
    size: usize,
    /// Images in flight of the sender; each number is measured by itself.
    #[arg(long, value_delimiter = ',', default_value = "1,16", value_name = "N,...")]
    #[arg(value_parser = values::count::<usize>(values::IN_FLIGHT_MAX))]
    in_flight: Vec<usize>,
    /// Send at this part of the rate that the most images in flight reach, instead of as fast as possible.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..=100))]
    load: Option<u8>,
    /// Run the nodes with this `helio`, to compare versions.
    #[arg(long, value_name = "PROGRAM")]
    helio: Option<PathBuf>,
    /// How long to measure each number, alone and beside the copying; less if --stored does not last so long.
    #[arg(long, default_value_t = 2.0, value_name = "SECONDS", value_parser = values::seconds(0.01..=3600.0))]
    seconds: f64,
    /// Turns of each.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100))]
    rounds: u64,
    /// Directory for the nodes' data, and for measuring the speed of the disk.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// A sender's measurements over a few seconds. Rates are per second.
struct SenderSample {
    images: f64,
    p99_us: f64,
    copied_bytes: f64,
    audit: DeliveryAudit,
}

struct CopiesReport {
    /// The disk's own write rate and copy rate, in bytes per second.
    disk: (f64, f64),
    /// Bytes that are copied per second without a load.
    idle_bytes: f64,
    /// For each number in flight: the sender alone, and during the copying.
    steps: Vec<(usize, SenderSample, SenderSample)>,
}

/// A cluster that has just lost a node with images.
struct NodeLoss {
    testbed: Testbed,
    lost: NodeId,
    /// The node that will get the copies.
    target: u64,
}

/// Measures and prints.
pub fn run(arguments: &CopiesArguments) -> Result<(), BenchError> {
    if arguments.stored < arguments.stored_size {
        return Err("--stored must hold at least one image of --stored-size".into());
    }
    let mut audit = DeliveryAudit::default();
    let mut turns: Vec<[Vec<SenderSample>; 2]> = arguments.in_flight.iter().map(|_| Default::default()).collect();
    let [write, copy, idle_bytes] = rounds::measure(arguments.rounds, |_| {
        let (write, copy) =
            durable_bandwidths(&arguments.dir, arguments.stored as u64, 16).map_err(failed("disk baseline"))?;
        let mut loss = NodeLoss::new(arguments)?;
        thread::sleep(QUIET);
        loss.give_up()?;
        let found = [write, copy, loss.copy(arguments)?];
        receive(arguments, &loss.testbed.options)?;
        drop(loss);

        let mut loss = NodeLoss::new(arguments)?;
        let lasting = LASTING_SHARE * arguments.stored as f64 / found[2] / arguments.in_flight.len() as f64;
        let seconds = arguments.seconds.min(lasting);
        // Files, connections and caches are ready after this.
        let full =
            send(arguments, &loss, arguments.in_flight.iter().copied().fold(16, usize::max), None, arguments.seconds)?;
        let rate = arguments.load.map(|percent| full.images * f64::from(percent) / 100.0);
        for side in 0..2 {
            for (turns, &in_flight) in turns.iter_mut().zip(&arguments.in_flight) {
                let sending = send(arguments, &loss, in_flight, rate, seconds)?;
                audit.add(sending.audit);
                turns[side].push(sending);
            }
            if side == 0 {
                loss.give_up()?;
            }
        }
        if loss.stored()? >= arguments.stored as f64 {
            return Err(BenchError::Check("the copying ended before the sender: raise --stored".to_owned()));
        }
        receive(arguments, &loss.testbed.options).map(|()| found)
    })?;
    let steps =
        arguments.in_flight.iter().zip(turns).map(|(&count, [alone, beside])| (count, middle(alone), middle(beside)));
    CopiesReport { disk: (write, copy), idle_bytes, steps: steps.collect() }.print(arguments, audit);
    audit.check()
}

/// The turn with the median p99.
fn middle(mut turns: Vec<SenderSample>) -> SenderSample {
    turns.sort_by(|one, other| one.p99_us.total_cmp(&other.p99_us));
    turns.swap_remove(turns.len() / 2)
}

impl NodeLoss {
    fn new(arguments: &CopiesArguments) -> Result<NodeLoss, BenchError> {
        let layout = TestbedLayout::new(&arguments.dir, 1)?.run_by(arguments.helio.as_deref())?;
        let mut testbed = TestbedLayout { timeout: TIMEOUT, ..layout }.start()?;
        testbed.register(&[ABSENT, "bench-0"])?;
        let holders = fill(arguments, &testbed.options)?;
        let target = testbed.cluster.numbers().into_iter().find(|number| !holders.contains(number));
        let target = target.ok_or("every node has the images already")?;
        testbed.kill(holders[0]).and_then(|()| testbed.wait_ready()).map_err(failed("losing a node"))?;
        Ok(NodeLoss { testbed, lost: NodeId(holders[0]), target })
    }

    /// Gives the lost node up so that re-replication begins, and waits until it has.
    fn give_up(&mut self) -> Result<(), BenchError> {
        let before = self.stored()?;
        self.testbed.client()?.change_cluster(ClusterChange::Gone(self.lost)).map_err(failed("giving the node up"))?;
        self.wait_for_more_than(before)
    }

    /// Waits until all is copied, and returns the rate in bytes per second.
    fn copy(&self, arguments: &CopiesArguments) -> Result<f64, BenchError> {
        let before = self.stored()?;
        let begin = Instant::now();
        self.wait_for_more_than(arguments.stored as f64 - 1.0)?;
        Ok((self.stored()? - before) / begin.elapsed().as_secs_f64())
    }

    fn wait_for_more_than(&self, bytes: f64) -> Result<(), BenchError> {
        let is_reached = || Ok(self.stored()? > bytes);
        let is_reached: Result<bool, BenchError> =
            poll(TIMEOUT, POLL_INTERVAL, is_reached, |found| !matches!(found, Ok(false)));
        if is_reached? { Ok(()) } else { Err(BenchError::Check("the copying does not get on".to_owned())) }
    }

    /// Image bytes on the disk of the target.
    fn stored(&self) -> Result<f64, BenchError> {
        let status = self.testbed.status(self.target)?;
        Ok(status.drives.iter().map(|drive| drive.image_bytes as f64).sum())
    }
}

/// The contents that the waiting images use in rotation, and the number of images. Each is named by its number.
fn waiting(arguments: &CopiesArguments) -> ([Arc<Vec<u8>>; 3], usize) {
    let size = arguments.stored_size;
    ([1, 2, 3].map(|seed| bytes_of(seed, size)), arguments.stored.div_ceil(size))
}

/// Sends the images that wait. Returns the nodes that store the last one.
fn fill(arguments: &CopiesArguments, options: &Options) -> Result<Vec<u64>, BenchError> {
    let sender = Sender::connect(options.clone(), "filler").map_err(failed("sender"))?;
    let (contents, count) = waiting(arguments);
    let submit = |image: usize| {
        let source = Arc::new(MemorySource(contents[image % contents.len()].clone()));
        sender.start(Image::new(source).named(&image.to_string()).to([ABSENT]))
    };
    let mut holders = Vec::new();
    keep_in_flight(32, (0..count).map(submit), |pending| pending.wait().map(|receipt| holders = receipt.holders))?;
    Ok(holders.iter().map(|holder| holder.address.node.0).collect())
}

/// Receives the images that waited, and checks their order and bytes.
fn receive(arguments: &CopiesArguments, options: &Options) -> Result<(), BenchError> {
    let (contents, count) = waiting(arguments);
    InboxReader::open(options, ABSENT)?.take(count as u64, TIMEOUT, |image, name, bytes| {
        name == image.to_string() && bytes == *contents[image as usize % contents.len()]
    })
}

/// Sends images that are received at once, so they add next to nothing to what the target stores.
fn send(
    arguments: &CopiesArguments,
    loss: &NodeLoss,
    in_flight: usize,
    rate: Option<f64>,
    seconds: f64,
) -> Result<SenderSample, BenchError> {
    let duration = Duration::from_secs_f64(seconds.clamp(0.01, 3600.0));
    let plan =
        StreamPlan { rate, ..StreamPlan::new(stream::noise(16, arguments.size), &["bench-0"], in_flight, duration) };
    let before = loss.stored()?;
    let begin = Instant::now();
    let outcome = stream::run(&loss.testbed.options, &plan)?;
    Ok(SenderSample {
        images: outcome.times.len() as f64 / plan.duration.as_secs_f64(),
        p99_us: at_us(&outcome.accepted, 99.0),
        copied_bytes: (loss.stored()? - before) / begin.elapsed().as_secs_f64(),
        audit: outcome.audit,
    })
}

impl CopiesReport {
    fn print(&self, arguments: &CopiesArguments, audit: DeliveryAudit) {
        // Both nodes use one disk here, so it reads and writes each byte.
        let [write, limit, idle] = [self.disk.0, self.disk.1, self.idle_bytes].map(|bytes| bytes / 1e6);
        let factor = |alone: &SenderSample, beside: &SenderSample| beside.p99_us / alone.p99_us.max(1e-9);
        if arguments.json {
            let of = |sending: &SenderSample| json!({ "images_per_second": round(sending.images), "p99_us": round(sending.p99_us) });
            let steps = self.steps.iter().map(|(in_flight, alone, beside)| {
                json!({ "in_flight": in_flight, "alone": of(alone), "beside": of(beside),
                    "copied_mb_per_second": round(beside.copied_bytes / 1e6), "met": factor(alone, beside) <= GOAL_FACTOR })
            });
            let report = json!({
                "disk": { "write_mb_per_second": round(write), "copy_mb_per_second": round(limit) },
                "idle": { "copied_mb_per_second": round(idle), "met": idle >= GOAL_SHARE * limit },
                "steps": steps.collect::<Vec<_>>(), "audit": audit.json(),
            });
            return shape::print_json(shape::plain(1), report);
        }
        shape::print(shape::plain(1));
        say!("a sender of {} bytes, alone and beside the copying; latencies in microseconds", arguments.size);
        let row = |(in_flight, alone, beside): &(usize, SenderSample, SenderSample)| {
            let numbers = [
                *in_flight as f64,
                alone.images,
                beside.images,
                alone.p99_us,
                beside.p99_us,
                beside.copied_bytes / 1e6,
            ];
            numbers.map(|number| format!("{number:.0}")).to_vec()
        };
        let head = ["in flight", "images/s alone", "beside", "p99 alone", "beside", "copied MB/s"];
        print_table(&head, self.steps.iter().map(row));
        say!("baseline: the disk writes {write:.0} MB/s durably; reading each byte first, it copies {limit:.0} MB/s");
        say!(
            "without load {idle:.0} MB/s, {:.0}% of that ({:.0}% of writing alone)",
            idle / limit * 100.0,
            idle / write * 100.0
        );
        for (in_flight, alone, beside) in &self.steps {
            let factor = factor(alone, beside);
            say!("{in_flight} in flight: p99 beside the copying is {factor:.2} times that alone");
        }
        say!("audit of every image: {audit}");
    }
}
