//! This node's part in the Raft group, on core 0: bootstrap, the replicated state, failure detection, and the view of
//! the cluster that the other cores get.
//!
//! ```text
//! empty directory -> Bootstrapping -> identity durable -> Running
//!                 -> Rejoining -> vote durable -> identity durable -> Running, log repair
//! ```
//! A member (`member`) joins `consensus` and `state` with three parts: the `leader`'s duties, `queries`, and each
//! `snapshot`.
//!
//! | file | decides |
//! |---|---|
//! | `member`, `recovery` | how a member joins the parts below; how it starts |
//! | `membership` | how a cluster forms, and who belongs to it |
//! | `consensus`, `log` | elections and replication; the log on disk |
//! | `state`, `snapshot` | what the records mean; the files that replace old entries |
//! | `leader`, `queries` | the leader's duties; answers from the state |
//! | `divergence_guard` | whom this node may follow, and when its log has diverged from the majority's |
//! | `claims` | which image bytes the cores of this node keep |
//! | `audit_logger` | when an event of the audit trail gets its line in the log of the process |
//! | `forecast`, `offline_repair` | what a start would do to the files; the same changes without a start |

mod audit_logger;
mod claims;
pub mod consensus;
mod divergence_guard;
pub mod forecast;
pub(crate) mod leader;
pub mod log;
mod member;
pub mod membership;
pub mod offline_repair;
mod queries;
mod recovery;
pub mod snapshot;
pub mod state;

use std::sync::Arc;

use proto::client::NodeStatus;
use proto::condition::NodeCondition;
use proto::discards::DiscardReason;
use proto::ids::{ClusterId, CoreAddress, CoreId, Incarnation, LogIndex, NodeId};
use proto::limits::SECTOR_BYTES;
use proto::peer::{self, PeerMessage};
use proto::reasons::Reason;
use proto::refusal::Refusal;
use proto::remedies;
use proto::ring::Member;
use proto::time::Timestamp;
use proto::versions::{Version, VersionRange};

use self::divergence_guard::MessageSource;
use self::member::GroupMember;
use self::membership::catch_up::CatchUp;
use self::membership::last_heard::LastHeard;
use self::membership::paths::PathMonitor;
use self::membership::rejoin::JoinRequester;
use self::membership::version_gate::text_of_outdated;
use self::queries::status::CoreReports;
use crate::group::consensus::{RaftManager, RoutedRequest, group_address};
use crate::group::leader::answers::refuse_all;
use crate::group::leader::join_requests::JoinContext;
use crate::group::log::vote::Vote;
use crate::group::membership::bootstrap::Bootstrapper;
use crate::group::membership::identity::{IdentityError, IdentityState, MemberIdentity, Membership, NodeIdentity};
use crate::group::snapshot::LoadedSnapshot;
use crate::group::state::State;
use crate::io::advice::{IgnoredOption, Remedy};
use crate::io::bookmark::ScrubProgress;
use crate::io::context::Context;
use crate::io::events::{CoreNote, Effect, Input, MachineFaults, Now, Ticket};
use crate::io::limits::{BOOTSTRAP_RETRY, EXPIRY_CONTINUE, EXPIRY_INTERVAL, SHUTDOWN_TRANSFER_TIMEOUT};
use crate::io::mutant::Mutant;
use crate::io::requests::RequestOutcome;
use crate::io::start::{GroupOnDisk, InitialMember, ShardConfig, ShardStartError, StartMode};
use crate::io::usage::ShardUsage;
use crate::io::view::View;

type VoteSector = Box<[u8; SECTOR_BYTES]>;

/// This node's part of the Raft group, from bootstrap to running member.
pub(crate) struct Group {
    config: ShardConfig,
    identity: NodeIdentity,
    phase: GroupPhase,
    /// A higher minimum version that is not durable yet.
    pending_min_version: Option<(Ticket, Version)>,
    /// The view last published to the cores.
    view: Arc<View>,
    reports: CoreReports,
    last_heard: LastHeard,
    pub path_monitor: PathMonitor,
    pub faults: MachineFaults,
    /// When the next bootstrap message, or request to return, is due.
    handshake_due: Timestamp,
    /// When to look for idle sessions next.
    session_expiry_due: Timestamp,
    /// Set once a shutdown was requested: the latest time at which this node exits.
    shutdown_deadline: Option<Timestamp>,
}

