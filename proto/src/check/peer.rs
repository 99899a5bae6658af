//! Validation of the peer protocol's messages.

use super::{
    CheckError, acknowledgements, address_text, at_least_one, chunk_offset, cluster_change, cores, distinct, file_name,
    fingerprint, grant, holders, image, image_end, inbox, internal_name, length, link_change, node, origin, range,
    receiver_name, receiver_names, seal, sector_offset, shard, voters,
};
use crate::ids::NodeId;
use crate::intent_batches::{BATCH_IMAGES_MAX, IntentRun};
use crate::limits::{
    HOLDERS_MAX, NODES_MAX, PROBE_BYTES_MAX, RAFT_CONTEXT_BYTES_MAX, RAFT_ENTRIES_MAX, RAFT_MESSAGE_BYTES_MAX,
    RECEIVERS_MAX, SNAPSHOT_PART_BYTES_MAX,
};
use crate::log_checksum::CHECKPOINTS_MAX;
use crate::peer::{
    BootstrapMessage, Intent, LeaderReply, LeaderRequest, PeerHello, PeerMessage, PeerWelcome, RaftEntry, RaftMessage,
};

/// `eraftpb::MessageType::MsgAppend`.
const RAFT_KIND_APPEND: u8 = 3;
/// `eraftpb::MessageType::MsgRequestPreVoteResponse`, the last one.
const RAFT_KIND_MAX: u8 = 18;

impl PeerHello {
    /// Validates the message.
    pub fn check(&self) -> Result<(), CheckError> {
        range("version_min", u64::from(self.version_min), 1, u64::from(self.version_max))?;
        address_text("address", &self.address)?;
        shard("source", self.source)?;
        shard("target", self.target)
    }
}

impl PeerWelcome {
    /// Validates the message.
    pub fn check(&self) -> Result<(), CheckError> {
        match self {
            PeerWelcome::Welcome { version, .. } => range("version", u64::from(*version), 1, u64::from(u16::MAX)),
            PeerWelcome::Refused { .. } => Ok(()),
        }
    }
}

impl PeerMessage {
    /// Validates the message.
    pub fn check(&self) -> Result<(), CheckError> {
        match self {
            PeerMessage::Bootstrap(bootstrap) => bootstrap.check(),
            PeerMessage::Raft(message) => message.check(),
            PeerMessage::Request { origin, request: _, hops: _, is_repeat: _, body, by } => {
                shard("origin", *origin)?;
                by.iter().try_for_each(|by| by.check())?;
                body.check()
            }
            PeerMessage::Reply { request: _, body } => body.check(),
            PeerMessage::Store { image: id, fingerprint: bytes, offset, crc32: _, is_outbound: _, is_batched: _ }
            | PeerMessage::Fetch { request: _, image: id, fingerprint: bytes, offset } => {
                image(*id)?;
                fingerprint(*bytes)?;
                chunk_offset(*offset)
            }
            PeerMessage::Fetched { request: _, image: id, offset, crc32: _ } => {
                image(*id)?;
                chunk_offset(*offset)
            }
            PeerMessage::StoreProgress {
                image: id,
                fingerprint: bytes,
                stored_end,
                is_complete: _,
                first_ingest: _,
            } => {
                image(*id)?;
                fingerprint(*bytes)?;
                image_end("stored_end", *stored_end)
            }
            PeerMessage::StoreQuery { image: id, fingerprint: bytes }
            | PeerMessage::StoreRefused { image: id, fingerprint: bytes, .. }
            | PeerMessage::Stored { image: id, fingerprint: bytes, .. } => {
                image(*id)?;
                fingerprint(*bytes)
            }
            PeerMessage::StoreBundle(bundle) => bundle.check(),
            PeerMessage::StoredBatch { objects, incarnation } => {
                at_least_one("incarnation", incarnation.0.into())?;
                length("objects", objects.len(), 1, BATCH_IMAGES_MAX)?;
                objects.iter().try_for_each(|object| image(object.image).and(fingerprint(object.fingerprint)))
            }
            PeerMessage::AcceptedBatch(accepted) => {
                length("images", accepted.images.len(), 1, BATCH_IMAGES_MAX)?;
                let count = accepted.images.iter().map(|image| usize::from(image.holders)).sum();
                length("holders", accepted.holders.len(), count, count)?;
                accepted.iter().try_for_each(|(_, _, own)| holders(own, 0, HOLDERS_MAX))
            }
            PeerMessage::Heartbeat { parent, .. } => node("parent", *parent),
            PeerMessage::LogEntries { entries: passed } => entries(passed, passed.first().map(|entry| entry.index.0)),
            PeerMessage::FollowLog { .. }
            | PeerMessage::LogRepairQuery { .. }
            | PeerMessage::Lag { .. }
            | PeerMessage::CopiesQuery { .. }
            | PeerMessage::CopiesReply { .. }
            | PeerMessage::ReceiverQuery { .. }
            | PeerMessage::ReceiverReport { .. }
            | PeerMessage::Listening { .. } => Ok(()),
            PeerMessage::LogRepairReply { voters: nodes, .. } => voters(nodes),
            PeerMessage::SnapshotPart { data, offset, .. } => {
                length("data", data.len(), 0, SNAPSHOT_PART_BYTES_MAX)?;
                sector_offset(*offset)?;
                sector_offset(data.len() as u64)
            }
            PeerMessage::SnapshotFetch { offset, .. } => sector_offset(*offset),
            PeerMessage::SnapshotOffer { .. } | PeerMessage::SnapshotGone { .. } => Ok(()),
            PeerMessage::FetchFailed { image: id, .. } => image(*id),
            PeerMessage::PageFetch { page } | PeerMessage::Page { page, .. } => page.check(),
            PeerMessage::DescriptionsFetch { records } => {
                length("records", records.len(), 1, crate::limits::WAITING_PAGE)
            }
            PeerMessage::Descriptions { .. } => Ok(()),
            PeerMessage::Capacity { capacity } => node("node", capacity.node),
            PeerMessage::Compare(reported) => length("checkpoints", reported.checkpoints.len(), 0, CHECKPOINTS_MAX),
            PeerMessage::Ping { unreached, .. } => length("unreached", unreached.len(), 0, NODES_MAX),
            PeerMessage::Pong { reached, .. } => length("reached", reached.len(), 0, NODES_MAX),
            PeerMessage::Receiving { inboxes } => length("inboxes", inboxes.len(), 1, crate::limits::ACKS_MAX),
            PeerMessage::RemoteInboxesFull { receivers } => receiver_names(receivers, false),
            PeerMessage::Relay { outbox } => internal_name("outbox", outbox),
        }
    }
}

