//! Opens a connection: resolves the address, connects, sends the hello and reads the answer, each with its own time
//! limit.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::time::Duration;

use glommio::io::PollableFd;
use proto::codec::{Encoder, decode_peer_welcome, encode_peer_hello};
use proto::frame::FrameLimits;
use proto::ids::ClusterId;
use proto::peer::{PeerHello, PeerWelcome};
use proto::refusal::Refusal;
use socket2::{Domain, Protocol, Socket, Type};

use crate::connection::TcpConnection;
use crate::handshake;
use crate::handshake::ExpectedPeer;
use crate::limits::{CONNECT_TIMEOUT, SMALL_SEGMENT_BYTES, WELCOME_TIMEOUT};
use crate::reader::{FrameReader, FreshBuffers, ReadError};
use crate::tasks::with_timeout;

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The address cannot be resolved.
    #[error("cannot resolve {address}: {error}")]
    Resolve {
        /// "host:port".
        address: String,
        /// The resolver's error.
        error: io::Error,
    },
    /// No address that it resolves to can be reached.
    #[error("cannot connect to {address}: {error}")]
    Connect {
        /// The last address tried.
        address: SocketAddr,
        /// The system's error.
        error: io::Error,
    },
    /// Connected, but there was no valid answer to the hello.
    #[error("{address} does not answer like a Heliograph node: {error}")]
    Welcome {
        /// The address that was dialled.
        address: SocketAddr,
        /// Why no answer could be read.
        error: ReadError,
    },
    /// The other end refused the connection.
    #[error("{address} refused the connection ({refusal:?}): {text}")]
    Refused {
        /// The address that was dialled.
        address: SocketAddr,
        /// The reason code.
        refusal: Refusal,
        /// The reason as text.
        text: String,
    },
}

