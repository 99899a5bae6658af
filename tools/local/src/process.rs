//! One node process: started, signalled and ended by its own process id.
//!
//! The child's standard input is a pipe from us that never carries a byte: `node --exit-with-parent` ends when it
//! closes, so no node outlives the program that started it, however that program ends.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};

use crate::wait::poll;

/// How often a process that is ending is checked.
const WAIT_POLL: Duration = Duration::from_millis(2);

/// A running child. Dropping it kills it and waits for it.
#[derive(Debug)]
pub struct NodeProcess {
    child: Child,
}

impl NodeProcess {
    /// Starts `command` with both outputs appended to the file `log`.
    pub fn start(command: &mut Command, log: &Path) -> io::Result<NodeProcess> {
        let output: File = OpenOptions::new().create(true).append(true).open(log)?;
        let errors = output.try_clone()?;
        NodeProcess::spawn(command.stdout(output).stderr(errors))
    }

    /// Starts `command` with the outputs that it was given.
    pub fn spawn(command: &mut Command) -> io::Result<NodeProcess> {
        Ok(NodeProcess { child: command.stdin(Stdio::piped()).spawn()? })
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// SIGKILL: ends at once, as after a crash of the process. On return it is gone.
    pub fn kill(mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(|_| ())
    }

    /// SIGKILL, without waiting for its end.
    pub fn send_kill(&self) -> io::Result<()> {
        self.signal(Signal::KILL)
    }

    /// SIGTERM: asks it to stop cleanly.
    pub fn terminate(&self) -> io::Result<()> {
        self.signal(Signal::TERM)
    }

    /// SIGINT: as Ctrl-C in a terminal.
    pub fn interrupt(&self) -> io::Result<()> {
        self.signal(Signal::INT)
    }

    /// SIGSTOP: pauses it until `resume`.
    pub fn pause(&self) -> io::Result<()> {
        self.signal(Signal::STOP)
    }

    /// SIGCONT.
    pub fn resume(&self) -> io::Result<()> {
        self.signal(Signal::CONT)
    }

    /// Pauses the process, and returns when it runs again.
    pub fn pause_for(&self, time: Duration) -> io::Result<()> {
        self.pause()?;
        thread::sleep(time);
        self.resume()
    }

    /// Its exit status if it has ended.
    pub fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Waits for its end, at most for `timeout`. `None`: still running.
    pub fn wait(&mut self, timeout: Duration) -> io::Result<Option<ExitStatus>> {
        poll(timeout, WAIT_POLL, || self.ended(), |ended| !matches!(ended, Ok(None)))
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        // The child is not yet waited for, so its id cannot belong to anybody else.
        kill_process(Pid::from_child(&self.child), signal).map_err(io::Error::from)
    }
}

/// Allows this process, and those it starts from now on, `count` open files. `Err`: how many are allowed at most.
pub fn allow_files(count: u64) -> Result<(), u64> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|current| current >= count) {
        return Ok(());
    }
    let new = Rlimit { current: limit.maximum, maximum: limit.maximum };
    match limit.maximum {
        Some(maximum) if maximum < count => Err(maximum),
        _ => setrlimit(Resource::Nofile, new).map_err(|_| limit.current.unwrap_or(0)),
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // Both fail only for a child that is gone already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
