//! Credit-based flow control: bytes that came over a connection count against it while they are in transit, as in
//! `engine/node/src/core/buffers.rs`.
//!
//! Everything that keeps bytes in transit has a clone of their `SimCreditGuard`: logic until it releases or caches
//! them, a write, and a chunk on its way to a holder. A lane without credit lets its messages wait, in order.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use logic::io::events::ConnId;
use proto::ids::{CoreAddress, NodeId};
use proto::limits::{CHUNK_BYTES_MAX, LANE_CREDIT_BYTES};
use proto::peer::Lane;

use crate::world::{PeerFrame, World};

/// The credit of a lane: as in a real node, or less than a cache holds here, so that whatever keeps it soon stops the
/// lane.
const WINDOWS_BYTES: [u64; 2] = [LANE_CREDIT_BYTES, 2 * CHUNK_BYTES_MAX as u64];

/// Source, target and lane, and the process of the target.
type LaneKey = (CoreAddress, CoreAddress, Lane, u64);

/// Whose credit some bytes take.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CreditOwner {
    Client(ConnId),
    Lane(LaneKey),
}

/// Gives credit back when its last clone is dropped.
pub(crate) type SimCreditGuard = Option<Rc<CreditInUse>>;

/// See `SimCreditGuard`.
pub(crate) struct CreditInUse {
    owner: CreditOwner,
    bytes: u64,
    freed: ReturnedCredit,
}

type ReturnedCredit = Rc<RefCell<VecDeque<(CreditOwner, u64)>>>;

impl Drop for CreditInUse {
    fn drop(&mut self) {
        self.freed.borrow_mut().push_back((self.owner, self.bytes));
    }
}

impl std::fmt::Debug for CreditInUse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes of {:?}", self.bytes, self.owner)
    }
}

/// All credit that is in use.
#[derive(Debug, Default)]
pub(crate) struct CreditLedger {
    lanes: BTreeMap<LaneKey, LaneCredit>,
    freed: ReturnedCredit,
}

#[derive(Debug, Default)]
struct LaneCredit {
    bytes: u64,
    waiting: VecDeque<PeerFrame>,
}

impl World {
    /// Counts bytes against `owner`.
    pub(crate) fn take_credit(&self, owner: CreditOwner, bytes: u64) -> SimCreditGuard {
        Some(Rc::new(CreditInUse { owner, bytes, freed: self.credit.freed.clone() }))
    }

    /// A message has crossed the network. It is taken as soon as its lane has credit.
    pub(crate) fn on_arrival(&mut self, to: CoreAddress, start: u64, wire: PeerFrame) {
        if wire.lane == Lane::Control {
            return self.take_wire(to, wire, None);
        }
        let key = (wire.from, to, wire.lane, start);
        self.credit.lanes.entry(key).or_default().waiting.push_back(wire);
        self.take_waiting(key);
    }

    fn take_waiting(&mut self, key: LaneKey) {
        let (_, to, _, start) = key;
        let window = WINDOWS_BYTES[(self.plan.seed / 2 % 2) as usize];
        let bytes_of = |wire: &PeerFrame| wire.facts.map_or(0, |facts| u64::from(facts.length));
        while self.is_running(to.node, start)
            && self.nodes[&to.node].stopped_until <= self.now
            && let Some(lane) = self.credit.lanes.get_mut(&key)
            && let Some(wire) = lane.waiting.pop_front_if(|wire| lane.bytes + bytes_of(wire) <= window)
        {
            let bytes = bytes_of(&wire);
            lane.bytes += bytes;
            let credit_guard = wire.facts.and_then(|_| self.take_credit(CreditOwner::Lane(key), bytes));
            self.take_wire(to, wire, credit_guard);
        }
    }

    /// Gives back the credit of bytes whose transit has ended.
    pub(crate) fn give_credit(&mut self) {
        loop {
            let Some((owner, bytes)) = self.credit.freed.borrow_mut().pop_front() else { return };
            match owner {
                CreditOwner::Client(conn) => self.grant(conn, bytes),
                CreditOwner::Lane(key) => {
                    if let Some(lane) = self.credit.lanes.get_mut(&key) {
                        lane.bytes -= bytes;
                    }
                    self.take_waiting(key);
                }
            }
        }
    }

    /// A process that was paused takes what waited for it.
    pub(crate) fn take_all_waiting(&mut self, node: NodeId) {
        let waiting = self.credit.lanes.iter().filter(|(key, lane)| key.1.node == node && !lane.waiting.is_empty());
        for key in waiting.map(|(&key, _)| key).collect::<Vec<_>>() {
            self.take_waiting(key);
        }
    }

    /// Drops the messages that wait for credit on the lanes from one core to another for which `is_closed` holds.
    pub(crate) fn drop_waiting(&mut self, is_closed: impl Fn(CoreAddress, CoreAddress) -> bool) {
        let closed = self.credit.lanes.iter_mut().filter(|((from, to, ..), _)| is_closed(*from, *to));
        for (_, lane) in closed {
            lane.waiting.clear();
        }
    }

    /// Lanes whose credit is in use: source, target, lane and bytes.
    pub fn held_credit(&self) -> Vec<(CoreAddress, CoreAddress, Lane, u64)> {
        let held = self.credit.lanes.iter().filter(|(_, lane)| lane.bytes > 0);
        held.map(|(&(from, to, lane, _), held)| (from, to, lane, held.bytes)).collect()
    }
}
