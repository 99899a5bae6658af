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
use executor::OwnCpu;
use link::{Bound, Keys, Listener, MeshSeat, PeerEvent, PeerIdentity, Peers, Tasks, breathe, sleep, within};

use logic::group::consensus::Outlook;
use logic::group::forecast::Forecast;
use logic::group::snapshot::Preloaded;
use logic::seam::io::{Effect, Input, Now, Passing};
use logic::seam::start::{Beginning, ShardConfig};
use logic::shard::{RecoveredGroup, Shard};
use proto::error::Refusal;
use proto::ids::{ClusterId, CoreId, Incarnation, NodeId};
use proto::limits::{BLOCK_BYTES, DMA_BUFFER_BYTES};
use proto::peer::Lane;

use crate::clients;
use crate::clients::guests::{Guests, tell_traffic};
use crate::core::buffers::Buffers;
use crate::core::clock::Clock;
use crate::core::dealer::Dealer;
use crate::core::discards::Discarded;
use crate::core::drives::Drive;
use crate::core::ending::Ending;
use crate::core::hanging::Writes;
use crate::core::inputs::Inputs;
use crate::core::new_files::NewFiles;
use crate::core::parcels::Parcels;
use crate::core::pools::Pools;
use crate::core::queue::Queue;
use crate::core::read_faults::ReadFaults;
use crate::core::relays::Relays;
use crate::core::replies::Replies;
use crate::core::shares::{ConnectionCounts, Shares};
use crate::core::slow_chunks::SlowChunks;
use crate::core::waiting::Waiting;
use crate::core::{Belonging, Core, GroupFiles, MeshItem};
use crate::cpus;
use crate::error::NodeError;
use crate::limits::{CANCEL_TURNS, CLIENT_BUFFER_BYTES, FAREWELL, OPERATIONS_END};
use crate::peers::{self, route};
use crate::recovery::found::GroupFound;
use crate::run::effects::carry_out;
use crate::run::loading::Loading;
use crate::run::store::StoreFound;
use crate::run::{machine_watch, mesh, missing, peer_limit, shard_loop};
use crate::setup::clones::Starting;
use crate::storage::{self, snapshots};

/// The parameters of a core's thread.
pub(crate) struct CoreStart {
    pub(crate) config: ShardConfig,
    /// If it is pinned: its CPU, and those for other threads.
    pub(crate) cpus: Option<(OwnCpu, Vec<usize>)>,
    /// The cluster that this node is to join, if it is known.
    pub(crate) cluster: ClusterId,
    pub(crate) dir: Arc<DataDir>,
    pub(crate) flush: FlushMethod,
    pub(crate) clock: Clock,
    pub(crate) writes: Writes,
    pub(crate) new_files: NewFiles,
    pub(crate) read_faults: ReadFaults,
    pub(crate) ending: Ending,
    pub(crate) endpoint: MeshSeat<MeshItem>,
    /// A random number, drawn at the start of the process.
    pub(crate) start: u64,
    /// Only for core 0.
    pub(crate) listeners: Option<CoreListeners>,
    pub(crate) keys: Option<Keys>,
    pub(crate) key_file: Option<PathBuf>,
    pub(crate) connections: ConnectionCounts,
    /// Part of the memory for uploads that one client may use.
    pub(crate) client_percent: u8,
    /// Why this node must not start if its log names other members, which its configuration need not do.
    pub(crate) refusal_of_peers: Option<String>,
    /// Reports that this core has recovered, or why not.
    pub(crate) ready: Sender<Result<(), NodeError>>,
    /// Gets a message when all cores have recovered. Closes without one if a core has not.
    pub(crate) go: Receiver<()>,
}

