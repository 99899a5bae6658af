//! Two pools in a row, a sender that feeds the first, and a real worker for each, and misbehaving workers, which
//! overstay their leases, vanish, repeat old requests and play the operator. Ordered pools have more senders and workers.
//!
//! `PoolChecks` checks the records, and `ledger` the workers. This file checks that no input has two accepted results,
//! and that the real workers drain the pools.

mod isolation;
mod ledger;
pub(crate) mod worker;

use std::collections::BTreeSet;
use std::time::Duration;

use heliograph::administering::session::{Rpc, RpcReply};
use heliograph::connecting::actions::Routing;
use heliograph::working::ExclusiveLock;
use proto::client::ClientRequest;
use proto::dedup::WITHDRAWAL_LEASE;
use proto::ids::{InboxId, InboxSeq, RequestId};
use proto::lease_batches::LeasedImage;
use proto::pools::{GiveBackKind, InboxAction, InboxChange, InboxChanged, PoolPlace, PoolStage};
use proto::postponed_limits::{ALL_INBOXES, DeletionPreview, Postponement};
use proto::refusal::Refusal;
use proto::rules::Rules;
use proto::time::Timestamp;
use proto::versions::Version;
use proto::workers::WorkerInfo;

use self::isolation::IsolationChecks;
use self::worker::SimWorker;
use crate::random::Random;
use crate::routes::administrator::ROUTE;
use crate::users::caller::SimCaller;
use crate::users::transfers::{SendOutcome, SenderUser};
use crate::world::{ClientEvent, World};

pub(crate) const POOLS: [&str; 2] = ["detect", "review"];
const FEEDER: &str = "feeder";
const CAMERAS: [&str; 3] = ["gate", "yard", "roof"];
const ROGUES: usize = 3;
const ATTEMPT_MS: u64 = 6000;
/// Above the contents of the images for galleries.
const CONTENT_FIRST: u64 = 1 << 20;

/// A simulated pipeline of two pools, with correct and misbehaving workers.
pub(crate) struct Pipeline {
    feeder: SenderUser,
    /// Further keys of an ordered pool.
    cameras: Vec<SenderUser>,
    next_feed_at: Timestamp,
    workers: Vec<SimWorker>,
    rogues: Vec<RogueWorker>,
    common: PipelineShared,
}

/// What all workers know.
struct PipelineShared {
    random: Random,
    pools: [InboxId; 2], // 0 until it is registered
    rules: [Rules; 2],
    order_by: [&'static str; 2], // empty unless the pools are ordered
    content: u64,
    exclusive_lock: ExclusiveLock, // the real workers are threads of one program
    isolation: IsolationChecks,
    finished: BTreeSet<InboxSeq>, // places of the first pool whose result was accepted
    is_ending: bool,              // nothing new is sent, functions succeed, and rogues only tidy up
}

struct RogueWorker {
    pool: usize,
    who: Option<WorkerInfo>, // none, as in protocol 8
    caller: SimCaller,
    sender: SenderUser,
    stage: RogueStage,
    lease: u64,
    former: u64,
    rest: Vec<LeasedImage>, // of its batch, the last one first
}

#[derive(Debug)]
enum RogueStage {
    Resting { until: Timestamp },
    Registering,
    Leasing,
    Working { place: InboxSeq, until: Timestamp },
    Renewing(InboxSeq),
    Sending(InboxSeq),
    SendingOutput(InboxSeq),
    Telling,
}

impl Pipeline {
    pub fn new(world: &mut World, seed: u64, is_ordered: bool) -> Pipeline {
        let mut random = Random::new(seed ^ 0x0070_6f6f_6c73);
        let rules = [(); 2].map(|()| Rules {
            lease_ms: Some(random.within(1000, 2500)),
            attempt_ms: Some(ATTEMPT_MS),
            attempts: Some(random.within(1, 4) as u32),
            delay_ms: Some(random.within(1, 200)),
            keep_ms: if random.chance(40) { Some(random.within(1000, 5000)) } else { None },
            max_images: if random.chance(40) { Some(random.within(1, 6)) } else { None },
            drops_oldest: Some(random.chance(50)),
            max_bytes: None,
            stops_key: if is_ordered { Some(random.chance(40)) } else { None },
        });
        // Most images lack these labels, and so share a key.
        let order_by = if is_ordered {
            [*random.pick(&["of", "origin", "origin"]), *random.pick(&["verdict", "origin"])]
        } else {
            [""; 2]
        };
        let pools: &[usize] = if is_ordered { &[0, 1, 0] } else { &[0, 1] };
        let workers = pools.iter().enumerate().map(|(number, &pool)| SimWorker::new(world, number, pool)).collect();
        let rogues = (0..ROGUES).map(|number| RogueWorker::new(world, number, &mut random)).collect();
        let pools = [InboxId(0); 2];
        let finished = BTreeSet::new();
        let common = PipelineShared {
            random,
            pools,
            rules,
            order_by,
            content: CONTENT_FIRST,
            exclusive_lock: ExclusiveLock::default(),
            isolation: IsolationChecks::default(),
            finished,
            is_ending: false,
        };
        Pipeline {
            feeder: SenderUser::new(world, FEEDER, Routing::Any),
            cameras: CAMERAS
                .iter()
                .filter(|_| is_ordered)
                .map(|name| SenderUser::new(world, name, Routing::Any))
                .collect(),
            next_feed_at: Timestamp::ZERO,
            workers,
            rogues,
            common,
        }
    }

