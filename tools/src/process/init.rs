//! `helio` as process 1, as in a container.
//!
//! The kernel gives process 1 no signal that it has no handler for, and makes it the parent of every orphan. So this
//! process only passes signals on and collects orphans, and the command runs as its child, as it would anywhere else.
//!
//! It also kills a node that does not end when told to. Kubernetes no longer probes a pod that is being deleted, and
//! would wait for the rest of its grace period, which the chart sets to a day.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::Duration;
use std::{io, thread};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

/// A node needs a few seconds to hand leadership over and end. Killing it loses no accepted image.
const NODE_STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the command line in a child and returns its exit code, if this is process 1.
pub fn supervise(is_node: impl FnOnce() -> bool) -> Option<ExitCode> {
    if std::process::id() != 1 {
        return None;
    }
    Some(ExitCode::from(run_child(is_node()).unwrap_or_else(|error| {
        note!("helio: cannot run itself as process 1: {error}; mount /proc, or start it through an init program");
        1
    })))
}

fn run_child(is_node: bool) -> io::Result<u8> {
    let mut signals =
        SignalsInfo::<WithRawSiginfo>::new([SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2])?;
    let mut words = std::env::args_os();
    let name = words.next().unwrap_or_default();
    let program = std::env::current_exe().unwrap_or_else(|_| name.clone().into());
    let child = Pid::from_child(&Command::new(program).arg0(name).args(words).spawn()?);
    let mut is_ending = false;
    loop {
        while let Some((pid, status)) = wait(WaitOptions::NOHANG)? {
            if pid == child {
                let code = status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal));
                return Ok(code.unwrap_or(1) as u8);
            }
        }
        for info in signals.wait() {
            // A terminal sends these to the child, too, and a second one would end it at once.
            let is_typed = matches!(info.si_signo, SIGINT | SIGQUIT) && info.si_code == libc::SI_KERNEL;
            if let Some(signal) =
                Signal::from_named_raw(info.si_signo).filter(|_| info.si_signo != SIGCHLD && !is_typed)
            {
                kill_process(child, signal)?;
            }
            if is_node && info.si_signo == SIGTERM && !is_ending {
                // Without that thread, the runtime's own timeout remains.
                is_ending = thread::Builder::new().spawn(move || kill_if_frozen(child)).is_ok();
            }
        }
    }
}

/// Kills a node that does not end in time. This process ends with its child, so the id still means that child.
fn kill_if_frozen(node: Pid) {
    thread::sleep(NODE_STOP_TIMEOUT);
    // It may just have ended.
    let _ = kill_process(node, Signal::KILL);
}