impl BootstrapMessage {
    fn check(&self) -> Result<(), CheckError> {
        match self {
            BootstrapMessage::Empty { node: id, cores: count, .. } => {
                node("node", *id)?;
                cores(*count)
            }
            BootstrapMessage::Formed { cluster: _, members } => initial_members(members),
            BootstrapMessage::Rejoin { node: id, cores: count, client_address, peer_address, .. } => {
                node("node", *id)?;
                cores(*count)?;
                address_text("client_address", client_address)?;
                address_text("peer_address", peer_address)
            }
            BootstrapMessage::Admitted { members, incarnation, .. } => {
                at_least_one("incarnation", incarnation.0.into())?;
                initial_members(members)
            }
            BootstrapMessage::Deferred { .. } => Ok(()),
        }
    }
}

fn initial_members(members: &[(NodeId, u128, u16)]) -> Result<(), CheckError> {
    length("members", members.len(), 1, NODES_MAX)?;
    for &(id, _, count) in members {
        node("members", id)?;
        cores(count)?;
    }
    distinct("members", members.iter().map(|&(id, _, _)| id))
}

impl RaftMessage {
    /// Checks only the form, and what would make raft panic on the entries. Whether this peer may send the message now
    /// is checked elsewhere.
    fn check(&self) -> Result<(), CheckError> {
        range("kind", u64::from(self.kind), 0, u64::from(RAFT_KIND_MAX))?;
        node("from", self.from)?;
        node("to", self.to)?;
        length("context", self.context.len(), 0, RAFT_CONTEXT_BYTES_MAX)?;
        let first = if self.kind == RAFT_KIND_APPEND { Some(self.index.0.saturating_add(1)) } else { None };
        entries(&self.entries, first)
    }
}

/// Checks the number and size of entries. With `first`, their indexes must be consecutive from there.
fn entries(entries: &[RaftEntry], first: Option<u64>) -> Result<(), CheckError> {
    length("entries", entries.len(), 0, RAFT_ENTRIES_MAX)?;
    let bytes = entries.iter().map(|entry| entry.data.len()).sum();
    length("entries.data", bytes, 0, RAFT_MESSAGE_BYTES_MAX)?;
    let Some(first) = first else { return Ok(()) };
    for (position, entry) in entries.iter().enumerate() {
        let expected = first.saturating_add(position as u64);
        if entry.index.0 != expected {
            return Err(CheckError::Entries { position, expected, found: entry.index.0 });
        }
    }
    Ok(())
}

