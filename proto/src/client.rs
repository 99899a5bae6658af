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
//! OpenSession ----------------> SessionOpened (a log record)        OpenInbox --------> InboxOpened | HomeInfo, NotHome
//! Begin, Chunk* --------------> BeginReply (resume point)                               Head, Chunk* (pushed)
//!                               Progress* (durable upto)            InboxCredit ------>
//!                               Accepted | Refused                  Ack upto ---------> Acked upto (committed)
//!                                                                   InboxEnd ---------> InboxEnd last
//! ```

use wire_derive::Wire;

use crate::bundles::{AcceptedBundle, Bundle, BundledImage};
use crate::cluster_change::{ClusterChange, ClusterSettings};
use crate::condition::NodeCondition;
use crate::counters::NodeCounters;
use crate::description::{Description, Details};
use crate::grants::{Grant, GrantPage, KeyId};
use crate::history::{ForwardRequest, Forwarded, Histories, HistoryChange};
use crate::home_info::HomeInfo;
use crate::ids::{
    ClusterId, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, ObjectId,
    RequestId, Sequence, SessionId, Term,
};
use crate::inboxes::{InboxDrop, InboxDropped, InboxPage, PlacedImage, WaitingPage};
use crate::key_restrictions::{KeyRestrictions, Secret, SignInStep};
use crate::lease_batches::BatchLeases;
use crate::links::{Link, LinkChange};
use crate::pools::{InboxChange, InboxChanged, PoolPlace};
use crate::postponed_limits::{DeletionPreview, PostponedPage, Postponement};
use crate::query::{Findings, Query};
use crate::refusal::Refusal;
use crate::ring::Ring;
use crate::routes::{RouteChange, RoutePage};
use crate::rules::Rules;
use crate::timelines::Timeline;
use crate::versions::Version;
use crate::workers::WorkerInfo;

/// Where a connection wants to be served. The listener hands it to that core before anything else is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CoreSelector {
    /// Any core will do.
    Any,
    /// This core.
    Core(CoreId),
    /// The core that owns this client on the node.
    Client(String),
}

