//! The flags of `bench images`, and the loads and nodes that they describe.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::builder::ArgPredicate;
use clap::{ArgGroup, Args};
use cluster::ledger::bytes_of;
use proto::limits::CORES_MAX;

use crate::failure::{BenchError, failed};
use crate::harness::subject::ShapeArguments;
use crate::harness::testbed::{TestbedLayout, check_size};
use crate::measure::leader::LeaderRole;
use crate::measure::pace::Pace;
use crate::measure::steps::StepArguments;
use crate::traffic::gateway_access::Protocol;
use crate::traffic::http_inbox::DOWNLOADS_MAX;
use crate::traffic::stream::{Contents, StreamMode, StreamPlan};
use crate::values::{self, IN_FLIGHT_MAX, SizeRange, TypedFlags};

/// The most senders, receivers, or connections to gateways. Each takes threads.
const CLIENTS_MAX: u64 = 4096;
const SECONDS_MAX: f64 = 3600.0;
/// The default backlog is the smaller of these.
const BACKLOG_IMAGES: usize = 100_000;
const BACKLOG_BYTES: usize = 1 << 30;
/// How far senders may get ahead of receivers in a running cluster, or beside a backlog.
const LEAD_IMAGES_MAX: usize = 1024;
const LEAD_BYTES_MAX: usize = 64 << 20;

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("in_turns").multiple(true).conflicts_with_all(["nodes", "pool", "rules", "sealed"]))]
pub struct ImagesArguments {
    /// Client addresses of a running cluster; HELIO_KEY names the key. Without it, three nodes are started on this
    /// machine. In a running cluster, the inboxes get unique names, retain nothing, and are removed at the end, except
    /// after SIGKILL. Each adds three events to the audit trail.
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT,...")]
    pub nodes: Vec<String>,
    /// Size of each image, or a range such as 4K..1M, over which the sizes are spread on a logarithmic scale.
    #[arg(long, default_value = "64K", value_name = "SIZE", value_parser = SizeRange::parse)]
    pub size: SizeRange,
    /// Send the images of this directory instead, in turn.
    #[arg(long, value_name = "DIR")]
    pub pictures: Option<PathBuf>,
    /// Which ends run while the load is measured.
    #[arg(long, default_value = "both")]
    pub mode: StreamMode,
    /// The images that wait before --mode receive or drain. --mode send ends early when as many wait [default: 100,000,
    /// or fewer to stay within 1 GiB]
    #[arg(long, value_name = "N", value_parser = values::count::<usize>(100_000_000))]
    pub backlog: Option<usize>,
    /// How images are sent and received.
    #[arg(long, default_value = "native")]
    pub protocol: Protocol,
    /// With --nodes: the cluster's endpoints for HTTP or S3. If it has keys, HELIO_KEY must name a client's key, and
    /// for S3 its file `.s3` must lie beside it.
    #[arg(long, value_delimiter = ',', value_name = "URL,...")]
    pub endpoints: Vec<String>,
    /// Sessions that send at the same time.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = values::count::<usize>(CLIENTS_MAX))]
    pub senders: usize,
    /// Receivers; each image goes to one of them, in turn.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = values::count::<usize>(CLIENTS_MAX))]
    pub receivers: usize,
    /// Encrypt each image for its receiver, who opens it.
    #[arg(long)]
    pub sealed: bool,
    /// Images in flight of each sender; each number is measured by itself. With HTTP and S3, the receivers together
    /// download as many at once, up to 16. With --p99-below, --start-at or a backlog, only one load is the default.
    #[arg(long, value_delimiter = ',', default_value = "1,64", value_name = "N,...")]
    #[arg(value_parser = values::count::<usize>(IN_FLIGHT_MAX))]
    #[arg(default_value_if("mode", "receive", "16"), default_value_if("mode", "drain", "64"))]
    #[arg(default_value_if("p99_below", ArgPredicate::IsPresent, "64"))]
    #[arg(default_value_if("start_at", ArgPredicate::IsPresent, "64"))]
    pub in_flight: Vec<usize>,
    /// Send this many images a second, however long they take. Latencies then count from the moment at which each was
    /// due.
    #[arg(long, value_name = "N")]
    pub rate: Option<f64>,
    /// How long to measure each load, after a warm-up of a quarter of that time.
    #[arg(long, default_value_t = 4.0, value_name = "SECONDS", value_parser = values::seconds(0.1..=SECONDS_MAX))]
    pub seconds: f64,
    #[command(flatten)]
    pub shape: ShapeArguments,
    /// As --bare, but with the keys that `helio keys init --nodes 3 --dir DIR` made.
    #[arg(long, value_name = "DIR", conflicts_with = "as_deployed", help_heading = "Started nodes")]
    pub keys: Option<PathBuf>,
    /// As --bare, but with the default history.
    #[arg(long, conflicts_with = "as_deployed", help_heading = "Started nodes")]
    pub history: bool,
    /// Directory for the data of started nodes, and for measuring the speed of the disk.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    #[arg(help_heading = "Started nodes")]
    pub dir: PathBuf,
    /// Cores of each started node.
    #[arg(long, value_name = "N", value_parser = values::count::<u16>(CORES_MAX as u64))]
    #[arg(conflicts_with = "as_deployed", help_heading = "Started nodes")]
    pub cores: Option<u16>,
    /// Choose the receivers so that the leader is their `home` (it takes, stores and delivers their images), a `holder`
    /// of the second copy, or `neither`. Otherwise that is chance.
    #[arg(long, value_name = "ROLE", conflicts_with_all = ["pool", "rules"], hide_possible_values = true)]
    #[arg(help_heading = "Started nodes")]
    pub leader: Option<LeaderRole>,
    /// Run the nodes with this `helio`, to compare versions.
    #[arg(long, value_name = "PROGRAM", conflicts_with = "nodes", help_heading = "Started nodes")]
    pub helio: Option<PathBuf>,
    /// Also start nodes of this `helio`, and measure the builds in alternating turns. May be repeated.
    #[arg(long, value_name = "PROGRAM", group = "in_turns", help_heading = "Comparisons")]
    pub beside: Vec<PathBuf>,
    /// Add a sender of 100 images of 4 KiB a second at the same node, and report its latency. This measures in turns,
    /// and the costs for each image include that sender's work.
    #[arg(long, group = "in_turns", help_heading = "Comparisons")]
    pub light_sender: bool,
    /// With --beside or --light-sender: turns of each build, of --seconds each. Without --leader, they go through the
    /// leader's three roles.
    #[arg(long, default_value_t = 9, value_name = "N", help_heading = "Comparisons")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=999))]
    pub turns: u16,
    /// Compare a pool and its workers with an ordered inbox and its receiver: the rate, and the time until an idle one
    /// has an image.
    #[arg(long, conflicts_with_all = ["senders", "receivers", "sealed", "in_flight", "rate", "html"])]
    #[arg(help_heading = "Comparisons")]
    pub pool: bool,
    /// Workers of that pool.
    #[arg(long, default_value_t = 16, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    #[arg(help_heading = "Comparisons")]
    pub workers: u16,
    /// Compare sending through a route of this many rules with sending the same images directly.
    #[arg(long, value_name = "N", conflicts_with_all = ["pool", "receivers", "sealed", "rate", "html"])]
    #[arg(help_heading = "Comparisons")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=256))]
    pub rules: Option<u16>,
    #[command(flatten)]
    pub steps: StepArguments,
}

