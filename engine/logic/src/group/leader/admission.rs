//! Admission of requests at the leader. `Admitter` checks a request and makes its records; `Proposer` passes them to
//! raft, and answers once they are applied.
//!
//! All records of a turn go to raft in one batch. Everything here is only in memory: a new leader starts empty, and
//! whoever waits for an answer asks again.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use proto::audit::Author;
use proto::cluster_change::{ClusterChange, LeaveMode};
use proto::grants::{Grant, KeyId};
use proto::history::{HistoryAction, HistoryChange};
use proto::ids::{
    CoreAddress, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, Sequence, SessionId,
    Term,
};
use proto::inboxes::{InboxDrop, InboxDropped, InboxRequest, InboxStatus};
use proto::intent_batches::IntentRun;
use proto::key_restrictions::SignInStep;
use proto::links::{self, LinkAction, LinkChange, OUTBOXES};
use proto::peer::{Intent, Lane, LeaderReply, LeaderRequest, PeerMessage};
use proto::pools::{InboxAction, InboxChange, InboxChanged};
use proto::record::{HolderCopies, Ready, Record, RecordBody};
use proto::refusal::Refusal;
use proto::remedies;
use proto::ring::Member;
use proto::time::{LogTime, Timestamp, WallTime};
use proto::versions::Version;

use crate::group::consensus::{LogSpace, ProposeError, RequestSink, RoutedRequest, group_address};
use crate::group::leader::activity::ActivityTracker;
use crate::group::leader::answers::{Acceptances, answer, refuse, refuse_all};
use crate::group::leader::copy_checks::CopyChecks;
use crate::group::leader::copy_fence::CopyFence;
use crate::group::leader::expiry::ExpiryScheduler;
use crate::group::leader::history_trimmer::HistoryTrimmer;
use crate::group::leader::idle_workers::IdleWorkers;
use crate::group::leader::remote_full::RemoteFullInboxes;
use crate::group::leader::replacements::ReplacementRequests;
use crate::group::leader::rules;
use crate::group::leader::runs::{RunImage, worst_case_intent};
use crate::group::leader::standbys::StandbyLines;
use crate::group::leader::undecided::{UndecidedImages, answer_to};
use crate::group::membership::revocations::revoked_by;
use crate::group::state::{ApplyOutcome, Recipients, State};
use crate::io::events::{Effect, Now};
use crate::io::limits::{PROPOSALS_MAX, PROPOSALS_RESERVED, REQUEST_RETRY, RETURN_LAG_MAX, RING_CHANGE_TIMEOUT, TICK};
use crate::io::mutant::Mutant;
use crate::io::replies::{Rejection, ReplyTo};
use crate::io::small_map::SmallMap;
use crate::io::usage::ShardUsage;

const TEXT_OF_TOO_MANY_IMAGES: &str = "the leader has too many images under way; try again";
const TEXT_OF_FOREIGN_SESSION: &str = "the image is in the session of another sender";

/// Requests and records that the leader is working on.
#[derive(Debug, Default)]
pub(crate) struct Proposer {
    /// Records to propose in the next `turn`.
    due: Vec<(ProposalWaiter, RecordBody)>,
    /// Proposed, not yet applied; ascending.
    pending: VecDeque<(LogIndex, ProposalWaiter)>,
    /// Acknowledgements that wait to share a batch with other records, or for the next tick.
    deferred_acks: Vec<(ReplyTo, RecordBody)>,
    /// Until then more images are expected, so acknowledgements are deferred.
    defer_acks_until: Timestamp,
    pub acceptances: Acceptances,
    pub copy_checks: CopyChecks,
    undecided: UndecidedImages,
    pub(super) remote_full: RemoteFullInboxes,
    pub(super) trimmer: HistoryTrimmer,
    pub(super) workers: IdleWorkers,
    pub(super) standbys: StandbyLines,
    /// Records whose descriptions a forward needs, and which are only on disk.
    pub missing_descriptions: Vec<LogIndex>,
    pub(super) activity: ActivityTracker,
    pub(super) expiry: ExpiryScheduler,
    pub(super) replacements: ReplacementRequests,
    pub(super) fence: CopyFence,
    /// Log time, as of the last turn or tick.
    pub log_time: LogTime,
    /// Until when no further ring change is proposed for a node.
    ring_change_blocked_until: SmallMap<NodeId, Timestamp>,
    /// When undecided images are swept next.
    sweep_due: Timestamp,
    /// Incarnations that this node proposed as leader.
    proposed_incarnations: SmallMap<NodeId, Incarnation>,
}

/// Who waits for a record, if anyone.
#[derive(Debug, Default)]
struct ProposalWaiter {
    /// Set when proposed.
    term: Term,
    origin: Option<ReplyTo>,
    /// The key that the record revokes, forgets or derives.
    key: Option<Box<KeyId>>,
    change: Option<ExclusiveChange>,
    /// The secret of the session whose progress is the answer.
    forwards: Option<Box<u128>>,
    run_image: Option<RunImage>,
    /// The record's author. Moves into the record when it is proposed.
    by: Option<Box<Author>>,
}

/// Records that must not be in flight together: a node that is being admitted has not reported its version yet, so it
/// could not hold the version gate back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ExclusiveChange {
    Incarnation,
    Version,
    Timeline, // A term has only one.
    Removal,  // Several together could leave one copy.
}

/// The fields of `LeaderRequest::Withdraw`.
struct Withdrawal {
    image: ImageId,
    low_water: Sequence,
    fingerprint: Fingerprint,
    refusal: Refusal,
    text: String,
    key: Option<u128>,
}

/// The fields of `LeaderRequest::MarkUp`.
struct MarkUpRequest {
    node: NodeId,
    incarnation: Incarnation,
    cores: u16,
    client_address: String,
    peer_address: String,
    applied: LogIndex,
    is_catching_up: bool,
}

/// The `RequestSink` of a member: checks requests against the state, and passes their records to the `Proposer`.
pub(crate) struct Admitter<'a> {
    pub proposer: &'a mut Proposer,
    pub state: &'a State,
    pub now: Now,
    pub out: &'a mut Vec<Effect>,
}

