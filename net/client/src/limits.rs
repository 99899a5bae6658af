//! Bounds of the client: how long it waits, how often it tries, how much it keeps.

use proto::time::micros;
use std::time::Duration;

use proto::limits::{CHUNK_BYTES_MAX, RECEIVED_WAIT_MS_MAX};

/// Body bytes a receiver permits ahead of what it has taken. Eight chunks keep a fast network busy while one is stored.
pub(crate) const INBOX_CREDIT_BYTES: u64 = 8 << 20;
/// A receiver raises its credit when this much of it is used up, so that small images do not cost a frame each.
pub(crate) const INBOX_CREDIT_STEP_BYTES: u64 = INBOX_CREDIT_BYTES / 4;
/// Images a receiver takes before the first of them is reported stored; beyond it, no more credit is given.
pub(crate) const INBOX_UNSTORED_MAX: usize = 256;
/// Images that a receiver remembers at least, to recognise them when they come again. With so many unconfirmed
/// acknowledgements, a receiver that writes files waits for confirmations.
pub const INBOX_RECORD_PLACES: u64 = 1024;
/// Names that are tried for the file of one image while other files have them.
pub const FILE_NAMES_TRIED_MAX: u32 = 100;
/// How long a receiver waits to hear when an image was accepted. Then it fetches the image again.
pub(crate) const ACCEPTANCE_TIMEOUT: Duration = Duration::from_secs(10);
/// Images whose files are synced together. Each is an open file until then. A node delivers three times as many ahead.
pub(crate) const BATCH_IMAGES_MAX: usize = 128;
/// No further image joins a batch of this many bytes.
pub(crate) const BATCH_BYTES_MAX: u64 = 32 << 20;
/// How long a batch waits for its next image.
pub(crate) const BATCH_LINGER: Duration = Duration::from_millis(2);
/// After this long, a call begins no further batch.
pub(crate) const BATCHES_TIME_MAX: Duration = Duration::from_millis(250);
/// From this many files on, their whole filesystem is synced with `syncfs`.
pub(crate) const SYNC_TOGETHER_FILES_MIN: usize = 16;
/// `syncfs` is not used while the machine has more dirty bytes than this: most belong to other programs.
pub(crate) const SYNC_TOGETHER_DIRTY_BYTES_MAX: u64 = 3 * BATCH_BYTES_MAX;
/// Files that are synced at the same time.
pub(crate) const SYNC_THREADS_MAX: usize = 8;
/// Acknowledgements leave at most this often; those between are covered by the next one.
pub(crate) const ACK_GAP: Duration = Duration::from_millis(2);
/// First wait after a failure; it doubles with each further one.
pub(crate) const BACKOFF_FIRST: Duration = Duration::from_millis(20);
/// Longest wait after a failure.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// A quiet connection is pinged after this time.
pub(crate) const PING_AFTER: Duration = Duration::from_millis(1_500);
/// A connection that stays silent for this long after a ping is given up: its machine may have lost power.
pub(crate) const SILENCE_FIRST: Duration = Duration::from_millis(1_250);
/// The network may just be slow, so the client waits twice as long the next time, and at most this long.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(6);
/// After this long without a silent node, the limit returns to `SILENCE_FIRST`.
pub(crate) const SILENCE_FORGOTTEN_AFTER: Duration = Duration::from_secs(600);
/// Each wait for a node is longer by so many round trips: a lost packet takes several to be repeated.
pub(crate) const TIMEOUT_ROUND_TRIPS: u32 = 12;
/// The most that round trips add to a wait.
pub(crate) const TIMEOUT_ADDED_MAX: Duration = Duration::from_secs(20);
/// An upload counts as slow if the node's last keepalive came at most so long before its last message.
pub(crate) const KEEPALIVE_RECENT: Duration = Duration::from_secs(3);
/// A driver reports at most this often that bytes move.
pub(crate) const PROGRESS_GAP: Duration = Duration::from_millis(50);
/// A step of an attempt to connect is given up after this time.
pub const CONNECT_MAX: Duration = Duration::from_secs(3);
/// Replaces `CONNECT_MAX` while another node has not been tried yet.
pub(crate) const CONNECT_FIRST_MAX: Duration = Duration::from_secs(1);
/// Replaces `CONNECT_MAX` for one of `CONNECT_SLOW_EVERY` unanswered attempts in a row: the network may be congested.
/// No step takes longer.
pub const CONNECT_SLOW_MAX: Duration = Duration::from_secs(12);
/// See `CONNECT_SLOW_MAX`.
pub(crate) const CONNECT_SLOW_EVERY: u32 = 5;
/// The next address of a name is tried after this time, beside those that have not answered yet.
pub(crate) const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);
/// Once an address of a name has refused the client, the others get this long, and more on a slow network.
pub(crate) const OTHER_ADDRESSES_WAIT: Duration = Duration::from_secs(2);
/// Addresses that are tried at a time.
pub(crate) const ADDRESSES_AT_ONCE_MAX: usize = 32;
/// Another cluster has this long to say whether it knows a receiver.
pub(crate) const OTHER_CLUSTER_DEADLINE: Duration = Duration::from_secs(10);
/// A sender whose receivers no cluster knows looks for them again after this time.
pub(crate) const CHOOSE_AGAIN: Duration = Duration::from_secs(2);
/// A process warns of the same foreign node again after this time.
pub(crate) const FOREIGN_WARNING_INTERVAL: Duration = Duration::from_secs(600);
/// A sender repeats the `Begin` of an image that had no news for this long.
pub(crate) const ASK_AFTER: Duration = Duration::from_secs(6);
/// Images that a sender has under way at first.
pub(crate) const WINDOW_FIRST_IMAGES: u64 = 4;
/// Small images travel in bundles only while so many are under way or waiting, since a bundle takes one more hop.
pub(crate) const BUNDLE_CONCURRENT_IMAGES_MIN: usize = 3;
/// A bundle of up to so many may take all of a program's images. Smaller ones would cost more flushes than they gain.
pub(crate) const BUNDLE_UNDIVIDED_IMAGES_MAX: usize = 32;
/// How long a small image waits at most for others to join its bundle.
pub(crate) const BUNDLE_LINGER: Duration = Duration::from_millis(5);
/// How long the successors of accepted images are awaited.
pub(crate) const BUNDLE_REFILL: Duration = Duration::from_millis(1);
/// An image up to this size need not wake a sender that awaits it. Larger ones may fill a bundle by their bytes.
pub(crate) const QUIET_IMAGE_BYTES_MAX: u64 = 7 << 10;
/// Sessions for idempotency keys that a sender opens at a time, unless its window is wider.
pub(crate) const SESSION_OPENS_FIRST: usize = 32;
/// An image has queued if its acceptance takes this much longer than the quickest one.
pub(crate) const QUEUED_TIME: Duration = Duration::from_secs(1);
/// The cap on the quickest acceptance, which is the baseline for `QUEUED_TIME`.
pub(crate) const UNQUEUED_MAX: Duration = Duration::from_secs(3);
/// How often a sender checks its waits while something is to be tried again.
pub(crate) const SENDER_TICK: Duration = Duration::from_millis(10);
/// How often a sender checks for silence and deadlines while something is unfinished.
pub(crate) const SENDER_QUIET_TICK: Duration = Duration::from_millis(250);
/// A request without answer for this long is asked again, at another node. A node answers "no leader" sooner.
pub const REQUEST_RETRY: Duration = Duration::from_secs(7);
/// After this many transient refusals in a row, without a success between, another node is tried.
pub(crate) const REFUSALS_PER_NODE_MAX: u32 = 3;
/// A receiver whose home does not answer asks another node at least this often which node is the home now.
pub(crate) const HOME_POLL_MAX: Duration = Duration::from_millis(100);
/// A client believes an older ring than it knows once nodes have shown it nothing else for this long.
pub(crate) const HOME_INFO_UNCONFIRMED_MAX: Duration = Duration::from_secs(2);
/// A sender whose receivers change connects to the next one's home only for an image of this size. Any node takes
/// smaller ones.
pub(crate) const MOVE_FOR_BYTES: u64 = 4 << 20;
/// A busy sender pauses to move to a better node only when it has had its connection and its receiver for this long.
pub(crate) const MOVE_AFTER: Duration = Duration::from_secs(2);
/// A sender or worker that has left its first address tries it again after this time.
pub(crate) const FAILBACK_FIRST: Duration = Duration::from_secs(3);
/// The longest wait before a failback. An attempt stalls the client for a second if the address drops packets.
pub(crate) const FAILBACK_MAX: Duration = Duration::from_secs(120);
/// A client that has tried to leave a slow node makes no other attempt for this long.
pub(crate) const DEPARTURE_WAIT_FIRST: Duration = Duration::from_secs(3);
/// The longest such wait. An attempt stalls the client for a second if the address drops packets.
pub(crate) const DEPARTURE_WAIT_MAX: Duration = Duration::from_secs(120);
/// A sender avoids a home that failed this often in a row.
pub(crate) const HOME_FAILURES_MAX: u32 = 3;
/// A sender tries an avoided home again after this time.
pub(crate) const HOME_RETRY: Duration = Duration::from_secs(30);
/// A receiver that asked for the end of its inbox while its home had no leader asks again after this time.
pub(crate) const END_RETRY: Duration = Duration::from_millis(200);
/// A receiver's name may be unknown at its home for this long after another node registered it.
pub(crate) const UNKNOWN_RECEIVER_GRACE: Duration = Duration::from_secs(2);
/// Images given to a session and not finished. Beyond it a submission is refused as busy.
pub(crate) const IMAGES_SUBMITTED_MAX: usize = 65_536;
/// Requests given to a request session and not answered.
pub(crate) const REQUESTS_MAX: usize = 4_096;
/// Images given to the blocking sender and not finished; beyond it `submit` waits.
pub(crate) const PENDING_IMAGES_MAX: usize = 4_096;
/// Body bytes that a relay has under way without being accepted, unless a single image is larger: if its cluster
/// disappears, the other one keeps them.
pub const RELAY_UNACCEPTED_BYTES_MAX: u64 = 64 << 20;
/// Longest wait of a relay after refusals.
pub const RELAY_WAIT_MAX: Duration = Duration::from_secs(30);
/// A relay that cannot reach the other cluster asks for help each time this passes.
pub const RELAY_STUCK_AFTER: Duration = Duration::from_secs(10);
/// Requests and replies that a shared connection handles before it sends what they caused.
#[cfg(feature = "tokio")]
pub(crate) const COMMANDS_MAX: usize = 64;
/// Commands and replies that a sender handles before it sends what they caused.
pub(crate) const SENDER_INPUTS_PER_FLUSH_MAX: usize = 64;
/// A receiver that has waited this long for its acknowledgements, while an image arrives slowly, opens its inbox again.
pub(crate) const FLUSH_REOPEN_AFTER: Duration = Duration::from_secs(3);
/// Delivery frames put aside while a receiver waits for its acknowledgements only.
pub(crate) const STASH_FRAMES_MAX: usize = 4_096;
/// A write that moves nothing for this long ends the connection: nodes always read what they gave credit for.
pub(crate) const WRITE_STALL_MAX: Duration = Duration::from_secs(10);
/// A session waits this long for a write. Then it keeps the rest in memory, at most its credit, and listens again.
pub(crate) const WRITE_WAIT_MAX: Duration = Duration::from_millis(100);
/// A chunk up to this size is copied and leaves with others: a copy costs less than a system call.
pub(crate) const BODY_COPIED_BYTES_MAX: usize = 16 << 10;
/// Bytes gathered before a write of small frames.
pub(crate) const WRITE_BUFFER_BYTES: usize = 64 << 10;
/// Bytes of an image that are read at once for its checksums.
pub(crate) const CHECKSUM_PIECE_BYTES: usize = 64 << 10;
/// Bytes that are decrypted at once.
pub(crate) const ENCRYPTED_BYTES_MAX: usize = 64 << 10;
/// Bytes that are encrypted before they are sent. Larger pieces save no more time. It is a little over a quarter of a
/// chunk, so that the head of a frame does not cost a call of its own.
pub(crate) const SENT_PIECE_BYTES: usize = 260 << 10;
/// Bytes asked of the socket by one read, bodies apart.
pub(crate) const READ_BUFFER_BYTES: usize = 64 << 10;
/// The read buffer's size until a read has filled it. Many connections only ever get a few bytes at once.
pub(crate) const READ_BUFFER_BYTES_FIRST: usize = 1 << 10;
/// An async sender computes the checksum of a larger image on another thread.
pub(crate) const CHECKSUM_INLINE_BYTES_MAX: u64 = 256 << 10;
/// A sealed image up to this size waits in memory.
pub(crate) const SEALED_MEMORY_BYTES_MAX: usize = 1 << 20;
/// Lists of receivers whose public keys a sender remembers.
pub(crate) const SEALS_KNOWN_MAX: usize = 256;
/// What was sent under an idempotency key is remembered for this long: longer than clusters do by default.
pub(crate) const SEALED_CACHE_TTL: Duration = Duration::from_secs(30 * 86_400);
/// Addresses whose last problem an error reports.
pub(crate) const ADDRESS_ERRORS_MAX: usize = 16;
/// Default time without progress after which an image or a request is given up.
pub(crate) const DEADLINE_DEFAULT: Duration = Duration::from_secs(60);
/// A probe without answer for this long ends its load.
pub const PROBE_ANSWER_MAX: Duration = Duration::from_secs(20);
/// After a probe was refused for now, a load sends no new one for this long.
pub const PROBE_REFUSED_WAIT: Duration = Duration::from_millis(10);
/// Probes a load keeps in flight at most.
pub const PROBES_IN_FLIGHT_MAX: usize = 16_384;

