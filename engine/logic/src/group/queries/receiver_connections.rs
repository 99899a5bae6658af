//! Allows one receiver for each inbox across the cores of a node: the newest connection wins. Each core does the same
//! for its own connections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::ids::CoreId;
use proto::links::is_outbox;

use crate::io::events::ConnId;

/// The newest connection of each receiver. Both maps have the same connections.
#[derive(Debug, Default)]
pub(super) struct ReceiverConnections {
    by_name: BTreeMap<Arc<str>, (CoreId, ConnId)>,
    by_conn: BTreeMap<ConnId, Arc<str>>,
    /// Those of them whose receivers have fallen silent.
    silent: BTreeSet<ConnId>,
}

impl ReceiverConnections {
    /// A connection opens an inbox. Returns the one that must end, which may be this one: a stalled core can report a
    /// connection after its client has given it up and made a new one.
    pub fn open(&mut self, name: &str, core: CoreId, conn: ConnId) -> Option<(CoreId, ConnId)> {
        // Several relays may send one outbox.
        if is_outbox(name) {
            return None;
        }
        let known = self.by_name.get(name).copied();
        if let Some((other_core, other)) = known {
            if other_core != core && other > conn {
                return Some((core, conn));
            }
            self.close(other);
        }
        let name: Arc<str> = name.into();
        self.by_name.insert(name.clone(), (core, conn));
        self.by_conn.insert(conn, name);
        known.filter(|(other_core, _)| *other_core != core)
    }

    /// The connection of an inbox's receiver, unless that has fallen silent.
    pub fn live(&self, name: &str) -> Option<ConnId> {
        self.by_name.get(name).map(|&(_, conn)| conn).filter(|conn| !self.silent.contains(conn))
    }

    pub fn set_silent(&mut self, conn: ConnId, is_silent: bool) {
        if is_silent && self.by_conn.contains_key(&conn) {
            self.silent.insert(conn);
        } else {
            self.silent.remove(&conn);
        }
    }

    pub fn close(&mut self, conn: ConnId) {
        self.silent.remove(&conn);
        if let Some(name) = self.by_conn.remove(&conn) {
            self.by_name.remove(&name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_connection_keeps_the_inbox_in_whichever_order_the_cores_report() {
        let mut receivers = ReceiverConnections::default();
        let mut ended = |name, core, conn| receivers.open(name, CoreId(core), ConnId(conn)).map(|(_, conn)| conn.0);
        assert_eq!([ended("a", 1, 1), ended("b", 2, 2), ended("a", 2, 4)], [None, None, Some(1)]);
        assert_eq!(ended("a", 3, 3), Some(3));
        assert_eq!(ended("a", 2, 5), None, "its own core has ended the one before");
        for conn in [1, 2, 3, 4] {
            receivers.close(ConnId(conn));
        }
        assert_eq!(receivers.open("a", CoreId(1), ConnId(6)), Some((CoreId(2), ConnId(5))));
        receivers.close(ConnId(6));
        assert!(receivers.by_name.is_empty() && receivers.by_conn.is_empty());
    }
}
