//! Converts the state to a snapshot, and back. `group::snapshot` has the files.
//!
//! | file | decides |
//! |---|---|
//! | `pieces` | what a snapshot has, in which order |
//! | `frozen` | the copy-on-write view that a snapshot reads; the pages of tables |
//! | `rebuild`, `rebuild_pages` | whether pieces and pages form a valid state |

pub(super) mod frozen;
mod pieces;
mod rebuild;
mod rebuild_pages;

#[cfg(test)]
pub(crate) use self::pieces::tests::RecordGenerator;
#[cfg(test)]
pub(crate) use self::rebuild::debug_dump;
pub use self::rebuild::{BadSnapshot, StateBuilder};
