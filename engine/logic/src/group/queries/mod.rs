//! Answers from the replicated state.

pub mod barrier;
pub mod receipts;
pub mod status;
pub mod subscriptions;
