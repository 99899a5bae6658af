//! Calls that ask one question each. Most are methods of `Client`.
//!
//! | file | has |
//! |---|---|
//! | `client` | the type; registering, lists and status |
//! | `choice` | which cluster a new client takes, if its addresses lead to several |
//! | `pools`, `postponing` | an inbox's rules, a pool's single images and workers, and limits that begin later |
//! | `history`, `replay`, `replay_plan`, `repeats`, `reading` | finding, erasing and sending again; the audit trail; timelines; reading an image that stays |
//! | `family`, `erasure`, `erasure_steps`, `overturned` | all that was made of an image; erasing many images, and which stay |
//! | `paths` | refuses a search whose path may mean other images than its author does |
//! | `keys`, `links`, `routes` | keys, other clusters, and routes |
//! | `one_node`, `enabling` | questions to one certain node; the version that is enabled |
//! | `taking_back` | gives one core the bytes of images that the cluster misses |
//! | `probe` | the load of commit measurements |

pub(crate) mod choice;
pub mod client;
pub(crate) mod erasure;
mod erasure_steps;
pub(crate) mod family;
pub(crate) mod history;
pub(crate) mod keys;
pub mod links;
pub(crate) mod one_node;
pub(crate) mod overturned;
mod paths;
pub(crate) mod pools;
pub(crate) mod postponing;
pub mod probe;
pub(crate) mod reading;
mod repeats;
pub(crate) mod replay;
pub mod replay_plan;
pub(crate) mod routes;
pub(crate) mod taking_back;
