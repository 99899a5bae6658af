//! Runs the user's command for each image, for `helio work`.

pub mod child;
pub mod guard;
mod labels;
mod process_groups;
pub mod results;
pub mod scratch;
pub mod supervisor;
