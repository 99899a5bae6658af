//! All file I/O of a node: opens, maps, preallocates, reads, writes, flushes. It decides nothing.
//!
//! Two kinds of functions. *Blocking* ones open and read existing files; they run before the executors do, or on a
//! blocking thread. *Async* ones belong to one executor (core) and never block it: they await io_uring, a thread of
//! their own, or the blocking pool.
//!
//! Invariants:
//! - An `Err(io::Error)` of a write or sync is final: nothing of that file is confirmed any more, the caller ends the
//!   process or retires the drive, and nothing here retries (promise P6). Expected errors (no space, an unreadable
//!   sector) are the inner result of a [`DiskOutcome`].
//! - A file appears under its own name only when it is complete and durable: it is made as `*.new`, synced, renamed,
//!   and its directory synced.
//! - No file is written by O_DIRECT and through a writable map at the same time.

pub mod allocation;
pub mod baseline;
mod block_devices;
pub mod buffers;
pub mod chunk_file_header;
pub mod chunk_files;
pub mod chunk_scan;
pub mod descriptors;
pub mod dir;
mod direct_io;
mod drive_queue;
pub mod drive_speed;
pub mod drives;
pub mod error;
pub mod file_reads;
pub mod generations;
mod inventory;
pub mod last_start;
mod lender;
mod loans;
pub mod log_device;
mod log_direct;
pub mod log_files;
mod log_mmap;
pub mod log_tail;
pub mod machine;
mod machine_issue;
pub mod memory;
mod new_file;
#[cfg(test)]
mod no_descriptor_test;
mod open_files;
mod page_folder;
pub mod repair;
pub mod resources;
pub mod scrub_bookmark;
mod semaphore;
mod set_aside;
mod shared_semaphore;
pub mod small_files;
pub mod snapshot_files;
mod sparse_chunk;
mod stamp;
#[cfg(test)]
mod test_dir;
pub mod wipe;
mod write_depth;
mod zeroing_pace;

pub use buffers::{BufferPool, ChunkBuffer, ChunkBytes, blocks_for};
pub use chunk_files::ChunkFiles;
pub use dir::{DataDir, DataDirView, DirError};
pub use drive_queue::DriveQueue;
pub use error::DiskOutcome;
pub use lender::Lender;
pub use loans::LentBuffer;
pub use log_device::{FlushMethod, LogDevice};
pub use log_files::LogFiles;
pub use page_folder::PageFolder;
pub use repair::FileRepair;
pub use semaphore::{FairSemaphore, Permit};
pub use small_files::SmallFiles;
pub use snapshot_files::{SnapshotFiles, SnapshotMaps};
pub use sparse_chunk::SparseChunk;
