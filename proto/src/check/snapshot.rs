//! Validation of each item in a snapshot's pieces. Relations between items are checked when the state is rebuilt.

use super::{
    CheckError, distinct, file_name, fingerprint, grant, holders, image, inbox, internal_name, length, link, members,
    range, seal,
};
use crate::audit::AuditEvent;
use crate::limits::{HOLDERS_MAX, IMAGE_BYTES_MAX, LINKS_MAX, NODES_MAX, NODES_REMOVED_MAX, READY_INBOXES_MAX};
use crate::pages::{PAGE_BYTES_MAX, PageRef, PartiesItem};
use crate::snapshot::{
    ImageItem, InboxItem, PIECE_ITEMS_MAX, SessionItem, SnapshotHead, SnapshotPiece, UndeliveredItem,
};

impl crate::dedup::DedupRecord {
    pub(crate) fn check(&self) -> Result<(), CheckError> {
        crate::description::check_etag(&self.etag).map_err(|_| CheckError::Etag)
    }
}

impl SnapshotPiece {
    /// The number of items in all its lists.
    pub fn items(&self) -> usize {
        let of_pools = self.attempted.len() + self.outputs.len() + self.spent.len() + self.finishers.len();
        let of_root = self.senders.len()
            + self.parties.len()
            + self.holders.len()
            + self.description_pages.len()
            + self.pages.len();
        self.grants.len()
            + self.inboxes.len()
            + self.sessions.len()
            + self.images.len()
            + self.undelivered.len()
            + self.dedup_records.len()
            + self.events.len()
            + of_pools
            + self.order_keys.len()
            + self.ordered_places.len()
            + of_root
            + usize::from(self.route.is_some())
    }

    /// Validates each item on its own.
    pub fn check(&self) -> Result<(), CheckError> {
        length("items", self.items(), 0, PIECE_ITEMS_MAX)?;
        self.head.iter().try_for_each(SnapshotHead::check)?;
        self.route.iter().try_for_each(|status| status.check())?;
        length("terms", self.restrictions.len(), 0, self.grants.len())?;
        self.grants.iter().try_for_each(|item| grant(item))?;
        self.inboxes.iter().try_for_each(InboxItem::check)?;
        self.sessions.iter().try_for_each(SessionItem::check)?;
        self.images.iter().try_for_each(ImageItem::check)?;
        self.dedup_records.iter().try_for_each(|item| item.dedup_record.check())?;
        self.attempted.iter().try_for_each(|out| out.work.check().and(super::pools::worker_name(&out.worker)))?;
        let mut reviewers =
            self.attempted.iter().map(|out| &out.reviewer).chain(self.finishers.iter().map(|item| &item.name));
        reviewers.try_for_each(|name| super::pools::worker_name(name))?;
        self.events.iter().try_for_each(AuditEvent::check)?;
        self.senders.iter().chain(&self.parties).try_for_each(PartiesItem::check)?;
        for item in &self.holders {
            holders(&item.complete, 0, HOLDERS_MAX)?;
            holders(&item.incoming, 0, HOLDERS_MAX)?;
        }
        self.description_pages.iter().map(|item| &item.page).chain(&self.pages).try_for_each(PageRef::check)?;
        self.undelivered.iter().try_for_each(UndeliveredItem::check)
    }
}

impl SnapshotHead {
    fn check(&self) -> Result<(), CheckError> {
        members(self.ring.members(), 1)?;
        length("rejoined", self.rejoined.len(), 0, NODES_MAX)?;
        distinct("rejoined", self.rejoined.iter().map(|&(id, _)| id))?;
        length("down", self.down.len(), 0, NODES_MAX)?;
        distinct("down", self.down.iter().map(|&(id, _)| id))?;
        length("removed", self.removed.len(), 0, NODES_REMOVED_MAX)?;
        distinct("removed", self.removed.iter().map(|&(id, _)| id))?;
        length("reports", self.reports.len(), 0, NODES_MAX)?;
        distinct("reports", self.reports.iter().map(|&(id, _)| id))?;
        length("checkpoints", self.checkpoints.len(), 0, crate::log_checksum::CHECKPOINTS_MAX)?;
        length("timelines", self.timelines.len(), 0, crate::timelines::TIMELINES_MAX)?;
        super::elections::list(&self.elections)?;
        length("capacities", self.capacities.len(), 0, NODES_MAX)?;
        length("archives", self.archives.len(), 0, crate::archives::ARCHIVES_MAX)?;
        length("links", self.links.len(), 0, LINKS_MAX)?;
        self.links.iter().try_for_each(link)?;
        range("copies", u64::from(self.copies), 0, HOLDERS_MAX as u64)?;
        range("image_bytes_max", self.image_bytes_max, 1, IMAGE_BYTES_MAX)
    }
}

impl InboxItem {
    fn check(&self) -> Result<(), CheckError> {
        inbox(self.inbox)?;
        internal_name("inboxes.name", &self.name)?;
        self.extra.iter().try_for_each(|extra| extra.rules.check())?;
        self.extra.iter().flat_map(|extra| extra.postponed).try_for_each(|postponed| postponed.change.check())?;
        super::pools::order_by(&self.order_by)?;
        seal(&self.seal)
    }
}

impl SessionItem {
    fn check(&self) -> Result<(), CheckError> {
        range("sessions.session", self.session.0, 1, u64::MAX)?;
        range("sessions.low_water", self.low_water.0, 1, u64::MAX)?;
        range("sessions.next", self.next.0, self.low_water.0, u64::MAX)?;
        internal_name("sessions.sender", &self.sender)
    }
}

impl ImageItem {
    fn check(&self) -> Result<(), CheckError> {
        image(self.image)?;
        range("images.index", self.index.0, 1, u64::MAX)
    }
}

impl UndeliveredItem {
    fn check(&self) -> Result<(), CheckError> {
        image(self.image)?;
        fingerprint(self.fingerprint)?;
        internal_name("undelivered.sender", &self.sender)?;
        file_name(self.description.name())?;
        length("undelivered.receivers", self.receivers.len(), 1, READY_INBOXES_MAX)?;
        self.receivers.iter().try_for_each(|&id| inbox(id))?;
        distinct("undelivered.receivers", self.receivers.iter())?;
        // An image without holders is damaged.
        holders(&self.holders, 0, HOLDERS_MAX)?;
        holders(&self.incoming, 0, HOLDERS_MAX)
    }
}

impl PartiesItem {
    fn check(&self) -> Result<(), CheckError> {
        internal_name("parties.sender", &self.sender)?;
        length("parties.receivers", self.receivers.len(), 0, READY_INBOXES_MAX)?;
        self.receivers.iter().try_for_each(|&id| inbox(id))?;
        distinct("parties.receivers", self.receivers.iter())
    }
}

impl PageRef {
    pub(crate) fn check(&self) -> Result<(), CheckError> {
        length("page", self.length as usize, 1, PAGE_BYTES_MAX)
    }
}
