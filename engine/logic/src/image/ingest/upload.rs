//! The state machine of one upload at its ingest: its replicas, their progress, and the replies to its sender.
//!
//! ```text
//!   Begin --> Receiving <--- all holders have said what they have --- Resuming <-- Begin that resumes
//!                 |  '------------------- Begin again ----------------->  |
//!                 '--------> Withdrawn: it can never be accepted <--------'
//! ```

use std::time::Duration;

use proto::client::{Begin, ChunkHead, ClientReply};
use proto::discards::DiscardReason;
use proto::ids::{CoreAddress, CoreId, NodeId, ObjectId, RequestId};
use proto::peer::{Intent, Lane, LeaderRequest, PeerMessage};
use proto::refusal::Refusal;
use proto::time::{Timestamp, micros};

use super::bundles::IngestBundle;
use crate::image::backlogs::QUEUED_AFTER;
use crate::image::batches::IntentBatcher;
use crate::image::core_redirects::CoreRedirects;
use crate::image::hedged_writes::HedgePolicy;
use crate::image::placement::{HolderSelector, ImagePlacement};
use crate::image::quotas::QuotaOwner;
use crate::image::store::layout::chunk_length;
use crate::io::context::Context;
use crate::io::events::{Body, ConnId, Now};
use crate::io::lanes::Suspicion;
use crate::io::limits::{
    DISPLACED_MAX, HEDGE_FACTOR, INTENT_TTL, QUIET_PROGRESS_INTERVAL, REQUEST_RETRY, RETRANSMIT_TIMEOUT, STALL_TIMEOUT,
};
use crate::io::mutant::Mutant;
use crate::io::replies::Rejection;
use crate::io::requests::LeaderCallPurpose;

/// The state of one image, from its first chunk to its acceptance.
#[derive(Debug)]
pub(super) struct IngestUpload {
    pub quota_owner: QuotaOwner,
    pub conn: ConnId,
    /// Earlier connections that announced the same image, newest first. They are told its outcome, too.
    pub displaced: Vec<ConnId>,
    pub begin: Begin,
    /// The intent or withdrawal that is open at the leader.
    pub request: RequestId,
    pub started_at: Timestamp,
    /// Since when it is the client's turn to send.
    pub sender_turn_since: Timestamp,
    /// When the upload began, or last retransmitted.
    pub retransmitted_at: Timestamp,
    /// The last tick at which it was not at the front of its connection.
    pub quiet_at: Option<Timestamp>,
    phase: UploadPhase,
    placement: ImagePlacement,
    replicas: Vec<Replica>,
    /// Cores without space, on nodes that may have some.
    full_cores: Vec<CoreAddress>,
    /// What the client has sent in order.
    received_end: u64,
    /// What the client was told is stored.
    reported_end: u64,
    /// When the client was last sent a `Progress`.
    reported_at: Timestamp,
    /// Its holders report here, and not to the leader.
    is_batched: bool,
    /// The slow replica that a hedged write replaced. It may still finish first.
    hedged: Option<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UploadPhase {
    /// Chunks pass to the holders. After the last one it waits for the leader.
    Receiving,
    /// The client waits to hear from where to send. A holder may have told at which node the upload began.
    Resuming { first_ingest: Option<NodeId> },
    /// The leader was asked to refuse it. It has no holders, and this phase is its last.
    Withdrawn,
}

/// What a holder says in `PeerMessage::StoreProgress`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoreProgress {
    pub stored_end: u64,
    pub is_whole: bool,
    pub first_ingest: Option<NodeId>,
}

/// The progress of an upload at one replica.
#[derive(Debug)]
struct Replica {
    address: CoreAddress,
    /// The core that placement chose. Another core of its node may stand in for it.
    planned: CoreAddress,
    stored_end: u64,
    /// The last message to or from it. Drives retransmission.
    last_activity: Timestamp,
    /// Set while a progress query is unanswered.
    queried_at: Option<Timestamp>,
    /// Since when it lacks bytes that were sent, and has confirmed none.
    unconfirmed_since: Timestamp,
    /// A replica that was queried reports when all bytes are on its disk.
    was_queried: bool,
    /// When it reported the whole image as durable.
    completed_at: Option<Timestamp>,
}

