//! The recent results of the path to one other node: its delay, jitter, loss and backlog.
//!
//! A round trip is the lower of a ping's and TCP's. The first includes a busy process, and the second a delayed
//! acknowledgement; the network is in both. Loss is counted on the control lane only, because bulk transfers cause
//! loss of their own in order to find their rate.

use std::collections::VecDeque;
use std::time::Duration;

use proto::paths::PacketCounts;

use super::port::PeakRates;
use crate::io::traffic::{PathQueue, TcpSample};

/// The samples that are kept, and over which loss is counted: 20 s.
const SAMPLES_MAX: usize = 40;
/// The samples that give delay, jitter and backlog: 6 s.
const RECENT_SAMPLES: usize = 12;
/// Loss is lasting if it is in this many samples...
const LOSSY_SAMPLES_MIN: usize = 3;
/// ...that span more than this many. One burst or one short outage is not.
const LOSSY_SPAN_MIN: usize = 6;
/// Fewer packets than this in all samples may not show a loss of 0.5 %. The rounds of pings are under a tenth of it.
const SPARSE_PACKETS: u64 = 1000;
/// A port that is merely full does not lose this much for long.
const SEVERE_LOSS_PER_MILLE: u16 = 120;
/// Queued images count as moving for this many samples.
const MOVING_SAMPLES: usize = 4;
/// An outage spoils this many samples on each side of it.
const SPOILT_SAMPLES: usize = 3;
/// Images are starved if they were in this many of the recent samples.
const STARVED_SAMPLES_MIN: usize = 3;
/// A delay is unsteady if its jitter is one part in this many.
const UNSTEADY_PART: u32 = 5;
/// Beyond this round trip, TCP's rate says little about a port.
const NEAR_ROUND_TRIP: Duration = Duration::from_millis(12);

/// What happened on a path within one `REPORT_INTERVAL`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PathSample {
    /// `None` if the control lane was idle.
    pub tcp: Option<TcpSample>,
    /// The latest round trip of a ping; `None` if the node is not pinged.
    pub ping: Option<Duration>,
    pub has_images: bool,
    pub is_queued: bool,
    /// Images queued, while the port carried far less than it or the other node's has.
    pub is_starved: bool,
}

/// What the other node said in its last pong.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PeerReport {
    pub peaks: PeakRates,
    pub is_port_full: bool,
    /// What it has sent to this node so far.
    pub packets: PacketCounts,
    /// The delay of most of its paths.
    pub delay: Duration,
}

/// The share of packets that a path loses in its worse direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PathLoss {
    pub is_lasting: bool,
    pub per_mille: u16,
}

#[derive(Debug, Default)]
pub(super) struct PathHistory {
    /// The newest first.
    samples: VecDeque<RecordedSample>,
    /// The shortest round trip since the last `rebase`, which no queue can raise.
    shortest: Option<Duration>,
    /// The shortest since the path came into use. Clients that fill a port raise the other one.
    shortest_ever: Option<Duration>,
    /// Of the newest sample, also if that was not recorded.
    round_trip: Option<Duration>,
    /// The recent values of `queue_delay`, also of full ports, the newest first.
    queue_delays: VecDeque<Duration>,
    /// The recent round trips, also of this node's full port, the newest first.
    round_trips: VecDeque<RoundTrips>,
    /// The samples for which the last keepalive of queued images still counts.
    moving_samples: usize,
    sent: PacketCounts,
    peer: Option<PeerReport>,
    /// What the other node has sent since the last sample.
    incoming: PacketCounts,
    is_out: bool,
    samples_to_skip: usize,
    idle_samples: usize,
    unacknowledged_samples: usize,
}

#[derive(Clone, Copy, Debug)]
struct RecordedSample {
    sample: PathSample,
    outgoing: PacketCounts,
    incoming: PacketCounts,
    /// This node's port was full, so only severe loss counts.
    was_full: bool,
}

#[derive(Clone, Copy, Debug)]
struct RoundTrips {
    ping: Duration,
    tcp: Duration,
}

impl PathSample {
    fn round_trip(&self) -> Option<Duration> {
        Some(self.ping?.min(self.tcp?.round_trip))
    }
}

impl PathHistory {
    pub fn on_pong(&mut self, report: PeerReport) {
        if let Some(before) = self.peer.replace(report) {
            self.incoming += report.packets.since(before.packets);
        }
    }

    pub fn peer(&self) -> PeerReport {
        self.peer.unwrap_or_default()
    }

