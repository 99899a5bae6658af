//! The protocol between a client and a node.
//!
//! A connection begins with `Hello` and is answered by `Welcome` or `Failure`. Then requests and replies pass freely;
//! a request that has an answer names it by `RequestId`, image id or inbox. Chunk bytes travel as the body of
//! `ClientRequest::Chunk` and `ClientReply::Chunk` frames, under credit counted in body bytes:
//! the node says in `Welcome` and `Credit` how many body bytes in all it has permitted since the connection began, the
//! receiver says the same in `OpenInbox` and `InboxCredit`.
//!
//! ```text
//! sender                        node (ingest)                       receiver            node (home)
//! Hello ----------------------> Welcome                             Hello ------------> Welcome
//! OpenSession ----------------> SessionOpened (a log record)        OpenInbox --------> InboxOpened | Guide, Failure NotHome
//! Begin, Chunk* --------------> BeginAnswer (resume point)                              Head, Chunk* (pushed)
//!                               Progress* (durable upto)            InboxCredit ------>
//!                               Accepted | Refused                  Ack upto ---------> Acked upto (committed)
//!                                                                   InboxEnd ---------> InboxEnd last
//! ```

use crate::counts::Counts;
use crate::description::Description;
use crate::error::Refusal;
use crate::grants::{GrantPage, KeyId};
use crate::guide::Guide;
use crate::ids::{
    ClusterId, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, RequestId,
    Sequence, SessionId, Term,
};
use crate::inboxes::{InboxDrop, InboxDropped, InboxPage, WaitingPage};
use crate::links::{Link, LinkChange};
use crate::members::{ClusterChange, Settings};
use crate::ring::Ring;
use crate::versions::Version;

/// Where a connection wants to be served. The listener hands it to that core before anything else is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// Any core will do.
    Any,
    /// This core.
    Core(CoreId),
    /// The core that owns this client on the node.
    Client(String),
}

