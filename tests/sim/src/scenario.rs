//! What a seed does: phases in which users send and everything may go wrong, then a healed phase in which everything
//! must arrive and nothing may be left over.

use std::collections::BTreeMap;
use std::time::Duration;

use heliograph::connecting::actions::Routing;
use logic::io::events::{ConnId, Input};
use logic::io::mutant::{with_grants_max, with_tiny_pages};
use proto::client::{Begin, ClientReply, ClientRequest, CoreSelector};
use proto::cluster_change::{ClusterChange, LeaveMode, SeatChange};
use proto::ids::{CoreAddress, CoreId, ImageId, LogIndex, NodeId, RequestId, Sequence};
use proto::limits::{GRANTS_MAX, UPLOAD_CREDIT_BYTES};
use proto::refusal::Refusal;
use proto::time::{Timestamp, micros};

use crate::bundle_cases::BundleCounts;
use crate::environment::setup::{SEGMENT_BYTES, SESSION_IDLE_MS};
use crate::faults::{Fault, FaultCounts, FaultMask, FaultPhase, FaultRates};
use crate::history::draws::OWN;
use crate::history::historian::{HistoryUser, TaskSource};
use crate::invariants::oracle::{Oracle, WantedDelivery};
use crate::mutants::Mutant;
use crate::random::Random;
use crate::routes::administrator::Administrator;
use crate::schedules::bad_paths::BadPath;
use crate::schedules::half_broken::Defect;
use crate::users::key_users::KeyUsers;
use crate::users::operator::{Operator, OperatorTask};
use crate::users::pipeline::{POOLS, Pipeline};
use crate::users::readers::Readers;
use crate::users::rude::RudeClients;
use crate::users::transfers::{
    InboxUser, SenderUser, ask_at, ask_once, fingerprint, hello, impostor, register, register_as,
};
use crate::users::watcher::FolderWatcher;
use crate::world::{ClientEvent, World, WorldPlan};

/// A clock jumps by up to an hour back or forth, and rarely by as much as this.
const CLOCK_JUMP_MS_MAX: u64 = HOUR_MS + 20 * 24 * HOUR_MS;
const HOUR_MS: u64 = 3_600_000;
/// More names than fit on full disks.
const FILL_NAMES_MAX: usize = 10_000;
/// Nodes that stay in any case.
const NODES_LEFT_MIN: usize = 3;
/// Simulated seconds within which a healed cluster must have delivered everything.
const HEALED_SECONDS: u64 = 120;
/// Simulated seconds within which nothing may be left over; longer than an incomplete upload is kept.
const CLEAN_SECONDS: u64 = 300;
/// A table of keys that is full within a run.
const FEW_GRANTS: usize = 12;
/// Maximum phases of a run.
pub const PHASES_MAX: u64 = 12;

/// What a run may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunLimits {
    /// Faults that may be drawn.
    pub mask: FaultMask,
    /// Faults that every phase has, if they may be drawn.
    pub focus: FaultMask,
    /// Maximum phases.
    pub phases: u64,
    /// A wrong decision planted into every node.
    pub mutant: Mutant,
    /// How many of the last events are kept for people.
    pub trace_lines: usize,
    /// Several clusters that send to each other.
    pub links: bool,
    /// Some seeds have nodes of mixed versions.
    pub versions: bool,
    /// Some seeds have nodes with different numbers of cores.
    pub unequal: bool,
    /// Workers use pools meanwhile.
    pub pools: bool,
    /// Readers, a watched folder and key users use the cluster meanwhile.
    pub visitors: bool,
    /// Somebody changes routes and retentions, and finds, replays and erases images meanwhile.
    pub history: bool,
    /// In some seeds, nodes start on empty volumes instead of all that.
    pub volumes: bool,
    /// In half of the seeds, senders know bundles, and send bursts of small images.
    pub bundles: bool,
    /// In half of the seeds, the pools are ordered by a key.
    pub order: bool,
}

impl RunLimits {
    /// All faults, no mutant.
    pub const FULL: RunLimits = RunLimits {
        mask: FaultMask::ALL,
        focus: FaultMask::NONE,
        phases: PHASES_MAX,
        mutant: Mutant::None,
        trace_lines: 0,
        links: false,
        versions: true,
        unequal: false,
        pools: false,
        visitors: false,
        history: false,
        volumes: false,
        bundles: false,
        order: false,
    };
}

/// What a run did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunSummary {
    /// Images sent.
    pub images: u64,
    /// How often a receiver was told that no more images wait.
    pub end_replies: u64,
    /// How often a sender was told that all receivers have an image.
    pub received: u64,
    /// How often an image was found to survive any one node while the cluster was called healthy.
    pub survivals: u64,
    /// Leases of images in pools.
    pub leases: u64,
    /// Images that were leased in batches.
    pub batched: u64,
    /// Results of workers that were accepted.
    pub results: u64,
    /// Images of ordered pools that were finished in their turn.
    pub in_turn: u64,
    /// Images that were leased behind another one of their key.
    pub ahead: u64,
    /// Answers to searches and other queries that were checked.
    pub answers: u64,
    /// Places at which a received image was retained.
    pub retained: u64,
    /// Forwards that were accepted.
    pub forwards: u64,
    /// Images that workers passed on.
    pub passed: u64,
    /// Images that went through a route.
    pub routed: u64,
    /// Records that a change of a route overtook.
    pub overtaken: u64,
    /// Images that were erased everywhere.
    pub erased: u64,
    /// Sealed files that arrived over a track.
    pub files: u64,
    /// Deliveries checked.
    pub deliveries: u64,
    /// Records committed.
    pub records: u64,
    /// Checks made after steps.
    pub checks: u64,
    /// Faults that happened.
    pub faults: FaultCounts,
    /// What happened to bundles.
    pub bundles: BundleCounts,
    /// Nodes that refuse to start because their log or vote is damaged.
    pub lost: u64,
    /// How often a node finished repairing its log.
    pub repaired_logs: u64,
    /// Copies of images that records declared lost.
    pub lost_copies: u64,
    /// Images delivered without bytes.
    pub damaged: u64,
    /// Nodes that began a new incarnation with a new directory.
    pub rejoined: u64,
    /// Rejoins that the leader refused.
    pub refused_rejoins: u64,
    /// Nodes that were removed.
    pub removed: u64,
    /// How often other nodes voted from then on.
    pub elected: u64,
    /// How often a node was marked as slow.
    pub marked_slow: u64,
    /// Starts with an older program.
    pub older_starts: u64,
    /// Snapshots made or installed.
    pub snapshots: u64,
    /// How often a node installed a snapshot of another node.
    pub caught_up: u64,
    /// Simulated microseconds.
    pub simulated_us: u64,
    /// Covers the time and connection of every reply, and the final replicated state. No name in the code affects it.
    pub hash: u64,
}

