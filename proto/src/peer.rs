//! The protocol between the cores of a cluster's nodes.
//!
//! A peer connection leads by TCP from one core to one core, and has a lane. It begins with `PeerHello`, answered by
//! `PeerWelcome`; then frames go one way, from the dialler to the listener, and only credit comes back. Two cores that
//! talk both ways therefore have two connections for each lane. Cores of one node use an in-memory mesh for messages
//! without body, and also for chunks, whose buffers are lent.
//!
//! Lanes keep chunks from delaying the log and from deadlocking each other: a chunk waits only for the disk or for
//! chunks of a later lane.

use wire_derive::Wire;

use crate::activity::ActivityPage;
use crate::bundles::StoreBundle;
use crate::capacity::NodeCapacity;
use crate::cluster_change::ClusterChange;
use crate::grants::Grant;
use crate::history::{ForwardRequest, Forwarded, HistoryChange};
use crate::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    ObjectId, RequestId, Sequence, SessionId, Term,
};
use crate::inboxes::{InboxDrop, InboxDropped};
pub use crate::intent::Intent;
use crate::intent_batches::{AcceptedBatch, IntentRun};
use crate::key_restrictions::SignIn;
use crate::lease_batches::BatchLeases;
use crate::links::LinkChange;
use crate::log_checksum::LogComparison;
use crate::pages::PageRef;
use crate::pools::{InboxChange, InboxChanged};
use crate::postponed_limits::Postponement;
use crate::record::HolderCopies;
use crate::refusal::Refusal;
use crate::routes::RouteChange;
use crate::versions::{Version, VersionRange};
use crate::workers::WorkerInfo;

/// The kind of traffic that a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Lane {
    /// Messages without body.
    Control,
    /// Chunks from an ingest to the holders.
    Store,
    /// Chunks from a holder to a core that lacks them.
    Fetch,
}

impl Lane {
    /// All lanes, in the order of their number on the wire.
    pub const ALL: [Lane; 3] = [Lane::Control, Lane::Store, Lane::Fetch];
}

/// First frame of a connection, by the dialler.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = link::Hello, kind = 0x0301)]
pub struct PeerHello {
    /// Oldest version it speaks.
    pub version_min: u16,
    /// Newest version it speaks.
    pub version_max: u16,
    /// Its cluster; unknown before bootstrap, when only `Bootstrap` messages are accepted.
    pub cluster: ClusterId,
    /// Which core of which node dials.
    pub source: CoreAddress,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// Drawn at each start of the process. It distinguishes a restarted peer from one that only reconnects.
    #[wire(name = start)]
    pub boot_id: u64,
    /// The node that it expects to reach, and the core that it wants.
    pub target: CoreAddress,
    /// What the connection will carry.
    pub lane: Lane,
    /// Where peers reach it, for nodes that do not know yet that it is a member; may be empty.
    #[wire(with = optional)]
    pub address: String,
}

/// Answer to `PeerHello`.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(frames = link)]
pub enum PeerWelcome {
    /// Frames may flow.
    #[wire(kind = 0x0302)]
    Welcome {
        /// The version both speak.
        version: u16,
        /// The listener's cluster.
        cluster: ClusterId,
        /// Body bytes permitted since the connection began.
        credit: u64,
    },
    /// The connection ends.
    #[wire(kind = 0x0303)]
    Refused {
        refusal: Refusal,
        /// A human-readable explanation.
        #[wire(with = text)]
        text: String,
    },
}