impl Replica {
    fn new(address: CoreAddress, now: Timestamp) -> Replica {
        Replica {
            address,
            planned: address,
            stored_end: 0,
            last_activity: now,
            queried_at: None,
            unconfirmed_since: now,
            was_queried: false,
            completed_at: None,
        }
    }

    /// How long this replica has been awaited since `since`, without the time in which bytes were moving towards it.
    fn waited(&self, cx: &Context<'_>, since: Timestamp) -> Duration {
        cx.lanes.waited(self.address, Lane::Store, since, cx.now)
    }

    fn is_inactive(&self, now: Now) -> bool {
        now.mono >= self.last_activity + RETRANSMIT_TIMEOUT
    }
}

impl IngestUpload {
    /// Creates an upload without holders. Its `request` to the leader is deferred.
    pub fn new(
        conn: ConnId,
        quota_owner: QuotaOwner,
        begin: Begin,
        placement: ImagePlacement,
        request: RequestId,
        started_at: Timestamp,
        is_batched: bool,
    ) -> IngestUpload {
        IngestUpload {
            conn,
            quota_owner,
            displaced: Vec::new(),
            request,
            started_at,
            sender_turn_since: started_at,
            retransmitted_at: started_at,
            quiet_at: None,
            phase: UploadPhase::Receiving,
            placement,
            replicas: Vec::new(),
            full_cores: Vec::new(),
            received_end: if begin.reuses_input { begin.fingerprint.length } else { 0 },
            reported_end: 0,
            reported_at: started_at,
            is_batched,
            hedged: None,
            begin,
        }
    }

    /// Creates the upload of an image whose bundle dissolves. Its bytes count as sent to the bundle's holders.
    pub fn from_bundle(
        cx: &mut Context<'_>,
        bundle: &IngestBundle,
        begin: Begin,
        placement: ImagePlacement,
        request: RequestId,
    ) -> IngestUpload {
        let IngestBundle { conn, quota_owner, started_at, .. } = *bundle;
        defer_intent(cx, &begin, request, started_at);
        let replicas = bundle.replicas.iter();
        let replicas = replicas.map(|sent| Replica { planned: sent.planned, ..Replica::new(sent.address, started_at) });
        IngestUpload {
            replicas: replicas.collect(),
            received_end: begin.fingerprint.length,
            ..IngestUpload::new(conn, quota_owner, begin, placement, request, started_at, true)
        }
    }

    /// Chooses the first holders, and sends the intent unless the upload is batched.
    pub fn start(&mut self, cx: &mut Context<'_>, redirects: &CoreRedirects) {
        if !self.is_batched {
            self.send_intent(cx);
        }
        self.add_replicas(cx);
        for replica in &mut self.replicas {
            replica.address = redirects.resolve(replica.planned);
        }
        if self.begin.resumes {
            self.resume(cx);
        }
    }

    /// The same image is announced again, perhaps on another connection.
    pub fn on_begin_again(&mut self, cx: &mut Context<'_>, conn: ConnId, quota_owner: QuotaOwner, begin: Begin) {
        self.displaced.retain(|other| *other != conn && self.begin.key == begin.key);
        if self.conn != conn && self.begin.key == begin.key {
            self.displaced.insert(0, self.conn);
            self.displaced.truncate(DISPLACED_MAX);
        }
        self.conn = conn;
        self.quota_owner = quota_owner;
        self.begin = begin;
        self.sender_turn_since = cx.now.mono;
        if self.phase == UploadPhase::Withdrawn {
            return; // The answer will come.
        }
        cx.requests.forget(self.request);
        self.request = open_intent(cx, &self.begin);
        self.is_batched = false;
        self.retransmitted_at = cx.now.mono;
        self.send_intent(cx);
        self.resume(cx);
    }

