//! Who belongs to the cluster: how it forms, and what a node stores about it.

pub mod bootstrap;
pub(crate) mod gate;
pub(crate) mod heard;
pub mod identity;
pub(crate) mod rejoin;
pub(crate) mod revoking;
