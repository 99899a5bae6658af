//! Bounds of the gateway.

use std::time::Duration;

/// Threads that serve connections.
pub const THREADS: usize = 2;
/// Images that are being sent at the same time; more are told to come back.
pub const UPLOADS_MAX: usize = 256;
/// Bytes of an image that are kept in memory. A larger one waits in a file.
pub const MEMORY_BYTES_MAX: usize = 1 << 20;
/// Bytes that are written to that file at once.
pub const WRITE_BYTES: usize = 256 << 10;
/// Bytes of the disk that waiting images never take.
pub const DISK_RESERVE_BYTES: u64 = 256 << 20;
/// Resumable uploads that are not finished.
pub const RESUMABLE_MAX: usize = 1024;
/// One that makes no progress for so long is dropped.
pub const RESUMABLE_IDLE: Duration = Duration::from_secs(24 * 3600);
/// How long another gateway may take to accept a connection.
pub const RELAY_PATIENCE: Duration = Duration::from_secs(2);
/// Keys that are remembered, each with its connections. The one unused for the longest is forgotten first.
pub const CALLERS_MAX: usize = 64;
/// Senders that are remembered for each key.
pub const SENDERS_MAX: usize = 64;
/// Idle connections for questions that are kept for each key.
pub const CLIENTS_IDLE_MAX: usize = 8;
/// How long a request waits for the cluster.
pub const PATIENCE: Duration = Duration::from_secs(30);
/// Images in one answer, unless the request says otherwise. Also the most.
pub const LIST_MAX: usize = 256;
/// How often an inbox that somebody watches is looked at.
pub const WATCH_EVERY: Duration = Duration::from_millis(300);
/// Inboxes that are watched at the same time.
pub const WATCHES_MAX: usize = 256;
/// Bytes of a JSON document in a request.
pub const JSON_BYTES_MAX: usize = 4096;
/// A sender that is unused for so long gets a new session.
pub const SENDER_IDLE: Duration = Duration::from_secs(3600);
/// Bytes of an `Idempotency-Key`.
pub const KEY_BYTES_MAX: usize = 255;
