//! Snapshots of the replicated state: their file format, and how to read one. `group` takes, keeps and sends them.

pub(crate) mod incoming;
pub mod layout;
mod load;
pub(crate) mod local;
pub(crate) mod scrub;

pub use layout::{LayoutError, SnapshotHeader};
pub use load::{Checking, LoadError, Loading, Preloaded, load};
