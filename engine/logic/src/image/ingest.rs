//! The ingest stage: takes images from senders, feeds all their holders, and asks the leader to accept them.
//!
//! ```text
//! client --Begin--> Intent to the leader      client --Chunk--> Store to each holder, in parallel
//! leader: enough holders have the bytes and it is the image's turn --Ready--> Accepted
//! ```
//! `placement` chooses the holders. Concurrent small images ask only when they have their copies, and together
//! (`batches`).
//!
//! | file | decides |
//! |---|---|
//! | `upload` | the phases and holders of one image |
//! | `bundles` | the shortcut for small images that came in one frame |
//! | `retransmits` | which of the waiting images repeat their messages |
//!
//! Nothing here is durable and nothing needs to be. If this core dies, the client continues at another one, and the
//! holders say from where. Only the ingest drives an image: it repeats the intent, asks holders that are silent, and
//! replaces those that are gone or very late (`hedged_writes`). Whatever it cannot carry out for good becomes a record,
//! so that the image never arrives later.
//!
//! To the client: a `Begin` that resumes is answered by one `BeginReply`. Any other one means "go back to there".

mod bundles;
mod retransmits;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::bundles::{Bundle, StoreBundle};
use proto::client::{Begin, ChunkHead, ClientReply};
use proto::discards::DiscardReason;
use proto::ids::{CoreAddress, CoreId, Holder, ImageId, NodeId, ObjectId, RequestId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::peer::{Lane, LeaderReply, PeerMessage};
use proto::refusal::Refusal;
use proto::time::{Timestamp, micros};

pub(crate) use self::bundles::Acceptance;
use self::bundles::{BundleReplica, Bundles, IngestBundle};
use self::retransmits::Retransmits;
pub(crate) use self::upload::StoreProgress;
use self::upload::{IngestUpload, open_intent};
use crate::image::backlogs::HolderBacklogs;
use crate::image::batches::{BatchWriter, IntentBatcher};
use crate::image::core_redirects::CoreRedirects;
use crate::image::hedged_writes::HedgePolicy;
use crate::image::placement::{HolderSelector, ImagePlacement};
use crate::image::quotas::{QuotaOwner, Quotas};
use crate::image::redaction::redacted;
use crate::image::refusals::{NO_LEADER_TEXT, RecentRefusals};
use crate::io::context::Context;
use crate::io::events::{Body, ConnId, Effect, Now};
use crate::io::lanes::Suspicion;
use crate::io::limits::{
    BATCH_CONCURRENT_UPLOADS_MIN, BUNDLE_AGE_MAX, BUNDLE_STORING_MAX, IDLE_TIMEOUT_UNDER_LOAD, INGEST_UPLOADS_MAX,
    REPORT_INTERVAL, STALL_TIMEOUT, TICK, UPLOADS_PER_CLIENT_MAX,
};
use crate::io::mutant::{Mutant, sized};
use crate::io::queues::QueueSample;
use crate::io::replies::Rejection;
use crate::io::requests::RequestOutcome;
use crate::io::stalls::StallDetector;
use crate::io::traffic::AcceptanceTimes;
use crate::io::view::data_cores;

/// The images that pass through this core.
#[derive(Debug, Default)]
pub(crate) struct IngestStage {
    uploads: BTreeMap<ImageId, Box<IngestUpload>>,
    /// No image is in both `uploads` and `bundles`.
    bundles: Bundles,
    /// When bytes of a slow client last arrived.
    keepalives: BTreeMap<ConnId, Timestamp>,
    /// When a leader was last heard.
    leader_seen_at: Timestamp,
    batcher: IntentBatcher,
    retransmits: Retransmits,
    hedging: HedgePolicy,
    acceptance_times: AcceptanceTimes,
    backlogs: HolderBacklogs,
    redirects: CoreRedirects,
    stalls: StallDetector<ImageId>,
    /// The holders that stalled uploads have waited for. Cleared when no upload is stalled.
    stalled_by: BTreeSet<NodeId>,
    pub refusals: RecentRefusals,
}

impl IngestStage {
    /// A sender announces an image, or continues one. If it may not send it, `denied` says why.
    pub fn on_begin(
        &mut self,
        cx: &mut Context<'_>,
        conn: ConnId,
        quota_owner: QuotaOwner,
        begin: Begin,
        denied: Option<Rejection>,
        quotas: &mut Quotas,
    ) {
        let image = begin.image;
        self.dissolve_bundle_of(cx, image);
        let invalid = validate(cx, &begin);
        // Invalid and repeated `Begin`s start no upload, so the bounds on uploads would not slow a flood of them.
        if (invalid.is_some() || self.uploads.contains_key(&image)) && quotas.on_repeated(quota_owner, cx.now.mono) {
            cx.out.push(Effect::ThrottleClient { conn });
        }
        if let Some(Rejection { refusal, text }) = invalid {
            self.count_refusal(cx, &begin, refusal);
            return cx.reply(conn, ClientReply::Refused { image, refusal, text });
        }
        if let Some(known) = self.uploads.get_mut(&image) {
            if !is_same_image(&known.begin, &begin) {
                // Another connection sends something else under this id. A record will tell which is right.
                let refusal = if known.conn == conn { Refusal::DifferentBytes } else { Refusal::Busy };
                let text = format!("image {image} is being sent with other bytes or receivers; use a new image id");
                return cx.reply(conn, ClientReply::Refused { image, refusal, text });
            }
            return known.on_begin_again(cx, conn, quota_owner, begin);
        }
        if self.images() >= INGEST_UPLOADS_MAX || !cx.requests.has_capacity() {
            let text = "too many uploads pass through this core; try again".to_owned();
            return cx.reply(conn, ClientReply::Refused { image, refusal: Refusal::Busy, text });
        }
        let busy = if self.exceeds_share(quota_owner, 1) {
            Some(format!("more than {UPLOADS_PER_CLIENT_MAX} uploads from one client; wait for some"))
        } else {
            quotas.begin(quota_owner, cx.now.mono, 1)
        };
        if let Some(text) = busy {
            cx.reply(conn, ClientReply::Refused { image, refusal: Refusal::Busy, text });
            return cx.out.push(Effect::ThrottleClient { conn });
        }
        let placement = ImagePlacement::new(cx, &begin, &self.backlogs);
        let is_batched = (begin.reuses_input || begin.fingerprint.length <= CHUNK_BYTES_MAX as u64)
            && self.images() >= sized(BATCH_CONCURRENT_UPLOADS_MIN, 0)
            && denied.is_none()
            && !begin.resumes;
        let request = open_intent(cx, &begin);
        let mut upload = IngestUpload::new(conn, quota_owner, begin, placement, request, cx.now.mono, is_batched);
        if is_batched {
            let Begin { fingerprint, reuses_input, .. } = upload.begin;
            self.batcher.add(ObjectId { image, fingerprint }, upload.request, !reuses_input);
        }
        match denied {
            // The leader gets no intent: it would judge, and tell of, inboxes that this key may not touch. Later images
            // of the session wait until the refusal is decided.
            Some(Rejection { refusal, text }) => upload.withdraw(cx, refusal, text),
            None => upload.start(cx, &self.redirects),
        }
        self.uploads.insert(image, Box::new(upload));
    }

    /// Passes a bundle on to its holders. `first` is the `Begin` of its first image, which its sender may send. Gives the
    /// bundle back if its images must take the way of single ones.
    #[allow(clippy::too_many_arguments, reason = "they are those of a `Begin` and a `Chunk`")]
    pub fn on_bundle(
        &mut self,
        cx: &mut Context<'_>,
        conn: ConnId,
        quota_owner: QuotaOwner,
        first: &Begin,
        bundle: Bundle,
        body: Body,
        quotas: &mut Quotas,
    ) -> Result<(), Bundle> {
        if validate(cx, first).is_some() || !self.may_take(cx, quota_owner, &bundle) {
            return Err(bundle);
        }
        let placement = ImagePlacement::new(cx, first, &self.backlogs);
        let copies = usize::from(cx.view.copies);
        let holders = HolderSelector { cx, begin: first, placement: &placement, nodes: Vec::new() }.select(copies);
        if holders.len() < copies
            || !placement.suits_all(cx, &bundle)
            || quotas.begin(quota_owner, cx.now.mono, bundle.images.len() as u32).is_some()
        {
            return Err(bundle);
        }
        let replicas =
            Vec::from_iter(holders.iter().map(|&planned| BundleReplica::new(planned, self.redirects.resolve(planned))));
        for replica in &replicas {
            let message = PeerMessage::StoreBundle(StoreBundle {
                objects: bundle.images.iter().map(|image| image.object()).collect(),
                is_outbound: placement.is_outbound(first),
                readers: placement.readers_at(cx, first, &holders, replica.address.node),
                crc32: body.crc32,
            });
            cx.send_body(Lane::Store, replica.address, message, body);
        }
        self.bundles.add(cx, IngestBundle::new(conn, quota_owner, bundle, replicas, cx.now.mono));
        Ok(())
    }

    /// The leader has accepted an image. Returns false if the request is not that of a bundled one.
    pub fn on_bundled_accepted(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        acceptance: Acceptance<'_>,
        quotas: &mut Quotas,
    ) -> bool {
        self.bundles.on_accepted(cx, request, acceptance, |cx, bundle, image| {
            let waited = cx.now.mono - bundle.started_at;
            cx.counts.count_accepted(image.fingerprint.length, micros(waited));
            self.acceptance_times.add(image.fingerprint.length, waited);
            quotas.refund_refusal(bundle.quota_owner);
            quotas.on_accepted(bundle.quota_owner, image.fingerprint.length);
            self.retransmits.on_flowing(cx.now);
            for replica in bundle.replicas.iter().filter(|_| bundle.is_finished()) {
                self.hedging.on_accepted(replica.address.node, waited);
                cx.lanes.on_finished(replica.address.node, cx.now);
                cx.lanes.on_advanced(replica.address, bundle.started_at);
            }
        })
    }

    /// Dissolves the bundle that waits for the answer to this request, if one does.
    pub fn dissolve_bundle_with(&mut self, cx: &mut Context<'_>, request: RequestId) {
        if let Some((first, bundle)) = self.bundles.take(cx, request) {
            self.dissolve(cx, first, &bundle);
        }
    }

    /// Passes a sender's chunk to its upload.
    pub fn on_chunk(&mut self, cx: &mut Context<'_>, conn: ConnId, head: ChunkHead, body: Body) {
        match self.uploads.get_mut(&head.image).filter(|upload| upload.conn == conn) {
            Some(upload) => match unsealed_refusal(cx, &upload.begin, head, body) {
                Some(text) => self.refuse(cx, head.image, Refusal::WrongSeal, text),
                None => upload.on_chunk(cx, head, body),
            },
            None => cx.discard(DiscardReason::OutOfOrder),
        }
        cx.release(body.buf);
    }

    /// Bytes of a client are arriving slowly: it is not idle.
    pub fn on_keepalive(&mut self, conn: ConnId, now: Now) {
        self.keepalives.insert(conn, now.mono);
    }

    /// Handles a holder's report that it has all bytes of these batched images.
    pub fn on_complete(&mut self, cx: &mut Context<'_>, holder: Holder, objects: &[ObjectId]) {
        // A holder repeats this whenever it is asked.
        if let Some(first) = objects.first()
            && self.batcher.lacks(first.image, holder.address.node)
            && let Some(upload) = self.uploads.get(&first.image)
        {
            cx.lanes.on_advanced(holder.address, upload.started_at);
        }
        let mut left = objects;
        while let Some(&first) = left.first() {
            let bundled = self.bundles.on_stored(cx, holder, left);
            if bundled == 0 {
                self.batcher.on_complete(holder, first, cx.view.copies);
            }
            left = &left[bundled.max(1)..];
        }
    }

    /// Resends the batched requests to the new leader.
    pub fn on_leader_change(&mut self, cx: &mut Context<'_>) {
        self.dissolve_bundles_if(cx, |bundle| bundle.asked_at.is_some());
        self.batcher.on_leader_change(cx);
    }

    /// Sends the batches that are ready. Called after all pending inputs.
    pub fn turn(&mut self, cx: &mut Context<'_>) {
        let mut batch = BatchWriter::default();
        self.batcher.turn(cx, &mut batch);
        self.bundles.turn(cx, &mut batch);
        batch.send(cx);
    }

    /// A holder says how much it has.
    pub fn on_store_progress(
        &mut self,
        cx: &mut Context<'_>,
        from: CoreAddress,
        object: ObjectId,
        progress: StoreProgress,
    ) {
        if progress.is_whole {
            cx.lanes.on_finished(from.node, cx.now);
        }
        self.dissolve_bundle_of(cx, object.image);
        match find(&mut self.uploads, object) {
            Some(upload) => upload.on_store_progress(cx, from, progress),
            None => cx.discard(DiscardReason::Outdated),
        }
    }

    /// A holder will not store the bytes. It may name another core of its node that has space.
    pub fn on_refused(
        &mut self,
        cx: &mut Context<'_>,
        from: CoreAddress,
        object: ObjectId,
        refusal: Refusal,
        text: String,
        other_core: Option<CoreId>,
    ) {
        self.dissolve_bundle_of(cx, object.image);
        let Some(upload) = find(&mut self.uploads, object) else { return cx.discard(DiscardReason::Outdated) };
        if let Some(Rejection { refusal, text }) =
            upload.on_refused(cx, from, refusal, text, other_core, &mut self.redirects)
        {
            self.refuse(cx, object.image, refusal, text);
        }
    }

    /// Handles the leader's answer to an intent or a withdrawal, and replies to the sender.
    pub fn on_decided(&mut self, cx: &mut Context<'_>, object: ObjectId, answer: RequestOutcome, quotas: &mut Quotas) {
        let Some(upload) = find(&mut self.uploads, object) else { return cx.discard(DiscardReason::Outdated) };
        let image = object.image;
        self.stalls.clear(&image);
        self.retransmits.on_decided(upload, cx.now);
        match answer {
            RequestOutcome::LeaderLagged => {
                self.refuse(cx, image, Refusal::Busy, "the leader changed; try again".to_owned())
            }
            RequestOutcome::SessionUnknown => {
                let text = format!("the cluster does not know the session of image {image}; open a new one");
                self.refuse(cx, image, Refusal::SessionUnknown, text);
            }
            RequestOutcome::Other(LeaderReply::Ready { index, holders, full, timeline }) => {
                let upload = self.uploads.remove(&image).expect("looked at above");
                upload.on_accepted(cx, &mut self.hedging);
                self.acceptance_times.add(upload.bytes(), cx.now.mono - upload.sender_turn_since);
                quotas.refund_refusal(upload.quota_owner);
                quotas.on_accepted(
                    upload.quota_owner,
                    if upload.begin.reuses_input { 0 } else { upload.begin.fingerprint.length },
                );
                upload.finish(cx, ClientReply::Accepted { image, records: vec![index], holders, full, timeline });
            }
            RequestOutcome::Other(LeaderReply::Refused { refusal, text }) => {
                let quota_owner = self.uploads[&image].quota_owner;
                if refusal.is_transient() {
                    quotas.refund_refusal(quota_owner);
                } else {
                    quotas.charge_refusal(quota_owner, cx.now.mono);
                }
                let text = redacted(quota_owner.grant(&cx.view.grants), text);
                self.refuse(cx, image, refusal, text);
            }
            other => {
                tracing::warn!(%image, ?other, "the leader answered an intent with something else");
                cx.discard(DiscardReason::Malformed);
            }
        }
    }

    /// Bytes that each client has under way.
    pub fn bytes_in_flight(&self) -> BTreeMap<QuotaOwner, u64> {
        let mut bytes = BTreeMap::new();
        for upload in self.uploads.values() {
            *bytes.entry(upload.quota_owner).or_default() += upload.bytes();
        }
        for bundle in self.bundles.iter() {
            *bytes.entry(bundle.quota_owner).or_default() += bundle.bytes();
        }
        bytes
    }

    /// Notes the uploads that wait for the cluster. Called every `REPORT_INTERVAL`.
    pub fn check_stalls(&mut self, cx: &Context<'_>) {
        self.stalls.begin_check();
        let older = self.uploads.iter().filter(|(_, upload)| cx.now.mono >= upload.started_at + REPORT_INTERVAL);
        for (image, upload) in older {
            if upload.holders().any(|holder| cx.lanes.is_moving(holder, Lane::Store, cx.now)) {
                self.stalls.clear(image);
            } else if !upload.is_quiet(cx.now) && upload.are_nodes_up(cx) && upload.waits_for_cluster() {
                self.stalls.observe(*image, upload.stored_end());
            }
        }
        self.stalls.clear_if(|image, stored_end| {
            self.uploads.get(image).is_some_and(|upload| upload.stored_end() > stored_end)
        });
        if self.stalls.count() == 0 {
            self.stalled_by.clear();
        }
        let stalled = self.stalls.stalled().filter_map(|image| self.uploads.get(image));
        self.stalled_by.extend(stalled.flat_map(|upload| upload.queries()).map(|(holder, _)| holder.node));
    }

    /// How long the images took that were accepted since the last call.
    pub fn take_acceptance_times(&mut self) -> AcceptanceTimes {
        std::mem::take(&mut self.acceptance_times)
    }

    /// The holders for which stalled uploads wait.
    pub fn stalled_by(&self) -> Vec<NodeId> {
        self.stalled_by.iter().copied().collect()
    }

    /// How many uploads make no progress.
    pub fn stalled(&self) -> u64 {
        self.stalls.count()
    }

    /// The number of images under way.
    pub fn count(&self) -> u64 {
        self.images() as u64
    }

    /// How many images wait in each stage.
    pub fn sample(&self) -> QueueSample {
        let mut sample = QueueSample::default();
        let mut batched = 0;
        let mut batched_uploading = 0;
        for upload in self.uploads.values() {
            if !upload.is_sent() {
                sample.uploading += 1;
                batched_uploading += u64::from(upload.is_batched());
            } else if upload.is_batched() {
                batched += 1;
            } else {
                sample.storing += 1;
            }
        }
        let batched_storing = self.batcher.storing().saturating_sub(batched_uploading).min(batched);
        sample.storing += batched_storing;
        sample.committing += batched - batched_storing;
        for bundle in self.bundles.iter() {
            let stage = if bundle.asked_at.is_some() { &mut sample.committing } else { &mut sample.storing };
            *stage += bundle.undecided_count();
        }
        sample
    }

    /// The number of bundles for which the leader was asked, or was not asked yet.
    pub fn count_bundles(&self, is_asked: bool) -> u64 {
        self.bundles.iter().filter(|bundle| bundle.asked_at.is_some() == is_asked).count() as u64
    }

    /// The client is gone. What it sent stays with the holders, and it may continue anywhere.
    pub fn on_client_closed(&mut self, cx: &mut Context<'_>, conn: ConnId, quotas: &mut Quotas) {
        self.keepalives.remove(&conn);
        for (_, bundle) in self.bundles.take_if(cx, |bundle| bundle.conn == conn) {
            quotas.on_abandoned(bundle.quota_owner, bundle.bytes());
        }
        self.uploads.retain(|_, upload| {
            upload.displaced.retain(|other| *other != conn);
            if upload.conn == conn {
                quotas.on_abandoned(upload.quota_owner, upload.bytes());
                cx.requests.forget(upload.request);
            }
            upload.conn != conn
        });
    }

    /// A node cannot be reached: other nodes take its copies at once.
    pub fn on_unreachable(&mut self, cx: &mut Context<'_>, node: NodeId) {
        self.dissolve_bundles_if(cx, |bundle| bundle.replicas.iter().any(|replica| replica.address.node == node));
        for upload in self.uploads.values_mut() {
            upload.on_node_unavailable(cx, node);
        }
    }

    /// The nodes with an unanswered query about an upload.
    pub fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.uploads.values().flat_map(|upload| upload.queries()).map(|(holder, _)| holder.node)
    }

    /// Ends what cannot go on here, replaces holders that are gone, and repeats what may have been lost.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, idle_timeout: Duration) {
        let now = cx.now.mono;
        self.dissolve_bundles_if(cx, |bundle| {
            now >= bundle.started_at + if bundle.asked_at.is_some() { BUNDLE_AGE_MAX } else { BUNDLE_STORING_MAX }
        });
        self.abort_timed_out(cx, idle_timeout);
        self.hedging.on_tick(cx.now);
        self.redirects.on_tick(cx.now);
        cx.lanes.on_tick(cx.now, self.uploads.values().flat_map(|upload| upload.queries()));
        let sent = self.uploads.values().filter(|upload| upload.is_sent());
        self.backlogs.on_tick(
            cx.now,
            cx.view.ring.member(cx.me.node).map_or(1, data_cores),
            sent.flat_map(|upload| upload.late_holders(&self.batcher).map(|node| (node, upload.sender_turn_since))),
        );
        for upload in self.uploads.values_mut() {
            upload.add_replicas(cx);
        }
        self.replace_holders(cx);
        self.retransmits.on_tick(cx, &mut self.uploads, idle_timeout);
        for upload in self.uploads.values_mut() {
            upload.hedge_if_late(cx, &self.hedging);
            upload.query_local_replica(cx);
            // A slow sender should hear of a refusal before it has sent everything.
            if !upload.is_sent() && !upload.is_quiet(cx.now) && cx.now.mono >= upload.started_at + TICK {
                upload.send_intent(cx);
            }
        }
        self.batcher.on_tick(cx);
    }

    fn images(&self) -> usize {
        self.uploads.len() + self.bundles.images()
    }

    /// Whether a client would have too many images under way with so many more.
    fn exceeds_share(&self, quota_owner: QuotaOwner, more: usize) -> bool {
        if self.images() + more <= UPLOADS_PER_CLIENT_MAX {
            return false;
        }
        let uploads = self.uploads.values().filter(|upload| upload.quota_owner == quota_owner).count();
        let bundles = self.bundles.iter().filter(|bundle| bundle.quota_owner == quota_owner);
        uploads + bundles.flat_map(IngestBundle::undecided).count() + more > UPLOADS_PER_CLIENT_MAX
    }

    /// Whether all images of this bundle are new, and no limit refuses any of them.
    fn may_take(&self, cx: &Context<'_>, quota_owner: QuotaOwner, bundle: &Bundle) -> bool {
        let count = bundle.images.len();
        let is_known = |image| self.uploads.contains_key(&image) || self.bundles.request_of(image).is_some();
        self.images() + count <= INGEST_UPLOADS_MAX
            && cx.requests.has_capacity_for(count)
            && !self.exceeds_share(quota_owner, count)
            && bundle.images.iter().all(|it| it.fingerprint.length <= cx.view.image_bytes_max && !is_known(it.image))
    }

    fn dissolve_bundle_of(&mut self, cx: &mut Context<'_>, image: ImageId) {
        if let Some(request) = self.bundles.request_of(image) {
            self.dissolve_bundle_with(cx, request);
        }
    }

    fn dissolve_bundles_if(&mut self, cx: &mut Context<'_>, fits: impl Fn(&IngestBundle) -> bool) {
        for (first, bundle) in self.bundles.take_if(cx, fits) {
            self.dissolve(cx, first, &bundle);
        }
    }

    /// Makes a batched upload of each undecided image, which is as far as the bundle was. Nothing is sent again.
    fn dissolve(&mut self, cx: &mut Context<'_>, first: RequestId, bundle: &IngestBundle) {
        let lost = if Mutant::DissolveLosesImage.is_planted() { bundle.bundle.images.len() - 1 } else { usize::MAX };
        for (position, image) in bundle.undecided().filter(|(position, _)| *position != lost) {
            let request = RequestId(first.0 + position as u64);
            let begin = bundle.bundle.begin(image);
            let placement = ImagePlacement::new(cx, &begin, &self.backlogs);
            let upload = IngestUpload::from_bundle(cx, bundle, begin, placement, request);
            self.uploads.insert(image.image, Box::new(upload));
            if let Some(asked_at) = bundle.asked_at {
                cx.requests.for_batch(asked_at, request);
                self.batcher.add_sent(image.object(), request, bundle.holders_of(position).collect());
                continue;
            }
            self.batcher.add(image.object(), request, true);
            for holder in bundle.holders_of(position) {
                self.batcher.on_complete(holder, image.object(), cx.view.copies);
            }
        }
    }

    /// Ends all uploads if there is no leader, and those whose senders are silent.
    fn abort_timed_out(&mut self, cx: &mut Context<'_>, idle_timeout: Duration) {
        let now = cx.now.mono;
        if cx.view.has_leader || self.leader_seen_at == Timestamp::ZERO {
            self.leader_seen_at = now;
        }
        let is_leaderless = now >= self.leader_seen_at + STALL_TIMEOUT;
        // A sender that is silent must not keep others from sending.
        let is_under_load = self.uploads.len() > INGEST_UPLOADS_MAX / 2;
        let idle_timeout = if is_under_load { idle_timeout.min(IDLE_TIMEOUT_UNDER_LOAD) } else { idle_timeout };
        let is_idle = |upload: &IngestUpload| {
            let keepalive_at = || self.keepalives.get(&upload.conn).copied().unwrap_or_default();
            upload.is_senders_turn()
                && now >= upload.sender_turn_since + idle_timeout
                && now >= keepalive_at() + idle_timeout
        };
        let over = self.uploads.iter().filter(|(_, upload)| is_leaderless || is_idle(upload));
        for image in over.map(|(&image, _)| image).collect::<Vec<_>>() {
            if is_leaderless {
                self.refuse(cx, image, Refusal::NoLeader, NO_LEADER_TEXT.to_owned());
            } else {
                self.refuse(cx, image, Refusal::Busy, "the upload timed out; start it again".to_owned());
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
                if upload.on_node_unavailable(cx, node) {
                    left.insert(node);
                }
            }
        }
        let silent = BTreeSet::from_iter(self.uploads.values().flat_map(|upload| upload.unresponsive_holders(cx)));
        for node in silent {
            cx.lanes.suspect(node, Suspicion::Unresponsive, cx.now);
            for upload in self.uploads.values_mut() {
                upload.on_node_unresponsive(cx, node);
            }
            left.insert(node);
        }
        // Chunks queued for such a node hold the credit that the client needs to resend them, so abort them.
        left.remove(&cx.me.node);
        cx.out.extend(left.into_iter().map(|node| Effect::AbortTransfers { node }));
    }

    /// Counts a refusal for the status. Results do not count: workers try what may be refused, and their inputs stay in
    /// the pool.
    fn count_refusal(&mut self, cx: &Context<'_>, begin: &Begin, refusal: Refusal) {
        if begin.input.is_none() {
            self.refusals.on_answer(cx.now.mono, refusal);
        }
    }

    fn refuse(&mut self, cx: &mut Context<'_>, image: ImageId, refusal: Refusal, text: String) {
        let upload = self.uploads.remove(&image).expect("the caller found it");
        cx.requests.forget(upload.request);
        self.count_refusal(cx, &upload.begin, refusal);
        upload.finish(cx, ClientReply::Refused { image, refusal, text });
    }
}

