//! Counts the bytes that pass the sockets of this core.

use std::cell::Cell;

/// Bytes since the last `take`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SocketTraffic {
    /// Bytes received on all connections.
    pub received: u64,
    /// The part of `received` that came from other nodes.
    pub from_nodes: u64,
    /// Bytes sent on all connections.
    pub sent: u64,
    /// The part of `sent` that went to other nodes.
    pub to_nodes: u64,
}

thread_local! {
    static COUNTED: Cell<SocketTraffic> = const { Cell::new(SocketTraffic { received: 0, from_nodes: 0, sent: 0, to_nodes: 0 }) };
}

impl SocketTraffic {
    /// Returns the counts and resets them.
    pub fn take() -> SocketTraffic {
        COUNTED.take()
    }
}

pub(crate) fn count_received(bytes: usize, is_peer: bool) {
    let mut counted = COUNTED.get();
    counted.received += bytes as u64;
    counted.from_nodes += if is_peer { bytes as u64 } else { 0 };
    COUNTED.set(counted);
}

pub(crate) fn count_sent(bytes: usize, is_peer: bool) {
    let mut counted = COUNTED.get();
    counted.sent += bytes as u64;
    counted.to_nodes += if is_peer { bytes as u64 } else { 0 };
    COUNTED.set(counted);
}
