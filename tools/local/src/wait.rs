//! Polling with a timeout, for the demo and the tests.

use std::thread;
use std::time::{Duration, Instant};

use crate::problem::Problem;

/// Looks once in each `interval`, until the result is final or the time is over. Returns the last result in both cases.
pub fn poll<T>(
    timeout: Duration,
    interval: Duration,
    mut check: impl FnMut() -> T,
    is_final: impl Fn(&T) -> bool,
) -> T {
    let start = Instant::now();
    loop {
        let found = check();
        if is_final(&found) || start.elapsed() > timeout {
            return found;
        }
        thread::sleep(interval);
    }
}

/// Waits for a value. The inner error of `check` means "not yet", and the outer one ends the wait at once.
pub fn wait_for<T>(
    what: &str,
    timeout: Duration,
    interval: Duration,
    check: impl FnMut() -> Result<Result<T, Problem>, Problem>,
) -> Result<T, Problem> {
    let last = poll(timeout, interval, check, |found| !matches!(found, Ok(Err(_))))?;
    last.map_err(|error| Problem(format!("{what}: not within {timeout:?}; last: {error}")))
}
