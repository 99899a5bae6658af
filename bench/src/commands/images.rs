//! `bench images`: how fast images are accepted and delivered, what each of them costs, and whether all arrived as they should.

pub mod builds;
mod counts;
mod pool;
mod routes;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ::disk::baseline::{BaselineFile, flush_baseline};
use clap::{ArgGroup, Args};
use cluster::Shape;
use hdrhistogram::Histogram;
use heliograph::{Client, Options};
use seal::Keys;
use serde_json::{Value, json};

use self::counts::KernelCounters;
use crate::failure::{BenchError, failed};
use crate::harness::keys;
use crate::harness::names::{InboxKind, RunNames};
use crate::harness::testbed::{AS_DEPLOYED, Testbed, TestbedLayout};
use crate::measure::ceiling::{self, Blocks};
use crate::measure::leader::{self, LeaderCounters, LeaderRole};
use crate::measure::load::{self, CpuLoad, CpuSnapshot};
use crate::measure::threads::ThreadTimes;
use crate::measure::{loopback, system_calls};
use crate::parallel;
use crate::report::chart::LineStyle;
use crate::report::numbers::{PERCENTILES, at_us, measured_us, percentiles_json, print_table, round, shown};
use crate::report::{output, page, progress, shape};
use crate::traffic::stream::{self, Contents, StreamOutcome, StreamPlan};

/// Durable writes of each baseline.
const FLUSH_SAMPLES: usize = 300;
/// How long the baseline measures round trips.
const ROUND_TRIP_TIME: Duration = Duration::from_millis(500);
/// Hops between processes that a small image waits for: sender, ingest, holder, leader, follower, leader, ingest, sender.
const HOPS: f64 = 7.0;
/// Durable writes of 1 MiB that are under way while the disk's limit is measured, and for how long.
const LIMIT_WRITERS: usize = 8;
const LIMIT_TIME: Duration = Duration::from_millis(400);
/// The longest that the ceiling is measured after each step.
const CEILING_TIME: Duration = Duration::from_secs(2);
/// Copies of each image, by default.
const COPIES: f64 = 2.0;
/// How far senders may get ahead of receivers in a running cluster, beyond twice the images in flight.
const BACKLOG_IMAGES_MAX: usize = 1024;
const BACKLOG_BYTES_MAX: usize = 64 << 20;
/// What JSON calls the figures of `ImagesStep::costs`.
const COST_KEYS: [&str; 5] = ["node_cpu_us", "client_cpu_us", "disk_writes", "disk_flushes", "packets"];

