//! `bench failover --slow`: the latencies of a steady load while one node is slow, compared with those of the same
//! cluster while healthy.
//!
//! Every node is the home of one receiver, whose sender is connected to it. So the slow node has clients, too.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use clap::ValueEnum;
use cluster::Shape;
use cluster::drive::Volume;
use cluster::nodes::NodeLocation;
use hdrhistogram::Histogram;
use heliograph::Options;
use serde_json::json;

use crate::failure::{BenchError, failed};
use crate::harness::namespace;
use crate::harness::subject::ShapeArguments;
use crate::harness::testbed::{Testbed, TestbedLayout};
use crate::parallel;
use crate::report::numbers::{at_us, histogram, name_of, percentiles_json, print_table, round};
use crate::report::{progress, shape};
use crate::traffic::audit::DeliveryAudit;
use crate::traffic::stream::{self, StreamPlan};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Images flow for this long before anything is timed or slowed.
const WARM_UP: Duration = Duration::from_secs(1);
/// The time that the cluster gets to avoid the slow node.
const GRACE: Duration = Duration::from_secs(5);
/// p99 may be this many times the healthy one.
const GOAL: f64 = 3.0;
const PAUSE: Duration = Duration::from_millis(250);
const BETWEEN_PAUSES: Duration = Duration::from_millis(20);
const FLUSH: Duration = Duration::from_millis(100);
/// The file of each drive is sparse.
const DRIVE_BYTES: u64 = 2 << 30;

/// How a node is slowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Slowdown {
    /// Its process runs 20 ms of every 270.
    Pauses,
    /// Its disk takes 100 ms for each durable write. Needs root: all nodes run on ext4 over FUSE.
    Disk,
}

/// The values of the `bench failover` flags with the same names.
pub struct SlowArguments {
    pub slow: Vec<Slowdown>,
    pub rate: u32,
    pub seconds: Duration,
    pub size: usize,
    pub in_flight: usize,
    pub dir: PathBuf,
    pub cores: Option<u16>,
    pub shape: ShapeArguments,
    pub json: bool,
}

/// What was measured in one phase.
struct SlowPhase {
    accepted: Histogram<u64>,
    delivered: Histogram<u64>,
    audit: DeliveryAudit,
}

struct SlowSeries {
    shape: Shape,
    victim: &'static str,
    slowdown: String,
    /// Whether the status reports this node as slow, and no other.
    is_marked: bool,
    healthy: SlowPhase,
    slowed: SlowPhase,
}

/// Parses `--seconds`.
pub fn duration(text: &str) -> Result<Duration, String> {
    let seconds = proto::units::seconds(text)?;
    if !(1.0..=3600.0).contains(&seconds) {
        return Err("must be between a second and an hour".to_owned());
    }
    Ok(Duration::from_secs_f64(seconds))
}

/// Measures and prints.
pub fn run(arguments: &SlowArguments) -> Result<(), BenchError> {
    if arguments.slow.contains(&Slowdown::Disk) {
        let needs = "a slow disk needs root and the program `unshare`; without them, use --slow pauses";
        namespace::enter_mounts(&[]).map_err(|_| needs)?;
    }
    let cases = arguments.slow.iter().flat_map(|&slowdown| [(slowdown, false), (slowdown, true)]);
    let series: Vec<SlowSeries> =
        cases.map(|(slowdown, leads)| measure(arguments, slowdown, leads)).collect::<Result<_, _>>()?;
    let mut audit = DeliveryAudit::default();
    for phase in series.iter().flat_map(|series| [&series.healthy, &series.slowed]) {
        audit.add(phase.audit);
    }
    print(arguments, &series, audit);
    audit.check()
}