impl RequestSink for Admitter<'_> {
    fn forward(&mut self, to: NodeId, request: RoutedRequest) {
        let RoutedRequest { origin, request, hops, is_repeat, body, by } = request;
        let message = PeerMessage::Request { origin, request, hops, is_repeat, body, by };
        self.out.push(Effect::Send { to: group_address(to), lane: Lane::Control, message, body: None });
    }

    fn refuse(&mut self, request: RoutedRequest, refusal: Refusal, text: &str) {
        refuse_all(self.out, &request, refusal, text);
    }

    fn admit(&mut self, mut request: RoutedRequest) {
        if let Err(Rejection { refusal, text }) = rules::check(self.state, self.proposer.proposals(), &request) {
            return self.refuse(request, refusal, &text);
        }
        let asker = ReplyTo { core: request.origin, request: request.request };
        let by = match request.by.take() {
            Some(_) if self.is_done_by_worker(&request.body) => None,
            by => by,
        };
        let first = self.proposer.due.len();
        self.dispatch(asker, request.body, request.is_repeat);
        if by.is_none() {
            return;
        }
        for (waiter, body) in &mut self.proposer.due[first..] {
            if waiter.origin == Some(asker) || matches!(body, RecordBody::Forward(_)) {
                waiter.by.clone_from(&by);
            }
        }
    }
}

