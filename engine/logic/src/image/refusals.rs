//! Counts the refusals of senders in a sliding window. Unlike `NodeCounters::refused`, it includes senders that never
//! got to announce an image, and leaves out the answers that are part of normal sending.

use std::collections::VecDeque;
use std::time::Duration;

use proto::condition::RECENT_REFUSALS_SECONDS;
use proto::refusal::Refusal;
use proto::time::Timestamp;

pub(super) const NO_LEADER_TEXT: &str = "no leader: fewer than a majority of the voters can be reached";

/// The time that one bucket covers. Counting in buckets bounds the table.
const BUCKET_WIDTH: Duration = Duration::from_secs(10);

/// Counts the recent refusals of senders.
#[derive(Debug, Default)]
pub(crate) struct RecentRefusals {
    /// The oldest first.
    buckets: VecDeque<RefusalBucket>,
}

#[derive(Debug)]
struct RefusalBucket {
    started_at: Timestamp,
    refusal: Refusal,
    times: u64,
}

impl RecentRefusals {
    /// Counts an answer to a sender, unless senders deal with it by themselves.
    pub fn on_answer(&mut self, now: Timestamp, refusal: Refusal) {
        use Refusal::{AlreadyFinished, OutOfWindow, Repeated, SessionUnknown, Withdrawn};
        let is_routine = matches!(refusal, AlreadyFinished | OutOfWindow | Repeated | SessionUnknown | Withdrawn);
        if !is_routine && !refusal.is_transient() {
            self.add(now, refusal, 1);
        }
    }

    /// Counts a refusal for any reason, even a routine one.
    pub fn add(&mut self, now: Timestamp, refusal: Refusal, times: u64) {
        self.forget_old(now);
        let mut open = self.buckets.iter_mut().rev().take_while(|bucket| now < bucket.started_at + BUCKET_WIDTH);
        match open.find(|bucket| bucket.refusal == refusal) {
            Some(bucket) => bucket.times += times,
            None => self.buckets.push_back(RefusalBucket { started_at: now, refusal, times }),
        }
    }

    /// The counts in the window, one for each bucket, so a reason may occur several times.
    pub fn recent(&mut self, now: Timestamp) -> Vec<(Refusal, u64)> {
        self.forget_old(now);
        self.buckets.iter().map(|bucket| (bucket.refusal, bucket.times)).collect()
    }

    fn forget_old(&mut self, now: Timestamp) {
        let old = self.buckets.partition_point(|bucket| {
            bucket.started_at + BUCKET_WIDTH + Duration::from_secs(RECENT_REFUSALS_SECONDS) <= now
        });
        self.buckets.drain(..old);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn refusals_are_forgotten_and_retries_never_count() {
        let mut refusals = RecentRefusals::default();
        for refusal in [Refusal::NoSpace, Refusal::NoLeader, Refusal::Repeated, Refusal::NoSpace] {
            refusals.on_answer(at(0), refusal);
        }
        refusals.on_answer(at(60), Refusal::NotPermitted);
        assert_eq!(refusals.recent(at(300)), [(Refusal::NoSpace, 2), (Refusal::NotPermitted, 1)]);
        assert_eq!(refusals.recent(at(310)), [(Refusal::NotPermitted, 1)]);
        assert!(refusals.recent(at(370)).is_empty());
        for second in 400..4000 {
            refusals.add(at(second), Refusal::Busy, 1);
        }
        assert!(refusals.buckets.len() < 40, "also if nobody asks");
    }
}
