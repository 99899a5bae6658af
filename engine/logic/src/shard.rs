//! The whole logic of one core: routes each input to the part that it concerns, and returns effects.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use proto::bundles::Bundle;
use proto::client::{ChunkHead, ClientReply, ClientRequest, CoreStatus};
use proto::counters::NodeCounters;
use proto::discards::{DiscardReason, Discards};
use proto::ids::{ClusterId, CoreAddress, CoreId, Incarnation, LogIndex, NodeId, ObjectId, RequestId};
use proto::peer::{Lane, LeaderReply, LeaderRequest, PeerMessage};
use proto::refusal::Refusal;
use proto::request_class::RequestKind;
use proto::ring::Member;
use proto::time::{Timestamp, WallTime, micros};

use crate::group::Group;
use crate::group::consensus::{RaftManager, RaftStatus};
use crate::group::forecast::StartForecast;
use crate::group::snapshot::LoadedSnapshot;
use crate::image::clients::ClientStage;
use crate::image::delivery::{ChunkKey, DeliveryStage, ResumePoint};
use crate::image::holder::{HolderStage, StoreRequest, is_repair_request};
use crate::image::ingest::{Acceptance, IngestStage, StoreProgress};
use crate::image::relays::RelayStage;
use crate::image::store::chunks::{ChunkStore, FetchRequest, ReadPurpose};
use crate::image::store::drives::Drives;
use crate::io::bookmark::Bookmark;
use crate::io::context::{Context, Tickets};
use crate::io::events::{
    Body, BundleBody, ClaimChange, ConnId, CoreNote, CoreReport, DiskError, DriveId, Effect, Input, Now, Ticket, View,
};
use crate::io::lag::LagMeter;
use crate::io::lanes::{Lanes, Suspicion};
use crate::io::limits::{REPORT_INTERVAL, YIELD_IMAGES_MIN};
use crate::io::mutant::Mutant;
use crate::io::queues::QueueSample;
use crate::io::replies::Rejection;
use crate::io::requests::{LeaderCallPurpose, LeaderRequests, RequestOutcome};
use crate::io::start::{
    ChunkFileIndex, DriveInfo, GroupOnDisk, InitialMember, ShardConfig, ShardOnDisk, ShardStartError,
};
use crate::io::traffic::CoreTraffic;
use crate::io::usage::ShardUsage;

/// A *shard*: the state and logic of one CPU core. A node has one for each core that it uses.
pub struct Shard {
    me: CoreAddress,
    view: Arc<View>,
    lanes: Lanes,
    requests: LeaderRequests,
    tickets: Tickets,
    counts: NodeCounters,
    discards: Discards,
    stages: ShardStages,
}

/// The store of a core, recovered from its chunk files. Can be recovered on another thread than the group.
pub struct RecoveredStore {
    holder: HolderStage,
}

impl RecoveredStore {
    /// Recovers the store from the `files` on the `drives`. Both are ascending.
    pub fn new(
        config: &ShardConfig,
        files: impl IntoIterator<Item = ChunkFileIndex>,
        drives: Vec<DriveInfo>,
        now: Now,
    ) -> RecoveredStore {
        let chunks = ChunkStore::new(Drives::new(drives, config.reserve_bytes, config.drives_only), config.cache_bytes);
        let mut holder = HolderStage::new(chunks, config, now);
        for found in files {
            holder.on_file_found(found, now);
        }
        RecoveredStore { holder }
    }
}

/// The consensus group, recovered from its files.
pub struct RecoveredGroup {
    group: Group,
    tickets: Tickets,
}

impl RecoveredGroup {
    /// Recovers the group. The caller must carry out `effects` as soon as the shard exists.
    pub fn new(
        config: &ShardConfig,
        start: &GroupOnDisk<'_>,
        newest: Option<LoadedSnapshot>,
        now: Now,
        effects: &mut Vec<Effect>,
    ) -> Result<RecoveredGroup, ShardStartError> {
        let mut tickets = Tickets::default();
        let group = Group::new(config.clone(), start, newest, now, tickets.next(), effects)?;
        Ok(RecoveredGroup { group, tickets })
    }
}

impl Shard {
    /// Recovers from what is on disk. The caller must carry out `effects` at once.
    pub fn new(
        config: ShardConfig,
        start: ShardOnDisk<'_>,
        now: Now,
        effects: &mut Vec<Effect>,
    ) -> Result<Shard, ShardStartError> {
        let group = match &start.group {
            Some(group) => {
                let newest = LoadedSnapshot::new(group.snapshots.last().map(|(_, bytes)| bytes), group.pages);
                Some(RecoveredGroup::new(&config, group, newest, now, effects)?)
            }
            None => None,
        };
        let drive =
            DriveInfo { drive: DriveId(0), path: String::new(), id: String::new(), free_space: start.free_space };
        let store = RecoveredStore::new(&config, start.files, vec![drive], now);
        Ok(Shard::from_parts(&config, store, group))
    }

    /// Joins the parts that were recovered separately.
    pub fn from_parts(config: &ShardConfig, store: RecoveredStore, group: Option<RecoveredGroup>) -> Shard {
        let me = config.address;
        assert_eq!(me.core == CoreId(0), group.is_some(), "core 0, and no other, has the group");
        let first = if Mutant::RequestIdAgain.is_planted() { 0 } else { config.entropy[3] };
        let (group, tickets) = match group {
            Some(RecoveredGroup { group, tickets }) => (Some(group), tickets),
            None => (None, Tickets::default()),
        };
        let stages = ShardStages {
            clients: ClientStage::new(config.version),
            ingest: IngestStage::default(),
            holder: store.holder,
            delivery: DeliveryStage::new(first),
            relays: RelayStage::default(),
            group,
            lag: LagMeter::default(),
            traffic: CoreTraffic::default(),
            next_report_at: Timestamp::ZERO,
            cores: config.cores,
            bookmark: Bookmark::default(),
            shell_discards: Discards::default(),
            frames: 0,
        };
        Shard {
            me,
            view: Arc::default(),
            lanes: Lanes::default(),
            requests: LeaderRequests::new(first),
            tickets,
            counts: NodeCounters::default(),
            discards: Discards::default(),
            stages,
        }
    }