    /// Passes a chunk to the holders. One that is out of order is dropped: the client was or will be told where to
    /// continue.
    pub fn on_chunk(&mut self, cx: &mut Context<'_>, ChunkHead { image, offset, .. }: ChunkHead, body: Body) {
        let fingerprint = self.begin.fingerprint;
        if offset != self.received_end || u64::from(body.length) != chunk_length(fingerprint.length, offset) {
            return cx.discard(DiscardReason::OutOfOrder);
        }
        self.received_end += u64::from(body.length);
        self.sender_turn_since = cx.now.mono;
        let is_batched = self.is_batched;
        let is_outbound = self.placement.is_outbound(&self.begin);
        for replica in &mut self.replicas {
            replica.last_activity = cx.now.mono;
            if replica.stored_end >= offset {
                replica.unconfirmed_since = cx.now.mono;
            }
            let message = PeerMessage::Store { image, fingerprint, offset, crc32: body.crc32, is_outbound, is_batched };
            cx.send_body(Lane::Store, replica.address, message, body);
        }
        if self.is_sent() && self.is_intent_expiring(cx) {
            cx.requests.retransmit(cx.me, cx.now, self.request, cx.out);
        }
    }

    /// A holder says how much it has.
    pub fn on_store_progress(
        &mut self,
        cx: &mut Context<'_>,
        from: CoreAddress,
        StoreProgress { stored_end, is_whole, first_ingest }: StoreProgress,
    ) {
        // The image is late, or was here before and may be decided.
        self.send_intent(cx);
        let Some(replica) = self.replicas.iter_mut().find(|replica| replica.address == from) else {
            return cx.discard(DiscardReason::Outdated);
        };
        let is_reply = replica.queried_at.take().is_some();
        if !is_reply || stored_end > replica.stored_end || is_whole && replica.completed_at.is_none() {
            cx.lanes.on_advanced(from, self.started_at);
        }
        replica.completed_at = if is_whole { Some(replica.completed_at.unwrap_or(cx.now.mono)) } else { None };
        replica.last_activity = cx.now.mono;
        if stored_end > replica.stored_end {
            replica.unconfirmed_since = cx.now.mono;
        }
        replica.stored_end = if is_reply { stored_end } else { replica.stored_end.max(stored_end) };
        // On a long or slow path, an answer may be older than the last chunks that were sent.
        let is_overdue = is_reply && replica.waited(cx, replica.unconfirmed_since) >= RETRANSMIT_TIMEOUT;
        if let UploadPhase::Resuming { first_ingest: known } = &mut self.phase {
            *known = known.or(first_ingest.filter(|_| stored_end > 0));
            if self.replicas.iter().all(|replica| replica.queried_at.is_none()) {
                match known.take().and_then(|first_ingest| self.first_holder(cx, first_ingest)) {
                    Some((position, address)) => self.set_replica(cx, position, Replica::new(address, cx.now.mono)),
                    None => self.rewind(cx),
                }
            }
        } else if is_overdue && stored_end < self.received_end {
            self.rewind(cx); // What was sent got lost.
        }
        self.report_progress(cx);
    }

    /// A holder will not store the bytes, and may name another core of its node that has space. Returns the refusal
    /// with which the upload ends here, if it does.
    pub fn on_refused(
        &mut self,
        cx: &mut Context<'_>,
        from: CoreAddress,
        refusal: Refusal,
        text: String,
        other_core: Option<CoreId>,
        redirects: &mut CoreRedirects,
    ) -> Option<Rejection> {
        let Some(position) = self.replicas.iter().position(|replica| replica.address == from) else {
            cx.discard(DiscardReason::Outdated);
            return None;
        };
        match refusal {
            Refusal::DifferentBytes => self.withdraw(cx, refusal, text),
            Refusal::NoSpace
                if let Some(core) = other_core
                    && self.try_core(cx, position, core) =>
            {
                redirects.add(self.replicas[position].planned, core, cx.now);
            }
            Refusal::NoSpace => {
                self.placement.full.push(from.node);
                let is_untried = self.selector(cx).next_untried().is_some();
                if self.replace(cx, position) {
                    return None;
                }
                if is_untried {
                    // "No space" would be final, and evict history.
                    return Some(Rejection::new(Refusal::Busy, "a node that may have room is not ready; try again"));
                }
                let text = format!("no node has room for another copy ({text}); free space or add disks");
                self.withdraw(cx, refusal, text);
            }
            _ if self.replace(cx, position) => {}
            _ => return Some(Rejection::new(refusal, text)),
        }
        None
    }

