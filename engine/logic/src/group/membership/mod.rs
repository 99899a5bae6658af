//! Who belongs to the cluster: how it forms, how nodes join, who is heard, and which versions and keys count.
//!
//! | file | decides |
//! |---|---|
//! | `bootstrap`, `identity` | forms a cluster; the file that says who this node is |
//! | `rejoin` | asks to be admitted as a new member, or after losing the data |
//! | `restore_detector` | whether a start in a copy of the directory is a move or a restore |
//! | `last_heard`, `reachability` | which nodes are alive; which answer, and who should lead in a partial partition |
//! | `paths` | when connections are renewed, and who gets small packets |
//! | `path_quality`, `path_history`, `port` | how bad most of this node's paths are; the results of one; how much its port carries |
//! | `slowdown` | whether its images take longer than they used to |
//! | `clocks` | the time on which the voters' clocks agree |
//! | `catch_up` | whether this node's state is current |
//! | `lags`, `capacity` | reports this node's lag, its memory, and how full it is |
//! | `copy_sampler` | tells the leader whether this node's copies can be read |
//! | `version_gate` | reports this node's version; when a version is enabled, and which requests wait for it |
//! | `revocations` | keys that unapplied entries revoke at a start |

pub mod bootstrap;
pub(super) mod capacity;
pub(crate) mod catch_up;
pub(crate) mod clocks;
pub(super) mod copy_sampler;
pub mod identity;
pub(crate) mod lags;
pub(crate) mod last_heard;
pub(crate) mod path_history;
mod path_quality;
pub(crate) mod paths;
pub(crate) mod port;
pub(crate) mod reachability;
pub(crate) mod rejoin;
pub(crate) mod restore_detector;
pub(crate) mod revocations;
mod slowdown;
pub(crate) mod version_gate;
