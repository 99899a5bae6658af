//! Receivers ask whether more images wait in their inboxes. The oracle checks the replies.

use std::time::Duration;

use crate::scenario::Run;

/// Minimum time between two queries.
const QUERY_INTERVAL: Duration = Duration::from_millis(300);

impl Run {
    /// Checks answers that no more images wait.
    pub(crate) fn check_end_queries(&mut self) {
        for (at, user) in self.inboxes.iter_mut().enumerate() {
            if let Some(asked_at) = user.take_caught_up() {
                self.oracle.check_caught_up(at, user, asked_at);
                self.end_replies += 1;
            }
        }
    }

    /// Now and then, all receivers ask whether more images wait.
    pub(crate) fn ask(&mut self) {
        if self.world.now >= self.next_end_query_at {
            self.next_end_query_at = self.world.now + QUERY_INTERVAL;
            for user in &mut self.inboxes {
                user.ask(&mut self.world);
            }
        }
    }
}
