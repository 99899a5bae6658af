//! Simulates two or three linked clusters: a run of each, the relays between them, and senders whose images cross from
//! one to another.
//!
//! A relay is part of its node's process, and ends with it. Its connections to its own node and to the other cluster
//! may break like any other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use heliograph::connecting::actions::{Routing, SessionAction};
use heliograph::health::HealthIssue;
use logic::io::events::{ConnId, Input};
use proto::bundles::BUNDLE_IMAGE_BYTES_MAX;
use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::ids::{ClusterId, CoreAddress, CoreId, NodeId, RequestId};
use proto::links::{Link, LinkAction, LinkChange, RelayTask, set_aside_inbox};
use proto::refusal::Refusal;
use proto::time::Timestamp;
use relay::{RelayEvent, RelayInput, RelaySession};

use crate::environment::disk::ChunkFacts;
use crate::faults::{Fault, FaultPhase};
use crate::random::Random;
use crate::routes::administrator::{Administrator, ROUTE};
use crate::scenario::{PHASES_MAX, Run, RunLimits, RunSummary, plan};
use crate::schedules::stalls::NOTICE_TIME;
use crate::users::readers::Readers;
use crate::users::transfers::{InboxUser, SendOutcome, SenderUser, UserConnections, hello, register_as};
use crate::world::ClientEvent;

/// Receivers of images from other clusters, in each cluster.
const RECEIVERS: usize = 2;
/// Senders to other clusters, in each cluster.
const SENDERS: usize = 2;
/// Simulated seconds within which healed clusters must have delivered everything.
const HEALED_SECONDS: u64 = 180;

/// A simulation of linked clusters, with the relays between them.
pub struct LinkedClusters {
    runs: Vec<Run>,
    relays: Vec<RelayUser>,
    senders: Vec<Vec<SenderUser>>,  // by cluster
    receivers: Vec<Vec<InboxUser>>, // by cluster
    images: Vec<LinkedImage>,       // by content
    doubled: usize,                 // images before it may have come twice
    first: usize,                   // images before it need not be there any more
    random: Random,
    cuts: Cuts,
}

/// Where no connection gets through.
#[derive(Default)]
struct Cuts {
    clusters: BTreeMap<(usize, usize), Timestamp>, // from, to: until when
    node: Option<((usize, usize), NodeId)>,        // one node never gets there
}

impl Cuts {
    fn hit(&self, relay: &RelayUser, now: Timestamp) -> bool {
        let way = (relay.own, relay.other);
        self.clusters.get(&way).is_some_and(|&until| now < until) || self.node == Some((way, relay.at.node))
    }
}

/// An image for receivers in several clusters.
struct LinkedImage {
    from: (usize, usize),         // cluster, sender
    to: BTreeSet<(usize, usize)>, // cluster, receiver
    submitted_at: Timestamp,
    outcome: Option<(Timestamp, bool)>, // when it was accepted or refused
}

/// A relay in the process of a node.
struct RelayUser {
    own: usize,
    other: usize,
    at: CoreAddress,
    start: u64,
    relay: RelayTask,
    session: RelaySession,
    home: Option<ConnId>,
    links: UserConnections,
}

fn receiver_name(number: usize) -> String {
    format!("far{number}")
}

fn link_name(cluster: usize) -> String {
    format!("c{cluster}")
}

