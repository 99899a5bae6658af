//! Slips of the images that have an ETag: see `proto::slips`. Only records add and remove them, so all nodes have the same.

use proto::checksum::session_key;
use proto::error::Refusal;
use proto::ids::{InboxId, InboxSeq};
use proto::links::is_outbox;
use proto::record::Ready;
use proto::slips::{REPEAT_MS, SLIP_MS, SLIPS_MAX, Slip};
use proto::snapshot::SlipItem;

use super::State;
use super::items::Slips;

/// Old slips that one record removes at most.
const SWEEP_MAX: usize = 256;

/// What a slip is found by. A name that is registered anew has none.
fn key_of(sender: &str, inbox: InboxId, path: &str) -> u128 {
    session_key(sender, &format!("{}/{path}", inbox.0))
}

impl State {
    /// The slip of the last image from `sender` to `name` under that path.
    pub fn slip(&self, sender: &str, name: &str, path: &str) -> Result<Option<Slip>, Refusal> {
        let inbox = *self.clients.get(name).ok_or(Refusal::UnknownReceiver)?;
        Ok(self.slip_within(key_of(sender, inbox, path), SLIP_MS).map(|item| item.slip.clone()))
    }

    /// The slip that the image of a valid record is to get, by its first receiver. One from another cluster has its slip there.
    pub(super) fn slip_of(&self, record: &Ready, content: u64, accepted_ms: u64) -> Option<SlipItem> {
        let etag = record.description.details().etag().filter(|_| record.origin.is_none())?.to_owned();
        let (id, inbox) =
            record.receivers.iter().map(|id| (*id, &self.inboxes[id])).find(|(_, inbox)| !is_outbox(&inbox.name))?;
        let key = key_of(&self.sessions[&record.image.session].sender, id, record.description.shown());
        let place = InboxSeq(if inbox.is_queue() { inbox.last().0 + 1 } else { 0 });
        let slip = Slip { place, fingerprint: record.fingerprint, etag, accepted_ms };
        Some(SlipItem { key, content, log_ms: self.log_time_ms, slip })
    }

    /// Whether this very image was accepted a short while ago.
    pub(super) fn is_repeated(&self, new: &SlipItem) -> bool {
        let is_same = |old: &SlipItem| {
            (old.content, old.slip.fingerprint, &old.slip.etag) == (new.content, new.slip.fingerprint, &new.slip.etag)
        };
        self.slip_within(new.key, REPEAT_MS).is_some_and(is_same)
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
        let Slips { items, times } = &mut self.slips;
        let former = items.remove(&key);
        former.iter().for_each(|former| _ = times.remove(&(former.log_ms, key)));
        self.frozen.iter_mut().for_each(|frozen| frozen.keep_slip(key, former.as_ref()));
        times.extend(item.iter().map(|item| (item.log_ms, key)));
        items.extend(item.map(|item| (key, item)));
    }

    fn slip_within(&self, key: u128, age_ms: u64) -> Option<&SlipItem> {
        self.slips.items.get(&key).filter(|item| self.log_time_ms.saturating_sub(item.log_ms) < age_ms)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "slips_test.rs"]
mod tests;
