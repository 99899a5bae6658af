//! Counts the system calls of other processes, with `perf`.

use std::io::Read;
use std::process::{Command, Stdio};

/// Counts the system calls of `processes` during `work`, which this slows down. Returns `None` without running `work`
/// if `perf` is missing or may not trace.
pub fn during<T>(processes: &[u32], work: impl FnOnce() -> T) -> Option<(u64, T)> {
    let ids = processes.iter().map(u32::to_string).reduce(|all, id| format!("{all},{id}"))?;
    let mut perf = Command::new("perf");
    // The shell says when counting has begun, and ends it when its input closes.
    perf.args(["stat", "-x,", "-e", "raw_syscalls:sys_enter", "-p", &ids, "--", "sh", "-c", "echo; read _"]);
    let mut perf = perf.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().ok()?;
    let is_counting = perf.stdout.as_mut().is_some_and(|said| said.read_exact(&mut [0]).is_ok());
    let outcome = if is_counting { Some(work()) } else { None };
    let report = String::from_utf8(perf.wait_with_output().ok()?.stderr).ok()?;
    report.lines().find_map(|line| line.split(',').next()?.parse().ok()).zip(outcome)
}
