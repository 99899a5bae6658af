//! History on the command line. What keys may do with it is in `tests/cluster/keys/history.rs`.

mod deleting;
mod finding;
mod overwriting;
mod replaying;
mod user;
