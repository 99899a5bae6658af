//! Finds the waiting images in whatever is left of stopped nodes.
//!
//! ```text
//! directory, files           what is there; reading past errors
//! chunks, log, snapshots     what is intact in those files, by the parsers of `logic` and `disk`
//! replay, estimate, catalog  what the records of one directory mean, before and after a gap
//! rows, forwards, erasures   what damaged snapshots and single records add to that
//! undos                      the results that reviewers have taken back
//! inventory, owners          the images of all directories
//! ```

pub mod catalog;
pub mod chunks;
pub mod directory;
mod erasures;
mod estimate;
pub mod files;
mod forwards;
pub mod inventory;
mod log;
mod owners;
mod replay;
mod rows;
mod snapshots;
mod undos;