    /// The leader that this core knows; node 0 if none.
    pub fn leader(&self) -> NodeId {
        self.view.leader
    }

    /// The time on which the voters' clocks agree, if this core knows it.
    pub fn agreed_time(&self, now: Timestamp) -> Option<WallTime> {
        self.view.time.agreed_at(now)
    }

    /// Whether this core is in touch with a leader, and so may serve receivers.
    pub fn has_leader(&self) -> bool {
        self.view.has_leader
    }

    /// What this core has done since its start.
    pub fn counts(&self) -> &NodeCounters {
        &self.counts
    }

    /// Where images wait now.
    pub fn queues(&self) -> QueueSample {
        let mut sample = QueueSample { receivers: self.stages.delivery.sample(), ..self.stages.ingest.sample() };
        if let Some(group) = &self.stages.group {
            sample.backlog = group.state().map(|state| state.images().waiting());
            sample.round_trips = group.round_trips();
        }
        sample
    }

    /// What this core holds. For the simulator, which checks every bound.
    pub fn usage(&self) -> ShardUsage {
        let (partial_images, _, image_bytes) = self.stages.holder.counts();
        let unexpected = self.discards.iter().filter(|(reason, _)| reason.is_unexpected());
        let usage = ShardUsage {
            connections: self.stages.clients.count(),
            requests: self.requests.count(),
            ingest_uploads: self.stages.ingest.count(),
            storing_bundles: self.stages.ingest.count_bundles(false),
            asked_bundles: self.stages.ingest.count_bundles(true),
            partial_images,
            image_bytes,
            cache_bytes: self.stages.holder.chunks.cache_bytes(),
            waiting_chunks: self.stages.holder.chunks.waiting(),
            fetches: self.stages.holder.chunks.fetches() as u64,
            repairs: self.stages.holder.repairs(),
            stalled: self.stages.ingest.stalled() + self.stages.delivery.stalled(),
            unexpected_discards: unexpected.map(|(_, messages)| messages).sum(),
            ..ShardUsage::default()
        };
        match &self.stages.group {
            Some(group) => group.add_usage(usage),
            None => usage,
        }
    }

    /// Election and replication, on core 0 of a member. For the simulator, which checks the rules of Raft.
    pub fn consensus(&self) -> Option<&RaftManager> {
        self.stages.group.as_ref()?.consensus()
    }

    /// The state of `consensus`.
    pub fn raft_status(&self) -> Option<RaftStatus> {
        self.consensus().map(RaftManager::status)
    }

    /// Why this node refuses clients for good, on core 0: it is no member any more. For the simulator.
    pub fn excluded_because(&self) -> Option<&str> {
        self.stages.group.as_ref()?.shut_out_reason()
    }

    /// The last applied record, and the digest of the replicated state after it (`State::digest`). For the simulator.
    pub fn digest(&self) -> Option<(LogIndex, u64)> {
        self.stages.group.as_ref()?.state().map(|state| (state.applied(), state.digest()))
    }

    /// See `Group::membership`. Only on core 0.
    pub fn membership(&self) -> Option<(ClusterId, Incarnation, Vec<InitialMember>)> {
        self.stages.group.as_ref()?.membership_info()
    }

    /// What was found at start, and what the node will do about it. Only on core 0, before the first step.
    pub fn forecast(&self) -> Option<StartForecast> {
        self.stages.group.as_ref().map(StartForecast::from_group)
    }

    /// Takes one input. Never waits, never fails; appends to `effects`.
    pub fn step(&mut self, now: Now, input: Input, effects: &mut Vec<Effect>) {
        let node = self.me.node;
        let before = effects.len();
        if let Input::Peer { from, message, .. } = &input
            && from.node != node
        {
            self.stages.count_frame(from.node, is_for_storing(message));
        }
        let mut older = None;
        if let Input::Core { note: CoreNote::View(view), .. } = &input {
            older = Some(std::mem::replace(&mut self.view, Arc::clone(view)));
        }
        let mut cx = Context {
            now: Now { wall: self.view.time.correct(now.wall, now.mono), ..now },
            machine_now: now,
            me: self.me,
            view: &self.view,
            lanes: &mut self.lanes,
            requests: &mut self.requests,
            tickets: &mut self.tickets,
            counts: &mut self.counts,
            discards: &mut self.discards,
            out: effects,
            disconnected: Vec::new(),
        };
        match older {
            Some(older) => self.stages.on_view(&mut cx, &older),
            None => self.stages.step(&mut cx, input),
        }
        while let Some(conn) = cx.disconnected.pop() {
            self.stages.on_client_closed(&mut cx, conn);
        }
        for effect in &effects[before..] {
            if let Effect::Send { to, message, .. } = effect
                && to.node != node
            {
                self.stages.count_frame(to.node, is_for_storing(message));
            }
        }
    }
}

fn is_for_storing(message: &PeerMessage) -> bool {
    matches!(message, PeerMessage::Store { .. } | PeerMessage::StoreBundle(_))
}

/// Counts what the leader answered after `waited`.
fn count_reply(counts: &mut NodeCounters, asked: &LeaderRequest, answer: &LeaderReply, waited: Duration) {
    match (asked, answer) {
        (LeaderRequest::Intent(intent), LeaderReply::Ready { .. }) => {
            counts.count_accepted(intent.fingerprint.length, micros(waited));
        }
        (LeaderRequest::Intent(_), _) | (_, LeaderReply::Refused { .. }) => {}
        _ => counts.commit.add(micros(waited)),
    }
}

/// Shows the work in progress, for the traces of the simulator.
impl fmt::Debug for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shard")
            .field("me", &self.me)
            .field("leader", &self.view.leader)
            .field("contact", &self.view.has_leader)
            .field("requests", &self.requests)
            .field("ingest", &self.stages.ingest)
            .field("holder", &self.stages.holder)
            .field("delivery", &self.stages.delivery)
            .finish_non_exhaustive()
    }
}

