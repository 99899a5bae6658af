//! Sends images, receives them, and checks every one.

pub mod filling;

pub mod audit;
pub mod line;
pub mod python;
pub mod receiving;
pub mod sending;
pub mod stream;