/// A message from a client to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientRequest {
    /// First message of every connection.
    Hello {
        /// Oldest version the client speaks.
        version_min: u16,
        /// Newest version the client speaks.
        version_max: u16,
        /// The cluster it expects, or `ClusterId::UNKNOWN` to take any.
        cluster: ClusterId,
        /// Where it wants to be served.
        target: Target,
        /// The client's token; empty if it has none.
        credentials: Vec<u8>,
    },
    /// Gives `name` an inbox, or returns the one that it has.
    Register {
        /// Comes back in the answer.
        request: RequestId,
        /// The client's name.
        name: String,
        /// The public key for which images must be sealed from now on; empty leaves it as it was.
        seal: String,
    },
    /// Opens a session for sending.
    OpenSession {
        /// Comes back in the answer.
        request: RequestId,
        /// Who sends, as told to receivers.
        sender: String,
        /// Chosen by the sender. The same key finds the session again, at any node.
        key: u128,
    },
    /// The sender needs this session no more. There is no answer.
    EndSession {
        /// The session.
        session: SessionId,
        /// Its key.
        key: u128,
    },
    /// Announces an image; the answer says from which byte to send. Sent again, it resumes the image or asks for its state.
    Begin(Begin),
    /// A piece of image bytes; the body of the frame.
    Chunk(ChunkHead),
    /// Binds the connection to the inbox of `name` and starts deliveries.
    OpenInbox {
        /// The receiver.
        name: String,
        /// Body bytes in total that the node may send on this connection.
        credit: u64,
        /// An image that an earlier connection delivered in part: send its bytes from `resume_from` on when its turn comes.
        /// `InboxSeq(0)` for none.
        resume_seq: InboxSeq,
        /// First byte of that image that the client lacks; a multiple of `CHUNK_BYTES_MAX`.
        resume_from: u64,
    },
    /// Raises the permitted total.
    InboxCredit {
        /// Body bytes permitted since the connection began.
        credit: u64,
    },
    /// Everything up to `upto` is durable at the receiver.
    Ack {
        /// Which inbox.
        inbox: InboxId,
        /// Inclusive.
        upto: InboxSeq,
    },
    /// Asks for the last place in the open inbox.
    InboxEnd {
        /// Comes back in the answer.
        request: RequestId,
    },
    /// Commits a record that does nothing, to measure how long a commit takes.
    Probe {
        /// Comes back in the answer.
        request: RequestId,
        /// At most `PROBE_BYTES_MAX`.
        payload: Vec<u8>,
    },
    /// Asks a node for its status.
    Status {
        /// Comes back in the answer.
        request: RequestId,
    },
    /// Answered by `Pong`, so that both ends know that a quiet connection is alive.
    Ping,
    /// Lists inboxes and what waits in them. Any node answers, from the records that it has applied.
    Inboxes {
        /// Comes back in the answer.
        request: RequestId,
        /// Only names that begin with this.
        prefix: String,
        /// Only names after this one, in the order of their bytes; empty for all.
        after: String,
    },
    /// Deletes images that nobody will receive, or a whole inbox.
    Drop {
        /// Comes back in the answer.
        request: RequestId,
        /// What to delete.
        drop: InboxDrop,
    },
    /// Asks whether all receivers of an image have acknowledged it. Any node answers, once they all have or the time is up.
    Received {
        /// Comes back in the answer.
        request: RequestId,
        /// The records that made the image accepted, 1 to `RECEIVERS_MAX`.
        records: Vec<LogIndex>,
        /// The node answers after this many milliseconds at the latest; more than `RECEIVED_WAIT_MS_MAX` has no effect.
        wait_ms: u32,
    },
    /// Changes a link to another cluster. Answered by `ProbeDone`.
    ChangeLink {
        /// Comes back in the answer.
        request: RequestId,
        /// What to change.
        change: LinkChange,
    },
    /// Lists the links. Any node answers.
    Links {
        /// Comes back in the answer.
        request: RequestId,
        /// The node first applies everything that was committed before the question. It needs a leader for that.
        is_fresh: bool,
    },
    /// Changes the cluster. Answered by `ProbeDone`.
    ChangeCluster {
        /// Comes back in the answer.
        request: RequestId,
        /// What to change.
        change: ClusterChange,
    },
    /// Lists what keys allow. Any node answers, from the records that it has applied.
    Grants {
        /// Comes back in the answer.
        request: RequestId,
        /// Only keys after this one.
        after: Option<KeyId>,
    },
    /// Lists images that wait in an inbox. Any node answers.
    Waiting {
        /// Comes back in the answer.
        request: RequestId,
        /// The receiver.
        name: String,
        /// Only images at later places.
        after: InboxSeq,
        /// The node first applies everything that was committed before the question. It needs a leader for that.
        is_fresh: bool,
    },
    /// Reads a piece of an image that waits in an inbox, and leaves it there. Its receiver does not notice. Answered by `Peeked`.
    Peek {
        /// Comes back in the answer.
        request: RequestId,
        /// The receiver.
        name: String,
        /// The image's place in the inbox.
        seq: InboxSeq,
        /// Of the first byte; a multiple of `CHUNK_BYTES_MAX`.
        offset: u64,
    },
    /// Asks for which public keys images for these receivers must be sealed. The node first applies everything that was committed
    /// before the question.
    Seals {
        /// Comes back in the answer.
        request: RequestId,
        /// Their names, 1 to `RECEIVERS_MAX`.
        names: Vec<String>,
    },
    /// Asks which nodes are responsible for a name. Answered by `Guide`.
    Find {
        /// The name.
        name: String,
    },
}

impl ClientRequest {
    /// The number that comes back in the answer, if there is one.
    pub fn request(&self) -> Option<RequestId> {
        match self {
            ClientRequest::Register { request, .. }
            | ClientRequest::OpenSession { request, .. }
            | ClientRequest::InboxEnd { request }
            | ClientRequest::Probe { request, .. }
            | ClientRequest::Status { request }
            | ClientRequest::Inboxes { request, .. }
            | ClientRequest::Drop { request, .. }
            | ClientRequest::Received { request, .. }
            | ClientRequest::ChangeLink { request, .. }
            | ClientRequest::Links { request, .. }
            | ClientRequest::ChangeCluster { request, .. }
            | ClientRequest::Grants { request, .. }
            | ClientRequest::Waiting { request, .. }
            | ClientRequest::Peek { request, .. }
            | ClientRequest::Seals { request, .. } => Some(*request),
            ClientRequest::Hello { .. }
            | ClientRequest::EndSession { .. }
            | ClientRequest::Begin(_)
            | ClientRequest::Chunk(_)
            | ClientRequest::OpenInbox { .. }
            | ClientRequest::InboxCredit { .. }
            | ClientRequest::Ack { .. }
            | ClientRequest::Ping
            | ClientRequest::Find { .. } => None,
        }
    }
}

