//! Slips of the images that have an ETag: see `proto::slips`. Only records add and remove them, so all nodes have the same.
//!
//! Several devices may send under one name and path. So from `Version::EVIDENCE` on, a slip that another upload replaces is kept
//! under derived paths: `replaced_under` tells that this happened, and `earlier_under` recognises its file after other bytes.

use proto::checksum::session_key;
use proto::description::Description;
use proto::error::Refusal;
use proto::ids::{Fingerprint, InboxId, InboxSeq, LogIndex};
use proto::record::Ready;
use proto::slips::{REPEAT_MS, SLIP_MS, SLIPS_MAX, Slip, replaced_under, stable_details};
use proto::snapshot::SlipItem;
use proto::versions::Version;

use super::State;
use super::items::Slips;
use super::sessions::content_of;
use crate::seam::mutant::Mutant;

/// Old slips that one record removes at most.
const SWEEP_MAX: usize = 256;
/// The `content` of a slip whose image left without being received.
const WITHDRAWN: u64 = 0;

/// The slip that an image is to get, and whose it is.
pub(super) struct NewSlip {
    item: SlipItem,
    sender: String,
    inbox: InboxId,
    description: Description,
}

impl NewSlip {
    /// Where a replaced slip of these bytes is kept. Only a file's time tells its repetition from a scene that has come back.
    fn key_of_earlier(&self, bytes: Fingerprint) -> Option<u128> {
        self.description.details().modified_ns()?;
        Some(key_of(&self.sender, self.inbox, &earlier_under(self.description.shown(), bytes)))
    }
}

fn earlier_under(path: &str, bytes: Fingerprint) -> String {
    format!("/{:x}/{path}", bytes.checksum)
}

/// What a slip is found by. A name that is registered anew has none.
fn key_of(sender: &str, inbox: InboxId, path: &str) -> u128 {
    session_key(sender, &format!("{}/{path}", inbox.0))
}

impl State {
    /// The slip of the last image from `sender` to `name` under that path.
    pub fn slip(&self, sender: &str, name: &str, path: &str) -> Result<Option<Slip>, Refusal> {
        let id = self.id_for_senders(name).ok_or(Refusal::UnknownReceiver)?;
        // A route may have put the image into an inbox of another name.
        let place_of =
            |item: &SlipItem| if item.inbox.0 == 0 || item.inbox == id { item.slip.place } else { InboxSeq(0) };
        Ok(self
            .slip_within(key_of(sender, id, path), SLIP_MS)
            .map(|item| Slip { place: place_of(item), ..item.slip.clone() }))
    }

    /// The slip that the image of a valid record is to get, by its first receiver. One from another cluster has its slip there.
    pub(super) fn slip_of(&self, record: &Ready, content: u64, accepted_ms: u64) -> Option<NewSlip> {
        let etag = record.description.details().etag().filter(|_| record.origin.is_none())?.to_owned();
        let named = self.id_for_senders(self.names_given(record).next()?)?;
        let id = if record.receivers.contains(&named) { named } else { *record.receivers.first()? };
        let inbox = &self.inboxes[&id];
        let sender = self.sessions.get(record.image.session)?.sender.to_string();
        let key = key_of(&sender, named, record.description.shown());
        let content = self.stable_content(record).unwrap_or(content);
        let place = InboxSeq(if inbox.is_queue() { inbox.last.0 + 1 } else { 0 });
        let slip = Slip { place, fingerprint: record.fingerprint, etag, accepted_ms };
        let inbox = if self.enabled >= Version::PAGES { id } else { InboxId(0) };
        let item = SlipItem { key, content, log_ms: self.log_time_ms, slip, inbox };
        Some(NewSlip { item, sender, inbox: named, description: record.description.clone() })
    }

    /// The checksum of an upload's description without what tools change by themselves.
    fn stable_content(&self, record: &Ready) -> Option<u64> {
        if self.enabled < Version::EVIDENCE || record.input.is_some() {
            return None;
        }
        let stable = Description::new(record.description.name(), stable_details(record.description.details())).ok()?;
        Some(content_of(&stable, self.names_given(record), None))
    }

