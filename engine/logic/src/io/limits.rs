//! Bounds of what a shard keeps and does. The bounds of the protocols are in `proto::limits`.

use std::time::Duration;

use proto::limits::SESSION_WINDOW;
use proto::time::micros;

/// Upper bound for terms, indexes, rounds, segments, signatures, births and other counters on disk. A larger value is
/// damage, since no counter gets there. So sums with decoded values cannot overflow.
pub const POSITION_MAX: u64 = 1 << 62;
/// Upper bound for terms and indexes that peers send, and for those in a log at start. No process runs long enough to
/// count from here to `POSITION_MAX`, so whatever it writes can be read again.
pub const POSITION_START_MAX: u64 = POSITION_MAX / 2;

/// How far a message of another node may raise the term. A node that was away for years needs less; without this bound,
/// one message could use up all terms.
pub const TERM_JUMP_MAX: u64 = 1 << 32;

/// Time between two `Input::Tick`.
pub const TICK: Duration = Duration::from_millis(50);
/// Silence after which a node is marked down, and after which a node without leader stops serving as home. Distant
/// nodes get more.
pub const DOWN_AFTER: Duration = Duration::from_millis(600);
/// A node that has had no leader for this long sends its clients elsewhere at once. An election takes less.
pub const ISOLATED_AFTER: Duration = Duration::from_millis(2_500);
/// A node pauses when its disk has finished no write for this long, so that others take its place.
pub const DISK_HANG_TIMEOUT: Duration = Duration::from_secs(2);
/// A node can be slow if its disks or pauses typically hold it up for this long (`io::lag`).
pub const SLOW_LAG: Duration = Duration::from_millis(30);
/// A node is slow only if most nodes lag less by this factor.
pub const SLOW_FACTOR: u64 = 4;
/// A node is avoided once it has been slow for this long.
pub const SLOW_AFTER: Duration = Duration::from_secs(2);
/// A node has recovered once it has not been half as slow for this long. Each relapse doubles the time.
pub const RECOVERED_AFTER: Duration = Duration::from_secs(10);
/// The upper bound of the doubled `RECOVERED_AFTER`. A node that has stayed fast for as long starts afresh.
pub const RECOVERED_AFTER_MAX: Duration = RECOVERED_AFTER.saturating_mul(32);
/// While a node is avoided, every log gets an entry this often, so that the disks can be compared without load.
pub const SLOW_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A smaller lag changes no judgement, and is not reported.
pub const LAG_MIN: Duration = Duration::from_micros(micros(SLOW_LAG) / SLOW_FACTOR);
/// A node can be far away if most of its round trips take this long.
pub const FAR_DELAY: Duration = Duration::from_millis(10);
/// A node is marked as far away after this long. If all paths become longer, nodes notice that up to 5 s apart.
pub const FAR_AFTER: Duration = Duration::from_secs(6);
/// A shorter round trip changes no judgement, and is not reported.
pub const DELAY_MIN: Duration = Duration::from_micros(micros(FAR_DELAY) / SLOW_FACTOR / 2);
/// A reported lag counts for this long.
pub const LAG_TTL: Duration = REPORT_INTERVAL.saturating_mul(3);
/// A disk that writes this fast is busy, not slow, however long its queue is.
pub const DISK_BYTES_PER_SECOND_MIN: u64 = 50 << 20;
/// The lag that a node reports while its network port is slow, or its link flaps.
pub const NETWORK_LAG: Duration = Duration::from_secs(5);
/// The write to a holder is hedged after this long at the earliest.
pub const HEDGE_AFTER: Duration = Duration::from_millis(100);
/// A holder is hedged only after this many times its usual latency, and that of the image's other holders.
pub const HEDGE_FACTOR: u32 = 4;
/// After a hedge, the ingest prefers other holders for this long.
pub const HEDGED_AVOID_TIME: Duration = Duration::from_secs(1);

