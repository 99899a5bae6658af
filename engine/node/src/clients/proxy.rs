//! Proxies a receiver's connection to its home, for a client that cannot reach the home itself.
//!
//! ```text
//! receiver                 this node                            home, at its port for peers
//! Hello -----------------> Welcome
//! OpenInbox -------------> Hello, with its identity ----------> Welcome
//!          requests ------------------------------------------>
//!          <-------------- bytes, unread ----------------------- replies and images
//! ```
//! The home serves the connection like any other: it alone decides which session of an inbox is the newest, and judges
//! each request by the client's key. It never proxies the connection further. If proxying fails, logic answers
//! `NotHome`.
//!
//! Bounds: a proxied connection counts twice at this node's client port and has one buffer. The home accepts none while
//! its peer port is half full.

use std::future;

use futures_lite::future::or;
use transport::{
    AcceptedConnection, FrameReader, FreshBuffers, RawStream, ReadError, TcpConnection, sleep, with_timeout,
};

use logic::io::events::Caller;
use logic::io::view::View;
use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::codec::{Encoder, decode_client_request, encode_body_prefix};
use proto::frame::{BodyPrefix, FrameLimits};
use proto::grants::KeyId;
use proto::ids::NodeId;
use proto::limits::PROTOCOL_VERSION_MIN;
use proto::links::is_outbox;
use proto::tls::{has_name, node_name};
use proto::versions::Version;

use crate::clients::requests;
use crate::core::Core;
use crate::core::forwarded_identity::ForwardedIdentity;
use crate::keys::key_id;
use crate::limits::{PROXY_CONNECT_TIMEOUT, PROXY_POLL_INTERVAL, PROXY_STALL_TIMEOUT};

impl ForwardedIdentity {
    /// The forwarded identity in the hello of a connection to the peer port, if there is one and it can be trusted.
    pub(crate) fn verify(
        core: &Core,
        accepted: &AcceptedConnection,
        hello: &ClientRequest,
    ) -> Option<ForwardedIdentity> {
        let ClientRequest::Hello { credentials, .. } = hello else { return None };
        let forwarded = ForwardedIdentity::decode(credentials)?;
        let is_proven = match (&core.keys, forwarded.caller) {
            (None, caller) => caller == Caller::Anyone,
            (Some(_), Caller::Anyone) => false,
            (Some(_), _) => accepted.certificate().is_some_and(|shown| has_name(shown, &node_name(forwarded.node))),
        };
        let key = accepted.certificate().map(|shown| key_id(shown));
        if is_proven && forwarded.is_valid(core, key) { Some(forwarded) } else { None }
    }

    /// Returns when the proxying node is removed, or its `key` is revoked.
    pub(crate) async fn until_invalid(&self, core: &Core, key: Option<KeyId>) {
        while self.is_valid(core, key) {
            sleep(PROXY_POLL_INTERVAL).await;
        }
    }

    fn is_valid(&self, core: &Core, key: Option<KeyId>) -> bool {
        core.membership.view().ring.member(self.node).is_some()
            && !key.is_some_and(|key| core.membership.is_revoked(&key))
    }
}

/// A client whose connection this node may proxy.
pub(crate) struct ProxyClient {
    pub(crate) stream: RawStream,
    pub(crate) caller: Caller,
    /// The protocol version that the client speaks with this node.
    pub(crate) version: Version,
}

/// A connection to a receiver's home, after the handshake.
pub(crate) struct Proxy {
    home: NodeId,
    connection: TcpConnection,
}

impl Proxy {
    /// Connects to the home of `name` for `client`. `None` if that is this node, or it cannot be reached.
    pub(crate) async fn open(core: &Core, client: &ProxyClient, name: &str) -> Option<Proxy> {
        let home = home_elsewhere(&core.membership.view(), core.me.node, name)?;
        let hello = ClientRequest::Hello {
            version_min: PROTOCOL_VERSION_MIN,
            version_max: client.version.0, // The replies of the home reach the client unchanged.
            cluster: core.membership.cluster(),
            target: CoreSelector::Client(name.to_owned()),
            credentials: ForwardedIdentity { node: core.me.node, caller: client.caller }.encode(),
        };
        let connect = async {
            let connection = core.peers.connect_for(&client.stream, home, PROXY_CONNECT_TIMEOUT).await?;
            // The home says nothing after its welcome until it is asked, so the reader takes no further byte.
            let mut reader = connection.reader(FrameLimits::CLIENT_REPLY);
            match requests::ask(&connection, &mut reader, &hello).await {
                Ok(ClientReply::Welcome { node, .. }) if node == home => Some(Proxy { home, connection }),
                answer => {
                    tracing::debug!(%home, name, ?answer, "the home does not take a connection that is passed on");
                    None
                }
            }
        };
        let given_up = async {
            until_down(core, home).await;
            None
        };
        with_timeout(PROXY_CONNECT_TIMEOUT, or(connect, given_up)).await.flatten()
    }

    /// Forwards the `prefix` that the client already has, its `first` request, all further requests and all replies,
    /// until either end closes or the home counts as down. Nothing else may write to `client` meanwhile.
    pub(crate) async fn run(
        self,
        core: &Core,
        prefix: Option<BodyPrefix>,
        first: ClientRequest,
        reader: &mut FrameReader,
        client: &RawStream,
    ) {
        let replies = async {
            let end = self.connection.raw().copy_to(client, PROXY_STALL_TIMEOUT).await;
            tracing::debug!(home = %self.home, ?end, "a connection that was passed on ended");
        };
        or(or(replies, self.forward_requests(prefix, first, reader)), until_down(core, self.home)).await;
    }

    async fn forward_requests(&self, prefix: Option<BodyPrefix>, mut request: ClientRequest, reader: &mut FrameReader) {
        if let Some(prefix) = prefix {
            let mut bytes = Vec::new();
            encode_body_prefix(&mut Encoder::new(), prefix, &mut bytes);
            // The socket is empty, and the next write reports a failure.
            let _ = self.connection.write_first(&bytes).await;
        }
        loop {
            match with_timeout(PROXY_STALL_TIMEOUT, requests::write(&self.connection, &request)).await {
                Some(Ok(())) => {}
                // The home has closed. Its last reply says why, and may still be under way.
                Some(Err(_)) => return future::pending().await,
                None => return,
            }
            request = match next_request(reader).await {
                // Uploads are not proxied.
                Ok(
                    ClientRequest::Begin(_)
                    | ClientRequest::Chunk(_)
                    | ClientRequest::Bundle(_)
                    | ClientRequest::TakeBack { .. }
                    | ClientRequest::Filler { .. },
                )
                | Err(_) => {
                    return;
                }
                Ok(request) => request,
            };
        }
    }
}

async fn next_request(reader: &mut FrameReader) -> Result<ClientRequest, ReadError> {
    let frame = reader.next(&FreshBuffers).await?;
    Ok(decode_client_request(&frame.header, frame.meta)?)
}

/// The home of `name`, if it is another node. Without a leader, the ring may be out of date.
fn home_elsewhere(view: &View, own: NodeId, name: &str) -> Option<NodeId> {
    if !view.has_leader || is_outbox(name) {
        return None;
    }
    let home = view.ring.home(name)?.node;
    if home == own || view.unreachable.contains(&home) {
        return None;
    }
    Some(home)
}

/// Returns when `node` counts as down. Needed because a machine that loses power closes no connection.
async fn until_down(core: &Core, node: NodeId) {
    while core.membership.view().ring.member(node).is_some_and(|member| member.up) {
        sleep(PROXY_POLL_INTERVAL).await;
    }
}
