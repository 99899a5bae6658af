//! Simulated clients. Most drive the real sessions of the client library.

pub(crate) mod bursts;
pub(crate) mod caller;
pub(crate) mod end_queries;
pub(crate) mod key_users;
pub(crate) mod keyed;
pub(crate) mod operator;
pub(crate) mod pipeline;
pub(crate) mod readers;
pub(crate) mod rude;
pub(crate) mod transfers;
pub(crate) mod watcher;
