//! The simulated world: its clock and event queue, and the effects of logic. Nodes and their disks are in
//! `environment::node`, messages in `environment::network`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use logic::group::consensus::RaftManager;
use logic::group::membership::identity::NodeIdentity;
use logic::image::store::slot::Slot;
use logic::io::events::{Body, BufId, ConnId, CoreNote, DriveId, Effect, FilesystemSpace, Input};
use logic::io::limits::TICK;
use logic::io::mutant::sized;
use proto::client::{ClientReply, ClientRequest};
use proto::ids::{CoreAddress, CoreId, Fingerprint, Holder, ImageId, Incarnation, NodeId, ObjectId};
use proto::links::RelayTask;
use proto::peer::{Lane, LeaderReply, PeerMessage};
use proto::time::Timestamp;

use crate::bundle_cases::BundleCounts;
use crate::environment::black_holes::{BlackHoles, Connection};
use crate::environment::bundles::BundleBodies;
use crate::environment::credit::{CreditLedger, SimCreditGuard};
use crate::environment::disk::ChunkFacts;
use crate::environment::impairments::Impairments;
use crate::environment::network::SimNetwork;
use crate::environment::node::{DiskOperation, SimBuffer, SimNode, is_refused};
use crate::environment::paths::{Keepalive, NetworkPaths};
use crate::environment::ports::{PortDirection, Ports};
use crate::environment::setup::SESSION_IDLE_MS;
use crate::environment::snapshots::SnapshotPart;
use crate::environment::versions::Programs;
use crate::faults::{Fault, FaultCounts, FaultRates};
use crate::invariants::cluster::Checks;
use crate::random::Random;
use crate::trace::EventTrace;

/// Maximum events and inputs within a millisecond.
const STEPS_MAX: u64 = 100_000;
pub(crate) const START: Timestamp = Timestamp::from_micros(1_000_000);
/// Voters of a cluster from which nodes were removed.
const VOTERS_LEFT: usize = 3;
/// Time between two keepalives.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(5);

/// What happens at some time.
#[derive(Debug)]
pub(crate) enum WorldEvent {
    /// Keeps time going when no process runs.
    Keepalive,
    Moving(Keepalive),
    /// The next turn at a limited port.
    Packet(PortDirection),
    /// A blocked connection may have waited long enough.
    Timeout(Connection),
    /// What the connections of a core have found out.
    DelayedInput {
        at: CoreAddress,
        start: u64,
        input: Box<Input>,
    },
    /// The next pause of a node that has many.
    Pause(NodeId),
    Tick {
        node: NodeId,
        start: u64,
    },
    Input {
        to: CoreAddress,
        start: u64,
        input: Box<PeerFrame>,
    },
    Done {
        at: CoreAddress,
        start: u64,
        done: DiskOperation,
    },
    Space {
        node: NodeId,
        start: u64,
    },
    /// A core asks for more claims. That takes a while, so that other things happen during a walk.
    ClaimsTaken {
        at: CoreAddress,
        start: u64,
    },
    Turn {
        at: CoreAddress,
        start: u64,
    },
    Unreachable {
        at: CoreAddress,
        start: u64,
        node: NodeId,
    },
    Reply {
        conn: ConnId,
        reply: Box<ClientReply>,
        facts: Option<ChunkFacts>,
    },
    Closed {
        conn: ConnId,
    },
    HungUp {
        conn: ConnId,
        to: CoreAddress,
        start: u64,
    },
    Request {
        conn: ConnId,
        request: Box<ClientRequest>,
        facts: Option<ChunkFacts>,
    },
}

impl WorldEvent {
    /// The process that must still run for the event to happen.
    fn required_process(&self) -> Option<(NodeId, u64)> {
        match self {
            WorldEvent::Tick { node, start } | WorldEvent::Space { node, start } => Some((*node, *start)),
            WorldEvent::Input { to, start, .. } | WorldEvent::HungUp { to, start, .. } => Some((to.node, *start)),
            WorldEvent::Done { at, start, .. }
            | WorldEvent::Turn { at, start }
            | WorldEvent::DelayedInput { at, start, .. }
            | WorldEvent::ClaimsTaken { at, start }
            | WorldEvent::Unreachable { at, start, .. } => Some((at.node, *start)),
            WorldEvent::Moving(Keepalive::Lane { to, start, .. } | Keepalive::Arriving { to, start, .. }) => {
                Some((to.node, *start))
            }
            WorldEvent::Keepalive
            | WorldEvent::Pause(_)
            | WorldEvent::Packet(_)
            | WorldEvent::Timeout(_)
            | WorldEvent::Moving(Keepalive::Client(_))
            | WorldEvent::Reply { .. }
            | WorldEvent::Closed { .. }
            | WorldEvent::Request { .. } => None,
        }
    }
}