impl Admitter<'_> {
    /// Whether this is a `Done` of a worker, not of a reviewer. Only the leader can tell them apart.
    fn is_done_by_worker(&self, request: &LeaderRequest) -> bool {
        let LeaderRequest::ChangeInbox(InboxChange { inbox, body: InboxAction::Done { places }, .. }, _) = request
        else {
            return false;
        };
        !places.iter().any(|place| self.state.leases().is_reviewed((*inbox, *place)))
    }

    /// Answers a request that has passed the rules, or makes its records.
    fn dispatch(&mut self, asker: ReplyTo, request: LeaderRequest, is_repeat: bool) {
        let mut propose = |record| self.proposer.propose(Some(asker), record);
        match request {
            // Propose even a known name: this leader may have been deposed during a pause, and the name may be gone.
            LeaderRequest::Register { name, seal } => propose(RecordBody::Register { name, seal }),
            LeaderRequest::OpenSession { sender, key, .. } => propose(RecordBody::OpenSession { sender, key }),
            LeaderRequest::Probe { payload } => propose(RecordBody::Probe { payload }),
            LeaderRequest::ChangeRoute(change) => propose(RecordBody::ChangeRoute(change)),
            LeaderRequest::RepairRate { bytes_per_second } => propose(RecordBody::RepairRate { bytes_per_second }),
            LeaderRequest::Postpone(change) => propose(RecordBody::Postpone(change)),
            LeaderRequest::SignIn(sign_in) => propose(RecordBody::SignIn(sign_in)),
            LeaderRequest::EndSession { session, key } => self.end_session(asker, session, key),
            LeaderRequest::Intent(intent) => self.admit_image(asker, intent),
            LeaderRequest::Batch { runs } => {
                for run in runs {
                    self.admit_run(asker.core, run);
                }
            }
            LeaderRequest::Withdraw { image, low_water, fingerprint, refusal, text, key } => {
                self.withdraw(asker, Withdrawal { image, low_water, fingerprint, refusal, text, key })
            }
            LeaderRequest::Ack { upto } => self.acknowledge(asker, upto),
            LeaderRequest::Drop(drop, _) => self.on_inbox_request(asker, &drop),
            LeaderRequest::ChangeInbox(change, worker) if is_repeat => self.repeat_inbox_change(asker, change, worker),
            LeaderRequest::ChangeInbox(change, worker) => self.change_inbox(asker, change, worker),
            LeaderRequest::StandBy { standby } => self.stand_by(asker, standby),
            LeaderRequest::Activity { name, first } => self.answer_activity(asker, &name, first),
            LeaderRequest::ChangeHistory(change) => self.change_history(asker, change),
            LeaderRequest::Forward(forwarding) => {
                if let Err(Rejection { refusal, text }) = self.forward_images(asker, forwarding, is_repeat) {
                    refuse(self.out, asker, refusal, &text);
                }
            }
            LeaderRequest::ChangeLink(change) => self.change_link(asker, change),
            LeaderRequest::MarkUp {
                node,
                incarnation,
                cores,
                client_address,
                peer_address,
                applied,
                is_catching_up,
            } => {
                let request =
                    MarkUpRequest { node, incarnation, cores, client_address, peer_address, applied, is_catching_up };
                self.mark_up(asker, request)
            }
            LeaderRequest::Lost(copies) => self.on_lost(asker, copies),
            LeaderRequest::Copied(copies, as_of) => self.on_copied(asker, copies, as_of),
            LeaderRequest::ReplaceHolder(copies) => {
                answer(self.out, asker, LeaderReply::Noted);
                self.proposer.replacements.note(&copies);
            }
            LeaderRequest::ChangeCluster(change) => self.change_cluster(asker, change),
            LeaderRequest::Restrict(grant) => self.restrict(asker, grant),
        }
    }

    fn end_session(&mut self, asker: ReplyTo, session: SessionId, key: u128) {
        if !self.state.sessions().is_key_of(session, key) {
            return answer(self.out, asker, LeaderReply::Noted);
        }
        self.proposer.propose(Some(asker), RecordBody::EndSession { session });
    }

    fn withdraw(&mut self, asker: ReplyTo, withdrawal: Withdrawal) {
        let Withdrawal { image, low_water, fingerprint, refusal, text, key } = withdrawal;
        if self.is_unknown_session(image) {
            return self.propose_read_barrier(asker);
        }

        if key.is_some_and(|key| !self.state.sessions().is_key_of(image.session, key)) {
            return refuse(self.out, asker, Refusal::NotPermitted, TEXT_OF_FOREIGN_SESSION);
        }
        let intent = Intent {
            key: 0,
            image,
            low_water,
            fingerprint,
            description: Default::default(),
            receivers: Vec::new(),
            origin: None,
            seals: 0,
            after: None,
            input: None,
            reuses_input: false,
            output: 0,
            proof: 0,
        };
        if key.is_none() && (self.proposer.undecided.has_intent(image) || self.is_of_link(image)) {
            return answer(self.out, asker, LeaderReply::Noted);
        }
        if refusal == Refusal::NoSpace
            && !self.state.is_decided(image)
            && self.proposer.trimmer.frees_space_for(self.state, image, fingerprint.length, self.now.mono)
        {
            return refuse(self.out, asker, Refusal::Busy, "history is making room for the image; try again");
        }
        self.refuse_image(asker, intent, refusal, text);
    }

    fn acknowledge(&mut self, asker: ReplyTo, upto: Vec<(InboxId, InboxSeq)>) {
        if !self.state.inboxes().acks_advance(&upto) {
            let upto = self.state.inboxes().acked(&upto);
            answer(self.out, asker, LeaderReply::Acked { upto });
        } else if self.now.mono < self.proposer.defer_acks_until {
            // A flush for this acknowledgement alone would delay the next batch.
            self.proposer.deferred_acks.push((asker, RecordBody::Acked { upto }));
        } else {
            self.proposer.propose(Some(asker), RecordBody::Acked { upto });
        }
    }

    fn change_history(&mut self, asker: ReplyTo, change: HistoryChange) {
        let HistoryAction::Trim { bytes } = change.body else {
            return self.proposer.propose(Some(asker), RecordBody::ChangeHistory(change));
        };
        self.proposer.trimmer.on_repair(self.state, bytes);
        answer(self.out, asker, LeaderReply::InboxChanged(InboxChanged::default()));
    }

    fn mark_up(&mut self, asker: ReplyTo, request: MarkUpRequest) {
        let MarkUpRequest { node, incarnation, cores, client_address, peer_address, applied, is_catching_up } = request;
        answer(self.out, asker, LeaderReply::Noted);
        let is_caught_up = !is_catching_up && applied.0 + RETURN_LAG_MAX >= self.state.applied().0;
        let member = self.state.ring().member(node).filter(|member| member.incarnation == incarnation);
        // A new address is recorded at once: the node cannot catch up until the others can reach it.
        let has_moved =
            |member: &Member| (&member.client_address, &member.peer_address) != (&client_address, &peer_address);
        let is_right = |member: &Member| member.up && member.cores == cores && !has_moved(member);
        let is_new = member.is_some_and(|member| !is_right(member) && (is_caught_up || has_moved(member)));
        if is_new && self.proposer.may_change_ring(node, self.now) {
            let change = RecordBody::RingChange {
                node,
                incarnation,
                cores,
                up: is_caught_up,
                client_address,
                peer_address,
                rejoin: None,
            };
            self.proposer.propose(None, change);
        }
    }

    fn on_lost(&mut self, asker: ReplyTo, mut lost: HolderCopies) {
        answer(self.out, asker, LeaderReply::Noted);
        lost.records.retain(|&index| self.state.images().is_holder(index, &lost.holder));
        self.proposer.propose_lost(self.state, lost);
    }

    fn on_copied(&mut self, asker: ReplyTo, mut copied: HolderCopies, as_of: LogIndex) {
        copied.records.retain(|&index| self.state.images().is_incoming(index, &copied.holder));
        if !copied.records.is_empty() && !self.proposer.fence.admits(asker.core, as_of) {
            return refuse(self.out, asker, Refusal::Busy, "the core may have freed these bytes since");
        }
        let mut records = self.proposer.replacements.records_for_copied(copied);
        let Some(last) = records.pop() else { return answer(self.out, asker, LeaderReply::Noted) };
        for record in records {
            self.proposer.propose(None, record);
        }
        self.proposer.propose(Some(asker), last);
    }

    /// Whether the image's session is newer than this node's state, as it can be if this leader was deposed.
    fn is_unknown_session(&self, image: ImageId) -> bool {
        image.session.0 > self.state.applied().0
    }

    /// Proposes a read barrier. Only its commit proves that the session does not exist.
    fn propose_read_barrier(&mut self, asker: ReplyTo) {
        self.proposer.propose(Some(asker), RecordBody::Probe { payload: Vec::new() });
    }

    /// Admits a run of batched images whose copies are already stored.
    fn admit_run(&mut self, origin: CoreAddress, run: IntentRun) {
        let state = self.state;
        let now = self.now;
        let last = run.last();
        self.proposer.defer_acks_until = now.mono + TICK;
        // Routes pick receivers per image, so a routed run is admitted image by image.
        let inboxes = worst_case_intent(state, &run).and_then(|worst_case| {
            self.judge(&worst_case)
                .ok()
                .filter(|recipients| recipients.routed.is_none())
                .map(|recipients| recipients.inboxes)
        });
        let low_water = inboxes.as_ref().and_then(|_| self.proposer.undecided.take_turn(state, &run.intent, last));
        let (shared, images) = run.into_images();
        let Some((inboxes, low_water)) = inboxes.zip(low_water) else {
            for (image, own) in images {
                self.admit_image(ReplyTo { core: origin, request: own.request }, own.intent(image, &shared));
                if self.proposer.undecided.has_intent(image) {
                    self.proposer.note_holders(state, image, own.fingerprint, &own.holders, now.mono);
                }
            }
            return;
        };
        let shared = Arc::new(shared);
        for (image, own) in images {
            let origin = Some(ReplyTo { core: origin, request: own.request });
            let proposed = RunImage { image, own, shared: Arc::clone(&shared), admitted_at: now.mono };
            let record = RecordBody::Ready(proposed.record(low_water, &inboxes));
            self.proposer
                .due
                .push((ProposalWaiter { origin, run_image: Some(proposed), ..ProposalWaiter::default() }, record));
        }
        // Later images may have come first.
        self.proposer.advance(state, last.session);
    }

    /// The recipients of an undecided image, or why it is refused for good.
    fn judge<'i>(&mut self, intent: &'i Intent) -> Result<Recipients<'i>, Rejection> {
        let bytes_max = self.state.cluster().image_bytes_max();
        if intent.fingerprint.length > bytes_max {
            return Err(Rejection::new(
                Refusal::ImageTooLarge,
                format!("this cluster accepts images up to {bytes_max} bytes"),
            ));
        }
        // Check the input first, since a key's rights depend on the name of its pool. Other refusals could reveal any
        // pool.
        if let Some(fault) = self.why_input_is_refused(intent) {
            return Err(fault);
        }
        let recipients = self.state.resolve_recipients(intent)?;
        if !self.proposer.undecided.has_intent(intent.image)
            && let Some(name) = self.proposer.remote_full.find(&recipients.names, self.now.mono)
        {
            return Err(Rejection::new(
                Refusal::NoSpace,
                format!("too much waits for {name:?} in its cluster: it must receive some"),
            ));
        }
        Ok(recipients)
    }

    /// Admits an ingest's intent for one image.
    fn admit_image(&mut self, asker: ReplyTo, intent: Intent) {
        let state = self.state;
        let image = intent.image;
        if self.is_unknown_session(image) {
            return self.propose_read_barrier(asker);
        }
        if !state.sessions().is_key_of(image.session, intent.key) {
            return refuse(self.out, asker, Refusal::NotPermitted, TEXT_OF_FOREIGN_SESSION);
        }
        if let Some(known) = answer_to(state, &intent, None) {
            return answer(self.out, asker, known);
        }
        let recipients = match self.judge(&intent) {
            Ok(recipients) => recipients,
            Err(Rejection { refusal, text }) => return self.refuse_image(asker, intent, refusal, text),
        };
        if state.sessions().is_link_session(image.session) != intent.origin.is_some() {
            let text = "only images that come over a link name another cluster's image";
            return refuse(self.out, asker, Refusal::BadRequest, text);
        }
        // The preceding image may never have been accepted. Its sender learns that, and then decides about this one.
        if intent
            .after
            .is_some_and(|after| !self.is_unknown_session(after) && state.sessions().get(after.session).is_none())
        {
            return refuse(self.out, asker, Refusal::Busy, "the key of the image before it has expired; try again");
        }
        let choice = recipients.into_choice();
        if !self.proposer.undecided.add_intent(state, asker, intent, choice, self.now.mono) {
            return refuse(self.out, asker, Refusal::Busy, TEXT_OF_TOO_MANY_IMAGES);
        }
        self.proposer.advance(state, image.session);
    }

    /// Refuses an image for good. The refusal becomes a record, since holders may still have its bytes.
    fn refuse_image(&mut self, asker: ReplyTo, intent: Intent, refusal: Refusal, text: String) {
        if let Some(known) = answer_to(self.state, &intent, None) {
            return answer(self.out, asker, known);
        }
        let Intent { image, low_water, fingerprint, .. } = intent;
        if self.is_of_link(image) {
            return refuse(self.out, asker, refusal, &text); // Not for good: the other cluster asks again.
        }
        if self.proposer.undecided.begin_refusal(image, Some((asker, intent)), self.now.mono) {
            self.proposer.propose(None, RecordBody::Refused { image, low_water, fingerprint, refusal, text });
        }
    }

    /// Whether another cluster sends the image.
    fn is_of_link(&self, image: ImageId) -> bool {
        self.state.sessions().is_link_session(image.session) && !Mutant::LinkRefusalIsFinal.is_planted()
    }

    fn change_cluster(&mut self, asker: ReplyTo, change: ClusterChange) {
        if let ClusterChange::Leave(node, _) = change
            && self.state.members().is_removed(node)
        {
            // The request is a repeat.
            return answer(self.out, asker, LeaderReply::Applied { index: self.state.applied() });
        }
        if let Some(text) = self.state.why_cannot_change_cluster(&change) {
            return refuse(self.out, asker, Refusal::BadRequest, &text);
        }
        if let ClusterChange::Leave(node, LeaveMode::Safely) = change
            && let Err(Rejection { refusal, text }) = self.check_removal(node)
        {
            return refuse(self.out, asker, refusal, &text);
        }
        if let ClusterChange::Leave(node, _) = change
            && let Err(Rejection { refusal, text }) = self.check_copies_without(node)
        {
            return refuse(self.out, asker, refusal, &text);
        }
        let body = match change {
            ClusterChange::Gone(node) => {
                let incarnation = self.state.ring().member(node).expect("else there is a fault").incarnation;
                RecordBody::Gone { node, incarnation }
            }
            ClusterChange::Set(settings) => RecordBody::Set(settings),
            ClusterChange::Grant(grant) if grant.is_revoked() => {
                return self.change_key(asker, Grant { until_ms: 0, ..grant }, RecordBody::Grant);
            }
            ClusterChange::Grant(grant) => return self.change_key(asker, grant, RecordBody::Grant),
            ClusterChange::Revoke(key) => {
                return self.change_key(asker, self.state.keys().revocation(key, self.now.wall), RecordBody::Grant);
            }
            ClusterChange::Require(_) => RecordBody::Probe { payload: Vec::new() }, // The version gate has passed it.
            ClusterChange::Seat(seat) => RecordBody::Seat(seat),
            ClusterChange::Leave(node, leaving) => RecordBody::Leave { node, leaving },
        };
        self.proposer.propose(Some(asker), body);
    }

    /// Refuses a removal that would leave new images with one copy, unless somebody has chosen that.
    fn check_copies_without(&self, node: NodeId) -> Result<(), Rejection> {
        if self.state.ring().member(node).is_none_or(|member| member.leaving != LeaveMode::No) {
            return Ok(());
        }
        let cluster = self.state.cluster();
        if cluster.falls_to_one_copy_without(1) {
            return Err(Rejection::new(Refusal::BadRequest, remedies::removal_leaves_one_copy(node)));
        }
        let proposed = self.proposer.waiters().filter(|waiter| waiter.change == Some(ExclusiveChange::Removal)).count();
        if cluster.falls_to_one_copy_without(1 + proposed) {
            return Err(Rejection::new(Refusal::Busy, "another node is being removed; try again"));
        }
        Ok(())
    }

    /// Refuses to remove a node that is down and has the last copy of an image, since it cannot hand that over.
    fn check_removal(&mut self, node: NodeId) -> Result<(), Rejection> {
        if self.state.ring().member(node).is_some_and(|member| member.up) {
            return Ok(());
        }
        let Some(last) = self.proposer.copy_checks.last_copies(self.state, node, self.now) else {
            return Err(Rejection::new(Refusal::Busy, "the other nodes are checking their copies; try again"));
        };
        if last.images == 0 {
            return Ok(());
        }
        let names = self.state.names_of_last_copies(node, &last);
        let text = remedies::removal_loses_last_copies(node, last.images, &last.unconfirmed_holders, &names);
        Err(Rejection::new(Refusal::BadRequest, text))
    }

    fn restrict(&mut self, asker: ReplyTo, grant: Grant) {
        if grant.administer || grant.is_revoked() {
            let text = "a restricted key must send or receive, and cannot be an administrator's";
            return refuse(self.out, asker, Refusal::BadRequest, text);
        }
        match self.state.keys().why_cannot_grant(&grant) {
            Some(text) => refuse(self.out, asker, Refusal::BadRequest, &text),
            None => self.change_key(asker, grant, RecordBody::Restrict),
        }
    }

    /// Gives a key rights, or revokes it. Only the leader ensures that a revoked key stays revoked: every version must
    /// apply a record in the same way, and `RecordBody::Revoke` removes whatever grant it finds.
    fn change_key(&mut self, asker: ReplyTo, grant: Grant, record: fn(Grant) -> RecordBody) {
        let changing = self.proposer.changing_keys();
        if !grant.is_revoked() && changing.contains(&grant.key) {
            let text = remedies::KEY_BEING_REVOKED;
            return refuse(self.out, asker, Refusal::Busy, text);
        }
        if self.state.keys().is_full_for(grant.key)
            && let Some(key) = self.state.keys().oldest_revoked_token(|key| !changing.contains(key))
        {
            self.proposer.propose(None, RecordBody::Revoke { key });
        }
        self.proposer.propose(Some(asker), record(grant));
    }

    /// Proposes a change of a link, after registering any outboxes that it lacks.
    fn change_link(&mut self, asker: ReplyTo, change: LinkChange) {
        if let Some(text) = self.state.why_cannot_change_link(&change) {
            return refuse(self.out, asker, Refusal::LinkInvalid, &text);
        }
        if self.state.links().would_drop_access(&change, self.state.enabled()) {
            return refuse(self.out, asker, Refusal::LinkInvalid, remedies::LINK_KEY_NEEDS_UPGRADE);
        }
        let outboxes = (0..OUTBOXES).map(|number| links::outbox(&change.link.name, number));
        if matches!(change.action, LinkAction::Add | LinkAction::Reset) {
            for name in outboxes.filter(|name| self.state.inboxes().inbox_of(name).is_none()) {
                self.proposer.propose(None, RecordBody::Register { name, seal: String::new() });
            }
        }
        self.proposer.propose(Some(asker), RecordBody::ChangeLink(change));
    }

    /// Proposes a drop that would change anything. Otherwise the answer is the current state of the inbox.
    fn on_inbox_request(&mut self, asker: ReplyTo, sent: &InboxDrop) {
        let &InboxDrop { ref name, inbox, upto, unregister } = sent;
        let found = self.state.inboxes().inbox_of(name).and_then(|(found, _)| self.state.inbox_status(found));
        let (left, is_new) = match (InboxRequest::from(sent), found) {
            (InboxRequest::LookUp(_), Some(mut left)) => {
                let idle = || self.proposer.idle_workers().get(&left.inbox).copied().unwrap_or(0);
                left.receivers = left.pool.map_or(0, |_| self.state.leases().busy_workers(left.inbox) + idle());
                (left, false)
            }
            // Senders and other clusters ask whether they can send to a name.
            (InboxRequest::LookUp(_), None) if let Some(inbox) = self.state.id_for_senders(name) => {
                (InboxStatus { name: name.clone(), inbox, ..InboxStatus::default() }, false)
            }
            (InboxRequest::Drop(_), None) if self.state.routes().rules().contains_key(name) => {
                return refuse(self.out, asker, Refusal::UnknownReceiver, &self.state.no_inbox_text(name));
            }
            (InboxRequest::LookUp(_), None) => {
                return refuse(self.out, asker, Refusal::UnknownReceiver, &remedies::unknown_receiver(name));
            }
            (InboxRequest::Drop(_), Some(left)) if left.inbox == inbox && left.pool.is_some() => {
                if !unregister {
                    return refuse(self.out, asker, Refusal::BadRequest, &remedies::is_a_pool(name));
                }
                let is_new = left.images == 0 || upto.0 == u64::MAX;
                (left, is_new)
            }
            (InboxRequest::Drop(_), Some(left)) if left.inbox == inbox => {
                let is_new = if left.images == 0 { unregister } else { upto > left.acked };
                (left, is_new)
            }
            (InboxRequest::Drop(_), _) => {
                let text = format!("{name:?} does not have inbox {inbox} any more");
                return refuse(self.out, asker, Refusal::UnknownReceiver, &text);
            }
        };
        if unregister && name.contains('@') {
            let text =
                "receivers of other clusters and outboxes stay registered: their places must never be used again";
            refuse(self.out, asker, Refusal::BadRequest, text);
        } else if unregister && let Err(Rejection { refusal, text }) = self.state.check_unregistration(name) {
            refuse(self.out, asker, refusal, &text);
        } else if is_new {
            self.proposer.propose(Some(asker), RecordBody::Dropped { inbox, upto, unregister });
        } else {
            answer(self.out, asker, LeaderReply::Dropped(InboxDropped { images: 0, bytes: 0, left }));
        }
    }
}

