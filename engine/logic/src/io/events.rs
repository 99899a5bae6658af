//! The interface between a shard's logic and the world: the events that it receives (`Input`), and the actions that it
//! requests (`Effect`).
//!
//! Rules (ARCHITECTURE.md, "Inputs and effects"):
//! 1. `Shard::step(now, input, &mut effects)`: one input, any number of effects, no waiting, no local failure.
//! 2. Effects have no order among themselves, except: log flushes run one after the other; messages to one core on one
//!    lane, and frames to one connection, leave in the order of their effects. If B may happen only once A is durable,
//!    logic holds B back until the completion of A arrives.
//! 3. Image bytes never enter logic. It knows a buffer only by its `BufId`.
//! 4. Each effect that can fail or finishes later has a completion input, except saving the scrub's progress and sizing
//!    the ballast.
//!
//! Buffers. A `BufId` in an input gives logic one hold (a counted reference) on that buffer; `Effect::Release` gives it
//! back. An effect that names a buffer has a hold of its own while the operation runs, so logic may release right after
//! it. A chunk's buffer is laid out as on disk: header sector (the slot is written there before the chunk goes to
//! disk), payload, zeros up to a whole block. The images of a bundle share one buffer.
//!
//! Credit. Bytes that came over a connection keep their sender's credit until they are on disk and have left for the
//! other holders, or until logic releases them or says `Effect::Cached`. The cache and the queues of receivers never
//! keep credit.

use std::ops::Add;
use std::sync::Arc;
use std::time::Duration;

use proto::bundles::{Bundle, StoreBundle};
use proto::client::{ClientReply, ClientRequest, CoreStatus, DriveStatus, RelayStatus};
use proto::condition::FailedDrive;
use proto::counters::NodeCounters;
use proto::description::Description;
use proto::discards::Discards;
use proto::grants::{Grant, KeyId};
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    ObjectId,
};
use proto::limits::SLOT_BYTES;
use proto::links::RelayTask;
use proto::pages::PageRef;
use proto::peer::{Lane, PeerMessage};
use proto::refusal::Refusal;
use proto::request_class::Freshness;
use proto::selftest::SelfTestPart;
use proto::time::{Timestamp, WallTime};

use crate::io::advice::{IgnoredOption, Remedy};
use crate::io::traffic::{CoreTraffic, NetworkBytes, TcpSample};
pub use crate::io::view::View;
use crate::io::view::{GrantMap, RestrictionMap};

/// The time of an input. The clocks of two shards may differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Now {
    /// Never runs backwards.
    pub mono: Timestamp,
    /// May jump.
    pub wall: WallTime,
}

impl Add<Duration> for Now {
    type Output = Now;

    fn add(self, duration: Duration) -> Now {
        Now { mono: self.mono + duration, wall: self.wall + duration }
    }
}

macro_rules! number {
    ($(#[$meta:meta])* $name:ident) => {
        $(#[$meta])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
        pub struct $name(pub u64);
    };
}

number!(
    /// A buffer of the shell, valid while somebody has a hold on it. Ids are never reused in one process.
    BufId);
number!(
    /// A client connection. Ids are never reused in one process.
    ConnId);
number!(
    /// Identifies one disk operation; its completion carries it. Chosen by logic, unique in the shard.
    Ticket);
number!(
    /// A segment of the log: file number, ascending in log order.
    SegmentId);
number!(
    /// A chunk file of one core.
    FileId);
number!(
    /// A directory for chunk files. The data directory is drive 0.
    DriveId);

/// A file of pages, which is stored twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PageFile {
    /// The snapshot that wrote it.
    pub index: LogIndex,
    /// Which of that snapshot's files.
    pub part: u32,
}

impl PageFile {
    /// The file of a page.
    pub fn from_page(page: &PageRef) -> PageFile {
        PageFile { index: page.index, part: page.part }
    }

    /// Its two copies.
    pub fn copies(self) -> [SnapshotFile; 2] {
        [0, 1].map(|copy| SnapshotFile::Pages(self, copy))
    }
}

/// A file in the folder of the snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SnapshotFile {
    /// Copy 0 or 1 of a file of pages.
    Pages(PageFile, u8),
    /// The root of the snapshot after that record; without `ApplyRule::PagedSnapshots`, all of it.
    Root(LogIndex),
}

/// Received image bytes. The shell computed the checksums from the bytes in the buffer. It drops a frame whose own
/// checksum differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Body {
    /// Where the bytes are; carries a hold.
    pub buf: BufId,
    /// Payload bytes of that buffer. More than `length` for an image that shares it with the rest of its bundle.
    pub buffer_length: u32,
    /// Where the bytes begin in the buffer's payload.
    pub offset: u32,
    /// Payload bytes.
    pub length: u32,
    /// CRC-32 of the payload.
    pub crc32: u32,
    /// CRC-64 of the payload.
    pub crc64: u64,
    /// Whether the payload begins as a sealed image does.
    pub looks_sealed: bool,
}

impl Body {
    /// Whether other images lie in the same buffer.
    pub fn is_shared(&self) -> bool {
        self.length < self.buffer_length
    }
}

