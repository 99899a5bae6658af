//! Sends images, receives them, and checks every one.

pub mod filling;

pub mod line;
pub mod sending;
pub mod stream;
pub mod tally;
