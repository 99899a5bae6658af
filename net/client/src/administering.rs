//! Requests with one reply each, mostly methods of `Client`. `session` decides without I/O, and `driver` executes.
//!
//! | file | has |
//! |---|---|
//! | `session`, `driver`, `multiplexer` | retries and deadlines; one connection for one client, or for many |
//! | `client`, `cluster_choice` | registering, listing, status and elections; choosing among several clusters |
//! | `pools`, `postponed_limits` | an inbox's rules, a pool's images, and limits that begin later |
//! | `history`, `family`, `chunk_reader`, `path_checks` | finding and reading images; the audit trail; timelines |
//! | `replay`, `replay_plan`, `replay_copies` | sending retained images again |
//! | `erasure`, `erasure_steps`, `label_conflicts` | erasing many images, in which order, and which stay |
//! | `keys`, `links`, `routes` | keys, other clusters, and routes |
//! | `one_node`, `probe` | requests to one particular node; the load that measures commits |
//! | `losses`, `take_back` | which images a cluster has lost, and restoring their bytes |

pub(crate) mod chunk_reader;
pub(crate) mod client;
pub(crate) mod cluster_choice;
pub(crate) mod driver;
pub(crate) mod erasure;
pub(crate) mod erasure_steps;
pub(crate) mod family;
pub(crate) mod history;
pub(crate) mod keys;
pub(crate) mod label_conflicts;
pub(crate) mod links;
pub mod losses;
#[cfg(feature = "tokio")]
pub(crate) mod multiplexer;
pub(crate) mod one_node;
pub(crate) mod path_checks;
pub(crate) mod pools;
pub(crate) mod postponed_limits;
pub(crate) mod probe;
pub(crate) mod replay;
pub(crate) mod replay_copies;
pub mod replay_plan;
pub(crate) mod routes;
pub mod session;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod session_test;
pub(crate) mod take_back;
