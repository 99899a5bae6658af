//! Every decision of Heliograph. No clock, file, socket, thread or async.
//!
//! `image` and `group` never name each other; they talk through the messages of `io`, which `shard` routes.
//! The comment at the top of each folder says what its files decide.

pub mod group;
pub mod image;
pub mod io;
pub mod shard;