/// A message between cores.
#[derive(Clone, Debug)]
pub(crate) struct PeerFrame {
    pub from: CoreAddress,
    pub incarnation: Incarnation,
    pub link: u64,
    pub lane: Lane,
    pub message: PeerMessage,
    pub facts: Option<ChunkFacts>,
    /// Of whoever sent these bytes to `from`.
    #[allow(dead_code, reason = "held for its Drop")]
    pub credit_guard: SimCreditGuard,
}

/// What lies on the disks, for checks.
pub(crate) struct Disks<'a> {
    nodes: &'a BTreeMap<NodeId, SimNode>,
    impairments: &'a Impairments,
}

impl Disks<'_> {
    /// Whether a majority has an entry, or had it and cannot vote before it has it again: what such a node acknowledged
    /// before its log was damaged may arrive late. The majority is one of `voters`, or of those that vote by some
    /// node's log: while they change, the leader's log counts.
    pub fn has_majority(&self, index: u64, term: u64, voters: &BTreeSet<NodeId>) -> bool {
        let has = |id: &&NodeId| {
            let node = self.nodes.get(id);
            node.is_some_and(|node| {
                [&node.durable, &node.lost_entries].iter().any(|log| log.get(&index) == Some(&term))
            })
        };
        let processes = self.nodes.values().filter_map(|node| node.process.as_ref());
        let mut all = processes.filter_map(|cores| Some(cores[0].shard.consensus()?.voters())).chain([voters]);
        all.any(|voters| voters.iter().filter(has).count() * 2 > voters.len())
    }

    /// The identity in the directory of a node.
    pub fn identity(&self, node: NodeId) -> Option<NodeIdentity> {
        self.nodes.get(&node)?.identity()
    }

    /// Whether a core has all bytes of an image.
    pub fn has(&self, at: CoreAddress, image: ImageId, fingerprint: Fingerprint) -> bool {
        self.nodes[&at.node].cores[usize::from(at.core.0)].has(ObjectId { image, fingerprint })
    }

    /// What a core has of an image, for people.
    pub fn describe(&self, at: CoreAddress, image: ImageId) -> String {
        self.nodes[&at.node].cores[usize::from(at.core.0)].describe(image)
    }

    /// Whether this world has ever paused that node, or slowed its disk.
    pub fn was_slowed(&self, node: NodeId) -> bool {
        self.nodes[&node].pace.was_slowed
    }

    /// See `Impairments::had_bad_paths`.
    pub fn had_bad_paths(&self, node: NodeId) -> bool {
        self.impairments.had_bad_paths(node)
    }

    /// See `Impairments::was_distant`.
    pub fn was_distant(&self, node: NodeId) -> bool {
        self.impairments.was_distant(node)
    }

    /// Whether that node has ever lacked space for a chunk file.
    pub fn was_full(&self, node: NodeId) -> bool {
        self.nodes[&node].drives.was_full
    }

    /// Whether this world has damaged that node since it became a holder.
    pub fn is_corrupt(&self, holder: &Holder) -> bool {
        let node = &self.nodes[&holder.address.node];
        node.is_corrupt() || holder.incarnation < node.directory_history.incarnation
    }
}

/// What users hear.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "nearly all are replies")]
pub enum ClientEvent {
    /// A node replied.
    Reply(ConnId, ClientReply, Option<ChunkFacts>),
    /// The connection is gone.
    Closed(ConnId),
}

/// What a world is made of.
#[derive(Clone, Copy, Debug)]
pub struct WorldPlan {
    /// Everything random is drawn from it.
    pub seed: u64,
    /// How many nodes, all of them voters.
    pub nodes: u64,
    /// Cores of each.
    pub cores: u16,
    /// Whether each data directory has another number of cores, up to `cores`.
    pub is_unequal: bool,
    /// Whether cores often take several inputs before their turn.
    pub is_busy: bool,
    /// Whether nodes start with the first release now and then.
    pub is_mixed: bool,
    /// Whether senders use bundles. Otherwise each image travels alone.
    pub has_bundles: bool,
    /// How long the bytes of an abandoned upload are kept, in microseconds.
    pub upload_idle: Duration,
    /// Bytes of a log segment.
    pub segment_bytes: u32,
    /// How many of the last events are kept for people.
    pub trace_lines: usize,
    /// A session ends when it has been idle for this long.
    pub session_idle_ms: u64,
}

