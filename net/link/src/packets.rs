//! Finds out whether a switch drops large packets on the way to a node, as when its MTU is too small. No error tells
//! that.
//!
//! Each trial sends full packets on a connection of its own, and waits for the other kernel to acknowledge them. The
//! trial of large packets lies between two of small ones, so a link that fails or returns meanwhile proves nothing.

use std::time::Instant;

use proto::codec::{Encoder, encode_peer_message};
use proto::ids::RequestId;
use proto::peer::{LeaderAnswer, PeerHello, PeerMessage};

use crate::dial::{Packets, open};
use crate::limits::{SMALL_SEGMENT_BYTES, TRIAL_LARGE_TIMEOUT, TRIAL_LOOK, TRIAL_SMALL_TIMEOUT};
use crate::local::within;
use crate::secure::Expected;
use crate::tcp_state::Backlog;
use crate::timers::sleep;

/// Whether large packets reach the node; `None` if small ones do not either.
pub(crate) async fn large_ones_pass(address: &str, hello: &PeerHello, expected: Option<&Expected>) -> Option<bool> {
    let passes = async |packets, timeout| within(timeout, trial(address, hello, expected, packets)).await.flatten();
    let began = Instant::now();
    passes(Packets::Small, TRIAL_SMALL_TIMEOUT).await?;
    if passes(Packets::Large, TRIAL_LARGE_TIMEOUT + 4 * began.elapsed()).await.is_some() {
        return Some(true);
    }
    passes(Packets::Small, TRIAL_SMALL_TIMEOUT).await.map(|()| false)
}

async fn trial(address: &str, hello: &PeerHello, expected: Option<&Expected>, packets: Packets) -> Option<()> {
    let connection = open(address, hello, expected, packets).await.ok()?.connection;
    if connection.peer().ip().is_loopback() {
        return Some(());
    }
    let stream = connection.stream();
    stream.reset_on_close();
    // Every release ignores an answer to a request that it has not made.
    let message = PeerMessage::Answer { request: RequestId(1), body: LeaderAnswer::Noted };
    let length = 2 * stream.state()?.segment_bytes.max(SMALL_SEGMENT_BYTES) as usize;
    let mut encoder = Encoder::new();
    let mut filler = Vec::new();
    while filler.len() < length {
        encode_peer_message(&mut encoder, hello.source, hello.target, &message, 0, &mut filler);
    }
    connection.write_first(&filler).await.ok()?;
    while stream.state()?.backlog != Backlog::None {
        sleep(TRIAL_LOOK).await;
    }
    Some(())
}
