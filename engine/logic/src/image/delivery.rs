//! The delivery stage: pushes images to the receivers that are connected here, in the order of their inboxes.
//!
//! ```text
//! OpenInbox -> InboxSubscribe (core 0) -> InboxOpened      InboxPull -> InboxEntries (as they come)
//! entry -> Head, then its chunks in order: from memory, from this core's store, else fetched from a holder
//! Ack -> leader (batched: one request under way) -> Acked
//! ```
//! A relay, which sends an outbox to another cluster, is a receiver, too. Only what is committed moves its window.
//! A client that only looks at an image that waits (`PendingPeek`) gets its chunks in the same way, and the next one is
//! read ahead. A receiver without any credit only claims its inbox: it ends the one before it, and gets no images.
//! Bounds: body bytes by the receiver's credit, images not yet acknowledged by `DELIVERY_WINDOW`, chunks read ahead by
//! `READ_AHEAD_CHUNKS`, `READ_AHEAD_BYTES` and `FETCHES_AHEAD_MAX`. A chunk that is not what the log says is never
//! sent: the next holder is asked.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use proto::client::{ClientReply, ImageHead};
use proto::discards::DiscardReason;
use proto::ids::{CoreAddress, CoreId, Holder, ImageId, InboxId, InboxSeq, LogIndex, NodeId, ObjectId, RequestId};
use proto::inboxes::PlacedImage;
use proto::limits::{ACKS_MAX, BLOCK_BYTES, CHUNK_BYTES_MAX};
use proto::links::is_outbox;
use proto::peer::{Lane, LeaderReply, LeaderRequest, PeerMessage};
use proto::refusal::Refusal;
use proto::remedies;
use proto::time::Timestamp;

use crate::image::holder::HolderStage;
use crate::image::quotas::QuotaOwner;
use crate::image::store::chunks::{FetchRequest, ReadPurpose};
use crate::image::store::layout::chunk_length;
use crate::io::context::Context;
use crate::io::events::{Body, ConnId, CoreNote, Effect, InboxEntry, PeekedChunk};
use crate::io::limits::{
    ACK_BATCH_IMAGES, ACK_INTERVAL, ACK_RETRY, DELIVERING_BYTES_MAX, DELIVERING_SHARE_MIN, DELIVERY_WINDOW,
    FETCH_RETRY, FETCH_TIMEOUT, FETCHES_AHEAD_MAX, FETCHES_MAX, HOME_CHECKS_MAX, PEEKS_MAX, PEEKS_PER_CLIENT_MAX,
    READ_AHEAD_BYTES, READ_AHEAD_CHUNKS, RECEIVER_SILENCE, RELAY_WINDOW,
};
use crate::io::mutant::Mutant;
use crate::io::queues::{ReceiverSample, SAMPLED_RECEIVERS_MAX};
use crate::io::requests::{LeaderCallPurpose, RequestOutcome};
use crate::io::stalls::StallDetector;

const SUPERSEDED_TEXT: &str = "a newer session of this inbox took over";

/// The receivers connected to this core.
#[derive(Debug, Default)]
pub(crate) struct DeliveryStage {
    sessions: BTreeMap<ConnId, ReceiverSession>,
    /// The newest session of each receiver.
    by_name: BTreeMap<String, ConnId>,
    pending: PendingChunks,
    /// Acknowledgements that the next request to the leader will carry.
    acks: BTreeMap<InboxId, InboxSeq>,
    is_ack_pending: bool,
    /// The earliest time for that request. Delayed after each request and each refusal.
    next_ack_at: Timestamp,
    /// How many receivers are still to be checked for a new home, since the ring changed.
    homes_unchecked: usize,
    /// That check continues after this connection.
    last_checked: ConnId,
    stalls: StallDetector<DeliveryWait>,
}

/// What a stalled delivery is waiting for.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DeliveryWait {
    Inbox(String),
    Bytes(ImageId),
    Acks,
}

/// One receiver.
#[derive(Debug, Default)]
struct ReceiverSession {
    name: String,
    /// Set once core 0 has answered the subscription.
    inbox: Option<InboxId>,
    /// The images still to send, in order. The first may be partly sent.
    entries: VecDeque<InboxEntry>,
    /// The last entry received from core 0.
    pulled: InboxSeq,
    is_pulling: bool,
    /// The last entry that the receiver has acknowledged.
    acked: InboxSeq,
    /// Body bytes permitted in all.
    credit: u64,
    /// The initial credit. The receiver granted the rest as it consumed bytes.
    first_credit: u64,
    /// Where a partly received image continues.
    resume: ResumePoint,
    /// Body bytes sent in all.
    sent_bytes: u64,
    /// Whether the `Head` of the first entry was sent.
    is_head_sent: bool,
    /// Bytes of the first entry that were sent.
    sent_end: u64,
    /// Set while the session backs off because no holder could supply the next chunk.
    paused_until: Option<Timestamp>,
    /// The last message from the receiver.
    heard_at: Timestamp,
    /// Core 0 was told that the receiver has fallen silent.
    is_silent: bool,
}

/// An image that a receiver has in part, and the first byte that it lacks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResumePoint {
    pub seq: InboxSeq,
    pub offset: u64,
}

