//! Receivers ask whether more images wait, and the answers must be true.

use crate::scenario::Run;

/// Minimum time between two questions.
const QUERY_INTERVAL_US: u64 = 300_000;

impl Run {
    /// Checks answers that no more images wait.
    pub(crate) fn check_end_queries(&mut self) {
        for (at, user) in self.inboxes.iter_mut().enumerate() {
            if let Some(asked_us) = user.take_caught_up() {
                self.oracle.check_caught_up(at, user, asked_us);
                self.end_replies += 1;
            }
        }
    }

    /// Now and then, all receivers ask whether more images wait.
    pub(crate) fn ask(&mut self) {
        if self.world.now_us >= self.next_end_query_us {
            self.next_end_query_us = self.world.now_us + QUERY_INTERVAL_US;
            self.inboxes.iter_mut().for_each(|user| user.ask(&mut self.world));
        }
    }
}
