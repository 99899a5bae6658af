//! Reads the files of nodes without starting one, and changes none of them. `helio` prints what it finds.
//!
//! | folder | reads |
//! |---|---|
//! | `log` | segments, also while their node writes them |
//! | `verify` | all that a start reads, and the bytes of images |
//! | `trace` | the history of one image, from several directories |
//! | `salvage` | the images in whatever is left of stopped nodes |
//! | `format1` | directories of the first format, with parsers of its own |
//!
//! `log::segments`, `snapshot` and `chunks` read one kind of file each for all commands, and return a `FileFault` for
//! each that they cannot use.

#![deny(clippy::print_stdout, clippy::print_stderr, reason = "whoever calls prints")]

/// Tells of something that is left out, and goes on.
macro_rules! warn {
    ($($text:tt)*) => {
        $crate::error::warn(format_args!($($text)*))
    };
}

mod chunks;
mod directory;
mod error;
pub mod format1;
pub mod log;
mod log_paths;
pub mod salvage;
pub mod snapshot;
pub mod trace;
pub mod verify;

pub use directory::data_dir_at;
pub use error::{Error, FileFault, on_warning};
pub use log_paths::{data_dir_of, one_data_dir};
