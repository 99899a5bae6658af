//! When messages of other nodes reach a node. A mark for a flapping link needs two silences.

/// A node notices a silence only if it lasts for one of its samples. Its clock may be fast.
const SILENCE_US: u64 = 400_000;
/// Two losses count within a minute. A node learns of each when it has caught up.
const APART_US_MAX: u64 = 70_000_000;

/// Records when a node hears from others, to check the marks for flapping.
#[derive(Debug, Default)]
pub(crate) struct ArrivalTimes {
    /// One of its processes has lost all peers twice within a minute.
    pub has_flapped: bool,
    /// It has heard something since its last tick.
    pub is_fresh: bool,
    heard_us: Option<u64>, // by its present process
    silence_end_us: Option<u64>,
}

impl ArrivalTimes {
    pub fn on_start(&mut self) {
        *self = ArrivalTimes { has_flapped: self.has_flapped, ..ArrivalTimes::default() };
    }

    pub fn on_arrival(&mut self, now_us: u64) {
        self.is_fresh = true;
        if self.heard_us.replace(now_us).is_some_and(|heard_us| now_us >= heard_us + SILENCE_US) {
            let before_us = self.silence_end_us.replace(now_us);
            self.has_flapped |= before_us.is_some_and(|before_us| now_us <= before_us + APART_US_MAX);
        }
    }
}
