//! A member's part in the consensus group, on core 0: drives raft, applies committed entries, tells the cores what
//! changes for them, and as leader watches the other nodes.
//!
//! ```text
//! requests -> role (follower forwards, candidate holds, leader admits) -> records -> raft
//! committed entries -> state -> claims and inbox entries to the cores; answers to whoever asked (leader)
//! ```
//! A member that lacks entries which its leader deleted is offered the newest snapshot, and starts its log after it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::client::{NodeStatus, RoleKind};
use proto::codec::encode_record;
use proto::ids::{Address, CoreId, Holder, ImageId, InboxId, Incarnation, LogIndex, NodeId, Term};
use proto::limits::NODES_MAX;
use proto::members::Leaving;
use proto::peer::{self, LeaderAnswer, LeaderRequest, PeerMessage};
use proto::record::{Copies, Ready, Record, RecordBody};
use proto::ring::Member;
use proto::versions::{Span, Version};

use crate::group::consensus::{self, Audience, HealAnswer, ManagerConfig, RaftManager, Request, group_address};
use crate::group::leader::admission::{Admission, LeaderDesk};
use crate::group::leader::copying::Copying;
use crate::group::leader::voting::{self, Step};
use crate::group::log::SnapshotMark;
use crate::group::membership::gate::{Gate, text_of_outdated};
use crate::group::membership::heard::Heard;
use crate::group::membership::identity::{Identity, Membership};
use crate::group::membership::rejoin::{lives_in, text_of_replaced};
use crate::group::membership::revoking::Revoking;
use crate::group::queries::barrier::Questions;
use crate::group::queries::receipts::{Asker, Receipts};
use crate::group::queries::subscriptions::Subscriptions;
use crate::group::recovery::{Recovered, apply};
use crate::group::snapshot::Preloaded;
use crate::group::snapshot::incoming::{Failed, Incoming};
use crate::group::snapshot::local::{Kept, Snapshots};
use crate::group::snapshot::scrub::Scrub;
use crate::group::state::{Outcome, State};
use crate::seam::context::Context;
use crate::seam::io::{Claim, CoreNote, DiskError, Effect, Input, Now};
use crate::seam::limits::{
    CLAIMS_MAX, DOWN_US, ENABLE_AFTER_REMOVAL_US, FORMER_LOOKS_MAX, GREETING_US, MEMBERS_LOOK_US, PARTING_US,
    REQUEST_HOPS,
};
use crate::seam::load::Load;
use crate::seam::mutant::Mutant;
use crate::seam::requests::Purpose;
use crate::seam::start::{GroupStart, InitialMember, ShardConfig, StartError};
use crate::seam::view::{View, revoked};

/// Ticks without a leader before a node campaigns: the least, and the most (exclusive).
const ELECTION_TICKS: (usize, usize) = (10, 20);
const HEARTBEAT_TICKS: usize = 2;
/// For a node that was removed from its cluster.
pub(super) const TEXT_OF_REMOVED: &str = "this node was removed from its cluster, and its data directory is not needed any more. To add \
     the machine again, start it with a new directory and --join";
/// The growth of log and snapshots is told to the cores in steps of this size.
const GROWTH_STEP_BYTES: u64 = 16 << 20;

/// See the top of this file.
pub(super) struct Running {
    membership: Membership,
    manager: RaftManager,
    pub(super) state: State,
    admission: Admission,
    pub(super) subscriptions: Subscriptions,
    pub(super) questions: Questions,
    pub(super) receipts: Receipts,
    pub(super) gate: Gate,
    revoking: Revoking,
    snapshots: Snapshots,
    incoming: Option<Incoming>,
    scrub: Scrub,
    leading: Option<Leading>, // as of the last turn
    // Nodes that were removed, and until when they still get the log.
    parting: Vec<(NodeId, u64)>,
    is_removed: bool, // this node: its process ends
}

/// What a node keeps while it leads and serves.
struct Leading {
    since_us: u64,
    since_ms: u64,    // the same moment in log time
    is_founded: bool, // a genesis was proposed
    // Where the search for holders of former lives continues, and whether it has found any since it began at record 0.
    former_from: Option<LogIndex>,
    found_former: bool,
    copying: Copying,
    members_look_us: u64, // when to look again at who votes and who leaves
}

impl Running {
    /// Recovers from what is on disk, and tells the cores which bytes the records claim.
    pub fn begin(
        config: &ShardConfig,
        identity: &Identity,
        membership: &Membership,
        start: &GroupStart<'_>,
        newest: Option<Preloaded>,
        out: &mut Vec<Effect>,
    ) -> Result<Running, StartError> {
        let Recovered { vote, log, state, snapshots } = Recovered::read(config, identity, membership, start, newest)?;
        let manager_config = ManagerConfig {
            node: identity.node,
            voters: voters(membership, &state),
            observers: observers(membership, &state),
            election_ticks_min: ELECTION_TICKS.0,
            election_ticks_max: ELECTION_TICKS.1,
            heartbeat_ticks: HEARTBEAT_TICKS,
            seed: config.entropy[2],
        };
        let manager = RaftManager::new(manager_config, log, vote, state.applied());
        let running = Running {
            revoking: Revoking::of(&manager.ahead()),
            manager,
            state,
            admission: Admission::default(),
            subscriptions: Subscriptions::default(),
            questions: Questions::default(),
            receipts: Receipts::default(),
            gate: Gate::new(Span { floor: identity.floor, runs: config.version }),
            snapshots,
            incoming: None,
            scrub: Scrub::new(config.scrub_pass_us, membership.cluster),
            membership: membership.clone(),
            leading: None,
            parting: Vec::new(),
            is_removed: false,
        };
        if let Some(text) = running.replaced(identity.node) {
            let is_removed = text == TEXT_OF_REMOVED; // Then --rejoin is no remedy.
            return Err(if is_removed { StartError::new(text) } else { StartError::amnesia(text) });
        }
        if let Some(text) = running.outdated() {
            return Err(StartError::new(text));
        }
        running.tell_recovered(config, out);
        Ok(running)
    }

