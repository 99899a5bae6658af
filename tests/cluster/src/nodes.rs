//! The nodes of one cluster: started, asked, killed and started again by their number (1, 2, 3 ...).

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use heliograph::{Client, KeySource, Options, Routing};
use local::readiness::{self, POLL_INTERVAL, leader_of_all, leader_of_most, wait_for_ports};
use proto::client::NodeStatus;
use proto::ids::NodeId;
use proto::versions::Version;
use tempfile::TempDir;

use crate::address::{free_ports, own_address};
use crate::process::NodeProcess;
use crate::timeout::stretched;
use crate::wait::wait_for;
use crate::{Problem, Release, Shape, discards, ensure, files, keyring, problem};

/// How long a whole cluster may take until it is ready.
pub const READY_TIMEOUT: Duration = stretched(readiness::READY_TIMEOUT);
/// How long a node may take to answer a status query.
const STATUS_TIMEOUT: Duration = stretched(readiness::STATUS_TIMEOUT);
/// How long a node may take to stop cleanly.
pub const STOP_TIMEOUT: Duration = stretched(Duration::from_secs(20));
/// Lines of each node's log shown when a test fails.
const LOG_TAIL_LINES: usize = 40;
/// The offset of the minimum version in a node's identity file.
const IDENTITY_MIN_VERSION_AT: usize = 42;

/// The events that `Setup::observer` receives.
#[derive(Clone, Copy, Debug)]
pub enum ClusterEvent {
    /// `wait_ready` has succeeded.
    Ready,
    /// A node is killed or stopped.
    Disturbed,
    /// All nodes are about to end.
    Ending,
}

/// The configuration of a test cluster.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The executable whose subcommand `node` runs a node.
    pub program: PathBuf,
    /// What the first nodes run in a cluster of two versions. These nodes change between the two versions at each start,
    /// so that each reads what the other wrote, until the cluster leaves the older one.
    pub others: Vec<Release>,
    /// Whether the last founder always runs the first of `others`. Then the cluster cannot leave that version.
    pub stays_mixed: bool,
    /// How many nodes form it.
    pub nodes: u64,
    /// Numbers for further nodes, which may join later.
    pub spare: u64,
    /// Event loops of each node; 0 lets the node choose.
    pub cores: u16,
    /// Event loops of the first nodes, if the nodes are unequal.
    pub first_cores: Vec<u16>,
    /// Directories for images on each node, including its data directory. Further ones lie beside that.
    pub drives: u16,
    /// Whether the cluster keeps its default history. Otherwise the first `wait_ready` turns it off.
    pub has_history: bool,
    /// Whether `prepare` makes keys with `keys init`, unless `keys` names some. The first of `others` does that, if any.
    pub makes_keys: bool,
    /// Whether dropping the cluster panics if a node logged an unexpected discard. Turn it off for hostile peer traffic.
    pub checks_discards: bool,
    /// Further lines of every node's configuration file. A line for `cores` or `drives` overrides those fields.
    pub settings: Vec<String>,
    /// What the nodes log.
    pub log: String,
    /// Where the folder of the cluster is made; the system's folder for temporary files by default.
    pub parent: Option<PathBuf>,
    /// Where each node runs, by node number minus one. Empty: all in this network, at a loopback address of the cluster's
    /// own, with their data in the folder of the cluster.
    pub locations: Vec<NodeLocation>,
    /// The folder that `helio keys init` made for this cluster, if its nodes have keys.
    pub keys: Option<PathBuf>,
    /// Once set, every wait ends with an error.
    pub interrupt: Arc<AtomicBool>,
    /// Called for each `ClusterEvent`.
    pub observer: fn(&Cluster, ClusterEvent),
}

/// Where a node runs, if not in the network and on the filesystem of the process that starts it.
#[derive(Clone, Debug, Default)]
pub struct NodeLocation {
    /// Comes before the command of the node and must replace itself by it (exec), like `nsenter --net=...`. May be empty.
    pub prefix: Vec<String>,
    /// Where it listens, if not at an address of this network.
    pub ip: Option<IpAddr>,
    /// Its data directory, if not in the folder of the cluster.
    pub data: Option<PathBuf>,
}

