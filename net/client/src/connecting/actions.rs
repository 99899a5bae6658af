//! The types that all sans-I/O sessions share: options, inputs about connections, and actions.
//!
//! A session has no clock, socket or thread. A driver carries out its actions in their order and tells it what
//! happened:
//!
//! ```text
//! Connect -> dial, Hello, read one reply -> ConnectionInput::Connected | ConnectFailed
//! Send    -> encode and write               every frame read -> ConnectionInput::Reply
//! Close   -> close, no answer due           the socket ended -> ConnectionInput::Disconnected
//! ```
//!
//! A session has at most one connection that is not closed. What comes from an older one is ignored.

use std::time::Duration;

use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::home_info::HomeInfo;
use proto::ids::{ClusterId, CoreId, NodeId};
use proto::refusal::Refusal;
use proto::versions::Version;

/// A session's number for a connection. It is never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// Chosen by the user of a session to name an image or a request; unique among the unfinished ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestKey(pub u64);

/// Which node a sender goes to. With each routing, it leaves a node that is marked as slow if it reaches another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Routing {
    /// The home node and core of the next image's first receiver; any other node if that one does not answer. A sender
    /// does not move for a small image whose receiver differs from the last one. Senders to a pool or a route, and
    /// workers, use their first address, and return to it after a failure.
    #[default]
    Home,
    /// The given nodes in their order, then those that the cluster names; stays as long as one works.
    Any,
    /// Only the given nodes, in their order; stays as long as one works.
    Fixed,
    /// As `Any`, but goes on to the next node after each image, whenever nothing is in flight.
    Rotate,
}

/// The options of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionOptions {
    /// Where to begin, "host:port", tried in this order.
    pub nodes: Vec<String>,
    /// The expected cluster, or `ClusterId::UNKNOWN` to take the first that answers (and from then on only that one).
    pub cluster: ClusterId,
    /// Which node to prefer.
    pub routing: Routing,
    /// For jitter; any number, different for each session.
    pub seed: u64,
    /// Identifies the cluster's session of a sender. The same key finds it again.
    pub session_key: u128,
    /// An earlier run may have used `session_key` for the one image that is sent now. If the image was accepted then,
    /// that answer is repeated. If it was refused, it is sent anew.
    pub is_repeated: bool,
    /// The time without progress after which an image or a request is given up. `None`: never.
    pub deadline: Option<Duration>,
}

/// The fields of `ClientReply::Welcome`.
#[derive(Clone, Debug, PartialEq)]
pub struct Welcome {
    /// The version both speak.
    pub version: u16,
    /// The node's cluster.
    pub cluster: ClusterId,
    /// Which node this is.
    pub node: NodeId,
    /// Which core serves the connection.
    pub core: CoreId,
    /// The home of the name in the handshake's target, and other nodes to contact.
    pub home_info: HomeInfo,
    /// Largest image that the cluster accepts.
    pub image_bytes_max: u64,
    /// Body bytes permitted since the connection began.
    pub credit: u64,
    /// The cluster has enabled at least this version.
    pub enabled: Version,
}

impl Welcome {
    /// Unpacks a welcome. Returns any other reply as the error.
    pub fn from_reply(reply: ClientReply) -> Result<Welcome, Box<ClientReply>> {
        match reply {
            ClientReply::Welcome {
                version,
                cluster,
                node,
                core,
                home_info,
                image_bytes_max,
                credit,
                enabled,
                restored: _,
            } => Ok(Welcome { version, cluster, node, core, home_info, image_bytes_max, credit, enabled }),
            other => Err(Box::new(other)),
        }
    }
}

/// Why connecting failed.
#[derive(Clone, Debug, PartialEq)]
pub enum ConnectFailure {
    /// No connection, or it ended during the handshake, or the other end does not speak the protocol.
    Unreachable {
        /// The explanation for people.
        text: String,
    },
    /// The other end answered, but the TLS handshake failed, as with a key of another cluster.
    Untrusted {
        /// The explanation for people, with the remedy.
        text: String,
    },
    /// The node answered `Failure`.
    Refused {
        /// The kind of refusal.
        refusal: Refusal,
        /// The explanation for people.
        text: String,
    },
}

