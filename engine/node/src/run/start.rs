//! Runs one core from start to end: recovers, waits until every core has recovered, serves, and shuts down.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};
use std::thread;
use std::time::Duration;

use disk::log_device::FlushMethod;
use disk::snapshot_files::newest_in_parts;
use disk::{ChunkFiles, DataDir, LogDevice, PageFolder, SmallFiles, SnapshotFiles};
use executor::PinnedCpu;
use transport::{
    BoundPort, CoreIntake, Listener, MeshEndpoint, NodeIntake, PeerEvent, PeerIdentity, Peers, TaskSet, TlsKeys, sleep,
    with_timeout, yield_to_io,
};

use logic::group::consensus::RecoveryPlan;
use logic::group::forecast::StartForecast;
use logic::group::snapshot::LoadedSnapshot;
use logic::io::events::{Effect, Input, Now, PacketTestResult};
use logic::io::start::{ShardConfig, StartMode};
use logic::shard::{RecoveredGroup, Shard};
use proto::ids::{ClusterId, CoreId, Incarnation, NodeId};
use proto::limits::{BLOCK_BYTES, DMA_BUFFER_BYTES};
use proto::peer::Lane;
use proto::refusal::Refusal;

use crate::clients;
use crate::clients::handover::{Handover, report_traffic};
use crate::core::balancer::CoreBalancer;
use crate::core::buffer_pools::BufferPools;
use crate::core::buffers::Buffers;
use crate::core::clock::CoreClock;
use crate::core::core_messages::CoreMessageQueues;
use crate::core::discards::DiscardCounter;
use crate::core::drives::CoreDrive;
use crate::core::file_creations::FileCreations;
use crate::core::inputs::InputQueue;
use crate::core::membership::CoreMembership;
use crate::core::meter::CoreMeter;
use crate::core::node_meter::NodeMeter;
use crate::core::overflow::OverflowQueues;
use crate::core::queue::TaskQueue;
use crate::core::read_faults::ReadFaults;
use crate::core::relays::RelayRegistry;
use crate::core::replies::ClientReplies;
use crate::core::shares::{ClientShares, ConnectionCounts};
use crate::core::shutdown::NodeShutdown;
use crate::core::slow_chunks::SlowChunks;
use crate::core::write_watchdog::WriteWatchdog;
use crate::core::{Core, GroupFiles, MeshItem, SelfTestSettings};
use crate::cpus;
use crate::error::NodeError;
use crate::limits::{CANCEL_TURNS, CLIENT_BUFFER_BYTES, OPERATIONS_DRAIN_TIMEOUT, REPLY_DRAIN_TIMEOUT};
use crate::peers::{self, route};
use crate::recovery::group_files::GroupRecoveryFiles;
use crate::recovery::remedy;
use crate::run::effects::execute;
use crate::run::loading_responder::LoadingResponder;
use crate::run::store::StoreRecoveryFiles;
use crate::run::{machine_watch, mesh, peer_limit, shard_loop, startup_warnings};
use crate::setup::clones::CloneCheck;
use crate::storage::{self, snapshots};

/// The parameters of a core's thread.
pub(crate) struct CoreStart {
    pub(crate) config: ShardConfig,
    /// If it is pinned: its CPU, and those for other threads.
    pub(crate) cpus: Option<(PinnedCpu, Vec<usize>)>,
    /// The cluster that this node is to join, if it is known.
    pub(crate) cluster: ClusterId,
    pub(crate) dir: Arc<DataDir>,
    pub(crate) flush: FlushMethod,
    pub(crate) clock: CoreClock,
    pub(crate) writes: WriteWatchdog,
    pub(crate) new_files: FileCreations,
    pub(crate) read_faults: ReadFaults,
    pub(crate) meter: Arc<NodeMeter>,
    pub(crate) shutdown: NodeShutdown,
    pub(crate) mesh: MeshEndpoint<MeshItem>,
    /// A random number, drawn at the start of the process.
    pub(crate) boot_id: u64,
    /// Only for core 0.
    pub(crate) listeners: Option<CoreListeners>,
    pub(crate) keys: Option<TlsKeys>,
    pub(crate) key_file: Option<PathBuf>,
    pub(crate) connections: ConnectionCounts,
    pub(crate) intake: NodeIntake,
    /// Part of the memory for uploads that one client may use.
    pub(crate) client_percent: u8,
    /// Why this node must not start if it has peers. Checked after recovery, since the log may name members that the
    /// configuration does not.
    pub(crate) volatile_storage_error: Option<String>,
    /// Reports that this core has recovered, or why not.
    pub(crate) ready: Sender<Result<(), NodeError>>,
    /// Gets a message when all cores have recovered. Closes without one if a core has not.
    pub(crate) go: Receiver<()>,
}