impl RunSummary {
    /// Adds what another run did.
    pub fn add(&mut self, done: &RunSummary) {
        self.images += done.images;
        self.end_replies += done.end_replies;
        self.received += done.received;
        self.survivals += done.survivals;
        self.leases += done.leases;
        self.batched += done.batched;
        self.results += done.results;
        self.in_turn += done.in_turn;
        self.ahead += done.ahead;
        self.answers += done.answers;
        self.retained += done.retained;
        self.forwards += done.forwards;
        self.passed += done.passed;
        self.routed += done.routed;
        self.overtaken += done.overtaken;
        self.erased += done.erased;
        self.files += done.files;
        self.deliveries += done.deliveries;
        self.records += done.records;
        self.checks += done.checks;
        self.faults.merge(&done.faults);
        self.bundles.merge(&done.bundles);
        self.lost += done.lost;
        self.repaired_logs += done.repaired_logs;
        self.lost_copies += done.lost_copies;
        self.damaged += done.damaged;
        self.rejoined += done.rejoined;
        self.refused_rejoins += done.refused_rejoins;
        self.removed += done.removed;
        self.elected += done.elected;
        self.marked_slow += done.marked_slow;
        self.older_starts += done.older_starts;
        self.snapshots += done.snapshots;
        self.caught_up += done.caught_up;
        self.simulated_us += done.simulated_us;
        self.hash = self.hash.rotate_left(7) ^ done.hash;
    }
}

/// A world with its users.
pub struct Run {
    /// The world.
    pub world: World,
    pub(crate) senders: Vec<SenderUser>,
    pub(crate) inboxes: Vec<InboxUser>,
    key_users: Option<KeyUsers>,
    pub(crate) readers: Option<Readers>,
    watcher: Option<FolderWatcher>,
    pub(crate) operator: Option<Operator>, // once he has something to do
    pub(crate) accepted: Option<(u64, Vec<LogIndex>)>, // the last image, with its records
    pub(crate) names: Vec<String>,
    pub(crate) oracle: Oracle,
    rude: RudeClients,
    pipeline: Option<Pipeline>,
    pub(crate) history_user: Option<HistoryUser>,
    pub(crate) administrator: Option<Administrator>,
    pub(crate) fault_random: Random, // draws faults and work, independently of `World::random`
    pub(crate) restarts: BTreeMap<NodeId, Timestamp>,
    endings: Vec<(Timestamp, FaultEnd)>,
    pub(crate) next_end_query_at: Timestamp, // when receivers ask next whether there is more
    pub(crate) end_replies: u64,             // how often they were told that no more images wait
    pub(crate) received: u64,
    pub(crate) survivals: u64,
    pub(crate) others: u64,           // images that other users sent
    is_away: bool,                    // the receivers
    pub(crate) absent: Option<usize>, // one of them, when the others are back
    hash: u64,
}

/// How a lasting fault ends.
#[derive(Clone, Debug)]
enum FaultEnd {
    Cut(NodeId, NodeId),
    Isolate(NodeId),
    Clog(NodeId, NodeId),
    Full(NodeId),
    Skew(NodeId),
    HangUp(ConnId),
    Holders,
    Rejoin(NodeId),
    Change(ClusterChange),
    ComeBack,
    FirstTwin(Begin, u64),
    SecondTwin(Begin, u64),
}

impl Run {
    /// A healthy world with registered receivers and senders.
    pub fn new(plan: WorldPlan) -> Run {
        let mut fault_random = Random::new(plan.seed ^ 0x005e_ed0f_7ea7_4e12);
        let mut world = World::new(plan);
        let names: Vec<String> = (0..fault_random.within(2, 5)).map(|number| format!("gallery{number}")).collect();
        for name in &names {
            register(&mut world, name);
        }
        let rude = RudeClients::new(&mut world);
        let routings = [Routing::Home, Routing::Any, Routing::Rotate];
        let senders = (0..fault_random.within(1, 4))
            .map(|number| {
                let mut sender = SenderUser::new(&mut world, &format!("cam{number}"), routings[number as usize % 3]);
                if !(plan.seed + number).is_multiple_of(3) {
                    sender.ignore_queues();
                }
                if number == 2 { sender.with_keys() } else { sender }
            })
            .collect();
        let inboxes = names.iter().map(|name| InboxUser::new(&mut world, name)).collect();
        let oracle = Oracle::default();
        let restarts = BTreeMap::new();
        let endings = Vec::new();
        let next_end_query_at = world.now;
        let end_replies = 0;
        let received = 0;
        let hash = 0;
        Run {
            world,
            senders,
            inboxes,
            operator: None,
            key_users: None,
            readers: None,
            watcher: None,
            accepted: None,
            names,
            oracle,
            rude,
            pipeline: None,
            history_user: None,
            administrator: None,
            fault_random,
            restarts,
            endings,
            next_end_query_at,
            end_replies,
            received,
            survivals: 0,
            others: 0,
            is_away: false,
            absent: None,
            hash,
        }
    }

    /// Sends `count` more images, of sizes from one byte to many chunks, to one to three receivers.
    pub fn submit(&mut self, count: u64) {
        for _ in 0..count {
            let fault_random = &mut self.fault_random;
            let length = match fault_random.within(0, 12) {
                0 => 1,
                1..=4 => fault_random.within(2, 100_000),
                5 | 6 => 1 << 20,
                7 => (1 << 20) + 1,
                8..=10 => fault_random.within(1, 6 << 20),
                _ => fault_random.within(6 << 20, 20 << 20),
            };
            let receivers = self.draw_receivers();
            let sender = self.fault_random.within(0, self.senders.len() as u64) as usize;
            let want = self.oracle.want(WantedDelivery { sender, receivers, length });
            self.send(want);
        }
    }

