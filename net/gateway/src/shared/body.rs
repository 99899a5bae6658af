//! The body of a request as its sender meant it: decoded, split into its parts, and checked.

pub mod coding;
pub mod content;
pub mod digests;
pub mod head;
pub mod parameters;
pub mod parts;
pub mod plain;
pub mod unused;