/// What core 0 listens on.
pub(crate) struct CoreListeners {
    pub(crate) client: BoundPort,
    pub(crate) peer: BoundPort,
    /// The recipient of handed-over connections, which shares the client port.
    pub(crate) handover: Option<Handover>,
    /// The addresses by which the gateway in this process recognises this node: the listening and the advertised one.
    pub(crate) own_addresses: Vec<String>,
    /// Maximum client connections at a time.
    pub(crate) clients_max: usize,
    /// Maximum peer connections at a time.
    pub(crate) peers_max: usize,
}

/// Runs a core until the node ends.
pub(crate) async fn run_core(start: CoreStart) {
    let CoreStart {
        config,
        cpus,
        cluster,
        dir,
        flush,
        clock,
        writes,
        new_files,
        read_faults,
        meter,
        shutdown,
        mesh,
        boot_id,
        listeners,
        keys,
        key_file,
        connections,
        intake,
        client_percent,
        volatile_storage_error,
        ready,
        go,
    } = start;
    let me = config.address;
    let mut effects = Vec::new();
    let buffer_pools = BufferPools::new();
    let loading = listeners.as_ref().and_then(|listeners| LoadingResponder::begin(&listeners.peer, keys.clone()));
    let recovered = unpinned(cpus.as_ref(), recover(&config, &dir, flush, clock, &buffer_pools, &mut effects)).await;
    let (mut shard, files) = match recovered {
        Ok(recovered) => recovered,
        Err(error) => return drop(ready.send(Err(error))),
    };
    if let Some(((cluster, incarnation, members), listeners)) = shard.membership().zip(listeners.as_ref()) {
        if let Some(text) = volatile_storage_error
            && members.len() > 1
        {
            return drop(ready.send(Err(NodeError::Machine { text })));
        }
        let keys = keys.as_ref();
        let bound = listeners.peer.address();
        let starting = CloneCheck { config: &config, keys, cluster, incarnation, members, bound };
        if let Err(error) = Box::pin(starting.check()).await {
            return drop(ready.send(Err(error)));
        }
    }
    // Blocking is fine here: nothing else runs on this executor yet.
    let sent = ready.send(Ok(()));
    // When all of these senders are dropped, the starting thread notices a core that panicked before it reported.
    drop(ready);
    if sent.is_err() || go.recv().is_err() {
        return;
    }
    drop(loading);
    let inputs = Rc::new(InputQueue::new());
    let identity = PeerIdentity { source: me, cluster, incarnation: Incarnation::default(), boot_id };
    let discarded = DiscardCounter::default();
    let overflow = Rc::new(OverflowQueues::new(discarded.clone()));
    let reached = startup_warnings::ReachedNodes::default();
    let peers = Peers::new(identity, keys.clone(), peer_events(inputs.clone(), overflow.clone(), reached.clone()));
    let upload_bytes = CLIENT_BUFFER_BYTES * u64::from(client_percent) / 100;
    let shares = ClientShares::new(connections, upload_bytes.max(DMA_BUFFER_BYTES as u64) / BLOCK_BYTES as u64);
    let polls = cpus.is_some_and(|(own, _)| own.polls);
    let core = Rc::new(Core {
        me,
        cores: config.cores,
        clock,
        ticked: transport::Notify::new(),
        writes,
        new_files,
        read_faults,
        discarded,
        meter: CoreMeter::new(meter, me.core, polls),
        self_tests: SelfTestSettings {
            reserve_bytes: config.reserve_bytes,
            drives_only: config.drives_only,
            is_running: Cell::new(false),
        },
        shutdown,
        inputs,
        buffers: Buffers::new(),
        buffer_pools,
        mesh,
        core_messages: CoreMessageQueues::default(),
        replies: ClientReplies::default(),
        relays: RelayRegistry::default(),
        balancer: CoreBalancer::new(config.cores),
        peers,
        overflow,
        membership: CoreMembership::new(me.node),
        chunks: files.chunks,
        dir: dir.view().clone(),
        drives: dir.view().drives().map(|(drive, _)| (drive, CoreDrive::default())).collect(),
        bookmark: Cell::default(),
        group: files.group,

        shares,
        intake: CoreIntake::new(intake, me.core),
        gateway_intake: listeners.as_ref().and_then(|listeners| Some(listeners.handover.as_ref()?.intake.clone())),
        slow_chunks: SlowChunks::new(client_percent),
        keys,
        connections: TaskSet::new(),
        background: TaskSet::new(),
        operations: TaskSet::new(),
    });
    for member in &config.members {
        core.set_peer_address(member.node, &member.peer_address);
    }
    spawn_background_tasks(&core, files.small);
    if polls {
        let own = core.clone();
        core.spawn_background("giving way", cpus::yield_cpu(move |took| own.meter.on_poll(took)));
    }
    if me.core == CoreId(0) {
        core.spawn_background("machine", machine_watch::watch(core.clone(), key_file));
        core.spawn_background(
            "missing",
            startup_warnings::warn(core.clone(), config.members, reached, config.start_mode != StartMode::Bootstrap),
        );
    }
    for input in files.store.hand_over(&core) {
        shard.step(clock.now(), input, &mut effects);
    }
    // First the cluster must be known: connections are judged by it.
    execute(&core, &mut effects);
    let listening = listeners.map(|listeners| listen(&core, listeners)).transpose();
    match listening {
        Ok(listening) => {
            shard_loop::run(&core, &mut shard).await;
            shut_down(&core, listening).await;
        }
        Err(error) => {
            core.shutdown.fail(error);
            shut_down(&core, None).await;
        }
    }
}

