//! Reads the files of nodes without starting one, and changes none of them. `helio` prints what it finds.
//!
//! | folder | reads |
//! |---|---|
//! | `log` | segments, also while their node writes them |
//! | `trace` | the history of one image, from several directories |
//! | `salvage` | the images in whatever is left of stopped nodes |
//! | `format1` | directories of the first format, with parsers of its own |

#![deny(clippy::print_stdout, clippy::print_stderr, reason = "whoever calls prints")]
#![allow(missing_docs, reason = "only `helio` uses it, and each file says what it is for")]

/// Tells of something that is left out, and goes on.
macro_rules! warn {
    ($($text:tt)*) => {
        $crate::error::warn(format_args!($($text)*))
    };
}

mod directory;
mod error;
pub mod format1;
pub mod log;
pub mod salvage;
pub mod trace;

pub use directory::data_dir_at;
pub use error::{Error, on_warning};