impl Proposer {
    /// Adds a record to the batch of this turn.
    pub fn propose(&mut self, asker: Option<ReplyTo>, body: RecordBody) {
        let key = match &body {
            RecordBody::SignIn(sign_in) => Some(Box::new(sign_in.key)),
            other => revoked_by(other).map(Box::new),
        };
        let change = match body {
            RecordBody::RingChange { rejoin: Some(_), .. } => Some(ExclusiveChange::Incarnation),
            RecordBody::Enable { .. } => Some(ExclusiveChange::Version),
            RecordBody::Timeline { .. } => Some(ExclusiveChange::Timeline),
            RecordBody::Leave { .. } => Some(ExclusiveChange::Removal),
            _ => None,
        };
        self.due.push((ProposalWaiter { origin: asker, key, change, ..ProposalWaiter::default() }, body));
    }

    /// Proposes a `Timeline` before all other records of this turn, unless one is under way.
    pub fn begin_term(&mut self, record: RecordBody) {
        if self.waiters().all(|waiter| waiter.change != Some(ExclusiveChange::Timeline)) {
            self.propose(None, record);
            self.due.rotate_right(1);
        }
    }

    /// Proposes `Lost` records. One record may lose at most one image for good, so each last copy gets its own.
    pub fn propose_lost(&mut self, state: &State, HolderCopies { holder, records }: HolderCopies) {
        let is_last = |index: &LogIndex| state.images().holders_of(*index) == Some(&[holder]);
        let (last, others): (Vec<LogIndex>, Vec<LogIndex>) = records.into_iter().partition(is_last);
        let batches = [others].into_iter().chain(last.into_iter().map(|index| vec![index]));
        for records in batches.filter(|records| !records.is_empty()) {
            self.propose(None, RecordBody::Lost(HolderCopies { holder, records }));
        }
    }

