//! A network of its own for each node. Packets between nodes pass a router, which can drop them in either direction.
//!
//! ```text
//! node 1 (10.86.1.2) --veth--  10.86.1.1 |
//! node 2 (10.86.2.2) --veth--  10.86.2.1 | router: the network namespace of this process, clients and checker
//! node 3 (10.86.3.2) --veth--  10.86.3.1 |
//! ```
//!
//! A cut from A to B is a rule of the router, `from A to B blackhole`: these packets vanish silently, those from B to A
//! pass. Packets of this process always pass: clients and checks reach every node.
//!
//! This process must be alone in its network namespace, with the rights of root there (`unshare --net`, as a user
//! `unshare --user --map-root-user --net`). A node's namespace lives as long as its keeper, a child of this process that
//! ends when its input is closed. So nothing remains, however this process ends.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::{Child, Command, Stdio};

use crate::nodes::NodeLocation;
use crate::{Problem, ensure, problem};

/// Cuts have rules of this preference and above; those of the system are at 0 and 32766.
const PREFERENCE: u64 = 1_000;
/// The preference of the rules that drop forgotten connections.
const FORGOTTEN_PREFERENCE: &str = "999";
/// The preference of the rule that keeps the router from sending ICMP.
const ICMP_PREFERENCE: &str = "998";
/// The most nodes of one network: each has a rule for each other one.
pub const NODES_MAX: u64 = 50;

/// The networks of all nodes. Dropping it removes them; processes that still run there become unreachable.
#[derive(Debug)]
pub struct Network {
    // The process that holds each node's namespace, by node number minus one.
    keepers: Vec<Child>,
    // The cut directions, as (from, to).
    cuts: BTreeSet<(u64, u64)>,
    // How many rules drop forgotten connections.
    forgotten: usize,
}

impl Network {
    /// Makes a network for each of `nodes` nodes, joined by the network of this process.
    pub fn make(nodes: u64) -> Result<Network, Problem> {
        assert!(nodes <= NODES_MAX, "{nodes} nodes");
        fs::write("/proc/sys/net/ipv4/ip_forward", "1").map_err(problem("cannot make this network forward packets"))?;
        let mut network = Network { keepers: Vec::new(), cuts: BTreeSet::new(), forgotten: 0 };
        for number in 1..=nodes {
            network.keepers.push(hold_namespace()?);
            network.join(number)?;
        }
        Ok(network)
    }

    fn join(&self, number: u64) -> Result<(), Problem> {
        let keeper = self.keeper(number).to_string();
        let outer = format!("helio{number}");
        let inner = format!("node{number}");
        let ip = ip(number);
        let router = Ipv4Addr::new(10, 86, number as u8, 1);
        run("ip", &["link", "add", &outer, "type", "veth", "peer", "name", &inner, "netns", &keeper])?;
        run("ip", &["addr", "add", &format!("{router}/24"), "dev", &outer])?;
        run("ip", &["link", "set", &outer, "up"])?;
        let inside = |arguments: &[&str]| self.run_inside(number, arguments);
        inside(&["ip", "link", "set", "lo", "up"])?;
        inside(&["ip", "addr", "add", &format!("{ip}/24"), "dev", &inner])?;
        inside(&["ip", "link", "set", &inner, "up"])?;
        inside(&["ip", "route", "add", "default", "via", &router.to_string()])
    }

    fn run_inside(&self, number: u64, arguments: &[&str]) -> Result<(), Problem> {
        let prefix = self.prefix(number);
        let all: Vec<&str> = prefix[1..].iter().map(String::as_str).chain(arguments.iter().copied()).collect();
        run(&prefix[0], &all)
    }

    fn keeper(&self, number: u64) -> u32 {
        self.keepers[number as usize - 1].id()
    }

    fn prefix(&self, number: u64) -> Vec<String> {
        vec!["nsenter".to_owned(), format!("--net=/proc/{}/ns/net", self.keeper(number))]
    }

    /// Where each node runs.
    pub fn places(&self) -> Vec<NodeLocation> {
        let location =
            |number| NodeLocation { prefix: self.prefix(number), ip: Some(IpAddr::V4(ip(number))), data: None };
        (1..=self.keepers.len() as u64).map(location).collect()
    }

    /// Gives each node this bandwidth in each direction, with a queue of 100 ms.
    pub fn limit(&self, bits_per_second: u64) -> Result<(), Problem> {
        (1..=self.keepers.len() as u64).try_for_each(|number| self.limit_port(number, bits_per_second))
    }

    /// As `limit`, for one node.
    pub fn limit_port(&self, number: u64, bits_per_second: u64) -> Result<(), Problem> {
        // A packet of 64 KiB must fit, and what arrives during a tick of the kernel.
        let burst_bytes = (bits_per_second / 800).max(96 << 10);
        self.at_both_ends(number, |device| {
            format!(
                "tc qdisc replace dev {device} root tbf rate {bits_per_second}bit burst {burst_bytes} latency 100ms"
            )
        })
    }

    /// Removes one node's bandwidth limit.
    pub fn unlimit_port(&self, number: u64) -> Result<(), Problem> {
        self.at_both_ends(number, |device| format!("tc qdisc del dev {device} root"))
    }