/// Names a chunk by the offset of its first byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChunkKey {
    pub object: ObjectId,
    pub offset: u64,
}

/// Chunks on their way into the cache, each once for all who wait for it.
#[derive(Debug, Default)]
struct PendingChunks {
    chunks: BTreeMap<ChunkKey, PendingChunk>,
    /// The unanswered fetches from other holders.
    fetches: BTreeMap<RequestId, ChunkKey>,
    last_fetch: u64,
    /// No image is prefetched while this many fetches are in flight. A busy holder halves it, and each tick adds one.
    ahead_max: usize,
}

/// A chunk that is being read here or fetched from another holder.
#[derive(Debug)]
struct PendingChunk {
    /// Sessions that wait for it.
    conns: Vec<ConnId>,
    peeks: Vec<PendingPeek>,
    /// The record of its image.
    index: LogIndex,
    /// The other holders, in the order in which they are asked.
    holders: Vec<CoreAddress>,
    /// How many of `holders` have been asked.
    tried: usize,
    requested_at: Timestamp,
    /// A holder has it, but had too many other reads.
    was_busy: bool,
}

/// A client that waits to read a chunk without receiving its image.
#[derive(Debug)]
struct PendingPeek {
    conn: ConnId,
    quota_owner: QuotaOwner,
    request: RequestId,
    placed: PlacedImage,
}

impl DeliveryStage {
    /// Fetches are numbered from a random start, so that bytes sent to an earlier process match no request.
    pub fn new(entropy: u64) -> DeliveryStage {
        let pending =
            PendingChunks { last_fetch: entropy >> 1, ahead_max: FETCHES_AHEAD_MAX, ..PendingChunks::default() };
        DeliveryStage { pending, ..DeliveryStage::default() }
    }

    /// A receiver wants its inbox.
    pub fn on_open(&mut self, cx: &mut Context<'_>, conn: ConnId, name: String, credit: u64, resume: ResumePoint) {
        if self.sessions.contains_key(&conn) {
            return cx.disconnect(conn, Refusal::BadRequest, "a connection opens one inbox");
        }
        if !is_home_here(cx, &name) {
            return redirect_home(cx, conn, &name);
        }
        if let Some(older) = self.by_name.insert(name.clone(), conn) {
            cx.disconnect(older, Refusal::Superseded, SUPERSEDED_TEXT);
        }
        cx.notify(CoreId(0), CoreNote::InboxSubscribe { name: name.clone(), conn });
        self.sessions.insert(
            conn,
            ReceiverSession {
                name,
                credit,
                first_credit: credit,
                resume,
                heard_at: cx.now.mono,
                ..ReceiverSession::default()
            },
        );
    }

    /// Any message has come from a client, which may be a receiver.
    pub fn on_message(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        let Some(session) = self.sessions.get_mut(&conn) else { return };
        session.heard_at = cx.now.mono;
        if std::mem::take(&mut session.is_silent) {
            cx.notify(CoreId(0), CoreNote::InboxSilence { conn, is_silent: false });
        }
    }

    /// Handles core 0's answer to a subscription: opens the inbox, or disconnects the receiver.
    pub fn on_subscribed(&mut self, cx: &mut Context<'_>, conn: ConnId, result: Result<(InboxId, InboxSeq), Refusal>) {
        let Some(session) = self.sessions.get_mut(&conn) else { return cx.discard(DiscardReason::ClientGone) };
        self.stalls.clear(&DeliveryWait::Inbox(session.name.clone()));
        match result {
            Ok((inbox, acked_upto)) => {
                session.inbox = Some(inbox);
                session.pulled = acked_upto;
                session.acked = acked_upto;
                cx.reply(conn, ClientReply::InboxOpened { inbox, acked_upto });
                session.pull(cx, conn);
            }
            Err(refusal) => {
                let name = &session.name;
                let text = match refusal {
                    Refusal::UnknownReceiver => format!("receiver '{name}' is not registered; register it first"),
                    Refusal::BadRequest => remedies::subscription_to_pool(name),
                    Refusal::Superseded => SUPERSEDED_TEXT.to_owned(),
                    _ => format!("the inbox of '{name}' cannot be opened yet: this node hears no leader; try again"),
                };
                cx.disconnect(conn, refusal, &text);
            }
        }
    }

    /// Images up to there were deleted, or acknowledged on another connection. A receiver that was to get one of them
    /// opens its inbox again.
    pub fn on_dropped(&mut self, cx: &mut Context<'_>, conn: ConnId, upto: InboxSeq) {
        let session = self.sessions.get(&conn);
        // A relay may have sent some of them, and must learn that they count as decided.
        let concerns = |session: &ReceiverSession| {
            is_outbox(&session.name) || session.entries.front().map_or(session.pulled < upto, |next| next.seq <= upto)
        };
        if session.is_some_and(|session| !session.only_claims() && concerns(session)) {
            force_reopen(cx, conn);
        }
    }

