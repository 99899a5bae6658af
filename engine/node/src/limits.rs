//! Limits and timeouts of this crate. `logic`, `transport` and `proto` have their own.

use std::time::Duration;

use proto::limits::{CHUNK_BYTES_MAX, DMA_BUFFER_BYTES, LANE_CREDIT_BYTES, UPLOAD_CREDIT_BYTES};

/// How often the node checks whether its key file has changed.
pub const KEY_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long reading pauses for a client that is refused again and again.
pub const CLIENT_THROTTLE: Duration = Duration::from_millis(500);
/// How long before its key expires the node begins to warn.
pub const KEY_EXPIRY_WARNING: Duration = Duration::from_secs(30 * 86_400);
/// Time between two warnings that the key expires.
pub const KEY_WARNING_INTERVAL: Duration = Duration::from_secs(86_400);
/// Inputs passed to logic before its effects are carried out: small enough that a turn takes some 500 us, large enough
/// that a busy leader gathers many records into one flush.
pub const TURN_INPUTS_MAX: usize = 256;
/// A turn of the shard ends after this long, so that sockets and disks are served. That costs about ten system calls. A
/// single input may take longer.
pub const TURN_TIME_MAX: Duration = Duration::from_micros(500);
/// Inputs of a turn that share one reading of the clock.
pub const CLOCK_INPUTS: usize = 8;
/// Readers of connections wait while more inputs than this are queued. Completions of operations never wait: logic
/// limits the operations that it requests.
pub const QUEUED_INPUTS_MAX: usize = 2048;
/// Maximum bytes of chunks from clients on one core. At this limit the core stops reading from clients, and their
/// sockets fill up. The credit of one client is smaller.
pub const CLIENT_BUFFER_BYTES: u64 = 64 << 20;
/// A client that sends fewer bytes than this between two keepalives (about 2 MB/s) is told that they are arriving. A
/// faster one gets replies often enough.
pub const SLOW_CLIENT_BYTES: u64 = 512 << 10;
/// Chunks of clients that one core keeps because they arrive slowly or were cut off. They do not count in
/// `CLIENT_BUFFER_BYTES`.
pub const SLOW_CHUNKS_MAX: usize = 1024;
/// A chunk that was cut off is kept for this long.
pub const PARTIAL_CHUNK_TTL: Duration = Duration::from_secs(600);
/// Longest wait for an older connection to give up a chunk that its client continues on a new one.
pub const TAKE_OVER_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum bytes of chunks of one lane on one core. At this limit the core stops reading from its connections. The full
/// credit of two connections fits; further bytes wait in their sockets.
pub const LANE_BUFFER_BYTES: u64 = 2 * LANE_CREDIT_BYTES + (2 << 20);
/// The buffers of one core when all are in use: for clients, for two lanes, and for reads.
pub const CORE_BUFFER_BYTES: u64 = CLIENT_BUFFER_BYTES + 3 * LANE_BUFFER_BYTES;
/// Maximum bytes that wait for space in the queue of one connection. Bytes from clients and peers are already limited
/// by their buffers; this limits the bytes that logic read from the disk to send them again.
pub const OVERFLOW_BYTES_MAX: u64 = 256 << 20;
/// Maximum messages that wait for space in the queue of one connection: as many small chunks as fit into the buffers of
/// a lane.
pub const OVERFLOW_MESSAGES_MAX: usize = 16 << 10;
/// Time between two measurements of the free disk space.
pub const SPACE_INTERVAL: Duration = Duration::from_secs(1);
/// A core that competes with others for the last free space of a drive measures it again after this long.
pub const NEW_FILE_RETRY: Duration = Duration::from_millis(10);
/// A further drive counts as hung when writes are in flight and none has ended for this long. The same timeout makes a
/// read late, on any drive.
pub const DRIVE_HANG_TIMEOUT: Duration = Duration::from_secs(10);
/// With this many late reads on a drive, a core begins no further ones there.
pub const LATE_READS_MAX: usize = 8;
/// The scan of one chunk file is late after this long. It may read 64 MiB, while all other cores do the same.
pub const SCAN_HANG_TIMEOUT: Duration = Duration::from_secs(60);
/// Bytes of slot tables that a core reads before it starts. It reads the others while it runs.
pub const START_TABLE_BYTES: usize = 32 << 20;
/// Bytes of slot tables that a background scan passes to logic in one batch.
pub const SCAN_BATCH_BYTES: usize = 1 << 20;
/// Batches that such a scan reads ahead.
pub const SCAN_BATCHES_AHEAD: usize = 8;
/// Minimum time between two batches of a scan.
pub const SCAN_PAUSE: Duration = Duration::from_millis(10);
/// Longest time that a node may take to stop. A node that takes longer reports an error: something in it waits for
/// ever.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Time to send the last replies when the node stops.
pub const REPLY_DRAIN_TIMEOUT: Duration = Duration::from_millis(300);
/// Time for disk operations to finish when the node stops.
pub const OPERATIONS_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a core handles its I/O after its last task: once to submit the cancellations, once to see their end, and
/// one to spare.
pub const CANCEL_TURNS: usize = 3;
/// How long to retry a taken port: the kernel releases the sockets of a killed process a little after its end, if
/// io_uring used them.
pub const BIND_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause between two tries to bind.
pub const BIND_PAUSE: Duration = Duration::from_millis(20);
/// Maximum connections to this node: each core of every other node may have one for each lane and core.
pub const PEER_CONNECTIONS_MAX: u64 = 1 << 18;
/// Maximum nodes whose refused connections are reported as warnings. Others appear only in the debug log.
pub const REFUSAL_WARNINGS_MAX: usize = 64;
/// How often logic hears of the clients that the listener and the gateway have refused.
pub const REFUSALS_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two checks of a disk that hangs.
pub const HANG_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time that core 0 gets to begin a requested shutdown. After that, the supervising thread begins it.
pub const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the thread that started the cores checks whether one of them has ended.
pub const WATCH_INTERVAL: Duration = Duration::from_millis(20);
/// Longest time for each step of connecting to another cluster. The relay usually gives up sooner.
pub const RELAY_CONNECT_TIMEOUT: Duration = heliograph::limits::CONNECT_SLOW_MAX;
/// A relay sleeps at least this long between two ticks.
pub const RELAY_WAIT_MIN: Duration = Duration::from_millis(1);
/// A relay without a deadline still gets a tick this often.
pub const RELAY_WAIT_MAX: Duration = Duration::from_secs(3600);
/// A relay reports at most this often.
pub const RELAY_REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// Longest time to reach the home of a receiver whose connection is proxied. The receiver hears nothing meanwhile, and
/// must not give up on this node.
pub const PROXY_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A proxied connection ends when one side takes no byte for this long. The home has a shorter limit of its own.
pub const PROXY_STALL_TIMEOUT: Duration = Duration::from_secs(300);
/// How often a proxied connection checks that the other node is still up and trusted.
pub const PROXY_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Other nodes whose names are resolved to learn from which address this machine reaches them.
pub const NEIGHBOURS_RESOLVED_MAX: usize = 3;
/// How often a node without a leader asks the node named by `join` for the members' addresses.
pub const DISCOVERY_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of one such request for addresses.
pub const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// A member that had no space to replace its identity file tries again after this long.
pub const IDENTITY_RETRY: Duration = Duration::from_secs(5);
/// Pieces in which checksums over a chunk are computed, so that no task computes for much longer than 100 us at a time.
pub const SUM_PIECE_BYTES: usize = 256 << 10;
/// Blocks of small chunks that are read with one request. They are copied and summed without a pause.
pub const READ_RUN_BLOCKS: u32 = 128;
/// Time between two readings of a node's load.
pub const LOAD_INTERVAL: Duration = Duration::from_millis(500);
/// The recent load covers this many intervals.
pub const RECENT_LOAD_INTERVALS: usize = 10;
/// The time in which a busy sender replaces an accepted image, apart from the round trip.
pub const PROMPT_ARRIVAL: Duration = Duration::from_millis(3);
/// A poll of a polling core that takes this long has found work.
pub const BUSY_POLL: Duration = Duration::from_micros(30);
const _: () = assert!(TURN_INPUTS_MAX <= QUEUED_INPUTS_MAX);
const _: () = assert!(CLIENT_BUFFER_BYTES >= UPLOAD_CREDIT_BYTES + DMA_BUFFER_BYTES as u64);
const _: () = assert!(LANE_BUFFER_BYTES > LANE_CREDIT_BYTES);
const _: () = assert!(SUM_PIECE_BYTES <= CHUNK_BYTES_MAX);
const _: () = assert!(STOP_TIMEOUT.as_millis() > 10 * REPLY_DRAIN_TIMEOUT.as_millis());
