//! A member's part in the consensus group, on core 0: drives raft, applies committed entries, and tells its parts and
//! the cores what changes for them.
//!
//! ```text
//! requests -> role (follower forwards, candidate holds, leader admits) -> records -> raft
//! committed entries -> state -> claims and inbox entries to the cores; answers to whoever asked (leader)
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use proto::client::{NodeStatus, RaftRole};
use proto::codec::decode_record;
use proto::condition::NodeCondition;
use proto::discards::DiscardReason;
use proto::ids::{CoreId, Holder, Incarnation, LogIndex, NodeId, ObjectId};
use proto::paths::PacketCounts;
use proto::peer::{self, LeaderRequest, PeerMessage};
use proto::reasons::Reason;
use proto::record::RecordBody;
use proto::remedies;
use proto::time::{Timestamp, micros};
use proto::timelines::TimelinePosition;
use proto::versions::VersionRange;

use super::divergence_guard::{DivergenceGuard, MessageSource};
use crate::group::audit_logger::AuditLogger;
use crate::group::claims::ClaimNotifier;
use crate::group::consensus::{
    Audience, CommittedEntry, LogSpace, ManagerConfig, RaftManager, RepairReply, RoutedRequest, group_address,
};
use crate::group::consensus::{ObserverHeartbeat, is_from_follower};
use crate::group::leader::admission::Admitter;
use crate::group::leader::answers::refuse_all;
use crate::group::leader::{LeaderDuties, may_propose};
use crate::group::membership::capacity::CapacityReporter;
use crate::group::membership::catch_up::CatchUp;
use crate::group::membership::clocks::{ClockVoters, Clocks};
use crate::group::membership::copy_sampler::{CopiesQuery, CopySampler};
use crate::group::membership::identity::{Membership, NodeIdentity};
use crate::group::membership::lags::LagReporter;
use crate::group::membership::last_heard::LastHeard;
use crate::group::membership::path_history::PeerReport;
use crate::group::membership::port::PeakRates;
use crate::group::membership::reachability::{Reachability, ReceivedPing};
use crate::group::membership::rejoin::incarnations_in;
use crate::group::membership::restore_detector::RestoreDetector;
use crate::group::membership::revocations::PendingRevocations;
use crate::group::membership::version_gate::{VersionGate, text_of_outdated};
use crate::group::queries::Queries;
use crate::group::recovery::{RecoveredMember, apply};
use crate::group::snapshot::{LoadedSnapshot, SnapshotManager};
use crate::group::state::{ApplyOutcome, State};
use crate::io::advice::Remedy;
use crate::io::context::Context;
use crate::io::events::{CoreNote, DiskError, Effect, Input, Now};
use crate::io::limits::{BOOTSTRAP_RETRY, DOWN_AFTER, ISOLATED_AFTER, REQUEST_HOPS};
use crate::io::mutant::Mutant;
use crate::io::replies::Rejection;
use crate::io::requests::LeaderCallPurpose;
use crate::io::start::{GroupOnDisk, InitialMember, ShardConfig, ShardStartError};
use crate::io::usage::ShardUsage;
use crate::io::view::{View, revoked};

/// Fewest ticks without a leader before a node campaigns.
const ELECTION_TICKS_MIN: usize = 10;
/// The exclusive upper bound of those ticks.
const ELECTION_TICKS_MAX: usize = 20;
const HEARTBEAT_TICKS: usize = 2;

/// A member of the Raft group: it drives raft, and applies committed entries.
pub(super) struct GroupMember {
    pub membership: Membership,
    pub manager: RaftManager,
    pub state: State,
    pub duties: LeaderDuties,
    pub queries: Queries,
    pub snapshots: SnapshotManager,
    pub gate: VersionGate,
    /// When a record that accepts an image was last applied.
    pub last_accepted_at: Option<Timestamp>,
    pub lag_reporter: LagReporter,
    pub catch_up: CatchUp,
    pub capacity_reporter: CapacityReporter,
    pub copy_sampler: CopySampler,
    pub reachability: Reachability,
    clocks: Clocks,
    pub divergence: DivergenceGuard,
    /// When this node last had contact with a leader, or began to run.
    leader_contact_at: Option<Timestamp>,
    /// Since when the log has had no space for waiting entries.
    log_exhausted_since: Option<Timestamp>,
    pub claims: ClaimNotifier,
    pending_revocations: PendingRevocations,
    /// This node was removed from the cluster, and its process is ending.
    is_removed: bool,
    restore_detector: RestoreDetector,
    audit_logger: AuditLogger,
}