/// The bytes of a bundle. They carry one hold, whatever the number of images.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BundleBody {
    /// The body of the frame.
    pub whole: Body,
    /// Its parts, one for each image, with checksums that the shell has computed.
    pub images: Vec<Body>,
}

/// Where a chunk lies in a core's store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Extent {
    /// Which file.
    pub file: FileId,
    /// First block of its data region, in units of `BLOCK_BYTES` from the beginning of that region.
    pub block: u32,
    /// Whole blocks: header, payload and padding.
    pub blocks: u32,
}

impl Extent {
    /// Whether `next` begins where this one ends.
    pub fn is_followed_by(&self, next: &Extent) -> bool {
        (self.file, self.block + self.blocks) == (next.file, next.block)
    }
}

/// How a disk operation failed. A failed write or sync is never reported here: it ends the process, or retires the
/// drive if that is not the data directory. So nothing is confirmed on a disk after a failure (promise P6 in
/// ARCHITECTURE.md).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskError {
    /// No space on the filesystem.
    NoSpace,
    /// The device could not read. It may do so later.
    Unreadable,
    /// The system refused to open or to read, for lack of permission, memory or descriptors (such as `EACCES`,
    /// `ENOMEM`, `EMFILE`). The data may be intact.
    Refused,
    /// The owner or mode of a chunk file forbids reading it (`EACCES`, `EPERM`), until an operator changes that.
    Forbidden,
}

/// Free space for new chunk files of a core.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FilesystemSpace {
    /// Free bytes on the filesystem of the drive.
    pub free_bytes: u64,
}

/// A chunk file as found.
#[derive(Clone, Debug)]
pub struct ChunkFileIndex {
    /// Which file.
    pub file: FileId,
    /// The random number that each slot (chunk header) of this file repeats, so that image bytes cannot pass for a
    /// slot.
    pub signature: u64,
    /// The file's slots: a whole table, or a list. The file is closed.
    pub table: Vec<u8>,
}

/// Faults of the machine, which logic cannot detect itself. See `NodeCondition`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MachineFaults {
    /// What has run out, and where.
    pub shortages: Vec<String>,
    /// Files that the next start would miss.
    pub missing_files: Vec<String>,
    /// For each drive, a file whose read is late, is forbidden, or has failed last. The last kind may be long over.
    pub failed_reads: Vec<FailedDrive>,
}

/// Which of a core's chunk files on a drive have been read since the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriveScanResult {
    /// Every one.
    All,
    /// Some cannot be read.
    Partly {
        /// The last of those.
        last: FileId,
    },
    /// The start has left some for `Effect::DriveScan`, because there are many.
    Loading {
        /// The last of those.
        last: FileId,
    },
    /// Every one that is there. Others that the core had are absent.
    Incomplete {
        /// The last of those on this drive, if there is one.
        last: Option<FileId>,
    },
    /// They cannot even be listed.
    Nothing,
}

/// Who has connected, as far as the connection proves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// The node has no key: everybody may do everything.
    Anyone,
    /// Somebody with the certificate of an administrator.
    Administrator(KeyId),
    /// A node of this cluster.
    Node(KeyId),
    /// Somebody with a token, or without.
    Client(KeyId),
}