/// What core 0 listens on.
pub(crate) struct CoreListeners {
    pub(crate) client: Bound,
    pub(crate) peer: Bound,
    /// Who shares the port for clients.
    pub(crate) guests: Option<Guests>,
    /// By which its gateway knows this node: where it listens, and what it tells clients.
    pub(crate) own_addresses: Vec<String>,
    /// Maximum connections at a time.
    pub(crate) clients_max: usize,
    /// Maximum connections at a time.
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
        ending,
        endpoint,
        start,
        listeners,
        keys,
        key_file,
        connections,
        client_percent,
        refusal_of_peers,
        ready,
        go,
    } = start;
    let me = config.address;
    let mut effects = Vec::new();
    let pools = Pools::new();
    let loading = listeners.as_ref().and_then(|listeners| Loading::begin(&listeners.peer, keys.clone()));
    let recovered = unpinned(cpus.as_ref(), recover(&config, &dir, flush, clock, &pools, &mut effects)).await;
    let (mut shard, files) = match recovered {
        Ok(recovered) => recovered,
        Err(error) => return drop(ready.send(Err(error))),
    };
    if let Some(((cluster, incarnation, members), listeners)) = shard.belonging().zip(listeners.as_ref()) {
        if let Some(text) = refusal_of_peers.filter(|_| members.len() > 1) {
            return drop(ready.send(Err(NodeError::Machine { text })));
        }
        let (keys, bound) = (keys.as_ref(), listeners.peer.address());
        let starting = Starting { config: &config, keys, cluster, incarnation, members, bound };
        if let Err(error) = Box::pin(starting.check()).await {
            return drop(ready.send(Err(error)));
        }
    }
    // Blocking is fine here: nothing else runs on this executor yet.
    let told = ready.send(Ok(()));
    // When all of these senders are dropped, the starting thread notices a core that panicked before it reported.
    drop(ready);
    if told.is_err() || go.recv().is_err() {
        return;
    }
    drop(loading);
    let inputs = Rc::new(Inputs::new());
    let identity = PeerIdentity { source: me, cluster, incarnation: Incarnation::default(), start };
    let discarded = Discarded::default();
    let waiting = Rc::new(Waiting::new(discarded.clone()));
    let reached = missing::Reached::default();
    let peers = Peers::new(identity, keys.clone(), peer_events(inputs.clone(), waiting.clone(), reached.clone()));
    let upload_bytes = CLIENT_BUFFER_BYTES * u64::from(client_percent) / 100;
    let shares = Shares::new(connections, upload_bytes.max(DMA_BUFFER_BYTES as u64) / BLOCK_BYTES as u64);
    let core = Rc::new(Core {
        me,
        cores: config.cores,
        clock,
        ticked: link::Event::new(),
        writes,
        new_files,
        read_faults,
        discarded,
        ending,
        inputs,
        buffers: Buffers::new(),
        pools,
        endpoint,
        parcels: Parcels::default(),
        replies: Replies::default(),
        relays: Relays::default(),
        dealer: Dealer::new(config.cores),
        peers,
        waiting,
        members: RefCell::default(),
        belonging: Cell::new(Belonging { cluster: ClusterId::UNKNOWN, incarnation: Incarnation::default() }),
        belonging_changed: link::Event::new(),
        refused: RefCell::default(),
        chunks: files.chunks,
        dir: dir.view().clone(),
        drives: dir.view().drives().map(|(drive, _)| (drive, Drive::default())).collect(),
        bookmark: Cell::default(),
        group: files.group,
        revoked: RefCell::default(),
        shares,
        slow: SlowChunks::new(client_percent),
        keys,
        connections: Tasks::new(),
        background: Tasks::new(),
        operations: Tasks::new(),
    });
    for member in &config.members {
        core.set_peer_address(member.node, &member.peer_address);
    }
    attend(&core, files.small);
    if cpus.is_some_and(|(own, _)| own.polls) {
        core.attend("giving way", cpus::give_way());
    }
    if me.core == CoreId(0) {
        core.attend("machine", machine_watch::watch(core.clone(), key_file));
        core.attend(
            "missing",
            missing::tell(core.clone(), config.members, reached, config.beginning != Beginning::Forms),
        );
    }
    for input in files.store.hand_over(&core) {
        shard.step(clock.now(), input, &mut effects);
    }
    // First the cluster must be known: connections are judged by it.
    carry_out(&core, &mut effects);
    let listening = listeners.map(|listeners| listen(&core, listeners)).transpose();
    match listening {
        Ok(listening) => {
            shard_loop::run(&core, &mut shard).await;
            end(&core, listening).await;
        }
        Err(error) => {
            core.ending.fail(error);
            end(&core, None).await;
        }
    }
}

/// Runs `work` on the CPUs for other threads, because the threads that it starts inherit them.
async fn unpinned<T>(
    cpus: Option<&(OwnCpu, Vec<usize>)>,
    work: impl Future<Output = Result<T, NodeError>>,
) -> Result<T, NodeError> {
    let Some((own, others)) = cpus else { return work.await };
    cpus::confine(others).map_err(NodeError::of_cpus)?;
    let done = work.await?;
    cpus::confine(&[own.cpu]).map_err(NodeError::of_cpus)?;
    Ok(done)
}

struct Recovered {
    store: StoreFound,
    chunks: ChunkFiles,
    group: Option<GroupFiles>,
    small: Option<SmallFiles>,
}

