//! How `helio` talks with its user: failures and exit codes, tables, times, progress and consent.

#![deny(clippy::print_stdout, clippy::print_stderr, reason = "they can panic: use `say!` and `note!`")]

/// As `println!`, which would panic when nobody reads the output any more.
#[macro_export]
macro_rules! say {
    ($($text:tt)*) => {
        $crate::exit::say(format_args!($($text)*))
    };
}

/// As `eprintln!`, which would panic where standard error cannot be written.
#[macro_export]
macro_rules! note {
    ($($text:tt)*) => {
        $crate::exit::note(format_args!($($text)*))
    };
}

pub mod consent;
pub mod details;
pub mod exit;
pub mod local_time;
pub mod progress;
pub mod table;
pub mod utc_time;
