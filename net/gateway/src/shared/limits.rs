//! The gateway's limits and timeouts. Those for threads, memory and pools apply to the smallest gateway; `sizes` and
//! `budgets` scale them up.

use std::time::Duration;

/// Threads that serve connections.
pub const THREADS: usize = 2;
/// Threads for files and reports.
pub const BLOCKING_THREADS: usize = 512;
/// The largest gateway is so many times the smallest.
pub const SCALE_MAX: usize = 32;
/// The largest gateway has this many times the connections of the smallest.
pub const CONNECTION_SCALE_MAX: usize = 4;
/// Memory for each multiple of the smallest gateway. It covers full buffers and pools, and a share of the S3 index.
pub const SCALE_BYTES: u64 = 512 << 20;
/// Connections that are served at the same time. With full buffers and TLS, each takes about 70 KiB.
pub const CONNECTIONS_MAX: usize = 2048;
/// Further connections that may only probe, or get 503.
pub const SURPLUS_MAX: usize = 32;
/// Connections of other gateways that the node has passed on, and that are not served yet.
pub const HANDOVERS_MAX: usize = 64;
/// Bytes that a connection buffers in each direction. The head of a request must fit; nginx allows as much.
// A larger head gets 431.
pub const BUFFER_BYTES: usize = 32 << 10;
/// The buffer size of a few privileged connections. Their bodies need an eighth of the reads and wake-ups.
pub const LARGE_BUFFER_BYTES: usize = 256 << 10;
/// Connections that get a large buffer.
pub const LARGE_BUFFERS_MAX: usize = 32;
/// Bytes of an answer that wait in the kernel, beside those on their way.
pub const UNSENT_BYTES: u32 = 32 << 10;
/// How long a client may keep the gateway waiting while no byte moves. Proxies reuse an idle connection for up to 60 s.
// The connection is then closed, and an unfinished request body gets 408.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(65);
/// In a full gateway, a connection gives way to a new one after so long without a request.
pub const EVICT_IDLE_AFTER: Duration = Duration::from_secs(2);
/// In a full gateway, a connection that stalls in a body or a response is evicted after this long.
pub const EVICT_STALLED_AFTER: Duration = Duration::from_secs(5);
/// How long a client may go on sending after its last answer.
pub const LINGER: Duration = Duration::from_secs(30);
/// The linger time after a head that is malformed or too long.
pub const LINGER_MALFORMED: Duration = Duration::from_millis(300);
/// The most bytes that a client may send during the linger time.
pub const LINGER_BYTES_MAX: u64 = 256 << 20;
/// The pause after a connection could not be accepted, mostly for lack of descriptors.
pub const ACCEPT_RETRY_DELAY: Duration = Duration::from_secs(1);
/// How often the files of certificates are read.
pub const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// How long a browser may remember the answer to a preflight.
pub const PREFLIGHT_AGE: Duration = Duration::from_secs(600);
/// How long a node may take to say what it knows itself.
pub const LOCAL_QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a probe waits for the node. Kubernetes gives a probe one second.
pub const PROBE_TIMEOUT: Duration = Duration::from_millis(700);
/// How long a node may take to admit or refuse a key. It waits 2 s for a leader before it says that it has none.
pub const KEY_CHECK_TIMEOUT: Duration = Duration::from_secs(4);
/// Probes within this time share one answer of the node.
pub const READY_FRESH: Duration = Duration::from_millis(200);
/// The oldest answer that a probe still uses while the node is slow.
pub const READY_STALE: Duration = Duration::from_secs(5);
/// A gateway without a node probes at most this many configured nodes, and this many voters.
pub const PROBE_NODES_MAX: usize = 7;
/// Images that are being sent at the same time; more get 503.
pub const UPLOADS_MAX: usize = 256;
/// An image counts against the send window with at least this much, since it also costs messages and a write.
pub const WINDOW_IMAGE_BYTES_MIN: u64 = 16 << 10;
/// An image counts with at most this much: a connection has no more in flight.
pub const WINDOW_IMAGE_BYTES_MAX: u64 = proto::limits::UPLOAD_CREDIT_BYTES;
/// Against a far smaller image, it counts with at most this much.
pub const WINDOW_LARGER_IMAGE_BYTES_MAX: u64 = 512 << 10;
/// The initial size of the send window.
pub const WINDOW_INITIAL_BYTES: u64 = 32 * WINDOW_IMAGE_BYTES_MIN;
/// The smallest size of the send window.
pub const WINDOW_MIN_BYTES: u64 = 8 * WINDOW_IMAGE_BYTES_MIN;
/// The send window shrinks if images take this much longer than the quickest one of their size.
pub const WINDOW_QUEUE_TIME: Duration = Duration::from_secs(1);
/// The cap on that quickest time.
pub const WINDOW_BASE_LATENCY_MAX: Duration = Duration::from_secs(3);
/// While large images exceed the send window, it is up to this wide for smaller ones.
pub const WINDOW_BESIDE_LARGE_BYTES_MAX: u64 = 4 << 20;
/// Waiting images that another one may pass. This bounds the work for each change of the window.
pub const WINDOW_PASSED_MAX: usize = 128;
/// Idle senders whose use of the window is remembered.
pub const WINDOW_IDLE_SENDERS_MAX: usize = 4096;
/// An image stops counting against the send window after this long without progress.
pub const WINDOW_STALL_MIN: Duration = Duration::from_secs(3);
/// Replaces `WINDOW_STALL_MIN` on the slowest line.
pub const WINDOW_STALL_MAX: Duration = Duration::from_secs(20);
/// How often the progress of images in flight is checked.
pub const WINDOW_TICK: Duration = Duration::from_millis(250);
/// An image waits so long for the send window. Uploading it again costs more than waiting, but SDKs and proxies give
/// up after 60 s.
pub const WINDOW_WAIT_MIN: Duration = Duration::from_secs(50);
/// It waits a second more for so many of its bytes, since large images take turns.
pub const WINDOW_WAIT_BYTES_PER_SECOND: u64 = 1 << 20;
/// The longest wait for the send window.
pub const WINDOW_WAIT_MAX: Duration = Duration::from_secs(600);
/// Images that are sent from a file at the same time. Each has a connection of its own, which needs memory for a chunk.
pub const BUFFERS_MAX: usize = 48;
/// Chunks that are fetched at the same time.
pub const FETCHES_MAX: usize = 32;
/// Bytes of images that all requests together keep in memory.
pub const BODY_MEMORY_BYTES: usize = 32 << 20;
/// The last part of that memory is only for buffers of up to `SMALL_BODY_BYTES_MAX`, so that a backlog of large images
/// cannot take it all.
pub const SMALL_BODIES_RESERVE_BYTES: usize = 2 << 20;
/// See `SMALL_BODIES_RESERVE_BYTES`.
pub const SMALL_BODY_BYTES_MAX: usize = 128 << 10;
/// Bytes of an image that every gateway keeps in memory. A larger one may wait in a file.
pub const MEMORY_BYTES_MAX: usize = 1 << 20;
/// The counterpart of `MEMORY_BYTES_MAX` in the largest gateway.
pub const BODY_BYTES_MAX: usize = 16 << 20;
/// Concurrent writes to body files. They share one disk, and each takes a thread, which keeps memory of its own.
pub const WRITES_MAX: usize = 4;
/// Bytes of the S3 documents that are being read.
pub const DOCUMENTS_BYTES: usize = 32 << 20;
/// Bytes of all indexes by which the S3 API finds images.
pub const INDEX_BYTES: usize = 512 << 20;
/// The counterpart of `INDEX_BYTES` in the largest gateway.
pub const INDEX_BYTES_MAX: usize = 16 * INDEX_BYTES;
/// Bytes that are written to a body file at once.
pub const WRITE_BYTES: usize = 256 << 10;
/// How often the reserve file for bodies is refilled.
pub const RESERVE_REFILL_INTERVAL: Duration = Duration::from_secs(1);
/// The disk space that bodies leave free in a gateway without a node.
pub const DISK_RESERVE_BYTES: u64 = 256 << 20;
/// Resumable uploads that are not finished.
pub const RESUMABLE_MAX: usize = 1024;
/// A resumable upload that makes no progress for this long is dropped.
pub const RESUMABLE_IDLE: Duration = Duration::from_secs(24 * 3600);
/// How often a relayed request checks whether the silent node at its other end is still up.
pub const RELAY_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Keys that are remembered, each with its connections: half as many as the gateway serves connections, and at most so many. The
/// one unused for the longest is forgotten first.
// A large gateway scales this, up to 4,096. A forgotten key reconnects with its next request.
pub const CALLERS_MAX: usize = 1024;
/// The fewest keys that are remembered.
pub const CALLERS_MIN: usize = 64;
/// Senders that are remembered for each key; as many again for images with idempotency keys.
pub const SENDERS_MAX: usize = 64;
/// A session that carries so many images at a time is busy: a larger gateway sends further ones through other cores.
pub const IMAGES_PER_SESSION: usize = 32;
/// Senders of all keys together, beside the first of each.
pub const SENDERS_SPARE: usize = 3072;
/// Query connections of all keys together, beside the first of each.
pub const CLIENTS_SPARE: usize = 1024;
/// Connections of one key for queries. Each query takes the least busy one.
pub const QUERY_CONNECTIONS_MAX: usize = 16;
/// Connections of one key for requests that wait at a node.
pub const WAIT_CONNECTIONS_MAX: usize = 128;
/// A further wait connection is opened when each carries this many requests.
pub const WAITS_PER_CONNECTION: usize = 128;
/// Chunks that one key fetches at the same time. A node refuses more.
pub const FETCHES_PER_KEY: usize = 16;
/// Descriptors for waiting receivers and workers. A claim takes two, any other wait takes one.
pub const WAITING_MAX: usize = 32_768;
/// How long the text of the gateway's own key file is cached.
pub const KEY_FILE_TTL: Duration = Duration::from_millis(20);
/// An image gives up its admission permit once the cluster has taken this long for it.
pub const ADMISSION_HOLD_SENDING: Duration = Duration::from_millis(250);
/// An image gives up its admission permit once its body has taken this long. On a busy machine, all admitted bodies
/// must arrive within this time.
pub const ADMISSION_HOLD_READING: Duration = Duration::from_millis(100);
/// After this long, a body is read without an admission permit. It then tends to spill to a file, which slows a busy
/// gateway further.
pub const ADMISSION_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a request waits for the cluster.
pub const CLUSTER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the cluster's size limit for images is cached, and likewise that it admits a key.
pub const LIMIT_TTL: Duration = Duration::from_secs(1);
/// How long an event stream reports fetched images without checking the key again.
pub const RIGHTS_TTL: Duration = Duration::from_millis(500);
/// Images in one answer, unless the request says otherwise. Also the most.
pub const LIST_MAX: usize = 256;
/// Bytes of names and details after which a list ends. JSON may need six times as many, and the modules read 4 MiB.
pub const LIST_TEXT_BYTES_MAX: usize = 512 << 10;
/// Pages of an inbox that one request searches for labels. The next request continues.
pub const LIST_PAGES_MAX: usize = 16;
/// How long a node waits for a new image of an inbox that somebody watches.
pub const WATCH_WAIT: Duration = Duration::from_secs(4);
/// The pause before a failed long poll is retried.
pub const WATCH_RETRY_DELAY: Duration = Duration::from_millis(300);
/// The least time between two polls of the cluster for a stream of events.
pub const EVENTS_GAP: Duration = Duration::from_millis(1);
/// The least time between two polls for a claim. Its receiver lists and acknowledges after each event, and a key may
/// make 100 changes a second.
pub const CLAIM_GAP: Duration = Duration::from_millis(25);
/// Bytes of a JSON document in a request.
pub const JSON_BYTES_MAX: usize = 4096;
/// A sender that is unused for so long gets a new session.
pub const SENDER_IDLE: Duration = Duration::from_secs(3600);
/// Bytes of an `Idempotency-Key`.
pub const KEY_BYTES_MAX: usize = 255;
/// The longest wait of a request for a lease. Proxies cut requests that are silent for a minute.
pub const LEASE_WAIT_MS_MAX: u32 = 20_000;
/// Queries to a node for one search. The next request continues.
pub const SEARCH_STEPS_MAX: usize = 16;
/// Matches that one request plans to erase, if it must know all of them.
pub const ERASURE_MATCHES_MAX: usize = 100_000;
/// A request of a replay begins no further work after this long.
pub const REPLAY_STEP: Duration = Duration::from_secs(1);
/// Bytes of a replay request's body. By default, nginx passes as many.
pub const REPLAY_BODY_BYTES_MAX: usize = 1 << 20;
/// Runs of neighbouring places in a replay. They must fit into that body.
pub const REPLAY_RUNS_MAX: usize = 100_000;
/// Places that the body may name, beside their runs.
pub const REPLAY_PLACES_MAX: usize = 32_768;
/// Processes that decode images at the same time.
pub const DECODERS_MAX: usize = 2;
/// The memory needed for each further decoder.
pub const DECODER_BYTES: u64 = 2 << 30;
/// A decoder is killed after this long, even if it got no processor time.
pub const DECODE_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes of one thumbnail. Even pure noise at the largest size has fewer.
pub const THUMBNAIL_BYTES_MAX: u64 = 8 << 20;
/// Bytes of the thumbnails that are kept.
pub const THUMBNAILS_BYTES_MAX: usize = 32 << 20;
/// Bytes of a key file with which somebody signs in.
pub const KEY_FILE_BYTES_MAX: u64 = 16 << 10;
/// Sign-ins with a key file that are tried at the same time.
pub const SIGN_INS_MAX: usize = 4;
/// Bytes of a request with several images.
pub const BUNDLE_BYTES_MAX: u64 = 16 << 20;
/// Bytes of the list in such a request.
pub const BUNDLE_LIST_BYTES_MAX: usize = 1 << 20;
/// How long one image of a bundle may take. This ends before the sender gives the image up, which would let the next
/// ones overtake it.
pub const BUNDLE_IMAGE_TIMEOUT: Duration = Duration::from_secs(CLUSTER_TIMEOUT.as_secs() * 2 / 3);