enum GroupPhase {
    /// The nonce is not durable yet. The vote is left from an admission that was interrupted, if there is one.
    WritingNonce(Ticket, Option<Vote>),
    /// Waits for all initial members.
    Bootstrapping(Bootstrapper),
    /// Asks the leader to admit this node.
    Rejoining(JoinRequester),
    /// Admitted. The vote is not durable yet.
    WritingVote(Ticket, Box<(Membership, VoteSector)>),
    /// The membership is not durable yet. The vote is the one to begin with, if there is one.
    WritingMembership(Ticket, Box<(Membership, Option<VoteSector>)>),
    /// A member of the cluster.
    Running(Box<GroupMember>),
    /// This node's log has diverged from the majority's. The node does nothing more, and ends when its identity says so
    /// durably.
    Diverged(Ticket),
}

impl Group {
    /// Starts from the files on disk. A directory without an identity begins its bootstrap.
    pub fn new(
        config: ShardConfig,
        start: &GroupOnDisk<'_>,
        newest: Option<LoadedSnapshot>,
        now: Now,
        first_ticket: Ticket,
        out: &mut Vec<Effect>,
    ) -> Result<Group, ShardStartError> {
        let identity = load_identity(&config, start)?;
        for member in &config.members {
            out.push(Effect::PeerAddress { node: member.node, address: member.peer_address.clone() });
        }
        let phase = match &identity.state {
            IdentityState::Member(membership) => {
                GroupPhase::Running(Box::new(GroupMember::recover(&config, &identity, membership, start, newest, out)?))
            }
            IdentityState::Empty => {
                out.push(Effect::IdentityWrite { ticket: first_ticket, bytes: identity.encode() });
                let vote = start.vote.as_ref().and_then(|[one, other]| Vote::choose([one, other]).ok().flatten());
                GroupPhase::WritingNonce(first_ticket, vote)
            }
        };
        let reports = match &phase {
            GroupPhase::Running(running) => {
                CoreReports::new(config.address.node, config.cores, &running.manager.unapplied_entries())
            }
            _ => CoreReports::new(config.address.node, config.cores, &[]),
        };
        Ok(Group {
            path_monitor: PathMonitor::new(config.cores),
            config,
            identity,
            phase,
            pending_min_version: None,
            view: Arc::default(),
            reports,
            last_heard: LastHeard::new(now),
            faults: MachineFaults::default(),
            handshake_due: Timestamp::ZERO,
            session_expiry_due: now.mono + EXPIRY_INTERVAL,
            shutdown_deadline: None,
        })
    }

    /// Adds the leader's counters to `load`.
    pub fn add_usage(&self, add_usage: ShardUsage) -> ShardUsage {
        self.running().map_or(add_usage, |running| running.duties.proposer.add_usage(add_usage))
    }

    /// Leader election and log replication, if they run.
    pub fn consensus(&self) -> Option<&RaftManager> {
        self.running().map(|running| &running.manager)
    }

    /// The latest round trips to the nodes that this one pings.
    pub fn round_trips(&self) -> Vec<(NodeId, std::time::Duration)> {
        self.running().map(|running| running.reachability.round_trips()).unwrap_or_default()
    }

    /// The replicated state, once there is any.
    pub fn state(&self) -> Option<&State> {
        self.running().map(|running| &running.state).filter(|state| !state.ring().members().is_empty())
    }

    /// This node's cluster and incarnation, and the members that its log names. `None` until it is a member.
    pub fn membership_info(&self) -> Option<(ClusterId, Incarnation, Vec<InitialMember>)> {
        let running = self.running()?;
        Some((running.membership.cluster, running.membership.incarnation, running.recorded_members()))
    }

    /// Why this node is excluded from the cluster, if it is. See `View::excluded_because`.
    pub fn shut_out_reason(&self) -> Option<&str> {
        self.view.excluded_because.as_deref()
    }

