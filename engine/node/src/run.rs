//! Starts a node's cores, supervises them, and shuts them down.

mod effects;
mod generations;
mod loading_responder;
mod machine_watch;
mod mesh;
mod peer_limit;
mod shard_loop;
mod start;
mod startup_warnings;
mod store;

use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use disk::descriptors::{self, ConnectionLimits};
use disk::log_device::FlushMethod;
use disk::machine::Severity;
use disk::{DataDir, drives, last_start};
use executor::{JoinHandle, PinnedCpu};
use transport::{BoundPort, ListenError, NodeIntake, TlsKeys};

use logic::io::start::{InitialMember, ShardConfig, StartMode};
use proto::ids::{CoreAddress, CoreId, NodeId};
use proto::versions::Version;

use self::generations::GenerationThreads;
use self::start::{CoreListeners, CoreStart, run_core};
use crate::clients::handover::Handover;
use crate::config::{FlushChoice, NodeConfig, NodeSizes, resolve};
use crate::core::clock::CoreClock;
use crate::core::file_creations::FileCreations;
use crate::core::node_meter::NodeMeter;
use crate::core::read_faults::ReadFaults;
use crate::core::shares::ConnectionCounts;
use crate::core::shutdown::NodeShutdown;
use crate::core::write_watchdog::WriteWatchdog;
use crate::cpus;
use crate::error::NodeError;
use crate::keys::KeyFile;
use crate::limits::{BIND_PAUSE, BIND_TIMEOUT, PEER_CONNECTIONS_MAX, SHUTDOWN_TIMEOUT, STOP_TIMEOUT, WATCH_INTERVAL};
use crate::setup::{auto_join, first_start, growth, join, preflight, rejoin};
use crate::stop::StopHandle;

/// The two listening sockets of a node, bound but not yet accepting.
pub struct Listeners {
    client: BoundPort,
    peer: BoundPort,
    handover: Option<Handover>,
}

impl Listeners {
    /// Binds both addresses of `config` exclusively: no other process can bind the same port. Port 0 chooses a free
    /// one. If a port is taken, tries again for a moment, since a process that was just killed may still hold it.
    pub fn bind(config: &NodeConfig) -> Result<Listeners, NodeError> {
        let client = bind("clients", &config.client, BoundPort::bind_for_senders)?;
        Ok(Listeners { client, peer: bind("peers", &config.peer, BoundPort::bind)?, handover: None })
    }

    /// The same ports, without the handover.
    fn try_clone(&self) -> Result<Listeners, NodeError> {
        let clone = |role, bound: &BoundPort| {
            bound.try_clone().map_err(|error| NodeError::Listen { role, text: error.to_string() })
        };
        Ok(Listeners { client: clone("clients", &self.client)?, peer: clone("peers", &self.peer)?, handover: None })
    }

    /// Where clients reach the node.
    pub fn client_address(&self) -> SocketAddr {
        self.client.address()
    }

    /// Where peers reach the node.
    pub fn peer_address(&self) -> SocketAddr {
        self.peer.address()
    }
}

impl fmt::Debug for Listeners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let client = self.client_address();
        let peer = self.peer_address();
        f.debug_struct("Listeners").field("client", &client).field("peer", &peer).finish()
    }
}

fn bind(
    role: &'static str,
    address: &str,
    take: fn(SocketAddr) -> Result<BoundPort, ListenError>,
) -> Result<BoundPort, NodeError> {
    let unresolved =
        |error: String| NodeError::Listen { role, text: format!("{address}: {error}; correct the host name") };
    let found = resolve(address).map_err(|error| unresolved(error.to_string()))?;
    let socket = found.first().copied().ok_or_else(|| unresolved("the name has no address".to_owned()))?;
    let deadline = Instant::now() + BIND_TIMEOUT;
    loop {
        match take(socket) {
            Err(ListenError::PortTaken { .. }) if Instant::now() < deadline => thread::sleep(BIND_PAUSE),
            bound => return bound.map_err(|error| NodeError::Listen { role, text: error.to_string() }),
        }
    }
}

