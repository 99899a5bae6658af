//! `bench placement`: how evenly the ring spreads clients over nodes, what moves when one is lost, and what a change costs.

use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use hdrhistogram::Histogram;
use logic::group::state::State;
use logic::io::events::{Caller, ConnId, CoreNote, Effect, Input, Now, View};
use logic::shard::Shard;
use proto::client::{ClientRequest, CoreSelector};
use proto::cluster_change::SeatChange;
use proto::ids::{ClusterId, CoreId, InboxSeq, Incarnation, LogIndex, NodeId};
use proto::record::{Record, RecordBody};
use proto::ring::{Member, Ring};
use proto::time::{Timestamp, WallTime};
use proto::versions::Version;

use crate::failure::BenchError;
use crate::harness::shard::{self, ADDRESS, CORES};
use crate::report::numbers::{histogram, measured_us, print_table, record, shown};

/// Names whose look-up is measured, few enough to stay in the cache of the CPU.
const SAMPLE: u64 = 4096;
const LOST: NodeId = NodeId(7);

/// `bench placement`. Computed, without a cluster.
#[derive(Args, Debug)]
pub struct PlacementArguments {
    /// Nodes of the cluster.
    #[arg(long, default_value_t = 1000, value_name = "N", value_parser = clap::value_parser!(u64).range(8..=3000))]
    nodes: u64,
    /// Clients to place.
    #[arg(long, default_value_t = 10_000_000, value_name = "N")]
    clients: u64,
    /// Receivers connected to the core that is measured.
    #[arg(long, default_value_t = 10_000, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=16_384))]
    receivers: u64,
}

/// Places the clients on rings of equal and of different nodes, then measures changes.
pub fn run(arguments: &PlacementArguments) -> Result<(), BenchError> {
    let nodes = arguments.nodes;
    let mut rows = Vec::new();
    for (what, weight_max) in [("equal nodes", 1), ("weights 1 to 4", 4)] {
        let ring = ring(nodes, weight_max);
        let without = ring.with(ring.epoch(), Member { up: false, ..member(LOST.0, weight_max) });
        let mut counts = vec![0u64; nodes as usize + 1];
        let mut moved = 0u64;
        let mut wrong = 0u64;
        for number in 0..arguments.clients {
            let name = client(number);
            let home = ring.home(&name).ok_or("a ring without a home")?.node;
            counts[home.0 as usize] += 1;
            if without.home(&name).map(|home| home.node) != Some(home) {
                moved += 1;
                wrong += u64::from(home != LOST);
            }
        }
        let load = ring.shares().map(|(node, share)| {
            let fair = share * arguments.clients as f64;
            counts[node.0 as usize] as f64 / fair.max(1.0)
        });
        rows.push(vec![
            what.to_owned(),
            format!("{:.3}", load.fold(0.0, f64::max)),
            format!("{moved}"),
            format!("{wrong}"),
            format!("{:.0}", look_up_nanos(&ring)),
        ]);
        if wrong > 0 {
            return Err(BenchError::Check(format!("{wrong} clients of other nodes moved when node {LOST} was lost")));
        }
    }
    say!("{} clients on {nodes} nodes:\n", arguments.clients);
    print_table(&["", "most loaded / fair", "moved when one is lost", "of others", "look-up ns"], rows);
    say!("\nHow long a change holds a core:\n");
    print_table(&["", "steps", "p50 us", "p99 us", "max us"], changes(nodes, arguments.receivers)?);
    Ok(())
}

fn client(number: u64) -> String {
    format!("receiver-{number}")
}

fn member(node: u64, weight_max: u8) -> Member {
    Member {
        weight: (node % u64::from(weight_max)) as u8 + 1,
        cores: CORES,
        voter: node <= 7,
        client_address: format!("10.0.{}.{}:7401", node / 256, node % 256),
        peer_address: format!("10.0.{}.{}:7402", node / 256, node % 256),
        ..Member::new(NodeId(node))
    }
}

fn ring(nodes: u64, weight_max: u8) -> Ring {
    Ring::new(Default::default(), (1..=nodes).map(|node| member(node, weight_max)).collect())
}

/// The best of some rounds: everything else is the machine's.
fn look_up_nanos(ring: &Ring) -> f64 {
    let names: Vec<String> = (0..SAMPLE).map(client).collect();
    let round = |_| {
        let start = Instant::now();
        for name in &names {
            black_box(ring.home(black_box(name)));
        }
        start.elapsed()
    };
    let best = (0..200).map(round).min().unwrap_or_default();
    best.as_nanos() as f64 / SAMPLE as f64
}

