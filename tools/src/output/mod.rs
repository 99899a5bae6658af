//! Formatting and file output that several commands share.

pub mod elections;
pub mod holders;
pub mod new_file;
#[cfg(feature = "engine")]
pub mod routes;