    /// Opens or reopens a session, and then answers with how far it has forwarded.
    pub fn propose_progress(&mut self, asker: ReplyTo, sender: String, key: u128) {
        let waiter = ProposalWaiter { origin: Some(asker), forwards: Some(key.into()), ..ProposalWaiter::default() };
        self.due.push((waiter, RecordBody::OpenSession { sender, key }));
    }

    /// Who waits for forwards that are not applied yet.
    pub fn forwarders(&self) -> impl Iterator<Item = ReplyTo> {
        self.waiters().filter(|waiter| waiter.forwards.is_some()).filter_map(|waiter| waiter.origin)
    }

    /// Proposes to enable a version, unless that is under way, or a node is being admitted.
    pub fn enable(&mut self, version: Version, is_new: bool) {
        if self.waiters().all(|waiter| waiter.change.is_none()) {
            tracing::info!(%version, "enabling a version of the protocol");
            self.propose(None, RecordBody::Enable { version, is_new });
        }
    }

    /// Whether a record that enables a version is not applied yet. Until it is, no node may be admitted.
    pub fn is_enabling(&self) -> bool {
        self.waiters().any(|waiter| waiter.change == Some(ExclusiveChange::Version))
    }

    /// The waiters of all records that are not applied yet.
    fn waiters(&self) -> impl Iterator<Item = &ProposalWaiter> {
        self.pending.iter().map(|(_, waiter)| waiter).chain(self.due.iter().map(|(waiter, _)| waiter))
    }

