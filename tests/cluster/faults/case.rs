//! What each part of the run gets, and what it reports.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cluster::ledger::LedgerFindings;
use cluster::nodes::NodeLocation;
use cluster::pipeline::Report;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, Problem, Release, Setup, Shape, problem};

use crate::HELIO;
use crate::load::{Load, Plan, Tally};
use cluster::random::Random;

/// Each core keeps such a file on each drive, so a small volume must grow with the shape.
pub const CHUNK_FILE_BYTES: u64 = 64 << 20;

/// What this run may do to the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Rights {
    /// Nothing but processes.
    None,
    /// Networks and mounts of its own, as an ordinary user.
    User,
    /// The same as root: loop devices and FUSE too.
    Root,
}

/// One part of the run.
pub struct Case {
    /// Its name.
    pub name: &'static str,
    /// Whether this is the full form. The short one has fewer faults, for runs in many shapes or of two versions.
    pub is_full: bool,
    /// What it may do to the machine.
    pub rights: Rights,
    /// The shape of this run.
    pub shape: Shape,
    /// The folder for its files.
    pub folder: PathBuf,
    /// Depends on the seed and the name.
    pub random: Random,
    /// Set when the run is to end.
    pub interrupt: Arc<AtomicBool>,
    /// What happened so far.
    pub outcome: Outcome,
    /// What the first nodes of each cluster run, if they are of another version.
    pub others: Vec<Release>,
}

/// What a part did and found.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Faults by name, in the order of their first time.
    pub faults: Vec<(String, u64)>,
    /// Other events and circumstances, by name.
    pub seen: Vec<(String, u64)>,
    /// Images accepted and judged.
    pub accepted: usize,
    /// What is wrong with the received images.
    pub findings: LedgerFindings,
    /// Images that should have been accepted and were not: name and error.
    pub unsettled: Vec<String>,
    /// Other things worth a line.
    pub notes: Vec<String>,
    /// Faults not tried: what, why and the remedy.
    pub not_run: Vec<String>,
    /// How many faults there had been when the last cluster was upgraded.
    pub faults_at_upgrade: Option<u64>,
}

impl Outcome {
    /// All faults so far.
    pub fn fault_count(&self) -> u64 {
        self.faults.iter().map(|(_, count)| count).sum()
    }

    /// Adds the result of a pipeline.
    pub fn add_pipeline(&mut self, report: Report) {
        self.accepted += report.frames;
        self.notes.push(report.to_string());
        self.findings.add(report.findings);
    }

    /// Adds the result of a load.
    pub fn add(&mut self, tally: Tally) {
        self.accepted += tally.accepted;
        let [acceptance, delivery] = tally.pauses.map(|pause| pause.as_millis());
        self.notes.push(format!(
            "longest time without an accepted image {acceptance} ms, from acceptance to a receiver {delivery} ms{}",
            tally.slowest
        ));
        self.findings.add(tally.findings);
        self.unsettled.extend(tally.unsettled);
        if let Some(report) = tally.pipeline {
            self.add_pipeline(report);
        }
        if tally.again > 0 {
            self.notes.push(format!(
                "{} images came again to receivers that reconnected before their acknowledgements were committed",
                tally.again
            ));
        }
    }
}

impl Case {
    /// Counts a fault.
    pub fn count(&mut self, fault: &str) {
        add_one(&mut self.outcome.faults, fault);
    }

    /// Counts something that is not a fault.
    pub fn count_seen(&mut self, what: &str) {
        add_one(&mut self.outcome.seen, what);
    }

    /// Whether this part may make networks. If not, it counts as not run.
    pub fn has_networks(&mut self) -> bool {
        if self.rights < Rights::User {
            let remedy = "needs network namespaces: run as root, or allow user namespaces (sysctl \
                          kernel.unprivileged_userns_clone=1, kernel.apparmor_restrict_unprivileged_userns=0), and \
                          install iproute2 and util-linux";
            self.outcome.not_run.push(format!("{}: {remedy}", self.name));
        }
        self.rights >= Rights::User
    }