    /// How far the scrub of log and snapshots has come.
    pub fn scrub_progress(&self) -> Option<ScrubProgress<LogIndex>> {
        self.running()?.snapshots.scrub_progress()
    }

    /// Resumes the scrub where an earlier process stopped.
    pub fn resume_scrub(&mut self, progress: ScrubProgress<LogIndex>, now: Now) {
        if let GroupPhase::Running(running) = &mut self.phase {
            running.snapshots.resume_scrub(progress, now);
        }
    }

    fn running(&self) -> Option<&GroupMember> {
        match &self.phase {
            GroupPhase::Running(running) => Some(running),
            _ => None,
        }
    }

    /// A message for the group, from another node or another core of this one. `incarnation`: the sender's when it was
    /// sent.
    pub fn on_peer(
        &mut self,
        cx: &mut Context<'_>,
        from: CoreAddress,
        incarnation: Incarnation,
        connection: u64,
        message: PeerMessage,
    ) {
        let source = MessageSource { address: from, incarnation, connection };
        // A bootstrap message does not show that a node is up: a node that lost its directory sends them for ever, and
        // must not stay a home.
        if from.node != cx.me.node && !matches!(message, PeerMessage::Bootstrap(_)) {
            if let GroupPhase::Running(running) = &self.phase
                && running.is_of_former_incarnation(from.node, incarnation, &message)
            {
                cx.discard(DiscardReason::Outdated);
                return running.notify_replaced(cx, from.node);
            }
            if self.view.excluded_because.is_some() && matches!(message, PeerMessage::Raft(_)) {
                return cx.discard(DiscardReason::NotMember); // It is meant for this node's successor.
            }
            let is_comparison = matches!(message, PeerMessage::Compare(_));
            if !is_comparison && self.running().is_some_and(|running| running.divergence.is_ignored(source)) {
                return cx.discard(DiscardReason::Invalid);
            }
            // Comparisons and pings do not count: a node that neither leads nor follows sends them, too.
            if !is_comparison && !matches!(message, PeerMessage::Ping { .. } | PeerMessage::Pong { .. }) {
                self.last_heard.on_message(from.node, cx.now);
            }
        }
        match (&mut self.phase, message) {
            (_, PeerMessage::Bootstrap(message)) => self.on_bootstrap(cx, from, message),
            (GroupPhase::Running(running), message) => running.on_peer(cx, source, message),
            (_, PeerMessage::Request { origin, request, hops, is_repeat, body, by }) => {
                let request = RoutedRequest { origin, request, hops, is_repeat, body, by };
                refuse_all(cx.out, &request, Refusal::NotReady, "the cluster is being formed");
            }
            _ => cx.discard(DiscardReason::NotMember),
        }
    }

