//! Validation of the client protocol's messages.

use super::{
    CheckError, at_least_one, chunk_offset, client_name, cluster_change, core, file_name, fingerprint, grant, holders,
    home_info, image, image_end, inbox, internal_name, length, link, link_change, members, named, node, range,
    receiver_name, receiver_names, seal,
};
use crate::client::{Begin, ClientReply, ClientRequest, CoreSelector, ImageHead, NodeStatus};
use crate::copies::{HOLDER_SETS_MAX, MISSING_PAGE};
use crate::frame::BodyPrefix;
use crate::inboxes::{InboxStatus, WaitingImage};
use crate::limits::{
    CORES_MAX, CREDENTIALS_BYTES_MAX, DRIVES_MAX, FRAME_BODY_BYTES_MAX, GRANTS_PAGE, HOLDERS_MAX, INBOXES_MAX,
    LINKS_MAX, NAME_BYTES_MAX, NODES_MAX, PROBE_BYTES_MAX, RECEIVERS_MAX, WAITING_PAGE,
};
use crate::links::OUTBOXES;
use crate::name::check_prefix;
use crate::postponed_limits::POSTPONED_PAGE;
use crate::selftest::{SELF_TEST_MS_MAX, SelfTestPart};

impl ClientRequest {
    /// Validates the message.
    pub fn check(&self) -> Result<(), CheckError> {
        match self {
            ClientRequest::Hello { version_min, version_max, cluster: _, target, credentials } => {
                range("version_min", u64::from(*version_min), 1, u64::from(*version_max))?;
                length("credentials", credentials.len(), 0, CREDENTIALS_BYTES_MAX)?;
                target.check()
            }
            ClientRequest::Register { request: _, name, seal: public } => {
                receiver_name("name", name)?;
                seal(public)
            }
            ClientRequest::DedupRecord { request: _, sender, name, path } => {
                internal_name("sender", sender)?;
                internal_name("name", name)?;
                length("path", path.len(), 0, crate::limits::PATH_BYTES_MAX)
            }
            ClientRequest::Search { request: _, search } => search.check(),
            ClientRequest::Query { request: _, query } => query.check(),
            ClientRequest::ChangeHistory { request: _, change } => change.check(),
            ClientRequest::ChangeRoute { request: _, change } => change.route.check(),
            ClientRequest::Routes { first, .. } => length("first", first.len(), 0, NAME_BYTES_MAX),
            ClientRequest::Forward { request: _, forwarding } => forwarding.check(),
            ClientRequest::PreviewHistory { name, .. } => client_name("name", name),
            ClientRequest::Preview { name, change, .. } => client_name("name", name).and(change.check()),
            ClientRequest::RepairRate { .. } | ClientRequest::CountRefusals { .. } => Ok(()),
            ClientRequest::StandBy { standby, .. } => standby.iter().try_for_each(|standby| standby.check()),
            ClientRequest::Activity { name, .. } => super::pools::pool_or_all(name),
            ClientRequest::Postpone { request: _, postponement } => postponement.check(),
            ClientRequest::Histories { .. } | ClientRequest::Postponed { .. } | ClientRequest::SignIn { .. } => Ok(()),
            ClientRequest::Restrict { request: _, grant: wanted } => grant(wanted),
            ClientRequest::GiveUp { request: _, node: id } => node("node", *id),
            ClientRequest::Seals { request: _, names } => receiver_names(names, false),
            ClientRequest::OpenSession { request: _, sender, key: _, is_temporary: _ } => {
                internal_name("sender", sender)
            }
            ClientRequest::Locate { name } => internal_name("name", name),
            ClientRequest::EndSession { session, key: _ } => at_least_one("session", session.0),
            ClientRequest::Begin(begin) => begin.check(),
            ClientRequest::Bundle(bundle) => bundle.check(),
            ClientRequest::Chunk(head) => image(head.image).and_then(|()| chunk_offset(head.offset)),
            ClientRequest::OpenInbox { name, credit: _, resume_seq: _, resume_from } => {
                client_name("name", name)?;
                chunk_offset(*resume_from)
            }
            ClientRequest::Ack { inbox: id, upto: _ } => inbox(*id),
            ClientRequest::Probe { request: _, payload } => length("payload", payload.len(), 0, PROBE_BYTES_MAX),
            ClientRequest::Inboxes { request: _, prefix, after } => {
                let names = [("prefix", prefix), ("after", after)];
                let check =
                    |(field, name): (_, &String)| check_prefix(name).map_err(|error| CheckError::Name { field, error });
                names.into_iter().try_for_each(check)
            }
            ClientRequest::Waiting { request: _, name, after: _, is_fresh: _, wait_ms: _ } => {
                internal_name("name", name)
            }
            ClientRequest::Peek { request: _, name, seq, offset, with_history: _ } => {
                internal_name("name", name)?;
                at_least_one("seq", seq.0)?;
                chunk_offset(*offset)
            }
            ClientRequest::ChangeInbox { request: _, change, worker } => change.check_with(worker.as_deref()),
            ClientRequest::Drop { request: _, drop, proof: _ } => internal_name("name", &drop.name),
            ClientRequest::Timelines { request: _, is_whole: _ } | ClientRequest::Audit { .. } => Ok(()),
            ClientRequest::Missing { .. } | ClientRequest::Filler { .. } | ClientRequest::Elections { .. } => Ok(()),
            ClientRequest::SelfTest { request: _, part, duration_ms } => {
                if let SelfTestPart::Path(peer) = part {
                    node("peer", *peer)?;
                }
                range("duration_ms", u64::from(*duration_ms), 1, SELF_TEST_MS_MAX.into())
            }
            ClientRequest::TakeBack { image: id, fingerprint: bytes, offset, .. } => {
                image(*id)?;
                fingerprint(*bytes)?;
                chunk_offset(*offset)
            }
            ClientRequest::ChangeCluster { request: _, change } => cluster_change(change),
            ClientRequest::ChangeLink { request: _, change } => link_change(change),
            ClientRequest::Received { request: _, records, wait_ms: _ } => {
                length("records", records.len(), 1, RECEIVERS_MAX)
            }
            ClientRequest::InboxCredit { .. }
            | ClientRequest::InboxEnd { .. }
            | ClientRequest::Status { .. }
            | ClientRequest::Links { .. }
            | ClientRequest::Grants { .. }
            | ClientRequest::Ping => Ok(()),
        }
    }
}