impl Setup {
    /// Three nodes of one core each, without keys, whatever `HELIO_SHAPE` says.
    pub fn new(program: impl Into<PathBuf>) -> Setup {
        Setup::from_shape(program, Shape::PLAIN)
    }

    /// A cluster for a test: it has the shape of this run, and fails the test if a node logs an unexpected discard.
    ///
    /// # Panics
    /// If `HELIO_SHAPE` has a bad word.
    pub fn shaped(program: impl Into<PathBuf>) -> Setup {
        let shape = Shape::from_environment().unwrap_or_else(|problem| panic!("{problem}"));
        Setup { checks_discards: true, ..Setup::from_shape(program, shape) }
    }

    /// A cluster of this shape with small segments, so that roll-over is part of the run.
    pub fn from_shape(program: impl Into<PathBuf>, shape: Shape) -> Setup {
        let settings =
            ["http = \"off\"", "segment_bytes = 1048576", "cache_bytes = 8388608", "reserve_bytes = 67108864"];
        Setup {
            program: program.into(),
            others: Vec::new(),
            stays_mixed: false,
            nodes: shape.nodes,
            spare: 0,
            cores: shape.cores,
            first_cores: Vec::new(),
            drives: shape.drives,
            has_history: shape.has_history,
            makes_keys: shape.has_keys,
            checks_discards: false,
            settings: settings.map(str::to_owned).to_vec(),
            log: "info".to_owned(),
            parent: None,
            locations: Vec::new(),
            keys: None,
            interrupt: Arc::default(),
            observer: |_, _| {},
        }
    }

    /// Whether `settings` has a line for this setting.
    fn sets(&self, name: &str) -> bool {
        self.settings.iter().any(|line| line.split('=').next().is_some_and(|found| found.trim() == name))
    }
}

/// Where a node is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// The address for clients.
    pub client: String,
    /// The address for peers.
    pub peer: String,
}

/// The processes and their folder. Dropping it kills all that still run and removes the folder.
#[derive(Debug)]
pub struct Cluster {
    setup: Setup,
    addresses: Vec<Addresses>,
    // By node number minus one; `None`: not running.
    processes: Vec<Option<NodeProcess>>,
    // The nodes that joined the running cluster.
    joined: BTreeSet<u64>,
    // The nodes that run today's program at their next start, instead of theirs in `Setup::others`.
    upgraded: BTreeSet<u64>,
    // Whether the history is still to be turned off.
    must_stop_retaining: bool,
    // Last, so that the processes are gone before their files.
    folder: Option<TempDir>,
    path: PathBuf,
}

