//! The network of three nodes is half broken, or full. Images must go on, and the status must name the node and the
//! cause.
//!
//! `bench/gray` judges the rates.

use cluster::network::Network;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, Problem, ensure};

use crate::case::Case;
use crate::health::{health_issues, wait_for_issues};
use crate::load::{Load, Plan};

const NODES: u64 = 3;
/// A busy machine can hide a flap: a node that is paused meanwhile does not see it.
const FLAPS_MAX: usize = 8;

/// A cluster under load. The fields are dropped in this order.
struct Scene {
    load: Load,
    cluster: Cluster,
    network: Network,
    victim: u64, // the leader or a follower
}

/// Many senders have many small images under way, on thin lines.
pub fn backlog(case: &mut Case) -> Result<(), Problem> {
    let plan = Plan { senders: 12, window: 128, receivers: 3, pace: 5_000, bytes_max: 8 << 10 };
    play(case, plan, |case, scene| {
        scene.network.limit(8_000_000)?;
        case.count("backlog");
        scene.load.wait_accepted(case.scale(20_000, 2_000), "a backlog")
    })
}

/// The port of one node drops jumbo frames.
pub fn wrong_mtu(case: &mut Case) -> Result<(), Problem> {
    play(case, cameras(), |case, scene| {
        scene.network.set_port_mtu(scene.victim, 1500)?;
        case.count("wrong MTU");
        scene.wait_named(&["large packets get lost"])?;
        scene.load.wait_accepted(100, "a wrong MTU")?;
        scene.load.wait_received("a wrong MTU")?;
        scene.network.set_port_mtu(scene.victim, 9000)?;
        wait_for_issues(&mut scene.cluster, "the MTU is corrected", &[])
    })
}

/// The port of one node falls to a small part of its load.
pub fn slow_port(case: &mut Case) -> Result<(), Problem> {
    play(case, cameras(), |case, scene| {
        scene.network.limit_port(scene.victim, 1_000_000)?;
        case.count("slow port");
        // The queue before the port may show in the round trips, or overflow, before images starve.
        scene.wait_named(&["its network port", "most of them"])?;
        scene.load.wait_accepted(20, "a slow port")?;
        scene.network.unlimit_port(scene.victim)
    })
}

/// The link of one node fails again and again.
pub fn flaps(case: &mut Case) -> Result<(), Problem> {
    play(case, cameras(), |case, scene| {
        let others = Vec::from_iter((1..=NODES).filter(|number| *number != scene.victim));
        for flap in 1..=FLAPS_MAX {
            scene.network.partition(&[scene.victim], &others)?;
            case.count("flap");
            case.pass(2_000, 4_000)?;
            scene.network.heal()?;
            scene.cluster.wait_ready(LONG_TIMEOUT)?;
            case.pass(4_000, 5_000)?;
            if flap >= 2 && is_named(&scene.cluster, scene.victim, &["keeps failing"]).is_ok() {
                return scene.load.wait_accepted(20, "flaps");
            }
        }
        is_named(&scene.cluster, scene.victim, &["keeps failing"])
    })
}

/// A firewall forgets the connections between the nodes.
pub fn forgetful_firewall(case: &mut Case) -> Result<(), Problem> {
    play(case, cameras(), |case, scene| {
        for _ in 0..case.scale(5, 1) {
            scene.network.forget_connections()?;
            case.count("forgotten connections");
            scene.load.wait_accepted(200, "forgotten connections")?;
            scene.load.wait_received("forgotten connections")?;
            scene.network.heal()?;
        }
        Ok(())
    })
}

fn cameras() -> Plan {
    Plan { senders: 6, window: 4, receivers: 12, pace: 40, bytes_max: 400_000 }
}

fn play(
    case: &mut Case,
    plan: Plan,
    act: impl FnOnce(&mut Case, &mut Scene) -> Result<(), Problem>,
) -> Result<(), Problem> {
    if !case.has_networks() {
        return Ok(());
    }
    let network = Network::make(NODES)?;
    network.use_jumbo_frames()?;
    let cluster = case.start(case.setup(NODES, network.places()))?;
    let load = case.load(&cluster, plan)?;
    load.wait_accepted(200, "before the fault")?;
    let victim = case.random.between(1, NODES);
    let mut scene = Scene { load, cluster, network, victim };
    act(case, &mut scene)?;
    case.settle(scene.load, 0)?;
    scene.cluster.check_alive()
}

impl Scene {
    fn wait_named(&mut self, causes: &[&str]) -> Result<(), Problem> {
        let victim = self.victim;
        self.cluster.wait_for("the status names the cause", LONG_TIMEOUT, |cluster| is_named(cluster, victim, causes))
    }
}

fn is_named(cluster: &Cluster, node: u64, causes: &[&str]) -> Result<(), Problem> {
    let issues = health_issues(cluster)?;
    let names_it = |issue: &serde_json::Value| {
        issue["node"] == node
            && issue["reason"].as_str().is_some_and(|reason| causes.iter().any(|cause| reason.contains(cause)))
    };
    ensure(issues.iter().any(names_it), || format!("nothing says {causes:?} of node {node}: {issues:?}"))
}
