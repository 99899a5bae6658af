//! When a sender or worker returns to its first address.
//!
//! Clients begin at random addresses, so they load the nodes evenly. Each restart of a node moves its clients to the
//! next one. If they stayed there, a rolling restart would gather them all at one node.

use proto::home_info::HomeInfo;
use proto::ids::NodeId;

use crate::limits::{FAILBACK_FIRST, FAILBACK_MAX};

/// Decides when a client that failed over returns to its first address.
#[derive(Debug)]
pub(crate) struct Failback {
    address: String,
    node: Option<NodeId>,    // that answered there
    arrived_us: Option<u64>, // unless the last connection was to another node
    wait_us: u64,            // at another node; it doubles with each attempt that did not last
    due_us: Option<u64>,
}

impl Failback {
    pub(crate) fn new(given: &[String]) -> Failback {
        let address = given.first().cloned().unwrap_or_default();
        Failback { address, node: None, arrived_us: None, wait_us: proto::time::micros(FAILBACK_FIRST), due_us: None }
    }

    /// A node has answered at `address`.
    pub(crate) fn on_connected(&mut self, now_us: u64, address: &str, node: NodeId) {
        if address == self.address || self.node == Some(node) {
            self.node = Some(node);
            self.arrived_us.get_or_insert(now_us);
            self.due_us = None;
            return;
        }
        if self.arrived_us.take().is_some_and(|arrived_us| now_us >= arrived_us + proto::time::micros(FAILBACK_MAX)) {
            self.wait_us = proto::time::micros(FAILBACK_FIRST);
        }
        self.due_us = Some(now_us + self.wait_us);
    }

    /// Whether it is time for an attempt. None is made while the cluster says that the node is down.
    pub(crate) fn is_due(&self, now_us: u64, guide: &HomeInfo) -> bool {
        let mut down = guide.contacts.iter().filter(|contact| !contact.up);
        self.due_us.is_some_and(|due_us| now_us >= due_us)
            && !down.any(|contact| Some(contact.node) == self.node || contact.address == self.address)
    }

    /// An attempt begins. Returns its address.
    pub(crate) fn begin(&mut self) -> String {
        self.wait_us = (2 * self.wait_us).min(proto::time::micros(FAILBACK_MAX));
        self.address.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connecting::scripted::guide;

    const SECOND_US: u64 = 1_000_000;

    #[test]
    fn node_that_keeps_failing_is_tried_ever_more_rarely_until_a_return_lasts() {
        let mut failback = Failback::new(&["a".to_owned()]);
        let mut now_us = 0;
        let mut wait_after = |stay_us: u64| {
            failback.on_connected(now_us, "a", NodeId(1));
            now_us += stay_us;
            assert!(!failback.is_due(now_us, &guide(1, &[])));
            failback.on_connected(now_us, "b", NodeId(2));
            let seconds = (0..).find(|seconds| failback.is_due(now_us + seconds * SECOND_US, &guide(1, &[])));
            assert!(!failback.is_due(u64::MAX, &guide(2, &[1])), "it is down");
            assert_eq!(failback.begin(), "a");
            seconds.unwrap_or_default()
        };
        assert_eq!([0; 9].map(&mut wait_after), [3, 6, 12, 24, 48, 96, 120, 120, 120]);
        assert_eq!(wait_after(proto::time::micros(FAILBACK_MAX)), 3);
    }
}