    /// One to three receivers.
    pub(crate) fn draw_receivers(&mut self) -> Vec<usize> {
        let mut receivers: Vec<usize> = (0..self.names.len()).collect();
        let keep = self.fault_random.within(1, 4) as usize;
        while receivers.len() > keep {
            let at = self.fault_random.within(0, receivers.len() as u64) as usize;
            receivers.remove(at);
        }
        receivers
    }

    /// The first sender sends one image to the first receiver.
    pub(crate) fn submit_one(&mut self, length: u64) {
        self.submit_to(0, length);
    }

    /// The same to another receiver.
    pub(crate) fn submit_to(&mut self, receiver: usize, length: u64) {
        let want = self.oracle.want(WantedDelivery { sender: 0, receivers: vec![receiver], length });
        self.send(want);
    }

    /// Each sender that stays at a node sends a small image to each receiver. Returns how many that makes.
    pub(crate) fn submit_round(&mut self, length: u64) -> u64 {
        let senders = self.senders.len().min(2);
        let receivers = self.names.len();
        for at in 0..senders * receivers {
            let want =
                self.oracle.want(WantedDelivery { sender: at / receivers, receivers: vec![at % receivers], length });
            self.send(want);
        }
        (senders * receivers) as u64
    }

    pub(crate) fn send(&mut self, want: usize) {
        let content = self.oracle.submit(want, self.world.now);
        let WantedDelivery { sender, receivers, length } = self.oracle.wants[want].clone();
        let names: Vec<String> = receivers.iter().map(|&at| self.names[at].clone()).collect();
        self.senders[sender].submit(&mut self.world, content, &names, length);
    }

    /// Lets `duration` pass.
    pub fn pass(&mut self, duration: Duration) {
        let end = self.world.now + duration;
        while self.world.now < end {
            self.step();
        }
    }

    /// Runs phases of faults while images are sent. Faults that last are left as they are: `settle` heals them.
    pub fn inject_faults(&mut self, mask: FaultMask, focus: FaultMask, phases: u64) {
        for _ in 0..phases {
            let phase = FaultPhase::draw(mask, focus, &mut self.fault_random);
            let images = self.fault_random.within(0, 8);
            self.submit(images);
            self.ask();
            self.world.compare_states();
            let began = self.world.now;
            self.world.rates = phase.rates;
            for (due, fault) in phase.events {
                let now = self.world.now;
                self.pass(began + due - now);
                self.ask();
                self.stir_bundles(mask);
                self.inject(fault);
            }
            let now = self.world.now;
            self.pass(began + phase.length - now);
        }
    }

