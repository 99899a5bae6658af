//! Connects a gateway to the node in its own process, through a Unix socket and without TLS.
//!
//! A client presents its token as on any connection. A client with a certificate uses TCP, since only TLS can verify
//! it.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use proto::counters::NodeCounters;
use proto::refusal::Refusal;

static OWN: Mutex<Weak<InProcessNode>> = Mutex::new(Weak::new());

/// A node in this process. Only for Heliograph's own crates: no part of the library's interface.
#[doc(hidden)]
pub struct InProcessNode {
    addresses: Vec<String>,
    dial: Box<dyn Fn() -> io::Result<UnixStream> + Send + Sync>,
    /// Counts only the gateway's refusals.
    counts: Mutex<NodeCounters>,
}

impl InProcessNode {
    /// Until the result is dropped, `dial` makes the non-blocking sockets for connections to these addresses.
    pub fn announce(
        addresses: Vec<String>,
        dial: impl Fn() -> io::Result<UnixStream> + Send + Sync + 'static,
    ) -> Arc<InProcessNode> {
        let node = Arc::new(InProcessNode { addresses, dial: Box::new(dial), counts: Mutex::default() });
        *OWN.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(&node);
        node
    }

    /// The gateway has refused a sender. The node in this process, if there is one, reports that with its own refusals.
    pub fn count_refusal(refusal: Refusal) {
        let Some(node) = OWN.lock().unwrap_or_else(PoisonError::into_inner).upgrade() else { return };
        node.counts.lock().unwrap_or_else(PoisonError::into_inner).count_refusals(refusal, 1);
    }

    /// The refusals counted since the last call.
    pub fn take_refusals(&self) -> Vec<(Refusal, u64)> {
        std::mem::take(&mut self.counts.lock().unwrap_or_else(PoisonError::into_inner).refused)
    }

    /// Connects to the node in this process. `None` if `address` is not its address, or connecting fails.
    pub(super) fn dial(address: &str) -> Option<UnixStream> {
        let node = OWN.lock().unwrap_or_else(PoisonError::into_inner).upgrade()?;
        if node.addresses.iter().any(|own| own == address) { (node.dial)().ok() } else { None }
    }
}
