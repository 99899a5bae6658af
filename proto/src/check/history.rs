//! Validation of history changes, forwards and queries.

use super::{
    CheckError, at_least_one, client_name, file_name, fingerprint, image, inbox, internal_name, length, range,
    receiver_names,
};
use crate::archives::ARCHIVE_ADDRESS_BYTES_MAX;
use crate::audit::DETAIL_BYTES_MAX;
use crate::history::{
    FORWARD_RECEIVERS_MAX, ForwardRecord, ForwardRequest, HistoryAction, HistoryChange, ORIGINALS_MAX,
};
use crate::limits::{CONTENT_TYPE_BYTES_MAX, INTERNAL_NAME_BYTES_MAX, PATH_BYTES_MAX, SEQUENCE_MAX, WAITING_PAGE};
use crate::pools::PLACES_MAX;
use crate::query::{Findings, Query};
use crate::rules::KEEP_MS_MAX;

impl HistoryChange {
    /// Validates the change.
    pub fn check(&self) -> Result<(), CheckError> {
        let of_cluster = || length("name", self.name.len(), 0, 0).and(range("inbox", self.inbox.0, 0, 0));
        let of_inbox = || client_name("name", &self.name).and(inbox(self.inbox));
        match self.body {
            HistoryAction::Retain { retention } => of_inbox().and(range(
                "for_ms",
                retention.and_then(|retention| retention.for_ms).unwrap_or(0),
                0,
                KEEP_MS_MAX,
            )),
            HistoryAction::RetainByDefault { for_ms } => of_cluster().and(range("for_ms", for_ms, 0, KEEP_MS_MAX)),
            HistoryAction::DeleteWaiting { .. } | HistoryAction::DeleteRetained { .. } => of_inbox(),
            HistoryAction::Erase { .. } => of_cluster().or_else(|_| of_inbox()),
            HistoryAction::Undo { place, ref reviewer, result, proof: _ } => {
                range("place", place.0, 1, SEQUENCE_MAX - 1)?;
                result.map_or(Ok(()), image)?;
                client_name("reviewer", reviewer).and(of_inbox())
            }
            HistoryAction::Trim { .. } => of_cluster(),
            HistoryAction::NoteArchive { ref address, .. } => of_inbox().and(archive_address(address)),
            HistoryAction::ForgetArchive { ref address } => of_cluster().and(archive_address(address)),
            HistoryAction::NoteErasure { ref order, .. } => {
                of_cluster().and(length("order", order.len(), 0, DETAIL_BYTES_MAX))
            }
            HistoryAction::EraseAll { ref originals, ref order, .. } => {
                let is_of_cluster = self.name.is_empty();
                length("originals", originals.len(), 0, if is_of_cluster { ORIGINALS_MAX } else { 1 })?;
                length("order", order.len(), 0, DETAIL_BYTES_MAX)?;
                if is_of_cluster { of_cluster() } else { of_inbox() }
            }
        }
    }
}

/// Checks an archive's address. Control characters are refused, since it is printed on administrators' terminals.
fn archive_address(address: &str) -> Result<(), CheckError> {
    length("address", address.len(), 1, ARCHIVE_ADDRESS_BYTES_MAX)?;
    length("control characters in the address", address.matches(char::is_control).count(), 0, 0)
}

impl ForwardRequest {
    /// Validates the request.
    pub fn check(&self) -> Result<(), CheckError> {
        client_name("sender", &self.sender)?;
        match crate::links::is_outbox(&self.name) {
            true => internal_name("name", &self.name)?,
            false => client_name("name", &self.name)?,
        }
        inbox(self.inbox)?;
        length("places", self.places.len(), 0, PLACES_MAX)?;
        let mut previous = 0;
        for place in &self.places {
            range("the next of the ascending places", place.0, previous + 1, SEQUENCE_MAX - 1)?;
            previous = place.0;
        }
        receivers(&self.receivers)
    }
}

impl ForwardRecord {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        at_least_one("session", self.session.0)?;
        inbox(self.source.0)?;
        range("source", self.source.1.0, 1, SEQUENCE_MAX - 1)?;
        length("order_keys", self.order_keys.len(), 0, self.receivers.len())?;
        receivers(&self.receivers)
    }
}

impl Query {
    /// Validates the query.
    pub fn check(&self) -> Result<(), CheckError> {
        match self.name.is_empty() {
            true => range("fates", self.fates.into(), 0, 0)?,
            false => internal_name("name", &self.name)?,
        }
        range("limit", self.limit.into(), 1, WAITING_PAGE as u64)?;
        length("sender", self.sender.len(), 0, INTERNAL_NAME_BYTES_MAX)?;
        length("content_type", self.content_type.len(), 0, CONTENT_TYPE_BYTES_MAX)?;
        let is_of_cluster = self.name.is_empty() && !self.is_backwards;
        length("made_of", self.made_of.len(), 0, if is_of_cluster { WAITING_PAGE } else { 0 })?;
        if let Some((route, target)) = self.missed() {
            client_name("name", &self.name)?;
            client_name("route", route)?;
            internal_name("target", target)?;
        }
        length("path", self.path.len(), 0, PATH_BYTES_MAX)
    }
}

impl Findings {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        length("images", self.images.len(), 0, WAITING_PAGE)?;
        for found in &self.images {
            image(found.image)?;
            fingerprint(found.fingerprint)?;
            internal_name("images.sender", &found.sender)?;
            file_name(found.description.name())?;
            length("images.holders", found.holders.as_ref().map_or(0, Vec::len), 0, crate::limits::HOLDERS_MAX)?;
        }
        Ok(())
    }
}

fn receivers(names: &[String]) -> Result<(), CheckError> {
    length("receivers", names.len(), 1, FORWARD_RECEIVERS_MAX)?;
    receiver_names(names, false)
}
