//! Signals that end a command.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag::{register, register_conditional_shutdown};

use crate::exit::{Cause, Failure};

/// What a second signal does while the command is still ending.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Second {
    Exits,
    IsIgnored,
}

/// From now on, SIGINT or SIGTERM sets `stop`, which is returned.
pub fn on_stop(stop: Arc<AtomicBool>, second: Second) -> Result<Arc<AtomicBool>, Failure> {
    for signal in [SIGINT, SIGTERM] {
        let failed = |error| unhandled(signal, &error);
        if second == Second::Exits {
            register_conditional_shutdown(signal, 128 + signal, stop.clone()).map_err(failed)?;
        }
        register(signal, stop.clone()).map_err(failed)?;
    }
    Ok(stop)
}

/// From now on, every signal that would end the process sets the flag instead, however often it comes. SIGKILL and the faults of
/// the processor are left out. So is SIGHUP under `nohup`.
pub fn on_any_end() -> Result<Arc<AtomicBool>, Failure> {
    use libc::{
        SIGABRT, SIGALRM, SIGHUP, SIGIO, SIGPROF, SIGPWR, SIGQUIT, SIGSTKFLT, SIGSYS, SIGTRAP, SIGUSR1, SIGUSR2,
        SIGVTALRM, SIGXCPU, SIGXFSZ,
    };
    let stop = on_stop(Arc::default(), Second::IsIgnored)?;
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