    /// One fault happens now.
    pub(crate) fn inject(&mut self, fault: Fault) {
        let nodes = self.world.nodes();
        let node = nodes[self.fault_random.within(0, nodes.len() as u64) as usize];
        let other = nodes[self.fault_random.within(0, nodes.len() as u64) as usize];
        let lasting = self.fault_random.duration(Duration::from_millis(1), Duration::from_secs(3));
        let end = self.world.now + lasting;
        match fault {
            Fault::Loss | Fault::Duplicate | Fault::Reorder => return, // They have rates, and are counted as they happen.
            Fault::FailedSync => return self.world.fail_sync(node),
            Fault::Clog => {
                self.world.clog(node, other, Duration::from_micros(micros(lasting) / 3));
                self.endings.push((end, FaultEnd::Clog(node, other)));
                if self.world.plan.seed.is_multiple_of(2) {
                    self.world.overrun_port(other, end);
                }
            }
            Fault::LinkBreak => self.world.break_peer_connection(node, other),
            Fault::OneWay | Fault::LastingCut => {
                let end = if fault == Fault::OneWay { end } else { end + Duration::from_secs(12) };
                self.world.cut(node, other, true);
                self.endings.push((end, FaultEnd::Cut(node, other)));
            }
            Fault::Isolate => {
                let node = if self.fault_random.chance(50) { self.world.leader().unwrap_or(node) } else { node };
                self.world.isolate(node, true);
                self.endings.push((end, FaultEnd::Isolate(node)));
            }
            Fault::Kill | Fault::Power | Fault::End if !self.world.is_up(node) => return,
            Fault::End => self.world.input(CoreAddress { node, core: CoreId(0) }, Input::End),
            Fault::Kill | Fault::Power => self.world.crash(node, fault),
            Fault::PowerAll => {
                for &node in nodes.iter() {
                    self.world.crash(node, fault);
                }
            }
            Fault::Stop => self.world.pause_process(node, lasting),
            Fault::SlowDisk => self.world.slow(node, lasting),
            Fault::Pauses | Fault::DyingDisk => self.world.slow_down(node, fault, Duration::from_secs(2) + 3 * lasting),
            Fault::HungDisk => self.world.hang(node, 2 * lasting),
            Fault::ReadErrors | Fault::ReadErrorsAll | Fault::BadSectors | Fault::FailedDrive => {
                return self.world.inject_drive_fault(node, fault, 5 * lasting);
            }
            Fault::FullDisk => {
                self.world.fill(node, true);
                self.endings.push((end, FaultEnd::Full(node)));
            }
            Fault::LogRot | Fault::SnapshotRot | Fault::VoteRot | Fault::ChunkRot | Fault::IndexRot => {
                if !self.world.may_damage(node) || !self.world.corrupt(node, fault) {
                    return;
                }
                if fault == Fault::LogRot && self.fault_random.chance(50) {
                    self.world.crash(node, fault); // Before any more entries follow it.
                }
            }
            Fault::Emptied => {
                if !self.world.may_damage(node) || !self.world.is_up(node) {
                    return;
                }
                let is_all = self.fault_random.chance(50);
                self.world.empty(node, is_all);
                if self.fault_random.chance(70) {
                    self.endings.push((end, FaultEnd::Rejoin(node)));
                }
            }
            Fault::GivenUp => {
                self.world.crash(node, fault);
                let now = self.world.now;
                self.restarts.insert(
                    node,
                    now + self.fault_random.duration(Duration::from_millis(1500), Duration::from_secs(6)),
                );
                // The others notice first that it is down.
                self.endings.push((now + Duration::from_secs(1), FaultEnd::Change(ClusterChange::Gone(node))));
                // Images that wait get new copies.
                if !self.is_away && self.fault_random.chance(50) {
                    self.set_receivers_away(true);
                    self.endings.push((now + Duration::from_secs(5), FaultEnd::ComeBack));
                }
            }
            Fault::Join => {
                if !self.world.join() {
                    return;
                }
            }
            Fault::Leave => {
                if self.world.checks.staying_members() <= NODES_LEFT_MIN || self.world.damaged_nodes() > 1 {
                    return;
                }
                let change = ClusterChange::Leave(node, LeaveMode::Safely);
                self.endings.push((self.world.now, FaultEnd::Change(change)));
            }
            Fault::Reseat => {
                let weight = self.fault_random.within(0, 4) as u8;
                let zone = ["", "cellar", "roof"][self.fault_random.within(0, 3) as usize];
                let seat = SeatChange { node, weight: Some(weight), zone: Some(zone.to_owned()) };
                self.endings.push((self.world.now, FaultEnd::Change(ClusterChange::Seat(seat))));
                // One new zone seldom leaves all copies of an image in the same.
                for node in self.world.checks.voters() {
                    let zone = ["cellar", "roof"][self.fault_random.within(0, 2) as usize];
                    let seat = SeatChange { node, weight: None, zone: Some(zone.to_owned()) };
                    self.endings.push((self.world.now, FaultEnd::Change(ClusterChange::Seat(seat))));
                }
            }
            Fault::ChangedFile => {
                let sender = self.fault_random.within(0, self.senders.len() as u64) as usize;
                self.senders[sender].changes_next = true;
            }
            Fault::OtherBytes => {
                let sender = self.fault_random.within(0, self.senders.len() as u64) as usize;
                if !self.send_other_bytes(sender) {
                    return;
                }
            }
            Fault::Twins => {
                if !self.send_twins() {
                    return;
                }
            }
            Fault::AckAhead => {
                self.empty_inbox_of_the_rude();
            }
            Fault::Rude => {
                let conn = self.rude.talk(&mut self.world, &mut self.fault_random);
                self.endings.push((end, FaultEnd::HangUp(conn)));
            }
            Fault::ClockJump => {
                let most = if self.fault_random.chance(10) { CLOCK_JUMP_MS_MAX } else { HOUR_MS };
                let ms = self.fault_random.within(0, HOUR_MS + most).cast_signed() - HOUR_MS.cast_signed();
                // The majority overrules a single clock, so half of the jumps move all of them.
                for node in if ms % 2 == 0 { self.world.nodes() } else { vec![node] } {
                    self.world.jump(node, ms);
                }
            }
            Fault::ClockSkew => {
                let ppm = self.fault_random.within(0, 200_000).cast_signed() - 100_000;
                self.world.skew(node, ppm);
                self.endings.push((end, FaultEnd::Skew(node)));
            }
            Fault::Overload => {
                let images = self.fault_random.within(20, 60);
                self.submit(images);
            }
            Fault::ClientBreak => {
                if !self.world.break_client() {
                    return;
                }
            }
            Fault::Reopen => {
                let at = self.fault_random.within(0, self.inboxes.len() as u64) as usize;
                self.inboxes[at].reopens = true;
                return; // Counted when it happens.
            }
            Fault::Dropped | Fault::Unregistered => {
                let receiver = self.fault_random.within(0, self.names.len() as u64) as usize;
                let delete = OperatorTask::Delete { receiver, unregister: fault == Fault::Unregistered, found: None };
                if !self.assign_tasks([
                    OperatorTask::Receipt { content: None },
                    delete,
                    OperatorTask::Receipt { content: None },
                ]) {
                    return;
                }
            }
            Fault::ClientGone => {
                let at = self.fault_random.within(0, (self.senders.len() + self.inboxes.len()) as u64) as usize;
                match self.senders.get_mut(at) {
                    Some(sender) => sender.vanish(&mut self.world),
                    None => self.inboxes[at - self.senders.len()].vanish(&mut self.world),
                }
            }
        }
        self.world.counts.add(fault);
    }

    fn empty_inbox_of_the_rude(&mut self) {
        for conn in self.rude.acknowledge(&mut self.world) {
            self.hang_up_later(conn);
        }
    }

    /// Somebody sends other bytes under the id of an image that is being sent. `false` if there is none.
    fn send_other_bytes(&mut self, sender: usize) -> bool {
        let Some((content, begin)) = self.senders[sender].newest_begin() else { return false };
        let other = self.oracle.impostor(content, self.world.now);
        self.send_as(begin, other);
        true
    }

    /// One node stores an image and is then isolated; another node stores other bytes under the same id. Neither can
    /// pass its bytes on to further holders. Then both tell the leader what they have.
    fn send_twins(&mut self) -> bool {
        let sender = self.fault_random.within(0, self.senders.len() as u64) as usize;
        let Some((content, mut begin)) = self.senders[sender].newest_begin() else { return false };
        begin.image.sequence.0 += self.fault_random.within(1, 100);
        begin.fingerprint.length = self.fault_random.within(1, 100_000);
        let now = self.world.now;
        let first = self.oracle.stray(content, now);
        self.world.cut_holders(true);
        self.send_as(begin.clone(), first);
        self.endings.push((now + Duration::from_millis(400), FaultEnd::FirstTwin(begin, first)));
        self.endings.push((now + Duration::from_secs(9), FaultEnd::Holders));
        true
    }

    fn send_as(&mut self, begin: Begin, content: u64) {
        let conn = impostor(&mut self.world, begin, content);
        self.hang_up_later(conn);
    }

    pub(crate) fn hang_up_later(&mut self, conn: ConnId) {
        self.endings.push((self.world.now + Duration::from_secs(4), FaultEnd::HangUp(conn)));
    }

