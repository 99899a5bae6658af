//! The part of the ring that a client learns: the home of one name, its successors, and the voters.

use wire_derive::Wire;

use crate::ids::{NodeId, RingEpoch};

/// Which nodes are responsible for a name. A receiver's *home* is the node that serves it now: the first one on the
/// hash ring that is up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Guide)]
pub struct HomeInfo {
    /// The next nodes on the ring that are up, the home first; then all other voters.
    pub contacts: Vec<NodeContact>,
    /// The name; empty for a client that named none.
    pub name: String,
    /// The version of the ring that it was made from.
    pub epoch: RingEpoch,
    /// The nodes that are marked as slow, whether or not they are contacts. Clients leave them.
    // It needs no version gate: no node stores it, and a client that does not know it stays.
    #[wire(with = sparse)]
    pub slow: Vec<NodeId>,
}

/// A node as a client sees it.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::Contact)]
pub struct NodeContact {
    pub node: NodeId,
    /// How many cores it has.
    pub cores: u16,
    /// Whether it is up.
    pub up: bool,
    /// Whether it votes.
    pub voter: bool,
    /// Where clients reach it, "host:port".
    pub address: String,
}

impl HomeInfo {
    /// The node that serves the name.
    pub fn home(&self) -> Option<&NodeContact> {
        self.contacts.first().filter(|contact| contact.up)
    }

    /// The contacts that are down or slow.
    pub fn avoided(&self) -> impl Iterator<Item = &NodeContact> {
        self.contacts.iter().filter(|contact| !contact.up || self.slow.contains(&contact.node))
    }
}
