//! The leader's duties: it turns requests into records, marks nodes as down or slow, admits and removes members,
//! chooses the voters, orders copies, ends idle sessions, and enables versions.
//!
//! Everything here is only in memory. A new leader finds its work in the replicated state.
//!
//! | file | decides |
//! |---|---|
//! | `rules` | what every request must pass |
//! | `admission`, `undecided` | turns requests into records; images that wait for their bytes or their turn |
//! | `runs`, `answers` | images of a batch that need not wait; one answer for many |
//! | `inboxes`, `expiry` | admits changes of inboxes; when leases end and limits delete images |
//! | `idle_workers`, `roster` | workers that wait for an image; how well each does |
//! | `key_assignment` | which worker gets which keys of an ordered pool |
//! | `standbys` | when a receiver that stands by takes over |
//! | `activity`, `job_timer`, `sliding_window` | how fast pools are; the job time of one worker; sums over a minute |
//! | `forwards`, `history_trimmer` | admits forwards; when history is trimmed, and gives way to new images |
//! | `remote_full` | backpressure for remote receivers whose inbox is full |
//! | `rereplication`, `replacements` | which nodes are gone, and who gets new copies; holders to be replaced |
//! | `copy_fence` | which reports of new copies are outdated |
//! | `join_requests`, `copy_checks` | admits new and rejoining nodes; whose copies can be relied on |
//! | `slow_nodes` | which nodes are slow or far away, and when they have recovered |
//! | `voters` | who should vote, and the next step towards that |

mod activity;
pub mod admission;
pub mod answers;
mod copy_checks;
mod copy_fence;
mod expiry;
mod forwards;
mod history_trimmer;
mod idle_workers;
mod inboxes;
mod job_timer;
pub mod join_requests;
mod key_assignment;
mod remote_full;
mod replacements;
mod rereplication;
mod roster;
mod rules;
mod runs;
mod sliding_window;
mod slow_nodes;
mod standbys;
mod undecided;
mod voters;

use std::time::Duration;

use proto::checksum::crc64;
use proto::cluster_change::LeaveMode;
use proto::codec::{Encoder, encode_record_with};
use proto::elections::Election;
use proto::ids::{CoreAddress, Incarnation, LogIndex, NodeId};
use proto::peer::{self, PeerMessage};
use proto::record::{Record, RecordBody};
use proto::ring::Member;
use proto::time::{LogTime, Timestamp, WallTime};
use proto::versions::Version;

use self::admission::Proposer;
use self::join_requests::JoinContext;
use self::rereplication::Rereplicator;
use self::slow_nodes::{Mark, SlowNodeDetector};
use self::voters::VoterChange;
use crate::group::consensus::{RaftManager, RaftStatus, group_address};
use crate::group::membership::identity::Membership;
use crate::group::membership::last_heard::LastHeard;
use crate::group::membership::version_gate::VersionGate;
use crate::group::state::{ApplyOutcome, State};
use crate::io::context::Context;
use crate::io::events::Now;
use crate::io::limits::{
    DOWN_AFTER, ENABLE_AFTER_REMOVAL, MEMBERSHIP_CHECK_INTERVAL, REMOVED_GRACE, REQUEST_RETRY, STALE_HOLDER_SCAN_MAX,
};
use crate::io::mutant::Mutant;
use crate::io::start::ShardConfig;

/// The leader's in-memory state and background jobs. Every member has them, since it may lead at any time.
#[derive(Default)]
pub(super) struct LeaderDuties {
    pub proposer: Proposer,
    /// `Some` if this node led and served at the last turn.
    leadership: Option<Leadership>,
    /// Nodes that were removed, and until when they still get the log.
    departing: Vec<(NodeId, Timestamp)>,
    /// Until then, no further join request is passed on to the leader.
    next_introduction: Timestamp,
}

/// What a node keeps while it leads and serves.
#[derive(Default)]
struct Leadership {
    since: Timestamp,
    /// `since` in log time.
    log_time_then: LogTime,
    /// `since` by the wall clock.
    wall_time_then: WallTime,
    /// A genesis was proposed.
    is_founded: bool,
    // Where the search for superfluous holders continues, and whether it has found any since it began at record 0.
    release_cursor: Option<LogIndex>,
    has_found_superfluous: bool,
    rereplicator: Rereplicator,
    slow_nodes: SlowNodeDetector,
    far_nodes: SlowNodeDetector,
    /// When to check next for changes of voters, and for members to remove.
    members_check_due: Timestamp,
}

