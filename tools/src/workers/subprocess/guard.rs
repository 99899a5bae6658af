//! A watchdog process, which ends the commands of a worker that was killed, and their children.
//!
//! The worker writes a line with its commands whenever they change. The pipe closes however the worker ends.
//!
//! A command runs before the worker knows its process group. Until then the line has the name of its scratch folder,
//! which the guard finds in the command's environment.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::process::Pid;

use super::process_groups;
use super::scratch::{self, ScratchFolder};

/// The time for the commands to end, and the worker's locks to be released.
const SETTLE: Duration = Duration::from_millis(100);
/// Marks the name of a scratch folder in a line. No number begins with it.
const STARTING: char = '@';

/// The worker's handle to the watchdog. That process starts with the first command, and again if it has died.
#[derive(Default)]
pub struct ProcessGuard(Mutex<GuardState>);

#[derive(Default)]
struct GuardState {
    /// The process group of each command, by the name of its scratch folder. One that is starting has no group yet.
    commands: BTreeMap<String, Option<Pid>>,
    process: Option<Child>,
}

/// While this lives, a command ends with the worker.
pub struct Registration<'a> {
    guard: &'a ProcessGuard,
    name: String,
    group: Pid,
}

impl ProcessGuard {
    /// Starts a command in a process group of its own, which Ctrl-C does not reach. Its environment must name a file in
    /// `scratch`.
    pub fn spawn(&self, command: &mut Command, scratch: &ScratchFolder) -> io::Result<(Child, Registration<'_>)> {
        let name = scratch.name();
        self.change(|commands| commands.insert(name.clone(), None));
        let child = command.process_group(0).spawn().inspect_err(|_| self.change(|commands| commands.remove(&name)))?;
        let group = Pid::from_child(&child);
        self.change(|commands| commands.insert(name.clone(), Some(group)));
        Ok((child, Registration { guard: self, name, group }))
    }

    fn change<T>(&self, change: impl FnOnce(&mut BTreeMap<String, Option<Pid>>) -> T) {
        let mut guarded = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut guarded.commands);
        if let Err(error) = guarded.send_commands().or_else(|_| guarded.send_commands()) {
            note!("helio: commands would outlive a killed worker, since their guard does not run: {error}");
        }
    }
}

impl Registration<'_> {
    pub fn group(&self) -> Pid {
        self.group
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.guard.change(|commands| commands.remove(&self.name));
    }
}

impl GuardState {
    fn send_commands(&mut self) -> io::Result<()> {
        let process = self.process.take().map_or_else(start, Ok)?;
        let pipe = self.process.insert(process).stdin.as_mut().expect("it was started with one");
        let word = |(name, group): (&String, &Option<Pid>)| match group {
            Some(group) => group.as_raw_nonzero().to_string(),
            None => format!("{STARTING}{name}"),
        };
        let words: Vec<String> = self.commands.iter().map(word).collect();
        // With 256 jobs the line still fits into PIPE_BUF, so it arrives whole or not at all.
        pipe.write_all((words.join(" ") + "\n").as_bytes()).inspect_err(|_| self.end())
    }

    fn end(&mut self) {
        if let Some(mut process) = self.process.take() {
            // It fails only if the process has ended.
            let _ = process.kill().and(process.wait());
        }
    }
}

impl Drop for GuardState {
    fn drop(&mut self) {
        self.end();
    }
}

/// Starts the watchdog. Its path still leads to this program after an upgrade. It has a process group of its own, so
/// signals for the worker's group miss it.
fn start() -> io::Result<Child> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("helio").arg("guard").stdin(Stdio::piped()).stdout(Stdio::null()).process_group(0).spawn()
}

/// The main function of the watchdog process.
pub fn run() {
    let last = io::stdin().lines().map_while(Result::ok).last().unwrap_or_default();
    // Group 1 would mean every process.
    let groups = last.split(' ').filter_map(|group| group.parse().ok()).filter(|group| *group > 1);
    for group in groups.filter_map(Pid::from_raw) {
        process_groups::kill(group);
    }
    let starting: Vec<String> =
        last.split(' ').filter_map(|word| word.strip_prefix(STARTING)).map(scratch::folder_name).collect();
    if !starting.is_empty() {
        // The pipe may close in the middle of `exec`, before the kernel shows the new environment.
        std::thread::sleep(SETTLE);
        for group in process_groups::groups_that_mention(&starting) {
            process_groups::kill(group);
        }
    }
    std::thread::sleep(SETTLE);
    scratch::sweep();
}