    /// A message about who belongs to the cluster.
    fn on_bootstrap(&mut self, cx: &mut Context<'_>, from: CoreAddress, message: peer::BootstrapMessage) {
        match (&mut self.phase, message) {
            (GroupPhase::Running(running), peer::BootstrapMessage::Empty { .. }) => {
                let cluster = running.membership.cluster;
                let members = running.membership.founders();
                cx.send(from, PeerMessage::Bootstrap(peer::BootstrapMessage::Formed { cluster, members }));
            }
            (GroupPhase::Running(running), request @ peer::BootstrapMessage::Rejoin { .. }) => {
                let GroupMember { duties, state, manager, membership, .. } = &mut **running;
                duties.on_rejoin(
                    cx,
                    &JoinContext { state, manager, membership, last_heard: &self.last_heard },
                    from,
                    request,
                );
            }
            (GroupPhase::Running(_), peer::BootstrapMessage::Deferred { incarnation, text, .. }) => {
                let own = self.identity.incarnation();
                let replaced = || remedies::directory_replaced(self.identity.node, incarnation, own);
                if incarnation > own {
                    let why =
                        if Reason::NodeRemoved.is_in(&text) { remedies::NODE_REMOVED.to_owned() } else { replaced() };
                    self.shut_out(cx, &why);
                }
            }
            // One write of the identity at a time. The request is repeated.
            (GroupPhase::Rejoining(_), _) if self.pending_min_version.is_some() => cx.discard(DiscardReason::NotMember),
            (GroupPhase::Rejoining(_), peer::BootstrapMessage::Deferred { enabled, .. })
                if enabled > self.identity.min_version && enabled <= self.config.version =>
            {
                self.raise_min_version(cx, enabled);
            }
            (GroupPhase::Rejoining(rejoining), message) => {
                if let Some((membership, vote)) = rejoining.on_message(cx, from.node, message) {
                    if self.config.start_mode == StartMode::RequestRejoin {
                        let text = "the leader has admitted this node".to_owned();
                        return cx.out.push(Effect::End { is_removed: false, text });
                    }
                    let Membership { cluster, incarnation, .. } = membership;
                    tracing::info!(%cluster, %incarnation, "joined the cluster; recovering the log from peers");
                    let ticket = cx.tickets.next();
                    let sector = vote.encode();
                    cx.out.push(Effect::VoteWrite { ticket, sector: sector.clone() });
                    self.phase = GroupPhase::WritingVote(ticket, Box::new((membership, sector)));
                }
            }
            (GroupPhase::Bootstrapping(bootstrap), message) => {
                if let Some(formed) = bootstrap.on_message(from.node, &message) {
                    self.view = Arc::default();
                    self.write_membership(cx, formed.membership(Incarnation(1)), None);
                } else if bootstrap.is_foreign() {
                    self.shut_out(cx, remedies::FOREIGN_DIRECTORY);
                }
            }
            // Late answers to what this node asked before it was a member.
            (
                GroupPhase::Running(_),
                peer::BootstrapMessage::Formed { .. } | peer::BootstrapMessage::Admitted { .. },
            ) => cx.discard(DiscardReason::Outdated),
            // This node waits for its disk. All these messages are repeated.
            (
                GroupPhase::WritingNonce(..)
                | GroupPhase::WritingVote(..)
                | GroupPhase::WritingMembership(..)
                | GroupPhase::Diverged(_),
                _,
            ) => cx.discard(DiscardReason::NotMember),
        }
    }

    /// Makes older programs refuse the data directory. Peers are told only once that is durable.
    fn raise_min_version(&mut self, cx: &mut Context<'_>, min_version: Version) {
        if min_version > self.identity.min_version && self.pending_min_version.is_none() {
            let ticket = cx.tickets.next();
            cx.out.push(Effect::IdentityWrite {
                ticket,
                bytes: NodeIdentity { min_version, ..self.identity.clone() }.encode(),
            });
            self.pending_min_version = Some((ticket, min_version));
        }
    }

    /// Stops for good if this node's log has diverged from the majority's. After many more terms nobody could tell any
    /// more, so the directory remembers it.
    fn stop_if_diverged(&mut self, cx: &mut Context<'_>) {
        let is_outvoted =
            self.running().is_some_and(|running| running.divergence.is_outvoted(running.manager.voters()));
        if !is_outvoted || self.pending_min_version.is_some() {
            return;
        }
        self.identity.has_diverged = true;
        let ticket = cx.tickets.next();
        cx.out.push(Effect::IdentityWrite { ticket, bytes: self.identity.encode() });
        self.phase = GroupPhase::Diverged(ticket);
        self.publish_view(
            cx,
            View { has_leader: false, excluded_because: Some(remedies::DIVERGED_LOG.into()), ..(*self.view).clone() },
        );
    }

    /// From now on this node refuses clients and tells them why. The process continues: no message of another node may
    /// end it.
    fn shut_out(&mut self, cx: &mut Context<'_>, why: &str) {
        if self.view.excluded_because.is_none() {
            tracing::error!("{why}");
            self.publish_view(cx, View { excluded_because: Some(why.into()), ..(*self.view).clone() });
        }
    }

    /// Tells every core the new view.
    fn publish_view(&mut self, cx: &mut Context<'_>, view: View) {
        let before = std::mem::replace(&mut self.view, Arc::new(view));
        if before.ring.epoch() != self.view.ring.epoch() {
            if before.ring.members().is_empty() {
                report_ignored_options(&self.config, &self.view, cx.out);
            }
            let changed = self.view.ring.changed_since(&before.ring);
            for member in changed.filter(|member| member.node != cx.me.node) {
                cx.out.push(Effect::PeerAddress { node: member.node, address: member.peer_address.clone() });
            }
        }
        for core in 0..self.config.cores {
            cx.notify(CoreId(core), CoreNote::View(Arc::clone(&self.view)));
        }
    }