    /// Queues the inbox entries that core 0 has sent.
    pub fn on_entries(
        &mut self,
        cx: &mut Context<'_>,
        holder: &mut HolderStage,
        conn: ConnId,
        entries: Vec<InboxEntry>,
    ) {
        let Some(session) = self.sessions.get_mut(&conn) else { return cx.discard(DiscardReason::ClientGone) };
        session.is_pulling = false;
        if entries.first().is_some_and(|first| first.seq.0 > session.pulled.0 + 1) {
            return force_reopen(cx, conn);
        }
        for entry in entries {
            assert_eq!(entry.seq.0, session.pulled.0 + 1, "an inbox has no gaps");
            session.pulled = entry.seq;
            session.entries.push_back(entry);
        }
        if Mutant::OutOfOrder.is_planted() && !session.is_head_sent {
            session.entries.make_contiguous().sort_by_key(|entry| entry.fingerprint.length);
        }
        self.push(cx, holder, conn);
    }

    /// The receiver permits more bytes.
    pub fn on_credit(&mut self, cx: &mut Context<'_>, holder: &mut HolderStage, conn: ConnId, credit: u64) {
        let Some(session) = self.sessions.get_mut(&conn) else { return };
        session.credit = session.credit.max(credit);
        self.push(cx, holder, conn);
    }

    /// The receiver has everything up to `upto` durably.
    pub fn on_ack(
        &mut self,
        cx: &mut Context<'_>,
        holder: &mut HolderStage,
        conn: ConnId,
        inbox: InboxId,
        upto: InboxSeq,
    ) {
        let session = self.sessions.get_mut(&conn).filter(|session| session.inbox == Some(inbox));
        let Some(session) = session else {
            return cx.disconnect(
                conn,
                Refusal::BadRequest,
                "acknowledged an inbox that is not open on this connection",
            );
        };
        // The acknowledgement may be ahead of what was sent here, if an earlier connection delivered the images.
        // Applying the record clamps it.
        if !is_outbox(&session.name) {
            // Commit early: a fast receiver would fill its delivery record before the next commit is due.
            if upto.0 / ACK_BATCH_IMAGES > session.acked.0 / ACK_BATCH_IMAGES {
                self.next_ack_at = Timestamp::ZERO;
            }
            session.acked = session.acked.max(upto);
        } else if Mutant::MarkAheadOfAck.is_planted() {
            cx.reply(conn, ClientReply::Acked { inbox, upto });
        }
        let ack = self.acks.entry(inbox).or_default();
        *ack = (*ack).max(upto);
        self.push(cx, holder, conn);
    }

    /// The leader committed acknowledgements, or not.
    pub fn on_ack_answer(
        &mut self,
        cx: &mut Context<'_>,
        holder: &mut HolderStage,
        asked: LeaderRequest,
        answer: RequestOutcome,
    ) {
        self.is_ack_pending = false;
        let RequestOutcome::Other(LeaderReply::Acked { upto }) = answer else {
            // Refused for now: retry after a delay, together with newer acknowledgements.
            self.next_ack_at = cx.now.mono + ACK_RETRY;
            if let LeaderRequest::Ack { upto } = asked {
                for (inbox, seq) in upto {
                    let ack = self.acks.entry(inbox).or_default();
                    *ack = (*ack).max(seq);
                }
            }
            return;
        };
        self.stalls.clear(&DeliveryWait::Acks);
        let mut relays = Vec::new();
        for (&conn, session) in &mut self.sessions {
            if let Some(&(inbox, upto)) = upto.iter().find(|(inbox, _)| session.inbox == Some(*inbox)) {
                cx.reply(conn, ClientReply::Acked { inbox, upto });
                if is_outbox(&session.name) {
                    session.acked = session.acked.max(upto);
                    relays.push(conn);
                }
            }
        }
        for conn in relays {
            self.push(cx, holder, conn);
        }
    }

    /// A receiver wants to know how far its inbox goes.
    pub fn on_end_query(&mut self, cx: &mut Context<'_>, conn: ConnId, request: RequestId) {
        if self.sessions.contains_key(&conn) {
            self.next_ack_at = Timestamp::ZERO; // It is about to end, and waits for its acknowledgements.
            cx.notify(CoreId(0), CoreNote::InboxEndQuery { conn, request });
        } else {
            cx.disconnect(conn, Refusal::BadRequest, "asked how far an inbox goes that is not open on this connection");
        }
    }

    /// The ring, or whether a leader is heard, changed: receivers that belong elsewhere go there.
    pub fn on_view(&mut self, cx: &mut Context<'_>) {
        self.homes_unchecked = self.sessions.len();
        self.check_homes(cx);
    }

    /// Goes on with the next receivers that may belong elsewhere.
    pub fn check_homes(&mut self, cx: &mut Context<'_>) {
        // A node without a leader must not serve anybody any longer.
        let count = self.homes_unchecked.min(if cx.view.has_leader { HOME_CHECKS_MAX } else { usize::MAX });
        self.homes_unchecked -= count;
        let after = self.sessions.range((Bound::Excluded(self.last_checked), Bound::Unbounded));
        for (&conn, session) in after.chain(&self.sessions).take(count) {
            self.last_checked = conn;
            if !is_home_here(cx, &session.name) {
                redirect_home(cx, conn, &session.name);
            }
        }
        if self.homes_unchecked > 0 {
            cx.notify(cx.me.core, CoreNote::RecheckHomes);
        }
    }

    /// Handles a local read for receivers. If it failed, the chunk is fetched from another holder.
    pub fn on_read(&mut self, cx: &mut Context<'_>, holder: &mut HolderStage, chunk: ChunkKey, body: Option<Body>) {
        match body {
            Some(body) => self.on_bytes(cx, holder, chunk, body),
            None => self.fetch(cx, chunk),
        }
    }

