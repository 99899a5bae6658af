//! The images of pools that are not fresh, and the leases that have ended. Every change goes through `set_out` or `set_spent`, which
//! keep the indexes, and the copies for a snapshot.

use proto::pools::Stage;
use proto::snapshot::{OutItem, SpentItem};

use super::State;
use super::pool_items::{LeaseId, Place};

impl State {
    /// Replaces what is known of an image, or removes it. Returns what was known. A lease that loses its image is spent.
    pub(super) fn set_out(&mut self, place: Place, new: Option<OutItem>) -> Option<OutItem> {
        if let Some(frozen) = &mut self.frozen {
            frozen.keep_out(place, self.outs.images.get(&place));
        }
        let old = self.outs.images.remove(&place);
        let extra = self.inboxes.get_mut(&place.0).and_then(|inbox| inbox.extra.as_mut());
        let pool = extra.and_then(|extra| extra.pool.as_mut()).expect("only pools have such images");
        if let Some(old) = &old {
            *pool.count_of(old.work.stage) -= 1;
            pool.waits.remove(&(old.until_ms, place.1));
            self.outs.held.remove(&(place.0, old.lease));
            self.outs.lapsed.remove(&((place.0, old.lapsed), place.1));
            self.outs.deadlines.remove(&(old.until_ms, place));
        }
        let lease = new.as_ref().map_or(0, |new| new.lease);
        if let Some(new) = new {
            assert_eq!(new.work.stage == Stage::Leased, new.lease != 0, "{new:?}");
            *pool.count_of(new.work.stage) += 1;
            if new.work.stage == Stage::Waiting {
                pool.waits.insert((new.until_ms, place.1));
            } else if new.work.stage == Stage::Leased {
                assert!(self.outs.held.insert((place.0, lease), place.1).is_none(), "a lease holds one image: {new:?}");
                self.outs.deadlines.insert((new.until_ms, place));
            }
            if new.lapsed != 0 {
                self.outs.lapsed.insert(((place.0, new.lapsed), place.1));
            }
            self.outs.images.insert(place, new);
        }
        if let Some(old) = old.as_ref().filter(|old| old.lease != 0 && old.lease != lease) {
            let spent = SpentItem { inbox: place.0, lease: old.lease, until_ms: old.until_ms };
            self.set_spent((place.0, old.lease), Some(spent));
        }
        old
    }

    pub(super) fn set_spent(&mut self, lease: LeaseId, new: Option<SpentItem>) {
        let old = self.outs.spent.remove(&lease);
        if let Some(frozen) = &mut self.frozen {
            frozen.keep_spent(lease, old);
        }
        if let Some(old) = old {
            self.outs.spent_times.remove(&(old.until_ms, lease));
        }
        if let Some(new) = new {
            self.outs.spent_times.insert((new.until_ms, lease));
            self.outs.spent.insert(lease, new);
        }
    }
}
