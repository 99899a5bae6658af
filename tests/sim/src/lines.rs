//! Slow and long lines: between nodes, and from senders to nodes. Their receivers send pulses, as `net/transport` does.

use logic::io::events::{ConnId, Input};
use proto::ids::{CoreAddress, NodeId};
use proto::peer::Lane;

use crate::scenario::Run;
use crate::world::{World, WorldEvent};

/// As `transport::limits::READER_KEEPALIVE_INTERVAL`.
pub(crate) const KEEPALIVE_US: u64 = 250_000;

/// A line. The default is as fast as loopback.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkPath {
    /// Microseconds that each message takes in one direction.
    pub delay_us: u64,
    /// Image bytes per second on each connection; 0 for any number.
    pub bytes_per_second: u64,
}

/// All lines of a world.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkPaths {
    /// Between nodes.
    pub nodes: NetworkPath,
    /// Between clients and nodes. Only uploads are slow.
    pub clients: NetworkPath,
    /// Image bytes that were given to the lines between nodes.
    pub node_bytes: u64,
    /// Image bytes that clients have sent.
    pub client_bytes: u64,
}

/// Who hears of bytes that are moving.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Keepalive {
    Client(ConnId),
    Lane { to: CoreAddress, start: u64, at: CoreAddress, lane: Lane },
    Arriving { to: CoreAddress, start: u64, from: CoreAddress },
}

impl World {
    /// When `bytes` have crossed a line that is busy until `free_us`. Meanwhile there are pulses.
    pub(crate) fn cross(&mut self, path: NetworkPath, bytes: u64, free_us: u64, keepalive: Keepalive) -> u64 {
        let begin_us = free_us.max(self.now_us + path.delay_us);
        let end_us = begin_us + (bytes * 1_000_000).checked_div(path.bytes_per_second).unwrap_or(0);
        for number in begin_us.div_ceil(KEEPALIVE_US)..end_us.div_ceil(KEEPALIVE_US) {
            self.after(number * KEEPALIVE_US - self.now_us, WorldEvent::Moving(keepalive));
        }
        end_us
    }

    pub(crate) fn on_keepalive(&mut self, keepalive: Keepalive) {
        match keepalive {
            Keepalive::Client(conn) => self.send_client_keepalive(conn),
            Keepalive::Lane { to, at, lane, .. } => self.input(to, Input::PeerKeepalive { at, lane }),
            Keepalive::Arriving { to, from, .. } => self.input(to, Input::StoreQueued { from }),
        }
    }
}

impl Run {
    /// Sends images of these lengths to the first receiver, from the first sender, and waits until all are delivered. Nothing fails
    /// meanwhile, so no node may be elected.
    pub fn carry(&mut self, lengths: &[u64], seconds_max: u64) {
        let terms = |world: &World| -> Vec<_> {
            world
                .nodes()
                .into_iter()
                .filter_map(|node| world.raft_status(node))
                .map(|raft_status| raft_status.term)
                .collect()
        };
        let before = terms(&self.world);
        lengths.iter().for_each(|&length| self.submit_one(length));
        let deadline_us = self.world.now_us + seconds_max * 1_000_000;
        while !self.is_settled() {
            assert!(self.world.now_us < deadline_us, "not delivered: {}\n{}", self.report(), self.world.describe());
            self.step();
        }
        assert_eq!(terms(&self.world), before, "a needless election");
    }

    /// Nothing of one node reaches any other for `us`, and then all of it does, as after a lost packet. Returns when the answers
    /// are back, so that two delays never add up.
    pub fn hold_up(&mut self, node: NodeId, us: u64) {
        self.world.nodes().into_iter().for_each(|other| self.world.clog(node, other, us));
        self.pass(100_000);
        self.world.heal_network();
        self.pass(us + 4 * self.world.lines.nodes.delay_us);
    }
}
