//! The wall clock by which this process judges certificates and signatures.
//!
//! It is the machine's, except in a node whose machine disagrees with the majority of its cluster. It belongs to the
//! process, so that the node's gateway and the clients in it use the same time as its cores.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use proto::time::WallTime;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;

/// The majority's time at an instant.
static AGREED: Mutex<Option<(WallTime, Instant)>> = Mutex::new(None);

/// Sets the present time of the majority. It runs on by the monotonic clock.
pub fn set_agreed(time: Option<WallTime>) {
    *AGREED.lock().unwrap_or_else(PoisonError::into_inner) = time.map(|time| (time, Instant::now()));
}

/// The present time.
pub fn now() -> SystemTime {
    corrected().unwrap_or_else(SystemTime::now)
}

/// The present time since the Unix epoch.
pub fn since_epoch() -> Duration {
    now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// The present time, if the machine's clock is wrong.
pub fn corrected() -> Option<SystemTime> {
    let (then, at) = (*AGREED.lock().unwrap_or_else(PoisonError::into_inner))?;
    let machine = WallTime::ZERO + UNIX_EPOCH.elapsed().unwrap_or_default();
    let time = machine.corrected_by(then + at.elapsed());
    if time == machine { None } else { UNIX_EPOCH.checked_add(time - WallTime::ZERO) }
}

/// Gives `now` to `rustls`.
#[derive(Debug)]
pub(crate) struct TlsClock;

impl TimeProvider for TlsClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(since_epoch()))
    }
}
