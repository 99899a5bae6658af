//! Directed runs: each has one fixed sequence of events, for a case that random faults seldom reach.

pub(crate) mod activity;
pub(crate) mod backlog;
pub(crate) mod bundles;
pub(crate) mod corruption;
pub mod cuts;
pub(crate) mod drives;
pub(crate) mod elections;
pub mod half_broken;
pub(crate) mod health;
pub mod listeners;
pub(crate) mod log_replacement;
pub(crate) mod members;
pub(crate) mod pages;
pub(crate) mod pools;
pub(crate) mod power;
pub(crate) mod repairs;
pub(crate) mod rollback;
pub(crate) mod scrub;
pub(crate) mod selftest;
pub mod size;
pub(crate) mod slow;
pub(crate) mod stalls;
pub(crate) mod store;
pub mod take_back;
pub(crate) mod unheard_leases;
pub(crate) mod volumes;
