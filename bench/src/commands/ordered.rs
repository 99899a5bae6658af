//! `bench ordered`: a pool that is ordered by origin, beside a plain one.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum, value_parser};
use heliograph::{Image, Job, Options, Outcome, Rules, Sender, Worker};
use proto::key_order::ORDER_BY_ORIGIN;

use crate::failure::{BenchError, failed};
use crate::harness::testbed::{Testbed, TestbedLayout, check_size};
use crate::measure::rounds;
use crate::parallel;
use crate::report::numbers::print_table;
use crate::report::spread::FigureSpread;
use crate::report::{progress, shape};
use crate::traffic::receiving::InboxReader;
use crate::traffic::sending::keep_in_flight;

const TIMEOUT: Duration = Duration::from_secs(120);
const PLAIN: &str = "plain";
const ORDERED: &str = "ordered";
/// An ordered pool that also has the backlog.
const BACKLOGGED: &str = "backlogged";
const RESULTS: &str = "results";
/// The sender of the backlog, and how many images it has in flight.
const HOARDER: &str = "hoarder";
const HOARDER_IN_FLIGHT: usize = 512;
/// The workers of the last turn keep their keys for a little less than this.
const KEYS_FREED_AFTER: Duration = Duration::from_millis(3500);
/// Of all cameras together.
const IN_FLIGHT: u64 = 256;

/// `bench ordered`. Starts three nodes with keys and history. Exit code 1 if an ordered pool's results are out of order.
#[derive(Args, Debug)]
pub struct OrderedArguments {
    /// Cameras, each of which is a key.
    #[arg(long, default_value_t = 64, value_name = "N", value_parser = value_parser!(u64).range(1..=256))]
    keys: u64,
    /// The cameras are spread over this many nodes.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = value_parser!(u64).range(1..=3))]
    camera_nodes: u64,
    /// Workers of a pool, which are spread over all nodes. Each runs one job at a time.
    #[arg(long, default_value_t = 4, value_name = "N", value_parser = value_parser!(u64).range(1..=64))]
    workers: u64,
    /// Images of all cameras in one turn.
    #[arg(long, default_value_t = 12_800, value_name = "N", value_parser = value_parser!(u64).range(256..=100_000))]
    images: u64,
    /// Size of the cameras' images.
    #[arg(long, default_value = "4K", value_name = "SIZE", value_parser = proto::units::size::<usize>)]
    size: usize,
    /// How long each job sleeps.
    #[arg(long, default_value_t = 0, value_name = "MS", value_parser = value_parser!(u64).range(0..=1000))]
    job_ms: u64,
    /// Images that one further key has waiting in the row `backlog`.
    #[arg(long, default_value_t = 100_000, value_name = "N", value_parser = value_parser!(u64).range(1..=800_000))]
    backlog: u64,
    /// The rows to measure [default: all]
    #[arg(long, value_delimiter = ',', value_name = "ROW,...")]
    rows: Vec<Row>,
    /// Turns of each row, after one that warms up.
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = value_parser!(u16).range(1..=99))]
    turns: u16,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
}

/// Two pools that are compared.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum Row {
    /// Ordered beside plain, while the cameras send.
    Live,
    /// The same, with images that were sent before.
    Stored,
    /// As `stored`, but an ordered pool with the backlog beside one without.
    Backlog,
}

struct OrderedBench<'a> {
    arguments: &'a OrderedArguments,
    testbed: Testbed,
    cameras: Vec<Sender>,
    hoarder: Sender,
}

/// Measures and prints.
pub fn run(arguments: &OrderedArguments) -> Result<(), BenchError> {
    check_size(arguments.size)?;
    let mut bench = OrderedBench::start(arguments)?;
    shape::print(bench.testbed.shape);
    let chosen = if arguments.rows.is_empty() { Row::value_variants() } else { &arguments.rows };
    let rows: Vec<Vec<String>> = chosen.iter().map(|&row| bench.compare(row)).collect::<Result<_, _>>()?;
    say!("the cameras' results, as medians of {} turns with their range; the order was checked", arguments.turns);
    print_table(&["", "% of the baseline", "images/s", "baseline"], rows);
    bench.testbed.check_alive().map_err(failed("nodes"))
}

