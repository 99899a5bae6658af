//! One image on its way through an ingest: its holders, and what its sender is told.
//!
//! ```text
//!   Begin --> Receiving <--- all holders have said what they have --- Resuming <-- Begin that resumes
//!                 |  '------------------- Begin again ----------------->  |
//!                 '--------> Withdrawn: it can never be accepted <--------'
//! ```

use proto::client::{Begin, ChunkHead, ClientReply};
use proto::discards::Discard;
use proto::error::Refusal;
use proto::ids::{Address, CoreId, NodeId, ObjectId, RequestId};
use proto::links::{self, Origin};
use proto::peer::{Intent, Lane, LeaderRequest, PeerMessage};

use crate::image::batching::Batching;
use crate::image::crowding::QUEUED_US;
use crate::image::detours::Detours;
use crate::image::placing::{Placement, Placing};
use crate::image::rivals::Rivals;
use crate::image::shares::Payer;
use crate::image::store::layout::chunk_length;
use crate::seam::context::Context;
use crate::seam::io::{Body, ConnId, Now};
use crate::seam::lanes::Suspicion;
use crate::seam::limits::{
    DISPLACED_MAX, INTENT_GONE_US, QUIET_PROGRESS_US, REQUEST_RETRY_US, RESEND_US, RIVAL_FACTOR, STALL_US,
};
use crate::seam::mutant::Mutant;
use crate::seam::requests::Purpose;

/// The state of one image, from its first chunk to its acceptance.
#[derive(Debug)]
pub(super) struct Upload {
    pub payer: Payer,
    pub conn: ConnId,
    pub displaced: Vec<ConnId>, // they announced the same image before; the newest ones hear its outcome, too
    pub begin: Begin,
    pub request: RequestId, // to the leader
    pub begun_us: u64,
    pub turn_us: u64,     // since when it is the client's turn to send
    pub repeated_us: u64, // when it began, or last repeated
    pub quiet_us: u64,    // the last tick at which it was not at the front of its connection
    phase: Phase,
    placement: Placement,
    targets: Vec<Target>,
    full_cores: Vec<Address>, // cores without room, on nodes that may have some
    received_end: u64,        // what the client has sent in order
    told_end: u64,            // what the client was told is stored
    told_us: u64,             // when it last got a `Progress`
    is_batched: bool,         // its holders report here, and not to the leader
    rivalled: Option<NodeId>, // no target any more, but it still tells the leader when it has the bytes
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Chunks pass to the holders. After the last one it waits for the leader.
    Receiving,
    /// The client waits to hear from where to send. A holder may have told at which node the upload began.
    Resuming { first_ingest: Option<NodeId> },
    /// The leader was asked to refuse it. It has no holders, and this phase is its last.
    Withdrawn,
}

/// What a holder says in `PeerMessage::StoreTold`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Told {
    pub stored_end: u64,
    pub is_whole: bool,
    pub first_ingest: Option<NodeId>,
}

/// A core that is to hold the bytes.
#[derive(Debug)]
struct Target {
    address: Address,
    planned: Address, // by the ring; another core of its node may stand in for it
    stored_end: u64,
    news_us: u64,          // when something was last sent to it or heard of it
    asked_us: Option<u64>, // since when it owes an answer
    owes_us: u64,          // since when it lacks bytes that were sent, and has confirmed none
    is_timed: bool,        // it was asked, so it says when all bytes are on its disk
    whole_us: Option<u64>, // when it did
}

impl Target {
    fn new(address: Address, now: Now) -> Target {
        Target {
            address,
            planned: address,
            stored_end: 0,
            news_us: now.mono_us,
            asked_us: None,
            owes_us: now.mono_us,
            is_timed: false,
            whole_us: None,
        }
    }

    /// For how long it has been waited for since `since_us`, without the time in which bytes were moving towards it.
    fn waited_us(&self, cx: &Context<'_>, since_us: u64) -> u64 {
        cx.lanes.waited_us(self.address, Lane::Store, since_us, cx.now)
    }

    fn lacks_news(&self, now: Now) -> bool {
        now.mono_us >= self.news_us + RESEND_US
    }
}

