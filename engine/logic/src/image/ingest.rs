//! Stage ingest: takes images from senders, feeds all their holders, and asks the leader to accept them.
//!
//! ```text
//! client --Begin--> Intent to the leader      client --Chunk--> Store to each holder, in parallel
//! leader: enough holders have the bytes and it is the image's turn --Ready--> Accepted
//! ```
//! `placing` chooses the holders. Small images in company ask only when they have their copies, and together (`batching`).
//!
//! Nothing here is durable and nothing needs to be. If this core dies, the client continues at another one, and the holders say
//! from where. Only the ingest drives an image: it repeats the intent, asks holders that are silent, and replaces those that
//! are gone or very late (`rivals`). Whatever it cannot carry out for good becomes a record, so that the image never arrives later.
//!
//! To the client: a `Begin` that resumes is answered by one `BeginAnswer`. Any other one means "go back to there".

use std::collections::BTreeMap;

use proto::client::{Begin, ChunkHead, ClientReply};
use proto::discards::Discard;
use proto::error::Refusal;
use proto::ids::{Address, CoreId, Holder, ImageId, NodeId, ObjectId, RequestId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::links::{self, Origin};
use proto::peer::{Intent, Lane, LeaderAnswer, LeaderRequest, PeerMessage};
use proto::versions::Version;

use crate::image::batching::Batching;
use crate::image::crowding::{Crowding, QUEUED_US};
use crate::image::detours::Detours;
use crate::image::placing::{Placement, Placing};
use crate::image::queued_lanes::QueuedLanes;
use crate::image::redaction::redacted;
use crate::image::refusals::Refusals;
use crate::image::rivals::Rivals;
use crate::image::shares::{Payer, Shares};
use crate::image::store::layout::chunk_length;
use crate::seam::context::Context;
use crate::seam::io::{Body, ConnId, Effect, Now};
use crate::seam::limits::{
    BATCH_COMPANY, CROWDED_IDLE_US, DISPLACED_MAX, INGEST_UPLOADS_MAX, REPORT_US, RESEND_US, RIVAL_FACTOR, STALL_US,
    TICK_US, UPLOADS_A_CLIENT,
};
use crate::seam::mutant::{Mutant, sized};
use crate::seam::requests::{Answer, Purpose};
use crate::seam::stalls::Stalls;
use crate::seam::view::data_cores;

/// The images that pass through this core.
#[derive(Debug, Default)]
pub(crate) struct Ingest {
    uploads: BTreeMap<ImageId, Box<Passing>>,
    pulses_us: BTreeMap<ConnId, u64>, // when bytes of a slow client last arrived
    contact_us: u64,                  // when a leader was last heard
    batching: Batching,
    rivals: Rivals,
    queued_lanes: QueuedLanes,
    crowding: Crowding,
    detours: Detours,
    stalls: Stalls<ImageId>,
    pub refusals: Refusals,
}

/// One image on its way.
#[derive(Debug)]
struct Passing {
    payer: Payer,
    conn: ConnId,
    displaced: Vec<ConnId>, // they announced the same image before; the newest ones hear its outcome, too
    begin: Begin,
    placement: Placement,
    request: RequestId, // to the leader
    targets: Vec<Target>,
    full_cores: Vec<Address>, // cores without room, on nodes that may have some
    received_end: u64,        // what the client has sent in order
    told_end: u64,            // what the client was told is stored
    owes_answer: bool,        // to a `Begin` that resumes
    is_withdrawn: bool,       // the leader was asked to refuse it: it has no targets any more
    turn_us: u64,             // since when it is the client's turn to send
    begun_us: u64,
    is_batched: bool,             // its holders report here, and not to the leader
    first_ingest: Option<NodeId>, // as a holder has just told
    rivalled: Option<NodeId>,     // no target any more, but it still tells the leader when it has the bytes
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
        cx.backlogs.waited_us((self.address, Lane::Store), since_us, cx.now)
    }
}