/// `bench images`. Exit code 1 if an image was lost, changed, or came twice or out of order.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("in_turns").multiple(true).conflicts_with_all(["nodes", "pool", "rules", "sealed", "html"]))]
pub struct ImagesArguments {
    /// Client addresses of a running cluster; HELIO_KEY names the key. Without it, three nodes are started on this
    /// machine. In a running cluster, the inboxes get unique names, retain nothing, and are removed at the end, except
    /// after SIGKILL. Each adds three events to the audit trail.
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT,...")]
    nodes: Vec<String>,
    /// Size of each image.
    #[arg(long, default_value_t = 65_536, value_name = "SIZE", value_parser = proto::units::size::<usize>)]
    size: usize,
    /// Send the images of this directory instead, in turn.
    #[arg(long, value_name = "DIR")]
    pictures: Option<PathBuf>,
    /// Sessions that send at the same time.
    #[arg(long, default_value_t = 1, value_name = "N")]
    senders: usize,
    /// Receivers; each image goes to one of them, in turn.
    #[arg(long, default_value_t = 1, value_name = "N")]
    receivers: usize,
    #[arg(long, help = AS_DEPLOYED, conflicts_with_all = ["nodes", "keys", "history", "cores"])]
    #[arg(help_heading = "Started nodes")]
    as_deployed: bool,
    /// Encrypt all connections of the started nodes, with the keys that `helio keys init --nodes 3 --dir DIR` made.
    #[arg(long, value_name = "DIR", conflicts_with = "nodes", help_heading = "Started nodes")]
    keys: Option<PathBuf>,
    /// Leave the default history of the started nodes on. They may then fill three tenths of the disk.
    #[arg(long, conflicts_with = "nodes", help_heading = "Started nodes")]
    history: bool,
    /// Encrypt each image for its receiver, who opens it.
    #[arg(long)]
    sealed: bool,
    /// Compare a pool and its workers with an ordered inbox and its receiver: the rate, and the time until an idle one has an image.
    #[arg(long, conflicts_with_all = ["senders", "receivers", "sealed", "in_flight", "rate", "html"])]
    #[arg(help_heading = "Comparisons")]
    pool: bool,
    /// Workers of that pool.
    #[arg(long, default_value_t = 16, value_name = "N", requires = "pool", value_parser = clap::value_parser!(u16).range(1..=256))]
    #[arg(help_heading = "Comparisons")]
    workers: u16,
    /// Compare sending through a route of this many rules with sending the same images directly.
    #[arg(long, value_name = "N", conflicts_with_all = ["pool", "receivers", "sealed", "rate", "html"])]
    #[arg(help_heading = "Comparisons")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=256))]
    rules: Option<u16>,
    /// Images in flight of each sender; each number is measured by itself.
    #[arg(long, value_delimiter = ',', default_value = "1,64", value_name = "N,...")]
    in_flight: Vec<usize>,
    /// Send this many images a second, however long they take. Latencies then count from the moment at which each was due.
    #[arg(long, value_name = "N")]
    rate: Option<f64>,
    /// How long to measure each number, after a warm-up of a quarter of that time.
    #[arg(long, default_value_t = 4.0, value_name = "SECONDS", value_parser = proto::units::seconds)]
    seconds: f64,
    /// Directory for the data of started nodes, and for measuring the speed of the disk.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    #[arg(help_heading = "Started nodes")]
    dir: PathBuf,
    /// Cores of each started node.
    #[arg(long, default_value_t = 1, value_name = "N", help_heading = "Started nodes")]
    cores: u16,
    /// Choose the receivers so that the leader is their `home` (it takes, stores and delivers their images), a `holder`
    /// of the second copy, or `neither`. Otherwise that is chance.
    #[arg(long, value_name = "ROLE", conflicts_with_all = ["pool", "rules"], hide_possible_values = true)]
    #[arg(help_heading = "Started nodes")]
    leader: Option<LeaderRole>,
    /// Run the nodes with this `helio`, to compare versions.
    #[arg(long, value_name = "PROGRAM", conflicts_with = "nodes", help_heading = "Started nodes")]
    helio: Option<PathBuf>,
    /// Also start nodes of this `helio`, and measure the builds in alternating turns. May be repeated.
    #[arg(long, value_name = "PROGRAM", group = "in_turns", help_heading = "Comparisons")]
    beside: Vec<PathBuf>,
    /// Add a sender of 100 images of 4 KiB a second at the same node, and report its latency. This measures in turns,
    /// and the costs for each image include that sender's work.
    #[arg(long, group = "in_turns", help_heading = "Comparisons")]
    light_sender: bool,
    /// With --beside or --light-sender: turns of each build, of --seconds each. Without --leader, they go through the
    /// leader's three roles.
    #[arg(long, default_value_t = 9, value_name = "N", requires = "in_turns", help_heading = "Comparisons")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=999))]
    turns: u16,
    /// Print JSON.
    #[arg(long, help_heading = "Output")]
    json: bool,
    /// Also write a page with the latency curves.
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    html: Option<PathBuf>,
}

/// The physical costs, measured in the same minute as the step: p50 in microseconds.
struct PhysicalCosts {
    image_write: f64,
    log_write: f64,
    hop: f64,
    /// The mean time of the ceiling, with one in flight.
    model: f64,
    /// Not a latency: the disk's durable write bandwidth.
    disk_mb_per_second: f64,
}

struct ImagesStep {
    in_flight: usize,
    outcome: StreamOutcome,
    seconds: f64,
    spent: KernelCounters,
    threads: ThreadTimes,
    leader: Option<leader::LeaderCost>,
    /// The nodes' system calls for each image.
    system_calls: Option<f64>,
    /// The ceiling, in images per second.
    ceiling: f64,
    fresh_ceiling: Option<f64>,
    load: CpuLoad,
}

impl ImagesArguments {
    /// Whether `turns` measures this.
    pub fn has_turns(&self) -> bool {
        self.light_sender || !self.beside.is_empty()
    }

    fn check(&self) -> Result<(), BenchError> {
        if self.rate.is_some_and(|rate| rate.is_nan() || rate <= 0.0) {
            return Err(BenchError::Check(
                "--rate must be above 0; leave it out to send as fast as possible".to_owned(),
            ));
        }
        Ok(())
    }
}