/// See `ClientRequest::Begin`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Begin {
    /// The cluster in which the session was opened.
    pub cluster: ClusterId,
    /// The key with which the session was opened: others cannot use it.
    pub key: u128,
    /// Which image. A retry has the same id and the same content. If a sender uses one id for different contents, at
    /// most one of them is accepted; if equally many nodes have each, the image may stay undecided until the session
    /// ends.
    pub image: ImageId,
    /// Sequences below this are finished for the sender and will not be retried.
    pub low_water: Sequence,
    /// Who sends. It only tells the node where images for other clusters wait.
    pub sender: String,
    /// Names, 1 to `RECEIVERS_MAX`, none twice.
    pub receivers: Vec<String>,
    /// Length in bytes and checksum of the whole image.
    pub fingerprint: Fingerprint,
    /// What its sender says about it.
    pub description: Description,
    /// Whether the image was announced before. Then no bytes follow before the answer.
    pub resumes: bool,
    /// Only in the session of a link: the image's id in the cluster where `sender` is.
    pub origin: Option<ImageId>,
    /// For which public keys its bytes are sealed: see `seals::number_of`.
    pub seals: u64,
}

/// What accompanies a chunk's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkHead {
    /// Which image.
    pub image: ImageId,
    /// Of the first byte; a multiple of `CHUNK_BYTES_MAX`.
    pub offset: u64,
    /// CRC-32 of the body.
    pub crc32: u32,
}

/// A message from a node to a client.
#[derive(Clone, Debug, PartialEq)]
pub enum ClientReply {
    /// The handshake succeeded.
    Welcome {
        /// The version both speak.
        version: u16,
        /// The node's cluster.
        cluster: ClusterId,
        /// Which node this is.
        node: NodeId,
        /// Which core serves the connection.
        core: CoreId,
        /// The nodes for the name in `Target::Client`.
        guide: Guide,
        /// Largest image that the cluster accepts.
        image_bytes_max: u64,
        /// Body bytes permitted since the connection began.
        credit: u64,
    },
    /// Answers `Register`.
    Registered {
        /// From the request.
        request: RequestId,
        /// The client's inbox.
        inbox: InboxId,
    },
    /// Answers `OpenSession`.
    SessionOpened {
        /// From the request.
        request: RequestId,
        /// The session; not a new one if the key was used before.
        session: SessionId,
        /// Its first image that is neither accepted nor refused.
        next: Sequence,
    },
    /// Answers `Begin`: send from here.
    BeginAnswer {
        /// Which image.
        image: ImageId,
        /// First byte to send; equals the length if nothing is missing.
        resume_from: u64,
    },
    /// The bytes before `durable_end` need not be sent again to this node's cluster.
    Progress {
        /// Which image.
        image: ImageId,
        /// Exclusive end of the durable prefix.
        durable_end: u64,
    },
    /// The image is accepted (promise P1) for all its receivers.
    Accepted {
        /// Which image.
        image: ImageId,
        /// The log records that made it so, ascending: one for each home, 1 to `RECEIVERS_MAX`.
        records: Vec<LogIndex>,
        /// Who has the bytes, over all homes.
        holders: Vec<Holder>,
        /// Only to another cluster: receivers for whom it should accept no more images for now.
        full: Vec<String>,
    },
    /// The image was not accepted.
    Refused {
        /// Which image.
        image: ImageId,
        /// Why.
        refusal: Refusal,
        /// For people.
        text: String,
    },
    /// Body bytes permitted since the connection began.
    Credit {
        /// Never falls.
        credit: u64,
    },
    /// Answers `OpenInbox`. Deliveries start at `acked_upto + 1`. Images whose acknowledgement was confirmed (`Acked`)
    /// before the request are not delivered again, whichever client acknowledged them.
    InboxOpened {
        /// The inbox.
        inbox: InboxId,
        /// Committed acknowledgements so far.
        acked_upto: InboxSeq,
    },
    /// An image begins; its chunks follow in order.
    Head(ImageHead),
    /// A piece of the image last announced by `Head`; the body of the frame.
    Chunk {
        /// The inbox.
        inbox: InboxId,
        /// Place in the inbox.
        seq: InboxSeq,
        /// Of the first byte.
        offset: u64,
        /// CRC-32 of the body.
        crc32: u32,
    },
    /// The acknowledgement is committed.
    Acked {
        /// The inbox.
        inbox: InboxId,
        /// Inclusive.
        upto: InboxSeq,
    },
    /// Answers `InboxEnd`: no image that any node accepted for the receiver before the request is past `last`.
    InboxEnd {
        /// From the request.
        request: RequestId,
        /// The last place that was given to an image; 0 if none was.
        last: InboxSeq,
    },
    /// Answers `Probe`, `ChangeLink` and `ChangeCluster`: committed and applied.
    ProbeDone {
        /// From the request.
        request: RequestId,
        /// The index of the record.
        index: LogIndex,
    },
    /// Answers `Status`.
    Status {
        /// From the request.
        request: RequestId,
        /// The node's state.
        status: Box<NodeStatus>,
    },
    /// Answers `Ping`.
    Pong,
    /// Answers `Inboxes`.
    Inboxes {
        /// From the request.
        request: RequestId,
        /// The inboxes that match.
        page: InboxPage,
    },
    /// Answers `Drop`: committed and applied.
    Dropped {
        /// From the request.
        request: RequestId,
        /// What was deleted, and what is left.
        dropped: InboxDropped,
    },
    /// Answers `Received`.
    Received {
        /// From the request.
        request: RequestId,
        /// Receivers that have not acknowledged the image. Those whose copy was dropped, or who are unregistered, do
        /// not count.
        missing: u32,
    },
    /// Answers `Links`.
    Links {
        /// From the request.
        request: RequestId,
        /// All links, by name.
        links: Vec<Link>,
    },
    /// Answers `Grants`.
    Grants {
        /// From the request.
        request: RequestId,
        /// The grants.
        page: GrantPage,
    },
    /// Answers `Waiting`.
    Waiting {
        /// From the request.
        request: RequestId,
        /// The images.
        page: WaitingPage,
    },
    /// Answers `Seals`.
    Seals {
        /// From the request.
        request: RequestId,
        /// The public key of each receiver, in the order of the question; empty if it has none, or is unknown.
        seals: Vec<String>,
    },
    /// Answers `Peek`: the bytes from `offset` on, up to the next multiple of `CHUNK_BYTES_MAX`, are the frame's body.
    Peeked {
        /// From the request.
        request: RequestId,
        /// CRC-32 of the body.
        crc32: u32,
    },
    /// Answers `Find`. Comes again after a change of the ring, before the next answer.
    Guide(Guide),
    /// A request failed, or (with no request) the connection ends now.
    Failure {
        /// The failed request, if there was one.
        request: Option<RequestId>,
        /// Why.
        refusal: Refusal,
        /// For people, with the remedy.
        text: String,
    },
}

