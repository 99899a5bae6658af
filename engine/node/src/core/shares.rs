//! Per-client quotas: connections to the node, and a core's memory for bytes that are not on disk yet. All connections
//! with one key count together. A node without keys has no quotas, since it trusts whoever reaches it.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::{Rc, Weak};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use disk::FairSemaphore;

use logic::io::events::Caller;
use logic::io::view::RestrictionMap;
use proto::grants::KeyId;

/// The number of connections of each client, across all cores, because the workers of one pool may all connect to the
/// same core. Clones share the counts.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionCounts {
    client_max: usize,
    counts: Arc<Mutex<HashMap<KeyId, usize>>>, // none of them 0
}

/// The shares of the clients that are connected to one core.
pub(crate) struct ClientShares {
    connections: ConnectionCounts,
    blocks: u64,
    known: RefCell<HashMap<KeyId, Weak<FairSemaphore>>>,
    restrictions: RefCell<Arc<RestrictionMap>>,
}

/// One connection's handle on its client's share. The connection counts until this is dropped.
pub(crate) struct ClientShare {
    pub(crate) memory: Rc<FairSemaphore>,
    key: KeyId,
    connections: ConnectionCounts,
}

/// A client has reached its connection limit.
#[derive(Debug, thiserror::Error)]
#[error("more than {max} connections of one client; close some, or raise client_percent on the nodes")]
pub(crate) struct TooManyConnections {
    max: usize,
}

impl ConnectionCounts {
    pub(crate) fn new(client_max: usize) -> ConnectionCounts {
        ConnectionCounts { client_max, counts: Arc::default() }
    }

    /// Counts a new connection. Returns false if the client is at its limit.
    fn add(&self, key: KeyId) -> bool {
        let mut counts = self.lock();
        let count = counts.entry(key).or_default();
        let is_allowed = *count < self.client_max.max(1);
        *count += usize::from(is_allowed);
        is_allowed
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<KeyId, usize>> {
        // Nothing that holds the lock can panic in the middle of a change.
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ClientShare {
    fn drop(&mut self) {
        let mut counts = self.connections.lock();
        if let Some(count @ 2..) = counts.remove(&self.key) {
            counts.insert(self.key, count - 1);
        }
    }
}

impl ClientShares {
    /// `blocks` is the memory limit of each client.
    pub(crate) fn new(connections: ConnectionCounts, blocks: u64) -> ClientShares {
        ClientShares { connections, blocks, known: RefCell::default(), restrictions: RefCell::default() }
    }

    /// Updates the keys' restrictions. A derived key uses its parent's share, since a client can make many.
    pub(crate) fn on_restrictions(&self, restrictions: Arc<RestrictionMap>) {
        self.restrictions.replace(restrictions);
    }

    /// Counts a new connection, and returns its share. A client without a key has none.
    pub(crate) fn take(&self, caller: Caller) -> Result<Option<ClientShare>, TooManyConnections> {
        let (Caller::Administrator(key) | Caller::Node(key) | Caller::Client(key)) = caller else { return Ok(None) };
        let key = self.restrictions.borrow().get(&key).and_then(|restrictions| restrictions.parent).unwrap_or(key);
        if !self.connections.add(key) {
            return Err(TooManyConnections { max: self.connections.client_max.max(1) });
        }
        Ok(Some(ClientShare { memory: self.memory_of(key), key, connections: self.connections.clone() }))
    }

    fn memory_of(&self, key: KeyId) -> Rc<FairSemaphore> {
        let mut known = self.known.borrow_mut();
        if let Some(memory) = known.get(&key).and_then(Weak::upgrade) {
            return memory;
        }
        known.retain(|_, memory| memory.strong_count() > 0);
        let memory = Rc::new(FairSemaphore::new(self.blocks));
        known.insert(key, Rc::downgrade(&memory));
        memory
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_client_has_so_many_connections_and_others_do_not_notice() {
        let shares = ClientShares::new(ConnectionCounts::new(2), 9);
        let (one, other) = (Caller::Client(KeyId([1; 32])), Caller::Client(KeyId([2; 32])));
        let held: Vec<_> = (0..2).map(|_| shares.take(one)).collect();
        assert!(held.iter().all(Result::is_ok));
        assert!(shares.take(one).is_err_and(|error| error.to_string().starts_with("more than 2 connections")));
        assert!(shares.take(other).is_ok_and(|share| share.is_some()));
        assert!(shares.take(Caller::Anyone).is_ok_and(|share| share.is_none()));
        let derived = proto::key_restrictions::KeyRestrictions {
            key: KeyId([3; 32]),
            parent: Some(KeyId([1; 32])),
            ..Default::default()
        };
        shares.on_restrictions(Arc::new([(derived.key, derived)].into()));
        assert!(shares.take(Caller::Client(derived.key)).is_err());
        drop(held);
        assert!(shares.take(one).is_ok());
        assert!(shares.known.borrow().len() <= 2);
        assert!(shares.connections.lock().is_empty());
    }

    #[test]
    fn connections_count_for_the_node_on_whichever_cores_they_are() {
        let connections = ConnectionCounts::new(4);
        let cores = [(); 4].map(|()| ClientShares::new(connections.clone(), 9));
        let caller = Caller::Client(KeyId([1; 32]));
        let held: Vec<_> = [0, 0, 0, 1].map(|core| cores[core].take(caller)).into();
        assert!(held.iter().all(Result::is_ok));
        assert!(cores[2].take(caller).is_err());
    }
}