impl WorldPlan {
    /// Equal nodes of this release with one core each, which is never busy.
    pub fn quiet(seed: u64, nodes: u64) -> WorldPlan {
        WorldPlan {
            seed,
            nodes,
            cores: 1,
            is_busy: false,
            is_mixed: false,
            has_bundles: false,
            is_unequal: false,
            upload_idle: Duration::from_secs(60),
            segment_bytes: 1 << 20,
            trace_lines: 0,
            session_idle_ms: SESSION_IDLE_MS,
        }
    }
}

/// Nodes, links, time.
pub struct World {
    /// A node with another history than the committed one. The checks of the log pass over it, and it may end for good.
    pub(crate) astray: Option<NodeId>,
    /// The source of chance.
    pub random: Random,
    /// Microseconds.
    pub now: Timestamp,
    /// Faults that happened.
    pub counts: FaultCounts,
    /// What happened to bundles.
    pub bundles: BundleCounts,
    /// Rates of message faults between nodes.
    pub rates: FaultRates,
    /// What is checked after every step.
    pub checks: Checks,
    /// The last events.
    pub trace: EventTrace,
    pub(crate) plan: WorldPlan,
    pub(crate) nodes: BTreeMap<NodeId, SimNode>,
    /// How slow and long the network paths are.
    pub lines: NetworkPaths,
    /// Whether the system refuses a read of a chunk now and then. Another holder then sends the chunk.
    pub refuses_reads: bool,
    pub(crate) network: SimNetwork,
    pub(crate) ports: Ports,
    pub(crate) black_holes: BlackHoles,
    pub(crate) impairments: Impairments,
    pub(crate) programs: Programs,
    pub(crate) credit: CreditLedger,
    pub(crate) bundle_bodies: BundleBodies,
    pub(crate) events: BTreeMap<(Timestamp, u64), WorldEvent>,
    next_event: u64,
    next_buf: u64,
    steps: u64, // within this millisecond
    pub(crate) client_events: Vec<ClientEvent>,
    /// What cores want relayed from now on: which core of which process.
    pub relays: Vec<(CoreAddress, u64, Vec<RelayTask>)>,
    /// How often a node finished repairing its log.
    pub repaired_logs: u64,
    /// Images that came to a receiver without bytes, because nobody had them any more.
    pub damaged: u64,
    /// Nodes that began a new incarnation with a new directory.
    pub rejoined: u64,
    /// Rejoins that the leader refused.
    pub refused_rejoins: u64,
    /// Nodes that were removed and ended.
    pub removed: u64,
    /// Starts with an older program.
    pub older_starts: u64,
    /// Rounds of several sectors that a power cut interrupted.
    pub torn_rounds: u64,
    /// Snapshots made or installed.
    pub snapshots: u64,
    /// How often a node installed a snapshot of another node.
    pub caught_up: u64,
    /// When each node last told a core to drop bytes that it has no claim for.
    pub(crate) finished_at: BTreeMap<NodeId, Timestamp>,
    /// No core hears what waits in the inboxes that it delivers.
    pub(crate) loses_entries: bool,
}