impl GroupMember {
    /// Recovers from what is on disk, and tells the cores which bytes the records claim.
    pub fn recover(
        config: &ShardConfig,
        identity: &NodeIdentity,
        membership: &Membership,
        start: &GroupOnDisk<'_>,
        newest: Option<LoadedSnapshot>,
        out: &mut Vec<Effect>,
    ) -> Result<GroupMember, ShardStartError> {
        let RecoveredMember { vote, log, state, snapshots } =
            RecoveredMember::read(config, identity, membership, start, newest)?;
        let manager_config = ManagerConfig {
            node: identity.node,
            voters: voters(membership, &state),
            observers: observers(membership, &state),
            election_ticks_min: ELECTION_TICKS_MIN,
            election_ticks_max: ELECTION_TICKS_MAX,
            heartbeat_ticks: HEARTBEAT_TICKS,
            seed: config.entropy[2],
        };
        let manager = RaftManager::new(manager_config, log, vote, state.applied());
        let running = GroupMember {
            claims: ClaimNotifier::new(identity.node, membership.incarnation, config.cores, &state, out),
            pending_revocations: PendingRevocations::from_entries(&manager.unapplied_entries()),
            audit_logger: AuditLogger::resume(state.audit_trail()),
            membership: membership.clone(),
            manager,
            state,
            duties: LeaderDuties::default(),
            queries: Queries::default(),
            snapshots,
            gate: VersionGate::new(VersionRange { min_version: identity.min_version, running: config.version }),
            lag_reporter: LagReporter::default(),
            catch_up: CatchUp::Due(Timestamp::ZERO),
            capacity_reporter: CapacityReporter::default(),
            copy_sampler: CopySampler::default(),
            reachability: Reachability::default(),
            clocks: Clocks::default(),
            divergence: DivergenceGuard::default(),
            leader_contact_at: None,
            log_exhausted_since: None,
            last_accepted_at: None,
            is_removed: false,
            restore_detector: RestoreDetector::new(config.copy_id),
        };
        if running.was_removed(identity.node) {
            return Err(ShardStartError::new(remedies::NODE_REMOVED)); // Rejoining is no remedy here.
        }
        if let Some(error) = running.why_directory_is_outdated(identity.node) {
            return Err(error);
        }
        if let Some(text) = running.why_outdated() {
            return Err(ShardStartError::new(text));
        }
        out.push(Effect::ClusterKnown { cluster: membership.cluster, incarnation: membership.incarnation });
        // The first view comes only with a tick, and messages of other nodes may come before it.
        let keys = revoked(running.state.keys().grants(), running.pending_revocations.keys());
        if !keys.is_empty() {
            out.push(Effect::Revoked { keys });
        }
        Ok(running)
    }

    /// A message of another node's group, or of a core of this node.
    pub fn on_peer(&mut self, cx: &mut Context<'_>, source: MessageSource, message: PeerMessage) {
        if let PeerMessage::Compare(comparison) = &message {
            let last = self.manager.status().last;
            for (source, held) in self.divergence.on_comparison(cx, &self.state, last, source, comparison) {
                self.on_admitted(cx, source, held);
            }
        } else if let Some(message) = self.divergence.admit(cx, &self.state, source, message) {
            self.on_admitted(cx, source, message);
        }
    }

    fn on_admitted(&mut self, cx: &mut Context<'_>, source: MessageSource, message: PeerMessage) {
        let MessageSource { address: from, connection, .. } = source;
        let GroupMember { manager, state, duties, snapshots, reachability, .. } = self;
        if matches!(message, PeerMessage::SnapshotFetch { .. } | PeerMessage::PageFetch { .. }) && !cx.is_up(from.node)
        {
            duties.on_loading(from.node, cx.now);
        }
        match message {
            PeerMessage::Raft(message) => {
                if is_from_follower(&message) {
                    reachability.on_answer(from.node);
                }
                manager.on_message(cx.now, from.node, connection, message);
            }
            PeerMessage::Heartbeat { term, committed, parent } => {
                let parent = if reachability.unreached().contains(&parent) { from.node } else { parent };
                manager.on_observer_heartbeat(
                    cx.now,
                    from.node,
                    connection,
                    ObserverHeartbeat { term, committed, parent },
                    cx.out,
                );
                if let Some(parent) = manager.late_parent() {
                    reachability.start_pinging(parent);
                }
            }
            PeerMessage::FollowLog { after, restarts } => manager.on_follow(from.node, after, restarts),
            PeerMessage::LogEntries { entries } => manager.on_entries_relayed(from.node, entries, cx.out),
            PeerMessage::LogRepairQuery { nonce, last } => {
                if let Some(reply) = manager.on_repair_query(from.node, nonce, last) {
                    cx.send(from, reply);
                }
            }
            PeerMessage::LogRepairReply { nonce, term, last_term, last, is_leader, voters } => {
                manager.on_repair_reply(
                    from.node,
                    nonce,
                    RepairReply { term, log_end: (last_term, last), leads: is_leader, voters },
                );
            }
            PeerMessage::Request { origin, request, hops, is_repeat, body, by } => {
                self.on_request(cx, RoutedRequest { origin, request, hops, is_repeat, body, by })
            }
            // These are repeated to the next leader.
            PeerMessage::Stored { .. } | PeerMessage::RemoteInboxesFull { .. } | PeerMessage::Receiving { .. }
                if manager.status().role != RaftRole::Leader =>
            {
                cx.discard(DiscardReason::Outdated)
            }
            PeerMessage::Stored { image, fingerprint, incarnation } => {
                let holder = Holder { address: from, incarnation };
                if !duties.proposer.on_stored(state, image, fingerprint, holder, cx.now) {
                    cx.discard(DiscardReason::QueueFull); // The ingest will have the holder report again.
                }
            }
            PeerMessage::RemoteInboxesFull { receivers } => duties.proposer.on_remote_full(receivers, cx.now),
            PeerMessage::Receiving { inboxes } => duties.proposer.on_receiving(state, &inboxes, cx.now),
            PeerMessage::Capacity { capacity } => {
                let is_new =
                    capacity.node == from.node && state.cluster().capacities().get(&from.node) != Some(&capacity);
                if is_new && may_propose(state, manager) {
                    duties.proposer.propose(None, RecordBody::Capacity(capacity));
                }
            }
            PeerMessage::ReceiverQuery { inbox } => {
                cx.send(
                    from,
                    PeerMessage::ReceiverReport { inbox, connection: self.queries.live_receiver_of(state, inbox) },
                );
            }
            PeerMessage::ReceiverReport { inbox, connection } => {
                duties.proposer.on_receiver_report(inbox, from.node, connection, cx.now);
            }
            PeerMessage::Listening { inbox } => self.queries.listeners.on_listening(inbox, from.node, cx.now.mono),
            PeerMessage::CopiesQuery { applied, asked_us } => {
                self.copy_sampler.on_query(CopiesQuery { from, applied, asked_us })
            }
            // With a divergent log, the reply is about other records.
            PeerMessage::CopiesReply { .. } if self.divergence.diverged_peers().contains(&from.node) => {
                cx.discard(DiscardReason::Invalid)
            }
            PeerMessage::CopiesReply { applied, asked_us, reads_all } => {
                let asked_at = Timestamp::from_micros(asked_us);
                duties.proposer.copy_checks.on_reply(from.node, applied, asked_at, reads_all, cx.now);
            }
            PeerMessage::Lag { lag_us, delay_us } => {
                duties.on_lag(from.node, Duration::from_micros(lag_us), Duration::from_micros(delay_us), cx.now);
            }
            PeerMessage::Ping { unreached, sent_us } => {
                let report = self.lag_reporter.paths.report_for(from.node, cx.now.mono);
                let ping = ReceivedPing { from: from.node, missing: unreached, sent_us };
                reachability.on_ping(cx, ping, manager.can_lead(), report, self.clocks.reading(cx.machine_now));
            }
            PeerMessage::Pong {
                reached,
                peak,
                nodes_peak,
                clock,
                is_port_full,
                packets_sent,
                packets_lost,
                delay_us,
                pinged_us,
            } => {
                let voters = ClockVoters::new(cx, manager.voters());
                self.clocks.on_reading(voters, from.node, clock.unwrap_or_default(), cx.now.mono);
                let peaks = PeakRates { all: peak, from_nodes: nodes_peak };
                let packets = PacketCounts { sent: packets_sent, lost: packets_lost };
                let delay = Duration::from_micros(delay_us);
                self.lag_reporter.paths.on_pong(from.node, PeerReport { peaks, is_port_full, packets, delay });
                if reachability.on_pong(from.node, &reached, pinged_us, cx.now.mono)
                    && !Mutant::CutLeaderStays.is_planted()
                {
                    manager.transfer_to(from.node);
                }
            }
            PeerMessage::DescriptionsFetch { records } => self.queries.on_descriptions_request(from, records),
            PeerMessage::Descriptions { .. } if self.divergence.diverged_peers().contains(&from.node) => {
                cx.discard(DiscardReason::Invalid)
            }
            other => snapshots.on_peer(cx, state, manager, from, other),
        }
    }

