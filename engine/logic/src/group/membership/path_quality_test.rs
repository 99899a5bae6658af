use proto::ids::RingEpoch;
use proto::ring::Member;

use super::super::port::PeakRates;
use super::*;
use crate::io::limits::REPORT_INTERVAL;
use crate::io::traffic::{NetworkBytes, TcpSample};

/// What a path shows in each sample.
#[derive(Clone, Copy, Default)]
struct Path {
    round_trip_ms: u64,
    /// Added to every second ping.
    late_ms: u64,
    /// Added to every second round trip, also to TCP's.
    queue_ms: u64,
    lost_of_50: u64,
    /// It loses packets only in every fourth sample.
    loses_rarely: bool,
    /// What an image takes, at the first path.
    image_ms: u64,
    /// The peer reports the loss.
    is_incoming: bool,
    has_images: bool,
    is_queued: bool,
    is_cut: bool,
    is_peer_full: bool,
    peer_peak_kb: u64,
    peer_delay_ms: u64,
}

const GOOD: Path = Path {
    round_trip_ms: 1,
    late_ms: 0,
    queue_ms: 0,
    lost_of_50: 0,
    loses_rarely: false,
    image_ms: 5,
    is_incoming: false,
    has_images: true,
    is_queued: false,
    is_cut: false,
    is_peer_full: false,
    peer_peak_kb: 0,
    peer_delay_ms: 0,
};
const QUEUED: Path = Path { is_queued: true, ..GOOD };
const LOSSY: Path = Path { lost_of_50: 3, ..GOOD };
const FAR: Path = Path { round_trip_ms: 80, ..GOOD };
const CUT: Path = Path { is_cut: true, ..GOOD };

/// Seconds, the kB a second that arrive from clients and from nodes, and the paths.
type Phase<'a> = (u64, (u64, u64), &'a [Path]);

const USUAL: Phase<'_> = (5, (800, 800), &[GOOD; 2]);