/// Runs a node until `stop` is stopped (`Ok`) or the node fails. Blocks the calling thread.
///
/// Checks configuration, machine and data directory, and binds both ports, before anything starts, so that these errors
/// are reported at once. On return every thread of the node has ended, and its ports and its data directory are free.
pub fn run(config: NodeConfig, stop: StopHandle) -> Result<(), NodeError> {
    run_with_handover(config, stop, None)
}

/// Like `run`, and shares the port for clients with `handover`.
pub fn run_with_handover(
    mut config: NodeConfig,
    stop: StopHandle,
    handover: Option<Handover>,
) -> Result<(), NodeError> {
    config.check()?;
    if !config.join.is_empty() {
        join::find_ports(&mut config);
    }
    let listeners = Listeners { handover, ..Listeners::bind(&config)? };
    run_with(config, listeners, stop)
}

/// Like `run`, with listeners that the caller bound.
pub fn run_with(mut config: NodeConfig, listeners: Listeners, stop: StopHandle) -> Result<(), NodeError> {
    config.check()?;
    for (address, bound) in
        [(&mut config.client, listeners.client_address()), (&mut config.peer, listeners.peer_address())]
    {
        if address.ends_with(":0") {
            *address = bound.to_string();
        }
    }
    let cores = config.cores_or_default();
    let mut key = config.key_file().map(|path| KeyFile::open(config.node_id(), path)).transpose()?;
    if key.is_none() {
        for address in config.open_addresses() {
            if !config.insecure {
                return Err(NodeError::Open { address: address.to_owned() });
            }
            tracing::warn!(address, "whoever reaches this address can read and delete all images: the node has no key");
        }
    }
    for warning in config.address_warnings() {
        tracing::warn!("{warning}");
    }
    disk::machine::raise_memlock();
    if let Err(error) = descriptors::raise() {
        tracing::warn!(%error, "the limit of open files cannot be raised");
    }
    let is_new = first_start::is_new(&config.data);
    // From here on, `auto_join` means that the node, not an operator, has chosen the start mode.
    config.auto_join &= is_new && !config.rejoin;
    if config.auto_join {
        auto_join::choose(&mut config);
    }
    if !config.join.is_empty() && (is_new || config.rejoin) {
        join::find_cluster(&mut config, &stop)?;
    }
    let begins = is_new && !config.rejoin;
    if is_new {
        first_start::check(&config)?;
    }
    drives::check(&config.data, config.node_id(), config.drive_options()).map_err(NodeError::from_drive)?;
    check_machine(&config, cores, is_new)?;
    let sizes = config.sizes(cores);
    config.memory_bytes = sizes.memory_bytes;
    config.connections_max = sizes.connections_max;
    let params = NodeStartParams::new(&config, key.as_ref().map(KeyFile::keys))?;
    let ask = |scratch| ask_to_rejoin(&config, scratch, &listeners, &params, &stop);
    let dir = Arc::new(match config.rejoin {
        true => match rejoin::open(&config, cores, &stop, ask)? {
            Some(dir) => dir,
            None => return Ok(()),
        },
        false => growth::open(&config, cores)?,
    });
    tracing::info!(node = config.node, data = %config.data.display(), cores, "starting");
    if !logic::io::profile::IS_RELEASE_BUILD {
        tracing::warn!("this build is unoptimised, and several times slower: for real use, build with --release");
    }
    log_sizes(sizes);
    if begins {
        first_start::warn_if_alone(&config);
        first_start::warn_if_owned_by_root(&config.data);
    } else if config.new {
        tracing::warn!("--new has no effect, this node is not new: leave it out, so that a missing volume is noticed");
    }
    let shutdown = NodeShutdown::new(stop);
    let clock = CoreClock::start();
    let writes = WriteWatchdog::new(clock, dir.view().drives().map(|(drive, _)| drive));
    let handles = start_cores(&config, &dir, listeners, &params, clock, &writes, &shutdown)?;
    last_start::record(dir.view(), config.rejoin);
    if config.auto_join && begins && config.join.is_empty() {
        auto_join::end_if_cluster_exists(config.clone(), shutdown.clone());
    }
    let generations = GenerationThreads::start(&dir, &writes).map_err(|error| shutdown.fail(error));
    let ended = supervise(handles, key.as_mut(), &shutdown);
    drop(generations);
    tracing::info!(node = config.node, "stopped");
    shutdown.take_failure().map_or(ended, Err)
}

