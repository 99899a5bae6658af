//! The cluster under test. A command describes it with a `TestbedLayout`, and gets a `Testbed` whose nodes are ready.

use std::fs::File;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use cluster::address::{free_ports, own_address};
use cluster::{Cluster, Setup, Shape};
use gateway::{GatewayConfig, RunningGateway};
use heliograph::{Client, Options, Routing, Rules};
use proto::client::NodeStatus;
use rustix::thread::disable_transparent_huge_pages;
use serde_json::json;
use tempfile::TempDir;

use super::{keys, programs};
use crate::failure::{BenchError, failed};
use crate::report::{incidents, shape};
use crate::values::IMAGE_BYTES_MAX;

/// A measurement fails after this long without progress.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// The inbox of commands that need only one.
pub const RECEIVER: &str = "bench";

/// The cluster that a command wants.
pub struct TestbedLayout {
    pub setup: Setup,
    /// Whether it gets new keys.
    pub has_keys: bool,
    pub gateways: Gateways,
    /// Further arguments of each node, by its number minus one.
    pub flags: Vec<Vec<String>>,
    /// The timeout of each client request, and of `Testbed::wait_ready`.
    pub timeout: Duration,
}

/// Where the HTTP gateways run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Gateways {
    None,
    /// Inside the nodes, which must then run `helio`.
    InNodes,
    InThisProcess,
}

/// A cluster that runs. Dropping it ends the nodes and removes their files, in the order of the fields.
pub struct Testbed {
    _gateway: Option<RunningGateway>,
    pub cluster: Cluster,
    /// Client options with all nodes and the administrator's key.
    pub options: Options,
    pub shape: Shape,
    pub gateways: Vec<SocketAddr>,
    flags: Vec<Vec<String>>,
    timeout: Duration,
    _keys: Option<TempDir>,
}

impl TestbedLayout {
    /// Nodes of `shape::plain` that this program runs, with their data below `dir`. The default history would take a
    /// tenth of the disk for each node.
    pub fn new(dir: &Path, cores: u16) -> Result<TestbedLayout, BenchError> {
        let program = std::env::current_exe().map_err(failed("own executable"))?;
        let setup = Setup {
            settings: Vec::new(),
            observer: incidents::observe,
            parent: Some(dir.to_owned()),
            log: "warn".to_owned(),
            ..Setup::from_shape(program, shape::plain(cores))
        };
        let gateways = Gateways::None;
        Ok(TestbedLayout { setup, has_keys: false, gateways, flags: Vec::new(), timeout: TIMEOUT })
    }

    /// If `is_as_deployed`, gives the nodes keys, the default history, and the cores that the nodes choose.
    pub fn deployed(mut self, is_as_deployed: bool) -> TestbedLayout {
        if is_as_deployed {
            self.has_keys = true;
            self.setup.has_history = true;
            self.setup.cores = 0;
        }
        self
    }

    /// Lets a build of `helio` run the nodes, if one is named.
    pub fn run_by(mut self, helio: Option<&Path>) -> Result<TestbedLayout, BenchError> {
        if helio.is_some() {
            self.setup.program = std::path::absolute(programs::helio(helio)?).map_err(failed("the program"))?;
        }
        Ok(self)
    }

    /// Starts the nodes, and waits until they are ready.
    pub fn start(self) -> Result<Testbed, BenchError> {
        let TestbedLayout { mut setup, has_keys, gateways: served, mut flags, timeout } = self;
        let keys = if has_keys { Some(keys::make(setup.nodes)?) } else { None };
        setup.keys = keys.as_ref().map(|keys| keys.path().to_owned()).or(setup.keys);
        let mut cluster = Cluster::prepare(setup.clone()).map_err(BenchError::from_cause)?;
        let mut gateways = if served == Gateways::InNodes { http_addresses(&setup)? } else { Vec::new() };
        flags.resize((setup.nodes + setup.spare) as usize, Vec::new());
        for (flags, address) in flags.iter_mut().zip(&gateways) {
            flags.extend(["--http".to_owned(), address.to_string()]);
        }
        // The nodes inherit huge pages. A gateway in this process runs without them, as `helio gateway` does.
        if served == Gateways::InThisProcess {
            disable_transparent_huge_pages(false).map_err(failed("huge pages"))?;
        }
        for number in cluster.numbers() {
            start_node(&mut cluster, &flags, number, &[])?;
        }
        cluster.wait_ready(TIMEOUT).map_err(BenchError::from_cause)?;
        let options = cluster.options(Routing::Home, timeout);
        let found = shape::of_cluster(&cluster.options(Routing::Any, TIMEOUT)).map_err(failed("the nodes' shape"))?;
        // A new cluster may not have enabled its history yet.
        let shape = Shape { has_history: setup.has_history, ..found };
        let mut gateway = None;
        if served == Gateways::InThisProcess {
            disable_transparent_huge_pages(true).map_err(failed("huge pages"))?;
            gateways.push(gateway.insert(serve_http(options.clone(), cluster.folder())?).address());
        }
        Ok(Testbed { _gateway: gateway, cluster, options, shape, gateways, flags, timeout, _keys: keys })
    }
}

impl Testbed {
    pub fn client(&self) -> Result<Client, BenchError> {
        Client::new(self.options.clone()).map_err(failed("client"))
    }