impl Ingest {
    /// A sender announces an image, or continues one. If it may not send it, `fault` says why.
    pub fn on_begin(
        &mut self,
        cx: &mut Context<'_>,
        (conn, payer): (ConnId, Payer),
        begin: Begin,
        fault: Option<(Refusal, String)>,
        shares: &mut Shares,
    ) {
        let image = begin.image;
        let misfit = check(cx, &begin);
        // Neither begins an upload, so the bounds on those would not slow a client that does nothing else.
        if (misfit.is_some() || self.uploads.contains_key(&image)) && shares.on_repeated(payer, cx.now.mono_us) {
            cx.out.push(Effect::ClientRest { conn });
        }
        if let Some((refusal, text)) = misfit {
            self.count_refusal(cx, &begin, refusal);
            return cx.reply(conn, ClientReply::Refused { image, refusal, text });
        }
        if let Some(known) = self.uploads.get_mut(&image) {
            if !is_same(&known.begin, &begin) {
                // Another connection sends something else under this id. A record will tell which is right.
                let refusal = if known.conn == conn { Refusal::DifferentBytes } else { Refusal::Busy };
                let text = format!("image {image} is being sent with other bytes or receivers; use a new image id");
                return cx.reply(conn, ClientReply::Refused { image, refusal, text });
            }
            known.displaced.retain(|other| *other != conn && known.begin.key == begin.key);
            if known.conn != conn && known.begin.key == begin.key {
                known.displaced.insert(0, known.conn);
                known.displaced.truncate(DISPLACED_MAX);
            }
            (known.conn, known.payer, known.begin, known.turn_us) = (conn, payer, begin, cx.now.mono_us);
            if known.is_withdrawn {
                return; // The answer will come.
            }
            cx.requests.forget(known.request);
            (known.request, known.is_batched) = (defer(cx, &known.begin), false);
            known.announce(cx);
            return known.resume(cx);
        }
        if self.uploads.len() >= INGEST_UPLOADS_MAX || !cx.requests.has_room() {
            let text = "too many uploads pass through this core; try again".to_owned();
            return cx.reply(conn, ClientReply::Refused { image, refusal: Refusal::Busy, text });
        }
        let is_over = self.uploads.len() >= UPLOADS_A_CLIENT
            && self.uploads.values().filter(|passing| passing.payer == payer).count() >= UPLOADS_A_CLIENT;
        let busy = match is_over {
            true => Some(format!("more than {UPLOADS_A_CLIENT} uploads from one client; wait for some")),
            false => shares.begin(payer, cx.now.mono_us),
        };
        if let Some(text) = busy {
            cx.reply(conn, ClientReply::Refused { image, refusal: Refusal::Busy, text });
            return cx.out.push(Effect::ClientRest { conn });
        }
        let request = defer(cx, &begin);
        let resumes = begin.resumes;
        let placement = Placement::new(cx, &begin, &self.crowding);
        let received_end = if begin.passes { begin.fingerprint.length } else { 0 };
        let is_batched = (cx.view.enabled >= Version::BATCHES || Mutant::BatchBeforeGate.is_planted())
            && (begin.passes || begin.fingerprint.length <= CHUNK_BYTES_MAX as u64)
            && self.uploads.len() >= sized(BATCH_COMPANY, 0)
            && fault.is_none()
            && !resumes;
        if is_batched {
            self.batching.add(ObjectId { image, fingerprint: begin.fingerprint }, request, !begin.passes);
        } else if fault.is_none() {
            // Otherwise the leader would judge, and tell of, inboxes that this key may not touch.
            cx.requests.send_deferred(cx.me, cx.now, request, cx.out);
        }
        let mut passing = Passing {
            conn,
            displaced: Vec::new(),
            payer,
            begin,
            request,
            targets: Vec::new(),
            full_cores: Vec::new(),
            placement,
            received_end,
            told_end: 0,
            owes_answer: false,
            is_withdrawn: false,
            turn_us: cx.now.mono_us,
            begun_us: cx.now.mono_us,
            rivalled: None,
            is_batched,
            first_ingest: None,
        };
        if let Some((refusal, text)) = fault {
            // Later images of its session wait until that is decided.
            passing.withdraw(cx, refusal, text);
        } else {
            passing.recruit(cx, &self.rivals);
            passing.targets.iter_mut().for_each(|target| target.address = self.detours.of(target.planned));
            if resumes {
                passing.resume(cx);
            }
        }
        self.uploads.insert(image, Box::new(passing));
    }

