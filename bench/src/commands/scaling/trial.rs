//! One run of `bench scaling`: a new cluster, a warm-up, the measured load, and a check that no image is missing.

use std::path::{Path, PathBuf};

use heliograph::{Options, RouteRule};
use proto::limits::BLOCK_BYTES;

use super::cameras::{CameraPlan, Cameras};
use super::case::{Destination, Language, ScalingCase};
use super::costs::ThreadCosts;
use super::deployment;
use crate::failure::{BenchError, failed};
use crate::harness::names::{InboxKind, RunNames};
use crate::harness::testbed::{RECEIVER, Testbed};
use crate::measure::leader::LeaderCounters;
use crate::measure::load::CpuSnapshot;
use crate::measure::threads::ThreadTimes;
use crate::traffic::receiving::beside_receiver;
use crate::traffic::sending::SendTotals;

pub const POOL: &str = "bench-pool";
const ROUTE: &str = "bench-route";

/// What all runs have in common.
pub struct ScalingTrial {
    pub cameras: Cameras,
    pub copies: u8,

    pub dir: PathBuf,
}

impl ScalingTrial {
    pub fn run(&self, case: ScalingCase, program: &Path) -> Result<ThreadCosts, BenchError> {
        let mut testbed = deployment::start(case, self.copies, program, &self.dir, Vec::new())?;
        let (to, waiting_in): (_, &[&str]) = match case.to {
            Destination::Inbox => (RECEIVER, &[RECEIVER]),
            Destination::Receiver => (RECEIVER, &[]),
            Destination::Pool => (POOL, &[POOL]),
            Destination::Route => (ROUTE, &[RECEIVER, POOL]),
            Destination::Inboxes | Destination::Workers => unreachable!("they need --bandwidth"),
        };
        register(&testbed.options)?;
        let keys = testbed.camera_keys(self.cameras.count, to)?;
        let plan =
            CameraPlan { keys: &keys, to, duration: self.cameras.load.duration, images_max: self.images_max(case)? };
        let warm_up = CameraPlan { duration: plan.duration / 4, images_max: plan.images_max / 4, ..plan };
        let earlier = self.send(case, &testbed, &warm_up)?.images();
        let costs = self.measure(case, &testbed, &plan)?;
        testbed.check_alive()?;
        let accepted = earlier + costs.images;
        for name in waiting_in {
            let waiting = testbed.waiting(name)?;
            if waiting != accepted {
                return Err(BenchError::Check(format!(
                    "{accepted} images were accepted, but {waiting} wait in {name}"
                )));
            }
        }
        Ok(costs)
    }

    /// The most images that each camera may send. With a quarter more for the warm-up, they take half of the free
    /// space.
    fn images_max(&self, case: ScalingCase) -> Result<u64, BenchError> {
        let free = ::disk::machine::free_bytes(&self.dir).map_err(failed("--dir"))?;
        // Each target of a route may add a holder.
        let copies = u64::from(self.copies) + u64::from(case.to == Destination::Route);
        let stored = self.cameras.load.image.len().next_multiple_of(BLOCK_BYTES) + BLOCK_BYTES;
        Ok(free / 5 * 2 / copies / (stored * self.cameras.count) as u64)
    }

    fn measure(&self, case: ScalingCase, testbed: &Testbed, plan: &CameraPlan<'_>) -> Result<ThreadCosts, BenchError> {
        let nodes = testbed.process_ids();
        let leader = LeaderCounters::now(&testbed.options);
        let threads = ThreadTimes::now(&nodes);
        let before = CpuSnapshot::now(&nodes);
        let sent = self.send(case, testbed, plan)?;
        let after = CpuSnapshot::now(&nodes);
        let threads = ThreadTimes::now(&nodes).since(&threads);
        let images = sent.images();
        let leader =
            leader.and_then(|leader| LeaderCounters::now(&testbed.options)?.since(leader, &threads, images as f64));
        let processes_us = before.own_us_until(after);
        Ok(ThreadCosts { case, images, seconds: sent.seconds, threads, processes_us, leader })
    }

    /// Sends the load. If there is a receiver, returns only when it has every image.
    fn send(&self, case: ScalingCase, testbed: &Testbed, plan: &CameraPlan<'_>) -> Result<SendTotals, BenchError> {
        let send = || match case.from {
            Language::Rust => self.cameras.send_from_rust(&testbed.options, plan),
            Language::Python => self.cameras.send_from_python(&testbed.urls(), plan),
        };
        if case.to != Destination::Receiver {
            return send();
        }
        let (sent, audit) = beside_receiver(&testbed.options, &self.cameras.load.image, send)?;
        audit.check()?;
        Ok(sent)
    }
}

fn register(options: &Options) -> Result<(), BenchError> {
    let names = RunNames::fixed(options)?;
    names.register(RECEIVER, InboxKind::Ordered)?;
    names.register(POOL, InboxKind::Pool)?;
    names.add_route(ROUTE, &[RouteRule::to([RECEIVER, POOL])]).map_err(failed(ROUTE))
}