    /// Serves a peek: a read of one chunk that does not consume the image. Returns false if it is refused at once.
    pub fn on_peek(
        &mut self,
        cx: &mut Context<'_>,
        holder: &mut HolderStage,
        conn: ConnId,
        quota_owner: QuotaOwner,
        request: RequestId,
        PeekedChunk { offset, entry, placed, next }: PeekedChunk,
    ) -> bool {
        let cached = holder.chunks.cached(object_of(&entry), offset);
        let fault = if chunk_length(entry.fingerprint.length, offset) == 0 {
            Some((Refusal::BadRequest, "the image has fewer bytes"))
        } else if entry.holders.is_empty() {
            Some((Refusal::Damaged, "no server has the bytes of this image any more"))
        } else if cached.is_none() {
            self.pending.why_full(quota_owner).map(|text| (Refusal::Busy, text))
        } else {
            None
        };
        if let Some((refusal, text)) = fault {
            cx.fail(conn, request, refusal, text);
            return false;
        }
        let peek = PendingPeek { conn, quota_owner, request, placed };
        match cached {
            Some(body) => send_peek(cx, peek, body),
            None => self.pending.request(cx, holder, &entry, offset).peeks.push(peek),
        }
        // Whoever reads an inbox this way asks for one chunk after the other.
        let end = offset + CHUNK_BYTES_MAX as u64;
        let following = if end < entry.fingerprint.length { Some((entry, end)) } else { next.map(|next| (next, 0)) };
        if let Some((entry, offset)) = following
            && self.pending.chunks.len() < PEEKS_PER_CLIENT_MAX
            && !entry.holders.is_empty()
            && holder.chunks.cached(object_of(&entry), offset).is_none()
        {
            self.pending.request(cx, holder, &entry, offset);
        }
        self.fail_exhausted(cx);
        true
    }

    /// Another holder sent a chunk.
    pub fn on_fetched(&mut self, cx: &mut Context<'_>, holder: &mut HolderStage, request: RequestId, body: Body) {
        match self.pending.fetches.remove(&request) {
            Some(chunk) if u64::from(body.length) == chunk_length(chunk.object.fingerprint.length, chunk.offset) => {
                self.on_bytes(cx, holder, chunk, body);
            }
            Some(chunk) => {
                cx.discard_body(DiscardReason::Invalid, body);
                self.fetch(cx, chunk);
            }
            None => cx.discard_body(DiscardReason::Outdated, body),
        }
    }

    /// A holder does not have a chunk: the next one is asked.
    pub fn on_fetch_failed(&mut self, cx: &mut Context<'_>, request: RequestId) {
        match self.pending.fetches.remove(&request) {
            Some(chunk) => self.fetch(cx, chunk),
            None => cx.discard(DiscardReason::Outdated),
        }
    }

    /// A holder has too many reads: the next one is asked, and less is read ahead.
    pub fn on_holder_busy(&mut self, cx: &mut Context<'_>, request: RequestId) {
        if let Some(pending) = self.pending.fetches.get(&request).and_then(|chunk| self.pending.chunks.get_mut(chunk)) {
            pending.was_busy = true;
            self.pending.ahead_max /= 2;
        }
        self.on_fetch_failed(cx, request);
    }

    /// A node is down or cannot be reached: what it was asked for is fetched from the next holder.
    pub fn on_unreachable(&mut self, cx: &mut Context<'_>, node: NodeId) {
        for request in self.pending.expired_fetches(|at, _| at.node == node) {
            self.on_fetch_failed(cx, request);
        }
    }

