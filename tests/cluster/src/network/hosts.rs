//! Hosts: network namespaces with one address each, joined by routers.
//!
//! ```text
//! node 10.86.0.2   --veth--  |
//! client 10.86.0.5 --line--  | router 10.86.0.1: the network of this process
//!                            |
//! node 10.86.1.2   --veth--  | router 10.86.1.1 of a second site  --line--  the first router
//! ```
//!
//! A host lasts while it has a clone, a process or a socket. So nothing remains, however this process ends.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

#[cfg(feature = "harness")]
use super::emulation::{EmulatedLink, LinkProfile};
use crate::{Problem, ensure, problem};

/// Of the router's devices that lead to hosts.
pub(super) const DEVICE_PREFIX: &str = "host";
/// Cubic is the default of most systems, and fills the queue of a line. Tests must not depend on this machine's choice.
const CUBIC: &str = "congctl cubic";

/// A network namespace.
#[derive(Clone, Debug)]
pub struct Host {
    /// Its only address.
    pub ip: Ipv4Addr,
    namespace: Arc<File>,
    /// A router must stay although no process runs on it.
    _router: Option<Arc<File>>,
    /// Its line's device at the router.
    device: String,
}

/// A router, and the addresses of the hosts behind it.
#[derive(Debug)]
pub struct Site {
    router: Host,
    /// Of each host's default route.
    route_options: &'static str,
    /// The last byte of the address that was given last.
    last: Cell<u8>,
    /// The selectors of the rules that drop packets until `heal`.
    dropped: RefCell<BTreeSet<String>>,
}

/// A token bucket in the kernel, for each direction of a port.
#[derive(Clone, Copy, Debug)]
pub struct PortLimit {
    /// With headers.
    pub bits_per_second: u64,
    /// The size of the bucket.
    pub burst_bytes: u64,
    /// A packet that would wait longer is dropped.
    pub queue: Duration,
}

/// One direction of a TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    /// The end that sends.
    pub source: SocketAddr,
    /// The other end.
    pub target: SocketAddr,
}

impl Site {
    /// The site whose router is the network of this process.
    pub fn first() -> Result<Site, Problem> {
        Ok(Site { route_options: CUBIC, ..Site::with_default_tcp()? })
    }

    /// As `first`, but hosts use this machine's congestion control.
    pub(super) fn with_default_tcp() -> Result<Site, Problem> {
        let namespace = Arc::new(File::open("/proc/self/ns/net").map_err(problem("the own network"))?);
        Site::around(Host { ip: Ipv4Addr::new(10, 86, 0, 1), namespace, _router: None, device: String::new() }, "")
    }

    fn around(router: Host, route_options: &'static str) -> Result<Site, Problem> {
        router.inside(|| fs::write("/proc/sys/net/ipv4/ip_forward", "1").map_err(problem("cannot forward packets")))?;
        router.ip_commands(&format!("link set lo up\naddress replace {}/32 dev lo", router.ip))?;
        Ok(Site { router, route_options, last: Cell::new(1), dropped: RefCell::default() })
    }

    /// A new host on a fast line.
    pub fn host(&self) -> Result<Host, Problem> {
        self.host_at(self.next_ip())
    }

    fn host_at(&self, ip: Ipv4Addr) -> Result<Host, Problem> {
        let host = Host::make(ip, &self.router)?;
        let pair = format!("link add {} up type veth peer name line netns {}", host.device, host.path());
        self.router.ip_commands(&pair)?;
        host.ip_commands("link set lo up\nlink set line up")?;
        self.route(&host)?;
        Ok(host)
    }

    /// Removes a host's line at once. The kernel would do that some time after the host's end.
    pub(super) fn remove(&self, host: &Host) -> Result<(), Problem> {
        self.router.ip_commands(&format!("link delete {}", host.device))
    }

    /// Gives a host a new address. Nobody has the old one any more.
    pub fn readdress(&self, host: &mut Host) -> Result<(), Problem> {
        self.router.ip_commands(&format!("route delete {}/32", host.ip))?;
        host.ip_commands(&format!("route delete default\naddress delete {}/32 dev line", host.ip))?;
        host.ip = self.next_ip();
        self.route(host)
    }

    /// The router silently drops what `source` sends to `target`, as a firewall does.
    pub fn block(&self, source: &Host, target: &Host) -> Result<(), Problem> {
        self.drop_packets([format!("from {} to {}", source.ip, target.ip)])
    }

    /// The router silently drops all packets to and from a host.
    pub fn isolate(&self, host: &Host) -> Result<(), Problem> {
        self.drop_packets([format!("from {}", host.ip), format!("to {}", host.ip)])
    }