const _: () = assert!(micros(LAG_TTL) < micros(SLOW_AFTER) && micros(SLOW_PROBE_INTERVAL) < micros(RECOVERED_AFTER));
/// Seconds after which a node that is down counts as gone, if nobody chose another time.
pub const GONE_AFTER_S: u32 = 900;
/// Time between the leader's checks for nodes that are gone and images that lack a copy.
pub const COPY_SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// Undelivered images that the leader looks through per tick for those that lack a copy.
pub const COPY_SCAN_IMAGES_MAX: usize = 1024;
/// A node that lost bytes, or had no space for them, gets no new copies for this long.
pub const COPY_AVOID_TIME: Duration = Duration::from_secs(30);
/// Bytes per second of new copies that each node still gets, on average, when senders keep it busy.
pub const COPY_BYTES_PER_SECOND: u64 = 32 << 20;
/// Inbox entries handed to a delivering core at once.
pub const INBOX_PULL_ENTRIES: usize = 64;
/// Images sent to a receiver and not yet acknowledged. Bounds the queue for a receiver that does not read. One that
/// syncs files together keeps one batch, writes the next, and needs a third one on its way.
pub const DELIVERY_WINDOW: u64 = 384;
/// Images sent to a relay whose acknowledgement is not committed. One less than the window of its session.
pub const RELAY_WINDOW: u64 = SESSION_WINDOW - 1;
/// How long a node sends an outbox whose home cannot reach the other cluster, unless it is asked again.
pub const RELAY_HELP_TIME: Duration = Duration::from_secs(30);
/// How many nodes an outbox's home asks for help.
pub const RELAY_HELPERS: usize = 2;
/// Chunks of one receiver being read ahead of sending.
pub const READ_AHEAD_CHUNKS: usize = 4;
/// Bytes of small images that are read at once for one receiver.
pub const READ_AHEAD_BYTES: u64 = 2 << 20;
/// A chunk stays in the cache for this long at most.
pub const CACHE_TTL: Duration = Duration::from_secs(30);
/// Requests to the leader that one core has open; more are answered "busy".
pub const REQUESTS_MAX: usize = 65_536;
/// A request without an answer is sent again after this long.
pub const REQUEST_RETRY: Duration = Duration::from_secs(1);
/// A client's own request (register, session, probe) is answered "no leader" after this long.
pub const REQUEST_DEADLINE: Duration = Duration::from_secs(5);
/// Uploads that one core passes on as ingest.
pub const INGEST_UPLOADS_MAX: usize = 16_384;
/// With more than half of `INGEST_UPLOADS_MAX` in use, an upload whose sender is silent for this long ends.
pub const IDLE_TIMEOUT_UNDER_LOAD: Duration = Duration::from_secs(10);
/// The part of `INGEST_UPLOADS_MAX` that one client may have.
pub const UPLOADS_PER_CLIENT_MAX: usize = INGEST_UPLOADS_MAX / 4;
/// A small image joins a batch if so many others pass through its core. With fewer, the further hop would not pay.
pub const BATCH_CONCURRENT_UPLOADS_MIN: usize = 2;
/// A bundle that lacks copies after this time dissolves, so that a late holder can be hedged or replaced.
pub const BUNDLE_STORING_MAX: Duration = HEDGE_AFTER;
/// Any bundle dissolves after this time, at its ingest and its holders. So every later timeout finds ordinary uploads.
pub const BUNDLE_AGE_MAX: Duration = Duration::from_millis(400);
const _: () = assert!(micros(BUNDLE_AGE_MAX) + micros(TICK) <= micros(REPORT_INTERVAL));
/// When so many images are accepted together, their senders hear it before the core goes on (`Effect::Yield`). For
/// fewer, the system calls would take longer than the work that they pass.
pub const YIELD_IMAGES_MIN: usize = 12;
/// Bytes of images that one client may have on their way through a core without being accepted.
pub const UNACCEPTED_BYTES_MAX: u64 = 2 << 30;
/// The time in which `UNACCEPTED_BYTES_MAX` of a client's abandoned bytes are forgotten.
pub const ABANDONED_DECAY: Duration = Duration::from_secs(3_600);
/// Queries that one client may ask a core, on average. Twice as many may come at once.
pub const QUERIES_PER_SECOND: u64 = 500;
/// Refusals that one client may cause at a core, on average, before it is throttled.
pub const REFUSALS_PER_SECOND: u64 = 1000;
/// Repeated or invalid `Begin`s that one client may send. A client that reconnects resumes all of its uploads at once.
pub const REPEATED_BEGINS_PER_SECOND: u64 = UPLOADS_PER_CLIENT_MAX as u64 / 2;
/// Changes that one client may ask for, beside images: each costs a record in every node's log.
pub const RECORDS_PER_SECOND: u64 = 100;
/// Image bytes that a core sends to all its receivers before they have taken some.
pub const DELIVERING_BYTES_MAX: u64 = 256 << 20;
/// The smallest share of one receiver, however many there are: a client raises its credit when it has taken 2 MiB.
pub const DELIVERING_SHARE_MIN: u64 = 3 << 20;
/// Images that may wait for one receiver, unless somebody chose another number.
pub const INBOX_IMAGES_MAX: u64 = 100_000;
/// Bytes that may wait for one receiver, unless somebody chose another number.
pub const INBOX_BYTES_MAX: u64 = 1 << 40;
/// Images of which one core has only a part.
pub const PARTIAL_IMAGES_MAX: usize = 16_384;
/// Time between two scans of a core's undecided images.
pub const UNDECIDED_SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// Images that the leader keeps because they are not decided.
pub const UNDECIDED_MAX: usize = 65_536;
/// Remote receivers with a full inbox that the leader remembers.
pub const REMOTE_FULL_MAX: usize = 65_536;
/// The leader lets one image for such a receiver through after this long, to find out whether there is space again.
pub const REMOTE_FULL_RETRY: Duration = Duration::from_secs(5);
/// Different images under one id that are asked for at the same time.
pub const INTENTS_PER_IMAGE_MAX: usize = 4;
/// Earlier connections that hear the outcome of an image which another one continues.
pub const DISPLACED_MAX: usize = 16;
/// The leader forgets an ingest's intent for an image after this long without a repetition.
pub const INTENT_TTL: Duration = REQUEST_RETRY.saturating_mul(5);
/// An image that nobody asks for is refused after this long if later images of its session wait for it.
pub const WITHDRAW_AFTER: Duration = Duration::from_secs(20);
/// The same while the bytes of later images are still arriving.
pub const WITHDRAW_AFTER_MAX: Duration = Duration::from_secs(600);
/// Receivers whose home a core looks up at once after a change of the ring.
pub const HOME_CHECKS_MAX: usize = 256;
/// Client connections of one core.
pub const CONNECTIONS_MAX: usize = 16_384;
/// Clients of one core whose keys the node does not know, and that wait until it has caught up with the leader.
pub const UNKNOWN_KEY_CLIENTS_MAX: usize = 256;
/// Least time between two read barriers for unknown keys: anybody can make a core ask, and each barrier is a record.
pub const UNKNOWN_KEY_QUERY_INTERVAL: Duration = Duration::from_millis(200);
/// A client with an unknown key is told to try again after this long.
pub const UNKNOWN_KEY_TIMEOUT: Duration = Duration::from_secs(2);
/// Names that core 0 looks through for one page of the inboxes that a key may read.
pub const LIST_SCAN_NAMES_MAX: usize = 65_536;
/// Images that core 0 looks at for one `Search` or `Preview`.
pub const SEARCH_IMAGES_MAX: usize = 2048;
/// A search ends early after this many bytes of paths and labels.
pub const SEARCH_BYTES_MAX: usize = 256 << 10;
/// Images that a query of history looks at in one step.
pub const HISTORY_SCAN_IMAGES_MAX: usize = 4096;
/// Pages of descriptions that a query of history reads for one answer.
pub const HISTORY_SCAN_READS_MAX: usize = 32;
/// Images that one change of history deletes.
pub const TRIM_IMAGES_MAX: u64 = 512;
/// An upload or holder that shows no progress for this long is tried elsewhere.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Chunks that a holder has not confirmed for this long are sent again.
pub const RETRANSMIT_TIMEOUT: Duration = Duration::from_secs(1);
/// This many uploads at the front of a connection retransmit their requests and queries. The others are *quiet*.
pub const FRONT_UPLOADS: usize = 4;
/// How many of a core's requests to open or end a session are retransmitted.
pub const FRONT_SESSIONS: usize = 4;
/// Retransmissions of one core in a tick, beside the earned ones.
pub const RETRANSMITS_PER_TICK: usize = 4;
/// While images are being accepted, a core retransmits one upload in this time, beside the earned ones.
pub const RETRANSMIT_SPACING: Duration = Duration::from_millis(250);
/// Further retransmissions that a connection earns when one gets an image accepted.
pub const RETRANSMITS_EARNED: usize = 2;
/// Any upload retransmits after this long at the latest, so that neither a holder nor the leader takes it for
/// abandoned.
pub const QUIET_TIME_MAX: Duration = Duration::from_secs(20);
const _: () = assert!(micros(QUIET_TIME_MAX) < micros(INTENT_TTL) + micros(WITHDRAW_AFTER));
/// The sender of a quiet upload hears of it this often. It would begin again after twice as long.
pub const QUIET_PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
/// The longest extension of a wait for an answer while other bytes move on its lane.
// A holder that still stores older images counts as busy for this long, and no other node is chosen in its place.
pub const BACKLOG_WAIT_MAX: Duration = Duration::from_secs(60);
/// Round trips by which the waits for a distant node are longer than on a local network.
pub const SLACK_ROUND_TRIPS: u64 = 4;
/// The upper bound of that extension, in ticks.
pub const SLACK_TICKS_MAX: u8 = 30;
/// Replaces that bound behind a long queue, while images still move to or from the other node.
pub const MOVING_SLACK_TICKS: u8 = 100;
/// Ticks for which one `Input::PortOverrun` holds.
pub const OVERRUN_TICKS: u8 = 4;
/// A leader that hears nobody has stepped down within so many ticks: two election timeouts with all their slack.
pub const CONGESTION_KEPT_TICKS: u8 = 2 * (10 + SLACK_TICKS_MAX);
/// From this queueing delay on, a node waits longer for the one behind the queue.
pub const QUEUE_SLACK_DELAY_MIN: Duration = Duration::from_millis(25);
/// It waits this many times that delay: about two of TCP's retransmission timeouts, which grow with the delay.
pub const QUEUE_SLACK_FACTOR: u64 = 16;
/// The distance of a node is the shortest of so many round trips, so that a pause or a queue does not count.
pub const ROUND_TRIPS_KEPT: usize = 16;
/// A node that could not be reached is avoided for this long, then tried again.
pub const SUSPECT_TTL: Duration = Duration::from_secs(2);
/// Clients that wait at one node until an image is received; more are told to try again.
pub const RECEIPTS_MAX: usize = 65_536;
/// How many expired waits for a receipt are answered per tick.
pub const RECEIPTS_TICK_MAX: usize = 1024;
/// Acknowledgements that the leader has refused are sent again after this long.
pub const ACK_RETRY: Duration = Duration::from_millis(200);
/// A fetch without an answer goes to the next holder after this long.
pub const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// When no holder could serve an image, all are asked again after this long.
pub const FETCH_RETRY: Duration = Duration::from_millis(500);
/// Missing bytes that a record claims are fetched after this long: right after a start, later records may free them.
pub const REPAIR_AFTER: Duration = Duration::from_millis(500);
/// Time from an erasure to the pass over the free blocks, and between two passes. Meanwhile a core drops its surplus
/// copies, and further erasures come to share the pass.
pub const OVERWRITE_PAUSE: Duration = Duration::from_secs(10);
/// For so long after an erasure, dropping a surplus copy causes another pass.
pub const OVERWRITE_STRAYS_WINDOW: Duration = Duration::from_secs(600);
/// Chunks with spares that a core reads at the beginning of a pass. If that frees any, another pass follows.
pub const OVERWRITE_SPARES_MAX: usize = 16;
/// Extents that a core overwrites at a time on one drive.
pub const OVERWRITE_EXTENTS_MAX: usize = 16;
/// Blocks that a core overwrites at a time on one drive.
// That is 2 MiB.
pub const OVERWRITE_BLOCKS_MAX: u32 = 512;
/// Files or extents that one turn searches for blocks to overwrite.
pub const OVERWRITE_SCAN_MAX: usize = 256;
/// Extents of erased images on one drive that are overwritten ahead of the pass.
pub const OVERWRITE_URGENT_MAX: usize = 1 << 18;
/// Time after which a read that failed is tried again.
pub const READ_RETRY: Duration = Duration::from_secs(1);
/// A part of the log or of a snapshot is replaced when so many further reads of it have failed.
pub const READ_RETRIES_MAX: u32 = 10;
/// Longest time between two attempts at the chunk files that a start could not read.
pub const RESCAN_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// An absent chunk file is forgotten when its core has been up and lacked no chunk for this long.
pub const ABSENT_TTL: Duration = Duration::from_secs(3);
/// Chunks that are read in a tick, to learn how much of a drive fails.
pub const PROBE_READS: usize = 16;
/// Chunks of each drive that a node reads before it tells the leader that its copies can be read. Each core reads at
/// least one, and at most `PROBE_READS`.
pub const SAMPLE_READS: usize = 64;
/// The leader ignores the answer to a `CopiesQuery` that is older than this.
pub const COPIES_TIMEOUT: Duration = Duration::from_secs(20);
/// The leader relies on a `CopiesReply` for this long.
pub const COPIES_TTL: Duration = Duration::from_secs(3);
/// A node ends when its rejoin has been refused for this long. Other holders may have been starting at the same time.
pub const REJOIN_REFUSED_TIMEOUT: Duration = Duration::from_secs(5);
/// Images whose bytes are fetched again at the same time.
// Each has one chunk under way, so a core fetches at most 32 chunks in a round trip, even in an idle cluster. That
// bounds the copying of small images between distant nodes.
pub const REPAIRS_MAX: usize = 32;
/// Images that a core keeps ready for repair. Further ones stay packed until their turn.
pub const REPAIR_QUEUE_MAX: usize = 65_536;
/// Packed chunks that a core looks through per tick for those that need attention.
pub const SWEEP_ROWS_MAX: usize = 32_768;
/// Images that a sweep unpacks per tick.
pub const SWEEP_IMAGES_MAX: usize = 1024;
/// Records per tick in which a leader looks for holders of former incarnations.
pub const STALE_HOLDER_SCAN_MAX: usize = 4096;
/// Images per tick that are checked for whether their repair can begin.
pub const REPAIR_SCAN_MAX: usize = 256;
/// Bytes of the log and of snapshots that core 0 scrubs per tick.
pub const SCRUB_GROUP_TICK_BYTES: u32 = 256 << 10;
/// Bytes of one scrub read of the log; more if a single entry is longer.
pub const SCRUB_LOG_BYTES: u32 = 64 << 10;
/// Chunk reads that one core serves to other homes at once.
pub const FETCHES_MAX: usize = 64;
/// A core fetches images ahead for its receivers while it awaits fewer chunks than this.
pub const FETCHES_AHEAD_MAX: usize = 48;
const _: () = assert!(FETCHES_AHEAD_MAX + READ_AHEAD_CHUNKS <= FETCHES_MAX, "one receiver never makes a holder busy");
/// Queries of one connection that wait until the state is up to date.
pub const PENDING_QUERIES_MAX: usize = 16;
/// Pending peeks of one core: reads of a chunk that do not consume its image.
pub const PEEKS_MAX: usize = 64;
/// The part of `PEEKS_MAX` that one client may have. Nothing is read ahead for peeks while as many chunks are pending.
pub const PEEKS_PER_CLIENT_MAX: usize = PEEKS_MAX / 4;
/// Listings that wait at one node until their inbox changes; more are told to try again.
pub const WATCHES_MAX: usize = 65_536;
/// How many expired watches are answered per tick.
pub const WATCHES_TICK_MAX: usize = 1024;
/// A waiting listing does not count as a query if it finds at most this many images at once.
pub const WATCH_FREE_IMAGES_MAX: usize = 8;
/// Chunks that wait to be written.
pub const WAITING_CHUNKS_MAX: usize = 4096;
/// Proposals that wait for their commit; more are answered "busy".
pub const PROPOSALS_MAX: usize = 65_536;
/// The part of `PROPOSALS_MAX` reserved for records that make images ready, acknowledge them or change the ring.
pub const PROPOSALS_RESERVED: usize = 16_384;