impl BodyPrefix {
    /// Validates the message.
    pub fn check(&self) -> Result<(), CheckError> {
        length("length", self.length as usize, 2, FRAME_BODY_BYTES_MAX)?;
        length("bytes", self.bytes as usize, 1, self.length as usize - 1)
    }
}

impl CoreSelector {
    fn check(&self) -> Result<(), CheckError> {
        match self {
            CoreSelector::Any => Ok(()),
            CoreSelector::Core(id) => core("target", *id),
            CoreSelector::Client(name) => internal_name("target", name),
        }
    }
}

impl Begin {
    /// The length is not checked here: the node refuses an empty or too large image with its own reason, since it knows
    /// the largest image that its cluster accepts.
    fn check(&self) -> Result<(), CheckError> {
        image(self.image)?;
        client_name("sender", &self.sender)?;
        receiver_names(&self.receivers, self.origin.is_some())?;
        range(
            "passes and output",
            u64::from(self.reuses_input) + u64::from(self.output > 0),
            0,
            self.input.is_some().into(),
        )?;
        self.input.iter().try_for_each(|input| input.check())?;
        self.origin.into_iter().chain(self.after).try_for_each(image)?;
        file_name(self.description.name())
    }
}

impl ClientReply {
    /// Validates the message.
    pub fn check(&self) -> Result<(), CheckError> {
        match self {
            ClientReply::Welcome { version, node: id, core: core_id, home_info: wanted, .. } => {
                range("version", u64::from(*version), 1, u64::from(u16::MAX))?;
                node("node", *id)?;
                core("core", *core_id)?;
                home_info(wanted)
            }
            ClientReply::Registered { request: _, inbox: id } => inbox(*id),
            ClientReply::SessionOpened { request: _, session, next, accepted: _ } => {
                at_least_one("session", session.0)?;
                at_least_one("next", next.0)
            }
            ClientReply::BeginReply { image: id, resume_from } => {
                image(*id)?;
                image_end("resume_from", *resume_from)
            }
            ClientReply::Progress { image: id, durable_end } => {
                image(*id)?;
                image_end("durable_end", *durable_end)
            }
            ClientReply::Accepted { image: id, records, holders: all, full, timeline: _ } => {
                image(*id)?;
                length("full", full.len(), 0, RECEIVERS_MAX)?;
                length("records", records.len(), 1, RECEIVERS_MAX)?;
                holders(all, 0, RECEIVERS_MAX * HOLDERS_MAX)
            }
            ClientReply::AcceptedBundle(accepted) => accepted.check(),
            ClientReply::Refused { image: id, refusal: _, text: _ } => image(*id),
            ClientReply::InboxOpened { inbox: id, acked_upto: _ } => inbox(*id),
            ClientReply::Head(head) => head.check(),
            ClientReply::Chunk { inbox: id, seq, offset, crc32: _ } => {
                inbox(*id)?;
                at_least_one("seq", seq.0)?;
                chunk_offset(*offset)
            }
            ClientReply::Acked { inbox: id, upto: _ } => inbox(*id),
            ClientReply::Status { request: _, status, condition } => {
                status.check()?;
                condition.iter().try_for_each(|condition| condition.check())
            }
            ClientReply::HomeInfo(wanted) => home_info(wanted),
            ClientReply::Inboxes { request: _, page } => {
                length("inboxes", page.inboxes.len(), 0, INBOXES_MAX)?;
                page.inboxes.iter().try_for_each(InboxStatus::check)
            }
            ClientReply::Waiting { request: _, page } => {
                page.inbox.check()?;
                length("images", page.images.len(), 0, WAITING_PAGE)?;
                page.images.iter().try_for_each(WaitingImage::check)
            }
            ClientReply::Peeked { request: _, crc32: _, placed: Some(placed) } => {
                inbox(placed.inbox)?;
                placed.image.check()
            }
            ClientReply::DedupRecord { request: _, dedup_record } => {
                dedup_record.iter().try_for_each(crate::dedup::DedupRecord::check)
            }
            ClientReply::Findings { request: _, findings } => findings.check(),
            ClientReply::SelfTested { speeds, .. } => length("drives", speeds.drives.len(), 0, DRIVES_MAX),
            ClientReply::Standbys { standbys, .. } => standbys.check(),
            ClientReply::Activity { page, .. } => page.check(),
            ClientReply::Audit { page, .. } => page.check(),
            ClientReply::Missing { objects, .. } => {
                length("objects", objects.len(), 0, MISSING_PAGE)?;
                objects.iter().try_for_each(|object| image(object.image).and(fingerprint(object.fingerprint)))
            }
            ClientReply::Elections { elections, .. } => super::elections::list(elections),
            ClientReply::Timelines { timelines, .. } => {
                length("timelines", timelines.len(), 0, crate::timelines::TIMELINES_MAX)
            }
            ClientReply::Routes { request: _, page } => page.routes.iter().try_for_each(|status| status.check()),
            ClientReply::Histories { .. } | ClientReply::Forwarded { .. } | ClientReply::Previewed { .. } => Ok(()),
            ClientReply::Postponed { request: _, page } => length("changes", page.changes.len(), 0, POSTPONED_PAGE),
            ClientReply::Found { request: _, found } => {
                found.inbox.check()?;
                length("images", found.images.len(), 0, WAITING_PAGE)?;
                found.images.iter().try_for_each(WaitingImage::check)
            }
            ClientReply::Seals { request: _, seals } => {
                length("seals", seals.len(), 1, RECEIVERS_MAX)?;
                seals.iter().try_for_each(|public| seal(public))
            }
            ClientReply::Leased { request: _, leases } => leases.check(),
            ClientReply::InboxChanged { request: _, changed } => changed.check(),
            ClientReply::Dropped { request: _, dropped } => dropped.left.check(),
            ClientReply::Grants { request: _, page, restrictions } => {
                length("terms", restrictions.len(), 0, page.grants.len())?;
                length("grants", page.grants.len(), 0, GRANTS_PAGE)?;
                page.grants.iter().try_for_each(grant)
            }
            ClientReply::Links { request: _, links } => {
                length("links", links.len(), 0, LINKS_MAX)?;
                links.iter().try_for_each(link)
            }
            ClientReply::Credit { .. }
            | ClientReply::InboxEnd { .. }
            | ClientReply::Done { .. }
            | ClientReply::Pong
            | ClientReply::Peeked { placed: None, .. }
            | ClientReply::Failure { .. }
            | ClientReply::Received { .. } => Ok(()),
        }
    }
}