    /// Tells the cores if the view has changed.
    fn publish_view_if_changed(&mut self, cx: &mut Context<'_>) {
        let GroupPhase::Running(running) = &self.phase else { return };
        if let Some(view) = running.changed_view(cx, &self.config, &self.last_heard, &self.view) {
            self.publish_view(cx, view);
        }
    }

    /// Handles a failed connection to `node`.
    pub fn on_unreachable(&mut self, cx: &mut Context<'_>, node: NodeId) {
        if let GroupPhase::Running(running) = &mut self.phase {
            running.on_unreachable(node, cx.now);
        }
    }

    /// Handles the leader's answer to a read barrier. See `Queries::on_barrier`.
    pub fn on_barrier(&mut self, cx: &mut Context<'_>, answer: &RequestOutcome) {
        if let GroupPhase::Running(running) = &mut self.phase {
            running.queries.on_barrier(cx, answer);
        }
    }

    /// Handles the leader's answer to the request by which this node catches up. See `CatchUp::on_answer`.
    pub fn on_catch_up(&mut self, cx: &mut Context<'_>, answer: &RequestOutcome) {
        if let GroupPhase::Running(running) = &mut self.phase {
            running.catch_up.on_answer(answer, cx.now);
        }
    }

    /// The connection to `at` has a backlog, but makes progress. Pings wait in that backlog, so this counts as a pong.
    pub fn on_keepalive(&mut self, at: CoreAddress, now: Now) {
        if let GroupPhase::Running(running) = &mut self.phase
            && at.core == CoreId(0)
            && !Mutant::LowBandwidthLooksCut.is_planted()
        {
            running.reachability.on_answer(at.node);
            running.manager.on_backlog(now, at.node);
        }
    }

    /// See `Input::PortOverrun`.
    pub fn on_port_overrun(&mut self, now: Now) {
        if let GroupPhase::Running(running) = &mut self.phase {
            running.manager.on_port_overrun();
            running.lag_reporter.paths.on_port_full(now.mono);
        }
    }

    /// Handles a completed disk operation on the group's files.
    pub fn on_completion(&mut self, cx: &mut Context<'_>, input: Input) {
        match (&mut self.phase, input) {
            (phase, Input::IdentityWritten { ticket })
                if let Some((awaited, min_version)) = self.pending_min_version
                    && awaited == ticket =>
            {
                tracing::info!(version = %min_version, "older versions cannot use this data directory any more");
                self.identity.min_version = min_version;
                self.pending_min_version = None;
                if let GroupPhase::Running(running) = phase {
                    running.gate.on_min_version_durable(min_version);
                }
            }
            (GroupPhase::WritingNonce(awaited, vote), Input::IdentityWritten { ticket }) if *awaited == ticket => {
                let vote = *vote;
                self.start_bootstrap(cx, vote);
            }
            (GroupPhase::WritingVote(awaited, pending), Input::VoteWritten { ticket }) if *awaited == ticket => {
                let (membership, sector) = (**pending).clone();
                self.write_membership(cx, membership, Some(sector));
            }
            (GroupPhase::WritingMembership(awaited, pending), Input::IdentityWritten { ticket })
                if *awaited == ticket =>
            {
                let (membership, vote) = (**pending).clone();
                self.start_running(cx, &membership, vote);
            }
            (GroupPhase::Diverged(awaited), Input::IdentityWritten { ticket }) if *awaited == ticket => {
                let text = remedies::DIVERGED_LOG.to_owned();
                cx.out.push(Effect::Fatal { text, remedy: Some(Remedy::SalvageAndRejoin) });
            }
            (GroupPhase::Diverged(_), _) => {} // A late completion of the log or a snapshot.
            (GroupPhase::Running(running), input) => running.on_completion(cx, input),
            (_, other) => panic!("a completion that nobody waits for: {other:?}"),
        }
    }