    /// From now on the pools must drain.
    pub fn end(&mut self) {
        self.common.is_ending = true;
    }

    pub fn is_idle(&self, world: &World) -> bool {
        self.rogues.iter().all(|rogue| matches!(rogue.stage, RogueStage::Resting { .. }))
            && self.workers.iter().all(|worker| worker.stage() == worker::WorkerStage::Absent)
            && self.feeder.is_idle()
            && self.cameras.iter().all(SenderUser::is_idle)
            && world.checks.pools.is_drained()
    }

    /// Where it stands, for reports.
    pub fn progress(&self, world: &World) -> String {
        let workers = Vec::from_iter(self.workers.iter().map(SimWorker::stage));
        let rogues: Vec<&RogueStage> = self.rogues.iter().map(|rogue| &rogue.stage).collect();
        format!("workers: {workers:?}; rogues: {rogues:?}; in pools: {:?}", world.checks.pools.images())
    }

    pub fn step_with(&mut self, world: &mut World, client_events: &[ClientEvent]) {
        let common = &mut self.common;
        for sender in std::iter::once(&mut self.feeder).chain(&mut self.cameras) {
            for event in client_events.iter() {
                sender.hear(world, event);
            }
            sender.tick(world);
            sender.outcomes.clear();
        }
        if !common.is_ending && common.pools[0].0 > 0 && world.now >= self.next_feed_at {
            self.next_feed_at =
                world.now + common.random.duration(Duration::from_millis(1), Duration::from_millis(700));
            if self.feeder.is_idle() && common.random.chance(60) {
                let receiver = common.route_or(POOLS[0], world);
                self.feeder.upload(world, CONTENT_FIRST, receiver, common.random.within(1, 5) * 1000);
            }
            let (content, length) = common.next_image();
            if common.random.chance(10) {
                for _ in 0..3 {
                    let (content, length) = common.next_image();
                    self.feeder.submit(world, content, &[POOLS[0].to_owned()], length);
                }
            }
            let count = if common.pools[1].0 > 0 && common.random.chance(20) { 2 } else { 1 };
            self.feeder.submit(world, content, &POOLS.map(str::to_owned)[..count], length);
            for camera in self.cameras.iter_mut().filter(|camera| camera.is_idle()) {
                for _ in 0..common.random.within(0, 3) {
                    let (content, length) = common.next_image();
                    camera.submit(world, content, &[POOLS[0].to_owned()], length.min(4000));
                }
            }
        }
        for worker in &mut self.workers {
            worker.step_with(world, common, client_events);
        }
        for rogue in &mut self.rogues {
            rogue.listen(world, client_events);
            rogue.step_with(world, common);
        }
    }
}

/// Asks for the dedup record of the feeder's uploads.
pub(crate) fn dedup_query(request: RequestId) -> ClientRequest {
    let path = format!("card/0{CONTENT_FIRST}.img");
    ClientRequest::DedupRecord { request, sender: FEEDER.to_owned(), name: POOLS[0].to_owned(), path }
}

impl PipelineShared {
    /// Now and then the route, if it exists.
    fn route_or(&mut self, pool: &'static str, world: &World) -> &'static str {
        if world.checks.routes.route(ROUTE).is_some() && self.random.chance(30) { ROUTE } else { pool }
    }

    /// Returns its content.
    fn send_result(&mut self, world: &mut World, sender: &mut SenderUser, place: InboxSeq, worker: u64) -> u64 {
        let receiver = self.route_or(POOLS[1], world);
        let (content, length) = self.next_image();
        sender.input = Some(self.input(place, worker));
        sender.submit(world, content, &[receiver.to_owned()], length);
        content
    }

    fn is_ordered(&self) -> bool {
        !self.order_by[0].is_empty()
    }

    fn on_result(&mut self, place: InboxSeq, is_accepted: bool) {
        assert!(!is_accepted || self.finished.insert(place), "two results were accepted for place {place}");
    }

    fn input(&self, place: InboxSeq, worker: u64) -> PoolPlace {
        PoolPlace { name: POOLS[0].to_owned(), inbox: self.pools[0], place, worker }
    }

    fn next_image(&mut self) -> (u64, u64) {
        self.content += 1;
        let length_max = if self.random.chance(10) { 2 << 20 } else { 50_000 };
        (self.content, self.random.within(1, length_max))
    }
}

impl RogueWorker {
    fn new(world: &mut World, number: usize, random: &mut Random) -> RogueWorker {
        RogueWorker {
            pool: usize::from(number == 0),
            who: if number != 1 { Some(WorkerInfo::new(&format!("rogue-{number}"), 0)) } else { None },
            caller: SimCaller::new(world),
            sender: SenderUser::new(world, "worker", Routing::Any),
            stage: RogueStage::Resting { until: Timestamp::ZERO },
            lease: random.draw() | 1,
            former: random.draw() | 1,
            rest: Vec::new(),
        }
    }

