//! Records when messages of other nodes reach a node, to check that a node is marked as flapping only after two
//! silences.

use std::time::Duration;

use proto::time::Timestamp;

/// A node notices a silence only if it lasts for one of its samples. Its clock may be fast.
const SILENCE: Duration = Duration::from_millis(400);
/// Two losses count within a minute. A node learns of each when it has caught up.
const APART_MAX: Duration = Duration::from_secs(70);

/// Records when a node hears from others, to check the marks for flapping.
#[derive(Debug, Default)]
pub(crate) struct ArrivalTimes {
    /// One of its processes has lost all peers twice within a minute.
    pub has_flapped: bool,
    /// It has heard something since its last tick.
    pub is_fresh: bool,
    heard_at: Option<Timestamp>, // by its present process
    silence_ended_at: Option<Timestamp>,
}

impl ArrivalTimes {
    pub fn on_start(&mut self) {
        *self = ArrivalTimes { has_flapped: self.has_flapped, ..ArrivalTimes::default() };
    }

    pub fn on_arrival(&mut self, now: Timestamp) {
        self.is_fresh = true;
        if self.heard_at.replace(now).is_some_and(|heard_at| now >= heard_at + SILENCE) {
            let previous = self.silence_ended_at.replace(now);
            self.has_flapped |= previous.is_some_and(|previous| now <= previous + APART_MAX);
        }
    }
}
