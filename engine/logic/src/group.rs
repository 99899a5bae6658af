//! The consensus group, on core 0: bootstrap, the replicated state, who is up, and what the other cores are told.
//!
//! ```text
//! empty directory -> Bootstrapping -> identity durable -> Running
//!                 -> Rejoining -> vote durable -> identity durable -> Running, healing
//! ```
//! A member (`running`) joins `consensus` and `state` with three parts: the `leader`'s duties, `queries`, and each `snapshot`.
//!
//! | file | decides |
//! |---|---|
//! | `running`, `recovery` | how a member joins the parts below; how it starts |
//! | `membership` | how a cluster forms, and who belongs to it |
//! | `consensus`, `log` | elections and replication; the log on disk |
//! | `state`, `snapshot` | what the records mean; the files that replace old entries |
//! | `leader`, `queries` | the leader's duties; answers from the state |
//! | `histories` | whom this node may follow, and when a majority contradicts it |
//! | `claims` | which image bytes the cores of this node keep |
//! | `scribe` | when an event of the audit trail gets its line in the log of the process |
//! | `forecast`, `mending` | what a start would do to the files, for `helio log verify` and `repair` |

mod claims;
pub mod consensus;
pub mod forecast;
mod histories;
pub(crate) mod leader;
pub mod log;
pub mod membership;
pub mod mending;
mod queries;
mod recovery;
mod running;
mod scribe;
pub mod snapshot;
pub mod state;

use std::sync::Arc;

use proto::client::NodeStatus;
use proto::condition::Condition;
use proto::discards::Discard;
use proto::error::Refusal;
use proto::ids::{Address, ClusterId, CoreId, Incarnation, LogIndex, NodeId};
use proto::limits::SECTOR_BYTES;
use proto::peer::{self, PeerMessage};
use proto::reasons::Reason;
use proto::ring::Member;
use proto::versions::{Span, Version};

use self::histories::{Source, TEXT_OF_CONTRADICTED};
use self::membership::catching_up::CatchingUp;
use self::membership::gate::text_of_outdated;
use self::membership::heard::Heard;
use self::membership::paths::Paths;
use self::membership::rejoin::{Rejoining, TEXT_OF_REMOVED, text_of_replaced};
use self::queries::status::Reports;
use self::recovery::FOR_GOOD;
use self::running::Running;
use crate::group::consensus::{RaftManager, Request, group_address};
use crate::group::leader::answers::refuse_all;
use crate::group::leader::joining::Cluster;
use crate::group::log::vote::Vote;
use crate::group::membership::bootstrap::Bootstrap;
use crate::group::membership::identity::{Identity, IdentityError, IdentityState, MemberIdentity, Membership};
use crate::group::snapshot::Preloaded;
use crate::group::state::State;
use crate::seam::bookmark::Progress;
use crate::seam::context::Context;
use crate::seam::io::{CoreNote, Effect, Input, MachineFaults, Now, Ticket};
use crate::seam::limits::{EXPIRY_AGAIN_US, EXPIRY_US, FAREWELL_US, GREETING_US};
use crate::seam::load::Load;
use crate::seam::mutant::Mutant;
use crate::seam::requests::Answer;
use crate::seam::start::{Beginning, GroupStart, InitialMember, ShardConfig, StartError};
use crate::seam::view::View;

/// For a node whose data directory does not belong to the existing cluster.
const STRANGER: &str = "the cluster exists, but this node's data directory does not belong to it: it was emptied or \
                        is new. If the node lost its directory for good, start it with --rejoin to add it to the \
                        cluster again. If it never was a member, start it with --join instead of a list of members";

type VoteSector = Box<[u8; SECTOR_BYTES]>;

/// This node's part of the Raft group, from bootstrap to running member.
pub(crate) struct Group {
    config: ShardConfig,
    identity: Identity,
    phase: Phase,
    raising: Option<(Ticket, Version)>, // a higher floor that is not durable yet
    view: Arc<View>,                    // as last told to the cores
    reports: Reports,
    heard: Heard,
    pub paths: Paths,
    pub faults: MachineFaults,
    greeting_us: u64,    // when the next greeting, or request to return, is due
    expiry_us: u64,      // when the next look for ended sessions is due
    end_us: Option<u64>, // this node is to end, at this time at the latest
}