    /// Handles a note from a core of this node.
    pub fn on_note(&mut self, cx: &mut Context<'_>, from: CoreId, note: CoreNote) {
        match (&mut self.phase, note) {
            (phase, CoreNote::Report(report)) => {
                if let GroupPhase::Running(running) = phase
                    && self.reports.has_newly_retired_drive(&report)
                {
                    running.claims.walk_again(cx, &running.state);
                }
                let node = self.config.address.node;
                let now = cx.now;
                let status = || match &phase {
                    GroupPhase::Running(running) => {
                        let mut condition = running.condition();
                        condition.small_packets = self.path_monitor.small_packet_nodes();
                        condition.shortages.clone_from(&self.faults.shortages);
                        condition.missing_files.clone_from(&self.faults.missing_files);
                        (with_own_addresses(running.status(now), &self.config), condition)
                    }
                    _ => (
                        NodeStatus { node, version: self.config.version, ..NodeStatus::default() },
                        NodeCondition::default(),
                    ),
                };
                let state = if let GroupPhase::Running(running) = &phase { Some(&running.state) } else { None };
                self.reports.on_report(cx, *report, state, &self.faults.failed_reads, status);
            }
            (GroupPhase::Running(running), CoreNote::Sampled { has_read }) => {
                running
                    .copy_sampler
                    .on_sampled(cx, has_read, || self.reports.reads_all(&running.state, self.identity.node));
            }
            (_, CoreNote::StatusQuery { conn, request }) => {
                if let Some(raft_status) = self.consensus().map(RaftManager::status) {
                    self.reports.on_applied(raft_status.applied, raft_status.last);
                }
                let is_walking = self.running().is_some_and(|running| running.claims.is_sending_all_claims());
                self.reports.on_status_query(cx, from, conn, request, is_walking);
            }
            (_, CoreNote::Stalled(node)) => self.path_monitor.on_stalled(cx, node),
            (GroupPhase::Running(running), note) => running.on_note(cx, from, note),
            (_, CoreNote::InboxSubscribe { conn, .. }) => {
                cx.notify(from, CoreNote::InboxSubscribed { conn, result: Err(Refusal::NotReady) });
            }
            // No client is admitted yet, and the cores will ask about their images again.
            (_, CoreNote::Lag(_) | CoreNote::Traffic(_) | CoreNote::Awaited(_)) => {} // There is no leader to tell.
            _ => cx.discard(DiscardReason::NotMember),
        }
    }

    /// Another node says that it is still loading its state.
    pub fn on_loading(&mut self, node: NodeId, now: Now) {
        if let GroupPhase::Running(running) = &mut self.phase {
            running.duties.on_loading(node, now);
        }
    }

    /// Begins or continues a shutdown. A leader first tries to transfer its leadership.
    pub fn on_shutdown(&mut self, cx: &mut Context<'_>) {
        let shutdown_deadline = *self.shutdown_deadline.get_or_insert(cx.now.mono + SHUTDOWN_TRANSFER_TIMEOUT);
        let leads = match &mut self.phase {
            GroupPhase::Running(running) => running.manager.resign(),
            _ => false,
        };
        if !leads || cx.now.mono >= shutdown_deadline {
            cx.out.push(Effect::End { is_removed: false, text: "this node ends, as it was asked to".to_owned() });
        }
    }