/// Measures and prints.
pub fn run(arguments: &ImagesArguments) -> Result<(), BenchError> {
    arguments.check()?;
    let contents = read_images(arguments)?;
    let (started, options) = subject(arguments)?;
    let shape = match &started {
        Some(started) => started.shape,
        None => shape::of_cluster(&options).map_err(failed("--nodes"))?,
    };
    let names = match started {
        Some(_) => RunNames::fixed(&options)?,
        None => RunNames::temporary(&options, shape.has_history)?,
    };
    let processes = load::own_and(&started.as_ref().map(Testbed::process_ids).unwrap_or_default());
    if arguments.pool {
        pool::compare(&options, &names, shape, &contents, arguments.workers, arguments.seconds, arguments.json)?;
    } else {
        measure(arguments, &options, &names, shape, &contents, &processes)?;
    }
    names.remove()
}

/// Measures with ordered inboxes. `processes` are this process and the nodes that it started.
fn measure(
    arguments: &ImagesArguments,
    options: &Options,
    names: &RunNames,
    shape: Shape,
    contents: &Contents,
    processes: &[u32],
) -> Result<(), BenchError> {
    let mean = contents.iter().map(|content| content.len()).sum::<usize>() / contents.len();
    let mut client = Client::new(options.clone()).map_err(BenchError::from_cause)?;
    let receivers = leader::receivers(&mut client, names, arguments.receivers.max(1), arguments.leader)?;
    let keys = if arguments.sealed { Some(Arc::new(Keys::generate())) } else { None };
    let public = keys.as_ref().map(|keys| keys.public());
    for name in &receivers {
        names.register(name, public.as_deref().map_or(InboxKind::Ordered, InboxKind::Sealed))?;
    }
    let backlog_max =
        if arguments.nodes.is_empty() { None } else { Some(BACKLOG_IMAGES_MAX.min(BACKLOG_BYTES_MAX / mean.max(1))) };
    let plan_of =
        |in_flight| StreamPlan { keys: keys.clone(), backlog_max, ..plan(arguments, contents, &receivers, in_flight) };
    if let Some(rules) = arguments.rules {
        let plans = Vec::from_iter(arguments.in_flight.iter().copied().map(plan_of));
        return routes::compare(options, names, shape, &plans, rules, arguments.json);
    }
    let mut steps = Vec::new();
    for &in_flight in &arguments.in_flight {
        progress::stage(format!("step {} of {}: {in_flight} in flight", steps.len() + 1, arguments.in_flight.len()));
        let plan = plan_of(in_flight);
        stream::warm_up(options, &plan)?;
        let leader = LeaderCounters::now(options);
        let threads = ThreadTimes::now(&processes[1..]);
        let before = CpuSnapshot::now(processes);
        let counts = KernelCounters::now(&processes[1..], &arguments.dir);
        let begin = Instant::now();
        let outcome = stream::run(options, &plan)?;
        let seconds = outcome.times.last().map_or(begin.elapsed(), |last| *last).as_secs_f64();
        let spent = KernelCounters::now(&processes[1..], &arguments.dir).since(counts);
        let threads = ThreadTimes::now(&processes[1..]).since(&threads);
        let load = before.until(CpuSnapshot::now(processes));
        let images = outcome.times.len().max(1) as f64;
        let leader = leader.and_then(|before| LeaderCounters::now(options)?.since(before, &threads, images));
        let counted = || stream::run(options, &StreamPlan { duration: plan.duration / 2, ..plan.clone() });
        let system_calls = match system_calls::during(&processes[1..], counted) {
            Some((calls, outcome)) => Some(round(calls as f64 / outcome?.times.len().max(1) as f64)),
            None => None,
        };
        let window = plan.in_flight.saturating_mul(plan.senders);
        let time = plan.duration.min(CEILING_TIME);
        let ceiling_on =
            |blocks| ceiling::rate(&arguments.dir, blocks, mean, window, time).map_err(failed("the ceiling"));
        let ceiling = ceiling_on(Blocks::Written)?;
        let fresh_ceiling = if shape.has_history { Some(ceiling_on(Blocks::Fresh)?) } else { None };
        steps.push(ImagesStep {
            in_flight: plan.in_flight,
            outcome,
            seconds,
            spent,
            threads,
            leader,
            system_calls,
            ceiling,
            fresh_ceiling,
            load,
        });
    }
    progress::stage("the baseline");
    let costs = baseline(&arguments.dir, mean)?;
    let report = ImagesReport { arguments, shape, mean, costs, steps };
    output::write_file(arguments.html.as_deref(), || report.html())?;
    if arguments.json {
        shape::print_json(shape, report.json());
    } else {
        report.print();
    }
    let check =
        |step: &ImagesStep| step.outcome.audit.check().map_err(failed(&format!("{} in flight", step.in_flight)));
    report.steps.iter().try_for_each(check)
}