impl World {
    /// Empty nodes, all started.
    pub fn new(plan: WorldPlan) -> World {
        let mut world = World {
            astray: None,
            random: Random::new(plan.seed),
            now: START,
            counts: FaultCounts::default(),
            bundles: BundleCounts::default(),
            rates: FaultRates::default(),
            checks: Checks::new(plan.nodes),
            trace: EventTrace::new(plan.trace_lines),
            plan,
            nodes: BTreeMap::new(),
            lines: NetworkPaths::default(),
            refuses_reads: true,
            network: SimNetwork::default(),
            ports: Ports::default(),
            black_holes: BlackHoles::default(),
            impairments: Impairments::default(),
            programs: Programs::new(&plan),
            credit: CreditLedger::default(),
            bundle_bodies: BundleBodies::default(),
            events: BTreeMap::new(),
            next_event: 0,
            next_buf: 1,
            steps: 0,
            client_events: Vec::new(),
            relays: Vec::new(),
            repaired_logs: 0,
            damaged: 0,
            rejoined: 0,
            refused_rejoins: 0,
            removed: 0,
            older_starts: 0,
            torn_rounds: 0,
            snapshots: 0,
            caught_up: 0,
            finished_at: BTreeMap::new(),
            loses_entries: false,
        };
        world.after(KEEPALIVE_INTERVAL, WorldEvent::Keepalive);
        for node in 1..=plan.nodes {
            let is_mapped = world.random.chance(50);
            let mut new = SimNode::new(plan.cores, is_mapped);
            new.group.has_large_sectors = (plan.seed % 3 + node).is_multiple_of(3);
            world.nodes.insert(NodeId(node), new);
            world.start(NodeId(node));
        }
        world
    }

    /// The nodes.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// How many nodes vote, or will: some may leave.
    pub fn voters(&self) -> usize {
        if self.counts.of(Fault::Leave) > 0 {
            VOTERS_LEFT.min(self.plan.nodes as usize)
        } else {
            self.plan.nodes as usize
        }
    }

    /// Cores of a node, with its present data directory.
    pub fn cores_of(&self, id: NodeId) -> u16 {
        if !self.plan.is_unequal {
            return self.plan.cores;
        }
        let Some(node) = self.nodes.get(&id) else { return self.plan.cores };
        // Each new directory has fewer cores than the last one, or the most again.
        let fewer = (self.plan.seed + id.0 + node.directory_history.directory) % u64::from(self.plan.cores);
        self.plan.cores.min(self.plan.cores - fewer as u16 + node.directory_history.added_cores)
    }

    /// Lets the next event happen and returns what users heard.
    pub fn run(&mut self) -> Vec<ClientEvent> {
        let Some(((due, _), event)) = self.events.pop_first() else { return Vec::new() };
        if due.as_micros() / 1000 > self.now.as_micros() / 1000 {
            self.steps = 0;
        }
        self.now = self.now.max(due);
        self.step_made();
        if let Some((node, start)) = event.required_process() {
            if !self.is_running(node, start) {
                return Vec::new();
            }
            let until = self.nodes[&node].stopped_until;
            if until > self.now {
                self.after(until - self.now, event);
                return Vec::new();
            }
        }
        self.handle_event(event);
        self.give_credit();
        std::mem::take(&mut self.client_events)
    }

    fn handle_event(&mut self, event: WorldEvent) {
        if !matches!(
            event,
            WorldEvent::Keepalive | WorldEvent::Packet(_) | WorldEvent::Tick { .. } | WorldEvent::Closed { .. }
        ) {
            self.trace.add(self.now, || format!("{event:?}"));
        }
        match event {
            WorldEvent::Keepalive => self.after(KEEPALIVE_INTERVAL, WorldEvent::Keepalive),
            WorldEvent::Pause(node) => self.pause(node),
            WorldEvent::Moving(keepalive) => self.on_keepalive(keepalive),
            WorldEvent::Packet(way) => self.on_packet(way),
            WorldEvent::Timeout(connection) => self.on_timeout(connection),
            WorldEvent::DelayedInput { at, input, .. } => self.input(at, *input),
            WorldEvent::Tick { node, start } => {
                self.take_all_waiting(node);
                self.report_carried(node);
                self.report_paths(node);
                self.report_overrun(node);
                for core in 0..self.cores_of(node) {
                    // A core may end the process.
                    if self.is_running(node, start) {
                        self.input(CoreAddress { node, core: CoreId(core) }, Input::Tick);
                    }
                }
                let wait = self.nodes[&node].clock.real_duration(TICK);
                self.after(wait, WorldEvent::Tick { node, start });
            }
            WorldEvent::Input { to, input, start } => self.on_arrival(to, start, *input),
            WorldEvent::Done { at, done, .. } => self.finish(at, done),
            WorldEvent::Space { node, .. } => {
                let free_space = FilesystemSpace { free_bytes: self.nodes[&node].free_space() };
                for core in 0..self.cores_of(node) {
                    for drive in (0..self.plan.drives()).map(DriveId) {
                        self.input(
                            CoreAddress { node, core: CoreId(core) },
                            Input::FreeSpaceMeasured { drive, free_space },
                        );
                    }
                }
            }
            WorldEvent::ClaimsTaken { at, .. } => {
                self.input(
                    CoreAddress { core: CoreId(0), ..at },
                    Input::Core { from: at.core, note: CoreNote::ClaimsReady },
                );
            }
            WorldEvent::Turn { at, .. } => {
                self.core(at).is_turn_due = false;
                let effects = self.step(at, Input::Turn);
                self.carry_out(at, effects);
                self.check(at.node);
            }
            WorldEvent::Unreachable { at, node, .. } => self.input(at, Input::PeerUnreachable { node }),
            WorldEvent::HungUp { conn, to, .. } => self.input(to, Input::ClientClosed { conn }),
            WorldEvent::Reply { conn, reply, facts } => self.hear_reply(conn, *reply, facts),
            WorldEvent::Closed { conn } => self.hear_closed(conn),
            WorldEvent::Request { conn, request, facts } => self.deliver_request(conn, *request, facts),
        }
    }

