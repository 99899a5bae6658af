//! A second process, which ends the commands of a worker that was killed, and their children.
//!
//! The worker writes a line with the running process groups whenever they change. The pipe closes however the worker ends.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::process::Pid;

use super::{killing, scratch};

/// For the commands to end, and the worker's locks to be released.
const SETTLE: Duration = Duration::from_millis(100);

/// The worker's side. The process starts with the first command, and again if it has died.
#[derive(Default)]
pub struct Guard(Mutex<Guarded>);

#[derive(Default)]
struct Guarded {
    groups: BTreeSet<i32>,
    process: Option<Child>,
}

impl Guard {
    /// Says whether a process group must end with this worker.
    pub fn set(&self, group: Pid, is_running: bool) {
        let mut guarded = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let group = group.as_raw_nonzero().get();
        _ = if is_running { guarded.groups.insert(group) } else { guarded.groups.remove(&group) };
        if let Err(error) = guarded.tell().or_else(|_| guarded.tell()) {
            note!("helio: commands would outlive a killed worker, since their guard does not run: {error}");
        }
    }
}

impl Guarded {
    fn tell(&mut self) -> io::Result<()> {
        let process = self.process.take().map_or_else(start, Ok)?;
        let pipe = self.process.insert(process).stdin.as_mut().expect("it was started with one");
        let groups: Vec<String> = self.groups.iter().map(i32::to_string).collect();
        // The line fits into PIPE_BUF, so it arrives whole or not at all.
        pipe.write_all((groups.join(" ") + "\n").as_bytes()).inspect_err(|_| self.end())
    }

    fn end(&mut self) {
        if let Some(mut process) = self.process.take() {
            // It fails only if the process has ended.
            let _ = process.kill().and(process.wait());
        }
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        self.end();
    }
}

/// That path still leads to this program after an upgrade. In a group of its own, signals for the worker's group miss it.
fn start() -> io::Result<Child> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("helio").arg("guard").stdin(Stdio::piped()).stdout(Stdio::null()).process_group(0).spawn()
}

/// The guard's side.
pub fn run() {
    let last = io::stdin().lines().map_while(Result::ok).last().unwrap_or_default();
    // Group 1 would mean every process.
    let groups = last.split(' ').filter_map(|group| group.parse().ok()).filter(|group| *group > 1);
    groups.filter_map(Pid::from_raw).for_each(killing::kill);
    std::thread::sleep(SETTLE);
    scratch::sweep();
}