fn plan(arguments: &ImagesArguments, contents: &Contents, receivers: &[String], in_flight: usize) -> StreamPlan {
    let duration = Duration::from_secs_f64(arguments.seconds.clamp(0.1, 3600.0));
    let plan = StreamPlan::new(contents.clone(), receivers, in_flight, duration);
    StreamPlan { senders: arguments.senders.max(1), rate: arguments.rate, ..plan }
}

/// The images to send: photographs of a folder, or bytes that cannot be compressed.
fn read_images(arguments: &ImagesArguments) -> Result<Contents, BenchError> {
    let Some(folder) = &arguments.pictures else {
        return Ok(stream::noise(16, arguments.size));
    };
    let name = folder.display().to_string();
    let mut paths: Vec<_> = fs::read_dir(folder)
        .map_err(failed(&name))?
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| {
            path.extension().is_some_and(|end| ["jpg", "jpeg", "png", "webp"].iter().any(|image| end == *image))
        })
        .collect();
    paths.sort();
    let read = |path: &PathBuf| fs::read(path).map(Arc::new).map_err(failed(&path.display().to_string()));
    let contents: Vec<Arc<Vec<u8>>> = paths.iter().map(read).collect::<Result<_, _>>()?;
    if contents.is_empty() {
        Err(BenchError::Check(format!("{name}: has no .jpg, .png or .webp files")))
    } else {
        Ok(Arc::new(contents))
    }
}

fn subject(arguments: &ImagesArguments) -> Result<(Option<Testbed>, Options), BenchError> {
    if !arguments.nodes.is_empty() {
        let options = keys::options_for(&arguments.nodes);
        crate::report::incidents::watch_running(&options);
        return Ok((None, options));
    }
    let testbed = start(arguments, arguments.helio.as_deref())?;
    let options = testbed.options.clone();
    Ok((Some(testbed), options))
}

/// Starts nodes that run `program`, or else this executable.
fn start(arguments: &ImagesArguments, program: Option<&Path>) -> Result<Testbed, BenchError> {
    let mut layout = TestbedLayout::new(&arguments.dir, arguments.cores)?.run_by(program)?;
    layout.setup.keys = arguments.keys.as_ref().map(std::path::absolute).transpose().map_err(failed("--keys"))?;
    layout.setup.has_history = arguments.history;
    layout.deployed(arguments.as_deployed).start()
}

fn baseline(dir: &Path, image_bytes: usize) -> Result<PhysicalCosts, BenchError> {
    let blocks = image_bytes.div_ceil(4096).clamp(1, 256) * 4096;
    let p50 = |bytes| {
        let samples = flush_baseline(dir, bytes, FLUSH_SAMPLES).map_err(failed("disk baseline"))?;
        Ok::<f64, BenchError>(samples.percentile(50.0).as_secs_f64() * 1e6)
    };
    let trips = loopback::round_trips(ROUND_TRIP_TIME).map_err(failed("loopback baseline"))?;
    let model = 1e6 / ceiling::rate(dir, Blocks::Written, blocks, 1, LIMIT_TIME).map_err(failed("the ceiling"))?;
    let disk_mb_per_second = disk_limit(dir).map_err(failed("the disk's limit"))?;
    Ok(PhysicalCosts {
        image_write: p50(blocks)?,
        log_write: p50(4096)?,
        hop: at_us(&trips, 50.0) / 2.0,
        model,
        disk_mb_per_second,
    })
}

/// Megabytes a second that the disk writes durably, to blocks that were written before.
fn disk_limit(dir: &Path) -> Result<f64, BenchError> {
    let files = (0..LIMIT_WRITERS).map(|_| BaselineFile::new(dir, 1 << 20).map_err(BenchError::from_cause));
    let mut files = files.collect::<Result<Vec<_>, _>>()?;
    let begin = Instant::now();
    let write = |file: &mut BaselineFile| {
        let mut writes = 0u32;
        while begin.elapsed() < LIMIT_TIME {
            file.write().map_err(BenchError::from_cause)?;
            writes += 1;
        }
        Ok(f64::from(writes) * f64::from(1 << 20) / 1e6 / begin.elapsed().as_secs_f64())
    };
    // The files are removed only when all have ended.
    Ok(parallel::map(&mut files, write)?.into_iter().sum())
}

