//! Separate namespaces for each part of the run, so that others see nothing of it and nothing outlives it.
//!
//! ```text
//! this program -> unshare (network, mount, process namespaces; as an ordinary user a user namespace too) -> this program
//! ```
//!
//! The inner one is process 1 of its process namespace: when it ends, for whatever reason, the kernel kills every process
//! that it started, and then removes the networks, mounts and loop devices. The outer one owns the folder for all files and
//! removes it at the end. They are connected by a pipe: when the outer one is told to end or dies, the inner one sees the
//! end of its input, lets its part clean up, and ends.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use cluster::network::{probe, unshare};
use cluster::timeout::SHORT_TIMEOUT;
use cluster::wait::poll;
use cluster::{Problem, problem};
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::case::Rights;

const POLL: Duration = Duration::from_millis(50);

/// The rights that this run can get, and why it cannot get more.
pub fn rights() -> (Rights, String) {
    // Exactly what is needed later: a network that can be configured, and a mount.
    let attempt =
        |is_root| probe(unshare(is_root), "nsenter -V && ip link set lo up && mount -t tmpfs heliograph /tmp");
    let as_root = if rustix::process::geteuid().is_root() { attempt(true) } else { Err(Problem("not root".into())) };
    let Err(Problem(reason)) = as_root else { return (Rights::Root, String::new()) };
    match attempt(false) {
        Ok(()) => (Rights::User, reason),
        Err(reason) => (Rights::None, format!("needs namespaces, iproute2 and util-linux: {reason}")),
    }
}

/// The outer half: runs this program inside with the arguments `inner`, and ends it once `stop` is set.
pub fn run_inside(rights: Rights, inner: &[String], output: &Path, stop: &AtomicBool) -> Result<ExitStatus, Problem> {
    let own = std::env::current_exe().map_err(problem("cannot find the own executable"))?;
    let mut command = match rights {
        Rights::None => Command::new(own),
        Rights::User | Rights::Root => {
            let mut command = unshare(rights == Rights::Root);
            command.arg(own);
            command
        }
    };
    let file = File::create(output).map_err(problem(output.display()))?;
    command.stdout(file.try_clone().map_err(problem(output.display()))?).stderr(file);
    let mut child = command.args(inner).stdin(Stdio::piped()).spawn().map_err(problem("cannot start the run"))?;
    let input = child.stdin.take();
    let mut has_ended = || !matches!(child.try_wait(), Ok(None));
    poll(Duration::MAX, POLL, &mut has_ended, |has_ended| *has_ended || stop.load(Ordering::Acquire));
    drop(input);
    if !poll(SHORT_TIMEOUT * 2, POLL, has_ended, |has_ended| *has_ended) {
        // This ends the whole process namespace.
        child.kill().map_err(problem("cannot end the run"))?;
    }
    child.wait().map_err(problem("the run"))
}

/// The inner half: configures its network and waits to be told to end. Then it sets the flag that it returned, and the run
/// cleans up and ends.
pub fn arrive(rights: Rights) -> Result<Arc<AtomicBool>, Problem> {
    if rights > Rights::None {
        cluster::network::run("ip", &["link", "set", "lo", "up"])?;
    }
    let stop = stop_flag()?;
    let reported = stop.clone();
    thread::spawn(move || {
        let mut byte = [0u8; 1];
        while matches!(io::stdin().read(&mut byte), Ok(1)) {}
        reported.store(true, Ordering::Release);
        thread::sleep(SHORT_TIMEOUT);
        eprintln!("the run does not end by itself: its processes are killed");
        std::process::exit(1);
    });
    Ok(stop)
}

/// A flag that SIGINT and SIGTERM set.
pub fn stop_flag() -> Result<Arc<AtomicBool>, Problem> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, stop.clone()).map_err(problem(format!("signal {signal}")))?;
    }
    Ok(stop)
}
