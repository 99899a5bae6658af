//! What `helio` prints and how it ends: exit codes, notices, tables, progress and prompts.

/// As `println!`, which would panic when nobody reads the output any more.
macro_rules! say {
    ($($text:tt)*) => {
        $crate::terminal::exit::say(format_args!($($text)*))
    };
}

/// As `eprintln!`, which would panic where standard error cannot be written.
macro_rules! note {
    ($($text:tt)*) => {
        $crate::terminal::exit::note(format_args!($($text)*))
    };
}

pub mod consent;

pub mod exit;
pub mod limit_changes;
pub mod notices;
mod progress;
pub mod table;