    /// The slip of this very image, if it was accepted a short while ago.
    pub(super) fn first_attempt(&self, new: &NewSlip) -> Option<&SlipItem> {
        let SlipItem { key, content, slip, .. } = &new.item;
        let is_same = |old: &&SlipItem| {
            old.content == *content && old.slip.fingerprint == slip.fingerprint && old.slip.etag == slip.etag
        };
        let find = |key| self.slip_within(key, REPEAT_MS).filter(is_same);
        find(*key).or_else(|| find(new.key_of_earlier(slip.fingerprint)?))
    }

    /// Makes the image its sender's last one under its path. A repetition keeps the place and time of its first attempt.
    pub(super) fn leave_slip(&mut self, new: &NewSlip) {
        let key = new.item.key;
        let item = SlipItem { key, ..self.first_attempt(new).unwrap_or(&new.item).clone() };
        let is_kept = |old: &&SlipItem| self.enabled >= Version::EVIDENCE && old.content != WITHDRAWN;
        if let Some(old) = self.slip_within(key, SLIP_MS).filter(is_kept).cloned() {
            if let Some(key) = new.key_of_earlier(old.slip.fingerprint).filter(|_| old.slip.etag != item.slip.etag) {
                self.set_slip(key, Some(SlipItem { key, ..old.clone() }));
            }
            let key = key_of(&new.sender, new.inbox, &replaced_under(new.description.shown()));
            self.set_slip(key, Some(SlipItem { key, log_ms: new.item.log_ms, ..old }));
        }
        self.set_slip(key, Some(item));
    }

    /// The image of `record` is about to leave without being received. Its slips stay, but no upload equals them any more.
    pub(super) fn withdraw_slips(&mut self, inbox: InboxId, place: InboxSeq, record: LogIndex) {
        // A slip of an earlier version does not know its inbox. Withdrawing a wrong one costs a duplicate at most.
        let at = |inbox| self.slips.places.range((inbox, place, 0)..=(inbox, place, u128::MAX));
        let keys: Vec<u128> = at(inbox).chain(at(InboxId(0))).map(|(.., key)| *key).collect();
        for key in keys {
            let item = self.slips.items[&key].clone();
            if item.slip.fingerprint == self.readies.at(record).fingerprint {
                self.set_slip(key, Some(SlipItem { content: WITHDRAWN, ..item }));
            }
        }
    }

    pub(super) fn sweep_slips(&mut self) {
        for _ in 0..SWEEP_MAX {
            let is_over = |(log_ms, _): &&(u64, u128)| {
                self.log_time_ms.saturating_sub(*log_ms) >= SLIP_MS || self.slips.times.len() >= SLIPS_MAX
            };
            let Some(&(_, key)) = self.slips.times.first().filter(is_over) else { return };
            self.set_slip(key, None);
        }
    }

    pub(super) fn set_slip(&mut self, key: u128, item: Option<SlipItem>) {
        let Slips { items, times, places } = &mut self.slips;
        let former = items.remove(&key);
        former.iter().for_each(|former| _ = times.remove(&(former.log_ms, key)));
        former.iter().for_each(|former| _ = places.remove(&(former.inbox, former.slip.place, key)));
        self.frozen.iter_mut().for_each(|frozen| frozen.keep_slip(key, former.as_ref()));
        times.extend(item.iter().map(|item| (item.log_ms, key)));
        places.extend(item.iter().map(|item| (item.inbox, item.slip.place, key)));
        items.extend(item.map(|item| (key, item)));
    }

    fn slip_within(&self, key: u128, age_ms: u64) -> Option<&SlipItem> {
        self.slips.items.get(&key).filter(|item| self.age_of_slip(item) < age_ms)
    }

    /// Log time stands still while the cluster does, and wall clocks may be wrong, so the greater age counts. A slip that ends
    /// early costs a duplicate, while one that ends late takes a new picture for a repetition.
    fn age_of_slip(&self, item: &SlipItem) -> u64 {
        let has_clock = self.enabled >= Version::EVIDENCE && !Mutant::SlipByLogTime.is_planted();
        let wall_ms = if has_clock { self.wall_ms } else { 0 };
        self.log_time_ms.saturating_sub(item.log_ms).max(wall_ms.saturating_sub(item.slip.accepted_ms))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "slips_test.rs"]
mod tests;
