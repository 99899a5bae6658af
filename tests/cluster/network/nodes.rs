//! A cluster with keys whose nodes each have a host, and the users who run `helio` against it.
//!
//! Cores, drives and history are those of the run's shape. Nodes need keys to listen beyond loopback.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use cluster::files::tail;
use cluster::network::run;
use cluster::timeout::ATTEMPT_TIMEOUT;
use cluster::timeout::TIMEOUT;
use cluster::wait::{poll, wait_for};
use cluster::{NodeProcess, Problem, Shape, discards, node_arguments, problem};
use heliograph::{KeySource, Options, Routing};
use proto::client::NodeStatus;
use proto::ids::{ClusterId, NodeId};
use proto::ring::Ring;

use crate::hosts::{Host, Site};
use crate::{ScenarioContext, ensure};

pub const CLIENT_PORT: u16 = 7400;
pub const PEER_PORT: u16 = 7500;
const POLL: Duration = Duration::from_millis(100);
/// Many clusters run side by side.
const SMALL: [&str; 3] = ["--segment-bytes=1M", "--cache-bytes=8M", "--http=off"];

/// Numbers the output files of commands.
static COMMANDS: AtomicU64 = AtomicU64::new(1);

/// The nodes of one cluster, numbered from 1.
pub struct Nodes<'a> {
    context: &'a ScenarioContext,
    name: &'static str,
    profile: Shape,
    /// Whether the history is still to be turned off.
    must_stop_retaining: bool,
    /// Before the names of the data directories.
    data_prefix: &'static str,
    pub hosts: Vec<Host>,
    /// Flags of every node, beside its id, cores, files and addresses.
    pub flags: Vec<&'static str>,
    /// The administrator, on a fast line at the same site.
    operator: Host,
    processes: Vec<Option<NodeProcess>>,
}