/// The stages of the data path, as far as this core takes part in them.
struct ShardStages {
    clients: ClientStage,
    ingest: IngestStage,
    holder: HolderStage,
    delivery: DeliveryStage,
    relays: RelayStage,
    /// Core 0 only.
    group: Option<Group>,
    lag: LagMeter,
    traffic: CoreTraffic,
    /// When the next report to core 0 is due.
    next_report_at: Timestamp,
    cores: u16,
    /// The bookmark as last written.
    bookmark: Bookmark,
    shell_discards: Discards,
    /// Frames to and from other nodes.
    frames: u64,
}

impl ShardStages {
    /// Gives an input to the stage that it concerns.
    fn step(&mut self, cx: &mut Context<'_>, input: Input) {
        self.lag.on_input(&input, cx.now);
        match input {
            Input::ClientOpened { conn, hello, caller } => self.clients.on_opened(cx, conn, &hello, caller),
            Input::Client { conn, message, body } => self.on_client(cx, conn, message, body),
            Input::Bundle { conn, bundle, body } => self.on_bundle(cx, conn, bundle, &body),
            Input::StoreBundle { from, bundle, body } => {
                if from.node != cx.me.node {
                    self.count_frame(from.node, true);
                }
                cx.lanes.on_message(from.node);
                self.holder.on_store_bundle(cx, from, bundle, body);
            }
            Input::ClientClosed { conn } => self.on_client_closed(cx, conn),
            Input::ClientKeepalive { conn } if self.clients.is_connected(conn) => {
                self.ingest.on_keepalive(conn, cx.now)
            }
            Input::ClientKeepalive { .. } => {}
            Input::PeerKeepalive { at, lane: Lane::Control } => {
                if let Some(group) = &mut self.group {
                    group.on_keepalive(at, cx.now);
                }
            }
            Input::PeerKeepalive { at, lane } => {
                cx.lanes.on_keepalive(at, lane, cx.now);
                if lane == Lane::Store {
                    self.traffic.queued.insert(at.node);
                }
            }
            Input::StoreBacklogMoving { from } => _ = self.traffic.queued.insert(from.node),
            Input::PortOverrun => {
                if let Some(group) = &mut self.group {
                    group.on_port_overrun(cx.now);
                }
            }
            Input::Transferred(carried) => self.traffic.bytes += carried,
            Input::PathMeasured(node, sample) => self.traffic.add_tcp(node, sample),
            Input::PeerStalled { node } => cx.notify(CoreId(0), CoreNote::Stalled(node)),
            Input::PacketsTested { node, result } => {
                self.group.as_mut().expect("only core 0 tests them").path_monitor.on_tested(cx, node, result);
            }
            Input::Peer { from, incarnation, connection, message, body } => {
                self.on_peer(cx, from, incarnation, connection, message, body);
            }
            Input::PeerUnreachable { node } => self.on_unreachable(cx, node),
            Input::PeerLoading { node } => {
                if let Some(group) = &mut self.group {
                    group.on_loading(node, cx.now);
                }
            }
            Input::Core { from, note } => self.on_note(cx, from, note),
            Input::ChunkWritten { ticket } => self.holder.on_written(cx, ticket),
            Input::Overwritten { file, result } => {
                self.holder.chunks.drives.on_overwritten(file, result.is_ok(), cx.now.mono);
            }
            Input::ChunkRead { ticket, result } => self.on_chunk_read(cx, ticket, result),
            Input::FileCreated { file, result } => self.holder.chunks.drives.on_file_created(file, result),
            Input::FileOpened { file } => self.holder.chunks.drives.on_file_opened(file),
            Input::FileForbidden { file } => self.holder.chunks.drives.on_file_forbidden(file),
            Input::FileUnallocated { file } => self.holder.chunks.drives.on_file_unallocated(file),
            Input::FileClosed { file } => self.holder.chunks.drives.on_file_closed(file),
            Input::FreeSpaceMeasured { drive, free_space } => {
                self.holder.chunks.drives.on_free_space(drive, free_space)
            }
            Input::DriveFailed { drive } => {
                for write in self.holder.on_drive_failed(cx, drive) {
                    self.lag.forget(write);
                }
            }
            Input::FileFound(found) => self.holder.on_file_found(found, cx.now),
            Input::FileRemoved { file } => self.holder.chunks.drives.on_file_removed(file),
            Input::DriveScanned { drive, result } => self.holder.on_scanned(cx, drive, result),
            Input::BookmarkFound(bytes) => self.resume(cx, &bytes),
            Input::LogFlushed { .. }
            | Input::SegmentPrepared { .. }
            | Input::LogRead { .. }
            | Input::VoteWritten { .. }
            | Input::SnapshotWritten { .. }
            | Input::SnapshotFinished { .. }
            | Input::SnapshotRead { .. }
            | Input::IdentityWritten { .. } => {
                self.group.as_mut().expect("only core 0 has a log").on_completion(cx, input);
            }
            Input::Relay { status, is_stuck } => self.relays.on_status(cx, status, is_stuck),
            Input::RemoteInboxesFull { receivers } if cx.view.leader != NodeId(0) => {
                let leader = CoreAddress { node: cx.view.leader, core: CoreId(0) };
                cx.send(leader, PeerMessage::RemoteInboxesFull { receivers });
            }
            Input::RemoteInboxesFull { .. } => {}
            Input::Discarded(discards) => self.shell_discards = discards,
            Input::Refused { refusal, times } => self.clients.refusals.add(cx.now.mono, refusal, times),
            Input::MachineFaults(faults) => self.group.as_mut().expect("only core 0 is told").faults = faults,
            Input::End => self.group.as_mut().expect("only core 0 is asked").on_shutdown(cx),
            Input::Tick => self.on_tick(cx),
            Input::Turn => {
                let before = cx.out.len();
                self.ingest.turn(cx);
                self.delivery.turn(cx);
                self.holder.turn(cx);
                if let Some(group) = &mut self.group {
                    group.turn(cx);
                }
                // Writes begin only here.
                self.lag.on_effects(&cx.out[before..], cx.now);
            }
        }
    }

