//! Runs each scenario as a process in namespaces of its own, so that others see nothing of it and nothing outlives it.
//!
//! ```text
//! this program -> unshare (network, mount, process namespaces; as an ordinary user a user namespace too) -> this program
//! ```
//!
//! The inner one is process 1 of its namespace: when it ends, the kernel kills all that it started and removes its networks.
//! So a scenario need not stop its threads or children. The inner one ends when its input closes, which happens when the
//! outer one is interrupted or dies.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cluster::{Problem, Shape, discards, problem};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::{Arguments, Bed, Scenario, ensure};

const POLL: Duration = Duration::from_millis(50);
/// Between the starts of two scenarios: forming a cluster keeps a CPU and the disk busy for a moment.
const START_GAP: Duration = Duration::from_millis(1_500);
/// Each core of a node locks memory, and the usual limit of a user is enough for 30. This is for nodes with one core.
const JOBS_OF_USER: usize = 4;
/// Lines shown of each log when a scenario failed.
const LOG_TAIL_LINES: usize = 3;
const EXIT_NOT_RUN: u8 = 77;

/// A scenario that runs.
struct Run {
    name: &'static str,
    child: Child,
    start: Instant,
    output: PathBuf,
}

/// The outer half: runs the scenarios side by side, and reports each when it ends.
pub fn outside(scenarios: &[&Scenario], arguments: &Arguments) -> Result<ExitCode, Problem> {
    ensure(arguments.helio.is_file(), || format!("--helio: {} is not a file", arguments.helio.display()))?;
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM, SIGHUP] {
        signal_hook::flag::register(signal, stop.clone()).map_err(problem(format!("signal {signal}")))?;
    }
    let mut waiting = possible(scenarios);
    let not_run = scenarios.len() - waiting.len();
    let folder = tempfile::Builder::new().prefix("heliograph-bed-").tempdir().map_err(problem("no folder"))?;
    let jobs_of_user = (JOBS_OF_USER / usize::from(Shape::of_run()?.cores)).max(1);
    let jobs = arguments.jobs.map_or(if is_root() { usize::MAX } else { jobs_of_user }, usize::from);
    let (mut runs, mut passed, mut failed) = (Vec::<Run>::new(), 0, 0);
    let mut start_next = Instant::now();
    while !(stop.load(Ordering::Acquire) || waiting.is_empty() && runs.is_empty()) {
        if !waiting.is_empty() && runs.len() < jobs && Instant::now() >= start_next {
            runs.push(Run::start(waiting.remove(0), folder.path(), arguments)?);
            start_next = Instant::now() + START_GAP;
        }
        runs.retain_mut(|run| {
            let Some(status) = run.child.try_wait().transpose() else { return true };
            let is_passed = status.is_ok_and(|status| status.success());
            *(if is_passed { &mut passed } else { &mut failed }) += 1;
            run.report(is_passed);
            false
        });
        thread::sleep(POLL);
    }
    let interrupted = runs.len() + waiting.len();
    for mut run in runs {
        // This closes its input first.
        run.child.wait().map_err(problem(run.name))?;
    }
    if arguments.keep {
        println!("files are in {}", folder.keep().display());
    }
    let note = if interrupted > 0 { format!(", {interrupted} interrupted") } else { String::new() };
    println!("bed: {passed} passed, {failed} failed, {not_run} not run{note}");
    Ok(match (failed + interrupted, not_run) {
        (0, 0) => ExitCode::SUCCESS,
        (0, _) => ExitCode::from(EXIT_NOT_RUN),
        _ => ExitCode::FAILURE,
    })
}

