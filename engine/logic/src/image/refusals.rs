//! How often senders were refused lately. Unlike `Counts::refused`, it includes those that never got to announce an
//! image, and leaves out the answers that are part of sending.

use std::collections::VecDeque;

use proto::condition::RECENT_REFUSALS_SECONDS;
use proto::refusal::Refusal;

pub(super) const NO_LEADER_TEXT: &str = "no leader: fewer than a majority of the voters can be reached";

/// Refusals within this time are forgotten together. That bounds the table.
const BUCKET_US: u64 = 10_000_000;

/// Counts the recent refusals of senders.
#[derive(Debug, Default)]
pub(crate) struct RecentRefusals {
    buckets: VecDeque<RefusalBucket>, // the oldest first
}

#[derive(Debug)]
struct RefusalBucket {
    started_us: u64,
    refusal: Refusal,
    times: u64,
}

impl RecentRefusals {
    /// Counts an answer to a sender, unless senders deal with it by themselves.
    pub fn on_answer(&mut self, now_us: u64, refusal: Refusal) {
        use Refusal::{AlreadyFinished, OutOfWindow, Repeated, SessionUnknown, Withdrawn};
        let is_routine = matches!(refusal, AlreadyFinished | OutOfWindow | Repeated | SessionUnknown | Withdrawn);
        if !is_routine && !refusal.is_transient() {
            self.add(now_us, refusal, 1);
        }
    }

    /// Counts any reason.
    pub fn add(&mut self, now_us: u64, refusal: Refusal, times: u64) {
        self.forget_old(now_us);
        let mut open = self.buckets.iter_mut().rev().take_while(|bucket| now_us < bucket.started_us + BUCKET_US);
        match open.find(|bucket| bucket.refusal == refusal) {
            Some(bucket) => bucket.times += times,
            None => self.buckets.push_back(RefusalBucket { started_us: now_us, refusal, times }),
        }
    }

    /// Forgets the older ones, and lists the others. A reason may occur several times.
    pub fn recent(&mut self, now_us: u64) -> Vec<(Refusal, u64)> {
        self.forget_old(now_us);
        self.buckets.iter().map(|bucket| (bucket.refusal, bucket.times)).collect()
    }

    fn forget_old(&mut self, now_us: u64) {
        let old = self
            .buckets
            .partition_point(|bucket| bucket.started_us + BUCKET_US + RECENT_REFUSALS_SECONDS * 1_000_000 <= now_us);
        self.buckets.drain(..old);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_forgotten_and_retries_never_count() {
        let mut refusals = RecentRefusals::default();
        for refusal in [Refusal::NoSpace, Refusal::NoLeader, Refusal::Repeated, Refusal::NoSpace] {
            refusals.on_answer(0, refusal);
        }
        refusals.on_answer(60_000_000, Refusal::NotPermitted);
        assert_eq!(refusals.recent(300_000_000), [(Refusal::NoSpace, 2), (Refusal::NotPermitted, 1)]);
        assert_eq!(refusals.recent(310_000_000), [(Refusal::NotPermitted, 1)]);
        assert!(refusals.recent(370_000_000).is_empty());
        for second in 400..4000 {
            refusals.add(second * 1_000_000, Refusal::Busy, 1);
        }
        assert!(refusals.buckets.len() < 40, "also if nobody asks");
    }
}