/// What a shard is told.
#[derive(Debug)]
pub enum Input {
    /// A client connection was handed to this core; `hello` is its first message, not yet answered.
    ClientOpened {
        /// The client connection.
        conn: ConnId,
        /// Always `ClientRequest::Hello`.
        hello: ClientRequest,
        /// Who connected.
        caller: Caller,
    },
    /// A message of a client, with the body if it has one.
    Client {
        /// The client connection.
        conn: ConnId,
        /// What it says.
        message: ClientRequest,
        /// The bytes of `ClientRequest::Chunk`, `TakeBack` or `Filler`.
        body: Option<Body>,
    },
    /// A client's bundle, after `Input::split_bundle`.
    Bundle {
        /// The client connection.
        conn: ConnId,
        /// What it says.
        bundle: Bundle,
        /// Its bytes.
        body: BundleBody,
    },
    /// An ingest's bundle, after `Input::split_bundle`.
    StoreBundle {
        /// The ingest.
        from: CoreAddress,
        /// What it says.
        bundle: StoreBundle,
        /// Its bytes.
        body: BundleBody,
    },
    /// The connection is gone.
    ClientClosed {
        /// The client connection.
        conn: ConnId,
    },
    /// Bytes of that client are arriving slowly.
    ClientKeepalive {
        /// The client connection.
        conn: ConnId,
    },
    /// A lane has a backlog that is moving: bytes from that core on `Fetch`, and bytes for it on the other lanes.
    PeerKeepalive {
        /// The other core.
        at: CoreAddress,
        /// The lane.
        lane: Lane,
    },
    /// A message of another core (or this one).
    Peer {
        /// Who says it.
        from: CoreAddress,
        /// The sender's incarnation, from the handshake of the connection.
        incarnation: Incarnation,
        /// Numbers the connections that this process accepted from that shard: messages of an older one have a smaller
        /// number and are stale. 0 for this node's own cores.
        connection: u64,
        /// What it says.
        message: PeerMessage,
        /// Bytes, for the messages that have them.
        body: Option<Body>,
    },
    /// A keep-alive: bytes that another core sends here for storing are queued, but still arriving.
    StoreBacklogMoving {
        /// That core.
        from: CoreAddress,
    },
    /// On core 0, with each tick while it lasts: uploads overflow the queue of this node's port, so messages of other
    /// nodes are lost and come late. The node has begun to limit the uploads.
    PortOverrun,
    /// The bytes that have passed the sockets of this core since the last such input.
    Transferred(NetworkBytes),
    /// What TCP says of a control connection to that node. It comes regularly while the connection is in use.
    PathMeasured(NodeId, TcpSample),
    /// A connection to `node` has ended with bytes that were never acknowledged, or in an unanswered handshake.
    PeerStalled {
        /// The node.
        node: NodeId,
    },
    /// Completes `Effect::TestPackets`.
    PacketsTested {
        /// The node.
        node: NodeId,
        /// Which packets reach it.
        result: PacketTestResult,
    },
    /// A connection to `node` was refused, or closed and then refused.
    PeerUnreachable {
        /// The node.
        node: NodeId,
    },
    /// A node has refused a connection, because it is still reading its files.
    PeerLoading {
        /// The node.
        node: NodeId,
    },
    /// A note of another core of this node (or this one).
    Core {
        /// Which core.
        from: CoreId,
        /// What it says.
        note: CoreNote,
    },
    /// Completion of `Effect::ChunkWrite`: the chunks are durable.
    ChunkWritten {
        /// The ticket of that effect.
        ticket: Ticket,
    },
    /// Completion of `Effect::Overwrite`.
    Overwritten {
        /// In which file.
        file: FileId,
        /// An error says that the file cannot be written now, and that its chunks are unharmed.
        result: Result<(), DiskError>,
    },
    /// Completion of `Effect::ChunkRead`.
    ChunkRead {
        /// The ticket of that effect.
        ticket: Ticket,
        /// The payload with its checksums as computed from what was read.
        result: Result<Body, DiskError>,
    },
    /// Completion of `Effect::FileCreate`.
    FileCreated {
        /// Which file.
        file: FileId,
        /// The random signature that it got, or why there is no file.
        result: Result<u64, DiskError>,
    },
    /// Completion of `Effect::FileOpen`.
    FileOpened {
        /// Which file.
        file: FileId,
    },
    /// Another completion of `Effect::FileOpen`: the file's owner or mode forbids writing. It stays closed.
    FileForbidden {
        /// Which file.
        file: FileId,
    },
    /// Another completion of `Effect::FileOpen`: the file has holes, and its disk has no space for them. It stays
    /// closed.
    FileUnallocated {
        /// Which file.
        file: FileId,
    },
    /// Completion of `Effect::FileClose`.
    FileClosed {
        /// Which file.
        file: FileId,
    },
    /// Completion of `Effect::FileRemove`.
    FileRemoved {
        /// Which file.
        file: FileId,
    },
    /// A write or sync has failed, or hangs, on a drive other than the data directory. Its writes under way need no
    /// completions any more. Every core hears it.
    DriveFailed {
        /// Never the data directory.
        drive: DriveId,
    },
    /// `Effect::DriveScan` has read a file.
    FileFound(ChunkFileIndex),
    /// Completion of `Effect::DriveScan`. Also comes before all other inputs, for what the start has read.
    DriveScanned {
        /// Which drive.
        drive: DriveId,
        /// What is known of it now.
        result: DriveScanResult,
    },
    /// What an earlier process wrote with `Effect::BookmarkWrite`, if anything. Comes before all other inputs.
    BookmarkFound(Vec<u8>),
    /// Free space for new chunk files, measured about once a second.
    FreeSpaceMeasured {
        /// Where.
        drive: DriveId,
        /// The free space now.
        free_space: FilesystemSpace,
    },
    /// Completion of `Effect::LogFlush`: its writes are durable.
    LogFlushed {
        /// The ticket of that effect.
        ticket: Ticket,
    },
    /// Completion of `Effect::SegmentPrepare`: preallocated, zeroed, header durable.
    SegmentPrepared {
        /// Which segment.
        segment: SegmentId,
        /// Whether the segment exists now.
        result: Result<(), DiskError>,
    },
    /// Completion of `Effect::LogRead`.
    LogRead {
        /// The ticket of that effect.
        ticket: Ticket,
        /// The bytes.
        result: Result<Vec<u8>, DiskError>,
    },
    /// Completion of `Effect::VoteWrite`: both copies are durable.
    VoteWritten {
        /// The ticket of that effect.
        ticket: Ticket,
    },
    /// Completion of `Effect::SnapshotWrite`.
    SnapshotWritten {
        /// The ticket of that effect.
        ticket: Ticket,
        /// Whether there was space.
        result: Result<(), DiskError>,
    },
    /// Completion of `Effect::SnapshotFinish`: it is durable under its name.
    SnapshotFinished {
        /// The ticket of that effect.
        ticket: Ticket,
        /// Whether there was space.
        result: Result<(), DiskError>,
    },
    /// Completion of `Effect::SnapshotRead`.
    SnapshotRead {
        /// The ticket of that effect.
        ticket: Ticket,
        /// The bytes; fewer than asked for at the end of the file.
        result: Result<Vec<u8>, DiskError>,
    },
    /// Completion of `Effect::IdentityWrite`.
    IdentityWritten {
        /// The ticket of that effect.
        ticket: Ticket,
    },
    /// A relay reports its status.
    Relay {
        /// Its outbox, and what the other cluster says.
        status: RelayStatus,
        /// It has not reached the other cluster for long.
        is_stuck: bool,
    },
    /// A relay was told that these remote receivers have a full inbox.
    RemoteInboxesFull {
        /// Their names in this cluster.
        receivers: Vec<String>,
    },
    /// The messages that the shell of this core has discarded since the start.
    Discarded(Discards),
    /// The shell, or the gateway beside it, has refused clients without asking logic.
    Refused {
        /// Why.
        refusal: Refusal,
        /// How often.
        times: u64,
    },
    /// On core 0: the machine's faults have changed.
    MachineFaults(MachineFaults),
    /// To core 0: the operator wants this node to end. A leader hands leadership over first. Answered by `Effect::End`.
    End,
    /// Time passes: every `limits::TICK`.
    Tick,
    /// All pending inputs were given: time to send what has gathered.
    Turn,
}