    /// Heals everything and waits until every image is accepted, delivered and acknowledged, and nothing is left over.
    /// Panics with a report if it takes too long.
    pub fn settle(&mut self) -> RunSummary {
        if let Some(holders) = self.key_users.take() {
            holders.leave(&mut self.world);
        }
        self.heal();
        let mut deadline = self.world.now + Duration::from_secs(HEALED_SECONDS);
        let mut has_given_up = false;
        while !self.is_settled() {
            if self.world.now >= deadline {
                if self.has_impostors() && !has_given_up {
                    has_given_up = true;
                    self.give_up_impostors();
                    deadline += Duration::from_secs(HEALED_SECONDS);
                    continue;
                }
                let pipeline =
                    self.pipeline.as_ref().map(|pipeline| pipeline.progress(&self.world)).unwrap_or_default();
                let history_user = self
                    .history_user
                    .as_ref()
                    .map(|history_user| history_user.progress(&self.world))
                    .unwrap_or_default();
                let watcher = self.watcher.as_ref().map(FolderWatcher::progress).unwrap_or_default();
                panic!(
                    "not settled within {HEALED_SECONDS} s: {pipeline} {watcher} {history_user} {}\n{}",
                    self.report(),
                    self.world.describe()
                );
            }
            self.step();
        }
        self.world.compare_states();
        self.check_erased_bytes_go();
        self.check_nothing_is_held();
        self.done()
    }

    /// Checks what all receivers got.
    pub(crate) fn done(&self) -> RunSummary {
        let deliveries = self.inboxes.iter().enumerate().map(|(at, user)| self.oracle.check_inbox(at, user)).sum();
        let history = &self.world.checks.history;
        RunSummary {
            images: self.oracle.images(),
            end_replies: self.end_replies,
            received: self.received,
            survivals: self.survivals,
            leases: self.world.checks.pools.leased,
            batched: self.world.checks.pools.batched,
            results: self.world.checks.pools.results,
            in_turn: self.world.checks.pools.order.finished_in_turn,
            ahead: self.world.checks.pools.order.leased_ahead,
            answers: self.world.checks.queries.answers,
            retained: history.stays.values().filter(|stay| stay.retained.is_some()).count() as u64,
            forwards: history.forwards(),
            passed: history.passed,
            routed: self.world.checks.routes.accepted.len() as u64,
            overtaken: self.world.checks.routes.outdated,
            erased: history.erased.len() as u64,
            files: self.watcher.as_ref().map_or(0, FolderWatcher::files),
            deliveries,
            records: self.world.checks.committed(),
            checks: self.world.checks.made + deliveries,
            faults: self.world.counts,
            bundles: self.world.bundles,
            lost: self.world.lost() as u64,
            repaired_logs: self.world.repaired_logs,
            damaged: self.world.damaged,
            lost_copies: self.world.checks.lost,
            rejoined: self.world.rejoined,
            refused_rejoins: self.world.refused_rejoins,
            removed: self.world.removed,
            elected: self.world.checks.elected,
            marked_slow: self.world.checks.marked_slow,
            older_starts: self.world.older_starts,
            snapshots: self.world.snapshots,
            caught_up: self.world.caught_up,
            simulated_us: self.world.now.as_micros(),
            hash: self.hash ^ self.world.checks.state_digest(),
        }
    }

    /// Whether somebody sent different bytes under one id.
    fn has_impostors(&self) -> bool {
        self.world.counts.of(Fault::OtherBytes) + self.world.counts.of(Fault::Twins) > 0
    }

    /// Two versions of an image may each have too few holders. Which one counts then stays undecided until the session
    /// ends (documented at `Begin`). The remedy is a new id.
    fn give_up_impostors(&mut self) {
        for sender in self.senders.iter_mut().filter(|sender| sender.newest_begin().is_some()) {
            sender.vanish(&mut self.world);
        }
    }

    pub(crate) fn heal(&mut self) {
        self.world.rates = FaultRates::default();
        if let Some(pipeline) = &mut self.pipeline {
            pipeline.end();
        }
        if let Some(history_user) = &mut self.history_user {
            history_user.mode = TaskSource::Ending;
        }
        if let Some(administrator) = &mut self.administrator {
            administrator.is_ending = true;
        }
        if let Some(watcher) = &mut self.watcher {
            watcher.end();
        }
        if let Some(readers) = self.readers.take() {
            readers.leave(&mut self.world);
        }
        self.world.heal_network();
        self.world.heal_nodes();
        self.world.upgrade(false);
        self.endings
            .retain(|(_, ending)| matches!(ending, FaultEnd::HangUp(_) | FaultEnd::Rejoin(_) | FaultEnd::ComeBack));
        let now = self.world.now;
        for due in self.restarts.values_mut() {
            *due = now;
        }
    }

    /// With everything acknowledged and history ended, no upload, request or byte may be left after the idle time. The
    /// last older nodes are upgraded meanwhile, and then today's version must be enabled.
    fn check_nothing_is_held(&mut self) {
        let deadline = self.world.now + Duration::from_secs(CLEAN_SECONDS);
        let conn = self.rude.end_sessions(&mut self.world);
        self.hang_up_later(conn);
        loop {
            self.end_history();
            self.pass(Duration::from_secs(1));
            let retained = self.world.checks.history.retained.len();
            let left = self.world.under_way();
            let joining_nodes = self.world.joining_nodes();
            let credit = self.world.held_credit();
            if left.is_empty() && retained == 0 && joining_nodes.is_empty() && credit.is_empty() && self.is_settled() {
                self.world.upgrade(true);
                if self.world.is_upgraded() {
                    return;
                }
            }
            self.empty_inbox_of_the_rude();
            if self.world.now + Duration::from_secs(10) >= deadline {
                self.rude.adopt_foreign_sessions(&self.world);
                let conn = self.rude.end_sessions(&mut self.world);
                self.hang_up_later(conn);
            }
            if self.world.now >= deadline {
                panic!(
                    "never released: {left:?}, {retained} retained, credit: {credit:?}, no members: {joining_nodes:?}, version {}\n{}",
                    self.world.checks.enabled(),
                    self.world.describe()
                );
            }
        }
    }

    /// All nodes lose their power until then.
    pub(crate) fn cut_all_power(&mut self, until: Timestamp) {
        for node in self.world.nodes() {
            self.world.crash(node, Fault::PowerAll);
            self.restarts.insert(node, until);
        }
    }

    /// All receivers leave, or come back.
    pub(crate) fn set_receivers_away(&mut self, is_away: bool) {
        self.is_away = is_away;
        for user in &mut self.inboxes {
            if is_away { user.leave(&mut self.world) } else { user.vanish(&mut self.world) }
        }
    }

