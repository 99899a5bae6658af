//! The multiplexed connections on which the requests of one key query the cluster.

use std::sync::Arc;
use std::time::Instant;

use heliograph::{AsyncClient, ClientError, KeySource, Options, SharedConnection};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One key's query connections. Each key may have one; further ones need a permit, and all keys share those.
pub struct QueryConnections {
    connections: Vec<(SharedConnection, Option<OwnedSemaphorePermit>)>,
    /// The key with which they connect.
    key: Option<KeySource>,
    spare: Arc<Semaphore>,
    connections_max: usize,
    /// A further connection is opened when each has this many clients.
    load: usize,
}

impl QueryConnections {
    pub fn new(spare: &Arc<Semaphore>, connections_max: usize, load: usize) -> QueryConnections {
        QueryConnections { connections: Vec::new(), key: None, spare: spare.clone(), connections_max, load }
    }

    /// A client on the least busy connection. A new one gets the `options` for that key.
    pub fn client(
        &mut self,
        key: Option<KeySource>,
        options: impl FnOnce(&Option<KeySource>) -> Options,
    ) -> Result<AsyncClient, ClientError> {
        let is_same = self.key == key;
        self.key = key;
        self.connections.retain(|(connection, _)| is_same && !connection.has_ended());
        let best =
            self.connections.iter().map(|(connection, _)| connection).min_by_key(|connection| connection.clients());
        let wants_more =
            best.is_some_and(|best| best.clients() >= self.load) && self.connections.len() < self.connections_max;
        let permit = if wants_more { self.spare.clone().try_acquire_owned().ok() } else { None };
        if let Some(best) = best
            && permit.is_none()
        {
            return Ok(best.client());
        }
        let connection = SharedConnection::new(options(&self.key))?;
        let client = connection.client();
        self.connections.push((connection, permit));
        Ok(client)
    }

    pub fn answered_at(&self) -> Option<Instant> {
        self.connections.iter().filter_map(|(connection, _)| connection.answered_at()).max()
    }
}
