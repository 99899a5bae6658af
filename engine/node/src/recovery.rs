//! What a start finds in a data directory, and what it would do about it.

pub(crate) mod forecast;
pub(crate) mod group_files;
pub mod repair;