    /// What this node has sent on the path so far.
    pub fn sent(&self) -> PacketCounts {
        self.sent
    }

    /// Takes note of a sample. Call `record` next.
    pub fn observe(&mut self, sample: &PathSample) {
        self.round_trip = sample.round_trip();
        self.shortest = self.shortest.into_iter().chain(self.round_trip).min();
        self.shortest_ever = self.shortest_ever.into_iter().chain(self.round_trip).min();
        self.queue_delays.truncate(RECENT_SAMPLES - 1);
        self.queue_delays.push_front(self.queue_delay().unwrap_or_default());
        self.moving_samples = if sample.is_queued { MOVING_SAMPLES } else { self.moving_samples.saturating_sub(1) };
        self.idle_samples = if sample.tcp.is_some() || sample.has_images { 0 } else { self.idle_samples + 1 };
        self.unacknowledged_samples += 1;
        let Some(tcp) = sample.tcp else { return };
        self.sent += tcp.packets;
        if tcp.is_acknowledged {
            self.is_out = false;
            self.unacknowledged_samples = 0;
        } else if tcp.is_silent && !self.is_out {
            self.is_out = true;
            self.samples.drain(..SPOILT_SAMPLES.min(self.samples.len()));
        }
    }

    /// Adds the sample to the history. Delay and loss are left out if a full port at either end may explain them.
    pub fn record(&mut self, mut sample: PathSample, is_port_full: bool) {
        let mut incoming = std::mem::take(&mut self.incoming);
        if self.is_out || self.samples_to_skip > 0 {
            self.samples_to_skip = if self.is_out { SPOILT_SAMPLES } else { self.samples_to_skip - 1 };
            return;
        }
        if let (Some(ping), Some(tcp)) = (sample.ping, sample.tcp) {
            self.round_trips.truncate(RECENT_SAMPLES - 1);
            self.round_trips.push_front(RoundTrips { ping, tcp: tcp.round_trip });
        }
        if self.peer().is_port_full {
            self.round_trips.clear();
        }
        let mut outgoing = sample.tcp.unwrap_or_default().packets;
        if is_port_full || self.peer().is_port_full {
            sample = PathSample { tcp: None, ping: None, ..sample };
        }
        if self.peer().is_port_full {
            outgoing = PacketCounts::default();
            incoming = PacketCounts::default();
        }
        self.samples.truncate(SAMPLES_MAX - 1);
        self.samples.push_front(RecordedSample { sample, outgoing, incoming, was_full: is_port_full });
    }

    pub fn is_unused(&self) -> bool {
        self.idle_samples >= SAMPLES_MAX
    }

    /// Whether the newest sample had an acknowledgement.
    pub fn is_acknowledged(&self) -> bool {
        self.unacknowledged_samples == 0
    }

    /// Whether it has had an acknowledgement lately.
    pub fn is_alive(&self) -> bool {
        self.unacknowledged_samples < RECENT_SAMPLES
    }

    /// Whether its packets get no acknowledgement at all. The kernel of a node that is paused or has ended still
    /// answers.
    pub fn is_out(&self) -> bool {
        self.is_out
    }

    /// By how much the present round trip exceeds the shortest.
    pub fn queue_delay(&self) -> Option<Duration> {
        Some(self.round_trip?.saturating_sub(self.shortest?))
    }

    pub fn queue(&self) -> PathQueue {
        PathQueue {
            delay: self.queue_delays.iter().copied().max().unwrap_or_default(),
            is_moving: self.moving_samples > 0,
        }
    }

    /// The lower quartile of the recent round trips.
    pub fn delay(&self) -> Option<Duration> {
        quantile(self.recent().filter_map(PathSample::round_trip), 4).or(self.shortest)
    }

    /// By how much the delay exceeds the shortest round trip, if that looks like a queue at this end: it has doubled, is
    /// twice the other node's, and is not steady and lossless, as a longer route would be.
    pub fn added_delay(&self) -> Option<Duration> {
        let added = self.delay()?.saturating_sub(self.shortest?);
        let is_unsteady = self.jitter().is_some_and(|jitter| jitter >= added / UNSTEADY_PART);
        let is_queue = is_unsteady || self.loss().per_mille > 0 || self.recent().any(|sample| sample.is_queued);
        Some(if is_queue && added >= self.shortest?.max(self.peer().delay.saturating_mul(2)) {
            added
        } else {
            Duration::ZERO
        })
    }