    /// The keys that are revoked, forgotten or derived by records that are not applied yet. Signing in can forget a
    /// revoked token and derive it anew, so such a key must not be evicted.
    fn changing_keys(&self) -> BTreeSet<KeyId> {
        self.waiters().filter_map(|waiter| waiter.key.as_deref().copied()).collect()
    }

    /// Proposes to mark a node as down.
    pub fn mark_down(&mut self, state: &State, node: NodeId, now: Now) {
        let Some(member) = state.ring().member(node) else { return };
        if !member.up || !self.may_change_ring(node, now) {
            return;
        }
        tracing::info!(%node, "a node does not respond: marking it as down");
        let &Member { incarnation, cores, .. } = member;
        let change = RecordBody::RingChange {
            node,
            incarnation,
            cores,
            up: false,
            client_address: String::new(),
            peer_address: String::new(),
            rejoin: None,
        };
        self.propose(None, change);
    }

    /// The number of records that are not applied yet.
    fn proposals(&self) -> usize {
        self.pending.len() + self.due.len() + self.deferred_acks.len()
    }

    fn propose_deferred_acks(&mut self) {
        for (asker, body) in std::mem::take(&mut self.deferred_acks) {
            self.propose(Some(asker), body);
        }
    }

    /// The records that wait for `turn`.
    pub fn due(&self) -> impl Iterator<Item = &RecordBody> {
        self.due.iter().map(|(_, record)| record)
    }

    /// Whether records wait for `turn`.
    pub fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Passes the batch of this turn to `propose`, which returns its position in the log. Refuses records for which the
    /// log has no `space`. They get the times `self.log_time` and `wall_time`.
    pub fn turn(
        &mut self,
        out: &mut Vec<Effect>,
        space: LogSpace,
        wall_time: WallTime,
        propose: impl FnOnce(Vec<Record>) -> Result<(Term, LogIndex), ProposeError>,
    ) {
        if self.has_due() {
            self.propose_deferred_acks();
        }
        let fits = |(_, body): &mut (ProposalWaiter, RecordBody)| space == LogSpace::Enough || may_use_reserve(body);
        let (refusal, text) = match space {
            LogSpace::ReserveForLong => (Refusal::NoSpace, "the leader's disk is full: free space on it"),
            _ => (Refusal::Busy, "the leader's disk is full; another node is asked to lead"),
        };
        for (waiter, body) in self.due.extract_if(.., |due| !fits(due)).collect::<Vec<_>>() {
            if let Some(asker) = waiter.origin {
                refuse(out, asker, refusal, text);
            }
            if let Some(image) = image_of(&body) {
                self.fail_image(out, image, text);
            }
        }
        if self.due.is_empty() {
            return;
        }
        let record_of = |(mut waiter, body): (ProposalWaiter, RecordBody)| {
            let by = waiter.by.take();
            (waiter, Record { by, ..Record::new(self.log_time.as_millis(), wall_time.as_millis(), body) })
        };
        let (waiters, records): (Vec<ProposalWaiter>, Vec<Record>) = self.due.drain(..).map(record_of).unzip();
        let images: Vec<(u64, ImageId)> =
            (0..).zip(&records).filter_map(|(position, record)| Some((position, image_of(&record.body)?))).collect();
        match propose(records) {
            Ok((term, first)) => {
                // Pending entries of a former term at these indexes were overwritten.
                self.pending.truncate(self.pending.partition_point(|(index, _)| *index < first));
                let waiters = waiters.into_iter().map(|waiter| ProposalWaiter { term, ..waiter });
                self.pending.extend((first.0..).map(LogIndex).zip(waiters));
                if Mutant::AcceptBeforeCommit.is_planted() {
                    accept_before_commit(&mut self.undecided, out, first, &images);
                }
            }
            Err(error) => {
                let (refusal, text) = match error {
                    ProposeError::NotLeader => (Refusal::NoLeader, "the leader changed; try again"),
                    ProposeError::Busy => (Refusal::Busy, "the log has too many uncommitted records; try again"),
                };
                for asker in waiters.into_iter().filter_map(|waiter| waiter.origin) {
                    refuse(out, asker, refusal, text);
                }
                for (_, image) in images {
                    self.fail_image(out, image, text);
                }
            }
        }
    }