    fn tell_recovered(&self, config: &ShardConfig, out: &mut Vec<Effect>) {
        let Membership { cluster, incarnation, .. } = self.membership;
        out.push(Effect::ClusterKnown { cluster, incarnation });
        // The first view comes only with a tick, and messages of other nodes may come before it.
        let keys = revoked(self.state.grants(), self.revoking.keys());
        if !keys.is_empty() {
            out.push(Effect::Revoked { keys });
        }
        let mut found: BTreeMap<CoreId, Vec<_>> = BTreeMap::new();
        for (core, claim) in self.state.claims(config.address.node, incarnation) {
            let claims = found.entry(core).or_default();
            claims.push(claim);
            if claims.len() >= CLAIMS_MAX {
                out.push(Effect::Tell { core, note: CoreNote::Claims(std::mem::take(claims)) });
            }
        }
        for (core, claims) in found {
            out.push(Effect::Tell { core, note: CoreNote::Claims(claims) });
        }
        for core in 0..config.cores {
            out.push(Effect::Tell { core: CoreId(core), note: CoreNote::ClaimsComplete });
        }
    }

    /// A message of another node's group, or of a core of this node.
    pub fn on_peer(&mut self, cx: &mut Context<'_>, from: Address, link: u64, message: PeerMessage) {
        match message {
            PeerMessage::Raft(message) => self.manager.on_message(cx.now, from.node, link, message),
            PeerMessage::Beat { term, committed, parent } => {
                self.manager.on_beat(cx.now, (from.node, link), (term, committed, parent), cx.out);
            }
            PeerMessage::Follow { after, anew } => self.manager.on_follow(from.node, after, anew),
            PeerMessage::Passed { entries } => self.manager.on_passed(from.node, entries, cx.out),
            PeerMessage::Request { origin, request, hops, body } => {
                self.on_request(cx, Request { origin, request, hops, body });
            }
            PeerMessage::Stored { image, fingerprint, incarnation }
                if self.manager.state().role == consensus::RoleKind::Leader =>
            {
                let holder = Holder { address: from, incarnation };
                self.admission.on_stored(&self.state, image, fingerprint, holder, cx.now);
            }
            PeerMessage::FullThere { receivers } if self.manager.state().role == consensus::RoleKind::Leader => {
                self.admission.on_full_there(receivers, cx.now);
            }
            PeerMessage::HealAsk { nonce, last } => self.on_heal_ask(cx, from, nonce, last),
            PeerMessage::HealAnswer { nonce, term, last_term, last, leads, voters } => {
                let answer = HealAnswer { term, extent: (last_term, last), leads, voters };
                self.manager.on_heal_answer(from.node, nonce, answer);
            }
            PeerMessage::SnapshotOffer { index, term } => self.on_offer(cx, from, SnapshotMark { index, term }),
            PeerMessage::SnapshotAsk { index, term, offset } => {
                self.snapshots.on_ask(cx, from, SnapshotMark { index, term }, offset);
            }
            PeerMessage::SnapshotPart { index, term, offset, data } => {
                let place = (SnapshotMark { index, term }, offset);
                self.with_incoming(cx, |incoming, cx| incoming.on_part(cx, from, place, data));
            }
            PeerMessage::SnapshotGone { index, term } => {
                self.with_incoming(cx, |incoming, _| incoming.on_gone(from, SnapshotMark { index, term }));
            }
            _ => {}
        }
    }