    /// Gives a core a message. `credit_guard` are those of its bytes.
    pub(crate) fn take_wire(&mut self, to: CoreAddress, wire: PeerFrame, credit_guard: SimCreditGuard) {
        let PeerFrame { from, incarnation, link: connection, message, facts, .. } = wire;
        let body = facts.map(|facts| self.new_body(to, facts, credit_guard));
        let taken = self.raft_messages_taken(to);
        let start = self.nodes[&to.node].start;
        self.input(to, Input::Peer { from, incarnation, connection, message, body });
        if taken.is_some() && taken < self.raft_messages_taken(to) {
            self.checks.check_message_order(to.node, start, from.node, connection);
        }
    }

    /// The leader that most cores know.
    pub fn leader(&self) -> Option<NodeId> {
        let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
        for core in self.up_cores() {
            *counts.entry(core.shard.leader()).or_default() += 1;
        }
        counts.into_iter().filter(|(node, _)| node.0 != 0).max_by_key(|&(_, count)| count).map(|(node, _)| node)
    }

    /// Messages that a core has given to raft, if it takes part and runs.
    fn raft_messages_taken(&self, at: CoreAddress) -> Option<u64> {
        self.nodes[&at.node].process.as_ref()?[usize::from(at.core.0)]
            .shard
            .consensus()
            .map(RaftManager::messages_stepped)
    }

    /// Nodes with all of an image's bytes on disk.
    pub fn copies(&self, image: ImageId, fingerprint: Fingerprint) -> Vec<NodeId> {
        let disks = Disks { nodes: &self.nodes, impairments: &self.impairments };
        let has = |&id: &NodeId| {
            (0..self.plan.cores).any(|core| disks.has(CoreAddress { node: id, core: CoreId(core) }, image, fingerprint))
        };
        self.nodes().into_iter().filter(has).collect()
    }

    /// Copies that committed records name and that are not whole on a disk.
    pub fn missing_copies(&self) -> Vec<(CoreAddress, ImageId)> {
        let disks = Disks { nodes: &self.nodes, impairments: &self.impairments };
        let named = self.checks.holders.values();
        let each = named.flat_map(|(image, print, holders)| holders.iter().map(move |at| (*at, *image, *print)));
        each.filter(|&(at, image, print)| !disks.has(at, image, print)).map(|(at, image, _)| (at, image)).collect()
    }

    /// Compares the states of the nodes.
    pub fn compare_states(&mut self) {
        for (id, node) in &self.nodes {
            let Some(process) = &node.process else { continue };
            self.checks.state_of(*id, &process[0].shard);
        }
    }

    /// Images whose bytes some core fetches again.
    pub fn repairs(&self) -> u64 {
        self.up_cores().map(|core| core.shard.usage().repairs).sum()
    }

    /// What is under way on every core that runs, for people.
    pub fn describe(&self) -> String {
        self.up_cores().map(|core| format!("{:#?}\n", core.shard)).collect()
    }

    /// Cores on which something is under way: uploads passed on, uploads stored, requests, image bytes stored.
    pub fn under_way(&self) -> Vec<[u64; 4]> {
        let loads = self.up_cores().map(|core| core.shard.usage());
        let counts = loads.map(|load| [load.ingest_uploads, load.partial_images, load.requests, load.image_bytes]);
        counts.filter(|counts| counts.iter().any(|&n| n > 0)).collect()
    }