impl Input {
    /// The shell passes every input through this. `split` cuts a body into parts of these lengths, which fill it. A
    /// bundle whose body has another length stays a plain message, which logic refuses.
    pub fn split_bundle(self, split: impl FnOnce(Body, &[u32]) -> Vec<Body>) -> Input {
        fn lengths_in(whole: Body, fingerprints: impl Iterator<Item = Fingerprint>) -> Option<Vec<u32>> {
            let lengths: Vec<u32> = fingerprints.map(|image| image.length.try_into().ok()).collect::<Option<_>>()?;
            let sum: u64 = lengths.iter().copied().map(u64::from).sum();
            if sum == u64::from(whole.length) { Some(lengths) } else { None }
        }
        match self {
            Input::Client { conn, message: ClientRequest::Bundle(bundle), body: Some(whole) } => {
                match lengths_in(whole, bundle.images.iter().map(|image| image.fingerprint)) {
                    Some(lengths) => {
                        Input::Bundle { conn, bundle, body: BundleBody { whole, images: split(whole, &lengths) } }
                    }
                    None => Input::Client { conn, message: ClientRequest::Bundle(bundle), body: Some(whole) },
                }
            }
            Input::Peer {
                from,
                incarnation,
                connection,
                message: PeerMessage::StoreBundle(bundle),
                body: Some(whole),
            } => match lengths_in(whole, bundle.objects.iter().map(|object| object.fingerprint)) {
                Some(lengths) => {
                    Input::StoreBundle { from, bundle, body: BundleBody { whole, images: split(whole, &lengths) } }
                }
                None => {
                    let message = PeerMessage::StoreBundle(bundle);
                    Input::Peer { from, incarnation, connection, message, body: Some(whole) }
                }
            },
            other => other,
        }
    }
}