/// Runs `work` on the CPUs for other threads, because the threads that it starts inherit them.
async fn unpinned<T>(
    cpus: Option<&(PinnedCpu, Vec<usize>)>,
    work: impl Future<Output = Result<T, NodeError>>,
) -> Result<T, NodeError> {
    let Some((own, others)) = cpus else { return work.await };
    cpus::confine(others).map_err(NodeError::from_affinity)?;
    let done = work.await?;
    cpus::confine(&[own.cpu]).map_err(NodeError::from_affinity)?;
    Ok(done)
}

struct RecoveredFiles {
    store: StoreRecoveryFiles,
    chunks: ChunkFiles,
    group: Option<GroupFiles>,
    small: Option<SmallFiles>,
}

async fn recover(
    config: &ShardConfig,
    dir: &Arc<DataDir>,
    flush: FlushMethod,
    clock: CoreClock,
    pools: &BufferPools,
    effects: &mut Vec<Effect>,
) -> Result<(Shard, RecoveredFiles), NodeError> {
    let core = config.address.core;
    let now = clock.now();
    let (store, group) = thread::scope(|scope| {
        // Both take a second or more when a million images wait.
        let store = scope.spawn(|| StoreRecoveryFiles::read(config, dir, now));
        let group = if core == CoreId(0) { open_group(config, dir, now, effects).map(Some) } else { Ok(None) };
        (store.join().unwrap_or_else(|panic| resume_unwind(panic)), group)
    });
    let (mut store, recovered_store) = store?;
    let (found, group) = group?.unzip();
    let shard = Shard::from_parts(config, recovered_store, group);
    // A start that is refused changes nothing, so the files are repaired only now.
    let chunks = ChunkFiles::new(dir, core, pools.for_reads().clone());
    store.open(&chunks)?;
    let repairs = store.repairs.iter().chain(found.iter().flat_map(GroupRecoveryFiles::repairs));
    for repair in repairs {
        tracing::warn!("repaired: {repair}");
    }
    // A new node reports its own state.
    if let Some(forecast) = shard.forecast().filter(|forecast| forecast.plan != RecoveryPlan::Bootstrap) {
        log_recovery_plan(&forecast);
    }
    let mut recovered = RecoveredFiles { store, chunks, group: None, small: None };
    if let Some(found) = found {
        let device = LogDevice::start(flush, found.log, config.segment_bytes).await.map_err(|error| {
            NodeError::data(format!("{}: cannot open the log for writing: {error}", dir.view().log_dir().display()))
        })?;
        recovered.group = Some(GroupFiles {
            log: device,
            small_writes: TaskQueue::default(),
            snapshots: SnapshotFiles::new(dir),
            snapshot_changes: TaskQueue::default(),
            snapshot_paths: RefCell::new(snapshots::paths_in(dir.view())),
        });
        recovered.small = Some(SmallFiles::new(dir));
    }
    Ok((shard, recovered))
}