const _: () = assert!(PROPOSALS_RESERVED < PROPOSALS_MAX);
const _: () = assert!(micros(DOWN_AFTER) > 4 * micros(TICK));
const _: () = assert!(INBOX_PULL_ENTRIES as u64 <= DELIVERY_WINDOW);
/// A node that asks to serve again may lack this many records: it catches up while it serves.
pub const RETURN_LAG_MAX: u64 = 10_000;
/// After proposing a change of the ring for a node, the leader waits this long before it proposes another.
pub const RING_CHANGE_TIMEOUT: Duration = Duration::from_millis(300);
/// Nodes that vote as soon as there are as many, unless configured otherwise.
pub const VOTERS_MIN: u8 = 3;
/// Another node gets the vote of one that was down for so long. That moves no images, so it comes long before the node
/// is gone.
pub const VOTER_AWAY_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between the leader's checks of who votes and who leaves.
pub const MEMBERSHIP_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Ticks between two heartbeats from the leader to an observer.
pub const HEARTBEAT_TICKS_OBSERVER: u64 = 2;
/// Replaces `HEARTBEAT_TICKS_OBSERVER` in a cluster with more than 100 observers.
pub const HEARTBEAT_TICKS_LARGE_CLUSTER: u64 = 4;
/// A node that is silent for more ticks passes the log on to nobody.
pub const OBSERVER_SILENT_TICKS: u32 = 8;
/// Nodes to which the leader itself passes the log on.
pub const CHILDREN_OF_LEADER: usize = 2;
/// Nodes to which any other node passes the log on.
pub const CHILDREN_MAX: usize = 16;
/// Nodes that a parent remembers. More than `CHILDREN_MAX`, since some of them have another parent by now.
pub const CHILDREN_KNOWN_MAX: usize = 64;
/// A parent forgets a child after so many ticks without a query.
pub const CHILD_SILENT_TICKS: u32 = 200;
/// A child asks its parent at least once in so many messages of the leader.
pub const FOLLOW_HEARTBEATS: u32 = 16;
/// Bytes of the log that a parent sends before the child asks for more.
pub const FANOUT_BYTES_MAX: usize = 1 << 20;

