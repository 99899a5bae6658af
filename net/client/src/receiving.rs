//! Receiving from an ordered inbox, and storing images as files. `session` decides without I/O, and `inbox` drives it.
//!
//! | file | has |
//! |---|---|
//! | `session`, `events`, `end_query` | delivery and acknowledgement; their inputs and events; whether more waits |
//! | `inbox`, `claim` | the receiver that programs call; holding an inbox without receiving |
//! | `directory_inbox`, `store` | the receiver that writes files, and its sink |
//! | `batch`, `syncing`, `directory` | group commit of files, in a locked directory |
//! | `record`, `proofs`, `filesystem` | what was received, even if its file was moved away since |
//! | `naming`, `layout` | an image's path |
//! | `sidecar_file`, `acceptance` | the file with its details; the time of its acceptance |
//! | `export` | saves images that a search found, and acknowledges nothing |
//! | `script` | scripts for the session's tests |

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