impl LinkedClusters {
    /// Clusters that all have links to each other, and know each other's receivers.
    pub fn new(seed: u64, limits: RunLimits) -> LinkedClusters {
        let count = if seed % 3 == 2 { 3 } else { 2 };
        let mut random = Random::new(seed ^ 0x11d6_5ee7);
        let mut runs: Vec<Run> = (0..count).map(|number| Run::new(plan(seed + 1_000_003 * number, limits))).collect();
        let clusters: Vec<ClusterId> = runs.iter_mut().map(cluster_of).collect();
        for run in &mut runs {
            for number in 0..RECEIVERS {
                ask(run, &register_as(&receiver_name(number)));
            }
        }
        for (own, run) in runs.iter_mut().enumerate() {
            for other in (0..clusters.len()).filter(|&other| other != own) {
                let link = link_to(other, clusters[other], &mut random);
                change_link(run, LinkChange { action: LinkAction::Add, link });
                for number in 0..RECEIVERS {
                    ask(run, &register_as(&format!("{}@{}", receiver_name(number), link_name(other))));
                }
            }
        }
        let routings = [Routing::Home, Routing::Any];
        let senders = |run: &mut Run| {
            (0..SENDERS).map(|at| SenderUser::new(&mut run.world, &format!("eye{at}"), routings[at % 2])).collect()
        };
        let receivers =
            |run: &mut Run| (0..RECEIVERS).map(|at| InboxUser::new(&mut run.world, &receiver_name(at))).collect();
        LinkedClusters {
            senders: runs.iter_mut().map(senders).collect(),
            receivers: runs.iter_mut().map(receivers).collect(),
            relays: Vec::new(),
            images: Vec::new(),
            first: 0,
            doubled: 0,
            cuts: Cuts::default(),
            random,
            runs,
        }
    }

    /// The last events of all clusters.
    pub(crate) fn take_trace(&mut self) -> Vec<String> {
        let traces = self.runs.iter_mut().enumerate();
        traces
            .flat_map(|(at, run)| run.world.trace.take().into_iter().map(move |line| format!("c{at} {line}")))
            .collect()
    }

    /// Faults in all clusters and between them, then healing and checks.
    pub fn run_to_end(&mut self, seed: u64, limits: RunLimits) -> RunSummary {
        self.runs[0].readers = if limits.visitors { Some(Readers::new(seed)) } else { None };
        let count = self.runs.len();
        if limits.history {
            for (own, run) in self.runs.iter_mut().enumerate() {
                let inboxes = (0..RECEIVERS).map(receiver_name).collect();
                let remote = format!("{}@{}", receiver_name(0), link_name((own + 1) % count));
                run.administrator = Some(Administrator::new(&mut run.world, inboxes, Some(remote)));
            }
        }
        let drawn = 3 + seed % (PHASES_MAX / 2);
        for _ in 0..drawn.min(limits.phases) {
            self.phase(limits);
        }
        let done = self.settle();
        for run in &mut self.runs {
            run.administrator = None;
        } // The routes stay.
        if self.runs.iter().all(|run| run.world.lost() == 0) {
            match seed % 5 {
                1 => self.restore_receiving(),
                2 => self.restore_sending(),
                3 => self.form_anew(limits),
                4 => self.lose_route(),
                _ => self.lose_contact(),
            }
        }
        done
    }

    /// The relays never hear of the images in their outboxes.
    pub fn relays_stall(&mut self) {
        self.runs[0].world.loses_entries = true;
        self.send_some();
        self.pass_until(self.now() + NOTICE_TIME);
        self.runs[0].expect_issue(|issue| matches!(issue, HealthIssue::Stalled { relays: 1.., .. }));
    }

    /// A receiver gets a public key while images for it wait in the other cluster, whose nodes then die as they set
    /// those aside.
    pub fn receiver_turns_sealing_on(&mut self) {
        let names = Vec::from_iter((0..RECEIVERS).map(|at| set_aside_inbox(&link_name(1), &receiver_name(at))));
        for name in names.iter() {
            ask(&mut self.runs[0], &register_as(name));
        }
        let seal = "age1far".to_owned();
        ask(&mut self.runs[1], &ClientRequest::Register { request: RequestId(1), name: receiver_name(1), seal });
        self.pass_until(self.now() + Duration::from_secs(1));
        self.cuts.clusters.insert((0, 1), Timestamp::MAX);
        for _ in 0..5 {
            self.send_some();
        }
        self.runs[0].others *= 3;
        self.pass_until(self.now() + Duration::from_secs(10));
        for name in &names {
            let user = InboxUser::new(&mut self.runs[0].world, name);
            self.receivers[0].push(user);
        }
        let mut plain = 0;
        for image in self.images.iter_mut().filter(|image| image.to.contains(&(1, 1))) {
            let aside =
                |&(cluster, at): &(usize, usize)| if cluster == 1 { (0, RECEIVERS + at) } else { (cluster, at) };
            image.to = image.to.iter().map(aside).collect();
            plain += usize::from(image.outcome.is_some_and(|(_, is_accepted)| is_accepted));
        }
        assert!((1..self.images.len()).contains(&plain), "{plain} of {} images are for it", self.images.len());
        self.cuts.clusters.clear();
        for node in self.runs[0].world.nodes() {
            let rest = self.random.duration(Duration::ZERO, Duration::from_secs(3));
            self.pass_until(self.now() + rest);
            self.runs[0].world.crash(node, Fault::Kill);
        }
        self.settle();
    }

