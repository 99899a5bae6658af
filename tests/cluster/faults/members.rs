//! Nodes that are lost for good, one after the other: the images that wait get new copies in between. And a cluster whose nodes join, are
//! drained and removed, move, and are killed while all this happens.

use std::sync::Arc;
use std::time::Duration;

use cluster::ledger::{bytes_of, receive_some};
use cluster::timeout::LONG_TIMEOUT;
use cluster::wait::wait_for;
use cluster::{Cluster, Ledger, Problem, ensure, problem};
use heliograph::{Client, Image, MemorySource, Routing, Sender};
use proto::cluster_change::{ClusterChange, LeaveMode, SeatChange};
use proto::ids::NodeId;

use crate::case::Case;
use crate::filesystems::outrun;
use crate::load::{Plan, register};
use crate::upgrade::upgrade;

const RECEIVERS: usize = 20;
/// Images under way at the same time.
const IN_FLIGHT: usize = 64;

/// Fewest nodes, and nodes that may join besides.
const NODES: u64 = 5;
const SPARE: u64 = 2;

#[derive(Clone, Copy, Debug)]
enum Change {
    Join,
    Remove,
    Drain,
    Move,
    Kill,
}

pub fn members(case: &mut Case) -> Result<(), Problem> {
    changes(case)?;
    losses(case)
}

/// Five to seven nodes. Each change is done when the cluster is whole again; nodes are killed in the middle of it.
fn changes(case: &mut Case) -> Result<(), Problem> {
    let mut setup = case.setup(NODES, Vec::new());
    setup.spare = SPARE;
    setup.settings.push("copies = 2".to_owned());
    let mut cluster = case.start(setup)?;
    let plan = Plan { senders: 20, receivers: 20, ..Plan::usual(case.scale(120, 80)) };
    let load = case.load(&cluster, plan)?;
    for half in 0..2 {
        if half == 1 {
            upgrade(case, &mut cluster)?;
        }
        // So that nodes also join by a snapshot.
        outrun(&cluster)?;
        for kind in draw_changes(case) {
            change(case, &mut cluster, kind)?;
            case.check_interrupt()?;
            cluster.wait_ready(LONG_TIMEOUT)?;
            load.wait_accepted(20, "after a change")?;
        }
    }
    case.settle(load, 0)
}

/// Every kind of change, in an order that keeps the number of nodes within its bounds, and ends where it began.
fn draw_changes(case: &mut Case) -> Vec<Change> {
    let mut changes =
        [Change::Join, Change::Remove, Change::Drain, Change::Move, Change::Kill].repeat(case.scale(2, 1));
    let is_possible = |changes: &[Change]| {
        let step = |nodes: u64, change: &Change| match change {
            Change::Join => (nodes < NODES + SPARE).then_some(nodes + 1),
            Change::Remove => (nodes > NODES).then_some(nodes - 1),
            Change::Drain | Change::Move | Change::Kill => Some(nodes),
        };
        changes.iter().try_fold(NODES, step).is_some()
    };
    loop {
        case.random.shuffle(&mut changes);
        if is_possible(&changes) {
            return changes;
        }
    }
}

fn change(case: &mut Case, cluster: &mut Cluster, kind: Change) -> Result<(), Problem> {
    let running = cluster.running();
    let free: Vec<u64> = (1..=NODES + SPARE).filter(|number| !running.contains(number)).collect();
    let node = case.random.one(&running);
    match kind {
        Change::Join => {
            let newcomer = case.random.one(&free);
            case.count("a node joined");
            cluster.join_node(newcomer)
        }
        // The last founder keeps a cluster of two versions from opening its gate.
        Change::Remove if node == NODES && cluster.older_release().is_some() => remove(case, cluster, running[0]),
        Change::Remove => remove(case, cluster, node),
        Change::Drain => {
            case.count("a node drained");
            let weight =
                |weight| ClusterChange::Seat(SeatChange { node: NodeId(node), weight: Some(weight), zone: None });
            ask(cluster, weight(0))?;
            kill_one(case, cluster, &[])?;
            ask(cluster, weight(1))
        }
        Change::Move => {
            cluster.kill(node)?;
            case.count("a node moved to other ports");
            cluster.move_node(node, node > NODES)?;
            cluster.start_node(node)
        }
        Change::Kill => kill_one(case, cluster, &[]),
    }
}

/// Often the leader.
fn kill_one(case: &mut Case, cluster: &mut Cluster, spared: &[u64]) -> Result<(), Problem> {
    let mut others = cluster.running();
    others.retain(|number| !spared.contains(number));
    let leader = others.iter().find_map(|number| cluster.status(*number).ok()).map_or(0, |status| status.leader.0);
    let is_leader = others.contains(&leader) && case.random.percent(50);
    let victim = if is_leader { leader } else { case.random.one(&others) };
    case.count(if is_leader { "the leader killed" } else { "a node killed" });
    cluster.kill(victim)?;
    case.pass(0, 1_500)?;
    cluster.start_node(victim)
}