    /// Bytes of an image. Those out of order are dropped: the client was or will be told where to continue.
    pub fn on_chunk(&mut self, cx: &mut Context<'_>, conn: ConnId, head: ChunkHead, body: Body) {
        let ChunkHead { image, offset, .. } = head;
        if let Some(passing) = self.uploads.get_mut(&image).filter(|passing| passing.conn == conn)
            && offset == passing.received_end
            && u64::from(body.length) == chunk_length(passing.begin.fingerprint.length, offset)
        {
            passing.received_end += u64::from(body.length);
            passing.turn_us = cx.now.mono_us;
            let (fingerprint, crc32, is_batched) = (passing.begin.fingerprint, body.crc32, passing.is_batched);
            let leaves = passing.placement.receivers(&passing.begin).iter().any(|name| links::is_remote(name));
            for target in &mut passing.targets {
                target.news_us = cx.now.mono_us;
                if target.stored_end >= offset {
                    target.owes_us = cx.now.mono_us;
                }
                let message = PeerMessage::Store { image, fingerprint, offset, crc32, leaves, is_batched };
                cx.send_body(Lane::Store, target.address, message, body);
            }
        } else {
            cx.discard(Discard::OutOfOrder);
        }
        cx.release(body.buf);
    }

    /// Bytes of a client are arriving slowly: it is not idle.
    pub fn on_pulse(&mut self, conn: ConnId, now: Now) {
        self.pulses_us.insert(conn, now.mono_us);
    }

    /// A holder has all bytes of these.
    pub fn on_whole(&mut self, cx: &Context<'_>, holder: Holder, objects: &[ObjectId]) {
        // A holder repeats this whenever it is asked.
        if let Some(first) = objects.first()
            && self.batching.lacks(first.image, holder.address.node)
            && let Some(passing) = self.uploads.get(&first.image)
        {
            self.queued_lanes.on_progress(holder.address, passing.begun_us);
        }
        objects.iter().for_each(|object| self.batching.on_whole(holder, *object, cx.view.copies));
    }

    /// Another leader is known.
    pub fn on_leader(&mut self, cx: &Context<'_>) {
        self.batching.on_leader(cx);
    }

    /// All pending inputs were given.
    pub fn turn(&mut self, cx: &mut Context<'_>) {
        self.batching.turn(cx);
    }

    /// A holder says how much it has.
    pub fn on_told(
        &mut self,
        cx: &mut Context<'_>,
        from: Address,
        object: ObjectId,
        Told { stored_end, is_whole, first_ingest }: Told,
    ) {
        if is_whole {
            self.rivals.on_progress(from.node, cx.now);
        }
        let Some(passing) = find(&mut self.uploads, object) else { return cx.discard(Discard::Outdated) };
        // The image is late, or was here before and may be decided.
        passing.announce(cx);
        let Some(target) = passing.targets.iter_mut().find(|target| target.address == from) else {
            return cx.discard(Discard::Outdated);
        };
        let was_asked = target.asked_us.take().is_some();
        if !was_asked || stored_end > target.stored_end || is_whole && target.whole_us.is_none() {
            self.queued_lanes.on_progress(from, passing.begun_us);
        }
        target.whole_us = is_whole.then(|| target.whole_us.unwrap_or(cx.now.mono_us));
        target.news_us = cx.now.mono_us;
        if stored_end > target.stored_end {
            target.owes_us = cx.now.mono_us;
        }
        target.stored_end = if was_asked { stored_end } else { target.stored_end.max(stored_end) };
        // On a long or slow line, an answer may be older than the last chunks that were sent.
        let is_overdue = was_asked && target.waited_us(cx, target.owes_us) >= RESEND_US;
        if passing.owes_answer {
            passing.first_ingest = passing.first_ingest.or(first_ingest.filter(|_| stored_end > 0));
            if passing.targets.iter().all(|target| target.asked_us.is_none()) {
                match passing.first_holder(cx, &self.rivals) {
                    Some((position, address)) => passing.set_target(cx, position, Target::new(address, cx.now)),
                    None => passing.go_back(cx),
                }
            }
        } else if is_overdue && stored_end < passing.received_end {
            passing.go_back(cx); // What was sent got lost.
        }
        passing.tell_progress(cx);
    }

