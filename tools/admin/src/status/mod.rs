//! How a cluster is doing, from the answers of all its nodes.

pub mod expiry;
pub mod health;
pub mod load;
pub mod repair;
pub mod survey;
