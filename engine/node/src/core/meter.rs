//! Measures the load of one core: its thread, its reads and writes, its connections, and where its images wait.
//!
//! Waits are sampled at each tick, which costs an image nothing. Each sample counts for the time since the last one.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use transport::{RawStream, ReaderGauge, SocketTraffic};

use logic::io::events::{ConnId, DriveId};
use logic::io::queues::QueueSample;
use proto::client::ClientReply;
use proto::counters::NodeCounters;
use proto::ids::{CoreId, NodeId};
use proto::limits::BLOCK_BYTES;
use proto::load::{CoreLoad, LoadCounters};
use proto::time::micros;

use crate::core::node_meter::NodeMeter;
use crate::limits::{BUSY_POLL, LOAD_INTERVAL, PROMPT_ARRIVAL};

/// One core's part of the `NodeMeter`.
pub(crate) struct CoreMeter {
    node: Arc<NodeMeter>,
    core: CoreId,
    /// For a polling core: the time of the polls that have found work. Its thread always runs.
    polled: Option<Cell<Duration>>,
    clients: RefCell<BTreeMap<ConnId, ClientMeter>>,
    /// The connections that bring images from other nodes, by their numbers.
    peers: RefCell<BTreeMap<u64, PeerMeter>>,
    /// The mean time to acceptance, in the last tick that had any.
    acceptance: Cell<Duration>,
    last: RefCell<LastTick>,
}

/// The times are those of the present period.
struct ClientMeter {
    stream: RawStream,
    gauge: ReaderGauge,
    /// Known from its first image on.
    round_trip: Option<Duration>,
    accepted_at: Option<Instant>,
    receiving_us: u64,
    congested_us: u64,
    full_us: u64,
}

struct PeerMeter {
    node: NodeId,
    gauge: ReaderGauge,
    /// In the present period.
    receiving_us: u64,
}

/// What a core knew at its last tick.
struct LastTick {
    at: Instant,
    thread: CoreLoad,
    counts: NodeCounters,
    // Only core 0 uses the others.
    reading_at: Instant,
    backlog: Option<u64>,
    round_trips_min: BTreeMap<NodeId, Duration>,
}

/// An operation on a disk. Reads and writes of chunks name their drive and their blocks.
#[derive(Clone, Copy)]
pub(crate) enum DiskWork {
    Write(DriveId, u32),
    Read(DriveId, u32),
    LogFlush,
}

/// Runs a function when it is dropped.
pub(crate) struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}

impl CoreMeter {
    /// Call it on the core's own thread.
    pub(crate) fn new(node: Arc<NodeMeter>, core: CoreId, polls: bool) -> CoreMeter {
        let now = Instant::now();
        let last = LastTick {
            at: now,
            thread: if polls { CoreLoad::default() } else { thread_times().unwrap_or_default() },
            counts: NodeCounters::default(),
            reading_at: now,
            backlog: None,
            round_trips_min: BTreeMap::new(),
        };
        let polled = polls.then(Cell::default);
        CoreMeter {
            node,
            core,
            polled,
            clients: RefCell::default(),
            peers: RefCell::default(),
            acceptance: Cell::default(),
            last: RefCell::new(last),
        }
    }

    /// Measures a client's connection, until the returned value is dropped.
    pub(crate) fn add_client(&self, conn: ConnId, stream: RawStream, gauge: ReaderGauge) -> OnDrop<impl Fn()> {
        let client = ClientMeter {
            stream,
            gauge,
            round_trip: None,
            accepted_at: None,
            receiving_us: 0,
            congested_us: 0,
            full_us: 0,
        };
        self.clients.borrow_mut().insert(conn, client);
        OnDrop(move || drop(self.clients.borrow_mut().remove(&conn)))
    }