enum Phase {
    /// The nonce is not durable yet. The vote is left from an admission that was interrupted, if there is one.
    Naming(Ticket, Option<Vote>),
    /// Waits for all initial members.
    Bootstrapping(Bootstrap),
    /// Asks the leader to admit this node.
    Rejoining(Rejoining),
    /// Admitted. The vote is not durable yet.
    Voting(Ticket, Box<(Membership, VoteSector)>),
    /// The membership is not durable yet. The vote is the one to begin with, if there is one.
    Joining(Ticket, Box<(Membership, Option<VoteSector>)>),
    /// A member of the cluster.
    Running(Box<Running>),
    /// A majority has another history. The node does nothing more, and ends when its identity says so durably.
    Contradicted(Ticket),
}

impl Group {
    /// Begins with what is on disk. A directory without an identity begins its bootstrap.
    pub fn new(
        config: ShardConfig,
        start: &GroupStart<'_>,
        newest: Option<Preloaded>,
        now: Now,
        first_ticket: Ticket,
        out: &mut Vec<Effect>,
    ) -> Result<Group, StartError> {
        let identity = identity_of(&config, start)?;
        for member in &config.members {
            out.push(Effect::PeerAddress { node: member.node, address: member.peer_address.clone() });
        }
        let phase = match &identity.state {
            IdentityState::Member(membership) => {
                Phase::Running(Box::new(Running::begin(&config, &identity, membership, start, newest, out)?))
            }
            IdentityState::Empty => {
                out.push(Effect::IdentityWrite { ticket: first_ticket, bytes: identity.encode() });
                let vote = start.vote.as_ref().and_then(|[one, other]| Vote::choose([one, other]).ok().flatten());
                Phase::Naming(first_ticket, vote)
            }
        };
        let reports = match &phase {
            Phase::Running(running) => Reports::new(config.address.node, config.cores, &running.manager.ahead()),
            _ => Reports::new(config.address.node, config.cores, &[]),
        };
        Ok(Group {
            paths: Paths::new(config.cores),
            config,
            identity,
            phase,
            raising: None,
            view: Arc::default(),
            reports,
            heard: Heard::new(now),
            faults: MachineFaults::default(),
            greeting_us: 0,
            expiry_us: now.mono_us + EXPIRY_US,
            end_us: None,
        })
    }

    /// Adds the figures of the leader.
    pub fn load(&self, load: Load) -> Load {
        self.running().map_or(load, |running| running.duties.admission.load(load))
    }

    /// Leader election and log replication, if they run.
    pub fn consensus(&self) -> Option<&RaftManager> {
        self.running().map(|running| &running.manager)
    }

    /// The replicated state, once there is any.
    pub fn state(&self) -> Option<&State> {
        self.running().map(|running| &running.state).filter(|state| !state.ring().members().is_empty())
    }

    /// This node's cluster and incarnation, and the members that its log names. `None` until it is a member.
    pub fn belonging(&self) -> Option<(ClusterId, Incarnation, Vec<InitialMember>)> {
        let running = self.running()?;
        Some((running.membership.cluster, running.membership.incarnation, running.recorded_members()))
    }

    /// See `View::shut_out`.
    pub fn shut_out_because(&self) -> Option<&str> {
        self.view.shut_out.as_deref()
    }

    /// How far the scrub of log and snapshots has come.
    pub fn scrub_progress(&self) -> Option<Progress<LogIndex>> {
        self.running()?.snapshots.scrub_progress()
    }

    /// Continues that of an earlier process.
    pub fn resume_scrub(&mut self, progress: Progress<LogIndex>, now: Now) {
        if let Phase::Running(running) = &mut self.phase {
            running.snapshots.resume_scrub(progress, now);
        }
    }

    fn running(&self) -> Option<&Running> {
        match &self.phase {
            Phase::Running(running) => Some(running),
            _ => None,
        }
    }

