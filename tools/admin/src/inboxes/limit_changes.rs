//! Counts the waiting and retained images that a new or tighter limit would delete.

use std::time::Duration;

use heliograph::{Client, InboxHistory, PostponedLimits, Retention, Rules};
use proto::ids::InboxId;
use proto::inboxes::InboxStatus;
use proto::name::check_name;
use proto::postponed_limits::GRACE_MS;

use super::{history, pages};
use crate::error::Error;
use crate::observer::{Notice, Observer};

/// How long the former limits hold if nobody confirms the new ones.
pub const GRACE: Duration = Duration::from_millis(GRACE_MS);

/// The images that a change of limits deletes.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeletionEstimate {
    /// Waiting images.
    pub images: u64,
    /// Retained images that are too old for `--ttl`.
    expiring: u64,
    /// Whether the inbox of those images has a retention of its own.
    pub has_own_retention: bool,
    /// Retained images that exceed the new retention.
    pub trimmed: u64,
}

impl DeletionEstimate {
    /// Adds what one inbox loses, and reports it.
    pub fn add(
        &mut self,
        client: &mut Client,
        inbox: &InboxStatus,
        change: Rules,
        observer: &dyn Observer,
    ) -> Result<(), Error> {
        let images = client.preview_limits(&inbox.name, change)?.images;
        if images > 0 {
            observer.on_notice(Notice::DeletesWaiting { inbox: &inbox.name, images, total: inbox.images.max(images) });
        }
        self.images += images;
        Ok(())
    }

    /// Adds the retained images that a lower `--ttl` deletes.
    pub fn add_expiring(
        &mut self,
        client: &mut Client,
        inbox: &InboxStatus,
        change: Rules,
        observer: &dyn Observer,
    ) -> Result<(), Error> {
        if let Some(keep_ms) = inbox.rules.tightened_by(Rules::default(), change).keep_ms
            && let Some(history) = history::for_inbox(client, &inbox.name)?
        {
            self.expiring = client.preview_expiry(&history.name, keep_ms)?.images;
            self.has_own_retention = history.retention.is_some();
            if self.expiring > 0 {
                let total = history.images.max(self.expiring);
                observer.on_notice(Notice::TtlDeletesRetained { inbox: &history.name, images: self.expiring, total });
            }
        }
        Ok(())
    }

    /// Adds the retained images that another retention deletes.
    pub fn add_trimmed(
        &mut self,
        client: &mut Client,
        inbox: &InboxHistory,
        after: Option<Retention>,
        observer: &dyn Observer,
    ) -> Result<(), Error> {
        let images = client.preview_retention(&inbox.name, after)?.images;
        if images > 0 {
            let total = inbox.images.max(images);
            observer.on_notice(Notice::RetentionDeletesRetained { inbox: &inbox.name, images, total });
        }
        self.trimmed += images;
        Ok(())
    }

    /// How many retained images are deleted. Both limits take the oldest ones.
    pub fn retained(&self) -> u64 {
        self.expiring.max(self.trimmed)
    }
}

/// The postponed change of an inbox, or of the cluster.
pub fn postponed_of(client: &mut Client, inbox: Option<InboxId>) -> Result<Option<PostponedLimits>, Error> {
    Ok(client.postponed_limits()?.into_iter().find(|postponed| postponed.inbox == inbox))
}

/// Says what new limits of the cluster mean, and how many images they delete from inboxes that drop their oldest.
pub fn explain_cluster_limits(
    client: &mut Client,
    limits: Rules,
    observer: &dyn Observer,
) -> Result<DeletionEstimate, Error> {
    let mut loss = DeletionEstimate::default();
    if limits == Rules::default() {
        return Ok(loss);
    }
    observer.on_notice(Notice::ClusterLimits { limits });
    let exceeds = |inbox: &&InboxStatus| {
        limits.max_images.is_some_and(|most| inbox.images > most)
            || limits.max_bytes.is_some_and(|most| inbox.bytes > most)
    };
    let mut page = pages::first_page(client, "")?;
    // An outdated list proves nothing.
    pages::require_leader_contact(&page)?;
    loop {
        // Outboxes have no rules.
        for inbox in page.inboxes.iter().filter(exceeds).filter(|inbox| check_name(&inbox.name).is_ok()) {
            loss.add(client, inbox, limits, observer)?;
        }
        let Some(last) = page.inboxes.last().filter(|_| page.more) else { break };
        page = client.inboxes("", &last.name)?;
    }
    if loss.images == 0 {
        observer.on_notice(Notice::DeletesNothing);
    }
    Ok(loss)
}

/// Says what a new default retention means, and adds what it deletes.
pub fn explain_default_retention(
    client: &mut Client,
    for_ms: u64,
    loss: &mut DeletionEstimate,
    observer: &dyn Observer,
) -> Result<(), Error> {
    // The node must be up to date.
    client.find(&heliograph::Query::everywhere().at(0))?;
    let retention = Retention::new(Some(for_ms), None);
    observer.on_notice(Notice::DefaultRetention { retention });
    let all = client.histories()?;
    for inbox in all.inboxes.iter().filter(|inbox| inbox.retention.is_none()) {
        loss.add_trimmed(client, inbox, Some(retention), observer)?;
    }
    Ok(())
}