/// What a shard asks for.
#[derive(Debug)]
pub enum Effect {
    /// Sends to a client, in order per connection. A connection that is gone is no error.
    ClientSend {
        /// The client connection.
        conn: ConnId,
        /// What to say.
        message: ClientReply,
        /// Bytes of `ClientReply::Chunk`.
        body: Option<Body>,
    },
    /// Closes a connection after everything that was sent to it.
    ClientClose {
        /// The client connection.
        conn: ConnId,
    },
    /// Sends to a core of any node, this one included. The message may be lost; whoever needs the answer asks again.
    Send {
        /// To whom.
        to: CoreAddress,
        /// Messages on one lane keep their order. Chunks from an ingest and queries about them: `Store`; `Fetched`:
        /// `Fetch`; all else: `Control`.
        lane: Lane,
        /// What to say.
        message: PeerMessage,
        /// Bytes, for the messages that have them.
        body: Option<Body>,
    },
    /// Tells another core of this node; never lost, in order.
    Notify {
        /// Which core.
        core: CoreId,
        /// What to say.
        note: CoreNote,
    },
    /// Takes further holds on a buffer that logic holds.
    Hold {
        /// Which buffer.
        buf: BufId,
        /// How many.
        count: u32,
    },
    /// Gives back one hold on a buffer.
    Release {
        /// Which buffer.
        buf: BufId,
    },
    /// Logic keeps a buffer in its cache without writing it: its sender gets the credit back.
    Cached {
        /// Which buffer.
        buf: BufId,
    },
    /// Drops the image bytes that wait to be sent to a node, so that their senders get the credit back.
    AbortTransfers {
        /// The node. It is down, or does not answer.
        node: NodeId,
    },
    /// Closes this core's connections to a node, except those on which bytes were acknowledged a moment ago.
    Reconnect {
        /// The node.
        node: NodeId,
    },
    /// Closes all of this core's connections to a node. New ones use small packets, or the usual ones again.
    SmallPackets {
        /// The node.
        node: NodeId,
        /// True for small packets.
        is_small: bool,
    },
    /// A hint: others wait for the effects so far, and longer work follows. So the core handles its I/O before the next
    /// input. It counts only as the last effect of a step.
    Yield,
    /// Measures a part of the machine for an administrator, and replies to the request. Nothing comes back to logic.
    SelfTest {
        /// Where the reply goes.
        conn: ConnId,
        /// For the reply.
        request: proto::ids::RequestId,
        /// Who asks. Other nodes judge the test of a path by this identity.
        caller: Caller,
        /// What to measure.
        part: SelfTestPart,
        /// For how long.
        duration: Duration,
    },
    /// Tests which packet sizes reach a node, on separate connections, to detect a path MTU black hole.
    TestPackets {
        /// The node.
        node: NodeId,
    },
    /// Writes chunks next to each other, each with its slot in front, and makes them durable.
    ChunkWrite {
        /// For the completion.
        ticket: Ticket,
        /// Where to, for all of them.
        extent: Extent,
        /// The bytes and their slots.
        chunks: Vec<(Body, [u8; SLOT_BYTES])>,
    },
    /// Overwrites free blocks with zeros, durably. Their file may be closed. One at a time for each drive.
    Overwrite {
        /// At least one, ascending, and all in one file.
        extents: Vec<Extent>,
        /// What must stay free on its filesystem, if the file shares blocks with a copy.
        reserve_bytes: u64,
    },
    /// Reads a chunk into a new buffer, header included.
    ChunkRead {
        /// For the completion.
        ticket: Ticket,
        /// Where from.
        extent: Extent,
        /// Payload bytes.
        length: u32,
    },
    /// Creates a chunk file, open: preallocated, header written, durable with its directory.
    FileCreate {
        /// Which file.
        file: FileId,
        /// What must stay free on its filesystem, also if other cores create files at the same time.
        reserve_bytes: u64,
    },
    /// Marks a chunk file on disk as open for new chunks, so that a start scans all of it. This is a durable state, not
    /// the system call.
    FileOpen {
        /// Which file.
        file: FileId,
        /// Its signature.
        signature: u64,
        /// Allocating its holes must leave this much free.
        reserve_bytes: u64,
    },
    /// Writes the slot table of a chunk file, and then marks the file on disk as closed to new chunks, so that a start
    /// reads only the table.
    FileClose {
        /// Which file.
        file: FileId,
        /// Its signature.
        signature: u64,
        /// The slots.
        table: Vec<u8>,
        /// They are a list, not a whole table. Programs before 0.2.0 cannot read that.
        is_list: bool,
    },
    /// Removes a closed chunk file. That need not become durable.
    FileRemove {
        /// Which file.
        file: FileId,
    },
    /// Reads the chunk files that the start did not.
    DriveScan {
        /// Which drive.
        drive: DriveId,
        /// Unreadable blocks count as empty, and the rest of their file is used. Only at an operator's request.
        skips_errors: bool,
    },
    /// Saves how far this core's scrub has got: see `bookmark`. It need not become durable, and has no completion.
    BookmarkWrite(Vec<u8>),
    /// Writes to the log and makes it durable. Only one flush runs at a time.
    LogFlush {
        /// For the completion.
        ticket: Ticket,
        /// Segments from this one on are removed once the writes are durable. Only used to repair or replace a log.
        drop_from: Option<SegmentId>,
        /// The writes. All belong to one flush round.
        writes: Vec<LogWrite>,
    },
    /// Makes a segment ready for writing.
    SegmentPrepare {
        /// Which segment.
        segment: SegmentId,
        /// Its header sector.
        header: Box<[u8; 512]>,
    },
    /// Reads from a segment.
    LogRead {
        /// For the completion.
        ticket: Ticket,
        /// Which segment.
        segment: SegmentId,
        /// From where.
        offset: u32,
        /// How much.
        length: u32,
    },
    /// Recycles or removes the segments before `end`, the oldest first.
    SegmentsRetire {
        /// The first segment that is still needed.
        end: SegmentId,
    },
    /// Writes a part of an unfinished snapshot file. Writes of one snapshot file run one after the other.
    SnapshotWrite {
        /// For the completion.
        ticket: Ticket,
        /// Its first write begins it.
        file: SnapshotFile,
        /// Where to; whole sectors.
        offset: u64,
        /// What; whole sectors.
        bytes: Vec<u8>,
    },
    /// Makes a snapshot file durable and gives it its name.
    SnapshotFinish {
        /// For the completion.
        ticket: Ticket,
        /// The file.
        file: SnapshotFile,
    },
    /// Reads from a finished snapshot file.
    SnapshotRead {
        /// For the completion.
        ticket: Ticket,
        /// The file.
        file: SnapshotFile,
        /// From where.
        offset: u64,
        /// Most bytes to read.
        length: u32,
    },
    /// Removes a snapshot file, finished or not. It is gone at the latest when its name is used again.
    SnapshotRemove {
        /// The file.
        file: SnapshotFile,
    },
    /// Keep so much space allocated for snapshots, as far as the disk has it.
    Ballast {
        /// The size of the ballast.
        bytes: u64,
    },
    /// Writes term and vote: first copy, sync, second copy, sync.
    VoteWrite {
        /// For the completion.
        ticket: Ticket,
        /// The content of each copy.
        sector: Box<[u8; 512]>,
    },
    /// Replaces the identity file: new file, sync, rename, sync of the directory.
    IdentityWrite {
        /// For the completion.
        ticket: Ticket,
        /// The file's content.
        bytes: Vec<u8>,
    },
    /// Pauses reading from a client for a moment, since it is refused again and again.
    ThrottleClient {
        /// The client connection.
        conn: ConnId,
    },
    /// Connections of nodes with these certificates are not accepted any more, and end. Replaces earlier ones.
    Revoked {
        /// Ascending.
        keys: Vec<KeyId>,
    },
    /// From now on, connections with a derived key count as those of its parent.
    KeyRestrictions {
        /// Of all keys.
        restrictions: Arc<RestrictionMap>,
    },
    /// The cluster of this node is known now. Connections that were made before must be made again.
    ClusterKnown {
        /// Its identity.
        cluster: ClusterId,
        /// This node's incarnation.
        incarnation: Incarnation,
    },
    /// The address of a peer, from the configuration or the ring.
    PeerAddress {
        /// Which node.
        node: NodeId,
        /// "host:port".
        address: String,
    },
    /// From now on, run exactly these relays (`relay`). Each is a client of this core.
    Relays {
        /// What they send.
        relays: Vec<RelayTask>,
    },
    /// The process shuts down cleanly.
    End {
        /// Nobody needs this node any more.
        is_removed: bool,
        /// For the operator.
        text: String,
    },
    /// The process must end: the leader has refused to let this node rejoin.
    NotAdmitted {
        /// For the operator, with the remedy.
        text: String,
    },
    /// A part of the configuration has no effect, and the operator should know.
    OptionIgnored(IgnoredOption),
    /// The process must end, since going on would break one of the promises in ARCHITECTURE.md.
    Fatal {
        /// What is wrong, for the operator.
        text: String,
        /// What the operator can do, if that takes a flag or a command.
        remedy: Option<Remedy>,
    },
}

