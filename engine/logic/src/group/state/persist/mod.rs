//! The state as a snapshot, and back. `group::snapshot` has the files.
//!
//! | file | decides |
//! |---|---|
//! | `pieces` | what a snapshot has, in which order |
//! | `frozen` | what is kept as it was until it was handed out; the pages of tables |
//! | `rebuild`, `rebuild_pages` | whether pieces and pages make a possible state |

pub(super) mod frozen;
mod pieces;
mod rebuild;
mod rebuild_pages;

#[cfg(test)]
pub(crate) use self::pieces::tests::RecordGenerator;
#[cfg(test)]
pub(crate) use self::rebuild::debug_dump;
pub use self::rebuild::{BadSnapshot, StateBuilder};
