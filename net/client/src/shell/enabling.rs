//! Which version a cluster has enabled, for a client that was welcomed before it had enabled all.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use proto::versions::Version;

use crate::error::ClientError;
use crate::limits::{ENABLED_KNOWN, ENABLING_PAUSE};
use crate::shell::client::Client;
use crate::shell::options::Options;
use crate::troubles::Troubles;

/// Asks a node, and remembers its answer for a moment.
#[derive(Debug)]
pub(super) struct Enabling {
    options: Options,
    known: Mutex<Option<(Version, Instant)>>,
}

impl Enabling {
    pub fn new(options: &Options) -> Enabling {
        Enabling { options: Options { idempotency_key: None, ..options.clone() }, known: Mutex::default() }
    }

    /// The enabled version. While the cluster may be about to enable another, it waits for that, up to the options' deadline.
    pub fn ask(&self) -> Result<Version, ClientError> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((version, _)) = known.filter(|(_, at)| at.elapsed() < ENABLED_KNOWN) {
            return Ok(version);
        }
        let version = Client::new(self.options.clone())?.ask_enabled()?;
        Ok(known.insert((version, Instant::now())).0)
    }
}

impl Client {
    /// See `Enabling::ask`.
    pub(super) fn ask_enabled(&mut self) -> Result<Version, ClientError> {
        let began = Instant::now();
        loop {
            let status = self.status()?;
            if !status.is_enabling {
                self.enabled = self.enabled.max(status.enabled);
                return Ok(self.enabled);
            }
            if let Some(deadline) = self.deadline.filter(|deadline| began.elapsed() >= *deadline) {
                let (what, seconds) = ("waiting for the cluster to enable its version", deadline.as_secs());
                return Err(ClientError::TimedOut { what, seconds, troubles: Troubles::default() });
            }
            std::thread::sleep(ENABLING_PAUSE);
        }
    }
}
