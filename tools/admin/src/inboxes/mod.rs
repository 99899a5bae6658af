//! Finds inboxes and their images, and counts what a change of their limits would delete.

pub mod failed;
pub mod filters;
pub mod history;
pub mod limit_changes;
pub mod order;
pub mod pages;
pub mod relatives;
pub mod retention;
pub mod rules;