const _: () = assert!(INBOX_CREDIT_BYTES >= 2 * CHUNK_BYTES_MAX as u64);
const _: () = assert!(INBOX_CREDIT_STEP_BYTES + CHUNK_BYTES_MAX as u64 <= INBOX_CREDIT_BYTES);
const _: () = assert!(micros(BACKOFF_FIRST) <= micros(BACKOFF_MAX) && micros(PING_AFTER) < micros(SILENCE_MAX));
/// A node answers `ClientRequest::Received` before it counts as silent.
const _: () = assert!((RECEIVED_WAIT_MS_MAX as u64 + 1000) * 1000 < micros(REQUEST_RETRY));

/// How often a receiver that stands by asks for its turn.
pub(crate) const STANDBY_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A receiver that gets a large image, and so has nothing to say, still speaks this often. One that stands by would
/// replace it after twice this time.
pub(crate) const RECEIVER_PING_INTERVAL: Duration = Duration::from_secs(5);
/// How often a worker looks whether its lease must be renewed. The shortest lease lasts a second.
pub const RENEWAL_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long one request for a lease waits at the leader.
pub(crate) const LEASE_WAIT: Duration = Duration::from_secs(1);

/// Outputs of one job that are under way together.
pub(crate) const OUTPUTS_AT_ONCE_MAX: usize = 1024;
/// Their bytes. Sealing makes a copy of each.
pub(crate) const OUTPUT_BYTES_AT_ONCE_MAX: u64 = 16 << 20;
/// So many outputs may be under way whatever their bytes. The sealed copy of a large one waits in a file.
pub(crate) const LARGE_OUTPUTS_AT_ONCE_MAX: usize = 16;
/// The pause before a result is offered again to a receiver that is full.
pub(crate) const RESULT_PAUSE: Duration = Duration::from_millis(250);
/// The pause before a worker retries anything else.
pub(crate) const WORKER_PAUSE: Duration = RESULT_PAUSE;
/// After so long without an answer, a worker that retries for ever checks whether it should stop. A node gives up on
/// its leader sooner.
pub(crate) const WORKER_DEADLINE: Duration = Duration::from_secs(6);
/// How often a worker logs again what it is waiting for.
pub(crate) const WORKER_WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Time for a program to end an overdue job by itself, with a better reason.
pub(crate) const HUNG_GRACE: Duration = Duration::from_millis(500);
/// How long a suspected poison image waits for other jobs, and then how long they wait for it.
pub(crate) const EXCLUSIVE_WAIT_MAX: Duration = Duration::from_secs(10);
/// A worker slows down when so many images in a row have failed.
pub(crate) const SLOWDOWN_AFTER_FAILURES: u32 = 8;
/// The first pause of a slowed worker; each further one is twice as long.
pub(crate) const SLOWDOWN_PAUSE_FIRST: Duration = Duration::from_millis(500);
/// The longest pause of a slowed worker.
pub(crate) const SLOWDOWN_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The lowest limit of a sender's rate, in bytes a second. Below it, a node would take the sender for dead.
pub const RATE_MIN: u64 = 8 << 10;
/// A sender with a limited rate writes this often in a second.
pub(crate) const RATE_STEPS: u64 = 50;

/// Images that a worker leases at once, unless it is told otherwise.
pub const PREFETCH: u32 = 64;
/// A worker leases no more images than its function handles in this time.
pub(crate) const PREFETCH_TIME: Duration = Duration::from_millis(250);
/// A folder's batch should take about this long. So a slow disk or connection keeps few images from other workers.
pub(crate) const STORED_BATCH_TIME: Duration = Duration::from_millis(500);
/// Bytes that a worker fetches ahead.
pub(crate) const PREFETCH_BYTES_MAX: u64 = 8 << 20;
/// Images that wait behind a job go back to the pool once that has taken so long.
pub(crate) const PREFETCH_HOLD_MAX: Duration = Duration::from_secs(1);
/// Jobs of a worker whose end is not committed yet.
pub(crate) const DEFERRED_JOBS_MAX: usize = 128;
/// Bytes of the results of deferred jobs.
pub(crate) const DEFERRED_BYTES_MAX: u64 = 16 << 20;
/// How long an image that is done waits for others to share its record.
pub(crate) const DONE_DELAY: Duration = Duration::from_millis(50);
/// How often a worker asks for more images while its batch is not full.
pub(crate) const BATCH_POLL_INTERVAL: Duration = Duration::from_millis(10);
