//! What these tests share: an executor, the two ends of a connection, and frames.

use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::time::Duration;

use glommio::io::DmaBuffer;
use glommio::timer::sleep;
use proto::checksum::crc32;
use proto::client::{ChunkHead, ClientRequest, CoreSelector};
use proto::codec::{Encoder, encode_client_request};
use proto::ids::{ClusterId, CoreAddress, CoreId, ImageId, NodeId, Sequence, SessionId};
use proto::limits::CHUNK_HEADER_BYTES;
use transport::{BoundPort, BufferSource, FreshBuffers, Listener, OutBody, TcpConnection, with_timeout};

pub use crate::timeout::TIMEOUT;

/// Runs `future` on an executor of this thread, for `TIMEOUT` at most.
pub fn run<T>(future: impl Future<Output = T>) -> T {
    executor::run("test", async { with_timeout(TIMEOUT, future).await.expect("the test hangs") }).unwrap()
}

pub fn loopback() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 0).into()
}

pub fn listener(connections_max: usize) -> Listener {
    BoundPort::bind(loopback()).unwrap().adopt(connections_max, None).unwrap()
}

pub fn address(node: u64, core: u16) -> CoreAddress {
    CoreAddress { node: NodeId(node), core: CoreId(core) }
}

pub fn hello() -> ClientRequest {
    ClientRequest::Hello {
        version_min: 2,
        version_max: 2,
        cluster: ClusterId::UNKNOWN,
        target: CoreSelector::Any,
        credentials: Vec::new(),
    }
}

pub fn image() -> ImageId {
    ImageId { session: SessionId(7), sequence: Sequence(1) }
}

pub fn chunk(offset: u64, payload: &[u8]) -> ClientRequest {
    ClientRequest::Chunk(ChunkHead { image: image(), offset, crc32: crc32(payload) })
}

/// Header and meta of a request with a body of `body_bytes`.
pub fn encode(request: &ClientRequest, body_bytes: usize) -> Vec<u8> {
    let mut out = Vec::new();
    encode_client_request(&mut Encoder::new(), request, body_bytes, &mut out);
    out
}

/// A complete chunk frame.
pub fn chunk_frame(offset: u64, payload: &[u8]) -> Vec<u8> {
    let mut frame = encode(&chunk(offset, payload), payload.len());
    frame.extend_from_slice(payload);
    frame
}

/// Pseudo-random bytes.
pub fn payload(bytes: usize, seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    (0..bytes)
        .map(|_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state as u8
        })
        .collect()
}

/// A chunk buffer that holds `payload`.
pub async fn buffer(payload: &[u8]) -> Rc<DmaBuffer> {
    let mut buffer = FreshBuffers.take(payload.len()).await;
    buffer.as_bytes_mut()[CHUNK_HEADER_BYTES..CHUNK_HEADER_BYTES + payload.len()].copy_from_slice(payload);
    Rc::new(buffer)
}

pub async fn body(payload: &[u8]) -> OutBody {
    OutBody::new(buffer(payload).await, CHUNK_HEADER_BYTES, payload.len() as u32)
}

/// Waits until `done`; checks every millisecond.
pub async fn until(mut done: impl FnMut() -> bool) {
    while !done() {
        sleep(Duration::from_millis(1)).await;
    }
}

/// Waits long enough for a forbidden event to happen.
pub async fn pause() {
    sleep(Duration::from_millis(30)).await;
}

/// Both ends of one connection, on this core.
pub fn ends() -> (TcpConnection, TcpConnection) {
    let (dialled, accepted) = sockets();
    let adopt = |socket: TcpStream| {
        let peer = socket.peer_addr().unwrap();
        TcpConnection::from_fd(OwnedFd::from(socket), peer).unwrap()
    };
    (adopt(dialled), adopt(accepted))
}

/// Both ends of one connection, not yet on any core.
pub fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind(loopback()).unwrap();
    let dialled = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    (dialled, listener.accept().unwrap().0)
}