const _: () = assert!(2 * HEARTBEAT_TICKS_LARGE_CLUSTER <= OBSERVER_SILENT_TICKS as u64);
const _: () = assert!(2 * FOLLOW_HEARTBEATS as u64 * HEARTBEAT_TICKS_LARGE_CLUSTER <= CHILD_SILENT_TICKS as u64);
/// A member repeats its version at this interval until it is enabled. A report that the log lacks is repeated twice as
/// often.
pub const VERSION_REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// In a large cluster the interval is this much for each member, which bounds the records of all together.
pub const VERSION_REPORT_INTERVAL_PER_MEMBER: Duration = Duration::from_millis(100);
/// A member that is up and has not reported for this many intervals runs an older program again.
pub const VERSION_REPORTS_MISSED: u64 = 3;
/// No version is enabled for this long after a node was removed. An older one should read that before a record that it
/// cannot read.
pub const ENABLE_AFTER_REMOVAL: Duration = Duration::from_secs(3);
/// A removed node may follow the log for this long, to learn that it was removed.
pub const REMOVED_GRACE: Duration = Duration::from_secs(60);
/// Time between two bootstrap messages of an empty node, and between two requests to serve again.
pub const BOOTSTRAP_RETRY: Duration = Duration::from_millis(200);
/// Time between two searches for sessions that expired.
pub const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// Time until the next search for expired sessions, after one that has found some.
pub const EXPIRY_CONTINUE: Duration = Duration::from_millis(100);
/// Rows of expired sessions after which one record ends no more of them.
pub const EXPIRED_ROWS_MAX: usize = 2048;
/// Rows in a page of a table.
pub const PAGE_ROWS_MAX: usize = 1024;
/// About how many bytes a row takes, over all tables of the replicated state.
pub const ROW_BYTES: u64 = 24;
/// A page of descriptions takes no more once it has so many bytes.
pub const DESCRIPTIONS_PAGE_BYTES: usize = 60 << 10;
/// Bytes of stored descriptions that stay in memory.
pub const DESCRIPTIONS_CACHED_BYTES: usize = 8 << 20;
/// A snapshot is due when descriptions of so many bytes are only in memory.
pub const DESCRIPTIONS_UNSTORED_BYTES: u64 = 32 << 20;
/// Queries that wait for descriptions; more are answered "busy".
pub const DESCRIPTION_QUERIES_MAX: usize = 4096;
/// How many of those queries have their pages read at once.
pub const DESCRIPTION_READS_MAX: usize = 16;
/// A page file takes no more once it has so many bytes.
pub const PAGE_FILE_BYTES: u64 = 16 << 20;
/// Pages that a node asks another one for at once.
pub const PAGES_REQUESTED_MAX: usize = 8;
/// Least time before a snapshot that only gives space back, or replaces a damaged page file.
pub const SNAPSHOT_CLEANUP_INTERVAL: Duration = Duration::from_secs(5);
/// Snapshots kept: if the newest is damaged, the one before it and the log after that one replace it.
pub const SNAPSHOTS_KEPT: usize = 2;
/// An older snapshot is kept this long after a lagging node last read from it.
pub const SNAPSHOT_PIN_TTL: Duration = Duration::from_secs(10);
/// About how many bytes an item of the replicated state takes in a snapshot, outside of pages.
pub const SNAPSHOT_ITEM_BYTES: u64 = 160;
/// Bytes of a snapshot written per tick, so that the disk stays free for the log.
pub const SNAPSHOT_TICK_BYTES: u64 = 2 << 20;
/// After a snapshot failed for lack of space, the next one is begun after this long.
pub const SNAPSHOT_RETRY: Duration = Duration::from_secs(10);
/// Ticks between two attempts of a leader with a corrupt or full log to hand leadership over.
pub const LEADER_TRANSFER_RETRY_TICKS: u32 = 40;
/// A leader that is asked to end waits this long for another one.
pub const SHUTDOWN_TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);
/// For so many ticks after the leader's process ended, the other voters campaign in turns.
pub const SUCCESSION_TICKS: u32 = 10;
/// Parts of snapshots that a node reads for others at the same time; more requests are dropped, and repeated by the
/// others.
pub const SNAPSHOT_READS_MAX: usize = 64;
/// A part of a snapshot that does not arrive is requested again after this long.
pub const SNAPSHOT_REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// The longest gap between snapshot parts that is tolerated: that of 128 kbit/s. Twice this is within
/// `SNAPSHOT_PIN_TTL`.
pub const SNAPSHOT_GAP_MAX: Duration = Duration::from_millis(4_200);
/// After this many requests without an answer, the transfer of a snapshot is given up.
pub const SNAPSHOT_REQUESTS_MAX: u32 = 20;
/// Time between two reports of a core.
pub const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// Work that has made no progress in so many reports is stalled.
pub const STALL_CHECKS: u64 = 20;
/// Watched work is forgotten when it has not waited in this many checks. A client tries again sooner.
// So `stalled` ends with the first progress, or 7 s after the client has given up.
pub const STALL_EXPIRY_CHECKS: u64 = 14;
/// Pieces of work that one stage watches for stalls.
pub const STALLS_MAX: usize = 1024;
/// A lane (the connection to a peer for one kind of traffic) is making progress if it had a keepalive within this time.
pub const LANE_MOVING_WINDOW: Duration = Duration::from_secs(3);
/// An ingest sends images to another core for this long when the planned one had no space.
pub const REDIRECT_TTL: Duration = Duration::from_secs(2);