    /// A message for the group, from another node or another core of this one. `incarnation`: the sender's when it was
    /// sent.
    pub fn on_peer(
        &mut self,
        cx: &mut Context<'_>,
        (from, incarnation): (Address, Incarnation),
        link: u64,
        message: PeerMessage,
    ) {
        let source = Source { address: from, incarnation, link };
        // A greeting does not show that a node is up: a node that lost its directory sends them for ever, and must not
        // stay a home.
        if from.node != cx.me.node && !matches!(message, PeerMessage::Bootstrap(_)) {
            if let Phase::Running(running) = &self.phase
                && running.is_of_former_incarnation(from.node, incarnation, &message)
            {
                cx.discard(Discard::Outdated);
                return running.tell_replaced(cx, from.node);
            }
            if self.view.shut_out.is_some() && matches!(message, PeerMessage::Raft(_)) {
                return cx.discard(Discard::NotMember); // For the directory that replaced this one.
            }
            let is_comparison = matches!(message, PeerMessage::Compare(_));
            if !is_comparison && self.running().is_some_and(|running| running.histories.is_ignored(source)) {
                return cx.discard(Discard::Invalid);
            }
            // These come from a node that neither leads nor follows, too.
            if !is_comparison && !matches!(message, PeerMessage::Ping { .. } | PeerMessage::Pong { .. }) {
                self.heard.on_message(from.node, cx.now);
            }
        }
        match (&mut self.phase, message) {
            (_, PeerMessage::Bootstrap(message)) => self.on_bootstrap(cx, from, message),
            (Phase::Running(running), message) => running.on_peer(cx, source, message),
            (_, PeerMessage::Request { origin, request, hops, is_repeat, body, by }) => {
                let request = Request { origin, request, hops, is_repeat, body, by };
                refuse_all(cx.out, &request, Refusal::NotReady, "the cluster is being formed");
            }
            _ => cx.discard(Discard::NotMember),
        }
    }

    /// A message about who belongs to the cluster.
    fn on_bootstrap(&mut self, cx: &mut Context<'_>, from: Address, message: peer::Bootstrap) {
        match (&mut self.phase, message) {
            (Phase::Running(running), peer::Bootstrap::Empty { .. }) => {
                let (cluster, members) = (running.membership.cluster, running.membership.founders());
                cx.send(from, PeerMessage::Bootstrap(peer::Bootstrap::Minted { cluster, members }));
            }
            (Phase::Running(running), question @ peer::Bootstrap::Rejoin { .. }) => {
                let Running { duties, state, manager, membership, .. } = &mut **running;
                duties.on_rejoin(cx, &Cluster { state, manager, membership, heard: &self.heard }, from, question);
            }
            (Phase::Running(_), peer::Bootstrap::Deferred { incarnation, text, .. }) => {
                let own = self.identity.incarnation();
                let replaced = || text_of_replaced(self.identity.node, incarnation, own);
                if incarnation > own {
                    let why = if Reason::NodeRemoved.is_in(&text) { TEXT_OF_REMOVED.to_owned() } else { replaced() };
                    self.shut_out(cx, &why);
                }
            }
            // One write of the identity at a time. The question is repeated.
            (Phase::Rejoining(_), _) if self.raising.is_some() => cx.discard(Discard::NotMember),
            (Phase::Rejoining(_), peer::Bootstrap::Deferred { enabled, .. })
                if enabled > self.identity.floor && enabled <= self.config.version =>
            {
                self.raise_floor(cx, enabled);
            }
            (Phase::Rejoining(rejoining), message) => {
                if let Some((membership, vote)) = rejoining.on_message(cx, from.node, message) {
                    if self.config.beginning == Beginning::AsksToRejoin {
                        let text = "the leader has admitted this node".to_owned();
                        return cx.out.push(Effect::End { is_removed: false, text });
                    }
                    let Membership { cluster, incarnation, .. } = membership;
                    tracing::info!(%cluster, %incarnation, "joined the cluster; recovering the log from peers");
                    let (ticket, sector) = (cx.tickets.next(), vote.encode());
                    cx.out.push(Effect::VoteWrite { ticket, sector: sector.clone() });
                    self.phase = Phase::Voting(ticket, Box::new((membership, sector)));
                }
            }
            (Phase::Bootstrapping(bootstrap), message) => {
                if let Some(minted) = bootstrap.on_message(from.node, &message) {
                    self.view = Arc::default();
                    self.write_membership(cx, minted.membership(Incarnation(1)), None);
                } else if bootstrap.is_stranger() {
                    self.shut_out(cx, STRANGER);
                }
            }
            // Late answers to what this node asked before it was a member.
            (Phase::Running(_), peer::Bootstrap::Minted { .. } | peer::Bootstrap::Admitted { .. }) => {
                cx.discard(Discard::Outdated)
            }
            // This node waits for its disk. All these messages are repeated.
            (Phase::Naming(..) | Phase::Voting(..) | Phase::Joining(..) | Phase::Contradicted(_), _) => {
                cx.discard(Discard::NotMember)
            }
        }
    }