    /// Records each holder's latency for the hedge policy, now that the image is accepted.
    pub fn on_accepted(&self, cx: &mut Context<'_>, hedging: &mut HedgePolicy) {
        for replica in &self.replicas {
            hedging.on_accepted(replica.address.node, cx.now.mono - self.sender_turn_since);
            cx.lanes.on_finished(replica.address.node, cx.now);
            cx.lanes.on_advanced(replica.address, self.started_at);
        }
        if let Some(node) = self.hedged {
            // So a holder that stays late, as behind a congested uplink, does not have every image written once more.
            hedging.on_accepted(node, cx.now.mono - self.started_at);
        }
    }

    /// Tells the outcome. Otherwise a displaced connection would wait for seconds before it asks again.
    pub fn finish(self, cx: &mut Context<'_>, outcome: ClientReply) {
        for conn in self.displaced {
            cx.reply(conn, outcome.clone());
        }
        cx.reply(self.conn, outcome);
    }

    /// The image can never be accepted: that becomes a record, and its answer goes to the client. What still arrives is
    /// dropped: holders would refuse it again, and the client would be sent back again, until the record is applied.
    pub fn withdraw(&mut self, cx: &mut Context<'_>, refusal: Refusal, text: String) {
        self.enter(UploadPhase::Withdrawn);
        self.replicas.clear();
        cx.requests.forget(self.request);
        let Begin { image, low_water, fingerprint, .. } = self.begin;
        let body = LeaderRequest::Withdraw { image, low_water, fingerprint, refusal, text, key: Some(self.begin.key) };
        self.request =
            cx.requests.submit(cx.me, cx.now, LeaderCallPurpose::Image(ObjectId { image, fingerprint }), body, cx.out);
    }

    /// Asks the leader now, if that was left to a batch.
    pub fn send_intent(&self, cx: &mut Context<'_>) {
        cx.requests.send_deferred(cx.me, cx.now, self.request, cx.out);
    }

    /// Adds replicas until there are as many as acceptance needs.
    pub fn add_replicas(&mut self, cx: &Context<'_>) {
        let needs_none = self.phase == UploadPhase::Withdrawn || self.begin.reuses_input;
        let copies = if needs_none { 0 } else { usize::from(cx.view.copies) };
        if self.replicas.len() < copies {
            let found = self.selector(cx).select(copies);
            self.replicas.extend(found.into_iter().map(|address| Replica::new(address, cx.now.mono)));
        }
    }

    /// Another node takes the copy of one that is down or cannot be reached. Returns whether one did.
    pub fn on_node_unavailable(&mut self, cx: &mut Context<'_>, node: NodeId) -> bool {
        self.position_of(node).is_some_and(|position| self.replace(cx, position))
    }

    /// A node does not answer, and what waited for it is dropped. If no other node takes its copy, it gets another try.
    pub fn on_node_unresponsive(&mut self, cx: &mut Context<'_>, node: NodeId) {
        let Some(position) = self.position_of(node) else { return };
        let replica = &mut self.replicas[position];
        if replica.completed_at.is_none() || replica.queried_at.is_some() {
            replica.queried_at = replica.queried_at.map(|_| cx.now.mono);
            self.replace(cx, position);
        }
    }

    /// Resends the request to the leader, and queries the inactive replicas.
    pub fn retransmit(&mut self, cx: &mut Context<'_>) {
        self.retransmitted_at = cx.now.mono;
        cx.requests.retransmit(cx.me, cx.now, self.request, cx.out);
        let is_slow = |replica: &Replica| {
            replica.is_inactive(cx.now) && replica.waited(cx, replica.unconfirmed_since) < RETRANSMIT_TIMEOUT
        };
        if self.replicas.iter().any(is_slow) {
            self.send_progress(cx);
        }
        for position in 0..self.replicas.len() {
            if self.replicas[position].is_inactive(cx.now) {
                self.query(cx, position);
            }
        }
    }

    /// Sends a `Progress` as a keep-alive. Otherwise the sender of a queued upload would take the silence for a loss.
    pub fn keep_sender_alive(&mut self, cx: &mut Context<'_>) {
        let last_activity = self.retransmitted_at.max(self.reported_at).max(self.sender_turn_since);
        if self.phase != UploadPhase::Withdrawn && cx.now.mono >= last_activity + QUIET_PROGRESS_INTERVAL {
            self.send_progress(cx);
        }
    }

