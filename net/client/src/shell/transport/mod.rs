//! Connections to nodes, and how a call waits for them.
//!
//! | file | has |
//! |---|---|
//! | `options` | the nodes, key and deadline of a client |
//! | `runtime` | whether a wait blocks the thread, or runs on tokio |
//! | `socket`, `allowance` | a socket with TLS, and its rate limit |
//! | `own_node` | sockets to a node in this process |
//! | `addresses` | the addresses of a name, and attempts at several of them |
//! | `strangers` | the warning about nodes of another cluster |
//! | `affinity` | the cluster that all connections of a gateway keep to |
//! | `connection` | frames on one socket |
//! | `wire` | carries out what a pure session asks of its connection |
//! | `requests`, `multiplexer` | requests of one client, or of many that share a connection |

pub(crate) mod addresses;
pub(crate) mod affinity;
pub(crate) mod allowance;
pub mod connection;
#[cfg(feature = "tokio")]
pub(crate) mod multiplexer;
pub mod options;
pub(crate) mod own_node;
pub(crate) mod requests;
pub(crate) mod runtime;
pub(crate) mod socket;
pub(crate) mod strangers;
pub(crate) mod wire;
