//! Whether this client can reach the addresses that the cluster advertises ("named" below, unlike the user's "given"
//! ones).
//!
//! Behind a tunnel or a load balancer it cannot: only the given addresses work, and the others may drop every packet.
//! Any node serves a sender and hands a receiver over, so the named addresses only save a hop. They get one short try.
//!
//! ```text
//!             a named address fails
//!   Untried -------------------------> Confined: stays at the given addresses while they work
//!      |    <-------------------------     |
//!      |     time passes, or `release`     |
//!      +------------> Open <---------------+   a named address answers
//! ```

use proto::time::Timestamp;

use std::collections::BTreeSet;
use std::time::Duration;

/// Time for the first try of a named address, beyond twice what the last handshake took.
const TRIAL_TIMEOUT: Duration = Duration::from_millis(250);
/// After this long, named addresses get another try: the one that failed may have been down.
const CONFINED_TIME: Duration = Duration::from_secs(600);
/// A confined client tries a named address only once each given one has over this many more failures.
const ADVERTISED_PENALTY: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AdvertisedState {
    Untried,
    Confined { since: Timestamp },
    Open,
}

/// Tracks whether the nodes' advertised addresses are reachable from this client.
#[derive(Debug)]
pub(crate) struct AddressReachability {
    given: Vec<String>,
    state: AdvertisedState,
    dialled_at: Timestamp,
    /// Of the last connection.
    handshake_time: Option<Duration>,
}

impl AddressReachability {
    pub(crate) fn new(given: &[String]) -> AddressReachability {
        AddressReachability {
            given: given.to_vec(),
            state: AdvertisedState::Untried,
            dialled_at: Timestamp::ZERO,
            handshake_time: None,
        }
    }

    /// The addresses that came from the user.
    pub(crate) fn given(&self) -> &[String] {
        &self.given
    }

    pub(crate) fn is_confined(&self) -> bool {
        matches!(self.state, AdvertisedState::Confined { .. })
    }

    /// Whether `address` is not worth leaving another node for.
    pub(crate) fn excludes(&self, address: &str) -> bool {
        self.is_confined() && !self.is_given(address)
    }

    /// Whether a given address is not among those that have `failed`.
    pub(crate) fn has_working_address(&self, failed: &BTreeSet<String>) -> bool {
        self.given.iter().any(|address| !failed.contains(address))
    }

    /// If the client is confined: which of `all` addresses is next, by their failures in a row.
    pub(crate) fn choose<'a>(&self, all: &'a [String], failures: impl Fn(&str) -> u32) -> Option<&'a String> {
        let penalty = |address: &str| if self.is_given(address) { 0 } else { ADVERTISED_PENALTY };
        if !self.is_confined() {
            return None;
        }
        all.iter().min_by_key(|address| failures(address).saturating_add(penalty(address)))
    }

    /// An attempt to connect begins. Returns a short timeout for the trial of a named address, else `Duration::MAX`.
    pub(crate) fn on_dial(&mut self, now: Timestamp, address: &str, failed: &BTreeSet<String>) -> Duration {
        self.dialled_at = now;
        let is_trial =
            self.state != AdvertisedState::Open && !self.is_given(address) && self.has_working_address(failed);
        match self.handshake_time {
            Some(handshake_time) if is_trial => TRIAL_TIMEOUT + 2 * handshake_time,
            _ => Duration::MAX,
        }
    }

    /// A node of the cluster has answered at `address`.
    pub(crate) fn on_answer(&mut self, now: Timestamp, address: &str) {
        self.handshake_time = Some(now - self.dialled_at);
        if !self.is_given(address) {
            self.state = AdvertisedState::Open;
        }
    }

    /// No node of the cluster has answered at `address`.
    pub(crate) fn on_failed(&mut self, address: &str) {
        if self.state == AdvertisedState::Untried && self.handshake_time.is_some() && !self.is_given(address) {
            self.state = AdvertisedState::Confined { since: self.dialled_at };
        }
    }

    /// Ends the confinement after `CONFINED_TIME`.
    pub(crate) fn advance(&mut self, now: Timestamp) {
        if matches!(self.state, AdvertisedState::Confined { since } if now >= since + CONFINED_TIME) {
            self.release();
        }
    }

    /// Gives the named addresses another try.
    pub(crate) fn release(&mut self) {
        if self.is_confined() {
            self.state = AdvertisedState::Untried;
        }
    }

    fn is_given(&self, address: &str) -> bool {
        self.given.iter().any(|given| given == address)
    }
}