    /// Runs the group's timers.
    pub fn on_tick(&mut self, cx: &mut Context<'_>) {
        if self.shutdown_deadline.is_some() {
            self.on_shutdown(cx);
        }
        self.last_heard.on_tick(cx.now);
        self.path_monitor.on_tick(cx);
        let is_due = cx.now.mono >= self.handshake_due;
        if is_due {
            self.handshake_due = cx.now.mono + BOOTSTRAP_RETRY;
        }
        match &mut self.phase {
            GroupPhase::Bootstrapping(bootstrap) if is_due => {
                let (handshake, others) = bootstrap.handshake();
                for node in others {
                    cx.send(group_address(node), PeerMessage::Bootstrap(handshake.clone()));
                }
            }
            GroupPhase::Rejoining(rejoining) if is_due => rejoining.ask(
                cx,
                &self.config,
                VersionRange { min_version: self.identity.min_version, running: self.config.version },
            ),
            GroupPhase::Running(running) => {
                running.on_tick(cx, &self.last_heard);
                self.reports.broadcast_pace(cx, &running.state, running.last_accepted_at);
                self.reports.on_tick(cx, &running.state);
                let drives = if running.claims.is_sending_all_claims() { None } else { self.reports.disk_usage() };
                running.capacity_reporter.on_tick(cx, &running.state, self.config.memory_bytes, drives);
                if !running.claims.is_sending_all_claims() {
                    running.copy_sampler.on_tick(cx, running.state.applied(), self.config.cores);
                }
                if is_due {
                    running.request_return(cx, &self.config);
                }
                if cx.now.mono >= self.session_expiry_due {
                    self.session_expiry_due = cx.now.mono + EXPIRY_INTERVAL;
                    if leader::may_propose(&running.state, &running.manager)
                        && running.duties.expire_sessions(&running.state, cx.now, self.config.session_idle_timeout)
                    {
                        self.session_expiry_due = cx.now.mono + EXPIRY_CONTINUE;
                    }
                }
                let min_version = running.gate.due_min_version(&running.state);
                self.raise_min_version(cx, min_version);
            }
            GroupPhase::WritingNonce(..)
            | GroupPhase::Bootstrapping(_)
            | GroupPhase::Rejoining(_)
            | GroupPhase::WritingVote(..)
            | GroupPhase::WritingMembership(..)
            | GroupPhase::Diverged(_) => {}
        }
        self.stop_if_diverged(cx);
        self.publish_view_if_changed(cx);
    }

    /// Proposes records, drives raft, and applies committed entries. Call it after all pending inputs.
    pub fn turn(&mut self, cx: &mut Context<'_>) {
        if let GroupPhase::Running(running) = &mut self.phase
            && running.turn(cx, &self.config)
        {
            self.publish_view_if_changed(cx);
        }
    }

    fn start_bootstrap(&mut self, cx: &mut Context<'_>, vote: Option<Vote>) {
        if self.config.start_mode != StartMode::Bootstrap {
            self.phase = GroupPhase::Rejoining(JoinRequester::new(self.identity.nonce, vote));
            return;
        }
        let me = MemberIdentity { node: self.identity.node, nonce: self.identity.nonce, cores: self.identity.cores };
        let members = self.config.members.iter().map(|member| member.node).collect();
        let bootstrap = Bootstrapper::new(me, members);
        match bootstrap.try_form() {
            Some(formed) => self.write_membership(cx, formed.membership(Incarnation(1)), None), // A cluster of one.
            None => {
                tracing::info!("this node is new: waiting for all initial members to form a cluster");
                self.phase = GroupPhase::Bootstrapping(bootstrap);
            }
        }
    }

    fn write_membership(&mut self, cx: &mut Context<'_>, membership: Membership, vote: Option<VoteSector>) {
        self.identity.state = IdentityState::Member(membership.clone());
        let ticket = cx.tickets.next();
        cx.out.push(Effect::IdentityWrite { ticket, bytes: self.identity.encode() });
        self.phase = GroupPhase::WritingMembership(ticket, Box::new((membership, vote)));
    }

    fn start_running(&mut self, cx: &mut Context<'_>, membership: &Membership, vote: Option<VoteSector>) {
        let vote = vote.map(|sector| [sector.clone(), sector]);
        let start = GroupOnDisk {
            identity: None,
            vote,
            segments: Vec::new(),
            rounds: &[],
            snapshots: Vec::new(),
            pages: &crate::io::start::NO_PAGES,
        };
        match GroupMember::recover(&self.config, &self.identity, membership, &start, None, cx.out) {
            Ok(mut running) => {
                if self.config.start_mode == StartMode::Bootstrap {
                    running.catch_up = CatchUp::Done; // A new cluster has no past.
                }
                self.phase = GroupPhase::Running(Box::new(running));
            }
            Err(error) => return cx.out.push(Effect::Fatal { text: error.text, remedy: error.remedy }),
        }
        if self.config.start_mode == StartMode::Bootstrap {
            let members: Vec<String> = membership.members.iter().map(|member| member.node.to_string()).collect();
            tracing::info!(cluster = %membership.cluster, members = members.join(" "), "formed a new cluster");
        }
    }
}