/// The keys, start mode and random seed with which the cores start.
#[derive(Clone)]
struct NodeStartParams {
    keys: Option<TlsKeys>,
    mode: StartMode,
    entropy: [u64; 4], // of core 0; a new data directory takes its nonce from it
}

impl NodeStartParams {
    fn new(config: &NodeConfig, keys: Option<TlsKeys>) -> Result<NodeStartParams, NodeError> {
        let mode = match (config.rejoin, config.join.is_empty()) {
            (true, _) if config.lose => StartMode::ForceRejoin,
            (true, _) => StartMode::Rejoin,
            (false, true) => StartMode::Bootstrap,
            (false, false) => StartMode::Join,
        };
        Ok(NodeStartParams { keys, mode, entropy: random_seed()? })
    }
}

/// Runs a core on `scratch` until the leader has admitted or refused this node, or until it is stopped.
fn ask_to_rejoin(
    config: &NodeConfig,
    scratch: DataDir,
    listeners: &Listeners,
    params: &NodeStartParams,
    stop: &StopHandle,
) -> Result<(), NodeError> {
    let config = NodeConfig { cpus: Default::default(), ..config.clone() };
    let params = NodeStartParams { mode: StartMode::RequestRejoin, ..params.clone() };
    let shutdown = NodeShutdown::new(stop.clone());
    let clock = CoreClock::start();
    let writes = WriteWatchdog::new(clock, scratch.view().drives().map(|(drive, _)| drive));
    let threads = start_cores(&config, &Arc::new(scratch), listeners.try_clone()?, &params, clock, &writes, &shutdown)?;
    let ended = supervise(threads, None, &shutdown);
    shutdown.take_failure().map_or(ended, Err)
}

fn log_sizes(sizes: NodeSizes) {
    let NodeSizes { machine_cpus, machine_memory_bytes, cores, core_bytes, memory_bytes, connections_max } = sizes;
    tracing::info!(
        machine_cpus,
        machine_memory_bytes,
        cores,
        core_bytes,
        memory_bytes,
        connections_max,
        "sizes of the node"
    );
}

fn own_addresses(config: &NodeConfig) -> Vec<String> {
    let own = config.members_or_self().into_iter().filter(|member| member.node == config.node);
    own.map(|member| member.client).chain([config.client.clone()]).collect()
}

fn check_machine(config: &NodeConfig, cores: u16, is_new: bool) -> Result<(), NodeError> {
    // A new node needs its first segments of the log; one that was there before must start even if the disk is full,
    // since only then can it free anything.
    let bytes = if is_new { 2 * u64::from(config.segment_bytes) } else { 0 };
    for finding in preflight::check_machine(config, cores, bytes) {
        match finding.severity {
            Severity::Refusal => return Err(NodeError::Machine { text: finding.text }),
            Severity::Warning => tracing::warn!("{finding}"),
        }
    }
    Ok(())
}

/// As many connections as configured, limited by the file descriptors.
fn connections(config: &NodeConfig, dir: &DataDir) -> Result<ConnectionLimits, NodeError> {
    let limit = descriptors::limit()
        .map_err(|error| NodeError::Machine { text: format!("the limit of open files cannot be read: {error}") })?;
    let fitting = descriptors::connections(limit, dir.view().cores(), config.connections_max);
    Ok(ConnectionLimits { peers: fitting.peers.min(PEER_CONNECTIONS_MAX), ..fitting })
}