async fn recover(
    config: &ShardConfig,
    dir: &Arc<DataDir>,
    flush: FlushMethod,
    clock: Clock,
    pools: &Pools,
    effects: &mut Vec<Effect>,
) -> Result<(Shard, Recovered), NodeError> {
    let core = config.address.core;
    let now = clock.now();
    let (store, group) = thread::scope(|scope| {
        // Both take a second or more when a million images wait.
        let store = scope.spawn(|| StoreFound::read(config, dir, now));
        let group = (core == CoreId(0)).then(|| open_group(config, dir, now, effects)).transpose();
        (store.join().unwrap_or_else(|panic| resume_unwind(panic)), group)
    });
    let (mut store, recovered_store) = store?;
    let (found, group) = group?.unzip();
    let shard = Shard::of(config, recovered_store, group);
    // A start that is refused changes nothing, so the files are repaired only now.
    let chunks = ChunkFiles::new(dir, core, pools.of_reads().clone());
    store.open(&chunks)?;
    let repairs = store.repairs.iter().chain(found.iter().flat_map(GroupFound::repairs));
    repairs.for_each(|repair| tracing::warn!("repaired: {repair}"));
    // A new node reports its own state.
    if let Some(forecast) = shard.forecast().filter(|forecast| forecast.outlook != Outlook::Begins) {
        tell_outlook(&forecast);
    }
    let mut recovered = Recovered { store, chunks, group: None, small: None };
    if let Some(found) = found {
        let device =
            LogDevice::start(flush, found.log, config.segment_bytes).await.map_err(|error| NodeError::Data {
                text: format!("{}: cannot open the log for writing: {error}", dir.view().log_dir().display()),
            })?;
        recovered.group = Some(GroupFiles {
            log: device,
            small_writes: Queue::default(),
            snapshots: SnapshotFiles::new(dir),
            snapshot_changes: Queue::default(),
            snapshot_paths: RefCell::new(snapshots::paths_in(dir.view())),
        });
        recovered.small = Some(SmallFiles::new(dir));
    }
    Ok((shard, recovered))
}

/// Blocking.
fn open_group(
    config: &ShardConfig,
    dir: &DataDir,
    now: Now,
    effects: &mut Vec<Effect>,
) -> Result<(GroupFound, RecoveredGroup), NodeError> {
    let (found, newest) = thread::scope(|scope| {
        // One waits for the disk, the other computes.
        let found = scope.spawn(|| GroupFound::open(dir));
        let pages = PageFolder::list(&dir.view().snapshots_dir()).unwrap_or_default();
        let newest = newest_in_parts(dir.view()).and_then(|parts| Preloaded::new(parts, &pages));
        (found.join().unwrap_or_else(|panic| resume_unwind(panic)), newest)
    });
    let found = found?;
    let group = RecoveredGroup::new(config, &found.start(), newest, now, effects)
        .map_err(|error| NodeError::Recovery { text: format!("{}: {}", dir.view().path().display(), error.text) })?;
    Ok((found, group))
}

/// Uses the words of `helio log verify`.
fn tell_outlook(Forecast { outlook, unusable_snapshots }: &Forecast) {
    let unusable_snapshots: Vec<u64> = unusable_snapshots.iter().map(|index| index.0).collect();
    match outlook.evidence() {
        Some(evidence) => tracing::info!(?unusable_snapshots, %evidence, "found {outlook}"),
        None => tracing::info!(?unusable_snapshots, "found {outlook}"),
    }
}

/// Reports unreachable nodes to logic, and warns the operator once of each node that refuses our connections.
fn peer_events(inputs: Rc<Inputs>, waiting: Rc<Waiting>, reached: missing::Reached) -> impl Fn(PeerEvent) {
    let refused: RefCell<HashMap<NodeId, Refusal>> = RefCell::default();
    move |event| match event {
        PeerEvent::Connected { to, .. } => {
            refused.borrow_mut().remove(&to.node);
            reached.borrow_mut().insert(to.node);
        }
        PeerEvent::Room { to, lane } => waiting.on_room((to, lane)),
        PeerEvent::Pulse { lane: Lane::Fetch, .. } => {}
        PeerEvent::Pulse { to, lane } => inputs.push(Input::PeerPulse { at: to, lane }),
        PeerEvent::Stalled { node } => inputs.push(Input::PeerStalled { node }),
        PeerEvent::PacketsTested { node, large_ones_pass } => {
            let passing = match large_ones_pass {
                Some(true) => Passing::All,
                Some(false) => Passing::OnlySmall,
                None => Passing::None,
            };
            inputs.push(Input::PacketsTested { node, passing });
        }
        PeerEvent::Unreachable { node } => {
            waiting.forget(node);
            reached.borrow_mut().remove(&node);
            inputs.push(Input::PeerUnreachable { node });
        }
        PeerEvent::Refused { node, refusal, text } => {
            waiting.forget(node);
            reached.borrow_mut().remove(&node);
            if refusal == Refusal::NotReady {
                inputs.push(Input::PeerLoading { node });
            } else if refused.borrow_mut().insert(node, refusal) != Some(refusal) {
                tracing::warn!(%node, ?refusal, text, "another node refuses links from this node");
            }
            inputs.push(Input::PeerUnreachable { node });
        }
    }
}

