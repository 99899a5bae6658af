//! Who belongs to the cluster: how it forms, how nodes join, who is heard, and which versions and keys count.
//!
//! | file | decides |
//! |---|---|
//! | `bootstrap`, `identity` | forms a cluster; the file that says who this node is |
//! | `rejoin` | asks to be admitted as a new member, or after losing the data |
//! | `copied` | whether a start in a copy of the directory is a move or a restore |
//! | `heard`, `reach` | which nodes are alive; which answer, and who should lead across a cut |
//! | `paths` | when connections are renewed, and who gets small packets |
//! | `port`, `flaps` | whether this node's network port is slow; whether its link keeps failing |
//! | `catching_up` | whether this node's state is current |
//! | `lags`, `room` | reports this node's lag, its memory, and how full it is |
//! | `sampling` | tells the leader whether this node's copies can be read |
//! | `gate` | reports this node's version; when a version is enabled, and which requests wait for it |
//! | `revoking` | keys that unapplied entries revoke at a start |

pub mod bootstrap;
pub(crate) mod catching_up;
pub(crate) mod copied;
mod flaps;
pub(crate) mod gate;
pub(crate) mod heard;
pub mod identity;
pub(crate) mod lags;
pub(crate) mod paths;
pub(crate) mod port;
pub(crate) mod reach;
pub(crate) mod rejoin;
pub(crate) mod revoking;
pub(super) mod room;
pub(super) mod sampling;
