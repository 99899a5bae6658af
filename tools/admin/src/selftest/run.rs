//! Asks the nodes for the parts of a self-test, in an order in which no two parts compete for a drive, CPU or port.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use heliograph::{ClientError, Options, self_test};
use proto::ids::{CoreId, NodeId};
use proto::refusal::Refusal;
use proto::ring::first_serving_core;
use proto::selftest::{PathSpeed, SelfTestPart, Speeds};

use super::Measurements;
use crate::error::one_line;
use crate::status::survey::Survey;

/// Each node is paired with this many that follow it. That gives all pairs of up to nine nodes.
const PARTNERS_MAX: usize = 4;
/// The cores that share one path, since a single one may not fill a fast port.
const PATH_CORES_MAX: usize = 8;
/// The connections that are open at a time.
const CALLS_MAX: usize = 256;
/// Cores need less time than drives and paths.
const CORE_TIME_DIVISOR: u32 = 4;

/// A node that takes part.
#[derive(Clone, Debug)]
struct Target {
    node: NodeId,
    address: String,
    cores: u16,
}

/// One part, at one core.
type Call<'a> = (&'a Target, CoreId, SelfTestPart);

/// The self-test of the nodes that have answered a survey.
#[derive(Debug)]
pub struct SelfTest {
    targets: Vec<Target>,
    options: Options,
    /// Of the drives, and of each direction of a path.
    duration: Duration,
}

impl SelfTest {
    pub fn new(survey: &Survey, options: Options, duration: Duration) -> SelfTest {
        let members = survey.nodes.iter().filter(|(node, _)| survey.ring.member(**node).is_some());
        let targets = members.map(|(&node, (address, status))| Target {
            node,
            address: address.clone(),
            cores: status.cores.len() as u16,
        });
        SelfTest { targets: targets.collect(), options, duration }
    }

    /// About how long `run` takes.
    pub fn estimate(&self) -> Duration {
        let cores: usize = self.targets.iter().map(|target| usize::from(target.cores)).sum();
        let rounds = rounds(self.targets.len()).len() as u32;
        self.duration * (1 + 2 * rounds) + self.duration / CORE_TIME_DIVISOR * cores.div_ceil(CALLS_MAX) as u32
    }

    /// Measures everything. What fails is noted, and the rest goes on. Only another test at the same time ends it,
    /// since each would spoil the other's figures.
    pub fn run(&self) -> Result<Measurements, ClientError> {
        let mut found = Measurements::default();
        let drives = Vec::from_iter(self.targets.iter().map(|target| (target, CoreId(0), SelfTestPart::Drives)));
        self.call_all(&drives, self.duration, &mut found)?;
        let cores = self
            .targets
            .iter()
            .flat_map(|target| (0..target.cores).map(move |core| (target, CoreId(core), SelfTestPart::Core)));
        self.call_all(&Vec::from_iter(cores), self.duration / CORE_TIME_DIVISOR, &mut found)?;
        for round in rounds(self.targets.len()) {
            // One direction at a time, so that no confirmation waits in a queue.
            let forth = round.iter().flat_map(|&(one, other)| self.path_calls(one, other));
            self.call_all(&Vec::from_iter(forth), self.duration, &mut found)?;
            let back = round.iter().flat_map(|&(one, other)| self.path_calls(other, one));
            self.call_all(&Vec::from_iter(back), self.duration, &mut found)?;
        }
        Ok(found)
    }

    fn path_calls(&self, from: usize, to: usize) -> impl Iterator<Item = Call<'_>> {
        let target = &self.targets[from];
        let part = SelfTestPart::Path(self.targets[to].node);
        let cores = first_serving_core(target.cores).0..target.cores;
        cores.take(PATH_CORES_MAX).map(move |core| (target, CoreId(core), part))
    }

    fn call_all(&self, calls: &[Call<'_>], duration: Duration, found: &mut Measurements) -> Result<(), ClientError> {
        for together in calls.chunks(CALLS_MAX) {
            let call =
                |&(target, core, part): &Call<'_>| self_test(&target.address, core, &self.options, part, duration);
            let results: Vec<_> = thread::scope(|scope| {
                let threads = Vec::from_iter(together.iter().map(|one| scope.spawn(move || call(one))));
                threads.into_iter().map(|thread| thread.join().expect("a call does not panic")).collect()
            });
            for (&(target, _, part), result) in together.iter().zip(results) {
                match result {
                    Ok(speeds) => found.add(target.node, part, speeds),
                    Err(error @ ClientError::Refused { refusal: Refusal::Busy, .. }) => return Err(error),
                    // The kind of refusal would be taken for that of the node that was asked.
                    Err(ClientError::Refused { text, .. }) => found.add_failure(target.node, one_line(text)),
                    Err(error) => found.add_failure(target.node, one_line(error)),
                }
            }
        }
        Ok(())
    }
}

impl Measurements {
    fn add(&mut self, node: NodeId, part: SelfTestPart, speeds: Speeds) {
        match part {
            SelfTestPart::Drives => _ = self.drives.insert(node, speeds.drives),
            SelfTestPart::Core => self.cores.entry(node).or_default().extend(speeds.core),
            SelfTestPart::Path(peer) => {
                let Some(one) = speeds.path else { return };
                let all = self.paths.entry((node, peer)).or_insert(PathSpeed { bytes_per_second: 0, ..one });
                all.bytes_per_second += one.bytes_per_second;
                all.round_trip_us = all.round_trip_us.min(one.round_trip_us);
            }
        }
    }

    /// The cores of a node tend to fail for the same reason.
    fn add_failure(&mut self, node: NodeId, reason: String) {
        let failure = (node, reason);
        if !self.failures.contains(&failure) {
            self.failures.push(failure);
        }
    }
}

/// The pairs of `count` nodes, by their positions, in rounds in which no node occurs twice.
pub(super) fn rounds(count: usize) -> Vec<Vec<(usize, usize)>> {
    let mut pairs = BTreeSet::new();
    for one in 0..count {
        for other in (1..count).take(PARTNERS_MAX).map(|step| (one + step) % count) {
            pairs.insert((one.min(other), one.max(other)));
        }
    }
    let mut rounds = Vec::new();
    while !pairs.is_empty() {
        let mut used = BTreeSet::new();
        let is_free = |&(one, other): &(usize, usize)| {
            let is_free = !used.contains(&one) && !used.contains(&other);
            if is_free {
                used.extend([one, other]);
            }
            is_free
        };
        rounds.push(pairs.extract_if(.., is_free).collect());
    }
    rounds
}
