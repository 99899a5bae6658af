//! Three nodes with 2, 8 and 32 cores, keys and two drives each carry a whole pipeline, while faults and quiet phases take turns.
//!
//! ```text
//! camera-N -> route "line" -+-> archive-N
//!                           +-> pool "detect" -> workers -> results
//!                           +-> link "east" -> mirror-N, in a second cluster
//! ```
//!
//! Each image must reach all three ends once and intact, and the archive and the mirror in its camera's order. Once the pipeline has
//! caught up after a fault, no image may take longer than `STALL_MAX`, and status must not report a stall.
//! The `Pipeline` of the usual load runs beside it.

mod traffic;

use std::time::{Duration, Instant};

use cluster::network::Network;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, NodeProcess, Problem, problem};
use heliograph::Routing;

use self::traffic::{CAMERAS, POOL, RESULTS, ROUTE, Traffic};
use crate::case::{Case, Rights};
use crate::clients::command;
use crate::health::health_issues;
use crate::load::{register, start_pipeline};

const CORES: [u16; 3] = [2, 8, 32];
const NODES: u64 = CORES.len() as u64;
const WORKERS: usize = 2;
const LINK: &str = "east";
/// The longest that an image may take without a fault, in the full form and in the short one, which shares its machine with other tests.
const STALL_MAX: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(60));
/// How long a camera rests between its bursts, in both forms.
const GAP: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(3));
/// The least length of a quiet phase.
const QUIET: Duration = Duration::from_secs(2);
/// That of the full form's last one, in which the status would report whatever any fault has left stuck.
const LAST_QUIET: Duration = Duration::from_secs(16);
/// The health issue which says that images do not get through. A busy machine causes others for a moment, such as `down` or `link_fails`.
const STALLED: &str = "stalled";

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill(u64),
    Stop(u64),
    Pause(u64),
    CutOff(u64),
    KillAll,
    KillWorker,
    KillLinkedNode,
    CutLink,
}

/// Runs a whole pipeline through faults, on nodes with 2, 8 and 32 cores.
pub fn unequal(case: &mut Case) -> Result<(), Problem> {
    let mut fixture = Fixture::start(case)?;
    let traffic = Traffic::start(&fixture.near, &fixture.far, case.scale(GAP.0, GAP.1), &mut case.random);
    let pipeline = start_pipeline(&fixture.near, &case.interrupt, &mut case.random)?;
    let mut slowest = fixture.watch_quiet_phase(case, &traffic, QUIET, "the start")?;
    let mut faults = fixture.draw_faults(case);
    while let Some(fault) = faults.pop() {
        fixture.strike(case, fault)?;
        let length = if case.is_full && faults.is_empty() { LAST_QUIET } else { QUIET };
        slowest = slowest.max(fixture.watch_quiet_phase(case, &traffic, length, &format!("{fault:?}"))?);
        pipeline.check()?;
    }
    traffic.finish(&mut case.outcome)?;
    case.outcome.add_pipeline(pipeline.finish(fixture.near.options(Routing::Any, LONG_TIMEOUT))?);
    case.outcome.notes.push(format!("longest wait of an image in a quiet phase: {} ms", slowest.as_millis()));
    fixture.check_alive(case)
}

/// Both clusters and the workers.
struct Fixture {
    workers: Vec<NodeProcess>,
    near: Cluster,
    far: Cluster,
    // The hosts of `near` come first.
    network: Option<Network>,
}

impl Fixture {
    fn start(case: &mut Case) -> Result<Fixture, Problem> {
        let network = (case.rights >= Rights::User).then(|| Network::make(NODES + case.shape.nodes)).transpose()?;
        if network.is_none() {
            case.outcome.not_run.push("cuts between unequal nodes: they need network namespaces".to_owned());
        }
        let mut places = network.as_ref().map_or_else(Vec::new, Network::places);
        let far_places = places.split_off(places.len().min(CORES.len()));

        // This shape is the subject. Only its history follows the run.
        let mut setup = case.setup(NODES, places);
        setup.others.clear();
        setup.first_cores = CORES.to_vec();
        setup.drives = 2;
        setup.makes_keys = true;
        let near = case.start(setup)?;

        let mut setup = case.setup(case.shape.nodes, far_places);
        setup.others.clear();
        setup.makes_keys = true;
        let far = case.start(setup)?;

        let mut fixture = Fixture { workers: Vec::new(), near, far, network };
        fixture.make_pipeline()?;
        fixture.workers = (0..WORKERS).map(|_| fixture.start_worker(case)).collect::<Result<_, _>>()?;
        Ok(fixture)
    }