/// The identity of this node, from its files or new. An error if the files belong to another node, or lost something.
fn load_identity(config: &ShardConfig, start: &GroupOnDisk<'_>) -> Result<NodeIdentity, ShardStartError> {
    let identity = match &start.identity {
        Some(bytes) => NodeIdentity::decode(bytes).map_err(|error| match error {
            IdentityError::Version { .. } => ShardStartError::new(error),
            _ => ShardStartError::amnesia(error),
        })?,
        None if !start.segments.is_empty() || start.vote.is_some() => {
            let text = "the data directory has a log but no identity file";
            return Err(ShardStartError::amnesia(text).with_remedy(Remedy::RestoreDirectory));
        }
        None => NodeIdentity {
            node: config.address.node,
            cores: config.cores,
            nonce: u128::from(config.entropy[0]) << 64 | u128::from(config.entropy[1]),
            state: IdentityState::Empty,
            min_version: Version::BASE,
            has_diverged: false,
        },
    };
    if identity.min_version > config.version {
        return Err(ShardStartError::new(text_of_outdated(config.version, identity.min_version)));
    }
    if identity.node != config.address.node || identity.cores > config.cores {
        let text = format!(
            "the data directory belongs to node {} with {} cores, but the configuration says node {} with {}",
            identity.node.0, identity.cores, config.address.node.0, config.cores
        );
        return Err(ShardStartError::new(text));
    }
    if identity.has_diverged {
        return Err(ShardStartError::amnesia(remedies::DIVERGED_LOG).with_remedy(Remedy::SalvageAndRejoin));
    }
    // The ring of round identifiers is created before a process writes its identity. If it is missing together with all
    // segments, the log was emptied. If only one of the two is missing, the log can be repaired from peers.
    let is_emptied = start.rounds.is_empty() && start.segments.is_empty();
    if start.identity.is_some() && is_emptied && !Mutant::EmptiedVotes.is_planted() {
        let text = "the data directory has an identity but nothing in log: is the log's filesystem mounted? With an empty \
            log the node could lose what it acknowledged";
        return Err(ShardStartError::amnesia(text).with_remedy(Remedy::RestoreDirectory));
    }
    Ok(NodeIdentity { cores: config.cores, ..identity })
}

/// The status of this node, with its current addresses even if the log has older ones. Peers that cannot reach it any
/// more learn them here.
fn with_own_addresses(status: NodeStatus, config: &ShardConfig) -> NodeStatus {
    let node = config.address.node;
    let ring = match (status.ring.member(node), config.members.iter().find(|member| member.node == node)) {
        (Some(known), Some(own))
            if (&known.client_address, &known.peer_address) != (&own.client_address, &own.peer_address) =>
        {
            let client_address = own.client_address.clone();
            let peer_address = own.peer_address.clone();
            status.ring.with(status.ring.epoch(), Member { client_address, peer_address, ..known.clone() })
        }
        _ => status.ring.clone(),
    };
    NodeStatus { node, ring, ..status }
}

/// Some options count only when the cluster forms. Reports those that were configured differently later.
fn report_ignored_options(config: &ShardConfig, view: &View, out: &mut Vec<Effect>) {
    let mut report_if_different = |option, configured: u64, cluster: u64| {
        if configured != cluster {
            out.push(Effect::OptionIgnored(IgnoredOption::Setting { option, configured, cluster }));
        }
    };
    if config.copies != 0 {
        // Fewer nodes cannot store more copies.
        let possible = (config.copies as usize).min(view.ring.members().len());
        report_if_different("copies", possible as u64, view.copies.into());
    }
    report_if_different("image_bytes_max", config.image_bytes_max, view.image_bytes_max);
    if config.start_mode == StartMode::Bootstrap && config.members.len() > 1 && view.ring.members().len() == 1 {
        out.push(Effect::OptionIgnored(IgnoredOption::Members));
    }
}