    /// Measures a connection from another node, until the returned value is dropped.
    pub(crate) fn add_peer(&self, number: u64, node: NodeId, gauge: ReaderGauge) -> OnDrop<impl Fn() + use<'_>> {
        self.peers.borrow_mut().insert(number, PeerMeter { node, gauge, receiving_us: 0 });
        OnDrop(move || drop(self.peers.borrow_mut().remove(&number)))
    }

    /// Measures an operation on a disk, which ends when the returned value is dropped.
    pub(crate) fn begin(&self, work: DiskWork) -> OnDrop<impl Fn()> {
        let began = Instant::now();
        if let DiskWork::Write(drive, _) | DiskWork::Read(drive, _) = work {
            self.node.under_way(self.node.row_of(drive)).fetch_add(1, Ordering::Relaxed);
        }
        OnDrop(move || self.end(work, micros(began.elapsed())))
    }

    /// An image or a bundle has come from a sender.
    pub(crate) fn on_arrival(&self, conn: ConnId) {
        let mut clients = self.clients.borrow_mut();
        let Some(ClientMeter { stream, round_trip, accepted_at, .. }) = clients.get_mut(&conn) else { return };
        let round_trip = *round_trip.get_or_insert_with(|| stream.round_trip_min());
        // A sender that pauses only this briefly spends most of its time waiting for the cluster.
        let within = round_trip * 5 / 4 + PROMPT_ARRIVAL.max(self.acceptance.get() / 2);
        let counters = &mut self.node.period(self.core).counters;
        counters.arrivals += 1;
        if let Some(turnaround) = accepted_at.map(|at| at.elapsed()).filter(|turnaround| *turnaround <= within) {
            counters.prompt_arrivals += 1;
            counters.turnaround_us += micros(turnaround);
        }
    }

    /// Notes an acceptance, and adds the node's load to a status.
    pub(crate) fn on_reply(&self, conn: ConnId, reply: &mut ClientReply) {
        if let ClientReply::Status { condition: Some(condition), .. } = reply {
            condition.load = Some(Box::new(self.node.load()));
        } else if matches!(reply, ClientReply::Accepted { .. } | ClientReply::AcceptedBundle(_))
            && let Some(client) = self.clients.borrow_mut().get_mut(&conn)
        {
            client.accepted_at = Some(Instant::now());
        }
    }

    /// Counts bytes that have passed sockets.
    pub(crate) fn on_traffic(&self, traffic: SocketTraffic) {
        let counters = &mut self.node.period(self.core).counters;
        counters.bytes_from_clients += traffic.received - traffic.from_nodes;
        counters.bytes_to_clients += traffic.sent - traffic.to_nodes;
        counters.bytes_from_nodes += traffic.from_nodes;
        counters.bytes_to_nodes += traffic.to_nodes;
    }

    /// A polling core has looked for work, and done what it found.
    pub(crate) fn on_poll(&self, took: Duration) {
        if let Some(polled) = &self.polled
            && took >= BUSY_POLL
        {
            polled.update(|polled| polled + took);
        }
    }

    /// Takes a sample. `counts` are those of logic.
    pub(crate) fn on_tick(&self, queues: &QueueSample, counts: &NodeCounters) {
        let mut last = self.last.borrow_mut();
        let now = Instant::now();
        let passed_us = micros(now - std::mem::replace(&mut last.at, now));
        let thread = match &self.polled {
            Some(polled) => CoreLoad { running_us: micros(polled.get()), runnable_us: 0 },
            None => thread_times().unwrap_or(last.thread),
        };
        let mut period = self.node.period(self.core);
        let is_first = !std::mem::replace(&mut period.has_begun, true);
        let counters = &mut period.counters;
        let own = &mut counters.cores[usize::from(self.core.0)];
        own.running_us += thread.running_us.saturating_sub(last.thread.running_us);
        own.runnable_us += thread.runnable_us.saturating_sub(last.thread.runnable_us);
        last.thread = thread;
        counters.uploading_us += queues.uploading * passed_us;
        counters.storing_us += queues.storing * passed_us;
        counters.committing_us += queues.committing * passed_us;
        let accepted = counts.accepted_images - last.counts.accepted_images;
        if let Some(mean_us) = (counts.acceptance.sum_us - last.counts.acceptance.sum_us).checked_div(accepted) {
            self.acceptance.set(Duration::from_micros(mean_us));
        }
        last.count_images(counts, counters);
        self.sample_clients(queues, passed_us, is_first, counters);
        self.sample_peers(passed_us, is_first, counters);
        if self.core != CoreId(0) {
            return;
        }
        last.sample_cluster(queues, counters);
        for (drive, is_busy) in counters.drives.iter_mut().zip(self.node.busy_drives()) {
            drive.busy_us += if is_busy { passed_us } else { 0 };
        }
        drop(period);
        if now - last.reading_at >= LOAD_INTERVAL {
            self.node.take_reading(now - std::mem::replace(&mut last.reading_at, now));
        }
    }

    fn end(&self, work: DiskWork, took_us: u64) {
        let counters = &mut self.node.period(self.core).counters;
        let (DiskWork::Write(drive, blocks) | DiskWork::Read(drive, blocks)) = work else {
            counters.log_flushes += 1;
            counters.log_flush_us += took_us;
            return;
        };
        let row = self.node.row_of(drive);
        self.node.under_way(row).fetch_sub(1, Ordering::Relaxed);
        let drive = &mut counters.drives[row];
        let bytes = u64::from(blocks) * BLOCK_BYTES as u64;
        if matches!(work, DiskWork::Write(..)) {
            drive.writes += 1;
            drive.write_bytes += bytes;
            drive.write_us += took_us;
        } else {
            drive.reads += 1;
            drive.read_bytes += bytes;
            drive.read_us += took_us;
        }
    }

    /// Only the busiest connection counts. Of a thousand cameras, one is always in the middle of a frame.
    fn sample_clients(&self, queues: &QueueSample, passed_us: u64, is_first: bool, counters: &mut LoadCounters) {
        let mut clients = self.clients.borrow_mut();
        for client in clients.values_mut() {
            if is_first {
                client.receiving_us = 0;
                client.congested_us = 0;
                client.full_us = 0;
            }
            if client.round_trip.is_some() && client.gauge.is_waiting() {
                client.receiving_us += passed_us;
                counters.from_sender_us = counters.from_sender_us.max(client.receiving_us);
            }
        }
        for receiver in &queues.receivers {
            let Some(client) = clients.get_mut(&receiver.conn) else { continue };
            if client.stream.is_congested() {
                client.congested_us += passed_us;
                counters.to_receiver_us = counters.to_receiver_us.max(client.congested_us);
            }
            if receiver.is_full {
                client.full_us += passed_us;
                counters.receiver_full_us = counters.receiver_full_us.max(client.full_us);
            }
        }
    }

    fn sample_peers(&self, passed_us: u64, is_first: bool, counters: &mut LoadCounters) {
        for peer in self.peers.borrow_mut().values_mut() {
            if is_first {
                peer.receiving_us = 0;
            }
            if peer.gauge.is_waiting()
                && let Some(path) = counters.peer(peer.node)
            {
                peer.receiving_us += passed_us;
                path.receiving_us = path.receiving_us.max(peer.receiving_us);
            }
        }
    }
}

