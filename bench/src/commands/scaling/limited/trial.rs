//! One run: a new cluster on a limited network, a warm-up, and the counts of the measured time.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use cluster::network::{NODES_MAX, Network};

use super::traffic::BandwidthTraffic;
use crate::commands::scaling::case::{Destination, ScalingCase};
use crate::commands::scaling::deployment;
use crate::failure::{BenchError, failed};
use crate::harness::testbed::Testbed;
use crate::measure::leader::LeaderCounters;
use crate::measure::load;
use crate::traffic::sending::Workload;

/// Unless `--cameras` is given.
pub const CAMERAS_PER_NODE: usize = 4;
/// The least warm-up once images flow: senders move to their homes, and a busy inbox is spread.
const WARM_UP: Duration = Duration::from_secs(3);
/// The bandwidth must allow at least this many images in the measured time.
const IMAGES_MIN: usize = 50;
/// After a rolling restart, cameras get this long to return to their nodes.
const AFTER_RESTART: Duration = Duration::from_secs(20);

/// What all runs have in common.
pub struct BandwidthTrial {
    pub bits_per_second: u64,
    pub cameras: Option<usize>,
    pub load: Workload,
    pub copies: u8,
    pub restarts: bool,

    pub dir: PathBuf,
}

/// What happened during the measured time of one run.
#[derive(Clone, Copy)]
pub struct BandwidthMeasurement {
    pub seconds: f64,
    /// Delivered, or accepted if nobody receives.
    pub images: u64,
    pub accepted_bytes: u64,
    pub entered_bytes: u64,
    pub written_bytes: u64,
    pub has_same_leader: bool,
}

/// The counts so far.
struct TrafficTotals {
    at: Instant,
    accepted: u64,
    received: u64,
    entered_bytes: u64,
    written_bytes: u64,
}

impl BandwidthTrial {
    /// Rejects cases that cannot be measured, before anything starts.
    pub fn check(&self, cases: &BTreeSet<ScalingCase>) -> Result<(), BenchError> {
        let free = ::disk::machine::free_bytes(&self.dir).map_err(failed(&self.dir.display().to_string()))?;
        for case in cases {
            if !matches!(case.to, Destination::Inboxes | Destination::Pool | Destination::Workers) {
                return Err(BenchError::Check("with --bandwidth, --to takes inboxes, pool and workers".to_owned()));
            }
            if case.nodes > NODES_MAX || self.restarts && case.nodes < 3 {
                return Err(BenchError::Check(format!(
                    "with --bandwidth, --nodes takes at most {NODES_MAX}; --restart needs at least 3"
                )));
            }
            if case.nodes < self.copies.into() {
                return Err(BenchError::Check(format!(
                    "{} copies need as many nodes: lower --copies, or raise --nodes",
                    self.copies
                )));
            }
            // Images that are under way at either end would distort the counts.
            let in_flight = self.cameras_of(*case) * self.load.in_flight;
            let seconds_min = IMAGES_MIN.max(in_flight) as f64 / self.allowed(*case);
            if self.load.duration.as_secs_f64() < seconds_min {
                return Err(BenchError::Check(format!(
                    "{case} would carry too few images to give a rate: use --seconds {} or more, or raise --bandwidth",
                    seconds_min.ceil()
                )));
            }
            let seconds = (self.warm_up() + self.load.duration).as_secs_f64();
            let bytes = seconds * (case.nodes * self.bits_per_second / 8) as f64;
            if bytes > (free / 2) as f64 {
                let gib = bytes / f64::from(1 << 30);
                return Err(BenchError::Check(format!(
                    "{case} may store {gib:.0} GiB, over half of the free space: lower --bandwidth or --seconds, or choose another --dir"
                )));
            }
        }
        Ok(())
    }

    /// The rate that the bandwidth allows, in images per second: each image enters as many nodes as it has copies, and
    /// nothing else uses the network.
    pub fn allowed(&self, case: ScalingCase) -> f64 {
        let copies = u64::from(self.copies);
        (case.nodes * self.bits_per_second / 8) as f64 / (copies * self.load.image.len() as u64) as f64
    }

    pub fn cameras_of(&self, case: ScalingCase) -> usize {
        self.cameras.unwrap_or(CAMERAS_PER_NODE * case.nodes as usize)
    }

    pub fn run(&self, case: ScalingCase, program: &Path) -> Result<BandwidthMeasurement, BenchError> {
        let network = Network::make(case.nodes).map_err(BenchError::from_cause)?;
        let mut testbed = deployment::start(case, self.copies, program, &self.dir, network.places())?;
        let traffic = BandwidthTraffic::prepare(case, self.cameras_of(case), &self.load, &testbed)?;
        network.limit(self.bits_per_second).map_err(BenchError::from_cause)?;
        let measured = traffic.run_beside(|| self.measure(&mut testbed, &network, &traffic));
        testbed.check_alive()?;
        measured
    }

    fn warm_up(&self) -> Duration {
        WARM_UP.max(self.load.duration / 4)
    }

    fn measure(
        &self,
        testbed: &mut Testbed,
        network: &Network,
        traffic: &BandwidthTraffic<'_>,
    ) -> Result<BandwidthMeasurement, BenchError> {
        traffic.await_flow();
        thread::sleep(self.warm_up());
        if self.restarts {
            restart(testbed)?;
            thread::sleep(AFTER_RESTART);
        }
        let totals = || {
            Ok::<_, BenchError>(TrafficTotals {
                at: Instant::now(),
                accepted: traffic.accepted(),
                received: traffic.received(),
                entered_bytes: network.entered_bytes().map_err(BenchError::from_cause)?,
                written_bytes: testbed.process_ids().into_iter().map(|id| load::figure(id, "io", "write_bytes:")).sum(),
            })
        };
        let leader = LeaderCounters::now(&testbed.options);
        let before = totals()?;
        thread::sleep(self.load.duration);
        let after = totals()?;
        let accepted = after.accepted - before.accepted;
        Ok(BandwidthMeasurement {
            seconds: (after.at - before.at).as_secs_f64(),
            images: if traffic.has_readers() { after.received - before.received } else { accepted },
            accepted_bytes: accepted * self.load.image.len() as u64,
            entered_bytes: after.entered_bytes - before.entered_bytes,
            written_bytes: after.written_bytes - before.written_bytes,
            has_same_leader: leader
                .zip(LeaderCounters::now(&testbed.options))
                .is_some_and(|(then, now)| now.is_still(then)),
        })
    }
}

/// A rolling restart: stops each node in turn, and starts it again when the others have noticed.
fn restart(testbed: &mut Testbed) -> Result<(), BenchError> {
    for number in testbed.cluster.numbers() {
        testbed.cluster.stop(number).map_err(BenchError::from_cause)?;
        testbed.wait_ready()?;
        testbed.start_node(number, &[])?;
        testbed.wait_ready()?;
    }
    Ok(())
}