    /// The nodes with an unanswered fetch.
    pub fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.pending
            .chunks
            .values()
            .filter_map(|pending| Some(pending.holders.get(pending.tried.checked_sub(1)?)?.node))
    }

    /// Notes what receivers wait for. Called every `REPORT_INTERVAL`.
    pub fn check_stalls(&mut self, cx: &Context<'_>) {
        self.stalls.begin_check();
        for (ChunkKey { object, .. }, pending) in &self.pending.chunks {
            pending.watch_for_stall(cx, object.image, &mut self.stalls);
        }
        // Without a leader there are no sessions.
        for session in self.sessions.values().filter(|session| session.inbox.is_none()) {
            self.stalls.observe(DeliveryWait::Inbox(session.name.clone()), 0);
        }
        if self.is_ack_pending && cx.view.has_leader {
            self.stalls.observe(DeliveryWait::Acks, 0);
        }
    }

    /// The receivers that have images to come.
    pub fn sample(&self) -> Vec<ReceiverSample> {
        let share = self.share();
        let is_full = |session: &ReceiverSession, next: &InboxEntry| {
            let chunk = chunk_length(next.fingerprint.length, session.sent_end);
            !session.is_in_window(next) || session.sent_bytes + chunk > session.permitted(share)
        };
        let busy =
            self.sessions.iter().filter(|(_, session)| session.pulled > session.acked && !is_outbox(&session.name));
        let sample = |(&conn, session): (&ConnId, &ReceiverSession)| ReceiverSample {
            conn,
            is_full: session.entries.front().is_some_and(|next| is_full(session, next)),
        };
        busy.take(SAMPLED_RECEIVERS_MAX).map(sample).collect()
    }

    /// How many deliveries make no progress.
    pub fn stalled(&self) -> u64 {
        self.stalls.count()
    }

    /// Whether the receiver of that name has been given images that are not acknowledged.
    pub fn is_busy(&self, name: &str) -> bool {
        let session = self.by_name.get(name).and_then(|conn| self.sessions.get(conn));
        session.is_some_and(|session| session.pulled > session.acked)
    }

    /// Another home asks for a chunk of an image held here.
    pub fn on_fetch(&mut self, cx: &mut Context<'_>, holder: &mut HolderStage, fetch: FetchRequest) {
        let FetchRequest { from: to, request, object, offset } = fetch;
        let image = object.image;
        match holder.slot(object, offset) {
            Some(slot)
                if holder.chunks.drives.is_healthy(&slot)
                    && let Some(body) = holder.chunks.cached(object, offset) =>
            {
                let message = PeerMessage::Fetched { request, image, offset, crc32: body.crc32 };
                cx.send_body(Lane::Fetch, to, message, body);
            }
            Some(slot) if holder.chunks.fetches() < FETCHES_MAX => {
                holder.chunks.read(cx, slot, ReadPurpose::Fetch(fetch));
            }
            Some(_) => cx.send(to, PeerMessage::FetchFailed { request, image, refusal: Refusal::Busy }),
            None => {
                let refusal = holder.why_not_sent(object, offset);
                cx.send(to, PeerMessage::FetchFailed { request, image, refusal });
            }
        }
    }

    /// A chunk for another home was read here.
    pub fn on_fetch_read(&mut self, cx: &mut Context<'_>, fetch: FetchRequest, read: Result<Body, Refusal>) {
        let FetchRequest { from: to, request, object: ObjectId { image, .. }, offset } = fetch;
        let body = match read {
            Ok(body) => body,
            Err(refusal) => {
                return cx.send(to, PeerMessage::FetchFailed { request, image, refusal });
            }
        };
        cx.send_body(Lane::Fetch, to, PeerMessage::Fetched { request, image, offset, crc32: body.crc32 }, body);
        cx.release(body.buf);
    }

    /// Fetches without an answer go to the next holder; receivers that had to wait are served again.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, holder: &mut HolderStage) {
        let now = cx.now.mono;
        self.pending.ahead_max = FETCHES_AHEAD_MAX.min(self.pending.ahead_max + 1);
        let is_late = |at, requested_at| cx.lanes.waited(at, Lane::Fetch, requested_at, cx.now) >= FETCH_TIMEOUT;
        for request in self.pending.expired_fetches(is_late) {
            self.on_fetch_failed(cx, request);
        }
        let mut paused = Vec::new();
        for (&conn, session) in &mut self.sessions {
            if session.paused_until.is_some_and(|until| now >= until) {
                paused.push(conn);
            }
            if !session.is_silent && now >= session.heard_at + RECEIVER_SILENCE {
                session.is_silent = true;
                cx.notify(CoreId(0), CoreNote::InboxSilence { conn, is_silent: true });
            }
        }
        for conn in paused {
            self.sessions.get_mut(&conn).expect("listed above").paused_until = None;
            self.push(cx, holder, conn);
        }
    }

    /// Core 0 says who has the bytes of a record now; `None` if all its receivers acknowledged it.
    pub fn on_holders(
        &mut self,
        cx: &mut Context<'_>,
        holder: &mut HolderStage,
        index: LogIndex,
        holders: Option<&[Holder]>,
    ) {
        let Some(holders) = holders else {
            let waits =
                |session: &ReceiverSession| session.entries.front().is_some_and(|entry| entry.original_record == index);
            let waiting = self.sessions.iter().filter(|(_, session)| waits(session));
            for (&conn, _) in waiting {
                force_reopen(cx, conn);
            }
            return;
        };
        let mut changed = Vec::new();
        for (&conn, session) in &mut self.sessions {
            let known = session.entries.iter_mut().filter(|entry| entry.original_record == index);
            for entry in known.filter(|entry| entry.holders != holders || holders.is_empty()) {
                entry.holders = holders.to_vec();
                session.paused_until = None;
                changed.push(conn);
            }
        }
        for conn in changed {
            self.push(cx, holder, conn);
        }
    }

    /// Asks the leader to commit what was acknowledged meanwhile. A single acknowledgement does not wait; those of a
    /// stream share a record.
    pub fn turn(&mut self, cx: &mut Context<'_>) {
        if cx.now.mono < self.next_ack_at || self.is_ack_pending || self.acks.is_empty() || !cx.requests.has_capacity()
        {
            return;
        }
        self.is_ack_pending = true;
        self.next_ack_at = cx.now.mono + ACK_INTERVAL;
        let upto: Vec<(InboxId, InboxSeq)> =
            self.acks.iter().take(ACKS_MAX).map(|(&inbox, &seq)| (inbox, seq)).collect();
        self.acks.retain(|inbox, _| upto.last().is_some_and(|(last, _)| inbox > last));
        cx.requests.submit(cx.me, cx.now, LeaderCallPurpose::Ack, LeaderRequest::Ack { upto }, cx.out);
    }

    /// Bytes that one receiver may be sent before it has taken some.
    fn share(&self) -> u64 {
        (DELIVERING_BYTES_MAX / self.sessions.len().max(1) as u64).max(DELIVERING_SHARE_MIN)
    }

    /// Sends a receiver what its credit and window allow, and starts reading the next chunks.
    fn push(&mut self, cx: &mut Context<'_>, holder: &mut HolderStage, conn: ConnId) {
        let share = self.share();
        loop {
            let Some(session) = self.sessions.get_mut(&conn) else { return };
            let Some(inbox) = session.inbox else { return };
            let Some(entry) = session.entries.front() else { return session.pull(cx, conn) };
            if session.paused_until.is_some() || !session.is_in_window(entry) {
                return;
            }
            if entry.seq <= session.acked && !session.is_head_sent {
                session.next_entry();
                continue;
            }
            let seq = entry.seq;
            let image = entry.image;
            let length = entry.fingerprint.length;
            let object = object_of(entry);
            let is_damaged = entry.holders.is_empty();
            if !session.is_head_sent || is_damaged {
                session.is_head_sent = true;
                if session.resume.seq == seq && session.resume.offset < length {
                    session.sent_end = session.resume.offset;
                }
                let head = ImageHead {
                    inbox,
                    seq,
                    image,
                    fingerprint: entry.fingerprint,
                    sender: entry.sender.to_string(),
                    name: entry.description.name().to_owned(),
                    details: entry.description.details().clone(),
                    index: entry.index,
                    is_damaged,
                    receivers: entry.receivers.clone(),
                };
                cx.reply(conn, ClientReply::Head(head));
            }
            if is_damaged {
                session.next_entry();
                continue;
            }
            while session.sent_end < length {
                let offset = session.sent_end;
                let expected = chunk_length(length, offset);
                let Some(body) = holder.chunks.cached(object, offset) else { break };
                if session.sent_bytes + expected > session.permitted(share) {
                    return;
                }
                let message = ClientReply::Chunk { inbox, seq, offset, crc32: body.crc32 };
                cx.out.push(Effect::ClientSend { conn, message, body: Some(body) });
                session.sent_bytes += expected;
                session.sent_end += expected;
            }
            if session.sent_end == length {
                cx.counts.delivered_images += 1;
                cx.counts.delivered_bytes += length;
                holder.chunks.on_delivered(cx, object);
                session.next_entry();
                if Mutant::AckWhenSent.is_planted() {
                    self.acks.insert(inbox, seq);
                }
                continue;
            }
            return self.read_ahead(cx, holder, conn);
        }
    }

    /// Prefetches a receiver's next chunks into the cache, as far as its credit goes.
    fn read_ahead(&mut self, cx: &mut Context<'_>, holder: &mut HolderStage, conn: ConnId) {
        let share = self.share();
        let Some(session) = self.sessions.get(&conn) else { return };
        let Some(entry) = session.entries.front() else { return };
        let object = object_of(entry);
        let is_requested = self.pending.chunks.contains_key(&ChunkKey { object, offset: session.sent_end });
        for ahead in 0..READ_AHEAD_CHUNKS as u64 {
            let offset = session.sent_end + ahead * CHUNK_BYTES_MAX as u64;
            let part = chunk_length(object.fingerprint.length, offset);
            if part == 0 || session.sent_bytes + (offset - session.sent_end) + part > session.permitted(share) {
                break;
            }
            if holder.chunks.cached(object, offset).is_some() {
                continue;
            }
            let conns = &mut self.pending.request(cx, holder, entry, offset).conns;
            if !conns.contains(&conn) {
                conns.push(conn);
            }
        }
        if !is_requested && session.sent_end == 0 {
            // Prefetched images wait in the cache, which must hold those of all receivers until they are sent.
            let bytes_max = READ_AHEAD_BYTES.min(holder.chunks.cache_bytes_max() / (2 * self.sessions.len() as u64));
            for entry in session.following(bytes_max, session.permitted(share)) {
                let object = object_of(entry);
                let may_fetch = !entry.holders.is_empty() && self.pending.fetches.len() < self.pending.ahead_max;
                if (may_fetch || holder.slot(object, 0).is_some()) && holder.chunks.cached(object, 0).is_none() {
                    self.pending.request(cx, holder, entry, 0);
                }
            }
        }
        self.fail_exhausted(cx);
    }

    /// A chunk arrived: it goes to all receivers that wait for it.
    fn on_bytes(&mut self, cx: &mut Context<'_>, holder: &mut HolderStage, chunk: ChunkKey, body: Body) {
        let Some(pending) = self.pending.chunks.remove(&chunk) else {
            return cx.discard_body(DiscardReason::Outdated, body);
        };
        self.stalls.clear(&DeliveryWait::Bytes(chunk.object.image));
        for peek in pending.peeks {
            send_peek(cx, peek, body);
        }
        holder.chunks.add_to_cache(cx, chunk.object, chunk.offset, body);
        for conn in pending.conns {
            self.push(cx, holder, conn);
        }
    }

    /// Asks the next holder for a chunk that this core does not have.
    fn fetch(&mut self, cx: &mut Context<'_>, chunk: ChunkKey) {
        self.pending.fetch(cx, chunk);
        self.fail_exhausted(cx);
    }

    /// Gives up the chunks that no holder could send. Their receivers back off, and core 0 is asked for the current
    /// holders.
    fn fail_exhausted(&mut self, cx: &mut Context<'_>) {
        let has_failed = |_: &ChunkKey, pending: &mut PendingChunk| pending.tried > pending.holders.len();
        for (ChunkKey { object, .. }, pending) in self.pending.chunks.extract_if(.., has_failed).collect::<Vec<_>>() {
            pending.watch_for_stall(cx, object.image, &mut self.stalls);
            for PendingPeek { conn, request, .. } in pending.peeks {
                cx.fail(
                    conn,
                    request,
                    Refusal::NotHeld,
                    "no server that stores this image can be reached, or read it, now; try again",
                );
            }
            cx.notify(CoreId(0), CoreNote::HoldersQuery { image: object.image, index: pending.index });
            for conn in pending.conns {
                let Some(session) = self.sessions.get_mut(&conn) else { continue };
                let front = session
                    .entries
                    .front()
                    .filter(|entry| entry.original_record == pending.index)
                    .map(|entry| entry.seq);
                match front {
                    Some(seq) if seq <= session.acked => {
                        // Acknowledged meanwhile on another connection, and freed: the next tick continues after it.
                        session.next_entry();
                        session.paused_until = Some(cx.now.mono);
                    }
                    Some(_) if pending.was_busy => session.paused_until = Some(cx.now.mono),
                    Some(_) => session.paused_until = Some(cx.now.mono + FETCH_RETRY),
                    None => {}
                }
            }
        }
    }

    /// The connection is gone: ends its holds, its fetches, its subscription.
    pub fn on_client_closed(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        let Some(session) = self.sessions.remove(&conn) else { return };
        if self.by_name.get(&session.name) == Some(&conn) {
            self.by_name.remove(&session.name);
        }
        cx.notify(CoreId(0), CoreNote::InboxUnsubscribe { conn });
    }
}