/// The length and checksum of a received frame's body, computed by the driver. The frame's own checksum was right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyFacts {
    /// Bytes.
    pub length: u64,
    /// CRC-64 of the bytes.
    pub crc64: u64,
}

/// An input about a connection.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant)] // Nearly all are replies, and a box would cost each an allocation.
pub enum ConnectionInput {
    /// Answers `SessionAction::Connect`: the handshake succeeded.
    Connected {
        /// The connection that it concerns.
        connection: ConnectionId,
        /// What the node said.
        welcome: Box<Welcome>,
    },
    /// Answers `SessionAction::Connect`: connecting failed.
    ConnectFailed {
        /// The connection that it concerns.
        connection: ConnectionId,
        /// The cause.
        failure: ConnectFailure,
    },
    /// The connection ended, not by `SessionAction::Close`.
    Disconnected {
        /// The connection that it concerns.
        connection: ConnectionId,
        /// The explanation for people.
        text: String,
    },
    /// Part of a frame was transferred, or a step of connecting is done. Without this input, slow networks time out.
    Progress {
        /// The connection that it concerns.
        connection: ConnectionId,
    },
    /// A frame came in.
    Reply {
        /// The connection that it concerns.
        connection: ConnectionId,
        /// The node's message.
        reply: ClientReply,
        /// For `ClientReply::Chunk`.
        body: Option<BodyFacts>,
    },
}

/// What a session asks its driver to do. `E` are the events of this kind of session.
#[derive(Clone, Debug, PartialEq)]
pub enum SessionAction<E> {
    /// Connect and shake hands. Answered by `ConnectionInput::Connected` or `ConnectFailed`, unless closed before.
    Connect {
        /// The new connection.
        connection: ConnectionId,
        /// "host:port".
        address: String,
        /// For `Hello`.
        target: CoreSelector,
        /// For `Hello`.
        cluster: ClusterId,
    },
    /// Close the connection, or stop connecting. No answer is needed.
    Close {
        /// The connection that it concerns.
        connection: ConnectionId,
    },
    /// Send a message without body.
    Send {
        /// The connection that it concerns.
        connection: ConnectionId,
        /// The message.
        request: ClientRequest,
    },
    /// An event that is specific to this kind of session.
    Event(E),
}

/// A problem with a node, for errors that end a wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressError {
    /// The address concerned.
    pub address: String,
    /// The refusal, if a node refused.
    pub refusal: Option<Refusal>,
    /// The explanation for people.
    pub text: String,
}

/// Why a whole session ended. Nothing more comes from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionFailure {
    /// The nodes belong to another cluster than expected.
    WrongCluster {
        /// The node's address.
        address: String,
        /// The explanation for people.
        text: String,
    },
    /// No common protocol version.
    VersionUnsupported {
        /// The node's address.
        address: String,
        /// The explanation for people.
        text: String,
    },
    /// The cluster no longer knows the sending session, so nobody can tell whether unconfirmed images were accepted.
    SessionUnknown {
        /// The explanation for people.
        text: String,
    },
    /// A newer session of the same inbox took over.
    Superseded {
        /// The explanation for people.
        text: String,
    },
    /// No client of that name is registered.
    UnknownReceiver {
        /// The name.
        name: String,
    },
    /// The name has another inbox than before: it was registered again, or the cluster was restored or replaced.
    InboxChanged {
        /// The inbox so far.
        expected: proto::ids::InboxId,
        /// The inbox now.
        found: proto::ids::InboxId,
    },
    /// Refused permanently for another reason.
    Refused {
        /// The node's address.
        address: String,
        /// The kind of refusal.
        refusal: Refusal,
        /// The explanation for people.
        text: String,
    },
}