    /// A completion that belongs to log or snapshots.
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
            Input::SnapshotWritten { ticket, result } => {
                if !self.snapshots.on_written(cx, &mut self.state, (ticket, result)) {
                    self.with_incoming(cx, |incoming, cx| incoming.on_done(cx, ticket, result));
                }
            }
            Input::SnapshotFinished { ticket, result } => {
                let parts = (&mut self.state, &mut self.manager);
                if !self.snapshots.on_finished(cx, parts, (ticket, result)) {
                    self.with_incoming(cx, |incoming, cx| incoming.on_done(cx, ticket, result));
                }
            }
            Input::SnapshotRead { ticket, result } => self.scrub.on_read(cx, &mut self.snapshots, ticket, result),
            other => panic!("a completion that nobody waits for: {other:?}"),
        }
    }

    /// A note of a core of this node.
    pub fn on_note(&mut self, cx: &mut Context<'_>, from: CoreId, note: CoreNote) {
        match note {
            CoreNote::Unclaimed { images } => {
                let images: Vec<ImageId> = images.into_iter().filter(|&image| self.state.is_decided(image)).collect();
                if !images.is_empty() {
                    cx.tell(from, CoreNote::Finished { images });
                }
            }
            CoreNote::HoldersAsk { image, index } => {
                let holders = self.state.holders_of(index).map(<[Holder]>::to_vec);
                cx.tell(from, CoreNote::Holders { image, index, holders });
            }
            CoreNote::InboxSubscribe { name, conn } => self.on_subscribe(from, conn, name),
            CoreNote::InboxEndAsk { conn, request } => self.on_end_ask(from, conn, request),
            CoreNote::InboxPull { conn, after, .. } => self.subscriptions.on_pull(&self.state, conn, after, cx.out),
            CoreNote::InboxUnsubscribe { conn } => self.on_unsubscribe(conn),
            CoreNote::ClientAsk { conn, message, grant } => {
                self.on_client(cx, Asker { core: from, conn, grant }, message, false);
            }
            CoreNote::GrantsAsk { round } => self.on_grants_ask(from, round),
            _ => {}
        }
    }

    /// Time passes.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, heard: &Heard) {
        if self.gate.runs() < Version::GATE {
            self.state.forget_reports();
        }
        self.gate.on_tick(cx, &self.state);
        // First deletes corrupt log entries that a snapshot covers: they are no reason to hand leadership over.
        self.snapshots.cover_rot(cx, &mut self.manager);
        self.scrub.on_tick(cx, &mut self.manager, &self.snapshots);
        self.manager.on_tick(cx.now);
        if let Some((nonce, last, others)) = self.manager.heal_ask() {
            for node in others {
                cx.send(group_address(node), PeerMessage::HealAsk { nonce, last });
            }
        }
        if self.incoming.is_some() {
            self.with_incoming(cx, |incoming, cx| incoming.on_tick(cx));
        } else {
            self.snapshots.on_tick(cx, &mut self.state, &self.manager);
        }
        self.receipts.on_tick(cx, &self.state);
        self.watch(cx, heard);
        if self.manager.is_serving() {
            self.admission.look_after(&self.state, cx.now);
        }
        self.end_former_lives();
        self.look_at_members(cx);
        self.open_gate(cx.now);
        for (node, _) in self.parting.extract_if(.., |(_, until_us)| cx.now.mono_us >= *until_us) {
            if self.state.is_removed(node) {
                self.manager.remove_member(node);
            }
        }
        let log_time_ms = self.log_time_ms(cx.now);
        if let Some(leading) = self.leading.as_mut().filter(|_| self.manager.is_serving()) {
            leading.copying.on_tick(&self.state, &mut self.admission, cx.now, log_time_ms);
        }
    }

    /// This node will end: another one should lead. Returns whether it still does.
    pub fn resign(&mut self) -> bool {
        self.manager.resign()
    }

    /// A node cannot be reached.
    pub fn on_unreachable(&mut self, node: NodeId, now: Now) {
        self.manager.report_unreachable(now, node);
        if self.manager.is_serving() {
            self.admission.mark_down(&self.state, node, now);
        }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, request: Request) {
        // Before it is passed on: an older node could not read it, or would drop a part of it.
        if let Some((refusal, text)) = self.gate.refusal(&self.state, request.body.needs(), cx.now) {
            let body = LeaderAnswer::Refused { refusal, text };
            return cx.send(request.origin, PeerMessage::Answer { request: request.request, body });
        }
        let (admission, state) = (&mut self.admission, &self.state);
        let mut desk = LeaderDesk { admission, state, now: cx.now, out: cx.out };
        self.manager.on_request(cx.now, request, &mut desk);
    }

    /// All pending inputs were given: proposes, lets raft work, applies. Returns whether the view may have changed.
    pub fn turn(&mut self, cx: &mut Context<'_>, config: &ShardConfig) -> bool {
        let before = self.manager.state();
        if let Some(leading) = self.leading.as_mut().filter(|leading| before.serving && !leading.is_founded)
            && self.state.ring().members().is_empty()
        {
            leading.is_founded = true;
            self.admission.propose(None, genesis(&self.membership, config));
        }
        let mut changed = false;
        let mut audience = Audience::default();
        loop {
            self.propose(cx);
            let (admission, state, mut answers) = (&mut self.admission, &self.state, Vec::new());
            let mut desk = LeaderDesk { admission, state, now: cx.now, out: &mut answers };
            self.manager.turn(cx.now, &mut desk, cx.out);
            cx.out.append(&mut answers);
            let committed = self.manager.take_committed();
            if committed.is_empty() && !self.admission.has_due() {
                break;
            }
            for entry in &committed {
                changed |= self.apply_entry(cx, entry.index, entry.term, entry.data(), &mut audience);
            }
            self.manager.set_applied(self.state.applied());
        }
        // The answers go first.
        self.manager.announce(&audience, cx.out);
        self.offer(cx);
        changed |= self.try_install(cx);
        let after = self.manager.state();
        self.note_leading(after.serving, cx.now);
        changed |= self.revoking.on_applied(self.state.applied(), after.last);
        changed || before.leader != after.leader || before.role != after.role
    }

    fn note_leading(&mut self, is_serving: bool, now: Now) {
        if is_serving && self.leading.is_none() {
            let (since_us, former_from) = (now.mono_us, Some(LogIndex(0)));
            let since_ms = self.log_time_ms(now);
            self.leading = Some(Leading {
                since_us,
                since_ms,
                is_founded: false,
                former_from,
                found_former: false,
                copying: Copying::default(),
                members_look_us: 0,
            });
        } else if !is_serving && self.leading.take().is_some() && !Mutant::AnswerByIndex.is_planted() {
            self.admission.clear();
        }
    }

    fn propose(&mut self, cx: &mut Context<'_>) {
        let (time_ms, wall_ms) = (self.log_time_ms(cx.now), cx.now.wall_ms);
        let manager = &mut self.manager;
        let room = manager.log_room();
        let (enabled, mut shown) = (self.state.enabled(), Vec::new());
        self.admission.turn(cx.out, room, |bodies| {
            for body in bodies.iter().filter(|body| !matches!(body, RecordBody::Enable { .. })) {
                assert!(body.needs() <= enabled, "{body:?} is proposed while version {enabled} is enabled");
            }
            if Mutant::DeliverBeforeReady.is_planted() {
                shown.clone_from(&bodies);
            }
            let batch = bodies.into_iter().map(|body| encode_record(&Record::at(time_ms, wall_ms, body))).collect();
            manager.propose(batch, room).map(|proposed| (proposed.term, proposed.first))
        });
        if !shown.is_empty() {
            self.show(cx, shown.into_iter().map(|body| Record::at(time_ms, wall_ms, body)));
        }
    }

    /// Log time, which only leaders advance: by their monotonic clocks, so that no wrong clock ends or keeps sessions.
    fn log_time_ms(&self, now: Now) -> u64 {
        let log_time_ms = self.state.log_time_ms();
        match &self.leading {
            _ if log_time_ms == 0 => now.wall_ms, // It begins with the cluster.
            Some(leading) => log_time_ms.max(leading.since_ms + (now.mono_us - leading.since_us) / 1000),
            None => log_time_ms,
        }
    }

    /// Only for a mutant: shows receivers records that are proposed and perhaps never committed.
    fn show(&mut self, cx: &mut Context<'_>, records: impl Iterator<Item = Record>) {
        let mut foreseen = self.state.clone();
        for record in records {
            let index = LogIndex(foreseen.applied().0 + 1);
            if let Outcome::Ready(fresh) = foreseen.apply(index, &record) {
                self.subscriptions.on_fresh(&foreseen, &fresh, cx.out);
            }
        }
    }

    /// Applies a committed entry, and tells everyone whom it concerns. Returns whether the view may have changed.
    fn apply_entry(
        &mut self,
        cx: &mut Context<'_>,
        index: LogIndex,
        term: Term,
        data: &[u8],
        audience: &mut Audience,
    ) -> bool {
        // Other nodes may hear of these commits later. Exceptions are the homes of the receivers and the node that set
        // a mark. Whoever asked for the record gets an answer anyway.
        let mut can_wait = false;
        let outcome = match apply(&mut self.state, index, data) {
            Ok(Some((outcome, record))) => {
                can_wait =
                    matches!(record.body, RecordBody::Ready(_) | RecordBody::Acked { .. } | RecordBody::Probe { .. });
                if record.body.is_mark()
                    && let Some(asker) = self.admission.asker_of(index)
                {
                    audience.add(asker.node);
                }
                // Before the delivery, whose bytes would keep the short answer waiting.
                self.admission.on_image(cx.out, &self.state, &record.body, &outcome);
                match (&record.body, &outcome) {
                    (RecordBody::Ready(ready), Outcome::Ready(fresh)) => {
                        self.on_ready(cx, index, ready, fresh, audience);
                    }
                    (RecordBody::Copying(copies), Outcome::Copying(begun, _)) => self.on_copying(cx, copies, begun),
                    (RecordBody::RingChange { node, .. }, Outcome::RingChanged) => self.manager.add_member(*node),
                    // A newcomer with the number of a removed node reads about that one.
                    (RecordBody::Removed { node, incarnation }, Outcome::Removed(_))
                        if *node == cx.me.node && *incarnation >= self.membership.incarnation =>
                    {
                        cx.out.push(Effect::End { is_removed: true, text: TEXT_OF_REMOVED.to_owned() });
                        self.is_removed = true;
                    }
                    (_, Outcome::Removed(node)) if *node != cx.me.node => {
                        self.parting.push((*node, cx.now.mono_us + PARTING_US))
                    }
                    (RecordBody::Lost(lost), _) if self.state.is_living(&lost.holder) => {
                        let copying = self.leading.as_mut().map(|leading| &mut leading.copying);
                        copying.into_iter().for_each(|copying| copying.avoid(lost.holder.address.node, cx.now));
                    }
                    _ => {}
                }
                outcome
            }
            Ok(None) => Outcome::Nothing,
            Err(error) => {
                cx.out.push(Effect::Fatal { text: error.text });
                Outcome::Nothing
            }
        };
        if let Outcome::Lost(_, Some(inbox)) = &outcome {
            self.subscriptions.on_fresh(&self.state, &[*inbox], cx.out);
        }
        if let Outcome::Dropped(Some(dropped), _) = &outcome {
            self.subscriptions.on_dropped(&self.state, &dropped.left, cx.out);
        }
        if let Outcome::Acked(_, freed)
        | Outcome::Lost(freed, _)
        | Outcome::Dropped(_, freed)
        | Outcome::Copying(_, freed)
        | Outcome::Copied(freed) = &outcome
        {
            self.receipts.on_freed(cx, &self.state, freed);
            for freed in freed {
                for core in self.cores_here(cx.me.node, &freed.holders) {
                    cx.tell(core, CoreNote::Free { image: freed.image, index: freed.index });
                }
            }
        }
        if !can_wait {
            *audience = Audience::All;
        }
        self.admission.on_applied(cx.out, index, term, &outcome);
        if outcome == Outcome::RingChanged {
            if let Some(leading) = &mut self.leading {
                leading.former_from = Some(LogIndex(0));
            }
            self.end_if_replaced(cx);
        }
        self.end_if_outdated(cx);
        matches!(outcome, Outcome::Founded | Outcome::RingChanged | Outcome::Changed | Outcome::Removed(_))
    }

    /// These inboxes have a new image.
    fn on_ready(
        &mut self,
        cx: &mut Context<'_>,
        index: LogIndex,
        ready: &Ready,
        fresh: &[InboxId],
        audience: &mut Audience,
    ) {
        let receivers = self.state.names_of(fresh);
        receivers.iter().filter_map(|name| self.state.ring().home(name)).for_each(|home| audience.add(home.node));
        for core in self.cores_here(cx.me.node, &ready.holders) {
            let (image, fingerprint, is_coming) = (ready.image, ready.fingerprint, false);
            cx.tell(core, CoreNote::Claims(vec![Claim { image, fingerprint, index, is_coming }]));
        }
        self.subscriptions.on_fresh(&self.state, fresh, cx.out);
    }

    /// A core gets copies of these records.
    fn on_copying(&self, cx: &mut Context<'_>, copies: &Copies, begun: &[LogIndex]) {
        let claim = |&index: &LogIndex| {
            let (image, fingerprint) = self.state.image_at(index).expect("it was given a holder just now");
            Claim { image, fingerprint, index, is_coming: true }
        };
        for core in self.cores_here(cx.me.node, &[copies.holder]) {
            cx.tell(core, CoreNote::Claims(begun.iter().map(claim).collect()));
        }
    }

    /// The holders among the cores of this node, with its current incarnation.
    fn cores_here<'a>(&self, node: NodeId, holders: &'a [Holder]) -> impl Iterator<Item = CoreId> + use<'a> {
        let incarnation = self.membership.incarnation;
        let here =
            holders.iter().filter(move |holder| (holder.address.node, holder.incarnation) == (node, incarnation));
        here.map(|holder| holder.address.core)
    }
}

