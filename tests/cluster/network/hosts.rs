//! Hosts: network namespaces with one address each, joined by routers.
//!
//! ```text
//! node 10.86.0.2   --veth--  |
//! client 10.86.0.5 --line--  | router 10.86.0.1: the network of this process
//!                            |
//! node 10.86.1.2   --veth--  | router 10.86.1.1 of a second site  --line--  the first router
//! ```
//!
//! Only for the inner half of a run: everything here lasts until its process ends.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::Write;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, AsRawFd};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;

use cluster::{Problem, problem};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::emulation::{EmulatedLink, LinkProfile};
use crate::ensure;

/// A network namespace.
#[derive(Clone, Debug)]
pub struct Host {
    pub ip: Ipv4Addr,
    /// Never closed: a router must stay although no process runs on it.
    namespace: &'static File,
    /// Its line's device at the router.
    device: String,
}

/// A router, and the addresses of the hosts behind it.
pub struct Site {
    router: Host,
    // The last byte of the address that was given last.
    last: Cell<u8>,
}

impl Site {
    /// The site whose router is the network of this process.
    pub fn first() -> Result<Site, Problem> {
        let namespace = Box::leak(Box::new(File::open("/proc/self/ns/net").map_err(problem("the own network"))?));
        Site::around(Host { ip: Ipv4Addr::new(10, 86, 0, 1), namespace, device: String::new() })
    }

    /// Another site, at the end of a slow line from this one.
    pub fn second(&self, profile: LinkProfile) -> Result<(Site, Arc<EmulatedLink>), Problem> {
        let (router, uplink) = self.slow_host_at(Ipv4Addr::new(10, 86, 1, 1), profile)?;
        self.router.ip_commands(&format!("route add 10.86.1.0/24 dev {}", router.device))?;
        Ok((Site::around(router)?, uplink))
    }

    fn around(router: Host) -> Result<Site, Problem> {
        router.inside(|| fs::write("/proc/sys/net/ipv4/ip_forward", "1").map_err(problem("cannot forward packets")))?;
        router.ip_commands(&format!("link set lo up\naddress add {}/32 dev lo", router.ip))?;
        Ok(Site { router, last: Cell::new(1) })
    }

    /// A new host on a fast line.
    pub fn host(&self) -> Result<Host, Problem> {
        let host = Host::make(self.next_ip())?;
        self.router.ip_commands(&format!("link add {} type veth peer name new", host.device))?;
        self.connect(&host)?;
        Ok(host)
    }

    /// A new host on a slow line.
    pub fn slow_host(&self, profile: LinkProfile) -> Result<(Host, Arc<EmulatedLink>), Problem> {
        self.slow_host_at(self.next_ip(), profile)
    }

    fn slow_host_at(&self, ip: Ipv4Addr, profile: LinkProfile) -> Result<(Host, Arc<EmulatedLink>), Problem> {
        let host = Host::make(ip)?;
        let uplink = self.router.inside(|| EmulatedLink::start("new", &host.device, profile))?;
        self.connect(&host)?;
        Ok((host, uplink))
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
        self.router.ip_commands(&format!("rule add from {} to {} blackhole", source.ip, target.ip))
    }

    fn next_ip(&self) -> Ipv4Addr {
        self.last.set(self.last.get() + 1);
        Ipv4Addr::new(10, 86, self.router.ip.octets()[2], self.last.get())
    }

    /// Hands the router's device `new` to the host, where it is called `uplink`.
    fn connect(&self, host: &Host) -> Result<(), Problem> {
        self.router.ip_commands(&format!("link set new netns {}\nlink set {} up", host.path(), host.device))?;
        host.ip_commands("link set lo up\nlink set new name line\nlink set line up")?;
        self.route(host)
    }

    fn route(&self, host: &Host) -> Result<(), Problem> {
        let ip = host.ip;
        let router = self.router.ip;
        self.router.ip_commands(&format!("route add {ip}/32 dev {}", host.device))?;
        // Cubic is the default of most systems, and fills the queue of a line. Results must not depend on this machine's choice.
        let route = format!("route add default via {router} dev line onlink congctl cubic");
        host.ip_commands(&format!("address add {ip}/32 dev line\n{route}"))
    }
}

impl Host {
    fn make(ip: Ipv4Addr) -> Result<Host, Problem> {
        // The namespace outlives this child, because its file stays open.
        let mut maker = Command::new("unshare");
        maker.args(["--net", "sh", "-c", "echo && exec cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut maker = maker.spawn().map_err(problem("cannot run unshare"))?;
        let ready = std::io::Read::read_exact(maker.stdout.as_mut().expect("piped above"), &mut [0]);
        let namespace = ready.and_then(|()| File::open(format!("/proc/{}/ns/net", maker.id())));
        maker.wait().map_err(problem("unshare --net"))?;
        let namespace = Box::leak(Box::new(namespace.map_err(problem("cannot make a network namespace"))?));
        let [_, _, site, number] = ip.octets();
        Ok(Host { ip, namespace, device: format!("host{site}-{number}") })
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
        let mut command = cluster::command("nsenter");
        command.arg(format!("--net={}", self.path())).arg(program.as_ref());
        command
    }

    /// Resets the host's connections to these addresses, and returns how many there were.
    pub fn reset_connections(&self, targets: &str) -> Result<usize, Problem> {
        let arguments = ["--kill", "--tcp", "--numeric", "--no-header", "dst", targets];
        let output = self.command("ss").args(arguments).output().map_err(problem("cannot run ss"))?;
        Ok(String::from_utf8_lossy(&output.stdout).lines().count())
    }

    /// Runs commands of `ip`, one in each line.
    fn ip_commands(&self, lines: &str) -> Result<(), Problem> {
        let mut command = self.command("ip");
        command.args(["-batch", "-"]).stdin(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(problem("cannot run nsenter"))?;
        writeln!(child.stdin.as_mut().expect("piped above"), "{lines}").map_err(problem("ip"))?;
        let output = child.wait_with_output().map_err(problem("ip"))?;
        ensure(output.status.success(), || format!("ip {lines:?}: {}", String::from_utf8_lossy(&output.stderr).trim()))
    }
}