impl ImagesStep {
    fn count(&self) -> f64 {
        self.outcome.times.len().max(1) as f64
    }

    fn per_second(&self) -> f64 {
        self.outcome.times.len() as f64 / self.seconds.max(1e-9)
    }

    fn megabytes(&self) -> f64 {
        self.outcome.bytes as f64 / 1e6 / self.seconds.max(1e-9)
    }

    fn costs(&self) -> [f64; 5] {
        self.spent.each(self.count())
    }
}

struct ImagesReport<'a> {
    arguments: &'a ImagesArguments,
    shape: Shape,
    mean: usize,
    costs: PhysicalCosts,
    steps: Vec<ImagesStep>,
}

impl ImagesReport<'_> {
    /// The lower bound of the latency: one durable write of the image, one of the log, and the hops.
    fn least_us(&self) -> f64 {
        self.costs.image_write + self.costs.log_write + HOPS * self.costs.hop
    }

    fn ratio(&self, step: &ImagesStep) -> f64 {
        at_us(&step.outcome.accepted, 50.0) / self.least_us().max(1e-9)
    }

    /// The part of the disk's limit that all copies of the images take.
    fn disk_share(&self, step: &ImagesStep) -> f64 {
        COPIES * step.megabytes() / self.costs.disk_mb_per_second.max(1e-9)
    }

    /// The figures of `ImagesStep::costs` that were measured. This machine's counters say nothing about a running
    /// cluster.
    fn measured_costs(&self, step: &ImagesStep) -> [Option<f64>; 5] {
        let KernelCounters { cpu_ticks, client_ticks, writes, packets, .. } = step.spent;
        let is_local = self.arguments.nodes.is_empty();
        // A disk without a volatile cache counts writes, and really has no flushes.
        let has_disk = is_local && writes > 0;
        let is_measured = [cpu_ticks > 0, client_ticks > 0, has_disk, has_disk, is_local && packets > 0];
        let costs = step.costs();
        std::array::from_fn(|index| (is_measured[index] && !step.outcome.times.is_empty()).then_some(costs[index]))
    }

    fn print(&self) {
        shape::print(self.shape);
        say!("images of {} bytes on average; latencies in milliseconds", self.mean);
        let head = ["in flight", "", "images/s", "MB/s", "p50", "p90", "p99", "p99.9", "max"];
        let row = |step: &ImagesStep, what: &str, found: &Histogram<u64>| {
            let mut row = vec![step.in_flight.to_string(), what.to_owned()];
            row.extend([step.per_second(), step.megabytes()].map(|rate| shown(Some(rate), 0)));
            let ms = |percentile| shown(measured_us(found, percentile).map(|us| us / 1e3), 2);
            row.extend(PERCENTILES.map(|(_, percentile)| ms(percentile)));
            row
        };
        let rows = self.steps.iter().flat_map(|step| {
            [row(step, "accepted", &step.outcome.accepted), row(step, "delivered", &step.outcome.delivered)]
        });
        print_table(&head, rows);
        let head = [
            "for each image",
            "node CPU us",
            "s for 1 GB",
            "client CPU us",
            "disk writes",
            "flushes",
            "packets",
            "system calls",
            "own CPU",
            "others",
            "audit",
        ];
        let rows = self.steps.iter().map(|step| {
            let mut row = vec![format!("{} in flight", step.in_flight)];
            let costs = self.measured_costs(step);
            row.extend(costs.map(|cost| shown(cost, 1)));
            row.insert(2, shown(costs[0].map(|us| us * 1e3 / self.mean as f64), 1));
            row.push(shown(step.system_calls, 1));
            row.extend([format!("{:.0}%", step.load.ours * 100.0), step.load.others_percent()]);
            row.push(step.outcome.audit.cell());
            row
        });
        print_table(&head, rows);
        for step in &self.steps {
            step.threads.print(&format!("threads, {} in flight", step.in_flight), step.count());
            if let Some(cost) = step.leader {
                cost.print();
            }
        }
        let PhysicalCosts { image_write, log_write, hop, disk_mb_per_second, .. } = self.costs;
        say!(
            "baseline: durable write of an image {image_write:.0} us, of the log {log_write:.0} us, one hop over loopback {hop:.0} us"
        );
        for step in &self.steps {
            let percent = step.per_second() / step.ceiling * 100.0;
            say!(
                "{} in flight: {percent:.0} % of the ceiling, which only transfers and writes: {:.0} images/s",
                step.in_flight,
                step.ceiling
            );
            if let Some(fresh) = step.fresh_ceiling {
                let percent = step.per_second() / fresh * 100.0;
                say!("and {percent:.0} % of that on fresh blocks, as a history fills them: {fresh:.0} images/s");
            }
        }
        let share =
            |step: &ImagesStep| format!("{:.0} % with {} in flight", self.disk_share(step) * 100.0, step.in_flight);
        let shares: Vec<String> = self.steps.iter().map(share).collect();
        say!("the disk writes {disk_mb_per_second:.0} MB/s durably; {COPIES} copies take {}", shares.join(", "));
        for step in self.steps.iter().filter(|step| step.in_flight <= 1) {
            let least = self.least_us();
            let found = at_us(&step.outcome.accepted, 50.0);
            say!("1 in flight: p50 {found:.0} us; image write + log write + {HOPS} hops take {least:.0} us");
        }
    }

    fn json(&self) -> Value {
        let steps = self.steps.iter().map(|step| {
            let [cpu, client, writes, flushes, packets] = step.costs().map(round);
            // Programs rely on these fields being numbers.
            // So `unmeasured` lists the costs that could not be measured. Latencies with a `count` of 0 also stay
            // numbers, and every other unmeasured figure is null.
            let costs = COST_KEYS.into_iter().zip(self.measured_costs(step));
            let unmeasured = Vec::from_iter(costs.filter(|(_, cost)| cost.is_none()).map(|(key, _)| key));
            json!({
                "in_flight": step.in_flight, "images_per_second": round(step.per_second()),
                "mb_per_second": round(step.megabytes()), "accepted": percentiles_json(&step.outcome.accepted),
                "delivered": percentiles_json(&step.outcome.delivered), "ratio_to_baseline": round(self.ratio(step)),
                "each": { "node_cpu_us": cpu, "client_cpu_us": client, "disk_writes": writes, "disk_flushes": flushes, "packets": packets,
                    "node_system_calls": step.system_calls, "node_threads": step.threads.json(step.count()) },
                "unmeasured": unmeasured,
                "audit": step.outcome.audit.json(),
                "ceiling_per_second": round(step.ceiling), "ceiling_share": (step.per_second() / step.ceiling * 1e3).round() / 1e3,
                "leader": step.leader.map(leader::LeaderCost::json),
                "fresh_ceiling_per_second": step.fresh_ceiling.map(round),
                "load": step.load.json(), "disk_share": (self.disk_share(step) * 1e3).round() / 1e3,
            })
        });
        json!({
            "mean_bytes": self.mean, "senders": self.arguments.senders, "receivers": self.arguments.receivers,
            "rate": self.arguments.rate,
            "baseline": { "image_write_us": round(self.costs.image_write), "log_write_us": round(self.costs.log_write),
                "hop_us": round(self.costs.hop), "bare_model_us": round(self.costs.model),
                "disk_mb_per_second": round(self.costs.disk_mb_per_second) },
            "steps": steps.collect::<Vec<_>>(),
        })
    }

    fn html(&self) -> String {
        let curves = self.steps.iter().enumerate().flat_map(|(color, step)| {
            let style = |what, is_dashed| LineStyle {
                label: format!("{} in flight, {what}", step.in_flight),
                color,
                is_dashed,
            };
            [(style("accepted", false), &step.outcome.accepted), (style("delivered", true), &step.outcome.delivered)]
        });
        let head = ["in flight", "images/s", "MB/s", "node CPU us", "disk writes", "flushes", "packets", "audit"];
        let rows = self.steps.iter().map(|step| {
            let [cpu, _, writes, flushes, packets] = self.measured_costs(step);
            let mut row = vec![step.in_flight.to_string()];
            row.extend([Some(step.per_second()), Some(step.megabytes()), cpu].map(|figure| shown(figure, 0)));
            row.extend([writes, flushes, packets].map(|figure| shown(figure, 1)));
            row.push(step.outcome.audit.to_string());
            row
        });
        let remarks = [
            format!("Shape: {}", self.shape),
            format!(
                "Baseline: durable write of an image {:.0} us, of the log {:.0} us, one hop {:.0} us.",
                self.costs.image_write, self.costs.log_write, self.costs.hop
            ),
        ];
        let title = format!("Images of {} bytes on average", self.mean);
        page::html(&title, &[page::percentile_chart(curves)], &head, &Vec::from_iter(rows), &remarks)
    }
}