    /// The number for the full form or for the short one.
    pub fn scale<T>(&self, full: T, short: T) -> T {
        if self.is_full { full } else { short }
    }

    /// The setup for clusters of this part, in the shape of the run. Most faults need a certain number of nodes; the others pass
    /// `shape.nodes`.
    pub fn setup(&self, nodes: u64, locations: Vec<NodeLocation>) -> Setup {
        let mut setup = Setup::from_shape(HELIO, self.shape);
        setup.checks_discards = true;
        setup.nodes = nodes;
        setup.locations = locations;
        setup.parent = Some(self.folder.clone());
        setup.interrupt = self.interrupt.clone();
        setup.others.clone_from(&self.others);
        setup.stays_mixed = true;
        setup
    }

    /// Three nodes here, ready: the fewest that go on without one of them.
    pub fn cluster(&self) -> Result<Cluster, Problem> {
        self.start(self.setup(3, Vec::new()))
    }

    /// A cluster for faults that hit no node, ready.
    pub fn any_cluster(&self) -> Result<Cluster, Problem> {
        self.start(self.setup(self.shape.nodes, Vec::new()))
    }

    /// Starts a cluster and waits longer than tests do: the machine may be busy.
    pub fn start(&self, setup: Setup) -> Result<Cluster, Problem> {
        let mut cluster = Cluster::prepare(setup)?;
        // The nodes' logs are shown when the part fails; the folder is removed with that of the part.
        cluster.keep_folder();
        cluster.start_all()?;
        cluster.wait_ready(LONG_TIMEOUT)?;
        Ok(cluster)
    }

    /// Senders and receivers for a cluster.
    pub fn load(&mut self, cluster: &Cluster, plan: Plan) -> Result<Load, Problem> {
        Load::start(cluster, &self.interrupt, plan, self.name, &mut self.random)
    }

    /// Lets a drawn time pass, in milliseconds: a fault that lasts, or work between two faults.
    pub fn pass(&mut self, from_ms: u64, to_ms: u64) -> Result<(), Problem> {
        let time = Duration::from_millis(self.random.between(from_ms, to_ms));
        let start = Instant::now();
        while let Some(left) = time.checked_sub(start.elapsed()) {
            self.check_interrupt()?;
            thread::sleep(left.min(Duration::from_millis(50)));
        }
        Ok(())
    }

    /// Returns an error once the run is to end.
    pub fn check_interrupt(&self) -> Result<(), Problem> {
        if self.interrupt.load(Ordering::Acquire) { Err(Problem("interrupted".into())) } else { Ok(()) }
    }

    /// Waits until every started node serves, and the cluster is ready. A node that ends is an error.
    pub fn wait_back(&mut self, cluster: &mut Cluster, after: &str) -> Result<(), Problem> {
        // A node that answers has read its log.
        let answer = |cluster: &mut Cluster| cluster.running().iter().try_for_each(|&at| cluster.status(at).map(drop));
        cluster.wait_for("all nodes serve", LONG_TIMEOUT, answer).map_err(problem(format!("after {after}")))?;
        cluster.wait_ready(LONG_TIMEOUT).map(drop)
    }

    /// Settles and judges a load, once `images` were accepted in all.
    pub fn settle(&mut self, load: Load, images: usize) -> Result<(), Problem> {
        self.outcome.add(load.finish(images)?);
        Ok(())
    }

    /// Files of this part.
    pub fn path(&self, name: &str) -> PathBuf {
        Path::new(&self.folder).join(name)
    }
}

fn add_one(counts: &mut Vec<(String, u64)>, name: &str) {
    match counts.iter_mut().find(|(known, _)| known == name) {
        Some((_, count)) => *count += 1,
        None => counts.push((name.to_owned(), 1)),
    }
}