/// As leader.
impl Running {
    /// Marks silent nodes down.
    fn watch(&mut self, cx: &mut Context<'_>, heard: &Heard) {
        let Some(leading) = self.leading.as_ref().filter(|_| self.manager.is_serving()) else { return };
        let since_us = |node| heard.silent_since_us(node).max(leading.since_us);
        let is_silent = |node| cx.now.mono_us > since_us(node) + DOWN_US + self.manager.slack_us(node);
        let members = self.state.ring().members().iter().filter(|member| member.up && member.node != cx.me.node);
        let silent: Vec<NodeId> = members.map(|member| member.node).filter(|&node| is_silent(node)).collect();
        for node in silent {
            self.admission.mark_down(&self.state, node, cx.now);
        }
    }

    /// Takes the next step towards the right voters, and removes members from which nothing is needed any more.
    fn look_at_members(&mut self, cx: &Context<'_>) {
        let log_time_ms = self.log_time_ms(cx.now);
        let Some(leading) = self.leading.as_mut().filter(|_| self.manager.is_serving()) else {
            return self.manager.retire(false);
        };
        if cx.now.mono_us < leading.members_look_us {
            return;
        }
        leading.members_look_us = cx.now.mono_us + MEMBERS_LOOK_US;
        let leaving: Vec<&Member> = self
            .state
            .ring()
            .members()
            .iter()
            .map(|member| &**member)
            .filter(|member| member.leaving != Leaving::No)
            .collect();
        if !leaving.is_empty() && leading.former_from.is_none() {
            leading.former_from = Some(LogIndex(0));
        }
        // Nothing else may be proposed about who votes or belongs to the cluster until all this is applied.
        if self.manager.is_changing_voters() {
            return;
        }
        let (manager, state) = (&self.manager, &self.state);
        let is_in_step = |node| manager.is_in_step(node);
        let (node, voters) = (cx.me.node, manager.voters());
        let step = voting::Leader { node, state, voters, log_time_ms, is_in_step: &is_in_step }.next();
        let free = leaving
            .into_iter()
            .find(|member| member.node != node && !voters.contains(&member.node) && state.is_free(member));
        let record = match (&step, free) {
            (Step::Vote(nodes), _) => Some(RecordBody::Voters { nodes: nodes.iter().copied().collect() }),
            (_, Some(&Member { node, incarnation, .. })) => Some(RecordBody::Removed { node, incarnation }),
            _ => None,
        };
        record.into_iter().for_each(|record| self.admission.propose(None, record));
        self.manager.retire(step == Step::Retire);
    }