/// Why no node may store this chunk: it begins a plain image that a link brings to a sealed receiver.
fn unsealed_refusal(cx: &Context<'_>, begin: &Begin, head: ChunkHead, body: Body) -> Option<String> {
    if begin.origin.is_none() || head.offset > 0 || body.looks_sealed {
        return None;
    }
    let name = begin.receivers.iter().find(|name| cx.view.sealed.contains(name.as_str()))?;
    Some(format!("{name:?} takes only sealed images, and this one is plain"))
}

/// The upload of this object. An upload of other bytes under the same id does not match.
fn find(uploads: &mut BTreeMap<ImageId, Box<IngestUpload>>, object: ObjectId) -> Option<&mut IngestUpload> {
    uploads.get_mut(&object.image).map(Box::as_mut).filter(|upload| upload.begin.fingerprint == object.fingerprint)
}

fn validate(cx: &Context<'_>, begin: &Begin) -> Option<Rejection> {
    let view = cx.view;
    if let Some(why) = view.why_not_ready() {
        return Some(Rejection::new(Refusal::NotReady, why.to_owned()));
    }
    if begin.cluster != view.cluster {
        let text = format!("the session is of cluster {}, this is cluster {}", begin.cluster, view.cluster);
        return Some(Rejection::new(Refusal::WrongCluster, text));
    }
    if begin.fingerprint.length == 0 {
        return Some(Rejection::new(Refusal::ImageEmpty, "an image has at least one byte"));
    }
    if begin.fingerprint.length > view.image_bytes_max {
        let text = format!(
            "the image has {} bytes, this cluster accepts at most {} (image_bytes_max)",
            begin.fingerprint.length, view.image_bytes_max
        );
        return Some(Rejection::new(Refusal::ImageTooLarge, text));
    }
    if !view.has_leader {
        return Some(Rejection::new(Refusal::NoLeader, NO_LEADER_TEXT));
    }
    None
}

fn is_same_image(one: &Begin, other: &Begin) -> bool {
    one.image == other.image
        && one.fingerprint == other.fingerprint
        && one.description == other.description
        && one.receivers == other.receivers
        && one.origin == other.origin
        && one.input == other.input
        && one.reuses_input == other.reuses_input
        && one.output == other.output
}
