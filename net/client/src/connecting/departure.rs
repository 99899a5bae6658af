//! Departure: a client leaves a node that the cluster has marked as slow, and tries again with exponential backoff.
//!
//! The client may reach no other node, as behind a firewall. So an attempt dials one address, and goes straight back to
//! the slow node if that fails. The next attempt takes the next address.

use std::time::Duration;

use proto::home_info::HomeInfo;
use proto::time::Timestamp;

use crate::limits::{DEPARTURE_WAIT_FIRST, DEPARTURE_WAIT_MAX};

/// Decides when a client tries to leave a slow node, and for which address.
#[derive(Debug)]
pub(crate) struct Departure {
    /// Between two attempts. It doubles also after one that succeeds, so a client cannot flap between nodes.
    wait: Duration,
    due_at: Timestamp,
    attempts: usize,
}

impl Departure {
    pub(crate) fn new() -> Departure {
        Departure { wait: DEPARTURE_WAIT_FIRST, due_at: Timestamp::ZERO, attempts: 0 }
    }

    /// No attempt is ever due.
    pub(crate) fn never() -> Departure {
        Departure { due_at: Timestamp::MAX, ..Departure::new() }
    }

    /// Whether the last attempt was long enough ago, and the cluster has a node that is not slow.
    pub(crate) fn is_due(&self, now: Timestamp, home_info: &HomeInfo) -> bool {
        now >= self.due_at && home_info.home().is_some_and(|home| !home_info.slow.contains(&home.node))
    }

    /// An attempt begins. Returns its address, which is one of `others`.
    pub(crate) fn begin<'a>(&mut self, now: Timestamp, others: &'a [String]) -> &'a str {
        if now >= self.due_at + DEPARTURE_WAIT_MAX {
            self.wait = DEPARTURE_WAIT_FIRST;
        }
        self.due_at = now + self.wait;
        self.wait = (2 * self.wait).min(DEPARTURE_WAIT_MAX);
        let address = &others[self.attempts % others.len()];
        self.attempts += 1;
        address
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connecting::scripted::home_info;

    #[test]
    fn attempts_take_the_addresses_in_turn_and_become_rarer_until_none_is_needed() {
        let others = ["b".to_owned(), "c".to_owned()];
        let mut departure = Departure::new();
        let mut now = Timestamp::ZERO;
        let mut attempt_after = |pause: Duration| {
            now += pause;
            let address = departure.begin(now, &others);
            let mut seconds = 0;
            while !departure.is_due(now, &home_info(1, &[])) {
                now += Duration::from_secs(1);
                seconds += 1;
            }
            format!("{address}{seconds}")
        };
        assert_eq!([Duration::ZERO; 8].map(&mut attempt_after).join(" "), "b3 c6 b12 c24 b48 c96 b120 c120");
        assert_eq!(attempt_after(DEPARTURE_WAIT_MAX), "b3");
    }
}