    /// Handles a note from a core of this node.
    pub fn on_note(&mut self, cx: &mut Context<'_>, from: CoreId, note: CoreNote) {
        match note {
            CoreNote::Lag(lag) => {
                // To a node that catches up, and from a leader that replays, the log flows as fast as it can.
                let is_replaying = self.manager.is_serving() && self.duties.proposer.forwarders().next().is_some();
                if is_replaying || !self.catch_up.is_done(self.state.applied()) {
                    self.lag_reporter.paths.on_port_full(cx.now.mono);
                }
                self.lag_reporter.on_core(cx, from, lag, &self.reachability);
                self.manager.set_queues(self.lag_reporter.paths.queues());
            }
            CoreNote::Traffic(traffic) => self.lag_reporter.paths.add(*traffic),
            CoreNote::Awaited(nodes) => {
                for node in nodes {
                    self.reachability.start_pinging(node);
                }
            }
            CoreNote::ClaimsReady => self.claims.on_core_ready(cx, &self.state),
            CoreNote::Unclaimed { .. } if self.claims.is_sending_all_claims() => {}
            // Images' descriptions lie in pages on disk, which can become unreadable. A member that may come back may
            // still have the lost ones.
            CoreNote::GiveUp if self.is_missing_a_member() => {}
            CoreNote::GiveUp => self.snapshots.give_up(&mut self.state),
            query => self.queries.on_note(cx, &self.state, from, query),
        }
    }

    fn is_missing_a_member(&self) -> bool {
        let mut expected =
            self.state.ring().members().iter().filter(|member| !self.state.members().is_gone(member.node));
        expected.any(|member| !member.up || self.reachability.unreached().contains(&member.node))
    }

    /// Continues the answers that wait for descriptions.
    fn resume_descriptions(&mut self, cx: &mut Context<'_>) {
        for record in self.duties.proposer.missing_descriptions.drain(..) {
            self.snapshots.request_description(cx, &self.state, record);
        }
        self.queries.resume_description_waits(cx, &self.state, |cx, record| {
            self.snapshots.request_description(cx, &self.state, record)
        });
    }

    /// Handles a completed disk operation of the log or the snapshots.
    pub fn on_completion(&mut self, cx: &mut Context<'_>, input: Input) {
        match input {
            Input::LogFlushed { ticket } => self.manager.on_log_flushed(ticket),
            Input::VoteWritten { ticket } => self.manager.on_vote_written(ticket),
            Input::SegmentPrepared { segment, result } => {
                self.manager.on_segment_prepared(segment, result);
                if result == Err(DiskError::NoSpace) {
                    tracing::error!(
                        "no space for the next log segment: free space on the filesystem of the data directory"
                    );
                }
            }
            Input::LogRead { ticket, result } => self.manager.on_log_read(ticket, result),
            Input::SnapshotWritten { ticket, result } | Input::SnapshotFinished { ticket, result } => {
                self.snapshots.on_done(cx, &mut self.state, self.manager.log_mut(), ticket, result);
            }
            Input::SnapshotRead { ticket, result } => {
                self.snapshots.on_read(cx, &mut self.state, self.manager.log_mut(), ticket, result);
                self.resume_descriptions(cx);
            }
            other => panic!("a completion that nobody waits for: {other:?}"),
        }
    }