impl DialError {
    /// Whether the peer accepted the connection and then sent nothing. That may be an MTU black hole, since a handshake
    /// has large packets, too.
    pub(crate) fn is_stalled(&self) -> bool {
        match self {
            DialError::Connect { error, .. } => error.get_ref().is_some_and(|inner| inner.is::<SilentHandshake>()),
            DialError::Welcome { error, .. } => matches!(error, ReadError::TimedOut(_)),
            DialError::Resolve { .. } | DialError::Refused { .. } => false,
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("timed out")]
struct SilentHandshake;

/// The packet size of a connection, in both directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PacketSize {
    /// As large as the two machines allow.
    Large,
    /// With at most `SMALL_SEGMENT_BYTES`.
    Small,
}

/// A connection on which frames may flow.
pub(crate) struct DialedConnection {
    pub(crate) connection: TcpConnection,
    pub(crate) reader: FrameReader,
    pub(crate) credit: u64,
}

/// Connects to `address` ("host:port"). With an `ExpectedPeer`, the connection uses TLS. Each address that it resolves
/// to gets `timeout` for connecting, and as much again for encrypting.
///
/// A name may stand for a whole cluster. Each call begins at a random address, so a caller that tries again gets past
/// one that is silent or belongs to another cluster.
pub async fn connect(
    address: &str,
    timeout: Duration,
    expected: Option<&ExpectedPeer>,
) -> Result<TcpConnection, DialError> {
    connect_from(RandomState::new().hash_one(()) as usize, address, timeout, expected, PacketSize::Large).await
}

/// As `connect`, in the resolver's order.
pub(crate) async fn connect_with(
    address: &str,
    timeout: Duration,
    expected: Option<&ExpectedPeer>,
    packets: PacketSize,
) -> Result<TcpConnection, DialError> {
    connect_from(0, address, timeout, expected, packets).await
}

async fn connect_from(
    offset: usize,
    address: &str,
    timeout: Duration,
    expected: Option<&ExpectedPeer>,
    packets: PacketSize,
) -> Result<TcpConnection, DialError> {
    let mut resolved =
        resolve(address).await.map_err(|error| DialError::Resolve { address: address.to_owned(), error })?;
    let first = offset.checked_rem(resolved.len()).unwrap_or(0);
    resolved.rotate_left(first);
    let mut failed = None;
    for address in resolved {
        match connect_to(address, timeout, expected, packets).await {
            Ok(connection) => return Ok(connection),
            Err(error) => failed = Some(DialError::Connect { address, error }),
        }
    }
    Err(failed.unwrap_or_else(|| DialError::Resolve {
        address: address.to_owned(),
        error: io::Error::new(io::ErrorKind::NotFound, "the name has no address"),
    }))
}

/// Tests whether a node accepts `hello`, and returns the error if it refuses or is unreachable. After a welcome, it
/// closes the connection and returns `None`.
pub async fn probe_hello(address: &str, hello: &PeerHello, expected: Option<&ExpectedPeer>) -> Option<DialError> {
    open(address, hello, expected, PacketSize::Large).await.err()
}

/// Connects, sends `hello` and reads the welcome.
pub(crate) async fn open(
    address: &str,
    hello: &PeerHello,
    expected: Option<&ExpectedPeer>,
    packets: PacketSize,
) -> Result<DialedConnection, DialError> {
    let mut connection = connect_with(address, CONNECT_TIMEOUT, expected, packets).await?;
    connection.mark_as_peer();
    let address = connection.peer();
    let mut reader = connection.reader(FrameLimits::HANDSHAKE);
    let mut bytes = Vec::new();
    encode_peer_hello(&mut Encoder::new(), hello, &mut bytes);
    let exchange = async {
        connection.write_first(&bytes).await?;
        let frame = reader.next(&FreshBuffers).await?;
        Ok(decode_peer_welcome(&frame.header, frame.meta)?)
    };
    let welcome = with_timeout(WELCOME_TIMEOUT, exchange)
        .await
        .unwrap_or(Err(ReadError::TimedOut(WELCOME_TIMEOUT)))
        .map_err(|error| DialError::Welcome { address, error })?;
    match welcome {
        PeerWelcome::Welcome { cluster, .. } if is_other_cluster(hello.cluster, cluster) => Err(DialError::Refused {
            address,
            refusal: Refusal::WrongCluster,
            text: format!("it belongs to cluster {cluster}"),
        }),
        PeerWelcome::Welcome { credit, .. } => Ok(DialedConnection { connection, reader, credit }),
        PeerWelcome::Refused { refusal, text } => Err(DialError::Refused { address, refusal, text }),
    }
}

fn is_other_cluster(ours: ClusterId, theirs: ClusterId) -> bool {
    ours != ClusterId::UNKNOWN && theirs != ClusterId::UNKNOWN && ours != theirs
}

async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    // Resolving a name may block for seconds.
    let address = address.to_owned();
    executor::blocking(move || Ok(address.to_socket_addrs()?.collect())).await
}

async fn connect_to(
    address: SocketAddr,
    timeout: Duration,
    expected: Option<&ExpectedPeer>,
    packets: PacketSize,
) -> io::Result<TcpConnection> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    if packets == PacketSize::Small {
        socket.set_tcp_mss(SMALL_SEGMENT_BYTES)?;
    }
    let begun = socket.connect(&address.into());
    let socket = PollableFd::new(TcpStream::from(socket))?;
    match begun {
        Ok(()) => {}
        Err(error) if is_in_progress(&error) => {
            with_timeout(timeout, socket.writable()).await.ok_or(io::ErrorKind::TimedOut)??;
            if let Some(error) = socket.get_ref().take_error()? {
                return Err(error);
            }
        }
        Err(error) => return Err(error),
    }
    let mut socket = handshake::HandshakeSocket::new(socket);
    if let Some(expected) = expected {
        let silent = || io::Error::new(io::ErrorKind::TimedOut, SilentHandshake);
        with_timeout(timeout, socket.connect_tls(expected.clone())).await.ok_or_else(silent)??;
    }
    let (socket, tls) = socket.into_parts();
    TcpConnection::new(OwnedFd::from(socket), address, tls, None)
}

fn is_in_progress(error: &io::Error) -> bool {
    const EINPROGRESS: i32 = 115;
    error.raw_os_error() == Some(EINPROGRESS) || error.kind() == io::ErrorKind::WouldBlock
}
