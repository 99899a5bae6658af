//! Before a new or tighter limit deletes waiting or retained images: says how many, and finds out whether that is meant.

use std::time::Duration;

use heliograph::{Client, InboxHistory, PostponedLimits, Retention, Rules};
use proto::ids::InboxId;
use proto::inboxes::InboxStatus;
use proto::name::check_name;
use proto::postponed_limits::GRACE_MS;
use terminal::consent::{has_terminal, require_consent};
use terminal::exit::Failure;
use terminal::table::{counted, grouped};

use super::{history, pages, retention, rules};

/// How long the former limits hold if nobody confirms the new ones.
pub const GRACE: Duration = Duration::from_millis(GRACE_MS);

/// The images that a change of limits deletes.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeletionEstimate {
    /// Those that wait.
    pub images: u64,
    expiring: u64,           // retained, and too old for `--ttl`
    has_own_retention: bool, // their inbox
    trimmed: u64,            // retained, and over the new retention
}

/// When a change begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitStart {
    Now,
    AfterGrace,
}

impl DeletionEstimate {
    /// Adds what one inbox loses, and tells the user.
    pub fn add(&mut self, client: &mut Client, inbox: &InboxStatus, change: Rules) -> Result<(), Failure> {
        let images = client.preview_limits(&inbox.name, change)?.images;
        if images > 0 {
            let all = counted(inbox.images.max(images), "waiting image");
            note!("{}: this deletes {} of {all} within 10 minutes.", inbox.name, grouped(images));
        }
        self.images += images;
        Ok(())
    }

    /// Adds the retained images that a lower `--ttl` deletes.
    pub fn add_expiring(&mut self, client: &mut Client, inbox: &InboxStatus, change: Rules) -> Result<(), Failure> {
        if let Some(keep_ms) = inbox.rules.tightened_by(Rules::default(), change).keep_ms
            && let Some(history) = history::for_inbox(client, &inbox.name)?
        {
            self.expiring = client.preview_expiry(&history.name, keep_ms)?.images;
            self.has_own_retention = history.retention.is_some();
            note_retained(&history, "--ttl", self.expiring);
        }
        Ok(())
    }

    /// Adds the retained images that another retention deletes.
    pub fn add_trimmed(
        &mut self,
        client: &mut Client,
        inbox: &InboxHistory,
        after: Option<Retention>,
    ) -> Result<(), Failure> {
        let images = client.preview_retention(&inbox.name, after)?.images;
        note_retained(inbox, "the new retention", images);
        self.trimmed += images;
        Ok(())
    }

    /// The retained images. Both limits take the oldest ones.
    pub fn retained(&self) -> u64 {
        self.expiring.max(self.trimmed)
    }

    /// Asks on a terminal, unless nothing is lost or `--yes` has answered. A script cannot answer, so its limits are postponed, and
    /// its retention is refused.
    pub fn confirm(self, is_confirmed: bool) -> Result<LimitStart, Failure> {
        let all = self.images + self.retained();
        if all == 0 || is_confirmed {
            return Ok(LimitStart::Now);
        }
        if has_terminal() || self.trimmed > 0 {
            let prompt = format!("Delete {}?", counted(all, "image"));
            return require_consent(false, &prompt, "the limits were not changed").map(|()| LimitStart::Now);
        }
        // History that nobody has asked for holds up no script.
        if self.images == 0 && !self.has_own_retention {
            return Ok(LimitStart::Now);
        }
        Ok(LimitStart::AfterGrace)
    }
}

/// The postponed change of an inbox, or of the cluster.
pub fn postponed_of(client: &mut Client, inbox: Option<InboxId>) -> Result<Option<PostponedLimits>, Failure> {
    Ok(client.postponed_limits()?.into_iter().find(|postponed| postponed.inbox == inbox))
}

/// Says what new limits of the cluster mean, and how many images they delete from inboxes that drop their oldest.
pub fn explain_cluster_limits(client: &mut Client, limits: Rules) -> Result<DeletionEstimate, Failure> {
    let mut loss = DeletionEstimate::default();
    if limits == Rules::default() {
        return Ok(loss);
    }
    note!(
        "Beyond {}, an inbox refuses new images, or deletes its oldest if it has --when-full drop-oldest.",
        rules::size_in_words(limits)
    );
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
            loss.add(client, inbox, limits)?;
        }
        let Some(last) = page.inboxes.last().filter(|_| page.more) else { break };
        page = client.inboxes("", &last.name)?;
    }
    if loss.images == 0 {
        note!("This change deletes no waiting image now.");
    }
    Ok(loss)
}

/// Says what a new default retention means, and adds what it deletes.
pub fn explain_default_retention(client: &mut Client, for_ms: u64, loss: &mut DeletionEstimate) -> Result<(), Failure> {
    // The node must be up to date.
    client.find(&heliograph::Query::everywhere().at(0))?;
    let after = Some(Retention::new(Some(for_ms), None));
    note!("An inbox without a retention of its own {}.", retention::text_of(after));
    let all = client.histories()?;
    let mut following = all.inboxes.iter().filter(|inbox| inbox.retention.is_none());
    following.try_for_each(|inbox| loss.add_trimmed(client, inbox, after))
}

fn note_retained(inbox: &InboxHistory, limit: &str, images: u64) {
    if images > 0 {
        let all = counted(inbox.images.max(images), "retained image");
        note!("{}: {limit} deletes up to {} of {all} within 10 minutes.", inbox.name, grouped(images));
    }
}

/// Follows a change that was postponed.
pub fn note_grace(begins_in: Duration) {
    let minutes = counted(begins_in.as_secs().div_ceil(60), "more minute");
    note!(
        "The former limits hold for {minutes}. If this was a mistake, set the limit again now. --yes applies it at once."
    );
}