    fn make_pipeline(&self) -> Result<(), Problem> {
        let access = self.far.client_key("west", &["--link"])?.expect("the cluster has keys");
        self.administer(&["link", "add", LINK, &self.far.address(1).client, "--access", &access.to_string_lossy()])?;
        // The images of a killed worker come back soon, and no number of faults makes one fail.
        let rules =
            heliograph::Rules { lease_ms: Some(3000), delay_ms: Some(10), attempts: Some(100), ..Default::default() };
        heliograph::Client::new(self.near.options(Routing::Any, LONG_TIMEOUT))
            .and_then(|mut client| client.configure(POOL, true, rules, ""))
            .map_err(problem(POOL))?;
        register(&self.near, &[RESULTS.to_owned()])?;
        for camera in CAMERAS {
            register(&self.far, &[camera.mirror()])?;
            let mirror = format!("{}@{LINK}", camera.mirror());
            self.administer(&["register", &camera.archive(), &mirror])?;
            let targets = format!("{},{POOL},{mirror}", camera.archive());
            self.administer(&["route", "add", ROUTE, "--from", &camera.name(), "--to", &targets])?;
        }
        Ok(())
    }

    fn administer(&self, arguments: &[&str]) -> Result<(), Problem> {
        cluster::run(command(&self.near, arguments)).result().map(drop).map_err(problem(arguments.join(" ")))
    }

    fn start_worker(&self, case: &Case) -> Result<NodeProcess, Problem> {
        let mut work = command(&self.near, &["work", POOL, "--follow", "--jobs", "2", "--result-to", RESULTS]);
        // A worker that is killed leaves its files.
        work.args(["--", "cat"]).env("TMPDIR", &case.folder);
        NodeProcess::start(&mut work, &case.path("workers.log")).map_err(problem("helio work"))
    }

    /// Every kind of fault once, and each node at least once, in a drawn order. The short form has a kill and one other
    /// fault.
    fn draw_faults(&self, case: &mut Case) -> Vec<Fault> {
        let mut faults = vec![Fault::KillAll, Fault::KillWorker, Fault::KillLinkedNode, Fault::CutLink];
        let mut nodes = Vec::from_iter((1..=NODES).chain([case.random.between(1, NODES)]));
        case.random.shuffle(&mut nodes);
        faults.extend([Fault::Kill(nodes[0]), Fault::Stop(nodes[1]), Fault::Pause(nodes[2]), Fault::CutOff(nodes[3])]);
        faults.retain(|fault| self.network.is_some() || !matches!(fault, Fault::CutOff(_) | Fault::CutLink));
        case.random.shuffle(&mut faults);
        if !case.is_full {
            faults = vec![faults[0], Fault::Kill(case.random.between(1, NODES))];
        }
        faults
    }

    /// Lets a fault last for a while, and ends it.
    fn strike(&mut self, case: &mut Case, fault: Fault) -> Result<(), Problem> {
        let named = |node: u64| format!("the node with {} cores", CORES[node as usize - 1]);
        let name = match fault {
            Fault::Kill(node) => {
                self.near.kill(node)?;
                format!("kill -9 of {}", named(node))
            }
            Fault::Stop(node) => {
                let status = self.near.stop(node)?;
                if !status.success() {
                    return Err(Problem(format!("node {node} ended with {status} after SIGTERM")));
                }
                format!("SIGTERM to {}", named(node))
            }
            Fault::Pause(node) => {
                self.near.process(node).pause().map_err(problem("SIGSTOP"))?;
                format!("SIGSTOP of {}", named(node))
            }
            Fault::CutOff(node) => {
                let others = Vec::from_iter((1..=NODES).filter(|other| *other != node));
                self.part(&[node], &others)?;
                format!("{} cut off", named(node))
            }
            Fault::KillAll => {
                self.near.kill_together(&self.near.numbers())?;
                "kill -9 of all nodes at once".to_owned()
            }
            Fault::KillWorker => {
                let successor = self.start_worker(case)?;
                self.workers.remove(0).kill().map_err(problem("helio work"))?;
                self.workers.push(successor);
                "kill -9 of a worker".to_owned()
            }
            Fault::KillLinkedNode => {
                self.far.kill(case.random.one(&self.far.numbers()))?;
                "kill -9 of a node of the linked cluster".to_owned()
            }
            Fault::CutLink => {
                let hosts = Vec::from_iter(self.far.numbers().into_iter().map(|number| NODES + number));
                self.part(&self.near.numbers(), &hosts)?;
                "link cut".to_owned()
            }
        };
        case.count(&name);
        case.pass(300, case.scale(8000, 2500))?;
        self.heal(case, fault, &name)
    }

