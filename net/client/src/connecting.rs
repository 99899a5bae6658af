//! Connections to nodes, and how a call waits for them.
//!
//! | file | has |
//! |---|---|
//! | `options` | the nodes, key and deadline of a client |
//! | `runtime` | whether a wait blocks the thread, or runs on tokio |
//! | `socket`, `rate_limiter` | a socket with TLS, and its rate limit |
//! | `in_process` | sockets to a node in this process |
//! | `happy_eyeballs` | the addresses of a name, and attempts at several of them |
//! | `foreign_clusters` | the warning about nodes of another cluster |
//! | `affinity` | the cluster that all connections of a gateway keep to |
//! | `connection` | frames on one socket |
//! | `driver` | carries out what a pure session asks of its connection |
//! | `requests`, `multiplexer` | requests of one client, or of many that share a connection |

pub mod actions;
pub(crate) mod address_errors;
pub mod affinity;
pub(crate) mod backoff;
pub mod connection;
pub mod connector;
pub mod credentials;
pub(crate) mod driver;
pub(crate) mod failback;
pub(crate) mod foreign_clusters;
pub(crate) mod happy_eyeballs;
pub mod in_process;
pub(crate) mod options;
pub(crate) mod rate_limiter;
pub(crate) mod reachability;
pub(crate) mod refusals;
pub(crate) mod replies;
pub(crate) mod runtime;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(crate) mod scripted;
pub(crate) mod socket;
pub(crate) mod timeouts;
