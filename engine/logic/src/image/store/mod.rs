//! The chunk store of one core: where chunks lie, which image they belong to, when their space is free again.
//!
//! | file | decides |
//! |---|---|
//! | `chunks`, `cache` | reads and writes of chunks; which stay in memory |
//! | `space`, `drives`, `drive`, `file_allocator` | where the next chunk goes, and what each drive and file holds |
//! | `maintenance` | which files are drained, converted or removed |
//! | `defrag` | which gaps are joined for large chunks |
//! | `log_reserve` | which files make way for the log |
//! | `overwriter` | which free blocks are overwritten after an erasure |
//! | `faults` | what follows when a read or write fails |
//! | `layout`, `slot`, `slot_index` | the format of chunk files |

pub mod cache;
pub(crate) mod chunks;
mod defrag;
mod drive;
pub(crate) mod drives;
mod faults;
mod file_allocator;
pub mod layout;
mod log_reserve;
mod maintenance;
mod overwriter;
pub mod slot;
mod slot_index;
pub mod space;