    /// A holder will not store the bytes. It may name another core of its node that has room.
    pub fn on_refused(
        &mut self,
        cx: &mut Context<'_>,
        from: Address,
        object: ObjectId,
        (refusal, text): (Refusal, String),
        other_core: Option<CoreId>,
    ) {
        let Some(passing) = find(&mut self.uploads, object) else { return cx.discard(Discard::Outdated) };
        let Some(position) = passing.targets.iter().position(|target| target.address == from) else {
            return cx.discard(Discard::Outdated);
        };
        match refusal {
            Refusal::DifferentBytes => passing.withdraw(cx, refusal, text),
            Refusal::NoSpace
                if let Some(core) = other_core
                    && passing.try_core(cx, position, core) =>
            {
                let planned = passing.targets[position].planned;
                self.detours.add(planned, core, cx.now);
            }
            Refusal::NoSpace => {
                passing.placement.full.push(from.node);
                let is_untried = passing.placing(cx).next_untried().is_some();
                if passing.replace(cx, position) {
                    return;
                }
                if is_untried {
                    // "No space" would be final, and evict history.
                    let text = "a node that may have room is not ready; try again".to_owned();
                    return self.end(cx, object.image, Refusal::Busy, text);
                }
                let text = format!("no node has room for another copy ({text}); free space or add disks");
                passing.withdraw(cx, refusal, text);
            }
            _ if passing.replace(cx, position) => {}
            _ => self.end(cx, object.image, refusal, text),
        }
    }

    /// The leader decided, or cannot now.
    pub fn on_decided(&mut self, cx: &mut Context<'_>, object: ObjectId, answer: Answer, shares: &mut Shares) {
        if find(&mut self.uploads, object).is_none() {
            return cx.discard(Discard::Outdated);
        }
        let image = object.image;
        self.stalls.end(&image);
        match answer {
            Answer::LeaderLagged => self.end(cx, image, Refusal::Busy, "the leader changed; try again".to_owned()),
            Answer::SessionUnknown => {
                let text = format!("the cluster does not know the session of image {image}; open a new one");
                self.end(cx, image, Refusal::SessionUnknown, text);
            }
            Answer::Other(LeaderAnswer::Ready { index, holders, full, timeline }) => {
                let passing = self.uploads.remove(&image).expect("looked at above");
                passing.note_time(cx, &mut self.rivals);
                passing.targets.iter().for_each(|it| self.queued_lanes.on_progress(it.address, passing.begun_us));
                shares.on_good(passing.payer);
                shares.on_accepted(
                    passing.payer,
                    if passing.begin.passes { 0 } else { passing.begin.fingerprint.length },
                );
                passing.finish(cx, ClientReply::Accepted { image, records: vec![index], holders, full, timeline });
            }
            Answer::Other(LeaderAnswer::Refused { refusal, text }) => {
                let payer = self.uploads[&image].payer;
                if refusal.is_transient() {
                    shares.on_good(payer);
                } else {
                    shares.on_bad(payer, cx.now.mono_us);
                }
                let text = redacted(payer.grant(&cx.view.grants), text);
                self.end(cx, image, refusal, text);
            }
            other => {
                tracing::warn!(%image, ?other, "the leader answered an intent with something else");
                cx.discard(Discard::Malformed);
            }
        }
    }

    /// Bytes that each client has under way.
    pub fn under_way(&self) -> BTreeMap<Payer, u64> {
        let mut bytes = BTreeMap::new();
        self.uploads.values().for_each(|passing| *bytes.entry(passing.payer).or_default() += passing.bytes());
        bytes
    }

