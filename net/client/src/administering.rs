//! Calls that ask one question each. Most are methods of `Client`.
//!
//! | file | has |
//! |---|---|
//! | `client` | the type; registering, lists and status |
//! | `cluster_choice` | which cluster a new client takes, if its addresses lead to several |
//! | `pools`, `postponed_limits` | an inbox's rules, a pool's single images and workers, and limits that begin later |
//! | `history`, `replay`, `replay_plan`, `replay_copies`, `chunk_reader` | finding, erasing and sending again; the audit trail; timelines; reading an image that stays |
//! | `family`, `erasure`, `erasure_steps`, `label_conflicts` | all that was made of an image; erasing many images, and which stay |
//! | `path_checks` | refuses a search whose path may mean other images than its author does |
//! | `keys`, `links`, `routes` | keys, other clusters, and routes |
//! | `one_node`, `enabling` | questions to one certain node; the version that is enabled |
//! | `take_back` | gives one core the bytes of images that the cluster misses |
//! | `probe` | the load of commit measurements |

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
