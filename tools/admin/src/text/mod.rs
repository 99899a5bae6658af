//! Parses and formats numbers, times and the details of images. Nothing here prints.

pub mod details;
pub mod local_time;
pub mod numbers;
pub mod utc_time;