impl ClientReply {
    /// What a client of that protocol version gets for this reply: only kinds and codes that it knows. It ignores new fields.
    #[must_use]
    pub fn known_in(mut self, version: Version) -> ClientReply {
        match &mut self {
            ClientReply::Refused { refusal, .. } | ClientReply::Failure { refusal, .. } => {
                *refusal = refusal.known_in(version);
            }
            ClientReply::Status { status, .. } => {
                let (RoleKind::Follower | RoleKind::Candidate | RoleKind::Leader) = status.role; // Every version knows these.
                for (refusal, times) in std::mem::take(&mut status.counts.refused) {
                    status.counts.refuse(refusal.known_in(version), times);
                }
            }
            ClientReply::Welcome { .. }
            | ClientReply::Registered { .. }
            | ClientReply::SessionOpened { .. }
            | ClientReply::BeginAnswer { .. }
            | ClientReply::Progress { .. }
            | ClientReply::Accepted { .. }
            | ClientReply::Credit { .. }
            | ClientReply::InboxOpened { .. }
            | ClientReply::Chunk { .. }
            | ClientReply::Acked { .. }
            | ClientReply::InboxEnd { .. }
            | ClientReply::ProbeDone { .. }
            | ClientReply::Inboxes { .. }
            | ClientReply::Dropped { .. }
            | ClientReply::Received { .. }
            | ClientReply::Links { .. }
            | ClientReply::Grants { .. }
            | ClientReply::Waiting { .. }
            | ClientReply::Seals { .. }
            | ClientReply::Peeked { .. }
            | ClientReply::Head(_)
            | ClientReply::Guide(_)
            | ClientReply::Pong => {}
        }
        self
    }
}