    /// Who waits for the record at `index`.
    pub fn asker_of(&self, index: LogIndex) -> Option<CoreAddress> {
        let (at, waiter) = self.pending.iter().find(|(at, _)| *at >= index)?;
        if *at != index {
            return None;
        }
        waiter.origin.map(|asker| asker.core)
    }

    /// The entry at `index` was applied: answers whoever asked for it.
    /// The answer about an inbox is returned instead, since it may need a description.
    pub fn on_applied(
        &mut self,
        out: &mut Vec<Effect>,
        state: &State,
        index: LogIndex,
        term: Term,
        outcome: &ApplyOutcome,
    ) -> Option<(ReplyTo, InboxChanged)> {
        while self.pending.pop_front_if(|(at, _)| *at < index).is_some() {}
        let (_, waiter) = self.pending.pop_front_if(|(at, _)| *at == index)?;
        let asker = waiter.origin?;
        let is_own_entry = waiter.term == term || Mutant::AnswerByIndex.is_planted();
        if is_own_entry && let Some(proposed) = waiter.run_image {
            match outcome {
                ApplyOutcome::Ready(_) => self.acceptances.add(state, asker, index, &proposed.own.holders),
                _ => self.admit_singly(out, state, asker, &proposed),
            }
            return None;
        }
        let refused = |refusal, text: &str| LeaderReply::Refused { refusal, text: text.to_owned() };
        let body = match outcome {
            _ if !is_own_entry => refused(Refusal::NoLeader, "the leader changed; try again"),
            ApplyOutcome::Registered(inbox) => LeaderReply::Registered { inbox: *inbox },
            ApplyOutcome::SessionOpened(..)
                if let Some(forwarded) =
                    waiter.forwards.as_deref().and_then(|key| state.sessions().forwarded_by(*key)) =>
            {
                LeaderReply::Forwarded(forwarded)
            }
            ApplyOutcome::SessionOpened(session, next, accepted) => {
                LeaderReply::SessionOpened { session: LogIndex(session.0), next: *next, accepted: *accepted }
            }
            ApplyOutcome::Acked(upto, _) => LeaderReply::Acked { upto: upto.clone() },
            ApplyOutcome::Nothing | ApplyOutcome::Changed => LeaderReply::Applied { index },
            ApplyOutcome::Ignored => refused(Refusal::Busy, "the cluster changed meanwhile; try again"),
            ApplyOutcome::Inbox(Ok(changed), _) | ApplyOutcome::History(changed, ..) => {
                return Some((asker, changed.clone()));
            }
            ApplyOutcome::Inbox(Err(Rejection { refusal, text }), _) => refused(*refusal, text),
            ApplyOutcome::Denied(refusal, text) => refused(*refusal, text),
            ApplyOutcome::Dropped(Some(dropped), _) => LeaderReply::Dropped(dropped.clone()),
            ApplyOutcome::Dropped(None, _) => refused(Refusal::UnknownReceiver, "the inbox was unregistered meanwhile"),
            ApplyOutcome::Copying(..)
            | ApplyOutcome::Copied(_)
            | ApplyOutcome::Formed
            | ApplyOutcome::RingChanged
            | ApplyOutcome::Removed(_)
            | ApplyOutcome::Lost(..)
            | ApplyOutcome::Ready(_)
            | ApplyOutcome::Result(..)
            | ApplyOutcome::Refused => LeaderReply::Noted,
        };
        answer(out, asker, body);
        None
    }

    /// Falls back to single admission for an image of a run that its record did not accept.
    fn admit_singly(&mut self, out: &mut Vec<Effect>, state: &State, asker: ReplyTo, proposed: &RunImage) {
        let RunImage { image, ref own, ref shared, admitted_at } = *proposed;
        let intent = own.intent(image, shared);
        if let Some(known) = answer_to(state, &intent, None) {
            answer(out, asker, known);
        } else if self.undecided.add_intent(state, asker, intent, None, admitted_at) {
            self.note_holders(state, image, own.fingerprint, &own.holders, admitted_at);
        } else {
            refuse(out, asker, Refusal::Busy, TEXT_OF_TOO_MANY_IMAGES);
        }
    }

    /// Notes the holders that, according to the ingest, have stored the whole image.
    fn note_holders(&mut self, state: &State, image: ImageId, bytes: Fingerprint, holders: &[Holder], now: Timestamp) {
        for &holder in holders {
            self.undecided.on_stored(image, bytes, holder, now);
        }
        self.advance(state, image.session);
    }

    /// Proposes the images of a session whose turn it is.
    pub fn advance(&mut self, state: &State, session: SessionId) {
        let mut records = Vec::new();
        self.undecided.advance(state, session, &mut records);
        for record in records {
            self.propose(None, record);
        }
    }

    /// Notes remote receivers whose cluster has reported a full inbox.
    pub fn on_remote_full(&mut self, receivers: Vec<String>, now: Now) {
        self.remote_full.on_reported(receivers, now.mono);
    }

    /// A node has all bytes of an image. Returns false if there is no space to note that.
    pub fn on_stored(
        &mut self,
        state: &State,
        image: ImageId,
        fingerprint: Fingerprint,
        holder: Holder,
        now: Now,
    ) -> bool {
        if state.is_decided(image) {
            let lost = state.images().lost_record_of(image);
            let found = lost.filter(|&index| state.images().image_at(index) == Some((image, fingerprint)));
            let has_capacity = self.proposals() < PROPOSALS_MAX - PROPOSALS_RESERVED;
            // Without capacity, the core reports the copy again later.
            if has_capacity && let Some(index) = found {
                self.propose(None, RecordBody::Found(HolderCopies { holder, records: vec![index] }));
            }
            return true;
        }
        let is_noted = self.undecided.on_stored(image, fingerprint, holder, now.mono);
        self.advance(state, image.session);
        is_noted
    }