    /// Enables a newer version once no member can run an older one.
    fn open_gate(&mut self, now: Now) {
        let has_parted =
            |&(_, until_us): &(NodeId, u64)| until_us + ENABLE_AFTER_REMOVAL_US <= now.mono_us + PARTING_US;
        if self.manager.is_serving()
            && let Some(version) = self.gate.openable(&self.state)
            && self.parting.iter().all(has_parted)
        {
            self.admission.enable(version);
        }
    }

    /// Removes holders from records that do not need them: their lives are over, or their nodes leave.
    fn end_former_lives(&mut self) {
        let Some(leading) = self.leading.as_mut().filter(|_| self.manager.is_serving()) else { return };
        let Some(from) = leading.former_from else { return };
        let (record, next) = self.state.superfluous(from, FORMER_LOOKS_MAX);
        leading.found_former |= record.is_some();
        // A `Lost` record makes at most one image damaged, so the search is repeated until it finds nothing.
        leading.former_from = next.or_else(|| std::mem::take(&mut leading.found_former).then_some(LogIndex(0)));
        record.into_iter().for_each(|record| self.admission.propose(None, record));
    }

    /// Ends sessions that were idle for too long.
    pub fn expire(&mut self, now: Now, idle_ms: u64) {
        let idle_since_ms = self.log_time_ms(now).saturating_sub(idle_ms);
        let is_idle = |state: &State| state.oldest_use_ms().is_some_and(|used_ms| used_ms < idle_since_ms);
        if self.manager.is_serving() && is_idle(&self.state) {
            self.admission.propose(None, RecordBody::ExpireSessions { idle_since_ms });
        }
    }

    /// A member whose log lost entries, or begins after a snapshot, asks how far this log goes.
    fn on_heal_ask(&mut self, cx: &mut Context<'_>, from: Address, nonce: u64, last: LogIndex) {
        if let Some((standing, last_term)) = self.manager.on_heal_ask(from.node, last) {
            let (term, last, leads) = (standing.term, standing.last, standing.role == consensus::RoleKind::Leader);
            let voters = self.manager.voters().iter().copied().collect();
            cx.send(from, PeerMessage::HealAnswer { nonce, term, last_term, last, leads, voters });
        }
    }

    /// Offers the newest snapshot to members that lack entries which this log no longer has.
    fn offer(&mut self, cx: &mut Context<'_>) {
        for node in self.manager.take_lagging() {
            let Some(Kept { mark, .. }) = self.snapshots.newest() else { continue };
            cx.send(group_address(node), PeerMessage::SnapshotOffer { index: mark.index, term: mark.term });
        }
    }
}

