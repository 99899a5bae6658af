//! Detects that this node's network interface (its *port*, as on a switch) is slow: images queue up with most of its
//! peers, while its throughput is a fraction of its own peak, or of theirs.
//!
//! Queues alone prove nothing, since all connections of a busy node share its interface. Neither does a peak from
//! clients alone: the network between all nodes may be slow. A node with a high round-trip time (RTT) to the others is
//! not judged, since TCP's throughput then says little about the interface.
//!
//! The bytes of HTTP and S3 clients count, too. Peers tell their peaks in the answer to each ping, for a port that was
//! never fast. Such a port is noticed only once those peers have carried four times as much since their own start.

// Images must have queued for 2 s, and with at least two peers.

use std::collections::VecDeque;
use std::time::Duration;

use proto::ids::NodeId;
use proto::time::{Timestamp, micros};

use crate::io::events::Now;
use crate::io::limits::{LANE_MOVING_WINDOW, REPORT_INTERVAL};
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;
use crate::io::traffic::{CoreTraffic, NetworkBytes};

/// The number of samples over which a rate is averaged.
const SAMPLES: usize = 4;
/// Samples that are kept.
const SAMPLES_MAX: usize = 2 * SAMPLES;
/// A slow port carries less than its peak divided by this.
const PEAK_PART: u64 = 4;
/// A slow port also carries less than its peak from nodes divided by this.
const NODES_PEAK_PART: u64 = 2;
/// Each sample reduces the peaks by one part in this many, which halves them in about an hour.
const FADING_PART: u64 = 10_000;
/// A lasting RTT outweighs this many samples of the other kind. A slow port raises the RTT seconds before images queue.
const RTT_VOTES_MAX: i8 = 10;
/// How long a port counts as slow. Without images it cannot be measured, and each new try delays other senders.
const FINDING_TTL: Duration = Duration::from_secs(30);

/// The most bytes a second that a port has carried.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PeakRates {
    pub all: u64,
    pub from_nodes: u64,
}

/// Detects that this node's own network port has become slow.
#[derive(Debug, Default)]
pub(crate) struct PortMonitor {
    /// The traffic of all cores since the last sample.
    gathered: CoreTraffic,
    sampled_at: Option<Timestamp>,
    /// The newest first.
    samples: VecDeque<PortSample>,
    /// When each peer last had traffic, within `LANE_MOVING_WINDOW`.
    active_at: SmallMap<NodeId, Timestamp>,
    /// When each peer last had a backlog, within `LANE_MOVING_WINDOW`.
    queued_at: SmallMap<NodeId, Timestamp>,
    peaks: PeakRates,
    of_peers: SmallMap<NodeId, PeakRates>,
    /// Samples with a high RTT to the others, less those with a low one. A full port raises the RTT, too, so a high one
    /// counts neither with a backlog nor far below the peak, where clients alone may fill a slow port.
    high_rtt_votes: i8,
    slow_until: Timestamp,
    last_silent_at: Timestamp,
}

#[derive(Clone, Copy, Debug)]
struct PortSample {
    length: Duration,
    carried: NetworkBytes,
    is_queued: bool,
}

impl PortMonitor {
    /// Adds a core's traffic.
    pub fn add(&mut self, traffic: CoreTraffic) {
        self.gathered += traffic;
    }

    /// This port's own peak rates.
    pub fn peaks(&self) -> PeakRates {
        self.peaks
    }

    /// Notes a peer's peak rates. They count while images pass to or from it.
    pub fn on_peaks(&mut self, peer: NodeId, peaks: PeakRates) {
        self.of_peers.insert(peer, peaks);
    }

    /// Takes a sample; call it every `REPORT_INTERVAL`. `is_near` means a low RTT, and is `None` without a leader. The
    /// peaks of a node that is marked as slow do not decay.
    pub fn sample(&mut self, now: Now, is_near: Option<bool>, is_marked_slow: bool) {
        let CoreTraffic { bytes, mut active, queued } = std::mem::take(&mut self.gathered);
        active.extend(&queued);
        let Some(since) = self.sampled_at.replace(now.mono) else { return };
        let is_queued = !queued.is_empty();
        self.samples.truncate(SAMPLES_MAX - 1);
        self.samples.push_front(PortSample { length: now.mono - since, carried: bytes, is_queued });
        for (times, nodes) in [(&mut self.active_at, active), (&mut self.queued_at, queued)] {
            times.extend(nodes.into_iter().map(|node| (node, now.mono)));
            times.retain(|_, at| now.mono < *at + LANE_MOVING_WINDOW);
        }
        self.of_peers.retain(|peer, _| self.active_at.contains_key(peer));
        if bytes.from_nodes == 0 {
            self.last_silent_at = now.mono;
        }
        if !is_marked_slow {
            self.peaks.all -= self.peaks.all / FADING_PART;
            self.peaks.from_nodes -= self.peaks.from_nodes / FADING_PART;
        }
        let recent = rate_of(self.samples.iter().take(SAMPLES));
        self.peaks.all = self.peaks.all.max(recent.received).max(recent.sent);
        self.peaks.from_nodes = self.peaks.from_nodes.max(recent.from_nodes);
        let may_be_full = !self.queued_at.is_empty() || recent.received.max(recent.sent) < self.peaks.all / PEAK_PART;
        let vote = match is_near {
            Some(true) => -1,
            Some(false) if !may_be_full => 1,
            _ => 0,
        };
        self.high_rtt_votes = (self.high_rtt_votes + vote).clamp(-RTT_VOTES_MAX, RTT_VOTES_MAX);
        if is_queued && self.high_rtt_votes <= 0 && self.seems_slow() {
            self.slow_until = now.mono + FINDING_TTL;
        }
    }