    /// A record about an image was applied.
    pub fn on_image(&mut self, out: &mut Vec<Effect>, state: &State, record: &RecordBody, outcome: &ApplyOutcome) {
        let Some(image) = image_of(record) else { return };
        if *outcome == ApplyOutcome::Ignored && !state.is_decided(image) {
            self.undecided.on_ignored(image);
        } else if self.undecided.count() == 0 {
            return;
        } else {
            let reason = if let RecordBody::Refused { text, .. } = record { Some(text.as_str()) } else { None };
            for (asker, decided) in self.undecided.on_decided(state, image, reason) {
                self.acceptances.answer(out, state, asker, decided);
            }
            // The record may be one of an earlier leader.
            for session in self.undecided.followers_of(image) {
                self.advance(state, session);
            }
        }
        self.advance(state, image.session);
    }

    /// A record about an image did not get into the log: whoever waits for it tries again.
    fn fail_image(&mut self, out: &mut Vec<Effect>, image: ImageId, text: &str) {
        self.undecided.on_ignored(image);
        for asker in self.undecided.take_askers(image) {
            refuse(out, asker, Refusal::Busy, text);
        }
    }

    /// Forgets abandoned undecided images, and refuses those that block later ones. Call it on every tick.
    pub fn sweep_undecided(&mut self, state: &State, now: Now) {
        self.propose_deferred_acks();
        if now.mono < self.sweep_due {
            return;
        }
        self.sweep_due = now.mono + REQUEST_RETRY;
        for (image, low_water) in self.undecided.sweep(state, now.mono) {
            if self.undecided.begin_refusal(image, None, now.mono) {
                let fingerprint = Fingerprint::default();
                let refusal = Refusal::Withdrawn;
                let text = "its sender did not continue it, and later images wait for it".to_owned();
                self.propose(None, RecordBody::Refused { image, low_water, fingerprint, refusal, text });
            }
        }
    }

    /// Adds the leader's counters to `load`.
    pub fn add_usage(&self, add_usage: ShardUsage) -> ShardUsage {
        ShardUsage { proposals: self.proposals() as u64, undecided: self.undecided.count() as u64, ..add_usage }
    }

    /// A new incarnation of that node was proposed. Holders of an older one no longer count.
    pub fn note_incarnation(&mut self, node: NodeId, incarnation: Incarnation) {
        self.proposed_incarnations.insert(node, incarnation);
    }

    /// The incarnation of that node that this node proposed as leader; 0 if none.
    pub fn proposed_incarnation(&self, node: NodeId) -> Incarnation {
        self.proposed_incarnations.get(&node).copied().unwrap_or_default()
    }

    /// Whether a change of the ring may be proposed for that node. If so, no other one is allowed for a while.
    pub fn may_change_ring(&mut self, node: NodeId, now: Now) -> bool {
        if self.ring_change_blocked_until.get(&node).is_some_and(|&until| now.mono < until) {
            return false;
        }
        self.ring_change_blocked_until.insert(node, now.mono + RING_CHANGE_TIMEOUT);
        true
    }
}

/// Whether a record may use the log space that is reserved for a full disk: it frees space, keeps the cluster
/// running, or shuts somebody out.
fn may_use_reserve(body: &RecordBody) -> bool {
    match body {
        RecordBody::Acked { .. }
        | RecordBody::Dropped { .. }
        | RecordBody::Ready(Ready { input: Some(_), .. })
        | RecordBody::Lost(_)
        | RecordBody::Found(_)
        | RecordBody::Timeline { .. }
        | RecordBody::Elected { .. }
        | RecordBody::Copied(_)
        | RecordBody::Replaced(..)
        | RecordBody::Gone { .. }
        | RecordBody::Capacity(_)
        | RecordBody::RepairRate { .. }
        | RecordBody::Slow { .. }
        | RecordBody::Far { .. }
        | RecordBody::Set(_)
        | RecordBody::Seat(_)
        | RecordBody::Revoke { .. }
        | RecordBody::Voters { .. }
        | RecordBody::Leave { .. }
        | RecordBody::Removed { .. }
        | RecordBody::Released(_)
        | RecordBody::Refused { .. }
        | RecordBody::EndSession { .. }
        | RecordBody::ExpireSessions { .. }
        | RecordBody::RingChange { .. }
        | RecordBody::Postpone(_)
        | RecordBody::ChangeHistory(_)
        | RecordBody::ChangeRoute(_)
        | RecordBody::Enable { .. }
        | RecordBody::Genesis { .. } => true,
        RecordBody::ChangeInbox(change, _) => !matches!(change.body, InboxAction::Configure { is_pool: true, .. }),
        RecordBody::Grant(grant) => grant.is_revoked(),
        RecordBody::SignIn(sign_in) => sign_in.step == SignInStep::End,
        _ => body.is_read_barrier(),
    }
}

/// The image that a record decides.
fn image_of(record: &RecordBody) -> Option<ImageId> {
    match record {
        RecordBody::Ready(ready) => Some(ready.image),
        RecordBody::Refused { image, .. } => Some(*image),
        _ => None,
    }
}

/// `Mutant::AcceptBeforeCommit`: answers for the images of a proposal, by their positions in it.
fn accept_before_commit(
    undecided: &mut UndecidedImages,
    out: &mut Vec<Effect>,
    first: LogIndex,
    images: &[(u64, ImageId)],
) {
    for &(position, image) in images {
        let ready = LeaderReply::Ready {
            index: LogIndex(first.0 + position),
            holders: Vec::new(),
            full: Vec::new(),
            timeline: 0,
        };
        for asker in undecided.take_askers(image) {
            answer(out, asker, ready.clone());
        }
    }
}

#[cfg(test)]
#[path = "admission_test.rs"]
mod tests;