/// A core's thread.
struct CoreThread {
    core: u16,
    handle: JoinHandle<()>,
}

/// Starts all cores or none.
fn start_cores(
    config: &NodeConfig,
    dir: &Arc<DataDir>,
    listeners: Listeners,
    params: &NodeStartParams,
    clock: CoreClock,
    writes: &WriteWatchdog,
    shutdown: &NodeShutdown,
) -> Result<Vec<CoreThread>, NodeError> {
    let cores = dir.view().cores();
    let boot_id = random_seed()?[0];
    let copy_id = last_start::detect_copy(dir.view());
    if copy_id == 0 {
        last_start::record_original(dir.view());
    }
    // Only now, since it changes the times by which a copy is detected.
    disk::allocation::allocate_log(dir.view());
    let read_faults = ReadFaults::default();
    let meter = NodeMeter::new(cores, dir.view());
    let new_files = FileCreations::new(dir.view().drives().map(|(drive, _)| drive));
    let connections = connections(config, dir)?;
    let intake =
        listeners.handover.as_ref().map_or_else(NodeIntake::default, |handover| handover.intake.node().clone());
    let client_counts = ConnectionCounts::new(connections_per_client(config, connections.clients));
    let own_cpus = config.pinned_cpus();
    let other_cpus =
        if own_cpus.is_empty() { None } else { Some(cpus::vacate(&own_cpus).map_err(NodeError::from_affinity)?) };
    let (ready_sender, ready) = mpsc::channel();
    let mut listeners = Some(CoreListeners {
        client: listeners.client,
        peer: listeners.peer,
        handover: listeners.handover,
        own_addresses: own_addresses(config),
        clients_max: usize::try_from(connections.clients).unwrap_or(usize::MAX),
        peers_max: usize::try_from(connections.peers).unwrap_or(usize::MAX),
    });
    let mut threads = Vec::new();
    let mut go_senders = Vec::new();
    let endpoints = transport::mesh(cores);
    join::schedule_discovery(config, &endpoints[0]);
    for (endpoint, core) in endpoints.into_iter().zip(0..) {
        let (go_sender, go) = mpsc::channel();
        let own_cpu = own_cpus.get(usize::from(core)).map(|&cpu| PinnedCpu { cpu, polls: config.poll });
        let core_start = CoreStart {
            cpus: own_cpu.zip(other_cpus.clone()),
            config: shard_config(config, params, core, cores, copy_id)?,
            cluster: config.cluster,
            dir: dir.clone(),
            flush: flush_method(config.flush),
            clock,
            writes: writes.clone(),
            new_files: new_files.clone(),
            read_faults: read_faults.clone(),
            meter: meter.clone(),
            shutdown: shutdown.clone(),
            mesh: endpoint,
            boot_id,
            listeners: listeners.take(),
            keys: params.keys.clone(),
            key_file: config.key_file().map(Path::to_owned),
            connections: client_counts.clone(),
            intake: intake.clone(),
            client_percent: config.client_percent,
            volatile_storage_error: preflight::check_volatile_storage(config).map(|finding| finding.text),
            ready: ready_sender.clone(),
            go,
        };
        let name = format!("node-{}-core-{core}", config.node);
        match executor::spawn_on(&name, own_cpu, move || run_core(core_start)) {
            Ok(handle) => threads.push(CoreThread { core, handle }),
            Err(error) => {
                drop(go_senders);
                join_cores(threads);
                return Err(NodeError::Machine { text: error.to_string() });
            }
        }
        go_senders.push(go_sender);
    }
    drop(ready_sender);
    for _ in 0..cores {
        // A core that reports nothing has panicked.
        let silent = || NodeError::fatal(0, "a core ended while it recovered: see the log above".to_owned());
        if let Err(error) = ready.recv().unwrap_or_else(|_| Err(silent())) {
            drop(go_senders);
            join_cores(threads);
            return Err(error);
        }
    }
    for go in go_senders {
        // `supervise` notices a core that has ended.
        let _ = go.send(());
    }
    Ok(threads)
}