/// A node goes while it runs, and mostly another one is killed meanwhile.
fn remove(case: &mut Case, cluster: &mut Cluster, node: u64) -> Result<(), Problem> {
    ask(cluster, ClusterChange::Leave(NodeId(node), LeaveMode::Safely))?;
    case.count("a node removed");
    if case.random.percent(60) {
        case.pass(0, 300)?;
        kill_one(case, cluster, &[node])?;
    }
    wait_drained(cluster, node)?;
    let status = cluster.wait_ended(node, LONG_TIMEOUT)?;
    ensure(status.success(), || format!("removed node {node} ended with {status}"))
}

/// Copies give way to the load, and a node has more of them the longer the test runs. So the timeout is for each quarter
/// of those that are left.
fn wait_drained(cluster: &mut Cluster, node: u64) -> Result<(), Problem> {
    let witness = cluster.running().into_iter().find(|other| *other != node).expect("several nodes run");
    let mut left = u64::MAX;
    while left > 0 {
        left = wait_for("fewer images lack a copy", LONG_TIMEOUT, Duration::from_millis(200), || {
            Ok(cluster.status(witness).and_then(|status| {
                let now = status.under_replicated;
                ensure(now <= left - left.div_ceil(4), || format!("{now}, after {left}")).map(|()| now)
            }))
        })?;
    }
    Ok(())
}

/// Commands may be repeated until they are confirmed.
fn ask(cluster: &mut Cluster, change: ClusterChange) -> Result<(), Problem> {
    cluster.wait_for("a change to be confirmed", LONG_TIMEOUT, |cluster| {
        let mut client = Client::new(cluster.options(Routing::Any, LONG_TIMEOUT)).map_err(problem("a client"))?;
        client.change_cluster(change.clone()).map_err(problem("a change"))
    })
}

/// Two of five nodes are destroyed, and every image has only two copies.
fn losses(case: &mut Case) -> Result<(), Problem> {
    let mut setup = case.setup(5, Vec::new());
    setup.settings.push("copies = 2".to_owned());
    let mut cluster = case.start(setup)?;
    let names: Vec<String> = (0..RECEIVERS).map(|number| format!("shelf{number}")).collect();
    register(&cluster, &names)?;
    let mut backlog = Ledger::new();
    store(case, &cluster, &mut backlog, &names)?;
    let mut victims = cluster.numbers();
    case.random.shuffle(&mut victims);
    for &victim in &victims[..2] {
        destroy(case, &mut cluster, victim)?;
        wait_copied(case, &mut cluster)?;
    }
    for name in &names {
        let options = cluster.options(Routing::Any, LONG_TIMEOUT);
        let received = receive_some(options, name, backlog.due(name), LONG_TIMEOUT)?;
        case.outcome.findings.add(backlog.findings(name, &received));
    }
    case.outcome.accepted += backlog.sent().len();
    cluster.check_alive()
}

/// Sends images that wait until the end.
fn store(case: &mut Case, cluster: &Cluster, backlog: &mut Ledger, names: &[String]) -> Result<(), Problem> {
    let sender =
        Sender::connect(cluster.options(Routing::Any, LONG_TIMEOUT), "keeper").map_err(problem("the sender"))?;
    let mut in_flight = std::collections::VecDeque::new();
    for image in 0..case.scale(3_000, 500) {
        let length = if image % 50 == 0 { 2_500_000 } else { 40_000 };
        let bytes = bytes_of(case.random.number(), case.random.between(1, length) as usize);
        let name = format!("kept-{image}");
        let receivers = vec![names[image % names.len()].clone()];
        let number = backlog.begin(&name, &receivers, bytes.clone());
        let pending = sender
            .start(Image::new(Arc::new(MemorySource(bytes))).named(&name).to(&receivers))
            .map_err(problem("an image"))?;
        in_flight.push_back((number, pending));
        if in_flight.len() >= IN_FLIGHT {
            settle(backlog, &mut in_flight)?;
        }
    }
    while !in_flight.is_empty() {
        settle(backlog, &mut in_flight)?;
    }
    Ok(())
}

type InFlight = std::collections::VecDeque<(usize, heliograph::PendingImage)>;

fn settle(backlog: &mut Ledger, in_flight: &mut InFlight) -> Result<(), Problem> {
    if let Some((number, pending)) = in_flight.pop_front() {
        pending.wait().map_err(problem("an image"))?;
        backlog.accepted(number);
    }
    Ok(())
}

/// A node and its disk are gone, and the operator says so.
pub fn destroy(case: &mut Case, cluster: &mut Cluster, victim: u64) -> Result<(), Problem> {
    cluster.kill(victim)?;
    cluster.wipe(victim)?;
    case.count("a node lost with its disk");
    ask(cluster, ClusterChange::Gone(NodeId(victim)))
}

/// Waits until every image has enough copies again.
fn wait_copied(case: &mut Case, cluster: &mut Cluster) -> Result<(), Problem> {
    case.check_interrupt()?;
    let mut most = 0;
    cluster.wait_for("every image to have two copies again", LONG_TIMEOUT, |cluster| {
        for number in cluster.running() {
            let status = cluster.status(number)?;
            most = most.max(status.under_replicated);
            if status.under_replicated > 0 || status.gone.is_empty() {
                return Err(Problem(format!("{} images lack a copy", status.under_replicated)));
            }
        }
        Ok(())
    })?;
    if most == 0 { Err(Problem("no image lacked a copy".into())) } else { Ok(()) }
}