    /// All ports take jumbo frames, and pass each packet by itself. Like a switch, the router tells nobody that one was
    /// too large: the kernels would then agree on smaller ones without the nodes.
    pub fn use_jumbo_frames(&self) -> Result<(), Problem> {
        run("ip", &["rule", "add", "preference", ICMP_PREFERENCE, "iif", "lo", "ipproto", "1", "blackhole"])?;
        let set = |device: &str| format!("ip link set {device} mtu 9000 gso_max_segs 1");
        (1..=self.keepers.len() as u64).try_for_each(|number| self.at_both_ends(number, set))
    }

    /// The router silently drops the larger packets that this node sends.
    pub fn set_port_mtu(&self, number: u64, bytes: u64) -> Result<(), Problem> {
        run("ip", &["link", "set", &format!("helio{number}"), "mtu", &bytes.to_string()])
    }

    fn at_both_ends(&self, number: u64, command_for: impl Fn(&str) -> String) -> Result<(), Problem> {
        let outer = command_for(&format!("helio{number}"));
        let words = Vec::from_iter(outer.split(' '));
        run(words[0], &words[1..])?;
        self.run_inside(number, &Vec::from_iter(command_for(&format!("node{number}")).split(' ')))
    }

    /// The router drops all packets of the connections that are open between nodes, as a firewall that has restarted.
    pub fn forget_connections(&mut self) -> Result<(), Problem> {
        let nodes = Vec::from_iter((1..=self.keepers.len() as u64).map(|number| IpAddr::V4(ip(number))));
        for number in 1..=self.keepers.len() as u64 {
            let prefix = self.prefix(number);
            let listed = Command::new(&prefix[0]).args([&prefix[1], "ss", "-Htn", "state", "established"]).output();
            for line in String::from_utf8_lossy(&listed.map_err(problem("cannot run ss"))?.stdout).lines() {
                let ends = Vec::from_iter(line.split_whitespace().filter_map(|word| word.parse::<SocketAddr>().ok()));
                if let [from, to] = ends[..]
                    && nodes.contains(&to.ip())
                {
                    let rule = format!(
                        "rule add pref {FORGOTTEN_PREFERENCE} from {} to {} ipproto tcp sport {} dport {} blackhole",
                        from.ip(),
                        to.ip(),
                        from.port(),
                        to.port()
                    );
                    run("ip", &Vec::from_iter(rule.split(' ')))?;
                    self.forgotten += 1;
                }
            }
        }
        ensure(self.forgotten > 0, || "the nodes have no connections to forget".to_owned())
    }

    /// Bytes that have entered all nodes together.
    pub fn entered_bytes(&self) -> Result<u64, Problem> {
        /// After a device's name come eight counts of what it received, and then the bytes that it sent.
        const SENT_BYTES: usize = 8;
        let devices = fs::read_to_string("/proc/self/net/dev").map_err(problem("/proc/self/net/dev"))?;
        let counts = devices.lines().filter_map(|line| line.trim_start().strip_prefix("helio")?.split_once(':'));
        Ok(counts.filter_map(|(_, counts)| counts.split_whitespace().nth(SENT_BYTES)?.parse::<u64>().ok()).sum())
    }

    /// From now on nothing that node `from` sends reaches node `to`.
    pub fn cut(&mut self, from: u64, to: u64) -> Result<(), Problem> {
        assert!(from != to, "node {from} reaches itself");
        if self.cuts.insert((from, to)) {
            let preference = preference(from, to);
            let from = ip(from).to_string();
            let to = ip(to).to_string();
            run("ip", &["rule", "add", "pref", &preference, "from", &from, "to", &to, "blackhole"])?;
        }
        Ok(())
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
        while let Some((from, to)) = self.cuts.pop_first() {
            run("ip", &["rule", "del", "pref", &preference(from, to)])?;
        }
        (0..std::mem::take(&mut self.forgotten))
            .try_for_each(|_| run("ip", &["rule", "del", "pref", FORGOTTEN_PREFERENCE]))
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Rules and links disappear with this process's network, but another `Network` may be made in it before.
        let _ = self.heal();
        let _ = run("ip", &["rule", "del", "preference", ICMP_PREFERENCE]);
        for number in 1..=self.keepers.len() {
            let _ = run("ip", &["link", "del", &format!("helio{number}")]);
        }
        for keeper in &mut self.keepers {
            // Both fail only for a child that is gone already.
            let _ = keeper.kill();
            let _ = keeper.wait();
        }
    }
}

fn ip(number: u64) -> Ipv4Addr {
    Ipv4Addr::new(10, 86, number as u8, 2)
}

fn preference(from: u64, to: u64) -> String {
    (PREFERENCE + from * (NODES_MAX + 1) + to).to_string()
}

/// Starts a child in a new network namespace, which exists on return.
fn hold_namespace() -> Result<Child, Problem> {
    let mut keeper = Command::new("unshare")
        .args(["--net", "sh", "-c", "echo here && exec cat"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(problem("cannot run unshare (package util-linux)"))?;
    let mut line = String::new();
    let output = keeper.stdout.take().expect("piped above");
    match BufReader::new(output).read_line(&mut line) {
        Ok(_) if line == "here\n" => Ok(keeper),
        _ => {
            let status = keeper.wait().map_err(problem("unshare --net"))?;
            Err(Problem(format!("cannot make a network namespace: unshare --net: {status}")))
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
