//! Lets the node of this process pace the gateway's uploads together with its own, while they fill its network port.
//!
//! Only bodies from other machines wait. A connection that waits is not read, so TCP's flow control stops its client.

use std::os::fd::{AsFd, BorrowedFd};
use std::sync::OnceLock;
use std::task::{Context, Poll};

use tokio::net::TcpStream;

static LIMIT: OnceLock<Box<dyn UploadLimit>> = OnceLock::new();

/// The node's limit.
#[doc(hidden)]
pub trait UploadLimit: Send + Sync {
    /// Chooses the receive window of a new connection.
    fn on_accepted(&self, connection: BorrowedFd<'_>);
    /// The part of a new connection from another machine.
    fn share(&self) -> Box<dyn UploadShare>;
}

/// One connection's part of the node's limit.
#[doc(hidden)]
pub trait UploadShare: Send {
    /// How many bytes may be read now, while `body_bytes` of a body are still to come. With 0, any number.
    fn poll_allowance(&mut self, cx: &Context<'_>, body_bytes: usize) -> Poll<u64>;
    /// So many were read.
    fn on_received(&mut self, bytes: u64);
}

/// Puts each later connection of this process's gateways under `limit`. Only the first call counts.
#[doc(hidden)]
pub fn limit_uploads(limit: impl UploadLimit + 'static) {
    LIMIT.get_or_init(|| Box::new(limit));
}

/// Call it for each connection to the gateway's own ports.
pub(super) fn on_accepted(stream: &TcpStream) {
    if let Some(limit) = LIMIT.get() {
        limit.on_accepted(stream.as_fd());
    }
}

/// `None` without a node, or if the connection passes no network port.
pub(super) fn share_for(stream: &TcpStream) -> Option<Box<dyn UploadShare>> {
    let limit = LIMIT.get()?;
    let own = stream.local_addr().ok()?.ip();
    let client = stream.peer_addr().ok()?.ip();
    if own == client || client.to_canonical().is_loopback() { None } else { Some(limit.share()) }
}
