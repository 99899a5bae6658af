//! The way to a node that runs in this process. Its gateway then need not encrypt what the node would decrypt at once.
//!
//! A client shows its token as on any connection. One with a certificate does not take this way: only TLS proves that.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError, Weak};

static OWN: Mutex<Weak<OwnNode>> = Mutex::new(Weak::new());

/// A node in this process. Only for the crate `node`: no part of the library's interface.
#[doc(hidden)]
pub struct OwnNode {
    addresses: Vec<String>,
    dial: Box<dyn Fn() -> io::Result<UnixStream> + Send + Sync>,
}

impl OwnNode {
    /// Until the result is dropped, `dial` makes the non-blocking sockets for connections to these addresses.
    pub fn announce(
        addresses: Vec<String>,
        dial: impl Fn() -> io::Result<UnixStream> + Send + Sync + 'static,
    ) -> Arc<OwnNode> {
        let node = Arc::new(OwnNode { addresses, dial: Box::new(dial) });
        *OWN.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(&node);
        node
    }

    /// `None` if that is not the address of such a node, or this way to it fails.
    pub(super) fn dial(address: &str) -> Option<UnixStream> {
        let node = OWN.lock().unwrap_or_else(PoisonError::into_inner).upgrade()?;
        if node.addresses.iter().any(|own| own == address) { (node.dial)().ok() } else { None }
    }
}
