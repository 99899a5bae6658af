//! Checks whether a local cluster has a leader and is ready, after nodes were started or killed.

use std::io;
use std::time::Duration;

use proto::client::{NodeStatus, RaftRole};
use proto::ids::NodeId;

use crate::problem::{Problem, problem};
use crate::wait::poll;

/// How long a whole cluster may take until it is ready. Bootstrap zeroes segments first; a loaded machine is slow.
pub const READY_TIMEOUT: Duration = Duration::from_secs(40);
/// How long a node may take to answer a query about itself.
pub const STATUS_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How often a condition is checked.
pub const POLL_INTERVAL: Duration = Duration::from_millis(15);
/// How long the ports of a process may stay taken after its end.
const PORTS_TIMEOUT: Duration = Duration::from_secs(5);

/// The leader, if all running nodes know the same one, which runs, and count exactly the running nodes as up.
pub fn leader_of_all(running: &[u64], status: impl Fn(u64) -> Result<NodeStatus, Problem>) -> Result<NodeId, Problem> {
    let mut leaders = Vec::new();
    for &number in running {
        let status = status(number)?;
        let up: Vec<u64> =
            status.ring.members().iter().filter(|member| member.up).map(|member| member.node.0).collect();
        if up != running {
            return Err(Problem(format!("node {number} counts {up:?} as up, but {running:?} run")));
        }
        leaders.push(status.leader);
    }
    match leaders.first() {
        Some(&first) if running.contains(&first.0) && leaders.iter().all(|&other| other == first) => Ok(first),
        _ => Err(Problem(format!("leaders known: {leaders:?}"))),
    }
}

/// The node that says that it leads, if a majority of `nodes` knows it.
pub fn leader_of_most(statuses: &[NodeStatus], nodes: u64) -> Result<NodeId, Problem> {
    let found = statuses.iter().find(|status| status.role == RaftRole::Leader).map(|status| status.node);
    let Some(leader) = found else { return Err(Problem("no node says it is the leader".into())) };
    let followers = statuses.iter().filter(|status| status.leader == leader).count() as u64;
    if followers * 2 > nodes { Ok(leader) } else { Err(Problem(format!("{followers} know {leader} as leader"))) }
}

/// Waits until a killed node's ports pass the `check`. The kernel ends its io_uring, and with it the listening sockets
/// that had an accept under way, some milliseconds after the process itself.
pub fn wait_for_ports(number: u64, check: impl Fn() -> io::Result<()>) -> Result<(), Problem> {
    poll(PORTS_TIMEOUT, Duration::from_millis(1), check, Result::is_ok)
        .map_err(problem(format!("ports of node {number} stay taken after its end")))
}