    /// Makes older programs refuse the data directory. Others hear of it only when that is durable.
    fn raise_floor(&mut self, cx: &mut Context<'_>, floor: Version) {
        if floor > self.identity.floor && self.raising.is_none() {
            let ticket = cx.tickets.next();
            cx.out.push(Effect::IdentityWrite { ticket, bytes: Identity { floor, ..self.identity.clone() }.encode() });
            self.raising = Some((ticket, floor));
        }
    }

    /// Stops for good if a majority has another history. After many more terms nobody could tell any more, so the directory
    /// remembers it.
    fn end_if_contradicted(&mut self, cx: &mut Context<'_>) {
        let is_outvoted = self.running().is_some_and(|running| running.histories.is_outvoted(running.manager.voters()));
        if !is_outvoted || self.raising.is_some() {
            return;
        }
        self.identity.is_contradicted = true;
        let ticket = cx.tickets.next();
        cx.out.push(Effect::IdentityWrite { ticket, bytes: self.identity.encode() });
        self.phase = Phase::Contradicted(ticket);
        self.tell(cx, View { contact: false, shut_out: Some(TEXT_OF_CONTRADICTED.into()), ..(*self.view).clone() });
    }

    /// From now on this node refuses clients and tells them why. The process continues: no message of another node may
    /// end it.
    fn shut_out(&mut self, cx: &mut Context<'_>, why: &str) {
        if self.view.shut_out.is_none() {
            tracing::error!("{why}");
            self.tell(cx, View { shut_out: Some(why.into()), ..(*self.view).clone() });
        }
    }

    /// Tells every core the new view.
    fn tell(&mut self, cx: &mut Context<'_>, view: View) {
        let before = std::mem::replace(&mut self.view, Arc::new(view));
        if before.ring.epoch() != self.view.ring.epoch() {
            if before.ring.members().is_empty() {
                tell_other_options(&self.config, &self.view);
            }
            let changed = self.view.ring.changed_since(&before.ring);
            for member in changed.filter(|member| member.node != cx.me.node) {
                cx.out.push(Effect::PeerAddress { node: member.node, address: member.peer_address.clone() });
            }
        }
        for core in 0..self.config.cores {
            cx.tell(CoreId(core), CoreNote::View(Arc::clone(&self.view)));
        }
    }

    /// Tells the cores if the view has changed.
    fn tell_news(&mut self, cx: &mut Context<'_>) {
        let Phase::Running(running) = &self.phase else { return };
        if let Some(view) = running.news(cx, &self.config, &self.heard, &self.view) {
            self.tell(cx, view);
        }
    }

    /// A node cannot be reached.
    pub fn on_unreachable(&mut self, cx: &mut Context<'_>, node: NodeId) {
        if let Phase::Running(running) = &mut self.phase {
            running.on_unreachable(node, cx.now);
        }
    }

    /// See `Queries::on_barrier`.
    pub fn on_barrier(&mut self, cx: &mut Context<'_>, answer: &Answer) {
        if let Phase::Running(running) = &mut self.phase {
            running.queries.on_barrier(cx, answer);
        }
    }

    /// See `CatchingUp::on_answer`.
    pub fn on_catch_up(&mut self, cx: &mut Context<'_>, answer: &Answer) {
        if let Phase::Running(running) = &mut self.phase {
            running.catching_up.on_answer(answer, cx.now);
        }
    }

    /// Messages for another core queue up, and arrive. Pings wait behind them, so this is its answer.
    pub fn on_pulse(&mut self, at: Address) {
        if let Phase::Running(running) = &mut self.phase
            && at.core == CoreId(0)
            && !Mutant::ThinLineLooksCut.is_planted()
        {
            running.reach.on_answer(at.node);
        }
    }

