//! Failback: a sender or worker that has failed over returns to its first address, with exponential backoff.
//!
//! Clients begin at random addresses, so they load the nodes evenly. Each restart of a node moves its clients to the
//! next one. If they stayed there, a rolling restart would gather them all at one node.

use std::time::Duration;

use proto::home_info::HomeInfo;
use proto::ids::NodeId;
use proto::time::Timestamp;

use crate::limits::{FAILBACK_FIRST, FAILBACK_MAX};

/// Decides when a client that failed over returns to its first address.
#[derive(Debug)]
pub(crate) struct Failback {
    address: String,
    /// The node that last answered at `address`.
    node: Option<NodeId>,
    /// Since when the client is at that node; `None` if the last connection was to another one.
    arrived_at: Option<Timestamp>,
    /// How long to stay at another node. It doubles with each failback that did not last.
    wait: Duration,
    due_at: Option<Timestamp>,
}

impl Failback {
    pub(crate) fn new(given: &[String]) -> Failback {
        let address = given.first().cloned().unwrap_or_default();
        Failback { address, node: None, arrived_at: None, wait: FAILBACK_FIRST, due_at: None }
    }

    /// A node has answered at `address`.
    pub(crate) fn on_connected(&mut self, now: Timestamp, address: &str, node: NodeId) {
        if address == self.address || self.node == Some(node) {
            self.node = Some(node);
            self.arrived_at.get_or_insert(now);
            self.due_at = None;
            return;
        }
        if self.arrived_at.take().is_some_and(|arrived_at| now >= arrived_at + FAILBACK_MAX) {
            self.wait = FAILBACK_FIRST;
        }
        self.due_at = Some(now + self.wait);
    }

    /// Whether it is time for an attempt. None is made while the cluster says that the node is down or slow.
    pub(crate) fn is_due(&self, now: Timestamp, home_info: &HomeInfo) -> bool {
        self.due_at.is_some_and(|due_at| now >= due_at)
            && !home_info.avoided().any(|contact| Some(contact.node) == self.node || contact.address == self.address)
    }

    /// An attempt begins. Returns its address.
    pub(crate) fn begin(&mut self) -> String {
        self.wait = (2 * self.wait).min(FAILBACK_MAX);
        self.address.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connecting::scripted::home_info;

    #[test]
    fn node_that_keeps_failing_is_tried_ever_more_rarely_until_a_return_lasts() {
        let mut failback = Failback::new(&["a".to_owned()]);
        let mut now = Timestamp::ZERO;
        let mut wait_after = |stay: Duration| {
            failback.on_connected(now, "a", NodeId(1));
            now += stay;
            assert!(!failback.is_due(now, &home_info(1, &[])));
            failback.on_connected(now, "b", NodeId(2));
            let seconds =
                (0..).find(|seconds| failback.is_due(now + Duration::from_secs(*seconds), &home_info(1, &[])));
            assert!(!failback.is_due(Timestamp::MAX, &home_info(2, &[1])), "it is down");
            assert_eq!(failback.begin(), "a");
            seconds.unwrap_or_default()
        };
        assert_eq!([Duration::ZERO; 9].map(&mut wait_after), [3, 6, 12, 24, 48, 96, 120, 120, 120]);
        assert_eq!(wait_after(FAILBACK_MAX), 3);
    }
}
