//! How a watcher reaches its cluster.

use std::sync::{Mutex, PoisonError};

use heliograph::connecting::actions::SessionFailure;
use heliograph::{ClientError, Options, Sender};
use proto::ids::ClusterId;

/// Connects a watcher, at its start and after each outage. [`Options`] is one; write your own to name the sender or
/// limit its rate.
pub trait Connector: Sync {
    /// Where and how to connect. They must have no idempotency key.
    fn options(&self) -> Options;

    /// A new sender. By default it has the name of its key, or else `helio`.
    fn sender(&self) -> Result<Sender, ClientError> {
        let options = self.options();
        let name = options.key.as_ref().and_then(|key| Some(key.load().ok()?.name()?.to_owned()));
        Sender::connect(options, name.as_deref().unwrap_or("helio"))
    }

    /// Why the cluster takes no images, if a quick check shows it. Called before connecting, and after a few seconds
    /// without progress. By default an outage is noticed only at the deadline of the options.
    fn diagnose(&self) -> Option<Box<dyn std::error::Error + Send + Sync>> {
        None
    }
}

impl Connector for Options {
    fn options(&self) -> Options {
        self.clone()
    }
}

/// The cluster that last admitted the watcher. Each outage needs a new sender, which must not connect to a foreign
/// cluster.
#[derive(Default)]
pub(crate) struct PinnedCluster(Mutex<Option<ClusterId>>);

impl PinnedCluster {
    pub fn get(&self) -> Option<ClusterId> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn set(&self, cluster: ClusterId) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(cluster);
    }

    /// A sender to the pinned cluster. It connects to another cluster only if that has taken over all addresses.
    pub fn sender(&self, connector: &dyn Connector, receivers: &[String]) -> Result<Sender, ClientError> {
        if let Some(cluster) = self.get() {
            let sender = connector.sender()?;
            match sender.return_to(cluster) {
                Err(ClientError::Session(SessionFailure::WrongCluster { .. })) => {}
                returned => return returned.map(|()| sender),
            }
        }
        let sender = connector.sender()?;
        sender.choose_cluster(receivers)?;
        Ok(sender)
    }
}