    pub(crate) fn is_settled(&self) -> bool {
        let is_all_there = self.oracle.is_settled(&self.inboxes) && self.inboxes.iter().all(InboxUser::is_settled);
        is_all_there
            && self.operator.as_ref().is_none_or(Operator::is_idle)
            && self.watcher.iter().all(FolderWatcher::is_idle)
            && self.pipeline.iter().all(|pipeline| pipeline.is_idle(&self.world))
            && self.history_user.iter().all(|history_user| history_user.is_settled(&self.world))
            && self.administrator.iter().all(|administrator| administrator.is_settled(&self.world))
    }

    /// Lets the next event happen. Returns what all users heard.
    pub(crate) fn step(&mut self) -> Vec<ClientEvent> {
        let client_events = self.world.run();
        for event in &client_events {
            let (ClientEvent::Reply(conn, ..) | ClientEvent::Closed(conn)) = event;
            let hashed = [self.hash, self.world.now.as_micros(), conn.0].map(u64::to_le_bytes);
            self.hash = proto::checksum::crc64(hashed.as_flattened());
            self.check_reply(event);
            self.rude.hear(&mut self.world, event);
        }
        for user in &mut self.senders {
            for event in client_events.iter() {
                user.hear(&mut self.world, event);
            }
            user.tick(&mut self.world);
            self.accepted = user.accepted.take().or(self.accepted.take());
            for outcome in user.outcomes.drain(..) {
                let pause = self.fault_random.duration(Duration::from_millis(1), Duration::from_secs(2));
                self.oracle.note(&outcome, self.world.now, pause);
            }
        }
        for (_, user) in self.inboxes.iter_mut().enumerate().filter(|(at, _)| !self.is_away && self.absent != Some(*at))
        {
            for event in client_events.iter() {
                user.hear(&mut self.world, event);
            }
            user.tick(&mut self.world);
        }
        self.step_operator(&client_events);
        if let Some(holders) = &mut self.key_users {
            holders.step_with(&mut self.world, &client_events);
        }
        if let Some(pipeline) = &mut self.pipeline {
            pipeline.step_with(&mut self.world, &client_events);
        }
        if let Some(readers) = &mut self.readers {
            readers.step_with(&mut self.world, &client_events);
        }
        if let Some(watcher) = &mut self.watcher {
            watcher.step_with(&mut self.world, &client_events);
        }
        if let Some(history_user) = &mut self.history_user {
            history_user.step_with(&mut self.world, &client_events);
        }
        if let Some(administrator) = &mut self.administrator {
            administrator.step_with(&mut self.world, &client_events);
        }
        self.check_end_queries();
        for want in self.oracle.take_retries(self.world.now) {
            self.send(want);
        }
        self.world.end_removed();
        self.restart();
        self.end_faults();
        client_events
    }

    /// Checks that a reply is true at this moment.
    fn check_reply(&self, event: &ClientEvent) {
        if let ClientEvent::Reply(_, ClientReply::Acked { inbox, upto }, _) = event {
            let most = self.oracle.images()
                + self.rude.images
                + self.others
                + self.world.checks.routes.accepted.len() as u64
                + self.world.checks.history.forwards()
                + self.history_user.as_ref().map_or(0, HistoryUser::images)
                + self.watcher.as_ref().map_or(0, FolderWatcher::files);
            assert!(upto.0 <= most, "{inbox:?} counts {} images as acknowledged, but only {most} were sent", upto.0);
        }
    }

    /// Restarts nodes some time after they ended.
    fn restart(&mut self) {
        for node in self.world.nodes() {
            if self.world.is_up(node) || self.world.is_lost(node) || self.world.is_removed(node) {
                continue;
            }
            let now = self.world.now;
            let fault_random = &mut self.fault_random;
            let due = *self
                .restarts
                .entry(node)
                .or_insert_with(|| now + fault_random.duration(Duration::from_millis(1), Duration::from_millis(2500)));
            if now >= due {
                self.restarts.remove(&node);
                self.world.start(node);
            }
        }
    }

    fn end_faults(&mut self) {
        let now = self.world.now;
        for at in (0..self.endings.len()).rev() {
            if self.endings[at].0 > now {
                continue;
            }
            match self.endings.swap_remove(at).1 {
                FaultEnd::Rejoin(node) => {
                    self.world.rejoin(node);
                }
                FaultEnd::Holders => self.world.cut_holders(false),
                FaultEnd::ComeBack => self.set_receivers_away(false),
                FaultEnd::Change(change) => self.change(change),
                FaultEnd::FirstTwin(begin, first) => {
                    let whole = fingerprint(first, begin.fingerprint.length);
                    for node in self.world.copies(begin.image, whole) {
                        self.world.isolate(node, true);
                        self.endings.push((now + Duration::from_millis(2500), FaultEnd::Isolate(node)));
                    }
                    self.endings.push((now + Duration::from_millis(1500), FaultEnd::SecondTwin(begin, first)));
                }
                FaultEnd::SecondTwin(begin, first) => {
                    let second = self.oracle.impostor(first, now);
                    self.send_as(begin, second);
                }
                FaultEnd::Cut(from, to) => self.world.cut(from, to, false),
                FaultEnd::Isolate(node) => self.world.isolate(node, false),
                FaultEnd::Clog(from, to) => self.world.clog(from, to, Duration::ZERO),
                FaultEnd::Full(node) => self.world.fill(node, false),
                FaultEnd::Skew(node) => self.world.skew(node, 0),
                FaultEnd::HangUp(conn) => self.world.hang_up(conn),
            }
        }
    }

    /// An operator asks some node for a change.
    pub(crate) fn change(&mut self, change: ClusterChange) {
        self.send_to_any_node(ClientRequest::ChangeCluster { request: RequestId(1), change });
    }

    /// Nobody waits for the answer.
    pub(crate) fn send_to_any_node(&mut self, request: ClientRequest) {
        let nodes = self.world.nodes();
        let asked = nodes[self.fault_random.within(0, nodes.len() as u64) as usize];
        let conn = self.world.connect(CoreAddress { node: asked, core: CoreId(0) }, hello(CoreSelector::Any));
        self.world.request(conn, request, None);
        self.hang_up_later(conn);
    }

