//! Waiting for a condition. The waits of `Cluster` also notice a node that ends.

pub use local::readiness::POLL_INTERVAL;
pub use local::wait::{poll, wait_for};

pub use crate::timeout::TIMEOUT;

/// Whether the condition comes true within `TIMEOUT`.
#[must_use]
pub fn soon(is_so: impl FnMut() -> bool) -> bool {
    poll(TIMEOUT, POLL_INTERVAL, is_so, |is_so| *is_so)
}

/// Waits for the condition, and panics after `TIMEOUT`.
#[track_caller]
pub fn until(what: &str, is_so: impl FnMut() -> bool) {
    assert!(soon(is_so), "{what}: not within {TIMEOUT:?}");
}

/// Repeats a check until it passes, for at most `TIMEOUT`.
pub fn eventually<T, E>(check: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    poll(TIMEOUT, POLL_INTERVAL, check, Result::is_ok)
}