    /// A message comes from another node, or goes there.
    fn count_frame(&mut self, node: NodeId, is_for_storing: bool) {
        self.frames += 1;
        if is_for_storing {
            self.traffic.active.insert(node);
        }
    }

    fn on_client(&mut self, cx: &mut Context<'_>, conn: ConnId, message: ClientRequest, body: Option<Body>) {
        if !self.clients.on_message(cx, conn) {
            // The client sent this before it noticed that the connection was closed.
            cx.discard(DiscardReason::ClientGone);
            if let Some(body) = body {
                cx.release(body.buf);
            }
            return;
        }
        self.delivery.on_message(cx, conn);
        let kind = message.class().kind;
        let fault = self.clients.authorize(cx, conn, &message);
        let must_wait = fault.as_ref().is_some_and(|rejection| rejection.refusal.is_transient());
        match message {
            _ if let Some((refusal, why)) = self.clients.redirect_reason(cx, conn, &message, kind) => {
                cx.disconnect(conn, refusal, why);
            }
            ClientRequest::Begin(begin) if !must_wait => {
                let quota_owner = self.clients.quota_owner(conn);
                self.clients.on_image(cx, conn);
                self.ingest.on_begin(cx, conn, quota_owner, begin, fault, &mut self.clients.quotas);
            }
            _ if let Some(Rejection { refusal, text: why }) = fault => {
                if let Some(body) = body {
                    cx.release(body.buf);
                }
                self.clients.refuse(cx, conn, &message, refusal, &why);
                let quota_owner = self.clients.quota_owner(conn);
                if self.clients.quotas.on_refused(quota_owner, cx.now.mono) {
                    cx.out.push(Effect::ThrottleClient { conn });
                }
            }
            ClientRequest::Begin(_) => unreachable!("one that must wait has a fault"),
            ClientRequest::Hello { .. } => cx.disconnect(conn, Refusal::BadRequest, "a connection has one hello"),
            ClientRequest::Register { request, name, seal } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::Register { name, seal });
            }
            ClientRequest::OpenSession { request, sender, key, is_temporary } => {
                self.clients.forward_to_leader(
                    cx,
                    conn,
                    request,
                    LeaderRequest::OpenSession { sender, key, is_temporary },
                );
            }
            ClientRequest::EndSession { session, key } if cx.requests.has_capacity() => {
                let body = LeaderRequest::EndSession { session, key };
                cx.requests.submit(cx.me, cx.now, LeaderCallPurpose::EndSession, body, cx.out);
            }
            ClientRequest::EndSession { .. } => cx.discard(DiscardReason::QueueFull), // The session will expire later.
            ClientRequest::Probe { request, payload } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::Probe { payload });
            }
            ClientRequest::Status { request } => cx.notify(CoreId(0), CoreNote::StatusQuery { conn, request }),
            ClientRequest::GiveUp { request, node } if node != cx.me.node => {
                let text = format!("this is node {}: only node {} can give up its copies", cx.me.node.0, node.0);
                cx.fail(conn, request, Refusal::BadRequest, &text);
            }
            ClientRequest::GiveUp { request, .. } => {
                tracing::warn!("giving up the copies that cannot be read now, on an operator's order");
                for core in 0..self.cores {
                    cx.notify(CoreId(core), CoreNote::GiveUp);
                }
                cx.reply(conn, ClientReply::Done { request, index: LogIndex(0) });
            }
            ClientRequest::Missing { request, after, is_stranded: true } => {
                let objects = self.holder.stranded_after(cx, after);
                // Counting takes a scan, so only the first page has the count.
                let unconfirmed = if after == Default::default() { self.holder.unconfirmed_losses() } else { 0 };
                cx.reply(conn, ClientReply::Missing { request, objects, unconfirmed });
            }
            ClientRequest::TakeBack { request, image, fingerprint, offset, .. } => {
                let body = body.expect("the shell gives a chunk its body");
                match self.holder.take_back(cx, ObjectId { image, fingerprint }, offset, body) {
                    Ok(()) => cx.reply(conn, ClientReply::Done { request, index: LogIndex(0) }),
                    Err(Rejection { refusal, text }) => {
                        cx.release(body.buf);
                        cx.fail(conn, request, refusal, &text);
                    }
                }
            }
            ClientRequest::SelfTest { request, part, duration_ms } => {
                let duration = Duration::from_millis(duration_ms.into());
                cx.out.push(Effect::SelfTest { conn, request, caller: self.clients.caller(conn), part, duration });
            }
            ClientRequest::Filler { request, .. } => {
                cx.release(body.expect("the shell gives a filler its body").buf);
                cx.reply(conn, ClientReply::Done { request, index: LogIndex(0) });
            }
            ClientRequest::CountRefusals { refusal, times } => {
                self.clients.refusals.add(cx.now.mono, refusal, times.into())
            }
            ClientRequest::Ping => cx.reply(conn, ClientReply::Pong),
            ClientRequest::Locate { name } => self.clients.on_locate(cx, conn, name),
            ClientRequest::Chunk(head) => {
                let body = body.expect("the shell gives a chunk its body");
                self.ingest.on_chunk(cx, conn, head, body);
            }
            ClientRequest::Bundle(_) => {
                cx.release(body.expect("the shell gives a bundle its body").buf);
                cx.disconnect(conn, Refusal::BadRequest, "the body of a bundle must have the bytes of its images");
            }
            ClientRequest::OpenInbox { name, credit, resume_seq, resume_from } => {
                self.delivery.on_open(cx, conn, name, credit, ResumePoint { seq: resume_seq, offset: resume_from });
            }
            ClientRequest::InboxCredit { credit } => self.delivery.on_credit(cx, &mut self.holder, conn, credit),
            ClientRequest::Ack { inbox, upto } => self.delivery.on_ack(cx, &mut self.holder, conn, inbox, upto),
            ClientRequest::InboxEnd { request } => self.delivery.on_end_query(cx, conn, request),
            ClientRequest::Drop { request, drop, proof: receipt } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::Drop(drop, receipt));
            }
            ClientRequest::ChangeInbox { request, change, worker } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::ChangeInbox(change, worker));
            }
            ClientRequest::ChangeHistory { request, change } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::ChangeHistory(change));
            }
            ClientRequest::ChangeRoute { request, change } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::ChangeRoute(change));
            }
            ClientRequest::Forward { request, mut forwarding } => {
                forwarding.is_send_only |= self.clients.grant(conn).is_some_and(|grant| !grant.administer);
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::Forward(forwarding));
            }
            ClientRequest::RepairRate { request, bytes_per_second } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::RepairRate { bytes_per_second });
            }
            ClientRequest::StandBy { request, standby } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::StandBy { standby });
            }
            ClientRequest::Activity { request, name, first } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::Activity { name, first });
            }
            ClientRequest::Postpone { request, postponement } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::Postpone(postponement));
            }
            ClientRequest::Restrict { request, grant } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::Restrict(grant));
            }
            ClientRequest::SignIn { request, step, secret } => self.clients.sign_in(cx, conn, request, step, secret),
            ClientRequest::ChangeLink { request, change } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::ChangeLink(change));
            }
            ClientRequest::ChangeCluster { request, change } => {
                self.clients.forward_to_leader(cx, conn, request, LeaderRequest::ChangeCluster(change));
            }
            message => {
                let RequestKind::Query(freshness) = kind else { unreachable!("no stage takes {message:?}") };
                // A node lists all of these for its metrics. It has the whole log anyway.
                let sees_all = matches!(
                    message,
                    ClientRequest::Inboxes { .. } | ClientRequest::Histories { .. } | ClientRequest::Routes { .. }
                ) && self.clients.is_node(conn);
                let grant = self.clients.grant(conn).filter(|_| !sees_all);
                cx.notify(CoreId(0), CoreNote::ClientQuery { conn, message, freshness, grant });
            }
        }
    }

    /// A bundle stays together if all its images may begin. Otherwise each is handled as its `Begin` and its `Chunk`.
    fn on_bundle(&mut self, cx: &mut Context<'_>, conn: ConnId, bundle: Bundle, body: &BundleBody) {
        // Its images need the same rights, so the first stands for all.
        let message = ClientRequest::Begin(bundle.begin(&bundle.images[0]));
        let is_allowed = self.clients.on_message(cx, conn)
            && self.clients.authorize(cx, conn, &message).is_none()
            && self.clients.redirect_reason(cx, conn, &message, RequestKind::Transfer).is_none();
        let taken = match &message {
            ClientRequest::Begin(first) if is_allowed => {
                let quota_owner = self.clients.quota_owner(conn);
                self.clients.on_image(cx, conn);
                self.ingest.on_bundle(cx, conn, quota_owner, first, bundle, body.whole, &mut self.clients.quotas)
            }
            _ => Err(bundle),
        };
        if let Err(bundle) = taken {
            for (image, &bytes) in bundle.images.iter().zip(&body.images) {
                if cx.disconnected.contains(&conn) {
                    break;
                }
                self.on_client(cx, conn, ClientRequest::Begin(bundle.begin(image)), None);
                cx.hold(bytes.buf, 1);
                let head = ChunkHead { image: image.image, offset: 0, crc32: bytes.crc32 };
                self.on_client(cx, conn, ClientRequest::Chunk(head), Some(bytes));
            }
        }
        cx.release(body.whole.buf);
    }

    fn on_client_closed(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        self.clients.on_closed(conn);
        self.ingest.on_client_closed(cx, conn, &mut self.clients.quotas);
        self.delivery.on_client_closed(cx, conn);
        cx.requests.forget_client(conn);
    }

    fn on_peer(
        &mut self,
        cx: &mut Context<'_>,
        from: CoreAddress,
        incarnation: Incarnation,
        connection: u64,
        message: PeerMessage,
        body: Option<Body>,
    ) {
        cx.lanes.on_message(from.node);
        let ShardStages { ingest, holder, delivery, relays, group, .. } = self;
        match message {
            PeerMessage::Bootstrap(_)
            | PeerMessage::Raft(_)
            | PeerMessage::Heartbeat { .. }
            | PeerMessage::FollowLog { .. }
            | PeerMessage::LogEntries { .. }
            | PeerMessage::Request { .. }
            | PeerMessage::Stored { .. }
            | PeerMessage::RemoteInboxesFull { .. }
            | PeerMessage::Receiving { .. }
            | PeerMessage::CopiesQuery { .. }
            | PeerMessage::CopiesReply { .. }
            | PeerMessage::Listening { .. }
            | PeerMessage::ReceiverQuery { .. }
            | PeerMessage::ReceiverReport { .. }
            | PeerMessage::Lag { .. }
            | PeerMessage::Compare(_)
            | PeerMessage::Ping { .. }
            | PeerMessage::Pong { .. }
            | PeerMessage::LogRepairQuery { .. }
            | PeerMessage::LogRepairReply { .. }
            | PeerMessage::Capacity { .. }
            | PeerMessage::PageFetch { .. }
            | PeerMessage::Page { .. }
            | PeerMessage::DescriptionsFetch { .. }
            | PeerMessage::Descriptions { .. }
            | PeerMessage::SnapshotOffer { .. }
            | PeerMessage::SnapshotFetch { .. }
            | PeerMessage::SnapshotPart { .. }
            | PeerMessage::SnapshotGone { .. } => match group {
                Some(group) => group.on_peer(cx, from, incarnation, connection, message),
                None => cx.discard(DiscardReason::Misrouted),
            },
            PeerMessage::Reply { request, body } => self.on_answer(cx, request, body),
            PeerMessage::AcceptedBatch(accepted) => {
                for (request, index, holders) in accepted.iter() {
                    let timeline = accepted.timeline;
                    let acceptance = Acceptance { index, holders, timeline };
                    if !self.ingest.on_bundled_accepted(cx, request, acceptance, &mut self.clients.quotas) {
                        let holders = holders.to_vec();
                        self.on_answer(cx, request, LeaderReply::Ready { index, holders, full: Vec::new(), timeline });
                    }
                }
                // The senders refill their windows while this core delivers.
                if accepted.images.len() >= YIELD_IMAGES_MIN {
                    cx.out.push(Effect::Yield);
                }
            }
            PeerMessage::StoredBatch { objects, incarnation } => {
                ingest.on_complete(cx, proto::ids::Holder { address: from, incarnation }, &objects);
            }
            PeerMessage::Store { image, fingerprint, offset, is_outbound, is_batched, .. } => {
                let body = body.expect("the shell gives a chunk its body");
                let object = ObjectId { image, fingerprint };
                holder.on_store(cx, from, StoreRequest { object, offset, is_outbound, is_batched }, body);
            }
            // Its body has another length than its images.
            PeerMessage::StoreBundle(_) => {
                cx.discard_body(DiscardReason::Malformed, body.expect("the shell gives a bundle its body"));
            }
            PeerMessage::StoreQuery { image, fingerprint } => {
                holder.on_store_query(cx, from, ObjectId { image, fingerprint })
            }
            PeerMessage::StoreProgress { image, fingerprint, stored_end, is_complete, first_ingest } => {
                ingest.on_store_progress(
                    cx,
                    from,
                    ObjectId { image, fingerprint },
                    StoreProgress { stored_end, is_whole: is_complete, first_ingest },
                );
            }
            PeerMessage::StoreRefused { image, fingerprint, refusal, text, other_core } => {
                ingest.on_refused(cx, from, ObjectId { image, fingerprint }, refusal, text, other_core);
            }
            PeerMessage::Fetch { request, image, fingerprint, offset } => {
                let object = ObjectId { image, fingerprint };
                delivery.on_fetch(cx, holder, FetchRequest { from, request, object, offset });
            }
            PeerMessage::Fetched { request, offset, .. } => {
                let body = body.expect("the shell gives a chunk its body");
                if is_repair_request(request) {
                    holder.on_repair_fetched(cx, request, offset, body);
                } else {
                    delivery.on_fetched(cx, holder, request, body);
                }
            }
            PeerMessage::Relay { outbox } => relays.on_help(cx, outbox),
            PeerMessage::FetchFailed { request, refusal, .. } if is_repair_request(request) => {
                holder.on_repair_failed(cx, request, refusal);
            }
            PeerMessage::FetchFailed { request, refusal: Refusal::Busy, .. } => delivery.on_holder_busy(cx, request),
            PeerMessage::FetchFailed { request, .. } => delivery.on_fetch_failed(cx, request),
        }
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, request: RequestId, body: LeaderReply) {
        let ShardStages { clients, ingest, holder, delivery, group, .. } = self;
        ingest.dissolve_bundle_with(cx, request);
        let Some((purpose, asked, opened_at)) = cx.requests.take(request) else {
            return cx.discard(DiscardReason::Outdated);
        };
        count_reply(cx.counts, &asked, &body, cx.now.mono - opened_at);
        if let (LeaderRequest::OpenSession { .. }, LeaderReply::Refused { refusal, .. }) = (&asked, &body) {
            clients.refusals.on_answer(cx.now.mono, *refusal);
        }
        match (purpose, RequestOutcome::new(purpose, &asked, body)) {
            (LeaderCallPurpose::Client { conn, request }, answer) => clients.on_answer(cx, conn, request, answer),
            (LeaderCallPurpose::Image(object), answer) => ingest.on_decided(cx, object, answer, &mut clients.quotas),
            (LeaderCallPurpose::Abandoned(object), RequestOutcome::SessionUnknown) => {
                holder.on_session_unknown(cx, object)
            }
            (LeaderCallPurpose::Ack, answer) => delivery.on_ack_answer(cx, holder, asked, answer),
            (LeaderCallPurpose::Barrier, answer) => {
                if let Some(group) = group {
                    group.on_barrier(cx, &answer);
                }
            }
            (LeaderCallPurpose::CatchUp, answer) => {
                if let Some(group) = group {
                    group.on_catch_up(cx, &answer);
                }
            }
            (LeaderCallPurpose::Lost, _) => holder.on_lost_answer(),
            (LeaderCallPurpose::Copied, answer) => holder.on_copied_answer(&asked, &answer),
            // Their records tell the result.
            (LeaderCallPurpose::Abandoned(_) | LeaderCallPurpose::MarkUp | LeaderCallPurpose::EndSession, _) => {}
        }
    }

    fn on_unreachable(&mut self, cx: &mut Context<'_>, node: NodeId) {
        cx.lanes.suspect(node, Suspicion::Unavailable, cx.now);
        self.ingest.on_unreachable(cx, node);
        self.delivery.on_unreachable(cx, node);
        if let Some(group) = &mut self.group {
            group.on_unreachable(cx, node);
        }
    }

    /// The view has changed.
    fn on_view(&mut self, cx: &mut Context<'_>, older: &View) {
        self.holder.chunks.drives.on_log_growth(cx.view.log_growth_bytes);
        if cx.view.leader != older.leader && cx.view.leader != NodeId(0) {
            cx.requests.on_leader_change(cx.me, cx.now, cx.out);
            self.ingest.on_leader_change(cx);
            self.holder.on_leader_change(cx);
        }
        if !Arc::ptr_eq(&cx.view.restrictions, &older.restrictions) {
            cx.out.push(Effect::KeyRestrictions { restrictions: Arc::clone(&cx.view.restrictions) });
        }
        if !Arc::ptr_eq(&cx.view.grants, &older.grants) || !Arc::ptr_eq(&cx.view.revoking, &older.revoking) {
            self.clients.recheck_grants(cx);
            cx.out.push(Effect::Revoked { keys: cx.view.revoked() });
        } else if cx.view.time != older.time {
            self.clients.recheck_grants(cx);
        }
        if cx.view.ring.epoch() != older.ring.epoch() {
            let changed = cx.view.ring.changed_since(&older.ring);
            let is_down = |member: &&Member| !member.up && member.node != cx.me.node;
            for node in changed.filter(is_down).map(|member| member.node).collect::<Vec<_>>() {
                cx.out.push(Effect::AbortTransfers { node });
                self.delivery.on_unreachable(cx, node);
            }
        }
        if !Mutant::KeepSilentConnections.is_planted() {
            cx.out.extend(cx.view.unreachable.difference(&older.unreachable).map(|&node| Effect::Reconnect { node }));
        }
        if cx.view.restored != older.restored {
            self.clients.disconnect_all(cx);
        }
        self.delivery.on_view(cx);
        self.relays.reconcile(cx);
    }

    fn on_note(&mut self, cx: &mut Context<'_>, from: CoreId, note: CoreNote) {
        match note {
            CoreNote::View(_) => unreachable!("taken by Shard::step"),
            CoreNote::Claims(claims) => {
                for claim in claims {
                    self.holder.on_claim(cx, claim);
                }
            }
            CoreNote::Applied(changes) => {
                for change in changes {
                    match change {
                        ClaimChange::Added(claim) => self.holder.on_claim(cx, claim),
                        ClaimChange::Freed(image, index) => self.holder.on_freed(cx, image, index),
                        ClaimChange::Lost(image, index) => self.holder.on_lost(cx, image, index),
                        ClaimChange::Erased(image, index) => self.holder.on_erased(cx, image, index),
                        ClaimChange::Erasure(index) => self.holder.on_erasure(index, cx.now),
                        ClaimChange::AppliedUpto(index) => self.holder.claims_upto = index,
                    }
                }
            }
            CoreNote::ClaimsReadyQuery => self.holder.on_claims_ready_query(cx),
            CoreNote::ClaimsComplete => {
                self.holder.on_claims_complete(cx);
                let images = self.holder.next_unclaimed();
                if Mutant::FreeUnclaimed.is_planted() {
                    self.holder.on_finished(cx, &images);
                }
                self.query_unclaimed(cx, images);
            }
            CoreNote::Wanted { objects } => self.holder.on_wanted(cx, &objects),
            CoreNote::Decided { images } => self.holder.on_decided(&images, cx.now),
            CoreNote::Finished { images } => self.holder.on_finished(cx, &images),
            CoreNote::HoldersReply { image, index, holders } => {
                self.holder.on_holders(cx, image, index, holders.as_deref().unwrap_or_default());
                self.delivery.on_holders(cx, &mut self.holder, index, holders.as_deref());
            }
            CoreNote::InboxSubscribed { conn, result } => self.delivery.on_subscribed(cx, conn, result),
            CoreNote::InboxEntries { conn, entries } => self.delivery.on_entries(cx, &mut self.holder, conn, entries),
            CoreNote::StatusReply { conn, request, status, condition } => {
                self.clients.on_status(cx, conn, request, status, condition)
            }
            CoreNote::GrantsReply { round, grants } => self.clients.on_grants(cx, round, &grants),
            CoreNote::InboxDropped { conn, upto } => self.delivery.on_dropped(cx, conn, upto),
            CoreNote::ClientQueryReply { conn, .. } | CoreNote::Peek { conn, .. }
                if !self.clients.is_connected(conn) =>
            {
                cx.discard(DiscardReason::ClientGone)
            }
            CoreNote::ClientQueryReply { conn, message, is_notification } => {
                if is_notification {
                    self.clients.quotas.on_transfer(self.clients.quota_owner(conn));
                }
                cx.reply(conn, message);
            }
            CoreNote::Peek { conn, request, chunk } => {
                let quota_owner = self.clients.quota_owner(conn);
                if self.delivery.on_peek(cx, &mut self.holder, conn, quota_owner, request, *chunk) {
                    self.clients.quotas.on_transfer(quota_owner);
                }
            }
            CoreNote::CoreSpaces(spaces) => self.holder.on_core_spaces(cx.me.core, spaces),
            CoreNote::RepairPace(pace) => self.holder.on_pace(pace),
            CoreNote::GiveUp => {
                self.holder.chunks.drives.give_up_unreadable();
                if let Some(group) = &mut self.group {
                    group.on_note(cx, from, CoreNote::GiveUp);
                }
            }
            CoreNote::RecheckHomes => self.delivery.check_homes(cx),
            CoreNote::SampleRequest => {
                self.holder.sample.begin(cx, &mut self.holder.chunks, self.cores);
                self.report_sample(cx);
            }
            CoreNote::ReportRequest => self.report(cx),
            CoreNote::Reconnect(node) => cx.out.push(Effect::Reconnect { node }),
            CoreNote::SmallPackets { node, is_small } => cx.out.push(Effect::SmallPackets { node, is_small }),
            CoreNote::Unclaimed { .. }
            | CoreNote::Sampled { .. }
            | CoreNote::ClaimsReady
            | CoreNote::HoldersQuery { .. }
            | CoreNote::InboxSubscribe { .. }
            | CoreNote::InboxPull { .. }
            | CoreNote::InboxSilence { .. }
            | CoreNote::InboxUnsubscribe { .. }
            | CoreNote::InboxEndQuery { .. }
            | CoreNote::Report(_)
            | CoreNote::Lag(_)
            | CoreNote::Traffic(_)
            | CoreNote::Stalled(_)
            | CoreNote::Awaited(_)
            | CoreNote::ClientQuery { .. }
            | CoreNote::GrantsQuery { .. }
            | CoreNote::StatusQuery { .. } => {
                self.group.as_mut().expect("sent to core 0 only").on_note(cx, from, note);
            }
        }
    }

    fn on_chunk_read(&mut self, cx: &mut Context<'_>, ticket: Ticket, result: Result<Body, DiskError>) {
        let is_refused = matches!(result, Err(DiskError::Refused));
        let (slot, purpose, read) = self.holder.chunks.on_read(cx, ticket, result);
        self.holder.on_any_read(cx, slot, read.map(drop));
        match purpose {
            ReadPurpose::Scrub => {
                self.holder.scrub.on_read(&slot, is_refused);
                if let Ok(body) = read {
                    cx.release(body.buf);
                }
            }
            ReadPurpose::Probe => {
                self.holder.chunks.drives.on_probed(&slot, read.is_ok());
                if let Ok(body) = read {
                    cx.release(body.buf);
                }
            }
            ReadPurpose::Spare => {
                if let Ok(body) = read {
                    cx.release(body.buf);
                }
            }
            ReadPurpose::Sample => {
                if let Ok(body) = read {
                    cx.release(body.buf);
                }
                self.holder.sample.on_read(read.is_ok());
                self.report_sample(cx);
            }
            ReadPurpose::Verify => {
                self.holder.on_verified(cx, slot, read.map(drop));
                if let Ok(body) = read {
                    cx.release(body.buf);
                }
            }
            ReadPurpose::Move => self.holder.on_move_read(cx, slot, read),
            ReadPurpose::Repair => self.holder.on_repair_read(cx, slot, read),
            ReadPurpose::Deliver { object, offset } => {
                self.delivery.on_read(cx, &mut self.holder, ChunkKey { object, offset }, read.ok());
            }
            ReadPurpose::Fetch(fetch) => {
                let read = read.map_err(|_| self.holder.why_not_sent(fetch.object, fetch.offset));
                self.delivery.on_fetch_read(cx, fetch, read);
            }
        }
    }

    fn on_tick(&mut self, cx: &mut Context<'_>) {
        for (conn, request) in cx.requests.on_tick(cx.me, cx.now, cx.out) {
            self.clients.on_request_timeout(cx, conn, request);
        }
        self.clients.on_tick(cx);
        self.ingest.on_tick(cx, self.holder.upload_idle_timeout);
        self.holder.on_tick(cx);
        self.delivery.on_tick(cx, &mut self.holder);
        if let Some(group) = &mut self.group {
            group.on_tick(cx);
        }
        if cx.now.mono >= self.next_report_at {
            self.next_report_at = cx.now.mono + REPORT_INTERVAL;
            self.relays.reconcile(cx);
            self.clients.recheck_grants(cx);
            self.clients.quotas.on_tick(cx.now.mono, REPORT_INTERVAL, &self.ingest.bytes_in_flight());
            self.traffic.accepted = self.ingest.take_acceptance_times();
            cx.notify(CoreId(0), CoreNote::Traffic(Box::new(std::mem::take(&mut self.traffic))));
            cx.notify(CoreId(0), CoreNote::Lag(self.lag.take(cx.now)));
            self.ingest.check_stalls(cx);
            self.delivery.check_stalls(cx);
            self.report_awaited(cx);
            self.report(cx);
            self.write_bookmark(cx);
        }
    }

    /// Lets the scrubs continue where an earlier process ended.
    fn resume(&mut self, cx: &mut Context<'_>, bytes: &[u8]) {
        if Mutant::ScrubStartsOver.is_planted() {
            return;
        }
        self.bookmark = Bookmark::decode(bytes).unwrap_or_default();
        self.holder.resume(&self.bookmark, cx.now);
        if let Some(group) = &mut self.group {
            group.resume_scrub(self.bookmark.snapshots, cx.now);
        }
    }

    fn write_bookmark(&mut self, cx: &mut Context<'_>) {
        let Some(mut bookmark) = self.holder.bookmark() else { return };
        bookmark.snapshots = self.group.as_ref().and_then(Group::scrub_progress).unwrap_or_default();
        if bookmark != self.bookmark {
            cx.out.push(Effect::BookmarkWrite(bookmark.encode()));
            self.bookmark = bookmark;
        }
    }

    /// Tells core 0 for which nodes this core waits, so that it tests the connections to them.
    fn report_awaited(&self, cx: &mut Context<'_>) {
        let mut nodes = Vec::from_iter(cx.lanes.avoided(cx.now));
        nodes.extend(self.ingest.awaited().chain(self.delivery.awaited()));
        nodes.sort_unstable();
        nodes.dedup();
        if !nodes.is_empty() {
            cx.notify(CoreId(0), CoreNote::Awaited(nodes));
        }
    }

    /// Reports this core's status to core 0, and asks about images that no record claims.
    fn report(&mut self, cx: &mut Context<'_>) {
        let (uploads, images, image_bytes) = self.holder.counts();
        let space = &self.holder.chunks.drives;
        let status = CoreStatus {
            core: cx.me.core,
            connections: self.clients.count(),
            uploads,
            images,
            image_bytes,
            chunk_files: space.file_count(),
            free_bytes: space.available_bytes(),
            repairs: if Mutant::RepairsUntold.is_planted() { 0 } else { self.holder.repairs() },
        };
        let relays = self.relays.statuses();
        let idle = relays.iter().filter(|relay| relay.text.is_empty() && !self.delivery.is_busy(&relay.outbox));
        let mut discards = self.shell_discards;
        discards.merge(cx.discards);
        let mut recent_refusals = self.clients.refusals.recent(cx.now.mono);
        recent_refusals.extend(self.ingest.refusals.recent(cx.now.mono));
        let report = CoreReport {
            status,
            store: self.holder.store_status(),
            idle_outboxes: idle.map(|relay| relay.outbox.clone()).collect(),
            relays,
            counts: cx.counts.clone(),
            discards,
            recent_refusals,
            frames: self.frames,
            stalled_uploads: self.ingest.stalled(),
            stalled_by: self.ingest.stalled_by(),
            stalled_deliveries: self.delivery.stalled(),
        };
        cx.notify(CoreId(0), CoreNote::Report(Box::new(report)));
        let images = self.holder.next_unclaimed();
        self.query_unclaimed(cx, images);
    }

    fn report_sample(&mut self, cx: &mut Context<'_>) {
        if let Some(has_read) = self.holder.sample.has_read() {
            self.report(cx);
            cx.notify(CoreId(0), CoreNote::Sampled { has_read });
        }
    }

    fn query_unclaimed(&mut self, cx: &mut Context<'_>, images: Vec<proto::ids::ImageId>) {
        if !images.is_empty() {
            cx.notify(CoreId(0), CoreNote::Unclaimed { images });
        }
    }
}