    pub(crate) fn report(&self) -> String {
        let inboxes: Vec<_> = self.inboxes.iter().map(InboxUser::progress).collect();
        let open = self.oracle.open();
        let missing = self.oracle.missing(&self.inboxes);
        let raft_statuses: Vec<_> =
            self.world.nodes().into_iter().map(|node| (node, self.world.raft_status(node))).collect();
        format!(
            "{open} wants open; accepted and missing (image, receiver): {missing:?}; inboxes {inboxes:#?}; lost nodes {}; {raft_statuses:#?}",
            self.world.lost()
        )
    }

    /// An impostor begins a sender's next image with other bytes and never completes it. The sender must not have to
    /// wait.
    pub fn outlast_impostor(&mut self) {
        let want = WantedDelivery { sender: 0, receivers: vec![0], length: 2 * UPLOAD_CREDIT_BYTES };
        let first = self.oracle.want(want.clone());
        self.send(first);
        let (content, begin) = loop {
            match self.senders[0].newest_begin() {
                Some(begun) => break begun,
                None => drop(self.step()),
            }
        };
        self.settle();
        let image = ImageId { sequence: Sequence(begin.image.sequence.0 + 1), ..begin.image };
        let rival = self.oracle.stray(content, self.world.now);
        impostor(&mut self.world, Begin { image, ..begin }, rival);
        self.pass(Duration::from_millis(300));
        let second = self.oracle.want(want);
        self.send(second);
        let deadline = self.world.now + Duration::from_secs(10);
        while self.oracle.open() > 0 {
            assert!(self.world.now < deadline, "kept waiting by other bytes: {}", self.report());
            self.step();
        }
    }

    /// With every disk full, registers names until the cluster refuses more, then kills the leader. Receivers that come
    /// back still get everything. Returns how many names fitted.
    pub fn fill_logs(&mut self) -> usize {
        self.submit(10);
        self.settle();
        for user in &mut self.inboxes {
            user.leave(&mut self.world);
        }
        self.submit(10);
        while self.oracle.open() > 0 {
            self.step();
        }
        for node in self.world.nodes() {
            self.world.fill(node, true);
        }
        let world = &mut self.world;
        let mut names = (0..FILL_NAMES_MAX).map(|number| format!("{number:0>120}"));
        let is_refused = |name: String| {
            let mut answers = (0..100).map(|_| ask_once(world, register_as(&name)));
            answers
                .find(|answer| matches!(answer, Ok(_) | Err(Some(Refusal::NoSpace))))
                .is_some_and(|answer| answer.is_err())
        };
        let fitted = names.position(is_refused).expect("a full disk has no room for so many names");
        let leader = self.world.leader().expect("there is a leader on a full disk, too");
        self.world.crash(leader, Fault::Kill);
        for user in &mut self.senders {
            user.vanish(&mut self.world);
        }
        for user in &mut self.inboxes {
            user.vanish(&mut self.world);
        }
        let deadline = self.world.now + Duration::from_secs(30);
        while !self.is_settled() {
            assert!(self.world.now < deadline, "full disks stop the cluster: {}", self.report());
            self.step();
        }
        self.settle();
        fitted
    }

    /// With every disk full, commits records that add nothing to the state. Returns how many were refused for lack of
    /// space.
    pub fn reuse_logs(&mut self, records: u64) -> usize {
        self.submit(10);
        self.settle();
        for node in self.world.nodes() {
            self.world.fill(node, true);
        }
        let probe = ClientRequest::Probe { request: RequestId(1), payload: vec![7; 1000] };
        let answers = (0..records).map(|_| ask_once(&mut self.world, probe.clone()));
        let refused = answers.filter(|answer| *answer == Err(Some(Refusal::NoSpace))).count();
        for user in &mut self.senders {
            user.vanish(&mut self.world);
        }
        for user in &mut self.inboxes {
            user.vanish(&mut self.world);
        }
        self.settle();
        refused
    }

    /// Fills the disk of one follower, and has the leader commit these requests. After each 50, the follower is asked
    /// to commit a probe. Returns whether it sent that client away.
    pub fn full_follower_refuses(&mut self, requests: impl Iterator<Item = ClientRequest>) -> bool {
        self.submit(10);
        self.settle();
        let leader = self.world.leader().expect("a settled cluster has a leader");
        let follower = self.world.nodes().into_iter().find(|node| *node != leader).expect("there are several nodes");
        self.world.fill(follower, true);
        let probe = ClientRequest::Probe { request: RequestId(1), payload: Vec::new() };
        for (number, request) in requests.enumerate() {
            ask_at(&mut self.world, leader, request).expect("two nodes have room");
            if number % 50 == 49 && ask_at(&mut self.world, follower, probe.clone()) == Err(Some(Refusal::NoLeader)) {
                return true;
            }
        }
        false
    }

    /// Cuts each node off from the others in turn, while clients still reach it. Images must arrive before the network
    /// heals.
    pub fn isolate_each(&mut self) {
        for node in self.world.nodes() {
            self.submit(4);
            self.settle();
            self.submit(10);
            self.world.isolate(node, true);
            let due: usize = self.oracle.wants.iter().map(|want| want.receivers.len()).sum();
            let deadline = self.world.now + Duration::from_secs(20);
            while self.inboxes.iter().map(|user| user.stored.len()).sum::<usize>() < due {
                assert!(self.world.now < deadline, "{node} cut off, 20 s later: {}", self.report());
                self.step();
            }
        }
        self.settle();
    }

    /// Kills the leader with images under way and returns how long it took until all were accepted, in microseconds.
    pub fn kill_leader(&mut self) -> Duration {
        self.submit(10);
        self.settle();
        self.submit(4);
        let pause = self.fault_random.duration(Duration::from_micros(1), Duration::from_millis(3));
        self.pass(pause);
        let leader = self.world.leader().expect("a settled cluster has a leader");
        self.world.crash(leader, Fault::Kill);
        self.restarts.insert(leader, Timestamp::MAX);
        let started_at = self.world.now;
        while self.oracle.open() > 0 {
            self.step();
            if self.world.now > started_at + Duration::from_secs(5) {
                panic!("{leader} killed, 5 s later: {}\n{}", self.report(), self.world.describe());
            }
        }
        self.world.now - started_at
    }
}