/// Waits for cores that were not told to continue. They end by themselves.
fn join_cores(threads: Vec<CoreThread>) {
    for thread in threads {
        // The error that is reported came first.
        let _ = thread.handle.join();
    }
}

/// Waits until the node must end or one of its cores has ended, then ends the others.
fn supervise(
    threads: Vec<CoreThread>,
    mut key: Option<&mut KeyFile>,
    shutdown: &NodeShutdown,
) -> Result<(), NodeError> {
    let mut asked = None;
    while !shutdown.is_due() && !threads.iter().any(|thread| thread.handle.is_finished()) {
        if shutdown.is_requested() && asked.get_or_insert_with(Instant::now).elapsed() > SHUTDOWN_TIMEOUT {
            break;
        }
        thread::sleep(WATCH_INTERVAL);
        if let Some(key) = &mut key {
            key.poll();
        }
    }
    shutdown.begin();
    let deadline = Instant::now() + STOP_TIMEOUT;
    for CoreThread { core, handle } in threads {
        while !handle.is_finished() {
            if Instant::now() >= deadline {
                return Err(NodeError::Stuck { core, seconds: STOP_TIMEOUT.as_secs() });
            }
            thread::sleep(WATCH_INTERVAL);
        }
        if handle.join().is_err() {
            let text = "it panicked: see the log above. Start the node again; no accepted image is lost".to_owned();
            shutdown.fail(NodeError::fatal(core, text));
        }
    }
    Ok(())
}

fn connections_per_client(config: &NodeConfig, clients_max: u64) -> usize {
    usize::try_from(clients_max * u64::from(config.client_percent) / 100).unwrap_or(usize::MAX)
}

fn shard_config(
    config: &NodeConfig,
    params: &NodeStartParams,
    core: u16,
    cores: u16,
    copy_id: u64,
) -> Result<ShardConfig, NodeError> {
    let members = config.members_or_self().into_iter().map(|member| InitialMember {
        node: NodeId(member.node),
        client_address: member.client,
        peer_address: member.peer,
    });
    Ok(ShardConfig {
        address: CoreAddress { node: config.node_id(), core: CoreId(core) },
        cores,
        entropy: if core == 0 { params.entropy } else { random_seed()? },
        copy_id,
        members: members.collect(),
        copies: config.copies,
        image_bytes_max: config.image_bytes_max,
        segment_bytes: config.segment_bytes,
        cache_bytes: config.cache_bytes,
        memory_bytes: config.memory_bytes,
        reserve_bytes: config.reserve_bytes,
        upload_idle_timeout: Duration::from_secs(config.upload_idle_seconds),
        session_idle_timeout: Duration::from_secs(config.session_idle_seconds),
        version: Version::CURRENT,
        scrub_period: Duration::from_secs(config.scrub_seconds.unwrap_or(24 * 3600)),
        scrub_stretches: config.scrub_seconds.is_none(),
        drives_only: config.drives_only,
        copy_bytes_per_second: config.copy_bytes_per_second,
        start_mode: params.mode,
    })
}

/// Four random numbers from the system.
fn random_seed() -> Result<[u64; 4], NodeError> {
    let mut drawn = [0; 4];
    for number in &mut drawn {
        *number = getrandom::u64()
            .map_err(|error| NodeError::Machine { text: format!("the system provides no random numbers: {error}") })?;
    }
    Ok(drawn)
}

fn flush_method(choice: FlushChoice) -> FlushMethod {
    match choice {
        FlushChoice::Auto => FlushMethod::default(),
        FlushChoice::Direct => FlushMethod::Direct,
        FlushChoice::Mmap => FlushMethod::Mmap,
    }
}