/// One write of a log flush.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogWrite {
    /// The file.
    pub file: LogFile,
    /// Byte offset in it.
    pub offset: u32,
    /// The bytes. They may begin and end inside a sector, whose other bytes stay unchanged.
    pub bytes: Vec<u8>,
}

/// The files of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LogFile {
    /// A segment.
    Segment(SegmentId),
    /// The file with a marker for each recent flush, by which recovery tells a torn write from corruption: see
    /// `group::log::rounds`.
    Rounds,
}

/// What the cores of one node tell each other. Never leaves the node.
#[derive(Clone, Debug)]
pub enum CoreNote {
    /// From core 0: the state that every core needs to route and judge.
    View(Arc<View>),
    /// From core 0: records name this core as holder. At most `limits::CLAIMS_MAX`, in the order of their indexes.
    Claims(Vec<Claim>),
    /// From core 0: what applied records mean for the bytes of this core, in their order. At most `limits::CLAIMS_MAX`.
    Applied(Vec<ClaimChange>),
    /// From core 0: say when you can take more claims.
    ClaimsReadyQuery,
    /// To core 0: the answer to `ClaimsReadyQuery`.
    ClaimsReady,
    /// From core 0, after a start or a received snapshot: all claims were sent.
    ClaimsComplete,
    /// To core 0, after start and with each report: stored images that no claim names.
    Unclaimed {
        /// Their ids.
        images: Vec<ImageId>,
    },
    /// To core 0: who has the bytes of that record?
    HoldersQuery {
        /// The image of the record.
        image: ImageId,
        /// The record.
        index: LogIndex,
    },
    /// From core 0, the answer.
    HoldersReply {
        /// The image of the record.
        image: ImageId,
        /// The record.
        index: LogIndex,
        /// Empty if the image is damaged; `None` if no receiver of the record waits for it any more.
        holders: Option<Vec<Holder>>,
    },
    /// From core 0, in answer to `Unclaimed`: these are decided. `Finished` follows, if a read barrier confirms that.
    Decided {
        /// Their ids.
        images: Vec<ImageId>,
    },
    /// From core 0, after `Decided`: no record that was committed by then counts on this core's bytes.
    Finished {
        /// Their ids.
        images: Vec<ImageId>,
    },
    /// From core 0, in answer to `Unclaimed`: these are decided and damaged. A core that has one of them whole tells
    /// the leader.
    Wanted {
        /// The objects that are wanted.
        objects: Vec<ObjectId>,
    },
    /// To core 0: deliver this inbox to me from now on. At most once per connection.
    InboxSubscribe {
        /// The receiver.
        name: String,
        /// The connection that asks; the answer names it again.
        conn: ConnId,
    },
    /// From core 0: the answer, from a state with everything that was committed before the query.
    InboxSubscribed {
        /// Who asked.
        conn: ConnId,
        /// The inbox and the last place that the receiver acknowledged, or the refusal.
        result: Result<(InboxId, InboxSeq), Refusal>,
    },
    /// To core 0: the receiver on this connection has fallen silent, or speaks again.
    InboxSilence {
        /// Its connection.
        conn: ConnId,
        /// Nothing has come from it for `RECEIVER_SILENCE`.
        is_silent: bool,
    },
    /// To core 0: what is the last place in the inbox of this connection, by everything that is committed now?
    InboxEndQuery {
        /// Who asks.
        conn: ConnId,
        /// Its request. A newer one replaces it.
        request: proto::ids::RequestId,
    },
    /// To core 0: send me the entries after this one as they come.
    InboxPull {
        /// Who asks.
        conn: ConnId,
        /// The last entry that it has.
        after: InboxSeq,
    },
    /// From core 0: the next entries in order, without gap; at most `limits::INBOX_PULL_ENTRIES`. If they begin later
    /// than the pull asked, the entries between were acknowledged on another connection. Never empty: core 0 answers
    /// once there are entries.
    InboxEntries {
        /// Who asked.
        conn: ConnId,
        /// What is next.
        entries: Vec<InboxEntry>,
    },
    /// To core 0: the subscription ends.
    InboxUnsubscribe {
        /// The connection that subscribed.
        conn: ConnId,
    },
    /// From core 0: the images up to `upto` were dropped from the inbox, or acknowledged on another connection.
    InboxDropped {
        /// The connection that subscribed to it.
        conn: ConnId,
        /// The last place that is gone.
        upto: InboxSeq,
    },
    /// To core 0: a client asks something that the replicated state answers.
    ClientQuery {
        /// Who asks.
        conn: ConnId,
        /// A query.
        message: ClientRequest,
        /// How new the state must be.
        freshness: Freshness,
        /// What the client may see; everything if there is none.
        grant: Option<Arc<Grant>>,
    },
    /// To core 0: what do keys allow, by everything that is committed now? Without a leader there is no answer.
    GrantsQuery {
        /// Counts the queries of the core. A newer one replaces an older one.
        round: u64,
    },
    /// From core 0: the answer to `GrantsQuery`.
    GrantsReply {
        /// From the query.
        round: u64,
        /// What keys allow.
        grants: Arc<GrantMap>,
    },
    /// From core 0: the answer to `ClientQuery` or `InboxEndQuery`.
    ClientQueryReply {
        /// Who asked.
        conn: ConnId,
        /// What to tell it.
        message: ClientReply,
        /// It tells of a change that the client waited for, so it does not count as one of its queries.
        is_notification: bool,
    },
    /// From core 0: a client wants to see this piece of an image that waits.
    Peek {
        /// Who asks.
        conn: ConnId,
        /// Its request.
        request: proto::ids::RequestId,
        /// What it wants to see.
        chunk: Box<PeekedChunk>,
    },
    /// To the own core: continue checking which receivers have a new home since the ring changed.
    RecheckHomes,
    /// An operator gives up what cannot be read now.
    GiveUp,
    /// From core 0: read a few chunks of each drive.
    SampleRequest,
    /// To core 0: the answer to `SampleRequest`. The report before this note has the faults.
    Sampled {
        /// False if it has chunks, and could read none.
        has_read: bool,
    },
    /// From core 0: send a report now.
    ReportRequest,
    /// To core 0: the status of a core. Sent every `REPORT_INTERVAL`, and when core 0 asks.
    Report(Box<CoreReport>),
    /// From core 0: what each core stores, and its free space. Only on a node with several cores.
    CoreSpaces(Arc<[CoreSpace]>),
    /// From core 0: how fast missing chunks may be fetched from now on.
    RepairPace(RepairPace),
    /// To core 0: how long disks or pauses held this core up (`lag`). Sent every `REPORT_INTERVAL`.
    Lag(CoreLag),
    /// To core 0: this core's network traffic. Sent every `REPORT_INTERVAL`.
    Traffic(Box<CoreTraffic>),
    /// To core 0: see `Input::PeerStalled`.
    Stalled(NodeId),
    /// From core 0: see `Effect::Reconnect`.
    Reconnect(NodeId),
    /// From core 0: see `Effect::SmallPackets`.
    SmallPackets {
        /// The node.
        node: NodeId,
        /// Whether small packets are used.
        is_small: bool,
    },
    /// To core 0: this core waits for these nodes. Sent every `REPORT_INTERVAL`, if there are any.
    Awaited(Vec<NodeId>),
    /// To core 0: a client asks for the node's status.
    StatusQuery {
        /// Who asks.
        conn: ConnId,
        /// Its request.
        request: proto::ids::RequestId,
    },
    /// From core 0: the answer to `StatusQuery`.
    StatusReply {
        /// Who asked.
        conn: ConnId,
        /// Its request.
        request: proto::ids::RequestId,
        /// The node's state.
        status: Box<proto::client::NodeStatus>,
        /// Its faults.
        condition: Box<proto::condition::NodeCondition>,
    },
}