/// Whether this node may serve the inbox. Outboxes are served wherever they have a relay.
fn is_home_here(cx: &Context<'_>, name: &str) -> bool {
    let is_home = || cx.view.ring.home(name).is_some_and(|home| home.node == cx.me.node);
    cx.view.has_leader && (is_outbox(name) || is_home())
}

/// Sends a receiver to its home, and disconnects it. Also used while this node has no leader.
fn redirect_home(cx: &mut Context<'_>, conn: ConnId, name: &str) {
    cx.reply(conn, ClientReply::HomeInfo(cx.view.ring.home_info(name)));
    // A client reads `NotHome` as "no leader" only if it comes from its name's own core. After a `NotHome` from any
    // other core it would reconnect here forever.
    if cx.view.ring.home(name).is_some_and(|home| home.node == cx.me.node && home.core_for(name) != cx.me) {
        return cx.disconnect(conn, Refusal::NoLeader, "the receiver's node has no contact with a leader");
    }
    cx.disconnect(conn, Refusal::NotHome, "another node is the receiver's home now");
}

/// What this connection was about to deliver was acknowledged on another one, or deleted. The receiver opens its inbox
/// again, and gets what comes after that.
fn force_reopen(cx: &mut Context<'_>, conn: ConnId) {
    let text = "images of this inbox were acknowledged on another connection, or deleted; open it again";
    cx.disconnect(conn, Refusal::NotReady, text);
}