impl Upload {
    /// It has no holders yet, and its request is deferred.
    pub fn new(
        cx: &mut Context<'_>,
        conn: ConnId,
        payer: Payer,
        begin: Begin,
        placement: Placement,
        is_batched: bool,
    ) -> Upload {
        Upload {
            conn,
            payer,
            displaced: Vec::new(),
            request: defer(cx, &begin),
            begun_us: cx.now.mono_us,
            turn_us: cx.now.mono_us,
            repeated_us: cx.now.mono_us,
            quiet_us: 0,
            phase: Phase::Receiving,
            placement,
            targets: Vec::new(),
            full_cores: Vec::new(),
            received_end: if begin.passes { begin.fingerprint.length } else { 0 },
            told_end: 0,
            told_us: cx.now.mono_us,
            is_batched,
            rivalled: None,
            begin,
        }
    }

    /// Chooses its first holders.
    pub fn start(&mut self, cx: &mut Context<'_>, detours: &Detours) {
        if !self.is_batched {
            self.announce(cx);
        }
        self.recruit(cx);
        self.targets.iter_mut().for_each(|target| target.address = detours.of(target.planned));
        if self.begin.resumes {
            self.resume(cx);
        }
    }

    /// The same image is announced again, perhaps on another connection.
    pub fn on_begin_again(&mut self, cx: &mut Context<'_>, conn: ConnId, payer: Payer, begin: Begin) {
        self.displaced.retain(|other| *other != conn && self.begin.key == begin.key);
        if self.conn != conn && self.begin.key == begin.key {
            self.displaced.insert(0, self.conn);
            self.displaced.truncate(DISPLACED_MAX);
        }
        self.conn = conn;
        self.payer = payer;
        self.begin = begin;
        self.turn_us = cx.now.mono_us;
        if self.phase == Phase::Withdrawn {
            return; // The answer will come.
        }
        cx.requests.forget(self.request);
        self.request = defer(cx, &self.begin);
        self.is_batched = false;
        self.repeated_us = cx.now.mono_us;
        self.announce(cx);
        self.resume(cx);
    }

    /// Passes a chunk to the holders. One that is out of order is dropped: the client was or will be told where to
    /// continue.
    pub fn on_chunk(&mut self, cx: &mut Context<'_>, ChunkHead { image, offset, .. }: ChunkHead, body: Body) {
        let fingerprint = self.begin.fingerprint;
        if offset != self.received_end || u64::from(body.length) != chunk_length(fingerprint.length, offset) {
            return cx.discard(Discard::OutOfOrder);
        }
        self.received_end += u64::from(body.length);
        self.turn_us = cx.now.mono_us;
        let is_batched = self.is_batched;
        let leaves = self.placement.receivers(&self.begin).iter().any(|name| links::is_remote(name));
        for target in &mut self.targets {
            target.news_us = cx.now.mono_us;
            if target.stored_end >= offset {
                target.owes_us = cx.now.mono_us;
            }
            let message = PeerMessage::Store { image, fingerprint, offset, crc32: body.crc32, leaves, is_batched };
            cx.send_body(Lane::Store, target.address, message, body);
        }
        if self.is_sent() && self.is_forgotten(cx) {
            cx.requests.repeat(cx.me, cx.now, self.request, cx.out);
        }
    }

    /// A holder says how much it has.
    pub fn on_told(&mut self, cx: &mut Context<'_>, from: Address, Told { stored_end, is_whole, first_ingest }: Told) {
        // The image is late, or was here before and may be decided.
        self.announce(cx);
        let Some(target) = self.targets.iter_mut().find(|target| target.address == from) else {
            return cx.discard(Discard::Outdated);
        };
        let was_asked = target.asked_us.take().is_some();
        if !was_asked || stored_end > target.stored_end || is_whole && target.whole_us.is_none() {
            cx.lanes.on_advanced(from, self.begun_us);
        }
        target.whole_us = is_whole.then(|| target.whole_us.unwrap_or(cx.now.mono_us));
        target.news_us = cx.now.mono_us;
        if stored_end > target.stored_end {
            target.owes_us = cx.now.mono_us;
        }
        target.stored_end = if was_asked { stored_end } else { target.stored_end.max(stored_end) };
        // On a long or slow line, an answer may be older than the last chunks that were sent.
        let is_overdue = was_asked && target.waited_us(cx, target.owes_us) >= RESEND_US;
        if let Phase::Resuming { first_ingest: known } = &mut self.phase {
            *known = known.or(first_ingest.filter(|_| stored_end > 0));
            if self.targets.iter().all(|target| target.asked_us.is_none()) {
                match known.take().and_then(|first_ingest| self.first_holder(cx, first_ingest)) {
                    Some((position, address)) => self.set_target(cx, position, Target::new(address, cx.now)),
                    None => self.go_back(cx),
                }
            }
        } else if is_overdue && stored_end < self.received_end {
            self.go_back(cx); // What was sent got lost.
        }
        self.tell_progress(cx);
    }

