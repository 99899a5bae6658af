//! Limits on what the sockets and queues of one core hold, and on how long they wait. The limits of the protocols are
//! in `proto::limits`.

use std::time::Duration;

use proto::frame::FRAME_HEADER_BYTES;
use proto::limits::{CHUNK_BYTES_MAX, FRAME_META_BYTES_MAX};

/// Bodies up to this size are copied, so that many of them cost one system call: a copy is cheaper than a call.
pub const BODY_COPIED_BYTES_MAX: usize = 16 << 10;
/// What a reader takes from the socket beyond the frame it is reading, so that many small frames cost one call. Also
/// the most bytes of a body that may have to be copied.
pub const READ_AHEAD_BYTES: usize = 64 << 10;
/// The read-ahead after a large body, since the next one is probably large, too: enough for its header and meta, and
/// hardly any of its body.
pub const READ_AHEAD_CHUNK_BYTES: usize = 256;
/// The most bytes that one call receives, sends or computes a checksum of: about 100 µs on one core.
pub const PIECE_BYTES: usize = 256 << 10;
/// The most bytes that one call writes. A little more than a piece, so that the head of a frame does not cost a call of
/// its own.
pub const CALL_BYTES_MAX: usize = PIECE_BYTES + 4096;
/// The most bytes that are encrypted before they are sent, on a connection that may be slow. Its writer sees progress
/// only after each piece.
pub const ENCRYPTED_BYTES_MAX: usize = 64 << 10;
/// Send buffer of each end of a socket pair, if the system allows it. Unlike that of TCP, it does not grow by itself.
pub const PAIR_BUFFER_BYTES: usize = 1 << 20;
/// A connection that has taken this much without blocking gets pieces of `CALL_BYTES_MAX`, which cost less.
pub const FAST_AFTER_BYTES: usize = 1 << 20;
/// A task that has moved this many bytes without waiting lets the executor poll its I/O. More brings no gain.
pub const YIELD_BYTES_MAX: usize = 2 << 20;
/// The yield limit once the core has used up `OVERTIME`.
pub const YIELD_BYTES: usize = 512 << 10;
/// How long the tasks of a core may go beyond `YIELD_BYTES` between two polls: less than half a tick.
pub const OVERTIME: Duration = Duration::from_millis(20);
/// The smallest yield limit of a task, when many write at the same time.
pub const YIELD_BYTES_MIN: usize = 32 << 10;
/// The first frame of a connection must be complete within this time: two round trips of a satellite link, each with a
/// lost packet.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The handshake timeout while more than a quarter of a listener's connections have sent nothing.
pub const HANDSHAKE_TIMEOUT_UNDER_LOAD: Duration = Duration::from_millis(500);
/// A frame that has begun must get another byte within this time. Between frames a connection may be silent for ever.
pub const FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// A reader that has been in the middle of frames for this long sends a keepalive, and another after each such interval
/// in which bytes arrived.
pub const READER_KEEPALIVE_INTERVAL: Duration = Duration::from_millis(250);
/// The other end must take at least one byte of a write within this time. The kernel checks that: only it sees each
/// byte leave.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// A connection between nodes ends when its packets have had no acknowledgement for this long. The kernel's timeout
/// would also end those whose reader is busy.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The time between two checks for stalled connections.
pub const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A connection between nodes is alive if bytes were acknowledged within this time.
pub const ALIVE_TIME: Duration = Duration::from_secs(1);
/// `STALL_TIMEOUT` and `ALIVE_TIME` are extended by this many round trips.
pub const SLACK_ROUND_TRIPS: u32 = 4;
/// The payload of a small packet. With its headers, it fits the least MTU of IPv6.
pub const SMALL_SEGMENT_BYTES: u32 = 1200;
/// An MTU probe of small packets fails after this long.
pub const MTU_PROBE_SMALL_TIMEOUT: Duration = Duration::from_secs(5);
/// An MTU probe of large packets fails after this long, plus four times as long as the small ones took.
pub const MTU_PROBE_LARGE_TIMEOUT: Duration = Duration::from_millis(1500);
/// Time between two checks of an MTU probe.
pub const MTU_PROBE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Time for the other end to read the last frame and to close.
pub const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
/// The most bytes of the other end that are read and thrown away while it closes.
pub const LINGER_BYTES_MAX: usize = 16 << 20;
/// After this much silence the kernel begins to probe whether the machine at the other end is still there.
pub const TCP_KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
/// Time between two probes. The connection fails when none was answered for `WRITE_TIMEOUT`.
pub const TCP_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(3);
/// Pause of the accept loop after an error that would repeat at once, such as having no file descriptor left.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(20);
/// A listener logs at most one warning in this time, so that nobody can fill the log by connecting.
pub const WARN_INTERVAL: Duration = Duration::from_secs(1);
/// Connections that the kernel queues until they are accepted.
pub const ACCEPT_BACKLOG: i32 = 1024;

/// A connection must be connected within this time, or its node counts as unreachable. The kernel repeats a lost first
/// packet after 1 s.
pub const CONNECT_TIMEOUT: Duration = Duration::from_millis(1600);
/// The answer to `PeerHello` must come within this time. Longer than `CONNECT_TIMEOUT`: connecting needs only the
/// kernel of the other machine, the answer needs its process.
pub const WELCOME_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after the first failed dial. It doubles up to `REDIAL_PAUSE_MAX`.
pub const REDIAL_PAUSE_MIN: Duration = Duration::from_millis(10);
/// Longest pause between two dials.
pub const REDIAL_PAUSE_MAX: Duration = Duration::from_millis(500);

