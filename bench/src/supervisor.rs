//! Runs a benchmark as a child, and removes its files and processes however it ends.
//!
//! The child gets a folder of its own in `--dir`, and one as its `TMPDIR`. Its orphans become children of this process.

// Only SIGKILL of this process leaves the directories `helio-bench-*` behind.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};
use std::{env, io, thread};

use clap::builder::{PathBufValueParser, TypedValueParser};
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, set_parent_process_death_signal, wait,
};
use signal_hook::consts::{SIGCHLD, SIGHUP};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;
use tempfile::TempDir;

use crate::report::output::note;

/// Set for the child: its folder in `--dir`, or empty if none could be made.
const FOLDER: &str = "HELIO_BENCH_FOLDER";
/// The time limit for killing orphans: a process that waits for a dead disk cannot be killed.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether this is the child. If so, it ends with its parent from now on.
pub fn enter() -> bool {
    env::var_os(FOLDER).inspect(|_| _ = set_parent_process_death_signal(Some(Signal::TERM))).is_some()
}

/// Parses `--dir`. For the child that is its own folder there.
pub fn dir() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new()
        .map(|named| env::var_os(FOLDER).filter(|folder| !folder.is_empty()).map_or(named, PathBuf::from))
}

/// Every signal that would end this process, and can be handled. Under `nohup`, SIGHUP would not.
pub fn ending_signals() -> io::Result<Signals> {
    use libc::{
        SIGABRT, SIGALRM, SIGINT, SIGIO, SIGPROF, SIGPWR, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGVTALRM, SIGXCPU,
        SIGXFSZ,
    };
    let named = [
        SIGABRT, SIGALRM, SIGINT, SIGIO, SIGPROF, SIGPWR, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGVTALRM, SIGXCPU,
        SIGXFSZ,
    ];
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    let hangup = ignored.is_none_or(|mask| mask & (1 << (SIGHUP - 1)) == 0).then_some(SIGHUP);
    Signals::new(named.into_iter().chain(hangup).chain(libc::SIGRTMIN()..=libc::SIGRTMAX()))
}

/// Ends this process as that signal would have.
pub fn end_by(signal: i32) -> ! {
    _ = emulate_default_handler(signal);
    std::process::exit(128 + signal)
}

/// Runs this command line again as a child, and ends as the child does.
pub fn supervise(dir: Option<&Path>) -> io::Result<ExitCode> {
    let mut signals = ending_signals()?;
    signals.add_signal(SIGCHLD)?;
    // A shell may have left it children that are not ours, such as that of `> >(tee log)`.
    let inherited = children();
    set_child_subreaper(Some(getpid()))?;
    // Where no folder can be made, the benchmark can leave nothing either, and says what is wrong.
    let data = dir.and_then(folder_in);
    let temporary = folder_in(&env::temp_dir());
    let mut words = env::args_os();
    let mut command = Command::new(env::current_exe()?);
    command.arg0(words.next().unwrap_or_default()).args(words);
    command.env(FOLDER, data.as_ref().map_or(Path::new(""), TempDir::path));
    let mut child = command.envs(temporary.iter().map(|folder| ("TMPDIR", folder.path()))).spawn()?;
    let mut received = None;
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        for signal in signals.wait().filter(|signal| *signal != SIGCHLD) {
            received.get_or_insert(signal);
            kill_process(Pid::from_child(&child), Signal::TERM)?;
        }
    };
    kill_orphans(&inherited);
    for folder in data.into_iter().chain(temporary) {
        folder.close().unwrap_or_else(|error| note(&format!("cannot remove its files: {error}")));
    }
    match received.or(status.signal()) {
        Some(signal) => end_by(signal),
        None => Ok(ExitCode::from(status.code().unwrap_or(1) as u8)),
    }
}

fn folder_in(parent: &Path) -> Option<TempDir> {
    tempfile::Builder::new().prefix("helio-bench-").permissions(Permissions::from_mode(0o700)).tempdir_in(parent).ok()
}

/// Kills all orphans, repeatedly: each one that ends leaves its own children to this process.
fn kill_orphans(inherited: &[Pid]) {
    let deadline = Instant::now() + KILL_TIMEOUT;
    while Instant::now() < deadline {
        let orphans = Vec::from_iter(children().into_iter().filter(|child| !inherited.contains(child)));
        if orphans.is_empty() {
            return;
        }
        for orphan in orphans {
            _ = kill_process(orphan, Signal::KILL);
        }
        thread::sleep(Duration::from_millis(10));
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
    }
    note("some of its processes do not end: check the disk");
}

/// The children of this process, including zombies. Their ids are not reused until this process reaps them.
fn children() -> Vec<Pid> {
    let own = std::process::id().to_string();
    let child = |stat: String| {
        let parent = stat.rsplit_once(") ")?.1.split(' ').nth(1)?;
        if parent == own { Pid::from_raw(stat.split(' ').next()?.parse().ok()?) } else { None }
    };
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes.filter_map(|process| child(fs::read_to_string(process.path().join("stat")).ok()?)).collect()
}
