//! Connections between nodes that swallow their bytes without an error: a firewall has forgotten them, or a switch port
//! drops large packets. One lost packet blocks all that follows it. Timeouts and tests are those of `net/transport`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logic::io::events::{Input, PacketTestResult};
use proto::ids::{CoreAddress, NodeId};
use proto::peer::Lane;
use proto::time::Timestamp;

use crate::environment::ports::bytes_of;
use crate::world::{PeerFrame, World, WorldEvent};

/// What a port with a wrong MTU lets through.
const MTU_BYTES: u64 = 1500;
/// `transport::limits::STALL_TIMEOUT`, and the time until the next look.
const TIMEOUT: Duration = Duration::from_millis(3500);
/// A test of packets takes this long if all pass, and otherwise the second.
const TEST_TIMES: (Duration, Duration) = (Duration::from_millis(30), Duration::from_millis(1600));

/// Source, target and lane.
pub(crate) type Connection = (CoreAddress, CoreAddress, Lane);

/// The simulated connections that silently drop their bytes.
#[derive(Debug, Default)]
pub(crate) struct BlackHoles {
    pub(crate) narrow: BTreeSet<NodeId>,    // their ports drop large packets
    small: BTreeSet<(CoreAddress, NodeId)>, // this core sends small packets to that node
    forgotten: BTreeSet<Connection>,
    blocked: BTreeMap<Connection, (Timestamp, Vec<PeerFrame>)>, // until when; the messages keep their credit
}

impl World {
    /// A firewall forgets these of the open connections.
    pub fn forget_connections(&mut self, is_forgotten: impl Fn(CoreAddress, CoreAddress, Lane) -> bool) {
        let open = self.network.connections().filter(|(from, to, _)| from.node != to.node);
        self.black_holes.forgotten.extend(open.filter(|&(from, to, lane)| is_forgotten(from, to, lane)));
    }

    /// Gives the message back if its connection carries it.
    pub(crate) fn pass_black_holes(&mut self, to: CoreAddress, wire: PeerFrame) -> Option<PeerFrame> {
        let holes = &mut self.black_holes;
        let connection = (wire.from, to, wire.lane);
        if let Some((_, blocked)) = holes.blocked.get_mut(&connection) {
            blocked.push(wire);
            return None;
        }
        let is_too_large = holes.is_narrow(wire.from.node, to.node)
            && !holes.small.contains(&(wire.from, to.node))
            && bytes_of(&wire) > MTU_BYTES;
        if !is_too_large && !holes.forgotten.contains(&connection) {
            return Some(wire);
        }
        holes.blocked.insert(connection, (self.now + TIMEOUT, vec![wire]));
        self.after(TIMEOUT, WorldEvent::Timeout(connection));
        None
    }

    pub(crate) fn on_timeout(&mut self, connection: Connection) {
        if self.black_holes.blocked.get(&connection).is_some_and(|(until, _)| *until <= self.now) {
            let (from, to, lane) = connection;
            self.replace_connections(from, to.node, |other, other_lane| (other, other_lane) == (to, lane));
        }
    }

    /// A core closes these of its connections to a node. It hears if one of them was blocked.
    pub(crate) fn replace_connections(
        &mut self,
        at: CoreAddress,
        node: NodeId,
        is_meant: impl Fn(CoreAddress, Lane) -> bool,
    ) {
        let is_closed = |&(from, to, lane): &Connection| from == at && to.node == node && is_meant(to, lane);
        let holes = &mut self.black_holes;
        holes.forgotten.retain(|connection| !is_closed(connection));
        if holes.blocked.extract_if(.., |connection, _| is_closed(connection)).count() > 0 {
            self.deliver_soon(at, Duration::from_micros(100), Input::PeerStalled { node });
        }
    }

    /// `Effect::SmallPackets`.
    pub(crate) fn set_small_packets(&mut self, at: CoreAddress, node: NodeId, is_small: bool) {
        if is_small {
            self.black_holes.small.insert((at, node));
        } else {
            self.black_holes.small.remove(&(at, node));
        }
        self.replace_connections(at, node, |_, _| true);
        self.hang_up_on(at, node);
    }

    /// `Effect::TestPackets`.
    pub(crate) fn test_packets(&mut self, at: CoreAddress, node: NodeId) {
        let (result, wait) = if !self.is_up(node) || self.network.is_cut(at.node, node) {
            (PacketTestResult::None, TEST_TIMES.1)
        } else if self.black_holes.is_narrow(at.node, node) {
            (PacketTestResult::OnlySmall, TEST_TIMES.1)
        } else {
            (PacketTestResult::All, TEST_TIMES.0)
        };
        self.deliver_soon(at, wait, Input::PacketsTested { node, result });
    }

    fn deliver_soon(&mut self, at: CoreAddress, wait: Duration, input: Input) {
        self.after(wait, WorldEvent::DelayedInput { at, start: self.nodes[&at.node].start, input: Box::new(input) });
    }
}

impl BlackHoles {
    /// A new process of that node has only new connections.
    pub(crate) fn on_start(&mut self, node: NodeId) {
        let is_of_others = |(from, to, _): &Connection| from.node != node && to.node != node;
        self.forgotten.retain(is_of_others);
        self.blocked.retain(|connection, _| is_of_others(connection));
        self.small.retain(|(at, _)| at.node != node);
    }

    fn is_narrow(&self, one: NodeId, other: NodeId) -> bool {
        self.narrow.contains(&one) || self.narrow.contains(&other)
    }
}
