//! Connects a gateway to the node in its own process, through a Unix socket and without TLS.
//!
//! A client presents its token as on any connection. A client with a certificate uses TCP, since only TLS can verify
//! it.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use proto::counters::NodeCounters;
use proto::refusal::Refusal;

static OWN: Mutex<Weak<InProcessNode>> = Mutex::new(Weak::new());
/// Apart from `OWN`, since every answer of the gateway reads it.
static IS_SLOW: AtomicBool = AtomicBool::new(false);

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

    /// The node in this process tells whether the cluster has marked it as slow.
    pub fn note_slow(is_slow: bool) {
        IS_SLOW.store(is_slow, Ordering::Relaxed);
    }

    /// Whether this process has a node that is marked as slow.
    pub fn is_slow() -> bool {
        IS_SLOW.load(Ordering::Relaxed)
    }

    /// The node in this process, if `address` is its address.
    pub(crate) fn at(address: &str) -> Option<Arc<InProcessNode>> {
        let node = OWN.lock().unwrap_or_else(PoisonError::into_inner).upgrade()?;
        if node.addresses.iter().any(|own| own == address) { Some(node) } else { None }
    }

    /// Connects to the node in this process. `None` if `address` is not its address, or connecting fails.
    pub(super) fn dial(address: &str) -> Option<UnixStream> {
        (InProcessNode::at(address)?.dial)().ok()
    }
}
