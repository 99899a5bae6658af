//! SIGINT and SIGTERM.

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

/// From now on, either signal sets `stop`, which is returned.
pub fn on_stop(stop: Arc<AtomicBool>, second: Second) -> Result<Arc<AtomicBool>, Failure> {
    for signal in [SIGINT, SIGTERM] {
        let failed = |error| Failure::new(Cause::Failed, format!("cannot handle signal {signal}: {error}"));
        if second == Second::Exits {
            register_conditional_shutdown(signal, 128 + signal, stop.clone()).map_err(failed)?;
        }
        register(signal, stop.clone()).map_err(failed)?;
    }
    Ok(stop)
}