/// The scenarios that this user can run on this machine. Reports the others.
fn possible<'a>(scenarios: &[&'a Scenario]) -> Vec<&'a Scenario> {
    let trial = "ip link add one type veth peer name other && ss -V && nsenter -V";
    let no_network = match unshare().args(["sh", "-c", trial]).stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => None,
        Ok(output) => Some(String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ")),
        Err(error) => Some(format!("unshare: {error}")),
    };
    let no_network = no_network.map(|why| format!("needs namespaces, iproute2 and util-linux: {why}"));
    let no_tun = File::options().read(true).write(true).open("/dev/net/tun").err();
    let no_tun = no_tun.map(|error| format!("needs /dev/net/tun: {error}"));
    let can_run = |scenario: &&Scenario| {
        let why_not = no_network.as_ref().or(no_tun.as_ref().filter(|_| scenario.needs_tun));
        why_not.inspect(|why| println!("{:<17} not run: {why}", scenario.name)).is_none()
    };
    scenarios.iter().copied().filter(can_run).collect()
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

fn unshare() -> Command {
    let mut command = Command::new("unshare");
    // Not every user has the administrator's commands in the path.
    command.env("PATH", std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin");
    if !is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    command.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command
}

impl Run {
    fn start(scenario: &Scenario, parent: &Path, arguments: &Arguments) -> Result<Run, Problem> {
        let name = scenario.name;
        let (folder, output) = (parent.join(name), parent.join(format!("{name}.txt")));
        fs::create_dir(&folder).map_err(problem(folder.display()))?;
        let mut command = unshare();
        command.arg(std::env::current_exe().map_err(problem("cannot find the own executable"))?);
        command.args(std::env::args_os().skip(1)).arg("--inside").arg(folder);
        // The soak runs alone, and prints as it goes.
        if !arguments.soak {
            let file = File::create(&output).map_err(problem(output.display()))?;
            command.stdout(file.try_clone().map_err(problem(output.display()))?).stderr(file);
        }
        // Ctrl-C reaches only the outer half, which ends the inner one and then removes the files.
        let child = command.process_group(0).stdin(Stdio::piped()).spawn().map_err(problem("cannot run unshare"))?;
        Ok(Run { name, child, start: Instant::now(), output })
    }

    fn report(&self, is_passed: bool) {
        let said = fs::read_to_string(&self.output).unwrap_or_default();
        let verdict = if is_passed { "ok    " } else { "FAILED" };
        let seconds = self.start.elapsed().as_secs();
        println!("{:<17} {verdict} {seconds:>4} s  {}", self.name, said.trim_end());
    }
}

/// The inner half: runs one scenario.
pub fn inside(scenario: &Scenario, bed: &Bed) -> Result<ExitCode, Problem> {
    ensure(std::process::id() == 1, || "--inside is only for the namespaces that this program makes".to_owned())?;
    let discarded = (!bed.arguments.keep).then(|| bed.folder.clone());
    thread::spawn(move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        // The outer half removes the files, too, unless it has died.
        if let Some(folder) = discarded {
            let _ = fs::remove_dir_all(&folder);
            let _ = fs::remove_file(folder.with_extension("txt"));
            let _ = folder.parent().map(fs::remove_dir);
        }
        std::process::exit(1);
    });
    // A panic of any thread fails the scenario.
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        std::process::exit(1);
    }));
    let outcome = (scenario.run)(bed);
    match logs_in(&bed.folder).iter().try_for_each(|log| discards::check(log)).and(outcome) {
        Ok(seen) => {
            println!("{seen}");
            Ok(ExitCode::SUCCESS)
        }
        Err(problem) => {
            println!("{problem}");
            show_logs(&bed.folder);
            Ok(ExitCode::FAILURE)
        }
    }
}

fn logs_in(folder: &Path) -> Vec<PathBuf> {
    let mut logs: Vec<PathBuf> = fs::read_dir(folder).into_iter().flatten().flatten().map(|file| file.path()).collect();
    logs.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    logs.sort();
    logs
}

fn show_logs(folder: &Path) {
    for path in logs_in(folder) {
        let text = String::from_utf8_lossy(&fs::read(&path).unwrap_or_default()).into_owned();
        let lines: Vec<&str> = text.lines().collect();
        for line in &lines[lines.len().saturating_sub(LOG_TAIL_LINES)..] {
            println!("    {}: {line}", path.file_name().unwrap_or_default().display());
        }
    }
}
