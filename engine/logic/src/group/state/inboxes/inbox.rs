//! The replicated state of one inbox: its positions, totals and limits.

use std::sync::Arc;

use proto::history::Retention;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::links::is_remote;
use proto::remedies::InboxLimit;
use proto::rules::Rules;
use proto::snapshot::{InboxExtras, InboxItem};

use crate::group::state::shared::Amount;

/// One inbox. Only `InboxTable` changes it.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredInbox {
    pub name: Arc<str>,
    pub acked: InboxSeq,        // everything up to here is acknowledged; in a pool, not fresh
    pub acked_record: LogIndex, // the `Ready` record of the last acknowledged image; 0 if none
    pub last: InboxSeq,         // the last place that was given to an image
    pub images: u64,            // waiting images
    pub bytes: u64,             // bytes of the waiting images
    pub seal: Option<Box<str>>, // the public key for which its images are sealed
    /// See `PoolOrder::by`. Set only for an ordered pool.
    pub order_by: Option<Box<str>>,
    pub extra: Option<Box<InboxExtras>>,
}

impl StoredInbox {
    /// Whether images wait in it. Those for a client of another cluster wait in an outbox.
    pub fn is_queue(&self) -> bool {
        !is_remote(&self.name)
    }

    pub fn is_pool(&self) -> bool {
        self.extra.as_ref().is_some_and(|extra| extra.is_pool)
    }

    pub fn rules(&self) -> Rules {
        self.extra.as_ref().map_or_else(Rules::default, |extra| extra.rules)
    }

    pub fn retention(&self) -> Option<Retention> {
        self.extra.as_ref()?.retention
    }

    /// The inbox's public key; empty if it has none.
    pub fn seal(&self) -> &str {
        self.seal.as_deref().unwrap_or_default()
    }

    /// What waits, without the places of erased images.
    pub fn load(&self) -> Amount {
        let (images, bytes) = self.extra.as_ref().map_or((0, 0), |extra| (extra.erased_images, extra.erased_bytes));
        Amount { images: self.images.saturating_sub(images), bytes: self.bytes.saturating_sub(bytes) }
    }

    /// The limit that the inbox would exceed with `more`. A single image may have any size.
    pub fn exceeded_limit(&self, more: Amount, cluster_max: Amount) -> Option<InboxLimit> {
        let rules = self.rules();
        let load = self.load();
        let images = load.images + more.images;
        let bytes = if images > 1 { load.bytes.saturating_add(more.bytes) } else { 0 };
        if let Some(max) = rules.max_images
            && images > max
        {
            Some(InboxLimit::Images(max))
        } else if let Some(max) = rules.max_bytes
            && bytes > max
        {
            Some(InboxLimit::Bytes(max))
        } else if images > cluster_max.images {
            Some(InboxLimit::ClusterImages(cluster_max.images))
        } else if bytes > cluster_max.bytes {
            Some(InboxLimit::ClusterBytes(cluster_max.bytes))
        } else {
            None
        }
    }

    pub(super) fn into_item(self, inbox: InboxId) -> InboxItem {
        let StoredInbox { name, acked, acked_record, last, images: _, bytes, seal, order_by, extra } = self;
        let order_by = order_by.map(String::from).unwrap_or_default();
        let seal = seal.map(String::from).unwrap_or_default();
        InboxItem { inbox, name, acked, acked_record, seal, extra: extra.map(|extra| *extra), last, bytes, order_by }
    }

    /// Restores an inbox from a snapshot. Its images are counted as their places are restored.
    pub(super) fn from_item(item: InboxItem) -> StoredInbox {
        let InboxItem { inbox: _, name, acked, acked_record, seal, extra, last, bytes, order_by } = item;
        let order_by = if order_by.is_empty() { None } else { Some(order_by.into()) };
        let seal = if seal.is_empty() { None } else { Some(seal.into()) };
        StoredInbox { name, acked, acked_record, last, images: 0, bytes, seal, order_by, extra: extra.map(Box::new) }
    }
}