    pub(crate) fn is_running(&self, node: NodeId, start: u64) -> bool {
        let node = &self.nodes[&node];
        node.start == start && node.process.is_some()
    }

    pub(crate) fn after(&mut self, wait: Duration, event: WorldEvent) {
        self.next_event += 1;
        self.events.insert((self.now + wait, self.next_event), event);
    }

    /// Gives a core an input and a turn. Its messages to itself and to other cores of its node are delivered at once.
    pub(crate) fn input(&mut self, at: CoreAddress, input: Input) {
        let mut inputs = VecDeque::from([(at, input)]);
        let mut touched = BTreeSet::new();
        loop {
            let Some((at, input)) = inputs.pop_front() else {
                let Some(at) = touched.pop_first() else { break };
                if self.puts_off_turn(at) {
                    continue;
                }
                let effects = self.step(at, Input::Turn);
                self.route_effects(at, effects, &mut inputs);
                if !self.is_up(at.node) {
                    return;
                }
                continue;
            };
            touched.insert(at);
            let effects = self.step(at, input);
            self.route_effects(at, effects, &mut inputs);
            if !self.is_up(at.node) {
                return;
            }
        }
        self.check(at.node);
    }

    /// A busy core takes further inputs before its turn.
    fn puts_off_turn(&mut self, at: CoreAddress) -> bool {
        if !self.plan.is_busy || !self.random.chance(40) {
            return false;
        }
        if !self.core(at).is_turn_due {
            self.core(at).is_turn_due = true;
            let wait = self.random.duration(Duration::from_micros(10), Duration::from_micros(300));
            let start = self.nodes[&at.node].start;
            self.after(wait, WorldEvent::Turn { at, start });
        }
        true
    }

    /// Detects endless loops: so many events and inputs within a millisecond are never right.
    fn step_made(&mut self) {
        self.steps += 1;
        let steps_max = STEPS_MAX.max(4 * self.plan.nodes * self.plan.nodes); // All nodes may greet each other.
        assert!(self.steps <= steps_max, "more than {steps_max} events within a millisecond");
    }

    fn step(&mut self, at: CoreAddress, input: Input) -> Vec<Effect> {
        self.step_made();
        let now = self.nodes[&at.node].clock.now(self.now);
        let input = input.split_bundle(|whole, lengths| self.bundle_bodies.split(whole, lengths));
        let before = if self.plan.has_bundles { Some(self.watch_bundles(at, &input)) } else { None };
        let mut effects = Vec::new();
        self.core(at).shard.step(now, input, &mut effects);
        if let Some(before) = before {
            self.count_bundles(at, before, &effects);
        }
        effects
    }

    fn check(&mut self, id: NodeId) {
        if self.astray == Some(id) {
            return;
        }
        self.note_begin(id);
        self.note_log_repair(id);
        let node = &self.nodes[&id];
        let Some(process) = &node.process else { return };
        let disks = Disks { nodes: &self.nodes, impairments: &self.impairments };
        self.checks.after_step(id, node.start, &process[0].shard, &disks);
        for core in process {
            self.checks.bounds(id, &core.shard, core.buffers.len());
        }
    }

    pub(crate) fn carry_out(&mut self, at: CoreAddress, effects: Vec<Effect>) {
        let mut inputs = VecDeque::new();
        self.route_effects(at, effects, &mut inputs);
        for (at, input) in inputs {
            self.input(at, input);
        }
    }