const _: () = assert!((STALL_CHECKS + 4) * (micros(REPORT_INTERVAL) + micros(TICK)) <= 15_000_000);
/// Claims of recovered records in one message to a core: it handles them in less than a millisecond.
pub const CLAIMS_MAX: usize = 1024;
/// Unclaimed images that a core asks about at once.
pub const UNCLAIMED_MAX: usize = 4096;
/// Least time between two requests of a core to commit acknowledgements: each costs as much as an image.
pub const ACK_INTERVAL: Duration = Duration::from_millis(100);
/// Acknowledgements are committed without waiting for `ACK_INTERVAL` after this many images of one receiver.
pub const ACK_BATCH_IMAGES: u64 = 128;
/// Largest chunk that may be written together with others: 64 KiB and its header.
pub const SMALL_CHUNK_BLOCKS: u32 = 17;
/// Most blocks in one write of small chunks.
pub const SMALL_WRITE_BLOCKS: u32 = 256;
/// Writes of small chunks that one core has under way. Further chunks wait and go out together.
pub const SMALL_WRITES_MAX: usize = 2;
/// `PeerMessage::Request::hops` of a new request: from the core of its origin to that node's core 0, from there to the
/// leader it knows, and from there once more if the leader has changed meanwhile.
pub const REQUEST_HOPS: u8 = 2;
/// Workers that wait at the leader for an image; more are told to try again.
pub const IDLE_WORKERS_MAX: usize = 16_384;
/// The leader forgets an idle worker after this long without a repetition of its request.
pub const IDLE_WORKER_TTL: Duration = REQUEST_RETRY.saturating_mul(2);
/// A worker that finishes an image and asks for the next waits so long, and for the next tick, before the first is
/// recorded alone.
pub const DONE_WAIT: Duration = Duration::from_millis(20);
/// Named workers of all pools whose jobs the leader times apart. Further ones count with those that have no name.
// Without the bound, workers that invent names would fill the leader's memory.
pub const TIMED_WORKERS_MAX: usize = 16_384;
/// Leased images whose jobs the leader times. Further ones count only for the rate of their pool.
pub const TIMED_JOBS_MAX: usize = 65_536;
/// Inboxes with limits that the leader looks at per tick.
pub const EXPIRY_SCAN_INBOXES_MAX: usize = 256;
/// For so long the leader believes that a receiver is connected.
pub const RECEIVER_PRESENCE_TTL: Duration = REPORT_INTERVAL.saturating_mul(4);
/// After this long without a message from a receiver, one that stands by may replace it.
pub const RECEIVER_SILENCE: Duration = Duration::from_secs(10);
/// For so long a full inbox that drops spares the image that its receiver is getting.
pub const EVICTION_GRACE: Duration = Duration::from_secs(10);
/// While a deadline is pending, the log gets a record this often.
// Log time stands still without a leader, so these records keep a restart from losing much of it.
pub const LOG_TIME_STEP: Duration = Duration::from_secs(60);
/// Deleted images that a node remembers for their senders.
pub const DELETED_KNOWN_MAX: usize = 65_536;

const _: () = assert!(proto::pools::LEASE_WAIT_MS_MAX as u64 * 1000 + micros(TICK) < micros(REQUEST_DEADLINE));
