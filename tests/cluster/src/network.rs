//! Emulated networks. `hosts` has the namespaces, the router and its faults, and `emulation` the slow lines.
//!
//! This process is the router, so it must be alone in its network namespace, and root there: see `unshare`.

#[cfg(feature = "harness")]
pub mod emulation;
pub mod hosts;

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use self::hosts::{DEVICE_PREFIX, Host, PortLimit, Site};
use crate::nodes::NodeLocation;
use crate::{Problem, ensure, problem};

/// The most nodes of one network: each may have a rule for each other one.
pub const NODES_MAX: u64 = 50;

/// A host for each node of a `Cluster`, by the node's number. Clients run in this process, and always reach every node.
///
/// Dropping it removes the hosts' lines, so that another one can be made.
#[derive(Debug)]
pub struct Network {
    site: Site,
    hosts: Vec<Host>,
}

impl Network {
    /// Makes a host for each of `nodes` nodes.
    pub fn make(nodes: u64) -> Result<Network, Problem> {
        assert!(nodes <= NODES_MAX, "{nodes} nodes");
        let mut network = Network { site: Site::with_default_tcp()?, hosts: Vec::new() };
        for _ in 0..nodes {
            network.hosts.push(network.site.host()?);
        }
        Ok(network)
    }

    /// Where each node runs.
    pub fn places(&self) -> Vec<NodeLocation> {
        let location = |host: &Host| NodeLocation { prefix: host.prefix(), ip: Some(host.ip.into()), data: None };
        self.hosts.iter().map(location).collect()
    }

    /// Gives each node this bandwidth in each direction, with a queue of 100 ms.
    pub fn limit(&self, bits_per_second: u64) -> Result<(), Problem> {
        // A packet of 64 KiB must fit, and what arrives during a tick of the kernel.
        let burst_bytes = (bits_per_second / 800).max(96 << 10);
        let limit = PortLimit { bits_per_second, burst_bytes, queue: Duration::from_millis(100) };
        self.hosts.iter().try_for_each(|host| self.site.limit(host, limit))
    }

    /// Bytes that have entered all nodes together.
    pub fn entered_bytes(&self) -> Result<u64, Problem> {
        /// After a device's name come eight counts of what it received, and then the bytes that it sent.
        const SENT_BYTES: usize = 8;
        let devices = fs::read_to_string("/proc/self/net/dev").map_err(problem("/proc/self/net/dev"))?;
        let counts = devices.lines().filter_map(|line| line.trim_start().strip_prefix(DEVICE_PREFIX)?.split_once(':'));
        Ok(counts.filter_map(|(_, counts)| counts.split_whitespace().nth(SENT_BYTES)?.parse::<u64>().ok()).sum())
    }

    /// From now on nothing that node `from` sends reaches node `to`.
    pub fn cut(&mut self, from: u64, to: u64) -> Result<(), Problem> {
        assert!(from != to, "node {from} reaches itself");
        self.site.block(&self.hosts[from as usize - 1], &self.hosts[to as usize - 1])
    }

    /// Cuts all of `some` off from all of `others`, in both directions.
    pub fn partition(&mut self, some: &[u64], others: &[u64]) -> Result<(), Problem> {
        for &one in some {
            for &other in others {
                self.cut(one, other)?;
                self.cut(other, one)?;
            }
        }
        Ok(())
    }

    /// Removes all cuts, so that every packet passes again.
    pub fn heal(&mut self) -> Result<(), Problem> {
        self.site.heal()
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // What is left after a failure disappears with this process's network.
        let _ = self.site.heal();
        for host in &self.hosts {
            let _ = self.site.remove(host);
        }
    }
}

/// A command that runs its arguments as process 1 in new network, mount and process namespaces.
pub fn unshare(is_root: bool) -> Command {
    let mut command = Command::new("unshare");
    // Not every user has the administrator's commands in the path.
    command.env("PATH", std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin");
    if !is_root {
        command.args(["--user", "--map-root-user"]);
    }
    command.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command
}

/// Tries a script in the namespaces of a command, to learn whether tests can run there.
pub fn probe(mut unshare: Command, script: &str) -> Result<(), Problem> {
    let output = unshare.args(["sh", "-c", script]).output().map_err(problem("cannot run unshare"))?;
    ensure(output.status.success(), || String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; "))
}

/// Runs a command of the system to its end.
pub fn run(program: &str, arguments: &[&str]) -> Result<(), Problem> {
    let output = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .map_err(problem(format!("cannot run {program}")))?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(Problem(format!("{program} {}: {}: {}", arguments.join(" "), output.status, said.trim())))
}
