//! Which version a cluster has enabled, for a sender that was welcomed before it had enabled all.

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
        let (mut client, began) = (Client::new(self.options.clone())?, Instant::now());
        loop {
            let status = client.status()?;
            if !status.is_enabling {
                return Ok(known.insert((status.enabled, Instant::now())).0);
            }
            if self.options.deadline.is_some_and(|deadline| began.elapsed() >= deadline) {
                let (what, seconds) =
                    ("waiting for the cluster to enable its version", self.options.deadline_seconds());
                return Err(ClientError::TimedOut { what, seconds, troubles: Troubles::default() });
            }
            std::thread::sleep(ENABLING_PAUSE);
        }
    }
}