    /// A holder will not store the bytes, and may name another core of its node that has room. Returns the refusal with
    /// which the upload ends here, if it does.
    pub fn on_refused(
        &mut self,
        cx: &mut Context<'_>,
        from: Address,
        refusal: Refusal,
        text: String,
        other_core: Option<CoreId>,
        detours: &mut Detours,
    ) -> Option<(Refusal, String)> {
        let Some(position) = self.targets.iter().position(|target| target.address == from) else {
            cx.discard(Discard::Outdated);
            return None;
        };
        match refusal {
            Refusal::DifferentBytes => self.withdraw(cx, refusal, text),
            Refusal::NoSpace
                if let Some(core) = other_core
                    && self.try_core(cx, position, core) =>
            {
                detours.add(self.targets[position].planned, core, cx.now);
            }
            Refusal::NoSpace => {
                self.placement.full.push(from.node);
                let is_untried = self.placing(cx).next_untried().is_some();
                if self.replace(cx, position) {
                    return None;
                }
                if is_untried {
                    // "No space" would be final, and evict history.
                    return Some((Refusal::Busy, "a node that may have room is not ready; try again".to_owned()));
                }
                let text = format!("no node has room for another copy ({text}); free space or add disks");
                self.withdraw(cx, refusal, text);
            }
            _ if self.replace(cx, position) => {}
            _ => return Some((refusal, text)),
        }
        None
    }

    /// The image is accepted: its holders took no longer than this.
    pub fn on_accepted(&self, cx: &mut Context<'_>, rivals: &mut Rivals) {
        for target in &self.targets {
            rivals.on_accepted(target.address.node, cx.now.mono_us - self.turn_us);
            cx.lanes.on_finished(target.address.node, cx.now);
            cx.lanes.on_advanced(target.address, self.begun_us);
        }
        if let Some(node) = self.rivalled {
            // So a holder that stays late, as behind a crowded line, does not have every image written once more.
            rivals.on_accepted(node, cx.now.mono_us - self.begun_us);
        }
    }

    /// Tells the outcome. Otherwise a displaced connection would wait for seconds before it asks again.
    pub fn finish(self, cx: &mut Context<'_>, outcome: ClientReply) {
        self.displaced.into_iter().for_each(|conn| cx.reply(conn, outcome.clone()));
        cx.reply(self.conn, outcome);
    }

    /// The image can never be accepted: that becomes a record, and its answer goes to the client. What still arrives is
    /// dropped: holders would refuse it again, and the client would be sent back again, until the record is applied.
    pub fn withdraw(&mut self, cx: &mut Context<'_>, refusal: Refusal, text: String) {
        self.enter(Phase::Withdrawn);
        self.targets.clear();
        cx.requests.forget(self.request);
        let Begin { image, low_water, fingerprint, .. } = self.begin;
        let body = LeaderRequest::Withdraw { image, low_water, fingerprint, refusal, text, key: Some(self.begin.key) };
        self.request = cx.requests.ask(cx.me, cx.now, Purpose::Image(ObjectId { image, fingerprint }), body, cx.out);
    }

    /// Asks the leader now, if that was left to a batch.
    pub fn announce(&self, cx: &mut Context<'_>) {
        cx.requests.send_deferred(cx.me, cx.now, self.request, cx.out);
    }

    /// Takes further holders until there are as many as make the image accepted.
    pub fn recruit(&mut self, cx: &Context<'_>) {
        let needs_none = self.phase == Phase::Withdrawn || self.begin.passes;
        let copies = if needs_none { 0 } else { usize::from(cx.view.copies) };
        if self.targets.len() < copies {
            let found = self.placing(cx).recruit(copies);
            self.targets.extend(found.into_iter().map(|address| Target::new(address, cx.now)));
        }
    }

    /// Another node takes the copy of one that is down or cannot be reached. Returns whether one did.
    pub fn on_absent(&mut self, cx: &mut Context<'_>, node: NodeId) -> bool {
        self.position_of(node).is_some_and(|position| self.replace(cx, position))
    }

