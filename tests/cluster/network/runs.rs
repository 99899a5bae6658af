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
use std::process::{ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::thread;
use std::time::{Duration, Instant};

use cluster::files::{logs_in, show_logs};
use cluster::network::{probe, unshare};
use cluster::runner::{Completion, strict_exit_code, trial};
use cluster::wait::poll;
use cluster::{Problem, Shape, discards, problem};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use tempfile::TempDir;

use crate::{Arguments, Scenario, ScenarioContext, ensure, half_broken};

const POLL: Duration = Duration::from_millis(50);
/// Between the starts of two scenarios: forming a cluster keeps a CPU and the disk busy for a moment.
const START_GAP: Duration = Duration::from_millis(1_500);
/// Each core of a node locks memory, and the usual limit of a user is enough for 30. This is for nodes with one core.
const JOBS_OF_USER: usize = 4;
/// Lines shown of each log when a scenario failed.
const LOG_TAIL_LINES: usize = 3;

/// What the scenarios of a run share.
struct Run {
    folder: TempDir,
    is_soak: bool,
    stop: Arc<AtomicBool>,
    start_next: Mutex<Instant>,
    /// A scenario that runs alone holds this for writing, and the others for reading.
    cpus: RwLock<()>,
}

/// The outer half: runs the scenarios side by side, and reports each when it ends.
pub fn outside(scenarios: &[Scenario], arguments: &Arguments) -> Result<ExitCode, Problem> {
    ensure(arguments.helio.is_file(), || format!("--helio: {} is not a file", arguments.helio.display()))?;
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM, SIGHUP] {
        signal_hook::flag::register(signal, stop.clone()).map_err(problem(format!("signal {signal}")))?;
    }
    let mut folder = tempfile::Builder::new().prefix("heliograph-network-").tempdir().map_err(problem("no folder"))?;
    if arguments.keep {
        folder.disable_cleanup(true);
        println!("files are in {}", folder.path().display());
    }
    let jobs_of_user = (JOBS_OF_USER / usize::from(Shape::from_environment()?.cores)).max(1);
    let jobs_of_root = if arguments.half_broken { half_broken::JOBS } else { scenarios.len() };
    let jobs = arguments.jobs.map_or(if is_root() { jobs_of_root } else { jobs_of_user }, usize::from);
    let start_next = Mutex::new(Instant::now());
    let run = Arc::new(Run { folder, is_soak: arguments.soak, stop, start_next, cpus: RwLock::default() });
    let network =
        probe(unshare(is_root()), "ip link add one type veth peer name other && ss -V && tc -V && nsenter -V")
            .map_err(problem("needs namespaces, iproute2 and util-linux"));
    let tun =
        File::options().read(true).write(true).open("/dev/net/tun").map(drop).map_err(problem("needs /dev/net/tun"));
    let trials = scenarios.iter().map(move |&scenario| {
        let needs = network.clone().and(if scenario.needs_tun { tun.clone() } else { Ok(()) });
        let run = run.clone();
        trial(scenario.name, move || {
            let Err(reason) = needs else { return run.scenario(scenario) };
            println!("\nnot run: {}: {reason}", scenario.name);
            Ok(Completion::ignored())
        })
    });
    let conclusion = arguments.runner.run(trials, Some(jobs));
    Ok(strict_exit_code(&conclusion))
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

impl Run {
    fn scenario(&self, scenario: Scenario) -> Result<Completion, Problem> {
        let name = scenario.name;
        let _alone = scenario.runs_alone.then(|| self.cpus.write());
        let _shared = (!scenario.runs_alone).then(|| self.cpus.read());
        let is_stopped = || self.stop.load(Ordering::Acquire);
        ensure(!poll(self.take_delay(), POLL, is_stopped, |is_stopped| *is_stopped), || "interrupted".to_owned())?;
        let folder = self.folder.path().join(name);
        let output = folder.with_extension("txt");
        fs::create_dir(&folder).map_err(problem(folder.display()))?;
        let mut command = unshare(is_root());
        command.arg(std::env::current_exe().map_err(problem("cannot find the own executable"))?);
        command.args(std::env::args_os().skip(1)).arg("--inside").arg(folder);
        // The soak runs alone, and prints as it goes.
        if !self.is_soak {
            let file = File::create(&output).map_err(problem(output.display()))?;
            command.stdout(file.try_clone().map_err(problem(output.display()))?).stderr(file);
        }
        let start = Instant::now();
        // Ctrl-C reaches only the outer half, which ends the inner one and then removes the files.
        let mut child =
            command.process_group(0).stdin(Stdio::piped()).spawn().map_err(problem("cannot run unshare"))?;
        poll(Duration::MAX, POLL, || matches!(child.try_wait(), Ok(None)), |runs| !runs || is_stopped());
        // This closes its input first.
        let status = child.wait().map_err(problem(name))?;
        let said = fs::read_to_string(&output).unwrap_or_default();
        ensure(status.success(), || format!("{status}: {said}"))?;
        println!("{name}, {} s: {}", start.elapsed().as_secs(), said.trim_end());
        Ok(Completion::Completed)
    }

    /// Reserves the next start, and returns the time until then.
    fn take_delay(&self) -> Duration {
        let mut start_next = self.start_next.lock().expect("nothing panics under this lock");
        let delay = start_next.saturating_duration_since(Instant::now());
        *start_next = Instant::now() + delay + START_GAP;
        delay
    }
}

/// The inner half: runs one scenario.
pub fn inside(scenario: &Scenario, context: &ScenarioContext) -> Result<ExitCode, Problem> {
    ensure(std::process::id() == 1, || "--inside is only for the namespaces that this program makes".to_owned())?;
    let discarded = (!context.arguments.keep).then(|| context.folder.clone());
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
    let outcome = (scenario.run)(context);
    match logs_in(&context.folder).iter().try_for_each(|log| discards::check(log)).and(outcome) {
        Ok(seen) => {
            println!("{seen}");
            Ok(ExitCode::SUCCESS)
        }
        Err(problem) => {
            println!("{problem}");
            show_logs(&context.folder, LOG_TAIL_LINES);
            Ok(ExitCode::FAILURE)
        }
    }
}