    /// Takes the present delay as the length of the path. Call it only if no images can be queueing.
    pub fn rebase(&mut self) {
        self.shortest = self.delay().min(self.round_trip).or(self.shortest);
    }

    /// Whether images have passed lately.
    pub fn has_images(&self) -> bool {
        self.recent().any(|sample| sample.has_images)
    }

    /// The median difference between two pings in a row, but no more than TCP's round trip.
    pub fn jitter(&self) -> Option<Duration> {
        let pings = || self.recent().filter_map(|sample| sample.ping);
        let difference = quantile(pings().zip(pings().skip(1)).map(|(newer, older)| newer.abs_diff(older)), 2)?;
        Some(difference.min(quantile(self.recent().filter_map(|sample| Some(sample.tcp?.round_trip)), 2)?))
    }

    /// How much pings vary, as far as TCP's round trip is above the shortest, too: otherwise a busy process explains it.
    /// Unlike `jitter`, it shows a queue that is there only now and then.
    pub fn unsteadiness(&self) -> Duration {
        let mut of_tcp = Vec::from_iter(self.round_trips.iter().map(|both| both.tcp));
        of_tcp.sort_unstable();
        // The highest may be one late packet.
        let high = of_tcp.iter().rev().nth(1).copied().unwrap_or_default();
        let raised = high.saturating_sub(self.shortest.unwrap_or(high));
        mean_difference(self.round_trips.iter().map(|both| both.ping)).min(raised)
    }

    pub fn loss(&self) -> PathLoss {
        let loss_in = |direction: fn(&RecordedSample) -> PacketCounts| {
            let all = self.loss_of(direction);
            if all.is_lasting && all.per_mille >= SEVERE_LOSS_PER_MILLE {
                return all;
            }
            self.loss_of(|recorded| if recorded.was_full { PacketCounts::default() } else { direction(recorded) })
        };
        loss_in(|recorded| recorded.outgoing).max(loss_in(|recorded| recorded.incoming))
    }

    /// Whether so few packets pass that its loss is a matter of chance.
    pub fn is_sparse(&self) -> bool {
        self.samples.iter().map(|recorded| recorded.outgoing.sent).sum::<u64>() < SPARSE_PACKETS
    }

    /// Whether images keep queueing at a low rate. `None` if that cannot show here.
    pub fn is_starved(&self) -> Option<bool> {
        let is_far = self.shortest_ever.is_some_and(|shortest| shortest > NEAR_ROUND_TRIP);
        if is_far || !self.has_images() {
            return None;
        }
        Some(self.recent().filter(|sample| sample.is_starved).count() >= STARVED_SAMPLES_MIN)
    }

    fn recent(&self) -> impl Iterator<Item = &PathSample> {
        self.samples.iter().take(RECENT_SAMPLES).map(|recorded| &recorded.sample)
    }

    fn loss_of(&self, direction: impl Fn(&RecordedSample) -> PacketCounts) -> PathLoss {
        let mut all = PacketCounts::default();
        let mut lossy = Vec::new();
        for (age, counts) in self.samples.iter().map(direction).enumerate() {
            all += counts;
            if counts.lost > 0 {
                lossy.push(age);
            }
        }
        let is_lasting = lossy.len() >= LOSSY_SAMPLES_MIN && lossy[lossy.len() - 1] - lossy[0] >= LOSSY_SPAN_MIN;
        PathLoss { is_lasting, per_mille: all.lost_per_mille() }
    }
}

/// The mean difference between two values in a row; zero if there are too few. The two largest are left out, so that
/// neither a new route nor one late packet counts.
fn mean_difference(values: impl Iterator<Item = Duration> + Clone) -> Duration {
    let mut differences = Vec::from_iter(values.clone().zip(values.skip(1)).map(|(one, next)| one.abs_diff(next)));
    if differences.len() < RECENT_SAMPLES / 2 {
        return Duration::ZERO;
    }
    differences.sort_unstable();
    differences.truncate(differences.len() - 2);
    differences.iter().sum::<Duration>() / differences.len() as u32
}

/// The value that one in `part` lies below. `None` if there are too few to tell.
fn quantile(values: impl Iterator<Item = Duration>, part: usize) -> Option<Duration> {
    let mut values = Vec::from_iter(values);
    values.sort_unstable();
    if values.len() < RECENT_SAMPLES / 2 { None } else { Some(values[values.len() / part]) }
}