impl<'a> Nodes<'a> {
    /// Three nodes on fast lines, ready.
    pub fn form(context: &'a ScenarioContext, site: &Site, name: &'static str) -> Result<Nodes<'a>, Problem> {
        let mut nodes = Nodes::prepare(context, site, name, vec![site.host()?, site.host()?, site.host()?])?;
        nodes.start_all()?;
        Ok(nodes)
    }

    /// Makes the keys; starts nothing.
    pub fn prepare(
        context: &'a ScenarioContext,
        site: &Site,
        name: &'static str,
        hosts: Vec<Host>,
    ) -> Result<Nodes<'a>, Problem> {
        let processes = hosts.iter().map(|_| None).collect();
        let profile = Shape::from_environment()?;
        let nodes = Nodes {
            context,
            name,
            profile,
            must_stop_retaining: !profile.has_history,
            data_prefix: "",
            hosts,
            flags: SMALL.to_vec(),
            operator: site.host()?,
            processes,
        };
        let count = nodes.hosts.len().to_string();
        let folder = nodes.path("keys");
        nodes.administrator().run(&["keys", "init", "--nodes", &count, "--dir", &folder])?;
        Ok(nodes)
    }

    pub fn numbers(&self) -> impl Iterator<Item = u64> + use<> {
        1..=self.hosts.len() as u64
    }

    pub fn host(&self, number: u64) -> &Host {
        &self.hosts[number as usize - 1]
    }

    pub fn address(&self, number: u64, port: u16) -> String {
        format!("{}:{port}", self.host(number).ip)
    }

    /// The flags that name all nodes as members.
    pub fn members(&self) -> Vec<String> {
        let member = |at| format!("--member={at}={},{}", self.address(at, CLIENT_PORT), self.address(at, PEER_PORT));
        self.numbers().map(member).collect()
    }

    /// Starts all nodes at the addresses of their hosts, and waits until they are ready.
    pub fn start_all(&mut self) -> Result<(), Problem> {
        for number in self.numbers() {
            self.start(number, &self.members())?;
        }
        self.wait_ready().map(drop)
    }

    /// Starts a node, and does not wait for it.
    pub fn start(&mut self, number: u64, flags: &[String]) -> Result<(), Problem> {
        let arguments = &self.context.arguments;
        let other = arguments.other.as_ref().filter(|_| number == self.hosts.len() as u64);
        let mut command = self.host(number).command(other.unwrap_or(&arguments.helio));
        command.env("HELIO_VOLATILE_DATA", "1");
        command.args(node_arguments(number, self.profile.cores, self.data(number)));
        command.args(["--key", &self.path(&format!("keys/node-{number}.pem"))]).args(&self.flags).args(flags);
        command.args(self.further_drives(number).map(|drive| format!("--drive={drive}")));
        command.env("RUST_LOG", discards::with_errors(arguments.log.as_deref().unwrap_or("info")));
        let log = PathBuf::from(self.path(&format!("{number}.log")));
        let process = NodeProcess::start(&mut command, &log).map_err(problem(format!("cannot start node {number}")))?;
        self.processes[number as usize - 1] = Some(process);
        Ok(())
    }

    /// SIGKILL.
    pub fn kill(&mut self, number: u64) -> Result<(), Problem> {
        self.take(number).kill().map_err(problem(format!("cannot kill node {number}")))
    }

    /// SIGTERM, and waits for the end.
    pub fn stop(&mut self, number: u64) -> Result<(), Problem> {
        let mut process = self.take(number);
        let ended = process.terminate().and_then(|()| process.wait(TIMEOUT)).map_err(problem("SIGTERM"))?;
        ensure(ended.is_some_and(|status| status.success()), || format!("node {number} after SIGTERM: {ended:?}"))
    }

    /// Deletes the data directory and the drives of a node that does not run.
    pub fn wipe(&self, number: u64) -> Result<(), Problem> {
        let mut all = self.further_drives(number).chain([self.data(number)]);
        all.try_for_each(fs::remove_dir_all).map_err(problem(format!("data of node {number}")))
    }

    /// Before the first start. A disk that other scenarios share would make nodes slow by itself.
    pub fn keep_data_in_memory(&mut self) -> Result<(), Problem> {
        self.data_prefix = "memory/";
        let folder = self.path(self.data_prefix);
        fs::create_dir(&folder).map_err(problem(&folder))?;
        run("mount", &["-t", "tmpfs", "-o", "size=6G", "data", &folder])
    }

    fn data(&self, number: u64) -> String {
        self.path(&format!("{}{number}", self.data_prefix))
    }

    fn further_drives(&self, number: u64) -> impl Iterator<Item = String> {
        (2..=self.profile.drives).map(move |drive| format!("{}-drive{drive}", self.data(number)))
    }

    fn take(&mut self, number: u64) -> NodeProcess {
        self.processes[number as usize - 1].take().expect("the node runs")
    }

    /// Those that run.
    pub fn processes(&self) -> impl Iterator<Item = &NodeProcess> {
        self.processes.iter().flatten()
    }

    pub fn process_id(&self, number: u64) -> Option<u32> {
        self.processes[number as usize - 1].as_ref().map(NodeProcess::id)
    }

    /// Asks a node on its own host, so that no line is in the way.
    pub fn status(&self, number: u64) -> Result<NodeStatus, Problem> {
        let address = self.address(number, CLIENT_PORT);
        let key = KeySource::File(self.path("keys/admin.pem").into());
        self.host(number).inside(|| {
            heliograph::status_of(&address, Some(&key), ClusterId::UNKNOWN, ATTEMPT_TIMEOUT)
                .map_err(problem(format!("status of node {number}")))
        })
    }

    /// Waits until the running nodes count exactly each other as up, and have the same ring and leader. Returns what one says.
    pub fn wait_ready(&mut self) -> Result<NodeStatus, Problem> {
        let running: Vec<NodeId> = self.numbers().filter(|&at| self.process_id(at).is_some()).map(NodeId).collect();
        let status = self.wait_for("the nodes are ready", TIMEOUT, |nodes| {
            let mut all = running.iter().map(|node| nodes.status(node.0)).collect::<Result<Vec<_>, _>>()?;
            for status in &all {
                let node = status.node;
                let leader = status.leader;
                let up: Vec<NodeId> = status.ring.members().iter().filter(|one| one.up).map(|one| one.node).collect();
                ensure(up == running && !status.is_repairing_log, || format!("{node} heals, or counts {up:?} as up"))?;
                let agrees = leader == all[0].leader && status.ring.epoch() == all[0].ring.epoch();
                ensure(agrees && running.contains(&leader), || format!("{node} knows {leader} as leader"))?;
            }
            Ok(all.remove(0))
        })?;
        if std::mem::take(&mut self.must_stop_retaining) {
            self.stop_retaining()?;
        }
        Ok(status)
    }

    /// Turns off the default history.
    pub fn stop_retaining(&self) -> Result<(), Problem> {
        self.administrator().run(&["cluster", "set", "--retain-for", "off"])?;
        Ok(())
    }

    /// Checks a condition until it holds. Fails at once if a node ends.
    pub fn wait_for<T>(
        &mut self,
        what: &str,
        timeout: Duration,
        mut condition: impl FnMut(&Self) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        wait_for(what, timeout, POLL, || self.check_alive().map(|()| condition(self)))
    }

    /// Fails if a node has ended by itself.
    pub fn check_alive(&mut self) -> Result<(), Problem> {
        for (number, process) in (1..).zip(&mut self.processes) {
            if let Some(status) = process.as_mut().and_then(|process| process.ended().ok()?) {
                return Err(Problem(format!("node {number} of {} ended by itself: {status}", self.name)));
            }
        }
        Ok(())
    }

    pub fn administrator(&self) -> User<'a> {
        let nodes = self.numbers().map(|number| self.address(number, CLIENT_PORT)).collect();
        User { context: self.context, host: self.operator.clone(), key: self.path("keys/admin.pem").into(), nodes }
    }

    /// A client on `host` with a new key, which may send and receive under any name.
    pub fn user(&self, host: &Host, name: &str) -> Result<User<'a>, Problem> {
        let key = self.path(&format!("keys/{name}.pem"));
        self.administrator().run(&[
            "keys",
            "client",
            name,
            "--out",
            &key,
            "--send-to=*",
            "--send-as=*",
            "--receive=*",
        ])?;
        Ok(User { host: host.clone(), key: key.into(), ..self.administrator() })
    }

    /// Lets this cluster send to the clients of `other`.
    pub fn link_to(&self, other: &Nodes<'_>) -> Result<(), Problem> {
        self.link_through(other, 1)
    }

    /// As `link_to`, with the address of this node of `other`.
    pub fn link_through(&self, other: &Nodes<'_>, number: u64) -> Result<(), Problem> {
        let key = other.path(&format!("keys/{}.pem", self.name));
        other.administrator().run(&["keys", "client", self.name, "--link", "--out", &key])?;
        let address = other.address(number, CLIENT_PORT);
        self.administrator().run(&["link", "add", other.name, &address, "--access", &key]).map(drop)
    }

    /// Registers a receiver for each node as its home, in the order of the nodes.
    pub fn register_at_each(&mut self, stem: &str) -> Result<Vec<String>, Problem> {
        let ring = self.wait_ready()?.ring;
        let names: Vec<String> = self.numbers().map(|number| name_at(&ring, stem, 0, number)).collect();
        self.administrator().register(&names)?;
        Ok(names)
    }

    /// A file or folder of this cluster.
    pub fn path(&self, file: &str) -> String {
        format!("{}/{}-{file}", self.context.folder.display(), self.name)
    }
}