impl Cluster {
    /// Chooses addresses, makes the folder, the keys and the configuration files; starts nothing.
    pub fn prepare(mut setup: Setup) -> Result<Cluster, Problem> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("heliograph-").permissions(fs::Permissions::from_mode(0o700));
        let folder = match &setup.parent {
            Some(parent) => builder.tempdir_in(parent),
            None => builder.tempdir(),
        }
        .map_err(problem("cannot make a folder for the nodes"))?;
        let count = usize::try_from(setup.nodes + setup.spare).expect("a handful");
        let ip = own_address();
        let ports = free_ports(ip, 2 * count).map_err(problem(format!("cannot bind to {ip}")))?;
        let locations = setup.locations.iter().map(|location| location.ip.unwrap_or(ip)).chain(std::iter::repeat(ip));
        let addresses = ports
            .chunks(2)
            .zip(locations)
            .map(|(pair, ip)| Addresses { client: format!("{ip}:{}", pair[0]), peer: format!("{ip}:{}", pair[1]) })
            .collect();
        let processes = (0..count).map(|_| None).collect();
        let path = folder.path().to_path_buf();
        setup.makes_keys &= setup.keys.is_none();
        if setup.makes_keys {
            let keys = path.join("cluster-keys");
            let founder = setup.others.first().map_or(&setup.program, |other| &other.program);
            let mut command = crate::command(&founder.to_string_lossy());
            run(command.args(["keys", "init", "--nodes", &count.to_string(), "--dir"]).arg(&keys))?;
            setup.keys = Some(keys);
        }
        let cluster = Cluster {
            must_stop_retaining: !setup.has_history,
            setup,
            addresses,
            processes,
            joined: BTreeSet::new(),
            upgraded: BTreeSet::new(),
            folder: Some(folder),
            path,
        };
        for number in cluster.numbers() {
            cluster.write_config(number)?;
        }
        Ok(cluster)
    }

    /// Starts all nodes and waits until they have a leader and know each other as up.
    pub fn start(setup: Setup) -> Result<Cluster, Problem> {
        let mut cluster = Cluster::prepare(setup)?;
        cluster.start_all()?;
        cluster.wait_ready(READY_TIMEOUT)?;
        Ok(cluster)
    }

    /// Starts every node that is not running.
    pub fn start_all(&mut self) -> Result<(), Problem> {
        self.numbers()
            .into_iter()
            .try_for_each(|number| if self.is_running(number) { Ok(()) } else { self.start_node(number) })
    }

    /// Starts a node that is not running; does not wait for it.
    pub fn start_node(&mut self, number: u64) -> Result<(), Problem> {
        self.start_node_with(number, &[])
    }

    /// Like `start_node`, with further arguments.
    pub fn start_node_with(&mut self, number: u64, arguments: &[&str]) -> Result<(), Problem> {
        assert!(!self.is_running(number), "node {number} is running");
        let mut command = self.command(number);
        command.args(arguments);
        let process = NodeProcess::start(&mut command, &self.log_path(number))
            .map_err(problem(format!("cannot start node {number}")))?;
        self.processes[slot(number)] = Some(process);
        if !self.upgraded.remove(&number) {
            self.upgraded.insert(number);
        }
        Ok(())
    }

    /// Starts a new node, with an empty data directory, that joins the running cluster.
    pub fn join_node(&mut self, number: u64) -> Result<(), Problem> {
        self.wipe(number)?;
        self.joined.insert(number);
        self.write_config(number)?;
        self.start_node(number)
    }

    /// Removes a node's data directory and its further drives.
    pub fn wipe(&self, number: u64) -> Result<(), Problem> {
        for path in self.drive_paths(number) {
            match fs::remove_dir_all(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(problem(path.display())(error)),
                _ => {}
            }
        }
        Ok(())
    }

    /// Gives a node that does not run another port for peers, and one for clients if `is_all`.
    pub fn move_node(&mut self, number: u64, is_all: bool) -> Result<(), Problem> {
        assert!(!self.is_running(number), "node {number} is running");
        let ip = own_address();
        let ports = free_ports(ip, 2).map_err(problem(format!("cannot bind to {ip}")))?;
        let addresses = &mut self.addresses[slot(number)];
        addresses.peer = format!("{ip}:{}", ports[0]);
        if is_all {
            addresses.client = format!("{ip}:{}", ports[1]);
        }
        self.write_config(number)
    }

    /// The command that starts node `number`; it reads the configuration that `prepare` wrote.
    pub fn command(&self, number: u64) -> Command {
        let prefix = self.location(number).map_or(&[][..], |location| &location.prefix[..]);
        let other = match self.setup.others.get(slot(number)) {
            Some(other) => Some(other).filter(|_| !self.upgraded.contains(&number)),
            None => self.setup.others.first().filter(|_| self.setup.stays_mixed && number == self.setup.nodes),
        };
        let node =
            other.filter(|other| other.speaks(self.min_version())).map_or(&self.setup.program, |other| &other.program);
        let mut command = match prefix {
            [] => Command::new(node),
            [program, arguments @ ..] => {
                let mut command = Command::new(program);
                command.args(arguments).arg(node);
                command
            }
        };
        command.env_remove("RUST_LOG").env_remove("HELIO_NODES").env("HELIO_VOLATILE_DATA", "1");
        let log = &self.setup.log;
        let log = if self.setup.checks_discards { discards::with_errors(log) } else { log.clone() };
        command.args(["node", "--exit-with-parent", "--log", &log, "--config"]).arg(self.config_path(number));
        let other = self.running().into_iter().find(|other| *other != number);
        if let Some(other) = other.filter(|_| self.joined.contains(&number)) {
            command.args(["--join", &self.address(other).client]);
        }
        command
    }

    /// The release that the cluster was founded with, until `stop_mixing`.
    pub fn older_release(&self) -> Option<&Release> {
        self.setup.others.first()
    }

    /// From now on, every node starts with today's program.
    pub fn stop_mixing(&mut self) {
        self.setup.others.clear();
    }

    /// The oldest version that can open the data directories of all nodes, according to their identity files.
    fn min_version(&self) -> Version {
        let min_versions = (1..=self.setup.nodes + self.setup.spare).filter_map(|number| {
            let identity = fs::read(self.data_path(number).join("identity")).ok()?;
            Some(u16::from_le_bytes(*identity.get(IDENTITY_MIN_VERSION_AT..)?.first_chunk()?))
        });
        Version(min_versions.max().unwrap_or(0))
    }

    /// A node's configuration file.
    pub fn config_path(&self, number: u64) -> PathBuf {
        self.folder().join(format!("node{number}.toml"))
    }

    fn write_config(&self, number: u64) -> Result<(), Problem> {
        let own = self.address(number);
        let mut text = format!(
            "node = {number}\ndata = {:?}\nclient = {:?}\npeer = {:?}\n",
            self.data_path(number),
            own.client,
            own.peer
        );
        // Networks that a test has made.
        if self.setup.locations.iter().any(|location| location.ip.is_some()) {
            text.push_str("insecure = true\n");
        }
        if let Some(keys) = &self.setup.keys {
            text.push_str(&format!("key = {:?}\n", keys.join(format!("node-{number}.pem"))));
        }
        if !self.setup.sets("cores") {
            text.push_str(&format!("cores = {}\n", self.cores(number)));
        }
        if !self.setup.sets("drives") && self.setup.drives > 1 {
            text.push_str(&format!("drives = {:?}\n", &self.drive_paths(number)[1..]));
        }
        self.serve_at(&own.client);
        for line in &self.setup.settings {
            text.push_str(line);
            text.push('\n');
        }
        let founders = if self.joined.contains(&number) { 0 } else { self.setup.nodes as usize };
        for (at, member) in self.addresses[..founders].iter().enumerate() {
            text.push_str(&format!(
                "[[members]]\nnode = {}\nclient = {:?}\npeer = {:?}\n",
                at + 1,
                member.client,
                member.peer
            ));
        }
        fs::write(self.config_path(number), text)
            .map_err(problem(format!("cannot write the configuration of node {number}")))
    }

    /// Numbers of the nodes that formed the cluster, from 1.
    pub fn numbers(&self) -> Vec<u64> {
        (1..=self.setup.nodes).collect()
    }

    /// Numbers of the nodes whose process was started and not ended by us.
    pub fn running(&self) -> Vec<u64> {
        (1..=self.setup.nodes + self.setup.spare).filter(|&number| self.is_running(number)).collect()
    }

    /// Whether the node's process was started and not ended by us.
    pub fn is_running(&self, number: u64) -> bool {
        self.processes[slot(number)].is_some()
    }

    /// Whether every node was started and not ended.
    pub fn is_whole(&self) -> bool {
        self.processes.iter().all(Option::is_some)
    }

    /// Whether more than half of the nodes were started and not ended.
    pub fn has_majority(&self) -> bool {
        self.running().len() as u64 * 2 > self.setup.nodes
    }

    /// The process of a running node.
    pub fn process(&mut self, number: u64) -> &mut NodeProcess {
        self.processes[slot(number)].as_mut().unwrap_or_else(|| panic!("node {number} is not running"))
    }

    /// The id of its process, if it runs.
    pub fn process_id(&self, number: u64) -> Option<u32> {
        self.processes[slot(number)].as_ref().map(NodeProcess::id)
    }

    /// Where a node is reached.
    pub fn address(&self, number: u64) -> &Addresses {
        &self.addresses[slot(number)]
    }

    /// The client addresses of all nodes.
    pub fn client_addresses(&self) -> Vec<String> {
        self.addresses.iter().map(|member| member.client.clone()).collect()
    }

    pub(crate) fn program(&self) -> String {
        self.setup.program.to_string_lossy().into_owned()
    }

    /// The folder of the cluster.
    pub fn folder(&self) -> &Path {
        &self.path
    }

    /// A node's data directory.
    pub fn data_path(&self, number: u64) -> PathBuf {
        let elsewhere = self.location(number).and_then(|location| location.data.clone());
        elsewhere.unwrap_or_else(|| self.folder().join(format!("node{number}")))
    }

    /// A node's data directory, followed by the further drives of `Setup::drives`.
    pub fn drive_paths(&self, number: u64) -> Vec<PathBuf> {
        let data = self.data_path(number);
        let further = (2..=self.setup.drives).map(|drive| format!("{}-drive{drive}", data.display()).into());
        std::iter::once(data.clone()).chain(further).collect()
    }

    /// A node's event loops, as `Setup::cores` and `Setup::first_cores` give them.
    pub fn cores(&self, number: u64) -> u16 {
        self.setup.first_cores.get(slot(number)).copied().unwrap_or(self.setup.cores)
    }

    fn location(&self, number: u64) -> Option<&NodeLocation> {
        self.setup.locations.get(slot(number))
    }

    /// The file with everything that a node printed.
    pub fn log_path(&self, number: u64) -> PathBuf {
        self.folder().join(format!("node{number}.log"))
    }

    /// Keeps the folder after the cluster is dropped, and returns its path.
    pub fn keep_folder(&mut self) -> PathBuf {
        if let Some(folder) = self.folder.take() {
            return folder.keep();
        }
        self.path.clone()
    }

    /// Client options that know all nodes.
    pub fn options(&self, routing: Routing, deadline: Duration) -> Options {
        let mut options = Options::new(self.client_addresses());
        options.key = self.administrator();
        options.routing = routing;
        options.deadline = Some(deadline);
        options
    }

    /// The key of an administrator, if the cluster has keys.
    pub fn administrator(&self) -> Option<KeySource> {
        self.key_file("admin.pem").map(KeySource::File)
    }

    /// A file in the folder of the keys, such as `admin.pem` or `s3.secret`, if the cluster has keys.
    pub fn key_file(&self, name: &str) -> Option<PathBuf> {
        self.setup.keys.as_ref().map(|keys| keys.join(name))
    }

    /// A command that knows all nodes, and has the administrator's key if the cluster has keys.
    pub fn client_command(&self, program: &str) -> Command {
        let mut command = crate::command(program);
        command.env("HELIO_NODES", self.client_addresses().join(","));
        command.envs(self.key_file("admin.pem").map(|key| ("HELIO_KEY", key)));
        command
    }

    /// A client's key file, if the cluster has keys. The first call for a name makes it, which needs a majority.
    /// `rights` are flags of `helio keys client`, such as `--link`.
    pub fn client_key(&self, name: &str, rights: &[&str]) -> Result<Option<PathBuf>, Problem> {
        let Some(file) = self.key_file(&format!("{name}.pem")) else { return Ok(None) };
        if !file.exists() {
            let mut command = self.client_command(&self.program());
            run(command.args(["keys", "client", name]).args(rights).arg("--out").arg(&file))?;
        }
        Ok(Some(file))
    }

    /// An administrator's token for HTTP, if the cluster has keys. The first call makes it, which needs a majority.
    pub fn token(&self) -> Result<Option<String>, Problem> {
        self.client_key("http-admin", &["--admin"])?.map(keyring::token_in).transpose()
    }

    /// Gives `token` to the requests of `http::ask` at this gateway, if the fixture made the keys.
    pub fn authorize(&self, gateway: SocketAddr) -> Result<(), Problem> {
        if let Some(key) = self.made_key() {
            keyring::add(gateway.to_string(), key, self.token()?);
        }
        Ok(())
    }

    /// Tells `command_at` that this address leads to the cluster, as that of a forwarded port does.
    pub fn serve_at(&self, address: &str) {
        if let Some(key) = self.made_key() {
            keyring::add(address.to_owned(), key, None);
        }
    }

    /// The administrator's key file, if the fixture made it. A test that brings its own keys hands them out itself.
    fn made_key(&self) -> Option<PathBuf> {
        self.key_file("admin.pem").filter(|_| self.setup.makes_keys)
    }

    /// Client options that know only one node.
    pub fn options_of(&self, number: u64, deadline: Duration) -> Options {
        let mut options = Options::new([self.address(number).client.clone()]);
        options.key = self.administrator();
        options.routing = Routing::Fixed;
        options.deadline = Some(deadline);
        options
    }

    /// SIGKILL; on return the process is gone and its ports are free.
    pub fn kill(&mut self, number: u64) -> Result<(), Problem> {
        let process = self.take(number);
        process.kill().map_err(problem(format!("cannot kill node {number}")))?;
        self.wait_ports_free(number)
    }

    /// SIGKILL to several at once; on return the processes are gone and their ports are free.
    pub fn kill_together(&mut self, numbers: &[u64]) -> Result<(), Problem> {
        for &number in numbers {
            self.process(number).send_kill().map_err(problem(format!("cannot kill node {number}")))?;
        }
        numbers.iter().try_for_each(|&number| self.kill(number))
    }

    fn wait_ports_free(&self, number: u64) -> Result<(), Problem> {
        let Addresses { client, peer } = self.address(number);
        // Ports in another network cannot be bound from here, but connections to them must be refused.
        let is_elsewhere = self.location(number).is_some_and(|location| location.ip.is_some());
        let look = |address: &str| if is_elsewhere { refuses(address) } else { TcpListener::bind(address).map(drop) };
        wait_for_ports(number, || look(client).and_then(|()| look(peer)))
    }

    /// Notes that a node ended by itself, and returns its exit status. `None`: it still runs.
    pub fn take_ended(&mut self, number: u64) -> Result<Option<ExitStatus>, Problem> {
        let ended = self.process(number).ended().map_err(problem(format!("node {number}")))?;
        if ended.is_some() {
            self.processes[slot(number)] = None;
            self.wait_ports_free(number)?;
        }
        Ok(ended)
    }

    /// Waits until a node ends by itself.
    pub fn wait_ended(&mut self, number: u64, timeout: Duration) -> Result<ExitStatus, Problem> {
        wait_for(&format!("node {number} ends"), timeout, POLL_INTERVAL, || {
            ensure(!self.setup.interrupt.load(Ordering::Acquire), || "interrupted".to_owned())?;
            Ok(self.take_ended(number)?.ok_or_else(|| Problem("it still runs".to_owned())))
        })
    }

    /// SIGTERM, and waits for the end.
    pub fn stop(&mut self, number: u64) -> Result<ExitStatus, Problem> {
        self.process(number).terminate().map_err(problem(format!("cannot stop node {number}")))?;
        self.wait_stopped(number)
    }

    /// SIGTERM to all that run at once, and waits for their ends.
    pub fn stop_all(&mut self) -> Result<Vec<(u64, ExitStatus)>, Problem> {
        (self.setup.observer)(self, ClusterEvent::Ending);
        let running = self.running();
        for &number in &running {
            self.process(number).terminate().map_err(problem(format!("cannot stop node {number}")))?;
        }
        running.into_iter().map(|number| Ok((number, self.wait_stopped(number)?))).collect()
    }

    fn wait_stopped(&mut self, number: u64) -> Result<ExitStatus, Problem> {
        let mut process = self.take(number);
        match process.wait(STOP_TIMEOUT).map_err(problem(format!("node {number}")))? {
            Some(status) => Ok(status),
            None => Err(Problem(format!("node {number} did not stop within {STOP_TIMEOUT:?} of SIGTERM"))),
        }
    }

    fn take(&mut self, number: u64) -> NodeProcess {
        (self.setup.observer)(self, ClusterEvent::Disturbed);
        self.processes[slot(number)].take().unwrap_or_else(|| panic!("node {number} is not running"))
    }

    /// Asks a node for its status. An error means that the node is down.
    pub fn status(&self, number: u64) -> Result<NodeStatus, Problem> {
        Client::new(self.options_of(number, STATUS_TIMEOUT))
            .and_then(|mut client| client.status())
            .map_err(problem(format!("status of node {number}")))
    }

    /// Checks a condition until it returns `Ok`. If that takes too long, the text names its last `Err`.
    pub fn wait_for<T>(
        &mut self,
        what: &str,
        timeout: Duration,
        mut condition: impl FnMut(&mut Cluster) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        wait_for(what, timeout, POLL_INTERVAL, || {
            let found = condition(self);
            if found.is_err() {
                ensure(!self.setup.interrupt.load(Ordering::Acquire), || format!("{what}: interrupted"))?;
                self.check_alive()?;
            }
            Ok(found)
        })
    }

    /// Fails if a process that we did not end has ended.
    pub fn check_alive(&mut self) -> Result<(), Problem> {
        for number in self.running() {
            if let Some(status) = self.process(number).ended().map_err(problem(format!("node {number}")))? {
                self.processes[slot(number)] = None;
                let tail = self.log_tail(number, 3);
                return Err(Problem(format!("node {number} ended by itself ({status}): {tail}")));
            }
        }
        Ok(())
    }

    /// Waits until all running nodes know the same leader, which runs, and count exactly the running nodes as up.
    pub fn wait_ready(&mut self, timeout: Duration) -> Result<NodeId, Problem> {
        let leader = self.wait_for("the nodes are ready", timeout, |cluster| {
            leader_of_all(&cluster.running(), |number| cluster.status(number))
        })?;
        if std::mem::take(&mut self.must_stop_retaining) {
            self.stop_retaining()?;
        }
        (self.setup.observer)(self, ClusterEvent::Ready);
        Ok(leader)
    }

    /// Turns off the default history of a new cluster, so that receiving frees space.
    pub fn stop_retaining(&mut self) -> Result<(), Problem> {
        self.wait_for("history is turned off", READY_TIMEOUT, |cluster| {
            // It is refused until the version is enabled.
            let client = Client::new(cluster.options(Routing::Any, READY_TIMEOUT));
            client.and_then(|mut client| client.retain_by_default(Duration::ZERO)).map_err(problem("the request"))
        })
    }

    /// Waits until a majority of all nodes knows the same leader, which runs and says that it leads.
    pub fn wait_leader(&mut self, timeout: Duration) -> Result<NodeId, Problem> {
        self.wait_for("a leader is known", timeout, |cluster| {
            let statuses: Vec<NodeStatus> =
                cluster.running().into_iter().filter_map(|number| cluster.status(number).ok()).collect();
            leader_of_most(&statuses, cluster.setup.nodes)
        })
    }

    /// Fails if any node logged an unexpected discard, in any of its runs, unless `Setup::checks_discards` is off.
    pub fn check_discards(&self) -> Result<(), Problem> {
        if !self.setup.checks_discards {
            return Ok(());
        }
        (1..=self.setup.nodes + self.setup.spare).try_for_each(|number| discards::check(&self.log_path(number)))
    }

    /// Empties a node's log, after `check_discards`.
    pub fn clear_log(&self, number: u64) -> Result<(), Problem> {
        self.check_discards()?;
        fs::write(self.log_path(number), "").map_err(problem(format!("cannot empty the log of node {number}")))
    }

    /// The last lines of what a node printed, in one line.
    pub fn log_tail(&self, number: u64, lines: usize) -> String {
        files::tail(&self.log_path(number), lines).join(" | ")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            for number in self.numbers() {
                eprintln!("--- node {number}, last lines:");
                eprintln!("{}", self.log_tail(number, LOG_TAIL_LINES).replace(" | ", "\n"));
            }
        }
        (self.setup.observer)(self, ClusterEvent::Ending);
        self.processes.clear();
        keyring::remove(&self.path);
        match self.check_discards() {
            Ok(()) => {}
            Err(problem) if thread::panicking() => eprintln!("{problem}"),
            Err(problem) => panic!("{problem}"),
        }
    }
}