/// A message from a client to a node.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(frames = request)]
pub enum ClientRequest {
    /// First message of every connection.
    #[wire(kind = 0x0101)]
    Hello {
        /// Oldest version the client speaks.
        version_min: u16,
        /// Newest version the client speaks.
        version_max: u16,
        /// The cluster it expects, or `ClusterId::UNKNOWN` to take any.
        cluster: ClusterId,
        /// Where it wants to be served.
        #[wire(parts(target_core, target_client))]
        target: CoreSelector,
        /// The client's token; empty if it has none.
        #[wire(with = bytes)]
        credentials: Vec<u8>,
    },
    /// Gives `name` an inbox, or returns the one that it has.
    #[wire(kind = 0x0102)]
    Register {
        /// Echoed in the reply.
        request: RequestId,
        /// The client's name.
        name: String,
        /// The public key for which images must be sealed from now on; empty leaves it as it was.
        #[wire(with = sparse)]
        seal: String,
    },
    /// Opens a session for sending.
    #[wire(kind = 0x0103)]
    OpenSession {
        /// Echoed in the reply.
        request: RequestId,
        /// Who sends, as told to receivers.
        sender: String,
        /// Chosen by the sender. The same key finds the session again, at any node.
        key: u128,
        /// The sender ends it when it is done. It is no idempotency key.
        is_temporary: bool,
    },
    /// The sender needs this session no more. There is no answer.
    #[wire(kind = 0x0110)]
    EndSession {
        session: SessionId,
        /// Its key.
        key: u128,
    },
    /// Announces an image; the answer says from which byte to send. Sent again, it resumes the image or asks for its
    /// state.
    #[wire(kind = 0x0104)]
    Begin(Begin),
    /// A piece of image bytes; the body of the frame.
    #[wire(kind = 0x0105, body)]
    Chunk(#[wire(flat(image, offset, crc32))] ChunkHead),
    /// The first attempt of several small images; their bytes are the body.
    #[wire(kind = 0x0130, body)]
    Bundle(#[wire(flat(cluster, sender, receivers, seals, images, crc32))] Bundle),
    /// Binds the connection to the inbox of `name` and starts deliveries.
    #[wire(kind = 0x0106)]
    OpenInbox {
        /// The receiver.
        name: String,
        /// Body bytes in total that the node may send on this connection.
        credit: u64,
        /// An image that an earlier connection delivered in part: send its bytes from `resume_from` on when its turn
        /// comes. `InboxSeq(0)` for none.
        resume_seq: InboxSeq,
        /// First byte of that image that the client lacks; a multiple of `CHUNK_BYTES_MAX`.
        resume_from: u64,
    },
    /// Raises the permitted total.
    #[wire(kind = 0x0107)]
    InboxCredit {
        /// Body bytes permitted since the connection began.
        credit: u64,
    },
    /// Everything up to `upto` is durable at the receiver.
    #[wire(kind = 0x0108)]
    Ack {
        #[wire(name = upto)]
        inbox: InboxId,
        /// Inclusive.
        upto: InboxSeq,
    },
    /// Asks for the last place in the open inbox.
    #[wire(kind = 0x010c)]
    InboxEnd {
        /// Echoed in the reply.
        request: RequestId,
    },
    /// Commits a record that does nothing, to measure how long a commit takes.
    #[wire(kind = 0x0109)]
    Probe {
        /// Echoed in the reply.
        request: RequestId,
        /// At most `PROBE_BYTES_MAX`.
        #[wire(with = bytes)]
        payload: Vec<u8>,
    },
    /// Asks a node for its status.
    #[wire(kind = 0x010a)]
    Status {
        /// Echoed in the reply.
        request: RequestId,
    },
    /// Answered by `Pong`, so that both ends know that a quiet connection is alive.
    #[wire(kind = 0x010b)]
    Ping,
    /// Lists inboxes and what waits in them. Any node answers, from the records that it has applied.
    #[wire(kind = 0x010d)]
    Inboxes {
        /// Echoed in the reply.
        request: RequestId,
        /// Only names that begin with this.
        prefix: String,
        /// Only names after this one, in the order of their bytes; empty for all.
        after: String,
    },
    /// Deletes images that nobody will receive, or a whole inbox.
    #[wire(kind = 0x010e)]
    Drop {
        /// Echoed in the reply.
        request: RequestId,
        /// What to delete.
        #[wire(flat(name, inbox, upto, unregister))]
        drop: InboxDrop,
        /// Unless 0, nothing is dropped if `upto` has an image with another `ImageProof::digest`, or none yet.
        #[wire(name = witness)]
        proof: u64,
    },
    /// Asks whether all receivers of an image have acknowledged it. Any node answers, once they all have or the time is
    /// up.
    #[wire(kind = 0x010f)]
    Received {
        /// Echoed in the reply.
        request: RequestId,
        /// The records that made the image accepted, 1 to `RECEIVERS_MAX`.
        records: Vec<LogIndex>,
        /// The node answers after this many milliseconds at the latest; more than `RECEIVED_WAIT_MS_MAX` has no effect.
        wait_ms: u32,
    },
    /// Changes a link to another cluster. Answered by `Done`.
    #[wire(kind = 0x0111)]
    ChangeLink {
        /// Echoed in the reply.
        request: RequestId,
        /// What to change.
        change: LinkChange,
    },
    /// Lists the links. Any node answers.
    #[wire(kind = 0x0112)]
    Links {
        /// Echoed in the reply.
        request: RequestId,
        /// The node first applies everything that was committed before the request. It needs a leader for that.
        is_fresh: bool,
    },
    /// Changes the cluster. Answered by `Done`.
    #[wire(kind = 0x0113)]
    ChangeCluster {
        /// Echoed in the reply.
        request: RequestId,
        /// What to change.
        change: ClusterChange,
    },
    /// Lists what keys allow. Any node answers, from the records that it has applied.
    #[wire(kind = 0x0115)]
    Grants {
        /// Echoed in the reply.
        request: RequestId,
        /// Only keys after this one.
        #[wire(with = key)]
        after: Option<KeyId>,
    },
    /// Lists images that wait in an inbox. Any node answers.
    #[wire(kind = 0x0116)]
    Waiting {
        /// Echoed in the reply.
        request: RequestId,
        /// The receiver.
        name: String,
        /// Only images at later places.
        after: InboxSeq,
        /// The node first applies everything that was committed before the request. It needs a leader for that.
        is_fresh: bool,
        /// If no image is past `after`, the node waits this many milliseconds for a change of the inbox; more than
        /// `RECEIVED_WAIT_MS_MAX` has no effect.
        wait_ms: u32,
    },
    /// Reads a piece of an image that waits in an inbox, and leaves it there. Its receiver does not notice. Answered by
    /// `Peeked`.
    #[wire(kind = 0x0117)]
    Peek {
        /// Echoed in the reply.
        request: RequestId,
        /// The receiver.
        name: String,
        /// The image's place in the inbox.
        seq: InboxSeq,
        /// The offset of the first byte; a multiple of `CHUNK_BYTES_MAX`.
        offset: u64,
        /// The image may be a retained one.
        with_history: bool,
    },
    /// Asks for which public keys images for these receivers must be sealed. The node first applies everything that was
    /// committed before the request.
    #[wire(kind = 0x0118)]
    Seals {
        /// Echoed in the reply.
        request: RequestId,
        /// Their names, 1 to `RECEIVERS_MAX`.
        names: Vec<String>,
    },
    /// Asks which nodes are responsible for a name. Answered by `HomeInfo`.
    #[wire(kind = 0x0114, table = Find)]
    Locate {
        /// The name.
        name: String,
    },
    /// Changes the rules of an inbox, or works on a pool. Answered by `InboxChanged`.
    #[wire(kind = 0x0119)]
    ChangeInbox {
        /// Echoed in the reply.
        request: RequestId,
        change: InboxChange,
        /// The worker that asks. If it is set, a `Lease` that has waited is answered without an image when one comes:
        /// ask again.
        worker: Option<Box<WorkerInfo>>,
    },
    /// Asks for the dedup record of an image, when everything is applied that was committed before.
    #[wire(kind = 0x011a, table = Slip)]
    DedupRecord {
        /// Echoed in the reply.
        request: RequestId,
        /// Who sent it.
        sender: String,
        /// To whom.
        name: String,
        /// Under which path.
        path: String,
    },
    /// Searches an inbox. Any node answers, with `Found`.
    #[wire(kind = 0x011b)]
    Search {
        /// Echoed in the reply.
        request: RequestId,
        /// The conditions of the search.
        search: crate::search::InboxSearch,
    },
    /// Counts the images that a change of limits would delete. Answered by `Previewed`.
    #[wire(kind = 0x011c)]
    Preview {
        /// Echoed in the reply.
        request: RequestId,
        /// The receiver.
        name: String,
        /// The change.
        change: Rules,
        /// The last answer; empty at first.
        counted: DeletionPreview,
    },
    /// Changes limits later. Answered by `InboxChanged`.
    #[wire(kind = 0x011d)]
    Postpone {
        /// Echoed in the reply.
        request: RequestId,
        /// The change and its delay.
        postponement: Postponement,
    },
    /// Lists the changes that have not begun.
    #[wire(kind = 0x011e)]
    Postponed {
        /// Echoed in the reply.
        request: RequestId,
        /// From this inbox on.
        first: InboxId,
    },
    /// Makes a node give up the copies that it cannot read now, even the last ones. Only that node takes it, and
    /// answers with `Done`.
    #[wire(kind = 0x011f)]
    GiveUp {
        /// Echoed in the reply.
        request: RequestId,
        node: NodeId,
    },
    /// Gives a key a grant without `Right::Manage`. Answered by `Done`.
    #[wire(kind = 0x0120)]
    Restrict {
        /// Echoed in the reply.
        request: RequestId,
        /// What the key allows otherwise.
        grant: Grant,
    },
    /// Makes, exchanges or revokes a key for the console. Answered by `Done`.
    #[wire(kind = 0x0121)]
    SignIn {
        /// Echoed in the reply.
        request: RequestId,
        /// What happens to the derived key.
        step: SignInStep,
        /// The derived key's token.
        secret: Secret,
    },
    /// Finds images that wait or are retained. Answered by `Findings`.
    #[wire(kind = 0x0122)]
    Query {
        /// Echoed in the reply.
        request: RequestId,
        query: Box<Query>,
    },
    /// Lists what is retained.
    #[wire(kind = 0x0123)]
    Histories {
        /// Echoed in the reply.
        request: RequestId,
        /// From this inbox on.
        first: InboxId,
    },
    /// Changes what is retained. Answered by `InboxChanged`.
    #[wire(kind = 0x0124)]
    ChangeHistory {
        /// Echoed in the reply.
        request: RequestId,
        change: HistoryChange,
    },
    /// Sends images again, without their bytes. Answered by `Forwarded`.
    #[wire(kind = 0x0125)]
    Forward {
        /// Echoed in the reply.
        request: RequestId,
        /// The images and their receivers.
        forwarding: ForwardRequest,
    },
    /// Lists routes.
    #[wire(kind = 0x0126)]
    Routes {
        /// Echoed in the reply.
        request: RequestId,
        /// From this name on.
        first: String,
        /// The node first applies everything that was committed before the request. It needs a leader for that.
        is_fresh: bool,
    },
    /// Changes a route. Answered by `InboxChanged`.
    #[wire(kind = 0x0127)]
    ChangeRoute {
        /// Echoed in the reply.
        request: RequestId,
        change: RouteChange,
    },
    /// Asks for the cluster's timelines.
    #[wire(kind = 0x0128)]
    Timelines {
        /// Echoed in the reply.
        request: RequestId,
        /// All of them, after a read barrier. Otherwise only the newest that the node knows.
        is_whole: bool,
    },
    /// Asks for the latest elections. Answered by `Elections`.
    #[wire(kind = 0x0138)]
    Elections {
        /// Echoed in the reply.
        request: RequestId,
    },
    /// Counts the retained images that a change would delete. Answered by `Previewed`.
    #[wire(kind = 0x0129)]
    PreviewHistory {
        /// Echoed in the reply.
        request: RequestId,
        /// The receiver.
        name: String,
        /// The change.
        change: crate::history::HistoryLimit,
        /// The last answer; empty at first.
        counted: DeletionPreview,
    },
    /// Reads the audit trail. Answered by `Audit`.
    #[wire(kind = 0x012a)]
    Audit {
        /// Echoed in the reply.
        request: RequestId,
        /// The `AuditEvent::record` before the first one that is wanted.
        after: LogIndex,
    },
    /// Lists the images whose bytes are needed and missing. Answered by
    /// `Missing`.
    #[wire(kind = 0x012b)]
    Missing {
        /// Echoed in the reply.
        request: RequestId,
        /// The last one of the previous page.
        after: ImageId,
        /// Lists the images that are stranded on this core, instead of the cluster's damaged ones.
        is_stranded: bool,
    },
    /// Gives this core a chunk of an image that `Missing` lists; the body of the frame. `Done` says that it is being
    /// written. The image is back once `Missing` leaves it out.
    #[wire(kind = 0x012c, body)]
    TakeBack {
        /// Echoed in the reply.
        request: RequestId,
        image: ImageId,
        /// Its length and checksum.
        fingerprint: Fingerprint,
        /// The offset of the first byte; a multiple of the chunk size.
        offset: u64,
        /// CRC-32 of the body.
        crc32: u32,
    },
    /// Has this core measure a part of its machine. Answered by `SelfTested`.
    #[wire(kind = 0x0132)]
    SelfTest {
        /// Echoed in the reply.
        request: RequestId,
        #[wire(parts(part, peer))]
        part: crate::selftest::SelfTestPart,
        /// At most `SELF_TEST_MS_MAX`.
        duration_ms: u32,
    },
    /// Bytes by which a node measures the path to this one; the body of the frame. `Done` says that they have arrived.
    #[wire(kind = 0x0133, body)]
    Filler {
        /// Echoed in the reply.
        request: RequestId,
        /// CRC-32 of the body.
        crc32: u32,
    },
    /// Sets the least rate at which each node fetches new copies and repairs. Answered by `Done`.
    #[wire(kind = 0x012d)]
    RepairRate {
        /// Echoed in the reply.
        request: RequestId,
        /// 0 for no minimum.
        bytes_per_second: u64,
    },
    /// A sender or a gateway has refused images without offering them. The node counts them among
    /// `NodeCondition::recent_refusals`, and does not answer.
    #[wire(kind = 0x012e)]
    CountRefusals {
        refusal: Refusal,
        /// The number of refused images.
        times: u16,
    },
    /// Asks the leader how fast pools and their workers are.
    #[wire(kind = 0x012f)]
    Activity {
        /// Echoed in the reply.
        request: RequestId,
        /// The pool. If it is empty, the answer has all that the key may read, without their workers.
        name: String,
        /// Without a name: where the page begins.
        first: InboxId,
    },
    /// Asks the leader whether a receiver may take over an inbox. It counts as waiting while it keeps asking.
    #[wire(kind = 0x0139)]
    StandBy {
        /// Echoed in the reply.
        request: RequestId,
        /// Who asks. `None` lists those that wait.
        standby: Option<crate::standbys::StandbyReceiver>,
    },
}

/// See `ClientRequest::Begin`.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = request::Begin)]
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
    /// Names, 1 to `RECEIVERS_MAX`, none twice.
    pub receivers: Vec<String>,
    /// What its sender says about it.
    #[wire(parts(name, details))]
    pub description: Description,
    /// Who sends. It tells the node where images for other clusters wait, and which name the key must still allow.
    /// Receivers get the name of the session.
    pub sender: String,
    /// Length in bytes and checksum of the whole image.
    pub fingerprint: Fingerprint,
    /// Whether the image was announced before. Then no bytes follow before the answer.
    pub resumes: bool,
    /// Only in the session of a link: the image's id in the cluster where `sender` is.
    pub origin: Option<ImageId>,
    /// For which public keys its bytes are sealed: see `seals::digest`.
    pub seals: u64,
    /// An image of another session that must be accepted first. If that one fails, this one waits until it is announced
    /// again without it.
    pub after: Option<ImageId>,
    /// The image of a pool whose result this is. One record accepts the result and removes that image; if it is gone,
    /// the result is refused with `NotWaiting`.
    pub input: Option<Box<PoolPlace>>,
    /// The result shares the bytes of its `input`, so none follow.
    #[wire(name = passes)]
    pub reuses_input: bool,
    /// If not 0, the image is not the result of `input` but its further output with this number, and `input` stays in
    /// its pool. It is `Repeated` if the last output of that number, from any sender, had the same bytes, description
    /// and receivers; before version 14, whatever it had. A number that skips another is `Withdrawn`.
    pub output: u32,
    /// Unless 0, the `ImageProof::digest` of `input`. With another image at that place, this one is refused.
    #[wire(name = witness)]
    pub proof: u64,
}

impl Bundle {
    /// The `Begin` of one of its images, as if that were sent alone.
    pub fn begin(&self, image: &BundledImage) -> Begin {
        image.clone().into_begin(self.cluster, &self.sender, &self.receivers, self.seals)
    }
}

impl BundledImage {
    /// The first `Begin` of this image, with the fields that a bundle shares.
    pub fn into_begin(self, cluster: ClusterId, sender: &str, receivers: &[String], seals: u64) -> Begin {
        let BundledImage { key, image, low_water, fingerprint, description, after, input, output, proof } = self;
        Begin {
            cluster,
            key,
            image,
            low_water,
            receivers: receivers.to_vec(),
            description,
            sender: sender.to_owned(),
            fingerprint,
            resumes: false,
            origin: None,
            seals,
            after,
            input,
            reuses_input: false,
            output,
            proof,
        }
    }
}

/// What accompanies a chunk's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkHead {
    pub image: ImageId,
    /// The offset of the first byte; a multiple of `CHUNK_BYTES_MAX`.
    pub offset: u64,
    /// CRC-32 of the body.
    pub crc32: u32,
}

