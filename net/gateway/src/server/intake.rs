//! Lets the node of this process pace the gateway's uploads together with its own, while they fill its network port.
//!
//! Only bodies and TLS handshakes from other machines wait. A connection that waits is not read, so TCP's flow control
//! stops its client.

use std::future::poll_fn;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::OnceLock;
use std::task::{Context, Poll};

use tokio::net::TcpStream;
use tokio::sync::Mutex;

static LIMIT: OnceLock<Box<dyn UploadLimit>> = OnceLock::new();
/// The handshakes that wait for their turn, by a hash of the client's address.
static HANDSHAKES: [Mutex<()>; 256] = [const { Mutex::const_new(()) }; 256];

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

/// Waits until a TLS handshake may begin. A client's first upload follows it at once, whatever is read, so hundreds of
/// handshakes would flood a full port. One address asks for one turn at a time, and so holds up no other.
pub(super) async fn handshake_turn(share: &mut dyn UploadShare, client: IpAddr) {
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(client);
    let _first_in_line = HANDSHAKES[hash as usize % HANDSHAKES.len()].lock().await;
    poll_fn(|cx| share.poll_allowance(cx, 1)).await;
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    /// A connection whose turn never comes.
    #[derive(Default)]
    struct Waiting {
        has_asked: bool,
    }

    impl UploadShare for Waiting {
        fn poll_allowance(&mut self, _: &Context<'_>, body_bytes: usize) -> Poll<u64> {
            self.has_asked = body_bytes > 0;
            Poll::Pending
        }

        fn on_received(&mut self, _: u64) {}
    }

    #[test]
    fn each_address_asks_for_one_handshake_at_a_time() {
        let [mut first, mut second, mut other] = [(); 3].map(|()| Waiting::default());
        {
            let turn = |share, host| Box::pin(handshake_turn(share, [192, 0, 2, host].into()));
            for turn in &mut [turn(&mut first, 1), turn(&mut second, 1), turn(&mut other, 2)] {
                assert!(turn.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            }
        }
        assert_eq!([first.has_asked, second.has_asked, other.has_asked], [true, false, true]);
    }
}
