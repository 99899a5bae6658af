//! Receiving from an ordered inbox, and storing images as files.
//!
//! | file | has |
//! |---|---|
//! | `inbox`, `claim` | the receiver; holding an inbox without receiving |
//! | `directory_inbox`, `store` | the receiver that writes files; when one is safely stored |
//! | `naming`, `layout`, `sidecar_file` | an image's path, and the file with its labels |
//! | `acceptance` | when an image was accepted, for its path and sidecar |
//! | `batch`, `syncing`, `directory` | many files share their syncs, in a directory that stays the same |
//! | `proofs`, `filesystem` | the proof that a file was delivered which is gone, and where it holds |
//! | `export` | files of images that were found, and stay in the cluster |
//! | `record` | what a directory has received |

pub(crate) mod acceptance;
pub(crate) mod batch;
pub(crate) mod claim;
pub(crate) mod directory;
pub(crate) mod directory_inbox;
pub(crate) mod end_query;
#[cfg(test)]
mod end_query_test;
pub(crate) mod events;
pub(crate) mod export;
pub(crate) mod filesystem;
pub(crate) mod inbox;
pub(crate) mod layout;
pub(crate) mod naming;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod naming_test;
pub(crate) mod proofs;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod proofs_test;
pub(crate) mod record;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(crate) mod script;
pub mod session;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod session_test;
pub(crate) mod sidecar_file;
pub(crate) mod store;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod store_test;
pub mod syncing;
