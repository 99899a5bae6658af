//! Everything that one core has: its queue of inputs, its buffers, connections and files.
//!
//! Tasks share it as `Rc<Core>`. No part of it is borrowed across an `.await`. What a task learns goes to the shard as
//! an input.

pub(crate) mod balancer;
pub(crate) mod buffer_pools;
pub(crate) mod buffers;
pub(crate) mod clock;
pub(crate) mod core_messages;
pub(crate) mod discards;
pub(crate) mod drives;
pub(crate) mod file_creations;
pub(crate) mod forwarded_identity;
pub(crate) mod inputs;
pub(crate) mod membership;
pub(crate) mod meter;
pub(crate) mod node_meter;
pub(crate) mod overflow;
pub(crate) mod queue;
pub(crate) mod read_faults;
pub(crate) mod read_watchdog;
pub(crate) mod relays;
pub(crate) mod replies;
pub(crate) mod shares;
pub(crate) mod shutdown;
pub(crate) mod slow_chunks;
pub(crate) mod write_watchdog;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::future::Future;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use disk::{ChunkFiles, DataDirView, LogDevice, SnapshotFiles};
use transport::{AcceptedConnection, CoreIntake, MeshEndpoint, Peers, TaskSet, TlsKeys};

use logic::io::events::{CoreNote, DriveId, SnapshotFile, Ticket};
use proto::client::ClientRequest;
use proto::grants::KeyId;
use proto::ids::{ClusterId, CoreAddress, CoreId, Incarnation, NodeId};
use proto::limits::SECTOR_BYTES;
use proto::peer::PeerMessage;

use self::balancer::{Assignment, CoreBalancer};
use self::buffer_pools::BufferPools;
use self::buffers::Buffers;
use self::clock::CoreClock;
use self::core_messages::{CoreMessage, CoreMessageQueues};
use self::discards::DiscardCounter;
use self::drives::CoreDrive;
use self::file_creations::FileCreations;
use self::forwarded_identity::ForwardedIdentity;
use self::inputs::InputQueue;
use self::membership::CoreMembership;
use self::meter::CoreMeter;
use self::overflow::OverflowQueues;
use self::queue::TaskQueue;
use self::read_faults::ReadFaults;
use self::relays::RelayRegistry;
use self::replies::ClientReplies;
use self::shares::ClientShares;
use self::shutdown::NodeShutdown;
use self::slow_chunks::SlowChunks;
use self::write_watchdog::WriteWatchdog;
use crate::error::NodeError;

/// A client's connection on the way to its core.
pub(crate) struct NewClient {
    pub(crate) accepted: AcceptedConnection,
    pub(crate) hello: ClientRequest,
    /// Set if another node proxies this connection.
    pub(crate) forwarded: Option<ForwardedIdentity>,
    pub(crate) assignment: Assignment,
}

/// What one core of a node sends to another.
pub(crate) enum MeshItem {
    /// A note from logic.
    Note(CoreNote),
    /// A message on `Lane::Control` from a shard of this node.
    Peer(PeerMessage),
    /// A message on another lane.
    Data(Box<CoreMessage>),
    /// A client connection for the receiving core to serve.
    Client(Box<NewClient>),
    /// A peer connection for the receiving core to serve.
    Connection(Box<AcceptedConnection>),
    /// From core 0: the cluster, and this node's incarnation.
    Cluster(ClusterId, Incarnation),
    /// From core 0: the address at which peers reach a node.
    PeerAddress(NodeId, Arc<str>),
    /// From core 0: the certificates that are not accepted.
    Revoked(Vec<KeyId>),
    /// To core 0, at the start: the client address of a node that knows where the members are.
    Discover(String),
}

/// The files of the consensus group, on core 0, and their queued changes, which are made one after the other.
pub(crate) struct GroupFiles {
    pub(crate) log: LogDevice,
    pub(crate) small_writes: TaskQueue<SmallWrite>,
    pub(crate) snapshots: SnapshotFiles,
    pub(crate) snapshot_changes: TaskQueue<SnapshotChange>,
    /// The finished files of the snapshots.
    pub(crate) snapshot_paths: RefCell<BTreeSet<PathBuf>>,
}

/// A write to one of the small files.
pub(crate) enum SmallWrite {
    Vote(Ticket, Box<[u8; SECTOR_BYTES]>),
    Identity(Ticket, Vec<u8>),
}

/// A change of a snapshot file.
pub(crate) enum SnapshotChange {
    Write { ticket: Ticket, file: SnapshotFile, offset: u64, bytes: Vec<u8> },
    Finish { ticket: Ticket, file: SnapshotFile },
    Remove { file: SnapshotFile },
    Ballast { bytes: u64 },
}

