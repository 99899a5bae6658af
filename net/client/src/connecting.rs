//! Connecting to nodes, which all other jobs share. `connector` decides without I/O, and `driver` executes.
//!
//! | file | has |
//! |---|---|
//! | `actions`, `replies` | the options, inputs and actions of all sessions; which session gets a reply |
//! | `connector` | chooses a node, detects its failure, and fails over |
//! | `backoff`, `timeouts`, `failback` | when it retries, gives up, and returns to its first node |
//! | `departure` | when it leaves a slow node |
//! | `reachability`, `refusals`, `address_errors` | what it has learned about each address |
//! | `driver`, `runtime` | executes a session's actions, on a thread or on tokio |
//! | `connection`, `socket`, `rate_limiter` | frames on one socket; TLS; the rate limit |
//! | `happy_eyeballs`, `in_process` | races the addresses of a name; reaches a node in this process |
//! | `options`, `credentials` | a client's settings, and its key file |
//! | `affinity`, `foreign_clusters` | keeps a gateway with one cluster; warns of nodes of another |
//! | `scripted` | scripted connections for the sessions' tests |

pub mod actions;
pub(crate) mod address_errors;
pub mod affinity;
pub(crate) mod backoff;
pub mod connection;
pub mod connector;
pub mod credentials;
pub(crate) mod departure;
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