    fn part(&mut self, some: &[u64], others: &[u64]) -> Result<(), Problem> {
        self.network.as_mut().expect("cuts are drawn only with a network").partition(some, others)
    }

    fn heal(&mut self, case: &mut Case, fault: Fault, name: &str) -> Result<(), Problem> {
        if let Fault::Pause(node) = fault {
            self.near.process(node).resume().map_err(problem("SIGCONT"))?;
        }
        if let Some(network) = &mut self.network {
            network.heal()?;
        }
        for cluster in [&mut self.near, &mut self.far] {
            cluster.start_all()?;
            case.wait_back(cluster, name)?;
        }
        Ok(())
    }

    /// Waits until the pipeline has caught up, and then watches it without faults. Returns the longest wait of an image.
    fn watch_quiet_phase(
        &mut self,
        case: &mut Case,
        traffic: &Traffic,
        length: Duration,
        after: &str,
    ) -> Result<Duration, Problem> {
        self.catch_up(case, traffic).map_err(problem(format!("after {after}")))?;
        let began = Instant::now();
        let end = began + length;
        let mut slowest = Duration::ZERO;
        let mut asked = began;
        loop {
            let oldest = traffic.oldest()?;
            if let Some(oldest) = &oldest {
                let waited = oldest.begun.max(began).elapsed();
                if waited > case.scale(STALL_MAX.0, STALL_MAX.1) {
                    return Err(Problem(format!("a stall in the quiet phase after {after}: {oldest}")));
                }
                slowest = slowest.max(waited);
            }
            if asked.elapsed() > Duration::from_secs(1) {
                self.check_no_stall_is_reported().map_err(problem(format!("the quiet phase after {after}")))?;
                self.check_alive(case)?;
                asked = Instant::now();
            }
            // The next fault must not free an image that is stuck, so the phase lasts until its images have arrived.
            if Instant::now() > end && oldest.is_none_or(|oldest| oldest.begun > end) {
                case.count_seen("quiet phase without a stall");
                return Ok(slowest);
            }
            case.pass(50, 50)?;
        }
    }

    /// Waits until the images from before this call have arrived, and status reports no stall.
    fn catch_up(&mut self, case: &mut Case, traffic: &Traffic) -> Result<(), Problem> {
        let began = Instant::now();
        loop {
            self.check_alive(case)?;
            let outcome = match traffic.oldest()? {
                Some(oldest) if oldest.begun < began => Err(Problem(oldest.to_string())),
                _ => self.check_no_stall_is_reported(),
            };
            if outcome.is_ok() || began.elapsed() > LONG_TIMEOUT {
                return outcome;
            }
            case.pass(200, 200)?;
        }
    }

    fn check_no_stall_is_reported(&self) -> Result<(), Problem> {
        for cluster in [&self.near, &self.far] {
            if let Some(stall) = health_issues(cluster)?.into_iter().find(|issue| issue["kind"] == STALLED) {
                return Err(Problem(format!("status reports {stall}")));
            }
        }
        Ok(())
    }

    fn check_alive(&mut self, case: &Case) -> Result<(), Problem> {
        for worker in &mut self.workers {
            if let Some(status) = worker.ended().map_err(problem("helio work"))? {
                let said = std::fs::read_to_string(case.path("workers.log")).unwrap_or_default();
                return Err(Problem(format!("a worker ended ({status}): {}", said.lines().last().unwrap_or_default())));
            }
        }
        self.near.check_alive()?;
        self.far.check_alive()
    }
}
