//! Reads request bodies: decompresses them, verifies their digests, and splits forms into parts.

pub mod coding;
pub mod content;
pub mod digests;
pub mod head;
pub mod parameters;
pub mod parts;
pub mod plain;
pub mod unused;