    /// A completion that belongs to the group's files.
    pub fn on_completion(&mut self, cx: &mut Context<'_>, input: Input) {
        match (&mut self.phase, input) {
            (phase, Input::IdentityWritten { ticket })
                if let Some((_, floor)) = self.raising.filter(|(waits, _)| *waits == ticket) =>
            {
                tracing::info!(version = %floor, "older versions cannot use this data directory any more");
                (self.identity.floor, self.raising) = (floor, None);
                if let Phase::Running(running) = phase {
                    running.gate.on_floor(floor);
                }
            }
            (Phase::Naming(waits, vote), Input::IdentityWritten { ticket }) if *waits == ticket => {
                let vote = *vote;
                self.start_bootstrap(cx, vote);
            }
            (Phase::Voting(waits, begun), Input::VoteWritten { ticket }) if *waits == ticket => {
                let (membership, sector) = (**begun).clone();
                self.write_membership(cx, membership, Some(sector));
            }
            (Phase::Joining(waits, begun), Input::IdentityWritten { ticket }) if *waits == ticket => {
                let (membership, vote) = (**begun).clone();
                self.start_running(cx, &membership, vote);
            }
            (Phase::Contradicted(waits), Input::IdentityWritten { ticket }) if *waits == ticket => {
                cx.out.push(Effect::Fatal { text: TEXT_OF_CONTRADICTED.to_owned() });
            }
            (Phase::Contradicted(_), _) => {} // Of the log or a snapshot.
            (Phase::Running(running), input) => running.on_completion(cx, input),
            (_, other) => panic!("a completion that nobody waits for: {other:?}"),
        }
    }

    /// A note of a core of this node.
    pub fn on_note(&mut self, cx: &mut Context<'_>, from: CoreId, note: CoreNote) {
        match (&mut self.phase, note) {
            (phase, CoreNote::Report(report)) => {
                if let Phase::Running(running) = phase
                    && self.reports.names_another_retired_drive(&report)
                {
                    running.claims.walk_again(cx, &running.state);
                }
                let (node, now) = (self.config.address.node, cx.now);
                let status = || match &phase {
                    Phase::Running(running) => {
                        let mut condition = running.condition();
                        condition.small_packets = self.paths.small();
                        condition.shortages.clone_from(&self.faults.shortages);
                        condition.missing_files.clone_from(&self.faults.missing_files);
                        (with_own_addresses(running.status(now), &self.config), condition)
                    }
                    _ => (
                        NodeStatus { node, version: self.config.version, ..NodeStatus::default() },
                        Condition::default(),
                    ),
                };
                let state = if let Phase::Running(running) = &phase { Some(&running.state) } else { None };
                self.reports.on_report(cx, *report, state, &self.faults.failed_reads, status);
            }
            (Phase::Running(running), CoreNote::Sampled { has_read }) => {
                running
                    .sampling
                    .on_sampled(cx, has_read, || self.reports.reads_all(&running.state, self.identity.node));
            }
            (_, CoreNote::StatusAsk { conn, request }) => {
                if let Some(standing) = self.consensus().map(RaftManager::state) {
                    self.reports.on_applied(standing.applied, standing.last);
                }
                let is_walking = self.running().is_some_and(|running| running.claims.is_walking());
                self.reports.ask(cx, (from, conn, request), is_walking);
            }
            (_, CoreNote::Stalled(node)) => self.paths.on_stalled(cx, node),
            (Phase::Running(running), note) => running.on_note(cx, from, note),
            (_, CoreNote::InboxSubscribe { conn, .. }) => {
                cx.tell(from, CoreNote::InboxSubscribed { conn, result: Err(Refusal::NotReady) });
            }
            // No client is welcomed yet, and the cores ask about their images again.
            (_, CoreNote::Lag(_) | CoreNote::Traffic(_) | CoreNote::Awaited(_)) => {} // There is no leader to tell.
            _ => cx.discard(Discard::NotMember),
        }
    }

    /// Another node says that it is still loading its state.
    pub fn on_loading(&mut self, node: NodeId, now: Now) {
        if let Phase::Running(running) = &mut self.phase {
            running.duties.on_loading(node, now);
        }
    }

    /// The operator wants this node to end.
    pub fn on_end(&mut self, cx: &mut Context<'_>) {
        let end_us = *self.end_us.get_or_insert(cx.now.mono_us + FAREWELL_US);
        let leads = if let Phase::Running(running) = &mut self.phase { running.manager.resign() } else { false };
        if !leads || cx.now.mono_us >= end_us {
            cx.out.push(Effect::End { is_removed: false, text: "this node ends, as it was asked to".to_owned() });
        }
    }