/// Reads the files of the consensus group, and recovers it. Blocking.
fn open_group(
    config: &ShardConfig,
    dir: &DataDir,
    now: Now,
    effects: &mut Vec<Effect>,
) -> Result<(GroupRecoveryFiles, RecoveredGroup), NodeError> {
    let (found, newest) = thread::scope(|scope| {
        // In parallel: opening waits for the disk, while loading the snapshot needs the CPU.
        let found = scope.spawn(|| GroupRecoveryFiles::open(dir));
        let pages = PageFolder::list(&dir.view().snapshots_dir()).unwrap_or_default();
        let newest = newest_in_parts(dir.view()).and_then(|parts| LoadedSnapshot::new(parts, &pages));
        (found.join().unwrap_or_else(|panic| resume_unwind(panic)), newest)
    });
    let found = found?;
    let group = RecoveredGroup::new(config, &found.start(), newest, now, effects)
        .map_err(|error| remedy::refusal(dir.view().path().display(), &error))?;
    Ok((found, group))
}

/// Logs the recovery plan, in the words of `helio log verify`.
fn log_recovery_plan(StartForecast { plan, unusable_snapshots }: &StartForecast) {
    let unusable_snapshots: Vec<u64> = unusable_snapshots.iter().map(|index| index.0).collect();
    match plan.evidence() {
        Some(evidence) => tracing::info!(?unusable_snapshots, %evidence, "found {plan}"),
        None => tracing::info!(?unusable_snapshots, "found {plan}"),
    }
}

/// Reports unreachable nodes to logic, and warns the operator once of each node that refuses our connections.
fn peer_events(
    inputs: Rc<InputQueue>,
    overflow: Rc<OverflowQueues>,
    reached: startup_warnings::ReachedNodes,
) -> impl Fn(PeerEvent) {
    let refused: RefCell<HashMap<NodeId, Refusal>> = RefCell::default();
    move |event| match event {
        PeerEvent::Connected { to, .. } => {
            refused.borrow_mut().remove(&to.node);
            reached.borrow_mut().insert(to.node);
        }
        PeerEvent::Writable { to, lane } => overflow.on_writable((to, lane)),
        PeerEvent::Keepalive { lane: Lane::Fetch, .. } => {}
        PeerEvent::Keepalive { to, lane } => inputs.push(Input::PeerKeepalive { at: to, lane }),
        PeerEvent::Stalled { node } => inputs.push(Input::PeerStalled { node }),
        PeerEvent::MtuProbed { node, large_ones_pass } => {
            let result = match large_ones_pass {
                Some(true) => PacketTestResult::All,
                Some(false) => PacketTestResult::OnlySmall,
                None => PacketTestResult::None,
            };
            inputs.push(Input::PacketsTested { node, result });
        }
        PeerEvent::Unreachable { node } => {
            overflow.forget(node);
            reached.borrow_mut().remove(&node);
            inputs.push(Input::PeerUnreachable { node });
        }
        PeerEvent::Refused { node, refusal, text } => {
            overflow.forget(node);
            reached.borrow_mut().remove(&node);
            if refusal == Refusal::NotReady {
                inputs.push(Input::PeerLoading { node });
            } else if refused.borrow_mut().insert(node, refusal) != Some(refusal) {
                tracing::warn!(%node, ?refusal, text, "another node refuses connections from this node");
            }
            inputs.push(Input::PeerUnreachable { node });
        }
    }
}

