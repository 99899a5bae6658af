//! The one timeout of all tests, and those that derive from it.
//!
//! The file `tests/timeout` has its seconds, which the Python and shell harnesses read, too. `HELIO_SLOWDOWN=N`
//! multiplies it for a slow machine. That variable is read while compiling, and cargo rebuilds when it changes.
//!
//! A limit that the product promises must not derive from it: the test that asserts it has a constant of its own.

use std::time::Duration;

const SLOWDOWN: u32 = match option_env!("HELIO_SLOWDOWN") {
    Some(factor) if !factor.is_empty() => positive(factor),
    _ => 1,
};

/// Without progress for this long, something hangs. Only a failing test waits so long.
pub const TIMEOUT: Duration = stretched(Duration::from_secs(positive(include_str!("../../timeout")) as u64));
/// For progress under load and faults, or through a whole upgrade.
pub const LONG_TIMEOUT: Duration = TIMEOUT.saturating_mul(2);
/// For a single step of a process or of the kernel.
pub const SHORT_TIMEOUT: Duration = TIMEOUT.checked_div(3).expect("not zero");
/// For one attempt that is repeated if it fails.
pub const ATTEMPT_TIMEOUT: Duration = TIMEOUT.checked_div(15).expect("not zero");

/// Applies the factor for slow machines to a timeout that the demo or `bench` shares with the tests.
pub const fn stretched(timeout: Duration) -> Duration {
    timeout.saturating_mul(SLOWDOWN)
}

const fn positive(text: &str) -> u32 {
    match u32::from_str_radix(text.trim_ascii(), 10) {
        Ok(number) if number > 0 => number,
        _ => panic!("HELIO_SLOWDOWN and tests/timeout must be whole numbers above 0"),
    }
}