    /// The sending cluster loses its power just when the other has accepted an image, and is away until every session
    /// that can expire has done so.
    fn lose_contact(&mut self) {
        let first = self.images.len();
        self.send_some();
        let stored =
            |clusters: &LinkedClusters| clusters.receivers[1].iter().map(|user| user.stored.len()).sum::<usize>();
        let before = stored(self);
        let deadline = self.now() + Duration::from_secs(HEALED_SECONDS);
        while stored(self) == before {
            assert!(self.now() < deadline, "no image arrives within {HEALED_SECONDS} s: {}", self.report());
            if self.images[first..].iter().all(|image| image.outcome.is_some_and(|(_, is_accepted)| !is_accepted)) {
                return; // There is no space for any of them.
            }
            self.step();
        }
        // Further images may be on their way.
        let rest = self.random.duration(Duration::ZERO, Duration::from_millis(60));
        self.pass_until(self.now() + rest);
        let back_at = self.now() + Duration::from_secs(130);
        self.runs[0].cut_all_power(back_at);
        self.pass_until(back_at);
        self.settle();
    }

    /// One node cannot reach the other cluster. Its outboxes are sent by others.
    fn lose_route(&mut self) {
        let node = self.random.within(0, self.runs[0].world.nodes().len() as u64) as usize;
        self.cuts.node = Some(((0, 1), self.runs[0].world.nodes()[node]));
        for relay in self.relays.iter_mut().filter(|relay| self.cuts.hit(relay, Timestamp::MAX)) {
            relay.links.break_all(&mut self.runs[1].world);
        }
        self.send_some();
        self.settle();
    }

    /// A cluster that was restored from an old copy goes on receiving, although the other has forgotten what it
    /// accepted since.
    fn restore_receiving(&mut self) {
        self.runs[1].set_receivers_away(true);
        let backup = self.runs[1].world.back_up();
        self.send_some();
        self.settle();
        self.runs[1].world.restore(backup);
        self.runs[1].set_receivers_away(false);
        self.begin_again(1);
        self.send_some();
        self.settle();
    }

    /// A cluster that was restored from an old copy gives its places to other images. The other accepts none of them
    /// before the link is reset.
    fn restore_sending(&mut self) {
        self.runs[0].set_receivers_away(true);
        let backup = self.runs[0].world.back_up();
        self.send_some();
        self.settle();
        self.runs[0].world.restore(backup);
        self.runs[0].set_receivers_away(false);
        for cluster in 0..self.runs.len() {
            self.begin_again(cluster);
        }
        self.send_some();
        self.pass_until(self.now() + Duration::from_secs(20));
        for other in 1..self.runs.len() {
            self.link(0, other, LinkAction::Reset);
        }
        // What was accepted without the restored cluster knowing arrives twice.
        self.doubled = self.images.len();
        for run in &mut self.runs {
            run.others *= 2;
        }
        self.send_some();
        self.settle();
    }

    /// The receiving cluster is lost for good, and formed anew. After a reset, it gets what waits.
    fn form_anew(&mut self, limits: RunLimits) {
        self.settle();
        self.runs[1] = Run::new(plan(self.random.draw(), limits));
        self.runs[1].others = self.images.len() as u64;
        while self.runs[1].world.now < self.now() {
            self.runs[1].step();
        }
        self.relays.retain(|relay| relay.own != 1);
        for relay in self.relays.iter_mut().filter(|relay| relay.other == 1) {
            relay.links = UserConnections::default();
        }
        for number in 0..RECEIVERS {
            ask(&mut self.runs[1], &register_as(&receiver_name(number)));
        }
        self.senders[1].clear();
        self.begin_again(1);
        self.send_some();
        self.pass_until(self.now() + Duration::from_secs(2));
        for own in (0..self.runs.len()).filter(|&own| own != 1) {
            self.link(own, 1, LinkAction::Reset);
        }
        self.settle();
    }

