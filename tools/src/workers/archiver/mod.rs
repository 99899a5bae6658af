//! Moves the images of a pool into an archive, for `helio archive`.

pub mod jobs;
pub mod maintenance;
pub mod progress;