/// The size of a seed's cluster: three nodes, or five for every fourth seed, or one to which others come; one to three
/// cores, or one to four on unequal nodes.
pub fn plan(seed: u64, limits: RunLimits) -> WorldPlan {
    let nodes = match seed {
        _ if seed % 64 == 61 && !limits.links => 1,
        _ if seed % 4 == 3 => 5,
        _ => 3,
    };
    let is_unequal = limits.unequal && seed % 5 == 1;
    WorldPlan {
        seed,
        nodes,
        cores: if is_unequal { 4 } else { 1 + (seed / 4 % 3) as u16 },
        is_unequal,
        is_busy: seed.is_multiple_of(2),
        is_mixed: limits.versions && !limits.links && seed % 7 < 3,
        // Unlike a remainder, this goes with each value of the other fields.
        has_bundles: limits.bundles && seed.count_ones().is_multiple_of(2),
        segment_bytes: SEGMENT_BYTES[usize::from(!seed.is_multiple_of(3))],
        upload_idle: if seed % 5 == 2 { Duration::from_secs(1) } else { Duration::from_secs(60) },
        trace_lines: limits.trace_lines,
        session_idle_ms: if limits.links { 20_000 } else { SESSION_IDLE_MS },
    }
}

/// Runs one seed completely. Panics at a violation; `shrink::try_run` catches that.
pub fn run(seed: u64, limits: RunLimits) -> RunSummary {
    limits.mutant.while_planted(|| Run::new(plan(seed, limits)).run_to_end(seed, limits))
}

impl Run {
    /// People sign in while things go wrong. Returns how many links were redeemed.
    pub fn sign_in_under_faults(&mut self, seed: u64, limits: RunLimits) -> usize {
        self.key_users = Some(KeyUsers::new(seed));
        // Some links are there before the first fault.
        self.pass(Duration::from_secs(2));
        self.inject_faults(limits.mask, limits.focus, 6);
        self.settle();
        self.world.checks.keys.tokens.len()
    }

    /// A watched folder is away until other sessions have expired, and goes on with its track.
    pub fn track_outlasts_sessions(&mut self, seed: u64) -> RunSummary {
        self.world.plan.session_idle_ms = 20_000;
        self.cut_all_power(self.world.now); // Nodes read their settings when they start.
        self.watcher = Some(FolderWatcher::new(seed));
        self.pass(Duration::from_secs(10));
        let sessions: Vec<_> = self.world.checks.secrets.keys().copied().collect();
        if let Some(watcher) = &mut self.watcher {
            watcher.kill(&mut self.world, Duration::from_secs(90));
        }
        self.pass(Duration::from_secs(95));
        let kept = sessions.iter().filter(|&&session| self.world.checks.state().sessions().next_of(session).is_some());
        assert!(kept.count() == 1 && sessions.len() > 1, "of {sessions:?}, only the track must be left");
        self.settle()
    }

    /// Faults, healing, checks.
    pub(crate) fn run_to_end(&mut self, seed: u64, limits: RunLimits) -> RunSummary {
        if limits.volumes && seed % 19 < 2 && self.world.nodes().len() > 1 {
            return self.volumes_go_missing(limits.mask);
        }
        if limits.volumes && seed % 23 == 22 && self.world.nodes().len() > 1 && !self.world.plan.is_mixed {
            return self.senders_never_pause();
        }
        if limits.volumes && seed % 31 == 30 && self.world.nodes().len() > 1 && !self.world.plan.is_mixed {
            let defect = Defect::ALL[(seed / 62) as usize % Defect::ALL.len()];
            return self.node_is_half_broken(defect, (seed / 31).is_multiple_of(2));
        }
        if limits.volumes && seed % 37 < 2 && self.world.nodes().len() > 2 && !self.world.plan.is_mixed {
            return self.node_has_bad_paths(BadPath::draw(seed));
        }
        if self.world.nodes().len() == 1 && limits.mask.has(Fault::Join) {
            for _ in 0..2 {
                self.world.join();
            }
        }
        let is_ordered = limits.order && (seed / 2).is_multiple_of(2);
        self.pipeline = if limits.pools { Some(Pipeline::new(&mut self.world, seed, is_ordered)) } else { None };
        self.history_user =
            if limits.history { Some(HistoryUser::new(&mut self.world, TaskSource::Drawing)) } else { None };
        let inboxes = OWN.into_iter().chain(POOLS).map(str::to_owned).collect();
        self.administrator =
            if limits.history { Some(Administrator::new(&mut self.world, inboxes, None)) } else { None };
        self.readers = if limits.visitors { Some(Readers::new(seed)) } else { None };
        self.watcher = if limits.visitors { Some(FolderWatcher::new(seed)) } else { None };
        self.key_users = if limits.visitors && seed % 13 < 4 { Some(KeyUsers::new(seed)) } else { None };
        let grants_max = if seed % 13 < 2 { FEW_GRANTS } else { GRANTS_MAX };
        with_tiny_pages(|| with_grants_max(grants_max, || self.inject_faults_and_check(seed, limits)))
    }

    fn inject_faults_and_check(&mut self, seed: u64, limits: RunLimits) -> RunSummary {
        if limits.history && seed % 17 < 9 {
            // Some history is there before the first fault.
            self.submit_round(3000);
            self.pass(Duration::from_secs(2));
        }
        if limits.volumes && seed % 29 < 8 && !self.world.plan.is_mixed {
            self.pass(Duration::from_secs(1));
            self.send_to_any_node(ClientRequest::RepairRate {
                request: RequestId(1),
                bytes_per_second: (seed % 29) << 24,
            });
            self.send_to_any_node(ClientRequest::CountRefusals { refusal: Refusal::ImageTooLarge, times: 1 });
        }
        let drawn = 4 + seed % (PHASES_MAX - 3);
        self.inject_faults(limits.mask, limits.focus, drawn.min(limits.phases));
        let done = self.settle();
        // It takes as long as the rest of a run.
        if seed % 11 >= 4 || limits.mutant != Mutant::None {
            return done;
        }
        self.retain_some();
        self.audit(limits.mask)
    }
}
