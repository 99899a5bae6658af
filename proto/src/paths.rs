//! What nodes measure of the network paths between them.

use std::ops::AddAssign;

use wire_derive::Wire;

/// TCP packets with data that one node has sent to another on the control lane.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PacketCounts {
    /// Retransmissions included.
    pub sent: u64,
    /// Retransmissions, without those that proved needless.
    pub lost: u64,
}

/// What most of a node's paths to other nodes show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::Paths)]
#[non_exhaustive]
pub struct PathEvidence {
    /// Their round trip; 0 if it is unknown.
    pub round_trip_us: u64,
    /// How much that varies, if it suffices to mark the node as slow; otherwise 0.
    pub jitter_us: u64,
    /// By how much it has grown, if that suffices; otherwise 0.
    pub added_delay_us: u64,
    /// How many of a thousand packets get lost, if that suffices; otherwise 0.
    pub loss_per_mille: u16,
}

impl PacketCounts {
    /// What was added since `earlier`. Nothing if the count began anew.
    pub fn since(self, earlier: PacketCounts) -> PacketCounts {
        PacketCounts { sent: self.sent.saturating_sub(earlier.sent), lost: self.lost.saturating_sub(earlier.lost) }
    }

    /// How many of a thousand were lost.
    pub fn lost_per_mille(self) -> u16 {
        (self.lost.saturating_mul(1000) / self.sent.max(1)).min(1000) as u16
    }
}

impl AddAssign for PacketCounts {
    fn add_assign(&mut self, other: PacketCounts) {
        self.sent = self.sent.saturating_add(other.sent);
        self.lost = self.lost.saturating_add(other.lost);
    }
}
