//! Judges this node's network by the results of its paths to other nodes, whatever is wrong with it.
//!
//! Each measure is the one that *most* paths reach, so one bad node raises its own measures and nobody else's. They
//! become a lag, and the leader marks a node whose lag is far above the others' (`leader::slow_nodes`). Steady delay is
//! reported apart, since distance is no fault. A mere trace of loss or jitter counts if this node's images are slowed
//! down, too. See `docs/design/failures.md#bad-paths`.

use std::time::Duration;

use proto::ids::NodeId;
use proto::paths::{PacketCounts, PathEvidence};
use proto::ring::Ring;
use proto::time::{Timestamp, micros};

use super::path_history::{PathHistory, PathLoss, PathSample, PeerReport};
use super::port::PortRates;
use super::slowdown::{Conditions, Slowdown};
use crate::io::limits::{FAR_DELAY, LAG_MIN, NETWORK_LAG, SLOW_LAG};
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;
use crate::io::traffic::{CoreTraffic, PathQueue};

/// The most paths that are followed.
const PATHS_MAX: usize = 64;
/// This loss counts as `SLOW_LAG`. Each lost packet that no other follows costs a timeout of 200 ms.
const SLOW_LOSS_PER_MILLE: u32 = 20;
/// The paths of one bad node differ by up to this factor, by chance and since TCP's order hides jitter on busy ones.
const PATHS_DIFFER_FACTOR: u16 = 4;
/// A quiet path loses so few packets that by chance it may show one part in this many of their share.
const LOSS_CHANCE_FACTOR: u16 = 2;
/// The least `PathHistory::unsteadiness` that is a trace of a fault.
const TRACE_JITTER: Duration = Duration::from_millis(3);
/// The lag of a trace that slows no images down. It marks nobody, but shows that another node's trace is not unusual.
const TRACE_LAG: Duration = LAG_MIN.saturating_add(Duration::from_millis(1));
/// Paths are probed for this long after images were slowed down.
const PROBING_TIME: Duration = Duration::from_secs(10);
/// A round trip that has grown by this much may include the queue of a port.
const QUEUE_DELAY: Duration = Duration::from_millis(5);
/// From this many bytes a second on, a port's queue overflows before it shows in the round trip.
const FAST_RATE: u64 = 10_000_000;
/// A port counts as full for this long, since a ping may slip through between two bursts.
const FULL_TIME: Duration = Duration::from_secs(2);
/// How long a queue or a slowdown counts against a node that is marked. They show only with images, and each new try
/// delays senders.
const QUEUE_MEMORY: Duration = Duration::from_secs(30);
/// Two outages within this time count, for twice the time between them.
const OUTAGES_APART_MAX: Duration = Duration::from_secs(60);
/// They count for at least this long.
const FLAPPING_TIME_MIN: Duration = Duration::from_secs(10);

/// What most of this node's paths show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PathVerdict {
    pub delay: Duration,
    /// The part of `delay` that is new, and may be a queue.
    pub added_delay: Duration,
    pub jitter: Duration,
    pub loss_per_mille: u16,
    pub is_starved: bool,
    pub is_flapping: bool,
    /// What most paths show of a fault, however little.
    pub trace: Option<FaultTrace>,
    /// The trace that was there while images were slowed down.
    pub harm: Option<FaultTrace>,
}

/// A sign of a fault that need not suffice for a mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultTrace {
    Loss { per_mille: u16 },
    Jitter(Duration),
}

/// The paths of this node, and its port.
#[derive(Debug, Default)]
pub(crate) struct PathQuality {
    /// The traffic of all cores since the last sample.
    gathered: CoreTraffic,
    sampled_at: Option<Timestamp>,
    port: PortRates,
    paths: SmallMap<NodeId, PathHistory>,
    slowdown: Slowdown,
    probing_until: Timestamp,
    full_until: Timestamp,
    /// The last verdict that showed a queue or harm, and when that was.
    last_queue: Option<(PathVerdict, Timestamp)>,
    is_out: bool,
    last_outage_at: Option<Timestamp>,
    flapping_until: Timestamp,
}