    /// Runs the timers of all parts.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, last_heard: &LastHeard) {
        self.gate.on_tick(cx, &self.state);
        self.audit_logger.on_tick(self.state.audit_trail(), cx.now.mono);
        for node in self.clocks.on_tick(ClockVoters::new(cx, self.manager.voters()), cx.machine_now) {
            self.reachability.start_pinging(node);
        }
        self.reachability.on_tick(cx, &self.state, |node| self.manager.congestion_slack(node));
        self.reachability.ping_again(cx, &self.lag_reporter.to_probe);
        self.divergence.on_tick(cx, &self.state, self.manager.voters());
        if cx.view.has_leader || self.leader_contact_at.is_none() {
            self.leader_contact_at = Some(cx.now.mono);
        }
        let is_leaderless = self.has_lost_leader(cx.now);
        self.catch_up.on_tick(cx, self.manager.is_serving(), is_leaderless);
        if self.manager.is_log_exhausted() {
            self.log_exhausted_since.get_or_insert(cx.now.mono);
        } else {
            self.log_exhausted_since = None;
        }
        // Scrub before raft's tick: corruption that a snapshot covers is no reason to transfer leadership.
        self.snapshots.scrub(cx, self.manager.log_mut());
        self.manager.set_slow(self.state.ring().avoided().collect());
        self.manager.on_tick(cx.now);
        self.manager.tick_log_repair(cx.out);
        self.snapshots.on_tick(cx, &mut self.state, &mut self.manager);
        self.claims.on_tick(cx, &self.state);
        self.queries.on_tick(cx, &self.state);
        self.duties.on_tick(cx, &self.state, &mut self.manager, &self.gate, last_heard);
        self.queries.idle_workers =
            if self.manager.is_serving() { Some(self.duties.proposer.idle_workers()) } else { None };
    }

    /// Whether this node has had no contact with a leader for `ISOLATED_AFTER`.
    fn has_lost_leader(&self, now: Now) -> bool {
        self.leader_contact_at.is_some_and(|contact_at| now.mono >= contact_at + ISOLATED_AFTER)
    }

    /// Handles a failed connection to `node`.
    pub fn on_unreachable(&mut self, node: NodeId, now: Now) {
        self.manager.report_unreachable(now, node);
        if may_propose(&self.state, &self.manager) {
            self.duties.proposer.mark_down(&self.state, node, now);
        }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, mut request: RoutedRequest) {
        if let LeaderRequest::Batch { runs } = &mut request.body {
            // A node with a divergent log may free the bytes. Its own `Stored` would not count either.
            for node in self.divergence.diverged_peers() {
                for run in &mut *runs {
                    run.forget_holders_on(node);
                }
            }
        }
        // A node that asks to be marked up may be reachable in one direction only, so ping it.
        if let LeaderRequest::MarkUp { node, .. } = request.body
            && self.manager.is_serving()
        {
            self.reachability.start_pinging(node);
        }
        // Check before forwarding: an older node could not read the request, or would drop a part of it.
        let mut refusal = self.gate.refusal_of(&self.state, &request.body, cx.now);
        if refusal.is_none() && request.origin.node == cx.me.node {
            refusal = self.restore_detector.refusal_of(&request.body);
        }
        if let Some(Rejection { refusal, text }) = refusal {
            return refuse_all(cx.out, &request, refusal, &text);
        }
        let mut sink = Admitter { proposer: &mut self.duties.proposer, state: &self.state, now: cx.now, out: cx.out };
        self.manager.on_request(cx.now, request, &mut sink);
    }

    /// Proposes records, drives raft, and applies committed entries. Call it after all pending inputs. Returns whether
    /// the view may have changed.
    pub fn turn(&mut self, cx: &mut Context<'_>, config: &ShardConfig) -> bool {
        let before = self.manager.status();
        let mut changed = false;
        let mut audience = Audience::default();
        loop {
            if may_propose(&self.state, &self.manager) {
                let directory = self.restore_detector.copy_id();
                self.duties.begin_term(cx, &self.state, &self.manager, config, directory);
            } else if self.manager.is_serving() {
                self.duties.open_log(&self.state, &self.membership, config, cx.now);
            }
            self.propose(cx);
            let proposer = &mut self.duties.proposer;
            let state = &self.state;
            let mut answers = Vec::new();
            let mut sink = Admitter { proposer, state, now: cx.now, out: &mut answers };
            self.manager.turn(cx.now, &mut sink, cx.out);
            cx.out.append(&mut answers);
            let committed = self.manager.take_committed();
            if committed.is_empty() && !self.duties.proposer.has_due() {
                break;
            }
            for entry in &committed {
                changed |= self.apply_entry(cx, entry, &mut audience);
            }
            self.announce_applied(cx, &mut audience);
            self.manager.set_applied(self.state.applied());
        }
        // Commit notices follow the answers.
        self.manager.announce(&audience, cx.out);
        self.snapshots.offer(cx, self.manager.log_mut());
        changed |= self.try_install_snapshot(cx);
        let after = self.manager.status();
        self.duties.update_leadership(&self.state, after.is_serving, cx.now);
        changed |= self.restore_detector.turn(&self.state, &self.manager, cx.now);
        changed |= self.pending_revocations.on_applied(self.state.applied(), after.last);
        if self.claims.is_sending_all_claims() {
            self.queries.forget_unclaimed();
        }
        self.queries.advance_barrier(cx, &self.state);
        self.resume_descriptions(cx);
        changed || before.leader != after.leader || before.role != after.role
    }

    /// The members with their addresses, as far as the log knows them, applied or not.
    pub fn recorded_members(&self) -> Vec<InitialMember> {
        let mut members = BTreeMap::new();
        let mut note = |node, client: &str, peer: &str| {
            if !peer.is_empty() {
                let client_address = client.to_owned();
                let peer_address = peer.to_owned();
                members.insert(node, InitialMember { node, client_address, peer_address });
            }
        };
        for member in self.state.ring().members() {
            note(member.node, &member.client_address, &member.peer_address);
        }
        for record in self.manager.unapplied_entries().iter().filter_map(|(_, data)| decode_record(data).ok()) {
            if let RecordBody::Genesis { members, .. } = &record.body {
                for member in members {
                    note(member.node, &member.client_address, &member.peer_address);
                }
            } else if let RecordBody::RingChange { node, client_address, peer_address, .. } = &record.body {
                note(*node, client_address, peer_address);
            }
        }
        members.into_values().collect()
    }

    /// The records that give `node` an image and have a timeline, applied or not.
    pub fn held_images(&self, node: NodeId) -> Vec<TimelinePosition> {
        let images = self.state.images();
        let timelines = self.state.timelines();
        let is_held = |holders: &[Holder]| holders.iter().any(|holder| holder.address.node == node);
        let applied = images.owners().filter(|(index, _)| images.holders_of(*index).is_some_and(is_held));
        let mut held: Vec<TimelinePosition> =
            applied.map(|(index, _)| TimelinePosition { timeline: timelines.id_at(index), index }).collect();
        let mut timeline = timelines.id_at(self.state.applied());
        for (index, data) in self.manager.unapplied_entries() {
            let Ok(record) = decode_record(&data) else { continue };
            if let RecordBody::Timeline { id, .. } = record.body {
                timeline = id;
            } else if matches!(&record.body, RecordBody::Ready(ready) if is_held(&ready.holders)) {
                held.push(TimelinePosition { timeline, index });
            }
        }
        held.retain(|past| past.timeline != 0);
        held
    }

    /// The bytes that `node` has to store once all of its log is applied, ascending.
    pub fn expected_objects(&self, node: NodeId) -> Vec<(CoreId, ObjectId)> {
        let mut state = self.state.clone();
        // An entry that this program cannot read ends the node, too.
        for (index, data) in self.manager.unapplied_entries() {
            if apply(&mut state, index, &data).is_err() {
                break;
            }
        }
        let images = state.images();
        let is_own =
            |holder: &&Holder| holder.address.node == node && holder.incarnation == self.membership.incarnation;
        let mut objects = Vec::from_iter(images.owners().filter_map(|(index, _)| {
            let holder = images.holders_of(index)?.iter().find(is_own)?;
            let (image, fingerprint) = images.image_at(index)?;
            Some((holder.address.core, ObjectId { image, fingerprint }))
        }));
        objects.sort_unstable();
        objects.dedup();
        objects
    }

    fn propose(&mut self, cx: &mut Context<'_>) {
        // The list is empty unless the simulator has planted the bug `Mutant::DeliverBeforeReady`. The loop then shows
        // receivers records that are proposed and perhaps never committed.
        let mut foreseen = None;
        for record in self.duties.propose(cx, &self.state, &mut self.manager) {
            let state = foreseen.get_or_insert_with(|| self.state.clone());
            if let ready @ ApplyOutcome::Ready(_) = state.apply(LogIndex(state.applied().0 + 1), &record) {
                self.queries.on_applied(cx, state, &ready);
                self.queries.announce_accepted(cx, state);
            }
        }
    }

    /// Applies a committed entry, and tells everyone whom it concerns. Returns whether the view may have changed.
    fn apply_entry(&mut self, cx: &mut Context<'_>, entry: &CommittedEntry, audience: &mut Audience) -> bool {
        let pool_and_seal_counts = |state: &State| (state.inboxes().pools().len(), state.inboxes().sealed().len());
        let before = pool_and_seal_counts(&self.state);
        let routes = self.state.routes().revision();
        let applied = apply(&mut self.state, entry.index, entry.data()).unwrap_or_else(|error| {
            cx.out.push(Effect::Fatal { text: error.text, remedy: error.remedy });
            None
        });
        let batch = applied.as_ref().and_then(|(_, record)| record.body.batch());
        let outcome = match applied {
            Some((outcome, record)) => {
                self.widen_audience(audience, entry.index, &record.body);
                self.on_record(cx, entry.index, &record.body, &outcome);
                outcome
            }
            None => {
                *audience = Audience::All;
                ApplyOutcome::Nothing
            }
        };
        if let Some((asker, changed)) =
            self.duties.proposer.on_applied(cx.out, &self.state, entry.index, entry.term, &outcome)
        {
            self.queries.on_inbox_changed(cx, &self.state, asker, changed, batch);
        }
        if outcome == ApplyOutcome::RingChanged {
            self.end_if_replaced(cx);
        }
        self.end_if_outdated(cx);
        matches!(
            outcome,
            ApplyOutcome::Formed | ApplyOutcome::RingChanged | ApplyOutcome::Changed | ApplyOutcome::Removed(_)
        ) || pool_and_seal_counts(&self.state) != before
            || self.state.routes().revision() != routes
    }

    /// Tells ingests, holders and receivers, in one go, what the entries that were just applied mean for them.
    fn announce_applied(&mut self, cx: &mut Context<'_>, audience: &mut Audience) {
        // Send these before the deliveries, whose bytes would delay the short answers.
        self.duties.proposer.acceptances.flush(cx.out);
        self.claims.flush(cx, &self.state);
        let fresh = self.queries.announce_accepted(cx, &self.state);
        for inbox in fresh {
            for node in self.queries.listeners.nodes_for(inbox) {
                audience.add(node);
            }
            if let Some(name) = self.state.inboxes().name_of(inbox)
                && let Some(home) = self.state.ring().home(name)
            {
                audience.add(home.node);
            }
        }
    }

    /// Adds the nodes that must hear of this commit at once. Of the frequent records, those are only the homes and
    /// listeners of the receivers (`announce_applied`), the node of a worker, and the node that set a read barrier.
    /// Whoever asked for the record gets an answer anyway.
    fn widen_audience(&self, audience: &mut Audience, index: LogIndex, record: &RecordBody) {
        let is_work = matches!(record, RecordBody::ChangeInbox(change, _) if change.body.is_work());
        if !is_work
            && !matches!(
                record,
                RecordBody::Ready(_) | RecordBody::Forward(_) | RecordBody::Acked { .. } | RecordBody::Probe { .. }
            )
        {
            *audience = Audience::All;
        } else if (is_work || record.is_read_barrier())
            && let Some(asker) = self.duties.proposer.asker_of(index)
        {
            audience.add(asker.node);
        }
    }

    /// The record at `index` was applied.
    fn on_record(&mut self, cx: &mut Context<'_>, index: LogIndex, record: &RecordBody, outcome: &ApplyOutcome) {
        self.duties.on_record(cx, &self.state, record, outcome);
        self.claims.on_record(&self.state, index, record, outcome);
        self.queries.on_applied(cx, &self.state, outcome);
        if outcome.accepted().is_some() {
            self.last_accepted_at = Some(cx.now.mono);
        }
        if matches!(record, RecordBody::Timeline { id, .. } if *id == self.state.timelines().restored()) {
            tracing::warn!(
                record = index.0,
                "the leader's directory was restored or moved: HTTP receivers get new inbox ids"
            );
        }
        if let (RecordBody::RingChange { node, .. }, ApplyOutcome::RingChanged) = (record, outcome) {
            self.manager.add_member(*node);
        }
        // A new node that reuses a removed node's id replays that removal, and must ignore it.
        if let (RecordBody::Removed { node, incarnation }, ApplyOutcome::Removed(_)) = (record, outcome)
            && *node == cx.me.node
            && *incarnation >= self.membership.incarnation
        {
            self.end_as_removed(cx);
        }
    }

    /// Replaces log and state with a received snapshot, as soon as nothing is under way. Returns whether it did.
    fn try_install_snapshot(&mut self, cx: &mut Context<'_>) -> bool {
        let Some((state, written, source)) = self.snapshots.take_received(cx, &mut self.manager) else { return false };
        self.manager.restart_after(written.id, voters(&self.membership, &state), observers(&self.membership, &state));
        let before = std::mem::replace(&mut self.state, state);
        if !Mutant::InstallForgetsClaims.is_planted() {
            self.claims.on_replaced(cx, before, &self.state);
        }
        self.end_if_replaced(cx);
        self.end_if_outdated(cx);
        self.queries.on_snapshot_installed(cx, &self.state);
        self.snapshots.on_installed(cx, self.manager.log_mut(), written, source);
        true
    }

    /// If this node is marked as down, or its address or cores changed: asks the leader to update the ring. Without
    /// contact to a leader it asks in any case: it may have been removed, or others may vote now.
    pub fn request_return(&mut self, cx: &mut Context<'_>, config: &ShardConfig) {
        let Some(me) = config.members.iter().find(|member| member.node == cx.me.node) else { return };
        let Some(known) = self.state.ring().member(cx.me.node) else { return };
        let has_moved = (&known.client_address, &known.peer_address) != (&me.client_address, &me.peer_address);
        let is_right = known.up && !has_moved && known.cores == config.cores;
        if is_right && cx.view.has_leader || !cx.requests.has_capacity() {
            return;
        }
        let InitialMember { client_address, peer_address, .. } = me.clone();
        let is_led = cx.view.has_leader && !self.reachability.unreached().contains(&cx.view.leader);
        let is_deaf = !is_led && !Mutant::DeafReturns.is_planted();
        let body = LeaderRequest::MarkUp {
            node: cx.me.node,
            incarnation: cx.view.incarnation,
            cores: config.cores,
            client_address,
            peer_address,
            applied: self.state.applied(),
            // A node that cannot reach the leader gets no log entries, so it must not count as up either.
            is_catching_up: is_deaf
                || self.manager.status().is_repairing && !self.manager.voters().contains(&cx.me.node),
        };
        if cx.view.has_leader {
            cx.requests.submit(cx.me, cx.now, LeaderCallPurpose::MarkUp, body, cx.out);
            return;
        }
        // Any node forwards the request. Ask the last known voters, and one other member in rotation.
        let origin = cx.me;
        let request = cx.requests.next_id();
        let members = self.state.ring().members();
        let other = members[(cx.now.mono.as_micros() / micros(BOOTSTRAP_RETRY)) as usize % members.len()].node;
        let asked: BTreeSet<NodeId> = self.manager.voters().iter().copied().chain([other]).collect();
        for node in asked.into_iter().filter(|node| *node != origin.node) {
            cx.send(
                group_address(node),
                PeerMessage::Request {
                    origin,
                    request,
                    hops: REQUEST_HOPS,
                    is_repeat: false,
                    body: body.clone(),
                    by: None,
                },
            );
        }
    }

    /// Whether a message was sent by a former incarnation of its node, as far as this node's log shows. Its vote or
    /// acknowledgement must not count, even if the record that ended it is not applied yet.
    pub fn is_of_former_incarnation(&self, from: NodeId, incarnation: Incarnation, message: &PeerMessage) -> bool {
        incarnation < self.duties.incarnation_min(&self.state, from)
            || matches!(message, PeerMessage::Raft(message) if self.manager.needs_unapplied_entries(message))
                && incarnations_in(&self.manager.unapplied_entries())
                    .get(&from)
                    .is_some_and(|newer| incarnation < *newer)
    }

    /// Tells a node that its directory was replaced by another one.
    pub fn notify_replaced(&self, cx: &mut Context<'_>, to: NodeId) {
        let (incarnation, text) = match self.state.ring().member(to) {
            Some(member) => (member.incarnation, "another data directory has replaced this one".to_owned()),
            None => (Incarnation(self.state.members().incarnation_of(to).0 + 1), Reason::NodeRemoved.to_string()),
        };
        let reply =
            peer::BootstrapMessage::Deferred { incarnation, text, enabled: self.state.enabled(), is_refused: false };
        cx.send(group_address(to), PeerMessage::Bootstrap(reply));
    }

    /// Ends the process if the state says that this node was removed, or that another directory has replaced its own.
    fn end_if_replaced(&mut self, cx: &mut Context<'_>) {
        if self.is_removed {
            return;
        }
        if self.was_removed(cx.me.node) {
            self.end_as_removed(cx);
        } else if let Some(error) = self.why_directory_is_outdated(cx.me.node) {
            cx.out.push(Effect::Fatal { text: error.text, remedy: error.remedy });
        }
    }

    fn was_removed(&self, node: NodeId) -> bool {
        let members = self.state.members();
        members.is_removed(node) && members.incarnation_of(node) >= self.membership.incarnation
    }

    fn end_as_removed(&mut self, cx: &mut Context<'_>) {
        self.is_removed = true;
        cx.out.push(Effect::End { is_removed: true, text: remedies::NODE_REMOVED.to_owned() });
    }

    fn end_if_outdated(&self, cx: &mut Context<'_>) {
        if !self.is_removed
            && let Some(text) = self.why_outdated()
        {
            cx.out.push(Effect::Fatal { text, remedy: None });
        }
    }

    /// Why this node must stop, if it cannot apply what follows. Its minimum version prevents that, unless the
    /// directory is from a backup.
    fn why_outdated(&self) -> Option<String> {
        let own = self.gate.runs();
        let enabled = self.state.enabled();
        if own < enabled { Some(text_of_outdated(own, enabled)) } else { None }
    }

    /// Why this node must stop, if its data directory is an older copy, or another has replaced it.
    fn why_directory_is_outdated(&self, node: NodeId) -> Option<ShardStartError> {
        let known = self.state.members().incarnation_of(node);
        let own = self.membership.incarnation;
        if let Some(member) = self.state.ring().member(node)
            && member.incarnation == own
            && member.cores > self.claims.cores()
        {
            let text = format!("this node has run with {} cores, so its data directory is an older copy", member.cores);
            return Some(ShardStartError::amnesia(text).with_remedy(Remedy::UsePresentDirectory));
        }
        if known > own {
            let text = remedies::directory_replaced(node, known, own);
            return Some(ShardStartError::amnesia(text).with_remedy(Remedy::UseReplacement));
        }
        None
    }

    /// The new view, if it differs from the one that the cores have (`known`).
    pub fn changed_view(
        &self,
        cx: &Context<'_>,
        config: &ShardConfig,
        last_heard: &LastHeard,
        known: &View,
    ) -> Option<View> {
        let raft_status = self.manager.status();
        let leader = raft_status.leader.unwrap_or_default();
        let until = last_heard.last_message_at(leader) + DOWN_AFTER + self.manager.slack(leader);
        let is_heard = raft_status.leader.is_some() && cx.now.mono < until;
        let silence = |node| cx.now.mono - last_heard.last_message_at(node);
        let has_leader = raft_status.role == RaftRole::Leader && !self.manager.may_be_replaced(silence) || is_heard;
        let unreached = self.reachability.unreached();
        let is_leaderless = !has_leader && self.has_lost_leader(cx.now);
        // A follower whose log takes no more entries knows neither new sessions nor new names. On a full disk that
        // often lasts only until a snapshot has freed a segment.
        let is_left_behind = raft_status.role != RaftRole::Leader
            && self.log_exhausted_since.is_some_and(|since| cx.now.mono >= since + ISOLATED_AFTER);
        let is_isolated = is_leaderless && !unreached.is_empty() || unreached.contains(&leader) || is_left_behind;
        let log_growth_bytes = self.snapshots.growth_bytes(&self.state, self.manager.log(), config);
        let time = self.clocks.time(cx.now.mono, has_leader);
        let is_known = known.ring.epoch() == self.state.ring().epoch()
            && known.time == time
            && (known.leader, known.has_leader, known.log_growth_bytes) == (leader, has_leader, log_growth_bytes)
            && (known.copies, known.image_bytes_max)
                == (self.state.cluster().copies(), self.state.cluster().image_bytes_max())
            && known.enabled == self.state.enabled()
            && (known.is_unsettled, known.is_starting)
                == (self.restore_detector.is_unsettled(), !self.restore_detector.takes_clients())
            && known.restored == self.state.timelines().restored()
            && (&known.unreachable, known.is_isolated) == (unreached, is_isolated)
            && Arc::ptr_eq(&known.links, self.state.links().all())
            // Restrictions change only together with the grants.
            && Arc::ptr_eq(&known.grants, self.state.keys().grants())
            && Arc::ptr_eq(&known.capacities, self.state.cluster().capacities())
            && Arc::ptr_eq(&known.routes, self.state.routes().rules())
            && Arc::ptr_eq(&known.pools, self.state.inboxes().pools())
            && Arc::ptr_eq(&known.sealed, self.state.inboxes().sealed())
            && Arc::ptr_eq(&known.revoking, self.pending_revocations.keys());
        if is_known {
            return None;
        }
        Some(View {
            cluster: self.state.cluster().id(),
            incarnation: self.membership.incarnation,
            ring: self.state.ring().clone(),
            copies: self.state.cluster().copies(),
            image_bytes_max: self.state.cluster().image_bytes_max(),
            enabled: self.state.enabled(),
            is_unsettled: self.restore_detector.is_unsettled(),
            is_starting: !self.restore_detector.takes_clients(),
            restored: self.state.timelines().restored(),
            leader,
            has_leader,
            unreachable: Arc::clone(unreached),
            is_isolated,
            log_growth_bytes,
            links: Arc::clone(self.state.links().all()),
            time,
            grants: Arc::clone(self.state.keys().grants()),
            restrictions: Arc::clone(self.state.keys().restrictions()),
            capacities: Arc::clone(self.state.cluster().capacities()),
            routes: Arc::clone(self.state.routes().rules()),
            pools: Arc::clone(self.state.inboxes().pools()),
            sealed: Arc::clone(self.state.inboxes().sealed()),
            revoking: Arc::clone(self.pending_revocations.keys()),
            excluded_because: known.excluded_because.clone(),
        })
    }

    /// The faults that core 0 knows of. The cores add those of their drives.
    pub fn condition(&self) -> NodeCondition {
        let mut condition = NodeCondition::default();
        condition.unreached = self.reachability.unreached().iter().copied().collect();
        condition.diverged = self.divergence.diverged_peers();
        condition.is_log_unreadable = self.manager.log().is_unreadable();
        condition.is_log_full = self.manager.log_space() != LogSpace::Enough;
        condition.is_catching_up = !self.catch_up.is_done(self.state.applied());
        self.lag_reporter.report(&mut condition);
        self.snapshots.report(&self.state, &mut condition);
        condition.memory = self.state.memory();
        self.state.count_copies(&mut condition);
        let dropped = self.manager.dropped();
        condition.discarded.add(DiscardReason::Outdated, dropped.stale);
        condition.discarded.add(DiscardReason::Invalid, dropped.invalid);
        condition.discarded.add(DiscardReason::QueueFull, dropped.overloaded);
        condition
    }

    /// The status, for clients that ask.
    pub fn status(&self, now: Now) -> NodeStatus {
        let raft_status = self.manager.status();
        let log = self.manager.log().stats();
        let (clients, sessions, undelivered) = self.state.counts();
        NodeStatus {
            incarnation: self.membership.incarnation,
            cluster: self.membership.cluster,
            role: raft_status.role,
            term: raft_status.term,
            leader: raft_status.leader.unwrap_or_default(),
            last: raft_status.last,
            committed: raft_status.committed,
            applied: self.state.applied(),
            ring: self.state.ring().clone(),
            clients,
            sessions,
            undelivered,
            log_segments: log.segments,
            log_bytes: log.entry_bytes,
            is_repairing_log: raft_status.is_repairing,
            is_log_corrupt: raft_status.is_corrupt,
            settings: self.state.cluster().settings(),
            gone: self.state.members().down().filter(|(_, down)| down.is_gone).map(|(node, _)| node).collect(),
            slow: self.state.ring().slow().collect(),
            under_replicated: self.state.under_replicated(),
            copies_down: self.state.copies_down(),
            damaged: self.state.images().damaged(),
            stored: self.state.images().stored_per_node(),
            undecided: self.duties.proposer.add_usage(ShardUsage::default()).undecided,
            version: self.gate.runs(),
            enabled: self.state.enabled(),
            is_enabling: self.gate.is_enabling(&self.state, now),
            versions: self.state.versions(),
            ..self.snapshots.status()
        }
    }
}

/// The voters according to the state. Until the first record is applied, they are the initial ones.
fn voters(membership: &Membership, state: &State) -> Vec<NodeId> {
    let members = state.ring().members();
    if members.is_empty() || Mutant::VotersOfFoundation.is_planted() {
        return membership.voters.clone();
    }
    members.iter().filter(|member| member.voter).map(|member| member.node).collect()
}

/// The members that follow the log without a vote.
fn observers(membership: &Membership, state: &State) -> Vec<NodeId> {
    let mut members: Vec<NodeId> = state.ring().members().iter().map(|member| member.node).collect();
    if members.is_empty() {
        members.extend(membership.members.iter().map(|founder| founder.node));
    }
    let voters = voters(membership, state);
    members.retain(|node| !voters.contains(node));
    members
}
