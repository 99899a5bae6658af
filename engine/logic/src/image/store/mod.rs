//! The chunk store of one core: where chunks lie, which image they belong to, when their space is free again.
//!
//! | file | decides |
//! |---|---|
//! | `chunks`, `cache` | reads and writes of chunks; which stay in memory |
//! | `space`, `drives`, `drive`, `file` | where the next chunk goes, and what each drive and file holds |
//! | `upkeep` | which files are drained, converted or removed |
//! | `joining` | which gaps are joined for large chunks |
//! | `shedding` | which files make way for the log |
//! | `remains` | which free blocks are overwritten after an erasure |
//! | `faults` | what follows when a read or write fails |
//! | `layout`, `slot`, `slots` | the format of chunk files |

pub mod cache;
pub(crate) mod chunks;
mod drive;
pub(crate) mod drives;
mod faults;
mod file;
mod joining;
pub mod layout;
mod remains;
mod shedding;
pub mod slot;
mod slots;
pub mod space;
mod upkeep;