impl PathVerdict {
    /// The lag that stands for it. Distance is no part of that.
    pub fn lag(&self) -> Duration {
        if self.is_starved || self.is_flapping {
            return NETWORK_LAG;
        }
        let trace_lag = match (self.harm, self.trace) {
            (Some(_), _) => SLOW_LAG,
            (None, Some(_)) => TRACE_LAG,
            (None, None) => Duration::ZERO,
        };
        self.added_delay.max(self.jitter).max(self.loss_lag()).max(trace_lag)
    }

    /// The measures that suffice for a mark.
    pub fn evidence(&self) -> PathEvidence {
        let mut evidence = PathEvidence::default();
        match self.harm {
            Some(FaultTrace::Loss { per_mille }) => evidence.loss_per_mille = per_mille,
            Some(FaultTrace::Jitter(jitter)) => evidence.jitter_us = micros(jitter),
            None => {}
        }
        if self.loss_lag() >= SLOW_LAG {
            evidence.loss_per_mille = self.loss_per_mille;
        }
        if self.jitter >= SLOW_LAG {
            evidence.jitter_us = micros(self.jitter);
        }
        if self.added_delay >= SLOW_LAG {
            evidence.added_delay_us = micros(self.added_delay);
        }
        evidence
    }

    fn loss_lag(&self) -> Duration {
        SLOW_LAG * u32::from(self.loss_per_mille) / SLOW_LOSS_PER_MILLE
    }
}

impl PathQuality {
    /// Adds a core's traffic.
    pub fn add(&mut self, traffic: CoreTraffic) {
        self.gathered += traffic;
    }

    pub fn on_pong(&mut self, from: NodeId, report: PeerReport) {
        if let Some(path) = self.paths.get_mut(&from) {
            path.on_pong(report);
        }
    }

    /// What a pong tells `to`.
    pub fn report_for(&self, to: NodeId, now: Timestamp) -> PeerReport {
        let packets = self.paths.get(&to).map_or(PacketCounts::default(), PathHistory::sent);
        PeerReport { peaks: self.port.peaks(), is_port_full: now < self.full_until, packets, delay: self.delay() }
    }

    /// The queue on each path.
    pub fn queues(&self) -> impl Iterator<Item = (NodeId, PathQueue)> {
        self.paths.iter().map(|(node, path)| (*node, path.queue()))
    }

    /// The paths that need more packets: another one loses some, or images are slowed down, and only they can show who
    /// is at fault.
    pub(super) fn paths_to_probe(&self, now: Timestamp, ring: &Ring, me: NodeId) -> Vec<NodeId> {
        let is_unmarked = |node: NodeId| ring.member(node).is_some_and(|member| !member.slow);
        let is_lossy = |loss: PathLoss| loss.is_lasting && u32::from(loss.per_mille) >= SLOW_LOSS_PER_MILLE / 2;
        let unmarked = || self.paths.iter().filter(|(node, _)| is_unmarked(**node));
        let is_suspect = now < self.probing_until || unmarked().any(|(_, path)| is_lossy(path.loss()));
        if !is_unmarked(me) || !is_suspect {
            return Vec::new();
        }
        unmarked().filter(|(_, path)| path.is_sparse()).map(|(node, _)| *node).collect()
    }

    /// This node fills its own port for the moment, whatever its rate says.
    pub fn on_port_full(&mut self, now: Timestamp) {
        self.full_until = now + FULL_TIME;
    }

