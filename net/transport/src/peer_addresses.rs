//! The candidate addresses of another node, and which of them to dial next.
//!
//! The log records the address of each node, but a new one can be recorded only while a majority reaches each other. So
//! the configuration and the node's own word count, too. No source is trusted over the others: when a dial fails, the
//! next address is tried. A wrong one does no harm, since the handshake checks cluster and node.

use std::time::{Duration, Instant};

/// Dials must fail for this long before the operator is told. A restart takes less.
const WARN_AFTER: Duration = Duration::from_secs(3);

/// The candidate addresses of one node. An empty string means unknown.
#[derive(Debug, Default)]
pub(crate) struct PeerAddresses {
    current: String,      // one of those below
    last_reached: String, // the last one that led to the node
    recorded: String,     // the last one that logic named
    announced: String,    // by the node itself
    configured: String,   // the first one that logic named
    failing_since: Option<Instant>,
    reported: Vec<String>, // to the operator, in this outage
}

impl PeerAddresses {
    /// The address for the next dial.
    pub(crate) fn current(&self) -> &str {
        &self.current
    }

    /// Sets an address from `logic`: first that of the configuration, then those of the log.
    pub(crate) fn set(&mut self, address: &str) {
        if address.is_empty() || address == self.recorded {
            return;
        }
        if self.recorded.is_empty() {
            address.clone_into(&mut self.configured);
        }
        address.clone_into(&mut self.recorded);
        address.clone_into(&mut self.current);
    }

    /// Records the address that the node announces for itself. It is used at once, unless another address works and the
    /// log disagrees with the announcement.
    pub(crate) fn announce(&mut self, address: &str) {
        address.clone_into(&mut self.announced);
        if self.current.is_empty()
            || self.current != self.last_reached
            || self.failing_since.is_some()
            || self.is_certain()
        {
            address.clone_into(&mut self.current);
        }
    }

    /// Whether the log and the node itself agree that it is not at `address`. A process that answers there has been
    /// replaced.
    pub(crate) fn rules_out(&self, address: &str) -> bool {
        self.is_certain() && address != self.recorded
    }

    /// A dial has reached the node.
    pub(crate) fn on_reached(&mut self, address: &str) {
        address.clone_into(&mut self.last_reached);
        address.clone_into(&mut self.current);
        self.failing_since = None;
        self.reported.clear();
        // What the node said before may be out of date, and dead addresses would delay each reconnection.
        self.announced.clear();
        if address == self.recorded {
            self.configured.clear();
        }
    }

    /// A dial has failed. Returns whether it is time to tell the operator, once for each outage and address.
    pub(crate) fn on_failed(&mut self, address: &str, now: Instant) -> bool {
        // Several connections may fail at one address. Only the first moves on.
        if address == self.current {
            let all = self.all();
            let next = all.iter().position(|other| *other == address).map_or(0, |at| (at + 1) % all.len());
            self.current = all.get(next).map_or(address, |next| next).to_owned();
        }
        let is_due = now - *self.failing_since.get_or_insert(now) >= WARN_AFTER;
        let should_warn =
            is_due && self.all().contains(&address) && !self.reported.iter().any(|other| other == address);
        if should_warn {
            self.reported = self.all().into_iter().map(str::to_owned).collect();
        }
        should_warn
    }

    /// All addresses in the order in which they are tried, none twice.
    pub(crate) fn all(&self) -> Vec<&str> {
        let mut all = Vec::new();
        for address in [&self.recorded, &self.last_reached, &self.announced, &self.configured] {
            if !address.is_empty() && !all.contains(&address.as_str()) {
                all.push(address.as_str());
            }
        }
        all
    }

    fn is_certain(&self) -> bool {
        !self.recorded.is_empty() && self.announced == self.recorded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs steps such as `set a`, `says b`, `reached` and `fails`; `expected` are the addresses that were dialled.
    fn check(steps: &str, expected: &str) {
        let (mut node, mut dialled) = (PeerAddresses::default(), Vec::new());
        for step in steps.split(", ") {
            let address = node.current().to_owned();
            match step.split_once(' ') {
                Some(("set", address)) => node.set(address),
                Some((_, address)) => node.announce(address),
                None if step == "reached" => node.on_reached(&address),
                None => _ = node.on_failed(&address, Instant::now()),
            }
            dialled.extend((!step.contains(' ')).then_some(address));
        }
        assert_eq!(dialled.join(" "), expected, "{steps}");
    }

    #[test]
    fn configuration_is_tried_when_the_log_is_out_of_date() {
        check("set new, set older, set old, fails, fails, fails, reached, set old, reached", "old new old new new");
    }

    #[test]
    fn stale_configuration_is_forgotten_once_the_log_proves_right() {
        check("set stale, set right, reached, fails, fails", "right right right");
    }

    #[test]
    fn word_of_the_node_counts_unless_another_address_works() {
        check("set old, fails, says new, reached", "old new");
        check("set works, reached, says private, reached", "works works");
        check("set old, reached, says new, fails, reached", "old old new");
        check("says new, fails, reached", "new new");
    }

    #[test]
    fn replaced_process_is_left_when_the_log_and_the_node_agree() {
        let mut node = PeerAddresses::default();
        node.set("right");
        node.announce("replaced");
        node.on_reached("replaced");
        assert!(!node.rules_out("replaced"));
        node.announce("right");
        assert!(node.rules_out("replaced") && !node.rules_out("right"));
        assert_eq!(node.current(), "right");
    }

    #[test]
    fn outage_is_reported_once_for_each_address_and_not_at_once() {
        let (mut node, start) = (PeerAddresses::default(), Instant::now());
        node.set("a");
        assert_eq!(
            [0, 2, 3, 9].map(|s| node.on_failed("a", start + Duration::from_secs(s))),
            [false, false, true, false]
        );
        node.announce("b");
        assert_eq!(["a", "b", "a", "b"].map(|at| node.on_failed(at, start + WARN_AFTER)), [false, true, false, false]);
    }
}