    /// A node does not answer, and what waited for it is dropped. If no other node takes its copy, it gets another try.
    pub fn on_silent(&mut self, cx: &mut Context<'_>, node: NodeId) {
        let Some(position) = self.position_of(node) else { return };
        let target = &mut self.targets[position];
        if target.whole_us.is_none() || target.asked_us.is_some() {
            target.asked_us = target.asked_us.map(|_| cx.now.mono_us);
            self.replace(cx, position);
        }
    }

    /// Sends what `is_overdue` finds again.
    pub fn repeat(&mut self, cx: &mut Context<'_>) {
        self.repeated_us = cx.now.mono_us;
        cx.requests.repeat(cx.me, cx.now, self.request, cx.out);
        let is_slow = |target: &Target| target.lacks_news(cx.now) && target.waited_us(cx, target.owes_us) < RESEND_US;
        if self.targets.iter().any(is_slow) {
            self.reassure(cx);
        }
        for position in 0..self.targets.len() {
            if self.targets[position].lacks_news(cx.now) {
                self.ask(cx, position);
            }
        }
    }

    /// One that does not repeat finds out nothing, so its sender must not take the silence for a loss.
    pub fn keep_sender_waiting(&mut self, cx: &mut Context<'_>) {
        let news_us = self.repeated_us.max(self.told_us).max(self.turn_us);
        if self.phase != Phase::Withdrawn && cx.now.mono_us >= news_us + QUIET_PROGRESS_US {
            self.reassure(cx);
        }
    }

    /// Unless it is asked, a holder of a lone small image reports only to the leader. This node would then seem to be
    /// behind whenever the other holder is.
    pub fn time_own_copy(&mut self, cx: &mut Context<'_>) {
        let is_untold =
            |target: &Target| target.address.node == cx.me.node && !target.is_timed && target.whole_us.is_none();
        if self.is_sent()
            && !self.is_batched
            && cx.now.mono_us >= self.turn_us + QUEUED_US / 2
            && let Some(position) = self.targets.iter().position(is_untold)
        {
            self.ask(cx, position);
        }
    }

    /// Gives a holder a rival if the image waits for it alone, and for far too long.
    pub fn hurry(&mut self, cx: &mut Context<'_>, rivals: &Rivals) {
        if !self.is_sent() || self.is_resuming() || self.rivalled.is_some() {
            return;
        }
        let is_timed = self.targets.iter().all(|target| target.is_timed);
        if !is_timed && self.is_quiet(cx.now) {
            return;
        }
        for position in 0..self.targets.len() {
            let target = &self.targets[position];
            let node = target.address.node;
            let patience_us = rivals.patience_us(cx, node, self.turn_us - self.begun_us);
            let Some(patience_us) = patience_us.filter(|_| target.whole_us.is_none()) else { continue };
            let waited_us = target.waited_us(cx, rivals.counted_from_us(cx, node, self.turn_us.max(target.owes_us)));
            if RIVAL_FACTOR * waited_us >= patience_us && !is_timed {
                return (0..self.targets.len()).for_each(|position| self.ask(cx, position));
            }
            let is_far_ahead = |other: &Target| {
                other.whole_us.is_some_and(|whole_us| RIVAL_FACTOR * whole_us.saturating_sub(self.turn_us) <= waited_us)
                    || Mutant::RivalAmongEquals.is_planted()
            };
            let others = self.targets.iter().filter(|other| other.address.node != node);
            if waited_us < patience_us || !others.clone().all(is_far_ahead) {
                continue;
            }
            let others: Vec<NodeId> = others.map(|other| other.address.node).collect();
            let Some(rival) = self.placing(cx).next_prompt(&others) else { continue };
            tracing::debug!(image = %self.begin.image, %node, %rival, waited_us, "a late holder gets a rival");
            cx.lanes.on_late(node, cx.now);
            self.targets[position] = Target::new(rival, cx.now);
            self.rivalled = Some(node);
            return self.go_back(cx);
        }
    }

    /// Whether the client has sent all bytes.
    pub fn is_sent(&self) -> bool {
        self.received_end == self.begin.fingerprint.length
    }

    /// Whether it waits for bytes of the client.
    pub fn is_senders_turn(&self) -> bool {
        !self.is_resuming() && !self.is_sent()
    }