impl Drop for Nodes<'_> {
    /// Kills all at once, so that none logs the end of another.
    fn drop(&mut self) {
        for process in self.processes() {
            let _ = process.send_kill();
        }
    }
}

/// A name for which `node` has this rank on the ring: 0 is its home, and 2 stores none of its images.
pub fn name_at(ring: &Ring, stem: &str, rank: usize, node: u64) -> String {
    let fits = |name: &String| ring.successors(name).nth(rank).is_some_and(|member| member.node.0 == node);
    (0..1000).map(|number| format!("{stem}-{number}")).find(fits).expect("the node is up, and has seats")
}

/// Somebody on a host, with a key and the addresses of nodes.
#[derive(Clone)]
pub struct User<'a> {
    pub context: &'a ScenarioContext,
    pub host: Host,
    pub key: PathBuf,
    pub nodes: Vec<String>,
}

impl User<'_> {
    /// Starts `helio`.
    pub fn start(&self, arguments: &[&str]) -> Result<Running, Problem> {
        let stem = self.context.folder.join(format!("command-{}", COMMANDS.fetch_add(1, Ordering::Relaxed)));
        let create = |ending| File::create(stem.with_extension(ending)).map_err(problem(stem.display()));
        let mut command: Command = self.host.command(&self.context.arguments.helio);
        command.args(arguments).env("HELIO_KEY", &self.key).env("HELIO_NODES", self.nodes.join(","));
        command.env("XDG_STATE_HOME", self.context.folder.join("state"));
        command.envs(self.context.arguments.log.iter().map(|filter| ("RUST_LOG", filter)));
        let process = NodeProcess::spawn(command.stdout(create("out")?).stderr(create("err")?));
        let title = format!("helio {} at {}", arguments[0], self.host.ip);
        Ok(Running { process: process.map_err(problem(&title))?, _host: self.host.clone(), title, stem })
    }

    /// Runs `helio`, and returns its output.
    pub fn run(&self, arguments: &[&str]) -> Result<String, Problem> {
        self.start(arguments)?.finish(TIMEOUT)
    }

    pub fn register(&self, names: &[String]) -> Result<(), Problem> {
        self.run(&["register"].into_iter().chain(names.iter().map(String::as_str)).collect::<Vec<_>>()).map(drop)
    }

    /// For the client library, on a thread that has entered the host.
    pub fn options(&self, routing: Routing) -> Options {
        let key = Some(KeySource::File(self.key.clone()));
        Options { key, routing, deadline: Some(TIMEOUT), ..Options::new(self.nodes.clone()) }
    }
}