/// Measures a new cluster: healthy, and then with its leader or a follower slowed.
fn measure(arguments: &SlowArguments, slowdown: Slowdown, leads: bool) -> Result<SlowSeries, BenchError> {
    progress::stage(format!("a slow {} ({slowdown:?})", if leads { "leader" } else { "follower" }));
    let dir = std::path::absolute(&arguments.dir).map_err(failed("--dir"))?;
    let folder = tempfile::Builder::new()
        .prefix("heliograph-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(dir)
        .map_err(failed("--dir"))?;
    let mut layout = TestbedLayout { timeout: TIMEOUT, ..arguments.shape.layout(folder.path(), arguments.cores)? };
    let mut volumes = Vec::new();
    if slowdown == Slowdown::Disk {
        for number in 1..=layout.setup.nodes {
            let (volume, place) = drive(folder.path(), number).map_err(BenchError::from_cause)?;
            volumes.push(volume);
            layout.setup.locations.push(place);
        }
    }
    let mut testbed = layout.start()?;
    let options = testbed.options.clone();
    let receivers = register(&testbed)?;
    let healthy = flow(arguments, &options, &receivers, WARM_UP)?;

    let leader = testbed.wait_ready()?;
    let (victim, reporter) = if leads { (leader, leader % 3 + 1) } else { (leader % 3 + 1, leader) };
    let slowed = thread::scope(|scope| {
        let load = scope.spawn(|| flow(arguments, &options, &receivers, WARM_UP + GRACE));
        thread::sleep(WARM_UP);
        match slowdown {
            Slowdown::Disk => volumes[victim as usize - 1].drive().delay_flushes(FLUSH),
            Slowdown::Pauses => {
                let process = testbed.cluster.process(victim);
                while !load.is_finished() {
                    process.pause_for(PAUSE).map_err(failed("pause"))?;
                    thread::sleep(BETWEEN_PAUSES);
                }
            }
        }
        parallel::join(load)
    })?;
    let is_marked = testbed.status(reporter)?.slow.iter().map(|node| node.0).eq([victim]);
    for volume in &volumes {
        volume.drive().delay_flushes(Duration::ZERO);
    }
    testbed.cluster.kill_together(&testbed.cluster.running()).map_err(BenchError::from_cause)?;
    volumes.into_iter().try_for_each(Volume::unmount).map_err(BenchError::from_cause)?;
    Ok(SlowSeries {
        shape: testbed.shape,
        victim: if leads { "leader" } else { "follower" },
        slowdown: name_of(&slowdown),
        is_marked,
        healthy,
        slowed,
    })
}

/// A filesystem for one node, on a drive that can be slowed.
fn drive(folder: &Path, number: u64) -> Result<(Volume, NodeLocation), cluster::Problem> {
    let [base, point, mounted] = ["drive", "point", "mounted"].map(|name| folder.join(format!("{name}-{number}")));
    Volume::format(&base, DRIVE_BYTES)?;
    Ok((
        Volume::mount(&base, &point, &mounted)?,
        NodeLocation { data: Some(mounted.join("data")), ..NodeLocation::default() },
    ))
}

/// Registers one receiver for each node.
fn register(testbed: &Testbed) -> Result<Vec<String>, BenchError> {
    let ring = testbed.status(1)?.ring;
    let at = |node: u64| {
        let mut names = (0..1000).map(|number| format!("bench-{number}"));
        let name = names.find(|name| ring.home(name).is_some_and(|home| home.node.0 == node));
        name.ok_or(BenchError::Check(format!("node {node} is the home of no receiver")))
    };
    let names: Vec<String> = testbed.cluster.numbers().into_iter().map(at).collect::<Result<_, _>>()?;
    testbed.register(&names)?;
    Ok(names)
}

/// Sends a stream to each receiver, and times it from `warm_up` on.
fn flow(
    arguments: &SlowArguments,
    options: &Options,
    receivers: &[String],
    warm_up: Duration,
) -> Result<SlowPhase, BenchError> {
    let contents = stream::noise(8, arguments.size);
    let rate = Some(f64::from(arguments.rate) / receivers.len() as f64);
    let plan =
        |receiver| StreamPlan::new(contents.clone(), &[receiver], arguments.in_flight, warm_up + arguments.seconds);
    let send = |receiver| stream::run_timing(options, &StreamPlan { rate, ..plan(receiver) }, warm_up);
    let mut phase = SlowPhase { accepted: histogram(), delivered: histogram(), audit: DeliveryAudit::default() };
    for outcome in parallel::map(receivers, send)? {
        phase.accepted += outcome.accepted;
        phase.delivered += outcome.delivered;
        phase.audit.add(outcome.audit);
    }
    Ok(phase)
}

impl SlowSeries {
    /// p99 of acceptance and of delivery in microseconds, each healthy and slowed.
    fn p99s_us(&self) -> [(f64, f64); 2] {
        let healthy = &self.healthy;
        let slowed = &self.slowed;
        [(&healthy.accepted, &slowed.accepted), (&healthy.delivered, &slowed.delivered)]
            .map(|(healthy, slowed)| (at_us(healthy, 99.0), at_us(slowed, 99.0)))
    }

    fn is_met(&self) -> bool {
        self.p99s_us().iter().all(|(healthy, slowed)| *slowed <= GOAL * healthy)
    }
}

fn print(arguments: &SlowArguments, series: &[SlowSeries], audit: DeliveryAudit) {
    let shape = series[0].shape;
    if arguments.json {
        let phase = |phase: &SlowPhase| json!({ "accepted": percentiles_json(&phase.accepted), "delivered": percentiles_json(&phase.delivered) });
        let series = series.iter().map(|series| {
            json!({ "node": series.victim, "by": series.slowdown, "marked": series.is_marked, "met": series.is_met(),
                "healthy": phase(&series.healthy), "slowed": phase(&series.slowed) })
        });
        let audit = audit.json();
        let series: Vec<_> = series.collect();
        return shape::print_json(
            shape,
            json!({ "slow": series, "rate": arguments.rate, "bar": GOAL, "audit": audit }),
        );
    }
    shape::print(shape);
    say!(
        "p99 in milliseconds at {} images/s of {} bytes: healthy, and from {} s after a node was slowed",
        arguments.rate,
        arguments.size,
        GRACE.as_secs()
    );
    let row = |series: &SlowSeries| {
        let mut cells = vec![format!("{}, by {}", series.victim, series.slowdown)];
        for (healthy, slowed) in series.p99s_us() {
            cells.extend([healthy / 1e3, slowed / 1e3, slowed / healthy].map(|value| format!("{:.1}", round(value))));
        }
        cells.push(if series.is_marked { "yes" } else { "NO" }.to_owned());
        cells
    };
    let head = ["slowed", "accepted", "slowed", "times", "delivered", "slowed", "times", "in status"];
    print_table(&head, series.iter().map(row));
    say!("audit of every image: {audit}");
}
