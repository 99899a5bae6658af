//! The leader's duties: it turns requests into records, marks nodes as down or slow, admits and removes members, chooses the
//! voters, orders copies, ends idle sessions, and enables versions.
//!
//! Everything here is only in memory. A new leader finds its work in the replicated state.
//!
//! | file | decides |
//! |---|---|
//! | `rules` | what every request must pass |
//! | `admission`, `undecided` | turns requests into records; images that wait for their bytes or their turn |
//! | `runs`, `answers` | images of a batch that need not wait; one answer for many |
//! | `inboxes`, `tidying` | judges changes of inboxes; when leases end and limits delete images |
//! | `workers`, `roster` | workers that wait for an image; how well each does |
//! | `activity`, `stopwatch`, `last_minute` | how fast pools are; the job time of one worker; sums over a minute |
//! | `forwarding`, `trimming` | judges forwards; when history is trimmed, and gives way to new images |
//! | `full_there` | clients of other clusters for whom no new images are accepted |
//! | `copying`, `yielders` | which nodes are gone, and who gets new copies; holders that want to be replaced |
//! | `fence` | which reports of new copies are outdated |
//! | `joining`, `other_copies` | admits new and rejoining nodes; whose copies can be relied on |
//! | `slowness` | which nodes are slow, and when they have recovered |
//! | `voting` | who should vote, and the next step towards that |

mod activity;
pub mod admission;
pub mod answers;
mod copying;
mod fence;
mod forwarding;
mod full_there;
mod inboxes;
pub mod joining;
mod last_minute;
mod other_copies;
mod roster;
mod rules;
mod runs;
mod slowness;
mod stopwatch;
mod tidying;
mod trimming;
mod undecided;
mod voting;
mod workers;
mod yielders;

use proto::checksum::crc64;
use proto::codec::{Encoder, encode_record_with};
use proto::ids::{Address, Incarnation, LogIndex, NodeId, Term};
use proto::members::Leaving;
use proto::peer::{self, PeerMessage};
use proto::record::{Record, RecordBody};
use proto::ring::Member;
use proto::versions::Version;

use self::admission::Admission;
use self::copying::Copying;
use self::joining::Cluster;
use self::slowness::Slowness;
use self::voting::Step;
use crate::group::consensus::{RaftManager, Standing, group_address};
use crate::group::membership::gate::Gate;
use crate::group::membership::heard::Heard;
use crate::group::membership::identity::Membership;
use crate::group::state::{Outcome, State};
use crate::seam::context::Context;
use crate::seam::io::Now;
use crate::seam::limits::{
    DOWN_US, ENABLE_AFTER_REMOVAL_US, FORMER_LOOKS_MAX, MEMBERS_LOOK_US, PARTING_US, REQUEST_RETRY_US,
};
use crate::seam::mutant::Mutant;
use crate::seam::start::ShardConfig;

/// The leader's in-memory state and background jobs. Every member has them, since it may lead at any time.
#[derive(Default)]
pub(super) struct Duties {
    pub admission: Admission,
    leading: Option<Leading>,    // as of the last turn
    parting: Vec<(NodeId, u64)>, // nodes that were removed, and until when they still get the log
    introduce_us: u64,           // no node that asks to be admitted is named to the leader before then
}

/// What a node keeps while it leads and serves.
#[derive(Default)]
struct Leading {
    since_us: u64,
    since_ms: u64,    // the same moment in log time
    is_founded: bool, // a genesis was proposed
    // Where the search for superfluous holders continues, and whether it has found any since it began at record 0.
    former_from: Option<LogIndex>,
    found_former: bool,
    copying: Copying,
    slowness: Slowness,
    members_look_us: u64, // when to look again at who votes and who leaves
}