    /// Takes a sample, and judges; call it every `REPORT_INTERVAL`. `pings` has the latest round trips.
    pub(super) fn sample(
        &mut self,
        now: Timestamp,
        ring: &Ring,
        me: NodeId,
        pings: &[(NodeId, Duration)],
    ) -> PathVerdict {
        let traffic = std::mem::take(&mut self.gathered);
        let Some(since) = self.sampled_at.replace(now) else { return PathVerdict::default() };
        self.port.add(now - since, traffic.bytes, ring.member(me).is_some_and(|member| member.is_avoided()));
        self.choose_paths(&traffic, ring, me);
        let mut samples = Vec::new();
        for (node, path) in self.paths.iter_mut() {
            let is_queued = traffic.queued.contains(node);
            let is_slow = self.port.is_far_below(self.port.peaks())
                || self.port.is_far_below(path.peer().peaks) && !Mutant::PortUncompared.is_planted();
            let sample = PathSample {
                tcp: traffic.tcp.get(node).copied(),
                ping: pings.iter().find(|(pinged, _)| pinged == node).map(|(_, round_trip)| *round_trip),
                has_images: is_queued || traffic.active.contains(node),
                is_queued,
                is_starved: is_queued && (is_slow || Mutant::BusyPortIsSlow.is_planted()),
            };
            path.observe(&sample);
            samples.push(sample);
        }
        let is_busy = self.is_busy();
        let has_queue = self.of_most(PathHistory::queue_delay).map(|delay| delay >= QUEUE_DELAY);
        // A fast port's queue is too short to show.
        if has_queue != Some(false) || self.port.rate() >= FAST_RATE {
            self.port.on_queue();
        }
        if is_busy && has_queue == Some(true) {
            self.on_port_full(now);
        }
        let may_be_full = now < self.full_until || is_busy && self.port.rate() >= FAST_RATE;
        let is_full = may_be_full && !Mutant::BusyPortIsSlow.is_planted();
        for (path, sample) in self.paths.values_mut().zip(samples) {
            path.record(sample, is_full);
        }
        // A delay that outlasts the images is distance.
        let has_images = self.paths.values().any(PathHistory::has_images);
        if !has_images {
            self.paths.values_mut().for_each(PathHistory::rebase);
        }
        self.count_outages(now);
        let mut verdict = self.judge(now);
        let harm = self.judge_images(now, &traffic, &verdict);
        // Harm is remembered, since it shows only with images. A fault that the paths show can be seen to end.
        if verdict.lag() < SLOW_LAG {
            verdict.harm = harm;
        }
        let is_distance = !has_images && verdict.delay >= SLOW_LAG;
        self.remember_queue(now, verdict, ring.member(me).is_some_and(|member| member.slow), is_distance)
    }

    /// Follows the paths that are in use. A very bad one makes a node count as down now and then, so that alone does not
    /// end its history.
    fn choose_paths(&mut self, traffic: &CoreTraffic, ring: &Ring, me: NodeId) {
        let is_up = |node: NodeId| ring.member(node).is_some_and(|member| member.up);
        self.paths.retain(|node, path| (is_up(*node) || path.is_alive()) && !path.is_unused());
        for &node in traffic.tcp.keys().chain(&traffic.active).chain(&traffic.queued) {
            if node != me && is_up(node) && self.paths.len() < PATHS_MAX {
                self.paths.entry(node).or_default();
            }
        }
    }

    /// Whether this node's port carries about as much as ever, and at least half as much as those of the others have.
    fn is_busy(&self) -> bool {
        let is_outdone = self.of_most(|path| Some(self.port.is_below_half_of(path.peer().peaks))) == Some(true);
        self.port.is_near_peak() && !is_outdone
    }

    /// One outage is no reason to expect another. Each return gives a node inboxes and images, and each loss then
    /// delays them.
    fn count_outages(&mut self, now: Timestamp) {
        if self.is_out {
            // Paths come and go meanwhile, so only acknowledgements end an outage.
            self.is_out = self.of_most(|path| Some(path.is_acknowledged())) != Some(true);
            return;
        }
        self.is_out = self.of_most(|path| Some(path.is_out())) == Some(true);
        if self.is_out
            && let Some(before) = self.last_outage_at.replace(now)
            && now - before <= OUTAGES_APART_MAX
        {
            self.flapping_until = self.flapping_until.max(now + FLAPPING_TIME_MIN.max(2 * (now - before)));
        }
    }

    /// Both ends of a single path report its delay, so neither stands out, and neither passes for near.
    fn delay(&self) -> Duration {
        self.of_most(PathHistory::delay)
            .or_else(|| self.paths.values().find_map(PathHistory::delay))
            .unwrap_or_default()
    }