    /// Unless it is asked, a holder of a lone small image reports only to the leader. This node would then seem to be
    /// behind whenever the other holder is.
    pub fn query_local_replica(&mut self, cx: &mut Context<'_>) {
        let is_unreported = |replica: &Replica| {
            replica.address.node == cx.me.node && !replica.was_queried && replica.completed_at.is_none()
        };
        if self.is_sent()
            && !self.is_batched
            && cx.now.mono >= self.sender_turn_since + QUEUED_AFTER / 2
            && let Some(position) = self.replicas.iter().position(is_unreported)
        {
            self.query(cx, position);
        }
    }

    /// Hedges the write to a holder if the image waits for it alone, and for far too long.
    pub fn hedge_if_late(&mut self, cx: &mut Context<'_>, hedging: &HedgePolicy) {
        if !self.is_sent() || self.is_resuming() || self.hedged.is_some() {
            return;
        }
        let was_queried = self.replicas.iter().all(|replica| replica.was_queried);
        if !was_queried && self.is_quiet(cx.now) {
            return;
        }
        for position in 0..self.replicas.len() {
            let replica = &self.replicas[position];
            let node = replica.address.node;
            let timeout = hedging.timeout(cx, node, self.sender_turn_since - self.started_at);
            let Some(timeout) = timeout.filter(|_| replica.completed_at.is_none()) else { continue };
            let waited = replica
                .waited(cx, hedging.counted_from(cx, node, self.sender_turn_since.max(replica.unconfirmed_since)));
            if HEDGE_FACTOR * waited >= timeout && !was_queried {
                for position in 0..self.replicas.len() {
                    self.query(cx, position);
                }
                return;
            }
            let is_far_ahead = |other: &Replica| {
                other
                    .completed_at
                    .is_some_and(|completed_at| HEDGE_FACTOR * (completed_at - self.sender_turn_since) <= waited)
                    || Mutant::HedgeAmongEquals.is_planted()
            };
            let others = self.replicas.iter().filter(|other| other.address.node != node);
            if waited < timeout || !others.clone().all(is_far_ahead) {
                continue;
            }
            let others: Vec<NodeId> = others.map(|other| other.address.node).collect();
            let Some(hedge) = self.selector(cx).next_fast(&others) else { continue };
            tracing::debug!(image = %self.begin.image, %node, rival = %hedge, waited_us = micros(waited), "a late holder gets a rival");
            cx.lanes.on_hedged(node, cx.now);
            self.replicas[position] = Replica::new(hedge, cx.now.mono);
            self.hedged = Some(node);
            return self.rewind(cx);
        }
    }

    /// Whether the client has sent all bytes.
    pub fn is_sent(&self) -> bool {
        self.received_end == self.begin.fingerprint.length
    }

    /// Whether its holders report here.
    pub fn is_batched(&self) -> bool {
        self.is_batched
    }

    /// Whether it waits for bytes of the client.
    pub fn is_senders_turn(&self) -> bool {
        !self.is_resuming() && !self.is_sent()
    }

    /// Whether the upload has been queued behind others of its connection within the last `RETRANSMIT_TIMEOUT`.
    pub fn is_quiet(&self, now: Now) -> bool {
        self.quiet_at.is_some_and(|quiet_at| now.mono < quiet_at + RETRANSMIT_TIMEOUT)
    }

    /// Whether the leader or a holder has said nothing for so long that a message may have been lost.
    pub fn is_overdue(&self, cx: &Context<'_>) -> bool {
        self.replicas.iter().any(|replica| replica.is_inactive(cx.now))
            || cx.requests.age(cx.now, self.request) >= REQUEST_RETRY
    }

    /// Whether its bytes probably still queue on their way to a holder, behind others that are moving.
    pub fn is_behind_backlog(&self, cx: &Context<'_>) -> bool {
        let is_queued = |replica: &Replica| {
            replica.completed_at.is_none() && cx.lanes.is_moving(replica.address, Lane::Store, cx.now)
        };
        self.is_sent() && self.replicas.iter().any(is_queued)
    }