/// A message from one core to another, of the same node or not.
#[derive(Clone, Debug, PartialEq, Wire)]
#[wire(frames = peer)]
pub enum PeerMessage {
    /// Forms a cluster, or readmits a member (`logic::group::membership::bootstrap`,
    /// `logic::group::membership::rejoin`).
    #[wire(nested)]
    Bootstrap(BootstrapMessage),
    /// The consensus group, core 0 to core 0.
    #[wire(kind = 0x0403)]
    Raft(RaftMessage),
    /// Leader to a node that does not vote: I lead.
    #[wire(kind = 0x0416, table = Beat)]
    Heartbeat {
        /// The term that it leads.
        term: Term,
        /// The last entry that it knows to be committed.
        committed: LogIndex,
        /// The node from which to follow the log.
        parent: NodeId,
    },
    /// A node that does not vote, to its parent: pass the log on to me.
    #[wire(kind = 0x0417, table = Follow)]
    FollowLog {
        /// The last committed entry that it has.
        after: LogIndex,
        /// Whether what was sent after that entry may be lost. Otherwise this only permits more bytes.
        #[wire(name = anew)]
        restarts: bool,
    },
    /// Answers `FollowLog`: committed entries, without gap.
    #[wire(kind = 0x0418, table = Passed)]
    LogEntries {
        /// At most `RAFT_ENTRIES_MAX`.
        #[wire(parts(entries, data))]
        entries: Vec<RaftEntry>,
    },
    /// A request on its way to the leader, core 0 to core 0.
    #[wire(kind = 0x0404)]
    Request {
        /// Who waits for the answer.
        origin: CoreAddress,
        /// Unique at the origin.
        request: RequestId,
        /// How many more times it may be forwarded on its way to the leader.
        hops: u8,
        /// Another copy of it may have been answered.
        is_repeat: bool,
        /// What is asked.
        #[wire(union)]
        body: LeaderRequest,
        /// See `Record::by`.
        by: Option<Box<crate::audit::Author>>,
    },
    /// The leader's answer, to the origin.
    #[wire(kind = 0x0405, table = Answer)]
    Reply {
        /// From the request.
        request: RequestId,
        /// What happened.
        #[wire(union)]
        body: LeaderReply,
    },
    /// Ingest to holder: bytes of an image; the body of the frame.
    #[wire(kind = 0x0406, body)]
    Store {
        image: ImageId,
        /// Its length and checksum. Other bytes under the same id are another object.
        fingerprint: Fingerprint,
        /// Offset of the first byte.
        offset: u64,
        /// CRC-32 of the body.
        crc32: u32,
        /// Whether it is also for another cluster.
        #[wire(name = leaves)]
        is_outbound: bool,
        /// Whether the ingest wants to hear `StoredBatch`, and tells the leader itself.
        is_batched: bool,
    },
    /// Ingest to holder: the images of a bundle; their bytes are the body.
    #[wire(kind = 0x042d, body)]
    StoreBundle(#[wire(flat(objects, is_outbound, readers, crc32))] StoreBundle),
    /// Ingest to holder: how much of these bytes do you have? Whoever has all of them tells the leader again.
    #[wire(kind = 0x0407, table = StoreAsk)]
    StoreQuery {
        image: ImageId,
        /// Its length and checksum.
        fingerprint: Fingerprint,
    },
    /// Answers `StoreQuery`, and reports progress of images with several chunks.
    #[wire(kind = 0x0408, table = StoreTold)]
    StoreProgress {
        image: ImageId,
        /// Its length and checksum.
        fingerprint: Fingerprint,
        /// Exclusive end of the durable prefix.
        stored_end: u64,
        /// Whether all bytes are on disk. A holder that was asked says so again when they are.
        #[wire(name = whole)]
        is_complete: bool,
        /// Of an image with several chunks: the node at which its upload began, which may hold it, too. An ingest may
        /// ignore it.
        first_ingest: Option<NodeId>,
    },
    /// Answers `Store`: the bytes will not be stored here.
    #[wire(kind = 0x0409)]
    StoreRefused {
        image: ImageId,
        /// Its length and checksum.
        fingerprint: Fingerprint,
        refusal: Refusal,
        /// A human-readable explanation.
        #[wire(with = text)]
        text: String,
        /// With `NoSpace`: another core of this node that has free space. An ingest may ignore it.
        other_core: Option<CoreId>,
    },
    /// Holder to leader, core 0: all bytes of the image are durable here, and their checksum is right.
    #[wire(kind = 0x040a)]
    Stored {
        image: ImageId,
        /// Its length and checksum.
        fingerprint: Fingerprint,
        /// The holder's incarnation.
        incarnation: Incarnation,
    },
    /// Home to holder: send a chunk of a complete image.
    #[wire(kind = 0x040c)]
    Fetch {
        /// Echoed in the reply.
        request: RequestId,
        image: ImageId,
        /// Its length and checksum.
        fingerprint: Fingerprint,
        /// The offset of the first byte; a multiple of the chunk size.
        offset: u64,
    },
    /// Answers `Fetch`; the chunk is the body of the frame.
    #[wire(kind = 0x040d, body)]
    Fetched {
        /// From the request.
        request: RequestId,
        image: ImageId,
        /// The offset of the first byte.
        offset: u64,
        /// CRC-32 of the body.
        crc32: u32,
    },
    /// A member whose log lost entries asks the voters how far their logs go. It votes again only when it has every
    /// entry that it may have acknowledged.
    #[wire(kind = 0x040f, table = HealAsk)]
    LogRepairQuery {
        /// Echoed in the reply. Drawn at each start.
        nonce: u64,
        /// Last entry of the requester's log. A leader that expects it to have more sends again from here.
        last: LogIndex,
    },
    /// Answers `LogRepairQuery`.
    #[wire(kind = 0x0410, table = HealAnswer)]
    LogRepairReply {
        /// From the request.
        nonce: u64,
        /// The answering node's term.
        term: Term,
        /// Term of its last entry.
        last_term: Term,
        /// Its last entry.
        last: LogIndex,
        /// Whether it leads that term.
        #[wire(name = leads)]
        is_leader: bool,
        /// Who votes, by its log.
        #[wire(with = optional)]
        voters: Vec<NodeId>,
    },
    /// Leader to a member that lacks entries which the leader has deleted: this snapshot covers them.
    #[wire(kind = 0x0411)]
    SnapshotOffer {
        /// The last entry that it covers.
        index: LogIndex,
        /// Its term.
        term: Term,
    },
    /// Asks for a part of a snapshot.
    #[wire(kind = 0x0412, table = SnapshotAsk)]
    SnapshotFetch {
        /// As offered.
        index: LogIndex,
        /// As offered.
        term: Term,
        /// The offset of the first byte in the file; a multiple of `SECTOR_BYTES`.
        offset: u64,
    },
    /// Answers `SnapshotFetch`.
    #[wire(kind = 0x0413)]
    SnapshotPart {
        /// From the request.
        index: LogIndex,
        /// From the request.
        term: Term,
        /// From the request.
        offset: u64,
        /// Bytes of the file, at most `SNAPSHOT_PART_BYTES_MAX`, in whole sectors. Empty past the end of the file.
        #[wire(with = bytes)]
        data: Vec<u8>,
    },
    /// Answers `SnapshotFetch`: this node does not have the snapshot.
    #[wire(kind = 0x0414)]
    SnapshotGone {
        /// From the request.
        index: LogIndex,
        /// From the request.
        term: Term,
    },
    /// Home of an outbox to another node: send its images for a while, since I cannot reach the other cluster.
    #[wire(kind = 0x0415)]
    Relay {
        /// The outbox.
        outbox: String,
    },
    /// Relay to the leader: another cluster has reported that the inboxes of these clients are full.
    #[wire(kind = 0x0419, table = FullThere)]
    RemoteInboxesFull {
        /// As this cluster calls them: `gallery@east`.
        receivers: Vec<String>,
    },
    /// To the leader: this node is held up by its disks, pauses or network, or is far away. Other nodes do not send it.
    #[wire(kind = 0x041a)]
    Lag {
        /// For how long, typically, since its last report.
        lag_us: u64,
        /// The round trip of most of its paths.
        delay_us: u64,
    },
    /// Answers `Fetch`: this node cannot send the chunk.
    #[wire(kind = 0x040e)]
    FetchFailed {
        /// From the request.
        request: RequestId,
        image: ImageId,
        refusal: Refusal,
    },
    /// To the leader: receivers of these inboxes are connected here, so their oldest images must
    /// not be dropped.
    #[wire(kind = 0x041b)]
    Receiving {
        /// At most `ACKS_MAX`.
        inboxes: Vec<InboxId>,
    },
    /// Core 0 to core 0: have we applied the same entries?
    #[wire(kind = 0x041c)]
    Compare(LogComparison),
    /// Core 0 to core 0: do messages get there and back?
    #[wire(kind = 0x041d)]
    Ping {
        /// From a leader: the members that do not answer it.
        unreached: Vec<NodeId>,
        /// Its sender's monotonic time, for the pong to repeat.
        sent_us: u64,
    },
    /// Answers `Ping`.
    #[wire(kind = 0x041e)]
    Pong {
        /// The members in `unreached` that answer this node, if it can lead and reaches all that the leader does.
        reached: Vec<NodeId>,
        /// The most bytes a second that its port has carried lately. It is only a hint.
        peak: u64,
        /// The most bytes a second that it has received from other nodes lately; also a hint.
        nodes_peak: u64,
        /// Its clocks; `None` from a node that does not say.
        clock: Option<ClockReading>,
        /// Whether its own load may be delaying and dropping its packets. This and the rest are hints, too.
        #[wire(name = port_full)]
        is_port_full: bool,
        /// See `PacketCounts`: what it has sent to the node that it answers.
        packets_sent: u64,
        /// How many of those were lost.
        packets_lost: u64,
        /// The round trip of most of its paths.
        delay_us: u64,
        /// The ping's `sent_us`; 0 from a node that does not say.
        pinged_us: u64,
    },
    /// A node that receives a snapshot asks for a page that its root lists.
    #[wire(kind = 0x0423, table = PageAsk)]
    PageFetch { page: PageRef },
    /// Answers `PageFetch`.
    #[wire(kind = 0x0424)]
    Page {
        /// From the request.
        page: PageRef,
        /// Empty if it is gone, or cannot be read.
        #[wire(with = bytes)]
        data: Vec<u8>,
    },
    /// A node has lost the descriptions of some images.
    #[wire(kind = 0x0425, table = DescriptionsAsk)]
    DescriptionsFetch {
        /// Their records, at most `WAITING_PAGE`.
        records: Vec<LogIndex>,
    },
    /// Answers `DescriptionsFetch`.
    #[wire(kind = 0x0426)]
    Descriptions {
        /// Those that this node has, as in a page.
        #[wire(with = bytes)]
        data: Vec<u8>,
    },
    /// To the leader: the capacity that the state has for this node is outdated.
    #[wire(kind = 0x0427)]
    Capacity {
        /// The current capacity.
        capacity: NodeCapacity,
    },
    /// Holder to an ingest that wants it: as `Stored`, for all that a write has finished.
    #[wire(kind = 0x0428, table = Whole)]
    StoredBatch {
        /// At most `BATCH_IMAGES_MAX`.
        objects: Vec<ObjectId>,
        /// The holder's incarnation.
        incarnation: Incarnation,
    },
    /// Leader to an ingest: several images are accepted.
    #[wire(kind = 0x0429, table = Accepted)]
    AcceptedBatch(AcceptedBatch),
    /// To the leader: a client waits here for new images, so their commits should be announced at once.
    #[wire(kind = 0x042a)]
    Listening {
        /// Of this inbox.
        inbox: InboxId,
    },
    /// Leader to core 0 of an inbox's home: does the inbox have a receiver? Another one stands by.
    #[wire(kind = 0x042e)]
    ReceiverQuery {
        /// The inbox.
        inbox: InboxId,
    },
    /// Answers `ReceiverQuery`.
    #[wire(kind = 0x042f)]
    ReceiverReport {
        /// From the query.
        inbox: InboxId,
        /// The number of its receiver's connection at this node; 0 if it has none, or one that has fallen silent.
        connection: u64,
    },
    /// Leader to core 0: can you read all your copies?
    #[wire(kind = 0x042b, table = CopiesAsk)]
    CopiesQuery {
        /// The copies that the records up to this index name.
        applied: LogIndex,
        /// When the query was sent, by the leader's clock.
        asked_us: u64,
    },
    /// Answers `CopiesQuery`, after reading a sample from each drive.
    #[wire(kind = 0x042c, table = CopiesTold)]
    CopiesReply {
        /// From the request.
        applied: LogIndex,
        /// From the request.
        asked_us: u64,
        /// See `NodeCondition::reads_all`.
        reads_all: bool,
    },
}

/// Messages that form a cluster or readmit a member. A node with an empty data directory takes part in nothing else
/// until all initial members have said that they are empty too, or the leader has readmitted it under a new
/// incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(frames = peer)]
pub enum BootstrapMessage {
    /// "I am empty; this is my durable nonce."
    #[wire(kind = 0x0401, table = BootstrapEmpty)]
    Empty {
        /// Who says it.
        node: NodeId,
        /// Drawn once for each data directory, and durable there.
        nonce: u128,
        /// Hash of the initial members as configured: all must agree.
        members: u64,
        /// Its cores.
        cores: u16,
    },
    /// "The cluster exists; it was derived from these nonces." A node whose nonce is among them belongs to it.
    #[wire(kind = 0x0402, table = BootstrapMinted)]
    Formed {
        /// The identity.
        cluster: ClusterId,
        /// All initial members with the nonces it was derived from, and their cores then.
        members: Vec<(NodeId, u128, u16)>,
    },
    /// "I am a member whose data directory is gone for good: admit me again." Or: "I am new: admit me." Sent to every
    /// member until one answers.
    #[wire(kind = 0x0420, table = BootstrapRejoin)]
    Rejoin {
        /// Who says it.
        node: NodeId,
        /// Of the new directory, durable there. A repetition with the same nonce has no further effect.
        nonce: u128,
        /// The incarnation that ends, as the leader named it in `Deferred`; 0 asks for it.
        replaces: Incarnation,
        /// Its cores.
        cores: u16,
        /// Where clients reach it.
        client_address: String,
        /// Where peers reach it.
        peer_address: String,
        /// Whether it is new. Then no member may have its id.
        joins: bool,
        /// Its versions.
        #[wire(parts(runs, floor))]
        versions: VersionRange,
        /// Whether it wants to be refused if its former directory has last copies.
        keeps_last_copies: bool,
    },
    /// The leader: "You are a member." The record that says so is committed and applied.
    #[wire(kind = 0x0421, table = BootstrapAdmitted)]
    Admitted {
        /// The identity.
        cluster: ClusterId,
        /// As in `Formed`.
        members: Vec<(NodeId, u128, u16)>,
        /// The incarnation that begins.
        incarnation: Incarnation,
        /// From the request.
        nonce: u128,
        /// The term that the answering node leads.
        term: Term,
    },
    /// The leader: "Not yet."
    #[wire(kind = 0x0422, table = BootstrapDeferred)]
    Deferred {
        /// The asking node's incarnation, as far as the leader knows.
        incarnation: Incarnation,
        /// Why, for people; empty if the answer only tells the incarnation.
        #[wire(with = text)]
        text: String,
        /// What the cluster has enabled. The `min_version` of the asking node must be as high.
        enabled: Version,
        /// Whether the reason is that its former directory has last copies.
        is_refused: bool,
    },
}

/// A request to the leader. Each may be repeated without harm.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(union = ask::LeaderRequest, of = peer::Request)]
pub enum LeaderRequest {
    /// An inbox for a name.
    Register {
        /// The name.
        name: String,
        /// See `ClientRequest::Register`.
        #[wire(with = sparse)]
        seal: String,
    },
    /// A session for a sender.
    OpenSession {
        /// The sender's name.
        sender: String,
        /// Chosen by the sender. The same key finds the session again.
        key: u128,
        /// The sender ends it when it is done. It is no idempotency key.
        is_temporary: bool,
    },
    /// The sender needs this session no more.
    EndSession {
        /// Its key.
        key: u128,
        session: SessionId,
    },
    /// Accept this image as soon as enough nodes have its bytes and it is its turn in the session. Answered when that
    /// is decided.
    Intent(Intent),
    /// Never accept this image. Answered when that is decided: it may have been accepted before.
    Withdraw {
        image: ImageId,
        /// Sequences below this are finished for the sender.
        low_water: Sequence,
        /// Length and checksum.
        fingerprint: Fingerprint,
        refusal: Refusal,
        /// A human-readable explanation.
        #[wire(with = text)]
        text: String,
        /// The key of the image's session, if its sender gives up the image. A node without it asks for that because
        /// nobody continues the image; if somebody does, the leader refuses.
        key: Option<u128>,
    },
    /// Receivers have these images.
    Ack {
        /// Inbox and last sequence.
        upto: Vec<(InboxId, InboxSeq)>,
    },
    /// A record that does nothing.
    Probe {
        /// At most `PROBE_BYTES_MAX`.
        #[wire(with = bytes)]
        payload: Vec<u8>,
    },
    /// A node that the ring marks as down asks to be marked as up, once it has caught up with the leader.
    #[wire(table = Return)]
    MarkUp {
        node: NodeId,
        /// Its incarnation.
        incarnation: Incarnation,
        /// Its cores.
        cores: u16,
        /// Where clients reach it.
        client_address: String,
        /// Where peers reach it.
        peer_address: String,
        /// The last entry that it has applied.
        applied: LogIndex,
        /// Whether it must not count as up: it has no contact with a leader, or it has no vote and its log lacks
        /// entries.
        #[wire(name = heals)]
        is_catching_up: bool,
    },
    /// The asking core lost the bytes of these records, and no other holder could replace them.
    Lost(#[wire(flat(holder, records))] HolderCopies),
    /// Deletes images that nobody will receive, or a whole inbox.
    Drop(#[wire(flat(name, inbox, upto, unregister))] InboxDrop, #[wire(name = witness)] u64),
    /// Changes a link to another cluster.
    ChangeLink(#[wire(name = change)] LinkChange),
    /// The asking core has all bytes of these records, and has freed what the log up to that index frees.
    Copied(#[wire(flat(holder, records))] HolderCopies, #[wire(name = as_of)] LogIndex),
    /// Changes the cluster.
    ChangeCluster(#[wire(name = change)] ClusterChange),
    /// Changes the rules of an inbox, or works on a pool.
    ChangeInbox(#[wire(name = change)] InboxChange, #[wire(name = worker)] Option<Box<WorkerInfo>>),
    /// Changes limits later.
    Postpone(#[wire(name = postponement)] Postponement),
    /// A key gets this grant, and is restricted for good.
    Restrict(#[wire(name = grant)] Grant),
    /// A key for the console is made, exchanged or revoked.
    SignIn(#[wire(name = sign_in)] SignIn),
    /// See `ClientRequest::ChangeHistory`.
    ChangeHistory(#[wire(name = change)] HistoryChange),
    /// See `ClientRequest::Forward`.
    Forward(#[wire(name = forwarding)] ForwardRequest),
    /// See `ClientRequest::ChangeRoute`.
    ChangeRoute(#[wire(name = change)] RouteChange),
    /// The asking core has no space to repair its copies of these records, and wants to be replaced.
    #[wire(table = Yielding)]
    ReplaceHolder(#[wire(flat(holder, records))] HolderCopies),
    /// An `Intent` for each of these images, and `Stored` of its holders. Each is answered by its own request.
    Batch {
        /// Together at most `BATCH_IMAGES_MAX` images.
        runs: Vec<IntentRun>,
    },
    /// See `ClientRequest::RepairRate`.
    RepairRate {
        /// 0 for no minimum.
        bytes_per_second: u64,
    },
    /// See `ClientRequest::Activity`. It makes no record.
    Activity {
        /// The pool, or empty for all.
        name: String,
        /// Without a name: where the page begins.
        first: InboxId,
    },
    /// See `ClientRequest::StandBy`. It makes no record.
    StandBy {
        /// Who asks, if anyone.
        standby: Option<crate::standbys::StandbyReceiver>,
    },
}

impl LeaderRequest {
    /// The requests that wait for an answer, if it was sent as `request`.
    pub fn requests(&self, request: RequestId) -> Vec<RequestId> {
        match self {
            LeaderRequest::Batch { runs } => runs.iter().flat_map(IntentRun::requests).collect(),
            _ => vec![request],
        }
    }
}

/// An answer of the leader.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(union = answer::LeaderAnswer, of = peer::Answer)]
pub enum LeaderReply {
    /// Answers `Register`.
    Registered { inbox: InboxId },
    /// Answers `OpenSession`.
    SessionOpened {
        /// The record's index.
        session: LogIndex,
        /// The first image that is not decided.
        next: Sequence,
        /// As in `ClientReply::SessionOpened`.
        accepted: Sequence,
    },
    /// Answers `Intent` and `Withdraw`: the image is accepted.
    Ready {
        /// The record that made it so.
        index: LogIndex,
        /// Receivers whose inboxes are full, if another cluster sent the image.
        #[wire(with = sparse)]
        full: Vec<String>,
        /// The nodes that have the bytes; none once all receivers have acknowledged the image.
        holders: Vec<Holder>,
        /// The timeline of the record; 0 if it has none.
        timeline: u64,
    },
    /// Answers `Ack`: committed.
    Acked {
        /// As asked, but not past the last image of the inbox.
        upto: Vec<(InboxId, InboxSeq)>,
    },
    /// The record that the request caused is committed and applied, and has no result of its own.
    #[wire(table = Probed)]
    Applied {
        /// The index of the record.
        index: LogIndex,
    },
    /// Answers `MarkUp` and `Lost`: received.
    Noted,
    /// Answers `Drop`: committed.
    Dropped(#[wire(flat(images, bytes, left))] InboxDropped),
    /// The request is refused.
    Refused {
        refusal: Refusal,
        /// A human-readable explanation.
        #[wire(with = text)]
        text: String,
    },
    /// Answers `ChangeInbox`.
    InboxChanged(#[wire(name = changed)] InboxChanged),
    /// Answers `Forward`.
    Forwarded(#[wire(name = forwarded)] Forwarded),
    /// See `ClientReply::Leased`.
    Leased(#[wire(name = leases)] BatchLeases),
    /// Answers `Activity`.
    Activity(#[wire(name = page)] ActivityPage),
    /// Answers `StandBy`.
    Standbys(#[wire(name = standbys)] crate::standbys::Standbys),
}

/// A raft message, field by field (raft 0.7 `eraftpb::Message`), never protobuf.
#[derive(Clone, Debug, PartialEq, Eq, Default, Wire)]
#[wire(table = peer::Raft)]
pub struct RaftMessage {
    /// `MessageType` number.
    pub kind: u8,
    /// Sender.
    pub from: NodeId,
    /// Target.
    pub to: NodeId,
    /// Sender's term.
    pub term: Term,
    /// The term of the entry at `index`.
    pub log_term: Term,
    /// In an append, the index before the first entry; in a vote request, the candidate's last index.
    pub index: LogIndex,
    /// Entries, consecutive, the first at `index + 1`.
    #[wire(parts(entries, data))]
    pub entries: Vec<RaftEntry>,
    /// The sender's commit index.
    pub commit: LogIndex,
    /// The term of the entry at `commit`.
    pub commit_term: Term,
    /// The index at which a follower asks for a snapshot; 0 for none.
    pub request_snapshot: LogIndex,
    /// Whether a response refuses the append or the vote.
    pub reject: bool,
    /// In a refused append: the index from which the leader should probe again.
    pub reject_hint: LogIndex,
    /// Opaque bytes that raft passes along, such as the mark of a leader transfer.
    #[wire(with = bytes)]
    pub context: Vec<u8>,
    /// The sender's priority in elections.
    pub priority: i64,
}

/// An entry of a raft message.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct RaftEntry {
    /// Term in which it was proposed.
    pub term: Term,
    /// Its index in the log.
    pub index: LogIndex,
    /// An encoded record; empty for the first entry of a term.
    pub data: Vec<u8>,
}

/// Body bytes the listener of a connection has permitted since the connection began. The only frame from listener to
/// dialler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(table = link::Credit, kind = 0x0304)]
pub struct CreditUpdate {
    /// Never falls.
    pub credit: u64,
}

/// A node's wall clocks when it answers a ping, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = peer::ClockReading)]
pub struct ClockReading {
    /// That of its machine.
    pub machine_ms: u64,
    /// The time on which the voters agree; 0 if it knows none.
    pub agreed_ms: u64,
}