/// A command that was started.
pub struct Running {
    process: NodeProcess,
    /// The process may not have entered it yet when its user is dropped.
    _host: Host,
    title: String,
    stem: PathBuf,
}

impl Running {
    pub fn has_ended(&mut self) -> bool {
        !matches!(self.process.ended(), Ok(None))
    }

    /// Waits until it ends, and returns its output whatever its exit code is.
    pub fn output(mut self, timeout: Duration) -> String {
        poll(timeout, POLL / 5, || self.has_ended(), |has_ended| *has_ended);
        fs::read_to_string(self.stem.with_extension("out")).unwrap_or_default()
    }

    /// Waits until it ends with code 0, and returns its output.
    pub fn finish(mut self, timeout: Duration) -> Result<String, Problem> {
        poll(timeout, POLL / 5, || self.has_ended(), |has_ended| *has_ended);
        let read = |ending| fs::read_to_string(self.stem.with_extension(ending)).unwrap_or_default();
        let end = match self.process.ended().map_err(problem(&self.title))? {
            Some(status) if status.success() => return Ok(read("out")),
            Some(status) => status.to_string(),
            None => format!("still runs after {timeout:.0?}"),
        };
        Err(Problem(format!("{}: {end}: {}", self.title, tail(&self.stem.with_extension("err"), 4).join(" | "))))
    }
}
