//! The loop in which the demo and the tests wait.

use std::thread;
use std::time::{Duration, Instant};

use crate::problem::Problem;

/// Looks once in each `gap`, until the result is final or the time is over. Returns the last result in both cases.
pub fn poll<T>(patience: Duration, gap: Duration, mut look: impl FnMut() -> T, is_final: impl Fn(&T) -> bool) -> T {
    let start = Instant::now();
    loop {
        let found = look();
        if is_final(&found) || start.elapsed() > patience {
            return found;
        }
        thread::sleep(gap);
    }
}

/// Waits for a value. The inner error of `look` means "not yet", and the outer one ends the wait at once.
pub fn wait_for<T>(
    what: &str,
    patience: Duration,
    gap: Duration,
    look: impl FnMut() -> Result<Result<T, Problem>, Problem>,
) -> Result<T, Problem> {
    let last = poll(patience, gap, look, |found| !matches!(found, Ok(Err(_))))?;
    last.map_err(|error| Problem(format!("{what}: not within {patience:?}; last: {error}")))
}
