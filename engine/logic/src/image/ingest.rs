//! Stage ingest: takes images from senders, feeds all their holders, and asks the leader to accept them.
//!
//! ```text
//! client --Begin--> Intent to the leader      client --Chunk--> Store to each holder, in parallel
//! leader: enough holders have the bytes and it is the image's turn --Ready--> Accepted
//! ```
//! `placing` chooses the holders. Small images in company ask only when they have their copies, and together (`batching`).
//!
//! | file | decides |
//! |---|---|
//! | `upload` | the phases and holders of one image |
//! | `repeats` | which of the waiting images repeat their messages |
//!
//! Nothing here is durable and nothing needs to be. If this core dies, the client continues at another one, and the holders say
//! from where. Only the ingest drives an image: it repeats the intent, asks holders that are silent, and replaces those that
//! are gone or very late (`rivals`). Whatever it cannot carry out for good becomes a record, so that the image never arrives later.
//!
//! To the client: a `Begin` that resumes is answered by one `BeginAnswer`. Any other one means "go back to there".

mod repeats;
mod upload;

use std::collections::{BTreeMap, BTreeSet};

use proto::client::{Begin, ChunkHead, ClientReply};
use proto::discards::Discard;
use proto::error::Refusal;
use proto::ids::{Address, CoreId, Holder, ImageId, NodeId, ObjectId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::peer::{Lane, LeaderAnswer};

use self::repeats::Repeats;
pub(crate) use self::upload::Told;
use self::upload::Upload;
use crate::image::batching::Batching;
use crate::image::crowding::Crowding;
use crate::image::detours::Detours;
use crate::image::placing::Placement;
use crate::image::redaction::redacted;
use crate::image::refusals::{NO_LEADER, Refusals};
use crate::image::rivals::Rivals;
use crate::image::shares::{Payer, Shares};
use crate::seam::context::Context;
use crate::seam::io::{Body, ConnId, Effect, Now};
use crate::seam::lanes::Suspicion;
use crate::seam::limits::{
    BATCH_COMPANY, CROWDED_IDLE_US, INGEST_UPLOADS_MAX, REPORT_US, STALL_US, TICK_US, UPLOADS_A_CLIENT,
};
use crate::seam::mutant::sized;
use crate::seam::requests::Answer;
use crate::seam::stalls::Stalls;
use crate::seam::view::data_cores;

/// The images that pass through this core.
#[derive(Debug, Default)]
pub(crate) struct Ingest {
    uploads: BTreeMap<ImageId, Box<Upload>>,
    pulses_us: BTreeMap<ConnId, u64>, // when bytes of a slow client last arrived
    contact_us: u64,                  // when a leader was last heard
    batching: Batching,
    repeats: Repeats,
    rivals: Rivals,
    crowding: Crowding,
    detours: Detours,
    stalls: Stalls<ImageId>,
    stalled_by: BTreeSet<NodeId>, // the holders that stalled uploads have waited for, since there last were none
    pub refusals: Refusals,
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
            return known.on_begin_again(cx, conn, payer, begin);
        }
        if self.uploads.len() >= INGEST_UPLOADS_MAX || !cx.requests.has_room() {
            let text = "too many uploads pass through this core; try again".to_owned();
            return cx.reply(conn, ClientReply::Refused { image, refusal: Refusal::Busy, text });
        }
        let is_over = self.uploads.len() >= UPLOADS_A_CLIENT
            && self.uploads.values().filter(|upload| upload.payer == payer).count() >= UPLOADS_A_CLIENT;
        let busy = match is_over {
            true => Some(format!("more than {UPLOADS_A_CLIENT} uploads from one client; wait for some")),
            false => shares.begin(payer, cx.now.mono_us),
        };
        if let Some(text) = busy {
            cx.reply(conn, ClientReply::Refused { image, refusal: Refusal::Busy, text });
            return cx.out.push(Effect::ClientRest { conn });
        }
        let placement = Placement::new(cx, &begin, &self.crowding);
        let is_batched = (begin.passes || begin.fingerprint.length <= CHUNK_BYTES_MAX as u64)
            && self.uploads.len() >= sized(BATCH_COMPANY, 0)
            && fault.is_none()
            && !begin.resumes;
        let mut upload = Upload::new(cx, conn, payer, begin, placement, is_batched);
        if is_batched {
            let Begin { fingerprint, passes, .. } = upload.begin;
            self.batching.add(ObjectId { image, fingerprint }, upload.request, !passes);
        }
        match fault {
            // The leader gets no intent: it would judge, and tell of, inboxes that this key may not touch. Later images
            // of the session wait until the refusal is decided.
            Some((refusal, text)) => upload.withdraw(cx, refusal, text),
            None => upload.start(cx, &self.detours),
        }
        self.uploads.insert(image, Box::new(upload));
    }

    /// Bytes of an image.
    pub fn on_chunk(&mut self, cx: &mut Context<'_>, conn: ConnId, head: ChunkHead, body: Body) {
        match self.uploads.get_mut(&head.image).filter(|upload| upload.conn == conn) {
            Some(upload) => match text_of_plain(cx, &upload.begin, head, body) {
                Some(text) => self.end(cx, head.image, Refusal::WrongSeal, text),
                None => upload.on_chunk(cx, head, body),
            },
            None => cx.discard(Discard::OutOfOrder),
        }
        cx.release(body.buf);
    }

    /// Bytes of a client are arriving slowly: it is not idle.
    pub fn on_pulse(&mut self, conn: ConnId, now: Now) {
        self.pulses_us.insert(conn, now.mono_us);
    }

    /// A holder has all bytes of these.
    pub fn on_whole(&mut self, cx: &mut Context<'_>, holder: Holder, objects: &[ObjectId]) {
        // A holder repeats this whenever it is asked.
        if let Some(first) = objects.first()
            && self.batching.lacks(first.image, holder.address.node)
            && let Some(upload) = self.uploads.get(&first.image)
        {
            cx.lanes.on_advanced(holder.address, upload.begun_us);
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
    pub fn on_told(&mut self, cx: &mut Context<'_>, from: Address, object: ObjectId, told: Told) {
        if told.is_whole {
            cx.lanes.on_finished(from.node, cx.now);
        }
        match find(&mut self.uploads, object) {
            Some(upload) => upload.on_told(cx, from, told),
            None => cx.discard(Discard::Outdated),
        }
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
        let Some(upload) = find(&mut self.uploads, object) else { return cx.discard(Discard::Outdated) };
        if let Some((refusal, text)) = upload.on_refused(cx, from, refusal, text, other_core, &mut self.detours) {
            self.end(cx, object.image, refusal, text);
        }
    }

    /// The leader decided, or cannot now.
    pub fn on_decided(&mut self, cx: &mut Context<'_>, object: ObjectId, answer: Answer, shares: &mut Shares) {
        let Some(upload) = find(&mut self.uploads, object) else { return cx.discard(Discard::Outdated) };
        let image = object.image;
        self.stalls.end(&image);
        self.repeats.on_decided(upload, cx.now);
        match answer {
            Answer::LeaderLagged => self.end(cx, image, Refusal::Busy, "the leader changed; try again".to_owned()),
            Answer::SessionUnknown => {
                let text = format!("the cluster does not know the session of image {image}; open a new one");
                self.end(cx, image, Refusal::SessionUnknown, text);
            }
            Answer::Other(LeaderAnswer::Ready { index, holders, full, timeline }) => {
                let upload = self.uploads.remove(&image).expect("looked at above");
                upload.on_accepted(cx, &mut self.rivals);
                shares.on_good(upload.payer);
                shares.on_accepted(upload.payer, if upload.begin.passes { 0 } else { upload.begin.fingerprint.length });
                upload.finish(cx, ClientReply::Accepted { image, records: vec![index], holders, full, timeline });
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
        self.uploads.values().for_each(|upload| *bytes.entry(upload.payer).or_default() += upload.bytes());
        bytes
    }

    /// Notes the uploads that wait for the cluster. Called every `REPORT_US`.
    pub fn look_for_stalls(&mut self, cx: &Context<'_>) {
        self.stalls.next_look();
        let older = self.uploads.iter().filter(|(_, upload)| cx.now.mono_us >= upload.begun_us + REPORT_US);
        for (image, upload) in older {
            if upload.holders().any(|holder| cx.lanes.is_moving(holder, Lane::Store, cx.now)) {
                self.stalls.end(image);
            } else if !upload.is_quiet(cx.now) && upload.has_its_nodes(cx) && upload.waits_for_cluster() {
                self.stalls.note(*image, upload.stored_end());
            }
        }
        self.stalls
            .end_if(|image, stored_end| self.uploads.get(image).is_some_and(|upload| upload.stored_end() > stored_end));
        if self.stalls.count() == 0 {
            self.stalled_by.clear();
        }
        let stalled = self.stalls.stalled().filter_map(|image| self.uploads.get(image));
        self.stalled_by.extend(stalled.flat_map(|upload| upload.queries()).map(|(holder, _)| holder.node));
    }

    /// The holders for which stalled uploads wait.
    pub fn stalled_by(&self) -> Vec<NodeId> {
        self.stalled_by.iter().copied().collect()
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
        self.uploads.retain(|_, upload| {
            upload.displaced.retain(|other| *other != conn);
            if upload.conn == conn {
                shares.on_abandoned(upload.payer, upload.bytes());
                cx.requests.forget(upload.request);
            }
            upload.conn != conn
        });
    }

    /// A node cannot be reached: other nodes take its copies at once.
    pub fn on_unreachable(&mut self, cx: &mut Context<'_>, node: NodeId) {
        self.uploads.values_mut().for_each(|upload| _ = upload.on_absent(cx, node));
    }

    /// The nodes that owe an answer about an upload.
    pub fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.uploads.values().flat_map(|upload| upload.queries()).map(|(holder, _)| holder.node)
    }

    /// Ends what cannot go on here, replaces holders that are gone, and repeats what may have been lost.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, idle_us: u64) {
        self.end_hopeless(cx, idle_us);
        self.rivals.on_tick(cx.now);
        self.detours.on_tick(cx.now);
        cx.lanes.on_tick(cx.now, self.uploads.values().flat_map(|upload| upload.queries()));
        let sent = self.uploads.values().filter(|upload| upload.is_sent());
        self.crowding.on_tick(
            cx.now,
            cx.view.ring.member(cx.me.node).map_or(1, data_cores),
            sent.flat_map(|upload| upload.late_holders(&self.batching).map(|node| (node, upload.turn_us))),
        );
        self.uploads.values_mut().for_each(|upload| upload.recruit(cx));
        self.replace_holders(cx);
        self.repeats.on_tick(cx, &mut self.uploads, idle_us);
        for upload in self.uploads.values_mut() {
            upload.hurry(cx, &self.rivals);
            upload.time_own_copy(cx);
            // A slow sender should hear of a refusal before it has sent everything.
            if !upload.is_sent() && !upload.is_quiet(cx.now) && cx.now.mono_us >= upload.begun_us + TICK_US {
                upload.announce(cx);
            }
        }
        self.batching.on_tick(cx);
    }

    /// Ends all uploads if there is no leader, and those whose senders are silent.
    fn end_hopeless(&mut self, cx: &mut Context<'_>, idle_us: u64) {
        let now_us = cx.now.mono_us;
        if cx.view.contact || self.contact_us == 0 {
            self.contact_us = now_us;
        }
        let is_mute = now_us >= self.contact_us + STALL_US;
        // A sender that is silent must not keep others from sending.
        let is_crowded = self.uploads.len() > INGEST_UPLOADS_MAX / 2;
        let idle_us = if is_crowded { idle_us.min(CROWDED_IDLE_US) } else { idle_us };
        let is_idle = |upload: &Upload| {
            let pulse_us = || self.pulses_us.get(&upload.conn).copied().unwrap_or(0);
            upload.is_senders_turn() && now_us >= upload.turn_us + idle_us && now_us >= pulse_us() + idle_us
        };
        let over = self.uploads.iter().filter(|(_, upload)| is_mute || is_idle(upload));
        for image in over.map(|(&image, _)| image).collect::<Vec<_>>() {
            if is_mute {
                self.end(cx, image, Refusal::NoLeader, NO_LEADER.to_owned());
            } else {
                self.end(cx, image, Refusal::Busy, "the upload timed out; start it again".to_owned());
            }
        }
    }

    /// Replaces the holders that are down or silent. What one upload has found out holds for all.
    fn replace_holders(&mut self, cx: &mut Context<'_>) {
        let holders = self.uploads.values().flat_map(|upload| upload.holders()).map(|holder| holder.node);
        let is_down = |node: &NodeId| !cx.view.ring.member(*node).is_some_and(|member| member.up);
        let down = BTreeSet::from_iter(holders.filter(is_down));
        let mut left = BTreeSet::new();
        for node in down {
            for upload in self.uploads.values_mut() {
                left.extend(upload.on_absent(cx, node).then_some(node));
            }
        }
        let silent = BTreeSet::from_iter(self.uploads.values().flat_map(|upload| upload.silent_holders(cx)));
        for node in silent {
            cx.lanes.suspect(node, Suspicion::Silent, cx.now);
            self.uploads.values_mut().for_each(|upload| upload.on_silent(cx, node));
            left.insert(node);
        }
        // What waits for such a node keeps the credit that the client needs to send it again.
        left.remove(&cx.me.node);
        cx.out.extend(left.into_iter().map(|node| Effect::HangUp { node }));
    }

    /// Results do not count: workers try what may be refused, and their inputs stay in the pool.
    fn count_refusal(&mut self, cx: &Context<'_>, begin: &Begin, refusal: Refusal) {
        if begin.input.is_none() {
            self.refusals.on_answer(cx.now.mono_us, refusal);
        }
    }

    fn end(&mut self, cx: &mut Context<'_>, image: ImageId, refusal: Refusal, text: String) {
        let upload = self.uploads.remove(&image).expect("the caller found it");
        cx.requests.forget(upload.request);
        self.count_refusal(cx, &upload.begin, refusal);
        upload.finish(cx, ClientReply::Refused { image, refusal, text });
    }
}

/// Why no node may store this chunk: it begins a plain image that a link brings to a sealed receiver.
fn text_of_plain(cx: &Context<'_>, begin: &Begin, head: ChunkHead, body: Body) -> Option<String> {
    if begin.origin.is_none() || head.offset > 0 || body.looks_sealed {
        return None;
    }
    let name = begin.receivers.iter().find(|name| cx.view.sealed.contains(name.as_str()))?;
    Some(format!("{name:?} takes only sealed images, and this one is plain"))
}

/// The object on its way: other bytes under the same id are not meant.
fn find(uploads: &mut BTreeMap<ImageId, Box<Upload>>, object: ObjectId) -> Option<&mut Upload> {
    uploads.get_mut(&object.image).map(Box::as_mut).filter(|upload| upload.begin.fingerprint == object.fingerprint)
}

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
