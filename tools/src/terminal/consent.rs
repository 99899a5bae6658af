//! Asks the user before something is deleted.

use std::io::{self, BufRead, IsTerminal, Read, Write};

use super::exit::{Cause, Failure};

const ANSWER_BYTES_MAX: u64 = 1024;

/// Whether the user can be asked. A job in the background has a terminal too, but reading it would stop the job.
pub fn has_terminal() -> bool {
    let is_background = rustix::termios::tcgetpgrp(io::stdin()).is_ok_and(|group| group != rustix::process::getpgrp());
    io::stdin().is_terminal() && io::stderr().is_terminal() && !is_background
}

/// Fails with `otherwise`, unless `--yes` was given or the user agrees on a terminal.
pub fn require_consent(is_confirmed: bool, prompt: &str, otherwise: &str) -> Result<(), Failure> {
    if is_confirmed || has_terminal() && confirm(prompt) {
        return Ok(());
    }
    Err(Failure::new(Cause::Refused, format!("{otherwise}: add --yes to delete without being asked")))
}

/// Asks on the terminal.
pub fn confirm(prompt: &str) -> bool {
    let mut answer = String::new();
    let asked = write!(io::stderr(), "{prompt} [y/N] ");
    let answered = asked.and_then(|()| io::stdin().lock().take(ANSWER_BYTES_MAX).read_line(&mut answer));
    answered.is_ok() && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}