/// The other holders of an image that are up, in the order in which this core asks them: those of its own node first,
/// slow or unreachable nodes last. The rest are rotated by node id, to spread the load.
fn other_holders(cx: &Context<'_>, holders: &[Holder]) -> Vec<CoreAddress> {
    let is_up = |address: &CoreAddress| cx.view.ring.member(address.node).is_some_and(|member| member.up);
    let others = holders.iter().map(|&holder| cx.address_of(holder)).filter(|address| *address != cx.me);
    let mut others: Vec<CoreAddress> = others.filter(is_up).collect();
    let first = cx.me.node.0 as usize % others.len().max(1);
    others.rotate_left(first);
    others.sort_by_key(|&CoreAddress { node, .. }| {
        let (is_slow, is_far) = cx.view.ring.member(node).map_or((false, false), |member| (member.slow, member.far));
        (cx.view.unreachable.contains(&node), is_slow, node != cx.me.node, is_far)
    });
    others
}

/// Sends the piece that a client wants to see.
fn send_peek(cx: &mut Context<'_>, PendingPeek { conn, request, placed, .. }: PendingPeek, body: Body) {
    let message = ClientReply::Peeked { request, crc32: body.crc32, placed: Some(Box::new(placed)) };
    cx.out.push(Effect::ClientSend { conn, message, body: Some(body) });
}

fn object_of(entry: &InboxEntry) -> ObjectId {
    ObjectId { image: entry.original, fingerprint: entry.fingerprint }
}

impl PendingChunk {
    /// Notes a wait for the bytes of `image`, if somebody needs them and a holder is up.
    fn watch_for_stall(&self, cx: &Context<'_>, image: ImageId, stalls: &mut StallDetector<DeliveryWait>) {
        let is_needed = !self.conns.is_empty() || !self.peeks.is_empty();
        let is_read_here = self.tried == 0;
        if self.holders.iter().any(|&at| cx.lanes.is_moving(at, Lane::Fetch, cx.now)) {
            stalls.clear(&DeliveryWait::Bytes(image));
        } else if is_needed && (is_read_here || self.holders.iter().any(|at| cx.is_up(at.node))) {
            stalls.observe(DeliveryWait::Bytes(image), 0);
        }
    }
}