    /// What was sent so far is over: receivers of that cluster know nothing of it any more, and it need not be there.
    fn begin_again(&mut self, cluster: usize) {
        self.first = self.images.len();
        for receiver in 0..RECEIVERS {
            let mut user = InboxUser::new(&mut self.runs[cluster].world, &receiver_name(receiver));
            std::mem::swap(&mut user, &mut self.receivers[cluster][receiver]);
            user.leave(&mut self.runs[cluster].world);
        }
    }

    /// Sends images from the first cluster.
    fn send_some(&mut self) {
        for _ in 0..6 {
            self.submit_from(0);
        }
    }

    /// Gives `own` a link to `other`, or a new one.
    fn link(&mut self, own: usize, other: usize, action: LinkAction) {
        let cluster = cluster_of(&mut self.runs[other]);
        let link = link_to(other, cluster, &mut self.random);
        change_link(&mut self.runs[own], LinkChange { action, link });
    }

    fn phase(&mut self, limits: RunLimits) {
        let began = self.now();
        let mut events = Vec::new();
        let mut end = began;
        for (at, run) in self.runs.iter_mut().enumerate() {
            let phase = FaultPhase::draw(limits.mask.without(Fault::Join), limits.focus, &mut run.fault_random);
            run.world.rates = phase.rates;
            let images = run.fault_random.within(0, 3);
            run.submit(images);
            events.extend(phase.events.into_iter().map(|(offset, fault)| (began + offset, at, fault)));
            end = end.max(began + phase.length);
        }
        for _ in 0..self.random.within(0, 8) {
            self.submit();
        }
        if self.random.chance(40) && limits.mask.has(Fault::ClientBreak) {
            self.cut();
        }
        events.sort_unstable();
        for (due, run, fault) in events {
            self.pass_until(due);
            if self.random.chance(30) {
                self.submit();
            }
            self.runs[run].inject(fault);
        }
        self.pass_until(end);
    }

    /// No connection between two clusters works for a while, in one direction.
    fn cut(&mut self) {
        let own = self.random.within(0, self.runs.len() as u64) as usize;
        let other = (own + self.random.within(1, self.runs.len() as u64) as usize) % self.runs.len();
        let until = self.now() + self.random.duration(Duration::from_millis(10), Duration::from_secs(20));
        self.cuts.clusters.insert((own, other), until);
        for relay in self.relays.iter_mut().filter(|relay| (relay.own, relay.other) == (own, other)) {
            relay.links.break_all(&mut self.runs[other].world);
        }
    }

    /// Sends one more image, to receivers in any of the clusters.
    fn submit(&mut self) {
        let from = self.random.within(0, self.runs.len() as u64) as usize;
        self.submit_from(from);
    }

    fn submit_from(&mut self, cluster: usize) {
        let random = &mut self.random;
        let from = (cluster, random.within(0, SENDERS as u64) as usize);
        let length = match random.within(0, 8) {
            0 => 1,
            1..=5 => random.within(2, 50_000),
            6 => (1 << 20) + 1,
            _ => random.within(1 << 20, 9 << 20),
        };
        let all = (0..self.runs.len()).flat_map(|cluster| (0..RECEIVERS).map(move |receiver| (cluster, receiver)));
        let mut to: BTreeSet<(usize, usize)> = all.filter(|_| random.chance(35)).collect();
        let next = ((from.0 + 1) % self.runs.len(), 0);
        to.insert(next);
        let has_route =
            self.runs[cluster].world.checks.routes.route(ROUTE).is_some_and(|line| !line.default.is_empty());
        let name = |&(cluster, receiver): &(usize, usize)| match cluster == from.0 {
            true => receiver_name(receiver),
            false if has_route && (cluster, receiver) == next => ROUTE.to_owned(),
            false => format!("{}@{}", receiver_name(receiver), link_name(cluster)),
        };
        let names: Vec<String> = to.iter().map(name).collect();
        let is_burst =
            self.runs[cluster].world.plan.has_bundles && length <= BUNDLE_IMAGE_BYTES_MAX && random.chance(40);
        let sender = &mut self.senders[from.0][from.1];
        sender.begin_burst();
        for _ in 0..if is_burst { 4 } else { 1 } {
            let content = self.images.len() as u64;
            for run in &mut self.runs {
                run.others += 1;
            }
            let world = &mut self.runs[cluster].world;
            self.images.push(LinkedImage { from, to: to.clone(), submitted_at: world.now, outcome: None });
            sender.submit(world, content, &names, length);
        }
        sender.end_burst(&mut self.runs[cluster].world);
    }