    /// Time passes.
    pub fn on_tick(&mut self, cx: &mut Context<'_>) {
        if self.end_us.is_some() {
            self.on_end(cx);
        }
        self.heard.on_tick(cx.now);
        self.paths.on_tick(cx);
        let is_due = cx.now.mono_us >= self.greeting_us;
        if is_due {
            self.greeting_us = cx.now.mono_us + GREETING_US;
        }
        match &mut self.phase {
            Phase::Bootstrapping(bootstrap) if is_due => {
                let (greeting, others) = bootstrap.greeting();
                for node in others {
                    cx.send(group_address(node), PeerMessage::Bootstrap(greeting.clone()));
                }
            }
            Phase::Rejoining(rejoining) if is_due => {
                rejoining.ask(cx, &self.config, Span { floor: self.identity.floor, runs: self.config.version })
            }
            Phase::Running(running) => {
                running.on_tick(cx, &self.heard);
                self.reports.tell_pace(cx, &running.state, running.accepted_us);
                self.reports.on_tick(cx, &running.state);
                let drives = self.reports.room().filter(|_| !running.claims.is_walking());
                running.room.on_tick(cx, &running.state, self.config.memory_bytes, drives);
                if !running.claims.is_walking() {
                    running.sampling.on_tick(cx, running.state.applied(), self.config.cores);
                }
                if is_due {
                    running.ask_to_return(cx, &self.config);
                }
                if cx.now.mono_us >= self.expiry_us {
                    self.expiry_us = cx.now.mono_us + EXPIRY_US;
                    if leader::may_propose(&running.state, &running.manager)
                        && running.duties.expire(&running.state, cx.now, self.config.session_idle_ms)
                    {
                        self.expiry_us = cx.now.mono_us + EXPIRY_AGAIN_US;
                    }
                }
                let floor = running.gate.floor_due(&running.state);
                self.raise_floor(cx, floor);
            }
            Phase::Naming(..)
            | Phase::Bootstrapping(_)
            | Phase::Rejoining(_)
            | Phase::Voting(..)
            | Phase::Joining(..)
            | Phase::Contradicted(_) => {}
        }
        self.end_if_contradicted(cx);
        self.tell_news(cx);
    }

    /// All pending inputs were given: proposes, lets raft work, applies.
    pub fn turn(&mut self, cx: &mut Context<'_>) {
        if let Phase::Running(running) = &mut self.phase
            && running.turn(cx, &self.config)
        {
            self.tell_news(cx);
        }
    }

    fn start_bootstrap(&mut self, cx: &mut Context<'_>, vote: Option<Vote>) {
        if self.config.beginning != Beginning::Forms {
            self.phase = Phase::Rejoining(Rejoining::new(self.identity.nonce, vote));
            return;
        }
        let me = MemberIdentity { node: self.identity.node, nonce: self.identity.nonce, cores: self.identity.cores };
        let members = self.config.members.iter().map(|member| member.node).collect();
        let bootstrap = Bootstrap::new(me, members);
        match bootstrap.mint() {
            Some(minted) => self.write_membership(cx, minted.membership(Incarnation(1)), None), // A cluster of one.
            None => {
                tracing::info!("this node is new: waiting for all initial members to form a cluster");
                self.phase = Phase::Bootstrapping(bootstrap);
            }
        }
    }

    fn write_membership(&mut self, cx: &mut Context<'_>, membership: Membership, vote: Option<VoteSector>) {
        self.identity.state = IdentityState::Member(membership.clone());
        let ticket = cx.tickets.next();
        cx.out.push(Effect::IdentityWrite { ticket, bytes: self.identity.encode() });
        self.phase = Phase::Joining(ticket, Box::new((membership, vote)));
    }