/// As a member that lags, or that is marked as down.
impl Running {
    /// A leader offers a snapshot.
    fn on_offer(&mut self, cx: &mut Context<'_>, from: Address, mark: SnapshotMark) {
        // The leader, or the node that passes the log on, may have joined while this node was away.
        let is_source = [self.manager.state().leader, self.manager.parent()].contains(&Some(from.node));
        if !is_source && self.state.ring().member(from.node).is_none() {
            return;
        }
        if !self.manager.lacks(mark) {
            // The leader does not know yet how far this log goes.
            let last = self.manager.state().last;
            if last >= mark.index {
                cx.send(from, PeerMessage::HealAsk { nonce: 0, last });
            }
            return;
        }
        if self.incoming.is_none() && self.manager.knows_term_of(mark) {
            self.snapshots.give_up(cx, &mut self.state);
            self.incoming = Some(Incoming::new(cx, from, mark, self.membership.cluster));
        }
    }

    /// Continues the transfer of a snapshot, if there is one. If it failed, its file is removed.
    fn with_incoming(
        &mut self,
        cx: &mut Context<'_>,
        act: impl FnOnce(&mut Incoming, &mut Context<'_>) -> Result<(), Failed>,
    ) {
        let Some(incoming) = &mut self.incoming else { return };
        if let Err(Failed) = act(incoming, cx) {
            cx.out.push(Effect::SnapshotRemove { index: incoming.mark().index });
            self.incoming = None;
        }
    }

    /// Replaces log and state with a received snapshot, as soon as nothing is under way. Returns whether it did.
    fn try_install(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(mark) = self.incoming.as_ref().filter(|incoming| incoming.is_durable()).map(Incoming::mark) else {
            return false;
        };
        if !self.manager.lacks(mark) {
            // The entries arrived through the log first, or this node leads now.
            self.manager.resume();
            self.with_incoming(cx, |_, _| Err(Failed));
            return false;
        }
        if !self.manager.pause_for(mark) {
            return false;
        }
        let incoming = self.incoming.take().expect("it was there above");
        let (source, bytes) = (incoming.source(), incoming.bytes());
        tracing::info!(index = mark.index.0, bytes, "the log continues after a snapshot of another node");
        let before = std::mem::replace(&mut self.state, incoming.into_state());
        let observers = observers(&self.membership, &self.state);
        self.manager.begin_after(mark, voters(&self.membership, &self.state), observers);
        if !Mutant::InstallForgetsClaims.is_planted() {
            self.tell_difference(cx, &before);
        }
        self.end_if_replaced(cx);
        self.end_if_outdated(cx);
        self.subscriptions.on_anew(&self.state, cx.out);
        self.snapshots.keep(cx, &mut self.manager, Kept { mark, bytes, read_us: 0 });
        cx.send(source, PeerMessage::HealAsk { nonce: 0, last: mark.index });
        true
    }

    /// Tells the cores which bytes to keep from now on, and which no longer.
    fn tell_difference(&self, cx: &mut Context<'_>, before: &State) {
        let (node, incarnation) = (cx.me.node, self.membership.incarnation);
        let claims = |state: &State| -> BTreeMap<(LogIndex, CoreId), Claim> {
            state.claims(node, incarnation).map(|(core, claim)| ((claim.index, core), claim)).collect()
        };
        let (old, new) = (claims(before), claims(&self.state));
        for (&(index, core), Claim { image, .. }) in old.iter().filter(|(place, _)| !new.contains_key(place)) {
            cx.tell(core, CoreNote::Free { image: *image, index });
        }
        for (&(_, core), claim) in new.iter().filter(|&(place, claim)| old.get(place) != Some(claim)) {
            cx.tell(core, CoreNote::Claims(vec![*claim]));
        }
    }

    /// If this node is marked as down, or its address or cores changed: asks the leader to update the ring. Without contact to a
    /// leader it asks in any case: it may have been removed, or others may vote now.
    pub fn ask_to_return(&mut self, cx: &mut Context<'_>, config: &ShardConfig) {
        let Some(me) = config.members.iter().find(|member| member.node == cx.me.node) else { return };
        let Some(known) = self.state.ring().member(cx.me.node) else { return };
        let has_moved = (&known.client_address, &known.peer_address) != (&me.client_address, &me.peer_address);
        let is_right = known.up && !has_moved && known.cores == config.cores;
        if is_right && cx.view.contact || !cx.requests.has_room() {
            return;
        }
        let InitialMember { client_address, peer_address, .. } = me.clone();
        let body = LeaderRequest::Return {
            node: cx.me.node,
            incarnation: cx.view.incarnation,
            cores: config.cores,
            client_address,
            peer_address,
            applied: self.state.applied(),
            heals: self.manager.state().healing && !self.manager.voters().contains(&cx.me.node),
        };
        if cx.view.contact {
            cx.requests.ask(cx.me, cx.now, Purpose::Return, body, cx.out);
            return;
        }
        // Any node passes the request on. Those that voted last are asked, and one other after the other.
        let (origin, request, hops) = (cx.me, cx.requests.number(), REQUEST_HOPS);
        let members = self.state.ring().members();
        let other = members[(cx.now.mono_us / GREETING_US) as usize % members.len()].node;
        let asked: BTreeSet<NodeId> = self.manager.voters().iter().copied().chain([other]).collect();
        for node in asked.into_iter().filter(|node| *node != origin.node) {
            cx.send(group_address(node), PeerMessage::Request { origin, request, hops, body: body.clone() });
        }
    }
}

/// Members that rejoin with another data directory. See `rejoin`.
impl Running {
    /// Tells a node that is still empty who formed the cluster.
    pub fn tell_minted(&self, cx: &mut Context<'_>, to: Address) {
        let told = peer::Bootstrap::Minted { cluster: self.membership.cluster, members: self.founders() };
        cx.send(to, PeerMessage::Bootstrap(told));
    }