impl LeaderDuties {
    /// Notes at the end of a turn whether this node leads and serves.
    pub fn update_leadership(&mut self, state: &State, is_serving: bool, now: Now) {
        if is_serving && self.leadership.is_none() {
            let since = now.mono;
            let log_time_then = self.log_time(state, now);
            self.leadership = Some(Leadership {
                since,
                log_time_then,
                wall_time_then: now.wall,
                release_cursor: Some(LogIndex(0)),
                far_nodes: SlowNodeDetector::new(Mark::Far),
                ..Leadership::default()
            });
            self.proposer.fence.begin(state.applied());
            self.proposer.activity.begin(state);
        } else if !is_serving && self.leadership.take().is_some() && !Mutant::AnswerByIndex.is_planted() {
            self.proposer = Proposer::default();
        }
    }

    /// Proposes the records that must come before all others: the genesis of a new cluster, and then the one that
    /// enables `Version::BASE`. This node must serve.
    ///
    /// That needs no version gate, since a majority has elected this node, and no older program can talk to it.
    pub fn open_log(&mut self, state: &State, membership: &Membership, config: &ShardConfig, now: Now) {
        self.update_leadership(state, true, now);
        let leadership = self.leadership.as_mut().expect("it was noted above");
        if !state.ring().members().is_empty() {
            self.proposer.enable(Version::BASE, state.cluster().is_new());
        } else if !std::mem::replace(&mut leadership.is_founded, true) {
            self.proposer.propose(None, genesis(membership, config));
        }
    }

    /// Begins this term's timeline before its other records, and again if a full log has refused it. This node must
    /// serve.
    pub fn begin_term(
        &mut self,
        cx: &Context<'_>,
        state: &State,
        manager: &RaftManager,
        config: &ShardConfig,
        directory: u64,
    ) {
        self.update_leadership(state, true, cx.now);
        if state.timelines().is_open() {
            return;
        }
        let term = manager.status().term;
        let time_ms = self.leadership.as_ref().expect("it was noted above").wall_time_then.as_millis();
        let election = Election { term, leader: cx.me.node, time_ms, cause: manager.election_cause() };
        let entropy = [config.entropy[1], term.0, cx.now.wall.as_millis()];
        let id = crc64(entropy.map(u64::to_le_bytes).as_flattened()).max(1);
        self.proposer.begin_term(RecordBody::Timeline { id, directory, election: Some(election) });
    }

    /// Passes the records of this turn to raft. Returns them only for `Mutant::DeliverBeforeReady`.
    pub fn propose(&mut self, cx: &mut Context<'_>, state: &State, manager: &mut RaftManager) -> Vec<Record> {
        self.proposer.log_time = self.log_time(state, cx.now);
        let space = manager.log_space();
        let enabled = state.enabled();
        let mut shown = Vec::new();
        self.proposer.turn(cx.out, space, cx.now.wall, |records| {
            for Record { body, .. } in &records {
                assert!(body.min_version() <= enabled, "{body:?} is proposed while version {enabled} is enabled");
            }
            if Mutant::DeliverBeforeReady.is_planted() {
                shown.extend(records.clone());
            }
            let mut encoder = Encoder::new();
            let batch = records.iter().map(|record| encode_record_with(&mut encoder, record).to_vec()).collect();
            manager.propose(batch, space).map(|proposed| (proposed.term, proposed.first))
        });
        shown
    }

    /// A record was applied.
    pub fn on_record(&mut self, cx: &mut Context<'_>, state: &State, record: &RecordBody, outcome: &ApplyOutcome) {
        self.proposer.on_image(cx.out, state, record, outcome);
        if let ApplyOutcome::Removed(node) = *outcome
            && node != cx.me.node
        {
            self.departing.push((node, cx.now.mono + REMOVED_GRACE));
        }
        let Some(leadership) = &mut self.leadership else { return };
        self.proposer.fence.on_applied(state.applied(), outcome);
        self.proposer.on_inboxes_changed(cx.out, state, record, outcome, cx.now);
        if let RecordBody::Lost(lost) = record
            && state.members().is_living(&lost.holder)
        {
            leadership.rereplicator.avoid(lost.holder.address.node, cx.now);
        }
        if let RecordBody::Replacing(_, replaced) | RecordBody::Replaced(_, replaced) = record {
            leadership.rereplicator.avoid(replaced.address.node, cx.now);
        }
        if *outcome == ApplyOutcome::RingChanged {
            leadership.release_cursor = Some(LogIndex(0));
        } else if matches!(record, RecordBody::Lost(lost) if state.members().is_living(&lost.holder)) {
            // A former holder may have been kept only for this failed new copy.
            leadership.has_found_superfluous = true;
            leadership.release_cursor.get_or_insert(LogIndex(0));
        }
    }

