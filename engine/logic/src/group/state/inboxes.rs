//! Inboxes as a whole: their status, and images that are deleted without being received.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use proto::description::Description;
use proto::grants::Grant;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::inboxes::{InboxDropped, InboxStatus, WaitingImage};
use proto::limits::{DROP_IMAGES_MAX, INBOXES_MAX};

use super::items::ReadyState;
use super::pool_items::Place;
use super::{Outcome, State};
use crate::seam::limits::LIST_LOOKS_MAX;

impl State {
    /// At most `INBOXES_MAX` inboxes whose names begin with `prefix` and come after `after`, by name; and whether
    /// others follow. Names with '@' belong to links; they are only there if `prefix` has one, too.
    pub fn inboxes_after(&self, prefix: &str, after: &str) -> (Vec<InboxStatus>, bool) {
        let is_asked = |name: &str| prefix.contains('@') || !name.contains('@');
        self.page_of(self.names_after(prefix, after).filter(|(name, _)| is_asked(name)))
    }

    /// The same, of the inboxes that a key may read. `None` if that takes more than `LIST_LOOKS_MAX` looks: a page cannot
    /// end at a name that the key must not see.
    pub fn readable_after(&self, grant: &Grant, prefix: &str, after: &str) -> Option<(Vec<InboxStatus>, bool)> {
        let is_asked = |name: &str| name.starts_with(prefix) && (prefix.contains('@') || !name.contains('@'));
        let (mut found, mut looks_left) = (BTreeMap::new(), LIST_LOOKS_MAX);
        for pattern in &grant.receive {
            let head = pattern.split('*').next().unwrap_or_default();
            let candidates = match (head.starts_with(prefix), prefix.starts_with(head)) {
                (true, _) => self.names_after(head, after),
                (_, true) => self.names_after(prefix, after),
                _ => continue,
            };
            // Without a star, only the first candidate can match.
            let candidates = candidates.take(if head == pattern { 1 } else { usize::MAX });
            let mut count = 0;
            for (name, inbox) in candidates {
                looks_left = looks_left.checked_sub(1)?;
                if is_asked(name) && grant.may_read(name) {
                    found.insert(name, inbox);
                    count += 1;
                }
                if count > INBOXES_MAX {
                    break;
                }
            }
        }
        Some(self.page_of(found.into_iter()))
    }

    fn names_after<'a>(&'a self, prefix: &'a str, after: &str) -> impl Iterator<Item = (&'a str, InboxId)> + use<'a> {
        let first = if after < prefix { Included(prefix) } else { Excluded(after) };
        let all = self.clients.range::<str, _>((first, Unbounded)).map(|(name, &inbox)| (&**name, inbox));
        all.take_while(move |(name, _)| name.starts_with(prefix))
    }

    fn page_of<'a>(&self, mut found: impl Iterator<Item = (&'a str, InboxId)>) -> (Vec<InboxStatus>, bool) {
        let page = found.by_ref().take(INBOXES_MAX).filter_map(|(_, inbox)| self.inbox_status(inbox)).collect();
        (page, found.next().is_some())
    }

    /// Whether the image of a record waits, and a key may neither send as its sender nor read it.
    pub fn is_hidden_from(&self, grant: &Grant, record: LogIndex) -> bool {
        self.readies.get(record).is_some_and(|ready| ready.left > 0 && self.is_hidden(grant, &ready))
    }

    /// The status of an inbox, if it exists.
    pub fn inbox_status(&self, inbox: InboxId) -> Option<InboxStatus> {
        let state = self.inboxes.get(&inbox)?;
        let oldest = self.places_after(inbox, InboxSeq(0)).next().map(|(_, index)| self.readies.at(index).accepted_s);
        let (expired, dropped) = state.extra.as_ref().map_or((0, 0), |extra| (extra.expired, extra.dropped));
        Some(InboxStatus {
            name: state.name.to_string(),
            inbox,
            acked: InboxSeq(state.last.0 - state.images),
            images: state.images,
            bytes: state.bytes,
            oldest_ms: u64::from(oldest.unwrap_or(0)) * 1000,
            seal: state.seal.as_deref().unwrap_or_default().to_owned(),
            rules: Box::new(self.rules_of(inbox)),
            expired,
            dropped,
            receivers: 0,
            pool: state.pool().map(|pool| pool.counts),
            is_full: self.is_full(inbox),
        })
    }

    /// Whether an inbox has an image at this place.
    pub fn is_waiting(&self, inbox: InboxId, seq: InboxSeq) -> bool {
        self.record_at((inbox, seq)).is_some()
    }

    pub(super) fn waiting_image(
        &self,
        (inbox, seq): Place,
        ready: &ReadyState,
        description: &Description,
    ) -> WaitingImage {
        WaitingImage {
            seq,
            image: ready.image,
            fingerprint: ready.fingerprint,
            sender: self.shown_sender(&ready.sender).to_string(),
            name: description.name().to_owned(),
            details: description.details().clone(),
            accepted_ms: u64::from(ready.accepted_s) * 1000,
            is_damaged: self.is_damaged(ready.owner),
            work: self.work_at((inbox, seq)),
        }
    }

    /// How many receivers of these records have not acknowledged. A record that is not applied yet counts as one.
    pub fn missing(&self, records: &[LogIndex]) -> u32 {
        let of = |index: &LogIndex| match self.readies.get(*index) {
            Some(ready) => ready.left,
            None => u32::from(*index > self.applied),
        };
        records.iter().map(of).sum()
    }

    /// Applies `RecordBody::Dropped`.
    pub(super) fn drop_images(&mut self, inbox: InboxId, upto: InboxSeq, unregister: bool) -> Outcome {
        let Some(before) = self.inbox_status(inbox) else { return Outcome::Dropped(None, Vec::new()) };
        if unregister && let Err(fault) = self.check_unregistration(&before.name) {
            return Outcome::Inbox(Err(fault), Vec::new());
        }
        let mut freed = Vec::new();
        let most = InboxSeq(before.acked.0.saturating_add(DROP_IMAGES_MAX));
        if unregister && before.pool.is_none() {
            let leaving = self.places_after(inbox, InboxSeq(0)).take_while(|(place, _)| *place <= upto.min(most));
            for (_, record) in leaving.collect::<Vec<_>>() {
                self.remember_deleted(inbox, record);
            }
        }
        self.take_upto(inbox, upto.min(most), &mut freed);
        if before.pool.is_some() && unregister && upto.0 == u64::MAX {
            self.empty_pool(inbox, &mut freed);
        }
        let left = self.inbox_status(inbox).expect("it was there above");
        if unregister && left.images == 0 {
            self.unregister(inbox);
        }
        let (images, bytes) = (left.acked.0 - before.acked.0, before.bytes - left.bytes);
        Outcome::Dropped(Some(InboxDropped { images, bytes, left }), freed)
    }

    /// Removes an inbox in which nothing waits.
    fn unregister(&mut self, id: InboxId) {
        self.set_postponed(id, None);
        let inbox = self.inboxes.remove(&id).expect("the caller looked at it");
        assert!(inbox.images == 0 && inbox.bytes == 0, "{id} is removed with {} images", inbox.images);
        if let Some(frozen) = &mut self.frozen {
            frozen.keep_inbox(id, &inbox);
        }
        self.clients.remove(&inbox.name);
        self.deleting.remove(&id);
        self.schedule(id);
        if inbox.pool().is_some() {
            Arc::make_mut(&mut self.pools).remove(&inbox.name);
        }
    }
}