    fn judge(&self, now: Timestamp) -> PathVerdict {
        // Loss that may be chance marks nobody, but it still shows that another node's is not unusual.
        let loss_of = |path: &PathHistory| {
            let loss = path.loss();
            Some(if loss.is_lasting { loss.per_mille } else { loss.per_mille.min(SLOW_LOSS_PER_MILLE as u16 - 1) })
        };
        let delay = self.delay();
        // A fault costs more on a long path, so there the worst one counts.
        let factor = if delay >= FAR_DELAY { PATHS_DIFFER_FACTOR } else { 1 };
        let jitter = self.of_worst(PathHistory::jitter, |most| most.saturating_mul(factor.into()));
        let loss = self.of_worst(loss_of, |most| most.saturating_mul(factor.max(LOSS_CHANCE_FACTOR)));
        PathVerdict {
            delay,
            added_delay: self.of_most(PathHistory::added_delay).unwrap_or_default(),
            jitter: jitter.unwrap_or_default(),
            loss_per_mille: loss.filter(|_| !Mutant::LossUnjudged.is_planted()).unwrap_or(0),
            is_starved: self.of_most(PathHistory::is_starved) == Some(true) && !Mutant::PortUnjudged.is_planted(),
            is_flapping: now < self.flapping_until && !Mutant::FlapsUnjudged.is_planted(),
            trace: self.trace(),
            harm: None,
        }
    }

    /// The loss or jitter that most paths share. If one path is far worse than they are, its other end is at fault.
    fn trace(&self) -> Option<FaultTrace> {
        let per_mille = self.of_most(|path| Some(path.loss().per_mille))?;
        let worst = self.paths.values().map(PathHistory::loss).max()?;
        let is_shared = per_mille > 0 && per_mille * PATHS_DIFFER_FACTOR >= worst.per_mille;
        if is_shared && worst.is_lasting && !Mutant::LossUnjudged.is_planted() {
            return Some(FaultTrace::Loss { per_mille });
        }
        let jitter = self.of_most(|path| Some(path.unsteadiness()))?;
        let worst = self.paths.values().map(PathHistory::unsteadiness).max()?;
        let is_shared = jitter * PATHS_DIFFER_FACTOR.into() >= worst;
        if is_shared && jitter >= TRACE_JITTER { Some(FaultTrace::Jitter(jitter)) } else { None }
    }

    /// Times the images of a sample. Returns the verdict's trace if they are slowed down.
    fn judge_images(&mut self, now: Timestamp, traffic: &CoreTraffic, verdict: &PathVerdict) -> Option<FaultTrace> {
        let is_slowed = self.slowdown.is_unexplained(self.port.unqueued_load());
        if is_slowed {
            self.probing_until = now + PROBING_TIME;
        }
        let harm = if is_slowed { verdict.trace } else { None };
        let conditions = Conditions { load: self.port.load(), round_trip: verdict.delay };
        self.slowdown.add(&traffic.accepted, conditions, harm.is_none());
        harm
    }

    /// Adds the last harm to the verdict of a node that `is_marked`, and the last queue unless its delay `is_distance`.
    fn remember_queue(
        &mut self,
        now: Timestamp,
        verdict: PathVerdict,
        is_marked: bool,
        is_distance: bool,
    ) -> PathVerdict {
        self.last_queue = self.last_queue.filter(|(_, seen_at)| is_marked && now < *seen_at + QUEUE_MEMORY);
        if is_distance && let Some((last, _)) = &mut self.last_queue {
            *last = PathVerdict { harm: last.harm, ..PathVerdict::default() };
        }
        let last = self.last_queue.map(|(last, _)| last).unwrap_or_default();
        let joined = PathVerdict {
            is_starved: verdict.is_starved || last.is_starved,
            added_delay: verdict.added_delay.max(last.added_delay),
            harm: verdict.harm.or(last.harm),
            ..verdict
        };
        if verdict.is_starved || verdict.added_delay >= SLOW_LAG || verdict.harm.is_some() {
            self.last_queue = Some((joined, now));
        }
        joined
    }

    /// The value of the worst path, as far as `limit` allows beside that of most paths.
    fn of_worst<T: Ord + Copy>(
        &self,
        measure: impl Fn(&PathHistory) -> Option<T>,
        limit: impl Fn(T) -> T,
    ) -> Option<T> {
        Some(self.paths.values().filter_map(&measure).max()?.min(limit(self.of_most(&measure)?)))
    }

    /// The highest value that more than half of the paths with one reach. One path cannot tell which end is at fault.
    fn of_most<T: Ord + Copy>(&self, measure: impl Fn(&PathHistory) -> Option<T>) -> Option<T> {
        let mut values = Vec::from_iter(self.paths.values().filter_map(measure));
        values.sort_unstable();
        if values.len() < 2 { None } else { Some(values[(values.len() - 1) / 2]) }
    }
}

#[cfg(test)]
#[path = "path_quality_test.rs"]
mod tests;