    /// Whether the leader was asked so long ago that it forgets the request, or is about to.
    pub fn is_intent_expiring(&self, cx: &Context<'_>) -> bool {
        cx.requests.age(cx.now, self.request) + REQUEST_RETRY >= INTENT_TTL && !cx.requests.is_deferred(self.request)
    }

    /// Whether an accepted upload probably lost a message: its queries were all answered before the acceptance. Had it
    /// only been queued, the answers would still be behind it.
    pub fn needed_retransmission(&self) -> bool {
        let has_queried =
            self.retransmitted_at > self.started_at || self.replicas.iter().any(|replica| replica.was_queried);
        has_queried && self.replicas.iter().all(|replica| replica.queried_at.is_none())
    }

    /// The bytes that the client has uploaded.
    pub fn bytes(&self) -> u64 {
        if self.begin.reuses_input { 0 } else { self.received_end }
    }

    /// The end of the prefix that all holders have.
    pub fn stored_end(&self) -> u64 {
        self.replicas.iter().map(|replica| replica.stored_end).min().unwrap_or(0)
    }

    pub fn holders(&self) -> impl Iterator<Item = CoreAddress> {
        self.replicas.iter().map(|replica| replica.address)
    }

    /// The holders with an unanswered query, and when it was sent.
    pub fn queries(&self) -> impl Iterator<Item = (CoreAddress, Timestamp)> {
        self.replicas.iter().filter_map(|replica| Some((replica.address, replica.queried_at?)))
    }

    /// The holders whose query has been unanswered for `STALL_TIMEOUT`, while their lanes made no progress.
    pub fn unresponsive_holders(&self, cx: &Context<'_>) -> impl Iterator<Item = NodeId> {
        let is_silent = |&(at, queried_at): &(CoreAddress, Timestamp)| {
            cx.lanes.waited(at, Lane::Store, queried_at, cx.now) >= STALL_TIMEOUT
        };
        self.queries().filter(is_silent).map(|(at, _)| at.node)
    }

    /// The holders that have not reported it whole.
    pub fn late_holders(&self, batcher: &IntentBatcher) -> impl Iterator<Item = NodeId> {
        let silent =
            self.replicas.iter().filter(|replica| replica.completed_at.is_none()).map(|replica| replica.address.node);
        silent.filter(move |node| !self.is_batched || batcher.lacks(self.begin.image, *node))
    }

    /// Whether a leader and all holders are up.
    pub fn are_nodes_up(&self, cx: &Context<'_>) -> bool {
        let has_enough = self.begin.reuses_input || self.replicas.len() >= usize::from(cx.view.copies);
        cx.view.has_leader && has_enough && self.holders().all(|holder| cx.is_up(holder.node))
    }

    /// Whether it waits for a holder or the leader, and not for its sender.
    pub fn waits_for_cluster(&self) -> bool {
        if self.is_resuming() || self.replicas.iter().any(|replica| replica.stored_end < self.received_end) {
            return true;
        }
        // Otherwise the sender may still owe an earlier image.
        self.is_sent() && self.begin.after.is_none() && self.begin.image.sequence <= self.begin.low_water
    }

    fn is_resuming(&self) -> bool {
        matches!(self.phase, UploadPhase::Resuming { .. })
    }

    fn enter(&mut self, phase: UploadPhase) {
        assert!(self.phase != UploadPhase::Withdrawn, "a withdrawn upload becomes {phase:?}");
        self.phase = phase;
    }

    fn position_of(&self, node: NodeId) -> Option<usize> {
        self.holders().position(|holder| holder.node == node)
    }

    fn selector<'a, 'c>(&'a self, cx: &'a Context<'c>) -> HolderSelector<'a, 'c> {
        let nodes = self.holders().map(|holder| holder.node).collect();
        HolderSelector { cx, begin: &self.begin, placement: &self.placement, nodes }
    }

    /// Called when all replicas have answered. If only some have bytes, another copy may lie where the upload began.
    /// Returns the position of a replica without bytes, and the core that should take its place.
    fn first_holder(&self, cx: &Context<'_>, first_ingest: NodeId) -> Option<(usize, CoreAddress)> {
        let position = self.replicas.iter().rposition(|replica| replica.stored_end == 0)?;
        Some((position, self.selector(cx).first_holder(first_ingest, self.replicas[position].address.node)?))
    }