/// Everything that was found at any time.
fn findings(phases: &[Phase<'_>]) -> String {
    let count = phases.iter().map(|phase| phase.2.len()).max().unwrap() as u64;
    let ring = Ring::new(RingEpoch(1), (1..=count + 1).map(NodeId).map(Member::new).collect());
    let mut quality = PathQuality::default();
    let mut incoming = vec![PacketCounts::default(); count as usize];
    let mut now = Timestamp::ZERO;
    let mut found = std::collections::BTreeSet::new();
    for &(seconds, (clients, nodes), paths) in phases {
        for step in 0..2 * seconds {
            let bytes = NetworkBytes { received: 500 * (clients + nodes), from_nodes: 500 * nodes, sent: 0 };
            let mut traffic = CoreTraffic { bytes, ..CoreTraffic::default() };
            traffic.accepted.add(40_000, Duration::from_millis(paths[0].image_ms));
            let mut pings = Vec::new();
            for ((node, path), incoming) in (2..).map(NodeId).zip(paths).zip(&mut incoming) {
                let lost = if path.loses_rarely && step % 4 > 0 { 0 } else { path.lost_of_50 };
                let counts = |is_hit: bool| PacketCounts { sent: 50, lost: lost * u64::from(is_hit) };
                let round_trip = Duration::from_millis(path.round_trip_ms + step % 2 * path.queue_ms);
                let packets = counts(!path.is_incoming);
                traffic.add_tcp(
                    node,
                    TcpSample { packets, round_trip, is_acknowledged: !path.is_cut, is_silent: path.is_cut },
                );
                traffic.active.extend(path.has_images.then_some(node));
                traffic.queued.extend(path.is_queued.then_some(node));
                pings.push((node, round_trip + Duration::from_millis(step % 2 * path.late_ms)));
                *incoming += counts(path.is_incoming);
                let peaks = PeakRates { all: 1000 * path.peer_peak_kb, from_nodes: 500 * path.peer_peak_kb };
                let delay = Duration::from_millis(path.peer_delay_ms);
                quality.on_pong(node, PeerReport { peaks, is_port_full: path.is_peer_full, packets: *incoming, delay });
            }
            quality.add(traffic);
            now += REPORT_INTERVAL;
            let verdict = quality.sample(now, &ring, NodeId(1), &pings);
            let evidence = verdict.evidence();
            let all = [
                ("delayed", evidence.added_delay_us > 0),
                ("far", verdict.delay >= FAR_DELAY),
                ("flapping", verdict.is_flapping),
                ("jitter", evidence.jitter_us > 0),
                ("loss", evidence.loss_per_mille > 0),
                ("starved", verdict.is_starved),
            ];
            found.extend(all.into_iter().filter(|(_, is_found)| *is_found).map(|(name, _)| name));
        }
    }
    Vec::from_iter(found).join(", ")
}

#[test]
fn loss_counts_on_most_paths_in_either_direction() {
    let after_usual = |seconds, paths: &[Path]| findings(&[USUAL, (seconds, (800, 800), paths), USUAL]);
    assert_eq!(after_usual(6, &[LOSSY, LOSSY]), "loss");
    assert_eq!(after_usual(6, &[LOSSY, Path { is_incoming: true, ..LOSSY }]), "loss");
    assert_eq!(after_usual(6, &[LOSSY, LOSSY, LOSSY, GOOD]), "loss");
    assert_eq!(after_usual(30, &[LOSSY, GOOD]), "", "another node loses them");
    assert_eq!(after_usual(30, &[LOSSY, LOSSY, GOOD, GOOD]), "", "two others of five do");
    assert_eq!(after_usual(2, &[Path { lost_of_50: 40, ..GOOD }; 2]), "", "one burst");
    assert_eq!(findings(&[(30, (0, 1), &[LOSSY])]), "", "either end may be at fault");
}

#[test]
fn worst_path_of_a_far_node_counts_if_the_others_show_a_trace_of_the_same() {
    let idle = |paths: &[Path]| findings(&[(20, (0, 1), paths)]);
    let unsteady = |late_ms, path| Path { late_ms, ..path };
    assert_eq!(idle(&[unsteady(60, FAR), unsteady(10, FAR)]), "far, jitter");
    assert_eq!(idle(&[unsteady(60, FAR), FAR]), "far", "the other end is at fault");
    assert_eq!(idle(&[Path { lost_of_50: 3, ..FAR }, FAR]), "far");
}

#[test]
fn trace_of_a_fault_counts_while_images_are_slowed_down() {
    let after_usual = |paths: &[Path]| findings(&[USUAL, (15, (800, 800), paths)]);
    let slowed = |path: Path| Path { image_ms: path.round_trip_ms + 40, ..path };
    let unsteady = Path { queue_ms: 8, ..GOOD };
    let lossy = Path { lost_of_50: 1, loses_rarely: true, ..GOOD };
    assert_eq!(after_usual(&[slowed(unsteady), unsteady]), "jitter");
    assert_eq!(after_usual(&[slowed(lossy), lossy]), "loss");
    assert_eq!(after_usual(&[unsteady; 2]), "", "it does no harm");
    assert_eq!(after_usual(&[lossy; 2]), "", "it does no harm");
    assert_eq!(after_usual(&[slowed(GOOD), GOOD]), "", "the paths are not the cause");
    assert_eq!(after_usual(&[slowed(lossy), GOOD]), "", "the other end is at fault");
    assert_eq!(after_usual(&[slowed(lossy), LOSSY]), "", "the end of the far worse path is");
    assert_eq!(after_usual(&[slowed(Path { is_peer_full: true, ..unsteady }), unsteady]), "");
    let far = Path { round_trip_ms: 80, ..lossy };
    let idle = (9, (0, 1), &[Path { has_images: false, image_ms: 85, ..FAR }; 2][..]);
    let calm = (9, (800, 800), &[Path { image_ms: 85, ..FAR }; 2][..]);
    let after_calm = |paths: &[Path]| findings(&[calm, idle, (15, (800, 800), paths)]);
    assert_eq!(after_calm(&[slowed(far), far]), "far, loss");
    assert_eq!(after_calm(&[Path { image_ms: 85, ..far }, far]), "far", "the round trip is no harm");
}

#[test]
fn slowdown_that_load_or_one_stall_explains_does_not_count() {
    let unsteady = [Path { queue_ms: 8, ..GOOD }; 2];
    let slowed = unsteady.map(|path| Path { image_ms: 40, ..path });
    assert_eq!(findings(&[USUAL, (300, (1100, 1100), &slowed)]), "", "the load has grown");
    assert_eq!(findings(&[(60, (800, 800), &slowed)]), "", "it has always been so");
    let full = |image_ms| [Path { image_ms, round_trip_ms: 20, ..unsteady[0] }; 2];
    let crowded = findings(&[(1, (0, 1), &[GOOD; 2]), (9, (800, 800), &full(40)), (30, (800, 800), &full(400))]);
    assert_eq!(crowded, "", "the port was full before");
    let stalled = unsteady.map(|path| Path { image_ms: 2000, ..path });
    let mut slowdown = Slowdown::default();
    for path in [unsteady[0]; 10].iter().chain(&stalled[..1]).chain(&[unsteady[0]; 10]) {
        let mut traffic = CoreTraffic::default();
        traffic.accepted.add(40_000, Duration::from_millis(path.image_ms));
        slowdown.add(&traffic.accepted, Conditions { load: 1000, round_trip: Duration::ZERO }, true);
        assert!(!slowdown.is_unexplained(1000), "one stall counts");
    }
}

#[test]
fn full_port_at_either_end_explains_delay_and_loss() {
    let overflowing = Path { is_queued: true, lost_of_50: 5, late_ms: 60, ..FAR };
    assert_eq!(findings(&[USUAL, (60, (800, 800), &[overflowing; 2]), (9, (0, 1), &[GOOD; 2])]), "");
    let after =
        |before: Path, rate| findings(&[(1, (0, 1), &[GOOD; 2]), (9, (800, 800), &[before; 2]), (20, rate, &[FAR; 2])]);
    assert_eq!(after(FAR, (650, 650)), "", "it has never carried more without a queue");
    assert_eq!(after(GOOD, (650, 650)), "far", "it has");
    let hopeless = Path { lost_of_50: 10, ..overflowing };
    assert_eq!(findings(&[USUAL, (60, (800, 800), &[hopeless; 2])]), "loss");
    let at_peer = Path { is_peer_full: true, is_queued: false, ..overflowing };
    assert_eq!(findings(&[USUAL, (60, (0, 1), &[at_peer; 2])]), "");
    assert_eq!(findings(&[USUAL, (60, (90_000, 9000), &[LOSSY; 2])]), "", "a fast port has a short queue");
    assert_eq!(
        findings(&[USUAL, (9, (400, 400), &[overflowing; 2])]),
        "delayed, far, jitter, loss",
        "it has carried more"
    );
}

#[test]
fn delay_is_distance_unless_images_may_cause_it() {
    assert_eq!(findings(&[USUAL, (9, (400, 400), &[FAR; 2])]), "far");
    assert_eq!(findings(&[USUAL, (9, (400, 400), &[Path { late_ms: 20, ..FAR }; 2])]), "delayed, far");
    assert_eq!(findings(&[USUAL, (9, (400, 400), &[Path { is_queued: true, ..FAR }; 2])]), "delayed, far");
    assert_eq!(findings(&[USUAL, (9, (400, 400), &[Path { lost_of_50: 1, ..FAR }; 2])]), "delayed, far");
    let like_all = Path { is_queued: true, peer_delay_ms: 70, ..FAR };
    assert_eq!(findings(&[USUAL, (9, (400, 400), &[like_all; 2])]), "far", "all paths have grown");
    let idle = Path { has_images: false, ..FAR };
    let idle_near = Path { has_images: false, ..GOOD };
    assert_eq!(findings(&[(9, (0, 1), &[idle_near; 2]), (9, (0, 1), &[idle; 2]), (9, (9, 9), &[FAR; 2])]), "far");
    assert_eq!(findings(&[(9, (800, 800), &[FAR; 2])]), "far", "it always was");
    assert_eq!(findings(&[USUAL, (9, (400, 400), &[FAR, GOOD])]), "");
    assert_eq!(findings(&[USUAL, (9, (400, 400), &[Path { late_ms: 500, ..GOOD }; 2])]), "", "a process is busy");
}

#[test]
fn images_are_starved_if_they_queue_with_most_peers_far_below_the_peak() {
    let idle = Path { has_images: false, ..GOOD };
    assert_eq!(findings(&[USUAL, (4, (100, 150), &[QUEUED; 2])]), "starved");
    assert_eq!(findings(&[USUAL, (4, (100, 150), &[QUEUED, QUEUED, idle, idle])]), "starved");
    assert_eq!(findings(&[USUAL, (9, (800, 700), &[QUEUED; 2])]), "", "it is busy");
    assert_eq!(findings(&[USUAL, (9, (100, 150), &[QUEUED, GOOD])]), "", "another node is slow");
    assert_eq!(findings(&[USUAL, (9, (100, 150), &[QUEUED, QUEUED, GOOD, GOOD, GOOD])]), "", "two others are");
    assert_eq!(findings(&[USUAL, (1, (800, 800), &[QUEUED; 2]), (9, (0, 0), &[idle; 2])]), "", "a burst has ended");
    let phases = [(1, (0, 1), &[idle; 2][..]), (2, (90_000, 200), &[QUEUED; 2]), (9, (100, 200), &[QUEUED; 2])];
    assert_eq!(findings(&phases), "", "only its clients are fast");
    assert_eq!(findings(&[(5, (800, 800), &[FAR; 2]), (9, (100, 150), &[Path { is_queued: true, ..FAR }; 2])]), "far");
}

#[test]
fn port_without_a_peak_is_compared_with_most_of_its_peers() {
    let beside = |peaks: [u64; 2]| {
        let paths = peaks.map(|peer_peak_kb| Path { peer_peak_kb, ..QUEUED });
        findings(&[(1, (0, 1), &[GOOD; 2]), (9, (100, 150), &paths)])
    };
    assert_eq!(beside([1600, 1600]), "starved");
    assert_eq!(beside([300, 300]), "", "all ports are thin");
    assert_eq!(beside([1600, 300]), "", "one is faster");
    assert_eq!(beside([0, 0]), "", "they are older");
    let delayed_beside = |peer_peak_kb| {
        let paths = [Path { peer_peak_kb, is_queued: true, ..FAR }; 2];
        findings(&[(1, (0, 1), &[GOOD; 2]), (9, (100, 150), &paths)])
    };
    assert_eq!(delayed_beside(600), "delayed, far");
    assert_eq!(delayed_beside(400), "", "it is busy");
}

#[test]
fn only_two_outages_within_a_minute_count() {
    let out = (4, (0, 0), &[Path { lost_of_50: 50, ..CUT }; 2][..]);
    let well = |seconds| (seconds, (0, 1), &[GOOD; 2][..]);
    assert_eq!(findings(&[USUAL, out, well(6), out]), "flapping");
    assert_eq!(findings(&[USUAL, out, well(70), out]), "");
    assert_eq!(findings(&[USUAL, out, out, out, well(30)]), "", "one long outage");
    let half_back = (4, (0, 1), &[CUT, GOOD][..]);
    assert_eq!(findings(&[USUAL, out, half_back, out]), "", "it never ended");
    let of_first = (4, (0, 1), &[CUT, GOOD][..]);
    let of_second = (4, (0, 1), &[GOOD, CUT][..]);
    assert_eq!(findings(&[USUAL, of_first, of_second, of_first, of_second]), "", "the others fail in turn");
}
