//! What a start checks and decides before any core runs.

pub(crate) mod auto_join;
pub(crate) mod beginning;
pub(crate) mod clones;
pub(crate) mod growth;
pub(crate) mod join;
pub(crate) mod obstacles;
pub(crate) mod rejoin;
pub(crate) mod volumes;