/// One row for the core with the replicated state, and one for a core with receivers, over the same changes.
fn changes(nodes: u64, receivers: u64) -> Result<Vec<Vec<String>>, BenchError> {
    let members = (1..=nodes).map(|node| member(node, 1)).collect();
    let mut state = State::default();
    let mut apply = |body| {
        let index = LogIndex(state.applied().0 + 1);
        let start = Instant::now();
        state.apply(index, &Record { time_ms: 1, behind_s: 0, body, by: None });
        let view = View { ring: state.ring().clone(), has_leader: true, ..View::default() };
        (start.elapsed(), Arc::new(view))
    };
    let (_, view) = apply(RecordBody::Genesis {
        cluster: ClusterId(1),
        members,
        copies: 2,
        image_bytes_max: 1 << 20,
        is_new: false,
    });
    let mut core = PlacementCore::new(&view, receivers)?;
    let mut applied = histogram();
    let mut looked = histogram();
    for round in 0..200u64 {
        let node = NodeId(2 + round / 4 % (nodes - 1));
        let client_address = String::new();
        let peer_address = String::new();
        let up = round % 4 == 1;
        let body = match round % 4 {
            0 | 1 => RecordBody::RingChange {
                node,
                incarnation: Incarnation(1),
                cores: CORES,
                up,
                client_address,
                peer_address,
                rejoin: None,
            },
            change => RecordBody::Seat(SeatChange { node, weight: Some(change as u8 % 2 + 1), zone: None }),
        };
        let (took, view) = apply(body);
        record(&mut applied, took);
        core.change(&view, &mut looked);
    }
    Ok(vec![row("record applied", &applied), row(&format!("core with {receivers} receivers"), &looked)])
}

fn row(what: &str, histogram: &Histogram<u64>) -> Vec<String> {
    let at = |percentile| shown(measured_us(histogram, percentile), 1);
    vec![what.to_owned(), histogram.len().to_string(), at(50.0), at(99.0), at(100.0)]
}

/// The second core of node 1: the first one has the replicated state.
struct PlacementCore {
    shard: Shard,
    effects: Vec<Effect>,
}

impl PlacementCore {
    /// With receivers whose home it is.
    fn new(view: &Arc<View>, receivers: u64) -> Result<PlacementCore, BenchError> {
        let mut effects = Vec::new();
        let shard = shard::start(NOW, &mut effects)?;
        let mut core = PlacementCore { shard, effects };
        core.step(Input::Core { from: CoreId(0), note: CoreNote::View(Arc::clone(view)) });
        let at_home = |name: &String| view.ring.home(name).is_some_and(|home| home.core_for(name) == ADDRESS);
        for (name, conn) in (0..).map(client).filter(at_home).zip(1..=receivers) {
            let conn = ConnId(conn);
            let target = CoreSelector::Client(name.clone());
            let hello = ClientRequest::Hello {
                version_min: Version::BASE.0,
                version_max: Version::CURRENT.0,
                cluster: ClusterId::UNKNOWN,
                target,
                credentials: Vec::new(),
            };
            core.step(Input::ClientOpened { conn, hello, caller: Caller::Anyone });
            let message = ClientRequest::OpenInbox { name, credit: 0, resume_seq: InboxSeq(0), resume_from: 0 };
            core.step(Input::Client { conn, message, body: None });
        }
        Ok(core)
    }

    fn step(&mut self, input: Input) -> Duration {
        self.effects.clear();
        let start = Instant::now();
        self.shard.step(NOW, input, &mut self.effects);
        start.elapsed()
    }

    /// Takes a new view, and goes on until every receiver was looked at. One in a thousand leaves for a node with a new seat.
    fn change(&mut self, view: &Arc<View>, steps: &mut Histogram<u64>) {
        let mut next = Some(CoreNote::View(Arc::clone(view)));
        while let Some(note) = next {
            record(steps, self.step(Input::Core { from: CoreId(0), note }));
            let has_more = |effect: &Effect| matches!(effect, Effect::Notify { note: CoreNote::RecheckHomes, .. });
            next = if self.effects.iter().any(has_more) { Some(CoreNote::RecheckHomes) } else { None };
        }
    }
}

const NOW: Now = Now { mono: Timestamp::from_micros(1), wall: WallTime::from_millis(1) };
