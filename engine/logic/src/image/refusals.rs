//! How often senders were refused lately. Unlike `Counts::refused`, it includes those that never got to announce an
//! image, and leaves out the answers that are part of sending.

use std::collections::VecDeque;

use proto::condition::LATELY_SECONDS;
use proto::error::Refusal;

pub(super) const NO_LEADER: &str = "no leader: fewer than a majority of the voters can be reached";

/// Refusals within this time are forgotten together. That bounds the table.
const SPAN_US: u64 = 10_000_000;

/// Counts the recent refusals of senders.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    spans: VecDeque<Span>, // the oldest first
}

#[derive(Debug)]
struct Span {
    begun_us: u64,
    refusal: Refusal,
    times: u64,
}

impl Refusals {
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
        let mut open = self.spans.iter_mut().rev().take_while(|span| now_us < span.begun_us + SPAN_US);
        match open.find(|span| span.refusal == refusal) {
            Some(span) => span.times += times,
            None => self.spans.push_back(Span { begun_us: now_us, refusal, times }),
        }
    }

    /// Forgets the older ones, and lists the others. A reason may occur several times.
    pub fn lately(&mut self, now_us: u64) -> Vec<(Refusal, u64)> {
        self.forget_old(now_us);
        self.spans.iter().map(|span| (span.refusal, span.times)).collect()
    }

    fn forget_old(&mut self, now_us: u64) {
        let old = self.spans.partition_point(|span| span.begun_us + SPAN_US + LATELY_SECONDS * 1_000_000 <= now_us);
        self.spans.drain(..old);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_forgotten_and_retries_never_count() {
        let mut refusals = Refusals::default();
        for refusal in [Refusal::NoSpace, Refusal::NoLeader, Refusal::Repeated, Refusal::NoSpace] {
            refusals.on_answer(0, refusal);
        }
        refusals.on_answer(60_000_000, Refusal::NotPermitted);
        assert_eq!(refusals.lately(300_000_000), [(Refusal::NoSpace, 2), (Refusal::NotPermitted, 1)]);
        assert_eq!(refusals.lately(310_000_000), [(Refusal::NotPermitted, 1)]);
        assert!(refusals.lately(370_000_000).is_empty());
        (400..4000).for_each(|second| refusals.add(second * 1_000_000, Refusal::Busy, 1));
        assert!(refusals.spans.len() < 40, "also if nobody asks");
    }
}