    /// Runs the leader's background jobs.
    pub fn on_tick(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        manager: &mut RaftManager,
        gate: &VersionGate,
        last_heard: &LastHeard,
    ) {
        let now = cx.now;
        let log_time = self.log_time(state, cx.now);
        if may_propose(state, manager)
            && let Some(leadership) = &mut self.leadership
        {
            let proposer = &mut self.proposer;
            for member in state.ring().members().iter().filter(|member| member.up && member.node != cx.me.node) {
                let is_silent =
                    now.mono > leadership.silent_after(last_heard, member.node) + manager.slack(member.node);
                if is_silent || cx.view.unreachable.contains(&member.node) {
                    proposer.mark_down(state, member.node, now);
                }
            }
            proposer.sweep_undecided(state, now);
            proposer.log_time = log_time;
            proposer.tick_inboxes(cx.out, state, now);
            leadership.release_holders(state, proposer, now);
            proposer.copy_checks.on_tick(cx, state);
            leadership.check_members(cx, state, manager, proposer, log_time);
            let has_departed =
                |&(_, until): &(NodeId, Timestamp)| until + ENABLE_AFTER_REMOVAL <= now.mono + REMOVED_GRACE;
            if let Some(version) = gate.version_to_enable(state)
                && self.departing.iter().all(has_departed)
            {
                proposer.enable(version, state.cluster().is_new());
            }
            for record in leadership.slow_nodes.on_tick(state.ring(), now) {
                proposer.propose(None, record);
            }
            for record in leadership.far_nodes.on_tick(state.ring(), now) {
                proposer.propose(None, record);
            }
            leadership.rereplicator.on_tick(state, proposer, now, log_time);
        } else {
            manager.set_retiring(false);
        }
        for (node, _) in self.departing.extract_if(.., |(_, until)| now.mono >= *until) {
            if state.members().is_removed(node) {
                manager.remove_member(node);
            }
        }
    }

    /// A node is loading its state.
    pub fn on_loading(&mut self, node: NodeId, now: Now) {
        if let Some(leadership) = &mut self.leadership {
            leadership.rereplicator.on_loading(node, now);
        }
    }

    /// Notes the lag that a node reports.
    pub fn on_lag(&mut self, node: NodeId, lag: Duration, delay: Duration, now: Now) {
        if let Some(leadership) = &mut self.leadership {
            leadership.slow_nodes.on_lag(node, lag, now);
            leadership.far_nodes.on_lag(node, delay, now);
        }
    }

    /// Ends sessions that were idle for too long, and returns whether there are any. This node must serve.
    pub fn expire_sessions(&mut self, state: &State, now: Now, idle_timeout: Duration) -> bool {
        let idle_since = self.log_time(state, now) - idle_timeout;
        let is_due = state.sessions().oldest_use(state.enabled()).is_some_and(|used_at| used_at < idle_since);
        if is_due {
            self.proposer.propose(None, RecordBody::ExpireSessions { idle_since_ms: idle_since.as_millis() });
        }
        is_due
    }

    /// A node asks to be admitted (`BootstrapMessage::Rejoin`).
    pub fn on_rejoin(
        &mut self,
        cx: &mut Context<'_>,
        cluster: &JoinContext<'_>,
        from: CoreAddress,
        request: peer::BootstrapMessage,
    ) {
        let raft_status = cluster.manager.status();
        let leadership = match &self.leadership {
            Some(leadership) if may_propose(cluster.state, cluster.manager) => leadership,
            _ => return self.introduce(cx, raft_status, from.node, request),
        };
        let has_just_run = cx.now.mono <= leadership.silent_after(cluster.last_heard, from.node);
        join_requests::answer_join_request(cx, cluster, &mut self.proposer, from, request, has_just_run);
    }

    /// Passes a node's own request on to the leader, which may have joined after that node looked up the members.
    fn introduce(
        &mut self,
        cx: &mut Context<'_>,
        raft_status: RaftStatus,
        from: NodeId,
        request: peer::BootstrapMessage,
    ) {
        let is_own = matches!(request, peer::BootstrapMessage::Rejoin { node, .. } if node == from);
        if let Some(leader) = raft_status.leader
            && leader != cx.me.node
            && is_own
            && cx.now.mono >= self.next_introduction
        {
            self.next_introduction = cx.now.mono + REQUEST_RETRY;
            cx.send(group_address(leader), PeerMessage::Bootstrap(request));
        }
    }