impl Duties {
    /// A turn ends. Notes whether this node leads and serves.
    pub fn note_leading(&mut self, state: &State, is_serving: bool, now: Now) {
        if is_serving && self.leading.is_none() {
            let (since_us, since_ms) = (now.mono_us, self.log_time_ms(state, now));
            self.leading = Some(Leading { since_us, since_ms, former_from: Some(LogIndex(0)), ..Leading::default() });
            self.admission.fence.begin(state.applied());
            self.admission.activity.begin(state);
        } else if !is_serving && self.leading.take().is_some() && !Mutant::AnswerByIndex.is_planted() {
            self.admission = Admission::default();
        }
    }

    /// Proposes the records that must come before all others: the genesis of a new cluster, and then the one that
    /// enables `Version::BASE`. This node must serve.
    ///
    /// That needs no gate, since a majority has elected this node, and no older program can talk to it.
    pub fn open_log(&mut self, state: &State, membership: &Membership, config: &ShardConfig, now: Now) {
        self.note_leading(state, true, now);
        let leading = self.leading.as_mut().expect("it was noted above");
        if !state.ring().members().is_empty() {
            self.admission.enable(Version::BASE, state.cluster().is_new());
        } else if !std::mem::replace(&mut leading.is_founded, true) {
            self.admission.propose(None, genesis(membership, config));
        }
    }

    /// Begins this term's timeline before its other records, and again if a full log has refused it. This node must
    /// serve.
    pub fn begin_timeline(&mut self, state: &State, term: Term, now: Now, entropy: u64, directory: u64) {
        self.note_leading(state, true, now);
        if !state.timelines().is_open() {
            let id = crc64([entropy, term.0, now.wall_ms].map(u64::to_le_bytes).as_flattened()).max(1);
            self.admission.begin_timeline(id, directory);
        }
    }

    /// Passes the records of this turn to raft. Returns them only for `Mutant::DeliverBeforeReady`.
    pub fn propose(&mut self, cx: &mut Context<'_>, state: &State, manager: &mut RaftManager) -> Vec<Record> {
        self.admission.log_ms = self.log_time_ms(state, cx.now);
        let (room, enabled, mut shown) = (manager.log_room(), state.enabled(), Vec::new());
        self.admission.turn(cx.out, (room, cx.now.wall_ms), |records| {
            for Record { body, .. } in &records {
                assert!(body.needs() <= enabled, "{body:?} is proposed while version {enabled} is enabled");
            }
            if Mutant::DeliverBeforeReady.is_planted() {
                shown.extend(records.clone());
            }
            let mut encoder = Encoder::new();
            let batch = records.iter().map(|record| encode_record_with(&mut encoder, record).to_vec()).collect();
            manager.propose(batch, room).map(|proposed| (proposed.term, proposed.first))
        });
        shown
    }

    /// A record was applied.
    pub fn on_record(&mut self, cx: &mut Context<'_>, state: &State, record: &RecordBody, outcome: &Outcome) {
        self.admission.on_image(cx.out, state, record, outcome);
        if let Outcome::Removed(node) = *outcome
            && node != cx.me.node
        {
            self.parting.push((node, cx.now.mono_us + PARTING_US));
        }
        let Some(leading) = &mut self.leading else { return };
        self.admission.fence.on_applied(state.applied(), outcome);
        self.admission.on_inboxes_changed(cx.out, state, (record, outcome), cx.now);
        if let RecordBody::Lost(lost) = record
            && state.members().is_living(&lost.holder)
        {
            leading.copying.avoid(lost.holder.address.node, cx.now);
        }
        if let RecordBody::Replacing(_, yielding) | RecordBody::Replaced(_, yielding) = record {
            leading.copying.avoid(yielding.address.node, cx.now);
        }
        if *outcome == Outcome::RingChanged {
            leading.former_from = Some(LogIndex(0));
        } else if matches!(record, RecordBody::Lost(lost) if state.members().is_living(&lost.holder)) {
            // A new copy that has failed may have been all that kept a former holder.
            leading.found_former = true;
            leading.former_from.get_or_insert(LogIndex(0));
        }
    }

