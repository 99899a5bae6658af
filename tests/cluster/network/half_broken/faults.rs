//! Faults that have a name. Live cameras must go on, and the status must name the node and the cause.

use std::time::{Duration, Instant};

use cluster::timeout::LONG_TIMEOUT;
use cluster::{Problem, problem};

use super::cameras::{Cameras, Frames, watch};
use super::{Role, Scene, pass};
use crate::hosts::Flow;
use crate::nodes::PEER_PORT;
use crate::{ScenarioContext, ensure};

const SMALL: Frames = Frames { interval: Duration::from_millis(500), bytes: 30_000 };
const LARGE: Frames = Frames { bytes: 200_000, ..SMALL };
/// Before the fault, in which the nodes learn what is usual.
const CALM_SECONDS: u64 = 6;
/// The time that the cluster gets to react.
const REACTION_SECONDS: u64 = 15;
const MEASURED_SECONDS: u64 = 30;
/// Kinds of troubles that a busy machine causes by itself.
const MACHINE_TROUBLES: [&str; 2] = ["slow", "late_scrub"];

/// The port of one node drops jumbo frames, until that is corrected.
pub fn wrong_mtu(context: &ScenarioContext, role: Role) -> Result<String, Problem> {
    let mut scene = Scene::start(context, role)?;
    let mut cameras = Cameras::start(&mut scene, SMALL)?;
    pass(CALM_SECONDS);
    scene.site.set_port_mtu(scene.victim_host(), 1500)?;
    pass(REACTION_SECONDS);
    let during = watch(MEASURED_SECONDS);
    scene.check_named(&["large packets get lost"])?;
    cameras.receive_so_far(&scene)?;
    scene.site.set_port_mtu(scene.victim_host(), 9000)?;
    scene.wait_healthy(&MACHINE_TROUBLES, LONG_TIMEOUT)?;
    cameras.judge_beside_dead(&mut scene, &during, |_| 90.0)
}

/// The port of one node carries a small part of its load. It has become slow, or was never fast.
pub fn slow_port(context: &ScenarioContext, role: Role, is_from_start: bool) -> Result<String, Problem> {
    const KILOBITS_PER_SECOND: u64 = 2000;
    let mut scene = Scene::start(context, role)?;
    if is_from_start {
        scene.limit(scene.victim, KILOBITS_PER_SECOND)?;
    }
    let cameras = Cameras::start(&mut scene, LARGE)?;
    pass(CALM_SECONDS);
    scene.limit(scene.victim, KILOBITS_PER_SECOND)?;
    pass(REACTION_SECONDS);
    let during = watch(MEASURED_SECONDS);
    // The queue before the port may show in the round trips, or overflow, before images starve.
    scene.check_named(&["its network port", "most of them"])?;
    scene.site.unlimit(scene.victim_host())?;
    cameras.judge_beside_dead(&mut scene, &during, |_| 75.0)
}

/// The link of one node fails for four seconds in ten.
pub fn flaps(context: &ScenarioContext, role: Role) -> Result<String, Problem> {
    let mut scene = Scene::start(context, role)?;
    let cameras = Cameras::start(&mut scene, Frames { bytes: 10_000, ..SMALL })?;
    let flap_thrice = || {
        let start = Instant::now();
        for _ in 0..3 {
            scene.site.isolate(scene.victim_host())?;
            pass(4);
            scene.site.heal()?;
            pass(6);
        }
        Ok::<_, Problem>(start..Instant::now())
    };
    pass(CALM_SECONDS);
    flap_thrice()?;
    let during = flap_thrice()?;
    scene.check_named(&["keeps failing"])?;
    cameras.judge_beside_dead(&mut scene, &during, |_| 90.0)
}

/// A firewall forgets all connections between the nodes, several times.
pub fn firewall(context: &ScenarioContext) -> Result<String, Problem> {
    forget_connections(&mut Scene::start(context, Role::Follower)?, &[], 3, 6)
}

/// It spares the connections that are there before the first image. They carry the pings and the log.
pub fn firewall_for_data(context: &ScenarioContext) -> Result<String, Problem> {
    let mut scene = Scene::start(context, Role::Follower)?;
    let spared = flows_between_nodes(&scene)?;
    forget_connections(&mut scene, &spared, 1, 20)
}

fn forget_connections(scene: &mut Scene<'_>, spared: &[Flow], times: u32, seconds_max: u64) -> Result<String, Problem> {
    let mut cameras = Cameras::start(scene, SMALL)?;
    pass(CALM_SECONDS);
    let mut gaps = Vec::new();
    for _ in 0..times {
        let mut flows = flows_between_nodes(scene)?;
        flows.retain(|flow| !spared.contains(flow));
        ensure(!flows.is_empty(), || "the nodes have no connections to forget".to_owned())?;
        scene.site.forget(&flows)?;
        gaps.push(cameras.longest_gap(&watch(seconds_max + REACTION_SECONDS)));
        cameras.receive_so_far(scene)?;
        scene.site.heal()?;
    }
    let seen = format!("no frame for {gaps:.1?}");
    cameras.finish(scene).map_err(problem(&seen))?;
    ensure(gaps.iter().all(|gap| *gap <= Duration::from_secs(seconds_max)), || {
        format!("{seen}: over {seconds_max} s")
    })?;
    Ok(seen)
}

fn flows_between_nodes(scene: &Scene<'_>) -> Result<Vec<Flow>, Problem> {
    let mut flows = Vec::new();
    for host in &scene.nodes.hosts {
        flows.extend(host.flows()?);
    }
    flows.retain(|flow| [flow.source.port(), flow.target.port()].contains(&PEER_PORT));
    Ok(flows)
}