    /// Whether it has been behind others of its connection within the last `RESEND_US`.
    pub fn is_quiet(&self, now: Now) -> bool {
        self.quiet_us > 0 && now.mono_us < self.quiet_us + RESEND_US
    }

    /// Whether the leader or a holder has said nothing for so long that a message may have been lost.
    pub fn is_overdue(&self, cx: &Context<'_>) -> bool {
        self.targets.iter().any(|target| target.lacks_news(cx.now))
            || cx.requests.age_us(cx.now, self.request) >= REQUEST_RETRY_US
    }

    /// Whether the leader was asked so long ago that it forgets the request, or is about to.
    pub fn is_forgotten(&self, cx: &Context<'_>) -> bool {
        cx.requests.age_us(cx.now, self.request) + REQUEST_RETRY_US >= INTENT_GONE_US
            && !cx.requests.is_deferred(self.request)
    }

    /// On its acceptance: whether that came after the answers to its queries. If it had only been queued, they would
    /// still be behind it.
    pub fn needed_repetition(&self) -> bool {
        let has_asked = self.repeated_us > self.begun_us || self.targets.iter().any(|target| target.is_timed);
        has_asked && self.targets.iter().all(|target| target.asked_us.is_none())
    }

    /// What the client has uploaded.
    pub fn bytes(&self) -> u64 {
        if self.begin.passes { 0 } else { self.received_end }
    }

    /// What all holders have.
    pub fn stored_end(&self) -> u64 {
        self.targets.iter().map(|target| target.stored_end).min().unwrap_or(0)
    }

    pub fn holders(&self) -> impl Iterator<Item = Address> {
        self.targets.iter().map(|target| target.address)
    }

    /// The holders that owe an answer, and since when.
    pub fn queries(&self) -> impl Iterator<Item = (Address, u64)> {
        self.targets.iter().filter_map(|target| Some((target.address, target.asked_us?)))
    }

    /// Those of them that have owed it for `STALL_US`, while their lanes stood still.
    pub fn silent_holders(&self, cx: &Context<'_>) -> impl Iterator<Item = NodeId> {
        let is_silent =
            |&(at, asked_us): &(Address, u64)| cx.lanes.waited_us(at, Lane::Store, asked_us, cx.now) >= STALL_US;
        self.queries().filter(is_silent).map(|(at, _)| at.node)
    }

    /// The holders that have not reported it whole.
    pub fn late_holders(&self, batching: &Batching) -> impl Iterator<Item = NodeId> {
        let silent = self.targets.iter().filter(|target| target.whole_us.is_none()).map(|target| target.address.node);
        silent.filter(move |node| !self.is_batched || batching.lacks(self.begin.image, *node))
    }

    /// Whether a leader and all holders are up.
    pub fn has_its_nodes(&self, cx: &Context<'_>) -> bool {
        let has_enough = self.begin.passes || self.targets.len() >= usize::from(cx.view.copies);
        cx.view.contact && has_enough && self.holders().all(|holder| cx.is_up(holder.node))
    }

    /// Whether it waits for a holder or the leader, and not for its sender.
    pub fn waits_for_cluster(&self) -> bool {
        if self.is_resuming() || self.targets.iter().any(|target| target.stored_end < self.received_end) {
            return true;
        }
        // Otherwise the sender may still owe an earlier image.
        self.is_sent() && self.begin.after.is_none() && self.begin.image.sequence <= self.begin.low_water
    }

    fn is_resuming(&self) -> bool {
        matches!(self.phase, Phase::Resuming { .. })
    }

    fn enter(&mut self, phase: Phase) {
        assert!(self.phase != Phase::Withdrawn, "a withdrawn upload becomes {phase:?}");
        self.phase = phase;
    }

    fn position_of(&self, node: NodeId) -> Option<usize> {
        self.holders().position(|holder| holder.node == node)
    }

    fn placing<'a, 'c>(&'a self, cx: &'a Context<'c>) -> Placing<'a, 'c> {
        let nodes = self.holders().map(|holder| holder.node).collect();
        Placing { cx, begin: &self.begin, placement: &self.placement, nodes }
    }

    /// All targets have said how much they have. If only some have bytes, another copy may lie where the upload began.
    /// Returns the position of a target without bytes, and the core that should take its place.
    fn first_holder(&self, cx: &Context<'_>, first_ingest: NodeId) -> Option<(usize, Address)> {
        let position = self.targets.iter().rposition(|target| target.stored_end == 0)?;
        Some((position, self.placing(cx).first_holder(first_ingest, self.targets[position].address.node)?))
    }

