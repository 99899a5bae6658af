//! How a watcher reaches its cluster.

use client::{ClientError, Options, Sender};

/// Connects a watcher, at its start and after each outage. [`Options`] is one; write your own to name the sender or limit its rate.
pub trait Connector: Sync {
    /// Where and how to connect. They must have no idempotency key.
    fn options(&self) -> Options;

    /// A new sender. By default it has the name of its key, or else `helio`.
    fn sender(&self) -> Result<Sender, ClientError> {
        let options = self.options();
        let name = options.key.as_ref().and_then(|key| Some(key.load().ok()?.name()?.to_owned()));
        Sender::connect(options, name.as_deref().unwrap_or("helio"))
    }

    /// Why the cluster takes no images, if a quick check shows it. Called before connecting, and after a few seconds without
    /// progress. By default an outage is noticed only at the deadline of the options.
    fn diagnose(&self) -> Option<Box<dyn std::error::Error + Send + Sync>> {
        None
    }
}

impl Connector for Options {
    fn options(&self) -> Options {
        self.clone()
    }
}
