//! Signals that end a command.

use std::os::unix::process::parent_id;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag::{register, register_conditional_default, register_conditional_shutdown, register_usize};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use crate::terminal::exit::{Cause, Failure};

/// Process 1 of a container passes its signals on, so one that is sent to all processes arrives twice within this time.
const DUPLICATE_WINDOW: Duration = Duration::from_secs(1);

/// What a second signal does while the command is still ending.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SecondSignal {
    Exits,
    IsIgnored,
}

/// From now on, SIGINT or SIGTERM sets `stop`, which is returned.
pub fn on_stop(stop: Arc<AtomicBool>, second: SecondSignal) -> Result<Arc<AtomicBool>, Failure> {
    let is_second = match second {
        SecondSignal::IsIgnored => Arc::default(),
        SecondSignal::Exits if parent_id() == 1 => {
            after_duplicate_window().map_err(|error| unhandled(SIGTERM, &error))?
        }
        SecondSignal::Exits => stop.clone(),
    };
    for signal in [SIGINT, SIGTERM] {
        let failed = |error| unhandled(signal, &error);
        register_conditional_shutdown(signal, 128 + signal, is_second.clone()).map_err(failed)?;
        register(signal, stop.clone()).map_err(failed)?;
    }
    Ok(stop)
}

/// Delays the end of the process by SIGINT or SIGTERM until this is dropped. A second signal ends it at once.
pub struct DelayedEnd {
    /// The signal that has come, or 0.
    signal: Arc<AtomicUsize>,
    ends_at_once: Arc<AtomicBool>,
}

impl DelayedEnd {
    /// The delay lasts at most `grace`. If that is not enough, the process ends with `last_words`.
    pub fn start(grace: Duration, last_words: &'static str) -> Result<DelayedEnd, Failure> {
        let delayed = DelayedEnd { signal: Arc::default(), ends_at_once: Arc::default() };
        let handled = Vec::from_iter([SIGINT, SIGTERM].into_iter().filter(|signal| !is_ignored(*signal)));
        for &signal in &handled {
            let failed = |error| unhandled(signal, &error);
            register_conditional_default(signal, delayed.ends_at_once.clone()).map_err(failed)?;
            register(signal, delayed.ends_at_once.clone()).map_err(failed)?;
            register_usize(signal, delayed.signal.clone(), signal as usize).map_err(failed)?;
        }
        let failed = |error| unhandled(SIGTERM, &error);
        let mut signals = Signals::new(handled).map_err(failed)?;
        let end_late = move || {
            let Some(signal) = signals.forever().next() else { return };
            thread::sleep(grace);
            note!("helio: {last_words}");
            _ = emulate_default_handler(signal); // It fails only for an unknown signal.
        };
        thread::Builder::new().name("signals".to_owned()).spawn(end_late).map_err(failed)?;
        Ok(delayed)
    }

    /// Whether a signal has come.
    pub fn is_due(&self) -> bool {
        self.signal.load(Ordering::SeqCst) != 0
    }
}

impl Drop for DelayedEnd {
    fn drop(&mut self) {
        self.ends_at_once.store(true, Ordering::SeqCst);
        if self.is_due() {
            _ = emulate_default_handler(self.signal.load(Ordering::SeqCst) as i32);
        }
    }
}

/// A flag that is set `DUPLICATE_WINDOW` after the first signal.
fn after_duplicate_window() -> std::io::Result<Arc<AtomicBool>> {
    let is_over = Arc::<AtomicBool>::default();
    let flag = is_over.clone();
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    thread::Builder::new().name("signals".to_owned()).spawn(move || {
        signals.forever().next();
        thread::sleep(DUPLICATE_WINDOW);
        flag.store(true, Ordering::SeqCst);
    })?;
    Ok(is_over)
}

/// From now on, every signal that would end the process sets the flag instead, however often it comes. SIGKILL and the
/// faults of the processor are left out. So is SIGHUP under `nohup`.
pub fn on_any_end() -> Result<Arc<AtomicBool>, Failure> {
    use libc::{
        SIGABRT, SIGALRM, SIGHUP, SIGIO, SIGPROF, SIGPWR, SIGQUIT, SIGSTKFLT, SIGSYS, SIGTRAP, SIGUSR1, SIGUSR2,
        SIGVTALRM, SIGXCPU, SIGXFSZ,
    };
    let stop = on_stop(Arc::default(), SecondSignal::IsIgnored)?;
    let named = [
        SIGABRT, SIGALRM, SIGIO, SIGPROF, SIGPWR, SIGQUIT, SIGSTKFLT, SIGSYS, SIGTRAP, SIGUSR1, SIGUSR2, SIGVTALRM,
        SIGXCPU, SIGXFSZ,
    ];
    let hangup = (!is_ignored(SIGHUP)).then_some(SIGHUP);
    for signal in named.into_iter().chain(hangup).chain(libc::SIGRTMIN()..=libc::SIGRTMAX()) {
        register(signal, stop.clone()).map_err(|error| unhandled(signal, &error))?;
    }
    Ok(stop)
}

fn is_ignored(signal: i32) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal - 1)) != 0)
}

fn unhandled(signal: i32, error: &std::io::Error) -> Failure {
    Failure::new(Cause::Failed, format!("cannot handle signal {signal}: {error}"))
}
