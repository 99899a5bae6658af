//! Hands connections on the client port over to another part of this process: the gateway.
//!
//! ```text
//! client                                       node
//! Hello, unencrypted, with the magic -------->
//!                                   <--------- the magic, outside any frame
//! whatever the two speak <-------------------> whoever takes the socket
//! ```
//! The magic stands in the `credentials` of the hello, and is no secret. The node checks nothing: whoever takes the
//! socket encrypts it, authenticates the client, and bounds such connections. A node without a `Handover` answers with
//! a frame, as it does to any hello.

use std::io::Write;
use std::net::TcpStream;
use std::rc::Rc;
use std::sync::Arc;

use transport::{AcceptedConnection, CoreIntake, SocketTraffic, sleep};

use logic::io::events::Input;
use logic::io::limits::REPORT_INTERVAL;
use logic::io::traffic::NetworkBytes;
use proto::client::ClientRequest;
use proto::codec::decode_client_request;

use crate::core::Core;

/// The recipient of connections that ask for a handover.
#[derive(Clone)]
pub struct Handover {
    /// The `credentials` by which a hello asks for the handover.
    pub magic: &'static [u8],
    /// Gets each socket, which is non-blocking. It runs on a core, so it must not block.
    pub take: Arc<dyn Fn(TcpStream) + Send + Sync>,
    /// Returns the bytes that the recipient has received and sent on these sockets since the last call. They count as
    /// traffic of this node's port.
    pub traffic: fn() -> (u64, u64),
    /// The recipient's part of the limit on all uploads.
    pub intake: Arc<CoreIntake>,
}

/// Keeps logic informed of `Handover::traffic`.
pub(crate) async fn report_traffic(core: Rc<Core>, traffic: fn() -> (u64, u64)) {
    loop {
        sleep(REPORT_INTERVAL / 2).await;
        let (received, sent) = traffic();
        if received + sent > 0 {
            core.meter.on_traffic(SocketTraffic { received, sent, ..SocketTraffic::default() });
            core.inputs.push(Input::Transferred(NetworkBytes { received, from_nodes: 0, sent }));
        }
    }
}

impl Handover {
    /// Whether a new connection asks to be handed over.
    pub(crate) fn is_requested_by(&self, accepted: &AcceptedConnection) -> bool {
        let hello = decode_client_request(&accepted.header, &accepted.meta);
        !accepted.is_secure()
            && matches!(hello, Ok(ClientRequest::Hello { credentials, .. }) if credentials == self.magic)
    }

    /// Confirms the request by echoing the magic, and passes the socket to `take`.
    pub(crate) fn hand_over(&self, accepted: AcceptedConnection) {
        let Some(mut socket) = accepted.into_plain() else { return };
        // The socket is empty, so this fails only if the client is gone.
        if socket.write_all(self.magic).is_ok() {
            (self.take)(socket);
        }
    }
}