/// What a core reports about itself.
#[derive(Clone, Debug)]
pub struct CoreReport {
    /// Its figures. The free space is that of this core alone.
    pub status: CoreStatus,
    /// Its store.
    pub store: StoreStatus,
    /// Its relays.
    pub relays: Vec<RelayStatus>,
    /// The outboxes whose relays have neither an unacknowledged image nor an error.
    pub idle_outboxes: Vec<String>,
    /// What it has done.
    pub counts: NodeCounters,
    /// What it has discarded.
    pub discards: Discards,
    /// Its part of `NodeCondition::recent_refusals`. A reason may occur several times.
    pub recent_refusals: Vec<(Refusal, u64)>,
    /// Frames to and from other nodes.
    pub frames: u64,
    /// Uploads that make no progress (`stalls`).
    pub stalled_uploads: u64,
    /// The holders for which they wait.
    pub stalled_by: Vec<NodeId>,
    /// Deliveries that make no progress.
    pub stalled_deliveries: u64,
}

/// What an applied record means for the bytes on one core. Sent in `CoreNote::Applied`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimChange {
    /// A record names this core as holder.
    Added(Claim),
    /// This core need not keep the bytes for that record any more.
    Freed(ImageId, LogIndex),
    /// Like `Freed`, because the bytes were reported lost. If they are there after all, they stay while they may help.
    Lost(ImageId, LogIndex),
    /// The same as `Freed`, because the image was erased.
    Erased(ImageId, LogIndex),
    /// An image was erased by this log record or an earlier one. Every core is told, since its free blocks may still
    /// hold the bytes. It has already been told of every image that was freed up to this record.
    Erasure(LogIndex),
    /// The core has now heard what all records up to this one mean for it.
    AppliedUpto(LogIndex),
}