    /// Time passes.
    pub fn on_tick(
        &mut self,
        cx: &mut Context<'_>,
        (state, manager): (&State, &mut RaftManager),
        gate: &Gate,
        heard: &Heard,
    ) {
        let (now, log_time_ms) = (cx.now, self.log_time_ms(state, cx.now));
        if let Some(leading) = self.leading.as_mut().filter(|_| may_propose(state, manager)) {
            let admission = &mut self.admission;
            for member in state.ring().members().iter().filter(|member| member.up && member.node != cx.me.node) {
                let is_silent =
                    now.mono_us > leading.silent_after_us(heard, member.node) + manager.slack_us(member.node);
                if is_silent || cx.view.unreached.contains(&member.node) {
                    admission.mark_down(state, member.node, now);
                }
            }
            admission.look_after(state, now);
            admission.log_ms = log_time_ms;
            admission.look_after_inboxes(cx.out, state, now);
            leading.release_holders(state, admission, now);
            admission.other_copies.on_tick(cx, state);
            leading.look_at_members(cx, (state, manager), admission, log_time_ms);
            let has_parted =
                |&(_, until_us): &(NodeId, u64)| until_us + ENABLE_AFTER_REMOVAL_US <= now.mono_us + PARTING_US;
            if let Some(version) = gate.openable(state).filter(|_| self.parting.iter().all(has_parted)) {
                admission.enable(version, state.cluster().is_new());
            }
            for record in leading.slowness.on_tick(state.ring(), now) {
                admission.propose(None, record);
            }
            leading.copying.on_tick(state, admission, now, log_time_ms);
        } else {
            manager.retire(false);
        }
        for (node, _) in self.parting.extract_if(.., |(_, until_us)| now.mono_us >= *until_us) {
            if state.members().is_removed(node) {
                manager.remove_member(node);
            }
        }
    }

    /// A node is loading its state.
    pub fn on_loading(&mut self, node: NodeId, now: Now) {
        self.leading.iter_mut().for_each(|leading| leading.copying.on_loading(node, now));
    }

    /// A node says how long it is held up.
    pub fn on_lag(&mut self, node: NodeId, lag_us: u64, now: Now) {
        if let Some(leading) = &mut self.leading {
            leading.slowness.on_lag(node, lag_us, now);
        }
    }

    /// Ends sessions that were idle for too long, and returns whether there are any. This node must serve.
    pub fn expire(&mut self, state: &State, now: Now, idle_ms: u64) -> bool {
        let idle_since_ms = self.log_time_ms(state, now).saturating_sub(idle_ms);
        let is_due = state.sessions().oldest_use_ms(state.enabled()).is_some_and(|used_ms| used_ms < idle_since_ms);
        if is_due {
            self.admission.propose(None, RecordBody::ExpireSessions { idle_since_ms });
        }
        is_due
    }

    /// A node asks to be admitted (`peer::Bootstrap::Rejoin`).
    pub fn on_rejoin(&mut self, cx: &mut Context<'_>, cluster: &Cluster<'_>, from: Address, question: peer::Bootstrap) {
        let standing = cluster.manager.state();
        let Some(leading) = self.leading.as_ref().filter(|_| may_propose(cluster.state, cluster.manager)) else {
            return self.introduce(cx, standing, from.node, question);
        };
        let has_just_run = cx.now.mono_us <= leading.silent_after_us(cluster.heard, from.node);
        joining::answer(cx, cluster, &mut self.admission, from, question, has_just_run);
    }

    /// Passes a node's own request on to the leader, which may have joined after that node looked up the members.
    fn introduce(&mut self, cx: &mut Context<'_>, standing: Standing, from: NodeId, question: peer::Bootstrap) {
        let is_own = matches!(question, peer::Bootstrap::Rejoin { node, .. } if node == from);
        let leader = standing.leader.filter(|leader| *leader != cx.me.node);
        if let Some(leader) = leader.filter(|_| is_own && cx.now.mono_us >= self.introduce_us) {
            self.introduce_us = cx.now.mono_us + REQUEST_RETRY_US;
            cx.send(group_address(leader), PeerMessage::Bootstrap(question));
        }
    }

