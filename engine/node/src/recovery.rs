//! Reads a data directory, and plans or makes the repairs that a start needs.

pub(crate) mod forecast;
pub(crate) mod group_files;
pub(crate) mod remedy;
pub mod repair;
