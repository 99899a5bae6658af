//! Which version a cluster has enabled, for a client that was welcomed before it had enabled all.

use std::time::Instant;

use async_lock::Mutex;
use proto::ids::ClusterId;
use proto::versions::Version;

use crate::error::ClientError;
use crate::limits::{ENABLED_KNOWN, ENABLING_PAUSE};
use crate::shell::administration::client::AsyncClient;
use crate::shell::transport::options::Options;
use crate::shell::transport::runtime::Runtime;
use crate::troubles::Troubles;

/// Asks a node, and remembers its answer for a moment.
#[derive(Debug)]
pub(in crate::shell) struct Enabling {
    options: Options,
    known: Mutex<Option<(Version, ClusterId, Instant)>>,
}

impl Enabling {
    pub fn new(options: &Options) -> Enabling {
        Enabling { options: Options { idempotency_key: None, ..options.clone() }, known: Mutex::default() }
    }

    /// The enabled version. While the cluster may be about to enable another, it waits for that, up to the options' deadline.
    pub async fn ask(&self, runtime: Runtime, cluster: ClusterId) -> Result<Version, ClientError> {
        let mut known = self.known.lock().await;
        if let Some((version, ..)) = known.filter(|(_, of, at)| *of == cluster && at.elapsed() < ENABLED_KNOWN) {
            return Ok(version);
        }
        let version = AsyncClient::on(runtime, Options { cluster, ..self.options.clone() })?.ask_enabled().await?;
        Ok(known.insert((version, cluster, Instant::now())).0)
    }
}

impl AsyncClient {
    /// As `ask_enabled`, for questions that a node also answers after its cluster has lost its leader.
    pub(in crate::shell) async fn ask_enabled_if_led(&mut self) -> Result<Version, ClientError> {
        let status = self.ask_status().await?;
        let is_forming = status.ring.members().is_empty();
        if status.is_enabling && (is_forming || status.leader.0 > 0) {
            return self.ask_enabled().await;
        }
        Ok(status.enabled)
    }

    /// See `Enabling::ask`.
    pub(in crate::shell) async fn ask_enabled(&mut self) -> Result<Version, ClientError> {
        let began = Instant::now();
        loop {
            let status = self.ask_status().await?;
            if !status.is_enabling {
                self.enabled = self.enabled.max(status.enabled);
                return Ok(self.enabled);
            }
            if let Some(deadline) = self.deadline.filter(|deadline| began.elapsed() >= *deadline) {
                let (what, seconds) = ("waiting for the cluster to enable its version", deadline.as_secs());
                return Err(ClientError::TimedOut { what, seconds, troubles: Troubles::default() });
            }
            self.runtime.sleep(ENABLING_PAUSE).await;
        }
    }
}