impl LastTick {
    fn count_images(&mut self, counts: &NodeCounters, counters: &mut LoadCounters) {
        counters.accepted_images += counts.accepted_images - self.counts.accepted_images;
        counters.accepted_bytes += counts.accepted_bytes - self.counts.accepted_bytes;
        counters.acceptance_us += counts.acceptance.sum_us - self.counts.acceptance.sum_us;
        counters.delivered_images += counts.delivered_images - self.counts.delivered_images;
        self.counts.clone_from(counts);
    }

    /// Samples what only core 0 knows.
    fn sample_cluster(&mut self, queues: &QueueSample, counters: &mut LoadCounters) {
        if let Some((before, now)) = std::mem::replace(&mut self.backlog, queues.backlog).zip(queues.backlog) {
            counters.backlog_rise += now.saturating_sub(before);
            counters.backlog_fall += before.saturating_sub(now);
        }
        // A node that comes back may have moved.
        self.round_trips_min.retain(|node, _| queues.round_trips.iter().any(|(other, _)| other == node));
        for &(node, round_trip) in &queues.round_trips {
            let shortest = self.round_trips_min.entry(node).or_insert(round_trip);
            *shortest = round_trip.min(*shortest);
            if let Some(path) = counters.peer(node) {
                path.round_trips += 1;
                path.queueing_us += micros(round_trip - *shortest);
            }
        }
    }
}

/// What the scheduler has counted for this thread. The wait includes the time in which a cgroup's quota has stopped it.
fn thread_times() -> Option<CoreLoad> {
    let text = fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    let mut nanos = text.split(' ').map(|field| field.parse::<u64>().ok());
    Some(CoreLoad { running_us: nanos.next()?? / 1000, runnable_us: nanos.next()?? / 1000 })
}