    fn id(&self) -> u64 {
        self.who.as_ref().map_or(0, WorkerInfo::id)
    }

    fn listen(&mut self, world: &mut World, client_events: &[ClientEvent]) {
        for event in client_events.iter() {
            self.sender.hear(world, event);
        }
        self.sender.tick(world);
        self.caller.listen(world, client_events);
    }

    fn step_with(&mut self, world: &mut World, common: &mut PipelineShared) {
        let now = world.now;
        let rest = |common: &mut PipelineShared| RogueStage::Resting {
            until: now + common.random.duration(Duration::from_micros(1), Duration::from_millis(100)),
        };
        self.stage = match (&self.stage, self.caller.answer.take()) {
            (RogueStage::Resting { until }, _) if now >= *until => {
                self.begin(world, common).unwrap_or_else(|| rest(common))
            }
            (&RogueStage::Working { place, until }, _) if now >= until => {
                self.finish(world, common, place).unwrap_or_else(|| rest(common))
            }
            (RogueStage::Sending(_), _) if !self.sender.is_idle() => return,
            (RogueStage::Sending(place), _) => {
                // Outputs that were sent with the result have lower contents.
                let outcome = self.sender.outcomes.drain(..).max_by_key(SendOutcome::content);
                common.on_result(*place, matches!(outcome, Some(SendOutcome::Accepted(_))));
                rest(common)
            }
            (&RogueStage::SendingOutput(place), _) if self.sender.is_idle() => {
                self.sender.outcomes.clear();
                RogueStage::Working { place, until: now }
            }
            (_, None) => return,
            (RogueStage::Registering, Some(Ok(RpcReply::InboxChanged(changed)))) => {
                common.pools[self.pool] = changed.inbox;
                rest(common)
            }
            (RogueStage::Leasing, Some(Ok(RpcReply::InboxChanged(InboxChanged { leased, is_over, .. })))) => {
                if is_over || leased.is_some() {
                    self.former = std::mem::replace(&mut self.lease, common.random.draw() | 1);
                }
                if let Some(image) = leased { RogueWorker::work(image.seq, now, common) } else { rest(common) }
            }
            (RogueStage::Leasing, Some(Ok(RpcReply::Leased(leases)))) => {
                if leases.is_over || !leases.images.is_empty() {
                    self.former = std::mem::replace(&mut self.lease, common.random.draw() | 1);
                }
                self.rest = leases.images.into_iter().rev().collect();
                RogueStage::Resting { until: now }
            }
            (&RogueStage::Renewing(place), Some(_)) => RogueWorker::work(place, now, common),
            (RogueStage::Telling, Some(Ok(_))) => rest(common),
            // An ordered pool leases only failed images by their place.
            (RogueStage::Leasing, Some(Err(Refusal::BadRequest))) if common.is_ordered() => rest(common),
            (_, Some(Err(Refusal::NoSpace | Refusal::NotWaiting | Refusal::Damaged))) => rest(common),
            (stage, Some(answer)) => panic!("a rogue that is {stage:?} was told {answer:?}"),
        };
    }