impl ImageHead {
    fn check(&self) -> Result<(), CheckError> {
        inbox(self.inbox)?;
        at_least_one("seq", self.seq.0)?;
        image(self.image)?;
        fingerprint(self.fingerprint)?;
        internal_name("sender", &self.sender)?;
        length("receivers", self.receivers.len(), 0, RECEIVERS_MAX)?;
        self.receivers.iter().try_for_each(|name| client_name("receivers", name))?;
        named(&self.name, &self.details)
    }
}

impl InboxStatus {
    /// Validates the id, the name and the public key.
    pub(super) fn check(&self) -> Result<(), CheckError> {
        inbox(self.inbox)?;
        internal_name("inboxes.name", &self.name)?;
        seal(&self.seal)
    }
}

impl WaitingImage {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        self.work.iter().try_for_each(|work| work.check())?;
        at_least_one("images.seq", self.seq.0)?;
        image(self.image)?;
        fingerprint(self.fingerprint)?;
        internal_name("images.sender", &self.sender)?;
        named(&self.name, &self.details)
    }
}

impl crate::search::InboxSearch {
    /// Validates the message.
    pub fn check(&self) -> Result<(), CheckError> {
        internal_name("name", &self.name)?;
        range("limit", self.limit.into(), 1, WAITING_PAGE as u64)?;
        length("sender", self.sender.len(), 0, crate::limits::INTERNAL_NAME_BYTES_MAX)?;
        length("path", self.text.len(), 0, crate::limits::PATH_BYTES_MAX)
    }
}

