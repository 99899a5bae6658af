//! Network paths with latency and limited bandwidth, between nodes and from senders to nodes. The receiving end sends
//! keepalives while bytes are moving, as `net/transport` does.

use std::time::Duration;

use logic::io::events::{ConnId, Input};
use proto::ids::{CoreAddress, NodeId};
use proto::peer::Lane;
use proto::time::{Timestamp, micros};

use crate::scenario::Run;
use crate::world::{World, WorldEvent};

/// As `transport::limits::READER_KEEPALIVE_INTERVAL`.
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(250);

/// A network path. The default is as fast as loopback.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkPath {
    /// Microseconds that each message takes in one direction.
    pub delay: Duration,
    /// Image bytes per second on each connection; 0 for any number.
    pub bytes_per_second: u64,
}

/// All network paths of a world.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkPaths {
    /// Between nodes.
    pub nodes: NetworkPath,
    /// Between clients and nodes. Only uploads are slow.
    pub clients: NetworkPath,
    /// Image bytes that were given to the network between nodes.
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
    /// When `bytes` have crossed a path that is busy until `free_at`. Meanwhile there are keepalives.
    pub(crate) fn cross(
        &mut self,
        path: NetworkPath,
        bytes: u64,
        free_at: Timestamp,
        keepalive: Keepalive,
    ) -> Timestamp {
        let began = free_at.max(self.now + path.delay);
        let end = began + Duration::from_micros((bytes * 1_000_000).checked_div(path.bytes_per_second).unwrap_or(0));
        let interval = micros(KEEPALIVE_INTERVAL);
        for number in began.as_micros().div_ceil(interval)..end.as_micros().div_ceil(interval) {
            self.after(Timestamp::from_micros(number * interval) - self.now, WorldEvent::Moving(keepalive));
        }
        end
    }

    pub(crate) fn on_keepalive(&mut self, keepalive: Keepalive) {
        match keepalive {
            Keepalive::Client(conn) => self.send_client_keepalive(conn),
            Keepalive::Lane { to, at, lane, .. } => self.input(to, Input::PeerKeepalive { at, lane }),
            Keepalive::Arriving { to, from, .. } => self.input(to, Input::StoreBacklogMoving { from }),
        }
    }
}

impl Run {
    /// Sends images of these lengths to the first receiver, from the first sender, and waits until all are delivered.
    /// Nothing fails meanwhile, so no node may be elected.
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
        for &length in lengths.iter() {
            self.submit_one(length);
        }
        let deadline = self.world.now + Duration::from_secs(seconds_max);
        while !self.is_settled() {
            assert!(self.world.now < deadline, "not delivered: {}\n{}", self.report(), self.world.describe());
            self.step();
        }
        assert_eq!(terms(&self.world), before, "a needless election");
    }

    /// Nothing of one node reaches any other for `duration`, and then all of it does, as after a lost packet. Returns
    /// when the answers are back, so that two delays never add up.
    pub fn hold_up(&mut self, node: NodeId, duration: Duration) {
        for other in self.world.nodes() {
            self.world.clog(node, other, duration);
        }
        self.pass(Duration::from_millis(100));
        self.world.heal_network();
        self.pass(duration + 4 * self.world.lines.nodes.delay);
    }
}