    /// Puts another node in the place of one that failed. Returns whether there is one.
    fn replace(&mut self, cx: &mut Context<'_>, position: usize) -> bool {
        let lost = self.targets[position].address.node;
        if !self.placement.full.contains(&lost) {
            cx.lanes.suspect(lost, Suspicion::Absent, cx.now);
        }
        let Some(address) = self.placing(cx).next_holder() else {
            // The next look asks those again that had no room.
            self.placement.full.clear();
            self.full_cores.clear();
            return false;
        };
        self.set_target(cx, position, Target::new(address, cx.now));
        true
    }

    /// Puts another core of the same node in the place of one without room. Returns false if that one was tried
    /// already.
    fn try_core(&mut self, cx: &mut Context<'_>, position: usize, core: CoreId) -> bool {
        let Target { address, planned, .. } = self.targets[position];
        let other = Address { core, ..address };
        self.full_cores.push(address);
        let exists = cx.view.ring.member(address.node).is_some_and(|member| core.0 < member.cores);
        if !exists || self.full_cores.contains(&other) {
            return false;
        }
        self.set_target(cx, position, Target { planned, ..Target::new(other, cx.now) });
        true
    }

    fn set_target(&mut self, cx: &mut Context<'_>, position: usize, target: Target) {
        self.targets[position] = target;
        if self.is_resuming() {
            self.ask(cx, position);
        } else if self.received_end > 0 {
            self.go_back(cx);
        }
    }

    /// Asks all holders from where the client is to continue.
    fn resume(&mut self, cx: &mut Context<'_>) {
        if self.begin.passes {
            let answer = ClientReply::BeginAnswer { image: self.begin.image, resume_from: self.received_end };
            return cx.reply(self.conn, answer);
        }
        if !self.is_resuming() {
            self.enter(Phase::Resuming { first_ingest: None });
        }
        (0..self.targets.len()).for_each(|position| self.ask(cx, position));
    }

    fn ask(&mut self, cx: &mut Context<'_>, position: usize) {
        let Begin { image, fingerprint, .. } = self.begin;
        let target = &mut self.targets[position];
        target.asked_us.get_or_insert(cx.now.mono_us);
        target.is_timed = true;
        target.news_us = cx.now.mono_us;
        // On the lane of the chunks, so that the answer counts those that were sent before.
        cx.send_on(Lane::Store, target.address, PeerMessage::StoreAsk { image, fingerprint });
    }

    /// Tells the client from where to send.
    fn go_back(&mut self, cx: &mut Context<'_>) {
        self.enter(Phase::Receiving);
        self.targets.iter_mut().for_each(|target| target.owes_us = cx.now.mono_us);
        self.received_end = self.stored_end();
        self.turn_us = cx.now.mono_us;
        cx.reply(self.conn, ClientReply::BeginAnswer { image: self.begin.image, resume_from: self.received_end });
    }

    fn tell_progress(&mut self, cx: &mut Context<'_>) {
        let stored_end = self.stored_end();
        if stored_end > self.told_end {
            // The client goes on after what it is told is stored.
            self.told_end = stored_end;
            self.received_end = self.received_end.max(stored_end);
            self.reassure(cx);
        }
    }

    /// Without news, the client would begin again and send everything twice.
    fn reassure(&mut self, cx: &mut Context<'_>) {
        self.told_us = cx.now.mono_us;
        cx.reply(self.conn, ClientReply::Progress { image: self.begin.image, durable_end: self.stored_end() });
    }
}

/// Opens the request for an image.
fn defer(cx: &mut Context<'_>, begin: &Begin) -> RequestId {
    let Begin { image, low_water, fingerprint, .. } = *begin;
    let (description, receivers) = (begin.description.clone(), begin.receivers.clone());
    let origin = begin.origin.map(|image| Origin { sender: begin.sender.clone(), image });
    let intent = LeaderRequest::Intent(Intent {
        key: begin.key,
        image,
        low_water,
        fingerprint,
        description,
        receivers,
        origin,
        seals: begin.seals,
        after: begin.after,
        input: begin.input.clone(),
        passes: begin.passes,
        output: begin.output,
        witness: begin.witness,
    });
    cx.requests.defer(cx.now, Purpose::Image(ObjectId { image, fingerprint }), intent)
}