impl ImagesArguments {
    /// Whether builds are measured in turns.
    pub fn has_turns(&self) -> bool {
        self.light_sender || !self.beside.is_empty()
    }

    pub fn refuse_unused(&self, typed: &TypedFlags<'_>) -> Result<(), BenchError> {
        let starts_nodes = self.nodes.is_empty();
        let is_native = self.protocol == Protocol::Native;
        let is_comparison = self.pool || self.rules.is_some() || self.has_turns();
        let of_plain_runs = ["mode", "protocol", "p99_below", "start_at", "html", "interval_log"];
        typed.only_if(starts_nodes, &["bare", "as_deployed", "keys", "history", "dir", "cores"], "with --nodes")?;
        typed.only_if(!starts_nodes, &["start_at", "endpoints"], "without --nodes")?;
        typed.only_if(!is_comparison, &of_plain_runs, "with --pool, --rules, --beside or --light-sender")?;
        typed.only_if(self.pool, &["workers"], "without --pool")?;
        typed.only_if(self.has_turns(), &["turns"], "without --beside or --light-sender")?;
        typed.only_if(self.pictures.is_none(), &["size"], "with --pictures")?;
        typed.only_if(!is_native, &["endpoints"], "without --protocol http or s3")?;
        typed.only_if(is_native, &["sealed"], "with HTTP or S3")?;
        typed.only_if(self.mode != StreamMode::Both, &["backlog"], "without --mode send, receive or drain")?;
        typed.only_if(!self.mode.begins_with_backlog(), &["seconds", "p99_below"], "while a backlog is received")?;
        if self.mode == StreamMode::Receive {
            typed.only_if(false, &["rate", "senders"], "with --mode receive")?;
            typed.only_if(!is_native, &["in_flight"], "on native receivers")?;
        }
        Ok(())
    }

