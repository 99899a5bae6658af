//! What a start checks and decides before any core runs.

pub(crate) mod auto_join;
pub(crate) mod clones;
pub(crate) mod first_start;
pub(crate) mod growth;
pub(crate) mod join;
pub(crate) mod preflight;
pub(crate) mod rejoin;
pub(crate) mod volumes;