    fn start_running(&mut self, cx: &mut Context<'_>, membership: &Membership, vote: Option<VoteSector>) {
        let vote = vote.map(|sector| [sector.clone(), sector]);
        let start = GroupStart {
            identity: None,
            vote,
            segments: Vec::new(),
            rounds: &[],
            snapshots: Vec::new(),
            pages: &crate::seam::start::NO_PAGES,
        };
        match Running::begin(&self.config, &self.identity, membership, &start, None, cx.out) {
            Ok(mut running) => {
                if self.config.beginning == Beginning::Forms {
                    running.catching_up = CatchingUp::Done; // A new cluster has no past.
                }
                self.phase = Phase::Running(Box::new(running));
            }
            Err(error) => return cx.out.push(Effect::Fatal { text: error.text }),
        }
        if self.config.beginning == Beginning::Forms {
            let members: Vec<String> = membership.members.iter().map(|member| member.node.to_string()).collect();
            tracing::info!(cluster = %membership.cluster, members = members.join(" "), "formed a new cluster");
        }
    }
}

/// The identity of this node, from its files or new. An error if the files belong to another node, or lost something.
fn identity_of(config: &ShardConfig, start: &GroupStart<'_>) -> Result<Identity, StartError> {
    let identity = match &start.identity {
        Some(bytes) => Identity::decode(bytes).map_err(|error| match error {
            IdentityError::Version { .. } => StartError::new(error),
            _ => StartError::amnesia(error),
        })?,
        None if !start.segments.is_empty() || start.vote.is_some() => {
            let text = format!("the data directory has a log but no identity file; {FOR_GOOD}");
            return Err(StartError::amnesia(text));
        }
        None => Identity {
            node: config.address.node,
            cores: config.cores,
            nonce: u128::from(config.entropy[0]) << 64 | u128::from(config.entropy[1]),
            state: IdentityState::Empty,
            floor: Version::BASE,
            is_contradicted: false,
        },
    };
    if identity.floor > config.version {
        return Err(StartError::new(text_of_outdated(config.version, identity.floor)));
    }
    if identity.node != config.address.node || identity.cores > config.cores {
        let text = format!(
            "the data directory belongs to node {} with {} cores, but the configuration says node {} with {}",
            identity.node.0, identity.cores, config.address.node.0, config.cores
        );
        return Err(StartError::new(text));
    }
    if identity.is_contradicted {
        return Err(StartError::amnesia(TEXT_OF_CONTRADICTED));
    }
    // The ring of round identifiers is created before a process writes its identity. If it is missing together with all
    // segments, the log was emptied. If only one of the two is missing, the log can heal.
    let is_emptied = start.rounds.is_empty() && start.segments.is_empty();
    if start.identity.is_some() && is_emptied && !Mutant::EmptiedVotes.is_planted() {
        let text = "the data directory has an identity but nothing in log: is the log's filesystem mounted? With an empty \
            log the node could lose what it acknowledged";
        return Err(StartError::amnesia(format!("{text}; {FOR_GOOD}")));
    }
    Ok(Identity { cores: config.cores, ..identity })
}

/// The status of this node, with its present addresses even if the log has older ones. Nodes that have lost sight of it ask for them.
fn with_own_addresses(status: NodeStatus, config: &ShardConfig) -> NodeStatus {
    let node = config.address.node;
    let ring = match (status.ring.member(node), config.members.iter().find(|member| member.node == node)) {
        (Some(known), Some(own))
            if (&known.client_address, &known.peer_address) != (&own.client_address, &own.peer_address) =>
        {
            let (client_address, peer_address) = (own.client_address.clone(), own.peer_address.clone());
            status.ring.with(status.ring.epoch(), Member { client_address, peer_address, ..known.clone() })
        }
        _ => status.ring.clone(),
    };
    NodeStatus { node, ring, ..status }
}

/// Some options count only when the cluster forms. Warns if they were configured differently later.
fn tell_other_options(config: &ShardConfig, view: &View) {
    let tell = |option: &str, configured: u64, cluster: u64| {
        if configured != cluster {
            tracing::warn!(
                option,
                configured,
                cluster,
                "this option counts only when a cluster forms; to change the cluster, use `helio cluster set`"
            );
        }
    };
    if config.copies != 0 {
        // Fewer nodes cannot store more copies.
        let possible = (config.copies as usize).min(view.ring.members().len());
        tell("copies", possible as u64, view.copies.into());
    }
    tell("image_bytes_max", config.image_bytes_max, view.image_bytes_max);
    if config.beginning == Beginning::Forms && config.members.len() > 1 && view.ring.members().len() == 1 {
        tracing::warn!(
            "the list of members is ignored, since this node already has a cluster of its own: start the others with --join"
        );
    }
}