    fn founders(&self) -> Vec<(NodeId, u128, u16)> {
        self.membership.members.iter().map(|member| (member.node, member.nonce, member.cores)).collect()
    }

    /// As leader: admits a node, for the first time or again (`peer::Bootstrap::Rejoin`), or says why not yet.
    pub fn on_rejoin(&mut self, cx: &mut Context<'_>, from: Address, question: peer::Bootstrap, heard: &Heard) {
        let peer::Bootstrap::Rejoin { node, nonce, replaces, cores, client_address, peer_address, joins, span } =
            question
        else {
            return;
        };
        let standing = self.manager.state();
        let Some(leading) = self.leading.as_ref().filter(|_| standing.serving) else { return };
        let member = self.state.ring().member(node);
        if node != from.node || node == cx.me.node {
            return;
        }
        let known = self.state.life_of(node);
        let next = Incarnation(known.0 + 1);
        if member.is_none_or(|member| !member.up && !joins) {
            // For the answer.
            cx.out.push(Effect::PeerAddress { node, address: peer_address.clone() });
        }
        let enabled = self.state.enabled();
        let deferred = |text| PeerMessage::Bootstrap(peer::Bootstrap::Deferred { incarnation: known, text, enabled });
        if span.floor < enabled && !Mutant::AdmitOlder.is_planted() {
            // A node that is new enough raises its floor, and asks again.
            let text = if span.runs < enabled { text_of_outdated(span.runs, enabled) } else { String::new() };
            return cx.send(from, deferred(text));
        }
        let is_early = Mutant::RejoinBeforeCommit.is_planted();
        if self.state.rejoined_with(node) == Some(nonce) || is_early {
            let (cluster, members, term) = (self.membership.cluster, self.founders(), standing.term);
            let incarnation = if is_early { next } else { known };
            let admitted = peer::Bootstrap::Admitted { cluster, members, incarnation, nonce, term };
            return cx.send(from, PeerMessage::Bootstrap(admitted));
        }
        let silent_us = heard.silent_since_us(node).max(leading.since_us) + DOWN_US;
        let text = match member {
            None if !joins => format!("the cluster has no node {node}: start it with --join, and not with --rejoin"),
            Some(_) if joins => format!(
                "the cluster already has a node {}: start the new one with another --id. If node {0} lost its data directory for \
                 good, start it with --rejoin",
                node.0
            ),
            None if self.state.ring().members().len() >= NODES_MAX => {
                format!("the cluster has {NODES_MAX} nodes, and cannot have more")
            }
            Some(member) if member.up || cx.now.mono_us <= silent_us => {
                tracing::debug!(%node, "a node asks to rejoin, but ran a moment ago");
                format!(
                    "node {node} ran a moment ago. If it does not end, another process has its id: stop that one first"
                )
            }
            _ => {
                if replaces == known && !self.admission.is_enabling() && self.admission.may_change_ring(node, cx.now) {
                    tracing::info!(%node, life = %next, "admitting a node with a new data directory");
                    self.admission.begin_life(node, next);
                    let (incarnation, up, rejoin) = (next, false, Some(nonce));
                    let change =
                        RecordBody::RingChange { node, incarnation, cores, up, client_address, peer_address, rejoin };
                    self.admission.propose(None, change);
                }
                String::new()
            }
        };
        cx.send(from, deferred(text));
    }

    /// Whether a message was sent in a former life of its node, as far as this node's log shows. A vote or an
    /// acknowledgement of such a life must not count, even if the record that ended it is not applied yet.
    pub fn is_of_former_life(&self, from: NodeId, incarnation: Incarnation, message: &PeerMessage) -> bool {
        // A node that was removed still has to learn it from the log.
        let is_over = self.state.is_removed(from) && self.parting.iter().all(|(node, _)| *node != from);
        let known = Incarnation(self.state.life_of(from).0 + u32::from(is_over));
        if incarnation < known.max(self.admission.life_of(from)) {
            return true;
        }
        match message {
            PeerMessage::Raft(message) if self.manager.looks_ahead_for(message) => {
                lives_in(&self.manager.ahead()).get(&from).is_some_and(|life| incarnation < *life)
            }
            _ => false,
        }
    }

    /// Tells a node that its directory was replaced by another one.
    pub fn tell_replaced(&self, cx: &mut Context<'_>, to: NodeId) {
        let (incarnation, text) = match self.state.ring().member(to) {
            Some(member) => (member.incarnation, "another data directory has replaced this one".to_owned()),
            None => (Incarnation(self.state.life_of(to).0 + 1), TEXT_OF_REMOVED.to_owned()),
        };
        let told = peer::Bootstrap::Deferred { incarnation, text, enabled: self.state.enabled() };
        cx.send(group_address(to), PeerMessage::Bootstrap(told));
    }

    /// Ends the process if the state says that this node was removed, or that another directory has replaced its own.
    fn end_if_replaced(&mut self, cx: &mut Context<'_>) {
        match self.replaced(cx.me.node).filter(|_| !self.is_removed) {
            Some(text) if text == TEXT_OF_REMOVED => {
                self.is_removed = true;
                cx.out.push(Effect::End { is_removed: true, text });
            }
            Some(text) => cx.out.push(Effect::Fatal { text }),
            None => {}
        }
    }

    fn end_if_outdated(&self, cx: &mut Context<'_>) {
        if let Some(text) = self.outdated().filter(|_| !self.is_removed) {
            cx.out.push(Effect::Fatal { text });
        }
    }

    /// Why this node must stop, if it cannot apply what follows. Its floor prevents that, unless the directory is from a backup.
    fn outdated(&self) -> Option<String> {
        let (own, enabled) = (self.gate.runs(), self.state.enabled());
        (own < enabled).then(|| text_of_outdated(own, enabled))
    }

