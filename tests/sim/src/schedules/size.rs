//! The load on the leader of a large cluster, compared with a small one: messages between nodes, and the time until all
//! nodes learn of a change.

use std::time::Duration;

use logic::group::consensus::RaftStatus;
use proto::client::ClientRequest;
use proto::cluster_change::{ClusterChange, ClusterSettings};
use proto::ids::{NodeId, RequestId};
use proto::time::{micros, millis};

use crate::faults::Fault;
use crate::users::transfers::{ask_once, register_as};
use crate::world::{World, WorldPlan};

/// Nodes that vote, whatever the size.
const VOTERS: u8 = 3;
/// Records whose messages are counted, one after the other.
const RECORDS: u64 = 50;
/// Simulated time for which an idle leader is watched.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// Simulated time after which nobody sends to nodes that follow another one by now.
const SETTLE_TIME: Duration = Duration::from_secs(12);
/// Simulated time within which all nodes must agree.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(60);

/// The leader's messages and delays in a cluster of one size. All times are simulated.
#[derive(Clone, Copy, Debug)]
pub struct LeaderCost {
    /// How many nodes.
    pub nodes: u64,
    /// Until all nodes were members of one cluster and followed one leader, in milliseconds.
    pub formed_ms: u64,
    /// Messages that the idle leader sends to other nodes in a second.
    pub idle_sent: f64,
    /// Messages that it sends for each record, besides.
    pub record_sent: f64,
    /// From the time when the leader has applied a record until all nodes have, in the median.
    pub applied_us: u64,
    /// The longest such time.
    pub applied_us_max: u64,
    /// From the death of the leader until all others follow a new one, in milliseconds.
    pub replaced_ms: u64,
}

/// Forms a cluster, watches its leader, and kills it. Panics if the nodes do not agree in time.
pub fn measure(nodes: u64, seed: u64) -> LeaderCost {
    let mut world = World::new(WorldPlan::quiet(seed, nodes));
    let formed = agree(&mut world, nodes);
    let change = ClusterChange::Set(ClusterSettings { voters: Some(VOTERS), ..ClusterSettings::default() });
    while ask_once(&mut world, ClientRequest::ChangeCluster { request: RequestId(1), change: change.clone() }).is_err()
    {
    }
    while world.checks.voters().len() != usize::from(VOTERS) {
        pass(&mut world, Duration::from_millis(100));
    }
    agree(&mut world, nodes);
    pass(&mut world, SETTLE_TIME);

    let leader = world.leader().expect("all follow one");
    let before = world.sent_by(leader);
    pass(&mut world, IDLE_TIME);
    let after = world.sent_by(leader);
    let a_second = |sent: u64| sent as f64 / IDLE_TIME.as_secs_f64();
    let idle_sent = a_second(after.all - before.all);
    let idle_beats = a_second(after.beats - before.beats);

    let before = world.sent_by(leader);
    let began = world.now;
    let mut delays: Vec<u64> = (0..RECORDS).map(|number| spread(&mut world, leader, number)).collect();
    let after = world.sent_by(leader);
    let seconds = micros(world.now - began) as f64 / 1e6;
    let others = (after.all - before.all) - (after.beats - before.beats);
    let record_sent = (others as f64 - (idle_sent - idle_beats) * seconds) / RECORDS as f64;
    delays.sort_unstable();

    world.crash(leader, Fault::Kill);
    let replaced = agree(&mut world, nodes - 1);
    LeaderCost {
        nodes,
        formed_ms: millis(formed),
        idle_sent,
        record_sent,
        applied_us: delays[delays.len() / 2],
        applied_us_max: delays[delays.len() - 1],
        replaced_ms: millis(replaced),
    }
}

fn pass(world: &mut World, duration: Duration) {
    let end = world.now + duration;
    while world.now < end {
        world.run();
    }
}

/// Waits until so many nodes follow one leader that runs. Returns how long it took.
fn agree(world: &mut World, nodes: u64) -> Duration {
    let began = world.now;
    loop {
        let raft_statuses = raft_statuses(world);
        let leader = raft_statuses.first().and_then(|(_, raft_status)| raft_status.leader);
        let is_led =
            leader.is_some_and(|leader| world.raft_status(leader).is_some_and(|raft_status| raft_status.is_serving));
        let follows =
            |(_, raft_status): &&(NodeId, RaftStatus)| raft_status.leader == leader && raft_status.applied.0 > 0;
        let following = raft_statuses.iter().filter(follows).count() as u64;
        if is_led && following == nodes {
            return world.now - began;
        }
        assert!(world.now < began + AGREEMENT_TIMEOUT, "{following} of {nodes} nodes follow {leader:?}");
        pass(world, Duration::from_millis(10));
    }
}

fn raft_statuses(world: &World) -> Vec<(NodeId, RaftStatus)> {
    world.nodes().into_iter().filter_map(|node| Some((node, world.raft_status(node)?))).collect()
}

/// Registers a name. Returns how long after the leader the last node knew it.
fn spread(world: &mut World, leader: NodeId, number: u64) -> u64 {
    let applied = |world: &World, node| world.raft_status(node).map_or(0, |raft_status| raft_status.applied.0);
    let index = applied(world, leader) + 1;
    ask_once(world, register_as(&format!("name{number}"))).expect("the cluster is healthy");
    let mut waiting = world.nodes();
    let mut committed_at = None;
    while !waiting.is_empty() {
        if committed_at.is_none() && applied(world, leader) >= index {
            committed_at = Some(world.now);
        }
        waiting.retain(|node| applied(world, *node) < index);
        pass(world, Duration::from_micros(50));
    }
    micros(world.now - committed_at.expect("it is applied everywhere"))
}