    /// Notes the uploads that wait for the cluster. Called every `REPORT_US`.
    pub fn look_for_stalls(&mut self, cx: &Context<'_>) {
        self.stalls.next_look();
        let older = self.uploads.iter().filter(|(_, passing)| cx.now.mono_us >= passing.begun_us + REPORT_US);
        for (image, passing) in older {
            if passing.targets.iter().any(|target| cx.backlogs.is_moving(target.address, Lane::Store, cx.now)) {
                self.stalls.end(image);
            } else if passing.has_its_nodes(cx) && passing.waits_for_cluster() {
                self.stalls.note(*image, passing.stored_end());
            }
        }
        self.stalls.end_if(|image, stored_end| {
            self.uploads.get(image).is_some_and(|passing| passing.stored_end() > stored_end)
        });
    }

    /// How many uploads make no progress.
    pub fn stalled(&self) -> u64 {
        self.stalls.count()
    }

    /// How many there are.
    pub fn count(&self) -> u64 {
        self.uploads.len() as u64
    }

    /// The client is gone. What it sent stays with the holders, and it may continue anywhere.
    pub fn on_client_closed(&mut self, cx: &mut Context<'_>, conn: ConnId, shares: &mut Shares) {
        self.pulses_us.remove(&conn);
        self.uploads.retain(|_, passing| {
            passing.displaced.retain(|other| *other != conn);
            if passing.conn == conn {
                shares.on_abandoned(passing.payer, passing.bytes());
                cx.requests.forget(passing.request);
            }
            passing.conn != conn
        });
    }

    /// A node cannot be reached: other nodes take its copies at once.
    pub fn on_unreachable(&mut self, cx: &mut Context<'_>, node: NodeId) {
        for passing in self.uploads.values_mut() {
            if let Some(position) = passing.targets.iter().position(|target| target.address.node == node) {
                passing.replace(cx, position);
            }
        }
    }

    /// The nodes that owe an answer about an upload, or got a rival for that.
    pub fn awaited(&self, now: Now) -> impl Iterator<Item = NodeId> {
        let targets = self.uploads.values().flat_map(|passing| &passing.targets);
        targets
            .filter(|target| target.asked_us.is_some())
            .map(|target| target.address.node)
            .chain(self.rivals.rivalled(now))
    }

    /// Asks holders that are silent, replaces those that are gone, and ends what cannot go on here.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, idle_us: u64) {
        let now_us = cx.now.mono_us;
        if cx.view.contact || self.contact_us == 0 {
            self.contact_us = now_us;
        }
        let is_mute = now_us >= self.contact_us + STALL_US;
        // A sender that is silent must not keep others from sending.
        let is_crowded = self.uploads.len() > INGEST_UPLOADS_MAX / 2;
        let idle_us = if is_crowded { idle_us.min(CROWDED_IDLE_US) } else { idle_us };
        let is_idle = |passing: &Passing| {
            let owes_bytes = !passing.owes_answer && passing.received_end < passing.begin.fingerprint.length;
            let pulse_us = || self.pulses_us.get(&passing.conn).copied().unwrap_or(0);
            owes_bytes && now_us >= passing.turn_us + idle_us && now_us >= pulse_us() + idle_us
        };
        let over = self.uploads.iter().filter(|(_, passing)| is_mute || is_idle(passing));
        for image in over.map(|(&image, _)| image).collect::<Vec<_>>() {
            if is_mute {
                self.end(cx, image, Refusal::NoLeader, NO_LEADER.to_owned());
            } else {
                self.end(cx, image, Refusal::Busy, "the upload timed out; start it again".to_owned());
            }
        }
        self.rivals.on_tick(cx.now);
        self.detours.on_tick(cx.now);
        let targets = self.uploads.values().flat_map(|passing| &passing.targets);
        self.queued_lanes.on_tick(cx, targets.filter_map(|target| Some((target.address, target.asked_us?))));
        let sent = self.uploads.values().filter(|passing| passing.received_end == passing.begin.fingerprint.length);
        self.crowding.on_tick(
            cx.now,
            cx.view.ring.member(cx.me.node).map_or(1, data_cores),
            sent.flat_map(|passing| passing.late_holders(&self.batching).map(|node| (node, passing.turn_us))),
        );
        for passing in self.uploads.values_mut() {
            passing.recruit(cx, &self.rivals);
            passing.look_after(cx);
            passing.hurry(cx, &mut self.rivals);
            passing.time_own_copy(cx);
            // A slow sender should hear of a refusal before it has sent everything.
            if passing.received_end < passing.begin.fingerprint.length && now_us >= passing.begun_us + TICK_US {
                passing.announce(cx);
            }
        }
        self.batching.on_tick(cx);
    }

    /// Results do not count: workers try what may be refused, and their inputs stay in the pool.
    fn count_refusal(&mut self, cx: &Context<'_>, begin: &Begin, refusal: Refusal) {
        if begin.input.is_none() {
            self.refusals.on_answer(cx.now.mono_us, refusal);
        }
    }

    fn end(&mut self, cx: &mut Context<'_>, image: ImageId, refusal: Refusal, text: String) {
        let passing = self.uploads.remove(&image).expect("the caller found it");
        cx.requests.forget(passing.request);
        self.count_refusal(cx, &passing.begin, refusal);
        passing.finish(cx, ClientReply::Refused { image, refusal, text });
    }
}

