//! Validation of audit events and their authors.

use super::{CheckError, length};
use crate::audit::{AuditEvent, AuditPage, Author, DETAIL_BYTES_MAX, EVENTS_PAGE};
use crate::limits::{INTERNAL_NAME_BYTES_MAX, NAME_BYTES_MAX};

impl Author {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        length("by.name", self.name.len(), 0, INTERNAL_NAME_BYTES_MAX).and(length("by.key", self.key.len(), 0, 64))
    }
}

impl AuditEvent {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        self.by.check()?;
        length("action", self.action.len(), 1, NAME_BYTES_MAX)?;
        length("subject", self.subject.len(), 0, INTERNAL_NAME_BYTES_MAX)?;
        length("detail", self.detail.len(), 0, DETAIL_BYTES_MAX)
    }
}

impl AuditPage {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        length("events", self.events.len(), 0, EVENTS_PAGE)?;
        self.events.iter().try_for_each(AuditEvent::check)
    }
}
