//! Lets the node of this process pace the gateway's uploads together with its own, while they fill its network port.
//!
//! Only bodies from other machines wait. A connection that waits is not read, so TCP's flow control stops its client.

use std::sync::OnceLock;
use std::task::{Context, Poll};

use tokio::net::TcpStream;

type NewShare = Box<dyn Fn() -> Box<dyn UploadShare> + Send + Sync>;

static NEW_SHARE: OnceLock<NewShare> = OnceLock::new();

/// One connection's part of the node's limit.
#[doc(hidden)]
pub trait UploadShare: Send {
    /// How many bytes may be read now, while `body_bytes` of a body are still to come. With 0, any number.
    fn poll_allowance(&mut self, cx: &Context<'_>, body_bytes: usize) -> Poll<u64>;
    /// So many were read.
    fn on_received(&mut self, bytes: u64);
}

/// Gives each later connection of this process's gateways a share from `new_share`. Only the first call counts.
#[doc(hidden)]
pub fn limit_uploads(new_share: impl Fn() -> Box<dyn UploadShare> + Send + Sync + 'static) {
    NEW_SHARE.get_or_init(|| Box::new(new_share));
}

/// `None` without a node, or if the connection passes no network port.
pub(super) fn share_for(stream: &TcpStream) -> Option<Box<dyn UploadShare>> {
    let new_share = NEW_SHARE.get()?;
    let own = stream.local_addr().ok()?.ip();
    let client = stream.peer_addr().ok()?.ip();
    if own == client || client.to_canonical().is_loopback() { None } else { Some(new_share()) }
}
