//! Routes. `model` follows the committed records of every run. The `administrator` changes routes while the other users
//! of a seed send, and `runs` has a directed schedule.

pub(crate) mod administrator;
pub(crate) mod model;
mod runs;