    /// Carries out effects; notes to cores of this node and messages of the core to itself go to `inputs`.
    fn route_effects(&mut self, at: CoreAddress, effects: Vec<Effect>, inputs: &mut VecDeque<(CoreAddress, Input)>) {
        if self.astray == Some(at.node) && effects.iter().any(|effect| matches!(effect, Effect::Fatal { .. })) {
            return self.crash(at.node, Fault::End);
        }
        if effects.iter().any(|effect| matches!(effect, Effect::NotAdmitted { .. })) {
            return self.note_refusal(at.node);
        }
        match effects.iter().find(|effect| matches!(effect, Effect::End { .. })) {
            Some(Effect::End { is_removed: true, .. }) => return self.retire(at.node),
            Some(_) => return self.crash(at.node, Fault::End),
            None => {}
        }
        for effect in effects {
            self.check_drives(at, &effect);
            if let Effect::Send { message: PeerMessage::Request { origin, request, body, .. }, .. } = &effect
                && *origin == at
            {
                self.checks.asked(at, *request, body);
            }
            if let Effect::Send { to, message: PeerMessage::Reply { request, body }, .. } = &effect {
                self.checks.answered(*to, *request, body);
            }
            if let Effect::Send { message: PeerMessage::Reply { body: LeaderReply::Ready { index, .. }, .. }, .. } =
                &effect
            {
                let leader = &self.nodes[&at.node].process.as_ref().expect("it runs")[0].shard;
                self.checks.reported_ready(at, *index, leader);
            }
            if let Effect::Send { message: PeerMessage::AcceptedBatch(accepted), .. } = &effect {
                let leader = &self.nodes[&at.node].process.as_ref().expect("it runs")[0].shard;
                for (_, index, _) in accepted.iter() {
                    self.checks.reported_ready(at, index, leader);
                }
            }
            match effect {
                Effect::Notify { note: CoreNote::ClaimsReady, .. } => {
                    let wait =
                        self.random.duration(Duration::from_micros(10), Duration::from_micros(sized(300, 40_000)));
                    self.after(wait, WorldEvent::ClaimsTaken { at, start: self.nodes[&at.node].start });
                }
                Effect::Notify { note: CoreNote::InboxEntries { .. }, .. } if self.loses_entries => {}
                Effect::Notify { core, note } => {
                    if matches!(note, CoreNote::Finished { .. }) {
                        self.finished_at.insert(at.node, self.now);
                    }
                    inputs.push_back((CoreAddress { node: at.node, core }, Input::Core { from: at.core, note }));
                }
                Effect::Send { to, message, body, .. } if to == at => {
                    if let Some(body) = body {
                        self.buffer(at, body.buf).holds += 1;
                    }
                    let incarnation = self.nodes[&at.node].directory_history.incarnation;
                    inputs.push_back((at, Input::Peer { from: at, incarnation, connection: 0, message, body }));
                }
                effect => self.effect(at, effect),
            }
        }
    }