    /// The router silently drops the packets of these connections, as a firewall that has restarted.
    pub fn forget(&self, flows: &[Flow]) -> Result<(), Problem> {
        self.drop_packets(flows.iter().map(|Flow { source, target }| {
            let ports = format!("sport {} dport {}", source.port(), target.port());
            format!("from {} to {} ipproto tcp {ports}", source.ip(), target.ip())
        }))
    }

    fn drop_packets(&self, selectors: impl IntoIterator<Item = String>) -> Result<(), Problem> {
        let mut commands = String::new();
        for selector in selectors {
            if self.dropped.borrow_mut().insert(selector.clone()) {
                commands += &format!("rule add {selector} blackhole\n");
            }
        }
        self.router.ip_commands(&commands)
    }

    /// Undoes `block`, `isolate` and `forget`.
    pub fn heal(&self) -> Result<(), Problem> {
        let commands = self.dropped.take().into_iter().map(|selector| format!("rule delete {selector} blackhole\n"));
        self.router.ip_commands(&commands.collect::<String>())
    }

    /// Limits the port of a host on a fast line.
    pub fn limit(&self, host: &Host, limit: PortLimit) -> Result<(), Problem> {
        let PortLimit { bits_per_second, burst_bytes, queue } = limit;
        let bucket = format!("tbf rate {bits_per_second}bit burst {burst_bytes} latency {}ms", queue.as_millis());
        self.at_both_ends(host, "tc", |device| format!("qdisc replace dev {device} root {bucket}"))
    }

    /// Undoes `limit`.
    pub fn unlimit(&self, host: &Host) -> Result<(), Problem> {
        self.at_both_ends(host, "tc", |device| format!("qdisc delete dev {device} root"))
    }

    /// The ports of these hosts take jumbo frames, and pass each packet by itself. Like a switch, the router tells
    /// nobody that one was too large: the kernels would then agree on smaller ones without the nodes.
    pub fn use_jumbo_frames(&self, hosts: &[Host]) -> Result<(), Problem> {
        const ICMP: u8 = 1;
        self.router.ip_commands(&format!("rule add iif lo ipproto {ICMP} blackhole"))?;
        let set = |device: &str| format!("link set {device} mtu 9000 gso_max_segs 1");
        hosts.iter().try_for_each(|host| self.at_both_ends(host, "ip", set))
    }

    /// The router drops the larger packets to and from a host, which does not know of it.
    pub fn set_port_mtu(&self, host: &Host, bytes: u64) -> Result<(), Problem> {
        self.router.ip_commands(&format!("link set {} mtu {bytes}", host.device))
    }

    fn at_both_ends(&self, host: &Host, program: &str, command_for: impl Fn(&str) -> String) -> Result<(), Problem> {
        self.router.batch(program, &command_for(&host.device))?;
        host.batch(program, &command_for("line"))
    }

    fn next_ip(&self) -> Ipv4Addr {
        self.last.set(self.last.get() + 1);
        Ipv4Addr::new(10, 86, self.router.ip.octets()[2], self.last.get())
    }

    fn route(&self, host: &Host) -> Result<(), Problem> {
        host.ip_commands(&format!("address add {}/32 dev line", host.ip))?;
        self.route_through(host, "line", &host.device)
    }

    fn route_through(&self, host: &Host, host_device: &str, router_device: &str) -> Result<(), Problem> {
        self.router.ip_commands(&format!("route replace {}/32 dev {router_device}", host.ip))?;
        let way = format!("via {} dev {host_device} onlink src {}", self.router.ip, host.ip);
        host.ip_commands(&format!("route replace default {way} {}", self.route_options))
    }
}

#[cfg(feature = "harness")]
impl Site {
    /// Another site, at the end of a slow line from this one.
    pub fn second(&self, profile: LinkProfile) -> Result<(Site, Arc<EmulatedLink>), Problem> {
        let router = self.host_at(Ipv4Addr::new(10, 86, 1, 1))?;
        let uplink = self.slow_down(&router, profile)?;
        self.router.ip_commands(&format!("route add 10.86.1.0/24 dev slow-{}", router.device))?;
        Ok((Site::around(router, self.route_options)?, uplink))
    }

    /// A new host on a slow line.
    pub fn slow_host(&self, profile: LinkProfile) -> Result<(Host, Arc<EmulatedLink>), Problem> {
        let host = self.host()?;
        let uplink = self.slow_down(&host, profile)?;
        Ok((host, uplink))
    }