impl LeaderRequest {
    /// Validates the message.
    pub fn check(&self) -> Result<(), CheckError> {
        match self {
            LeaderRequest::Register { name, seal: public } => {
                receiver_name("name", name)?;
                seal(public)
            }
            LeaderRequest::OpenSession { sender, key: _, is_temporary: _ } => internal_name("sender", sender),
            LeaderRequest::EndSession { session, key: _ } => at_least_one("session", session.0),
            LeaderRequest::ChangeInbox(change, worker) => change.check_with(worker.as_deref()),
            LeaderRequest::RepairRate { .. } => Ok(()),
            LeaderRequest::StandBy { standby } => standby.iter().try_for_each(|standby| standby.check()),
            LeaderRequest::Activity { name, first: _ } => super::pools::pool_or_all(name),
            LeaderRequest::Postpone(postponement) => postponement.check(),
            LeaderRequest::ChangeHistory(change) => change.check(),
            LeaderRequest::ChangeRoute(change) => change.route.check(),
            LeaderRequest::Forward(forwarding) => forwarding.check(),
            LeaderRequest::Restrict(wanted) => grant(wanted),
            LeaderRequest::SignIn(_) => Ok(()),
            LeaderRequest::Intent(intent) => check_intent(intent),
            LeaderRequest::Batch { runs } => {
                length("runs", runs.iter().map(|run| 1 + run.rest.len()).sum(), 1, BATCH_IMAGES_MAX)?;
                runs.iter().try_for_each(check_run)
            }
            LeaderRequest::Withdraw { image: id, .. } => image(*id),
            LeaderRequest::Ack { upto } => acknowledgements(upto, 1),
            LeaderRequest::Probe { payload } => length("payload", payload.len(), 0, PROBE_BYTES_MAX),
            LeaderRequest::MarkUp { node: id, cores: count, client_address, peer_address, .. } => {
                node("node", *id)?;
                cores(*count)?;
                address_text("client_address", client_address)?;
                address_text("peer_address", peer_address)
            }
            LeaderRequest::Lost(copies) | LeaderRequest::Copied(copies, _) | LeaderRequest::ReplaceHolder(copies) => {
                copies.check()
            }
            LeaderRequest::ChangeCluster(change) => cluster_change(change),
            LeaderRequest::Drop(drop, _) => internal_name("name", &drop.name),
            LeaderRequest::ChangeLink(change) => link_change(change),
        }
    }
}

fn check_intent(intent: &Intent) -> Result<(), CheckError> {
    intent.input.iter().try_for_each(|input| input.check())?;
    range(
        "passes and output",
        u64::from(intent.reuses_input) + u64::from(intent.output > 0),
        0,
        intent.input.is_some().into(),
    )?;
    image(intent.image)?;
    intent.after.map_or(Ok(()), image)?;
    fingerprint(intent.fingerprint)?;
    file_name(intent.description.name())?;
    origin(intent.origin.as_ref())?;
    receiver_names(&intent.receivers, intent.origin.is_some())
}

fn check_run(run: &IntentRun) -> Result<(), CheckError> {
    check_intent(&run.intent)?;
    holders(&run.holders, 0, HOLDERS_MAX)?;
    length("further", run.rest.len(), 0, if run.intent.is_plain() { BATCH_IMAGES_MAX } else { 0 })?;
    range("sequence", run.intent.image.sequence.0, 1, u64::MAX - run.rest.len() as u64)?;
    image(run.last())?;
    run.rest.iter().try_for_each(|further| {
        fingerprint(further.fingerprint)?;
        file_name(further.description.name())?;
        holders(&further.holders, 0, HOLDERS_MAX)
    })
}

impl LeaderReply {
    /// Validates the message.
    pub fn check(&self) -> Result<(), CheckError> {
        match self {
            LeaderReply::Registered { inbox: id } => inbox(*id),
            LeaderReply::SessionOpened { session, next, accepted: _ } => {
                at_least_one("session", session.0)?;
                at_least_one("next", next.0)
            }
            LeaderReply::Ready { index: _, holders: all, full, timeline: _ } => {
                length("full", full.len(), 0, RECEIVERS_MAX)?;
                holders(all, 0, HOLDERS_MAX)
            }
            LeaderReply::Acked { upto } => acknowledgements(upto, 0),
            LeaderReply::Standbys(standbys) => standbys.check(),
            LeaderReply::Activity(page) => page.check(),
            LeaderReply::Leased(leases) => leases.check(),
            LeaderReply::InboxChanged(changed) => changed.check(),
            LeaderReply::Dropped(dropped) => dropped.left.check(),
            LeaderReply::Applied { .. }
            | LeaderReply::Forwarded(_)
            | LeaderReply::Noted
            | LeaderReply::Refused { .. } => Ok(()),
        }
    }
}