/// Starts the tasks that run as long as the core does.
fn attend(core: &Rc<Core>, small: Option<SmallFiles>) {
    core.attend("tick", shard_loop::tick(core.clone()));
    core.attend("mesh", mesh::receive(core.clone()));
    for lane in [Lane::Store, Lane::Fetch] {
        core.attend("parcels", mesh::unpack(core.clone(), lane));
    }
    core.attend("waiting", route::send_waiting(core.clone()));
    core.drives.keys().for_each(|&drive| core.attend("space", storage::watch_space(core.clone(), drive)));
    core.attend("bookmark", storage::write_bookmarks(core.clone()));
    if let Some(small) = small {
        core.attend("small files", storage::write_small_files(core.clone(), small));
        core.attend("snapshots", snapshots::carry_out(core.clone()));
    }
}

/// The listeners of core 0, accepting.
struct Listening {
    client: Rc<Listener>,
    peer: Rc<Listener>,
}

fn listen(core: &Rc<Core>, listeners: CoreListeners) -> Result<Listening, NodeError> {
    let refused = |role| move |error: link::ListenError| NodeError::Listen { role, text: error.to_string() };
    let client = Rc::new(listeners.client.adopt(listeners.clients_max, core.keys.clone()).map_err(refused("clients"))?);
    let peer = Rc::new(listeners.peer.adopt(listeners.peers_max, core.keys.clone()).map_err(refused("peers"))?);
    tracing::info!(node = core.me.node.0, clients = %client.address(), peers = %peer.address(), "listening");
    if let Some(guests) = &listeners.guests {
        core.attend("gateway meter", tell_traffic(core.clone(), guests.traffic));
        core.attend("gateway listener", clients::accept_gateway(core.clone(), client.clone(), listeners.own_addresses));
    }
    let refusing = client.clone();
    core.attend("refusal counter", clients::count_refusals(core.clone(), move || refusing.take_refusals()));
    let (accepting, own) = (client.clone(), core.clone());
    let guests = listeners.guests;
    core.attend("client listener", async move {
        accepting.run(move |accepted| clients::place(own.clone(), guests.clone(), accepted)).await;
    });
    let (accepting, own) = (peer.clone(), core.clone());
    core.attend("peer listener", async move {
        accepting.run(move |accepted| peers::place(own.clone(), accepted)).await;
    });
    core.attend("peer limit", peer_limit::watch(core.clone(), listeners.peers_max));
    Ok(Listening { client, peer })
}

/// Ends everything of this core: no task, socket or file operation is left when it returns.
async fn end(core: &Rc<Core>, listening: Option<Listening>) {
    core.background.stop().await;
    core.replies.close_all();
    within(FAREWELL, until(|| core.replies.count() == 0)).await;
    if let Some(listening) = listening {
        listening.client.stop().await;
        listening.peer.stop().await;
        drop(listening);
    }
    core.connections.stop().await;
    core.peers.stop().await;
    core.waiting.forget_all();
    // The kernel may still write what it has begun. The directory is released only after that.
    within(OPERATIONS_END, until(|| core.operations.running() == 0)).await;
    core.operations.stop().await;
    snapshots::close(core).await;
    // Blocking work may outlive the task that waited for it.
    within(OPERATIONS_END, until(|| executor::blocking_under_way() == 0)).await;
    // Each time the executor polls io_uring, some cancelled operations end. Until then the kernel keeps their sockets,
    // and dropping the io_uring instances would keep them for longer.
    for _ in 0..CANCEL_TURNS {
        breathe().await;
    }
    tracing::debug!(core = core.me.core.0, buffers = ?core.buffers.counts(), "core ended");
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        sleep(Duration::from_millis(2)).await;
    }
}
