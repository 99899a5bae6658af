//! Who belongs to the cluster: how it forms, how nodes join, who is heard, and which versions and keys count.

pub mod bootstrap;
pub(crate) mod gate;
pub(crate) mod heard;
pub mod identity;
pub(crate) mod lags;
pub(crate) mod reach;
pub(crate) mod rejoin;
pub(crate) mod revoking;
pub(super) mod room;