/// A core's part of its node's drives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CoreSpace {
    /// Image bytes in its store.
    pub image_bytes: u64,
    /// Free space in its chunk files, which only this core can fill.
    pub free_bytes: u64,
}

/// Which packets reach another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PacketTestResult {
    /// Also the largest ones that the two nodes would use.
    All,
    /// Small ones do, and the largest ones do not.
    OnlySmall,
    /// The node does not answer, so nothing is known.
    None,
}

/// How long a core was held up since its last report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CoreLag {
    /// The delay of its ticks, which pauses cause.
    pub ticks: Duration,
    /// The delay of its writes, beyond what its own bytes explain.
    pub writes: Duration,
    /// What it wrote meanwhile.
    pub written_bytes: u64,
}

/// What a core reports about its store.
#[derive(Clone, Debug)]
pub struct StoreStatus {
    /// Its part of each drive, in the same order on every core.
    pub drives: Vec<DriveStatus>,
    /// Of the free space on each drive, what lies in its own chunk files.
    pub free_bytes: Vec<u64>,
    /// How long its scrub takes, if that is too long; else 0.
    pub scrub_seconds: u64,
    /// The drives on which its reads or writes fail.
    pub failed_drives: Vec<FailedDrive>,
    /// Images that it cannot read.
    pub unreadable: u64,
    /// Those of them that no other holder supplied.
    pub stranded: u64,
    /// Those of its repairs that are new copies without a fault.
    pub new_copies: u64,
    /// Whether its scrub is late and has found faults, so that more are likely.
    pub expects_faults: bool,
    /// The largest image that it can store now.
    pub largest_image_bytes: u64,
    /// Whether it has freed what its start found of images that nobody needs. Until then it seems fuller than it is.
    pub is_settled: bool,
    /// Bytes that it has fetched or moved for repairs and new copies since its start.
    pub repaired_bytes: u64,
}

/// The cluster's load, by which a core paces its fetches of missing chunks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairPace {
    /// The cluster has accepted no image lately.
    pub is_idle: bool,
    /// Cores of this node that fetch.
    pub cores: u16,
    /// The minimum rate of those cores together, whatever that costs the senders.
    pub bytes_per_second_min: u64,
}

/// A record names a core as holder of an image's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Which image.
    pub image: ImageId,
    /// Which bytes.
    pub fingerprint: Fingerprint,
    /// The record.
    pub index: LogIndex,
    /// The core need not have the bytes yet. It counts as a holder once it has told the leader that it does.
    pub is_new_copy: bool,
    /// How urgent the repair is, if the core lacks the bytes.
    pub priority: RepairPriority,
}

/// How soon an image needs another copy. The least comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RepairPriority {
    /// Its other copies on nodes that are up. Without any, nothing can be fetched, and this is the largest number.
    pub copies: u8,
    /// Whether nobody waits for it.
    pub is_received: bool,
}

/// An image in an inbox, as the home needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InboxEntry {
    /// Place in the inbox.
    pub seq: InboxSeq,
    /// Which image.
    pub image: ImageId,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// Who sent it.
    pub sender: Arc<str>,
    /// What its sender says about it.
    pub description: Description,
    /// In an outbox: for whom it is in the other cluster.
    pub receivers: Vec<String>,
    /// Who has the bytes.
    pub holders: Vec<Holder>,
    /// The record.
    pub index: LogIndex,
    /// The image whose bytes it has: itself, unless it is a forward.
    pub original: ImageId,
    /// The index of the log record that accepted `original`.
    pub original_record: LogIndex,
}

/// A chunk of an image that waits in an inbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeekedChunk {
    /// The offset of the chunk's first byte.
    pub offset: u64,
    /// The image.
    pub entry: InboxEntry,
    /// The image as it is described to the client.
    pub placed: proto::inboxes::PlacedImage,
    /// The image after it in that inbox.
    pub next: Option<InboxEntry>,
}