/// The smallest credit grant. Less is held back until there is more, unless the sender may have too little for a chunk.
pub const GRANT_BYTES_MIN: u64 = 2 << 20;

/// The queueing delay that the limit on uploads aims at. It is above the 40 ms of a delayed acknowledgement, so a busy
/// process does not look like a queue.
pub const INTAKE_DELAY_TARGET: Duration = Duration::from_millis(50);
/// Fewer senders than this are left to TCP.
pub const INTAKE_SENDERS_MIN: usize = 8;
/// So are senders that each have this much in the queue, on average: about ten packets.
pub const INTAKE_WINDOW_BYTES: u64 = 16 << 10;
/// A connection counts as a sender if it brings `INTAKE_SENDER_BYTES` within this time.
pub const INTAKE_COUNT_INTERVAL: Duration = Duration::from_millis(500);
/// Less than a full packet, and more than a few requests.
pub const INTAKE_SENDER_BYTES: u64 = 1000;
/// The shortest time between two adjustments of the limit. Two ticks are a little longer.
pub const INTAKE_SAMPLE_INTERVAL: Duration = Duration::from_millis(90);
/// A connection to another node tells the queueing delay only if it had an acknowledgement within this time.
pub const INTAKE_DELAY_AGE_MAX: Duration = Duration::from_secs(2);
/// The time between two grants while uploads are limited.
pub const INTAKE_STEP_INTERVAL: Duration = Duration::from_millis(10);
/// A late grant makes up for at most this much time.
pub const INTAKE_BURST: Duration = Duration::from_millis(100);
/// The most bytes of a body that a connection gets in one turn.
pub const INTAKE_REQUEST_BYTES_MAX: u64 = 128 << 10;
/// The lowest limit, in bytes a second.
pub const INTAKE_RATE_MIN: u64 = 8 << 10;
/// The limit ends when the senders have been few for this long, or none has waited.
pub const INTAKE_UNUSED_MAX: Duration = Duration::from_secs(5);
/// After a limit that did not help, the next one waits this long. The wait doubles up to `INTAKE_BACKOFF_MAX`.
pub const INTAKE_BACKOFF_FIRST: Duration = Duration::from_secs(5);
/// The longest wait between two attempts to limit uploads.
pub const INTAKE_BACKOFF_MAX: Duration = Duration::from_secs(640);
/// A sender that waits for its turn gets a keepalive this often: before it would ping, and seldom enough for hundreds.
pub const INTAKE_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The receive buffer with which a client's connection begins, and stays in a crowd. Its window is about TCP's initial one, of ten packets.
pub const INITIAL_RECEIVE_BUFFER_BYTES: usize = 24 << 10;
/// The most that the kernel takes in for a slow connection that is not read: Linux's default buffer.
pub const SOCKET_BUFFER_BYTES: u64 = 128 << 10;
/// The largest TLS record, with room for the overhead of the records before it.
pub const TLS_RECORD_BYTES: u64 = 17 << 10;

/// While this many items wait for a core, further ones that may be lost are refused.
pub const MESH_LOSSY_ITEMS_MAX: usize = 16 << 10;
/// The most items that can wait for a core. The protocol between cores keeps those that must not be lost far below
/// this: if it is reached, something is broken.
pub const MESH_RELIABLE_ITEMS_MAX: usize = 1 << 20;

/// Limits of one connection's outbound queue. It takes a frame while it is below both; so it can exceed `bytes` once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SendQueueLimits {
    /// Header, meta and body bytes.
    pub bytes: u64,
    /// Frames.
    pub frames: usize,
}

impl SendQueueLimits {
    /// The queue to a client: its credit bounds the deliveries, and its requests bound the answers.
    pub const CLIENT: SendQueueLimits = SendQueueLimits { bytes: 16 << 20, frames: 8 << 10 };
    /// The queue to a peer, without bodies: enough for several of the largest Raft messages.
    pub const CONTROL: SendQueueLimits = SendQueueLimits { bytes: 16 << 20, frames: 32 << 10 };
    /// The queue to a holder. It is first in, first out, so it is short: a backlog waits before it, where senders take turns.
    pub const STORE: SendQueueLimits = SendQueueLimits { bytes: 1 << 20, frames: 4 << 10 };
    /// Any other queue to a peer, with bodies: twice what its credit permits.
    pub const CHUNKS: SendQueueLimits = SendQueueLimits { bytes: 32 << 20, frames: 4 << 10 };
}

const _: () = assert!(READ_AHEAD_CHUNK_BYTES >= FRAME_HEADER_BYTES && READ_AHEAD_CHUNK_BYTES <= READ_AHEAD_BYTES);
const _: () = assert!(YIELD_BYTES >= PIECE_BYTES && YIELD_BYTES_MAX >= YIELD_BYTES);
/// Small frames that leave together never need more credit than one chunk.
const _: () = assert!(PIECE_BYTES + BODY_COPIED_BYTES_MAX <= CHUNK_BYTES_MAX);
const _: () = assert!(READ_AHEAD_BYTES >= FRAME_HEADER_BYTES && READ_AHEAD_BYTES <= PIECE_BYTES);
const _: () = assert!(SendQueueLimits::CONTROL.bytes as usize >= 2 * FRAME_META_BYTES_MAX);
const _: () = assert!(SendQueueLimits::CHUNKS.bytes >= 2 * proto::limits::LANE_CREDIT_BYTES);
const _: () = assert!(SendQueueLimits::CLIENT.bytes as usize >= 4 * CHUNK_BYTES_MAX);
const _: () = assert!(MESH_LOSSY_ITEMS_MAX < MESH_RELIABLE_ITEMS_MAX);