    /// The oldest incarnation of a node whose messages count: by the state, and by what this node proposed.
    pub fn incarnation_min(&self, state: &State, node: NodeId) -> Incarnation {
        // A node that was removed still has to learn it from the log.
        let is_over = state.members().is_removed(node) && self.parting.iter().all(|(parting, _)| *parting != node);
        Incarnation(state.members().incarnation_of(node).0 + u32::from(is_over)).max(self.admission.life_of(node))
    }

    /// Log time, which only leaders advance: by their monotonic clocks, so that no wrong clock ends or keeps sessions.
    fn log_time_ms(&self, state: &State, now: Now) -> u64 {
        let log_time_ms = state.log_time_ms();
        match &self.leading {
            _ if log_time_ms == 0 => now.wall_ms, // It begins with the cluster.
            Some(leading) => log_time_ms.max(leading.since_ms + (now.mono_us - leading.since_us) / 1000),
            None => log_time_ms,
        }
    }
}

impl Leading {
    /// The time after which a nearby node counts as down, unless it is heard again.
    fn silent_after_us(&self, heard: &Heard, node: NodeId) -> u64 {
        heard.silent_since_us(node).max(self.since_us) + DOWN_US
    }

    /// Removes holders from records that do not need them: their incarnations are over, or their nodes leave.
    fn release_holders(&mut self, state: &State, admission: &mut Admission, now: Now) {
        let Some(from) = self.former_from else { return };
        let reads_all = |node| admission.other_copies.reads_all(state, node, now) == Some(true);
        let (record, next) = state.superfluous(from, FORMER_LOOKS_MAX, reads_all);
        self.found_former |= record.is_some();
        // A record names one holder, so the search is repeated until it finds nothing.
        self.former_from = next.or_else(|| std::mem::take(&mut self.found_former).then_some(LogIndex(0)));
        match record {
            Some(RecordBody::Lost(lost)) => admission.propose_lost(state, lost),
            Some(record) => admission.propose(None, record),
            None => {}
        }
    }

    /// Takes the next step towards the right voters, and removes members from which nothing is needed any more.
    fn look_at_members(
        &mut self,
        cx: &Context<'_>,
        (state, manager): (&State, &mut RaftManager),
        admission: &mut Admission,
        log_time_ms: u64,
    ) {
        if cx.now.mono_us < self.members_look_us {
            return;
        }
        self.members_look_us = cx.now.mono_us + MEMBERS_LOOK_US;
        let leaving = || state.ring().members().iter().filter(|member| member.leaving != Leaving::No);
        if leaving().next().is_some() {
            self.former_from.get_or_insert(LogIndex(0));
        }
        // Nothing else may be proposed about who votes or belongs to the cluster until all this is applied.
        if manager.is_changing_voters() {
            return;
        }
        let is_in_step = |node| manager.is_in_step(node);
        let (node, voters) = (cx.me.node, manager.voters());
        let step = voting::Leader { node, state, voters, log_time_ms, is_in_step: &is_in_step }.next();
        let is_free = |member: &Member| member.node != node && !voters.contains(&member.node) && state.is_free(member);
        if let Step::Vote(nodes) = &step {
            admission.propose(None, RecordBody::Voters { nodes: nodes.iter().copied().collect() });
        } else if let Some(free) = leaving().find(|member| is_free(member)) {
            admission.propose(None, RecordBody::Removed { node: free.node, incarnation: free.incarnation });
        }
        manager.retire(step == Step::Retire);
    }
}

/// Whether this node leads, and may propose other records than those of `Duties::open_log`.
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
    let (cluster, copies) = (membership.cluster, config.copies);
    RecordBody::Genesis { cluster, members, copies, image_bytes_max: config.image_bytes_max, is_new: true }
}