impl Passing {
    fn placing<'a, 'c>(&'a self, cx: &'a Context<'c>) -> Placing<'a, 'c> {
        let nodes = self.targets.iter().map(|target| target.address.node).collect();
        Placing { cx, begin: &self.begin, placement: &self.placement, nodes }
    }

    /// Asks the leader now, if that was left to a batch.
    fn announce(&self, cx: &mut Context<'_>) {
        cx.requests.send_deferred(cx.me, cx.now, self.request, cx.out);
    }

    /// What the client has uploaded.
    fn bytes(&self) -> u64 {
        if self.begin.passes { 0 } else { self.received_end }
    }

    /// Whether a leader and all holders are up.
    fn has_its_nodes(&self, cx: &Context<'_>) -> bool {
        let has_enough = self.begin.passes || self.targets.len() >= usize::from(cx.view.copies);
        cx.view.contact && has_enough && self.targets.iter().all(|target| cx.is_up(target.address.node))
    }

    /// Whether it waits for a holder or the leader, and not for its sender.
    fn waits_for_cluster(&self) -> bool {
        let is_sent = self.received_end == self.begin.fingerprint.length;
        if self.owes_answer || self.targets.iter().any(|target| target.stored_end < self.received_end) {
            return true;
        }
        // Otherwise the sender may still owe an earlier image.
        is_sent && self.begin.after.is_none() && self.begin.image.sequence <= self.begin.low_water
    }

    /// Tells the outcome. Otherwise a displaced connection would wait for seconds before it asks again.
    fn finish(self, cx: &mut Context<'_>, outcome: ClientReply) {
        self.displaced.into_iter().for_each(|conn| cx.reply(conn, outcome.clone()));
        cx.reply(self.conn, outcome);
    }

    /// Takes further holders until there are as many as make the image accepted.
    fn recruit(&mut self, cx: &Context<'_>, rivals: &Rivals) {
        let copies = if self.is_withdrawn || self.begin.passes { 0 } else { usize::from(cx.view.copies) };
        if self.targets.len() < copies {
            let found = self.placing(cx).recruit(rivals, copies);
            self.targets.extend(found.into_iter().map(|address| Target::new(address, cx.now)));
        }
    }

    /// All targets have said how much they have. If only some have bytes, another copy may lie where the upload began.
    /// Returns the position of a target without bytes, and the core that should take its place.
    fn first_holder(&mut self, cx: &Context<'_>, rivals: &Rivals) -> Option<(usize, Address)> {
        let first_ingest = self.first_ingest.take()?;
        let position = self.targets.iter().rposition(|target| target.stored_end == 0)?;
        Some((position, self.placing(cx).first_holder(rivals, first_ingest, self.targets[position].address.node)?))
    }