    fn now(&self) -> Timestamp {
        self.runs.iter().map(|run| run.world.now).max().unwrap_or_default()
    }

    fn pass_until(&mut self, end: Timestamp) {
        while self.runs.iter().any(|run| run.world.now < end) {
            self.step();
        }
    }

    /// The cluster whose time is behind takes its next step.
    fn step(&mut self) {
        let own = (0..self.runs.len()).min_by_key(|&at| self.runs[at].world.now).expect("there are clusters");
        let client_events = self.runs[own].step();
        for user in &mut self.receivers[own] {
            for event in client_events.iter() {
                user.hear(&mut self.runs[own].world, event);
            }
            user.tick(&mut self.runs[own].world);
        }
        for user in &mut self.senders[own] {
            for event in client_events.iter() {
                user.hear(&mut self.runs[own].world, event);
            }
            user.tick(&mut self.runs[own].world);
            for outcome in user.outcomes.drain(..) {
                let (content, is_accepted) = match outcome {
                    SendOutcome::Accepted(content) => (content, true),
                    // It was accepted, and its bytes were lost later.
                    SendOutcome::Unknown(_) | SendOutcome::Refused(_, Refusal::Damaged) => continue,
                    SendOutcome::Refused(content, _) => (content, false),
                };
                self.images[content as usize].outcome = Some((self.runs[own].world.now, is_accepted));
            }
        }
        self.change_relays(own);
        for relay in &mut self.relays {
            relay.hear(&mut self.runs, own, &client_events, &self.cuts);
        }
    }

    fn change_relays(&mut self, own: usize) {
        for (at, start, wanted) in std::mem::take(&mut self.runs[own].world.relays) {
            let is_over = |relay: &mut RelayUser| {
                (relay.own, relay.at) == (own, at) && (relay.start != start || !wanted.contains(&relay.relay))
            };
            for mut relay in self.relays.extract_if(.., is_over).collect::<Vec<_>>() {
                relay.end(&mut self.runs);
            }
            for relay in wanted {
                let is_known = |known: &RelayUser| (known.own, known.at, &known.relay) == (own, at, &relay);
                if !self.relays.iter().any(is_known) {
                    let other = relay.link.name[1..].parse().expect("a name of this module");
                    let session = RelaySession::new(relay.clone(), self.random.draw());
                    let home = None;
                    let links = UserConnections::default();
                    self.relays.push(RelayUser { own, other, at, start, relay, session, home, links });
                }
            }
        }
        let runs = &self.runs;
        let is_gone = |relay: &mut RelayUser| !runs[relay.own].world.is_running(relay.at.node, relay.start);
        for mut relay in self.relays.extract_if(.., is_gone).collect::<Vec<_>>() {
            relay.end(&mut self.runs);
        }
    }

    /// Heals everything and waits until each image is where it belongs.
    fn settle(&mut self) -> RunSummary {
        for run in &mut self.runs {
            run.heal();
        }
        self.cuts.clusters.clear();
        let deadline = self.now() + Duration::from_secs(HEALED_SECONDS);
        while !self.is_settled() {
            if self.now() >= deadline {
                panic!("not settled within {HEALED_SECONDS} s: {}", self.report());
            }
            self.step();
        }
        let deliveries = self.check();
        self.done(deliveries)
    }