/// A message from a node to a client.
#[derive(Clone, Debug, PartialEq, Wire)]
#[wire(frames = reply)]
pub enum ClientReply {
    /// The handshake succeeded.
    #[wire(kind = 0x0201)]
    Welcome {
        /// The version both speak.
        version: u16,
        /// The node's cluster.
        cluster: ClusterId,
        /// Which node this is.
        #[wire(name = address)]
        node: NodeId,
        /// Which core serves the connection.
        #[wire(name = address)]
        core: CoreId,
        /// The nodes for the name in `CoreSelector::Client`.
        #[wire(name = guide)]
        home_info: HomeInfo,
        /// Largest image that the cluster accepts.
        image_bytes_max: u64,
        /// Body bytes permitted since the connection began.
        credit: u64,
        /// The cluster has enabled at least this version.
        enabled: Version,
        /// Changes when the cluster notices that it was restored or moved; 0 if it never did.
        restored: u64,
    },
    /// Answers `Register`.
    #[wire(kind = 0x0202)]
    Registered {
        /// From the request.
        request: RequestId,
        /// The client's inbox.
        inbox: InboxId,
    },
    /// Answers `OpenSession`.
    #[wire(kind = 0x0203)]
    SessionOpened {
        /// From the request.
        request: RequestId,
        /// The session; not a new one if the key was used before.
        session: SessionId,
        /// Its first image that is neither accepted nor refused.
        next: Sequence,
        /// Of a track: the last image that it remembers as accepted. Otherwise 0.
        accepted: Sequence,
    },
    /// Answers `Begin`: send from here.
    #[wire(kind = 0x0204, table = BeginAnswer)]
    BeginReply {
        image: ImageId,
        /// First byte to send; equals the length if nothing is missing.
        resume_from: u64,
    },
    /// The bytes before `durable_end` need not be sent again to this node's cluster.
    #[wire(kind = 0x0205)]
    Progress {
        image: ImageId,
        /// Exclusive end of the durable prefix.
        durable_end: u64,
    },
    /// The image is accepted (promise P1) for all its receivers.
    #[wire(kind = 0x0206)]
    Accepted {
        image: ImageId,
        /// The log records that made it so, ascending: one for each home, 1 to `RECEIVERS_MAX`.
        records: Vec<LogIndex>,
        /// Who has the bytes, over all homes.
        holders: Vec<Holder>,
        /// Only to another cluster: receivers for whom it should accept no more images for now.
        #[wire(with = sparse)]
        full: Vec<String>,
        /// The timeline of the records; 0 if they have none.
        timeline: u64,
    },
    /// As `Accepted`, for several images that came in bundles.
    #[wire(kind = 0x0229)]
    AcceptedBundle(AcceptedBundle),
    /// The image was not accepted.
    #[wire(kind = 0x0207)]
    Refused {
        image: ImageId,
        refusal: Refusal,
        /// A human-readable explanation.
        #[wire(with = text)]
        text: String,
    },
    /// Body bytes permitted since the connection began.
    #[wire(kind = 0x0208)]
    Credit {
        /// Never falls.
        credit: u64,
    },
    /// Answers `OpenInbox`. Deliveries start at `acked_upto + 1`. Images whose acknowledgement was confirmed (`Acked`)
    /// before the request are not delivered again, whichever client acknowledged them.
    #[wire(kind = 0x0209)]
    InboxOpened {
        inbox: InboxId,
        /// Committed acknowledgements so far.
        acked_upto: InboxSeq,
    },
    /// An image begins; its chunks follow in order.
    #[wire(kind = 0x020a)]
    Head(ImageHead),
    /// A piece of the image last announced by `Head`; the body of the frame.
    #[wire(kind = 0x020b, body)]
    Chunk {
        #[wire(name = place)]
        inbox: InboxId,
        /// Place in the inbox.
        #[wire(name = place)]
        seq: InboxSeq,
        /// The offset of the first byte.
        offset: u64,
        /// CRC-32 of the body.
        crc32: u32,
    },
    /// The acknowledgement is committed.
    #[wire(kind = 0x020c)]
    Acked {
        #[wire(name = upto)]
        inbox: InboxId,
        /// Inclusive.
        upto: InboxSeq,
    },
    /// Answers `InboxEnd`: no image that any node accepted for the receiver before the request is past `last`.
    #[wire(kind = 0x0212)]
    InboxEnd {
        /// From the request.
        request: RequestId,
        /// The last place that was given to an image; 0 if none was.
        last: InboxSeq,
    },
    /// Answers `Probe`, `ChangeLink` and `ChangeCluster`: committed and applied.
    #[wire(kind = 0x020d, table = ProbeDone)]
    Done {
        /// From the request.
        request: RequestId,
        /// The index of the record.
        index: LogIndex,
    },
    /// Answers `Status`.
    #[wire(kind = 0x020e)]
    Status {
        /// From the request.
        request: RequestId,
        /// The node's state.
        status: Box<NodeStatus>,
        /// Its faults.
        condition: Option<Box<NodeCondition>>,
    },
    /// Answers `Ping`.
    #[wire(kind = 0x020f)]
    Pong,
    /// Answers `Inboxes`.
    #[wire(kind = 0x0213)]
    Inboxes {
        /// From the request.
        request: RequestId,
        /// The inboxes that match.
        #[wire(flat(applied, contact, inboxes, more))]
        page: InboxPage,
    },
    /// Answers `Drop`: committed and applied.
    #[wire(kind = 0x0214)]
    Dropped {
        /// From the request.
        request: RequestId,
        /// What was deleted, and what is left.
        #[wire(flat(images, bytes, left))]
        dropped: InboxDropped,
    },
    /// Answers `Received`.
    #[wire(kind = 0x0215)]
    Received {
        /// From the request.
        request: RequestId,
        /// Receivers that have not acknowledged the image. Those whose copy was dropped, or who are unregistered, do
        /// not count.
        missing: u32,
        /// For how many it was deleted instead. A node that may have forgotten that refuses with `NotWaiting`.
        deleted: u32,
    },
    /// Answers `Links`.
    #[wire(kind = 0x0216)]
    Links {
        /// From the request.
        request: RequestId,
        /// All links, by name.
        links: Vec<Link>,
    },
    /// Answers `Grants`.
    #[wire(kind = 0x0217)]
    Grants {
        /// From the request.
        request: RequestId,
        /// The grants.
        #[wire(flat(grants, more))]
        page: GrantPage,
        /// The restrictions of those keys that have any.
        #[wire(with = sparse, name = terms)]
        restrictions: Vec<KeyRestrictions>,
    },
    /// Answers `Waiting`.
    #[wire(kind = 0x0218)]
    Waiting {
        /// From the request.
        request: RequestId,
        /// The images.
        #[wire(parts(inbox, images))]
        page: WaitingPage,
    },
    /// Answers `Seals`.
    #[wire(kind = 0x021a)]
    Seals {
        /// From the request.
        request: RequestId,
        /// The public key of each receiver, in the order of the request; empty if it has none, or is unknown.
        seals: Vec<String>,
    },
    /// Answers `Peek`: the bytes from `offset` on, up to the next multiple of `CHUNK_BYTES_MAX`, are the frame's body.
    #[wire(kind = 0x0219, body)]
    Peeked {
        /// From the request.
        request: RequestId,
        /// CRC-32 of the body.
        crc32: u32,
        /// The image that the bytes are of.
        placed: Option<Box<PlacedImage>>,
    },
    /// Answers `Locate`. Comes again after a change of the ring, before the next answer.
    #[wire(kind = 0x0210, table = Guide)]
    HomeInfo(#[wire(name = guide)] HomeInfo),
    /// A request failed, or (with no request) the connection ends now.
    #[wire(kind = 0x0211)]
    Failure {
        /// The failed request, if there was one.
        request: Option<RequestId>,
        refusal: Refusal,
        /// A human-readable explanation, with the remedy.
        #[wire(with = text)]
        text: String,
    },
    /// Answers `DedupRecord`, if the receiver is registered.
    #[wire(kind = 0x021c, table = Slip)]
    DedupRecord {
        /// From the request.
        request: RequestId,
        /// The dedup record, if there is one.
        #[wire(name = slip)]
        dedup_record: Option<crate::dedup::DedupRecord>,
    },
    /// Answers `Search`.
    #[wire(kind = 0x021d)]
    Found {
        /// From the request.
        request: RequestId,
        /// The images.
        found: crate::search::SearchPage,
    },
    /// Answers `ChangeInbox`.
    #[wire(kind = 0x021b)]
    InboxChanged {
        /// From the request.
        request: RequestId,
        /// What it did.
        changed: InboxChanged,
    },
    /// Answers `Preview`.
    #[wire(kind = 0x021e)]
    Previewed {
        /// From the request.
        request: RequestId,
        /// The running total, which includes what was counted before.
        tally: DeletionPreview,
    },
    /// Answers `Postponed`.
    #[wire(kind = 0x021f)]
    Postponed {
        /// From the request.
        request: RequestId,
        /// The changes.
        page: PostponedPage,
    },
    /// Answers `Query`.
    #[wire(kind = 0x0220)]
    Findings {
        /// From the request.
        request: RequestId,
        /// The images.
        findings: Findings,
    },
    /// Answers `Histories`.
    #[wire(kind = 0x0221)]
    Histories {
        /// From the request.
        request: RequestId,
        /// With at most `HISTORIES_PAGE` inboxes.
        histories: Histories,
        /// The inbox with which the next page begins; 0 after the last page.
        next: InboxId,
    },
    /// Answers `Forward`.
    #[wire(kind = 0x0222)]
    Forwarded {
        /// From the request.
        request: RequestId,
        /// How far it has come.
        forwarded: Forwarded,
    },
    /// Answers `Routes`.
    #[wire(kind = 0x0223)]
    Routes {
        /// From the request.
        request: RequestId,
        /// The routes.
        page: RoutePage,
    },
    /// Answers a `Lease` for a batch, unless `InboxChanged` says that there is no image.
    #[wire(kind = 0x0224)]
    Leased {
        /// From the request.
        request: RequestId,
        /// The images.
        leases: BatchLeases,
    },
    /// Answers `Timelines`.
    #[wire(kind = 0x0225)]
    Timelines {
        /// From the request.
        request: RequestId,
        /// Ascending.
        timelines: Vec<Timeline>,
        /// The last entry that the node has applied.
        applied: LogIndex,
    },
    /// Answers `Elections`.
    #[wire(kind = 0x0230)]
    Elections {
        /// From the request.
        request: RequestId,
        /// Ascending by term.
        elections: Vec<crate::elections::Election>,
    },
    /// Answers `Audit`.
    #[wire(kind = 0x0226)]
    Audit {
        /// From the request.
        request: RequestId,
        /// The events.
        page: crate::audit::AuditPage,
    },
    /// Answers `Missing`.
    #[wire(kind = 0x0227)]
    Missing {
        /// From the request.
        request: RequestId,
        /// Ascending. More may follow if there are `MISSING_PAGE`.
        objects: Vec<ObjectId>,
        /// Images that have lost all holders, but are not marked as damaged yet: a new copy may have been made in time.
        /// On the first page of stranded ones: the copies that the core still tries to repair.
        unconfirmed: u64,
    },
    /// Answers `SelfTest`.
    #[wire(kind = 0x022b)]
    SelfTested {
        /// From the request.
        request: RequestId,
        speeds: Box<crate::selftest::Speeds>,
    },
    /// Answers `Activity`.
    #[wire(kind = 0x0228)]
    Activity {
        /// From the request.
        request: RequestId,
        /// The pools.
        page: crate::activity::ActivityPage,
    },
    /// Answers `StandBy`.
    #[wire(kind = 0x0231)]
    Standbys {
        /// From the request.
        request: RequestId,
        /// Whose turn it is, or who waits.
        standbys: crate::standbys::Standbys,
    },
}

/// See `ClientReply::Head`.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = reply::Head)]
pub struct ImageHead {
    #[wire(name = place)]
    pub inbox: InboxId,
    /// Place in the inbox.
    #[wire(name = place)]
    pub seq: InboxSeq,
    pub image: ImageId,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// Only in an outbox: for whom it is in the other cluster.
    #[wire(with = sparse)]
    pub receivers: Vec<String>,
    /// Who sent it.
    pub sender: String,
    /// The sender's file name; a hint, never a path.
    pub name: String,
    /// What else the sender says about it.
    pub details: Details,
    /// Its `Ready` record.
    pub index: LogIndex,
    /// No node has the bytes any more. No chunks follow, and the receiver discards those that it already has. The place
    /// is acknowledged like any other. In the inbox of the image's sender, it reports an image that its receivers will
    /// not get.
    pub is_damaged: bool,
}

/// The role of a node in the consensus group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum RaftRole {
    /// Replicates the leader's log.
    #[default]
    Follower,
    /// Asks for votes.
    Candidate,
    /// Proposes entries.
    Leader,
}

