//! Timeouts that grow with the round-trip time: a dead node on a local network is left quickly, and a distant one is
//! waited for.

use std::time::Duration;

use proto::time::Timestamp;

use crate::limits::{
    CONNECT_SLOW_EVERY, CONNECT_SLOW_MAX, SILENCE_FIRST, SILENCE_FORGOTTEN_AFTER, SILENCE_MAX, TIMEOUT_ADDED_MAX,
    TIMEOUT_ROUND_TRIPS,
};

/// What is known about the network path to the cluster.
#[derive(Debug)]
pub(crate) struct Timeouts {
    /// The duration of the last step of connecting, or of a faster ping since.
    round_trip: Duration,
    /// When the present step of connecting began.
    step_at: Timestamp,
    /// Unanswered attempts to connect in a row.
    unanswered: u32,
    /// How long a node may be silent after a ping, before the allowance for round trips.
    silence: Duration,
    /// When a node was last given up as silent.
    silent_at: Timestamp,
}

impl Timeouts {
    pub(crate) fn new() -> Timeouts {
        Timeouts {
            round_trip: Duration::ZERO,
            step_at: Timestamp::ZERO,
            unanswered: 0,
            silence: SILENCE_FIRST,
            silent_at: Timestamp::ZERO,
        }
    }

    /// How long to wait on this network for what takes up to `base` on a local network.
    pub(crate) fn timeout(&self, base: Duration) -> Duration {
        base + self.round_trip.saturating_mul(TIMEOUT_ROUND_TRIPS).min(TIMEOUT_ADDED_MAX)
    }

    /// An attempt to connect begins. Returns when its first step is given up.
    pub(crate) fn on_dial(&mut self, now: Timestamp, base: Duration) -> Timestamp {
        self.step_at = now;
        let is_slow = self.unanswered % CONNECT_SLOW_EVERY == CONNECT_SLOW_EVERY - 1;
        // This step takes one round trip, and only an address that never answers waits for all of it.
        now + if is_slow { CONNECT_SLOW_MAX } else { CONNECT_SLOW_MAX.min(base + 2 * self.round_trip) }
    }

    /// A step of connecting is done. Returns when the next one is given up.
    pub(crate) fn on_step(&mut self, now: Timestamp, base: Duration) -> Timestamp {
        self.round_trip = now - self.step_at;
        self.step_at = now;
        now + self.timeout(base).min(CONNECT_SLOW_MAX)
    }

    pub(crate) fn on_connected(&mut self, now: Timestamp) {
        self.round_trip = now - self.step_at;
        self.unanswered = 0;
    }

    pub(crate) fn on_unanswered(&mut self) {
        self.unanswered = self.unanswered.wrapping_add(1);
    }

    pub(crate) fn on_ping(&mut self, now: Timestamp) {
        if now >= self.silent_at + SILENCE_FORGOTTEN_AFTER {
            self.silence = SILENCE_FIRST;
        }
    }

    /// A ping was answered after `round_trip`. Only a faster answer counts: the program may have read it late.
    pub(crate) fn on_pong(&mut self, round_trip: Duration) {
        self.round_trip = self.round_trip.min(round_trip);
    }

    /// How long a node may be silent after a ping.
    pub(crate) fn silence(&self) -> Duration {
        self.timeout(self.silence)
    }

    /// A node was given up for its silence.
    pub(crate) fn on_silent(&mut self, now: Timestamp) {
        self.silence = (2 * self.silence).min(SILENCE_MAX);
        self.silent_at = now;
    }
}
