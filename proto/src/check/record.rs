//! Validation of log records.

use super::{
    CheckError, acknowledgements, address_text, at_least_one, cores, distinct, file_name, fingerprint, grant, holders,
    image, inbox, internal_name, later_version, leaves, length, link_change, members, node, origin, range, seal, seat,
    settings, shard, voters,
};
use crate::limits::{HOLDERS_MAX, IMAGE_BYTES_MAX, LOST_RECORDS_MAX, PROBE_BYTES_MAX, READY_INBOXES_MAX};
use crate::record::{HolderCopies, Ready, Record, RecordBody};

impl Record {
    /// Validates the record.
    pub fn check(&self) -> Result<(), CheckError> {
        self.by.iter().try_for_each(|by| by.check()).and_then(|()| self.body.check())
    }
}

impl RecordBody {
    /// Validates the record.
    pub fn check(&self) -> Result<(), CheckError> {
        match self {
            RecordBody::Genesis { cluster: _, members: all, copies, image_bytes_max, is_new: _ } => {
                members(all, 1)?;
                range("copies", u64::from(*copies), 0, HOLDERS_MAX as u64)?;
                range("image_bytes_max", *image_bytes_max, 1, IMAGE_BYTES_MAX)
            }
            RecordBody::Register { name, seal: public } => {
                internal_name("name", name)?;
                seal(public)
            }
            RecordBody::OpenSession { sender, key: _ } => internal_name("sender", sender),
            RecordBody::EndSession { session } => range("session", session.0, 1, u64::MAX),
            RecordBody::ChangeInbox(change, worker) => change.check_with(worker.as_deref()),
            RecordBody::RepairRate { .. } => Ok(()),
            RecordBody::Postpone(postponement) => postponement.check(),
            RecordBody::ChangeHistory(change) => change.check(),
            RecordBody::ChangeRoute(change) => change.route.check(),
            RecordBody::Forward(forward) => forward.check(),
            RecordBody::Ready(ready) => ready.check(),
            RecordBody::Acked { upto } => acknowledgements(upto, 1),
            RecordBody::RingChange {
                node: id,
                incarnation,
                cores: count,
                client_address,
                peer_address,
                rejoin,
                ..
            } => {
                node("node", *id)?;
                cores(*count)?;
                if rejoin.is_some() {
                    at_least_one("incarnation", incarnation.0.into())?;
                }
                address_text("client_address", client_address)?;
                address_text("peer_address", peer_address)
            }
            RecordBody::ExpireSessions { .. } => Ok(()),
            RecordBody::Probe { payload } => length("payload", payload.len(), 0, PROBE_BYTES_MAX),
            RecordBody::Found(copies)
            | RecordBody::Lost(copies)
            | RecordBody::Copying(copies)
            | RecordBody::Copied(copies)
            | RecordBody::Released(copies) => copies.check(),
            RecordBody::Timeline { id, directory: _, election } => {
                range("id", *id, 1, u64::MAX)?;
                election.iter().try_for_each(crate::elections::Election::check)
            }
            RecordBody::Elected { election } => election.check(),
            RecordBody::Replacing(copies, yielding) | RecordBody::Replaced(copies, yielding) => {
                shard("yielding", yielding.address)?;
                copies.check()
            }
            RecordBody::Gone { node: id, incarnation: _ } => node("node", *id),
            RecordBody::Set(wanted) => settings(wanted),
            RecordBody::Grant(wanted) | RecordBody::Restrict(wanted) => grant(wanted),
            RecordBody::Revoke { .. } | RecordBody::SignIn(_) => Ok(()),
            RecordBody::Capacity(capacity) => node("node", capacity.node),
            RecordBody::Enable { version, is_new: _ } => later_version(*version),
            RecordBody::Seat(wanted) => seat(wanted),
            RecordBody::Voters { nodes } => {
                at_least_one("nodes", nodes.len() as u64)?;
                voters(nodes)
            }
            RecordBody::Leave { node: id, leaving } => leaves(*id, *leaving),
            RecordBody::Removed { node: id, .. }
            | RecordBody::Slow { node: id, .. }
            | RecordBody::Far { node: id, .. } => node("node", *id),
            RecordBody::Dropped { inbox: id, upto: _, unregister: _ } => inbox(*id),
            RecordBody::Refused { image: id, .. } => image(*id),
            RecordBody::ChangeLink(change) => link_change(change),
        }
    }
}

impl HolderCopies {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        shard("holder", self.holder.address)?;
        length("records", self.records.len(), 1, LOST_RECORDS_MAX)?;
        distinct("records", self.records.iter())
    }
}

impl Ready {
    fn check(&self) -> Result<(), CheckError> {
        image(self.image)?;
        self.after.map_or(Ok(()), image)?;
        fingerprint(self.fingerprint)?;
        file_name(self.description.name())?;
        length("receivers", self.receivers.len(), 1, READY_INBOXES_MAX)?;
        self.receivers.iter().try_for_each(|&id| inbox(id))?;
        distinct("receivers", self.receivers.iter())?;
        origin(self.origin.as_ref())?;
        self.routed.iter().try_for_each(|routed| routed.check())?;
        holders(&self.holders, self.input.is_none().into(), HOLDERS_MAX)
    }
}
