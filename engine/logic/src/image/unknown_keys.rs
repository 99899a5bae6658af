//! Holds back the handshakes of clients whose key is unknown here, or expired. This node may lag, so it first applies
//! everything that was committed when they connected.

use std::collections::BTreeMap;

use proto::client::ClientRequest;
use proto::time::Timestamp;

use crate::io::events::{Caller, ConnId};
use crate::io::limits::{UNKNOWN_KEY_CLIENTS_MAX, UNKNOWN_KEY_QUERY_INTERVAL, UNKNOWN_KEY_TIMEOUT};

/// The clients of one core that wait for their key to be verified; at most `UNKNOWN_KEY_CLIENTS_MAX`.
#[derive(Debug, Default)]
pub(super) struct UnknownKeys {
    waiting: BTreeMap<ConnId, UnknownKeyClient>,
    /// The number of the last query to core 0.
    round: u64,
    /// No query before this time.
    next_query_at: Timestamp,
}

/// A client that waits.
#[derive(Debug)]
pub(super) struct UnknownKeyClient {
    pub hello: ClientRequest,
    pub caller: Caller,
    /// The first query sent after the client connected.
    round: u64,
    until: Timestamp,
}

impl UnknownKeyClient {
    /// Whether the answer to this query knows every key that was made before the client came.
    pub fn is_answered_by(&self, round: u64) -> bool {
        self.round <= round
    }

    /// Whether it has waited too long.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        now >= self.until
    }
}

impl UnknownKeys {
    /// Whether another client may wait.
    pub fn has_capacity(&self) -> bool {
        self.waiting.len() < UNKNOWN_KEY_CLIENTS_MAX
    }

    /// The caller must check `has_capacity`.
    pub fn add(&mut self, now: Timestamp, conn: ConnId, hello: ClientRequest, caller: Caller) {
        let pending = UnknownKeyClient { hello, caller, round: self.round + 1, until: now + UNKNOWN_KEY_TIMEOUT };
        self.waiting.insert(conn, pending);
    }

    /// The round of the query that is due now, if one is.
    pub fn next_query(&mut self, now: Timestamp) -> Option<u64> {
        if self.waiting.is_empty() || now < self.next_query_at {
            return None;
        }
        self.round += 1;
        self.next_query_at = now + UNKNOWN_KEY_QUERY_INTERVAL;
        Some(self.round)
    }

    /// Removes and returns the clients for which `is_over` holds.
    pub fn take(&mut self, is_over: impl Fn(&UnknownKeyClient) -> bool) -> Vec<(ConnId, UnknownKeyClient)> {
        self.waiting.extract_if(.., |_, pending| is_over(pending)).collect()
    }

    /// Forgets a connection. Returns whether it waited.
    pub fn remove(&mut self, conn: ConnId) -> bool {
        self.waiting.remove(&conn).is_some()
    }
}
