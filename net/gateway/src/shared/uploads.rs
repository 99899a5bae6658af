//! The table of unfinished uploads that tus and S3 both use. An upload lives at one gateway, and ends with its process.
//!
//! Each API defines its uploads, and which is evicted when there are too many: a tus client begins again, and an S3
//! client does not.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use axum::http::StatusCode;
use proto::ids::NodeId;

use crate::shared::problem::Problem;

/// What the table must know of an upload.
pub trait Expiring {
    /// Whether it was unused for too long.
    fn has_expired(&mut self) -> bool;
}

/// The unfinished uploads of one API, tus or S3, by name.
pub struct UploadTable<T> {
    /// This gateway's node, or 0 if it has none.
    pub node: u64,
    by_id: Mutex<BTreeMap<String, T>>,
}

impl<T: Expiring> UploadTable<T> {
    pub fn new(node: u64) -> UploadTable<T> {
        UploadTable { node, by_id: Mutex::default() }
    }

    /// An id that no upload has: the node, `infix`, and 32 hex digits.
    pub fn new_id(&self, infix: &str) -> Result<String, Problem> {
        let random = || getrandom::u64().map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error));
        Ok(format!("{}{infix}{:016x}{:016x}", self.node, random()?, random()?))
    }

    /// The node whose gateway has the upload, unless it is this one.
    pub fn other_node_of(&self, id: &str) -> Option<NodeId> {
        id.split_once(['-', '.'])?.0.parse().ok().filter(|node| ![0, self.node].contains(node)).map(NodeId)
    }

    /// Removes an upload. Its files are closed outside the lock.
    pub fn remove(&self, id: &str) {
        let removed = self.lock().remove(id);
        drop(removed);
    }

    /// Removes all expired uploads. Their files are closed outside the lock.
    pub fn sweep(&self) {
        let expired: Vec<_> = self.lock().extract_if(.., |_, upload| upload.has_expired()).collect();
        drop(expired);
    }

    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<String, T>> {
        self.by_id.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
