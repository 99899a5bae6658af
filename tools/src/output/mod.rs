//! Formatting and file output that several commands share.

pub mod holders;
pub mod new_file;
#[cfg(feature = "engine")]
pub mod routes;