    pub fn is_slow(&self, now: Now) -> bool {
        now.mono < self.slow_until && !Mutant::PortUnjudged.is_planted()
    }

    /// When this node last received nothing from any node for a whole sample.
    pub fn last_silent_at(&self) -> Timestamp {
        self.last_silent_at
    }

    fn seems_slow(&self) -> bool {
        let peers = self.queued_at.len();
        let queued = self.samples.iter().filter(|sample| sample.is_queued).take(SAMPLES);
        if peers < 2 || 2 * peers <= self.active_at.len() || queued.clone().count() < SAMPLES {
            return false;
        }
        let rate = rate_of(queued);
        let carried = rate.received.max(rate.sent);
        let is_far_below =
            |peaks: &PeakRates| carried < peaks.all / PEAK_PART && carried < peaks.from_nodes / NODES_PEAK_PART;
        let faster = self.queued_at.keys().filter(|peer| self.of_peers.get(peer).is_some_and(is_far_below));
        is_far_below(&self.peaks)
            || 2 * faster.count() > peers && !Mutant::PortUncompared.is_planted()
            || Mutant::BusyPortIsSlow.is_planted()
    }
}

fn rate_of<'a>(samples: impl Iterator<Item = &'a PortSample>) -> NetworkBytes {
    let mut bytes = NetworkBytes::default();
    let mut length = Duration::ZERO;
    for sample in samples {
        bytes += sample.carried;
        length += sample.length;
    }
    let rate = |bytes: u64| bytes.saturating_mul(1_000_000) / micros(length.max(REPORT_INTERVAL));
    NetworkBytes { received: rate(bytes.received), from_nodes: rate(bytes.from_nodes), sent: rate(bytes.sent) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seconds, kB a second from clients and from nodes, and the peers with which images queue, of those that are
    /// active.
    type Phase = (u64, u64, u64, u64, u64);

    fn is_ever_slow(is_near: bool, phases: &[Phase]) -> bool {
        is_slow_beside(&[], is_near, phases)
    }

    /// The peers report these peaks, in kB a second.
    fn is_slow_beside(peaks: &[u64], is_near: bool, phases: &[Phase]) -> bool {
        let mut network_port = PortMonitor::default();
        let mut now = Now::default();
        let mut is_slow = false;
        for &(seconds, clients, nodes, queued, active) in phases {
            for _ in 0..2 * seconds {
                let bytes = NetworkBytes { received: 500 * (clients + nodes), from_nodes: 500 * nodes, sent: 0 };
                let peers = |count| (1..=count).map(NodeId).collect();
                network_port.add(CoreTraffic { bytes, active: peers(active), queued: peers(queued) });
                for (peer, peak) in (1..).zip(peaks) {
                    network_port.on_peaks(NodeId(peer), PeakRates { all: 1000 * peak, from_nodes: 500 * peak });
                }
                now.mono += REPORT_INTERVAL;
                network_port.sample(now, Some(is_near && queued == 0), false);
                is_slow |= network_port.is_slow(now);
            }
        }
        is_slow
    }

    #[test]
    fn port_is_slow_if_images_queue_with_most_peers_far_below_its_peak() {
        let usual = (5, 800, 800, 0, 2);
        assert!(is_ever_slow(true, &[usual, (2, 100, 150, 2, 2)]));
        assert!(!is_ever_slow(true, &[usual, (9, 800, 700, 2, 2)]), "it is busy");
        assert!(!is_ever_slow(true, &[usual, (9, 100, 150, 1, 2)]), "another node is slow");
        assert!(!is_ever_slow(true, &[usual, (9, 100, 150, 2, 9)]), "two others of ten are");
        assert!(!is_ever_slow(true, &[usual, (1, 800, 800, 2, 2), (9, 0, 0, 0, 0)]), "a burst has ended");
        assert!(
            !is_ever_slow(true, &[(1, 0, 1, 0, 0), (2, 90_000, 200, 2, 2), (9, 100, 200, 2, 2)]),
            "only its clients are fast"
        );
        assert!(!is_ever_slow(false, &[usual, (9, 100, 150, 2, 2)]), "it is far");
    }

    #[test]
    fn port_without_a_peak_is_compared_with_most_of_its_peers() {
        let phases = [(1, 0, 1, 0, 0), (9, 100, 150, 2, 2)];
        assert!(is_slow_beside(&[1600, 1600], true, &phases));
        assert!(!is_slow_beside(&[300, 300], true, &phases), "all ports are thin");
        assert!(!is_slow_beside(&[1600, 300], true, &phases), "one is faster");
        assert!(!is_slow_beside(&[0, 0], true, &phases), "they are older");
    }
}