impl OrderedBench<'_> {
    fn start(arguments: &OrderedArguments) -> Result<OrderedBench<'_>, BenchError> {
        let testbed =
            TestbedLayout { timeout: TIMEOUT, ..TestbedLayout::new(&arguments.dir, 1)? }.deployed(true).start()?;
        testbed.register(&[RESULTS])?;
        testbed.register_pool(PLAIN)?;
        for pool in [ORDERED, BACKLOGGED] {
            testbed.client()?.configure_ordered(pool, ORDER_BY_ORIGIN, Rules::default(), "").map_err(failed(pool))?;
        }
        let connect = |name: &str, node| Sender::connect(options_at(&testbed, node), name).map_err(failed(name));
        let camera = |number| connect(&format!("camera-{number}"), number % arguments.camera_nodes);
        let cameras = (0..arguments.keys).map(camera).collect::<Result<_, _>>()?;
        Ok(OrderedBench { arguments, cameras, hoarder: connect(HOARDER, 0)?, testbed })
    }

    fn compare(&self, row: Row) -> Result<Vec<String>, BenchError> {
        // The first is the baseline.
        let (title, pools) = match row {
            Row::Live => ("live cameras: ordered, beside plain", [PLAIN, ORDERED]),
            Row::Stored => ("stored images: ordered, beside plain", [PLAIN, ORDERED]),
            Row::Backlog => ("stored images: with the backlog, beside without", [ORDERED, BACKLOGGED]),
        };
        let mut turns = Vec::new();
        for turn in 0..=usize::from(self.arguments.turns) {
            progress::stage(format!("{title}, turn {turn}"));
            let mut rates = [0.0; 2];
            std::thread::sleep(KEYS_FREED_AFTER);
            for side in rounds::order(turn, 2) {
                rates[side] = self.rate_of(pools[side], row == Row::Live)?;
            }
            turns.push(rates);
        }
        let cell = |figure: fn(&[f64; 2]) -> f64| {
            FigureSpread::new(turns[1..].iter().map(figure)).map(|spread| spread.text(0)).unwrap_or_default()
        };
        let percent = cell(|[baseline, rate]| 100.0 * rate / baseline);
        Ok(vec![title.to_owned(), percent, cell(|rates| rates[1]), cell(|rates| rates[0])])
    }

    /// One turn. It begins when the workers do, and ends with the last result of a camera.
    fn rate_of(&self, pool: &str, is_live: bool) -> Result<f64, BenchError> {
        if pool == BACKLOGGED {
            let missing = self.arguments.backlog.saturating_sub(self.testbed.waiting(pool)?);
            self.send(&self.hoarder, pool, (0..missing).map(|_| HOARDER.to_owned()), HOARDER_IN_FLIGHT)?;
        }
        if !is_live {
            self.send_frames(pool)?;
        }
        let stop = Arc::new(AtomicBool::new(false));
        let workers =
            (0..self.arguments.workers).map(|number| Ok(self.open_worker(pool, number)?.with_stop(stop.clone())));
        let workers: Vec<Worker> = workers.collect::<Result<_, BenchError>>()?;
        let reader = InboxReader::open(&self.testbed.options, RESULTS)?;
        let started = Instant::now();
        let work = |mut worker: Worker| worker.process(|job, _| Ok(self.outcome_of(job))).map_err(failed("a worker"));
        let (_, (_, ended)) = parallel::beside(
            |_| parallel::map(workers, work),
            || {
                let feed = |_: &AtomicBool| if is_live { self.send_frames(pool) } else { Ok(()) };
                let received = parallel::beside(feed, || self.receive(reader, pool != PLAIN));
                stop.store(true, Ordering::Release);
                received
            },
        )?;
        Ok((self.frames_each() * self.arguments.keys) as f64 / (ended - started).as_secs_f64())
    }

    fn open_worker(&self, pool: &str, number: u64) -> Result<Worker, BenchError> {
        let worker =
            Worker::open(options_at(&self.testbed, number), pool).map_err(failed(pool))?.with_optional_results();
        worker.with_results_to(pool, &[RESULTS.to_owned()]).map_err(failed(pool))
    }

    /// A frame's result has its name. The backlog's images have none.
    fn outcome_of(&self, job: &Job) -> Outcome {
        std::thread::sleep(Duration::from_millis(self.arguments.job_ms));
        if job.head.name == HOARDER { Outcome::done() } else { Outcome::result(job.head.name.clone().into_bytes()) }
    }

    fn frames_each(&self) -> u64 {
        self.arguments.images / self.arguments.keys
    }

    /// A frame is named CAMERA-NUMBER.
    fn send_frames(&self, pool: &str) -> Result<(), BenchError> {
        let in_flight = (IN_FLIGHT / self.arguments.keys) as usize;
        let send = |(camera, sender)| {
            self.send(sender, pool, (0..self.frames_each()).map(|frame| format!("{camera}-{frame}")), in_flight)
        };
        parallel::map(self.cameras.iter().enumerate(), send).map(drop)
    }

    fn send(
        &self,
        sender: &Sender,
        pool: &str,
        names: impl Iterator<Item = String>,
        in_flight: usize,
    ) -> Result<(), BenchError> {
        let submit = |name: String| {
            let image = Image::from_bytes(vec![7; self.arguments.size], &name).to([pool]);
            sender.start(image).map_err(BenchError::from_cause)
        };
        let wait = |pending: heliograph::PendingImage| pending.wait().map(drop).map_err(BenchError::from_cause);
        keep_in_flight(in_flight, names.map(submit), wait).map(drop)
    }

    /// Returns when the last result came.
    fn receive(&self, mut reader: InboxReader, is_ordered: bool) -> Result<Instant, BenchError> {
        let mut counts = vec![0; self.cameras.len()];
        let mut is_next = |name: &str| -> Option<bool> {
            let (camera, frame) = name.split_once('-')?;
            let count = counts.get_mut(camera.parse::<usize>().ok()?)?;
            *count += 1;
            Some(!is_ordered || frame.parse() == Ok(*count - 1_u64))
        };
        reader.take(self.frames_each() * self.arguments.keys, TIMEOUT, |_, name, _| is_next(name) == Some(true))?;
        let ended = Instant::now();
        reader.close()?;
        Ok(ended)
    }
}

/// The options of a client that begins with this node, counted round the cluster.
fn options_at(testbed: &Testbed, node: u64) -> Options {
    let mut options = testbed.options.clone();
    options.nodes.rotate_left(node as usize % testbed.options.nodes.len());
    options
}
