//! Warns that an address leads to another cluster. All connections of a process share the rate limit of these warnings.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use crate::error::sanitize;
use crate::limits::{ADDRESS_ERRORS_MAX, FOREIGN_WARNING_INTERVAL};

static WARNED: Mutex<BTreeMap<String, Instant>> = Mutex::new(BTreeMap::new()); // at most ADDRESS_ERRORS_MAX

/// The client has skipped `address` for that reason, and another one serves it.
pub(crate) fn warn(address: &str, why: &str) {
    if should_warn(address) {
        tracing::warn!(
            "{address} seems to belong to another cluster, and is skipped ({}). Stop that node, or take it out of this \
             client's addresses and their DNS names",
            sanitize(why)
        );
    }
}

/// The client has found these clusters, and cannot tell which is meant.
pub(crate) fn warn_of_several(clusters: &str) {
    if should_warn(clusters) {
        tracing::warn!(
            "this client's addresses lead to several clusters [{clusters}]. Unless only one knows its receivers, it \
             uses the first that answers. Stop the stray nodes, or name the right cluster's id"
        );
    }
}

fn should_warn(subject: &str) -> bool {
    let mut warned = WARNED.lock().unwrap_or_else(PoisonError::into_inner);
    warned.retain(|_, at| at.elapsed() < FOREIGN_WARNING_INTERVAL);
    if warned.len() >= ADDRESS_ERRORS_MAX || warned.contains_key(subject) {
        return false;
    }
    warned.insert(subject.to_owned(), Instant::now());
    true
}
