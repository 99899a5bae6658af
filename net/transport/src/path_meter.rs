//! Turns the kernel's counters of one connection into what has happened since the last look.

use std::time::Duration;

use proto::paths::PacketCounts;

use crate::tcp_state::{TcpBacklog, TcpState};

/// What TCP has seen of its path since the last sample of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathSample {
    /// What was sent and lost.
    pub packets: PacketCounts,
    /// The smoothed round trip.
    pub round_trip: Duration,
    /// Whether any bytes were acknowledged.
    pub is_acknowledged: bool,
    /// For how long it has had no acknowledgement, if it retransmits.
    pub silence: Duration,
}

/// The counters that earlier samples have covered. The kernel's have 32 bits, and wrap.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PathMeter {
    sent: u32,
    lost: u32,
    acknowledged_bytes: u64,
}

impl PathMeter {
    pub fn sample(&mut self, state: &TcpState) -> PathSample {
        // The count falls when a retransmission proves needless. That makes up for the next loss.
        let lost = state.lost_packets.wrapping_sub(self.lost).cast_signed().max(0).cast_unsigned();
        let sent = state.sent_packets.wrapping_sub(self.sent);
        let is_acknowledged = state.acknowledged_bytes > self.acknowledged_bytes;
        let retransmits = state.backlog == TcpBacklog::Network { has_timed_out: true };
        *self = PathMeter {
            sent: state.sent_packets,
            lost: self.lost.wrapping_add(lost),
            acknowledged_bytes: state.acknowledged_bytes,
        };
        PathSample {
            packets: PacketCounts { sent: sent.into(), lost: lost.into() },
            round_trip: state.round_trip,
            is_acknowledged,
            silence: if retransmits { state.since_acknowledged } else { Duration::ZERO },
        }
    }
}