impl std::fmt::Display for RaftRole {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(["follower", "candidate", "leader"][*self as usize])
    }
}

impl RaftRole {
    /// All, in the order of their number on the wire.
    pub const ALL: [RaftRole; 3] = [RaftRole::Follower, RaftRole::Candidate, RaftRole::Leader];
}

/// What a node knows about itself and the cluster.
#[derive(Clone, Debug, PartialEq, Default, Wire)]
#[wire(table = reply::NodeStatus)]
pub struct NodeStatus {
    /// This node.
    pub node: NodeId,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Role now.
    pub role: RaftRole,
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
    #[wire(name = healing)]
    pub is_repairing_log: bool,
    /// The last record that its newest snapshot covers; 0 if there is none.
    pub snapshot_index: LogIndex,
    /// Bytes of all its snapshots.
    pub snapshot_bytes: u64,
    /// Whether it is writing a snapshot, or receiving one from another node.
    pub snapshot_under_way: bool,
    /// Whether it found log corruption while running that no snapshot covers yet. Such a node does not lead.
    #[wire(name = log_rotten)]
    pub is_log_corrupt: bool,
    /// The outboxes whose images this node sends to other clusters.
    #[wire(with = sparse)]
    pub relays: Vec<RelayStatus>,
    /// The settings of the cluster, all of them.
    #[wire(with = optional)]
    pub settings: ClusterSettings,
    /// Nodes that are not expected back.
    #[wire(with = sparse)]
    pub gone: Vec<NodeId>,
    /// What this node has done since it started.
    #[wire(with = optional)]
    pub counts: NodeCounters,
    /// Waiting or retained images that fewer nodes store than the settings ask for.
    #[wire(name = few_copies)]
    pub under_replicated: u64,
    /// How many waiting or retained images each node stores, for those that store any.
    #[wire(with = sparse)]
    pub stored: Vec<(NodeId, u64)>,
    /// Images that wait at this node, as leader, for their bytes or their turn.
    pub undecided: u64,
    /// The version that this node runs.
    pub version: Version,
    /// The version whose records the cluster uses.
    pub enabled: Version,
    /// Whether the cluster may be about to enable this node's version: no member is known to prevent it. Also while its
    /// limits for inboxes wait for the capacity of a new member.
    pub is_enabling: bool,
    /// The version of each member, as it last reported it.
    #[wire(with = sparse)]
    pub versions: Vec<(NodeId, Version)>,
    /// Nodes that are much slower than the others. They get no new images, receivers or leadership.
    #[wire(with = sparse)]
    pub slow: Vec<NodeId>,
    /// The directories in which this node stores images.
    #[wire(with = sparse)]
    pub drives: Vec<DriveStatus>,
    /// How long reading all images of this node takes, if that is longer than its setting `scrub_seconds`; else 0.
    pub scrub_seconds: u64,
    /// Waiting or retained images with a copy on a node that is down.
    pub copies_down: u64,
    /// Undelivered images whose bytes no node has any more.
    pub damaged: u64,
    /// What the client's key allows, unless it may do everything.
    pub grant: Option<Grant>,
}

/// A directory in which a node stores images.
#[derive(Clone, Debug, PartialEq, Eq, Default, Wire)]
#[wire(table = reply::DriveStatus)]
pub struct DriveStatus {
    /// Where it is, on the node's machine.
    #[wire(with = text)]
    pub path: String,
    /// Image bytes in it.
    pub image_bytes: u64,
    /// Bytes that images can still take there.
    #[wire(name = room_bytes)]
    pub free_bytes: u64,
}

/// How the images of an outbox get to the other cluster.
#[derive(Clone, Debug, PartialEq, Eq, Default, Wire)]
#[wire(table = reply::RelayStatus)]
pub struct RelayStatus {
    /// The outbox.
    pub outbox: String,
    /// Whether the other cluster accepts them, as far as is known.
    pub up: bool,
    /// What the other cluster answered last, or why it cannot be reached; empty if nothing is wrong.
    #[wire(with = text)]
    pub text: String,
    /// Images that it accepted since this node began to send.
    pub images: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// What one core of a node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct CoreStatus {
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
    /// Bytes that its node can still take. The cores share their free space.
    pub free_bytes: u64,
    /// Images with missing or corrupt bytes, which it fetches from other holders.
    pub repairs: u64,
}