/// Starts the tasks that run as long as the core does.
fn spawn_background_tasks(core: &Rc<Core>, small: Option<SmallFiles>) {
    core.spawn_background("tick", shard_loop::tick(core.clone()));
    core.spawn_background("intake", clients::intake::pace(core.clone()));
    core.spawn_background("mesh", mesh::receive(core.clone()));
    for lane in [Lane::Store, Lane::Fetch] {
        core.spawn_background("parcels", mesh::deliver_lane(core.clone(), lane));
    }
    core.spawn_background("waiting", route::drain_overflow(core.clone()));
    for &drive in core.drives.keys() {
        core.spawn_background("space", storage::watch_space(core.clone(), drive));
    }
    core.spawn_background("bookmark", storage::write_bookmarks(core.clone()));
    if let Some(small) = small {
        core.spawn_background("small files", storage::write_small_files(core.clone(), small));
        core.spawn_background("snapshots", snapshots::apply_changes(core.clone()));
    }
}

/// The listeners of core 0, accepting.
struct Listening {
    client: Rc<Listener>,
    peer: Rc<Listener>,
}

fn listen(core: &Rc<Core>, listeners: CoreListeners) -> Result<Listening, NodeError> {
    let refused = |role| move |error: transport::ListenError| NodeError::Listen { role, text: error.to_string() };
    let client = listeners.client.adopt(listeners.clients_max, core.keys.clone()).map_err(refused("clients"))?;
    let client = Rc::new(client.with_intake(core.intake.node().clone()));
    let peer = Rc::new(listeners.peer.adopt(listeners.peers_max, core.keys.clone()).map_err(refused("peers"))?);
    tracing::info!(node = core.me.node.0, clients = %client.address(), peers = %peer.address(), "listening");
    if let Some(handover) = &listeners.handover {
        core.spawn_background("gateway meter", report_traffic(core.clone(), handover.traffic));
        core.spawn_background(
            "gateway listener",
            clients::accept_gateway(core.clone(), client.clone(), listeners.own_addresses),
        );
    }
    let refusing = client.clone();
    core.spawn_background("refusal counter", clients::count_refusals(core.clone(), move || refusing.take_refusals()));
    let accepting = client.clone();
    let own = core.clone();
    let handover = listeners.handover;
    core.spawn_background("client listener", async move {
        accepting.run(move |accepted| clients::dispatch(own.clone(), handover.clone(), accepted)).await;
    });
    let accepting = peer.clone();
    let own = core.clone();
    core.spawn_background("peer listener", async move {
        accepting.run(move |accepted| peers::dispatch(own.clone(), accepted)).await;
    });
    core.spawn_background("peer limit", peer_limit::watch(core.clone(), listeners.peers_max));
    Ok(Listening { client, peer })
}

/// Ends everything of this core: no task, socket or file operation is left when it returns.
async fn shut_down(core: &Rc<Core>, listening: Option<Listening>) {
    core.background.stop().await;
    core.replies.close_all();
    with_timeout(REPLY_DRAIN_TIMEOUT, until(|| core.replies.count() == 0)).await;
    if let Some(listening) = listening {
        listening.client.stop().await;
        listening.peer.stop().await;
        drop(listening);
    }
    core.connections.stop().await;
    core.peers.stop().await;
    core.overflow.forget_all();
    // The kernel may still write what it has begun. The directory is released only after that.
    with_timeout(OPERATIONS_DRAIN_TIMEOUT, until(|| core.operations.running() == 0)).await;
    core.operations.stop().await;
    snapshots::close(core).await;
    // Blocking work may outlive the task that waited for it.
    with_timeout(OPERATIONS_DRAIN_TIMEOUT, until(|| executor::blocking_under_way() == 0)).await;
    // Each time the executor polls io_uring, some cancelled operations end. Until then the kernel keeps their sockets,
    // and dropping the io_uring instances would keep them for longer.
    for _ in 0..CANCEL_TURNS {
        yield_to_io().await;
    }
    tracing::debug!(core = core.me.core.0, buffers = ?core.buffers.counts(), "core ended");
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        sleep(Duration::from_millis(2)).await;
    }
}
