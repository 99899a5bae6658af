//! How long a line waits: briefly on a local network, so that a dead node is soon left, and longer the longer a round trip takes.

use crate::limits::{
    CONNECT_SLOW_EVERY, CONNECT_SLOW_MAX, SILENCE_FIRST, SILENCE_FORGOTTEN_AFTER, SILENCE_MAX, TIMEOUT_ADDED_MAX,
    TIMEOUT_ROUND_TRIPS,
};

/// What is known about the line to the cluster.
#[derive(Debug)]
pub(crate) struct Timeouts {
    round_trip_us: u64, // of the last step of connecting, or of a faster ping since
    step_at: u64,       // when the present step of connecting began
    unanswered: u32,    // attempts to connect in a row
    silence_us: u64,    // of a node after a ping, until it is given up
    silent_at: u64,     // when one was given up for that
}

impl Timeouts {
    pub(crate) fn new() -> Timeouts {
        Timeouts {
            round_trip_us: 0,
            step_at: 0,
            unanswered: 0,
            silence_us: proto::time::micros(SILENCE_FIRST),
            silent_at: 0,
        }
    }

    /// How long to wait on this line for what takes up to `local_us` on a local network.
    pub(crate) fn timeout_us(&self, local_us: u64) -> u64 {
        local_us + self.round_trip_us.saturating_mul(TIMEOUT_ROUND_TRIPS).min(proto::time::micros(TIMEOUT_ADDED_MAX))
    }

    /// An attempt to connect begins. Returns when its first step is given up.
    pub(crate) fn on_dial(&mut self, now_us: u64, local_us: u64) -> u64 {
        self.step_at = now_us;
        let is_slow = self.unanswered % CONNECT_SLOW_EVERY == CONNECT_SLOW_EVERY - 1;
        // This step takes one round trip, and only an address that never answers waits for all of it.
        now_us
            + if is_slow {
                proto::time::micros(CONNECT_SLOW_MAX)
            } else {
                proto::time::micros(CONNECT_SLOW_MAX).min(local_us + 2 * self.round_trip_us)
            }
    }

    /// A step of connecting is done. Returns when the next one is given up.
    pub(crate) fn on_step(&mut self, now_us: u64, local_us: u64) -> u64 {
        (self.round_trip_us, self.step_at) = (now_us.saturating_sub(self.step_at), now_us);
        now_us + self.timeout_us(local_us).min(proto::time::micros(CONNECT_SLOW_MAX))
    }

    pub(crate) fn on_connected(&mut self, now_us: u64) {
        (self.round_trip_us, self.unanswered) = (now_us.saturating_sub(self.step_at), 0);
    }

    pub(crate) fn on_unanswered(&mut self) {
        self.unanswered = self.unanswered.wrapping_add(1);
    }

    pub(crate) fn on_ping(&mut self, now_us: u64) {
        if now_us >= self.silent_at + proto::time::micros(SILENCE_FORGOTTEN_AFTER) {
            self.silence_us = proto::time::micros(SILENCE_FIRST);
        }
    }

    /// A ping was answered after `us`. Only a faster answer counts: its user may not have listened.
    pub(crate) fn on_pong(&mut self, us: u64) {
        self.round_trip_us = self.round_trip_us.min(us);
    }

    /// How long a node may be silent after a ping.
    pub(crate) fn silence_us(&self) -> u64 {
        self.timeout_us(self.silence_us)
    }

    /// A node was given up for its silence.
    pub(crate) fn on_silent(&mut self, now_us: u64) {
        (self.silence_us, self.silent_at) = ((2 * self.silence_us).min(proto::time::micros(SILENCE_MAX)), now_us);
    }
}