    /// Now and then for longer than a lease lasts.
    fn work(place: InboxSeq, now: Timestamp, common: &mut PipelineShared) -> RogueStage {
        let longest = if !common.is_ending && common.random.chance(25) {
            Duration::from_millis(3500)
        } else {
            Duration::from_millis(300)
        };
        RogueStage::Working { place, until: now + common.random.duration(Duration::from_micros(1), longest) }
    }

    fn begin(&mut self, world: &mut World, common: &mut PipelineShared) -> Option<RogueStage> {
        if let Some(LeasedImage { lease, image }) = self.rest.pop() {
            self.former = lease;
            return Some(RogueWorker::work(image.seq, world.now, common));
        }
        let inbox = common.pools[self.pool];
        let mut images = world.checks.pools.images();
        images.retain(|((pool, _), _)| *pool == inbox);
        if world.checks.enabled() < Version::BASE || common.is_ending && images.is_empty() && inbox.0 > 0 {
            return None;
        }
        if inbox.0 == 0 {
            self.change(
                world,
                common,
                InboxAction::Configure {
                    is_pool: true,
                    rules: common.rules[self.pool],
                    seal: String::new(),
                    order_by: common.order_by[self.pool].to_owned(),
                },
            );
            return Some(RogueStage::Registering);
        }
        if !common.is_ending && common.random.chance(15) {
            self.change_limits(world, common);
            return Some(RogueStage::Telling);
        }
        let failed: Vec<InboxSeq> =
            images.iter().filter(|(_, stage)| *stage == Some(PoolStage::Failed)).map(|(place, _)| place.1).collect();
        let some = images
            .get(common.random.within(0, images.len() as u64 + 1) as usize)
            .map_or(InboxSeq(1), |(place, _)| place.1);
        let lease = |lease, place| InboxAction::Lease { lease, lease_ms: 0, place, done: InboxSeq(0), wait_ms: 500 };
        let (action, next_stage) = match if common.is_ending { 99 } else { common.random.within(0, 24) } {
            99 if !failed.is_empty() => {
                (InboxAction::Discard { places: failed, is_received: false, lease: 0 }, RogueStage::Telling)
            }
            99 => return None,
            0 => (InboxAction::Retry { places: vec![some] }, RogueStage::Telling),
            1 => {
                let is_received = some.0.is_multiple_of(2);
                let lease = if some.0.is_multiple_of(3) { self.former } else { 0 };
                (InboxAction::Discard { places: vec![some], is_received, lease }, RogueStage::Telling)
            }
            2 => (InboxAction::Done { places: vec![some] }, RogueStage::Telling),
            10..=12 => (
                InboxAction::GiveBack { lease: self.former, how: GiveBackKind::Untouched, reason: String::new() },
                RogueStage::Telling,
            ),
            // As if the network had delayed them.
            3 | 4 => (lease(self.former, InboxSeq(0)), RogueStage::Telling),
            5 | 6 => (
                InboxAction::GiveBack {
                    lease: self.former,
                    how: GiveBackKind::ALL[some.0 as usize % 3],
                    reason: String::new(),
                },
                RogueStage::Telling,
            ),
            8 | 9 => (
                InboxAction::Discard { places: vec![some], is_received: true, lease: WITHDRAWAL_LEASE },
                RogueStage::Telling,
            ),
            7 => (lease(self.lease, some), RogueStage::Leasing),
            _ => (lease(self.lease, InboxSeq(0)), RogueStage::Leasing),
        };
        self.change(world, common, action);
        Some(next_stage)
    }