impl PendingChunks {
    /// Notes that a chunk is wanted, and has it brought here if it is not on its way.
    fn request(
        &mut self,
        cx: &mut Context<'_>,
        holder: &mut HolderStage,
        entry: &InboxEntry,
        offset: u64,
    ) -> &mut PendingChunk {
        let object = object_of(entry);
        let chunk = ChunkKey { object, offset };
        let is_new = !self.chunks.contains_key(&chunk);
        self.chunks.entry(chunk).or_insert_with(|| {
            let holders = other_holders(cx, &entry.holders);
            let index = entry.original_record;
            let requested_at = cx.now.mono;
            PendingChunk {
                conns: Vec::new(),
                peeks: Vec::new(),
                index,
                holders,
                tried: 0,
                requested_at,
                was_busy: false,
            }
        });
        if is_new {
            match holder.slot(object, offset) {
                Some(slot) => holder.chunks.read(cx, slot, ReadPurpose::Deliver { object, offset }),
                None => self.fetch(cx, chunk),
            }
        }
        self.chunks.get_mut(&chunk).expect("it is there or was inserted")
    }

    /// Asks the next holder. One more try than there are holders means that all were asked.
    fn fetch(&mut self, cx: &mut Context<'_>, chunk: ChunkKey) {
        let Some(known) = self.chunks.get_mut(&chunk) else { return };
        known.tried += 1;
        let Some(&address) = known.holders.get(known.tried - 1) else { return };
        known.requested_at = cx.now.mono;
        self.last_fetch += 1;
        let request = RequestId(self.last_fetch);
        self.fetches.insert(request, chunk);
        let ChunkKey { object: ObjectId { image, fingerprint }, offset } = chunk;
        cx.send(address, PeerMessage::Fetch { request, image, fingerprint, offset });
    }

    /// The fetches that nobody needs any more, or for which `has_failed(holder, requested_at)` holds.
    fn expired_fetches(&self, has_failed: impl Fn(CoreAddress, Timestamp) -> bool) -> Vec<RequestId> {
        let is_over = |pending: &PendingChunk| {
            let asked = pending.tried.checked_sub(1).and_then(|last| pending.holders.get(last));
            asked.is_none_or(|&at| has_failed(at, pending.requested_at))
        };
        self.fetches
            .iter()
            .filter(|(_, chunk)| self.chunks.get(chunk).is_none_or(is_over))
            .map(|(&request, _)| request)
            .collect()
    }

    /// Why this client may not have another pending peek; `None` if it may.
    fn why_full(&self, quota_owner: QuotaOwner) -> Option<&'static str> {
        let peeks = || self.chunks.values().flat_map(|pending| &pending.peeks);
        if peeks().filter(|peek| peek.quota_owner == quota_owner).count() >= PEEKS_PER_CLIENT_MAX {
            return Some("too many reads of one client wait for their bytes; try again");
        }
        if peeks().count() >= PEEKS_MAX {
            return Some("too many images are being looked at; try again");
        }
        None
    }
}

impl ReceiverSession {
    /// Total body bytes that the receiver may get: its credit, with the initial credit capped at `share`.
    fn permitted(&self, share: u64) -> u64 {
        self.credit.min((self.credit - self.first_credit).saturating_add(share))
    }

    fn is_in_window(&self, entry: &InboxEntry) -> bool {
        let window = if is_outbox(&self.name) { RELAY_WINDOW } else { DELIVERY_WINDOW };
        entry.seq.0.saturating_sub(self.acked.0) <= window
    }

    /// The images after the first one that may be sent at once, as long as they fit into `bytes_max` bytes of memory
    /// together with it.
    fn following(&self, bytes_max: u64, permitted: u64) -> impl Iterator<Item = &InboxEntry> {
        let mut bytes = self.sent_bytes;
        let mut memory = 0;
        let fits = move |entry: &&InboxEntry| {
            let length = entry.fingerprint.length;
            bytes += length;
            memory += length + BLOCK_BYTES as u64;
            bytes <= permitted && memory <= bytes_max && self.is_in_window(entry)
        };
        self.entries.iter().take_while(fits).skip(1)
    }

    /// Whether the session only claims the inbox, and receives by other means, such as HTTP. Acknowledgements there
    /// must not end the session: reopening the inbox would supersede a newer receiver. A relay also starts without
    /// credit, but needs the heads.
    fn only_claims(&self) -> bool {
        self.credit == 0 && !is_outbox(&self.name)
    }

    /// Asks core 0 for the next entries, unless a pull is already pending.
    fn pull(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        if self.inbox.is_some() && !self.is_pulling && !self.only_claims() {
            self.is_pulling = true;
            cx.notify(CoreId(0), CoreNote::InboxPull { conn, after: self.pulled });
        }
    }

    fn next_entry(&mut self) {
        self.entries.pop_front();
        self.is_head_sent = false;
        self.sent_end = 0;
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "delivery_test.rs"]
mod tests;