fn run(command: &mut Command) -> Result<(), Problem> {
    let output = command.env_remove("RUST_LOG").output().map_err(problem(format!("{command:?}")))?;
    if output.status.success() {
        return Ok(());
    }
    Err(Problem(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr))))
}

fn refuses(address: &str) -> io::Result<()> {
    match TcpStream::connect(address) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
        Err(error) => Err(error),
        Ok(_) => Err(io::Error::other(format!("{address} still answers"))),
    }
}

fn slot(number: u64) -> usize {
    usize::try_from(number).ok().and_then(|number| number.checked_sub(1)).expect("node numbers count from 1")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;

    const LINE: &str = "ERROR node: unexpected discard reason=own_core";

    /// A cluster whose second node has logged `LINE`.
    fn with_discard(checks_discards: bool) -> Cluster {
        let cluster = Cluster::prepare(Setup { checks_discards, ..Setup::new("helio") }).unwrap();
        fs::write(cluster.log_path(2), format!("INFO started\n{LINE}\nINFO stopped\n")).unwrap();
        cluster
    }

    #[test]
    fn unexpected_discard_fails_the_test_unless_it_opts_out() {
        let cluster = with_discard(true);
        assert!(cluster.clear_log(2).unwrap_err().0.ends_with(LINE));
        let panic = catch_unwind(AssertUnwindSafe(|| drop(cluster))).unwrap_err();
        assert!(panic.downcast_ref::<String>().unwrap().ends_with(&format!("node2.log: {LINE}")));
        assert_eq!(with_discard(false).check_discards(), Ok(()));
    }

    #[test]
    fn cluster_stays_mixed_until_its_min_version_is_past_the_release() {
        let release = Release { program: "released".into(), name: "0.7.0", protocol: Version(14) };
        let setup = Setup { others: vec![release], stays_mixed: true, ..Setup::new("helio") };
        let cluster = Cluster::prepare(setup).unwrap();
        fs::create_dir(cluster.data_path(2)).unwrap();
        let programs = |min_version: u16| {
            let identity = [&b"HELIOIDY\x03\0"[..], &[0; 32], &min_version.to_le_bytes()].concat();
            fs::write(cluster.data_path(2).join("identity"), identity).unwrap();
            [1, 2, 3].map(|number| cluster.command(number).get_program().to_owned())
        };
        assert_eq!(programs(14), ["released", "helio", "released"]);
        assert_eq!(programs(15), ["helio"; 3]);
    }

    #[test]
    fn configuration_has_the_cores_and_drives_of_the_setup_unless_a_setting_overrides_them() {
        let mut setup = Setup { cores: 4, first_cores: vec![8], drives: 2, ..Setup::new("helio") };
        let lines = |setup: &Setup, number, name: &str| {
            let cluster = Cluster::prepare(setup.clone()).unwrap();
            let text = fs::read_to_string(cluster.config_path(number)).unwrap();
            let text = text.replace(cluster.folder().to_str().unwrap(), "");
            text.lines().filter(|line| line.starts_with(name)).collect::<Vec<_>>().join("; ")
        };
        assert_eq!(lines(&setup, 1, "cores"), "cores = 8");
        assert_eq!(lines(&setup, 2, "cores"), "cores = 4");
        assert_eq!(lines(&setup, 2, "drives"), "drives = [\"/node2-drive2\"]");
        setup.settings.push("cores = 2".to_owned());
        assert_eq!(lines(&setup, 1, "cores"), "cores = 2");
    }
}