/// See `ClientReply::Head`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageHead {
    /// The inbox.
    pub inbox: InboxId,
    /// Place in the inbox.
    pub seq: InboxSeq,
    /// Which image.
    pub image: ImageId,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// Who sent it.
    pub sender: String,
    /// The sender's file name; a hint, never a path.
    pub name: String,
    /// Its `Ready` record.
    pub index: LogIndex,
    /// No node has the bytes any more. No chunks follow, and the receiver discards those that it already has. The place
    /// is acknowledged like any other. In the inbox of the image's sender, it reports an image that its receivers will
    /// not get.
    pub is_damaged: bool,
    /// Only in an outbox: for whom it is in the other cluster.
    pub receivers: Vec<String>,
}

/// The role of a node in the consensus group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum RoleKind {
    /// Replicates the leader's log.
    #[default]
    Follower,
    /// Asks for votes.
    Candidate,
    /// Proposes entries.
    Leader,
}

/// What a node knows about itself and the cluster.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct NodeStatus {
    /// This node.
    pub node: NodeId,
    /// Its life.
    pub incarnation: Incarnation,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Role now.
    pub role: RoleKind,
    /// Current term.
    pub term: Term,
    /// The leader it knows; node 0 if none.
    pub leader: NodeId,
    /// Last index of its log.
    pub last: LogIndex,
    /// Highest index known committed.
    pub committed: LogIndex,
    /// Highest index applied here.
    pub applied: LogIndex,
    /// Members and their state.
    pub ring: Ring,
    /// Registered clients.
    pub clients: u64,
    /// Open sessions.
    pub sessions: u64,
    /// Accepted images not yet acknowledged, cluster-wide.
    pub undelivered: u64,
    /// Log segments on this node's disk.
    pub log_segments: u64,
    /// Bytes of entries in the log.
    pub log_bytes: u64,
    /// Per core of this node.
    pub cores: Vec<CoreStatus>,
    /// Whether it is still recovering lost log entries from other nodes; until then it does not vote.
    pub healing: bool,
    /// The last record that its newest snapshot covers; 0 if there is none.
    pub snapshot_index: LogIndex,
    /// Bytes of all its snapshots.
    pub snapshot_bytes: u64,
    /// Whether it is writing a snapshot, or receiving one from another node.
    pub snapshot_under_way: bool,
    /// Whether it found log corruption while running that no snapshot covers yet. Such a node does not lead.
    pub log_rotten: bool,
    /// The outboxes whose images this node sends to other clusters.
    pub relays: Vec<RelayStatus>,
    /// The settings of the cluster, all of them.
    pub settings: Settings,
    /// Nodes that are not expected back.
    pub gone: Vec<NodeId>,
    /// Undelivered images that fewer nodes store than the settings ask for.
    pub few_copies: u64,
    /// How many undelivered images each node stores, for those that store any.
    pub stored: Vec<(NodeId, u64)>,
    /// What this node has done since it started.
    pub counts: Counts,
    /// Images that wait at this node, as leader, for their bytes or their turn.
    pub undecided: u64,
    /// The version that this node runs.
    pub version: Version,
    /// The version whose records the cluster uses.
    pub enabled: Version,
    /// The version of each member, as it last reported it. Empty from a node of the first release.
    pub versions: Vec<(NodeId, Version)>,
}

/// How the images of an outbox get to the other cluster.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct RelayStatus {
    /// The outbox.
    pub outbox: String,
    /// Whether the other cluster accepts them, as far as is known.
    pub up: bool,
    /// What the other cluster answered last, or why it cannot be reached; empty if nothing is wrong.
    pub text: String,
    /// Images that it accepted since this node began to send.
    pub images: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// What one core of a node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct CoreStatus {
    /// Which core.
    pub core: CoreId,
    /// Client connections.
    pub connections: u64,
    /// Uploads in progress here as home or holder.
    pub uploads: u64,
    /// Complete images in its store.
    pub images: u64,
    /// Image bytes in its store, incomplete ones included.
    pub image_bytes: u64,
    /// Chunk files.
    pub chunk_files: u64,
    /// Bytes its store can still take.
    pub room_bytes: u64,
    /// Images with missing or corrupt bytes, which it fetches from other holders.
    pub repairs: u64,
}