impl crate::condition::NodeCondition {
    fn check(&self) -> Result<(), CheckError> {
        length("unreached", self.unreached.len(), 0, NODES_MAX)?;
        length("contradicting", self.diverged.len(), 0, NODES_MAX)?;
        length("last_copies", self.last_copies.len(), 0, NODES_MAX)?;
        length("holder_sets", self.holder_sets.as_ref().map_or(0, Vec::len), 0, HOLDER_SETS_MAX)?;
        length("shortages", self.shortages.len(), 0, crate::condition::FAULTS_MAX)?;
        length("missing_files", self.missing_files.len(), 0, crate::condition::FAULTS_MAX)?;
        for load in self.load.iter().flat_map(|load| [&load.total, &load.recent]) {
            length("load.cores", load.cores.len(), 0, CORES_MAX)?;
            length("load.drives", load.drives.len(), 0, DRIVES_MAX)?;
            length("load.peers", load.peers.len(), 0, crate::load::PEER_LOADS_MAX)?;
        }
        length("sole_copies", self.sole_copies.len(), 0, NODES_MAX)
    }
}

impl NodeStatus {
    /// Validates the message.
    pub fn check(&self) -> Result<(), CheckError> {
        members(self.ring.members(), 0)?;
        length("cores", self.cores.len(), 0, CORES_MAX)?;
        self.cores.iter().try_for_each(|status| core("cores.core", status.core))?;
        length("versions", self.versions.len(), 0, NODES_MAX)?;
        length("slow", self.slow.len(), 0, NODES_MAX)?;
        self.grant.iter().try_for_each(grant)?;
        length("drives", self.drives.len(), 0, DRIVES_MAX)?;
        length("relays", self.relays.len(), 0, LINKS_MAX * OUTBOXES as usize)?;
        self.relays.iter().try_for_each(|relay| internal_name("relays.outbox", &relay.outbox))
    }
}