    /// Checks the values that depend on each other, and the files for the results.
    pub fn check(&self) -> Result<(), BenchError> {
        if self.rate.is_some_and(|rate| !(0.001..=1e9).contains(&rate)) {
            return Err("--rate must be between 0.001 and 1e9; leave it out to send as fast as possible".into());
        }
        if self.nodes.is_empty() {
            check_size(self.size.max)?;
        }
        if self.protocol != Protocol::Native {
            let in_flight = self.in_flight.iter().copied().max().unwrap_or(1);
            if !self.nodes.is_empty() && self.endpoints.is_empty() {
                return Err("HTTP and S3 need the cluster's URLs, as in --endpoints https://10.0.0.1:7480".into());
            }
            if (self.senders * in_flight) as u64 > CLIENTS_MAX {
                return Err(format!("--senders times --in-flight: at most {CLIENTS_MAX} connections").into());
            }
            if self.mode == StreamMode::Receive && in_flight > DOWNLOADS_MAX {
                return Err(format!("--in-flight: a key may download at most {DOWNLOADS_MAX} images at once").into());
            }
        }
        self.steps.prepare(&self.paces())
    }

    pub fn paces(&self) -> Vec<Pace> {
        // The backlog's last image ends such a load.
        let duration =
            Duration::from_secs_f64(if self.mode.begins_with_backlog() { SECONDS_MAX } else { self.seconds });
        self.in_flight.iter().map(|&in_flight| Pace { in_flight, rate: self.rate, duration }).collect()
    }

    pub fn plan(&self, contents: &Contents, receivers: &[String], pace: Pace) -> StreamPlan {
        let mean = mean_bytes(contents).max(1);
        let mut plan = StreamPlan::new(contents.clone(), receivers, pace.in_flight, pace.duration);
        if self.mode != StreamMode::Both {
            plan.backlog = self.backlog.unwrap_or((BACKLOG_BYTES / mean).clamp(1, BACKLOG_IMAGES));
        }
        if !self.nodes.is_empty() || self.mode == StreamMode::Drain {
            plan.lead_max = Some(LEAD_IMAGES_MAX.min(LEAD_BYTES_MAX / mean));
        }
        StreamPlan { senders: self.senders, rate: pace.rate, mode: self.mode, ..plan }
    }

    /// The nodes to start. They run `program`, or else this executable.
    pub fn layout(&self, program: Option<&Path>) -> Result<TestbedLayout, BenchError> {
        let shape = ShapeArguments { bare: self.shape.bare || self.history || self.keys.is_some(), ..self.shape };
        let mut layout = shape.layout(&self.dir, self.cores)?.run_by(program)?;
        layout.setup.keys = self.keys.as_ref().map(std::path::absolute).transpose().map_err(failed("--keys"))?;
        layout.setup.has_history |= self.history;
        if self.senders > 1 {
            // They share one key, but stand for clients with a key each.
            layout.setup.settings.push("client_percent = 100".to_owned());
        }
        Ok(layout)
    }

    /// The images to send: photographs of a directory, or bytes that cannot be compressed.
    pub fn contents(&self) -> Result<Contents, BenchError> {
        let Some(folder) = &self.pictures else {
            return Ok(Arc::new((0..).zip(self.size.sizes()).map(|(seed, bytes)| bytes_of(seed, bytes)).collect()));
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
}

pub fn mean_bytes(contents: &Contents) -> usize {
    contents.iter().map(|content| content.len()).sum::<usize>() / contents.len()
}