/// What the self-test must know of the node, and whether this core runs one.
pub(crate) struct SelfTestSettings {
    pub(crate) reserve_bytes: u64,
    pub(crate) drives_only: bool,
    pub(crate) is_running: Cell<bool>,
}

/// The parts of one core, which all its tasks share.
pub(crate) struct Core {
    pub(crate) me: CoreAddress,
    pub(crate) cores: u16,
    pub(crate) clock: CoreClock,
    pub(crate) ticked: transport::Notify,
    pub(crate) writes: WriteWatchdog,
    pub(crate) new_files: FileCreations,
    pub(crate) read_faults: ReadFaults,
    pub(crate) discarded: DiscardCounter,
    pub(crate) meter: CoreMeter,
    pub(crate) self_tests: SelfTestSettings,
    pub(crate) shutdown: NodeShutdown,
    pub(crate) inputs: Rc<InputQueue>,
    pub(crate) buffers: Buffers,
    pub(crate) buffer_pools: BufferPools,
    pub(crate) mesh: MeshEndpoint<MeshItem>,
    pub(crate) core_messages: CoreMessageQueues,
    pub(crate) replies: ClientReplies,
    pub(crate) relays: RelayRegistry,
    pub(crate) balancer: CoreBalancer,
    pub(crate) peers: Peers,
    pub(crate) overflow: Rc<OverflowQueues>, // for space in the queues of `peers`
    pub(crate) membership: CoreMembership,
    pub(crate) chunks: ChunkFiles,
    pub(crate) dir: DataDirView,
    pub(crate) drives: BTreeMap<DriveId, CoreDrive>,
    pub(crate) bookmark: Cell<Option<Vec<u8>>>, // the scrub's newest, if not yet written
    pub(crate) group: Option<GroupFiles>,

    pub(crate) shares: ClientShares,
    pub(crate) intake: Arc<CoreIntake>,
    /// On core 0 of a node with a gateway.
    pub(crate) gateway_intake: Option<Arc<CoreIntake>>,
    pub(crate) slow_chunks: SlowChunks,
    /// With keys, all connections are encrypted.
    pub(crate) keys: Option<TlsKeys>,
    /// Connections of clients and peers that came over the mesh.
    pub(crate) connections: TaskSet,
    /// Tasks that run as long as the core does.
    pub(crate) background: TaskSet,
    /// Operations whose completion logic waits for.
    pub(crate) operations: TaskSet,
}

impl Core {
    pub(crate) fn group_files(&self) -> &GroupFiles {
        self.group.as_ref().expect("only core 0 has a log, and only its logic asks for it")
    }

    /// Runs an operation of logic. A panic in it ends the node, since logic waits for its completion.
    pub(crate) fn spawn_operation(self: &Rc<Core>, what: &'static str, operation: impl Future<Output = ()> + 'static) {
        self.operations.spawn(what, self.shutdown.clone().fail_on_panic(self.me.core, what, Box::pin(operation)));
    }

    /// Runs a task for as long as the core lives. A panic in it ends the node.
    pub(crate) fn spawn_background(self: &Rc<Core>, what: &'static str, task: impl Future<Output = ()> + 'static) {
        self.background.spawn(what, self.shutdown.clone().fail_on_panic(self.me.core, what, Box::pin(task)));
    }

    /// Waits for the first tick after `duration`. Unlike `sleep`, this sets no timer.
    pub(crate) async fn sleep_by_ticks(&self, duration: Duration) {
        let due = self.clock.mono() + duration;
        self.ticked.until_true(|| self.clock.mono() >= due).await;
    }

    /// Ends the node because it can no longer keep a promise.
    pub(crate) fn fail(&self, text: String) {
        self.shutdown.fail(NodeError::fatal(self.me.core.0, text));
    }

    /// Passes an item that must not be lost to another core.
    pub(crate) fn send_to_core(&self, to: CoreId, item: MeshItem) {
        if self.mesh.send(to, item).is_err() && !self.shutdown.is_due() {
            self.fail(format!("core {} no longer accepts messages; start the node again", to.0));
        }
    }

    /// Sets the address at which peers reach a node. From now on, the node counts as a member.
    pub(crate) fn set_peer_address(&self, node: NodeId, address: &str) {
        if node == self.me.node {
            return self.peers.advertise(address);
        }
        self.peers.set_address(node, address);
        self.membership.add_member(node);
    }

    /// Sets the cluster and this node's incarnation. If either has changed, all peer connections are reopened.
    pub(crate) fn set_cluster(&self, cluster: ClusterId, incarnation: Incarnation) {
        if self.membership.set_cluster(cluster, incarnation) {
            self.peers.reset(cluster, incarnation);
            self.overflow.forget_all();
        }
    }
}