    /// The oldest incarnation of a node whose messages count, according to the state and this node's proposals.
    pub fn incarnation_min(&self, state: &State, node: NodeId) -> Incarnation {
        // A removed node must still learn of its removal from the log.
        let is_over =
            state.members().is_removed(node) && self.departing.iter().all(|(departing, _)| *departing != node);
        Incarnation(state.members().incarnation_of(node).0 + u32::from(is_over))
            .max(self.proposer.proposed_incarnation(node))
    }

    /// Log time, which only leaders advance: by their monotonic clocks, so that no wrong clock ends or keeps sessions.
    fn log_time(&self, state: &State, now: Now) -> LogTime {
        let log_time = state.log_time();
        match &self.leadership {
            _ if log_time == LogTime::ZERO => LogTime::from_millis(now.wall.as_millis()), // It begins with the cluster.
            Some(leadership) => log_time.max(leadership.log_time_then + (now.mono - leadership.since)),
            None => log_time,
        }
    }
}

impl Leadership {
    /// The time after which a nearby node counts as down, unless it is heard again.
    fn silent_after(&self, last_heard: &LastHeard, node: NodeId) -> Timestamp {
        last_heard.silent_since(node).max(self.since) + DOWN_AFTER
    }

    /// Removes holders from records that do not need them: their incarnations are over, or their nodes leave.
    fn release_holders(&mut self, state: &State, proposer: &mut Proposer, now: Now) {
        let Some(from) = self.release_cursor else { return };
        let reads_all = |node| proposer.copy_checks.reads_all(state, node, now) == Some(true);
        let (record, next) = state.next_holder_removal(from, STALE_HOLDER_SCAN_MAX, reads_all);
        self.has_found_superfluous |= record.is_some();
        // A record names one holder, so the search is repeated until it finds nothing.
        self.release_cursor = next;
        if next.is_none() && std::mem::take(&mut self.has_found_superfluous) {
            self.release_cursor = Some(LogIndex(0));
        }
        match record {
            Some(RecordBody::Lost(lost)) => proposer.propose_lost(state, lost),
            Some(record) => proposer.propose(None, record),
            None => {}
        }
    }

    /// Takes the next step towards the desired voters, and removes leaving members that are no longer needed.
    fn check_members(
        &mut self,
        cx: &Context<'_>,
        state: &State,
        manager: &mut RaftManager,
        proposer: &mut Proposer,
        log_time: LogTime,
    ) {
        if cx.now.mono < self.members_check_due {
            return;
        }
        self.members_check_due = cx.now.mono + MEMBERSHIP_CHECK_INTERVAL;
        let leaving = || state.ring().members().iter().filter(|member| member.leaving != LeaveMode::No);
        if leaving().next().is_some() {
            self.release_cursor.get_or_insert(LogIndex(0));
        }
        // No change of voters or members may be proposed until the pending one is applied.
        if manager.is_changing_voters() {
            return;
        }
        let is_in_step = |node| manager.is_in_step(node);
        let node = cx.me.node;
        let voters = manager.voters();
        let step = voters::VoterPlanner { node, state, voters, log_time, is_in_step: &is_in_step }.next();
        let is_free =
            |member: &Member| member.node != node && !voters.contains(&member.node) && state.is_removable(member);
        if let VoterChange::SetVoters(nodes) = &step {
            proposer.propose(None, RecordBody::Voters { nodes: nodes.iter().copied().collect() });
        } else if let Some(free) = leaving().find(|member| is_free(member)) {
            proposer.propose(None, RecordBody::Removed { node: free.node, incarnation: free.incarnation });
        }
        manager.set_retiring(step == VoterChange::Retire);
    }
}

/// Whether this node leads, and may propose other records than those of `LeaderDuties::open_log`.
pub(super) fn may_propose(state: &State, manager: &RaftManager) -> bool {
    manager.is_serving() && state.enabled() >= Version::BASE
}

fn genesis(membership: &Membership, config: &ShardConfig) -> RecordBody {
    let address_of = |node: NodeId| config.members.iter().find(|member| member.node == node);
    let members: Vec<Member> = membership
        .members
        .iter()
        .map(|member| Member {
            cores: member.cores,
            voter: membership.voters.contains(&member.node),
            client_address: address_of(member.node).map(|found| found.client_address.clone()).unwrap_or_default(),
            peer_address: address_of(member.node).map(|found| found.peer_address.clone()).unwrap_or_default(),
            ..Member::new(member.node)
        })
        .collect();
    let cluster = membership.cluster;
    let copies = config.copies;
    RecordBody::Genesis { cluster, members, copies, image_bytes_max: config.image_bytes_max, is_new: true }
}