    /// Why this node must stop, if another directory has replaced its own.
    fn replaced(&self, node: NodeId) -> Option<String> {
        let (known, own) = (self.state.life_of(node), self.membership.incarnation);
        if self.state.is_removed(node) && known >= own {
            return Some(TEXT_OF_REMOVED.to_owned());
        }
        (known > own).then(|| text_of_replaced(node, known, own))
    }
}

/// For the other parts of the shard, and for status and tests.
impl Running {
    /// Leader election and log replication.
    pub fn manager(&self) -> &RaftManager {
        &self.manager
    }

    /// Adds the figures of the leader.
    pub fn load(&self, load: Load) -> Load {
        self.admission.load(load)
    }

    /// Snapshots found at start that are damaged, ascending.
    pub fn unusable_snapshots(&self) -> Vec<LogIndex> {
        let mut indexes = self.snapshots.unusable().to_vec();
        indexes.sort_unstable();
        indexes
    }

    /// How many more bytes log and snapshots may need. The log is bounded by its own limit or by the newest snapshot,
    /// whichever is larger, plus the segment that is prepared and a spare one.
    fn log_growth_bytes(&self, config: &ShardConfig) -> u64 {
        let (segment, snapshots) = (u64::from(config.segment_bytes), self.snapshots.bytes_bound());
        let bound = 6 * segment + snapshots + snapshots;
        let taken = self.manager.log_stats().segments * segment + self.snapshots.standing().0;
        bound.saturating_sub(taken).next_multiple_of(GROWTH_STEP_BYTES)
    }

    /// The new view, if it differs from the one that the cores `know`.
    pub fn news(&self, cx: &Context<'_>, config: &ShardConfig, heard: &Heard, known: &View) -> Option<View> {
        let standing = self.manager.state();
        let leader = standing.leader.unwrap_or_default();
        let until_us = heard.last_us(leader) + DOWN_US + self.manager.slack_us(leader);
        let is_heard = standing.leader.is_some() && cx.now.mono_us < until_us;
        let contact = standing.role == consensus::RoleKind::Leader || is_heard;
        let log_growth_bytes = self.log_growth_bytes(config);
        let is_known = known.ring.epoch() == self.state.ring().epoch()
            && (known.leader, known.contact, known.log_growth_bytes) == (leader, contact, log_growth_bytes)
            && (known.copies, known.image_bytes_max) == (self.state.copies(), self.state.image_bytes_max())
            && known.enabled == self.state.enabled()
            && Arc::ptr_eq(&known.links, self.state.links())
            && Arc::ptr_eq(&known.grants, self.state.grants())
            && Arc::ptr_eq(&known.revoking, self.revoking.keys());
        (!is_known).then(|| View {
            cluster: self.state.cluster(),
            incarnation: self.membership.incarnation,
            ring: self.state.ring().clone(),
            copies: self.state.copies(),
            image_bytes_max: self.state.image_bytes_max(),
            enabled: self.state.enabled(),
            leader,
            contact,
            log_growth_bytes,
            links: Arc::clone(self.state.links()),
            grants: Arc::clone(self.state.grants()),
            revoking: Arc::clone(self.revoking.keys()),
            shut_out: known.shut_out.clone(),
        })
    }

    /// The status, for clients that ask.
    pub fn status(&self) -> NodeStatus {
        let (standing, log) = (self.manager.state(), self.manager.log_stats());
        let (clients, sessions, undelivered) = self.state.counts();
        let (snapshot_bytes, is_making) = self.snapshots.standing();
        NodeStatus {
            incarnation: self.membership.incarnation,
            cluster: self.membership.cluster,
            role: match standing.role {
                consensus::RoleKind::Follower => RoleKind::Follower,
                consensus::RoleKind::Candidate => RoleKind::Candidate,
                consensus::RoleKind::Leader => RoleKind::Leader,
            },
            term: standing.term,
            leader: standing.leader.unwrap_or_default(),
            last: standing.last,
            committed: standing.committed,
            applied: self.state.applied(),
            ring: self.state.ring().clone(),
            clients,
            sessions,
            undelivered,
            log_segments: log.segments,
            log_bytes: log.entry_bytes,
            healing: standing.healing,
            snapshot_index: self.snapshots.newest().map_or(LogIndex(0), |kept| kept.mark.index),
            snapshot_bytes,
            snapshot_under_way: is_making || self.incoming.is_some(),
            log_rotten: standing.rotten,
            settings: self.state.settings(),
            gone: self.state.down().filter(|(_, down)| down.is_gone).map(|(node, _)| node).collect(),
            few_copies: self.state.few_copies(),
            stored: self.state.stored(),
            undecided: self.load(Load::default()).undecided,
            version: self.gate.runs(),
            enabled: self.state.enabled(),
            versions: self.state.versions(),
            ..NodeStatus::default()
        }
    }
}

/// Who votes by the state. Until the first record is applied, those that formed the cluster do.
fn voters(membership: &Membership, state: &State) -> Vec<NodeId> {
    let members = state.ring().members();
    if members.is_empty() || Mutant::VotersOfFoundation.is_planted() {
        return membership.voters.clone();
    }
    members.iter().filter(|member| member.voter).map(|member| member.node).collect()
}

/// The members that follow the log without a vote.
fn observers(membership: &Membership, state: &State) -> Vec<NodeId> {
    let founders = membership.members.iter().map(|member| member.node).filter(|_| state.ring().members().is_empty());
    let members = state.ring().members().iter().map(|member| member.node);
    let voters = voters(membership, state);
    founders.chain(members).filter(|node| !voters.contains(node)).collect()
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
    RecordBody::Genesis { cluster, members, copies, image_bytes_max: config.image_bytes_max }
}