    /// What all clusters did, and what their receivers got.
    fn done(&self, deliveries: u64) -> RunSummary {
        let mut done = RunSummary::default();
        for run in &self.runs {
            done.add(&run.done());
        }
        RunSummary { images: done.images + self.images.len() as u64, deliveries: done.deliveries + deliveries, ..done }
    }

    fn is_settled(&self) -> bool {
        self.runs.iter().all(Run::is_settled)
            && self.missing().is_none()
            && self.receivers.iter().flatten().all(InboxUser::is_settled)
            && self.senders.iter().flatten().all(|sender| sender.newest_begin().is_none())
    }

    /// An accepted image that a receiver lacks.
    fn missing(&self) -> Option<(usize, (usize, usize))> {
        let accepted = self
            .images
            .iter()
            .enumerate()
            .skip(self.first)
            .filter(|(_, image)| image.outcome.is_some_and(|(_, is)| is));
        accepted.flat_map(|(content, image)| image.to.iter().map(move |&to| (content, to))).find(
            |&(content, (cluster, receiver))| !self.receivers[cluster][receiver].stored.contains(&(content as u64)),
        )
    }

    /// Each image came once, only to its receivers, was not refused, and came after those that its sender had sent
    /// before.
    fn check(&self) -> u64 {
        let mut checked = 0;
        for (cluster, receivers) in self.receivers.iter().enumerate() {
            for (receiver, user) in receivers.iter().enumerate() {
                let mut seen = BTreeSet::new();
                let mut began = BTreeMap::new();
                for &content in &user.stored {
                    let image = &self.images[content as usize];
                    let at = format!("receiver {receiver} of cluster {cluster}");
                    if !seen.insert(content) {
                        assert!((content as usize) < self.doubled, "{at} got image {content} twice");
                        continue;
                    }
                    assert!(image.to.contains(&(cluster, receiver)), "image {content} was not for {at}");
                    let (decided_at, is_accepted) = image.outcome.unwrap_or((Timestamp::MAX, true));
                    assert!(is_accepted, "image {content} was refused, but {at} got it");
                    let began = began.entry(image.from).or_insert(Timestamp::ZERO);
                    assert!(decided_at >= *began, "{at} got image {content} after a later one of its sender");
                    *began = image.submitted_at.max(*began);
                    checked += 1;
                }
            }
        }
        checked
    }

    fn report(&self) -> String {
        let runs: Vec<String> = self
            .runs
            .iter()
            .filter(|run| !run.is_settled())
            .map(|run| run.report().chars().take(3000).collect())
            .collect();
        let relays: Vec<String> = self
            .relays
            .iter()
            .filter(|relay| !relay.session.status().up || relay.session.is_busy())
            .map(|relay| format!("{} {} of {}: {:?}", relay.own, relay.relay.outbox, relay.at, relay.session))
            .collect();
        format!("missing {:?}; relays {relays:#?}; runs {runs:#?}", self.missing())
    }
}

impl RelayUser {
    fn hear(&mut self, runs: &mut [Run], from: usize, client_events: &[ClientEvent], cuts: &Cuts) {
        let now = runs[from].world.now;
        let is_cut = cuts.hit(self, now);
        if from == self.own {
            for event in client_events {
                match event {
                    ClientEvent::Reply(conn, reply, facts) if self.home == Some(*conn) => {
                        self.step(runs, now, RelayInput::OwnNodeReply(reply.clone()), *facts, is_cut);
                    }
                    ClientEvent::Closed(conn) if self.home == Some(*conn) => {
                        self.home = None;
                        self.step(runs, now, RelayInput::OwnNodeClosed, None, is_cut);
                    }
                    _ => {}
                }
            }
        }
        if from == self.other {
            for event in client_events {
                if let Some(input) = self.links.hear(event) {
                    self.step(runs, now, RelayInput::Connection(input), None, is_cut);
                }
            }
        }
        if now >= self.session.wake_at() {
            self.step(runs, now, RelayInput::Tick, None, is_cut);
        }
    }