    /// A slow line takes the place of a host's fast one. Its connections stay open.
    pub fn slow_down(&self, host: &Host, profile: LinkProfile) -> Result<Arc<EmulatedLink>, Problem> {
        let device = format!("slow-{}", host.device);
        let router = &self.router;
        let uplink = router.inside(|| EmulatedLink::start("slow", &device, profile))?;
        router.ip_commands(&format!("link set slow netns {}\nlink set {device} up", host.path()))?;
        host.ip_commands("link set slow up")?;
        // Linux would drop what arrives at a device without an address, if it filters by the reverse path.
        host.ip_commands(&format!("address add {}/32 dev slow", host.ip))?;
        self.route_through(host, "slow", &device)?;
        Ok(uplink)
    }
}

impl Host {
    fn make(ip: Ipv4Addr, router: &Host) -> Result<Host, Problem> {
        // The namespace outlives this child, because its file stays open.
        let mut maker = Command::new("unshare");
        maker.args(["--net", "sh", "-c", "echo && exec cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut maker = maker.spawn().map_err(problem("cannot run unshare"))?;
        let ready = std::io::Read::read_exact(maker.stdout.as_mut().expect("piped above"), &mut [0]);
        let namespace = ready.and_then(|()| File::open(format!("/proc/{}/ns/net", maker.id())));
        maker.wait().map_err(problem("unshare --net"))?;
        let namespace = Arc::new(namespace.map_err(problem("cannot make a network namespace"))?);
        let [_, _, site, number] = ip.octets();
        Ok(Host {
            ip,
            namespace,
            _router: Some(router.namespace.clone()),
            device: format!("{DEVICE_PREFIX}{site}-{number}"),
        })
    }

    /// Names the namespace for other programs.
    fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.namespace.as_raw_fd())
    }

    /// Moves this thread to the host for good, with the threads that it starts from now on.
    pub fn enter(&self) -> Result<(), Problem> {
        move_into_link_name_space(self.namespace.as_fd(), Some(LinkNameSpaceType::Network))
            .map_err(problem(format!("cannot enter {}", self.ip)))
    }

    /// Does something on the host. Sockets and threads that it makes stay there.
    pub fn inside<T: Send>(&self, work: impl FnOnce() -> Result<T, Problem> + Send) -> Result<T, Problem> {
        thread::scope(|scope| scope.spawn(|| self.enter().and_then(|()| work())).join()).expect("a panic ends the run")
    }

    /// A command that runs on the host.
    pub fn command(&self, program: impl AsRef<Path>) -> Command {
        let prefix = self.prefix();
        let mut command = crate::command(&prefix[0]);
        command.args(&prefix[1..]).arg(program.as_ref());
        command
    }

    /// The words before a command that runs on the host.
    pub(super) fn prefix(&self) -> Vec<String> {
        vec!["nsenter".to_owned(), format!("--net={}", self.path())]
    }

    /// The direction in which the host sends, of each of its established connections.
    pub fn flows(&self) -> Result<Vec<Flow>, Problem> {
        let arguments = ["--tcp", "--numeric", "--no-header", "state", "established"];
        let output = self.command("ss").args(arguments).output().map_err(problem("cannot run ss"))?;
        let flow_in = |line: &str| {
            let mut ends = line.split_whitespace().filter_map(|word| word.parse().ok());
            Some(Flow { source: ends.next()?, target: ends.next()? })
        };
        Ok(String::from_utf8_lossy(&output.stdout).lines().filter_map(flow_in).collect())
    }

    /// Resets the host's connections to these addresses, and returns how many there were.
    pub fn reset_connections(&self, targets: &str) -> Result<usize, Problem> {
        let arguments = ["--kill", "--tcp", "--numeric", "--no-header", "dst", targets];
        let output = self.command("ss").args(arguments).output().map_err(problem("cannot run ss"))?;
        Ok(String::from_utf8_lossy(&output.stdout).lines().count())
    }

    fn ip_commands(&self, lines: &str) -> Result<(), Problem> {
        self.batch("ip", lines)
    }

    /// Runs commands of `ip` or `tc`, one in each line.
    fn batch(&self, program: &str, lines: &str) -> Result<(), Problem> {
        let mut command = self.command(program);
        command.args(["-batch", "-"]).stdin(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(problem("cannot run nsenter"))?;
        writeln!(child.stdin.as_mut().expect("piped above"), "{lines}").map_err(problem(program))?;
        let output = child.wait_with_output().map_err(problem(program))?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure(output.status.success(), || format!("{program} {lines:?}: {}", said.trim()))
    }
}