    fn effect(&mut self, at: CoreAddress, effect: Effect) {
        let done = match effect {
            Effect::Notify { .. } | Effect::End { .. } | Effect::NotAdmitted { .. } => unreachable!("sorted out"),
            Effect::Send { to, lane, message, body } => return self.send(at, to, lane, message, body),
            Effect::ClientSend { conn, message, body } => {
                let facts = body.map(|body| self.facts(at, body));
                return self.reply_to_client(conn, WorldEvent::Reply { conn, reply: Box::new(message), facts });
            }
            Effect::ClientClose { conn } => return self.reply_to_client(conn, WorldEvent::Closed { conn }),
            Effect::Hold { buf, count } => return self.buffer(at, buf).holds += count,
            Effect::Release { buf } => return self.release(at, buf),
            Effect::Cached { buf } => return drop(self.buffer(at, buf).credit_guard.take()),
            Effect::AbortTransfers { node } => return self.hang_up_on(at, node),
            // Connections on which bytes arrive are spared, and an idle one loses nothing.
            Effect::Reconnect { node } => return self.replace_connections(at, node, |_, _| true),
            Effect::SmallPackets { node, is_small } => return self.set_small_packets(at, node, is_small),
            Effect::Yield => return,
            Effect::SelfTest { conn, request, .. } => {
                // A simulated machine has nothing to measure.
                let reply = Box::new(ClientReply::SelfTested { request, speeds: Box::default() });
                return self.reply_to_client(conn, WorldEvent::Reply { conn, reply, facts: None });
            }
            Effect::TestPackets { node } => return self.test_packets(at, node),
            Effect::ChunkWrite { ticket, extent, chunks } => {
                let credit_guard =
                    chunks.iter().map(|(body, _)| self.buffer(at, body.buf).credit_guard.take()).collect();
                let signature = self.nodes[&at.node].cores[usize::from(at.core.0)].files[&extent.file].signature;
                let is_bundled = chunks.iter().any(|(body, _)| body.is_shared());
                let mut block = extent.block;
                let chunks = chunks.into_iter().map(|(body, slot)| {
                    let facts = self.facts(at, body);
                    let slot = Slot::decode(&slot, extent.file, block, signature).expect("each chunk has its slot");
                    block += slot.extent.blocks;
                    (slot, facts)
                });
                let chunks = chunks.collect();
                assert_eq!(block, extent.block + extent.blocks, "the chunks fill their extent");
                DiskOperation::ChunkWrite { ticket, chunks, credit_guard, is_bundled }
            }
            Effect::Overwrite { extents, .. } => DiskOperation::Overwrite { extents },
            Effect::FileRemove { file } => DiskOperation::FileRemove { file },
            Effect::FileOpen { file, .. } => DiskOperation::FileOpen { file },
            Effect::FileClose { file, table, .. } => DiskOperation::FileClose { file, table },
            Effect::ChunkRead { ticket, extent, .. } => {
                let node = self.nodes.get_mut(&at.node).expect("a known node");
                if !(self.refuses_reads && is_refused(ticket)) {
                    node.cores[usize::from(at.core.0)].note_read(self.now, extent);
                }
                DiskOperation::ChunkRead { ticket, extent }
            }
            Effect::FileCreate { file, .. } => DiskOperation::File { file },
            Effect::DriveScan { drive, .. } => DiskOperation::Scan { drive },
            Effect::BookmarkWrite(bytes) => {
                self.nodes.get_mut(&at.node).expect("a known node").cores[usize::from(at.core.0)].bookmark =
                    Some(bytes);
                return;
            }
            Effect::LogFlush { ticket, drop_from, writes } => DiskOperation::Flush { ticket, drop_from, writes },
            Effect::SegmentsRetire { end } => DiskOperation::Retire { end },
            Effect::SnapshotWrite { ticket, file, offset, bytes } => {
                DiskOperation::Snapshot { ticket, part: SnapshotPart { file, offset, bytes } }
            }
            Effect::SnapshotFinish { ticket, file } => DiskOperation::SnapshotFinish { ticket, file },
            Effect::SnapshotRead { ticket, file, offset, length } => {
                DiskOperation::SnapshotRead { ticket, file, offset, length }
            }
            Effect::SnapshotRemove { file } => return self.remove_snapshot(at.node, file),
            Effect::Ballast { .. } => return, // No simulated state outgrows the least one.
            Effect::SegmentPrepare { segment, header } => DiskOperation::Segment { segment, header },
            Effect::LogRead { ticket, segment, offset, length } => {
                DiskOperation::LogRead { ticket, segment, offset, length }
            }
            Effect::VoteWrite { ticket, sector } => DiskOperation::Vote { ticket, sector },
            Effect::IdentityWrite { ticket, bytes } => DiskOperation::Identity { ticket, bytes },
            Effect::ClusterKnown { incarnation, .. } => return self.note_incarnation(at.node, incarnation),
            Effect::PeerAddress { .. }
            | Effect::OptionIgnored(_)
            | Effect::Revoked { .. }
            | Effect::KeyRestrictions { .. }
            | Effect::ThrottleClient { .. } => {
                return;
            }
            Effect::Relays { relays } => {
                let start = self.nodes[&at.node].start;
                return self.relays.push((at, start, relays));
            }
            Effect::Fatal { text, .. } => panic!("{at} ended with a fatal error: {text}"),
        };
        self.begin(at, done);
    }

    fn release(&mut self, at: CoreAddress, buf: BufId) {
        let buffer = self.buffer(at, buf);
        buffer.holds -= 1;
        if buffer.holds == 0 {
            self.core(at).buffers.remove(&buf);
        }
    }

    pub(crate) fn new_body(&mut self, at: CoreAddress, facts: ChunkFacts, credit_guard: SimCreditGuard) -> Body {
        let buf = BufId(self.next_buf);
        self.next_buf += 1;
        self.core(at).buffers.insert(buf, SimBuffer { facts, holds: 1, credit_guard });
        let ChunkFacts { length, crc32, crc64 } = facts;
        Body { buf, buffer_length: length, offset: 0, length, crc32, crc64, looks_sealed: false }
    }

    pub(crate) fn facts(&mut self, at: CoreAddress, body: Body) -> ChunkFacts {
        let whole = self.buffer(at, body.buf).facts;
        self.bundle_bodies.bytes_of(whole, body)
    }

    pub(crate) fn buffer(&mut self, at: CoreAddress, buf: BufId) -> &mut SimBuffer {
        self.core(at).buffers.get_mut(&buf).unwrap_or_else(|| panic!("{at} used {buf:?} without holding it"))
    }
}
