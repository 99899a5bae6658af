//! The workers that ship with `helio`.

#[cfg(feature = "engine")]
pub mod archiver;
pub mod subprocess;