    /// Registers ordered inboxes.
    pub fn register(&self, names: &[impl AsRef<str>]) -> Result<(), BenchError> {
        let mut client = self.client()?;
        names.iter().try_for_each(|name| client.register(name.as_ref()).map(drop)).map_err(failed("registering"))
    }

    pub fn register_pool(&self, name: &str) -> Result<(), BenchError> {
        self.client()?.configure(name, true, Rules::default(), "").map(drop).map_err(failed("registering"))
    }

    /// The images that wait in an inbox or a pool.
    pub fn waiting(&self, name: &str) -> Result<u64, BenchError> {
        Ok(self.client()?.inbox(name).map_err(failed(name))?.images)
    }

    /// Makes a key file for each of `count` cameras, which may send to `to`.
    pub fn camera_keys(&self, count: usize, to: &str) -> Result<Vec<PathBuf>, BenchError> {
        let administrator = self.cluster.key_file("admin.pem").ok_or("the cluster has no keys")?;
        keys::write_camera_files(&administrator, &keys::grant_cameras(&self.options, count, to)?)
    }

    /// The URLs of the nodes' gateways.
    pub fn urls(&self) -> Vec<String> {
        let scheme = if self.shape.has_keys { "https" } else { "http" };
        self.gateways.iter().map(|address| format!("{scheme}://{address}")).collect()
    }

    /// A `helio` that knows this cluster, and none of the user's settings.
    pub fn helio(&self, program: &Path, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.args(arguments).env_clear().env("HOME", self.cluster.folder());
        command.env("HELIO_NODES", self.options.nodes.join(","));
        command.envs(self.cluster.key_file("admin.pem").map(|key| ("HELIO_KEY", key)));
        command
    }

    /// A directory for the files of one turn, on the nodes' disk. Its path is absolute.
    pub fn scratch(&self) -> Result<TempDir, BenchError> {
        let folder = std::path::absolute(self.cluster.folder()).map_err(failed("--dir"))?;
        tempfile::Builder::new().prefix("turn-").tempdir_in(folder).map_err(failed("a directory"))
    }

    /// Waits for earlier writes and deletions of files, which would slow down the next turn.
    pub fn sync(&self) -> Result<(), BenchError> {
        File::open(self.cluster.folder()).and_then(|folder| Ok(rustix::fs::syncfs(folder)?)).map_err(failed("sync"))
    }

    /// The process ids of the running nodes.
    pub fn process_ids(&self) -> Vec<u32> {
        self.cluster.running().into_iter().filter_map(|number| self.cluster.process_id(number)).collect()
    }

    pub fn status(&self, number: u64) -> Result<NodeStatus, BenchError> {
        self.cluster.status(number).map_err(BenchError::from_cause)
    }

    pub fn kill(&mut self, number: u64) -> Result<(), BenchError> {
        self.cluster.kill(number).map_err(BenchError::from_cause)
    }

    /// Starts a node again, with `more` after its own arguments. Does not wait for it.
    pub fn start_node(&mut self, number: u64, more: &[&str]) -> Result<(), BenchError> {
        start_node(&mut self.cluster, &self.flags, number, more)
    }

    /// Returns the number of the leader.
    pub fn wait_ready(&mut self) -> Result<u64, BenchError> {
        Ok(self.cluster.wait_ready(self.timeout).map_err(BenchError::from_cause)?.0)
    }

    pub fn check_alive(&mut self) -> Result<(), BenchError> {
        self.cluster.check_alive().map_err(BenchError::from_cause)
    }

    /// Stops the nodes cleanly. Fails if one has ended by itself.
    pub fn stop(&mut self) -> Result<(), BenchError> {
        self.check_alive()?;
        self.cluster.stop_all().map(drop).map_err(BenchError::from_cause)
    }
}

/// Runs a gateway in this process, at a free port of loopback.
pub fn serve_http(options: Options, spool: &Path) -> Result<RunningGateway, BenchError> {
    // Each client takes several descriptors. If they run out, a connection reports it.
    _ = ::disk::descriptors::raise();
    let listener = TcpListener::bind("127.0.0.1:0").map_err(failed("listen"))?;
    let report = Arc::new(|| json!({}));
    let gateway =
        GatewayConfig { options, spool: spool.to_owned(), names: Vec::new(), report, node: None, metrics: None };
    gateway::serve(listener, gateway).map_err(failed("serve"))
}

/// Fails unless a cluster with default limits accepts images of this size.
pub fn check_size(bytes: usize) -> Result<(), BenchError> {
    if (1..=IMAGE_BYTES_MAX).contains(&bytes) {
        Ok(())
    } else {
        Err(BenchError::Check("--size must be between 1 and 64M".to_owned()))
    }
}

fn http_addresses(setup: &Setup) -> Result<Vec<SocketAddr>, BenchError> {
    let own = own_address();
    let ports = free_ports(own, setup.nodes as usize).map_err(failed("ports for HTTP"))?;
    let hosts = setup.locations.iter().filter_map(|place| place.ip).chain(std::iter::repeat(own));
    Ok(hosts.zip(ports).map(SocketAddr::from).collect())
}

fn start_node(cluster: &mut Cluster, flags: &[Vec<String>], number: u64, more: &[&str]) -> Result<(), BenchError> {
    let own = flags[number as usize - 1].iter().map(String::as_str);
    cluster.start_node_with(number, &Vec::from_iter(own.chain(more.iter().copied()))).map_err(BenchError::from_cause)
}