    /// Puts another node in the place of one that failed. Returns whether there is one.
    fn replace(&mut self, cx: &mut Context<'_>, position: usize) -> bool {
        let lost = self.targets[position].address.node;
        if !self.placement.full.contains(&lost) {
            cx.suspects.insert(lost, cx.now);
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

    /// Puts another core of the same node in the place of one without room. Returns false if that one was tried already.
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
        if self.owes_answer {
            self.ask(cx, position);
        } else if self.received_end > 0 {
            self.go_back(cx);
        }
    }

    /// Asks all holders from where the client is to continue.
    fn resume(&mut self, cx: &mut Context<'_>) {
        if self.begin.passes {
            return cx.reply(
                self.conn,
                ClientReply::BeginAnswer { image: self.begin.image, resume_from: self.received_end },
            );
        }
        self.owes_answer = true;
        (0..self.targets.len()).for_each(|position| self.ask(cx, position));
    }

    fn ask(&mut self, cx: &mut Context<'_>, position: usize) {
        let (image, fingerprint) = (self.begin.image, self.begin.fingerprint);
        let target = &mut self.targets[position];
        target.asked_us.get_or_insert(cx.now.mono_us);
        target.is_timed = true;
        target.news_us = cx.now.mono_us;
        // On the lane of the chunks, so that the answer counts those that were sent before.
        cx.send_on(Lane::Store, target.address, PeerMessage::StoreAsk { image, fingerprint });
    }

    /// Tells the client from where to send.
    fn go_back(&mut self, cx: &mut Context<'_>) {
        let resume_from = self.stored_end();
        self.targets.iter_mut().for_each(|target| target.owes_us = cx.now.mono_us);
        (self.owes_answer, self.received_end, self.turn_us) = (false, resume_from, cx.now.mono_us);
        cx.reply(self.conn, ClientReply::BeginAnswer { image: self.begin.image, resume_from });
    }

    /// What all holders have.
    fn stored_end(&self) -> u64 {
        self.targets.iter().map(|target| target.stored_end).min().unwrap_or(0)
    }

    fn tell_progress(&mut self, cx: &mut Context<'_>) {
        let stored_end = self.stored_end();
        if stored_end > self.told_end {
            // The client goes on after what it is told is stored.
            (self.told_end, self.received_end) = (stored_end, self.received_end.max(stored_end));
            cx.reply(self.conn, ClientReply::Progress { image: self.begin.image, durable_end: stored_end });
        }
    }

    fn look_after(&mut self, cx: &mut Context<'_>) {
        let now_us = cx.now.mono_us;
        for position in 0..self.targets.len() {
            let target = &self.targets[position];
            let node = target.address.node;
            let is_up = cx.view.ring.member(node).is_some_and(|member| member.up);
            let is_silent = target.asked_us.is_some_and(|since_us| target.waited_us(cx, since_us) >= STALL_US);
            if (!is_up || is_silent) && self.replace(cx, position) {
                // What waits for that node keeps the credit that the client needs to send it again.
                cx.out.extend((node != cx.me.node).then_some(Effect::HangUp { node }));
                continue;
            }
            let target = &self.targets[position];
            if now_us < target.news_us + RESEND_US {
                continue;
            }
            if target.waited_us(cx, target.owes_us) < RESEND_US {
                // The lane is slow. Without news, the client would begin again and send everything twice.
                cx.reply(self.conn, ClientReply::Progress { image: self.begin.image, durable_end: self.stored_end() });
            }
            self.ask(cx, position);
        }
    }

    /// The holders that have not reported it whole.
    fn late_holders(&self, batching: &Batching) -> impl Iterator<Item = NodeId> {
        let silent = self.targets.iter().filter(|target| target.whole_us.is_none()).map(|target| target.address.node);
        silent.filter(move |node| !self.is_batched || batching.lacks(self.begin.image, *node))
    }

    /// Unless it is asked, a holder of a lone small image reports only to the leader. This node would then seem to be
    /// behind whenever the other holder is.
    fn time_own_copy(&mut self, cx: &mut Context<'_>) {
        let is_sent = self.received_end == self.begin.fingerprint.length;
        let is_untold =
            |target: &Target| target.address.node == cx.me.node && !target.is_timed && target.whole_us.is_none();
        if is_sent
            && !self.is_batched
            && cx.now.mono_us >= self.turn_us + QUEUED_US / 2
            && let Some(position) = self.targets.iter().position(is_untold)
        {
            self.ask(cx, position);
        }
    }

    /// Gives a holder a rival if the image waits for it alone, and for far too long.
    fn hurry(&mut self, cx: &mut Context<'_>, rivals: &mut Rivals) {
        let is_sent = self.received_end == self.begin.fingerprint.length && !self.owes_answer;
        // An older holder never says that it has the bytes.
        if !is_sent || self.rivalled.is_some() || cx.view.enabled < Version::SLOW {
            return;
        }
        for position in 0..self.targets.len() {
            let (target, upload_us) = (&self.targets[position], self.turn_us - self.begun_us);
            let node = target.address.node;
            let patience_us = rivals.patience_us(node, upload_us, cx.now).filter(|_| target.whole_us.is_none());
            let Some(patience_us) = patience_us else { continue };
            let waited_us = target.waited_us(cx, rivals.counted_from_us(node, self.turn_us.max(target.owes_us)));
            if RIVAL_FACTOR * waited_us >= patience_us && self.targets.iter().any(|target| !target.is_timed) {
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
            let Some(rival) = self.placing(cx).next_prompt(rivals, &others) else { continue };
            tracing::debug!(image = %self.begin.image, %node, %rival, waited_us, "a late holder gets a rival");
            rivals.on_rival(node, cx.now);
            (self.targets[position], self.rivalled) = (Target::new(rival, cx.now), Some(node));
            return self.go_back(cx);
        }
    }

    /// The image is accepted: its holders took no longer than this.
    fn note_time(&self, cx: &Context<'_>, rivals: &mut Rivals) {
        for target in &self.targets {
            rivals.on_accepted(target.address.node, cx.now.mono_us - self.turn_us);
            rivals.on_progress(target.address.node, cx.now);
        }
        if let Some(node) = self.rivalled {
            // So a holder that stays late, as behind a crowded line, does not have every image written once more.
            rivals.on_accepted(node, cx.now.mono_us - self.begun_us);
        }
    }

    /// The image can never be accepted: that becomes a record, and its answer goes to the client. What still arrives is dropped:
    /// holders would refuse it again, and the client would be sent back again, until the record is applied.
    fn withdraw(&mut self, cx: &mut Context<'_>, refusal: Refusal, text: String) {
        (self.is_withdrawn, self.owes_answer) = (true, false);
        self.targets.clear();
        cx.requests.forget(self.request);
        let Begin { image, low_water, fingerprint, .. } = self.begin;
        let body = LeaderRequest::Withdraw { image, low_water, fingerprint, refusal, text, key: Some(self.begin.key) };
        self.request = cx.requests.ask(cx.me, cx.now, Purpose::Image(ObjectId { image, fingerprint }), body, cx.out);
    }
}

/// The object on its way: other bytes under the same id are not meant.
fn find(uploads: &mut BTreeMap<ImageId, Box<Passing>>, object: ObjectId) -> Option<&mut Passing> {
    uploads.get_mut(&object.image).map(Box::as_mut).filter(|passing| passing.begin.fingerprint == object.fingerprint)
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

pub(super) const NO_LEADER: &str = "no leader: fewer than a majority of the voters can be reached";

fn check(cx: &Context<'_>, begin: &Begin) -> Option<(Refusal, String)> {
    let view = cx.view;
    if let Some(why) = view.not_ready() {
        return Some((Refusal::NotReady, why.to_owned()));
    }
    if begin.cluster != view.cluster {
        let text = format!("the session is of cluster {}, this is cluster {}", begin.cluster, view.cluster);
        return Some((Refusal::WrongCluster, text));
    }
    if begin.fingerprint.length == 0 {
        return Some((Refusal::ImageEmpty, "an image has at least one byte".to_owned()));
    }
    if begin.fingerprint.length > view.image_bytes_max {
        let text = format!(
            "the image has {} bytes, this cluster accepts at most {} (image_bytes_max)",
            begin.fingerprint.length, view.image_bytes_max
        );
        return Some((Refusal::ImageTooLarge, text));
    }
    (!view.contact).then(|| (Refusal::NoLeader, NO_LEADER.to_owned()))
}

fn is_same(one: &Begin, other: &Begin) -> bool {
    (one.image, one.fingerprint, &one.description, &one.receivers, one.origin, &one.input, one.passes, one.output)
        == (
            other.image,
            other.fingerprint,
            &other.description,
            &other.receivers,
            other.origin,
            &other.input,
            other.passes,
            other.output,
        )
}