    /// As an operator who mistypes limits, looks at them, and corrects them.
    fn change_limits(&mut self, world: &mut World, common: &mut PipelineShared) {
        let random = &mut common.random;
        let change = Rules {
            keep_ms: if random.chance(60) { Some(random.within(0, 8) * 1000) } else { None },
            max_images: if random.chance(40) { Some(random.within(0, 8)) } else { None },
            drops_oldest: if random.chance(30) { Some(random.chance(50)) } else { None },
            ..Rules::default()
        };
        let name = POOLS[self.pool].to_owned();
        let delay_ms = random.within(500, 5000);
        let query = match random.within(0, 10) {
            0 => Rpc::Preview(name, change, DeletionPreview::default()),
            1 => Rpc::Postponed(ALL_INBOXES),
            2 => {
                // High enough for the other users of the cluster.
                let change = Rules { max_images: Some(random.within(90_000, 100_000)), ..Rules::default() };
                Rpc::Postpone(Postponement { name: String::new(), inbox: ALL_INBOXES, change, delay_ms })
            }
            3..=6 => Rpc::Postpone(Postponement { name, inbox: common.pools[self.pool], change, delay_ms }),
            _ => {
                let stops_key = if common.is_ordered() { Some(common.random.chance(50)) } else { None };
                return self.change(
                    world,
                    common,
                    InboxAction::Configure {
                        is_pool: true,
                        rules: Rules { stops_key, ..change },
                        seal: String::new(),
                        order_by: String::new(),
                    },
                );
            }
        };
        self.caller.ask(world, query);
    }

    /// `None`: it vanishes with its image.
    fn finish(&mut self, world: &mut World, common: &mut PipelineShared, place: InboxSeq) -> Option<RogueStage> {
        let lease = self.former;
        let worker = self.id();
        let (action, stage) = match common.random.within(0, 16) {
            _ if common.is_ending => return None,
            0 => return None,
            how @ 1..=3 => (
                InboxAction::GiveBack { lease, how: GiveBackKind::ALL[how as usize - 1], reason: "no".into() },
                RogueStage::Telling,
            ),
            4 | 5 => (InboxAction::Renew { lease, lease_ms: 0 }, RogueStage::Renewing(place)),
            7 if place.0.is_multiple_of(2) => {
                (InboxAction::Discard { places: vec![place], is_received: false, lease }, RogueStage::Telling)
            }
            15 if self.pool == 0 && common.pools[1].0 > 0 && world.plan.has_bundles => {
                return Some(self.send_outputs_together(world, common, place));
            }
            13.. if self.pool == 0 && common.pools[1].0 > 0 => {
                let (content, length) = common.next_image();
                self.sender.input = Some(common.input(place, self.id()));
                self.sender.output = 1 + u32::from(common.random.chance(30));
                self.sender.submit(world, content, &[POOLS[1].to_owned()], length);
                return Some(RogueStage::SendingOutput(place));
            }
            8.. if self.pool == 0 && common.pools[1].0 > 0 => {
                if common.random.chance(70) {
                    let receiver = common.route_or(POOLS[1], world);
                    self.sender.pass_on(world, common.input(place, worker), receiver);
                } else {
                    common.send_result(world, &mut self.sender, place, worker);
                }
                return Some(RogueStage::Sending(place));
            }
            _ => (InboxAction::Done { places: vec![place] }, RogueStage::Telling),
        };
        self.change(world, common, action);
        Some(stage)
    }

    /// Sends several outputs in a burst, and perhaps the result behind them.
    fn send_outputs_together(&mut self, world: &mut World, common: &mut PipelineShared, place: InboxSeq) -> RogueStage {
        let has_result = common.random.chance(50);
        self.sender.begin_burst();
        for output in [1, 2, if has_result { 0 } else { 3 }] {
            let (content, length) = common.next_image();
            self.sender.input = Some(common.input(place, self.id()));
            self.sender.output = output;
            self.sender.submit(world, content, &[POOLS[1].to_owned()], length);
        }
        self.sender.end_burst(world);
        if has_result { RogueStage::Sending(place) } else { RogueStage::SendingOutput(place) }
    }

    fn change(&mut self, world: &mut World, common: &PipelineShared, body: InboxAction) {
        let change = InboxChange { name: POOLS[self.pool].to_owned(), inbox: common.pools[self.pool], body };
        let Some(who) = &mut self.who else { return self.caller.ask(world, Rpc::ChangeInbox(change)) };
        who.batch = if self.caller.asked.is_multiple_of(3) { 0 } else { 4 };
        who.session = if common.is_ordered() { 100 + self.pool as u64 } else { 0 };
        who.is_waiting = self.caller.asked.is_multiple_of(2);
        who.avoids_suspects = self.caller.asked.is_multiple_of(5);
        match change.body {
            InboxAction::GiveBack { how: GiveBackKind::Retry, .. } => who.failures += 1,
            InboxAction::Done { .. } => who.failures = 0,
            _ => {}
        }
        let query = Rpc::Work(change, Box::new(who.clone()));
        self.caller.ask(world, query);
    }
}