    /// Puts another node in the place of one that failed. Returns whether there is one.
    fn replace(&mut self, cx: &mut Context<'_>, position: usize) -> bool {
        let lost = self.replicas[position].address.node;
        if !self.placement.full.contains(&lost) {
            cx.lanes.suspect(lost, Suspicion::Unavailable, cx.now);
        }
        let Some(address) = self.selector(cx).next_holder() else {
            // The next attempt may try the nodes that had no space again.
            self.placement.full.clear();
            self.full_cores.clear();
            return false;
        };
        self.set_replica(cx, position, Replica::new(address, cx.now.mono));
        true
    }

    /// Puts another core of the same node in the place of one without space. Returns false if that one was tried
    /// already.
    fn try_core(&mut self, cx: &mut Context<'_>, position: usize, core: CoreId) -> bool {
        let Replica { address, planned, .. } = self.replicas[position];
        let other = CoreAddress { core, ..address };
        self.full_cores.push(address);
        let exists = cx.view.ring.member(address.node).is_some_and(|member| core.0 < member.cores);
        if !exists || self.full_cores.contains(&other) {
            return false;
        }
        self.set_replica(cx, position, Replica { planned, ..Replica::new(other, cx.now.mono) });
        true
    }

    fn set_replica(&mut self, cx: &mut Context<'_>, position: usize, replica: Replica) {
        self.replicas[position] = replica;
        if self.is_resuming() {
            self.query(cx, position);
        } else if self.received_end > 0 {
            self.rewind(cx);
        }
    }

    /// Asks all holders from where the client is to continue.
    fn resume(&mut self, cx: &mut Context<'_>) {
        if self.begin.reuses_input {
            let answer = ClientReply::BeginReply { image: self.begin.image, resume_from: self.received_end };
            return cx.reply(self.conn, answer);
        }
        if !self.is_resuming() {
            self.enter(UploadPhase::Resuming { first_ingest: None });
        }
        for position in 0..self.replicas.len() {
            self.query(cx, position);
        }
    }

    fn query(&mut self, cx: &mut Context<'_>, position: usize) {
        let Begin { image, fingerprint, .. } = self.begin;
        let replica = &mut self.replicas[position];
        replica.queried_at.get_or_insert(cx.now.mono);
        replica.was_queried = true;
        replica.last_activity = cx.now.mono;
        // On the lane of the chunks, so that the answer counts those that were sent before.
        cx.send_on(Lane::Store, replica.address, PeerMessage::StoreQuery { image, fingerprint });
    }

    /// Tells the client from where to send.
    fn rewind(&mut self, cx: &mut Context<'_>) {
        self.enter(UploadPhase::Receiving);
        for replica in &mut self.replicas {
            replica.unconfirmed_since = cx.now.mono;
        }
        self.received_end = self.stored_end();
        self.sender_turn_since = cx.now.mono;
        cx.reply(self.conn, ClientReply::BeginReply { image: self.begin.image, resume_from: self.received_end });
    }

    fn report_progress(&mut self, cx: &mut Context<'_>) {
        let stored_end = self.stored_end();
        if stored_end > self.reported_end {
            // The client goes on after what it is told is stored.
            self.reported_end = stored_end;
            self.received_end = self.received_end.max(stored_end);
            self.send_progress(cx);
        }
    }

    /// Tells the client how much is durable. Without such news, it would begin again and send everything twice.
    fn send_progress(&mut self, cx: &mut Context<'_>) {
        self.reported_at = cx.now.mono;
        cx.reply(self.conn, ClientReply::Progress { image: self.begin.image, durable_end: self.stored_end() });
    }
}

/// Opens the request for an image.
pub(super) fn open_intent(cx: &mut Context<'_>, begin: &Begin) -> RequestId {
    let request = cx.requests.next_id();
    defer_intent(cx, begin, request, cx.now.mono);
    request
}

fn defer_intent(cx: &mut Context<'_>, begin: &Begin, request: RequestId, opened_at: Timestamp) {
    let purpose = LeaderCallPurpose::Image(ObjectId { image: begin.image, fingerprint: begin.fingerprint });
    cx.requests.defer_as(request, opened_at, purpose, LeaderRequest::Intent(Intent::from_begin(begin)));
}
