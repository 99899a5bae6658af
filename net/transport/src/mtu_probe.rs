//! Detects an MTU black hole: a switch on the way to a node drops large packets, and no error says so.
//!
//! Each probe sends full packets on a connection of its own, and waits for the other kernel to acknowledge them. The
//! probe of large packets lies between two of small ones, so a network that fails or returns meanwhile proves nothing.

use std::time::Instant;

use proto::codec::{Encoder, encode_peer_message};
use proto::ids::RequestId;
use proto::peer::{LeaderReply, PeerHello, PeerMessage};

use crate::dial::{PacketSize, open};
use crate::handshake::ExpectedPeer;
use crate::limits::{MTU_PROBE_LARGE_TIMEOUT, MTU_PROBE_POLL_INTERVAL, MTU_PROBE_SMALL_TIMEOUT, SMALL_SEGMENT_BYTES};
use crate::tasks::with_timeout;
use crate::tcp_state::TcpBacklog;
use crate::timers::sleep;

/// Whether large packets reach the node; `None` if small ones do not either.
pub(crate) async fn large_ones_pass(address: &str, hello: &PeerHello, expected: Option<&ExpectedPeer>) -> Option<bool> {
    let passes =
        async |packets, timeout| with_timeout(timeout, probe(address, hello, expected, packets)).await.flatten();
    let began = Instant::now();
    passes(PacketSize::Small, MTU_PROBE_SMALL_TIMEOUT).await?;
    if passes(PacketSize::Large, MTU_PROBE_LARGE_TIMEOUT + 4 * began.elapsed()).await.is_some() {
        return Some(true);
    }
    passes(PacketSize::Small, MTU_PROBE_SMALL_TIMEOUT).await.map(|()| false)
}

async fn probe(address: &str, hello: &PeerHello, expected: Option<&ExpectedPeer>, packets: PacketSize) -> Option<()> {
    let connection = open(address, hello, expected, packets).await.ok()?.connection;
    if connection.peer().ip().is_loopback() {
        return Some(());
    }
    let stream = connection.stream();
    stream.reset_on_close();
    // The probe is a reply that nobody asked for, which every release ignores.
    let message = PeerMessage::Reply { request: RequestId(1), body: LeaderReply::Noted };
    let length = 2 * stream.state()?.segment_bytes.max(SMALL_SEGMENT_BYTES) as usize;
    let mut encoder = Encoder::new();
    let mut filler = Vec::new();
    while filler.len() < length {
        encode_peer_message(&mut encoder, hello.source, hello.target, &message, 0, &mut filler);
    }
    connection.write_first(&filler).await.ok()?;
    while stream.state()?.backlog != TcpBacklog::None {
        sleep(MTU_PROBE_POLL_INTERVAL).await;
    }
    Some(())
}