    fn step(&mut self, runs: &mut [Run], now: Timestamp, input: RelayInput, facts: Option<ChunkFacts>, is_cut: bool) {
        let mut actions = Vec::new();
        self.session.step(now, input, &mut actions);
        for action in actions {
            match action {
                SessionAction::Connect { connection, address, target, cluster } => {
                    let world = &mut runs[self.other].world;
                    self.links.connect(world, connection, &address, target, cluster);
                    if is_cut {
                        self.links.break_all(world);
                    }
                }
                SessionAction::Close { connection } => self.links.close(&mut runs[self.other].world, connection),
                SessionAction::Send { connection, request } => {
                    self.links.send(&mut runs[self.other].world, connection, request)
                }
                SessionAction::Event(RelayEvent::Open) => {
                    let target = CoreSelector::Core(self.at.core);
                    self.home = Some(runs[self.own].world.connect(self.at, hello(target)));
                }
                SessionAction::Event(RelayEvent::Close) => {
                    if let Some(conn) = self.home.take() {
                        runs[self.own].world.hang_up(conn);
                    }
                }
                SessionAction::Event(RelayEvent::Ask(request)) => {
                    if let Some(conn) = self.home {
                        runs[self.own].world.request(conn, request.clone(), None);
                    }
                }
                SessionAction::Event(RelayEvent::Forward(link, head)) => {
                    self.links.send_chunk(&mut runs[self.other].world, link, head, facts);
                }
                SessionAction::Event(RelayEvent::FullThere(receivers)) => {
                    let world = &mut runs[self.own].world;
                    if world.is_running(self.at.node, self.start) {
                        world.input(self.at, Input::RemoteInboxesFull { receivers });
                    }
                }
                SessionAction::Event(RelayEvent::Stuck) => {
                    let status = self.session.status();
                    let world = &mut runs[self.own].world;
                    if world.is_running(self.at.node, self.start) {
                        world.input(self.at, Input::Relay { status, is_stuck: true });
                    }
                }
            }
        }
    }

    fn end(&mut self, runs: &mut [Run]) {
        self.links.close_all(&mut runs[self.other].world);
        if let Some(conn) = self.home.take() {
            runs[self.own].world.hang_up(conn);
        }
    }
}

fn link_to(other: usize, cluster: ClusterId, random: &mut Random) -> Link {
    Link {
        name: link_name(other),
        addresses: (1..=3).map(|node| format!("node{node}:1")).collect(),
        cluster,
        key: u128::from(random.draw()) << 64 | u128::from(random.draw()),
        image_bytes_max: 64 << 20,
        is_open: true,
        access: String::new(),
    }
}

/// Asks random nodes until one answers. The users of that cluster go on meanwhile.
fn ask(run: &mut Run, request: &ClientRequest) -> ClientReply {
    loop {
        let nodes = run.world.nodes();
        let node = nodes[run.world.random.within(0, nodes.len() as u64) as usize];
        let conn = run.world.connect(CoreAddress { node, core: CoreId(0) }, hello(CoreSelector::Any));
        run.world.request(conn, request.clone(), None);
        let deadline = run.world.now + Duration::from_secs(3);
        while run.world.now < deadline {
            for event in run.step() {
                match event {
                    ClientEvent::Reply(from, ClientReply::Welcome { .. } | ClientReply::HomeInfo(_), _)
                        if from == conn => {}
                    ClientEvent::Reply(from, ClientReply::Failure { refusal, text, .. }, _) if from == conn => {
                        assert!(refusal.is_transient(), "{request:?} was refused: {text}");
                    }
                    ClientEvent::Reply(from, reply, _) if from == conn => {
                        run.world.hang_up(conn);
                        return reply;
                    }
                    _ => {}
                }
            }
        }
        run.world.hang_up(conn);
    }
}

fn cluster_of(run: &mut Run) -> ClusterId {
    match ask(run, &ClientRequest::Status { request: RequestId(1) }) {
        ClientReply::Status { status, .. } => status.cluster,
        other => panic!("a question for the status was answered by {other:?}"),
    }
}

fn change_link(run: &mut Run, change: LinkChange) {
    let answer = ask(run, &ClientRequest::ChangeLink { request: RequestId(1), change });
    assert!(matches!(answer, ClientReply::Done { .. }), "a link was answered by {answer:?}");
}
