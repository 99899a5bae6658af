//! Shared by all parts of a shard: inputs and effects, limits, the context of a step.

pub(crate) mod backlogs;
pub(crate) mod bookmark;
pub(crate) mod context;
pub mod discards;
pub mod io;
pub(crate) mod lag;
pub mod limits;
pub mod load;
#[cfg(feature = "mutants")]
pub mod mutant;
#[cfg(not(feature = "mutants"))]
pub(crate) mod mutant;
pub(crate) mod page;
pub(crate) mod requests;
pub(crate) mod reread;
pub(crate) mod rooms;
pub(crate) mod stalls;
pub mod start;
pub(crate) mod table;
pub mod view;
